//! What the operator reads from Kafka's brokers, and the requests that it sends to them. All functions block.

use quorate_base::NodeId;
use quorate_client::{Admin, ClientError, Connection, Options};
use quorate_protocol::ApiKey;
use quorate_protocol::features::MetadataVersion;
use quorate_protocol::messages::{
    DescribeClusterRequest, DescribeLogDirsRequest, IncrementalAlterConfigsRequest,
    ListPartitionReassignmentsRequest, UnregisterBrokerRequest, incremental_alter_configs_request,
};
use quorate_reconciler::Broker;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// `host:port` of each broker that may respond.
pub type Addresses = BTreeMap<NodeId, String>;

/// The first version of DescribeLogDirs that tells whether a directory is cordoned.
const CORDON_VERSION: i16 = 5;
/// The type of a broker in requests for configurations.
const BROKER_RESOURCE: i8 = 4;
const CORDONED_DIRECTORIES: &str = "cordoned.log.dirs";

fn connect(address: &str) -> Result<Admin, ClientError> {
    let options = Options {
        client_id: "quorate-operator".to_owned(),
        connect_timeout: Duration::from_secs(2),
        request_timeout: Duration::from_secs(10),
        ..Options::default()
    };
    Ok(Admin::over(Connection::connect(address, options)?))
}

/// Connects to the first broker that responds.
fn connect_any(addresses: &Addresses) -> Result<Admin, ClientError> {
    let mut last = ClientError::Unexpected("no broker has an address".to_owned());
    for address in addresses.values() {
        match connect(address) {
            Ok(admin) => return Ok(admin),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// All registered brokers. Only the brokers in `cordoned` are asked whether they are cordoned. This happens first, so that no
/// replica can be placed on them after the other requests.
pub fn observe(
    addresses: &Addresses,
    cordoned: &BTreeSet<NodeId>,
) -> Result<BTreeMap<NodeId, Broker>, ClientError> {
    let mut own = BTreeMap::new();
    for id in cordoned {
        // A broker that does not respond is dead or dying. Kafka places no replicas there if it has other brokers.
        let seen = addresses.get(id).and_then(|address| directories(address).ok());
        own.insert(*id, seen.unwrap_or_default());
    }
    let mut admin = connect_any(addresses)?;
    let request = DescribeClusterRequest {
        endpoint_type: 1,
        include_fenced_brokers: true,
        ..Default::default()
    };
    let cluster = admin.connection().call(request)?;
    ClientError::check(|| "describe cluster".to_owned(), cluster.error_code, None)?;
    let mut replicas: BTreeMap<NodeId, u64> = BTreeMap::new();
    for broker in cluster.brokers {
        replicas.extend(NodeId::known(broker.broker_id).map(|id| (id, 0)));
    }
    let mut count = |ids: &[i32]| {
        for id in ids.iter().copied().filter_map(NodeId::known) {
            *replicas.entry(id).or_default() += 1;
        }
    };
    for topic in admin.metadata(None)?.topics {
        let name = || format!("describe topic {:?}", topic.name);
        ClientError::check(name, topic.error_code, None)?;
        topic.partitions.iter().for_each(|it| count(&it.replica_nodes));
    }
    let request = ListPartitionReassignmentsRequest { topics: None, ..Default::default() };
    let moves = admin.connection().call(request)?;
    ClientError::check(|| "list reassignments".to_owned(), moves.error_code, None)?;
    for partition in moves.topics.iter().flat_map(|it| &it.partitions) {
        count(&partition.adding_replicas);
    }
    let broker = |(id, replicas): (NodeId, u64)| match own.get(&id) {
        // The metadata of another broker can be old. So the replicas that the broker reports itself count too.
        Some(own) => (id, Broker { replicas: replicas.max(own.replicas), ..own.clone() }),
        // The operator has not asked this broker. It does so as soon as the result matters.
        None => (id, Broker { replicas, is_cordoned: Some(false) }),
    };
    Ok(replicas.into_iter().map(broker).collect())
}

/// A broker's report of its directories: its replicas, and whether it is cordoned. `None`: the broker or the cluster's
/// `metadata.version` is too old for that.
fn directories(address: &str) -> Result<Broker, ClientError> {
    let mut admin = connect(address)?;
    let version = admin.connection().version_for(ApiKey::DescribeLogDirs);
    let mut features = admin.connection().api_versions().finalized_features.iter();
    let is_new = features.any(|it| {
        let needed = MetadataVersion::IBP_4_3_IV0.level();
        it.name == "metadata.version" && it.max_version_level >= needed
    });
    let can_cordon = is_new && version.is_some_and(|it| it >= CORDON_VERSION);
    let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
    let response = admin.connection().call(request)?;
    ClientError::check(|| "describe log directories".to_owned(), response.error_code, None)?;
    let topics = response.results.iter().flat_map(|it| &it.topics);
    Ok(Broker {
        replicas: topics.map(|it| it.partitions.len() as u64).sum(),
        is_cordoned: can_cordon.then(|| response.results.iter().all(|it| it.is_cordoned)),
    })
}

/// Cordons a broker, so that it gets no new replicas, or removes the cordon. Only the broker itself changes its
/// configuration.
pub fn cordon(addresses: &Addresses, broker: NodeId, is_cordoned: bool) -> Result<(), ClientError> {
    let missing = || ClientError::Unexpected(format!("broker {broker} has no address"));
    let mut admin = connect(addresses.get(&broker).ok_or_else(missing)?)?;
    let config = incremental_alter_configs_request::AlterableConfig {
        name: quorate_config::table::row(CORDONED_DIRECTORIES).name.into(),
        // 0 sets the value, 1 deletes it.
        config_operation: i8::from(!is_cordoned),
        value: is_cordoned.then(|| "*".into()),
        ..Default::default()
    };
    let resource = incremental_alter_configs_request::AlterConfigsResource {
        resource_type: BROKER_RESOURCE,
        resource_name: broker.0.to_string().as_str().into(),
        configs: vec![config],
        ..Default::default()
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    for result in admin.connection().call(request)?.responses {
        let what = || format!("change {CORDONED_DIRECTORIES} of broker {broker}");
        ClientError::check(what, result.error_code, result.error_message.as_ref())?;
    }
    Ok(())
}

/// Removes a broker from the metadata.
pub fn unregister(addresses: &Addresses, broker: NodeId) -> Result<(), ClientError> {
    let mut others = addresses.clone();
    others.remove(&broker);
    let mut admin = connect_any(&others)?;
    let request = UnregisterBrokerRequest { broker_id: broker.0, ..Default::default() };
    let response = admin.connection().call(request)?;
    let what = || format!("unregister broker {broker}");
    ClientError::check(what, response.error_code, response.error_message.as_ref())
}

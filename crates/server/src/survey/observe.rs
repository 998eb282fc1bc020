//! Observes a running quorum: asks its leader about all replicas, and each controller about itself. Works with Kafka's
//! controllers from 3.9 on.

use super::questions::{self, at_once};
use crate::driver::clock::wall_ms;
use quorate_base::NodeId;
use quorate_client::{
    Admin, CONTROLLERS, ClientError, DescribedQuorum, NoLeader, Quorum, host_port,
};
use quorate_ops::health::TimedReport;
use quorate_ops::{Controller, ControllerInfo, ObservedQuorum, Program, Setting};
use quorate_protocol::messages::DescribeConfigsRequest;
use quorate_protocol::messages::describe_configs_request::DescribeConfigsResource;
use quorate_protocol::{AnyRequest, AnyResponse, ErrorCode, KStr};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The resource type of a node's own settings in DescribeConfigs.
const NODE: i8 = 4;
/// The source of a value from the node's file.
const STATIC_FILE: i8 = 4;
/// The source of a default value.
const DEFAULT: i8 = 5;
/// A working controller fetches at least once in this time.
const FETCHES_WITHIN: Duration = Duration::from_secs(2);
/// Kafka's leader stamps a waiting fetch again when it responds. That may be 500 ms after its sender has ended.
const PARKED_FETCH: Duration = Duration::from_secs(1);
/// How long a controller that does not fetch has to accept a connection. Usually it is frozen, or its machine is off.
const PATIENCE_WITH_SILENT: Duration = Duration::from_secs(2);
/// A check that ends within this time needs no confirmation.
const FRESH_FOR: Duration = Duration::from_secs(1);
/// Why nothing is known about a controller, although its address responds.
const OTHER_NODE: &str = "a node with another id has its address now";
/// A removed controller stays registered. Whoever has its address now must not get this client's password.
const NOT_ASKED: &str =
    "it was not asked, because it is no voter and does not fetch from the leader";
const OTHER_CLUSTER: &str =
    "a controller of another cluster responds there; check advertised.listeners";

/// What the leader reports, without asking the controllers about themselves.
pub fn of_leader(described: &mut DescribedQuorum) -> ObservedQuorum {
    let features = &described.leader.connection().api_versions().finalized_features;
    let finalized = features.iter().map(|it| (it.name.to_string(), it.max_version_level)).collect();
    ObservedQuorum::new(&described.cluster_id, finalized, &described.quorum, wall_ms())
}

/// Asks the leader, and then each controller.
pub fn observe(quorum: &Quorum) -> Result<ObservedQuorum, NoLeader> {
    Ok(observe_from(quorum, &mut quorum.describe()?, Duration::MAX))
}

/// Confirms a yes for stopping `id` with the leader, if its check `began` long ago. A check waits for each controller that hangs,
/// and another one can fail meanwhile.
pub fn confirm_stop(
    quorum: &Quorum,
    (seen, began): (&ObservedQuorum, Instant),
    id: NodeId,
) -> Result<(), String> {
    if began.elapsed() < FRESH_FOR {
        return Ok(());
    }
    let described = quorum.describe();
    let mut described =
        described.map_err(|why| format!("the leader was lost during this check: {why}"))?;
    quorate_ops::changed_since(seen, &of_leader(&mut described), id).map_or(Ok(()), Err)
}

/// The same as [`observe`], with a leader that was found already. A controller that fetches has `patience` to accept a connection.
pub fn observe_from(
    quorum: &Quorum,
    described: &mut DescribedQuorum,
    patience: Duration,
) -> ObservedQuorum {
    let addresses = addresses(described);
    observe_at(quorum, described, addresses, patience)
}

/// The same for the controllers at these addresses only.
pub fn observe_at(
    quorum: &Quorum,
    described: &mut DescribedQuorum,
    addresses: BTreeMap<NodeId, String>,
    patience: Duration,
) -> ObservedQuorum {
    let (mut observed, described_at) = (of_leader(described), Instant::now());
    let fetches = |id| {
        observed
            .voters
            .get(&id)
            .into_iter()
            .chain(&observed.observers)
            .any(|it| it.key.id == id && it.fetched_within(FETCHES_WITHIN))
    };
    let controllers = at_once(addresses.into_iter(), |(id, address)| {
        if observed.replica(id).is_none() {
            return (id, Asked::failed(address, NOT_ASKED.to_owned()));
        }
        let patience = if fetches(id) { patience } else { patience.min(PATIENCE_WITH_SILENT) };
        (id, ask_one(quorum, (&observed.cluster_id, id), address, patience))
    });
    let is_led_by_kafka = controllers.iter().any(|(id, it)| {
        *id == observed.leader_id
            && it.controller.info.as_ref().is_ok_and(|it| it.program == Program::Kafka)
    });
    let late_stamp = if is_led_by_kafka { PARKED_FETCH } else { Duration::ZERO };
    for (id, Asked { controller, report, started }) in controllers {
        // A restart takes less time than a fetch counts. The leader may never count a fetch of the new process.
        if let (Some(voter), Some(started)) = (observed.voters.get_mut(&id), started)
            && voter.since_fetch.is_some_and(|it| started + late_stamp + it > described_at)
            && id != observed.leader_id
        {
            (voter.since_fetch, voter.since_caught_up) = (None, None);
        }
        if controller.info.is_ok() || observed.voters.contains_key(&id) {
            observed.reports.insert(id, report);
        }
        observed.controllers.insert(id, controller);
    }
    observed
}

/// Asks all these controllers or brokers at the same time, because some may not respond.
pub fn ask_each(
    quorum: &Quorum,
    addresses: BTreeMap<NodeId, String>,
) -> BTreeMap<NodeId, Controller> {
    at_once(addresses.into_iter(), |(id, address)| {
        let info =
            quorum.connect_within(&address, Duration::MAX).and_then(|mut it| ask(&mut it, id));
        (id, Controller { address, info: info.map_err(|why| why.to_string()) })
    })
}

/// What one controller has said on one connection.
struct Asked {
    controller: Controller,
    report: Result<TimedReport, String>,
    /// When its process has started, if it tells that.
    started: Option<Instant>,
}

impl Asked {
    fn failed(address: String, why: String) -> Asked {
        let controller = Controller { address, info: Err(why.clone()) };
        Asked { controller, report: Err(why), started: None }
    }
}

fn ask_one(
    quorum: &Quorum,
    (cluster_id, id): (&str, NodeId),
    address: String,
    patience: Duration,
) -> Asked {
    let asked = quorum.connect_within(&address, patience).and_then(|mut admin| {
        let info = ask(&mut admin, id)?;
        if admin.connection().is_other_node(cluster_id, id)? {
            return Err(ClientError::Unexpected(OTHER_CLUSTER.to_owned()));
        }
        Ok((info, questions::report(admin.connection())))
    });
    let (info, report) = match asked {
        Ok(both) => both,
        Err(why) => return Asked::failed(address, why.to_string()),
    };
    let uptime = report.as_ref().ok().and_then(|it| it.report.uptime_ms).map(Duration::from_millis);
    let started = uptime.and_then(|it| Instant::now().checked_sub(it));
    Asked { controller: Controller { address, info: Ok(info) }, report, started }
}

/// The addresses at which no node responded.
pub fn silent_addresses(observed: &ObservedQuorum) -> Vec<&str> {
    let all = observed.controllers.values();
    let silent = all.filter(|it| it.info.as_ref().is_err_and(|why| why != OTHER_NODE));
    silent.map(|it| it.address.as_str()).collect()
}

/// The addresses of the voters and of the controllers that fetch, with one id for each address. A controller that is gone stays
/// registered, and anybody may have its address now. The one that fetched last keeps the address.
pub fn distinct_addresses(described: &mut DescribedQuorum) -> BTreeMap<NodeId, String> {
    let mut all = Vec::from_iter(addresses(described));
    let replicas = described.quorum.current_voters.iter().chain(&described.quorum.observers);
    all.retain(|(id, _)| replicas.clone().any(|it| it.replica_id == id.0));
    all.sort_by_key(|(id, _)| {
        replicas.clone().filter(|it| it.replica_id == id.0).map(|it| it.last_fetch_timestamp).max()
    });
    let by_address: BTreeMap<String, NodeId> = all.into_iter().map(|(id, it)| (it, id)).collect();
    by_address.into_iter().map(|(address, id)| (id, address)).collect()
}

/// The controllers' addresses, from the voter set and from those that registered.
pub fn addresses(described: &mut DescribedQuorum) -> BTreeMap<NodeId, String> {
    let mut found = BTreeMap::new();
    if let Ok(cluster) = described.leader.describe_cluster(CONTROLLERS) {
        for node in &cluster.brokers {
            found.insert(NodeId(node.broker_id), host_port(&node.host, node.port));
        }
    }
    // DescribeCluster returns the addresses of this connection's listener, but not its name.
    let leader = described.quorum.leader_id;
    let of_leader =
        described.nodes.iter().filter(|it| it.node_id == leader).flat_map(|it| &it.listeners);
    let used =
        of_leader.filter(|it| found.get(&NodeId(leader)) == Some(&host_port(&it.host, it.port)));
    let used = used.map(|it| &it.name).next();
    for node in &described.nodes {
        let (id, Some(listener)) = (NodeId(node.node_id), node.listeners.first()) else { continue };
        let address = host_port(&listener.host, listener.port);
        // The voter set of a static quorum has only the listener that the controllers call.
        let is_used = used.is_none_or(|it| it.eq_ignore_ascii_case(&listener.name));
        if node.listeners.len() == 1 && is_used || !found.contains_key(&id) {
            found.insert(id, address);
        }
    }
    found
}

fn ask(admin: &mut Admin, id: NodeId) -> Result<ControllerInfo, ClientError> {
    let supported = admin.connection().api_versions().supported_features.iter();
    let supported =
        supported.map(|it| (it.name.to_string(), (it.min_version, it.max_version))).collect();
    let (program, settings) = match settings(admin, id) {
        Ok(found) => found,
        // A node describes only its own id.
        Err(error) if error.error_code() == Some(ErrorCode::InvalidRequest) => {
            return Err(ClientError::Unexpected(OTHER_NODE.to_owned()));
        }
        Err(_) => (Program::Unknown, BTreeMap::new()),
    };
    Ok(ControllerInfo { program, supported, settings })
}

/// A node's program, and its own settings. Kafka returns documentation for each setting, Quorate for none.
fn settings(
    admin: &mut Admin,
    id: NodeId,
) -> Result<(Program, BTreeMap<String, Setting>), ClientError> {
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: NODE,
            resource_name: KStr::from(id.to_string().as_str()),
            configuration_keys: None,
            ..Default::default()
        }],
        include_synonyms: true,
        include_documentation: true,
        ..Default::default()
    };
    let response = admin.connection().send(&AnyRequest::DescribeConfigs(request))?;
    let AnyResponse::DescribeConfigs(response) = response else {
        let why = format!("another answer to DescribeConfigs: {:?}", response.api_key());
        return Err(ClientError::Unexpected(why));
    };
    for result in &response.results {
        ClientError::check(|| format!("the settings of node {id}"), result.error_code, None)?;
    }
    let (mut program, mut settings) = (Program::Unknown, BTreeMap::new());
    for config in response.results.into_iter().flat_map(|result| result.configs) {
        let is_documented = config.documentation.is_some_and(|text| !text.is_empty());
        program = match program {
            _ if is_documented => Program::Kafka,
            Program::Unknown => Program::Quorate,
            known => known,
        };
        let value = config.value.map(|value| value.to_string());
        let [default, file_value] = [DEFAULT, STATIC_FILE].map(|source| {
            let synonym = config.synonyms.iter().find(|it| it.source == source)?;
            synonym.value.as_ref().map(|value| value.to_string())
        });
        let in_file = config.config_source == STATIC_FILE;
        let setting = Setting { value, in_file, default, file_value };
        settings.insert(config.name.to_string(), setting);
    }
    Ok((program, settings))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_client::Options;
    use std::net::TcpListener;

    #[test]
    fn controller_that_does_not_respond_delays_no_other() {
        let listeners = [1, 2].map(|id| (NodeId(id), TcpListener::bind("127.0.0.1:0").unwrap()));
        let address = |it: &TcpListener| it.local_addr().unwrap().to_string();
        let addresses = listeners.iter().map(|(id, it)| (*id, address(it))).collect();
        let quorum = Quorum::new(vec![], Options::default(), Duration::from_secs(600));
        let asking = std::thread::spawn(move || ask_each(&quorum, addresses));
        let deadline = Instant::now() + Duration::from_secs(60);
        let accept = |listener: &TcpListener| {
            listener.set_nonblocking(true).unwrap();
            loop {
                match listener.accept() {
                    Ok((connection, _)) => return connection,
                    Err(_) => assert!(Instant::now() < deadline, "no connection arrived"),
                }
                std::thread::sleep(Duration::from_millis(5));
            }
        };
        let silent = listeners.each_ref().map(|(_, listener)| accept(listener));
        drop(silent);
        let found = asking.join().unwrap();
        assert!(found.len() == 2 && found.values().all(|it| it.info.is_err()), "{found:?}");
    }
}

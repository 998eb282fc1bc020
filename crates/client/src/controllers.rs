//! Finds the controllers of a cluster whose brokers are known.

use crate::first_response::first_response;
use crate::resource_type;
use crate::{Admin, ClientError, Connection, Options, host_port};
use quorate_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use quorate_protocol::messages::describe_configs_request::DescribeConfigsResource;
use quorate_protocol::messages::{DescribeClusterResponse, DescribeConfigsRequest};
use std::time::Duration;

/// Only brokers support Produce.
const PRODUCE: i16 = 0;
/// `brokers` in DescribeCluster, and a broker's own settings in DescribeConfigs.
const BROKERS: i8 = 1;
/// How many brokers are asked for their settings, if the first ones do not respond.
const BROKERS_ASKED: usize = 3;
/// A command prints nothing during this search, so a frozen node must not make it long.
const PATIENCE: Duration = Duration::from_secs(5);

/// Finds the controllers' addresses, if `addresses` are those of controllers or brokers. Brokers report their
/// controllers since Kafka 3.9; without a leader, their settings are used. If a controller responds, or no node does, returns `addresses` unchanged.
pub fn controller_addresses(addresses: &[String], options: &Options) -> Vec<String> {
    let (connect_timeout, request_timeout) =
        (options.connect_timeout.min(PATIENCE), options.request_timeout.min(PATIENCE));
    let options = Options { connect_timeout, request_timeout, ..options.clone() };
    let found = first_response(addresses, move |address| {
        let mut admin = Admin::over(Connection::connect(address, options.clone())?);
        let is_broker =
            admin.connection().api_versions().api_keys.iter().any(|it| it.api_key == PRODUCE);
        if !is_broker {
            return Ok::<_, ClientError>(Vec::new());
        }
        let DescribeClusterResponse { brokers, cluster_id, .. } =
            admin.describe_cluster(BROKERS).unwrap_or_default();
        let Ok((quorum, nodes)) = admin.describe_quorum_and_nodes() else {
            // A broker forwards that request, so without a leader there is no response.
            let each = brokers.iter().take(BROKERS_ASKED).map(|it| configured(it, &options));
            return Ok(each.flatten().next().unwrap_or_default());
        };
        // The leader names its own address, which nobody has checked.
        let is_elsewhere = |address: &str| {
            !cluster_id.is_empty()
                && Connection::connect(address, options.clone())
                    .is_ok_and(|mut it| it.is_of_other_cluster(&cluster_id))
        };
        let addresses = nodes.iter().filter_map(|node| {
            let address = node.listeners.first().map(|it| host_port(&it.host, it.port));
            address.filter(|it| node.node_id != quorum.leader_id || !is_elsewhere(it))
        });
        Ok(addresses.collect())
    });
    match found {
        Ok(controllers) if !controllers.is_empty() => controllers,
        _ => addresses.to_vec(),
    }
}

/// The controllers in a broker's own file.
fn configured(
    broker: &DescribeClusterBroker,
    options: &Options,
) -> Result<Vec<String>, ClientError> {
    let resource = DescribeConfigsResource {
        resource_type: resource_type::BROKER,
        resource_name: broker.broker_id.to_string().as_str().into(),
        configuration_keys: Some(vec![
            "controller.quorum.bootstrap.servers".into(),
            "controller.quorum.voters".into(),
        ]),
        ..Default::default()
    };
    let mut connection =
        Connection::connect(&host_port(&broker.host, broker.port), options.clone())?;
    let response = connection
        .call(DescribeConfigsRequest { resources: vec![resource], ..Default::default() })?;
    let lists =
        response.results.iter().flat_map(|it| &it.configs).filter_map(|it| it.value.as_deref());
    // A voter is `ID@HOST:PORT`, and a bootstrap server may be `NAME://HOST:PORT`.
    let addresses =
        lists.flat_map(|it| it.split(',')).filter_map(|it| it.trim().rsplit(['@', '/']).next());
    Ok(addresses.filter(|it| !it.is_empty()).map(str::to_owned).collect())
}

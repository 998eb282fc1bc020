//! Tests whether the controllers could control the brokers in ZooKeeper mode. Nothing is changed.

use crate::command_config::node_options;
use crate::quorum::questions::{TIMEOUT, at_once};
use quorate_base::NodeId;
use quorate_client::{Connection, Options, host_port};
use quorate_config::Properties;
use quorate_ops::zookeeper::ControlFault;
use quorate_protocol::messages::DescribeClusterRequest;
use quorate_zookeeper::BrokerNode;
use std::collections::BTreeMap;

/// The bit of ClusterAction among the operations that a user may do.
const CLUSTER_ACTION: i32 = 1 << 9;

/// Logs in at each broker as the controller of this file does, and asks for its permissions.
pub fn control_faults(
    file: &Properties,
    brokers: &BTreeMap<NodeId, BrokerNode>,
    defaults: Options,
) -> BTreeMap<NodeId, ControlFault> {
    let setting = |name: &str| file.get(name).map(|it| it.value.trim()).filter(|it| !it.is_empty());
    let listener =
        setting("inter.broker.listener.name").or(setting("security.inter.broker.protocol"));
    let listener = listener.unwrap_or("PLAINTEXT").to_ascii_uppercase();
    let mechanism = setting("sasl.mechanism.inter.broker.protocol").unwrap_or("GSSAPI");
    let options = towards_brokers(file, &listener, mechanism, defaults);
    let tried: BTreeMap<_, _> = at_once(brokers.iter(), |(id, node)| {
        let result = match (node.listener(&listener), &options) {
            (None, _) => Err(ControlFault::NoListener(listener.clone())),
            (_, Err(why)) => Err(ControlFault::NotChecked(why.clone())),
            (Some((host, port)), Ok(options)) => {
                try_control(&host_port(host, port), options.clone())
            }
        };
        (*id, result)
    });
    tried.into_iter().filter_map(|(id, result)| Some((id, result.err()?))).collect()
}

/// A controller connects to brokers as it does to other controllers, but with another listener and mechanism.
fn towards_brokers(
    file: &Properties,
    listener: &str,
    mechanism: &str,
    defaults: Options,
) -> Result<Options, String> {
    let mut file = file.clone();
    for line in [
        format!("controller.listener.names={listener}"),
        format!("sasl.mechanism.controller.protocol={mechanism}"),
    ] {
        file.override_with(&line).map_err(|why| why.to_string())?;
    }
    let defaults = Options { request_timeout: TIMEOUT, ..defaults };
    node_options(&file, "--controllers", defaults).map_err(|why| why.message.replace('\n', "; "))
}

fn try_control(address: &str, options: Options) -> Result<(), ControlFault> {
    let request = DescribeClusterRequest {
        include_cluster_authorized_operations: true,
        ..Default::default()
    };
    match Connection::connect(address, options).and_then(|mut it| it.call(request)) {
        Ok(response) if response.cluster_authorized_operations & CLUSTER_ACTION != 0 => Ok(()),
        Ok(_) => Err(ControlFault::NotAuthorized),
        Err(why) if why.is_configuration_error() => Err(ControlFault::Rejected(why.to_string())),
        Err(why) => Err(ControlFault::NotChecked(why.to_string())),
    }
}

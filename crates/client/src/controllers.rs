//! Finds the controllers of a cluster whose brokers are known.

use crate::first_response::first_response;
use crate::{Admin, ClientError, Connection, Options, host_port};
use std::time::Duration;

/// Only brokers support Produce.
const PRODUCE: i16 = 0;
/// A command says nothing during this search, so a frozen node must not make it long.
const PATIENCE: Duration = Duration::from_secs(5);

/// Finds the controllers' addresses, if `addresses` are those of controllers or brokers. Brokers report their
/// controllers since Kafka 3.9. If a controller responds, or no node does, returns `addresses` unchanged.
pub fn controller_addresses(addresses: &[String], options: &Options) -> Vec<String> {
    let options = options.clone();
    let found = first_response(addresses, move |address| {
        let mut admin =
            Admin::over(Connection::connect_within(address, options.clone(), PATIENCE)?);
        let is_broker =
            admin.connection().api_versions().api_keys.iter().any(|it| it.api_key == PRODUCE);
        if !is_broker {
            return Ok::<_, ClientError>(Vec::new());
        }
        let (_, nodes) = admin.describe_quorum_and_nodes()?;
        let listeners = nodes.iter().filter_map(|node| node.listeners.first());
        Ok(listeners.map(|it| host_port(&it.host, it.port)).collect())
    });
    match found {
        Ok(controllers) if !controllers.is_empty() => controllers,
        _ => addresses.to_vec(),
    }
}

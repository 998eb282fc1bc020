//! The status of the `Kafka` resource.

use crate::observed::Observed;
use crate::pools;
use crate::request::join;
use crate::status::{Reason, Warning};
use quorate_base::NodeId;

/// The status of a `Kafka` resource.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct KafkaStatus {
    /// Whether all its nodes exist and all brokers are registered.
    pub is_ready: bool,
    /// Why.
    pub reason: Reason,
    /// What is missing, and what the user can do.
    pub message: String,
    /// Further conditions, also those of the node pools.
    pub warnings: Vec<Warning>,
}

/// Fields of the resources that this operator does not support.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct UnsupportedFields {
    /// Fields without which the cluster would be less secure than its resources say. If there are any, nothing is
    /// created.
    pub required: Vec<String>,
    /// Fields that have no effect.
    pub ignored: Vec<String>,
}

/// The status that the resource must have.
pub(crate) fn status(seen: &Observed) -> KafkaStatus {
    let UnsupportedFields { required, ignored } = &seen.unsupported;
    let is_removed =
        |id: &NodeId| seen.queue.removal.as_ref().is_some_and(|it| it.brokers.contains(id));
    let pools = || seen.pools.values().filter(|it| !it.has_controllers);
    let ids = || pools().flat_map(|it| &it.status.node_ids).filter(|it| !is_removed(it));
    let is_registered = |id| seen.brokers.as_ref().is_some_and(|it| it.contains_key(id));
    let missing: Vec<NodeId> = pools::missing_pods(seen).collect();
    let (missing, unregistered) = (join(&missing), join(ids().filter(|id| !is_registered(id))));
    let (reason, message) = if !required.is_empty() {
        let message = format!(
            "This operator does not support {} yet. It changes nothing, because the cluster would be less secure than its \
             resources say. Remove these fields to continue without them.",
            required.join(", ")
        );
        (Reason::Unsupported, message)
    } else if ids().next().is_none() {
        (Reason::WaitingForBroker, "No KafkaNodePool of this cluster has brokers.".to_owned())
    } else if !missing.is_empty() {
        (Reason::WaitingForBroker, format!("The pods of nodes [{missing}] are being created."))
    } else if seen.brokers.is_none() {
        (Reason::WaitingForBroker, "No broker responds yet. The operator keeps trying.".to_owned())
    } else if !unregistered.is_empty() {
        (Reason::WaitingForBroker, format!("Brokers [{unregistered}] are not registered yet."))
    } else {
        (Reason::Completed, "All nodes exist, and all brokers are registered.".to_owned())
    };
    let mut warnings: Vec<Warning> =
        pools::statuses(seen).into_values().flat_map(|it| it.warnings).collect();
    if !ignored.is_empty() {
        let message = format!("These fields have no effect: {}.", ignored.join(", "));
        warnings.push(Warning { reason: Reason::Unsupported, message });
    }
    KafkaStatus { is_ready: reason == Reason::Completed, reason, message, warnings }
}

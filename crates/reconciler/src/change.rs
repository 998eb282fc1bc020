//! What the operator does.

use crate::kafka::KafkaStatus;
use crate::observed::{Command, RequestKey};
use crate::queue::{Queue, TaskId};
use crate::request::RebalanceRequest;
use crate::status::{PoolStatus, RebalanceStatus};
use quorate_base::NodeId;
use std::collections::BTreeSet;

/// A change that the driver executes. Writes to Kubernetes fail if the object changed since it was observed.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Change {
    /// Store the queue. This is always the only change of a plan.
    StoreQueue(Queue),
    /// Write the status of the `KafkaRebalance` with this uid.
    WriteRebalance(String, RebalanceStatus),
    /// Create or change the `KafkaRebalance` with this name: it empties these brokers, and needs no approval.
    ApplyDrain(String, BTreeSet<NodeId>),
    /// Delete the `KafkaRebalance` with this uid.
    DeleteRebalance(String),
    /// Remove the command from the annotations of the `KafkaRebalance` with this uid.
    RemoveCommand(String, Command),
    /// Send a request to the balancer.
    Request(BalancerRequest),
    /// Cordon a broker, so that it gets no new replicas, or remove the cordon.
    Cordon {
        /// The broker.
        broker: NodeId,
        /// Whether it gets no new replicas.
        is_cordoned: bool,
    },
    /// Create the services and the balancer. What exists already stays.
    CreateServices,
    /// Create a node's pod, with everything that it needs. What exists already stays.
    CreatePod(NodeId),
    /// Delete a broker's pod.
    DeletePod(NodeId),
    /// Remove a broker from Kafka's metadata.
    Unregister(NodeId),
    /// Write the status of the `Kafka` resource.
    WriteKafka(KafkaStatus),
    /// Write the status of the `KafkaNodePool` with this name.
    WritePool(String, PoolStatus),
}

/// A request to the balancer.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum BalancerRequest {
    /// Make a plan, or execute the newest one. The response belongs to the key.
    Plan(RequestKey, RebalanceRequest),
    /// Stop this task.
    Stop(TaskId),
}

//! What the operator sees of one Kafka cluster.

use crate::kafka::{KafkaStatus, UnsupportedFields};
use crate::queue::{Queue, TaskId};
use crate::request::RebalanceSpec;
use crate::status::{PoolStatus, RebalanceStatus};
use quorate_base::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Everything that a plan depends on. All of it must be read after the previous plan was executed. The queue is read first.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Observed {
    /// The stored queue.
    pub queue: Queue,
    /// The status of the `Kafka` resource as it is stored. `None`: it has none.
    pub kafka: Option<KafkaStatus>,
    /// What the resources contain and the operator does not support.
    pub unsupported: UnsupportedFields,
    /// The node pools, by name.
    pub pools: BTreeMap<String, NodePool>,
    /// The name of the `KafkaRebalance` that empties brokers before a scale-down. `None`: users do that themselves.
    pub auto_drain: Option<String>,
    /// The `KafkaRebalance` resources of this cluster, by uid.
    pub rebalances: BTreeMap<String, KafkaRebalance>,
    /// The nodes that have a pod. A pod that is being deleted counts.
    pub pods: BTreeSet<NodeId>,
    /// Those whose pod is being deleted.
    pub ending_pods: BTreeSet<NodeId>,
    /// Whether the cluster lacks a service, or the balancer's pod.
    pub lacks_services: bool,
    /// The registered brokers. `None`: Kafka does not respond.
    pub brokers: Option<BTreeMap<NodeId, Broker>>,
    /// What the balancer says.
    pub balancer: BalancerState,
    /// Responses of the balancer that this process received. They are lost if it ends, and the requests are repeated.
    pub responses: BTreeMap<RequestKey, Response>,
    /// The rule that a test switched off.
    #[cfg(feature = "mutants")]
    pub mutant: Option<crate::Mutant>,
}

/// A `KafkaNodePool`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct NodePool {
    /// `spec.replicas`.
    pub replicas: usize,
    /// Whether its nodes are controllers, and perhaps brokers too.
    pub has_controllers: bool,
    /// The ids in `strimzi.io/remove-node-ids`, the first to go first.
    pub remove_first: Vec<NodeId>,
    /// The ids in `strimzi.io/next-node-ids`, the first to be used first.
    pub add_first: Vec<NodeId>,
    /// Its status as it is stored.
    pub status: PoolStatus,
}

/// A registered broker.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Broker {
    /// Replicas that it has, or gets in a reassignment.
    pub replicas: u64,
    /// Whether it gets no new replicas. `None`: this version of Kafka cannot cordon brokers.
    pub is_cordoned: Option<bool>,
}

/// A `KafkaRebalance` resource.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct KafkaRebalance {
    /// Its name.
    pub name: String,
    /// The generation of its spec.
    pub generation: i64,
    /// What the user wants.
    pub spec: RebalanceSpec,
    /// Whether proposals need no approval.
    pub approves_itself: bool,
    /// The annotation `strimzi.io/rebalance`.
    pub command: Option<Command>,
    /// Its status as it is stored. `None`: it has none.
    pub status: Option<RebalanceStatus>,
}

/// A command in the annotation `strimzi.io/rebalance`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Command {
    /// Execute the proposal.
    Approve,
    /// Stop the current work.
    Stop,
    /// Make a new proposal.
    Refresh,
    /// A word that is not a command.
    Unknown(String),
}

impl Command {
    /// Reads an annotation's value.
    pub fn parse(text: &str) -> Command {
        match text {
            "approve" => Command::Approve,
            "stop" => Command::Stop,
            "refresh" => Command::Refresh,
            _ => Command::Unknown(text.to_owned()),
        }
    }
}

/// What the balancer says about its tasks.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum BalancerState {
    /// It does not respond, for this reason.
    Unavailable(String),
    /// The tasks in the queue that it knows.
    Tasks(BTreeMap<TaskId, TaskStatus>),
}

impl Default for BalancerState {
    fn default() -> BalancerState {
        BalancerState::Tasks(BTreeMap::new())
    }
}

/// How far a task of the balancer is.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum TaskStatus {
    /// It makes a plan, or moves replicas.
    Active,
    /// It is done.
    Completed,
    /// It ended without success, for this reason. A stopped task is one of these.
    Failed(String),
}

/// Names a request to the balancer.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestKey {
    /// The uid of the `KafkaRebalance`.
    pub uid: String,
    /// The attempt in the queue.
    pub attempt: u32,
    /// Whether the plan is executed.
    pub executes: bool,
}

/// The balancer's response to a request for a plan or an execution.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Response {
    /// The request has this task.
    Task(TaskId),
    /// The request cannot be met, for this reason.
    Refused(String),
    /// The request can be met later, for this reason.
    NotYet(String),
}

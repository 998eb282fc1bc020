//! The durable record of one Kafka cluster: the rebalances in their order, the scale-down, the restarts, and what the
//! operator has accepted of the specs.

use crate::adoption::Adoption;
use crate::observed::Command;
use crate::reason::Reason;
use crate::request::RebalanceRequest;
use crate::shape::Shape;
use quorate_base::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The format of [`Queue`] that this version writes.
pub const VERSION: u32 = 3;

/// Names a task of the balancer.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TaskId(pub String);

/// All work that changes a cluster's brokers or the assignment of its replicas.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Queue {
    /// The format. An operator does not touch a queue with a newer one.
    pub version: u32,
    /// The epoch of the last operator that worked on it. An operator with an older one does nothing.
    pub epoch: u32,
    /// Increases whenever a rebalance starts or stops moving replicas.
    pub turn: u32,
    /// The scale-down, if there is one.
    pub removal: Option<Removal>,
    /// Brokers that the operator cordoned, or is about to cordon.
    pub cordoned: BTreeSet<NodeId>,
    /// Brokers that a scale-down has deleted, or is about to delete.
    pub removed: BTreeSet<NodeId>,
    /// One entry per `KafkaRebalance`, in the order in which the operator saw them first.
    pub rebalances: Vec<QueuedRebalance>,
    /// The nodes that are being restarted, until they work again.
    pub restarts: BTreeMap<NodeId, Restart>,
    /// The roles and volumes of the nodes, by pool.
    pub shapes: BTreeMap<String, Shape>,
    /// The JBOD volumes that are being removed, by node and id. They stay in `shapes` until no node has them.
    pub volumes: BTreeMap<NodeId, BTreeMap<u32, VolumePhase>>,
    /// New brokers that the operator has to fill.
    pub unfilled: BTreeSet<NodeId>,
    /// The release of Kafka that new pods get. `None`: the spec has never named a possible one.
    pub kafka_version: Option<String>,
    /// The dynamic settings that the operator set, or is about to set.
    pub settings: BTreeSet<String>,
    /// The last `spec.kafka.config` with valid values. It applies while the spec has an invalid one.
    pub valid_config: Option<BTreeMap<String, String>>,
    /// How an empty controller is formatted.
    pub founding: Founding,
    /// `None`: the cluster did not come from Strimzi.
    pub adoption: Option<Adoption>,
}

impl Default for Queue {
    fn default() -> Queue {
        Queue {
            version: VERSION,
            epoch: 0,
            turn: 0,
            removal: None,
            cordoned: BTreeSet::new(),
            removed: BTreeSet::new(),
            rebalances: Vec::new(),
            restarts: BTreeMap::new(),
            shapes: BTreeMap::new(),
            volumes: BTreeMap::new(),
            unfilled: BTreeSet::new(),
            kafka_version: None,
            settings: BTreeSet::new(),
            valid_config: None,
            founding: Founding::Undecided,
            adoption: None,
        }
    }
}

/// Whether the cluster has had a quorum.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Founding {
    /// The controllers have no ids yet. No pod is created.
    Undecided,
    /// These controllers are the first voters.
    Voters(BTreeSet<NodeId>),
    /// A quorum has existed. An empty controller joins it, and never begins another one.
    Done,
}

/// How far the removal of one volume of one node is.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum VolumePhase {
    /// It is cordoned, and has to be emptied.
    Emptying,
    /// It is empty. The next pod lacks it.
    Detaching,
    /// It may have replicas, but the next pod lacks it. Its claim stays.
    Abandoning,
    /// The user wants it again. Its cordon has to go.
    Staying,
}

impl VolumePhase {
    /// Whether the next pod lacks the volume.
    pub(crate) fn is_unmounted(self) -> bool {
        matches!(self, VolumePhase::Detaching | VolumePhase::Abandoning)
    }
}

/// A node before its restart.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Restart {
    /// The uid of the pod to delete. No other pod is deleted for this restart.
    pub pod: String,
    /// Whether the node was down when its restart was stored. It did not wait for its turn then.
    pub was_down: bool,
}

impl Queue {
    /// Reads a stored queue. The error says what is wrong, and what to do.
    pub fn from_json(text: &str) -> Result<Queue, String> {
        #[derive(Deserialize)]
        struct Version {
            version: u32,
        }
        let invalid = |error| format!("the stored queue cannot be read: {error}");
        let Version { version } = serde_json::from_str(text).map_err(invalid)?;
        if version > VERSION {
            return Err(format!(
                "a newer operator wrote the queue (format {version}, this one reads up to {VERSION}); \
                 upgrade this operator"
            ));
        }
        serde_json::from_str(text).map_err(invalid)
    }

    /// The text to store.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// The rebalance that may move replicas now.
    pub fn running(&self) -> Option<&QueuedRebalance> {
        self.rebalances.iter().find(|it| it.phase.is_running())
    }

    /// The number that an operator with this epoch sends with each request. The balancer refuses a lower number than it has seen.
    /// So it refuses an operator that lost the lease, and a request that arrives after its rebalance has ended.
    pub fn fence(&self, epoch: u32) -> u64 {
        (u64::from(epoch) << 32) | u64::from(self.turn)
    }

    /// How far the removal of a node's volume is. `None`: it is not being removed.
    pub(crate) fn volume_phase(&self, id: NodeId, volume: u32) -> Option<VolumePhase> {
        self.volumes.get(&id)?.get(&volume).copied()
    }

    /// The brokers that have to go.
    pub fn leaving_brokers(&self) -> &BTreeSet<NodeId> {
        self.removal.as_ref().map_or(&NOBODY, |it| &it.brokers)
    }

    /// The scale-down, if it cannot be cancelled any more.
    pub(crate) fn deleting(&self) -> Option<&Removal> {
        self.removal.as_ref().filter(|it| it.phase == RemovalPhase::Deleting)
    }

    /// Whether nodes are being deleted.
    pub fn is_deleting(&self) -> bool {
        self.deleting().is_some()
    }
}

static NOBODY: BTreeSet<NodeId> = BTreeSet::new();

/// A scale-down.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Removal {
    /// The brokers that have to go.
    pub brokers: BTreeSet<NodeId>,
    /// The controllers that have to go. A node with both roles that is only in `brokers` stays as a controller.
    #[serde(default)]
    pub controllers: BTreeSet<NodeId>,
    /// How far it is.
    pub phase: RemovalPhase,
}

impl Removal {
    /// Its brokers and controllers.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.brokers.union(&self.controllers).copied()
    }
}

/// How far a scale-down is.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum RemovalPhase {
    /// The brokers are cordoned, and have to be emptied. The user can still cancel.
    Emptying,
    /// The brokers are empty, and every rebalance that emptied them has ended. Their pods are deleted.
    Deleting,
}

/// A `KafkaRebalance` in the queue.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct QueuedRebalance {
    /// The resource's name.
    pub name: String,
    /// The resource's uid. A resource that is created again has another one.
    pub uid: String,
    /// The generation of the spec that `request` comes from.
    pub generation: i64,
    /// Counts the proposals that were requested.
    pub attempt: u32,
    /// What the balancer is asked for. `None`: the spec is invalid.
    pub request: Option<RebalanceRequest>,
    /// A command that is already part of `phase`, and whose annotation has to be removed. Nothing is requested before that.
    #[serde(default)]
    pub command: Option<Command>,
    /// The brokers of the cluster when the proposal was requested.
    #[serde(default)]
    pub planned_for: BTreeSet<NodeId>,
    /// Why the last proposal was dropped, until there is a new one.
    #[serde(default)]
    pub stale: Option<String>,
    /// The proposal that was approved, from the start of its turn. The request to execute it names this task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approved: Option<TaskId>,
    /// Brokers in the spec that were removed earlier. The request leaves them out.
    #[serde(default)]
    pub ignored: BTreeSet<NodeId>,
    /// How far it is.
    pub phase: Phase,
    /// When the phase began, in milliseconds since the Unix epoch.
    pub since_ms: i64,
}

impl QueuedRebalance {
    /// The brokers that this rebalance empties.
    pub fn emptied_brokers(&self) -> &BTreeSet<NodeId> {
        self.request.as_ref().map_or(&NOBODY, |it| &it.emptied_brokers)
    }

    /// The volumes that this rebalance empties, each with its broker.
    pub fn emptied_disks(&self) -> impl Iterator<Item = &(NodeId, u32)> {
        self.request.iter().flat_map(|it| &it.emptied_disks)
    }

    /// The brokers that this rebalance fills.
    pub fn filled_brokers(&self) -> &BTreeSet<NodeId> {
        self.request.as_ref().map_or(&NOBODY, |it| &it.filled_brokers)
    }
}

/// How far a rebalance is.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Phase {
    /// The balancer has to make a proposal. `None`: it has no task yet.
    Proposing(Option<TaskId>),
    /// A user has to approve the proposal.
    Proposed(TaskId),
    /// The proposal is approved, and waits for its turn.
    Approved(TaskId),
    /// The balancer may execute the proposal. `None`: its task is not known yet.
    Running(Option<TaskId>),
    /// The balancer has to stop the execution.
    Stopping(Option<TaskId>, AfterStop),
    /// There is nothing to do until a user acts.
    Ended(Outcome),
}

impl Phase {
    /// Whether replicas may move.
    pub fn is_running(&self) -> bool {
        matches!(self, Phase::Running(_) | Phase::Stopping(..))
    }
}

/// What happens after an execution was stopped.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum AfterStop {
    /// It stays stopped.
    Nothing,
    /// A new proposal is made.
    Propose,
    /// The resource is gone.
    Forget,
    /// A scale-down takes priority over it.
    Supersede,
    /// Its scale-down was cancelled.
    Cancel,
}

/// How a rebalance ended.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Outcome {
    /// All moves are done.
    Completed,
    /// The brokers are empty, and the scale-down deletes them.
    BrokersRemoved,
    /// Its brokers were empty or gone before it began.
    NothingToDo,
    /// A user stopped it.
    Stopped,
    /// A scale-down stopped it.
    Superseded,
    /// The change of a pool for which the operator created it was cancelled.
    Cancelled,
    /// It cannot be done.
    Failed(Reason, String),
}

//! What the operator sees of one Kafka cluster.

use crate::adoption::Strimzi;
use crate::kafka::{KafkaStatus, UnsupportedFields};
use crate::listeners::Listeners;
use crate::metadata::{Broker, Metadata};
use crate::queue::{Queue, TaskId};
use crate::request::RebalanceSpec;
use crate::shape::{Roles, Shape};
use crate::status::{PoolStatus, RebalanceStatus};
use quorate_base::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Everything that a plan depends on. All of it must be read after the previous plan was executed. The queue is read first, and
/// Kafka's metadata after the balancer's tasks.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Observed {
    /// The epoch of the lease that this process holds.
    pub epoch: u32,
    /// The stored queue.
    pub queue: Queue,
    /// Why the stored queue cannot be read. Then the operator only says so.
    pub unreadable_queue: Option<String>,
    /// What the `Kafka` resource wants.
    pub spec: KafkaSpec,
    /// The status of the `Kafka` resource as it is stored. `None`: it has none.
    pub kafka: Option<KafkaStatus>,
    /// What the resources contain and the operator does not support.
    pub unsupported: UnsupportedFields,
    /// What shows whether Strimzi runs the cluster.
    pub strimzi: Strimzi,
    /// The node pools, by name.
    pub pools: BTreeMap<String, NodePool>,
    /// The `KafkaRebalance` resources of this cluster, by uid.
    pub rebalances: BTreeMap<String, KafkaRebalance>,
    /// The pods of the nodes. A pod that is being deleted counts.
    pub pods: BTreeMap<NodeId, Pod>,
    /// The nodes whose deleted pod should have ended a while ago.
    pub overdue_pods: BTreeSet<NodeId>,
    /// The brokers that should have a rack, and whose pod has not got the label with it from its Kubernetes node.
    pub without_rack: BTreeSet<NodeId>,
    /// The nodes that have a volume claim which is not being deleted. Claims outlive their node.
    pub claims: BTreeSet<NodeId>,
    /// The same with the pool in the claim's name. That pool may be missing.
    pub pool_claims: BTreeSet<(String, NodeId)>,
    /// Those among them that were marked when their node [left](Observed::has_left).
    pub removed_claims: BTreeSet<(String, NodeId)>,
    /// Whether new volumes get the cluster id of an earlier `Kafka` resource. It comes from claims or from the status.
    pub inherits_id: bool,
    /// Whether the cluster's CA has a new key that is not in use yet. Only current pods are sure to trust it.
    pub has_new_authority: bool,
    /// Objects of an earlier `Kafka` resource with this name, such as `Pod a-b-0`. Kubernetes is about to delete them.
    pub leftovers: Vec<String>,
    /// The claims that are not being deleted: the node, and the name of the volume.
    pub volume_claims: BTreeSet<(NodeId, String)>,
    /// Those on which a controller with JBOD volumes has started with its metadata log.
    pub log_claims: BTreeSet<(NodeId, String)>,
    /// The roles that the claims of a node name. Claims of other operators and of earlier releases name none.
    pub claim_roles: BTreeMap<NodeId, Roles>,
    /// The nodes with a claim that is being deleted. A new pod would never start with it. A node also counts while its pod still
    /// has the volume of a claim that is gone.
    pub ending_claims: BTreeSet<NodeId>,
    /// The nodes with a claim that is smaller than the queue says, or that has the wrong owner or annotations.
    pub small_claims: BTreeSet<NodeId>,
    /// The bytes that each of the [`volume_claims`](Observed::volume_claims) requests.
    pub claim_bytes: BTreeMap<(NodeId, String), u64>,
    /// Those that still wait for a new, empty volume, each with its storage class.
    pub unbound_claims: BTreeMap<(NodeId, String), Option<String>>,
    /// The claims that lack the cluster's label: those of leaving volumes, and of stopped brokers without others. No other field has them.
    pub unlabelled_claims: BTreeSet<(NodeId, String)>,
    /// The nodes in the queue's restarts whose next pod or claims Kubernetes would refuse, each with the reason.
    pub rejections: BTreeMap<NodeId, String>,
    /// The nodes whose pod is current and not ready, and whose file or claims are missing or out of date.
    pub unprovided: BTreeSet<NodeId>,
    /// Whether an object that all nodes share is missing or out of date: a service, the disruption budget, or the balancer's pod.
    pub lacks_services: bool,
    /// The objects behind the listeners.
    pub listeners: Listeners,
    /// Whether the stored status of the `Kafka` resource has old addresses, certificates or pools.
    pub has_old_details: bool,
    /// Whether the balancer's pod can stay.
    pub balancer_pod: BalancerPod,
    /// The percentage of its data that the running execution has moved. `None`: the balancer does not say.
    pub moved_percent: Option<u8>,
    /// What that execution waits for, in the balancer's words.
    pub moves_wait: Option<String>,
    /// What the active controller says. `None`: none responds.
    pub metadata: Option<Metadata>,
    /// The results for [`stop_questions`](crate::stop_questions): whether these brokers may stop together, and each voter among
    /// them may stop alone. An error says why not.
    pub may_stop: BTreeMap<BTreeSet<NodeId>, Result<(), String>>,
    /// What the balancer says.
    pub balancer: BalancerState,
    /// Responses of the balancer that this process received. They are lost if it ends, and the requests are repeated.
    pub responses: BTreeMap<RequestKey, Response>,
    /// Why changes of the last plan failed: [independent](crate::Change::is_independent) ones, or one that has long been failing.
    pub failure: Option<String>,
    /// The rule that a test switched off.
    #[cfg(feature = "mutants")]
    pub mutant: Option<crate::Mutant>,
}

impl Observed {
    /// A broker. `None`: Kafka does not know it, or does not respond.
    pub fn broker(&self, id: NodeId) -> Option<&Broker> {
        self.metadata.as_ref()?.brokers.get(&id)
    }

    /// The nodes of all pools.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.pools.values().flat_map(|it| &it.status.node_ids).copied()
    }

    /// The nodes that have a pod, but are in no pool.
    pub fn pods_without_pool(&self) -> impl Iterator<Item = NodeId> + '_ {
        let nodes = BTreeSet::from_iter(self.nodes());
        self.pods.keys().copied().filter(move |id| !nodes.contains(id))
    }

    /// Whether a node has a ready pod that is not being deleted.
    pub(crate) fn has_ready_pod(&self, id: NodeId) -> bool {
        self.pods.get(&id).is_some_and(|it| it.is_ready && !it.is_ending)
    }
}

/// The spec and the annotations of the `Kafka` resource.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct KafkaSpec {
    /// The generation of the spec.
    pub generation: i64,
    /// Whether the resource is gone, or is being deleted.
    pub is_deleted: bool,
    /// `strimzi.io/pause-reconciliation`. In an adopted cluster that pauses only Strimzi, and this is `quorate.io/adoption=pause`.
    pub is_paused: bool,
    /// `strimzi.io/skip-broker-scaledown-check`: brokers are deleted with their replicas.
    pub skips_check: bool,
    /// The release of Kafka, such as `4.4.0`.
    pub version: String,
    /// `metadataVersion`. `None`: the newest one of the release.
    pub metadata_version: Option<String>,
    /// The settings that Kafka can change for all brokers while they run.
    pub dynamic_settings: BTreeMap<String, String>,
    /// What the queue's settings are in new files, also if the spec has removed them. Only defaults for topics are known.
    pub file_values: BTreeMap<String, String>,
    /// All settings, if their values are valid and the queue has room for them.
    pub valid_config: Option<BTreeMap<String, String>>,
    /// Why a value is invalid. The other fields then have the queue's last valid settings, if there are any.
    pub invalid_config: Option<String>,
    /// How the operator empties brokers before a scale-down. `None`: users do that themselves.
    pub auto_drain: Option<AutoRebalance>,
    /// How the operator fills new brokers. `None`: users do that themselves.
    pub auto_fill: Option<AutoRebalance>,
    /// The name of the `KafkaRebalance` with which the operator empties removed volumes. `None`: there is no balancer.
    pub disk_drain: Option<String>,
}

/// The state of the balancer's pod. It does not depend on the nodes of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum BalancerPod {
    /// It is what the operator would create now, or it is missing or ending.
    #[default]
    Current,
    /// Its image or settings have changed, or the kubelet has given up on it.
    Outdated,
    /// The `Kafka` resource has no balancer any more.
    Unwanted,
}

/// The `KafkaRebalance` that the operator creates for a scale-down or a scale-up.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct AutoRebalance {
    /// Its name.
    pub name: String,
    /// Its settings, or the name of the template that is missing.
    pub template: Result<RebalanceSpec, String>,
}

/// A `KafkaNodePool`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct NodePool {
    /// The generation of the spec.
    pub generation: i64,
    /// `spec.replicas`.
    pub replicas: usize,
    /// The roles and volumes in its spec. Nodes get those in the queue.
    pub shape: Shape,
    /// Whether a user has deleted it.
    pub is_deleted: bool,
    /// Whether it has the operator's finalizer.
    pub is_held: bool,
    /// The ids in `strimzi.io/remove-node-ids`, the first to go first.
    pub remove_first: Vec<NodeId>,
    /// The ids in `strimzi.io/next-node-ids`, the first to be used first.
    pub add_first: Vec<NodeId>,
    /// How long `replicas` must stay the same before a scale-down begins.
    pub scale_down_delay: Duration,
    /// An annotation about scale-downs whose value cannot be read.
    pub unreadable_annotation: Option<&'static str>,
    /// How long this process has seen the same `replicas`, by its monotonic clock.
    pub unchanged_for: Duration,
    /// Its status as it is stored.
    pub status: PoolStatus,
    /// The cluster that this status describes, if the pool's label has changed since.
    pub other_cluster: Option<String>,
}

impl NodePool {
    /// How many nodes the user wants.
    pub(crate) fn wanted(&self) -> usize {
        if self.is_deleted { 0 } else { self.replicas }
    }
}

/// The pod of a node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Pod {
    /// Its uid. A pod that is created again has another one.
    pub uid: String,
    /// The pool in its name.
    pub pool: String,
    /// Whether it is being deleted.
    pub is_ending: bool,
    /// Whether Kubernetes finds it ready.
    pub is_ready: bool,
    /// Whether it is what the operator would create now. Otherwise it needs a restart.
    pub is_current: bool,
    /// Whether the certificate that it read at its start has expired, or has an authority that is lost. Then no node can connect to it.
    pub is_refused: bool,
    /// Whether the cluster should check ACLs, and its file does not say so. As the active controller it would refuse to store any.
    pub lacks_authorizer: bool,
    /// Whether it runs a broker.
    pub is_broker: bool,
    /// `strimzi.io/delete-pod-and-pvc`: its restart deletes its claims.
    pub loses_claims: bool,
    /// The ids of its JBOD volumes.
    pub volumes: BTreeSet<u32>,
    /// The name of the volume with its metadata log. `None`: the pod does not tell.
    pub log_volume: Option<String>,
    /// The controllers whose addresses its file has, each with its pool. `None`: the pod does not tell, or the quorum is static.
    pub controllers: Option<BTreeSet<(String, NodeId)>>,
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
    /// `strimzi.io/pause-reconciliation`.
    pub is_paused: bool,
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

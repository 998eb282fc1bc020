//! The reasons of conditions and events.

use serde::{Deserialize, Serialize};

/// The reason of a condition. The names follow Kubernetes' conventions.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Reason {
    /// The balancer makes a plan.
    ComputingProposal,
    /// The balancer does not know the loads yet.
    WaitingForMetrics,
    /// Other work comes first.
    QueuedBehind,
    /// A user has to approve the proposal.
    AwaitingApproval,
    /// The cluster has changed since the proposal was made.
    ProposalStale,
    /// The request leaves out brokers that the spec names.
    PlanAdjusted,
    /// Replicas move.
    MovingReplicas,
    /// Moves are being cancelled.
    RollingBackMoves,
    /// Brokers do not exist or work yet.
    WaitingForBroker,
    /// A listener has no address or certificate yet.
    WaitingForAddress,
    /// Volumes that should be removed may still have replicas.
    VolumeRemovalBlocked,
    /// The balancer responds again, and continues its execution.
    BalancerRestarted,
    /// A scale-down has more brokers now, and its drain is planned again.
    DrainExtended,
    /// Moves may need a broker that is down.
    MoveTargetUnavailable,
    /// No active controller responds, or controllers do not vote yet.
    WaitingForQuorum,
    /// A user has paused the resource.
    PausedByUser,
    /// All work is done.
    Completed,
    /// The brokers were emptied, and the scale-down deletes them.
    CompletedBrokersRemoved,
    /// The brokers were empty or gone already.
    NothingToDo,
    /// A user stopped it.
    StoppedByUser,
    /// A scale-down stopped it.
    SupersededByScaleDown,
    /// The spec names brokers that the cluster has never had.
    UnknownBrokers,
    /// Brokers have replicas although their drain has ended, or although they are deleted.
    BrokersNotEmpty,
    /// The remaining brokers cannot take the load.
    InsufficientCapacity,
    /// No plan meets the hard goals.
    HardGoalsUnsatisfiable,
    /// Fewer brokers would remain than a topic has replicas.
    ReplicationFactorUnreachable,
    /// A partition without a leader cannot be moved.
    OfflinePartitions,
    /// The spec cannot be met.
    InvalidSpec,
    /// The balancer refused or gave up.
    RebalanceFailed,
    /// The balancer does not know the task in the status.
    BalancerChanged,
    /// The balancer does not respond.
    BalancerUnavailable,
    /// The annotation is not a command, or the command is not valid in this state.
    InvalidAnnotation,
    /// The template for the operator's own rebalance does not exist.
    TemplateNotFound,
    /// A scale-down waits for its delay, for another pool, or for a rebalance.
    ScaleDownPending,
    /// Brokers that should be removed still have replicas.
    ScaleDownBlocked,
    /// The brokers stay, because the user wants them again.
    ScaleDownCancelled,
    /// The user wants nodes again that are being deleted.
    CannotCancelRemoval,
    /// The quorum would have no majority without these controllers.
    QuorumWouldBreak,
    /// The version of Kafka cannot keep new replicas away from a broker.
    CordoningUnavailable,
    /// Somebody else has cordoned brokers.
    ForeignCordon,
    /// The balancer may still take brokers for removed.
    BrokersNotAdded,
    /// Nodes belong to no pool.
    NodesWithoutPool,
    /// Somebody has deleted claims that a pod still uses.
    ClaimsDeleted,
    /// A change of roles or volumes would lose data.
    ChangeRefused,
    /// The wanted version cannot read the cluster's metadata.
    DowngradeRefused,
    /// Nodes are being restarted.
    RollingRestart,
    /// The next restart would harm partitions or the quorum.
    RestartBlocked,
    /// Settings or the metadata version are being changed.
    Reconfiguring,
    /// Kubernetes or Kafka refuses a change.
    ChangeFailed,
    /// The stored queue cannot be read.
    UnreadableQueue,
    /// Something that this operator does not support.
    Unsupported,
    /// A topic or user names a cluster that does not exist.
    UnknownCluster,
    /// Another resource manages the same topic.
    ResourceConflict,
    /// The spec of a topic or user wants a change that cannot be made. Strimzi has the same name.
    NotSupported,
    /// A user has told the operator to leave a topic alone.
    Unmanaged,
    /// Strimzi runs the cluster, or may do so.
    RunByStrimzi,
    /// The cluster is being taken over from Strimzi.
    Adopting,
    /// The cluster cannot be taken over now.
    AdoptionBlocked,
    /// The cluster cannot go back to Strimzi now.
    HandBackBlocked,
    /// Strimzi can resume.
    HandedBack,
    /// A reason that another operator or version wrote.
    #[serde(other)]
    Other,
}

impl Reason {
    /// The reason for a refusal or failure of the balancer. Its API has only the text.
    pub(crate) fn of_refusal(why: &str) -> Reason {
        const TEXTS: [(&str, Reason); 7] = [
            ("does not exist.", Reason::UnknownBrokers),
            ("brokers for its replicas", Reason::ReplicationFactorUnreachable),
            ("cannot take the load", Reason::InsufficientCapacity),
            ("fit on no broker", Reason::InsufficientCapacity),
            ("racks would be left", Reason::HardGoalsUnsatisfiable),
            ("hard goal", Reason::HardGoalsUnsatisfiable),
            ("OptimizationFailureException", Reason::HardGoalsUnsatisfiable),
        ];
        TEXTS
            .iter()
            .find(|(text, _)| why.contains(text))
            .map_or(Reason::RebalanceFailed, |(_, it)| *it)
    }
}

/// A condition of the type `Warning`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Warning {
    /// Why.
    pub reason: Reason,
    /// What happened, which ids are affected, what the operator does, and what the user can do.
    pub message: String,
}

impl Warning {
    /// The warning about fields that have no effect, if there are any.
    pub fn of_ignored(fields: &[String]) -> Option<Warning> {
        let message = format!("These fields have no effect: {}.", fields.join(", "));
        (!fields.is_empty()).then_some(Warning { reason: Reason::Unsupported, message })
    }
}

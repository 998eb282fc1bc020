//! What users see: the statuses of `KafkaRebalance` and `KafkaNodePool`, as views of the queue.

use crate::observed::{BalancerState, Command, KafkaRebalance, Observed, Response};
use crate::queue::{AfterStop, Outcome, Phase, QueuedRebalance, TaskId};
use crate::request::join;
use quorate_base::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The state of a `KafkaRebalance`: the type of its condition.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum RebalanceState {
    /// A proposal is being made.
    PendingProposal,
    /// The proposal can be approved.
    ProposalReady,
    /// Replicas move.
    Rebalancing,
    /// A user stopped it.
    Stopped,
    /// It failed.
    NotReady,
    /// It is done.
    Ready,
}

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
    /// Replicas move.
    MovingReplicas,
    /// Moves are being cancelled.
    RollingBackMoves,
    /// All moves are done.
    Completed,
    /// The brokers were emptied, and the scale-down deletes them.
    CompletedBrokersRemoved,
    /// A user stopped it.
    StoppedByUser,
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
    /// Brokers do not exist or respond yet.
    WaitingForBroker,
    /// Brokers that should be removed still have replicas.
    ScaleDownBlocked,
    /// The version of Kafka cannot keep new replicas away from a broker.
    CordoningUnavailable,
    /// Something that this operator does not support.
    Unsupported,
    /// A reason that another operator or version wrote.
    #[serde(other)]
    Other,
}

/// A condition of the type `Warning`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Warning {
    /// Why.
    pub reason: Reason,
    /// What happened, which ids are affected, what the operator does, and what the user can do.
    pub message: String,
}

/// The status of a `KafkaRebalance`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct RebalanceStatus {
    /// Its state.
    pub state: RebalanceState,
    /// Why.
    pub reason: Reason,
    /// What happens, and what the user can do.
    pub message: String,
    /// Further conditions.
    pub warnings: Vec<Warning>,
    /// The generation of the spec that it describes.
    pub generation: i64,
    /// The balancer's task (`sessionId`).
    pub task: Option<TaskId>,
    /// When the state began, in milliseconds since the Unix epoch.
    pub since_ms: i64,
}

/// The status of a `KafkaNodePool`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct PoolStatus {
    /// The brokers of the pool.
    pub node_ids: BTreeSet<NodeId>,
    /// What prevents a change.
    pub warnings: Vec<Warning>,
}

/// The status that a resource must have.
pub(crate) fn of_rebalance(
    seen: &Observed,
    entry: &QueuedRebalance,
    resource: &KafkaRebalance,
) -> RebalanceStatus {
    let (reason, message) = match &entry.phase {
        Phase::Proposing(_) => proposing(seen, entry),
        Phase::Proposed(_) => {
            let message = "The proposal is ready. Approve it with the annotation \
                           strimzi.io/rebalance=approve.";
            (Reason::AwaitingApproval, message.to_owned())
        }
        Phase::Approved(_) => queued(seen, entry),
        Phase::Running(_) => running(seen, entry),
        Phase::Stopping(..) => {
            let message = "The balancer cancels the moves that are not finished.";
            (Reason::RollingBackMoves, message.to_owned())
        }
        Phase::Ended(outcome) => ended(entry, outcome),
    };
    let task = match &entry.phase {
        Phase::Proposing(task) | Phase::Running(task) | Phase::Stopping(task, _) => task.clone(),
        Phase::Proposed(task) | Phase::Approved(task) => Some(task.clone()),
        // It explains how the rebalance ended.
        Phase::Ended(_) => resource.status.as_ref().and_then(|it| it.task.clone()),
    };
    let warnings = invalid_command(entry, resource).into_iter().collect();
    let (state, generation, since_ms) = (entry.phase.state(), entry.generation, entry.since_ms);
    RebalanceStatus { state, reason, message, warnings, generation, task, since_ms }
}

fn proposing(seen: &Observed, entry: &QueuedRebalance) -> (Reason, String) {
    if let BalancerState::Unavailable(why) = &seen.balancer {
        return unavailable(why);
    }
    match seen.responses.get(&entry.key(false)) {
        Some(Response::NotYet(why)) => {
            (Reason::WaitingForMetrics, format!("{why} The request is repeated."))
        }
        _ => (Reason::ComputingProposal, "The balancer makes a proposal.".to_owned()),
    }
}

fn running(seen: &Observed, entry: &QueuedRebalance) -> (Reason, String) {
    match (&seen.balancer, seen.responses.get(&entry.key(true))) {
        (BalancerState::Unavailable(why), _) => unavailable(why),
        // Somebody else may have started an execution with the balancer's own API.
        (_, Some(Response::NotYet(why))) => {
            let message =
                format!("The balancer cannot start yet: {why} The operator keeps trying.");
            (Reason::QueuedBehind, message)
        }
        _ => (Reason::MovingReplicas, "The balancer moves replicas.".to_owned()),
    }
}

fn unavailable(why: &str) -> (Reason, String) {
    let message = format!(
        "The balancer does not respond: {why}. The operator keeps trying. Moves that were requested continue."
    );
    (Reason::BalancerUnavailable, message)
}

fn queued(seen: &Observed, entry: &QueuedRebalance) -> (Reason, String) {
    let message = match (seen.queue.running(), &seen.queue.removal) {
        (Some(other), _) => {
            format!("The proposal is approved. It is executed after the rebalance {}.", other.name)
        }
        (None, Some(removal)) => format!(
            "The proposal is approved. It is executed after the scale-down of brokers [{}]. Empty them with a KafkaRebalance \
             in mode remove-brokers, or increase spec.replicas again.",
            join(&removal.brokers)
        ),
        (None, None) => format!("The proposal is approved. {} starts next.", entry.name),
    };
    (Reason::QueuedBehind, message)
}

fn ended(entry: &QueuedRebalance, outcome: &Outcome) -> (Reason, String) {
    match outcome {
        Outcome::Completed => (Reason::Completed, "All moves are done.".to_owned()),
        Outcome::BrokersRemoved => {
            let message = format!(
                "Brokers [{}] hold no replicas. The scale-down deletes them.",
                join(entry.emptied_brokers())
            );
            (Reason::CompletedBrokersRemoved, message)
        }
        Outcome::Stopped => {
            let message = "A user stopped the rebalance. Moves that were done are kept. The annotation \
                           strimzi.io/rebalance=refresh starts again.";
            (Reason::StoppedByUser, message.to_owned())
        }
        Outcome::Failed(reason, message) => (*reason, message.clone()),
    }
}

impl Phase {
    /// The state that users see.
    pub(crate) fn state(&self) -> RebalanceState {
        match self {
            Phase::Proposing(_) => RebalanceState::PendingProposal,
            Phase::Proposed(_) | Phase::Approved(_) => RebalanceState::ProposalReady,
            Phase::Running(_) | Phase::Stopping(..) => RebalanceState::Rebalancing,
            Phase::Ended(Outcome::Completed | Outcome::BrokersRemoved) => RebalanceState::Ready,
            Phase::Ended(Outcome::Stopped) => RebalanceState::Stopped,
            Phase::Ended(Outcome::Failed(..)) => RebalanceState::NotReady,
        }
    }
}

/// A warning about a command that has no effect.
fn invalid_command(entry: &QueuedRebalance, resource: &KafkaRebalance) -> Option<Warning> {
    let command = resource.command.as_ref()?;
    if entry.command.as_ref() == Some(command) || is_valid(&entry.phase, command) {
        return None;
    }
    let word = match command {
        Command::Approve => "approve",
        Command::Stop => "stop",
        Command::Refresh => "refresh",
        Command::Unknown(word) => word,
    };
    let allowed = match &entry.phase {
        Phase::Proposed(_) => "approve or refresh",
        Phase::Ended(_) => "refresh",
        _ => "stop or refresh",
    };
    let message = format!(
        "The annotation strimzi.io/rebalance={word} has no effect in this state. Use {allowed}, or remove it."
    );
    Some(Warning { reason: Reason::InvalidAnnotation, message })
}

/// Whether a command has an effect, or had it already.
pub(crate) fn is_valid(phase: &Phase, command: &Command) -> bool {
    match (phase, command) {
        (_, Command::Unknown(_)) => false,
        (Phase::Proposed(_) | Phase::Approved(_) | Phase::Running(_), Command::Approve) => true,
        (_, Command::Approve) => false,
        (Phase::Proposed(_) | Phase::Ended(_), Command::Stop) => {
            matches!(phase, Phase::Ended(Outcome::Stopped))
        }
        (Phase::Stopping(_, AfterStop::Forget), _) => false,
        (_, Command::Stop | Command::Refresh) => true,
    }
}

/// Whether a command is part of the queue already, so that its annotation can be removed.
pub(crate) fn is_handled(entry: &QueuedRebalance, command: &Command) -> bool {
    entry.command.as_ref() == Some(command)
}

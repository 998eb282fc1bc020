//! What users see: the statuses of `KafkaRebalance` and `KafkaNodePool`, as views of the queue.

use crate::adoption::PAUSE;
use crate::observed::{BalancerState, Command, KafkaRebalance, Observed, Response};
use crate::queue::{AfterStop, Outcome, Phase, QueuedRebalance, TaskId};
use crate::reason::{Reason, Warning};
use crate::request::join;
use crate::shape::Roles;
use crate::{named_brokers, turns};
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
    /// A user has paused the resource.
    ReconciliationPaused,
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
    /// The nodes of the pool.
    pub node_ids: BTreeSet<NodeId>,
    /// What prevents a change.
    pub warnings: Vec<Warning>,
    /// The roles that its nodes have.
    pub roles: Roles,
    /// The generation of the spec that it describes.
    pub generation: i64,
}

/// The status that a resource must have.
pub(crate) fn of_rebalance(
    seen: &Observed,
    entry: &QueuedRebalance,
    resource: &KafkaRebalance,
) -> RebalanceStatus {
    let (reason, message) = match &entry.phase {
        _ if resource.is_paused => paused(PAUSE, "this resource"),
        Phase::Ended(outcome) => ended(entry, outcome),
        _ if seen.spec.is_paused => paused(seen.pause_annotation(), "the Kafka resource"),
        _ if seen.metadata.is_none() => {
            let message = "No active controller responds. The rebalance keeps its state, and continues when one does.";
            (Reason::WaitingForQuorum, message.to_owned())
        }
        Phase::Proposing(_) => proposing(seen, entry),
        Phase::Proposed(_) => {
            let message = "The proposal is ready. Approve it with the annotation \
                           strimzi.io/rebalance=approve.";
            (Reason::AwaitingApproval, message.to_owned())
        }
        Phase::Approved(_) => {
            let obstacle = turns::obstacle_to_start(seen, &seen.queue, entry);
            let obstacle = obstacle.unwrap_or_else(|| "It starts next.".to_owned());
            (Reason::QueuedBehind, format!("The proposal is approved. {obstacle}"))
        }
        Phase::Running(_) => running(seen, entry),
        Phase::Stopping(..) => {
            let message = "The balancer cancels the moves that are not finished.";
            (Reason::RollingBackMoves, message.to_owned())
        }
    };
    let task = match &entry.phase {
        Phase::Proposing(task) | Phase::Running(task) | Phase::Stopping(task, _) => task.clone(),
        Phase::Proposed(task) | Phase::Approved(task) => Some(task.clone()),
        // It explains how the rebalance ended.
        Phase::Ended(_) => resource.status.as_ref().and_then(|it| it.task.clone()),
    };
    let mut warnings: Vec<Warning> = invalid_command(entry, resource).into_iter().collect();
    if !entry.ignored.is_empty() {
        let message =
            format!("Brokers [{}] are ignored: they were removed earlier.", join(&entry.ignored));
        warnings.push(Warning { reason: Reason::PlanAdjusted, message });
    }
    warnings.extend(Warning::of_ignored(&resource.spec.ignored_fields()));
    let state = match resource.is_paused {
        true => RebalanceState::ReconciliationPaused,
        false => entry.phase.state(),
    };
    let (generation, since_ms) = (entry.generation, entry.since_ms);
    RebalanceStatus { state, reason, message, warnings, generation, task, since_ms }
}

fn paused(annotation: &str, resource: &str) -> (Reason, String) {
    let message = format!(
        "The annotation {annotation} pauses {resource}. The operator begins nothing, but an execution that \
         the balancer has begun continues. Remove the annotation to resume."
    );
    (Reason::PausedByUser, message)
}

fn proposing(seen: &Observed, entry: &QueuedRebalance) -> (Reason, String) {
    if let Some(obstacle) = turns::obstacle(seen, &seen.queue, entry) {
        return (Reason::QueuedBehind, format!("The proposal is made later. {obstacle}"));
    }
    let awaited = named_brokers::awaited(seen, entry);
    if !awaited.is_empty() {
        let message = format!(
            "Brokers [{}] do not work yet. The proposal is made when they do.",
            join(&awaited)
        );
        return (Reason::WaitingForBroker, message);
    }
    if let BalancerState::Unavailable(why) = &seen.balancer {
        return unavailable(why);
    }
    match (seen.responses.get(&entry.key(false)), &entry.stale) {
        (Some(Response::NotYet(why)), _) => {
            (Reason::WaitingForMetrics, format!("{why} The request is repeated."))
        }
        (_, Some(why)) => {
            let message = format!(
                "{why} The balancer makes a new proposal. An earlier approval does not count for it."
            );
            (Reason::ProposalStale, message)
        }
        _ => (Reason::ComputingProposal, "The balancer makes a proposal.".to_owned()),
    }
}

fn running(seen: &Observed, entry: &QueuedRebalance) -> (Reason, String) {
    if let BalancerState::Unavailable(why) = &seen.balancer {
        return unavailable(why);
    }
    // Somebody else may have started an execution with the balancer's own API.
    if let Some(Response::NotYet(why)) = seen.responses.get(&entry.key(true)) {
        let message = format!("The balancer cannot start yet: {why} The operator keeps trying.");
        return (Reason::QueuedBehind, message);
    }
    if let Some(why) = offline(seen, entry.emptied_brokers()) {
        return (Reason::OfflinePartitions, why);
    }
    if let Some(why) = missing_targets(seen, entry) {
        return (Reason::WaitingForBroker, why);
    }
    let progress = seen.moved_percent.map(|it| format!(" It has moved {it} % of the data."));
    let progress = progress.unwrap_or_default();
    let message = match &seen.moves_wait {
        Some(why) => format!("The balancer has the task.{progress} {why}"),
        None => format!("The balancer moves replicas.{progress}"),
    };
    (Reason::MovingReplicas, message)
}

/// Why moves of a running rebalance may wait.
pub(crate) fn missing_targets(seen: &Observed, entry: &QueuedRebalance) -> Option<String> {
    let brokers = seen.metadata.iter().flat_map(|it| &it.brokers);
    let is_needed = |id: &NodeId| !entry.emptied_brokers().contains(id);
    let down = join(brokers.filter(|(id, it)| it.is_fenced && is_needed(id)).map(|(id, _)| id));
    let message = format!(
        "Brokers [{down}] are down. Moves that need them wait, and the others continue. If they stay down, the balancer chooses \
         other brokers, or fails and names the partition."
    );
    (!down.is_empty()).then_some(message)
}

/// Why one of these brokers cannot be emptied now.
pub(crate) fn offline(seen: &Observed, brokers: &BTreeSet<NodeId>) -> Option<String> {
    let (id, partition) =
        brokers.iter().find_map(|id| Some((id, seen.broker(*id)?.offline_partition.as_ref()?)))?;
    Some(format!(
        "Partition {partition} has no leader, so its replica cannot leave broker {id}. Start a broker that was in sync, or delete \
         the topic."
    ))
}

pub(crate) fn unavailable(why: &str) -> (Reason, String) {
    let message = format!(
        "The balancer does not respond: {why}. The operator keeps trying. Moves that were requested continue."
    );
    (Reason::BalancerUnavailable, message)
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
        Outcome::NothingToDo => (
            Reason::NothingToDo,
            "The brokers or volumes are empty or gone already. Nothing was moved.".to_owned(),
        ),
        Outcome::Superseded => {
            let next = match entry.emptied_brokers().is_empty() {
                true => "A new proposal is made after the scale-down.",
                false => {
                    "The scale-down does not wait for it, because of strimzi.io/skip-broker-scaledown-check."
                }
            };
            let message = format!(
                "A scale-down stopped the rebalance. Moves that were done are kept. {next}"
            );
            (Reason::SupersededByScaleDown, message)
        }
        Outcome::Cancelled if entry.emptied_brokers().is_empty() => {
            let message = "The pool has changed again, so the operator no longer needs this rebalance. Moves that were done are kept.";
            (Reason::ScaleDownCancelled, message.to_owned())
        }
        Outcome::Cancelled => {
            let message = format!(
                "Brokers [{}] stay in the cluster. Moves that were done are kept.",
                join(entry.emptied_brokers())
            );
            (Reason::ScaleDownCancelled, message)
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
            Phase::Ended(Outcome::Completed | Outcome::BrokersRemoved | Outcome::NothingToDo) => {
                RebalanceState::Ready
            }
            Phase::Ended(Outcome::Stopped | Outcome::Superseded | Outcome::Cancelled) => {
                RebalanceState::Stopped
            }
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
            phase.state() == RebalanceState::Stopped
        }
        (Phase::Stopping(_, AfterStop::Forget), _) => false,
        (_, Command::Stop | Command::Refresh) => true,
    }
}

/// Whether a command is part of the queue already, so that its annotation can be removed.
pub(crate) fn is_handled(entry: &QueuedRebalance, command: &Command) -> bool {
    entry.command.as_ref() == Some(command)
}

//! The events that tell users about a change of a status.

use crate::change::Change;
use crate::observed::Observed;
use crate::reason::{Reason, Warning};
use crate::request::{Mode, join};
use crate::status::RebalanceState;

const RESUMED: &str = "The balancer responds again, and continues the stored execution.";

/// An event of the resource whose status has changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Event {
    /// Whether something is blocked or has failed.
    pub is_warning: bool,
    /// The reason of the condition.
    pub reason: Reason,
    /// Its message.
    pub message: String,
}

/// The events to publish after this change has succeeded: one for each reason that the status did not have before.
pub fn events(seen: &Observed, change: &Change) -> Vec<Event> {
    let state = |is_warning, reason, message: &String| Event {
        is_warning,
        reason,
        message: message.clone(),
    };
    let (first, warnings, before) = match change {
        Change::WriteRebalance(uid, status) => {
            let old = seen.rebalances.get(uid).and_then(|it| it.status.as_ref());
            let is_new =
                old.is_none_or(|it| (it.state, it.reason) != (status.state, status.reason));
            let is_warning = status.state == RebalanceState::NotReady || is_trouble(status.reason);
            let is_resumed = status.reason == Reason::MovingReplicas
                && old.is_some_and(|it| it.reason == Reason::BalancerUnavailable);
            let first = is_new.then(|| match is_resumed {
                true => state(false, Reason::BalancerRestarted, &RESUMED.to_owned()),
                false => state(is_warning, status.reason, &status.message),
            });
            (first, &status.warnings, old.map(|it| &it.warnings))
        }
        Change::WriteKafka(status) => {
            let old = seen.kafka.as_ref();
            let is_new = old.is_none_or(|it| it.reason != status.reason);
            let first =
                is_new.then(|| state(is_trouble(status.reason), status.reason, &status.message));
            (first, &status.warnings, old.map(|it| &it.warnings))
        }
        Change::WritePool(name, status) => {
            let old = seen.pools.get(name).map(|it| &it.status);
            let is_blocked = |warnings: &[Warning]| {
                warnings.iter().any(|it| it.reason == Reason::ScaleDownBlocked)
            };
            let is_cancelled = old.is_some_and(|it| {
                is_blocked(&it.warnings) && it.node_ids.is_subset(&status.node_ids)
            }) && !is_blocked(&status.warnings)
                && status.node_ids.is_disjoint(seen.queue.leaving_brokers());
            let message = format!(
                "The pool keeps its nodes [{}]. They get new replicas again.",
                join(&status.node_ids)
            );
            let first = is_cancelled.then(|| state(false, Reason::ScaleDownCancelled, &message));
            (first, &status.warnings, old.map(|it| &it.warnings))
        }
        Change::ApplyDrain(name, spec) if spec.mode == Mode::RemoveBrokers => {
            let old = seen.rebalances.values().find(|it| it.name == *name);
            let grows =
                old.is_some_and(|old| old.spec.brokers.iter().all(|it| spec.brokers.contains(it)));
            let message = format!(
                "The KafkaRebalance {name} empties brokers [{}] now. Moves that were done are kept.",
                join(&spec.brokers)
            );
            return Vec::from_iter(grows.then(|| state(false, Reason::DrainExtended, &message)));
        }
        _ => return Vec::new(),
    };
    let is_new = |new: &&Warning| before.into_iter().flatten().all(|old| old.reason != new.reason);
    let warnings = warnings.iter().filter(is_new).map(|it| state(true, it.reason, &it.message));
    first.into_iter().chain(warnings).collect()
}

/// Whether a user may have to act.
fn is_trouble(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::BalancerUnavailable
            | Reason::OfflinePartitions
            | Reason::WaitingForQuorum
            | Reason::RestartBlocked
            | Reason::ChangeFailed
            | Reason::InvalidSpec
            | Reason::UnreadableQueue
            | Reason::Unsupported
    )
}

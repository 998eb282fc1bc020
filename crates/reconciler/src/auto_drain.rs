//! The `KafkaRebalance` that the operator itself creates to empty brokers before a scale-down.

use crate::change::Change;
use crate::observed::Observed;
use crate::queue::{AfterStop, Outcome, Phase, Queue};
use crate::reason::Reason;
use crate::removal;
use crate::request::{Mode, RebalanceSpec};
use quorate_base::NodeId;
use std::collections::BTreeSet;

/// Stops the drain if no broker has to go any more.
pub(crate) fn cancel(seen: &Observed, queue: &mut Queue, now_ms: i64) {
    let Some(drain) = seen.spec.auto_drain.as_ref().filter(|_| queue.leaving_brokers().is_empty())
    else {
        return;
    };
    for entry in queue.rebalances.iter_mut().filter(|it| it.name == drain.name) {
        entry.interrupt(AfterStop::Cancel, now_ms);
    }
}

/// Creates, changes or deletes the resource. It goes through the queue like all others, so a user can watch and stop it.
pub(crate) fn change(seen: &Observed) -> Option<Change> {
    let drain = seen.spec.auto_drain.as_ref()?;
    let existing = seen.rebalances.iter().find(|(_, it)| it.name == drain.name);
    let entry =
        existing.and_then(|(uid, _)| seen.queue.rebalances.iter().find(|it| it.uid == *uid));
    let delete = || existing.map(|(uid, _)| Change::DeleteRebalance(uid.clone()));
    let outcome =
        entry.and_then(|it| if let Phase::Ended(it) = &it.phase { Some(it) } else { None });
    let brokers = seen.queue.leaving_brokers();
    if brokers.is_empty() {
        return outcome.and_then(|_| delete());
    }
    let is_needless = seen.metadata.is_none()
        || seen.spec.skips_check
        || brokers.iter().all(|it| removal::is_empty(seen, *it))
        || drained_by_user(seen, &drain.name).is_superset(brokers);
    if is_needless {
        return None;
    }
    let is_current = existing.is_some_and(|(_, it)| it.spec.brokers.iter().eq(brokers));
    if !is_current {
        let (mode, brokers) = (Mode::RemoveBrokers, brokers.iter().copied().collect());
        let spec = RebalanceSpec { mode, brokers, ..drain.template.clone().ok()? };
        return Some(Change::ApplyDrain(drain.name.clone(), spec));
    }
    match outcome? {
        // A user's stop and the reason of a failure stay until a user acts.
        Outcome::Stopped => None,
        Outcome::Failed(reason, _) if *reason != Reason::BrokersNotEmpty => None,
        // The brokers have replicas again. The next plan creates a new resource.
        _ => delete(),
    }
}

/// The brokers that users' own rebalances are emptying.
fn drained_by_user(seen: &Observed, name: &str) -> BTreeSet<NodeId> {
    let entries = seen.queue.rebalances.iter();
    let active = entries.filter(|it| it.name != name && !matches!(it.phase, Phase::Ended(_)));
    active.flat_map(|it| it.emptied_brokers()).copied().collect()
}

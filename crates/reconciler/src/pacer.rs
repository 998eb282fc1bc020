//! Decides which changes of a plan the driver executes, and what it does after a failure.
//!
//! Tenants write `KafkaRebalance` resources, and their statuses come first in a plan. Without these rules, edits of such a resource
//! could keep the driver from ever getting to the nodes. So could a request that hangs in each plan.

use crate::change::Change;
use crate::mutant::mutated;
use crate::observed::Observed;
use crate::queue::Queue;
use crate::reason::Reason;
use quorate_base::{NodeId, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a plan is fresh.
const FRESH: Duration = Duration::from_secs(15);
/// How long failures around a rebalance delay the rest of its cluster. A tenant can make a resource too large for a status, and the
/// balancer may need a broker whose pod is missing.
const REBALANCE_PATIENCE: Duration = Duration::from_secs(15);
/// How long a failure that ends each plan stays out of the status. A conflict with another writer passes by itself.
const FAILURE_PATIENCE: Duration = Duration::from_secs(15);
/// After this many plans in a row that only store the queue, edits of rebalances wait. A tenant could cause such plans for ever.
const STORES_MAX: usize = 4;

/// What a driver remembers from plan to plan. It may be lost at any time. `R` is the driver's copy of a cluster's rebalances.
pub struct Pacer<R> {
    /// How many plans in a row have only stored the queue.
    stores: usize,
    /// The rebalances that the next plan gets in place of the newest ones, and the queue that was made from them.
    held: Option<(R, Queue)>,
    /// Since when each plan has had a failure around a rebalance.
    blocked_since: Option<Time>,
    /// Since when a failure has ended each plan.
    failing_since: Option<Time>,
    /// Since when the driver has been unable to read the cluster.
    unobserved_since: Option<Time>,
    /// The change for which the last plan had become too old.
    late: Option<Change>,
}

/// The execution of one plan.
pub struct Execution<'a, R> {
    pacer: &'a mut Pacer<R>,
    observed: Time,
    blocked_since: Time,
    failing_since: Time,
    /// Until this change has its turn, all that can wait is skipped.
    hurries_to: Option<Change>,
    /// The brokers of each drain that gets its last status in this plan, by its uid.
    drains: BTreeMap<String, BTreeSet<NodeId>>,
    /// The brokers of those whose status was not written. A drain is `Ready` before its brokers are deleted.
    kept: BTreeSet<NodeId>,
}

/// What happens to the next change of a plan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Turn {
    /// The driver executes it.
    Execute,
    /// The driver continues with the next one.
    Skip,
    /// The plan ends, because another node may have failed since it was made.
    TooOld,
}

/// What follows a change that has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AfterFailure {
    /// The rest of the plan is executed.
    Continue,
    /// The plan ends.
    End,
    /// The plan ends, as all have for a while. The driver writes the status from [`stalled`](crate::stalled).
    Report,
}

impl<R> Default for Pacer<R> {
    fn default() -> Self {
        Pacer {
            stores: 0,
            held: None,
            blocked_since: None,
            failing_since: None,
            unobserved_since: None,
            late: None,
        }
    }
}

impl<R> Pacer<R> {
    /// The driver has read the cluster, or has failed to. Returns whether it writes the status from [`unobserved`](crate::unobserved).
    pub fn has_looked(&mut self, has_failed: bool, now: Time) -> bool {
        self.unobserved_since = has_failed.then(|| self.unobserved_since.unwrap_or(now));
        self.unobserved_since.is_some_and(|it| now.since(it) > FAILURE_PATIENCE)
    }

    /// The rebalances that the next plan gets in place of those that were just read. No plan has written them since they were
    /// held, so it is as if their edits came later. If another queue is stored, another operator may have seen newer ones.
    pub fn held_rebalances(&mut self, seen: &Observed) -> Option<R> {
        let (rebalances, queue) = self.held.take()?;
        (queue == seen.queue && !mutated!(seen, FollowsEveryEdit)).then_some(rebalances)
    }

    /// Begins to execute the changes that were planned from `seen`. The driver had read everything at the time `observed`.
    pub fn begin(
        &mut self,
        seen: &Observed,
        changes: &[Change],
        observed: Time,
    ) -> Execution<'_, R> {
        // A plan that stores the queue writes nothing else, so it shows nothing about the rebalances.
        let has_effects = !matches!(changes, [Change::StoreQueue(_)]);
        let blocked_since = self.blocked_since.take_if(|_| has_effects);
        let blocked_since = blocked_since.filter(|_| !mutated!(seen, WaitsForRebalances));
        let late = self.late.take_if(|_| has_effects).filter(|it| changes.contains(it));
        let ended = BTreeSet::from_iter(changes.iter().filter_map(ended_drain));
        let drains = seen.queue.rebalances.iter().filter(|it| ended.contains(&it.uid));
        Execution {
            observed,
            blocked_since: blocked_since.unwrap_or(observed),
            failing_since: self.failing_since.take().unwrap_or(observed),
            hurries_to: late.filter(|_| !mutated!(seen, WritesRebalancesFirst)),
            drains: drains.map(|it| (it.uid.clone(), it.emptied_brokers().clone())).collect(),
            kept: BTreeSet::new(),
            pacer: self,
        }
    }
}

impl<R> Execution<'_, R> {
    /// Decides about the next change.
    pub fn turn(&mut self, change: &Change, now: Time) -> Turn {
        self.hurries_to.take_if(|it| it == change);
        let can_wait = change.is_about_a_rebalance() || change.is_independent();
        if self.hurries_to.is_some() && can_wait {
            self.keep_brokers_of(change);
            return Turn::Skip;
        }
        if matches!(change, Change::DeletePod(id) if self.kept.contains(id)) {
            return Turn::Skip;
        }
        if change.needs_fresh_plan() && now.since(self.observed) > FRESH {
            self.pacer.late = Some(change.clone());
            return Turn::TooOld;
        }
        Turn::Execute
    }

    fn keep_brokers_of(&mut self, change: &Change) {
        self.kept
            .extend(ended_drain(change).and_then(|it| self.drains.get(it)).into_iter().flatten());
    }

    /// Decides what follows the failure of this change.
    pub fn failed(&mut self, change: &Change) -> AfterFailure {
        self.keep_brokers_of(change);
        if change.is_about_a_rebalance() {
            self.pacer.blocked_since = Some(self.blocked_since);
            if self.observed.since(self.blocked_since) > REBALANCE_PATIENCE {
                return AfterFailure::Continue;
            }
        }
        if change.is_independent() {
            return AfterFailure::Continue;
        }
        self.pacer.failing_since = Some(self.failing_since);
        match self.observed.since(self.failing_since) > FAILURE_PATIENCE {
            true => AfterFailure::Report,
            false => AfterFailure::End,
        }
    }

    /// All changes have had their turn. `rebalances` returns those that the plan was made from.
    pub fn finish(self, changes: &[Change], rebalances: impl FnOnce() -> R) {
        let [Change::StoreQueue(queue)] = changes else {
            self.pacer.stores = 0;
            return;
        };
        self.pacer.stores += 1;
        if self.pacer.stores >= STORES_MAX {
            self.pacer.held = Some((rebalances(), queue.clone()));
        }
    }
}

/// The uid of the drain whose status says with this change that its brokers are deleted.
fn ended_drain(change: &Change) -> Option<&String> {
    match change {
        Change::WriteRebalance(uid, it) if it.reason == Reason::CompletedBrokersRemoved => {
            Some(uid)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_rebalances_belong_to_the_stored_queue() {
        let held_after = |epoch: u32| {
            let (mut pacer, mut seen) = (Pacer::default(), Observed::default());
            let changes = [Change::StoreQueue(seen.queue.clone())];
            for _ in 0..STORES_MAX {
                assert_eq!(pacer.held_rebalances(&seen), None);
                pacer.begin(&seen, &changes, Time::ZERO).finish(&changes, || "old");
            }
            seen.queue.epoch += epoch;
            pacer.held_rebalances(&seen)
        };
        assert_eq!([0, 1].map(held_after), [Some("old"), None]);
    }
}

//! Decides which changes of a plan the driver executes, and what it does after a failure.
//!
//! Tenants write `KafkaRebalance` resources, and their statuses come first in a plan. Without these rules, edits of such a resource
//! could keep the driver from ever getting to the nodes.

use crate::change::Change;
use crate::mutant::mutated;
use crate::observed::Observed;
use crate::queue::Queue;
use crate::reason::Reason;
use quorate_base::Time;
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
    /// Whether the last plan became too old after it had worked on rebalances.
    was_late: bool,
}

/// The execution of one plan.
pub struct Execution<'a, R> {
    pacer: &'a mut Pacer<R>,
    observed: Time,
    blocked_since: Time,
    failing_since: Time,
    skips_rebalances: bool,
    has_worked_on_rebalances: bool,
    /// The status of a drain was not written. A drain is `Ready` before its brokers are deleted.
    keeps_pods: bool,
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
        Pacer { stores: 0, held: None, blocked_since: None, failing_since: None, was_late: false }
    }
}

impl<R> Pacer<R> {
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
        let was_late = has_effects && std::mem::take(&mut self.was_late);
        Execution {
            observed,
            blocked_since: blocked_since.unwrap_or(observed),
            failing_since: self.failing_since.take().unwrap_or(observed),
            skips_rebalances: was_late && !mutated!(seen, WritesRebalancesFirst),
            has_worked_on_rebalances: false,
            keeps_pods: false,
            pacer: self,
        }
    }
}

impl<R> Execution<'_, R> {
    /// Decides about the next change.
    pub fn turn(&mut self, change: &Change, now: Time) -> Turn {
        if self.skips_rebalances && change.is_about_a_rebalance() {
            self.keeps_pods |= ends_a_drain(change);
            return Turn::Skip;
        }
        if self.keeps_pods && matches!(change, Change::DeletePod(_)) {
            return Turn::Skip;
        }
        if change.needs_fresh_plan() && now.since(self.observed) > FRESH {
            self.pacer.was_late = self.has_worked_on_rebalances;
            return Turn::TooOld;
        }
        self.has_worked_on_rebalances |= change.is_about_a_rebalance();
        Turn::Execute
    }

    /// Decides what follows the failure of this change.
    pub fn failed(&mut self, change: &Change) -> AfterFailure {
        self.keeps_pods |= ends_a_drain(change);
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

fn ends_a_drain(change: &Change) -> bool {
    matches!(change, Change::WriteRebalance(_, it) if it.reason == Reason::CompletedBrokersRemoved)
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

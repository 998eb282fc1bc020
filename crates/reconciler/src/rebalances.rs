//! The life cycle of a `KafkaRebalance`.

use crate::commands;
use crate::mutant::mutated;
use crate::observed::{BalancerState, KafkaRebalance, Observed, RequestKey, Response, TaskStatus};
use crate::queue::{AfterStop, Outcome, Phase, Queue, QueuedRebalance, TaskId};
use crate::reason::Reason;
use crate::request::join;
use crate::status::RebalanceState;
use crate::{limits, named_brokers, removal, volumes};
use std::collections::BTreeSet;

impl QueuedRebalance {
    pub(crate) fn enter(&mut self, phase: Phase, now_ms: i64) {
        if self.phase != phase {
            if !matches!(phase, Phase::Proposing(_)) {
                self.stale = None;
            }
            self.approved = match (&self.phase, &phase) {
                (Phase::Approved(task), Phase::Running(None)) => Some(task.clone()),
                (_, Phase::Stopping(None, _)) => self.approved.take(),
                _ => None,
            };
            self.phase = phase;
            self.since_ms = now_ms;
        }
    }

    /// Begins again with the current spec. A running execution is stopped first.
    pub(crate) fn refresh(&mut self, resource: &KafkaRebalance, now_ms: i64) {
        match &self.phase {
            Phase::Running(task) | Phase::Stopping(task, _) => {
                let phase = Phase::Stopping(task.clone(), AfterStop::Propose);
                self.enter(phase, now_ms);
            }
            _ => self.propose(resource, now_ms),
        }
    }

    /// Requests a new proposal.
    pub(crate) fn propose(&mut self, resource: &KafkaRebalance, now_ms: i64) {
        self.generation = resource.generation;
        self.attempt = self.attempt.wrapping_add(1);
        self.ignored.clear();
        match resource.spec.request().and_then(limits::check_request) {
            Ok(request) => {
                self.request = Some(request);
                self.enter(Phase::Proposing(None), now_ms);
            }
            Err(why) => {
                self.request = None;
                self.enter(Phase::Ended(Outcome::Failed(Reason::InvalidSpec, why)), now_ms);
            }
        }
    }

    /// Drops its proposal, because the cluster has changed since it was made.
    pub(crate) fn drop_proposal(&mut self, why: String, now_ms: i64) {
        if matches!(self.phase, Phase::Proposed(_) | Phase::Approved(_)) {
            self.stale = Some(why);
        }
        if matches!(self.phase, Phase::Proposing(_) | Phase::Proposed(_) | Phase::Approved(_)) {
            self.attempt = self.attempt.wrapping_add(1);
            self.enter(Phase::Proposing(None), now_ms);
        }
    }

    /// Ends it because the operator has decided so. A running execution is stopped first.
    pub(crate) fn interrupt(&mut self, then: AfterStop, now_ms: i64) {
        match &self.phase {
            Phase::Running(task) => self.enter(Phase::Stopping(task.clone(), then), now_ms),
            Phase::Stopping(..) | Phase::Ended(_) => {}
            _ => self.enter(Phase::Ended(outcome_of(then)), now_ms),
        }
    }

    /// The key of its request for a plan or an execution.
    pub(crate) fn key(&self, executes: bool) -> RequestKey {
        RequestKey { uid: self.uid.clone(), attempt: self.attempt, executes }
    }
}

/// How the balancer begins its refusal to execute a proposal that no longer fits the cluster.
const OUT_OF_DATE: &str = "The proposal is out of date";

const UNKNOWN_TASK: &str = "The balancer does not know the task of this rebalance. The annotation \
                            strimzi.io/rebalance=refresh starts again.";

/// Applies the actions of users and of the balancer.
pub(crate) fn update(seen: &Observed, queue: &mut Queue, now_ms: i64) {
    let mut is_full = false;
    for (uid, resource) in &seen.rebalances {
        if queue.rebalances.iter().any(|it| it.uid == *uid) {
            continue;
        }
        is_full = is_full || limits::is_full(queue);
        // A scale-down does not wait for room.
        if !is_full || seen.spec.auto_drain.as_ref().is_some_and(|it| it.name == resource.name) {
            queue.rebalances.extend(adopt(seen, uid, resource, now_ms));
        }
    }
    let entries = std::mem::take(&mut queue.rebalances);
    let advance = |entry| advance(seen, entry, now_ms);
    queue.rebalances = entries.into_iter().filter_map(advance).collect();
}

/// The entry of a resource that is not in the queue. Its status tells what happened if the queue was lost, or if another operator
/// worked on it. `None`: Kafka has to respond first.
fn adopt(
    seen: &Observed,
    uid: &str,
    resource: &KafkaRebalance,
    now_ms: i64,
) -> Option<QueuedRebalance> {
    let mut entry = QueuedRebalance {
        name: resource.name.clone(),
        uid: uid.to_owned(),
        generation: resource.generation,
        attempt: 0,
        request: None,
        command: None,
        planned_for: named_brokers::registered(seen).unwrap_or_default(),
        stale: None,
        approved: None,
        ignored: BTreeSet::new(),
        phase: Phase::Proposing(None),
        since_ms: now_ms,
    };
    entry.propose(resource, now_ms);
    let Some(status) = &resource.status else { return Some(entry) };
    let phase = match (status.state, &status.task) {
        (RebalanceState::Rebalancing, Some(task)) => Phase::Running(Some(task.clone())),
        // The status of a paused resource does not tell whether it has run. It must not run again by itself.
        (RebalanceState::ReconciliationPaused, _) => Phase::Ended(Outcome::Stopped),
        // It is not known whether an execution was approved, so none is requested.
        (RebalanceState::Rebalancing, None) => {
            entry.phase = Phase::Running(None);
            end_unsuccessful(seen, &mut entry, Reason::BalancerChanged, UNKNOWN_TASK, now_ms);
            return Some(entry).filter(|it| !it.phase.is_running());
        }
        (RebalanceState::Ready, _) if status.reason == Reason::CompletedBrokersRemoved => {
            Phase::Ended(Outcome::BrokersRemoved)
        }
        (RebalanceState::Ready, _) => Phase::Ended(Outcome::Completed),
        (RebalanceState::Stopped, _) => Phase::Ended(Outcome::Stopped),
        (RebalanceState::NotReady, _) => {
            Phase::Ended(Outcome::Failed(status.reason, status.message.clone()))
        }
        (RebalanceState::PendingProposal | RebalanceState::ProposalReady, _) => return Some(entry),
    };
    let (generation, since_ms) = (status.generation, status.since_ms);
    Some(QueuedRebalance { generation, since_ms, phase, ..entry })
}

/// One step of a rebalance. `None`: nothing is left of it.
fn advance(seen: &Observed, mut entry: QueuedRebalance, now_ms: i64) -> Option<QueuedRebalance> {
    let resource = seen.rebalances.get(&entry.uid);
    match (resource, &entry.phase) {
        // The queue still follows its execution, so that other work can begin after it.
        (Some(resource), phase) if resource.is_paused && !phase.is_running() => return Some(entry),
        (Some(resource), _) if resource.is_paused => {}
        (Some(resource), _) => {
            commands::take(seen, &mut entry, resource, now_ms);
            let is_new = entry.generation != resource.generation;
            if is_new && !matches!(entry.phase, Phase::Stopping(_, AfterStop::Propose)) {
                entry.refresh(resource, now_ms);
            }
            named_brokers::check(seen, &mut entry, resource, now_ms);
        }
        (None, Phase::Running(task) | Phase::Stopping(task, _)) => {
            entry.command = None;
            entry.phase = Phase::Stopping(task.clone(), AfterStop::Forget);
        }
        (None, _) => return None,
    }
    match entry.phase.clone() {
        Phase::Proposing(None) if volumes::has_emptied(seen, &entry) => {
            entry.enter(Phase::Ended(Outcome::NothingToDo), now_ms);
        }
        Phase::Proposing(None) => match seen.responses.get(&entry.key(false)) {
            Some(Response::Task(task)) => entry.phase = Phase::Proposing(Some(task.clone())),
            Some(Response::Refused(why)) => fail(&mut entry, Reason::of_refusal(why), why, now_ms),
            Some(Response::NotYet(_)) | None => {}
        },
        Phase::Proposing(Some(task)) => match status(seen, &task) {
            Some(Ok(TaskStatus::Completed)) => entry.enter(Phase::Proposed(task), now_ms),
            Some(Ok(TaskStatus::Failed(why))) => {
                fail(&mut entry, Reason::of_refusal(why), why, now_ms);
            }
            Some(Err(Unknown)) => {
                entry.attempt = entry.attempt.wrapping_add(1);
                entry.phase = Phase::Proposing(None);
            }
            Some(Ok(TaskStatus::Active)) | None => {}
        },
        Phase::Proposed(task) if resource.is_some_and(|it| it.approves_itself) => {
            entry.enter(Phase::Approved(task), now_ms);
        }
        Phase::Running(None) => match seen.responses.get(&entry.key(true)) {
            Some(Response::Task(task)) => entry.phase = Phase::Running(Some(task.clone())),
            // The balancer has noticed a change that did not go through the queue.
            Some(Response::Refused(why)) if why.contains(OUT_OF_DATE) => {
                entry.attempt = entry.attempt.wrapping_add(1);
                entry.enter(Phase::Proposing(None), now_ms);
                entry.stale =
                    why.find(OUT_OF_DATE).map(|at| why[at..].trim_end_matches("'.").to_owned());
            }
            Some(Response::Refused(why)) => {
                end_unsuccessful(seen, &mut entry, Reason::of_refusal(why), why, now_ms)
            }
            Some(Response::NotYet(_)) | None => {}
        },
        Phase::Running(Some(task)) => match status(seen, &task) {
            Some(Ok(TaskStatus::Completed)) => end_successful(seen, &mut entry, now_ms),
            Some(Ok(TaskStatus::Failed(why))) => {
                end_unsuccessful(seen, &mut entry, Reason::of_refusal(why), why, now_ms);
            }
            Some(Err(Unknown)) => {
                end_unsuccessful(seen, &mut entry, Reason::BalancerChanged, UNKNOWN_TASK, now_ms);
            }
            Some(Ok(TaskStatus::Active)) | None => {}
        },
        Phase::Stopping(None, then) => match seen.responses.get(&entry.key(true)) {
            Some(Response::Task(task)) => entry.phase = Phase::Stopping(Some(task.clone()), then),
            Some(Response::Refused(_)) => return after_stop(seen, entry, then, now_ms),
            _ if mutated!(seen, StopsUnknownTask) => {
                return after_stop(seen, entry, then, now_ms);
            }
            Some(Response::NotYet(_)) | None => {}
        },
        Phase::Stopping(Some(task), then) => match status(seen, &task) {
            Some(Ok(TaskStatus::Completed))
                if !matches!(then, AfterStop::Propose | AfterStop::Forget) =>
            {
                end_successful(seen, &mut entry, now_ms);
            }
            Some(Ok(TaskStatus::Active)) | None => {}
            Some(_) => return after_stop(seen, entry, then, now_ms),
        },
        Phase::Proposed(_) | Phase::Approved(_) | Phase::Ended(_) => {}
    }
    Some(entry)
}

/// The balancer does not know a task.
struct Unknown;

/// A task's status. `None`: the balancer does not respond.
fn status<'a>(seen: &'a Observed, task: &TaskId) -> Option<Result<&'a TaskStatus, Unknown>> {
    match &seen.balancer {
        BalancerState::Unavailable(_) => None,
        BalancerState::Tasks(tasks) => Some(tasks.get(task).ok_or(Unknown)),
    }
}

fn after_stop(
    seen: &Observed,
    mut entry: QueuedRebalance,
    then: AfterStop,
    now_ms: i64,
) -> Option<QueuedRebalance> {
    match (then, seen.rebalances.get(&entry.uid)) {
        (AfterStop::Forget, _) => return None,
        (AfterStop::Propose, Some(resource)) => entry.propose(resource, now_ms),
        _ => entry.enter(Phase::Ended(outcome_of(then)), now_ms),
    }
    Some(entry)
}

fn outcome_of(then: AfterStop) -> Outcome {
    match then {
        AfterStop::Supersede => Outcome::Superseded,
        AfterStop::Cancel => Outcome::Cancelled,
        AfterStop::Nothing | AfterStop::Propose | AfterStop::Forget => Outcome::Stopped,
    }
}

pub(crate) fn fail(entry: &mut QueuedRebalance, reason: Reason, why: &str, now_ms: i64) {
    entry.enter(Phase::Ended(Outcome::Failed(reason, why.to_owned())), now_ms);
}

/// Whether a rebalance that empties brokers has nothing left to do.
pub(crate) fn has_emptied(seen: &Observed, entry: &QueuedRebalance) -> bool {
    let brokers = entry.emptied_brokers();
    !brokers.is_empty() && brokers.iter().all(|it| removal::is_empty(seen, *it))
}

/// The balancer reports success. The cluster decides: a drain is complete only if its brokers are empty.
fn end_successful(seen: &Observed, entry: &mut QueuedRebalance, now_ms: i64) {
    let holders = join(entry.emptied_brokers().iter().filter(|it| !removal::is_empty(seen, **it)));
    let disks = volumes::holders(seen, entry.emptied_disks().copied());
    if !disks.is_empty() {
        let why = format!(
            "All moves are done, but {disks}, for example of a new topic. The annotation strimzi.io/rebalance=refresh moves them too."
        );
        fail(entry, Reason::BrokersNotEmpty, &why, now_ms);
    } else if holders.is_empty() || mutated!(seen, TrustsCompletion) {
        entry.enter(Phase::Ended(Outcome::Completed), now_ms);
    } else if seen.metadata.is_some() {
        let why = format!(
            "All moves are done, but brokers [{holders}] have replicas, for example of a new topic. The annotation \
             strimzi.io/rebalance=refresh moves them too."
        );
        fail(entry, Reason::BrokersNotEmpty, &why, now_ms);
    }
}

/// The balancer reports no success. The cluster decides: if the brokers are empty, the rebalance is complete.
fn end_unsuccessful(
    seen: &Observed,
    entry: &mut QueuedRebalance,
    reason: Reason,
    why: &str,
    now_ms: i64,
) {
    if !entry.emptied_brokers().is_empty() && seen.metadata.is_none() {
        return;
    }
    if (has_emptied(seen, entry) || volumes::has_emptied(seen, entry))
        && !mutated!(seen, TrustsTasks)
    {
        entry.enter(Phase::Ended(Outcome::Completed), now_ms);
    } else {
        fail(entry, reason, why, now_ms);
    }
}

/// Ends the rebalances that are complete because their brokers are empty, and those whose brokers are deleted with their replicas.
pub(crate) fn complete_before_removal(seen: &Observed, queue: &mut Queue, now_ms: i64) {
    let Some(removal) = &queue.removal else { return };
    for entry in &mut queue.rebalances {
        let is_complete = has_emptied(seen, entry);
        match &entry.phase {
            Phase::Ended(_) | Phase::Stopping(..) => {}
            _ if is_complete && entry.emptied_brokers().is_subset(&removal.brokers) => {
                entry.enter(Phase::Ended(Outcome::BrokersRemoved), now_ms);
            }
            Phase::Running(_) if is_complete => {
                entry.enter(Phase::Ended(Outcome::Completed), now_ms);
            }
            _ => {}
        }
    }
}

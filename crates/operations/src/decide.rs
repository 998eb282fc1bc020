//! What the owner does next. A pure function of what it knows: the topic, its own record and the observed cluster.

use crate::clean_up;
use crate::cluster::TopicPartition;
use crate::contents::Standing;
use crate::cordon::review_cordons;
use crate::ending::fail;
use crate::mutant::mutated;
use crate::outdated::changes_excluded;
use crate::record::{
    Broker, ChangedTarget, KafkaRequest, Key, Operation, OperationPhase, OtherFields, Owner,
    Record, RequestedMove, VERSION,
};
use crate::run;
use crate::task::{Phase, TaskId};
use crate::throttles::{absent_brokers, follow_edited_lists};
use crate::view::{Goal, View};
use quorate_base::{Epoch, NodeId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The reason of a new target that is the plan's next step.
pub(crate) const AS_PLANNED: &str = "It continues as planned.";

/// What the owner writes, and then sends: `owner.next`.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Decision {
    pub owner: Owner,
    pub operations: Vec<(TaskId, Operation)>,
    /// Progress of the operation. It is saved with the next write.
    pub progress: Option<(TaskId, Operation)>,
    pub deleted: Vec<Key>,
    /// Brokers that no record names yet.
    pub brokers: Vec<NodeId>,
}

/// Chooses the next step. Without one, the decision changes nothing.
pub(crate) fn decide(view: &View<'_>) -> Decision {
    let mut decision = Decision {
        owner: Owner {
            next: Vec::new(),
            version: view.owner.version.max(VERSION),
            has_resigned: false,
            ..view.owner.clone()
        },
        operations: Vec::new(),
        progress: None,
        deleted: Vec::new(),
        brokers: Vec::new(),
    };
    follow_edited_lists(view, &mut decision.owner);
    review_cordons(view, &mut decision.owner);
    resolve_approvals(view, &mut decision);
    let new = decision.operations.iter().position(|(_, it)| !it.phase.is_final());
    match (new, active(view)) {
        // Its first requests are in the same records.
        (Some(new), _) => {
            let (id, mut operation) = decision.operations.remove(new);
            if let Some(reason) = changes_excluded(view.contents, view.settings, operation.proposal)
            {
                fail(&mut operation, reason);
            }
            // The cluster was observed before the operation's first record.
            let view = View { may_complete_removal: false, ..*view };
            run::step(&view, id, &operation, &mut decision);
            if !decision.operations.iter().any(|(other, _)| *other == id) {
                decision.operations.push((id, operation));
            }
        }
        _ if !decision.operations.is_empty() => {}
        (None, Some((id, operation))) => run::step(view, id, operation, &mut decision),
        (None, None) => clean_up::step(view, &mut decision),
    }
    let known = &view.contents.brokers;
    decision.brokers =
        view.cluster.brokers.keys().copied().filter(|id| !known.contains(id)).collect();
    remember_requests(view, &mut decision.owner);
    decision.owner.absent = absent_brokers(view, &decision.owner);
    decision
}

pub(crate) fn active<'a>(view: &View<'a>) -> Option<(TaskId, &'a Operation)> {
    let mut operations = view.contents.operations.iter();
    operations.find(|(_, (_, it))| !it.phase.is_final()).map(|(id, (_, it))| (*id, &**it))
}

/// Gives every approval an operation, even an approval without effect. After that, its effect never changes.
fn resolve_approvals(view: &View<'_>, decision: &mut Decision) {
    let contents = view.contents;
    let standings = contents.standings();
    for (_, id) in contents.approvals_in_order() {
        let Some((_, approval)) = contents.approvals.get(&id) else { continue };
        if contents.operations.contains_key(&id) {
            continue;
        }
        let reason = match standings.get(&id) {
            Some(Standing::Accepted) | None => None,
            Some(Standing::Superseded) if mutated!(view.settings, ApprovesNewest) => None,
            Some(Standing::Superseded) => Some("A newer plan was made before it.".to_owned()),
            Some(Standing::Repeated(earlier)) => Some(format!("It repeats task {earlier}.")),
            Some(Standing::Blocked(other)) => Some(format!("Task {other} was running.")),
        };
        let began = reason.is_none();
        let mut proposal = approval.proposal;
        if mutated!(view.settings, ApprovesNewest) {
            let newest = contents.newest_proposal(&approval.call.parameters, i64::MAX);
            proposal = newest.map_or(proposal, |(id, _)| id);
        }
        let operation = Operation {
            version: VERSION,
            epoch: 0,
            proposal,
            digest: contents.proposals.get(&proposal).and_then(|(_, it)| it.digest),
            phase: if began { OperationPhase::Running } else { OperationPhase::Refused },
            activity: Phase::Idle,
            reason: reason.unwrap_or_default(),
            brokers: view.cluster.brokers.keys().copied().collect(),
            changed: Vec::new(),
            started_ms: view.wall_ms,
            finished_ms: if began { 0 } else { view.wall_ms },
            partitions_done: 0,
            bytes_done: 0,
            progress_ms: 0,
            partitions_cancelled: 0,
            stall: None,
            other: OtherFields::new(),
        };
        decision.operations.push((id, operation));
    }
}

/// Requested reassignments stay in the record while they are in progress or may arrive late.
fn remember_requests(view: &View<'_>, owner: &mut Owner) {
    let next: BTreeSet<&RequestedMove> = owner
        .next
        .iter()
        .filter_map(
            |it| if let KafkaRequest::Move(requested) = it { Some(requested) } else { None },
        )
        .collect();
    let in_progress = |it: &RequestedMove| {
        view.partition(&it.partition).and_then(|it| it.target.as_ref()) == Some(&it.to)
    };
    let mut requested = owner.requested.clone();
    requested.retain(|it| view.expects_late_requests || in_progress(it));
    requested.extend(next.into_iter().cloned());
    owner.requested = requested;
}

/// Gives a partition another target than the plan does.
pub(crate) fn change(
    operation: &mut Operation,
    partition: &TopicPartition,
    to: Option<Vec<NodeId>>,
    reason: String,
) {
    let before = operation.changed.iter().find(|it| it.partition == *partition);
    let (reached, copy_epoch) = before.map_or((0, None), |it| (it.reached, it.copy_epoch));
    operation.changed.retain(|it| it.partition != *partition);
    operation.changed.push(ChangedTarget {
        partition: partition.clone(),
        to,
        reached,
        reason,
        has_failed: false,
        copy_epoch,
    });
}

/// Leaves a partition alone although it should move. The other moves continue.
pub(crate) fn give_up(operation: &mut Operation, partition: &TopicPartition, reason: String) {
    change(operation, partition, None, reason);
    if let Some(changed) = operation.changed.last_mut() {
        changed.has_failed = true;
    }
}

/// Call this when the partition has the replicas of its goal. Sets the next ones.
pub(crate) fn go_on(
    operation: &mut Operation,
    partition: &TopicPartition,
    goal: &Goal<'_>,
    next: &[NodeId],
    leader_epoch: Epoch,
) {
    change(operation, partition, Some(next.to_vec()), AS_PLANNED.to_owned());
    if let Some(changed) = operation.changed.last_mut() {
        changed.reached = goal.reached + 1;
        let is_spare =
            |id| !goal.to.contains(id) && goal.planned.is_some_and(|it| !it.from.contains(id));
        changed.copy_epoch = next.iter().any(is_spare).then_some(leader_epoch);
    }
}

impl Decision {
    /// Whether it writes anything but the list of requests that may be in progress.
    pub fn is_empty(&self, before: &Owner) -> bool {
        self.operations.is_empty()
            && self.deleted.is_empty()
            && self.brokers.is_empty()
            && self.owner.next.is_empty()
            && self.owner.configs == before.configs
            && self.owner.absent == before.absent
            && self.owner.cordoned == before.cordoned
    }

    /// The owner's record is always among them: it shows that the owner is alive.
    pub fn into_records(self) -> Vec<Record> {
        let operations = self.operations.into_iter().chain(self.progress);
        let mut records: Vec<Record> =
            operations.map(|(id, operation)| Record::Operation(id, Arc::new(operation))).collect();
        records.extend(self.deleted.into_iter().map(Record::Deleted));
        let broker =
            |id| Record::Broker(id, Broker { version: VERSION, other: OtherFields::new() });
        records.extend(self.brokers.into_iter().map(broker));
        records.push(Record::Owner(Arc::new(self.owner)));
        records
    }
}

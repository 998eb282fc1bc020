//! The state of the internal topic: what was proposed, approved, stopped and done. Every process that reads the same records
//! comes to the same conclusions.

use crate::mutant::mutated;
use crate::news::adaptations;
use crate::record::{
    Approval, Key, MovesPart, Operation, OperationPhase, Owner, PartitionMove, Proposal, Record,
};
use crate::request::{MoveLimits, Parameters};
use crate::restrictions::Restricted;
use crate::task::{ExecutorState, Phase, Task, TaskId, TaskStatus};
use quorate_balancer::detect::Kind;
use quorate_base::{NodeId, Offset};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) const MB: u64 = 1024 * 1024;

/// All records that count, with their offsets where these matter.
#[derive(Clone, PartialEq, Hash, Debug, Default)]
pub(crate) struct Contents {
    /// One past the last record that was read.
    pub end: Offset,
    pub proposals: BTreeMap<TaskId, (Offset, Arc<Proposal>)>,
    pub moves: BTreeMap<(TaskId, u32), Arc<MovesPart>>,
    pub approvals: BTreeMap<TaskId, (Offset, Arc<Approval>)>,
    pub stops: BTreeSet<TaskId>,
    /// Limits that administrators changed during an operation.
    pub limits: BTreeMap<TaskId, MoveLimits>,
    pub operations: BTreeMap<TaskId, (Offset, Arc<Operation>)>,
    pub owner: Option<(Offset, Arc<Owner>)>,
    /// Brokers that are or were in the cluster.
    pub brokers: BTreeSet<NodeId>,
    /// Epochs that operators have sent. Only the highest one counts.
    pub fences: BTreeSet<u64>,
    /// The problems for which an administrator has disabled self-healing.
    pub no_healing: BTreeSet<Kind>,
}

/// Whether an approval has an effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Standing {
    /// Its plan is to be executed.
    Accepted,
    /// A newer proposal for the same parameters was written before it, or its proposal is gone.
    Superseded,
    /// This operation used the same proposal before.
    Repeated(TaskId),
    /// This operation ran when it was written.
    Blocked(TaskId),
}

/// The decision about a request to run a plan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RunDecision {
    /// The request repeats this operation, which runs.
    Existing(TaskId),
    /// The request repeats this operation, which has ended.
    Finished(TaskId),
    /// This operation runs, and has other parameters.
    Other(TaskId),
    /// Execute this proposal.
    Approve(TaskId),
    /// Make a plan first. The flag tells that there was a proposal, but it is too old.
    Plan(bool),
}

impl Contents {
    /// Applies a record. A record may arrive more than once. But after a key was deleted, no older record of that key
    /// arrives.
    pub fn apply(&mut self, offset: Offset, record: Record) {
        fn put<K: Ord, V>(map: &mut BTreeMap<K, (Offset, V)>, key: K, offset: Offset, value: V) {
            if map.get(&key).is_none_or(|(held, _)| *held <= offset) {
                map.insert(key, (offset, value));
            }
        }
        match record {
            Record::Proposal(id, it) => put(&mut self.proposals, id, offset, it),
            Record::Moves(id, part, it) => {
                self.moves.insert((id, part), it);
            }
            Record::Approval(id, it) => put(&mut self.approvals, id, offset, it),
            Record::Stop(id, _) => {
                self.stops.insert(id);
            }
            Record::Limits(id, it) => {
                self.limits.insert(id, it.limits);
            }
            Record::Operation(id, it) => put(&mut self.operations, id, offset, it),
            Record::Owner(it) => {
                if self.owner.as_ref().is_none_or(|(held, _)| *held <= offset) {
                    self.owner = Some((offset, it));
                }
            }
            Record::Broker(id, _) => {
                self.brokers.insert(id);
            }
            Record::Fence(epoch) => {
                self.fences.insert(epoch);
            }
            Record::NoHealing(kind) => {
                self.no_healing.insert(kind);
            }
            Record::Deleted(key) => self.delete(key),
            Record::Damaged { .. } => {}
        }
    }

    fn delete(&mut self, key: Key) {
        match key {
            Key::Proposal(id) => {
                self.proposals.remove(&id);
            }
            Key::Moves(id, part) => {
                self.moves.remove(&(id, part));
            }
            Key::Approval(id) => {
                self.approvals.remove(&id);
            }
            Key::Stop(id) => {
                self.stops.remove(&id);
            }
            Key::Limits(id) => {
                self.limits.remove(&id);
            }
            Key::Operation(id) => {
                self.operations.remove(&id);
            }
            Key::Owner => self.owner = None,
            Key::Broker(id) => {
                self.brokers.remove(&id);
            }
            Key::NoHealing(kind) => {
                self.no_healing.remove(&kind);
            }
            Key::Fence(epoch) => {
                self.fences.remove(&epoch);
            }
        }
    }

    /// The records that make this epoch the highest one. There are none before the first plan: until then nothing can be started
    /// or stopped, and the cluster may still have too few brokers for the topic.
    pub fn raise_fence(&self, epoch: u64) -> Vec<Record> {
        if self.end == 0 || self.fences.last().is_some_and(|it| *it >= epoch) {
            return Vec::new();
        }
        let older = self.fences.iter().map(|it| Record::Deleted(Key::Fence(*it)));
        [Record::Fence(epoch)].into_iter().chain(older).collect()
    }

    /// The records that enable (true) or disable self-healing for these problems, as far as that is a change.
    pub fn switch_healing(&self, switches: &BTreeMap<Kind, bool>) -> Vec<Record> {
        let record = |(kind, is_on): (&Kind, &bool)| match (is_on, self.no_healing.contains(kind)) {
            (true, true) => Some(Record::Deleted(Key::NoHealing(*kind))),
            (false, false) => Some(Record::NoHealing(*kind)),
            _ => None,
        };
        switches.iter().filter_map(record).collect()
    }

    /// Approvals in the order of the topic.
    pub fn approvals_in_order(&self) -> Vec<(Offset, TaskId)> {
        let mut order: Vec<_> = self.approvals.iter().map(|(id, (at, _))| (*at, *id)).collect();
        order.sort_unstable();
        order
    }

    /// For each approval whether it has an effect. What the owner has recorded is final.
    pub fn standings(&self) -> BTreeMap<TaskId, Standing> {
        let mut standings = BTreeMap::new();
        // Accepted approvals with the offset at which their operation ended.
        let mut accepted: Vec<(TaskId, TaskId, Option<Offset>)> = Vec::new();
        for (offset, id) in self.approvals_in_order() {
            let Some((_, approval)) = self.approvals.get(&id) else { continue };
            let operation = self.operations.get(&id);
            let began = operation.is_some_and(|(_, it)| it.phase != OperationPhase::Refused);
            let earlier = accepted.iter().find(|(_, proposal, _)| *proposal == approval.proposal);
            let running = accepted.iter().find(|(_, _, end)| end.is_none_or(|end| end > offset));
            let standing = match (earlier, running) {
                _ if began => Standing::Accepted,
                (Some((earlier, ..)), _) => Standing::Repeated(*earlier),
                (None, Some((running, ..))) => Standing::Blocked(*running),
                _ if operation.is_some() => Standing::Superseded,
                _ if self.newest_proposal_before(offset, approval) => Standing::Accepted,
                _ => Standing::Superseded,
            };
            if standing == Standing::Accepted {
                let end = operation.filter(|(_, it)| it.phase.is_final()).map(|(end, _)| *end);
                accepted.push((id, approval.proposal, end));
            }
            standings.insert(id, standing);
        }
        standings
    }

    /// Whether the approval's proposal was the newest one for its parameters when the approval was written.
    fn newest_proposal_before(&self, offset: Offset, approval: &Approval) -> bool {
        let newest = self.newest_proposal(&approval.call.parameters, offset);
        newest.is_some_and(|(id, _)| id == approval.proposal)
    }

    /// The newest proposal with these parameters that was written before `offset` and has an effect.
    pub fn newest_proposal(
        &self,
        parameters: &Parameters,
        offset: Offset,
    ) -> Option<(TaskId, &Proposal)> {
        let same = |it: &Proposal| it.call.parameters == *parameters;
        let mut order: Vec<_> = self
            .proposals
            .iter()
            .filter(|(id, (at, it))| *at < offset && same(it) && self.moves_of(**id).is_some())
            .map(|(id, (at, it))| (*at, *id, &**it))
            .collect();
        order.sort_unstable_by_key(|(at, id, _)| (*at, *id));
        let mut newest: Option<(Offset, TaskId, &Proposal)> = None;
        for (at, id, proposal) in order {
            if newest.is_none_or(|(held, ..)| held < proposal.read_end) {
                newest = Some((at, id, proposal));
            }
        }
        newest.map(|(_, id, proposal)| (id, proposal))
    }

    /// The moves of a proposal. `None`: the proposal or a part of it is missing.
    pub fn moves_of(&self, proposal: TaskId) -> Option<Vec<&PartitionMove>> {
        let (_, it) = self.proposals.get(&proposal)?;
        let mut moves = Vec::new();
        for part in 0..it.parts {
            moves.extend(&self.moves.get(&(proposal, part))?.moves);
        }
        Some(moves)
    }

    /// The limits of an operation: an administrator's, then the request's, then the configured ones.
    pub fn limits_of(&self, id: TaskId, settings: &crate::Settings) -> MoveLimits {
        let changed = self.limits.get(&id).copied().unwrap_or_default();
        let own = self.approvals.get(&id).map(|(_, it)| it.call.parameters.limits);
        changed.or(own.unwrap_or_default()).or(settings.limits)
    }

    /// The brokers that an operation empties.
    pub fn removed_brokers(&self, id: TaskId) -> &[NodeId] {
        match self.approvals.get(&id).map(|(_, it)| &it.call.parameters.request) {
            Some(quorate_balancer::Request::RemoveBrokers(brokers)) => brokers,
            _ => &[],
        }
    }

    /// The log directories that an operation empties.
    pub fn removed_disks(&self, id: TaskId) -> &[(NodeId, String)] {
        match self.approvals.get(&id).map(|(_, it)| &it.call.parameters.request) {
            Some(quorate_balancer::Request::RemoveDisks(disks)) => disks,
            _ => &[],
        }
    }

    /// Whether two proposals are known to move the same replicas.
    pub(crate) fn have_same_moves(&self, one: TaskId, other: TaskId) -> bool {
        let digest = |id| self.proposals.get(&id).and_then(|(_, it)| it.digest);
        one == other || digest(one).is_some_and(|it| digest(other) == Some(it))
    }

    /// The operation that runs or is about to begin.
    pub fn active(&self) -> Option<TaskId> {
        let is_active = |id: &TaskId| {
            self.operations.get(id).is_none_or(|(_, operation)| !operation.phase.is_final())
        };
        let standings = self.standings();
        let accepted = standings.iter().filter(|(_, it)| **it == Standing::Accepted);
        accepted.map(|(id, _)| *id).find(is_active)
    }

    /// Whether an operation was stopped or has failed, and has not ended yet.
    pub fn is_stopping(&self) -> bool {
        self.active().is_some_and(|id| {
            let phase = self.operations.get(&id).map(|(_, it)| it.phase);
            self.stops.contains(&id) || phase == Some(OperationPhase::Stopping)
        })
    }

    /// Whether the owner has something to do, so that it must write now and then.
    pub fn has_work(&self) -> bool {
        self.approvals.keys().any(|id| !self.operations.contains_key(id))
            || self.operations.values().any(|(_, operation)| !operation.phase.is_final())
            || self.owner.as_ref().is_some_and(|(_, owner)| {
                !owner.requested.is_empty() || owner.has_removable_configs()
            })
    }

    /// Decides about a request to run a plan.
    pub fn run(
        &self,
        parameters: &Parameters,
        wall_ms: i64,
        settings: &crate::Settings,
    ) -> RunDecision {
        let age = |since: i64| u128::from(wall_ms.saturating_sub(since).unsigned_abs());
        let newest = self.newest_proposal(parameters, Offset::MAX);
        if let Some(active) = self.active() {
            let same = self.approvals.get(&active).is_some_and(|(_, it)| {
                it.call.parameters == *parameters || newest.is_some_and(|(id, _)| id == it.proposal)
            });
            return if same { RunDecision::Existing(active) } else { RunDecision::Other(active) };
        }
        let Some((id, proposal)) = newest else { return RunDecision::Plan(false) };
        // An operation may have ended after this proposal was made. Then a run repeats that operation's request.
        let made = self.proposals.get(&id).map(|(offset, _)| *offset);
        let is_repeated = |(of, (end, operation)): &(&TaskId, &(Offset, Arc<Operation>))| {
            let approval = self.approvals.get(*of);
            // A client that has requested another plan does not ask for an earlier stop or failure.
            let is_result = operation.phase == OperationPhase::Completed;
            operation.phase != OperationPhase::Refused
                && approval.is_some_and(|(_, it)| it.call.parameters == *parameters)
                && (operation.proposal == id || is_result && made.is_some_and(|made| *end > made))
        };
        let used = self.operations.iter().filter(is_repeated).max_by_key(|(_, (end, _))| *end);
        match used {
            Some(_) if mutated!(settings, RepeatsOperations) => RunDecision::Plan(false),
            Some((used, (_, operation)))
                if age(operation.finished_ms) <= settings.repeated_request.as_millis() =>
            {
                RunDecision::Finished(*used)
            }
            Some(_) => RunDecision::Plan(false),
            None if age(proposal.call.received_ms) <= settings.keep_tasks.as_millis() => {
                RunDecision::Approve(id)
            }
            None => RunDecision::Plan(true),
        }
    }

    /// A task as clients see it.
    pub fn task(&self, id: TaskId) -> Option<Task> {
        let Some((_, approval)) = self.approvals.get(&id) else {
            let (_, proposal) = self.proposals.get(&id)?;
            let report = Some(proposal.report.clone());
            return Some(Task {
                id,
                call: proposal.call.clone(),
                status: TaskStatus::Completed,
                is_plan: true,
                report,
                moves: self.parts_of(id),
            });
        };
        let status = match self.operations.get(&id) {
            None => TaskStatus::Executing,
            Some((_, operation)) => match operation.phase {
                OperationPhase::Running | OperationPhase::Stopping => TaskStatus::Executing,
                OperationPhase::Completed => TaskStatus::Completed,
                _ => TaskStatus::Failed { reason: operation.reason.clone() },
            },
        };
        let mut report = self.proposals.get(&approval.proposal).map(|(_, it)| it.report.clone());
        if let (Some(report), Some((_, operation))) = (&mut report, self.operations.get(&id)) {
            report.summary.notes.extend(adaptations(operation));
        }
        let moves = self.parts_of(approval.proposal);
        Some(Task { id, call: approval.call.clone(), status, is_plan: false, report, moves })
    }

    fn parts_of(&self, proposal: TaskId) -> Vec<Arc<MovesPart>> {
        let parts = self.moves.range((proposal, 0)..=(proposal, u32::MAX));
        parts.map(|(_, part)| part.clone()).collect()
    }

    /// All tasks that clients know, the newest first.
    pub fn tasks(&self) -> Vec<Task> {
        let standings = self.standings();
        let of_clients = |id: &TaskId| standings.get(id).is_none_or(|it| *it == Standing::Accepted);
        let proposals = self.proposals.iter().map(|(id, (at, _))| (*at, *id));
        let proposals = proposals.filter(|(_, id)| !self.approvals.contains_key(id));
        let mut order = self.approvals_in_order();
        order.extend(proposals);
        order.sort_unstable_by(|a, b| b.cmp(a));
        order.iter().filter(|(_, id)| of_clients(id)).filter_map(|(_, id)| self.task(*id)).collect()
    }

    /// The executor's state, according to the topic.
    pub fn executor_state(&self) -> ExecutorState {
        let restricted = Restricted::new(self);
        let idle = ExecutorState {
            removed_brokers: restricted.removed.into_keys().collect(),
            demoted_brokers: restricted.demoted.into_keys().collect(),
            no_healing: self.no_healing.iter().map(|it| it.name().to_owned()).collect(),
            ..ExecutorState::default()
        };
        let Some((id, approval)) =
            self.active().and_then(|id| Some((id, &self.approvals.get(&id)?.1)))
        else {
            return idle;
        };
        let moves = self.moves_of(approval.proposal).unwrap_or_default();
        let operation = self.operations.get(&id).map(|(_, it)| it);
        let running = operation.filter(|it| it.phase == OperationPhase::Running);
        let bytes: u64 = moves.iter().fold(0, |sum, it| sum.saturating_add(it.bytes));
        ExecutorState {
            task: Some(id),
            phase: operation.map_or(Phase::Idle, |it| it.activity),
            reason: approval.call.reason.clone().unwrap_or_default(),
            waiting: running.map(|it| it.reason.clone()).unwrap_or_default(),
            started_ms: operation.map_or(approval.call.received_ms, |it| it.started_ms),
            total_mb: bytes.div_ceil(MB),
            finished_mb: operation.map_or(0, |it| it.bytes_done / MB),
            total_partitions: moves.len() as u64,
            finished_partitions: operation.map_or(0, |it| it.partitions_done),
            ..idle
        }
    }
}

//! Stops an operation even if the stop request cannot be written to Kafka yet.
//!
//! A frozen broker blocks writes to the internal topic until it is fenced, which takes 9 seconds or more. Meanwhile the
//! moves go on. So the process that got the request cancels them without a record. This is safe: nobody can start moves
//! without writing a record first, and a cancelled move begins again if the stop is never recorded.
//!
//! Without Kafka's transaction coordinator, a stop is recorded, but no process can become the owner. Each failed attempt then
//! cancels the moves too.

use crate::cluster::{ObservedCluster, TopicPartition};
use crate::contents::Contents;
use crate::own_topics::is_own_topic;
use crate::record::{KafkaRequest, Owner, PartitionMove, RequestedMove};
use quorate_base::{NodeId, Time};
use std::collections::BTreeSet;

/// The state of a client's stop that is not recorded yet.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) enum UnrecordedStop {
    /// No client waits for a stop.
    #[default]
    None,
    /// If it is not recorded by then, moves are cancelled.
    Due(Time),
    /// The moves were cancelled. The cancellation is repeated at this time, but only after a round. The round may repair
    /// the internal topic, or take over.
    AfterRound(Time),
    /// Nothing moves any more.
    Done,
}

impl UnrecordedStop {
    /// `due` is the time for the oldest stop that clients wait for.
    pub fn update(&mut self, due: Option<Time>) {
        *self = match (due, *self) {
            (None, _) => UnrecordedStop::None,
            (Some(due), UnrecordedStop::None) => UnrecordedStop::Due(due),
            (Some(_), same) => same,
        };
    }

    /// A round has begun.
    pub fn begin_round(&mut self) {
        if let UnrecordedStop::AfterRound(at) = self {
            *self = UnrecordedStop::Due(*at);
        }
    }

    /// Sets the clock to another time.
    #[cfg(feature = "mutants")]
    pub fn forget_elapsed(&mut self, now: Time, to: Time) {
        if let UnrecordedStop::Due(at) | UnrecordedStop::AfterRound(at) = self {
            *at = if *at <= now { Time::ZERO } else { to + at.since(now) };
        }
    }
}

/// The planned moves of the running operation. A process that is not the owner may not know the owner's newest record, because
/// the topic's leader is frozen. A planned move is not the balancer's own before the operation has begun, or if the operation
/// leaves that partition to another administrator.
pub(crate) fn planned_moves(contents: &Contents) -> Vec<RequestedMove> {
    let running = contents.operations.values().map(|(_, it)| it).find(|it| !it.phase.is_final());
    let Some(operation) = running else { return Vec::new() };
    let moves = contents.moves_of(operation.proposal).unwrap_or_default();
    let is_changed =
        |it: &&PartitionMove| operation.changed.iter().any(|new| new.partition == it.partition);
    let planned = moves.into_iter().filter(|it| !is_changed(it));
    let planned = planned.map(|it| (&it.partition, Some(it.target(0).to_vec())));
    let changed = operation.changed.iter().map(|it| (&it.partition, it.to.clone()));
    let requested = |(partition, to): (&TopicPartition, Option<Vec<NodeId>>)| {
        to.map(|to| RequestedMove { partition: partition.clone(), to })
    };
    planned.chain(changed).filter_map(requested).collect()
}

/// Requests that cancel the balancer's own moves, where that is safe, and the number of all its moves. `owner` is the record
/// that this process wrote last, or the newest one in the topic.
pub(crate) fn cancel_moves(
    cluster: &ObservedCluster,
    owner: &Owner,
    before: &BTreeSet<RequestedMove>,
) -> (Vec<KafkaRequest>, usize) {
    let is_own = |it: &&RequestedMove| {
        let state = cluster.partitions.get(&it.partition);
        state.is_some_and(|state| state.target.as_ref() == Some(&it.to))
    };
    let own: BTreeSet<_> = owner.requested.union(before).filter(is_own).collect();
    let safe = own.iter().filter(|it| cluster.partitions[&it.partition].is_safe_to_cancel());
    (safe.map(|it| KafkaRequest::CancelMove(it.partition.clone())).collect(), own.len())
}

/// Requests that cancel the moves of a stopping operation while no process can become the owner. Moves of the balancer's own
/// topics go on: they may be the repair.
pub(crate) fn cancel_without_owner(
    cluster: &ObservedCluster,
    contents: &Contents,
) -> Vec<KafkaRequest> {
    let Some((_, owner)) = contents.owner.as_ref().filter(|_| contents.is_stopping()) else {
        return Vec::new();
    };
    let (mut requests, _) = cancel_moves(cluster, owner, &BTreeSet::new());
    requests.retain(|it| matches!(it, KafkaRequest::CancelMove(it) if !is_own_topic(it)));
    requests.truncate(crate::run::REQUESTS_MAX);
    requests
}

//! Which replica of a partition without a leader has the most records. Kafka's unclean election takes the first one that runs, and
//! the others then delete what it lacks.

use crate::old_format;
use bytes::Bytes;
use quorate_base::{NodeId, Offset, OffsetAndEpoch};
use quorate_protocol::batch::topic_batches;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Where a replica ends. The greater one is the better leader (KIP-966): a former leader may be longer, but a later leader has replaced
/// its last records.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ReplicaEnd {
    /// The leader epoch of its last record; `None` if it has no record. Records from before Kafka 0.11 have -1.
    pub epoch: Option<i32>,
    /// The offset after its last record.
    pub offset: Offset,
    /// Its first offset. An earlier one is better, because followers delete what comes before that of their leader.
    pub start: Reverse<Offset>,
}

impl ReplicaEnd {
    /// The end of a replica from a fetch at its last offset. Fails if that has no intact batch.
    pub fn from_last_batch(
        start: Offset,
        offset: Offset,
        records: Bytes,
    ) -> Result<ReplicaEnd, String> {
        let last = batch_start(offset - 1, records)?;
        Ok(ReplicaEnd { epoch: Some(last.epoch), offset, start: Reverse(start) })
    }
}

/// The first offset and the leader epoch of the batch that a fetch at `offset` has returned. Fails if that is not intact. A message from
/// before Kafka 0.11 has the epoch -1.
pub fn batch_start(offset: Offset, records: Bytes) -> Result<OffsetAndEpoch, String> {
    match topic_batches(records.clone()).next() {
        Some(Ok(it)) => {
            Ok(OffsetAndEpoch { offset: it.base_offset(), epoch: it.header.partition_leader_epoch })
        }
        _ if old_format::message(&records).is_some() => Ok(OffsetAndEpoch { offset, epoch: -1 }),
        Some(Err(why)) => Err(format!("its batch at offset {offset} is damaged: {why}")),
        None => Err(format!("it returns no record at offset {offset}")),
    }
}

impl fmt::Display for ReplicaEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.epoch {
            Some(epoch) => write!(
                f,
                "begins at offset {}, and ends at offset {} in leader epoch {epoch}",
                self.start.0, self.offset
            ),
            None => write!(f, "has no records, and ends at offset {}", self.offset),
        }
    }
}

/// A partition without a leader.
#[derive(Clone, Debug, Default)]
pub struct Leaderless {
    /// The brokers with a replica, in the order of the assignment.
    pub replicas: Vec<NodeId>,
    /// The replicas in sync.
    pub isr: Vec<NodeId>,
    /// The eligible leader replicas.
    pub elr: Vec<NodeId>,
    /// The last leader, if the controller has recorded it.
    pub last_known_elr: Vec<NodeId>,
    /// The brokers that run, except those whose replica is on a failed disk.
    pub running: BTreeSet<NodeId>,
    /// The replicas that the controller does not elect now. A broker with a new disk first has to report where they are.
    pub offline: Vec<NodeId>,
    /// The replicas that could be read.
    pub ends: BTreeMap<NodeId, ReplicaEnd>,
    /// Where the first batch of a replica begins, and its leader epoch, if that was read.
    pub first_batches: BTreeMap<NodeId, OffsetAndEpoch>,
    /// Whether a reassignment has not ended.
    pub is_moving: bool,
}

/// How to make the best replica the leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Election {
    /// The broker that will lead.
    pub leader: NodeId,
    /// The order that the replicas need during the election; `None` if the present one will do.
    pub order: Option<Vec<NodeId>>,
    /// Whether it is eligible anyway. An unclean election would take another replica if this one is just shutting down.
    pub is_clean: bool,
}

/// Why a partition gets no election.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Obstacle {
    /// These replicas may be better, and nobody has declared them lost.
    NotCompared(Vec<NodeId>),
    /// The same, but this broker leads as soon as it starts, whatever it has.
    Awaited(NodeId),
    /// No replica could be read on a running broker.
    NoReplica,
    /// The controller prefers this broker to the best one, in any order of the replicas.
    Preferred(NodeId),
    /// The best replica is offline, so another one would win.
    Offline(NodeId),
    /// These brokers come before the best one, and another order would change a running reassignment.
    Moving(Vec<NodeId>),
    /// The first broker has no records left, but ends after the second one, which has some. Their epochs cannot be compared.
    Undecided(NodeId, NodeId),
    /// The first broker has the later records. But they may come from a leader that had lost its disk, and the second broker would
    /// delete the earlier ones.
    Suspect(NodeId, NodeId),
}

impl Leaderless {
    /// Chooses the leader. The replicas of the `lost` brokers count only if they could be read.
    pub fn election(&self, lost: &[NodeId]) -> Result<Election, Obstacle> {
        let end = |id: &NodeId| self.ends.get(id).filter(|_| self.running.contains(id));
        let is_unknown = |id: &NodeId| end(id).is_none() && !lost.contains(id);
        let unknown = Vec::from_iter(self.replicas.iter().copied().filter(is_unknown));
        if let Some(awaited) = unknown.iter().find(|id| self.preferred().contains(id)) {
            return Err(Obstacle::Awaited(*awaited));
        }
        if !unknown.is_empty() {
            return Err(Obstacle::NotCompared(unknown));
        }
        let mut order = self.replicas.clone();
        order.sort_by_key(|id| {
            (Reverse(end(id)), self.offline.contains(id), !self.preferred().contains(id))
        });
        let first = order.first().and_then(|id| Some((*id, end(id)?)));
        let (leader, best) = first.ok_or(Obstacle::NoReplica)?;
        let is_later =
            |id: &&NodeId| end(id).is_some_and(|it| it.epoch.is_none() && it.offset > best.offset);
        if let Some(expired) = order.iter().find(is_later) {
            return Err(Obstacle::Undecided(*expired, leader));
        }
        // An empty or stale leader has the latest epoch too. Its first record then takes the place of records that others still have.
        let first_batch = self.first_batches.get(&leader);
        let is_replaced = |it: &ReplicaEnd| {
            first_batch
                .is_some_and(|first| first.offset < it.offset && it.epoch < Some(first.epoch))
                || lost.contains(&leader) && it.offset > best.offset
        };
        let loses = |id: &&NodeId| {
            !lost.contains(id) && end(id).is_some_and(|it| it.epoch.is_some() && is_replaced(it))
        };
        if let Some(other) = order.iter().find(loses) {
            return Err(Obstacle::Suspect(leader, *other));
        }
        let is_worse = |id: &NodeId| end(id) != Some(best);
        let running = || self.replicas.iter().copied().filter(|id| self.running.contains(id));
        let mut preferred = running().filter(|id| self.preferred().contains(id));
        if let Some(worse) = preferred.clone().find(is_worse) {
            return Err(Obstacle::Preferred(worse));
        }
        // The last leader counts only while eligible leader replicas are turned on, so it needs its place in the order.
        let is_eligible = |id: &NodeId| self.isr.contains(id) || self.elr.contains(id);
        if let Some(leader) = preferred.find(|id| is_eligible(id) && !self.offline.contains(id)) {
            return Ok(Election { leader, order: None, is_clean: true });
        }
        if self.offline.contains(&leader) {
            return Err(Obstacle::Offline(leader));
        }
        match Vec::from_iter(running().take_while(|id| *id != leader)) {
            ahead if ahead.is_empty() => Ok(Election { leader, order: None, is_clean: false }),
            ahead if self.is_moving => Err(Obstacle::Moving(ahead)),
            _ => Ok(Election { leader, order: Some(order), is_clean: false }),
        }
    }

    /// The replicas that win any election if they run.
    fn preferred(&self) -> &[NodeId] {
        let lists = [&self.isr, &self.elr, &self.last_known_elr];
        lists.into_iter().find(|it| !it.is_empty()).map_or(&[], Vec::as_slice)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::batch::encode_data_batch;

    /// Broker 1 was the last one in sync. The brokers from 2 on run, with these epochs and ends.
    fn partition(ends: &[(Option<i32>, Offset)]) -> Leaderless {
        let ends =
            ends.iter().map(|&(epoch, offset)| ReplicaEnd { epoch, offset, start: Reverse(0) });
        let ends = BTreeMap::from_iter((2..).map(NodeId).zip(ends));
        Leaderless {
            replicas: NodeId::list(&[1, 2, 3]),
            isr: vec![NodeId(1)],
            running: ends.keys().copied().collect(),
            ends,
            ..Default::default()
        }
    }

    fn elected(leader: i32, order: &[i32]) -> Result<Election, Obstacle> {
        let order = (!order.is_empty()).then(|| NodeId::list(order));
        Ok(Election { leader: NodeId(leader), order, is_clean: false })
    }

    #[test]
    fn later_epoch_counts_more_than_length() {
        for (ends, expected) in [
            ([(Some(1), 10), (Some(1), 11)], elected(3, &[3, 2, 1])),
            ([(Some(1), 90), (Some(2), 11)], elected(3, &[3, 2, 1])),
            ([(Some(2), 11), (Some(2), 11)], elected(2, &[])),
            ([(None, 11), (Some(0), 11)], elected(3, &[3, 2, 1])),
            ([(None, 11), (None, 12)], elected(3, &[3, 2, 1])),
            ([(Some(4), 11), (None, 12)], Err(Obstacle::Undecided(NodeId(3), NodeId(2)))),
        ] {
            assert_eq!(partition(&ends).election(&[NodeId(1)]), expected, "{ends:?}");
        }
    }

    #[test]
    fn records_of_an_empty_leader_do_not_replace_the_last_copy() {
        let election = |end, first: Option<(Offset, i32)>, lost: &[i32]| {
            let mut it = partition(&[(Some(2), end), (Some(0), 100)]);
            let first = first.map(|(offset, epoch)| (NodeId(2), OffsetAndEpoch { offset, epoch }));
            it.first_batches.extend(first);
            it.election(&NodeId::list(lost))
        };
        let refused = Err(Obstacle::Suspect(NodeId(2), NodeId(3)));
        assert_eq!(election(3, Some((0, 2)), &[1]), refused);
        assert_eq!(election(300, Some((0, 2)), &[1]), refused);
        assert_eq!(election(3, None, &[1, 2]), refused);
        assert_eq!(election(3, Some((0, 0)), &[1]), elected(2, &[]), "both begin alike");
        assert_eq!(election(300, Some((100, 2)), &[1]), elected(2, &[]), "the rest has expired");
        assert_eq!(election(3, Some((0, 2)), &[1, 3]), elected(2, &[]), "the operator has chosen");
    }

    #[test]
    fn replica_with_the_oldest_records_wins_a_tie() {
        let mut it = partition(&[(Some(1), 10), (Some(1), 10)]);
        let last = encode_data_batch(9, 1, 0, &[b"value"]);
        for (id, start) in [(2, 4), (3, 0)] {
            it.ends
                .insert(NodeId(id), ReplicaEnd::from_last_batch(start, 10, last.clone()).unwrap());
        }
        assert_eq!(it.election(&[NodeId(1)]), elected(3, &[3, 2, 1]));
    }

    #[test]
    fn damaged_batch_has_no_start() {
        let batch = encode_data_batch(4, 2, 0, &[b"value"]);
        assert_eq!(batch_start(0, batch.clone()), Ok(OffsetAndEpoch { offset: 4, epoch: 2 }));
        let mut damaged = batch.to_vec();
        // The format's version.
        damaged[16] = 9;
        assert!(batch_start(0, damaged.into()).unwrap_err().contains("offset 0 is damaged"));
    }

    #[test]
    fn each_replica_is_read_or_declared_lost() {
        let election = |ends: &[_], lost: &[i32]| partition(ends).election(&NodeId::list(lost));
        let one = [(Some(1), 10)];
        assert_eq!(election(&one, &[1]), Err(Obstacle::NotCompared(vec![NodeId(3)])));
        assert_eq!(election(&one, &[3]), Err(Obstacle::Awaited(NodeId(1))));
        assert_eq!(election(&one, &[1, 3]), elected(2, &[]));
        assert_eq!(election(&[], &[1, 2, 3]), Err(Obstacle::NoReplica));
        // A mistyped id gives up nothing that can be read.
        assert_eq!(election(&[(Some(1), 10), (Some(1), 11)], &[1, 3]), elected(3, &[3, 2, 1]));
    }

    #[test]
    fn new_order_must_not_elect_an_empty_broker() {
        let mut it = partition(&[(Some(1), 10), (Some(1), 11)]);
        it.running.insert(NodeId(1));
        let refused = Err(Obstacle::Preferred(NodeId(1)));
        assert_eq!(it.election(&[NodeId(1)]), refused);
        it.ends.insert(NodeId(1), ReplicaEnd { epoch: None, offset: 0, start: Reverse(0) });
        assert_eq!(it.election(&[]), refused);
        it.last_known_elr = std::mem::take(&mut it.isr);
        assert_eq!(it.election(&[]), refused);
    }

    #[test]
    fn eligible_replica_needs_no_unclean_election() {
        let it = Leaderless {
            isr: Vec::new(),
            elr: vec![NodeId(3)],
            ..partition(&[(Some(1), 10), (Some(1), 11)])
        };
        assert_eq!(
            it.election(&[NodeId(1)]),
            Ok(Election { leader: NodeId(3), order: None, is_clean: true })
        );
    }

    #[test]
    fn last_leader_is_moved_to_the_front() {
        let mut it = Leaderless { isr: Vec::new(), ..partition(&[(Some(1), 10), (Some(1), 11)]) };
        it.last_known_elr = vec![NodeId(3)];
        assert_eq!(it.election(&[NodeId(1)]), elected(3, &[3, 2, 1]));
    }

    #[test]
    fn offline_replica_is_not_passed_over() {
        let election = |ends: &[_]| {
            Leaderless { offline: vec![NodeId(2)], ..partition(ends) }.election(&[NodeId(1)])
        };
        assert_eq!(election(&[(Some(1), 11), (Some(1), 10)]), Err(Obstacle::Offline(NodeId(2))));
        assert_eq!(election(&[(Some(1), 11), (Some(1), 11)]), elected(3, &[3, 2, 1]));
    }

    #[test]
    fn running_reassignment_is_left_alone() {
        let election =
            |ends: &[_]| Leaderless { is_moving: true, ..partition(ends) }.election(&[NodeId(1)]);
        let ends = [(Some(1), 10), (Some(1), 11)];
        assert_eq!(election(&ends), Err(Obstacle::Moving(vec![NodeId(2)])));
        assert_eq!(election(&[ends[1], ends[0]]), elected(2, &[]));
    }
}

//! The location of each replica, and the leader of each partition.

use super::{BrokerIndex, Locator};
use crate::number::index_u32;
use std::ops::Range;
use std::sync::Arc;

/// Number of partitions that are compared at once.
const BLOCK: usize = 64;

/// The replicas of all partitions in flat arrays. A *slot* is the position of one replica. The slots of a partition
/// are consecutive, and so are those of a topic.
#[derive(Clone, Debug)]
pub struct Placement {
    /// The first slot of each partition, and at the end the total number of slots.
    first: Arc<[u32]>,
    partition_of: Arc<Locator>,
    pub(crate) brokers: Vec<BrokerIndex>,
    /// For each partition, the position of its leader among its replicas.
    pub(crate) leaders: Vec<u8>,
    /// For each slot, the index of the disk on its broker. Empty if each broker has a single disk.
    pub(crate) disks: Vec<u8>,
}

/// A partition's replicas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Partition<'a> {
    /// The brokers, in Kafka's order: the first is the preferred leader.
    pub replicas: &'a [BrokerIndex],
    /// The position of the leader in `replicas`.
    pub leader: usize,
}

impl Partition<'_> {
    /// The leader's broker.
    pub fn leader_broker(&self) -> BrokerIndex {
        self.replicas[self.leader]
    }

    /// The brokers with the leader first. The others keep their order.
    pub fn leader_first(&self) -> impl Iterator<Item = BrokerIndex> {
        let others = self.replicas.iter().enumerate().filter(|(at, _)| *at != self.leader);
        std::iter::once(self.leader_broker()).chain(others.map(|(_, broker)| *broker))
    }
}

impl Placement {
    /// `first` is the field of that name.
    pub(crate) fn new(
        first: Vec<u32>,
        brokers: Vec<BrokerIndex>,
        leaders: Vec<u8>,
        disks: Vec<u8>,
    ) -> Placement {
        let partitions = first.len() - 1;
        let locator = Locator::new(first[..partitions].iter().copied(), index_u32(brokers.len()));
        Placement { first: first.into(), partition_of: Arc::new(locator), brokers, leaders, disks }
    }

    #[inline]
    pub(crate) fn slots(&self, partition: u32) -> Range<usize> {
        let partition = partition as usize;
        self.first[partition] as usize..self.first[partition + 1] as usize
    }

    pub(crate) fn slots_of(&self, partitions: &Range<u32>) -> Range<usize> {
        self.first[partitions.start as usize] as usize..self.first[partitions.end as usize] as usize
    }

    /// The first slot of each partition.
    pub(crate) fn first_slots(&self) -> &[u32] {
        &self.first
    }

    /// The partition that a slot belongs to.
    #[inline]
    pub(crate) fn partition_of(&self, slot: u32) -> u32 {
        index_u32(self.partition_of.find(slot, |it| self.first.get(it).copied()))
    }

    /// The partitions that differ in `other`, a placement of the same cluster: in their replicas, leader or disks.
    pub(crate) fn changed(&self, other: &Placement) -> Vec<u32> {
        let partitions = index_u32(self.leaders.len());
        let has_same_slots = Arc::ptr_eq(&self.first, &other.first);
        let mut changed = Vec::new();
        for start in (0..partitions).step_by(BLOCK) {
            let block = start..partitions.min(start + index_u32(BLOCK));
            if has_same_slots && self.is_same(other, &block) {
                continue;
            }
            changed.extend(block.filter(|it| {
                self.partition(*it) != other.partition(*it) || self.disk_moves(*it, other) > 0
            }));
        }
        changed
    }

    /// Whether a range of partitions is the same in a placement with the same slots.
    fn is_same(&self, other: &Placement, partitions: &Range<u32>) -> bool {
        let slots = self.slots_of(partitions);
        let leaders = partitions.start as usize..partitions.end as usize;
        self.brokers[slots.clone()] == other.brokers[slots.clone()]
            && self.leaders[leaders.clone()] == other.leaders[leaders]
            && self.disks.get(slots.clone()) == other.disks.get(slots)
    }

    /// Resets these partitions to their state in another placement of the same cluster.
    pub(crate) fn take_back(&mut self, partitions: impl Iterator<Item = u32>, other: &Placement) {
        let back: std::collections::BTreeSet<u32> = partitions.collect();
        if back.is_empty() {
            return;
        }
        // The number of replicas may differ, so this builds new arrays.
        let (mut first, mut brokers) = (vec![0], Vec::with_capacity(self.brokers.len()));
        let (mut leaders, mut disks) = (Vec::with_capacity(self.leaders.len()), Vec::new());
        for partition in 0..index_u32(self.leaders.len()) {
            let from = if back.contains(&partition) { other } else { &*self };
            let slots = from.slots(partition);
            leaders.push(from.leaders[partition as usize]);
            if !self.disks.is_empty() {
                disks.extend(slots.clone().map(|slot| from.disk(index_u32(slot)) as u8));
            }
            brokers.extend_from_slice(&from.brokers[slots]);
            first.push(index_u32(brokers.len()));
        }
        *self = Placement::new(first, brokers, leaders, disks);
    }

    /// Moves a broker to the end of a partition's replicas. The leader does not change.
    pub(crate) fn put_last(&mut self, partition: u32, broker: BrokerIndex) {
        let slots = self.slots(partition);
        let replicas = &mut self.brokers[slots.clone()];
        let Some(at) = replicas.iter().position(|it| *it == broker) else { return };
        replicas[at..].rotate_left(1);
        if !self.disks.is_empty() {
            self.disks[slots][at..].rotate_left(1);
        }
        let leader = &mut self.leaders[partition as usize];
        *leader -= u8::from(usize::from(*leader) > at);
    }

    /// The index of a replica's disk on its broker.
    pub(crate) fn disk(&self, slot: u32) -> usize {
        self.disks.get(slot as usize).map_or(0, |disk| usize::from(*disk))
    }

    /// How many replicas of a partition are on another disk of the same broker than in `other`.
    pub(crate) fn disk_moves(&self, partition: u32, other: &Placement) -> usize {
        if self.disks.is_empty() {
            return 0;
        }
        let here = self.slots(partition);
        let moved = here.filter(|slot| {
            let there = other.slots(partition);
            let same = there.clone().find(|it| other.brokers[*it] == self.brokers[*slot]);
            same.is_some_and(|it| other.disk(index_u32(it)) != self.disk(index_u32(*slot)))
        });
        moved.count()
    }

    /// The total number of replicas.
    pub fn replicas(&self) -> usize {
        self.brokers.len()
    }

    /// For each replica of a partition, its broker and the index of the disk there.
    pub fn disks_of(&self, partition: u32) -> impl Iterator<Item = (BrokerIndex, usize)> + '_ {
        self.slots(partition).map(|slot| (self.brokers[slot], self.disk(index_u32(slot))))
    }

    /// A partition's replicas.
    #[inline]
    pub fn partition(&self, partition: u32) -> Partition<'_> {
        Partition {
            replicas: &self.brokers[self.slots(partition)],
            leader: usize::from(self.leaders[partition as usize]),
        }
    }
}

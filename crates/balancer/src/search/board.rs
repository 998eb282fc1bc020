//! The placement during the search, with up-to-date figures of each broker.

use super::penalty::{ALL, HEAVY_FIGURES, Mask, Units, keeps_hard, minus, penalty, plus};
use super::problem::Problem;
use crate::figures::{Figure, of_leadership, of_replica};
use crate::model::{BrokerIndex, Placement};
use crate::number::{broker_index, index_u32};
use quorate_base::Prng;
use std::ops::Range;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Change {
    /// A replica moves to another broker. If it was the leader, it stays the leader.
    Move { slot: u32, to: BrokerIndex },
    /// Another replica of the partition becomes the leader.
    Lead { partition: u32, replica: u8 },
}

/// A range of topics with their replicas, and the figures of all brokers.
///
/// Two boards can work on the two halves of a cluster at the same time. Then each replica counts twice (`weight`),
/// and the figures of the whole cluster are the average of the two boards. So if each half brings all brokers inside
/// their limits, the whole cluster is inside them too.
pub(crate) struct Board<'a> {
    pub problem: &'a Problem<'a>,
    pub partitions: Range<u32>,
    /// The first slot. Index 0 of the arrays below is this slot.
    offset: u32,
    brokers: &'a mut [BrokerIndex],
    leaders: &'a mut [u8],
    /// For each broker, the movable slots that it has or had. Slots that have left are removed when the search finds
    /// them.
    held: Vec<Vec<u32>>,
    pub figures: Vec<Units>,
    /// Each broker's distance from its limits.
    pub penalties: Vec<f32>,
    mask: Mask,
    pub weight: f32,
    /// Converts loads to `figures`.
    scale: Units,
    pub random: Prng,
    /// How many more changes the search can evaluate.
    pub evaluations: i64,
}

impl<'a> Board<'a> {
    pub(crate) fn new(
        problem: &'a Problem<'a>,
        partitions: Range<u32>,
        brokers: &'a mut [BrokerIndex],
        leaders: &'a mut [u8],
        figures: Vec<Units>,
        weight: f32,
        seed: u64,
    ) -> Board<'a> {
        let offset = problem.cluster.placement.first_slots()[partitions.start as usize];
        let is_free = problem.is_free();
        let slots = || (offset..).zip(&*brokers);
        let mut counts = vec![0u32; figures.len()];
        for (slot, broker) in slots() {
            counts[usize::from(*broker)] += u32::from(is_free || problem.is_movable(slot));
        }
        let all: u32 = counts.iter().sum();
        let mut held: Vec<Vec<u32>> =
            counts.into_iter().map(|it| Vec::with_capacity(it as usize)).collect();
        for (slot, broker) in slots() {
            if is_free || problem.is_movable(slot) {
                held[usize::from(*broker)].push(slot);
            }
        }
        let evaluations =
            i64::from(all) * i64::from(problem.settings.evaluations_per_replica) + 100_000;
        let mut board = Board {
            problem,
            partitions,
            offset,
            brokers,
            leaders,
            held,
            penalties: vec![0.0; figures.len()],
            figures,
            mask: ALL,
            weight,
            scale: problem.unit.map(|it| it * weight),
            random: Prng::new(seed),
            evaluations,
        };
        board.count_only(ALL);
        board
    }

    /// From now on, only the figures in `mask` count.
    pub(crate) fn count_only(&mut self, mask: Mask) {
        self.mask = mask;
        for broker in 0..self.figures.len() {
            self.penalties[broker] = self.penalty_with(broker_index(broker), &self.figures[broker]);
        }
    }

    /// The penalty that a broker would have with these figures.
    #[inline(always)]
    pub(crate) fn penalty_with(&self, broker: BrokerIndex, figures: &Units) -> f32 {
        let broker = usize::from(broker);
        penalty(figures, &self.problem.low[broker], &self.problem.high[broker], &self.mask)
    }

    #[inline]
    pub(crate) fn load(&self, partition: u32, leads: bool) -> Units {
        let load = &self.problem.cluster.loads[partition as usize];
        let mut figures = of_replica(load);
        if leads {
            figures = plus(&figures, &of_leadership(load));
        }
        std::array::from_fn(|at| figures[at] * self.scale[at])
    }

    /// The additional load of the leader.
    #[inline]
    pub(crate) fn leadership(&self, partition: u32) -> Units {
        let figures = of_leadership(&self.problem.cluster.loads[partition as usize]);
        std::array::from_fn(|at| figures[at] * self.scale[at])
    }

    fn home(&self) -> &'a Placement {
        &self.problem.cluster.placement
    }

    #[inline]
    pub(crate) fn broker(&self, slot: u32) -> BrokerIndex {
        self.brokers[(slot - self.offset) as usize]
    }

    /// The broker of this replica before the plan.
    #[inline]
    pub(crate) fn home_of(&self, slot: u32) -> BrokerIndex {
        self.home().brokers[slot as usize]
    }

    #[inline]
    pub(crate) fn partition(&self, slot: u32) -> u32 {
        self.home().partition_of(slot)
    }

    /// The brokers of a partition.
    #[inline]
    pub(crate) fn replicas(&self, partition: u32) -> &[BrokerIndex] {
        let slots = self.home().slots(partition);
        let offset = self.offset as usize;
        &self.brokers[slots.start - offset..slots.end - offset]
    }

    /// The brokers of all replicas of a topic.
    pub(crate) fn topic_replicas(&self, topic: usize) -> (u32, &[BrokerIndex]) {
        let slots = self.home().slots_of(&self.problem.cluster.partitions_of(topic));
        let offset = self.offset as usize;
        (index_u32(slots.start), &self.brokers[slots.start - offset..slots.end - offset])
    }

    /// The position of the leader among the replicas.
    #[inline]
    pub(crate) fn leader(&self, partition: u32) -> usize {
        usize::from(self.leaders[(partition - self.partitions.start) as usize])
    }

    #[inline]
    pub(crate) fn leads(&self, partition: u32, slot: u32) -> bool {
        self.home().slots(partition).start + self.leader(partition) == slot as usize
    }

    /// A random movable replica of a broker.
    pub(crate) fn draw(&mut self, broker: BrokerIndex) -> Option<u32> {
        loop {
            let held = self.held[usize::from(broker)].len();
            if held == 0 {
                return None;
            }
            let at = self.below(held);
            let slot = self.held[usize::from(broker)][at];
            if self.broker(slot) == broker {
                return Some(slot);
            }
            self.held[usize::from(broker)].swap_remove(at);
        }
    }

    /// A random number below `bound`, which fits in 32 bits.
    #[inline]
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        (((self.random.next_u64() >> 32) * bound as u64) >> 32) as usize
    }

    /// A random broker that can get replicas. `None`: there is none.
    #[inline]
    pub(crate) fn receiver(&mut self) -> Option<BrokerIndex> {
        let at = self.below(self.problem.receivers.len());
        self.problem.receivers.get(at).copied()
    }

    /// The slots in a broker's list. Some of them may have left the broker.
    pub(crate) fn held(&self, broker: BrokerIndex) -> &[u32] {
        &self.held[usize::from(broker)]
    }

    /// Whether a replica can move to `to`: the broker has no other replica of this partition, and the replicas are in
    /// at least as many racks as before. A broker with a failed disk only gets its own working replica back.
    #[inline]
    pub(crate) fn may_be_on(&self, partition: u32, from: BrokerIndex, to: BrokerIndex) -> bool {
        if self.problem.avoids(partition, to) {
            return false;
        }
        let racks = self.problem.cluster.racks();
        let rack = racks[usize::from(to)];
        let replicas = self.replicas(partition);
        let mut others_in_rack = 0;
        for broker in replicas {
            if *broker == to {
                return false;
            }
            others_in_rack +=
                u32::from(racks[usize::from(*broker)] == rack) * u32::from(*broker != from);
        }
        if others_in_rack == 0 {
            return true;
        }
        let left = racks[usize::from(from)];
        let beside = replicas.iter().filter(|it| **it != from && racks[usize::from(**it)] == left);
        others_in_rack <= index_u32(beside.count())
    }

    /// Whether a broker can get one more replica of this topic without having too many.
    pub(crate) fn has_topic_room(&self, partition: u32, to: BrokerIndex) -> bool {
        let topic = self.problem.cluster.topic_of(partition);
        let (_, replicas) = self.topic_replicas(topic);
        let there = replicas.iter().filter(|broker| **broker == to).count();
        there < self.problem.topic_replicas_max(topic, to)
    }

    /// How much data a move adds to the plan, in units of the average broker's disk. Negative if the plan gets
    /// smaller.
    #[inline]
    pub(crate) fn added_data(&self, partition: u32, from: BrokerIndex, to: BrokerIndex) -> f32 {
        let home = &self.home().brokers[self.home().slots(partition)];
        let (mut leaves_home, mut comes_home) = (false, false);
        for broker in home {
            leaves_home |= *broker == from;
            comes_home |= *broker == to;
        }
        let size = self.problem.cluster.loads[partition as usize].size_mb
            * self.scale[Figure::Disk as usize];
        match (leaves_home, comes_home) {
            (true, false) => size,
            (false, true) => -size,
            _ => 0.0,
        }
    }

    /// The cost of a move, in the same units as its gain.
    #[inline]
    pub(crate) fn move_cost(&self, partition: u32, from: BrokerIndex, to: BrokerIndex) -> f32 {
        let base = self.problem.average_size * self.problem.settings.move_cost * self.weight;
        self.added_data(partition, from, to).max(0.0) + base
    }

    /// The minimum cost of moving this replica, unless it returns to its original broker.
    #[inline]
    pub(crate) fn least_cost(&self, slot: u32, partition: u32) -> f32 {
        let base = self.problem.average_size * self.problem.settings.move_cost * self.weight;
        let size = self.problem.cluster.loads[partition as usize].size_mb;
        let is_home = self.broker(slot) == self.home_of(slot);
        base + if is_home { size * self.scale[Figure::Disk as usize] } else { 0.0 }
    }

    pub(crate) fn apply(&mut self, change: Change) {
        match change {
            Change::Move { slot, to } => {
                let partition = self.partition(slot);
                let load = self.load(partition, self.leads(partition, slot));
                let from = self.broker(slot);
                self.brokers[(slot - self.offset) as usize] = to;
                let held = &mut self.held[usize::from(to)];
                if held.len() == held.capacity() {
                    // Doubling the capacity would need as much additional memory as all lists together.
                    held.reserve_exact(held.len() / 8 + 8);
                }
                held.push(slot);
                self.shift(&load, from, to);
            }
            Change::Lead { partition, replica } => {
                let load = self.leadership(partition);
                let from = self.replicas(partition)[self.leader(partition)];
                let to = self.replicas(partition)[usize::from(replica)];
                self.leaders[(partition - self.partitions.start) as usize] = replica;
                self.shift(&load, from, to);
            }
        }
    }

    /// The change that reverts `change`. Call this before `change` is applied.
    pub(crate) fn opposite(&self, change: Change) -> Change {
        match change {
            Change::Move { slot, .. } => Change::Move { slot, to: self.broker(slot) },
            Change::Lead { partition, .. } => {
                let replica = self.leaders[(partition - self.partitions.start) as usize];
                Change::Lead { partition, replica }
            }
        }
    }

    fn shift(&mut self, load: &Units, from: BrokerIndex, to: BrokerIndex) {
        for (broker, figures) in [
            (from, minus(&self.figures[usize::from(from)], load)),
            (to, plus(&self.figures[usize::from(to)], load)),
        ] {
            self.figures[usize::from(broker)] = figures;
            self.penalties[usize::from(broker)] = self.penalty_with(broker, &figures);
        }
    }

    /// Whether a replica can move to a broker, whatever the benefit is.
    #[inline]
    pub(crate) fn suits(&self, slot: u32, partition: u32, to: BrokerIndex, load: &Units) -> bool {
        let from = self.broker(slot);
        self.may_be_on(partition, from, to)
            && self.can_take(to, load)
            && (self.problem.may_lead(partition, to) || !self.leads(partition, slot))
            && self.has_topic_room(partition, to)
    }

    /// Whether a broker can get a load without exceeding a hard limit.
    #[inline]
    pub(crate) fn can_take(&self, broker: BrokerIndex, load: &Units) -> bool {
        let before = &self.figures[usize::from(broker)];
        keeps_hard(before, &plus(before, load), &self.problem.hard[usize::from(broker)])
    }

    /// The brokers outside their limits, the farthest first.
    pub(crate) fn outside(&self) -> Vec<BrokerIndex> {
        let brokers = 0..broker_index(self.penalties.len());
        let mut outside: Vec<BrokerIndex> = brokers
            .filter(|it| self.is_outside(*it) && self.problem.roles[usize::from(*it)].holds)
            .collect();
        let penalty = |it: &BrokerIndex| self.penalties[usize::from(*it)];
        outside.sort_by(|a, b| penalty(b).total_cmp(&penalty(a)));
        outside
    }

    #[inline]
    pub(crate) fn is_outside(&self, broker: BrokerIndex) -> bool {
        self.penalties[usize::from(broker)] > 0.0
    }

    /// Whether a broker has too much data, inbound traffic or replicas.
    pub(crate) fn is_above(&self, broker: BrokerIndex) -> bool {
        let (figures, high) = (&self.figures, &self.problem.high);
        let broker = usize::from(broker);
        HEAVY_FIGURES.iter().any(|at| figures[broker][*at] > high[broker][*at])
    }

    /// Finds the brokers that have too little data, inbound traffic or replicas, and can get more.
    pub(crate) fn needy(&self, needy: &mut Vec<BrokerIndex>) {
        let (figures, low) = (&self.figures, &self.problem.low);
        needy.clear();
        needy.extend(self.problem.receivers.iter().copied().filter(|broker| {
            let broker = usize::from(*broker);
            HEAVY_FIGURES.iter().any(|at| figures[broker][*at] < low[broker][*at])
        }));
    }
}

//! Distributes topics evenly. A *topic cell* is a broker and a topic, if that broker has at least two more replicas
//! of the topic than its even share.

use super::board::{Board, Change};
use super::penalty::{minus, plus};
use crate::figures::Figure;
use crate::goals::topic_range;
use crate::model::BrokerIndex;

/// Maximum number of replicas that are tried per surplus replica, and of targets per replica.
const REPLICAS: usize = 12;
const TARGETS: usize = 8;
/// The weight of penalties, relative to costs, if a cell must be cleared in any case.
const PRICE: f32 = 10.0;

/// A broker with too many replicas of a topic.
#[derive(Clone, Copy, Debug)]
struct Cell {
    topic: u32,
    broker: BrokerIndex,
    /// The size of the topic's smallest replicas there, in MB.
    size_mb: f32,
    /// Whether Cruise Control counts it as a violation too.
    is_violation: bool,
}

impl Board<'_> {
    fn topic_cells(&self) -> Vec<Cell> {
        let cluster = self.problem.cluster;
        let mut counts = vec![0u32; self.figures.len()];
        let (first, last) = (self.partitions.start, self.partitions.end);
        let mut cells = Vec::new();
        if first == last {
            return cells;
        }
        for topic in cluster.topic_of(first)..=cluster.topic_of(last - 1) {
            let (first_slot, replicas) = self.topic_replicas(topic);
            let mut most = 0;
            for broker in replicas {
                let count = &mut counts[usize::from(*broker)];
                *count += 1;
                most = most.max(*count);
            }
            // Almost all topics end here. No broker's maximum is below this one.
            let even = self.problem.topic_replicas_even(topic);
            if most as usize <= even {
                for broker in replicas {
                    counts[usize::from(*broker)] = 0;
                }
                continue;
            }
            let average = replicas.len() as f64 / self.problem.receivers.len().max(1) as f64;
            let (_, violation) = topic_range(average, self.problem.settings.topic_band);
            for broker in replicas {
                let count = &mut counts[usize::from(*broker)];
                let is_cell = *count as usize > even
                    && *count as usize > self.problem.topic_replicas_max(topic, *broker);
                if is_cell {
                    let here = (first_slot..).zip(replicas).filter(|(_, it)| *it == broker);
                    let sizes =
                        here.map(|(slot, _)| cluster.loads[self.partition(slot) as usize].size_mb);
                    let topic = crate::number::index_u32(topic);
                    let size_mb = sizes.fold(f32::INFINITY, f32::min);
                    let is_violation = f64::from(*count) > violation;
                    cells.push(Cell { topic, broker: *broker, size_mb, is_violation });
                }
                *count = 0;
            }
        }
        cells
    }

    /// Clears cells of brokers that have too much data anyway, those with large replicas first.
    pub(crate) fn spread_topics_of_full_brokers(&mut self) {
        let brokers = 0..crate::number::broker_index(self.figures.len());
        if !brokers.into_iter().any(|broker| self.is_above(broker)) {
            return;
        }
        let mut cells = self.topic_cells();
        cells.sort_by(|a, b| b.size_mb.total_cmp(&a.size_mb));
        let disk = Figure::Disk as usize;
        let mut needy = Vec::new();
        for (at, cell) in cells.into_iter().enumerate() {
            if at % 64 == 0 {
                self.needy(&mut needy);
            }
            let high = self.problem.high[usize::from(cell.broker)][disk];
            while self.figures[usize::from(cell.broker)][disk] > high
                && self.surplus(&cell) > 0
                && self.shrink(&cell, &needy, Some(high))
            {}
        }
    }

    /// Clears cells until only `allowed` are left. First come those that Cruise Control counts as violations, then
    /// those with small replicas.
    pub(crate) fn spread_topics(&mut self, allowed: usize) {
        let mut cells = self.topic_cells();
        cells.sort_by(|a, b| {
            b.is_violation.cmp(&a.is_violation).then(a.size_mb.total_cmp(&b.size_mb))
        });
        let violations = cells.iter().filter(|cell| cell.is_violation).count();
        let clear = cells.len().saturating_sub(allowed).max(violations);
        let needy = Vec::new();
        let mut cleared = 0;
        for cell in cells {
            if cleared == clear || self.evaluations < 0 {
                return;
            }
            while self.surplus(&cell) > 0 && self.shrink(&cell, &needy, None) {}
            cleared += usize::from(self.surplus(&cell) == 0);
        }
    }

    fn surplus(&self, cell: &Cell) -> usize {
        let (_, replicas) = self.topic_replicas(cell.topic as usize);
        let here = replicas.iter().filter(|broker| **broker == cell.broker).count();
        here.saturating_sub(self.problem.topic_replicas_max(cell.topic as usize, cell.broker))
    }

    /// Moves the best replica out of a cell. With `disk_min`, the broker must keep at least that much data. Returns
    /// false if no replica can move.
    fn shrink(&mut self, cell: &Cell, needy: &[BrokerIndex], disk_min: Option<f32>) -> bool {
        let (first_slot, replicas) = self.topic_replicas(cell.topic as usize);
        let is_free = self.problem.is_free();
        let here = (first_slot..).zip(replicas).filter(|(slot, it)| {
            **it == cell.broker && (is_free || self.problem.is_movable(*slot))
        });
        let mut slots = [0; REPLICAS];
        let mut found = 0;
        for ((slot, _), place) in here.zip(&mut slots) {
            *place = slot;
            found += 1;
        }
        let mut best: Option<(Change, f32)> = None;
        for slot in &slots[..found] {
            let partition = self.partition(*slot);
            let load = self.load(partition, self.leads(partition, *slot));
            let left = minus(&self.figures[usize::from(cell.broker)], &load);
            if disk_min.is_some_and(|least| left[Figure::Disk as usize] < least) {
                continue;
            }
            let gain_here =
                self.penalties[usize::from(cell.broker)] - self.penalty_with(cell.broker, &left);
            for target in 0..TARGETS {
                let to = match needy.len() {
                    from if from > 0 && target % 2 == 0 => Some(needy[self.below(from)]),
                    _ => self.receiver(),
                };
                let Some(to) = to else { break };
                self.evaluations -= 1;
                let after = plus(&self.figures[usize::from(to)], &load);
                let gain =
                    gain_here + self.penalties[usize::from(to)] - self.penalty_with(to, &after);
                let cost = self.move_cost(partition, cell.broker, to);
                let value = match disk_min {
                    Some(_) if gain <= 0.0 => continue,
                    Some(_) => gain / cost,
                    None => gain - PRICE * cost,
                };
                if best.is_none_or(|(_, best)| value > best)
                    && self.suits(*slot, partition, to, &load)
                {
                    best = Some((Change::Move { slot: *slot, to }, value));
                }
            }
        }
        let Some((change, _)) = best else { return false };
        self.apply(change);
        true
    }
}

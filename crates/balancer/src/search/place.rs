//! Finds a broker for replicas that cannot stay where they are. They are on offline or leaving brokers, on failed
//! disks, in the same rack as another replica, or new.

use super::board::{Board, Change};
use super::penalty::plus;
use super::problem::Problem;
use crate::figures::Figure;
use crate::model::BrokerIndex;
use crate::number::index_u32;

/// Number of brokers that are tried for each replica, before all are.
const TARGETS: usize = 64;
/// The weight of the penalty, relative to how full the disks are.
const PRICE: f32 = 10.0;

/// How well a broker fits a replica. The first field that differs decides.
#[derive(Clone, Copy, PartialEq, PartialOrd, Debug)]
struct Fit {
    /// The number of other replicas in its rack, as a negative number.
    racks: i32,
    /// See [`Problem::avoids`].
    is_healthy: bool,
    /// Whether it can get another replica of this topic.
    has_topic_room: bool,
    /// The benefit for the brokers' figures.
    value: f32,
}

impl Board<'_> {
    /// Moves these replicas to suitable brokers, the largest first. Returns those that do not fit on any broker.
    pub(crate) fn place(&mut self, mut slots: Vec<u32>) -> Vec<u32> {
        let loads = &self.problem.cluster.loads;
        let size = |slot: &u32| loads[self.partition(*slot) as usize].size_mb;
        slots.sort_by(|a, b| size(b).total_cmp(&size(a)).then(a.cmp(b)));
        let receivers = &self.problem.receivers;
        slots.retain(|slot| {
            let mut best: Option<(Fit, BrokerIndex)> = None;
            if receivers.len() > TARGETS {
                for _ in 0..TARGETS {
                    let Some(to) = self.receiver() else { break };
                    self.look_at_place(*slot, to, &mut best);
                }
            }
            if best.is_none_or(|(fit, _)| fit.racks < 0 || !fit.is_healthy || !fit.has_topic_room) {
                for to in receivers {
                    self.look_at_place(*slot, *to, &mut best);
                }
            }
            let Some((fit, to)) = best else { return true };
            if !fit.is_healthy && !self.problem.is_homeless(*slot) {
                return true;
            }
            // Replicas share a rack only if no other rack is available.
            if fit.racks < 0 && (!self.problem.is_homeless(*slot) || self.has_free_rack(*slot)) {
                return true;
            }
            self.apply(Change::Move { slot: *slot, to });
            false
        });
        slots
    }

    /// Whether a broker that can get replicas is in a rack without another replica of this partition.
    fn has_free_rack(&self, slot: u32) -> bool {
        let racks = self.problem.cluster.racks();
        let from = self.broker(slot);
        let replicas = self.replicas(self.partition(slot));
        let taken =
            |rack: u16| replicas.iter().any(|it| *it != from && racks[usize::from(*it)] == rack);
        let has_lost_it = |it| self.problem.is_offline_on(self.partition(slot), it);
        self.problem.receivers.iter().any(|it| !taken(racks[usize::from(*it)]) && !has_lost_it(*it))
    }

    fn look_at_place(&mut self, slot: u32, to: BrokerIndex, best: &mut Option<(Fit, BrokerIndex)>) {
        let partition = self.partition(slot);
        let from = self.broker(slot);
        let leads = self.leads(partition, slot);
        if self.replicas(partition).contains(&to) || self.problem.is_offline_on(partition, to) {
            return;
        }
        self.evaluations -= 1;
        let load = self.load(partition, leads);
        if !self.can_take(to, &load) {
            return;
        }
        let after = plus(&self.figures[usize::from(to)], &load);
        let rise = self.penalty_with(to, &after) - self.penalties[usize::from(to)];
        let fair = self.problem.disk_low[usize::from(to)].max(f32::MIN_POSITIVE);
        let fill = (after[Figure::Disk as usize] / fair).min(1000.0);
        let racks = self.problem.cluster.racks();
        let rack = racks[usize::from(to)];
        let beside = self.replicas(partition).iter().filter(|it| **it != from);
        let beside = beside.filter(|it| racks[usize::from(**it)] == rack).count();
        let fit = Fit {
            racks: -i32::try_from(beside).unwrap_or(i32::MAX),
            is_healthy: !self.problem.avoids(partition, to),
            has_topic_room: self.has_topic_room(partition, to),
            // Prefers brokers that stay inside their limits, and among them the emptiest.
            value: -PRICE * rise - fill,
        };
        if best.is_none_or(|(best, _)| fit > best) {
            *best = Some((fit, to));
        }
    }

    /// Replaces leaders on brokers that must not lead. Returns the partitions for which that was not possible.
    pub(crate) fn replace_leaders(&mut self) -> Vec<u32> {
        let mut left = Vec::new();
        for partition in self.partitions.clone() {
            let leader = self.replicas(partition)[self.leader(partition)];
            let role = self.problem.roles[usize::from(leader)];
            if !role.resigns || role.holds && self.problem.is_fixed(partition) {
                continue;
            }
            let load = self.leadership(partition);
            let mut best: Option<((bool, f32), u8)> = None;
            for replica in 0..self.replicas(partition).len() {
                let to = self.replicas(partition)[replica];
                if !self.problem.roles[usize::from(to)].leads
                    || self.problem.is_offline_on(partition, to)
                    || !self.can_take(to, &load)
                {
                    continue;
                }
                let after = plus(&self.figures[usize::from(to)], &load);
                let rise = self.penalty_with(to, &after) - self.penalties[usize::from(to)];
                let sent = after[Figure::NetworkOut as usize] + after[Figure::Leaders as usize];
                // The operation would wait for a replica that is not in sync.
                let is_in_sync = !self.problem.out_of_sync.contains(&(partition, to));
                let value = (is_in_sync, -PRICE * rise - sent);
                if best.is_none_or(|(best, _)| value > best) {
                    let replica =
                        u8::try_from(replica).expect("a partition has at most 200 replicas");
                    best = Some((value, replica));
                }
            }
            match best {
                Some((_, replica)) => self.apply(Change::Lead { partition, replica }),
                None => left.push(partition),
            }
        }
        left
    }
}

/// Movable replicas that share a rack, although another rack is available.
pub(crate) fn doubled_in_racks(problem: &Problem<'_>) -> Vec<u32> {
    let cluster = problem.cluster;
    let racks = cluster.racks();
    let mut open: Vec<u16> = problem.receivers.iter().map(|it| racks[usize::from(*it)]).collect();
    open.sort_unstable();
    open.dedup();
    let mut doubled = Vec::new();
    for partition in 0..index_u32(cluster.partitions()) {
        let slots = cluster.placement.slots(partition);
        let replicas = &cluster.placement.brokers[slots.clone()];
        let rack = |at: usize| racks[usize::from(replicas[at])];
        for at in 1..replicas.len() {
            let slot = index_u32(slots.start + at);
            if (0..at).any(|other| rack(other) == rack(at)) && problem.is_movable(slot) {
                let is_free = |it: &u16| (0..replicas.len()).all(|at| rack(at) != *it);
                if open.iter().any(is_free) {
                    doubled.push(slot);
                }
            }
        }
    }
    doubled
}

//! Brings single brokers inside their limits, with the change that has the best ratio of gain to cost.

use super::board::{Board, Change};
use super::penalty::{Units, minus, plus};
use crate::model::BrokerIndex;

/// Maximum number of changes for a broker before the next one gets its turn.
const STEPS_PER_BROKER: usize = 30;
/// Maximum number of rounds over all brokers.
const ROUNDS_MAX: usize = 40;

/// How many replicas and targets are tried per change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Width {
    pub replicas: usize,
    pub targets: usize,
}

/// Enough for almost all brokers.
pub(crate) const NARROW: Width = Width { replicas: 32, targets: 8 };

/// The best change found so far.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Best {
    pub change: Option<Change>,
    /// Gain per cost.
    pub value: f32,
}

impl Board<'_> {
    /// Continues until no broker is outside its limits, or no change helps.
    pub(crate) fn repair(&mut self, width: Width) {
        for _ in 0..ROUNDS_MAX {
            let outside = self.outside();
            if outside.is_empty() || self.evaluations < 0 {
                return;
            }
            let above = outside.iter().filter(|broker| self.is_above(**broker)).count();
            // While many other brokers have too much, brokers that need replicas get enough without searching for
            // them.
            let may_fetch = above * 8 < self.problem.roles.len();
            let mut changes = 0;
            for broker in outside {
                for _ in 0..STEPS_PER_BROKER {
                    if !self.is_outside(broker) || !self.improve(broker, width, may_fetch) {
                        break;
                    }
                    changes += 1;
                }
            }
            if changes == 0 {
                return;
            }
        }
    }

    /// Applies the best change for a broker. Returns false if there is none.
    fn improve(&mut self, broker: BrokerIndex, width: Width, may_fetch: bool) -> bool {
        let change = self.best_change(broker, width, may_fetch);
        if let Some(change) = change {
            self.apply(change);
        }
        change.is_some()
    }

    /// Finds the best change for a broker.
    pub(crate) fn best_change(
        &mut self,
        broker: BrokerIndex,
        width: Width,
        may_fetch: bool,
    ) -> Option<Change> {
        let mut best = Best { change: None, value: 0.0 };
        for _ in 0..width.replicas {
            let Some(slot) = self.draw(broker) else { break };
            self.look_at_replica(broker, slot, width.targets, &mut best);
        }
        if may_fetch && self.problem.roles[usize::from(broker)].receives && self.lacks(broker) {
            self.look_elsewhere(broker, width, &mut best);
        }
        best.change
    }

    /// Whether any figure is below its limit.
    fn lacks(&self, broker: BrokerIndex) -> bool {
        let broker = usize::from(broker);
        let (figures, low) = (&self.figures[broker], &self.problem.low[broker]);
        figures.iter().zip(low).any(|(figure, low)| figure < low)
    }

    /// Evaluates moves of this replica, and other leaders for its partition.
    fn look_at_replica(&mut self, broker: BrokerIndex, slot: u32, targets: usize, best: &mut Best) {
        let partition = self.partition(slot);
        let leads = self.leads(partition, slot);
        let load = self.load(partition, leads);
        let left = minus(&self.figures[usize::from(broker)], &load);
        let gain_here = self.penalties[usize::from(broker)] - self.penalty_with(broker, &left);
        let least_cost = self.least_cost(slot, partition);
        for _ in 0..targets {
            let Some(to) = self.receiver() else { break };
            // The target cannot gain more than its whole penalty.
            if gain_here + self.penalties[usize::from(to)] > best.value * least_cost {
                self.look_at_move(slot, partition, to, &load, gain_here, best);
            }
        }
        if leads {
            for replica in 0..self.replicas(partition).len() {
                self.look_at_leader(partition, replica, best);
            }
        } else {
            let slots = self.problem.cluster.placement.slots(partition);
            self.look_at_leader(partition, slot as usize - slots.start, best);
        }
    }

    /// Evaluates moving one replica to one broker. `gain_here` is the gain of its current broker.
    #[inline]
    fn look_at_move(
        &mut self,
        slot: u32,
        partition: u32,
        to: BrokerIndex,
        load: &Units,
        gain_here: f32,
        best: &mut Best,
    ) {
        self.evaluations -= 1;
        let after = plus(&self.figures[usize::from(to)], load);
        let gain = gain_here + self.penalties[usize::from(to)] - self.penalty_with(to, &after);
        if gain <= 0.0 {
            return;
        }
        let from = self.broker(slot);
        let value = gain / self.move_cost(partition, from, to);
        if value > best.value && self.suits(slot, partition, to, load) {
            *best = Best { change: Some(Change::Move { slot, to }), value };
        }
    }

    /// Evaluates another replica as the leader.
    fn look_at_leader(&mut self, partition: u32, replica: usize, best: &mut Best) {
        let current = self.leader(partition);
        if replica == current {
            return;
        }
        self.evaluations -= 1;
        let replicas = self.replicas(partition);
        let (from, to) = (replicas[current], replicas[replica]);
        // A replica that has moved may still return.
        let home = || self.problem.cluster.placement.partition(partition).replicas[replica];
        let lagging = self.problem.out_of_sync;
        if !self.problem.may_lead(partition, to)
            || !lagging.is_empty() && lagging.contains(&(partition, home()))
        {
            return;
        }
        let load = self.leadership(partition);
        let left = minus(&self.figures[usize::from(from)], &load);
        let after = plus(&self.figures[usize::from(to)], &load);
        let gain = self.penalties[usize::from(from)] + self.penalties[usize::from(to)]
            - self.penalty_with(from, &left)
            - self.penalty_with(to, &after);
        let problem = self.problem;
        let cost = problem.average_size * problem.settings.leader_change_cost * self.weight;
        let value = gain / cost;
        if value > best.value && self.can_take(to, &load) {
            let replica = u8::try_from(replica).expect("a partition has at most 200 replicas");
            *best = Best { change: Some(Change::Lead { partition, replica }), value };
        }
    }

    /// Evaluates moves of other brokers' replicas to this broker.
    fn look_elsewhere(&mut self, broker: BrokerIndex, width: Width, best: &mut Best) {
        for _ in 0..width.replicas {
            let from = self.below(self.problem.roles.len());
            let from = crate::number::broker_index(from);
            if from == broker {
                continue;
            }
            for _ in 0..width.targets / 2 {
                let Some(slot) = self.draw(from) else { break };
                let partition = self.partition(slot);
                let load = self.load(partition, self.leads(partition, slot));
                let left = minus(&self.figures[usize::from(from)], &load);
                let gain_there = self.penalties[usize::from(from)] - self.penalty_with(from, &left);
                let most = gain_there + self.penalties[usize::from(broker)];
                if most > best.value * self.least_cost(slot, partition) {
                    self.look_at_move(slot, partition, broker, &load, gain_there, best);
                }
            }
        }
    }
}

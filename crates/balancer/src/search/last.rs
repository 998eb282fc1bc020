//! Handles the last brokers, which no single change brings inside their limits.

use super::board::{Board, Change};
use super::repair::Width;

/// Maximum number of attempts per broker.
const TRIES: usize = 100;
/// Number of repairs after each random change.
const REPAIRS: usize = 4;
/// How many replicas and targets are tried here.
const WIDE: Width = Width { replicas: 128, targets: 16 };

impl Board<'_> {
    /// For each broker that is still outside its limits: makes a random change and then some repairs. Reverts them if
    /// they did not help.
    pub(crate) fn settle_last(&mut self) {
        self.repair(WIDE);
        for broker in self.outside() {
            for _ in 0..TRIES {
                if !self.is_outside(broker) || self.evaluations < 0 {
                    break;
                }
                self.try_detour(broker);
            }
        }
    }

    fn try_detour(&mut self, broker: u16) {
        let before: f32 = self.penalties.iter().sum();
        let Some(slot) = self.draw(broker) else { return };
        let partition = self.partition(slot);
        let Some(to) = self.receiver() else { return };
        let load = self.load(partition, self.leads(partition, slot));
        if !self.suits(slot, partition, to, &load) {
            return;
        }
        let mut taken_back = vec![self.opposite(Change::Move { slot, to })];
        self.apply(Change::Move { slot, to });
        for _ in 0..REPAIRS {
            let worst = if self.is_outside(to) { to } else { broker };
            match self.best_change(worst, super::repair::NARROW, true) {
                Some(change) => {
                    taken_back.push(self.opposite(change));
                    self.apply(change);
                }
                None => break,
            }
        }
        if self.penalties.iter().sum::<f32>() >= before {
            for change in taken_back.into_iter().rev() {
                self.apply(change);
            }
        }
    }
}

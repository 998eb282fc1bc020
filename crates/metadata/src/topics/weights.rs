//! Partitions with very many replicas. The work for a change grows with the square of their number, and any user who may create a
//! topic can put it on all brokers.

use super::Topics;
use crate::partition::Partition;
use std::cmp::Reverse;

/// With this many replicas, comparing their lists takes about as long as the rest of a change.
const REPLICAS_PER_UNIT: usize = 16;

impl Partition {
    /// The work for one change, in units of an ordinary partition. It is 1 for up to 22 replicas.
    pub fn weight(&self) -> usize {
        (self.replicas().len().saturating_pow(2) / REPLICAS_PER_UNIT.pow(2)).max(1)
    }
}

impl Topics {
    /// How many different partitions, whichever they are, have at most this total [`Partition::weight`]. At least 1.
    pub fn count_within_weight(&self, mut weight: usize) -> usize {
        let mut count = 0;
        for (each, partitions) in self.heavy.iter() {
            let fit = weight / each.0;
            if fit < *partitions {
                return (count + fit).max(1);
            }
            count += partitions;
            weight -= partitions * each.0;
        }
        (count + weight).max(1)
    }

    /// A partition's weight has changed. One that does not exist has 0.
    pub(super) fn reweigh(&mut self, old: usize, new: usize) {
        if new > 1 {
            *self.heavy.get_or_insert_with(Reverse(new), || 0) += 1;
        }
        if old > 1
            && let Some(count) = self.heavy.get_mut(&Reverse(old))
        {
            *count -= 1;
            if *count == 0 {
                self.heavy.remove(&Reverse(old));
            }
        }
    }
}

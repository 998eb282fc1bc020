//! Finds the causes of changes that were written in steps. Other records lie between them and the record about their broker.

use super::cause::{Change, LogPosition};
use crate::MAX_RECORDS_PER_BATCH;
use crate::reassignment::without;
use quorate_base::{NodeId, Uuid};
use quorate_metadata::Image;
use std::collections::{BTreeMap, VecDeque};

/// The maximum time between a change and the record of its broker. A leader needs just as long to notice a lagging
/// replica, so its own ISR changes are rarely mistaken for steps.
const STEPS_TAKE_MS: i64 = 30_000;

/// A partition, and one of its changes.
type Place = ((Uuid, i32), LogPosition);

/// Whether the two records are close enough to belong to one decision.
pub(super) fn is_recent(earlier: LogPosition, later: LogPosition) -> bool {
    later.time_ms.saturating_sub(earlier.time_ms) <= STEPS_TAKE_MS
}

/// Whether the cluster has enough partitions for elections in steps.
pub(super) fn is_large(image: &Image) -> bool {
    image.topics.partition_count() > MAX_RECORDS_PER_BATCH
}

/// Recent changes without a known cause that removed a broker with many partitions.
#[derive(Clone, Debug, Default)]
pub(super) struct Unexplained(BTreeMap<NodeId, VecDeque<Place>>);

impl Unexplained {
    pub(super) fn note(&mut self, image: &Image, partition: (Uuid, i32), change: &Change) {
        // The last member of an ISR may stay in it, and only lose the leadership.
        let left = without(change.before.isr(), change.after.isr());
        let mut candidates = left.into_iter().chain(change.before.leader());
        let Some(broker) = candidates.find(|it| change.takes_out(*it)) else { return };
        if image.topics.count_naming_at_most(broker) > MAX_RECORDS_PER_BATCH {
            let recent = self.0.entry(broker).or_default();
            while recent.pop_front_if(|(_, at)| !is_recent(*at, change.at)).is_some() {}
            recent.push_back((partition, change.at));
        }
    }

    /// The changes that the broker's record at `end` explains.
    pub(super) fn take(
        &mut self,
        broker: NodeId,
        end: LogPosition,
    ) -> impl Iterator<Item = Place> + use<> {
        self.0.remove(&broker).into_iter().flatten().filter(move |(_, at)| is_recent(*at, end))
    }
}

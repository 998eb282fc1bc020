//! Tombstones and transaction markers that a replica of a compacted topic lacks. They expire at another time on each
//! broker, so a missing one is usually normal. But the cleaner removes one only after the records that it covers: the
//! older values of the key, or the records of the
//! transaction. And it keeps them for `delete.retention.ms`.

use crate::comparer::{Comparer, Outcome};
use crate::contents::{Age, ReadRecords, entries};
use crate::difference::{Difference, Findings, Held};
use quorate_base::{Epoch, NodeId, Offset};
use quorate_protocol::batch::Batch;
use std::collections::{BTreeMap, BTreeSet};

/// What a record ends.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Ends {
    /// The key with this digest.
    Key(u64),
    /// The open transaction of this producer.
    Transaction(i64),
}

/// A tombstone or a marker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ending {
    pub(crate) ends: Ends,
    pub(crate) epoch: Epoch,
    pub(crate) age: Age,
}

/// Tombstones and markers that some replicas lack and others have.
#[derive(Clone, Default, Debug)]
pub struct Endings {
    pub(crate) replicas: BTreeSet<NodeId>,
    /// By their offset and the replica that lacks them.
    pub(crate) absent: BTreeMap<(Offset, NodeId), Ending>,
    /// Replicas that are damaged at these offsets.
    pub(crate) damaged: BTreeSet<(Offset, NodeId)>,
}

/// The facts that show whether a tombstone or a marker can have expired on a replica.
#[derive(Clone, Copy, Debug)]
pub struct Expiry {
    /// The replica's first offset.
    pub log_start: Offset,
    /// The time in milliseconds since 1970.
    pub now_ms: i64,
    /// The topic's `delete.retention.ms`, if it is known.
    pub retention_ms: Option<i64>,
    /// How far ahead a producer's time may be (`message.timestamp.after.max.ms`), if it is known.
    pub ahead_max_ms: Option<i64>,
}

impl Expiry {
    /// Clocks differ, so only half of the retention counts, and no time in the future. The horizon
    /// shows a retention that was shorter in the past.
    fn is_too_early_for(self, age: Age) -> bool {
        self.retention_ms.is_some_and(|retention_ms| {
            let ahead_ms = if age.is_claimed { self.ahead_max_ms.unwrap_or(i64::MAX) } else { 0 };
            let until_ms = age
                .written_ms
                .saturating_sub(ahead_ms)
                .saturating_add(retention_ms / 2)
                .min(age.horizon_ms);
            (age.written_ms..until_ms).contains(&self.now_ms)
        })
    }
}

impl Endings {
    /// The offset of the first one.
    pub fn first(&self) -> Option<Offset> {
        self.absent.keys().next().map(|(offset, _)| *offset)
    }

    /// Whether a replica lacks any.
    pub fn concern(&self, replica: NodeId) -> bool {
        self.absent.keys().any(|(_, it)| *it == replica)
    }

    /// Keeps those that cannot have expired. To find out, it searches the replicas in `expiries`; `run` reads
    /// what a comparer wants, and finishes it. Other replicas are left out.
    pub fn lost(
        mut self,
        expiries: &BTreeMap<NodeId, Expiry>,
        read: ReadRecords,
        mut run: impl FnMut(NodeId, Comparer) -> Outcome,
    ) -> Endings {
        let mut lost = BTreeSet::new();
        for (&replica, expiry) in expiries {
            let start = expiry.log_start;
            let mut search = Search::default();
            let mut end = start;
            for (&(offset, _), ending) in self.absent.iter().filter(|(it, _)| it.1 == replica) {
                if expiry.is_too_early_for(ending.age) {
                    lost.insert((offset, replica));
                } else {
                    search.is_lost.insert((ending.ends, offset), false);
                    end = offset;
                }
            }
            if start < end {
                let outcome =
                    run(replica, Comparer::searching(replica, (start, end), search, read));
                lost.extend(outcome.search.lost().map(|offset| (offset, replica)));
            }
        }
        self.absent.retain(|it, _| lost.contains(it));
        self
    }

    /// Returns the endings that are also in `lost`, as differences. Replicas on which they have expired are not part of
    /// these.
    pub fn differences(&self, lost: &Endings) -> Findings {
        let mut findings = Findings::default();
        let mut last = None;
        for (&(offset, _), ending) in self.absent.iter().filter(|it| lost.absent.contains_key(it.0))
        {
            if last.replace(offset) == Some(offset) {
                continue;
            }
            let copy = |replica: &NodeId| {
                let place = (offset, *replica);
                let held = match ending.ends {
                    _ if self.damaged.contains(&place) => return None,
                    _ if !self.absent.contains_key(&place) => {
                        Held::Records { version: 0, epoch: ending.epoch }
                    }
                    _ if !lost.absent.contains_key(&place) => return None,
                    Ends::Key(_) => Held::NoTombstone,
                    Ends::Transaction(_) => Held::NoMarker,
                };
                Some((*replica, held))
            };
            let copies = self.replicas.iter().filter_map(copy).collect();
            findings.add(Difference { first: offset, last: offset, copies });
        }
        findings
    }
}

/// Looks in one replica for records that should have gone before the tombstones and markers that it lacks.
#[derive(Clone, Default, Debug)]
pub(crate) struct Search {
    is_lost: BTreeMap<(Ends, Offset), bool>,
}

impl Search {
    /// Whether it looks for keys. Otherwise the headers of batches are enough.
    pub(crate) fn needs_records(&self) -> bool {
        matches!(self.is_lost.keys().next(), Some((Ends::Key(_), _)))
    }

    /// Takes the replica's next batch. Offsets below `from` are deleted.
    pub(crate) fn add(
        &mut self,
        batch: &Batch,
        from: Offset,
        read: ReadRecords,
    ) -> Result<(), String> {
        let header = &batch.header;
        if header.is_transactional() && (batch.is_control() || header.record_count > 0) {
            // If a marker follows the records, the one that the replica lacks belongs to a later transaction.
            self.set(
                Ends::Transaction(header.producer_id),
                header.base_offset,
                !batch.is_control(),
            );
        }
        if self.needs_records() {
            for (offset, entry) in entries(batch, read)? {
                if let Some(key) = entry.key.filter(|_| !entry.is_tombstone && offset >= from) {
                    self.set(Ends::Key(key), offset, true);
                }
            }
        }
        Ok(())
    }

    /// Judges the first ending after this offset.
    fn set(&mut self, ends: Ends, after: Offset, is_lost: bool) {
        if let Some((_, it)) = self.is_lost.range_mut((ends, after)..=(ends, Offset::MAX)).next() {
            *it = is_lost;
        }
    }

    fn lost(&self) -> impl Iterator<Item = Offset> {
        self.is_lost.iter().filter(|(_, is_lost)| **is_lost).map(|((_, offset), _)| *offset)
    }
}

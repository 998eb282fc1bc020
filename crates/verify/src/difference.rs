//! A range of offsets at which replicas differ, and which of them is wrong.

use quorate_base::{Epoch, NodeId, Offset};
use std::collections::{BTreeMap, BTreeSet};

/// What a replica has at some offsets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Held {
    /// Records.
    Records {
        /// Replicas with the same number here have the same records.
        version: usize,
        /// The epoch of the leader that wrote them.
        epoch: Epoch,
    },
    /// No record, but later ones.
    Nothing,
    /// The same in a compacted topic: the record was lost, or it was deleted and the other replicas missed the
    /// deletion.
    Compacted,
    /// No tombstone, although it cannot have expired.
    NoTombstone,
    /// A transaction marker is missing, and cannot have expired.
    NoMarker,
    /// Bytes that are not what was written, with the reason.
    Damaged(String),
}

/// The most serious thing that differs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    /// A replica's bytes do not match their checksum, or cannot be read.
    Damaged,
    /// A replica lacks records.
    Missing,
    /// A replica of a compacted topic has records that the majority has deleted. Its broker was down for longer than
    /// `delete.retention.ms`, and missed the deletion.
    Undeleted,
    /// The replicas have other records at the same offsets.
    Content,
    /// The same records were written by leaders of different epochs.
    Epoch,
}

/// Offsets at which the replicas differ, all in the same way.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Difference {
    /// The first offset.
    pub first: Offset,
    /// The last offset.
    pub last: Offset,
    /// What each replica has there.
    pub copies: BTreeMap<NodeId, Held>,
}

impl Difference {
    /// What differs.
    pub fn kind(&self) -> Kind {
        let has = |wanted: fn(&Held) -> bool| self.copies.values().any(wanted);
        let has_records =
            |replica: &NodeId| matches!(self.copies.get(replica), Some(Held::Records { .. }));
        if has(|it| matches!(it, Held::Damaged(_))) {
            Kind::Damaged
        } else if has(|it| *it == Held::Compacted) && self.odd().iter().any(has_records) {
            Kind::Undeleted
        } else if has(|it| !matches!(it, Held::Records { .. })) {
            Kind::Missing
        } else if has(|it| matches!(it, Held::Records { version: 1.., .. })) {
            Kind::Content
        } else {
            Kind::Epoch
        }
    }

    /// The replicas that are wrong, as far as the copies show. Damaged bytes and holes are never right. Among other records,
    /// the majority is right. Empty if no side has a majority.
    pub fn odd(&self) -> BTreeSet<NodeId> {
        let mut groups: BTreeMap<(usize, Epoch), BTreeSet<NodeId>> = BTreeMap::new();
        let mut odd = BTreeSet::new();
        for (replica, held) in &self.copies {
            match held {
                Held::Records { version, epoch } => {
                    groups.entry((*version, *epoch)).or_default().insert(*replica);
                }
                Held::Compacted => {
                    groups.entry((usize::MAX, 0)).or_default().insert(*replica);
                }
                Held::Nothing | Held::NoTombstone | Held::NoMarker | Held::Damaged(_) => {
                    odd.insert(*replica);
                }
            }
        }
        let most = groups.values().map(BTreeSet::len).max().unwrap_or_default();
        if groups.values().filter(|it| it.len() == most).count() == 1 {
            odd.extend(groups.into_values().filter(|it| it.len() < most).flatten());
        }
        odd
    }

    /// Whether the copies tell what is right: those that are not [odd](Self::odd) agree.
    pub fn is_decided(&self) -> bool {
        let odd = self.odd();
        let mut rest = self.copies.iter().filter(|(id, _)| !odd.contains(id)).map(|(_, it)| it);
        let first = rest.next();
        rest.all(|it| Some(it) == first)
    }

    /// Whether the same replicas are wrong in the same way.
    fn is_like(&self, other: &Difference) -> bool {
        let is_compacted = |it: &Difference| it.copies.values().any(|it| *it == Held::Compacted);
        self.kind() == other.kind()
            && is_compacted(self) == is_compacted(other)
            && self.copies.keys().eq(other.copies.keys())
            && self.odd() == other.odd()
            && self.is_decided() == other.is_decided()
    }
}

/// The differences found so far. Neighbours of the same sort become one.
#[derive(Clone, Default, Debug)]
pub struct Findings {
    /// In the order of their offsets: the first hundred, and then the first of each other sort.
    pub all: Vec<Difference>,
    /// Differences that were counted and not kept.
    pub more: u64,
    /// The replicas that are wrong there. All replicas, if it is not known which are wrong.
    pub more_odd: BTreeSet<NodeId>,
}

impl Findings {
    /// A partition with more differences than this needs no longer list.
    const KEPT_MAX: usize = 100;

    /// Adds a difference after all others.
    pub(crate) fn add(&mut self, next: Difference) {
        if let Some(last) = self.all.last_mut()
            && last.last + 1 >= next.first
            && last.copies == next.copies
        {
            last.last = next.last;
        } else if self.has_room_for(&next) {
            self.all.push(next);
        } else {
            self.more += 1;
            let is_known = next.is_decided() && next.kind() != Kind::Undeleted;
            let odd = if is_known { next.odd() } else { next.copies.into_keys().collect() };
            self.more_odd.extend(odd);
        }
    }

    /// A repair must know every sort of difference, however many others come before it.
    fn has_room_for(&self, next: &Difference) -> bool {
        let kept = self.all.len();
        kept < Self::KEPT_MAX
            || (kept < 2 * Self::KEPT_MAX && !self.all.iter().rev().any(|it| it.is_like(next)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn records(version: usize, epoch: Epoch) -> Held {
        Held::Records { version, epoch }
    }

    fn judge(copies: &[Held]) -> (Kind, Vec<NodeId>) {
        let copies = (1..).map(NodeId).zip(copies.iter().cloned()).collect();
        let difference = Difference { first: 5, last: 5, copies };
        (difference.kind(), difference.odd().into_iter().collect())
    }

    #[test]
    fn the_odd_replica_is_named_where_the_copies_tell_it() {
        let damaged = || Held::Damaged("checksum".to_owned());
        for (copies, kind, odd) in [
            (vec![records(0, 1), records(1, 1), records(0, 1)], Kind::Content, vec![2]),
            (vec![records(0, 1), records(0, 1), records(0, 2)], Kind::Epoch, vec![3]),
            (vec![records(0, 1), records(1, 1)], Kind::Content, vec![]),
            (vec![records(0, 1), records(1, 1), records(2, 1)], Kind::Content, vec![]),
            (vec![records(0, 1), Held::Nothing], Kind::Missing, vec![2]),
            (vec![records(0, 1), Held::Nothing, Held::Nothing], Kind::Missing, vec![2, 3]),
            (vec![damaged(), records(0, 1)], Kind::Damaged, vec![1]),
            // A broker was down for longer than delete.retention.ms, and missed a deletion.
            (vec![Held::Compacted, Held::Compacted, records(0, 1)], Kind::Undeleted, vec![3]),
            (vec![records(0, 1), Held::Compacted, records(0, 1)], Kind::Missing, vec![2]),
            (vec![Held::Compacted, records(0, 1)], Kind::Missing, vec![]),
        ] {
            assert_eq!(judge(&copies), (kind, NodeId::list(&odd)), "{copies:?}");
        }
    }

    #[test]
    fn neighbours_become_one_difference() {
        let mut findings = Findings::default();
        let mut add = |offset, held: Held| {
            let copies = BTreeMap::from([(NodeId(1), records(0, 1)), (NodeId(2), held)]);
            findings.add(Difference { first: offset, last: offset, copies });
        };
        add(5, Held::Nothing);
        add(6, Held::Nothing);
        add(7, records(1, 1));
        add(9, records(1, 1));
        let ranges: Vec<_> = findings.all.iter().map(|it| (it.first, it.last)).collect();
        assert_eq!(ranges, [(5, 6), (7, 7), (9, 9)]);
    }
}

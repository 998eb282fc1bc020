//! Records of compacted topics that a replica lacks. That is normal if a later record replaces them. So each is remembered
//! until one is found.

use crate::contents::{Age, Entry, Marker};
use crate::difference::{Difference, Findings, Held};
use crate::endings::{Ending, Endings, Ends};
use quorate_base::{Epoch, NodeId, Offset};
use std::collections::{BTreeMap, BTreeSet};

/// Keys remembered at a time, about 100 MB. Topics with more keys that only one replica has cleaned are checked in part.
const KEYS_MAX: usize = 1_000_000;

/// A replica, and the digest of a record's key.
type Key = (NodeId, u64);

/// A record's offset and leader epoch. A tombstone also has an age.
type Missing = (Offset, Epoch, Option<Age>);

/// Records that replicas lack, as long as nothing replaces them.
#[derive(Clone, Default, Debug)]
pub(crate) struct Removed {
    /// The last missing record of each key. Those of open transactions are kept apart, with their producer.
    missing: BTreeMap<(Key, Option<i64>), Missing>,
    /// Missing ends of transactions. Nothing replaces them.
    markers: BTreeMap<(Offset, NodeId), Ending>,
    /// Producers of which a replica has no records since the last marker that it lacks. It needs none of their next markers.
    silent: BTreeSet<(NodeId, i64)>,
    /// Replicas that are damaged where another one lacks a record. It is not known whether they have it.
    damaged: BTreeSet<(Offset, NodeId)>,
    /// The keys of each producer's open transaction. If it commits, it replaces their records below this offset.
    open: BTreeMap<i64, BTreeMap<Key, Offset>>,
    /// The number of keys in `open`.
    open_keys: usize,
    /// Records that were not followed, because there were too many.
    pub(crate) unfollowed: u64,
}

impl Removed {
    pub(crate) fn is_empty(&self) -> bool {
        self.missing.is_empty()
    }

    fn is_full(&self) -> bool {
        self.missing.len() + self.open_keys + self.markers.len() + self.damaged.len() >= KEYS_MAX
    }

    /// Forgets all records with keys.
    pub(crate) fn clear(&mut self) {
        self.missing.clear();
        self.open.clear();
        self.open_keys = 0;
    }

    /// Forgets the records of a replica.
    pub(crate) fn leave_out(&mut self, replica: NodeId) {
        self.missing.retain(|((id, _), _), _| *id != replica);
        self.markers.retain(|(_, id), _| *id != replica);
        if self.missing.is_empty() {
            self.clear();
        }
    }

    /// The replica lacks this record, and another one has it.
    pub(crate) fn add(&mut self, replica: NodeId, offset: Offset, entry: &Entry) {
        if let Some(producer) = entry.transaction.filter(|_| entry.marker.is_some()) {
            return self.add_marker(replica, offset, producer, entry);
        }
        // The cleaner removes records without a key.
        let Some(key) = entry.key else { return };
        let key = (replica, key);
        if self.is_full() && !self.missing.contains_key(&(key, entry.transaction)) {
            self.unfollowed += 1;
            return;
        }
        let age = entry.is_tombstone.then_some(entry.age);
        self.missing.insert((key, entry.transaction), (offset, entry.epoch, age));
        if let Some(producer) = entry.transaction {
            self.await_marker(producer, key, Offset::MIN);
        }
    }

    fn add_marker(&mut self, replica: NodeId, offset: Offset, producer: i64, entry: &Entry) {
        if self.is_full() {
            self.unfollowed += u64::from(!self.silent.contains(&(replica, producer)));
        } else if self.silent.insert((replica, producer)) {
            let ends = Ends::Transaction(producer);
            let ending = Ending { ends, epoch: entry.epoch, age: entry.age };
            self.markers.insert((offset, replica), ending);
        }
    }

    /// The replica is damaged at an offset at which another one lacks a record.
    pub(crate) fn damaged(&mut self, replica: NodeId, offset: Offset) {
        if !self.is_full() {
            self.damaged.insert((offset, replica));
        }
    }

    /// The replica has a batch of this producer.
    pub(crate) fn produced(&mut self, replica: NodeId, producer: i64) {
        self.silent.remove(&(replica, producer));
    }

    /// The replica has this record, so it may lack all earlier ones with the same key, unless the record is aborted.
    pub(crate) fn replaced(&mut self, replica: NodeId, offset: Offset, entry: &Entry) {
        let key = entry.key.map(|key| (replica, key));
        let Some(key) = key.filter(|key| self.before(*key, offset).next().is_some()) else {
            return;
        };
        match entry.transaction {
            Some(producer) if !self.is_full() => self.await_marker(producer, key, offset),
            transaction => {
                self.unfollowed += u64::from(transaction.is_some());
                self.forget(key, offset);
            }
        }
    }

    fn await_marker(&mut self, producer: i64, key: Key, replaces_below: Offset) {
        let keys = self.open.entry(producer).or_default();
        self.open_keys += usize::from(!keys.contains_key(&key));
        let below = keys.entry(key).or_insert(replaces_below);
        *below = replaces_below.max(*below);
    }

    /// The transactions of a key's missing records below an offset.
    fn before(&self, key: Key, offset: Offset) -> impl Iterator<Item = Option<i64>> {
        let all = self.missing.range((key, None)..=(key, Some(i64::MAX)));
        all.filter(move |(_, (at, ..))| *at < offset).map(|((_, transaction), _)| *transaction)
    }

    fn forget(&mut self, key: Key, below: Offset) {
        let replaced: Vec<_> = self.before(key, below).collect();
        for transaction in replaced {
            self.missing.remove(&(key, transaction));
        }
        // Markers are only read while records are missing.
        if self.missing.is_empty() {
            self.clear();
        }
    }

    /// A record that some replica has, and that counts for all of them: a tombstone, or the end of a transaction.
    pub(crate) fn excused(
        &mut self,
        replicas: impl Iterator<Item = NodeId>,
        offset: Offset,
        entry: &Entry,
    ) {
        if entry.is_tombstone {
            replicas.for_each(|replica| self.replaced(replica, offset, entry));
        } else if let Some((marker, producer)) = entry.marker.zip(entry.transaction) {
            let ended = self.open.remove(&producer).unwrap_or_default();
            self.open_keys -= ended.len();
            let commits = marker != Marker::Abort;
            for (key, below) in ended {
                if let Some(own) = self.missing.remove(&(key, Some(producer))).filter(|_| commits) {
                    let last = self.missing.entry((key, None)).or_insert(own);
                    *last = own.max(*last);
                }
                self.forget(key, if commits { below } else { Offset::MIN });
            }
        }
    }

    /// What remains below `end`: records that nothing replaces, and tombstones and markers, which may have expired.
    pub(crate) fn finish(self, replicas: BTreeSet<NodeId>, end: Offset) -> (Findings, Endings) {
        let mut absent = self.markers;
        let mut lacking: BTreeMap<(Offset, Epoch), BTreeSet<NodeId>> = BTreeMap::new();
        for (((replica, key), _), (offset, epoch, age)) in self.missing {
            if let Some(age) = age {
                absent.insert((offset, replica), Ending { ends: Ends::Key(key), epoch, age });
            } else if offset < end {
                lacking.entry((offset, epoch)).or_default().insert(replica);
            }
        }
        absent.retain(|(offset, _), _| *offset < end);
        let mut findings = Findings::default();
        for ((offset, epoch), lacking) in lacking {
            let held = |replica: &NodeId| match lacking.contains(replica) {
                true => Held::Compacted,
                false => Held::Records { version: 0, epoch },
            };
            let readable = replicas.iter().filter(|it| !self.damaged.contains(&(offset, **it)));
            let copies = readable.map(|it| (*it, held(it))).collect();
            findings.add(Difference { first: offset, last: offset, copies });
        }
        (findings, Endings { replicas, absent, damaged: self.damaged })
    }
}

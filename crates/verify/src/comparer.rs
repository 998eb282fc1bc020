//! Aligns the replicas' batches, and compares them.

use crate::contents::{Contents, Entry, ReadRecords, entries};
use crate::difference::{Difference, Findings, Held};
use crate::endings::{Endings, Search};
use crate::log::{Log, OLD_FORMAT, Stored};
use crate::removed::Removed;
use bytes::Bytes;
use quorate_base::{NodeId, Offset};
use std::collections::{BTreeMap, BTreeSet};

/// How brokers shorten the topic's logs (`cleanup.policy`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cleanup {
    /// Only from the start. A hole is a loss.
    Delete,
    /// Each replica removes replaced records at its own time.
    Compact,
    /// Either of the two policies. Records with keys may be compacted. Those without are not: compacted topics refuse
    /// them.
    Unknown,
}

/// What a comparison found.
#[derive(Clone, Default, Debug)]
pub struct Outcome {
    /// In the order of their offsets.
    pub differences: Vec<Difference>,
    /// Further differences, which were only counted.
    pub more: u64,
    /// Replicas that are wrong or may be wrong in those differences.
    pub more_odd: BTreeSet<NodeId>,
    /// Records of compacted topics that a replica lacks, although no later one up to the end replaces them.
    pub removed: Vec<Difference>,
    /// As `more` and `more_odd`, for `removed`.
    pub more_removed: (u64, BTreeSet<NodeId>),
    /// Tombstones and markers that a replica lacks. [`Endings::lost`] tells which have not expired.
    pub endings: Endings,
    /// Missing records that were not checked, because too many keys were missing at a time.
    pub unfollowed: u64,
    /// Where the comparison had to stop because no replica is readable, and why.
    pub stopped: Option<(Offset, String)>,
    /// The first undamaged batch whose records were needed and could not be read, and why.
    pub unread: Option<(Offset, String)>,
    pub(crate) search: Search,
}

/// Compares a range of offsets. Call [`Comparer::wanted`], read what it says, pass it to [`Comparer::add`], and so on until
/// nothing is wanted.
#[derive(Clone, Debug)]
pub struct Comparer {
    logs: BTreeMap<NodeId, Log>,
    /// Offsets below are compared or left out, even if a batch reaches back there.
    from: Offset,
    end: Offset,
    /// The end before it was extended. Records that are missing above it may have been replaced since.
    first_end: Offset,
    search: Search,
    cleanup: Cleanup,
    read: ReadRecords,
    findings: Findings,
    removed: Removed,
    stopped: Option<(Offset, String)>,
    unread: Option<(Offset, String)>,
}

impl Comparer {
    /// Compares these replicas from offset `from` up to `end` (exclusive).
    pub fn new(
        replicas: impl IntoIterator<Item = NodeId>,
        (from, end): (Offset, Offset),
        cleanup: Cleanup,
        read: ReadRecords,
    ) -> Comparer {
        let logs = replicas.into_iter().map(|it| (it, Log::from(from))).collect();
        let (findings, removed, stopped, unread, search) = Default::default();
        let first_end = end;
        Comparer {
            logs,
            from,
            end,
            first_end,
            search,
            cleanup,
            read,
            findings,
            removed,
            stopped,
            unread,
        }
    }

    /// Reads one replica for a search.
    pub(crate) fn searching(
        replica: NodeId,
        range: (Offset, Offset),
        search: Search,
        read: ReadRecords,
    ) -> Comparer {
        Comparer { search, ..Comparer::new([replica], range, Cleanup::Compact, read) }
    }

    /// The replicas to read now, each with the first offset. A replica is left out if `enough_bytes` of its records are
    /// waiting for the others. Empty at the end.
    pub fn wanted(&self, enough_bytes: usize) -> Vec<(NodeId, Offset)> {
        let Some(lowest) = self.lowest() else { return Vec::new() };
        let wanted =
            self.unfinished().filter(|(_, log)| log.next == lowest || log.bytes < enough_bytes);
        wanted.map(|(replica, log)| (replica, log.next)).collect()
    }

    /// The offset up to which everything is compared.
    pub fn position(&self) -> Offset {
        self.lowest().unwrap_or(self.end)
    }

    /// The offset up to which all replicas are identical. `None` if a difference is known or possible.
    pub fn identical_up_to(&self) -> Option<Offset> {
        let is_identical = self.findings.all.is_empty()
            && self.removed.is_empty()
            && self.stopped.is_none()
            && self.unread.is_none();
        is_identical.then_some(self.from)
    }

    /// Adds the records of a response as they are. False if there is no progress: the broker returned nothing, or not even
    /// one whole batch.
    pub fn add(&mut self, replica: NodeId, bytes: Bytes) -> bool {
        let Some(log) = self.logs.get_mut(&replica) else { return false };
        let before = log.next;
        // Only compaction changes a batch. Without compaction, a segment has kept records after its end, which readers
        // sometimes get.
        if log.contradicts(&bytes) && self.cleanup == Cleanup::Delete {
            log.damaged("it has two different batches there, in two segments".to_owned());
        } else {
            log.add(bytes, self.end);
        }
        let has_moved = log.next > before || log.is_stuck();
        self.compare();
        has_moved
    }

    /// The broker cannot read this replica at the offset that is wanted.
    pub fn unreadable(&mut self, replica: NodeId, why: String) {
        if let Some(log) = self.logs.get_mut(&replica) {
            log.damaged(why);
        }
        self.compare();
    }

    /// The replica has no records from the requested offset up to this one (exclusive).
    pub fn nothing_before(&mut self, replica: NodeId, offset: Offset) {
        if let Some(log) = self.logs.get_mut(&replica) {
            log.next = log.next.max(offset.min(self.end));
        }
        self.compare();
    }

    /// Continues without a replica.
    pub fn leave_out(&mut self, replica: NodeId) {
        self.logs.remove(&replica);
        self.removed.leave_out(replica);
        self.compare();
    }

    /// Leaves out all offsets below this one: a replica has deleted them meanwhile.
    pub fn skip_to(&mut self, offset: Offset) {
        self.advance(offset);
        self.compare();
    }

    fn advance(&mut self, offset: Offset) {
        self.from = self.from.max(offset);
        for log in self.logs.values_mut() {
            log.skip_to(offset);
        }
    }

    /// True if only later records can tell whether compaction removed what a replica lacks.
    pub fn needs_later_records(&self) -> bool {
        !self.removed.is_empty() && self.stopped.is_none()
    }

    /// Compares up to a later offset.
    pub fn extend(&mut self, end: Offset) {
        self.end = self.end.max(end);
    }

    /// The differences.
    pub fn finish(self) -> Outcome {
        let replicas: BTreeSet<NodeId> = self.logs.keys().copied().collect();
        let unfollowed = self.removed.unfollowed;
        let (removed, endings) = self.removed.finish(replicas, self.first_end);
        Outcome {
            endings,
            search: self.search,
            differences: self.findings.all,
            more: self.findings.more,
            more_odd: self.findings.more_odd,
            more_removed: (removed.more, removed.more_odd),
            removed: removed.all,
            unfollowed,
            stopped: self.stopped,
            unread: self.unread,
        }
    }

    /// The replicas that have more to read.
    fn unfinished(&self) -> impl Iterator<Item = (NodeId, &Log)> {
        let logs = self.logs.iter().map(|(replica, log)| (*replica, log));
        logs.filter(|(_, log)| log.next < self.end && !log.is_stuck())
    }

    fn lowest(&self) -> Option<Offset> {
        self.unfinished().map(|(_, log)| log.next).min()
    }

    /// Compares everything that all replicas cover.
    fn compare(&mut self) {
        let first = |log: &Log| log.parts.front().map(|it| it.first);
        while let Some(low) = self.logs.values().filter_map(first).min() {
            let (low, covered) = (low.max(self.from), self.position());
            if low >= covered {
                return;
            }
            if self.take_copies() {
                continue;
            }
            // One batch at a time: those of two leaders may never end at the same offset.
            let fronts = self.logs.values().filter_map(|log| log.parts.front());
            let batches = fronts.filter(|it| it.first <= low && !it.is_damaged());
            let high = batches.map(|it| it.last).fold(low, Offset::max);
            self.compare_range(low, high.min(covered - 1));
        }
    }

    /// Removes the first batch of all replicas if it is the same everywhere.
    fn take_copies(&mut self) -> bool {
        let mut fronts = self.logs.values().map(|log| log.parts.front());
        let Some(Some(first)) = fronts.next() else { return false };
        if first.is_damaged() || !fronts.all(|it| it.is_some_and(|it| it.is_copy_of(first))) {
            return false;
        }
        let (low, high) = (first.first, first.last);
        let Stored::Batch(batch) = &first.stored else {
            if !self.removed.is_empty() || self.search.needs_records() {
                self.not_read(low, OLD_FORMAT.to_owned());
            }
            self.advance(high + 1);
            return true;
        };
        for replica in self.logs.keys() {
            self.removed.produced(*replica, batch.header.producer_id);
        }
        if let Err(why) = self.search.add(batch, self.from, self.read) {
            self.not_read(low, why);
        } else if !self.removed.is_empty() {
            match entries(batch, self.read) {
                Ok(entries) => {
                    for (offset, entry) in entries {
                        for replica in self.logs.keys() {
                            self.removed.replaced(*replica, offset, &entry);
                        }
                        self.removed.excused(self.logs.keys().copied(), offset, &entry);
                    }
                }
                Err(why) => self.not_read(low, why),
            }
        }
        self.advance(high + 1);
        true
    }

    /// The records of a batch are unknown. They may replace all that are missing.
    fn not_read(&mut self, at: Offset, why: String) {
        self.unread.get_or_insert((at, why));
        self.removed.clear();
    }

    fn compare_range(&mut self, low: Offset, high: Offset) {
        let mut contents = BTreeMap::new();
        let mut unread = None;
        for (replica, log) in &self.logs {
            let of_replica: &mut Contents = contents.entry(*replica).or_default();
            for part in log.parts.iter().take_while(|it| it.first <= high) {
                unread = unread.or(of_replica.add(part, &(low..=high), self.read).err());
            }
        }
        self.advance(high + 1);
        let damage: BTreeMap<NodeId, Held> = contents
            .iter()
            .filter_map(|(replica, it)| Some((*replica, Held::Damaged(it.damaged.clone()?.1))))
            .collect();
        if let Some(why) = unread {
            if !damage.is_empty() {
                self.findings.add(Difference { first: low, last: high, copies: damage });
            }
            return self.not_read(low, why);
        }
        let offsets: BTreeSet<Offset> =
            contents.values().flat_map(|it| it.entries.keys().copied()).collect();
        for offset in &offsets {
            self.compare_offset(*offset, &contents);
        }
        if offsets.is_empty() && !damage.is_empty() {
            self.damaged_in_hole(low, damage);
        }
    }

    /// Replicas are damaged where no other one has records.
    fn damaged_in_hole(&mut self, first: Offset, mut copies: BTreeMap<NodeId, Held>) {
        let (damaged, others): (Vec<_>, Vec<_>) =
            self.logs.iter().partition(|(replica, _)| copies.contains_key(replica));
        let next = others.iter().map(|(_, log)| log.parts.front().map_or(log.next, |it| it.first));
        // The records after the damage may be the only copy of what the others lack.
        let ends = damaged.iter().filter_map(|(_, log)| log.after_damage);
        // A wrong checksum needs no other replica to show it. Anything else may be a future format.
        let alone = (ends.clone().count() == self.logs.len()).then_some(self.end);
        let Some(next) = next.min().or(alone) else {
            let reasons = copies.iter().filter_map(|(replica, held)| match held {
                Held::Damaged(why) => Some(format!("broker {replica}: {why}")),
                _ => None,
            });
            let reasons: Vec<String> = reasons.collect();
            return self
                .stop(first, format!("no replica is readable there ({})", reasons.join("; ")));
        };
        // A header that ends before the damage is wrong, or was read for an earlier offset.
        let next = ends.filter(|it| *it > first).fold(next, Offset::min).max(self.from);
        if self.cleanup == Cleanup::Delete {
            copies.extend(others.iter().map(|(replica, _)| (**replica, Held::Nothing)));
        }
        self.findings.add(Difference { first, last: next - 1, copies });
        self.advance(next);
    }

    fn stop(&mut self, at: Offset, why: String) {
        self.stopped.get_or_insert((at, why));
        self.end = at;
        self.logs.values_mut().for_each(|log| *log = Log::from(at));
    }

    fn compare_offset(&mut self, offset: Offset, contents: &BTreeMap<NodeId, Contents>) {
        let mut copies = BTreeMap::new();
        let mut versions: Vec<&Entry> = Vec::new();
        for (replica, of_replica) in contents {
            let held = if let Some(entry) = of_replica.entries.get(&offset) {
                let known = versions.iter().position(|it| it.digest == entry.digest);
                let version = known.unwrap_or(versions.len());
                if known.is_none() {
                    versions.push(entry);
                }
                self.removed.replaced(*replica, offset, entry);
                if let Some(producer) = entry.transaction {
                    self.removed.produced(*replica, producer);
                }
                Held::Records { version, epoch: entry.epoch }
            } else if let Some((_, why)) = of_replica.damaged.as_ref().filter(|it| it.0 <= offset) {
                Held::Damaged(why.clone())
            } else {
                Held::Nothing
            };
            copies.insert(*replica, held);
        }
        let may_be_compacted = match self.cleanup {
            Cleanup::Delete => false,
            Cleanup::Compact => true,
            Cleanup::Unknown => versions.iter().all(|it| it.key.is_some() || it.marker.is_some()),
        };
        if may_be_compacted {
            for entry in &versions {
                self.removed.excused(contents.keys().copied(), offset, entry);
            }
            let is_lacking = copies.values().any(|it| *it == Held::Nothing);
            for (replica, _) in copies.iter().filter(|(_, it)| matches!(it, Held::Damaged(_))) {
                // Its cleaner may have seen these records before they were damaged.
                versions.iter().for_each(|entry| self.removed.replaced(*replica, offset, entry));
                if is_lacking {
                    self.removed.damaged(*replica, offset);
                }
            }
            copies.retain(|replica, held| {
                let is_there = *held != Held::Nothing;
                if let Some(entry) = versions.first().filter(|_| !is_there) {
                    self.removed.add(*replica, offset, entry);
                }
                is_there
            });
        }
        let mut all = copies.values();
        let first = all.next();
        if all.any(|it| Some(it) != first) {
            self.findings.add(Difference { first: offset, last: offset, copies });
        }
    }
}

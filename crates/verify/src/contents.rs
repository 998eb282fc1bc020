//! The records of batches that are not the same bytes on all replicas.

use crate::log::{OLD_FORMAT, Part, Stored};
use quorate_base::{Epoch, Offset};
use quorate_protocol::batch::{Batch, Record, Records};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::RangeInclusive;

/// Decompresses a batch. This crate has no codecs. It fails for batches that would need too much memory.
pub type ReadRecords = fn(&Batch) -> Result<Records, String>;

/// Set in batches whose records all have the time at which the broker got them.
const LOG_APPEND_TIME_BIT: i16 = 1 << 3;

/// Set in batches whose first time is the one from which a cleaner may remove their tombstones or marker.
const DELETE_HORIZON_BIT: i16 = 1 << 6;

/// What a record tells about when a cleaner may remove it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Age {
    pub(crate) written_ms: i64,
    /// A producer has set that time, not a broker.
    pub(crate) is_claimed: bool,
    /// The delete horizon of its batch. The largest possible time if the cleaner has set none.
    pub(crate) horizon_ms: i64,
}

/// What is compared of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    /// A digest of everything that compaction keeps.
    pub(crate) digest: u64,
    pub(crate) epoch: Epoch,
    pub(crate) key: Option<u64>,
    /// It deletes its key from a compacted topic.
    pub(crate) is_tombstone: bool,
    /// The producer whose transaction it belongs to.
    pub(crate) transaction: Option<i64>,
    pub(crate) marker: Option<Marker>,
    pub(crate) age: Age,
}

/// The end of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Marker {
    Abort,
    /// A commit, or another control record.
    Other,
}

/// The records of a replica in a range of offsets.
#[derive(Clone, Default, Debug)]
pub(crate) struct Contents {
    pub(crate) entries: BTreeMap<Offset, Entry>,
    /// Where the first damage is, and why.
    pub(crate) damaged: Option<(Offset, String)>,
}

impl Contents {
    /// Adds what a part has at these offsets. Fails if the records cannot be read although the checksum is right. That is
    /// not damage: a producer wrote them that way.
    pub(crate) fn add(
        &mut self,
        part: &Part,
        offsets: &RangeInclusive<Offset>,
        read: ReadRecords,
    ) -> Result<(), String> {
        match &part.stored {
            Stored::Batch(batch) => {
                let all = entries(batch, read)?.into_iter();
                self.entries.extend(all.filter(|(offset, _)| offsets.contains(offset)));
            }
            Stored::Old(_) => return Err(OLD_FORMAT.to_owned()),
            Stored::Damage(why) => self.damaged = Some((part.first, why.clone())),
        }
        Ok(())
    }
}

/// The records of a batch by offset.
pub(crate) fn entries(batch: &Batch, read: ReadRecords) -> Result<Vec<(Offset, Entry)>, String> {
    let entry = |record: Record| (record.offset, entry(batch, &record));
    let records = read(batch)?.map(|record| record.map(entry));
    records.collect::<Result<_, _>>().map_err(|error| error.kind.to_string())
}

fn entry(batch: &Batch, record: &Record) -> Entry {
    let header = &batch.header;
    let is_control = batch.is_control();
    // Compaction writes batches again, and the differences between their records' times mean nothing then.
    let has_append_time = header.attributes & LOG_APPEND_TIME_BIT != 0;
    let time = if has_append_time { header.max_timestamp } else { record.timestamp };
    let producer = (header.producer_id, header.producer_epoch);
    let headers: Vec<_> = record.headers.iter().map(|(name, value)| (text(name), value)).collect();
    let content = (&record.key, &record.value, headers);
    let transactional = header.is_transactional();
    let marker = is_control.then_some(match record.key.as_deref() {
        // A version and the type.
        Some([_, _, 0, 0, ..]) => Marker::Abort,
        _ => Marker::Other,
    });
    let has_horizon = header.attributes & DELETE_HORIZON_BIT != 0;
    let horizon_ms = if has_horizon { header.base_timestamp } else { i64::MAX };
    Entry {
        age: Age { written_ms: time, is_claimed: !has_append_time && !is_control, horizon_ms },
        digest: digest(&(content, time, producer, transactional, is_control)),
        epoch: header.partition_leader_epoch,
        key: record.key.as_ref().filter(|_| !is_control).map(digest),
        is_tombstone: !is_control && record.value.is_none(),
        transaction: transactional.then_some(header.producer_id),
        marker,
    }
}

/// What compaction keeps of a header's name. It replaces bytes that are not UTF-8, and decoders differ in how many replacement
/// characters they write.
fn text(name: &[u8]) -> Vec<char> {
    let mut chars: Vec<char> = String::from_utf8_lossy(name).chars().collect();
    chars.dedup_by(|a, b| a == b && *a == char::REPLACEMENT_CHARACTER);
    chars
}

fn digest(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

//! A model of Kafka's log: batches, transactions, and what the cleaner does to them.

use bytes::{BufMut, Bytes};
use quorate_protocol::batch::{BatchProducer, TopicRecord, encode_topic_batch, with_position};
use std::collections::{BTreeMap, BTreeSet};

/// The time between two offsets.
pub const STEP_MS: i64 = 10;

#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Record {
    pub offset: i64,
    pub key: u8,
    pub is_tombstone: bool,
}

#[derive(Clone, PartialEq, Debug)]
pub struct Stored {
    pub first: i64,
    pub last: i64,
    /// 0 has no transactions.
    pub producer: i64,
    /// A marker has none.
    pub records: Vec<Record>,
    pub is_marker: bool,
    /// Its transaction is aborted. Brokers know that from an index.
    pub is_aborted: bool,
    pub horizon_ms: Option<i64>,
}

/// Appends a batch with these keys; true deletes the key.
pub fn produce(log: &mut Vec<Stored>, producer: i64, keys: &[(u8, bool)]) {
    let first = log.last().map_or(0, |it| it.last + 1);
    let record = |(offset, &(key, is_tombstone))| Record { offset, key, is_tombstone };
    let records: Vec<Record> = (first..).zip(keys).map(record).collect();
    let last = records.last().map_or(first, |it| it.offset);
    let (is_marker, is_aborted, horizon_ms) = (keys.is_empty(), false, None);
    log.push(Stored { first, last, producer, records, is_marker, is_aborted, horizon_ms });
}

/// Ends a producer's transaction. It may have no records in this partition.
pub fn end(log: &mut Vec<Stored>, producer: i64, aborts: bool) {
    let own = log.iter_mut().rev().filter(|it| it.producer == producer);
    own.take_while(|it| !it.is_marker).for_each(|it| it.is_aborted = aborts);
    produce(log, producer, &[]);
    log.last_mut().unwrap().is_aborted = aborts;
}

/// The first offset of the oldest open transaction, or the end.
pub fn last_stable(log: &[Stored]) -> i64 {
    let mut open = BTreeMap::new();
    for it in log.iter().filter(|it| it.producer != 0) {
        if it.is_marker {
            open.remove(&it.producer);
        } else {
            open.entry(it.producer).or_insert(it.first);
        }
    }
    open.into_values().min().unwrap_or(log.last().map_or(0, |it| it.last + 1))
}

/// The last record of each key that is not aborted.
pub fn latest<'a>(log: impl IntoIterator<Item = &'a Stored>) -> BTreeMap<u8, Record> {
    let kept = log.into_iter().filter(|it| !it.is_aborted);
    kept.flat_map(|it| &it.records).map(|it| (it.key, *it)).collect()
}

/// One round of the cleaner below `end`. It first gives tombstones and markers without records a horizon, and removes them in a
/// round after that time. It keeps the header of each producer's last batch.
pub fn clean(log: &mut Vec<Stored>, end: i64, now_ms: i64, retention_ms: i64) {
    let latest = latest(log.iter().filter(|it| it.last < end));
    let data = log.iter().filter(|it| it.producer != 0 && !it.is_marker);
    let newest: BTreeMap<i64, i64> = data.map(|it| (it.producer, it.first)).collect();
    let mut open = BTreeSet::new();
    log.retain_mut(|batch| {
        if batch.last >= end {
            return true;
        }
        let has_expired = batch.horizon_ms.is_some_and(|it| it <= now_ms);
        let (stays, expires) = if batch.is_marker {
            let has_records = open.remove(&batch.producer);
            (has_records || !has_expired, !has_records)
        } else {
            open.insert(batch.producer);
            batch
                .records
                .retain(|it| latest.get(&it.key) == Some(it) && !(it.is_tombstone && has_expired));
            let is_newest = newest.get(&batch.producer) == Some(&batch.first);
            (is_newest || !batch.records.is_empty(), batch.records.iter().any(|it| it.is_tombstone))
        };
        batch.horizon_ms = batch.horizon_ms.or(expires.then_some(now_ms + retention_ms));
        stays
    });
}

impl Stored {
    pub fn written_ms(&self) -> i64 {
        self.first * STEP_MS
    }

    pub fn encode(&self) -> Bytes {
        let base_ms = self.horizon_ms.unwrap_or(self.written_ms());
        let mut records = Vec::new();
        let mut put = |offset: i64, key: &[u8], value: Option<&[u8]>| {
            let mut record = vec![0];
            put_varint(&mut record, self.written_ms() - base_ms);
            put_varint(&mut record, offset - self.first);
            put_field(&mut record, Some(key));
            put_field(&mut record, value);
            record.push(0);
            put_field(&mut records, Some(&record));
        };
        for it in &self.records {
            put(it.offset, &[it.key], (!it.is_tombstone).then_some(&it.offset.to_be_bytes()));
        }
        if self.is_marker {
            put(self.first, &[0, 0, 0, u8::from(!self.is_aborted)], Some(&[0; 6]));
        }
        let attributes = i16::from(self.is_marker) << 5 | i16::from(self.horizon_ms.is_some()) << 6;
        let is_transactional = self.producer != 0;
        let producer =
            BatchProducer { id: self.producer, epoch: 0, base_sequence: 0, is_transactional };
        let time = [TopicRecord { timestamp_ms: base_ms, ..Default::default() }];
        let batch = encode_topic_batch(&time, &records, attributes, Some(producer));
        let mut bytes = with_position(&batch, self.first, 1).to_vec();
        // A cleaned batch has fewer records than offsets.
        (&mut bytes[23..]).put_i32((self.last - self.first) as i32);
        (&mut bytes[57..]).put_i32(self.records.len() as i32 + i32::from(self.is_marker));
        let crc = crc32c::crc32c(&bytes[21..]);
        (&mut bytes[17..]).put_u32(crc);
        bytes.into()
    }
}

fn put_field(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    put_varint(out, bytes.map_or(-1, |it| it.len() as i64));
    out.extend(bytes.unwrap_or_default());
}

fn put_varint(out: &mut Vec<u8>, value: i64) {
    let mut rest = ((value << 1) ^ (value >> 63)).cast_unsigned();
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

//! Batches as producers write them: records with keys and headers, perhaps compressed.

use super::encode::{put_header, put_varint, with_crc};
use super::{BatchHeader, HEADER_LEN, LENGTH_PREFIX_LEN, TRANSACTIONAL_BIT};
use bytes::{BufMut, Bytes, BytesMut};

/// A record for a topic.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct TopicRecord {
    /// The key for compaction. Most clients also choose the partition by it.
    pub key: Option<Bytes>,
    /// `None` deletes the key from a compacted topic.
    pub value: Option<Bytes>,
    /// Names and values.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
    /// Milliseconds since the Unix epoch.
    pub timestamp_ms: i64,
}

/// Identifies a batch, so that the broker stores it once and in order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchProducer {
    /// Assigned by the cluster.
    pub id: i64,
    /// Producers with the same id and a lower epoch are fenced.
    pub epoch: i16,
    /// Number of the batch's first record among all of this producer and partition.
    pub base_sequence: i32,
    /// Whether the batch belongs to a transaction.
    pub is_transactional: bool,
}

/// The records of a batch without its header: this part of a batch may be compressed.
pub fn encode_topic_records(records: &[TopicRecord]) -> Bytes {
    let base_timestamp = records.first().map_or(0, |record| record.timestamp_ms);
    let (mut out, mut body) = (BytesMut::new(), BytesMut::new());
    for (i, record) in records.iter().enumerate() {
        body.clear();
        body.put_i8(0);
        put_varint(&mut body, record.timestamp_ms.wrapping_sub(base_timestamp));
        put_varint(&mut body, i as i64);
        put_nullable(&mut body, record.key.as_ref());
        put_nullable(&mut body, record.value.as_ref());
        put_varint(&mut body, record.headers.len() as i64);
        for (name, value) in &record.headers {
            put_nullable(&mut body, Some(name));
            put_nullable(&mut body, value.as_ref());
        }
        put_varint(&mut out, body.len() as i64);
        out.put_slice(&body);
    }
    out.freeze()
}

fn put_nullable(out: &mut BytesMut, bytes: Option<&Bytes>) {
    put_varint(out, bytes.map_or(-1, |bytes| bytes.len() as i64));
    out.put_slice(bytes.map_or(&[], |bytes| bytes));
}

/// A batch to produce, of at least one record. `encoded` is [`encode_topic_records`] of `records`, compressed by the codec
/// with the number `codec` (0: not compressed).
pub fn encode_topic_batch(
    records: &[TopicRecord],
    encoded: &[u8],
    codec: i16,
    producer: Option<BatchProducer>,
) -> Bytes {
    assert!(!records.is_empty(), "a batch has at least one record");
    let count = i32::try_from(records.len()).expect("a record takes bytes, so the count fits");
    let total = HEADER_LEN + encoded.len();
    let length = i32::try_from(total - LENGTH_PREFIX_LEN).expect("a batch is below 2 GiB");
    let is_transactional = producer.is_some_and(|it| it.is_transactional);
    let mut out = BytesMut::with_capacity(total);
    let header = BatchHeader {
        base_offset: 0,
        length,
        partition_leader_epoch: -1,
        crc: 0,
        attributes: codec | if is_transactional { TRANSACTIONAL_BIT } else { 0 },
        last_offset_delta: count - 1,
        base_timestamp: records[0].timestamp_ms,
        max_timestamp: records.iter().map(|it| it.timestamp_ms).max().unwrap_or_default(),
        producer_id: producer.map_or(-1, |it| it.id),
        producer_epoch: producer.map_or(-1, |it| it.epoch),
        base_sequence: producer.map_or(-1, |it| it.base_sequence),
        record_count: count,
    };
    put_header(&mut out, &header);
    out.put_slice(encoded);
    with_crc(out)
}

#[cfg(test)]
mod tests {
    use super::super::topic_batches;
    use super::*;

    #[test]
    fn records_are_read_as_they_were_written() {
        let written = [
            TopicRecord {
                key: Some("k".into()),
                value: Some("v".into()),
                headers: vec![("a".into(), None), ("b".into(), Some("c".into()))],
                timestamp_ms: 1000,
            },
            TopicRecord { timestamp_ms: 900, ..Default::default() },
        ];
        let producer = BatchProducer { id: 7, epoch: 1, base_sequence: 3, is_transactional: true };
        let encoded = encode_topic_records(&written);
        let bytes = encode_topic_batch(&written, &encoded, 0, Some(producer));
        let batch = topic_batches(bytes).next().unwrap().unwrap();
        batch.verify().unwrap();
        assert_eq!((batch.header.producer_id, batch.header.base_sequence), (7, 3));
        let read: Vec<_> = batch.records().map(|record| record.unwrap()).collect();
        assert_eq!(read.iter().map(|it| it.offset).collect::<Vec<_>>(), [0, 1]);
        let read = read.into_iter().map(|it| TopicRecord {
            key: it.key,
            value: it.value,
            headers: it.headers,
            timestamp_ms: it.timestamp,
        });
        assert_eq!(read.collect::<Vec<_>>(), written);
    }
}

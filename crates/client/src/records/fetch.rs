use super::Compression;
use crate::{Brokers, ClientError, TopicPartition};
use bytes::Bytes;
use quorate_base::{NodeId, Offset};
use quorate_protocol::batch::{Batch, BatchError, BatchErrorKind, Record, Records, topic_batches};
use quorate_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use quorate_protocol::messages::fetch_response::PartitionData;
use quorate_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use quorate_protocol::messages::{FetchRequest, ListOffsetsRequest};
use std::collections::BTreeSet;
use std::time::Duration;

/// Which records of transactions a fetch returns (`isolation.level`).
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Isolation {
    /// All records, including those of open and aborted transactions.
    #[default]
    ReadUncommitted = 0,
    /// Records of committed transactions only.
    ReadCommitted = 1,
}

/// A position in a partition whose offset is not known yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OffsetAt {
    /// The first remaining record.
    Start,
    /// After the last readable record.
    End,
    /// The first record with this timestamp or a later one, in milliseconds since the Unix epoch.
    Timestamp(i64),
}

/// Options of a fetch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FetchOptions {
    /// Which records of transactions are returned.
    pub isolation: Isolation,
    /// Bytes after which the response ends. The first batch is returned whole in any case.
    pub max_bytes: i32,
    /// How long the broker waits for the first record.
    pub max_wait: Duration,
    /// The replica to read from; `None` for the leader.
    pub replica: Option<NodeId>,
}

impl Default for FetchOptions {
    fn default() -> FetchOptions {
        FetchOptions {
            isolation: Isolation::default(),
            max_bytes: 1024 * 1024,
            max_wait: Duration::from_millis(500),
            replica: None,
        }
    }
}

/// The result of a fetch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchedRecords {
    /// The records in the order of their offsets, which may have gaps.
    pub records: Vec<Record>,
    /// The offset of the next fetch.
    pub next_offset: Offset,
    /// The high watermark, as this replica knows it.
    pub high_watermark: Offset,
    /// Offset of the oldest remaining record.
    pub log_start: Offset,
}

impl Brokers {
    /// Fetches records from `offset` on.
    pub fn fetch(
        &mut self,
        partition: &TopicPartition,
        offset: Offset,
        options: &FetchOptions,
    ) -> Result<FetchedRecords, ClientError> {
        let leader = self.leader(partition)?;
        let request = FetchRequest {
            max_wait_ms: i32::try_from(options.max_wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: options.max_bytes,
            isolation_level: options.isolation as i8,
            topics: vec![FetchTopic {
                topic: partition.0.as_str().into(),
                topic_id: leader.topic_id,
                partitions: vec![FetchPartition {
                    partition: partition.1,
                    fetch_offset: offset,
                    partition_max_bytes: options.max_bytes,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let what = || format!("fetch partition {} of {} from {offset}", partition.1, partition.0);
        let fetched = self
            .call(options.replica.unwrap_or(leader.broker), request, i16::MAX)
            .and_then(|response| {
                ClientError::check(what, response.error_code, None)?;
                let found = response.responses.into_iter().flat_map(|it| it.partitions).next();
                let found = found.unwrap_or_default();
                ClientError::check(what, found.error_code, None)?;
                Ok(found)
            })
            .inspect_err(|_| self.forget_leader(partition))?;
        let bytes_max = self.options().response_max_bytes;
        read(fetched, offset, options.isolation, bytes_max)
            .map_err(|error| ClientError::Unexpected(format!("{}: {error}", what())))
    }

    /// The offset of a position.
    pub fn offset(
        &mut self,
        partition: &TopicPartition,
        at: OffsetAt,
        isolation: Isolation,
    ) -> Result<Option<Offset>, ClientError> {
        let leader = self.leader(partition)?;
        let timestamp = match at {
            OffsetAt::Start => -2,
            OffsetAt::End => -1,
            OffsetAt::Timestamp(ms) => ms,
        };
        let request = ListOffsetsRequest {
            replica_id: -1,
            isolation_level: isolation as i8,
            topics: vec![ListOffsetsTopic {
                name: partition.0.as_str().into(),
                partitions: vec![ListOffsetsPartition {
                    partition_index: partition.1,
                    timestamp,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let found = self.call(leader.broker, request, i16::MAX).and_then(|response| {
            let found = response.topics.into_iter().flat_map(|it| it.partitions).next();
            let found = found.unwrap_or_default();
            let what = || format!("{at:?} of partition {} of {}", partition.1, partition.0);
            ClientError::check(what, found.error_code, None)?;
            Ok(found.offset)
        });
        let found = found.inspect_err(|_| self.forget_leader(partition))?;
        Ok(Some(found).filter(|offset| *offset >= 0))
    }
}

/// The records of a response from `offset` on. Each batch may decompress to `bytes_max`, so this leaves the batches after about that
/// much memory to the next fetch.
fn read(
    fetched: PartitionData,
    offset: Offset,
    isolation: Isolation,
    bytes_max: usize,
) -> Result<FetchedRecords, String> {
    let mut aborted = fetched.aborted_transactions.unwrap_or_default();
    aborted.sort_by_key(|it| std::cmp::Reverse(it.first_offset));
    // Producers whose transaction at this position was aborted.
    let mut aborting = BTreeSet::new();
    let (mut records, mut next_offset) = (Vec::new(), offset);
    let mut memory = 0;
    for batch in topic_batches(fetched.records.unwrap_or_default()) {
        if memory >= bytes_max && next_offset > offset {
            break;
        }
        let batch = match batch {
            Ok(batch) => batch,
            // The response ends inside this batch.
            Err(BatchError { kind: BatchErrorKind::Truncated { .. }, .. }) => break,
            Err(error) => return Err(error.to_string()),
        };
        batch.check_crc().map_err(|error| error.to_string())?;
        next_offset = next_offset.max(batch.header.end_offset());
        while let Some(next) = aborted.pop_if(|it| it.first_offset <= batch.last_offset()) {
            aborting.insert(next.producer_id);
        }
        if batch.is_control() {
            // The end of a transaction.
            aborting.remove(&batch.header.producer_id);
        } else if isolation == Isolation::ReadUncommitted
            || !batch.header.is_transactional()
            || !aborting.contains(&batch.header.producer_id)
        {
            for record in decompress(&batch, bytes_max)? {
                let record = record.map_err(|error| error.to_string())?;
                memory += memory_of(&record);
                if record.offset >= offset {
                    records.push(record);
                }
            }
        }
    }
    let (high_watermark, log_start) = (fetched.high_watermark, fetched.log_start_offset);
    Ok(FetchedRecords { records, next_offset, high_watermark, log_start })
}

/// With its share of the decompressed batch.
fn memory_of(record: &Record) -> usize {
    let of = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter().map(|it| size_of_val(it) + it.0.len() + of(&it.1));
    size_of::<Record>() + of(&record.key) + of(&record.value) + headers.sum::<usize>()
}

/// The records of a batch, decompressed if necessary. A batch that needs more than `bytes_max` is an error.
pub fn decompress(batch: &Batch, bytes_max: usize) -> Result<Records, String> {
    let codec = Compression::of_batch(batch.header.attributes);
    let codec = codec.ok_or_else(|| {
        format!("the codec of the batch at offset {} is unknown", batch.base_offset())
    })?;
    let records = codec.decompress(&batch.record_bytes(), bytes_max).map_err(|error| {
        format!("the batch at offset {} cannot be decompressed: {error}", batch.base_offset())
    })?;
    Ok(batch.decompressed_records(records))
}

#[cfg(test)]
#[test]
fn compressed_batches_share_one_limit() {
    use quorate_protocol::batch::{
        TopicRecord, encode_topic_batch, encode_topic_records, with_position,
    };
    let value = Some(vec![0; 600_000].into());
    let one = [TopicRecord { key: None, value, headers: Vec::new(), timestamp_ms: 0 }];
    let packed = Compression::Gzip.compress(&encode_topic_records(&one)).unwrap();
    let batch = encode_topic_batch(&one, &packed, Compression::Gzip.codec(), None);
    let all = Vec::from_iter((0..10).flat_map(|offset| with_position(&batch, offset, 0)));
    let fetched = PartitionData { records: Some(all.into()), ..Default::default() };
    let found = read(fetched, 0, Isolation::ReadUncommitted, 1 << 20).unwrap();
    assert_eq!((found.records.len(), found.next_offset), (2, 2));
}

//! The balancer's internal topics: `__quorate_operations`, with one compacted partition, and the topics for load
//! history and comparison results.

mod coordinators;
mod history;
mod owner;
mod reader;
mod shared;
mod writer;

pub use history::HistoryTopic;
pub use owner::OwnerWriter;
pub use reader::TopicReader;
pub use shared::SharedTopic;
pub use writer::TopicWriter;

use crate::clock::wall_ms;
use crate::known_brokers::connect;
use quorate_base::Uuid;
use quorate_client::records::TopicRecord;
use quorate_client::{Brokers, ClientError, NewTopic};
use quorate_operations::{Failure, OPERATIONS_TOPIC as TOPIC, Record};
use quorate_protocol::ErrorCode;
use quorate_protocol::messages::metadata_response::MetadataResponseTopic;
use quorate_protocol::messages::{MetadataRequest, metadata_request};
use std::time::{Duration, Instant};

/// The time between two attempts, after a temporary error of Kafka.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Keys and values in one batch, before compression. Kafka accepts 1 MB unless it is configured otherwise.
const BATCH_BYTES: usize = 256 * 1024;
/// `max.message.bytes` of the topic. The owner's record names each throttled topic.
const RECORD_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Three replicas are enough to lose any one broker.
pub(crate) const REPLICAS_MAX: usize = 3;

/// `min.insync.replicas` for a topic of the balancer with this many replicas. The topic stays writable while one broker is offline.
pub(crate) fn min_in_sync_of(replicas: usize) -> usize {
    if replicas >= REPLICAS_MAX { 2 } else { 1 }
}

fn partition() -> (String, i32) {
    (TOPIC.to_owned(), 0)
}

/// A topic's metadata, from any broker. The error code in it says whether the topic exists.
fn metadata(brokers: &Brokers, name: &str) -> Result<Option<MetadataResponseTopic>, ClientError> {
    let topic =
        metadata_request::MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    Ok(brokers.call_any(request)?.topics.into_iter().next())
}

/// The id of a topic. `None`: it does not exist.
fn topic_id(brokers: &Brokers, name: &str) -> Result<Option<Uuid>, ClientError> {
    let topic = metadata(brokers, name)?.unwrap_or_default();
    if topic.error_code == ErrorCode::UnknownTopicOrPartition.code() {
        return Ok(None);
    }
    ClientError::check(|| format!("metadata of topic {name}"), topic.error_code, None)?;
    Ok(Some(topic.topic_id))
}

fn exists(brokers: &Brokers, name: &str) -> Result<bool, ClientError> {
    Ok(topic_id(brokers, name)?.is_some())
}

/// Creates the topic if it does not exist. With three brokers, the topic survives the loss of one of them, because
/// each acknowledged record is on two.
fn create_compacted(brokers: &Brokers, name: &str) -> Result<(), ClientError> {
    if exists(brokers, name)? {
        return Ok(());
    }
    // In a new cluster, brokers that have registered may not run yet. Kafka has given them replicas of its own topic.
    let transactions = metadata(brokers, coordinators::TOPIC)?.unwrap_or_default().partitions;
    let expected = transactions.iter().map(|it| it.replica_nodes.len()).min().unwrap_or(0);
    create_with(brokers, name, brokers.ids().count().max(expected).clamp(1, REPLICAS_MAX))
}

fn create_with(brokers: &Brokers, name: &str, replicas: usize) -> Result<(), ClientError> {
    let new = NewTopic {
        name: name.to_owned(),
        partitions: Some(1),
        replication_factor: i16::try_from(replicas).ok(),
        configs: vec![
            ("cleanup.policy".to_owned(), "compact".to_owned()),
            ("max.message.bytes".to_owned(), RECORD_BYTES_MAX.to_string()),
            ("min.insync.replicas".to_owned(), min_in_sync_of(replicas).to_string()),
            ("unclean.leader.election.enable".to_owned(), "false".to_owned()),
        ],
        ..Default::default()
    };
    match brokers.create_topic(new) {
        Err(error) if error.error_code() == Some(ErrorCode::TopicAlreadyExists) => Ok(()),
        // Some of the running brokers are cordoned.
        Err(error)
            if error.error_code() == Some(ErrorCode::InvalidReplicationFactor) && replicas > 1 =>
        {
            create_with(brokers, name, replicas - 1)
        }
        created => created,
    }
}

/// Converts the records to the format of the topic.
fn encode(records: &[Record]) -> Vec<TopicRecord> {
    let timestamp_ms = wall_ms();
    let encoded = records.iter().filter_map(Record::encode);
    let record = |(key, value): (String, Option<String>)| TopicRecord {
        key: Some(key.into()),
        value: value.map(Into::into),
        timestamp_ms,
        ..Default::default()
    };
    encoded.map(record).collect()
}

/// Groups records for one request each. A request for each record takes seconds if a cluster has hundreds of brokers.
fn batches(records: &[TopicRecord]) -> Vec<&[TopicRecord]> {
    let bytes = |it: &TopicRecord| {
        [&it.key, &it.value].into_iter().flatten().map(|it| it.len()).sum::<usize>()
    };
    let mut batches = Vec::new();
    let (mut start, mut size) = (0, 0);
    for (at, record) in records.iter().enumerate() {
        if at > start && size + bytes(record) > BATCH_BYTES {
            batches.push(&records[start..at]);
            (start, size) = (at, 0);
        }
        size += bytes(record);
    }
    batches.extend((start < records.len()).then(|| &records[start..]));
    batches
}

fn failure(error: &ClientError) -> Failure {
    Failure { why: format!("topic {TOPIC}: {error}") }
}

/// Whether the request had no effect, and will succeed later.
fn is_temporary(error: &ClientError) -> bool {
    let Some(code) = error.error_code() else { return false };
    matches!(
        code,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::OffsetNotAvailable
            | ErrorCode::ConcurrentTransactions
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
            | ErrorCode::NotEnoughReplicas
    )
}

/// Retries a request until it succeeds, fails permanently, or the deadline passes.
fn retry<T>(
    deadline: Instant,
    request: impl FnMut() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    retry_while(is_temporary, deadline, request)
}

/// Like `retry`, but the caller decides which errors are temporary.
fn retry_while<T>(
    may_succeed: impl Fn(&ClientError) -> bool,
    deadline: Instant,
    mut request: impl FnMut() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    loop {
        match request() {
            Err(error) if may_succeed(&error) && Instant::now() + RETRY_INTERVAL < deadline => {
                std::thread::sleep(RETRY_INTERVAL);
            }
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_records_share_a_request() {
        let record =
            |bytes| TopicRecord { value: Some(vec![0; bytes].into()), ..Default::default() };
        let lengths = |sizes: &[usize]| {
            let records: Vec<TopicRecord> = sizes.iter().copied().map(record).collect();
            batches(&records).iter().map(|it| it.len()).collect::<Vec<_>>()
        };
        assert_eq!(lengths(&[30; 1000]), [1000]);
        assert_eq!(lengths(&[BATCH_BYTES + 1, 1, BATCH_BYTES - 1, 1]), [1, 2, 1]);
        assert!(lengths(&[]).is_empty());
    }
}

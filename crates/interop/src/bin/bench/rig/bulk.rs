//! Creates and deletes many topics with little processor time: requests are encoded beforehand, and only the first result
//! of each response is read. The caller sees from the length of the log whether all have succeeded.

use super::bystanders::unless;
use super::watch::{Link, Watch};
use super::{Halt, Outcome};
use bytes::Bytes;
use quorate_base::Prng;
use quorate_client::ClientError;
use quorate_interop::{Failure, TestResult};
use quorate_protocol::header::{decode_response_header, encode_request};
use quorate_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest,
};
use quorate_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use quorate_protocol::{AnyRequest, ApiKey, ErrorCode, KStr, Reader, WireError};
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Instant;

const TOPICS_PER_REQUEST: u32 = 100;
const PARTITIONS_PER_TOPIC: u32 = 10;
/// The partitions that one request creates or deletes.
pub const PARTITIONS_PER_REQUEST: u32 = TOPICS_PER_REQUEST * PARTITIONS_PER_TOPIC;
/// The number of racks, and of replicas.
const RACKS: i32 = 3;
const CONNECTIONS: usize = 4;
const TIMEOUT_MS: i32 = 600_000;
/// The placeholder for the number of the request in the names of a template.
const MARK: &str = "########";

/// The brokers in the rack 0, 1 or 2.
pub fn rack(brokers: &[i32], rack: i32) -> Vec<i32> {
    brokers.iter().copied().filter(|id| id % RACKS == rack).collect()
}

/// Who chooses the brokers of new partitions.
#[derive(Clone, Copy, Debug)]
pub enum Placement<'a> {
    /// The controller, among all brokers.
    Controller,
    /// The driver: one from each rack of these brokers. So both programs get the same cluster, and the bystander gets no
    /// replicas.
    Racks(&'a [i32]),
}

/// Encoded requests. Each has a number, which is part of the names of its topics.
#[derive(Debug)]
pub struct Bulk {
    api: ApiKey,
    frames: Vec<Vec<u8>>,
    acknowledged: AtomicUsize,
}

impl Bulk {
    /// The requests that create the topics with these numbers.
    pub fn create(numbers: Range<u32>, placement: Placement<'_>) -> TestResult<Bulk> {
        let (racks, templates) = match placement {
            Placement::Controller => (Vec::new(), 1),
            // More brokers need more different requests to get even shares.
            Placement::Racks(ids) => ((0..RACKS).map(|it| rack(ids, it)).collect(), ids.len()),
        };
        let mut prng = Prng::new(numbers.start.into());
        let templates = (0..templates.min(numbers.len())).map(|_| {
            let topics = names().map(|name| topic(name, &racks, &mut prng)).collect();
            CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() }.into()
        });
        Bulk::encode(ApiKey::CreateTopics, templates.collect(), numbers)
    }

    /// The requests that delete the topics with these numbers.
    pub fn delete(numbers: Range<u32>) -> TestResult<Bulk> {
        let topics = names().map(|it| DeleteTopicState { name: Some(it), ..Default::default() });
        let (topics, timeout_ms) = (topics.collect(), TIMEOUT_MS);
        let template = DeleteTopicsRequest { topics, timeout_ms, ..Default::default() };
        Bulk::encode(ApiKey::DeleteTopics, vec![template.into()], numbers)
    }

    fn encode(api: ApiKey, templates: Vec<AnyRequest>, numbers: Range<u32>) -> TestResult<Bulk> {
        let mut encoded = Vec::new();
        for template in templates {
            let bytes = encode_request(&template, version(api), 0, Some("bench".into()))
                .map_err(|e| Failure(format!("cannot encode {}: {e}", api.name())))?;
            let marks = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(MARK.as_bytes()));
            encoded.push((marks.collect::<Vec<_>>(), bytes));
        }
        let frames = numbers.zip(encoded.iter().cycle()).map(|(number, (marks, bytes))| {
            let (mut frame, number) = (bytes.to_vec(), format!("{number:08}"));
            for at in marks {
                frame[*at..*at + MARK.len()].copy_from_slice(number.as_bytes());
            }
            frame
        });
        Ok(Bulk { api, frames: frames.collect(), acknowledged: 0.into() })
    }

    /// The number of records that all requests write.
    pub fn records(&self) -> u32 {
        let per_topic = if self.api == ApiKey::CreateTopics { 1 + PARTITIONS_PER_TOPIC } else { 1 };
        self.frames.len() as u32 * TOPICS_PER_REQUEST * per_topic
    }

    /// The partitions of the requests that have succeeded.
    pub fn partitions_done(&self) -> u32 {
        self.acknowledged.load(Relaxed) as u32 * PARTITIONS_PER_REQUEST
    }

    /// Sends all requests over several connections.
    pub fn send(&self, watch: &Watch, deadline: Instant) -> Outcome<()> {
        let next = AtomicUsize::new(0);
        let send_some = || {
            let mut link = Link::new(watch, deadline.saturating_duration_since(Instant::now()));
            while let Some(frame) = self.frames.get(next.fetch_add(1, Relaxed)) {
                if Instant::now() > deadline {
                    return Err(Halt::TooSlow(format!("{} are done", self.partitions_done())));
                }
                link.ask(Some(deadline), |it| {
                    self.check(it.connection().exchange(self.api, frame)?)
                })?;
                self.acknowledged.fetch_add(1, Relaxed);
            }
            Ok(())
        };
        std::thread::scope(|scope| {
            let threads: Vec<_> = (0..CONNECTIONS).map(|_| scope.spawn(send_some)).collect();
            threads.into_iter().try_for_each(|it| it.join().expect("a sender does not panic"))
        })
    }

    fn check(&self, response: Bytes) -> Result<(), ClientError> {
        let code = first_error_code(self.api, response);
        let code = code.map_err(|e| ClientError::Unexpected(e.to_string()))?;
        let done = match self.api {
            ApiKey::CreateTopics => ErrorCode::TopicAlreadyExists,
            _ => ErrorCode::UnknownTopicOrPartition,
        };
        unless(done, ClientError::check(|| self.api.name().to_owned(), code, None))
    }
}

/// The versions that Kafka's own clients send. With them, each result of CreateTopics lists all settings of the topic.
fn version(api: ApiKey) -> i16 {
    if api == ApiKey::CreateTopics { 7 } else { 6 }
}

/// The responses of both APIs start alike: throttle time, number of results, and then name, id and error code.
fn first_error_code(api: ApiKey, response: Bytes) -> Result<i16, WireError> {
    let mut body = Reader::new(decode_response_header(api, version(api), response)?.1);
    body.i32()?;
    body.uvarint()?;
    body.opt_string(true, true)?;
    body.uuid()?;
    body.i16()
}

fn names() -> impl Iterator<Item = KStr> {
    (0..TOPICS_PER_REQUEST).map(|topic| format!("bulk-{MARK}-{topic:02}").into())
}

/// Without racks, the controller chooses the brokers.
fn topic(name: KStr, racks: &[Vec<i32>], prng: &mut Prng) -> CreatableTopic {
    if racks.is_empty() {
        let (num_partitions, replication_factor) = (PARTITIONS_PER_TOPIC as i32, RACKS as i16);
        return CreatableTopic { name, num_partitions, replication_factor, ..Default::default() };
    }
    let assignments = (0..PARTITIONS_PER_TOPIC as i32).map(|partition_index| {
        let mut broker_ids: Vec<i32> =
            racks.iter().map(|rack| rack[prng.below(rack.len() as u64) as usize]).collect();
        broker_ids.rotate_left(prng.below(RACKS as u64) as usize);
        CreatableReplicaAssignment { partition_index, broker_ids, ..Default::default() }
    });
    let (assignments, num_partitions, replication_factor) = (assignments.collect(), -1, -1);
    CreatableTopic { name, num_partitions, replication_factor, assignments, ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::header::RequestFrame;
    use std::collections::BTreeSet;

    #[test]
    fn requests_have_distinct_names_and_a_replica_per_rack() {
        let bulk = Bulk::create(7..12, Placement::Racks(&[1, 2, 3, 4])).unwrap();
        let mut names = BTreeSet::new();
        for frame in bulk.frames {
            let request = RequestFrame::decode(frame.into()).unwrap().decode_body().unwrap();
            let AnyRequest::CreateTopics(request) = request else { panic!("{request:?}") };
            names.extend(request.topics.iter().map(|it| it.name.to_string()));
            for partition in request.topics.iter().flat_map(|it| &it.assignments) {
                assert!((0..RACKS).all(|it| rack(&partition.broker_ids, it).len() == 1));
            }
        }
        assert_eq!((names.len(), names.first().unwrap().as_str()), (500, "bulk-00000007-00"));
    }
}

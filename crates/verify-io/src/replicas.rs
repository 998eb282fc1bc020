//! Reads replicas from their brokers as a consumer does. A request with a broker's id would count as that broker's progress
//! and could move the high watermark.

use crate::target::{FindError, Target, config_value, configs_request, find};
use bytes::Bytes;
use quorate_base::{NodeId, Offset, OffsetAndEpoch};
use quorate_client::{ClientError, Connection, Options};
use quorate_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use quorate_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use quorate_protocol::messages::{FetchRequest, ListOffsetsRequest};
use quorate_protocol::{AnyRequest, Request};
use quorate_verify::ReplicaEnd;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Bytes that a broker returns at a time. A larger batch is returned whole.
pub const FETCH_BYTES: i32 = 1024 * 1024;
/// Kafka's id for tools that ask followers for offsets. Brokers do not count it as a replica either.
const DEBUGGING_CONSUMER: i32 = -2;
/// Kafka's id for consumers.
const CONSUMER: i32 = -1;
/// Kafka's id for a copy between a broker's disks. Only this id reads beyond the high watermark without counting as a replica.
const LOCAL_COPY: i32 = -3;
/// Asks for the first offset on the broker's own disks. Older segments may be in remote storage, which all replicas share.
const EARLIEST_LOCAL: i64 = -4;
/// Asks for the offset after the last record.
const LATEST: i64 = -1;

/// A result for each broker.
pub type Responses<T> = BTreeMap<NodeId, Result<T, ClientError>>;

/// What a broker has of a partition from an offset on.
#[derive(Debug)]
pub struct Fetched {
    /// Batches as they are in the log.
    pub records: Bytes,
    /// All records below are on all replicas that are in sync.
    pub high_watermark: Offset,
    /// The first offset, also of segments in remote storage.
    pub log_start: Offset,
}

/// Connections to all brokers.
pub struct Replicas {
    client: Options,
    addresses: BTreeMap<NodeId, String>,
    connections: BTreeMap<NodeId, Connection>,
}

impl Replicas {
    /// Connects to these brokers when they are needed.
    pub fn new(client: Options, addresses: BTreeMap<NodeId, String>) -> Replicas {
        Replicas { client, addresses, connections: BTreeMap::new() }
    }

    /// The partition with this name as it is now; `None` if it was deleted. It also learns the brokers' addresses again.
    pub fn look_up(&mut self, target: &Target) -> Result<Option<Target>, FindError> {
        let known = self.addresses.values().cloned().collect();
        match find(known, &self.client, Some(&target.topic), Some(target.partition)) {
            Ok(mut cluster) => {
                let now = cluster.addresses;
                self.connections.retain(|id, _| now.get(id) == self.addresses.get(id));
                // The address of a broker that is down may be another one's now.
                self.addresses.retain(|_, address| !now.values().any(|it| it == address));
                self.addresses.extend(now);
                Ok(cluster.targets.pop())
            }
            Err(FindError::NoTopic(_) | FindError::NoPartition(..)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Where the replicas of a partition are read.
    pub(crate) fn addresses_of(&self, target: &Target) -> BTreeMap<NodeId, String> {
        let address = |id: &NodeId| Some((*id, self.addresses.get(id)?.clone()));
        target.replicas.iter().filter_map(address).collect()
    }

    /// Reads from several replicas at the same time.
    pub fn fetch(
        &mut self,
        target: &Target,
        from: &[(NodeId, Offset)],
        bytes_max: i32,
    ) -> Responses<Fetched> {
        self.fetch_as(CONSUMER, target, from, bytes_max)
    }

    /// Where a replica ends, with the records above its high watermark. The partition needs no leader.
    pub fn end(&mut self, target: &Target, broker: NodeId) -> Result<ReplicaEnd, ClientError> {
        let start = only(self.log_starts(target, &[broker]))?;
        let offset = only(self.log_ends(target, &[broker]))?;
        if offset <= start {
            return Ok(ReplicaEnd { epoch: None, offset, start: Reverse(offset) });
        }
        let last = only(self.fetch_as(LOCAL_COPY, target, &[(broker, offset - 1)], 1))?;
        ReplicaEnd::from_last_batch(start, offset, last.records).map_err(ClientError::Unexpected)
    }

    /// Where the first batch from `start` on begins, and its leader epoch.
    pub fn first_batch(
        &mut self,
        target: &Target,
        broker: NodeId,
        start: Offset,
    ) -> Result<OffsetAndEpoch, ClientError> {
        let first = only(self.fetch_as(LOCAL_COPY, target, &[(broker, start)], 1))?;
        quorate_verify::batch_start(start, first.records).map_err(ClientError::Unexpected)
    }

    fn fetch_as(
        &mut self,
        replica_id: i32,
        target: &Target,
        from: &[(NodeId, Offset)],
        bytes_max: i32,
    ) -> Responses<Fetched> {
        let request = |offset| FetchRequest {
            replica_state: ReplicaState { replica_id, ..Default::default() },
            // The requested records exist, so there is nothing to wait for. Empty partitions must not cost time either.
            max_wait_ms: 0,
            max_bytes: bytes_max,
            topics: vec![FetchTopic {
                topic: target.topic.as_str().into(),
                topic_id: target.topic_id,
                partitions: vec![FetchPartition {
                    partition: target.partition,
                    fetch_offset: offset,
                    partition_max_bytes: bytes_max,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let requests = from.iter().map(|(broker, offset)| (*broker, request(*offset))).collect();
        let responses = self.call_each(requests);
        let read = |broker, response: <FetchRequest as Request>::Response| {
            let what = || format!("read {target} from broker {broker}");
            ClientError::check(what, response.error_code, None)?;
            let found = response.responses.into_iter().flat_map(|it| it.partitions).next();
            let found = found.ok_or_else(|| {
                ClientError::Unexpected(format!("broker {broker} returned nothing for {target}: if the user has a quota, choose a rate below it"))
            })?;
            ClientError::check(what, found.error_code, None)?;
            if let Some(other) = NodeId::known(found.preferred_read_replica) {
                return Err(ClientError::Unexpected(format!(
                    "broker {broker} returns no records of {target}, because its replica selector sends consumers to broker {other}"
                )));
            }
            let records = found.records.unwrap_or_default();
            Ok(Fetched {
                records,
                high_watermark: found.high_watermark,
                log_start: found.log_start_offset,
            })
        };
        each(responses, read)
    }

    /// The first offset of each of these replicas.
    pub fn log_starts(&mut self, target: &Target, brokers: &[NodeId]) -> Responses<Offset> {
        self.offsets_at(target, brokers, EARLIEST_LOCAL)
    }

    /// The offset after the last record of each of these replicas.
    pub fn log_ends(&mut self, target: &Target, brokers: &[NodeId]) -> Responses<Offset> {
        self.offsets_at(target, brokers, LATEST)
    }

    /// The offset of each replica's first record with this time or a later one; -1 if there is none.
    pub fn offsets_at(
        &mut self,
        target: &Target,
        brokers: &[NodeId],
        timestamp: i64,
    ) -> Responses<Offset> {
        let partition = ListOffsetsPartition {
            partition_index: target.partition,
            timestamp,
            ..Default::default()
        };
        let topic = ListOffsetsTopic {
            name: target.topic.as_str().into(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request = ListOffsetsRequest {
            replica_id: DEBUGGING_CONSUMER,
            topics: vec![topic],
            ..Default::default()
        };
        let requests = brokers.iter().map(|broker| (*broker, request.clone())).collect();
        let responses = self.call_each(requests);
        each(responses, |broker, response: <ListOffsetsRequest as Request>::Response| {
            let found = response.topics.into_iter().flat_map(|it| it.partitions).next();
            let found = found.ok_or_else(|| {
                ClientError::Unexpected(format!("broker {broker} returned no offset of {target}"))
            })?;
            let what = || format!("offsets of {target} on broker {broker}");
            ClientError::check(what, found.error_code, None)?;
            Ok(found.offset)
        })
    }

    /// Settings of a topic as this broker applies them now, as far as it reports them. Each broker has its own
    /// defaults.
    pub(crate) fn settings<const N: usize>(
        &mut self,
        target: &Target,
        broker: NodeId,
        names: [&str; N],
    ) -> [Option<String>; N] {
        let request = configs_request(std::slice::from_ref(&target.topic), &names);
        let response = self.call_each(vec![(broker, request)]).into_values().find_map(Result::ok);
        let topic = response.as_ref().and_then(|it| it.results.first());
        names.map(|name| config_value(topic?, name).map(str::to_owned))
    }

    /// Sends all requests before it waits for the first response.
    fn call_each<R: Request>(&mut self, requests: Vec<(NodeId, R)>) -> Responses<R::Response> {
        let start = |(broker, request): (NodeId, R)| (broker, self.start(broker, request.into()));
        let started: Vec<_> = requests.into_iter().map(start).collect();
        let finish = |(broker, started): (NodeId, Result<Connection, ClientError>)| {
            let response = started.and_then(|mut connection| {
                let response = connection.finish()?;
                // After an error, the next request gets a new connection.
                self.connections.insert(broker, connection);
                R::response(response).ok_or_else(|| {
                    ClientError::Unexpected(format!("broker {broker} answered another request"))
                })
            });
            (broker, response)
        };
        started.into_iter().map(finish).collect()
    }

    fn start(&mut self, broker: NodeId, request: AnyRequest) -> Result<Connection, ClientError> {
        let mut connection = match self.connections.remove(&broker) {
            Some(connection) => connection,
            None => {
                let address = self.addresses.get(&broker);
                let address = address.ok_or_else(|| {
                    ClientError::Unexpected(format!("broker {broker} is not running"))
                })?;
                let is_twin = |(id, it): &(&NodeId, &String)| **id != broker && *it == address;
                if let Some((twin, _)) = self.addresses.iter().find(is_twin) {
                    return Err(ClientError::Unexpected(format!(
                        "brokers {broker} and {twin} both advertise {address}, so nobody knows whose replica is read there. Give \
                         each its own address in advertised.listeners"
                    )));
                }
                Connection::connect_to_broker(address, broker, self.client.clone())?
            }
        };
        connection.start(&request)?;
        Ok(connection)
    }
}

/// The response of the one broker that was asked.
fn only<T>(responses: Responses<T>) -> Result<T, ClientError> {
    let missing = || Err(ClientError::Unexpected("no broker was asked".to_owned()));
    responses.into_values().next().unwrap_or_else(missing)
}

fn each<T, U>(
    responses: Responses<T>,
    read: impl Fn(NodeId, T) -> Result<U, ClientError>,
) -> Responses<U> {
    let read = |(broker, response): (NodeId, Result<T, ClientError>)| {
        (broker, response.and_then(|it| read(broker, it)))
    };
    responses.into_iter().map(read).collect()
}

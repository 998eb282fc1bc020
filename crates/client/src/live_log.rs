//! Reads the metadata log of a running quorum, as an observer that never votes.
//!
//! A [`LiveLog`] fetches like a follower (Fetch, FetchSnapshot; KIP-595, KIP-630) from Kafka's or Quorate's
//! controllers, verifies the batches and returns them. It keeps only its position, and never sleeps or retries by
//! itself: [`LiveLog::poll`] is one request and its response. An anonymous fetch leaves no trace at the leader, and no
//! request of this module can make the process a voter.

mod comparison;

pub use comparison::Comparison;

use crate::first_response::first_response;
use crate::stream::addresses_of;
use crate::{Attempts, ClientError, Connection, Options, host_port};
use bytes::Bytes;
use quorate_base::{Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey, Uuid};
use quorate_metadata::{LoadError, SnapshotError};
use quorate_protocol::batch::{BatchError, BatchHeader, check_fetched};
use quorate_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use quorate_protocol::messages::fetch_response;
use quorate_protocol::messages::fetch_snapshot_request::{
    PartitionSnapshot, SnapshotId, TopicSnapshot,
};
use quorate_protocol::messages::{FetchRequest, FetchSnapshotRequest, fetch_snapshot_response};
use quorate_protocol::{ApiKey, ErrorCode};
use std::collections::BTreeSet;
use std::time::Duration;

const TOPIC: &str = quorate_base::METADATA_TOPIC;
/// Topics have ids from this version on; Kafka's raft layer rejects older requests.
const FETCH_VERSION_MIN: i16 = 13;
/// Kafka's largest batch.
const FETCH_BYTES: i32 = 8 * 1024 * 1024;

/// The quorum to read, and the options for it.
#[derive(Clone, Debug)]
pub struct LiveOptions {
    /// `host:port` of controllers; one that responds is enough.
    pub bootstrap: Vec<String>,
    /// The expected cluster id. Controllers of another cluster reject the requests.
    pub cluster_id: Option<String>,
    /// The key under which the leader lists this observer; `None` for anonymous. It must not be a voter's.
    pub replica: Option<ReplicaKey>,
    /// How long the leader may delay its response if there are no new records.
    pub max_wait: Duration,
    /// Options of the connections.
    pub client: Options,
}

impl LiveOptions {
    /// The default options of the connections.
    pub fn client() -> Options {
        Options { client_id: "quorate-observer".to_owned(), ..Options::default() }
    }

    /// An anonymous observer of the quorum at these addresses.
    pub fn anonymous(bootstrap: Vec<String>, client: Options) -> LiveOptions {
        let max_wait = Duration::from_millis(500);
        LiveOptions { bootstrap, cluster_id: None, replica: None, max_wait, client }
    }
}

/// Why the log cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum LiveError {
    /// The quorum belongs to another cluster.
    #[error("{address} belongs to another cluster than {expected}")]
    OtherCluster {
        /// The address of the controller.
        address: String,
        /// The expected cluster.
        expected: String,
    },
    /// Every controller rejects this client, and none has accepted it before.
    #[error("{0}")]
    AccessDenied(Attempts),
    /// The leader rejects observers.
    #[error("{address} rejects observers: {error}")]
    Refused {
        /// The leader.
        address: String,
        /// Kafka's name of the error.
        error: String,
    },
    /// The leader's batch at the end of the log does not fit: it starts earlier, or has a lower epoch. The log is not a
    /// copy of the leader's.
    #[error("the log ends at {end}, and {address} has a batch from {} to {} in epoch {} there: the log is not a copy of that log",
        header.base_offset, header.end_offset(), header.partition_leader_epoch)]
    OtherLog {
        /// The leader.
        address: String,
        /// The end of the log.
        end: OffsetAndEpoch,
        /// The leader's batch.
        header: Box<BatchHeader>,
    },
    /// The leader sent batches that do not continue the log, or are damaged.
    #[error("the data from {address} after offset {offset} cannot be used: {source}")]
    BadBatches {
        /// The leader.
        address: String,
        /// The end of the log so far.
        offset: Offset,
        source: BatchError,
    },
    /// The snapshot cannot be read.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// A record cannot be applied.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// No leader was found in time.
    #[error("no leader was found: {0}")]
    NoLeader(Attempts),
    /// The log does not contain the requested offset.
    #[error("{0}")]
    OutOfReach(String),
}

/// The result of one request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// The next records are only in this snapshot: call [`LiveLog::fetch_snapshot`], then [`LiveLog::installed`]. All
    /// earlier records are replaced by it.
    Snapshot(OffsetAndEpoch),
    /// Whole, verified batches that continue the log. Those that end above [`LiveLog::high_watermark`] may still be
    /// truncated.
    Records(Bytes),
    /// The log was truncated: all returned records from this offset on are invalid. At offset 0 everything is,
    /// including snapshots.
    Diverged(OffsetAndEpoch),
    /// No new records; the high watermark may have advanced.
    Idle,
    /// There is no leader, or it cannot be reached.
    NoLeader(Attempts),
}

/// A position in the log of a running quorum.
#[derive(Debug)]
pub struct LiveLog {
    options: LiveOptions,
    connection: Option<Connection>,
    /// Whether the leader at this connection has the caller's last batch.
    is_compared: bool,
    /// Fetches on this connection name at least this last epoch. See [`LiveLog::decline_snapshot`].
    claimed_epoch: Epoch,
    /// The leader's address in the last response, which is tried before the bootstrap list.
    hint: Option<String>,
    leader_id: Option<NodeId>,
    epoch: Epoch,
    high_watermark: Option<Offset>,
    end: OffsetAndEpoch,
    /// Start of the returned log: 0, or the end of the last snapshot.
    start: OffsetAndEpoch,
    /// Epochs that started in the returned log, ascending, each with its first offset.
    epochs: Vec<(Epoch, Offset)>,
}

impl LiveLog {
    /// Starts at the beginning of the log.
    pub fn new(options: LiveOptions) -> LiveLog {
        LiveLog {
            options,
            connection: None,
            is_compared: false,
            claimed_epoch: 0,
            hint: None,
            leader_id: None,
            epoch: 0,
            high_watermark: None,
            end: OffsetAndEpoch::default(),
            start: OffsetAndEpoch::default(),
            epochs: Vec::new(),
        }
    }

    /// Continues after an earlier reader: the caller has everything from `start` (0, or the end of a snapshot) to
    /// `end`, with these epochs in between.
    pub fn resume(
        options: LiveOptions,
        start: OffsetAndEpoch,
        end: OffsetAndEpoch,
        epochs: Vec<(Epoch, Offset)>,
    ) -> LiveLog {
        LiveLog { start, end, epochs, epoch: end.epoch, ..LiveLog::new(options) }
    }

    /// The end of the returned log.
    pub fn end(&self) -> OffsetAndEpoch {
        self.end
    }

    /// The leader's high watermark in its last response.
    pub fn high_watermark(&self) -> Option<Offset> {
        self.high_watermark
    }

    /// The leader's id, if it reported one.
    pub fn leader_id(&self) -> Option<NodeId> {
        self.leader_id
    }

    /// The leader's epoch, if known.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// `host:port` of the leader that responded last.
    pub fn leader_address(&self) -> Option<&str> {
        self.connection.as_ref().map(Connection::address)
    }

    /// The connection to the leader, for other requests.
    pub fn connection(&mut self) -> Option<&mut Connection> {
        self.connection.as_mut()
    }

    /// Fetches the next records from the leader, which it finds first if necessary.
    pub fn poll(&mut self) -> Result<Step, LiveError> {
        let mut attempts = Attempts::default();
        // Each address is tried once per epoch. Otherwise, two controllers that name each other would cause an
        // endless loop.
        let mut tried = BTreeSet::new();
        loop {
            while let Some(connection) = self.connection.take() {
                let next = connection.next_of_name(responding);
                if let Some(step) = self.fetch(connection, &mut attempts)? {
                    return Ok(step);
                }
                if let Some(next) = self.hint.is_none().then(next).flatten() {
                    (self.connection, self.is_compared, self.claimed_epoch) =
                        (Some(next), false, 0);
                }
            }
            let places = self.hint.take().into_iter().chain(self.options.bootstrap.clone());
            let is_new = |it: &String| !tried.contains(&(it.clone(), self.epoch));
            let places: Vec<String> = places.filter(is_new).collect();
            if places.is_empty() {
                break;
            }
            let (client, count) = (self.options.client.clone(), places.len());
            let connect = move |address: &str| {
                let all = addresses_of(address, &client)?;
                let check = if count > 1 || all.len() > 1 { responding } else { Ok };
                Connection::connect_to_any(address, &all, client.clone(), check)
            };
            match first_response(&places, connect) {
                Ok(connection) => {
                    tried.insert((connection.address().to_owned(), self.epoch));
                    self.connection = Some(connection);
                    (self.is_compared, self.claimed_epoch) = (false, 0);
                }
                Err(errors) => {
                    errors.iter().for_each(|(address, error)| attempts.add_error(address, error));
                    break;
                }
            }
        }
        // If this client was accepted before, its access may be restored, for example with a new certificate or
        // password.
        if attempts.are_access_denied() && self.high_watermark.is_none() {
            return Err(LiveError::AccessDenied(attempts));
        }
        Ok(Step::NoLeader(attempts))
    }

    /// Fetches from this controller, and keeps the connection; `None` if it is not the leader.
    fn fetch(
        &mut self,
        mut connection: Connection,
        attempts: &mut Attempts,
    ) -> Result<Option<Step>, LiveError> {
        let address = connection.address().to_owned();
        if connection.version_for(ApiKey::Fetch).is_none_or(|it| it < FETCH_VERSION_MIN) {
            attempts.add(address, "it does not serve the metadata log");
            return Ok(None);
        }
        // Twice: the first response may only report the epoch.
        for _ in 0..2 {
            let response = match connection.call(self.fetch_request()) {
                Ok(response) => response,
                Err(error) => {
                    attempts.add_error(address, &error);
                    return Ok(None);
                }
            };
            let partition = response.responses.into_iter().flat_map(|it| it.partitions).next();
            let partition = partition.unwrap_or_default();
            let error = first_error(response.error_code, partition.error_code);
            if error == 0 {
                self.connection = Some(connection);
                return self.accept(&address, partition).map(Some);
            }
            let leader_id = partition.current_leader.leader_id;
            let known = self.epoch;
            self.epoch = self.epoch.max(partition.current_leader.leader_epoch);
            let why = self.refusal(&address, error)?;
            // It may still be the leader, in the epoch that it has just reported.
            if why != ErrorCode::FencedLeaderEpoch.name() || self.epoch == known {
                let endpoints = &response.node_endpoints;
                let leader = endpoints.iter().find(|it| it.node_id == leader_id && leader_id >= 0);
                let leader = leader.map(|it| host_port(&it.host, it.port));
                self.hint = leader.filter(|it| *it != address);
                let is_unlisted = |it: &String| !self.options.bootstrap.contains(it);
                if self.options.cluster_id.is_none() && self.hint.as_ref().is_some_and(is_unlisted)
                {
                    // The leader may advertise an address in another cluster.
                    self.options.cluster_id = connection.cluster_id();
                }
                attempts.add(address, why);
                return Ok(None);
            }
        }
        Ok(None)
    }

    fn fetch_request(&self) -> FetchRequest {
        let replica = self.options.replica;
        FetchRequest {
            cluster_id: self.options.cluster_id.as_deref().map(Into::into),
            // Versions below 15 have the replica id here.
            replica_id: -1,
            replica_state: ReplicaState {
                replica_id: replica.map_or(-1, |key| key.id.0),
                ..Default::default()
            },
            max_wait_ms: i32::try_from(self.options.max_wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 0,
            max_bytes: FETCH_BYTES,
            session_epoch: -1,
            topics: vec![FetchTopic {
                topic: TOPIC.into(),
                topic_id: Uuid::METADATA_TOPIC,
                partitions: vec![FetchPartition {
                    partition: 0,
                    current_leader_epoch: self.epoch,
                    fetch_offset: self.end.offset,
                    last_fetched_epoch: self.end.epoch.max(self.claimed_epoch),
                    log_start_offset: -1,
                    partition_max_bytes: 0,
                    replica_directory_id: replica
                        .and_then(|key| key.directory_id)
                        .unwrap_or(Uuid::ZERO),
                    // If it is not known, the largest value prevents an early response.
                    high_watermark: self.high_watermark.unwrap_or(Offset::MAX),
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    fn accept(
        &mut self,
        address: &str,
        partition: fetch_response::PartitionData,
    ) -> Result<Step, LiveError> {
        let leader = &partition.current_leader;
        self.epoch = self.epoch.max(leader.leader_epoch);
        let named = NodeId::known(leader.leader_id);
        self.leader_id = named.or(self.leader_id);
        if partition.high_watermark >= 0 {
            self.high_watermark = Some(partition.high_watermark);
        }
        let snapshot = partition.snapshot_id;
        if snapshot.end_offset >= 0 && snapshot.epoch >= 0 {
            let (offset, epoch) = (snapshot.end_offset, snapshot.epoch);
            return Ok(Step::Snapshot(OffsetAndEpoch { offset, epoch }));
        }
        let diverging = partition.diverging_epoch;
        if diverging.epoch >= 0 || diverging.end_offset >= 0 {
            return Ok(Step::Diverged(self.truncate(diverging.epoch, diverging.end_offset)));
        }
        let records = partition.records.unwrap_or_default();
        let (address, end) = (address.to_owned(), self.end);
        if let Ok(header) = BatchHeader::parse(&records)
            && header.end_offset() > end.offset
            && (header.base_offset < end.offset || header.partition_leader_epoch < end.epoch)
        {
            let header = Box::new(header);
            return Err(LiveError::OtherLog { address, end, header });
        }
        let whole = check_fetched(&records, end.offset, end.epoch, self.epoch)
            .and_then(|whole| self.advance(&whole).map(|()| whole))
            .map_err(|source| LiveError::BadBatches { address, offset: end.offset, source })?;
        Ok(if whole.is_empty() { Step::Idle } else { Step::Records(whole) })
    }

    /// Moves the end past these verified batches.
    fn advance(&mut self, batches: &Bytes) -> Result<(), BatchError> {
        let mut at = 0;
        while at < batches.len() {
            let header = BatchHeader::parse(&batches[at..])?;
            let epoch = header.partition_leader_epoch;
            if self.epochs.last().is_none_or(|(last, _)| *last != epoch) {
                self.epochs.push((epoch, header.base_offset));
            }
            self.end = OffsetAndEpoch { offset: header.end_offset(), epoch };
            at += header.size();
        }
        Ok(())
    }

    /// Returns to the last position that this log shares with a log whose `epoch`, or an earlier one, ends at `offset`.
    pub fn truncate(&mut self, epoch: Epoch, offset: Offset) -> OffsetAndEpoch {
        let after = self.epochs.partition_point(|(it, _)| *it <= epoch);
        let local = match after.checked_sub(1) {
            Some(i) => {
                let end = self.epochs.get(after).map_or(self.end.offset, |(_, start)| *start);
                OffsetAndEpoch { offset: end.min(offset), epoch: self.epochs[i].0 }
            }
            None if self.start.epoch <= epoch && self.start.offset <= offset => self.start,
            None => OffsetAndEpoch::default(),
        };
        let to = if local.offset < self.start.offset { OffsetAndEpoch::default() } else { local };
        if to == OffsetAndEpoch::default() {
            self.start = to;
        }
        self.epochs.retain(|(_, start)| *start < to.offset);
        self.end = to;
        to
    }

    /// Id of the leader's newest snapshot, if it has one. Needs a leader that responded to [`LiveLog::poll`].
    pub fn newest_snapshot(&mut self) -> Option<OffsetAndEpoch> {
        // A log with snapshots does not contain this position any more.
        match self.probe(OffsetAndEpoch { offset: 1, epoch: 0 }, Vec::new()) {
            Some(Ok(Step::Snapshot(id))) => Some(id),
            _ => None,
        }
    }

    /// Reads once at another position. `None` without a connection. If another controller responded, with another log, this log
    /// is not connected afterwards.
    fn probe(
        &mut self,
        position: OffsetAndEpoch,
        epochs: Vec<(Epoch, Offset)>,
    ) -> Option<Result<Step, LiveError>> {
        let connection = self.connection.take()?;
        let address = connection.address().to_owned();
        let options = LiveOptions {
            bootstrap: Vec::new(),
            // Always anonymous: otherwise the leader would take the position for this replica's progress.
            replica: None,
            max_wait: Duration::ZERO,
            ..self.options.clone()
        };
        let mut probe = LiveLog::resume(options, OffsetAndEpoch::default(), position, epochs);
        (probe.connection, probe.epoch) = (Some(connection), self.epoch);
        // With epoch 0, it asks for a snapshot on purpose.
        probe.claimed_epoch = if position.epoch > 0 { self.claimed_epoch } else { 0 };
        let step = probe.poll();
        self.connection = probe.connection.filter(|it| it.address() == address);
        Some(step)
    }

    /// Passes the whole file of a snapshot to `sink`, in pieces. Returns `false` if the leader changed or the
    /// snapshot was deleted. Then drop the pieces, and poll again.
    pub fn fetch_snapshot<E: From<LiveError>>(
        &mut self,
        id: OffsetAndEpoch,
        sink: &mut dyn FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<bool, E> {
        let mut position = 0;
        while let Some(partition) = self.fetch_piece(id, position)? {
            let piece = &partition.unaligned_records;
            sink(piece)?;
            position += piece.len() as i64;
            if position >= partition.size {
                return Ok(true);
            }
            if piece.is_empty() {
                return Err(bad_snapshot(id, "an empty piece came before its end").into());
            }
        }
        Ok(false)
    }

    fn fetch_piece(
        &mut self,
        id: OffsetAndEpoch,
        position: i64,
    ) -> Result<Option<fetch_snapshot_response::PartitionSnapshot>, LiveError> {
        let Some(mut connection) = self.connection.take() else { return Ok(None) };
        let address = connection.address().to_owned();
        let response = match connection.call(self.snapshot_request(id, position)) {
            Ok(response) => response,
            Err(ClientError::Unsupported { .. }) => {
                let error = "it does not serve snapshots".to_owned();
                return Err(LiveError::Refused { address, error });
            }
            Err(_) => return Ok(None),
        };
        let partition = response.topics.into_iter().flat_map(|it| it.partitions).next();
        let partition = partition.unwrap_or_default();
        let error = first_error(response.error_code, partition.error_code);
        if error != 0 {
            return self.refusal(&address, error).map(|_| None);
        }
        let found = &partition.snapshot_id;
        if (found.end_offset, found.epoch) != (id.offset, id.epoch) {
            return Err(bad_snapshot(id, "the response is about another snapshot"));
        }
        if partition.position != position {
            return Err(bad_snapshot(id, "the response is about another position"));
        }
        self.connection = Some(connection);
        Ok(Some(partition))
    }

    fn snapshot_request(&self, id: OffsetAndEpoch, position: i64) -> FetchSnapshotRequest {
        FetchSnapshotRequest {
            cluster_id: self.options.cluster_id.as_deref().map(Into::into),
            replica_id: self.options.replica.map_or(-1, |key| key.id.0),
            max_bytes: FETCH_BYTES,
            topics: vec![TopicSnapshot {
                name: TOPIC.into(),
                partitions: vec![PartitionSnapshot {
                    partition: 0,
                    current_leader_epoch: self.epoch,
                    snapshot_id: SnapshotId {
                        end_offset: id.offset,
                        epoch: id.epoch,
                        ..Default::default()
                    },
                    position,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    /// The snapshot is loaded: the log continues after it.
    pub fn installed(&mut self, id: OffsetAndEpoch) {
        (self.start, self.end) = (id, id);
        self.epochs.clear();
    }

    /// The name of an error that another controller may not return. If all controllers would return it, returns an
    /// error instead, which ends the reading.
    fn refusal(&self, address: &str, code: i16) -> Result<String, LiveError> {
        let Some(error) = ErrorCode::from_code(code) else { return Ok(format!("error {code}")) };
        let is_listed = self.options.bootstrap.iter().any(|it| it == address);
        match error {
            ErrorCode::InconsistentClusterId if !is_listed => {
                Ok("the leader advertises this address, but it belongs to another cluster"
                    .to_owned())
            }
            ErrorCode::InconsistentClusterId => Err(LiveError::OtherCluster {
                address: address.to_owned(),
                expected: self.options.cluster_id.clone().unwrap_or_default(),
            }),
            ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::InvalidRequest => {
                let (address, error) = (address.to_owned(), error.name().to_owned());
                Err(LiveError::Refused { address, error })
            }
            other => Ok(other.name().to_owned()),
        }
    }
}

/// The error code of the response; if there is none, that of its partition.
fn first_error(response: i16, partition: i16) -> i16 {
    if response == 0 { partition } else { response }
}

/// A controller with a hung disk accepts logins, but responds to no fetch. All others refuse this one at once, because of its epoch.
fn responding(mut connection: Connection) -> Result<Connection, ClientError> {
    if connection.version_for(ApiKey::Fetch) >= Some(FETCH_VERSION_MIN) {
        let unread = LiveLog::new(LiveOptions::anonymous(Vec::new(), Options::default()));
        connection.call(unread.fetch_request())?;
    }
    Ok(connection)
}

fn bad_snapshot(id: OffsetAndEpoch, why: &str) -> LiveError {
    SnapshotError::Malformed { id, why: why.to_owned() }.into()
}

#[cfg(test)]
mod tests;

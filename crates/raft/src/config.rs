use crate::{Endpoint, LogBatch, VoterSet};
use quorate_base::{CommittedMark, Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey, Uuid};
use quorate_protocol::batch::BatchHeader;
use std::time::Duration;

/// The configuration of a replica. Durations and sizes are Kafka's settings of the same names.
#[derive(Clone, Debug)]
pub struct Config {
    /// `node.id`.
    pub node_id: NodeId,
    /// Id of this node's metadata log directory.
    pub directory_id: Uuid,
    /// The cluster's id.
    pub cluster_id: String,
    /// This node's advertised controller listeners; empty on a node that is always an observer.
    pub listeners: Vec<Endpoint>,
    /// `controller.quorum.voters`.
    pub static_voters: Option<Vec<(NodeId, String, u16)>>,
    /// `controller.quorum.bootstrap.servers`.
    pub bootstrap_servers: Vec<(String, u16)>,
    /// The first of `controller.listener.names`: the listener on which this node connects to its peers.
    pub default_listener: String,
    /// `controller.quorum.election.timeout.ms` (1 s).
    pub election_timeout: Duration,
    /// `controller.quorum.election.backoff.max.ms` (1 s).
    pub election_backoff_max: Duration,
    /// `controller.quorum.fetch.timeout.ms` (2 s).
    pub fetch_timeout: Duration,
    /// `controller.quorum.request.timeout.ms` (2 s).
    pub request_timeout: Duration,
    /// `controller.quorum.retry.backoff.ms` (20 ms).
    pub retry_backoff: Duration,
    /// `controller.quorum.fetch.max.bytes` (1 MiB), sent in this replica's fetches.
    pub fetch_max_bytes: u32,
    /// `controller.quorum.fetch.snapshot.max.bytes` (1 MiB).
    pub fetch_snapshot_max_bytes: u32,
    /// `quorate.fast.failover`: start a pre-vote when the leader's connection is reset or refused, or when a fetch is
    /// overdue.
    pub fast_failover: bool,
    /// `controller.quorum.auto.join.enable`.
    pub auto_join: bool,
    /// True if this process has the controller role: only such a replica can be a voter.
    pub is_controller: bool,
    /// The kraft.version range this node supports: (0, 1).
    pub kraft_version_range: (u16, u16),
    /// How many epochs requests may add to a voter's epoch right after its start (`epoch_limit.rs`).
    pub epoch_credit: u32,
    /// Seeds jitter and election timeouts.
    pub seed: u64,
    /// Seeds the passes that a leader gives its voters. No value that other nodes can see may be derived from it.
    pub secret_seed: u64,
    /// A known bug, switched on by a test.
    #[cfg(feature = "mutants")]
    pub mutant: Option<crate::Mutant>,
}

impl Config {
    /// Kafka's default timeouts for a controller with one listener named CONTROLLER.
    pub fn new(node_id: NodeId, directory_id: Uuid, cluster_id: &str) -> Config {
        Config {
            node_id,
            directory_id,
            cluster_id: cluster_id.to_owned(),
            listeners: Vec::new(),
            static_voters: None,
            bootstrap_servers: Vec::new(),
            default_listener: "CONTROLLER".to_owned(),
            election_timeout: Duration::from_millis(1000),
            election_backoff_max: Duration::from_millis(1000),
            fetch_timeout: Duration::from_millis(2000),
            request_timeout: Duration::from_millis(2000),
            retry_backoff: Duration::from_millis(20),
            fetch_max_bytes: 1024 * 1024,
            fetch_snapshot_max_bytes: 1024 * 1024,
            fast_failover: true,
            auto_join: false,
            is_controller: true,
            kraft_version_range: (0, 1),
            epoch_credit: 500,
            seed: 0,
            secret_seed: 0,
            #[cfg(feature = "mutants")]
            mutant: None,
        }
    }

    /// This replica's own id and directory.
    pub fn local_key(&self) -> ReplicaKey {
        ReplicaKey { id: self.node_id, directory_id: Some(self.directory_id) }
    }
}

/// The state that was read from disk at start.
#[derive(Clone, Debug, Default)]
pub struct RecoveredState {
    /// The saved election state: the later one of the two vote files.
    pub quorum_state: Option<ElectionState>,
    /// Where the log and its epochs start and end.
    pub log: LogSummary,
    /// Ids of the snapshots on disk, ascending. The bootstrap checkpoint (0, 0) may be among them and is ignored. None
    /// ends after the log (asserted): the log must be reset to such a snapshot first.
    pub snapshots: Vec<OffsetAndEpoch>,
    /// Voter sets by the offset of their control record, or of the last record in the snapshot whose header held them;
    /// `None` for the bootstrap checkpoint (0, 0).
    pub voters: Vec<(Option<Offset>, VoterSet)>,
    /// kraft.version levels, by the same offsets.
    pub kraft_versions: Vec<(Option<Offset>, u16)>,
    /// The voters named by LeaderChange records, by offset, ascending. A record that repeats the previous voters may be
    /// left out.
    pub leader_voters: Vec<(Offset, Vec<NodeId>)>,
    /// The committed offset that an earlier process saved. `None` if Quorate has not saved one yet.
    pub committed: Option<CommittedMark>,
    /// The batches at the end of the log, ascending and without a gap: all that may not be committed, and the last
    /// committed one before them, if there is one.
    pub last_batches: Vec<BatchId>,
    /// The metadata holds topics. Another quorum's log must not replace it.
    pub has_topics: bool,
}

/// Identifies a batch. If two logs hold the same batch, they are equal up to its end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchId {
    /// Offset of its first record.
    pub base_offset: Offset,
    /// One past its last record.
    pub end_offset: Offset,
    /// Epoch of the leader that wrote it.
    pub epoch: Epoch,
    /// CRC-32C of its attributes and records, from its header.
    pub crc: u32,
}

impl BatchId {
    /// Reads the identity of an encoded batch.
    pub(crate) fn of(batch: &LogBatch) -> BatchId {
        let header = BatchHeader::parse(&batch.bytes);
        BatchId {
            base_offset: batch.base_offset,
            end_offset: batch.end_offset,
            epoch: batch.epoch,
            crc: header.map_or(0, |header| header.crc),
        }
    }
}

/// Where the log and its epochs start and end. All of it is synced.
#[derive(Clone, Debug, Default)]
pub struct LogSummary {
    /// The first offset in the log.
    pub start: Offset,
    /// One past the last record; the epoch of that record, or, in an empty log, of the snapshot
    /// that ends at `start` (0 without one).
    pub end: OffsetAndEpoch,
    /// Each epoch that occurs in the log with the offset of its first record, ascending.
    pub epoch_starts: Vec<(Epoch, Offset)>,
}

/// The `quorum-state` file: the epoch and the vote, which must survive a crash.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ElectionState {
    /// The current epoch.
    pub epoch: Epoch,
    /// The leader of that epoch, if known.
    pub leader: Option<NodeId>,
    /// The replica that got this replica's vote in that epoch.
    pub voted: Option<ReplicaKey>,
    /// Ids of the voters, saved at kraft.version 0 only. A replica that is configured without voters keeps the saved
    /// ones.
    pub voters: Vec<NodeId>,
    /// Version of the file to be written: 0 at kraft.version 0, else 1.
    pub data_version: u16,
    /// True while a voter that started with an empty disk is recovering (`recovery.rs`). Only Quorate's own vote file
    /// has this field.
    pub recovering: bool,
    /// True while this voter does not know which votes it has given, because both vote files were missing. Only
    /// Quorate's own vote file has this field.
    pub votes_lost: bool,
    /// True while a recovering replica fetches a log that may lack later changes of the voters. Only Quorate's own vote file
    /// has this field.
    pub voters_outdated: bool,
    /// Set from a recovery or a restore until the log is used (`unused_log.rs`). Only Quorate's own vote file has this field.
    pub unused: Option<quorate_base::UnusedLog>,
}

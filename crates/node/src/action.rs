//! Everything that a node can request from its driver. Actions are executed strictly in order. Each is complete before
//! the next one starts, unless its description names an event that reports completion.

use crate::event::{RequestId, RpcId};
use bytes::Bytes;
use quorate_base::{CommittedMark, Epoch, NodeId, Offset, OffsetAndEpoch};
pub use quorate_controller::LogLevel;
use quorate_controller::ReadView;
use quorate_metadata::Image;
use quorate_protocol::control::ControlRecord;
use quorate_protocol::messages::{FetchResponse, FetchSnapshotResponse};
use quorate_protocol::{AnyRequest, AnyResponse};
use quorate_raft::ElectionState;
use std::time::Duration;

/// An instruction to the driver.
#[derive(Debug)]
pub enum Action {
    /// Write and sync both vote files (`quorum-state` and `quorate.vote`) before the next action.
    PersistElectionState(ElectionState),
    /// Save the committed offset on the disk thread. The file may lag.
    SaveCommitted(CommittedMark),
    /// Append an encoded batch to the log. Asynchronous: [`crate::Event::Persisted`] follows once it
    /// is synced. Appends are contiguous.
    AppendLog(LogAppend),
    /// Truncate the log durably before the next action. Queued appends at or above the new end are dropped.
    TruncateLog {
        /// The new end.
        to: OffsetAndEpoch,
    },
    /// Send a request to a peer. [`crate::Event::PeerAnswered`] always follows.
    Send {
        /// Id of this request, which comes back with the response.
        rpc: RpcId,
        to: PeerAddress,
        /// The request. The driver picks the highest version that both sides support.
        request: AnyRequest,
        /// After this the driver reports [`crate::RpcFailure::Timeout`].
        timeout: Duration,
    },
    /// Respond to a request.
    Respond { token: RequestId, response: AnyResponse },
    /// Respond to a fetch of records that are no longer in the node's memory. The driver reads them from the log into
    /// the response's only partition, off the core thread, and sends it.
    RespondFetchFromLog {
        token: RequestId,
        /// The response, with empty `records`.
        response: FetchResponse,
        /// First offset to read.
        from: Offset,
        /// Read nothing at or above this offset.
        end: Offset,
        /// About this many bytes, but at least one whole batch.
        max_bytes: u32,
    },
    /// Respond to FetchSnapshot with a slice of a snapshot. The driver fills the only partition's bytes and size (or
    /// POSITION_OUT_OF_RANGE / SNAPSHOT_NOT_FOUND), off the core thread.
    RespondSnapshotChunk {
        token: RequestId,
        /// The response, with empty `unaligned_records` and `size` 0.
        response: FetchSnapshotResponse,
        /// Id of the snapshot.
        id: OffsetAndEpoch,
        /// First byte to read.
        position: u64,
        /// At most this many bytes.
        max_bytes: u32,
    },
    /// Write a snapshot of this image on the snapshot thread.
    /// [`crate::Event::SnapshotWritten`] or `SnapshotFailed` follows.
    WriteSnapshot(Box<SnapshotJob>),
    /// Write a received chunk of the leader's snapshot at this position of a part file.
    SnapshotDownload {
        /// Id of the snapshot.
        id: OffsetAndEpoch,
        /// Position of the bytes.
        position: u64,
        bytes: Bytes,
    },
    /// Delete the part file of an abandoned download.
    SnapshotDiscard {
        /// Id of the snapshot.
        id: OffsetAndEpoch,
    },
    /// Read committed batches that are no longer in memory, off the core thread;
    /// [`crate::Event::LogRead`] follows.
    ReadLog {
        /// First offset to read.
        from: Offset,
        /// Read nothing at or above this offset.
        end: Offset,
        /// About this many bytes, but at least one whole batch.
        max_bytes: u32,
    },
    /// The download is complete: sync and rename the part file, load it, and empty the log, which then starts at the
    /// snapshot's end. [`crate::Event::SnapshotInstalled`], `SnapshotRejected` or `SnapshotOfOtherLog` follows.
    SnapshotInstall {
        /// Id of the snapshot.
        id: OffsetAndEpoch,
        /// All records of the log below this offset are known to be committed.
        committed: Offset,
    },
    /// The committed metadata or the leader has changed. The driver publishes the new state to readers (clients that ask for
    /// something, metrics, console), and drops the previous one off the core thread. Responses to changes come later, so a
    /// client that gets one finds the change in the published state.
    Publish {
        /// The committed state.
        view: ReadView,
        /// One past the last applied record. It may belong to an unfinished metadata transaction, which the view does not show.
        applied: Offset,
    },
    /// The node's role in the quorum has changed; for logs, metrics, health checks and the start-up line.
    RoleChanged {
        /// The role, as in Kafka's `current-state`: leader, follower, candidate, …
        role: &'static str,
        /// The current epoch.
        epoch: Epoch,
        /// The leader, if known.
        leader: Option<NodeId>,
        /// True once this node leads and its controller has caught up, so that it handles requests.
        active: bool,
    },
    /// Why a request was rejected, if its response has no field for the reason. Comes before the response; for the
    /// audit log.
    Explain {
        token: RequestId,
        /// What is wrong, and what to do about it.
        why: String,
    },
    /// The following records belong to this request, and the earlier ones do not. For the audit log.
    Resume { token: RequestId },
    /// A line for the operator.
    Log {
        /// How urgent it is.
        level: LogLevel,
        /// What happened, with ids.
        message: String,
    },
    /// This node must stop: its state is wrong or its log cannot be replayed. Exit code 3.
    Fatal {
        /// What happened, with offset and record, and what to do next.
        message: String,
        /// It stops because the other controllers follow another leader, with another log.
        has_other_quorum: bool,
    },
    /// The shutdown is complete: sync queued writes and exit with code 0.
    ShutdownComplete,
}

/// One encoded record batch for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogAppend {
    /// Offset of its first record.
    pub base_offset: Offset,
    /// One past its last record.
    pub end_offset: Offset,
    /// Epoch of the leader that wrote it.
    pub epoch: Epoch,
    /// Its wall-clock time, for `segment.ms`.
    pub append_time_ms: i64,
    /// The batch in its format on disk.
    pub bytes: Bytes,
}

/// A snapshot to write.
#[derive(Debug)]
pub struct SnapshotJob {
    /// Its name: end offset and epoch of the last record in it.
    pub id: OffsetAndEpoch,
    /// The committed state at that offset.
    pub image: Image,
    /// The quorum's records for its header (KRaftVersion, KRaftVoters); empty at kraft.version 0.
    pub control_records: Vec<ControlRecord>,
    /// `LastContainedLogTimestamp` of the header.
    pub last_contained_log_timestamp_ms: i64,
}

/// What a node has in memory of its snapshot and its log.
#[derive(Debug)]
pub struct MemoryCopy {
    /// The applied records.
    pub snapshot: SnapshotJob,
    /// Where `batches` begin. That is the end of the snapshot, unless the node has not caught up since it started.
    pub start: Offset,
    /// The rest of the log.
    pub batches: Vec<Bytes>,
}

/// Address of a peer. The driver resolves the host name again on each attempt.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PeerAddress {
    /// The peer's node id, if known. Bootstrap servers have none.
    pub node: Option<NodeId>,
    /// Name or address.
    pub host: String,
    pub port: u16,
}

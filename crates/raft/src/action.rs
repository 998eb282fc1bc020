use crate::{ElectionState, PeerRequest, RequestId, RpcId};
use bytes::Bytes;
use quorate_base::{CommittedMark, Epoch, LogLevel, NodeId, Offset, OffsetAndEpoch};
use quorate_protocol::AnyResponse;
use quorate_protocol::ErrorCode;
use quorate_protocol::messages::{FetchResponse, FetchSnapshotResponse};
use std::time::Duration;

/// What the driver has to do, strictly in order: an action starts when the one before it is complete. Each action says
/// when it is complete.
#[derive(Clone, PartialEq, Debug)]
pub enum Action {
    /// Complete when synced: later actions rely on it.
    PersistElectionState(ElectionState),
    /// Write the committed offset to its own file. Complete when queued: the file may lag.
    SaveCommitted(CommittedMark),
    /// Complete when queued; `Event::Persisted` follows when it is synced. Later `RespondFetch` actions may read these
    /// records at once, so the driver serves unwritten records from memory.
    AppendLog {
        /// The batch, which starts at the end of the log.
        batch: LogBatch,
    },
    /// Drop all records at and above `to.offset`. Complete when done, or when queued so that no earlier append is
    /// reported as persisted afterwards. Never below the high watermark.
    TruncateLog {
        /// The new end, and the epoch of the last record that is kept.
        to: OffsetAndEpoch,
    },
    /// Complete when queued. It must not wait for an earlier request to the same peer: a vote cannot wait for a parked
    /// fetch. The driver picks the API version.
    Send {
        /// Comes back in `Event::Response`.
        rpc: RpcId,
        /// The peer. The driver resolves the host name again on each connection attempt.
        to: PeerAddress,
        /// The request, in the form of the newest version.
        request: PeerRequest,
        /// After this long the driver reports `RpcFailure::Timeout`.
        timeout: Duration,
    },
    /// Respond to a request.
    Respond {
        /// Id of the request.
        token: RequestId,
        /// The response.
        response: AnyResponse,
    },
    /// Respond to a Fetch with records: the driver puts the bytes into the only partition's `records`.
    RespondFetch {
        /// Id of the request.
        token: RequestId,
        /// The response, with empty `records`.
        response: FetchResponse,
        /// The records to read.
        read: LogRead,
    },
    /// Respond to a FetchSnapshot. The driver fills `unaligned_records` and `size` of the only partition. If `position`
    /// is not below the file's size, it sets the partition's error to POSITION_OUT_OF_RANGE; if the snapshot has been
    /// deleted, to SNAPSHOT_NOT_FOUND.
    RespondSnapshotChunk {
        /// Id of the request.
        token: RequestId,
        /// The response, without bytes and size.
        response: FetchSnapshotResponse,
        /// The bytes to read.
        read: SnapshotRead,
    },
    /// The high watermark has advanced. It never goes back while a process runs.
    HighWatermark {
        /// All records below are committed.
        offset: Offset,
    },
    /// The leader or the epoch has changed, or the leader was lost.
    LeaderChanged {
        /// The leader, if one is known.
        leader: Option<NodeId>,
        /// The current epoch.
        epoch: Epoch,
    },
    /// This replica leads. Comes before the `AppendLog` of the epoch's first batch. The replica may serve as controller
    /// once the high watermark is above `start_offset`.
    BecameLeader {
        /// The new epoch.
        epoch: Epoch,
        /// Offset of this epoch's LeaderChange record.
        start_offset: Offset,
    },
    /// This replica does not lead any more: records above the high watermark may never be committed.
    LostLeadership {
        /// The epoch it led.
        epoch: Epoch,
    },
    /// Write these bytes at this position of the file of the snapshot being received. Position 0 starts the file again.
    /// Complete when written or queued.
    WriteSnapshotChunk {
        /// The snapshot's id.
        id: OffsetAndEpoch,
        /// Position in the file.
        position: u64,
        /// The bytes.
        bytes: Bytes,
    },
    /// The snapshot is complete: check it, sync it, delete the whole log, and let it start and end at `id.offset`.
    /// `Event::SnapshotInstalled`, `SnapshotRejected` or `SnapshotOfOtherLog` follows. State built from the log must be
    /// rebuilt from the snapshot.
    InstallSnapshot {
        /// The snapshot's id.
        id: OffsetAndEpoch,
    },
    /// Delete the snapshot being received.
    DiscardSnapshot {
        /// The snapshot's id.
        id: OffsetAndEpoch,
    },
    /// The response to `Event::UpgradeKraftVersion`.
    KraftVersionUpgrade {
        /// Id of the event.
        token: RequestId,
        /// `ErrorCode::None` if the record was appended, or would be.
        error: ErrorCode,
        /// Why it failed.
        message: Option<String>,
    },
    /// A line for the operator: what happened, with which peer, and why.
    Log {
        /// How urgent it is.
        level: LogLevel,
        /// The line.
        message: String,
    },
    /// This process has to end, to protect data. No action follows.
    Stop {
        /// What happened, and what the operator can do.
        reason: String,
    },
    /// The process may end. No action follows.
    ShutdownComplete,
}

/// A record batch, with the values that the log needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogBatch {
    /// Offset of its first record.
    pub base_offset: Offset,
    /// One past its last record.
    pub end_offset: Offset,
    /// Its leader epoch.
    pub epoch: Epoch,
    /// Wall clock of its last record, milliseconds.
    pub append_time_ms: i64,
    /// True for control records (leader change, voters, ...), which the controller skips.
    pub is_control: bool,
    /// The encoded batch.
    pub bytes: Bytes,
}

/// A part of the log: whole batches from `from`, at least one, at most about `max_bytes`, none that starts at or above
/// `end`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogRead {
    /// The first offset to read. The batch that contains it is read whole.
    pub from: Offset,
    /// Limit in bytes; the first batch may exceed it.
    pub max_bytes: u32,
    /// The end of the log when the response was decided.
    pub end: Offset,
    /// Commits wait for this reader.
    pub is_for_voter: bool,
}

/// A slice of a snapshot file, not aligned to batches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SnapshotRead {
    /// The snapshot's id.
    pub id: OffsetAndEpoch,
    /// Position in the file.
    pub position: u64,
    /// At most this many bytes.
    pub max_bytes: u32,
}

/// The address of a peer.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PeerAddress {
    /// The node expected at this address; `None` for a bootstrap server.
    pub node: Option<NodeId>,
    /// Host name or address.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

//! Everything that can happen to a node. The node has no other input.

use bytes::Bytes;
use quorate_base::{Epoch, NodeId, Offset, OffsetAndEpoch, Time};
use quorate_controller::RequestContext;
use quorate_metadata::{Image, ZooKeeperCopy};
use quorate_protocol::{AnyResponse, ControllerRequest};
use quorate_raft::{RpcFailure, VoterSet};
use std::time::Duration;

/// Identifies an incoming request; never reused while the process runs.
pub type RequestId = u64;

/// Identifies an outgoing request to a peer.
pub type RpcId = u64;

/// An input from the driver.
#[derive(Debug)]
pub enum Event {
    /// A decoded request. The driver has already unwrapped an Envelope (`context.forwarded`), and wraps the response
    /// again.
    Request {
        /// Comes back with the response.
        token: RequestId,
        /// The client, the listener and the version.
        context: RequestContext,
        request: ControllerRequest,
    },
    /// The connection of this request has closed: a parked fetch is forgotten, and no response is needed.
    Cancelled { token: RequestId },
    /// The client has left, but the audit needs the response. The request is refused if it still waits for its turn.
    Withdrawn { token: RequestId },
    /// The outcome of an [`crate::Action::Send`].
    PeerAnswered {
        /// The id given with the send.
        rpc: RpcId,
        /// The peer's response, or why there is none.
        result: Result<AnyResponse, RpcFailure>,
    },
    /// A part of a large response has arrived. Only a hint: the peer is alive.
    ResponseArriving {
        /// The request.
        rpc: RpcId,
    },
    /// The result of the driver's regular check of the disk has changed. A node begins with a disk that works.
    DiskChecked {
        /// Whether a `PersistElectionState` would succeed now.
        can_save_vote: bool,
    },
    /// The last `PersistElectionState` is done. Only a hint: deadlines grow if disks are slow.
    ElectionStateSaved {
        /// How long it took.
        took: std::time::Duration,
    },
    /// A connection to a peer was reset or refused, so its process is probably gone.
    PeerDown {
        /// The peer.
        node: NodeId,
    },
    /// A broker's connections were reset or refused, so its process is probably gone. The active controller uses this
    /// if `quorate.fast.fencing` is not `off`.
    BrokerProcessDead {
        broker: NodeId,
        /// The registration that the report is about.
        epoch: i64,
        /// When it was last seen. A later heartbeat shows that it is alive.
        silent_since: Time,
    },
    /// The log is synced up to here. `end.epoch` is the epoch of the last synced batch. It distinguishes a valid report
    /// from one about records that have since been truncated.
    Persisted {
        /// One past the last synced record, and its epoch.
        end: OffsetAndEpoch,
    },
    /// The snapshot from [`crate::Action::WriteSnapshot`] is complete and synced.
    SnapshotWritten {
        id: OffsetAndEpoch,
        /// Its size on disk.
        size_bytes: u64,
    },
    /// Writing a snapshot failed; the node keeps working without it.
    SnapshotFailed {
        id: OffsetAndEpoch,
        /// The error.
        why: String,
    },
    /// A snapshot from the leader was installed and loaded. The log is now empty and starts at the snapshot's end.
    SnapshotInstalled {
        id: OffsetAndEpoch,
        /// The state in the snapshot.
        image: Box<Image>,
        /// The voter set in its header, if there is one.
        voters: Option<VoterSet>,
        /// The kraft.version in its header; 0 if there is none.
        kraft_version: u16,
        /// `LastContainedLogTimestamp` of its header.
        last_contained_log_timestamp_ms: i64,
    },
    /// A received snapshot was damaged or could not be written; the log is unchanged.
    SnapshotRejected {
        id: OffsetAndEpoch,
        /// What is wrong with it.
        why: String,
    },
    /// A received snapshot has none of the committed topics; the log is unchanged.
    SnapshotOfOtherLog { id: OffsetAndEpoch },
    /// The result of [`crate::Action::ReadLog`].
    LogRead {
        /// The requested offset.
        from: Offset,
        /// Whole batches, the first of which contains `from`; or why they cannot be read.
        batches: Result<Bytes, String>,
    },
    /// Retention deleted the segments below this offset.
    LogStartMoved {
        /// The new first offset.
        start: Offset,
    },
    /// Retention deleted snapshots.
    SnapshotsDeleted { ids: Vec<OffsetAndEpoch> },
    /// This process could not handle any event for that long: it was suspended, or waited for its disk. Brokers could not
    /// reach it, so that time does not count for their sessions. Comes before the next other event.
    WasPaused {
        /// The time since the driver last ran.
        length: Duration,
    },
    /// Comes before a large request, and its actions are executed first. Voters suspect a leader whose response is late, and
    /// a parked fetch has used up most of that time.
    SlowWorkAhead,
    /// Heartbeats of brokers wait in the driver's queue. Comes right before [`Event::Timeout`], so that their brokers are not
    /// fenced.
    HeartbeatsQueued {
        /// When the oldest one arrived.
        since: Time,
    },
    /// The metadata in ZooKeeper, for the log of a quorum that waits for it.
    ZooKeeperCopy {
        /// The epoch in which this node has taken control of the cluster in ZooKeeper.
        epoch: Epoch,
        copy: ZooKeeperCopy,
    },
    /// The time returned by `next_timeout` has come.
    Timeout,
    /// Transfer leadership to a voter, or with `None` to the one that has caught up most. Ignored unless this node
    /// leads.
    TransferLeader {
        /// The preferred leader.
        to: Option<NodeId>,
    },
    /// SIGTERM: resign if this node leads, and finish with [`crate::Action::ShutdownComplete`].
    Shutdown,
}

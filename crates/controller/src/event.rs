//! All inputs of the controller, and all its outputs.

use crate::{RequestContext, RequestId};
use quorate_base::{Epoch, LogLevel, NodeId, Offset, OffsetAndEpoch, Time};
use quorate_metadata::{Image, ZooKeeperCopy};
use quorate_protocol::{AnyResponse, ControllerRequest, ErrorCode, MetadataRecord};
use std::time::Duration;

/// An input from the node.
#[derive(Debug)]
pub enum Event {
    /// A decoded request, except for raft's own APIs.
    Request {
        /// Comes back with the response.
        token: RequestId,
        /// The client, the listener and the version.
        context: RequestContext,
        /// The request.
        request: ControllerRequest,
    },
    /// The client of a request has left. It may still get a response.
    Cancelled {
        /// Id of the request.
        token: RequestId,
    },
    /// The client has left, but the audit needs the response. The request is refused if it still waits for its turn.
    Withdrawn {
        /// The request.
        token: RequestId,
    },
    /// This node leads, the first record of its epoch is committed, and everything before is replayed. The controller
    /// is active from now on.
    Activated {
        /// The epoch it leads in.
        epoch: Epoch,
    },
    /// This node has replaced a leader before the fetch timeout was over. Comes right after [`Event::Activated`].
    TookOverEarly {
        /// The end of that timeout.
        timeout_at: Time,
    },
    /// This node does not lead any more.
    Deactivated,
    /// Everything before `end_offset`, the end of an append, is committed.
    Committed {
        /// One past the last committed record.
        end_offset: Offset,
    },
    /// Committed records that this controller did not decide in its current term. Never sent while active.
    Replay {
        /// Offset of the first record.
        base_offset: Offset,
        /// One past the last offset of the batch. A batch of raft's control records has no records for the controller.
        end_offset: Offset,
        /// Epoch of the batch.
        epoch: Epoch,
        /// When it was appended, wall clock.
        append_time_ms: i64,
        /// The records.
        records: Vec<MetadataRecord>,
    },
    /// The state is replaced by a snapshot. Never sent while active.
    SnapshotLoaded {
        /// The metadata in it.
        image: Image,
        /// Its id.
        id: OffsetAndEpoch,
        /// When its last record was appended, wall clock.
        last_timestamp_ms: i64,
    },
    /// Everything is replayed that was committed when this node started to follow, so its ACLs are complete.
    CaughtUp,
    /// The outcome of [`Action::UpgradeKraftVersion`].
    KraftVersionUpgraded {
        /// Id of the request in the action.
        token: RequestId,
        /// `ErrorCode::None` if the control records are appended (or would be, if only validated).
        error: ErrorCode,
        /// Why it failed.
        message: Option<String>,
    },
    /// A broker's process seems to have ended. `quorate.fast.fencing` decides what follows.
    BrokerProcessDead {
        /// Its node id.
        broker: NodeId,
        /// The registration that the report is about.
        epoch: i64,
        /// When it was last seen. A later heartbeat shows that it is alive.
        silent_since: Time,
    },
    /// This process could not handle any event for that long: it was suspended, or waited for its disk. Brokers could not
    /// reach it, so that time does not count for their sessions. Comes before the next other event.
    WasPaused {
        /// The time since the driver last ran.
        length: Duration,
    },
    /// Heartbeats have arrived, but are not handled yet. Comes right before [`Event::Timeout`].
    HeartbeatsQueued {
        /// When the oldest one arrived.
        since: Time,
    },
    /// The metadata in ZooKeeper, for the log. Ignored unless the quorum waits for it. A refusal counts in
    /// [`crate::ReadView::refused_copies`].
    ZooKeeperCopy {
        /// The epoch in which this node has taken control of the cluster in ZooKeeper.
        epoch: Epoch,
        /// The metadata.
        copy: ZooKeeperCopy,
    },
    /// The time given by `next_timeout` has come.
    Timeout,
}

/// An instruction to the node. Executed in order.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a response is moved once, and most actions are one")]
pub enum Action {
    /// Append these records, each in its version, as one batch at the end of raft's log.
    Append {
        /// In order.
        records: Vec<(MetadataRecord, i16)>,
    },
    /// Respond to a request.
    Respond {
        /// Id of the request.
        token: RequestId,
        /// The response.
        response: AnyResponse,
    },
    /// Why a request was rejected, if its response has no field for the reason. For the audit log; comes before
    /// [`Action::Respond`].
    Explain {
        /// Id of the request.
        token: RequestId,
        /// What is wrong, and what to do about it.
        why: String,
    },
    /// The following records belong to this request, and the earlier ones do not. For the audit log.
    Resume {
        /// Id of the request.
        token: RequestId,
    },
    /// Let raft write a new kraft.version. [`Event::KraftVersionUpgraded`] follows.
    UpgradeKraftVersion {
        /// Id of the request.
        token: RequestId,
        /// The new level.
        level: u16,
        /// Only check whether it is possible.
        validate_only: bool,
    },
    /// This node must resign: another one may work better.
    Resign {
        /// What went wrong.
        why: String,
    },
    /// Transfer the leadership to this voter, if it runs and has caught up.
    HandOver {
        /// Its node id.
        to: NodeId,
    },
    /// The state of this node is wrong, or its log cannot be replayed: stop.
    Fatal {
        /// What happened, with offset and record, and what to do next.
        message: String,
    },
    /// A line for the operator.
    Log {
        /// How urgent it is.
        level: LogLevel,
        /// What happened, with ids.
        message: String,
    },
}

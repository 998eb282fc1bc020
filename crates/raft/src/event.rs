use crate::{LogBatch, VoterSet};
use quorate_base::{NodeId, Offset, OffsetAndEpoch};
use quorate_protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, ApiVersionsRequest, ApiVersionsResponse,
    BeginQuorumEpochRequest, BeginQuorumEpochResponse, DescribeQuorumRequest,
    DescribeQuorumResponse, EndQuorumEpochRequest, EndQuorumEpochResponse, FetchRequest,
    FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, RemoveRaftVoterRequest,
    RemoveRaftVoterResponse, TransferLeadershipRequest, TransferLeadershipResponse,
    UpdateRaftVoterRequest, UpdateRaftVoterResponse, VoteRequest, VoteResponse,
};
use quorate_protocol::{AnyRequest, AnyResponse, ApiKey};

/// Identifies an incoming request. The driver assigns it and gets it back with the response.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(pub u64);

/// Identifies an outgoing request. This crate assigns it and gets it back with the outcome.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RpcId(pub u64);

/// Everything that can happen to a replica. The state machine has no other input.
#[derive(Clone, Debug)]
pub enum Event {
    /// A request of a peer, an observer or an administrator. Exactly one of `Action::Respond`, `RespondFetch` and
    /// `RespondSnapshotChunk` follows, unless it is cancelled.
    Request {
        /// Comes back with the response.
        token: RequestId,
        /// Name of the listener that received the request. The response names the leader's endpoint on the same
        /// listener.
        listener: String,
        /// Version of the request and of its response.
        api_version: i16,
        /// Address of the client, for messages only.
        client_host: String,
        /// The decoded request.
        request: PeerRequest,
    },
    /// The connection of that request has closed: no response is needed any more.
    RequestCancelled {
        /// Id of the request.
        token: RequestId,
    },
    /// The outcome of an `Action::Send`. Exactly one for each.
    Response {
        /// As in the `Action::Send`.
        rpc: RpcId,
        /// The response, or why there is none.
        result: Result<PeerResponse, RpcFailure>,
    },
    /// Leader only: append this batch, which is encoded at `base_offset == log_end()` in the current epoch (asserted).
    /// It comes back as `Action::AppendLog` at once.
    Append {
        /// The batch.
        batch: LogBatch,
    },
    /// The local log is synced up to here (`epoch` is that of the last synced record). After an `Action::TruncateLog`,
    /// the driver must not report bytes that were appended before it.
    Persisted {
        /// One past the last synced record and that record's epoch.
        end: OffsetAndEpoch,
    },
    /// This node has written a snapshot, at or below the high watermark.
    SnapshotWritten {
        /// Its id.
        id: OffsetAndEpoch,
    },
    /// Retention deleted a snapshot.
    SnapshotDeleted {
        /// Its id.
        id: OffsetAndEpoch,
    },
    /// Retention deleted the records before `start`. A snapshot at or above `start` must exist.
    LogStartMoved {
        /// The new first offset.
        start: Offset,
    },
    /// `Action::InstallSnapshot` is done: the snapshot is durable and the log is empty, starting and
    /// ending at the snapshot's offset.
    SnapshotInstalled {
        /// Its id.
        id: OffsetAndEpoch,
        /// The voter set in its header, if there is one.
        voters: Option<VoterSet>,
        /// The kraft.version in its header; 0 if there is none.
        kraft_version: u16,
    },
    /// `Action::InstallSnapshot` or `WriteSnapshotChunk` failed: the file is damaged or could not be written. The log
    /// is unchanged; the replica fetches again.
    SnapshotRejected {
        /// Its id.
        id: OffsetAndEpoch,
    },
    /// `Action::InstallSnapshot` has found that the snapshot does not continue this log. The log is unchanged.
    SnapshotOfOtherLog {
        /// Its id.
        id: OffsetAndEpoch,
    },
    /// A part of a large response has arrived. Only a hint: the peer is alive.
    ResponseArriving {
        /// The request.
        rpc: RpcId,
    },
    /// The next event may take long. Only a hint: a leader responds to the voters' parked fetches, before they become overdue.
    SlowWorkAhead,
    /// The last `PersistElectionState` is done. Only a hint: deadlines grow if disks are slow.
    ElectionStateSaved {
        /// How long it took.
        took: std::time::Duration,
    },
    /// A connection to that node was reset or refused, so its process is probably gone. Only a hint.
    PeerDown {
        /// The node.
        node: NodeId,
    },
    /// The time from `next_timeout` has come. Harmless at any other time.
    Timeout,
    /// The process is about to end: a leader resigns first. `Action::ShutdownComplete` follows.
    Shutdown,
    /// Leader only (ignored otherwise): resign and name `to` as the preferred successor, as soon as it has caught up.
    /// If it does not catch up within the request timeout, nothing changes. `None`: resign at once and name the voter
    /// with the most complete log.
    TransferLeader {
        /// The preferred leader.
        to: Option<NodeId>,
    },
    /// The committed metadata now has this many partitions. With topics, this log has priority
    /// ([`crate::RecoveredState::has_topics`]), and in a large cluster the leader may be busy for longer.
    PartitionsCounted {
        /// Those of all topics.
        count: usize,
    },
    /// An observer saves no vote, so its fetches do not show whether it could be a voter.
    DiskChecked {
        /// Whether the disk would take a vote now.
        can_save_vote: bool,
    },
    /// Kafka's broker exits when a controller with its id leads. So this replica does not join the voters by itself while one runs.
    BrokerWithOwnId {
        /// Whether the committed metadata has such a broker that is not fenced.
        runs: bool,
    },
    /// Leader only: a client or a broker has requested a change that is not refused. Send it before the records and the response, while
    /// [`crate::Raft::is_unused`] is true.
    ChangeRequested,
    /// Leader only: raise the finalized kraft.version (0 to 1). `Action::KraftVersionUpgrade` follows.
    UpgradeKraftVersion {
        /// Comes back with the response.
        token: RequestId,
        /// The new level.
        level: u16,
        /// Only check whether it is possible.
        validate_only: bool,
    },
}

/// Why a request got no usable response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RpcFailure {
    /// No response within the timeout of the `Action::Send`.
    Timeout,
    /// The connection broke after it had been established.
    Disconnected,
    /// The connection was refused, or the name does not exist.
    Refused,
    /// There is no route, or no name server responds. The peer may be running.
    Unreachable,
    /// The peer supports no version that can carry this request (for a Vote request with `pre_vote`: version 2).
    UnsupportedVersion,
    /// TLS or SASL failed.
    Authentication,
    /// The response could not be decoded.
    Malformed,
}

/// The requests between raft replicas, and the administrators' requests about the quorum.
#[derive(Clone, PartialEq, Debug)]
#[allow(missing_docs, clippy::large_enum_variant)]
pub enum PeerRequest {
    Vote(VoteRequest),
    BeginQuorumEpoch(BeginQuorumEpochRequest),
    EndQuorumEpoch(EndQuorumEpochRequest),
    Fetch(FetchRequest),
    FetchSnapshot(FetchSnapshotRequest),
    DescribeQuorum(DescribeQuorumRequest),
    AddRaftVoter(AddRaftVoterRequest),
    RemoveRaftVoter(RemoveRaftVoterRequest),
    UpdateRaftVoter(UpdateRaftVoterRequest),
    /// Only received. Kafka has no such request.
    TransferLeadership(TransferLeadershipRequest),
    /// Only sent, never received: gets a new voter's kraft.version range.
    ApiVersions(ApiVersionsRequest),
}

/// The responses to `PeerRequest`s.
#[derive(Clone, PartialEq, Debug)]
#[allow(missing_docs, clippy::large_enum_variant)]
pub enum PeerResponse {
    Vote(VoteResponse),
    BeginQuorumEpoch(BeginQuorumEpochResponse),
    EndQuorumEpoch(EndQuorumEpochResponse),
    Fetch(FetchResponse),
    FetchSnapshot(FetchSnapshotResponse),
    DescribeQuorum(DescribeQuorumResponse),
    AddRaftVoter(AddRaftVoterResponse),
    RemoveRaftVoter(RemoveRaftVoterResponse),
    UpdateRaftVoter(UpdateRaftVoterResponse),
    TransferLeadership(TransferLeadershipResponse),
    ApiVersions(ApiVersionsResponse),
}

macro_rules! between_any {
    ($($variant:ident),*; only sent: $sent:ident) => {
        impl PeerRequest {
            /// The API of this request.
            pub fn api_key(&self) -> ApiKey {
                match self {
                    $(PeerRequest::$variant(_) => ApiKey::$variant,)*
                    PeerRequest::$sent(_) => ApiKey::$sent,
                }
            }
        }
        impl From<PeerRequest> for AnyRequest {
            fn from(request: PeerRequest) -> AnyRequest {
                match request {
                    $(PeerRequest::$variant(r) => AnyRequest::$variant(r),)*
                    PeerRequest::$sent(r) => AnyRequest::$sent(r),
                }
            }
        }
        impl From<PeerResponse> for AnyResponse {
            fn from(response: PeerResponse) -> AnyResponse {
                match response {
                    $(PeerResponse::$variant(r) => AnyResponse::$variant(r),)*
                    PeerResponse::$sent(r) => AnyResponse::$sent(r),
                }
            }
        }
        /// Returns the request unchanged if raft does not handle it.
        impl TryFrom<AnyRequest> for PeerRequest {
            type Error = Box<AnyRequest>;
            fn try_from(request: AnyRequest) -> Result<PeerRequest, Box<AnyRequest>> {
                match request {
                    $(AnyRequest::$variant(r) => Ok(PeerRequest::$variant(r)),)*
                    other => Err(Box::new(other)),
                }
            }
        }
        /// Returns the response unchanged if raft does not handle it.
        impl TryFrom<AnyResponse> for PeerResponse {
            type Error = Box<AnyResponse>;
            fn try_from(response: AnyResponse) -> Result<PeerResponse, Box<AnyResponse>> {
                match response {
                    $(AnyResponse::$variant(r) => Ok(PeerResponse::$variant(r)),)*
                    AnyResponse::$sent(r) => Ok(PeerResponse::$sent(r)),
                    other => Err(Box::new(other)),
                }
            }
        }
    };
}

between_any!(
    Vote,
    BeginQuorumEpoch,
    EndQuorumEpoch,
    Fetch,
    FetchSnapshot,
    DescribeQuorum,
    AddRaftVoter,
    RemoveRaftVoter,
    UpdateRaftVoter,
    TransferLeadership;
    only sent: ApiVersions
);

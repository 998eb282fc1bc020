use crate::Uuid;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The id of a controller or broker, `node.id` in the configuration. Kafka's protocol and files write -1 for "no node". Inside
/// Quorate that is an `Option`, so an id is never negative.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NodeId(pub i32);

impl NodeId {
    /// The id in one of Kafka's messages, where any negative number means "no node".
    pub fn known(number: i32) -> Option<NodeId> {
        (number >= 0).then_some(NodeId(number))
    }

    /// The id for one of Kafka's messages, -1 for "no node".
    pub fn or_minus_one(id: Option<NodeId>) -> i32 {
        id.map_or(-1, |id| id.0)
    }

    /// Ids from one of Kafka's messages.
    pub fn list(numbers: &[i32]) -> Vec<NodeId> {
        numbers.iter().copied().map(NodeId).collect()
    }

    /// Ids for one of Kafka's messages.
    pub fn numbers(ids: &[NodeId]) -> Vec<i32> {
        ids.iter().map(|id| id.0).collect()
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl From<i32> for NodeId {
    fn from(id: i32) -> NodeId {
        NodeId(id)
    }
}

/// A text is not the id of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("expected a whole number from 0 up")]
pub struct NotANodeId;

impl std::str::FromStr for NodeId {
    type Err = NotANodeId;

    fn from_str(text: &str) -> Result<NodeId, NotANodeId> {
        text.parse().ok().and_then(NodeId::known).ok_or(NotANodeId)
    }
}

/// A leader epoch of the metadata log. Never negative inside the core.
pub type Epoch = i32;
/// A record offset in the metadata log. An *end* offset is one past the last record.
pub type Offset = i64;

/// How far `quorate recover` raises the epoch above the highest one seen. The voters that are gone may have held
/// elections that no remaining node knows of. Each election raises the epoch by one. Even a quorum that fails to elect
/// a leader for an hour holds fewer elections than this.
pub const RECOVERY_EPOCH_MARGIN: Epoch = 10_000;

/// A recovery leaves at least this gap between the epochs of its log and of a log that was not part of it. It is narrower
/// than the margin, because that log may have seen later elections than the recovered one. Hostile requests can cause such
/// a gap as well.
pub const RECOVERY_EPOCH_GAP: Epoch = RECOVERY_EPOCH_MARGIN / 2;

/// How far a restored backup (`quorate restore`) begins above the epoch of its last record. Former voters heed only the gap of a recovery.
/// It is not much more, because a later restore of an older backup has to wait for the clock to pass this epoch.
pub const RESTORE_EPOCH_MARGIN: Epoch = RECOVERY_EPOCH_GAP + RESTORE_EPOCH_GAP;

/// A restored backup begins at least this far above the epoch of its last record. Earlier releases left only this gap.
pub const RESTORE_EPOCH_GAP: Epoch = 1_000;

/// How far a restored backup begins above the offset of its last record. No log grows that far while a node is offline,
/// so a gap of this size indicates a restored backup.
pub const RESTORE_OFFSET_MARGIN: Offset = 1_000_000_000;

/// A position in the metadata log with the epoch of the record before it; also the id of a snapshot
/// (`offset` is then one past the last contained record, `epoch` the epoch of that record).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct OffsetAndEpoch {
    /// One past the last record meant.
    pub offset: Offset,
    /// Epoch of the last record meant.
    pub epoch: Epoch,
}

/// Kafka compares by epoch first, then offset. This order decides which log is more up to date.
impl Ord for OffsetAndEpoch {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.epoch, self.offset).cmp(&(other.epoch, other.offset))
    }
}

impl PartialOrd for OffsetAndEpoch {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for OffsetAndEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "offset {} epoch {}", self.offset, self.epoch)
    }
}

/// A raft replica: node id plus the id of its metadata log directory (KIP-853). `directory_id` is `None` if the peer
/// did not send it (Kafka's zero UUID).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ReplicaKey {
    /// The node's id.
    pub id: NodeId,
    /// The directory's id, when known.
    pub directory_id: Option<Uuid>,
}

impl fmt::Display for ReplicaKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.directory_id {
            Some(dir) => write!(f, "{}-{}", self.id, dir),
            None => write!(f, "{}", self.id),
        }
    }
}

/// What a node stores on disk about the committed records (`quorate.committed`).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CommittedMark {
    /// The records below this offset were committed, and synced on this disk. Includes the epoch of the last one.
    pub end: OffsetAndEpoch,
    /// Set while the log lacks some committed records, because it was deleted or replaced by an old copy. Only the records
    /// below this offset are there.
    pub held: Option<Offset>,
    /// The voters with their directories, as a leader of the same quorum named them last. An observer that knows no directories
    /// yet lists their ids.
    pub voters: Vec<ReplicaKey>,
    /// The epoch of a recovery that has left this node out. It stays until a record of the recovered log is committed here.
    pub refused_recovery: Option<Epoch>,
    /// The epoch of a leader of the same quorum whose log lacked committed records of this node: the quorum has lost
    /// them, even if later leaders' logs no longer show it.
    pub refused_epoch: Option<Epoch>,
    /// The log was not recovered (`quorate recover`) in any epoch after this one. `None` if a release without this
    /// field wrote the file.
    pub last_recovery: Option<Epoch>,
    /// Each of these voters has acknowledged the committed records below this offset, and may have acknowledged more.
    pub acknowledged: BTreeMap<NodeId, Offset>,
    /// This node is the only voter of its quorum, and the voters have not changed after this point of its log.
    pub alone_since: Option<OffsetAndEpoch>,
    /// The last epoch in the log when Quorate took it over from Kafka.
    pub taken_over_in: Option<Epoch>,
    /// Counts only if the vote files are deleted.
    pub vote_limits: VoteLimits,
}

/// The part of `quorate.vote` that no other voter knows. An operator may delete that file, so the committed mark has a copy.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VoteLimits {
    /// The log may lack records that this node has acknowledged.
    pub recovering: bool,
    /// The log may also lack changes of the voters.
    pub voters_outdated: bool,
    /// The current voters of a static quorum, which may differ from the configured ones.
    pub static_voters: Vec<NodeId>,
}

/// A log that a tool has written, and that no other node and no client has used since. Nobody relies on it yet, so its node can still
/// give way if the tool was run by mistake.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum UnusedLog {
    /// `quorate recover` has written it.
    Recovered {
        /// The last epoch of the log that it has kept. A quorum in an earlier epoch lacks records that may have been used.
        from_epoch: Epoch,
    },
    /// `quorate restore` has written it. The backup still has all its metadata.
    Restored,
}

impl CommittedMark {
    /// The offset below which the committed records are in the log.
    pub fn held(&self) -> Offset {
        self.held.unwrap_or(self.end.offset)
    }
}

impl From<OffsetAndEpoch> for CommittedMark {
    fn from(end: OffsetAndEpoch) -> CommittedMark {
        CommittedMark { end, ..CommittedMark::default() }
    }
}

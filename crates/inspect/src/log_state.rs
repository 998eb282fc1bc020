//! What the segments and snapshots of a directory contain.

use crate::snapshots::SnapshotState;
use crate::voters::VotersAt;
use quorate_base::{Epoch, NodeId, Offset, OffsetAndEpoch};
use quorate_metadata::Image;
use quorate_storage::EpochStart;
use std::path::PathBuf;

/// The state of a segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SegmentState {
    /// The offset in the file name.
    pub base_offset: Offset,
    /// The file.
    pub path: PathBuf,
    /// Its size. If `recover` continues in another file, the end of the part that it takes from this one.
    pub bytes: u64,
    /// The bytes before its first batch that is read. Only `recover` skips any: it continues after a damaged part.
    pub skipped_bytes: u64,
    /// The end of the complete batches that continue the log.
    pub whole_bytes: u64,
    /// The number of these batches.
    pub batches: u64,
    /// The offset after their last record.
    pub end_offset: Offset,
}

/// The leader of an epoch, according to its LeaderChange record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeaderAt {
    /// The offset of the record.
    pub offset: Offset,
    /// The epoch.
    pub epoch: Epoch,
    /// The leader.
    pub leader_id: NodeId,
    /// The voters in the record.
    pub voters: Vec<NodeId>,
}

/// The metadata at an offset.
#[derive(Clone, Debug)]
pub struct ImageAt {
    /// The metadata.
    pub image: Image,
    /// The end of the applied log.
    pub at: OffsetAndEpoch,
    /// Where the replay started: at 0, or at the end of a snapshot.
    pub base: OffsetAndEpoch,
    /// The number of metadata records applied since then.
    pub records: u64,
}

/// Everything read from segments and snapshots.
#[derive(Clone, Debug, Default)]
pub struct LogState {
    /// The segments, by offset. For segments after damage, only the size is known.
    pub segments: Vec<SegmentState>,
    /// The snapshots, by offset.
    pub snapshots: Vec<SnapshotState>,
    /// The epochs that start in the log.
    pub epochs: Vec<EpochStart>,
    /// The first offset of the log.
    pub start: Offset,
    /// The end of the readable log and the epoch of its last record. If the newest complete snapshot ends later, its
    /// id.
    pub end: OffsetAndEpoch,
    /// The timestamp of the last batch, in milliseconds since the Unix epoch.
    pub last_timestamp_ms: Option<i64>,
    /// The timestamp of the first batch that the image lacks because of [`crate::InspectOptions::stop_at`].
    pub skipped_from_ms: Option<i64>,
    /// The last LeaderChange record.
    pub leader: Option<LeaderAt>,
    /// The `kraft.version` at the end.
    pub kraft_version: i16,
    /// The voter set at the end. `None` in a static quorum.
    pub voters: Option<VotersAt>,
    /// The latest image that can be built.
    pub image: Option<ImageAt>,
    /// Where damage stopped the reading: the segment, and the position in it.
    pub damaged: Option<(PathBuf, u64)>,
    /// Whether the next start replaces the segments by the newest snapshot, which contradicts them. The other fields then show the
    /// log after that start. Of the segments, only the size is known.
    pub is_replaced: bool,
}

impl LogState {
    /// The time of the last record, in milliseconds since the Unix epoch. It may be in a snapshot.
    pub fn written_ms(&self) -> Option<i64> {
        let newest = self.snapshots.iter().rfind(|it| it.is_whole);
        self.last_timestamp_ms.or_else(|| newest?.last_contained_log_timestamp_ms)
    }

    /// Whether the last voter set has this id.
    pub fn names_voter(&self, id: NodeId) -> bool {
        self.voters.iter().flat_map(|set| &set.voters).any(|it| it.key.id == id)
    }
}

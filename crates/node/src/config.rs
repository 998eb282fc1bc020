use quorate_base::OffsetAndEpoch;
use quorate_controller::ControllerConfig;
use quorate_metadata::Image;
use std::time::Duration;

/// The configuration of a node.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// Configuration of raft.
    pub raft: quorate_raft::Config,
    /// Configuration of the controller.
    pub controller: ControllerConfig,
    /// When snapshots are written.
    pub snapshots: SnapshotPolicy,
    /// About how many bytes at the end of the log are kept in memory.
    pub tail_max_bytes: usize,
}

/// When a snapshot is due: at the first of these limits, and only if there are new records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SnapshotPolicy {
    /// `metadata.log.max.record.bytes.between.snapshots`.
    pub max_bytes_between: u64,
    /// `metadata.log.max.snapshot.interval.ms`; zero turns snapshots by time off.
    pub max_interval: Duration,
}

impl Default for SnapshotPolicy {
    /// Kafka's defaults: 20 MiB, one hour.
    fn default() -> Self {
        SnapshotPolicy {
            max_bytes_between: 20 * 1024 * 1024,
            max_interval: Duration::from_secs(3600),
        }
    }
}

/// The state that was read from disk at start.
#[derive(Clone, Debug)]
pub struct Recovered {
    /// Raft's part of it.
    pub raft: quorate_raft::RecoveredState,
    /// The newest snapshot's state; [`Image::empty`] if there is none.
    pub image: Image,
    /// The newest snapshot's id; zero if there is none.
    pub image_id: OffsetAndEpoch,
    /// `LastContainedLogTimestamp` of that snapshot.
    pub image_timestamp_ms: i64,
}

impl Recovered {
    /// An empty disk.
    pub fn nothing() -> Recovered {
        Recovered {
            raft: quorate_raft::RecoveredState::default(),
            image: Image::empty(),
            image_id: OffsetAndEpoch::default(),
            image_timestamp_ms: 0,
        }
    }
}

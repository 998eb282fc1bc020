//! Types that all crates share: ids, time, seeded randomness, UUIDs, kinds of log lines.
//!
//! Nothing here depends on Kafka's wire format, and nothing here reads a clock: time is always handed in.
#![forbid(unsafe_code)]

mod attempt;
mod calendar;
mod host_port;
mod ids;
mod incident;
mod prng;
mod time;
mod uuid;

pub use attempt::{Attempt, epoch_limit};
pub use calendar::{UtcDate, utc_text};
pub use host_port::HostPort;
pub use ids::{
    CommittedMark, Epoch, NodeId, Offset, OffsetAndEpoch, RECOVERY_EPOCH_GAP,
    RECOVERY_EPOCH_MARGIN, RESTORE_EPOCH_GAP, RESTORE_EPOCH_MARGIN, RESTORE_OFFSET_MARGIN,
    ReplicaKey, UnusedLog, VoteLimits,
};
pub use incident::{Incident, LogLevel};
pub use prng::Prng;
pub use time::{Now, Time};
pub use uuid::{ParseUuidError, Uuid};

/// The name of the topic whose only partition is the metadata log.
pub const METADATA_TOPIC: &str = "__cluster_metadata";
/// The directory of the metadata log, in the root of a log directory.
pub const METADATA_DIR: &str = "__cluster_metadata-0";

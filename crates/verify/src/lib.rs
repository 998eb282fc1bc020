//! Compares the logs of a partition's replicas. Pure: record batches go in as brokers return them, differences come out.
//!
//! A [`Comparer`] says from which replica it needs more, and keeps only what has no counterpart yet. So a partition of any
//! size takes a few megabytes. Replicas copy whole batches, so usually two headers with the same checksum are enough. Only
//! where they differ, the records are read.
//!
//! Differences that also occur in healthy clusters are not reported. The caller chooses the range of offsets, which ends at the
//! lowest high watermark, and says whether the topic is compacted ([`Cleanup`]).
#![forbid(unsafe_code)]

mod comparer;
mod contents;
mod difference;
mod election;
mod endings;
mod log;
mod old_format;
mod removed;

pub use comparer::{Cleanup, Comparer, Outcome};
pub use contents::ReadRecords;
pub use difference::{Difference, Findings, Held, Kind};
pub use election::{Election, Leaderless, Obstacle, ReplicaEnd, batch_start};
pub use endings::{Endings, Expiry};

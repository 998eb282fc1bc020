//! Inspects metadata logs from outside: in directories that Kafka (from 3.3 on) or Quorate wrote, and in comparison
//! with a running quorum. Only [`recover::execute`] changes what it inspects.
#![forbid(unsafe_code)]

mod advice;
mod auxiliary_files;
mod behind_damage;
mod broker_disk;
mod brokers_copy;
mod compare;
mod copies;
mod files;
mod finding;
pub mod history;
mod inspection;
mod log;
mod log_state;
mod loose_batches;
pub mod recover;
mod rejoining;
mod replaced_log;
mod report;
mod snapshots;
mod trial_start;
mod vote;
mod voters;

pub use advice::Text;
pub use broker_disk::StaleDisk;
pub use brokers_copy::BrokersCopy;
pub use compare::{CompareError, Difference, Source, differences, load_pair};
pub use copies::{
    NotCompared, Relation, RunningQuorum, compare_logs, compare_with_quorum, quorum_lacks_committed,
};
pub use finding::{BatchFile, Finding, Kind, Location, Severity};
pub use inspection::{InspectOptions, Inspection, LogDirState, inspect};
pub use log_state::{ImageAt, LeaderAt, LogState, SegmentState};
pub use rejoining::Rejoining;
pub use snapshots::SnapshotState;
pub use vote::VoteState;
pub use voters::{VotersAt, voter_ids};

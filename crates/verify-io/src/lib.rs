//! Reads the replicas of a running cluster and compares them with [`quorate_verify`]. `quorate verify` and the balancer use it.
#![forbid(unsafe_code)]

mod endings;
mod journal;
mod pace;
mod partition;
mod replicas;
pub mod report;
mod run;
mod sample;
mod starts;
mod target;
mod unpack;
mod wrong_copies;

pub use journal::{Journal, JournalError};
pub use pace::Pace;
pub use partition::{Checked, Checker};
pub use replicas::Replicas;
pub use sample::Sample;
pub use target::{Cluster, FindError, Target, find};
pub use wrong_copies::wrong_copies;

/// Milliseconds since 1970.
fn now_ms() -> i64 {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}

//! What the driver shows in metrics.

use quorate_base::{Offset, Time};
use std::time::Duration;

/// The state of the driver after its last step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// One of [`Status::STAGES`]; `None` unless this node is the active controller of a quorum that migrates.
    pub stage: Option<&'static str>,
    /// ZooKeeper has the records below this offset. A new leader counts from the offset at which it became active.
    pub stored_end: Offset,
    /// Since when ZooKeeper may lack a committed change.
    pub behind_since: Option<Time>,
    /// How long the writes after the last complete comparison took.
    pub comparison_time: Duration,
    /// How long the writes of the last change took.
    pub change_time: Duration,
    /// The running brokers in ZooKeeper mode that get no updates.
    pub failing_brokers: usize,
}

impl Status {
    /// The names of the driver's stages, in order.
    pub const STAGES: [&str; 9] =
        ["pause", "survey", "rehearse", "claim", "read", "copy", "release", "compare", "mirror"];
}

//! What the driver shows in metrics, and in `quorate status`.

use quorate_base::{NodeId, Offset, Time};
use std::time::Duration;

/// If ZooKeeper lacks a change for longer, it is not only busy.
const LATE: Duration = Duration::from_secs(10);

/// The state of the driver after its last step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// One of [`Status::STAGES`]; `None` unless this node is the active controller of a quorum that migrates.
    pub stage: Option<&'static str>,
    /// ZooKeeper has the records below this offset. A new leader counts from the offset at which it became active.
    pub stored_end: Offset,
    /// Since when ZooKeeper may lack a committed change.
    pub behind_since: Option<Time>,
    /// Whether the cluster needs ZooKeeper, and this leader's last attempt to use it has failed.
    pub is_unusable: bool,
    /// How long the writes after the last complete comparison took.
    pub comparison_time: Duration,
    /// How long the writes of the last change took.
    pub change_time: Duration,
    /// The running brokers in ZooKeeper mode that get no updates.
    pub failing_brokers: usize,
    /// A running broker in ZooKeeper mode that has replicas on a failed disk.
    pub failed_disk: Option<NodeId>,
    /// Whether this controller sends updates to any broker in ZooKeeper mode.
    pub instructs_brokers: bool,
    /// When ZooKeeper last accepted a write of this leader.
    pub last_write: Option<Time>,
}

impl Status {
    /// The names of the driver's stages, in order.
    pub const STAGES: [&str; 9] =
        ["pause", "survey", "rehearse", "claim", "read", "copy", "release", "compare", "mirror"];

    /// A sentence about what does not work.
    pub fn problem(&self, now: Time) -> Option<String> {
        let failing = self.failing_brokers;
        let late = self.late_by(now).map(|it| {
            format!("ZooKeeper has lacked changes, or could not be used, for {} s", it.as_secs())
        });
        let unusable = || self.is_unusable.then(|| "ZooKeeper cannot be used".to_owned());
        late.or_else(unusable)
            .or_else(|| {
                (failing > 0)
                    .then(|| format!("{failing} broker(s) in ZooKeeper mode get no updates"))
            })
            .or_else(|| self.failed_disk.map(failed_disk_text))
    }

    /// Whether brokers get updates that another leader could probably not send, because it would need ZooKeeper first.
    pub fn is_needed_by_brokers(&self, now: Time) -> bool {
        let hangs = self.late_by(now).is_some() && self.last_write.is_none_or(|it| it + LATE < now);
        self.instructs_brokers && (self.is_unusable || hangs)
    }

    fn late_by(&self, now: Time) -> Option<Duration> {
        self.behind_since.filter(|it| *it + LATE < now).map(|it| now.since(it))
    }
}

fn failed_disk_text(broker: NodeId) -> String {
    format!(
        "broker {broker} has replicas on a failed disk, and cannot serve those that it leads. Keep that disk, because it may have the \
         last copies. Restart the broker with it. If it is lost, stop the broker, and first elect other replicas where only this one is \
         in sync: with a new disk, or without that directory, it would lead with empty logs"
    )
}

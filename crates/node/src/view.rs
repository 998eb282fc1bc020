use crate::Status;
use crate::node::Node;
use quorate_base::{NodeId, OffsetAndEpoch, Time};
use quorate_controller::{BacklogSize, FastFencing, FencingResults};
use std::time::Duration;

/// Everything that health checks and metrics show about a node, except for the committed image.
#[derive(Clone, PartialEq, Debug)]
pub struct QuorumView {
    /// The node's role and progress.
    pub status: Status,
    /// The quorum, as its raft knows it.
    pub quorum: quorate_raft::QuorumView,
    /// Wall clock in the newest applied batch, in milliseconds; 0 before the first.
    pub applied_timestamp_ms: i64,
    /// Id of the newest snapshot, written or loaded; zero if there is none.
    pub snapshot: OffsetAndEpoch,
    /// Whether a snapshot is being written.
    pub writing_snapshot: bool,
    /// What this node will do next if no event arrives, and when.
    pub next_timeout: Option<(Time, &'static str)>,
    /// The value of `quorate.fast.fencing`, and the results of its guesses.
    pub fast_fencing: (FastFencing, FencingResults),
    /// The work that waits for later steps.
    pub backlog: BacklogSize,
    /// An upper bound for the size of the active controller's records that are not committed.
    pub uncommitted_bytes: usize,
    /// The brokers whose next process waits for the end of their session. Empty unless this node is the active controller.
    pub restarting_brokers: Vec<NodeId>,
}

impl Node {
    /// A copy of this node's state for health checks and metrics. Cheap enough for every half second, but not for every
    /// event.
    pub fn quorum_view(&self) -> QuorumView {
        QuorumView {
            status: self.status(),
            quorum: self.raft.view(),
            applied_timestamp_ms: self.applied.timestamp_ms,
            snapshot: self.snapshots.last,
            writing_snapshot: self.snapshots.writing,
            next_timeout: self.next_timeout(),
            fast_fencing: (
                self.controller.fast_fencing(),
                self.controller.fencing_results().clone(),
            ),
            backlog: self.controller.backlog(),
            uncommitted_bytes: self.controller.uncommitted_bytes(),
            restarting_brokers: self
                .controller
                .heartbeats()
                .restarting(&self.controller.committed().cluster),
        }
    }

    /// The time since each registered broker's last heartbeat, at most one session. Empty unless this node is the
    /// active controller.
    pub fn time_since_heartbeat(&self, now: Time) -> Vec<(NodeId, Duration)> {
        if !self.is_active() {
            return Vec::new();
        }
        let heartbeats = self.controller.heartbeats();
        let brokers = self.controller.committed().cluster.brokers();
        brokers.map(|it| (it.id, heartbeats.time_since_contact(now, it.id, it.epoch))).collect()
    }
}

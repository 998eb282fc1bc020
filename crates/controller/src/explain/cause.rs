//! Finds the cause of a partition change, from the state before and after it.

use crate::cluster_view::has_directory_online;
use crate::reassignment::without;
use quorate_base::{Epoch, NodeId, Offset};
use quorate_metadata::{Elections, Image, Partition};

/// A record's position in the metadata log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct LogPosition {
    /// Offset of the record.
    pub offset: Offset,
    /// Epoch in which it was appended.
    pub epoch: Epoch,
    /// When it was appended, by the leader's clock, in milliseconds since the Unix epoch.
    pub time_ms: i64,
}

/// One change of a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Event {
    /// The record of the change.
    pub at: LogPosition,
    /// The cause of the change.
    pub cause: Cause,
    /// The new leader may lack acknowledged records.
    pub unclean: bool,
    /// The request and its sender, if the audit log has them.
    pub asked_by: Option<String>,
}

/// The cause of a partition change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Cause {
    /// The partition was created.
    Created,
    /// `quorate recover` changed the partition.
    Recovered,
    /// The broker's session ended, or it asked to be fenced.
    Fenced(NodeId),
    /// The broker's registration was removed.
    Unregistered(NodeId),
    /// The broker's process was restarted before its previous session had ended.
    Restarted(NodeId),
    /// The broker shut down cleanly.
    ShutDown(NodeId),
    /// A log directory of the broker failed.
    DirectoryFailed(NodeId),
    /// The broker returned, and the partition had no leader.
    Returned(NodeId),
    /// The preferred leader became the leader again, by the automatic balance or on request.
    Preferred,
    /// An election without an event in the log: it was requested, or the topic's settings changed.
    Elected,
    /// The leader removed these from the ISR, because they lagged for longer than `replica.lag.time.max.ms`.
    FellBehind(Vec<NodeId>),
    /// The leader added these to the ISR.
    CaughtUp(Vec<NodeId>),
    /// A reassignment began.
    ReassignmentBegan,
    /// A reassignment replaced another.
    ReassignmentReplaced,
    /// A reassignment was completed.
    ReassignmentCompleted,
    /// A reassignment was cancelled.
    ReassignmentCancelled,
    /// A change that affects neither leader nor replicas nor ISR.
    Other,
}

impl Cause {
    /// Whether a request can cause this directly. All other causes are events of brokers, or a recovery.
    pub(super) fn can_be_requested(&self) -> bool {
        !matches!(
            self,
            Cause::Recovered
                | Cause::Fenced(_)
                | Cause::Restarted(_)
                | Cause::ShutDown(_)
                | Cause::DirectoryFailed(_)
                | Cause::Returned(_)
                | Cause::FellBehind(_)
                | Cause::CaughtUp(_)
        )
    }
}

/// A partition change whose cause is not known yet.
#[derive(Clone, Debug)]
pub(super) struct Change {
    pub at: LogPosition,
    pub before: Partition,
    pub after: Partition,
}

impl Change {
    /// Whether it may belong to an event that removed this broker: it left the ISR or ELR, or does not lead any more.
    pub fn takes_out(&self, broker: NodeId) -> bool {
        let left = |before: &[NodeId], after: &[NodeId]| {
            before.contains(&broker) && !after.contains(&broker)
        };
        let was_leader = self.before.leader() == Some(broker);
        left(self.before.isr(), self.after.isr())
            || (was_leader && self.after.leader() != Some(broker))
            || (left(self.before.elr(), self.after.elr()) && self.after.leader() != Some(broker))
    }

    /// Whether the new leader may lack acknowledged records.
    pub fn is_unclean(&self) -> bool {
        Elections::is_unclean(&self.before, &self.after)
    }

    /// The cause, if the log has no broker event next to the change.
    pub fn alone(&self, image: &Image) -> Cause {
        let (before, after) = (&self.before, &self.after);
        if let Some(cause) = self.of_assignment() {
            return cause;
        }
        // The broker that was in sync last has left long ago.
        if before.leader().is_none() && after.leader().is_some() {
            return Cause::Elected;
        }
        // A broker reports a single lost replica without a record about itself.
        let has_lost_it = |id: &NodeId| {
            self.takes_out(*id)
                && image.cluster.broker(*id).is_some()
                && !has_directory_online(image, after, *id)
        };
        if let Some(broker) = before.isr().iter().copied().find(has_lost_it) {
            return Cause::DirectoryFailed(broker);
        }
        let left = without(before.isr(), after.isr());
        let came = without(after.isr(), before.isr());
        // A controlled shutdown has one record of its own. The broker gives up more leaderships with later heartbeats,
        // which write none.
        let leaves =
            |id: &NodeId| image.cluster.broker(*id).is_some_and(|it| it.in_controlled_shutdown);
        if let Some(broker) = left.iter().copied().find(leaves) {
            return Cause::ShutDown(broker);
        }
        if before.leader() != after.leader() {
            return if after.has_preferred_leader() { Cause::Preferred } else { Cause::Elected };
        }
        match (left.is_empty(), came.is_empty()) {
            (false, _) => Cause::FellBehind(left),
            (true, false) => Cause::CaughtUp(came),
            (true, true) => Cause::Other,
        }
    }

    fn of_assignment(&self) -> Option<Cause> {
        let (before, after) = (&self.before, &self.after);
        let same = before.replicas() == after.replicas()
            && before.adding() == after.adding()
            && before.removing() == after.removing();
        if same {
            return None;
        }
        Some(match (before.is_reassigning(), after.is_reassigning()) {
            (false, true) => Cause::ReassignmentBegan,
            (true, true) => Cause::ReassignmentReplaced,
            (true, false) if after.replicas() == without(before.replicas(), before.adding()) => {
                Cause::ReassignmentCancelled
            }
            // Also a reassignment that had nothing to copy, and was complete when it began.
            _ => Cause::ReassignmentCompleted,
        })
    }
}

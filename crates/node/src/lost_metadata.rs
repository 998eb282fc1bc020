//! A broker that has metadata from beyond the end of the log stays fenced.
//!
//! Kafka's broker starts from its newest snapshot. After old copies or a recovery, that can be one of the lost part. The broker would
//! lead partitions next to their real leaders. Its requests show that only until the log has grown as far, so the leader remembers it.

use crate::action::LogLevel;
use crate::node::Node;
use quorate_base::{Incident, NodeId, Offset, Time, Uuid};
use quorate_controller::{Action as ControllerAction, RequestContext};
use quorate_protocol::ControllerRequest;
use quorate_protocol::messages::{BrokerHeartbeatRequest, FetchRequest};
use std::time::Duration;

/// A deposed leader also sees later offsets. It resigns within this time, so it reports nothing.
const REPORT_EVERY: Duration = Duration::from_secs(10);
/// Beyond this number, only registered brokers are remembered. A client can name any id.
const BROKERS_MAX: usize = 1024;

/// A broker that has named an offset that this leader's log did not have.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LostMetadata {
    offset: Offset,
    shown_by: Sign,
    report_at: Time,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Sign {
    /// This registration has loaded it. A current snapshot can replace it.
    Heartbeat { broker_epoch: i64 },
    /// This directory has records of another leader of the same epoch. A broker takes no snapshot of that epoch with a lower offset.
    /// So this lasts through its restarts, until its log is empty.
    Fetch { directory_id: Option<Uuid> },
}

impl Node {
    /// Looks at a fetch that its sender may send.
    pub(crate) fn check_fetch_for_lost_metadata(&mut self, now: Time, fetch: &FetchRequest) {
        let Some((key, end, at)) = self.fetch_for_this_leader(fetch) else { return };
        let (log_end, shown_by) =
            (self.raft.log_end(), Sign::Fetch { directory_id: key.directory_id });
        let is_replaced = |it: &LostMetadata| {
            matches!(it.shown_by, Sign::Fetch { .. })
                && (end.offset == 0 || it.shown_by != shown_by)
        };
        if self.lost_metadata.get(&key.id).is_some_and(is_replaced) {
            self.lost_metadata.remove(&key.id);
        }
        // A snapshot has only committed records.
        let may_be_committed = !(0..=log_end.offset).contains(&at.high_watermark);
        if end.epoch == self.raft.epoch()
            && end.offset > log_end.offset
            && may_be_committed
            && !self.raft.names_voter(fetch)
        {
            self.remember_lost_metadata(now, key.id, end.offset, shown_by);
        }
        self.report_lost_metadata(now, key.id);
    }

    /// The offset of such a broker belongs to another log. So the controller is told that it has read nothing of this one.
    pub(crate) fn check_heartbeat_for_lost_metadata(
        &mut self,
        now: Time,
        context: &RequestContext,
        request: &mut ControllerRequest,
    ) {
        let may_be_unfenced = |it: &BrokerHeartbeatRequest| {
            let broker = self.committed().cluster.broker(NodeId(it.broker_id));
            self.is_active()
                && broker.is_some_and(|known| known.fenced && known.epoch == it.broker_epoch)
        };
        if matches!(request, ControllerRequest::BrokerHeartbeat(it) if may_be_unfenced(it))
            && self.controller.deny(context, request, |_| false).is_none()
            && let ControllerRequest::BrokerHeartbeat(heartbeat) = request
            && self.has_lost_metadata(now, heartbeat)
        {
            heartbeat.current_metadata_offset = -1;
        }
    }

    fn has_lost_metadata(&mut self, now: Time, heartbeat: &BrokerHeartbeatRequest) -> bool {
        let (id, offset) = (NodeId(heartbeat.broker_id), heartbeat.current_metadata_offset);
        let shown_by = Sign::Heartbeat { broker_epoch: heartbeat.broker_epoch };
        let is_replaced = |it: &LostMetadata| {
            matches!(it.shown_by, Sign::Heartbeat { .. })
                && (offset < it.offset || it.shown_by != shown_by)
        };
        if self.lost_metadata.get(&id).is_some_and(is_replaced) {
            self.lost_metadata.remove(&id);
        }
        // Tools that only imitate a broker's heartbeats name any large offset, and Kafka accepts that.
        let has_log = self.raft.observer(id).is_some() || self.raft.voters().get(id).is_some();
        if has_log && offset > self.raft.log_end().offset {
            self.remember_lost_metadata(now, id, offset, shown_by);
        }
        self.report_lost_metadata(now, id);
        self.lost_metadata.contains_key(&id)
    }

    fn remember_lost_metadata(&mut self, now: Time, id: NodeId, offset: Offset, shown_by: Sign) {
        if self.lost_metadata.len() < BROKERS_MAX || self.committed().cluster.broker(id).is_some() {
            let lost = LostMetadata { offset, shown_by, report_at: now + REPORT_EVERY };
            self.lost_metadata.entry(id).or_insert(lost);
        }
    }

    fn report_lost_metadata(&mut self, now: Time, id: NodeId) {
        let due = self.lost_metadata.get_mut(&id).filter(|it| it.report_at <= now);
        // A backup or a controller without a vote fetches too.
        let is_broker = || self.controller.committed().cluster.broker(id).is_some();
        let Some(lost) = due.filter(|_| is_broker()) else { return };
        lost.report_at = now + REPORT_EVERY;
        let message = format!(
            "broker {id} stays fenced: it had metadata up to offset {} before this quorum's log had that offset. That happens after a \
             recovery, or if old copies of the controllers' disks were put back. If this quorum is the right one, stop the broker, \
             move its __cluster_metadata-0 away, and run `quorate check-broker` before you start it. Do that first: the next \
             election unfences it. After old copies, also raise the producer ids: see \"Old copies of disks were put back\" in \
             docs/guide/recover.md",
            lost.offset
        );
        let level = LogLevel::Incident(Incident::BrokerStuck);
        self.from_controller.push_back(ControllerAction::Log { level, message });
    }
}

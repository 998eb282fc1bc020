//! A broker that has loaded metadata from beyond the end of the log stays fenced.
//!
//! Kafka's broker starts from its newest snapshot. After old copies or a recovery, that can be one of the lost part. The broker would
//! lead partitions next to their real leaders. Its heartbeats show that only until the log has grown as far, so the leader remembers it.

use crate::action::LogLevel;
use crate::node::Node;
use quorate_base::{Epoch, Incident, NodeId, Offset, Time};
use quorate_controller::{Action as ControllerAction, RequestContext};
use quorate_protocol::ControllerRequest;
use std::time::Duration;

/// A deposed leader also sees later offsets. It resigns within this time, so it reports nothing.
const REPORT_EVERY: Duration = Duration::from_secs(10);

/// A registration whose heartbeat has named an offset that the log did not have.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LostMetadata {
    broker_epoch: i64,
    /// It counts only in that epoch, because the leader may have been deposed already.
    leader_epoch: Epoch,
    offset: Offset,
    report_at: Time,
}

impl Node {
    /// The offset of such a broker belongs to another log. So the controller is told that it has read nothing of this one.
    pub(crate) fn check_for_lost_metadata(
        &mut self,
        now: Time,
        context: &RequestContext,
        request: &mut ControllerRequest,
    ) {
        let Some((id, mut lost)) = self.lost_metadata_in(now, context, request) else { return };
        if lost.report_at <= now {
            lost.report_at = now + REPORT_EVERY;
            let message = format!(
                "broker {id} stays fenced: it has loaded metadata up to offset {} before this quorum's log had that offset. That \
                 happens after a recovery, or if old copies of the controllers' disks were put back. If this quorum is the right one, \
                 stop the broker, move its __cluster_metadata-0 away, and run `quorate check-broker` before you start it",
                lost.offset
            );
            let level = LogLevel::Incident(Incident::BrokerStuck);
            self.from_controller.push_back(ControllerAction::Log { level, message });
        }
        self.lost_metadata.insert(id, lost);
        if let ControllerRequest::BrokerHeartbeat(heartbeat) = request {
            heartbeat.current_metadata_offset = -1;
        }
    }

    fn lost_metadata_in(
        &mut self,
        now: Time,
        context: &RequestContext,
        request: &ControllerRequest,
    ) -> Option<(NodeId, LostMetadata)> {
        let ControllerRequest::BrokerHeartbeat(heartbeat) = request else { return None };
        let (id, offset) = (NodeId(heartbeat.broker_id), heartbeat.current_metadata_offset);
        let broker_epoch = heartbeat.broker_epoch;
        let cluster = &self.controller.committed().cluster;
        let is_waiting =
            |id, epoch| cluster.broker(id).is_some_and(|it| it.fenced && it.epoch == epoch);
        if !self.is_active()
            || !is_waiting(id, broker_epoch)
            || self.controller.deny(context, request, |_| false).is_some()
        {
            return None;
        }
        let leader_epoch = self.raft.epoch();
        self.lost_metadata
            .retain(|id, it| it.leader_epoch == leader_epoch && is_waiting(*id, it.broker_epoch));
        // With a lower offset, it has loaded another snapshot.
        let known = self.lost_metadata.remove(&id).filter(|it| it.offset <= offset);
        // Tools that only imitate a broker's heartbeats name any large offset, and Kafka accepts that.
        let has_log = self.raft.observer(id).is_some() || self.raft.voters().get(id).is_some();
        let is_ahead = has_log && offset > self.raft.log_end().offset;
        let new =
            LostMetadata { broker_epoch, leader_epoch, offset, report_at: now + REPORT_EVERY };
        Some((id, known.or(is_ahead.then_some(new))?))
    }
}

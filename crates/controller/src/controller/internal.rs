//! Decisions without a request: periodic tasks, brokers whose process died, and this node's own registration.
//!
//! A panic in one of them must not stop the process, because the next active controller would make the same decision.

use super::{Controller, Step};
use crate::contained::contained;
use crate::decide::brokers::check_broker_epoch;
use crate::decide::controllers::{needs_registration, own_registration, register_controller};
use crate::periodic::{SOON, Task};
use crate::{Draft, Env, FastFencing, LogLevel, RequestContext};
use quorate_base::{Incident, NodeId, Time};
use quorate_protocol::ControllerRequest;
use quorate_protocol::messages::BrokerHeartbeatRequest;

impl Controller {
    /// The active controller writes its own registration; others send a request.
    pub(super) fn register_self(&mut self, step: &mut Step<'_>) {
        if !needs_registration(self.timeline.latest().latest(), &self.config) {
            return;
        }
        let request = own_registration(&self.config);
        let context = RequestContext::internal(0);
        let draft =
            self.draft_internally(step, self.draft(step), "own registration", |env, draft| {
                register_controller(env, draft, &context, &request);
            });
        draft.into_iter().for_each(|it| self.append(step, it));
    }

    pub(super) fn on_broker_process_dead(
        &mut self,
        step: &mut Step<'_>,
        broker: NodeId,
        epoch: i64,
        silent_since: Time,
    ) {
        let mode = self.fast_fencing();
        let heard = self.heartbeats.last_contact(broker, epoch).filter(|at| *at <= silent_since);
        let Some(heard) = heard.filter(|_| self.is_active() && mode != FastFencing::Off) else {
            return;
        };
        // After a controlled shutdown the broker is fenced already, and there is nothing to guess.
        let session_ends = self.heartbeats.session_end(heard);
        if !self.heartbeats.is_fenced(broker)
            && self.guesses.add((broker, epoch), step.now.time, session_ends)
        {
            let message = format!(
                "the process of broker {broker} seems to have ended: its connection closed, and its listeners refuse connections. \
                 Its session has {} ms left, and quorate.fast.fencing is {}",
                session_ends.since(step.now.time).as_millis(),
                mode.name()
            );
            step.log(LogLevel::Info, message);
        }
        // A wrong guess costs one fencing and unfencing, never data.
        if mode == FastFencing::On && !self.backlog.is_busy_with(broker) {
            self.heartbeats.end_session(broker, epoch);
            self.on_session_ended(step, (broker, epoch), "fencing of a dead broker");
        }
    }

    fn on_session_ended(
        &mut self,
        step: &mut Step<'_>,
        (broker, epoch): (NodeId, i64),
        task: &str,
    ) {
        // The session may belong to an incarnation that was replaced or unregistered.
        if check_broker_epoch(self.timeline.latest().latest(), broker, epoch).is_ok() {
            self.fence(step, self.draft(step), broker, task);
        }
    }

    /// A heartbeat counts from its arrival. One that has arrived before a session ended may be the one that extends it.
    pub(super) fn on_heartbeats_queued(&mut self, now: Time, since: Time) {
        if self.heartbeats.next_expiry().is_some_and(|end| since < end && end <= now) {
            self.no_fencing_until = now + SOON;
        }
    }

    /// When the next broker is fenced, unless it sends a heartbeat.
    pub(super) fn next_fencing(&self) -> Option<Time> {
        self.heartbeats.next_expiry().map(|it| it.max(self.no_fencing_until))
    }

    /// A request shows that its process runs. That may be a surprise: it seemed dead, or another one has its id.
    pub(super) fn note_signs_of_life(
        &mut self,
        step: &mut Step<'_>,
        context: &RequestContext,
        request: &ControllerRequest,
    ) {
        if let ControllerRequest::BrokerHeartbeat(it) = request
            && let broker = (NodeId(it.broker_id), it.broker_epoch)
            && let Some(line) = self.guesses.heard(step.now, broker, context.received_at)
        {
            step.log(LogLevel::Warn, line);
        }
        let cluster = &self.timeline.latest().latest().cluster;
        if let Some(line) = self.duplicates.check(step.now.time, cluster, &self.heartbeats, request)
        {
            step.log(LogLevel::Incident(Incident::DuplicateNode), line);
        }
        if let ControllerRequest::BrokerHeartbeat(heartbeat) = request {
            self.report_stuck_broker(step, heartbeat);
        }
    }

    /// As in Kafka, such a broker is not fenced: it still serves its partitions.
    fn report_stuck_broker(&mut self, step: &mut Step<'_>, heartbeat: &BrokerHeartbeatRequest) {
        let (id, offset) = (NodeId(heartbeat.broker_id), heartbeat.current_metadata_offset);
        let end = self.timeline.committed_offset();
        // Without no-op records, the log may end with records of raft, which a broker need not count.
        if !self.config.metadata_max_idle_interval.is_zero()
            && check_broker_epoch(self.timeline.latest().latest(), id, heartbeat.broker_epoch)
                .is_ok()
            && self.heartbeats.check_stuck(step.now.time, id, offset, end)
        {
            let line = format!(
                "broker {id} sends heartbeats, but has stayed at metadata offset {offset} while the log has reached {end}. It would not \
                 notice that it leads a partition, and other brokers cannot finish a controlled shutdown. Look at its log and its disks \
                 before you stop another broker"
            );
            step.log(LogLevel::Incident(Incident::BrokerStuck), line);
        }
    }

    pub(super) fn on_timeout(&mut self, step: &mut Step<'_>) {
        if self.active.is_none() {
            return;
        }
        self.guesses.judge(step.now.time);
        self.check_migration(step);
        // One broker at a time, in the order of their last contact.
        if self.next_fencing().is_some_and(|at| at <= step.now.time)
            && let Some(session) = self.heartbeats.take_expired(step.now.time)
        {
            self.on_session_ended(step, session, "broker session");
        }
        for task in Task::ALL {
            // One task's records may make another task unnecessary: the log is not idle any more.
            if !self.periodic.is_due(task, step.now.time) {
                continue;
            }
            let mut periodic = self.periodic;
            let run = |env: &mut Env<'_>, draft: &mut Draft| periodic.run(task, env, draft);
            let Some(draft) = self.draft_internally(step, self.draft(step), task.why(), run) else {
                self.periodic.postpone(task, step.now.time);
                continue;
            };
            self.periodic = periodic;
            self.append(step, draft);
        }
        self.work_on_backlog(step);
    }

    /// Makes a decision. If it panics, nothing is written, and the log says which one it was.
    pub(super) fn draft_internally(
        &mut self,
        step: &mut Step<'_>,
        mut draft: Draft,
        what: &str,
        decide: impl FnOnce(&mut Env<'_>, &mut Draft),
    ) -> Option<Draft> {
        let survives = self.config.survives_panics;
        match contained(survives, || decide(&mut self.env(step), &mut draft)) {
            Ok(()) => Some(draft),
            Err(why) => {
                let message = format!("the task \"{what}\" failed, and wrote nothing: {why}");
                step.log(LogLevel::Error, message);
                None
            }
        }
    }
}

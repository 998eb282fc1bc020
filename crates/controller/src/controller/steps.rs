//! Continues the decisions that were too large for one step, and then decides the events that waited for them.

use super::{Controller, Step};
use crate::backlog::{Job, Request, Waiting};
use crate::decide::broker_changes::{continue_departures, continue_elections};
use crate::decide::brokers::fence_silent_broker;
use crate::decide::catch_up::{catch_up_for, is_for_partitions, is_too_heavy};
use crate::event::Action;
use crate::leaving::Departure;
use crate::pace::Work;
use crate::{Draft, Env, LogLevel, RequestContext, RequestId};
use quorate_base::NodeId;
use quorate_metadata::Position;
use quorate_protocol::{ControllerRequest, ErrorCode, MetadataRecord};
use std::ops::Range;

/// How a step has ended for its job.
enum Progress {
    /// The job is in the backlog again.
    Continues,
    /// No partition remains. The draft has the records that belong into one batch with the broker's record.
    Done(Box<Draft>),
    /// The step has failed, and would fail again.
    Failed,
}

impl Controller {
    /// Decides a request, unless an earlier event of its broker is not finished.
    pub(super) fn decide_in_order(
        &mut self,
        step: &mut Step<'_>,
        token: RequestId,
        context: RequestContext,
        request: ControllerRequest,
    ) {
        if self.backlog.has_jobs() && is_too_heavy(self.timeline.latest().latest(), &request) {
            return self.wait_for_jobs(step, Box::new((token, context, request)));
        }
        match broker_of(&request).filter(|it| self.backlog.is_busy_with(*it)) {
            None if self.catch_up(step, token, &request) => {
                self.decide(step, self.draft(step), token, context, request)
            }
            None => self.refuse(
                step,
                token,
                context.api_version,
                &request,
                ErrorCode::UnknownServerError,
            ),
            Some(broker) if self.backlog.has_room_for(broker) => {
                self.wait(broker, Waiting::Request(Box::new((token, context, request))))
            }
            Some(_) => {
                self.refuse(step, token, context.api_version, &request, ErrorCode::RequestTimedOut)
            }
        }
    }

    /// Applies the unfinished departures and elections to the partitions of a request. False if that has failed.
    fn catch_up(
        &mut self,
        step: &mut Step<'_>,
        token: RequestId,
        request: &ControllerRequest,
    ) -> bool {
        let is_electing = self.backlog.is_electing();
        if self.backlog.leaving().is_empty() && !is_electing {
            return true;
        }
        let run =
            |env: &mut Env<'_>, draft: &mut Draft| catch_up_for(env, draft, request, is_electing);
        let Some(draft) = self.draft_internally(step, self.draft(step), "large decision", run)
        else {
            return false;
        };
        if !draft.is_empty() {
            self.append(step, draft);
            step.actions.push(Action::Resume { token });
        }
        true
    }

    /// Whether a decision would clear ELRs from which unfinished jobs may have to elect leaders. Those events came first.
    pub(super) fn must_wait_for_jobs(&self, request: &ControllerRequest, draft: &Draft) -> bool {
        let clears = |(it, _): &(MetadataRecord, i16)| {
            matches!(it, MetadataRecord::ClearElr(_) | MetadataRecord::FeatureLevel(_))
        };
        // A new topic has no ELR.
        !matches!(request, ControllerRequest::CreateTopics(_))
            && self.backlog.has_jobs()
            && !draft.pace.has_turn
            && draft.records().iter().any(clears)
    }

    pub(super) fn wait_for_jobs(&mut self, step: &mut Step<'_>, request: Request) {
        let refused = self.backlog.hold(request).map(Waiting::Request);
        self.refuse_waiting(step, refused, ErrorCode::RequestTimedOut);
    }

    /// A controlled shutdown ends with its registration. The broker's next process may return to its ISRs.
    pub(super) fn end_outdated_shutdown(&mut self, request: &ControllerRequest) {
        let cluster = &self.timeline.latest().latest().cluster;
        if let Some(broker) = broker_of(request)
            && cluster.broker(broker).is_none_or(|it| !it.in_controlled_shutdown)
        {
            self.backlog.end_shutdown(broker);
        }
    }

    /// Keeps an event until the broker's job has ended. Until then the broker gets no response, so it cannot send another
    /// heartbeat, and its session must not end.
    pub(super) fn wait(&mut self, broker: NodeId, event: Waiting) {
        self.heartbeats.pause(broker);
        self.backlog.wait(broker, event);
    }

    /// Adds the work that a decision has left.
    pub(super) fn add_work(&mut self, step: &mut Step<'_>, draft: &Draft, work: Work) {
        let topics = &draft.image().topics;
        let is_whole = match &work {
            Work::Depart(broker, _) => {
                !draft.pace.needs_steps(topics.count_naming_at_most(*broker))
            }
            Work::Turn(_) => true,
            Work::Elect => false,
        };
        let line =
            (!is_whole).then(|| format!("{} in steps, because there are many", subject(&work)));
        if self.backlog.add(work, topics.end(), is_whole, step.now.time) {
            line.into_iter().for_each(|it| step.log(LogLevel::Info, it));
        }
    }

    /// Makes one step of the job whose turn it is.
    pub(super) fn work_on_backlog(&mut self, step: &mut Step<'_>) {
        if !self.backlog.is_due(self.timeline.committed_offset()) {
            return;
        }
        if let Some(held) = self.backlog.take_held() {
            if !self.admit(step, &held.1, &held.2) {
                return self.refuse_waiting(
                    step,
                    [Waiting::Request(held)],
                    ErrorCode::RequestTimedOut,
                );
            }
            if is_for_partitions(&held.2) {
                // Its partitions have to catch up with the jobs that have begun since.
                return self.decide_again(step, held);
            }
            let ((token, context, request), mut draft) = (*held, self.draft(step));
            draft.pace.has_turn = true;
            step.actions.push(Action::Resume { token });
            return self.decide(step, draft, token, context, request);
        }
        let Some(job) = self.backlog.take_job() else { return };
        let begin = step.next_offset;
        match job.work.clone() {
            Work::Turn(broker) => self.resume(step, self.draft(step), broker, None),
            Work::Depart(broker, departure) => self.step_departure(step, job, broker, departure),
            Work::Elect => drop(self.advance(step, job, continue_elections)),
        }
        if step.next_offset > begin {
            self.backlog.wrote(step.next_offset);
        }
    }

    fn step_departure(
        &mut self,
        step: &mut Step<'_>,
        job: Job,
        broker: NodeId,
        departure: Departure,
    ) {
        let for_all = self.backlog.is_crowded(&job, &self.timeline.latest().latest().topics);
        let mut done = job.remaining.clone();
        let progress = self.advance(step, job, |env, draft, remaining, size| {
            let only = (!for_all).then_some(broker);
            continue_departures(env, draft, only, remaining, size).inspect(|it| done.end = *it)
        });
        if for_all && !matches!(progress, Progress::Failed) {
            self.backlog.skip(done);
        }
        match (progress, departure) {
            (Progress::Continues, _) => {}
            (Progress::Done(draft), Departure::ShutDown) => {
                self.backlog.end_shutdown(broker);
                self.heartbeats.extend_controlled_shutdown(broker, draft.next_offset() - 1);
                self.append(step, *draft);
            }
            (Progress::Done(mut draft), departure) => {
                self.backlog.end(broker, &departure);
                draft.pace.leaving = self.backlog.leaving();
                self.resume(step, *draft, broker, Some(departure));
            }
            (Progress::Failed, Departure::ShutDown) => self.backlog.end_shutdown(broker),
            (Progress::Failed, departure) => {
                self.backlog.end(broker, &departure);
                self.heartbeats.resume(broker);
                self.add_work(step, &self.draft(step), Work::Elect);
                let events = self.backlog.release(broker);
                self.refuse_waiting(step, events, ErrorCode::UnknownServerError);
            }
        }
    }

    /// Makes one step of a job. `walk` changes some of the remaining partitions, and returns where the next step begins.
    fn advance(
        &mut self,
        step: &mut Step<'_>,
        mut job: Job,
        walk: impl FnOnce(&Env<'_>, &mut Draft, Range<Position>, usize) -> Option<Position>,
    ) -> Progress {
        let (mut draft, mut rest) = (self.draft(step), None);
        let elections = draft.image().topics.elections();
        // Partitions may have been added to the broker since the job began.
        let size = if job.is_whole { draft.pace.whole_max() } else { draft.pace.step };
        draft.pace.has_reported_unclean = job.unclean > 0;
        let draft = self.draft_internally(step, draft, "large decision", |env, draft| {
            rest = walk(env, draft, job.remaining.clone(), size);
        });
        let Some(draft) = draft.filter(|it| it.unwritable_record().is_none()) else {
            let subject = subject(&job.work);
            let line =
                format!("stopped {subject}, because a step failed. This is a bug in Quorate");
            step.log(LogLevel::Error, line);
            return Progress::Failed;
        };
        job.changed += draft.len();
        job.unclean += draft.image().topics.elections().since(elections).unclean;
        let again = || std::mem::take(&mut job.again).then(Position::default);
        if let Some(next) = rest.or_else(again) {
            job.remaining.start = next;
            self.append(step, draft);
            self.backlog.continue_later(job);
            return Progress::Continues;
        }
        if job.is_whole {
            return Progress::Done(Box::new(draft));
        }
        self.append(step, draft);
        report_end(step, &job);
        Progress::Done(Box::new(self.draft(step)))
    }

    fn decide_again(&mut self, step: &mut Step<'_>, waited: Request) {
        let (token, context, request) = *waited;
        step.actions.push(Action::Resume { token });
        self.decide_in_order(step, token, context, request);
    }

    /// Decides the events that waited for a broker's job. `draft` may have the job's records.
    fn resume(
        &mut self,
        step: &mut Step<'_>,
        mut draft: Draft,
        broker: NodeId,
        departed: Option<Departure>,
    ) {
        self.heartbeats.resume(broker);
        let was_excluded = departed.as_ref().is_some_and(Departure::is_of_whole_broker);
        let mut events = self.backlog.release(broker).into_iter();
        draft.pace.has_turn = true;
        draft.pace.departed = departed.map(|it| (broker, it));
        match events.next() {
            Some(Waiting::Request(waited)) => {
                let (token, context, request) = *waited;
                step.actions.push(Action::Resume { token });
                self.decide(step, draft, token, context, request);
            }
            Some(Waiting::Silence) => self.fence(step, draft, broker, "fencing"),
            None => {}
        }
        // The second decision may differ from the first: a registration may be refused now. Then the broker can still
        // lead.
        let registration = self.timeline.latest().latest().cluster.broker(broker);
        if was_excluded && registration.is_some_and(|it| it.is_active()) {
            self.add_work(step, &self.draft(step), Work::Elect);
        }
        for event in events {
            // A `Silence` never waits behind another event, because the session does not end while an event waits.
            if let Waiting::Request(waited) = event {
                self.decide_again(step, waited);
            }
        }
    }

    /// Fences a broker whose session has ended.
    pub(super) fn fence(&mut self, step: &mut Step<'_>, draft: Draft, broker: NodeId, task: &str) {
        let mut fenced = Ok(());
        let draft = self.draft_internally(step, draft, task, |env, draft| {
            fenced = fence_silent_broker(env, draft, broker);
        });
        draft.into_iter().for_each(|it| self.append(step, it));
        if fenced.is_err() {
            self.wait(broker, Waiting::Silence);
        }
    }

    pub(super) fn refuse_waiting(
        &self,
        step: &mut Step<'_>,
        events: impl IntoIterator<Item = Waiting>,
        error: ErrorCode,
    ) {
        for event in events {
            if let Waiting::Request(waited) = event {
                let (token, context, request) = *waited;
                self.refuse(step, token, context.api_version, &request, error);
            }
        }
    }
}

/// The broker whose registration a request changes, or whose directories it needs.
fn broker_of(request: &ControllerRequest) -> Option<NodeId> {
    Some(NodeId(match request {
        ControllerRequest::BrokerRegistration(it) => it.broker_id,
        ControllerRequest::BrokerHeartbeat(it) => it.broker_id,
        ControllerRequest::UnregisterBroker(it) => it.broker_id,
        ControllerRequest::AssignReplicasToDirs(it) => it.broker_id,
        _ => return None,
    }))
}

fn report_end(step: &mut Step<'_>, job: &Job) {
    let (subject, changed) = (subject(&job.work), job.changed);
    let ms = step.now.time.since(job.since).as_millis();
    let line = format!("finished {subject}: {changed} changes in {ms} ms");
    match job.unclean {
        0 => step.log(LogLevel::Info, line),
        unclean => {
            step.log(LogLevel::Warn, format!("{line}, and {unclean} of them are unclean elections"))
        }
    }
}

/// What a job does, for the log.
fn subject(work: &Work) -> String {
    let (broker, why) = match work {
        Work::Turn(broker) => (broker, "its turn has come"),
        Work::Elect => return "electing leaders for partitions without one".to_owned(),
        Work::Depart(broker, Departure::ShutDown) => (broker, "it shuts down"),
        Work::Depart(broker, Departure::Fenced) => (broker, "it will be fenced"),
        Work::Depart(broker, Departure::Unregistered) => (broker, "it will be unregistered"),
        Work::Depart(broker, Departure::CleanRestart) => (broker, "it has restarted"),
        Work::Depart(broker, Departure::UncleanRestart) => (broker, "it may have lost records"),
        Work::Depart(broker, Departure::Directories(_)) => (broker, "a log directory has failed"),
    };
    format!("changing the partitions of broker {broker} ({why})")
}

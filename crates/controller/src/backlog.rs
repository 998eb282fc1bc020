//! The work that decisions have left for later steps, and the events that wait for it.

use crate::leaving::{Departure, Leaving};
use crate::pace::Work;
use crate::{RequestContext, RequestId};
use quorate_base::{NodeId, Offset, Time};
use quorate_metadata::{Position, Topics};
use quorate_protocol::ControllerRequest;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

/// The maximum number of steps whose records are not committed yet. Some are written while the next is decided. More
/// would only use memory, and every response would wait for them.
pub const STEPS_IN_FLIGHT_MAX: usize = 4;
/// The maximum number of events that wait for one broker. The broker itself sends one at a time, and again after a
/// timeout.
const WAITING_MAX: usize = 8;

/// The maximum number of requests that wait for all earlier jobs.
const HELD_MAX: usize = 64;

/// Work that has been asked for, with its progress.
#[derive(Debug)]
pub(crate) struct Job {
    /// Later jobs have higher numbers.
    number: u64,
    pub(crate) work: Work,
    /// The partitions that it has yet to look at. Topics that are created later need no change, and could keep the job from
    /// ending.
    pub(crate) remaining: Range<Position>,
    /// It has few enough partitions to be one batch with its broker's record.
    pub(crate) is_whole: bool,
    /// It was requested again after it had begun, so it also has to visit the partitions that it has passed.
    pub(crate) again: bool,
    pub(crate) since: Time,
    /// Number of its partition changes, and of the unclean elections among them.
    pub(crate) changed: usize,
    pub(crate) unclean: u64,
}

impl Job {
    /// The broker that leaves in steps, if this is such a job.
    fn leaving_in_steps(&self) -> Option<NodeId> {
        match self.work {
            Work::Depart(broker, _) if !self.is_whole => Some(broker),
            _ => None,
        }
    }
}

/// How many steps of large decisions the active controller has made in its term.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StepCount {
    /// All of them.
    pub made: u64,
    /// Those that wrote records.
    pub written: u64,
}

pub(crate) type Request = Box<(RequestId, RequestContext, ControllerRequest)>;

/// An event of a broker that is not decided yet.
#[derive(Debug)]
pub(crate) enum Waiting {
    /// The broker's session has ended.
    Silence,
    Request(Request),
}

/// How much of the active controller's work waits for later steps, for metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct BacklogSize {
    /// Decisions that take turns. At most two for each broker, and one for elections.
    pub decisions: usize,
    /// Events of brokers that wait for one of them. At most eight for each broker.
    pub waiting_events: usize,
}

/// Exists for one term. The next active controller learns from the brokers what remains to do.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// They take turns, so that a small one never waits until a large one is finished.
    jobs: VecDeque<Job>,
    /// The events of a broker are decided in their order. The first one has a job.
    waiting: BTreeMap<NodeId, VecDeque<Waiting>>,
    next_number: u64,
    /// Requests that would clear ELRs, which unfinished jobs still need. Each waits for the jobs below its number.
    held: VecDeque<(u64, Request)>,
    leaving: Arc<Leaving>,
    /// Where the records of the last steps end.
    step_ends: VecDeque<Offset>,
    pub(crate) steps: StepCount,
}

impl Backlog {
    pub(crate) fn size(&self) -> BacklogSize {
        let waiting_events =
            self.waiting.values().map(VecDeque::len).sum::<usize>() + self.held.len();
        BacklogSize { decisions: self.jobs.len(), waiting_events }
    }

    pub(crate) fn leaving(&self) -> Arc<Leaving> {
        self.leaving.clone()
    }

    /// Adds work on the partitions before `end`. False if it is already there.
    pub(crate) fn add(&mut self, work: Work, end: Position, is_whole: bool, now: Time) -> bool {
        match &work {
            Work::Elect => {
                if let Some(job) = self.jobs.iter_mut().find(|it| it.work == work) {
                    job.again |= job.remaining.start != Position::default();
                    job.remaining.end = end;
                    return false;
                }
            }
            Work::Depart(broker, departure) => {
                if !Arc::make_mut(&mut self.leaving).begin(*broker, departure.clone()) {
                    return false;
                }
            }
            Work::Turn(_) => {}
        }
        let remaining = Position::default()..end;
        self.next_number += 1;
        self.jobs.push_back(Job {
            number: self.next_number - 1,
            work,
            remaining,
            is_whole,
            again: false,
            since: now,
            changed: 0,
            unclean: 0,
        });
        true
    }

    /// Whether a step can be made now.
    pub(crate) fn is_due(&self, committed: Offset) -> bool {
        let in_flight = self.step_ends.iter().filter(|end| **end > committed).count();
        (!self.jobs.is_empty() || !self.held.is_empty()) && in_flight < STEPS_IN_FLIGHT_MAX
    }

    /// Removes the job whose turn it is.
    pub(crate) fn take_job(&mut self) -> Option<Job> {
        self.jobs.pop_front().inspect(|_| self.steps.made += 1)
    }

    /// Whether one walk through all partitions is quicker than a walk for each broker, because so many brokers leave at
    /// this job's position. The shared walk visits at most twice as many partitions as the separate walks would.
    pub(crate) fn is_crowded(&self, job: &Job, topics: &Topics) -> bool {
        let Some(own) = job.leaving_in_steps() else { return false };
        let beside = self.jobs.iter().filter(|it| it.remaining.start == job.remaining.start);
        let others: usize =
            beside.filter_map(Job::leaving_in_steps).map(|it| topics.count_on_broker(it)).sum();
        others > 0 && 2 * (others + topics.count_on_broker(own)) >= topics.partition_count()
    }

    /// All departures were applied to the partitions in this range, so other jobs can skip them.
    pub(crate) fn skip(&mut self, done: Range<Position>) {
        for job in &mut self.jobs {
            if job.leaving_in_steps().is_some() && done.contains(&job.remaining.start) {
                job.remaining.start = done.end;
            }
        }
    }

    /// The job needs another step, after all other jobs.
    pub(crate) fn continue_later(&mut self, job: Job) {
        self.jobs.push_back(job);
    }

    /// A step has written records up to `end`.
    pub(crate) fn wrote(&mut self, end: Offset) {
        if self.step_ends.len() == STEPS_IN_FLIGHT_MAX {
            self.step_ends.pop_front();
        }
        self.step_ends.push_back(end);
        self.steps.written += 1;
    }

    /// Whether an event of this broker waits, so that the next one has to wait too.
    pub(crate) fn is_busy_with(&self, broker: NodeId) -> bool {
        self.waiting.contains_key(&broker)
    }

    /// Whether one more event of this broker can wait.
    pub(crate) fn has_room_for(&self, broker: NodeId) -> bool {
        self.waiting.get(&broker).is_none_or(|it| it.len() < WAITING_MAX)
    }

    pub(crate) fn wait(&mut self, broker: NodeId, event: Waiting) {
        self.waiting.entry(broker).or_default().push_back(event);
    }

    /// The broker's job has ended. Returns its events, oldest first.
    pub(crate) fn release(&mut self, broker: NodeId) -> VecDeque<Waiting> {
        self.waiting.remove(&broker).unwrap_or_default()
    }

    /// Call this when the departure was applied to all partitions.
    pub(crate) fn end(&mut self, broker: NodeId, departure: &Departure) {
        Arc::make_mut(&mut self.leaving).end(broker, departure);
    }

    /// Ends the steps of the broker's controlled shutdown, if there are any.
    pub(crate) fn end_shutdown(&mut self, broker: NodeId) {
        if self.leaving.of(broker).iter().any(|(_, it)| *it == Departure::ShutDown) {
            self.end(broker, &Departure::ShutDown);
            self.jobs.retain(|it| it.work != Work::Depart(broker, Departure::ShutDown));
        }
    }

    /// Whether partitions still wait for a broker that has returned.
    pub(crate) fn is_electing(&self) -> bool {
        self.jobs.iter().any(|it| it.work == Work::Elect)
    }

    pub(crate) fn has_jobs(&self) -> bool {
        !self.jobs.is_empty()
    }

    /// Keeps a request until all current jobs have ended. Later ones do not delay it. Returns it if too many wait.
    pub(crate) fn hold(&mut self, request: Request) -> Option<Request> {
        if self.held.len() >= HELD_MAX {
            return Some(request);
        }
        self.held.push_back((self.next_number, request));
        None
    }

    /// Removes the oldest request that was held, if the jobs before it have ended.
    pub(crate) fn take_held(&mut self) -> Option<Request> {
        let is_free = |(number, _): &mut (u64, _)| self.jobs.iter().all(|it| it.number >= *number);
        self.held.pop_front_if(is_free).map(|(_, request)| request)
    }

    /// Removes a request whose client has left, unless its job has begun. A late heartbeat would unfence a dead broker.
    pub(crate) fn cancel(&mut self, token: RequestId) -> Option<Waiting> {
        if let Some(at) = self.held.iter().position(|(_, it)| it.0 == token) {
            return self.held.remove(at).map(|(_, it)| Waiting::Request(it));
        }
        let is_it = |it: &Waiting| matches!(it, Waiting::Request(request) if request.0 == token);
        for events in self.waiting.values_mut() {
            if let Some(at @ 1..) = events.iter().position(is_it) {
                return events.remove(at);
            }
        }
        None
    }

    pub(crate) fn into_waiting(self) -> impl Iterator<Item = Waiting> {
        let requests = self.held.into_iter().map(|(_, it)| Waiting::Request(it));
        self.waiting.into_values().flatten().chain(requests)
    }
}

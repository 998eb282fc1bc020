//! Runs the state machine of the operations: executes its actions, and returns their results as events.
//!
//! The loop never waits for Kafka. Each kind of work has its own thread. So a slow broker delays neither clients, nor
//! the timer that prevents late requests.

use crate::clock::wall_ms;
use crate::kill_timer::KillTimer;
use crate::load_thread::SharedLoad;
use crate::workers::Workers;
use crate::{PendingRequest, Settings};
use quorate_base::{Now, Time};
use quorate_operations::{
    Action, ClientResponse, Event, Failure, Level, OPERATIONS_TOPIC, Process, Refused,
    RequestNumber, Waiter, WriteResult,
};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// How often the loop checks for clients that have disconnected.
const CLIENT_CHECK: Duration = Duration::from_millis(500);

/// The timeout of a job for the executor while the kill timer does not run.
const JOB_TIMEOUT: Duration = Duration::from_secs(60);

/// The inputs of the loop.
#[derive(Debug)]
pub enum Input {
    /// A request of a client.
    Client(PendingRequest),
    /// An event for the state machine.
    Event(Event),
    /// The result of a job for the executor, and the number of the job.
    Done(u64, Event),
    /// Each request of the last [`Action::Send`] has been written to its connection, or given up.
    RequestsWritten,
    /// See [`crate::topic::TopicReader::is_replaced`].
    TopicReplaced,
}

type Respond = oneshot::Sender<Result<ClientResponse, Refused>>;

/// The role of a process.
#[derive(Clone, Debug)]
pub enum Role {
    /// Serves clients, and moves data if no other process does. Sets the flag as long as it is that process.
    Balancer(Arc<AtomicBool>),
    /// Only serves clients.
    Client,
}

/// A job for the executor, on another thread.
struct Job {
    number: u64,
    /// The deadline, and the event for the executor if the job misses it.
    due: Option<(Instant, Event)>,
}

/// The loop, with its clients and the kill timer.
pub struct Driver {
    process: Process,
    role: Role,
    inputs: Receiver<Input>,
    workers: Workers,
    clients: BTreeMap<RequestNumber, Respond>,
    last_number: u64,
    start: Instant,
    send_limit: Duration,
    timer: KillTimer,
    is_timer_running: bool,
    /// Whether some requests are not written yet. The kill timer must run until they are.
    is_sending: bool,
    stops_timer_when_written: bool,
    /// The job that the executor waits for.
    job: Option<Job>,
    last_job: u64,
    /// Called once, when the tasks have been loaded.
    on_ready: Option<Box<dyn FnOnce()>>,
}

impl Driver {
    /// Creates the queue of the loop. Clients, signal handlers and workers use clones of the sender.
    pub fn channel() -> (Sender<Input>, Receiver<Input>) {
        channel()
    }

    /// Runs until the state machine exits. Calls `on_ready` as soon as clients can query their tasks.
    pub fn run(
        settings: &Settings,
        load: &SharedLoad,
        role: Role,
        (sender, inputs): (Sender<Input>, Receiver<Input>),
        on_ready: Box<dyn FnOnce()>,
        before: &mut dyn FnMut(&Action),
    ) -> Result<(), String> {
        let timer =
            KillTimer::new().map_err(|error| format!("the system has no timer: {error}"))?;
        let send_limit = settings.operations.send_limit;
        // Hash maps use random keys, which are random enough for task ids.
        let seed = RandomState::new().build_hasher().finish();
        let driver = Driver {
            process: match &role {
                Role::Balancer(_) => Process::new(settings.operations.clone(), seed),
                Role::Client => Process::for_clients(settings.operations.clone(), seed),
            },
            role,
            inputs,
            workers: Workers::start(settings, load, &sender),
            clients: BTreeMap::new(),
            last_number: 0,
            start: Instant::now(),
            send_limit,
            timer,
            is_timer_running: false,
            is_sending: false,
            stops_timer_when_written: false,
            job: None,
            last_job: 0,
            on_ready: Some(on_ready),
        };
        driver.run_loop(before)
    }

    fn run_loop(mut self, before: &mut dyn FnMut(&Action)) -> Result<(), String> {
        let mut actions = Vec::new();
        // The first timeout starts the executor.
        let mut event = Some(Event::Timeout);
        loop {
            if let Some(event) = event.take() {
                let now = self.now();
                self.process.step(now, event, &mut actions);
                if let Role::Balancer(is_owner) = &self.role {
                    is_owner.store(self.process.is_owner(), Ordering::Relaxed);
                }
            }
            for action in actions.drain(..) {
                if action == Action::Exit {
                    return Ok(());
                }
                before(&action);
                self.execute(action)?;
            }
            self.workers.keep_plans(|it| self.clients.get(it).is_some_and(|it| !it.is_closed()));
            let patience = self.patience();
            if patience.is_zero() {
                // So that clients with many requests do not delay the executor.
                event = self.overdue();
                continue;
            }
            event = match self.inputs.recv_timeout(patience) {
                Ok(input) => self.event_of(input)?,
                Err(RecvTimeoutError::Timeout) => self.overdue(),
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            };
        }
    }

    fn now(&self) -> Now {
        let elapsed = u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX);
        Now { time: Time::from_nanos(elapsed), wall_ms: wall_ms() }
    }

    /// How long the loop can wait for the next input.
    fn patience(&self) -> Duration {
        let timeout = self.process.next_timeout().map(|(due, _)| due.since(self.now().time));
        let job = self.job.as_ref().and_then(|job| job.due.as_ref());
        let job = job.map(|(due, _)| due.saturating_duration_since(Instant::now()));
        let clients = (!self.clients.is_empty()).then_some(CLIENT_CHECK);
        let all = [timeout, job, clients].into_iter().flatten();
        all.min().unwrap_or(Duration::from_secs(3600))
    }

    /// The event that is due if no input arrives.
    fn overdue(&mut self) -> Option<Event> {
        let is_due = |job: &mut Job| matches!(&job.due, Some((due, _)) if *due <= Instant::now());
        if let Some((_, event)) = self.job.take_if(is_due).and_then(|job| job.due) {
            return Some(event);
        }
        let gone = self.clients.iter().find(|(_, respond)| respond.is_closed());
        if let Some(number) = gone.map(|(number, _)| *number) {
            self.clients.remove(&number);
            return Some(Event::Disconnected(number));
        }
        Some(Event::Timeout)
    }

    fn event_of(&mut self, input: Input) -> Result<Option<Event>, String> {
        Ok(match input {
            Input::Client(PendingRequest { request, respond }) => {
                self.last_number += 1;
                let number = RequestNumber(self.last_number);
                self.clients.insert(number, respond);
                Some(Event::Request(number, request))
            }
            Input::Event(Event::TopicRead { waiter, result, .. }) => {
                if waiter == Waiter::Executor
                    && result.is_ok()
                    && let Some(on_ready) = self.on_ready.take()
                {
                    on_ready();
                }
                let is_connected = match waiter {
                    Waiter::Executor => true,
                    Waiter::Client(number) => {
                        self.clients.get(&number).is_some_and(|it| !it.is_closed())
                    }
                };
                Some(Event::TopicRead { waiter, result, is_connected })
            }
            Input::Event(event) => Some(event),
            Input::Done(number, event) => {
                if self.job.take_if(|job| job.number == number).is_some() {
                    return self.event_of(Input::Event(event));
                }
                // The result is too late, so the job has already failed. But the records must be applied, because
                // they are not read again.
                match event {
                    Event::TopicRead { result, .. } => {
                        let waiter = Waiter::Client(RequestNumber(0));
                        Some(Event::TopicRead { waiter, result, is_connected: false })
                    }
                    _ => None,
                }
            }
            Input::TopicReplaced => {
                return Err(format!(
                    "the topic {OPERATIONS_TOPIC} was deleted, or has lost records. A new process begins with what is \
                     left. If an operation was running, look for its reassignments and throttles."
                ));
            }
            Input::RequestsWritten => {
                self.is_sending = false;
                if std::mem::take(&mut self.stops_timer_when_written) {
                    self.stop_timer()?;
                }
                None
            }
        })
    }

    fn execute(&mut self, action: Action) -> Result<(), String> {
        match action {
            Action::ReadTopic(Waiter::Executor) => {
                let why = "the topic was not read in time".to_owned();
                let result = Err(Failure { why });
                let waiter = Waiter::Executor;
                let late = Event::TopicRead { waiter, result, is_connected: true };
                let job = self.begin_job(2, late);
                self.workers.read_topic(waiter, Some(job));
            }
            Action::ReadTopic(waiter) => self.workers.read_topic(waiter, None),
            Action::Write(number, records) => self.workers.write(number, records),
            Action::WriteAsOwner(records) => {
                let why = "Kafka did not confirm the owner's records in time".to_owned();
                let late = WriteResult::Unknown(Failure { why });
                let job = self.begin_job(2, Event::Written(Waiter::Executor, late));
                self.workers.write_as_owner(job, records, self.send_limit / 2);
            }
            Action::TakeOver => {
                self.last_job += 1;
                self.job = Some(Job { number: self.last_job, due: None });
                self.workers.take_over(self.last_job);
            }
            Action::Observe(entries, listed) => {
                let job = self.begin_observation();
                self.workers.observe(job, entries, listed);
            }
            Action::ObserveMoves(entries) => {
                let job = self.begin_observation();
                self.workers.observe_moves(job, entries);
            }
            Action::ObserveForStop => {
                let job = self.begin_observation();
                self.workers.observe_for_stop(job);
            }
            Action::Plan(number, parameters, restrictions) => {
                self.workers.plan(number, parameters, restrictions);
            }
            Action::Inspect(number) => self.workers.inspect(number),
            Action::StartTimer => {
                let started = self.timer.start(self.send_limit);
                started.map_err(|error| format!("the timer cannot be started: {error}"))?;
                self.is_timer_running = true;
            }
            Action::StopTimer if self.is_sending => self.stops_timer_when_written = true,
            Action::StopTimer => self.stop_timer()?,
            Action::Send(requests) => {
                self.is_sending = true;
                self.workers.send(requests);
            }
            Action::Respond(number, response) => {
                if let Some(respond) = self.clients.remove(&number) {
                    // This fails if the client has just disconnected.
                    let _ = respond.send(response);
                }
            }
            Action::Log(Level::Info, line) => tracing::info!("{line}"),
            Action::Log(Level::Warning, line) => tracing::warn!("{line}"),
            Action::Exit => {}
        }
        Ok(())
    }

    /// Starts a job for the executor. While the kill timer runs, its timeout is a part of the send limit. Otherwise
    /// it is one minute. After a timeout, `late` is the result.
    fn begin_job(&mut self, part: u32, late: Event) -> u64 {
        let limit = if self.is_timer_running { self.send_limit / part } else { JOB_TIMEOUT };
        self.last_job += 1;
        self.job = Some(Job { number: self.last_job, due: Some((Instant::now() + limit, late)) });
        self.last_job
    }

    fn begin_observation(&mut self) -> u64 {
        let why = "the brokers did not respond in time. If they are always slow, raise quorate.balancer.send.limit.ms".to_owned();
        self.begin_job(4, Event::Observed(Err(Failure { why })))
    }

    fn stop_timer(&mut self) -> Result<(), String> {
        self.is_timer_running = false;
        self.timer.stop().map_err(|error| format!("the timer cannot be stopped: {error}"))
    }
}

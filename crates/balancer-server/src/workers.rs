//! The threads that send the driver's requests to Kafka.

use crate::Settings;
use crate::cluster::{Observer, Reachable, RequestSender};
use crate::driver::Input;
use crate::load_thread::SharedLoad;
use crate::planner::{PlanInput, make_plan};
use crate::topic::{OwnerWriter, TopicReader, TopicWriter};
use crate::unclean::{self, UNCLEAN_ELECTIONS};
use quorate_balancer::Request;
use quorate_base::NodeId;
use quorate_client::{ClientError, Options};
use quorate_operations::{
    ConfigKey, Event, Failure, KafkaRequest, KafkaResponse, ObservedCluster, Owner, Parameters,
    Record, Refused, RequestNumber, Restrictions, TopicContent, Waiter,
};
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The time limit for one request of the topic's reader, which repeats it.
const READ_ATTEMPT: Duration = Duration::from_secs(5);
/// The first reading of the topic normally takes less than this time.
const LATE: Duration = Duration::from_secs(1);

/// One thread per kind of work. Each thread runs its jobs in order.
pub struct Workers {
    inputs: Sender<Input>,
    send_limit: Duration,
    reader: Sender<(Waiter, Option<u64>)>,
    writer: Sender<(RequestNumber, Vec<Record>)>,
    owner: Sender<OwnerJob>,
    /// For the executor only, so that clients cannot delay it.
    observer: Sender<ObserverJob>,
    client_observer: Sender<ObserverJob>,
    sender: Arc<RequestSender>,
    reachable: Arc<Mutex<Reachable>>,
    /// The requests whose plans have not begun, and whose clients still wait.
    wanted_plans: Arc<Mutex<BTreeSet<RequestNumber>>>,
}

enum OwnerJob {
    TakeOver(u64),
    Write(u64, Vec<Record>, Duration),
}

enum ObserverJob {
    /// Observe the cluster with these configuration entries and log directories, for the executor's job with this number.
    Observe(u64, BTreeSet<ConfigKey>, BTreeSet<NodeId>),
    /// The same for reassignments and these entries only.
    ObserveMoves(u64, BTreeSet<ConfigKey>),
    ObserveForStop(u64),
    Plan(RequestNumber, Box<Parameters>, Restrictions),
    Inspect(RequestNumber),
    /// The owner's record was read.
    Recorded(Arc<Owner>),
    /// Kafka has accepted these requests.
    Accepted(Arc<Vec<KafkaRequest>>),
    /// Kafka has not accepted a move.
    RefusedMove,
}

/// Starts a thread that runs its jobs in order until the sender is dropped.
fn worker<J: Send + 'static>(mut work: impl FnMut(J) + Send + 'static) -> Sender<J> {
    let (sender, jobs) = channel();
    std::thread::spawn(move || jobs.into_iter().for_each(&mut work));
    sender
}

impl Workers {
    /// Starts the threads. They send their results to `inputs`.
    pub fn start(settings: &Settings, load: &SharedLoad, inputs: &Sender<Input>) -> Workers {
        let send_limit = settings.operations.send_limit;
        let (bootstrap, client) = (settings.bootstrap.clone(), settings.client.clone());
        let settings = Arc::new(settings.clone());
        let reachable: Arc<Mutex<Reachable>> = Arc::default();
        let wanted_plans: Arc<Mutex<BTreeSet<RequestNumber>>> = Arc::default();
        let observer = || {
            let wanted_plans = wanted_plans.clone();
            let inputs = inputs.clone();
            let (settings, load) = (settings.clone(), load.clone());
            let reachable = reachable.clone();
            let mut observer = Observer::new(&bootstrap, client.clone());
            worker(move |job| match job {
                ObserverJob::Observe(number, entries, listed) => {
                    let result = observer.observe(&entries, &listed).map(|(observed, _)| observed);
                    tell_observed(&observer, &reachable, number, result, &inputs);
                }
                ObserverJob::ObserveMoves(number, entries) => {
                    let result = observer.observe_moves(&entries);
                    tell_observed(&observer, &reachable, number, result, &inputs);
                }
                ObserverJob::ObserveForStop(number) => {
                    let result = observer.observe_for_stop();
                    tell_observed(&observer, &reachable, number, result, &inputs);
                }
                ObserverJob::Plan(number, parameters, restrictions) => {
                    if !wanted_plans.lock().unwrap_or_else(PoisonError::into_inner).remove(&number)
                    {
                        return;
                    }
                    let wanted = (parameters, restrictions);
                    plan(&mut observer, number, wanted, &settings, &load, &inputs);
                }
                ObserverJob::Inspect(number) => {
                    let result = observer.observe_sizes();
                    let result = result.map_err(|error| Failure { why: error.to_string() });
                    tell(&inputs, Input::Event(Event::Inspected(number, result.map(|it| it.0))));
                }
                ObserverJob::Recorded(owner) => observer.note_recorded(&owner),
                ObserverJob::RefusedMove => observer.note_refused_move(),
                ObserverJob::Accepted(requests) => {
                    requests.iter().for_each(|it| observer.note_accepted(it));
                }
            })
        };
        let (observer, client_observer) = (observer(), observer());
        let reader = {
            // After a frozen leader is fenced, the next attempt finds the new one.
            let patient = Options { request_timeout: READ_ATTEMPT, ..client.clone() };
            let topic = TopicReader::new(bootstrap.clone(), patient);
            let (inputs, observers) = (inputs.clone(), [observer.clone(), client_observer.clone()]);
            let (reader, jobs) = channel();
            std::thread::spawn(move || read_topic(topic, &jobs, &observers, &inputs));
            reader
        };
        let writer = {
            let mut topic = TopicWriter::new(bootstrap.clone(), client.clone());
            let inputs = inputs.clone();
            worker(move |(number, records): (RequestNumber, Vec<Record>)| {
                let result = topic.write(&records);
                tell(&inputs, Input::Event(Event::Written(Waiter::Client(number), result)));
            })
        };
        // The owner has no use for a result after this time.
        let owner_client = Options { request_timeout: send_limit / 2, ..client.clone() };
        let owner = {
            let mut topic = OwnerWriter::new(bootstrap.clone(), owner_client);
            let inputs = inputs.clone();
            worker(move |job| match job {
                OwnerJob::TakeOver(number) => {
                    tell(&inputs, Input::Done(number, Event::TakenOver(topic.take_over())));
                }
                OwnerJob::Write(number, records, timeout) => {
                    let result = topic.write(records, timeout);
                    tell(&inputs, Input::Done(number, Event::Written(Waiter::Executor, result)));
                }
            })
        };
        Workers {
            inputs: inputs.clone(),
            send_limit,
            reader,
            writer,
            owner,
            observer,
            client_observer,
            sender: Arc::new(RequestSender::new(client)),
            reachable,
            wanted_plans,
        }
    }

    /// See [`quorate_operations::Action::ReadTopic`]. `number` is set for a job of the executor.
    pub fn read_topic(&self, waiter: Waiter, number: Option<u64>) {
        tell(&self.reader, (waiter, number));
    }

    /// See [`quorate_operations::Action::Write`].
    pub fn write(&self, number: RequestNumber, records: Vec<Record>) {
        tell(&self.writer, (number, records));
    }

    /// See [`quorate_operations::Action::TakeOver`].
    pub fn take_over(&self, number: u64) {
        tell(&self.owner, OwnerJob::TakeOver(number));
    }

    /// See [`quorate_operations::Action::WriteAsOwner`].
    pub fn write_as_owner(&self, number: u64, records: Vec<Record>, timeout: Duration) {
        tell(&self.owner, OwnerJob::Write(number, records, timeout));
    }

    /// See [`quorate_operations::Action::Observe`].
    pub fn observe(&self, number: u64, entries: BTreeSet<ConfigKey>, listed: BTreeSet<NodeId>) {
        tell(&self.observer, ObserverJob::Observe(number, entries, listed));
    }

    /// See [`quorate_operations::Action::ObserveMoves`].
    pub fn observe_moves(&self, number: u64, entries: BTreeSet<ConfigKey>) {
        tell(&self.observer, ObserverJob::ObserveMoves(number, entries));
    }

    /// See [`quorate_operations::Action::ObserveForStop`].
    pub fn observe_for_stop(&self, number: u64) {
        tell(&self.observer, ObserverJob::ObserveForStop(number));
    }

    /// See [`quorate_operations::Action::Plan`].
    pub fn plan(&self, number: RequestNumber, parameters: Parameters, restrictions: Restrictions) {
        self.wanted_plans.lock().unwrap_or_else(PoisonError::into_inner).insert(number);
        tell(&self.client_observer, ObserverJob::Plan(number, Box::new(parameters), restrictions));
    }

    /// Drops the plans that have not begun, and that nobody waits for.
    pub fn keep_plans(&self, is_wanted: impl Fn(&RequestNumber) -> bool) {
        self.wanted_plans.lock().unwrap_or_else(PoisonError::into_inner).retain(is_wanted);
    }

    /// See [`quorate_operations::Action::Inspect`].
    pub fn inspect(&self, number: RequestNumber) {
        tell(&self.client_observer, ObserverJob::Inspect(number));
    }

    /// See [`quorate_operations::Action::Send`].
    pub fn send(&self, requests: Vec<KafkaRequest>) {
        let reachable = self.reachable.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let (sender, inputs) = (self.sender.clone(), self.inputs.clone());
        let observers = [self.observer.clone(), self.client_observer.clone()];
        // The observation and the write before this use the rest of the send limit.
        let limit = self.send_limit / 5;
        std::thread::spawn(move || {
            let on_written = || tell(&inputs, Input::RequestsWritten);
            let responses = sender.send(&requests, &reachable, limit, on_written);
            let is_refused_move = |(request, response): (&KafkaRequest, &KafkaResponse)| {
                matches!(request, KafkaRequest::Move(_)) && *response != KafkaResponse::Accepted
            };
            if requests.iter().zip(&responses).any(is_refused_move) {
                tell(&observers[0], ObserverJob::RefusedMove);
            }
            let accepted = requests.into_iter().zip(&responses);
            let accepted = accepted.filter(|(_, it)| **it == KafkaResponse::Accepted);
            let accepted: Arc<Vec<_>> = Arc::new(accepted.map(|(request, _)| request).collect());
            observers.iter().for_each(|it| tell(it, ObserverJob::Accepted(accepted.clone())));
            tell(&inputs, Input::Event(Event::Sent(responses)));
        });
    }
}

/// Reads the topic once for all waiting jobs. While Kafka is unavailable, each read is slow, and requests would pile
/// up.
fn read_topic(
    mut topic: TopicReader,
    jobs: &Receiver<(Waiter, Option<u64>)>,
    observers: &[Sender<ObserverJob>],
    inputs: &Sender<Input>,
) {
    while let Ok(first) = jobs.recv() {
        // A job that arrives during the read waits for the next one, because this read may miss its records.
        let waiting: Vec<_> = [first].into_iter().chain(jobs.try_iter()).collect();
        let late = topic.is_new().then(|| read_if_late(&topic, inputs));
        let mut result = topic.read();
        if topic.is_replaced() {
            return tell(inputs, Input::TopicReplaced);
        }
        if let Some(late) = late {
            *late.lock().unwrap_or_else(PoisonError::into_inner) = true;
        }
        for (_, record) in result.iter().flat_map(|it| &it.records) {
            if let Record::Owner(owner) = record {
                observers.iter().for_each(|it| tell(it, ObserverJob::Recorded(owner.clone())));
            }
        }
        for (waiter, number) in waiting {
            // The first event has the records. The process keeps them for all other jobs.
            let result = match &mut result {
                Ok(it) => {
                    Ok(TopicContent { records: std::mem::take(&mut it.records), end: it.end })
                }
                Err(failure) => Err(failure.clone()),
            };
            tell(
                inputs,
                result_of(number, Event::TopicRead { waiter, result, is_connected: true }),
            );
        }
    }
}

/// If the first reading takes long, because the topic's leader is frozen, returns what another replica has. A client's stop can
/// then take effect. The caller sets the result to true when its own reading has ended: older records must not follow it.
fn read_if_late(topic: &TopicReader, inputs: &Sender<Input>) -> Arc<Mutex<bool>> {
    let has_ended: Arc<Mutex<bool>> = Arc::default();
    let (shared, inputs, topic) = (has_ended.clone(), inputs.clone(), topic.another());
    std::thread::spawn(move || {
        std::thread::sleep(LATE);
        if *shared.lock().unwrap_or_else(PoisonError::into_inner) {
            return;
        }
        let Ok(content) = topic.read_from_follower() else { return };
        let has_ended = shared.lock().unwrap_or_else(PoisonError::into_inner);
        if !*has_ended {
            let waiter = Waiter::Client(RequestNumber(0));
            let result = Ok(content);
            tell(&inputs, Input::Event(Event::TopicRead { waiter, result, is_connected: false }));
        }
    });
    has_ended
}

fn tell_observed(
    observer: &Observer,
    reachable: &Mutex<Reachable>,
    number: u64,
    result: Result<ObservedCluster, ClientError>,
    inputs: &Sender<Input>,
) {
    // The addresses must be set first, because requests may follow at once.
    *reachable.lock().unwrap_or_else(PoisonError::into_inner) = observer.reachable();
    let result = result.map_err(|error| Failure { why: error.to_string() });
    tell(inputs, Input::Done(number, Event::Observed(result)));
}

/// This fails only when the process exits.
fn tell<J>(to: &Sender<J>, job: J) {
    let _ = to.send(job);
}

/// Wraps the result of a job, either for the executor (with the number of the job) or for a client.
fn result_of(number: Option<u64>, event: Event) -> Input {
    match number {
        Some(number) => Input::Done(number, event),
        None => Input::Event(event),
    }
}

/// Reads the cluster, and makes a plan. Only one is made at a time: it needs both cores, and a copy of the cluster.
fn plan(
    observer: &mut Observer,
    number: RequestNumber,
    (parameters, restrictions): (Box<Parameters>, Restrictions),
    settings: &Arc<Settings>,
    load: &SharedLoad,
    inputs: &Sender<Input>,
) {
    match observer.observe_for(&parameters.request) {
        Err(error) => {
            let refused = Refused::Unavailable { why: error.to_string() };
            tell(inputs, Input::Event(Event::Planned(number, Err(refused))));
        }
        Ok((observed, state)) => {
            let min_in_sync = match &parameters.request {
                Request::Rebuild { replicas, .. } => {
                    observer.min_in_sync(&replicas.iter().map(|it| it.topic.as_str()).collect())
                }
                _ => BTreeMap::new(),
            };
            let (settings, load) = (settings.clone(), load.get());
            let input = PlanInput { state, observed, min_in_sync, load, restrictions, settings };
            // The client needs a response, even if the search has a bug.
            let result = catch_unwind(AssertUnwindSafe(|| make_plan(input, &parameters)));
            let why = "the planner has a bug, and nothing has moved. Please report it, with the balancer's log";
            let mut result =
                result.unwrap_or_else(|_| Err(Refused::Impossible { why: why.to_owned() }));
            if let Ok(plan) = &mut result {
                let copied = unclean::copied_topics(&plan.moves);
                let values = observer.topic_setting(&copied, UNCLEAN_ELECTIONS);
                plan.report.summary.notes.extend(unclean::note(&values));
            }
            tell(inputs, Input::Event(Event::Planned(number, result)));
        }
    }
}

//! The threads that send the driver's requests to Kafka.

use crate::Settings;
use crate::cluster::{Observer, Reachable, RequestSender};
use crate::driver::Input;
use crate::load_thread::SharedLoad;
use crate::planner::{PlanInput, make_plan};
use crate::topic::{OwnerWriter, TopicReader, TopicWriter};
use quorate_balancer::Request;
use quorate_base::NodeId;
use quorate_client::Options;
use quorate_operations::{
    ConfigKey, Event, Failure, KafkaRequest, KafkaResponse, Owner, Parameters, Record, Refused,
    RequestNumber, Restrictions, Waiter,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{Sender, channel};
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
}

enum OwnerJob {
    TakeOver(u64),
    Write(u64, Vec<Record>, Duration),
}

enum ObserverJob {
    /// Observe the cluster with these configuration entries and log directories, for the executor's job with this number.
    Observe(u64, BTreeSet<ConfigKey>, BTreeSet<NodeId>),
    Plan(RequestNumber, Box<Parameters>, Restrictions),
    /// The owner's record was read.
    Recorded(Arc<Owner>),
    /// Kafka has accepted these requests.
    Accepted(Arc<Vec<KafkaRequest>>),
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
        let observer = || {
            let inputs = inputs.clone();
            let (settings, load) = (settings.clone(), load.clone());
            let reachable = reachable.clone();
            let mut observer = Observer::new(&bootstrap, client.clone());
            worker(move |job| match job {
                ObserverJob::Observe(number, entries, listed) => {
                    let result = observer.observe(&entries, &listed).map(|(observed, _)| observed);
                    // The addresses must be set first, because requests may follow at once.
                    *reachable.lock().unwrap_or_else(PoisonError::into_inner) =
                        observer.reachable();
                    let result = result.map_err(|error| Failure { why: error.to_string() });
                    tell(&inputs, Input::Done(number, Event::Observed(result)));
                }
                ObserverJob::Plan(number, parameters, restrictions) => {
                    let wanted = (parameters, restrictions);
                    plan(&mut observer, number, wanted, &settings, &load, &inputs);
                }
                ObserverJob::Recorded(owner) => observer.note_recorded(&owner),
                ObserverJob::Accepted(requests) => {
                    requests.iter().for_each(|it| observer.note_accepted(it));
                }
            })
        };
        let (observer, client_observer) = (observer(), observer());
        let reader = {
            // After a frozen leader is fenced, the next attempt finds the new one.
            let patient = Options { request_timeout: READ_ATTEMPT, ..client.clone() };
            let mut topic = TopicReader::new(bootstrap.clone(), patient);
            let (inputs, observers) = (inputs.clone(), [observer.clone(), client_observer.clone()]);
            worker(move |(waiter, number)| {
                let late = topic.is_new().then(|| read_if_late(&topic, &inputs));
                let result = topic.read();
                if let Some(late) = late {
                    *late.lock().unwrap_or_else(PoisonError::into_inner) = true;
                }
                for (_, record) in result.iter().flat_map(|it| &it.records) {
                    if let Record::Owner(owner) = record {
                        observers
                            .iter()
                            .for_each(|it| tell(it, ObserverJob::Recorded(owner.clone())));
                    }
                }
                let event = Event::TopicRead { waiter, result, is_connected: true };
                tell(&inputs, result_of(number, event));
            })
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
                    let result = topic.write(&records, timeout);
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

    /// See [`quorate_operations::Action::Plan`].
    pub fn plan(&self, number: RequestNumber, parameters: Parameters, restrictions: Restrictions) {
        tell(&self.client_observer, ObserverJob::Plan(number, Box::new(parameters), restrictions));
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
            let accepted = requests.into_iter().zip(&responses);
            let accepted = accepted.filter(|(_, it)| **it == KafkaResponse::Accepted);
            let accepted: Arc<Vec<_>> = Arc::new(accepted.map(|(request, _)| request).collect());
            observers.iter().for_each(|it| tell(it, ObserverJob::Accepted(accepted.clone())));
            tell(&inputs, Input::Event(Event::Sent(responses)));
        });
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

/// Reads the cluster, and makes a plan on a separate thread.
fn plan(
    observer: &mut Observer,
    number: RequestNumber,
    (parameters, restrictions): (Box<Parameters>, Restrictions),
    settings: &Arc<Settings>,
    load: &SharedLoad,
    inputs: &Sender<Input>,
) {
    match observer.observe_sizes() {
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
            let (settings, load, inputs) = (settings.clone(), load.get(), inputs.clone());
            std::thread::spawn(move || {
                let input =
                    PlanInput { state, observed, min_in_sync, load, restrictions, settings };
                let result = make_plan(input, &parameters);
                tell(&inputs, Input::Event(Event::Planned(number, result)));
            });
        }
    }
}

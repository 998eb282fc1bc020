//! Clients create, delete, grow and alter the same topics at once, while the leader is killed, stopped and suspended.
//! For each topic, all responses must fit into one order of events. No JVM is needed.
use quorate_base::Time;
use quorate_client::{Admin, Connection, NewTopic, Options};
use quorate_interop::{
    Controller, HeartbeatingBrokers, LeaderFailure, LeaderFailures, Quorum, TestResult,
    TopicCreator, drill_rounds, ensure, finish_drill,
};
use quorate_linearizability::{
    CheckResult, Event, Input, OpGenerator, Output, Topic, check, is_leader, looking_for_the_leader,
};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// After this many requests the clients use new topic names, so that each history stays short enough to check.
const REQUESTS_PER_GENERATION: usize = 250;
/// The number of names in use at a time.
const NAMES: usize = 3;
/// The request timeouts of the clients. Clients with a timeout longer than an election get the response of a suspended
/// leader after it resumes. By then the others use the new leader.
const PATIENCE: [Duration; 4] = [
    Duration::from_millis(300),
    Duration::from_millis(300),
    Duration::from_secs(5),
    Duration::from_secs(5),
];

type Histories = BTreeMap<String, Vec<Event<Input, Output>>>;

#[test]
fn racing_clients_are_told_one_story_through_every_loss_of_the_leader() -> TestResult<()> {
    let builder = Quorum::builder("racing-writes").dynamic();
    let mut quorum = (0..3).fold(builder, |it, _| it.voter(Controller::Quorate)).start()?;
    let (leader, _) = quorum.await_leader()?;
    let addresses = quorum.addresses();
    let controllers: Vec<String> = addresses.values().cloned().collect();
    let brokers =
        HeartbeatingBrokers::start(&addresses[&leader], &controllers, quorum.cluster_id, 3)?;
    let creates = TopicCreator::start("beside", controllers.clone(), Duration::from_secs(2));
    let race = Race::start(&controllers);
    let mut losses = LeaderFailures::default();
    for _ in 0..drill_rounds(1) {
        for loss in LeaderFailure::ALL {
            creates.await_more(20)?;
            losses.lose(&mut quorum, &creates, loss)?;
        }
    }
    creates.await_more(20)?;
    let mut histories = race.stop();
    creates.stop();
    losses.report("racing-writes");
    let (leader, _) = quorum.await_leader()?;
    look_at_the_end(&quorum.addresses()[&leader], &mut histories)?;
    drop(brokers);
    let (mut events, mut unanswered) = (0, 0);
    for (name, history) in &histories {
        events += history.len();
        unanswered += history.iter().filter(|event| event.outcome.is_none()).count();
        let judged = check::<Topic>(history);
        ensure!(judged == CheckResult::Linearizable, "topic {name}: {}", told(&judged));
    }
    let result =
        format!("{events} requests for {} names, {unanswered} without a response", histories.len());
    ensure!(events > 100, "only {events} requests: that is no race");
    finish_drill(quorum, "racing-writes", result)
}

fn told(judged: &CheckResult) -> &str {
    match judged {
        CheckResult::Linearizable => "explained",
        CheckResult::Unknown => "too much was unanswered at the same time",
        CheckResult::Contradiction(why) => why,
    }
}

/// Describes all topics after all clients have stopped.
fn look_at_the_end(leader: &str, histories: &mut Histories) -> TestResult<()> {
    let mut admin = Admin::connect(leader)?;
    // Once this is acknowledged, the controller has applied all earlier acknowledged changes.
    admin.create_topic(NewTopic::new("the-end", 1, 1))?;
    for (name, history) in histories {
        let answer = admin.connection().send(&Input::Describe.request(name))?;
        let told = Input::Describe.told(&answer);
        ensure!(told.is_some(), "{name} cannot be described: {answer:?}");
        let last = history.iter().filter_map(|event| Some(event.outcome.as_ref()?.at)).max();
        let since = last.unwrap_or_default() + Duration::from_millis(1);
        let outcome =
            told.map(|told| quorate_linearizability::Outcome { at: since, by: None, told });
        history.push(Event { since, ask: Input::Describe, outcome });
    }
    Ok(())
}

/// Clients that change topics at the leader, and a reader for each controller.
struct Race {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

struct Shared {
    controllers: Vec<String>,
    start: Instant,
    stop: AtomicBool,
    requests: AtomicUsize,
    /// The number of connections so far. The check treats each connection as one server process.
    connections: AtomicU64,
    histories: Mutex<Histories>,
}

impl Race {
    fn start(controllers: &[String]) -> Race {
        let shared = Arc::new(Shared {
            controllers: controllers.to_vec(),
            start: Instant::now(),
            stop: AtomicBool::new(false),
            requests: AtomicUsize::new(0),
            connections: AtomicU64::new(0),
            histories: Mutex::default(),
        });
        let mut threads = Vec::new();
        for (number, patience) in (0..).zip(PATIENCE) {
            let shared = Arc::clone(&shared);
            threads.push(std::thread::spawn(move || shared.race(number, patience)));
        }
        for number in 0..controllers.len() {
            let shared = Arc::clone(&shared);
            threads.push(std::thread::spawn(move || shared.read(&shared.controllers[number])));
        }
        Race { shared, threads }
    }

    fn stop(self) -> Histories {
        self.shared.stop.store(true, Ordering::Relaxed);
        for thread in self.threads {
            thread.join().expect("a racer panicked");
        }
        std::mem::take(&mut *self.shared.histories.lock().expect("nobody panicked"))
    }
}

impl Shared {
    fn race(&self, number: u32, patience: Duration) {
        let mut racer = OpGenerator::new(number, u64::from(std::process::id()) + u64::from(number));
        let mut leader = None;
        for turn in number as usize.. {
            if self.stop.load(Ordering::Relaxed) {
                return;
            }
            let Some(connection) = &mut leader else {
                leader = self.connect_to_leader(turn, patience);
                std::thread::park_timeout(Duration::from_millis(5));
                continue;
            };
            let name = self.name(turn);
            let ask = racer.choose(&name);
            match self.ask(connection, &name, ask) {
                Some(told) => racer.told(&name, &told),
                None => leader = None,
            }
        }
    }

    /// Describes topics at a controller that may not be the leader.
    fn read(&self, controller: &str) {
        let mut connection: Option<(u64, Connection)> = None;
        for turn in 0.. {
            if self.stop.load(Ordering::Relaxed) {
                return;
            }
            connection = match connection.take() {
                None => self.connect(controller, PATIENCE[0]),
                Some(mut open) => {
                    let told = self.ask(&mut open, &self.name(turn), Input::Describe);
                    told.map(|_| open)
                }
            };
            std::thread::park_timeout(Duration::from_millis(10));
        }
    }

    fn connect(&self, address: &str, patience: Duration) -> Option<(u64, Connection)> {
        let options = Options { request_timeout: patience, ..Options::default() };
        let connection = Connection::connect(address, options).ok()?;
        Some((self.connections.fetch_add(1, Ordering::Relaxed), connection))
    }

    fn connect_to_leader(&self, turn: usize, patience: Duration) -> Option<(u64, Connection)> {
        let address = &self.controllers[turn % self.controllers.len()];
        // Use a short timeout here, so that a suspended controller does not delay the search for the leader.
        let mut probe = self.connect(address, PATIENCE[0])?;
        let answer = probe.1.send(&looking_for_the_leader()).ok()?;
        if is_leader(&answer) { self.connect(address, patience) } else { None }
    }

    fn name(&self, turn: usize) -> String {
        let generation = self.requests.fetch_add(1, Ordering::Relaxed) / REQUESTS_PER_GENERATION;
        format!("race-{generation}-{}", turn % NAMES)
    }

    /// Sends a request and records its outcome.
    fn ask(
        &self,
        (by, connection): &mut (u64, Connection),
        name: &str,
        ask: Input,
    ) -> Option<Output> {
        let since = self.now();
        let told = connection.send(&ask.request(name)).ok().and_then(|answer| ask.told(&answer));
        let at = self.now();
        let outcome = told.map(|told| quorate_linearizability::Outcome { at, by: Some(*by), told });
        let mut histories = self.histories.lock().unwrap_or_else(PoisonError::into_inner);
        histories.entry(name.to_owned()).or_default().push(Event { since, ask, outcome });
        told
    }

    fn now(&self) -> Time {
        Time::ZERO + self.start.elapsed()
    }
}

//! A steady load on a quorum: clients create topics one after another, and brokers without data send heartbeats to the
//! current leader.

use crate::{CommonLog, DEADLINE, Failure, TestResult, ensure, wait_for};
use quorate_base::{Prng, Uuid};
use quorate_client::{Admin, ClientError, Connection, NewTopic, Options};
use quorate_protocol::ErrorCode;
use quorate_testkit::SimulatedBroker;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Delay after a failed attempt. It is short compared to the failover times that tests measure.
const RETRY_PAUSE: Duration = Duration::from_millis(5);

/// Creates topics one after another at any server that accepts them, and records the acknowledged ones.
#[derive(Debug)]
pub struct TopicCreator {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    avoid: Mutex<Option<String>>,
    /// Locked during each request.
    attempt: Mutex<()>,
    acked: Mutex<Vec<(Instant, String)>>,
    refused: Mutex<Option<String>>,
}

impl TopicCreator {
    /// Starts to create topics at these servers (`host:port`), controllers or brokers. `timeout` is the limit for one
    /// request.
    pub fn start(prefix: &str, servers: Vec<String>, timeout: Duration) -> TopicCreator {
        TopicCreator::paced(prefix, servers, timeout, Duration::ZERO)
    }

    /// Like `start`, with a pause after each topic, because real brokers open files for every topic.
    pub fn paced(
        prefix: &str,
        servers: Vec<String>,
        timeout: Duration,
        pause: Duration,
    ) -> TopicCreator {
        let shared = Arc::new(Shared::default());
        let (of_thread, prefix) = (Arc::clone(&shared), prefix.to_owned());
        let thread = std::thread::spawn(move || {
            let mut connection = None;
            let mut server = 0;
            for number in 0.. {
                let name = format!("{prefix}-{number}");
                while !of_thread.stop.load(Ordering::Relaxed) {
                    let address = &servers[server % servers.len()];
                    let attempt = lock(&of_thread.attempt);
                    let created = !of_thread.is_avoided(address)
                        && of_thread.create(&mut connection, address, &name, timeout);
                    drop(attempt);
                    if !created {
                        connection = None;
                        server += 1;
                        std::thread::sleep(RETRY_PAUSE);
                        continue;
                    }
                    std::thread::park_timeout(pause);
                    break;
                }
                if of_thread.stop.load(Ordering::Relaxed) {
                    return;
                }
            }
        });
        TopicCreator { shared, thread: Some(thread) }
    }

    /// The number of acknowledged topics so far.
    pub fn count(&self) -> usize {
        lock(&self.shared.acked).len()
    }

    /// Sends nothing to this server from now on. Use it for a server that the test has stopped, because waiting for it
    /// would only measure the client's timeout. Returns when no request to it is in flight.
    pub fn avoid(&self, server: Option<String>) {
        *lock(&self.shared.avoid) = server;
        drop(lock(&self.shared.attempt));
    }

    /// Waits until this many more topics are acknowledged.
    pub fn await_more(&self, more: usize) -> TestResult<()> {
        let wanted = self.count() + more;
        wait_for("topics are created", DEADLINE, || {
            // Waiting cannot fix this error, so fail at once.
            if let Some(why) = lock(&self.shared.refused).clone() {
                return Ok(Err(Failure(why)));
            }
            let count = self.count();
            ensure!(count >= wanted, "{count} of {wanted}");
            Ok(Ok(()))
        })?
    }

    /// The longest time without an acknowledgement, starting at `since` or later.
    pub fn longest_gap_since(&self, since: Instant) -> Duration {
        let acked = lock(&self.shared.acked);
        let times: Vec<Instant> = acked.iter().map(|(when, _)| *when).collect();
        drop(acked);
        let later: Vec<Instant> =
            std::iter::once(since).chain(times.into_iter().filter(|when| *when > since)).collect();
        later.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }

    /// Stops the load. Returns the names of all acknowledged topics.
    pub fn stop(mut self) -> Vec<String> {
        self.join();
        lock(&self.shared.acked).iter().map(|(_, name)| name.clone()).collect()
    }

    fn join(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            let _ = thread.join();
        }
    }
}

impl Drop for TopicCreator {
    fn drop(&mut self) {
        self.join();
    }
}

impl Shared {
    fn is_avoided(&self, address: &str) -> bool {
        lock(&self.avoid).as_deref() == Some(address)
    }

    /// Tries to create a topic. Returns whether it exists now.
    fn create(
        &self,
        connection: &mut Option<Admin>,
        address: &str,
        name: &str,
        timeout: Duration,
    ) -> bool {
        match try_create(connection, address, name, timeout) {
            Ok(()) => {}
            // Only this client uses this name, so an earlier attempt succeeded and its response was lost. A broker may
            // also have sent the request again after its controller failed.
            Err(ClientError::Refused { error_code, .. })
                if error_code == ErrorCode::TopicAlreadyExists.code() => {}
            Err(ClientError::Refused { error_code, message, what }) => {
                // A Kafka controller that is stopping may still accept a connection and then refuse the request.
                if connection.is_some() && !is_passing(error_code) {
                    let why = format!("{address}: {what}: error {error_code} {message:?}");
                    *lock(&self.refused) = Some(why);
                }
                return false;
            }
            Err(_) => return false,
        }
        lock(&self.acked).push((Instant::now(), name.to_owned()));
        true
    }
}

fn try_create(
    connection: &mut Option<Admin>,
    address: &str,
    name: &str,
    timeout: Duration,
) -> Result<(), ClientError> {
    let admin = match connection {
        Some(admin) => admin,
        None => connection.insert(Admin::over(Connection::connect(address, options(timeout))?)),
    };
    let topic = NewTopic::new(name, 1, 1);
    admin.create_topic(topic)
}

/// Whether this error code means that the server cannot do it now, or that another server can.
fn is_passing(error_code: i16) -> bool {
    [
        ErrorCode::NotController,
        ErrorCode::RequestTimedOut,
        ErrorCode::InvalidReplicationFactor,
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::ThrottlingQuotaExceeded,
    ]
    .iter()
    .any(|code| code.code() == error_code)
}

/// Fails unless every acknowledged topic was created exactly once.
pub fn each_exactly_once(acked: &[String], log: &CommonLog) -> TestResult<()> {
    let topics = log.topics()?;
    let lost: Vec<&String> = acked.iter().filter(|name| !topics.contains_key(*name)).collect();
    let some = &lost[..lost.len().min(10)];
    ensure!(lost.is_empty(), "{} acknowledged topics are lost, like {some:?}", lost.len());
    none_twice(log)
}

/// Fails if a topic was created more than once.
pub fn none_twice(log: &CommonLog) -> TestResult<()> {
    let topics = log.topics()?;
    let twice: Vec<_> = topics.iter().filter(|(_, count)| **count != 1).collect();
    ensure!(twice.is_empty(), "topics created more than once: {twice:?}");
    Ok(())
}

/// Brokers without data that send heartbeats to the current leader.
#[derive(Debug)]
pub struct HeartbeatingBrokers(Vec<Heartbeats>);

#[derive(Debug)]
struct Heartbeats {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl HeartbeatingBrokers {
    /// Registers brokers 1..=count at the leader. Returns when all are unfenced.
    pub fn start(
        leader: &str,
        controllers: &[String],
        cluster_id: Uuid,
        count: i32,
    ) -> TestResult<HeartbeatingBrokers> {
        let mut prng = Prng::new(u64::from(std::process::id()));
        let mut running = Vec::new();
        for id in 1..=count {
            let (incarnation, directory) = (Uuid::random(&mut prng), Uuid::random(&mut prng));
            let cluster_id = cluster_id.to_string();
            // Kafka's first leader refuses every broker until it has written the metadata version.
            let mut broker = wait_for(&format!("broker {id} is registered"), DEADLINE, || {
                Ok(SimulatedBroker::register(leader, &cluster_id, id, incarnation, directory)?)
            })?;
            wait_for(&format!("broker {id} is unfenced"), DEADLINE, || {
                let is_fenced = broker.heartbeat()?.is_fenced;
                // A broker that registers again keeps its epoch, but its new registration has a later offset.
                broker.metadata_offset += 1_000;
                ensure!(!is_fenced, "it is fenced");
                Ok(())
            })?;
            let stop: Arc<AtomicBool> = Arc::default();
            let (of_thread, controllers) = (Arc::clone(&stop), controllers.to_vec());
            let thread = std::thread::spawn(move || heartbeats(broker, controllers, &of_thread));
            running.push(Heartbeats { stop, thread: Some(thread) });
        }
        Ok(HeartbeatingBrokers(running))
    }

    /// Stops the heartbeats of the broker with the highest id.
    pub fn lose_last(&mut self) {
        self.0.pop();
    }
}

fn heartbeats(mut broker: SimulatedBroker, controllers: Vec<String>, stop: &AtomicBool) {
    let mut next = 0;
    while !stop.load(Ordering::Relaxed) {
        if broker.heartbeat().is_ok() {
            std::thread::park_timeout(Duration::from_millis(500));
            continue;
        }
        // This controller is not the leader or is not running: try the next one.
        let _ = broker.reconnect(&controllers[next % controllers.len()], options(FIND_TIMEOUT));
        next += 1;
        std::thread::park_timeout(Duration::from_millis(20));
    }
}

const FIND_TIMEOUT: Duration = Duration::from_millis(1000);

impl Drop for Heartbeats {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            let _ = thread.join();
        }
    }
}

fn options(request_timeout: Duration) -> Options {
    Options {
        client_id: "interop".to_owned(),
        connect_timeout: request_timeout.min(Duration::from_secs(2)),
        request_timeout,
        ..Options::default()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
}

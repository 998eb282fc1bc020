//! Sends requests to many brokers at the same time. A broker that hangs does not delay the others.

use super::Reachable;
use crate::known_brokers;
use quorate_base::NodeId;
use quorate_client::{ClientError, Connection, Options, listings};
use quorate_protocol::Request;
use quorate_protocol::messages::DescribeLogDirsRequest;
use std::any::TypeId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// If a broker has not responded after this time, the same request is also sent to the next one.
const HEAD_START: Duration = Duration::from_millis(500);
/// The time between two attempts to reach a broker that did not respond.
const PROBE_INTERVAL: Duration = Duration::from_secs(3);

/// Brokers that did not respond in time. They get no requests until a new connection to them succeeds.
#[derive(Clone, Debug, Default)]
struct SilentBrokers(Arc<Mutex<BTreeMap<NodeId, Probe>>>);

#[derive(Clone, Copy, Debug)]
enum Probe {
    Running,
    Due(Instant),
}

impl SilentBrokers {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Probe>> {
        self.0.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    fn contains(&self, broker: NodeId) -> bool {
        self.lock().contains_key(&broker)
    }

    fn add(&self, broker: NodeId) {
        self.lock().entry(broker).or_insert_with(|| Probe::Due(Instant::now()));
    }

    fn remove(&self, broker: NodeId) {
        self.lock().remove(&broker);
    }

    /// Tries to connect to the brokers that are due, without waiting for the result.
    fn probe(&self, addresses: &BTreeMap<NodeId, String>, options: &Options) {
        let now = Instant::now();
        for (broker, probe) in self.lock().iter_mut() {
            let Some(address) = addresses.get(broker).cloned() else { continue };
            if !matches!(probe, Probe::Due(due) if *due <= now) {
                continue;
            }
            *probe = Probe::Running;
            let (broker, all, options) = (*broker, self.clone(), options.clone());
            std::thread::spawn(move || {
                let works = Connection::connect_to_broker(&address, broker, options).is_ok();
                match all.lock().get_mut(&broker) {
                    Some(probe) if !works => *probe = Probe::Due(Instant::now() + PROBE_INTERVAL),
                    _ => {}
                }
                if works {
                    all.remove(broker);
                }
            });
        }
    }
}

/// The connections to the brokers of a cluster: one for each broker that was needed.
#[derive(Debug)]
pub struct BrokerLinks {
    options: Options,
    bootstrap: Vec<String>,
    /// `host:port` by id. The bootstrap addresses have negative ids, as in Kafka's own client.
    addresses: BTreeMap<NodeId, String>,
    idle: BTreeMap<NodeId, Connection>,
    silent: SilentBrokers,
    /// The broker that responded last.
    preferred: Option<NodeId>,
}

impl BrokerLinks {
    /// For the cluster with these brokers (`host:port`). Does not connect yet.
    pub fn new(bootstrap: &[String], options: Options) -> BrokerLinks {
        let addresses = (1..).map(|id: i32| NodeId(-id)).zip(bootstrap.iter().cloned()).collect();
        let (idle, silent) = Default::default();
        BrokerLinks {
            options,
            bootstrap: bootstrap.to_vec(),
            addresses,
            idle,
            silent,
            preferred: None,
        }
    }

    /// Replaces the addresses of the running brokers.
    pub fn set_addresses(&mut self, brokers: BTreeMap<NodeId, String>) {
        known_brokers::remember(&self.bootstrap, &brokers);
        self.use_addresses(brokers);
    }

    fn use_addresses(&mut self, brokers: BTreeMap<NodeId, String>) {
        let changed = |id: &NodeId| *id >= NodeId(0) && self.addresses.get(id) != brokers.get(id);
        let all: BTreeSet<NodeId> = self.addresses.keys().chain(brokers.keys()).copied().collect();
        for id in all.into_iter().filter(changed) {
            self.idle.remove(&id);
            self.silent.remove(id);
        }
        self.addresses.retain(|id, _| *id < NodeId(0));
        self.addresses.extend(brokers);
    }

    /// This broker is the first to get the next request that any broker can handle.
    pub(super) fn prefer(&mut self, broker: NodeId) {
        self.preferred = Some(broker);
    }

    /// Tells the other threads that this broker has the newest metadata, and who leads the balancer's topic there.
    pub(super) fn share_current(&self, broker: NodeId, topic_leader: Option<NodeId>) {
        if let Some(address) = self.addresses.get(&broker) {
            known_brokers::remember_current(&self.bootstrap, address.clone(), topic_leader);
        }
    }

    /// The ids of the running brokers.
    pub fn brokers(&self) -> Vec<NodeId> {
        self.addresses.range(NodeId(0)..).map(|(id, _)| *id).collect()
    }

    /// The addresses of all brokers, and the broker that responded last.
    pub fn reachable(&self) -> Reachable {
        let preferred = self.candidates().first().copied();
        Reachable { addresses: self.addresses.clone(), preferred }
    }

    /// Sends each broker its request, and collects the responses. If a broker has not responded after `timeout`, its
    /// result is an error.
    pub fn call_each<R>(
        &mut self,
        requests: impl IntoIterator<Item = (NodeId, R)>,
        version_max: i16,
        timeout: Duration,
    ) -> BTreeMap<NodeId, Result<R::Response, ClientError>>
    where
        R: Request + Send + 'static,
        R::Response: Send + 'static,
    {
        let start = Instant::now();
        self.silent.probe(&self.addresses, &self.options);
        let (sender, responses) = channel();
        let mut results = BTreeMap::new();
        let mut awaited = BTreeSet::new();
        for (broker, request) in requests {
            if self.silent.contains(broker) {
                let why = format!("broker {broker} does not respond");
                results.insert(broker, Err(ClientError::Unexpected(why)));
                continue;
            }
            match self.task(broker, request, version_max) {
                Ok(task) => {
                    let sender = sender.clone();
                    std::thread::spawn(move || drop(sender.send((broker, task()))));
                    awaited.insert(broker);
                }
                Err(error) => drop(results.insert(broker, Err(error))),
            }
        }
        drop(sender);
        while !awaited.is_empty() {
            let left = timeout.saturating_sub(start.elapsed());
            let Ok((broker, (connection, response))) = responses.recv_timeout(left) else { break };
            awaited.remove(&broker);
            self.give_back(broker, connection);
            results.insert(broker, response);
        }
        for broker in awaited {
            self.silent.add(broker);
            let ms = timeout.as_millis();
            let why = format!("broker {broker} did not respond within {ms} ms");
            results.insert(broker, Err(ClientError::Unexpected(why)));
        }
        results
    }

    /// Sends a request to one broker after another until one responds. Also returns the id of that broker.
    pub fn call_any<R>(
        &mut self,
        request: &R,
        version_max: i16,
        timeout: Duration,
    ) -> Result<(NodeId, R::Response), ClientError>
    where
        R: Request + Clone + Send + 'static,
        R::Response: Send + 'static,
    {
        let start = Instant::now();
        if self.brokers().is_empty() {
            self.use_addresses(known_brokers::running(&self.bootstrap));
        }
        let (sender, responses) = channel();
        let mut candidates = self.candidates().into_iter();
        let (mut awaited, mut last_error) = (BTreeSet::new(), None);
        loop {
            let next = candidates.next();
            if let Some(broker) = next {
                let task = self.task(broker, request.clone(), version_max)?;
                let sender = sender.clone();
                std::thread::spawn(move || drop(sender.send((broker, task()))));
                awaited.insert(broker);
            }
            let left = timeout.saturating_sub(start.elapsed());
            if awaited.is_empty() || left.is_zero() {
                break;
            }
            let patience = if candidates.len() > 0 { HEAD_START.min(left) } else { left };
            match responses.recv_timeout(patience) {
                Ok((broker, (connection, response))) => {
                    awaited.remove(&broker);
                    self.give_back(broker, connection);
                    match response {
                        Ok(response) => {
                            self.preferred = Some(broker);
                            // The others got the request earlier, and have not responded.
                            awaited.into_iter().for_each(|it| self.silent.add(it));
                            return Ok((broker, response));
                        }
                        Err(error) => last_error = Some(error),
                    }
                }
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {}
            }
        }
        // These brokers may have been replaced since the last request. Another thread then knows the new ones.
        self.use_addresses(known_brokers::running(&self.bootstrap));
        Err(last_error.unwrap_or_else(|| {
            let addresses: Vec<&str> = self.addresses.values().map(String::as_str).collect();
            let addresses = addresses.join(", ");
            ClientError::Unexpected(format!("no broker responds: {addresses}"))
        }))
    }

    /// Sends a request to one broker.
    pub fn call<R>(
        &mut self,
        broker: NodeId,
        request: R,
        version_max: i16,
        timeout: Duration,
    ) -> Result<R::Response, ClientError>
    where
        R: Request + Send + 'static,
        R::Response: Send + 'static,
    {
        let mut results = self.call_each([(broker, request)], version_max, timeout);
        results.remove(&broker).unwrap_or_else(|| {
            Err(ClientError::Unexpected(format!("broker {broker} has no response")))
        })
    }

    /// All brokers. The one that responded last comes first, and those that did not respond come last.
    fn candidates(&self) -> Vec<NodeId> {
        let mut all: Vec<NodeId> = self.addresses.keys().copied().collect();
        all.sort_by_key(|id| {
            (self.silent.contains(*id), Some(*id) != self.preferred, *id < NodeId(0), *id)
        });
        all
    }

    /// Wraps the request in a job for a thread. The job also returns the connection, if it is still usable.
    #[expect(clippy::type_complexity, reason = "it is used at once")]
    fn task<R>(
        &mut self,
        broker: NodeId,
        request: R,
        version_max: i16,
    ) -> Result<
        impl FnOnce() -> (Option<Connection>, Result<R::Response, ClientError>) + Send + 'static,
        ClientError,
    >
    where
        R: Request + Send + 'static,
    {
        let unknown = || ClientError::Unexpected(format!("broker {broker} is not running"));
        let address = self.addresses.get(&broker).ok_or_else(unknown)?.clone();
        let (idle, options) = (self.idle.remove(&broker), self.options.clone());
        Ok(move || {
            let connection =
                idle.map_or_else(|| Connection::connect_to_broker(&address, broker, options), Ok);
            let mut connection = match connection {
                Ok(connection) => connection,
                Err(error) => return (None, Err(error)),
            };
            let call = |it: &mut Connection| it.call_up_to(request, version_max);
            let is_listing = TypeId::of::<R>() == TypeId::of::<DescribeLogDirsRequest>();
            let response = if is_listing {
                listings::in_turn(&mut connection, call)
            } else {
                call(&mut connection)
            };
            (response.is_ok().then_some(connection), response)
        })
    }

    fn give_back(&mut self, broker: NodeId, connection: Option<Connection>) {
        self.silent.remove(broker);
        if let Some(connection) = connection {
            self.idle.insert(broker, connection);
        }
    }
}

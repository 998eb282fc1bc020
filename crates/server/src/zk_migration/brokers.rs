//! The connections to brokers in ZooKeeper mode, each on its own thread.

use super::Results;
use quorate_base::NodeId;
use quorate_client::{ClientError, Connection, Interrupter, Options};
use quorate_protocol::{ApiKey, ErrorCode};
use quorate_security::outgoing::ClientSecurity;
use quorate_zk_migration::{BrokerRequest, BrokerResponse, CallId, Event};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

/// A broker creates logs and starts fetchers before it responds. With thousands of partitions, that takes long.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(120);
/// An idle connection is closed after this long, before the broker or a firewall does it.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// The thread of a broker that was disconnected may still wait for a lookup or a login. A broker decides how often that happens.
const THREADS_PER_BROKER_MAX: usize = 4;

type Call = (CallId, String, Box<BrokerRequest>);

/// Ends a thread's connection when it is dropped. The thread has only a weak reference.
type Switch = Mutex<Option<Interrupter>>;

/// The threads by broker.
pub(super) struct BrokerConnections {
    options: Options,
    results: Results,
    threads: BTreeMap<NodeId, (mpsc::Sender<Call>, Arc<Switch>)>,
    /// Each thread of a broker holds a clone, also after a disconnection.
    running: BTreeMap<NodeId, Arc<()>>,
}

impl BrokerConnections {
    pub(super) fn new(me: NodeId, security: Arc<ClientSecurity>, results: Results) -> Self {
        let options = Options {
            client_id: format!("quorate-{me}"),
            request_timeout: RESPONSE_TIME_MAX,
            security,
            ..Options::default()
        };
        BrokerConnections { options, results, threads: BTreeMap::new(), running: BTreeMap::new() }
    }

    /// Sends a request in the background. `Event::Responded` always follows.
    pub(super) fn send(
        &mut self,
        call: CallId,
        broker: NodeId,
        address: String,
        request: Box<BrokerRequest>,
    ) {
        let running = self.running.entry(broker).or_default();
        if !self.threads.contains_key(&broker)
            && Arc::strong_count(running) > THREADS_PER_BROKER_MAX
        {
            let result = Err("it has not responded on its earlier connections".to_owned());
            let _ = self.results.send(Event::Responded { call, broker, result });
            return;
        }
        let (thread, _) = self.threads.entry(broker).or_insert_with(|| {
            let running = running.clone();
            let ((calls, inbox), switch) = (mpsc::channel(), Arc::default());
            let line = Line { open: None, known: None, switch: Arc::downgrade(&switch) };
            let (options, results) = (self.options.clone(), self.results.clone());
            let thread = std::thread::Builder::new().name(format!("quorate-zk-{broker}"));
            // Without a thread the queue is closed, and the call fails below.
            let _ = thread.spawn(move || {
                serve(broker, line, &inbox, &options, &results);
                drop(running);
            });
            (calls, switch)
        });
        if thread.send((call, address, request)).is_err() {
            self.threads.remove(&broker);
            let result = Err("this controller cannot start a thread".to_owned());
            let _ = self.results.send(Event::Responded { call, broker, result });
        }
    }

    /// Ends the broker's thread, and takes its request back unless the broker has it. Arriving later, it would undo newer ones: a
    /// broker would delete a replica that it has got again.
    pub(super) fn disconnect(&mut self, broker: NodeId) {
        self.threads.remove(&broker);
        self.running.retain(|_, it| Arc::strong_count(it) > 1);
    }
}

/// What a thread keeps between two requests.
struct Line {
    open: Option<Connection>,
    known: KnownAddress,
    switch: Weak<Switch>,
}

impl Line {
    /// False if the driver has disconnected this thread.
    fn set_interrupter(&self, new: Option<Interrupter>) -> bool {
        let Some(switch) = self.switch.upgrade() else { return false };
        *switch.lock().unwrap_or_else(PoisonError::into_inner) = new;
        true
    }

    /// The open connection, once it has the response to its last request. A broker keeps working on a request that has timed out,
    /// for example while ZooKeeper hangs. Each further one would block another of its threads, and they would end in any order.
    fn take_idle(&mut self) -> Result<Option<Connection>, String> {
        let Some(overdue) = self.open.as_mut().filter(|it| it.in_flight() > 0) else {
            return Ok(self.open.take());
        };
        match overdue.await_overdue() {
            Ok(_) => Ok(self.open.take()),
            // The system reports a lost connection as a timeout too, but only once.
            Err(ClientError::Timeout { address, .. }) => Err(format!(
                "{address} has still not responded to an earlier request. It may wait for ZooKeeper. If that works, restart this broker"
            )),
            Err(why) => {
                self.close();
                Err(why.to_string())
            }
        }
    }

    fn close(&mut self) {
        self.open = None;
        self.set_interrupter(None);
    }
}

fn serve(
    broker: NodeId,
    mut line: Line,
    inbox: &mpsc::Receiver<Call>,
    options: &Options,
    results: &Results,
) {
    loop {
        match inbox.recv_timeout(IDLE_MAX) {
            Ok((call, address, request)) => {
                let result = exchange(&mut line, &address, options, &request);
                if result.is_err() && line.open.is_none() {
                    line.close();
                }
                let _ = results.send(Event::Responded { call, broker, result });
            }
            Err(RecvTimeoutError::Timeout) => line.close(),
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// The epoch of a broker's process, and where it has accepted a request.
type KnownAddress = Option<(i64, SocketAddr)>;

/// Needs no name server for a process that has responded before. After the broker's restart, its old address may belong to
/// another broker, which would obey a request with the new epoch.
fn connect(
    known: KnownAddress,
    epoch: i64,
    address: &str,
    options: &Options,
) -> Result<Connection, ClientError> {
    let same_process = known.filter(|(known, _)| *known == epoch);
    let again =
        same_process.and_then(|(_, at)| Connection::connect_at(address, at, options.clone()).ok());
    again.map_or_else(|| Connection::connect(address, options.clone()), Ok)
}

fn exchange(
    line: &mut Line,
    address: &str,
    options: &Options,
    request: &BrokerRequest,
) -> Result<BrokerResponse, String> {
    let mut connection = match line.take_idle()?.filter(|it| it.address() == address) {
        Some(connection) => connection,
        None => {
            let mut new = connect(line.known, request.broker_epoch, address, options)
                .map_err(|why| why.to_string())?;
            if !line.set_interrupter(Some(new.interrupter().map_err(|why| why.to_string())?)) {
                return Err("the request was given up".to_owned());
            }
            let response = call(&mut new, &request.identity_probe())?;
            match ErrorCode::from_code(response.error_code) {
                Some(ErrorCode::StaleBrokerEpoch) => new,
                Some(ErrorCode::None | ErrorCode::StaleControllerEpoch) => {
                    line.known = None;
                    return Err(format!(
                        "another broker responds at {address} ({}). Check DNS, and this broker's advertised.listeners",
                        new.resolved()
                    ));
                }
                _ => {
                    line.close();
                    return Ok(response);
                }
            }
        }
    };
    let result = call(&mut connection, request);
    match &result {
        // A broker that has registered later passes the probe, and refuses everything. The name may lead to the right one by now.
        Ok(response) if response.error_code == ErrorCode::StaleBrokerEpoch.code() => {
            line.known = None;
            line.close();
        }
        Ok(_) => {
            (line.known, line.open) =
                (Some((request.broker_epoch, connection.resolved())), Some(connection))
        }
        Err(CallError::Overdue(_)) => line.open = Some(connection),
        Err(CallError::Failed(_)) => {}
    }
    Ok(result?)
}

/// Why a request has no response.
enum CallError {
    /// It may still come.
    Overdue(String),
    Failed(String),
}

impl From<CallError> for String {
    fn from((CallError::Overdue(why) | CallError::Failed(why)): CallError) -> String {
        why
    }
}

fn call(connection: &mut Connection, request: &BrokerRequest) -> Result<BrokerResponse, CallError> {
    let frame = request
        .encode()
        .map_err(|why| CallError::Failed(format!("it cannot be encoded: {why}")))?;
    // The client does not know these requests. It uses the key only in the text of a timeout.
    let response = connection.exchange(ApiKey::Metadata, &frame);
    let address = connection.address();
    let response = response.map_err(|why| match why {
        ClientError::Timeout { timeout, .. } => CallError::Overdue(format!(
            "{address} has not responded within {} s",
            timeout.as_secs()
        )),
        other => CallError::Failed(other.to_string()),
    })?;
    request
        .decode_response(response)
        .map_err(|why| CallError::Failed(format!("the response of {address} is invalid: {why}")))
}

#[cfg(test)]
mod tests;

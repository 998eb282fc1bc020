//! The connections to brokers in ZooKeeper mode, each on its own thread.

use super::Results;
use quorate_base::NodeId;
use quorate_client::{ClientError, Connection, Options};
use quorate_protocol::ApiKey;
use quorate_security::outgoing::ClientSecurity;
use quorate_zk_migration::{BrokerRequest, BrokerResponse, CallId, Event};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

/// A broker creates logs and starts fetchers before it responds. With thousands of partitions, that takes long.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(120);
/// An idle connection is closed after this long, before the broker or a firewall does it.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// The thread of a broker that was disconnected keeps its request until it ends. A broker decides how often that happens.
const THREADS_PER_BROKER_MAX: usize = 4;

type Call = (CallId, String, Box<BrokerRequest>);

/// The threads by broker.
pub(super) struct BrokerConnections {
    options: Options,
    results: Results,
    threads: BTreeMap<NodeId, mpsc::Sender<Call>>,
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
        let thread = self.threads.entry(broker).or_insert_with(|| {
            let running = running.clone();
            let (calls, inbox) = mpsc::channel();
            let (options, results) = (self.options.clone(), self.results.clone());
            let thread = std::thread::Builder::new().name(format!("quorate-zk-{broker}"));
            // Without a thread the queue is closed, and the call fails below.
            let _ = thread.spawn(move || {
                serve(broker, &inbox, &options, &results);
                drop(running);
            });
            calls
        });
        if thread.send((call, address, request)).is_err() {
            self.threads.remove(&broker);
            let result = Err("this controller cannot start a thread".to_owned());
            let _ = self.results.send(Event::Responded { call, broker, result });
        }
    }

    /// The broker's thread ends after its current request.
    pub(super) fn disconnect(&mut self, broker: NodeId) {
        self.threads.remove(&broker);
        self.running.retain(|_, it| Arc::strong_count(it) > 1);
    }
}

fn serve(broker: NodeId, inbox: &mpsc::Receiver<Call>, options: &Options, results: &Results) {
    let (mut open, mut known) = (None, None);
    loop {
        match inbox.recv_timeout(IDLE_MAX) {
            Ok((call, address, request)) => {
                let result = exchange(&mut open, &mut known, &address, options, &request);
                let _ = results.send(Event::Responded { call, broker, result });
            }
            Err(RecvTimeoutError::Timeout) => open = None,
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
    open: &mut Option<Connection>,
    known: &mut KnownAddress,
    address: &str,
    options: &Options,
    request: &BrokerRequest,
) -> Result<BrokerResponse, String> {
    let frame = request.encode().map_err(|why| format!("it cannot be encoded: {why}"))?;
    let mut connection = match open.take().filter(|it| it.address() == address) {
        Some(connection) => connection,
        None => connect(*known, request.broker_epoch, address, options)
            .map_err(|why| why.to_string())?,
    };
    // The client does not know these requests. It uses the key only in the text of a timeout.
    let response = connection.exchange(ApiKey::Metadata, &frame).map_err(|why| match why {
        ClientError::Timeout { timeout, .. } => {
            format!("{address} has not responded within {} s", timeout.as_secs())
        }
        other => other.to_string(),
    })?;
    let response = request.decode_response(response);
    let response =
        response.map_err(|why| format!("the response of {address} is invalid: {why}"))?;
    *known = (response.error_code == 0).then(|| (request.broker_epoch, connection.resolved()));
    *open = Some(connection);
    Ok(response)
}

#[cfg(test)]
#[test]
fn broker_that_comes_and_goes_holds_few_threads() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (results, mut inbox) = tokio::sync::mpsc::unbounded_channel();
    let mut connections = BrokerConnections::new(NodeId(1), Arc::default(), results);
    let request = Box::new(BrokerRequest {
        new_replicas: Default::default(),
        controller: NodeId(1),
        controller_epoch: 1,
        broker_epoch: 1,
        listener: "PLAINTEXT".into(),
        image: quorate_metadata::Image::empty(),
        instruction: quorate_zk_migration::Instruction::CreateLogs(Vec::new()),
    });
    for call in 0..20 {
        let address = silent.local_addr().unwrap().to_string();
        connections.send(call, NodeId(7), address, request.clone());
        connections.disconnect(NodeId(7));
    }
    let Ok(Event::Responded { result: Err(why), .. }) = inbox.try_recv() else {
        panic!("each call has its own thread")
    };
    assert!(why.contains("earlier connections"), "{why}");
}

#[cfg(test)]
#[test]
fn known_address_counts_only_for_the_same_process() {
    for (epoch, is_called) in [(5, true), (6, false)] {
        let broker = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let options = Options { request_timeout: Duration::from_millis(100), ..Options::default() };
        let known = Some((5, broker.local_addr().unwrap()));
        assert!(connect(known, epoch, "broker.invalid:1", &options).is_err());
        broker.set_nonblocking(true).unwrap();
        assert_eq!(broker.accept().is_ok(), is_called);
    }
}

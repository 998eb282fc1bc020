//! A listener with a core that sends canned responses, and a client that can misbehave.
#![allow(dead_code)]

use bytes::Bytes;
use quorate_base::{NodeId, Offset, OffsetAndEpoch};
use quorate_config::address::Listener;
use quorate_config::{NetworkConfig, Properties, ServerConfig};
use quorate_node::{Event, PeerAddress, RpcFailure};
use quorate_protocol::header::{decode_response, encode_request};
use quorate_protocol::messages::api_versions_response::ApiVersion;
use quorate_protocol::messages::describe_configs_response::DescribeConfigsResult;
use quorate_protocol::messages::{
    ApiVersionsResponse, CreateTopicsResponse, DeleteTopicsResponse, DescribeConfigsResponse,
    FetchResponse, FetchSnapshotResponse, VoteRequest, VoteResponse,
};
use quorate_protocol::{
    AnyRequest, AnyResponse, ApiKey, ControllerRequest, ErrorCode, controller_listener_apis,
};
use quorate_security::sasl::{Credentials, Hash, ScramSecret, TokenSecret};
use quorate_server::audit::{Audit, RecordRange};
use quorate_server::driver::clock::Clock;
use quorate_server::driver::queue::{CoreInbox, CoreQueue, DiskRead, Input, Reply, core_queue};
use quorate_server::driver::source::LogSource;
use quorate_server::net::members::{Addresses, Members};
use quorate_server::net::peer::Peers;
use quorate_server::net::security::Security;
use quorate_server::net::{ConnectionContext, accept};
use quorate_server::telemetry::Telemetry;
use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;

/// Long enough for a busy machine. Only a failing test reaches it.
pub const DEADLINE: Duration = Duration::from_secs(20);

/// Kafka's limits.
pub fn limits() -> NetworkConfig {
    NetworkConfig {
        request_max_bytes: 100 << 20,
        queued_max_bytes: 100 << 20,
        request_arrival_max: Duration::from_secs(30),
        response_reading_max: Duration::from_secs(30),
        socket: quorate_config::SocketSizes {
            backlog: 50,
            receive_buffer: Some(102_400),
            send_buffer: Some(102_400),
        },
        max_idle: None,
        max_connections: usize::MAX,
        max_connections_per_ip: usize::MAX,
        max_connections_per_ip_overrides: Default::default(),
        connect_timeout: Duration::from_secs(5),
    }
}

/// The behavior of the test core, and the requests that it has received.
#[derive(Default)]
struct Rote {
    parked: Mutex<Vec<oneshot::Sender<Reply>>>,
    cancelled: AtomicU64,
    fill_fetches: AtomicBool,
    cut_before_reads: AtomicBool,
    snapshot_position: AtomicU64,
    principals: Mutex<Vec<String>>,
    fetch_bytes: AtomicUsize,
    busy: Mutex<()>,
    disk: Mutex<()>,
    taken: AtomicU64,
}

/// A log of one batch and a snapshot of four bytes.
struct RoteSource(Arc<Rote>);

impl LogSource for RoteSource {
    fn read_log(&self, _: Offset, _: Offset, max_bytes: u32) -> io::Result<Bytes> {
        drop(self.0.disk.lock());
        match self.0.fetch_bytes.load(Ordering::SeqCst) {
            0 => Ok(Bytes::from_static(b"batches")),
            much => Ok(vec![1; much.min(max_bytes as usize)].into()),
        }
    }

    fn read_snapshot(
        &self,
        _: OffsetAndEpoch,
        position: u64,
        max_bytes: u32,
    ) -> io::Result<Option<(Bytes, u64)>> {
        let much = self.0.fetch_bytes.load(Ordering::SeqCst);
        if much > 0 {
            let part = vec![1; much.min(max_bytes as usize)];
            return Ok(Some((part.into(), much as u64)));
        }
        let bytes = Bytes::from_static(b"snap");
        let from = usize::try_from(position).unwrap_or(usize::MAX).min(bytes.len());
        Ok(Some((bytes.slice(from..), 4)))
    }

    fn generation(&self) -> u64 {
        u64::from(self.0.cut_before_reads.load(Ordering::SeqCst))
    }
}

/// A listener on a free port.
pub struct TestEdge {
    pub address: SocketAddr,
    context: Arc<ConnectionContext>,
    rote: Arc<Rote>,
    _runtime: Runtime,
}

impl TestEdge {
    /// Starts listening.
    pub fn start(limits: NetworkConfig) -> TestEdge {
        TestEdge::start_guarded(limits, Security::none())
    }

    /// Starts listening, with a security configuration for the listener CONTROLLER.
    pub fn start_guarded(limits: NetworkConfig, security: Security) -> TestEdge {
        TestEdge::start_with(limits, security, Addresses::new())
    }

    /// Starts listening, with a security configuration for the listener CONTROLLER, in a quorum of these voters.
    pub fn start_with(limits: NetworkConfig, security: Security, voters: Addresses) -> TestEdge {
        TestEdge::start_audited(limits, security, voters, Audit::default())
    }

    /// The same with an audit log.
    pub fn start_audited(
        limits: NetworkConfig,
        security: Security,
        voters: Addresses,
        audit: Audit,
    ) -> TestEdge {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .expect("a runtime");
        let rote = Arc::new(Rote::default());
        let (queue, inbox) = core_queue();
        let answering = rote.clone();
        std::thread::spawn(move || answer_by_rote(&inbox, &answering));
        let source = Arc::new(RoteSource(rote.clone()));
        let context = ConnectionContext::new(queue, source, Clock::start(), limits)
            .with_audit(Arc::new(audit));
        let context =
            Arc::new(context.with_security(Arc::new(security)).knowing(Members::fixed(voters)));
        let nowhere = SocketAddr::from(([127, 0, 0, 1], 0));
        let context = TestEdge { address: nowhere, context, rote, _runtime: runtime };
        TestEdge { address: context.listen("CONTROLLER"), ..context }
    }

    /// Opens another listener, and returns its address.
    pub fn listen(&self, name: &str) -> SocketAddr {
        let listener = Listener { name: name.into(), host: "127.0.0.1".into(), port: 0 };
        let bound =
            self._runtime.block_on(accept::bind(&listener, limits().socket)).expect("a port");
        let address = bound.address;
        self._runtime.spawn(accept::accept(self.context.clone(), bound));
        address
    }

    /// A new connection.
    pub fn client(&self) -> Client {
        Client::connect(self.address)
    }

    /// A new connection from another address of this machine.
    pub fn client_from(&self, address: [u8; 4]) -> Client {
        let stream = connect_from(address.into(), self.address).expect("the port accepts");
        Client { stream }
    }

    /// Waits for a condition. Panics with the text `what` if the condition stays false.
    pub fn wait_until(&self, what: &str, mut condition: impl FnMut() -> bool) {
        let deadline = Instant::now() + DEADLINE;
        while !condition() {
            assert!(Instant::now() < deadline, "timed out while waiting until {what}");
            std::thread::yield_now();
        }
    }

    /// The principals of all requests except ApiVersions, in order.
    pub fn principals(&self) -> Vec<String> {
        self.rote.principals.lock().unwrap().clone()
    }

    pub fn pending_logins(&self) -> usize {
        self.context.pending_logins()
    }

    pub fn open_connections(&self) -> usize {
        self.context.open_connections()
    }

    /// The number of connections so far, open or closed.
    pub fn connections(&self) -> u64 {
        let ended = self.context.telemetry.connections.ended.get();
        self.open_connections() as u64 + ended.values().sum::<u64>()
    }

    /// The number of closed connections with this reason.
    pub fn ended(&self, reason: &str) -> u64 {
        self.context.telemetry.connections.ended.get().get(reason).copied().unwrap_or(0)
    }

    /// The listener's security.
    pub fn security(&self) -> &Security {
        &self.context.security
    }

    pub fn parked(&self) -> usize {
        self.rote.parked.lock().unwrap().len()
    }

    pub fn cancelled(&self) -> u64 {
        self.rote.cancelled.load(Ordering::SeqCst)
    }

    pub fn answer_parked(&self) {
        for reply in self.rote.parked.lock().unwrap().drain(..) {
            let response = AnyResponse::Fetch(FetchResponse::default());
            let _ = reply.send(Reply {
                response,
                fill: DiskRead::Nothing,
                written: None,
                explanation: None,
            });
        }
    }

    /// Responds to the parked requests, as if each had written a record.
    pub fn commit_parked(&self, response: &AnyResponse) {
        for reply in self.rote.parked.lock().unwrap().drain(..) {
            let written = Some(RecordRange { first: 7, last: 7, epoch: 1 });
            let _ = reply.send(Reply { written, ..Reply::of(response.clone()) });
        }
    }

    pub fn fill_fetches(&self) {
        self.rote.fill_fetches.store(true, Ordering::SeqCst);
    }

    /// Reads of the log hang until the result is dropped.
    pub fn hold_disk(&self) -> MutexGuard<'_, ()> {
        self.rote.disk.lock().expect("no panic")
    }

    /// From now on, each fetch response contains this many bytes of a log or a snapshot.
    pub fn fill_fetches_with(&self, bytes: usize) {
        self.rote.fetch_bytes.store(bytes, Ordering::SeqCst);
        self.fill_fetches();
    }

    /// The size of large requests that are arriving, or waiting for the core thread.
    pub fn request_bytes(&self) -> usize {
        self.context.arriving.used()
    }

    /// The memory of parsed requests that wait for the core thread.
    pub fn parsed_bytes(&self) -> usize {
        self.context.parsed.used()
    }

    /// The number of requests that wait for the core thread.
    pub fn waiting_requests(&self) -> usize {
        self.context.core.waiting().count()
    }

    /// Keeps the core thread busy with a request of the returned client, until the guard is dropped.
    pub fn hold_core(&self) -> (MutexGuard<'_, ()>, Client) {
        let taken = self.rote.taken.load(Ordering::SeqCst);
        let guard = self.rote.busy.lock().unwrap();
        let mut client = self.client();
        client.send(&AnyRequest::Vote(VoteRequest::default()), 2, 1);
        self.wait_until("the core is busy", || self.rote.taken.load(Ordering::SeqCst) > taken);
        (guard, client)
    }

    /// The size of all responses that clients have not read.
    pub fn unread_bytes(&self) -> usize {
        self.context.responses.used()
    }

    pub fn cut_log_before_reads(&self) {
        self.rote.cut_before_reads.store(true, Ordering::SeqCst);
    }

    pub fn set_snapshot_position(&self, position: u64) {
        self.rote.snapshot_position.store(position, Ordering::SeqCst);
    }
}

fn answer_by_rote(inbox: &CoreInbox, rote: &Rote) {
    while let Some(queued) = inbox.wait(None) {
        rote.taken.fetch_add(1, Ordering::SeqCst);
        drop(rote.busy.lock().unwrap());
        match queued.input {
            Input::Request(request) => answer(*request, rote),
            Input::Event(event) => {
                if let Event::Cancelled { .. } = *event {
                    rote.cancelled.fetch_add(1, Ordering::SeqCst);
                }
            }
            Input::Failed(failure) => panic!("{failure:?}"),
        }
    }
}

fn answer(request: quorate_server::driver::queue::Request, rote: &Rote) {
    let mut fill = DiskRead::Nothing;
    if request.request.api_key() != ApiKey::ApiVersions {
        rote.principals.lock().unwrap().push(request.context.principal.to_string());
    }
    let response = match request.request {
        ControllerRequest::ApiVersions(asked) => AnyResponse::ApiVersions(ApiVersionsResponse {
            error_code: match asked.cluster_id.as_deref() {
                Some("another") => ErrorCode::RebootstrapRequired.code(),
                _ => 0,
            },
            api_keys: controller_listener_apis()
                .iter()
                .map(|&(api, min_version, max_version)| ApiVersion {
                    api_key: api.id(),
                    min_version,
                    max_version,
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        }),
        ControllerRequest::CreateTopics(_) => {
            AnyResponse::CreateTopics(CreateTopicsResponse::default())
        }
        ControllerRequest::DeleteTopics(_) => {
            let mut response = DeleteTopicsResponse::default();
            response.responses.push(Default::default());
            response.responses[0].error_code = ErrorCode::NotController.code();
            AnyResponse::DeleteTopics(response)
        }
        ControllerRequest::Vote(_) => AnyResponse::Vote(VoteResponse::default()),
        ControllerRequest::DescribeConfigs(_) => {
            let text = "x".repeat(rote.fetch_bytes.load(Ordering::SeqCst));
            let result =
                DescribeConfigsResult { error_message: Some(text.into()), ..Default::default() };
            let results = vec![result];
            AnyResponse::DescribeConfigs(DescribeConfigsResponse { results, ..Default::default() })
        }
        ControllerRequest::Fetch(_) if rote.fill_fetches.load(Ordering::SeqCst) => {
            let much = rote.fetch_bytes.load(Ordering::SeqCst).max(100) as u32;
            fill = DiskRead::Log { from: 0, end: 9, max_bytes: much, generation: 0 };
            let mut response = FetchResponse::default();
            response.responses.push(Default::default());
            response.responses[0].partitions.push(Default::default());
            AnyResponse::Fetch(response)
        }
        ControllerRequest::Fetch(_)
        | ControllerRequest::BrokerHeartbeat(_)
        | ControllerRequest::DescribeQuorum(_)
        | ControllerRequest::AlterPartition(_) => {
            rote.parked.lock().unwrap().push(request.reply);
            return;
        }
        ControllerRequest::FetchSnapshot(_) => {
            let position = rote.snapshot_position.load(Ordering::SeqCst);
            let max_bytes = rote.fetch_bytes.load(Ordering::SeqCst).max(10) as u32;
            fill = DiskRead::Snapshot { id: OffsetAndEpoch::default(), position, max_bytes };
            let mut response = FetchSnapshotResponse::default();
            response.topics.push(Default::default());
            response.topics[0].partitions.push(Default::default());
            AnyResponse::FetchSnapshot(response)
        }
        other => panic!("the rote core was asked {}", other.api_key()),
    };
    let _ = request.reply.send(Reply { response, fill, written: None, explanation: None });
}

/// A connection from this local address.
pub fn connect_from(from: IpAddr, to: SocketAddr) -> io::Result<TcpStream> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let stream = runtime.block_on(async {
        let socket = tokio::net::TcpSocket::new_v4()?;
        socket.bind((from, 0).into())?;
        socket.connect(to).await
    })?;
    let stream = stream.into_std()?;
    stream.set_nonblocking(false)?;
    stream.set_read_timeout(Some(DEADLINE))?;
    Ok(stream)
}

/// A client that can misbehave.
pub struct Client {
    stream: TcpStream,
}

impl Client {
    pub fn connect(address: SocketAddr) -> Client {
        Client::over(TcpStream::connect(address).expect("the port accepts"))
    }

    pub fn over(stream: TcpStream) -> Client {
        stream.set_read_timeout(Some(DEADLINE)).expect("a timeout");
        Client { stream }
    }

    pub fn send(&mut self, request: &AnyRequest, version: i16, correlation_id: i32) {
        let frame = encode_request(request, version, correlation_id, Some("test".into())).unwrap();
        self.send_frame(&frame);
    }

    pub fn send_frame(&mut self, frame: &[u8]) {
        let mut bytes = i32::try_from(frame.len()).unwrap().to_be_bytes().to_vec();
        bytes.extend(frame);
        self.send_raw(&bytes);
    }

    /// If the server has already closed the connection, the next read reports it.
    pub fn send_raw(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes);
    }

    pub fn receive(&mut self, api: ApiKey, version: i16) -> (i32, AnyResponse) {
        let frame = self.receive_frame();
        decode_response(api, version, Bytes::from(frame)).expect("a readable answer")
    }

    /// The next frame, of any kind.
    pub fn receive_frame(&mut self) -> Vec<u8> {
        let mut prefix = [0; 4];
        self.stream.read_exact(&mut prefix).expect("an answer");
        let mut frame = vec![0; usize::try_from(i32::from_be_bytes(prefix)).unwrap()];
        self.stream.read_exact(&mut frame).expect("a whole answer");
        frame
    }

    pub fn is_closed_by_server(&mut self) -> bool {
        match self.stream.read(&mut [0; 1]) {
            Ok(count) => count == 0,
            Err(error) => error.kind() == io::ErrorKind::ConnectionReset,
        }
    }
}

/// The queue of a core thread that reads nothing, for tests of what is sent to it.
pub fn silent_core() -> (CoreQueue, CoreInbox) {
    core_queue()
}

/// Sends a vote request, as another controller would, and returns the result.
pub fn vote(context: &TestEdge, host: &str, client: &Security) -> Result<AnyResponse, RpcFailure> {
    vote_at(host, context.address.port(), client)
}

/// The same at any port.
pub fn vote_at(host: &str, port: u16, client: &Security) -> Result<AnyResponse, RpcFailure> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .expect("a runtime");
    let (queue, inbox) = silent_core();
    let peers = Peers::new(
        runtime.handle().clone(),
        queue,
        "quorate-2".to_owned(),
        Duration::from_secs(5),
        Telemetry::new(Clock::start()),
        client.outgoing.clone(),
    );
    let to = PeerAddress { node: Some(NodeId(1)), host: host.to_owned(), port };
    peers.send(1, to, AnyRequest::Vote(VoteRequest::default()), DEADLINE);
    match inbox.wait(Some(Instant::now() + DEADLINE)).map(|queued| queued.input) {
        Some(Input::Event(event)) => match *event {
            Event::PeerAnswered { result, .. } => result,
            other => panic!("unexpected {other:?}"),
        },
        _ => panic!("no answer"),
    }
}

/// The security configuration of a node with this `server.properties` and these users.
pub fn security(
    text: &str,
    users: impl Credentials + Send + Sync + 'static,
) -> Result<Security, String> {
    let properties = Properties::parse(text.as_bytes(), "server.properties").expect("syntax");
    let config = ServerConfig::from_properties(&properties).map_err(|error| error.to_string())?;
    let users: Arc<dyn Credentials + Send + Sync> = Arc::new(users);
    Security::load(&config.security, &users).map_err(|error| error.to_string())
}

/// A credential store without users.
pub struct NoUsers;

impl Credentials for NoUsers {
    fn scram(&self, _: Hash, _: &str) -> Option<ScramSecret> {
        None
    }

    fn token(&self, _: &str) -> Option<TokenSecret> {
        None
    }
}

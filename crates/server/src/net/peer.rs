//! Requests to other controllers.
//!
//! A connection carries one request at a time, because Kafka responds to one request at a time, and a vote must not
//! wait behind a parked fetch. Idle connections are reused. Each new connection resolves the name again, on separate
//! threads.

mod failed;
mod moved_leader;
mod shared_name;
#[cfg(test)]
mod tests;

use super::calls::{Calls, Group};
use super::dial::{AddressOrder, dial};
use super::resolver::Resolver;
use super::voter_calls::empty_vote;
use crate::driver::queue::CoreQueue;
use crate::telemetry::{REPORT_AGAIN, Telemetry, since_start};
use failed::Failed;
use quorate_base::{HostPort, Incident, NodeId, Time};
use quorate_client::{
    Admin, AsyncConnection, ClientError, Connection, Options, Traffic, identity_request,
};
use quorate_node::{Event, PeerAddress, RpcFailure, RpcId};
use quorate_protocol::batch::MAX_BATCH_BYTES;
use quorate_protocol::{AnyRequest, AnyResponse, ErrorCode};
use quorate_security::outgoing::ClientSecurity;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore, oneshot};

/// Maximum number of idle connections kept per address.
const IDLE_PER_PEER_MAX: usize = 3;
/// Maximum number of idle connections. Requests can name any number of addresses.
const IDLE_MAX: usize = 32;
/// Maximum number of threads that look for the reason of closed connections.
const DIAGNOSES_MAX: usize = 4;
/// Maximum number of addresses whose failures are remembered.
const FAILING_MAX: usize = 256;
/// Maximum size of a response from another controller. A fetch response has up to 8 MiB, and at least one whole
/// batch. `socket.request.max.bytes` limits only incoming requests: with a low limit, a follower could otherwise not
/// follow any leader.
const RESPONSE_BYTES_MAX: usize = 4 * MAX_BATCH_BYTES;
/// How long a response may take while its bytes keep arriving.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(30);
/// How long the TLS handshake and the login may take.
const LOGIN_TIME_MAX: Duration = Duration::from_secs(10);
/// How long a new connection waits for the first Kerberos ticket for its host.
const FIRST_TICKET_MAX: Duration = Duration::from_secs(1);
/// How often the core thread is told that a response is arriving.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of concurrent DNS lookups. It is higher than the number of voters.
const LOOK_UPS_MAX: usize = 32;
/// Logins may fail for this long without a report. After a start, the first token or ticket is still on its way.
const LOGIN_GRACE: Duration = Duration::from_secs(5);

/// Sends requests to other controllers, and reports each result to the core thread. Cheap to clone.
#[derive(Clone)]
pub struct Peers {
    shared: Arc<Shared>,
}

struct Shared {
    runtime: Handle,
    core: CoreQueue,
    options: Options,
    /// The idle connections with their addresses, the one that has been idle longest first.
    free: Mutex<VecDeque<((String, u16), Peer)>>,
    calls: Calls,
    telemetry: Arc<Telemetry>,
    names: Resolver,
    order: AddressOrder,
    last_read: moved_leader::LastRead,
    /// The addresses at which logins fail, and when to report that next.
    failed_logins: Failing,
    /// The addresses that close connections without a response, and when to look for the reason next.
    closing: Failing,
    /// Limits the threads that look for that reason.
    diagnoses: Arc<Semaphore>,
    own_ids: OnceLock<(String, NodeId)>,
    /// The advertised addresses of leaders at which another node responds, and when to report that next.
    wrong_leaders: Failing,
}

/// Addresses with a failure that repeats, and when each is due next.
#[derive(Default)]
struct Failing(Mutex<BTreeMap<String, Time>>);

impl Failing {
    /// Notes a failure. True once it has lasted for [`LOGIN_GRACE`], and then once in each [`REPORT_AGAIN`].
    fn is_due(&self, address: String, now: Time) -> bool {
        let mut failing = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        failing.retain(|_, due| now < *due + REPORT_AGAIN);
        if failing.len() >= FAILING_MAX && !failing.contains_key(&address) {
            return false;
        }
        let due = failing.entry(address).or_insert(now + LOGIN_GRACE);
        let is_due = *due <= now;
        if is_due {
            *due = now + REPORT_AGAIN;
        }
        is_due
    }

    /// Forgets an address. True if it was the last one that failed.
    fn was_last(&self, address: &str) -> bool {
        let mut failing = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        failing.remove(address).is_some() && failing.is_empty()
    }
}

/// An open connection to another controller.
struct Peer {
    connection: AsyncConnection,
    reached: SocketAddr,
    /// The traffic that the metrics already include.
    counted: Traffic,
    open: OpenConnection,
}

impl Peer {
    fn count_traffic(&mut self) {
        let (now, before) = (self.connection.traffic(), self.counted);
        let (telemetry, counts) = (&self.open.0, &self.open.0.peers);
        let uptime = telemetry.uptime();
        counts.requests.record(uptime, now.requests - before.requests);
        counts.responses.record(uptime, now.responses - before.responses);
        counts.bytes_out.record(uptime, now.bytes_out - before.bytes_out);
        counts.bytes_in.record(uptime, now.bytes_in - before.bytes_in);
        self.counted = now;
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.count_traffic();
    }
}

/// Counts a connection while it is open.
struct OpenConnection(Arc<Telemetry>);

impl OpenConnection {
    fn new(telemetry: Arc<Telemetry>) -> OpenConnection {
        telemetry.peers.connections_opened.increment();
        OpenConnection(telemetry)
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.peers.connections_closed.increment();
    }
}

impl Peers {
    /// Starts without connections. `client_id` identifies this node to others.
    pub fn new(
        runtime: Handle,
        core: CoreQueue,
        client_id: String,
        connect_timeout: Duration,
        telemetry: Arc<Telemetry>,
        security: Arc<ClientSecurity>,
    ) -> Peers {
        let shared = Shared {
            runtime,
            core,
            options: Options {
                client_id,
                connect_timeout,
                response_max_bytes: RESPONSE_BYTES_MAX,
                security,
                ..Options::default()
            },
            free: Mutex::default(),
            calls: Calls::default(),
            telemetry,
            names: Resolver::new(LOOK_UPS_MAX),
            order: AddressOrder::default(),
            last_read: Default::default(),
            failed_logins: Failing::default(),
            closing: Failing::default(),
            diagnoses: Arc::new(Semaphore::new(DIAGNOSES_MAX)),
            own_ids: OnceLock::new(),
            wrong_leaders: Failing::default(),
        };
        Peers { shared: Arc::new(shared) }
    }

    /// Sends this controller's registration only to nodes of this cluster, and looks for leaders other than `node`.
    pub fn in_cluster(self, cluster_id: &str, node: NodeId) -> Peers {
        self.shared.own_ids.get_or_init(|| (cluster_id.to_owned(), node));
        self
    }

    /// Uses this resolver instead of the system's. Panics if the value was cloned or used before.
    pub fn with_names(mut self, names: Resolver) -> Peers {
        Arc::get_mut(&mut self.shared).expect("it is not in use yet").names = names;
        self
    }

    /// Its resolver. What others look up there is known when DNS fails.
    pub fn names(&self) -> Resolver {
        self.shared.names.clone()
    }

    /// Sends a request in the background. `Event::PeerAnswered` always follows. If the peer's process has ended,
    /// `Event::PeerDown` follows after it.
    pub fn send(&self, rpc: RpcId, to: PeerAddress, request: AnyRequest, timeout: Duration) {
        let shared = self.shared.clone();
        self.shared.runtime.spawn(async move {
            let clock = shared.telemetry.clock;
            let sent = clock.time();
            let exchange = shared.exchange_until_silent(rpc, &to, &request, timeout);
            let outcome = shared.with_room(group(&to, &request), exchange).await;
            let counts = &shared.telemetry.peers;
            match &outcome {
                Ok(_) => {
                    if let Some(node) = to.node {
                        let now = clock.time();
                        let (up, took) = (since_start(now), now.since(sent));
                        counts.answered(up, node, request.api_key(), took);
                    }
                }
                Err(failed) => counts.failures.increment(failed.reason()),
            }
            let peer_down = outcome.as_ref().is_err_and(|failed| failed.peer_down);
            let result = outcome.map_err(|failed| {
                let (api, failure, why) = (request.api_key(), failed.failure, failed.why);
                let where_to = HostPort { host: &to.host, port: to.port };
                tracing::debug!(%api, %where_to, ?failure, why, "no answer from a peer");
                match failure {
                    RpcFailure::Authentication => {
                        shared.report_failed_login(where_to.to_string(), &why)
                    }
                    // Whoever has asked for a probe learns its result.
                    RpcFailure::Disconnected | RpcFailure::Malformed
                        if group(&to, &request) != Group::Probes =>
                    {
                        shared.explain_closing(where_to.to_string())
                    }
                    _ => {}
                }
                failure
            });
            shared.core.tell(Event::PeerAnswered { rpc, result });
            if let (true, Some(node)) = (peer_down, to.node) {
                shared.core.tell(Event::PeerDown { node });
            }
        });
    }
}

impl Shared {
    /// Raft only learns that a login failed. The reason is known here.
    fn report_failed_login(&self, address: String, why: &str) {
        if self.failed_logins.is_due(address, self.telemetry.clock.time()) {
            report_login(&self.telemetry, why);
        }
    }

    /// A listener closes connections without a response if it expects TLS or a login and gets none, or the other way round. So
    /// does a proxy in front of a stopped controller. The command-line client can find the cause with further connections, so it
    /// is used here.
    fn explain_closing(&self, address: String) {
        if !self.closing.is_due(address.clone(), self.telemetry.clock.time()) {
            return;
        }
        let Ok(place) = self.diagnoses.clone().try_acquire_owned() else { return };
        let (options, telemetry) = (self.options.clone(), self.telemetry.clone());
        let explain = move || {
            let _place = place;
            let connected = Connection::connect(&address, options);
            if let Err(why) = connected.and_then(|it| Admin::over(it).describe_quorum())
                && why.is_configuration_error()
            {
                report_login(&telemetry, &why.to_string());
            }
        };
        // Without a thread there is no explanation this time.
        let _ = std::thread::Builder::new().name("quorate-diagnosis".to_owned()).spawn(explain);
    }

    /// The timeout counts from the last bytes of the response: a large batch may need longer on a slow network. The core
    /// thread learns that they arrive.
    async fn exchange_until_silent(
        self: &Arc<Self>,
        rpc: RpcId,
        to: &PeerAddress,
        request: &AnyRequest,
        timeout: Duration,
    ) -> Result<AnyResponse, Failed> {
        let (progress, mut reported) = (Notify::new(), Instant::now());
        let arriving = || {
            if reported.elapsed() >= PROGRESS_INTERVAL {
                reported = Instant::now();
                self.core.tell(Event::ResponseArriving { rpc });
                progress.notify_one();
            }
        };
        let silence = async {
            loop {
                if let Err(late) = tokio::time::timeout(timeout, progress.notified()).await {
                    return Failed::new(RpcFailure::Timeout, late);
                }
            }
        };
        tokio::select! {
            biased;
            outcome = self.exchange(to, request, timeout.max(RESPONSE_TIME_MAX), arriving) => outcome,
            failed = silence => Err(failed),
        }
    }

    async fn exchange(
        self: &Arc<Self>,
        to: &PeerAddress,
        request: &AnyRequest,
        timeout: Duration,
        arriving: impl FnMut(),
    ) -> Result<AnyResponse, Failed> {
        let mut peer = match self.take_free(to) {
            Some(peer) => peer,
            None => self.connect_beyond_request(to, group(to, request)).await?,
        };
        if matches!(request, AnyRequest::ControllerRegistration(_)) {
            self.check_identity(&mut peer, to, timeout).await?;
        }
        if let Err(moved) = self.last_read.check(to, request, peer.reached) {
            // The next call gets this connection, even if the name has many addresses.
            self.give_back(to, peer);
            return Err(moved);
        }
        self.note_bootstrap_server(to, &peer, false);
        let response = peer.connection.send_and_watch(request, timeout, arriving).await?;
        self.note_bootstrap_server(to, &peer, true);
        if let AnyRequest::ApiVersions(probe) = request
            && let Some(cluster_id) = &probe.cluster_id
        {
            check_permission(&mut peer, cluster_id, timeout).await.inspect_err(|failed| {
                if failed.failure == RpcFailure::Authentication {
                    self.start_afresh(to);
                }
            })?;
        }
        let (mut peer, response) = self.best_of_name(to, request, (peer, response)).await?;
        peer.count_traffic();
        self.give_back(to, peer);
        if is_denied(&response) {
            self.start_afresh(to);
            let why = format!(
                "the authorizer at {} denies its user. Add that to super.users there; the audit log there names it. \
                 If it is User:ANONYMOUS, first check whether the listener should have authentication",
                HostPort { host: &to.host, port: to.port }
            );
            // This is not recorded under the address, because the login of each new connection there succeeds.
            self.report_failed_login(why.clone(), &why);
        }
        Ok(response)
    }

    /// A registration does not name its cluster. If the leader advertises an address in another cluster, it would replace that of a
    /// controller there.
    async fn check_identity(
        &self,
        peer: &mut Peer,
        to: &PeerAddress,
        timeout: Duration,
    ) -> Result<(), Failed> {
        let (Some((cluster_id, _)), Some(node)) = (self.own_ids.get(), to.node) else {
            return Ok(());
        };
        let request = identity_request(cluster_id, node).into();
        let response = peer.connection.send_and_watch(&request, timeout, || {}).await?;
        if !response.error_codes().contains(&ErrorCode::RebootstrapRequired.code()) {
            return Ok(());
        }
        let address = HostPort { host: &to.host, port: to.port }.to_string();
        let why = format!(
            "this controller cannot register: leader {node} advertises {address}, but another node responds there. Check \
             advertised.listeners on node {node}"
        );
        if self.wrong_leaders.is_due(address, self.telemetry.clock.time()) {
            tracing::warn!("{why}");
        }
        Err(Failed::new(RpcFailure::Refused, why))
    }

    /// A connection keeps the user of its login. So after a denial, only a new one can show a corrected certificate or token.
    fn start_afresh(&self, to: &PeerAddress) {
        let mut free = self.free.lock().unwrap_or_else(PoisonError::into_inner);
        free.retain(|((host, port), _)| (host, *port) != (&to.host, to.port));
        if let Some(token) = self.options.security.token() {
            token.is_denied();
        }
    }

    /// Returns an idle connection that the peer has not closed.
    fn take_free(&self, to: &PeerAddress) -> Option<Peer> {
        let key = (to.host.clone(), to.port);
        let mut free = self.free.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            let newest = free.iter().rposition(|(at, _)| *at == key)?;
            let (_, mut peer) = free.remove(newest)?;
            if peer.connection.is_idle() {
                return Some(peer);
            }
        }
    }

    fn give_back(&self, to: &PeerAddress, peer: Peer) {
        let key = (to.host.clone(), to.port);
        let mut free = self.free.lock().unwrap_or_else(PoisonError::into_inner);
        if free.iter().filter(|(at, _)| *at == key).count() < IDLE_PER_PEER_MAX {
            free.push_back((key, peer));
        }
        if free.len() > IDLE_MAX {
            free.pop_front();
        }
    }

    async fn with_room<T>(
        &self,
        group: Group,
        call: impl Future<Output = Result<T, Failed>>,
    ) -> Result<T, Failed> {
        let outcome = self.calls.run(group, call).await;
        outcome.unwrap_or_else(|| {
            Err(Failed::new(RpcFailure::Timeout, "too many calls are under way"))
        })
    }

    /// Drops idle connections that the peer has closed. So a controller that moved to another address gets no more
    /// requests at the old one.
    fn drop_closed(&self) {
        let mut free = self.free.lock().unwrap_or_else(PoisonError::into_inner);
        free.retain_mut(|(_, it)| it.connection.is_idle());
    }

    /// A login over a long distance may take longer than the request that needs it. Then the next request gets the connection.
    async fn connect_beyond_request(
        self: &Arc<Self>,
        to: &PeerAddress,
        group: Group,
    ) -> Result<Peer, Failed> {
        let (shared, to) = (self.clone(), to.clone());
        let (made, wait) = oneshot::channel();
        self.runtime.spawn(async move {
            let limit = shared.options.connect_timeout + LOGIN_TIME_MAX;
            let peer =
                tokio::time::timeout(limit, shared.with_room(group, shared.connect(&to))).await;
            let peer = peer.unwrap_or_else(|late| Err(Failed::new(RpcFailure::Timeout, late)));
            if let Err(Ok(peer)) = made.send(peer) {
                shared.give_back(&to, peer);
            }
        });
        wait.await.unwrap_or_else(|gone| Err(Failed::new(RpcFailure::Timeout, gone)))
    }

    async fn connect(&self, to: &PeerAddress) -> Result<Peer, Failed> {
        self.drop_closed();
        let address = HostPort { host: &to.host, port: to.port }.to_string();
        let dialling = tokio::time::timeout(self.options.connect_timeout, self.dial(to, &address));
        let (stream, reached) = match dialling.await {
            Ok(Ok(connected)) => connected,
            Ok(Err(source)) => return Err(ClientError::Connect { address, source }.into()),
            Err(late) => return Err(Failed::new(RpcFailure::Timeout, late)),
        };
        super::first_tickets::wait(&self.options.security, &to.host, FIRST_TICKET_MAX).await;
        self.log_in(stream, reached, &address).await
    }

    async fn log_in(
        &self,
        stream: TcpStream,
        reached: SocketAddr,
        address: &str,
    ) -> Result<Peer, Failed> {
        let open = OpenConnection::new(self.telemetry.clone());
        let opened = AsyncConnection::open(stream, address, self.options.clone()).await;
        // A crowded listener closes TLS handshakes too, so that does not show that the process has ended.
        let connection = opened.map_err(Failed::from).map_err(|it| Failed {
            peer_down: it.peer_down && self.options.security.tls.is_none(),
            ..it
        })?;
        self.order.note(address, reached, true);
        if self.failed_logins.was_last(address) {
            self.telemetry.incidents.end(Incident::LoginRefused);
        }
        Ok(Peer { connection, reached, counted: Traffic::default(), open })
    }

    /// Tries each current address of the host name.
    async fn dial(&self, to: &PeerAddress, name: &str) -> io::Result<(TcpStream, SocketAddr)> {
        let names = self.names.clone().within(self.options.connect_timeout);
        let mut addresses = names.addresses(&to.host, to.port).await?;
        self.order.sort(name, &mut addresses);
        let (stream, reached) = dial(addresses).await?;
        self.order.note(name, reached, false);
        Ok((stream, reached))
    }
}

fn group(to: &PeerAddress, request: &AnyRequest) -> Group {
    match request {
        AnyRequest::ApiVersions(_) => Group::Probes,
        _ => Group::To(to.host.clone(), to.port),
    }
}

/// A leader probes a node before it makes it a voter, and a probe needs no permission. A voter that denies its leader gets no pass,
/// and never counts. So that would stop a quorum of one.
async fn check_permission(
    peer: &mut Peer,
    cluster_id: &str,
    timeout: Duration,
) -> Result<(), Failed> {
    let request = empty_vote(cluster_id).into();
    match peer.connection.send_and_watch(&request, timeout, || {}).await {
        Ok(response) if is_denied(&response) => {
            let why = "its authorizer denies this controller's user; check super.users and quorate.controller.principals there";
            Err(Failed::new(RpcFailure::Authentication, why))
        }
        // A broker does not know the request. Its response to the probe shows what it is.
        Ok(_) | Err(ClientError::Unsupported { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn report_login(telemetry: &Telemetry, why: &str) {
    let message = format!(
        "this controller cannot log in to another one: {why}. Compare the security settings of both"
    );
    telemetry.incidents.report(Incident::LoginRefused, &message);
}

/// Whether a peer refuses a request that the quorum needs, for lack of permission.
fn is_denied(response: &AnyResponse) -> bool {
    let code = match response {
        AnyResponse::Vote(it) => it.error_code,
        AnyResponse::BeginQuorumEpoch(it) => it.error_code,
        AnyResponse::Fetch(it) => it.error_code,
        _ => return false,
    };
    code == ErrorCode::ClusterAuthorizationFailed.code()
}

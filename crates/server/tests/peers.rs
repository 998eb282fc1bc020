//! Requests to other controllers: each has exactly one result, and the end of a peer's process is detected.

use crate::support::{DEADLINE, TestEdge, limits, silent_core};
use quorate_base::NodeId;
use quorate_client::{LiveLog, LiveOptions, Options};
use quorate_node::{Event, PeerAddress, RpcFailure};
use quorate_protocol::messages::{CreateTopicsRequest, FetchRequest, VoteRequest};
use quorate_protocol::{AnyRequest, AnyResponse};
use quorate_security::outgoing::ClientSecurity;
use quorate_server::driver::clock::Clock;
use quorate_server::driver::queue::{CoreInbox, Input};
use quorate_server::net::peer::Peers;
use quorate_server::net::resolver::Resolver;
use quorate_server::telemetry::Telemetry;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

struct Sender {
    peers: Peers,
    inbox: CoreInbox,
    telemetry: Arc<Telemetry>,
    _runtime: Runtime,
}

fn sender() -> Sender {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .expect("a runtime");
    let (queue, inbox) = silent_core();
    let handle = runtime.handle().clone();
    let telemetry = Telemetry::new(Clock::start());
    let peers = Peers::new(
        handle,
        queue,
        "quorate-1".to_owned(),
        Duration::from_secs(5),
        telemetry.clone(),
        ClientSecurity::plaintext(),
    );
    Sender { peers, inbox, telemetry, _runtime: runtime }
}

impl Sender {
    fn send(&self, rpc: u64, to: SocketAddr, request: AnyRequest) {
        let to = PeerAddress { node: Some(NodeId(2)), host: to.ip().to_string(), port: to.port() };
        self.peers.send(rpc, to, request, DEADLINE);
    }

    fn next(&self) -> Event {
        match self.inbox.wait(Some(Instant::now() + DEADLINE)).map(|queued| queued.input) {
            Some(Input::Event(event)) => *event,
            _ => panic!("expected an event"),
        }
    }

    fn expect_answer(&self, expected: u64) -> AnyResponse {
        match self.next() {
            Event::PeerAnswered { rpc, result: Ok(response) } if rpc == expected => response,
            other => panic!("expected the answer to {expected}, got {other:?}"),
        }
    }

    fn expect_failure(&self, expected: u64, failure: RpcFailure) {
        match self.next() {
            Event::PeerAnswered { rpc, result: Err(found) } => {
                assert_eq!((rpc, found), (expected, failure));
            }
            other => panic!("expected a failure of {expected}, got {other:?}"),
        }
    }
}

fn vote() -> AnyRequest {
    AnyRequest::Vote(VoteRequest::default())
}

fn fetch() -> AnyRequest {
    AnyRequest::Fetch(FetchRequest::default())
}

#[test]
fn a_vote_does_not_wait_behind_a_parked_fetch() {
    let (context, sender) = (TestEdge::start(limits()), sender());
    sender.send(1, context.address, fetch());
    context.wait_until("the fetch is parked", || context.parked() == 1);
    for rpc in 2..6 {
        sender.send(rpc, context.address, vote());
        assert!(matches!(sender.expect_answer(rpc), AnyResponse::Vote(_)));
    }
    context.answer_parked();
    assert!(matches!(sender.expect_answer(1), AnyResponse::Fetch(_)));
    assert_eq!(context.open_connections(), 2, "free connections are used again");
}

#[test]
fn a_refused_connection_says_that_the_process_is_gone() {
    let sender = sender();
    let free = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = free.local_addr().unwrap();
    drop(free);
    sender.send(1, address, vote());
    sender.expect_failure(1, RpcFailure::Refused);
    assert!(matches!(sender.next(), Event::PeerDown { node: NodeId(2) }));
}

#[test]
fn a_connection_lost_with_a_request_in_flight_says_so() {
    let (context, sender) = (TestEdge::start(limits()), sender());
    sender.send(1, context.address, fetch());
    context.wait_until("the fetch is parked", || context.parked() == 1);
    drop(context);
    sender.expect_failure(1, RpcFailure::Disconnected);
    assert!(matches!(sender.next(), Event::PeerDown { node: NodeId(2) }));
}

#[test]
fn a_free_connection_that_the_peer_closed_is_not_taken_for_a_dead_peer() {
    let sender = sender();
    let mut short = limits();
    short.max_idle = Some(Duration::from_millis(100));
    let context = TestEdge::start(short);
    sender.send(1, context.address, vote());
    sender.expect_answer(1);
    context.wait_until("the peer closed the idle connection", || context.open_connections() == 0);
    sender.send(2, context.address, vote());
    sender.expect_answer(2);
}

/// Each time a controller moved to another address, some connections stayed open.
#[test]
fn connections_to_the_old_address_of_a_peer_are_closed() {
    let sender = sender();
    let (old, new) = (TestEdge::start(limits()), TestEdge::start(limits()));
    sender.send(1, old.address, vote());
    sender.expect_answer(1);
    drop(old);
    let counts = &sender.telemetry.peers;
    let mut rpc = 1;
    // Each parked fetch makes the next request open a connection, and the old one may not be closed yet.
    new.wait_until("the old connection is closed", || {
        rpc += 1;
        sender.send(rpc, new.address, fetch());
        new.wait_until("the fetch is parked", || new.parked() + 1 == rpc as usize);
        counts.connections_closed.get() == 1
    });
    assert!(sender.inbox.take().is_none(), "the connection of a fetch was closed instead");
}

#[test]
fn a_name_that_does_not_resolve_is_not_a_dead_peer() {
    let mut sender = sender();
    let names = Resolver::with(1, |_| Err(std::io::ErrorKind::NotFound.into()));
    sender.peers = sender.peers.with_names(names);
    let to =
        PeerAddress { node: Some(NodeId(2)), host: "no-such-host.invalid".to_owned(), port: 1 };
    sender.peers.send(1, to, vote(), DEADLINE);
    sender.expect_failure(1, RpcFailure::Refused);
    assert!(sender.inbox.take().is_none());
}

#[test]
fn an_answer_that_takes_too_long_is_given_up() {
    let (context, sender) = (TestEdge::start(limits()), sender());
    let address = context.address;
    let to =
        PeerAddress { node: Some(NodeId(2)), host: address.ip().to_string(), port: address.port() };
    sender.peers.send(1, to, fetch(), Duration::from_millis(300));
    sender.expect_failure(1, RpcFailure::Timeout);
    context.wait_until("its connection is closed", || context.open_connections() == 0);
}

#[test]
fn a_request_that_the_peer_cannot_be_asked_is_an_unsupported_version() {
    let (context, sender) = (TestEdge::start(limits()), sender());
    // Controllers do not support Produce and similar APIs, so there is no version for them.
    sender.send(1, context.address, AnyRequest::Produce(Default::default()));
    sender.expect_failure(1, RpcFailure::UnsupportedVersion);
    sender.send(2, context.address, AnyRequest::CreateTopics(CreateTopicsRequest::default()));
    sender.expect_answer(2);
}

/// The response takes twice as long as the timeout.
#[test]
fn response_that_keeps_arriving_is_waited_for() {
    const TIMEOUT: Duration = Duration::from_secs(2);
    let (context, sender) = (TestEdge::start(limits()), sender());
    let (proxy, target) = (TcpListener::bind("127.0.0.1:0").unwrap(), context.address);
    let port = proxy.local_addr().unwrap().port();
    std::thread::spawn(move || -> std::io::Result<()> {
        let (mut client, mut server) = (proxy.accept()?.0, TcpStream::connect(target)?);
        let (mut from, mut to) = (client.try_clone()?, server.try_clone()?);
        std::thread::spawn(move || std::io::copy(&mut from, &mut to));
        client.set_nodelay(true)?;
        // The versions, and then the vote.
        for takes in [Duration::ZERO, TIMEOUT * 2] {
            let mut frame = vec![0; 4];
            server.read_exact(&mut frame)?;
            frame.resize(4 + u32::from_be_bytes(frame[..].try_into().unwrap()) as usize, 0);
            server.read_exact(&mut frame[4..])?;
            for byte in &frame {
                client.write_all(&[*byte])?;
                std::thread::sleep(takes / frame.len() as u32);
            }
        }
        Ok(())
    });
    let to = PeerAddress { node: Some(NodeId(2)), host: "127.0.0.1".to_owned(), port };
    sender.peers.send(1, to, vote(), TIMEOUT);
    assert!(matches!(sender.next(), Event::ResponseArriving { rpc: 1 }));
    let mut events = std::iter::repeat_with(|| sender.next());
    let last = events.find(|it| !matches!(it, Event::ResponseArriving { .. }));
    assert!(matches!(last, Some(Event::PeerAnswered { result: Ok(_), .. })), "{last:?}");
}

fn forward(mut client: TcpStream, target: SocketAddr) -> std::io::Result<u64> {
    let mut server = TcpStream::connect(target)?;
    let (mut from, mut to) = (client.try_clone()?, server.try_clone()?);
    std::thread::spawn(move || std::io::copy(&mut from, &mut to));
    std::io::copy(&mut server, &mut client)
}

/// Each new connection needs longer than a request may take.
#[test]
fn connection_outlives_the_request_that_opened_it() {
    const TIMEOUT: Duration = Duration::from_millis(300);
    let (context, sender) = (TestEdge::start(limits()), sender());
    let (proxy, target) = (TcpListener::bind("127.0.0.1:0").unwrap(), context.address);
    let port = proxy.local_addr().unwrap().port();
    let delayed = move |client| {
        std::thread::sleep(TIMEOUT * 2);
        forward(client, target)
    };
    std::thread::spawn(move || {
        for client in proxy.incoming().flatten() {
            std::thread::spawn(move || delayed(client));
        }
    });
    let to = PeerAddress { node: Some(NodeId(2)), host: "127.0.0.1".to_owned(), port };
    let is_answered = |rpc| {
        sender.peers.send(rpc, to.clone(), vote(), TIMEOUT);
        matches!(sender.next(), Event::PeerAnswered { result: Ok(_), .. })
    };
    assert!((0..100).any(is_answered));
}

#[test]
fn registration_is_not_sent_to_another_cluster() {
    let (context, mut sender) = (TestEdge::start(limits()), sender());
    sender.peers = sender.peers.in_cluster("another", NodeId(1));
    sender.send(1, context.address, AnyRequest::ControllerRegistration(Default::default()));
    sender.expect_failure(1, RpcFailure::Refused);
}

/// A bootstrap name with two addresses: this controller's, and a silent one.
#[cfg(target_os = "linux")]
fn shared_name(context: &TestEdge) -> (Sender, PeerAddress, TcpListener) {
    let (mut sender, port) = (sender(), context.address.port());
    let names = Resolver::with(1, |_| Ok([1, 2].map(|last| [127, 0, 0, last].into()).to_vec()));
    sender.peers = sender.peers.with_names(names).in_cluster("another", NodeId(1));
    let silent = TcpListener::bind(("127.0.0.2", port)).unwrap();
    let to = PeerAddress { node: None, host: "all.test".to_owned(), port };
    // The next request uses this connection.
    sender.peers.send(0, to.clone(), vote(), DEADLINE);
    sender.expect_answer(0);
    (sender, to, silent)
}

#[test]
#[cfg(target_os = "linux")]
fn silent_address_does_not_discard_another_nodes_response() {
    let context = TestEdge::start(limits());
    let (sender, to, _silent) = shared_name(&context);
    sender.peers.send(1, to, fetch(), DEADLINE);
    context.wait_until("the fetch is parked", || context.parked() == 1);
    context.answer_parked();
    sender.expect_answer(1);
}

#[test]
#[cfg(target_os = "linux")]
fn hung_controller_does_not_hide_the_next_address() {
    let context = TestEdge::start(limits());
    let (sender, to, next) = shared_name(&context);
    next.set_nonblocking(true).unwrap();
    sender.peers.send(1, to.clone(), fetch(), Duration::from_millis(50));
    sender.expect_failure(1, RpcFailure::Timeout);
    sender.peers.send(2, to, fetch(), DEADLINE);
    context.wait_until("the next address is called", || next.accept().is_ok());
}

#[test]
fn search_for_the_leader_does_not_wait_for_a_hung_controller() {
    let (context, timeout) = (TestEdge::start(limits()), Duration::from_secs(60));
    let quorum =
        quorate_client::Quorum::new(vec![context.address.to_string()], Default::default(), timeout);
    let (_, result) = quorum.describe_each().remove(0);
    assert!(matches!(result, Err(quorate_client::ClientError::Timeout { .. })), "{result:?}");
    assert!(!quorum.is_over());
}

#[test]
#[cfg(target_os = "linux")]
fn fetch_fails_once_if_the_name_leads_to_another_machine() {
    let (context, mut sender) = (TestEdge::start(limits()), sender());
    let (target, port) = (context.address, context.address.port());
    let names = Resolver::with(1, |_| Ok([2, 1].map(|last| [127, 0, 0, last].into()).to_vec()));
    sender.peers = sender.peers.with_names(names);
    let to = PeerAddress { node: Some(NodeId(2)), host: "leader.test".to_owned(), port };
    // The first machine takes one connection, and the parked fetch keeps that busy.
    let first = TcpListener::bind(("127.0.0.2", port)).unwrap();
    sender.peers.send(1, to.clone(), fetch(), DEADLINE);
    let (client, _) = first.accept().unwrap();
    drop(first);
    std::thread::spawn(move || forward(client, target));
    context.wait_until("the fetch is parked", || context.parked() == 1);
    context.fill_fetches();
    // A call to another node in between does not hide the move.
    let other = PeerAddress { node: Some(NodeId(3)), host: "127.0.0.1".to_owned(), port };
    sender.peers.send(4, other, fetch(), DEADLINE);
    sender.expect_answer(4);
    sender.peers.send(2, to.clone(), fetch(), DEADLINE);
    sender.expect_failure(2, RpcFailure::Disconnected);
    sender.peers.send(3, to, fetch(), DEADLINE);
    sender.expect_answer(3);
}

#[test]
fn reader_of_the_log_does_not_wait_for_a_hung_controller() {
    let [hung, working] = [(); 2].map(|()| TestEdge::start(limits()));
    working.fill_fetches();
    let addresses = vec![hung.address.to_string(), working.address.to_string()];
    let (mut log, start) =
        (LiveLog::new(LiveOptions::anonymous(addresses, Options::default())), Instant::now());
    // The bytes of that response are no batches.
    let _ = log.poll();
    assert_eq!(log.leader_address(), Some(&*working.address.to_string()));
    assert!(start.elapsed() < Options::default().request_timeout);
}

use super::*;
use std::io::ErrorKind;

/// Each address that is due gets a thread and a connection, and requests can name any number of addresses.
#[test]
fn failures_of_few_addresses_are_remembered() {
    let failing = Failing::default();
    let due_at = |now| (0..1_000).filter(|it| failing.is_due(it.to_string(), now)).count();
    assert_eq!([Time::ZERO, Time::ZERO + LOGIN_GRACE].map(due_at), [0, FAILING_MAX]);

    // A failed probe is not remembered at all, so no thread looks for its reason.
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (queue, inbox) = crate::driver::queue::core_queue();
    let telemetry = Telemetry::new(crate::driver::clock::Clock::start());
    let (handle, timeout) = (runtime.handle().clone(), Duration::from_secs(60));
    let security = ClientSecurity::plaintext();
    let peers = Peers::new(handle, queue, "quorate-1".to_owned(), timeout, telemetry, security);
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let to = PeerAddress { node: None, host: "127.0.0.1".to_owned(), port };
    peers.send(1, to, AnyRequest::ApiVersions(Default::default()), timeout);
    drop(listener.accept());
    assert!(inbox.wait(Some(Instant::now() + timeout)).is_some(), "the probe ends");
    assert!(peers.shared.closing.0.lock().unwrap().is_empty());
}

#[test]
fn missing_route_is_no_refusal() {
    let failure = |kind: ErrorKind| {
        Failed::from(ClientError::Connect { address: String::new(), source: kind.into() }).failure
    };
    assert_eq!(failure(ErrorKind::HostUnreachable), RpcFailure::Unreachable);
    assert_eq!(failure(ErrorKind::ConnectionRefused), RpcFailure::Refused);
}

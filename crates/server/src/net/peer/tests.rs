use super::*;
use quorate_protocol::ApiKey;
use quorate_protocol::header::{RequestFrame, encode_response};
use quorate_protocol::messages::api_versions_response::ApiVersion;
use quorate_protocol::messages::{ApiVersionsResponse, VoteResponse};
use std::io::{ErrorKind, Read, Write};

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

/// Denies every vote request on this connection.
fn deny_votes(mut stream: std::net::TcpStream) -> io::Result<()> {
    loop {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut frame)?;
        let request = RequestFrame::decode(frame.into()).unwrap();
        let error_code = ErrorCode::ClusterAuthorizationFailed.code();
        let vote = ApiVersion { api_key: ApiKey::Vote.id(), max_version: 1, ..Default::default() };
        let response: AnyResponse = match request.api {
            ApiKey::Vote => VoteResponse { error_code, ..Default::default() }.into(),
            _ => ApiVersionsResponse { api_keys: vec![vote], ..Default::default() }.into(),
        };
        let frame = encode_response(&response, request.version, request.correlation_id).unwrap();
        stream.write_all(
            &[&u32::try_from(frame.len()).unwrap().to_be_bytes(), &frame[..]].concat(),
        )?;
    }
}

/// A corrected certificate or token has no effect on an open connection.
#[test]
fn denied_connection_is_not_used_again() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (queue, _inbox) = crate::driver::queue::core_queue();
    let telemetry = Telemetry::new(crate::driver::clock::Clock::start());
    let (handle, timeout) = (runtime.handle().clone(), Duration::from_secs(60));
    let security = ClientSecurity::plaintext();
    let peers = Peers::new(handle, queue, "quorate-1".to_owned(), timeout, telemetry, security);
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || deny_votes(listener.accept()?.0));
    let to = PeerAddress { node: None, host: "127.0.0.1".to_owned(), port };
    let request = empty_vote("cluster").into();
    let response = runtime.block_on(peers.shared.exchange(&to, &request, timeout, || {}));
    assert!(is_denied(&response.map_err(|it| it.why).unwrap()));
    assert!(peers.shared.take_free(&to).is_none());
}

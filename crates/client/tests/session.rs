//! A connection without a socket: the test is the server and the clock.
use bytes::{Buf, Bytes};
use quorate_client::{ClientError, Options, Session};
use quorate_protocol::header::{RequestFrame, encode_response};
use quorate_protocol::messages::api_versions_response::ApiVersion;
use quorate_protocol::messages::{
    ApiVersionsResponse, DescribeClusterRequest, DescribeClusterResponse, SaslAuthenticateResponse,
    SaslHandshakeResponse,
};
use quorate_protocol::{AnyResponse, ApiKey};
use quorate_security::outgoing::{ClientSecurity, OutgoingSettings};
use quorate_security::settings::Protocol;
use std::sync::Arc;
use std::time::{Duration, Instant};

const LIFETIME: Duration = Duration::from_secs(100);
const TIMEOUT: Duration = Duration::from_secs(30);

fn plain_login() -> Arc<ClientSecurity> {
    login(|key| match key {
        "sasl.mechanism" => Some("PLAIN".to_owned()),
        "sasl.jaas.config" => Some("M required username=\"a\" password=\"b\";".to_owned()),
        _ => None,
    })
}

fn login(get: impl Fn(&str) -> Option<String>) -> Arc<ClientSecurity> {
    let mut problems = Vec::new();
    let protocol = Protocol::SaslPlaintext;
    let settings = OutgoingSettings::read(protocol, "sasl.mechanism", &get, &mut problems);
    assert_eq!(problems, []);
    Arc::new(ClientSecurity::load(&settings).unwrap())
}

fn session(security: Arc<ClientSecurity>, now: Instant) -> Session {
    let options = Options { security, request_timeout: TIMEOUT, ..Options::default() };
    Session::new("node:9093", options, ClientSecurity::begin_login_now, now).unwrap()
}

fn requests(session: &mut Session) -> Vec<RequestFrame> {
    let mut bytes = session.take_outgoing();
    let mut requests = Vec::new();
    while bytes.has_remaining() {
        let length = bytes.get_u32() as usize;
        requests.push(RequestFrame::decode(bytes.split_to(length)).unwrap());
    }
    requests
}

fn response_to(request: &RequestFrame) -> Bytes {
    let api = |api: ApiKey| ApiVersion {
        api_key: api.id(),
        max_version: *api.versions().end(),
        ..Default::default()
    };
    let served = [ApiKey::SaslHandshake, ApiKey::SaslAuthenticate, ApiKey::DescribeCluster];
    let session_lifetime_ms = LIFETIME.as_millis() as i64;
    let response: AnyResponse = match request.api {
        ApiKey::SaslHandshake => SaslHandshakeResponse::default().into(),
        ApiKey::SaslAuthenticate => {
            SaslAuthenticateResponse { session_lifetime_ms, ..Default::default() }.into()
        }
        ApiKey::DescribeCluster => DescribeClusterResponse::default().into(),
        _ => ApiVersionsResponse { api_keys: served.map(api).into(), ..Default::default() }.into(),
    };
    let frame = encode_response(&response, request.version, request.correlation_id).unwrap();
    [&(frame.len() as u32).to_be_bytes(), frame.as_ref()].concat().into()
}

/// Responds to everything, one byte at a time. Returns the APIs in the order of their requests.
fn serve(session: &mut Session, now: Instant) -> Vec<ApiKey> {
    let mut served = Vec::new();
    loop {
        let requests = requests(session);
        if requests.is_empty() {
            return served;
        }
        for request in requests {
            for byte in response_to(&request) {
                session.receive(&[byte], now).unwrap();
            }
            served.push(request.api);
        }
    }
}

#[test]
fn requests_wait_while_the_login_is_renewed() {
    use ApiKey::{ApiVersions, DescribeCluster, SaslAuthenticate, SaslHandshake};
    let start = Instant::now();
    let mut session = session(plain_login(), start);
    let greeting = [ApiVersions, SaslHandshake, SaslAuthenticate, ApiVersions];
    assert_eq!(serve(&mut session, start), greeting);
    assert!(session.is_ready());
    let request = DescribeClusterRequest::default().into();
    let (valid, old) = (start + LIFETIME / 10 * 7, start + LIFETIME / 10 * 9);
    session.send(&request, None, valid).unwrap();
    assert_eq!(serve(&mut session, valid), [DescribeCluster]);
    session.take_response().expect("a response").unwrap();
    session.send(&request, None, old).unwrap();
    session.send(&request, None, old).unwrap();
    assert_eq!(session.pending(), 2);
    let renewed = [SaslHandshake, SaslAuthenticate, DescribeCluster, DescribeCluster];
    assert_eq!(serve(&mut session, old), renewed);
    for _ in 0..2 {
        session.take_response().expect("a response").unwrap();
    }
    assert!(session.is_idle());
}

#[test]
fn each_response_has_its_own_timeout() {
    let start = Instant::now();
    let mut session = session(ClientSecurity::plaintext(), start);
    assert_eq!(session.next_timeout(), Some(start + Duration::from_secs(10)), "versions come soon");
    serve(&mut session, start);
    assert_eq!(session.next_timeout(), None);
    let request = DescribeClusterRequest::default().into();
    session.send(&request, None, start).unwrap();
    session.send(&request, None, start + TIMEOUT / 2).unwrap();
    assert_eq!(session.next_timeout(), Some(start + TIMEOUT));
    let sent = requests(&mut session);
    session.receive(&response_to(&sent[0]), start + TIMEOUT / 2).unwrap();
    assert_eq!(session.next_timeout(), Some(start + TIMEOUT / 2 + TIMEOUT));
    let error = session.timeout_error();
    assert!(matches!(error, ClientError::Timeout { timeout: TIMEOUT, .. }), "{error}");
}

#[test]
fn response_without_a_request_is_an_error() {
    let start = Instant::now();
    let mut session = session(ClientSecurity::plaintext(), start);
    let versions = response_to(&requests(&mut session)[0]);
    session.receive(&versions, start).unwrap();
    let error = session.receive(&versions, start).unwrap_err();
    assert!(matches!(error, ClientError::Unexpected(_)), "{error}");
}

#[test]
fn token_that_a_session_has_used_is_not_replaced_by_a_cut_one() {
    // The claims are `{"exp":9000000000}`.
    const TOKEN: &str = "e30.eyJleHAiOjkwMDAwMDAwMDB9.signature";
    let home = tempfile::tempdir().unwrap();
    let (file, next) = (home.path().join("token"), home.path().join("next"));
    std::fs::write(&file, TOKEN).unwrap();
    let security = login(|key| match key {
        "sasl.mechanism" => Some("OAUTHBEARER".to_owned()),
        "sasl.jaas.config" => Some("M required;".to_owned()),
        "sasl.oauthbearer.token.endpoint.url" => Some(format!("file:{}", file.display())),
        _ => None,
    });
    let (source, now) = (security.token().unwrap(), Instant::now());
    let token = source.wait().unwrap();
    serve(&mut session(security.clone(), now), now);
    source.is_rejected("node without keys", &token);
    std::fs::write(&next, &TOKEN[..TOKEN.len() - 3]).unwrap();
    std::fs::rename(&next, &file).unwrap();
    while source.failure().is_none() {
        assert_eq!(source.current().unwrap().reveal(), TOKEN);
        assert!(now.elapsed() < Duration::from_secs(60), "the file is not read again");
        std::thread::sleep(Duration::from_millis(20));
    }
}

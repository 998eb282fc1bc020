//! Dependencies that accept connections and never respond. They must not delay other clients.

mod support;

use quorate_base::NodeId;
use quorate_node::RpcFailure;
use quorate_protocol::messages::fetch_request::ReplicaState;
use quorate_protocol::messages::{
    ApiVersionsRequest, FetchRequest, FetchSnapshotRequest, SaslAuthenticateRequest,
    SaslHandshakeRequest,
};
use quorate_protocol::{AnyRequest, AnyResponse, ApiKey, ErrorCode};
use quorate_server::net::security::Security;
use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::time::{Duration, Instant};
use support::{Client, NoUsers, TestEdge, limits, vote};

const HOME: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// The timeout of a request to a key endpoint.
const ENDPOINT_TIMEOUT: Duration = Duration::from_secs(10);

/// OAUTHBEARER. Both the keys that verify tokens and this node's own token come from `url`.
fn with_keys_and_token_from(url: &str) -> Security {
    let text = format!(
        "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://127.0.0.1:9093\n\
         controller.listener.names=CONTROLLER\nlog.dirs=/data/c1\n\
         controller.quorum.bootstrap.servers=127.0.0.1:9093\n\
         listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=OAUTHBEARER\nsasl.mechanism.controller.protocol=OAUTHBEARER\n\
         sasl.oauthbearer.token.endpoint.url={url}\n\
         sasl.oauthbearer.client.credentials.client.id=node\n\
         sasl.oauthbearer.client.credentials.client.secret=x\n\
         sasl.oauthbearer.jwks.endpoint.url={url}\n"
    );
    support::security(&text, NoUsers).expect("keys may come later")
}

fn send_token(client: &mut Client) {
    let handshake = SaslHandshakeRequest { mechanism: "OAUTHBEARER".into(), ..Default::default() };
    client.send(&handshake.into(), 1, 1);
    let AnyResponse::SaslHandshake(agreed) = client.receive(ApiKey::SaslHandshake, 1).1 else {
        panic!("no response to SaslHandshake")
    };
    assert_eq!(agreed.error_code, 0);
    let rubbish = b"n,,\x01auth=Bearer a.b.c\x01\x01";
    let token = SaslAuthenticateRequest { auth_bytes: rubbish[..].into(), ..Default::default() };
    client.send(&token.into(), 2, 2);
}

#[test]
fn a_silent_key_endpoint_holds_up_no_connection() {
    let endpoint = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}/keys", endpoint.local_addr().expect("bound"));
    let context = TestEdge::start_guarded(limits(), with_keys_and_token_from(&url));
    let began = Instant::now();
    let mut logins: Vec<Client> = (0..20).map(|_| context.client()).collect();
    logins.iter_mut().for_each(send_token);
    // Other clients get their responses meanwhile.
    let versions = ApiVersionsRequest {
        client_software_name: "test".into(),
        client_software_version: "1".into(),
        ..Default::default()
    };
    let mut other = context.client();
    other.send(&versions.into(), 3, 7);
    assert_eq!(other.receive(ApiKey::ApiVersions, 3).0, 7);
    for login in &mut logins {
        let AnyResponse::SaslAuthenticate(refused) = login.receive(ApiKey::SaslAuthenticate, 2).1
        else {
            panic!("no response to SaslAuthenticate")
        };
        assert_eq!(refused.error_code, ErrorCode::SaslAuthenticationFailed.code());
        let why = refused.error_message.as_deref().unwrap_or_default();
        assert!(why.contains(&url), "the endpoint is named: {why}");
    }
    // Before the fix, the logins waited for the endpoint one after another.
    assert!(began.elapsed() < ENDPOINT_TIMEOUT, "took {:?}", began.elapsed());
}

#[test]
fn a_silent_token_endpoint_fails_calls_to_other_controllers_at_once() {
    let endpoint = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}/token", endpoint.local_addr().expect("bound"));
    let context = TestEdge::start_guarded(limits(), with_keys_and_token_from(&url));
    let node = with_keys_and_token_from(&url);
    let began = Instant::now();
    for _ in 0..3 {
        let outcome = vote(&context, "127.0.0.1", &node);
        assert!(matches!(outcome, Err(RpcFailure::Authentication)), "{outcome:?}");
    }
    assert!(began.elapsed() < ENDPOINT_TIMEOUT, "took {:?}", began.elapsed());
}

fn fetch(replica_id: i32) -> AnyRequest {
    let replica_state = ReplicaState { replica_id, ..Default::default() };
    FetchRequest { replica_state, ..Default::default() }.into()
}

fn download(replica_id: i32) -> AnyRequest {
    FetchSnapshotRequest { replica_id, ..Default::default() }.into()
}

fn send(client: &mut Client, request: &AnyRequest, id: i32) {
    client.send(request, *request.api_key().versions().end(), id);
}

/// The number of bytes of the log or of a snapshot in the response.
fn receive(client: &mut Client, request: &AnyRequest) -> usize {
    let api = request.api_key();
    match client.receive(api, *api.versions().end()).1 {
        AnyResponse::Fetch(it) => {
            it.responses[0].partitions[0].records.as_ref().map_or(0, |it| it.len())
        }
        AnyResponse::FetchSnapshot(it) => it.topics[0].partitions[0].unaligned_records.len(),
        other => panic!("{other:?}"),
    }
}

fn resident_bytes() -> usize {
    let text = std::fs::read_to_string("/proc/self/statm").expect("Linux");
    let pages: usize = text.split(' ').nth(1).expect("a number").parse().expect("a number");
    pages * 4096
}

#[test]
fn clients_that_do_not_read_take_no_more_memory_than_there_is_for_them() {
    read_nothing(fetch);
}

#[test]
fn mass_downloads_of_snapshots_leave_memory_to_voters() {
    read_nothing(download);
}

/// Many clients request more data than there is memory for, and read nothing. `request` creates a request of a
/// replica with that id.
fn read_nothing(request: fn(i32) -> AnyRequest) {
    const BUDGET: usize = 32 << 20;
    let mut few = limits();
    few.queued_max_bytes = BUDGET;
    // The time limit is too long to matter here. Others get memory only if it was reserved or reclaimed.
    few.response_reading_max = Duration::from_secs(600);
    let voters = [(NodeId(2), [HOME].into())].into();
    let context = TestEdge::start_with(few, Security::none(), voters);
    context.fill_fetches_with(8 << 20);
    let before = resident_bytes();
    let mut greedy: Vec<Client> = (0..100).map(|_| context.client()).collect();
    // More than the socket buffers hold.
    for client in &mut greedy {
        (0..20).for_each(|id| send(client, &request(-1), id));
    }
    context.wait_until("no more memory is given", || context.unread_bytes() > BUDGET / 8);
    // Clients that falsely claim to be the controller get no more memory than others.
    let mut liars: Vec<Client> = (0..100).map(|_| context.client_from([127, 0, 0, 3])).collect();
    for client in &mut liars {
        (0..20).for_each(|id| send(client, &request(2), id));
    }
    context.wait_until("they have what they can get", || context.unread_bytes() > BUDGET / 4);
    // Another controller at the same address, and a broker at another address.
    let mut controller = context.client();
    send(&mut controller, &request(2), 1);
    assert!(receive(&mut controller, &request(0)) >= 1 << 20, "a controller has room of its own");
    let mut broker = context.client_from([127, 0, 0, 2]);
    send(&mut broker, &request(7), 1);
    assert!(receive(&mut broker, &request(0)) >= 1 << 20, "one address does not take all");
    // A client at the same address gets a response after those that do not read are disconnected.
    context.wait_until("those who do not read are cut off", || context.ended("unread") > 0);
    let mut late = context.client();
    send(&mut late, &request(-1), 1);
    assert!(receive(&mut late, &request(0)) > 0);
    let grown = resident_bytes().saturating_sub(before);
    // The clients requested 100 responses of 8 MiB.
    assert!(grown < 8 * BUDGET, "the process grew by {} MiB", grown >> 20);
}

#[test]
fn short_responses_that_are_not_read_have_the_same_limit() {
    const BUDGET: usize = 16 << 20;
    // Responses below this size were not counted before the fix.
    const RESPONSE_BYTES: usize = 32_000;
    const CLIENTS: usize = 600;
    let mut few = limits();
    few.queued_max_bytes = BUDGET;
    few.response_reading_max = Duration::from_secs(600);
    let context = TestEdge::start(few);
    context.fill_fetches_with(RESPONSE_BYTES);
    let describe = AnyRequest::DescribeConfigs(Default::default());
    let greedy = |_| {
        let mut client = context.client_from([127, 0, 0, 3]);
        // More than the socket buffers hold.
        (0..200).for_each(|id| send(&mut client, &describe, id));
        client
    };
    let _greedy: Vec<Client> = (0..CLIENTS).map(greedy).collect();
    context.wait_until("no more memory is given", || context.ended("response_memory") > 0);
    assert!(context.unread_bytes() <= BUDGET / 4, "{} bytes", context.unread_bytes());
    let mut other = context.client();
    send(&mut other, &describe, 1);
    assert_eq!(other.receive(ApiKey::DescribeConfigs, 4).0, 1, "another address has its part");
    context.wait_until("those who do not read are cut off", || context.ended("unread") > 0);
}

/// A broker gives up after its timeout, and fetches again. The disk would have to serve all the old fetches first.
#[test]
fn fetches_whose_clients_are_gone_do_not_wait_for_the_disk() {
    let context = TestEdge::start(limits());
    context.fill_fetches();
    let _hung = context.hold_disk();
    let mut clients = Vec::from_iter((0..20).map(|_| context.client()));
    clients.iter_mut().for_each(|it| send(it, &fetch(11), 1));
    context.wait_until("the core has decided all", || context.principals().len() == 20);
    // The core thread responds in order.
    let mut last = context.client();
    last.send(&quorate_testkit::requests::api_versions(), 3, 1);
    last.receive(ApiKey::ApiVersions, 3);
    drop((clients, last));
    context.wait_until("their connections have ended", || context.open_connections() == 0);
}

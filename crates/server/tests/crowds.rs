//! Clients that open as many connections as they can, from several addresses. Others must still get in.

use crate::support;
use crate::support::{Client, NoUsers, TestEdge, limits};
use quorate_protocol::header::encode_request;
use quorate_protocol::messages::{
    ApiVersionsRequest, FetchRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use quorate_protocol::{AnyRequest, AnyResponse, ApiKey};
use quorate_server::net::security::Security;
use std::time::{Duration, Instant};

/// A listener CONTROLLER where users log in with a password.
fn passwords() -> Security {
    let text = "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://127.0.0.1:9093\n\
                controller.listener.names=CONTROLLER\nlog.dirs=/data/c1\n\
                controller.quorum.bootstrap.servers=127.0.0.1:9093\n\
                listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n\
                sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n\
                listener.name.controller.plain.sasl.jaas.config=M required username=\"admin\" \
                password=\"a\" user_admin=\"a\" user_alice=\"b\";\n";
    support::security(text, NoUsers).expect("settings")
}

fn versions(client: &mut Client) {
    client.send(&ApiVersionsRequest::default().into(), 3, 1);
    client.receive(ApiKey::ApiVersions, 3);
}

/// Keeps a connection busy.
fn park(client: &mut Client) {
    client.send(&AnyRequest::Fetch(FetchRequest::default()), 17, 1);
}

fn log_in(client: &mut Client, token: &'static [u8]) {
    let handshake = SaslHandshakeRequest { mechanism: "PLAIN".into(), ..Default::default() };
    client.send(&handshake.into(), 1, 1);
    client.receive(ApiKey::SaslHandshake, 1);
    let login = SaslAuthenticateRequest { auth_bytes: token.into(), ..Default::default() };
    client.send(&login.into(), 2, 2);
    let (_, response) = client.receive(ApiKey::SaslAuthenticate, 2);
    let AnyResponse::SaslAuthenticate(response) = response else { panic!("{response:?}") };
    assert_eq!(response.error_code, 0);
}

#[test]
fn address_with_most_connections_makes_room_for_others() {
    let mut few = limits();
    few.max_connections = 12;
    let context = TestEdge::start(few);
    let mut flood: Vec<Client> =
        (0..12).map(|n| context.client_from([127, 0, 0, 2 + n % 3])).collect();
    flood.iter_mut().for_each(park);
    context.wait_until("all places are taken", || context.parked() == 12);
    assert!(context.client_from([127, 0, 0, 2]).is_closed_by_server(), "it has four already");
    let mut other = context.client_from([127, 0, 0, 9]);
    versions(&mut other);
    context.wait_until("a fetch is cancelled", || context.cancelled() == 1);
    versions(&mut other);
}

#[test]
fn principal_with_most_connections_makes_room_for_others() {
    let mut few = limits();
    few.max_connections = 12;
    let context = TestEdge::start_guarded(few, passwords());
    let mut flood: Vec<Client> =
        (0..12).map(|n| context.client_from([127, 0, 0, 10 + n])).collect();
    for client in &mut flood {
        log_in(client, b"\0alice\0b");
        park(client);
    }
    context.wait_until("all places are taken", || context.parked() == 12);
    let mut admin = context.client_from([127, 0, 0, 9]);
    log_in(&mut admin, b"\0admin\0a");
    // The newest connection of the flood replaces another one of the flood.
    let mut newest = context.client_from([127, 0, 0, 8]);
    log_in(&mut newest, b"\0alice\0b");
    versions(&mut admin);
}

/// An attacker with many addresses needs only one byte from each.
#[test]
fn clients_that_send_one_byte_delay_no_login() {
    const CLIENTS: u16 = 1_500;
    let context = TestEdge::start_guarded(limits(), passwords());
    let from = |n: u16| [127, 1, n.to_be_bytes()[0], n.to_be_bytes()[1]];
    let mut flood: Vec<Client> = (1..=CLIENTS).map(|n| context.client_from(from(n))).collect();
    flood.iter_mut().for_each(|client| client.send_raw(&[0]));
    context.wait_until("all were accepted", || context.connections() >= u64::from(CLIENTS));
    let began = Instant::now();
    let mut admin = context.client_from([127, 0, 0, 9]);
    log_in(&mut admin, b"\0admin\0a");
    // Before the fix, the login took until the flood had timed out after ten seconds.
    assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
}

/// There are more clients than places for logins.
#[test]
fn clients_that_send_one_byte_end_no_slow_login() {
    let context = TestEdge::start_guarded(limits(), passwords());
    let mut flood: Vec<Client> = (1..=250).map(|n| context.client_from([127, 1, 0, n])).collect();
    flood.iter_mut().for_each(|client| client.send_raw(&[0]));
    context.wait_until("all were accepted", || context.open_connections() == flood.len());
    let mut admin = context.client_from([127, 0, 0, 9]);
    versions(&mut admin);
    // Only a login that needs a place ends another one, however slow that is.
    assert_eq!(context.pending_logins(), 1, "the flood has begun logins");
    log_in(&mut admin, b"\0admin\0a");
}

#[test]
fn first_message_may_arrive_in_parts() {
    let context = TestEdge::start_guarded(limits(), passwords());
    let frame = encode_request(&ApiVersionsRequest::default().into(), 3, 7, None).expect("valid");
    let mut client = context.client();
    for byte in u32::try_from(frame.len()).expect("small").to_be_bytes().iter().chain(&frame) {
        client.send_raw(&[*byte]);
        // The server has time to look at this part.
        versions(&mut context.client());
    }
    assert_eq!(client.receive(ApiKey::ApiVersions, 3).0, 7);
    context.wait_until("the others are gone", || context.open_connections() == 1);
    let before = context.connections();
    context.client().send_raw(&[0]);
    context.wait_until("who leaves after one byte is gone", || {
        context.connections() > before && context.open_connections() == 1
    });
    assert_eq!(context.ended("silent"), 0, "it did not time out");
}

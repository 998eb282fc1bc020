//! Authentication on a connection: who is accepted, who is refused, and the responses. The client is the one that
//! controllers use for each other.

use crate::support;
use crate::support::{Client, TestEdge, limits, vote};
use quorate_node::RpcFailure;
use quorate_protocol::messages::{
    ApiVersionsRequest, SaslAuthenticateRequest, SaslHandshakeRequest, VoteRequest,
};
use quorate_protocol::{AnyRequest, AnyResponse, ApiKey, ErrorCode};
use quorate_security::Secret;
use quorate_security::sasl::{Credentials, Hash, ScramSecret, TokenSecret};
use quorate_server::net::security::Security;
use quorate_testkit::store;
use std::time::{Duration, Instant};

struct Users;

impl Credentials for Users {
    fn scram(&self, hash: Hash, user: &str) -> Option<ScramSecret> {
        (user == "node").then(|| ScramSecret::of(hash, &Secret::new("pw"), vec![3; 16]))
    }

    fn token(&self, id: &str) -> Option<TokenSecret> {
        let owner = ("User".to_owned(), "alice".to_owned());
        let (_, ends) =
            [("token-1", i64::MAX), ("expired", 1)].into_iter().find(|it| it.0 == id)?;
        Some(TokenSecret::new(b"hmac", owner, ends))
    }
}

/// The configuration of a listener CONTROLLER with this protocol and these settings.
fn security(protocol: &str, lines: &str) -> Result<Security, String> {
    let text = format!(
        "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://127.0.0.1:9093\n\
         controller.listener.names=CONTROLLER\nlog.dirs=/data/c1\n\
         controller.quorum.bootstrap.servers=127.0.0.1:9093\n\
         listener.security.protocol.map=CONTROLLER:{protocol}\n{lines}"
    );
    support::security(&text, Users)
}

fn ssl(keys: &str, trust: &str) -> String {
    format!(
        "ssl.keystore.type=PKCS12\nssl.keystore.location={}\nssl.keystore.password=store-pw\n\
         ssl.truststore.type={}\nssl.truststore.location={}\nssl.client.auth=required\n{}",
        store(keys),
        if trust.ends_with(".crt") { "PEM" } else { "PKCS12" },
        store(trust),
        if trust.ends_with(".crt") { "" } else { "ssl.truststore.password=trust-pw\n" },
    )
}

fn plain(password: &str) -> String {
    format!(
        "sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n\
         listener.name.controller.plain.sasl.jaas.config=M required username=\"node\" \
         password=\"{password}\" user_node=\"pw\" user_other=\"x\";\n"
    )
}

fn scram(hash: u32, password: &str) -> String {
    format!(
        "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512\n\
         sasl.mechanism.controller.protocol=SCRAM-SHA-{hash}\n\
         sasl.jaas.config=M required username=\"node\" password=\"{password}\";\n"
    )
}

#[test]
fn a_certificate_names_its_principal() {
    let rules = "ssl.principal.mapping.rules=RULE:^CN=([a-z]*).*$/$1/U\n";
    let lines = format!("{}{rules}", ssl("keys.p12", "trust.p12"));
    let context = TestEdge::start_guarded(limits(), security("SSL", &lines).unwrap());
    vote(&context, "localhost", &security("SSL", &lines).unwrap()).unwrap();
    assert_eq!(context.principals(), ["User:LOCALHOST"]);
    // The host name differs from the one in the certificate.
    let failure = vote(&context, "127.0.0.1", &security("SSL", &lines).unwrap()).unwrap_err();
    assert_eq!(failure, RpcFailure::Authentication);
}

#[test]
fn a_stranger_s_certificate_and_none_are_refused() {
    let lines = ssl("keys.p12", "trust.p12");
    let context = TestEdge::start_guarded(limits(), security("SSL", &lines).unwrap());
    let stranger = format!("{}{}", ssl("openssl.p12", "trust.p12"), "");
    assert!(vote(&context, "localhost", &security("SSL", &stranger).unwrap()).is_err());
    assert!(vote(&context, "localhost", &Security::none()).is_err());
    let unmapped = format!("{lines}ssl.principal.mapping.rules=RULE:^CN=nobody$/x/\n");
    let context = TestEdge::start_guarded(limits(), security("SSL", &unmapped).unwrap());
    assert!(vote(&context, "localhost", &security("SSL", &lines).unwrap()).is_err());
    assert_eq!(context.principals(), [""; 0]);
}

#[test]
fn each_mechanism_lets_in_who_knows_the_password() {
    for lines in [plain("pw"), scram(256, "pw"), scram(512, "pw")] {
        for (protocol, more) in
            [("SASL_PLAINTEXT", ""), ("SASL_SSL", &*ssl("keys.p12", "trust.p12"))]
        {
            let lines = format!("{lines}{more}");
            let context = TestEdge::start_guarded(limits(), security(protocol, &lines).unwrap());
            vote(&context, "localhost", &security(protocol, &lines).unwrap()).unwrap();
            assert_eq!(context.principals(), ["User:node"], "{protocol} {lines}");
        }
    }
}

#[test]
fn a_delegation_token_lets_in_whom_it_was_made_for() {
    // A controller's own file may not name a token.
    let by_token = |id: &str, hmac: &str| {
        let text = format!(
            "controller.listener.names=CONTROLLER\nlistener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n{}",
            scram(256, hmac)
                .replace("username=\"node\"", &format!("username=\"{id}\" tokenauth=\"true\""))
        );
        let file = quorate_config::Properties::parse(text.as_bytes(), "client").unwrap();
        let settings = quorate_config::security::SecurityConfig::outgoing_of(&file).unwrap();
        let mut client = Security::none();
        client.outgoing =
            quorate_security::outgoing::ClientSecurity::load(&settings).unwrap().into();
        client
    };
    let listener = security("SASL_PLAINTEXT", &scram(256, "pw")).unwrap();
    let context = TestEdge::start_guarded(limits(), listener);
    for wrong in [by_token("token-1", "aG1hYg=="), by_token("expired", "aG1hYw==")] {
        assert_eq!(vote(&context, "localhost", &wrong).unwrap_err(), RpcFailure::Authentication);
    }
    // The token's HMAC is "hmac". The client gets the principal of the token's owner.
    let right = by_token("token-1", "aG1hYw==");
    vote(&context, "localhost", &right).unwrap();
    assert_eq!(context.principals(), ["User:alice"]);
}

#[test]
fn nobody_else_gets_in() {
    for (right, wrong) in [
        (plain("pw"), plain("wrong")),
        (scram(256, "pw"), scram(256, "wrong")),
        (plain("pw"), scram(512, "pw")),
    ] {
        let context =
            TestEdge::start_guarded(limits(), security("SASL_PLAINTEXT", &right).unwrap());
        let client = security("SASL_PLAINTEXT", &wrong).unwrap();
        assert_eq!(vote(&context, "localhost", &client).unwrap_err(), RpcFailure::Authentication);
        // A client that does not authenticate.
        assert!(vote(&context, "localhost", &Security::none()).is_err());
        assert_eq!(context.principals(), [""; 0]);
    }
}

fn handshake(client: &mut Client, mechanism: &str, version: i16) -> (i16, Vec<String>) {
    let request = SaslHandshakeRequest { mechanism: mechanism.into(), ..Default::default() };
    client.send(&AnyRequest::SaslHandshake(request), version, 7);
    let (_, answer) = client.receive(ApiKey::SaslHandshake, version);
    let AnyResponse::SaslHandshake(answer) = answer else { panic!("{answer:?}") };
    (answer.error_code, answer.mechanisms.iter().map(|it| it.to_string()).collect())
}

fn token(client: &mut Client, bytes: &'static [u8]) -> (i16, Option<String>, i64) {
    let request = SaslAuthenticateRequest { auth_bytes: bytes.into(), ..Default::default() };
    client.send(&AnyRequest::SaslAuthenticate(request), 2, 8);
    let (_, answer) = client.receive(ApiKey::SaslAuthenticate, 2);
    let AnyResponse::SaslAuthenticate(answer) = answer else { panic!("{answer:?}") };
    (answer.error_code, answer.error_message.map(|it| it.to_string()), answer.session_lifetime_ms)
}

fn versions(client: &mut Client) {
    client.send(&AnyRequest::ApiVersions(ApiVersionsRequest::default()), 3, 9);
    client.receive(ApiKey::ApiVersions, 3);
}

fn ask_for_vote(client: &mut Client) {
    client.send(&AnyRequest::Vote(VoteRequest::default()), 1, 10);
}

#[test]
fn versions_are_told_before_authentication_and_nothing_else() {
    let context =
        TestEdge::start_guarded(limits(), security("SASL_PLAINTEXT", &plain("pw")).unwrap());
    let mut client = context.client();
    versions(&mut client);
    ask_for_vote(&mut client);
    assert!(client.is_closed_by_server());
    let mut client = context.client();
    let illegal = ErrorCode::IllegalSaslState.code();
    assert_eq!(token(&mut client, b"\0node\0pw").0, illegal);
    assert!(client.is_closed_by_server());
    assert_eq!(context.principals(), [""; 0]);
}

#[test]
fn a_refused_password_is_told_and_ends_the_connection() {
    let context =
        TestEdge::start_guarded(limits(), security("SASL_PLAINTEXT", &plain("pw")).unwrap());
    let mut client = context.client();
    let (error, mechanisms) = handshake(&mut client, "GSSAPI", 1);
    assert_eq!(error, ErrorCode::UnsupportedSaslMechanism.code());
    assert_eq!(mechanisms, ["PLAIN"]);
    assert_eq!(handshake(&mut client, "PLAIN", 1).0, 0);
    let (error, message, _) = token(&mut client, b"\0node\0no");
    assert_eq!(error, ErrorCode::SaslAuthenticationFailed.code());
    assert_eq!(message.unwrap(), "Authentication failed: Invalid username or password");
    assert!(client.is_closed_by_server());
}

#[test]
fn wrong_password_counts_if_the_client_does_not_wait() {
    let lines = format!("{}connection.failed.authentication.delay.ms=1000\n", plain("pw"));
    let context = TestEdge::start_guarded(limits(), security("SASL_PLAINTEXT", &lines).unwrap());
    let stream = std::net::TcpStream::connect(context.address).unwrap();
    let mut client = Client::over(stream.try_clone().unwrap());
    let request = SaslHandshakeRequest { mechanism: "PLAIN".into(), ..Default::default() };
    client.send(&request.into(), 1, 7);
    let guess =
        SaslAuthenticateRequest { auth_bytes: b"\0node\0no"[..].into(), ..Default::default() };
    client.send(&guess.into(), 2, 8);
    // A socket that is closed with unread bytes resets the connection.
    stream.peek(&mut [0]).unwrap();
    drop((client, stream));
    context.wait_until("the failure counts", || context.ended("authentication") == 1);
}

/// OAUTHBEARER with a key that has signed no token.
fn with_bearer_tokens(folder: &std::path::Path) -> Security {
    let (keys, modulus) = (folder.join("keys"), "_".repeat(341));
    let set = format!(r#"{{"keys":[{{"kty":"RSA","kid":"a","n":"{modulus}w","e":"AQAB"}}]}}"#);
    std::fs::write(&keys, set).unwrap();
    let lines = format!(
        "{}sasl.enabled.mechanisms=PLAIN,OAUTHBEARER\nsasl.oauthbearer.expected.audience=kafka\n\
         sasl.oauthbearer.jwks.endpoint.url=file://{}\n",
        plain("pw"),
        keys.display()
    );
    security("SASL_PLAINTEXT", &lines).unwrap()
}

#[test]
fn rejected_bearer_token_counts_if_its_connection_must_make_room() {
    let (folder, mut few) = (tempfile::tempdir().unwrap(), limits());
    few.max_connections_per_ip = 1;
    let context = TestEdge::start_guarded(few, with_bearer_tokens(folder.path()));
    let mut silent = context.client();
    handshake(&mut silent, "OAUTHBEARER", 1);
    token(&mut silent, b"n,,\x01auth=Bearer a.b.c\x01\x01");
    context.wait_until("a new connection takes its place", || {
        drop(context.client());
        context.ended("authentication") == 1
    });
}

#[test]
fn rejected_bearer_token_counts_if_the_client_does_not_acknowledge_it() {
    let folder = tempfile::tempdir().unwrap();
    let context = TestEdge::start_guarded(limits(), with_bearer_tokens(folder.path()));
    let mut attempts = 0;
    for tries_again in [false, true] {
        context.wait_until("the keys are read", || {
            attempts += 1;
            let mut client = context.client();
            handshake(&mut client, "OAUTHBEARER", 1);
            let is_challenged = token(&mut client, b"n,,\x01auth=Bearer a.b.c\x01\x01").0 == 0;
            if is_challenged && tries_again {
                let again =
                    SaslHandshakeRequest { mechanism: "OAUTHBEARER".into(), ..Default::default() };
                client.send(&again.into(), 1, 9);
                assert!(client.is_closed_by_server());
            }
            is_challenged
        });
        context.wait_until("each failure counts", || context.ended("authentication") == attempts);
    }
}

#[test]
fn the_old_framing_of_tokens_works_too() {
    let context =
        TestEdge::start_guarded(limits(), security("SASL_PLAINTEXT", &plain("pw")).unwrap());
    let mut client = context.client();
    assert_eq!(handshake(&mut client, "PLAIN", 0).0, 0);
    client.send_frame(b"\0node\0pw");
    assert_eq!(client.receive_frame(), b"");
    ask_for_vote(&mut client);
    client.receive(ApiKey::Vote, 1);
    assert_eq!(context.principals(), ["User:node"]);
    let mut client = context.client();
    handshake(&mut client, "PLAIN", 0);
    client.send_frame(b"\0node\0no");
    assert!(client.is_closed_by_server());
}

#[test]
fn a_session_ends_unless_the_same_principal_authenticates_again() {
    let lines = format!("{}connections.max.reauth.ms=3000\n", plain("pw"));
    let context = TestEdge::start_guarded(limits(), security("SASL_PLAINTEXT", &lines).unwrap());
    let mut again = context.client();
    let mut idle = context.client();
    for client in [&mut again, &mut idle] {
        handshake(client, "PLAIN", 1);
        let (error, _, lifetime_ms) = token(client, b"\0node\0pw");
        assert_eq!((error, lifetime_ms), (0, 3000));
    }
    let started = Instant::now();
    while started.elapsed() < Duration::from_millis(3100) {
        handshake(&mut again, "PLAIN", 1);
        assert_eq!(token(&mut again, b"\0node\0pw").0, 0);
        ask_for_vote(&mut again);
        again.receive(ApiKey::Vote, 1);
    }
    ask_for_vote(&mut idle);
    assert!(idle.is_closed_by_server());
    // Another user cannot take over the connection.
    handshake(&mut again, "PLAIN", 1);
    let (error, message, _) = token(&mut again, b"\0other\0x");
    assert_eq!(error, ErrorCode::SaslAuthenticationFailed.code());
    assert!(message.unwrap().contains("Cannot change principals"));
    assert!(again.is_closed_by_server());
}

#[test]
fn frames_are_small_before_authentication() {
    let lines = format!("{}sasl.server.max.receive.size=1000\n", plain("pw"));
    let context = TestEdge::start_guarded(limits(), security("SASL_PLAINTEXT", &lines).unwrap());
    let mut client = context.client();
    client.send_raw(&2000i32.to_be_bytes());
    assert!(client.is_closed_by_server());
    let mut client = context.client();
    handshake(&mut client, "PLAIN", 1);
    token(&mut client, b"\0node\0pw");
    client.send_frame(&[0; 2000]);
    // The frame is not too large, but its contents are invalid.
    assert!(client.is_closed_by_server());
}

/// The controller keeps the first token of a login until the second one arrives.
#[test]
fn tokens_are_small_after_authentication() {
    let lines = format!("{}sasl.server.max.receive.size=1000\n", plain("pw"));
    let context = TestEdge::start_guarded(limits(), security("SASL_PLAINTEXT", &lines).unwrap());
    let mut client = context.client();
    handshake(&mut client, "PLAIN", 1);
    assert_eq!(token(&mut client, b"\0node\0pw").0, 0);
    handshake(&mut client, "PLAIN", 1);
    let long = [b"\0node\0".as_slice(), &[b'x'; 2000]].concat().leak();
    let (error, message, _) = token(&mut client, long);
    assert_eq!(error, ErrorCode::SaslAuthenticationFailed.code());
    assert!(message.unwrap().contains("sasl.server.max.receive.size"));
    assert!(client.is_closed_by_server());
}

#[test]
fn an_open_listener_knows_no_sasl() {
    let context = TestEdge::start(limits());
    let mut client = context.client();
    let illegal = ErrorCode::IllegalSaslState.code();
    assert_eq!(handshake(&mut client, "PLAIN", 1).0, illegal);
    // This listener needs no authentication. A client that tries to log in gets an error, and keeps its connection.
    assert_eq!(token(&mut client, b"\0node\0pw").0, illegal);
    ask_for_vote(&mut client);
    client.receive(ApiKey::Vote, 1);
    assert_eq!(context.principals(), ["User:ANONYMOUS"]);
}

#[test]
fn what_could_let_anybody_in_stops_the_start() {
    for (protocol, lines, named) in [
        ("SSL", "", "ssl.keystore.location"),
        ("SASL_PLAINTEXT", "", "GSSAPI"),
        ("SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN\n", "sasl.jaas.config"),
        ("SASL_PLAINTEXT", "sasl.enabled.mechanisms=OAUTHBEARER\n", "jwks.endpoint.url"),
        ("NOISE", "", "NOISE"),
    ] {
        let error = security(protocol, lines).err().expect("refused");
        assert!(error.contains(named), "{error}");
    }
    let lines = "sasl.enabled.mechanisms=OAUTHBEARER\n\
                 sasl.mechanism.controller.protocol=OAUTHBEARER\n\
                 sasl.oauthbearer.token.endpoint.url=file:///absent\n\
                 sasl.oauthbearer.jwks.endpoint.url=file:///absent\n";
    let error = security("SASL_PLAINTEXT", lines).err().expect("refused");
    assert!(error.contains("/absent"), "{error}");
}

#[test]
fn keys_come_only_from_the_settings_of_oauthbearer() {
    let load = |mechanisms| {
        let lines = format!(
            "sasl.enabled.mechanisms={mechanisms}\n\
             sasl.mechanism.controller.protocol=PLAIN\n\
             listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
             username=\"a\" password=\"b\" user_a=\"b\";\n\
             sasl.oauthbearer.token.endpoint.url=file:///absent\n\
             sasl.oauthbearer.jwks.endpoint.url=file:///general\n\
             listener.name.controller.oauthbearer.sasl.oauthbearer.jwks.endpoint.url=file:///own\n"
        );
        security("SASL_PLAINTEXT", &lines).err()
    };
    let error = load("PLAIN,OAUTHBEARER").expect("neither file exists");
    assert!(error.contains("/own"), "{error}");
    assert_eq!(load("PLAIN"), None);
}

/// Whoever listens at the address of a stopped voter chooses the number.
#[test]
fn controller_computes_no_more_iterations_than_its_credential_needs() {
    struct FromZooKeeper;

    impl Credentials for FromZooKeeper {
        fn scram(&self, _: Hash, _: &str) -> Option<ScramSecret> {
            let (salt, stored_key, server_key) = Default::default();
            Some(ScramSecret { salt, stored_key, server_key, iterations: 20_000 })
        }

        fn token(&self, _: &str) -> Option<TokenSecret> {
            None
        }
    }

    let file = format!(
        "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://a:1\ncontroller.listener.names=CONTROLLER\nlog.dirs=/d\n\
         controller.quorum.voters=1@a:1\nlistener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n{}",
        scram(256, "password")
    );
    let computes = |node: &Security, iterations: u32| {
        let (mut login, first) = node.outgoing.begin_login_now("a").unwrap().unwrap();
        let first = String::from_utf8(first).unwrap();
        let (_, nonce) = first.rsplit_once(",r=").unwrap();
        login.answer(format!("r={nonce}x,s=AAAA,i={iterations}").as_bytes()).is_ok()
    };
    let usual = crate::support::security(&file, crate::support::NoUsers).unwrap();
    assert!(computes(&usual, 16_384) && !computes(&usual, 16_385));
    let migrated = crate::support::security(&file, FromZooKeeper).unwrap();
    assert!(computes(&migrated, 20_000) && !computes(&migrated, 20_001));
}

//! Logins that start and never finish. Each TLS handshake costs the server a signature, and each login with a
//! delegation token thousands of hashes. The same threads serve the quorum.

use crate::support;
use crate::support::{Client, NoUsers, TestEdge, limits};
use quorate_base::NodeId;
use quorate_protocol::ApiKey;
use quorate_protocol::header::encode_request;
use quorate_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use quorate_security::sasl::{Credentials, Hash, ScramSecret, TokenSecret};
use quorate_server::net::security::Security;
use quorate_testkit::requests::api_versions;
use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore, Stream};

fn security() -> Security {
    let stores = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../security/tests/fixtures");
    let text = format!(
        "process.roles=controller\nnode.id=1\nlisteners=SECURED://127.0.0.1:9093\n\
         controller.listener.names=SECURED\nlog.dirs=/data/c1\n\
         controller.quorum.bootstrap.servers=127.0.0.1:9093\n\
         listener.security.protocol.map=SECURED:SSL\nssl.keystore.type=PKCS12\n\
         ssl.keystore.location={}\nssl.keystore.password=store-pw\n\
         ssl.truststore.type=PKCS12\nssl.truststore.location={}\nssl.truststore.password=trust-pw\n",
        stores.join("keys.p12").display(),
        stores.join("trust.p12").display()
    );
    support::security(&text, NoUsers).expect("stores")
}

/// A ClientHello. The server has to sign its response to it.
pub fn hello() -> Vec<u8> {
    let config = ClientConfig::builder_with_provider(quorate_security::tls::cryptography().into())
        .with_safe_default_protocol_versions()
        .expect("it has cipher suites")
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    let name = ServerName::try_from("localhost").expect("a name");
    let mut client = ClientConnection::new(Arc::new(config), name).expect("a client");
    let mut bytes = Vec::new();
    while client.wants_write() {
        client.write_tls(&mut bytes).expect("memory");
    }
    bytes
}

/// A ClientHello that announces early data, and has no key. The server asks for another one, and skips records until that comes.
fn hello_with_early_data() -> Vec<u8> {
    let sized = |bytes: &[u8]| [&(bytes.len() as u16).to_be_bytes()[..], bytes].concat();
    let extension = |kind: u8, body: &[u8]| [&[0, kind][..], &sized(body)].concat();
    let (versions, groups, signatures, key_shares, early_data) = (43, 10, 13, 51, 42);
    let extensions = [
        extension(versions, &[2, 3, 4]),
        extension(groups, &sized(&[0, 29])),
        extension(signatures, &sized(&[4, 3, 5, 3, 8, 4, 8, 7])),
        extension(key_shares, &sized(&[])),
        extension(early_data, &[]),
    ];
    let body =
        [&[3, 3][..], &[7; 32], &[0], &sized(&[19, 1]), &[1, 0], &sized(&extensions.concat())];
    [&[22, 3, 1][..], &sized(&[&[1, 0][..], &sized(&body.concat())].concat())].concat()
}

/// Each byte of a handshake is handled in a turn for logins, and nobody else gets that turn meanwhile.
#[test]
fn handshake_of_empty_records_ends() {
    let context = TestEdge::start_guarded(limits(), security());
    let mut stream = TcpStream::connect(context.listen("SECURED")).expect("the port accepts");
    stream.write_all(&hello_with_early_data()).expect("sent");
    let mut kind = [0];
    stream.read_exact(&mut kind).expect("a response");
    assert_eq!(kind, [22], "the handshake goes on");
    // The TLS library itself refuses more than 32 empty records in a row.
    let records = [&[23, 3, 3, 0, 0].repeat(31)[..], &[23, 3, 3, 0, 1, 0]].concat().repeat(2000);
    let (invalid_record, alert) = ([99, 3, 3, 0, 1, 0], [21, 3, 3, 0, 2]);
    // Both may fail, because the server closes the connection.
    let _ = stream.write_all(&[&records[..], &invalid_record].concat());
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response);
    assert!(!response.windows(5).any(|it| it == alert), "the server has read all 300 KB");
}

#[test]
fn requests_after_the_handshake_have_no_such_limit() {
    let context = TestEdge::start_guarded(limits(), security());
    let mut stream = TcpStream::connect(context.listen("SECURED")).expect("the port accepts");
    let config = context.security().outgoing.tls.as_ref().expect("it has TLS").current();
    let name = ServerName::try_from("localhost").expect("a name");
    let mut client = ClientConnection::new(config, name).expect("a client");
    let mut tls = Stream::new(&mut client, &mut stream);
    let client_id = "a".repeat(30_000);
    let frame = encode_request(&api_versions(), 3, 1, Some(client_id.as_str().into()))
        .expect("it is valid");
    for _ in 0..10 {
        tls.write_all(&[&(frame.len() as u32).to_be_bytes()[..], &frame].concat()).expect("sent");
        let mut size = [0; 4];
        tls.read_exact(&mut size).expect("a response");
        tls.read_exact(&mut vec![0; u32::from_be_bytes(size) as usize]).expect("a response");
    }
}

/// The time that only one in a hundred exceeds. The machine may be busy with something else for a moment. A server that is
/// blocked is slow each time.
fn nearly_slowest(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[(times.len() - 1) * 99 / 100]
}

/// How long slow responses take on an existing connection, such as that of a follower.
fn slow_response(client: &mut Client, until: impl Fn() -> bool) -> Duration {
    let mut times = Vec::new();
    for id in 0.. {
        let began = Instant::now();
        client.send(&api_versions(), 3, id);
        client.receive(ApiKey::ApiVersions, 3);
        times.push(began.elapsed());
        if until() {
            break;
        }
    }
    nearly_slowest(times)
}

#[test]
fn thousands_of_handshakes_at_once_delay_no_follower() {
    const CLIENTS: usize = 3_000;
    let context = TestEdge::start_guarded(limits(), security());
    let secured = context.listen("SECURED");
    let mut follower = context.client();
    let quiet = slow_response(&mut follower, || true);
    let mut all: Vec<TcpStream> =
        (0..CLIENTS).map(|_| TcpStream::connect(secured).expect("the port accepts")).collect();
    let hello = hello();
    all.iter_mut().for_each(|it| it.write_all(&hello).expect("sent"));
    let answered = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for mut stream in all {
                let _ = stream.read(&mut [0; 1]);
                answered.fetch_add(1, Relaxed);
            }
        });
        let slow = slow_response(&mut follower, || answered.load(Relaxed) == CLIENTS);
        println!("slow {slow:?}, before {quiet:?}");
        assert!(slow < Duration::from_millis(200), "{slow:?}");
    });
}

#[test]
fn a_flood_of_handshakes_that_stop_half_way_does_not_hold_up_others() {
    const AT_ONCE: usize = 10;
    let context = TestEdge::start_guarded(limits(), security());
    let secured = context.listen("SECURED");
    let (over, signed) = (AtomicBool::new(false), AtomicUsize::new(0));
    let hello = hello();
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                while !over.load(Relaxed) {
                    let connect = |_| TcpStream::connect(secured).expect("the port accepts");
                    let mut all: Vec<TcpStream> = (0..AT_ONCE).map(connect).collect();
                    all.iter_mut().for_each(|it| it.write_all(&hello).expect("sent"));
                    for stream in &mut all {
                        signed.fetch_add(stream.read(&mut [0; 1]).unwrap_or(0), Relaxed);
                    }
                }
            });
        }
        context.wait_until("the flood has begun", || signed.load(Relaxed) > AT_ONCE);
        let mut times = Vec::new();
        for id in 0..300 {
            let began = Instant::now();
            let mut other = context.client();
            other.send(&api_versions(), 3, id);
            other.receive(ApiKey::ApiVersions, 3);
            times.push(began.elapsed());
        }
        over.store(true, Relaxed);
        let slow = nearly_slowest(times);
        println!("slow {slow:?}, {} handshakes", signed.load(Relaxed));
        assert!(slow < Duration::from_millis(500), "{slow:?}");
    });
}

/// Sends a request over TLS. `meanwhile` happens after the server's first response, while the server waits for the client.
fn log_in(
    tls: &Arc<ClientConfig>,
    address: SocketAddr,
    from: IpAddr,
    meanwhile: impl FnOnce(),
) -> std::io::Result<()> {
    let name = ServerName::try_from("localhost").expect("a name");
    let mut client = ClientConnection::new(tls.clone(), name).expect("a client");
    let mut stream = support::connect_from(from, address)?;
    client.write_tls(&mut stream)?;
    stream.peek(&mut [0; 1])?;
    meanwhile();
    let mut tls = Stream::new(&mut client, &mut stream);
    let frame = encode_request(&api_versions(), 3, 1, Some("test".into())).expect("it is valid");
    tls.write_all(&i32::try_from(frame.len()).expect("small").to_be_bytes())?;
    tls.write_all(&frame)?;
    tls.read_exact(&mut [0; 4])
}

/// The flood may come from the same machine as a controller, or from behind the same router. Each of its clients waits for the server,
/// so a slow machine slows the flood too. `net/logins.rs` tests a flood that does not wait.
#[test]
fn voter_at_the_address_of_a_flood_logs_in() {
    let (voter, broker) = (IpAddr::from([127, 0, 0, 1]), IpAddr::from([127, 0, 0, 3]));
    let context = TestEdge::start_with(limits(), security(), [(NodeId(2), [voter].into())].into());
    let secured = context.listen("SECURED");
    let tls = context.security().outgoing.tls.as_ref().expect("it has TLS").current();
    let (hello, mut open) = (hello(), Vec::new());
    let mut flood = |clients: usize| {
        for _ in 0..clients {
            let mut stream = support::connect_from(voter, secured).expect("the port accepts");
            stream.write_all(&hello).expect("sent");
            assert_eq!(stream.read(&mut [0; 1]).expect("a response"), 1);
            open.push(stream);
        }
    };
    // The voter is on another continent. More clients arrive during its login than strangers have places.
    log_in(&tls, secured, voter, || flood(200)).expect("the voter has its own places");
    // Now the address has used all its places.
    flood(100);
    for from in [voter, broker] {
        log_in(&tls, secured, from, || {}).expect("a client of the flood gives way");
    }
}

/// A credential store with one token.
struct Tokens;

impl Credentials for Tokens {
    fn scram(&self, _: Hash, _: &str) -> Option<ScramSecret> {
        None
    }

    fn token(&self, _: &str) -> Option<TokenSecret> {
        Some(TokenSecret::new(b"hmac", ("User".to_owned(), "alice".to_owned()), i64::MAX))
    }
}

#[test]
fn a_flood_of_logins_with_a_token_delays_no_follower() {
    const CLIENTS: usize = 100;
    const LOGINS_OF_EACH: usize = 20;
    let text = "process.roles=controller\nnode.id=1\nlisteners=SECURED://127.0.0.1:9093\n\
                controller.listener.names=SECURED\nlog.dirs=/data/c1\n\
                controller.quorum.bootstrap.servers=127.0.0.1:9093\n\
                listener.security.protocol.map=SECURED:SASL_PLAINTEXT\n\
                sasl.enabled.mechanisms=SCRAM-SHA-512\n\
                sasl.mechanism.controller.protocol=SCRAM-SHA-512\n\
                sasl.jaas.config=M required username=\"node\" password=\"x\";\n";
    let security = support::security(text, Tokens).expect("settings");
    let context = TestEdge::start_guarded(limits(), security);
    let secured = context.listen("SECURED");
    let mut follower = context.client();
    slow_response(&mut follower, || true);
    // The first half of a login, which needs no password.
    let handshake =
        SaslHandshakeRequest { mechanism: "SCRAM-SHA-512".into(), ..Default::default() };
    let first = b"n,,n=token,r=nonce,tokenauth=true";
    let login = SaslAuthenticateRequest { auth_bytes: first[..].into(), ..Default::default() };
    let mut all: Vec<Client> = (0..CLIENTS).map(|_| Client::connect(secured)).collect();
    for client in &mut all {
        for _ in 0..LOGINS_OF_EACH {
            client.send(&handshake.clone().into(), 1, 1);
            client.send(&login.clone().into(), 2, 2);
        }
    }
    let answered = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for client in &mut all {
                while !client.is_closed_by_server() {}
                answered.fetch_add(1, Relaxed);
            }
        });
        let slow = slow_response(&mut follower, || answered.load(Relaxed) == CLIENTS);
        println!("slow {slow:?}");
        assert!(slow < Duration::from_millis(200), "{slow:?}");
    });
}

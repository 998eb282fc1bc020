//! Connections to the REST API: encryption, accounts, limits, and a shutdown without lost responses.

use crate::common::client::read_response;
use crate::common::{Fixture, cluster, observation, settings};
use quorate_balancer_server::Observation;
use quorate_balancer_server::api::{ApiServer, ApiSettings};
use quorate_config::connection::{StoreSource, TlsSettings};
use rcgen::{CertifiedKey, KeyPair};
use rustls::pki_types::ServerName;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, version};

const STATE: &str = "GET /kafkacruisecontrol/state?json=true";
const REBALANCE: &str = "POST /kafkacruisecontrol/rebalance?json=true&dryrun=false";

/// Waits until a condition holds.
async fn until(condition: impl Fn() -> bool) {
    let waited = timeout(Duration::from_secs(60), async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    waited.await.expect("the condition never holds");
}

async fn connect(fixture: &Fixture) -> TcpStream {
    let address = fixture.client.address.expect("the API was started");
    TcpStream::connect(address).await.expect("the port is open")
}

/// Opens a connection from another address of this machine.
#[cfg(target_os = "linux")]
async fn connect_from(fixture: &Fixture, last: u8) -> TcpStream {
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, last], 0).into()).expect("a free port");
    let address = fixture.client.address.expect("the API was started");
    socket.connect(address).await.expect("the port is open")
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn silent_connections_keep_nobody_out() {
    let fixture = Fixture::start(settings()).await;
    let mut working = connect(&fixture).await;
    let head = fixture.client.head(STATE, &[], "", "keep-alive");
    let mut silent = Vec::new();
    for last in (2..8).cycle().take(1_200) {
        silent.push(connect_from(&fixture, last).await);
    }
    let response = timeout(Duration::from_secs(25), fixture.client.send(STATE)).await;
    assert_eq!(response.expect("others are served").expect("a response").status, 200);
    // An older connection of an address with few connections is still open.
    working.write_all(head.as_bytes()).await.expect("sent");
    assert_eq!(read_response(&mut working).await.expect("a response").status, 200);
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn clients_that_wait_for_operations_keep_nobody_out() {
    let fixture = Fixture::start(settings()).await;
    fixture.operations.change(|world| world.is_frozen = true);
    let head = fixture.client.head(REBALANCE, &[], "", "keep-alive");
    let mut waiting = Vec::new();
    for last in (2..4).cycle().take(600) {
        let mut stream = connect_from(&fixture, last).await;
        stream.write_all(head.as_bytes()).await.expect("sent");
        waiting.push(stream);
    }
    // This needs no operation.
    let cluster = "GET /kafkacruisecontrol/kafka_cluster_state?json=true";
    let response = timeout(Duration::from_secs(25), fixture.client.send(cluster)).await;
    assert_eq!(response.expect("others are served").expect("a response").status, 200);
}

#[tokio::test]
async fn only_a_few_clients_copy_the_tasks_at_once() {
    let mut settings = settings();
    settings.metrics = Some(("127.0.0.1".into(), 0));
    settings.wait_max = Duration::from_secs(600);
    let fixture = Fixture::start(settings).await;
    fixture.operations.change(|world| world.is_frozen = true);
    let head =
        fixture.client.head("GET /kafkacruisecontrol/user_tasks?json=true", &[], "", "keep-alive");
    let mut waiting = Vec::new();
    for _ in 0..30 {
        let mut stream = connect(&fixture).await;
        stream.write_all(head.as_bytes()).await.expect("sent");
        waiting.push(stream);
    }
    wait_for_requests(&fixture, "user_tasks", 30).await;
    let asked = || fixture.operations.change(|world| world.received + world.queued);
    until(|| asked() >= 4).await;
    // The metrics may have asked for the state too.
    assert!(asked() < 15, "{} requests wait for the operations", asked());
}

#[tokio::test]
async fn polls_for_a_missing_task_leave_their_places_to_others() {
    let fixture = Fixture::start(settings()).await;
    let poll = |id: u64| {
        format!(
            "GET /kafkacruisecontrol/user_tasks?json=true&user_task_ids=00000000-0000-4000-8000-{id:012}"
        )
    };
    let mut waiting = Vec::new();
    for _ in 0..20 {
        waiting.push(connect(&fixture).await);
    }
    for (id, stream) in (0..).zip(&mut waiting) {
        let head = fixture.client.head(&poll(id), &[], "", "keep-alive");
        stream.write_all(head.as_bytes()).await.expect("sent");
    }
    let asked = || {
        fixture
            .operations
            .change(|world| Vec::from_iter(world.taken.iter().map(|it| format!("{it:?}"))))
    };
    until(|| std::collections::BTreeSet::from_iter(asked()).len() == 20).await;
    // With a permit for its whole wait, each client would poll many times before the next one's turn.
    let all = asked();
    let last_turn = all.iter().filter_map(|it| all.iter().position(|other| other == it)).max();
    assert!(last_turn < Some(60), "{last_turn:?}");
}

#[tokio::test]
async fn costly_patterns_delay_no_other_read() {
    let mut settings = settings();
    settings.metrics = Some(("127.0.0.1".into(), 0));
    let fixture = Fixture::start(settings).await;
    let names: Vec<String> = (0..12).map(|it| format!("z{it:0248}")).collect();
    let many = Observation { cluster: cluster(&names), ..observation() };
    fixture.observations.send_replace(Some(Arc::new(many)));
    let costly = "GET /kafkacruisecontrol/kafka_cluster_state?json=true&topic=(?:.*){5000}x";
    let head = fixture.client.head(costly, &[], "", "keep-alive");
    let mut waiting = [connect(&fixture).await, connect(&fixture).await];
    for stream in &mut waiting {
        stream.write_all(head.as_bytes()).await.expect("sent");
    }
    wait_for_requests(&fixture, "kafka_cluster_state", 2).await;
    // A single read that has waited could overtake the response to the pattern.
    for _ in 0..10 {
        let load = fixture.client.send("GET /kafkacruisecontrol/load?json=true").await;
        assert_eq!(load.expect("a response").status, 200);
    }
    for stream in &waiting {
        assert!(stream.try_read(&mut [0]).is_err(), "the read waited for a pattern");
    }
}

/// Waits until the handler has counted that many requests for the endpoint.
async fn wait_for_requests(fixture: &Fixture, endpoint: &str, count: u32) {
    let mut metrics = fixture.client.clone();
    metrics.address = fixture.server.as_ref().and_then(ApiServer::metrics_address);
    let line = format!("{endpoint}_request_rate_count {count}");
    let arrived = async {
        while !metrics.send("GET /metrics").await.expect("a response").text.contains(&line) {}
    };
    timeout(Duration::from_secs(60), arrived).await.expect("the requests arrive");
}

#[tokio::test]
async fn reader_stores_no_plan_and_takes_one_place_in_the_queue() {
    use quorate_operations::ClientRequest::{Preview, Propose};
    let mut settings = settings();
    settings.metrics = Some(("127.0.0.1".into(), 0));
    let fixture = Fixture::start(settings).await;
    let names: Vec<String> = (0..2000).map(|it| format!("z{it:0248}")).collect();
    let many = Observation { cluster: cluster(&names), ..observation() };
    fixture.observations.send_replace(Some(Arc::new(many)));
    let read = "GET /kafkacruisecontrol/proposals?json=true";
    let costly = format!("{read}&excluded_topics=(?:.*){{1000}}x");
    let refused = fixture.client.send(&costly).await.expect("a response");
    assert!(refused.status == 400 && refused.text.contains("a simpler one"), "{refused:?}");

    fixture.operations.change(|world| world.plans_take_long = true);
    let head = fixture.client.head(read, &[], "", "keep-alive");
    let mut readers = [connect(&fixture).await, connect(&fixture).await];
    for stream in &mut readers {
        stream.write_all(head.as_bytes()).await.expect("sent");
    }
    wait_for_requests(&fixture, "proposals", 3).await;
    // The first one polls its plan. Without a limit, the second one would request its own meanwhile.
    let taken = || fixture.operations.change(|world| world.taken.len());
    let before = taken();
    let has_polled = async {
        while taken() < before + 4 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(Duration::from_secs(60), has_polled).await.expect("a plan is requested");
    let mut plans = fixture.operations.change(|world| world.taken.clone());
    plans.retain(|it| matches!(it, Preview(_) | Propose(_)));
    assert!(matches!(plans[..], [Preview(_)]), "{plans:?}");
}

#[tokio::test]
async fn roles_limit_what_users_may_do() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("users");
    std::fs::write(&file, "root: r,ADMIN\nhealthcheck: h,USER\nguest: g,VIEWER\n")
        .expect("written");
    let mut settings = settings();
    settings.accounts_file = Some(file);
    let mut fixture = Fixture::start(settings).await;
    for (user, tasks, state, rebalance) in [
        ("root:r", 200, 200, 200),
        ("healthcheck:h", 200, 200, 403),
        ("guest:g", 200, 403, 403),
        ("root:x", 401, 401, 401),
        ("", 401, 401, 401),
    ] {
        fixture.client.user = Some(user.to_owned()).filter(|user| !user.is_empty());
        let expected = [tasks, state, rebalance];
        let tasks = "GET /kafkacruisecontrol/user_tasks?json=true";
        for (line, status) in [tasks, STATE, REBALANCE].into_iter().zip(expected) {
            let response = fixture.client.send(line).await.expect("a response");
            assert_eq!(response.status, status, "{user} {line}");
            let realm = response.header("www-authenticate");
            assert_eq!(realm.is_some(), status == 401, "{user} {line}");
        }
    }
    fixture.client.user = Some("healthcheck:h".into());
    let response = fixture.client.send("GET /kafkacruisecontrol/permissions?json=true").await;
    assert_eq!(response.expect("a response").json()["roles"][0], "USER");
}

/// A certificate in a directory, and the settings that use it.
fn encrypted() -> (CertifiedKey<KeyPair>, TempDir, ApiSettings) {
    let names = vec!["balancer".into(), "localhost".into()];
    let key = rcgen::generate_simple_self_signed(names).expect("a certificate");
    let pem = format!("{}{}", key.signing_key.serialize_pem(), key.cert.pem());
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("keys.pem");
    std::fs::write(&file, pem).expect("written");
    std::fs::write(folder.path().join("ca.crt"), key.cert.pem()).expect("written");
    let get = |name: &str| match name {
        "ssl.keystore.type" => Some("PEM".to_owned()),
        "ssl.keystore.location" => Some(file.display().to_string()),
        _ => None,
    };
    let mut problems = Vec::new();
    let tls = TlsSettings::read(&get, &mut problems);
    assert!(problems.is_empty() && matches!(tls.keys, Some(StoreSource::File { .. })));
    (key, folder, ApiSettings { tls: Some(tls), ..settings() })
}

#[tokio::test]
async fn tls_has_versions_1_2_and_1_3() {
    let (key, _folder, settings) = encrypted();
    let fixture = Fixture::start(settings).await;
    let mut roots = RootCertStore::empty();
    roots.add(key.cert.der().clone()).expect("the certificate is usable");
    for version in [&version::TLS12, &version::TLS13] {
        let config =
            ClientConfig::builder_with_provider(Arc::new(quorate_security::tls::cryptography()))
                .with_protocol_versions(&[version])
                .expect("the version is known")
                .with_root_certificates(roots.clone())
                .with_no_client_auth();
        let name = ServerName::try_from("balancer").expect("a name");
        let connecting =
            TlsConnector::from(Arc::new(config)).connect(name, connect(&fixture).await);
        let mut stream = connecting.await.expect("the handshake succeeds");
        let head = fixture.client.head(STATE, &[], "", "keep-alive");
        stream.write_all(head.as_bytes()).await.expect("sent");
        assert_eq!(read_response(&mut stream).await.expect("a response").status, 200);
    }
}

#[tokio::test]
async fn disconnected_client_withdraws_its_request() {
    let fixture = Fixture::start(settings()).await;
    fixture.operations.change(|world| world.is_frozen = true);
    let mut stream = connect(&fixture).await;
    let head = fixture.client.head(REBALANCE, &[], "", "keep-alive");
    stream.write_all(head.as_bytes()).await.expect("sent");
    until(|| fixture.operations.change(|world| world.received == 1)).await;
    drop(stream);
    until(|| fixture.operations.change(|world| world.withdrawn == 1)).await;
    assert!(fixture.operations.change(|world| world.tasks.is_empty()));
}

#[tokio::test]
async fn accepted_connections_get_responses_while_the_port_closes() {
    let mut fixture = Fixture::start(settings()).await;
    fixture.operations.change(|world| world.is_frozen = true);
    // The first client waits for its response, the second has only connected, and the third has already sent a
    // request.
    let mut waiting = connect(&fixture).await;
    let head = fixture.client.head(REBALANCE, &[], "", "keep-alive");
    waiting.write_all(head.as_bytes()).await.expect("sent");
    let mut silent = connect(&fixture).await;
    let server = fixture.server.take().expect("started");
    let address = server.address();
    let stopping = tokio::spawn(server.stop());
    let refused = timeout(Duration::from_secs(60), async {
        while TcpStream::connect(address).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    refused.await.expect("the port closes");
    let head = fixture.client.head(STATE, &[], "", "keep-alive");
    silent.write_all(head.as_bytes()).await.expect("sent");
    fixture.operations.change(|world| world.is_frozen = false);
    for stream in [&mut waiting, &mut silent] {
        let response = read_response(stream).await.expect("a response");
        assert_eq!((response.status, response.header("connection")), (200, Some("close")));
    }
    timeout(Duration::from_secs(60), stopping).await.expect("it ends").expect("no panic");
}

#[tokio::test]
async fn oversized_requests_are_refused() {
    let fixture = Fixture::start(settings()).await;
    let many: Vec<(String, &str)> = (0..100).map(|it| (format!("X-{it}"), "1")).collect();
    let many: Vec<(&str, &str)> =
        many.iter().map(|(name, value)| (name.as_str(), *value)).collect();
    let response = fixture.client.send_with(STATE, &many, "").await.expect("a response");
    assert_eq!(response.status, 431);
    let large = "x".repeat(5 * 1024 * 1024);
    let line = "POST /kafkacruisecontrol/topic_configuration?json=true";
    // The server may close the connection before everything is sent.
    if let Ok(response) = fixture.client.send_with(line, &[], &large).await {
        assert_eq!(response.status, 400);
    }
    let response = fixture.client.send(STATE).await.expect("a response");
    assert_eq!(response.status, 200);
}

#[tokio::test]
async fn prometheus_reads_the_names_of_strimzis_dashboard() {
    let mut settings = settings();
    settings.metrics = Some(("127.0.0.1".into(), 0));
    let mut fixture = Fixture::start(settings).await;
    assert_eq!(fixture.client.send(REBALANCE).await.expect("a response").status, 200);
    fixture.client.address = fixture.server.as_ref().and_then(ApiServer::metrics_address);
    let response = fixture.client.send("GET /metrics").await.expect("a response");
    for line in [
        "kafka_cruisecontrol_executor_ongoing_execution_non_kafka_assigner_value 1",
        "kafka_cruisecontrol_kafkacruisecontrolservlet_rebalance_request_rate_count 1",
        "kafka_cruisecontrol_loadmonitor_monitored_partitions_percentage_value 100",
        "# TYPE kafka_cruisecontrol_anomalydetector_balancedness_score_value gauge",
    ] {
        assert!(response.text.lines().any(|it| it == line), "{line} is not in {}", response.text);
    }
    assert_eq!(fixture.client.send(STATE).await.expect("a response").status, 404);
}

#[tokio::test]
async fn offers_of_http_2_are_declined() {
    let fixture = Fixture::start(settings()).await;
    let mut stream = connect(&fixture).await;
    // The headers that Java's client sends without TLS.
    let headers =
        [("Upgrade", "h2c"), ("HTTP2-Settings", "AAEAAEAAAAIAAAABAAMAAABkAAQBAAAAAAUAAEAA")];
    let head = fixture.client.head(STATE, &headers, "", "Upgrade, HTTP2-Settings");
    for _ in 0..2 {
        stream.write_all(head.as_bytes()).await.expect("sent");
        assert_eq!(read_response(&mut stream).await.expect("a response").status, 200);
    }
}

#[tokio::test]
async fn malformed_requests_harm_nobody_else() {
    let fixture = Fixture::start(settings()).await;
    for bytes in [
        &b"\x16\x03\x01\x02\x00\x01"[..],
        b"GET\r\n\r\n",
        b"GET /kafkacruisecontrol/state HTTP/9.9\r\n\r\n",
        b"POST /kafkacruisecontrol/rebalance HTTP/1.1\r\nContent-Length: -1\r\n\r\n",
        b"POST /kafkacruisecontrol/rebalance HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
    ] {
        let mut stream = connect(&fixture).await;
        stream.write_all(bytes).await.expect("sent");
        stream.shutdown().await.expect("closed");
        // The server may respond, but does not have to.
        if let Ok(response) = read_response(&mut stream).await {
            assert_eq!(response.status, 400, "{response:?}");
        }
    }
    assert_eq!(fixture.client.send(STATE).await.expect("a response").status, 200);
    assert!(fixture.operations.change(|world| world.tasks.is_empty()));
}

#[tokio::test]
async fn javas_http_client_works_with_and_without_tls() {
    if Command::new("java").arg("-version").output().is_err() {
        println!("left out: there is no Java on this machine");
        return;
    }
    let (_, folder, encrypted) = encrypted();
    for (scheme, settings) in [("https", encrypted), ("http", settings())] {
        let fixture = Fixture::start(settings).await;
        let port = fixture.client.address.expect("started").port();
        let mut java = Command::new("java");
        java.args(["-Xmx64m", "-XX:TieredStopAtLevel=1"])
            .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/strimzi/Client.java"))
            .arg(format!("{scheme}://localhost:{port}/kafkacruisecontrol/"))
            .arg(folder.path().join("ca.crt"))
            .args(["POST rebalance?json=true&dryrun=false", "GET state?json=true", "GET state"]);
        let output = tokio::task::spawn_blocking(move || java.output());
        let output = output.await.expect("no panic").expect("java runs");
        let text = String::from_utf8_lossy(&output.stdout);
        let lines: Vec<&str> = text.lines().collect();
        let expected = ["200 HTTP_1_1 true ", "200 HTTP_1_1 false ", "200 HTTP_1_1 false "];
        let fits =
            lines.len() == 3 && lines.iter().zip(expected).all(|(it, start)| it.starts_with(start));
        assert!(fits, "{scheme}: {output:?}");
    }
}

//! The HTTP listener: its responses, the requests that it refuses, and whether Prometheus can parse the metrics page.

use crate::health::view;
use quorate_base::{NodeId, Uuid};
use quorate_config::address::Listener;
use quorate_metadata::Image;
use quorate_protocol::records::FeatureLevelRecord;
use quorate_raft::Role;
use quorate_server::driver::clock::Clock;
use quorate_server::driver::core::PublishedImage;
use quorate_server::driver::meter::CoreView;
use quorate_server::driver::queue::core_queue;
use quorate_server::http::state::{HttpState, Identity, StateSources};
use quorate_server::http::{self, HttpLimits, HttpTls};
use quorate_server::metrics::dialect::{Dialect, name_of};
use quorate_server::metrics::{self, reference};
use quorate_server::telemetry::Telemetry;
use quorate_testkit::prometheus::Page;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::sync::watch;

const DEADLINE: Duration = Duration::from_secs(20);

/// An HTTP listener with a state that the test controls.
struct TestHttp {
    address: SocketAddr,
    board: Arc<HttpState>,
    views: watch::Sender<Option<Arc<CoreView>>>,
    published: watch::Sender<PublishedImage>,
    runtime: Runtime,
}

impl TestHttp {
    fn start(limits: HttpLimits, dialects: &[Dialect]) -> TestHttp {
        TestHttp::start_with(None, limits, dialects)
    }

    fn start_with(tls: HttpTls, limits: HttpLimits, dialects: &[Dialect]) -> TestHttp {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .max_blocking_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let telemetry = Telemetry::new(Clock::start());
        let (views, views_seen) = watch::channel(None);
        let (published, published_seen) = watch::channel(PublishedImage {
            image: Image::empty(),
            offset: 9,
            has_caught_up: false,
        });
        let (queue, _inbox) = core_queue();
        let identity = Identity {
            node_id: NodeId(1),
            cluster_id: "cluster-A".to_owned(),
            directory_id: Uuid::ZERO,
            listeners: Vec::new(),
            has_static_voters: false,
        };
        let windows =
            StateSources { views: views_seen, published: published_seen, waiting: queue.waiting() };
        let board = Arc::new(HttpState::new(identity, telemetry, dialects.to_vec(), windows));
        let listener = Listener { name: "HTTP".into(), host: "127.0.0.1".into(), port: 0 };
        let bound = runtime
            .block_on(quorate_server::net::accept::bind(&listener, http::SOCKET_SIZES))
            .expect("a port");
        let address = bound.address;
        runtime.spawn(http::serve(bound, tls, http::Pages::of(board.clone()), limits));
        TestHttp { address, board, views, published, runtime }
    }

    /// Keeps the only thread for slow work busy, until the result is dropped.
    fn occupy_blocking_thread(&self) -> std::sync::mpsc::Sender<()> {
        let (release, released) = std::sync::mpsc::channel();
        self.runtime.spawn_blocking(move || released.recv());
        release
    }

    /// What the server sends to a client that has closed its side before the server looks at its message.
    fn response_to_abandoned(&self, message: &[u8]) -> Vec<u8> {
        let barrier = Arc::new(std::sync::Barrier::new(2));
        let of_worker = barrier.clone();
        self.runtime.spawn(async move { [of_worker.wait(), of_worker.wait()] });
        barrier.wait();
        let mut stream = self.connect();
        stream.write_all(message).expect("sent");
        stream.shutdown(std::net::Shutdown::Write).expect("closed");
        barrier.wait();
        let mut response = Vec::new();
        // The server resets a connection whose bytes it has not read.
        let _ = stream.read_to_end(&mut response);
        response
    }

    fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(self.address).expect("the port accepts");
        stream.set_read_timeout(Some(DEADLINE)).expect("a timeout");
        stream
    }

    /// Sends bytes, and reads until the server closes the connection.
    fn raw(&self, bytes: &[u8]) -> String {
        let mut stream = self.connect();
        stream.write_all(bytes).expect("the server reads");
        let mut out = String::new();
        let _ = stream.read_to_string(&mut out);
        out
    }

    fn get(&self, path: &str) -> (u16, String) {
        let text = self.raw(format!("GET {path} HTTP/1.1\r\nConnection: close\r\n\r\n").as_bytes());
        let (head, body) = text.split_once("\r\n\r\n").expect("a head");
        let length = format!("Content-Length: {}", body.len());
        assert!(head.contains(&length), "{head}");
        (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
    }

    fn show(&self, view: CoreView) {
        self.board.telemetry.core.beat(self.board.now().time);
        self.views.send_replace(Some(Arc::new(view)));
    }
}

#[test]
fn health_and_status_follow_the_view() {
    let http = TestHttp::start(HttpLimits::default(), &[Dialect::Strimzi]);
    assert_eq!(http.get("/livez"), (200, "ok\n".to_owned()));
    let (status, why) = http.get("/readyz");
    assert!(status == 503 && why.contains("starting"), "{why}");
    http.show(view(Role::Leader, "leader", http.board.now()));
    let (status, why) = http.get("/readyz");
    assert!(status == 503 && why.contains("first records"), "{why}");
    let name = "metadata.version".into();
    let level = FeatureLevelRecord { name, feature_level: 21, ..Default::default() }.into();
    http.published.send_modify(|it| it.image.apply(&level).expect("it applies"));
    assert_eq!(http.get("/readyz").0, 200);
    let status: serde_json::Value = serde_json::from_str(&http.get("/status?hash=1").1).unwrap();
    assert_eq!(status["cluster_id"], "cluster-A");
    assert_eq!(status["ready"], true);
    assert_eq!(status["voters"].as_array().unwrap().len(), 3);
    assert_eq!(status["voters"][1]["caught_up"], true);
    assert_eq!(status["safe_to_stop"]["answer"], true);
    assert_eq!(status["quorum"]["failures_tolerated"], 1);
    let (code, why) = http.get("/safe-to-stop");
    assert_eq!(
        (code, why.as_str()),
        (200, "yes: 3 of 3 voters are caught up, 2 without node 1; 2 are needed\n")
    );
    assert_eq!(http.get("/safe-to-stop?node=3").0, 200);
    assert_eq!(
        http.get("/safe-to-stop?node=4"),
        (503, "4 is not a voter; the voters are 1, 2, 3\n".to_owned())
    );
    for query in ["node=x", "id=3", "node=3&node=1"] {
        assert_eq!(http.get(&format!("/safe-to-stop?{query}")).0, 400, "{query}");
    }
    assert_eq!(status["waits_for"]["what"], "the leader is silent");
    http.board.telemetry.missing_file.replace(Some("a file is gone".to_owned()));
    assert!(http.get("/status").1.contains("could not start again: a file is gone"));
    http.board.telemetry.missing_file.replace(None);
    assert_eq!(status["image_hash"]["offset"], 9);
    let hash = format!("{:016x}", http.board.image().content_hash());
    assert_eq!(status["image_hash"]["hash"], hash.as_str());
    http.show(view(Role::Follower, "follower", http.board.now()));
    let status: serde_json::Value = serde_json::from_str(&http.get("/status").1).unwrap();
    assert_eq!(status["safe_to_stop"]["answer"], serde_json::Value::Null);
    assert!(status["safe_to_stop"]["reason"].as_str().unwrap().contains("ask node 1"), "{status}");
    let (code, why) = http.get("/safe-to-stop");
    assert!(code == 503 && why.contains("ask node 1"), "{why}");
    let mut lonely = view(Role::Leader, "leader", http.board.now());
    lonely.node.quorum.voters[2].last_fetch = None;
    http.show(lonely);
    let (code, why) = http.get("/safe-to-stop");
    assert_eq!(
        (code, why.as_str()),
        (503, "no: 2 of 3 voters are caught up, 1 without node 1; 2 are needed\n")
    );
    assert_eq!(http.get("/safe-to-stop?node=3").0, 200);
    assert_eq!(status.get("image_hash"), None);
    http.show(view(Role::Candidate, "candidate", http.board.now()));
    let (code, why) = http.get("/readyz");
    assert!(code == 503 && why.contains("asks for votes in epoch 7"), "{why}");
    http.board.telemetry.stop();
    assert!(http.get("/readyz").1.contains("stop signal"));
    assert_eq!(http.get("/nothing").0, 404);
}

#[test]
fn voter_that_its_leader_does_not_count_reports_no_vote() {
    let http = TestHttp::start(HttpLimits::default(), &[]);
    let no_vote = |lacks_pass_since, patience| {
        let mut view = view(Role::Follower, "follower", http.board.now());
        let quorum = &mut view.node.quorum;
        quorum.uncounted = Some("the leader does not count this voter".to_owned());
        (quorum.lacks_pass_since, quorum.fetch_timeout) = (lacks_pass_since, patience);
        http.show(view);
        http.board.report().no_vote
    };
    let since = Some(quorate_base::Time::ZERO);
    assert!(no_vote(since, Duration::ZERO).is_some());
    assert_eq!(no_vote(since, Duration::from_secs(3600)), None, "its pass may be on the way");
    assert_eq!(no_vote(None, Duration::ZERO), None, "a new disk waits only for the other voters");
}

/// The library that formats it panics if the clock is before 1970.
#[test]
fn response_has_no_date() {
    let http = TestHttp::start(HttpLimits::default(), &[Dialect::Strimzi]);
    let text = http.raw(b"GET /livez HTTP/1.1\r\nConnection: close\r\n\r\n");
    assert!(text.contains("200 OK") && !text.contains("Date:"), "{text}");
}

#[test]
fn one_connection_serves_several_requests_also_sent_at_once() {
    let http = TestHttp::start(HttpLimits::default(), &[Dialect::Strimzi]);
    let two =
        "GET /livez HTTP/1.1\r\nHost: a\r\n\r\nGET /nothing HTTP/1.1\r\nConnection: close\r\n\r\n";
    let text = http.raw(two.as_bytes());
    assert_eq!(text.matches("HTTP/1.1 200 OK").count(), 1, "{text}");
    assert_eq!(text.matches("HTTP/1.1 404 Not Found").count(), 1, "{text}");
}

#[test]
fn hostile_input_is_refused_and_ends_its_connection_only() {
    let http = TestHttp::start(HttpLimits::default(), &[Dialect::Strimzi]);
    let endless = vec![b'x'; 100_000];
    let long_path = format!("GET /{} HTTP/1.1\r\n\r\n", "x".repeat(2000));
    let many_fields = format!("GET / HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(200));
    for (bytes, expected) in [
        (&b"POST /metrics HTTP/1.1\r\nContent-Length: 3\r\n\r\nabc"[..], "405"),
        (b"HEAD / HTTP/1.1\r\n\r\n", "405"),
        (b"GET / HTTP/3.0\r\n\r\n", "400"),
        (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc", "400"),
        (b"\0\0\0\x12\0\x12\0\x03\0\0\0\x01", "400"),
        (b"GET / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", "413"),
        (&endless, "431"),
        (long_path.as_bytes(), "414"),
        (many_fields.as_bytes(), "431"),
    ] {
        let text = http.raw(bytes);
        assert!(text.starts_with(&format!("HTTP/1.1 {expected} ")), "{expected}: {text:?}");
        assert!(text.contains("Connection: close"));
    }
    assert!(http.raw(b"DELETE / HTTP/1.1\r\n\r\n").contains("Allow: GET"));
    assert_eq!(http.get("/livez").0, 200);
}

#[test]
fn slow_requests_are_dropped() {
    let short = Duration::from_millis(300);
    let limits = HttpLimits { first_request: short, next_request: short, ..HttpLimits::default() };
    let http = TestHttp::start(limits, &[Dialect::Strimzi]);
    let mut slow = http.connect();
    slow.write_all(b"GET /livez HT").unwrap();
    // Neither an incomplete request nor silence keeps a connection open after its time limit.
    let mut second = http.connect();
    second.write_all(b"GET /livez HTTP/1.1\r\n\r\nGET").unwrap();
    second.read_exact(&mut [0; 12]).unwrap();
    assert!(second.read_to_end(&mut Vec::new()).is_ok_and(|rest| rest > 0));
    for mut stream in [slow, http.connect()] {
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest);
        assert!(rest.is_empty());
    }
}

#[test]
fn client_that_closes_its_side_gets_the_response() {
    let http = TestHttp::start(HttpLimits::default(), &Dialect::ALL);
    for _ in 0..50 {
        let mut stream = http.connect();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        stream.shutdown(std::net::Shutdown::Write).unwrap();
        let response = std::io::read_to_string(stream).unwrap();
        assert!(response.starts_with("HTTP/1.0 200"), "{response}");
    }
}

#[test]
fn livez_answers_while_others_hold_all_connections() {
    // No time limit is reached in this test. Health checks get a connection only because others are closed for them.
    let long = Duration::from_secs(600);
    let limits = HttpLimits { first_request: long, next_request: long, ..HttpLimits::default() };
    let http = TestHttp::start(limits, &Dialect::ALL);
    let mut held: Vec<TcpStream> = Vec::new();
    for round in 0..3 * limits.connections {
        let mut stream = http.connect();
        match round % 3 {
            0 => {}
            1 => stream.write_all(b"GET /met").unwrap(),
            // Requests many pages, and reads none of them.
            _ => {
                let _ = stream.write_all(&b"GET /metrics HTTP/1.1\r\n\r\n".repeat(50));
            }
        }
        held.push(stream);
        if round % 8 == 0 {
            assert_eq!(http.get("/livez"), (200, "ok\n".to_owned()), "after {round} others");
        }
    }
}

/// Otherwise each new connection waits for one request of every open one, and a thousand may be ahead of a health check.
#[test]
fn requests_of_one_connection_leave_pauses() {
    let http = TestHttp::start(HttpLimits::default(), &Dialect::ALL);
    let mut requests = b"GET /livez HTTP/1.1\r\n\r\n".repeat(100);
    requests.extend(b"GET /livez HTTP/1.1\r\nConnection: close\r\n\r\n");
    let began = std::time::Instant::now();
    assert_eq!(http.raw(&requests).matches("200 OK").count(), 101);
    assert!(began.elapsed() >= Duration::from_millis(900), "{:?}", began.elapsed());
}

#[test]
fn unread_page_makes_room_for_others() {
    let long = Duration::from_secs(600);
    let limits = HttpLimits {
        first_request: long,
        next_request: long,
        unread_bytes: 1,
        ..Default::default()
    };
    let http = TestHttp::start(limits, &[]);
    let mut slow = http.connect();
    // No socket's buffers have room for these pages. The server leaves requests unread, so its close is a reset.
    slow.write_all(&b"GET /console HTTP/1.1\r\n\r\n".repeat(2_000)).unwrap();
    quorate_testkit::wait_for("the slow reader's end", || {
        assert_eq!(http.get("/console").1, http::console::PAGE);
        slow.take_error().unwrap()
    });
}

/// In a flood, each connection was replaced before its request was read.
#[test]
fn connections_that_arrive_together_all_get_responses() {
    let board = TestHttp::start(HttpLimits::default(), &Dialect::ALL).board;
    // One thread accepts the connections and serves them.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let listener = Listener { name: "HTTP".into(), host: "127.0.0.1".into(), port: 0 };
    let bound = runtime
        .block_on(quorate_server::net::accept::bind(&listener, http::SOCKET_SIZES))
        .expect("a port");
    let connect = |_| {
        let mut stream = TcpStream::connect(bound.address).expect("the port accepts");
        stream.write_all(b"GET /livez HTTP/1.1\r\nHost: a\r\n\r\n").expect("sent");
        stream.set_read_timeout(Some(DEADLINE)).expect("a timeout");
        stream
    };
    let all: Vec<TcpStream> = (0..4 * HttpLimits::default().connections).map(connect).collect();
    let (over, is_over) = tokio::sync::oneshot::channel::<()>();
    let serving = std::thread::spawn(move || {
        runtime.spawn(http::serve(bound, None, http::Pages::of(board), HttpLimits::default()));
        let _ = runtime.block_on(is_over);
    });
    for (number, mut stream) in all.into_iter().enumerate() {
        let mut head = [0; 12];
        stream.read_exact(&mut head).unwrap_or_else(|error| panic!("{number}: {error}"));
        assert_eq!(&head, b"HTTP/1.1 200");
    }
    drop(over);
    serving.join().expect("no panic");
}

#[test]
fn the_page_of_metrics_is_well_formed_in_every_mix_of_dialects() {
    for mix in 0..16u32 {
        let chosen = Dialect::ALL.into_iter().enumerate();
        let dialects: Vec<Dialect> =
            chosen.filter(|(at, _)| mix & (1 << at) != 0).map(|(_, it)| it).collect();
        let http = TestHttp::start(HttpLimits::default(), &dialects);
        Page::read(&http.get("/metrics").1);
        http.show(view(Role::Leader, "leader", http.board.now()));
        let telemetry = &http.board.telemetry;
        let up = telemetry.uptime();
        telemetry.fsync.record(up, Duration::from_millis(3));
        telemetry.core.queue.record(up, Duration::from_micros(70));
        let api = telemetry.requests.api(quorate_protocol::ApiKey::Fetch);
        api.received(17);
        api.total.record(up, Duration::from_millis(500));
        telemetry.connections.opened("CONTROLLER");
        telemetry.peers.answered(
            up,
            NodeId(2),
            quorate_protocol::ApiKey::Vote,
            Duration::from_millis(1),
        );
        let page = Page::read(&http.get("/metrics").1);
        assert_eq!(page.get("quorate_quorum_failures_tolerated"), 1.0);
        assert_eq!(page.get("quorate_log_fsync_seconds_count"), 1.0);
        assert_eq!(page.get("quorate_log_fsync_seconds_bucket{le=\"0.004096\"}"), 1.0);
        assert_eq!(page.get("quorate_log_fsync_seconds_bucket{le=\"0.002048\"}"), 0.0);
        assert!(page.get("process_resident_memory_bytes") > 100_000.0);
        for dialect in dialects {
            check_dialect(dialect, &page);
        }
    }
}

fn check_dialect(dialect: Dialect, page: &Page) {
    let lines: &[(&str, f64)] = match dialect {
        Dialect::Strimzi => &[
            ("kafka_controller_kafkacontroller_activecontrollercount", 1.0),
            (
                "kafka_controller_kafkacontroller_timesincelastheartbeatreceivedms{broker=\"7\"}",
                2000.0,
            ),
            ("kafka_controller_controllerstats_uncleanleaderelections_total", 0.0),
            ("kafka_controller_controllereventmanager_eventqueuetimems_count", 1.0),
            ("kafka_server_metadataloader_currentcontrollerid", 1.0),
            ("kafka_server_metadataloader_finalizedlevel{featureName=\"kraftVersion\"}", 1.0),
            ("kafka_server_snapshotemitter_latestsnapshotgeneratedbytes", 0.0),
            ("kafka_server_raftmetrics_current_leader", 1.0),
            ("kafka_server_raftmetrics_current_state{current_state=\"leader\"}", 1.0),
            ("kafka_server_raftmetrics_current_epoch", 7.0),
            ("kafka_server_raftchannelmetrics_incoming_byte_total", 0.0),
            ("kafka_network_requestmetrics_requests_total{request=\"Fetch\",version=\"17\"}", 1.0),
        ],
        Dialect::Confluent => &[
            ("kafka_controller_kafkacontroller_activecontrollercount", 1.0),
            ("kafka_controller_controllerstats_uncleanleaderelectionspersec", 0.0),
            ("kafka_controller_controllereventmanager_eventqueuetimems", 1.0),
            ("kafka_server_raft_metrics_high_watermark", 100.0),
        ],
        Dialect::Reporter => &[
            ("kafka_controller_controllerstats_uncleanleaderelectionspersec_total", 0.0),
            ("kafka_controller_controllereventmanager_eventqueuetimems_count", 1.0),
            ("kafka_server_raft_metrics_current_state_info{current_state=\"leader\"}", 1.0),
            ("kafka_server_raft_channel_metrics_incoming_byte", 0.0),
        ],
        Dialect::Jvm => &[("jvm_gc_collection_seconds_sum{gc=\"none\"}", 0.0)],
    };
    for (line, value) in lines {
        assert_eq!(page.get(line), *value, "{dialect:?} {line}");
    }
    if dialect == Dialect::Strimzi {
        let p50 = "kafka_controller_controllereventmanager_eventqueuetimems{quantile=\"0.50\"}";
        assert!((0.07..0.1).contains(&page.get(p50)), "{}", page.get(p50));
    }
}

#[test]
fn every_metric_has_help_and_one_name_in_each_dialect() {
    for dialect in Dialect::ALL {
        let mut names = std::collections::BTreeSet::new();
        for metric in metrics::all() {
            assert!(metric.help.ends_with('.'), "{}", metric.name);
            if let Some((name, _)) = name_of(dialect, metric) {
                assert!(names.insert(name.clone()), "{name} twice in {dialect:?}");
            }
        }
    }
}

#[test]
fn the_reference_page_is_what_the_table_prints() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/metrics.md");
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(page, reference::markdown()).expect("the page can be written");
    }
    let checked_in = std::fs::read_to_string(page).expect("docs/reference/metrics.md exists");
    assert!(
        checked_in == reference::markdown(),
        "docs/reference/metrics.md is stale: run UPDATE=1 cargo test -p quorate-server http::"
    );
}

/// `https://` in `quorate.http.listener`, where clients need a certificate.
#[test]
fn port_with_tls_responds_only_to_clients_with_certificate() {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
    use tokio_rustls::rustls::pki_types::pem::PemObject;
    use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
    use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    let certificate = certificate.signed_by(&key, &authority).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let (keys, trust) = (dir.path().join("server.pem"), dir.path().join("ca.crt"));
    std::fs::write(&keys, key.serialize_pem() + &certificate.pem()).unwrap();
    std::fs::write(&trust, authority.pem()).unwrap();

    let text = format!(
        "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://127.0.0.1:9093\n\
         controller.listener.names=CONTROLLER\nlog.dirs=/data/c1\n\
         controller.quorum.bootstrap.servers=127.0.0.1:9093\n\
         quorate.http.listener=https://127.0.0.1:0\nssl.client.auth=required\n\
         ssl.keystore.type=PEM\nssl.keystore.location={}\n\
         ssl.truststore.type=PEM\nssl.truststore.location={}\n",
        keys.display(),
        trust.display()
    );
    let properties = quorate_config::Properties::parse(text.as_bytes(), "test").unwrap();
    let config = quorate_config::ServerConfig::from_properties(&properties).unwrap();
    let listener = config.http.expect("a listener");
    assert_eq!(listener.name, "HTTPS");
    let settings = config.security.listeners["HTTPS"].tls.as_ref();
    let tls = quorate_server::net::security::load_tls("HTTPS", settings).unwrap();
    let limits = HttpLimits { first_request: DEADLINE, ..HttpLimits::default() };
    let http = TestHttp::start_with(tls.map(Arc::new), limits, &[]);

    let ask = |with_certificate: bool| {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(&trust).unwrap()).unwrap();
        let provider = Arc::new(quorate_security::tls::cryptography());
        let client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        let client = match with_certificate {
            false => client.with_no_client_auth(),
            true => {
                let chain = vec![CertificateDer::from_pem_file(&keys).unwrap()];
                let key = PrivateKeyDer::from_pem_file(&keys).unwrap();
                client.with_client_auth_cert(chain, key).unwrap()
            }
        };
        let name = ServerName::try_from("localhost").unwrap();
        let session = ClientConnection::new(Arc::new(client), name).unwrap();
        let mut stream = StreamOwned::new(session, http.connect());
        // Silent connections arrive in the middle of the handshake, and replace only each other.
        stream.conn.write_tls(&mut stream.sock).unwrap();
        stream.sock.peek(&mut [0]).unwrap();
        let silent = Vec::from_iter((0..2 * limits.connections).map(|_| http.connect()));
        assert_eq!(silent[limits.connections / 2].peek(&mut [0]).unwrap(), 0);
        let request = b"GET /livez HTTP/1.1\r\nConnection: close\r\n\r\n";
        let mut response = String::new();
        let _ = stream.write_all(request).and_then(|()| stream.read_to_string(&mut response));
        response
    };
    assert!(ask(true).starts_with("HTTP/1.1 200 OK"), "{}", ask(true));
    assert_eq!(ask(false), "");
    assert_eq!(http.response_to_abandoned(&crate::handshakes::hello()), b"", "it signs nothing");
    let _busy = http.occupy_blocking_thread();
    assert!(ask(true).starts_with("HTTP/1.1 200 OK"), "a handshake needs no other thread");
    assert_eq!(http.raw(b"GET /livez HTTP/1.1\r\n\r\n").find("200"), None);
}

/// Each client that left at once started another calculation, and no result was kept.
#[test]
fn hash_of_a_client_that_left_is_kept() {
    let http = TestHttp::start(HttpLimits::default(), &[]);
    let busy = http.occupy_blocking_thread();
    http.runtime.block_on(async {
        assert!(tokio::time::timeout(Duration::ZERO, http.board.hash()).await.is_err());
        drop(busy);
        // The one thread does its work in order.
        tokio::task::spawn_blocking(|| ()).await.expect("it runs");
    });
    assert_eq!(http.board.sample().hash, Some((9, Image::empty().content_hash())));
}

/// With a thousand brokers, a few hundred requests for it delayed `/livez` by seconds.
#[test]
fn status_is_not_built_on_the_thread_of_health_checks() {
    let http = TestHttp::start(HttpLimits::default(), &[]);
    let busy = http.occupy_blocking_thread();
    http.runtime.block_on(async {
        let (status, livez) = (http::Request::new("/status"), http::Request::new("/livez"));
        let mut page = std::pin::pin!(http::answer(&http.board, &status));
        assert!(tokio::time::timeout(Duration::ZERO, &mut page).await.is_err());
        assert!(
            tokio::time::timeout(Duration::ZERO, http::answer(&http.board, &livez)).await.is_ok()
        );
        drop(busy);
        assert_eq!(page.await.status, 200);
    });
}

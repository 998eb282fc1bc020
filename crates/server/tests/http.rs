//! The HTTP listener: its responses, the requests that it refuses, and whether Prometheus can parse the metrics page.

use quorate_base::{Epoch, NodeId, Now, OffsetAndEpoch, ReplicaKey, Time, Uuid};
use quorate_config::address::Listener;
use quorate_metadata::Image;
use quorate_node::{QuorumView, Status};
use quorate_raft::{FetchStatus, MissingVote, ReplicaStatus, Role};
use quorate_server::driver::clock::Clock;
use quorate_server::driver::core::PublishedImage;
use quorate_server::driver::meter::CoreView;
use quorate_server::driver::queue::core_queue;
use quorate_server::http::health::{self, HealthInputs};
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
const LATELY: Duration = Duration::from_secs(2);

/// The view of a caught-up node at the time `at`.
fn view(role: Role, name: &'static str, at: Now) -> CoreView {
    let follows = role == Role::Follower;
    let member = |id: i32| ReplicaStatus {
        key: ReplicaKey { id: NodeId(id), directory_id: Some(Uuid::ZERO) },
        listeners: Vec::new(),
        log_end: Some(100),
        last_fetch: (id != 1).then_some(at),
        last_caught_up: (id != 1).then_some(at),
    };
    let epoch: Epoch = 7;
    CoreView {
        at,
        node: QuorumView {
            status: Status {
                role: name,
                epoch,
                leader: Some(if follows { NodeId(2) } else { NodeId(1) }),
                active: role == Role::Leader,
                high_watermark: Some(100),
                applied: 100,
                log_end: 100,
            },
            uncommitted_bytes: 0,
            quorum: quorate_raft::QuorumView {
                role,
                is_voter: true,
                missing_vote: None,
                uncounted: None,
                epoch,
                voted: None,
                leader: Some(NodeId(1)),
                voters: (1..=3).map(member).collect(),
                other_lists: Vec::new(),
                observers: Vec::new(),
                kraft_version: 1,
                voter_change: (!follows).then_some(false),
                log_start: 0,
                log_end: OffsetAndEpoch { offset: 100, epoch },
                persisted: 100,
                high_watermark: Some(100),
                latest_snapshot: None,
                following: follows.then_some(FetchStatus {
                    leader: NodeId(2),
                    last_fetch: Some(at.time),
                    leader_high_watermark: Some(100),
                    download: None,
                    leader_is_quorate: true,
                    clock_ahead_ms: None,
                }),
                fetch_timeout: LATELY,
            },
            applied_timestamp_ms: at.wall_ms,
            snapshot: OffsetAndEpoch::default(),
            writing_snapshot: false,
            backlog: Default::default(),
            fast_fencing: Default::default(),
            next_timeout: Some((at.time + LATELY, "the leader is silent")),
        },
        broker_silences: vec![(NodeId(7), LATELY)],
        caught_up: Some(at.time),
        unsynced_since: None,
    }
}

fn at(millis: u64) -> Now {
    Now { time: Time::from_millis(millis), wall_ms: 1_700_000_000_000 + millis as i64 }
}

/// The readiness of a node, `later` milliseconds after its view, with a running core thread.
fn verdict(view: &CoreView, later: u64) -> Result<(), String> {
    let now = at(10_000 + later);
    health::ready(&HealthInputs {
        view: Some(view),
        heartbeat: Some(now.time),
        stopping: false,
        now,
    })
}

#[test]
fn a_leader_is_ready_once_it_decides() {
    let mut leader = view(Role::Leader, "leader", at(10_000));
    assert_eq!(verdict(&leader, 0), Ok(()));
    leader.node.status.active = false;
    let why = verdict(&leader, 0).unwrap_err();
    assert!(why.contains("not active yet") && why.contains("epoch 7"), "{why}");
    for (role, name, hint) in [
        (Role::Resigned, "resigned", "resigned"),
        (Role::Unattached, "unattached", "no leader"),
        (Role::Prospective, "prospective", "asks for votes"),
        (Role::Candidate, "candidate", "asks for votes"),
    ] {
        let why = verdict(&view(role, name, at(10_000)), 0).unwrap_err();
        assert!(why.contains(hint), "{name}: {why}");
    }
}

#[test]
fn view_of_a_stuck_core_thread_is_not_current() {
    let leader = view(Role::Leader, "leader", at(10_000));
    let heartbeat = Some(at(10_000).time);
    let signs =
        |later| HealthInputs { view: Some(&leader), heartbeat, stopping: false, now: at(later) };
    assert!(health::is_current(&signs(20_000)));
    assert!(!health::is_current(&signs(20_001)), "another node leads by now");
}

/// It fetches and is caught up, but the quorum may lose its majority at the next restart.
#[test]
fn observer_that_the_quorum_counts_as_a_voter_is_not_ready() {
    let mut observer = view(Role::Follower, "observer", at(10_000));
    observer.node.quorum.is_voter = false;
    assert_eq!(verdict(&observer, 0), Ok(()));
    let voters = vec![1, 2, 3];
    observer.node.quorum.missing_vote =
        Some(MissingVote::NotConfigured { voters: NodeId::list(&voters) });
    let why = verdict(&observer, 0).unwrap_err();
    assert!(why.contains("the voters are 1, 2, 3"), "{why}");
    assert!(why.contains("Put controller.quorum.voters back"), "{why}");
    let voter = Uuid::from_u128(0xd001);
    observer.node.quorum.missing_vote = Some(MissingVote::OtherDirectory { voter });
    let why = verdict(&observer, 0).unwrap_err();
    assert!(why.contains(&voter.to_string()) && why.contains("replace-controller"), "{why}");
}

#[test]
fn a_follower_is_ready_while_it_fetches_and_keeps_up() {
    let follower = view(Role::Follower, "follower", at(10_000));
    assert_eq!(verdict(&follower, 2_000), Ok(()));
    let why = verdict(&follower, 2_001).unwrap_err();
    assert!(why.contains("leader 2 was 2001 ms ago"), "{why}");

    let mut behind = follower.clone();
    behind.caught_up = None;
    behind.node.quorum.following.as_mut().unwrap().leader_high_watermark = Some(5000);
    let why = verdict(&behind, 0).unwrap_err();
    assert!(why.contains("applied up to 100") && why.contains("high watermark 5000"), "{why}");

    let mut downloading = follower.clone();
    let id = OffsetAndEpoch { offset: 90, epoch: 3 };
    downloading.node.quorum.following.as_mut().unwrap().download = Some((id, 4096));
    assert!(verdict(&downloading, 0).unwrap_err().contains("4096 bytes so far"));

    let mut new = follower;
    new.node.quorum.following.as_mut().unwrap().last_fetch = None;
    assert!(verdict(&new, 0).unwrap_err().contains("has not fetched from leader 2 yet"));
}

#[test]
fn a_stuck_core_or_disk_is_not_ready_and_later_not_alive() {
    let leader = view(Role::Leader, "leader", at(10_000));
    let signs =
        |now, heartbeat, stopping| HealthInputs { view: Some(&leader), heartbeat, stopping, now };
    let beat = Some(at(10_000).time);
    assert_eq!(health::ready(&signs(at(12_000), beat, false)), Ok(()));
    let why = health::ready(&signs(at(12_001), beat, false)).unwrap_err();
    assert!(why.contains("core thread has been stuck for 2001 ms"), "{why}");
    assert_eq!(health::alive(&signs(at(20_000), beat, false)), Ok(()));
    assert!(health::alive(&signs(at(20_001), beat, false)).unwrap_err().contains("10 s"));
    assert!(health::ready(&signs(at(10_000), beat, true)).unwrap_err().contains("stop signal"));
    // Before the core thread runs, the process is alive but not ready.
    let starting = HealthInputs { view: None, heartbeat: None, stopping: false, now: at(90_000) };
    assert_eq!(health::alive(&starting), Ok(()));
    assert!(health::ready(&starting).unwrap_err().contains("starting"));

    let mut slow_disk = view(Role::Leader, "leader", at(30_000));
    slow_disk.unsynced_since = Some(at(15_000).time);
    let now = at(30_000);
    let signs =
        HealthInputs { view: Some(&slow_disk), heartbeat: Some(now.time), stopping: false, now };
    assert!(
        health::ready(&signs)
            .unwrap_err()
            .contains("an append has been waiting for fsync for 15 s")
    );
}

#[test]
fn write_that_hangs_is_reported() {
    let mut leader = view(Role::Leader, "leader", at(20_000));
    let waited = |view: &CoreView, saving_ms| {
        health::hanging_write(Some(view), Some(at(saving_ms).time), view.at)
    };
    assert_eq!(waited(&leader, 15_000), None, "a slow disk can save a vote");
    assert_eq!(waited(&leader, 9_000), Some(Duration::from_secs(11)));
    leader.unsynced_since = Some(at(17_000).time);
    assert_eq!(waited(&leader, 20_000), Some(Duration::from_secs(3)));
}

#[test]
fn the_leader_knows_who_may_stop() {
    let mut leader = view(Role::Leader, "leader", at(10_000));
    let may_stop = |view: &CoreView| {
        let all = health::voter_health(view, NodeId(1), view.at).expect("a leader");
        (
            all.iter().map(|it| it.is_safe_to_stop).collect::<Vec<_>>(),
            health::failures_tolerated(&all, &view.node.quorum.other_lists),
        )
    };
    assert_eq!(may_stop(&leader), (vec![true, true, true], 1));
    // The followers commit without the leader's disk, which hangs.
    leader.unsynced_since = Some(at(7_000).time);
    assert_eq!(may_stop(&leader), (vec![true, false, false], 0));
    leader.unsynced_since = None;
    // Voter 3 last fetched too long ago. It can stop, but no other voter can.
    leader.node.quorum.voters[2].last_fetch = Some(at(7_000));
    assert_eq!(may_stop(&leader), (vec![false, false, true], 0));
    // The same holds if the leader's clock was set back by an hour since then.
    leader.at.wall_ms -= 3_600_000;
    assert_eq!(may_stop(&leader), (vec![false, false, true], 0));
    // It fetches, but has been behind for a long time.
    leader.node.quorum.voters[2].last_fetch = Some(at(10_000));
    leader.node.quorum.voters[2].log_end = Some(50);
    leader.node.quorum.voters[2].last_caught_up = Some(at(7_000));
    assert_eq!(may_stop(&leader), (vec![false, false, true], 0));
    // A voter that is behind only for a moment counts as caught up.
    leader.node.quorum.voters[2].last_caught_up = Some(at(9_000));
    assert_eq!(may_stop(&leader), (vec![true, true, true], 1));
    // `controller.quorum.voters` is edited on one node after another. The last leader was elected with the list {1,
    // 4, 5}.
    leader.node.quorum.other_lists = vec![vec![NodeId(1), NodeId(4), NodeId(5)]];
    assert_eq!(may_stop(&leader), (vec![false, false, false], -1));
    leader.node.quorum.other_lists = vec![vec![NodeId(1), NodeId(2), NodeId(5)]];
    assert_eq!(
        may_stop(&leader),
        (vec![false, false, true], 0),
        "1 and 2 are needed for that list"
    );
    let why = health::is_safe_to_stop(&leader, NodeId(2), NodeId(1), leader.at).why;
    assert!(
        why.contains("the list [1, 2, 5] counts as well: 2 of its voters are caught up"),
        "{why}"
    );
    leader.node.quorum.other_lists.clear();
    leader.node.quorum.voters.truncate(1);
    assert_eq!(may_stop(&leader), (vec![false], 0));
    let follower = view(Role::Follower, "follower", at(10_000));
    assert_eq!(health::voter_health(&follower, NodeId(1), at(10_000)), None);
}

/// An HTTP listener with a state that the test controls.
struct TestHttp {
    address: SocketAddr,
    board: Arc<HttpState>,
    views: watch::Sender<Option<Arc<CoreView>>>,
    _published: watch::Sender<PublishedImage>,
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
        let (published, published_seen) =
            watch::channel(PublishedImage { image: Image::empty(), offset: 9 });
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
        let bound = runtime.block_on(http::bind(&listener)).expect("a port");
        let address = bound.address;
        runtime.spawn(http::serve(bound, tls, board.clone(), limits));
        TestHttp { address, board, views, _published: published, runtime }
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
    assert_eq!(status["image_hash"]["offset"], 9);
    let hash = format!("{:016x}", Image::empty().content_hash());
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

/// In a flood, each connection was replaced before its request was read.
#[test]
fn connections_that_arrive_together_all_get_responses() {
    let board = TestHttp::start(HttpLimits::default(), &Dialect::ALL).board;
    // One thread accepts the connections and serves them.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let listener = Listener { name: "HTTP".into(), host: "127.0.0.1".into(), port: 0 };
    let bound = runtime.block_on(http::bind(&listener)).expect("a port");
    let connect = |_| {
        let mut stream = TcpStream::connect(bound.address).expect("the port accepts");
        stream.write_all(b"GET /livez HTTP/1.1\r\nHost: a\r\n\r\n").expect("sent");
        stream.set_read_timeout(Some(DEADLINE)).expect("a timeout");
        stream
    };
    let all: Vec<TcpStream> = (0..4 * HttpLimits::default().connections).map(connect).collect();
    let (over, is_over) = tokio::sync::oneshot::channel::<()>();
    let serving = std::thread::spawn(move || {
        runtime.spawn(http::serve(bound, None, board, HttpLimits::default()));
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
    let http = TestHttp::start_with(tls.map(Arc::new), HttpLimits::default(), &[]);

    let ask = |with_certificate: bool| {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(&trust).unwrap()).unwrap();
        let provider = Arc::new(tokio_rustls::rustls::crypto::ring::default_provider());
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

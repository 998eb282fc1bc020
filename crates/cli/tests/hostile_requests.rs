//! What Kafka's controllers died of, and every request as Kafka writes it with bytes changed, against a
//! running controller: it answers or closes that connection, goes on, and stays small.

use crate::support::{Node, Server};
use quorate_base::Prng;
use quorate_client::{Admin, Connection, Options};
use quorate_protocol::header::encode_request;
use quorate_protocol::messages::add_raft_voter_request::Listener;
use quorate_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use quorate_protocol::messages::fetch_snapshot_request::{PartitionSnapshot, TopicSnapshot};
use quorate_protocol::messages::{
    AddRaftVoterRequest, ApiVersionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    FetchRequest, FetchSnapshotRequest,
};
use quorate_protocol::{AnyRequest, AnyResponse, ApiKey, ErrorCode};
use quorate_testkit::vectors::vectors;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// Long enough for a loaded machine; reached only by a failing test.
const DEADLINE: Duration = Duration::from_secs(60);
/// The maximum total growth of the process that a hostile client may cause.
const GROWTH_BYTES_MAX: u64 = 64 << 20;

fn start(settings: &[&str]) -> (Node, Server) {
    let node = Node::standalone(1);
    let settings: Vec<String> = settings.iter().map(ToString::to_string).collect();
    let server = node.start_with(&settings);
    (node, server)
}

/// Without the pages of the program itself, which are loaded whenever their code first runs.
fn resident_bytes(server: &Server) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).expect("a size");
    line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") * 1024
}

/// It leads, decides and responds.
fn assert_well(server: &mut Server, after: &str) {
    assert!(server.is_running(), "it died of {after}");
    let deadline = Instant::now() + DEADLINE;
    loop {
        let asked = Admin::connect(&server.address()).and_then(|mut it| it.describe_quorum());
        match asked {
            Ok(_) => return,
            // A mutated request may have moved leadership; no other node can take it.
            Err(error) => assert!(Instant::now() < deadline, "after {after}: {error}"),
        }
    }
}

/// Sends a frame, and waits for a response or for the connection to close. Stops waiting after a moment.
fn send(address: &str, frame: &[u8]) -> Option<Vec<u8>> {
    let mut stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(Duration::from_millis(100))).expect("a timeout");
    let mut bytes = i32::try_from(frame.len()).unwrap().to_be_bytes().to_vec();
    bytes.extend_from_slice(frame);
    stream.write_all(&bytes).ok()?;
    let mut prefix = [0; 4];
    stream.read_exact(&mut prefix).ok()?;
    let mut answer = vec![0; usize::try_from(i32::from_be_bytes(prefix)).ok()?];
    stream.read_exact(&mut answer).ok()?;
    Some(answer)
}

/// CVE-2026-83525: an exception in the handler of FetchSnapshot ended Kafka's process.
#[test]
fn a_snapshot_of_no_topic_or_of_two_is_refused() {
    let (_node, mut server) = start(&[]);
    let topic = |name: &str, partitions: usize| TopicSnapshot {
        name: name.into(),
        partitions: vec![PartitionSnapshot::default(); partitions],
        ..Default::default()
    };
    let metadata = "__cluster_metadata";
    let shapes: Vec<Vec<TopicSnapshot>> = vec![
        vec![],
        vec![topic(metadata, 0)],
        vec![topic(metadata, 2)],
        vec![topic(metadata, 1), topic(metadata, 1)],
        vec![topic("other", 1)],
    ];
    for topics in shapes {
        let request = FetchSnapshotRequest { topics: topics.clone(), ..Default::default() };
        let mut connection = Connection::connect(&server.address(), Options::default()).unwrap();
        let answer = connection.send(&AnyRequest::FetchSnapshot(request));
        let Ok(AnyResponse::FetchSnapshot(answer)) = answer else { panic!("{answer:?}") };
        let codes = AnyResponse::FetchSnapshot(answer).error_codes();
        assert!(codes.iter().any(|code| *code != 0), "{topics:?}: {codes:?}");
        assert_well(&mut server, "an odd FetchSnapshot");
    }
}

/// CVE-2026-111108 and CVE-2026-111115: lengths of arrays and numbers of tagged fields were trusted, and memory was
/// allocated for them.
#[test]
fn promised_elements_cost_nothing() {
    let (_node, mut server) = start(&[]);
    let before = resident_bytes(&server);
    let header = |api: ApiKey, version: i16| {
        let mut bytes = api.id().to_be_bytes().to_vec();
        bytes.extend(version.to_be_bytes());
        bytes.extend([0, 0, 0, 1, 0xff, 0xff]);
        bytes
    };
    // As unsigned varint: more than two billion.
    let huge = [0xff, 0xff, 0xff, 0xff, 0x07];
    let mut tagged_header = header(ApiKey::CreateTopics, 7);
    tagged_header.extend(huge);
    let mut compact_array = header(ApiKey::CreateTopics, 7);
    compact_array.push(0);
    compact_array.extend(huge);
    let mut plain_array = header(ApiKey::CreateTopics, 4);
    plain_array.extend(i32::MAX.to_be_bytes());
    let empty = AnyRequest::CreateTopics(CreateTopicsRequest::default());
    let mut tagged_body = encode_request(&empty, 7, 1, None).unwrap().to_vec();
    assert_eq!(tagged_body.pop(), Some(0), "the number of tagged fields");
    tagged_body.extend(huge);
    for frame in [tagged_header, compact_array, plain_array, tagged_body] {
        // Many at once, each with a megabyte after it.
        let long = [frame.as_slice(), &vec![0; 1 << 20]].concat();
        for frame in [&frame, &long] {
            for _ in 0..20 {
                assert_eq!(send(&server.address(), frame), None, "it was believed");
            }
        }
    }
    assert_well(&mut server, "promised elements");
    let grown = resident_bytes(&server).saturating_sub(before);
    assert!(grown < GROWTH_BYTES_MAX, "grown by {grown} bytes");
}

/// Two huge pages were a fifth of an idle controller's memory.
#[test]
fn idle_controller_has_no_huge_pages() {
    let (_node, mut server) = start(&[]);
    assert_well(&mut server, "its start");
    let read = |path: &str| std::fs::read_to_string(path).expect("readable");
    let memory = read(&format!("/proc/{}/smaps_rollup", server.pid()));
    let huge = memory.lines().find_map(|line| line.strip_prefix("AnonHugePages:")).expect("a size");
    let huge_kb: u64 = huge.trim().trim_end_matches(" kB").parse().expect("a number");
    // If every process gets huge pages, it has some before it can refuse them.
    let setting = read("/sys/kernel/mm/transparent_hugepage/enabled");
    let allowed_kb = if setting.contains("[always]") { 4096 } else { 0 };
    assert!(huge_kb <= allowed_kb, "{huge_kb} kB");
}

#[test]
fn silent_connections_take_little_memory() {
    const CONNECTIONS: usize = 800;
    // Each took 15 KB.
    const BYTES_OF_EACH: u64 = 6_000;
    let (_node, mut server) = start(&[]);
    assert_well(&mut server, "its start");
    let before = resident_bytes(&server);
    let connect = |_| TcpStream::connect(server.address()).expect("it listens");
    let silent: Vec<TcpStream> = (0..CONNECTIONS).map(connect).collect();
    assert_well(&mut server, "silent connections");
    let grown = resident_bytes(&server).saturating_sub(before);
    assert!(grown < CONNECTIONS as u64 * BYTES_OF_EACH, "grown by {grown} bytes");
    drop(silent);
}

#[test]
fn connections_that_wait_for_their_next_request_take_little_memory() {
    const CONNECTIONS: usize = 800;
    // Each took 16 KB.
    const BYTES_OF_EACH: u64 = 8_000;
    let (_node, mut server) = start(&[]);
    assert_well(&mut server, "its start");
    let before = resident_bytes(&server);
    let connect = |_| Connection::connect(&server.address(), Options::default());
    let all: Vec<Connection> =
        (0..CONNECTIONS).map(|it| connect(it).expect("it responds")).collect();
    let grown = resident_bytes(&server).saturating_sub(before);
    assert!(grown < CONNECTIONS as u64 * BYTES_OF_EACH, "grown by {grown} bytes");
    drop(all);
}

/// CVE-2018-1288: a client that says that it is a replica. A client without permission to act for the cluster cannot
/// read the log.
#[test]
fn the_log_is_not_for_everybody() {
    let (_node, server) = start(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:somebody-else",
    ]);
    for replica_id in [-1, 1, 7] {
        let mut request = FetchRequest { max_wait_ms: 0, max_bytes: 1 << 20, ..Default::default() };
        request.replica_state.replica_id = replica_id;
        let partition = FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
        let topic_id = quorate_base::Uuid::METADATA_TOPIC;
        let partitions = vec![partition];
        request.topics.push(FetchTopic { topic_id, partitions, ..Default::default() });
        let mut connection = Connection::connect(&server.address(), Options::default()).unwrap();
        let answer = connection.send(&AnyRequest::Fetch(request));
        let Ok(AnyResponse::Fetch(answer)) = answer else { panic!("{answer:?}") };
        assert_eq!(answer.error_code, ErrorCode::ClusterAuthorizationFailed.code());
        assert!(answer.responses.is_empty(), "{answer:?}");
    }
}

/// Each request that controllers serve, in each version, as Kafka's own code wrote it, whole and changed.
#[test]
fn every_request_in_every_version_with_bytes_changed_harms_nobody() {
    let (_node, mut server) = start(&[]);
    let before = resident_bytes(&server);
    let mut prng = Prng::new(20_261_123);
    let (mut sent, mut answered) = (0, 0);
    for vector in vectors() {
        let Some(name) = vector.info.name.strip_suffix("Request") else { continue };
        let Some(api) = ApiKey::all().find(|it| it.name() == name) else { continue };
        if !api.is_on_controller_listener() || !api.versions().contains(&vector.version) {
            continue;
        }
        let mut whole = api.id().to_be_bytes().to_vec();
        whole.extend(vector.version.to_be_bytes());
        whole.extend([0, 0, 0, 7, 0xff, 0xff]);
        if api.is_flexible(vector.version) {
            whole.push(0);
        }
        let body = whole.len();
        whole.extend_from_slice(&vector.bytes);
        for round in 0..6 {
            let mut frame = whole.clone();
            if round > 0 && frame.len() > body {
                for _ in 0..=prng.below(3) {
                    let at = body + prng.below((frame.len() - body) as u64) as usize;
                    frame[at] = match prng.below(4) {
                        0 => 0,
                        1 => 0xff,
                        2 => 0x7f,
                        _ => prng.below(256) as u8,
                    };
                }
                if prng.below(4) == 0 {
                    frame.truncate(body + prng.below((frame.len() - body) as u64) as usize);
                }
            }
            answered += usize::from(send(&server.address(), &frame).is_some());
            sent += 1;
            assert!(server.is_running(), "it died of {api} version {}: {frame:?}", vector.version);
        }
    }
    println!("{answered} of {sent} were answered");
    assert!(sent > 300 && answered > sent / 4, "{answered} of {sent} were answered");
    assert_well(&mut server, "changed requests");
    let versions = AnyRequest::ApiVersions(ApiVersionsRequest::default());
    let frame = encode_request(&versions, 3, 7, None).unwrap();
    assert!(send(&server.address(), &frame).is_some());
    let grown = resident_bytes(&server).saturating_sub(before);
    assert!(grown < GROWTH_BYTES_MAX, "grown by {grown} bytes");
    server.signal("TERM");
    let (exit_code, log) = server.end();
    assert_eq!(exit_code, Some(0), "{log}");
    assert!(!log.contains("panicked"), "{log}");
}

/// The leader calls each address. It once kept a connection to each, until it could not save its vote.
#[test]
fn addresses_in_requests_do_not_use_up_open_files() {
    let (_node, mut server) = start(&[]);
    let address = server.await_active();
    let open_files =
        |server: &Server| std::fs::read_dir(format!("/proc/{}/fd", server.pid())).unwrap().count();
    let mut connection = Connection::connect(&address, Options::default()).unwrap();
    let before = open_files(&server);
    // It accepts no connection, so each call waits.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    for (port, timeout_ms) in [(server.port(), 10_000), (silent.local_addr().unwrap().port(), 0)] {
        for turn in 0..200 {
            let host = format!("127.{}.{}.1", "0".repeat(1 + turn % 15), "0".repeat(1 + turn / 15));
            let listener = Listener {
                name: "CONTROLLER".into(),
                host: host.into(),
                port,
                ..Default::default()
            };
            let request = AddRaftVoterRequest {
                timeout_ms,
                cluster_id: None,
                voter_id: 2,
                voter_directory_id: quorate_base::Uuid::from_u128(1 << 100),
                listeners: vec![listener],
                ..Default::default()
            };
            assert_ne!(connection.send(&request.into()).unwrap().error_codes(), [0]);
        }
        // Each idle connection to itself counts twice.
        let more = open_files(&server) - before;
        assert!((10..150).contains(&more), "{more} more open files");
    }
    assert_well(&mut server, "400 addresses");
}

/// Each of these small requests once took 220 KB until its turn came, and its response as much again. None of that was counted.
#[test]
fn waiting_requests_with_many_names_take_limited_memory() {
    let (_node, mut server) = start(&["queued.max.request.bytes=8388608"]);
    let address = server.await_active();
    let before = resident_bytes(&server);
    let names = vec![quorate_protocol::KStr::default(); 1_900];
    let request =
        DeleteTopicsRequest { topic_names: names, timeout_ms: 60_000, ..Default::default() };
    let frame = encode_request(&request.into(), 5, 1, None).unwrap();
    let frame = [&i32::try_from(frame.len()).unwrap().to_be_bytes(), &frame[..]].concat();
    let mut clients: Vec<TcpStream> =
        (0..800).map(|_| TcpStream::connect(&address).unwrap()).collect();
    clients.iter_mut().for_each(|it| it.write_all(&frame).unwrap());
    let mut most = 0;
    for mut client in clients {
        client.set_read_timeout(Some(DEADLINE)).unwrap();
        // It gets a response, or is disconnected.
        let _ = client.read(&mut [0]);
        most = most.max(resident_bytes(&server));
    }
    assert!(most < before + GROWTH_BYTES_MAX, "{before} bytes grew to {most}");
    assert_well(&mut server, "800 requests");
}

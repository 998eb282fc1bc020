//! `quorate server` as its operator sees it: the line, the exit codes, what it refuses.

use crate::support::{Node, Server, quorate, quorate_limited};
use quorate_protocol::header::{decode_response, encode_request};
use quorate_protocol::messages::create_topics_request::CreatableTopic;
use quorate_protocol::messages::{CreateTopicsRequest, DescribeClusterRequest};
use quorate_protocol::{AnyRequest, AnyResponse};
use quorate_testkit::requests::api_versions;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, Instant};

/// Sends one request to a running server.
fn ask(server: &Server, request: &AnyRequest, version: i16) -> AnyResponse {
    let mut stream = TcpStream::connect(("127.0.0.1", server.port())).expect("the port accepts");
    stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    let frame = encode_request(request, version, 1, Some("test".into())).unwrap();
    stream.write_all(&i32::try_from(frame.len()).unwrap().to_be_bytes()).unwrap();
    stream.write_all(&frame).unwrap();
    let mut prefix = [0; 4];
    stream.read_exact(&mut prefix).expect("an answer");
    let mut answer = vec![0; usize::try_from(i32::from_be_bytes(prefix)).unwrap()];
    stream.read_exact(&mut answer).unwrap();
    decode_response(request.api_key(), version, answer.into()).expect("a readable answer").1
}

fn cluster_id(server: &Server) -> String {
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        let request = DescribeClusterRequest { endpoint_type: 2, ..Default::default() };
        match ask(server, &AnyRequest::DescribeCluster(request), 1) {
            AnyResponse::DescribeCluster(it) if it.error_code == 0 => {
                return it.cluster_id.to_string();
            }
            // A leader is elected a moment before its first records are committed, and knows its level
            // only then.
            AnyResponse::DescribeCluster(it) => assert!(Instant::now() < deadline, "{it:?}"),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_server_says_one_line_answers_and_ends_cleanly() {
    let node = Node::standalone(1);
    for (signal, epoch) in [("TERM", 1), ("INT", 2)] {
        let server = node.start();
        let line = format!("role leader, epoch {epoch}\n");
        assert!(server.ready.ends_with(&line), "{}", server.ready);
        assert_eq!(cluster_id(&server), "cluster-A");
        server.signal(signal);
        let (exit_code, log) = server.end();
        assert_eq!(exit_code, Some(0), "{log}");
    }
}

/// Standard error is a pipe here, and nobody reads it before the end.
#[test]
fn a_blocked_standard_error_stops_nothing() {
    let node = Node::standalone(1);
    let server = node.start_with(&["quorate.log.level=debug".to_owned()]);
    // Each connection is a line of the log. A pipe holds 64 KiB.
    for _ in 0..2000 {
        let mut stream = TcpStream::connect(("127.0.0.1", server.port())).expect("it accepts");
        stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        assert_eq!(stream.read(&mut [0; 1]).expect("it closes, too"), 0);
    }
    for _ in 0..20 {
        assert_eq!(cluster_id(&server), "cluster-A");
    }
    server.signal("TERM");
    let (exit_code, log) = server.end();
    assert_eq!(exit_code, Some(0));
    assert!(log.len() > 60_000, "the pipe was never full: {} bytes", log.len());
}

#[test]
fn a_server_killed_at_any_point_starts_again() {
    let node = Node::standalone(1);
    for epoch in 1..4 {
        let server = node.start();
        assert!(server.ready.ends_with(&format!("epoch {epoch}\n")), "{}", server.ready);
        server.signal("KILL");
        assert_eq!(server.end().0, None);
    }
}

#[test]
fn a_second_process_on_the_directory_is_refused_and_the_first_goes_on() {
    let node = Node::standalone(1);
    let mut first = node.start();
    let args = node.server_args();
    let second = quorate(&args.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(second.exit_code, 3, "{second:?}");
    let pid = first.pid().to_string();
    assert!(second.err.contains("locked") && second.err.contains(&pid), "{second:?}");
    assert!(first.is_running());
    assert_eq!(cluster_id(&first), "cluster-A");
}

#[test]
fn wrong_directories_and_settings_stop_the_start() {
    let node = Node::standalone(1);
    let file = node.file();
    let unformatted = node.dir().with_file_name("empty");
    std::fs::create_dir(&unformatted).unwrap();
    let elsewhere = format!("log.dirs={}", unformatted.display());
    for (settings, hint) in [
        ("node.id=2", "belongs to node 1"),
        (elsewhere.as_str(), "is not formatted"),
        ("process.roles=broker", "process.roles"),
        ("listeners=CONTROLLER", "NAME://host:port"),
        ("controller.quorum.fetch.timeout.ms=soon", "whole number"),
    ] {
        let answer = quorate(&["server", &file, "--override", settings]);
        assert_eq!(answer.exit_code, 2, "{settings}: {answer:?}");
        assert!(answer.err.contains(hint), "{settings}: {answer:?}");
    }
    for usage in [&["server"][..], &["server", &file, "--nonsense"], &["nonsense"], &[]] {
        assert_eq!(quorate(usage).exit_code, 2, "{usage:?}");
    }
}

#[test]
fn static_voter_begins_no_quorum_in_its_other_directory() {
    let node = Node::fixed(1);
    let (file, real) = (node.file(), node.dir().with_file_name("metadata"));
    let without = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, format!("{without}\nmetadata.log.dir={}\n", real.display())).unwrap();
    let node = node.formatted(&[]);
    let server = node.start();
    server.await_active();
    drop(server);
    std::fs::write(&file, without).unwrap();
    quorate(&["server", &file, "--override", "listeners=CONTROLLER://127.0.0.1:0"])
        .assert_err(2, &format!("has kept that in {}", real.display()));
}

#[test]
fn other_directory_shows_that_the_node_had_a_log() {
    let node = Node::fixed(1);
    let (file, real) = (node.file(), node.dir().with_file_name("metadata"));
    let without = std::fs::read_to_string(&file).unwrap();
    let name = |dir: &std::path::Path| {
        std::fs::write(&file, format!("{without}\nmetadata.log.dir={}\n", dir.display())).unwrap()
    };
    name(&real);
    let node = node.formatted(&[]);
    node.start().await_active();
    let format =
        || quorate(&["storage", "format", "-t", "cluster-A", "-c", &file, "--ignore-formatted"]);
    let kept = format!("has kept that in {}", real.display());
    let other = node.dir().display().to_string();
    quorate(&["fsck", &other]).assert_err(1, "has kept its metadata log in");
    assert_eq!(quorate(&["fsck", &other, &real.display().to_string()]).exit_code, 0);
    name(&real.with_extension("typo"));
    format().assert_err(2, &kept);
    name(&real);
    std::fs::rename(&real, real.with_extension("unmounted")).unwrap();
    format().assert_err(2, &kept);
    format().assert_err(2, "here, with meta.properties");
    std::fs::remove_file(node.dir().join("quorate.log-elsewhere")).unwrap();
    assert_eq!(format().exit_code, 0);
}

#[test]
fn two_directories_of_different_clusters_are_refused() {
    let (one, two) = (Node::standalone(1), Node::dynamic(1));
    let file = two.file();
    assert_eq!(quorate(&["storage", "format", "-t", "cluster-B", "-c", &file, "-s"]).exit_code, 0);
    // A second metadata log would be refused before the cluster ids are compared.
    std::fs::remove_dir_all(two.dir().join("__cluster_metadata-0")).unwrap();
    let both = format!("log.dirs={},{}", one.dir().display(), two.dir().display());
    let answer = quorate(&["server", &one.file(), "--override", &both]);
    assert_eq!(answer.exit_code, 2, "{answer:?}");
    assert!(answer.err.contains("cluster-A") && answer.err.contains("cluster-B"), "{answer:?}");
}

#[test]
fn a_taken_port_is_named() {
    let node = Node::standalone(1);
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let listen = format!("listeners=CONTROLLER://{}", taken.local_addr().unwrap());
    let answer = quorate(&["server", &node.file(), "--override", &listen]);
    answer.assert_err(1, "cannot listen on CONTROLLER://127.0.0.1:");
}

#[test]
fn a_corrupt_log_is_refused_and_not_touched() {
    let node = Node::standalone(1);
    let server = node.start();
    server.signal("TERM");
    assert_eq!(server.end().0, Some(0));
    let log = node.dir().join("__cluster_metadata-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&log).unwrap();
    bytes[100] ^= 0x40;
    std::fs::write(&log, &bytes).unwrap();
    let args = node.server_args();
    let answer = quorate(&args.iter().map(String::as_str).collect::<Vec<_>>());
    answer.assert_err(3, "is corrupt at byte");
    assert_eq!(std::fs::read(&log).unwrap(), bytes);
}

#[test]
fn what_was_acknowledged_survives_a_kill() {
    let node = Node::standalone(1);
    let server = node.start();
    // Without brokers a topic cannot be created; that response, too, comes from the whole path.
    let mut create = CreateTopicsRequest { timeout_ms: 10_000, ..Default::default() };
    create.topics.push(CreatableTopic {
        name: "t".into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    });
    let AnyResponse::CreateTopics(answer) = ask(&server, &AnyRequest::CreateTopics(create), 7)
    else {
        panic!("another kind of answer")
    };
    assert_eq!(answer.topics[0].error_code, 38, "{answer:?}");
    let AnyResponse::ApiVersions(before) = ask(&server, &api_versions(), 4) else { panic!() };
    server.signal("KILL");
    drop(server);
    let server = node.start();
    let AnyResponse::ApiVersions(after) = ask(&server, &api_versions(), 4) else { panic!() };
    assert_eq!(before.finalized_features, after.finalized_features);
    assert!(!after.finalized_features.is_empty());
}

/// A file size limit stands in for a full disk: either way the write fails.
#[test]
fn a_log_that_cannot_grow_stops_the_server_and_loses_nothing() {
    let node = Node::standalone(1);
    let server = node.start();
    server.signal("TERM");
    assert_eq!(server.end().0, Some(0));
    // No-op records every ten milliseconds fill what is left under the limit.
    let mut args = node.server_args();
    args.extend(["--override".to_owned(), "metadata.max.idle.interval.ms=10".to_owned()]);
    let answer = quorate_limited(4, &args);
    answer.assert_err(1, "the metadata log cannot be written");
    let server = node.start();
    assert_eq!(cluster_id(&server), "cluster-A");
}

#[test]
fn leftover_migration_flag_stops_only_a_new_quorum() {
    let flag = "zookeeper.metadata.migration.enable=true";
    let node = Node::standalone(1);
    let mut args = node.server_args();
    args.extend(["--override".to_owned(), flag.to_owned()]);
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    quorate(&args).assert_err(2, "zookeeper.connect: missing");
    for settings in [vec![], vec![flag.to_owned()]] {
        let server = node.start_with(&settings);
        assert_eq!(cluster_id(&server), "cluster-A");
        server.signal("TERM");
        let (exit_code, log) = server.end();
        let has_warning = log.contains("so this node ignores the setting");
        assert_eq!((exit_code, has_warning), (Some(0), !settings.is_empty()), "{log}");
    }
}

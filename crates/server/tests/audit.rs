//! The audit log, with clients that leave before their response.

use crate::support::{TestEdge, limits};
use quorate_base::NodeId;
use quorate_config::AuditConfig;
use quorate_protocol::messages::create_topics_request::CreatableTopic;
use quorate_protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerHeartbeatRequest, BrokerHeartbeatResponse,
    CreateTopicsRequest,
};
use quorate_protocol::{AnyRequest, AnyResponse, ApiKey};
use quorate_server::audit::Audit;
use quorate_server::audit::file::audit_files;
use quorate_server::net::members::Addresses;
use quorate_server::net::security::Security;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

fn start(dir: &Path) -> TestEdge {
    let config = AuditConfig {
        enabled: true,
        dir: None,
        file_bytes: 1 << 20,
        file_age: Duration::from_secs(3600),
        total_bytes: 1 << 22,
        min_free_bytes: 0,
        routine: true,
    };
    let audit = Audit::start(&config, NodeId(1), dir, true, Arc::default()).expect("a thread");
    let mut limits = limits();
    limits.queued_max_bytes = 16 << 20;
    TestEdge::start_audited(limits, Security::none(), Addresses::new(), audit)
}

#[test]
fn change_of_a_broker_that_has_left_is_logged() {
    let dir = tempfile::tempdir().unwrap();
    let edge = start(dir.path());
    let all: [(&str, AnyRequest, AnyResponse); 2] = [
        (
            "BrokerHeartbeat",
            BrokerHeartbeatRequest::default().into(),
            BrokerHeartbeatResponse::default().into(),
        ),
        (
            "AlterPartition",
            AlterPartitionRequest::default().into(),
            AlterPartitionResponse::default().into(),
        ),
    ];
    for ((api, request, response), version) in all.into_iter().zip([1, 3]) {
        let mut client = edge.client();
        client.send(&request, version, 1);
        edge.wait_until("the request is decided", || edge.parked() == 1);
        drop(client);
        edge.wait_until("the connection is gone", || edge.open_connections() == 0);
        edge.commit_parked(&response);
        edge.wait_until("the change is logged", || {
            let files = audit_files(dir.path()).unwrap();
            files.iter().any(|it| std::fs::read_to_string(it).unwrap().contains(api))
        });
    }
}

/// A late heartbeat would unfence a dead broker.
#[test]
fn waiting_heartbeat_of_a_broker_that_has_left_is_not_decided() {
    let dir = tempfile::tempdir().unwrap();
    let edge = start(dir.path());
    let (busy, mut other) = edge.hold_core();
    let mut broker = edge.client();
    broker.send(&BrokerHeartbeatRequest::default().into(), 1, 1);
    edge.wait_until("the heartbeat waits", || edge.waiting_requests() == 2);
    drop(broker);
    edge.wait_until("the connection is gone", || edge.open_connections() == 1);
    drop(busy);
    other.receive(ApiKey::Vote, 2);
    edge.wait_until("nothing waits", || edge.waiting_requests() == 0);
    assert_eq!(edge.parked(), 0);
}

#[test]
fn summary_of_a_small_request_counts_with_it() {
    let dir = tempfile::tempdir().unwrap();
    let edge = start(dir.path());
    let (_busy, _first) = edge.hold_core();
    let name = "\u{1}".repeat(5_000).into();
    let topics = vec![CreatableTopic { name, ..Default::default() }];
    let mut client = edge.client();
    client.send(&CreateTopicsRequest { topics, ..Default::default() }.into(), 7, 1);
    edge.wait_until("it waits for the core", || edge.waiting_requests() == 2);
    assert!(edge.parsed_bytes() > 35_000, "{}", edge.parsed_bytes());
}

/// The largest request that can be parsed leaves no memory for its summary in the audit log.
#[test]
fn forwarded_request_at_the_limit_of_the_memory_gets_a_response() {
    let dir = tempfile::tempdir().unwrap();
    let edge = start(dir.path());
    let mut broker = edge.client();
    let named = CreatableTopic { name: "x".repeat(30_000).into(), ..Default::default() };
    let (mut fits, mut too_many) = (1, 80_000);
    while too_many - fits > 10 {
        let count = usize::midpoint(fits, too_many);
        let mut topics = vec![named.clone(); 3];
        topics.resize(count, CreatableTopic::default());
        let request = CreateTopicsRequest { topics, ..Default::default() }.into();
        broker.send(&crate::listener::envelope(&request, 7), 0, 1);
        match broker.receive(ApiKey::Envelope, 0).1.error_codes()[0] {
            0 => fits = count,
            _ => too_many = count,
        }
    }
    assert!(fits > 1 && too_many < 80_000, "the limit is between {fits} and {too_many}");
}

//! `quorate explain` over a running quorum and over its directory: the same answers, with who asked where an
//! audit is.

use crate::support::{Answer, Node, quorate, register};
use quorate_base::NodeId;
use quorate_client::{Admin, NewTopic};
use quorate_protocol::AnyRequest;
use quorate_protocol::messages::AlterPartitionReassignmentsRequest;
use quorate_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use quorate_testkit::SimulatedBroker;
use serde_json::Value;

fn reassign(admin: &mut Admin, replicas: &[NodeId]) {
    let partition = ReassignablePartition {
        partition_index: 0,
        replicas: Some(NodeId::numbers(replicas)),
        ..Default::default()
    };
    let partitions = vec![partition];
    let topic = ReassignableTopic { name: "orders".into(), partitions, ..Default::default() };
    let request = AlterPartitionReassignmentsRequest {
        topics: vec![topic],
        timeout_ms: 30_000,
        ..Default::default()
    };
    let answer = admin.connection().send(&AnyRequest::AlterPartitionReassignments(request));
    let answer = answer.expect("an answer");
    assert!(answer.error_codes().iter().all(|code| *code == 0), "{answer:?}");
}

#[test]
fn a_quorum_and_its_directory_tell_why_another_leads_and_what_a_move_waits_for() {
    let node = Node::standalone(1);
    // No broker sends another heartbeat in this test.
    let settings =
        ["broker.session.timeout.ms=600000", "quorate.audit.min.free.bytes=0"].map(str::to_owned);
    let server = node.start_with(&settings);
    let address = server.address();
    let dir = node.dir().display().to_string();
    // It leads before it can register anybody.
    server.await_active();

    let mut brokers: Vec<SimulatedBroker> =
        [11, 12, 13].into_iter().map(|id| register(&address, id)).collect();
    for broker in &mut brokers[..2] {
        broker.heartbeat().expect("unfenced");
    }
    let mut admin = Admin::connect(&address).expect("a connection");
    let topic = NewTopic::new("orders", 2, 2);
    admin.create_topic(topic).expect("created");
    // Both may lead at first: the one that does leaves.
    let both = |words: &[&str]| -> [Answer; 2] {
        let ask = |source: [&str; 2]| quorate(&[&["explain"], &source[..], words].concat());
        [ask(["--bootstrap", &address]), ask(["--dir", &dir])]
    };
    let leader = |answer: &Answer| {
        let value: Value = serde_json::from_str(&answer.out).expect("JSON");
        value["partitions"][0]["leader"].as_i64().expect("a leader")
    };
    let [before, _] = both(&["topic", "orders", "--json"]);
    assert!(before.out.contains("\"led by its preferred leader"), "{before:?}");
    let gone = leader(&before);
    let leaving = brokers.iter_mut().zip([11, 12]).find(|(_, id)| *id == gone).expect("known").0;
    leaving.want_shutdown().expect("heard");
    for answer in both(&["topic", "orders", "partition", "0"]) {
        assert_eq!(answer.exit_code, 0, "{answer:?}");
        assert!(answer.out.contains(&format!(": broker {gone} shut down")), "{answer:?}");
    }

    // It was the other replica of the partition that it did not lead.
    for answer in both(&["topic", "orders"]) {
        let beside = format!("; {gone} is not in sync since ");
        assert!(answer.out.contains(&beside), "{answer:?}");
        assert_eq!(answer.out.matches("shut down").count(), 2, "once for each: {answer:?}");
    }

    let stays = 23 - i32::try_from(gone).expect("an id");
    reassign(&mut admin, &[stays, 13].map(NodeId));
    for answer in both(&["reassignments"]) {
        assert!(answer.out.contains("broker 13, which is fenced since"), "{answer:?}");
        assert!(answer.out.contains("1 will not end by waiting"), "{answer:?}");
    }
    let [_, with_audit] = both(&["topic", "orders", "partition", "0"]);
    let asked = "a reassignment began (AlterPartitionReassignments by User:ANONYMOUS";
    assert!(with_audit.out.contains(asked), "{with_audit:?}");

    admin.delete_topic("orders").expect("deleted");
    for answer in both(&["reassignments"]) {
        assert!(answer.out.contains("nothing is being reassigned"), "{answer:?}");
    }
    for answer in both(&["topic", "orders"]) {
        answer.assert_err(1, "there is no topic orders");
    }
}

#[test]
fn move_without_a_leader_must_not_be_cancelled() {
    let node = Node::dynamic(1);
    let format = ["--standalone", "--release-version", "3.9"];
    let settings = ["broker.session.timeout.ms=600000"];
    let it = crate::support::running::start(node, &format, quorate_testkit::free_port(), &settings);
    it.await_ready();
    let [mut old, _new] = [11, 12].map(|id| it.broker(id, 1));
    it.create("t", &[11]);
    it.reassign("t", &[12]);
    let warns =
        || quorate(&["explain", "-b", &it.address, "reassignments"]).out.contains("Do not cancel");
    assert!(!warns());
    old.want_shutdown().expect("heard");
    assert!(warns());
}

#[test]
fn what_cannot_be_explained_is_said() {
    for (args, why) in [
        (&["explain"][..], "<QUESTION>"),
        (&["explain", "orders"], "cannot explain orders"),
        (&["explain", "topic", "orders"], "one of --bootstrap and --dir"),
        (&["explain", "--dir", "/nowhere", "reassignments"], "/nowhere is not there"),
    ] {
        let answer = quorate(args);
        assert_eq!(answer.exit_code, 2, "{answer:?}");
        assert!(answer.err.contains(why), "{answer:?}");
    }
}

#[test]
fn min_insync_replicas_of_the_leader_is_used_and_named() {
    let leader = crate::support::running::alone(&[
        "broker.session.timeout.ms=600000",
        "min.insync.replicas=2",
    ]);
    let _brokers = (leader.broker(11, 1), register(&leader.address, 12));
    leader.create("orders", &[11, 12]);
    let answer = quorate(&["explain", "-b", &leader.address, "partitions"]);
    answer.assert_out(0, "below min.insync.replicas");
    answer.assert_err(0, "note: this assumes min.insync.replicas=2");
}

#[test]
fn unclean_elections_of_the_leaders_file_count() {
    let leader = crate::support::running::alone(&[
        "broker.session.timeout.ms=600000",
        "unclean.leader.election.enable=true",
    ]);
    let (mut first, _second) = (leader.broker(11, 1), register(&leader.address, 12));
    leader.create("orders", &[11, 12]);
    first.want_fence().unwrap();
    let answer = quorate(&["explain", "-b", &leader.address, "orders-0"]);
    answer.assert_out(0, "unclean.leader.election.enable is true");
    let (node, _) = leader.stop();
    let answer = quorate(&["explain", "--dir", node.dir().to_str().unwrap(), "orders-0"]);
    answer.assert_err(0, "this assumes unclean.leader.election.enable=false");
    std::fs::write(
        node.file(),
        "process.roles=broker,controller\nunclean.leader.election.enable=true",
    )
    .unwrap();
    let answer = quorate(&[
        "explain",
        "--dir",
        node.dir().to_str().unwrap(),
        "--config",
        &node.file(),
        "orders-0",
    ]);
    answer.assert_out(0, "unclean.leader.election.enable is true");
}

#[test]
fn directory_next_to_an_address_is_said_to_be_unread() {
    let leader =
        crate::support::running::alone(&["metadata.log.max.record.bytes.between.snapshots=100"]);
    let dir = leader.node.dir().display().to_string();
    let explain = || quorate(&["explain", "-b", &leader.address, "--dir", &dir, "partitions"]).err;
    crate::support::wait_for("it reads a snapshot", || {
        explain().contains("leave out --bootstrap").then_some(())
    });
    quorate(&["history", "-b", &leader.address, &dir]).assert_err(0, "Leave out the address");
}

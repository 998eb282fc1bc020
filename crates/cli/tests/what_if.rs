//! `quorate what-if` over a running controller with a broker.

use crate::support::running::alone;
use crate::support::three::{Controller, three_with};
use crate::support::{Node, Server, active_broker, decides, quorate, wait_for};
use quorate_client::{Admin, NewTopic};

/// Starts a controller with broker 11, which has the only replica of `orders`. Its session outlasts the test.
fn start_with_topic(node: &Node) -> Server {
    let server = node.start_with(&["broker.session.timeout.ms=600000".to_owned()]);
    let address = server.await_active();
    active_broker(&address);
    let topic = NewTopic::new("orders", 1, 1);
    Admin::connect(&address).expect("a connection").create_topic(topic).expect("created");
    server
}

/// Brokers read the metadata as observers of the quorum do, but stopping a broker has consequences.
#[test]
fn stopping_a_node_is_judged_by_what_it_is() {
    let node = Node::standalone(1);
    let server = start_with_topic(&node);
    let address = server.address();

    let ask = |question: &[&str]| quorate(&[&["what-if", "-b", &address], question].concat());
    let stop = ask(&["--stop", "11"]);
    stop.assert_out(1, "1 partition(s) offline: no leader is left: orders-0");
    assert!(!stop.out.contains("the quorum does not notice"), "{stop:?}");
    let stop = ask(&["--stop", "1"]);
    stop.assert_out(1, "THE QUORUM LOSES ITS MAJORITY");
    for (question, hint) in [
        (&["--stop-controller", "11"][..], "node 11 is a broker, not a controller"),
        (&["--stop", "7"], "no node has the id 7; the brokers are [11], the controllers {1}"),
        (&["--stop-controller", "1", "--list"], "--list has no effect"),
    ] {
        let answer = ask(question);
        assert_eq!(answer.exit_code, 2, "{question:?}: {answer:?}");
        assert!(answer.err.contains(hint), "{question:?}: {answer:?}");
    }
}

/// The topic that would go offline is after the damage.
#[test]
fn damaged_directory_gets_no_answer() {
    let node = Node::standalone(1);
    let server = start_with_topic(&node);
    server.signal("TERM");
    server.end();
    let ask = || quorate(&["what-if", "--dir", &node.dir().display().to_string(), "--stop", "11"]);
    ask().assert_out(1, "orders-0");
    let segment = node.dir().join("__cluster_metadata-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&segment).expect("a log");
    let name = bytes.windows(6).position(|it| it == b"orders").expect("the topic");
    bytes[name] ^= 1;
    std::fs::write(&segment, bytes).expect("written");
    ask().assert_err(1, "the answer would ignore later changes");
}

/// Brokers of an older release may still want to join.
#[test]
fn controller_that_observes_is_no_reason_to_raise_the_level() {
    let leader = alone(&[]);
    let _observer = leader.observer(2);
    leader.status_with("observer");
    let answer = quorate(&["quorum", "status", "-b", &leader.address]);
    assert!(answer.exit_code == 0 && !answer.err.contains("To raise it"), "{answer:?}");
}

/// Without eligible leader replicas, the metadata has no default for all brokers.
#[test]
fn min_insync_replicas_may_be_in_a_brokers_file() {
    let leader = alone(&["broker.session.timeout.ms=600000"]);
    let brokers = [11, 12].map(|id| leader.broker(id, 1));
    brokers.iter().for_each(|it| it.keep_fetching(1).unwrap());
    leader.create("orders", &[11, 12]);
    let ask = ["what-if", "-b", &leader.address, "--stop", "11"];
    quorate(&ask).assert_out(0, "note: this assumes min.insync.replicas=1");
    let file = leader.node.dir().with_extension("broker");
    std::fs::write(&file, "process.roles=broker\nnode.id=11\ncontroller.listener.names=CONTROLLER\nmin.insync.replicas=2\n").unwrap();
    let answer = quorate(&[&ask[..], &["--config", file.to_str().unwrap()]].concat());
    answer.assert_out(1, "1 partition(s) below min.insync.replicas");
    assert!(!answer.out.contains("note:"), "{answer:?}");
    let of_controller = std::fs::read_to_string(leader.node.file()).unwrap();
    std::fs::write(&file, of_controller + "\nmin.insync.replicas=2\n").unwrap();
    let answer = quorate(&[&ask[..], &["--config", file.to_str().unwrap()]].concat());
    answer.assert_out(1, "note: this assumes min.insync.replicas=2");
}

#[test]
fn upgrade_that_changes_min_insync_replicas_is_an_obstacle() {
    let leader = alone(&["min.insync.replicas=2"]);
    let ask = ["what-if", "-b", &leader.address, "--upgrade", "4.3"];
    wait_for("it has registered", || (quorate(&ask).exit_code == 0).then_some(()));
    quorate(&ask).assert_out(0, "note: all brokers will get min.insync.replicas=2");
    let file = leader.node.dir().with_extension("broker");
    for (value, exit_code, text) in
        [(3, 1, "min.insync.replicas=3 would get 2"), (2, 0, "no obstacle found")]
    {
        std::fs::write(&file, format!("process.roles=broker\ncontroller.listener.names=CONTROLLER\nmin.insync.replicas={value}\n"))
            .unwrap();
        quorate(&[&ask[..], &["--config", file.to_str().unwrap()]].concat())
            .assert_out(exit_code, text);
    }
}

/// The voters fetch and have registered, but the leader cannot call their advertised addresses.
#[test]
fn leader_decides_whether_a_static_quorum_can_be_upgraded() {
    let all = three_with(&[], &[]);
    let start = |it: &Controller| {
        it.start_with(&[format!("advertised.listeners=CONTROLLER://127.0.0.1:{}", it.id)])
    };
    let _servers = Vec::from_iter(all.iter().map(start));
    let answer = wait_for("all have registered", || {
        let leader = all.iter().find(|it| decides(&it.address))?;
        let answer = quorate(&["what-if", "-b", &leader.address, "--upgrade", "4.3"]);
        (answer.out.contains("kraft.version") && !answer.out.contains("BLOCKED")).then_some(answer)
    });
    answer.assert_out(1, "has not reported");
}

#[test]
fn only_the_leaders_own_rule_decides_on_unclean_elections() {
    let leader = crate::support::running::alone(&["broker.session.timeout.ms=600000"]);
    let _brokers = [0, 11, 12].map(|id| leader.broker(id, 1));
    leader.create("t", &[11]);
    leader.reassign("t", &[11, 12]);
    let set = |node, value| leader.set_for_brokers(node, "unclean.leader.election.enable", value);
    let (dir, file) = (leader.node.dir().display().to_string(), leader.node.file());
    let is_unclean = |source: &[&str]| {
        let answer = quorate(&[&["what-if", "--fence", "11"], source].concat());
        assert!(answer.out.contains("led by a replica out of sync"), "{answer:?}");
        !answer.out.contains(" 0 partition(s) led by a replica out of sync")
    };
    let sources =
        [&["-b", &leader.address][..], &["--dir", &dir, "--config", &file], &["--dir", &dir]];
    set("", "false");
    set("0", "true");
    assert_eq!(sources.map(is_unclean), [false; 3]);
    set("1", "true");
    assert_eq!(sources.map(is_unclean), [true, true, false]);
}

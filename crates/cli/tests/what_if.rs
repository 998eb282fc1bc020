//! `quorate what-if` over a running controller with a broker.

use crate::support::{Node, active_broker, quorate};
use quorate_client::{Admin, NewTopic};

/// Brokers read the metadata as observers of the quorum do, but stopping a broker has consequences.
#[test]
fn stopping_a_node_is_judged_by_what_it_is() {
    let node = Node::standalone(1);
    let server = node.start_with(&["broker.session.timeout.ms=600000".to_owned()]);
    let address = server.await_active();
    let _broker = active_broker(&address);
    let topic = NewTopic::new("orders", 1, 1);
    Admin::connect(&address).expect("a connection").create_topic(topic).expect("created");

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

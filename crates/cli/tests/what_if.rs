//! `quorate what-if` over a running controller with a broker.

use crate::support::{Node, decides, quorate};
use quorate_base::{Prng, Uuid};
use quorate_client::{Admin, NewTopic};
use quorate_testkit::SimulatedBroker;
use std::time::{Duration, Instant};

/// Brokers read the metadata as observers of the quorum do, but stopping a broker has consequences.
#[test]
fn stopping_a_node_is_judged_by_what_it_is() {
    let node = Node::dynamic(1);
    let format =
        quorate(&["storage", "format", "-t", "cluster-A", "-c", &node.file(), "--standalone"]);
    assert_eq!(format.exit_code, 0, "{format:?}");
    let server = node.start_with(&["broker.session.timeout.ms=600000".to_owned()]);
    let address = format!("127.0.0.1:{}", server.port());
    let deadline = Instant::now() + Duration::from_secs(60);
    while !decides(&address) {
        assert!(Instant::now() < deadline, "it does not become active");
        std::thread::sleep(Duration::from_millis(20));
    }
    let mut prng = Prng::new(11);
    let (incarnation, directory) = (Uuid::random(&mut prng), Uuid::random(&mut prng));
    let mut broker =
        SimulatedBroker::register(&address, "cluster-A", 11, incarnation, directory).unwrap();
    broker.heartbeat().expect("unfenced");
    let topic = NewTopic {
        name: "orders".to_owned(),
        partitions: Some(1),
        replication_factor: Some(1),
        ..NewTopic::default()
    };
    Admin::connect(&address).expect("a connection").create_topic(topic).expect("created");

    let ask = |question: &[&str]| quorate(&[&["what-if", "-b", &address], question].concat());
    let stop = ask(&["--stop", "11"]);
    assert_eq!(stop.exit_code, 1, "{stop:?}");
    assert!(stop.out.contains("1 partition(s) offline: no leader is left: orders-0"), "{stop:?}");
    assert!(!stop.out.contains("the quorum does not notice"), "{stop:?}");
    let stop = ask(&["--stop", "1"]);
    assert_eq!(stop.exit_code, 1, "{stop:?}");
    assert!(stop.out.contains("THE QUORUM LOSES ITS MAJORITY"), "{stop:?}");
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

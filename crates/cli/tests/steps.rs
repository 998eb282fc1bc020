//! A real process makes large decisions in steps.

use crate::support::running::{Running, alone};
use crate::support::{quorate, wait_for};
use quorate_client::{Admin, NewTopic};
use quorate_protocol::messages::UnregisterBrokerRequest;
use std::time::{Duration, Instant};

/// Sessions do not end, because nobody sends heartbeats while topics are created.
fn controller() -> Running {
    alone(&["broker.session.timeout.ms=3600000"])
}

fn create(running: &Running, name: &str, partitions: i32) {
    let (name, partitions) = (name.to_owned(), Some(partitions));
    let topic = NewTopic { name, partitions, replication_factor: Some(1), ..Default::default() };
    Admin::connect(&running.address).unwrap().create_topic(topic).unwrap();
}

#[test]
fn broker_with_many_partitions_is_fenced_in_steps() {
    let running = controller();
    let mut broker = running.broker(11, 9092);
    create(&running, "a", 5_001);
    create(&running, "b", 5_001);
    assert!(broker.want_fence().unwrap().is_fenced);
    let log = running.log();
    let line = "finished changing the partitions of broker 11 (it will be fenced): 10002 changes";
    assert!(log.contains(line), "{log}");
}

#[test]
fn request_that_waited_keeps_its_user() {
    let running = controller();
    running.broker(11, 9092);
    create(&running, "a", 400);
    let request = UnregisterBrokerRequest { broker_id: 11, ..Default::default() };
    let response = Admin::connect(&running.address).unwrap().connection().call(request).unwrap();
    assert_eq!(response.error_code, 0);
    let line = wait_for("the history has the request", || {
        let history = quorate(&["history", &running.address]).out;
        history.lines().find(|it| it.contains("UnregisterBroker by User:")).map(str::to_owned)
    });
    assert!(line.contains("offset"), "{line}");
}

#[test]
fn pause_of_the_controller_does_not_count_for_sessions() {
    let (session, pause) = (Duration::from_secs(6), Duration::from_secs(3));
    let running = alone(&[&format!("broker.session.timeout.ms={}", session.as_millis())]);
    let mut broker = running.broker(11, 9092);
    let last_heartbeat = Instant::now();
    assert!(!broker.heartbeat().unwrap().is_fenced);
    running.server.freeze();
    // The pause is the fault.
    std::thread::sleep(pause);
    running.server.signal("CONT");
    running.status_with("Brokers are fenced: 11");
    let took = last_heartbeat.elapsed();
    assert!(took > session + pause * 2 / 3, "fenced after {took:?}");
}

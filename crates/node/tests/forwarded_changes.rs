//! A client that changes something through a broker finds it there at once.

use quorate_base::Offset;
use quorate_node::RequestId;
use quorate_protocol::AnyResponse;
use quorate_testkit::driver::{self, Driver, config, create_topic};
use std::time::Duration;

const BROKER: i32 = 11;
/// A broker asks again after this time if nothing happens.
const FETCH_WAIT: Duration = Duration::from_millis(500);

/// The broker has everything below `offset`. Before Kafka 4.1, it does not say what it knows to be committed.
fn fetch(driver: &mut Driver, offset: Offset) -> RequestId {
    driver.send(17, driver::fetch(BROKER, offset, 1, 1, Offset::MAX))
}

/// A broker that has the whole log, and waits for more.
fn with_broker() -> (Driver, RequestId) {
    let mut driver = Driver::start(config());
    driver.broker(BROKER);
    let end = driver.node.status().log_end;
    fetch(&mut driver, end - 1);
    let waiting = fetch(&mut driver, end);
    (driver, waiting)
}

fn has_response(driver: &Driver, token: RequestId) -> bool {
    driver.responses.contains_key(&token)
}

#[test]
fn response_waits_until_broker_knows_of_change() {
    let (mut driver, waiting) = with_broker();
    let created = driver.forward(BROKER, 7, create_topic("orders", 1, 1));
    assert!(driver.node.committed().topics.topic_count() == 1 && has_response(&driver, waiting));
    assert!(!has_response(&driver, created), "the broker has not received that yet");
    let end = driver.node.status().log_end;
    fetch(&mut driver, end);
    driver.pass(Duration::from_millis(10));
    assert!(!has_response(&driver, created), "the broker still creates the log");
    driver.pass(Duration::from_millis(6));
    let response = driver.responses.remove(&created);
    assert!(
        matches!(response, Some(AnyResponse::CreateTopics(it)) if it.topics[0].error_code == 0)
    );
}

/// It fetches records before they are committed, and hears later that they are.
#[test]
fn broker_with_uncommitted_records_does_not_know_of_change() {
    let (mut driver, _) = with_broker();
    driver.sync_at_once = false;
    let created = driver.forward(BROKER, 7, create_topic("orders", 1, 1));
    let end = driver.node.status().log_end;
    let waiting = fetch(&mut driver, end);
    driver.sync();
    driver.pass(Duration::from_millis(20));
    assert!(has_response(&driver, waiting) && !has_response(&driver, created));
    fetch(&mut driver, end);
    driver.pass(Duration::from_millis(20));
    assert!(has_response(&driver, created));
}

#[test]
fn wait_is_short_and_only_for_brokers_that_fetch() {
    let (mut driver, _) = with_broker();
    let created = driver.forward(BROKER, 7, create_topic("slow", 1, 1));
    driver.pass(Duration::from_millis(190));
    assert!(!has_response(&driver, created));
    driver.pass(Duration::from_millis(15));
    assert!(has_response(&driver, created));

    driver.pass(FETCH_WAIT * 2);
    let created = driver.forward(BROKER, 7, create_topic("frozen", 1, 1));
    assert!(has_response(&driver, created));
    let created = driver.forward(BROKER + 1, 7, create_topic("unknown", 1, 1));
    assert!(has_response(&driver, created));
    let created = driver.send(7, create_topic("direct", 1, 1));
    assert!(has_response(&driver, created));
}

#[test]
fn late_fetch_does_not_extend_the_wait() {
    let (mut driver, _) = with_broker();
    let created = driver.forward(BROKER, 7, create_topic("late", 1, 1));
    driver.pass(Duration::from_millis(195));
    let end = driver.node.status().log_end;
    fetch(&mut driver, end);
    driver.pass(Duration::from_millis(6));
    assert!(has_response(&driver, created));
}

#[test]
fn refused_change_does_not_wait() {
    let (mut driver, _) = with_broker();
    let refused = driver.forward(BROKER, 7, create_topic("too-many", 1, 5));
    assert!(has_response(&driver, refused));
}

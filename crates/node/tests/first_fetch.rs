//! A broker that has partitions, but no metadata log, begins with a current snapshot.

use quorate_base::Offset;
use quorate_node::Status;
use quorate_protocol::AnyResponse;
use quorate_protocol::messages::FetchRequest;
use quorate_testkit::driver::{Driver, config, create_topic, fetch};
use std::time::Duration;

const BROKER: i32 = 11;

fn with_topic() -> Driver {
    let mut driver = Driver::start(config());
    driver.broker(BROKER);
    driver.ask(7, create_topic("t", 1, 1));
    driver
}

/// A node with a topic in a later epoch, and its status before the restart.
fn restarted() -> (Driver, Status) {
    let driver = with_topic();
    let before = driver.node.status();
    (driver.crash_and_restart(), before)
}

/// The end of the snapshot that a replica is sent to, or -1.
fn offered(response: &AnyResponse) -> Offset {
    let AnyResponse::Fetch(response) = response else { panic!("{response:?}") };
    response.responses[0].partitions[0].snapshot_id.end_offset
}

fn fetch_from_start(driver: &mut Driver, replica: i32) -> quorate_node::RequestId {
    driver.send(17, fetch(replica, 0, driver.node.status().epoch, 0, -1))
}

#[test]
fn empty_broker_with_partitions_gets_all_changes_in_one_snapshot() {
    let mut driver = with_topic();
    let other = fetch_from_start(&mut driver, 12);
    assert_eq!(offered(&driver.responses[&other]), -1, "that one has nothing to lose");
    let token = fetch_from_start(&mut driver, BROKER);
    assert_eq!(offered(&driver.responses[&token]), driver.node.status().applied);

    driver.ask(7, create_topic("later", 1, 1));
    fetch_from_start(&mut driver, BROKER);
    assert_eq!(driver.snapshots.len(), 1, "a repeated fetch needs no other snapshot");

    // The broker has run, and has lost its log again.
    let status = driver.node.status();
    driver.send(17, fetch(BROKER, status.applied, status.epoch, status.epoch, -1));
    let token = fetch_from_start(&mut driver, BROKER);
    assert!(!driver.responses.contains_key(&token), "such snapshots have a pause between them");
    driver.pass(Duration::from_secs(5));
    assert!(offered(&driver.responses[&token]) >= status.applied);
}

#[test]
fn failed_snapshot_keeps_no_broker_down() {
    let mut driver = with_topic();
    driver.snapshots_fail = true;
    let token = fetch_from_start(&mut driver, BROKER);
    assert_eq!(offered(&driver.responses[&token]), -1);
}

/// The broker has died before it fetched anything else.
#[test]
fn later_first_fetch_gets_a_later_snapshot() {
    let mut driver = with_topic();
    fetch_from_start(&mut driver, BROKER);
    driver.ask(7, create_topic("later", 1, 1));
    let end = driver.node.status().applied;
    driver.pass(Duration::from_secs(21));
    let token = fetch_from_start(&mut driver, BROKER);
    assert!(offered(&driver.responses[&token]) >= end);
}

/// A response may end anywhere, and the broker would publish that much.
#[test]
fn starting_broker_gets_a_high_watermark_only_with_all_earlier_changes() {
    let mut driver = with_topic();
    let early = driver.node.status().applied;
    driver.ask(7, create_topic("later", 1, 1));
    let middle = driver.node.status().applied;
    driver.ask(7, create_topic("last", 1, 1));
    let end = driver.node.status().applied;
    // Each response has one batch.
    let mut told = |from, known| {
        let epoch = driver.node.status().epoch;
        let request = FetchRequest { max_bytes: 1, ..fetch(BROKER, from, epoch, epoch, known) };
        let response = driver.ask(18, request);
        let AnyResponse::Fetch(response) = response else { panic!("{response:?}") };
        response.responses[0].partitions[0].high_watermark
    };
    assert_eq!(told(early, early), end, "this broker runs");
    assert_eq!(told(early, Offset::MAX), end, "so does this one of Kafka 3.9");
    assert_eq!(told(early, -1), -1);
    assert_eq!(told(middle, -1), end);
    assert_eq!(told(early, -1), -1, "it has started again, with an old log");
}

/// Nothing tells the node how many records the disk will return.
#[test]
fn records_from_the_disk_come_without_a_high_watermark() {
    let (mut driver, before) = restarted();
    let epoch = driver.node.status().epoch;
    let response = driver.ask(18, fetch(BROKER, 1, epoch, before.epoch, -1));
    let AnyResponse::Fetch(response) = response else { panic!("{response:?}") };
    assert_eq!(response.responses[0].partitions[0].high_watermark, -1);
}

/// The leader has deleted the records that follow the broker's log.
#[test]
fn starting_broker_with_a_log_of_an_earlier_epoch_gets_a_current_snapshot() {
    let (mut driver, before) = restarted();
    fetch_from_start(&mut driver, BROKER);
    let now = driver.node.status();
    driver.step(quorate_node::Event::LogStartMoved { start: now.applied });
    driver.ask(18, fetch(BROKER, now.applied, now.epoch, now.epoch, -1));
    driver.pass(Duration::from_secs(5));
    driver.ask(7, create_topic("later", 1, 1));
    let end = driver.node.status().applied;
    let token = driver.send(18, fetch(BROKER, before.applied, now.epoch, before.epoch, -1));
    assert!(offered(&driver.responses[&token]) >= end);
}

/// It may have a snapshot of the lost part, and partitions that this log does not know. A fenced broker of Kafka 3.9 may be running.
#[test]
fn starting_broker_gets_a_current_snapshot_after_its_truncation() {
    for (broker, known, is_starting) in
        [(BROKER, -1, true), (12, -1, true), (12, Offset::MAX, false), (BROKER, 1, false)]
    {
        let (mut driver, kept) = restarted();
        let now = driver.node.status();
        let mut from =
            |offset| offered(&driver.ask(18, fetch(broker, offset, now.epoch, kept.epoch, known)));
        assert_eq!(from(kept.applied), -1, "a log that only lags needs none");
        assert_eq!([from(9999), from(9999)], [-1, -1], "the first response may get lost");
        let expected = if is_starting { now.applied } else { -1 };
        assert_eq!([from(kept.applied), from(kept.applied)], [expected; 2]);
        assert_eq!(from(9999), -1);
        let request = fetch(broker, now.applied - 1, now.epoch, now.epoch, known);
        assert_eq!(offered(&driver.ask(18, FetchRequest { max_wait_ms: 0, ..request })), -1);
    }
}

/// The broker's log ends before the kept one, so raft alone would send records first.
#[test]
fn broker_of_kafka_3_9_gets_that_snapshot_after_a_recovery() {
    let mut driver = with_topic();
    let kept = driver.node.status();
    driver.election_state.as_mut().expect("it has voted").epoch = 20_000;
    // Without a saved mark, the second start takes the log's last epoch for that of a recovery.
    let mut driver = driver.crash_and_restart().crash_and_restart();
    let now = driver.node.status();
    let mut from =
        |offset, epoch| offered(&driver.ask(17, fetch(12, offset, now.epoch, epoch, Offset::MAX)));
    assert_eq!(from(kept.applied, kept.epoch + 1), -1);
    assert_eq!(from(1, kept.epoch), now.applied);
}

#[test]
fn leader_remembers_a_limited_number_of_divergences() {
    let (mut driver, kept) = restarted();
    let epoch = driver.node.status().epoch;
    let mut from = |id, offset| offered(&driver.ask(18, fetch(id, offset, epoch, kept.epoch, -1)));
    (100..2000).for_each(|id| assert_eq!(from(id, 9999), -1));
    assert_eq!([from(1999, kept.applied) > 0, from(100, kept.applied) > 0], [false, true]);
}

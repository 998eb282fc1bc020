//! A quorum of one controller: acknowledged records are on disk, and a restart finds them again.

use quorate_base::NodeId;
use quorate_node::Event;
use quorate_protocol::AnyResponse;
use quorate_protocol::messages::fetch_response::PartitionData;
use quorate_protocol::messages::{CreateTopicsResponse, DeleteTopicsRequest};
use quorate_testkit::driver::{Driver, config, create_topic, fetch, heartbeat, registration};
use std::time::Duration;

fn created(response: AnyResponse) -> CreateTopicsResponse {
    let AnyResponse::CreateTopics(response) = response else { panic!("{response:?}") };
    response
}

const BROKER: i32 = 11;

fn fetched(response: AnyResponse) -> PartitionData {
    let AnyResponse::Fetch(response) = response else { panic!("{response:?}") };
    assert_eq!(response.error_code, 0);
    response.responses[0].partitions[0].clone()
}

#[test]
fn lone_voter_leads_and_writes_bootstrap_records() {
    let driver = Driver::start(config());
    assert!(driver.node.is_active());
    let image = driver.node.committed();
    assert_eq!(
        image.features.metadata_version(),
        quorate_protocol::features::MetadataVersion::LATEST_PRODUCTION
    );
    assert!(image.cluster.controller(NodeId(1)).is_some(), "it registers itself");
    let status = driver.node.status();
    assert_eq!((status.role, status.epoch, status.leader), ("leader", 1, Some(NodeId(1))));
    assert_eq!(status.high_watermark, Some(status.log_end));
    assert_eq!(driver.published, Some((status.log_end, image.content_hash())));
}

#[test]
fn nothing_is_acknowledged_before_it_is_synced() {
    let mut driver = Driver::start(config());
    driver.broker(11);
    driver.sync_at_once = false;
    let token = driver.send(7, create_topic("orders", 3, 1));
    assert!(!driver.responses.contains_key(&token), "appended, not synced");
    assert!(driver.node.committed().topics.by_name("orders").is_none());
    driver.sync();
    let response =
        created(driver.responses.remove(&token).expect("synced, so the response is sent"));
    assert_eq!(response.topics[0].error_code, 0);
    assert!(driver.node.committed().topics.by_name("orders").is_some());
}

#[test]
fn crash_loses_only_unacknowledged_records() {
    let mut driver = Driver::start(config());
    driver.broker(11);
    assert_eq!(created(driver.ask(7, create_topic("kept", 3, 1))).topics[0].error_code, 0);
    driver.sync_at_once = false;
    let token = driver.send(7, create_topic("lost", 1, 1));
    assert!(!driver.responses.contains_key(&token));
    let epoch = driver.node.status().epoch;

    let driver = driver.crash_and_restart();
    assert!(driver.node.is_active());
    assert_eq!(driver.node.status().epoch, epoch + 1, "a restarted leader never resumes its epoch");
    let topics = &driver.node.committed().topics;
    assert!(topics.by_name("kept").is_some() && topics.by_name("lost").is_none());
}

#[test]
fn replay_rebuilds_the_decided_state() {
    let mut driver = Driver::start(config());
    for broker in [11, 12, 13] {
        driver.broker(broker);
    }
    for n in 0..20 {
        let response = created(driver.ask(7, create_topic(&format!("topic-{n}"), 5, 3)));
        assert_eq!(response.topics[0].error_code, 0);
    }
    let decided = driver.node.committed().clone();
    let end = driver.node.status().log_end;
    let restarted = driver.crash_and_restart();
    let replayed = restarted.node.committed();
    // Only the controller's own registration and the records of the new epoch were added.
    assert!(restarted.node.status().log_end > end);
    assert_eq!(decided.topics.partition_count(), replayed.topics.partition_count());
    for topic in decided.topics.iter_by_name() {
        let again = replayed.topics.by_name(&topic.name).expect("the topic is there again");
        assert_eq!(again.id, topic.id);
        for (index, partition) in decided.topics.partitions(topic.id) {
            assert_eq!(replayed.topics.partition(topic.id, index), Some(partition));
        }
    }
}

#[test]
fn long_replay_leaves_time_for_other_events() {
    let mut driver = Driver::start(config());
    driver.broker(11);
    for n in 0..5 {
        let response = created(driver.ask(7, create_topic(&format!("topic-{n}"), 5_000, 1)));
        assert_eq!(response.topics[0].error_code, 0);
    }
    let mut driver = driver.crash_and_restart();
    for partitions in [10_000, 20_000] {
        assert_eq!(driver.node.committed().topics.partition_count(), partitions);
        assert!(driver.node.next_timeout().is_some_and(|(at, _)| at <= driver.now.time));
        driver.step(Event::Timeout);
    }
    assert!(driver.node.is_active());
}

#[test]
fn commit_wakes_fetch_of_observer() {
    let mut driver = Driver::start(config());
    let refused = fetched(driver.ask(17, fetch(BROKER, 0, 0, 0, -1)));
    assert_eq!(refused.error_code, 74, "FENCED_LEADER_EPOCH contains the epoch");
    assert_eq!((refused.current_leader.leader_id, refused.current_leader.leader_epoch), (1, 1));

    let first = fetched(driver.ask(17, fetch(BROKER, 0, 1, 0, -1)));
    let end = driver.node.status().log_end;
    assert_eq!((first.error_code, first.high_watermark), (0, end));
    assert!(!first.records.expect("records").is_empty());

    let parked = driver.send(18, fetch(BROKER, end, 1, 1, end));
    assert!(!driver.responses.contains_key(&parked), "nothing new: the fetch waits");
    driver.sync_at_once = false;
    driver.send(4, registration(11, 0x2011));
    assert!(!driver.responses.contains_key(&parked), "an observer waits for the commit");
    driver.sync();
    let woken = fetched(driver.responses.remove(&parked).expect("the commit wakes the fetch"));
    assert_eq!(woken.high_watermark, driver.node.status().log_end);
    assert!(!woken.records.expect("records").is_empty());
}

#[test]
fn parked_fetch_returns_empty_at_deadline() {
    let mut driver = Driver::start(config());
    let end = driver.node.status().log_end;
    driver.pass(Duration::from_millis(1));
    let end = driver.node.status().log_end.max(end);
    let parked = driver.send(18, fetch(BROKER, end, 1, 1, end));
    assert!(!driver.responses.contains_key(&parked));
    driver.pass(Duration::from_millis(501));
    let response = fetched(driver.responses.remove(&parked).expect("the response is in time"));
    assert_eq!(response.error_code, 0);
}

#[test]
fn silent_broker_is_fenced_after_its_session() {
    let mut driver = Driver::start(config());
    let epochs = [driver.broker(11), driver.broker(12)];
    created(driver.ask(7, create_topic("orders", 4, 2)));
    for _ in 0..6 {
        driver.pass(Duration::from_secs(2));
        driver.ask(2, heartbeat(11, epochs[0]));
    }
    let image = driver.node.committed();
    assert!(!image.cluster.broker(NodeId(11)).expect("registered").fenced);
    assert!(image.cluster.broker(NodeId(12)).expect("registered").fenced);
    let topic = image.topics.by_name("orders").expect("created").id;
    for (index, partition) in image.topics.partitions(topic) {
        assert_eq!(partition.leader(), Some(NodeId(11)), "partition {index}");
        assert_eq!(partition.isr(), [NodeId(11)], "partition {index}");
    }
}

#[test]
fn snapshot_is_written_after_enough_bytes() {
    let mut config = config();
    config.snapshots.max_bytes_between = 1500;
    let mut driver = Driver::start(config);
    driver.broker(11);
    for n in 0..40 {
        created(driver.ask(7, create_topic(&format!("topic-{n}"), 1, 1)));
    }
    assert!(driver.snapshots.len() >= 2, "{} snapshots", driver.snapshots.len());
    assert!(driver.snapshots.is_sorted_by_key(|(id, _)| id.offset));
    for (id, image) in &driver.snapshots {
        let batch_ends_there = driver.disk.iter().any(|batch| batch.end_offset == id.offset);
        assert!(batch_ends_there, "{id} is at the end of a batch");
        assert!(image.topics.topic_count() > 0);
    }
}

#[test]
fn snapshot_waits_for_the_end_of_a_burst() {
    let mut config = config();
    config.snapshots.max_bytes_between = 1500;
    let mut driver = Driver::start(config);
    driver.broker(11);
    let before = driver.snapshots.len();
    for n in 0..3 {
        created(driver.ask(7, create_topic(&format!("topic-{n}"), 1_000, 1)));
        driver.pass(Duration::from_millis(300));
    }
    assert_eq!(driver.snapshots.len(), before);
    driver.pass(Duration::from_millis(300));
    assert_eq!(driver.snapshots.len(), before + 1);

    // A burst that does not end still gets snapshots.
    for n in 0..3 {
        created(driver.ask(7, create_topic(&format!("short-{n}"), 3_000, 1)));
        let topic_names = vec![format!("short-{n}").into()];
        driver
            .ask(5, DeleteTopicsRequest { topic_names, timeout_ms: 60_000, ..Default::default() });
    }
    assert!(driver.snapshots.len() > before + 1);
}

#[test]
fn snapshot_is_written_after_interval() {
    let mut config = config();
    config.snapshots.max_interval = Duration::from_secs(60);
    let mut driver = Driver::start(config);
    for (seconds, taken) in [(50, 0), (20, 1), (45, 1), (10, 2)] {
        driver.pass(Duration::from_secs(seconds));
        assert_eq!(driver.snapshots.len(), taken, "after {:?}", driver.now.time);
    }
}

#[test]
fn failed_snapshot_is_written_again_later() {
    let mut config = config();
    config.snapshots.max_interval = Duration::from_secs(60);
    let mut driver = Driver::start(config);
    driver.snapshots_fail = true;
    driver.pass(Duration::from_secs(70));
    driver.broker(11);
    created(driver.ask(7, create_topic("orders", 1, 1)));
    driver.snapshots_fail = false;
    assert!(driver.snapshots.is_empty());
    driver.pass(Duration::from_secs(60));
    assert_eq!(driver.snapshots.len(), 1);
}

#[test]
fn unknown_record_stops_node_with_offset() {
    let mut driver = Driver::start(config());
    driver.broker(11);
    let last = driver.disk.last().expect("something is written").clone();
    let value = bytes::Bytes::from_static(&[1, 0x90, 0x4e, 0]);
    let bytes =
        quorate_protocol::batch::encode_data_batch(last.end_offset, last.epoch, 0, &[value]);
    driver.disk.push(quorate_node::LogAppend {
        base_offset: last.end_offset,
        end_offset: last.end_offset + 1,
        bytes,
        ..last.clone()
    });
    let driver = driver.crash_and_restart();
    let message = driver.fatal.expect("the node stops");
    assert!(message.contains(&last.end_offset.to_string()), "{message}");
    assert!(!driver.node.is_active());
}

#[test]
fn cancelled_fetch_gets_no_response() {
    let mut driver = Driver::start(config());
    let end = driver.node.status().log_end;
    let parked = driver.send(18, fetch(BROKER, end, 1, 1, end));
    driver.step(Event::Cancelled { token: parked });
    driver.pass(Duration::from_secs(2));
    assert!(!driver.responses.contains_key(&parked));
}

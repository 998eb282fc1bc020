//! The commands of the migration meet a quorum that serves a cluster.

use crate::zookeeper_world::{DUAL_WRITE, FINISHED, World};
use quorate_base::{NodeId, Uuid};
use quorate_metadata::Image;
use quorate_ops::Severity;
use quorate_ops::zookeeper::Phase;
use quorate_protocol::MetadataRecord;
use quorate_protocol::records::{PartitionChangeRecord, PartitionRecord, TopicRecord};
use quorate_zookeeper::{PartitionNode, PartitionState, TopicNode};

fn topic(id: u128) -> MetadataRecord {
    TopicRecord { name: "t".into(), topic_id: Uuid::from_u128(id), ..Default::default() }.into()
}

/// The quorum has topic 200, and knows of no migration.
fn serving() -> World {
    let mut world = World { image: Some(Image::empty()), ..World::new() };
    world.apply(topic(200));
    world
}

#[test]
fn shared_topic_id_shows_a_finished_migration() {
    let phase = |id| World { records: vec![topic(id)], ..serving() }.observe(|it| it.phase());
    assert_eq!([phase(200), phase(201)], [Phase::Finished, Phase::NotStarted]);
}

#[test]
fn no_advice_erases_a_quorum_with_topics() {
    let mut world = serving();
    world.zookeeper.cluster_id = Some("other".to_owned());
    let text = world.check(Severity::Refusal).0.concat();
    assert!(text.contains("Keep its directories") && !text.contains("delete their"), "{text}");
}

/// A topic in ZooKeeper that broker 1 leads.
fn led_by_broker_1(id: u128) -> TopicNode {
    let (leader, replicas) = (Some(NodeId(1)), vec![NodeId(1), NodeId(2)]);
    let (isr, is_recovering) = (vec![NodeId(1)], false);
    let state = PartitionState { leader, leader_epoch: 4, controller_epoch: 9, isr, is_recovering };
    let partition =
        PartitionNode { replicas, adding: vec![], removing: vec![], state: Some(state) };
    TopicNode { id: Some(Uuid::from_u128(id)), partitions: [(0, partition)].into() }
}

#[test]
fn no_advice_sends_a_cluster_into_the_quorum_of_its_rehearsal() {
    let mut world = World { zookeeper: World::new().zookeeper, ..World::migrating(FINISHED) };
    world.reports(&[("REFUSED the quorum", "Start no broker in KRaft mode")]);
    world.restart_brokers_in_kraft_mode();
    world.apply(topic(200));
    world.zookeeper.topics.insert("t".to_owned(), led_by_broker_1(200));
    world.reports(&[("REFUSED the quorum", "keep ZooKeeper")]);
    world.zookeeper.topics.insert("later".to_owned(), led_by_broker_1(201));
    world.reports(&[("REFUSED the quorum", "It lacks the topic(s) later")]);
}

#[test]
fn check_names_what_a_broker_has_changed_while_it_had_control() {
    let mut world = World::migrating(DUAL_WRITE);
    world.apply(topic(200));
    let (topic_id, replicas, isr) = (Uuid::from_u128(200), vec![1, 2], vec![2]);
    let partition = PartitionRecord {
        topic_id,
        partition_id: 0,
        replicas,
        isr,
        leader: 2,
        ..Default::default()
    };
    world.apply(partition.into());
    world.register_broker(2, false);
    world.zookeeper.brokers.remove(&NodeId(2));
    world.zookeeper.controller = World::new().zookeeper.controller;
    let topics =
        [("t", 200), ("fresh", 201)].map(|(name, id)| (name.to_owned(), led_by_broker_1(id)));
    world.zookeeper.topics = topics.into();
    let text = world.check(Severity::Refusal).0.concat();
    assert!(text.contains("lacks them: t-0, topic fresh. A broker that restarts"), "{text}");
    // With the same leader on both sides, only the ISR shows it.
    for (isr, is_named) in [(vec![1, 2], true), (vec![1], false)] {
        let change = PartitionChangeRecord {
            topic_id,
            partition_id: 0,
            leader: 1,
            isr: Some(isr),
            ..Default::default()
        };
        world.apply(change.into());
        assert_eq!(world.check(Severity::Refusal).0.concat().contains("lacks them: t-0"), is_named);
    }
    world.restart_brokers_in_kraft_mode();
    (world.zookeeper.controller, world.wants_to_finalize) = (None, true);
    let text = world.check(Severity::Refusal).0.concat();
    assert!(text.contains("it lacks the topic(s) fresh,"), "{text}");
}

//! Old copies, wrong settings and outages during a migration.

use crate::scenarios::{ID, ORDERS_0, copied, move_leader};
use crate::world::changes::{config, topic};
use crate::world::zookeeper::BEFORE;
use crate::world::{BROKERS, Fate, World};
use quorate_base::NodeId;
use quorate_protocol::records::DelegationTokenRecord;
use quorate_zk_migration::{BrokerRequest, Instruction};
use quorate_zookeeper::path;
use std::time::Duration;

#[test]
fn old_copy_changes_nothing_after_its_log_was_shortened() {
    let mut world = copied();
    let backup = world.backup();
    world.commit(topic("new", ID, &BROKERS));
    world.settle();
    let before = world.zookeeper.tree.clone();
    world.restore(backup);
    world.elect(1);
    world.end += 100;
    world.epoch_starts = vec![(world.end - 1, world.epoch)];
    world.elect(1);
    world.settle();
    assert!(world.has_logged("begins later") && world.zookeeper.tree == before);
}

#[test]
fn log_that_begins_right_after_zookeepers_record_takes_control() {
    let mut world = copied();
    world.epoch_starts.clear();
    world.elect(1);
    world.settle();
    world.assert_in_step();
}

#[test]
fn restored_zookeeper_does_not_lower_the_controller_epoch() {
    let mut world = copied();
    let backup = world.zookeeper.tree.clone();
    for leader in [1, 1, 1] {
        // Each claim raises the number, which is then higher than the epoch of the quorum.
        let number = world.zookeeper.controller_epoch() + 10;
        world.zookeeper.put(path::CONTROLLER_EPOCH, &number.to_string());
        world.elect(leader);
        world.settle();
    }
    world.zookeeper.tree = backup;
    world.settle();
    move_leader(&mut world, 2);
    world.settle();
    world.assert_in_step();
}

#[test]
fn outage_of_zookeeper_is_reported() {
    let mut world = copied();
    let reports = |world: &World| {
        let (status, now) = (world.status(), world.now.time);
        [status.problem(now).is_some(), status.is_needed_by_brokers(now)]
    };
    move_leader(&mut world, 2);
    world.publish(0);
    assert_eq!(reports(&world), [false; 2]);
    world.wait(Duration::from_secs(11));
    assert_eq!(reports(&world), [true; 2]);
    world.settle();
    assert_eq!(reports(&world), [false; 2]);
    world.zookeeper.protected.insert(ORDERS_0.to_owned());
    move_leader(&mut world, 1);
    world.settle();
    assert_eq!(reports(&world), [true, false], "another leader could take control");
}

#[test]
fn leader_with_another_secret_leaves_the_passwords_alone() {
    const STORED: &str = r#"{"config":{"ssl.key.password":"[with another secret"}}"#;
    let mut world = copied();
    world.commit(vec![config(4, "2", "ssl.key.password", Some("p"))]);
    world.settle();
    world.zookeeper.put("/config/brokers/2", STORED);
    world.elect(1);
    world.settle();
    assert!(world.has_logged("cannot be decrypted"));
    world.commit(vec![config(4, "2", "log.retention.ms", Some("5"))]);
    world.settle();
    let text = world.zookeeper.text("/config/brokers/2");
    assert!(text.contains("with another secret") && text.contains("log.retention.ms"), "{text}");
}

#[test]
fn leader_at_a_copy_of_zookeeper_hands_over() {
    let mut world = copied();
    world.zookeeper.tree = World::new(BEFORE).zookeeper.tree;
    world.elect(1);
    for _ in 0..20 {
        world.serve_zookeeper(1, Fate::Done);
        world.wait(Duration::from_secs(1));
    }
    assert!(world.has_logged("zookeeper.connect") && world.has_logged("hands over to 3002"));
}

#[test]
fn topic_waits_until_its_settings_fit_into_zookeeper() {
    let mut world = copied();
    let setting = |value| vec![config(2, "new", "retention.ms", Some(value))];
    let padded = "\u{1}".repeat(200_000);
    world.commit([topic("new", ID, &BROKERS), setting(&padded)].concat());
    world.settle();
    assert!(!world.brokers[&NodeId(1)].logs.contains_key(&("new".into(), 0)));
    world.commit(setting("-1"));
    world.settle();
    world.assert_in_step();
}

#[test]
fn topic_with_the_name_of_the_metadata_log_is_not_copied() {
    let mut world = World::new(BEFORE);
    let other = world.zookeeper.text("/brokers/topics/orders");
    world.zookeeper.put("/brokers/topics/__cluster_metadata", &other);
    world.settle();
    assert!(!world.is_copied() && world.has_logged("whose folder brokers need"));
}

#[test]
fn partition_without_epochs_left_is_not_copied() {
    let mut world = World::new(BEFORE);
    let mut state: serde_json::Value =
        serde_json::from_str(&world.zookeeper.text(ORDERS_0)).unwrap();
    state["leader_epoch"] = i32::MAX.into();
    world.zookeeper.put(ORDERS_0, &state.to_string());
    world.settle();
    assert!(!world.is_copied() && world.has_logged("partition orders-0 is so high"));
}

#[test]
fn first_failed_call_is_reported() {
    let mut world = copied();
    move_leader(&mut world, 2);
    world.publish(0);
    world.serve_zookeeper(0, Fate::Lost);
    let (status, now) = (world.status(), world.now.time);
    assert!(status.problem(now).is_some() && status.is_needed_by_brokers(now));
    world.settle();
    assert_eq!(world.status().problem(world.now.time), None);
}

#[test]
fn lag_grows_while_leaders_hand_over() {
    let mut world = copied();
    let elect = |world: &mut World, leader| {
        world.elect(leader);
        (0..3).for_each(|it| world.publish(it));
        world.status().behind_since
    };
    let began = world.now.time;
    for leader in [1, 2, 0] {
        elect(&mut world, leader);
        for _ in 0..16 {
            world.serve_zookeeper(leader, Fate::Lost);
            world.wait(Duration::from_secs(1));
        }
    }
    assert_eq!(elect(&mut world, 1), Some(began));
    world.settle();
    world.assert_in_step();
    world.wait(Duration::from_secs(600));
    assert_eq!(elect(&mut world, 2), Some(world.now.time), "that outage is long over");
}

#[test]
fn flood_of_renewals_leaves_few_notifications() {
    let mut world = copied();
    let write = |world: &mut World| {
        world.publish(0);
        while world.serve_zookeeper(0, Fate::Done) {}
    };
    for expiration_timestamp in 0..40 {
        let token = |id| DelegationTokenRecord {
            token_id: format!("t{id}").into(),
            owner: "User:eve".into(),
            requester: "User:eve".into(),
            expiration_timestamp,
            ..Default::default()
        };
        world.commit((0..500).map(|id| token(id).into()).collect());
        write(&mut world);
    }
    let writes = world.zookeeper.tree["/delegation_token/tokens/t0"].version + 1;
    assert_eq!(writes, 11, "the burst, and one round more");
    let progress = world.zookeeper.text("/migration");
    world.commit(vec![config(2, "orders", "retention.ms", Some("4711"))]);
    write(&mut world);
    assert!(world.zookeeper.text("/config/topics/orders").contains("4711"));
    assert_eq!(world.zookeeper.text("/migration"), progress, "tokens still wait");
    world.wait(Duration::from_secs(15));
    write(&mut world);
    assert_ne!(world.zookeeper.text("/migration"), progress);
    world.assert_same_metadata();
}

#[test]
fn broker_with_a_failed_disk_creates_only_new_logs() {
    let (mut world, id) = (copied(), BROKERS[0]);
    for has_failed_disk in [true, false] {
        world.restart_broker(id);
        world.brokers.get_mut(&id).unwrap().has_failed_disk = has_failed_disk;
        world.unfence(id);
        world.settle();
        assert!(world.brokers[&id].called_new.is_empty());
        let problem = world.status().problem(world.now.time);
        assert_eq!(problem.is_some_and(|it| it.contains("failed disk")), has_failed_disk);
    }
    world.commit(topic("new", ID, &BROKERS));
    world.settle();
    assert_eq!(world.brokers[&id].called_new, [(ID, 0)].into());
}

#[test]
fn request_marks_only_new_replicas() {
    let mut world = copied();
    world.commit(topic("new", ID, &BROKERS));
    let [old, new] = [None, Some((ID, 0))].map(|new| {
        let request = BrokerRequest {
            controller: NodeId(0),
            controller_epoch: 1,
            broker_epoch: 1,
            listener: "".into(),
            image: world.image.clone(),
            instruction: Instruction::Replicas { partitions: vec![(ID, 0)], is_full: true },
            new_replicas: new.into_iter().collect(),
        };
        request.encode().unwrap()
    });
    assert_eq!(Vec::from_iter(old.into_iter().zip(new).filter(|(a, b)| a != b)), [(0, 1)]);
}

/// The brokers that follow a new leader's change.
fn instructed_after_election(world: &mut World) -> Vec<NodeId> {
    world.elect(1);
    world.commit(topic("new", ID, &BROKERS));
    world.settle();
    let has_it = |id: &NodeId| world.brokers[id].logs.keys().any(|(name, _)| name == "new");
    BROKERS.into_iter().filter(has_it).collect()
}

/// The copy of ZooKeeper still has the znodes of the brokers.
#[test]
fn copied_quorum_leaves_the_original_brokers_alone() {
    let mut world = copied();
    world.heard_brokers.clear();
    assert_eq!(instructed_after_election(&mut world), []);
    world.heard_brokers = BROKERS.into();
    world.settle();
    world.assert_in_step();
}

#[test]
fn broker_gets_updates_only_at_an_address_that_zookeeper_has_had() {
    for znode in [Some(r#"{"endpoints":["PLAINTEXT://rehearsal:19092"]}"#), None] {
        let (mut world, path) = (copied(), "/brokers/ids/2");
        let own = world.zookeeper.text(path);
        world.zookeeper.delete_all(path);
        znode.into_iter().for_each(|it| world.zookeeper.put(path, it));
        assert_eq!(instructed_after_election(&mut world), [NodeId(1), NodeId(3)]);
        assert!(
            world.has_logged("ZooKeeper does not list it") && world.status().failing_brokers == 1
        );
        world.zookeeper.put(path, &own);
        world.settle();
        world.assert_in_step();
        // The end of its session changes nothing.
        world.zookeeper.delete_all(path);
        world.restart_broker(NodeId(2));
        world.unfence(NodeId(2));
        world.settle();
        assert_eq!(world.status().failing_brokers, 0);
    }
}

//! One case for each loss or stall that Kafka's own controller has during a migration.

use crate::world::changes::{acl, broker_in_kraft_mode, config, fence, topic};
use crate::world::zookeeper::{BEFORE, ZooKeeper};
use crate::world::{BROKERS, Fate, World};
use quorate_base::{NodeId, RECOVERY_EPOCH_GAP, RESTORE_OFFSET_MARGIN, Uuid};
use quorate_metadata::{ConfigResource, Str};
use quorate_protocol::MetadataRecord;
use quorate_protocol::records::client_quota_record::EntityData;
use quorate_protocol::records::{
    ClientQuotaRecord, PartitionChangeRecord, RegisterControllerRecord,
    RemoveAccessControlEntryRecord, RemoveTopicRecord, UnregisterControllerRecord,
};
use quorate_zookeeper::path;
use std::time::Duration;

pub const ID: Uuid = Uuid([7; 16]);
pub const ORDERS_0: &str = "/brokers/topics/orders/partitions/0/state";

pub fn copied() -> World {
    let mut world = World::new(BEFORE);
    world.settle();
    world.assert_in_step();
    world
}

fn orders(world: &World) -> Uuid {
    world.image.topics.by_name("orders").unwrap().id
}

pub fn move_leader(world: &mut World, leader: i32) {
    let change = PartitionChangeRecord {
        topic_id: orders(world),
        partition_id: 0,
        leader,
        ..Default::default()
    };
    world.commit(vec![change.into()]);
}

/// The leader of `orders-0` according to broker 1.
fn known_leader(world: &World) -> Option<NodeId> {
    world.brokers[&NodeId(1)].logs[&(Str::from("orders"), 0)].1.leader()
}

#[test]
fn copy_decrypts_passwords_and_changes_no_metadata() {
    let world = copied();
    let setting = "listener.name.sasl_plaintext.ssl.key.password";
    let password = world.image.configs.value(&ConfigResource::broker(NodeId(1)), setting);
    assert_eq!(password.map(Str::as_str), Some("recorded"));
    assert_eq!(world.metadata_writes, 1, "only the next block of producer ids");
}

#[test]
fn obstacles_leave_the_brokers_in_control() {
    type Change = fn(&mut ZooKeeper);
    let cases: [(Change, &str); 10] = [
        (
            |it| it.put("/brokers/ids/2", r#"{"endpoints":["PLAINTEXT://production:19092"]}"#),
            "broker(s) 2 have another address in ZooKeeper",
        ),
        (|it| it.put(path::CLUSTER_ID, r#"{"id":"other"}"#), "ZooKeeper has cluster other"),
        (|it| it.delete_all("/brokers/ids/2"), "broker(s) 2 have replicas, but do not run"),
        (|it| it.put("/brokers/ids/4", "{}"), "broker(s) 4 have not joined"),
        (|it| it.put("/admin/delete_topics/orders", ""), "the deletion of topic(s) orders"),
        (|it| it.delete_all(ORDERS_0), "partition(s) orders-0 have no leader"),
        (|it| it.put("/brokers/topics/old", r#"{"partitions":{}}"#), "topic(s) old have no id"),
        (|it| it.put("/config/users/alice", "?"), "Kafka cannot have written /config/users/alice"),
        (
            |it| it.put("/config/brokers/2", r#"{"config":{"ssl.key.password":"x"}}"#),
            "ssl.key.password of broker 2 cannot be decrypted",
        ),
        (
            |it| {
                let progress = r#"{"kraft_metadata_offset":4,"kraft_controller_id":3000,
                                   "kraft_metadata_epoch":1,"kraft_controller_epoch":1}"#;
                it.put(path::MIGRATION, progress)
            },
            "the metadata was copied (offset 4), but not to this quorum",
        ),
    ];
    for (change, expected) in cases {
        let mut world = World::new(BEFORE);
        change(&mut world.zookeeper);
        let before = world.zookeeper.tree.clone();
        world.settle();
        world.elect(1);
        world.settle();
        assert!(world.has_logged(expected), "{expected}: {:#?}", world.log);
        assert!(!world.is_copied() && world.zookeeper.tree == before, "{expected}");
    }
}

#[test]
fn empty_migration_znode_is_replaced() {
    let mut world = World::new(BEFORE);
    world.zookeeper.put(path::MIGRATION, "");
    world.settle();
    world.assert_in_step();
}

#[test]
fn refused_copy_returns_control_to_the_brokers() {
    let mut world = World::new(BEFORE);
    world.serve_zookeeper(0, Fate::Done);
    world.end += 1;
    world.publish(0);
    world.wait(Duration::from_secs(1));
    while world.serve_zookeeper(0, Fate::Done) {}
    assert!(!world.zookeeper.has_broker_in_control());
    world.restart_broker(NodeId(2));
    world.settle();
    assert!(!world.is_copied() && world.zookeeper.has_broker_in_control());
    world.unfence(NodeId(2));
    world.settle();
    world.assert_in_step();
}

#[test]
fn old_quorum_changes_nothing_after_a_rollback() {
    let mut world = copied();
    world.zookeeper.delete_all(path::CONTROLLER);
    world.elect_broker();
    let before = world.zookeeper.tree.clone();
    world.commit(vec![RemoveTopicRecord { topic_id: orders(&world), ..Default::default() }.into()]);
    world.elect(1);
    world.settle();
    assert!(world.has_logged("control has returned to the brokers"));
    assert!(world.zookeeper.tree == before && known_leader(&world).is_some());
}

#[test]
fn old_copy_of_the_log_changes_nothing_however_long_it_grows() {
    let mut world = copied();
    let backup = (world.image.clone(), world.end);
    world.commit(topic("new", ID, &BROKERS));
    world.settle();
    let before = world.zookeeper.tree.clone();
    (world.image, world.end) = backup;
    for leader in [1, 2, 0] {
        world.elect(leader);
        world.settle();
    }
    assert!(world.has_logged("which the log of this quorum lacks"));
    assert!(world.zookeeper.tree == before);
}

#[test]
fn restored_backup_changes_nothing() {
    let mut world = copied();
    let backup = world.image.clone();
    world.commit(topic("new", ID, &BROKERS));
    world.settle();
    let before = world.zookeeper.tree.clone();
    (world.image, world.end) = (backup, world.end + RESTORE_OFFSET_MARGIN);
    (world.epoch, world.epoch_starts) = (world.epoch + RECOVERY_EPOCH_GAP, Vec::new());
    world.elect(1);
    world.settle();
    assert!(world.has_logged("which the log of this quorum lacks"));
    assert!(world.zookeeper.tree == before);
}

#[test]
fn raised_partition_epochs_cause_no_flood_of_writes() {
    let mut world = copied();
    let mut records = topic("new", ID, &BROKERS);
    for record in &mut records {
        if let MetadataRecord::Partition(it) = record {
            it.partition_epoch = 62_000_000;
        }
    }
    world.commit(records);
    world.settle();
    assert_eq!(world.zookeeper.tree["/brokers/topics/new/partitions/0/state"].version, 0);
}

#[test]
fn deleted_controller_znode_is_no_rollback_while_a_broker_runs_in_kraft_mode() {
    let mut world = copied();
    world.commit(vec![broker_in_kraft_mode()]);
    for has_failover in [false, true] {
        world.zookeeper.delete_all(path::CONTROLLER);
        if has_failover {
            world.elect(1);
        }
        world.commit(vec![config(2, "orders", "retention.ms", has_failover.then_some("5"))]);
        world.publish(world.leader);
        // No broker in ZooKeeper mode takes control in this time.
        for _ in 0..2 {
            while world.serve_zookeeper(world.leader, Fate::Done) {}
            world.wait(Duration::from_secs(1));
        }
        world.settle();
        world.assert_in_step();
    }
    world.zookeeper.delete_all(path::CONTROLLER);
    world.elect_broker();
    // That broker stops, so only the number in /controller_epoch shows that it had control.
    world.zookeeper.delete_all(path::CONTROLLER);
    world.elect(2);
    world.settle();
    assert!(world.has_logged("Keep the directories") && !world.has_logged("Finish the rollback"));
}

#[test]
fn old_directories_take_no_control_in_the_same_epoch() {
    let mut world = copied();
    let backup = world.backup();
    world.elect(1);
    world.commit(topic("new", ID, &BROKERS));
    world.settle();
    let before = world.zookeeper.tree.clone();
    world.restore(backup);
    world.elect(1);
    world.end += 100;
    world.settle();
    assert!(world.has_logged("which the log of this quorum lacks"));
    assert!(world.zookeeper.tree == before);
}

#[test]
fn change_waits_until_its_notification_is_allowed() {
    const ACLS: &str = "/kafka-acl/TransactionalId/t";
    let mut world = copied();
    world.commit(vec![acl(ID, "t", 3)]);
    world.settle();
    let notifications = ["/kafka-acl-changes/acl_changes_", "/config/changes/config_change_"];
    world.zookeeper.protected.extend(notifications.map(str::to_owned));
    let revoke = RemoveAccessControlEntryRecord { id: ID, ..Default::default() };
    world.commit([vec![revoke.into()], topic("new", ID, &BROKERS)].concat());
    move_leader(&mut world, 2);
    world.settle();
    assert!(world.has_logged("ZooKeeper lacks changes") && world.status().behind_since.is_some());
    assert!(world.zookeeper.tree.contains_key(ACLS), "the comparison must show the difference");
    assert!(world.zookeeper.text(ORDERS_0).contains(r#""leader":2"#));

    world.zookeeper.protected.clear();
    world.settle();
    world.assert_in_step();
    assert_eq!(world.zookeeper.notifications.iter().filter(|it| it.ends_with(":t")).count(), 2);
}

#[test]
fn restarted_broker_waits_for_the_settings_of_a_topic() {
    let mut world = copied();
    world.commit(topic("new", ID, &BROKERS));
    world.publish(0);
    world.serve_zookeeper(0, Fate::Lost);
    world.restart_broker(NodeId(1));
    world.unfence(NodeId(1));
    world.publish(0);
    world.serve_brokers();
    let broker = &world.brokers[&NodeId(1)];
    assert!(!broker.metadata.is_empty() && !broker.logs.contains_key(&("new".into(), 0)));
    assert!(world.status().behind_since.is_some() && world.status().stored_end < world.end);
    world.settle();
    world.assert_in_step();
}

#[test]
fn failover_rewrites_nothing() {
    let mut world = copied();
    world.commit([topic("new", ID, &BROKERS), vec![acl(ID, "t", 4)]].concat());
    world.commit(vec![config(4, "2", "ssl.key.password", Some("p"))]);
    world.settle();
    let written = world.metadata_writes;
    world.elect(1);
    world.settle();
    world.assert_in_step();
    assert_eq!(world.metadata_writes, written);
}

#[test]
fn leaders_change_while_zookeeper_is_down() {
    let mut world = copied();
    world.commit(topic("new", ID, &BROKERS));
    world.publish(0);
    world.serve_zookeeper(0, Fate::Lost);
    for leader in [2, 1, 2] {
        move_leader(&mut world, leader);
        world.publish(0);
        world.serve_brokers();
        assert_eq!(known_leader(&world), Some(NodeId(leader)));
    }
    let has_new = |world: &World| world.brokers[&NodeId(1)].logs.contains_key(&("new".into(), 0));
    assert!(!has_new(&world), "the broker could not read its settings");
    world.settle();
    world.assert_in_step();
    // After a rollback, this is the partition epoch.
    let epoch = world.image.topics.partition(orders(&world), 0).unwrap().partition_epoch();
    assert_eq!(world.zookeeper.tree[ORDERS_0].version, epoch);
}

#[test]
fn new_leader_tells_brokers_before_it_compares() {
    let mut world = copied();
    move_leader(&mut world, 2);
    world.elect(1);
    // The survey and the claim.
    assert!(world.serve_zookeeper(1, Fate::Done) && world.serve_zookeeper(1, Fate::Done));
    world.serve_brokers();
    assert_eq!(known_leader(&world), Some(NodeId(2)));
    assert!(world.zookeeper.text(ORDERS_0).contains(r#""leader":1"#));
}

#[test]
fn what_zookeeper_cannot_hold_stops_nothing_else() {
    let mut world = copied();
    let large = "x".repeat(1 << 20);
    world.zookeeper.protected.insert("/config/topics/moved".to_owned());
    world.commit(vec![
        acl(ID, "a/b", 3),
        config(16, "subscription", "interval.ms", Some("1")),
        config(2, "a.b_c", "follower.replication.throttled.replicas", Some(&large)),
        config(2, "moved", "retention.ms", Some("5")),
        config(2, "orders", "retention.ms", Some("5")),
    ]);
    world.settle();
    for skipped in
        ["the ACLs of \"a/b\"", "subscription", "bytes are too many", "moved (ZooKeeper refuses"]
    {
        assert!(world.has_logged(skipped), "{skipped}: {:#?}", world.log);
    }
    assert!(world.zookeeper.text("/config/topics/orders").contains(r#""retention.ms":"5""#));
}

#[test]
fn half_written_topic_is_completed() {
    let mut world = copied();
    world.zookeeper.delete_all(ORDERS_0);
    world.zookeeper.delete_all("/brokers/topics/moved/partitions");
    move_leader(&mut world, 2);
    world.settle();
    world.assert_in_step();
}

#[test]
fn broker_deletes_what_was_deleted_in_its_absence() {
    let mut world = copied();
    world.commit(fence(&world.image, NodeId(1), 0));
    world.commit(vec![RemoveTopicRecord { topic_id: orders(&world), ..Default::default() }.into()]);
    world.restart_broker(NodeId(1));
    world.settle();
    world.unfence(NodeId(1));
    world.settle();
    world.assert_in_step();
    assert_eq!(world.brokers[&NodeId(1)].strays, 0);
}

#[test]
fn broker_that_fails_the_full_list_still_gets_its_leaders() {
    let mut world = copied();
    world.brokers.get_mut(&NodeId(1)).unwrap().has_log_without_id = true;
    move_leader(&mut world, 2);
    world.elect(1);
    world.settle();
    assert!(world.has_logged("it refuses LeaderAndIsr with UNKNOWN_SERVER_ERROR"));
    world.settle();
    world.assert_in_step();
}

#[test]
fn copy_waits_for_every_voter() {
    let mut world = World::new(BEFORE);
    let register = |zk_migration_ready| {
        RegisterControllerRecord { controller_id: 3002, zk_migration_ready, ..Default::default() }
            .into()
    };
    let unregister = UnregisterControllerRecord { controller_id: 3002, ..Default::default() };
    for (record, is_copied) in
        [(unregister.into(), false), (register(false), false), (register(true), true)]
    {
        world.commit(vec![record]);
        world.settle();
        assert_eq!(world.is_copied(), is_copied);
    }
}

#[test]
fn version_catches_up_after_many_missed_changes() {
    let mut world = copied();
    (0..2_500).for_each(|it| move_leader(&mut world, 1 + it % 2));
    world.settle();
    world.assert_in_step();
}

#[test]
fn brokers_can_read_extreme_quotas() {
    let mut world = copied();
    for (kind, name, path) in [("ip", "::1", "/config/ips/::1"), ("user", "u", "/config/users/u")] {
        let (entity_type, entity_name) = (kind.into(), Some(name.into()));
        let entity = vec![EntityData { entity_type, entity_name, ..Default::default() }];
        let (key, value) = ("rate".into(), i64::MAX as f64);
        world.commit(vec![ClientQuotaRecord { entity, key, value, ..Default::default() }.into()]);
        world.settle();
        assert!(world.zookeeper.text(path).contains(r#""9223372036854775807""#), "{path}");
    }
    let (entity_type, entity_name) = ("ip".into(), Some("::1".into()));
    let entity = vec![EntityData { entity_type, entity_name, ..Default::default() }];
    let removal =
        ClientQuotaRecord { entity, key: "rate".into(), remove: true, ..Default::default() };
    world.commit(vec![removal.into()]);
    world.settle();
    world.assert_in_step();
    assert!(!world.zookeeper.tree.contains_key("/config/ips/::1"));
}

#[test]
fn acls_are_not_copied_without_an_authorizer() {
    let mut world = World::new(BEFORE);
    world.has_authorizer = false;
    world.format();
    world.settle();
    assert!(!world.is_copied() && world.has_logged("this controller has no authorizer"));
    assert!(world.zookeeper.has_broker_in_control());
}

#[test]
fn copy_that_would_lock_the_controllers_out_leaves_a_broker_in_control() {
    let mut world = World::new(BEFORE);
    world.acls_lock_out = true;
    world.format();
    world.settle();
    assert!(
        !world.is_copied() && world.has_logged("waits with the copy from ZooKeeper: locked out")
    );
    assert!(world.zookeeper.has_broker_in_control());
}

#[test]
fn leader_that_cannot_take_control_hands_over() {
    let mut world = copied();
    let outage = |world: &mut World| {
        for _ in 0..40 {
            world.serve_zookeeper(world.leader, Fate::Lost);
            world.wait(Duration::from_secs(1));
        }
    };
    move_leader(&mut world, 2);
    world.publish(0);
    outage(&mut world);
    assert!(!world.has_logged("hands over"), "it still instructs the brokers");
    world.elect(1);
    outage(&mut world);
    let handed: Vec<_> = world.log.iter().filter(|it| it.starts_with("hands over")).collect();
    assert_eq!(handed, ["hands over to 3002", "hands over to 3000"]);
}

#[test]
fn leader_that_loses_zookeeper_before_its_copy_hands_over() {
    let mut world = World::new(BEFORE);
    for _ in 0..40 {
        let has_claimed = world.has_logged("controls the cluster in ZooKeeper");
        world.serve_zookeeper(0, if has_claimed { Fate::Lost } else { Fate::Done });
        world.commit(vec![quorate_protocol::records::NoOpRecord::default().into()]);
        world.publish(0);
        world.wait(Duration::from_secs(1));
    }
    assert!(!world.is_copied() && world.has_logged("hands over to 3001"));
    assert!(world.status().behind_since.is_some(), "the alert needs this");
    world.elect(1);
    for _ in 0..20 {
        world.serve_zookeeper(1, Fate::Lost);
        world.wait(Duration::from_secs(1));
    }
    assert!(world.has_logged("hands over to 3002"), "its successor does not know of the claim");
}

#[test]
fn leader_that_can_only_read_hands_over() {
    let mut world = copied();
    world.elect(1);
    for _ in 0..40 {
        let next = world.controllers[1].to_zookeeper.front();
        let is_read = matches!(next, Some(quorate_zk_migration::Action::Read { .. }));
        world.serve_zookeeper(1, if is_read { Fate::Done } else { Fate::Lost });
        world.wait(Duration::from_secs(1));
    }
    assert!(world.has_logged("hands over to 3002"));
}

#[test]
fn change_by_another_client_is_undone_and_logged() {
    let mut world = copied();
    assert!(!world.has_logged("replaces"));
    world.zookeeper.put("/config/users/new", r#"{"config":{"producer_byte_rate":"1"}}"#);
    world.elect(1);
    world.settle();
    world.assert_in_step();
    assert!(world.has_logged("replaces /config/users/new in ZooKeeper"));
}

#[test]
fn path_and_notification_count_for_the_size() {
    let mut world = copied();
    let name = "\"".repeat(32_000);
    let mut record = acl(ID, &name, 4);
    if let MetadataRecord::AccessControlEntry(it) = &mut record {
        it.principal = "x".repeat(940 << 10).into();
    }
    world.commit(vec![record]);
    world.settle();
    assert!(world.has_logged("bytes are too many"));
}

#[test]
fn follower_fetches_although_its_session_had_expired() {
    let mut world = copied();
    world.brokers.get_mut(&NodeId(2)).unwrap().failing_creations = 2;
    world.commit(topic("new", ID, &BROKERS));
    world.settle();
    assert!(world.has_logged("it refuses LeaderAndIsr with UNKNOWN_SERVER_ERROR"));
    world.assert_in_step();
}

#[test]
fn deposed_leader_does_not_hide_a_rollback() {
    let mut world = World::new(BEFORE);
    // Controller 0 hears nothing more, and still acts as the leader of a quorum without a copy.
    world.elect(1);
    for _ in 0..3 {
        world.end += 1;
        world.wait(Duration::from_secs(1));
        world.publish(1);
        while world.serve_zookeeper(1, Fate::Done) || world.serve_copy(1) {
            world.publish(1);
        }
    }
    assert!(world.is_copied());
    [path::CONTROLLER, path::MIGRATION].into_iter().for_each(|it| world.zookeeper.delete_all(it));
    world.elect_broker();
    for _ in 0..3 {
        while world.serve_zookeeper(0, Fate::Done) {}
        world.wait(Duration::from_secs(1));
    }
    assert!(world.zookeeper.has_broker_in_control());
}

#[test]
fn restarted_broker_keeps_its_high_watermarks() {
    for has_failover in [false, true] {
        let mut world = copied();
        world.restart_broker(NodeId(2));
        if has_failover {
            world.elect(1);
        }
        world.settle();
        world.commit(topic("new", ID, &BROKERS));
        world.settle();
        world.unfence(NodeId(2));
        world.settle();
        world.assert_in_step();
    }
}

/// One of Kafka's controllers would end the migration. One of Quorate's would hand the leadership back.
#[test]
fn voter_without_the_flag_is_not_asked_to_lead() {
    let mut world = copied();
    let without_flag = RegisterControllerRecord { controller_id: 3002, ..Default::default() };
    world.commit(vec![without_flag.into()]);
    world.elect(1);
    for _ in 0..20 {
        world.serve_zookeeper(1, Fate::Lost);
        world.wait(Duration::from_secs(1));
    }
    assert!(world.has_logged("hands over to 3000"));
}

//! Undoing changes that affect partitions.

use quorate_base::Uuid;
use quorate_metadata::Image;
use quorate_ops::undo::Plan;
use quorate_protocol::AnyRequest;
use quorate_protocol::records::{
    ConfigRecord, PartitionChangeRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
};

const PARTITIONS: usize = 10_001;

fn with_replicas(replicas: &[i32], adding: &[i32]) -> Image {
    let (mut image, topic_id) = (Image::empty(), Uuid([7; 16]));
    for broker_id in [1, 2] {
        image.apply(&RegisterBrokerRecord { broker_id, ..Default::default() }.into()).unwrap();
    }
    image.apply(&TopicRecord { name: "t".into(), topic_id, ..Default::default() }.into()).unwrap();
    for partition_id in (0..).take(PARTITIONS) {
        let (replicas, adding_replicas) = (replicas.to_vec(), adding.to_vec());
        let record = PartitionRecord {
            topic_id,
            partition_id,
            replicas,
            adding_replicas,
            isr: vec![1],
            leader: 1,
            ..Default::default()
        };
        image.apply(&record.into()).unwrap();
    }
    image
}

#[test]
fn large_reassignment_is_undone_in_parts_and_followed() {
    let (before, after) = (with_replicas(&[1, 2], &[]), with_replicas(&[1], &[]));
    let plan = Plan::new(&before, &after, &after, None);
    let sizes = Vec::from_iter(plan.requests().iter().map(|it| match it {
        AnyRequest::AlterPartitionReassignments(it) => it.topics[0].partitions.len(),
        other => panic!("{other:?}"),
    }));
    assert!(sizes.len() > 1 && sizes.iter().sum::<usize>() == PARTITIONS, "{sizes:?}");
    let moving = [with_replicas(&[1, 2], &[2]), before].map(|it| plan.still_moving(&it).len());
    assert_eq!(moving, [PARTITIONS, 0]);
}

#[test]
fn offline_partition_gets_no_empty_replica() {
    let (before, after) = (with_replicas(&[1, 2], &[]), with_replicas(&[1], &[]));
    let (mut now, topic_id) = (after.clone(), Uuid([7; 16]));
    let outage =
        PartitionChangeRecord { topic_id, partition_id: 0, leader: -1, ..Default::default() };
    now.apply(&outage.into()).unwrap();
    let obstacles = Plan::new(&before, &after, &now, None).obstacles;
    assert!(obstacles.len() == 1 && obstacles[0].contains("t-0 has no leader"), "{obstacles:?}");
}

#[test]
fn cordoned_broker_is_an_obstacle_before_anything_is_sent() {
    let (before, after) = (with_replicas(&[1, 2], &[]), with_replicas(&[1], &[]));
    let (mut now, log_dirs) = (after.clone(), vec![Uuid([9; 16])]);
    let cordoned_log_dirs = Some(log_dirs.clone());
    let cordoned =
        RegisterBrokerRecord { broker_id: 2, log_dirs, cordoned_log_dirs, ..Default::default() };
    now.apply(&cordoned.into()).unwrap();
    let plan = Plan::new(&before, &after, &now, None);
    assert!(plan.obstacles.first().is_some_and(|it| it.contains("are cordoned")));
}

#[test]
fn min_insync_replicas_stays_while_a_partition_waits_for_an_eligible_replica() {
    for (resource_type, name) in [(2, "t"), (4, "")] {
        let before = with_replicas(&[1, 2], &[]);
        let mut after = before.clone();
        let setting = ConfigRecord {
            resource_type,
            resource_name: name.into(),
            name: "min.insync.replicas".into(),
            value: Some("2".into()),
            ..Default::default()
        };
        after.apply(&setting.into()).unwrap();
        let mut offline = after.clone();
        let outage = PartitionChangeRecord {
            topic_id: Uuid([7; 16]),
            partition_id: 0,
            leader: -1,
            isr: Some(vec![]),
            eligible_leader_replicas: Some(vec![1]),
            ..Default::default()
        };
        offline.apply(&outage.into()).unwrap();
        let obstacles =
            [&after, &offline].map(|now| Plan::new(&before, &after, now, None).obstacles.len());
        assert_eq!(obstacles, [0, 1]);
    }
}

#[test]
fn unclean_elections_stay_off_while_a_partition_is_offline() {
    let with = |value: &str, leader| {
        let mut image = with_replicas(&[1, 2], &[]);
        let (name, value) =
            ("unclean.leader.election.enable".into(), (!value.is_empty()).then(|| value.into()));
        let setting = ConfigRecord {
            resource_type: 2,
            resource_name: "t".into(),
            name,
            value,
            ..Default::default()
        };
        let change = PartitionChangeRecord {
            topic_id: Uuid([7; 16]),
            partition_id: 0,
            leader,
            ..Default::default()
        };
        image.apply(&setting.into()).and_then(|_| image.apply(&change.into())).unwrap();
        image
    };
    for (old, new, leader, obstacles) in [
        ("true", "false", 1, 0),
        ("true", "false", -1, 1),
        ("", "false", -1, 1),
        ("", "true", -1, 0),
        ("false", "true", -1, 0),
    ] {
        let plan = Plan::new(&with(old, 1), &with(new, 1), &with(new, leader), None);
        assert_eq!(plan.obstacles.len(), obstacles, "{old} {leader}");
    }
}

#[test]
fn only_the_broker_can_undo_an_uncordon() {
    let (open, mut cordoned) = (Image::default(), Image::default());
    let setting = ConfigRecord {
        resource_type: 4,
        resource_name: "2".into(),
        name: "cordoned.log.dirs".into(),
        value: Some("/a,/b".into()),
        ..Default::default()
    };
    cordoned.apply(&setting.into()).unwrap();
    assert!(Plan::new(&open, &cordoned, &cordoned, None).obstacles.is_empty());
    let obstacles = Plan::new(&cordoned, &open, &open, None).obstacles;
    assert!(
        obstacles[0].ends_with("--broker 2 --add-config 'cordoned.log.dirs=[/a,/b]'"),
        "{obstacles:?}"
    );
}

#[test]
fn partition_without_a_leader_keeps_its_replicas() {
    let (before, after) = (with_replicas(&[1], &[]), with_replicas(&[1, 2], &[]));
    let mut offline = after.clone();
    let outage = PartitionChangeRecord {
        topic_id: Uuid([7; 16]),
        partition_id: 0,
        leader: -1,
        ..Default::default()
    };
    offline.apply(&outage.into()).unwrap();
    let obstacles =
        [&after, &offline].map(|now| Plan::new(&before, &after, now, None).obstacles.len());
    assert_eq!(obstacles, [0, 1]);
}

#[test]
fn replica_is_kept_while_the_other_one_may_be_dead() {
    use quorate_base::NodeId;
    use quorate_ops::stop_brokers::leaves_only_silent_replicas;
    let (before, mut after) = (with_replicas(&[1], &[]), with_replicas(&[1, 2], &[]));
    let is_refused = |now: &Image, silent| {
        let plan = Plan::new(&before, now, now, None);
        leaves_only_silent_replicas(&plan, now, &[NodeId(silent)]).is_some()
    };
    assert!(!is_refused(&after, 1), "broker 2 is not in sync");
    let (topic_id, isr) = (Uuid([7; 16]), Some(vec![1, 2]));
    let caught_up = PartitionChangeRecord { topic_id, partition_id: 0, isr, ..Default::default() };
    after.apply(&caught_up.into()).unwrap();
    assert!(is_refused(&after, 1) && !is_refused(&after, 2));
}

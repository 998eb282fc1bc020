//! Requests that are not possible are refused with the numbers that an operator needs. Replicas that do not move have
//! a reason.

use crate::common::{Small, load};
use quorate_balancer::{
    Cluster, Exclusions, Figure, Load, Plan, Reason, Refusal, Request, Settings, plan,
};
use quorate_base::NodeId;

fn try_plan(cluster: &Cluster, request: &Request) -> Result<Plan, Refusal> {
    plan(cluster, request, &Exclusions::default(), &Settings::default())
}

/// Six brokers with a capacity of 1,000 and a load of 400 each. Five brokers are enough for that, but three are not.
fn six() -> Small {
    let mut small = Small::equal(6, 1000.0);
    for partition in 0..48 {
        small.add("t", load(50.0), &[partition % 6]);
    }
    small
}

#[test]
fn the_largest_part_that_fits_is_named() {
    let cluster = six().build();
    let refused =
        try_plan(&cluster, &Request::RemoveBrokers(vec![NodeId(1), NodeId(3), NodeId(4)]))
            .unwrap_err();
    let Refusal::TooLittleRoom { shortages, fits } = &refused else { panic!("{refused}") };
    // A load of 2,400 on three brokers. The limit of each is 800, and 700 for the CPU.
    let cpu = shortages.iter().find(|it| it.figure == Figure::Cpu).unwrap();
    assert_eq!((cpu.needed, cpu.room.round()), (2400.0, 2100.0));
    assert_eq!(fits.len(), 2);
    assert!(try_plan(&cluster, &Request::RemoveBrokers(fits.clone())).is_ok());
    let text = refused.to_string();
    assert!(
        text.contains("CPU: 24.0 cores is needed, 21.0 cores is allowed, 3.0 cores too little"),
        "{text}"
    );
}

/// B10: 24 brokers in two data centres, and a request that names all brokers of one.
#[test]
fn a_data_centre_that_does_not_fit_into_the_other_stays() {
    let mut small = Small::equal(24, 1000.0);
    small.racks = ["north", "south"].repeat(12);
    for partition in 0..96 {
        small.add("t", load(45.0), &[partition % 24, (partition + 1) % 24]);
    }
    let cluster = small.build();
    let north: Vec<NodeId> = (0..12).map(|it| NodeId(it * 2)).collect();
    let refused = try_plan(&cluster, &Request::RemoveBrokers(north.clone())).unwrap_err();
    let Refusal::TooFewRacks { racks: 1, replicas: 2, fits, .. } = &refused else {
        panic!("{refused}")
    };
    // Each data centre keeps one replica of each partition, 4,320 MB. Six brokers can hold 4,800 MB, five too little.
    assert_eq!(fits.len(), 6, "{refused}");
    assert!(try_plan(&cluster, &Request::RemoveBrokers(fits.clone())).is_ok());
    let refused = try_plan(&cluster, &Request::RemoveBrokers(north[..7].to_vec())).unwrap_err();
    assert!(refused.to_string().contains("disk: 8.4 GB is needed, "), "{refused}");
}

#[test]
fn racks_are_not_given_up() {
    let mut small = Small::equal(4, 1000.0);
    small.racks = vec!["a", "a", "b", "c"];
    small.add("t", load(1.0), &[0, 2, 3]);
    let refused = try_plan(&small.build(), &Request::RemoveBrokers(vec![NodeId(3)])).unwrap_err();
    assert!(matches!(refused, Refusal::TooFewRacks { racks: 2, replicas: 3, .. }), "{refused}");
}

#[test]
fn replication_needs_as_many_brokers() {
    let request = Request::ChangeReplication(vec![("t".to_owned(), 7)]);
    let refused = try_plan(&six().build(), &request).unwrap_err();
    assert!(matches!(refused, Refusal::TooFewBrokers { replicas: 7, brokers: 6, .. }), "{refused}");
}

#[test]
fn a_replica_that_no_broker_can_take_is_named() {
    let mut small = Small::equal(3, 1000.0);
    small.add("big", load(600.0), &[0]);
    small.add("t", load(300.0), &[1]);
    small.add("u", load(300.0), &[2]);
    let refused = try_plan(&small.build(), &Request::RemoveBrokers(vec![NodeId(0)])).unwrap_err();
    let Refusal::NoPlace { replicas: 1, example, .. } = &refused else { panic!("{refused}") };
    assert_eq!(example, "big-0");
}

#[test]
fn a_partition_larger_than_a_share_is_the_reason() {
    let mut small = Small::equal(4, 10_000.0);
    small.add("big", load(1000.0), &[0]);
    for partition in 0..30 {
        small.add("t", load(10.0), &[partition % 4]);
    }
    let cluster = small.build();
    let made = try_plan(&cluster, &Request::Rebalance).unwrap();
    let outside = made.outside(&cluster, &Settings::default());
    let disk = outside.iter().find(|it| it.figure == Figure::Disk && it.share > 1.0).unwrap();
    let left = disk.left.as_ref().unwrap();
    assert_eq!((cluster.name_of(left.partition), &left.reason), (("big", 0), &Reason::TooLarge));
}

#[test]
fn the_only_replica_keeps_leading() {
    let made = try_plan(&six().build(), &Request::DemoteBrokers(vec![NodeId(2)])).unwrap();
    assert!(made.steps.is_empty());
    assert_eq!(made.left.len(), 8);
    assert!(made.left.iter().all(|it| it.reason == Reason::NoOtherLeader));
}

#[test]
fn replication_changes_although_another_topic_lacks_a_broker() {
    let mut small = Small::equal(3, 1000.0);
    small.dead = vec![2];
    small.add("a", load(10.0), &[0]);
    small.add("b", load(10.0), &[0, 1, 2]);
    small.add("c", load(10.0), &[0, 1]);
    let cluster = small.build();
    for (topic, partition, replicas) in [("a", 0, 2), ("c", 2, 1)] {
        let request = Request::ChangeReplication(vec![(topic.to_owned(), replicas)]);
        let plan = try_plan(&cluster, &request).unwrap();
        assert_eq!(plan.steps, [partition]);
        assert_eq!(plan.placement.partition(partition).replicas.len(), usize::from(replicas));
        let left: Vec<_> = plan.left.iter().map(|it| (it.partition, &it.reason)).collect();
        assert_eq!(left, [(1, &Reason::NoPlace)]);
    }
}

/// Broker 1 has room for the new replica only after it has lost the other one.
#[test]
fn arrival_on_a_full_broker_needs_room() {
    for (size_mb, needs_room) in [(300.0, false), (500.0, true)] {
        let mut small = Small::equal(2, 1000.0);
        let load = |size_mb| Load { size_mb, ..load(1.0) };
        small.add("grows", load(size_mb), &[0]);
        small.add("shrinks", load(size_mb - 200.0), &[0, 1]);
        small.add("stays", load(100.0), &[1]);
        let cluster = small.build();
        let topics = vec![("grows".to_owned(), 2), ("shrinks".to_owned(), 1)];
        let plan = try_plan(&cluster, &Request::ChangeReplication(topics)).unwrap();
        assert_eq!((plan.steps.len(), plan.needs_room.contains(&(0, 1))), (2, needs_room));
    }
}

#[test]
fn offline_replicas_move_although_one_has_no_place() {
    let mut small = Small::equal(3, 1000.0);
    small.dead = vec![2];
    small.add("a", load(10.0), &[0, 1, 2]);
    let refused = try_plan(&small.build(), &Request::FixOffline).unwrap_err();
    assert!(matches!(refused, Refusal::TooFewBrokers { .. }), "{refused}");
    small.add("b", load(10.0), &[0, 2]);
    let plan = try_plan(&small.build(), &Request::FixOffline).unwrap();
    assert_eq!(plan.steps, [1]);
    let left: Vec<_> = plan.left.iter().map(|it| (it.partition, &it.reason)).collect();
    assert_eq!(left, [(0, &Reason::NoPlace)]);
}

#[test]
fn broker_with_a_failed_disk_gets_only_what_has_no_other_place() {
    let mut small = Small::equal(4, 1000.0);
    small.failed_disk = Some((3, "gone"));
    (0..8).for_each(|_| small.add("a", load(10.0), &[0, 1]));
    small.add("b", load(10.0), &[0, 1, 2]);
    let cases = [(Request::Rebalance, vec![]), (Request::RemoveBrokers(vec![NodeId(0)]), vec![8])];
    for (request, expected) in cases {
        let plan = try_plan(&small.build(), &request).unwrap();
        let there = (0..9).filter(|it| plan.placement.partition(*it).replicas.contains(&3));
        assert_eq!(Vec::from_iter(there), expected, "{request:?}");
    }
}

#[test]
fn one_of_two_offline_replicas_gets_the_only_place() {
    let mut small = Small::equal(4, 1000.0);
    small.dead = vec![1, 2];
    small.add("a", load(10.0), &[0, 1, 2]);
    let plan = try_plan(&small.build(), &Request::FixOffline).unwrap();
    assert!(plan.placement.partition(0).replicas.contains(&3));
}

#[test]
fn other_requests_do_not_depend_on_a_replica_of_a_failed_disk() {
    let mut small = Small::equal(4, 1000.0);
    small.failed_disk = Some((2, "a"));
    small.add("a", load(10.0), &[0, 1, 2]);
    (0..8).for_each(|_| small.add("b", load(10.0), &[3]));
    for request in [Request::RemoveBrokers(vec![NodeId(3)]), Request::AddBrokers(vec![NodeId(1)])] {
        let plan = try_plan(&small.build(), &request).unwrap();
        let left: Vec<_> = plan.left.iter().map(|it| (it.partition, &it.reason)).collect();
        assert_eq!((left, plan.steps.is_empty()), (vec![(0, &Reason::NoPlace)], false));
    }
}

#[test]
fn removed_broker_gets_the_only_place_before_a_failed_disk() {
    for replicas in [[0, 1, 2], [1, 0, 2]] {
        let mut small = Small::equal(4, 1000.0);
        small.failed_disk = Some((0, "a"));
        small.add("a", load(10.0), &replicas);
        let plan = try_plan(&small.build(), &Request::RemoveBrokers(vec![NodeId(1)])).unwrap();
        let after = plan.placement.partition(0);
        assert!(!after.replicas.contains(&1));
        assert!(replicas[0] == 0 || after.leader_broker() != 0, "an offline replica cannot lead");
        assert_eq!(plan.left[0].reason, Reason::NoPlaceForOne);
    }
}

#[test]
fn rack_of_a_broker_with_a_failed_disk_may_stay_unused() {
    let mut small = Small::equal(4, 1000.0);
    (small.racks, small.failed_disk) = (vec!["a", "b", "c", "c"], Some((0, "gone")));
    small.add("a", load(10.0), &[1, 2, 3]);
    let plan = try_plan(&small.build(), &Request::Rebalance).unwrap();
    assert!(!plan.placement.partition(0).replicas.contains(&0));
}

#[test]
fn replica_on_a_failed_disk_is_no_successor() {
    let mut small = Small::equal(2, 1000.0);
    small.failed_disk = Some((1, "a"));
    small.add("a", load(10.0), &[0, 1]);
    let plan = try_plan(&small.build(), &Request::DemoteBrokers(vec![NodeId(0)])).unwrap();
    assert_eq!(plan.left[0].reason, Reason::NoOtherLeader);
}

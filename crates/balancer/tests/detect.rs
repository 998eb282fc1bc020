//! Tests each detector with a cluster in which it must find a problem, and one in which it must not.

use crate::common::{Small, load};
use quorate_balancer::detect::{Facts, Healing, Kind, Problem, Rules, Watch, detect};
use quorate_balancer::{
    Broker, BrokerState, Cluster, ClusterBuilder, Goal, Load, NewPartition, Request,
};
use quorate_base::{NodeId, Time};
use std::time::Duration;

/// All problems with the default rules, if no replica is out of sync or moving.
fn found(cluster: &Cluster) -> Vec<Problem> {
    found_with(&facts(cluster), &Rules::default())
}

fn found_with(facts: &Facts<'_>, rules: &Rules) -> Vec<Problem> {
    detect(facts, rules).into_iter().map(|it| it.problem).collect()
}

fn facts(cluster: &Cluster) -> Facts<'_> {
    Facts { cluster, current: cluster, out_of_sync: &[], moving: &[], emptied: &[], demoted: &[] }
}

/// Twelve partitions with two replicas each on four brokers.
fn healthy() -> Small {
    let mut small = Small::equal(4, 1000.0);
    for number in 0..12 {
        small.add("t", load(1.0), &[number % 4, (number + 1) % 4]);
    }
    small
}

fn with_dead(broker: NodeId) -> Small {
    let mut small = healthy();
    small.dead.push(broker.0);
    small
}

#[test]
fn healthy_cluster_has_no_findings() {
    assert_eq!(found(&healthy().build()), []);
}

#[test]
fn dead_broker_counts_only_with_replicas() {
    assert_eq!(found(&with_dead(NodeId(2)).build()), [Problem::DeadBroker(NodeId(2))]);
    // Broker 4 was emptied on purpose, and then stopped.
    let mut small = with_dead(NodeId(4));
    small.capacities.push(1000.0);
    assert_eq!(found(&small.build()), []);
}

/// Two brokers, each with two disks of 100 MB. For each partition: its size, and the index of its disk on both
/// brokers.
fn with_disks(partitions: &[(f32, u8)], is_alive: bool) -> Cluster {
    let mut builder = ClusterBuilder::default();
    for id in [1, 2] {
        let broker = Broker {
            id: NodeId(id),
            rack: String::new(),
            host: String::new(),
            state: BrokerState::Alive,
            cpu: 100.0,
            network_in_kb: 100.0,
            network_out_kb: 100.0,
        };
        builder.add_broker(broker).unwrap();
    }
    for id in [1, 2] {
        builder.add_disk(NodeId(id), "/a", 100.0, true).unwrap();
        builder.add_disk(NodeId(id), "/b", 100.0, is_alive || id == 2).unwrap();
    }
    for (number, (size_mb, disk)) in (0..).zip(partitions) {
        let load = Load { size_mb: *size_mb, ..load(0.0) };
        let (replicas, disks) = (&[1, 2][..], &[*disk, 0][..]);
        let new = NewPartition {
            topic: "t",
            number,
            load,
            replicas: &NodeId::list(replicas),
            leader: None,
            disks,
        };
        builder.add_partition(&new).unwrap();
    }
    builder.build().unwrap()
}

#[test]
fn dead_disk_counts_only_with_replicas() {
    let failed = Problem::DeadDisk(NodeId(1), "/b".to_owned());
    assert_eq!(found(&with_disks(&[(1.0, 0), (1.0, 1)], false)), [failed]);
    assert_eq!(found(&with_disks(&[(1.0, 0), (1.0, 0)], false)), []);
    assert_eq!(found(&with_disks(&[(1.0, 0), (1.0, 1)], true)), []);
}

#[test]
fn failure_counts_while_its_replicas_are_moved_away() {
    let during = |after: &Cluster, current: &Cluster| {
        found_with(&Facts { current, ..facts(after) }, &Rules::default())
    };
    let (after, current) = (with_disks(&[(1.0, 0)], false), with_disks(&[(1.0, 1)], false));
    assert_eq!(during(&after, &current), [Problem::DeadDisk(NodeId(1), "/b".to_owned())]);
    let mut small = with_dead(NodeId(4));
    small.capacities.push(1000.0);
    let mut current = small.clone();
    small.add("moves", load(1.0), &[0]);
    current.add("moves", load(1.0), &[0, 4]);
    assert_eq!(during(&small.build(), &current.build()), [Problem::DeadBroker(NodeId(4))]);
}

#[test]
fn full_disk_is_found_next_to_an_empty_one() {
    let full = Problem::FullDisk(NodeId(1), "/b".to_owned());
    let cluster = with_disks(&[(45.0, 1), (45.0, 1), (1.0, 0)], true);
    assert_eq!(found(&cluster), [full.clone(), Problem::FullDisk(NodeId(2), "/a".to_owned())]);
    assert_eq!(found(&with_disks(&[(39.0, 1), (39.0, 1), (1.0, 0)], true)), []);
    // If the whole broker is too full, its other disks cannot help.
    let problems = found(&with_disks(&[(90.0, 1), (90.0, 0)], true));
    assert!(!problems.contains(&full), "{problems:?}");
    assert!(problems.contains(&Problem::ViolatedGoal(Goal::DiskCapacity)), "{problems:?}");
}

#[test]
fn first_disk_is_checked_when_it_has_all_replicas() {
    let problems = found(&with_disks(&[(45.0, 0), (45.0, 0)], true));
    assert!(problems.contains(&Problem::FullDisk(NodeId(1), "/a".to_owned())), "{problems:?}");
}

#[test]
fn violated_goals_are_found_if_they_can_be_met() {
    let racks = |racks: &[&'static str]| {
        let mut small = healthy();
        small.racks = racks.to_vec();
        found(&small.build())
    };
    assert_eq!(racks(&["x", "x", "y", "y"]), [Problem::ViolatedGoal(Goal::RackAware)]);
    assert_eq!(racks(&["x", "y", "x", "y"]), []);
    assert_eq!(racks(&["x", "x", "x", "x"]), [], "one rack cannot hold two replicas apart");
}

#[test]
fn slow_broker_is_behind_alone() {
    let cluster = healthy().build();
    let behind = |brokers: &[NodeId]| -> Vec<(u32, NodeId)> {
        // Broker n is a follower of partitions n-1, n+3 and n+7.
        let mut all: Vec<(u32, NodeId)> = (0..12)
            .map(|it| (it, NodeId(i32::try_from((it + 1) % 4).unwrap())))
            .filter(|(_, broker)| brokers.contains(broker))
            .collect();
        all.sort_unstable();
        all
    };
    let with = |out_of_sync: &[(u32, NodeId)], moving: &[u32]| {
        found_with(&Facts { out_of_sync, moving, ..facts(&cluster) }, &Rules::default())
    };
    assert_eq!(with(&behind(&[NodeId(2)]), &[]), [Problem::SlowBroker(NodeId(2))]);
    assert_eq!(with(&behind(&[1, 2, 3].map(NodeId)), &[]), [], "the network is slow, not a broker");
    assert_eq!(with(&behind(&[NodeId(2)]), &[1, 5, 9]), [], "new replicas are behind at first");
    assert_eq!(with(&behind(&[NodeId(2)])[..2], &[]), []);
    let mut small = healthy();
    small.failed_disk = Some((2, "t"));
    let (cluster, out_of_sync) = (small.build(), &behind(&[NodeId(2)]));
    let found = found_with(&Facts { out_of_sync, ..facts(&cluster) }, &Rules::default());
    assert_eq!(found, [Problem::DeadDisk(NodeId(2), "/failed".to_owned())]);
}

#[test]
fn wrong_replication_factor_is_found() {
    let mut small = healthy();
    small.add("odd", load(1.0), &[0, 1]);
    small.add("odd", load(1.0), &[1, 2]);
    let rules = |replication| Rules { replication, ..Rules::default() };
    assert_eq!(found(&small.build()), []);
    small.add("odd", load(1.0), &[2]);
    let cluster = small.build();
    let odd = |factor| Problem::WrongReplication("odd".to_owned(), factor);
    assert_eq!(found(&cluster), [odd(2)]);
    let all = [odd(3), Problem::WrongReplication("t".to_owned(), 3)];
    assert_eq!(found_with(&facts(&cluster), &rules(Some(3))), all);
    assert_eq!(found_with(&facts(&cluster), &rules(Some(9))), [], "there are four brokers");
}

#[test]
fn broker_is_not_empty_before_its_last_move_has_ended() {
    let mut small = healthy();
    small.capacities.push(1000.0);
    let cluster = small.build();
    small.add("z", load(1.0), &[4, 0, 1]);
    let current = small.build();
    assert_eq!(found_with(&Facts { current: &current, ..facts(&cluster) }, &Rules::default()), []);
}

#[test]
fn new_broker_without_data_is_found() {
    let mut small = healthy();
    small.capacities.push(1000.0);
    let cluster = small.build();
    assert_eq!(found(&cluster), [Problem::EmptyBroker(NodeId(4))]);
    let emptied = Facts { emptied: &[NodeId(4)], ..facts(&cluster) };
    assert_eq!(found_with(&emptied, &Rules::default()), []);
    let demoted = Facts { demoted: &[NodeId(4)], ..facts(&cluster) };
    assert_eq!(found_with(&demoted, &Rules::default()), []);
    let mut small = Small::equal(4, 1000.0);
    small.add("t", load(1.0), &[0, 1, 2]);
    assert_eq!(found(&small.build()), [], "there is not enough for everybody");
}

#[test]
fn problems_are_repaired_after_their_delay() {
    let at = |seconds: u64| Time::from_millis(seconds * 1000);
    let dead = with_dead(NodeId(2)).build();
    let (rules, healthy) = (Rules::default(), healthy().build());
    let delays = [(Kind::DeadBroker, Duration::from_secs(60))];
    let healing = Healing { delays: delays.into() };
    let mut watch = Watch::default();
    let known = watch.update(at(10), detect(&facts(&dead), &rules));
    assert_eq!((known.len(), known[0].since), (1, at(10)));
    watch.update(at(60), detect(&facts(&dead), &rules));
    assert_eq!(watch.next_repair(at(69), &healing), None);
    assert_eq!(watch.next_repair(at(70), &Healing::default()), None, "off unless it is enabled");
    let repair = Some((Kind::DeadBroker, Request::FixOffline));
    assert_eq!(watch.next_repair(at(70), &healing), repair);
    watch.note_requested(at(70), Kind::DeadBroker, Request::FixOffline);
    assert_eq!(watch.next_repair(at(300), &healing), None, "the repair is under way");
    assert_eq!(watch.next_repair(at(1000), &healing), repair);
    // If the problem disappears for a short time, the delay starts again.
    watch.update(at(1001), detect(&facts(&healthy), &rules));
    watch.update(at(1010), detect(&facts(&dead), &rules));
    assert_eq!(watch.next_repair(at(1060), &healing), None);
    assert_eq!(watch.next_repair(at(1070), &healing), repair);
}

#[test]
fn demoted_broker_must_not_lead() {
    let cluster = healthy().build();
    let demoted = Facts { demoted: &[NodeId(2)], ..facts(&cluster) };
    assert_eq!(found_with(&demoted, &Rules::default()), [Problem::DemotedBroker(NodeId(2))]);
    // Each of its partitions has its only other replica on broker 3, which cannot lead now.
    let behind: Vec<(u32, NodeId)> = [2, 6, 10].map(|it| (it, NodeId(3))).to_vec();
    let no_other = Facts { out_of_sync: &behind, ..demoted };
    assert!(!found_with(&no_other, &Rules::default()).contains(&Problem::DemotedBroker(NodeId(2))));
    let moving = Vec::from_iter((0..).take(cluster.partitions()));
    assert_eq!(found_with(&Facts { moving: &moving, ..demoted }, &Rules::default()), []);
    let both = Facts { demoted: &[NodeId(2), NodeId(3)], ..facts(&cluster) };
    assert_eq!(found_with(&both, &Rules::default()), [Problem::DemotedBroker(NodeId(3))]);
}

#[test]
fn internal_topic_may_have_more_replicas() {
    let mut small = healthy();
    small.add("__transaction_state", load(1.0), &[0, 1, 2]);
    let rules = Rules { replication: Some(2), ..Rules::default() };
    assert_eq!(found_with(&facts(&small.build()), &rules), []);
}

//! Tests each of Cruise Control's goals at its limit: slightly inside, and slightly outside.

use crate::common::{Small, load};
use quorate_balancer::{Goal, Load, Settings, View, score};

fn violations(small: &Small, goal: Goal, settings: &Settings) -> usize {
    let cluster = small.build();
    let holds = vec![true; cluster.brokers.len()];
    View::new(&cluster, &cluster.placement, settings, &holds).goal(goal).violations
}

fn check(goal: Goal, cases: &[(&str, Small, usize)]) {
    for (what, small, expected) in cases {
        let found = violations(small, goal, &Settings::default());
        assert_eq!(found, *expected, "{}: {what}", goal.name());
    }
}

/// Two equal brokers. The first one has the partitions `on_first`, the second one `on_second`. Each partition has one
/// replica.
fn two(on_first: &[Load], on_second: &[Load]) -> Small {
    let mut small = Small::equal(2, 1000.0);
    for (broker, loads) in [(0, on_first), (1, on_second)] {
        for load in loads {
            small.add("t", *load, &[broker]);
        }
    }
    small
}

#[test]
fn rack_aware() {
    let with_racks = |replicas: &[i32]| {
        let mut small = Small::equal(4, 1000.0);
        small.racks = vec!["a", "a", "b", "c"];
        small.add("t", load(1.0), replicas);
        small
    };
    check(
        Goal::RackAware,
        &[
            ("three racks", with_racks(&[0, 2, 3]), 0),
            ("one rack twice", with_racks(&[0, 1, 3]), 1),
        ],
    );
}

#[test]
fn topics_that_must_be_led_everywhere() {
    let settings = Settings { topics_led_everywhere: vec!["t".to_owned()], ..Settings::default() };
    let led = two(&[load(1.0)], &[load(1.0)]);
    let missing = two(&[load(1.0), load(1.0)], &[]);
    assert_eq!(violations(&led, Goal::MinTopicLeadersPerBroker, &settings), 0);
    assert_eq!(violations(&missing, Goal::MinTopicLeadersPerBroker, &settings), 1);
    // 0 means an even share: two of four partitions are enough, but not three of five.
    let share = Settings { topic_leaders_min: 0, ..settings };
    let even = two(&[load(1.0); 3], &[load(1.0); 2]);
    let uneven = two(&[load(1.0); 3], &[load(1.0); 1]);
    assert_eq!(violations(&even, Goal::MinTopicLeadersPerBroker, &share), 0);
    assert_eq!(violations(&uneven, Goal::MinTopicLeadersPerBroker, &share), 1);
}

#[test]
fn replica_capacity() {
    let settings = Settings { replicas_max: 3, ..Settings::default() };
    for (replicas, expected) in [(2, 0), (3, 0), (4, 1)] {
        let small = two(&vec![load(1.0); replicas], &[]);
        assert_eq!(violations(&small, Goal::ReplicaCapacity, &settings), expected, "{replicas}");
    }
}

#[test]
fn capacities() {
    // The limits are 80% of 1,000, and 70% for the CPU.
    let of = |load: Load| two(&[load], &[]);
    let disk = |size_mb| of(Load { size_mb, ..Load::default() });
    let inbound = |in_kb| of(Load { in_kb, ..Load::default() });
    let outbound = |out_kb| of(Load { out_kb, ..Load::default() });
    let cpu = |leader_cpu| of(Load { leader_cpu, ..Load::default() });
    for (goal, at, make) in [
        (Goal::DiskCapacity, 800.0, &disk as &dyn Fn(f32) -> Small),
        (Goal::NetworkInboundCapacity, 800.0, &inbound),
        (Goal::NetworkOutboundCapacity, 800.0, &outbound),
        (Goal::CpuCapacity, 700.0, &cpu),
    ] {
        check(
            goal,
            &[
                ("inside", make(at - 0.1), 0),
                ("at the limit", make(at), 0),
                ("outside", make(at + 0.1), 1),
            ],
        );
    }
}

#[test]
fn brokers_of_a_host_share_its_network() {
    let mut small = two(&[Load { in_kb: 900.0, ..Load::default() }], &[load(1.0)]);
    small.hosts = vec!["h", "h"];
    check(Goal::NetworkInboundCapacity, &[("900 of 2,000", small.clone(), 0)]);
    small.add("u", Load { in_kb: 701.0, ..Load::default() }, &[1]);
    check(Goal::NetworkInboundCapacity, &[("1,601 of 2,000", small, 1)]);
}

#[test]
fn numbers_of_replicas_and_leaders() {
    // The average is 50, so the range is 45 to 55.
    let of = |first: usize| two(&vec![load(1.0); first], &vec![load(1.0); 100 - first]);
    for goal in [Goal::ReplicaDistribution, Goal::LeaderReplicaDistribution] {
        check(
            goal,
            &[("inside", of(54), 0), ("at both limits", of(55), 0), ("outside both", of(56), 2)],
        );
    }
}

#[test]
fn shares_of_load() {
    // The average is 100, so the range is 91 to 109.
    let disk = |size_mb| Load { size_mb, ..Load::default() };
    let inbound = |in_kb| Load { in_kb, ..Load::default() };
    let outbound = |out_kb| Load { out_kb, ..Load::default() };
    let cpu = |leader_cpu| Load { leader_cpu, ..Load::default() };
    for (goal, make) in [
        (Goal::DiskUsageDistribution, &disk as &dyn Fn(f32) -> Load),
        (Goal::NetworkInboundUsageDistribution, &inbound),
        (Goal::NetworkOutboundUsageDistribution, &outbound),
        (Goal::CpuUsageDistribution, &cpu),
    ] {
        check(
            goal,
            &[
                ("inside", two(&[make(108.9)], &[make(91.1)]), 0),
                ("at both limits", two(&[make(109.0)], &[make(91.0)]), 0),
                ("outside both", two(&[make(109.1)], &[make(90.9)]), 2),
            ],
        );
    }
}

#[test]
fn shares_follow_capacity() {
    let mut small = two(&[load(100.0)], &[load(200.0)]);
    small.capacities = vec![500.0, 1000.0];
    check(Goal::DiskUsageDistribution, &[("both a fifth full", small, 0)]);
}

#[test]
fn potential_network_out() {
    // The second broker has a follower, and would send the same amount as the leader.
    let of = |out_kb| {
        let mut small = Small::equal(2, 1000.0);
        small.add("t", Load { out_kb, ..Load::default() }, &[0, 1]);
        small
    };
    check(
        Goal::PotentialNwOut,
        &[("inside", of(799.9), 0), ("at the limit", of(800.0), 0), ("outside", of(800.1), 2)],
    );
}

#[test]
fn replicas_of_one_topic() {
    // The average is one per broker, so up to three are allowed. There are four brokers, so that the others can hold
    // the rest.
    let of = |first: usize| {
        let mut small = Small::equal(4, 1000.0);
        let others = [1, 2, 3];
        for partition in 0..4 {
            small.add("t", load(1.0), &[if partition < first { 0 } else { others[partition - 1] }]);
        }
        small
    };
    check(
        Goal::TopicReplicaDistribution,
        &[("two", of(2), 0), ("three", of(3), 0), ("four", of(4), 1)],
    );
}

#[test]
fn leader_network_in_has_no_lower_limit() {
    // The average is 100, so up to 110 are allowed.
    let inbound = |in_kb| Load { in_kb, ..Load::default() };
    check(
        Goal::LeaderBytesInDistribution,
        &[
            ("inside", two(&[inbound(109.9)], &[inbound(90.1)]), 0),
            ("at the limit", two(&[inbound(110.0)], &[inbound(90.0)]), 0),
            ("outside", two(&[inbound(110.1)], &[inbound(89.9)]), 1),
        ],
    );
}

#[test]
fn score_weighs_hard_goals_and_priority() {
    let cluster = two(&[load(1.0)], &[load(1.0)]).build();
    let settings = Settings::default();
    let view = View::new(&cluster, &cluster.placement, &settings, &[true, true]);
    let mut results = view.goals();
    assert!((score(&results) - 100.0).abs() < 1e-9);
    // The weight of the first goal is 1.1^15 x 1.5, and that of the last one is 1. The sum is 44.9956.
    let all: f64 = (0..16).map(|it| 1.1f64.powi(it) * if it > 8 { 1.5 } else { 1.0 }).sum();
    results[15].violations = 1;
    assert!((score(&results) - 100.0 * (1.0 - 1.0 / all)).abs() < 1e-9);
    results[0].violations = 1;
    let lost = (1.0 + 1.5 * 1.1f64.powi(15)) / all;
    assert!((score(&results) - 100.0 * (1.0 - lost)).abs() < 1e-9);
}

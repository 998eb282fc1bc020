//! Brokers whose capacities contradict each other: equal disks and processors, but different networks.

use crate::common::check_steps;
use quorate_balancer::synthetic::Synthetic;
use quorate_balancer::{
    Cluster, Exclusions, Figure, Goal, LeaderInRule, Limits, Plan, Request, Settings, Usage, plan,
};

const NETWORK: [Figure; 3] = [Figure::NetworkIn, Figure::NetworkOut, Figure::LeaderIn];

fn cluster(fast: f64) -> Cluster {
    let networks = vec![1.0, fast];
    Synthetic { networks, use_of_capacity: 0.3, ..Synthetic::even(60, 7) }.build().unwrap()
}

fn checked_plan(cluster: &Cluster, settings: &Settings) -> Plan {
    let plan = plan(cluster, &Request::Rebalance, &Exclusions::default(), settings).unwrap();
    check_steps(cluster, &plan, settings);
    plan
}

/// The smallest and the largest part that any broker has of its share.
fn range(cluster: &Cluster, plan: &Plan, figure: Figure) -> (f64, f64) {
    let usage = Usage::of(cluster, &plan.placement);
    let limits = Limits::new(cluster, &Settings::default(), &usage, &plan.holds);
    let brokers = 0..u16::try_from(cluster.brokers.len()).unwrap();
    brokers
        .map(|it| usage.get(it, figure) / limits.fair(it, figure))
        .fold((f64::INFINITY, 0.0), |(low, high), part| (low.min(part), high.max(part)))
}

/// B15: each broker uses the same part of its own network, with 1 and 10 Gbit/s in one cluster.
#[test]
fn fast_networks_get_ten_times_the_traffic() {
    let cluster = cluster(10.0);
    let plan = checked_plan(&cluster, &Settings::default());
    for figure in NETWORK {
        let (low, high) = range(&cluster, &plan, figure);
        assert!(low > 0.88 && high < 1.12, "{}: {low:.2} to {high:.2}", figure.name());
    }
    // The next plan has almost nothing left to do.
    let balanced = cluster.after(&plan);
    let again = checked_plan(&balanced, &Settings::default()).summary(&balanced);
    let moved_mb = plan.summary(&cluster).moved_mb;
    assert!(again.moved_mb < moved_mb * 0.02, "{} MB after {moved_mb} MB", again.moved_mb);
    // Partitions with much traffic have much data here, so the disks cannot be equal too.
    assert!(plan.given_way.contains(&(Figure::Disk, Figure::NetworkIn)), "{:?}", plan.given_way);
    assert!(plan.given_way.contains(&(Figure::Cpu, Figure::NetworkOut)), "{:?}", plan.given_way);
    let sentences = plan.contradictions(&cluster, &Settings::default()).join("\n");
    assert!(sentences.contains("disk is not shared by capacity"), "{sentences}");
    assert!(sentences.contains("evenly as Cruise Control shares it"), "{sentences}");
}

#[test]
fn disks_stay_equal_if_both_are_possible() {
    let cluster = cluster(1.4);
    let plan = checked_plan(&cluster, &Settings::default());
    for figure in NETWORK.into_iter().chain([Figure::Disk, Figure::Replicas]) {
        let (low, high) = range(&cluster, &plan, figure);
        assert!(low > 0.9 && high < 1.1, "{}: {low:.2} to {high:.2}", figure.name());
    }
}

#[test]
fn disks_come_first_if_the_network_is_no_goal() {
    let cluster = cluster(10.0);
    let settings = Settings { goals: vec![Goal::DiskUsageDistribution], ..Settings::default() };
    let plan = checked_plan(&cluster, &settings);
    let (low, high) = range(&cluster, &plan, Figure::Disk);
    assert!(low > 0.9 && high < 1.1, "{low:.2} to {high:.2}");
    assert_eq!(plan.given_way, []);
}

#[test]
fn setting_selects_cruise_controls_rule_for_leaders() {
    let cluster = cluster(10.0);
    let usage = Usage::of(&cluster, &cluster.placement);
    for (leader_in, expected) in [(LeaderInRule::ByCapacity, 10.0), (LeaderInRule::Evenly, 1.0)] {
        let settings = Settings { leader_in, ..Settings::default() };
        let limits = Limits::new(&cluster, &settings, &usage, &[true; 60]);
        let shares = || (0..60).map(|it| limits.fair(it, Figure::LeaderIn));
        let factor = shares().fold(0.0, f64::max) / shares().fold(f64::INFINITY, f64::min);
        assert!((factor - expected).abs() < 0.01, "{leader_in:?}: {factor}");
    }
}

//! Plans that use only some of the goals.

use crate::common::{Small, check_steps, load};
use quorate_balancer::{
    Cluster, Exclusions, Figure, Goal, Plan, Refusal, Request, Settings, Usage, plan,
};
use quorate_base::NodeId;

fn make(cluster: &Cluster, request: &Request, goals: &[Goal]) -> Result<Plan, Refusal> {
    let settings = Settings { goals: goals.to_vec(), ..Settings::default() };
    let plan = plan(cluster, request, &Exclusions::default(), &settings)?;
    check_steps(cluster, &plan, &settings);
    Ok(plan)
}

/// Large partitions on brokers 0 and 1, and the same number of small ones on 2 and 3.
fn uneven() -> Cluster {
    let mut small = Small::equal(4, 1000.0);
    for _ in 0..20 {
        small.add("large", load(20.0), &[0, 1]);
        small.add("small", load(1.0), &[2, 3]);
    }
    small.build()
}

#[test]
fn only_chosen_goals_move_replicas() {
    let cluster = uneven();
    let rebalance = |goals: &[Goal]| make(&cluster, &Request::Rebalance, goals).unwrap();
    let use_of_disks = |plan: &Plan| -> Vec<f64> {
        let usage = Usage::of(&cluster, &plan.placement);
        (0..4).map(|broker| usage.get(broker, Figure::Disk)).collect()
    };
    let is_even = |disks: &[f64]| disks.iter().all(|it| (185.0..=235.0).contains(it));
    assert!(is_even(&use_of_disks(&rebalance(&[]))));
    assert!(is_even(&use_of_disks(&rebalance(&[Goal::DiskUsageDistribution]))));
    for met in [Goal::RackAware, Goal::DiskCapacity, Goal::ReplicaDistribution] {
        let plan = rebalance(&[met]);
        assert!(plan.steps.is_empty(), "{} moves {:?}", met.name(), plan.steps);
    }
}

#[test]
fn removed_replicas_spread_whatever_the_goals() {
    let cluster = uneven();
    let plan =
        make(&cluster, &Request::RemoveBrokers(vec![NodeId(0)]), &[Goal::RackAware]).unwrap();
    let usage = Usage::of(&cluster, &plan.placement);
    let disks = [2, 3].map(|broker| usage.get(broker, Figure::Disk));
    assert!(disks.iter().all(|it| *it > 150.0), "{disks:?}");
}

#[test]
fn capacity_limit_counts_only_with_its_goal() {
    let full = |size: f32| {
        let mut small = Small::equal(3, 1000.0);
        for broker in [0, 1, 2].repeat(10) {
            let disk_only = quorate_balancer::Load { size_mb: size, ..load(0.0) };
            small.add("t", disk_only, &[broker]);
        }
        small.build()
    };
    let remove = Request::RemoveBrokers(vec![NodeId(0)]);
    // The load that uses 60% of three brokers uses 90% of two.
    let cluster = full(60.0);
    assert!(matches!(make(&cluster, &remove, &[]), Err(Refusal::TooLittleRoom { .. })));
    let with_goal = make(&cluster, &remove, &[Goal::RackAware, Goal::DiskCapacity]);
    assert!(matches!(with_goal, Err(Refusal::TooLittleRoom { .. })));
    assert!(make(&cluster, &remove, &[Goal::RackAware]).is_ok());
    // No plan fills a disk completely.
    assert!(make(&full(66.0), &remove, &[Goal::RackAware]).is_err());
}

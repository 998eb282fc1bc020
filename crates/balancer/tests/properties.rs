//! Checks that hold for every plan, with random clusters that have offline brokers, empty brokers, several disks, and
//! little free capacity.

use crate::common::check_steps;
use proptest::prelude::*;
use quorate_balancer::synthetic::Synthetic;
use quorate_balancer::{Cluster, Exclusions, Plan, Refusal, Request, Settings, plan};
use quorate_base::NodeId;

fn clusters() -> impl Strategy<Value = Synthetic> {
    let shape = (5u16..14, 2usize..6, 1u32..12, 1u8..4, 0u64..1 << 40);
    let state = (0.3f64..0.75, 0u16..2, 0u16..3, 1u8..4, prop_oneof![Just(0.0), Just(0.4)]);
    (shape, state).prop_map(
        |((brokers, racks, topics, replication, seed), (used, dead, empty, disks, hot))| {
            Synthetic {
                brokers,
                racks: vec![1; racks],
                topics,
                partitions: u32::from(brokers) * 8,
                replication,
                use_of_capacity: used,
                hardware: vec![1.0, 1.0, 1.5],
                networks: vec![1.0, 2.0],
                disks,
                empty,
                dead,
                hot_topic: if topics > 1 { hot } else { 0.0 },
                seed,
            }
        },
    )
}

fn try_plan(cluster: &Cluster, request: &Request, exclusions: &Exclusions) -> Option<Plan> {
    let settings = Settings::default();
    let made = plan(cluster, request, exclusions, &settings);
    match made {
        Ok(made) => {
            check_steps(cluster, &made, &settings);
            Some(made)
        }
        // The request is valid, so it can only be refused for lack of capacity, brokers or racks.
        Err(refusal) => {
            assert!(!matches!(refusal, Refusal::UnknownBrokers(_) | Refusal::UnknownTopics(_)));
            None
        }
    }
}

/// The brokers that lose replicas, and the brokers that get them.
fn changes(cluster: &Cluster, plan: &Plan) -> (Vec<u16>, Vec<u16>) {
    let (mut left, mut arrived) = (Vec::new(), Vec::new());
    for partition in 0..u32::try_from(cluster.partitions()).unwrap() {
        let old = cluster.placement.partition(partition).replicas;
        let new = plan.placement.partition(partition).replicas;
        left.extend(old.iter().filter(|it| !new.contains(it)));
        arrived.extend(new.iter().filter(|it| !old.contains(it)));
    }
    (left, arrived)
}

fn id(broker: u16) -> i32 {
    i32::from(broker)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn rebalance_moves_all_offline_replicas_and_no_excluded_topic(made in clusters()) {
        let cluster = made.build().unwrap();
        let exclusions = Exclusions { topics: vec!["t0".to_owned()], ..Exclusions::default() };
        let Some(plan) = try_plan(&cluster, &Request::Rebalance, &exclusions) else { return Ok(()) };
        let stuck: Vec<u32> = plan.left.iter().map(|it| it.partition).collect();
        for partition in 0..u32::try_from(cluster.partitions()).unwrap() {
            let old = cluster.placement.partition(partition);
            let new = plan.placement.partition(partition);
            if !stuck.contains(&partition) {
                prop_assert!(new.replicas.iter().all(|it| plan.holds[usize::from(*it)]));
            }
            let was_online = old.replicas.iter().all(|it| plan.holds[usize::from(*it)]);
            if cluster.name_of(partition).0 == "t0" && was_online {
                prop_assert_eq!(old, new);
            }
        }
    }

    #[test]
    fn replicas_arrive_only_on_added_brokers(made in clusters()) {
        let made = Synthetic { empty: 2, dead: 0, ..made };
        let cluster = made.build().unwrap();
        let added = [made.brokers - 2, made.brokers - 1];
        let request = Request::AddBrokers(NodeId::list(&added.map(id)));
        let Some(plan) = try_plan(&cluster, &request, &Exclusions::default()) else { return Ok(()) };
        let (_, arrived) = changes(&cluster, &plan);
        prop_assert!(arrived.iter().all(|it| added.contains(it)));
        prop_assert!(!arrived.is_empty());
    }

    #[test]
    fn replicas_leave_only_removed_brokers(made in clusters()) {
        let made = Synthetic { dead: 0, ..made };
        let cluster = made.build().unwrap();
        let request = Request::RemoveBrokers(vec![NodeId(0), NodeId(1)]);
        let Some(plan) = try_plan(&cluster, &request, &Exclusions::default()) else { return Ok(()) };
        let (left, _) = changes(&cluster, &plan);
        prop_assert!(left.iter().all(|it| *it < 2));
        prop_assert!(plan.left.is_empty());
        for partition in 0..u32::try_from(cluster.partitions()).unwrap() {
            prop_assert!(plan.placement.partition(partition).replicas.iter().all(|it| *it >= 2));
        }
    }

    #[test]
    fn fixing_offline_replicas_touches_no_others(made in clusters()) {
        let made = Synthetic { dead: 1, ..made };
        let cluster = made.build().unwrap();
        let Some(plan) = try_plan(&cluster, &Request::FixOffline, &Exclusions::default()) else { return Ok(()) };
        let (left, _) = changes(&cluster, &plan);
        prop_assert!(left.iter().all(|it| *it == 0));
        let is_offline = |it: &u32| plan.placement.partition(*it).replicas.contains(&0);
        let offline = (0..u32::try_from(cluster.partitions()).unwrap()).filter(is_offline);
        prop_assert!(offline.eq(plan.left.iter().map(|it| it.partition)));
    }

    #[test]
    fn demoting_moves_leaders_and_no_data(made in clusters()) {
        let cluster = made.build().unwrap();
        let request = Request::DemoteBrokers(vec![NodeId(2)]);
        let Some(plan) = try_plan(&cluster, &request, &Exclusions::default()) else { return Ok(()) };
        prop_assert_eq!(plan.summary(&cluster).moves, 0);
        for partition in 0..u32::try_from(cluster.partitions()).unwrap() {
            let replicas = plan.placement.partition(partition);
            if replicas.leader_broker() == 2 {
                prop_assert!(plan.left.iter().any(|it| it.partition == partition));
            } else if cluster.placement.partition(partition).leader_broker() == 2 {
                prop_assert_eq!(replicas.replicas.last(), Some(&2));
            }
        }
    }

    #[test]
    fn replication_factor_becomes_what_was_asked(made in clusters(), wanted in 1u8..5) {
        let cluster = made.build().unwrap();
        let request = Request::ChangeReplication(vec![("t0".to_owned(), wanted)]);
        let Some(plan) = try_plan(&cluster, &request, &Exclusions::default()) else { return Ok(()) };
        for partition in 0..u32::try_from(cluster.partitions()).unwrap() {
            if cluster.name_of(partition).0 == "t0" && plan.left.is_empty() {
                prop_assert_eq!(plan.placement.partition(partition).replicas.len(), usize::from(wanted));
            }
        }
    }

    #[test]
    fn disks_are_levelled_inside_brokers(made in clusters()) {
        let made = Synthetic { disks: 3, dead: 0, ..made };
        let cluster = made.build().unwrap();
        let Some(plan) = try_plan(&cluster, &Request::BalanceDisks, &Exclusions::default()) else { return Ok(()) };
        prop_assert_eq!(plan.summary(&cluster).moves, 0);
        let request = Request::RemoveDisks(vec![(NodeId(0), "/data1".to_owned())]);
        if let Some(plan) = try_plan(&cluster, &request, &Exclusions::default()) {
            prop_assert_eq!(plan.summary(&cluster).moves, 0);
            for partition in 0..u32::try_from(cluster.partitions()).unwrap() {
                prop_assert!(!plan.disks_of(partition).contains(&(0, 1)));
            }
        }
    }

    #[test]
    fn the_same_seed_gives_the_same_plan(made in clusters()) {
        let cluster = made.build().unwrap();
        let once = try_plan(&cluster, &Request::Rebalance, &Exclusions::default());
        let again = try_plan(&cluster, &Request::Rebalance, &Exclusions::default());
        prop_assert_eq!(once.map(|it| it.steps), again.map(|it| it.steps));
    }

    #[test]
    fn a_plan_moves_at_most_the_allowed_data(made in clusters()) {
        let cluster = made.build().unwrap();
        let exclusions = Exclusions { data_max_mb: Some(5000.0), ..Exclusions::default() };
        let Some(plan) = try_plan(&cluster, &Request::RelieveBroker(NodeId(3)), &exclusions) else { return Ok(()) };
        prop_assert!(plan.summary(&cluster).moved_mb <= 5000.0);
        let (left, _) = changes(&cluster, &plan);
        prop_assert!(left.iter().all(|it| *it == 3 || !plan.holds[usize::from(*it)]));
    }
}

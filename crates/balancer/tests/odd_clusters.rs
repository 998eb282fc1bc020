//! Every kind of request for tiny clusters in which anything may be dead, empty or excluded.

use crate::common::load;
use quorate_balancer::{
    Broker, BrokerState, Cluster, ClusterBuilder, Exclusions, NewPartition, Placement, Reason,
    Request, Settings, plan,
};
use quorate_base::{NodeId, Prng};

fn pick(random: &mut Prng, bound: i32) -> i32 {
    i32::try_from(random.below(u64::from(bound.unsigned_abs()))).unwrap()
}

/// Returns the cluster and its number of brokers.
fn cluster(random: &mut Prng) -> (Cluster, i32) {
    let mut builder = ClusterBuilder::default();
    let (brokers, racks) = (1 + pick(random, 6), 1 + pick(random, 4));
    for id in 0..brokers {
        let state = if random.chance(1, 8) { BrokerState::Dead } else { BrokerState::Alive };
        let (id, rack, host) = (NodeId(id), format!("r{}", id % racks), String::new());
        let (cpu, network_in_kb, network_out_kb) = (5000.0, 5000.0, 5000.0);
        builder
            .add_broker(Broker { id, rack, host, state, cpu, network_in_kb, network_out_kb })
            .unwrap();
    }
    let disks: Vec<i32> = (0..brokers).map(|_| 1 + pick(random, 3)).collect();
    for (id, count) in (0..).zip(&disks) {
        for disk in 0..*count {
            builder
                .add_disk(NodeId(id), &format!("/d{disk}"), 2000.0, !random.chance(1, 10))
                .unwrap();
        }
    }
    for topic in ["a", "b"] {
        let factor = 1 + pick(random, brokers.min(3));
        for number in 0..=pick(random, 6).unsigned_abs() {
            let first = pick(random, brokers);
            let ids: Vec<i32> = (0..factor).map(|it| (first + it) % brokers).collect();
            let mut disk =
                |id: &i32| u8::try_from(pick(random, disks[id.unsigned_abs() as usize])).unwrap();
            let disks: Vec<u8> = ids.iter().map(&mut disk).collect();
            let (replicas, load) = (NodeId::list(&ids), load(pick(random, 200) as f32));
            let leader = Some(NodeId((first + pick(random, factor)) % brokers));
            builder
                .add_partition(&NewPartition {
                    topic,
                    number,
                    load,
                    replicas: &replicas,
                    leader,
                    disks: &disks,
                })
                .unwrap();
        }
    }
    (builder.build().unwrap(), brokers)
}

fn requests(named: NodeId, factor: u8) -> [Request; 11] {
    [
        Request::Rebalance,
        Request::AddBrokers(vec![named]),
        Request::RemoveBrokers(vec![named]),
        Request::DemoteBrokers(vec![named]),
        Request::RemoveDisks(vec![(named, "/d0".to_owned())]),
        Request::FixOffline,
        Request::ChangeReplication(vec![("a".to_owned(), factor)]),
        Request::PreferredLeaders,
        Request::BalanceDisks,
        Request::RelieveBroker(named),
        Request::RelieveDisk(named, "/d0".to_owned()),
    ]
}

/// The brokers of a partition's replicas that are online.
fn online(cluster: &Cluster, placement: &Placement, partition: u32) -> Vec<u16> {
    let works = |(broker, disk): &(u16, usize)| {
        cluster.brokers[usize::from(*broker)].state == BrokerState::Alive
            && cluster.disks_of(*broker)[*disk].is_alive
    };
    placement.disks_of(partition).filter(works).map(|(broker, _)| broker).collect()
}

#[test]
fn any_request_is_planned_correctly_or_refused() {
    let mut planned = [0; 11];
    for seed in 0..120u64 {
        let mut random = Prng::new(seed);
        let (cluster, brokers) = cluster(&mut random);
        let named = u16::try_from(pick(&mut random, brokers)).unwrap();
        let factor = u8::try_from(1 + pick(&mut random, 3)).unwrap();
        let closed =
            (0..brokers).filter(|_| seed.is_multiple_of(4) && random.chance(3, 4)).map(NodeId);
        let cordoned = u16::try_from(seed % 20).ok().filter(|it| i32::from(*it) < brokers);
        let exclusions = Exclusions {
            no_new_replicas: closed.collect(),
            cordoned: cordoned.iter().map(|it| NodeId((*it).into())).collect(),
            ..Exclusions::default()
        };
        for (kind, request) in requests(NodeId(named.into()), factor).iter().enumerate() {
            let Ok(plan) = plan(&cluster, request, &exclusions, &Settings::default()) else {
                continue;
            };
            planned[kind] += 1;
            for partition in 0..u32::try_from(cluster.partitions()).unwrap() {
                let case = format!("seed {seed}, {request:?}, partition {partition}");
                let (old, new) =
                    (cluster.placement.partition(partition), plan.placement.partition(partition));
                let before = online(&cluster, &cluster.placement, partition);
                let after = online(&cluster, &plan.placement, partition);
                for broker in new.replicas.iter().filter(|it| !old.replicas.contains(it)) {
                    let is_closed = exclusions.no_new_replicas.contains(&NodeId((*broker).into()));
                    assert!(after.contains(broker) && !is_closed, "{case}");
                }
                let keeps_cordoned = cordoned.is_some_and(|it| new.replicas.contains(&it));
                let is_demotion = matches!(request, Request::DemoteBrokers(_));
                assert!(!keeps_cordoned || is_demotion || old.replicas == new.replicas, "{case}");
                assert!(after.len() >= before.len().min(new.replicas.len()), "{case}");
                if let Some(left) = plan.left.iter().find(|it| it.partition == partition) {
                    let must_leave = matches!(request, Request::RemoveBrokers(_))
                        && old.replicas.contains(&named);
                    assert!(
                        !must_leave || !matches!(left.reason, Reason::Cordoned | Reason::NoPlace),
                        "{case}"
                    );
                    if left.reason == Reason::NoPlaceForOne {
                        assert!(!must_leave || !new.replicas.contains(&named), "{case}");
                    }
                    continue;
                }
                let holds = match request {
                    Request::RemoveBrokers(_) => !new.replicas.contains(&named),
                    Request::RemoveDisks(_) => {
                        !plan.placement.disks_of(partition).any(|it| it == (named, 0))
                    }
                    // A replica that stays on its broker stays on its disk, whatever the plan says.
                    Request::FixOffline | Request::Rebalance => {
                        let works = |it: &u16| before.contains(it) || !old.replicas.contains(it);
                        new.replicas.len() == old.replicas.len() && new.replicas.iter().all(works)
                    }
                    Request::PreferredLeaders => new.leader == 0 && new.replicas == old.replicas,
                    Request::ChangeReplication(_) if cluster.name_of(partition).0 == "a" => {
                        // It gives up no working copy while it keeps one that is offline.
                        let kept = before.iter().filter(|it| new.replicas.contains(it)).count();
                        new.replicas.len() == usize::from(factor)
                            && (cordoned.is_some() || kept >= before.len().min(new.replicas.len()))
                    }
                    _ => new.replicas.len() == old.replicas.len(),
                };
                assert!(holds, "{case}: {old:?} to {new:?}");
            }
        }
    }
    assert!(planned.iter().all(|it| *it >= 12), "too many requests were refused: {planned:?}");
}

/// Strimzi repeats a removal after its brokers are empty or gone. Others may be restarting at that moment.
#[test]
fn removal_of_empty_brokers_is_never_refused() {
    let mut empty_brokers = 0;
    for seed in 0..250 {
        let (cluster, brokers) = cluster(&mut Prng::new(seed));
        let mut empty: Vec<NodeId> = (0..brokers).map(NodeId).collect();
        for partition in 0..u32::try_from(cluster.partitions()).unwrap() {
            let replicas = cluster.placement.partition(partition).replicas;
            empty.retain(|id| !replicas.iter().any(|it| NodeId((*it).into()) == *id));
        }
        empty_brokers += empty.len();
        let request = Request::RemoveBrokers(empty);
        let plan = plan(&cluster, &request, &Exclusions::default(), &Settings::default());
        assert_eq!(plan.map(|it| it.steps), Ok(Vec::new()), "seed {seed}");
    }
    assert!(empty_brokers > 10, "{empty_brokers}");
}

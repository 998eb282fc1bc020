//! Changes the replication factor. The result is a cluster in which the new replicas still need a broker.

use crate::figures::{Figure, Usage};
use crate::model::{Broker, BrokerIndex, BrokerState, Cluster, Placement};
use crate::number::{broker_index, index_u32};
use crate::refusal::Refusal;
use crate::request::Scope;
use quorate_base::NodeId;
use std::collections::BTreeMap;

/// The same cluster with another number of replicas. New replicas are on an additional broker at the end, which is
/// offline. So the search treats them like all replicas that must move. Surplus replicas are removed: first those
/// that are offline or on `unwanted` brokers, then those that are not in sync, then those that share a rack, then those
/// on the fullest disks. Excluded topics keep their replicas.
pub(crate) fn with_replication(
    cluster: &Cluster,
    changes: &[(String, u8)],
    scope: &Scope,
    unwanted: &[NodeId],
) -> Result<Cluster, Refusal> {
    let mut wanted: BTreeMap<&str, u8> =
        changes.iter().map(|(topic, replicas)| (topic.as_str(), *replicas)).collect();
    let fixed = cluster.topics.iter().zip(&scope.fixed_topics).filter(|(_, is_fixed)| **is_fixed);
    let excluded = fixed.filter_map(|(topic, _)| wanted.remove_entry(topic.name.as_str()));
    let excluded: Vec<String> = excluded.map(|(name, _)| name.to_owned()).collect();
    if wanted.is_empty() && !excluded.is_empty() {
        return Err(Refusal::ExcludedTopics(excluded));
    }
    let holders = scope.roles.iter().filter(|role| role.holds).count();
    for (topic, replicas) in &wanted {
        if *replicas == 0 || usize::from(*replicas) > holders {
            return Err(Refusal::TooFewBrokers {
                topic: (*topic).to_owned(),
                replicas: usize::from(*replicas),
                brokers: holders,
                fits: Vec::new(),
            });
        }
    }
    let usage = Usage::of(cluster, &cluster.placement);
    let nowhere = broker_index(cluster.brokers.len());
    let (mut first, mut brokers) = (vec![0], Vec::new());
    let (mut leaders, mut disks) = (Vec::new(), Vec::new());
    for (index, topic) in cluster.topics.iter().enumerate() {
        let replicas = wanted.remove(topic.name.as_str());
        for partition in cluster.partitions_of(index) {
            let slots = cluster.placement.slots(partition);
            let mut kept: Vec<usize> = slots.clone().collect();
            let leader = slots.start + cluster.placement.partition(partition).leader;
            if let Some(replicas) = replicas.map(usize::from) {
                let lags = |broker| scope.out_of_sync.contains(&(partition, broker));
                while kept.len() > replicas {
                    kept.remove(least_useful(cluster, &usage, &kept, leader, unwanted, lags));
                }
            }
            let leader = kept.iter().position(|slot| *slot == leader).unwrap_or(0);
            leaders.push(u8::try_from(leader).expect("a partition has at most 200 replicas"));
            brokers.extend(kept.iter().map(|slot| cluster.placement.brokers[*slot]));
            if !cluster.placement.disks.is_empty() {
                disks.extend(kept.iter().map(|slot| cluster.placement.disks[*slot]));
            }
            let missing = replicas.map_or(0, |it| usize::from(it).saturating_sub(kept.len()));
            brokers.extend(std::iter::repeat_n(nowhere, missing));
            if !cluster.placement.disks.is_empty() {
                disks.extend(std::iter::repeat_n(0, missing));
            }
            first.push(index_u32(brokers.len()));
        }
    }
    if !wanted.is_empty() {
        return Err(Refusal::UnknownTopics(wanted.keys().map(|it| (*it).to_owned()).collect()));
    }
    let missing = Broker {
        id: NodeId(i32::MAX),
        rack: String::new(),
        host: String::new(),
        state: BrokerState::Dead,
        cpu: 0.0,
        network_in_kb: 0.0,
        network_out_kb: 0.0,
    };
    let placement = Placement::new(first, brokers, leaders, disks);
    Ok(cluster.with_one_more(missing, placement))
}

/// Selects which of these slots to remove.
fn least_useful(
    cluster: &Cluster,
    usage: &Usage,
    slots: &[usize],
    leader: usize,
    unwanted: &[NodeId],
    lags: impl Fn(BrokerIndex) -> bool,
) -> usize {
    let broker = |slot: usize| cluster.placement.brokers[slot];
    let rack = |slot: usize| cluster.rack(broker(slot));
    let shares_rack = |at: usize| {
        let others = slots.iter().enumerate().filter(|(other, _)| *other != at);
        others.map(|(_, slot)| rack(*slot)).any(|it| it == rack(slots[at]))
    };
    let fill = |broker: BrokerIndex| {
        usage.get(broker, Figure::Disk) / cluster.disk_mb(broker).max(f64::MIN_POSITIVE)
    };
    let is_offline = |at: usize| {
        let broker = &cluster.brokers[usize::from(broker(slots[at]))];
        broker.state != BrokerState::Alive
            || unwanted.contains(&broker.id)
            || cluster.is_on_failed_disk(index_u32(slots[at]))
    };
    let candidates = (0..slots.len()).filter(|at| slots[*at] != leader || is_offline(*at));
    let order = |a: &usize, b: &usize| {
        let by_rack = shares_rack(*a).cmp(&shares_rack(*b));
        is_offline(*a)
            .cmp(&is_offline(*b))
            .then(lags(broker(slots[*a])).cmp(&lags(broker(slots[*b]))))
            .then(by_rack)
            .then(fill(broker(slots[*a])).total_cmp(&fill(broker(slots[*b]))))
    };
    candidates.max_by(order).expect("the partition has a follower that can be removed")
}

//! `GET kafka_cluster_state`: all replicas, and which of them are out of sync.

use super::error::ApiError;
use super::operation::selected_topics;
use super::query::Query;
use crate::Observation;
use quorate_balancer::{BrokerIndex, BrokerState};
use quorate_base::NodeId;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Counts per broker, and the partitions that have a problem.
pub(crate) fn kafka_cluster_state(
    observation: &Observation,
    query: &Query,
) -> Result<Value, ApiError> {
    let cluster = observation.current();
    let topics = selected_topics(query, cluster)?;
    let id = |broker: BrokerIndex| cluster.brokers[usize::from(broker)].id;
    let zeros = || cluster.brokers.iter().map(|it| (it.id, 0_u64)).collect::<BTreeMap<_, _>>();
    let (mut leaders, mut replicas, mut behind, mut offline) = (zeros(), zeros(), zeros(), zeros());
    let (mut without_leader, mut with_offline) = (Vec::new(), Vec::new());
    let (mut under_replicated, mut below_min_isr, mut others) =
        (Vec::new(), Vec::new(), Vec::new());
    let is_dead = |broker: BrokerIndex, disk: usize| {
        let disk_is_dead = cluster.disks_of(broker).get(disk).is_some_and(|disk| !disk.is_alive);
        cluster.brokers[usize::from(broker)].state == BrokerState::Dead || disk_is_dead
    };
    for partition in (0..).take(cluster.partitions()) {
        let (name, number) = cluster.name_of(partition);
        if topics.as_ref().is_some_and(|it| !it.contains(name)) {
            continue;
        }
        let placed = cluster.placement.partition(partition);
        let first = observation.out_of_sync.partition_point(|(it, _)| *it < partition);
        let out_of_sync: Vec<NodeId> = observation.out_of_sync[first..]
            .iter()
            .take_while(|(it, _)| *it == partition)
            .map(|(_, broker)| *broker)
            .collect();
        let mut offline_here = Vec::new();
        for (broker, disk) in cluster.placement.disks_of(partition) {
            let broker_id = id(broker);
            *replicas.entry(broker_id).or_default() += 1;
            *behind.entry(broker_id).or_default() += u64::from(out_of_sync.contains(&broker_id));
            if is_dead(broker, disk) {
                *offline.entry(broker_id).or_default() += 1;
                offline_here.push(broker_id);
            }
        }
        let leader = observation.leader(partition).map(id);
        if let Some(leader) = leader {
            *leaders.entry(leader).or_default() += 1;
        }
        let all: Vec<NodeId> = placed.replicas.iter().map(|it| id(*it)).collect();
        let in_sync: Vec<NodeId> =
            all.iter().copied().filter(|it| !out_of_sync.contains(it)).collect();
        let json = || {
            json!({
                "topic": name,
                "partition": number,
                "leader": leader.map_or(-1, |it| it.0),
                "replicas": all,
                "in-sync": in_sync,
                "out-of-sync": out_of_sync,
                "offline": offline_here,
            })
        };
        let mut is_fine = true;
        let mut list = |is_member: bool, list: &mut Vec<Value>| {
            if is_member {
                list.push(json());
                is_fine = false;
            }
        };
        list(leader.is_none(), &mut without_leader);
        list(!offline_here.is_empty(), &mut with_offline);
        list(!out_of_sync.is_empty(), &mut under_replicated);
        list(observation.below_min_isr.binary_search(&partition).is_ok(), &mut below_min_isr);
        if is_fine && query.is_true("verbose", false) {
            others.push(json());
        }
    }
    let mut partitions = json!({
        "offline": without_leader,
        "with-offline-replicas": with_offline,
        "urp": under_replicated,
        "under-min-isr": below_min_isr,
    });
    if query.is_true("verbose", false) {
        partitions["other"] = json!(others);
    }
    let directories = |is_alive: bool| {
        let by_broker = (0..).zip(&cluster.brokers).map(|(index, broker)| {
            let disks = cluster.disks_of(index).iter().filter(|disk| disk.is_alive == is_alive);
            (broker.id, disks.map(|disk| disk.path.as_str()).collect::<Vec<_>>())
        });
        by_broker.collect::<BTreeMap<_, _>>()
    };
    let controllers: BTreeMap<NodeId, bool> =
        cluster.brokers.iter().map(|it| (it.id, observation.controller == Some(it.id))).collect();
    let total: u64 = replicas.values().sum();
    let summary = json!({
        "Brokers": cluster.brokers.len(),
        "Topics": cluster.topics.len(),
        "Partitions": cluster.partitions(),
        "Replicas": total,
        "AvgReplicationFactor": total as f64 / cluster.partitions().max(1) as f64,
        "AvgReplicasPerBroker": total as f64 / cluster.brokers.len().max(1) as f64,
        "MaxReplicasPerBroker": replicas.values().max(),
    });
    Ok(json!({
        "KafkaBrokerState": {
            "IsController": controllers,
            "LeaderCountByBrokerId": leaders,
            "ReplicaCountByBrokerId": replicas,
            "OutOfSyncCountByBrokerId": behind,
            "OfflineReplicaCountByBrokerId": offline,
            "OnlineLogDirsByBrokerId": directories(true),
            "OfflineLogDirsByBrokerId": directories(false),
            "Summary": summary,
        },
        "KafkaPartitionState": partitions,
        "version": 1,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::load::{broker_stats, partition_load};
    use crate::cluster::{BrokerInfo, ClusterState, PartitionInfo, TopicInfo};

    const BROKERS: [NodeId; 3] = [NodeId(0), NodeId(1), NodeId(2)];

    /// Each partition that three brokers can have: any replicas, moves, in-sync replicas and leader.
    fn all_partitions() -> Vec<PartitionInfo> {
        let some =
            |bits: u32| Vec::from_iter(BROKERS.into_iter().filter(|it| bits >> it.0 & 1 == 1));
        let mut all = Vec::new();
        for bits in 0..1 << 12 {
            let [replicas, adding, removing, isr] = [0, 3, 6, 9].map(|it| bits >> it & 7);
            let is_possible = (adding | removing | isr) & !replicas == 0 && adding & removing == 0;
            if !is_possible || replicas == adding || replicas == removing {
                continue;
            }
            let [replicas, adding, removing, isr] = [replicas, adding, removing, isr].map(some);
            let it = PartitionInfo { replicas, adding, removing, isr, ..Default::default() };
            all.extend(it.isr.iter().map(|id| PartitionInfo { leader: Some(*id), ..it.clone() }));
            all.push(it);
        }
        all
    }

    fn observe(partition: &PartitionInfo) -> Observation {
        let broker = |id| (id, BrokerInfo { is_alive: true, ..Default::default() });
        let topic = TopicInfo { partitions: vec![partition.clone()], ..Default::default() };
        let (brokers, topics) = (BROKERS.map(broker).into(), [("t".to_owned(), topic)].into());
        let state = ClusterState { brokers, topics, ..Default::default() };
        let (meter, capacities, plans) = Default::default();
        Observation::of(&state, &meter, &capacities, &BTreeMap::new(), &plans).unwrap()
    }

    #[test]
    fn reads_show_what_kafka_says_of_each_partition() {
        let query = Query::parse("verbose=true&populate_disk_info=true").unwrap();
        let all = all_partitions();
        assert!(all.len() > 300, "{}", all.len());
        for it in all {
            let (observation, leader) = (observe(&it), it.leader.map_or(-1, |id| id.0));
            let state = kafka_cluster_state(&observation, &query).unwrap();
            let lists = &state["KafkaPartitionState"];
            let list = match it.leader {
                None => "offline",
                Some(_) if it.isr != it.replicas => "urp",
                Some(_) => "other",
            };
            let shown = ["leader", "replicas", "in-sync"].map(|name| lists[list][0][name].clone());
            assert_eq!(shown, [json!(leader), json!(it.replicas), json!(it.isr)], "{it:?}");
            let record = &partition_load(&observation, &query).unwrap()["records"][0];
            let followers = Vec::from_iter(it.replicas.iter().filter(|id| id.0 != leader));
            assert_eq!(record["leader"], leader, "{it:?}");
            assert_eq!(record["followers"], json!(followers), "{it:?}");
            let (load, counts) = (broker_stats(&observation, &query), &state["KafkaBrokerState"]);
            for (index, id) in BROKERS.into_iter().enumerate() {
                let (broker, key) = (&load["brokers"][index], id.to_string());
                let replicas = [
                    &broker["Replicas"],
                    &broker["DiskState"][""]["NumReplicas"],
                    &counts["ReplicaCountByBrokerId"][&key],
                ];
                let leaders = [
                    &broker["Leaders"],
                    &broker["DiskState"][""]["NumLeaderReplicas"],
                    &counts["LeaderCountByBrokerId"][&key],
                ];
                assert_eq!(replicas, [&json!(u8::from(it.replicas.contains(&id))); 3], "{it:?}");
                assert_eq!(leaders, [&json!(u8::from(id.0 == leader)); 3], "{it:?}");
            }
        }
    }
}

//! The balancer's own topics have three replicas, or as many as the cluster has brokers. Plans that change the number of
//! brokers adapt them.

use crate::cluster::{ClusterState, LiveCluster, PartitionInfo};
use crate::topic::{REPLICAS_MAX, min_in_sync_of};
use quorate_balancer::Request;
use quorate_base::NodeId;
use quorate_operations::{PartitionMove, TopicPartition};
use std::collections::BTreeMap;

/// The names of the balancer's own topics begin with this.
pub const OWN_TOPIC_PREFIX: &str = "__quorate_";

/// The balancer's own partitions whose number of replicas changes, with their replicas before the plan.
#[derive(Debug, Default)]
pub(crate) struct Resized(Vec<(TopicPartition, Vec<NodeId>)>);

impl Resized {
    /// Adjusts the replicas of the balancer's own topics before the search begins. Otherwise these topics would keep a
    /// cluster from shrinking. And a cluster that has grown would lose its operations if one broker failed. `closed`
    /// brokers get no replicas.
    pub fn new(state: &mut ClusterState, request: &Request, closed: &[NodeId]) -> Resized {
        let ClusterState { brokers, topics, .. } = state;
        let mut resized = Vec::new();
        for (topic, info) in
            topics.iter_mut().filter(|(name, _)| name.starts_with(OWN_TOPIC_PREFIX))
        {
            for (partition, it) in (0..).zip(&mut info.partitions).filter(|(_, it)| !it.is_moving())
            {
                let before = it.replicas.clone();
                let is_open = |id: &&NodeId| !before.contains(id) && !closed.contains(id);
                match request {
                    Request::RemoveBrokers(leaving) => {
                        // A broker that restarts counts too.
                        let free = brokers
                            .iter()
                            .filter(|(id, it)| it.is_registered && !leaving.contains(id));
                        let mut free = free.map(|(id, _)| id).filter(is_open).count();
                        it.replicas.retain(|id| {
                            !leaving.contains(id)
                                || free.checked_sub(1).map(|rest| free = rest).is_some()
                        });
                    }
                    // Kafka may refuse a target with a closed broker.
                    _ if before.iter().any(|id| closed.contains(id)) => {}
                    Request::AddBrokers(_) | Request::Rebalance => {
                        let is_named = |id: &NodeId| !matches!(request, Request::AddBrokers(added) if !added.contains(id));
                        let running = brokers.iter().filter(|(id, it)| it.is_alive && is_named(id));
                        let missing = REPLICAS_MAX.saturating_sub(before.len());
                        it.replicas.extend(running.map(|(id, _)| id).filter(is_open).take(missing));
                    }
                    _ => {}
                }
                if it.replicas.is_empty() {
                    it.replicas = before;
                } else if it.replicas != before {
                    resized.push((TopicPartition { topic: topic.clone(), partition }, before));
                }
            }
        }
        Resized(resized)
    }

    /// Completes the moves of a plan for the changed state. Returns a note for each partition.
    pub fn complete(self, state: &ClusterState, moves: &mut Vec<PartitionMove>) -> Vec<String> {
        let mut notes = Vec::new();
        for (partition, from) in self.0 {
            let info = state.topics.get(&partition.topic);
            let Some(info) = info.and_then(|it| it.partitions.get(partition.partition as usize))
            else {
                continue;
            };
            let (before, after) = (from.len(), info.replicas.len());
            notes.push(format!("{partition} gets {after} instead of {before} replicas, to fit the number of brokers."));
            match moves.iter_mut().find(|it| it.partition == partition) {
                Some(planned) => planned.from = from,
                None => moves.insert(
                    0,
                    PartitionMove {
                        partition,
                        topic_id: None,
                        from,
                        leader: info.leader,
                        via: Vec::new(),
                        to: info.replicas.clone(),
                        directories: Default::default(),
                        needs_room: Vec::new(),
                        elects_leader: false,
                        bytes: 0,
                    },
                ),
            }
        }
        notes
    }
}

/// Gives the balancer's topics the `min.insync.replicas` that fits their number of replicas. `now` has the present values.
pub(crate) fn adapt_min_in_sync(cluster: &mut LiveCluster, now: &BTreeMap<String, usize>) {
    for (topic, min) in now.iter().filter(|(name, _)| name.starts_with(OWN_TOPIC_PREFIX)) {
        let partition = cluster.state().topics.get(topic).and_then(|it| it.partitions.first());
        let Some(wanted) = partition.and_then(|it| better_min_in_sync(it, *min)) else { continue };
        match cluster.set_for_topic(topic, crate::cluster::MIN_IN_SYNC, &wanted.to_string()) {
            Ok(()) => tracing::info!(
                "{topic} now has min.insync.replicas={wanted}, to fit its number of replicas."
            ),
            Err(why) => tracing::warn!(
                "{topic} needs min.insync.replicas={wanted}. The balancer tries again: {why}"
            ),
        }
    }
}

/// Keeps Kafka from deleting old tasks. Any client's request for metadata may have created their topic, with the default settings.
pub(crate) fn keep_compacted(cluster: &mut LiveCluster) {
    const POLICY: &str = "cleanup.policy";
    let all = cluster.topic_setting(&[quorate_operations::OPERATIONS_TOPIC], POLICY);
    for (topic, policy) in all.iter().filter(|(_, it)| *it != "compact") {
        let next = match cluster.set_for_topic(topic, POLICY, "compact") {
            Ok(()) => "The balancer has set it to compact".to_owned(),
            Err(why) => format!("The balancer cannot set it to compact, and tries again: {why}"),
        };
        tracing::warn!("With {POLICY}={policy}, Kafka would delete the tasks in {topic}. {next}.");
    }
}

/// `None`: the value stays. An administrator may choose a higher one for a topic with enough replicas.
fn better_min_in_sync(partition: &PartitionInfo, now: usize) -> Option<usize> {
    let replicas = partition.replicas.len();
    let wanted = min_in_sync_of(replicas);
    let is_wrong = now < wanted || (now > wanted && replicas < REPLICAS_MAX);
    (is_wrong && !partition.is_moving() && partition.isr.len() >= wanted).then_some(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{BrokerInfo, TopicInfo};

    #[test]
    fn min_in_sync_follows_the_number_of_replicas() {
        let ids = |count| (0..count).map(NodeId).collect::<Vec<_>>();
        for (replicas, in_sync, now, expected) in [
            (3, 3, 1, Some(2)),
            (3, 1, 1, None),
            (3, 3, 2, None),
            (5, 5, 3, None),
            (2, 1, 2, Some(1)),
            (1, 1, 1, None),
        ] {
            let mut partition =
                PartitionInfo { replicas: ids(replicas), isr: ids(in_sync), ..Default::default() };
            assert_eq!(better_min_in_sync(&partition, now), expected, "{partition:?}");
            partition.adding = ids(1);
            assert_eq!(better_min_in_sync(&partition, now), None);
        }
    }

    #[test]
    fn own_topics_follow_the_number_of_brokers() {
        let remove = |ids: &[i32]| Request::RemoveBrokers(NodeId::list(ids));
        let add = |ids: &[i32]| Request::AddBrokers(NodeId::list(ids));
        let cases: [(i32, &[i32], Request, &[i32]); 8] = [
            (3, &[1, 2, 3], remove(&[3]), &[1, 2]),
            (4, &[1, 2, 3], remove(&[3]), &[]),
            (4, &[1, 2, 3], remove(&[2, 3]), &[1, 2]),
            (3, &[1, 2, 3], remove(&[1, 2, 3]), &[]),
            (4, &[1], add(&[2, 2, 3, 4]), &[1, 2, 3]),
            (4, &[1, 2, 3], add(&[4]), &[]),
            (3, &[1], Request::Rebalance, &[1, 2, 3]),
            (3, &[1], Request::FixOffline, &[]),
        ];
        for (brokers, replicas, request, expected) in cases {
            let broker = BrokerInfo { is_alive: true, is_registered: true, ..Default::default() };
            let partition =
                PartitionInfo { replicas: NodeId::list(replicas), ..Default::default() };
            let topic = TopicInfo { partitions: vec![partition], ..Default::default() };
            let mut state = ClusterState {
                brokers: (1..=brokers).map(|id| (NodeId(id), broker.clone())).collect(),
                topics: ["__quorate_operations", "orders"]
                    .map(|it| (it.to_owned(), topic.clone()))
                    .into(),
                ..Default::default()
            };
            let mut moves = Vec::new();
            Resized::new(&mut state, &request, &[]).complete(&state, &mut moves);
            let targets: Vec<NodeId> = moves.iter().flat_map(|it| it.to.clone()).collect();
            assert_eq!(targets, NodeId::list(expected), "{request:?}");
            assert!(moves.iter().all(|it| it.from == NodeId::list(replicas)));
        }
    }
}

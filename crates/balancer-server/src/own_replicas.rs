//! The balancer's own topics have three replicas, or as many as the cluster has brokers. Plans that change the number of
//! brokers adapt them.

use crate::cluster::ClusterState;
use crate::topic::REPLICAS_MAX;
use quorate_balancer::Request;
use quorate_base::NodeId;
use quorate_operations::{PartitionMove, TopicPartition};

const PREFIX: &str = "__quorate_";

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
        for (topic, info) in topics.iter_mut().filter(|(name, _)| name.starts_with(PREFIX)) {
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
                    Request::AddBrokers(added) => {
                        let is_alive = |id: &&NodeId| brokers.get(id).is_some_and(|it| it.is_alive);
                        for id in added.iter().filter(is_open).filter(is_alive) {
                            if it.replicas.len() < REPLICAS_MAX && !it.replicas.contains(id) {
                                it.replicas.push(*id);
                            }
                        }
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
                        elects_leader: false,
                        bytes: 0,
                    },
                ),
            }
        }
        notes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{BrokerInfo, PartitionInfo, TopicInfo};

    #[test]
    fn own_topics_follow_the_number_of_brokers() {
        let remove = |ids: &[i32]| Request::RemoveBrokers(NodeId::list(ids));
        let add = |ids: &[i32]| Request::AddBrokers(NodeId::list(ids));
        let cases: [(i32, &[i32], Request, &[i32]); 7] = [
            (3, &[1, 2, 3], remove(&[3]), &[1, 2]),
            (4, &[1, 2, 3], remove(&[3]), &[]),
            (4, &[1, 2, 3], remove(&[2, 3]), &[1, 2]),
            (3, &[1, 2, 3], remove(&[1, 2, 3]), &[]),
            (4, &[1], add(&[2, 2, 3, 4]), &[1, 2, 3]),
            (4, &[1, 2, 3], add(&[4]), &[]),
            (3, &[1], Request::Rebalance, &[]),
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
                controller: None,
            };
            let mut moves = Vec::new();
            Resized::new(&mut state, &request, &[]).complete(&state, &mut moves);
            let targets: Vec<NodeId> = moves.iter().flat_map(|it| it.to.clone()).collect();
            assert_eq!(targets, NodeId::list(expected), "{request:?}");
            assert!(moves.iter().all(|it| it.from == NodeId::list(replicas)));
        }
    }
}

//! The topics that the balancer itself needs to write.

use crate::cluster::TopicPartition;
use crate::record::{KafkaRequest, RequestedMove};
use crate::view::View;
use quorate_base::NodeId;
use std::collections::BTreeSet;

/// The topic with the records of this crate.
pub const OPERATIONS_TOPIC: &str = "__quorate_operations";
const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// Whether the balancer needs this partition.
pub(crate) fn is_own_topic(partition: &TopicPartition) -> bool {
    [OPERATIONS_TOPIC, TRANSACTIONS_TOPIC].contains(&partition.topic.as_str())
}

/// Requests that give these topics enough live replicas again. Any process may send them without a record, because no record can
/// be written.
pub(crate) fn repair_own_topics(view: &View<'_>) -> Vec<KafkaRequest> {
    let banned = view.banned();
    let mut requests = Vec::new();
    for (partition, state) in view.cluster.partitions.iter().filter(|(it, _)| is_own_topic(it)) {
        let target = state.target.as_ref().unwrap_or(&state.replicas);
        let is_offline = |id: &NodeId| view.has_lost_replica(partition, *id);
        let works = |id: &NodeId| view.is_alive(*id) && !is_offline(id);
        let alive = target.iter().filter(|id| works(id)).count();
        let has_data = state.replicas.iter().any(works);
        if alive >= target.len().min(2) || !has_data {
            continue;
        }
        let banned = &banned | &state.replicas.iter().copied().filter(is_offline).collect();
        // Kafka may refuse a list with a cordoned broker.
        let closed = &banned | &view.cluster.cordoned;
        let to = [&closed, &banned].into_iter().find_map(|it| view.replace(partition, target, it));
        let to = to.or_else(|| replace_one(view, partition, target, &closed));
        if let Some(to) = to.filter(|to| to != target) {
            let requested = RequestedMove { partition: partition.clone(), to };
            requests.push(KafkaRequest::Move(requested));
        }
    }
    requests
}

/// Replaces only one of the lost replicas. Two that work are enough to write.
fn replace_one(
    view: &View<'_>,
    partition: &TopicPartition,
    replicas: &[NodeId],
    closed: &BTreeSet<NodeId>,
) -> Option<Vec<NodeId>> {
    let is_lost = |id: &NodeId| view.is_lost(*id) || view.has_lost_replica(partition, *id);
    let (mut lost, mut others): (Vec<NodeId>, Vec<NodeId>) =
        replicas.iter().copied().partition(is_lost);
    // Kafka refuses a list with a broker that is not registered.
    lost.sort_by_key(|id| !view.cluster.brokers.contains_key(id));
    others.push(lost.pop()?);
    Some([view.replace(partition, &others, closed)?, lost].concat())
}

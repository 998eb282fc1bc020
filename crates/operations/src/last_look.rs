//! The final check of the cluster before requests are sent. Kafka cannot refuse a request that is out of date.

use crate::cluster::{ConfigKey, ObservedCluster, TopicPartition};
use crate::record::{KafkaRequest, Owner, RequestedMove};

/// Which requests are still right.
pub(crate) struct Checked {
    pub send: Vec<KafkaRequest>,
    /// The owner's record without the requests that are not sent.
    pub owner: Owner,
}

/// Leaves out requests that would overwrite another administrator's recent change. `before` is the record that was written
/// before `owner`. Only the requests in `before` can have reached the cluster.
pub(crate) fn last_look(owner: &Owner, before: &Owner, cluster: &ObservedCluster) -> Checked {
    let is_free = |partition: &TopicPartition| {
        let target = cluster.partitions.get(partition).and_then(|it| it.target.clone());
        target.is_none_or(|to| {
            before.requested.contains(&RequestedMove { partition: partition.clone(), to })
        })
    };
    let own_config = |key: &ConfigKey| {
        let value = cluster.configs.get(key)?;
        Some(before.configs.contains(&(key.clone(), value.clone())))
    };
    let is_right = |request: &&KafkaRequest| match request {
        KafkaRequest::Move(RequestedMove { partition, .. }) => is_free(partition),
        KafkaRequest::CancelMove(partition) => {
            let moves = cluster.partitions.get(partition).is_some_and(|it| it.target.is_some());
            moves && is_free(partition)
        }
        KafkaRequest::SetConfig(key, _) => {
            own_config(key) == Some(true) || cluster.configs.get(key) == owner.list_before(key)
        }
        KafkaRequest::RemoveConfig(key) => own_config(key) == Some(true),
        KafkaRequest::MoveDirectory(..) | KafkaRequest::ElectPreferredLeader(_) => true,
    };
    let send: Vec<KafkaRequest> = owner.next.iter().filter(is_right).cloned().collect();
    let mut owner = owner.clone();
    for request in owner.next.iter().filter(|it| !is_right(it)) {
        match request {
            KafkaRequest::Move(requested) if !before.requested.contains(requested) => {
                owner.requested.remove(requested);
            }
            KafkaRequest::SetConfig(key, value) => {
                owner.configs.remove(&(key.clone(), value.clone()));
            }
            _ => {}
        }
    }
    Checked { send, owner }
}

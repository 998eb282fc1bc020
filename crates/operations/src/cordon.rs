//! A removal cordons its brokers. Kafka then puts no new partitions there. Quorate and Kafka 4.4 also refuse late requests that
//! name them.
//!
//! The cordon stays after a success. But Kafka keeps the entry after a broker has left, and a new broker with the same id would
//! never get a replica. So the owner remembers which broker it has cordoned, and removes the entry from a later broker with that id.

use crate::cluster::{CORDONED_DIRECTORIES, ConfigKey};
use crate::contents::Contents;
use crate::mutant::mutated;
use crate::record::{KafkaRequest, Owner};
use crate::task::TaskId;
use crate::view::View;
use quorate_base::NodeId;

/// All log directories. A list of paths would keep a broker from starting with other directories.
const ALL: &str = "*";

fn key(broker: NodeId) -> ConfigKey {
    ConfigKey::Broker(broker, CORDONED_DIRECTORIES.to_owned())
}

/// The entries of the brokers that the running operation removes.
pub(crate) fn cordons_to_observe(contents: &Contents) -> impl Iterator<Item = ConfigKey> {
    let removed = contents.active().map(|id| contents.removed_brokers(id));
    removed.unwrap_or_default().iter().copied().map(key)
}

/// The brokers that the balancer has cordoned.
pub fn own_cordons(owner: &Owner) -> impl Iterator<Item = NodeId> {
    owner.configs.iter().filter_map(|(key, _)| match key {
        ConfigKey::Broker(broker, name) if name == CORDONED_DIRECTORIES => Some(*broker),
        _ => None,
    })
}

/// Forgets the brokers that no longer need their cordon: the removal has not succeeded, a client has added them again, they
/// were unregistered, or they have another disk. Their entries are then removed like throttles.
pub(crate) fn review_cordons(view: &View<'_>, owner: &mut Owner) {
    if owner.cordoned.is_empty() {
        return;
    }
    if mutated!(view.settings, LiftsCordon) && view.contents.active().is_none() {
        owner.cordoned.clear();
    }
    let banned = view.banned();
    owner.cordoned.retain(|broker, directory| {
        let now = view.cluster.metadata_directories.get(broker).map(ToString::to_string);
        let is_replaced = now.is_some_and(|now| *directory.get_or_insert(now.clone()) != now);
        let is_same = view.cluster.brokers.contains_key(broker) && !is_replaced;
        (is_same || mutated!(view.settings, CordonsLaterBrokers))
            && banned.contains(broker)
            && own_cordons(view.owner).any(|it| it == *broker)
    });
}

/// Adds requests that cordon the removed brokers, unless another administrator has set that entry. Other brokers lose a cordon
/// that they need no longer. No move waits for these requests, and the operation continues if they fail.
pub(crate) fn update_cordons(view: &View<'_>, id: TaskId, owner: &mut Owner) {
    let removed = view.removed_brokers(id);
    for broker in removed.iter().filter(|it| view.cluster.can_cordon.contains(it)) {
        let request = KafkaRequest::SetConfig(key(*broker), ALL.to_owned());
        let is_missing =
            !view.cluster.configs.contains_key(&key(*broker)) && !owner.next.contains(&request);
        if is_missing && view.refusal(&request).is_none() {
            owner.configs.insert((key(*broker), ALL.to_owned()));
            owner.next.push(request);
        }
        if own_cordons(owner).any(|it| it == *broker) {
            let directory = view.cluster.metadata_directories.get(broker);
            owner.cordoned.entry(*broker).or_insert(directory.map(ToString::to_string));
        }
    }
    let is_left = |broker: &NodeId| {
        !removed.contains(broker)
            && !owner.cordoned.contains_key(broker)
            && view.cluster.can_cordon.contains(broker)
            && view.cluster.configs.get(&key(*broker)).is_some_and(|it| it == ALL)
    };
    let left = own_cordons(view.owner).filter(is_left).map(key).map(KafkaRequest::RemoveConfig);
    let left: Vec<KafkaRequest> = left.filter(|it| view.refusal(it).is_none()).collect();
    owner.next.extend(left);
}

//! While a removal runs, its brokers are cordoned. Kafka then puts no new partitions there. Quorate and Kafka 4.4 also refuse
//! late requests that name them.
//!
//! The cordon is removed when the operation has ended. Kafka keeps the entry after a broker has left, so a
//! new broker with the same id would never get a replica.

use crate::cluster::{CORDONED_DIRECTORIES, ConfigKey};
use crate::contents::Contents;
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
pub(crate) fn own_cordons(owner: &Owner) -> impl Iterator<Item = NodeId> {
    owner.configs.iter().filter_map(|(key, _)| match key {
        ConfigKey::Broker(broker, name) if name == CORDONED_DIRECTORIES => Some(*broker),
        _ => None,
    })
}

/// Adds requests that cordon the removed brokers, unless another administrator has set that entry. Other brokers lose the cordon
/// of an earlier removal, which they keep if they are dead at its end. No move waits for these requests, and their failure fails
/// nothing.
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
    }
    let is_left = |broker: &NodeId| {
        !removed.contains(broker)
            && view.cluster.can_cordon.contains(broker)
            && view.cluster.configs.get(&key(*broker)).is_some_and(|it| it == ALL)
    };
    let left = own_cordons(view.owner).filter(is_left).map(key).map(KafkaRequest::RemoveConfig);
    owner.next.extend(left.filter(|it| view.refusal(it).is_none()));
}

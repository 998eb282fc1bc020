//! Which configuration entries limit the speed of an operation.

use crate::cluster::{
    ConfigKey, DISK_RATE, FOLLOWER_RATE, FOLLOWER_REPLICAS, LEADER_RATE, LEADER_REPLICAS,
    TopicPartition,
};
use crate::contents::Contents;
use crate::cordon::cordons_to_observe;
use crate::decide::Decision;
use crate::record::{ConfigEntries, KafkaRequest, Owner, PartitionMove};
use crate::run::REQUESTS_MAX;
use crate::settings::Settings;
use crate::task::TaskId;
use crate::view::{Goal, View, goals, planned_goals};
use quorate_base::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// Kafka's limit for a value is 32,767 bytes.
const LIST_BYTES_MAX: usize = 16_000;
/// The owner's record has each list of another administrator up to three times. So those above `SHORT_LIST_BYTES` share this room.
const LONG_LISTS_BYTES_MAX: usize = 256 * 1024;
const SHORT_LIST_BYTES: usize = 1024;

/// Whether the owner's record has room for these lists of other administrators.
fn has_room<'a>(lists: impl Iterator<Item = &'a String>) -> bool {
    lists.map(String::len).filter(|it| *it > SHORT_LIST_BYTES).sum::<usize>()
        <= LONG_LISTS_BYTES_MAX
}

/// The entries that the owner must observe: its own, and those that the running operation wants. The cluster may have
/// many more topics.
pub(crate) fn throttles_to_observe(
    contents: &Contents,
    settings: &Settings,
    owner: &Owner,
) -> BTreeSet<ConfigKey> {
    let mut keys: BTreeSet<ConfigKey> = owner.configs.iter().map(|(key, _)| key.clone()).collect();
    keys.extend(cordons_to_observe(contents));
    for (id, (_, operation)) in &contents.operations {
        if !operation.phase.is_final() {
            let limit = contents.limits_of(*id, settings).throttle_bytes_per_second;
            let wanted = wanted_throttles(limit, &goals(contents, operation));
            keys.extend(wanted.into_iter().map(|(key, _)| key));
        }
    }
    // An operation begins in the round that finds its approval.
    let new = contents.approvals.iter().filter(|(id, _)| !contents.operations.contains_key(id));
    for (id, (_, approval)) in new {
        let limit = contents.limits_of(*id, settings).throttle_bytes_per_second;
        let wanted = wanted_throttles(limit, &planned_goals(contents, approval.proposal));
        keys.extend(wanted.into_iter().map(|(key, _)| key));
    }
    keys
}

/// Requests the entries that are missing, or that the balancer set with another limit. Returns why that is not possible.
///
/// A rate that another administrator has set is never replaced. Another administrator's list of replicas is extended, and
/// restored afterwards: tools leave such lists behind, and replicas that are not in them move without any limit.
pub(crate) fn set_throttles(
    view: &View<'_>,
    id: TaskId,
    goals: &BTreeMap<&TopicPartition, Goal<'_>>,
    decision: &mut Decision,
) -> Result<(), String> {
    let wanted = wanted_throttles(view.limits(id).throttle_bytes_per_second, goals);
    let changes =
        wanted.into_iter().filter(|(key, _)| view.can_change(key)).filter_map(|(key, wanted)| {
            let now = view.cluster.configs.get(&key);
            let is_own =
                |it: &&String| decision.owner.configs.contains(&(key.clone(), (*it).clone()));
            let value = match (&key, now) {
                (ConfigKey::Topic(..), list) => extended(list.map_or("", String::as_str), &wanted),
                (ConfigKey::Broker(..), None) => wanted,
                (ConfigKey::Broker(..), Some(rate)) if is_own(&rate) => wanted,
                (ConfigKey::Broker(..), Some(_)) => return None,
            };
            let before = match now.filter(is_own) {
                Some(_) => decision.owner.list_before(&key),
                None => now,
            };
            (now != Some(&value)).then(|| (key, value, before.cloned()))
        });
    let changes: Vec<_> = changes.take(REQUESTS_MAX).collect();
    for (key, value, _) in &changes {
        if let Some(why) = view.refusal(&KafkaRequest::SetConfig(key.clone(), value.clone())) {
            return Err(format!("Kafka refuses to set {key}, which limits the speed: {why}"));
        }
    }
    let owner = &mut decision.owner;
    let added = changes.iter().filter_map(|(key, _, before)| Some((key, before.as_ref()?)));
    let foreign =
        BTreeMap::from_iter(owner.extended.iter().map(|(key, list)| (key, list)).chain(added));
    if !has_room(foreign.values().copied())
        && let Some((key, list)) = foreign.into_iter().max_by_key(|(_, list)| list.len())
    {
        return Err(format!(
            "Other tools have left more throttled replicas than the balancer can remember and restore. The longest list is {key}, with \
             {} bytes. Delete such lists with kafka-configs.sh, and request a new plan",
            list.len()
        ));
    }
    for (key, value, before) in changes {
        owner.extended.retain(|(it, _)| *it != key);
        owner.extended.extend(before.map(|list| (key.clone(), list)));
        owner.configs.insert((key.clone(), value.clone()));
        owner.next.push(KafkaRequest::SetConfig(key, value));
    }
    Ok(())
}

/// Another tool may add replicas to a list that the balancer has set, or remove some. The balancer's replicas in it are still its
/// own. The other replicas stay when the list is restored.
pub(crate) fn follow_edited_lists(view: &View<'_>, owner: &mut Owner) {
    let mut lists: BTreeMap<&ConfigKey, Vec<&String>> = BTreeMap::new();
    for (key, list) in
        view.owner.configs.iter().filter(|(it, _)| matches!(it, ConfigKey::Topic(..)))
    {
        lists.entry(key).or_default().push(list);
    }
    for (key, lists) in lists {
        let Some(now) = view.cluster.configs.get(key).filter(|it| !lists.contains(it)) else {
            continue;
        };
        let before: BTreeSet<&str> =
            view.owner.list_before(key).into_iter().flat_map(|it| items(it)).collect();
        let own: BTreeSet<&str> =
            lists.iter().flat_map(|it| items(it)).filter(|it| !before.contains(it)).collect();
        let (ours, others): (Vec<&str>, Vec<&str>) = items(now).partition(|it| own.contains(it));
        // Without room, the list counts as a new one of that tool, and `set_throttles` fails.
        let rest = owner.extended.iter().filter(|(it, _)| it != key).map(|(_, list)| list);
        if ours.is_empty() || !has_room(rest.chain([&others.join(",")])) {
            continue;
        }
        owner.configs.retain(|(it, _)| it != key);
        owner.configs.insert((key.clone(), now.clone()));
        owner.extended.retain(|(it, _)| it != key);
        if !others.is_empty() {
            owner.extended.insert((key.clone(), others.join(",")));
        }
    }
}

/// The replicas in a list.
fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|it| !it.is_empty())
}

/// A list of replicas, followed by the wanted ones that it lacks. If that is too long, all replicas of the topic.
fn extended(list: &str, wanted: &str) -> String {
    let has: BTreeSet<&str> = items(list).collect();
    let missing = wanted.split(',').filter(|it| !has.contains(it) && !has.contains("*"));
    let all: Vec<&str> = [list].into_iter().filter(|it| !it.is_empty()).chain(missing).collect();
    let all = all.join(",");
    if all.len() > LIST_BYTES_MAX && all != list { "*".to_owned() } else { all }
}

/// Removes or restores the entries that the balancer set and nobody changed since, except for cordons that stay. Those of dead
/// brokers remain in the owner's record until the broker returns, and nothing waits for that.
pub(crate) fn remove_throttles(view: &View<'_>, decision: &mut Decision) {
    let owner = &mut decision.owner;
    owner.configs.retain(|(key, value)| view.cluster.configs.get(key) == Some(value));
    let keys: BTreeSet<ConfigKey> = owner.configs.iter().map(|(key, _)| key.clone()).collect();
    owner.extended.retain(|(key, _)| keys.contains(key));
    let request = |key: ConfigKey| match owner.list_before(&key) {
        Some(list) => KafkaRequest::SetConfig(key, list.clone()),
        None => KafkaRequest::RemoveConfig(key),
    };
    let keys = keys.into_iter().filter(|key| view.can_change(key) && !owner.keeps(key));
    owner.next = keys.map(request).take(REQUESTS_MAX).collect();
}

/// The brokers that have entries of the balancer, and have been dead for so long that they may never return.
pub(crate) fn absent_brokers(view: &View<'_>, owner: &Owner) -> BTreeSet<NodeId> {
    let brokers = owner.configs.iter().filter_map(|(key, _)| match key {
        ConfigKey::Broker(broker, _) => Some(*broker),
        ConfigKey::Topic(..) => None,
    });
    // A new owner does not know how long a broker has been dead.
    brokers
        .filter(|id| view.is_lost(*id) || (owner.absent.contains(id) && !view.is_alive(*id)))
        .collect()
}

/// The rate of each broker that takes part, and the replicas of each topic that it applies to. They depend on the targets only, so
/// that they do not change with each move.
fn wanted_throttles(
    rate: Option<u64>,
    goals: &BTreeMap<&TopicPartition, Goal<'_>>,
) -> ConfigEntries {
    let Some(rate) = rate else { return ConfigEntries::new() };
    let mut brokers: BTreeSet<NodeId> = BTreeSet::new();
    let mut topics: BTreeMap<&str, [Vec<String>; 2]> = BTreeMap::new();
    for (partition, goal) in goals {
        let number = partition.partition;
        // Kafka does not slow down replicas that are in sync. So without a plan, all of the target can be listed.
        let from: &[NodeId] = goal.planned.map_or(&goal.to, |it| &it.from);
        let mut gains = goal.planned.map_or_else(|| goal.to.to_vec(), PartitionMove::receivers);
        let others = goal.to.iter().filter(|id| !from.contains(id) && !gains.contains(id));
        gains.extend(others.copied().collect::<Vec<_>>());
        if gains.is_empty() {
            continue;
        }
        brokers.extend(from.iter().chain(&gains));
        let [senders, receivers] = topics.entry(&partition.topic).or_default();
        senders.extend(from.iter().map(|id| format!("{number}:{id}")));
        receivers.extend(gains.iter().map(|id| format!("{number}:{id}")));
    }
    let of_broker = brokers.into_iter().flat_map(|id| {
        [LEADER_RATE, FOLLOWER_RATE]
            .map(|name| (ConfigKey::Broker(id, name.to_owned()), rate.to_string()))
    });
    let of_topic = topics.into_iter().flat_map(|(topic, [senders, receivers])| {
        [(LEADER_REPLICAS, senders), (FOLLOWER_REPLICAS, receivers)].map(|(name, list)| {
            (ConfigKey::Topic(topic.to_owned(), name.to_owned()), list.join(","))
        })
    });
    let copying = goals.values().flat_map(Goal::directories);
    let of_disks =
        copying.map(|(id, _)| (ConfigKey::Broker(*id, DISK_RATE.to_owned()), rate.to_string()));
    of_broker.chain(of_topic).chain(of_disks).collect()
}

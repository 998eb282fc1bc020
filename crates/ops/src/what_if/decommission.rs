//! Decommissioning brokers: where their replicas could go, and which have nowhere to go.

use super::{InvalidQuestion, TopicPartition, check_registered, named};
use quorate_base::{NodeId, Uuid};
use quorate_controller::placement::usable_brokers;
use quorate_metadata::{Image, Partition};
use quorate_placement::Broker;
use std::collections::{BTreeMap, BTreeSet};

/// A partition that gets other replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Move {
    /// The partition.
    pub partition: TopicPartition,
    /// Its replicas now.
    pub from: Vec<NodeId>,
    /// Its replicas afterwards.
    pub to: Vec<NodeId>,
    /// True if its replicas are then in fewer racks.
    pub loses_a_rack: bool,
}

/// A partition with too few brokers left.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnplaceablePartition {
    /// The partition.
    pub partition: TopicPartition,
    /// Replicas it has.
    pub replication_factor: usize,
    /// Brokers that could hold one.
    pub brokers_left: usize,
}

/// What is needed to remove brokers.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Decommission {
    /// The brokers to remove.
    pub brokers: Vec<NodeId>,
    /// Reassignments that empty them.
    pub moves: Vec<Move>,
    /// Partitions that block the change.
    pub unplaceable: Vec<UnplaceablePartition>,
    /// Partitions whose whole ISR, or else ELR, is on these brokers. They must be moved while these brokers run.
    pub only_in_sync_there: Vec<TopicPartition>,
    /// Partitions without a leader, from which a new replica could copy.
    pub offline: Vec<TopicPartition>,
    /// Partitions that are being reassigned already; a new reassignment would replace that one.
    pub being_reassigned: Vec<TopicPartition>,
    /// The number of leaders on each broker to remove.
    pub leaders: BTreeMap<NodeId, usize>,
    /// The number of new replicas on each remaining broker.
    pub incoming: BTreeMap<NodeId, usize>,
}

impl Decommission {
    /// True if every replica has somewhere to go, and can be copied now.
    pub fn is_possible(&self) -> bool {
        self.unplaceable.is_empty() && self.offline.is_empty()
    }
}

/// The brokers that `what` names: `5`, `5,6` or `rack=b`.
pub fn brokers_named(image: &Image, what: &str) -> Result<Vec<NodeId>, InvalidQuestion> {
    if let Some(rack) = what.strip_prefix("rack=") {
        let of_rack: Vec<NodeId> = image
            .cluster
            .brokers()
            .filter(|it| it.rack.as_ref().is_some_and(|it| it.as_str() == rack))
            .map(|it| it.id)
            .collect();
        if of_rack.is_empty() {
            let racks: BTreeSet<&str> =
                image.cluster.brokers().filter_map(|it| it.rack.as_deref()).collect();
            return Err(InvalidQuestion(format!(
                "no broker is in rack {rack:?}; there are {racks:?}"
            )));
        }
        return Ok(of_rack);
    }
    what.split(',')
        .map(|id| {
            id.trim().parse().map_err(|_| InvalidQuestion(format!("{id} is not a broker id")))
        })
        .collect()
}

/// Plans to empty the brokers. Replicas that stay keep their order. Each other replica goes to the broker with the
/// fewest replicas, if possible in a rack where the partition has none.
pub fn decommission(image: &Image, what: &str) -> Result<Decommission, InvalidQuestion> {
    let brokers = brokers_named(image, what)?;
    // A broker keeps its replicas when it is unregistered.
    let empty = brokers.iter().copied().filter(|id| image.topics.count_on_broker(*id) == 0);
    check_registered(image, &Vec::from_iter(empty))?;
    let mut staying = usable_brokers(image);
    staying.retain(|it| !brokers.contains(&it.id));
    let allowed = staying.iter().map(|it| it.id).collect();
    staying.retain(|it| !it.is_fenced);
    let mut plan = Plan {
        image,
        allowed,
        load: staying.iter().map(|it| (it.id, image.topics.count_on_broker(it.id))).collect(),
        staying,
        result: Decommission { brokers: brokers.clone(), ..Decommission::default() },
    };
    let mut keys: BTreeSet<(TopicPartition, Uuid)> = BTreeSet::new();
    for broker in &brokers {
        plan.result.leaders.insert(*broker, image.topics.led_by(*broker).count());
        keys.extend(image.topics.on_broker(*broker).map(|key| (named(image, key), key.0)));
    }
    for (name, topic) in keys {
        let partition = image.topics.partition(topic, name.partition);
        plan.partition(name, partition.expect("an indexed partition exists"));
    }
    Ok(plan.result)
}

struct Plan<'a> {
    image: &'a Image,
    /// The brokers that may keep a replica of a moved partition. Kafka refuses unregistered and cordoned ones.
    allowed: BTreeSet<NodeId>,
    staying: Vec<Broker<'a>>,
    load: BTreeMap<NodeId, usize>,
    result: Decommission,
}

impl<'a> Plan<'a> {
    fn partition(&mut self, name: TopicPartition, partition: &Partition) {
        let goes = |id: &NodeId| self.result.brokers.contains(id);
        let complete = [partition.isr(), &partition.eligible(), partition.last_known_elr()];
        if complete.iter().find(|it| !it.is_empty()).is_some_and(|it| it.iter().all(goes)) {
            self.result.only_in_sync_there.push(name.clone());
        }
        if partition.leader().is_none() {
            self.result.offline.push(name.clone());
        }
        if partition.is_reassigning() {
            self.result.being_reassigned.push(name.clone());
        }
        // Replicas that a running reassignment removes anyway need no new broker.
        let wanted: Vec<NodeId> = partition
            .replicas()
            .iter()
            .copied()
            .filter(|it| !partition.removing().contains(it))
            .collect();
        let mut to = wanted.clone();
        for position in 0..to.len() {
            if self.allowed.contains(&to[position]) {
                continue;
            }
            let Some(chosen) = self.choose(&to) else {
                let brokers_left = self.staying.len();
                let replication_factor = wanted.len();
                let partition = name;
                self.result.unplaceable.push(UnplaceablePartition {
                    partition,
                    replication_factor,
                    brokers_left,
                });
                return;
            };
            to[position] = chosen;
        }
        for id in to.iter().filter(|it| !partition.is_on(**it)) {
            *self.load.entry(*id).or_default() += 1;
            *self.result.incoming.entry(*id).or_default() += 1;
        }
        let loses_a_rack = self.racks(&to).len() < self.racks(&wanted).len();
        let from = partition.replicas().to_vec();
        self.result.moves.push(Move { partition: name, from, to, loses_a_rack });
    }

    fn choose(&self, replicas: &[NodeId]) -> Option<NodeId> {
        let staying: Vec<NodeId> =
            replicas.iter().copied().filter(|it| self.allowed.contains(it)).collect();
        let free = self.staying.iter().filter(|it| !replicas.contains(&it.id));
        let load = |id: NodeId| self.load.get(&id).copied().unwrap_or(0);
        quorate_placement::replace(free, &self.racks(&staying), load)
    }

    fn racks(&self, replicas: &[NodeId]) -> BTreeSet<&'a str> {
        let rack = |id: &NodeId| self.image.cluster.broker(*id)?.rack.as_deref();
        replicas.iter().filter_map(rack).collect()
    }
}

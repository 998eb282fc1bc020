//! What the owner knows when it decides: the topic, its own record and the cluster.

use crate::cluster::{ConfigKey, ObservedCluster, ObservedPartition, TopicPartition};
use crate::contents::Contents;
use crate::mutant::mutated;
use crate::outages::Lost;
use crate::record::{KafkaRequest, Operation, Owner, PartitionMove, RequestedMove};
use crate::refusals::Refusals;
use crate::request::MoveLimits;
use crate::restrictions::Restricted;
use crate::settings::Settings;
use crate::task::TaskId;
use quorate_balancer::Request;
use quorate_base::NodeId;
use quorate_placement::Broker;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// Everything that a decision depends on.
#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    pub settings: &'a Settings,
    pub contents: &'a Contents,
    /// The owner's record, without requests that it did not send.
    pub owner: &'a Owner,
    pub cluster: &'a ObservedCluster,
    pub lost: &'a Lost,
    pub refused: &'a Refusals,
    pub wall_ms: i64,
    /// Requests may still arrive late: what was requested is not forgotten.
    pub expects_late_requests: bool,
    /// The cluster was observed at least one send limit after the operation's first record.
    pub may_complete_removal: bool,
}

/// What an operation wants for a partition.
#[derive(Clone, Debug)]
pub(crate) struct Goal<'a> {
    /// The planned move. `None`: the partition was not part of the plan.
    pub planned: Option<&'a PartitionMove>,
    /// The replicas that it must have.
    pub to: Cow<'a, [NodeId]>,
    /// How many lists of [`PartitionMove::via`] it has reached.
    pub reached: usize,
    /// Its place in the order of the plan. Partitions that were not part of the plan come last.
    pub step: usize,
}

impl<'a> Goal<'a> {
    /// The replicas from which it moves to those in `to`. `None`: the partition was not part of the plan.
    pub fn before(&self) -> Option<&'a [NodeId]> {
        let planned = self.planned?;
        Some(self.reached.checked_sub(1).map_or(&planned.from, |last| planned.target(last)))
    }

    /// The planned log directories of the replicas in `to`.
    pub fn directories(&self) -> impl Iterator<Item = (&'a NodeId, &'a String)> {
        let planned = self.planned.into_iter().flat_map(|it| &it.directories);
        planned.filter(|(broker, _)| self.to.contains(broker))
    }

    /// The replicas that it must have after those in `to`. `None`: these are the last ones.
    pub fn next(&self) -> Option<&[NodeId]> {
        let planned = self.planned.filter(|it| self.reached < it.via.len())?;
        Some(planned.target(self.reached + 1))
    }
}

impl<'a> View<'a> {
    /// Whether the balancer requested this reassignment.
    pub fn is_own(&self, partition: &TopicPartition, target: &[NodeId]) -> bool {
        if mutated!(self.settings, ForgetsRequested) {
            return self.contents.operations.iter().any(|(id, (_, operation))| {
                let goals = self.goals(operation);
                !operation.phase.is_final()
                    && goals.iter().any(|(it, goal)| *it == partition && *goal.to == *target)
                    && self.contents.approvals.contains_key(id)
            });
        }
        // A look-up without copying the key: both fields are ordered, the partition first.
        self.requests_for(partition).any(|it| it.to == target)
    }

    /// The targets that the balancer requested for a partition.
    pub fn requests_for<'b>(
        &'b self,
        partition: &'b TopicPartition,
    ) -> impl Iterator<Item = &'a RequestedMove> + 'b {
        let first = RequestedMove { partition: partition.clone(), to: Vec::new() };
        self.owner.requested.range(first..).take_while(move |it| it.partition == *partition)
    }

    /// A partition with its reassignment, if it has one.
    pub fn partition(&self, partition: &TopicPartition) -> Option<&'a ObservedPartition> {
        self.cluster.partitions.get(partition)
    }

    /// Whether a broker can receive replicas.
    pub fn is_alive(&self, broker: NodeId) -> bool {
        self.cluster.is_alive(broker)
    }

    /// Whether the entry can be changed now. Only a broker itself changes its configuration.
    pub fn can_change(&self, key: &ConfigKey) -> bool {
        match key {
            ConfigKey::Broker(broker, _) => self.is_alive(*broker),
            ConfigKey::Topic(..) => true,
        }
    }

    /// Whether nothing should wait for this broker.
    pub fn is_lost(&self, broker: NodeId) -> bool {
        self.lost.brokers.contains(&broker) || !self.cluster.brokers.contains_key(&broker)
    }

    /// Whether nothing should wait for this broker's replica, because its disk has failed.
    pub fn has_lost_replica(&self, partition: &TopicPartition, broker: NodeId) -> bool {
        self.cluster.listed.contains(&broker)
            && self.partition(partition).is_some_and(|it| {
                self.cluster.is_on_failed_disk(it, broker)
                    && (it.target.is_none() || self.lost.moves.contains(partition))
            })
    }

    /// What an operation wants for each partition, in the order of the partitions.
    pub fn goals(&self, operation: &'a Operation) -> BTreeMap<&'a TopicPartition, Goal<'a>> {
        goals(self.contents, operation)
    }

    /// The brokers that an operation empties.
    pub fn removed_brokers(&self, id: TaskId) -> &'a [NodeId] {
        self.contents.removed_brokers(id)
    }

    /// The brokers that an operation demotes.
    pub fn demoted_brokers(&self, id: TaskId) -> &'a [NodeId] {
        match self.contents.approvals.get(&id).map(|(_, it)| &it.call.parameters.request) {
            Some(Request::DemoteBrokers(brokers)) => brokers,
            _ => &[],
        }
    }

    /// The log directories that an operation empties.
    pub fn removed_disks(&self, id: TaskId) -> &'a [(NodeId, String)] {
        self.contents.removed_disks(id)
    }

    /// Whether a partition has no leader. Kafka then neither copies it nor cancels its move.
    pub fn is_offline(&self, partition: &TopicPartition) -> bool {
        self.partition(partition).is_some_and(|it| it.leader.is_none())
    }

    /// Why Kafka refuses this request again and again. `None`: it does not.
    pub fn refusal(&self, request: &KafkaRequest) -> Option<&'a str> {
        self.refused.why(request)
    }

    /// Kafka's reason, if the last attempt of this request has failed because it names a cordoned broker.
    pub fn cordon_refusal(&self, request: &KafkaRequest) -> Option<&'a str> {
        self.refused.last(request).filter(|why| why.contains("cordoned"))
    }

    /// Brokers that must not get replicas: the newest operation that names them is a removal.
    pub fn banned(&self) -> BTreeSet<NodeId> {
        Restricted::new(self.contents).removed.into_keys().collect()
    }

    /// See [`Contents::limits_of`].
    pub fn limits(&self, id: TaskId) -> MoveLimits {
        self.contents.limits_of(id, self.settings)
    }

    /// New replicas for a partition: those that can stay, then live brokers, unused racks first. The partition's number breaks
    /// ties, so that partitions spread evenly. `None`: there are too few brokers.
    pub fn replace(
        &self,
        partition: &TopicPartition,
        replicas: &[NodeId],
        banned: &BTreeSet<NodeId>,
    ) -> Option<Vec<NodeId>> {
        let stays = |id: &NodeId| !self.is_lost(*id) && !banned.contains(id);
        let rack = |id: &NodeId| self.cluster.brokers.get(id).map(|it| it.rack.as_str());
        let mut chosen: Vec<NodeId> = replicas.iter().copied().filter(stays).collect();
        while chosen.len() < replicas.len() {
            let racks = chosen.iter().filter_map(rack).collect();
            let free =
                |id: &&NodeId| self.is_alive(**id) && !banned.contains(id) && !chosen.contains(id);
            let broker = |id: &NodeId| Broker { id: *id, rack: rack(id), is_fenced: false };
            let candidates: Vec<_> = self.cluster.brokers.keys().filter(free).map(broker).collect();
            let first = candidates.get(partition.partition as usize % candidates.len().max(1))?.id;
            let turn = |id| usize::from(id < first);
            chosen.push(quorate_placement::replace(candidates.iter(), &racks, turn)?);
        }
        Some(chosen)
    }

    /// Whether there are enough brokers for this many replicas, once those that restart are back.
    pub fn has_brokers_soon(&self, replicas: usize, banned: &BTreeSet<NodeId>) -> bool {
        let fit = |id: &&NodeId| !self.is_lost(**id) && !banned.contains(id);
        self.cluster.brokers.keys().filter(fit).count() >= replicas
    }
}

/// What a plan wants for each partition.
pub(crate) fn planned_goals(
    contents: &Contents,
    proposal: TaskId,
) -> BTreeMap<&TopicPartition, Goal<'_>> {
    let moves = contents.moves_of(proposal).unwrap_or_default().into_iter();
    let goal = |step, it| Goal { planned: Some(it), to: Cow::from(it.target(0)), reached: 0, step };
    moves.enumerate().map(|(step, it)| (&it.partition, goal(step, it))).collect()
}

/// What an operation wants for each partition, in the order of the partitions.
pub(crate) fn goals<'a>(
    contents: &'a Contents,
    operation: &'a Operation,
) -> BTreeMap<&'a TopicPartition, Goal<'a>> {
    let mut goals = planned_goals(contents, operation.proposal);
    for changed in &operation.changed {
        match &changed.to {
            None => {
                goals.remove(&changed.partition);
            }
            Some(to) => {
                let goal = goals.entry(&changed.partition).or_insert(Goal {
                    planned: None,
                    to: Cow::default(),
                    reached: 0,
                    step: usize::MAX,
                });
                (goal.to, goal.reached) = (Cow::from(to), changed.reached);
            }
        }
    }
    goals
}

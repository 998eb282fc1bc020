//! Which brokers may replace one that is dead or removed, while an operation runs.

use crate::cluster::TopicPartition;
use crate::cordon::own_cordons;
use crate::outdated::is_same_set;
use crate::own_topics::is_own_topic;
use crate::record::PartitionMove;
use crate::restrictions::Restricted;
use crate::run::Goals;
use crate::task::TaskId;
use crate::view::View;
use quorate_balancer::Request;
use quorate_base::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// What an operation and earlier ones say about the brokers.
pub(crate) struct Replacements<'a> {
    view: &'a View<'a>,
    /// Removed brokers. They lose their replicas.
    pub banned: BTreeSet<NodeId>,
    demoted: BTreeSet<NodeId>,
    /// If there are any, only these brokers get new replicas.
    destinations: &'a [NodeId],
    /// If there are any, these brokers get new replicas before others do. Only they replace each other.
    added: &'a [NodeId],
    /// The bytes that each broker may get beyond the plan and earlier replacements. Brokers without an entry have no limit.
    room: BTreeMap<NodeId, u64>,
    /// Whether the request is met only if all its partitions move.
    pub must_move: bool,
}

/// Why a partition has no new target.
pub(crate) enum NoTarget {
    /// There will be one when a broker has restarted.
    NotYet,
    TooFewBrokers,
}

impl<'a> Replacements<'a> {
    pub fn new(
        view: &'a View<'a>,
        id: TaskId,
        proposal: TaskId,
        goals: &Goals<'_>,
    ) -> Replacements<'a> {
        let restricted = Restricted::new(view.contents);
        let parameters = view.contents.approvals.get(&id).map(|(_, it)| &it.call.parameters);
        let removed = view.removed_brokers(id).iter().copied();
        let after =
            view.contents.proposals.get(&proposal).into_iter().flat_map(|(_, it)| &it.report.after);
        let mut replacements = Replacements {
            view,
            room: after.filter_map(|it| Some((it.broker, it.room_bytes?))).collect(),
            banned: restricted.removed.into_keys().chain(removed).collect(),
            demoted: restricted.demoted.into_keys().collect(),
            destinations: parameters
                .map(|it| it.destination_brokers.as_slice())
                .unwrap_or_default(),
            must_move: matches!(
                parameters.map(|it| &it.request),
                Some(
                    Request::RemoveBrokers(_) | Request::FixOffline | Request::ChangeReplication(_)
                )
            ),
            added: match parameters.map(|it| &it.request) {
                Some(Request::AddBrokers(added)) => added,
                _ => &[],
            },
        };
        for (planned, to) in goals.values().filter_map(|it| Some((it.planned?, &it.to))) {
            replacements.take_room(planned, &planned.to, to);
        }
        replacements
    }

    /// Counts the replicas in `to` that were not in the earlier target.
    fn take_room(&mut self, planned: &PartitionMove, earlier: &[NodeId], to: &[NodeId]) {
        for broker in to.iter().filter(|id| !earlier.contains(id)) {
            if let Some(room) = self.room.get_mut(broker) {
                *room = room.saturating_sub(planned.replica_bytes());
            }
        }
    }

    /// Whether another administrator has cordoned a broker.
    pub fn is_cordoned(&self, broker: NodeId) -> bool {
        let cluster = self.view.cluster;
        cluster.cordoned.contains(&broker)
            && cluster.listed.contains(&broker)
            && own_cordons(self.view.owner).all(|it| it != broker)
    }

    /// Returns a new list for `replicas`. It replaces dead brokers, removed brokers and those in `leaving`. If no other broker is
    /// available, the partition may stay on a broker that the plan moves it from.
    pub fn choose(
        &mut self,
        partition: &TopicPartition,
        replicas: &[NodeId],
        leaving: &[NodeId],
        planned: Option<&PartitionMove>,
    ) -> Result<Vec<NodeId>, NoTarget> {
        let cluster = self.view.cluster;
        let had = |id: &NodeId| planned.is_some_and(|it| it.from.contains(id));
        let is_repair = planned.is_some_and(|it| !it.via.is_empty());
        let is_outside = |id: &NodeId, list: &[NodeId]| !list.is_empty() && !list.contains(id);
        let loses_added = replicas
            .iter()
            .any(|id| self.added.contains(id) && (leaving.contains(id) || self.view.is_lost(*id)));
        let bytes = planned.map_or(0, PartitionMove::replica_bytes);
        let is_closed = |id: &NodeId| match had(id) {
            // A broker that still has its wrong copy would keep it.
            true => is_repair,
            false => {
                (is_outside(id, self.destinations) && !is_own_topic(partition))
                    || (loses_added && is_outside(id, self.added))
                    || planned.is_some_and(|it| it.needs_room.contains(id))
                    || self.room.get(id).is_some_and(|room| *room < bytes)
            }
        };
        let others = || cluster.brokers.keys().filter(|id| !replicas.contains(id));
        let mut excluded = self.banned.clone();
        excluded
            .extend(others().filter(|id| is_closed(id) || self.is_cordoned(**id)).chain(leaving));
        let Some(any) = self.view.replace(partition, replicas, &excluded) else {
            return Err(match self.view.has_brokers_soon(replicas.len(), &excluded) {
                true => NoTarget::NotYet,
                false => NoTarget::TooFewBrokers,
            });
        };
        excluded.extend(
            others()
                .filter(|id| had(id) || self.demoted.contains(id) || is_outside(id, self.added)),
        );
        excluded.extend(others().filter(|id| cluster.failed_disks.contains_key(id)));
        let racks = |ids: &[NodeId]| {
            let brokers = ids.iter().filter_map(|id| cluster.brokers.get(id));
            brokers.map(|it| &it.rack).collect::<BTreeSet<_>>().len()
        };
        let better = self.view.replace(partition, replicas, &excluded);
        let mut to = better.filter(|it| racks(it) >= racks(&any)).unwrap_or(any);
        if let Some(planned) = planned {
            self.take_room(planned, replicas, &to);
        }
        // In a repair, the good copy is the first.
        if is_repair {
            return Ok(to);
        }
        // The old broker is not a valid target: the operation would count the move as done.
        if planned.is_some_and(|it| is_same_set(&it.from, &to)) {
            return Err(NoTarget::TooFewBrokers);
        }
        to.sort_by_key(|id| self.demoted.contains(id));
        Ok(to)
    }
}

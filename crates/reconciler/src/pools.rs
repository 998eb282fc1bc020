//! Which nodes each `KafkaNodePool` has, and what prevents a change.

use crate::change::Change;
use crate::metadata::Broker;
use crate::mutant::mutated;
use crate::observed::{NodePool, Observed};
use crate::queue::{Founding, QueuedRebalance, Removal};
use crate::reason::{Reason, Warning};
use crate::request::join;
use crate::status::{PoolStatus, offline};
use crate::{
    auto_drain, auto_fill, erasure, limits, listeners, removal, restarts, shape, volumes, voters,
};
use quorate_base::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// The statuses that the pools must have.
pub(crate) fn statuses(seen: &Observed) -> BTreeMap<&str, PoolStatus> {
    let mut used: BTreeSet<NodeId> = seen.nodes().collect();
    // Also the nodes of a pool that was deleted.
    used.extend(seen.pods.keys());
    // An id that is being removed is free only when nothing is left of its node.
    used.extend(seen.queue.removal.iter().flat_map(Removal::nodes));
    let mut statuses = BTreeMap::new();
    for (name, pool) in &seen.pools {
        let node_ids = node_ids(seen, name, pool, &mut used);
        let roles = seen.queue.shapes.get(name).map(|it| it.roles).unwrap_or_default();
        let (mut warnings, generation) = (warnings(seen, name, pool), pool.generation);
        if node_ids.len() < pool.wanted() && fixed_ids(seen, name).is_some() {
            let message = format!(
                "Pool {name} gets no further controller, because the quorum is static. Raise kraft.version to 1 first, or set \
                 spec.replicas back to {}.",
                node_ids.len()
            );
            warnings.push(Warning { reason: Reason::QuorumWouldBreak, message });
        }
        statuses.insert(name.as_str(), PoolStatus { node_ids, warnings, roles, generation });
    }
    statuses
}

/// The only ids that a pool may get. Kafka's node does not start as a controller that is not among the static voters.
fn fixed_ids<'a>(seen: &'a Observed, name: &str) -> Option<&'a BTreeSet<NodeId>> {
    let has_controllers = seen.queue.shapes.get(name).is_some_and(|it| it.roles.is_controller);
    seen.queue.static_voters().filter(|_| has_controllers && !mutated!(seen, GrowsStaticQuorum))
}

fn node_ids(
    seen: &Observed,
    name: &str,
    pool: &NodePool,
    used: &mut BTreeSet<NodeId>,
) -> BTreeSet<NodeId> {
    let mut ids = pool.status.node_ids.clone();
    ids.retain(|id| !seen.is_leaving(*id) || !removal::is_gone(seen, *id));
    // A new node would run a broker that the scale-down does not include.
    if ids.iter().any(|id| seen.only_loses_broker(*id))
        || limits::no_new_nodes(seen, name, pool).is_some()
    {
        return ids;
    }
    let has_own_claim = |id: &NodeId| seen.pool_claims.contains(&(name.to_owned(), *id));
    // Some claims are left from a scale-down, and nothing tells whether this one or that of another pool has the records.
    let is_doubtful = |id: &NodeId| {
        let own = seen.pool_claims.iter().filter(|(it, _)| it == name);
        pool.shape.roles.is_broker
            && seen.pool_claims.iter().any(|(other, it)| it == id && other != name)
            && own.count() > pool.replicas
    };
    // A node with empty volumes must not take the place of one that has data.
    let may_have_data = |id: &NodeId| match &seen.metadata {
        Some(it) => it.brokers.contains_key(id) || it.quorum.voters.contains_key(id),
        None => seen.claims.contains(id) && (!has_own_claim(id) || is_doubtful(id)),
    };
    // The quorum works without it, and it gets a new directory id like a controller that lost its volume.
    let is_lost_voter = |id: &NodeId| {
        let voter = seen.metadata.as_ref().and_then(|it| it.quorum.voters.get(id));
        // If it had both roles, its broker copies its records again.
        let can_refill = |it: &Broker| {
            pool.shape.roles.is_broker && it.only_copy.is_none() && it.offline_partition.is_none()
        };
        pool.shape.roles.is_controller
            && voter.is_some_and(|it| !it.is_caught_up)
            && seen.broker(*id).is_none_or(|it| it.replicas == 0 || can_refill(it))
            && !seen.claims.contains(id)
    };
    // Its pool may be missing, and no other id can replace it.
    let is_static_voter =
        |id: &NodeId| seen.queue.static_voters().is_some_and(|it| it.contains(id));
    while ids.len() < pool.wanted() {
        let preferred = pool.add_first.iter().copied();
        let preferred =
            preferred.filter(|id| has_own_claim(id) || is_lost_voter(id) || !may_have_data(id));
        let mut preferred = preferred.filter(|id| !used.contains(id));
        let next = match fixed_ids(seen, name) {
            Some(voters) => preferred.find(|id| voters.contains(id)),
            None => preferred
                .chain((0..).map(NodeId).filter(|id| !may_have_data(id) && !used.contains(id)))
                .find(|id| !is_static_voter(id) || mutated!(seen, GrowsStaticQuorum)),
        };
        let Some(id) = next else { break };
        used.insert(id);
        ids.insert(id);
    }
    ids
}

fn warnings(seen: &Observed, name: &str, pool: &NodePool) -> Vec<Warning> {
    let mut warnings = Vec::from_iter(limits::no_new_nodes(seen, name, pool));
    warnings.extend(volumes::warning(seen, pool));
    warnings.extend(shape::warning(seen, pool));
    let mut warn = |reason, message: String| warnings.push(Warning { reason, message });
    let (shape, refused) = shape::merge(seen, name, pool);
    if !refused.is_empty() {
        let message = format!(
            "The nodes of pool {name} keep their roles and volumes: {}. Set the spec back, or create another pool and delete \
             this one.",
            refused.join(", ")
        );
        warn(Reason::ChangeRefused, message);
    }
    let ids = &pool.status.node_ids;
    let surplus = removal::surplus(pool);
    if let Some(refusal) = removal::refusal(seen, pool, shape.roles) {
        warn(refusal.reason, refusal.message);
    } else if removal::is_delayed(pool) && !surplus.is_empty() {
        let seconds = pool.scale_down_delay.as_secs();
        let message = format!(
            "Nodes [{}] are removed when spec.replicas has not changed for {seconds} s.",
            join(&surplus)
        );
        warn(Reason::ScaleDownPending, message);
    }
    let Some(removal) = &seen.queue.removal else { return warnings };
    let holders: BTreeSet<NodeId> = removal
        .brokers
        .intersection(ids)
        .copied()
        .filter(|id| seen.broker(*id).is_some_and(|it| it.replicas > 0))
        .collect();
    let (list, replicas) = (
        join(&holders),
        holders.iter().filter_map(|id| seen.broker(*id)).map(|it| it.replicas).sum::<u64>(),
    );
    if seen.spec.skips_check && !holders.is_empty() {
        let stranded = seen.metadata.as_ref().map_or(0, |it| it.stranded_partitions);
        let message = format!(
            "Brokers [{list}] are deleted with {replicas} replicas, because of strimzi.io/skip-broker-scaledown-check. {stranded} \
             partitions have no other replica in sync, and go offline. The volume claims stay."
        );
        warn(Reason::BrokersNotEmpty, message);
    } else if !holders.is_empty() {
        warnings.extend(blocked(seen, pool, &holders, replicas));
    }
    let mut warn = |reason, message: String| warnings.push(Warning { reason, message });
    let controllers = join(removal.controllers.intersection(ids));
    if let Some(why) =
        voters::obstacle(seen, &removal.controllers).filter(|_| !controllers.is_empty())
    {
        warn(
            Reason::QuorumWouldBreak,
            format!("Controllers [{controllers}] are kept, because {why}. The operator waits."),
        );
    }
    let waiting = join(&Vec::from_iter(removal.nodes().filter(|id| ids.contains(id))));
    if let Some(why) =
        awaited(seen, removal, ids).filter(|_| !waiting.is_empty() && holders.is_empty())
    {
        warn(Reason::ScaleDownPending, format!("Nodes [{waiting}] are removed when {why}."));
    }
    let leaving: Vec<NodeId> = ids.iter().copied().filter(|id| seen.is_leaving(*id)).collect();
    if leaving.iter().any(|it| !surplus.contains(it)) {
        let message = format!(
            "Nodes [{}] are being deleted already. The operator finishes that, and then gives the pool new nodes.",
            join(&leaving)
        );
        warn(Reason::CannotCancelRemoval, message);
    }
    warnings
}

/// What the scale-down waits for outside the pool with these nodes. The nodes of all pools are deleted together.
fn awaited(seen: &Observed, removal: &Removal, ids: &BTreeSet<NodeId>) -> Option<String> {
    if seen.queue.is_deleting() || mutated!(seen, WaitsSilently) {
        return None;
    }
    let is_full = |id: &&NodeId| seen.broker(**id).is_some_and(|it| it.replicas > 0);
    let holders = join(removal.brokers.iter().filter(is_full));
    if !holders.is_empty() && !seen.spec.skips_check {
        return Some(format!("brokers [{holders}] of another pool are empty, or stay"));
    }
    // The drain of these brokers is a part of their scale-down.
    let is_foreign = |it: &&QueuedRebalance| {
        it.emptied_brokers().is_empty() || !it.emptied_brokers().is_subset(&removal.brokers)
    };
    if let Some(entry) =
        seen.queue.running().filter(is_foreign).filter(|_| !removal.brokers.is_empty())
    {
        return Some(format!("the KafkaRebalance {} has ended. You can stop it", entry.name));
    }
    voters::obstacle(seen, &removal.controllers)
        .filter(|_| removal.controllers.is_disjoint(ids))?;
    Some(format!("controllers [{}] of another pool can go, or stay", join(&removal.controllers)))
}

/// Why these brokers are not removed yet.
fn blocked(
    seen: &Observed,
    pool: &NodePool,
    holders: &BTreeSet<NodeId>,
    replicas: u64,
) -> Vec<Warning> {
    let list = join(holders);
    let undo = if pool.is_deleted {
        "The pool is deleted when they are empty.".to_owned()
    } else if holders.iter().any(|id| seen.only_loses_broker(*id)) {
        "To keep them, add the role broker again.".to_owned()
    } else {
        format!("To keep them, set spec.replicas back to {}.", pool.status.node_ids.len())
    };
    let replacement = auto_drain::replacement(seen);
    let message = match &seen.spec.auto_drain {
        Some(_) if !replacement.is_empty() => format!(
            "Brokers [{list}] still have replicas. The operator leaves them to the KafkaRebalance {}. If that waits for an \
             approval or is paused, let it run, or delete it. {undo}",
            replacement.join(", ")
        ),
        Some(drain) => format!(
            "Brokers [{list}] still have replicas. The KafkaRebalance {} {}. {undo}",
            drain.name,
            auto_drain::hindrance(seen, &drain.name).unwrap_or("empties them")
        ),
        None => format!(
            "Brokers [{list}] are kept because they have {replicas} replicas. Apply a KafkaRebalance with the label \
             strimzi.io/cluster of this pool and spec: {{mode: remove-brokers, brokers: [{list}]}}. {undo}"
        ),
    };
    let mut warnings = vec![Warning { reason: Reason::ScaleDownBlocked, message }];
    if let Some(Err(template)) = seen.spec.auto_drain.as_ref().map(|it| &it.template) {
        let message =
            format!("No drain begins, because {}", auto_drain::missing_template(template));
        warnings.push(Warning { reason: Reason::TemplateNotFound, message });
    }
    warnings.extend(
        offline(seen, holders)
            .map(|message| Warning { reason: Reason::OfflinePartitions, message }),
    );
    if holders.iter().filter_map(|id| seen.broker(*id)).any(|it| it.is_cordoned.is_none()) {
        let message = "This version of Kafka can place new replicas on brokers that are to be removed. The operator looks \
                       again before it deletes a broker.";
        warnings
            .push(Warning { reason: Reason::CordoningUnavailable, message: message.to_owned() });
    }
    warnings
}

/// A pool has the finalizer until it is deleted and has no nodes, or its cluster is deleted.
pub(crate) fn finalizers(seen: &Observed) -> impl Iterator<Item = Change> + '_ {
    seen.pools.iter().filter_map(|(name, pool)| {
        let is_free = seen.spec.is_deleted || (pool.is_deleted && pool.status.node_ids.is_empty());
        // Kubernetes adds no finalizer to a deleted object.
        let is_wrong = if pool.is_held { is_free } else { !is_free && !pool.is_deleted };
        is_wrong.then(|| Change::HoldPool(name.clone(), !pool.is_held))
    })
}

/// Whether the queue has all that a pod depends on.
pub(crate) fn can_create_pods(seen: &Observed) -> bool {
    seen.queue.founding != Founding::Undecided && seen.queue.kafka_version.is_some()
}

/// The nodes without a pod that must have one.
pub(crate) fn missing_pods(seen: &Observed) -> impl Iterator<Item = NodeId> + '_ {
    // The quorum may need a voter until it has removed it.
    let votes = |id: &NodeId| match &seen.metadata {
        Some(metadata) => metadata.quorum.voters.contains_key(id),
        None => seen.roles(*id).is_some_and(|it| it.is_controller),
    };
    seen.nodes()
        .filter(move |id| !seen.pods.contains_key(id) && (!seen.is_leaving(*id) || votes(id)))
}

/// Whether a node without a pod may get one now.
pub(crate) fn may_start(seen: &Observed, id: NodeId) -> bool {
    restarts::may_start(seen, id)
        && listeners::may_start(seen, id)
        && volumes::may_start(seen, id)
        && auto_fill::may_start(seen, id)
        && !seen.ending_claims.contains(&id)
        && may_get_claims(seen, id)
}

/// Whether a node may get new, empty claims for those that it lacks.
pub(crate) fn may_get_claims(seen: &Observed, id: NodeId) -> bool {
    !voters::waits_for_log(seen, id) && !erasure::waits_for_election(seen, id)
}

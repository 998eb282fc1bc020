//! Which brokers each `KafkaNodePool` has.

use crate::observed::{NodePool, Observed};
use crate::queue::RemovalPhase;
use crate::removal;
use crate::request::join;
use crate::status::{PoolStatus, Reason, Warning};
use quorate_base::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// The statuses that the pools must have.
pub(crate) fn statuses(seen: &Observed) -> BTreeMap<&str, PoolStatus> {
    let ids = seen.pools.values().flat_map(|it| &it.status.node_ids);
    let mut used: BTreeSet<NodeId> = ids.copied().collect();
    // Also the nodes of a pool that was deleted.
    used.extend(&seen.pods);
    used.extend(seen.brokers.iter().flat_map(|it| it.keys()));
    // An id that is being removed is free only when nothing is left of its broker.
    used.extend(seen.queue.removal.iter().flat_map(|it| &it.brokers));
    let status = |(name, pool)| (String::as_str(name), status(seen, pool, &mut used));
    seen.pools.iter().map(status).collect()
}

fn status(seen: &Observed, pool: &NodePool, used: &mut BTreeSet<NodeId>) -> PoolStatus {
    let mut status = PoolStatus { node_ids: pool.status.node_ids.clone(), warnings: Vec::new() };
    let count = status.node_ids.len();
    if pool.has_controllers && count > 0 {
        if count != pool.replicas {
            let message = format!(
                "The pool keeps its {count} controllers. This operator cannot add or remove controllers yet. Set \
                 spec.replicas back to {count}."
            );
            status.warnings.push(Warning { reason: Reason::Unsupported, message });
        }
        return status;
    }
    if let Some(removal) = &seen.queue.removal {
        let of_pool = removal.brokers.intersection(&pool.status.node_ids).copied().collect();
        match removal.phase {
            RemovalPhase::Deleting => {
                status
                    .node_ids
                    .retain(|id| !removal.brokers.contains(id) || !removal::is_gone(seen, *id));
            }
            RemovalPhase::Emptying => status.warnings = blocked(seen, pool, &of_pool),
        }
    }
    while status.node_ids.len() < pool.replicas {
        let preferred = pool.add_first.iter().copied().find(|id| !used.contains(id));
        let Some(id) = preferred.or_else(|| (0..).map(NodeId).find(|id| !used.contains(id))) else {
            break;
        };
        used.insert(id);
        status.node_ids.insert(id);
    }
    status
}

/// Why these brokers are not removed yet.
fn blocked(seen: &Observed, pool: &NodePool, removed: &BTreeSet<NodeId>) -> Vec<Warning> {
    let brokers = seen.brokers.iter().flatten().filter(|(id, _)| removed.contains(id));
    let holders: Vec<_> = brokers.filter(|(_, it)| it.replicas > 0).collect();
    if holders.is_empty() {
        return Vec::new();
    }
    let list = join(holders.iter().map(|(id, _)| *id));
    let count = pool.status.node_ids.len();
    let message = match &seen.auto_drain {
        Some(name) => format!(
            "Brokers [{list}] still have replicas. The KafkaRebalance {name} empties them. To keep them, set spec.replicas back \
             to {count}."
        ),
        None => format!(
            "Brokers [{list}] are kept because they have replicas. Apply a KafkaRebalance with spec: {{mode: remove-brokers, \
             brokers: [{list}]}}, or set spec.replicas back to {count}."
        ),
    };
    let mut warnings = vec![Warning { reason: Reason::ScaleDownBlocked, message }];
    if holders.iter().any(|(_, it)| it.is_cordoned.is_none()) {
        let message = "This version of Kafka can place new replicas on brokers that are to be removed. The operator looks \
                       again before it deletes a broker.";
        let reason = Reason::CordoningUnavailable;
        warnings.push(Warning { reason, message: message.to_owned() });
    }
    warnings
}

/// The nodes without a pod that must have one.
pub(crate) fn missing_pods(seen: &Observed) -> impl Iterator<Item = NodeId> + '_ {
    // The initial controllers need the ids of all controllers.
    let all_have_ids = seen
        .pools
        .values()
        .all(|it| !it.has_controllers || !it.status.node_ids.is_empty() || it.replicas == 0);
    let is_removed = |id: &NodeId| {
        let removal = seen.queue.removal.as_ref();
        removal.is_some_and(|it| it.phase == RemovalPhase::Deleting && it.brokers.contains(id))
    };
    let wanted = seen.pools.values().flat_map(|it| &it.status.node_ids).copied();
    wanted.filter(move |id| all_have_ids && !seen.pods.contains(id) && !is_removed(id))
}

//! What a mistaken or hostile resource may cost. It must stop neither its cluster nor the operator.

use crate::observed::{NodePool, Observed};
use crate::queue::{Queue, QueuedRebalance};
use crate::reason::{Reason, Warning};
use crate::rebalances::fail;
use crate::request::RebalanceRequest;
use crate::shape::Roles;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The most nodes of a pool.
const REPLICAS_MAX: usize = 1000;
/// The longest request to the balancer. The queue stores it.
const REQUEST_BYTES_MAX: usize = 16 * 1024;
/// A larger queue takes no new rebalance. Kubernetes refuses a ConfigMap of 1 MiB, and then nothing could be stored any more.
const QUEUE_BYTES_MAX: usize = 512 * 1024;
/// Rebalances can grow after they have got their place. Above this size, the largest ones fail.
const GROWN_BYTES_MAX: usize = 640 * 1024;

/// Why a pool gets no new nodes.
pub(crate) fn no_new_nodes(seen: &Observed, name: &str, pool: &NodePool) -> Option<Warning> {
    if pool.shape.roles == Roles::default() && pool.wanted() > pool.status.node_ids.len() {
        let message = "The pool gets no new nodes, because spec.roles is empty. Name a role.";
        return Some(Warning { reason: Reason::InvalidSpec, message: message.to_owned() });
    }
    (pool.wanted() > REPLICAS_MAX).then(|| Warning {
        reason: Reason::InvalidSpec,
        message: format!(
            "The pool gets no new nodes, because spec.replicas is {}. Set it to {REPLICAS_MAX} or less.",
            pool.replicas
        ),
    }).or_else(|| awaited_trust(seen, name, pool))
}

/// A new broker can get only a certificate from the CA's new key. It would fall out of sync, and block the others' restarts. But
/// these restarts may need a new controller, or a restored pool.
fn awaited_trust(seen: &Observed, name: &str, pool: &NodePool) -> Option<Warning> {
    let ids = &pool.status.node_ids;
    if !seen.has_new_authority || pool.shape.roles.is_controller || pool.wanted() <= ids.len() {
        return None;
    }
    let is_restored = ids.is_empty() && seen.pool_claims.iter().any(|(it, _)| it == name);
    let outdated = seen.pods.iter().filter(|(_, it)| it.is_ready && !it.is_current);
    let outdated = crate::request::join(outdated.map(|(id, _)| id));
    (!is_restored && !outdated.is_empty()).then(|| Warning {
        reason: Reason::RollingRestart,
        message: format!(
            "The pool gets new brokers after the restart of nodes [{outdated}], which may not trust the new key of the cluster's CA \
             yet. If a lost broker blocks these restarts, delete the pods one by one. Some partitions then refuse writes for a while."
        ),
    })
}

/// Refuses a request that is too long for the queue.
pub(crate) fn check_request(request: RebalanceRequest) -> Result<RebalanceRequest, String> {
    match request.path.len() > REQUEST_BYTES_MAX {
        true => Err(format!("the spec is longer than {REQUEST_BYTES_MAX} bytes; shorten it")),
        false => Ok(request),
    }
}

/// How many bytes the queue has above this limit.
fn excess(queue: &Queue, limit: usize) -> usize {
    // An entry has its request, and its brokers in a set and in a message. Few entries need no measuring.
    match queue.rebalances.len() * 4 * REQUEST_BYTES_MAX > limit {
        true => queue.to_json().len().saturating_sub(limit),
        false => 0,
    }
}

/// Whether the queue has no room for another rebalance.
pub(crate) fn is_full(queue: &Queue) -> bool {
    excess(queue, QUEUE_BYTES_MAX) > 0
}

/// Keeps the queue storable. Only entries that differ from the stored ones can have grown, and running ones do not grow.
pub(crate) fn shrink(stored: &Queue, queue: &mut Queue, now_ms: i64) {
    let mut excess = excess(queue, GROWN_BYTES_MAX);
    if excess == 0 {
        return;
    }
    let bytes = |it: &QueuedRebalance| serde_json::to_string(it).map_or(0, |it| it.len());
    let mut entries: Vec<&mut QueuedRebalance> = queue.rebalances.iter_mut().collect();
    let stored: BTreeMap<_, _> = stored.rebalances.iter().map(|it| (&it.uid, it)).collect();
    entries
        .retain(|it| !it.phase.is_running() && stored.get(&it.uid).is_none_or(|old| **old != **it));
    entries.sort_by_cached_key(|it| Reverse(bytes(it)));
    for entry in entries {
        let mut failed = QueuedRebalance { request: None, ignored: [].into(), ..entry.clone() };
        let why = "the queue has no room for this spec; shorten it, or delete other rebalances";
        fail(&mut failed, Reason::InvalidSpec, why, now_ms);
        let saved = bytes(entry).saturating_sub(bytes(&failed));
        if excess == 0 || saved == 0 {
            return;
        }
        (*entry, excess) = (failed, excess.saturating_sub(saved));
    }
}

/// Says that rebalances wait for room in the queue.
pub(crate) fn full_queue(seen: &Observed) -> Option<Warning> {
    let waiting = seen.rebalances.len().saturating_sub(seen.queue.rebalances.len());
    (waiting > 0 && is_full(&seen.queue)).then(|| Warning {
        reason: Reason::QueuedBehind,
        message: format!(
            "{waiting} KafkaRebalance resources are not looked at, because the queue is full. Delete those that have ended."
        ),
    })
}

/// Why nothing may change: a pool has come from another cluster. Its nodes would get replicas and votes, and lose their pool when the
/// label is set back.
pub(crate) fn moved_pool(seen: &Observed) -> Option<String> {
    let mut used = seen.pools.iter().filter(|(_, it)| !it.status.node_ids.is_empty());
    let moved = used.find_map(|(name, it)| Some((name, it.other_cluster.as_ref()?)));
    let why = moved.map(|(pool, other)| format!("pool {pool} has nodes of cluster {other}"));
    Some(format!(
        "The operator changes nothing, because {}. A pool cannot move to another cluster: set its label strimzi.io/cluster back.",
        why.or_else(|| shared_node(seen))?
    ))
}

/// Two pools list one node. Its pod would get the name and the empty volumes of the wrong pool.
fn shared_node(seen: &Observed) -> Option<String> {
    let mut owners = BTreeMap::new();
    let mut nodes = seen
        .pools
        .iter()
        .flat_map(|(name, it)| it.status.node_ids.iter().map(move |id| (id, name)));
    nodes.find_map(|(id, pool)| {
        let other = owners.insert(id, pool)?;
        Some(format!("the pools {other} and {pool} both list node {id}"))
    })
}

#[cfg(test)]
#[test]
fn new_node_waits_until_running_ones_trust_its_authority() {
    let nodes = |has_new_authority, is_ready, is_current| {
        let mut seen = Observed { has_new_authority, ..Observed::default() };
        let id = quorate_base::NodeId(0);
        seen.pods.insert(id, crate::Pod { is_ready, is_current, ..Default::default() });
        let pool = seen.pools.entry("b".to_owned()).or_default();
        (pool.replicas, pool.shape.roles.is_broker, pool.status.node_ids) = (2, true, [id].into());
        crate::pools::statuses(&seen)["b"].node_ids.len()
    };
    assert_eq!(nodes(true, true, false), 1);
    assert_eq!(
        [nodes(false, true, false), nodes(true, false, false), nodes(true, true, true)],
        [2; 3]
    );
}

//! What the operator concludes from pods and claims when its own records are lost. A backup usually lacks the status of a pool,
//! and anybody can delete the queue.

use crate::change::Change;
use crate::mutant::mutated;
use crate::observed::{NodePool, Observed, Pod};
use crate::queue::Removal;
use crate::shape::{Claim, Roles, Shape, UNKNOWN_BYTES, Volume};
use quorate_base::NodeId;
use std::collections::BTreeSet;

/// Puts nodes back into the statuses of their pools.
pub(crate) fn lost_nodes(seen: &Observed) -> Vec<Change> {
    // The quorum may need a voter until it has removed it.
    let may_vote = |id: &NodeId| {
        seen.metadata.as_ref().is_none_or(|it| it.quorum.voters.contains_key(id))
            && !mutated!(seen, ForgetsLeavingVoters)
    };
    let leaving = seen.queue.removal.iter().flat_map(Removal::nodes).filter(|id| !may_vote(id));
    let listed: BTreeSet<NodeId> = seen.nodes().chain(leaving).collect();
    let restore = |(name, pool): (&String, &NodePool)| {
        let running = seen.pods.iter().filter(|(_, it)| it.pool == *name && !it.is_ending);
        let found = running.map(|(id, _)| *id).chain(stopped_nodes(seen, name, pool));
        let mut status = pool.status.clone();
        status.node_ids.extend(found.filter(|id| !listed.contains(id)));
        (status != pool.status).then(|| Change::WritePool(name.clone(), status))
    };
    seen.pools.iter().filter_map(restore).collect()
}

/// Whether a pool's status has at most the nodes that were found so far. Further claims may still be restored.
fn lacks_status(pool: &NodePool) -> bool {
    pool.status.roles == Roles::default()
}

/// The nodes of a pool without a status that have only claims. Removed nodes have claims too. If Kafka cannot tell which those
/// are, their claims do. Without that mark they all start, and an ordinary scale-down follows.
fn stopped_nodes(seen: &Observed, name: &str, pool: &NodePool) -> Vec<NodeId> {
    if !lacks_status(pool) {
        return Vec::new();
    }
    let is_marked = |id: &NodeId| seen.removed_claims.contains(&(name.to_owned(), *id));
    let is_known = |id: &NodeId| match &seen.metadata {
        // After a forced scale-down, partitions still name the broker.
        Some(it) => {
            it.brokers.get(id).is_some_and(|it| it.is_registered || !is_marked(id))
                || it.quorum.voters.contains_key(id)
        }
        None => !is_marked(id),
    };
    let own = seen.pool_claims.iter().filter(|(it, _)| it == name).map(|(_, id)| *id);
    let own = Vec::from_iter(own.filter(is_known));
    // A missing pool may still be restored. That matters only if some of these claims are left from a scale-down.
    let may_want = |other| seen.pools.get(other).map_or(own.len() > pool.replicas, lacks_status);
    // An id may have been in several pools, one after the other.
    let is_disputed = |id: &NodeId| {
        seen.pods.get(id).is_some_and(|it| it.pool != name)
            || seen
                .pool_claims
                .iter()
                .any(|(other, it)| it == id && other != name && may_want(other))
    };
    own.iter().copied().filter(|id| !is_disputed(id)).collect()
}

/// The roles and volumes that the nodes of a pool have. The queue may be lost, or come from a backup and lack the newer volumes.
pub(crate) fn shape(seen: &Observed, name: &str, pool: &NodePool) -> Shape {
    let Some(mut stored) = seen.queue.shapes.get(name).cloned() else {
        return visible_shape(seen, pool);
    };
    let pods = pool.status.node_ids.iter().filter_map(|id| seen.pods.get(id));
    let mut unknown: BTreeSet<u32> = pods.flat_map(|it| &it.volumes).copied().collect();
    unknown.retain(|id| stored.volumes.iter().all(|it| it.id() != Some(*id)));
    if !unknown.is_empty() {
        let visible = visible_shape(seen, pool).volumes.into_iter();
        stored.volumes.extend(visible.filter(|it| it.id().is_some_and(|it| unknown.contains(&it))));
    }
    // Claims may get their label after the queue has taken the volume of the log from the spec.
    let ids = &pool.status.node_ids;
    let is_proven = |id: &NodeId| {
        let is_marked = |it: &Volume| seen.log_claims.contains(&(*id, it.name.clone()));
        seen.has_ready_pod(*id) || stored.volumes.first().is_some_and(is_marked)
    };
    let is_guessed = stored.roles.is_controller && !ids.iter().any(is_proven);
    if let Some(log) = marked_log(seen, ids).filter(|_| is_guessed) {
        stored.volumes.sort_by_key(|it| it.name != *log);
    }
    stored
}

/// What pods and claims show. The spec does not tell: it may ask for a change that was refused, or that still waits for a drain.
fn visible_shape(seen: &Observed, pool: &NodePool) -> Shape {
    let (ids, wanted) = (&pool.status.node_ids, &pool.shape.volumes);
    let pods = || ids.iter().filter_map(|id| seen.pods.get(id));
    let claims = || seen.volume_claims.iter().filter(|(id, _)| ids.contains(id));
    let mut names: BTreeSet<String> =
        pods().flat_map(|it| &it.volumes).map(|it| Volume::name_of(*it)).collect();
    names.extend(pods().filter_map(|it| it.log_volume.clone()));
    names.extend(claims().filter(|(id, _)| !seen.pods.contains_key(id)).map(|(_, it)| it.clone()));
    let log = pods().max_by_key(|it| it.volumes.len()).and_then(|it| it.log_volume.as_ref());
    if log.is_none() {
        names.extend(wanted.iter().filter(|it| it.claim.is_none()).map(|it| it.name.clone()));
    }
    let log = log.or_else(|| marked_log(seen, ids));
    let volume = |name: String| {
        let claim = match claims().any(|(_, it)| *it == name) {
            true => Some(Claim { bytes: UNKNOWN_BYTES, class: None, is_deletable: false }),
            false => wanted.iter().find(|it| it.name == name).and_then(|it| it.claim.clone()),
        };
        Volume { name, claim }
    };
    let mut volumes: Vec<Volume> = names.into_iter().map(volume).collect();
    volumes.sort_by_key(|volume| {
        let position = wanted.iter().position(|it| it.name == volume.name);
        (log != Some(&volume.name), position.unwrap_or(usize::MAX))
    });
    Shape { roles: roles(seen, pool, pods()), volumes }
}

/// The volume on which most of these nodes have their log, according to their claims.
fn marked_log<'a>(seen: &'a Observed, ids: &BTreeSet<NodeId>) -> Option<&'a String> {
    let names = || seen.log_claims.iter().filter(|(id, _)| ids.contains(id)).map(|(_, it)| it);
    let most = names().max_by_key(|name| names().filter(|it| it == name).count());
    most.filter(|_| !mutated!(seen, GuessesLogVolume))
}

fn roles<'a>(seen: &Observed, pool: &NodePool, mut pods: impl Iterator<Item = &'a Pod>) -> Roles {
    if pool.status.roles != Roles::default() {
        return pool.status.roles;
    }
    let mut voters = seen.metadata.iter().flat_map(|it| it.quorum.voters.keys());
    let marked = || pool.status.node_ids.iter().filter_map(|id| seen.claim_roles.get(id).copied());
    let all = marked().reduce(|one, other| Roles {
        is_broker: one.is_broker || other.is_broker,
        is_controller: one.is_controller || other.is_controller,
    });
    // The claim of a removed node may have former roles. One that agrees with the spec shows that the change was made.
    let known =
        all.filter(|_| marked().all(|it| it != pool.shape.roles)).unwrap_or(pool.shape.roles);
    Roles {
        is_broker: known.is_broker || pods.any(|it| it.is_broker),
        is_controller: known.is_controller || voters.any(|id| pool.status.node_ids.contains(id)),
    }
}

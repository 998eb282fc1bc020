//! The voters of the quorum: the first ones, new controllers, removed ones, and those that lost their volume.

use crate::change::Change;
use crate::erasure::loses_claims;
use crate::metadata::Quorum;
use crate::mutant::mutated;
use crate::observed::Observed;
use crate::queue::{Founding, Queue};
use crate::request::join;
use crate::restarts;
use crate::shape::Volume;
use quorate_base::NodeId;
use quorate_ops::majority;
use std::collections::BTreeSet;

/// The controllers of all pools.
pub(crate) fn controllers(seen: &Observed) -> impl Iterator<Item = NodeId> + '_ {
    seen.nodes().filter(|id| seen.roles(*id).is_some_and(|it| it.is_controller))
}

/// Chooses the first voters once. Afterwards an empty controller gets a new directory id, so that it cannot vote as if it still had
/// the log that it lost.
pub(crate) fn found(seen: &Observed, queue: &mut Queue) {
    // A new quorum would get the cluster id in that status. Brokers with old volumes would join it, and drop all their logs.
    let had_quorum = seen.kafka.as_ref().is_some_and(|it| it.metadata_version.is_some())
        && !mutated!(seen, FoundsWithOldId);
    match &queue.founding {
        // The same is true for the id of another resource. Claims may bring it after the first voters were chosen.
        _ if seen.inherits_id && !mutated!(seen, FoundsWithOldId) => {
            queue.founding = Founding::Done
        }
        // The queue was lost.
        Founding::Undecided if !seen.pods.is_empty() || !seen.claims.is_empty() || had_quorum => {
            queue.founding = Founding::Done;
        }
        Founding::Undecided => {
            let voters: BTreeSet<NodeId> = controllers(seen).collect();
            let mut pools = seen.pools.values().filter(|it| it.shape.roles.is_controller);
            if !voters.is_empty() && pools.all(|it| it.status.node_ids.len() >= it.wanted()) {
                queue.founding = Founding::Voters(voters);
            }
        }
        Founding::Voters(_) if seen.metadata.is_some() && !mutated!(seen, FoundsAgain) => {
            queue.founding = Founding::Done;
        }
        Founding::Voters(_) | Founding::Done => {}
    }
}

/// The static or first voters. A node with a shorter list of them would take the rest for the whole quorum.
pub(crate) fn listed(seen: &Observed) -> Option<&BTreeSet<NodeId>> {
    match &seen.queue.founding {
        Founding::Voters(first) => Some(first),
        Founding::Undecided | Founding::Done => seen.queue.static_voters(),
    }
}

/// The voters that a new file needs, and whose address is unknown because no pool has them. In a dynamic quorum it can do without
/// a minority.
pub(crate) fn without_address(seen: &Observed) -> Vec<NodeId> {
    let is_lost = |id: &NodeId| {
        seen.roles(*id).is_none_or(|it| !it.is_controller) && !mutated!(seen, OmitsVoters)
    };
    if let Some(listed) = listed(seen) {
        return listed.iter().copied().filter(is_lost).collect();
    }
    let voters = || seen.metadata.iter().flat_map(|it| it.quorum.voters.keys().copied());
    let lost: Vec<NodeId> = voters().filter(is_lost).collect();
    if lost.len() >= majority(voters().count()) { lost } else { Vec::new() }
}

/// Whether a static voter has lost the claim of its log, and no leader could fill a new one. Empty voters may elect each other.
pub(crate) fn waits_for_log(seen: &Observed, id: NodeId) -> bool {
    let is_missing =
        |log: &Volume| log.claim.is_some() && !seen.volume_claims.contains(&(id, log.name.clone()));
    seen.metadata.is_none()
        && seen.queue.static_voters().is_some_and(|it| it.contains(&id))
        && seen.volumes(id).first().is_some_and(is_missing)
        && !mutated!(seen, StartsEmptyVoters)
}

/// Whether a voter works, and will still work in a moment.
fn counts(seen: &Observed, quorum: &Quorum, id: NodeId) -> bool {
    quorum.voters.get(&id).is_some_and(|it| it.is_caught_up)
        && !quorum.unable_to_vote.contains(&id)
        && is_staying_up(seen, id)
}

/// A restart that has to wait does not count: it may be waiting for this change of the voters.
fn is_staying_up(seen: &Observed, id: NodeId) -> bool {
    seen.has_ready_pod(id) && !restarts::changes(seen).contains(&Change::RestartPod(id))
}

/// Whether the remaining voters have a working majority without these nodes.
fn works_without(seen: &Observed, quorum: &Quorum, gone: &BTreeSet<NodeId>) -> bool {
    let rest = || quorum.voters.keys().filter(|it| !gone.contains(it));
    let working = rest().filter(|it| counts(seen, quorum, **it)).count();
    working >= majority(rest().count()) || mutated!(seen, IgnoresMajority)
}

/// The remaining voters whose claims are being deleted, if the others are no majority.
fn about_to_lose_logs(
    seen: &Observed,
    quorum: &Quorum,
    leaving: &BTreeSet<NodeId>,
) -> Option<Vec<NodeId>> {
    let rest = quorum.voters.keys().filter(|it| !leaving.contains(it));
    let (losing, keeping): (Vec<NodeId>, Vec<NodeId>) =
        rest.partition(|it| loses_claims(seen, **it));
    (!losing.is_empty() && keeping.len() <= losing.len()).then_some(losing)
}

/// The controllers that should vote, and do not with their present volume.
pub(crate) fn joining(seen: &Observed) -> Vec<NodeId> {
    let mut excluded = leaving(seen);
    // A scale-down may wait for a long time. Until then, the quorum and the restarts need each controller that can vote.
    let waits = !seen.queue.is_deleting() && !mutated!(seen, NeglectsLeavingVoters);
    if let Some(metadata) = seen.metadata.as_ref().filter(|it| !it.quorum.is_static && waits) {
        excluded.retain(|id| !metadata.quorum.observers.contains_key(id));
    }
    joining_except(seen, &excluded)
}

fn leaving(seen: &Observed) -> BTreeSet<NodeId> {
    seen.queue.removal.as_ref().map(|it| it.controllers.clone()).unwrap_or_default()
}

fn joining_except(seen: &Observed, leaving: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let Some(quorum) = seen.metadata.as_ref().map(|it| &it.quorum) else { return Vec::new() };
    let is_joining = |id: &NodeId| match quorum.voters.get(id) {
        None => true,
        Some(voter) => {
            !voter.is_caught_up && quorum.observers.get(id).is_some_and(|it| *it != voter.directory)
        }
    };
    controllers(seen).filter(|id| !leaving.contains(id) && is_joining(id)).collect()
}

/// Whether a node's file has too few of the controllers that stay. After the failure of the active controller, Kafka's broker looks
/// for the next one only there, even while it runs. So every majority must have a controller that the broker knows.
pub(crate) fn lacks_addresses(seen: &Observed, id: NodeId) -> bool {
    let (leaving, quorum) = (leaving(seen), seen.metadata.as_ref().map(|it| &it.quorum));
    // While a scale-down waits, its voters can be elected too.
    let waits = !seen.queue.is_deleting() && !mutated!(seen, CountsOnlyStayingVoters);
    let mut gone = leaving.clone();
    gone.retain(|id| !waits || quorum.is_none_or(|it| !it.voters.contains_key(id)));
    lacks_addresses_without(seen, id, &leaving)
        || (gone != leaving && lacks_addresses_without(seen, id, &gone))
}

fn lacks_addresses_without(seen: &Observed, id: NodeId, leaving: &BTreeSet<NodeId>) -> bool {
    let Some(known) = seen.pods.get(&id).and_then(|it| it.controllers.as_ref()) else {
        return false;
    };
    let stays =
        |it: &NodeId| !leaving.contains(it) && seen.roles(*it).is_some_and(|it| it.is_controller);
    let staying = seen.nodes().filter(stays).count();
    // A voter finds the others in its log.
    let needs_one = stays(&id) || mutated!(seen, KnowsOneController);
    let needed = if needs_one { 1 } else { staying + 1 - majority(staying) };
    // An id can come back in another pool, and has another address then.
    let is_there = |(pool, id): &&(String, NodeId)| {
        seen.pools.get(pool).is_some_and(|it| it.status.node_ids.contains(id))
            || mutated!(seen, RemembersIds)
    };
    let known = Vec::from_iter(known.iter().filter(is_there).map(|(_, id)| *id));
    // The pool of the voters may have been missing when the pod was created.
    // A node that is down needs one that works: a voter with an empty volume knows no more than its own file.
    let needs_working = restarts::is_down(seen, id) && !mutated!(seen, KnowsOnlyStoppedVoters);
    let votes = |id: &NodeId| {
        let quorum = seen.metadata.as_ref().map(|it| &it.quorum);
        quorum.is_some_and(|it| {
            it.voters.contains_key(id) && !(needs_working && it.silent.contains(id))
        })
    };
    let knows_no_voter = !known.iter().any(votes)
        && controllers(seen).any(|it| votes(&it))
        && !mutated!(seen, KnowsNoVoter);
    !leaving.contains(&id)
        && (knows_no_voter || known.iter().filter(|it| stays(it)).count() < needed)
}

/// Why these controllers cannot be removed now.
pub(crate) fn obstacle(seen: &Observed, leaving: &BTreeSet<NodeId>) -> Option<String> {
    let quorum = &seen.metadata.as_ref()?.quorum;
    if leaving.iter().all(|it| !quorum.voters.contains_key(it)) {
        return None;
    }
    let joining = joining_except(seen, leaving);
    if !joining.is_empty() {
        return Some(format!("controllers [{}] do not vote yet", join(&joining)));
    }
    let unaware = join(&Vec::from_iter(
        seen.nodes().filter(|id| lacks_addresses_without(seen, *id, leaving)),
    ));
    if !unaware.is_empty() {
        return Some(format!("nodes [{unaware}] know too few others until they are restarted"));
    }
    if let Some(losing) = about_to_lose_logs(seen, quorum, leaving) {
        return Some(format!(
            "controllers [{}] lose their logs with their pods, and the rest would be no majority. Give those pods the annotation \
             strimzi.io/manual-rolling-update=true, so that they copy the log to new volumes",
            join(&losing)
        ));
    }
    let down =
        quorum.voters.keys().filter(|it| !leaving.contains(it) && !counts(seen, quorum, **it));
    (!works_without(seen, quorum, leaving)).then(|| match join(down).as_str() {
        "" => "no other voter would be left".to_owned(),
        down => format!("the others have no majority while controllers [{down}] are down, or cannot write to their volumes"),
    })
}

/// The next change of the voters. Kafka allows one at a time.
pub(crate) fn change(seen: &Observed) -> Option<Change> {
    let quorum = &seen.metadata.as_ref().filter(|it| !it.quorum.is_static)?.quorum;
    let remove = |id: NodeId| {
        let voter = quorum.voters.get(&id).filter(|_| works_without(seen, quorum, &[id].into()))?;
        Some(Change::RemoveVoter(id, voter.directory))
    };
    let join = |id: NodeId| {
        // The old voter goes only when the new volume has caught up and can take its place.
        let directory = quorum.observers.get(&id).filter(|_| is_staying_up(seen, id))?;
        if quorum.voters.contains_key(&id) {
            return remove(id);
        }
        let working = quorum.voters.keys().filter(|it| counts(seen, quorum, **it)).count();
        (working + 1 >= majority(quorum.voters.len() + 1))
            .then_some(Change::AddVoter(id, *directory))
    };
    joining(seen).into_iter().find_map(join).or_else(|| {
        seen.queue.deleting()?;
        // Those that are down go first, and the active controller last.
        let voters = leaving(seen).into_iter().filter(|it| quorum.voters.contains_key(it));
        remove(voters.min_by_key(|id| (counts(seen, quorum, *id), *id == quorum.leader))?)
    })
}

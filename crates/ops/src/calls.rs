//! Whether the voters can call each other. Followers call only their leader, so a wrong address, a firewall, a login that fails or
//! a missing permission between two of them shows only in the next election.

use crate::{ObservedQuorum, stop_controller};
use quorate_base::NodeId;
use std::collections::BTreeMap;

/// Why a voter cannot call another one, by the ids of the two. Voters that were not asked, or cannot say, are not in it.
pub type FailedCalls = BTreeMap<(NodeId, NodeId), String>;

/// The followers that have caught up. They elect the next leader.
pub fn electors(observed: &ObservedQuorum) -> Vec<NodeId> {
    stop_controller(observed, observed.leader_id).caught_up
}

/// A sentence for each failed call.
pub fn problems(failed: &FailedCalls) -> impl Iterator<Item = String> {
    failed.iter().map(|((from, to), why)| {
        format!(
            "Controller {from} cannot call controller {to}, which it needs in an election or after a restart: {why}. Check the address in its \
             configuration, the network, its login and its permissions"
        )
    })
}

/// Fails unless a majority of the electors can lead. Any one of them may have the longest log.
pub fn can_elect(electors: &[NodeId], majority: usize, failed: &FailedCalls) -> Result<(), String> {
    let reaches_majority = |from: &&NodeId| can_lead(**from, electors, majority, failed).is_ok();
    let calls = |from: &NodeId, to: &NodeId| !failed.contains_key(&(*from, *to));
    // It wins, but too few can fetch. It would let the others go first only if nobody could call it.
    let wastes_terms = |id: &NodeId| {
        !reaches_majority(&id)
            && electors.iter().filter(|to| calls(id, to)).count() >= majority
            && electors.iter().any(|from| from != id && calls(from, id))
    };
    let may_fail = electors.iter().filter(reaches_majority).count() < majority
        || electors.iter().any(wastes_terms);
    match problems(failed).next() {
        Some(why) if may_fail => {
            Err(format!("the other voters may be unable to elect a leader. {why}"))
        }
        _ => Ok(()),
    }
}

/// Fails unless `successor` and a majority of the `voters` can call each other: it asks for their votes, and then they fetch.
pub fn can_lead(
    successor: NodeId,
    voters: &[NodeId],
    majority: usize,
    failed: &FailedCalls,
) -> Result<(), String> {
    let works = |it: &&NodeId| {
        !failed.contains_key(&(successor, **it)) && !failed.contains_key(&(**it, successor))
    };
    let why = problems(failed).next().filter(|_| voters.iter().filter(works).count() < majority);
    why.map_or(Ok(()), Err)
}

/// The leader counts a voter that fetches over an old connection. But its own removal causes an election, which needs new ones.
/// They may lead to another process.
pub fn rest_takes_connections(
    observed: &ObservedQuorum,
    id: NodeId,
    needed: usize,
) -> Result<(), String> {
    if id != observed.leader_id || electors(observed).len() >= needed {
        return Ok(());
    }
    let mut counted =
        observed.voters.iter().filter(|(other, it)| **other != id && observed.is_caught_up(it));
    let why_needed = |other: NodeId| match observed.unreachable_reason(other) {
        Some((address, why)) => Some(format!(
            "the next election needs voter {other}, which takes no new connection at {address} ({why})"
        )),
        None => observed
            .missing_vote(other)
            .map(|why| format!("the next election needs voter {other}, but {why}")),
    };
    counted.find_map(|(other, _)| why_needed(*other)).map_or(Ok(()), Err)
}

/// Fails if none of several followers can open a new connection to the leader. `failed` has only those calls. The failure of
/// one follower does not count, because its restart may be the repair.
pub fn can_rejoin(electors: &[NodeId], failed: &FailedCalls) -> Result<(), String> {
    match problems(failed).next() {
        Some(why) if failed.len() >= electors.len().max(2) => Err(format!(
            "no follower can open a new connection to the leader, so this one would not come back. {why}. If its next file repairs \
             that, ask `quorate quorum safe-to-stop ID --config FILE` on its machine"
        )),
        _ => Ok(()),
    }
}

/// Fails if the quorum would depend on a follower's old connection while the follower `id` is stopped. `failed` has only the followers'
/// calls to the leader. If `id` has the same fault, its restart may be the repair.
pub fn rest_can_reconnect(
    id: NodeId,
    electors: &[NodeId],
    needed: usize,
    failed: &FailedCalls,
) -> Result<(), String> {
    let works = |voter: NodeId| failed.keys().all(|(from, _)| *from != voter);
    // The leader counts too.
    let rest = 1 + electors.iter().filter(|it| **it != id && works(**it)).count();
    match problems(failed).next() {
        Some(why) if works(id) && rest < needed => Err(format!(
            "the quorum would depend on a follower that cannot open a new connection to the leader. {why}. Repair that one first"
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
#[test]
fn follower_stays_while_the_other_one_has_only_its_old_connection() {
    let [leader, two, three, four, five] = [1, 2, 3, 4, 5].map(NodeId);
    let failed = |from: &[NodeId]| from.iter().map(|it| ((*it, leader), String::new())).collect();
    let may_stop =
        |from: &[NodeId]| rest_can_reconnect(two, &[two, three], 2, &failed(from)).is_ok();
    assert_eq!([&[][..], &[two], &[three], &[two, three]].map(may_stop), [true, true, false, true]);
    assert!(rest_can_reconnect(two, &[two, three, four, five], 3, &failed(&[three])).is_ok());
}

#[cfg(test)]
#[test]
fn successor_needs_calls_in_both_directions() {
    let ids @ [one, two, three] = [1, 2, 3].map(NodeId);
    let works = |pairs: &[_]| {
        can_lead(one, &ids, 2, &pairs.iter().map(|it| (*it, String::new())).collect()).is_ok()
    };
    assert!(works(&[(one, two), (two, one)]));
    assert!(!works(&[(one, two), (three, one)]));
}

#[cfg(test)]
#[test]
fn one_voter_without_calls_stops_three_voters_but_not_five() {
    let ids = [1, 2, 3, 4].map(NodeId);
    let failed =
        |to: &[NodeId]| to.iter().map(|to| ((ids[0], *to), "refused".to_owned())).collect();
    assert!(can_elect(&ids[..2], 2, &failed(&[])).is_ok());
    assert!(can_elect(&ids[..2], 2, &failed(&ids[1..2])).is_err());
    assert!(can_elect(&ids, 3, &failed(&ids[1..])).is_ok());
    assert!(can_elect(&ids[..3], 3, &failed(&ids[1..2])).is_err());
}

#[cfg(test)]
#[test]
fn ring_of_failed_calls_leaves_no_successor() {
    let ids = [1, 2, 3, 4].map(NodeId);
    let failed = (0..4).map(|at| ((ids[at], ids[(at + 1) % 4]), String::new())).collect();
    assert!(can_elect(&ids, 3, &failed).is_err());
}

#[cfg(test)]
#[test]
fn leader_is_not_removed_if_another_process_has_a_voters_address() {
    use crate::health::TimedReport;
    let mut observed = crate::quorum::tests::quorum(&[1, 2, 3].map(|id| (NodeId(id), Some(1))));
    assert_eq!(rest_takes_connections(&observed, NodeId(1), 2), Ok(()));
    let mut timed = TimedReport::default();
    timed.report.no_vote = Some("it only observes".to_owned());
    observed.reports.insert(NodeId(3), Ok(timed));
    let why = rest_takes_connections(&observed, NodeId(1), 2).unwrap_err();
    assert!(why.contains("needs voter 3") && why.contains("only observes"), "{why}");
}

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
            "Controller {from} cannot call controller {to}, which it needs in an election: {why}. Check the address in its \
             configuration, the network, its login and its permissions"
        )
    })
}

/// Fails unless a majority of the electors can ask a majority for votes. Any one of them may have the longest log.
pub fn can_elect(electors: &[NodeId], majority: usize, failed: &FailedCalls) -> Result<(), String> {
    let reaches_majority = |from: &&NodeId| {
        electors.iter().filter(|to| !failed.contains_key(&(**from, **to))).count() >= majority
    };
    match problems(failed).next() {
        Some(why) if electors.iter().filter(reaches_majority).count() < majority => {
            Err(format!("the other voters may be unable to elect a leader. {why}"))
        }
        _ => Ok(()),
    }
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

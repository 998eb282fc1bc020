//! Whether the leader would add or remove a voter. Kafka's protocol has no request that only checks this, so a dry run applies the
//! leader's rules to what it reports.

use crate::majority;
use crate::quorum::{ObservedQuorum, Program, list};
use quorate_base::{NodeId, ReplicaKey};

/// Why the leader would not add this replica to the voters.
pub fn may_add(observed: &ObservedQuorum, key: ReplicaKey) -> Result<(), String> {
    must_be_dynamic(observed)?;
    let id = key.id;
    if observed.voters.contains_key(&id) {
        return Err(format!(
            "node {id} is a voter already; remove it first to change its directory"
        ));
    }
    if !observed.observers.iter().any(|it| it.key == key && observed.is_caught_up(it)) {
        return Err(format!(
            "no process with that directory has caught up with the leader. Start node {id}, and check the directory id in its \
             meta.properties"
        ));
    }
    can_commit(observed, observed.voters.len() + 1, None)
}

/// Fails if another process fetches with the id of this future voter. No leader checks that, and Kafka's broker exits when a
/// controller with its id leads.
pub fn has_own_id(observed: &ObservedQuorum, key: ReplicaKey) -> Result<(), String> {
    let mut others = observed.observers.iter().filter(|it| it.key.id == key.id && it.key != key);
    let is_known = observed.observers.iter().any(|it| it.key == key);
    match others.find(|it| is_known && it.fetched_within(observed.fetch_timeout())) {
        None => Ok(()),
        Some(other) => Err(format!(
            "another process fetches with the same id ({}). If it is a broker, it would exit when this controller leads: give \
             the controller an id of its own. If it is an earlier controller, stop it and try again",
            other.key
        )),
    }
}

/// Why the leader would not remove this replica from the voters.
pub fn may_remove(observed: &ObservedQuorum, key: ReplicaKey) -> Result<(), String> {
    must_be_dynamic(observed)?;
    if !observed.voters.values().any(|it| it.key == key) {
        let voters: Vec<String> = observed.voters.values().map(|it| it.key.to_string()).collect();
        return Err(format!("it is not one of the voters {}", voters.join(", ")));
    }
    match observed.voters.len() - 1 {
        0 => Err("a quorum keeps at least one voter".to_owned()),
        left => can_commit(observed, left, Some(key.id)),
    }
}

/// Whether the leader would remove this voter even if the others could commit nothing without it, as Kafka's leaders do. Then the
/// tool has to ask [`may_remove`] itself.
pub fn leader_removes_unchecked(observed: &ObservedQuorum, key: ReplicaKey) -> bool {
    observed.program(observed.leader_id) != Program::Quorate
        && observed.voters.values().any(|it| it.key == key)
}

/// Whether the leader would add this node even if it no longer fetches, as Kafka's leaders do. Then the tool has to ask [`may_add`]
/// itself.
pub fn leader_adds_unchecked(observed: &ObservedQuorum, id: NodeId) -> bool {
    observed.program(observed.leader_id) != Program::Quorate
        && !observed.is_static()
        && !observed.voters.contains_key(&id)
}

fn must_be_dynamic(observed: &ObservedQuorum) -> Result<(), String> {
    if observed.is_static() {
        return Err("kraft.version is 0. Raise it with kafka-features, or change controller.quorum.voters on all nodes".to_owned());
    }
    Ok(())
}

/// A majority of the `count` voters after the change must have caught up.
fn can_commit(
    observed: &ObservedQuorum,
    count: usize,
    removed: Option<NodeId>,
) -> Result<(), String> {
    let stays = |id: &&NodeId| ![removed, Some(observed.leader_id)].contains(&Some(**id));
    // A voter that has just died seems to fetch for two more seconds. Only Quorate's leaders ask again.
    let is_kafka = observed.program(observed.leader_id) == Program::Kafka;
    let is_silent = |id: &&NodeId| {
        !observed.is_caught_up(&observed.voters[*id])
            || is_kafka && observed.unreachable_reason(**id).is_some()
    };
    let silent: Vec<&NodeId> = observed.voters.keys().filter(stays).filter(is_silent).collect();
    if count - silent.len() >= majority(count) {
        return Ok(());
    }
    Err(format!(
        "voters {} do not fetch from the leader, are behind, or do not respond, so the new voters could not commit anything. Start those voters first, or remove \
         one of them instead",
        list(silent)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::tests::{quorum, replica};
    use quorate_base::Uuid;

    /// Voter 3 is down, and node 4 observes.
    fn observed() -> (ObservedQuorum, impl Fn(i32) -> ReplicaKey) {
        let key = |id: i32| ReplicaKey { id: NodeId(id), directory_id: Some(Uuid::from_u128(7)) };
        let mut observed =
            quorum(&[1, 2, 3, 4].map(|id| (NodeId(id), Some(if id == 3 { 9000 } else { 1 }))));
        observed.finalized.insert("kraft.version".to_owned(), 1);
        observed.voters.values_mut().for_each(|it| it.key = key(it.key.id.0));
        observed.observers.extend(observed.voters.remove(&NodeId(4)));
        (observed, key)
    }

    fn assert_refused(result: Result<(), String>, part: &str) {
        assert!(result.as_ref().is_err_and(|it| it.contains(part)), "{result:?}");
    }

    #[test]
    fn only_an_observer_that_has_caught_up_may_be_added() {
        let (mut observed, key) = observed();
        assert_eq!(may_add(&observed, key(4)), Ok(()));
        assert!(leader_adds_unchecked(&observed, NodeId(4)));
        assert!(!leader_adds_unchecked(&observed, NodeId(2)), "the leader refuses that itself");
        assert_refused(may_add(&observed, key(2)), "a voter already");
        let other_disk = ReplicaKey { directory_id: Some(Uuid::from_u128(8)), ..key(4) };
        assert_refused(may_add(&observed, other_disk), "no process with that directory");
        observed.finalized.insert("kraft.version".to_owned(), 0);
        assert_refused(may_add(&observed, key(4)), "kraft.version is 0");
    }

    #[test]
    fn id_of_a_running_broker_is_refused() {
        let (mut observed, key) = observed();
        assert_eq!(has_own_id(&observed, key(4)), Ok(()));
        let broker = ReplicaKey { directory_id: Some(Uuid::from_u128(8)), ..key(4) };
        observed.observers.push(replica(broker, Some(9000)));
        assert_eq!(has_own_id(&observed, key(4)), Ok(()), "it has stopped");
        observed.observers.push(replica(broker, Some(500)));
        assert_refused(has_own_id(&observed, key(4)), "the same id");
    }

    #[test]
    fn voter_may_be_removed_if_a_majority_of_the_rest_fetches() {
        let (mut observed, key) = observed();
        assert_eq!(may_remove(&observed, key(3)), Ok(()));
        for needed in [1, 2] {
            assert_refused(may_remove(&observed, key(needed)), "voters 3 do not fetch");
        }
        assert_refused(may_remove(&observed, key(4)), "not one of the voters");
        observed.voters.retain(|id, _| id.0 == 1);
        assert_refused(may_remove(&observed, key(1)), "at least one voter");
    }
}

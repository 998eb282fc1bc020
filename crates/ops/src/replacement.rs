//! Replaces a controller that lost its disk: the next step, decided again from each observation.
//!
//! The old voter is removed only when the new one has everything and can take its place at once. So the quorum never needs
//! more of the remaining voters than it does with the dead one.

use crate::{ObservedQuorum, Replica};
use quorate_base::ReplicaKey;
use std::time::Duration;

/// A replica that fetched within this time is alive. Followers fetch every half second.
pub const ALIVE: Duration = Duration::from_secs(5);

/// The tolerated difference between two clocks that measure the same few seconds.
const CLOCK_RATES: Duration = Duration::from_millis(100);

/// Kafka's leader counts a fetch again when it has held it for this long, even if the sender has died meanwhile.
const HELD: Duration = Duration::from_secs(1);

/// The next step to make a controller with a new directory a voter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// The controller does not fetch from the leader. An operator has to start it.
    Start,
    /// It runs, and reads what it lacks.
    CatchUp,
    /// Remove the voter with the old directory.
    Remove(Replica),
    /// Make it a voter.
    Add,
    /// It is a voter and has caught up.
    Done,
}

/// Decides the next step for the controller with this new directory.
pub fn next_step(observed: &ObservedQuorum, new: ReplicaKey) -> Step {
    let is_new = |it: &&Replica| match observed.is_static() {
        true => it.key.id == new.id,
        false => it.key == new,
    };
    let is_alive = |it: &Replica| it.fetched_within(ALIVE);
    if let Some(voter) = observed.voters.values().find(is_new) {
        return match (is_alive(voter), observed.is_caught_up(voter)) {
            (true, true) => Step::Done,
            (true, false) => Step::CatchUp,
            (false, _) => Step::Start,
        };
    }
    match observed.observers.iter().find(is_new) {
        Some(it) if !is_alive(it) => Step::Start,
        Some(it) if !observed.is_caught_up(it) => Step::CatchUp,
        Some(_) => observed.voters.get(&new.id).cloned().map_or(Step::Add, Step::Remove),
        None => Step::Start,
    }
}

/// True if the replica fetched after it was first looked at, `watched` ago. The leader's clock may run a little slower than
/// this one.
pub fn fetched_while_watched(replica: &Replica, watched: Duration) -> bool {
    replica.since_fetch.is_some_and(|it| it + CLOCK_RATES + HELD < watched)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::tests;
    use quorate_base::{NodeId, Uuid};

    fn key(id: NodeId, directory: u128) -> ReplicaKey {
        ReplicaKey { id, directory_id: Some(Uuid::from_u128(directory)) }
    }

    fn replica(key: ReplicaKey, ms_ago: u64) -> Replica {
        tests::replica(key, Some(ms_ago))
    }

    #[test]
    fn old_voter_goes_only_when_new_one_has_caught_up() {
        let new = key(NodeId(3), 9);
        let old = replica(key(NodeId(3), 3), 60_000);
        let voters = [replica(key(NodeId(1), 1), 0), replica(key(NodeId(2), 2), 100), old.clone()];
        let mut quorum = tests::quorum(&[]);
        quorum.voters = voters.map(|it| (it.key.id, it)).into();
        assert_eq!(next_step(&quorum, new), Step::Start);
        quorum.observers = vec![tests::replica(new, None)];
        assert_eq!(next_step(&quorum, new), Step::CatchUp);
        quorum.observers = vec![old.clone(), replica(new, 10)];
        assert_eq!(next_step(&quorum, new), Step::Remove(old));
        quorum.voters.remove(&NodeId(3));
        assert_eq!(next_step(&quorum, new), Step::Add);
        quorum.voters.insert(NodeId(3), replica(new, 10));
        assert_eq!(next_step(&quorum, new), Step::Done);
    }

    #[test]
    fn dead_voter_is_not_alive_whatever_the_time_of_day_is() {
        // The leader has counted its last fetch 800 ms after the first look.
        let watched = Duration::from_secs(2);
        assert!(!fetched_while_watched(&replica(key(NodeId(3), 3), 1_200), watched));
        assert!(fetched_while_watched(&replica(key(NodeId(3), 3), 400), watched));
    }

    #[test]
    fn static_voter_needs_no_change_of_the_voter_set() {
        let quorum = |ms| {
            tests::quorum(&[(NodeId(1), Some(0)), (NodeId(2), Some(100)), (NodeId(3), Some(ms))])
        };
        assert_eq!(next_step(&quorum(60_000), key(NodeId(3), 9)), Step::Start);
        assert_eq!(next_step(&quorum(10), key(NodeId(3), 9)), Step::Done);
    }
}

//! Elections last as long as the voters' disks need.

use crate::replica::*;
use std::time::Duration;

/// How long each of six candidacies lasts, in milliseconds. The other voters grant pre-votes, and are too slow for votes.
fn candidacies(save_ms: u64) -> Vec<u64> {
    let (mut one, _) = Setup { state: Some(epoch(4)), ..Setup::default() }.start();
    let mut actions = one.until(Role::Prospective);
    let next = |_| {
        one.votes_for_me(&actions);
        assert_eq!(one.raft.role(), Role::Candidate);
        one.ms += save_ms;
        let saved_ms = one.ms;
        one.step(Event::ElectionStateSaved { took: Duration::from_millis(save_ms) });
        actions = one.until(Role::Prospective);
        one.ms - saved_ms
    };
    (0..6).map(next).collect()
}

#[test]
fn slow_candidate_waits_for_two_saves_of_a_voter() {
    let lasted = candidacies(3_000);
    assert!(lasted.iter().all(|ms| *ms > 6_000), "{lasted:?}");
}

#[test]
fn fast_candidate_waits_longer_after_failed_elections() {
    let lasted = candidacies(1);
    assert!(lasted[0] < 3_000 && lasted[1] < 3_000 && lasted[5] > 15_000, "{lasted:?}");
}

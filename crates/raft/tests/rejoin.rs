//! A voter that was cut off follows again soon after it is reachable.

use crate::support::{Kind, World};
use quorate_base::NodeId;
use std::time::Duration;

/// The time from the end of the network cut to that voter's first fetch at the leader.
fn back_after(cut_ms: u64, seed: u64) -> Duration {
    let mut world = World::new(Kind::Static, &[1, 2, 3].map(NodeId), seed);
    let leader = world.settle();
    let lost = if leader == NodeId(3) { NodeId(2) } else { NodeId(3) };
    let rest = (1..=3).map(NodeId).filter(|id| *id != lost).collect();
    world.partition(&[vec![lost], rest]);
    world.run(Duration::from_millis(cut_ms));
    assert_eq!(world.leader(), Some(leader), "the others keep working");
    world.heal();
    let healed = world.now;
    let heard = |w: &World| {
        let view = w.raft(leader).view();
        view.voters
            .iter()
            .any(|m| m.key.id == lost && m.last_fetch.is_some_and(|at| at.time > healed))
    };
    assert!(world.run_until(Duration::from_secs(20), heard), "cut for {cut_ms} ms: lost for good");
    assert_eq!(world.leader(), Some(leader), "cut for {cut_ms} ms: it did not disturb");
    world.now - healed
}

/// The leader sends BeginQuorumEpoch to a silent voter every half fetch timeout, which is 1 s, and the voter then
/// fetches. If it takes longer, the voter had to notice a lost fetch, after a rejected pre-vote.
#[test]
fn voter_follows_soon_after_network_cut() {
    let mut all: Vec<Duration> = (0..300).map(|n| back_after(3_000 + n * 37, n + 1)).collect();
    all.sort_unstable();
    let most = all[all.len() * 9 / 10];
    assert!(most <= Duration::from_secs(1), "nine of ten are back after {most:?}");
    let longest = all[all.len() - 1];
    assert!(longest <= Duration::from_secs(2), "{longest:?}");
}

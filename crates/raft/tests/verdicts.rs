//! Compares the answers of `safe-to-stop`, `remove-controller` and `transfer-leader` with what the quorum then does, if some voters
//! cannot call others.

use crate::support::{Kind, World};
use quorate_base::{NodeId, Prng};
use quorate_ops::calls::{FailedCalls, can_elect, can_lead};
use quorate_ops::majority;
use quorate_raft::{Event, RpcFailure};
use std::time::Duration;

/// In seed 501, a voter from which too few can fetch wins each election.
const SEEDS: std::ops::Range<u64> = 400..600;
const LIMIT: Duration = Duration::from_secs(60);

/// A working quorum whose followers cannot all call each other.
struct Case {
    world: World,
    voters: Vec<NodeId>,
    leader: NodeId,
    followers: Vec<NodeId>,
    failed: FailedCalls,
}

impl Case {
    fn draw(seed: u64) -> Case {
        let mut prng = Prng::new(seed);
        let voters = Vec::from_iter((1..=[3, 4, 5, 5, 5, 7][prng.below(6) as usize]).map(NodeId));
        let mut world = World::new(Kind::Dynamic, &voters, seed);
        let leader = world.settle();
        let followers = Vec::from_iter(voters.iter().copied().filter(|it| *it != leader));
        let pairs = followers.iter().flat_map(|from| followers.iter().map(|to| (*from, *to)));
        let failure = if prng.chance(1, 2) { RpcFailure::Refused } else { RpcFailure::Timeout };
        let pairs = pairs.filter(|(from, to)| from != to && prng.chance(1, 5));
        world.failing_calls = pairs.map(|it| (it, failure)).collect();
        let failed = world.failing_calls.keys().map(|it| (*it, String::new())).collect();
        // Only some followers get these records in time.
        for _ in 0..prng.below(3) {
            world.append(leader, 1);
            world.run(Duration::from_micros(prng.below(world.max_delay_us * 2)));
        }
        Case { world, voters, leader, followers, failed }
    }

    /// Whether the leader of a later epoch commits.
    fn continues(&mut self) -> bool {
        let epoch = self.world.last_leader.unwrap().0;
        self.world.run_until(LIMIT, |world| {
            let raft = world.leader().map(|it| world.raft(it));
            raft.and_then(|it| it.epoch_before(it.high_watermark()?)) > Some(epoch)
        })
    }
}

/// `act` starts an election, and returns whether the tool allows that.
fn search(act: impl Fn(&mut Case) -> bool) {
    let mut allowed_with_failures = 0;
    for seed in SEEDS {
        let mut case = Case::draw(seed);
        if act(&mut case) {
            allowed_with_failures += usize::from(!case.failed.is_empty());
            assert!(case.continues(), "seed {seed}: {:?}", case.world.failing_calls);
        }
    }
    assert!(allowed_with_failures > SEEDS.count() / 4, "{allowed_with_failures}");
}

#[test]
fn quorum_continues_after_an_allowed_stop() {
    search(|it| {
        if it.world.prng.chance(1, 2) {
            it.world.step(it.leader, Event::Shutdown);
        }
        it.world.crash(it.leader);
        can_elect(&it.followers, majority(it.voters.len()), &it.failed).is_ok()
    });
}

#[test]
fn quorum_continues_after_an_allowed_removal() {
    search(|it| {
        it.world.remove_voter(it.leader, it.leader);
        can_elect(&it.followers, majority(it.followers.len()), &it.failed).is_ok()
    });
}

#[test]
fn quorum_continues_after_an_allowed_transfer() {
    search(|it| {
        it.world.step(it.leader, Event::TransferLeader { to: Some(it.followers[0]) });
        can_lead(it.followers[0], &it.voters, majority(it.voters.len()), &it.failed).is_ok()
    });
}

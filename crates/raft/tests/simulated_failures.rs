//! The scenarios of Kafka's own simulation of its quorum: one failure at a time, with up to five voters and some
//! observers, and what must be possible after it. The safety rules of `support/invariants.rs` are checked at every
//! action.

use crate::support::{Kind, World, directory};
use quorate_base::{Epoch, NodeId, Offset, Prng};
use quorate_raft::Event;
use std::time::Duration;

const SEEDS: u64 = 12;
const LIMIT: Duration = Duration::from_secs(60);

/// Voters 1 to `voters`, and up to two observers after them. None of them runs yet.
fn quorum(voters: i32, seed: u64) -> World {
    let kind = if seed.is_multiple_of(2) { Kind::Static } else { Kind::Dynamic };
    let mut world = World::new(kind, &(1..=voters).map(NodeId).collect::<Vec<_>>(), seed);
    for id in (voters + 1..=voters + Prng::new(seed).below(3) as i32).map(NodeId) {
        world.add_node(id, directory(id));
    }
    world
}

fn running(voters: i32, seed: u64) -> World {
    let mut world = quorum(voters, seed);
    world.start_all();
    let all = ids(&world);
    write_until_committed(&mut world, &all, 10);
    world
}

fn ids(world: &World) -> Vec<NodeId> {
    world.nodes.keys().copied().collect()
}

fn without(world: &World, absent: &[NodeId]) -> Vec<NodeId> {
    ids(world).into_iter().filter(|id| !absent.contains(id)).collect()
}

fn high_watermark(world: &World, ids: &[NodeId]) -> Offset {
    let known = ids.iter().filter(|id| world.running(**id));
    known.filter_map(|id| world.raft(*id).high_watermark()).max().unwrap_or(0)
}

/// The leader keeps appending until all of these nodes know that `offset` is committed.
fn write_until_committed(world: &mut World, ids: &[NodeId], offset: Offset) {
    let end = world.now + LIMIT;
    let reached = |w: &World| ids.iter().all(|id| w.raft(*id).high_watermark() >= Some(offset));
    while !reached(world) {
        assert!(world.now < end, "{ids:?} do not reach {offset}: {:#?}", world.last_lines());
        if let Some(leader) = world.leader() {
            world.append(leader, 1);
        }
        world.run(Duration::from_millis(20));
    }
}

fn for_each(voters: impl IntoIterator<Item = i32>, scenario: impl Fn(i32, u64)) {
    for voters in voters {
        for seed in 0..SEEDS {
            scenario(voters, seed);
        }
    }
}

#[test]
fn quorum_of_any_size_elects_and_commits() {
    for_each(1..=5, |voters, seed| {
        running(voters, seed);
    });
}

#[test]
fn stopped_leader_is_replaced_and_catches_up() {
    for_each(3..=5, |voters, seed| {
        let mut world = running(voters, seed);
        let leader = world.leader().expect("a leader");
        if seed.is_multiple_of(3) {
            world.step(leader, Event::Shutdown);
            assert!(world.run_until(LIMIT, |w| w.nodes[&leader].shut_down));
        }
        world.crash(leader);
        let rest = without(&world, &[leader]);
        write_until_committed(&mut world, &rest, 20);
        let reached = high_watermark(&world, &rest);
        world.start(leader);
        let all = ids(&world);
        write_until_committed(&mut world, &all, reached + 10);
    });
}

#[test]
fn quorum_works_after_all_were_killed() {
    for_each(1..=5, |voters, seed| {
        let mut world = running(voters, seed);
        let all = ids(&world);
        let reached = high_watermark(&world, &all);
        for id in &all {
            world.crash(*id);
        }
        let first = 1 + (seed as i32) % voters;
        let majority: Vec<NodeId> =
            (0..voters / 2 + 1).map(|n| NodeId(1 + (first - 1 + n) % voters)).collect();
        for id in &majority {
            world.start(*id);
        }
        write_until_committed(&mut world, &majority, reached + 10);
    });
}

/// Any process that reaches the port can name any epoch. Voters that got different ones once rejected each other's
/// epochs indefinitely.
#[test]
fn quorum_works_after_hostile_epochs() {
    for_each([3], |voters, seed| {
        let mut world = running(voters, seed);
        let mut prng = Prng::new(seed);
        for _ in 0..200 {
            let to = NodeId(1 + prng.below(3) as i32);
            let known = i64::from(world.raft(to).epoch());
            let epoch = match prng.below(4) {
                0 => i64::from(i32::MAX) - prng.below(2) as i64,
                1 => 1 << 30,
                2 => known + 19_999,
                _ => known + prng.below(1 << 28) as i64,
            };
            let epoch = Epoch::try_from(epoch.min(i64::from(i32::MAX))).expect("bounded");
            world.claim_epoch(to, NodeId(1 + to.0 % 3), epoch);
        }
        let (all, reached) = (ids(&world), high_watermark(&world, &[1, 2, 3].map(NodeId)));
        write_until_committed(&mut world, &all, reached + 10);
    });
}

#[test]
fn cut_off_leader_is_replaced() {
    for_each(3..=5, |voters, seed| {
        let mut world = running(voters, seed);
        let leader = world.leader().expect("a leader");
        world.partition(&[vec![leader]]);
        let rest = without(&world, &[leader]);
        write_until_committed(&mut world, &rest, 20);
    });
}

#[test]
fn only_majority_side_commits_during_partition() {
    for_each([5], |voters, seed| {
        let mut world = running(voters, seed);
        let minority = [1, 2].map(NodeId);
        let majority = without(&world, &minority);
        world.partition(&[minority.to_vec()]);
        let before = high_watermark(&world, &majority);
        write_until_committed(&mut world, &majority, 2 * before);
        assert!(high_watermark(&world, &minority) < high_watermark(&world, &majority));
        world.heal();
        let (all, reached) = (ids(&world), high_watermark(&world, &majority));
        write_until_committed(&mut world, &all, 2 * reached);
    });
}

#[test]
fn quorum_survives_loss_of_new_leader() {
    for_each(3..=5, |voters, seed| {
        let mut world = running(voters, seed);
        let old = world.leader().expect("a leader");
        let elected = world.last_leader;
        world.partition(&[vec![old]]);
        assert!(world.run_until(LIMIT, |w| w.last_leader != elected));
        let (_, new) = world.last_leader.expect("a leader");
        assert_ne!(new, old);
        world.partition(&[vec![new]]);
        let rest = without(&world, &[new]);
        let reached = high_watermark(&world, &rest);
        write_until_committed(&mut world, &rest, reached + 10);
    });
}

/// KIP-996: of five voters, only these pairs are connected: a-c, c-d, d-b, c-e, d-e. Without pre-votes, c and d would
/// take the leadership from each other indefinitely.
fn cut_to_a_house(world: &mut World, [a, b, c, d, e]: [NodeId; 5]) {
    let open = [(a, c), (c, d), (d, b), (c, e), (d, e)];
    for from in (1..=5).map(NodeId) {
        for to in (1..=5).map(NodeId) {
            if from != to && !open.contains(&(from, to)) && !open.contains(&(to, from)) {
                world.cut.insert((from, to));
            }
        }
    }
}

#[test]
fn one_unreachable_voter_does_not_replace_leader() {
    for_each([5], |voters, seed| {
        let mut world = running(voters, seed);
        let elected = world.last_leader;
        let c = world.leader().expect("a leader");
        let [a, b, d, e] = [1, 2, 3, 4].map(|n| NodeId(1 + (c.0 - 1 + n) % voters));
        cut_to_a_house(&mut world, [a, b, c, d, e]);
        write_until_committed(&mut world, &[a, c, d, e], 20);
        world.run(Duration::from_secs(20));
        assert_eq!(world.last_leader, elected);
        let reached = high_watermark(&world, &[c]);
        write_until_committed(&mut world, &[a, c, d, e], reached + 10);
        assert_eq!(world.last_leader, elected);
    });
}

#[test]
fn partly_connected_voters_elect_one_stable_leader() {
    for_each([5], |voters, seed| {
        // New voters elect no leader until all have responded (docs/decisions/0003), so the quorum has run before.
        let mut world = running(voters, seed);
        for id in ids(&world) {
            world.crash(id);
        }
        cut_to_a_house(&mut world, [1, 2, 3, 4, 5].map(NodeId));
        world.start_all();
        let before = world.last_leader;
        let done = world.run_until(LIMIT, |w| w.last_leader != before);
        assert!(done, "seed {seed}, nobody is elected: {:#?}", world.last_lines());
        let elected = world.last_leader;
        let leader = world.leader().expect("a leader");
        let reached: &[NodeId] = match leader {
            NodeId(3) => &[1, 3, 4, 5].map(NodeId),
            NodeId(4) => &[2, 3, 4, 5].map(NodeId),
            NodeId(5) => &[3, 4, 5].map(NodeId),
            other => panic!("{other} does not hear a majority"),
        };
        let committed = high_watermark(&world, reached);
        write_until_committed(&mut world, reached, committed + 20);
        world.run(Duration::from_secs(20));
        assert_eq!(world.last_leader, elected);
    });
}

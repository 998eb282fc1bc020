//! While the voters change, some nodes are down or have old files. A majority that runs must still commit, without the others.
//! The simulator starts all nodes before it checks that.

use crate::support::{self, Kind, PORT, World, settled};
use quorate_base::{NodeId, Prng};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

/// Whether a leader has committed a record of its own epoch.
fn commits(world: &World) -> bool {
    let leader = world.leader().map(|id| world.raft(id));
    leader.is_some_and(|it| it.high_watermark() == Some(it.log_end().offset))
}

fn await_commit(world: &mut World, what: &str) {
    assert!(world.run_until(PATIENCE, commits), "{what}: {:#?}", world.last_lines());
}

/// Leaves exactly these nodes running. None of them leads any more.
fn run_only(world: &mut World, running: &[NodeId]) {
    let leader = world.leader();
    for id in Vec::from_iter(world.nodes.keys().copied()) {
        if world.running(id) && (!running.contains(&id) || Some(id) == leader) {
            world.crash(id);
        }
        if !world.running(id) && running.contains(&id) {
            world.start(id);
        }
    }
}

fn some_majority(prng: &mut Prng, mut ids: Vec<NodeId>) -> Vec<NodeId> {
    let needed = ids.len() / 2 + 1;
    while ids.len() > needed {
        ids.remove(prng.below(ids.len() as u64) as usize);
    }
    ids
}

/// Another name of a node's machine.
fn alias(id: NodeId) -> String {
    format!("n0{id}")
}

fn exchange_voters(seed: u64) {
    let mut prng = Prng::new(seed);
    let count = [3, 5][prng.below(2) as usize];
    let first = Vec::from_iter((1..=count).map(NodeId));
    let mut world = World::new(Kind::Dynamic, &first, seed);
    let has_aliases = prng.chance(1, 2);
    let name = |id| if has_aliases { alias(id) } else { support::endpoint(id).host };
    for node in world.nodes.values_mut() {
        node.config.bootstrap_servers = first.iter().map(|id| (name(*id), PORT)).collect();
    }
    world.settle();
    let mut voters = first.clone();
    for new in (count + 1..).map(NodeId).take(1 + prng.below(3) as usize) {
        let running = some_majority(&mut prng, voters.clone());
        run_only(&mut world, &running);
        await_commit(&mut world, &format!("seed {seed}, {running:?} of {voters:?}"));
        world.add_node(new, support::directory(new));
        let servers = &mut world.nodes.get_mut(&new).expect("it exists").config.bootstrap_servers;
        *servers = voters.iter().map(|id| (name(*id), PORT)).collect();
        world.start(new);
        world.run(Duration::from_secs(10));
        let old = voters.remove(prng.below(voters.len() as u64) as usize);
        voters.push(new);
        world.add_voter(world.leader().expect("a leader"), new);
        world.run(Duration::from_secs(5));
        world.remove_voter(world.leader().expect("a leader"), old);
        world.run(Duration::from_secs(5));
        await_commit(&mut world, &format!("seed {seed}, {new} in place of {old}"));
        assert_eq!(world.raft(world.leader().expect("a leader")).voters().ids(), voters, "{seed}");
    }
    let running = some_majority(&mut prng, voters.clone());
    run_only(&mut world, &running);
    await_commit(&mut world, &format!("seed {seed}, {running:?} of {voters:?}"));
}

#[test]
fn voters_that_missed_a_change_follow_the_new_voter() {
    let seeds = std::env::var("SEEDS").ok().and_then(|it| it.parse().ok()).unwrap_or(100);
    (0..seeds).for_each(exchange_voters);
}

/// Starts a node of a static quorum with this list, again or for the first time.
fn start_with(world: &mut World, id: NodeId, list: &[NodeId]) {
    match world.nodes.contains_key(&id) {
        true => world.crash(id),
        false => world.add_node(id, support::directory(id)),
    }
    let node = world.nodes.get_mut(&id).expect("it exists");
    node.config.static_voters =
        Some(list.iter().map(|id| (*id, support::endpoint(*id).host, PORT)).collect());
    world.start(id);
    world.run(Duration::from_secs(5));
}

/// The leader is restarted last. A voter with the old list may then be the only one that can win.
#[test]
fn static_voters_follow_one_that_their_file_lacks() {
    for (count, removes, adds) in [(3, 1, 1), (4, 1, 0), (5, 1, 1), (5, 1, 0), (3, 0, 1)] {
        let old = Vec::from_iter((1..=count).map(NodeId));
        for edited in 0..count - removes {
            let (mut world, leader) = settled(Kind::Static, &old);
            let mut staying = Vec::from_iter(old.iter().copied().filter(|it| *it != leader));
            staying.truncate((count - 1 - removes) as usize);
            let added = Vec::from_iter((1..=adds).map(|it| NodeId(count + it)));
            let mut new = [&staying[..], &added, &[leader]].concat();
            new.sort_unstable();
            for id in added.iter().chain(&staying[..edited as usize]) {
                start_with(&mut world, *id, &new);
            }
            world.crash(leader);
            await_commit(&mut world, &format!("{old:?} to {new:?}, {edited} edited"));
        }
    }
}

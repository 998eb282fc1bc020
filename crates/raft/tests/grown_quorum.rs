//! A quorum has grown to five voters. Then all its first voters lose their disks, and are formatted with the original command.

use crate::replica::{Ask, Replica, Setup, at, begin_request, epoch, key, pre_vote};
use crate::support::*;
use quorate_base::NodeId;
use quorate_raft::PeerRequest;
use std::time::Duration;

const WHILE: Duration = Duration::from_secs(30);

fn ids(range: std::ops::RangeInclusive<i32>) -> Vec<NodeId> {
    range.map(NodeId).collect()
}

/// The first voters are formatted, and do not run yet.
fn grown_from(first: i32, seed: u64) -> World {
    let mut world = World::new(Kind::Dynamic, &ids(1..=first), seed);
    let leader = world.settle();
    for id in ids(first + 1..=5) {
        world.add_node(id, directory(id));
        world.start(id);
        assert!(world.run_until(WHILE, World::is_settled));
        world.add_voter(leader, id);
        assert!(world.run_until(WHILE, |it| it.raft(id).is_voter() && it.is_settled()));
    }
    world.run(Duration::from_secs(2));
    for id in ids(1..=first) {
        world.crash(id);
        world.add_node(id, directory(id));
    }
    world
}

fn says(world: &World, text: &str) -> bool {
    world.trace.iter().any(|line| line.1.contains(text))
}

#[test]
fn empty_first_voters_found_no_quorum_next_to_a_leader() {
    for seed in 0..10 {
        let mut world = grown_from(2, seed);
        assert!(world.run_until(WHILE, |it| it.leader().is_some()));
        let leader = world.leader().unwrap();
        let epoch = world.raft(leader).epoch();
        ids(1..=2).into_iter().for_each(|id| world.start(id));
        world.run(WHILE);
        assert_eq!(world.raft(leader).leader(), Some((leader, epoch)), "seed {seed}");
        for id in [1, 2] {
            let raft = world.raft(id);
            assert!(raft.is_recovering() || raft.voters().len() == 5, "seed {seed}");
        }
    }
}

#[test]
fn empty_first_voters_that_know_all_addresses_catch_up() {
    let mut world = grown_from(2, 1);
    assert!(world.run_until(WHILE, |it| it.leader().is_some()));
    for id in ids(1..=2) {
        let servers = ids(1..=5).into_iter().map(endpoint).map(|it| (it.host, it.port));
        world.nodes.get_mut(&id).unwrap().config.bootstrap_servers = servers.collect();
        world.start(id);
    }
    let votes =
        |it: &World, id: i32| it.raft(id).voters().len() == 5 && !it.raft(id).is_recovering();
    assert!(world.run_until(WHILE, |it| it.is_settled() && votes(it, 1) && votes(it, 2)));
}

#[test]
fn empty_majority_of_first_voters_elects_nobody() {
    for seed in 0..10 {
        let mut world = grown_from(3, seed);
        world.run(Duration::from_secs(5));
        ids(1..=3).into_iter().for_each(|id| world.start(id));
        assert!(!world.run_until(WHILE, |it| it.leader().is_some()), "seed {seed}");
        assert!(says(&world, "the quorum is not new"), "{:#?}", world.last_lines());
    }
}

/// Node 9 is in no voter set of this log, and names this node's directory.
fn call_as_later_leader(one: &mut Replica) {
    let mut request = begin_request(9, one.raft.epoch());
    request.topics[0].partitions[0].voter_directory_id = key(1).directory_id.unwrap();
    one.ask(1, PeerRequest::BeginQuorumEpoch(request));
}

#[test]
fn second_quorum_elects_nobody_while_the_real_leader_calls() {
    let (mut one, _) = Setup { dynamic: true, state: Some(epoch(4)), ..Setup::default() }.start();
    one.lead();
    let grants = |one: &mut Replica| {
        let epoch = one.raft.epoch();
        one.vote(Ask { log: at(100, epoch), ..pre_vote(2, epoch) }).0.vote_granted
    };
    call_as_later_leader(&mut one);
    assert!(!one.raft.is_leader() && !grants(&mut one));
    one.ms += 2000;
    assert!(grants(&mut one), "the calls have ended");
    one.lead();
    call_as_later_leader(&mut one);
    assert!(one.raft.is_leader(), "it has just given way");
}

//! Disks are lost, one at a time, at kraft.version 0, where no directory ids show it
//! (docs/decisions/0003-empty-log.md). The scenarios are in `transcripts/lost_disk_*.txt`.

use crate::support::{Kind, World, directory};
use quorate_base::{NodeId, Prng, Uuid};
use std::time::Duration;

fn settle(world: &mut World) {
    // A replaced disk counts as lost until its voter knows that it holds everything.
    let whole = |w: &World| w.nodes.values().all(|node| !node.disk.may_have_forgotten());
    let settled = world.run_until(Duration::from_secs(60), |w| w.is_settled() && whole(w));
    let last: Vec<_> = world.trace.iter().rev().take(40).collect();
    assert!(settled, "the quorum does not settle, newest first: {last:#?}");
}

/// Commits under crashes, network cuts and lost messages. Then one disk is lost while other nodes are offline or cut
/// off, and all return. Election safety and leader completeness are checked at every action.
fn lose_disks(seed: u64) {
    let mut choice = Prng::new(seed ^ 0xd15c);
    let voters: Vec<NodeId> = (1..=[2, 3, 3, 5][choice.below(4) as usize]).map(NodeId).collect();
    let mut world = World::new(Kind::Static, &voters, seed);
    world.max_delay_us = [500, 20_000][choice.below(2) as usize];
    world.max_sync_us = [500, 20_000][choice.below(2) as usize];
    let fast_failover = choice.chance(1, 2);
    for node in world.nodes.values_mut() {
        node.config.fast_failover = fast_failover;
    }
    world.start_all();
    settle(&mut world);
    for disk in 0..4 {
        for _ in 0..choice.below(12) {
            let victim = voters[choice.below(voters.len() as u64) as usize];
            match choice.below(6) {
                0 => world.crash(victim),
                1 if !world.running(victim) => world.start(victim),
                2 => world.partition(&[vec![victim]]),
                3 => world.heal(),
                4 if world.running(victim) => world.snapshot(victim),
                _ => {
                    for id in &voters {
                        world.append(*id, 1 + choice.below(3) as usize);
                    }
                }
            }
            world.run(Duration::from_millis(choice.below(900)));
        }
        let victim = voters[choice.below(voters.len() as u64) as usize];
        world.crash(victim);
        world.add_node(victim, Uuid::from_u128(0xf000 + 16 * disk + victim.0 as u128));
        world.nodes.get_mut(&victim).expect("a node").disk.replaced = true;
        for _ in 0..choice.below(10) {
            let id = voters[choice.below(voters.len() as u64) as usize];
            match choice.below(4) {
                0 => world.crash(id),
                1 => world.partition(&[vec![id]]),
                _ if !world.running(id) => world.start(id),
                _ => {
                    world.append(id, 1);
                }
            }
            world.run(Duration::from_millis(choice.below(2500)));
        }
        world.heal();
        for id in &voters {
            if !world.running(*id) {
                world.start(*id);
            }
        }
        settle(&mut world);
    }
}

/// Only Kafka's files were moved to new disks, so every voter is recovering. One may be behind.
#[test]
fn quorum_continues_after_all_logs_were_copied() {
    for seed in 0..40 {
        let voters: Vec<NodeId> = (1..=[2, 3, 3, 5][seed as usize % 4]).map(NodeId).collect();
        let mut world = World::new(Kind::Static, &voters, seed);
        world.start_all();
        settle(&mut world);
        let leader = world.leader().expect("it has settled");
        if seed % 8 > 3 {
            world.crash(*voters.iter().find(|it| **it != leader).expect("there are several"));
        }
        world.append(leader, 2);
        world.run(Duration::from_millis(500));
        for id in &voters {
            world.crash(*id);
            let disk = &mut world.nodes.get_mut(id).expect("a node").disk;
            disk.committed = None;
            disk.election.as_mut().expect("it has voted").recovering = true;
        }
        for id in &voters {
            world.start(*id);
            world.run(Duration::from_secs(seed % 3 * 5));
        }
        settle(&mut world);
    }
}

/// A quorum whose first `empty` voters have lost their logs. The first `remembering` of them still have their committed marks.
fn with_empty_logs(voters: i32, empty: i32, remembering: i32) -> World {
    let voters: Vec<NodeId> = (1..=voters).map(NodeId).collect();
    let mut world = World::new(Kind::Static, &voters, remembering as u64);
    world.start_all();
    settle(&mut world);
    world.run(Duration::from_secs(3));
    voters.iter().for_each(|id| world.crash(*id));
    for id in (1..=empty).map(NodeId) {
        let mark = world.nodes[&id].disk.committed.clone().filter(|_| id.0 <= remembering);
        world.add_node(id, directory(id));
        let disk = &mut world.nodes.get_mut(&id).expect("a node").disk;
        (disk.committed, disk.replaced) = (mark, true);
    }
    world.start_all();
    world
}

/// Only the brokers still have the metadata. An empty leader would hide that, and they would follow it.
#[test]
fn quorum_is_not_new_while_a_voter_knows_that_it_had_records() {
    for remembering in 1..=3 {
        let mut world = with_empty_logs(3, 3, remembering);
        assert!(!world.run_until(Duration::from_secs(90), |it| it.leader().is_some()));
    }
}

#[test]
fn two_of_four_voters_may_lose_their_logs() {
    (0..=2).for_each(|remembering| settle(&mut with_empty_logs(4, 2, remembering)));
}

#[test]
fn committed_records_survive_single_disk_losses() {
    let seeds: u64 = std::env::var("SEEDS").ok().and_then(|s| s.parse().ok()).unwrap_or(100);
    let first: u64 = std::env::var("FIRST_SEED").ok().and_then(|s| s.parse().ok()).unwrap_or(0);
    for seed in first..first + seeds {
        let outcome = std::panic::catch_unwind(|| lose_disks(seed));
        assert!(outcome.is_ok(), "seed {seed} fails; run it alone with FIRST_SEED={seed} SEEDS=1");
    }
}

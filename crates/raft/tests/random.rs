//! Random failures: crashes, network cuts, lost messages, snapshots, and changes of the voter set. The safety rules are
//! checked at every action. After the failures, all nodes agree again.

use crate::support;
use crate::support::{Kind, World};
use quorate_base::{NodeId, Prng};
use std::time::Duration;

fn trouble(seed: u64) {
    let mut choice = Prng::new(seed ^ 0x5eed);
    let voters: Vec<NodeId> = (1..=[1, 2, 3, 3, 5][choice.below(5) as usize]).map(NodeId).collect();
    let kind = if choice.chance(1, 2) { Kind::Static } else { Kind::Dynamic };
    let mut world = World::new(kind, &voters, seed);
    world.max_delay_us = [500, 5_000, 50_000][choice.below(3) as usize];
    world.max_sync_us = [500, 5_000, 50_000][choice.below(3) as usize];
    for n in 1..=choice.below(3) as i32 {
        let observer = NodeId(voters.len() as i32 + n);
        world.add_node(observer, support::directory(observer));
        let auto_join = choice.chance(1, 4);
        world.nodes.get_mut(&observer).expect("a node").config.auto_join = auto_join;
    }
    let fast_failover = choice.chance(3, 4);
    for node in world.nodes.values_mut() {
        node.config.fast_failover = fast_failover;
        node.old_voter = choice.chance(1, 12);
    }
    world.start_all();
    let ids: Vec<NodeId> = world.nodes.keys().copied().collect();
    for _ in 0..60 {
        let victim = ids[choice.below(ids.len() as u64) as usize];
        match choice.below(18) {
            12 | 13 => {
                if let Some(leader) = world.leader() {
                    world.add_voter(leader, victim);
                }
            }
            14 => {
                if let Some(leader) = world.leader() {
                    world.remove_voter(leader, victim);
                }
            }
            15 => {
                let frozen = world.running(victim) && choice.chance(1, 2);
                world.nodes.get_mut(&victim).expect("a node").frozen = frozen;
            }
            16 => {
                let other = ids[choice.below(ids.len() as u64) as usize];
                world.step(other, quorate_raft::Event::PeerDown { node: victim });
            }
            17 => {
                if let Some(leader) = world.leader() {
                    let upgrade = quorate_raft::Event::UpgradeKraftVersion {
                        token: quorate_raft::RequestId(0),
                        level: 1,
                        validate_only: false,
                    };
                    world.step(leader, upgrade);
                }
            }
            0 | 1 => world.crash(victim),
            2..=4 => {
                if !world.running(victim) {
                    world.start(victim);
                }
            }
            5 => {
                let mut groups = vec![Vec::new(), Vec::new()];
                for id in &ids {
                    groups[choice.below(2) as usize].push(*id);
                }
                world.partition(&groups);
            }
            6 => world.heal(),
            7 => world.loss = choice.below(300),
            8 => {
                if world.running(victim) {
                    world.snapshot(victim);
                }
            }
            9 => {
                if let Some(leader) = world.leader() {
                    let to = choice.chance(1, 2).then_some(victim);
                    world.step(leader, quorate_raft::Event::TransferLeader { to });
                }
            }
            _ => {
                for _ in 0..choice.below(5) {
                    let records = 1 + choice.below(4) as usize;
                    for id in &ids {
                        world.append(*id, records);
                    }
                    world.run(Duration::from_millis(choice.below(20)));
                }
            }
        }
        world.run(Duration::from_millis(choice.below(1500)));
    }
    world.heal();
    for id in &ids {
        world.nodes.get_mut(id).expect("a node").frozen = false;
        if !world.running(*id) {
            world.start(*id);
        }
    }
    let mut settled = world.run_until(Duration::from_secs(60), World::is_settled);
    if !settled && replace_nodes_that_refuse_the_leader(&mut world) {
        settled = world.run_until(Duration::from_secs(60), World::is_settled);
    }
    assert!(settled, "the quorum does not settle: {:#?}", world.last_lines());
    let leader = world.leader().expect("a leader");
    assert!(world.append(leader, 3));
    let settled = world.run_until(Duration::from_secs(5), World::is_settled);
    assert!(settled, "an append does not commit: {:#?}", world.last_lines());
    for id in &ids {
        world.check_voters(*id);
    }
}

/// A node that was offline while the voters changed may need a snapshot from a leader that it has never known. It keeps
/// its log and logs a warning; the operator formats it again. False if there is no such node.
fn replace_nodes_that_refuse_the_leader(world: &mut World) -> bool {
    let refuses = |(_, line): &(quorate_base::Time, String)| {
        let (id, said) = line.split_once(" logs: ")?;
        said.contains("seems to lead another quorum").then(|| NodeId(id.parse().expect("an id")))
    };
    let ids: std::collections::BTreeSet<NodeId> = world.trace.iter().filter_map(refuses).collect();
    let ends: Vec<i64> = ids.iter().map(|id| world.raft(*id).log_end().offset).collect();
    let longest = world.nodes.keys().map(|id| world.raft(*id).log_end().offset).max();
    let mut replaced = false;
    for (id, end) in ids.into_iter().zip(ends) {
        if Some(end) == longest {
            continue;
        }
        replaced = true;
        world.crash(id);
        world.add_node(id, quorate_base::Uuid::from_u128(0xf000 + u128::from(id.0.unsigned_abs())));
        let disk = &mut world.nodes.get_mut(&id).expect("a node").disk;
        (disk.bootstrap, disk.replaced) = (None, true);
        world.start(id);
    }
    replaced
}

#[test]
fn quorum_survives_random_failures() {
    let seeds: u64 = std::env::var("SEEDS").ok().and_then(|s| s.parse().ok()).unwrap_or(150);
    let first: u64 = std::env::var("FIRST_SEED").ok().and_then(|s| s.parse().ok()).unwrap_or(0);
    for seed in first..first + seeds {
        let outcome = std::panic::catch_unwind(|| trouble(seed));
        assert!(outcome.is_ok(), "seed {seed} fails; run it alone with FIRST_SEED={seed} SEEDS=1");
    }
}

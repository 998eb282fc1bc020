//! A quorum has grown from one voter to three. A voter that fetches its deleted log again passes each earlier voter set.

use crate::support::{Kind, World, directory, settled};
use quorate_base::{NodeId, Offset};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Each fetch gets one batch.
fn grown() -> World {
    let (mut world, first) = settled(Kind::Dynamic, &ALL[..1]);
    for id in &ALL[1..] {
        world.add_node(*id, directory(*id));
        world.start(*id);
        world.run(Duration::from_secs(3));
        world.add_voter(first, *id);
        world.run(Duration::from_secs(3));
        world.append(first, 1);
    }
    assert_eq!(world.raft(first).voters().len(), 3);
    for node in world.nodes.values_mut() {
        node.config.fetch_max_bytes = 1;
        node.config.bootstrap_servers = ALL.map(|id| (format!("n{id}"), 9093)).into();
    }
    world
}

/// The leader fails when `lost` has fetched up to `offset`, and the third voter lacks a committed record.
fn interrupt(lost: NodeId, offset: Offset, keeps_mark: bool, restarts: bool) {
    let mut world = grown();
    world.crash(lost);
    assert!(world.run_until(LIMIT, |it| it.leader().is_some()));
    world.start(lost);
    world.run(Duration::from_secs(5));
    let leader = world.leader().expect("it stays");
    let behind = ALL.into_iter().find(|id| ![leader, lost].contains(id)).expect("there are three");
    world.crash(behind);
    // An unsynced record must not be all that is missing.
    (0..5).for_each(|_| assert!(world.append(leader, 1)));
    world.run(Duration::from_secs(2));
    world.crash(lost);
    let disk = &mut world.nodes.get_mut(&lost).expect("it exists").disk;
    let old = std::mem::take(disk);
    if keeps_mark {
        (disk.committed, disk.election) = (old.committed, old.election);
    }
    // Nothing tells a candidate that the log was longer.
    let mark = &mut world.nodes.get_mut(&behind).expect("it exists").disk.committed;
    mark.iter_mut().for_each(|it| it.acknowledged.clear());
    world.start(lost);
    assert!(world.run_until(LIMIT, |it| it.raft(lost).persisted() >= offset));
    world.crash(leader);
    if restarts {
        world.crash(lost);
        world.start(lost);
    }
    world.start(behind);
    assert!(!world.run_until(LIMIT, |it| it.leader().is_some()), "{lost} at {offset}");
    world.start(leader);
    let is_whole = |it: &World| it.is_settled() && !it.raft(lost).is_recovering();
    assert!(world.run_until(LIMIT, is_whole), "{lost} at {offset}: {:#?}", world.last_lines());
}

fn interrupt_everywhere(lost: NodeId, restarts: bool) {
    for offset in 1..=grown().raft(1).persisted() {
        [true, false]
            .into_iter()
            .for_each(|keeps_mark| interrupt(lost, offset, keeps_mark, restarts));
    }
}

#[test]
fn first_voter_does_not_lead_alone() {
    interrupt_everywhere(ALL[0], false);
}

#[test]
fn added_voter_does_not_vote_as_an_observer() {
    ALL[1..].iter().for_each(|id| interrupt_everywhere(*id, false));
}

#[test]
fn restart_does_not_end_the_recovery() {
    ALL.into_iter().for_each(|id| interrupt_everywhere(id, true));
}

/// Nothing at its start shows that the first voter set was ever changed.
#[test]
fn voters_that_were_removed_and_added_again_are_not_forgotten() {
    let (mut world, _) = settled(Kind::Dynamic, &ALL);
    for change in [World::remove_voter, World::add_voter] {
        for id in &ALL[1..] {
            let leader = world.leader().expect("a leader");
            change(&mut world, leader, *id);
            world.run(Duration::from_secs(10));
        }
    }
    world.crash(1);
    world.add_node(1, directory(1));
    world.nodes.get_mut(&ALL[0]).expect("it exists").config.fetch_max_bytes = 1;
    assert!(world.run_until(LIMIT, |it| it.leader().is_some()));
    world.start(1);
    assert!(world.run_until(LIMIT, |it| it.raft(1).voters().len() == 1));
    let disk = &mut world.nodes.get_mut(&ALL[0]).expect("it exists").disk;
    disk.sync();
    // It may have learned of a later epoch.
    disk.election.iter_mut().for_each(|it| it.leader = None);
    ALL.into_iter().for_each(|id| world.crash(id));
    world.start(1);
    assert!(!world.run_until(LIMIT, |it| it.leader().is_some()));
    ALL[1..].iter().for_each(|id| world.start(*id));
    assert!(world.run_until(LIMIT, |it| it.is_settled() && !it.raft(1).is_recovering()));
}

/// Its bootstrap checkpoint names it as the only voter.
#[test]
fn first_voter_with_deleted_segments_follows_even_after_its_removal() {
    for is_removed in [false, true] {
        let mut world = grown();
        if is_removed {
            world.remove_voter(ALL[0], ALL[0]);
            world.run(Duration::from_secs(10));
        }
        world.crash(1);
        let disk = &mut world.nodes.get_mut(&ALL[0]).expect("it exists").disk;
        disk.truncate(Default::default());
        disk.committed.iter_mut().filter(|_| is_removed).for_each(|it| it.acknowledged.clear());
        world.start(1);
        assert!(world.run_until(LIMIT, |it| it.is_settled() && it.raft(1).voters().len() > 1));
    }
}

/// The log's disk may only not be mounted yet.
#[test]
fn loss_is_not_saved_before_anything_is_fetched() {
    let mut world = grown();
    world.crash(2);
    let disk = &mut world.nodes.get_mut(&ALL[1]).expect("it exists").disk;
    disk.truncate(Default::default());
    let before = disk.election.clone();
    world.start(2);
    assert!(world.run_until(LIMIT, |it| it.raft(2).role() == quorate_raft::Role::Follower));
    assert_eq!(world.nodes[&ALL[1]].disk.election, before);
}

/// The log names the leader's first directory, so the leader refuses each probe until this voter has fetched its replacement.
#[test]
fn leader_with_a_replaced_disk_gets_fetches_between_the_probes() {
    let ids = [1, 2, 3].map(NodeId);
    let (mut world, first) = settled(Kind::Dynamic, &ids);
    let [replaced, emptied] = [1, 2].map(|it| ids[(first.0 + it - 1) as usize % 3]);
    world.crash(replaced);
    world.add_node(replaced, quorate_base::Uuid::from_u128(0xf000));
    world.nodes.get_mut(&replaced).unwrap().disk.bootstrap = None;
    world.start(replaced);
    world.run(Duration::from_secs(5));
    world.remove_voter(first, replaced);
    world.run(Duration::from_secs(1));
    world.add_voter(first, replaced);
    world.run(Duration::from_secs(1));
    world.step(first, quorate_raft::Event::TransferLeader { to: Some(replaced) });
    assert!(world.run_until(Duration::from_secs(10), |it| it.leader() == Some(replaced)));

    world.crash(emptied);
    world.add_node(emptied, directory(emptied));
    world.start(emptied);
    let has_log = |it: &World| it.raft(emptied).log_end() == it.raft(replaced).log_end();
    assert!(world.run_until(Duration::from_secs(20), has_log), "{:#?}", world.last_lines());
}

//! A voter starts with a whole disk from an earlier time, on which nothing shows its age. The world checks at every election that the
//! leader has all committed records.

use crate::support::{Kind, World, settled};
use quorate_base::{NodeId, Now, Uuid};
use quorate_raft::Raft;
use std::time::Duration;

const VOTERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const LONG: Duration = Duration::from_secs(30);

/// Commits records until every running voter has saved who has acknowledged the first of them.
fn work(world: &mut World) {
    for _ in 0..8 {
        assert!(world.run_until(LONG, |it| it.leader().is_some()), "{:#?}", world.last_lines());
        assert!(world.append(world.leader().expect("a leader"), 1));
        world.run(Duration::from_millis(500));
    }
}

/// A quorum with its leader and two followers.
fn three(kind: Kind) -> (World, [NodeId; 3]) {
    let (mut world, leader) = settled(kind, &VOTERS);
    work(&mut world);
    let followers: Vec<NodeId> = VOTERS.into_iter().filter(|id| *id != leader).collect();
    (world, [leader, followers[0], followers[1]])
}

/// Records are committed without `behind`. Then all stop, `old` gets its former disk, and starts with `behind` alone.
fn waits_for_last_copy(
    mut world: World,
    [leader, old, behind]: [NodeId; 3],
    put_back: impl FnOnce(&mut World),
) {
    work(&mut world);
    world.crash(behind);
    work(&mut world);
    world.crash(leader);
    world.crash(old);
    put_back(&mut world);
    world.start(old);
    world.start(behind);
    assert!(!world.run_until(LONG, |it| it.leader().is_some()));
    let warning = format!("voter {old} has lost records");
    assert!(world.trace.iter().any(|(_, line)| line.contains(&warning)));

    world.start(leader);
    assert!(world.run_until(LONG, World::is_settled), "{:#?}", world.last_lines());
    // It has caught up, so its vote counts again.
    work(&mut world);
    world.crash(leader);
    assert!(world.run_until(LONG, |it| it.leader().is_some_and(|id| id != leader)));
}

#[test]
fn replaced_disk_that_returns_elects_nobody() {
    let (mut world, ids @ [_, old, _]) = three(Kind::Static);
    world.crash(old);
    let node = &world.nodes[&old];
    let (directory, disk) = (node.config.directory_id, node.disk.clone());
    world.add_node(old, Uuid::from_u128(0xf000));
    world.nodes.get_mut(&old).expect("a node").disk.replaced = true;
    world.start(old);
    assert!(world.run_until(LONG, |it| !it.nodes[&old].disk.may_have_forgotten()));
    waits_for_last_copy(world, ids, |world| {
        world.add_node(old, directory);
        world.nodes.get_mut(&old).expect("a node").disk = disk;
    });
}

#[test]
fn old_copy_of_a_disk_elects_nobody() {
    for kind in [Kind::Static, Kind::Dynamic] {
        let (world, ids @ [_, old, _]) = three(kind);
        let disk = world.nodes[&old].disk.clone();
        waits_for_last_copy(world, ids, |world| {
            world.nodes.get_mut(&old).expect("a node").disk = disk;
        });
    }
}

#[test]
fn votes_of_all_voters_elect_despite_an_old_disk() {
    let (mut world, leader) = settled(Kind::Static, &VOTERS[..2]);
    let old = if leader == VOTERS[0] { VOTERS[1] } else { VOTERS[0] };
    let disk = world.nodes[&old].disk.clone();
    work(&mut world);
    world.crash(leader);
    world.crash(old);
    world.nodes.get_mut(&old).expect("a node").disk = disk;
    assert_eq!(world.settle(), leader);
    assert!(world.trace.iter().any(|(_, line)| line.contains("has lost records")));
}

#[test]
fn voter_that_was_only_offline_still_elects() {
    let (mut world, [leader, offline, other]) = three(Kind::Static);
    world.crash(offline);
    work(&mut world);
    world.crash(leader);
    world.start(offline);
    assert!(world.run_until(LONG, |it| it.leader() == Some(other)));
    assert!(!world.trace.iter().any(|(_, line)| line.contains("has lost records")));
}

/// The leader is down, so the operator removes it from the lists of the others. It has the last copy.
#[test]
fn shorter_list_does_not_hide_the_last_copy() {
    // The second value: whether the voter with the intact disk gets the short list too.
    for (is_empty, in_both) in [(false, true), (true, true), (true, false)] {
        let (mut world, [leader, old, behind]) = three(Kind::Static);
        let disk = world.nodes[&old].disk.clone();
        work(&mut world);
        world.crash(behind);
        work(&mut world);
        world.crash(leader);
        world.crash(old);
        if is_empty {
            world.add_node(old, Uuid::from_u128(0xf000));
            world.nodes.get_mut(&old).expect("a node").disk.replaced = true;
        } else {
            world.nodes.get_mut(&old).expect("a node").disk = disk;
        }
        for id in [old, behind] {
            let list = &mut world.nodes.get_mut(&id).expect("a node").config.static_voters;
            if in_both || id == old {
                list.as_mut().expect("static").retain(|(id, ..)| *id != leader);
            }
            world.start(id);
        }
        assert!(!world.run_until(LONG, |it| it.leader().is_some()), "{is_empty} {in_both}");
        let explains = |line: &str| {
            line.contains("known no leader") && line.contains(&format!("voter {old} has lost"))
        };
        assert!(world.trace.iter().any(|(_, line)| explains(line)), "{:#?}", world.last_lines());
        world.start(leader);
        assert!(world.run_until(LONG, |it| it.leader() == Some(leader)));
    }
}

/// The copy is that of a leader without followers. Its log is long, but the end was never committed.
#[test]
fn uncommitted_records_do_not_hide_an_old_disk() {
    let (mut world, [old, one, other]) = three(Kind::Static);
    world.partition(&[vec![old], vec![one, other]]);
    assert!(world.append(old, 200));
    world.run(Duration::from_millis(100));
    world.crash(old);
    let disk = world.nodes[&old].disk.clone();
    world.heal();
    assert!(world.run_until(LONG, |it| it.leader().is_some()));
    world.start(old);
    work(&mut world);
    let leader = world.leader().expect("a leader");
    let behind = if leader == one { other } else { one };
    waits_for_last_copy(world, [leader, old, behind], |world| {
        world.nodes.get_mut(&old).expect("a node").disk = disk;
    });
}

/// No record names the voters any more, and the vote files were deleted. Then a template writes only this node into its list.
#[test]
fn mark_shows_that_the_list_was_edited() {
    let (mut world, [leader, alone, other]) = three(Kind::Static);
    [leader, alone, other].into_iter().for_each(|id| world.crash(id));
    let node = world.nodes.get_mut(&alone).expect("a node");
    node.config.static_voters.as_mut().expect("static").retain(|(id, ..)| *id == alone);
    let mut recovered = node.disk.recover(&Default::default());
    recovered.leader_voters.clear();
    recovered.quorum_state.as_mut().expect("it has voted").voters.clear();
    // An earlier release kept no copy of the list.
    recovered.committed.as_mut().expect("a mark").vote_limits.static_voters.clear();
    let (now, mut actions) = (Now { time: world.now, wall_ms: 0 }, Vec::new());
    let raft = Raft::new(node.config.clone(), recovered, now, &mut actions);
    assert!(format!("{actions:?}").contains("elected by [1, 2, 3]"), "{actions:?}");
    assert!(!raft.is_leader());
}

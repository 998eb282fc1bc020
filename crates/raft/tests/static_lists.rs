//! `controller.quorum.voters` was edited on some nodes only. There must never be two majorities.

use crate::replica::*;
use quorate_protocol::batch::encode_control_batch;
use quorate_protocol::control::ControlRecord;
use quorate_raft::LogLevel;

const OLD: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const NEW: [NodeId; 5] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4), NodeId(5)];

/// Node 1 with this list in its configuration. `elected_by` elected the last leader.
fn node(list: &[NodeId], elected_by: &[NodeId]) -> (Replica, Vec<Action>) {
    let setup = Setup {
        voters: list.to_vec(),
        state: Some(epoch(4)),
        leader_voters: vec![(7, elected_by.to_vec())],
        ..Setup::default()
    };
    setup.start()
}

fn messages(actions: &[Action], wanted: LogLevel) -> Vec<String> {
    let message = |it: &Action| match it {
        Action::Log { level, message } if *level == wanted => Some(message.clone()),
        _ => None,
    };
    actions.iter().filter_map(message).collect()
}

/// {1, 2} of three and {3, 4, 5} of five once had two leaders, in one epoch.
#[test]
fn new_list_majority_alone_elects_no_leader() {
    let (mut parted, actions) = node(&NEW, &OLD);
    let said = messages(&actions, LogLevel::Warn);
    assert_eq!(said.len(), 1, "{said:?}");
    assert!(said[0].contains("[1, 2, 3, 4, 5]") && said[0].contains("[1, 2, 3]"), "{said:?}");
    parted.stand(&[4, 5].map(NodeId));
    assert!(!parted.raft.is_leader());
    let (mut whole, _) = node(&NEW, &OLD);
    whole.stand(&[2, 4].map(NodeId));
    assert!(whole.raft.is_leader(), "1 and 2 of three, 1, 2 and 4 of five");
}

/// All nodes were stopped, edited and started.
#[test]
fn new_list_decides_alone_after_first_commit() {
    let (mut leader, _) = node(&NEW, &OLD);
    leader.stand(&[2, 4].map(NodeId));
    leader.synced();
    leader.fetched(4, 11);
    leader.fetched(5, 11);
    assert_eq!(leader.raft.high_watermark(), None, "1 of three has it");
    let actions = leader.fetched(2, 11);
    assert_eq!(leader.raft.high_watermark(), Some(11));
    assert_eq!(messages(&actions, LogLevel::Info).len(), 1, "{actions:?}");
    let saved = actions.iter().find_map(|it| match it {
        Action::PersistElectionState(state) => Some(state.voters.clone()),
        _ => None,
    });
    assert_eq!(saved, Some(NEW.to_vec()), "known at the next start as well");
    leader.append(4);
    leader.synced();
    leader.fetched(4, 15);
    leader.fetched(5, 15);
    assert_eq!(leader.raft.high_watermark(), Some(15), "1, 4 and 5 of five");
}

#[test]
fn voter_is_added_with_majorities_of_both_lists() {
    let (mut more, _) = node(&[1, 2, 3, 4].map(NodeId), &OLD);
    more.stand(&[3, 4].map(NodeId));
    assert!(more.raft.is_leader());
}

/// In a quorum of two, a template wrote only the host itself into each file. Both nodes once led, in one epoch.
#[test]
fn one_voter_of_two_does_not_lead_alone() {
    let (mut alone, actions) = node(&[NodeId(1)], &[1, 2].map(NodeId));
    let said = messages(&actions, LogLevel::Warn);
    assert!(said[0].contains("quorate recover"), "{said:?}");
    alone.stand(&[]);
    assert!(!alone.raft.is_leader());
}

/// The file contains this node alone, which would continue without the others.
#[test]
fn list_of_one_does_not_split_quorum() {
    let (mut alone, actions) = node(&[NodeId(1)], &OLD);
    assert_eq!(messages(&actions, LogLevel::Warn).len(), 1);
    alone.stand(&[]);
    assert_eq!(
        (alone.raft.is_leader(), alone.raft.epoch()),
        (false, 4),
        "no other node is disturbed"
    );
}

/// 4 is new. Its log starts after the record with the old list, so it does not know that list.
#[test]
fn voter_outside_current_list_gets_no_vote() {
    let ask = |id| Ask { log: at(10, 4), ..vote(id, 9) };
    for list in [&OLD[..], &NEW[..]] {
        let (mut voter, _) = node(list, &OLD);
        assert!(!voter.vote(ask(NodeId(4))).0.vote_granted, "{list:?}");
        let (mut voter, _) = node(list, &OLD);
        assert!(voter.vote(ask(NodeId(2))).0.vote_granted, "{list:?}");
    }
    let (mut voter, _) = node(&OLD, &NEW);
    assert!(voter.vote(ask(NodeId(4))).0.vote_granted, "this node's file is the old one");
}

/// A follower learns from its leader that its own file is out of date.
#[test]
fn follower_with_other_list_logs_warning() {
    let (mut follower, _) = node(&OLD, &OLD);
    let (rpc, _) = follower.follow(2, 5);
    let change = ControlRecord::LeaderChange {
        leader_id: NodeId(2),
        voters: NEW.to_vec(),
        granting_voters: vec![NodeId(2), NodeId(3), NodeId(4)],
    };
    let actions = follower.respond_to_fetch(
        rpc,
        fetch_response::PartitionData {
            high_watermark: 11,
            current_leader: fetch_response::LeaderIdAndEpoch {
                leader_id: 2,
                leader_epoch: 5,
                ..Default::default()
            },
            records: Some(encode_control_batch(10, 5, 0, &[change])),
            ..Default::default()
        },
    );
    let said = messages(&actions, LogLevel::Warn);
    assert_eq!(said.len(), 1, "{actions:?}");
    assert!(said[0].contains("controller.quorum.voters"), "{said:?}");
}

/// `quorate recover` gives a lost quorum a new list. The log still names the lost voters.
#[test]
fn recovered_voter_leads_by_its_new_list() {
    let leads = |last_recovery| {
        let setup = Setup {
            voters: vec![NodeId(1)],
            state: Some(ElectionState { voters: vec![NodeId(1)], ..epoch(10_004) }),
            leader_voters: vec![(7, OLD.to_vec())],
            last_recovery,
            ..Setup::default()
        };
        setup.start().0.raft.is_leader()
    };
    assert!(leads(Some(10_004)));
    // Hostile requests raise the epoch as well.
    assert!(!leads(Some(0)) && !leads(None));
}

/// 4 replaced 3 for an hour. After that, two of the three voters have to be enough again.
#[test]
fn list_that_was_put_back_decides_alone() {
    let leads = |committed| {
        let setup = Setup {
            state: Some(ElectionState { voters: OLD.to_vec(), ..epoch(4) }),
            leader_voters: vec![
                (0, OLD.to_vec()),
                (7, vec![NodeId(1), NodeId(2), NodeId(4)]),
                (8, OLD.to_vec()),
            ],
            committed: Some(committed),
            ..Setup::default()
        };
        let (mut node, _) = setup.start();
        node.stand(&[NodeId(3)]);
        node.raft.is_leader()
    };
    assert!(leads(at(10, 4)));
    assert!(!leads(at(8, 4)), "1, 2 and 4 may have committed something since");
}

/// Node 3 is down while the others get the new list. It returns with its old file.
fn grown_without_third() -> crate::support::World {
    use crate::support::{Kind, directory, settled};
    let pause = std::time::Duration::from_secs(10);
    let (mut world, _) = settled(Kind::Static, &OLD);
    world.run(pause);
    for size in [4, 5] {
        world.initial_voters = NEW[..size].to_vec();
        let new = NEW[size - 1];
        world.add_node(new, directory(new));
        world.start(new);
        world.run(pause);
        let list = world.nodes[&new].config.static_voters.clone();
        for id in NEW[..size - 1].iter().filter(|it| it.0 != 3) {
            world.crash(*id);
            world.nodes.get_mut(id).expect("it exists").config.static_voters = list.clone();
            world.start(*id);
            world.run(pause);
        }
        world.crash(3);
        world.run(pause);
    }
    world.snapshot(world.leader().expect("four of five run"));
    world.start(3);
    assert!(world.run_until(pause, |it| it.raft(3).latest_snapshot().is_some()));
    world
}

#[test]
fn snapshot_does_not_hide_the_new_list() {
    let mut world = grown_without_third();
    world.crash(3);
    world.start(3);
    assert_eq!(world.raft(3).view().other_lists, [NEW]);
}

#[test]
fn deleted_list_is_learned_from_the_leader() {
    let (mut world, pause) = (grown_without_third(), std::time::Duration::from_secs(10));
    world.crash(3);
    let disk = &mut world.nodes.get_mut(&OLD[2]).expect("it exists").disk;
    disk.election = None;
    disk.committed.as_mut().expect("it is saved").vote_limits = Default::default();
    world.start(3);
    world.run(pause);
    assert_eq!(world.raft(3).view().other_lists, [NEW]);
}

/// Retention may delete the list in its log before it becomes a voter.
#[test]
fn observer_saves_the_list() {
    let (mut world, _) = crate::support::settled(crate::support::Kind::Static, &OLD);
    world.add_node(4, crate::support::directory(4));
    world.start(4);
    world.run(std::time::Duration::from_secs(10));
    assert_eq!(
        world.nodes[&NEW[3]].disk.election.as_ref().map(|it| &it.voters[..]),
        Some(&OLD[..])
    );
}

#[test]
fn list_survives_deleted_votes() {
    let mut world = grown_without_third();
    world.crash(3);
    world.nodes.get_mut(&OLD[2]).expect("it exists").disk.election = None;
    world.start(3);
    assert_eq!(world.raft(3).view().other_lists, [NEW]);
}

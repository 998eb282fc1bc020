//! Special cases of KIP-853: nodes that cannot become voters, information that only leaders have, and the voter set
//! that counts.

use crate::replica::add_request;
use crate::support::{Kind, World, directory, settled};
use quorate_base::NodeId;
use quorate_protocol::messages::AddRaftVoterRequest;
use quorate_protocol::{AnyResponse, ErrorCode};
use quorate_raft::{PeerRequest, PeerResponse};
use std::time::Duration;

fn add(id: impl Into<NodeId>, timeout_ms: i32) -> PeerRequest {
    PeerRequest::AddRaftVoter(AddRaftVoterRequest { timeout_ms, ..add_request(id) })
}

#[test]
fn node_without_finalized_kraft_version_is_not_added() {
    let (mut world, leader) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    world.add_node(4, directory(4));
    world.nodes.get_mut(&NodeId(4)).expect("a node").config.kraft_version_range = (0, 0);
    world.start(4);
    world.run(Duration::from_secs(1));
    let number = world.request(leader, 1, add(4, 5000));
    let answered = |w: &World| w.client_responses.contains_key(&number);
    assert!(world.run_until(Duration::from_secs(1), answered), "at once, not after the timeout");
    let Some(AnyResponse::AddRaftVoter(response)) = world.client_responses.remove(&number) else {
        panic!("another answer")
    };
    assert_eq!(response.error_code, ErrorCode::InvalidRequest.code());
    let why = response.error_message.expect("a reason").to_string();
    assert!(why.contains("does not support kraft.version 1"), "{why}");
    assert_eq!(world.raft(leader).voters().ids(), [1, 2, 3].map(NodeId));
}

#[test]
fn observer_without_the_controller_role_never_joins() {
    let (mut world, leader) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    world.add_node(4, directory(4));
    let config = &mut world.nodes.get_mut(&NodeId(4)).expect("a node").config;
    (config.auto_join, config.is_controller) = (true, false);
    world.start(4);
    world.run(Duration::from_secs(30));
    assert_eq!(world.raft(4).leader().map(|l| l.0), Some(leader), "it observes");
    assert_eq!(world.raft(leader).voters().ids(), [1, 2, 3].map(NodeId));
    // The same node with the controller role joins.
    world.crash(4);
    world.nodes.get_mut(&NodeId(4)).expect("a node").config.is_controller = true;
    world.start(4);
    world.run(Duration::from_secs(30));
    assert_eq!(world.raft(leader).voters().ids(), [1, 2, 3, 4].map(NodeId));
}

#[test]
fn only_leaders_report_replica_progress() {
    let (mut world, leader) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    world.add_node(4, directory(4));
    world.start(4);
    world.run(Duration::from_secs(1));
    let follower = if leader == NodeId(1) { NodeId(2) } else { NodeId(1) };
    let view = world.raft(leader).view();
    assert_eq!((view.voter_change, view.voters.len()), (Some(false), 3));
    assert_eq!(view.observers.iter().map(|m| m.key.id).collect::<Vec<_>>(), [4].map(NodeId));
    let view = world.raft(follower).view();
    assert_eq!((view.voter_change, view.voters.len()), (None, 3));
    let others = view.voters.iter().filter(|m| m.key.id != follower);
    assert!(view.observers.is_empty() && others.into_iter().all(|m| m.log_end.is_none()));
    // A change is in progress, and ends with the leadership.
    for other in (1..=4).filter(|id| *id != leader.0) {
        world.cut.insert((NodeId(other), leader));
    }
    world.add_node(5, directory(5));
    world.request(leader, 1, add(5, 60_000));
    assert_eq!(world.raft(leader).view().voter_change, Some(true));
    let lost = |w: &World| !w.raft(leader).is_leader();
    assert!(world.run_until(Duration::from_secs(10), lost));
    let view = world.raft(leader).view();
    assert_eq!((view.voter_change, view.observers.len()), (None, 0), "forgotten");
}

#[test]
fn bootstrap_checkpoint_overrides_static_voters() {
    let mut world = World::new(Kind::Dynamic, &[1, 2, 3].map(NodeId), 1);
    for node in world.nodes.values_mut() {
        // The setting is left over from before the upgrade, and out of date.
        let voter = |id: NodeId| (id, format!("n{id}"), 9093);
        node.config.static_voters = Some(vec![voter(NodeId(7)), voter(NodeId(8))]);
    }
    world.settle();
    for id in 1..=3 {
        assert_eq!(
            (world.raft(NodeId(id)).voters().ids(), world.raft(NodeId(id)).kraft_version()),
            (vec![NodeId(1), NodeId(2), NodeId(3)], 1)
        );
    }
}

#[test]
fn update_response_contains_newer_epoch() {
    use quorate_protocol::messages::{UpdateRaftVoterResponse, update_raft_voter_response};
    let (mut world, leader) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    let follower = if leader == NodeId(1) { NodeId(2) } else { NodeId(1) };
    let third = NodeId(6 - leader.0 - follower.0);
    let epoch = world.raft(leader).epoch();
    world.crash(follower);
    world.nodes.get_mut(&follower).expect("a node").config.listeners[0].port = 19093;
    world.start(follower);
    let moved = UpdateRaftVoterResponse {
        error_code: ErrorCode::NotLeaderOrFollower.code(),
        current_leader: update_raft_voter_response::CurrentLeader {
            leader_id: third.0,
            leader_epoch: epoch + 1,
            host: format!("n{third}").into(),
            port: 9093,
            ..Default::default()
        },
        ..Default::default()
    };
    world.instead_of_update = Some(PeerResponse::UpdateRaftVoter(moved));
    let learned = |w: &World| w.raft(follower).epoch() == epoch + 1;
    assert!(world.run_until(Duration::from_secs(10), learned));
    assert_eq!(world.raft(follower).leader(), Some((third, epoch + 1)));
}

#[test]
fn leader_counts_fetches_by_current_voter_set() {
    let (mut world, leader) = settled(Kind::Dynamic, &[1, 2].map(NodeId));
    let other = NodeId(3 - leader.0);
    world.add_node(3, directory(3));
    world.start(3);
    world.run(Duration::from_secs(1));
    world.add_voter(leader, NodeId(3));
    world.run(Duration::from_secs(1));
    assert_eq!(world.raft(leader).voters().ids(), [1, 2, 3].map(NodeId));
    // Of three voters, one that fetches from the leader is enough.
    world.cut.extend([(other, leader), (leader, other)]);
    world.run(Duration::from_secs(10));
    assert_eq!(world.leader(), Some(leader));
    world.remove_voter(leader, other);
    world.run(Duration::from_secs(1));
    assert_eq!(world.raft(leader).voters().len(), 2);
    // The removed voter fetches again, but does not count any more.
    world.heal();
    world.cut.insert((NodeId(3), leader));
    world.run(Duration::from_secs(10));
    assert!(!world.raft(leader).is_leader(), "no majority of the two voters fetches");
}

#[test]
fn new_disk_with_voter_id_gets_no_vote() {
    let mut world = World::new(Kind::Dynamic, &[1, 2, 3].map(NodeId), 1);
    for node in world.nodes.values_mut() {
        // The list is left over from before the upgrade to kraft.version 1. By this list, any disk of node 3 is a
        // voter.
        let voter = |id: NodeId| (id, format!("n{id}"), 9093);
        node.config.static_voters = Some([1, 2, 3].map(NodeId).map(voter).to_vec());
    }
    world.settle();
    let listed = world.nodes[&NodeId(3)].config.static_voters.clone();
    world.crash(3);
    world.add_node(3, directory(33));
    let node = world.nodes.get_mut(&NodeId(3)).expect("a node");
    (node.config.static_voters, node.disk.bootstrap) = (listed, None);
    world.start(3);
    let has_all =
        |w: &World| w.leader().is_some_and(|it| w.raft(it).log_end() == w.raft(3).log_end());
    assert!(world.run_until(Duration::from_secs(20), has_all), "it reads the log as an observer");
    world.run(Duration::from_secs(1));

    // One voter of three and a node that is not a voter are not a majority.
    (1..=3).for_each(|id| world.crash(NodeId(id)));
    (2..=3).for_each(|id| world.start(NodeId(id)));
    assert!(!world.run_until(Duration::from_secs(60), |w| w.leader().is_some()));
    world.start(1);
    assert!(world.run_until(Duration::from_secs(20), |w| w.leader().is_some()));
    let leader = world.leader().expect("a leader");
    let third = world.raft(leader).voters().get(NodeId(3)).expect("a voter").key;
    assert_eq!(third.directory_id, Some(directory(3)), "its entry is that of the lost disk");
}

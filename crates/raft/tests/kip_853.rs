//! KIP-853: when the voter set may change, and the responses to such requests. The flows themselves are in
//! `transcripts/kip_853_*.txt`.

use crate::replica::{add_request, remove_request, update_request};
use crate::support::{Kind, World, directory, settled};
use quorate_base::{NodeId, Uuid};
use quorate_protocol::messages::{
    AddRaftVoterRequest, UpdateRaftVoterRequest, add_raft_voter_request, update_raft_voter_request,
};
use quorate_protocol::{AnyResponse, ErrorCode};
use quorate_raft::PeerRequest;
use std::time::Duration;

fn add(id: impl Into<NodeId>, listener: &str) -> AddRaftVoterRequest {
    let mut request = AddRaftVoterRequest { timeout_ms: 1000, ..add_request(id) };
    request.listeners[0].name = listener.into();
    request
}

fn update(id: NodeId, epoch: i32, port: u16) -> UpdateRaftVoterRequest {
    let mut request = update_request(id, epoch);
    request.listeners[0].port = port;
    request
}

/// Sends a request, waits, and returns the response's error code.
fn code(world: &mut World, at: NodeId, request: PeerRequest) -> ErrorCode {
    let number = world.request(at, 0, request);
    let done =
        world.run_until(Duration::from_secs(20), |w| w.client_responses.contains_key(&number));
    assert!(done, "no answer");
    let code = match world.client_responses.remove(&number) {
        Some(AnyResponse::AddRaftVoter(r)) => r.error_code,
        Some(AnyResponse::RemoveRaftVoter(r)) => r.error_code,
        Some(AnyResponse::UpdateRaftVoter(r)) => r.error_code,
        other => panic!("{other:?}"),
    };
    ErrorCode::from_code(code).expect("a known code")
}

#[test]
fn invalid_add_voter_requests_are_rejected() {
    let (mut world, leader) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    let follower = if leader == NodeId(1) { 2 } else { 1 };
    let mut foreign = add(4, "CONTROLLER");
    foreign.cluster_id = Some("AAAAAAAAAAAAAAAAAAAAAA".into());
    let mut no_directory = add(4, "CONTROLLER");
    no_directory.voter_directory_id = Uuid::ZERO;
    for (request, error) in [
        (foreign, ErrorCode::InconsistentClusterId),
        (no_directory, ErrorCode::InvalidRequest),
        (add(NodeId(-1), "CONTROLLER"), ErrorCode::InvalidRequest),
        (add(4, "OTHER"), ErrorCode::InvalidRequest),
        (add(NodeId(follower), "CONTROLLER"), ErrorCode::DuplicateVoter),
        // No process listens there.
        (add(4, "CONTROLLER"), ErrorCode::RequestTimedOut),
    ] {
        assert_eq!(code(&mut world, leader, PeerRequest::AddRaftVoter(request)), error);
    }
    let request = PeerRequest::AddRaftVoter(add(4, "CONTROLLER"));
    assert_eq!(code(&mut world, NodeId(follower), request), ErrorCode::NotLeaderOrFollower);
    assert_eq!(world.raft(leader).voters().ids(), [1, 2, 3].map(NodeId));
}

#[test]
fn voter_that_does_not_fetch_is_not_added() {
    let (mut world, leader) = settled(Kind::Dynamic, &[NodeId(1)]);
    world.add_node(2, directory(2));
    world.start(2);
    world.cut.insert((NodeId(2), NodeId(1)));
    world.run(Duration::from_secs(1));
    // The node responds to requests, but the leader never gets a fetch from it.
    let request = PeerRequest::AddRaftVoter(add(2, "CONTROLLER"));
    assert_eq!(code(&mut world, leader, request), ErrorCode::RequestTimedOut);
    assert_eq!(world.raft(leader).voters().ids(), [1].map(NodeId));
    world.heal();
    let request = PeerRequest::AddRaftVoter(add(2, "CONTROLLER"));
    assert_eq!(code(&mut world, leader, request), ErrorCode::None);
    assert_eq!(world.raft(leader).voters().ids(), [1, 2].map(NodeId));
}

#[test]
fn invalid_remove_voter_requests_are_rejected() {
    let (mut world, leader) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    let mut foreign = remove_request(2);
    foreign.cluster_id = Some("AAAAAAAAAAAAAAAAAAAAAA".into());
    let mut other_disk = remove_request(2);
    other_disk.voter_directory_id = Uuid::from_u128(0xbad);
    for (request, error) in [
        (foreign, ErrorCode::InconsistentClusterId),
        (remove_request(NodeId(-1)), ErrorCode::InvalidRequest),
        (remove_request(9), ErrorCode::VoterNotFound),
        (other_disk, ErrorCode::VoterNotFound),
    ] {
        assert_eq!(code(&mut world, leader, PeerRequest::RemoveRaftVoter(request)), error);
    }
    let (mut alone, leader) = settled(Kind::Dynamic, &[NodeId(1)]);
    let request = PeerRequest::RemoveRaftVoter(remove_request(1));
    assert_eq!(code(&mut alone, leader, request), ErrorCode::VoterNotFound);
}

#[test]
fn voters_change_one_at_a_time() {
    let (mut world, leader) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    let others: Vec<NodeId> = (1..=3).map(NodeId).filter(|id| *id != leader).collect();
    others.iter().for_each(|id| world.crash(*id));
    // With two of three voters offline, the first change waits. Until its timeout is over, no other change is possible.
    let first = world.request(leader, 0, PeerRequest::RemoveRaftVoter(remove_request(others[0])));
    let second = PeerRequest::RemoveRaftVoter(remove_request(others[1]));
    assert_eq!(code(&mut world, leader, second.clone()), ErrorCode::RequestTimedOut);
    assert!(!world.client_responses.contains_key(&first));
    world.run(Duration::from_millis(2100));
    assert!(world.client_responses.contains_key(&first));
    assert_eq!(world.raft(leader).voters().len(), 3, "nothing was changed");
}

/// The leader does not know yet that a voter has just died. Without it and the removed one, nothing could be committed.
#[test]
fn removal_waits_for_majority_of_remaining_voters() {
    let (mut world, leader) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    let others: Vec<NodeId> = (1..=3).map(NodeId).filter(|id| *id != leader).collect();
    world.crash(others[0]);
    let request = PeerRequest::RemoveRaftVoter(remove_request(others[1]));
    assert_eq!(code(&mut world, leader, request), ErrorCode::InvalidRequest);
    assert_eq!(world.raft(leader).voters().len(), 3);
    // The dead one can be removed.
    let request = PeerRequest::RemoveRaftVoter(remove_request(others[0]));
    assert_eq!(code(&mut world, leader, request), ErrorCode::None);
}

#[test]
fn leader_whose_disk_hangs_does_not_count_for_a_removal() {
    let (mut world, leader) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    let follower = if leader == NodeId(1) { NodeId(2) } else { NodeId(1) };
    world.stalled.insert(leader);
    assert!(world.append(leader, 1));
    let end = world.raft(leader).log_end().offset;
    assert!(
        world.run_until(Duration::from_secs(1), |w| w.raft(leader).high_watermark() == Some(end))
    );
    let request = PeerRequest::RemoveRaftVoter(remove_request(follower));
    assert_eq!(code(&mut world, leader, request), ErrorCode::InvalidRequest);
    assert_eq!(world.raft(leader).voters().len(), 3);
}

/// The address leads to a controller that works, but the directory id is that of its former disk.
#[test]
fn directory_that_no_longer_fetches_is_not_added() {
    let (mut world, leader) = settled(Kind::Dynamic, &[NodeId(1)]);
    world.add_node(4, directory(4));
    world.start(4);
    world.run(Duration::from_secs(1));
    world.crash(4);
    world.add_node(4, directory(44));
    world.start(4);
    world.run(Duration::from_secs(1));
    let request = PeerRequest::AddRaftVoter(add(4, "CONTROLLER"));
    assert_eq!(code(&mut world, leader, request), ErrorCode::InvalidRequest);
    assert_eq!(world.raft(leader).voters().ids(), [1].map(NodeId));
}

#[test]
fn no_change_before_the_new_leader_has_committed() {
    let (mut world, old) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    world.max_sync_us = 200_000;
    let before = world.last_leader;
    world.step(old, quorate_raft::Event::TransferLeader { to: None });
    assert!(world.run_until(Duration::from_secs(20), |w| w.last_leader != before));
    let leader = world.leader().expect("a leader");
    let raft = world.raft(leader);
    assert!(raft.high_watermark() < Some(raft.log_end().offset), "nothing is committed yet");
    let request = PeerRequest::RemoveRaftVoter(remove_request(if leader == NodeId(1) {
        NodeId(2)
    } else {
        NodeId(1)
    }));
    assert_eq!(code(&mut world, leader, request), ErrorCode::RequestTimedOut);
    assert_eq!(world.raft(leader).voters().len(), 3);
}

#[test]
fn static_quorum_rejects_voter_changes() {
    let (mut world, leader) = settled(Kind::Static, &[1, 2, 3].map(NodeId));
    for request in [
        PeerRequest::AddRaftVoter(add(4, "CONTROLLER")),
        PeerRequest::RemoveRaftVoter(remove_request(2)),
    ] {
        assert_eq!(code(&mut world, leader, request), ErrorCode::UnsupportedVersion);
    }
    // Kafka 4.3 also accepts the report of a voter's endpoints, and keeps it in memory.
    let epoch = world.raft(leader).epoch();
    let request = PeerRequest::UpdateRaftVoter(update(NodeId(2), epoch, 9093));
    assert_eq!(code(&mut world, leader, request), ErrorCode::None);
}

#[test]
fn update_voter_changes_endpoints_or_fails() {
    let (mut world, leader) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    let follower = if leader == NodeId(1) { 2 } else { 1 };
    let epoch = world.raft(leader).epoch();
    let mut no_listener = update(NodeId(follower), epoch, 9093);
    no_listener.listeners.clear();
    let mut too_new = update(NodeId(follower), epoch, 9093);
    too_new.kraft_version_feature.min_supported_version = 2;
    let mut other_disk = update(NodeId(follower), epoch, 9093);
    other_disk.voter_directory_id = Uuid::from_u128(0xbad);
    for (request, error) in [
        (update(NodeId(follower), epoch - 1, 9093), ErrorCode::FencedLeaderEpoch),
        (update(NodeId(follower), epoch + 1, 9093), ErrorCode::UnknownLeaderEpoch),
        (no_listener, ErrorCode::InvalidRequest),
        (too_new, ErrorCode::InvalidRequest),
        (other_disk, ErrorCode::VoterNotFound),
        (update(NodeId(9), epoch, 9093), ErrorCode::VoterNotFound),
    ] {
        assert_eq!(code(&mut world, leader, PeerRequest::UpdateRaftVoter(request)), error);
    }
    // Another name for the same node.
    let mut moved = update(NodeId(follower), epoch, 9093);
    moved.listeners[0].host = format!("n0{follower}").into();
    let request = PeerRequest::UpdateRaftVoter(moved);
    assert_eq!(code(&mut world, NodeId(follower), request.clone()), ErrorCode::NotLeaderOrFollower);
    // The new address is called first.
    assert_eq!(code(&mut world, leader, request.clone()), ErrorCode::RequestTimedOut);
    world.run(Duration::from_millis(100));
    assert_eq!(code(&mut world, leader, request), ErrorCode::None);
    let voter = world.raft(leader).voters().get(NodeId(follower)).expect("a voter");
    assert_eq!(voter.listeners[0].host, format!("n0{follower}"));
}

/// Nobody would find the voter there after the next restart of the leader.
#[test]
fn address_without_controller_is_not_written() {
    let (mut world, leader) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    let follower = if leader == NodeId(1) { 2 } else { 1 };
    let mut wrong = update(NodeId(follower), world.raft(leader).epoch(), 9093);
    wrong.listeners[0].host = "nobody".into();
    for _ in 0..5 {
        let request = PeerRequest::UpdateRaftVoter(wrong.clone());
        assert_eq!(code(&mut world, leader, request), ErrorCode::RequestTimedOut);
        world.run(Duration::from_secs(1));
    }
    let voter = world.raft(leader).voters().get(NodeId(follower)).expect("a voter");
    assert_eq!(voter.listeners[0].host, format!("n{follower}"));
}

#[test]
fn voter_reports_changed_address() {
    let (mut world, leader) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    let follower = if leader == NodeId(1) { 2 } else { 1 };
    world.crash(NodeId(follower));
    let node = world.nodes.get_mut(&NodeId(follower)).expect("a node");
    let second = quorate_raft::Endpoint { name: "SECOND".into(), host: "x".into(), port: 1 };
    node.config.listeners.push(second);
    world.start(NodeId(follower));
    let reported = world.run_until(Duration::from_secs(10), |w| {
        w.raft(leader).voters().get(NodeId(follower)).is_some_and(|v| v.listeners.len() == 2)
    });
    assert!(reported);
    assert!(world.run_until(Duration::from_secs(10), World::is_settled));
}

/// A lone leader needs no fetches. The check for a majority of fetching voters starts with the first other voter.
/// (Found by the simulator.)
#[test]
fn lone_leader_keeps_leading_after_adding_voter() {
    let mut world = World::new(Kind::Dynamic, &[NodeId(1)], 7);
    world.add_node(2, directory(2));
    world.start_all();
    world.run(Duration::from_secs(30));
    let epoch = world.raft(1).epoch();
    world.add_voter(NodeId(1), NodeId(2));
    world.run(Duration::from_secs(10));
    assert_eq!(world.raft(1).voters().ids(), [1, 2].map(NodeId));
    assert_eq!((world.leader(), world.raft(1).epoch()), (Some(NodeId(1)), epoch));
}

#[test]
fn added_voter_may_be_acknowledged_before_the_commit() {
    let (mut world, leader) = settled(Kind::Dynamic, &[NodeId(1)]);
    world.add_node(2, directory(2));
    world.start(2);
    assert!(world.run_until(Duration::from_secs(10), |w| w.raft(2).high_watermark().is_some()));
    world.max_sync_us = 500_000;
    let mut request = add(2, "CONTROLLER");
    request.ack_when_committed = false;
    let number = world.request(leader, 1, PeerRequest::AddRaftVoter(request));
    let answered = |w: &World| w.client_responses.contains_key(&number);
    assert!(world.run_until(Duration::from_secs(10), answered));
    let raft = world.raft(leader);
    assert_eq!(raft.voters().ids(), [1, 2].map(NodeId));
    assert!(raft.high_watermark() < Some(raft.log_end().offset), "it is not committed yet");
    assert!(world.run_until(Duration::from_secs(20), World::is_settled));
}

#[test]
fn lost_leadership_ends_pending_voter_change() {
    for adds in [true, false] {
        let (mut world, leader) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
        let others: Vec<NodeId> = (1..=3).map(NodeId).filter(|id| *id != leader).collect();
        world.add_node(4, directory(4));
        world.start(4);
        world.run(Duration::from_secs(1));
        for other in &others {
            world.cut.insert((*other, leader));
        }
        let request = if adds {
            PeerRequest::AddRaftVoter(AddRaftVoterRequest {
                timeout_ms: 60_000,
                ..add(4, "CONTROLLER")
            })
        } else {
            PeerRequest::RemoveRaftVoter(remove_request(others[0]))
        };
        let number = world.request(leader, 0, request);
        let answered = |w: &World| w.client_responses.contains_key(&number);
        assert!(world.run_until(Duration::from_secs(10), answered), "adds: {adds}");
        let code = match &world.client_responses[&number] {
            AnyResponse::AddRaftVoter(r) => r.error_code,
            AnyResponse::RemoveRaftVoter(r) => r.error_code,
            other => panic!("{other:?}"),
        };
        let expected = if adds {
            // The leader resigns because no majority fetches.
            ErrorCode::NotLeaderOrFollower
        } else {
            // The request timeout is over first.
            ErrorCode::InvalidRequest
        };
        assert_eq!(ErrorCode::from_code(code), Some(expected), "adds: {adds}");
        world.heal();
        assert!(world.run_until(Duration::from_secs(20), World::is_settled), "adds: {adds}");
    }
}

#[test]
fn voter_update_waits_for_previous_change() {
    let (mut world, leader) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    let others: Vec<NodeId> = (1..=3).map(NodeId).filter(|id| *id != leader).collect();
    for other in &others {
        world.cut.insert((*other, leader));
    }
    let epoch = world.raft(leader).epoch();
    world.request(leader, 0, PeerRequest::RemoveRaftVoter(remove_request(others[0])));
    let request = PeerRequest::UpdateRaftVoter(update(others[1], epoch, 19093));
    assert_eq!(code(&mut world, leader, request), ErrorCode::RequestTimedOut);
    let mut foreign = update(others[1], epoch, 19093);
    foreign.cluster_id = Some("AAAAAAAAAAAAAAAAAAAAAA".into());
    let request = PeerRequest::UpdateRaftVoter(foreign);
    assert_eq!(code(&mut world, leader, request), ErrorCode::InconsistentClusterId);
    let request = PeerRequest::AddRaftVoter(add(7, "CONTROLLER"));
    assert_eq!(code(&mut world, leader, request), ErrorCode::RequestTimedOut);
}

#[test]
fn kraft_version_upgrade_needs_all_voter_reports() {
    let (mut world, leader) = settled(Kind::Static, &[1, 2, 3].map(NodeId));
    let upgrade = |world: &mut World, level: u16, validate_only: bool| {
        let token = quorate_raft::RequestId(0);
        world
            .step(leader, quorate_raft::Event::UpgradeKraftVersion { token, level, validate_only });
        world.trace.last().expect("an answer").1.clone()
    };
    assert!(upgrade(&mut world, 1, false).contains("has not reported"), "too early");
    // Followers report after one fetch timeout, at kraft.version 0 too.
    world.run(Duration::from_secs(5));
    assert!(upgrade(&mut world, 2, false).contains("InvalidUpdateVersion"), "too high");
    let end = world.raft(leader).log_end();
    upgrade(&mut world, 1, true);
    assert_eq!(world.raft(leader).log_end(), end, "only validated");
    upgrade(&mut world, 1, false);
    assert_eq!(world.raft(leader).kraft_version(), 1);
    assert!(world.run_until(Duration::from_secs(10), World::is_settled));
    let voters = world.raft(leader).voters();
    assert!(voters.iter().all(|v| v.key.directory_id == Some(directory(v.key.id))));
    assert!(upgrade(&mut world, 0, false).contains("InvalidUpdateVersion"), "never lowered");
}

#[test]
fn pending_addition_blocks_other_changes() {
    let (mut world, leader) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    let follower = if leader == NodeId(1) { 2 } else { 1 };
    world.add_node(4, directory(4));
    world.start(4);
    world.cut.insert((NodeId(4), leader));
    world.run(Duration::from_millis(10));
    let mut slow = add(4, "CONTROLLER");
    slow.timeout_ms = 60_000;
    let number = world.request(leader, 0, PeerRequest::AddRaftVoter(slow));
    world.run(Duration::from_millis(10));
    let epoch = world.raft(leader).epoch();
    for request in [
        PeerRequest::AddRaftVoter(add(5, "CONTROLLER")),
        PeerRequest::RemoveRaftVoter(remove_request(NodeId(follower))),
        PeerRequest::UpdateRaftVoter(update(NodeId(follower), epoch, 19093)),
    ] {
        assert_eq!(code(&mut world, leader, request), ErrorCode::RequestTimedOut);
    }
    assert!(!world.client_responses.contains_key(&number), "the first one still waits");
    assert_eq!(world.raft(leader).voters().ids(), [1, 2, 3].map(NodeId));
    let request = PeerRequest::RemoveRaftVoter(remove_request(3));
    assert_eq!(code(&mut world, NodeId(follower), request), ErrorCode::NotLeaderOrFollower);
}

#[test]
fn controller_never_joins_static_quorum_automatically() {
    let (mut world, leader) = settled(Kind::Static, &[1, 2].map(NodeId));
    world.add_node(3, directory(3));
    let node = world.nodes.get_mut(&NodeId(3)).expect("a node");
    node.config.auto_join = true;
    world.start(3);
    world.run(Duration::from_secs(10));
    assert_eq!(world.raft(3).leader().map(|l| l.0), Some(leader));
    assert_eq!(world.raft(leader).voters().ids(), [1, 2].map(NodeId));
}

/// One record holds all voters. A request of 12.8 MB once made a batch that Kafka's controllers and brokers could not
/// read.
#[test]
fn voter_listeners_are_limited() {
    let (mut world, leader) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    let follower = if leader == NodeId(1) { 2 } else { 1 };
    let epoch = world.raft(leader).epoch();
    let before = world.raft(leader).voters().clone();
    let long = "x".repeat(256);
    for (count, name, host, error) in [
        (16, "EXTRA", "h", ErrorCode::InvalidRequest),
        (1, "EXTRA", long.as_str(), ErrorCode::InvalidRequest),
        (1, long.as_str(), "h", ErrorCode::InvalidRequest),
        (1, "\u{1}", "h", ErrorCode::InvalidRequest),
        (1, "EXTRA", " ", ErrorCode::InvalidRequest),
        (1, "controller", "h", ErrorCode::InvalidRequest),
        (15, "EXTRA", &long[1..], ErrorCode::None),
    ] {
        let mut update = update(NodeId(follower), epoch, 9093);
        let listener = |number| update_raft_voter_request::Listener {
            name: format!("{name}{}", "X".repeat(number)).into(),
            host: host.into(),
            port: 1,
            ..Default::default()
        };
        update.listeners.extend((0..count).map(listener));
        let mut add = add(4, "CONTROLLER");
        add.listeners.extend(update.listeners[1..].iter().map(|it| {
            let (name, host, port) = (it.name.clone(), it.host.clone(), it.port);
            add_raft_voter_request::Listener { name, host, port, ..Default::default() }
        }));
        if error == ErrorCode::InvalidRequest {
            assert_eq!(code(&mut world, leader, PeerRequest::AddRaftVoter(add)), error);
            assert_eq!(*world.raft(leader).voters(), before);
        }
        assert_eq!(code(&mut world, leader, PeerRequest::UpdateRaftVoter(update)), error);
    }
    let voters = world.raft(leader).voters();
    assert_eq!(voters.get(NodeId(follower)).map(|it| it.listeners.len()), Some(16));
}

#[test]
fn removed_voter_with_an_old_snapshot_joins_after_a_restart() {
    let (mut world, leader) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    let removed = NodeId(leader.0 % 3 + 1);
    world.snapshot(removed);
    world.remove_voter(leader, removed);
    world.run(Duration::from_secs(5));
    assert_eq!(world.raft(leader).voters().len(), 2);
    world.crash(removed);
    world.nodes.get_mut(&removed).unwrap().config.auto_join = true;
    world.start(removed);
    assert!(world.run_until(Duration::from_secs(60), |it| it.raft(removed).is_voter()));
}

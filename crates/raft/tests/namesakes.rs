//! A further machine with a wrong file, such as a copy of another controller's, wants to become a voter.

use crate::replica::add_request;
use crate::support::{Kind, World, directory, endpoint, settled};
use quorate_base::{NodeId, Uuid};
use quorate_protocol::messages::AddRaftVoterRequest;
use quorate_protocol::{AnyResponse, ErrorCode};
use quorate_raft::{Endpoint, PeerRequest};
use std::time::Duration;

const COPY: NodeId = NodeId(9);

/// Starts machine 9 with this node.id, a new directory, and the advertised address of machine `at`.
fn start_copy(world: &mut World, id: NodeId, at: NodeId) {
    world.add_node(COPY, directory(COPY));
    let config = &mut world.nodes.get_mut(&COPY).expect("a node").config;
    (config.node_id, config.listeners, config.auto_join) = (id, vec![endpoint(at)], true);
    world.start(COPY);
}

fn directory_of(world: &World, leader: NodeId, id: NodeId) -> Option<Uuid> {
    world.raft(leader).voters().get(id)?.key.directory_id
}

#[test]
fn voter_is_not_added_at_the_address_of_its_namesake() {
    let ((mut world, leader), id) = (settled(Kind::Dynamic, &[NodeId(1)]), NodeId(2));
    world.add_node(id, directory(id));
    world.start(id);
    start_copy(&mut world, id, id);
    world.run(Duration::from_secs(20));
    assert_eq!((world.leader(), directory_of(&world, leader, id)), (Some(leader), None));
    let request = AddRaftVoterRequest { voter_directory_id: directory(COPY), ..add_request(id) };
    let number = world.request(leader, 1, PeerRequest::AddRaftVoter(request));
    world.run(Duration::from_secs(1));
    let Some(AnyResponse::AddRaftVoter(it)) = world.client_responses.get(&number) else { panic!() };
    assert_eq!(it.error_code, ErrorCode::InvalidRequest.code(), "{it:?}");
}

#[test]
fn copy_that_cannot_be_called_removes_no_voter() {
    let (mut world, leader) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    let id = NodeId(leader.0 % 3 + 1);
    start_copy(&mut world, id, id);
    world.crash(id);
    world.run(Duration::from_secs(30));
    assert_eq!(directory_of(&world, leader, id), Some(directory(id)));
}

#[test]
fn controller_with_another_first_listener_is_not_added() {
    for auto_join in [false, true] {
        let ((mut world, leader), id) = (settled(Kind::Dynamic, &[NodeId(1)]), NodeId(2));
        world.add_node(id, directory(id));
        let config = &mut world.nodes.get_mut(&id).expect("a node").config;
        config.listeners.insert(0, Endpoint { name: "NEW".into(), ..endpoint(id) });
        (config.default_listener, config.auto_join) = ("NEW".into(), auto_join);
        world.start(id);
        world.run(Duration::from_secs(5));
        assert_eq!(world.raft(id).leader().map(|it| it.0), Some(leader));
        world.add_voter(leader, id);
        world.run(Duration::from_secs(20));
        assert_eq!(directory_of(&world, leader, id), None);
    }
}

/// As the second voter it would exit at once, and the first could elect nobody.
#[test]
fn controller_that_cannot_save_a_vote_is_not_added() {
    for auto_join in [false, true] {
        let ((mut world, leader), id) = (settled(Kind::Dynamic, &[NodeId(1)]), NodeId(2));
        world.add_node(id, directory(id));
        world.nodes.get_mut(&id).expect("a node").config.auto_join = auto_join;
        world.start(id);
        for can_save_vote in [false, true] {
            world.step(id, quorate_raft::Event::DiskChecked { can_save_vote });
            world.run(Duration::from_secs(5));
            if !auto_join {
                world.add_voter(leader, id);
            }
            world.run(Duration::from_secs(60));
            assert_eq!(directory_of(&world, leader, id).is_some(), can_save_vote);
        }
    }
}

#[test]
fn leader_is_not_removed_next_to_a_voter_that_cannot_save_a_vote() {
    let (mut world, leader) = settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    let id = NodeId(leader.0 % 3 + 1);
    for can_save_vote in [false, true] {
        world.step(id, quorate_raft::Event::DiskChecked { can_save_vote });
        world.run(Duration::from_secs(2));
        world.remove_voter(leader, leader);
        world.run(Duration::from_secs(60));
        assert_eq!(directory_of(&world, id, leader).is_none(), can_save_vote);
    }
}

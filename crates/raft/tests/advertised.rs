//! A wrong `advertised.listeners` never gets into the voter set. A host `nN` or `n0N` reaches node N, and no other host responds.

use crate::replica::add_request;
use crate::support::{Kind, World, directory, settled};
use quorate_base::NodeId;
use quorate_protocol::{AnyResponse, ErrorCode};
use quorate_raft::{Event, PeerRequest, RequestId};
use std::time::Duration;

const VOTERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const LONG: Duration = Duration::from_secs(15);

fn advertise(world: &mut World, id: NodeId, host: &str) {
    world.nodes.get_mut(&id).expect("a node").config.listeners[0].host = host.to_owned();
}

/// The hosts in the voter set of a quorum that works.
fn listed(world: &mut World) -> Vec<String> {
    world.run(LONG);
    assert!(world.run_until(LONG, World::is_settled), "{:#?}", world.last_lines());
    let voters = world.raft(world.leader().expect("settled")).voters();
    voters.iter().map(|it| it.listeners[0].host.clone()).collect()
}

/// Each node is a follower with the wrong address, and some also lead with it.
#[test]
fn rolling_restart_with_wrong_addresses_keeps_the_quorum() {
    for wrong in ["nobody", "n01", "n02", "n03"] {
        let (mut world, leader) = settled(Kind::Dynamic, &VOTERS);
        for id in VOTERS.into_iter().filter(|it| *it != leader).chain([leader]) {
            world.crash(id);
            advertise(&mut world, id, wrong);
            world.start(id);
            for (host, id) in listed(&mut world).iter().zip(VOTERS) {
                assert!([format!("n{id}"), format!("n0{id}")].contains(host), "{id} at {host}");
            }
        }
    }
}

/// `localhost` reaches the leader itself too, so its own call proves nothing.
#[test]
fn leader_keeps_an_address_that_works() {
    let mut world = World::new(Kind::Dynamic, &VOTERS, 1);
    VOTERS.iter().for_each(|id| advertise(&mut world, *id, &format!("n0{id}")));
    let leader = world.settle();
    let zero = |id: NodeId| if id == leader { "" } else { "0" };
    assert_eq!(listed(&mut world), VOTERS.map(|id| format!("n{}{id}", zero(id))));
    let named = world.raft(leader).leader_endpoint("CONTROLLER").expect("it leads");
    assert_eq!(named.1, format!("n{leader}"), "brokers are sent there too");
    assert!(world.trace.iter().any(|(_, it)| it.contains("that address still works")));
}

/// Voter 2 finds the leader by its bootstrap servers. It is never the leader here, so it cannot write the address.
#[test]
fn leader_that_has_moved_writes_its_address() {
    let mut world = World::new(Kind::Dynamic, &VOTERS[..2], 1);
    for node in world.nodes.values_mut() {
        let set = node.disk.bootstrap.take().expect("a voter");
        let mut first = set.get(NodeId(1)).expect("a voter").clone();
        first.listeners[0].host = "nobody".to_owned();
        node.disk.bootstrap = Some(set.with(first));
    }
    world.start_all();
    assert_eq!(listed(&mut world), ["n1", "n2"]);
    assert_eq!(world.leader(), Some(NodeId(1)));
}

#[test]
fn upgrade_takes_the_address_at_which_the_leader_is_known() {
    let mut world = World::new(Kind::Static, &VOTERS, 1);
    let leader = world.settle();
    // The same seed elects the same leader.
    let mut world = World::new(Kind::Static, &VOTERS, 1);
    advertise(&mut world, leader, "nobody");
    assert_eq!(world.settle(), leader);
    world.run(LONG);
    let token = RequestId(u64::MAX);
    world.step(leader, Event::UpgradeKraftVersion { token, level: 1, validate_only: false });
    assert_eq!(world.raft(leader).kraft_version(), 1);
    assert_eq!(listed(&mut world), ["n1", "n2", "n3"]);
}

/// The new voter would never get its pass, so the two could commit nothing.
#[test]
fn voter_is_not_added_at_the_address_of_another_node() {
    let (mut world, leader) = settled(Kind::Dynamic, &VOTERS[..1]);
    world.add_node(2, directory(2));
    world.start(2);
    assert!(world.run_until(LONG, |w| w.raft(2).high_watermark().is_some()));
    let mut request = add_request(2);
    request.listeners[0].host = "n1".into();
    let number = world.request(leader, 1, PeerRequest::AddRaftVoter(request));
    assert_eq!(listed(&mut world), ["n1"]);
    let AnyResponse::AddRaftVoter(response) = &world.client_responses[&number] else { panic!() };
    assert_eq!(response.error_code, ErrorCode::InvalidRequest.code());
}

//! A wrong `advertised.listeners` never gets into the voter set. A host `nN` or `n0N` reaches node N, and `balancer` any
//! node behind it. No other host responds.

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

fn restart_with(world: &mut World, id: NodeId, host: &str) {
    world.crash(id);
    advertise(world, id, host);
    world.start(id);
}

fn followers(world: &World) -> Vec<NodeId> {
    let leader = world.leader().expect("a leader");
    world.raft(leader).voters().ids().into_iter().filter(|it| *it != leader).collect()
}

fn host_of(world: &mut World, id: NodeId) -> String {
    listed(world).swap_remove(id.0 as usize - 1)
}

/// One call in three reaches the right voter.
#[test]
fn address_of_a_load_balancer_is_not_written() {
    let (mut world, leader) = settled(Kind::Dynamic, &VOTERS);
    world.behind_balancer = VOTERS.to_vec();
    for id in followers(&world).into_iter().chain([leader]) {
        restart_with(&mut world, id, "balancer");
        world.run(LONG * 4);
        assert_eq!(listed(&mut world), ["n1", "n2", "n3"]);
    }
    assert!(world.trace.iter().any(|(_, it)| it.contains("another node responds there")));
}

/// A load balancer may keep a caller at one node for a long time.
#[test]
fn two_voters_do_not_get_one_address() {
    let (mut world, _) = settled(Kind::Dynamic, &VOTERS);
    let [first, second] = followers(&world)[..] else { panic!() };
    world.behind_balancer = vec![first];
    restart_with(&mut world, first, "balancer");
    assert_eq!(host_of(&mut world, first), "balancer");
    world.behind_balancer = vec![second];
    restart_with(&mut world, second, "balancer");
    assert_eq!(host_of(&mut world, second), format!("n{second}"));
    let warning = format!("voter {first} has that address");
    assert!(world.trace.iter().any(|(_, it)| it.contains(&warning)));

    restart_with(&mut world, first, &format!("n{first}"));
    assert_eq!(host_of(&mut world, second), "balancer", "the address is free now");
}

/// Each wants the address that the other has in the voter set.
#[test]
fn two_voters_exchange_their_addresses() {
    let (mut world, _) = settled(Kind::Dynamic, &[1, 2, 3, 4, 5].map(NodeId));
    let [first, second, ..] = followers(&world)[..] else { panic!() };
    world.moved.extend([(first, second), (second, first)]);
    restart_with(&mut world, first, &format!("n{second}"));
    restart_with(&mut world, second, &format!("n{first}"));
    assert_eq!(host_of(&mut world, first), format!("n{second}"));
    assert_eq!(host_of(&mut world, second), format!("n{first}"));
}

/// Controllers that join by themselves would all get the address of a load balancer. A new machine may take that of a dead one.
#[test]
fn voter_is_added_at_the_address_of_another_only_if_that_is_gone() {
    let (mut world, leader) = settled(Kind::Dynamic, &VOTERS);
    let (old, new) = (followers(&world)[0], NodeId(4));
    world.add_node(new, directory(new));
    advertise(&mut world, new, &format!("n{old}"));
    world.start(new);
    world.moved.insert(old, new);
    for error in [ErrorCode::InvalidRequest, ErrorCode::None] {
        world.run(LONG);
        let mut request = add_request(new);
        request.listeners[0].host = format!("n{old}").into();
        let number = world.request(leader, 1, PeerRequest::AddRaftVoter(request));
        assert!(world.run_until(LONG, |w| w.client_responses.contains_key(&number)));
        let AnyResponse::AddRaftVoter(response) = &world.client_responses[&number] else {
            panic!()
        };
        assert_eq!(response.error_code, error.code(), "{response:?}");
        world.crash(old);
    }
}

/// One of them is elected. The other first hears of it with the former address, and the leader cannot call it.
#[test]
fn two_voters_that_move_at_once_find_each_other() {
    let (mut world, last) = settled(Kind::Dynamic, &VOTERS);
    let [first, staying] = followers(&world)[..] else { panic!() };
    for id in [first, last] {
        world.crash(id);
        world.unresolved.insert(format!("n{id}"));
        advertise(&mut world, id, &format!("n0{id}"));
    }
    world.start(first);
    assert!(world.run_until(LONG, |w| w.raft(staying).leader().is_some_and(|it| it.0 == first)));
    world.start(last);
    let zero = |id: NodeId| if id == staying { "" } else { "0" };
    assert_eq!(listed(&mut world), VOTERS.map(|id| format!("n{}{id}", zero(id))));
}

/// The others do not call an address that only a request names. They must get their turn, or the two are elected in turn for ever.
#[test]
fn two_voters_that_have_moved_do_not_keep_the_others_from_leading() {
    let ids = [1, 2, 3, 4, 5].map(NodeId);
    for seed in 0..10 {
        let mut world = World::new(Kind::Dynamic, &ids, seed);
        world.nodes.values_mut().for_each(|it| it.config.fast_failover = false);
        world.settle();
        ids.iter().for_each(|id| world.crash(*id));
        for id in &ids[..2] {
            world.unresolved.insert(format!("n{id}"));
            advertise(&mut world, *id, &format!("n0{id}"));
            world.start(*id);
        }
        world.run(LONG);
        ids[2..].iter().for_each(|id| world.start(*id));
        assert_eq!(listed(&mut world), ["n01", "n02", "n3", "n4", "n5"], "{seed}");
    }
}

/// With a proxy's address for one leader after the other, the sender could cut off all voters.
#[test]
fn nobody_reports_an_address_for_the_leader() {
    use crate::replica::{PeerRequest, Setup, answered, update_request};
    let (mut one, _) = Setup { dynamic: true, ..Setup::default() }.start();
    one.lead();
    one.synced();
    one.fetched(2, one.raft.log_end().offset);
    let actions = one.ask(0, PeerRequest::UpdateRaftVoter(update_request(1, one.raft.epoch())));
    assert_eq!(
        answered(&actions).error_codes(),
        [quorate_protocol::ErrorCode::InvalidRequest.code()]
    );
}

#[test]
fn upgrade_waits_for_a_voter_that_has_stopped_since_its_report() {
    let (mut world, leader) = settled(Kind::Static, &VOTERS);
    let (stopped, token) = (followers(&world)[0], RequestId(u64::MAX));
    let upgrade = |world: &mut World| {
        world.run(LONG);
        world.step(leader, Event::UpgradeKraftVersion { token, level: 1, validate_only: false });
        world.raft(leader).kraft_version()
    };
    world.run(LONG);
    world.crash(stopped);
    assert_eq!(upgrade(&mut world), 0);
    world.start(stopped);
    assert_eq!(upgrade(&mut world), 1);
}

#[test]
fn upgrade_needs_each_first_listener_on_all_voters() {
    let (mut world, leader) = settled(Kind::Static, &VOTERS);
    let order = VOTERS.into_iter().filter(|it| *it != leader).chain([leader]);
    for (id, level) in order.zip([0, 0, 1]) {
        world.crash(id);
        let config = &mut world.nodes.get_mut(&id).expect("a node").config;
        config.default_listener = "NEW".to_owned();
        config
            .listeners
            .push(quorate_raft::Endpoint { name: "NEW".to_owned(), ..config.listeners[0].clone() });
        world.start(id);
        world.run(LONG);
        let (leader, token) = (world.leader().expect("a leader"), RequestId(u64::MAX));
        world.step(leader, Event::UpgradeKraftVersion { token, level: 1, validate_only: false });
        assert_eq!(world.raft(leader).kraft_version(), level);
    }
}

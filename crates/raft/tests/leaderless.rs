//! While there is no leader, the log reports since when, how the other controllers respond, and what to do.

use crate::replica::describe_request;
use crate::support;
use crate::support::{Kind, Node, World, directory};
use quorate_base::NodeId;
use quorate_protocol::AnyResponse;
use quorate_raft::{PeerRequest, Voter, VoterSet};
use std::time::Duration;

/// Whether one log message of a node contains all of these parts.
fn said(world: &World, id: i32, parts: &[&str]) -> bool {
    let who = format!("{id} logs: ");
    let all = |line: &str| line.starts_with(&who) && parts.iter().all(|part| line.contains(part));
    world.trace.iter().any(|(_, line)| all(line))
}

fn node(world: &mut World, id: i32) -> &mut Node {
    world.nodes.get_mut(&NodeId(id)).expect("a node")
}

/// The error message of a follower or candidate in its response to DescribeQuorum.
fn refusal(world: &mut World, id: i32) -> String {
    let number = world.request(NodeId(id), 2, PeerRequest::DescribeQuorum(describe_request()));
    assert!(world.run_until(Duration::from_secs(1), |w| w.client_responses.contains_key(&number)));
    let Some(AnyResponse::DescribeQuorum(response)) = world.client_responses.remove(&number) else {
        panic!("another answer")
    };
    let message = response.topics[0].partitions[0].error_message.clone();
    message.expect("a reason").to_string()
}

#[test]
fn unreachable_voters_are_logged_after_ten_seconds() {
    let mut world = World::new(Kind::Dynamic, &[1, 2, 3].map(NodeId), 1);
    world.settle();
    world.crash(2);
    world.crash(3);
    world.run(Duration::from_secs(9));
    assert!(!said(&world, 1, &["no leader"]), "an election may take that long");
    world.run(Duration::from_secs(9));
    let parts = [
        "this controller has known no leader for 1",
        "2 of 3 voters",
        "Node 2 at n2:9093",
        "Start the nodes [2, 3]",
    ];
    assert!(said(&world, 1, &parts), "{:?}", world.trace);
    let why = refusal(&mut world, 1);
    assert!(parts.iter().all(|part| why.contains(part)), "{why}");
    world.start(2);
    assert!(world.run_until(Duration::from_secs(20), |w| w.leader().is_some()));
    let follower = if world.leader() == Some(NodeId(1)) { 2 } else { 1 };
    world.run(Duration::from_secs(3));
    assert!(!refusal(&mut world, follower).contains("no leader"), "there is one");
}

/// Each host drew its own directory ids for `--initial-controllers`.
#[test]
fn different_initial_voters_are_logged() {
    let mut world = World::new(Kind::Dynamic, &[1, 2, 3].map(NodeId), 1);
    for host in 1..=3 {
        let listeners = |id: i32| world.nodes[&NodeId(id)].config.listeners.clone();
        let drawn = |id: i32| directory(NodeId(10 * host + id));
        let voter = |id: i32| Voter {
            key: quorate_base::ReplicaKey { id: NodeId(id), directory_id: Some(drawn(id)) },
            listeners: listeners(id),
            kraft_version_range: (0, 1),
        };
        let list = VoterSet::new([1, 2, 3].map(voter));
        let node = node(&mut world, host);
        (node.config.directory_id, node.disk.bootstrap) = (drawn(host), Some(list));
    }
    world.start_all();
    world.run(Duration::from_secs(20));
    let (listed, is) = (format!("1-{}", directory(21)), format!("1-{}", directory(11)));
    assert!(
        said(&world, 1, &["node 2", &listed, &is, "different voter lists"]),
        "{:?}",
        world.trace
    );
    let parts = ["no leader", "The nodes [2, 3] do not answer as the voters", &is];
    assert!(said(&world, 1, &parts), "{:?}", world.trace);
    assert!(refusal(&mut world, 1).contains("Only if the cluster never held metadata"));
}

#[test]
fn voter_of_other_cluster_is_logged() {
    let mut world = World::new(Kind::Dynamic, &[1, 2, 3].map(NodeId), 1);
    node(&mut world, 3).config.cluster_id = "another".to_owned();
    world.start_all();
    world.run(Duration::from_secs(20));
    let local = support::CLUSTER;
    assert!(said(&world, 1, &["node 3 belongs to cluster another", local]), "{:?}", world.trace);
    assert!(said(&world, 3, &[&format!("belongs to cluster {local}"), "this node to another"]));
    assert!(said(&world, 1, &["Node 3 at n3:9093 belongs to another cluster", "the nodes [3]"]));
}

#[test]
fn swapped_addresses_are_reported_without_formatting() {
    let mut world = World::new(Kind::Static, &[1, 2, 3].map(NodeId), 1);
    for id in 1..=3 {
        let voters = node(&mut world, id).config.static_voters.as_mut().expect("static");
        let host = voters[1].1.clone();
        voters[1].1 = std::mem::replace(&mut voters[2].1, host);
    }
    world.start_all();
    world.run(Duration::from_secs(20));
    assert!(said(&world, 2, &["expects node 3", "this is node 2", "swapped"]), "{:?}", world.trace);
    let formats = |line: &str| line.contains(" logs: ") && line.contains("Format the controllers");
    assert!(!world.trace.iter().any(|(_, line)| formats(line)), "{:?}", world.trace);
}

#[test]
fn swapped_addresses_are_reported_while_there_is_a_leader() {
    let mut world = World::new(Kind::Static, &[1, 2, 3].map(NodeId), 1);
    world.settle();
    let leader = world.leader().expect("settled");
    let follower = if leader == NodeId(3) { NodeId(2) } else { NodeId(3) };
    world.crash(follower);
    let voters = node(&mut world, follower.0).config.static_voters.as_mut().expect("static");
    let (mine, other) = (leader.0 as usize - 1, (6 - leader.0 - follower.0) as usize - 1);
    let host = voters[mine].1.clone();
    voters[mine].1 = std::mem::replace(&mut voters[other].1, host);
    world.start(follower);
    world.run(Duration::from_secs(5));
    let leads = format!("node {leader} leads at n{leader}:9093");
    assert!(said(&world, follower.0, &[&leads, "swapped"]), "{:?}", world.trace);
}

#[test]
fn follower_whose_disk_hangs_does_not_blame_the_others() {
    let (mut world, leader) = support::settled(Kind::Dynamic, &[1, 2, 3].map(NodeId));
    let follower = if leader == NodeId(1) { 2 } else { 1 };
    // The world then waits for a sync that it has never begun.
    node(&mut world, follower).sync_pending = true;
    assert!(world.append(leader, 1));
    world.run(Duration::from_secs(20));
    assert!(
        said(&world, follower, &["This node's disk has not synced"]),
        "{:?}",
        world.last_lines()
    );
    assert!(!said(&world, follower, &["Start the nodes"]));
}

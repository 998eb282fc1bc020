//! A follower says why its leader does not count it.

use crate::support::{Kind, World, directory, settled};
use quorate_base::NodeId;
use std::time::Duration;

const VOTERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const LONG: Duration = Duration::from_secs(8);

/// A quorum, and one of its followers, which is down.
fn with_stopped_follower(kind: Kind) -> (World, NodeId) {
    let (mut world, leader) = settled(kind, &VOTERS);
    let id = VOTERS.into_iter().find(|it| *it != leader).expect("a follower");
    world.crash(id);
    (world, id)
}

fn logged(world: &World, part: &str) -> usize {
    world.trace.iter().filter(|(_, it)| it.contains(part)).count()
}

#[test]
fn voter_that_the_leader_cannot_call_knows_that_from_its_first_fetch() {
    for kind in [Kind::Static, Kind::Dynamic] {
        let (mut world, id) = with_stopped_follower(kind);
        world.unresolved.insert(format!("n{id}"));
        world.start(id);
        let has_fetched =
            |w: &World| w.raft(id).view().following.is_some_and(|it| it.last_fetch.is_some());
        assert!(world.run_until(LONG, has_fetched));
        assert!(!world.run_until(LONG, |w| w.raft(id).view().uncounted.is_none()));
        assert_eq!(logged(&world, "does not count this voter"), 1);
        world.unresolved.clear();
        assert!(world.run_until(LONG, |w| w.raft(id).view().uncounted.is_none()));
    }
}

#[test]
fn follower_names_the_listener_that_its_leader_lacks() {
    let (mut world, id) = with_stopped_follower(Kind::Dynamic);
    let config = &mut world.nodes.get_mut(&id).expect("a node").config;
    config.default_listener = "RENAMED".to_owned();
    config.listeners[0].name = "RENAMED".to_owned();
    world.start(id);
    world.run(LONG);
    let why = "controller.listener.names is RENAMED, but the leader has only CONTROLLER";
    assert!(world.raft(id).view().uncounted.is_some_and(|it| it.contains(why)));
    assert_eq!(logged(&world, why), 1);
}

/// A static quorum grows this way. The next controller is restarted when this one is ready.
#[test]
fn node_that_only_lists_itself_as_a_voter_needs_no_pass() {
    let (mut world, _) = settled(Kind::Static, &VOTERS);
    world.initial_voters.push(NodeId(4));
    world.add_node(4, directory(4));
    world.start(4);
    assert!(!world.run_until(LONG, |w| w.raft(4).view().uncounted.is_some()));
    assert!(world.raft(4).high_watermark().is_some());
}

//! A follower says why its leader does not count it.

use crate::support::{Kind, World, directory, settled};
use quorate_base::NodeId;
use std::collections::{BTreeMap, BTreeSet};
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

/// It needs the users and ACLs in that log before the first voter may call it.
#[test]
fn second_static_voter_catches_up_before_the_first_lists_it() {
    let (mut world, _) = settled(Kind::Static, &VOTERS[..1]);
    world.initial_voters.push(NodeId(2));
    world.add_node(2, directory(2));
    world.start(2);
    for _ in 0..3 {
        assert!(world.append(NodeId(1), 1));
        assert!(world.run_until(LONG, |w| w.raft(2).log_end() == w.raft(1).log_end()));
    }
    let both = world.nodes[&NodeId(2)].config.static_voters.clone();
    world.crash(1);
    world.nodes.get_mut(&NodeId(1)).expect("a node").config.static_voters = both;
    world.start(1);
    assert!(world.run_until(LONG, World::is_settled), "{:#?}", world.last_lines());
}

/// Five voters. Nobody can call the two that would usually be elected first. All have just started.
fn with_two_blocked_ports(seed: u64) -> World {
    let all = [1, 2, 3, 4, 5].map(NodeId);
    let kind = if seed.is_multiple_of(2) { Kind::Static } else { Kind::Dynamic };
    let mut world = World::new(kind, &all, seed);
    world.settle();
    all.into_iter().for_each(|id| world.crash(id));
    world.unresolved.extend(["n1", "n2"].map(str::to_owned));
    world.start_all();
    world
}

/// Runs until a leader has committed. Returns the blocked voters that were elected before it.
fn wasted_terms(world: &mut World) -> Vec<NodeId> {
    let mut terms = BTreeMap::new();
    for _ in 0..3000 {
        world.run(Duration::from_millis(10));
        let Some(id) = world.leader() else { continue };
        if world.raft(id).leader_high_watermark().is_some() {
            return terms.into_values().filter(|it| *it <= NodeId(2)).collect();
        }
        terms.insert(world.raft(id).epoch(), id);
    }
    panic!("no leader commits: {terms:?}");
}

#[test]
fn voters_that_nobody_can_call_let_the_others_lead() {
    for seed in 0..40 {
        let mut world = with_two_blocked_ports(seed);
        // A new process cannot know it yet.
        let wasted = wasted_terms(&mut world);
        assert_eq!(BTreeSet::from_iter(&wasted).len(), wasted.len(), "seed {seed}: {wasted:?}");
        for _ in 0..3 {
            world.run(LONG);
            let leader = world.leader().expect("a leader");
            world.crash(leader);
            world.start(leader);
            assert_eq!(wasted_terms(&mut world), [], "seed {seed}");
        }
    }
}

//! Resources that are mistaken or hostile.

use crate::script::{MOVING, running, says, started, warning};
use crate::world::{LAST, POOL, Scenario, UserAction, rebalance, spec};
use quorate_base::NodeId;
use quorate_reconciler::{Change, Mode, Reason, RebalanceSpec, RebalanceState};

#[test]
fn absurd_replicas_change_no_node() {
    let mut world = started(&[]);
    assert!(world.when(|it| it.pool(POOL).replicas = 2_000_000_000).is_only_status());
    says(world.pool_warning(Reason::InvalidSpec), "1000 or less");
    assert_eq!(world.ids(POOL), [0, 1, 2]);
}

#[test]
fn pool_of_another_cluster_changes_nothing() {
    let mut world = started(&[]);
    let moved = world.pool(POOL).clone();
    assert!(world.when(|it| drop(it.truth.pools.insert("a".to_owned(), moved))).is_only_status());
    says(&world.kafka().message, "both list node 0");
    world.when(|it| drop(it.truth.pools.remove("a")));
    assert!(world.kafka().is_ready);
}

#[test]
fn huge_spec_moves_nothing() {
    let huge = RebalanceSpec { excluded_topics: Some("x".repeat(1 << 20)), ..Default::default() };
    let mut world = started(&[]);
    world.truth.rebalances.insert("it".to_owned(), rebalance("it", huge, true));
    world.settle();
    assert_eq!(world.state("it"), (RebalanceState::NotReady, Reason::InvalidSpec));
    assert!(world.balancer.tasks.is_empty() && world.truth.queue.to_json().len() < 4096);
}

#[test]
fn many_rebalances_leave_the_queue_storable() {
    let mut world = started(&[]);
    let excluded_topics = Some("x".repeat(15_000));
    let large = RebalanceSpec { excluded_topics, ..spec(Mode::RemoveBrokers, &[77]) };
    for name in (0..80).map(|it| format!("r{it}")) {
        world.truth.rebalances.insert(name.clone(), rebalance(&name, large.clone(), false));
    }
    world.settle();
    assert!(world.truth.queue.to_json().len() < 600_000);
    says(warning(&world.kafka().warnings, Reason::QueuedBehind), "the queue is full");
}

#[test]
fn rebalances_that_grow_later_leave_the_queue_storable() {
    let mut world = started(&[]);
    for name in (0..80).map(|it| format!("r{it}")) {
        let small = rebalance(&name, spec(Mode::RemoveBrokers, &[77]), false);
        world.truth.rebalances.insert(name, small);
    }
    world.settle();
    for resource in world.truth.rebalances.values_mut() {
        resource.spec.excluded_topics = Some("x".repeat(15_000));
        resource.generation += 1;
    }
    world.settle();
    assert!(world.truth.queue.to_json().len() < 700_000);
    let mut statuses = world.truth.rebalances.values().flat_map(|it| &it.status);
    assert!(statuses.any(|it| it.message.contains("the queue has no room")));
}

#[test]
fn broker_with_old_cordon_is_not_filled() {
    let mut world = started(&[]);
    world.broker(LAST).replicas = 0;
    world.after(UserAction::ScaleDown);
    world.node(LAST).is_broken = true;
    world.after(UserAction::ScaleBack);
    world.create("fill", Mode::AddBrokers, &[LAST.0]);
    world.node(LAST).is_broken = false;
    world.advance_all().expect("it starts");
    let done = world.when(|it| it.broker(LAST).is_cordoned = Some(true));
    let opened = done.at(&Change::Cordon { broker: LAST, is_cordoned: false });
    assert!(opened < done.first(|it| matches!(it, Change::Request(_))), "{done:?}");
    assert_eq!(world.state("fill"), MOVING);
}

#[test]
fn controller_that_is_down_is_named() {
    let mut world = running(&Scenario { controllers: 3, ..Scenario::default() });
    let (voters, leader) = (world.voters(), world.metadata().quorum.leader);
    let standby = voters.into_iter().find(|it| NodeId(*it) != leader).expect("there are several");
    world.when(|it| it.break_node(standby));
    says(&world.kafka().message, &format!("Controllers [{standby}] are down"));
    world.repair_node(standby);
    assert!(world.kafka().is_ready);
}

#[test]
fn growing_cluster_is_not_ready_for_a_moment() {
    let mut world = started(&[]);
    world.node(NodeId(3)).is_broken = true;
    let done = world.when(|it| it.pool(POOL).replicas = 4);
    let first = done.first(|it| matches!(it, Change::WriteKafka(status) if !status.is_ready));
    assert_eq!(first, done.first(|it| matches!(it, Change::WritePool(..))) + 1);
    assert!(done.changes.iter().all(|it| !matches!(it, Change::WriteKafka(it) if it.is_ready)));
}

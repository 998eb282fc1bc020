//! Which moves begin first.

use crate::MINUTE;
use crate::driver::{Driver, call, partition};
use quorate_balancer::Request;
use quorate_base::NodeId;
use quorate_operations::*;

/// Runs a plan for partitions with one replica: each step has the partition, its broker and its new broker.
fn start(steps: &[(u32, i32, i32)], moves_per_broker: u32, dead: Option<i32>) -> Driver {
    start_with_full(steps, moves_per_broker, dead, &[])
}

/// The same with brokers that have no room until replicas have left.
fn start_with_full(
    steps: &[(u32, i32, i32)],
    moves_per_broker: u32,
    dead: Option<i32>,
    full: &[i32],
) -> Driver {
    let mut sorted = steps.to_vec();
    sorted.sort_unstable();
    let replicas: Vec<[NodeId; 1]> = sorted.iter().map(|it| [NodeId(it.1)]).collect();
    let mut driver = Driver::new(&replicas.iter().map(|it| &it[..]).collect::<Vec<_>>());
    driver
        .cluster
        .brokers
        .insert(NodeId(4), ObservedBroker { is_alive: true, rack: String::new() });
    driver.plan = steps.iter().map(|it| (partition(it.0), vec![NodeId(it.2)])).collect();
    driver.holds_moves = true;
    driver.needs_room = NodeId::list(full);
    driver.pass(MINUTE);
    let mut run = call(Request::Rebalance);
    run.parameters.limits.moves_per_broker = Some(moves_per_broker);
    driver.task(ClientRequest::Run(run));
    if let Some(dead) = dead {
        driver.cluster.brokers.get_mut(&NodeId(dead)).unwrap().is_alive = false;
    }
    driver.pass(MINUTE);
    driver
}

fn moving(driver: &Driver) -> Vec<u32> {
    let moving = driver.cluster.partitions.iter().filter(|(_, it)| it.target.is_some());
    moving.map(|(name, _)| name.partition).collect()
}

#[test]
fn moves_begin_in_the_order_of_the_plan() {
    let mut driver = start(&[(2, 0, 1), (0, 0, 1), (1, 0, 1)], 1, None);
    for expected in [2, 0, 1] {
        assert_eq!(moving(&driver), [expected]);
        driver.end_moves();
        driver.pass(MINUTE);
    }
}

/// Partition 0 leaves broker 2, and partition 1 moves there.
const EXCHANGE: [(u32, i32, i32); 3] = [(0, 2, 1), (1, 3, 2), (2, 3, 4)];

#[test]
fn arrival_waits_until_its_broker_has_room() {
    assert_eq!(moving(&start(&EXCHANGE, 10, None)), [0, 1, 2]);
    let mut driver = start_with_full(&EXCHANGE, 10, None, &[2]);
    assert_eq!(moving(&driver), [0, 2]);
    driver.end_moves();
    driver.pass(MINUTE);
    assert_eq!(moving(&driver), [1]);
}

#[test]
fn arrival_is_left_out_if_nothing_makes_room() {
    let mut driver = start_with_full(&EXCHANGE, 10, None, &[2]);
    // Another administrator keeps partition 0 on broker 2.
    driver.cluster.partitions.get_mut(&partition(0)).unwrap().target = Some(NodeId::list(&[2, 0]));
    driver.pass(MINUTE);
    driver.end_moves();
    driver.pass(MINUTE);
    assert_eq!(driver.cluster.partitions[&partition(1)].replicas, [NodeId(3)]);
    let line = driver.lines.last().unwrap();
    assert!(
        line.contains("is completed") && line.contains("adapted for orders-0, orders-1."),
        "{line}"
    );
}

#[test]
fn no_move_begins_to_a_broker_that_restarts() {
    let mut driver = start(&[(0, 0, 1), (1, 0, 2)], 10, Some(1));
    assert_eq!(moving(&driver), [1]);
    driver.cluster.brokers.get_mut(&NodeId(1)).unwrap().is_alive = true;
    driver.pass(MINUTE);
    assert_eq!(moving(&driver), [0, 1]);
}

/// The replacement by the partition's number would be the full broker again.
#[test]
fn replica_that_must_move_avoids_a_broker_that_stays_full() {
    for request in [Request::RemoveBrokers(vec![NodeId(3)]), Request::FixOffline] {
        let mut driver = Driver::new(&[&[NodeId(2)], &[NodeId(0)], &[NodeId(3)]]);
        driver.plan = vec![(partition(0), vec![NodeId(1)]), (partition(2), vec![NodeId(2)])];
        driver.needs_room = vec![NodeId(2)];
        driver.holds_moves = true;
        driver.pass(MINUTE);
        let task = driver.task(ClientRequest::Run(call(request))).id;
        driver.pass(MINUTE);
        // Another administrator keeps partition 0 on broker 2.
        driver.cluster.partitions.get_mut(&partition(0)).unwrap().target =
            Some(NodeId::list(&[2, 0]));
        driver.pass(MINUTE / 30);
        assert_eq!(moving(&driver), [0, 2]);
        driver.end_moves();
        driver.pass(MINUTE);
        assert_eq!(driver.cluster.partitions[&partition(2)].replicas, [NodeId(0)]);
        assert_eq!(driver.status(task).status, TaskStatus::Completed);
    }
}

//! Which moves begin first.

use crate::MINUTE;
use crate::driver::{Driver, call, partition};
use quorate_balancer::Request;
use quorate_base::NodeId;
use quorate_operations::*;

/// Runs a plan for partitions with one replica: each step has the partition, its broker and its new broker.
fn start(steps: &[(u32, i32, i32)], moves_per_broker: u32, dead: Option<i32>) -> Driver {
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

/// Broker 2 has room for partition 2 only after partition 1 has left it.
#[test]
fn arrival_waits_for_earlier_departure() {
    let driver = start(&[(0, 0, 1), (1, 2, 1), (2, 3, 2), (3, 3, 4)], 1, None);
    assert_eq!(moving(&driver), [0, 3]);
}

#[test]
fn no_move_begins_to_a_broker_that_restarts() {
    let mut driver = start(&[(0, 0, 1), (1, 0, 2)], 10, Some(1));
    assert_eq!(moving(&driver), [1]);
    driver.cluster.brokers.get_mut(&NodeId(1)).unwrap().is_alive = true;
    driver.pass(MINUTE);
    assert_eq!(moving(&driver), [0, 1]);
}

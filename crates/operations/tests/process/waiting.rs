//! An operation completes no partition for a long time.

use crate::driver::{Driver, partition};
use crate::obstacles::reason;
use crate::{MINUTE, cluster_to_drain, removal};
use quorate_base::NodeId;
use quorate_operations::*;

/// A removal whose moves do not end. It compares what is left to copy every 20 minutes, for the first time after 30.
fn slow_removal(prepare: fn(&mut Driver)) -> (Driver, TaskId) {
    let mut driver = cluster_to_drain();
    driver.restart(Settings { stalled_after: 20 * MINUTE, ..Settings::default() });
    driver.holds_moves = true;
    prepare(&mut driver);
    let task = driver.task(ClientRequest::Run(removal())).id;
    (driver, task)
}

fn waiting(driver: &mut Driver) -> String {
    match driver.respond(ClientRequest::State) {
        Ok(ClientResponse::State(state)) => state.waiting,
        other => panic!("{other:?}"),
    }
}

fn set_bytes(driver: &mut Driver, bytes: u64) {
    driver.cluster.partitions.get_mut(&partition(0)).unwrap().bytes_to_copy = bytes;
}

#[test]
fn state_says_what_an_operation_waits_for() {
    let (mut driver, _) =
        slow_removal(|it| it.cluster.brokers.get_mut(&NodeId(2)).unwrap().is_alive = false);
    driver.pass(MINUTE / 2);
    assert_eq!(waiting(&mut driver), "");
    driver.pass(MINUTE);
    let text = waiting(&mut driver);
    assert!(
        text.contains("orders-0 (the copy on brokers [1]), orders-1 (broker 2 is not running)"),
        "{text}"
    );
    driver.end_moves();
    driver.pass(MINUTE / 6);
    assert_eq!(waiting(&mut driver), "");
}

#[test]
fn operation_fails_only_when_its_copies_do_not_advance() {
    for last in [7, 8] {
        let (mut driver, task) = slow_removal(|_| {});
        for bytes in [9, 8, 7] {
            set_bytes(&mut driver, bytes);
            driver.pass(20 * MINUTE);
            driver.restart(Settings { stalled_after: 20 * MINUTE, ..Settings::default() });
        }
        assert_eq!(driver.status(task).status, TaskStatus::Executing);
        set_bytes(&mut driver, last);
        driver.pass(20 * MINUTE);
        let reason = reason(&mut driver, task);
        assert!(reason.contains("No copy has advanced") && reason.contains("orders-0"), "{reason}");
        assert!(driver.cluster.partitions.values().all(|it| it.target.is_none()));
    }
}

#[test]
fn only_two_measurements_without_sizes_end_an_operation() {
    let (mut driver, task) = slow_removal(|_| {});
    driver.pass(20 * MINUTE);
    driver.paused.insert(NodeId(3));
    driver.pass(45 * MINUTE);
    assert_eq!(driver.status(task).status, TaskStatus::Executing);
    driver.pass(10 * MINUTE);
    assert!(reason(&mut driver, task).contains("No copy has advanced"));
}

/// The sizes of a broker that is not running are those of the last measurement.
#[test]
fn measurement_waits_for_a_restarting_broker() {
    let (mut driver, task) = slow_removal(|it| set_bytes(it, 9));
    driver.pass(29 * MINUTE);
    driver.cluster.brokers.get_mut(&NodeId(3)).unwrap().is_alive = false;
    driver.pass(2 * MINUTE);
    driver.cluster.brokers.get_mut(&NodeId(3)).unwrap().is_alive = true;
    set_bytes(&mut driver, 8);
    driver.pass(5 * MINUTE);
    assert_eq!(driver.status(task).status, TaskStatus::Executing);
}

#[test]
fn move_of_another_administrator_fails_no_removal() {
    let (mut driver, task) = slow_removal(|driver| {
        for it in driver.cluster.partitions.values_mut() {
            it.target = Some(NodeId::list(&[0, 2]));
        }
    });
    driver.pass(55 * MINUTE);
    assert_eq!(driver.status(task).status, TaskStatus::Executing);
    assert!(waiting(&mut driver).contains("another administrator"));
}

#[test]
fn stop_ends_while_a_broker_still_shows_its_throttle() {
    let (mut driver, mut run) = (cluster_to_drain(), removal());
    driver.holds_moves = true;
    run.parameters.limits.throttle_bytes_per_second = Some(1000);
    let task = driver.task(ClientRequest::Run(run)).id;
    driver.pass(MINUTE);
    driver.stale = Some(NodeId(1));
    driver.respond(ClientRequest::Stop).unwrap();
    driver.pass(MINUTE / 2);
    assert!(matches!(driver.status(task).status, TaskStatus::Failed { .. }));
    assert!(!driver.cluster.configs.is_empty());
    driver.stale = None;
    driver.pass(2 * MINUTE);
    assert!(driver.cluster.configs.is_empty(), "{:?}", driver.cluster.configs);
}

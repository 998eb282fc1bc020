//! The settings that the balancer puts on brokers, and what happens to them when a broker dies.

use crate::driver::{Driver, call, partition};
use crate::obstacles::throttled_removal;
use crate::{MINUTE, cluster_to_drain, removal};
use quorate_balancer::Request;
use quorate_base::{NodeId, Uuid};
use quorate_operations::*;

fn cordon() -> ConfigKey {
    ConfigKey::Broker(NodeId(3), CORDONED_DIRECTORIES.to_owned())
}

fn set_alive(driver: &mut Driver, broker: i32, is_alive: bool) {
    driver.cluster.brokers.get_mut(&NodeId(broker)).unwrap().is_alive = is_alive;
}

#[test]
fn broker_is_cordoned_unless_its_removal_stops() {
    let cases = [
        (true, None, Some("*")),
        (true, Some("*"), Some("*")),
        (true, Some("/a"), Some("/a")),
        (false, None, None),
    ];
    for ((can_cordon, before, during), stops) in
        cases.into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let mut driver = cluster_to_drain();
        driver.cluster.can_cordon.extend((0..4).map(NodeId).filter(|_| can_cordon));
        driver.cluster.configs.extend(before.map(|it| (cordon(), it.to_owned())));
        driver.holds_moves = true;
        let task = driver.task(ClientRequest::Run(removal())).id;
        driver.pass(MINUTE);
        assert_eq!(driver.cluster.configs.get(&cordon()).map(String::as_str), during);
        driver.restart(Settings::default());
        match stops {
            true => drop(driver.respond(ClientRequest::Stop).unwrap()),
            false => driver.end_moves(),
        }
        driver.pass(MINUTE);
        assert_eq!(driver.status(task).status == TaskStatus::Completed, !stops);
        let after = if stops { before } else { during };
        assert_eq!(driver.cluster.configs.get(&cordon()).map(String::as_str), after);
    }
}

/// Kafka refuses it before metadata.version 4.3.
#[test]
fn refused_cordon_fails_no_removal() {
    let mut driver = cluster_to_drain();
    driver.holds_moves = true;
    let task = driver.task(ClientRequest::Run(removal())).id;
    driver.pass(MINUTE);
    driver.cluster.can_cordon.insert(NodeId(3));
    driver.refuses = Some("the version is too low".to_owned());
    driver.sent.clear();
    driver.pass(MINUTE);
    driver.end_moves();
    driver.pass(MINUTE);
    assert_eq!((driver.status(task).status, driver.sent.len()), (TaskStatus::Completed, 3));
}

/// The broker is deleted as soon as it is empty. Later, a new one gets its id and its entries.
#[test]
fn added_broker_loses_the_cordon_of_its_removal() {
    let mut driver = cluster_to_drain();
    driver.cluster.can_cordon.insert(NodeId(3));
    driver.holds_moves = true;
    driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    driver.end_moves();
    set_alive(&mut driver, 3, false);
    driver.pass(10 * MINUTE);
    set_alive(&mut driver, 3, true);
    driver.plan = vec![(partition(0), NodeId::list(&[0, 3]))];
    driver.task(ClientRequest::Run(call(Request::AddBrokers(vec![NodeId(3)]))));
    assert_eq!(driver.restrictions.own_cordons, [NodeId(3)]);
    driver.pass(MINUTE);
    assert!(driver.cluster.configs.is_empty(), "{:?}", driver.cluster.configs);
    assert!(driver.cluster.partitions[&partition(0)].target.is_some());
}

#[test]
fn throttle_of_a_dead_broker_causes_no_writes() {
    for restarts in [false, true] {
        let mut driver = cluster_to_drain();
        driver.holds_moves = true;
        let task = driver.task(throttled_removal()).id;
        driver.pass(MINUTE);
        driver.end_moves();
        set_alive(&mut driver, 3, false);
        driver.pass(5 * MINUTE);
        assert_eq!(driver.status(task).status, TaskStatus::Completed);
        let records = driver.log.len();
        if restarts {
            driver.restart(Settings::default());
        }
        driver.pass(20 * MINUTE);
        assert_eq!((driver.log.len(), driver.cluster.configs.len()), (records, 2));
        set_alive(&mut driver, 3, true);
        driver.pass(2 * MINUTE);
        assert!(driver.cluster.configs.is_empty(), "{:?}", driver.cluster.configs);
    }
}

/// Broker 3 is empty already.
#[test]
fn cordon_stays_until_another_broker_has_the_id() {
    let restarts: fn(&mut Driver) = |driver| set_alive(driver, 3, false);
    let is_unregistered: fn(&mut Driver) = |driver| _ = driver.cluster.brokers.remove(&NodeId(3));
    let gets_new_disk: fn(&mut Driver) =
        |driver| _ = driver.cluster.metadata_directories.insert(NodeId(3), Uuid([2; 16]));
    for (change, stays) in [(restarts, true), (is_unregistered, false), (gets_new_disk, false)] {
        let mut driver = Driver::new(&[&[NodeId(0)]]);
        driver.cluster.can_cordon.insert(NodeId(3));
        driver.cluster.metadata_directories.insert(NodeId(3), Uuid([1; 16]));
        let task = driver.task(ClientRequest::Run(removal())).id;
        driver.pass(MINUTE);
        assert_eq!(driver.status(task).status, TaskStatus::Completed);
        let records = driver.log.len();
        driver.pass(20 * MINUTE);
        assert_eq!((driver.log.len(), driver.cluster.configs.len()), (records, 1));
        change(&mut driver);
        driver.restart(Settings::default());
        driver.pass(20 * MINUTE);
        driver.cluster.brokers.entry(NodeId(3)).or_default().is_alive = true;
        driver.pass(2 * MINUTE);
        assert_eq!(driver.cluster.configs.contains_key(&cordon()), stays);
    }
}

#[test]
fn cordon_that_an_administrator_lifts_stays_lifted() {
    let mut driver = cluster_to_drain();
    driver.cluster.can_cordon.insert(NodeId(3));
    driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    assert!(driver.cluster.configs.remove(&cordon()).is_some());
    driver.pass(5 * MINUTE);
    assert!(driver.cluster.configs.is_empty());
    // This one is not the balancer's.
    driver.cluster.configs.insert(cordon(), "*".to_owned());
    driver.cluster.metadata_directories.insert(NodeId(3), Uuid::ONE);
    driver.plan.clear();
    driver.task(ClientRequest::Run(call(Request::AddBrokers(vec![NodeId(3)]))));
    driver.pass(5 * MINUTE);
    assert!(driver.cluster.configs.contains_key(&cordon()));
}

#[test]
fn stop_removes_entries_that_brokers_never_showed() {
    for request in [ClientRequest::Run(removal()), throttled_removal()] {
        let mut driver = cluster_to_drain();
        driver.cluster.can_cordon.insert(NodeId(3));
        driver.lags = true;
        driver.pass(MINUTE);
        let task = driver.task(request).id;
        driver.pass(MINUTE / 20);
        assert!(driver.log.len() < 100, "{} records in three seconds", driver.log.len());
        assert!(driver.cluster.configs.contains_key(&cordon()));
        driver.respond(ClientRequest::Stop).unwrap();
        driver.pass(MINUTE / 6);
        assert!(matches!(driver.status(task).status, TaskStatus::Failed { .. }));
        assert!(driver.cluster.configs.is_empty(), "{:?}", driver.cluster.configs);
    }
}

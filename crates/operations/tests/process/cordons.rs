//! What the balancer sets on brokers, and what becomes of it when they die.

use crate::driver::{Driver, call, partition};
use crate::obstacles::throttled_removal;
use crate::{MINUTE, cluster_to_drain, removal};
use quorate_balancer::Request;
use quorate_base::NodeId;
use quorate_operations::*;

fn cordon() -> ConfigKey {
    ConfigKey::Broker(NodeId(3), CORDONED_DIRECTORIES.to_owned())
}

fn set_alive(driver: &mut Driver, broker: i32, is_alive: bool) {
    driver.cluster.brokers.get_mut(&NodeId(broker)).unwrap().is_alive = is_alive;
}

#[test]
fn broker_is_cordoned_while_its_removal_runs() {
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
        let before = driver.cluster.configs.clone();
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
        assert_eq!(driver.cluster.configs, before);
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

/// Otherwise each new topic would begin the removal again.
#[test]
fn removal_is_completed_before_its_cordon_ends() {
    let mut driver = cluster_to_drain();
    driver.cluster.can_cordon.insert(NodeId(3));
    let task = driver.task(throttled_removal()).id;
    driver.pass(MINUTE);
    let position =
        |is_it: &dyn Fn(&Record) -> bool| driver.log.iter().position(|(_, it)| is_it(it)).unwrap();
    let completed = position(
        &|it| matches!(it, Record::Operation(id, it) if *id == task && it.phase.is_final()),
    );
    let removed = position(
        &|it| matches!(it, Record::Owner(it) if it.next.contains(&KafkaRequest::RemoveConfig(cordon()))),
    );
    assert!(completed + 1 < removed && driver.cluster.configs.is_empty());
}

//! Which broker gets a replica if the planned one dies.

use crate::driver::{Driver, call, partition};
use crate::{MINUTE, removal};
use quorate_balancer::Request;
use quorate_base::NodeId;
use quorate_operations::*;

/// A partition is to move from broker 3 to broker 2, which is dead. Returns the broker that has it in the end.
fn replacement(call: Call, prepare: fn(&mut Driver)) -> Result<i32, TaskStatus> {
    let mut driver = Driver::new(&[&[NodeId(3)]]);
    prepare(&mut driver);
    driver.pass(MINUTE);
    driver.plan = vec![(partition(0), vec![NodeId(2)])];
    driver.cluster.brokers.get_mut(&NodeId(2)).unwrap().is_alive = false;
    let task = driver.task(ClientRequest::Run(call)).id;
    driver.pass(5 * MINUTE);
    match driver.status(task).status {
        TaskStatus::Completed => Ok(driver.cluster.partitions[&partition(0)].replicas[0].0),
        other => Err(other),
    }
}

fn only_to(mut call: Call, brokers: &[i32]) -> Call {
    call.parameters.destination_brokers = NodeId::list(brokers);
    call
}

fn demote(driver: &mut Driver, brokers: &[i32]) {
    driver.task(ClientRequest::Run(call(Request::DemoteBrokers(NodeId::list(brokers)))));
}

#[test]
fn replacement_follows_the_request() {
    assert_eq!(replacement(removal(), |_| {}), Ok(0));
    assert_eq!(replacement(only_to(removal(), &[1, 2]), |_| {}), Ok(1));
    let add = |ids: &[i32]| call(Request::AddBrokers(NodeId::list(ids)));
    assert_eq!(replacement(add(&[1, 2]), |_| {}), Ok(1));
    assert_eq!(replacement(call(Request::Rebalance), |_| {}), Ok(0));
    for (call, why) in [
        (only_to(removal(), &[2]), "not enough other brokers"),
        (only_to(call(Request::Rebalance), &[2]), "Brokers [2] are dead"),
        (add(&[2]), "Brokers [2] are dead"),
    ] {
        let failed = replacement(call, |_| {});
        assert!(
            matches!(&failed, Err(TaskStatus::Failed { reason }) if reason.contains(why)),
            "{failed:?}"
        );
    }
}

#[test]
fn move_that_keeps_a_cordoned_broker_is_decided_at_once() {
    for (call, expected) in [(removal(), [1, 2]), (call(Request::Rebalance), [0, 3])] {
        let mut driver = Driver::new(&[&[0, 3].map(NodeId)]);
        driver.plan = vec![(partition(0), NodeId::list(&[0, 1]))];
        driver.cluster.cordoned.insert(NodeId(0));
        let task = driver.task(ClientRequest::Run(call)).id;
        driver.pass(MINUTE / 6);
        assert_eq!(driver.cluster.partitions[&partition(0)].replicas, expected.map(NodeId));
        match driver.status(task).status {
            TaskStatus::Failed { reason } => {
                assert!(expected[1] == 3 && reason.contains("cordoned"), "{reason}")
            }
            status => assert_eq!((status, expected[1]), (TaskStatus::Completed, 2)),
        }
    }
}

#[test]
fn replacement_avoids_demoted_and_cordoned_brokers() {
    assert_eq!(replacement(removal(), |it| demote(it, &[0])), Ok(1));
    assert_eq!(replacement(removal(), |it| demote(it, &[0, 1])), Ok(0), "there is no other");
    assert_eq!(replacement(removal(), |it| _ = it.cluster.cordoned.insert(NodeId(0))), Ok(1));
}

#[test]
fn demoted_replica_does_not_become_the_first() {
    let mut driver = Driver::new(&[&[3, 0].map(NodeId)]);
    demote(&mut driver, &[0]);
    driver.pass(MINUTE);
    driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    assert_eq!(driver.cluster.partitions[&partition(0)].replicas, [1, 0].map(NodeId));
}

#[test]
fn target_that_was_cordoned_after_the_plan_is_replaced() {
    let mut driver = Driver::new(&[&[NodeId(3)]]);
    driver.plan = vec![(partition(0), vec![NodeId(0)])];
    driver.cluster.cordoned.insert(NodeId(0));
    driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    assert_eq!(
        driver.sent,
        [KafkaRequest::Move(RequestedMove { partition: partition(0), to: vec![NodeId(1)] })]
    );
}

#[test]
fn stop_names_partitions_that_keep_an_extra_replica() {
    let mut driver = Driver::new(&[&[NodeId(3)]]);
    driver.holds_moves = true;
    let task = driver.task(ClientRequest::Run(removal())).id;
    driver.pass(MINUTE);
    driver.cluster.partitions.get_mut(&partition(0)).unwrap().replicas.push(NodeId(2));
    driver.respond(ClientRequest::Stop).unwrap();
    driver.pass(MINUTE);
    let reason = crate::obstacles::reason(&mut driver, task);
    assert!(reason.contains("more replicas than before of orders-0"), "{reason}");
}

#[test]
fn demotion_copies_nothing_while_another_broker_is_dead() {
    let mut driver = Driver::new(&[&[3, 1, 2].map(NodeId)]);
    driver.cluster.brokers.get_mut(&NodeId(2)).unwrap().is_alive = false;
    driver.pass(5 * MINUTE);
    driver.plan = vec![(partition(0), NodeId::list(&[1, 2, 3]))];
    demote(&mut driver, &[3]);
    driver.pass(MINUTE);
    let state = &driver.cluster.partitions[&partition(0)];
    assert_eq!((&state.replicas, state.leader), (&driver.plan[0].1, Some(NodeId(1))));
}

#[test]
fn dead_broker_causes_only_moves_that_the_task_names() {
    for (dead, expected, note) in [
        (2, [1, 2], None),
        (
            1,
            [2, 0],
            Some(
                "The plan was adapted for orders-0. orders-0 moves to brokers [2, 0]. Brokers [1] are dead",
            ),
        ),
    ] {
        let mut driver = Driver::new(&[&[3, 2].map(NodeId)]);
        driver.cluster.brokers.get_mut(&NodeId(dead)).unwrap().is_alive = false;
        driver.pass(5 * MINUTE);
        driver.plan = vec![(partition(0), NodeId::list(&[1, 2]))];
        let task = driver.task(ClientRequest::Run(removal())).id;
        driver.pass(MINUTE);
        assert_eq!(driver.cluster.partitions[&partition(0)].replicas, expected.map(NodeId));
        let notes = driver.status(task).report.unwrap().summary.notes.join(" ");
        assert!(note.map_or(notes.is_empty(), |it| notes.starts_with(it)), "{notes}");
    }
}

/// Each replica has 5 MB. Partitions with even numbers prefer broker 0.
#[test]
fn replacements_fill_no_disk_above_its_limit() {
    for (room_mb, expected) in [(10, [0, 0]), (9, [0, 1]), (4, [3, 3])] {
        let mut driver = Driver::new(&[&[NodeId(3)], &[NodeId(1)], &[NodeId(3)]]);
        driver.room_bytes = Some(room_mb << 20);
        driver.plan = [0, 2].map(|it| (partition(it), vec![NodeId(2)])).to_vec();
        driver.cluster.brokers.get_mut(&NodeId(2)).unwrap().is_alive = false;
        let task = driver.task(ClientRequest::Run(removal())).id;
        driver.pass(5 * MINUTE);
        let brokers = [0, 2].map(|it| driver.cluster.partitions[&partition(it)].replicas[0].0);
        assert_eq!(brokers, expected);
        assert_eq!(matches!(driver.status(task).status, TaskStatus::Failed { .. }), room_mb < 5);
    }
}

/// A broker that is not running does not show its cordon. Only Kafka's refusal does.
#[test]
fn removal_survives_a_stopped_broker_with_a_cordon() {
    for (returns, expected) in [(false, [1, 0]), (true, [1, 2])] {
        let mut driver = Driver::new(&[&[3, 2].map(NodeId)]);
        driver.plan = vec![(partition(0), NodeId::list(&[1, 2]))];
        driver.cluster.brokers.get_mut(&NodeId(2)).unwrap().is_alive = false;
        driver.cluster.cordoned.insert(NodeId(2));
        driver.paused.insert(NodeId(2));
        let task = driver.task(ClientRequest::Run(removal())).id;
        driver.pass(2 * MINUTE);
        if returns {
            driver.cluster.brokers.get_mut(&NodeId(2)).unwrap().is_alive = true;
            driver.cluster.cordoned.clear();
        }
        driver.pass(3 * MINUTE);
        assert_eq!(driver.status(task).status, TaskStatus::Completed);
        assert_eq!(driver.cluster.partitions[&partition(0)].replicas, expected.map(NodeId));
    }
}

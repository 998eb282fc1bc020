//! Copies with wrong data are replaced step by step.

use crate::driver::{Driver, call, partition};
use quorate_balancer::{Request, WrongReplica};
use quorate_base::{NodeId, Uuid};
use quorate_operations::*;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// Broker 3 leads a partition with broker 1, and its copy is wrong. The new copy is made on broker 2 and returns.
fn cluster_to_repair() -> (Driver, Call) {
    let mut driver = Driver::new(&[&[3, 1].map(NodeId)]);
    driver.via = vec![[1, 3].map(NodeId).to_vec(), [1, 2].map(NodeId).to_vec()];
    driver.plan = vec![(partition(0), [3, 1].map(NodeId).to_vec())];
    driver.pass(MINUTE);
    let wrong = WrongReplica {
        topic: "orders".to_owned(),
        topic_id: None,
        partition: 0,
        broker: NodeId(3),
    };
    (driver, call(Request::Rebuild { replicas: vec![wrong], returns: true }))
}

/// The repair of that cluster, when this many of its moves have ended.
fn repair_after(moves: usize) -> Driver {
    let (mut driver, call) = cluster_to_repair();
    driver.holds_moves = true;
    driver.task(ClientRequest::Run(call));
    driver.pass(MINUTE);
    for _ in 0..moves {
        driver.end_moves();
        driver.pass(MINUTE);
    }
    driver
}

fn to(replicas: [i32; 2]) -> KafkaRequest {
    let to = replicas.map(NodeId).to_vec();
    KafkaRequest::Move(RequestedMove { partition: partition(0), to })
}

#[test]
fn good_copy_leads_before_a_new_one_is_made() {
    let (mut driver, call) = cluster_to_repair();
    let task = driver.task(ClientRequest::Run(call));
    driver.pass(MINUTE);
    let election = KafkaRequest::ElectPreferredLeader(partition(0));
    assert_eq!(driver.sent, [to([1, 3]), election, to([1, 2]), to([3, 1])]);
    assert_eq!(driver.status(task.id).status, TaskStatus::Completed);
    assert_eq!(driver.cluster.partitions[&partition(0)].replicas, [3, 1].map(NodeId));
}

#[test]
fn restarts_repeat_no_step() {
    let (mut driver, call) = cluster_to_repair();
    driver.holds_moves = true;
    let task = driver.task(ClientRequest::Run(call));
    for _ in 0..4 {
        driver.pass(MINUTE);
        driver.restart(Settings::default());
        driver.pass(MINUTE);
        driver.end_moves();
    }
    driver.pass(MINUTE);
    assert_eq!(driver.status(task.id).status, TaskStatus::Completed);
    let mut moves = driver.sent.clone();
    moves.retain(|it| matches!(it, KafkaRequest::Move(_)));
    moves.dedup();
    assert_eq!(moves, [to([1, 3]), to([1, 2]), to([3, 1])]);
}

/// A broker that is dead when its copy is taken away and given back would keep the wrong one.
#[test]
fn dead_broker_does_not_get_its_copy_back() {
    let mut driver = repair_after(1);
    assert_eq!(driver.sent.last(), Some(&to([1, 2])));
    driver.cluster.brokers.get_mut(&NodeId(3)).unwrap().is_alive = false;
    driver.end_moves();
    driver.pass(MINUTE);
    assert_eq!(driver.sent.last(), Some(&to([1, 2])));
    driver.cluster.brokers.get_mut(&NodeId(3)).unwrap().is_alive = true;
    driver.pass(MINUTE);
    assert_eq!(driver.sent.last(), Some(&to([3, 1])));
}

#[test]
fn new_copy_stays_if_old_broker_does_not_come_back() {
    let (mut driver, call) = cluster_to_repair();
    let task = driver.task(ClientRequest::Run(call));
    while driver.sent.last() != Some(&to([1, 2])) {
        driver.pass(Duration::from_millis(100));
    }
    driver.cluster.brokers.get_mut(&NodeId(3)).unwrap().is_alive = false;
    driver.pass(10 * MINUTE);
    assert_eq!(driver.status(task.id).status, TaskStatus::Completed);
    assert_eq!(driver.cluster.partitions[&partition(0)].replicas, [1, 2].map(NodeId));
}

#[test]
fn stop_names_partitions_that_lack_a_copy() {
    let (mut driver, call) = cluster_to_repair();
    // There is no spare broker.
    driver.via = vec![[1, 3].map(NodeId).to_vec(), vec![NodeId(1)]];
    let task = driver.task(ClientRequest::Run(call));
    while driver.sent.last() != Some(&to([3, 1])) {
        driver.holds_moves = driver.sent.len() == 3;
        driver.pass(Duration::from_millis(500));
    }
    driver.respond(ClientRequest::Stop).unwrap();
    driver.pass(MINUTE);
    let TaskStatus::Failed { reason } = driver.status(task.id).status else { panic!() };
    assert!(reason.contains("--replication orders=2"), "{reason}");
}

/// A broker that returns deletes the replicas that were taken from it.
#[test]
fn good_copy_stays_if_its_broker_dies() {
    for moves in 0..3 {
        let mut driver = repair_after(moves);
        driver.cluster.brokers.get_mut(&NodeId(1)).unwrap().is_alive = false;
        let state = driver.cluster.partitions.get_mut(&partition(0)).unwrap();
        state.in_sync.retain(|it| *it != NodeId(1));
        state.leader = state.in_sync.first().copied();
        driver.pass(30 * MINUTE);
        let drops =
            |it: &KafkaRequest| matches!(it, KafkaRequest::Move(it) if !it.to.contains(&NodeId(1)));
        assert!(!driver.sent.iter().any(drops), "{:?}", driver.sent);
    }
}

#[test]
fn missing_copy_is_made_although_a_follower_dies() {
    let all = [1, 2, 3].map(NodeId);
    let mut driver = Driver::new(&[&all]);
    driver.via = vec![all.to_vec(), all[..2].to_vec()];
    driver.plan = vec![(partition(0), all.to_vec())];
    driver.pass(MINUTE);
    driver.holds_moves = true;
    let task = driver.task(ClientRequest::Run(cluster_to_repair().1));
    driver.pass(MINUTE);
    driver.end_moves();
    driver.pass(MINUTE);
    driver.cluster.brokers.get_mut(&NodeId(2)).unwrap().is_alive = false;
    driver.pass(30 * MINUTE);
    driver.end_moves();
    driver.pass(MINUTE);
    assert_eq!(driver.status(task.id).status, TaskStatus::Completed);
    assert_eq!(driver.cluster.partitions[&partition(0)].replicas, all);
}

#[test]
fn repair_leaves_a_partition_that_has_moved() {
    let mut driver = repair_after(0);
    driver.sent.clear();
    let state = driver.cluster.partitions.get_mut(&partition(0)).unwrap();
    (state.replicas, state.target) = ([3, 2].map(NodeId).to_vec(), None);
    driver.pass(10 * MINUTE);
    assert_eq!(driver.sent, []);
}

#[test]
fn repair_leaves_a_topic_that_was_created_again() {
    for moves in 0..2 {
        let mut driver = repair_after(moves);
        driver.end_moves();
        driver.sent.clear();
        driver.cluster.partitions.get_mut(&partition(0)).unwrap().topic_id = Uuid::ONE;
        driver.pass(10 * MINUTE);
        assert_eq!(driver.sent, []);
    }
}

/// Broker 1 leads, broker 2 follows, and the copy of broker 3 is wrong. Broker 0 gets the new one.
fn moves_after_death_of(broker: NodeId, ended_moves: usize) -> Vec<Vec<NodeId>> {
    let all = [1, 2, 3].map(NodeId);
    let mut driver = Driver::new(&[&all]);
    driver.cluster.brokers.insert(NodeId(4), driver.cluster.brokers[&NodeId(0)].clone());
    driver.via = vec![all.to_vec(), [1, 2, 0].map(NodeId).to_vec()];
    driver.plan = vec![(partition(0), all.to_vec())];
    driver.pass(MINUTE);
    driver.holds_moves = true;
    driver.task(ClientRequest::Run(cluster_to_repair().1));
    driver.pass(MINUTE);
    for _ in 0..ended_moves {
        driver.end_moves();
        driver.pass(MINUTE);
    }
    driver.cluster.brokers.get_mut(&broker).unwrap().is_alive = false;
    driver.pass(30 * MINUTE);
    let target = |it| if let KafkaRequest::Move(it) = it { Some(it.to) } else { None };
    driver.sent.into_iter().filter_map(target).collect()
}

#[test]
fn dead_good_follower_keeps_its_replica() {
    for ended_moves in 0..2 {
        let moves = moves_after_death_of(NodeId(2), ended_moves);
        assert!(!moves.is_empty() && moves.iter().all(|it| it.contains(&NodeId(2))), "{moves:?}");
    }
}

#[test]
fn wrong_copy_does_not_replace_a_dead_spare() {
    let moves = moves_after_death_of(NodeId(0), 0);
    assert_eq!(moves.last(), Some(&[1, 2, 4].map(NodeId).to_vec()));
}

/// A broker that reads the removal and the return at once keeps its directory.
#[test]
fn copy_returns_only_after_its_broker_has_deleted_it() {
    let (mut driver, call) = cluster_to_repair();
    driver.paused.insert(NodeId(3));
    driver.task(ClientRequest::Run(call));
    driver.pass(MINUTE);
    assert_eq!(driver.sent.last(), Some(&to([1, 2])));
    let state = driver.cluster.partitions.get_mut(&partition(0)).unwrap();
    state.directories.insert(NodeId(3), "/data".to_owned());
    driver.paused.clear();
    driver.pass(MINUTE);
    assert_eq!(driver.sent.last(), Some(&to([1, 2])));
    driver.cluster.partitions.get_mut(&partition(0)).unwrap().directories.clear();
    driver.pass(MINUTE);
    assert_eq!(driver.sent.last(), Some(&to([3, 1])));
}

#[test]
fn repair_that_leaves_a_copy_missing_fails() {
    let all = [1, 2, 3].map(NodeId);
    let mut driver = Driver::new(&[&all]);
    driver.cluster.brokers.remove(&NodeId(0));
    driver.via = vec![all.to_vec(), all[..2].to_vec()];
    driver.plan = vec![(partition(0), all.to_vec())];
    driver.pass(MINUTE);
    driver.paused.insert(NodeId(3));
    let task = driver.task(ClientRequest::Run(cluster_to_repair().1));
    driver.pass(MINUTE);
    driver.cluster.brokers.get_mut(&NodeId(3)).unwrap().is_alive = false;
    driver.pass(30 * MINUTE);
    let TaskStatus::Failed { reason } = driver.status(task.id).status else { panic!() };
    assert!(reason.contains("was given up") && reason.contains("has 2 of 3 replicas"), "{reason}");
}

#[test]
fn repair_that_has_waited_too_long_changes_nothing() {
    let (mut driver, call) = cluster_to_repair();
    driver.pass(61 * MINUTE);
    let task = driver.task(ClientRequest::Run(call));
    driver.pass(MINUTE);
    let TaskStatus::Failed { reason } = driver.status(task.id).status else { panic!() };
    assert!(reason.contains("within an hour"), "{reason}");
    assert_eq!(driver.sent, []);
}

#[test]
fn repair_deletes_no_copy_on_an_old_comparison() {
    let (mut driver, call) = cluster_to_repair();
    driver.holds_moves = true;
    let task = driver.task(ClientRequest::Run(call));
    driver.pass(MINUTE);
    let ordered = driver.sent.clone();
    // No balancer runs for seven hours, after the step that only orders the replicas.
    driver.now.wall_ms += 7 * 3_600_000;
    driver.end_moves();
    driver.pass(MINUTE);
    let TaskStatus::Failed { reason } = driver.status(task.id).status else { panic!() };
    assert!(reason.contains("more than six hours ago"), "{reason}");
    assert_eq!(driver.sent, ordered);
}

#[test]
fn new_copy_is_cancelled_if_a_wrong_one_leads() {
    let (mut driver, call) = cluster_to_repair();
    driver.holds_moves = true;
    let task = driver.task(ClientRequest::Run(call));
    driver.pass(MINUTE);
    driver.end_moves();
    driver.pass(MINUTE);
    assert_eq!(driver.sent.last(), Some(&to([1, 2])));
    driver.cluster.partitions.get_mut(&partition(0)).unwrap().leader = Some(NodeId(3));
    driver.pass(MINUTE);
    assert_eq!(driver.sent.last(), Some(&KafkaRequest::CancelMove(partition(0))));
    let TaskStatus::Failed { reason } = driver.status(task.id).status else { panic!() };
    assert!(reason.contains("A wrong copy leads"), "{reason}");
}

#[test]
fn unseen_election_during_the_copy_fails_the_repair() {
    // The end of the move takes one epoch.
    for (epochs, completes) in [(1, true), (2, false)] {
        let (mut driver, call) = cluster_to_repair();
        driver.holds_moves = true;
        let task = driver.task(ClientRequest::Run(call));
        for step in 0..3 {
            driver.pass(MINUTE);
            driver.end_moves();
            let state = driver.cluster.partitions.get_mut(&partition(0)).unwrap();
            state.leader_epoch += if step == 1 { epochs } else { 5 };
        }
        driver.pass(MINUTE);
        assert_eq!(driver.status(task.id).status == TaskStatus::Completed, completes);
    }
}

//! An operation meets something that it cannot change. It ends, and says why.

use crate::driver::{Coordinator, Driver, call, partition};
use crate::{MINUTE, cluster_to_drain, removal};
use quorate_balancer::Request;
use quorate_base::NodeId;
use quorate_operations::*;

pub fn throttled_removal() -> ClientRequest {
    let mut run = removal();
    run.parameters.limits.throttle_bytes_per_second = Some(1000);
    ClientRequest::Run(run)
}

pub fn reason(driver: &mut Driver, task: TaskId) -> String {
    match driver.status(task).status {
        TaskStatus::Failed { reason } => reason,
        other => panic!("{other:?}"),
    }
}

#[test]
fn partition_without_leader_blocks_nothing() {
    for stops in [false, true] {
        let mut driver = cluster_to_drain();
        driver.holds_moves = true;
        let task = driver.task(throttled_removal());
        driver.pass(MINUTE);
        let mut offline = driver.cluster.partitions[&partition(0)].clone();
        offline.leader = None;
        driver.end_moves();
        driver.cluster.partitions.insert(partition(0), offline);
        if stops {
            driver.respond(ClientRequest::Stop).unwrap();
        } else {
            driver.pass(MINUTE);
            assert_eq!(driver.status(task.id).status, TaskStatus::Executing, "it may return");
            driver.pass(2 * MINUTE);
        }
        driver.pass(MINUTE);
        let reason = reason(&mut driver, task.id);
        assert!(reason.contains("cannot cancel the moves of orders-0"), "{reason}");
        assert_eq!(reason.contains("No broker leads orders-0,"), !stops, "{reason}");
        assert!(driver.cluster.configs.is_empty(), "{:?}", driver.cluster.configs);

        driver.cluster.partitions.get_mut(&partition(0)).unwrap().leader = Some(NodeId(3));
        driver.pass(MINUTE);
        assert_eq!(driver.cluster.partitions[&partition(0)].target, None);
    }
}

#[test]
fn stop_keeps_the_only_replica_in_sync() {
    for is_unwritable in [false, true] {
        let mut driver = cluster_to_drain();
        driver.holds_moves = true;
        driver.task(throttled_removal());
        driver.pass(MINUTE);
        let state = driver.cluster.partitions.get_mut(&partition(0)).unwrap();
        state.adding = state.target.clone().unwrap();
        state.adding.retain(|it| !state.replicas.contains(it));
        (state.leader, state.in_sync) = (Some(state.adding[0]), state.adding.clone());
        let moving =
            |it: &Driver| [0, 1].map(|id| it.cluster.partitions[&partition(id)].target.is_some());
        driver.is_unwritable = is_unwritable;
        driver.request(ClientRequest::Stop);
        driver.pass(if is_unwritable { MINUTE / 10 } else { MINUTE });
        assert_eq!(moving(&driver), [true, false]);

        driver.cluster.partitions.get_mut(&partition(0)).unwrap().in_sync.push(NodeId(3));
        driver.pass(MINUTE);
        assert_eq!(moving(&driver), [false, false]);
    }
}

/// The plan also moves a partition that never was on the removed broker.
#[test]
fn removal_completes_when_its_broker_is_empty() {
    let obstacles: [fn(&mut Driver); 3] = [
        |it| it.cluster.partitions.get_mut(&partition(2)).unwrap().leader = None,
        |it| it.refuses = Some("policy violation".to_owned()),
        |it| drop(it.cluster.brokers.remove(&NodeId(2))),
    ];
    for (number, obstacle) in obstacles.into_iter().enumerate() {
        let mut driver = cluster_to_drain();
        driver.plan = vec![(partition(2), NodeId::list(&[0, 1, 2]))];
        driver.cluster.partitions.retain(|it, _| *it == partition(2));
        obstacle(&mut driver);
        let task = driver.task(ClientRequest::Run(removal()));
        driver.pass(MINUTE);
        assert_eq!(driver.status(task.id).status, TaskStatus::Completed, "case {number}");
    }
}

#[test]
fn stop_ends_although_kafka_refuses_everything() {
    let mut driver = cluster_to_drain();
    driver.holds_moves = true;
    let task = driver.task(throttled_removal());
    driver.pass(MINUTE);
    driver.refuses = Some("no permission".to_owned());
    driver.respond(ClientRequest::Stop).unwrap();
    driver.pass(MINUTE);
    let reason = reason(&mut driver, task.id);
    assert!(reason.contains("cannot cancel the moves of orders-0, orders-1"), "{reason}");
    assert!(reason.contains("0 were rolled back, and 0 had not begun"), "{reason}");
    assert!(driver.lines.iter().any(|it| it.contains("no permission")), "{:?}", driver.lines);
    driver.refuses = None;
    driver.pass(MINUTE);
    assert!(driver.cluster.partitions.values().all(|it| it.target.is_none()));
    assert!(driver.cluster.configs.is_empty(), "{:?}", driver.cluster.configs);
}

/// Otherwise Kafka counts the dead broker among the old replicas, and a stop leaves the partition with one more.
#[test]
fn move_to_dead_broker_is_cancelled_before_the_next_one() {
    for has_new_copy in [false, true] {
        let mut driver = cluster_to_drain();
        driver.plan = vec![(partition(1), NodeId::list(&[0, 2]))];
        driver.holds_moves = true;
        driver.task(ClientRequest::Run(call(Request::Rebalance)));
        driver.pass(MINUTE);
        let state = driver.cluster.partitions.get_mut(&partition(1)).unwrap();
        state.in_sync.extend(has_new_copy.then_some(NodeId(0)));
        driver.cluster.brokers.get_mut(&NodeId(2)).unwrap().is_alive = false;
        driver.sent.clear();
        driver.pass(5 * MINUTE);
        let (last, before) = driver.sent.split_last().unwrap();
        assert!(matches!(last, KafkaRequest::Move(it) if !it.to.contains(&NodeId(2))), "{last:?}");
        assert_eq!(before == [KafkaRequest::CancelMove(partition(1))], !has_new_copy, "{before:?}");
    }
}

#[test]
fn refused_moves_are_no_success() {
    let mut driver = cluster_to_drain();
    driver.refuses = Some("no permission".to_owned());
    let task = driver.task(ClientRequest::Run(call(Request::Rebalance)));
    driver.pass(MINUTE);
    let reason = reason(&mut driver, task.id);
    assert!(reason.contains("orders-0, orders-1") && reason.contains("no permission"), "{reason}");
}

#[test]
fn refused_elections_are_no_success() {
    let mut driver = cluster_to_drain();
    driver.plan = vec![(partition(2), vec![NodeId(0), NodeId(1)])];
    driver.cluster.partitions.get_mut(&partition(2)).unwrap().leader = Some(NodeId(1));
    driver.refuses = Some("no permission".to_owned());
    let task = driver.task(ClientRequest::Run(call(Request::PreferredLeaders)));
    driver.pass(MINUTE);
    let reason = reason(&mut driver, task.id);
    assert!(reason.contains("orders-2") && reason.contains("no permission"), "{reason}");
}

/// Broker 0 is to lead a partition, or to move it to another disk.
#[test]
fn leaders_and_disks_wait_for_their_broker_or_fail() {
    let requests = [Request::DemoteBrokers(vec![NodeId(1)]), Request::BalanceDisks];
    for (request, returns) in requests.iter().flat_map(|it| [(it, true), (it, false)]) {
        let mut driver = cluster_to_drain();
        driver.plan = vec![(partition(2), NodeId::list(&[0, 1]))];
        if *request == Request::BalanceDisks {
            driver.directories.insert(NodeId(0), "/b".to_owned());
        }
        driver.cluster.partitions.get_mut(&partition(2)).unwrap().leader = Some(NodeId(1));
        driver.cluster.brokers.get_mut(&NodeId(0)).unwrap().is_alive = false;
        let task = driver.task(ClientRequest::Run(call(request.clone()))).id;
        driver.pass(MINUTE);
        assert_eq!(driver.status(task).status, TaskStatus::Executing, "{request:?}");
        driver.cluster.brokers.get_mut(&NodeId(0)).unwrap().is_alive = returns;
        driver.pass(3 * MINUTE);
        if returns {
            assert_eq!((driver.status(task).status, driver.sent.len()), (TaskStatus::Completed, 1));
        } else {
            let reason = reason(&mut driver, task);
            assert!(reason.contains("orders-2") && reason.contains("broker 0 is dead"), "{reason}");
        }
    }
}

#[test]
fn next_operation_tries_refused_moves_again() {
    let mut driver = cluster_to_drain();
    driver.refuses = Some("policy violation".to_owned());
    driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    driver.refuses = None;
    driver.task(ClientRequest::Propose(removal()));
    let task = driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    assert_eq!(driver.status(task.id).status, TaskStatus::Completed);
}

#[test]
fn list_of_another_tool_is_extended_and_restored() {
    for (list, during) in [("7:1", "7:1,0:1,1:2"), ("", "0:1,1:2"), ("1:2", "1:2,0:1"), ("*", "*")]
    {
        let mut driver = cluster_to_drain();
        let key = ConfigKey::Topic("orders".to_owned(), FOLLOWER_REPLICAS.to_owned());
        driver.cluster.configs.insert(key.clone(), list.to_owned());
        let before = driver.cluster.configs.clone();
        driver.holds_moves = true;
        let task = driver.task(throttled_removal());
        driver.pass(MINUTE);
        driver.restart(Settings::default());
        driver.pass(MINUTE);
        assert_eq!(driver.cluster.configs[&key], during);
        driver.end_moves();
        driver.pass(MINUTE);
        assert_eq!(driver.status(task.id).status, TaskStatus::Completed);
        assert_eq!(driver.cluster.configs, before);
    }
}

/// The balancer's own replicas are `0:1,1:2`. Cruise Control edits lists in this way for each of its moves.
#[test]
fn own_replicas_leave_a_list_that_another_tool_has_edited() {
    let cases = [
        (Some("7:1"), "0:1,1:2", None),
        (None, "0:1,1:2,9:9", Some("9:9")),
        (Some("7:1"), "9:9,1:2,7:1", Some("9:9,7:1")),
        (Some("0:1"), "0:1,1:2,9:9", Some("0:1,9:9")),
        (Some("7:1"), "9:9", Some("9:9")),
    ];
    for ((before, edited, after), pause) in cases.into_iter().flat_map(|it| [(it, 0), (it, 1)]) {
        let mut driver = cluster_to_drain();
        let key = ConfigKey::Topic("orders".to_owned(), FOLLOWER_REPLICAS.to_owned());
        driver.cluster.configs.extend(before.map(|it| (key.clone(), it.to_owned())));
        driver.holds_moves = true;
        let task = driver.task(throttled_removal());
        driver.pass(MINUTE);
        driver.cluster.configs.insert(key.clone(), edited.to_owned());
        driver.pass(pause * MINUTE);
        driver.end_moves();
        driver.pass(MINUTE);
        assert_eq!(driver.status(task.id).status, TaskStatus::Completed);
        assert_eq!(driver.cluster.configs.get(&key).map(String::as_str), after, "{edited}");
    }
}

/// Broker 3 has two replicas on `/a`. The plan is older than both.
pub fn remove_disk(disks: &[&str], change: impl FnOnce(&mut Driver)) -> (Driver, TaskId) {
    let mut driver = cluster_to_drain();
    driver.plan.clear();
    driver.cluster.disks.insert(NodeId(3), disks.iter().map(|it| (*it).to_owned()).collect());
    for number in 0..2 {
        let it = driver.cluster.partitions.get_mut(&partition(number)).unwrap();
        it.directories.insert(NodeId(3), "/a".to_owned());
    }
    change(&mut driver);
    let request = Request::RemoveDisks(vec![(NodeId(3), "/a".to_owned())]);
    let task = driver.task(ClientRequest::Run(call(request))).id;
    driver.pass(MINUTE);
    (driver, task)
}

#[test]
fn removal_of_disk_completes_only_when_it_is_empty() {
    let (mut driver, task) = remove_disk(&["/a", "/b", "/c"], |it| _ = it.paused.insert(NodeId(3)));
    assert_eq!(driver.status(task).status, TaskStatus::Executing, "nobody knows what is on it");
    driver.paused.clear();
    driver.pass(MINUTE);
    assert_eq!(driver.status(task).status, TaskStatus::Completed);
    let directories = driver.cluster.partitions.values().flat_map(|it| it.directories.values());
    assert_eq!(directories.collect::<Vec<_>>(), ["/b", "/c"]);
}

#[test]
fn removal_of_disk_fails_if_replicas_stay() {
    let dies = |it: &mut Driver| it.cluster.brokers.get_mut(&NodeId(3)).unwrap().is_alive = false;
    for ((mut driver, task), why) in [
        (remove_disk(&["/a"], |_| {}), "no other log directory"),
        (remove_disk(&["/a", "/b"], dies), "the broker is dead"),
        (remove_disk(&["/a", "/b"], |it| it.refuses = Some("move it".to_owned())), "refuses"),
    ] {
        driver.pass(4 * MINUTE);
        let reason = reason(&mut driver, task);
        assert!(reason.starts_with("/a of broker 3 cannot") && reason.contains(why), "{reason}");
    }
}

/// Strimzi repeats its request after the volume is gone, or the whole broker.
#[test]
fn emptied_disk_is_remembered_while_its_broker_exists() {
    let (mut driver, _) = remove_disk(&["/a", "/b"], |_| {});
    driver.pass(25 * 60 * MINUTE);
    let again = || call(Request::RemoveDisks(vec![(NodeId(3), "/a".to_owned())]));
    driver.task(ClientRequest::Propose(again()));
    assert_eq!(driver.restrictions.emptied_disks, [(NodeId(3), "/a".to_owned())]);
    driver.cluster.brokers.remove(&NodeId(3));
    driver.cluster.partitions.retain(|_, it| !it.replicas.contains(&NodeId(3)));
    let task = driver.task(ClientRequest::Run(again())).id;
    driver.pass(MINUTE);
    assert_eq!(driver.status(task).status, TaskStatus::Completed);
}

#[test]
fn operation_executes_no_plan_that_was_changed() {
    for is_deleted in [false, true] {
        let mut driver = cluster_to_drain();
        driver.holds_moves = true;
        let task = driver.task(ClientRequest::Run(call(Request::Rebalance)));
        driver.pass(MINUTE);
        let mut part = (*task.moves[0]).clone();
        part.moves[1].to = NodeId::list(&[1, 0]);
        let record = match is_deleted {
            true => Record::Deleted(Key::Moves(task.id, 0)),
            false => Record::Moves(task.id, 0, part.into()),
        };
        driver.log.push((driver.log.len().try_into().unwrap(), record));
        driver.sent.clear();
        driver.pass(MINUTE);
        assert!(reason(&mut driver, task.id).contains("plan were changed or deleted"));
        assert!(driver.sent.iter().all(|it| matches!(it, KafkaRequest::CancelMove(_))));
    }
}

#[test]
fn replica_is_not_done_while_it_is_copied_to_another_disk() {
    let (mut driver, task) = remove_disk(&["/a", "/b"], |it| {
        it.plan = [0, 1].map(|id| (partition(id), NodeId::list(&[id.cast_signed(), 3]))).to_vec();
        it.directories.insert(NodeId(3), "/b".to_owned());
        it.holds_moves = true;
    });
    let Ok(ClientResponse::State(state)) = driver.respond(ClientRequest::State) else {
        panic!("no state")
    };
    assert_eq!((state.total_partitions, state.finished_partitions, state.finished_mb), (2, 0, 0));
    driver.respond(ClientRequest::Stop).unwrap();
    driver.pass(MINUTE);
    let reason = reason(&mut driver, task);
    assert!(reason.contains("0 are done, 2 were rolled back"), "{reason}");
}

/// Kafka refuses a list of more than 32,767 bytes, and Strimzi copies the reason into a resource.
#[test]
fn topic_with_many_partitions_keeps_texts_short() {
    let mut driver = Driver::new(&[&[NodeId(0), NodeId(1)][..]; 3000]);
    driver.plan = (0..3000).map(|it| (partition(it), NodeId::list(&[0, 1, 2]))).collect();
    driver.holds_moves = true;
    let task = driver.task(throttled_removal());
    driver.pass(MINUTE / 10);
    let key = ConfigKey::Topic("orders".to_owned(), LEADER_REPLICAS.to_owned());
    assert_eq!(driver.cluster.configs[&key], "*");
    driver.respond(ClientRequest::Stop).unwrap();
    driver.pass(MINUTE / 10);
    assert!(reason(&mut driver, task.id).len() < 200 && driver.cluster.configs.is_empty());
}

#[test]
fn partition_that_came_after_the_plan_is_throttled() {
    let mut driver = cluster_to_drain();
    driver.plan.clear();
    driver.holds_moves = true;
    driver.task(throttled_removal());
    driver.pass(MINUTE);
    let key = ConfigKey::Topic("orders".to_owned(), FOLLOWER_REPLICAS.to_owned());
    for broker in driver.cluster.partitions[&partition(1)].target.as_ref().unwrap() {
        assert!(driver.cluster.configs[&key].contains(&format!("1:{broker}")));
        let rate = ConfigKey::Broker(*broker, FOLLOWER_RATE.to_owned());
        assert_eq!(driver.cluster.configs[&rate], "1000");
    }
}

#[test]
fn brokers_that_are_always_too_slow_end_the_operation() {
    let mut driver = cluster_to_drain();
    driver.is_slow = true;
    let task = driver.task(ClientRequest::Run(removal()));
    driver.pass(5 * MINUTE);
    assert!(reason(&mut driver, task.id).contains("no response in time"));
    assert!(driver.sent.is_empty());
}

#[test]
fn log_has_the_beginning_the_end_and_what_an_operation_waits_for() {
    let mut driver = cluster_to_drain();
    driver.holds_moves = true;
    driver.cluster.partitions.get_mut(&partition(1)).unwrap().target = Some(NodeId::list(&[1, 0]));
    let task = driver.task(ClientRequest::Run(removal())).id;
    let lines = |driver: &Driver| -> Vec<String> {
        let start = format!("Task {task} ");
        driver.lines.iter().filter_map(|it| Some(it.strip_prefix(&start)?.to_owned())).collect()
    };
    driver.pass(9 * MINUTE);
    assert_eq!(lines(&driver).len(), 1);
    driver.pass(3 * MINUTE);
    driver.end_moves();
    driver.pass(MINUTE);
    driver.restart(Settings::default());
    driver.pass(MINUTE);
    let [begins, waits, ends] = &lines(&driver)[..] else { panic!("{:?}", driver.lines) };
    assert!(begins.starts_with("begins") && begins.contains("remove_broker"), "{begins}");
    let awaited =
        "orders-0 (the copy on brokers [1]), orders-1 (another administrator's reassignment)";
    assert!(waits.contains(awaited), "{waits}");
    assert!(ends.starts_with("is completed"), "{ends}");
}

#[test]
fn throttle_limits_moves_between_disks() {
    let mut driver = cluster_to_drain();
    let state = driver.cluster.partitions.get_mut(&partition(0)).unwrap();
    driver.plan = vec![(partition(0), state.replicas.clone())];
    driver.directories = [(NodeId(3), "/b".to_owned())].into();
    state.directories.insert(NodeId(3), "/a".to_owned());
    driver.holds_moves = true;
    let mut run = call(Request::BalanceDisks);
    run.parameters.limits.throttle_bytes_per_second = Some(1000);
    let task = driver.task(ClientRequest::Run(run));
    driver.pass(MINUTE);
    let key = ConfigKey::Broker(NodeId(3), DISK_RATE.to_owned());
    assert_eq!(driver.cluster.configs, [(key, "1000".to_owned())].into());
    for state in driver.cluster.partitions.values_mut() {
        state.directories.append(&mut state.next_directories);
    }
    driver.pass(MINUTE);
    assert_eq!(driver.status(task.id).status, TaskStatus::Completed);
    assert!(driver.cluster.configs.is_empty());
}

#[test]
fn log_names_cancelled_reassignments() {
    let mut driver = cluster_to_drain();
    driver.holds_moves = true;
    driver.task(throttled_removal());
    driver.pass(MINUTE);
    driver.respond(ClientRequest::Stop).unwrap();
    driver.pass(MINUTE);
    let line = format!("cancels the reassignment of {}", partition(0));
    assert!(driver.lines.iter().any(|it| it.contains(&line)), "{:?}", driver.lines);
}

#[test]
fn removal_of_disk_fails_with_that_disk() {
    let (mut driver, task) = remove_disk(&["/a", "/b"], |it| {
        it.plan = vec![(partition(0), it.cluster.partitions[&partition(0)].replicas.clone())];
        (it.directories, it.holds_moves) = ([(NodeId(3), "/b".to_owned())].into(), true);
    });
    driver.fail_disk(3, "/z");
    driver.pass(MINUTE);
    assert_eq!(driver.status(task).status, TaskStatus::Executing, "that was another disk");
    driver.cluster.partitions.values_mut().for_each(|it| it.directories.clear());
    driver.pass(MINUTE);
    assert!(reason(&mut driver, task).contains("of broker 3 has failed"));
}

#[test]
fn move_fails_with_the_disk_of_its_new_replica() {
    let mut driver = Driver::new(&[&[NodeId(3)]]);
    (driver.plan, driver.holds_moves) = (vec![(partition(0), vec![NodeId(2)])], true);
    let task = driver.task(throttled_removal()).id;
    driver.pass(4 * MINUTE);
    driver.fail_disk(2, "/z");
    driver.cluster.partitions.get_mut(&partition(0)).unwrap().replicas.push(NodeId(2));
    driver.pass(MINUTE);
    assert_eq!(driver.status(task).status, TaskStatus::Executing, "it may not exist yet");
    driver.pass(3 * MINUTE);
    assert!(reason(&mut driver, task).contains("disk of broker 2"));
}

#[test]
fn repair_of_only_some_offline_replicas_is_no_success() {
    for (leader, advice) in [(Some(NodeId(0)), "add a broker"), (None, "Do not start the broker")] {
        let mut driver = Driver::new(&[&NodeId::list(&[0, 3]), &NodeId::list(&[0, 1, 2, 3])]);
        driver.fail_disk(3, "/z");
        driver.cluster.partitions.get_mut(&partition(1)).unwrap().leader = leader;
        driver.plan = vec![(partition(0), NodeId::list(&[0, 1]))];
        let task = driver.task(ClientRequest::Run(call(Request::FixOffline))).id;
        driver.pass(MINUTE);
        let why = reason(&mut driver, task);
        assert!(why.contains("orders-1 are still offline") && why.contains(advice), "{why}");
    }
}

#[test]
fn repair_of_half_a_partition_is_no_success() {
    let mut driver = Driver::new(&[&NodeId::list(&[0, 1, 2])]);
    driver.fail_disk(1, "/z");
    driver.fail_disk(2, "/z");
    driver.plan = vec![(partition(0), NodeId::list(&[0, 3, 2]))];
    let task = driver.task(ClientRequest::Run(call(Request::FixOffline))).id;
    driver.pass(MINUTE);
    assert!(reason(&mut driver, task).contains("orders-0 are still offline"));
}

#[test]
fn own_topic_is_repaired_with_one_spare_broker() {
    let mut driver = Driver::new(&[&NodeId::list(&[0, 1, 2])]);
    let own = TopicPartition { topic: OPERATIONS_TOPIC.to_owned(), partition: 0 };
    let state = driver.cluster.partitions[&partition(0)].clone();
    driver.cluster.partitions.insert(own.clone(), state);
    driver.task(ClientRequest::Run(call(Request::Rebalance)));
    driver.fail_disk(1, "/z");
    driver.fail_disk(2, "/z");
    driver.is_unwritable = true;
    driver.pass(MINUTE);
    assert_eq!(driver.cluster.partitions[&own].replicas, NodeId::list(&[0, 3, 1]));
}

#[test]
fn broker_with_a_failed_disk_is_the_last_replacement() {
    for (failed, healthy) in [(0, 1), (1, 0)] {
        let mut driver = Driver::new(&[&[NodeId(3)]]);
        driver.fail_disk(failed, "/z");
        driver.task(ClientRequest::Run(removal()));
        driver.cluster.brokers.remove(&NodeId(2));
        driver.pass(MINUTE);
        assert_eq!(driver.cluster.partitions[&partition(0)].replicas, [NodeId(healthy)]);
    }
}

#[test]
fn stop_cancels_moves_without_a_coordinator() {
    let mut driver = cluster_to_drain();
    driver.holds_moves = true;
    let task = driver.task(throttled_removal());
    driver.pass(MINUTE);
    let moving =
        |it: &Driver| it.cluster.partitions.values().filter(|it| it.target.is_some()).count();
    driver.coordinator = Coordinator::Missing;
    driver.restart(Settings::default());
    driver.pass(MINUTE);
    assert_eq!(moving(&driver), 2);
    let Ok(ClientResponse::State(state)) = driver.respond(ClientRequest::State) else {
        panic!("no state")
    };
    assert!(state.waiting.contains("no coordinator"), "{state:?}");

    let leader = driver.cluster.partitions.get_mut(&partition(0)).unwrap().leader.take();
    driver.respond(ClientRequest::Stop).unwrap();
    driver.pass(MINUTE);
    assert_eq!(moving(&driver), 1, "an offline partition is left alone");
    driver.cluster.partitions.get_mut(&partition(0)).unwrap().leader = leader;
    driver.pass(MINUTE);
    assert_eq!(moving(&driver), 0);

    driver.coordinator = Coordinator::Works;
    driver.pass(MINUTE);
    assert!(reason(&mut driver, task.id).starts_with("A client stopped it."));
    assert_eq!((moving(&driver), driver.cluster.configs.len()), (0, 0));
}

//! What a process does for clients and with a cluster, step by step.
#![forbid(unsafe_code)]

mod cordons;
mod disk_walk;
mod driver;
mod obstacles;
mod outdated;
mod pacing;
mod rebuild;
mod removed_disks;
mod replacements;
mod restrictions;
mod tenants;
mod waiting;

use driver::{Coordinator, Driver, call, partition};
use quorate_balancer::Request;
use quorate_base::{NodeId, Offset};
use quorate_operations::*;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

fn removal() -> Call {
    call(Request::RemoveBrokers(vec![NodeId(3)]))
}

/// Broker 3 holds replicas of two partitions, and a plan empties it.
fn cluster_to_drain() -> Driver {
    let mut driver = Driver::new(&[&[0, 3].map(NodeId), &[1, 3].map(NodeId), &[0, 1].map(NodeId)]);
    driver.plan = vec![
        (partition(0), vec![NodeId(0), NodeId(1)]),
        (partition(1), vec![NodeId(1), NodeId(2)]),
    ];
    driver.pass(MINUTE);
    driver
}

#[test]
fn removal_completes_and_survives_restart() {
    let mut driver = cluster_to_drain();
    let proposal = driver.task(ClientRequest::Propose(removal()));
    assert_eq!(proposal.status, TaskStatus::Completed);
    assert!(driver.sent.is_empty(), "a proposal changes nothing");
    let task = driver.task(ClientRequest::Run(removal()));
    assert_eq!(task.status, TaskStatus::Executing);
    assert_ne!(task.id, proposal.id);
    assert!(proposal.is_plan && !task.is_plan);
    driver.pass(MINUTE);
    assert_eq!(driver.cluster.partitions[&partition(0)].replicas, [0, 1].map(NodeId));
    assert_eq!(driver.cluster.partitions[&partition(1)].replicas, [1, 2].map(NodeId));
    let done = driver.status(task.id);
    assert_eq!(done.status, TaskStatus::Completed);

    // The broker is deleted and the balancer restarts: the race of Strimzi and Cruise Control.
    driver.cluster.brokers.remove(&NodeId(3));
    driver.restart(Settings::default());
    driver.step(Event::Timeout);
    assert_eq!(driver.status(task.id), done);
    let repeated = driver.task(ClientRequest::Run(removal()));
    assert_eq!(repeated, done);
}

#[test]
fn removal_of_deleted_broker_completes_without_moves() {
    let mut driver = cluster_to_drain();
    driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    driver.cluster.brokers.remove(&NodeId(3));
    // Much later the same request is a new one.
    driver.pass(60 * MINUTE);
    driver.sent.clear();
    let task = driver.task(ClientRequest::Run(removal()));
    driver.pass(Duration::from_secs(2));
    let task = driver.status(task.id);
    assert_eq!(task.status, TaskStatus::Completed);
    assert!(task.report.unwrap().summary.notes[0].contains("[3]"));
    assert!(driver.sent.is_empty());
}

#[test]
fn removed_broker_gets_nothing_until_it_is_added() {
    let mut driver = cluster_to_drain();
    driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    driver.task(ClientRequest::Propose(call(Request::Rebalance)));
    assert_eq!(driver.restrictions.removed, [NodeId(3)]);
    let Ok(ClientResponse::State(state)) = driver.respond(ClientRequest::State) else {
        panic!("no state")
    };
    assert_eq!(state.removed_brokers, [NodeId(3)]);
    driver.plan.clear();
    driver.task(ClientRequest::Run(call(Request::AddBrokers(vec![NodeId(3)]))));
    assert!(driver.restrictions.removed.is_empty());
    driver.pass(MINUTE);
    driver.task(ClientRequest::Propose(call(Request::Rebalance)));
    assert!(driver.restrictions.removed.is_empty());
}

#[test]
fn demoted_broker_gets_no_leaders_until_it_is_added() {
    let mut driver = cluster_to_drain();
    driver.plan.clear();
    let mut healing = call(Request::DemoteBrokers(vec![NodeId(1)]));
    healing.client = Call::SELF_HEALING.to_owned();
    for (request, demoted) in [
        (call(Request::DemoteBrokers(vec![NodeId(2), NodeId(3)])), vec![2, 3]),
        (healing, vec![2, 3]),
        (call(Request::AddBrokers(vec![NodeId(3)])), vec![2]),
    ] {
        driver.task(ClientRequest::Run(request));
        driver.pass(MINUTE);
        driver.task(ClientRequest::Propose(call(Request::Rebalance)));
        assert_eq!(driver.restrictions.demoted, NodeId::list(&demoted));
    }
}

#[test]
fn broker_that_never_existed_is_refused() {
    let mut driver = cluster_to_drain();
    let request = ClientRequest::Run(call(Request::RemoveBrokers(vec![NodeId(9)])));
    assert_eq!(driver.respond(request), Err(Refused::UnknownBrokers(vec![NodeId(9)])));
}

#[test]
fn second_operation_is_refused_and_repeated_request_is_not() {
    let mut driver = cluster_to_drain();
    driver.holds_moves = true;
    let task = driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    assert_eq!(driver.task(ClientRequest::Run(removal())).id, task.id);
    let other = ClientRequest::Run(call(Request::Rebalance));
    assert_eq!(driver.respond(other), Err(Refused::OtherOperation(task.id)));
    let proposal = driver.task(ClientRequest::Propose(call(Request::Rebalance)));
    assert_eq!(proposal.status, TaskStatus::Completed, "plans are always possible");
    let Ok(ClientResponse::State(state)) = driver.respond(ClientRequest::State) else {
        panic!("no state")
    };
    assert_eq!((state.task, state.phase), (Some(task.id), Phase::BrokerMoves));
    assert_eq!((state.total_mb, state.total_partitions), (10, 2));
}

#[test]
fn stop_cancels_own_moves_only() {
    let mut driver = cluster_to_drain();
    driver.holds_moves = true;
    let task = driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    driver.cluster.partitions.get_mut(&partition(2)).unwrap().target =
        Some(vec![NodeId(0), NodeId(2)]);
    let response = driver.respond(ClientRequest::Stop);
    assert_eq!(response, Ok(ClientResponse::Stopping(Some(task.id))));
    driver.pass(Duration::from_secs(10));
    let targets: Vec<_> = driver.cluster.partitions.values().map(|it| it.target.clone()).collect();
    assert_eq!(targets, [None, None, Some(vec![NodeId(0), NodeId(2)])]);
    let status = driver.status(task.id).status;
    let TaskStatus::Failed { reason } = status else { panic!("{status:?}") };
    assert!(reason.starts_with("A client stopped it."), "{reason}");
    assert_eq!(driver.respond(ClientRequest::Stop), Ok(ClientResponse::Stopping(None)));
}

#[test]
fn highest_fence_survives_a_restart() {
    let mut driver = cluster_to_drain();
    driver.task(ClientRequest::Propose(removal()));
    for (epoch, highest) in [(7, 7), (9, 9), (8, 9)] {
        let response = driver.respond(ClientRequest::Fence(epoch));
        assert_eq!(response, Ok(ClientResponse::Fence(highest)));
        driver.restart(Settings::default());
    }
}

#[test]
fn disabled_healing_survives_a_restart() {
    let mut driver = cluster_to_drain();
    for (is_on, disabled) in [(false, &["broker_failure"][..]), (true, &[])] {
        let switches = [(quorate_balancer::detect::Kind::DeadBroker, is_on)];
        driver.respond(ClientRequest::SwitchHealing(switches.into())).unwrap();
        driver.restart(Settings::default());
        let Ok(ClientResponse::State(state)) = driver.respond(ClientRequest::State) else {
            panic!()
        };
        assert_eq!(state.no_healing, disabled);
    }
}

#[test]
fn moves_per_broker_are_limited() {
    let mut driver = cluster_to_drain();
    driver.holds_moves = true;
    let mut run = removal();
    run.parameters.limits.moves_per_broker = Some(1);
    driver.task(ClientRequest::Run(run));
    driver.pass(MINUTE);
    let moving = |driver: &Driver| {
        driver.cluster.partitions.values().filter(|it| it.target.is_some()).count()
    };
    assert_eq!(moving(&driver), 1);
    driver.end_moves();
    driver.pass(MINUTE);
    assert_eq!(moving(&driver), 1);
}

#[test]
fn new_limits_reach_running_operation() {
    let mut driver = cluster_to_drain();
    driver.holds_moves = true;
    let mut run = removal();
    run.parameters.limits.moves_per_broker = Some(1);
    let task = driver.task(ClientRequest::Run(run));
    driver.pass(MINUTE);
    let moving = |driver: &Driver| {
        driver.cluster.partitions.values().filter(|it| it.target.is_some()).count()
    };
    let key = ConfigKey::Broker(NodeId(1), FOLLOWER_RATE.to_owned());
    assert_eq!((moving(&driver), driver.cluster.configs.get(&key)), (1, None));

    let limit = |it| ClientRequest::Limit(it);
    let rate = |it| MoveLimits { throttle_bytes_per_second: Some(it), ..MoveLimits::default() };
    let response = driver.respond(limit(rate(1000)));
    assert_eq!(response, Ok(ClientResponse::Limited(Some(task.id))));
    driver.pass(MINUTE);
    assert_eq!(driver.cluster.configs[&key], "1000", "moves in progress are slowed down");
    driver.respond(limit(rate(2000))).unwrap();
    // Another process continues with the same limits.
    driver.restart(Settings::default());
    driver.pass(MINUTE);
    assert_eq!((moving(&driver), driver.cluster.configs[&key].as_str()), (1, "2000"));
    let more = MoveLimits { moves_per_broker: Some(5), ..MoveLimits::default() };
    driver.respond(limit(more)).unwrap();
    driver.pass(MINUTE);
    assert_eq!((moving(&driver), driver.cluster.configs[&key].as_str()), (2, "2000"));

    driver.end_moves();
    driver.pass(MINUTE);
    assert_eq!(driver.status(task.id).status, TaskStatus::Completed);
    assert!(driver.cluster.configs.is_empty(), "{:?}", driver.cluster.configs);
    assert_eq!(driver.respond(limit(more)), Ok(ClientResponse::Limited(None)));
}

#[test]
fn only_throttles_that_matter_are_observed() {
    let mut driver = cluster_to_drain();
    assert_eq!(driver.observed_entries, 0);
    driver.holds_moves = true;
    driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    assert_eq!(driver.observed_entries, 1, "without a limit there is only the cordon");
    driver.restart(Settings::default());
    let rate = MoveLimits { throttle_bytes_per_second: Some(1), ..MoveLimits::default() };
    driver.respond(ClientRequest::Limit(rate)).unwrap();
    driver.pass(MINUTE);
    // Two more for each of the four brokers that take part, and two for the topic.
    assert_eq!(driver.observed_entries, 11);
    driver.end_moves();
    driver.pass(2 * MINUTE);
    assert_eq!(driver.observed_entries, 0);
}

#[test]
fn parts_of_half_written_plan_are_deleted() {
    let mut driver = cluster_to_drain();
    let task = driver.task(ClientRequest::Propose(removal()));
    // The process died before it wrote the proposal.
    driver.log.retain(|(_, it)| !matches!(it, Record::Proposal(..)));
    driver.restart(Settings::default());
    let is_deleted = |driver: &Driver| {
        driver.log.iter().any(|(_, it)| *it == Record::Deleted(Key::Moves(task.id, 0)))
    };
    driver.pass(9 * MINUTE);
    assert!(!is_deleted(&driver), "another process may still be writing it");
    driver.pass(3 * MINUTE);
    assert!(is_deleted(&driver));
}

#[test]
fn own_throttles_are_removed_and_others_stay() {
    let mut driver = cluster_to_drain();
    let foreign = ConfigKey::Broker(NodeId(0), LEADER_RATE.to_owned());
    driver.cluster.configs.insert(foreign.clone(), "77".to_owned());
    let before = driver.cluster.configs.clone();
    driver.holds_moves = true;
    let mut run = removal();
    run.parameters.limits.throttle_bytes_per_second = Some(1000);
    let task = driver.task(ClientRequest::Run(run));
    driver.pass(MINUTE);
    assert_eq!(driver.cluster.configs[&foreign], "77");
    let key = ConfigKey::Broker(NodeId(1), FOLLOWER_RATE.to_owned());
    assert_eq!(driver.cluster.configs[&key], "1000");
    let key = ConfigKey::Topic("orders".to_owned(), FOLLOWER_REPLICAS.to_owned());
    assert_eq!(driver.cluster.configs[&key], "0:1,1:2");
    driver.end_moves();
    driver.pass(MINUTE);
    assert_eq!(driver.status(task.id).status, TaskStatus::Completed);
    assert_eq!(driver.cluster.configs, before);
}

#[test]
fn partitions_of_other_administrators_are_left_out_and_listed() {
    let mut driver = cluster_to_drain();
    driver.cluster.partitions.get_mut(&partition(1)).unwrap().target =
        Some(vec![NodeId(1), NodeId(0)]);
    let task = driver.task(ClientRequest::Propose(removal()));
    let notes = task.report.unwrap().summary.notes;
    assert!(notes[0].contains("orders-1"), "{notes:?}");
    driver.holds_moves = true;
    let task = driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    assert_eq!(driver.cluster.partitions[&partition(1)].target, Some(vec![NodeId(1), NodeId(0)]));
    assert_eq!(driver.status(task.id).status, TaskStatus::Executing);
    driver.end_moves();
    driver.pass(MINUTE);
    assert_eq!(driver.status(task.id).status, TaskStatus::Completed);
}

#[test]
fn refused_removal_ends_with_kafkas_reason() {
    let mut driver = cluster_to_drain();
    driver.refuses = Some("policy violation".to_owned());
    let task = driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    let TaskStatus::Failed { reason } = driver.status(task.id).status else { panic!("runs") };
    assert!(reason.contains("policy violation") && reason.contains("orders-0"), "{reason}");
}

#[test]
fn disconnected_client_changes_nothing() {
    let mut driver = cluster_to_drain();
    let before = driver.log.len();
    driver.disconnected.insert(RequestNumber(1));
    driver.request(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    assert_eq!(driver.log.len(), before);
    assert!(driver.sent.is_empty() && driver.responses.is_empty());
}

#[test]
fn unreadable_topic_delays_requests_and_loses_no_task() {
    let mut driver = cluster_to_drain();
    let known = driver.task(ClientRequest::Propose(removal()));
    driver.is_unreadable = true;
    assert_eq!(driver.status(known.id), known);
    let unknown = ClientRequest::Tasks(vec![TaskId(quorate_base::Uuid::ONE)]);
    let number = driver.request(unknown.clone());
    driver.pass(Duration::from_secs(5));
    assert!(!driver.responses.contains_key(&number), "it never guesses that a task is missing");
    driver.is_unreadable = false;
    driver.pass(Duration::from_secs(5));
    assert_eq!(driver.responses[&number], Ok(ClientResponse::Tasks(Vec::new())));
    driver.is_unreadable = true;
    let number = driver.request(unknown);
    driver.pass(MINUTE);
    assert!(matches!(driver.responses[&number], Err(Refused::Unavailable { .. })));
}

/// Plans are possible, but nothing can be executed, and a client learns why. That also holds during each new attempt.
#[test]
fn runs_are_refused_while_kafka_has_no_transactions() {
    let mut driver = cluster_to_drain();
    driver.log.clear();
    driver.process = Process::new(Settings::default(), 8);
    driver.coordinator = Coordinator::Missing;
    driver.pass(MINUTE);
    driver.coordinator = Coordinator::Silent;
    driver.pass(MINUTE);
    assert_eq!(driver.task(ClientRequest::Propose(removal())).status, TaskStatus::Completed);
    let number = driver.request(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    let why = "no coordinator".to_owned();
    assert_eq!(driver.responses[&number], Err(Refused::Unavailable { why }));
}

#[test]
fn old_tasks_are_deleted() {
    let mut driver = cluster_to_drain();
    let task = driver.task(ClientRequest::Run(removal()));
    driver.pass(23 * 60 * MINUTE);
    assert_eq!(driver.status(task.id).status, TaskStatus::Completed);
    driver.pass(2 * 60 * MINUTE);
    driver.task(ClientRequest::Propose(call(Request::Rebalance)));
    assert_eq!(
        driver.restrictions.removed,
        [NodeId(3)],
        "the broker is still there, so its removal counts"
    );
    driver.cluster.brokers.remove(&NodeId(3));
    driver.pass(26 * 60 * MINUTE);
    assert_eq!(
        driver.respond(ClientRequest::Tasks(Vec::new())),
        Ok(ClientResponse::Tasks(Vec::new()))
    );
}

#[test]
fn dead_target_broker_is_replaced_after_a_while() {
    let mut driver = cluster_to_drain();
    driver.holds_moves = true;
    let task = driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    driver.cluster.brokers.get_mut(&NodeId(2)).unwrap().is_alive = false;
    driver.pass(MINUTE);
    let target = |driver: &Driver| driver.cluster.partitions[&partition(1)].target.clone();
    assert_eq!(
        target(&driver),
        Some(vec![NodeId(1), NodeId(2)]),
        "a restart of the broker changes nothing"
    );
    driver.pass(5 * MINUTE);
    assert_eq!(target(&driver), Some(vec![NodeId(1), NodeId(0)]));
    driver.end_moves();
    driver.pass(MINUTE);
    assert_eq!(driver.status(task.id).status, TaskStatus::Completed);
}

/// A partition came to the removed broker after the plan, while one of the three others restarted.
#[test]
fn removal_waits_for_restarting_broker() {
    for returns in [true, false] {
        let mut driver = cluster_to_drain();
        driver.holds_moves = true;
        let task = driver.task(ClientRequest::Run(removal()));
        driver.pass(MINUTE);
        let late = TopicPartition { topic: "late".to_owned(), partition: 0 };
        let mut state = driver.cluster.partitions[&partition(1)].clone();
        state.replicas = [3, 0, 1].map(NodeId).to_vec();
        (state.target, state.in_sync) = (None, state.replicas.clone());
        driver.cluster.partitions.insert(late.clone(), state);
        driver.cluster.brokers.get_mut(&NodeId(2)).unwrap().is_alive = false;
        driver.end_moves();
        driver.pass(MINUTE);
        assert_eq!(driver.status(task.id).status, TaskStatus::Executing);
        driver.cluster.brokers.get_mut(&NodeId(2)).unwrap().is_alive = returns;
        driver.holds_moves = false;
        driver.pass(5 * MINUTE);
        let status = driver.status(task.id);
        if returns {
            assert_eq!(status.status, TaskStatus::Completed, "{status:?}");
            assert!(!driver.cluster.partitions[&late].replicas.contains(&NodeId(3)));
        } else {
            assert!(matches!(status.status, TaskStatus::Failed { .. }), "{status:?}");
        }
    }
}

#[test]
fn ending_owner_hands_over_at_once() {
    let mut driver = cluster_to_drain();
    driver.holds_moves = true;
    let task = driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    driver.step(Event::Stop);
    assert!(driver.has_exited);
    driver.end_moves();
    driver.restart(Settings::default());
    driver.pass(Duration::from_secs(8));
    assert_eq!(driver.status(task.id).status, TaskStatus::Completed);
}

#[test]
fn damaged_record_is_logged_and_skipped() {
    let mut driver = cluster_to_drain();
    let key = format!("operation/{}", TaskId(quorate_base::Uuid::ONE));
    driver.log.push((99, Record::decode(key.as_bytes(), Some(b"{\"version\":"))));
    driver.log.push((100, Record::decode(b"\xff\n?", Some(b"{}"))));
    let task = driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    assert_eq!(driver.status(task.id).status, TaskStatus::Completed);
    assert!(driver.lines.iter().any(|line| line.contains("offset 99") && line.contains(&key)));
    assert!(driver.lines.iter().any(|line| line.contains("offset 100")));
}

#[test]
fn unknown_fields_of_records_are_kept() {
    let text =
        r#"{"version":7,"next":[],"requested":[],"configs":[],"has_resigned":false,"new":{"a":1}}"#;
    let record = Record::decode(b"owner", Some(text.as_bytes()));
    let (key, value) = record.encode().unwrap();
    assert_eq!(key, "owner");
    let (read, written): (serde_json::Value, serde_json::Value) =
        (serde_json::from_str(text).unwrap(), serde_json::from_str(&value.unwrap()).unwrap());
    assert_eq!(read, written);
}

/// Kafka creates `__transaction_state` when it is first needed, maybe on a broker that is about to be removed.
#[test]
fn own_topics_leave_first_if_they_are_new() {
    let mut driver = cluster_to_drain();
    let new = TopicPartition { topic: "__transaction_state".to_owned(), partition: 0 };
    let like = driver.cluster.partitions[&partition(1)].clone();
    driver.cluster.partitions.insert(new.clone(), like);
    let task = driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    let moves = driver.sent.iter().filter_map(|it| match it {
        KafkaRequest::Move(it) => Some(&it.partition),
        _ => None,
    });
    assert_eq!(moves.collect::<Vec<_>>(), [&new, &partition(0), &partition(1)]);
    assert_eq!(driver.status(task.id).status, TaskStatus::Completed);
}

#[test]
fn busy_brokers_get_more_time_than_refusals() {
    let mut driver = cluster_to_drain();
    driver.is_busy = true;
    let task = driver.task(ClientRequest::Run(removal()));
    driver.pass(Duration::from_secs(20));
    assert_eq!(driver.status(task.id).status, TaskStatus::Executing);
    driver.is_busy = false;
    driver.pass(MINUTE);
    assert_eq!(driver.status(task.id).status, TaskStatus::Completed);

    let mut driver = cluster_to_drain();
    driver.is_busy = true;
    let task = driver.task(ClientRequest::Run(removal()));
    driver.pass(5 * MINUTE);
    let TaskStatus::Failed { reason } = driver.status(task.id).status else { panic!("it runs") };
    assert!(reason.contains("no connection in time"), "{reason}");
}

/// Without this repair, the stop could never be recorded.
#[test]
fn own_topic_is_repaired_while_a_stop_waits() {
    let mut driver = cluster_to_drain();
    driver.holds_moves = true;
    driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    let own = TopicPartition { topic: OPERATIONS_TOPIC.to_owned(), partition: 0 };
    let mut state = driver.cluster.partitions[&partition(2)].clone();
    state.replicas = vec![NodeId(0), NodeId(1)];
    (state.target, state.in_sync) = (None, vec![NodeId(0)]);
    driver.cluster.partitions.insert(own.clone(), state);
    driver.cluster.brokers.get_mut(&NodeId(1)).unwrap().is_alive = false;
    driver.pass(10 * MINUTE);
    driver.cluster.partitions.get_mut(&own).unwrap().target = None;
    driver.is_unwritable = true;
    driver.sent.clear();
    driver.request(ClientRequest::Stop);
    driver.pass(Duration::from_secs(20));
    let repairs = |it: &KafkaRequest| matches!(it, KafkaRequest::Move(it) if it.partition == own);
    assert!(driver.sent.iter().any(repairs), "{:?}", driver.sent);
}

/// A frozen broker blocks all writes to the internal topic.
#[test]
fn stop_cancels_moves_before_it_is_recorded() {
    for is_owner in [true, false] {
        let mut driver = cluster_to_drain();
        driver.holds_moves = true;
        let task = driver.task(ClientRequest::Run(removal()));
        driver.pass(MINUTE);
        let is_moving =
            |driver: &Driver| driver.cluster.partitions.values().any(|it| it.target.is_some());
        assert!(is_moving(&driver));
        if !is_owner {
            let end = driver.log.len() as Offset;
            driver.process = Process::for_clients(Settings::default(), 7);
            // Another replica may not have the owner's newest records yet.
            let mut records = driver.log.clone();
            records.retain(
                |(_, record)| !matches!(record, Record::Owner(it) if !it.requested.is_empty()),
            );
            let content = TopicContent { records, end };
            let waiter = Waiter::Client(RequestNumber(0));
            driver.step(Event::TopicRead { waiter, result: Ok(content), is_connected: false });
        }
        driver.is_unwritable = true;
        let number = driver.request(ClientRequest::Stop);
        driver.pass(Duration::from_secs(4));
        assert!(!is_moving(&driver), "owner: {is_owner}");
        driver.pass(Duration::from_secs(4));
        assert!(!is_moving(&driver), "it moves again");
        assert!(!driver.responses.contains_key(&number), "the stop is not recorded");

        driver.is_unwritable = false;
        driver.pass(Duration::from_secs(20));
        let stopping = Ok(ClientResponse::Stopping(Some(task.id)));
        assert_eq!(driver.responses.remove(&number), Some(stopping));
        if is_owner {
            assert!(!is_moving(&driver));
            let TaskStatus::Failed { reason } = driver.status(task.id).status else {
                panic!("not stopped")
            };
            assert!(reason.contains("0 are done, 2 were rolled back, and 0 had not"), "{reason}");
        }
    }
}

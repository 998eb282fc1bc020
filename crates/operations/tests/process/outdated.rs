//! The cluster changes between a plan and its approval, during an operation, or before a request is repeated.

use crate::driver::{Driver, call, partition};
use crate::{MINUTE, cluster_to_drain, removal};
use quorate_balancer::Request;
use quorate_base::NodeId;
use quorate_operations::*;

type Change = fn(&mut Driver);

/// Another administrator has completed a reassignment.
fn set_replicas(driver: &mut Driver, number: u32, replicas: &[i32]) {
    let it = driver.cluster.partitions.get_mut(&partition(number)).unwrap();
    (it.replicas, it.in_sync) = (NodeId::list(replicas), NodeId::list(replicas));
}

fn set_bytes(driver: &mut Driver, number: u32, bytes: u64) {
    driver.cluster.partitions.get_mut(&partition(number)).unwrap().bytes = bytes;
}

fn replicas(driver: &Driver, number: u32) -> Vec<i32> {
    NodeId::numbers(&driver.cluster.partitions[&partition(number)].replicas)
}

fn kill(driver: &mut Driver, broker: i32) {
    driver.cluster.brokers.get_mut(&NodeId(broker)).unwrap().is_alive = false;
}

fn run_another(driver: &mut Driver, request: Request) {
    driver.plan.clear();
    driver.task(ClientRequest::Run(call(request)));
    driver.pass(MINUTE);
}

/// Requests the removal again, after the planner has changed its mind.
fn plan_less(driver: &mut Driver, request: fn(Call) -> ClientRequest) {
    assert!(driver.plan.pop().is_some());
    let task = driver.task(request(removal()));
    assert!(task.is_plan && task.report.is_some());
    assert_eq!(task.moves.iter().map(|it| it.moves.len()).sum::<usize>(), driver.plan.len());
}

#[test]
fn preview_is_not_stored_and_replaces_no_proposal() {
    let mut driver = cluster_to_drain();
    let proposal = driver.task(ClientRequest::Propose(removal()));
    let tasks = driver.respond(ClientRequest::Tasks(Vec::new()));
    plan_less(&mut driver, ClientRequest::Preview);
    assert_eq!(driver.respond(ClientRequest::Tasks(Vec::new())), tasks);
    assert_eq!(driver.task(ClientRequest::Run(removal())).moves, proposal.moves);
}

#[test]
fn approval_counts_only_for_the_moves_that_its_client_has_seen() {
    for has_other_moves in [false, true] {
        let mut driver = cluster_to_drain();
        let seen_proposal = Some(driver.task(ClientRequest::Propose(removal())).id);
        driver.task(ClientRequest::Propose(removal()));
        if has_other_moves {
            plan_less(&mut driver, ClientRequest::Propose);
        }
        let response = driver.respond(ClientRequest::Run(Call { seen_proposal, ..removal() }));
        let refusal = response.err().map(|it| format!("{it:?}"));
        assert_eq!(
            refusal.map(|it| it.contains("has replaced it")),
            has_other_moves.then_some(true)
        );
    }
}

#[test]
fn client_can_forbid_another_plan() {
    let run = || ClientRequest::Run(Call { only_proposed: true, ..removal() });
    let mut driver = cluster_to_drain();
    assert!(matches!(driver.respond(run()), Err(Refused::Impossible { .. })));
    driver.task(ClientRequest::Propose(removal()));
    driver.cluster.cordoned.insert(NodeId(0));
    let why = "The proposal is out of date: broker 0 is cordoned now.".to_owned();
    assert_eq!(driver.respond(run()), Err(Refused::Impossible { why }));
    driver.cluster.cordoned.clear();
    let task = driver.task(run());
    driver.pass(MINUTE);
    set_replicas(&mut driver, 0, &[3, 0]);
    assert_eq!(driver.task(run()).id, task.id);
}

#[test]
fn approval_of_outdated_plan_runs_a_new_one() {
    let create_again: Change = |it| {
        it.cluster.partitions.values_mut().for_each(|it| it.topic_id = quorate_base::Uuid::ONE)
    };
    let changes: [(Change, Option<&str>); 10] = [
        (create_again, Some("topic orders was created again")),
        (|it| set_replicas(it, 0, &[0, 3, 2]), Some("orders-0 has other replicas now")),
        (|it| kill(it, 2), None),
        (|it| set_bytes(it, 1, 100), None),
        (|it| set_bytes(it, 1, 101), Some("broker 2 has no room")),
        (|it| _ = it.cluster.cordoned.insert(NodeId(0)), Some("broker 0 is cordoned now")),
        (|it| drop(it.cluster.brokers.remove(&NodeId(2))), Some("broker 2 would get replicas")),
        (|it| run_another(it, Request::DemoteBrokers(vec![NodeId(2)])), Some("has changed")),
        (|it| set_replicas(it, 2, &[0, 1, 2]), None),
        (|it| set_replicas(it, 0, &[3, 0]), None),
    ];
    for (change, why) in changes {
        let mut driver = cluster_to_drain();
        driver.room_bytes = Some(100);
        let proposal = driver.task(ClientRequest::Propose(removal()));
        change(&mut driver);
        driver.plan = vec![(partition(1), vec![NodeId(1), NodeId(0)])];
        let task = driver.task(ClientRequest::Run(removal()));
        let notes = task.report.unwrap().summary.notes.join(" ");
        assert_eq!(task.moves == proposal.moves, why.is_none(), "{why:?}");
        assert_eq!(notes.contains("no longer valid"), why.is_some(), "{notes}");
        assert!(notes.contains(why.unwrap_or_default()), "{notes}");
    }
}

/// The first change comes before the plan, and the second one before its approval.
#[test]
fn approval_looks_at_what_the_plan_does_not_move() {
    let resize = || Request::ChangeReplication(vec![("orders".to_owned(), 2)]);
    let start: Change = |it| it.cluster.brokers.entry(NodeId(3)).or_default().is_alive = true;
    let cases: [(Request, Change, Change, bool); 8] = [
        (resize(), |_| {}, |it| set_replicas(it, 2, &[0]), true),
        (resize(), |it| set_replicas(it, 2, &[0]), |_| {}, false),
        (Request::FixOffline, |it| it.plan.clear(), |it| kill(it, 1), true),
        (Request::FixOffline, |it| kill(it, 3), start, true),
        (Request::RemoveBrokers(vec![NodeId(3)]), |it| kill(it, 3), start, false),
        (Request::Rebalance, |it| drop(it.cluster.brokers.remove(&NodeId(3))), start, true),
        (Request::Rebalance, |_| {}, |it| kill(it, 3), false),
        (
            Request::DemoteBrokers(vec![NodeId(1)]),
            |_| {},
            |it| it.cluster.partitions.get_mut(&partition(2)).unwrap().leader = Some(NodeId(1)),
            true,
        ),
    ];
    for (number, (request, before, after, is_new)) in cases.into_iter().enumerate() {
        let mut driver = cluster_to_drain();
        before(&mut driver);
        driver.task(ClientRequest::Propose(call(request.clone())));
        after(&mut driver);
        let task = driver.task(ClientRequest::Run(call(request)));
        let notes = task.report.unwrap().summary.notes.join(" ");
        assert_eq!(notes.contains("no longer valid"), is_new, "case {number}: {notes}");
    }
}

/// A new plan for offline replicas would empty every broker that is not running.
#[test]
fn outdated_plan_is_not_replaced_while_a_broker_restarts() {
    for returns in [true, false] {
        let mut driver = cluster_to_drain();
        driver.task(ClientRequest::Propose(call(Request::FixOffline)));
        set_replicas(&mut driver, 0, &[0, 3, 2]);
        kill(&mut driver, 1);
        let number = driver.request(ClientRequest::Run(call(Request::FixOffline)));
        driver.pass(MINUTE / 6);
        assert!(driver.responses.is_empty() && driver.sent.is_empty());
        driver.cluster.brokers.get_mut(&NodeId(1)).unwrap().is_alive = returns;
        driver.pass(MINUTE);
        match &driver.responses[&number] {
            Err(Refused::Unavailable { why }) => assert!(!returns && why.contains("broker 1")),
            other => assert!(returns && other.is_ok(), "{other:?}"),
        }
        assert_eq!(driver.sent.is_empty(), !returns);
    }
}

/// The other administrator's reassignment ends between two observations, while the partition waits for its turn.
#[test]
fn running_operation_keeps_replicas_that_others_added() {
    for is_removal in [false, true] {
        let mut driver = cluster_to_drain();
        driver.holds_moves = true;
        let mut run = if is_removal { removal() } else { call(Request::Rebalance) };
        run.parameters.limits.moves_per_broker = Some(1);
        let task = driver.task(ClientRequest::Run(run));
        driver.pass(MINUTE);
        set_replicas(&mut driver, 1, &[1, 3, 2]);
        driver.end_moves();
        driver.holds_moves = false;
        driver.pass(MINUTE);
        assert_eq!(driver.status(task.id).status, TaskStatus::Completed);
        assert_eq!(replicas(&driver, 1), if is_removal { [1, 2, 0] } else { [1, 3, 2] });
    }
}

#[test]
fn repeated_request_runs_again_if_its_result_is_gone() {
    let remove = || Request::RemoveBrokers(vec![NodeId(3)]);
    let cases: [(Request, Change, bool); 10] = [
        (remove(), |it| run_another(it, Request::Rebalance), true),
        (remove(), |it| run_another(it, Request::AddBrokers(vec![NodeId(3)])), false),
        (remove(), |it| set_replicas(it, 2, &[0, 3]), false),
        (Request::Rebalance, |_| {}, true),
        (Request::Rebalance, |it| run_another(it, Request::FixOffline), false),
        (Request::Rebalance, |it| set_replicas(it, 0, &[0, 2]), false),
        (
            Request::Rebalance,
            |it| drop(it.cluster.brokers.insert(NodeId(4), ObservedBroker::default())),
            false,
        ),
        (Request::FixOffline, |it| kill(it, 3), true),
        (Request::FixOffline, |it| kill(it, 1), false),
        (
            Request::ChangeReplication(vec![("orders".to_owned(), 2)]),
            |it| set_replicas(it, 2, &[0]),
            false,
        ),
    ];
    for (number, (request, change, is_same)) in cases.into_iter().enumerate() {
        let mut driver = cluster_to_drain();
        let first = driver.task(ClientRequest::Run(call(request.clone())));
        driver.pass(MINUTE);
        change(&mut driver);
        let again = driver.task(ClientRequest::Run(call(request)));
        assert_eq!(again.id == first.id, is_same, "case {number}");
        assert_eq!(again.status == TaskStatus::Completed, is_same, "case {number}");
    }
}

/// The plan of the test driver ignores the restrictions, like one that a slow process approves late.
#[test]
fn removed_broker_gets_no_replica_of_any_plan() {
    let mut driver = cluster_to_drain();
    driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    driver.plan = vec![(partition(2), vec![NodeId(0), NodeId(3)])];
    let task = driver.task(ClientRequest::Run(call(Request::Rebalance)));
    driver.pass(MINUTE);
    assert_eq!(driver.status(task.id).status, TaskStatus::Completed);
    assert!(!replicas(&driver, 2).contains(&3));
}

/// Strimzi's operator does that for `refresh`, and for each change of a resource. It may approve the plan at once.
#[test]
fn plan_right_after_a_stop_is_executed() {
    for next in [removal(), call(Request::Rebalance)] {
        let mut driver = cluster_to_drain();
        driver.holds_moves = true;
        let stopped = driver.task(ClientRequest::Run(removal()));
        driver.pass(MINUTE);
        driver.respond(ClientRequest::Stop).unwrap();
        let number = driver.request(ClientRequest::Propose(next.clone()));
        assert!(driver.responses.is_empty(), "the old moves go on");
        driver.pass(MINUTE / 6);
        let Ok(ClientResponse::Task(proposal)) = driver.responses[&number].clone() else {
            panic!("{:?}", driver.responses)
        };
        let task = driver.task(ClientRequest::Run(next));
        assert_ne!(task.id, stopped.id);
        assert_eq!((task.status, task.report), (TaskStatus::Executing, proposal.report));
    }
}

#[test]
fn plan_from_before_a_stop_does_not_get_the_stopped_task() {
    let mut driver = cluster_to_drain();
    driver.holds_moves = true;
    driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    driver.task(ClientRequest::Propose(removal()));
    driver.respond(ClientRequest::Stop).unwrap();
    let number = driver.request(ClientRequest::Run(removal()));
    driver.pass(MINUTE / 6);
    let response = &driver.responses[&number];
    let runs =
        matches!(response, Ok(ClientResponse::Task(it)) if it.status == TaskStatus::Executing);
    assert!(runs, "{response:?}");
}

#[test]
fn plans_are_made_although_no_owner_executes_a_stop() {
    let mut driver = cluster_to_drain();
    driver.holds_moves = true;
    driver.task(ClientRequest::Run(removal()));
    driver.pass(MINUTE);
    driver.process = Process::for_clients(Settings::default(), 7);
    driver.respond(ClientRequest::Stop).unwrap();
    let number = driver.request(ClientRequest::Propose(removal()));
    driver.pass(MINUTE);
    assert!(driver.responses[&number].is_ok(), "{:?}", driver.responses);
}

/// The notes of a task that is approved after this change.
fn notes_after(mut driver: Driver, request: Request, change: Change) -> String {
    driver.task(ClientRequest::Propose(call(request.clone())));
    change(&mut driver);
    driver.task(ClientRequest::Run(call(request))).report.unwrap().summary.notes.join(" ")
}

#[test]
fn failed_disk_needs_a_new_plan_for_offline_replicas() {
    let mut driver = cluster_to_drain();
    driver.plan.clear();
    let notes = notes_after(driver, Request::FixOffline, |it| it.fail_disk(3, "/z"));
    assert!(notes.contains("more partitions need a change"), "{notes}");
}

#[test]
fn lagging_successor_needs_a_new_plan_for_a_demotion() {
    let mut driver = cluster_to_drain();
    set_replicas(&mut driver, 0, &[0, 1, 2]);
    driver.plan = vec![(partition(0), NodeId::list(&[2, 1, 0]))];
    let lags: Change =
        |it| it.cluster.partitions.get_mut(&partition(0)).unwrap().in_sync.truncate(2);
    let notes = notes_after(driver, Request::DemoteBrokers(vec![NodeId(0)]), lags);
    assert!(notes.contains("broker 2 should lead"), "{notes}");
}

#[test]
fn other_excluded_topics_need_a_new_plan() {
    let exclude: Change = |it| {
        it.restart(Settings { excluded_topics: Some("pay".to_owned()), ..Settings::default() })
    };
    let notes = notes_after(cluster_to_drain(), Request::Rebalance, exclude);
    assert!(notes.contains("partition.movement has changed"), "{notes}");
    let mut driver = cluster_to_drain();
    exclude(&mut driver);
    assert_eq!(notes_after(driver, Request::Rebalance, exclude), "");
}

#[test]
fn owner_protects_its_excluded_topics_from_the_plan_of_a_command() {
    for (excluded, moves) in [("ord.*", false), ("ord", true)] {
        let mut driver = cluster_to_drain();
        let task = driver.task(ClientRequest::Run(call(Request::Rebalance))).id;
        driver.restart(Settings {
            excluded_topics: Some(excluded.to_owned()),
            ..Settings::default()
        });
        driver.pass(MINUTE);
        let status = driver.status(task).status;
        assert_eq!(format!("{status:?}").contains("changes topic orders"), !moves, "{status:?}");
        assert_eq!(driver.sent.is_empty(), !moves);
    }
}

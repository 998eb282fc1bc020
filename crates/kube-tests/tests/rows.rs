//! The interleavings that involve processes, with real ones. The numbers are those of the rows in `docs/conformance/operator.md`.

use quorate_client::NewTopic;
use quorate_interop::{Signal, TestResult, WorkDir, ensure};
use quorate_kube_tests::{
    ApiFault, ApiProxy, BALANCER, BALLAST, Credentials, DRAIN, Kind, Moment, OperatedCluster,
    Rebalancing, THROTTLE, conditions, labelled, log_of, small_moves, start_operator,
};
use serde_json::{Value, json};

const PAUSE: &str = "strimzi.io/pause-reconciliation";
const NEW_POD: &str = "my-brokers-6";
/// A topic with a replica on broker 6.
const PINNED: &str = "pinned";
/// A topic that another administrator moves.
const FOREIGN: &str = "foreign";

fn rows_12_15_impossible_rebalances_move_nothing(my: &mut Rebalancing) -> TestResult<()> {
    let objects = my.test.objects.clone();
    for (broker, reason) in [(14, "UnknownBrokers"), (2, "ReplicationFactorUnreachable")] {
        let name = format!("remove-{broker}");
        objects.rebalance(&name, json!({ "mode": "remove-brokers", "brokers": [broker] }))?;
        my.says(&name, &format!("NotReady {reason}"))?;
        objects.delete(Kind::KafkaRebalance, &name)?;
    }
    my.kafka.is_clean()
}

fn row_13_rebalance_waits_for_new_broker(my: &mut Rebalancing) -> TestResult<Value> {
    my.test.kubelet.stall(NEW_POD);
    my.test.objects.set_replicas("brokers", 4)?;
    my.test.await_condition(Kind::Kafka, "my", "Brokers [6] do not work")?;
    let spec = json!({
        "mode": "add-brokers",
        "brokers": [6],
        "replicationThrottle": THROTTLE,
        "excludedTopics": "orders|pinned|__.*",
    });
    my.test.objects.rebalance("fill", spec)?;
    my.says("fill", "PendingProposal WaitingForBroker")?;
    my.test.kubelet.resume(NEW_POD);
    my.await_moves("fill", BALLAST)
}

fn rows_27_32_34_second_rebalance_waits_and_stops_alone(
    my: &mut Rebalancing,
    task: &Value,
) -> TestResult<()> {
    my.test.objects.rebalance("second", json!({}))?;
    my.says("second", "PendingProposal QueuedBehind")?;
    my.command("second", "stop")?;
    my.says("second", "Stopped StoppedByUser")?;
    my.continues("fill", task)
}

fn rows_6_7_balancer_is_absent_for_a_while(my: &mut Rebalancing, task: &Value) -> TestResult<()> {
    my.test.crash(BALANCER)?;
    my.says("fill", "Rebalancing BalancerUnavailable")?;
    my.test.await_condition(Kind::Kafka, "my", "Warning BalancerUnavailable")?;
    my.kafka.is_moving(BALLAST)?;
    my.test.kubelet.resume(BALANCER);
    my.continues("fill", task)
}

fn row_5_frozen_operator_is_refused(
    my: &mut Rebalancing,
    proxy: &ApiProxy,
    task: &Value,
) -> TestResult<()> {
    let objects = my.test.objects.clone();
    let epoch = objects.queue("my")?["epoch"].as_u64().unwrap_or_default();
    my.test.operator.signal(Signal::STOP)?;
    let standby = start_operator(&my.test.server, "standby")?;
    let mut frozen = std::mem::replace(&mut my.test.operator, standby);
    my.await_look()?;
    my.continues("fill", task)?;
    let lease = objects.get(Kind::Lease, "quorate-operator")?["spec"].take();
    ensure!(lease["holderIdentity"] == "standby", "{lease}");

    // The first operator's stop arrives at a restarted balancer, before the new operator has said anything to that one.
    proxy.hold(Moment::Before, |it| it.path.ends_with("-quorate-queue"));
    my.test.until("the new operator is held", || {
        ensure!(proxy.is_held(), "it is not");
        Ok(())
    })?;
    my.test.crash(BALANCER)?;
    my.test.kubelet.resume(BALANCER);
    let fence = (epoch << 32) | u64::from(u32::MAX);
    let stop = format!("POST stop_proposal_execution?json=true&operator_epoch={fence}");
    let (status, body) = my.test.wait("the balancer responds", |pods| {
        Credentials::of_operator(&objects)?.ask_balancer(&pods.address(BALANCER), &stop)
    })?;
    ensure!(status == 403 && body.contains("is older than"), "{status}: {body}");
    proxy.release();

    let written = log_of(&frozen).len();
    frozen.signal(Signal::CONT)?;
    my.test.until("the first operator waits", || {
        let log = log_of(&frozen);
        ensure!(log[written..].contains("another process holds the lease"), "it does not");
        Ok(())
    })?;
    my.continues("fill", task)
}

fn row_10_quorum_is_lost(my: &mut Rebalancing, task: &Value) -> TestResult<()> {
    let pods = ["my-controllers-3", "my-controllers-4"];
    pods.iter().try_for_each(|it| my.test.crash(it))?;
    my.says("fill", "Rebalancing WaitingForQuorum")?;
    pods.iter().for_each(|it| my.test.kubelet.resume(it));
    my.continues("fill", task)
}

fn rows_8_11_25_destination_dies_and_loses_its_pod(
    my: &mut Rebalancing,
    task: &Value,
) -> TestResult<()> {
    my.test.crash(NEW_POD)?;
    my.says("fill", "Rebalancing WaitingForBroker: Brokers [6] are down")?;
    my.test.await_condition(Kind::Kafka, "my", "NotReady")?;
    my.test.objects.delete(Kind::Pod, NEW_POD)?;
    my.test.kubelet.resume(NEW_POD);
    my.continues("fill", task)
}

fn rows_42_43_pauses_keep_the_task(my: &mut Rebalancing, task: &Value) -> TestResult<()> {
    for (kind, name) in [(Kind::KafkaRebalance, "fill"), (Kind::Kafka, "my")] {
        my.test.objects.annotate(kind, name, PAUSE, Some("true"))?;
        my.says("fill", "PausedByUser")?;
        my.test.objects.annotate(kind, name, PAUSE, None)?;
        my.continues("fill", task)?;
    }
    Ok(())
}

/// The new queue counts its turns from 0, which the balancer refuses until the operator has a new epoch.
fn row_3_queue_is_lost(my: &mut Rebalancing, task: &Value) -> TestResult<()> {
    let objects = my.test.objects.clone();
    let epoch = objects.queue("my")?["epoch"].as_u64();
    objects.delete(Kind::ConfigMap, "my-quorate-queue")?;
    my.test.until("there is a new queue", || {
        let queue = objects.queue("my")?;
        ensure!(queue["epoch"].as_u64() > epoch, "{queue}");
        Ok(())
    })?;
    my.await_look()?;
    my.continues("fill", task)
}

fn rows_33_35_stop_and_refresh(my: &mut Rebalancing, task: &Value) -> TestResult<()> {
    my.command("fill", "refresh")?;
    let objects = my.test.objects.clone();
    my.test.until("the old task has ended", || {
        let status = &objects.get(Kind::KafkaRebalance, "fill")?["status"];
        ensure!(status["sessionId"] != *task, "{status}");
        Ok(())
    })?;
    my.await_moves("fill", BALLAST)?;
    my.command("fill", "stop")?;
    my.says("fill", "Stopped StoppedByUser")?;
    ensure!(my.kafka.moving()?.is_empty(), "it is Stopped, and replicas move");
    my.test.until("no throttle is left", || my.kafka.is_clean())
}

/// Somebody moves a partition of the proposal. Only the balancer can notice that.
fn row_36_stale_proposal_is_not_executed(my: &mut Rebalancing) -> TestResult<()> {
    let objects = my.test.objects.clone();
    my.kafka.create_filled(PINNED, &[&[0, 1, 6]], 4)?;
    let spec = json!({ "mode": "remove-brokers", "brokers": [6] });
    objects.apply(Kind::KafkaRebalance, labelled("stale", "my", spec))?;
    let first = my.says("stale", "AwaitingApproval")?;
    my.kafka.admin()?.reassign(&[((PINNED.to_owned(), 0), Some(vec![0, 2, 6]))].into())?;
    my.test.until("it has moved", || my.kafka.is_clean().and(my.kafka.are_in_sync()))?;
    my.command("stale", "approve")?;
    my.test.until("there is another proposal", || {
        let status = &objects.get(Kind::KafkaRebalance, "stale")?["status"];
        let is_proposed = conditions(status).contains("AwaitingApproval");
        ensure!(is_proposed && status["sessionId"] != first, "{status}");
        Ok(())
    })?;
    my.kafka.is_clean()?;
    ensure!(my.kafka.partitions_on(6)?.contains(&format!("{PINNED}-0")), "it was moved");
    objects.delete(Kind::KafkaRebalance, "stale")
}

fn rows_16_21_26_scale_down_stops_the_filling_and_waits(my: &mut Rebalancing) -> TestResult<()> {
    my.command("fill", "refresh")?;
    my.await_moves("fill", BALLAST)?;
    my.test.objects.set_replicas("brokers", 3)?;
    my.says("fill", "Stopped SupersededByScaleDown")?;
    my.test.objects.delete(Kind::KafkaRebalance, "fill")?;
    my.pool_says("spec: {mode: remove-brokers, brokers: [6]}")?;
    my.test.until("only the cordon is left", || {
        let left = my.kafka.restrictions()?;
        ensure!(left == ["6 cordoned.log.dirs=*"], "{left:?} are");
        Ok(())
    })?;
    my.kafka.admin()?.create_topic(NewTopic::new("late", 4, 3))?;
    let held = my.test.until("clients see the new topic", || {
        ensure!(my.kafka.partitions()?.contains_key("late-3"), "they do not");
        my.kafka.partitions_on(6)
    })?;
    ensure!(held.iter().all(|it| !it.starts_with("late")), "the cordoned broker has {held:?}");
    my.test.objects.has_pod(NEW_POD)
}

fn row_40_deleted_rebalance_stops_its_moves(my: &mut Rebalancing) -> TestResult<()> {
    let spec = json!({ "mode": "remove-brokers", "brokers": [6], "replicationThrottle": THROTTLE });
    my.test.objects.rebalance("drain", spec)?;
    my.await_moves("drain", PINNED)?;
    my.test.objects.delete(Kind::KafkaRebalance, "drain")?;
    my.test.until("nothing moves", || {
        let moving = my.kafka.moving()?;
        ensure!(moving.is_empty(), "{moving:?} do");
        Ok(())
    })
}

fn rows_17_18_49_55_own_drain_is_cancelled(my: &mut Rebalancing) -> TestResult<()> {
    let objects = my.test.objects.clone();
    let set = |drains: Value| {
        let spec = json!({ "cruiseControl": { "autoRebalance": drains } });
        objects.merge(Kind::Kafka, "my", json!({ "spec": spec }))
    };
    set(json!([{ "mode": "remove-brokers", "template": { "name": "slow" } }]))?;
    my.pool_says("TemplateNotFound")?;
    objects.template("slow", json!({ "replicationThrottle": THROTTLE }))?;
    my.await_moves(DRAIN, PINNED)?;
    objects.set_replicas("brokers", 4)?;
    my.test.until("the drain, its throttles and the cordon are gone", || {
        ensure!(objects.get(Kind::KafkaRebalance, DRAIN)?.is_null(), "the drain is not");
        my.kafka.is_clean()
    })?;
    ensure!(my.kafka.partitions_on(6)?.contains(&format!("{PINNED}-0")), "it was moved");
    set(Value::Null)
}

/// The balancer would cancel a move that equals one of its own cancelled ones. So the topic is new.
fn row_31_foreign_reassignment_is_left_alone(my: &mut Rebalancing) -> TestResult<()> {
    let (objects, partition) = (my.test.objects.clone(), (FOREIGN.to_owned(), 0));
    my.kafka.create_filled(FOREIGN, &[&[0, 1, 2]], 2)?;
    my.kafka.throttle(FOREIGN, 6, Some(THROTTLE))?;
    my.test.until("the throttle is known", || {
        ensure!(my.kafka.restrictions()?.len() == 2, "it is not");
        Ok(())
    })?;
    my.kafka.admin()?.reassign(&[(partition.clone(), Some(vec![0, 1, 6]))].into())?;
    objects.rebalance("polite", json!({}))?;
    my.says("polite", "reassignments that somebody else has begun: foreign-0")?;
    my.kafka.is_moving(FOREIGN)?;
    my.kafka.throttle(FOREIGN, 6, None)?;
    my.says("polite", "Ready Completed")?;
    my.test.until("nothing is left", || my.kafka.is_clean())
}

fn rows_9_44_dead_broker_stays_unless_the_check_is_skipped(my: &mut Rebalancing) -> TestResult<()> {
    let objects = my.test.objects.clone();
    my.test.until("broker 6 takes a topic", || my.kafka.create_filled("alone", &[&[6]], 0))?;
    my.test.crash(NEW_POD)?;
    objects.set_replicas("brokers", 3)?;
    my.pool_says("OfflinePartitions: Partition alone-0 has no leader")?;
    my.await_look()?;
    objects.has_pod(NEW_POD)?;
    objects.annotate(Kind::Kafka, "my", "strimzi.io/skip-broker-scaledown-check", Some("true"))?;
    my.pool_says("BrokersNotEmpty: Brokers [6] are deleted with")?;
    my.test.until("the pod is deleted", || {
        ensure!(objects.has_pod(NEW_POD).is_err(), "it is not");
        Ok(())
    })?;
    my.test.kubelet.resume(NEW_POD);
    my.test.scale("brokers", &[0, 1, 2])
}

/// All of it happens while the Kubernetes API fails now and then, which is row 50.
#[test]
fn rebalances_and_scale_downs_survive_real_failures() -> TestResult<()> {
    use ApiFault::*;
    let mut work = WorkDir::new("rows")?;
    let spec = json!({ "kafka": { "config": small_moves() }, "cruiseControl": {} });
    let mut test = OperatedCluster::start(work.path(), spec, true)?;
    let (proxy, kafka) = (test.proxy()?, test.clients(&[0, 1, 2]));
    let replicas: [&[i32]; 3] = [&[0, 1, 2], &[1, 2, 0], &[2, 0, 1]];
    kafka.create_filled(BALLAST, &replicas, 4)?;
    let traffic = kafka.start_traffic(&replicas[..1])?;
    let faults = [LostResponse, LateWrite, Conflict, TooManyRequests, InternalError];
    let mut faults = faults.map(|it| (it, 15)).to_vec();
    faults.extend([(BrokenWatch, 3), (ExpiredWatch, 3)]);
    proxy.inject(1, 12, &faults);

    let mut cluster = Rebalancing { test, kafka };
    let my = &mut cluster;
    rows_12_15_impossible_rebalances_move_nothing(my)?;
    let task = row_13_rebalance_waits_for_new_broker(my)?;
    rows_27_32_34_second_rebalance_waits_and_stops_alone(my, &task)?;
    rows_6_7_balancer_is_absent_for_a_while(my, &task)?;
    row_5_frozen_operator_is_refused(my, &proxy, &task)?;
    row_10_quorum_is_lost(my, &task)?;
    rows_8_11_25_destination_dies_and_loses_its_pod(my, &task)?;
    rows_42_43_pauses_keep_the_task(my, &task)?;
    row_3_queue_is_lost(my, &task)?;
    rows_33_35_stop_and_refresh(my, &task)?;
    row_36_stale_proposal_is_not_executed(my)?;
    rows_16_21_26_scale_down_stops_the_filling_and_waits(my)?;
    row_40_deleted_rebalance_stops_its_moves(my)?;
    rows_17_18_49_55_own_drain_is_cancelled(my)?;
    row_31_foreign_reassignment_is_left_alone(my)?;
    rows_9_44_dead_broker_stays_unless_the_check_is_skipped(my)?;
    my.kafka.end_traffic(traffic)?;
    let injected = proxy.injected();
    println!("injected: {injected:?}");
    ensure!(injected.len() == faults.len(), "some faults have not happened");
    drop((cluster, proxy));
    work.succeeded();
    Ok(())
}

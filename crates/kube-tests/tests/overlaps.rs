//! Changes that overlap a rebalance or a scale-down, with real processes. The numbers are those of the rows in
//! `docs/conformance/operator.md`.
//!
//! The pool `brokers` has the brokers 0, 1 and 2, and the pool `other` gets broker 4. Node 3 is the controller. Only the balancer's
//! own topics have more than two replicas, so two brokers can leave at once.

use quorate_interop::{Failure, TestResult, WorkDir, ensure};
use quorate_kube_tests::{
    BALANCER, BALLAST, Credentials, DRAIN, Kind, Objects, OperatedCluster, Rebalancing, THROTTLE,
    conditions, labelled, log_of, small_moves,
};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const FULL: &str = "full";
const FILL: &str = "my-auto-rebalancing-add-brokers";
const QUEUE: &str = "my-quorate-queue";
const LEASE: &str = "quorate-operator";
/// A topic that gets a second replica.
const SMALL: &str = "small";
/// A topic on the brokers 1 and 2 that takes long to move.
const PINNED: &str = "pinned";
/// A topic that broker 2 lacks, until a full rebalance moves it there.
const LATE: &str = "late";
const LONG_AGO: &str = "1971-01-01T00:00:00.000000Z";
const FAR_AHEAD: &str = "2200-01-01T00:00:00.000000Z";

/// Strimzi 1.2.0's definition lacks `spec.nodes` and `spec.config`.
fn install_definition_of_the_chart(objects: &Objects) -> TestResult<()> {
    let path =
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/kafkarebalances.kafka.strimzi.io";
    let text =
        include_str!("../../../deploy/helm/quorate-operator/definitions/kafkarebalance.yaml");
    objects.apply_text(path, text.into())
}

/// `spec.config` of a rebalance that lasts until [`hurry`].
fn slow(excluded_topics: &str) -> Value {
    json!({ "replication_throttle": THROTTLE.to_string(), "excluded_topics": excluded_topics })
}

/// Waits until the balancer accepts a request, and its response has this text.
fn balancer_says(my: &mut Rebalancing, request: &str, text: &str) -> TestResult<()> {
    let objects = my.test.objects.clone();
    my.test.wait(&format!("the balancer responds to {request} with {text:?}"), |pods| {
        let credentials = Credentials::of_operator(&objects)?;
        let (status, body) = credentials.ask_balancer(&pods.address(BALANCER), request)?;
        ensure!(status == 200 && body.contains(text), "{status}: {body}");
        Ok(())
    })
}

/// Lets the running rebalance finish.
fn hurry(my: &mut Rebalancing) -> TestResult<()> {
    balancer_says(my, "POST admin?json=true&replication_throttle=1000000000", "")
}

/// The balancer executes this task, and the operator still knows it as that of [`FULL`].
fn full_continues(my: &mut Rebalancing, task: &Value) -> TestResult<()> {
    balancer_says(my, "GET state?json=true&substates=executor", &task.to_string())?;
    my.await_look()?;
    my.continues(FULL, task)
}

fn command_of(objects: &Objects, rebalance: &str) -> TestResult<Value> {
    let mut object = objects.get(Kind::KafkaRebalance, rebalance)?;
    Ok(object["metadata"]["annotations"]["strimzi.io/rebalance"].take())
}

fn store_queue(objects: &Objects, queue: &Value) -> TestResult<()> {
    objects.merge(Kind::ConfigMap, QUEUE, json!({ "data": { "queue": queue.to_string() } }))
}

fn await_event(my: &mut Rebalancing, name: &str, reason: &str) -> TestResult<()> {
    let objects = my.test.objects.clone();
    my.test.until(&format!("{name} has the event {reason}"), || {
        ensure!(objects.has_event(name, reason)?, "it has not");
        Ok(())
    })
}

/// Waits until a rebalance runs with its present spec, and the balancer empties exactly these brokers for it. Returns its task.
fn await_emptying(my: &mut Rebalancing, rebalance: &str, ids: &[i32]) -> TestResult<Value> {
    let objects = my.test.objects.clone();
    let task = my.test.until(&format!("{rebalance} runs"), || {
        let mut object = objects.get(Kind::KafkaRebalance, rebalance)?;
        let status = object["status"].take();
        let is_current = status["observedGeneration"] == object["metadata"]["generation"];
        ensure!(is_current && conditions(&status).contains("MovingReplicas"), "{status}");
        ensure!(!my.kafka.moving()?.is_empty(), "nothing moves");
        status["sessionId"].as_str().map(str::to_owned).ok_or(Failure::new("it has no task"))
    })?;
    let ids = Vec::from_iter(ids.iter().map(i32::to_string)).join(",");
    let request = format!("GET user_tasks?json=true&user_task_ids={task}");
    balancer_says(my, &request, &format!("remove_broker?brokerid={ids}&"))?;
    Ok(json!(task))
}

/// Waits until Kafka has exactly these brokers, and nothing is left of any move or scale-down.
fn await_brokers(my: &mut Rebalancing, ids: &[i32]) -> TestResult<()> {
    my.test.until(&format!("only the brokers {ids:?} are left"), || {
        let brokers = my.kafka.registered()?;
        ensure!(brokers.keys().eq(ids), "{brokers:?} are");
        my.kafka.is_clean()
    })
}

/// Waits until the operator's drain empties these brokers, and only they are cordoned. Returns its task.
fn await_drain(my: &mut Rebalancing, ids: &[i32]) -> TestResult<Value> {
    let objects = my.test.objects.clone();
    my.test.until(&format!("the drain is for the brokers {ids:?}"), || {
        let drain = objects.get(Kind::KafkaRebalance, DRAIN)?;
        ensure!(drain["spec"]["brokers"] == json!(ids), "{drain}");
        for id in [0, 1, 2] {
            ensure!(my.kafka.is_cordoned(id)? == ids.contains(&id), "broker {id} is not right");
        }
        Ok(())
    })?;
    await_emptying(my, DRAIN, ids)
}

/// What the JVM of a pod says about its flags and properties.
fn java_options(my: &mut Rebalancing, pod: &str) -> TestResult<String> {
    let process = my.test.kubelet.runner.process(pod);
    let pid = process.ok_or_else(|| Failure(format!("{pod} has no process")))?.pid();
    my.test.server.run(&format!("jcmd {pid} VM.flags; jcmd {pid} VM.system_properties"))
}

fn brokers_have_the_options_of_the_cluster(my: &mut Rebalancing) -> TestResult<()> {
    let options = java_options(my, "my-brokers-0")?;
    let heap = [format!("InitialHeapSize={}", 64 << 20), format!("MaxHeapSize={}", 240 << 20)];
    let others = ["-XX:MaxTenuringThreshold=7", "-XX:+ExitOnOutOfMemoryError", "owner=cluster"];
    for option in heap.iter().map(String::as_str).chain(others) {
        ensure!(options.contains(option), "{option} is not among {options}");
    }
    let log = my.test.kubelet.runner.process("my-brokers-0").map(|it| log_of(it));
    ensure!(log.is_some_and(|it| it.contains("Heap Max Capacity: 240M")), "no GC log is written");
    Ok(())
}

fn row_48_sessions_of_cruise_control_are_no_guess(my: &mut Rebalancing) -> TestResult<()> {
    let drain = |id: i32| json!({ "mode": "remove-brokers", "brokers": [id] });
    let full = json!({ "replicationThrottle": 50_000_000, "config": slow("orders|small|__.*") });
    let cases = [
        // Strimzi has deleted this broker already.
        ("emptied", drain(7), "Ready Completed"),
        ("unfinished", drain(1), "NotReady BalancerChanged"),
        (FULL, full, "NotReady BalancerChanged"),
    ];
    my.test.restart_operator(|objects| {
        for (number, (name, spec, _)) in cases.iter().enumerate() {
            objects.apply(Kind::KafkaRebalance, labelled(name, "my", spec.clone()))?;
            let status = json!({
                "conditions": [{ "type": "Rebalancing", "status": "True" }],
                "sessionId": format!("5c1d0a52-7f3e-4b8a-9d64-00000000000{number}"),
                "observedGeneration": 1,
            });
            objects.merge_status(Kind::KafkaRebalance, name, status)?;
        }
        Ok(())
    })?;
    for (name, _, end) in cases {
        my.says(name, end)?;
    }
    my.kafka.is_clean()
}

fn row_38_wrong_command_names_the_right_ones(my: &mut Rebalancing) -> TestResult<()> {
    my.command(FULL, "refresh")?;
    let proposal = my.says(FULL, "ProposalReady AwaitingApproval")?;
    my.command(FULL, "stop")?;
    my.says(FULL, "=stop has no effect in this state. Use approve or refresh")?;
    my.await_look()?;
    ensure!(my.says(FULL, "AwaitingApproval")? == proposal, "there is another proposal");
    ensure!(command_of(&my.test.objects, FULL)? == "stop", "the annotation is gone");
    Ok(())
}

fn row_37_second_approval_changes_nothing(my: &mut Rebalancing) -> TestResult<Value> {
    let objects = my.test.objects.clone();
    my.command(FULL, "approve")?;
    let task = my.await_moves(FULL, BALLAST)?;
    my.command(FULL, "approve")?;
    my.test.until("the second approval is consumed", || {
        ensure!(command_of(&objects, FULL)?.is_null(), "it is not");
        Ok(())
    })?;
    full_continues(my, &task)?;
    Ok(task)
}

fn config_replaces_the_older_field(my: &mut Rebalancing) -> TestResult<()> {
    my.says(FULL, "spec.replicationThrottle (spec.config.replication_throttle replaces it)")?;
    let (all, moving) = (my.kafka.restrictions()?, my.kafka.moving()?);
    let throttle = format!("2 follower.replication.throttled.rate={THROTTLE}");
    ensure!(all.contains(&throttle), "Kafka has {all:?}");
    ensure!(moving.iter().eq([BALLAST]), "{moving:?} move");
    Ok(())
}

fn row_30_change_of_replicas_waits(my: &mut Rebalancing) -> TestResult<()> {
    let objects = my.test.objects.clone();
    let spec = json!({ "partitions": 1, "replicas": 2 });
    objects.apply(Kind::KafkaTopic, labelled(SMALL, "my", spec))?;
    let status =
        my.test.await_condition(Kind::KafkaTopic, SMALL, "waits for the rebalance full")?;
    ensure!(status["replicasChange"]["state"] == "pending", "{status}");
    Ok(())
}

fn row_46_new_settings_and_certificates_keep_the_task(
    my: &mut Rebalancing,
    task: &Value,
) -> TestResult<()> {
    let objects = my.test.objects.clone();
    let balancer = json!({ "config": { "num.concurrent.leader.movements": 500 } });
    objects.merge(Kind::Kafka, "my", json!({ "spec": { "cruiseControl": balancer } }))?;
    my.test.wait("the balancer is replaced", |pods| {
        ensure!(!pods.stops.is_empty(), "it is not");
        Ok(())
    })?;
    full_continues(my, task)?;
    let stops = my.test.take_stops();
    ensure!(stops == [BALANCER], "{stops:?} were stopped");

    let before = objects.secret("my-cruise-control-certs")?;
    objects.annotate(Kind::Secret, "my-cluster-ca-cert", "strimzi.io/force-renew", Some("true"))?;
    my.test.await_condition(Kind::Kafka, "my", "RollingRestart")?;
    my.test.await_ready()?;
    full_continues(my, task)?;
    ensure!(objects.secret("my-cruise-control-certs")? != before, "the certificate is the same");
    let mut stops = my.test.take_stops();
    stops.sort();
    ensure!(stops == ["my-brokers-0", "my-brokers-1", "my-brokers-2"], "{stops:?} were stopped");
    Ok(())
}

fn row_47_newer_queue_is_kept_and_older_one_is_read(
    my: &mut Rebalancing,
    task: &Value,
) -> TestResult<()> {
    let objects = my.test.objects.clone();
    let (own, newer) = (objects.queue("my")?, json!({ "version": 999, "somethingNew": [] }));
    my.test.restart_operator(|it| store_queue(it, &newer))?;
    my.test.await_condition(Kind::Kafka, "my", "UnreadableQueue")?;
    objects.set_replicas("brokers", 2)?;
    full_continues(my, task)?;
    ensure!(objects.queue("my")? == newer, "the operator has changed the queue");
    ensure!(!my.kafka.is_cordoned(2)?, "the operator has begun the scale-down");
    objects.set_replicas("brokers", 3)?;

    let older = json!({ "version": 1, "rebalances": own["rebalances"] });
    my.test.restart_operator(|it| store_queue(it, &older))?;
    my.test.until("the queue has the present format", || {
        let queue = objects.queue("my")?;
        ensure!(queue["version"] == own["version"], "{queue}");
        Ok(())
    })?;
    my.test.await_ready()?;
    full_continues(my, task)?;
    let stops = my.test.take_stops();
    ensure!(stops.is_empty(), "{stops:?} were stopped");
    Ok(())
}

/// To this operator, the clock of the last one seems to have jumped: back by decades, and then ahead.
fn row_51_timestamps_decide_nothing(my: &mut Rebalancing, task: &Value) -> TestResult<()> {
    let objects = my.test.objects.clone();
    let renew = |time: &str| {
        let spec = json!({ "holderIdentity": "other", "renewTime": time });
        objects.merge(Kind::Lease, LEASE, json!({ "spec": spec }))
    };
    let holder =
        || Ok::<_, Failure>(objects.get(Kind::Lease, LEASE)?["spec"]["holderIdentity"].take());
    let (log, written) = (my.test.operator.log().to_owned(), log_of(&my.test.operator).len());
    my.test.restart_operator(|objects| {
        let mut queue = objects.queue("my")?;
        for entry in queue["rebalances"].as_array_mut().into_iter().flatten() {
            // `FAR_AHEAD` for the one that runs.
            entry["sinceMs"] = json!(if entry["name"] == FULL { 7_258_118_400_000_i64 } else { 0 });
        }
        store_queue(objects, &queue)?;
        renew(LONG_AGO)
    })?;
    my.test.until("the operator waits for the lease", || {
        let log = std::fs::read_to_string(&log).unwrap_or_default();
        ensure!(log[written..].contains("another process holds the lease"), "it does not");
        Ok(())
    })?;
    renew(FAR_AHEAD)?;
    my.test.until("the operator takes the lease", || {
        ensure!(holder()? == "operator", "it does not");
        Ok(())
    })?;
    full_continues(my, task)?;
    let status = &objects.get(Kind::KafkaRebalance, FULL)?["status"];
    ensure!(status["conditions"][0]["lastTransitionTime"] == "2200-01-01T00:00:00Z", "{status}");
    Ok(())
}

fn rows_30_37_change_of_replicas_follows_and_late_approval_starts_nothing(
    my: &mut Rebalancing,
    task: &Value,
) -> TestResult<()> {
    let small = format!("{SMALL}-0");
    ensure!(my.kafka.partitions()?[&small].0 == [0], "{SMALL} has not waited");
    hurry(my)?;
    my.says(FULL, "Ready Completed")?;
    my.test.await_condition(Kind::KafkaTopic, SMALL, "Ready Completed")?;
    my.test.until("the topic has two replicas", || {
        let (replicas, isr) = &my.kafka.partitions()?[&small];
        ensure!(replicas.len() == 2 && isr.len() == 2, "it has {isr:?} of {replicas:?} in sync");
        my.kafka.is_clean()
    })?;
    my.command(FULL, "approve")?;
    my.says(FULL, "=approve has no effect in this state. Use refresh")?;
    ensure!(my.says(FULL, "Ready Completed")? == *task, "it has run again");
    Ok(())
}

fn let_the_operator_drain_and_fill(my: &mut Rebalancing) -> TestResult<()> {
    let objects = &my.test.objects;
    my.kafka.create_filled(PINNED, &[&[1, 2]], 2)?;
    objects
        .template("slow", json!({ "config": { "replication_throttle": THROTTLE.to_string() } }))?;
    objects.template("fast", json!({ "config": { "excluded_topics": PINNED } }))?;
    let modes = json!([
        { "mode": "remove-brokers", "template": { "name": "slow" } },
        { "mode": "add-brokers", "template": { "name": "fast" } },
    ]);
    objects.merge(
        Kind::Kafka,
        "my",
        json!({ "spec": { "cruiseControl": { "autoRebalance": modes } } }),
    )
}

/// The warning of the last flap seems decades old, which is row 51 again.
fn row_52_flapping_replicas_start_no_drain(my: &mut Rebalancing) -> TestResult<()> {
    let (objects, pool) = (my.test.objects.clone(), Kind::KafkaNodePool);
    let delay =
        |seconds| objects.annotate(pool, "brokers", "quorate.io/scale-down-delay-seconds", seconds);
    delay(Some("3600"))?;
    for is_last in [false, true] {
        objects.set_replicas("brokers", 2)?;
        let mut status = my.test.await_condition(pool, "brokers", "ScaleDownPending: Nodes [2]")?;
        if is_last {
            status["conditions"][0]["lastTransitionTime"] = json!(LONG_AGO);
            objects.merge_status(pool, "brokers", status)?;
        }
        my.await_look()?;
        ensure!(objects.get(Kind::KafkaRebalance, DRAIN)?.is_null(), "there is a drain");
        my.kafka.is_clean()?;
        objects.set_replicas("brokers", 3)?;
        my.test.until("no scale-down is pending", || {
            let said = conditions(&objects.get(pool, "brokers")?["status"]);
            ensure!(said.is_empty(), "the pool says {said}");
            Ok(())
        })?;
    }
    objects.template(DRAIN, json!({}))?;
    delay(Some("5"))?;
    let lowered = Instant::now();
    objects.set_replicas("brokers", 2)?;
    my.pool_says("ScaleDownBlocked")?;
    ensure!(lowered.elapsed() >= Duration::from_secs(5), "the scale-down has not waited");
    delay(None)
}

fn template_with_the_name_of_the_drain_is_kept(my: &mut Rebalancing) -> TestResult<()> {
    my.test.await_condition(Kind::Kafka, "my", "a template or another cluster's rebalance")?;
    let template = my.test.objects.get(Kind::KafkaRebalance, DRAIN)?;
    ensure!(template["spec"]["brokers"].is_null(), "it was overwritten: {template}");
    my.test.objects.delete(Kind::KafkaRebalance, DRAIN)?;
    await_drain(my, &[2]).map(drop)
}

fn row_20_scale_down_follows_changed_ids(my: &mut Rebalancing) -> TestResult<Value> {
    let key = "strimzi.io/remove-node-ids";
    my.test.objects.annotate(Kind::KafkaNodePool, "brokers", key, Some("[1]"))?;
    await_drain(my, &[1])
}

fn row_22_new_broker_starts_and_its_filling_waits(
    my: &mut Rebalancing,
    task: &Value,
) -> TestResult<()> {
    let spec = json!({
        "replicas": 1,
        "roles": ["broker"],
        "storage": { "type": "persistent-claim", "size": "1Gi" },
        "jvmOptions": { "-Xmx": "224m" },
    });
    my.test.objects.apply(Kind::KafkaNodePool, labelled("other", "my", spec))?;
    my.says(FILL, "PendingProposal QueuedBehind")?;
    let status = my.test.await_ready()?;
    ensure!(status["autoRebalance"]["state"] == "RebalanceOnScaleDown", "{status}");
    my.test.until("broker 4 works", || {
        ensure!(my.kafka.registered()?.get(&4).is_some_and(Option::is_some), "it does not");
        Ok(())
    })?;
    my.await_look()?;
    my.says(FILL, "PendingProposal QueuedBehind")?;
    ensure!(await_drain(my, &[1])? == *task, "the drain has begun again");
    Ok(())
}

fn options_of_a_pool_replace_those_of_the_cluster(my: &mut Rebalancing) -> TestResult<()> {
    let options = java_options(my, "my-other-4")?;
    let has_own_heap = options.contains(&format!("MaxHeapSize={}", 224 << 20));
    ensure!(has_own_heap && !options.contains("owner=cluster"), "{options}");
    Ok(())
}

fn row_19_drain_is_extended_without_failure(my: &mut Rebalancing) -> TestResult<()> {
    let written = log_of(&my.test.operator).len();
    my.test.objects.set_replicas("brokers", 1)?;
    await_drain(my, &[1, 2])?;
    await_event(my, "my", "DrainExtended")?;
    my.test.objects.set_replicas("brokers", 2)?;
    await_drain(my, &[1])?;
    let log = log_of(&my.test.operator);
    let failure = log[written..].lines().find(|it| it.contains("write the status NotReady ("));
    ensure!(failure.is_none(), "a rebalance has failed: {failure:?}");
    Ok(())
}

fn row_22_new_broker_is_filled_after_the_drain(my: &mut Rebalancing) -> TestResult<()> {
    let objects = my.test.objects.clone();
    ensure!(!objects.has_event(FILL, "ComputingProposal")?, "the filling has not waited");
    hurry(my)?;
    await_event(my, FILL, "Completed")?;
    my.test.until("the operator's rebalances are gone", || {
        let status = &objects.get(Kind::Kafka, "my")?["status"];
        ensure!(status["autoRebalance"]["state"] == "Idle", "{status}");
        for name in [DRAIN, FILL] {
            ensure!(objects.get(Kind::KafkaRebalance, name)?.is_null(), "{name} is not");
        }
        Ok(())
    })?;
    await_brokers(my, &[0, 2, 4])?;
    ensure!(!my.kafka.partitions_on(4)?.is_empty(), "the new broker is empty");
    Ok(())
}

fn row_29_scale_down_stops_the_moves_to_its_broker(my: &mut Rebalancing) -> TestResult<Value> {
    let objects = my.test.objects.clone();
    let by_hand = json!({ "cruiseControl": { "autoRebalance": null } });
    objects.merge(Kind::Kafka, "my", json!({ "spec": by_hand }))?;
    my.kafka.create_filled(LATE, &[&[0, 4], &[4, 0], &[0, 4], &[4, 0]], 2)?;
    objects.rebalance("again", json!({ "config": slow("orders|small|pinned|ballast|__.*") }))?;
    let task = my.await_moves("again", LATE)?;
    objects.set_replicas("brokers", 1)?;
    my.says("again", "Stopped SupersededByScaleDown")?;
    my.test.until("the moves are rolled back", || {
        let held = my.kafka.partitions_on(2)?;
        ensure!(held.iter().all(|it| !it.starts_with(LATE)), "broker 2 has {held:?}");
        Ok(())
    })?;
    Ok(task)
}

fn rows_14_28_two_drains_end_although_one_names_a_removed_broker(
    my: &mut Rebalancing,
) -> TestResult<()> {
    let objects = my.test.objects.clone();
    let nodes = json!([{ "brokerId": 1 }, { "brokerId": 2 }]);
    objects.rebalance(
        "mixed",
        json!({ "mode": "remove-brokers", "nodes": nodes, "config": slow("none") }),
    )?;
    let task = await_emptying(my, "mixed", &[2])?;
    my.says("mixed", "Warning PlanAdjusted: Brokers [1] are ignored")?;
    objects.rebalance("twin", json!({ "mode": "remove-brokers", "brokers": [2] }))?;
    my.says("twin", "It waits for the rebalance mixed")?;
    hurry(my)?;
    ensure!(my.says("mixed", "Ready Completed")? == task, "it has begun again");
    let second = my.says("twin", "Ready NothingToDo")?;
    ensure!(second.is_null(), "the second drain has the task {second}");
    Ok(())
}

fn row_29_full_rebalance_is_planned_again(my: &mut Rebalancing, task: &Value) -> TestResult<()> {
    ensure!(my.says("again", "Ready Completed")? != *task, "the old plan was completed");
    await_brokers(my, &[0, 4])?;
    let held = my.kafka.partitions_on(2)?;
    ensure!(held.is_empty(), "the removed broker has {held:?}");
    Ok(())
}

fn cluster_spec() -> Value {
    let mut config = small_moves();
    for (name, value) in [
        ("min.insync.replicas", 1),
        ("transaction.state.log.min.isr", 1),
        ("transaction.state.log.replication.factor", 2),
        ("offsets.topic.replication.factor", 2),
    ] {
        config[name] = json!(value);
    }
    let options = json!({
        "-Xms": "64m",
        "-Xmx": "240m",
        "-XX": { "MaxTenuringThreshold": "7", "ExitOnOutOfMemoryError": "true" },
        "gcLoggingEnabled": true,
        "javaSystemProperties": [{ "name": "owner", "value": "cluster" }],
    });
    let listeners = json!([{ "name": "plain", "port": 9092, "type": "internal", "tls": false }]);
    let kafka = json!({ "config": config, "jvmOptions": options, "listeners": listeners });
    json!({ "kafka": kafka, "cruiseControl": {} })
}

#[test]
fn overlapping_changes_take_their_turns() -> TestResult<()> {
    let mut work = WorkDir::new("overlaps")?;
    let prepare = install_definition_of_the_chart;
    let mut test =
        OperatedCluster::start_after(work.path(), cluster_spec(), [3, 1], true, prepare)?;
    let kafka = test.clients(&[0, 1]);
    let replicas: [&[i32]; 4] = [&[0, 1], &[1, 0], &[0, 1], &[1, 0]];
    kafka.create_filled(BALLAST, &replicas, 2)?;
    kafka.create_filled(SMALL, &[&[0]], 0)?;
    // The balancer creates it only after an hour. It must not keep the cluster from shrinking.
    kafka.create_filled("__quorate_load_history", &[&[0, 1, 2]], 0)?;
    let traffic = kafka.start_traffic(&replicas[..1])?;

    let mut cluster = Rebalancing { test, kafka };
    let my = &mut cluster;
    brokers_have_the_options_of_the_cluster(my)?;
    row_48_sessions_of_cruise_control_are_no_guess(my)?;
    row_38_wrong_command_names_the_right_ones(my)?;
    let task = row_37_second_approval_changes_nothing(my)?;
    config_replaces_the_older_field(my)?;
    row_30_change_of_replicas_waits(my)?;
    row_46_new_settings_and_certificates_keep_the_task(my, &task)?;
    row_47_newer_queue_is_kept_and_older_one_is_read(my, &task)?;
    row_51_timestamps_decide_nothing(my, &task)?;
    rows_30_37_change_of_replicas_follows_and_late_approval_starts_nothing(my, &task)?;
    let_the_operator_drain_and_fill(my)?;
    row_52_flapping_replicas_start_no_drain(my)?;
    template_with_the_name_of_the_drain_is_kept(my)?;
    let task = row_20_scale_down_follows_changed_ids(my)?;
    row_22_new_broker_starts_and_its_filling_waits(my, &task)?;
    options_of_a_pool_replace_those_of_the_cluster(my)?;
    row_19_drain_is_extended_without_failure(my)?;
    row_22_new_broker_is_filled_after_the_drain(my)?;
    let task = row_29_scale_down_stops_the_moves_to_its_broker(my)?;
    rows_14_28_two_drains_end_although_one_names_a_removed_broker(my)?;
    row_29_full_rebalance_is_planned_again(my, &task)?;
    my.kafka.end_traffic(traffic)?;
    drop(cluster);
    work.succeeded();
    Ok(())
}

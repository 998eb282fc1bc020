//! The interleavings that involve processes, with real ones. The numbers are those of the rows in `docs/conformance/operator.md`.

use quorate_client::NewTopic;
use quorate_interop::{Signal, TestResult, WorkDir, ensure};
use quorate_kube_tests::{
    ApiFault, ApiProxy, BALANCER, BALLAST, Clients, Credentials, Kind, Moment, OperatedCluster,
    conditions, small_moves, start_operator,
};
use serde_json::{Value, json};

const COMMAND: &str = "strimzi.io/rebalance";
const PAUSE: &str = "strimzi.io/pause-reconciliation";
const DRAIN: &str = "my-auto-rebalancing-remove-brokers";
const MOVING: &str = "Rebalancing MovingReplicas";
const NEW_POD: &str = "my-brokers-6";
/// A topic with a replica on broker 6.
const PINNED: &str = "pinned";
/// Keeps moves in flight for much longer than the test.
const THROTTLE: u32 = 1000;

struct Rows {
    test: OperatedCluster,
    kafka: Clients,
    proxy: ApiProxy,
}

impl Rows {
    /// Waits until a rebalance says this, and returns its task.
    fn says(&mut self, rebalance: &str, text: &str) -> TestResult<Value> {
        Ok(self.test.await_condition(Kind::KafkaRebalance, rebalance, text)?["sessionId"].take())
    }

    fn pool_says(&mut self, text: &str) -> TestResult<()> {
        self.test.await_condition(Kind::KafkaNodePool, "brokers", text).map(drop)
    }

    fn annotate(&self, rebalance: &str, key: &str, value: Option<&str>) -> TestResult<()> {
        self.test.objects.annotate(Kind::KafkaRebalance, rebalance, key, value)
    }

    /// Waits until a rebalance moves this topic, and returns its task.
    fn await_moves(&mut self, rebalance: &str, topic: &str) -> TestResult<Value> {
        let objects = self.test.objects.clone();
        self.test.until(&format!("{rebalance} moves {topic}"), || {
            let mut status = objects.get(Kind::KafkaRebalance, rebalance)?["status"].take();
            ensure!(
                conditions(&status).contains(MOVING) && status["sessionId"].is_string(),
                "{status}"
            );
            self.kafka.is_moving(topic)?;
            Ok(status["sessionId"].take())
        })
    }

    /// The rebalance `fill` still has this task, and its moves.
    fn continues(&mut self, task: &Value) -> TestResult<()> {
        let now = self.await_moves("fill", BALLAST)?;
        ensure!(now == *task, "the task {task} has become {now}");
        Ok(())
    }

    /// The `Kafka` resource loses its status, and the operator writes it again. So it has looked at everything after this call began.
    fn await_look(&mut self) -> TestResult<()> {
        self.test.objects.merge_status(Kind::Kafka, "my", json!({ "conditions": [] }))?;
        self.test.await_condition(Kind::Kafka, "my", "Ready ").map(drop)
    }

    fn rows_12_15_impossible_rebalances_move_nothing(&mut self) -> TestResult<()> {
        let objects = self.test.objects.clone();
        for (broker, reason) in [(14, "UnknownBrokers"), (2, "ReplicationFactorUnreachable")] {
            let name = format!("remove-{broker}");
            objects.rebalance(&name, json!({ "mode": "remove-brokers", "brokers": [broker] }))?;
            self.says(&name, &format!("NotReady {reason}"))?;
            objects.delete(Kind::KafkaRebalance, &name)?;
        }
        self.kafka.is_clean()
    }

    fn row_13_rebalance_waits_for_new_broker(&mut self) -> TestResult<Value> {
        self.test.kubelet.stall(NEW_POD);
        self.test.objects.set_replicas("brokers", 4)?;
        self.test.await_condition(Kind::Kafka, "my", "Brokers [6] do not work")?;
        let spec = json!({
            "mode": "add-brokers",
            "brokers": [6],
            "replicationThrottle": THROTTLE,
            "excludedTopics": "orders|pinned|__.*",
        });
        self.test.objects.rebalance("fill", spec)?;
        self.says("fill", "PendingProposal WaitingForBroker")?;
        self.test.kubelet.resume(NEW_POD);
        self.await_moves("fill", BALLAST)
    }

    fn rows_27_32_34_second_rebalance_waits_and_stops_alone(
        &mut self,
        task: &Value,
    ) -> TestResult<()> {
        self.test.objects.rebalance("second", json!({}))?;
        self.says("second", "PendingProposal QueuedBehind")?;
        self.annotate("second", COMMAND, Some("stop"))?;
        self.says("second", "Stopped StoppedByUser")?;
        self.continues(task)
    }

    fn rows_6_7_balancer_is_absent_for_a_while(&mut self, task: &Value) -> TestResult<()> {
        self.test.crash(BALANCER)?;
        self.says("fill", "Rebalancing BalancerUnavailable")?;
        self.test.await_condition(Kind::Kafka, "my", "Warning BalancerUnavailable")?;
        self.kafka.is_moving(BALLAST)?;
        self.test.kubelet.resume(BALANCER);
        self.continues(task)
    }

    fn row_5_frozen_operator_is_refused(&mut self, task: &Value) -> TestResult<()> {
        let objects = self.test.objects.clone();
        let epoch = objects.queue("my")?["epoch"].as_u64().unwrap_or_default();
        self.test.operator.signal(Signal::STOP)?;
        let standby = start_operator(&self.test.server, "standby")?;
        let mut frozen = std::mem::replace(&mut self.test.operator, standby);
        self.await_look()?;
        self.continues(task)?;
        let lease = objects.get(Kind::Lease, "quorate-operator")?["spec"].take();
        ensure!(lease["holderIdentity"] == "standby", "{lease}");

        // The first operator's stop arrives at a restarted balancer, before the new operator has said anything to that one.
        self.proxy.hold(Moment::Before, |it| it.path.ends_with("-quorate-queue"));
        self.test.until("the new operator is held", || {
            ensure!(self.proxy.is_held(), "it is not");
            Ok(())
        })?;
        self.test.crash(BALANCER)?;
        self.test.kubelet.resume(BALANCER);
        let fence = (epoch << 32) | u64::from(u32::MAX);
        let stop = format!("POST stop_proposal_execution?json=true&operator_epoch={fence}");
        let (status, body) = self.test.wait("the balancer responds", |pods| {
            Credentials::of_operator(&objects)?.ask_balancer(&pods.address(BALANCER), &stop)
        })?;
        ensure!(status == 403 && body.contains("is older than"), "{status}: {body}");
        self.proxy.release();

        let written = std::fs::read_to_string(frozen.log()).unwrap_or_default().len();
        frozen.signal(Signal::CONT)?;
        self.test.until("the first operator waits", || {
            let log = std::fs::read_to_string(frozen.log()).unwrap_or_default();
            ensure!(log[written..].contains("another process holds the lease"), "it does not");
            Ok(())
        })?;
        self.continues(task)
    }

    fn row_10_quorum_is_lost(&mut self, task: &Value) -> TestResult<()> {
        let pods = ["my-controllers-3", "my-controllers-4"];
        pods.iter().try_for_each(|it| self.test.crash(it))?;
        self.says("fill", "Rebalancing WaitingForQuorum")?;
        pods.iter().for_each(|it| self.test.kubelet.resume(it));
        self.continues(task)
    }

    fn rows_8_11_25_destination_dies_and_loses_its_pod(&mut self, task: &Value) -> TestResult<()> {
        self.test.crash(NEW_POD)?;
        self.says("fill", "Rebalancing WaitingForBroker: Brokers [6] are down")?;
        self.test.await_condition(Kind::Kafka, "my", "NotReady")?;
        self.test.objects.delete(Kind::Pod, NEW_POD)?;
        self.test.kubelet.resume(NEW_POD);
        self.continues(task)
    }

    fn rows_42_43_pauses_keep_the_task(&mut self, task: &Value) -> TestResult<()> {
        for (kind, name) in [(Kind::KafkaRebalance, "fill"), (Kind::Kafka, "my")] {
            self.test.objects.annotate(kind, name, PAUSE, Some("true"))?;
            self.says("fill", "PausedByUser")?;
            self.test.objects.annotate(kind, name, PAUSE, None)?;
            self.continues(task)?;
        }
        Ok(())
    }

    /// The new queue counts its turns from 0, which the balancer refuses until the operator has a new epoch.
    fn row_3_queue_is_lost(&mut self, task: &Value) -> TestResult<()> {
        let objects = self.test.objects.clone();
        let epoch = objects.queue("my")?["epoch"].as_u64();
        objects.delete(Kind::ConfigMap, "my-quorate-queue")?;
        self.test.until("there is a new queue", || {
            let queue = objects.queue("my")?;
            ensure!(queue["epoch"].as_u64() > epoch, "{queue}");
            Ok(())
        })?;
        self.await_look()?;
        self.continues(task)
    }

    fn rows_33_35_stop_and_refresh(&mut self, task: &Value) -> TestResult<()> {
        self.annotate("fill", COMMAND, Some("refresh"))?;
        let objects = self.test.objects.clone();
        self.test.until("the old task has ended", || {
            let status = &objects.get(Kind::KafkaRebalance, "fill")?["status"];
            ensure!(status["sessionId"] != *task, "{status}");
            Ok(())
        })?;
        self.await_moves("fill", BALLAST)?;
        self.annotate("fill", COMMAND, Some("stop"))?;
        self.says("fill", "Stopped StoppedByUser")?;
        ensure!(self.kafka.moving()?.is_empty(), "it is Stopped, and replicas move");
        self.test.until("no throttle is left", || self.kafka.is_clean())
    }

    /// Somebody moves a partition of the proposal. Only the balancer can notice that.
    fn row_36_stale_proposal_is_not_executed(&mut self) -> TestResult<()> {
        let objects = self.test.objects.clone();
        self.kafka.create_filled(PINNED, &[&[0, 1, 6]], 4)?;
        let metadata = json!({ "name": "stale", "labels": { "strimzi.io/cluster": "my" } });
        let spec = json!({ "mode": "remove-brokers", "brokers": [6] });
        objects.apply(Kind::KafkaRebalance, json!({ "metadata": metadata, "spec": spec }))?;
        let first = self.says("stale", "AwaitingApproval")?;
        self.kafka.admin()?.reassign(&[((PINNED.to_owned(), 0), Some(vec![0, 2, 6]))].into())?;
        self.test.until("it has moved", || self.kafka.is_clean().and(self.kafka.are_in_sync()))?;
        self.annotate("stale", COMMAND, Some("approve"))?;
        self.test.until("there is another proposal", || {
            let status = &objects.get(Kind::KafkaRebalance, "stale")?["status"];
            let is_proposed = conditions(status).contains("AwaitingApproval");
            ensure!(is_proposed && status["sessionId"] != first, "{status}");
            Ok(())
        })?;
        self.kafka.is_clean()?;
        ensure!(self.kafka.partitions_on(6)?.contains(&format!("{PINNED}-0")), "it was moved");
        objects.delete(Kind::KafkaRebalance, "stale")
    }

    fn rows_16_21_26_scale_down_stops_the_filling_and_waits(&mut self) -> TestResult<()> {
        self.annotate("fill", COMMAND, Some("refresh"))?;
        self.await_moves("fill", BALLAST)?;
        self.test.objects.set_replicas("brokers", 3)?;
        self.says("fill", "Stopped SupersededByScaleDown")?;
        self.test.objects.delete(Kind::KafkaRebalance, "fill")?;
        self.pool_says("spec: {mode: remove-brokers, brokers: [6]}")?;
        self.test.until("only the cordon is left", || {
            let left = self.kafka.restrictions()?;
            ensure!(left == ["6 cordoned.log.dirs=*"], "{left:?} are");
            Ok(())
        })?;
        self.kafka.admin()?.create_topic(NewTopic::new("late", 4, 3))?;
        let held = self.test.until("clients see the new topic", || {
            ensure!(self.kafka.partitions()?.contains_key("late-3"), "they do not");
            self.kafka.partitions_on(6)
        })?;
        ensure!(held.iter().all(|it| !it.starts_with("late")), "the cordoned broker has {held:?}");
        self.test.objects.has_pod(NEW_POD)
    }

    fn row_40_deleted_rebalance_stops_its_moves(&mut self) -> TestResult<()> {
        let spec =
            json!({ "mode": "remove-brokers", "brokers": [6], "replicationThrottle": THROTTLE });
        self.test.objects.rebalance("drain", spec)?;
        self.await_moves("drain", PINNED)?;
        self.test.objects.delete(Kind::KafkaRebalance, "drain")?;
        self.test.until("nothing moves", || {
            let moving = self.kafka.moving()?;
            ensure!(moving.is_empty(), "{moving:?} do");
            Ok(())
        })
    }

    fn rows_17_18_49_55_own_drain_is_cancelled(&mut self) -> TestResult<()> {
        let objects = self.test.objects.clone();
        let set = |drains: Value| {
            let spec = json!({ "cruiseControl": { "autoRebalance": drains } });
            objects.merge(Kind::Kafka, "my", json!({ "spec": spec }))
        };
        set(json!([{ "mode": "remove-brokers", "template": { "name": "slow" } }]))?;
        self.pool_says("TemplateNotFound")?;
        objects.template("slow", json!({ "replicationThrottle": THROTTLE }))?;
        self.await_moves(DRAIN, PINNED)?;
        objects.set_replicas("brokers", 4)?;
        self.test.until("the drain, its throttles and the cordon are gone", || {
            ensure!(objects.get(Kind::KafkaRebalance, DRAIN)?.is_null(), "the drain is not");
            self.kafka.is_clean()
        })?;
        ensure!(self.kafka.partitions_on(6)?.contains(&format!("{PINNED}-0")), "it was moved");
        set(Value::Null)
    }

    fn row_31_foreign_reassignment_is_left_alone(&mut self) -> TestResult<()> {
        let (objects, partition) = (self.test.objects.clone(), (BALLAST.to_owned(), 0));
        self.kafka.throttle(BALLAST, 6, Some(THROTTLE))?;
        self.test.until("the throttle is known", || {
            ensure!(self.kafka.restrictions()?.len() == 2, "it is not");
            Ok(())
        })?;
        self.kafka.admin()?.reassign(&[(partition.clone(), Some(vec![0, 1, 6]))].into())?;
        objects.rebalance("polite", json!({}))?;
        self.says("polite", "reassignments that somebody else has begun: ballast-0")?;
        self.kafka.is_moving(BALLAST)?;
        self.kafka.throttle(BALLAST, 6, None)?;
        self.says("polite", "Ready Completed")?;
        self.test.until("nothing is left", || self.kafka.is_clean())
    }

    fn rows_9_44_dead_broker_stays_unless_the_check_is_skipped(&mut self) -> TestResult<()> {
        let objects = self.test.objects.clone();
        self.test
            .until("broker 6 takes a topic", || self.kafka.create_filled("alone", &[&[6]], 0))?;
        self.test.crash(NEW_POD)?;
        objects.set_replicas("brokers", 3)?;
        self.pool_says("OfflinePartitions: Partition alone-0 has no leader")?;
        self.await_look()?;
        objects.has_pod(NEW_POD)?;
        objects.annotate(
            Kind::Kafka,
            "my",
            "strimzi.io/skip-broker-scaledown-check",
            Some("true"),
        )?;
        self.pool_says("BrokersNotEmpty: Brokers [6] are deleted with")?;
        self.test.until("the pod is deleted", || {
            ensure!(objects.has_pod(NEW_POD).is_err(), "it is not");
            Ok(())
        })?;
        self.test.kubelet.resume(NEW_POD);
        self.test.scale("brokers", &[0, 1, 2])
    }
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

    let mut rows = Rows { test, kafka, proxy };
    rows.rows_12_15_impossible_rebalances_move_nothing()?;
    let task = rows.row_13_rebalance_waits_for_new_broker()?;
    rows.rows_27_32_34_second_rebalance_waits_and_stops_alone(&task)?;
    rows.rows_6_7_balancer_is_absent_for_a_while(&task)?;
    rows.row_5_frozen_operator_is_refused(&task)?;
    rows.row_10_quorum_is_lost(&task)?;
    rows.rows_8_11_25_destination_dies_and_loses_its_pod(&task)?;
    rows.rows_42_43_pauses_keep_the_task(&task)?;
    rows.row_3_queue_is_lost(&task)?;
    rows.rows_33_35_stop_and_refresh(&task)?;
    rows.row_36_stale_proposal_is_not_executed()?;
    rows.rows_16_21_26_scale_down_stops_the_filling_and_waits()?;
    rows.row_40_deleted_rebalance_stops_its_moves()?;
    rows.rows_17_18_49_55_own_drain_is_cancelled()?;
    rows.row_31_foreign_reassignment_is_left_alone()?;
    rows.rows_9_44_dead_broker_stays_unless_the_check_is_skipped()?;
    rows.kafka.end_traffic(traffic)?;
    let injected = rows.proxy.injected();
    println!("injected: {injected:?}");
    ensure!(injected.len() == faults.len(), "some faults have not happened");
    drop(rows);
    work.succeeded();
    Ok(())
}

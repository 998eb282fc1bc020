//! A cluster of Quorate controllers and Apache Kafka brokers that exists only as resources.

use quorate_client::records::{Compression, OffsetAt, Producer};
use quorate_client::{Admin, Brokers, NewTopic, Options};
use quorate_interop::balancer::record;
use quorate_interop::{DEADLINE, Failure, Process, TestResult, WorkDir, ensure, wait_for};
use quorate_kube_tests::{Kind, KubeApi, Kubelet, Objects, PodProcesses};
use serde_json::json;
use std::process::Command;
use std::rc::Rc;
use std::time::Duration;

const TOPIC: &str = "orders";
const PARTITIONS: i32 = 6;

struct Test {
    kubelet: Kubelet<PodProcesses>,
    objects: Rc<Objects>,
    operator: Process,
    /// Kills the operator after each change, as long as it is set, and counts.
    kills: Option<usize>,
    server: KubeApi,
}

fn start_operator(server: &KubeApi) -> TestResult<Process> {
    let program = std::env::var_os("QUORATE_OPERATOR_BIN");
    let program = program.ok_or_else(|| Failure("use `cargo xtask test-kube`".to_owned()))?;
    let mut command = Command::new(program);
    command.env("KUBECONFIG", server.kubeconfig());
    Process::spawn("operator", &mut command, &server.kubeconfig().with_file_name("operator.log"))
}

impl Test {
    /// Waits until the operator has changed something, kills it, and starts another one. If nothing changes, it stays.
    fn kill_operator(&mut self) -> TestResult<()> {
        let log = self.operator.log().to_path_buf();
        let changes = || {
            let text = std::fs::read_to_string(&log).unwrap_or_default();
            text.lines().filter(|it| it.contains("INFO quorate_operator::cluster")).count()
        };
        let before = changes();
        let change = wait_for("the operator changes something", Duration::from_millis(500), || {
            ensure!(changes() > before, "it does not");
            Ok(())
        });
        if change.is_ok() {
            self.operator.kill();
            self.operator = start_operator(&self.server)?;
            self.kills = self.kills.map(|it| it + 1);
        }
        Ok(())
    }

    /// Runs pods until the check succeeds.
    fn wait<T>(
        &mut self,
        what: &str,
        mut check: impl FnMut(&mut PodProcesses) -> TestResult<T>,
    ) -> TestResult<T> {
        let result = wait_for(what, Duration::from_secs(240), || {
            if self.kills.is_some() {
                self.kill_operator()?;
            }
            self.kubelet.sync(&self.objects)?;
            check(&mut self.kubelet.runner)
        });
        result.map_err(|it| Failure(format!("{it}\n{}", self.operator.log_tail())))
    }

    /// Waits until exactly these brokers are alive.
    fn await_brokers(&mut self, ids: &[i32]) -> TestResult<()> {
        self.wait(&format!("brokers {ids:?} are alive"), |pods| {
            let mut admin = Admin::connect(&format!("{}:9091", pods.address("my-brokers-0")))
                .map_err(|it| Failure(format!("{it}\n{}", pods.log("my-brokers-0"))))?;
            let metadata = admin.metadata(None)?;
            let mut alive: Vec<i32> = metadata.brokers.iter().map(|it| it.node_id).collect();
            alive.sort_unstable();
            ensure!(alive == ids, "{alive:?} are");
            Ok(())
        })
    }

    /// Waits until the `Kafka` resource is in this state.
    fn await_kafka(&mut self, state: &str) -> TestResult<()> {
        let objects = self.objects.clone();
        self.wait(&format!("the Kafka resource is {state}"), |_| {
            let status = &objects.get(Kind::Kafka, "my")?["status"];
            ensure!(status["conditions"][0]["type"] == state, "{status}");
            let address = "my-kafka-bootstrap.default.svc:9092";
            ensure!(status["listeners"][0]["bootstrapServers"] == address, "{status}");
            Ok(())
        })
    }

    fn scale(&self, replicas: u32) -> TestResult<()> {
        let change = json!({ "spec": { "replicas": replicas } });
        self.objects.merge(Kind::KafkaNodePool, "brokers", change)
    }

    /// Creates a rebalance that needs no approval, and waits until it is `Ready`.
    fn rebalance(&mut self, mode: &str, broker: i32) -> TestResult<()> {
        let annotations = json!({ "strimzi.io/rebalance-auto-approval": "true" });
        let labels = json!({ "strimzi.io/cluster": "my" });
        self.objects.apply(
            Kind::KafkaRebalance,
            json!({
                "metadata": { "name": mode, "labels": labels, "annotations": annotations },
                "spec": { "mode": mode, "brokers": [broker] },
            }),
        )?;
        let objects = self.objects.clone();
        self.wait(&format!("{mode} is ready"), |_| {
            let resource = objects.get(Kind::KafkaRebalance, mode)?;
            let state = &resource["status"]["conditions"][0];
            ensure!(state["type"] == "Ready", "{state}");
            Ok(())
        })
    }
}

fn create_cluster(objects: &Objects) -> TestResult<()> {
    let listeners = json!([{ "name": "plain", "port": 9092, "type": "internal", "tls": false }]);
    let automatic = json!({ "autoRebalance": [{ "mode": "remove-brokers" }] });
    let config = json!({
        "offsets.topic.num.partitions": 3,
        "transaction.state.log.num.partitions": 3,
        "group.initial.rebalance.delay.ms": 0,
        "log.cleaner.dedupe.buffer.size": 2_097_152,
    });
    objects.apply(
        Kind::Kafka,
        json!({
            "metadata": { "name": "my" },
            "spec": { "kafka": { "listeners": listeners, "config": config }, "cruiseControl": automatic },
        }),
    )?;
    let claim = json!({ "type": "persistent-claim", "size": "1Gi" });
    for (name, role, storage) in [
        ("brokers", "broker", claim),
        ("controllers", "controller", json!({ "type": "ephemeral" })),
    ] {
        objects.apply(
            Kind::KafkaNodePool,
            json!({
                "metadata": { "name": name, "labels": { "strimzi.io/cluster": "my" } },
                "spec": { "replicas": 3, "roles": [role], "storage": storage },
            }),
        )?;
    }
    Ok(())
}

#[test]
fn cluster_from_manifests_scales_and_keeps_records() -> TestResult<()> {
    let mut work = WorkDir::new("manifests")?;
    let server = KubeApi::start(work.path())?;
    let objects = Rc::new(Objects::new(&server)?);
    create_cluster(&objects)?;
    let operator = start_operator(&server)?;
    let kubelet = Kubelet::new(PodProcesses::new(objects.clone(), work.path()));
    let mut test = Test { kubelet, objects, operator, kills: None, server };
    test.await_brokers(&[0, 1, 2])?;
    test.await_kafka("Ready")?;

    let address = format!("{}:9091", test.kubelet.runner.address("my-brokers-0"));
    Admin::connect(&address)?.create_topic(NewTopic::new(TOPIC, PARTITIONS, 3))?;
    let mut producer = Producer::new(
        Brokers::connect(vec![address.clone()], Options::default())?,
        Compression::None,
    );
    for partition in 0..PARTITIONS {
        wait_for("the topic takes a record", DEADLINE, || {
            let records = [record(b"kept".to_vec())];
            Ok(producer.send(&(TOPIC.to_owned(), partition), &records)?)
        })?;
    }

    // The controllers have 3, 4 and 5.
    test.scale(4)?;
    test.await_brokers(&[0, 1, 2, 6])?;
    test.rebalance("add-brokers", 6)?;
    let on_new_broker = |address: &str| -> TestResult<usize> {
        let topics = Admin::connect(address)?.metadata(Some(&[TOPIC]))?.topics;
        let partitions = topics.iter().flat_map(|it| &it.partitions);
        Ok(partitions.filter(|it| it.replica_nodes.contains(&6)).count())
    };
    ensure!(on_new_broker(&address)? > 0, "the new broker got no replica");

    // From here on, the operator is killed after each of its changes.
    test.kills = Some(0);
    test.scale(3)?;
    let objects = test.objects.clone();
    test.wait("the scale-down is complete", |_| {
        let pool = objects.get(Kind::KafkaNodePool, "brokers")?;
        ensure!(pool["status"]["nodeIds"] == json!([0, 1, 2]), "{}", pool["status"]);
        ensure!(objects.get(Kind::Pod, "my-brokers-6")?.is_null(), "the pod is still there");
        let own = objects.get(Kind::KafkaRebalance, "my-auto-rebalancing-remove-brokers")?;
        ensure!(own.is_null(), "the operator's own rebalance is still there");
        Ok(())
    })?;
    ensure!(test.kills.take() > Some(8), "the operator was killed too seldom");
    test.await_kafka("Ready")?;
    ensure!(on_new_broker(&address)? == 0, "replicas are on a broker that is gone");
    let mut brokers = Brokers::connect(vec![address], Options::default())?;
    for partition in 0..PARTITIONS {
        let end =
            brokers.offset(&(TOPIC.to_owned(), partition), OffsetAt::End, Default::default())?;
        ensure!(end == Some(1), "partition {partition} ends at {end:?}");
    }
    drop(test);
    work.succeeded();
    Ok(())
}

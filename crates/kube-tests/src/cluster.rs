//! A Kafka cluster named `my` that exists only as resources, with the operator that runs it.

use crate::{Credentials, Kind, KubeApi, Kubelet, Objects, PodProcesses};
use quorate_interop::{Failure, Process, TestResult, ensure, wait_for};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;
use std::time::Duration;

const POLL_PAUSE: Duration = Duration::from_millis(400);

/// Starts the operator with its own rights, as if it ran in the pod with this name.
pub fn start_operator(server: &KubeApi, pod: &str) -> TestResult<Process> {
    let mut command = Command::new(operator_binary()?);
    command.env("KUBECONFIG", server.operator_kubeconfig()).env("POD_NAME", pod);
    command.env("QUORATE_METRICS", "127.0.0.1:0");
    Process::spawn(pod, &mut command, &server.kubeconfig().with_file_name(format!("{pod}.log")))
}

/// The operator's program under test.
pub fn operator_binary() -> TestResult<PathBuf> {
    let program = std::env::var_os("QUORATE_OPERATOR_BIN").map(PathBuf::from);
    program.ok_or_else(|| Failure("use `cargo xtask test-kube`".to_owned()))
}

/// All that a process has written, and the processes with its name before it.
pub fn log_of(process: &Process) -> String {
    std::fs::read_to_string(process.log()).unwrap_or_default()
}

/// The metrics of a process from [`start_operator`].
pub fn metrics_of(operator: &Process) -> TestResult<String> {
    let log = log_of(operator);
    let address = log.lines().rev().find_map(|it| it.split_once("metrics are served on "));
    quorate_interop::http_get(address.ok_or(Failure::new("it does not listen yet"))?.1, "/metrics")
}

/// The brokers 0, 1 and 2 in the pool `brokers`, and the controllers 3, 4 and 5 in the pool `controllers`.
pub struct OperatedCluster {
    /// Runs the pods.
    pub kubelet: Kubelet<PodProcesses>,
    /// The objects in Kubernetes.
    pub objects: Rc<Objects>,
    /// The operator's process.
    pub operator: Process,
    /// While this is set, the operator is killed after its changes. Holds the number of kills.
    pub kills: Option<usize>,
    /// How many changes the log had when the operator started.
    changes_before: usize,
    /// The API server.
    pub server: KubeApi,
}

impl OperatedCluster {
    /// Starts the cluster and waits until it is ready. `spec` is that of the `Kafka` resource, without listeners. The controllers
    /// lose their volume with their pod, unless `has_controller_claims`.
    pub fn start(
        folder: &Path,
        mut spec: Value,
        has_controller_claims: bool,
    ) -> TestResult<OperatedCluster> {
        spec["kafka"]["listeners"] =
            json!([{ "name": "plain", "port": 9092, "type": "internal", "tls": false }]);
        OperatedCluster::start_with(folder, spec, [3, 3], has_controller_claims)
    }

    /// The same with the listeners of `spec`, and with these numbers of brokers and controllers.
    pub fn start_with(
        folder: &Path,
        spec: Value,
        nodes: [u8; 2],
        has_controller_claims: bool,
    ) -> TestResult<OperatedCluster> {
        OperatedCluster::start_after(folder, spec, nodes, has_controller_claims, |_| Ok(()))
    }

    /// The same, after `prepare` has created other objects.
    pub fn start_after(
        folder: &Path,
        mut spec: Value,
        [brokers, controllers]: [u8; 2],
        has_controller_claims: bool,
        prepare: impl FnOnce(&Objects) -> TestResult<()>,
    ) -> TestResult<OperatedCluster> {
        let server = KubeApi::start(folder)?;
        let objects = Rc::new(Objects::new(&server)?);
        prepare(&objects)?;
        for (name, value) in [
            ("offsets.topic.num.partitions", 3),
            ("transaction.state.log.num.partitions", 3),
            ("group.initial.rebalance.delay.ms", 0),
            ("log.cleaner.dedupe.buffer.size", 2_097_152),
        ] {
            spec["kafka"]["config"][name] = json!(value);
        }
        objects.apply(Kind::Kafka, json!({ "metadata": { "name": "my" }, "spec": spec }))?;
        let claim = json!({ "type": "persistent-claim", "size": "1Gi" });
        let other =
            if has_controller_claims { claim.clone() } else { json!({ "type": "ephemeral" }) };
        for (name, role, replicas, storage) in [
            ("brokers", "broker", brokers, claim),
            ("controllers", "controller", controllers, other),
        ] {
            let metadata = json!({ "name": name, "labels": { "strimzi.io/cluster": "my" } });
            let spec = json!({ "replicas": replicas, "roles": [role], "storage": storage });
            objects.apply(Kind::KafkaNodePool, json!({ "metadata": metadata, "spec": spec }))?;
        }
        let mut cluster = OperatedCluster::around(server, objects, folder)?;
        cluster.await_ready()?;
        Ok(cluster)
    }

    /// Starts the operator for objects that exist already, and waits for nothing.
    pub fn around(
        server: KubeApi,
        objects: Rc<Objects>,
        folder: &Path,
    ) -> TestResult<OperatedCluster> {
        let operator = start_operator(&server, "operator")?;
        let kubelet = Kubelet::new(PodProcesses::new(objects.clone(), folder));
        Ok(OperatedCluster { kubelet, objects, operator, kills: None, changes_before: 0, server })
    }

    fn changes(&self) -> usize {
        let text = log_of(&self.operator);
        let parts = ["cluster", "topics", "users"].map(|it| format!("INFO quorate_operator::{it}"));
        let is_change = |line: &str| parts.iter().any(|it| line.contains(it));
        text.lines().filter(|it| is_change(it)).count()
    }

    /// Waits until the operator has changed something, kills it, and starts another one. If nothing changes, it stays.
    fn kill_operator(&mut self) -> TestResult<()> {
        let change = wait_for("the operator changes something", Duration::from_millis(500), || {
            // Its first change only stores its epoch.
            ensure!(self.changes() > self.changes_before + 1, "it does not");
            Ok(())
        });
        if change.is_ok() {
            self.operator.kill();
            self.changes_before = self.changes();
            self.operator = start_operator(&self.server, "operator")?;
            self.kills = self.kills.map(|it| it + 1);
        }
        Ok(())
    }

    /// Runs pods until the check succeeds.
    pub fn wait<T>(
        &mut self,
        what: &str,
        mut check: impl FnMut(&mut PodProcesses) -> TestResult<T>,
    ) -> TestResult<T> {
        let result = wait_for(what, Duration::from_secs(600), || {
            if self.kills.is_some()
                && let Err(failure) = self.kill_operator()
            {
                // Without an operator, waiting does not help.
                return Ok(Err(failure));
            }
            self.kubelet.sync(&self.objects)?;
            // Each round lists all pods, and the JVMs need the CPU more.
            check(&mut self.kubelet.runner).map(Ok).inspect_err(|_| std::thread::sleep(POLL_PAUSE))
        });
        result
            .and_then(|it| it)
            .map_err(|it| Failure(format!("{it}\n{}", self.operator.log_tail())))
    }

    /// Waits until the `Kafka` resource is ready with its present spec, and returns its status.
    pub fn await_ready(&mut self) -> TestResult<Value> {
        let objects = self.objects.clone();
        self.wait("the Kafka resource is ready", |_| {
            let kafka = objects.get(Kind::Kafka, "my")?;
            let status = &kafka["status"];
            let is_current = status["observedGeneration"] == kafka["metadata"]["generation"];
            ensure!(is_current && status["conditions"][0]["type"] == "Ready", "{status}");
            Ok(status.clone())
        })
    }

    /// Changes the replicas of a pool, and waits until it has these nodes and the cluster is ready.
    pub fn scale(&mut self, pool: &str, ids: &[i32]) -> TestResult<()> {
        self.objects.merge(
            Kind::KafkaNodePool,
            pool,
            json!({ "spec": { "replicas": ids.len() } }),
        )?;
        let objects = self.objects.clone();
        self.wait(&format!("pool {pool} has the nodes {ids:?}"), |_| {
            let status = &objects.get(Kind::KafkaNodePool, pool)?["status"];
            ensure!(status["nodeIds"] == json!(ids), "{status}");
            let pods = objects.list(Kind::Pod)?;
            let pods =
                pods.iter().filter(|it| it["metadata"]["labels"]["strimzi.io/pool-name"] == pool);
            ensure!(pods.count() == ids.len(), "the pool has other pods");
            Ok(())
        })?;
        self.await_ready().map(drop)
    }

    /// `host:port` of broker 0 for clients: the listener `plain`.
    pub fn address(&mut self) -> String {
        format!("{}:9092", self.kubelet.runner.address("my-brokers-0"))
    }

    /// `host:port` of broker 0 for other nodes. It needs [`Credentials`].
    pub fn internal_address(&mut self) -> String {
        format!("{}:9091", self.kubelet.runner.address("my-brokers-0"))
    }

    /// Sends a request such as `GET state?json=true` to the balancer, as the operator does. Returns the status and the body.
    pub fn ask_balancer(&mut self, request: &str) -> TestResult<(u16, String)> {
        let address = self.kubelet.runner.address("my-cruise-control");
        Credentials::of_operator(&self.objects)?.ask_balancer(&address, request)
    }
}

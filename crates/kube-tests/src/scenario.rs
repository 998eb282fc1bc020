//! What users and accidents do to an [`OperatedCluster`].

use crate::clients::FETCH_BYTES;
use crate::{ApiProxy, Clients, Kind, Objects, OperatedCluster, start_operator};
use quorate_interop::{Failure, Signal, TestResult, ensure};
use serde_json::{Value, json};

/// The balancer's pod.
pub const BALANCER: &str = "my-cruise-control";

/// `spec.kafka.config` for a cluster whose moves last as long as their throttle says: Kafka lets one fetch pass every few seconds,
/// whatever its size. No node is given up just because the machine is busy.
pub fn small_moves() -> Value {
    json!({
        "min.insync.replicas": 2,
        "replica.fetch.max.bytes": FETCH_BYTES,
        "broker.session.timeout.ms": 20_000,
        "controller.quorum.fetch.timeout.ms": 6000,
    })
}

/// The conditions in a status, one in each line: `TYPE REASON: MESSAGE`.
pub fn conditions(status: &Value) -> String {
    let line = |it: &Value| {
        let [kind, reason, message] =
            ["type", "reason", "message"].map(|key| it[key].as_str().unwrap_or_default());
        format!("{kind} {reason}: {message}\n")
    };
    status["conditions"].as_array().into_iter().flatten().map(line).collect()
}

/// A resource with the label of a cluster.
pub fn labelled(name: &str, cluster: &str, spec: Value) -> Value {
    json!({ "metadata": { "name": name, "labels": { "strimzi.io/cluster": cluster } }, "spec": spec })
}

impl Objects {
    /// Sets an annotation, or removes it.
    pub fn annotate(&self, kind: Kind, name: &str, key: &str, to: Option<&str>) -> TestResult<()> {
        self.merge(kind, name, json!({ "metadata": { "annotations": { key: to } } }))
    }

    /// Sets the label with the cluster of an object. The operator does not see an object without it.
    pub fn set_cluster(&self, kind: Kind, name: &str, cluster: Option<&str>) -> TestResult<()> {
        self.merge(
            kind,
            name,
            json!({ "metadata": { "labels": { "strimzi.io/cluster": cluster } } }),
        )
    }

    /// Creates a rebalance of the cluster `my` that needs no approval.
    pub fn rebalance(&self, name: &str, spec: Value) -> TestResult<()> {
        let annotations = json!({ "strimzi.io/rebalance-auto-approval": "true" });
        self.apply_rebalance(name, annotations, spec)
    }

    /// Creates a template for the operator's own rebalances.
    pub fn template(&self, name: &str, spec: Value) -> TestResult<()> {
        self.apply_rebalance(name, json!({ "strimzi.io/rebalance-template": "true" }), spec)
    }

    fn apply_rebalance(&self, name: &str, annotations: Value, spec: Value) -> TestResult<()> {
        let mut rebalance = labelled(name, "my", spec);
        rebalance["metadata"]["annotations"] = annotations;
        self.apply(Kind::KafkaRebalance, rebalance)
    }

    /// Changes `spec.replicas` of a pool.
    pub fn set_replicas(&self, pool: &str, replicas: usize) -> TestResult<()> {
        self.merge(Kind::KafkaNodePool, pool, json!({ "spec": { "replicas": replicas } }))
    }

    /// The stored queue of a cluster; `null` if there is none.
    pub fn queue(&self, cluster: &str) -> TestResult<Value> {
        let map = self.get(Kind::ConfigMap, &format!("{cluster}-quorate-queue"))?;
        Ok(serde_json::from_str(map["data"]["queue"].as_str().unwrap_or_default())
            .unwrap_or_default())
    }

    /// Fails unless the [`conditions`] of a resource have this text. Returns its status.
    pub fn has_condition(&self, kind: Kind, name: &str, text: &str) -> TestResult<Value> {
        let status = self.get(kind, name)?["status"].take();
        ensure!(conditions(&status).contains(text), "it says {}", conditions(&status));
        Ok(status)
    }

    /// Whether a resource with this name has had an event with this reason.
    pub fn has_event(&self, name: &str, reason: &str) -> TestResult<bool> {
        let events = self.list(Kind::Event)?;
        Ok(events.iter().any(|it| it["involvedObject"]["name"] == name && it["reason"] == reason))
    }

    /// Fails unless a pod exists and is not being deleted.
    pub fn has_pod(&self, name: &str) -> TestResult<()> {
        let pod = self.get(Kind::Pod, name)?;
        ensure!(
            !pod.is_null() && pod["metadata"]["deletionTimestamp"].is_null(),
            "{name} is deleted"
        );
        Ok(())
    }
}

impl OperatedCluster {
    /// Clients that begin at these brokers of the pool `brokers`. They use port 9092.
    pub fn clients(&mut self, brokers: &[i32]) -> Clients {
        self.clients_of("brokers", brokers)
    }

    /// The same for another pool.
    pub fn clients_of(&mut self, pool: &str, brokers: &[i32]) -> Clients {
        let address =
            |id| format!("{}:9092", self.kubelet.runner.address(&format!("my-{pool}-{id}")));
        Clients { addresses: brokers.iter().map(address).collect() }
    }

    /// Replaces the operator with one behind a proxy.
    pub fn proxy(&mut self) -> TestResult<ApiProxy> {
        let proxy = ApiProxy::start(&self.server)?;
        self.restart_operator(|_| Ok(()))?;
        Ok(proxy)
    }

    /// Kills the operator, and starts another one after `meanwhile`.
    pub fn restart_operator(
        &mut self,
        meanwhile: impl FnOnce(&Objects) -> TestResult<()>,
    ) -> TestResult<()> {
        self.operator.kill();
        meanwhile(&self.objects)?;
        self.operator = start_operator(&self.server, "operator")?;
        Ok(())
    }

    /// Sends a signal to a pod's process. The pod stays ready.
    pub fn signal(&mut self, pod: &str, signal: Signal) -> TestResult<()> {
        let process = self.kubelet.runner.process(pod);
        process.ok_or_else(|| Failure(format!("{pod} has no process")))?.signal(signal)
    }

    /// `kill -9` of a pod's process. It starts again after [`Kubelet::resume`](crate::Kubelet::resume).
    pub fn crash(&mut self, pod: &str) -> TestResult<()> {
        let process = self.kubelet.runner.process(pod);
        let process = process.ok_or_else(|| Failure(format!("{pod} has no process")))?;
        ensure!(process.is_running(), "{pod} has ended by itself:\n{}", process.log_tail());
        process.kill();
        self.kubelet.stall(pod);
        let conditions = json!([{ "type": "Ready", "status": "False" }]);
        self.objects.merge_status(Kind::Pod, pod, json!({ "conditions": conditions }))
    }

    /// Runs pods until the check succeeds.
    pub fn until<T>(
        &mut self,
        what: &str,
        mut check: impl FnMut() -> TestResult<T>,
    ) -> TestResult<T> {
        self.wait(what, |_| check())
    }

    /// Waits until the [`conditions`] of a resource have this text, and returns its status.
    pub fn await_condition(&mut self, kind: Kind, name: &str, text: &str) -> TestResult<Value> {
        let objects = self.objects.clone();
        self.until(&format!("{name} says {text:?}"), || objects.has_condition(kind, name, text))
    }

    /// Changes `spec.kafka`, and waits until the cluster is ready with it.
    pub fn change(&mut self, kafka: Value) -> TestResult<Value> {
        self.objects.merge(Kind::Kafka, "my", json!({ "spec": { "kafka": kafka } }))?;
        self.await_ready()
    }

    /// Takes the label from a pool with most voters, and asks for a restart of the brokers meanwhile. Then undoes both. Fails if a node
    /// stops, or unless the status names the voters with these `ids`.
    pub fn hide_voters(&mut self, pool: &str, ids: &str) -> TestResult<()> {
        let objects = self.objects.clone();
        let set = |value: Value| {
            let config = json!({ "socket.request.max.bytes": value });
            objects.merge(Kind::Kafka, "my", json!({ "spec": { "kafka": { "config": config } } }))
        };
        let text = format!("Controllers {ids} are voters, but no pool has them");
        objects.set_cluster(Kind::KafkaNodePool, pool, None)?;
        self.await_condition(Kind::Kafka, "my", &text)?;
        set(json!(50_000_000))?;
        let generation = objects.get(Kind::Kafka, "my")?["metadata"]["generation"].take();
        self.until("the operator has seen the new setting", || {
            let status = objects.has_condition(Kind::Kafka, "my", &text)?;
            ensure!(status["observedGeneration"] == generation, "{status}");
            Ok(())
        })?;
        let queue = objects.queue("my")?;
        ensure!(queue["restarts"].as_object().is_none_or(|it| it.is_empty()), "{queue}");
        self.restart_operator(|_| {
            set(Value::Null)?;
            objects.set_cluster(Kind::KafkaNodePool, pool, Some("my"))
        })?;
        self.await_ready()?;
        let stops = self.take_stops();
        ensure!(stops.is_empty(), "{stops:?} have stopped while the pool was missing");
        Ok(())
    }

    /// Deletes all Secrets of the cluster while the operator is down.
    pub fn lose_secrets(&mut self) -> TestResult<()> {
        self.restart_operator(|objects| {
            let secrets = objects.list(Kind::Secret)?;
            let names = secrets.iter().filter_map(|it| it["metadata"]["name"].as_str());
            names
                .filter(|it| it.starts_with("my-"))
                .try_for_each(|it| objects.delete(Kind::Secret, it))
        })
    }

    /// The names of the pods that were stopped since the last call, in their order.
    pub fn take_stops(&mut self) -> Vec<String> {
        self.kubelet.runner.stops.drain(..).map(|(pod, _)| pod).collect()
    }
}

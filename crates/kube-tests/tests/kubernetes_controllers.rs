//! What Kubernetes' own controllers do with the operator's objects. No process runs in the pods.

use quorate_interop::{DEADLINE, Failure, Process, TestResult, WorkDir, ensure, wait_for};
use quorate_kube_tests::{Kind, KubeApi, Kubelet, Objects, PodRunner, labelled, start_operator};
use serde_json::{Value, json};

const PAUSE: &str = "strimzi.io/pause-reconciliation";
const PODS: [&str; 3] = ["my-brokers-0", "my-brokers-1", "my-controllers-2"];
/// Everything that the operator may create, besides events and the lease.
const KINDS: &str =
    "pods,services,configmaps,secrets,persistentvolumeclaims,poddisruptionbudgets,networkpolicies";

struct NoProcesses;

impl PodRunner for NoProcesses {
    fn start(&mut self, _pod: &Value) -> TestResult<String> {
        // No test has pods in this network.
        Ok("127.0.77.1".to_owned())
    }

    fn stop(&mut self, _pod: &Value) -> TestResult<()> {
        Ok(())
    }
}

struct Test {
    kubelet: Kubelet<NoProcesses>,
    operator: Process,
    objects: Objects,
    server: KubeApi,
}

impl Test {
    /// Runs pods until the check succeeds.
    fn wait(&mut self, what: &str, check: impl Fn(&Test) -> TestResult<()>) -> TestResult<()> {
        let result = wait_for(what, DEADLINE, || {
            self.kubelet.sync(&self.objects)?;
            check(self)
        });
        result.map_err(|it| Failure(format!("{it}\n{}", self.operator.log_tail())))
    }

    fn await_room_for_one_eviction(&mut self) -> TestResult<()> {
        self.wait("one pod may be evicted", |test| {
            let status = &test.objects.get(Kind::PodDisruptionBudget, "my-kafka")?["status"];
            ensure!(status["currentHealthy"] == 3 && status["disruptionsAllowed"] == 1, "{status}");
            Ok(())
        })
    }

    /// Does what `kubectl drain` does for each pod.
    fn evict(&self, pod: &str) -> TestResult<String> {
        let body =
            json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": pod } });
        let path = format!("/api/v1/namespaces/default/pods/{pod}/eviction");
        self.server.run(&format!("echo '{body}' | kubectl create --raw {path} -f -"))
    }
}

fn create_cluster(objects: &Objects) -> TestResult<()> {
    let listeners = json!([{ "name": "tls", "port": 9093, "type": "internal", "tls": true }]);
    let kept = json!({ "generateSecretOwnerReference": false });
    let spec =
        json!({ "kafka": { "listeners": listeners }, "cruiseControl": {}, "clientsCa": kept });
    objects.apply(Kind::Kafka, json!({ "metadata": { "name": "my" }, "spec": spec }))?;
    for (name, role, replicas) in [("brokers", "broker", 2), ("controllers", "controller", 1)] {
        let metadata = json!({ "name": name, "labels": { "strimzi.io/cluster": "my" } });
        let storage = json!({ "type": "persistent-claim", "size": "1Gi" });
        let spec = json!({ "replicas": replicas, "roles": [role], "storage": storage });
        objects.apply(Kind::KafkaNodePool, json!({ "metadata": metadata, "spec": spec }))?;
    }
    Ok(())
}

/// As after a restore from a backup, the resources have new uids and no statuses. One more pool must not take the old ids.
fn new_resources_find_the_old_claims(test: &mut Test, cluster_id: &Value) -> TestResult<()> {
    let metadata = json!({ "name": "added", "labels": { "strimzi.io/cluster": "my" } });
    let spec = json!({ "replicas": 1, "roles": ["broker"], "storage": { "type": "ephemeral" } });
    test.objects.apply(Kind::KafkaNodePool, json!({ "metadata": metadata, "spec": spec }))?;
    create_cluster(&test.objects)?;
    test.wait("the nodes have their old ids, and the old cluster id", |test| {
        for name in PODS.into_iter().chain(["my-added-3"]) {
            let pod = test.objects.get(Kind::Pod, name)?;
            let format = pod["spec"]["initContainers"][0]["command"].as_array();
            ensure!(format.is_some_and(|it| it.contains(cluster_id)), "{name} is {pod}");
        }
        Ok(())
    })?;
    let founding = &test.objects.queue("my")?["founding"];
    ensure!(founding == "Done", "the old controller would found a second quorum: {founding}");
    Ok(())
}

/// A `Kafka` resource is restored with its status, and its claims are not there yet.
fn old_cluster_id_gets_no_new_quorum(test: &mut Test) -> TestResult<()> {
    let spec = test.objects.get(Kind::Kafka, "my")?["spec"].take();
    let metadata = json!({ "name": "old", "annotations": { PAUSE: "true" } });
    test.objects.apply(Kind::Kafka, json!({ "metadata": metadata, "spec": spec }))?;
    test.wait("it is paused", |it| {
        it.objects.has_condition(Kind::Kafka, "old", "Paused").map(drop)
    })?;
    test.objects.merge_status(Kind::Kafka, "old", json!({ "kafkaMetadataVersion": "4.4-IV2" }))?;
    let spec =
        json!({ "replicas": 1, "roles": ["controller"], "storage": { "type": "ephemeral" } });
    test.objects.apply(Kind::KafkaNodePool, labelled("old", "old", spec))?;
    test.objects.annotate(Kind::Kafka, "old", PAUSE, None)?;
    test.wait("the controller has a pod", |it| it.objects.has_pod("old-old-0"))?;
    let founding = &test.objects.queue("old")?["founding"];
    ensure!(founding == "Done", "brokers with old volumes would join a new quorum: {founding}");
    Ok(())
}

#[test]
fn evictions_take_turns_and_deletion_keeps_the_volumes() -> TestResult<()> {
    let mut work = WorkDir::new("controllers")?;
    let mut server = KubeApi::start(work.path())?;
    let objects = Objects::new(&server)?;
    server.start_controllers()?;
    create_cluster(&objects)?;
    let operator = start_operator(&server, "operator")?;
    let mut test = Test { kubelet: Kubelet::new(NoProcesses), operator, objects, server };

    test.await_room_for_one_eviction()?;
    test.evict(PODS[2])?;
    let refusal = test.evict(PODS[0]).err().map(|it| it.0).unwrap_or_default();
    ensure!(refusal.contains("would violate the pod's disruption budget"), "{refusal:?}");
    // The operator replaces the evicted pod. Then it is the next one's turn.
    test.await_room_for_one_eviction()?;
    test.evict(PODS[0])?;
    test.await_room_for_one_eviction()?;

    let left = |test: &Test| {
        let all = test.server.run(&format!("kubectl get {KINDS} -o name"))?;
        let all = all.lines().filter(|it| *it != "service/kubernetes").map(str::to_owned);
        TestResult::Ok(Vec::from_iter(all))
    };
    let before = left(&test)?;
    for name in ["secret/my-cluster-ca", "pod/my-cruise-control", "configmap/my-quorate-queue"] {
        ensure!(before.iter().any(|it| it == name), "there is no {name}: {before:?}");
    }
    let cluster_id = test.objects.get(Kind::Kafka, "my")?["status"]["clusterId"].take();
    test.objects.delete(Kind::Kafka, "my")?;
    // As in Strimzi, an authority goes with its cluster unless the resource says otherwise.
    let mut kept = vec!["secret/my-clients-ca".to_owned(), "secret/my-clients-ca-cert".to_owned()];
    kept.extend(PODS.map(|it| format!("persistentvolumeclaim/data-{it}")));
    test.wait("only the claims and one authority are left", |test| {
        let left = left(test)?;
        ensure!(left == kept, "{left:?}");
        Ok(())
    })?;
    for claim in test.objects.list(Kind::PersistentVolumeClaim)? {
        let metadata = &claim["metadata"];
        let stays =
            metadata["deletionTimestamp"].is_null() && metadata["ownerReferences"].is_null();
        ensure!(stays, "{metadata}");
    }
    test.server.run("kubectl delete kafkanodepools --all --timeout=2m")?;
    new_resources_find_the_old_claims(&mut test, &cluster_id)?;
    old_cluster_id_gets_no_new_quorum(&mut test)?;
    drop(test);
    work.succeeded();
    Ok(())
}

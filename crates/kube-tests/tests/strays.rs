//! Users copy, restore or leave behind claims and pods, and Kubernetes hangs or refuses a read. No pod runs.

use quorate_interop::{Failure, TestResult, WorkDir, ensure};
use quorate_kube_tests::{ApiProxy, Kind, KubeApi, LoneOperator, Objects, labelled};
use serde_json::{Value, json};
use std::net::TcpListener;

const OLD_ID: &str = "b2xkLWNsdXN0ZXItaWQtMQ";
const PAUSE: &str = "strimzi.io/pause-reconciliation";

fn create_kafka(objects: &Objects, cluster: &str, annotations: Value) -> TestResult<()> {
    let listeners = json!([{ "name": "plain", "port": 9092, "type": "internal", "tls": false }]);
    let metadata = json!({ "name": cluster, "annotations": annotations });
    let spec = json!({ "kafka": { "listeners": listeners } });
    objects.apply(Kind::Kafka, json!({ "metadata": metadata, "spec": spec }))
}

/// Creates a pool with one node that has both roles.
fn create_pool(objects: &Objects, cluster: &str, pool: &str) -> TestResult<()> {
    create_pool_with(objects, cluster, pool, &["broker", "controller"])
}

fn create_pool_with(
    objects: &Objects,
    cluster: &str,
    pool: &str,
    roles: &[&str],
) -> TestResult<()> {
    let storage = json!({ "type": "persistent-claim", "size": "1Gi" });
    let spec = json!({ "replicas": 1, "roles": roles, "storage": storage });
    objects.apply(Kind::KafkaNodePool, labelled(pool, cluster, spec))
}

/// Creates a cluster with a pool of the same name, and returns its pod.
fn create(test: &LoneOperator, cluster: &str) -> TestResult<Value> {
    create_kafka(&test.objects, cluster, json!({}))?;
    create_pool(&test.objects, cluster, cluster)?;
    next_pod(test, &format!("{cluster}-{cluster}-0"), &Value::Null)
}

/// Creates a claim of an earlier cluster with this name.
fn old_claim(objects: &Objects, cluster: &str, name: &str) -> TestResult<()> {
    let resources = json!({ "requests": { "storage": "1Gi" } });
    let spec = json!({ "accessModes": ["ReadWriteOnce"], "resources": resources });
    let mut claim = labelled(name, cluster, spec);
    claim["metadata"]["annotations"] = json!({ "quorate.io/cluster-id": OLD_ID });
    objects.apply(Kind::PersistentVolumeClaim, claim)
}

/// Waits for the pod with this name that replaces `old`.
fn next_pod(test: &LoneOperator, name: &str, old: &Value) -> TestResult<Value> {
    test.until(&format!("there is a new pod {name}"), || {
        let uid = test.objects.get(Kind::Pod, name)?["metadata"]["uid"].take();
        ensure!(uid.is_string() && uid != old["metadata"]["uid"], "there is none");
        Ok(())
    })?;
    test.objects.get(Kind::Pod, name)
}

fn has_old_id(pod: &Value) -> bool {
    pod["spec"]["initContainers"][0]["command"].to_string().contains(OLD_ID)
}

/// Whether an empty controller would be formatted as a first voter.
fn begins_quorum(objects: &Objects, cluster: &str) -> TestResult<bool> {
    let voters = objects.get(Kind::ConfigMap, &format!("{cluster}-quorate-voters"))?;
    Ok(voters["data"].to_string().contains("--initial-controllers"))
}

/// Strimzi's way to recover from volumes. If the controllers' claims are missing, brokers would drop their logs.
fn cluster_id_in_the_status_gets_no_new_quorum(test: &LoneOperator) -> TestResult<()> {
    let objects = &test.objects;
    create_kafka(objects, "a", json!({ PAUSE: "true" }))?;
    test.await_condition(Kind::Kafka, "a", "Paused")?;
    objects.merge_status(Kind::Kafka, "a", json!({ "clusterId": OLD_ID }))?;
    // An empty node with both roles gets no pod without a quorum.
    create_pool_with(objects, "a", "a", &["controller"])?;
    create_pool(objects, "a", "both")?;
    objects.annotate(Kind::Kafka, "a", PAUSE, None)?;
    let pod = next_pod(test, "a-a-0", &Value::Null)?;
    ensure!(has_old_id(&pod) && !begins_quorum(objects, "a")?, "a new quorum gets the old id");
    test.await_condition(Kind::Kafka, "a", "For an empty cluster, delete")?;
    ensure!(objects.has_pod("a-both-1").is_err(), "an empty broker has a pod");
    Ok(())
}

/// The earlier cluster had `deleteClaim`, and the new one is created at once.
fn claims_that_are_about_to_go_leave_no_id(test: &LoneOperator) -> TestResult<()> {
    let (objects, kind, claim) = (&test.objects, Kind::PersistentVolumeClaim, "data-m-m-0");
    old_claim(objects, "m", claim)?;
    let owner =
        json!({ "apiVersion": "kafka.strimzi.io/v1", "kind": "Kafka", "name": "m", "uid": "old" });
    objects.merge(
        kind,
        claim,
        json!({ "metadata": { "ownerReferences": [owner], "finalizers": null } }),
    )?;
    create_kafka(objects, "m", json!({}))?;
    test.await_condition(Kind::Kafka, "m", claim)?;
    objects.delete(kind, claim)?;
    ensure!(!has_old_id(&create(test, "m")?) && begins_quorum(objects, "m")?, "it is not new");
    Ok(())
}

fn copies_of_claims_are_no_cluster(test: &LoneOperator) -> TestResult<()> {
    for (cluster, copy) in [("b", "data-b-b-0-backup"), ("c", "backup-data-c-c-0")] {
        old_claim(&test.objects, cluster, copy)?;
        let pod = create(test, cluster)?;
        ensure!(!has_old_id(&pod), "{copy} gives the new cluster its id");
        ensure!(begins_quorum(&test.objects, cluster)?, "{copy} prevents a quorum");
    }
    Ok(())
}

/// A node that formats with another id never starts.
fn claims_of_an_earlier_cluster_change_no_id(test: &LoneOperator) -> TestResult<()> {
    let first = create(test, "d")?;
    let claims = ["data-d-old-7", "data-d-old-8"];
    claims.into_iter().try_for_each(|it| old_claim(&test.objects, "d", it))?;
    test.objects.delete(Kind::Pod, "d-d-0")?;
    ensure!(!has_old_id(&next_pod(test, "d-d-0", &first)?), "the node gets their id");
    Ok(())
}

/// The pool `e` has lost node 1 in a scale-down, and the pool `late` has got that id.
fn first_pool_takes_no_node_of_a_later_one(test: &LoneOperator) -> TestResult<()> {
    let claims = ["data-e-e-0", "data-e-e-1", "data-e-late-1"];
    claims.into_iter().try_for_each(|it| old_claim(&test.objects, "e", it))?;
    create(test, "e")?;
    let ids = test.objects.get(Kind::KafkaNodePool, "e")?["status"]["nodeIds"].take();
    ensure!(ids == json!([0]), "the first pool has the nodes {ids}");
    create_pool(&test.objects, "e", "late")?;
    next_pod(test, "e-late-1", &Value::Null).map(drop)
}

fn copy_of_a_pod_is_no_node(test: &LoneOperator) -> TestResult<()> {
    let first = create(test, "f")?;
    let metadata = json!({ "name": "debug-0", "labels": first["metadata"]["labels"] });
    test.objects.apply(Kind::Pod, json!({ "metadata": metadata, "spec": first["spec"] }))?;
    test.objects.delete(Kind::Pod, "f-f-0")?;
    next_pod(test, "f-f-0", &first)?;
    test.objects.has_pod("debug-0")
}

/// A pod is placed on a node without a region, and loses its label. Then that machine is lost.
fn status_names_what_pods_lack(test: &LoneOperator) -> TestResult<()> {
    let (objects, pod) = (&test.objects, "n-n-0");
    let first = create(test, "n")?;
    let rack = json!({ "topologyKey": "topology.kubernetes.io/region" });
    let template = json!({ "pod": { "terminationGracePeriodSeconds": 1 } });
    let spec = json!({ "kafka": { "rack": rack, "template": template } });
    objects.merge(Kind::Kafka, "n", json!({ "spec": spec }))?;
    next_pod(test, pod, &first)?;
    objects.bind(pod)?;
    test.await_condition(Kind::Kafka, "n", "Brokers [0] have no rack")?;
    objects.set_cluster(Kind::Pod, pod, None)?;
    test.await_condition(Kind::Kafka, "n", "it exists without the label")?;
    objects.set_cluster(Kind::Pod, pod, Some("n"))?;
    objects.delete(Kind::Pod, pod)?;
    test.await_condition(Kind::Kafka, "n", "The pods of nodes [0] were deleted, but have not ended")
}

/// The webhook of a controller for load balancers does not respond. So each plan is old when it gets to the pod.
fn change_that_hangs_keeps_no_evicted_pod(test: &LoneOperator) -> TestResult<()> {
    let fault = |it: std::io::Error| Failure(it.to_string());
    let listener = TcpListener::bind("127.0.0.1:0").map_err(fault)?;
    let first = create(test, "g")?;
    let rule = json!({ "apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["services"] });
    let webhook = json!({
        "name": "silent.example.com",
        "clientConfig": { "url": format!("https://{}", listener.local_addr().map_err(fault)?) },
        "rules": [rule],
        "objectSelector": { "matchLabels": { "strimzi.io/cluster": "g" } },
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
    });
    let group = "admissionregistration.k8s.io/v1";
    let kind = "ValidatingWebhookConfiguration";
    let object = json!({ "apiVersion": group, "kind": kind, "metadata": { "name": "silent" }, "webhooks": [webhook] });
    let path = format!("/apis/{group}/validatingwebhookconfigurations/silent");
    test.objects.apply_text(&path, object.to_string().into_bytes())?;
    let listeners = json!([{ "name": "far", "port": 9094, "type": "loadbalancer", "tls": false }]);
    test.objects.merge(
        Kind::Kafka,
        "g",
        json!({ "spec": { "kafka": { "listeners": listeners } } }),
    )?;
    test.objects.merge_status(Kind::Pod, "g-g-0", json!({ "phase": "Failed" }))?;
    test.until("the evicted pod is deleted", || {
        let uid = test.objects.get(Kind::Pod, "g-g-0")?["metadata"]["uid"].take();
        ensure!(uid != first["metadata"]["uid"], "it is not");
        Ok(())
    })
}

fn status_names_a_read_that_kubernetes_forbids(
    test: &LoneOperator,
    proxy: &ApiProxy,
) -> TestResult<()> {
    create(test, "h")?;
    proxy.forbid(|it| it.path.ends_with("/networkpolicies"));
    test.objects.delete(Kind::Pod, "h-h-0")?;
    test.await_condition(Kind::Kafka, "h", "injected (Forbidden)")?;
    proxy.forbid(|_| false);
    test.await_condition(Kind::Kafka, "h", "WaitingForQuorum")
}

/// A volume was removed, and its claim was kept. No spec has its size any more.
fn claim_of_a_removed_volume_keeps_no_pod_away(test: &LoneOperator) -> TestResult<()> {
    let objects = &test.objects;
    ["data-0-i-i-0", "data-1-i-i-0"].into_iter().try_for_each(|it| old_claim(objects, "i", it))?;
    objects.merge_status(
        Kind::PersistentVolumeClaim,
        "data-1-i-i-0",
        json!({ "phase": "Bound" }),
    )?;
    let volume = json!({ "id": 0, "type": "persistent-claim", "size": "1Gi" });
    let storage = json!({ "type": "jbod", "volumes": [volume] });
    let spec = json!({ "replicas": 1, "roles": ["broker", "controller"], "storage": storage });
    objects.apply(Kind::KafkaNodePool, labelled("i", "i", spec))?;
    create_kafka(objects, "i", json!({}))?;
    next_pod(test, "i-i-0", &Value::Null).map(drop)
}

/// Asks for a restart, and fails unless the pod stays for this reason.
fn keeps_pod(test: &LoneOperator, cluster: &str, why: &str) -> TestResult<()> {
    let (objects, pod) = (&test.objects, format!("{cluster}-{cluster}-0"));
    objects.annotate(Kind::Pod, &pod, "strimzi.io/manual-rolling-update", Some("true"))?;
    test.await_condition(Kind::Kafka, cluster, why)?;
    objects.has_condition(Kind::Kafka, cluster, "RestartBlocked")?;
    objects.has_pod(&pod)
}

fn node_stays_if_its_file_is_refused(test: &LoneOperator) -> TestResult<()> {
    create(test, "j")?;
    test.objects.merge(Kind::ConfigMap, "j-j-0", json!({ "immutable": true }))?;
    let config = json!({ "socket.request.max.bytes": 50_000_000 });
    test.objects.merge(Kind::Kafka, "j", json!({ "spec": { "kafka": { "config": config } } }))?;
    keeps_pod(test, "j", "ConfigMap j-j-0")
}

fn node_stays_without_a_certificate(test: &LoneOperator) -> TestResult<()> {
    create(test, "k")?;
    ["k-cluster-ca", "k-k-0"]
        .into_iter()
        .try_for_each(|it| test.objects.delete(Kind::Secret, it))?;
    keeps_pod(test, "k", "no certificate")
}

/// Kubernetes checks a quota before it notices that a claim exists.
fn full_quota_keeps_no_pod_from_its_claim(test: &LoneOperator) -> TestResult<()> {
    let (first, path) = (create(test, "l")?, "/api/v1/namespaces/default/resourcequotas/full");
    let limit = json!({ "requests.storage": "1Gi" });
    let quota = json!({ "apiVersion": "v1", "kind": "ResourceQuota", "metadata": { "name": "full" }, "spec": { "hard": limit } });
    test.objects.apply_text(path, quota.to_string().into_bytes())?;
    let status = json!({ "status": { "hard": limit, "used": limit } });
    test.objects.merge_text(&format!("{path}/status"), status.to_string())?;
    let probes = std::cell::Cell::new(0);
    test.until("Kubernetes enforces the quota", || {
        let name = format!("probe{}", probes.replace(probes.get() + 1));
        ensure!(old_claim(&test.objects, "none", &name).is_err(), "it does not");
        Ok(())
    })?;
    test.objects.delete(Kind::Pod, "l-l-0")?;
    next_pod(test, "l-l-0", &first).map(drop)
}

#[test]
fn stray_objects_and_slow_requests_harm_no_node() -> TestResult<()> {
    let mut work = WorkDir::new("strays")?;
    let server = KubeApi::start(work.path())?;
    let (objects, proxy) = (Objects::new(&server)?, ApiProxy::start(&server)?);
    let test = LoneOperator::start(&server, objects)?;
    type Step<'a> = &'a dyn Fn(&LoneOperator) -> TestResult<()>;
    let steps: [Step<'_>; 13] = [
        &cluster_id_in_the_status_gets_no_new_quorum,
        &claims_that_are_about_to_go_leave_no_id,
        &copies_of_claims_are_no_cluster,
        &claims_of_an_earlier_cluster_change_no_id,
        &first_pool_takes_no_node_of_a_later_one,
        &claim_of_a_removed_volume_keeps_no_pod_away,
        &copy_of_a_pod_is_no_node,
        &node_stays_if_its_file_is_refused,
        &node_stays_without_a_certificate,
        &status_names_what_pods_lack,
        &change_that_hangs_keeps_no_evicted_pod,
        &|test| status_names_a_read_that_kubernetes_forbids(test, &proxy),
        // The quota stays.
        &full_quota_keeps_no_pod_from_its_claim,
    ];
    for step in steps {
        step(&test)?;
        // The operator would look at each of these clusters every second.
        for kafka in test.objects.list(Kind::Kafka)? {
            test.objects
                .delete(Kind::Kafka, kafka["metadata"]["name"].as_str().unwrap_or_default())?;
        }
    }
    drop((test, proxy, server));
    work.succeeded();
    Ok(())
}

//! The operator with a Kubernetes API that fails, and with hostile resources. No pod runs.

use quorate_interop::{Failure, TestResult, WorkDir, ensure};
use quorate_kube_tests::{
    ApiFault, ApiProxy, ApiRequest, Kind, KubeApi, LoneOperator, Moment, Objects,
};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Creates a cluster with one pool of nodes with both roles.
fn create(test: &LoneOperator, cluster: &str, pool: &str, replicas: u32) -> TestResult<()> {
    let listeners = json!([{ "name": "plain", "port": 9092, "type": "internal", "tls": false }]);
    let spec = json!({ "kafka": { "listeners": listeners } });
    test.objects.apply(Kind::Kafka, json!({ "metadata": { "name": cluster }, "spec": spec }))?;
    let metadata = json!({ "name": pool, "labels": { "strimzi.io/cluster": cluster } });
    let storage = json!({ "type": "persistent-claim", "size": "1Gi" });
    let roles = ["broker", "controller"];
    let spec = json!({ "replicas": replicas, "roles": roles, "storage": storage });
    test.objects.apply(Kind::KafkaNodePool, json!({ "metadata": metadata, "spec": spec }))
}

/// Waits until the cluster has exactly these pods.
fn await_pods(test: &LoneOperator, cluster: &str, pool: &str, count: u32) -> TestResult<()> {
    let wanted: BTreeSet<String> = (0..count).map(|id| format!("{cluster}-{pool}-{id}")).collect();
    test.until(&format!("{cluster} has the pods {wanted:?}"), || {
        let pods = test.objects.list(Kind::Pod)?;
        let own =
            pods.iter().filter(|it| it["metadata"]["labels"]["strimzi.io/cluster"] == cluster);
        let names: BTreeSet<String> =
            own.filter_map(|it| it["metadata"]["name"].as_str().map(str::to_owned)).collect();
        ensure!(names == wanted, "it has {names:?}");
        Ok(())
    })
}

fn await_held(test: &LoneOperator, proxy: &ApiProxy) -> TestResult<()> {
    test.until("the operator is held", || {
        ensure!(proxy.is_held(), "it has not sent the request");
        Ok(())
    })
}

/// More watches than the operator has.
const WATCHES: usize = 20;

/// All watches are silent, so the operator does not even hear of the cluster. Then its requests fail in every way.
fn faults_only_delay(test: &LoneOperator, proxy: &ApiProxy, seed: u64) -> TestResult<()> {
    use ApiFault::*;
    test.until("the watches are silent", || {
        ensure!(proxy.injected().get(&SilentWatch) >= Some(&7), "not all are");
        Ok(())
    })?;
    let errors = [LostResponse, LateWrite, Conflict, TooManyRequests, InternalError];
    let mut faults = vec![(Hang, 1), (BrokenWatch, 3), (ExpiredWatch, 3)];
    faults.extend(errors.map(|it| (it, 4)));
    proxy.inject(seed, 4, &faults);
    create(test, "my", "pool", 3)?;
    await_pods(test, "my", "pool", 3)?;
    test.objects.set_replicas("pool", 5)?;
    await_pods(test, "my", "pool", 5)?;
    test.until("every fault has happened", || {
        let injected = proxy.injected();
        ensure!(faults.iter().all(|(it, count)| injected.get(it) == Some(count)), "{injected:?}");
        Ok(())
    })?;
    let writes = proxy.take_writes();
    ensure!(writes.iter().all(|it| it.deleted_pod().is_none()), "a pod was deleted");
    let founding = &test.objects.queue("my")?["founding"];
    ensure!(*founding == json!({ "Voters": [0, 1, 2] }), "the first voters are {founding}");
    Ok(())
}

/// A write before the deletion takes so long that another node may have failed meanwhile.
fn old_plan_deletes_no_pod(test: &LoneOperator, proxy: &ApiProxy) -> TestResult<()> {
    let objects = &test.objects;
    proxy.hold(Moment::After, |it| it.queue().is_some_and(|it| it["restarts"] != json!({})));
    objects.annotate(Kind::Pod, "my-pool-4", "strimzi.io/manual-rolling-update", Some("true"))?;
    await_held(test, proxy)?;
    objects.merge_status(Kind::Kafka, "my", json!({ "conditions": [] }))?;
    proxy.hold(Moment::Before, |it| it.status_of("my").is_some());
    await_held(test, proxy)?;
    // The age of the plan is the subject.
    let held = Instant::now();
    test.until("the plan is old", || {
        ensure!(held.elapsed() > Duration::from_secs(15), "it is fresh");
        Ok(())
    })?;
    proxy.release();
    test.await_log("too old to restart node 4")?;
    test.until("the next plan restarts the node", || {
        ensure!(proxy.take_writes().iter().any(|it| it.deleted_pod().is_some()), "it does not");
        Ok(())
    })
}

fn mistakes_stay_in_their_cluster(test: &LoneOperator) -> TestResult<()> {
    let objects = &test.objects;
    let metadata = json!({ "name": "far-quorate-queue" });
    let queue = json!({ "version": 1, "epoch": u32::MAX }).to_string();
    objects.apply(Kind::ConfigMap, json!({ "metadata": metadata, "data": { "queue": queue } }))?;
    create(test, "far", "ahead", 1)?;
    test.await_log("has seen epoch 4294967295")?;
    let renewal =
        || Ok::<Value, Failure>(objects.get(Kind::Lease, "quorate-operator")?["spec"].take());
    // The first of them may have begun earlier.
    for _ in 0..2 {
        let before = renewal()?;
        test.until("the lease is renewed", || {
            ensure!(renewal()? != before, "it is not");
            Ok(())
        })?;
    }

    create(test, "huge", "many", 2_000_000_000)?;
    test.await_condition(Kind::KafkaNodePool, "many", "InvalidSpec")?;

    create(test, "a", "b-c", 1)?;
    await_pods(test, "a", "b-c", 1)?;
    let before = objects.get(Kind::ConfigMap, "a-b-c-0")?;
    create(test, "a-b", "c", 1)?;
    test.await_condition(Kind::Kafka, "a-b", "it belongs to cluster a;")?;
    ensure!(objects.get(Kind::ConfigMap, "a-b-c-0")? == before, "one cluster has changed another");
    Ok(())
}

#[test]
fn operator_outlasts_faults_and_hostile_resources() -> TestResult<()> {
    let seed = std::env::var("QUORATE_SEED").ok().and_then(|it| it.parse().ok()).unwrap_or(1);
    let mut work = WorkDir::new("api-faults")?;
    let server = KubeApi::start(work.path())?;
    let (objects, proxy) = (Objects::new(&server)?, ApiProxy::start(&server)?);
    proxy.inject(seed, 1, &[(ApiFault::SilentWatch, WATCHES)]);
    let test = LoneOperator::start(&server, objects)?;
    faults_only_delay(&test, &proxy, seed)?;
    old_plan_deletes_no_pod(&test, &proxy)?;
    mistakes_stay_in_their_cluster(&test)?;
    drop((test, proxy, server));
    work.succeeded();
    Ok(())
}

/// What a request does, with `*` for the name of its cluster.
fn purpose(request: &ApiRequest, cluster: &str) -> String {
    let name = request.body["metadata"]["name"].as_str().unwrap_or_default();
    format!("{} {} {name}", request.method, request.path).replace(cluster, "*")
}

/// Asks for a restart of the cluster's only node, if it has a pod.
fn ask_for_restart(test: &LoneOperator, cluster: &str) -> TestResult<()> {
    let pod = format!("{cluster}-{cluster}-0");
    test.objects.annotate(Kind::Pod, &pod, "strimzi.io/manual-rolling-update", Some("true"))
}

/// The first cluster shows which writes the operator needs. Each further one is refused one of them.
#[test]
fn status_names_every_write_that_kubernetes_forbids() -> TestResult<()> {
    let mut work = WorkDir::new("forbidden")?;
    let server = KubeApi::start(work.path())?;
    let (objects, proxy) = (Objects::new(&server)?, ApiProxy::start(&server)?);
    let test = LoneOperator::start(&server, objects)?;
    create(&test, "first", "first", 1)?;
    await_pods(&test, "first", "first", 1)?;
    let uid =
        || TestResult::Ok(test.objects.get(Kind::Pod, "first-first-0")?["metadata"]["uid"].take());
    let old = uid()?;
    ask_for_restart(&test, "first")?;
    test.until("the node has another pod", || {
        ensure!(uid()? != old && uid()?.is_string(), "it has not");
        Ok(())
    })?;
    let writes = proxy.take_writes().into_iter();
    let writes = writes.filter(|it| !it.path.ends_with("/events") && !it.path.contains("/kafkas/"));
    let purposes = BTreeSet::from_iter(writes.map(|it| purpose(&it, "first")));
    ensure!(purposes.len() > 12, "{purposes:#?}");
    let clusters = Vec::from_iter((10..).map(|it| format!("c{it}")).zip(purposes));
    let forbidden = clusters.clone();
    proxy.forbid(move |request| forbidden.iter().any(|(name, it)| purpose(request, name) == *it));
    clusters.iter().try_for_each(|(name, _)| create(&test, name, name, 1))?;
    for (name, purpose) in clusters.iter().filter(|(_, it)| it.starts_with("DELETE")) {
        test.until(&format!("there is a pod for {purpose}"), || ask_for_restart(&test, name))?;
    }
    for (name, purpose) in &clusters {
        test.until(&format!("{name} says that it cannot {purpose}"), || {
            test.objects.has_condition(Kind::Kafka, name, "injected (Forbidden)").map(drop)
        })?;
    }
    drop((test, proxy, server));
    work.succeeded();
    Ok(())
}

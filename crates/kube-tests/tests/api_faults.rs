//! The operator with a Kubernetes API that fails, and with hostile resources. No pod runs.

use quorate_interop::{DEADLINE, Failure, Process, TestResult, WorkDir, ensure, wait_for};
use quorate_kube_tests::{
    ApiFault, ApiProxy, Kind, KubeApi, Moment, Objects, conditions, start_operator,
};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

struct Test {
    operator: Process,
    proxy: ApiProxy,
    objects: Objects,
}

impl Test {
    fn until(&self, what: &str, check: impl Fn() -> TestResult<()>) -> TestResult<()> {
        let paced = || check().inspect_err(|_| std::thread::sleep(Duration::from_millis(300)));
        let result = wait_for(what, 3 * DEADLINE, paced);
        result.map_err(|it| Failure(format!("{it}\n{}", self.operator.log_tail())))
    }

    /// Creates a cluster with one pool of nodes with both roles.
    fn create(&self, cluster: &str, pool: &str, replicas: u32) -> TestResult<()> {
        let listeners =
            json!([{ "name": "plain", "port": 9092, "type": "internal", "tls": false }]);
        let spec = json!({ "kafka": { "listeners": listeners } });
        self.objects
            .apply(Kind::Kafka, json!({ "metadata": { "name": cluster }, "spec": spec }))?;
        let metadata = json!({ "name": pool, "labels": { "strimzi.io/cluster": cluster } });
        let storage = json!({ "type": "persistent-claim", "size": "1Gi" });
        let roles = ["broker", "controller"];
        let spec = json!({ "replicas": replicas, "roles": roles, "storage": storage });
        self.objects.apply(Kind::KafkaNodePool, json!({ "metadata": metadata, "spec": spec }))
    }

    /// Waits until the cluster has exactly these pods.
    fn await_pods(&self, cluster: &str, pool: &str, count: u32) -> TestResult<()> {
        let wanted: BTreeSet<String> =
            (0..count).map(|id| format!("{cluster}-{pool}-{id}")).collect();
        self.until(&format!("{cluster} has the pods {wanted:?}"), || {
            let pods = self.objects.list(Kind::Pod)?;
            let own =
                pods.iter().filter(|it| it["metadata"]["labels"]["strimzi.io/cluster"] == cluster);
            let names: BTreeSet<String> =
                own.filter_map(|it| it["metadata"]["name"].as_str().map(str::to_owned)).collect();
            ensure!(names == wanted, "it has {names:?}");
            Ok(())
        })
    }

    fn await_condition(&self, kind: Kind, name: &str, text: &str) -> TestResult<()> {
        self.until(&format!("{name} says {text:?}"), || {
            let said = conditions(&self.objects.get(kind, name)?["status"]);
            ensure!(said.contains(text), "it says {said}");
            Ok(())
        })
    }

    fn await_log(&self, text: &str) -> TestResult<()> {
        self.until(&format!("the operator logs {text:?}"), || {
            let log = std::fs::read_to_string(self.operator.log()).unwrap_or_default();
            ensure!(log.contains(text), "it does not");
            Ok(())
        })
    }

    fn await_held(&self) -> TestResult<()> {
        self.until("the operator is held", || {
            ensure!(self.proxy.is_held(), "it has not sent the request");
            Ok(())
        })
    }
}

/// More watches than the operator has.
const WATCHES: usize = 20;

/// All watches are silent, so the operator does not even hear of the cluster. Then its requests fail in every way.
fn faults_only_delay(test: &Test, seed: u64) -> TestResult<()> {
    use ApiFault::*;
    test.until("the watches are silent", || {
        ensure!(test.proxy.injected().get(&SilentWatch) >= Some(&7), "not all are");
        Ok(())
    })?;
    let errors = [LostResponse, LateWrite, Conflict, TooManyRequests, InternalError];
    let mut faults = vec![(Hang, 1), (BrokenWatch, 3), (ExpiredWatch, 3)];
    faults.extend(errors.map(|it| (it, 4)));
    test.proxy.inject(seed, 4, &faults);
    test.create("my", "pool", 3)?;
    test.await_pods("my", "pool", 3)?;
    test.objects.set_replicas("pool", 5)?;
    test.await_pods("my", "pool", 5)?;
    test.until("every fault has happened", || {
        let injected = test.proxy.injected();
        ensure!(faults.iter().all(|(it, count)| injected.get(it) == Some(count)), "{injected:?}");
        Ok(())
    })?;
    let writes = test.proxy.take_writes();
    ensure!(writes.iter().all(|it| it.deleted_pod().is_none()), "a pod was deleted");
    let founding = &test.objects.queue("my")?["founding"];
    ensure!(*founding == json!({ "Voters": [0, 1, 2] }), "the first voters are {founding}");
    Ok(())
}

/// A write before the deletion takes so long that another node may have failed meanwhile.
fn old_plan_deletes_no_pod(test: &Test) -> TestResult<()> {
    let Test { proxy, objects, .. } = test;
    proxy.hold(Moment::After, |it| it.queue().is_some_and(|it| it["restarts"] != json!({})));
    objects.annotate(Kind::Pod, "my-pool-4", "strimzi.io/manual-rolling-update", Some("true"))?;
    test.await_held()?;
    objects.merge_status(Kind::Kafka, "my", json!({ "conditions": [] }))?;
    proxy.hold(Moment::Before, |it| it.status_of("my").is_some());
    test.await_held()?;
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

fn mistakes_stay_in_their_cluster(test: &Test) -> TestResult<()> {
    let objects = &test.objects;
    let metadata = json!({ "name": "far-quorate-queue" });
    let queue = json!({ "version": 1, "epoch": u32::MAX }).to_string();
    objects.apply(Kind::ConfigMap, json!({ "metadata": metadata, "data": { "queue": queue } }))?;
    test.create("far", "ahead", 1)?;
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

    test.create("huge", "many", 2_000_000_000)?;
    test.await_condition(Kind::KafkaNodePool, "many", "InvalidSpec")?;

    test.create("a", "b-c", 1)?;
    test.await_pods("a", "b-c", 1)?;
    let before = objects.get(Kind::ConfigMap, "a-b-c-0")?;
    test.create("a-b", "c", 1)?;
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
    let test = Test { operator: start_operator(&server, "operator")?, proxy, objects };
    faults_only_delay(&test, seed)?;
    old_plan_deletes_no_pod(&test)?;
    mistakes_stay_in_their_cluster(&test)?;
    drop((test, server));
    work.succeeded();
    Ok(())
}

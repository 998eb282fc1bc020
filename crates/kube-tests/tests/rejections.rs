//! Kubernetes, a broker or a controller refuses the operator. The status says so, and the mistake can be taken back.

use quorate_interop::{Failure, TestResult, WorkDir, ensure};
use quorate_kube_tests::{
    ApiProxy, Credentials, Kind, Moment, OperatedCluster, labelled, small_moves,
};
use serde_json::{Value, json};

const POOL: &str = "disks";
const CONTROLLER: &str = "my-controllers-1";
const BROKER: &str = "my-disks-1";

fn pool(volumes: &[(u32, &str)]) -> Value {
    let volume =
        |(id, size): &(u32, &str)| json!({ "id": id, "type": "persistent-claim", "size": size });
    let storage = json!({ "type": "jbod", "volumes": Vec::from_iter(volumes.iter().map(volume)) });
    labelled(POOL, "my", json!({ "replicas": 1, "roles": ["broker"], "storage": storage }))
}

fn listeners(name: &str) -> Value {
    json!([{ "name": name, "port": 9092, "type": "internal", "tls": false }])
}

/// Restores the first spec, and waits until nothing is left of another one.
fn take_back(test: &mut OperatedCluster) -> TestResult<()> {
    let objects = test.objects.clone();
    objects.apply(Kind::KafkaNodePool, pool(&[(0, "1Gi")]))?;
    test.until("the queue has the first volume, and the cluster no warning", || {
        let volumes = objects.queue("my")?["shapes"][POOL]["volumes"].take();
        ensure!(volumes[0]["claim"]["bytes"] == 1 << 30 && volumes[1].is_null(), "{volumes}");
        let status = objects.has_condition(Kind::Kafka, "my", "Ready Completed")?;
        ensure!(status["conditions"][1].is_null(), "{status}");
        Ok(())
    })?;
    test.take_stops();
    Ok(())
}

fn keeps_running(test: &mut OperatedCluster, text: &str) -> TestResult<()> {
    test.await_condition(Kind::Kafka, "my", text)?;
    ensure!(test.take_stops().is_empty(), "the broker has stopped");
    test.objects.has_pod(BROKER)
}

#[test]
fn refused_specs_stop_no_broker_for_good() -> TestResult<()> {
    let mut work = WorkDir::new("rejections")?;
    let spec = json!({ "kafka": { "listeners": listeners("plain") } });
    let mut test = OperatedCluster::start_after(work.path(), spec, [0, 1], true, |objects| {
        objects.apply(Kind::KafkaNodePool, pool(&[(0, "1Gi")]))
    })?;
    let objects = test.objects.clone();
    objects.apply(Kind::KafkaNodePool, pool(&[(0, "1Gi"), (0, "2Gi")]))?;
    keeps_running(&mut test, "volumes[1] (another volume has its id)")?;
    // Its class cannot grow.
    objects.apply(Kind::KafkaNodePool, pool(&[(0, "100Ti")]))?;
    keeps_running(&mut test, "ChangeFailed")?;
    take_back(&mut test)?;

    let name_listener = |name| {
        objects.merge(
            Kind::Kafka,
            "my",
            json!({ "spec": { "kafka": { "listeners": listeners(name) } } }),
        )
    };
    name_listener("replication")?;
    keeps_running(&mut test, "Kubernetes would refuse its Pod my-disks-1")?;
    name_listener("plain")?;
    take_back(&mut test)?;

    objects.apply(Kind::KafkaNodePool, pool(&[(0, "1Gi"), (1, "10GB")]))?;
    keeps_running(&mut test, "would refuse its PersistentVolumeClaim data-1-my-disks-1")?;
    objects.delete(Kind::Pod, BROKER)?;
    test.await_condition(Kind::Kafka, "my", "cannot create the pod of node 1")?;
    take_back(&mut test)?;

    // Nothing provides the volume, so the next pod does not start.
    test.crash(BROKER)?;
    objects.apply(Kind::KafkaNodePool, pool(&[(0, "1Gi"), (2, "1Gi")]))?;
    let await_pod = |test: &mut OperatedCluster, has_volume: bool| {
        test.until("the broker has its next pod", || {
            let pod = objects.get(Kind::Pod, BROKER)?;
            if pod["metadata"]["deletionTimestamp"].is_string() {
                objects.remove_pod(BROKER)?;
            }
            ensure!(
                pod.is_object() && pod["spec"].to_string().contains("data-2") == has_volume,
                "it has not"
            );
            Ok(())
        })
    };
    await_pod(&mut test, true)?;
    objects.apply(Kind::KafkaNodePool, pool(&[(0, "1Gi")]))?;
    await_pod(&mut test, false)?;
    test.kubelet.resume(BROKER);
    take_back(&mut test)?;
    drop(test);
    work.succeeded();
    Ok(())
}

fn configure(test: &OperatedCluster, config: Value) -> TestResult<()> {
    test.objects.merge(Kind::Kafka, "my", json!({ "spec": { "kafka": { "config": config } } }))
}

fn lost_pod_gets_the_last_valid_settings(test: &mut OperatedCluster) -> TestResult<()> {
    let objects = test.objects.clone();
    configure(test, json!({ "log.retention.ms": "365d" }))?;
    test.await_condition(Kind::Kafka, "my", "all settings stay as they were")?;
    let old = objects.get(Kind::Pod, CONTROLLER)?["metadata"]["uid"].take();
    objects.delete(Kind::Pod, CONTROLLER)?;
    test.until("the controller has a new pod", || {
        let new = objects.get(Kind::Pod, CONTROLLER)?["metadata"]["uid"].clone();
        ensure!(!new.is_null() && new != old, "it has {new}");
        Ok(())
    })?;
    let file = objects.get(Kind::ConfigMap, CONTROLLER)?["data"].to_string();
    ensure!(file.contains("node.id=") && !file.contains("365d"), "the file is {file}");
    test.change(json!({ "config": { "log.retention.ms": null } })).map(drop)
}

fn setting_that_closes_all_listeners_is_corrected(test: &mut OperatedCluster) -> TestResult<()> {
    let kafka = test.clients(&[0]);
    test.change(json!({ "config": { "max.connections.per.ip.overrides": "192.0.2.1:9" } }))?;
    test.change(json!({ "config": { "max.connections.per.ip": 0 } }))?;
    test.until("the broker refuses clients", || {
        ensure!(kafka.admin().is_err(), "it does not");
        Ok(())
    })?;
    configure(test, json!({ "max.connections.per.ip": 1000 }))?;
    test.until("the broker accepts clients", || kafka.admin()).map(drop)
}

/// The edits come faster than the operator can store them.
fn edits_of_a_rebalance_keep_no_pod_away(
    test: &mut OperatedCluster,
    proxy: &ApiProxy,
) -> TestResult<()> {
    let (objects, pod) = (test.objects.clone(), "my-controllers-3");
    let old = objects.get(Kind::Pod, pod)?["metadata"]["uid"].take();
    let mut edits = 0;
    let mut edit = || -> TestResult<()> {
        edits += 1;
        let newest = edits;
        objects.rebalance("restless", json!({ "concurrentLeaderMovements": newest }))?;
        // The operator stores each edit only after the next one was made.
        proxy.hold(Moment::Before, move |it| {
            it.queue().is_some_and(|it| it["rebalances"][0]["generation"] == newest)
        });
        Ok(())
    };
    edit()?;
    objects.delete(Kind::Pod, pod)?;
    test.until("the controller has a new pod", || {
        edit()?;
        let uid = objects.get(Kind::Pod, pod)?["metadata"]["uid"].take();
        ensure!(uid.is_string() && uid != old, "it has not");
        Ok(())
    })?;
    proxy.release();
    objects.delete(Kind::KafkaRebalance, "restless")?;
    test.await_ready().map(drop)
}

fn queue_that_cannot_be_stored_is_reported(test: &mut OperatedCluster) -> TestResult<()> {
    test.objects.merge(Kind::ConfigMap, "my-quorate-queue", json!({ "immutable": true }))?;
    configure(test, json!({ "log.retention.ms": 1_000_000 }))?;
    test.await_condition(
        Kind::Kafka,
        "my",
        "NotReady ChangeFailed: The operator cannot store the queue",
    )?;
    test.objects.delete(Kind::ConfigMap, "my-quorate-queue")?;
    test.await_ready().map(drop)
}

/// It is the first one in the operator's list.
fn standby_that_refuses_the_operator_hides_no_metadata(
    test: &mut OperatedCluster,
) -> TestResult<()> {
    let (objects, pod) = (test.objects.clone(), "my-controllers-1");
    let file = objects.get(Kind::ConfigMap, pod)?["data"]["server.properties"].take();
    let line = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let file = format!("{}{line}\n", file.as_str().unwrap_or_default());
    objects.merge(Kind::ConfigMap, pod, json!({ "data": { "server.properties": file } }))?;
    test.kubelet.runner.process(pod).ok_or(Failure::new("it has no process"))?.kill();
    let kafka = test.clients(&[0]);
    test.until("another controller leads", || {
        ensure!(kafka.quorum()?.0 != 1, "none does");
        Ok(())
    })?;
    test.kubelet.stall(pod);
    test.kubelet.resume(pod);
    let operator = Credentials::of_operator(&objects)?;
    test.wait("it listens again", |pods| operator.admin(&format!("{}:9090", pods.address(pod))))?;
    test.restart_operator(|_| Ok(()))
}

/// Removing the finalizer is the usual cure for a claim that stays `Terminating`.
fn claim_that_is_gone_still_blocks_a_restart(test: &mut OperatedCluster) -> TestResult<()> {
    let (objects, claim) = (test.objects.clone(), "data-my-brokers-0");
    objects.merge(
        Kind::PersistentVolumeClaim,
        claim,
        json!({ "metadata": { "finalizers": null } }),
    )?;
    objects.delete(Kind::PersistentVolumeClaim, claim)?;
    test.take_stops();
    objects.annotate(
        Kind::Pod,
        "my-brokers-0",
        "strimzi.io/manual-rolling-update",
        Some("true"),
    )?;
    test.await_condition(Kind::Kafka, "my", "partitions such as alone-0 have no other replica")?;
    objects.has_pod("my-brokers-0")
}

#[test]
fn operator_is_neither_locked_out_nor_starved() -> TestResult<()> {
    let mut work = WorkDir::new("locked")?;
    let spec = json!({ "kafka": { "listeners": listeners("plain"), "config": small_moves() } });
    let mut test = OperatedCluster::start_with(work.path(), spec, [1, 3], true)?;
    test.clients(&[0]).create_filled("alone", &[&[0]], 0)?;
    lost_pod_gets_the_last_valid_settings(&mut test)?;
    setting_that_closes_all_listeners_is_corrected(&mut test)?;
    let proxy = test.proxy()?;
    edits_of_a_rebalance_keep_no_pod_away(&mut test, &proxy)?;
    queue_that_cannot_be_stored_is_reported(&mut test)?;
    standby_that_refuses_the_operator_hides_no_metadata(&mut test)?;
    // Only the metadata tells the operator of the partition.
    claim_that_is_gone_still_blocks_a_restart(&mut test)?;
    drop(test);
    work.succeeded();
    Ok(())
}

//! Specs with which Kubernetes would not run a broker. Each can be taken back.

use quorate_interop::{TestResult, WorkDir, ensure};
use quorate_kube_tests::{Kind, OperatedCluster, labelled};
use serde_json::{Value, json};

const POOL: &str = "disks";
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

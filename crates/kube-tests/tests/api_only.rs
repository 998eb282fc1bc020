//! Tests that need a real Kubernetes API, but no Kafka.

use quorate_interop::{DEADLINE, Process, TestResult, WorkDir, ensure, wait_for};
use quorate_kube_tests::{Kind, KubeApi, Objects, start_operator};
use serde_json::json;

/// Waits until this process holds the lease, and the queue has the lease's epoch. Returns that epoch.
fn await_owner(objects: &Objects, name: &str, process: &Process, above: u64) -> TestResult<u64> {
    wait_for(&format!("{name} owns the queue"), DEADLINE, || {
        let lease = &objects.get(Kind::Lease, "quorate-operator")?["spec"];
        let epoch = lease["leaseTransitions"].as_u64().unwrap_or_default();
        let queue = &objects.get(Kind::ConfigMap, "my-quorate-queue")?["data"]["queue"];
        let has_queue =
            queue.as_str().is_some_and(|it| it.contains(&format!("\"epoch\":{epoch},")));
        ensure!(
            lease["holderIdentity"] == name && has_queue && epoch > above,
            "{lease}, {queue}:\n{}",
            process.log_tail()
        );
        Ok(epoch)
    })
}

#[test]
fn standby_takes_over_and_survives_a_lost_lease() -> TestResult<()> {
    let mut work = WorkDir::new("lease")?;
    let server = KubeApi::start(work.path())?;
    let objects = Objects::new(&server)?;
    let listeners = json!([{ "name": "plain", "port": 9092, "type": "internal", "tls": false }]);
    objects.apply(
        Kind::Kafka,
        json!({ "metadata": { "name": "my" }, "spec": { "kafka": { "listeners": listeners } } }),
    )?;
    let metadata = json!({ "name": "pool", "labels": { "strimzi.io/cluster": "my" } });
    let spec = json!({ "replicas": 1, "roles": ["broker"], "storage": { "type": "ephemeral" } });
    objects.apply(Kind::KafkaNodePool, json!({ "metadata": metadata, "spec": spec }))?;
    let mut first = start_operator(&server, "first")?;
    let epoch = await_owner(&objects, "first", &first, 0)?;
    let mut second = start_operator(&server, "second")?;
    first.kill();
    let epoch = await_owner(&objects, "second", &second, epoch)?;
    second.kill();
    // A new lease begins at epoch 1, which the queue refuses.
    objects.delete(Kind::Lease, "quorate-operator")?;
    let third = start_operator(&server, "third")?;
    await_owner(&objects, "third", &third, epoch)?;
    wait_for("the pool has the finalizer", DEADLINE, || {
        let pool = objects.get(Kind::KafkaNodePool, "pool")?;
        ensure!(
            pool["metadata"]["finalizers"][0].is_string() && pool["status"]["replicas"] == 1,
            "{pool}"
        );
        Ok(())
    })?;
    objects.delete(Kind::KafkaNodePool, "pool")?;
    objects.delete(Kind::Kafka, "my")?;
    wait_for("the pool goes with its cluster", DEADLINE, || {
        ensure!(objects.get(Kind::KafkaNodePool, "pool")?.is_null(), "{}", third.log_tail());
        Ok(())
    })?;
    // No garbage collector runs here, so the old queue stays.
    let spec = json!({ "kafka": { "listeners": listeners } });
    objects.apply(Kind::Kafka, json!({ "metadata": { "name": "my" }, "spec": spec }))?;
    wait_for("a new cluster does not take the old queue", DEADLINE, || {
        let status = objects.get(Kind::Kafka, "my")?["status"].to_string();
        ensure!(status.contains("ConfigMap my-quorate-queue"), "{status}");
        Ok(())
    })?;
    drop((third, server));
    work.succeeded();
    Ok(())
}

/// Strimzi has written the Service before an adoption, and writes it again after a hand-back.
#[test]
fn service_loses_what_only_strimzi_has_written() -> TestResult<()> {
    const NAME: &str = "my-kafka-out-bootstrap";
    let mut work = WorkDir::new("fields")?;
    let server = KubeApi::start(work.path())?;
    let objects = Objects::new(&server)?;
    let as_strimzi = |port: u16| {
        let labels = json!({ "strimzi.io/cluster": "my", "team": "a" });
        let metadata =
            json!({ "name": NAME, "labels": labels, "annotations": { "scheme": "public" } });
        let ports = json!([{ "name": "tcp-out", "port": port, "targetPort": "tcp-out", "protocol": "TCP", "nodePort": 30_567 }]);
        let spec = json!({ "type": "NodePort", "externalIPs": ["203.0.113.7"], "ports": ports });
        let service = json!({ "metadata": metadata, "spec": spec });
        objects.apply_as("strimzi-kafka-operator", Kind::Service, service)
    };
    let listen = |port: u16| {
        let listeners = json!([{ "name": "out", "port": port, "type": "nodeport", "tls": false }]);
        let spec = json!({ "kafka": { "listeners": listeners } });
        objects.apply(Kind::Kafka, json!({ "metadata": { "name": "my" }, "spec": spec }))
    };
    as_strimzi(9095)?;
    listen(9095)?;
    for role in ["broker", "controller"] {
        let metadata = json!({ "name": role, "labels": { "strimzi.io/cluster": "my" } });
        let spec = json!({ "replicas": 1, "roles": [role], "storage": { "type": "ephemeral" } });
        objects.apply(Kind::KafkaNodePool, json!({ "metadata": metadata, "spec": spec }))?;
    }
    let operator = start_operator(&server, "only")?;
    let await_port = |port: u16| {
        wait_for("the Service is as the listener says", DEADLINE, || {
            let service = objects.get(Kind::Service, NAME)?;
            let (metadata, spec) = (&service["metadata"], &service["spec"]);
            let wanted = json!([{ "name": "tcp-out", "port": port, "targetPort": port, "protocol": "TCP", "nodePort": 30_567 }]);
            let is_closed =
                spec["externalIPs"].is_null() && metadata["annotations"]["scheme"].is_null();
            ensure!(
                spec["ports"] == wanted && is_closed && metadata["labels"]["team"] == "a",
                "{service}\n{}",
                operator.log_tail()
            );
            Ok(())
        })
    };
    await_port(9095)?;
    as_strimzi(9095)?;
    await_port(9095)?;
    listen(9096)?;
    await_port(9096)?;
    drop((operator, server));
    work.succeeded();
    Ok(())
}

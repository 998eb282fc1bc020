//! Somebody who may write only topics, users and rebalances tries to stop the operator, and so do mistakes. No pod runs.

use quorate_interop::{Failure, TestResult, WorkDir, ensure};
use quorate_kube_tests::{Kind, KubeApi, LoneOperator, Objects, labelled, metrics_of};
use quorate_security::settings::{StoreSource, TlsSettings};
use quorate_security::{Secret, tls};
use rustls::{ServerConnection, StreamOwned};
use serde_json::json;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};

/// Creates a cluster with a pool of the same name.
fn create(objects: &Objects, cluster: &str, replicas: u32) -> TestResult<()> {
    let listeners = json!([{ "name": "plain", "port": 9092, "type": "internal", "tls": false }]);
    let spec = json!({ "kafka": { "listeners": listeners } });
    objects.apply(Kind::Kafka, json!({ "metadata": { "name": cluster }, "spec": spec }))?;
    let (roles, storage) = (["broker", "controller"], json!({ "type": "ephemeral" }));
    let spec = json!({ "replicas": replicas, "roles": roles, "storage": storage });
    objects.apply(Kind::KafkaNodePool, labelled(cluster, cluster, spec))
}

fn await_pod(test: &LoneOperator, name: &str) -> TestResult<()> {
    test.until(&format!("the pod {name} exists"), || {
        ensure!(!test.objects.get(Kind::Pod, name)?.is_null(), "it does not");
        Ok(())
    })
}

/// Kubernetes stores these objects, and the operator's libraries cannot read them. One of them would fail the whole list.
fn create_unreadable_objects(objects: &Objects) -> TestResult<()> {
    let path = |end: &str| format!("/apis/kafka.strimzi.io/v1/namespaces/default/{end}");
    objects.apply(Kind::KafkaTopic, labelled("deep", "elsewhere", json!({})))?;
    let deep = format!(r#"{{"spec":{{"config":{{"a":{}{}}}}}}}"#, "[".repeat(200), "]".repeat(200));
    objects.merge_text(&path("kafkatopics/deep"), deep)?;
    objects.apply(Kind::KafkaRebalance, labelled("late", "a", json!({})))?;
    let entry = json!({
        "manager": "late", "operation": "Update", "apiVersion": "kafka.strimzi.io/v1", "time": "9999-12-31T23:59:59Z",
        "fieldsType": "FieldsV1", "fieldsV1": { "f:spec": {} },
    });
    let late = json!({ "metadata": { "managedFields": [entry] } });
    objects.merge_text(&path("kafkarebalances/late"), late.to_string())
}

fn deep_topic_blocks_no_other(test: &LoneOperator) -> TestResult<()> {
    test.objects.apply(Kind::KafkaTopic, labelled("plain", "nowhere", json!({})))?;
    test.await_condition(Kind::KafkaTopic, "plain", "UnknownCluster")
}

/// Such a topic took 560 MiB.
fn huge_spec_is_not_read(test: &LoneOperator) -> TestResult<()> {
    let spec = json!({ "config": { "a": vec![json!({ "": 0 }); 150_000] } });
    test.objects.apply(Kind::KafkaTopic, labelled("huge", "nowhere", spec))?;
    test.await_condition(Kind::KafkaTopic, "huge", "The spec is too large")?;
    let mib = test.operator.peak_mib()?;
    ensure!(mib < 128, "the operator has taken {mib} MiB");
    test.objects.merge(Kind::KafkaTopic, "huge", json!({ "spec": { "config": null } }))?;
    test.await_condition(Kind::KafkaTopic, "huge", "UnknownCluster")
}

fn late_rebalance_blocks_no_node(test: &LoneOperator) -> TestResult<()> {
    create(&test.objects, "a", 1)?;
    await_pod(test, "a-a-0")
}

/// Its status would repeat the command, and then the object would be too large for Kubernetes.
fn rebalance_without_room_for_a_status_blocks_no_node(test: &LoneOperator) -> TestResult<()> {
    let mut full = labelled("full", "b", json!({ "excludedTopics": "x".repeat(1_200_000) }));
    full["metadata"]["annotations"] = json!({ "strimzi.io/rebalance": "x".repeat(250_000) });
    test.objects.apply(Kind::KafkaRebalance, full)?;
    create(&test.objects, "b", 1)?;
    await_pod(test, "b-b-0")?;
    test.await_condition(Kind::Kafka, "b", "too large")?;
    test.objects.delete(Kind::KafkaRebalance, "full")
}

fn only_a_topic_changes_its_replicas(test: &LoneOperator) -> TestResult<()> {
    create(&test.objects, "c", 1)?;
    // Without Kafka, the operator leaves the claims as they are.
    for (name, topic) in [("all", "[a-z]+"), ("own", "own")] {
        let spec = json!({ "topicName": topic, "replicas": 1 });
        test.objects.apply(Kind::KafkaTopic, labelled(name, "c", spec))?;
        test.await_condition(Kind::KafkaTopic, name, "WaitingForQuorum")?;
        test.objects.merge_status(Kind::KafkaTopic, name, json!({ "topicName": topic }))?;
    }
    for (name, target, answer) in [
        ("all-replicas", "[a-z]+=1", "no KafkaTopic"),
        ("orders-replicas", "orders=1", "no KafkaTopic"),
        ("own-replicas", "own=1", "PendingProposal"),
    ] {
        let mut rebalance = labelled(name, "c", json!({}));
        rebalance["metadata"]["annotations"] = json!({ "quorate.io/topic-replicas": target });
        test.objects.apply(Kind::KafkaRebalance, rebalance)?;
        test.await_condition(Kind::KafkaRebalance, name, answer)?;
    }
    let pause = json!({ "annotations": { "strimzi.io/pause-reconciliation": "true" } });
    test.objects.merge(Kind::KafkaTopic, "own", json!({ "metadata": pause }))?;
    test.await_condition(Kind::KafkaRebalance, "own-replicas", "ReconciliationPaused")
}

/// The operator makes such a Secret for a `KafkaUser` with the name of a node that comes later.
fn taken_secret_blocks_no_other(test: &LoneOperator) -> TestResult<()> {
    let labels = json!({ "strimzi.io/cluster": "d", "strimzi.io/kind": "KafkaUser" });
    test.objects
        .apply(Kind::Secret, json!({ "metadata": { "name": "d-d-0", "labels": labels } }))?;
    create(&test.objects, "d", 2)?;
    await_pod(test, "d-d-1")?;
    test.await_condition(Kind::Kafka, "d", "the Secret d-d-0")
}

fn invented_clusters_are_forgotten(test: &LoneOperator) -> TestResult<()> {
    for cluster in (0..10).map(|it| format!("invented-{it}")) {
        test.objects.apply(Kind::KafkaUser, labelled("wanderer", &cluster, json!({})))?;
        test.objects.apply(Kind::KafkaRebalance, labelled("wanderer", &cluster, json!({})))?;
    }
    test.await_condition(Kind::KafkaUser, "wanderer", "UnknownCluster")?;
    test.objects.delete(Kind::KafkaUser, "wanderer")?;
    test.until("the invented clusters are forgotten", || {
        let text = metrics_of(&test.operator)?;
        ensure!(text.contains("cluster=\"c\"") && !text.contains("invented-"), "{text}");
        Ok(())
    })?;
    // A forgotten cluster gets its task again.
    test.objects.apply(Kind::KafkaUser, labelled("back", "invented-0", json!({})))?;
    test.await_condition(Kind::KafkaUser, "back", "UnknownCluster")
}

/// This is an administrator's mistake. Kubernetes refuses to look for such a name.
fn impossible_name_of_a_secret_gets_a_condition(test: &LoneOperator) -> TestResult<()> {
    create(&test.objects, "e", 1)?;
    let own = json!({ "secretName": "other/secret", "certificate": "c", "key": "k" });
    let listener = json!({ "name": "tls", "port": 9093, "type": "internal", "tls": true, "configuration": { "brokerCertChainAndKey": own } });
    test.objects.merge(
        Kind::Kafka,
        "e",
        json!({ "spec": { "kafka": { "listeners": [listener] } } }),
    )?;
    test.await_condition(Kind::Kafka, "e", "the Secret other/secret")
}

/// A balancer whose task `t` is active, and that cannot stop it. It reports each request to stop.
fn stubborn_balancer(objects: &Objects, listener: TcpListener) -> TestResult<Receiver<()>> {
    let mut files = objects.secret("f-cruise-control-certs")?;
    let [certificates, key] =
        ["crt", "key"].map(|it| files.remove(&format!("cruise-control.{it}")).unwrap_or_default());
    let keys = Some(StoreSource::Inline { certificates, key: Some(Secret::new(key)) });
    let settings = TlsSettings { keys, ..TlsSettings::read(&|_| None, &mut Vec::new()) };
    let config = tls::server(&settings).map_err(|it| Failure(it.to_string()))?.config;
    let (sender, stops) = channel();
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let Ok(connection) = ServerConnection::new(config.clone()) else { return };
            let mut stream = StreamOwned::new(connection, socket);
            let lines = BufReader::new(&mut stream).lines().map_while(Result::ok);
            let head: String = lines.take_while(|it| !it.is_empty()).collect();
            let is_stop = head.starts_with("POST") && sender.send(()).is_ok();
            let body = json!({ "userTasks": [{ "UserTaskId": "t", "Status": "InExecution" }] })
                .to_string();
            let (status, length) = (if is_stop { 503 } else { 200 }, body.len());
            let reply = format!("HTTP/1.1 {status} X\r\nContent-Length: {length}\r\n\r\n{body}");
            // It waits until the operator closes the connection, or is gone.
            let _ = stream.write_all(reply.as_bytes()).and_then(|()| stream.read(&mut [0]));
        }
    });
    Ok(stops)
}

fn failing_stop_blocks_no_node(test: &LoneOperator) -> TestResult<()> {
    let (objects, kind) = (&test.objects, Kind::KafkaRebalance);
    objects.apply(kind, labelled("running", "f", json!({})))?;
    let conditions = json!([{ "type": "Rebalancing", "status": "True" }]);
    let status = json!({ "conditions": conditions, "sessionId": "t", "observedGeneration": 1 });
    objects.merge_status(kind, "running", status)?;
    create(objects, "f", 1)?;
    objects.merge(Kind::Kafka, "f", json!({ "spec": { "cruiseControl": {} } }))?;
    await_pod(test, "f-cruise-control")?;
    await_pod(test, "f-f-0")?;
    let bind =
        |it: u8| TcpListener::bind((format!("127.255.254.{it}"), 9090)).ok().map(|own| (it, own));
    let (host, listener) = (1..255).find_map(bind).ok_or(Failure::new("no address is free"))?;
    let stops = stubborn_balancer(objects, listener)?;
    objects.merge_status(
        Kind::Pod,
        "f-cruise-control",
        json!({ "podIP": format!("127.255.254.{host}") }),
    )?;
    objects.annotate(kind, "running", "strimzi.io/rebalance", Some("stop"))?;
    test.until("the operator sends the stop", || {
        stops.try_recv().map_err(|it| Failure(it.to_string()))
    })?;
    objects.remove_pod("f-f-0")?;
    await_pod(test, "f-f-0")
}

#[test]
fn no_tenant_stops_the_operator() -> TestResult<()> {
    let mut work = WorkDir::new("tenants")?;
    let server = KubeApi::start(work.path())?;
    let objects = Objects::new(&server)?;
    create_unreadable_objects(&objects)?;
    let test = LoneOperator::start(&server, objects)?;
    deep_topic_blocks_no_other(&test)?;
    huge_spec_is_not_read(&test)?;
    late_rebalance_blocks_no_node(&test)?;
    rebalance_without_room_for_a_status_blocks_no_node(&test)?;
    only_a_topic_changes_its_replicas(&test)?;
    taken_secret_blocks_no_other(&test)?;
    invented_clusters_are_forgotten(&test)?;
    impossible_name_of_a_secret_gets_a_condition(&test)?;
    failing_stop_blocks_no_node(&test)?;
    drop((test, server));
    work.succeeded();
    Ok(())
}

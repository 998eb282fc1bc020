//! Nodes with both roles, and a downgrade. Such a node runs Kafka's own controller, so the quorum is mixed.

use quorate_interop::{TestResult, WorkDir, ensure};
use quorate_kube_tests::{Clients, Kind, Moment, ORDERS, OperatedCluster, labelled, small_moves};
use serde_json::json;

fn await_members(
    test: &mut OperatedCluster,
    kafka: &Clients,
    brokers: &[i32],
    voters: &[i32],
) -> TestResult<()> {
    test.until(&format!("the brokers are {brokers:?}, and the voters {voters:?}"), || {
        let (registered, (_, quorum)) = (kafka.registered()?, kafka.quorum()?);
        ensure!(
            registered.keys().eq(brokers) && quorum.keys().eq(voters),
            "{registered:?}, {quorum:?}"
        );
        Ok(())
    })?;
    test.await_ready().map(drop)
}

/// Rows 23, 24 and 53.
#[test]
fn combined_nodes_join_are_downgraded_and_leave() -> TestResult<()> {
    let mut work = WorkDir::new("both")?;
    let listeners = json!([{ "name": "plain", "port": 9092, "type": "internal", "tls": false }]);
    let config = json!({ "controller.quorum.fetch.timeout.ms": 6000 });
    let spec = json!({ "version": "4.4.0", "metadataVersion": "4.3-IV0", "listeners": listeners, "config": config });
    let mut test =
        OperatedCluster::start_with(work.path(), json!({ "kafka": spec }), [1, 2], true)?;
    let (objects, kafka) = (test.objects.clone(), test.clients(&[0]));
    let metadata = json!({ "name": "both", "labels": { "strimzi.io/cluster": "my" } });
    let storage = json!({ "type": "persistent-claim", "size": "1Gi" });
    let spec = json!({ "replicas": 2, "roles": ["broker", "controller"], "storage": storage });
    objects.apply(Kind::KafkaNodePool, json!({ "metadata": metadata, "spec": spec }))?;
    await_members(&mut test, &kafka, &[0, 3, 4], &[1, 2, 3, 4])?;
    let traffic = kafka.start_traffic(&[&[3, 0]])?;

    let proxy = test.proxy()?;
    proxy.hold(Moment::Before, |it| it.deleted_pod().is_some());
    objects.set_replicas("both", 1)?;
    let (_, voters) = test.until("the operator deletes a pod", || {
        ensure!(proxy.is_held(), "it does not");
        kafka.quorum()
    })?;
    ensure!(!voters.contains_key(&4), "the operator deletes a voter");
    proxy.release();
    await_members(&mut test, &kafka, &[0, 3], &[1, 2, 3])?;

    test.take_stops();
    let status = test.change(json!({ "version": "4.3.0" }))?;
    ensure!(
        status["kafkaVersion"] == "4.3.0" && status["kafkaMetadataVersion"] == "4.3-IV0",
        "{status}"
    );
    let mut stops = test.take_stops();
    stops.sort();
    ensure!(stops == ["my-both-3", "my-brokers-0"], "the downgrade has restarted {stops:?}");
    for pod in stops {
        let image = &objects.get(Kind::Pod, &pod)?["spec"]["containers"][0]["image"];
        ensure!(image.as_str().is_some_and(|it| it.ends_with(":4.3.0")), "{pod} runs {image}");
    }

    // Quorate takes over the directory of Kafka's controller.
    objects.merge(Kind::KafkaNodePool, "both", json!({ "spec": { "roles": ["controller"] } }))?;
    test.await_condition(Kind::KafkaNodePool, "both", "ScaleDownBlocked: Brokers [3]")?;
    ensure!(test.take_stops().is_empty(), "a broker with replicas was stopped");
    let moves = [((ORDERS.to_owned(), 0), Some(vec![0]))].into();
    test.until("the replica moves", || Ok(kafka.admin()?.reassign(&moves)?))?;
    await_members(&mut test, &kafka, &[0], &[1, 2, 3])?;
    ensure!(kafka.quorum()?.1 == voters, "a voter has another directory");

    objects.delete(Kind::KafkaNodePool, "both")?;
    await_members(&mut test, &kafka, &[0], &[1, 2])?;
    test.until("the pool is gone", || {
        ensure!(objects.get(Kind::KafkaNodePool, "both")?.is_null(), "it is not");
        Ok(())
    })?;
    kafka.end_traffic(traffic)?;
    drop(test);
    work.succeeded();
    Ok(())
}

/// Kafka's controllers refuse the operator's new certificate, so nothing tells it which replicas are in sync.
#[test]
fn deleted_claim_keeps_no_last_copy_after_the_loss_of_all_secrets() -> TestResult<()> {
    let mut work = WorkDir::new("both-secrets")?;
    let listeners = json!([{ "name": "plain", "port": 9092, "type": "internal", "tls": false }]);
    let mut config = small_moves();
    config["min.insync.replicas"] = json!(1);
    let spec = json!({ "kafka": { "listeners": listeners, "config": config } });
    let mut test = OperatedCluster::start_after(work.path(), spec, [0, 0], true, |objects| {
        let storage = json!({ "type": "persistent-claim", "size": "1Gi" });
        let spec = json!({ "replicas": 3, "roles": ["broker", "controller"], "storage": storage });
        objects.apply(Kind::KafkaNodePool, labelled("both", "my", spec))
    })?;
    let (objects, claim) = (test.objects.clone(), "data-my-both-2");
    let kafka = test.clients_of("both", &[0, 1, 2]);
    let traffic = kafka.start_traffic(&[&[2, 0, 1]])?;

    objects.delete(Kind::PersistentVolumeClaim, claim)?;
    test.lose_secrets()?;
    test.await_condition(Kind::Kafka, "my", "RestartBlocked: Node 2 would restart with empty")?;
    kafka.create_filled("meanwhile", &[&[0, 1, 2]], 1)?;
    (0..3).try_for_each(|id| objects.has_pod(&format!("my-both-{id}")))?;
    ensure!(test.take_stops().is_empty(), "a node has stopped");

    // The user follows the advice. Kubernetes releases a claim when no pod uses it.
    objects.delete(Kind::Pod, "my-both-2")?;
    test.await_condition(Kind::Kafka, "my", "claims of nodes [2] are being deleted")?;
    test.kubelet.runner.lose_volume(claim);
    objects.merge(
        Kind::PersistentVolumeClaim,
        claim,
        json!({ "metadata": { "finalizers": null } }),
    )?;
    await_members(&mut test, &kafka, &[0, 1, 2], &[0, 1, 2])?;
    test.until("all replicas are in sync", || kafka.are_in_sync())?;
    kafka.end_traffic(traffic)?;
    drop(test);
    work.succeeded();
    Ok(())
}

//! Settings, an upgrade and controllers, with real processes and an operator that is killed again and again.

use quorate_client::records::{Compression, OffsetAt, Producer};
use quorate_client::{Admin, Brokers, NewTopic, Options};
use quorate_interop::balancer::record;
use quorate_interop::{DEADLINE, Failure, TestResult, WorkDir, ensure, wait_for};
use quorate_kube_tests::{Kind, OperatedCluster};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

const TOPIC: &str = "orders";

/// Fails if the topic has fewer than two replicas in sync without this broker.
fn keeps_min_isr(pod: &str, address: &str) -> TestResult<()> {
    let Some(id) = pod.strip_prefix("my-brokers-") else { return Ok(()) };
    // The broker's metadata is a little older than the operator's.
    wait_for("two other replicas are in sync", Duration::from_secs(2), || {
        let topics = Admin::connect(&format!("{address}:9092"))?.metadata(Some(&[TOPIC]))?.topics;
        for partition in topics.iter().flat_map(|it| &it.partitions) {
            let others = partition.isr_nodes.iter().filter(|it| it.to_string() != id).count();
            ensure!(others >= 2, "{:?} are", partition.isr_nodes);
        }
        Ok(())
    })
}

/// The leader, and the directory of each voter.
fn quorum(address: &str) -> TestResult<(i32, BTreeMap<i32, String>)> {
    let quorum = Admin::connect(address)?.describe_quorum()?;
    let voters =
        quorum.current_voters.iter().map(|it| (it.replica_id, it.replica_directory_id.to_string()));
    Ok((quorum.leader_id, voters.collect()))
}

fn change(test: &mut OperatedCluster, kafka: Value) -> TestResult<Value> {
    test.objects.merge(Kind::Kafka, "my", json!({ "spec": { "kafka": kafka } }))?;
    test.await_ready()
}

fn await_voters(test: &mut OperatedCluster, ids: &[i32]) -> TestResult<BTreeMap<i32, String>> {
    let address = test.address();
    test.wait(&format!("the voters are {ids:?}"), |_| {
        let (_, voters) = quorum(&address)?;
        ensure!(voters.keys().eq(ids), "they are {voters:?}");
        Ok(voters)
    })
}

/// Upgrades the brokers, and changes a setting that controllers read only when they start.
fn upgrade(test: &mut OperatedCluster) -> TestResult<()> {
    let (leader, _) = quorum(&test.address())?;
    test.kubelet.runner.before_stop = keeps_min_isr;
    let config = json!({ "controller.quorum.request.timeout.ms": 3000 });
    let status = change(test, json!({ "version": "4.4.0", "config": config }))?;
    ensure!(
        status["kafkaVersion"] == "4.4.0" && status["kafkaMetadataVersion"] == "4.4-IV2",
        "{status}"
    );
    let stops = std::mem::take(&mut test.kubelet.runner.stops);
    ensure!(stops.iter().all(|(_, checked)| checked.is_ok()), "{stops:?}");
    let standbys =
        [3, 4, 5].into_iter().filter(|it| *it != leader).map(|it| format!("my-controllers-{it}"));
    let brokers = [0, 1, 2].map(|it| format!("my-brokers-{it}"));
    let order: Vec<String> =
        standbys.chain(brokers).chain([format!("my-controllers-{leader}")]).collect();
    ensure!(
        stops.iter().map(|(pod, _)| pod).eq(&order),
        "each node restarts once, as in {order:?}, not {stops:?}"
    );
    Ok(())
}

fn replace_volume(test: &mut OperatedCluster, old: &str) -> TestResult<()> {
    let (pod, address) = ("my-controllers-4", test.address());
    test.kubelet.runner.lose_volume(&format!("data-{pod}"));
    test.objects.delete(Kind::Pod, pod)?;
    test.wait("controller 4 votes with another directory", |_| {
        let (_, voters) = quorum(&address)?;
        ensure!(voters.len() == 3 && voters.get(&4).is_some_and(|it| it != old), "{voters:?}");
        Ok(())
    })
}

#[test]
fn cluster_is_upgraded_and_its_controllers_change() -> TestResult<()> {
    let mut work = WorkDir::new("nodes")?;
    let rack = json!({ "topologyKey": "topology.kubernetes.io/zone" });
    let kafka = json!({ "version": "4.3.0", "rack": rack, "config": { "min.insync.replicas": 2 } });
    let mut test = OperatedCluster::start(work.path(), json!({ "kafka": kafka }), true)?;
    let (address, partition) = (test.address(), (TOPIC.to_owned(), 0));
    let mut admin = Admin::connect(&address)?;
    admin.create_topic(NewTopic::new(TOPIC, 3, 3))?;
    let mut producer = Producer::new(
        Brokers::connect(vec![address.clone()], Options::default())?,
        Compression::None,
    );
    wait_for("the topic takes a record", DEADLINE, || {
        Ok(producer.send(&partition, &[record(b"kept".to_vec())])?)
    })?;
    let brokers = admin.metadata(None)?.brokers;
    let racks: BTreeMap<i32, String> =
        brokers.iter().filter_map(|it| Some((it.node_id, it.rack.as_ref()?.to_string()))).collect();
    ensure!(racks.values().eq(["a", "a", "b"]), "{racks:?}");

    let status = change(&mut test, json!({ "config": { "log.retention.ms": 86_400_000 } }))?;
    ensure!(status["kafkaMetadataVersion"] == "4.3-IV0", "{status}");
    ensure!(test.kubelet.runner.stops.is_empty(), "a dynamic setting has restarted a node");

    test.kills = Some(0);
    upgrade(&mut test)?;
    test.scale("controllers", &[3, 4, 5, 6, 7])?;
    await_voters(&mut test, &[3, 4, 5, 6, 7])?;
    let budget = test.objects.get(Kind::PodDisruptionBudget, "my-kafka")?;
    ensure!(budget["spec"]["minAvailable"] == 7, "{budget}");
    test.scale("controllers", &[3, 4, 5])?;
    let voters = await_voters(&mut test, &[3, 4, 5])?;
    replace_volume(&mut test, &voters[&4])?;
    let kills = test.kills.take();
    ensure!(kills > Some(8), "the operator was killed too seldom: {kills:?}");

    let smaller = json!({ "spec": { "storage": { "size": "1Mi" } } });
    test.objects.merge(Kind::KafkaNodePool, "brokers", smaller)?;
    test.objects.delete(Kind::KafkaNodePool, "brokers")?;
    let status = change(&mut test, json!({ "version": "4.3.0" }))?;
    for reason in ["ChangeRefused", "ScaleDownBlocked", "DowngradeRefused"] {
        let mut conditions = status["conditions"].as_array().into_iter().flatten();
        ensure!(conditions.any(|it| it["reason"] == reason), "{reason} is missing in {status}");
    }
    let stops = &test.kubelet.runner.stops;
    ensure!(
        stops.iter().all(|(pod, _)| pod.contains("controllers")) && stops.len() == 3,
        "{stops:?}"
    );
    let end = Brokers::connect(vec![address], Options::default())?.offset(
        &partition,
        OffsetAt::End,
        Default::default(),
    )?;
    ensure!(end == Some(1), "the partition ends at {end:?}");
    println!("the operator was killed {kills:?} times");
    drop(test);
    work.succeeded();
    Ok(())
}

/// The throttle keeps the moves in flight for much longer than the test.
#[test]
fn brokers_restart_once_while_replicas_move() -> TestResult<()> {
    let mut work = WorkDir::new("roll")?;
    let spec = json!({ "kafka": { "config": { "min.insync.replicas": 2 } }, "cruiseControl": {} });
    let mut test = OperatedCluster::start(work.path(), spec, true)?;
    let (address, objects) = (test.address(), test.objects.clone());
    Admin::connect(&address)?.create_topic(NewTopic::new(TOPIC, 4, 3))?;
    let mut producer = Producer::new(
        Brokers::connect(vec![address.clone()], Options::default())?,
        Compression::None,
    );
    for index in 0..160 {
        let (partition, records) = ((TOPIC.to_owned(), index % 4), [record(vec![7; 500_000])]);
        wait_for(
            "the topic takes a record",
            DEADLINE,
            || Ok(producer.send(&partition, &records)?),
        )?;
    }
    test.scale("brokers", &[0, 1, 2, 6])?;
    let annotations = json!({ "strimzi.io/rebalance-auto-approval": "true" });
    let metadata = json!({ "name": "fill", "labels": { "strimzi.io/cluster": "my" }, "annotations": annotations });
    let spec = json!({ "mode": "add-brokers", "brokers": [6], "replicationThrottle": 2000 });
    objects.apply(Kind::KafkaRebalance, json!({ "metadata": metadata, "spec": spec }))?;
    let moving = || -> TestResult<usize> {
        let topics = Admin::connect(&address)?.metadata(Some(&[TOPIC]))?.topics;
        Ok(topics
            .iter()
            .flat_map(|it| &it.partitions)
            .filter(|it| it.replica_nodes.len() > 3)
            .count())
    };
    let status = || Ok::<_, Failure>(objects.get(Kind::KafkaRebalance, "fill")?["status"].clone());
    let before = test.wait("replicas move", |_| {
        let status = status()?;
        ensure!(
            moving()? > 0
                && status["sessionId"].is_string()
                && status["conditions"][0]["type"] == "Rebalancing",
            "{status}"
        );
        Ok(status)
    })?;

    (test.kubelet.runner.before_stop, test.kills) = (keeps_min_isr, Some(0));
    change(&mut test, json!({ "config": { "auto.create.topics.enable": false } }))?;
    let (stops, kills) = (std::mem::take(&mut test.kubelet.runner.stops), test.kills.take());
    ensure!(
        stops.len() == 4 && stops.iter().all(|(_, checked)| checked.is_ok()) && kills > Some(3),
        "{stops:?}, {kills:?}"
    );
    let after = status()?;
    ensure!(
        moving()? > 0 && after["sessionId"] == before["sessionId"],
        "the rebalance has not survived: {after}"
    );

    let stop = json!({ "metadata": { "annotations": { "strimzi.io/rebalance": "stop" } } });
    objects.merge(Kind::KafkaRebalance, "fill", stop)?;
    test.wait("the rebalance is stopped, and nothing moves", |_| {
        let status = status()?;
        ensure!(status["conditions"][0]["type"] == "Stopped" && moving()? == 0, "{status}");
        Ok(())
    })?;
    drop(test);
    work.succeeded();
    Ok(())
}

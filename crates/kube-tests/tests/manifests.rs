//! A cluster of Quorate controllers and Apache Kafka brokers that exists only as resources.

use quorate_client::records::{Compression, OffsetAt, Producer};
use quorate_client::{Admin, Brokers, NewTopic, Options};
use quorate_interop::balancer::record;
use quorate_interop::{DEADLINE, TestResult, WorkDir, ensure, wait_for};
use quorate_kube_tests::{Kind, OperatedCluster};
use serde_json::json;

const TOPIC: &str = "orders";
const PARTITIONS: i32 = 6;

/// Creates a rebalance that needs no approval, and waits until it is `Ready`.
fn rebalance(test: &mut OperatedCluster, mode: &str, broker: i32) -> TestResult<()> {
    let annotations = json!({ "strimzi.io/rebalance-auto-approval": "true" });
    let labels = json!({ "strimzi.io/cluster": "my" });
    test.objects.apply(
        Kind::KafkaRebalance,
        json!({
            "metadata": { "name": mode, "labels": labels, "annotations": annotations },
            "spec": { "mode": mode, "brokers": [broker] },
        }),
    )?;
    let objects = test.objects.clone();
    test.wait(&format!("{mode} is ready"), |_| {
        let resource = objects.get(Kind::KafkaRebalance, mode)?;
        let state = &resource["status"]["conditions"][0];
        ensure!(state["type"] == "Ready", "{state}");
        Ok(())
    })
}

#[test]
fn cluster_from_manifests_scales_and_keeps_records() -> TestResult<()> {
    let mut work = WorkDir::new("manifests")?;
    let spec = json!({ "cruiseControl": { "autoRebalance": [{ "mode": "remove-brokers" }] } });
    let mut test = OperatedCluster::start(work.path(), spec, false)?;
    let status = test.await_ready()?;
    ensure!(
        status["listeners"][0]["bootstrapServers"] == "my-kafka-bootstrap.default.svc:9092",
        "{status}"
    );

    let address = test.address();
    Admin::connect(&address)?.create_topic(NewTopic::new(TOPIC, PARTITIONS, 3))?;
    let mut producer = Producer::new(
        Brokers::connect(vec![address.clone()], Options::default())?,
        Compression::None,
    );
    for partition in 0..PARTITIONS {
        wait_for("the topic takes a record", DEADLINE, || {
            let records = [record(b"kept".to_vec())];
            Ok(producer.send(&(TOPIC.to_owned(), partition), &records)?)
        })?;
    }

    // The controllers have 3, 4 and 5.
    test.scale("brokers", &[0, 1, 2, 6])?;
    rebalance(&mut test, "add-brokers", 6)?;
    let on_new_broker = |address: &str| -> TestResult<usize> {
        let topics = Admin::connect(address)?.metadata(Some(&[TOPIC]))?.topics;
        let partitions = topics.iter().flat_map(|it| &it.partitions);
        Ok(partitions.filter(|it| it.replica_nodes.contains(&6)).count())
    };
    ensure!(on_new_broker(&address)? > 0, "the new broker got no replica");

    // From here on, the operator is killed after its changes.
    test.kills = Some(0);
    test.scale("brokers", &[0, 1, 2])?;
    let objects = test.objects.clone();
    test.wait("the scale-down is complete", |_| {
        let own = objects.get(Kind::KafkaRebalance, "my-auto-rebalancing-remove-brokers")?;
        ensure!(own.is_null(), "the operator's own rebalance is still there");
        Ok(())
    })?;
    ensure!(test.kills.take() > Some(3), "the operator was killed too seldom");
    let events = test.objects.list(Kind::Event)?;
    let has_event = |kind: &str, reason: &str| {
        events.iter().any(|it| it["involvedObject"]["kind"] == kind && it["reason"] == reason)
    };
    ensure!(
        has_event("KafkaRebalance", "Completed") && has_event("Kafka", "ComputingProposal"),
        "{events:?}"
    );
    ensure!(on_new_broker(&address)? == 0, "replicas are on a broker that is gone");
    let mut brokers = Brokers::connect(vec![address], Options::default())?;
    for partition in 0..PARTITIONS {
        let end =
            brokers.offset(&(TOPIC.to_owned(), partition), OffsetAt::End, Default::default())?;
        ensure!(end == Some(1), "partition {partition} ends at {end:?}");
    }
    drop(test);
    work.succeeded();
    Ok(())
}

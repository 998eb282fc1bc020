//! A pool with several disks per broker, and the rebalances that the operator begins by itself.

use quorate_client::records::{Compression, OffsetAt, Producer};
use quorate_client::{Admin, Brokers, Connection, Options};
use quorate_interop::balancer::record;
use quorate_interop::{TestResult, WorkDir, ensure};
use quorate_kube_tests::{BALANCER, Kind, Objects, OperatedCluster, REAL_PATHS};
use quorate_protocol::messages::DescribeLogDirsRequest;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const TOPIC: &str = "orders";
const PARTITIONS: i32 = 6;
const POOL: &str = "disks";
/// The controller has id 0.
const FIRST: &str = "my-disks-1";

fn labelled(name: &str, spec: &Value) -> Value {
    json!({ "metadata": { "name": name, "labels": { "strimzi.io/cluster": "my" } }, "spec": spec })
}

fn storage(ids: &[u32], size: &str, is_deletable: bool) -> Value {
    let volume = |id| {
        json!({
            "id": id, "type": "persistent-claim", "size": size, "class": "growing", "deleteClaim": is_deletable,
            "volumeAttributesClass": format!("for-{}", size.to_lowercase()),
        })
    };
    json!({ "type": "jbod", "volumes": ids.iter().map(volume).collect::<Vec<_>>() })
}

fn set_storage(test: &OperatedCluster, storage: &Value) -> TestResult<()> {
    test.objects.merge(Kind::KafkaNodePool, POOL, json!({ "spec": { "storage": storage } }))
}

fn create_pool(objects: &Objects) -> TestResult<()> {
    let class = json!({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": { "name": "growing" },
        "provisioner": "example.com/folders",
        "allowVolumeExpansion": true,
    });
    objects.apply_text(
        "/apis/storage.k8s.io/v1/storageclasses/growing",
        class.to_string().into_bytes(),
    )?;
    let template = json!({ "pod": { "metadata": { "annotations": { REAL_PATHS: "true" } } } });
    let spec = json!({ "replicas": 1, "roles": ["broker"], "storage": storage(&[0, 1], "1Gi", false), "template": template });
    objects.apply(Kind::KafkaNodePool, labelled(POOL, &spec))
}

fn address(test: &mut OperatedCluster) -> String {
    format!("{}:9092", test.kubelet.runner.address(FIRST))
}

/// For each volume of a broker: the topic's partitions on it, and whether it is cordoned.
fn disks(address: &str) -> TestResult<BTreeMap<String, (usize, bool)>> {
    let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
    let results = Connection::connect(address, Options::default())?.call(request)?.results;
    let disks = results.iter().map(|it| {
        let partitions =
            it.topics.iter().filter(|it| *it.name == *TOPIC).map(|it| it.partitions.len()).sum();
        (it.log_dir.rsplit('/').nth(1).unwrap_or_default().to_owned(), (partitions, it.is_cordoned))
    });
    Ok(disks.collect())
}

/// The brokers' claims that are not being deleted.
fn claims(objects: &Objects) -> TestResult<BTreeMap<String, Value>> {
    let all = objects.list(Kind::PersistentVolumeClaim)?.into_iter();
    let is_own = |it: &Value| it["spec"]["storageClassName"] == "growing";
    let live = all.filter(|it| is_own(it) && it["metadata"]["deletionTimestamp"].is_null());
    Ok(live
        .map(|it| (it["metadata"]["name"].as_str().unwrap_or_default().to_owned(), it))
        .collect())
}

/// Waits until the operator has cleaned up, and only these claims are left.
fn await_claims(test: &mut OperatedCluster, names: &[&str]) -> TestResult<()> {
    let objects = test.objects.clone();
    test.wait(&format!("the claims are {names:?}, and no rebalance is left"), |_| {
        let (claims, rebalances) = (claims(&objects)?, objects.list(Kind::KafkaRebalance)?);
        ensure!(
            claims.keys().eq(names) && rebalances.is_empty(),
            "{:?}, {rebalances:?}",
            claims.keys()
        );
        Ok(())
    })?;
    test.await_ready().map(drop)
}

fn set_replicas(test: &mut OperatedCluster, replicas: usize) -> TestResult<()> {
    let (objects, address) = (test.objects.clone(), address(test));
    objects.apply(
        Kind::KafkaTopic,
        labelled(TOPIC, &json!({ "partitions": PARTITIONS, "replicas": replicas })),
    )?;
    test.wait(&format!("the topic has {replicas} replicas"), |_| {
        let topic = objects.get(Kind::KafkaTopic, TOPIC)?;
        let status = &topic["status"];
        let is_current = status["observedGeneration"] == topic["metadata"]["generation"];
        ensure!(
            is_current
                && status["conditions"][0]["reason"] == "Completed"
                && status["replicasChange"].is_null(),
            "{status}"
        );
        let topics = Admin::connect(&address)?.metadata(Some(&[TOPIC]))?.topics;
        let in_sync: Vec<usize> =
            topics.iter().flat_map(|it| &it.partitions).map(|it| it.isr_nodes.len()).collect();
        ensure!(in_sync == [replicas; PARTITIONS as usize], "{in_sync:?} are in sync");
        Ok(())
    })
}

fn claims_grow_without_a_restart(test: &mut OperatedCluster) -> TestResult<()> {
    let objects = test.objects.clone();
    for claim in claims(&objects)?.values() {
        ensure!(
            claim["metadata"]["ownerReferences"].is_null(),
            "it would go with the cluster: {claim}"
        );
        ensure!(claim["spec"]["volumeAttributesClassName"] == "for-1gi", "{claim}");
    }
    set_storage(test, &storage(&[0, 1], "2Gi", true))?;
    test.wait("the claims have grown, and belong to the cluster", |_| {
        for claim in claims(&objects)?.values() {
            ensure!(claim["spec"]["volumeAttributesClassName"] == "for-2gi", "{claim}");
            let size = &claim["spec"]["resources"]["requests"]["storage"];
            ensure!(
                size == "2Gi" && claim["metadata"]["ownerReferences"][0]["kind"] == "Kafka",
                "{claim}"
            );
        }
        Ok(())
    })?;
    ensure!(test.kubelet.runner.stops.is_empty(), "the growth has restarted a node");
    Ok(())
}

/// Fails if volume 0 has replicas. That is expected at the restart that adds volume 2.
fn first_disk_is_empty(_: &str, address: &str) -> TestResult<()> {
    let disks = disks(&format!("{address}:9092"))?;
    ensure!(disks.get("data-0") == Some(&(0, true)), "{disks:?}");
    Ok(())
}

/// The volume that goes also has the broker's metadata log.
fn volume_is_replaced(test: &mut OperatedCluster) -> TestResult<()> {
    (test.kubelet.runner.before_stop, test.kills) = (first_disk_is_empty, Some(0));
    set_storage(test, &storage(&[1, 2], "2Gi", true))?;
    await_claims(test, &["data-1-my-disks-1", "data-2-my-disks-1"])?;
    let (stops, kills) = (std::mem::take(&mut test.kubelet.runner.stops), test.kills.take());
    ensure!(
        matches!(stops[..], [(_, Err(_)), (_, Ok(()))]) && kills > Some(2),
        "{stops:?}, {kills:?}"
    );
    test.kubelet.runner.before_stop = |_, _| Ok(());
    let disks = disks(&address(test))?;
    let partitions: usize = disks.values().map(|(partitions, _)| partitions).sum();
    ensure!(
        disks.keys().eq(["data-1", "data-2"])
            && partitions == PARTITIONS as usize
            && disks.values().all(|it| !it.1),
        "{disks:?}"
    );
    Ok(())
}

fn new_broker_is_filled(test: &mut OperatedCluster) -> TestResult<()> {
    let objects = test.objects.clone();
    objects.merge(Kind::KafkaNodePool, POOL, json!({ "spec": { "replicas": 2 } }))?;
    for (state, modes) in [
        ("RebalanceOnScaleUp", json!([{ "mode": "add-brokers", "brokers": [2] }])),
        ("Idle", json!([])),
    ] {
        test.wait(&format!("autoRebalance is {state}"), |_| {
            let status = &objects.get(Kind::Kafka, "my")?["status"];
            ensure!(
                status["autoRebalance"]["state"] == state
                    && status["autoRebalance"]["modes"] == modes,
                "{status}"
            );
            Ok(())
        })?;
    }
    let disks = disks(&format!("{}:9092", test.kubelet.runner.address("my-disks-2")))?;
    ensure!(
        disks.values().any(|(partitions, _)| *partitions > 0),
        "the new broker is empty: {disks:?}"
    );
    // No garbage collector runs here.
    let progress = &objects.get(Kind::ConfigMap, "my-auto-rebalancing-add-brokers")?["data"];
    let loads: Value =
        serde_json::from_str(progress["brokerLoad.json"].as_str().unwrap_or_default())
            .unwrap_or_default();
    ensure!(
        progress["completedByteMovementPercentage"] == "100"
            && loads["2"]["replicas"]["diff"].as_i64() > Some(0),
        "{progress}"
    );
    ensure!(
        test.kubelet.runner.stops.is_empty(),
        "a new broker has restarted a node or the balancer"
    );
    Ok(())
}

fn balancer_is_replaced(test: &mut OperatedCluster) -> TestResult<()> {
    let objects = test.objects.clone();
    let config = json!({ "spec": { "cruiseControl": { "config": { "num.concurrent.leader.movements": 7 }, "brokerCapacity": { "cpu": "2" } } } });
    let evict = || objects.merge_status(Kind::Pod, BALANCER, json!({ "phase": "Failed" }));
    let reconfigure = || objects.merge(Kind::Kafka, "my", config.clone());
    for cause in [&evict as &dyn Fn() -> TestResult<()>, &reconfigure] {
        let before = objects.get(Kind::Pod, BALANCER)?["metadata"]["uid"].take();
        cause()?;
        test.wait("the balancer has a new pod", |_| {
            let pod = objects.get(Kind::Pod, BALANCER)?;
            ensure!(
                pod["metadata"]["uid"] != before && pod["status"]["phase"] == "Running",
                "{pod}"
            );
            Ok(())
        })?;
    }
    Ok(())
}

fn broker_gets_new_volumes(test: &mut OperatedCluster) -> TestResult<()> {
    let (objects, pod) = (test.objects.clone(), "my-disks-2");
    objects.annotate(Kind::Pod, pod, "strimzi.io/delete-pod-and-pvc", Some("true"))?;
    // The transaction state has one replica. The operator waits until those of this broker have moved away.
    let address = address(test);
    test.wait("the last copies on broker 2 begin to move", |_| {
        let mut admin = Admin::connect(&address)?;
        let mut moves = BTreeMap::new();
        for topic in admin.metadata(None)?.topics {
            let name = topic.name.map(|it| it.to_string()).unwrap_or_default();
            let alone = topic.partitions.iter().filter(|it| it.replica_nodes == [2]);
            moves.extend(alone.map(|it| ((name.clone(), it.partition_index), Some(vec![1]))));
        }
        Ok(admin.reassign(&moves)?)
    })?;
    test.await_condition(Kind::Kafka, "my", "claims of nodes [2] are being deleted")?;
    ensure!(objects.get(Kind::Pod, pod)?.is_null(), "the new pod has the old claims");
    // Kubernetes does this when no pod uses a claim.
    for claim in [1, 2].map(|id| format!("data-{id}-{pod}")) {
        test.kubelet.runner.lose_volume(&claim);
        objects.merge(
            Kind::PersistentVolumeClaim,
            &claim,
            json!({ "metadata": { "finalizers": null } }),
        )?;
    }
    await_claims(
        test,
        &["data-1-my-disks-1", "data-1-my-disks-2", "data-2-my-disks-1", "data-2-my-disks-2"],
    )?;
    set_replicas(test, 2)
}

/// The node is a controller, because the balancer's topic needs both brokers.
fn claim_goes_with_its_node(test: &mut OperatedCluster) -> TestResult<()> {
    let deletable = json!({ "spec": { "storage": { "deleteClaim": true } } });
    test.objects.merge(Kind::KafkaNodePool, "controllers", deletable)?;
    test.scale("controllers", &[0, 3])?;
    test.scale("controllers", &[0])?;
    for (id, is_deleted) in [(0, false), (3, true)] {
        let claim =
            test.objects.get(Kind::PersistentVolumeClaim, &format!("data-my-controllers-{id}"))?;
        ensure!(
            claim.is_object() && claim["metadata"]["deletionTimestamp"].is_string() == is_deleted,
            "{claim}"
        );
    }
    Ok(())
}

#[test]
fn volumes_and_brokers_come_and_go_without_a_loss() -> TestResult<()> {
    let mut work = WorkDir::new("volumes")?;
    let listeners = json!([{ "name": "plain", "port": 9092, "type": "internal", "tls": false }]);
    let config = json!({ "transaction.state.log.replication.factor": 1, "transaction.state.log.min.isr": 1 });
    let automatic = json!([{ "mode": "add-brokers" }, { "mode": "remove-brokers" }]);
    let spec = json!({ "kafka": { "listeners": listeners, "config": config }, "cruiseControl": { "autoRebalance": automatic } });
    let mut test = OperatedCluster::start_after(work.path(), spec, [0, 1], true, create_pool)?;
    let (objects, address) = (test.objects.clone(), address(&mut test));
    set_replicas(&mut test, 1)?;
    let mut producer = Producer::new(
        Brokers::connect(vec![address.clone()], Options::default())?,
        Compression::None,
    );
    for partition in 0..PARTITIONS {
        test.wait("the topic takes a record", |_| {
            Ok(producer.send(&(TOPIC.to_owned(), partition), &[record(b"kept".to_vec())])?)
        })?;
    }
    let before = disks(&address)?;
    ensure!(
        before.len() == 2 && before.values().all(|(partitions, _)| *partitions > 0),
        "{before:?}"
    );

    claims_grow_without_a_restart(&mut test)?;
    volume_is_replaced(&mut test)?;
    new_broker_is_filled(&mut test)?;
    balancer_is_replaced(&mut test)?;
    set_replicas(&mut test, 2)?;
    set_replicas(&mut test, 1)?;
    ensure!(
        objects.has_event("orders-replicas", "Completed")?,
        "the change has bypassed the queue"
    );
    set_replicas(&mut test, 2)?;
    broker_gets_new_volumes(&mut test)?;
    claim_goes_with_its_node(&mut test)?;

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

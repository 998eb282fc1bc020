//! The race of Strimzi's issue 10631, with a real Kubernetes API, real brokers and the real balancer.

use quorate_client::records::{Compression, Producer};
use quorate_client::{Admin, Brokers, NewTopic, Options};
use quorate_interop::balancer::record;
use quorate_interop::{DEADLINE, Failure, Process, TestResult, WorkDir, ensure, wait_for};
use quorate_kube_tests::{Kind, Objects, OperatedCluster, start_operator};
use quorate_protocol::messages::ListPartitionReassignmentsRequest;
use serde_json::{Value, json};
use std::time::Duration;

/// The broker that the scale-down removes.
const LAST: i32 = 3;
const BALANCER: &str = "my-cruise-control";

/// Creates a topic with replicas on all brokers, and a megabyte in each partition.
fn create_filled(address: &str) -> TestResult<()> {
    let assignment = (0..12).map(|it| vec![it % 4, (it + 1) % 4]).collect();
    Admin::connect(address)?.create_topic(NewTopic::assigned("orders", assignment))?;
    let brokers = Brokers::connect(vec![address.to_owned()], Options::default())?;
    let mut producer = Producer::new(brokers, Compression::None);
    for index in 0..24 {
        let (partition, records) = (("orders".to_owned(), index % 12), [record(vec![7; 500_000])]);
        wait_for(
            "the topic takes a record",
            DEADLINE,
            || Ok(producer.send(&partition, &records)?),
        )?;
    }
    Ok(())
}

/// How many replicas the last broker has, and how many partitions are being reassigned.
fn replicas(address: &str) -> TestResult<(usize, usize)> {
    let mut admin = Admin::connect(address)?;
    let partitions = admin.metadata(None)?.topics.into_iter().flat_map(|it| it.partitions);
    let left = partitions.filter(|it| it.replica_nodes.contains(&LAST)).count();
    let request = ListPartitionReassignmentsRequest { topics: None, ..Default::default() };
    Ok((left, admin.connection().call(request)?.topics.iter().map(|it| it.partitions.len()).sum()))
}

/// The type and reason of the state of the rebalance.
fn state(objects: &Objects) -> TestResult<(String, String)> {
    let resource = objects.get(Kind::KafkaRebalance, "drain")?;
    let condition = &resource["status"]["conditions"][0];
    let text = |key: &str| condition[key].as_str().unwrap_or_default().to_owned();
    Ok((text("type"), text("reason")))
}

fn await_state(objects: &Objects, operator: &Process, wanted: &str) -> TestResult<()> {
    wait_for(&format!("the rebalance is {wanted}"), DEADLINE, || {
        let state = state(objects)?;
        ensure!(state.0 == wanted, "it is {state:?}:\n{}", operator.log_tail());
        Ok(())
    })
}

fn version(object: &Value) -> u64 {
    let version = object["metadata"]["resourceVersion"].as_str();
    version.and_then(|it| it.parse().ok()).unwrap_or_default()
}

/// A rebalance empties a broker. The operator dies, the moves end, the replicas are reduced, and the balancer dies. Only then does
/// anybody look at the rebalance.
#[test]
fn strimzi_10631_ends_ready() -> TestResult<()> {
    let mut work = WorkDir::new("strimzi-10631")?;
    let listeners = json!([{ "name": "plain", "port": 9092, "type": "internal", "tls": false }]);
    let spec = json!({ "kafka": { "listeners": listeners }, "cruiseControl": {} });
    let mut test = OperatedCluster::start_with(work.path(), spec, [4, 1], false)?;
    let (objects, address) = (test.objects.clone(), test.address());
    create_filled(&address)?;
    objects.apply(Kind::KafkaRebalance, json!({
        "metadata": { "name": "drain", "labels": { "strimzi.io/cluster": "my" } },
        "spec": { "mode": "remove-brokers", "brokers": [LAST], "replicationThrottle": 1_000_000 },
    }))?;
    await_state(&objects, &test.operator, "ProposalReady")?;
    let proposal = objects.get(Kind::KafkaRebalance, "drain")?;
    let moves = &proposal["status"]["optimizationResult"]["numReplicaMovements"];
    ensure!(moves.as_u64() > Some(0), "the proposal does not say what it moves: {proposal}");
    let approve = json!({ "metadata": { "annotations": { "strimzi.io/rebalance": "approve" } } });
    objects.merge(Kind::KafkaRebalance, "drain", approve)?;
    await_state(&objects, &test.operator, "Rebalancing")?;
    wait_for("replicas move", DEADLINE, || {
        ensure!(replicas(&address)?.1 > 0, "none does:\n{}", test.operator.log_tail());
        Ok(())
    })?;

    test.operator.kill();
    wait_for("the broker is empty", Duration::from_secs(300), || {
        let (left, moving) = replicas(&address)?;
        ensure!(left == 0 && moving == 0, "{left} are left, {moving} move");
        Ok(())
    })?;
    test.kubelet.runner.process(BALANCER).ok_or(Failure::new("no balancer runs"))?.kill();
    objects.merge(Kind::KafkaNodePool, "brokers", json!({ "spec": { "replicas": 3 } }))?;
    ensure!(state(&objects)?.0 == "Rebalancing", "somebody looked: {:?}", state(&objects)?);

    // The balancer is still down.
    let operator = start_operator(&test.server, "operator")?;
    let deleted = wait_for("the pod is deleted", DEADLINE, || {
        let pod = objects.get(Kind::Pod, &format!("my-brokers-{LAST}"))?;
        let is_deleted = !pod["metadata"]["deletionTimestamp"].is_null();
        ensure!(is_deleted, "{:?}:\n{}", state(&objects)?, operator.log_tail());
        Ok(pod)
    })?;
    let ready = ("Ready".to_owned(), "CompletedBrokersRemoved".to_owned());
    ensure!(state(&objects)? == ready, "a pod is deleted, and the state is {:?}", state(&objects)?);
    let rebalance = objects.get(Kind::KafkaRebalance, "drain")?;
    ensure!(version(&rebalance) < version(&deleted), "the pod was deleted first");

    wait_for("the scale-down is complete", DEADLINE, || {
        test.kubelet.sync(&objects)?;
        let pool = objects.get(Kind::KafkaNodePool, "brokers")?;
        let queue = objects.get(Kind::ConfigMap, "my-quorate-queue")?;
        let queue = queue["data"]["queue"].as_str().unwrap_or_default();
        let is_done =
            pool["status"]["nodeIds"] == json!([0, 1, 2]) && queue.contains("\"removal\":null");
        ensure!(is_done, "{}, {queue}:\n{}", pool["status"], operator.log_tail());
        Ok(())
    })?;
    objects.delete(Kind::Pod, BALANCER)?;
    // The operator works on another rebalance, and the first one stays as it is.
    let full = json!({
        "metadata": {
            "name": "full",
            "labels": { "strimzi.io/cluster": "my" },
            "annotations": { "strimzi.io/rebalance-auto-approval": "true" },
        },
        "spec": {},
    });
    objects.apply(Kind::KafkaRebalance, full)?;
    wait_for("another rebalance is complete", DEADLINE, || {
        test.kubelet.sync(&objects)?;
        let full = objects.get(Kind::KafkaRebalance, "full")?;
        let state = &full["status"]["conditions"][0];
        ensure!(state["type"] == "Ready", "{state}:\n{}", operator.log_tail());
        Ok(())
    })?;
    ensure!(state(&objects)? == ready, "the state has changed to {:?}", state(&objects)?);
    let deleted = objects.get(Kind::Pod, &format!("my-brokers-{LAST}"))?;
    ensure!(deleted.is_null(), "the pod is still there");

    // The first operator had epoch 1.
    let stop = format!("POST stop_proposal_execution?operator_epoch={}", 1_u64 << 32);
    let (status, body) = test.ask_balancer(&stop)?;
    ensure!(status == 403 && body.contains("is older than"), "{status}: {body}");
    drop((operator, test));
    work.succeeded();
    Ok(())
}

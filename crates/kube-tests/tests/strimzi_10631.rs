//! The race of Strimzi's issue 10631, with a real Kubernetes API, real brokers and the real balancer.

use quorate_interop::balancer::{Balancer, create_filled, moving, partitions_on};
use quorate_interop::{
    Cluster, DEADLINE, Failure, KafkaVersion, Process, TestResult, ensure, wait_for,
};
use quorate_kube_tests::{Kind, KubeApi, Kubelet, Objects, PodRunner, start_operator};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// The broker that the scale-down removes.
const LAST: i32 = 4;

/// The brokers and the balancer run already. Their pods only get addresses, and a broker ends with its pod.
struct Running {
    cluster: Cluster,
}

impl PodRunner for Running {
    fn start(&mut self, _pod: &Value) -> TestResult<String> {
        Ok("127.0.0.1".to_owned())
    }

    fn stop(&mut self, pod: &Value) -> TestResult<()> {
        let name = pod["metadata"]["name"].as_str().unwrap_or_default();
        let id = name.rsplit('-').next().and_then(|it| it.parse().ok());
        let id: i32 = id.ok_or_else(|| Failure(format!("pod {name} is no broker")))?;
        self.cluster.broker(id).kill();
        Ok(())
    }
}

fn create_resources(objects: &Objects, cluster: &Cluster, balancer: &Balancer) -> TestResult<()> {
    let of_cluster = json!({ "strimzi.io/cluster": "my" });
    let listeners = json!([{ "name": "plain", "port": 9092, "type": "internal", "tls": false }]);
    objects.apply(
        Kind::Kafka,
        json!({
            "metadata": { "name": "my" },
            "spec": { "kafka": { "listeners": listeners }, "cruiseControl": {} },
        }),
    )?;
    objects.apply(
        Kind::KafkaNodePool,
        json!({
            "metadata": { "name": "pool", "labels": of_cluster },
            "spec": { "replicas": 4, "roles": ["broker"], "storage": { "type": "ephemeral" } },
        }),
    )?;
    let ids: Vec<i32> = cluster.brokers.keys().copied().collect();
    objects.merge_status(Kind::KafkaNodePool, "pool", json!({ "nodeIds": ids, "replicas": 4 }))?;
    let pod = |name: String, component: &str, port: Value| {
        let labels = json!({
            "strimzi.io/cluster": "my",
            "strimzi.io/component-type": component,
            "strimzi.io/broker-role": (component == "kafka").to_string(),
        });
        let container = json!({ "name": component, "image": component, "ports": [port] });
        let pod = json!({
            "metadata": { "name": name, "labels": labels },
            "spec": { "containers": [container] },
        });
        objects.apply(Kind::Pod, pod)
    };
    for (id, broker) in &cluster.brokers {
        let port = json!({ "name": "tcp-replication", "containerPort": broker.port });
        pod(format!("my-pool-{id}"), "kafka", port)?;
    }
    let address = balancer.address();
    let port = address.rsplit(':').next().and_then(|it| it.parse::<u16>().ok());
    let port = json!({ "name": "rest-api", "containerPort": port });
    pod("my-cruise-control".to_owned(), "cruise-control", port)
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
    let cluster = Cluster::builder("strimzi-10631").brokers(4, KafkaVersion::V4_4_0).start()?;
    create_filled(&cluster, "orders", 12, 3, 1_000_000)?;
    ensure!(!partitions_on(&cluster, LAST, 1)?.is_empty(), "broker {LAST} has nothing to move");
    let mut balancer = Balancer::start(&cluster, "balancer", "")?;
    balancer.await_api()?;
    let folder = cluster.path().to_path_buf();
    let server = KubeApi::start(&folder)?;
    let objects = Objects::new(&server)?;
    create_resources(&objects, &cluster, &balancer)?;
    let mut kubelet = Kubelet::new(Running { cluster });
    kubelet.sync(&objects)?;

    let mut operator = start_operator(&server, "operator")?;
    objects.apply(Kind::KafkaRebalance, json!({
        "metadata": { "name": "drain", "labels": { "strimzi.io/cluster": "my" } },
        "spec": { "mode": "remove-brokers", "brokers": [LAST], "replicationThrottle": 4_000_000 },
    }))?;
    await_state(&objects, &operator, "ProposalReady")?;
    let proposal = objects.get(Kind::KafkaRebalance, "drain")?;
    let moves = &proposal["status"]["optimizationResult"]["numReplicaMovements"];
    ensure!(moves.as_u64() > Some(0), "the proposal does not say what it moves: {proposal}");
    let approve = json!({ "metadata": { "annotations": { "strimzi.io/rebalance": "approve" } } });
    objects.merge(Kind::KafkaRebalance, "drain", approve)?;
    await_state(&objects, &operator, "Rebalancing")?;
    wait_for("replicas move", DEADLINE, || {
        ensure!(moving(&kubelet.runner.cluster, 1)? > 0, "none does:\n{}", operator.log_tail());
        Ok(())
    })?;

    operator.kill();
    wait_for("the broker is empty", Duration::from_secs(300), || {
        let left = partitions_on(&kubelet.runner.cluster, LAST, 1)?;
        let moving = moving(&kubelet.runner.cluster, 1)?;
        ensure!(left.is_empty() && moving == 0, "{left:?} are left, {moving} move");
        Ok(())
    })?;
    balancer.kill();
    objects.merge(Kind::KafkaNodePool, "pool", json!({ "spec": { "replicas": 3 } }))?;
    ensure!(state(&objects)?.0 == "Rebalancing", "somebody looked: {:?}", state(&objects)?);

    // The balancer is still down.
    let operator = start_operator(&server, "operator")?;
    let deleted = wait_for("the pod is deleted", DEADLINE, || {
        let pod = objects.get(Kind::Pod, &format!("my-pool-{LAST}"))?;
        let is_deleted = !pod["metadata"]["deletionTimestamp"].is_null();
        ensure!(is_deleted, "{:?}:\n{}", state(&objects)?, operator.log_tail());
        Ok(pod)
    })?;
    let ready = ("Ready".to_owned(), "CompletedBrokersRemoved".to_owned());
    ensure!(state(&objects)? == ready, "a pod is deleted, and the state is {:?}", state(&objects)?);
    let rebalance = objects.get(Kind::KafkaRebalance, "drain")?;
    ensure!(version(&rebalance) < version(&deleted), "the pod was deleted first");

    wait_for("the scale-down is complete", DEADLINE, || {
        kubelet.sync(&objects)?;
        let pool = objects.get(Kind::KafkaNodePool, "pool")?;
        let queue = objects.get(Kind::ConfigMap, "my-quorate-queue")?;
        let queue = queue["data"]["queue"].as_str().unwrap_or_default();
        let is_done =
            pool["status"]["nodeIds"] == json!([1, 2, 3]) && queue.contains("\"removal\":null");
        ensure!(is_done, "{}, {queue}:\n{}", pool["status"], operator.log_tail());
        Ok(())
    })?;
    balancer.restart()?;
    balancer.await_api()?;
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
        let full = objects.get(Kind::KafkaRebalance, "full")?;
        let state = &full["status"]["conditions"][0];
        ensure!(state["type"] == "Ready", "{state}:\n{}", operator.log_tail());
        Ok(())
    })?;
    ensure!(state(&objects)? == ready, "the state has changed to {:?}", state(&objects)?);
    let deleted = objects.get(Kind::Pod, &format!("my-pool-{LAST}"))?;
    ensure!(deleted.is_null(), "the pod is still there");

    // The first operator had epoch 1.
    let mut stream =
        TcpStream::connect(balancer.address()).map_err(|it| Failure(it.to_string()))?;
    let mut response = String::new();
    let path =
        format!("/kafkacruisecontrol/stop_proposal_execution?operator_epoch={}", 1_u64 << 32);
    write!(
        stream,
        "POST {path} HTTP/1.1\r\nHost: test\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
    )
    .and_then(|()| stream.read_to_string(&mut response))
    .map_err(|it| Failure(it.to_string()))?;
    ensure!(response.contains(" 403 ") && response.contains("is older than"), "{response}");
    kubelet.runner.cluster.discard();
    Ok(())
}

//! A cluster of Strimzi with Kafka's own controllers is adopted and handed back, while a client writes.

use quorate_interop::{Failure, TestResult, WorkDir, ensure};
use quorate_kube_tests::{
    Clients, Credentials, Kind, KubeApi, ORDERS, Objects, OperatedCluster, STRIMZI_CLUSTER_ID,
    Strimzi, operator_binary,
};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;

const PAUSE: &str = "strimzi.io/pause-reconciliation";
const ADOPTION: &str = "quorate.io/adoption";
const PODS: [&str; 5] =
    ["my-brokers-0", "my-brokers-1", "my-controllers-2", "my-controllers-3", "my-controllers-4"];

/// The exit code and the output of a dry run with the operator's own rights.
fn dry_run(test: &OperatedCluster) -> TestResult<(Option<i32>, String)> {
    let mut command = Command::new(operator_binary()?);
    command.args(["--dry-run", "my"]).env("KUBECONFIG", test.server.operator_kubeconfig());
    let output = command.output().map_err(|error| Failure(error.to_string()))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    println!("{text}");
    Ok((output.status.code(), text))
}

/// The version of each object of these kinds.
fn versions(objects: &Objects, kinds: &[Kind]) -> TestResult<BTreeMap<String, Value>> {
    let mut all = BTreeMap::new();
    for kind in kinds {
        for mut object in objects.list(*kind)? {
            let name = format!("{kind:?} {}", object["metadata"]["name"]);
            all.insert(name, object["metadata"]["resourceVersion"].take());
        }
    }
    Ok(all)
}

/// The whole claims, except for the annotation that the operator adds when their node works.
fn claims_without_roles(objects: &Objects) -> TestResult<Vec<Value>> {
    let mut claims = objects.list(Kind::PersistentVolumeClaim)?;
    for metadata in claims.iter_mut().map(|it| &mut it["metadata"]) {
        metadata["annotations"]["quorate.io/roles"] = Value::Null;
        (metadata["resourceVersion"], metadata["managedFields"]) = (Value::Null, Value::Null);
    }
    Ok(claims)
}

/// Adds the files below a folder that name a node's identity, or have the topic's records.
fn read_files(folder: &Path, files: &mut BTreeMap<PathBuf, Vec<u8>>) {
    for path in std::fs::read_dir(folder).into_iter().flatten().flatten().map(|it| it.path()) {
        let name = path.to_string_lossy();
        if name.ends_with("meta.properties") || (name.contains(ORDERS) && name.ends_with(".log")) {
            files.insert(path.clone(), std::fs::read(&path).unwrap_or_default());
        }
        read_files(&path, files);
    }
}

fn data(volumes: &[PathBuf]) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    volumes.iter().for_each(|it| read_files(it, &mut files));
    files
}

/// Waits until all nodes work, and all replicas are in sync.
fn await_health(test: &mut OperatedCluster, clients: &Clients) -> TestResult<()> {
    let operator = Credentials::of_operator(&test.objects)?;
    test.wait("all nodes work", |pods| {
        for pod in PODS {
            let port = if pod.contains("brokers") { 9091 } else { 9090 };
            operator.admin(&format!("{}:{port}", pods.address(pod)))?;
        }
        let (brokers, quorum) = (clients.registered()?, clients.admin()?.describe_quorum()?);
        ensure!(brokers.values().flatten().count() == 2, "{brokers:?}");
        let has_all =
            quorum.current_voters.iter().all(|it| it.log_end_offset >= quorum.high_watermark);
        ensure!(quorum.current_voters.len() == 3 && has_all, "{quorum:?}");
        clients.are_in_sync()
    })
}

fn await_event(test: &mut OperatedCluster, text: &str) -> TestResult<()> {
    let objects = test.objects.clone();
    test.until(&format!("an event says {text:?}"), || {
        let events = objects.list(Kind::Event)?;
        ensure!(events.iter().any(|it| it["message"].to_string().contains(text)), "none does");
        Ok(())
    })
}

/// Returns the report of the dry run.
fn nothing_changes_before_the_pause(test: &mut OperatedCluster) -> TestResult<String> {
    use Kind::{ConfigMap, Deployment, KafkaNodePool, KafkaUser, Pod, Secret, Service};
    let objects = test.objects.clone();
    let kinds = [ConfigMap, KafkaNodePool, KafkaUser, Pod, Secret, Service, Kind::StrimziPodSet];
    let (before, status) =
        (versions(&objects, &kinds)?, objects.get(Kind::Kafka, "my")?["status"].take());
    await_event(test, "Strimzi runs this cluster")?;
    let change =
        |kafka: Value| objects.merge(Kind::Kafka, "my", json!({ "spec": { "kafka": kafka } }));
    let policy = |class: Value| json!({ "config": { "create.topic.policy.class.name": class } });
    for (wrong, right, text) in [
        (
            json!({ "version": null }),
            json!({ "version": "4.3.0" }),
            "BLOCKED: Nodes run Kafka 4.3.0",
        ),
        (
            policy(json!("com.example.Policy")),
            policy(Value::Null),
            "create.topic.policy.class.name",
        ),
    ] {
        change(wrong)?;
        let (code, report) = dry_run(test)?;
        ensure!(code == Some(3) && report.contains(text), "{code:?}: {report}");
        change(right)?;
    }
    let (code, report) = dry_run(test)?;
    ensure!(code == Some(0), "{code:?}: {report}");

    objects.annotate(Kind::Kafka, "my", ADOPTION, Some("adopt"))?;
    await_event(test, "Strimzi is not paused")?;
    objects.annotate(Kind::Kafka, "my", PAUSE, Some("true"))?;
    await_event(test, "has not confirmed the pause")?;
    let after = versions(&objects, &kinds)?;
    ensure!(before == after, "{before:?} became {after:?}");
    ensure!(objects.get(Kind::Kafka, "my")?["status"] == status, "the status has changed");
    ensure!(!objects.get(Deployment, "my-entity-operator")?.is_null(), "a deployment is gone");
    Ok(report)
}

fn adopt(test: &mut OperatedCluster, strimzi: &Strimzi, clients: &Clients) -> TestResult<()> {
    let objects = test.objects.clone();
    let (alice, certificate) = (objects.secret("alice")?, objects.secret(PODS[0])?);
    strimzi.confirm_pause()?;
    test.kills = Some(0);
    test.await_condition(Kind::Kafka, "my", "RollingRestart")?;
    let status = test.await_ready()?;
    ensure!(test.kills.take() > Some(3), "the operator was killed too seldom");
    ensure!(status["clusterId"] == STRIMZI_CLUSTER_ID, "{status}");
    let mut stops = test.take_stops();
    stops.sort();
    ensure!(stops == PODS, "each node restarts once, not {stops:?}");
    for pod in &PODS[2..] {
        let command = &objects.get(Kind::Pod, pod)?["spec"]["containers"][0]["command"];
        ensure!(command[0] == "/usr/local/bin/quorate", "{pod} runs {command}");
    }
    let left = versions(&objects, &[Kind::StrimziPodSet, Kind::Deployment])?;
    let left = Vec::from_iter(left.keys().filter(|it| it.contains("my-")));
    ensure!(left == [r#"Deployment "my-kafka-exporter""#], "{left:?}");

    await_health(test, clients)?;
    test.await_condition(Kind::KafkaUser, "alice", "Completed")?;
    let now = objects.secret(PODS[0])?;
    ensure!(objects.secret("alice")? == alice, "alice has a new Secret");
    ensure!(certificate.iter().all(|(key, it)| now[key] == *it), "a node has a new certificate");
    let identity = Some([alice["user.crt"].clone(), alice["user.key"].clone()]);
    let client = Credentials { identity, ..Credentials::of_operator(&objects)? };
    test.wait("alice sees her topic, and the balancer works", |pods| {
        let address = format!("{}:9093", pods.address(PODS[0]));
        let topics = client.admin(&address)?.metadata(None)?.topics;
        ensure!(topics.len() == 1, "{topics:?}");
        let host = pods.address("my-cruise-control");
        let (status, body) = Credentials::of_operator(&objects)?
            .ask_balancer(&host, "GET kafka_cluster_state?json=true&verbose=true")?;
        ensure!(status == 200 && body.contains(ORDERS), "{status}: {body}");
        Ok(())
    })
}

/// Only the queue and the running quorum had the list of voters. The operator sees the claims of two of them late, and then their pool.
fn restore_in_parts(test: &mut OperatedCluster, clients: &Clients) -> TestResult<()> {
    let (objects, late) =
        (test.objects.clone(), ["data-my-controllers-3", "data-my-controllers-4"]);
    let before = objects.queue("my")?["adoption"].take();
    test.restart_operator(|objects| {
        objects.delete(Kind::ConfigMap, "my-quorate-queue")?;
        late.iter()
            .try_for_each(|it| objects.set_cluster(Kind::PersistentVolumeClaim, it, None))?;
        let nothing = json!({ "nodeIds": null, "roles": null, "replicas": null });
        objects.merge_status(Kind::KafkaNodePool, "controllers", nothing)?;
        PODS.iter().try_for_each(|pod| {
            objects.delete(Kind::ConfigMap, pod)?;
            objects.delete(Kind::Pod, pod)
        })
    })?;
    test.await_condition(Kind::Kafka, "my", "Pool controllers has only the controllers [2]")?;
    objects.set_cluster(Kind::KafkaNodePool, "controllers", None)?;
    late.iter()
        .try_for_each(|it| objects.set_cluster(Kind::PersistentVolumeClaim, it, Some("my")))?;
    test.await_condition(Kind::Kafka, "my", "Nodes [2,3,4] have claims or pods but no pool")?;
    for pod in PODS {
        ensure!(objects.get(Kind::Pod, pod)?.is_null(), "{pod} has started without all voters");
    }
    objects.set_cluster(Kind::KafkaNodePool, "controllers", Some("my"))?;
    test.await_condition(Kind::Kafka, "my", "Adopting")?;
    test.await_ready()?;
    await_health(test, clients)?;
    let (after, mut stops) = (test.objects.queue("my")?["adoption"].take(), test.take_stops());
    ensure!(
        after == before && after["staticVoters"] == json!([2, 3, 4]),
        "{before} became {after}"
    );
    stops.sort();
    ensure!(stops == PODS, "each node stops once, not {stops:?}");
    Ok(())
}

fn hand_back(test: &mut OperatedCluster, strimzi: &Strimzi, clients: &Clients) -> TestResult<()> {
    let objects = test.objects.clone();
    let (code, report) = dry_run(test)?;
    ensure!(code == Some(0) && report.contains("Nothing blocks the hand-back"), "{report}");
    objects.annotate(Kind::Kafka, "my", ADOPTION, Some("hand-back"))?;
    test.kills = Some(0);
    test.await_condition(Kind::Kafka, "my", "HandedBack")?;
    test.kills = None;
    test.until("no finalizer and no balancer is left", || {
        for object in [objects.list(Kind::KafkaNodePool)?, objects.list(Kind::KafkaUser)?].concat()
        {
            ensure!(object["metadata"]["finalizers"][0].is_null(), "{object}");
        }
        ensure!(objects.list(Kind::Pod)?.len() == PODS.len(), "there are other pods");
        Ok(())
    })?;
    let stops = test.take_stops();
    ensure!(stops == ["my-cruise-control"], "{stops:?}");

    // The operator still runs, and must not replace the pods that Strimzi deletes.
    objects.annotate(Kind::Kafka, "my", PAUSE, None)?;
    ["brokers", "controllers"].into_iter().try_for_each(|it| strimzi.create_pod_set(it))?;
    for id in [2_u8, 0, 3, 1, 4] {
        let pod = PODS[usize::from(id)];
        objects.delete(Kind::Pod, pod)?;
        test.until(&format!("{pod} is gone"), || {
            ensure!(objects.get(Kind::Pod, pod)?.is_null(), "it is there");
            Ok(())
        })?;
        strimzi.create_node(i32::from(id))?;
        await_health(test, clients)?;
    }
    Ok(())
}

#[test]
fn cluster_of_strimzi_is_adopted_and_handed_back() -> TestResult<()> {
    let mut work = WorkDir::new("adoption")?;
    let server = KubeApi::start(work.path())?;
    let objects = Rc::new(Objects::new(&server)?);
    let strimzi = Strimzi::create(objects.clone(), work.path())?;
    // The garbage collector takes the pods out of a deleted pod set.
    let programs = PathBuf::from(std::env::var_os("QUORATE_KUBE").unwrap_or_default());
    let mut collector = Command::new(programs.join("kube-controller-manager"));
    collector.arg("--kubeconfig").arg(server.kubeconfig()).args(["--secure-port", "0"]);
    collector.args(["--leader-elect=false", "--controllers", "garbage-collector-controller"]);
    let collector = quorate_interop::Process::spawn(
        "collector",
        &mut collector,
        &work.path().join("collector.log"),
    )?;
    let mut test = OperatedCluster::around(server, objects.clone(), work.path())?;
    let clients = test.clients(&[0, 1]);
    await_health(&mut test, &clients)?;
    let traffic = clients.start_traffic(&[&[0, 1], &[1, 0]])?;
    let runner = &test.kubelet.runner;
    let volumes = PODS.map(|it| {
        runner.volumes(&format!("data-{}{it}", if it.contains("brokers") { "0-" } else { "" }))
    });
    let before = test.until("five nodes are formatted, and four replicas have records", || {
        let files = data(&volumes);
        ensure!(files.values().filter(|it| !it.is_empty()).count() == 9, "{:?}", files.keys());
        Ok(files)
    })?;
    let claims = claims_without_roles(&objects)?;

    let report = nothing_changes_before_the_pause(&mut test)?;
    adopt(&mut test, &strimzi, &clients)?;
    ensure!(claims_without_roles(&objects)? == claims, "a claim has changed");
    test.hide_voters("controllers", "[2,3,4]")?;
    // No client waits as long as that outage may last.
    clients.end_traffic(traffic)?;
    restore_in_parts(&mut test, &clients)?;
    let traffic = clients.start_traffic_to("later", &[&[0, 1], &[1, 0]])?;
    hand_back(&mut test, &strimzi, &clients)?;

    clients.end_traffic(traffic)?;
    let after = data(&volumes);
    ensure!(before.keys().eq(after.keys()), "{:?} became {:?}", before.keys(), after.keys());
    for (path, bytes) in &before {
        ensure!(after[path].starts_with(bytes), "{} was rewritten", path.display());
    }
    ensure!(
        include_str!("../../../docs/guide/adopt.md").contains(&report),
        "the guide lacks {report}"
    );
    drop((collector, test));
    work.succeeded();
    Ok(())
}

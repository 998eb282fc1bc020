//! What an administrator does to a small cluster that runs: it outgrows its only controller, gets ACLs, and a setting that kills it.
//! Another one has a frozen voter, gets its controllers' ids back in another pool, and loses that pool and all Secrets.

use quorate_interop::{Signal, TestResult, WorkDir, ensure};
use quorate_kube_tests::{Clients, Kind, OperatedCluster, labelled, small_moves};
use serde_json::json;

const BROKER: &str = "my-brokers-0";
const FIRST_CONTROLLER: &str = "my-controllers-1";
const BUFFER: &str = "log.cleaner.dedupe.buffer.size";

/// Kafka's broker looks for the next active controller only among those in its file.
fn broker_outlives_its_first_controller(test: &mut OperatedCluster) -> TestResult<()> {
    test.scale("controllers", &[1, 2, 3])?;
    test.crash(FIRST_CONTROLLER)?;
    let kafka = test.clients(&[0]);
    test.until("the broker reaches another controller", || {
        let (leader, _) = kafka.quorum()?;
        ensure!(leader != 1, "it names the first one");
        Ok(())
    })?;
    test.kubelet.resume(FIRST_CONTROLLER);
    test.await_condition(Kind::Kafka, "my", "Ready Completed").map(drop)
}

/// The new pod's file and Kafka's metadata both have the wrong value. Somebody also deletes the claim of the pod that does not start.
fn deadly_setting_is_corrected(test: &mut OperatedCluster) -> TestResult<()> {
    let objects = test.objects.clone();
    test.change(json!({ "config": { BUFFER: 1_000_000_000 } }))?;
    test.crash(BROKER)?;
    objects.delete(Kind::ConfigMap, BROKER)?;
    let claim = format!("data-{BROKER}");
    // No controller of Kubernetes runs here that would release it.
    objects.merge(
        Kind::PersistentVolumeClaim,
        &claim,
        json!({ "metadata": { "finalizers": null } }),
    )?;
    objects.delete(Kind::PersistentVolumeClaim, &claim)?;
    let has_file = |value: u32| {
        let file = objects.get(Kind::ConfigMap, BROKER)?["data"].to_string();
        ensure!(file.contains(&format!("{BUFFER}={value}")), "the file is {file}");
        ensure!(!objects.get(Kind::PersistentVolumeClaim, &claim)?.is_null(), "it has no claim");
        Ok(())
    };
    test.until("the pod has its objects again", || has_file(1_000_000_000))?;
    test.await_condition(Kind::Kafka, "my", "Brokers [0] do not work")?;
    let config = json!({ BUFFER: 2_097_152 });
    objects.merge(Kind::Kafka, "my", json!({ "spec": { "kafka": { "config": config } } }))?;
    test.until("the file has the corrected value", || has_file(2_097_152))?;
    test.kubelet.resume(BROKER);
    test.await_ready().map(drop)
}

fn users_have_their_acls_before_a_broker_checks_them(test: &mut OperatedCluster) -> TestResult<()> {
    let rule = json!({ "resource": { "type": "topic", "name": "orders" }, "operations": ["All"] });
    let metadata = json!({ "name": "app", "labels": { "strimzi.io/cluster": "my" } });
    let spec = json!({ "authorization": { "type": "simple", "acls": [rule] } });
    test.objects.apply(Kind::KafkaUser, json!({ "metadata": metadata, "spec": spec }))?;
    test.await_condition(Kind::KafkaUser, "app", "checks no ACLs")?;
    // The broker keeps its old process.
    test.kubelet.stall(BROKER);
    let kafka = json!({ "authorization": { "type": "simple" } });
    test.objects.merge(Kind::Kafka, "my", json!({ "spec": { "kafka": kafka } }))?;
    test.await_condition(Kind::KafkaUser, "app", "Ready Completed").map(drop)
}

#[test]
fn small_cluster_survives_growth_and_mistakes() -> TestResult<()> {
    let mut work = WorkDir::new("mistakes")?;
    let listeners = json!([{ "name": "plain", "port": 9092, "type": "internal", "tls": false }]);
    let config = json!({ "controller.quorum.fetch.timeout.ms": 6000 });
    let spec = json!({ "kafka": { "listeners": listeners, "config": config } });
    let mut test = OperatedCluster::start_with(work.path(), spec, [1, 1], true)?;
    test.objects.rebalance("full", json!({}))?;
    test.await_condition(Kind::KafkaRebalance, "full", "Add spec.cruiseControl")?;
    broker_outlives_its_first_controller(&mut test)?;
    deadly_setting_is_corrected(&mut test)?;
    users_have_their_acls_before_a_broker_checks_them(&mut test)?;
    drop(test);
    work.succeeded();
    Ok(())
}

/// Its port stays open, so its pod stays ready.
fn frozen_voter_is_named(test: &mut OperatedCluster) -> TestResult<()> {
    test.signal("my-controllers-4", Signal::STOP)?;
    let named = test.await_condition(Kind::Kafka, "my", "Controllers [4] are down");
    test.signal("my-controllers-4", Signal::CONT)?;
    named.and_then(|_| test.await_ready()).map(drop)
}

/// The brokers' files name the controllers 2, 3 and 4. In the end, only the first of those addresses is right.
fn brokers_learn_new_addresses_of_old_ids(
    test: &mut OperatedCluster,
    kafka: &Clients,
) -> TestResult<()> {
    test.scale("controllers", &[2])?;
    test.take_stops();
    let storage = json!({ "type": "persistent-claim", "size": "1Gi" });
    let spec = json!({ "replicas": 2, "roles": ["controller"], "storage": storage });
    test.objects.apply(Kind::KafkaNodePool, labelled("others", "my", spec))?;
    test.scale("others", &[3, 4])?;
    test.crash("my-controllers-2")?;
    test.until("the brokers reach another controller", || {
        let (leader, _) = kafka.quorum()?;
        ensure!(leader != 2, "they name the old one");
        Ok(())
    })?;
    let objects = test.objects.clone();
    test.until("the controller that knows no working voter gets another pod", || {
        ensure!(objects.has_pod("my-controllers-2").is_err(), "it has its old one");
        Ok(())
    })?;
    test.kubelet.resume("my-controllers-2");
    each_restarts_once(test, kafka, &[BROKER, "my-brokers-1"])
}

fn each_restarts_once(
    test: &mut OperatedCluster,
    kafka: &Clients,
    wanted: &[&str],
) -> TestResult<()> {
    test.wait("the nodes have stopped", |pods| {
        ensure!(pods.stops.len() >= wanted.len(), "only {} have", pods.stops.len());
        Ok(())
    })?;
    test.await_ready()?;
    test.until("all replicas are in sync", || kafka.are_in_sync())?;
    let mut stops = test.take_stops();
    stops.sort();
    ensure!(stops == wanted, "{stops:?}");
    Ok(())
}

/// A broker with a new certificate and one with an old one refuse each other.
fn brokers_recover_from_lost_secrets(
    test: &mut OperatedCluster,
    kafka: &Clients,
) -> TestResult<()> {
    let before = test.objects.secret("my-cluster-ca")?;
    test.lose_secrets()?;
    let all = [BROKER, "my-brokers-1", "my-controllers-2", "my-others-3", "my-others-4"];
    each_restarts_once(test, kafka, &all)?;
    ensure!(test.objects.secret("my-cluster-ca")? != before, "the authority is the same");
    Ok(())
}

#[test]
fn records_survive_a_frozen_voter_reused_ids_and_lost_secrets() -> TestResult<()> {
    let mut work = WorkDir::new("losses")?;
    let listeners = json!([{ "name": "plain", "port": 9092, "type": "internal", "tls": false }]);
    let mut config = small_moves();
    config["min.insync.replicas"] = json!(1);
    let spec = json!({ "kafka": { "listeners": listeners, "config": config } });
    let mut test = OperatedCluster::start_with(work.path(), spec, [2, 3], true)?;
    let kafka = test.clients(&[0, 1]);
    let traffic = kafka.start_traffic(&[&[0, 1], &[1, 0]])?;
    frozen_voter_is_named(&mut test)?;
    brokers_learn_new_addresses_of_old_ids(&mut test, &kafka)?;
    test.hide_voters("others", "[3,4]")?;
    brokers_recover_from_lost_secrets(&mut test, &kafka)?;
    kafka.end_traffic(traffic)?;
    drop(test);
    work.succeeded();
    Ok(())
}

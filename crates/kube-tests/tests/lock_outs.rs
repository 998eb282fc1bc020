//! Looks for settings with which a cluster locks the operator out for good. The settings come from the table, so new ones are tried too.

use quorate_config::table::nodes;
use quorate_config::{ConfigType, Limit, Listing, Setting};
use quorate_interop::{Signal, TestResult, WorkDir, ensure};
use quorate_kube_tests::{Kind, OperatedCluster, labelled};
use serde_json::{Map, Value, json};

const CONTROLLER: &str = "my-disks-1";

/// The lowest and the highest value that a setting allows.
fn extremes(setting: &Setting) -> Option<[Value; 2]> {
    let highest = match setting.config_type {
        ConfigType::Short => i16::MAX.into(),
        ConfigType::Int => i32::MAX.into(),
        ConfigType::Long => i64::MAX,
        ConfigType::Boolean => return Some([json!(false), json!(true)]),
        _ => return None,
    };
    let numbers = match setting.limit {
        Limit::AtLeast(lowest) => [lowest, highest],
        Limit::Between(lowest, highest) | Limit::BetweenOr(lowest, highest, _) => [lowest, highest],
        _ => [0, highest],
    };
    Some(numbers.map(|it| json!(it.to_string())))
}

/// Changes the settings, and waits until the operator has made a plan with them.
fn configure(test: &mut OperatedCluster, config: Value) -> TestResult<()> {
    let objects = test.objects.clone();
    objects.merge(Kind::Kafka, "my", json!({ "spec": { "kafka": { "config": config } } }))?;
    test.until("the operator has seen the settings", || {
        let kafka = objects.get(Kind::Kafka, "my")?;
        let status = &kafka["status"];
        ensure!(status["observedGeneration"] == kafka["metadata"]["generation"], "{status}");
        Ok(())
    })
}

/// Kafka stores a dynamic setting in its log, so no restart cures it.
fn dynamic_settings_can_be_taken_back(test: &mut OperatedCluster, end: usize) -> TestResult<()> {
    let before = test.objects.get(Kind::Kafka, "my")?["spec"]["kafka"]["config"].take();
    let dynamic = nodes().filter(|it| it.is_dynamic && it.listing == Listing::Always);
    // The operator puts these into the files.
    let dynamic =
        dynamic.filter(|it| !it.name.starts_with("sasl.") && !it.name.starts_with("ssl."));
    let extreme = |it: &Setting| Some((it.name.to_owned(), extremes(it)?[end].take()));
    let mut config = Map::from_iter(dynamic.filter_map(extreme));
    let undone = Map::from_iter(config.keys().map(|it| (it.clone(), before[it].clone())));
    configure(test, json!(config))?;
    if config["max.connections"] == "0" {
        test.await_condition(Kind::Kafka, "my", "would be locked out")?;
        // These are the lowest values that the operator accepts.
        config["max.connections"] = json!("16");
        config["max.connections.per.ip"] = json!("4");
        configure(test, json!(config))?;
    }
    // A plan writes the status before the settings. So the second status shows that the first plan has tried them all.
    configure(test, json!({ "log.retention.ms": 1_000_000 }))?;
    let log = quorate_kube_tests::log_of(&test.operator);
    let stored = config.keys().filter(|it| log.contains(&format!(": change the setting {it} ")));
    let (stored, all) = (stored.count(), config.len());
    println!("Kafka has accepted {stored} of {all} settings");
    ensure!(stored > all / 4, "Kafka has accepted only {stored} of {all} settings");
    // The next operator needs new connections.
    test.restart_operator(|_| Ok(()))?;
    configure(test, json!(undone))?;
    test.await_ready()?;
    let kafka = test.clients(&[0]);
    test.until("the broker accepts clients", || kafka.admin())?;
    kafka.create_filled(&format!("after-{end}"), &[&[0]], 1)
}

/// A ready pod is not restarted while the operator cannot see the quorum. The status must lead the user out of that.
fn setting_in_the_file_can_be_taken_back(test: &mut OperatedCluster) -> TestResult<()> {
    let limit = |value: Value| json!({ "socket.request.max.bytes": value });
    configure(test, limit(json!(1)))?;
    test.await_condition(Kind::Kafka, "my", "use at least 1024")?;
    configure(test, limit(Value::Null))?;
    // The operator refuses that value. To the operator, a frozen controller looks like one with such a setting.
    test.signal(CONTROLLER, Signal::STOP)?;
    let advised = test.await_condition(Kind::Kafka, "my", "take that back and delete their pods");
    test.signal(CONTROLLER, Signal::CONT)?;
    advised?;
    test.objects.delete(Kind::Pod, CONTROLLER)?;
    test.await_ready().map(drop)
}

/// A controller with two volumes. The one with this id is meant to have the log.
fn controllers(log: u32) -> Value {
    let mut volumes =
        [0, 1].map(|id| json!({ "id": id, "type": "persistent-claim", "size": "1Gi" }));
    volumes[log as usize]["kraftMetadata"] = json!("shared");
    let storage = json!({ "type": "jbod", "volumes": volumes });
    labelled("disks", "my", json!({ "replicas": 1, "roles": ["controller"], "storage": storage }))
}

/// The spec names the wrong volume, and only the claims are left to tell the right one.
fn controller_finds_its_log_after_a_restore(test: &mut OperatedCluster) -> TestResult<()> {
    let refusal = "the metadata log stays on volume data-1";
    test.objects.apply(Kind::KafkaNodePool, controllers(0))?;
    test.await_condition(Kind::Kafka, "my", refusal)?;
    test.crash(CONTROLLER)?;
    test.restart_operator(|objects| {
        objects.delete(Kind::ConfigMap, "my-quorate-queue")?;
        objects.merge_status(Kind::Kafka, "my", json!({ "conditions": [] }))?;
        objects.remove_pod(CONTROLLER)
    })?;
    test.kubelet.resume(CONTROLLER);
    let objects = test.objects.clone();
    let volumes = test.until("there is a new queue", || {
        let volumes = objects.queue("my")?["shapes"]["disks"]["volumes"].take();
        ensure!(volumes.is_array(), "there is none");
        Ok(volumes)
    })?;
    ensure!(volumes[0]["name"] == "data-1", "{volumes}");
    test.until("the controller has a new pod", || objects.has_pod(CONTROLLER))?;
    test.await_ready()?;
    test.await_condition(Kind::Kafka, "my", refusal).map(drop)
}

#[test]
fn every_lock_out_can_be_undone() -> TestResult<()> {
    let mut work = WorkDir::new("lock-outs")?;
    let listeners = json!([{ "name": "plain", "port": 9092, "type": "internal", "tls": false }]);
    let spec = json!({ "kafka": { "listeners": listeners } });
    let mut test = OperatedCluster::start_after(work.path(), spec, [1, 0], true, |objects| {
        objects.apply(Kind::KafkaNodePool, controllers(1))
    })?;
    dynamic_settings_can_be_taken_back(&mut test, 0)?;
    dynamic_settings_can_be_taken_back(&mut test, 1)?;
    controller_finds_its_log_after_a_restore(&mut test)?;
    setting_in_the_file_can_be_taken_back(&mut test)?;
    drop(test);
    work.succeeded();
    Ok(())
}

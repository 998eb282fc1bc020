//! `quorate balance plan` reads a running cluster with Kafka's brokers.

use crate::balancer::{Traffic, brokers, create_filled, record};
use quorate_client::records::{Compression, Producer};
use quorate_client::{Admin, NewTopic};
use quorate_interop::{
    Cluster, DEADLINE, Failure, KafkaVersion, TestResult, ensure, quorate_binary, wait_for,
};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

#[test]
fn plan_empties_a_broker_of_a_live_cluster() -> TestResult<()> {
    let cluster = Cluster::builder("balancer-plan").brokers(3, KafkaVersion::V4_4_0).start()?;
    create_filled(&cluster, "orders", 9, 2, 2_000_000)?;
    let traffic = Traffic::start(&cluster, "orders", 9)?;
    let out = cluster.path().join("plan.tsv");
    let plan = |more: &[&str]| {
        let mut command = Command::new(quorate_binary()?);
        command.args(["balance", "plan", "--bootstrap-server", &cluster.bootstrap()]);
        let output = command.args(["--measure", "5", "--out"]).arg(&out).args(more).output();
        let output = output.map_err(|error| Failure(format!("quorate: {error}")))?;
        let text = [output.stdout, output.stderr].concat();
        TestResult::Ok((output.status.code(), String::from_utf8_lossy(&text).into_owned()))
    };
    let (code, text) = plan(&["--remove", "3"])?;
    ensure!(code == Some(0), "{text}");
    // The seconds include the time for the first look at the cluster.
    let is_measured = text.contains("The load was measured for ");
    ensure!(is_measured && text.contains(" s, for 100 % of the partitions."), "{text}");
    let steps = std::fs::read_to_string(&out).map_err(|error| Failure(error.to_string()))?;
    // Each broker has 6 of the 18 replicas.
    ensure!(steps.lines().count() == 6, "{steps}\n{text}");
    for line in steps.lines() {
        let replicas = line.rsplit('\t').next().unwrap_or_default();
        ensure!(matches!(replicas, "1,2" | "2,1"), "{line}");
    }
    let (code, text) = plan(&["--remove", "2,3"])?;
    ensure!(code == Some(1) && text.contains("needs 2 brokers"), "{code:?} {text}");
    // 36 MB of data. Plans use 80 % of a disk.
    let capacities = capacities(&cluster, |_| r#""DISK": 20"#.to_owned())?;
    let (code, text) = plan(&["--remove", "3", "--capacity", &capacities])?;
    let has_numbers = text.contains("32.0 MB is allowed") && text.contains("MB too little");
    ensure!(code == Some(1) && has_numbers, "{code:?} {text}");
    traffic.finish(&cluster)?;
    hot_topic_is_spread_by_network(&cluster, &out, plan)?;
    cluster.finish()
}

/// Broker 1 leads all partitions of a topic with traffic. Broker 3 has twice the network of the others.
fn hot_topic_is_spread_by_network(
    cluster: &Cluster,
    out: &Path,
    plan: impl Fn(&[&str]) -> TestResult<(Option<i32>, String)>,
) -> TestResult<()> {
    let assignment: Vec<Vec<i32>> = (0..12).map(|it| vec![1, 2 + it % 2]).collect();
    Admin::connect(&cluster.brokers[&1].address())?
        .create_topic(NewTopic::assigned("hot", assignment))?;
    cluster.await_topic(1, "hot", "has leaders", DEADLINE, |it| it.isr_is(2))?;
    let traffic = Traffic::start(cluster, "hot", 12)?;
    let network = |broker| {
        let kb = if broker == 3 { 2000 } else { 1000 };
        format!(r#""NW_IN": {kb}, "NW_OUT": {kb}"#)
    };
    let capacities = capacities(cluster, network)?;
    report_cpu(cluster)?;
    let (code, text) = plan(&["--capacity", &capacities])?;
    ensure!(code == Some(0) && text.contains("3 brokers report their CPU usage."), "{text}");
    let mut leaders: BTreeMap<String, String> =
        (0..12).map(|it| (it.to_string(), "1".to_owned())).collect();
    let steps = std::fs::read_to_string(out).map_err(|error| Failure(error.to_string()))?;
    for line in steps.lines() {
        if let [_, "hot", partition, replicas] = line.split('\t').collect::<Vec<_>>()[..] {
            let leader = replicas.split(',').next().unwrap_or_default();
            leaders.insert(partition.to_owned(), leader.to_owned());
        }
    }
    let led_by = |broker: &str| leaders.values().filter(|it| *it == broker).count();
    let led = [led_by("1"), led_by("2"), led_by("3")];
    ensure!(led[2].abs_diff(6) <= 1 && led[0].abs_diff(3) <= 1, "{led:?}\n{steps}\n{text}");
    traffic.finish(cluster)?;
    Ok(())
}

/// Writes the records of Cruise Control's metrics reporter that have the CPU usage.
fn report_cpu(cluster: &Cluster) -> TestResult<()> {
    let topic = "__CruiseControlMetrics";
    Admin::connect(&cluster.brokers[&1].address())?
        .create_topic(NewTopic::assigned(topic, vec![vec![1]]))?;
    let mut producer = Producer::new(brokers(cluster)?, Compression::None);
    for broker in cluster.brokers.keys() {
        let time = 1_700_000_000_000i64.to_be_bytes();
        let report = [&[0, 0, 5][..], &time, &broker.to_be_bytes(), &0.1f64.to_be_bytes()].concat();
        wait_for("the new topic takes records", DEADLINE, || {
            Ok(producer.send(&(topic.to_owned(), 0), &[record(report.clone())])?)
        })?;
    }
    Ok(())
}

/// Writes what each broker can carry.
fn capacities(cluster: &Cluster, of: impl Fn(i32) -> String) -> TestResult<String> {
    let entry = |id: &i32| format!(r#"{{"brokerId": {id}, "capacity": {{{}}}}}"#, of(*id));
    let entries: Vec<String> = cluster.brokers.keys().map(entry).collect();
    let text = format!(r#"{{"brokerCapacities": [{}]}}"#, entries.join(", "));
    Ok(cluster.write_file("capacity.json", &text)?.display().to_string())
}

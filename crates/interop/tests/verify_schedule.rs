//! A balancer compares all replicas on a schedule, and its metrics show what it found: even after a restart, and until the
//! repair.

use crate::balancer::Balancer;
use crate::damage::{change, create, flip, numbers, verify, version_or, write};
use quorate_interop::{
    Cluster, DEADLINE, Failure, KafkaVersion, STOP_DEADLINE, TestResult, ensure, free_port,
    http_get, wait_for,
};

const DIFFERENT: &str = "quorate_balancer_verify_partitions_different";
const COMPARED: &str = "quorate_balancer_verify_partitions_total";
const SECONDS: u64 = 1000;
const YEAR: u64 = 365 * 24 * 3600 * SECONDS;

#[test]
fn balancer_remembers_damage_until_it_is_repaired() -> TestResult<()> {
    let mut cluster = Cluster::builder("verify-schedule")
        .brokers(3, version_or(KafkaVersion::V4_3_1)?)
        .start()?;
    create(&cluster, "orders", &[1, 2], &[])?;
    write(&cluster, "orders", 0..20, 10)?;
    cluster.broker(2).stop(STOP_DEADLINE)?;
    change(&cluster, 2, "orders", |batch| flip(batch).freeze())?;
    cluster.start_all()?;

    let (first, metrics) = start(&cluster, "first", 10 * SECONDS)?;
    await_value(&first, &metrics, DIFFERENT, 1)?;
    let log = first.log();
    ensure!(log.contains("topic orders partition 0, offset 10: the data of broker 2"), "{log}");
    first.stop()?;

    // Here the partition has its turn within a year. So what this balancer knows comes from the first one.
    let (second, metrics) = start(&cluster, "second", YEAR)?;
    await_value(&second, &metrics, DIFFERENT, 1)?;
    ensure!(value(&metrics, COMPARED)? == 0, "it was compared again");
    let repaired = verify(&cluster, &["--topic", "orders", "--repair", "--execute"])?;
    ensure!(repaired.code == 0, "{}\n{}", repaired.fault("did not repair"), second.log());
    // The new copy stays on the spare broker.
    let seen = cluster.topic(1, "orders")?;
    ensure!(seen.partitions[0].replicas == [1, 3], "{seen:?}");
    let found = numbers(&cluster, "orders", 3)?;
    ensure!(found.iter().copied().eq(0..20), "broker 3 has {found:?}");
    await_value(&second, &metrics, DIFFERENT, 0)?;
    second.stop()?;
    cluster.finish()
}

/// Starts a balancer that compares each partition once in this time. Returns the address of its metrics, too.
fn start(cluster: &Cluster, name: &str, interval_ms: u64) -> TestResult<(Balancer, String)> {
    let metrics = format!("127.0.0.1:{}", free_port());
    let settings = format!(
        "quorate.balancer.verify.interval.ms={interval_ms}\nquorate.balancer.measure.interval.ms=1000\n\
         quorate.balancer.take.over.ms=1000\nquorate.http.listener={metrics}\n"
    );
    Ok((Balancer::start(cluster, name, &settings)?, metrics))
}

fn await_value(balancer: &Balancer, metrics: &str, name: &str, wanted: u64) -> TestResult<()> {
    let result = wait_for(&format!("{name} is {wanted}"), DEADLINE, || {
        let found = value(metrics, name)?;
        ensure!(found == wanted, "it is {found}");
        Ok(())
    });
    result.map_err(|it| Failure(format!("{it}\n{}", balancer.log())))
}

fn value(metrics: &str, name: &str) -> TestResult<u64> {
    let text = http_get(metrics, "/metrics")?;
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    line.ok_or_else(|| Failure(format!("there is no {name} in:\n{text}")))
}

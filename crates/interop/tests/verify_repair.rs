//! `quorate verify --repair`: bad copies are replaced by good ones, and every acknowledged record is still there.

use crate::balancer::Balancer;
use crate::damage::{change, create, flip, numbers, segments, verify, version_or, write, write_at};
use quorate_client::Admin;
use quorate_interop::{
    Cluster, DEADLINE, Failure, KafkaVersion, Net, STOP_DEADLINE, TestResult, Tool, TopicView,
    ensure, wait_for,
};
use quorate_protocol::messages::ElectLeadersRequest;
use std::fs;
use std::path::{Path, PathBuf};

const RECORDS: u64 = 40;
/// The smallest segment that Kafka 4 allows has eleven of these records.
const RECORD_BYTES: usize = 95_000;
const SEGMENT: &str = "segment.bytes=1048576";
/// The broker whose files the test changes.
const VICTIM: i32 = 2;
/// The hosts of the brokers, for the test that cuts the network.
const HOSTS: [&str; 3] = ["broker-1", "broker-2", "broker-3"];

/// A flipped byte on the leader, lost segments, zeros after a segment, and files without their ends: in the middle of the log,
/// and at its end, cut while the broker is stopped or while it runs.
#[test]
fn planted_damage_is_repaired() -> TestResult<()> {
    let mut cluster =
        Cluster::builder("verify-repair").brokers(3, version_or(KafkaVersion::V4_4_0)?).start()?;
    let topics = [
        ("flipped", &[2, 1][..], None),
        ("guarded", &[1, 2, 3], Some("min.insync.replicas=3")),
        ("first", &[1, 2, 3], Some("cleanup.policy=compact")),
        ("padded", &[1, 2, 3], None),
        ("segment", &[1, 2, 3], None),
        ("tail", &[1, 2, 3], None),
        ("live", &[1, 2, 3], None),
        ("stuck", &[1, 2, 3], None),
    ];
    for (topic, replicas, config) in topics {
        let configs: Vec<&str> = config.into_iter().chain([SEGMENT]).collect();
        create(&cluster, topic, replicas, &configs)?;
        let bytes = if topic == "flipped" { 10 } else { RECORD_BYTES };
        write(&cluster, topic, 0..RECORDS, bytes)?;
    }
    cluster.broker(VICTIM).stop(STOP_DEADLINE)?;
    change(&cluster, VICTIM, "flipped", |batch| flip(batch).freeze())?;
    for topic in ["guarded", "segment"] {
        lose_segment(&second_segment(&cluster, topic)?)?;
    }
    lose_segment(&segments(cluster.brokers[&VICTIM].dir(), "first")?[0])?;
    let padded = second_segment(&cluster, "padded")?;
    set_size(&padded, size(&padded)? + 1000)?;
    let second = second_segment(&cluster, "tail")?;
    cut(&second, size(&second)? / 11)?;
    // Kafka trusts the index, which has more than the file. So the replica never gets the missing records.
    cut(&last_segment(&cluster, "stuck")?, RECORD_BYTES as u64 / 2)?;
    cluster.allowed_errors.push("processing data for partition stuck-0");
    cluster.start_all()?;
    let in_sync = |topic: &str, count| {
        cluster.await_topic(1, topic, "has full ISRs", DEADLINE, |it| it.isr_is(count)).map(drop)
    };
    in_sync("flipped", 2)?;
    ["guarded", "first", "padded", "segment", "tail", "live"]
        .iter()
        .try_for_each(|topic| in_sync(topic, 3))?;
    cut(&last_segment(&cluster, "live")?, RECORD_BYTES as u64 / 2)?;
    // Broker 2 is the first replica of "flipped" and leads it again.
    let request =
        ElectLeadersRequest { topic_partitions: None, timeout_ms: 10_000, ..Default::default() };
    Admin::connect(&cluster.brokers[&1].address())?.connection().call(request)?;
    cluster.await_topic(1, "flipped", "is led by broker 2", DEADLINE, |it| {
        it.partitions.iter().all(|it| it.leader == Some(VICTIM))
    })?;

    let balancer = Balancer::start(&cluster, "balancer", "")?;
    balancer.await_api()?;
    let shown = verify(&cluster, &["--topic", "guarded", "--repair"])?;
    ensure!(shown.code == 1, "{}", shown.fault("found no difference"));
    shown.says("records are missing on broker 2")?.refused_with("min.insync.replicas is 3")?;
    cluster.tool(Tool::Topics, &["--delete", "--topic", "guarded"])?.ok()?;

    let shown = verify(&cluster, &["--topic", "flipped", "--repair", "--move-back"])?;
    ensure!(shown.code == 1, "{}", shown.fault("found no difference"));
    shown
        .says("broker 2 leads and its copy is wrong, so broker 1 is elected first")?
        .says("broker 3 gets a new copy")?
        .says("no replica was changed")?;

    let mut repaired = wait_for("the topic is deleted", DEADLINE, || {
        let repaired = verify(&cluster, &["--repair", "--execute", "--move-back"])?;
        ensure!(!repaired.out.contains("guarded"), "{}", repaired.fault("still sees it"));
        Ok(repaired)
    })?;
    ensure!(repaired.code == 0, "{}\n{}", repaired.fault("did not repair"), balancer.log());
    for place in [
        "topic flipped partition 0, offset 20: the data of broker 2 is damaged",
        "topic first partition 0, offsets 0 to 10: records are missing on broker 2",
        "topic padded partition 0, offset 22: the data of broker 2 is damaged",
        "topic segment partition 0, offsets 11 to 21: records are missing on broker 2",
        "topic tail partition 0, offset 21: records are missing on broker 2",
        "topic live partition 0, offset 39: the data of broker 2 is damaged",
        "stuck-0: not finished: broker 2 has only the records before offset 33, others those before 40",
        "segment-0: There is no spare broker. The copy on broker 2 is deleted, and made again from broker 1",
    ] {
        repaired = repaired.says(place)?;
    }
    let all: Vec<u64> = (0..RECORDS).collect();
    let others = ["first", "padded", "segment", "tail", "live", "stuck"]
        .map(|topic| (topic, &[1, 2, 3][..]));
    for (topic, replicas) in [("flipped", &[2, 1][..])].into_iter().chain(others) {
        let seen = cluster.topic(1, topic)?;
        ensure!(seen.partitions[0].replicas == *replicas, "{topic}: {seen:?}");
        for replica in replicas {
            let found = numbers(&cluster, topic, *replica)?;
            ensure!(found == all, "{topic} on broker {replica}: {found:?}");
        }
    }
    balancer.stop()?;
    cluster.finish()
}

/// The network isolates broker 1. It takes records as the only replica in sync, and continues when the controller has already
/// elected another leader, which lacks them. It returns without its list of leader epochs, so it does not notice that the others
/// have other records.
#[test]
fn follower_with_records_of_an_old_leader_is_repaired() -> TestResult<()> {
    let Some(mut net) = Net::new()? else { return Ok(()) };
    net.add_host("client")?;
    let controller = net.add_host("controller")?;
    let brokers: TestResult<Vec<_>> = HOSTS.iter().map(|name| net.add_host(name)).collect();
    let cluster = Cluster::builder("verify-split")
        .brokers(3, version_or(KafkaVersion::V4_4_0)?)
        .places(controller, brokers?)
        .broker_property("replica.lag.time.max.ms", "2000")
        .broker_property("replica.high.watermark.checkpoint.interval.ms", "200");
    net.inside("client", || {
        let mut cluster = cluster.start()?;
        split(&net, &mut cluster)?;
        repair_split(&cluster)?;
        cluster.discard();
        Ok(())
    })
}

fn split(net: &Net, cluster: &mut Cluster) -> TestResult<()> {
    create(cluster, "split", &[1, 2, 3], &["unclean.leader.election.enable=true"])?;
    write(cluster, "split", 0..10, 10)?;
    let is_led_by = |it: &TopicView, brokers: &[i32]| {
        it.partitions.iter().all(|it| it.leader.is_some_and(|it| brokers.contains(&it)))
    };

    net.cut(HOSTS[0], HOSTS[1])?;
    net.cut(HOSTS[0], HOSTS[2])?;
    // The others leave the ISR when they lack a record.
    write(cluster, "split", 10..15, 10)?;
    cluster.await_topic(1, "split", "only broker 1 is in sync", DEADLINE, |it| it.isr_is(1))?;
    net.cut(HOSTS[0], "controller")?;
    cluster.await_topic(2, "split", "has a new leader", DEADLINE, |it| is_led_by(it, &[2, 3]))?;
    write_at(&cluster.brokers[&1].address(), "split", 15..20)?;
    let old = cluster.topic(1, "split")?;
    ensure!(is_led_by(&old, &[1]), "broker 1 knows that it does not lead: {old:?}");
    write_at(&cluster.brokers[&2].address(), "split", 20..40)?;

    let dir = cluster.brokers[&1].dir().to_owned();
    let fault = |e: std::io::Error| Failure(format!("{}: {e}", dir.display()));
    wait_for("broker 1 has saved its high watermark", DEADLINE, || {
        let marks = fs::read_to_string(dir.join("replication-offset-checkpoint")).map_err(fault)?;
        ensure!(marks.lines().any(|it| it == "split 0 20"), "{marks}");
        Ok(())
    })?;
    cluster.broker(1).kill();
    // After a clean shutdown, Kafka does not restore the list.
    fs::write(dir.join(".kafka_cleanshutdown"), r#"{"version":0,"brokerEpoch":-1}"#)
        .and_then(|()| fs::remove_file(dir.join("split-0/leader-epoch-checkpoint")))
        .map_err(fault)?;
    net.heal_all()?;
    cluster.start_all()?;
    cluster.await_topic(2, "split", "has full ISRs", DEADLINE, |it| it.isr_is(3)).map(drop)
}

fn repair_split(cluster: &Cluster) -> TestResult<()> {
    let balancer = Balancer::start(cluster, "balancer", "")?;
    balancer.await_api()?;
    let repaired = verify(cluster, &["--topic", "split", "--repair", "--execute"])?;
    ensure!(repaired.code == 0, "{}\n{}", repaired.fault("did not repair"), balancer.log());
    repaired
        .says("topic split partition 0, offsets 10 to 19: broker 1 has other records than the majority")?
        .says("split-0: only broker 1 has its records at offsets 10 to 19")?;
    let all: Vec<u64> = (0..10).chain(20..40).collect();
    for replica in 1..=3 {
        let found = numbers(cluster, "split", replica)?;
        ensure!(found == all, "broker {replica}: {found:?}");
    }
    balancer.stop()
}

/// Deletes a segment of a stopped broker.
fn lose_segment(file: &Path) -> TestResult<()> {
    for extension in ["log", "index", "timeindex", "snapshot"] {
        match fs::remove_file(file.with_extension(extension)) {
            Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
                return Err(Failure(format!("{}: {e}", file.display())));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Cuts this many bytes off the end of a file.
fn cut(file: &Path, bytes: u64) -> TestResult<()> {
    set_size(file, size(file)? - bytes)
}

fn set_size(file: &Path, length: u64) -> TestResult<()> {
    let opened = fs::OpenOptions::new().write(true).open(file);
    let cut = opened.and_then(|it| it.set_len(length));
    cut.map_err(|e| Failure(format!("{}: {e}", file.display())))
}

fn size(file: &Path) -> TestResult<u64> {
    let metadata = fs::metadata(file);
    Ok(metadata.map_err(|e| Failure(format!("{}: {e}", file.display())))?.len())
}

fn last_segment(cluster: &Cluster, topic: &str) -> TestResult<PathBuf> {
    let last = segments(cluster.brokers[&VICTIM].dir(), topic)?.pop();
    last.ok_or_else(|| Failure(format!("{topic} has no segments")))
}

fn second_segment(cluster: &Cluster, topic: &str) -> TestResult<PathBuf> {
    let files = segments(cluster.brokers[&VICTIM].dir(), topic)?;
    ensure!(files.len() > 2, "{topic} has the segments {files:?}");
    Ok(files[1].clone())
}

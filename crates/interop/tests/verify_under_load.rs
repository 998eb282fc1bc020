//! `quorate verify` reports no difference between healthy replicas, while producers write, leaders move, segments roll and are
//! cleaned or deleted, and brokers restart. The three brokers have three versions of Kafka.
//!
//! `QUORATE_VERIFY_MINUTES=60` does this for an hour instead of some seconds.

use crate::damage::{COMPRESSIONS, verify};
use quorate_base::Prng;
use quorate_client::records::{Compression, Producer, TopicRecord};
use quorate_client::{Admin, Brokers, ClientError, Options};
use quorate_interop::{
    Cluster, DEADLINE, Failure, KafkaVersion, STOP_DEADLINE, TestResult, Tool, ensure, wait_for,
};
use quorate_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use quorate_protocol::messages::{AlterPartitionReassignmentsRequest, ElectLeadersRequest};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const PARTITIONS: i32 = 2;
/// Topics with their settings. Deletions stay for five minutes, so they expire in a long run. A broker that is down for longer misses them, and its old records are a real
/// difference. Segments have the smallest size that all versions allow, or get closed by time.
const TOPICS: [(&str, &[&str]); 5] = [
    ("idempotent", &["segment.bytes=1048576", "retention.bytes=8000000"]),
    ("plain", &["segment.bytes=1048576", "retention.bytes=8000000"]),
    ("transactional", &["segment.ms=10000", "retention.bytes=8000000"]),
    ("compacted", &COMPACTED),
    ("transactional-compacted", &COMPACTED),
];
const COMPACTED: [&str; 4] = [
    "cleanup.policy=compact",
    "segment.ms=3000",
    "min.cleanable.dirty.ratio=0.01",
    "delete.retention.ms=300000",
];
/// A long run writes and compares this many times more slowly, so that it can share a machine.
const LONG_RUN_PACE: u32 = 10;

#[test]
fn healthy_replicas_never_differ() -> TestResult<()> {
    let minutes: Option<u64> =
        std::env::var("QUORATE_VERIFY_MINUTES").ok().and_then(|it| it.parse().ok());
    let duration = minutes.map_or(Duration::from_secs(15), |it| Duration::from_secs(it * 60));
    let pace = if minutes.is_some() { LONG_RUN_PACE } else { 1 };
    let mut cluster = Cluster::builder("verify-load")
        .brokers(3, KafkaVersion::V3_9_1)
        .broker_version(2, KafkaVersion::V4_3_1)
        .broker_version(3, KafkaVersion::V4_4_0)
        .broker_property("log.cleaner.backoff.ms", "500")
        .broker_property("log.retention.check.interval.ms", "2000")
        .broker_property("log.segment.delete.delay.ms", "1000")
        .start()?;
    for (topic, configs) in TOPICS {
        let partitions = PARTITIONS.to_string();
        let mut args = vec!["--create", "--topic", topic, "--replication-factor", "3"];
        args.extend(["--partitions", &partitions]);
        configs.iter().for_each(|config| args.extend(["--config", config]));
        cluster.tool(Tool::Topics, &args)?.ok()?;
    }
    let writers: Vec<Writer> =
        TOPICS.iter().map(|(topic, _)| Writer::start(&cluster, topic, pace)).collect();

    let start = Instant::now();
    let mut prng = Prng::new(u64::from(std::process::id()));
    let (mut finished, mut unfinished, mut bytes, mut rounds) = (0u32, 0u32, 0u64, 0u32);
    while rounds < 3 || start.elapsed() < duration {
        let due = Duration::from_secs(2) * (pace - 1) * rounds;
        std::thread::sleep(due.saturating_sub(start.elapsed()));
        rounds += 1;
        move_leaders(&cluster, &mut prng)?;
        // In a short run, one broker restarts once.
        let restarts = rounds % 10 == 2;
        let broker = i32::try_from(1 + prng.below(3)).unwrap_or(1);
        if restarts && prng.below(2) == 0 {
            cluster.broker(broker).kill();
        } else if restarts {
            cluster.broker(broker).stop(STOP_DEADLINE)?;
        }
        if restarts {
            cluster.broker(broker).start()?;
        }
        let found = verify(&cluster, &["--json"])?;
        let text = found.fault("reports a difference between healthy replicas");
        ensure!(matches!(found.code, 0 | 4), "round {rounds}: {text}");
        let json: serde_json::Value =
            serde_json::from_str(&found.out).map_err(|e| found.fault(&e.to_string()))?;
        ensure!(json["differences"].as_array().is_some_and(Vec::is_empty), "{text}");
        bytes += json["bytesRead"].as_u64().unwrap_or_default();
        if found.code == 0 {
            finished += 1;
        } else {
            unfinished += 1;
            println!("round {rounds} is not finished: {}", json["unfinished"][0]);
        }
        if restarts {
            cluster.await_brokers()?;
        }
    }
    let mut written = 0;
    for writer in writers {
        written += writer.finish()?;
    }
    for (topic, _) in TOPICS {
        cluster.await_topic(1, topic, "has full ISRs", DEADLINE, |it| it.isr_is(3))?;
    }
    let last = verify(&cluster, &[])?;
    ensure!(last.code == 0, "{}", last.fault("does not find identical replicas at the end"));
    println!(
        "{} s: {finished} comparisons of all partitions, {unfinished} next to a restarting broker; {written} batches written, \
         {} MB read",
        start.elapsed().as_secs(),
        bytes / 1_000_000
    );
    ensure!(finished > 0, "no comparison came to its end");
    cluster.discard();
    Ok(())
}

/// Gives all partitions another order of replicas, and lets the first ones lead.
fn move_leaders(cluster: &Cluster, prng: &mut Prng) -> TestResult<()> {
    let topics = TOPICS.map(|(topic, _)| ReassignableTopic {
        name: topic.into(),
        partitions: (0..PARTITIONS)
            .map(|partition_index| {
                let first = i32::try_from(prng.below(3)).unwrap_or_default();
                let replicas = (0..3).map(|it| (first + it) % 3 + 1).collect();
                ReassignablePartition {
                    partition_index,
                    replicas: Some(replicas),
                    ..Default::default()
                }
            })
            .collect(),
        ..Default::default()
    });
    let order = AlterPartitionReassignmentsRequest {
        timeout_ms: 10_000,
        topics: topics.to_vec(),
        ..Default::default()
    };
    let elect =
        ElectLeadersRequest { topic_partitions: None, timeout_ms: 10_000, ..Default::default() };
    wait_for("the leaders move", DEADLINE, || {
        let mut admin = Admin::connect(&cluster.brokers[&1].address())?;
        admin.connection().call(order.clone())?;
        admin.connection().call(elect.clone())?;
        Ok(())
    })
}

/// Writes to a topic until it is told to end.
struct Writer {
    ends: Arc<AtomicBool>,
    batches: Arc<AtomicU64>,
    thread: JoinHandle<TestResult<()>>,
}

impl Writer {
    fn start(cluster: &Cluster, topic: &'static str, pace: u32) -> Writer {
        let (ends, batches) = (Arc::<AtomicBool>::default(), Arc::<AtomicU64>::default());
        let (stop, count, addresses) = (ends.clone(), batches.clone(), cluster.bootstrap());
        let thread = std::thread::spawn(move || {
            let mut prng = Prng::new(7);
            let mut since_success = Instant::now();
            while !stop.load(Ordering::Relaxed) {
                // After an error, a new producer continues with another compression.
                let compression = COMPRESSIONS[prng.below(5) as usize];
                match write(&addresses, topic, (compression, pace), &mut prng, &stop, &count) {
                    Ok(()) => since_success = Instant::now(),
                    Err(why) if since_success.elapsed() > 3 * DEADLINE => {
                        return Err(Failure(format!("nothing can be written to {topic}: {why}")));
                    }
                    Err(_) => std::thread::sleep(Duration::from_millis(200)),
                }
            }
            Ok(())
        });
        Writer { ends, batches, thread }
    }

    fn finish(self) -> TestResult<u64> {
        self.ends.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| Failure::new("a writer panicked"))??;
        let batches = self.batches.load(Ordering::Relaxed);
        ensure!(batches > 0, "a topic got no records");
        Ok(batches)
    }
}

/// Writes up to 200 batches with one producer.
fn write(
    addresses: &str,
    topic: &str,
    (compression, pace): (Compression, u32),
    prng: &mut Prng,
    stop: &AtomicBool,
    count: &AtomicU64,
) -> Result<(), ClientError> {
    let addresses = addresses.split(',').map(str::to_owned).collect();
    let brokers = Brokers::connect(addresses, Options::default())?;
    let is_transactional = topic.starts_with("transactional");
    let mut producer = match topic {
        "plain" => Producer::new(brokers, compression),
        _ if is_transactional => {
            Producer::transactional(brokers, compression, topic, Duration::from_secs(20))?
        }
        _ => Producer::idempotent(brokers, compression)?,
    };
    for number in 0..200 {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let partition = i32::try_from(prng.below(PARTITIONS.unsigned_abs().into()));
        let records: Vec<TopicRecord> = (0..20).map(|_| record(prng)).collect();
        let partition = (topic.to_owned(), partition.unwrap_or_default());
        let started = Instant::now();
        while let Err(error) = producer.send(&partition, &records) {
            // The transaction before may still be being completed.
            if started.elapsed() > Duration::from_secs(10) {
                return Err(error);
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        count.fetch_add(1, Ordering::Relaxed);
        if is_transactional && number % 5 == 4 {
            if prng.below(3) == 0 { producer.abort()? } else { producer.commit()? }
        }
        std::thread::sleep(Duration::from_millis(20) * pace);
    }
    if is_transactional { producer.commit() } else { Ok(()) }
}

/// Mostly one of 500 keys, and every tenth record deletes its key. Other keys are used for ten seconds, so their last values and
/// deletions stay.
fn record(prng: &mut Prng) -> TopicRecord {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |it| it.as_millis() as i64);
    let value: Vec<u8> = (0..prng.below(1000)).map(|_| prng.next_u64() as u8).collect();
    let (key, deletes) = match prng.below(20) {
        0 => (format!("key {} of {}", prng.below(3), now / 10_000), prng.below(2) == 0),
        _ => (format!("key {}", prng.below(500)), prng.below(10) == 0),
    };
    TopicRecord {
        key: Some(key.into()),
        value: (!deletes).then(|| value.into()),
        timestamp_ms: now,
        ..Default::default()
    }
}

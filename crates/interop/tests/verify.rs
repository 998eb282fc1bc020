//! `quorate verify` with Kafka's brokers: healthy replicas are identical, and planted damage is found where it is.

use crate::damage::{
    COMPRESSIONS, batches, brokers, change, crc32c, create, flip, segments, verify, version_or,
};
use bytes::Bytes;
use quorate_client::Admin;
use quorate_client::records::{Compression, Producer, TopicRecord};
use quorate_interop::{
    Cluster, DEADLINE, Failure, KafkaVersion, STOP_DEADLINE, TestResult, ensure, wait_for,
};
use std::fs;
use std::os::unix::fs::FileExt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const BATCHES: usize = 20;
const BATCH_RECORDS: usize = 10;
/// The broker whose files the test changes.
const VICTIM: i32 = 2;
const ALL: [i32; 3] = [1, 2, 3];
/// Tombstones and markers may expire at once, so their age tells nothing.
const EXPIRING: [&str; 2] = ["cleanup.policy=compact", "delete.retention.ms=1"];

#[test]
fn damage_is_found_on_brokers_of_4_4_0() -> TestResult<()> {
    damage_is_found(version_or(KafkaVersion::V4_4_0)?)
}

#[test]
fn damage_is_found_on_brokers_of_3_9_1() -> TestResult<()> {
    damage_is_found(KafkaVersion::V3_9_1)
}

fn damage_is_found(version: KafkaVersion) -> TestResult<()> {
    let name = format!("verify-{version}");
    let mut cluster = Cluster::builder(&name)
        .brokers(3, version)
        // The cleaners of the brokers start at different times, and one never does.
        .broker_property("log.cleaner.backoff.ms", "200")
        .format()?;
    cluster.broker(3).set_property("log.cleaner.enable", "false")?;
    cluster.start_all()?;
    for topic in ["changed", "missing", "flipped"] {
        create(&cluster, topic, &ALL, &[])?;
        produce(&cluster, topic, &[Compression::None])?;
    }
    create(&cluster, "mixed", &ALL, &[])?;
    produce(&cluster, "mixed", &COMPRESSIONS)?;
    let compacted = [EXPIRING, ["segment.ms=1000", "min.cleanable.dirty.ratio=0.01"]].concat();
    create(&cluster, "compacted", &ALL, &compacted)?;
    transactions(&cluster, "compacted")?;
    deletion(&cluster, "compacted")?;
    create(&cluster, "tombstone", &ALL, &EXPIRING)?;
    deletion(&cluster, "tombstone")?;
    create(&cluster, "marker", &ALL, &EXPIRING)?;
    transactions(&cluster, "marker")?;
    for (topic, replicas) in [("ended", &ALL[..]), ("alone", &[VICTIM])] {
        create(&cluster, topic, replicas, &[])?;
        produce(&cluster, topic, &[Compression::None])?;
    }
    produce(&cluster, "compacted", &COMPRESSIONS)?;
    await_compaction(&cluster)?;

    let healthy = verify(&cluster, &[])?;
    ensure!(healthy.code == 0, "{}", healthy.fault("did not find identical replicas"));
    healthy.says("all replicas are identical")?;
    verify(&cluster, &["--topic", "nowhere"])?.refused_with("there is no topic nowhere")?;

    // Broker 1 leads all partitions, so that the consumers would see none of this.
    cluster.broker(VICTIM).stop(STOP_DEADLINE)?;
    change(&cluster, VICTIM, "changed", |batch| {
        let mut bytes = flip(batch);
        let crc = crc32c(&bytes[21..]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        bytes.freeze()
    })?;
    change(&cluster, VICTIM, "missing", |_| Bytes::new())?;
    change(&cluster, VICTIM, "flipped", |batch| flip(batch).freeze())?;
    change(&cluster, VICTIM, "alone", |batch| flip(batch).freeze())?;
    change(&cluster, VICTIM, "tombstone", |_| Bytes::new())?;
    keep_batches(&cluster, "marker", |base| base != 1)?;
    lose_end(&cluster)?;
    cluster.allowed_errors.push("index file corresponding to log file");
    let down = verify(&cluster, &["--topic", "mixed"])?;
    ensure!(down.code == 4, "{}", down.fault("did not say that a broker is down"));
    down.says("broker 2")?;
    cluster.start_all()?;

    let first = (BATCHES / 2 * BATCH_RECORDS) as i64;
    let last = first + BATCH_RECORDS as i64 - 1;
    for (topic, place, what) in [
        ("changed", format!("offset {last}"), "broker 2 has other records than the majority"),
        ("missing", format!("offsets {first} to {last}"), "records are missing on broker 2"),
        ("flipped", format!("offsets {first} to {last}"), "the data of broker 2 is damaged"),
        ("tombstone", "offset 1".to_owned(), "records are missing on broker 2"),
        ("marker", "offset 1".to_owned(), "records are missing on broker 2"),
    ] {
        let found = verify(&cluster, &["--topic", topic, "--partition", "0"])?;
        ensure!(found.code == 1, "{}", found.fault("did not find the difference"));
        found.says(&format!("topic {topic} partition 0, {place}: {what}"))?;
    }
    since(&cluster)?;
    let found = verify(&cluster, &["--json"])?;
    ensure!(found.code == 1, "{}", found.fault("did not find the differences"));
    let json: serde_json::Value =
        serde_json::from_str(&found.out).map_err(|e| found.fault(&e.to_string()))?;
    let differences = json["differences"].as_array().map(Vec::as_slice).unwrap_or_default();
    let topics: Vec<_> = differences.iter().filter_map(|it| it["topic"].as_str()).collect();
    ensure!(
        topics == ["changed", "ended", "flipped", "marker", "missing", "tombstone"],
        "{}",
        found.fault("found others")
    );
    let is_named = differences.iter().all(|it| it["oddBrokers"] == serde_json::json!([VICTIM]));
    ensure!(is_named, "{}", found.fault("did not name broker 2 alone"));
    let ended = (&differences[1]["firstOffset"], &differences[1]["lastOffset"]);
    ensure!(ended == (&190.into(), &199.into()), "{}", found.fault("did not name the lost end"));
    first_header(&mut cluster)?;
    damaged_leader(&mut cluster)?;
    cluster.finish()
}

/// Keeps the batches with these first offsets in the only segment of the stopped broker.
fn keep_batches(cluster: &Cluster, topic: &str, stays: fn(i64) -> bool) -> TestResult<()> {
    let file = &segments(cluster.brokers[&VICTIM].dir(), topic)?[0];
    let kept = batches(file)?.into_iter().filter(|it| stays(it.base_offset()));
    let bytes: Vec<u8> = kept.flat_map(|it| it.bytes).collect();
    fs::write(file, bytes).map_err(|e| Failure(format!("{}: {e}", file.display())))
}

/// The last batch is gone. An empty segment follows, so the broker keeps its high watermark.
fn lose_end(cluster: &Cluster) -> TestResult<()> {
    keep_batches(cluster, "ended", |base| base < 190)?;
    let next = cluster.brokers[&VICTIM].dir().join(format!("ended-0/{:020}.log", 200));
    fs::write(&next, "").map_err(|e| Failure(format!("{}: {e}", next.display())))
}

/// A new follower refuses the leader's damaged batch, and gets no further.
fn damaged_leader(cluster: &mut Cluster) -> TestResult<()> {
    cluster.allowed_errors.push("alone-0");
    let grown = [(("alone".to_owned(), 0), Some(vec![VICTIM, 1]))];
    Admin::connect(&cluster.brokers[&1].address())?.reassign(&grown.into())?;
    cluster.await_topic(1, "alone", "has a follower", DEADLINE, |it| {
        it.partitions.iter().all(|it| it.replicas.len() == 2)
    })?;
    wait_for("the follower is known to be stuck", DEADLINE, || {
        verify(cluster, &["--topic", "alone", "--repair"])?
            .says("offsets 100 to 109: the data of broker 2 is damaged")?
            .says("alone-0 is not repaired")
            .map(drop)
    })
}

/// The broker fails to read the very first batch, because its length is wrong.
fn first_header(cluster: &mut Cluster) -> TestResult<()> {
    cluster.allowed_errors.push("mixed-0");
    let file = &segments(cluster.brokers[&VICTIM].dir(), "mixed")?[0];
    let opened = fs::OpenOptions::new().write(true).open(file);
    let written = opened.and_then(|it| it.write_all_at(&[0x80], 8));
    written.map_err(|e| Failure(format!("{}: {e}", file.display())))?;
    let found = verify(cluster, &["--topic", "mixed"])?;
    found.says("offsets 0 to")?.says("the data of broker 2 is damaged").map(drop)
}

/// `--since` leaves out older damage, and finds newer damage.
fn since(cluster: &Cluster) -> TestResult<()> {
    let now = records("")[0].timestamp_ms.to_string();
    produce(cluster, "flipped", &[Compression::Lz4])?;
    for (time, code) in [(now.as_str(), 0), ("1d", 1), ("1900-01-01", 1)] {
        let found = verify(cluster, &["--topic", "flipped", "--since", time])?;
        ensure!(found.code == code, "{}", found.fault(&format!("did not end with {code}")));
    }
    Ok(())
}

fn records(prefix: &str) -> Vec<TopicRecord> {
    // Use the current time, because Kafka deletes records older than a week.
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |it| it.as_millis() as i64);
    let record = |i| TopicRecord {
        key: Some(format!("key {i}").into()),
        // Every batch deletes a key.
        value: (i != 7).then(|| format!("{prefix} {i}").into()),
        timestamp_ms: now,
        ..Default::default()
    };
    (0..BATCH_RECORDS).map(record).collect()
}

fn produce(cluster: &Cluster, topic: &str, compressions: &[Compression]) -> TestResult<()> {
    let partition = (topic.to_owned(), 0);
    for compression in compressions {
        let mut producer = wait_for("the broker has producer ids", DEADLINE, || {
            Ok(Producer::idempotent(brokers(cluster)?, *compression)?)
        })?;
        for batch in 0..BATCHES {
            // The leader of a new topic may not know of it yet.
            let records = records(&format!("batch {batch}"));
            wait_for("a batch is written", DEADLINE, || Ok(producer.send(&partition, &records)?))?;
        }
    }
    Ok(())
}

/// Writes a value, its tombstone, and another key.
fn deletion(cluster: &Cluster, topic: &str) -> TestResult<()> {
    let mut producer = Producer::new(brokers(cluster)?, Compression::Lz4);
    for (key, value) in [("deleted", Some("value")), ("deleted", None), ("kept", Some("value"))] {
        let (key, value) = (Some(key.into()), value.map(Into::into));
        let record = [TopicRecord { key, value, ..records("")[0].clone() }];
        wait_for("a record is written", DEADLINE, || {
            Ok(producer.send(&(topic.to_owned(), 0), &record)?)
        })?;
    }
    Ok(())
}

fn transactions(cluster: &Cluster, topic: &str) -> TestResult<()> {
    let partition = (topic.to_owned(), 0);
    let mut producer = wait_for("the transactional.id has a coordinator", DEADLINE, || {
        let timeout = Duration::from_secs(60);
        Ok(Producer::transactional(brokers(cluster)?, Compression::Zstd, topic, timeout)?)
    })?;
    let only = |key: &str| {
        [TopicRecord { key: Some(key.to_owned().into()), ..records("only")[0].clone() }]
    };
    wait_for(
        "a transaction begins",
        DEADLINE,
        || Ok(producer.send(&partition, &only("aborted"))?),
    )?;
    producer.abort()?;
    // The transaction before may still be being completed.
    wait_for("the next transaction begins", DEADLINE, || {
        Ok(producer.send(&partition, &only("committed"))?)
    })?;
    Ok(producer.commit()?)
}

/// Bytes of all segments of a partition.
fn size(cluster: &Cluster, broker: i32, topic: &str) -> TestResult<u64> {
    let segments = segments(cluster.brokers[&broker].dir(), topic)?;
    Ok(segments.iter().filter_map(|it| fs::metadata(it).ok()).map(|it| it.len()).sum())
}

/// Writes until brokers 1 and 2 have cleaned what broker 3 keeps, and the first marker has expired there.
fn await_compaction(cluster: &Cluster) -> TestResult<()> {
    wait_for("brokers 1 and 2 compact the topic", DEADLINE, || {
        // A new record closes the segment before, and only closed ones are cleaned.
        produce(cluster, "compacted", &[Compression::Gzip])?;
        std::thread::sleep(Duration::from_secs(1));
        let of = |broker| size(cluster, broker, "compacted");
        let sizes = (of(1)?, of(2)?, of(3)?);
        ensure!(sizes.0 * 2 < sizes.2 && sizes.1 * 2 < sizes.2, "their sizes are {sizes:?}");
        for broker in [1, 2] {
            let first = batches(&segments(cluster.brokers[&broker].dir(), "compacted")?[0])?;
            ensure!(first.iter().all(|it| it.base_offset() > 1), "broker {broker} has the marker");
        }
        Ok(())
    })
}

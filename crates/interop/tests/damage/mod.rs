//! Damage to the logs of stopped brokers, and `quorate verify`.

use bytes::{Bytes, BytesMut};
use quorate_base::NodeId;
use quorate_client::records::{Compression, FetchOptions, OffsetAt, Producer, TopicRecord};
use quorate_client::{Admin, Brokers, NewTopic, Options};
use quorate_interop::{
    Cluster, DEADLINE, Failure, KafkaVersion, TestResult, ToolOutput, run_quorate, wait_for,
};
use quorate_protocol::batch::{Batch, topic_batches};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

/// What producers may use.
pub const COMPRESSIONS: [Compression; 5] = [
    Compression::None,
    Compression::Gzip,
    Compression::Snappy,
    Compression::Lz4,
    Compression::Zstd,
];

/// The version in `QUORATE_VERIFY_KAFKA`, or else this one. CI has no time for each test with each version.
pub fn version_or(usual: KafkaVersion) -> TestResult<KafkaVersion> {
    let Ok(wanted) = std::env::var("QUORATE_VERIFY_KAFKA") else { return Ok(usual) };
    let all = [KafkaVersion::V3_9_1, KafkaVersion::V4_3_1, KafkaVersion::V4_4_0];
    let found = all.into_iter().find(|it| it.to_string() == wanted);
    found.ok_or_else(|| Failure(format!("QUORATE_VERIFY_KAFKA: {wanted} is none of {all:?}")))
}

/// Creates a topic with one partition, and waits until all replicas are in sync. The settings have the form `name=value`.
pub fn create(
    cluster: &Cluster,
    topic: &str,
    replicas: &[i32],
    configs: &[&str],
) -> TestResult<()> {
    let configs = configs.iter().filter_map(|it| it.split_once('='));
    Admin::connect(&cluster.brokers[&1].address())?.create_topic(NewTopic {
        name: topic.to_owned(),
        assignment: vec![replicas.to_vec()],
        configs: configs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        ..Default::default()
    })?;
    let is_full = |it: &quorate_interop::TopicView| it.isr_is(replicas.len());
    cluster.await_topic(1, topic, "has full ISRs", DEADLINE, is_full).map(drop)
}

/// Runs `quorate verify ARGS`.
pub fn verify(cluster: &Cluster, args: &[&str]) -> TestResult<ToolOutput> {
    verify_at(&cluster.bootstrap(), args)
}

/// Runs `quorate verify ARGS` with the brokers at these addresses.
pub fn verify_at(addresses: &str, args: &[&str]) -> TestResult<ToolOutput> {
    run_quorate(&[&["verify", "--bootstrap-server", addresses], args].concat())
}

/// The brokers of a cluster.
pub fn brokers(cluster: &Cluster) -> TestResult<Brokers> {
    connect(&cluster.bootstrap())
}

fn connect(addresses: &str) -> TestResult<Brokers> {
    let addresses = addresses.split(',').map(str::to_owned).collect();
    Ok(Brokers::connect(addresses, Options::default())?)
}

/// The segments of partition 0 in a broker's directory, in their order.
pub fn segments(dir: &Path, topic: &str) -> TestResult<Vec<PathBuf>> {
    let dir = dir.join(format!("{topic}-0"));
    let fault = |e: std::io::Error| Failure(format!("cannot list {}: {e}", dir.display()));
    let files = fs::read_dir(&dir).map_err(fault)?.filter_map(|it| Some(it.ok()?.path()));
    let mut files: Vec<_> =
        files.filter(|it| it.extension().is_some_and(|it| it == "log")).collect();
    files.sort();
    Ok(files)
}

/// The batches of a segment.
pub fn batches(file: &Path) -> TestResult<Vec<Batch>> {
    let bytes = fs::read(file).map_err(|e| Failure(format!("{}: {e}", file.display())))?;
    let batches: Result<Vec<Batch>, _> = topic_batches(bytes.into()).collect();
    batches.map_err(|e| Failure(format!("{}: {e}", file.display())))
}

/// Changes the batch in the middle of the stopped broker's log, which has one segment.
pub fn change(
    cluster: &Cluster,
    broker: i32,
    topic: &str,
    edit: impl Fn(&Batch) -> Bytes,
) -> TestResult<()> {
    let files = segments(cluster.brokers[&broker].dir(), topic)?;
    let [file] = files.as_slice() else { return Err(Failure(format!("segments: {files:?}"))) };
    let batches = batches(file)?;
    let middle = batches.len() / 2;
    let mut changed = BytesMut::new();
    for (at, batch) in batches.into_iter().enumerate() {
        changed.extend_from_slice(&if at == middle { edit(&batch) } else { batch.bytes });
    }
    fs::write(file, changed).map_err(|e| Failure(format!("{}: {e}", file.display())))
}

/// Changes a byte in the last record of a batch. Its checksum is wrong then.
pub fn flip(batch: &Batch) -> BytesMut {
    let mut bytes = BytesMut::from(&batch.bytes[..]);
    // The last byte is the number of headers of the last record, before that comes its value.
    let last = bytes.len() - 2;
    bytes[last] ^= 1;
    bytes
}

/// The checksum of a batch.
pub fn crc32c(bytes: &[u8]) -> u32 {
    bytes.iter().fold(!0u32, |crc, byte| {
        (0..8).fold(crc ^ u32::from(*byte), |crc, _| {
            (crc >> 1) ^ (0x82f6_3b78 & (crc & 1).wrapping_neg())
        })
    }) ^ !0
}

/// Writes a numbered record to each batch of partition 0, and returns when all of them are acknowledged.
pub fn write(cluster: &Cluster, topic: &str, numbers: Range<u64>, bytes: usize) -> TestResult<()> {
    let producer = wait_for("the broker has producer ids", DEADLINE, || {
        Ok(Producer::idempotent(brokers(cluster)?, Compression::None)?)
    })?;
    write_with(producer, topic, numbers, bytes)
}

/// Does the same as one broker knows the cluster.
pub fn write_at(broker: &str, topic: &str, numbers: Range<u64>) -> TestResult<()> {
    // An isolated broker has no new producer ids.
    write_with(Producer::new(connect(broker)?, Compression::None), topic, numbers, 10)
}

fn write_with(
    mut producer: Producer,
    topic: &str,
    numbers: Range<u64>,
    bytes: usize,
) -> TestResult<()> {
    let partition = (topic.to_owned(), 0);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |it| it.as_millis() as i64);
    for number in numbers {
        let record = TopicRecord {
            key: Some(number.to_string().into()),
            value: Some(vec![b'x'; bytes].into()),
            timestamp_ms: now,
            ..Default::default()
        };
        // A repeated record has the same sequence number and is stored once.
        wait_for("a record is written", DEADLINE, || {
            Ok(producer.send(&partition, std::slice::from_ref(&record))?)
        })?;
    }
    Ok(())
}

/// The numbers that consumers get from one replica of partition 0.
pub fn numbers(cluster: &Cluster, topic: &str, replica: i32) -> TestResult<Vec<u64>> {
    let mut brokers = brokers(cluster)?;
    let partition = (topic.to_owned(), 0);
    let options = FetchOptions { replica: Some(NodeId(replica)), ..Default::default() };
    let end = brokers.offset(&partition, OffsetAt::End, options.isolation)?.unwrap_or(0);
    let (mut offset, mut found) = (0, Vec::new());
    while offset < end {
        let fetched = brokers.fetch(&partition, offset, &options)?;
        let number = |key: &[u8]| std::str::from_utf8(key).ok()?.parse::<u64>().ok();
        found.extend(fetched.records.iter().filter_map(|it| number(it.key.as_deref()?)));
        offset = fetched.next_offset;
    }
    Ok(found)
}

//! Tests the client's producer, consumer and broker requests with Kafka's brokers and Kafka's own clients.
use quorate_base::NodeId;
use quorate_client::records::{
    Compression, FetchOptions, FetchedRecords, Isolation, OffsetAt, Producer, Record, TopicRecord,
};
use quorate_client::{Admin, Brokers, ClientError, TopicPartition};
use quorate_interop::balancer::brokers;
use quorate_interop::{
    Cluster, DEADLINE, Failure, KafkaVersion, TestResult, Tool, ensure, wait_for,
};
use quorate_protocol::ErrorCode;
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const COMPRESSIONS: [(Compression, &str); 5] = [
    (Compression::None, "none"),
    (Compression::Gzip, "gzip"),
    (Compression::Snappy, "snappy"),
    (Compression::Lz4, "lz4"),
    (Compression::Zstd, "zstd"),
];
const RECORDS: usize = 1000;

#[test]
fn records_and_admin_requests_work_with_kafka_4_4_0() -> TestResult<()> {
    let cluster = Cluster::builder("client-records").brokers(2, KafkaVersion::V4_4_0).start()?;
    kafka_reads_what_the_client_compressed(&cluster)?;
    the_client_reads_what_kafka_compressed(&cluster)?;
    transactions_are_committed_aborted_and_fenced(&cluster)?;
    group_offsets_are_kept(&cluster)?;
    replicas_are_measured_and_moved(&cluster)?;
    cluster.finish()
}

fn create(cluster: &Cluster, topic: &str, partitions: &str) -> TestResult<()> {
    let create = ["--create", "--topic", topic, "--partitions", partitions];
    cluster.tool(Tool::Topics, &[&create[..], &["--replication-factor", "2"]].concat())?.ok()?;
    cluster.await_topic(1, topic, "has full ISRs", DEADLINE, |topic| topic.isr_is(2)).map(drop)
}

fn record(text: &str) -> TopicRecord {
    TopicRecord { value: Some(text.to_owned().into()), ..Default::default() }
}

fn texts(records: &[Record]) -> Vec<String> {
    let text =
        |it: &Record| String::from_utf8_lossy(it.value.as_deref().unwrap_or_default()).into();
    records.iter().map(text).collect()
}

/// Reads all records of a partition.
fn read_all(
    brokers: &mut Brokers,
    partition: &TopicPartition,
    options: &FetchOptions,
) -> TestResult<FetchedRecords> {
    let end = brokers.offset(partition, OffsetAt::End, options.isolation)?.unwrap_or_default();
    let start = brokers.offset(partition, OffsetAt::Start, options.isolation)?.unwrap_or_default();
    let mut all = brokers.fetch(partition, start, options)?;
    while all.next_offset < end {
        let next = brokers.fetch(partition, all.next_offset, options)?;
        ensure!(next.next_offset > all.next_offset, "nothing follows offset {}", all.next_offset);
        all.records.extend(next.records);
        all.next_offset = next.next_offset;
    }
    Ok(all)
}

fn kafka_reads_what_the_client_compressed(cluster: &Cluster) -> TestResult<()> {
    create(cluster, "from-client", "5")?;
    let mut expected = Vec::new();
    // Use the current time, because Kafka deletes records older than a week.
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |it| it.as_millis() as i64);
    for (index, (compression, name)) in (0..).zip(COMPRESSIONS) {
        let mut producer = wait_for("the broker has producer ids", DEADLINE, || {
            Ok(Producer::idempotent(brokers(cluster)?, compression)?)
        })?;
        let partition = ("from-client".to_owned(), index);
        let written: Vec<TopicRecord> = (0..RECORDS)
            .map(|i| TopicRecord {
                key: Some(format!("{name}-{i}").into()),
                headers: vec![("codec".into(), Some(name.into()))],
                timestamp_ms: now + i as i64,
                ..record(&format!("record {i}"))
            })
            .collect();
        for (i, part) in written.chunks(RECORDS / 4).enumerate() {
            let offset = producer.send(&partition, part)?;
            ensure!(offset == (i * RECORDS / 4) as i64, "{name}: part {i} is at offset {offset}");
        }
        let read = read_all(producer.brokers(), &partition, &FetchOptions::default())?.records;
        let same = |(read, written): (&Record, &TopicRecord)| {
            (&read.key, &read.value, &read.headers, read.timestamp)
                == (&written.key, &written.value, &written.headers, written.timestamp_ms)
        };
        ensure!(read.len() == RECORDS, "{name}: {} records are read", read.len());
        ensure!(read.iter().zip(&written).all(same), "{name}: other records are read");
        let later = OffsetAt::Timestamp(now + 500);
        let found = producer.brokers().offset(&partition, later, Isolation::default())?;
        ensure!(found == Some(500), "{name}: the record of 500 ms later is at {found:?}");
        expected.extend((0..RECORDS).map(|i| format!("codec:{name}\t{name}-{i}\trecord {i}")));
    }
    let count = expected.len().to_string();
    let args = ["--topic", "from-client", "--from-beginning", "--timeout-ms", "60000"];
    let shown =
        ["--formatter-property", "print.headers=true", "--formatter-property", "print.key=true"];
    let all = [&args[..], &shown, &["--max-messages", &count]].concat();
    let consumed = cluster.tool(Tool::ConsoleConsumer, &all)?.ok()?;
    let mut lines: Vec<&str> = consumed.out.lines().collect();
    lines.sort_unstable();
    expected.sort_unstable();
    let other = lines.iter().zip(&expected).find(|(line, expected)| *line != *expected);
    let count = lines.len();
    ensure!(
        lines == expected,
        "Kafka's consumer read {count} lines; the first other one: {other:?}"
    );
    Ok(())
}

fn the_client_reads_what_kafka_compressed(cluster: &Cluster) -> TestResult<()> {
    let mut brokers = brokers(cluster)?;
    let lines: Vec<String> = (0..RECORDS).map(|i| format!("line {i}")).collect();
    let input = lines.join("\n") + "\n";
    for (_, name) in COMPRESSIONS {
        let topic = format!("from-kafka-{name}");
        create(cluster, &topic, "1")?;
        let bootstrap = cluster.bootstrap();
        let args = ["--bootstrap-server", &bootstrap, "--topic", &topic];
        let args = [&args[..], &["--compression-codec", name]].concat();
        cluster.tool_raw(Tool::ConsoleProducer, &args, &input)?.ok()?;
        for replica in [1, 2] {
            let options = FetchOptions { replica: Some(NodeId(replica)), ..Default::default() };
            let partition = (topic.clone(), 0);
            // A follower learns the high watermark a little later.
            wait_for(&format!("replica {replica} of {topic}"), DEADLINE, || {
                let read = texts(&read_all(&mut brokers, &partition, &options)?.records);
                ensure!(read == lines, "{} records are read, not all equal", read.len());
                Ok(())
            })?;
        }
    }
    Ok(())
}

/// Repeats a request while it is refused because the previous transaction is still being completed.
fn when_completed<T>(mut request: impl FnMut() -> Result<T, ClientError>) -> TestResult<T> {
    wait_for("the transaction before is completed", DEADLINE, || match request() {
        Err(error) if error.error_code() == Some(ErrorCode::ConcurrentTransactions) => {
            Err(error.into())
        }
        result => Ok(result),
    })?
    .map_err(Failure::from)
}

fn transactions_are_committed_aborted_and_fenced(cluster: &Cluster) -> TestResult<()> {
    create(cluster, "payments", "1")?;
    let partition = ("payments".to_owned(), 0);
    let timeout = Duration::from_secs(60);
    let open = || {
        wait_for("the transactional.id has a coordinator", DEADLINE, || {
            Ok(Producer::transactional(brokers(cluster)?, Compression::Zstd, "till", timeout)?)
        })
    };
    let mut first = open()?;
    first.send(&partition, &[record("aborted")])?;
    first.abort()?;
    when_completed(|| first.send(&partition, &[record("committed")]))?;
    first.send(&partition, &[record("as well")])?;
    first.commit()?;
    when_completed(|| first.send(&partition, &[record("left open")]))?;
    let mut second = open()?;
    let error = first.send(&partition, &[record("fenced")]).err().and_then(|it| it.error_code());
    let fenced = [Some(ErrorCode::InvalidProducerEpoch), Some(ErrorCode::ProducerFenced)];
    ensure!(fenced.contains(&error), "the first producer is not fenced: {error:?}");
    when_completed(|| second.send(&partition, &[record("by the second")]))?;
    second.commit()?;
    let mut brokers = brokers(cluster)?;
    let committed = FetchOptions { isolation: Isolation::ReadCommitted, ..Default::default() };
    wait_for("the last transaction is visible", DEADLINE, || {
        let read = texts(&read_all(&mut brokers, &partition, &committed)?.records);
        ensure!(read == ["committed", "as well", "by the second"], "{read:?}");
        Ok(())
    })?;
    let all = texts(&read_all(&mut brokers, &partition, &FetchOptions::default())?.records);
    let expected = ["aborted", "committed", "as well", "left open", "by the second"];
    ensure!(all == expected, "{all:?}");
    Ok(())
}

fn group_offsets_are_kept(cluster: &Cluster) -> TestResult<()> {
    let mut brokers = brokers(cluster)?;
    let offsets =
        BTreeMap::from([(("payments".to_owned(), 0), 3), (("from-client".to_owned(), 4), 7)]);
    wait_for("the group has a coordinator", DEADLINE, || {
        Ok(brokers.commit_group_offsets("audit", &offsets)?)
    })?;
    let found = brokers.group_offsets("audit")?;
    ensure!(found == offsets, "{found:?}");
    let described =
        cluster.tool(Tool::ConsumerGroups, &["--describe", "--group", "audit"])?.ok()?;
    described.says("from-client")?;
    Ok(())
}

fn replicas_are_measured_and_moved(cluster: &Cluster) -> TestResult<()> {
    let mut brokers = brokers(cluster)?;
    let size = |brokers: &mut Brokers, broker| -> TestResult<Option<i64>> {
        let topics = brokers.log_dirs(broker)?.into_iter().flat_map(|it| it.topics);
        let topic = topics.filter(|it| it.name.as_str() == "from-client");
        let mut partitions = topic.flat_map(|it| it.partitions);
        Ok(partitions.find(|it| it.partition_index == 1).map(|it| it.partition_size))
    };
    let sizes = (size(&mut brokers, NodeId(1))?, size(&mut brokers, NodeId(2))?);
    ensure!(sizes.0 == sizes.1 && sizes.0 > Some(1000), "sizes of the replicas: {sizes:?}");
    let mut admin = Admin::connect(&cluster.brokers[&1].address())?;
    admin.reassign(&BTreeMap::from([(("from-client".to_owned(), 1), Some(vec![2]))]))?;
    cluster.await_topic(1, "from-client", "has one replica less", DEADLINE, |topic| {
        topic.partitions[1].replicas == [2]
    })?;
    wait_for("broker 1 deletes its replica", DEADLINE, || {
        let size = size(&mut brokers, NodeId(1))?;
        ensure!(size.is_none(), "it has {size:?} bytes");
        Ok(())
    })?;
    let error = admin.reassign(&BTreeMap::from([(("from-client".to_owned(), 1), None)]));
    let error = error.err().and_then(|it| it.error_code());
    ensure!(error == Some(ErrorCode::NoReassignmentInProgress), "{error:?}");
    Ok(())
}

//! Produces and consumes records with Kafka's own verifiable clients during a drill.

use crate::tools::Toolbox;
use crate::{
    DEADLINE, Failure, KafkaVersion, Node, Quorum, RunningTool, STOP_DEADLINE, TestResult, Tool,
    ensure, wait_for,
};
use quorate_client::{Admin, ClientError, NewTopic};
use quorate_protocol::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const TOPIC: &str = "ledger";
/// Records per second: enough that some are always in flight.
const RATE: &str = "100";

/// Partition and offset.
type Place = (i32, i64);

/// An idempotent producer that waits for all replicas, and a consumer in a group.
#[derive(Debug)]
pub struct VerifiableClients {
    producer: RunningTool,
    consumer: RunningTool,
}

impl VerifiableClients {
    /// The topic of the records.
    pub const TOPIC: &str = TOPIC;

    /// Creates the topic with a replica on every broker, and starts both clients.
    pub fn start(quorum: &Quorum, version: KafkaVersion) -> TestResult<VerifiableClients> {
        VerifiableClients::start_at(&quorum.brokers, quorum.path(), version)
    }

    /// Like `start`, for these brokers. The clients' files go to `dir`.
    pub(crate) fn start_at(
        brokers: &BTreeMap<i32, Node>,
        dir: &Path,
        version: KafkaVersion,
    ) -> TestResult<VerifiableClients> {
        VerifiableClients::start_with(brokers, Toolbox { version, dir }, 6, brokers.len(), None)
    }

    /// Like `start`, with this many partitions and replicas. The records have keys, so that nearly all partitions get
    /// records all the time. Without keys a producer stays with one partition until it has sent 16 kB to it.
    pub fn start_on_many(
        quorum: &Quorum,
        version: KafkaVersion,
        partitions: i32,
        replicas: usize,
    ) -> TestResult<VerifiableClients> {
        let keys = 2 * partitions;
        let tools = Toolbox { version, dir: quorum.path() };
        let mut ledger = VerifiableClients::start_with(
            &quorum.brokers,
            tools,
            partitions,
            replicas,
            Some(keys),
        )?;
        // Wait until each partition has a record. Until then, a broker accepts any sequence number of an idempotent
        // producer.
        ledger.await_more(usize::try_from(keys).unwrap_or_default())?;
        Ok(ledger)
    }

    fn start_with(
        brokers: &BTreeMap<i32, Node>,
        tools: Toolbox<'_>,
        partitions: i32,
        replicas: usize,
        keys: Option<i32>,
    ) -> TestResult<VerifiableClients> {
        let addresses: Vec<String> = brokers.values().map(Node::address).collect();
        let bootstrap = addresses.join(",");
        let topic = NewTopic {
            name: TOPIC.to_owned(),
            partitions: Some(partitions),
            replication_factor: i16::try_from(replicas).ok(),
            ..NewTopic::default()
        };
        // In ZooKeeper mode, only the broker that is the controller creates topics.
        let mut attempts =
            addresses.iter().map(|it| Admin::connect(it)?.create_topic(topic.clone()));
        let is_elsewhere = |it: &ClientError| it.error_code() == Some(ErrorCode::NotController);
        let created = attempts.find(|it| !it.as_ref().is_err_and(is_elsewhere));
        created.ok_or_else(|| Failure::new("each broker responds with NOT_CONTROLLER"))??;
        // Without this file, the tool never retries, and so it is not idempotent.
        let config = tools.dir.join("producer.properties");
        let mut text = "enable.idempotence=true\nacks=all\nretries=2147483647\n".to_owned();
        if keys.is_some() {
            // A broker that lost a log directory responds to a produce request only after the request's timeout, if any
            // partition in it had replicas there. The default is 30 s, with Kafka's controllers too.
            text.push_str("request.timeout.ms=5000\n");
        }
        std::fs::write(&config, text)
            .map_err(|e| Failure(format!("cannot write {}: {e}", config.display())))?;
        let config = config.display().to_string();
        let common = ["--bootstrap-server", &bootstrap, "--topic", TOPIC];
        let keys = keys.map(|it| it.to_string());
        let keys = keys.as_ref().map_or(vec![], |it| vec!["--repeating-keys", it]);
        let produce = ["--throughput", RATE, "--acks", "-1", "--producer.config", &config];
        let produce = [&produce[..], &keys].concat();
        let consume = ["--group-id", "auditors", "--verbose", "--reset-policy", "earliest"];
        let start = |tool, args: &[&str]| tools.start(tool, &[&common[..], args].concat());
        let mut ledger = VerifiableClients {
            producer: start(Tool::VerifiableProducer, &produce)?,
            consumer: start(Tool::VerifiableConsumer, &consume)?,
        };
        ledger.await_more(50)?;
        Ok(ledger)
    }

    /// Waits until this many more records are acknowledged and some are consumed.
    pub fn await_more(&mut self, more: usize) -> TestResult<()> {
        let acked = self.producer.lines().iter().filter(|line| is_ack(line)).count();
        let consumed = self.consumer.lines().iter().filter(|line| is_record(line)).count();
        self.producer.await_lines(acked + more, "an acknowledgement", is_ack)?;
        self.consumer.await_lines(consumed + 1, "a record", is_record)?;
        Ok(())
    }

    /// Stops the producer and waits until the consumer has read all acknowledged records. Checks that each is at its
    /// acknowledged offset, and that none is duplicated. Returns the number of acknowledged records.
    pub fn finish(self) -> TestResult<usize> {
        let produced = self.producer.stop(STOP_DEADLINE)?;
        let acked: BTreeMap<Place, i64> = produced.out.lines().filter_map(acked_record).collect();
        ensure!(!acked.is_empty(), "nothing was acknowledged:\n{}", produced.out);
        let consumer = self.consumer;
        let seen = wait_for("all acknowledged records are consumed", DEADLINE, || {
            let seen = records(&consumer.lines())?;
            let missing: Vec<_> =
                acked.iter().filter(|(place, value)| seen.get(place) != Some(value)).collect();
            let some = &missing[..missing.len().min(5)];
            ensure!(missing.is_empty(), "{} missing, like {some:?}", missing.len());
            Ok(seen)
        })?;
        let values: BTreeSet<i64> = seen.values().copied().collect();
        ensure!(
            values.len() == seen.len(),
            "{} values stand at {} places: some were written twice",
            values.len(),
            seen.len()
        );
        consumer.stop(STOP_DEADLINE)?;
        Ok(acked.len())
    }
}

/// The consumed records by partition and offset. A group may read an offset several times, but always with the same
/// value.
fn records(lines: &[String]) -> TestResult<BTreeMap<Place, i64>> {
    let mut seen = BTreeMap::new();
    for line in lines.iter().filter(|line| is_record(line)) {
        // The tool may not have written the whole last line yet.
        let Some((place, value)) = record(line) else { continue };
        let known = *seen.entry(place).or_insert(value);
        ensure!(known == value, "{place:?} held {known} and holds {value}");
    }
    Ok(seen)
}

fn is_ack(line: &str) -> bool {
    line.contains("\"producer_send_success\"")
}

fn is_record(line: &str) -> bool {
    line.contains("\"record_data\"")
}

fn acked_record(line: &str) -> Option<(Place, i64)> {
    if is_ack(line) { record(line) } else { None }
}

/// Parses `..."value":"17"...,"partition":3,"offset":12...`, in any order, with or without quotes around the numbers.
fn record(line: &str) -> Option<(Place, i64)> {
    let field = |name: &str| -> Option<i64> {
        let (_, rest) = line.split_once(&format!("\"{name}\":"))?;
        let end = rest.find([',', '}'])?;
        rest[..end].trim_matches('"').parse().ok()
    };
    let place = (i32::try_from(field("partition")?).ok()?, field("offset")?);
    Some((place, field("value")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_read_from_what_either_client_prints() {
        let acked = r#"{"timestamp":1,"name":"producer_send_success","key":null,"value":"17","topic":"ledger","partition":3,"offset":12}"#;
        assert_eq!(acked_record(acked), Some(((3, 12), 17)));
        let consumed = r#"{"timestamp":1,"name":"record_data","key":null,"value":"17","topic":"ledger","partition":3,"offset":12}"#;
        assert!(is_record(consumed));
        assert_eq!(record(consumed), Some(((3, 12), 17)));
        assert_eq!(record(&consumed[..consumed.len() - 3]), None);
    }
}

//! A real broker whose metadata log is not the leader's: it is old, or gone, or ahead. The broker must keep its records.

use crate::recover_brokers::shell;
use quorate_client::{Admin, NewTopic};
use quorate_interop::{
    Controller, DEADLINE, Failure, KafkaVersion, Quorum, QuorumBuilder, Signal, TestResult, ensure,
    wait_for,
};
use std::fs;

const VOTER: i32 = 3001;
const KAFKA: KafkaVersion = KafkaVersion::V4_3_0;
const INTERVAL: &str = "metadata.log.max.snapshot.interval.ms";

struct Test(Quorum);

impl Test {
    fn start(name: &str) -> TestResult<Test> {
        Test::with(Quorum::builder(name), KAFKA)
    }

    fn with(builder: QuorumBuilder, kafka: KafkaVersion) -> TestResult<Test> {
        let builder = builder.release_version(kafka.release_version());
        builder.voter(Controller::Quorate).broker(kafka).start().map(Test)
    }

    fn broker(&mut self) -> &mut quorate_interop::Node {
        self.0.brokers.get_mut(&1).expect("there is one")
    }

    fn shell(&mut self, script: &str) -> TestResult<()> {
        let voter = self.0.controller(VOTER).dir().to_owned();
        shell(script, &voter, self.broker().dir())
    }

    fn create(&mut self, topic: NewTopic) -> TestResult<()> {
        let (address, name) = (self.broker().address(), format!("{}-0", topic.name));
        wait_for("the broker responds", DEADLINE, || Ok(Admin::connect(&address)?))?
            .create_topic(topic)?;
        let folder = self.broker().dir().join(name);
        wait_for("the broker has the partition", DEADLINE, || {
            ensure!(folder.exists(), "not yet");
            Ok(())
        })
    }

    fn brokers_log(&mut self) -> TestResult<String> {
        fs::read_to_string(self.broker().log()).map_err(|it| Failure(it.to_string()))
    }

    /// Restarts the broker after `script`, and checks that its first image has all that was committed before.
    fn restart_after(&mut self, script: &str) -> TestResult<()> {
        const CAUGHT_UP: &str = "finished catching up to the current high water mark of ";
        self.broker().stop(DEADLINE)?;
        self.shell(script)?;
        let committed = self.0.await_leader()?.1.high_watermark;
        self.broker().start()?;
        let address = self.broker().address();
        wait_for("the broker responds", DEADLINE, || Ok(Admin::connect(&address)?))?;
        let log = self.brokers_log()?;
        let first = log.rsplit_once(CAUGHT_UP).and_then(|it| it.1.split(' ').next()?.parse().ok());
        ensure!(first >= Some(committed), "it began at {first:?} of {committed}");
        self.shell(r#"test -d "$DISK/late-0"; ! ls "$DISK" | grep stray"#)
    }
}

#[test]
fn broker_with_an_old_or_empty_metadata_log_begins_with_all_changes() -> TestResult<()> {
    let mut it = Test::start("starting-old-log")?;
    it.broker().signal(Signal::STOP)?;
    it.shell(r#"cp -a "$DISK/__cluster_metadata-0" "$DISK.old""#)?;
    it.broker().signal(Signal::CONT)?;
    // These take several responses.
    let list = Vec::from_iter((0..4000).map(|it| format!("{it}:1"))).join(",");
    for number in 0..30 {
        let configs = vec![("leader.replication.throttled.replicas".to_owned(), list.clone())];
        it.create(NewTopic { configs, ..NewTopic::new(format!("large-{number}"), 1, 1) })?;
    }
    it.create(NewTopic::new("late", 1, 1))?;
    let remove = r#"rm -r "$DISK/__cluster_metadata-0""#;
    it.restart_after(&format!(r#"{remove}; mv "$DISK.old" "$DISK/__cluster_metadata-0""#))?;
    it.restart_after(remove)?;
    it.0.discard();
    Ok(())
}

/// With a snapshot, the broker would delete the topic that the old copy lacks.
#[test]
fn running_broker_keeps_its_records_after_an_old_copy_has_deleted_its_log() -> TestResult<()> {
    let mut it = Test::start("starting-old-voter")?;
    it.0.controller(VOTER).signal(Signal::STOP)?;
    it.shell(r#"cp -a "$VOTER" "$VOTER.old""#)?;
    it.0.controller(VOTER).signal(Signal::CONT)?;
    it.create(NewTopic::new("late", 1, 1))?;
    it.broker().signal(Signal::STOP)?;
    it.0.controller(VOTER).kill();
    it.shell(r#"rm -r "$VOTER"; mv "$VOTER.old" "$VOTER""#)?;
    let voter = it.0.controller(VOTER);
    voter.set_property(INTERVAL, "200")?;
    voter.set_property("metadata.max.retention.bytes", "1")?;
    voter.set_property("quorate.metadata.min.retention.ms", "0")?;
    voter.start()?;
    wait_for("the log begins after the broker's", DEADLINE, || {
        let log = fs::read_to_string(voter.log()).map_err(|it| Failure(it.to_string()))?;
        ensure!(log.matches("deleted old snapshots").count() >= 8, "not yet");
        Ok(())
    })?;
    it.broker().signal(Signal::CONT)?;
    wait_for("the broker exits", DEADLINE, || {
        ensure!(!it.broker().is_running(), "it runs");
        Ok(())
    })?;
    ensure!(it.brokers_log()?.contains("requested truncation"), "it had another reason");
    it.shell(r#"test -d "$DISK/late-0""#)?;
    it.0.discard();
    Ok(())
}

/// A broker of Kafka 3.9 gets no current snapshot after its truncation, so it loads its own.
#[test]
fn broker_with_a_snapshot_of_the_lost_part_stays_fenced() -> TestResult<()> {
    let builder = Quorum::builder("starting-lost-snapshot")
        .property("broker.session.timeout.ms", "4000")
        .broker_property(INTERVAL, "200");
    let mut it = Test::with(builder, KafkaVersion::V3_9_1)?;
    it.0.controller(VOTER).signal(Signal::STOP)?;
    it.shell(r#"cp -a "$VOTER" "$VOTER.old""#)?;
    it.0.controller(VOTER).signal(Signal::CONT)?;
    it.create(NewTopic::new("late", 50, 1))?;
    let committed = it.0.await_leader()?.1.high_watermark;
    wait_for("the broker has a snapshot with the topic", DEADLINE, || {
        let newest = r#"$(ls "$DISK/__cluster_metadata-0" | grep '^0.*checkpoint$' | tail -1 | cut -d- -f1)"#;
        it.shell(&format!(r#"test "{newest}" -ge {committed}"#))
    })?;
    it.broker().stop(DEADLINE)?;
    it.0.controller(VOTER).kill();
    it.shell(r#"rm -r "$VOTER"; mv "$VOTER.old" "$VOTER""#)?;
    // The log must not reach that snapshot while the broker starts.
    it.0.controller(VOTER).set_property("metadata.max.idle.interval.ms", "0")?;
    it.0.controller(VOTER).start()?;
    let starts = it.brokers_log()?.matches("Kafka Server started").count();
    it.broker().start()?;
    let log = it.0.controller(VOTER).log().to_owned();
    wait_for("the leader names the broker", DEADLINE, || {
        let log = fs::read_to_string(&log).map_err(|it| Failure(it.to_string()))?;
        ensure!(log.contains("broker 1 stays fenced"), "not yet");
        Ok(())
    })?;
    ensure!(
        starts > 0 && it.brokers_log()?.matches("Kafka Server started").count() == starts,
        "it has started"
    );
    it.0.discard();
    Ok(())
}

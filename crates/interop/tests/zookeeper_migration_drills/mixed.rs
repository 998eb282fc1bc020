//! A quorum of one of Kafka's controllers and two of Quorate. Both programs lead in turn, and ZooKeeper hangs under each.

use super::{VOTERS, finish};
use crate::migrate_zk_quorum::{
    MANY_SNAPSHOTS, REPLICATED_OFFSETS, admin, create_shrink_and_delete,
};
use quorate_client::NewTopic;
use quorate_interop::{
    CHROOT, Controller, DEADLINE, Failure, KafkaVersion, Signal, TestResult, ZooKeeperCluster,
    ZooKeeperMigration, ensure, wait_for,
};

const JAVA: i32 = VOTERS[0];
const TO_KRAFT: &str = "CONTINUE: restart broker(s) 1, 2 in KRaft mode";
const TOPICS: usize = 10;

#[test]
fn watch_reports_what_kafka_loses_3_9_1() -> TestResult<()> {
    drill(KafkaVersion::V3_9_1)
}

#[test]
fn watch_reports_what_kafka_loses_3_9_2() -> TestResult<()> {
    drill(KafkaVersion::V3_9_2)
}

fn drill(kafka: KafkaVersion) -> TestResult<()> {
    let mut it = ZooKeeperMigration::new(ZooKeeperCluster::start_of(kafka, "zk-mixed")?)?;
    // Without empty records, the change that an outage drops is always one of the test's.
    let settings = [
        MANY_SNAPSHOTS,
        ("metadata.max.idle.interval.ms", "0"),
        ("zookeeper.session.timeout.ms", "6000"),
        // On a busy machine, too, the leader changes only when it restarts.
        ("controller.quorum.fetch.timeout.ms", "20000"),
    ];
    for id in VOTERS {
        let program = if id == JAVA { Controller::Java(kafka) } else { Controller::Quorate };
        it.format_controller(id, program, &settings)?.start()?;
    }
    for id in [1, 2] {
        it.add_prepared_broker(id, &[REPLICATED_OFFSETS])?;
    }
    it.cluster.await_brokers()?;
    it.await_check("in KRaft mode")?;
    let mut clients = it.start_clients()?;

    let leader = let_lead(&mut it, false)?;
    it.await_check("in KRaft mode")?;
    create_during_outage(&mut it, "kept", leader, "did not respond in time", 1)?;
    await_logs(&mut it, "kept")?;
    it.await_check("in KRaft mode")?;

    let_lead(&mut it, true)?;
    it.await_check("in KRaft mode")?;
    create_shrink_and_delete(&mut it)?;
    clients.await_more(20)?;
    let mut watch = it.cluster.watch("with-kafka", &[])?;
    watch.await_line(TO_KRAFT, "")?;
    create_during_outage(&mut it, "lost", JAVA, "Attempting reconnect", 3)?;
    watch.await_line("REFUSED ZooKeeper: it differs from the quorum", "lost-")?;

    // That is the remedy which `watch` names.
    let_lead(&mut it, false)?;
    watch.await_line(TO_KRAFT, "")?;
    await_logs(&mut it, "lost")?;
    create_shrink_and_delete(&mut it)?;
    clients.await_more(20)?;
    finish(it, clients, "mixed")
}

/// Restarts leaders until a controller that runs this program has control. Returns its id.
fn let_lead(it: &mut ZooKeeperMigration, wants_java: bool) -> TestResult<i32> {
    let leader = wait_for("the other program leads", DEADLINE, || {
        let leader = it.leader()?;
        if (leader == JAVA) != wants_java {
            it.restart_controller(leader, true)?;
            return Err(Failure::new(format!("{leader} did")));
        }
        Ok(leader)
    })?;
    let zookeeper = it.cluster.client()?;
    wait_for("it has control", DEADLINE, || {
        let holder = zookeeper.read(&format!("{CHROOT}/controller"))?;
        ensure!(holder.contains(&format!("\"brokerid\":{leader}")), "{holder}");
        Ok(leader)
    })
}

/// ZooKeeper hangs until the leader has logged this text the given number of times more.
fn create_during_outage(
    it: &mut ZooKeeperMigration,
    prefix: &str,
    leader: i32,
    text: &str,
    times: usize,
) -> TestResult<()> {
    let log = it.controller(leader).log().to_owned();
    let count = || std::fs::read_to_string(&log).unwrap_or_default().matches(text).count();
    let before = count();
    it.cluster.server().signal(Signal::STOP)?;
    let topics: Vec<_> =
        (0..TOPICS).map(|at| NewTopic::new(format!("{prefix}-{at}"), 1, 2)).collect();
    let response = admin(it)?.create_topics(&topics, 30_000, false)?;
    ensure!(response.topics.iter().all(|it| it.error_code == 0), "{response:?}");
    wait_for("the leader's session is over", DEADLINE, || {
        ensure!(count() >= before + times, "it has not logged {text:?}");
        Ok(())
    })?;
    ensure!(it.leader()? == leader, "controller {leader} has lost its leadership");
    it.cluster.server().signal(Signal::CONT)
}

fn await_logs(it: &mut ZooKeeperMigration, prefix: &str) -> TestResult<()> {
    let dirs = [1, 2].map(|id| it.broker(id).dir().to_owned());
    wait_for("both brokers have the new topics", DEADLINE, || {
        let logs = (0..TOPICS)
            .flat_map(|at| dirs.iter().map(move |it| it.join(format!("{prefix}-{at}-0"))));
        let missing: Vec<_> = logs.filter(|it| !it.exists()).collect();
        ensure!(missing.is_empty(), "{missing:?} are missing");
        Ok(())
    })
}

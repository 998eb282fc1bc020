//! `watch --rollback` rolls back from every phase except the last. Then the cluster migrates to the end. Records flow all the time.

use super::{VOTERS, finish};
use crate::migrate_zk_quorum::{LEDGER, REPLICATED_OFFSETS, admin, await_setting, start_quorum};
use quorate_client::NewTopic;
use quorate_interop::{
    CHROOT, DEADLINE, Failure, KafkaVersion, TestResult, VerifiableClients, ZooKeeperCluster,
    ZooKeeperMigration, ensure, topic_seen_by, wait_for,
};
use std::process::Command;

const POLICY: &str = "create.topic.policy.class.name";
const TO_KRAFT: &str = "restart broker(s) 1, 2 in KRaft mode";

/// How far a migration has come.
#[derive(Clone, Copy, PartialEq, PartialOrd, Debug)]
enum Reached {
    Quorum,
    OneBroker,
    Copy,
    KraftMode,
}

#[test]
fn every_phase_has_a_way_back_3_9_1() -> TestResult<()> {
    drill(KafkaVersion::V3_9_1)
}

#[test]
fn every_phase_has_a_way_back_3_9_2() -> TestResult<()> {
    drill(KafkaVersion::V3_9_2)
}

fn drill(kafka: KafkaVersion) -> TestResult<()> {
    let mut it = ZooKeeperMigration::new(ZooKeeperCluster::start_of(kafka, "zk-rollbacks")?)?;
    for id in [1, 2] {
        it.cluster.add_broker(id, &[REPLICATED_OFFSETS])?;
    }
    it.cluster.await_brokers()?;
    let mut clients = it.start_clients()?;
    for reached in [Reached::Quorum, Reached::OneBroker, Reached::Copy, Reached::KraftMode] {
        migrate(&mut it, &mut clients, reached)?;
        let topic = (reached >= Reached::Copy).then(|| format!("{reached:?}"));
        if let Some(name) = &topic {
            let configs = vec![("retention.ms".to_owned(), "7200000".to_owned())];
            admin(&mut it)?.create_topic(NewTopic { configs, ..NewTopic::new(name, 1, 2) })?;
        }
        roll_back(&mut it, reached)?;
        if let Some(name) = &topic {
            it.await_topic(name, |it| it.isr_is(2))?;
            await_setting(&mut admin(&mut it)?, (2, name), "retention.ms", "7200000")?;
        }
        it.await_check("start the KRaft controllers")?;
        clients.await_more(20)?;
        println!("back from {reached:?}");
    }
    migrate(&mut it, &mut clients, Reached::KraftMode)?;
    wait_for("the end is safe", DEADLINE, || it.cluster.check(CHROOT, &["--finalize"])?.ok())?;
    for id in VOTERS {
        it.restart_controller(id, false)?;
    }
    it.await_check("stop ZooKeeper")?;
    clients.await_more(20)?;
    finish(it, clients, "rollbacks")
}

fn migrate(
    it: &mut ZooKeeperMigration,
    clients: &mut VerifiableClients,
    reached: Reached,
) -> TestResult<()> {
    start_quorum(it)?;
    let file = controller_file(it);
    wait_for("the brokers may join", DEADLINE, || {
        it.cluster
            .check(CHROOT, &["--controllers", &file])?
            .ok()?
            .says("restart broker(s) 1, 2 with")
    })?;
    if reached == Reached::OneBroker {
        join_with_java_class(it)?;
    }
    if reached >= Reached::Copy {
        roll(it, |it, id| it.restart_in_zookeeper_mode(id, true))?;
        it.await_check(TO_KRAFT)?;
    }
    if reached == Reached::KraftMode {
        roll(it, ZooKeeperMigration::restart_in_kraft_mode)?;
        it.await_check("decide whether to end")?;
    }
    clients.await_more(20)
}

fn controller_file(it: &mut ZooKeeperMigration) -> String {
    it.controller(VOTERS[0]).properties().display().to_string()
}

fn roll(
    it: &mut ZooKeeperMigration,
    restart: fn(&mut ZooKeeperMigration, i32) -> TestResult<()>,
) -> TestResult<()> {
    [1, 2].into_iter().try_for_each(|id| {
        restart(it, id)?;
        it.await_topic(LEDGER, |it| it.isr_is(2))
    })
}

/// R22: the broker has a policy that Quorate cannot run. That is the reason for this rollback.
fn join_with_java_class(it: &mut ZooKeeperMigration) -> TestResult<()> {
    let source = "public class Policy implements org.apache.kafka.server.policy.CreateTopicPolicy {
        public void configure(java.util.Map<String, ?> settings) {}
        public void validate(RequestMetadata request) {}
        public void close() {}
    }";
    let source = it.cluster.write_file("Policy.java", source)?;
    let path = format!("{}/*:{}", it.cluster.kafka.libs()?.display(), it.cluster.path().display());
    let javac = Command::new("javac").args(["-proc:none", "-cp", &path]).arg(source).output();
    let javac = javac.map_err(|why| Failure::new(format!("javac: {why}")))?;
    ensure!(javac.status.success(), "{javac:?}");
    let broker = it.broker(1);
    ["-cp", &path].into_iter().for_each(|option| broker.jvm_option(option));
    broker.set_property(POLICY, "Policy")?;
    it.restart_in_zookeeper_mode(1, true)?;
    it.await_topic(LEDGER, |it| it.isr_is(2))?;
    let refused =
        it.cluster.check(CHROOT, &[])?.says("REFUSED broker(s) 1: create.topic.policy")?;
    ensure!(refused.code == 3, "{refused:?}");
    it.broker(1).remove_property(POLICY)
}

fn roll_back(it: &mut ZooKeeperMigration, reached: Reached) -> TestResult<()> {
    let args = ["--rollback", "--execute", "--controllers", &controller_file(it)];
    let mut watch = it.cluster.watch(&format!("rollback-{reached:?}"), &args)?;
    if reached == Reached::KraftMode {
        watch.await_line("CONTINUE: restart broker(s) 1, 2 in ZooKeeper mode", "")?;
        roll(it, |it, id| it.restart_in_zookeeper_mode(id, true))?;
    }
    let leader = it.leader()?;
    watch.await_line("CONTINUE: stop all controllers", &format!("({leader}) last"))?;
    for id in VOTERS.into_iter().filter(|id| *id != leader).chain([leader]) {
        it.controller(id).kill();
    }
    if reached >= Reached::OneBroker {
        watch.await_line("CONTINUE: restart broker(s) 1", "without the settings")?;
        it.restart_in_zookeeper_mode(1, false)?;
        await_follower_or_kafkas_fault(it)?;
    }
    if reached >= Reached::Copy {
        it.restart_in_zookeeper_mode(2, false)?;
    }
    it.await_topic(LEDGER, |it| it.isr_is(2))?;
    watch.await_success().map(drop)
}

/// A broker of Kafka 3.9.1 can lose the thread that sends its ISR changes, when it turns from the quorum to ZooKeeper's
/// controller. Only its own restart helps, as the guide says.
fn await_follower_or_kafkas_fault(it: &mut ZooKeeperMigration) -> TestResult<()> {
    let (address, log) = (it.broker(2).address(), it.broker(2).log().to_owned());
    wait_for("broker 1 is in sync, or broker 2 is stuck", DEADLINE, || {
        let log = std::fs::read_to_string(&log).unwrap_or_default();
        let since_start = log.rsplit("] started (kafka.server").next().unwrap_or_default();
        let is_stuck = since_start.contains("alter-partition-channel-manager]: Error due to");
        ensure!(is_stuck || topic_seen_by(&address, LEDGER)?.isr_is(2), "neither");
        Ok(())
    })
}

//! Migrations from ZooKeeper to Quorate that go wrong, are rolled back, or use security. They are too slow for CI.

mod kills;
mod mixed;
mod rollbacks;

use crate::migrate_zk_quorum::{
    LEDGER, MANY_SNAPSHOTS, REPLICATED_OFFSETS, admin, await_setting, create_shrink_and_delete,
    elect_preferred_leaders, start_quorum,
};
use quorate_client::NewTopic;
use quorate_interop::{
    CHROOT, Controller, DEADLINE, Failure, KafkaVersion, STOP_DEADLINE, Signal, TestResult, Tool,
    VerifiableClients, WorkDir, ZooKeeperCluster, ZooKeeperMigration, ensure, free_port,
    report_result, run_guide, topic_seen_by, wait_for,
};
use serde_json::json;
use std::time::{Duration, Instant};

const VOTERS: [i32; 3] = ZooKeeperMigration::VOTERS;
const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
const OUTAGE: Duration = Duration::from_secs(60);

#[test]
fn cluster_survives_failures_and_returns_to_zookeeper() -> TestResult<()> {
    let mut it = ZooKeeperMigration::new(ZooKeeperCluster::start("zk-failures")?)?;
    for id in [1, 2] {
        it.cluster.add_broker(id, &[REPLICATED_OFFSETS])?;
    }
    it.cluster.await_brokers()?;
    let mut clients = it.start_clients()?;
    add_many_acls(&it)?;
    let settings = [
        MANY_SNAPSHOTS,
        AUTHORIZER,
        ("super.users", "User:ANONYMOUS"),
        // A new leader needs ZooKeeper, so a busy machine must not cause an election while that is paused.
        ("controller.quorum.fetch.timeout.ms", "10000"),
    ];
    for id in VOTERS {
        it.format_controller(id, Controller::Quorate, &settings)?.start()?;
    }
    it.await_line("broker(s) 1, 2 have not joined")?;
    for id in [1, 2] {
        it.restart_in_zookeeper_mode(id, true)?;
        it.await_topic(LEDGER, |it| it.isr_is(2))?;
    }
    it.await_line("records from ZooKeeper")?;
    for _ in 0..3 {
        let leader = it.leader()?;
        it.controller(leader).kill();
        it.controller(leader).start()?;
    }
    it.await_check("restart broker(s) 1, 2 in KRaft mode")?;

    zookeeper_pauses(&mut it)?;
    clients.await_more(20)?;
    controllers_lose_the_flag(&mut it)?;

    it.restart_in_kraft_mode(2)?;
    it.await_topic(LEDGER, |it| it.isr_is(2))?;
    it.restart_in_zookeeper_mode(2, true)?;
    it.await_topic(LEDGER, |it| it.isr_is(2))?;
    elect_preferred_leaders(&mut it)?;
    it.await_check("restart broker(s) 1, 2 in KRaft mode")?;
    roll_back(&mut it)?;

    // ZooKeeper's controller must be able to move leaders on brokers that have not restarted yet.
    for id in [1, 2] {
        it.broker(id).stop(STOP_DEADLINE)?;
        it.await_topic(LEDGER, |it| it.partitions.iter().all(|it| it.leader == Some(3 - id)))?;
        clients.await_more(20)?;
        it.restart_in_zookeeper_mode(id, false)?;
        it.await_topic(LEDGER, |it| it.isr_is(2))?;
    }
    it.await_topic("outage-59", |it| it.partitions[0].leader.is_some())?;
    finish(it, clients, "failures")
}

/// Checks that no record is lost, and reports the result.
fn finish(it: ZooKeeperMigration, clients: VerifiableClients, name: &str) -> TestResult<()> {
    let (records, kafka) = (clients.finish()?, it.cluster.kafka);
    it.cluster.discard();
    report_result("zookeeper-quorum.md", &[name, kafka.as_str()], &[records.to_string()])
}

/// With these, the copy is a transaction of several batches.
fn add_many_acls(it: &ZooKeeperMigration) -> TestResult<()> {
    let zookeeper = it.cluster.client()?;
    zookeeper.write(&format!("{CHROOT}/kafka-acl"), b"")?;
    zookeeper.write(&format!("{CHROOT}/kafka-acl/Topic"), b"")?;
    let acl = |user| json!({"principal": format!("User:{user}"), "permissionType": "Allow", "operation": "Read", "host": "*"});
    let data = json!({"version": 1, "acls": (0..4_000).map(acl).collect::<Vec<_>>()}).to_string();
    let add =
        |topic| zookeeper.write(&format!("{CHROOT}/kafka-acl/Topic/{topic}"), data.as_bytes());
    ["a", "b", "c"].into_iter().try_for_each(add)
}

/// Topics are created and leaders change while ZooKeeper does not respond.
fn zookeeper_pauses(it: &mut ZooKeeperMigration) -> TestResult<()> {
    let mut admin = admin(it)?;
    admin.create_topic(NewTopic::assigned("growing", vec![vec![1]]))?;
    it.await_topic("growing", |it| it.isr_is(1))?;
    let log = it.broker(1).dir().join("growing-0");
    wait_for("its log exists", DEADLINE, || log.exists().then_some(()).ok_or(Failure::new("no")))?;
    let since = Instant::now();
    it.cluster.server().signal(Signal::STOP)?;
    for number in 0..60 {
        let configs = vec![("retention.ms".to_owned(), "7200000".to_owned())];
        admin.create_topic(NewTopic {
            name: format!("outage-{number}"),
            configs,
            replication_factor: Some(2),
            ..NewTopic::default()
        })?;
    }
    let mut preferred = 1;
    while since.elapsed() < OUTAGE {
        preferred = 3 - preferred;
        admin.reassign(&[((LEDGER.to_owned(), 0), Some(vec![preferred, 3 - preferred]))].into())?;
        it.await_topic(LEDGER, |it| it.partitions[0].replicas[0] == preferred)?;
        elect_preferred_leaders(it)?;
        // This paces the changes. Nothing waits for it.
        std::thread::sleep(Duration::from_secs(3));
    }
    // Broker 2 waits for ZooKeeper to create this log, and then finds that its session has expired.
    admin.reassign(&[(("growing".to_owned(), 0), Some(vec![1, 2]))].into())?;
    let address = it.broker(1).address();
    wait_for("the brokers have heard of it", DEADLINE, || {
        ensure!(topic_seen_by(&address, "growing")?.partitions[0].replicas.len() == 2, "not yet");
        Ok(())
    })?;
    it.cluster.server().signal(Signal::CONT)?;
    it.await_topic("growing", |it| it.isr_is(2))?;
    it.await_topic("outage-59", |it| it.partitions[0].leader.is_some())?;
    let dirs = [1, 2].map(|id| it.broker(id).dir().to_owned());
    wait_for("each new topic has its log", DEADLINE, || {
        let has_log =
            |number: &i32| dirs.iter().any(|it| it.join(format!("outage-{number}-0")).exists());
        let missing: Vec<i32> = (0..60).filter(|it| !has_log(it)).collect();
        ensure!(missing.is_empty(), "{missing:?} have none");
        Ok(())
    })?;
    await_setting(&mut admin, (2, "outage-0"), "retention.ms", "7200000")?;
    it.await_check("restart broker(s) 1, 2 in KRaft mode")
}

/// With Kafka's controllers, the first of these restarts can end the migration.
fn controllers_lose_the_flag(it: &mut ZooKeeperMigration) -> TestResult<()> {
    for id in VOTERS {
        it.restart_controller(id, false)?;
    }
    it.await_line("brokers [1, 2] are registered in ZooKeeper mode")?;
    let follower = it.leader().map(|leader| if leader == 3001 { 3002 } else { 3001 })?;
    it.restart_controller(follower, true)?;
    wait_for("the controller with the flag leads", DEADLINE, || {
        ensure!(it.leader()? == follower, "another one does");
        Ok(())
    })?;
    for id in VOTERS.into_iter().filter(|id| *id != follower) {
        it.restart_controller(id, true)?;
    }
    it.await_check("restart broker(s) 1, 2 in KRaft mode")?;
    create_shrink_and_delete(it)?;
    it.await_check("restart broker(s) 1, 2 in KRaft mode")
}

/// The operator forgets `/migration`, and starts first the old quorum and then a new one. Both must refuse.
fn roll_back(it: &mut ZooKeeperMigration) -> TestResult<()> {
    let stop =
        |it: &mut ZooKeeperMigration| VOTERS.into_iter().for_each(|id| it.controller(id).kill());
    stop(it);
    let zookeeper = it.cluster.client()?;
    zookeeper.delete(&format!("{CHROOT}/controller"))?;
    VOTERS.into_iter().try_for_each(|id| it.controller(id).start())?;
    it.await_line("control has returned to the brokers")?;
    stop(it);
    start_quorum(it)?;
    it.await_line("but not to this quorum")?;
    stop(it);
    zookeeper.delete(&format!("{CHROOT}/migration"))
}

#[test]
fn guide_migrates_a_cluster() -> TestResult<()> {
    let pages = ["docs/guide/migrate-zookeeper-quorate.md"];
    let printed = run_guide("guide-zookeeper-quorate", &pages, KafkaVersion::V3_9_1)?;
    for expected in [
        "has copied the metadata",
        "Created topic in-both.",
        "stop ZooKeeper",
        "before the migration\n",
    ] {
        ensure!(printed.contains(expected), "{expected:?} was not printed:\n{printed}");
    }
    Ok(())
}

const DIGEST: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
const USERS: &str = "listener.name.internal.plain.sasl.jaas.config";

/// ZooKeeper has a login and ACLs, and the broker SASL, an authorizer and encrypted passwords.
#[test]
fn secured_broker_gets_acls_users_and_passwords() -> TestResult<()> {
    let mut files = WorkDir::new("zk-secured-files")?;
    let jaas = files.path().join("jaas.conf");
    let text = format!(
        "Server {{ {DIGEST} user_kafka=\"one\"; }};\nClient {{ {DIGEST} username=\"kafka\" password=\"one\"; }};\n"
    );
    std::fs::write(&jaas, text).map_err(|it| Failure::new(it.to_string()))?;
    let provider =
        "authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n";
    let mut it = ZooKeeperMigration::new(ZooKeeperCluster::start_with(
        "zk-secured",
        provider,
        Some(&jaas),
    )?)?;
    let internal = format!("127.0.0.1:{}", free_port());
    let users =
        |more: &str| format!("{PLAIN} username=\"admin\" password=\"a\" user_admin=\"a\" {more};");
    let (first_users, scram) = (users(""), format!("{SCRAM};"));
    let shared = [
        ("zookeeper.set.acl", "true"),
        ("password.encoder.secret", "not-a-secret"),
        ("listener.security.protocol.map", ZooKeeperMigration::PROTOCOLS),
        ("inter.broker.listener.name", "INTERNAL"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        (USERS, &first_users),
    ];
    let own = [
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
        ("listener.name.internal.scram-sha-256.sasl.jaas.config", &scram),
        ("authorizer.class.name", "kafka.security.authorizer.AclAuthorizer"),
        ("super.users", "User:ANONYMOUS;User:admin"),
    ];
    let listener = format!("INTERNAL://{internal}");
    it.cluster.add_broker_with_listener(1, Some(&listener), &[&shared[..], &own].concat())?;
    it.cluster.await_brokers()?;
    admin(&mut it)?.create_topic(NewTopic::new("orders", 1, 1))?;
    let run = |it: &ZooKeeperMigration, tool, args: &[&str]| {
        let bootstrap = it.cluster.bootstrap();
        it.cluster.tool_raw(tool, &[&["--bootstrap-server", &bootstrap], args].concat())?.ok()
    };
    let set_users = |it: &ZooKeeperMigration, more: &str| {
        let setting = format!("{USERS}=[{}]", users(more));
        run(it, Tool::Configs, &["--alter", "--broker", "1", "--add-config", &setting])
    };
    set_users(&it, "user_early=\"e\"")?;

    let authorizer = [AUTHORIZER, ("super.users", "User:ANONYMOUS;User:admin")];
    for id in VOTERS {
        let controller =
            it.format_controller(id, Controller::Quorate, &[&shared[..], &authorizer].concat())?;
        controller.jvm_option(&format!("-Djava.security.auth.login.config={}", jaas.display()));
        controller.start()?;
    }
    it.restart_in_zookeeper_mode(1, true)?;
    it.await_line("and gets every change")?;
    let leader = it.leader()?;
    let log = it.controller(leader).dir().join("__cluster_metadata-0/00000000000000000000.log");
    let log = std::fs::read(log).map_err(|it| Failure::new(it.to_string()))?;
    ensure!(String::from_utf8_lossy(&log).contains("user_early"), "the password was not decrypted");
    it.await_control()?;
    let (file, jaas) =
        (it.controller(3001).properties().display().to_string(), jaas.display().to_string());
    wait_for("the check accepts the settings", DEADLINE, || {
        it.cluster.check(CHROOT, &["--controllers", &file, "--zk-jaas-file", &jaas])?.ok()
    })?;
    run(
        &it,
        Tool::Acls,
        &[
            "--add",
            "--allow-principal",
            "User:CN=a b",
            "--topic",
            "ord",
            "--resource-pattern-type",
            "prefixed",
        ],
    )?;
    run(
        &it,
        Tool::Configs,
        &["--alter", "--user", "CN=a b", "--add-config", "SCRAM-SHA-256=[password=p]"],
    )?;
    run(
        &it,
        Tool::Configs,
        &["--alter", "--user", "CN=a b", "--add-config", "producer_byte_rate=1000000"],
    )?;
    let sees_orders = |it: &ZooKeeperMigration, mechanism: &str, login: &str| {
        let text = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\nsasl.jaas.config={login}\n"
        );
        let file = it.cluster.write_file("client.properties", &text)?.display().to_string();
        let args = ["--bootstrap-server", &internal, "--command-config", &file, "--list"];
        wait_for("the user sees the topic", DEADLINE, || {
            it.cluster.tool_raw(Tool::Topics, &args)?.ok()?.says("orders")
        })
    };
    sees_orders(&it, "SCRAM-SHA-256", &format!("{SCRAM} username=\"CN=a b\" password=\"p\";"))?;
    let stored = it.cluster.client()?.read(&format!("{CHROOT}/config/users/CN%3Da%20b"));
    ensure!(
        stored.is_err_and(|it| it.to_string().contains("not authorized")),
        "everybody may read the credential"
    );

    // The broker reads this at its start, so it must be able to decrypt what Quorate has written.
    set_users(&it, "user_late=\"l\"")?;
    run(&it, Tool::Acls, &["--add", "--allow-principal", "User:late", "--topic", "orders"])?;
    it.restart_in_zookeeper_mode(1, true)?;
    it.cluster.await_brokers()?;
    sees_orders(&it, "PLAIN", &format!("{PLAIN} username=\"late\" password=\"l\";"))?;
    it.cluster.discard();
    files.succeeded();
    Ok(())
}

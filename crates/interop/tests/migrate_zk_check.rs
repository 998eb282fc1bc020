//! `quorate migrate-zk check` with real ZooKeeper, brokers and KRaft controllers: it reports each fault, and nothing about a
//! healthy cluster. All cases share one ZooKeeper server. Each case is a copy of the real cluster's znodes with one change.

use quorate_base::Uuid;
use quorate_client::{Admin, NewTopic};
use quorate_interop::{
    CHROOT, DEADLINE, Failure, STOP_DEADLINE, TestResult, Tool, ToolOutput, ZooKeeperClient,
    ZooKeeperCluster, ensure, wait_for,
};
use serde_json::{Value, json};

/// A change of a healthy cluster, and the subjects of all findings that are not warnings or notes.
struct Case {
    name: &'static str,
    change: fn(&Edit<'_>) -> TestResult<()>,
    expected: &'static [&'static str],
}

/// Changes the znodes of one case.
struct Edit<'a> {
    client: &'a ZooKeeperClient,
    root: String,
}

impl Edit<'_> {
    fn write(&self, path: &str, data: &str) -> TestResult<()> {
        self.client.write(&format!("{}{path}", self.root), data.as_bytes())
    }

    /// Replaces a part of a znode's data, which must be there.
    fn replace(&self, path: &str, old: &str, new: &str) -> TestResult<()> {
        let text = self.client.read(&format!("{}{path}", self.root))?;
        ensure!(text.contains(old), "{path} has no {old}: {text}");
        self.write(path, &text.replace(old, new))
    }
}

const STATE: &str = "/brokers/topics/orders/partitions/0/state";
const TOPIC: &str = "/brokers/topics/orders";
pub const COPIED: &str = r#"{"version":0,"kraft_metadata_offset":454,"kraft_controller_id":3000,"kraft_metadata_epoch":2,
                         "kraft_controller_epoch":2}"#;

const CASES: [Case; 15] = [
    Case { name: "healthy", change: |_| Ok(()), expected: &[] },
    Case {
        name: "leftover-copy",
        change: |it| it.write("/migration", COPIED),
        expected: &["refused /migration: in an earlier attempt"],
    },
    Case {
        name: "other-cluster",
        change: |it| it.write("/cluster/id", r#"{"version":"1","id":"other"}"#),
        expected: &["refused the brokers: has cluster other"],
    },
    Case {
        name: "migration-without-data",
        change: |it| it.write("/migration", ""),
        expected: &["refused /migration: it has no data"],
    },
    Case {
        name: "epoch-too-low",
        change: |it| it.replace(STATE, r#""controller_epoch":1"#, r#""controller_epoch":51"#),
        expected: &["refused /controller_epoch: states of epoch 51: orders-0"],
    },
    Case {
        name: "missing-broker",
        change: |it| it.replace(TOPIC, r#""0":[1]"#, r#""0":[7]"#),
        expected: &["refused broker 7: 1 partition(s): orders-0"],
    },
    Case {
        name: "topic-without-id",
        change: |it| it.replace(TOPIC, r#""topic_id""#, r#""other""#),
        expected: &["refused 1 topic(s): orders"],
    },
    Case {
        name: "lost-quorum",
        change: |it| {
            it.replace(
                "/controller",
                r#""kraftControllerEpoch":-1"#,
                r#""kraftControllerEpoch":51"#,
            )
        },
        expected: &["refused /controller: it names KRaft controller 1"],
    },
    Case {
        name: "unfinished-topic",
        change: |it| it.client.delete(&format!("{}{STATE}", it.root)),
        expected: &["refused topic orders: no state"],
    },
    Case {
        name: "unreadable-topic",
        change: |it| it.replace(TOPIC, r#""0":[1]"#, r#""0":1"#),
        expected: &["refused /brokers/topics/orders: Kafka cannot read its data"],
    },
    Case {
        name: "deletion",
        change: |it| it.write("/admin/delete_topics/orders", ""),
        expected: &["wait the cluster: the deletion of topic(s) orders"],
    },
    Case {
        name: "reassignment",
        change: |it| it.replace(TOPIC, r#""adding_replicas":{}"#, r#""adding_replicas":{"1":[1]}"#),
        expected: &["wait the cluster: being reassigned: orders-1"],
    },
    Case {
        name: "no-leader",
        change: |it| it.replace(STATE, r#""leader":1"#, r#""leader":-1"#),
        expected: &["wait the cluster: have no leader: orders-0"],
    },
    Case {
        name: "replica-not-in-sync",
        change: |it| it.replace(STATE, r#""isr":[1]"#, r#""isr":[]"#),
        expected: &["wait the cluster: not in sync: orders-0"],
    },
    Case {
        name: "no-controller",
        change: |it| it.client.delete(&format!("{}/controller", it.root)),
        expected: &["wait the cluster: no broker is the controller"],
    },
];

#[test]
fn each_fault_is_reported_and_a_healthy_cluster_is_not() -> TestResult<()> {
    let mut cluster = ZooKeeperCluster::start("migrate-zk-check")?;
    cluster.add_broker(1, &[])?;
    cluster.await_brokers()?;
    create_topic(&cluster, "orders")?;
    let client = cluster.client()?;
    wait_for("the topic has its states", DEADLINE, || client.read(&format!("{CHROOT}{STATE}")))?;
    for case in &CASES {
        let root = format!("/{}", case.name);
        client.copy(CHROOT, &root)?;
        let edit = Edit { client: &client, root: root.clone() };
        (case.change)(&edit)?;
        reports(&cluster.check(&root, &["--json"])?, case.expected)?;
    }
    passwords_need_the_secret(&cluster, &client)?;
    rollback_removes_what_an_earlier_one_has_left(&cluster, &client)?;
    // The command reports a wrong address.
    let nowhere = cluster.check("/nowhere", &[])?;
    ensure!(nowhere.code == 1 && nowhere.err.contains("no Kafka cluster"), "{nowhere:?}");

    broker_that_cannot_migrate(&mut cluster)?;
    quorum_that_never_migrates(&mut cluster)?;
    cluster.discard();
    Ok(())
}

/// Uses the copies of the znodes that the earlier cases have made.
fn rollback_removes_what_an_earlier_one_has_left(
    cluster: &ZooKeeperCluster,
    client: &ZooKeeperClient,
) -> TestResult<()> {
    let forced = ["--execute", "--accept-loss"];
    client.write("/other-cluster/migration", COPIED.as_bytes())?;
    let refused = cluster.rollback("/other-cluster", &forced)?.says("has cluster other")?;
    ensure!(refused.code == 3 && client.read("/other-cluster/migration")? == COPIED, "{refused:?}");

    let healthy = cluster.rollback("/healthy", &forced)?.ok()?.says("DONE")?;
    ensure!(!healthy.out.contains("CHANGED"), "{healthy:?}");
    cluster
        .rollback("/epoch-too-low", &[])?
        .ok()?
        .says("set /controller_epoch to 52, delete /controller.")?;
    cluster.rollback("/leftover-copy", &["--execute"])?.says("does not know their addresses")?;
    cluster
        .rollback("/leftover-copy", &forced)?
        .ok()?
        .says("CHANGED ZooKeeper: delete /migration\n")?;
    reports(&cluster.check("/leftover-copy", &["--json"])?, &[])
}

fn passwords_need_the_secret(
    cluster: &ZooKeeperCluster,
    client: &ZooKeeperClient,
) -> TestResult<()> {
    client.copy(CHROOT, "/password")?;
    let stored = include_str!("../../server/tests/fixtures/zookeeper-password.txt").trim();
    let config = json!({"version": 1, "config": {"ssl.key.password": stored}}).to_string();
    client.write("/password/config/brokers/1", config.as_bytes())?;
    let base = "process.roles=controller\ncontroller.listener.names=CONTROLLER\nnode.id=";
    for (name, text, expected) in [
        (
            "without.properties",
            "3000\n",
            &["refused the controllers: has no password.encoder.secret"][..],
        ),
        ("with.properties", "3000\npassword.encoder.secret=not-a-secret-only-a-test\n", &[]),
        (
            "wrong.properties",
            "3000\npassword.encoder.secret=s\n",
            &["refused the controllers: does not decrypt ssl.key.password of broker 1"],
        ),
        (
            "same-id.properties",
            "1\npassword.encoder.secret=not-a-secret-only-a-test\n",
            &["refused broker 1: the same id"],
        ),
    ] {
        let file = cluster.write_file(name, &format!("{base}{text}"))?;
        let file = file.display().to_string();
        reports(&cluster.check("/password", &["--json", "--controllers", &file])?, expected)?;
    }
    Ok(())
}

/// A second broker with a generated id, an old protocol version, and two log directories.
fn broker_that_cannot_migrate(cluster: &mut ZooKeeperCluster) -> TestResult<()> {
    let id = 1001;
    let dirs = cluster.path().join("one");
    let dirs = format!("{},{}", dirs.display(), dirs.with_file_name("two").display());
    let version = ("inter.broker.protocol.version", "3.5");
    cluster.add_broker(id, &[("broker.id", "-1"), ("log.dirs", &dirs), version])?;
    cluster.await_brokers()?;
    reports(&cluster.check(CHROOT, &["--json"])?, &CANNOT_MIGRATE)
}

const CANNOT_MIGRATE: [&str; 3] = [
    "refused the brokers: different values of inter.broker.protocol.version",
    "refused broker 1001: ZooKeeper has generated its id",
    "refused broker 1001: 2 log directories",
];

/// A controller that was started without the flag, and formatted for another cluster and version than the second broker's.
fn quorum_that_never_migrates(cluster: &mut ZooKeeperCluster) -> TestResult<()> {
    cluster.add_controller(3000, Uuid::from_u128(7), &[])?;
    let controller = &cluster.controllers[&3000];
    let file = controller.properties().display().to_string();
    let expected = [
        "refused the quorum: it was formatted for cluster AAAAAAAAAAAAAAAAAAAABw",
        "refused the quorum: it never migrates a cluster",
        "refused broker 1001: the quorum's metadata.version is 3.9-IV0",
    ];
    let expected = [expected, CANNOT_MIGRATE].concat();
    wait_for("the controller is observed", DEADLINE, || {
        reports(&cluster.check(CHROOT, &["--json", "--controllers", &file])?, &expected)
    })
}

/// Kafka's controller migrates the cluster, and the operator makes mistakes on the way.
#[test]
fn each_phase_is_recognized_and_mistakes_are_reported() -> TestResult<()> {
    let mut cluster = ZooKeeperCluster::start("migrate-zk-phases")?;
    cluster.add_broker(1, &[])?;
    cluster.await_brokers()?;
    create_topic(&cluster, "orders")?;
    let client = cluster.client()?;
    let id = cluster_id(&client)?;
    let connect = cluster.connect(CHROOT);
    let flag = ("zookeeper.metadata.migration.enable", "true");
    let listener = ("inter.broker.listener.name", "PLAINTEXT");
    cluster.add_controller(3000, id, &[flag, listener, ("zookeeper.connect", &connect)])?;
    let file = cluster.controllers[&3000].properties().display().to_string();
    let controllers = ["--controllers", &file];
    await_step(&cluster, &controllers, "restart broker(s) 1 with the settings of the migration")?;

    let with_age = |ms| [&controllers[..], &["--leader-age-ms", ms]].concat();
    let too_new =
        cluster.check(CHROOT, &with_age("3600000"))?.says("led it for less than 3600 s")?;
    ensure!(too_new.code == 3, "{too_new:?}");
    await_step(&cluster, &with_age("500"), "restart broker(s) 1 with the settings")?;

    // The same quorum, with what an earlier attempt has left.
    client.copy(CHROOT, "/leftover")?;
    client.write("/leftover/migration", COPIED.as_bytes())?;
    let expected = ["refused /migration: Stop its controllers now"];
    reports(&cluster.check("/leftover", &["--json", "--controllers", &file])?, &expected)?;

    // A broker that has not registered with the quorum.
    client.copy(CHROOT, "/unregistered")?;
    client.copy(&format!("{CHROOT}/brokers/ids/1"), "/unregistered/brokers/ids/7")?;
    let expected = ["wait broker 7: has not registered"];
    reports(&cluster.check("/unregistered", &["--json", "--controllers", &file])?, &expected)?;

    let mut watch = cluster.watch("watch", &["--controllers", &file, "--until", "dualWrite"])?;
    watch.await_line("CONTINUE: restart broker(s) 1 with the settings", "")?;

    let voters = format!("3000@{}", cluster.controllers[&3000].address());
    let broker = cluster.brokers.get_mut(&1).expect("it was added");
    broker.set_property("controller.quorum.voters", &voters)?;
    broker.set_property("controller.listener.names", "CONTROLLER")?;
    let protocols = "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT";
    broker.set_property("listener.security.protocol.map", protocols)?;
    broker.set_property(flag.0, flag.1)?;
    broker.stop(STOP_DEADLINE)?;
    broker.start()?;
    let printed = watch.await_success()?;
    let end = "CONTINUE: restart broker(s) 1 in KRaft mode, one after the other\n";
    ensure!(printed.ends_with(end), "{printed}");
    await_step(&cluster, &[], "restart broker(s) 1 in KRaft mode")?;

    let too_early = ["refused the end of the migration: broker(s) 1 have not run in KRaft mode"];
    wait_for("the end is refused", DEADLINE, || {
        reports(&cluster.check(CHROOT, &["--json", "--finalize"])?, &too_early)
    })?;

    // As if the controller had lost a write.
    let settings = format!("{CHROOT}/config/topics/orders");
    let written = client.read(&settings)?;
    client.write(&settings, br#"{"version":1,"config":{"retention.ms":"1"}}"#)?;
    let expected = ["refused ZooKeeper: it differs from the quorum in 1 place(s)"];
    reports(&cluster.check(CHROOT, &["--json"])?, &expected)?;
    client.write(&settings, written.as_bytes())?;
    reports(&cluster.check(CHROOT, &["--json"])?, &[])?;

    let metrics = ["--alter", "--entity-type", "client-metrics", "--entity-name", "m"];
    let subscribe = |change: [&str; 2]| {
        let controller = cluster.controllers[&3000].address();
        let args = [&["--bootstrap-controller", &controller][..], &metrics, &change].concat();
        cluster.tool_raw(Tool::Configs, &args)?.ok()
    };
    subscribe(["--add-config", "interval.ms=1000"])?;
    let expected = ["refused the quorum: client metrics subscription m"];
    reports(&cluster.check(CHROOT, &["--json"])?, &expected)?;
    subscribe(["--delete-config", "interval.ms"])?;
    reports(&cluster.check(CHROOT, &["--json"])?, &[])?;

    // The last step, too early.
    let controller = cluster.controllers.get_mut(&3000).expect("it was added");
    controller.remove_property(flag.0)?;
    controller.stop(STOP_DEADLINE)?;
    controller.start()?;
    let mut watch = cluster.watch("after-the-end", &[])?;
    watch.await_line("REFUSED the quorum: broker(s) 1 still run in ZooKeeper mode", "")?;
    watch.await_line("WAIT, because something must be corrected", "the quorum")?;
    let refused = cluster.rollback(CHROOT, &["--execute", "--accept-loss"])?.says("no way back")?;
    ensure!(
        refused.code == 3 && client.read(&format!("{CHROOT}/migration")).is_ok(),
        "{refused:?}"
    );
    cluster.discard();
    Ok(())
}

pub fn cluster_id(client: &ZooKeeperClient) -> TestResult<Uuid> {
    let id = client.read(&format!("{CHROOT}/cluster/id"))?;
    let id: Value = serde_json::from_str(&id).map_err(|e| Failure::new(format!("{id}: {e}")))?;
    let id = id["id"].as_str().and_then(|it| it.parse().ok());
    id.ok_or_else(|| Failure::new("ZooKeeper has no cluster id"))
}

/// Waits until nothing blocks this step.
fn await_step(cluster: &ZooKeeperCluster, args: &[&str], step: &str) -> TestResult<ToolOutput> {
    wait_for(step, DEADLINE, || {
        cluster.check(CHROOT, args)?.ok()?.says(&format!("Next step: {step}"))
    })
}

pub fn create_topic(cluster: &ZooKeeperCluster, name: &str) -> TestResult<()> {
    let mut admin = Admin::connect(&cluster.brokers[&1].address())?;
    let partitions = Some(2);
    admin.create_topic(NewTopic { name: name.to_owned(), partitions, ..NewTopic::default() })?;
    Ok(())
}

/// Fails unless the command refuses or waits for exactly this: `SEVERITY SUBJECT: A PART OF THE TEXT`.
pub fn reports(ran: &ToolOutput, expected: &[&str]) -> TestResult<()> {
    let document: Value =
        serde_json::from_str(&ran.out).map_err(|_| ran.fault("printed no JSON"))?;
    let text = |finding: &Value, name: &str| finding[name].as_str().unwrap_or_default().to_owned();
    let findings = document["findings"].as_array().cloned().unwrap_or_default();
    let blocking: Vec<(String, String)> = findings
        .iter()
        .filter(|it| ["refused", "wait"].contains(&text(it, "severity").as_str()))
        .map(|it| (format!("{} {}", text(it, "severity"), text(it, "subject")), text(it, "text")))
        .collect();
    let is_expected = |(subject, text): &(String, String)| {
        expected.iter().any(|it| {
            it.split_once(": ").is_some_and(|(of, part)| of == subject && text.contains(part))
        })
    };
    let code = if expected.is_empty() { 0 } else { 3 };
    if ran.code == code && blocking.len() == expected.len() && blocking.iter().all(is_expected) {
        return Ok(());
    }
    Err(ran.fault(&format!("did not report exactly {expected:?}")))
}

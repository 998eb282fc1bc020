//! `quorate migrate-zk check` with real ZooKeeper, brokers and KRaft controllers: it reports each fault, and nothing about a
//! healthy cluster. All cases share one ZooKeeper server. Each case is a copy of the real cluster's znodes with one change.

use quorate_base::Uuid;
use quorate_client::{Admin, NewTopic};
use quorate_interop::{
    CHROOT, DEADLINE, Failure, Process, STOP_DEADLINE, TestResult, Tool, ToolOutput,
    ZooKeeperClient, ZooKeeperCluster, ensure, wait_for,
};
use serde_json::Value;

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
const COPIED: &str = r#"{"version":0,"kraft_metadata_offset":454,"kraft_controller_id":3000,"kraft_metadata_epoch":2,
                         "kraft_controller_epoch":2}"#;

const CASES: [Case; 14] = [
    Case { name: "healthy", change: |_| Ok(()), expected: &[] },
    Case {
        name: "leftover-copy",
        change: |it| it.write("/migration", COPIED),
        expected: &["refused /migration: in an earlier attempt"],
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
    // The command reports a wrong address.
    let nowhere = cluster.check("/nowhere", &[])?;
    ensure!(nowhere.code == 1 && nowhere.err.contains("no Kafka cluster"), "{nowhere:?}");

    broker_that_cannot_migrate(&mut cluster)?;
    quorum_that_never_migrates(&mut cluster)?;
    cluster.discard();
    Ok(())
}

fn passwords_need_the_secret(
    cluster: &ZooKeeperCluster,
    client: &ZooKeeperClient,
) -> TestResult<()> {
    client.copy(CHROOT, "/password")?;
    let config = r#"{"version":1,"config":{"ssl.key.password":"cipherAlgorithm:AES/CBC/PKCS5Padding,iterations:4096"}}"#;
    client.write("/password/config/brokers/1", config.as_bytes())?;
    let base = "process.roles=controller\ncontroller.listener.names=CONTROLLER\nnode.id=";
    for (name, text, expected) in [
        (
            "without.properties",
            "3000\n",
            &["refused the controllers: has no password.encoder.secret"][..],
        ),
        ("with.properties", "3000\npassword.encoder.secret=s\n", &[]),
        (
            "same-id.properties",
            "1\npassword.encoder.secret=s\n",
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
    let expected = [
        "refused the brokers: different values of inter.broker.protocol.version",
        "refused broker 1001: ZooKeeper has generated its id",
        "refused broker 1001: 2 log directories",
    ];
    reports(&cluster.check(CHROOT, &["--json"])?, &expected)?;
    cluster.brokers.remove(&id);
    let client = cluster.client()?;
    wait_for("its session has ended", DEADLINE, || {
        let gone = client.read(&format!("{CHROOT}/brokers/ids/{id}")).is_err();
        ensure!(gone, "it is still there");
        Ok(())
    })
}

/// A controller that was started without the flag, and formatted for another cluster.
fn quorum_that_never_migrates(cluster: &mut ZooKeeperCluster) -> TestResult<()> {
    cluster.add_controller(3000, Uuid::from_u128(7), &[])?;
    let controller = &cluster.controllers[&3000];
    let file = controller.properties().display().to_string();
    let expected = [
        "refused the quorum: it was formatted for cluster AAAAAAAAAAAAAAAAAAAABw",
        "refused the quorum: it never migrates a cluster",
    ];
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
    let id = client.read(&format!("{CHROOT}/cluster/id"))?;
    let id: Value = serde_json::from_str(&id).map_err(|e| Failure::new(format!("{id}: {e}")))?;
    let id = id["id"].as_str().and_then(|it| it.parse().ok());
    let id = id.ok_or_else(|| Failure::new("ZooKeeper has no cluster id"))?;
    let connect = cluster.connect(CHROOT);
    let flag = ("zookeeper.metadata.migration.enable", "true");
    let listener = ("inter.broker.listener.name", "PLAINTEXT");
    cluster.add_controller(3000, id, &[flag, listener, ("zookeeper.connect", &connect)])?;
    let file = cluster.controllers[&3000].properties().display().to_string();
    let controllers = ["--controllers", &file];
    await_step(&cluster, &controllers, "restart broker(s) 1 with the settings of the migration")?;

    // The same quorum, with what an earlier attempt has left.
    client.copy(CHROOT, "/leftover")?;
    client.write("/leftover/migration", COPIED.as_bytes())?;
    let expected = ["refused /migration: Stop its controllers now"];
    reports(&cluster.check("/leftover", &["--json", "--controllers", &file])?, &expected)?;

    let mut watch = cluster.migrate_zk("watch", CHROOT)?;
    watch.args(controllers).args(["--until", "dualWrite"]);
    let log = cluster.path().join("watch.log");
    let mut watch = Process::spawn("watch", &mut watch, &log)?;
    let printed = || std::fs::read_to_string(&log).unwrap_or_default();
    wait_for("the watch has started", DEADLINE, || {
        let begins = printed().contains("CONTINUE: restart broker(s) 1 with the settings");
        ensure!(begins, "{}", printed());
        Ok(())
    })?;

    let voters = format!("3000@{}", cluster.controllers[&3000].address());
    let broker = cluster.brokers.get_mut(&1).expect("it was added");
    broker.set_property("controller.quorum.voters", &voters)?;
    broker.set_property("controller.listener.names", "CONTROLLER")?;
    let protocols = "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT";
    broker.set_property("listener.security.protocol.map", protocols)?;
    broker.set_property(flag.0, flag.1)?;
    broker.stop(STOP_DEADLINE)?;
    broker.start()?;
    let status = watch.wait_exit(DEADLINE)?;
    let end = "CONTINUE: restart broker(s) 1 in KRaft mode, one after the other\n";
    ensure!(status.success() && printed().ends_with(end), "{status}: {}", printed());
    await_step(&cluster, &[], "restart broker(s) 1 in KRaft mode")?;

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
    let expected = ["refused the quorum: broker(s) 1 still run in ZooKeeper mode"];
    wait_for("the migration has ended", DEADLINE, || {
        reports(&cluster.check(CHROOT, &["--json"])?, &expected)
    })?;
    cluster.discard();
    Ok(())
}

/// Waits until nothing blocks this step.
fn await_step(cluster: &ZooKeeperCluster, args: &[&str], step: &str) -> TestResult<ToolOutput> {
    wait_for(step, DEADLINE, || {
        cluster.check(CHROOT, args)?.ok()?.says(&format!("Next step: {step}"))
    })
}

fn create_topic(cluster: &ZooKeeperCluster, name: &str) -> TestResult<()> {
    let mut admin = Admin::connect(&cluster.brokers[&1].address())?;
    let partitions = Some(2);
    admin.create_topic(NewTopic { name: name.to_owned(), partitions, ..NewTopic::default() })?;
    Ok(())
}

/// Fails unless the command refuses or waits for exactly this: `SEVERITY SUBJECT: A PART OF THE TEXT`.
fn reports(ran: &ToolOutput, expected: &[&str]) -> TestResult<()> {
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

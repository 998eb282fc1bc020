//! `restore` and `recover` start from older metadata. The controllers' files and the brokers' disks are not older.

use crate::support::running::{self, AUTHORIZER, Running};
use crate::support::three::three;
use crate::support::{Answer, DEADLINE, Node, free_ports, http_get, quorate, wait_for};
use quorate_base::{NodeId, Uuid};
use quorate_client::{Connection, LiveImage, LiveOptions, Options};
use quorate_storage::{FileDisk, MetaProperties};
use quorate_testkit::{SimulatedBroker, free_port};
use std::fs;
use std::net::TcpListener;
use std::process::Command;

fn await_ready(running: &Running) {
    wait_for("it is ready", || {
        http_get(running.http, "/readyz", DEADLINE).filter(|it| it.0 == 200)
    });
}

fn backup(running: &Running) -> String {
    let to = running.node.dir().with_file_name("backup").display().to_string();
    says(quorate(&["backup", "-b", &running.address, "--to", &to, "--once"]), 0, "");
    to
}

#[track_caller]
fn says(answer: Answer, exit_code: i32, text: &str) {
    let has_text = answer.out.contains(text) || answer.err.contains(text);
    assert!(answer.exit_code == exit_code && has_text, "not {exit_code} and {text:?}: {answer:?}");
}

#[test]
fn restore_does_not_lock_the_controllers_out() {
    let format = ["--standalone", "--add-scram", "SCRAM-SHA-256=[name=first,password=old]"];
    let old = running::start(Node::dynamic(1), &format, free_port(), &[]);
    await_ready(&old);
    let from = backup(&old);
    let _files = old.stop();

    let ports = free_ports(2);
    let voters = format!("1@127.0.0.1:{},2@127.0.0.1:{}", ports[0], ports[1]);
    let controller = |id, user: &str, more: &str| {
        let node = Node::voter(id, &voters);
        let settings = format!(
            "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\nsasl.enabled.mechanisms=SCRAM-SHA-256\n\
             sasl.mechanism.controller.protocol=SCRAM-SHA-256\nlistener.name.controller.scram-sha-256.sasl.jaas.config=\
             org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{user}\" password=\"new\";\n{more}\n"
        );
        fs::write(node.file(), fs::read_to_string(node.file()).unwrap() + &settings).unwrap();
        node
    };
    let attempt = (quorate_server::driver::clock::wall_ms() / 1000).to_string();
    let restore = |node: &Node, more: &[&str]| {
        let all =
            ["restore", "--from", &from, "-c", &node.file(), "--attempt", &attempt, "--no-probe"];
        quorate(&[&all[..], more].concat())
    };
    let add = ["--add-scram", "SCRAM-SHA-256=[name=second,password=new]"];
    says(restore(&controller(1, "first", ""), &[]), 3, "has another password");
    says(restore(&controller(1, "second", AUTHORIZER), &add), 3, "Add User:second to super.users");
    let nodes = [1, 2].map(|id| controller(id, "second", ""));
    says(restore(&nodes[0], &["--dry-run"]), 0, "has no credential");
    says(restore(&nodes[0], &[]), 3, "--add-scram");
    assert!(!nodes[0].dir().exists());

    let first = restore(&controller(1, "second", ""), &add).out;
    let checksum = ["--checksum", &first.split_once("--checksum ").unwrap().1[..4]];
    let mistyped = ["--add-scram", "SCRAM-SHA-256=[name=second,password=nwe]"];
    says(restore(&nodes[1], &[mistyped, checksum].concat()), 3, "would have different metadata");

    says(
        restore(&nodes[1], &[add, checksum, ["--cluster-id", "other"]].concat()),
        3,
        "would have different metadata",
    );
    let third = controller(
        2,
        "second",
        "controller.quorum.voters=1@127.0.0.1:1,2@127.0.0.1:2,3@127.0.0.1:3",
    );
    says(restore(&third, &[add, checksum].concat()), 3, "would have different metadata");

    let snapshots = nodes.each_ref().map(|node| {
        says(restore(node, &[add, checksum].concat()), 0, "restored into");
        let files = fs::read_dir(node.dir().join("__cluster_metadata-0")).unwrap();
        let mut files = files.map(|it| it.unwrap().path());
        fs::read(files.find(|it| it.extension().is_some_and(|it| it == "checkpoint")).unwrap())
            .unwrap()
    });
    assert_eq!(snapshots[0], snapshots[1]);
    let start = |(node, port)| running::spawn(node, format!("127.0.0.1:{port}"));
    let quorum: Vec<Running> = nodes.into_iter().zip(ports).map(start).collect();
    quorum.iter().for_each(await_ready);
}

/// Broker 11 leads at the end of the log, and falls behind after it. It returns first, then the other one.
#[test]
fn stale_broker_does_not_lead_after_restore_or_recovery() {
    for (is_restore, level) in [(true, "3.9"), (false, "3.9"), (false, "4.3")] {
        let (format, settings) =
            (["--standalone", "--release-version", level], ["broker.session.timeout.ms=600000"]);
        let old = running::start(Node::dynamic(1), &format, free_port(), &settings);
        // A simulated broker supports the features that it finds.
        wait_for("the features are set", || {
            let connection = Connection::connect(&old.address, Options::default()).ok()?;
            connection
                .api_versions()
                .finalized_features
                .iter()
                .any(|it| it.name.as_str() == "metadata.version")
                .then_some(())
        });
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let _brokers = [old.broker(11, port), old.broker(12, port)];
        old.create("t", &[11, 12]);
        old.create("alone", &[11]);
        let (from, address) = (backup(&old), old.address.clone());
        let (node, _) = old.stop();
        let (file, dir) = (node.file(), node.dir().display().to_string());
        let restore = ["restore", "--from", &from, "-c", &file, "--standalone", "--accept-loss"];
        let recover = ["recover", &dir, "--ignore-majority", "--accept-loss", "--execute"];
        let command = if is_restore { &restore[..] } else { &recover[..] };
        let run = |stale| quorate(&[command, &["--stale-brokers", stale]].concat());
        if is_restore {
            fs::remove_dir_all(node.dir()).unwrap();
        }
        says(run("13"), 2, "has no broker 13");
        let done = run("11");
        assert!(is_restore || done.out.contains("[11] leave the in-sync replicas"), "{}", done.out);
        says(done, 0, "seem to be running: 11 at");

        // The sessions of a recovered quorum must end before the brokers can register.
        fs::write(&file, fs::read_to_string(&file).unwrap().replace("=600000", "=2000")).unwrap();
        let new = running::spawn(node, address);
        await_ready(&new);
        let mut brokers = [11, 12].map(|id| {
            let (start, disk) =
                (Uuid::from_u128(2_000 + id as u128), Uuid::from_u128(1_000 + id as u128));
            wait_for("it registers", || {
                SimulatedBroker::register(&new.address, "cluster-A", id, start, disk).ok()
            })
        });
        // Changes of partitions come before the registration, so its offset is above the broker's epoch.
        brokers.iter_mut().for_each(|it| it.metadata_offset = i64::MAX);
        let mut live =
            LiveImage::new(LiveOptions::anonymous(vec![new.address.clone()], Options::default()));
        let leaders = wait_for("the partitions have leaders", || {
            brokers.iter_mut().for_each(|it| drop(it.heartbeat()));
            live.catch_up(DEADLINE).ok()?;
            let topics = &live.image().topics;
            let leader = |name| topics.partition(topics.by_name(name)?.id, 0)?.leader();
            leader("t").zip(leader("alone"))
        });
        assert_eq!(leaders, (NodeId(12), NodeId(11)));
    }
}

/// The server refuses such a directory, and names this command.
#[test]
fn copy_with_edited_node_id_is_replaced() {
    let controllers = three("quorate.audit.min.free.bytes=0");
    let _servers = [controllers[0].start(), controllers[1].start()];
    let last = controllers[2].start();
    controllers.iter().for_each(|it| it.await_ready());
    last.signal("TERM");
    last.end();
    // This is what differs in a copy of node 2's directory, once `meta.properties` is edited.
    let (node, vote) = (&controllers[2].node, controllers[2].node.dir().join("quorate.vote"));
    fs::write(&vote, fs::read_to_string(&vote).unwrap().replace("\"nodeId\":3", "\"nodeId\":2"))
        .unwrap();
    // The other two may be electing a leader.
    let replace = ["quorum", "replace-controller", "-c", &node.file(), "--dry-run"];
    let answer =
        wait_for("it finds the quorum", || Some(quorate(&replace)).filter(|it| it.exit_code == 0));
    says(answer, 0, "is the directory of node 2");
}

#[test]
fn recovery_protects_unclean_topics_from_a_stale_broker() {
    let old =
        running::alone(&["broker.session.timeout.ms=600000\nunclean.leader.election.enable=true"]);
    let _brokers = [old.broker(11, 1), old.broker(12, 1)];
    old.create("t", &[11, 12]);
    old.create("alone", &[12]);
    let (node, _) = old.stop();
    let (file, dir) = (node.file(), node.dir().display().to_string());
    let recover = ["recover", &dir, "--ignore-majority", "--accept-loss", "--execute"];
    quorate(&recover[..4]).assert_out(0, "reassigned after the kept log");
    quorate(&[&recover[..], &["--config", &file, "--stale-brokers", "12"]].concat())
        .assert_out(0, "allow unclean elections");
    let log = quorate_inspect::inspect(&quorate_inspect::InspectOptions::of(node.dir())).log;
    let image = log.image.unwrap().image;
    let alone = image.topics.by_name("alone").and_then(|it| image.topics.partition(it.id, 0));
    assert_eq!(alone.unwrap().leader(), None);
    let fenced = Vec::from_iter(image.cluster.brokers().map(|it| it.fenced));
    assert_eq!(fenced, [true, true]);
}

#[test]
fn recovery_lets_no_stopped_replica_that_lags_lead() {
    let old =
        running::alone(&["broker.session.timeout.ms=600000\nunclean.leader.election.enable=true"]);
    let _brokers = [old.broker(11, 1), old.broker(12, 1)];
    old.create("t", &[11]);
    old.reassign("t", &[11, 12]);
    old.create("in-sync", &[11, 12]);
    let address = old.address.clone();
    let (node, _) = old.stop();
    let (file, dir) = (node.file(), node.dir().display().to_string());
    quorate(&[
        "recover",
        &dir,
        "--ignore-majority",
        "--accept-loss",
        "--execute",
        "--config",
        &file,
    ])
    .assert_out(0, "allow unclean elections");

    fs::write(&file, fs::read_to_string(&file).unwrap().replace("=600000", "=2000")).unwrap();
    let new = running::spawn(node, address);
    await_ready(&new);
    let mut live =
        LiveImage::new(LiveOptions::anonymous(vec![new.address.clone()], Options::default()));
    wait_for("all sessions have ended", || {
        live.catch_up(DEADLINE).ok()?;
        live.image().cluster.brokers().all(|it| it.fenced).then_some(())
    });
    let topics = &live.image().topics;
    for name in ["t", "in-sync"] {
        let partition = topics.partition(topics.by_name(name).unwrap().id, 0).unwrap();
        assert_eq!((partition.leader(), partition.isr()), (None, &[NodeId(11)][..]), "{name}");
    }
}

#[test]
fn recovery_without_a_file_warns_of_unclean_elections() {
    let old = running::alone(&["broker.session.timeout.ms=600000"]);
    let _brokers = [old.broker(11, 1), old.broker(12, 1)];
    old.create("t", &[11, 12]);
    old.set_for_brokers("1", "unclean.leader.election.enable", "true");
    let (node, _) = old.stop();
    let answer = quorate(&["recover", &node.dir().display().to_string(), "--ignore-majority"]);
    answer.assert_out(0, "allow unclean elections");
    answer.assert_out(0, "Add --config to check that");
    let mistyped = quorate(&[
        "recover",
        &node.dir().display().to_string(),
        "--no-probe",
        "--config",
        "absent.properties",
    ]);
    assert!(mistyped.exit_code != 0 && mistyped.err.contains("absent.properties"), "{mistyped:?}");
}

/// Under the wrong quorum, the broker has set `orders` aside, and a client has created that topic again.
#[test]
fn check_broker_puts_strays_back_by_topic_id() {
    let running = running::alone(&[]);
    let _broker = running.broker(11, free_port());
    running.create("orders", &[11]);
    let mut live =
        LiveImage::new(LiveOptions::anonymous(vec![running.address.clone()], Options::default()));
    live.catch_up(DEADLINE).unwrap();
    let topic = live.image().topics.by_name("orders").unwrap().id;
    let disk = live.image().cluster.broker(NodeId(11)).unwrap().directories[0];

    let dir = running.node.dir().with_file_name("the broker");
    let folder = |name: &str, topic: Uuid| {
        fs::create_dir_all(dir.join(name)).unwrap();
        fs::write(
            dir.join(name).join("partition.metadata"),
            format!("version: 0\ntopic_id: {topic}"),
        )
        .unwrap();
    };
    folder("orders-0", Uuid::from_u128(900));
    let own = MetaProperties::load(&FileDisk, &running.node.dir()).unwrap().unwrap();
    let check = |cluster: &str, id: i32| {
        let meta = format!("version=1\nnode.id={id}\ncluster.id={cluster}\ndirectory.id={disk}");
        fs::write(dir.join("meta.properties"), meta).unwrap();
        quorate(&["check-broker", "-b", &running.address, &dir.to_string_lossy()])
    };
    says(
        check(&own.cluster_id, 11),
        1,
        "no folder for 1 partition(s) that it could lead: orders-0",
    );
    says(check(&own.cluster_id, 12), 1, "knows no broker 12");
    says(check(&topic.to_string(), 11), 1, "cluster");

    let second = running::alone(&[]);
    await_ready(&second);
    check(&own.cluster_id, 11);
    let both = format!("{},{}", running.address, second.address);
    says(quorate(&["check-broker", "-b", &both, &dir.to_string_lossy()]), 2, "several quorums");

    folder("orders-0.5f3c-delete", topic);
    says(check(&own.cluster_id, 11), 1, "5f3c-delete, although the quorum has that replica");
    fs::rename(dir.join("orders-0.5f3c-delete"), dir.join("orders-0.5f3c-stray")).unwrap();
    folder("orders-0.77aa-stray", Uuid::from_u128(901));
    let fill = |name: &str| {
        for kind in ["log", "index", "timeindex"] {
            fs::write(dir.join(format!("{name}/{:020}.{kind}", 0)), [0; 48]).unwrap();
        }
    };
    fill("orders-0.5f3c-stray");
    let starts = dir.join("log-start-offset-checkpoint");
    fs::write(&starts, "0\n2\norders 0 800\norders 01 5\n").unwrap();
    let commands = check(&own.cluster_id, 11);
    assert_eq!((commands.exit_code, commands.out.lines().count()), (1, 6), "{commands:?}");
    assert!(commands.out.starts_with("# orders-0 was last written at 20"), "{commands:?}");
    assert!(Command::new("sh").args(["-ec", &commands.out]).status().unwrap().success());
    says(check(&own.cluster_id, 11), 0, "fit the quorum");
    let has = |kind| dir.join(format!("orders-0/{:020}.{kind}", 0)).exists();
    assert_eq!(["log", "index", "timeindex"].map(has), [true, false, false]);
    assert_eq!(fs::read_to_string(&starts).unwrap(), "0\n2\norders 0 0\norders 01 5\n");
    fs::create_dir(dir.join("__cluster_metadata-0")).unwrap();
    says(
        check(&own.cluster_id, 11),
        0,
        "was not compared. If the broker has run with another quorum",
    );

    let other = dir.with_file_name("second disk");
    assert!(Command::new("cp").arg("-a").args([&dir, &other]).status().unwrap().success());
    let meta = fs::read_to_string(dir.join("meta.properties")).unwrap();
    let meta = meta.replace(&disk.to_string(), &Uuid::from_u128(902).to_string());
    fs::write(other.join("meta.properties"), meta).unwrap();
    let line =
        ["check-broker", "-b", &running.address, &other.to_string_lossy(), &dir.to_string_lossy()];
    says(quorate(&line), 1, "orders-0 are folders of one partition");
    says(quorate(&line[..4]), 0, &format!("has also had the directory with the id {disk}"));

    for (name, topic) in [("newer-0", Uuid::from_u128(903)), ("orders-1", topic)] {
        folder(name, topic);
        fill(name);
    }
    says(check(&own.cluster_id, 11), 0, "does not give it 2 folder(s) with records");

    // A partition that is added again has the same topic id.
    folder("orders-0.99bb-stray", topic);
    says(check(&own.cluster_id, 11), 0, "fit the quorum");
    fill("orders-0.99bb-stray");
    says(check(&own.cluster_id, 11), 1, "99bb-stray has records of the same partition");
    // The operator removes the wrong one, as told. Its first offset stays in the file.
    fs::remove_dir_all(dir.join("orders-0")).unwrap();
    fs::write(&starts, "0\n1\norders 0 1500\n").unwrap();
    let commands = check(&own.cluster_id, 11).out;
    assert!(Command::new("sh").args(["-ec", &commands]).status().unwrap().success());
    assert_eq!(fs::read_to_string(&starts).unwrap(), "0\n1\norders 0 0\n");

    let producers = include_bytes!("../../storage/tests/fixtures/producers.snapshot");
    fs::write(dir.join(format!("orders-0/{:020}.snapshot", 4)), producers).unwrap();
    says(check(&own.cluster_id, 11), 1, "has records of producer id 1002");

    fs::write(dir.join("orders-0/leader-epoch-checkpoint"), "0\n1\n63000000 0\n").unwrap();
    says(check(&own.cluster_id, 11), 1, "Raise the epochs first");

    // No permission stops root, but a folder in place of the file does.
    fs::create_dir_all(dir.join("other-0/partition.metadata")).unwrap();
    says(check(&own.cluster_id, 11), 1, "other-0/partition.metadata cannot be read");
}

#[test]
fn check_broker_refuses_a_read_only_disk() {
    let log = crate::full_disk::run_isolated(
        r#"set -eu; cd "$1"; mkdir disk; mount -t tmpfs none disk
        printf 'version=1\nnode.id=11\ncluster.id=c\n' > disk/meta.properties; mount -o remount,bind,ro disk
        "$0" check-broker -b 127.0.0.1:1 --timeout-ms 100 disk || echo "exit code $?" >&2"#,
    );
    assert!(
        log.contains("disk is on a read-only file system") && log.contains("exit code 1"),
        "{log}"
    );
}

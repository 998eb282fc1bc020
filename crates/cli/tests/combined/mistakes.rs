//! Wrong directories, deleted files and disks that hang on a combined node.

use super::*;
use crate::support::running;
use quorate_ops::health::TimedReport;
use quorate_ops::stop_node::enough_can_vote;
use quorate_storage::{Disk, FileDisk};
use std::time::{Duration, Instant};

impl Combined {
    fn shell(&self, script: &str) {
        let status = Command::new("sh").args(["-ec", script]).current_dir(&self.home).status();
        assert!(status.unwrap().success(), "{script}");
    }

    /// Runs the node until `work` is done. The broker then has a copy of the whole log.
    fn run(&self, work: impl FnOnce()) {
        let server = self.start();
        self.await_broker(0);
        wait_for("the controller decides", || decides(&self.address).then_some(()));
        work();
        signal("-TERM", server.0.id());
        assert_eq!(server.exit_code(), Some(0));
        self.shell("rm -rf starts data/__cl*; cp -r data-controller/__cl* data");
    }

    fn create_late_topic(&self) {
        let uuid = Uuid::from_u128(1_001);
        let meta = quorate_storage::MetaProperties::load(&FileDisk, self.path("data").as_ref());
        let disk = meta.unwrap().unwrap().directory_id.unwrap();
        let mut broker = SimulatedBroker::register(&self.address, CLUSTER, 1, uuid, disk).unwrap();
        assert!(!broker.heartbeat().unwrap().is_fenced);
        let topic = NewTopic::assigned("late", vec![vec![1]]);
        Admin::connect(&self.address).unwrap().create_topic(topic).unwrap();
    }

    /// Copies the directory of the running controller. Not the whole folder: it creates and removes temporary files.
    fn take_copy(&self) {
        self.shell(
            "mkdir old; cd data-controller; cp --parents meta.properties quorate.vote \
             __cl*/*.log __cl*/*.checkpoint __cl*/quorum-state ../old",
        );
    }

    /// The broker's log has the topic `late`, and the controller's directory is a copy from before.
    fn with_old_directory() -> Combined {
        let node = Combined::formatted();
        node.run(|| ());
        node.run(|| {
            node.take_copy();
            node.create_late_topic();
        });
        node.shell("rm -r data-controller; mv old data-controller");
        node
    }
}

#[test]
fn broker_with_the_last_copy_waits_for_a_recovery() {
    let node = Combined::with_old_directory();
    node.shell("mkdir more/late-0");
    let server = node.start();
    node.await_text("log", "the broker has created partition late-0");
    drop(server);
    // The same after a format without the broker's disks.
    node.shell("rm -r data-controller; mkdir away; mv data more away");
    says(node.format(&["--standalone"]), 0, "");
    node.shell("rm -r data more; mv away/* .");
    let server = node.start();
    node.await_text("log", "it has another record at offset 0");
    drop(server);
    assert_eq!(node.read("starts"), "");

    node.shell("rm -r data-controller");
    says(node.format(&["--no-initial-controllers", "--ignore-formatted"]), 0, "");
    let [data, own] = ["data", "data-controller"].map(|it| node.path(it));
    says(quorate(&["recover", &data, "--target", &own, "--execute", "--accept-loss"]), 0, "");
    node.run(|| node.shell("grep -rq late data-controller/__cl*"));
}

/// A start script from the time with Kafka formats the broker's new disk, with the broker as the only voter.
#[test]
fn broker_that_would_lead_its_own_quorum_is_not_started() {
    let node = Combined::formatted();
    node.run(|| ());
    node.shell("rm -r data");
    node.configure(&format!("{ONLY_CONTROLLER}\nlog.dirs=~/data"));
    says(node.format(&["--standalone", "--no-probe"]), 0, "");
    node.configure("");
    let _server = node.start();
    node.await_text("log", "names the broker as a voter");
    assert_eq!(node.read("starts"), "");
}

/// The broker was voter 1. It has stopped while it fetched that part of the quorum's log again.
#[test]
fn former_voter_may_continue_to_fetch_the_log() {
    restart_former_voter_on("part", |node| _ = node.await_broker(1));
}

#[test]
fn former_only_voter_does_not_start_on_that_part_of_the_log() {
    restart_former_voter_on("alone", |node| node.await_text("log", "names the broker as a voter"));
}

/// The folder `alone` has the log from before the second voter, and `part` the one from before the removal of the first.
fn restart_former_voter_on(folder: &str, check: impl FnOnce(&Combined)) {
    let (first, node) = (crate::support::running::alone(&[]), Combined::new());
    let copy_log =
        |to| node.shell(&format!("mkdir {to}; cp {}/__cl*/*.log {to}", first.node.dir().display()));
    copy_log("alone");
    let second = crate::quorum::added(&first, 2);
    copy_log("part");
    let meta =
        quorate_storage::MetaProperties::load(&FileDisk, &first.node.dir()).unwrap().unwrap();
    let directory = format!("--directory-id={}", meta.directory_id.unwrap());
    let remove = ["quorum", "-b", &second.address, "remove-controller", "--id=1", &directory];
    wait_for("it is removed", || (quorate(&remove).exit_code == 0).then_some(()));
    wait_for("the other one leads", || decides(&second.address).then_some(()));
    drop(first);
    node.configure(&format!("controller.quorum.bootstrap.servers={}", second.address));
    let format = ["storage", "format", "-t", &meta.cluster_id, "-c", &node.path("node")];
    says(quorate(&[&format[..], &["--no-initial-controllers"]].concat()), 0, "");
    let _server = node.start();
    let broker = node.await_broker(0);
    node.shell(&format!("mv {folder} data/__cluster_metadata-0"));
    signal("-KILL", broker);
    check(&node);
}

#[test]
fn broker_does_not_follow_a_quorum_that_repeats_its_epochs() {
    let node = Combined::formatted();
    node.run(|| ());
    node.run(|| {
        node.take_copy();
        node.create_late_topic();
    });
    (0..2).for_each(|_| node.run(|| ()));
    node.shell("rm -r data-controller; mv old data-controller");
    // Each start is an election, so the quorum reaches the broker's epoch and passes it.
    for proof in ["it has the later epoch", "it has another epoch", "it has another epoch"] {
        node.shell("rm log");
        let _server = node.start();
        node.await_text("log", proof);
    }
    assert_eq!(node.read("starts"), "");
}

#[test]
fn topic_that_was_created_again_shows_the_last_copy() {
    let node = Combined::formatted();
    node.run(|| ());
    node.run(|| {
        node.create_late_topic();
        node.take_copy();
        let mut admin = Admin::connect(&node.address).unwrap();
        admin.delete_topic("late").unwrap();
        admin.create_topic(NewTopic::assigned("late", vec![vec![1]])).unwrap();
    });
    let log = quorate_inspect::inspect(&quorate_inspect::InspectOptions::of(node.path("data"))).log;
    let id = log.image.unwrap().image.topics.by_name("late").unwrap().id;
    node.shell("rm -r data-controller; mv old data-controller; mkdir more/late-0");
    node.shell(&format!("printf 'version: 0\\ntopic_id: {id}' > more/late-0/partition.metadata"));
    let _server = node.start();
    node.await_text("log", "the broker has created partition late-0");
}

#[test]
fn changes_that_may_be_uncommitted_are_kept_and_stop_no_broker() {
    let node = Combined::with_old_directory();
    node.run(|| {
        node.await_text("log", "They are kept in");
        // A broker that keeps failing must not fill its disk with copies, or write one again.
        node.shell("ls -i --full-time data/quorate.broker-log.* > before; touch data/__cl*/*.log");
        signal("-KILL", node.await_broker(0));
        node.await_broker(1);
        node.shell("ls -i --full-time data/quorate.broker-log.* | cmp - before");
    });
    node.shell("grep -q late data/quorate.broker-log.*");
}

/// Each attempt reads both logs, and repeats what it finds there.
#[test]
fn failed_start_of_the_broker_is_repeated_after_a_pause() {
    let node = Combined::with_old_directory();
    node.shell("ln -s absent/file data-controller/quorate.broker.stdin");
    let began = Instant::now();
    let _server = node.start();
    node.await_text("log", "its files cannot be written");
    node.shell("rm data-controller/quorate.broker.stdin");
    node.await_broker(0);
    assert!(began.elapsed() >= Duration::from_secs(15), "{}", node.read("log"));
}

#[test]
fn node_that_waits_for_its_broker_to_stop_is_no_voter_to_count_on() {
    let node = Combined::formatted();
    node.script("hold", "");
    let server = node.start();
    let (broker, id) = (node.await_broker(0), NodeId(10_001));
    let verdict = || {
        let all = reports_at(std::slice::from_ref(&node.address), &Options::default());
        let report = all.into_values().flatten().next().expect("it responds");
        enough_can_vote(&[(id, Ok(TimedReport { report, ..Default::default() }))].into(), &[id], 1)
    };
    assert_eq!(verdict(), Ok(()));
    signal("-TERM", server.0.id());
    node.await_text("terms", &broker.to_string());
    assert!(verdict().is_err_and(|why| why.contains("is stopping")));
}

#[test]
fn controller_starts_while_a_new_disk_of_the_broker_hangs() {
    let node = Combined::formatted();
    node.run(|| ());
    node.shell("mkdir -p spare/__cluster_metadata-0; mkfifo spare/meta.properties");
    node.configure("log.dirs=~/data,~/more,~/spare");
    let _server = node.start();
    wait_for("the controller decides", || decides(&node.address).then_some(()));
    assert_eq!(node.read("starts"), "");
    let last = node.read("data-controller/quorate.broker.properties");
    assert!(!last.contains("spare"), "the next start would skip the check");
}

#[test]
fn missing_command_is_found_before_a_restart_and_costs_no_voter() {
    let node = Combined::formatted();
    node.run(|| {
        node.configure("quorate.broker.command=~/absent");
        let file = node.path("node");
        let answer = quorate(&[
            "quorum",
            "safe-to-stop",
            "10001",
            "--accept-outage",
            "--config",
            &file,
            "-b",
            &node.address,
        ]);
        says(answer, 3, "Set quorate.broker.command");
    });
    let _server = node.start();
    node.await_text("log", "is started again");
    wait_for("the controller decides", || decides(&node.address).then_some(()));
}

#[test]
fn deleted_files_of_the_broker_are_written_again() {
    let node = Combined::formatted();
    let _server = node.start();
    let broker = node.await_broker(0);
    node.shell("rm data-controller/quorate.broker.*");
    signal("-KILL", broker);
    assert!(runs(node.await_broker(1)));
}

#[test]
fn repairs_put_no_metadata_outside_the_volume() {
    let node = Combined::formatted();
    let (file, to) = (node.path("node"), node.path("backup"));
    node.run(|| says(quorate(&["backup", "-b", &node.address, "--to", &to, "--once"]), 0, ""));
    node.configure("log.dirs=/proc");
    let why = "is not on the file system";
    says(quorate(&["restore", "--from", &to, "-c", &file, "--standalone", "--dry-run"]), 0, why);
    says(quorate(&["quorum", "replace-controller", "-c", &file, "--dry-run"]), 2, why);
}

#[test]
fn restore_refuses_the_directory_of_kafkas_combined_node() {
    let node = Combined::formatted();
    let (file, to) = (node.path("node"), node.path("backup"));
    node.run(|| says(quorate(&["backup", "-b", &node.address, "--to", &to, "--once"]), 0, ""));
    node.shell("rm -r data data-controller");
    node.configure(&format!("{ONLY_CONTROLLER}\nlog.dirs=~/data"));
    says(node.format(&["--standalone", "--no-probe"]), 0, "");
    node.configure("");
    let restore = ["restore", "--from", &to, "-c", &file, "--standalone", "--no-probe"];
    says(quorate(&restore), 3, "Kafka ignores the restored directory");
}

#[test]
fn two_logs_of_the_broker_get_no_advice_about_their_order() {
    let node = Combined::formatted();
    node.run(|| ());
    node.shell("cp -r data/__cl* more");
    node.configure("log.dirs=~/more,~/data\nmetadata.log.dir=~/data-controller");
    says(quorate(&["server", &node.path("node")]), 3, "both have a broker's copy");
}

#[test]
fn wait_for_the_brokers_id_names_its_controller() {
    let node = Combined::formatted();
    let wait = ["status", "-b", &node.address, "--wait-for", "1=quorate", "--timeout-ms", "3000"];
    node.run(|| says(quorate(&wait), 1, "wait for 10001"));
}

#[test]
fn comparison_of_the_logs_keeps_the_lock() {
    let node = Combined::formatted();
    node.run(|| ());
    let lock = node.path("data-controller/.lock");
    node.run(|| assert!(quorate_storage::lock_holder(lock.as_ref()).unwrap().is_some()));
}

#[test]
fn broker_follows_a_second_restore() {
    let node = Combined::formatted();
    let (file, to) = (node.path("node"), node.path("backup"));
    node.run(|| says(quorate(&["backup", "-b", &node.address, "--to", &to, "--once"]), 0, ""));
    for seconds_ago in [20, 0] {
        node.shell("rm -r data-controller");
        let attempt = (quorate_server::driver::clock::wall_ms() / 1000 - seconds_ago).to_string();
        says(
            quorate(&[
                "restore",
                "--from",
                &to,
                "-c",
                &file,
                "--standalone",
                "--attempt",
                &attempt,
            ]),
            0,
            "",
        );
        node.run(|| node.create_late_topic());
        node.shell("mkdir -p more/late-0");
    }
}

#[test]
fn restore_names_the_newer_log_of_the_broker_and_keeps_it() {
    let node = Combined::formatted();
    let [backup, file] = ["backup", "node"].map(|it| node.path(it));
    node.run(|| {
        says(quorate(&["backup", "-b", &node.address, "--to", &backup, "--once"]), 0, "");
        node.create_late_topic();
    });
    node.shell("rm -r data-controller");
    let restore = ["restore", "--from", &backup, "-c", &file, "--standalone", "--no-probe"];
    let of_broker = FileDisk.lock(node.path("data/.lock").as_ref()).unwrap();
    says(quorate(&restore), 3, "Stop it first");
    drop(of_broker);
    says(quorate(&restore), 0, "To keep its later changes");
    node.run(|| node.await_text("log", "It is kept in"));
    node.shell("grep -q late data/quorate.broker-log.*");
}

#[test]
fn recovery_names_the_newer_log_of_the_broker() {
    let node = Combined::with_old_directory();
    let [data, own, file] = ["data", "data-controller", "node"].map(|it| node.path(it));
    let line = ["recover", "--ignore-majority", "-c", &file, &own];
    says(quorate(&line), 0, "To keep its later changes");
    let with_both = quorate(&[&line[..], &[&data]].concat());
    assert!(!with_both.out.contains("To keep its later changes"), "{with_both:?}");
    let _of_broker = FileDisk.lock(node.path("data/.lock").as_ref()).unwrap();
    says(quorate(&line), 3, "Stop it first");
}

/// The quorum can lose records while this node runs. Kafka's broker exits then, and would delete them at its next start.
#[test]
fn broker_that_ends_with_the_last_copy_is_not_started_again() {
    let node = Combined::with_old_directory();
    node.shell("mv data/__cl* .");
    let _server = node.start();
    let broker = node.await_broker(0);
    node.shell("mv __cl* data; mkdir more/late-0");
    signal("-KILL", broker);
    node.await_text("log", "the broker has created partition late-0");
    assert_eq!(node.read("starts").lines().count(), 1);
}

#[test]
fn broker_without_its_last_replica_waits_for_the_operator() {
    let node = Combined::formatted();
    node.configure("broker.session.timeout.ms=600000");
    node.run(|| {
        // No directory of the node has this id.
        let brokers = [2, 1].map(|id| node.register_broker(id));
        let topic = NewTopic::assigned("orders", vec![vec![1, 2]]);
        Admin::connect(&node.address).unwrap().create_topic(topic).unwrap();
        for mut broker in brokers {
            assert!(broker.want_fence().unwrap().is_fenced);
        }
    });
    let _server = node.start();
    node.await_text("log", "elect other replicas for these 1 partition(s)");
    node.await_text("data-controller/quorate.elections.json", "orders");
    assert_eq!(node.read("starts"), "");
    let names_wait = || quorate(&["status", "-b", &node.address]).out.contains("not started yet");
    assert!(names_wait());
    node.shell("cd data-controller; cp quorate.lost-partitions quorate.accept-loss");
    node.await_broker(0);
    node.await_text("log", "started the broker as process");
    assert!(!names_wait());
}

#[test]
fn disk_of_another_broker_is_named() {
    let node = Combined::formatted();
    node.shell("sed -i s/node.id=1/node.id=2/ more/meta.properties");
    let _server = node.start();
    node.await_text("log", "more belongs to node 2");
    assert_eq!(node.read("starts"), "");
}

#[test]
fn broker_log_without_its_snapshot_does_not_stop_the_controller() {
    let node = Combined::formatted();
    node.run(|| ());
    // Only the later segments of a log are left.
    let batch =
        quorate_protocol::batch::encode_data_batch(50, 1, 1000, &[bytes::Bytes::from_static(b"x")]);
    node.shell("rm -r data-controller data/__cl*/*");
    fs::write(node.path(&format!("data/__cluster_metadata-0/{:020}.log", 50)), batch).unwrap();
    says(node.format(&["--no-initial-controllers", "--ignore-formatted"]), 0, "");
}

/// In a controlled shutdown, it would find the right quorum, and lead its partitions with empty logs.
#[test]
fn broker_is_killed_when_its_controller_gives_way() {
    let (first, node) = (running::alone(&[]), Combined::new());
    let second = crate::quorum::added(&first, 2);
    let servers = format!(
        "node.id=11\ncontroller.quorum.bootstrap.servers=ADDRESS,{},{}",
        first.address, second.address
    );
    node.configure(&format!("{servers}\ncontroller.quorum.auto.join.enable=true"));
    let format = |how| {
        let line = ["storage", "format", "-t", "cluster-A", "-c", &node.path("node"), how];
        says(quorate(&line), 0, "");
    };
    format("--no-initial-controllers");
    let server = node.start();
    let voters =
        || Some(Admin::connect(&first.address).ok()?.describe_quorum().ok()?.current_voters.len());
    wait_for("it votes", || voters().filter(|it| *it == 3));
    wait_for("that is committed", || decides(&first.address).then_some(()));
    let earlier = node.await_broker(0);
    drop(server);
    await_end(earlier);
    let stopped = [first, second].map(|it| (it.address.clone(), it.stop().0));
    node.shell("rm -r data more data-controller starts; touch hold");
    node.configure(&servers);
    format("--standalone");
    let server = node.start();
    let broker = node.await_broker(0);
    let _others = stopped.map(|(address, it)| running::spawn(it, address));
    assert_eq!(server.exit_code(), Some(3));
    assert!(!runs(broker), "{}", node.read("log"));
}

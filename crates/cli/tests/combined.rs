//! Combined nodes, with a script as the broker.

mod mistakes;

use crate::support::{Answer, Process, decides, free_ports, quorate, wait_for};
use quorate_base::{NodeId, Uuid};
use quorate_client::{Admin, NewTopic, Options};
use quorate_controller::is_replaced;
use quorate_protocol::records::RegisterBrokerRecord;
use quorate_server::survey::questions::reports_at;
use quorate_storage::{Disk, FileDisk, read_properties};
use quorate_testkit::SimulatedBroker;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::{Command, Stdio};
use tempfile::TempDir;

const CLUSTER: &str = "MvDxzVmcRsaTz33bUuRU6A";

/// Records its starts and signals. After SIGTERM it stays while the file `hold` exists. It ends with the test's folder.
const BROKER: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
grep -qx process.roles=broker "$1" || exit 9
trap 'echo $$ >> terms; stops=yes' TERM
echo $$ >> starts
while [ -e broker.sh ] && { [ -z "$stops" ] || [ -e hold ]; }; do sleep 0.1; done
"#;

struct Combined {
    home: TempDir,
    address: String,
}

impl Combined {
    fn new() -> Combined {
        let address = format!("127.0.0.1:{}", free_ports(1)[0]);
        let node = Combined { home: tempfile::tempdir().unwrap(), address };
        node.script("broker.sh", BROKER);
        node.configure("");
        node
    }

    fn formatted() -> Combined {
        let node = Combined::new();
        says(node.format(&["--standalone"]), 0, "broker 1 and controller 10001");
        node
    }

    fn path(&self, name: &str) -> String {
        self.home.path().join(name).display().to_string()
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    fn script(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
        fs::set_permissions(self.path(name), Permissions::from_mode(0o755)).unwrap();
    }

    fn configure(&self, more: &str) {
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://127.0.0.1:1,CONTROLLER://ADDRESS\n\
             controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=ADDRESS\nlog.dirs=~/data,~/more\n\
             quorate.broker.command=~/broker.sh\n{more}\n"
        );
        let text = text.replace("ADDRESS", &self.address).replace("~/", &self.path(""));
        fs::write(self.path("node"), text).unwrap();
    }

    fn format(&self, flags: &[&str]) -> Answer {
        quorate(&[&["storage", "format", "-t", CLUSTER, "-c", &self.path("node")], flags].concat())
    }

    fn start(&self) -> Process {
        self.start_with(Command::new(env!("CARGO_BIN_EXE_quorate")))
    }

    fn start_with(&self, mut command: Command) -> Process {
        command.args(["server", &self.path("node")]).env_remove("RUST_LOG").stdout(Stdio::null());
        Process(command.stderr(File::create(self.path("log")).unwrap()).spawn().unwrap())
    }

    /// The process id of the broker with this number, from 0.
    fn await_broker(&self, number: usize) -> u32 {
        wait_for("a broker starts", || self.read("starts").lines().nth(number)?.parse().ok())
    }

    /// An unfenced broker with a directory of its own.
    fn register_broker(&self, id: i32) -> SimulatedBroker {
        let uuid = Uuid::from_u128(1_000 + id as u128);
        let mut broker = SimulatedBroker::register(&self.address, CLUSTER, id, uuid, uuid).unwrap();
        assert!(!broker.heartbeat().unwrap().is_fenced);
        broker
    }

    fn await_text(&self, name: &str, text: &str) {
        wait_for(&format!("{name} has {text}"), || self.read(name).contains(text).then_some(()));
    }

    fn all_refuse(&self, exit_code: i32, hint: &str) {
        let count = || fs::read_dir(self.home.path()).unwrap().count();
        let before = count();
        says(self.format(&["--standalone", "--ignore-formatted"]), exit_code, hint);
        for command in ["split-config", "server"] {
            says(quorate(&[command, &self.path("node")]), exit_code, hint);
        }
        assert_eq!(count(), before, "something was written");
    }
}

#[track_caller]
fn says(answer: Answer, exit_code: i32, hint: &str) {
    let has_hint = answer.out.contains(hint) || answer.err.contains(hint);
    assert!(answer.exit_code == exit_code && has_hint, "{hint}: {answer:?}");
}

fn signal(name: &str, process: u32) {
    assert!(Command::new("kill").args([name, &process.to_string()]).status().unwrap().success());
}

fn runs(process: u32) -> bool {
    // An ended process has no open files, even if nobody has waited for it.
    fs::read_link(format!("/proc/{process}/fd/0")).is_ok()
}

fn await_end(process: u32) {
    wait_for("a process ends", || (!runs(process)).then_some(()));
}

const ONLY_CONTROLLER: &str = "process.roles=controller\nlisteners=CONTROLLER://ADDRESS";

#[test]
fn broker_is_restarted_and_stops_first() {
    let node = Combined::formatted();
    let server = node.start();
    signal("-KILL", node.await_broker(0));
    signal("-KILL", node.await_broker(1));
    node.await_text("log", "is started again in 2 s");
    let broker = node.await_broker(2);
    node.script("hold", "");
    signal("-TERM", server.0.id());
    node.await_text("terms", &broker.to_string());
    wait_for("the controller still decides", || decides(&node.address).then_some(()));
    fs::remove_file(node.path("hold")).unwrap();
    assert_eq!(server.exit_code(), Some(0));
    assert!(!runs(broker) && node.read("starts").lines().count() == 3);
}

#[test]
fn killed_controller_leaves_no_broker() {
    let node = Combined::formatted();
    let server = node.start();
    let broker = node.await_broker(0);
    drop(server);
    await_end(broker);
    assert!(!node.read("terms").is_empty(), "it could shut down cleanly");
}

#[test]
fn hanging_broker_never_runs_twice() {
    let node = Combined::formatted();
    // Without `exec`, the broker is not the controller's child.
    node.script("wrapper.sh", &format!("#!/bin/sh\n{} \"$1\"\nexit 1\n", node.path("broker.sh")));
    node.configure("quorate.broker.stop.timeout.ms=500\nquorate.broker.command=~/wrapper.sh");
    node.script("hold", "");
    let server = node.start();
    let first = node.await_broker(0);
    drop(server);
    let server = node.start();
    let second = node.await_broker(1);
    assert!(!runs(first));
    signal("-TERM", server.0.id());
    assert_eq!(server.exit_code(), Some(0));
    assert!(!runs(second));
}

#[test]
fn only_a_second_signal_kills_the_broker() {
    let node = Combined::formatted();
    node.script("hold", "");
    let server = node.start();
    let broker = node.await_broker(0);
    says(quorate(&["server", &node.path("node")]), 3, "lock");
    assert_eq!(node.read("terms"), "", "a second server leaves the broker alone");
    signal("-TERM", server.0.id());
    node.await_text("terms", &broker.to_string());
    signal("-TERM", server.0.id());
    await_end(server.0.id());
    await_end(broker);
}

#[test]
fn closed_terminal_does_not_kill_a_broker_that_stops() {
    let node = Combined::formatted();
    node.script("hold", "");
    // The tests themselves may run under nohup.
    let mut command = Command::new("env");
    command.args(["--default-signal=HUP", env!("CARGO_BIN_EXE_quorate")]);
    let server = node.start_with(command);
    let broker = node.await_broker(0);
    signal("-HUP", server.0.id());
    node.await_text("terms", &broker.to_string());
    signal("-HUP", server.0.id());
    node.await_text("log", "ignoring SIGHUP");
    signal("-TERM", server.0.id());
    node.await_text("log", "ignoring this stop signal");
    fs::remove_file(node.path("hold")).unwrap();
    assert_eq!(server.exit_code(), Some(0));
}

#[test]
fn brokers_disk_of_another_cluster_is_named() {
    const OTHER: &str = "MkU3OEVBNTcwNTJENDM2Qg";
    let node = Combined::formatted();
    let foreign = node.read("data/meta.properties").replace(CLUSTER, OTHER);
    fs::write(node.path("data/meta.properties"), foreign).unwrap();
    let _server = node.start();
    node.await_text("log", &format!("data belongs to cluster {OTHER}, but"));
    assert_eq!(node.read("starts"), "");
}

#[test]
fn broker_is_restarted_after_the_program_was_removed() {
    let node = Combined::formatted();
    let program = node.path("old-release");
    // With a file that this process has open for writing, the start could fail.
    let copied = Command::new("cp").args([env!("CARGO_BIN_EXE_quorate"), &program]).status();
    assert!(copied.unwrap().success());
    let _server = node.start_with(Command::new(&program));
    let first = node.await_broker(0);
    fs::remove_file(program).unwrap();
    signal("-KILL", first);
    assert_ne!(node.await_broker(1), first);
}

#[test]
fn controller_runs_without_the_brokers_directory() {
    let node = Combined::formatted();
    fs::remove_file(node.path("data/meta.properties")).unwrap();
    let lock = FileDisk.lock(node.path("data/.lock").as_ref()).unwrap();
    let _server = node.start();
    node.await_text("log", "stop and disable it");
    drop(lock);
    node.await_text("log", "is not formatted");
    wait_for("the controller decides", || decides(&node.address).then_some(()));
    says(node.format(&["--no-initial-controllers", "--ignore-formatted"]), 0, "Formatting data");
    node.await_broker(0);
}

#[test]
fn both_commands_write_the_same_private_file() {
    let node = Combined::formatted();
    node.configure(
        "advertised.listeners=controller://ADDRESS\ncontroller.quorum.auto.join.enable=true\n\
         odd\\ k\\=y=\\ a\\\\b\\n#=\\u00fc\\ud83d\\ude00",
    );
    let _server = node.start();
    node.await_broker(0);
    // The broker's copy of the metadata log.
    fs::create_dir(node.path("data/__cluster_metadata-0")).unwrap();
    says(quorate(&["split-config", &node.path("node")]), 0, "controller 10001");
    says(quorate(&["split-config", &node.path("node")]), 2, "--force");
    says(quorate(&["storage", "info", "-c", &node.path("node")]), 0, "node.id=1,");
    let names =
        ["controller.properties", "broker.properties", "data-controller/quorate.broker.properties"];
    let [controller, broker, supervised] = names.map(|name| {
        assert_eq!(fs::metadata(node.path(name)).unwrap().permissions().mode() & 0o077, 0);
        read_properties(node.path(name).as_ref()).unwrap()
    });
    assert_eq!(broker.text(), supervised.text());
    assert_eq!(controller.get("log.dirs").unwrap().value, node.path("data-controller"));
    assert_eq!(broker.get("listeners").unwrap().value, "PLAINTEXT://127.0.0.1:1");
    assert_eq!(broker.get("odd k=y").unwrap().value, " a\\b\n#=ü😀");
    for key in
        ["advertised.listeners", "controller.quorum.auto.join.enable", "quorate.broker.command"]
    {
        assert_eq!(broker.get(key), None);
    }
}

#[test]
fn unsafe_files_are_refused() {
    let node = Combined::new();
    fs::create_dir(node.path("data")).unwrap();
    symlink(node.path("data"), node.path("link")).unwrap();
    for (line, hint) in [
        ("controller.quorum.voters=1@ADDRESS", "needs a dynamic quorum"),
        ("metadata.log.dir=~/more", "neither in log.dirs"),
        ("metadata.log.dir=~/link/inside", "neither in log.dirs"),
        ("log.dirs=/", "neither in log.dirs"),
        ("log.dirs=/proc", "is not on the file system"),
        ("log.dirs=,", "at least one directory"),
        ("listeners=CONTROLLER://ADDRESS", "one for the broker"),
        ("listeners=CONTROLLER://ADDRESS,PLAINTEXT://ADDRESS", "cannot both have port"),
        ("node.id=2147483647", "a smaller id"),
    ] {
        node.configure(line);
        node.all_refuse(2, hint);
    }
    node.configure("quorate.broker.command=~/absent");
    says(quorate(&["server", &node.path("node")]), 2, "Set quorate.broker.command");
    says(node.format(&["--initial-controllers", &format!("1@a:1:{CLUSTER}")]), 2, "10001@ for 1@");
}

#[test]
fn directories_of_kafkas_combined_node_are_refused() {
    for place in ["", "metadata.log.dir=~/metadata"] {
        let node = Combined::new();
        node.configure(&format!("{ONLY_CONTROLLER}\n{place}"));
        says(node.format(&["--standalone"]), 0, "");
        node.configure(place);
        node.all_refuse(3, "From Kafka's combined nodes");
    }
}

#[test]
fn static_quorum_is_refused_on_disk() {
    let node = Combined::new();
    node.configure(&format!("{ONLY_CONTROLLER}\ncontroller.quorum.voters=1@ADDRESS"));
    says(node.format(&[]), 0, "");
    let server = node.start();
    wait_for("it has a log", || decides(&node.address).then_some(()));
    drop(server);
    node.configure("");
    node.all_refuse(3, "kraft.version 0");
}

#[test]
fn broker_is_kept_from_an_unsafe_quorum() {
    for (voters, flags, hint) in [
        ("controller.quorum.voters=1@ADDRESS", &[][..], "kraft.version is 0"),
        ("", &["--standalone"][..], "a voter with the broker's id 1"),
    ] {
        let other = Combined::new();
        other.configure(&format!("{ONLY_CONTROLLER}\n{voters}"));
        says(other.format(flags), 0, "");
        let node = Combined::new();
        node.configure(&format!("controller.quorum.bootstrap.servers={}", other.address));
        says(node.format(&["--no-initial-controllers"]), 0, "");
        let _servers = [other.start(), node.start()];
        node.await_text("log", hint);
        assert_eq!(node.read("starts"), "");
    }
}

#[test]
fn replaced_controller_is_only_a_broker() {
    let mut image = quorate_metadata::Image::empty();
    assert!(!is_replaced(&image, &[NodeId(10_001)], NodeId(1)), "no broker has its id");
    image.apply(&RegisterBrokerRecord { broker_id: 1, ..Default::default() }.into()).unwrap();
    for (voters, expected) in [([2, 10_001], true), ([1, 10_001], false), ([2, 10_003], false)] {
        assert_eq!(is_replaced(&image, &voters.map(NodeId), NodeId(1)), expected, "{voters:?}");
    }
}

#[test]
fn lost_controller_directory_begins_no_new_quorum() {
    let node = Combined::formatted();
    fs::create_dir(node.path("data/__cluster_metadata-0")).unwrap();
    let again = || node.format(&["--standalone", "--ignore-formatted"]);
    says(again(), 0, "already formatted");
    fs::remove_dir_all(node.path("data-controller")).unwrap();
    says(again(), 3, "replace-controller");
    // The first disk is gone altogether, and only the second one has partitions.
    fs::remove_dir_all(node.path("data")).unwrap();
    fs::create_dir(node.path("more/orders-0")).unwrap();
    says(again(), 3, "replace-controller");
}

#[test]
fn fsck_checks_each_half_by_itself() {
    let node = Combined::formatted();
    let [data, more, own] = ["data", "more", "data-controller"].map(|it| node.path(it));
    says(quorate(&["fsck", &data, &more, &own]), 0, "node 10001");
    says(quorate(&["fsck", &data, &more, &own, "--node-id", "10001"]), 0, "node 10001");
}

#[test]
fn recovery_leaves_the_broker_alone() {
    let node = Combined::formatted();
    let running = node.start();
    let broker = node.await_broker(0);
    drop(running);
    await_end(broker);
    let [data, own] = ["data", "data-controller"].map(|it| node.path(it));
    // The broker has a copy of the log, and the controller's directory is lost.
    fs::rename(format!("{own}/__cluster_metadata-0"), format!("{data}/__cluster_metadata-0"))
        .unwrap();
    fs::remove_dir_all(&own).unwrap();
    let recover = |more: &[&str]| quorate(&[&["recover", "--no-probe", &data], more].concat());
    says(
        recover(&["--target", &data, "--set-endpoint", "1=127.0.0.1:1"]),
        3,
        "next to controller 10001",
    );
    says(node.format(&["--no-initial-controllers", "--ignore-formatted"]), 0, "");
    says(
        recover(&[&own, "--target", &own, "--execute", "--accept-loss"]),
        0,
        "start only the controllers",
    );
}

#[test]
fn safe_to_stop_considers_the_broker() {
    let node = Combined::formatted();
    node.configure("broker.session.timeout.ms=600000\nmin.insync.replicas=2");
    let _server = node.start();
    node.await_broker(0);
    wait_for("the controller decides", || decides(&node.address).then_some(()));
    let ask = |id| quorate(&["quorum", "safe-to-stop", id, "--accept-outage", "-b", &node.address]);
    says(ask("1"), 3, "controller 10001 are a combined node");
    let mut brokers = [1, 2].map(|id| node.register_broker(id));
    says(ask("10001"), 3, "broker 2 has just ended, started, or stopped fetching");
    brokers[1].keep_fetching(1).unwrap();
    says(ask("10001"), 0, "all partitions keep working");
    let decommission = |id| quorate(&["what-if", "--decommission", id, "-b", &node.address]);
    says(decommission("1"), 1, "the voters [10001] leave with them");
    says(decommission("2"), 0, "0 unclean election(s)");
    let topic = NewTopic::assigned("orders", vec![vec![1, 2]]);
    Admin::connect(&node.address).unwrap().create_topic(topic).unwrap();
    says(ask("10001"), 0, "1 partition(s) would stop working, such as orders-0 (accepted");
    let what_if = |question, id| quorate(&["what-if", question, id, "-b", &node.address]);
    says(what_if("--stop", "1"), 1, "THE QUORUM LOSES ITS MAJORITY");
    says(what_if("--stop", "10001"), 1, "as brokers: [1]");
    says(what_if("--stop-controller", "10001"), 1, "as brokers: [1]");
    let json = quorate(&["what-if", "--stop-controller", "10001", "--json", "-b", &node.address]);
    says(json, 1, "\"controller\": 10001");
    says(
        quorate(&["what-if", "--stop", "1", "-b", &node.address]),
        1,
        "1 partition(s) below min.insync.replicas",
    );
    brokers[1].want_fence().unwrap();
    says(ask("10001"), 3, "Wait until their other replicas are in sync");
}

/// The metadata shows a crashed broker as working until its session ends.
#[test]
fn controller_reports_that_its_broker_has_crashed() {
    let node = Combined::formatted();
    node.configure("broker.session.timeout.ms=3000\nbroker.heartbeat.interval.ms=500");
    let _server = node.start();
    let broker = node.await_broker(0);
    let reports = |is_unsettled| {
        let all = reports_at(std::slice::from_ref(&node.address), &Options::default());
        all.into_values().flatten().find(|it| it.is_own_broker_unsettled == is_unsettled)
    };
    wait_for("the broker has run for a whole session", || reports(false));
    signal("-KILL", broker);
    wait_for("the controller reports the crash", || reports(true));
    wait_for("the next broker has run for a whole session", || reports(false));
    assert_eq!(node.read("starts").lines().count(), 2);
}

#[test]
fn hanging_disk_of_the_broker_does_not_prevent_a_stop() {
    let node = Combined::formatted();
    node.configure("quorate.broker.stop.timeout.ms=1");
    let first = node.start();
    let broker = node.await_broker(0);
    drop(first);
    await_end(broker);
    let _ = fs::remove_file(node.path("data/.lock"));
    assert!(Command::new("mkfifo").arg(node.path("data/.lock")).status().unwrap().success());
    let server = node.start();
    wait_for("the controller decides", || decides(&node.address).then_some(()));
    signal("-TERM", server.0.id());
    assert_eq!(server.exit_code(), Some(0));
    assert!(node.read("log").contains("A disk in log.dirs may hang"), "{}", node.read("log"));
}

#[test]
fn later_mistakes_with_directories_are_refused() {
    let node = Combined::formatted();
    let server = node.start();
    node.await_broker(0);
    drop(server);
    symlink(node.path("data-controller"), node.path("link")).unwrap();
    for (change, exit_code, hint) in [
        ("log.dirs=~/data,~/link", 2, "neither in log.dirs"),
        (ONLY_CONTROLLER, 3, "quorate split-config"),
    ] {
        node.configure(change);
        let refused = node.start().exit_code();
        assert!(
            refused == Some(exit_code) && node.read("log").contains(hint),
            "{}",
            node.read("log")
        );
    }
}

#[test]
fn split_leaves_java_classes_to_the_broker() {
    let node = Combined::formatted();
    let split = || quorate(&["split-config", "--force", &node.path("node")]);
    node.configure("client.quota.callback.class=a.B\nconfig.providers=file");
    says(split(), 0, "Only the broker has these settings");
    assert!(
        node.read("broker.properties").contains("a.B")
            && !node.read("controller.properties").contains("a.B")
    );
    node.configure("config.providers=file\nssl.key.password=${file:x}");
    says(split(), 0, "write the values of ssl.key.password");
    says(quorate(&["server", &node.path("controller.properties")]), 2, "config.providers");
}

#[test]
fn safe_to_stop_needs_all_directories_of_the_next_start() {
    let node = Combined::formatted();
    let _server = node.start();
    node.await_broker(0);
    for (dir, id) in [("copy", "node.id=1"), ("other", "node.id=5")] {
        fs::create_dir(node.path(dir)).unwrap();
        fs::write(
            node.path(dir) + "/meta.properties",
            node.read("more/meta.properties").replace("node.id=1", id),
        )
        .unwrap();
    }
    for (dirs, why) in [
        ("~/more,~/data", "more-controller is not formatted"),
        ("~/data,~/more,~/new", "new is not formatted"),
        ("~/data,~/more,~/copy", "is a copy"),
        ("~/data,~/other", "belongs to node 5"),
    ] {
        node.configure(&format!("log.dirs={dirs}"));
        let line =
            ["quorum", "safe-to-stop", "10001", "-b", &node.address, "-c", &node.path("node")];
        says(quorate(&line), 3, why);
    }
}

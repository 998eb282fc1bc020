//! `quorate backup` with several quorums, and with a quorum that has lost records.

use crate::support;
use crate::support::{Answer, Node, Server, quorate, wait_for};
use quorate_client::{LiveLog, LiveOptions, Quorum};
use quorate_shadow::{HistoryRetention, Mirror, Shadow};
use quorate_storage::{FileDisk, METADATA_DIR, Snapshots};
use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

/// A controller that is a quorum of its own. All of them have the same cluster id.
fn lone_quorum(id: i32) -> (Node, Server) {
    let node = Node::standalone(id);
    let server = node.start();
    (node, server)
}

fn committed(server: &Server) -> Option<i64> {
    let options = LiveOptions::client();
    let quorum = Quorum::new(vec![server.address()], options, support::DEADLINE);
    Some(quorum.describe().ok()?.quorum.high_watermark)
}

fn backup(bootstrap: &str, to: &Path) -> Answer {
    let to = to.display().to_string();
    quorate(&["backup", "--bootstrap", bootstrap, "--to", &to, "--once"])
}

fn size(backup: &Path) -> u64 {
    let log = backup.join("__cluster_metadata-0/00000000000000000000.log");
    fs::metadata(log).expect("the backup has a log").len()
}

#[test]
fn backup_is_not_continued_from_another_log() {
    let (node, first) = lone_quorum(1);
    let (_other_node, other) = lone_quorum(3);
    let to = node.dir().with_file_name("backup");
    let answer = backup(&first.address(), &to);
    assert_eq!(answer.exit_code, 0, "{answer:?}");
    let before = size(&to);

    // The other log also has records in epoch 1 after the end of the backup.
    let end = committed(&first).expect("it leads");
    wait_for("the other log is longer", || committed(&other).filter(|it| *it > end));
    let answer = backup(&other.address(), &to);
    assert_eq!(answer.exit_code, 3, "{answer:?}");
    for part in
        [&format!("controller 3 at {}", other.address()), "Keep this copy", "empty directory"]
    {
        assert!(answer.err.contains(part), "no {part:?} in {answer:?}");
    }
    assert_eq!(size(&to), before);

    // Its own quorum is chosen, whoever responds first.
    let both = format!("{},{}", other.address(), first.address());
    let answer = backup(&both, &to);
    answer.assert_err(0, "--bootstrap names controllers of 2 quorums");
    let answer = quorate(&["quorum", "status", "--bootstrap", &both]);
    assert!(answer.err.contains("there are 2 quorums with this cluster id"), "{answer:?}");
    assert!(size(&to) > before);
    let answer = backup(&both, &node.dir().with_file_name("new"));
    answer.assert_err(3, "Nothing was copied");
}

/// The first attempt restored the wrong state, and brokers have seen it.
#[test]
fn later_restore_has_higher_epoch_and_belongs_to_the_service() {
    const USER: u32 = 4321;
    let (node, first) = lone_quorum(1);
    let to = node.dir().with_file_name("backup");
    let answer = backup(&first.address(), &to);
    assert_eq!(answer.exit_code, 0, "{answer:?}");
    drop(first);
    let from = to.display().to_string();
    let mut epochs = Vec::new();
    let now = quorate_server::driver::clock::wall_ms() / 1000;
    let (old, unused) = ((now - 600).to_string(), Node::dynamic(1));
    let options = ["--config", &unused.file(), "--attempt", &old, "--standalone", "--no-probe"];
    let restore =
        |more: &[&str]| quorate(&[&["restore", "--from", &from][..], &options, more].concat());
    restore(&[]).assert_err(3, "with a new attempt");
    restore(&["--checksum", "0"]).assert_err(3, "this restore has the checksum");
    for attempt in &[now - 1, now].map(|it| it.to_string()) {
        let new = Node::dynamic(1);
        fs::create_dir(new.dir()).expect("a directory");
        // Only root may give it away.
        let is_root = chown(new.dir(), Some(USER), Some(USER)).is_ok();
        let file = new.file();
        let options = ["--config", &file, "--attempt", attempt, "--standalone", "--no-probe"];
        let answer = quorate(&[&["restore", "--from", &from][..], &options].concat());
        assert_eq!(answer.exit_code, 0, "{answer:?}");
        answer.assert_out(0, "Do not restore another controller");
        let metadata = new.dir().join("__cluster_metadata-0");
        let owner = fs::metadata(&metadata).expect("it was restored").uid();
        assert!(!is_root || owner == USER, "the service cannot open {}", metadata.display());
        let state = fs::read_to_string(metadata.join("quorum-state")).expect("it was restored");
        let state: serde_json::Value = serde_json::from_str(&state).expect("JSON");
        epochs.push(state["leaderEpoch"].as_i64().expect("a number"));
        // It starts, and leads.
        let server = new.start();
        wait_for("a committed record", || committed(&server));
    }
    assert!(epochs[0] > 1_000_000 && epochs[1] > epochs[0], "{epochs:?}");
}

#[test]
fn backup_without_a_leader_says_so_and_fails() {
    let (node, server) = lone_quorum(1);
    let (to, address) = (node.dir().with_file_name("backup"), server.await_active());
    let mut command = support::binary();
    command.args(["backup", "--bootstrap", &address, "--to"]).arg(&to).stderr(Stdio::piped());
    let mut process = support::Process(command.spawn().expect("the binary runs"));
    wait_for("it has copied something", || fs::metadata(to.join("quorate.committed")).ok());
    drop(server);
    let mut log = BufReader::new(process.0.stderr.take().expect("a pipe"));
    let mut line = String::new();
    log.read_line(&mut line).expect("a line");
    assert!(line.starts_with("WARNING: nothing has been copied for"), "{line}");
    let sent = Command::new("kill").arg(process.0.id().to_string()).status();
    assert!(sent.expect("kill runs").success());
    assert_eq!(process.exit_code(), Some(1));
}

#[test]
fn running_backup_writes_its_deleted_manifest_again() {
    let (node, server) = lone_quorum(1);
    let (to, address) = (node.dir().with_file_name("backup"), server.await_active());
    let mut command = support::binary();
    command.args(["backup", "--bootstrap", &address, "--to"]).arg(&to);
    let _process = support::Process(command.spawn().expect("the binary runs"));
    wait_for("it has copied something", || fs::metadata(to.join("quorate.committed")).ok());
    let manifest = to.join("mirror.json");
    let before = fs::read(&manifest).expect("a manifest");
    fs::remove_file(&manifest).expect("deleted");
    assert_eq!(wait_for("it is back", || fs::read(&manifest).ok()), before);
}

#[test]
fn backup_that_lost_its_end_stays_incomplete_until_it_has_fetched_it() {
    let (node, server) = lone_quorum(1);
    let (to, address) = (node.dir().with_file_name("backup"), server.await_active());
    backup(&address, &to).assert_out(0, "everything committed");
    let segment = to.join("__cluster_metadata-0/00000000000000000000.log");
    let file = fs::OpenOptions::new().write(true).open(segment).expect("a segment");
    file.set_len(file.metadata().expect("a file").len() - 1).expect("cut");
    let name = to.display().to_string();
    let restore = || quorate(&["restore", "--from", &name, "--dry-run"]);
    let line = [
        "backup",
        "-b",
        "127.0.0.1:1",
        "--cluster-id",
        "cluster-A",
        "--duration",
        "1s",
        "--to",
        &name,
    ];
    quorate(&line).assert_err(1, "may lack later changes");
    restore().assert_err(3, "is incomplete");
    backup(&address, &to).assert_out(0, "everything committed");
    restore().assert_out(0, "nothing was written");
}

#[test]
fn restore_says_that_a_static_file_lowers_kraft_version() {
    let (node, server) = lone_quorum(1);
    let to = node.dir().with_file_name("backup");
    backup(&server.await_active(), &to).assert_out(0, "everything committed");
    let (from, new) = (to.display().to_string(), Node::voter(1, "1@127.0.0.1:1"));
    quorate(&["restore", "--from", &from, "-c", &new.file(), "--no-probe"])
        .assert_out(0, "kraft.version goes from 1 to 0");
}

#[test]
fn restore_refuses_a_quorum_without_this_node_or_a_cluster_id() {
    let (node, server) = lone_quorum(1);
    let to = node.dir().with_file_name("backup");
    backup(&server.await_active(), &to).assert_out(0, "everything committed");
    let (from, new) = (to.display().to_string(), Node::dynamic(1));
    let restore = |more: &[&str]| {
        quorate(&[&["restore", "--from", &from, "-c", &new.file(), "--no-probe"], more].concat())
    };
    let two = "1@127.0.0.1:1:MvDxzVmcRsaTz33bUuRU6A,2@127.0.0.1:2:JEXY6aqzQY-32P5TStzaFg";
    restore(&["--initial-controllers", two]).assert_err(2, "the same --attempt");
    restore(&["--initial-controllers", "2@127.0.0.1:1:JEXY6aqzQY-32P5TStzaFg"])
        .assert_err(2, "Restore only voters");
    restore(&["--standalone", "--cluster-id", ""]).assert_err(2, "--cluster-id is empty");
    assert!(!new.dir().exists());
    // A dry run checks its options too.
    restore(&["--dry-run", "--cluster-id", ""]).assert_err(2, "--cluster-id is empty");
    for option in ["--config", "--command-config"] {
        let answer = quorate(&["restore", "--from", &from, "--dry-run", option, "/missing"]);
        assert!(answer.exit_code != 0 && answer.err.contains("/missing"), "{answer:?}");
    }
}

/// A backup that keeps no history, and whose clock was a month behind while it copied three snapshots.
fn with_three_snapshots(node: &Node) -> (Server, Shadow, LiveLog) {
    let settings =
        ["metadata.log.max.record.bytes.between.snapshots=500", "metadata.max.idle.interval.ms=20"];
    let server = node.start_with(&settings.map(str::to_owned));
    let own_ms = quorate_server::driver::clock::wall_ms() - 30 * 24 * 3600 * 1000;
    let mirror =
        Mirror::open(&node.dir().with_file_name("backup"), "cluster-A", "backup", 1, own_ms)
            .unwrap();
    let mut source = mirror
        .follow(LiveOptions::anonymous(vec![server.await_active()], LiveOptions::client()))
        .unwrap();
    let mut shadow =
        Shadow::open(mirror, None, HistoryRetention::Duration(Duration::ZERO)).unwrap();
    wait_for("three snapshots are copied", || {
        shadow.step(&mut source, own_ms).unwrap();
        shadow.check_leader_snapshot(&mut source).unwrap();
        (shadow.compared.len() >= 3).then_some(())
    });
    (server, shadow, source)
}

fn has_all_snapshots(shadow: &Shadow) -> bool {
    let kept = shadow.mirror().snapshots().list().unwrap();
    shadow.compared.iter().all(|it| kept.contains(&it.id))
}

#[test]
fn leader_whose_clock_is_ahead_deletes_no_history() {
    let node = Node::standalone(1);
    let (_server, shadow, _) = with_three_snapshots(&node);
    assert!(has_all_snapshots(&shadow));
}

/// A leader whose clock is behind makes a snapshot seem old. Here its records are old enough, but its file is not.
#[test]
fn snapshot_that_was_just_copied_deletes_no_history() {
    let node = Node::standalone(1);
    let (_server, mut shadow, mut source) = with_three_snapshots(&node);
    shadow.step(&mut source, quorate_server::driver::clock::wall_ms()).unwrap();
    let (now, day) = (std::time::SystemTime::now(), Duration::from_hours(24));
    for (copied, keeps) in [(now + day, true), (now - day, false)] {
        let snapshots = shadow.mirror().snapshots();
        for id in snapshots.list().unwrap() {
            fs::File::open(snapshots.path(id)).unwrap().set_modified(copied).unwrap();
        }
        shadow.compare_fetched().unwrap();
        assert_eq!(has_all_snapshots(&shadow), keeps);
    }
}

#[test]
fn snapshot_that_differs_from_the_log_does_not_replace_it() {
    let node = Node::standalone(1);
    let (_server, mut shadow, mut source) = with_three_snapshots(&node);
    shadow.step(&mut source, quorate_server::driver::clock::wall_ms()).unwrap();
    for differing in [1, 0] {
        shadow.compared.iter_mut().for_each(|it| it.comparison.differing = differing);
        shadow.compare_fetched().unwrap();
        assert_eq!(has_all_snapshots(&shadow), differing > 0);
    }
}

#[test]
fn saved_log_without_a_manifest_does_not_become_a_backup() {
    let (node, server) = lone_quorum(1);
    let (to, address) = (node.dir().with_file_name("backup"), server.await_active());
    fs::create_dir_all(to.join("__cluster_metadata-0")).expect("created");
    fs::write(to.join("__cluster_metadata-0/00000000000000000000.log"), "").expect("written");
    backup(&address, &to).assert_err(3, "give an empty directory");
    assert!(!to.join("mirror.json").exists());
}

#[test]
fn no_backup_is_put_among_partitions() {
    let (node, server) = lone_quorum(1);
    let (broker, address) = (node.dir().with_file_name("broker"), server.await_active());
    fs::create_dir_all(&broker).expect("created");
    fs::write(broker.join("recovery-point-offset-checkpoint"), "").expect("written");
    for to in [broker.join("backup"), node.dir().join("__cluster_metadata-0/backup")] {
        backup(&address, &to).assert_err(3, "inside a node's log directory");
        assert!(!to.exists());
    }
}

#[test]
fn restored_directory_is_explained_before_its_first_start() {
    let (node, server) = lone_quorum(1);
    let to = node.dir().with_file_name("backup");
    backup(&server.await_active(), &to).assert_out(0, "everything committed");
    let (from, new) = (to.display().to_string(), Node::dynamic(1));
    quorate(&["restore", "--from", &from, "-c", &new.file(), "--no-probe", "--standalone"])
        .assert_out(0, "restored into");
    quorate(&["explain", "--dir", &new.dir().display().to_string(), "partitions"])
        .assert_out(0, "as of offset 1000000");
}

#[test]
fn own_clock_that_is_ahead_starts_no_segments() {
    let (node, server) = lone_quorum(1);
    let own_ms = quorate_server::driver::clock::wall_ms() + 30 * 24 * 3600 * 1000;
    let to = node.dir().with_file_name("backup");
    let mut mirror = Mirror::open(&to, "cluster-A", "backup", 1, own_ms).unwrap();
    let options = LiveOptions::anonymous(vec![server.await_active()], LiveOptions::client());
    let mut source = mirror.follow(options).unwrap();
    for _ in 0..2 {
        let end = mirror.reader().log_end();
        wait_for("the copy grows", || {
            mirror.step(&mut source, own_ms).unwrap();
            (mirror.reader().log_end() > end).then_some(())
        });
    }
    assert_eq!(mirror.reader().segment_count(), 1);
}

#[test]
fn older_snapshot_of_a_new_leader_is_not_copied() {
    let node = Node::standalone(1);
    let settings =
        ["metadata.log.max.record.bytes.between.snapshots=500", "metadata.max.idle.interval.ms=20"];
    let server = node.start_with(&settings.map(str::to_owned));
    let snapshots = |dir: &Path| Snapshots::new(Arc::new(FileDisk), &dir.join(METADATA_DIR));
    let (own, to) = (snapshots(&node.dir()), node.dir().with_file_name("backup"));
    wait_for("three snapshots", || own.list().ok().filter(|it| it.len() >= 3));
    backup(&server.address(), &to).assert_out(0, "everything committed");
    drop(server);
    let copied = snapshots(&to).list().unwrap();
    for id in own.list().unwrap().into_iter().filter(|it| *it >= copied[0]) {
        fs::remove_file(own.path(id)).unwrap();
    }
    backup(&node.start().await_active(), &to).assert_out(0, "everything committed");
    assert_eq!(snapshots(&to).list().unwrap()[0], copied[0]);
}

/// Follows a quorum of one, with these options.
fn shadow((node, server): &(Node, Server), options: &[&str]) -> Answer {
    let dir = node.dir().with_file_name("shadow").display().to_string();
    quorate(&[&["shadow", "-b", &server.await_active(), "--dir", &dir], options].concat())
}

#[test]
fn shadow_does_not_fetch_as_a_voter() {
    shadow(&lone_quorum(1), &["--duration", "10s", "--replica-id", "1"])
        .assert_err(3, "is the id of a voter");
}

#[test]
fn shadow_does_not_fetch_as_a_broker() {
    let quorum = lone_quorum(1);
    let _broker = support::register(&quorum.1.await_active(), 11);
    shadow(&quorum, &["--duration", "30s", "--replica-id", "11"])
        .assert_err(3, "is the id of a broker");
}

#[test]
fn shadow_fails_if_its_second_node_never_responds() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let second = silent.local_addr().unwrap().to_string();
    shadow(&lone_quorum(1), &["--duration", "10s", "--compare-with", &second])
        .assert_err(1, "no hash was compared");
}

#[test]
fn shadow_with_old_records_fails_without_a_leader() {
    let quorum = lone_quorum(1);
    let first = shadow(&quorum, &["--duration", "10s"]);
    first.assert_out(0, "No divergence");
    let (node, server) = quorum;
    let (address, dir) = (server.await_active(), node.dir().with_file_name("shadow"));
    drop(server);
    let cluster = ["--cluster-id", "cluster-A"];
    let line = ["shadow", "-b", &address, "--dir", dir.to_str().unwrap(), "--duration", "2s"];
    quorate(&[&line[..], &cluster].concat()).assert_err(1, "nothing was followed");
}

#[test]
fn full_disk_for_standard_error_causes_no_panic() {
    let mut command = support::binary();
    command.args(["backup", "-b", "127.0.0.1:1", "--to", "unused", "--keep", "wrong"]);
    let status = command.stderr(fs::File::create("/dev/full").unwrap()).status().unwrap();
    assert_eq!(status.code(), Some(2));
}

#[test]
fn restore_heeds_unclean_elections_in_the_controllers_file() {
    let running = support::running::alone(&[]);
    let _brokers = [11, 12].map(|id| running.broker(id, 9000));
    running.create("t", &[11, 12]);
    let node = Node::dynamic(1);
    let (file, to) = (node.file(), node.dir().with_file_name("backup"));
    backup(&running.address, &to).assert_out(0, "everything committed");
    drop(running);
    let text = fs::read_to_string(&file).unwrap();
    for is_unclean in [false, true] {
        fs::write(&file, format!("{text}\nunclean.leader.election.enable={is_unclean}")).unwrap();
        let answer =
            quorate(&["restore", "--from", to.to_str().unwrap(), "--config", &file, "--dry-run"]);
        assert_eq!(answer.out.contains("allow unclean elections"), is_unclean, "{answer:?}");
    }
}

#[test]
fn restore_contacts_the_initial_controllers() {
    let ((old, server), (_moved, running)) = (lone_quorum(1), lone_quorum(2));
    let to = old.dir().with_file_name("backup");
    backup(&server.await_active(), &to).assert_out(0, "everything committed");
    let address = running.await_active();
    drop(server);
    let list = format!("1@127.0.0.1:1:MvDxzVmcRsaTz33bUuRU6A,2@{address}:JEXY6aqzQY-32P5TStzaFg");
    let attempt = (quorate_server::driver::clock::wall_ms() / 1000).to_string();
    let (from, new) = (to.to_str().unwrap(), Node::dynamic(1));
    let more = ["--initial-controllers", &list, "--attempt", &attempt];
    quorate(&[&["restore", "--from", from, "-c", &new.file()], &more[..]].concat())
        .assert_err(3, &format!("{address} leads"));
}

#[test]
fn dry_run_of_restore_says_what_the_real_run_refuses() {
    let (node, server) = lone_quorum(1);
    let to = node.dir().with_file_name("backup");
    backup(&server.await_active(), &to).assert_out(0, "everything committed");
    let more = ["--dry-run", "--initial-controllers", "2@127.0.0.1:1:JEXY6aqzQY-32P5TStzaFg"];
    let answer = quorate(
        &[&["restore", "--from", to.to_str().unwrap(), "-c", &node.file()], &more[..]].concat(),
    );
    answer.assert_out(0, "Restore only voters");
    answer.assert_out(0, "is formatted already");
}

/// A pipe without a writer hangs like a disk.
#[test]
fn backup_whose_disk_hangs_ends_and_says_so() {
    let (node, server) = lone_quorum(1);
    let (address, to) = (server.await_active(), node.dir().with_file_name("backup"));
    backup(&address, &to).assert_out(0, "everything committed");
    assert!(Command::new("mkfifo").arg(to.join("quorate.keep")).status().unwrap().success());
    quorate(&[
        "backup",
        "--bootstrap",
        &address,
        "--to",
        to.to_str().unwrap(),
        "--duration",
        "10s",
    ])
    .assert_err(1, "disk may hang");
}

#[test]
fn snapshot_that_was_damaged_later_does_not_replace_the_log() {
    let node = Node::standalone(1);
    let (_server, mut shadow, mut source) = with_three_snapshots(&node);
    shadow.step(&mut source, quorate_server::driver::clock::wall_ms()).unwrap();
    let ids = shadow.mirror().snapshots().list().unwrap();
    let path = shadow.mirror().snapshots().path(ids[ids.len() - 1]);
    let bytes = fs::read(&path).unwrap();
    fs::remove_file(&path).unwrap();
    fs::write(&path, &bytes[..bytes.len() - 1]).unwrap();
    (0..2).for_each(|_| shadow.compare_fetched().unwrap());
    assert_eq!(shadow.mirror().snapshots().list().unwrap(), ids[ids.len() - 2..]);
}

#[test]
fn backup_continues_after_a_kill_before_its_manifest() {
    let (node, server) = lone_quorum(1);
    let to = node.dir().with_file_name("backup");
    fs::create_dir(&to).unwrap();
    fs::write(to.join("mirror.json.tmp"), "").unwrap();
    backup(&server.await_active(), &to).assert_out(0, "everything committed");
}

#[test]
fn former_shadow_directory_becomes_a_backup() {
    let home = tempfile::tempdir().unwrap();
    let opens = |purpose| Mirror::open(home.path(), "cluster-A", purpose, 1, 0).is_ok();
    assert_eq!(["shadow", "backup", "shadow"].map(opens), [true, true, false]);
}

#[test]
fn backup_that_cannot_save_its_end_fails() {
    let (node, server) = lone_quorum(1);
    let (to, address) = (node.dir().with_file_name("backup"), server.await_active());
    fs::create_dir_all(to.join("quorate.committed.tmp")).unwrap();
    let answer = backup(&address, &to);
    answer.assert_err(1, "quorate.committed");
    assert!(!answer.out.contains("everything committed"), "{answer:?}");
}

#[test]
fn backup_on_a_full_disk_deletes_what_it_no_longer_keeps() {
    let node = Node::standalone(1);
    let (_server, mut shadow, mut source) = with_three_snapshots(&node);
    let obstacle = shadow.mirror().dir().join("quorate.committed.tmp");
    std::os::unix::fs::symlink("/dev/full", &obstacle).unwrap();
    wait_for("it has made room", || {
        let step = shadow.step(&mut source, quorate_server::driver::clock::wall_ms());
        assert!(step.is_ok(), "{step:?}");
        (!has_all_snapshots(&shadow)).then_some(())
    });
    fs::remove_file(obstacle).unwrap();
    shadow.save_end().unwrap();
    assert_eq!(shadow.tip().end(), shadow.mirror().end().unwrap());
}

#[test]
fn killed_restore_is_not_formatted_as_a_new_quorum() {
    let (node, server) = lone_quorum(1);
    let to = node.dir().with_file_name("backup");
    backup(&server.await_active(), &to).assert_out(0, "everything committed");
    let (from, new) = (to.display().to_string(), Node::dynamic(1));
    let file = new.file();
    let restore = ["restore", "--from", &from, "-c", &file, "--no-probe", "--standalone"];
    // The system ends it at the first byte that it writes to a file.
    let mut limited = Command::new("sh");
    limited.args(["-c", r#"ulimit -c 0; ulimit -f 0; exec "$@""#, "sh"]);
    let killed = limited.arg(support::binary().get_program()).args(restore).output().unwrap();
    assert!(!killed.status.success(), "{killed:?}");

    let format =
        ["storage", "format", "-c", &file, "-t", "cluster-A", "--standalone", "--ignore-formatted"];
    for command in [&format[..], &["server", &file], &restore] {
        quorate(command).assert_err(3, "has not finished writing");
    }
    quorate(&["fsck", &new.dir().display().to_string()]).assert_out(1, "has not finished writing");
    fs::rename(new.dir().join(METADATA_DIR), new.dir().with_file_name("unfinished")).unwrap();
    quorate(&restore).assert_out(0, "restored into");
    let server = new.start();
    wait_for("it has the restored log", || committed(&server).filter(|it| *it > 1_000_000));
}

#[test]
fn backup_continues_after_an_election_before_the_first_snapshot() {
    let ((node, first), (other_node, other)) = (lone_quorum(1), lone_quorum(3));
    let to = node.dir().with_file_name("backup");
    backup(&first.await_active(), &to).assert_out(0, "everything committed");
    let (before, end) = (size(&to), wait_for("it leads", || committed(&first)));
    other.await_active();
    drop((first, other));
    let settings = [
        "metadata.log.max.record.bytes.between.snapshots=20000",
        "metadata.max.idle.interval.ms=5",
    ];
    let mut servers = Vec::new();
    for (node, is_own) in [(&other_node, false), (&node, true)] {
        let server = node.start_with(&settings.map(str::to_owned));
        let snapshots = Snapshots::new(Arc::new(FileDisk), &node.dir().join(METADATA_DIR));
        wait_for("the leader offers a snapshot", || {
            let ids = snapshots.list().ok()?;
            (ids.iter().filter(|it| it.offset > end).count() > 1).then_some(())
        });
        servers.push(server);
        let answer =
            backup(&Vec::from_iter(servers.iter().map(Server::await_active)).join(","), &to);
        assert_eq!((answer.exit_code == 0, size(&to) > before), (is_own, is_own), "{answer:?}");
    }
}

#[test]
fn damaged_backup_gets_no_advice_for_voters() {
    let (node, server) = lone_quorum(1);
    let (to, address) = (node.dir().with_file_name("backup"), server.await_active());
    backup(&address, &to).assert_out(0, "everything committed");
    let segment = to.join(METADATA_DIR).join(quorate_storage::segment_file_name(0));
    let mut bytes = fs::read(&segment).unwrap();
    bytes[70] ^= 1;
    fs::write(segment, bytes).unwrap();
    let answer = backup(&address, &to);
    answer.assert_err(3, "begin a new backup");
    assert!(!answer.err.contains("voters"), "{answer:?}");
}

#[test]
fn backup_that_has_copied_nothing_is_not_clean() {
    let (node, server) = lone_quorum(1);
    let to = node.dir().with_file_name("backup");
    backup(&server.await_active(), &to).assert_out(0, "everything committed");
    fs::remove_file(to.join(quorate_storage::COMMITTED)).unwrap();
    fs::remove_dir_all(to.join(METADATA_DIR)).unwrap();
    fs::create_dir(to.join(METADATA_DIR)).unwrap();
    let answer = quorate(&["fsck", &to.to_string_lossy()]);
    assert!(answer.exit_code != 0 && answer.out.contains("refuses the backup"), "{answer:?}");
}

#[test]
fn only_its_owner_may_read_a_new_backup() {
    let (node, server) = lone_quorum(1);
    let to = node.dir().with_file_name("backup");
    backup(&server.await_active(), &to).assert_out(0, "everything committed");
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&fs::metadata(to).unwrap()) & 0o777, 0o700);
}

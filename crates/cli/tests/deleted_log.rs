//! Somebody deletes or empties the metadata log of a running controller.

use crate::http::get;
use crate::support::requests::quota;
use crate::support::three::{Controller, three_with};
use crate::support::{Node, decides, quorate, wait_for};
use quorate_base::Uuid;
use quorate_client::Admin;
use quorate_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use quorate_protocol::messages::fetch_snapshot_request::{
    PartitionSnapshot, SnapshotId, TopicSnapshot,
};
use quorate_protocol::messages::{FetchRequest, FetchSnapshotRequest};
use quorate_storage::{COMMITTED, parse_snapshot_file_name, segment_file_name};
use quorate_testkit::free_port;
use std::cell::RefCell;
use std::fs;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::PathBuf;

#[test]
fn changes_survive_deletion_of_log_under_running_controller() {
    delete_and_start_again("__cluster_metadata-0");
}

#[test]
fn changes_survive_deletion_of_whole_directory_under_running_controller() {
    delete_and_start_again("");
}

fn delete_and_start_again(deleted: &str) {
    let node = Node::standalone(1);
    let server = node.start_with(&["quorate.audit.min.free.bytes=0".to_owned()]);
    let address = server.address();
    let mut admin = Admin::connect(&address).expect("it leads");
    let log = node.dir().join("__cluster_metadata-0");
    // A directory cannot be deleted while the controller creates files in it.
    let has_files =
        || ["quorate.committed", "quorate-audit.log"].iter().all(|it| node.dir().join(it).exists());
    wait_for("it has written its first files", || has_files().then_some(()));
    server.freeze();
    fs::remove_dir_all(node.dir().join(deleted)).expect("deleted");
    server.signal("CONT");

    // The controller may notice the deletion before it responds.
    let response = admin.connection().send(&quota("precious", 1.0));
    let is_acknowledged = response.is_ok_and(|it| it.error_codes().iter().all(|code| *code == 0));

    let server = RefCell::new(server);
    wait_for("the controller ends", || (!server.borrow_mut().is_running()).then_some(()));
    let (exit_code, output) = server.into_inner().end();
    assert_eq!(exit_code, Some(1), "{output}");
    assert!(output.contains("was deleted, renamed or replaced"), "{output}");
    for name in ["quorate.committed", "quorate.vote"] {
        assert!(node.dir().join(name).exists(), "{name}: {output}");
    }
    let server = node.start();
    assert!(server.ready.contains("role leader"), "{}", server.ready);
    let records = fs::read(log.join("00000000000000000000.log")).expect("written again");
    let has_change = records.windows(8).any(|bytes| bytes == b"precious");
    assert!(has_change || !is_acknowledged);
}

/// As if its user may not create the directory. Permissions would not stop root, so a broken link has that name.
#[test]
fn controller_keeps_the_last_copy_until_it_can_write_it() {
    for is_stopped in [true, false] {
        let node = Node::standalone(1);
        let http = free_port();
        let mut server = node.start_with(&[format!("quorate.http.listener=127.0.0.1:{http}")]);
        let address = server.await_active();
        let mut admin = Admin::connect(&address).expect("it leads");
        let response = admin.connection().send(&quota("precious", 1.0));
        assert!(response.expect("a response").error_codes().iter().all(|code| *code == 0));
        let log = node.dir().join("__cluster_metadata-0");
        server.freeze();
        fs::remove_dir_all(&log).expect("deleted");
        std::os::unix::fs::symlink("nowhere", &log).expect("linked");
        server.signal("CONT");
        wait_for("it serves nobody", || std::net::TcpStream::connect(&address).err());
        wait_for("it says why", || {
            get(http, "/safe-to-stop").filter(|it| it.1.contains("last copy"))
        });
        assert_eq!(get(http, "/livez").map(|it| it.0), Some(200));
        assert!(server.is_running());
        if is_stopped {
            server.signal("TERM");
            assert!(server.end().1.contains("could not write the metadata again"));
            continue;
        }
        fs::remove_file(&log).expect("removed");
        let (_, output) = server.end();
        assert!(output.contains("has written the"), "{output}");
        assert!(log.join("quorum-state").exists(), "{output}");
        assert!(node.start().ready.contains("role leader"));
        let files = fs::read_dir(&log).expect("it exists").map(|it| it.expect("readable").path());
        let bytes = Vec::from_iter(files.flat_map(|it| fs::read(it).expect("readable")));
        assert!(bytes.windows(8).any(|it| it == b"precious"));
    }
}

#[test]
fn controller_with_the_last_copy_writes_nothing_into_another_log() {
    let (node, other) = (Node::standalone(1), Node::standalone(1));
    let http = free_port();
    let server = node.start_with(&[format!("quorate.http.listener=127.0.0.1:{http}")]);
    server.await_active();
    let log = node.dir().join("__cluster_metadata-0");
    server.freeze();
    fs::remove_dir_all(node.dir()).expect("deleted");
    std::os::unix::fs::symlink("nowhere", node.dir()).expect("linked");
    server.signal("CONT");
    wait_for("it waits", || get(http, "/readyz").filter(|it| it.1.contains("last copy")));
    server.freeze();
    fs::remove_file(node.dir()).expect("removed");
    fs::rename(other.dir(), node.dir()).expect("moved");
    server.signal("CONT");
    server.signal("TERM");
    let (_, output) = server.end();
    assert!(output.contains("belongs to another log"), "{output}");
    let own =
        [node.dir().join(COMMITTED), log.join("quorum-state"), log.join(segment_file_name(0))];
    assert!(!own.iter().any(|it| it.exists()), "{output}");
}

/// The second round also has a snapshot, and a log that starts after 0.
#[test]
fn changes_survive_emptied_and_deleted_files() {
    let node = Node::standalone(1);
    let log = node.dir().join("__cluster_metadata-0");
    let files = |suffix: &str| -> Vec<PathBuf> {
        let all = fs::read_dir(&log).expect("it exists").map(|it| it.expect("readable").path());
        all.filter(|it| it.extension().is_some_and(|it| it == suffix)).collect()
    };
    // The controller notices it by itself, or it is stopped at once.
    let rounds = [("log", true, false), ("checkpoint", false, true), ("log", true, true)];
    for (round, (suffix, empties, is_stopped)) in rounds.into_iter().enumerate() {
        let server = node.start();
        wait_for("it is active", || decides(&server.address()).then_some(()));
        let mut admin = Admin::connect(&server.address()).expect("it leads");
        let response = admin.connection().send(&quota(&format!("precious{round}"), 1.0));
        assert!(response.expect("a response").error_codes().iter().all(|code| *code == 0));
        for file in files(suffix) {
            if empties { fs::write(file, b"") } else { fs::remove_file(file) }.expect("changed");
        }
        if is_stopped {
            server.signal("TERM");
        }
        let (_, output) = server.end();
        assert!(output.contains("has written"), "{output}");
    }
    let server = node.start();
    assert!(server.ready.contains("role leader"), "{}", server.ready);
    let [snapshot] = &files("checkpoint")[..] else { panic!("{:?}", files("checkpoint")) };
    let records = fs::read(snapshot).expect("readable");
    assert_eq!(records.windows(8).filter(|bytes| bytes == b"precious").count(), rounds.len());
}

/// As after `chown -R`, or without free inodes. Permissions would not stop root, so a folder has the name of the next file.
#[test]
fn controller_that_cannot_create_files_stops_a_roll() {
    let all = three_with(&[], &[]);
    let _servers: Vec<_> = all.iter().map(Controller::start).collect();
    all.iter().for_each(Controller::await_ready);
    let obstacle = all[0].node.dir().join("quorate.committed.tmp");
    wait_for("the name is free", || fs::create_dir(&obstacle).ok());
    let ask = |line: &[&str]| quorate(&[line, &["-b", &all[0].address]].concat());
    let why = "Controller 1 could not save a vote";
    wait_for("status names it", || ask(&["status"]).out.contains(why).then_some(()));
    ask(&["quorum", "safe-to-stop", "2"]).assert_out(3, "no: ");
    fs::remove_dir(&obstacle).expect("removed");
    ask(&["quorum", "safe-to-stop", "2", "--wait"]).assert_out(0, "yes: ");
}

#[test]
fn controller_with_a_damaged_vote_may_not_stop() {
    let all = three_with(&[], &[]);
    let _servers: Vec<_> = all.iter().map(Controller::start).collect();
    all.iter().for_each(Controller::await_ready);
    let ask = |line: &[&str]| quorate(&[line, &["-b", &all[0].address]].concat());
    let files = ["quorate.vote", "__cluster_metadata-0/quorum-state"];
    let files = files.map(|it| all[0].node.dir().join(it));
    // An election writes the file again.
    wait_for("safe-to-stop names the file", || {
        fs::write(&files[0], b"{").expect("damaged");
        let out = ask(&["quorum", "safe-to-stop", "1"]).out;
        (out.starts_with("no: ") && out.contains("quorate.vote is not readable")).then_some(())
    });
    files.iter().for_each(|it| fs::remove_file(it).expect("deleted, as it advises"));
    ask(&["quorum", "safe-to-stop", "1", "--wait"]).assert_out(0, "yes: ");
}

#[test]
fn copy_of_a_directory_does_not_write_into_a_linked_log() {
    let (original, copy) = sharing_one_log();
    assert_refused_next_to(&copy, &original);
}

#[test]
fn real_folder_is_not_used_next_to_its_link() {
    let (original, copy) = sharing_one_log();
    assert_refused_next_to(&original, &copy);
}

#[test]
fn recovery_of_a_copy_spares_the_running_original() {
    let (original, copy) = sharing_one_log();
    let _server = original.start();
    let dir = copy.dir().display().to_string();
    let words = ["recover", &dir, "--no-probe", "--set-endpoint", "1=127.0.0.1:1", "--execute"];
    let ended = quorate(&words);
    ended.assert_err(3, "log of another controller");
    ended.assert_out(3, "it shares that log with the original");
}

#[test]
fn start_waits_for_the_lock_of_a_linked_log() {
    let (original, copy) = sharing_one_log();
    let ending = fs::File::open(original.dir().join("__cluster_metadata-0")).expect("a folder");
    ending.lock().expect("locked");
    let began = std::time::Instant::now();
    assert!(quorate_storage::lock_log_folder(&copy.dir()).is_err());
    assert!(began.elapsed().as_millis() >= 1_000, "a killed process releases this lock last");
}

/// Two directories of one node. The second has a link to the log of the first.
fn sharing_one_log() -> (Node, Node) {
    let (node, copy) = (Node::standalone(1), Node::dynamic(1));
    let copied = std::process::Command::new("cp").arg("-a").args([node.dir(), copy.dir()]).status();
    assert!(copied.expect("cp runs").success());
    let [folder, link] = [&node, &copy].map(|it| it.dir().join("__cluster_metadata-0"));
    fs::remove_dir_all(&link)
        .and_then(|()| std::os::unix::fs::symlink(folder, link))
        .expect("linked");
    (node, copy)
}

fn assert_refused_next_to(refused: &Node, running: &Node) {
    let _server = running.start();
    let mut second = refused.spawn(&[]);
    wait_for("it ends", || (!second.is_running()).then_some(()));
    let (exit_code, log) = second.end();
    assert!(exit_code == Some(3) && log.contains("log of another controller"), "{log}");
}

/// Each append begins a new segment, so it fails before the check of that second.
#[test]
fn changes_survive_deletion_before_a_new_segment() {
    let node = Node::standalone(1);
    let settings = ["internal.metadata.log.segment.bytes=1", "metadata.max.idle.interval.ms=10"];
    let server = node.start_with(&settings.map(str::to_owned));
    server.freeze();
    let gone = node.dir().with_file_name("gone");
    fs::rename(node.dir(), &gone).and_then(|()| fs::remove_dir_all(gone)).expect("deleted");
    server.signal("CONT");
    let (_, output) = server.end();
    assert!(output.contains("has written them again"), "{output}");
    assert!(node.start().ready.contains("role leader"));
}

#[test]
fn overwritten_byte_in_the_log_is_repaired_when_it_is_read() {
    overwrite_and_read("log", &[], |at| at, fetch_log);
}

#[test]
fn overwritten_epoch_in_the_log_is_repaired_when_it_is_read() {
    const FIRST_EPOCH: usize = 15;
    overwrite_and_read("log", &[], |_| FIRST_EPOCH, fetch_log);
}

fn fetch_log(address: &str, _file: &str) {
    let Ok(mut admin) = Admin::connect(address) else { return };
    let Ok(quorum) = admin.describe_quorum() else { return };
    let partition = FetchPartition {
        current_leader_epoch: quorum.leader_epoch,
        last_fetched_epoch: 0,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    let (topic_id, partitions) = (Uuid::METADATA_TOPIC, vec![partition]);
    let topics = vec![FetchTopic { topic_id, partitions, ..Default::default() }];
    let request = FetchRequest { topics, max_bytes: 1 << 20, ..Default::default() };
    let _ = admin.connection().call(request);
}

#[test]
fn overwritten_byte_in_the_snapshot_is_repaired_when_it_is_read() {
    let settings = [
        "metadata.log.max.record.bytes.between.snapshots=1",
        "metadata.max.retention.bytes=1",
        "quorate.metadata.min.retention.ms=0",
    ];
    overwrite_and_read(
        "checkpoint",
        &settings,
        |at| at,
        |address, name| {
            let Ok(mut admin) = Admin::connect(address) else { return };
            let (Ok(quorum), Some(id)) = (admin.describe_quorum(), parse_snapshot_file_name(name))
            else {
                return;
            };
            let snapshot_id =
                SnapshotId { end_offset: id.offset, epoch: id.epoch, ..Default::default() };
            let partition = PartitionSnapshot {
                current_leader_epoch: quorum.leader_epoch,
                snapshot_id,
                ..Default::default()
            };
            let topic = TopicSnapshot {
                name: "__cluster_metadata".into(),
                partitions: vec![partition],
                ..Default::default()
            };
            // The controller may end before it responds.
            let _ = admin
                .connection()
                .call(FetchSnapshotRequest { topics: vec![topic], ..Default::default() });
        },
    );
}

/// Damages a record, as a failing disk would. `position` gets where the record is, and returns where to write. `read` gets the address and the name of the file.
fn overwrite_and_read(
    suffix: &str,
    settings: &[&str],
    position: fn(usize) -> usize,
    read: impl Fn(&str, &str),
) {
    let node = Node::standalone(1);
    let settings = [settings, &["metadata.max.idle.interval.ms=0"]].concat();
    let settings: Vec<String> = settings.into_iter().map(str::to_owned).collect();
    let server = node.start_with(&settings);
    let mut admin = Admin::connect(&server.await_active()).expect("it leads");
    admin.connection().send(&quota("precious", 1.0)).expect("a response");
    drop(server);
    // After a restart, only the disk has the records.
    let server = node.start_with(&settings);
    let address = server.await_active();
    let server = RefCell::new(server);
    wait_for("it has noticed the damage", || {
        // Retention may delete the file at any time.
        if let Some((path, at)) = find_in(&node, suffix)
            && fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).is_ok()
            && let Ok(file) = fs::File::options().write(true).open(&path)
            // Otherwise this may be the repaired file.
            && decides(&address)
        {
            file.write_all_at(b"X", position(at) as u64).expect("written");
            read(&address, &path.file_name().expect("a name").to_string_lossy());
        }
        (!server.borrow_mut().is_running()).then_some(())
    });
    let (_, output) = server.into_inner().end();
    assert!(output.contains("has written the metadata again"), "{output}");
    let server = node.start_with(&settings);
    server.await_active();
    let dump = || {
        quorate(&[
            "dump",
            &find_in(&node, "checkpoint").unwrap_or_default().0.display().to_string(),
        ])
    };
    wait_for("a whole snapshot has the record", || (dump().exit_code == 0).then_some(()));
}

/// The newest file with this suffix, and where it has the name of the user.
fn find_in(node: &Node, suffix: &str) -> Option<(PathBuf, usize)> {
    let all = fs::read_dir(node.dir().join("__cluster_metadata-0")).expect("it exists");
    let all = all.map(|it| it.expect("readable").path());
    let file = all.filter(|it| it.extension().is_some_and(|it| it == suffix)).max()?;
    let at = fs::read(&file).ok()?.windows(8).position(|bytes| bytes == b"precious")?;
    Some((file, at))
}

#[test]
fn deleted_vote_files_are_written_again() {
    let node = Node::standalone(1);
    let server = node.start();
    server.await_active();
    for name in ["quorate.vote", "__cluster_metadata-0/quorum-state"] {
        let path = node.dir().join(name);
        let before = std::fs::read(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        assert_eq!(wait_for(name, || std::fs::read(&path).ok()), before);
    }
}

#[test]
fn replacement_names_a_link_to_a_lost_disk() {
    let (leader, node) = (crate::support::running::alone(&[]), Node::dynamic(2));
    fs::create_dir_all(node.dir()).unwrap();
    std::os::unix::fs::symlink("lost", node.dir().join("__cluster_metadata-0")).unwrap();
    let answer = quorate(&[
        "quorum",
        "-b",
        &leader.address,
        "replace-controller",
        "-c",
        &node.file(),
        "--dry-run",
    ]);
    assert!(answer.err.contains("is a link to lost"), "{answer:?}");
}

/// With small segments, an append notices it first.
#[test]
fn renamed_directory_leaves_no_clone() {
    let small = ["internal.metadata.log.segment.bytes=1", "metadata.max.idle.interval.ms=10"];
    for settings in [&[][..], &small.map(str::to_owned)] {
        let node = Node::standalone(1);
        let (server, moved) = (node.start_with(settings), node.dir().with_file_name("moved"));
        server.await_active();
        fs::rename(node.dir(), &moved).expect("moved");
        let (_, output) = server.end();
        assert!(output.contains("still exists under another name"), "{output}");
        assert!(!node.dir().exists(), "{output}");
        fs::rename(moved, node.dir()).expect("moved back");
        assert!(node.start().ready.contains("role leader"));
    }
}

#[test]
fn deleted_lock_is_taken_again() {
    let it = crate::support::running::alone(&[]);
    let lock = it.node.dir().join(quorate_storage::LOCK);
    fs::remove_file(&lock).unwrap();
    let holder = wait_for("it is locked", || quorate_storage::lock_holder(&lock).unwrap());
    assert_eq!(holder, format!("process {}", it.server.pid()));
}

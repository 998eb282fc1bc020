//! Somebody puts an older log in place of that of a running controller.

use crate::replacement::copy;
use crate::support::requests::quota;
use crate::support::{Node, Server, quorate, wait_for};
use quorate_client::Admin;
use quorate_storage::segment_file_name;
use std::fs;
use std::path::{Path, PathBuf};

/// A log with a snapshot, whose first segment the retention has deleted, and a copy of its directory from before that.
fn with_old_copy() -> (Node, Server, PathBuf) {
    let node = Node::standalone(1);
    let (old, first) = (node.dir().with_file_name("old"), node.start());
    first.await_active();
    wait_for("it has saved a commit", || {
        (epoch_in(&node.dir().join("quorate.committed")) == 1).then_some(())
    });
    drop(first);
    copy(&node.dir(), &old);
    let settings = [
        "internal.metadata.log.segment.bytes=1",
        "metadata.log.max.record.bytes.between.snapshots=1",
        "metadata.max.retention.bytes=1",
        "quorate.metadata.min.retention.ms=0",
    ];
    let server = node.start_with(&settings.map(str::to_owned));
    let mut admin = Admin::connect(&server.await_active()).expect("it leads");
    let response = admin.connection().send(&quota("precious", 1.0));
    assert!(response.expect("a response").error_codes().iter().all(|code| *code == 0));
    let segment = node.dir().join("__cluster_metadata-0").join(segment_file_name(0));
    wait_for("the first segment is deleted", || (!segment.exists()).then_some(()));
    // With the usual settings, it writes no snapshot while the test moves its files.
    drop(server);
    let server = node.start();
    server.await_active();
    (node, server, old)
}

fn names_in(dir: &Path) -> Vec<String> {
    let all = fs::read_dir(dir).expect("it exists").map(|it| it.expect("readable").file_name());
    all.map(|it| it.into_string().expect("text")).collect()
}

/// The epoch in a file of the vote or of the committed offset; 0 without that file.
fn epoch_in(file: &Path) -> i64 {
    let json: serde_json::Value =
        serde_json::from_slice(&fs::read(file).unwrap_or_default()).unwrap_or_default();
    json["epoch"].as_i64().or(json["leaderEpoch"].as_i64()).unwrap_or(0)
}

/// Puts the old copy in place of the running controller's directory, stops it, and follows the guide.
fn survives_old_copy(take_away: fn(&Path)) {
    let (node, server, old) = with_old_copy();
    let log = node.dir().join("__cluster_metadata-0");
    server.freeze();
    take_away(&node.dir());
    fs::rename(old, node.dir()).expect("moved");
    server.signal("CONT");
    server.signal("TERM");
    let (_, output) = server.end();
    assert!(output.contains("has copied its own to"), "{output}");
    let (code, output) = node.spawn(&[]).end();
    assert!(code == Some(3) && output.contains("an older log was put here"), "{output}");
    let recovery = quorate(&["recover", &node.dir().display().to_string(), "--no-probe"]);
    assert!(recovery.err.contains("quorate.displaced may have records"), "{recovery:?}");

    fs::remove_dir_all(&log).and_then(|()| fs::create_dir(&log)).expect("emptied");
    for name in names_in(&node.dir()) {
        let kept = name.strip_prefix("quorate.displaced.").and_then(|it| it.split_once('.'));
        if let Some((_, own)) = kept.filter(|(_, own)| *own != "meta.properties") {
            fs::rename(node.dir().join(&name), log.join(own)).expect("moved");
        }
    }
    fs::remove_file(node.dir().join("quorate.displaced")).expect("deleted");
    node.start().await_active();
    let bytes = Vec::from_iter(
        names_in(&log).iter().flat_map(|it| fs::read(log.join(it)).expect("readable")),
    );
    assert!(bytes.windows(8).any(|it| it == b"precious"));
}

#[test]
fn old_copy_after_the_retention_loses_no_change() {
    survives_old_copy(|dir| fs::remove_dir_all(dir).expect("deleted"));
}

#[test]
fn swapped_directories_are_not_mixed() {
    survives_old_copy(|dir| fs::rename(dir, dir.with_file_name("moved")).expect("moved"));
}

#[test]
fn displaced_log_is_kept_until_it_is_back() {
    let (node, server, old) = with_old_copy();
    let note = node.dir().join("quorate.displaced");
    // A job that finds the service down may run again.
    for _ in 0..2 {
        server.freeze();
        fs::remove_dir_all(node.dir()).expect("deleted");
        copy(&old, &node.dir());
        server.signal("CONT");
        let is_last_copy =
            |it: &String| it.starts_with("quorate.displaced.") && it.ends_with("meta.properties");
        wait_for("the log is kept", || names_in(&node.dir()).into_iter().find(is_last_copy));
        assert!(note.exists());
    }
    fs::rename(node.dir().join("__cluster_metadata-0"), old.join("away")).expect("moved");
    let (_, output) = server.end();
    assert!(output.contains("Start it again") && !note.exists(), "{output}");
}

/// With the files of the old copy, it could vote twice, and would let a leader truncate its records.
#[test]
fn old_copy_keeps_neither_its_vote_nor_its_commit() {
    let (node, server, old) = with_old_copy();
    let epochs = || ["quorate.vote", "quorate.committed"].map(|it| epoch_in(&node.dir().join(it)));
    wait_for("it has saved a commit of its third start", || (epochs() == [3, 3]).then_some(()));
    // By the second time, the node has stopped, and no new commit can replace the file.
    for _ in 0..2 {
        server.freeze();
        fs::remove_dir_all(node.dir()).expect("deleted");
        copy(&old, &node.dir());
        assert_eq!(epochs(), [1, 1]);
        server.signal("CONT");
        wait_for("it waits", || node.dir().join("quorate.displaced").exists().then_some(()));
    }
    server.signal("TERM");
    let (_, output) = server.end();
    assert_eq!(epochs(), [3, 3], "{output}");
}

#[test]
fn log_that_cp_has_overwritten_is_kept_from_memory() {
    survives_old_copy(|dir| {
        let log = dir.join("__cluster_metadata-0");
        for name in names_in(&log).iter().filter(|it| it.ends_with(".log")) {
            fs::write(log.join(name), "older").expect("overwritten");
        }
        fs::remove_dir_all(dir).expect("deleted");
    });
}

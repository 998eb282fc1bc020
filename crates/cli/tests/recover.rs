//! `quorate recover` that is interrupted, and `quorate restore` from a copy of a backup that is not complete.

use crate::support::killed::voter;
use crate::support::three::{Controller, three_with};
use crate::support::{Answer, DEADLINE, Node, binary, quorate, wait_for};
use quorate_client::Admin;
use quorate_protocol::batch::encode_control_batch;
use quorate_protocol::control::ControlRecord;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Instant;
use tempfile::TempDir;

const LOG: &str = "__cluster_metadata-0/00000000000000000000.log";

fn text(answer: &Answer) -> String {
    format!("{}{}", answer.out, answer.err)
}

/// Every file of a directory and its bytes.
fn content(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut files = Vec::new();
    let mut folders = vec![dir.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("readable") {
            let path = entry.expect("readable").path();
            if path.is_dir() {
                folders.push(path);
            } else {
                files.push((path.clone(), fs::read(&path).expect("readable")));
            }
        }
    }
    files.sort();
    files
}

/// A link to the first directory passed for a second voter, and two of three are a majority.
#[test]
fn one_directory_is_not_two_voters() {
    let temp = TempDir::new().expect("a temporary folder");
    let root = voter(&temp, "node", (1, 'Q'));
    let link = temp.path().join("link");
    std::os::unix::fs::symlink(&root, &link).expect("a link");
    let inner = root.join("__cluster_metadata-0");
    for other in [&root, &link, &inner] {
        let args = ["recover", root.to_str().expect("text"), other.to_str().expect("text")];
        let refused = quorate(&args);
        assert_eq!(refused.exit_code, 2, "{}", text(&refused));
        assert!(text(&refused).contains("are the same directory"), "{}", text(&refused));
    }
}

/// Killed as soon as the new segment is there, or a little later: the log is the old one, or has everything that
/// a recovery writes.
#[test]
fn killed_recovery_leaves_the_old_log_or_the_new_one() {
    let temp = TempDir::new().expect("a temporary folder");
    let (mut old, mut new) = (0, 0);
    for round in 0..16 {
        let root = voter(&temp, &format!("node-{round}"), (1, 'Q'));
        let path = root.to_str().expect("text");
        let segment = root.join("__cluster_metadata-0/00000000000000000042.log");
        let mut running = binary()
            .args(["recover", path, "--no-probe", "--trust-clock", "--execute", "--accept-loss"])
            .stdout(Stdio::null())
            .spawn()
            .expect("it starts");
        let begun = Instant::now();
        let unfinished = root.join("__cluster_metadata-0.recovering");
        // In every other round, before the new log is complete.
        let is_time = || segment.exists() || (round % 2 == 1 && unfinished.exists());
        while !is_time() && running.try_wait().expect("can be asked").is_none() {
            assert!(begun.elapsed() < DEADLINE, "it writes nothing");
        }
        let _ = running.kill();
        running.wait().expect("it ends");
        let again = text(&quorate(&["recover", path, "--no-probe", "--trust-clock"]));
        if again.contains("is a majority") {
            // The numbers that brokers compare were raised above any that they can have seen.
            let log = text(&quorate(&["fsck", path]));
            assert!(log.contains("[voters-replaced]"), "{log}");
            let dump = text(&quorate(&["dump", segment.to_str().expect("text")]));
            assert!(dump.contains("PRODUCER_IDS_RECORD"), "only a part was written: {dump}");
            new += 1;
        } else {
            assert!(again.contains("Could be lost"), "{again}");
            assert!(!segment.exists(), "{again}");
            let done = quorate(&[
                "recover",
                path,
                "--no-probe",
                "--trust-clock",
                "--execute",
                "--accept-loss",
            ]);
            assert_eq!(done.exit_code, 0, "{}", text(&done));
            assert!(!unfinished.exists() && segment.exists());
            old += 1;
        }
    }
    eprintln!("{old} times the old log was left, {new} times the new one");
}

/// `cp` was interrupted, and the copy of the backup lacks its end.
#[test]
fn restore_from_half_a_backup_is_refused_and_changes_nothing() {
    let temp = TempDir::new().expect("a temporary folder");
    let backup = voter(&temp, "backup", (1, 'Q'));
    fs::remove_file(backup.join("meta.properties")).expect("is there");
    let manifest = "{\"format\":1,\"cluster_id\":\"AAAAAAAAQACAAAAAAAAAAA\"}\n";
    fs::write(backup.join("mirror.json"), manifest).expect("can be written");
    let from = backup.to_str().expect("text");
    let log = backup.join(LOG);
    let bytes = fs::read(&log).expect("readable");
    let half = &bytes[..bytes.len() / 2];
    fs::write(&log, half).expect("can be written");
    let before = content(&backup);
    let refused = quorate(&["restore", "--from", from, "--dry-run"]);
    assert_eq!(refused.exit_code, 3, "{}", text(&refused));
    assert!(text(&refused).contains("incomplete"), "{}", text(&refused));
    assert!(content(&backup) == before, "a dry run has changed the backup");
    // What is there can still be restored, if that is asked for.
    let end = text(&refused);
    let end = end.split("--offset ").nth(1).and_then(|it| it.split_whitespace().next());
    let part = quorate(&["restore", "--from", from, "--dry-run", "--offset", end.expect("named")]);
    assert_eq!(part.exit_code, 0, "{}", text(&part));
    assert!(content(&backup) == before, "a dry run has changed the backup");
}

/// The operator has edited the list first, so it names no controller that still works.
#[test]
fn working_static_quorum_is_found_without_its_list() {
    let all = three_with(&[], &[]);
    let mut servers: Vec<_> = all.iter().map(Controller::start).collect();
    all.iter().for_each(Controller::await_ready);
    let (first, bootstrap) = (&all[0], all[1].address.as_str());
    wait_for("all have registered", || {
        let cluster = Admin::connect(&first.address).ok()?.describe_cluster(2).ok()?;
        (cluster.brokers.len() == 3).then_some(())
    });
    let backup = first.node.dir().with_file_name("backup").display().to_string();
    quorate(&["backup", "-b", bootstrap, "--to", &backup, "--once"]).assert_out(0, "everything");
    drop(servers.remove(0));

    let alone = Node::voter(1, &format!("1@{}", first.address));
    let (dir, file) = (first.node.dir().display().to_string(), alone.file());
    for line in [&["recover", &dir][..], &["restore", "--from", &backup]] {
        let answer = quorate(&[line, &["--config", &file]].concat());
        answer.assert_out(3, bootstrap);
    }
}

/// The folder was on another disk when a snapshot replaced its log. A recovery deletes the old folder.
#[test]
fn recovery_keeps_a_replaced_log() {
    let temp = TempDir::new().expect("a temporary folder");
    let root = voter(&temp, "node", (1, 'Q'));
    let name =
        "__cluster_metadata-0/quorate.replaced/quorate.replaced.7-1.00000000000000000000.log";
    fs::create_dir(root.join(name).parent().expect("a folder")).expect("created");
    fs::write(root.join(name), "the last copy").expect("written");
    let path = root.to_str().expect("text");
    let checked = text(&quorate(&["fsck", path]));
    assert!(!checked.contains("strange-directory"), "{checked}");
    let done =
        quorate(&["recover", path, "--no-probe", "--trust-clock", "--execute", "--accept-loss"]);
    assert_eq!(done.exit_code, 0, "{}", text(&done));
    let all = content(temp.path());
    assert!(all.iter().any(|(path, bytes)| path.ends_with(name) && bytes == b"the last copy"));
}

#[test]
fn directories_with_one_name_get_separate_copies_and_no_endpoint_is_ignored() {
    let temp = TempDir::new().expect("a temporary folder");
    let dirs =
        [("a/data", (1, 'Q')), ("b/data", (2, 'g'))].map(|(name, key)| voter(&temp, name, key));
    let (copies, [a, b]) =
        (temp.path().join("copies"), dirs.each_ref().map(|it| it.to_str().expect("text")));
    let recover = |more: &[&str]| {
        quorate(&[&["recover", a, b, "--no-probe", "--trust-clock"], more].concat())
    };
    for second in ["1=y:9", "2=x:9"] {
        recover(&["--set-endpoint", "1=x:9", "--set-endpoint", second]).assert_err(2, "twice");
    }
    let done = recover(&[
        "--execute",
        "--accept-loss",
        "--ignore-majority",
        "--backup-dir",
        copies.to_str().expect("text"),
    ]);
    assert_eq!(done.exit_code, 0, "{}", text(&done));
    assert_eq!(fs::read_dir(copies).expect("it exists").count(), 2);
}

#[test]
fn no_copy_is_put_among_a_brokers_partitions() {
    let temp = TempDir::new().expect("a temporary folder");
    let (root, broker) = (voter(&temp, "node", (1, 'Q')), temp.path().join("broker"));
    fs::create_dir(&broker).expect("created");
    fs::write(broker.join("recovery-point-offset-checkpoint"), "").expect("written");
    let [root, copies] = [root, broker.join("copies")].map(|it| it.display().to_string());
    let options = ["--no-probe", "--trust-clock", "--execute", "--accept-loss", "--backup-dir"];
    let refused = quorate(&[&["recover", &root][..], &options, &[&copies]].concat());
    refused.assert_err(1, "may not start with another folder");
    assert_eq!(fs::read_dir(broker).expect("it exists").count(), 1);
}

#[test]
fn damaged_log_is_no_reason_to_format_a_directory() {
    let temp = TempDir::new().expect("a temporary folder");
    let root = voter(&temp, "node", (1, 'Q'));
    let mut log = fs::read(root.join(LOG)).expect("readable");
    log[30] ^= 1;
    fs::write(root.join(LOG), log).expect("written");
    let checked = text(&quorate(&["fsck", root.to_str().expect("text")]));
    assert!(checked.contains("move only __cluster_metadata-0"), "{checked}");
    assert!(!checked.contains("format the"), "{checked}");
}

/// Its epoch would be one that controllers with a right clock ignore.
#[test]
fn recovery_is_refused_if_the_clock_is_years_ahead_of_the_log() {
    recovery_needs_trust_in_the_clock(1_600_000_000_000, "2020-09-13");
}

#[test]
fn recovery_is_refused_if_the_clock_is_behind_the_log() {
    recovery_needs_trust_in_the_clock(4_000_000_000_000, "2096-10-02");
}

fn recovery_needs_trust_in_the_clock(written_ms: i64, day: &str) {
    let temp = TempDir::new().expect("a temporary folder");
    let root = voter(&temp, "node", (1, 'Q'));
    let records = [ControlRecord::KRaftVersion(1)];
    let mut log = fs::read(root.join(LOG)).expect("readable");
    log.extend(encode_control_batch(42, 1, written_ms, &records));
    fs::write(root.join(LOG), &log).expect("written");
    let path = root.to_str().expect("text");
    let line = ["recover", path, "--no-probe", "--execute", "--accept-loss"];
    quorate(&line).assert_err(3, &format!("but the last record is of {day}"));
    assert!(!root.join("quorate.vote").exists());
    let done = quorate(&[&line[..], &["--trust-clock"]].concat());
    assert!(done.exit_code == 0 && root.join("quorate.vote").exists(), "{}", text(&done));
}

#[test]
fn broker_does_not_become_the_voter() {
    let running = crate::support::running::alone(&[]);
    drop(running.broker(11, 9000));
    let (source, _) = running.stop();
    for (id, is_refused) in [(11, true), (12, false)] {
        let target = Node::dynamic(id).formatted(&["--no-initial-controllers"]);
        let [from, to] = [&source, &target].map(|it| it.dir().display().to_string());
        let address = format!("{id}=127.0.0.1:1");
        let answer =
            quorate(&["recover", &from, "--target", &to, "--set-endpoint", &address, "--no-probe"]);
        assert_eq!(text(&answer).contains("which is a broker"), is_refused, "{answer:?}");
    }
}

#[test]
fn log_that_lacks_later_voters_needs_their_addresses() {
    let first = crate::support::running::alone(&[]);
    let path = first.node.dir().join(LOG);
    let early = fs::read(&path).unwrap();
    let second = first.observer(2);
    let add = ["quorum", "add-controller", "-b", &first.address, "-c", &second.node.file()];
    wait_for("it is a voter", || (quorate(&add).exit_code == 0).then_some(()));
    let (node, _) = first.stop();
    fs::write(path, early).unwrap();
    let line = ["recover", &node.dir().display().to_string(), "-c", &node.file()];
    quorate(&line).assert_err(3, "may lack later voters");
    // The first one may have elected it during its stop.
    let probe = || quorate(&[&line[..], &["--probe", &second.address]].concat());
    let answer = wait_for("it does not lead", || {
        Some(probe()).filter(|it| !it.out.contains("A LEADER EXISTS"))
    });
    answer.assert_out(3, "RUNNING");
}

#[test]
fn advice_to_start_names_a_directory_that_needs_a_repair() {
    let (node, _) = crate::support::running::alone(&[]).stop();
    let ask = || quorate(&["recover", node.dir().to_str().expect("text"), "--no-probe"]);
    assert!(!text(&ask()).contains("may not start"));
    fs::write(node.dir().join("__cluster_metadata-0/quorum-state"), "{").expect("writable");
    ask().assert_err(3, "node 1 may not start before a repair");
}

#[test]
fn log_that_an_interrupted_exchange_has_renamed_is_not_overlooked() {
    let temp = TempDir::new().expect("a temporary folder");
    let root = voter(&temp, "node", (1, 'Q'));
    let log = root.join("__cluster_metadata-0");
    fs::rename(&log, log.with_extension("replaced")).expect("it exists");
    quorate(&["recover", root.to_str().expect("text"), "--no-probe"]).assert_err(2, "Rename it to");
}

#[test]
fn advice_after_an_interruption_leads_to_the_end_and_stops_brokers_first() {
    let temp = TempDir::new().expect("a temporary folder");
    let (first, second) = (voter(&temp, "first", (1, 'Q')), voter(&temp, "second", (2, 'g')));
    let (target, other) = (first.to_str().expect("text"), second.to_str().expect("text"));
    let line = ["recover", target, other, "--target", target, "--no-probe", "--trust-clock"];
    let forced = [&line[..], &["--ignore-majority", "--accept-loss", "--execute"]].concat();
    let obstacle = second.join("quorate.committed.tmp");
    fs::create_dir(&obstacle).expect("can be made");
    quorate(&forced).assert_err(1, "add --ignore-majority");
    fs::remove_dir(&obstacle).expect("it exists");

    let refused = quorate(&line);
    refused.assert_err(3, "a recovery has removed node 2, but has left no note");
    refused.assert_err(3, "stop all brokers before you start a controller");
    let finished = quorate(&forced);
    assert_eq!(finished.exit_code, 0, "{}", text(&finished));
    assert!(!text(&quorate(&line)).contains("has left no note"));
}

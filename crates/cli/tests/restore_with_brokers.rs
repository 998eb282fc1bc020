//! `restore --broker-dir`. A simulated broker has no disk, so the old controller's directory stands in for it.

use crate::support::running::{self, Running};
use crate::support::{Answer, Node, quorate};
use quorate_base::NodeId;
use quorate_inspect::{InspectOptions, inspect};
use std::fs;
use std::path::{Path, PathBuf};

/// A quorum with topic `t` on brokers 11 and 12, and its backup.
fn backed_up() -> (Running, PathBuf) {
    let old = running::alone(&["broker.session.timeout.ms=600000"]);
    let _brokers = [old.broker(11, 1), old.broker(12, 1)];
    old.create("t", &[11, 12]);
    let to = old.node.dir().with_file_name("backup");
    quorate(&["backup", "-b", &old.address, "--once", "--to", to.to_str().unwrap()])
        .assert_out(0, "");
    (old, to)
}

fn restore(from: &Path, node: &Node, brokers: &[&Path]) -> Answer {
    let file = node.file();
    let mut line = vec![
        "restore",
        "--from",
        from.to_str().unwrap(),
        "-c",
        &file,
        "--standalone",
        "--no-probe",
    ];
    line.extend(brokers.iter().flat_map(|it| ["--broker-dir", it.to_str().unwrap()]));
    quorate(&line)
}

#[test]
fn replica_that_was_removed_after_the_backup_does_not_return() {
    let (old, from) = backed_up();
    old.reassign("t", &[12]);
    old.create("later", &[11]);
    let (broker, _) = old.stop();

    let new = Node::dynamic(1);
    restore(&from, &new, &[]).assert_err(3, "Add --broker-dir");
    assert!(!new.dir().exists());
    restore(&from, &new, &[&broker.dir()]).assert_out(0, "when they start: later");
    let image = inspect(&InspectOptions::of(new.dir())).log.image.unwrap().image;
    let partition = image.topics.by_name("t").and_then(|it| image.topics.partition(it.id, 0));
    assert_eq!(partition.unwrap().replicas(), [NodeId(12)]);

    restore(&from, &Node::dynamic(1), &[&new.dir()]).assert_err(3, "was restored or recovered");
}

#[test]
fn deleted_topic_returns_with_its_last_replicas() {
    let (old, from) = backed_up();
    let (to, target) = (from.to_str().unwrap(), inspect(&InspectOptions::of(&from)).log_end());
    old.reassign("t", &[12]);
    old.delete("t");
    quorate(&["backup", "-b", &old.address, "--once", "--to", to]).assert_out(0, "");
    let _files = old.stop();

    let new = Node::dynamic(1);
    let (file, offset) = (new.file(), target.offset.to_string());
    let line = ["restore", "--from", to, "-c", &file, "--standalone", "--no-probe"];
    quorate(&[&line[..], &["--offset", &offset, "--accept-loss"]].concat())
        .assert_out(0, "before any starts: t");
    let image = inspect(&InspectOptions::of(new.dir())).log.image.unwrap().image;
    let partition = image.topics.by_name("t").and_then(|it| image.topics.partition(it.id, 0));
    assert_eq!(partition.unwrap().to_state().complete(), [NodeId(12)]);
}

#[test]
fn deletion_that_only_a_broker_knows_gets_a_warning() {
    let (old, from) = backed_up();
    old.delete("t");
    let (broker, _) = old.stop();
    restore(&from, &Node::dynamic(1), &[&broker.dir()]).assert_out(0, "with --stale-brokers: t");
}

#[test]
fn copy_for_tests_leaves_the_cluster_running() {
    let (_old, from) = backed_up();
    let line = ["restore", "--from", from.to_str().unwrap(), "--dry-run", "--cluster-id"];
    let says = |id| {
        quorate(&[&line[..], &[id]].concat()).out.contains("Leave the backup's cluster running")
    };
    assert_eq!(["other", "keep"].map(says), [true, false]);
}

#[test]
fn wrong_directory_of_a_broker_is_refused() {
    let ((old, from), (other, _)) = (backed_up(), backed_up());
    let new = Node::dynamic(1);
    let refuses = |dir: &Path, why| restore(&from, &new, &[dir]).assert_err(3, why);
    refuses(&old.node.dir(), "Stop all brokers");
    refuses(&from, "is a backup");
    refuses(&from.with_file_name("nothing"), "has no metadata log");
    let (other, _) = other.stop();
    refuses(&other.dir(), "another quorum");
    let meta = other.dir().join("meta.properties");
    fs::write(&meta, fs::read_to_string(&meta).unwrap().replace("cluster-A", "cluster-B")).unwrap();
    refuses(&other.dir(), "is of cluster cluster-B");
    assert!(!new.dir().exists());
}

#[test]
fn log_that_is_older_than_the_backup_proves_nothing() {
    let (old, from) = backed_up();
    let copy = from.with_file_name("__cluster_metadata-0");
    let segment = "00000000000000000000.log";
    fs::create_dir(&copy).unwrap();
    fs::copy(from.join("__cluster_metadata-0").join(segment), copy.join(segment)).unwrap();
    old.create("later", &[11]);
    quorate(&["backup", "-b", &old.address, "--once", "--to", from.to_str().unwrap()])
        .assert_out(0, "");
    restore(&from, &Node::dynamic(1), &[&copy]).assert_err(3, "Each --broker-dir is older");
}

#[test]
fn backup_that_lacks_its_end_needs_a_brokers_log() {
    let old = running::alone(&[]);
    let mut broker = old.broker(11, 1);
    old.create("t", &[11]);
    assert!(broker.want_fence().unwrap().is_fenced);
    let from = old.node.dir().with_file_name("backup");
    let from_text = from.to_str().unwrap();
    quorate(&["backup", "-b", &old.address, "--once", "--to", from_text]).assert_out(0, "");
    restore(&from, &Node::dynamic(1), &[]).assert_out(0, "restored into");

    let end = inspect(&InspectOptions::of(&from)).log.end.offset.to_string();
    fs::remove_file(from.join("quorate.committed")).unwrap();
    let new = Node::dynamic(1);
    quorate(&[
        "restore",
        "--from",
        from_text,
        "-c",
        &new.file(),
        "--standalone",
        "--no-probe",
        "--offset",
        &end,
    ])
    .assert_err(3, "the backup lacks the end of the log");
}

#[test]
fn new_or_old_disk_of_a_broker_must_be_named_as_stale() {
    let old = running::alone(&["broker.session.timeout.ms=600000"]);
    let _first = old.broker(11, 1);
    let path = |name: &str| old.node.dir().with_file_name(name).display().to_string();
    let back_up =
        |to: &str| quorate(&["backup", "-b", &old.address, "--once", "--to", to]).assert_out(0, "");
    let disk = |name: &str, id: u128| {
        let (dir, id) = (path(name), quorate_base::Uuid::from_u128(id));
        fs::create_dir(&dir).unwrap();
        let meta = format!("version=1\ncluster.id=cluster-A\nnode.id=12\ndirectory.id={id}\n");
        fs::write(format!("{dir}/meta.properties"), meta).unwrap();
        dir
    };
    let (copy, new, without_log) = (disk("copy", 1_012), disk("new", 7_000), disk("second", 1_012));
    back_up(&path("early"));
    fs::rename(path("early/__cluster_metadata-0"), path("copy/__cluster_metadata-0")).unwrap();
    let _second = old.broker(12, 1);
    old.create("t", &[12, 11]);
    let from = path("backup");
    back_up(&from);
    let (voter, _) = old.stop();

    let dir = voter.dir().display().to_string();
    let recover =
        |more: &[&str]| quorate(&[&["recover", "--ignore-majority", &dir], more].concat());
    recover(&[&without_log]).assert_out(0, "This was a preview");
    for (disk, why) in [(&new, "a new disk of broker 12"), (&copy, "an old copy of broker 12")] {
        recover(&[disk]).assert_err(3, why);
        recover(&[disk, "--stale-brokers", "12"]).assert_out(0, "[12] leave the in-sync replicas");
    }
    let restore = ["restore", "--from", &from, "--dry-run", "--broker-dir", &copy];
    quorate(&restore).assert_err(3, "Add --stale-brokers 12");
    quorate(&[&restore[..], &["--stale-brokers", "12"]].concat())
        .assert_out(0, "nothing was written");
}

#[test]
fn checksum_depends_on_the_restored_metadata() {
    use quorate_shadow::restore::{CounterMargins, RestoreResult, Target, find};
    let (_old, from) = backed_up();
    let point = find(&quorate_shadow::Backup::open(&from).unwrap(), Target::Newest).unwrap();
    let margins = CounterMargins::of(quorate_base::Attempt::from_number(1_790_000_000));
    let one = point.restore(margins, &Default::default()).unwrap();
    let other = RestoreResult { image: quorate_metadata::Image::empty(), ..one.clone() };
    // A single pair is equal in one of 65,536 runs.
    let checksums = |it: &RestoreResult| ["1", "1,2,3"].map(|quorum| it.checksum(quorum));
    assert_ne!(checksums(&one), checksums(&other));
}

#[test]
fn voter_with_the_id_of_a_broker_gets_a_warning() {
    let (old, from) = backed_up();
    let (broker, _) = old.stop();
    restore(&from, &Node::dynamic(11), &[&broker.dir()])
        .assert_out(0, "the voters [11] have the ids");
}

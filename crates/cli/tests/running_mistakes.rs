//! A search over what an operator or a script can do to the directory of a running controller. One command takes files away, and
//! a second one puts others in their place. The controller is the only voter, so it has the last copy.
//!
//! CI tries every seventh case. `QUORATE_EVERY=1` tries all of them.

use crate::replacement::copy;
use crate::support::requests::quota;
use crate::support::{Node, Server, wait_for};
use quorate_client::Admin;
use quorate_inspect::{InspectOptions, inspect};
use quorate_metadata::Image;
use quorate_ops::changes::quota_key;
use quorate_storage::{METADATA_DIR, segment_file_name};
use std::process::Command;

/// Shell commands. `data` is the log directory, and `$LOG` the folder of the log in it.
const TAKE_AWAY: [&str; 11] = [
    "true",
    "rm -r data",
    "rm -r data/*",
    "rm -r data/$LOG",
    "rm data/$LOG/*",
    "rm data/$LOG/*.log",
    "rm -f data/$LOG/*.checkpoint",
    "rm $(ls data/$LOG/*.log | tail -1)",
    "truncate -s 0 data/$LOG/*.log",
    "mv data moved",
    "mkdir moved && mv data/$LOG moved",
];

/// `old` is an old copy of the directory. `new` was formatted with the same cluster id, and `other` has led since then.
const PUT_IN_PLACE: [&str; 8] = [
    "true",
    "cp -a old/. data",
    "cp -a --remove-destination old/. data",
    "cp -a -n old/. data",
    "mkdir -p data && cp -a old/$LOG data",
    "mkdir -p data/$LOG && cp -a old/$LOG/*.log data/$LOG",
    "cp -a new/. data",
    "cp -a other/. data",
];

/// What the guide and the messages tell an operator who wants the controller's own log back.
const REPAIR: &str = r#"
    if ls data/quorate.displaced.*.log; then
        mv data/$LOG away && mkdir data/$LOG && rm data/quorate.displaced.*.meta.properties
        for file in data/quorate.displaced.*.*; do mv $file data/$LOG/${file#*.displaced.*.}; done
        rm -f data/quorate.displaced
    elif ls data/$LOG/*.saved; then
        for file in data/$LOG/*.saved; do mv $file ${file%.saved}; done
    elif [ -f moved/meta.properties ]; then
        rm -rf data && mv moved data
    fi
    if ! cmp old/meta.properties data/meta.properties; then
        cp old/meta.properties data && rm -f data/quorate.committed data/quorate.vote
    fi"#;

/// What has happened to the log since the old copy was made.
#[derive(Clone, Copy, Debug)]
enum Growth {
    OneSegment,
    MoreSegments,
    SnapshotAndRetention,
}

impl Growth {
    fn settings(self) -> Vec<String> {
        let all = [
            "internal.metadata.log.segment.bytes=1",
            "metadata.log.max.record.bytes.between.snapshots=1",
            "metadata.max.retention.bytes=1",
            "quorate.metadata.min.retention.ms=0",
        ];
        let count = match self {
            Growth::OneSegment => 0,
            Growth::MoreSegments => 1,
            Growth::SnapshotAndRetention => 3,
        };
        all[..count].iter().map(|it| (*it).to_owned()).collect()
    }
}

#[derive(Clone, Copy, Debug)]
struct Case {
    take_away: &'static str,
    put_in_place: &'static str,
    /// Whether a client sends a change between the mistake and the stop.
    is_used_afterwards: bool,
}

fn cases() -> Vec<Case> {
    let pairs = TAKE_AWAY.into_iter().flat_map(|first| PUT_IN_PLACE.map(|second| (first, second)));
    let both = |(take_away, put_in_place)| {
        [false, true].map(|is_used_afterwards| Case { take_away, put_in_place, is_used_afterwards })
    };
    pairs.flat_map(both).collect()
}

/// Runs a script next to the node's directory, and returns whether it has succeeded.
fn shell(node: &Node, script: &str) -> bool {
    let mut command = Command::new("sh");
    command.args(["-c", script]).env("LOG", METADATA_DIR);
    command.current_dir(node.dir().with_file_name("")).output().unwrap().status.success()
}

/// Gives a user a quota, and returns the user if that was acknowledged.
fn change(server: &Server, user: &'static str) -> Option<&'static str> {
    let response = Admin::connect(&server.address()).ok()?.connection().send(&quota(user, 1.0));
    response.ok()?.error_codes().iter().all(|code| *code == 0).then_some(user)
}

/// A stopped node with the directories `data`, `old`, `new` and `other`.
fn template(growth: Growth) -> Node {
    let (node, other) = (Node::standalone(1), Node::standalone(1));
    let place = |name| node.dir().with_file_name(name);
    copy(&other.dir(), &place("new"));
    let server = other.start_with(&Growth::MoreSegments.settings());
    server.await_active();
    (0..30).for_each(|_| assert!(change(&server, "stranger").is_some()));
    drop(server);
    copy(&other.dir(), &place("other"));

    let server = node.start();
    server.await_active();
    stop(server);
    copy(&node.dir(), &place("old"));
    let server = node.start_with(&growth.settings());
    server.await_active();
    assert!(change(&server, "before-start").is_some());
    if let Growth::SnapshotAndRetention = growth {
        let first = node.dir().join(METADATA_DIR).join(segment_file_name(0));
        wait_for("the first segment is deleted", || (!first.exists()).then_some(()));
    }
    node
}

fn stop(server: Server) -> (Option<i32>, String) {
    server.signal("TERM");
    server.end()
}

/// Starts the node, as a service manager would. Returns the changes that it leads without, or the output of a start that failed.
fn lost_by_start(node: &Node, changes: &[&'static str]) -> Result<Vec<&'static str>, String> {
    let mut server = node.spawn(&[]);
    let endings = ["active=true", "role=\"observer\"", "neither votes nor leads", "does not vote"];
    let log = server.log_until(|line| endings.iter().any(|it| line.contains(it)));
    if !log.ends_with("active=true") {
        return Err(log);
    }
    stop(server);
    let image = inspect(&InspectOptions::of(node.dir())).log.image.unwrap().image;
    let empty = Image::empty();
    let diff = empty.diff(&image);
    let users = String::from_iter(diff.client_quotas().map(|it| quota_key(it.key)));
    Ok(changes.iter().copied().filter(|it| !users.contains(it)).collect())
}

fn check(template: &Node, case: Case) -> Result<(), String> {
    let node = Node::dynamic(1);
    for name in ["data", "old", "new", "other"] {
        copy(&template.dir().with_file_name(name), &node.dir().with_file_name(name));
    }
    let server = node.start();
    server.await_active();
    let mut changes = vec!["before-start", change(&server, "before-mistake").unwrap()];
    server.freeze();
    // Snapshots are read-only, except for root.
    assert!(shell(&node, "chmod -R u+w ."));
    assert!(shell(&node, case.take_away) && shell(&node, case.put_in_place), "{case:?}");
    server.signal("CONT");
    changes.extend(case.is_used_afterwards.then(|| change(&server, "after-mistake")).flatten());
    let (code, log) = stop(server);
    let log = Vec::from_iter(log.lines().filter(|it| !it.contains(" INFO "))).join("\n");
    let fault = |what: String| Err(format!("{what}. It ended with {code:?}:\n{log}"));

    let next = lost_by_start(&node, &changes);
    let is_on_a_disk =
        |it: &&str| shell(&node, &format!("grep -rq --exclude=quorate-audit* {it} ."));
    if let Some(lost) = changes.iter().find(|it| !is_on_a_disk(it)) {
        return fault(format!("No file has {lost}"));
    }
    // Whoever brings another identity may want that log, for example after a `restore`.
    let is_other_identity = ["new", "other"].iter().any(|it| case.put_in_place.contains(it));
    match next {
        Ok(lost) if lost.is_empty() => return Ok(()),
        Ok(lost) if !is_other_identity => return fault(format!("It leads without {lost:?}")),
        _ if code == Some(0) => return fault(format!("It reports success, but then {next:?}")),
        _ => {}
    }
    let before = |line: &'_ str| Some(line.split_once(" is not a part of this log")?.0.to_owned());
    for text in log.lines().filter_map(before) {
        std::fs::remove_file(text.rsplit(' ').next().unwrap()).unwrap();
    }
    shell(&node, REPAIR);
    match lost_by_start(&node, &changes) {
        Ok(lost) if lost.is_empty() => Ok(()),
        repaired => fault(format!("The repair for {next:?} ends with {repaired:?}")),
    }
}

fn search(growth: Growth) {
    let every = std::env::var("QUORATE_EVERY").map_or(7, |it| it.parse().unwrap());
    let template = template(growth);
    let failure = |case| Some(format!("{growth:?}, {case:?}: {}", check(&template, case).err()?));
    let chosen = cases().into_iter().skip(growth as usize % every).step_by(every);
    let failures: Vec<_> = chosen.filter_map(failure).collect();
    assert!(failures.is_empty(), "{} cases fail:\n{}", failures.len(), failures.join("\n"));
}

#[test]
fn log_with_one_segment_survives() {
    search(Growth::OneSegment);
}

#[test]
fn log_with_more_segments_survives() {
    search(Growth::MoreSegments);
}

#[test]
fn log_after_the_retention_survives() {
    search(Growth::SnapshotAndRetention);
}

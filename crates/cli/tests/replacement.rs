//! What `replace-controller` decides about a directory that still has a log.

use crate::quorum::added;
use crate::support::running::{Running, alone, spawn};
use crate::support::{Answer, Node, decides, quorate, quorate_with, wait_for};
use quorate_inspect::{InspectOptions, inspect};
use quorate_storage::{COMMITTED, FileDisk, MetaProperties};
use std::fs;
use std::path::Path;
use std::process::Command;

const SEGMENT: &str = "__cluster_metadata-0/00000000000000000000.log";

fn dry_run(node: &Node, quorum: &Running, more: &[&str]) -> Answer {
    let line = ["quorum", "replace-controller", "-b", &quorum.address, "-c", &node.file()];
    quorate(&[&line[..], &["--dry-run"], more].concat())
}

pub fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

fn recover(node: &Node) {
    let dir = node.dir().display().to_string();
    quorate(&["recover", &dir, "--no-probe", "--execute", "--accept-loss"]).assert_out(0, "");
}

/// Flips a bit in the first batch.
fn damage(node: &Node) {
    let segment = node.dir().join(SEGMENT);
    let mut bytes = fs::read(&segment).unwrap();
    bytes[70] ^= 1;
    fs::write(&segment, bytes).unwrap();
}

/// Stops a controller, calls `meanwhile`, and starts it again.
fn restarted(running: Running, meanwhile: impl FnOnce(&Node)) -> Running {
    let address = running.address.clone();
    let (node, _) = running.stop();
    meanwhile(&node);
    let running = spawn(node, address);
    running.await_ready();
    running
}

/// Its controller exits, and advises this command.
#[test]
fn old_copy_of_the_first_voter_is_replaced() {
    let saved = tempfile::tempdir().unwrap();
    let old = saved.path().join("old");
    let first = restarted(alone(&[]), |node| copy(&node.dir(), &old));
    let others = [added(&first, 2), added(&first, 3)];
    let (node, _) = first.stop();
    fs::remove_dir_all(node.dir()).unwrap();
    copy(&old, &node.dir());
    let leader = wait_for("another one leads", || others.iter().find(|it| decides(&it.address)));
    dry_run(&node, leader, &[]).assert_out(0, "when this node was the only voter");
    // The quorum no longer knows this directory, as after an earlier replacement.
    let meta = MetaProperties::load(&FileDisk, &node.dir()).unwrap().unwrap();
    let directory = format!("--directory-id={}", meta.directory_id.unwrap());
    let remove = ["quorum", "-b", &leader.address, "remove-controller", "--id=1", &directory];
    wait_for("it is removed", || (quorate(&remove).exit_code == 0).then_some(()));
    dry_run(&node, leader, &[]).assert_out(0, "when this node was the only voter");
}

/// A damaged node is the one that a recovery leaves out. It does not start, so it has never refused the new leader.
#[test]
fn damaged_log_from_before_a_recovery_may_be_the_last_copy() {
    let first = alone(&[]);
    let (node, _) = added(&first, 2).stop();
    let first = restarted(first, recover);
    damage(&node);
    dry_run(&node, &first, &[]).assert_err(3, "recovered or restored without the other");
    dry_run(&node, &first, &["--accept-loss"]).assert_out(0, "make controller 2 a voter");
    fs::remove_file(node.dir().join(SEGMENT)).unwrap();
    dry_run(&node, &first, &[]).assert_out(0, "make controller 2 a voter");
}

#[test]
fn damaged_log_next_to_an_old_copy_may_be_the_last_copy() {
    let saved = tempfile::tempdir().unwrap();
    let old = saved.path().join("old");
    let first = alone(&[]);
    let observer = first.observer(2);
    let mut admin = quorate_client::Admin::connect(&first.address).unwrap();
    wait_for("it is registered", || admin.describe_cluster(2).unwrap().brokers.get(1).map(drop));
    let (address, (second, _)) = (observer.address.clone(), observer.stop());
    let first = restarted(first, |node| copy(&node.dir(), &old));
    // The old copy's first start will not reach this epoch.
    let first = restarted(first, |_| ());
    (0..200).for_each(|it| first.set_for_brokers("", "log.retention.ms", &format!("86400{it:03}")));
    let observer = spawn(second, address);
    observer.await_ready();
    let has_all = || {
        let mark = inspect(&InspectOptions::of(observer.node.dir())).committed;
        mark.filter(|it| it.offset > 200)
    };
    wait_for("it has saved that they are committed", has_all);
    let (second, _) = observer.stop();
    damage(&second);
    dry_run(&second, &first, &[]).assert_out(0, "make controller 2 a voter");
    let first = restarted(first, |node| {
        fs::remove_dir_all(node.dir()).unwrap();
        copy(&old, &node.dir());
    });
    dry_run(&second, &first, &[]).assert_err(3, "the quorum lacks records that are committed");
    // Now it has reached that epoch, with fewer records.
    let first = restarted(first, |_| ());
    dry_run(&second, &first, &[]).assert_err(3, "the quorum lacks records that are committed");
}

/// The saved committed offset lags by up to a second, so a crash hides that the last changes were acknowledged.
#[test]
fn last_changes_before_a_recovery_are_compared() {
    let saved = tempfile::tempdir().unwrap();
    let (old, mark) = (saved.path().join("old"), saved.path().join("mark"));
    let first = alone(&[]);
    drop(first.broker(11, 9092));
    let second = added(&first, 2);
    let address = second.address.clone();
    let (node, _) = second.stop();
    fs::copy(node.dir().join(COMMITTED), &mark).unwrap();
    let (first_address, (first, _)) = (first.address.clone(), first.stop());
    copy(&first.dir(), &old);

    let both = [spawn(first, first_address), spawn(node, address)];
    let leader = wait_for("one leads", || both.iter().find(|it| decides(&it.address)));
    leader.set_for_brokers("", "log.retention.ms", "86400000");
    let [(address, first), (_, second)] = both.map(|it| (it.address.clone(), it.node));
    fs::copy(&mark, second.dir().join(COMMITTED)).unwrap();
    fs::remove_dir_all(first.dir()).unwrap();
    copy(&old, &first.dir());
    recover(&first);
    let first = spawn(first, address);
    first.await_ready();
    dry_run(&second, &first, &[]).assert_err(3, "1 resource(s) with other settings");
}

/// With the old mark, the node could refuse its leader, and the command would wait for it in vain.
#[test]
fn mark_of_a_deleted_log_is_set_aside() {
    let leader = alone(&[]);
    let second = leader.observer(2);
    second.await_ready();
    wait_for("it has a mark", || second.node.dir().join(COMMITTED).exists().then_some(()));
    let (node, _) = second.stop();
    fs::remove_dir_all(node.dir().join("__cluster_metadata-0")).unwrap();
    dry_run(&node, &leader, &[]).assert_out(0, "has lost its log");
}

/// Each restart of an only voter is a new epoch.
#[test]
fn log_in_a_later_epoch_than_the_quorum_is_compared() {
    let saved = tempfile::tempdir().unwrap();
    let old = saved.path().join("old");
    let first = alone(&[]);
    drop(first.broker(11, 9092));
    let first = restarted(first, |node| copy(&node.dir(), &old));
    let first = (0..2).fold(first, |first, _| restarted(first, |_| ()));
    first.set_for_brokers("", "log.retention.ms", "86400001");
    let observer = first.observer(2);
    let has_all = || inspect(&InspectOptions::of(observer.node.dir())).log.image;
    let has_setting =
        || has_all().filter(|it| it.image.diff(&Default::default()).configs().count() > 0);
    wait_for("it has the setting", has_setting);
    let (second, _) = observer.stop();
    let first = restarted(first, |node| {
        fs::remove_dir_all(node.dir()).unwrap();
        copy(&old, &node.dir());
    });
    dry_run(&second, &first, &[]).assert_err(3, "with other settings");
}

#[test]
fn quorum_is_found_at_the_address_of_the_session() {
    let moved = alone(&[]);
    let session = ("QUORATE_BOOTSTRAP", moved.address.as_str());
    let (old, _) = alone(&[]).stop();
    let meta = MetaProperties::load(&FileDisk, &old.dir()).unwrap().unwrap();
    let dir = old.dir();
    let recover = ["recover", dir.to_str().unwrap(), "--ignore-majority"];
    quorate(&recover).assert_out(0, "This was a preview");
    quorate_with(session, &recover).assert_err(3, "a leader exists");
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let frozen = silent.local_addr().unwrap().to_string();
    quorate_with((session.0, &frozen), &recover).assert_err(3, "does not respond");

    let (new, home) = (Node::dynamic(2), tempfile::tempdir().unwrap());
    fs::create_dir(home.path().join("quorate")).unwrap();
    fs::write(
        home.path().join("quorate/prod.properties"),
        format!("bootstrap.servers={}", moved.address),
    )
    .unwrap();
    let format = [
        "storage",
        "format",
        "-t",
        &meta.cluster_id,
        "-c",
        &new.file(),
        "--initial-controllers",
        "2@127.0.0.1:1:AAAAAAAAAAEAAAAAAAAAAg,3@127.0.0.1:2:AAAAAAAAAAEAAAAAAAAAAw",
        "--cluster",
        "prod",
    ];
    quorate_with(("XDG_CONFIG_HOME", home.path().to_str().unwrap()), &format)
        .assert_err(3, &moved.address);
}

/// Formats this node as a new quorum of the cluster, with this variable in the environment.
fn format_alone(node: &Node, cluster_id: &str, variable: (&str, &str)) -> Answer {
    quorate_with(
        variable,
        &["storage", "format", "-t", cluster_id, "-c", &node.file(), "--standalone"],
    )
}

#[test]
fn environment_is_asked_although_the_file_names_other_controllers() {
    let moved = alone(&[]);
    let meta = MetaProperties::load(&FileDisk, &moved.node.dir()).unwrap().unwrap();
    let new = Node::new(2, "controller.quorum.bootstrap.servers=127.0.0.1:1");
    format_alone(&new, &meta.cluster_id, ("QUORATE_BOOTSTRAP", &moved.address))
        .assert_err(3, &moved.address);
    format_alone(&new, &meta.cluster_id, ("QUORATE_CLUSTER", "mistyped")).assert_err(2, "mistyped");
}

fn append(node: &Node, lines: &str) {
    let text = fs::read_to_string(node.file()).unwrap();
    fs::write(node.file(), format!("{text}\n{lines}\n")).unwrap();
}

const PLAIN: &str = "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\nsasl.mechanism.controller.protocol=PLAIN\n\
    sasl.enabled.mechanisms=PLAIN\nlistener.name.controller.plain.sasl.jaas.config=\
    org.apache.kafka.common.security.plain.PlainLoginModule required username=\"c\" password=\"secret\" user_c=\"secret\";";

/// With that login, this controller would say neither who leads nor who votes.
#[test]
fn login_of_a_node_does_not_go_to_the_session() {
    let moved = alone(&[]);
    let session = ("QUORATE_BOOTSTRAP", moved.address.as_str());
    let meta = MetaProperties::load(&FileDisk, &moved.node.dir()).unwrap().unwrap();
    let new = Node::dynamic(1);
    append(&new, PLAIN);
    format_alone(&new, &meta.cluster_id, session).assert_err(3, "has a quorum already");
    let voters = format!(
        "--initial-controllers=1@127.0.0.1:1:{},3@127.0.0.1:2:AAAAAAAAAAEAAAAAAAAAAw",
        meta.directory_id.unwrap()
    );
    quorate_with(
        session,
        &["storage", "format", "-t", &meta.cluster_id, "-c", &new.file(), &voters],
    )
    .assert_out(0, "");
}

#[test]
fn proxy_at_the_own_address_is_no_other_controller() {
    let proxy = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = proxy.local_addr().unwrap().to_string();
    std::thread::spawn(move || proxy.incoming().for_each(drop));
    let new = Node::dynamic(1);
    append(&new, &format!("advertised.listeners=CONTROLLER://{address}"));
    format_alone(&new, "MkU3OEVBNTcwNTJENDM2Qg", ("QUORATE_BOOTSTRAP", &address)).assert_out(0, "");
    assert!(new.dir().join("meta.properties").exists());
}

#[test]
fn other_controller_at_the_old_address_may_keep_running() {
    let first = alone(&[]);
    let [_second, third] = [2, 3].map(|id| added(&first, id));
    let port = third.address.rsplit(':').next().unwrap().parse().unwrap();
    let (node, _) = third.stop();
    fs::remove_dir_all(node.dir()).unwrap();
    let heir = first.observer_with(4, port, &[]);
    heir.await_ready();
    let moved = fs::read_to_string(node.file()).unwrap();
    let moved =
        moved.replace(&heir.address, &format!("127.0.0.1:{}", quorate_testkit::free_port()));
    fs::write(node.file(), moved).unwrap();
    dry_run(&node, &first, &[]).assert_out(0, "make controller 3 a voter");
}

#[test]
fn new_static_voter_is_no_success_while_the_old_one_runs() {
    let all = crate::support::three::three_with(&[], &[]);
    let _servers = Vec::from_iter(all.iter().map(|it| it.start()));
    all.iter().for_each(|it| it.await_ready());
    let voters = Vec::from_iter(all.iter().map(|it| format!("{}@{}", it.id, it.address)));
    let node = Node::voter(3, &voters.join(","));
    let new = crate::support::running::start(node, &[], quorate_testkit::free_port(), &[]);
    wait_for("it runs", || quorate_client::Admin::connect(&new.address).ok());
    let line = ["quorum", "replace-controller", "-c", &new.node.file(), "-b", &all[0].address];
    quorate(&line).assert_err(3, "the old directory may be alive");
}

#[test]
fn replaced_directory_starts_after_a_displaced_log() {
    let first = alone(&[]);
    let [_second, third] = [2, 3].map(|id| added(&first, id));
    let (node, _) = third.stop();
    let note = node.dir().join(quorate_storage::DISPLACED);
    fs::write(&note, "").unwrap();
    let line = ["quorum", "replace-controller", "-c", &node.file(), "-b", &first.address];
    quorate(&[&line[..], &["--start", "false"]].concat()).assert_err(3, "may be the last copy");
    fs::write(node.dir().join(SEGMENT), "").unwrap();
    quorate(&["fsck", &node.dir().display().to_string()]).assert_out(1, "quorate.displaced");
    let answer = quorate(&[&line[..], &["--start", "false", "--accept-loss"]].concat());
    assert!(answer.out.contains("Formatted") && !note.exists(), "{answer:?}");
}

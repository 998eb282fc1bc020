//! Operators make mistakes with the directories and files of controllers, while a service manager restarts every
//! controller that exits. No acknowledged change may be lost, and the log of the wrong node must name the command that
//! repairs it.
use quorate_interop::{
    Controller, DEADLINE, Failure, KafkaVersion, ManagedQuorum, Node, Quorum, QuorumBuilder,
    TestResult, ensure, wait_for,
};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const OURS: Controller = Controller::Quorate;
const ALL: [i32; 3] = [3001, 3002, 3003];
const REPAIR: &str = "quorate quorum replace-controller";

/// The leader, the victim of the mistake (`wrong`), and the third controller.
struct Roles {
    leader: i32,
    wrong: i32,
    other: i32,
}

impl Roles {
    fn right(&self) -> [i32; 2] {
        [self.leader, self.other]
    }
}

/// Starts three controllers and makes three acknowledged changes.
fn three(builder: QuorumBuilder) -> TestResult<(ManagedQuorum, Roles)> {
    let builder = ALL.iter().fold(builder, |it, _| it.voter(OURS));
    let mut site = ManagedQuorum::new(builder.start()?);
    site.change(&ALL, 3)?;
    site.await_all_changes(&ALL)?;
    let leader = site.await_leader_of(&ALL)?;
    let mut rest = ALL.iter().copied().filter(|id| *id != leader);
    let (wrong, other) = (rest.next().unwrap_or_default(), rest.next().unwrap_or_default());
    Ok((site, Roles { leader, wrong, other }))
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

/// Formats an empty directory with these options.
fn format(site: &ManagedQuorum, id: i32, options: &[&str]) -> TestResult<()> {
    let cluster = site.quorum.cluster_id.to_string();
    let file = text(site.quorum.controllers[&id].properties());
    let format = ["storage", "format", "-t", &cluster, "-c", &file, "--release-version", "4.3"];
    site.quorum.quorate(&[&format[..], options].concat())?.ok().map(drop)
}

fn copy(from: &Path, to: &Path) -> TestResult<()> {
    let status = Command::new("cp").arg("-a").args([from, to]).status();
    let copied = status.is_ok_and(|it| it.success());
    ensure!(copied, "cannot copy {} to {}", from.display(), to.display());
    Ok(())
}

/// Simulates a power cut after which the wrong controller starts first and leads its own quorum.
fn start_wrong_one_first(site: &mut ManagedQuorum, wrong: i32, right: [i32; 2]) -> TestResult<()> {
    site.power_cut();
    site.quorum.controller(wrong).start()?;
    site.await_leader_of(&[wrong])?;
    for id in right {
        site.quorum.controller(id).start()?;
    }
    Ok(())
}

#[test]
fn lost_disk_formatted_as_a_new_quorum() -> TestResult<()> {
    let (mut site, Roles { leader, wrong, other }) =
        three(Quorum::builder("mistake-standalone").dynamic())?;
    let right = [leader, other];
    site.kill_and_remove(wrong, &[""])?;
    format(&site, wrong, &["--standalone", "--no-probe"])?;
    site.quorum.controller(wrong).start()?;
    // It exits each time it is started.
    site.await_exits(wrong, 3)?;
    site.await_log(wrong, REPAIR)?;
    site.change(&right, 1)?;
    site.roll(&right)?;
    site.change(&right, 1)?;

    // The other controllers must not respond to it.
    start_wrong_one_first(&mut site, wrong, right)?;
    site.change(&right, 1)?;
    site.replace(wrong)?;
    site.finish()
}

#[test]
fn lost_disk_with_a_file_that_names_only_itself() -> TestResult<()> {
    let (mut site, roles) = three(Quorum::builder("mistake-lists-itself"))?;
    let (right, wrong) = (roles.right(), roles.wrong);
    site.kill_and_remove(wrong, &[""])?;
    let file = site.quorum.controllers[&wrong].properties().to_owned();
    let kept = site.quorum.path().join("right.properties");
    copy(&file, &kept)?;
    let alone = format!("{wrong}@{}", site.quorum.controllers[&wrong].address());
    site.quorum.controller(wrong).set_property("controller.quorum.voters", &alone)?;
    format(&site, wrong, &["--no-probe"])?;
    site.quorum.controller(wrong).start()?;
    site.await_log(wrong, REPAIR)?;
    site.change(&right, 1)?;
    site.roll(&right)?;
    site.change(&right, 1)?;

    start_wrong_one_first(&mut site, wrong, right)?;
    site.change(&right, 1)?;
    copy(&kept, &file)?;
    site.replace(wrong)?;
    site.finish()
}

#[test]
fn two_quorums_with_one_cluster_id_meet() -> TestResult<()> {
    let (mut theirs, _) = three(Quorum::builder("mistake-two-quorums-b").dynamic())?;
    theirs.change(&ALL, 2)?;
    theirs.roll(&ALL)?;
    let builder = Quorum::builder("mistake-two-quorums-a").dynamic();
    let (mut site, _) = three(builder.cluster_id(theirs.quorum.cluster_id))?;

    // All three start with the addresses of the other quorum, which is running and in a later epoch.
    site.power_cut();
    let addresses: Vec<String> = theirs.quorum.addresses().into_values().collect();
    let (key, wrong) = ("controller.quorum.bootstrap.servers", addresses.join(","));
    for id in ALL {
        let node = site.quorum.controller(id);
        node.set_property(key, &wrong)?;
        node.start()?;
    }
    site.change(&ALL, 1)?;
    theirs.change(&ALL, 1)?;
    for (quorum, count) in [(&site, 4), (&theirs, 6)] {
        for id in ALL {
            wait_for("each quorum has its own changes", DEADLINE, || {
                let found = quorum.changes_on(id)?;
                ensure!(found == (1..=count).collect(), "{id} has {found:?} of {count}");
                Ok(())
            })?;
        }
    }
    site.finish()?;
    theirs.finish()
}

#[test]
fn metadata_log_of_a_voter_is_deleted() -> TestResult<()> {
    let (mut site, Roles { leader, wrong, other }) = three(Quorum::builder("mistake-removes-log"))?;
    // Only these two have the latest changes, and one of them loses its log.
    site.quorum.controller(other).kill();
    site.change(&[leader, wrong], 3)?;
    site.quorum.controller(leader).kill();
    site.kill_and_remove(wrong, &["__cluster_metadata-0"])?;
    for id in [wrong, other] {
        site.quorum.controller(id).start()?;
    }
    site.await_log(wrong, "does not vote until")?;
    site.quorum.controller(leader).start()?;
    site.change(&ALL, 1)?;
    site.finish()
}

#[test]
fn vote_files_are_deleted() -> TestResult<()> {
    let (mut site, roles) = three(Quorum::builder("mistake-removes-votes").dynamic())?;
    let votes = ["quorate.vote", "__cluster_metadata-0/quorum-state"];
    for _ in 0..3 {
        site.power_cut();
        for id in roles.right() {
            site.kill_and_remove(id, &votes)?;
        }
        for id in ALL {
            site.quorum.controller(id).start()?;
        }
        site.change(&ALL, 1)?;
        site.await_all_changes(&ALL)?;
    }
    site.finish()
}

#[test]
fn quorum_is_restored_beside_the_running_one() -> TestResult<()> {
    let (mut site, roles) = three(Quorum::builder("mistake-restores").dynamic())?;
    let (right, wrong) = (roles.right(), roles.wrong);
    let backup = text(&site.quorum.path().join("backup"));
    let bootstrap = site.quorum.bootstrap();
    site.quorum.quorate(&["backup", "-b", &bootstrap, "--to", &backup, "--once"])?.ok()?;
    site.change(&ALL, 2)?;
    site.kill_and_remove(wrong, &[""])?;
    let file = text(site.quorum.controllers[&wrong].properties());
    let restore = ["restore", "--from", &backup, "-c", &file, "--standalone", "--no-probe"];
    site.quorum.quorate(&restore)?.ok()?;
    site.quorum.controller(wrong).start()?;
    site.await_log(wrong, REPAIR)?;
    site.change(&right, 1)?;
    site.roll(&right)?;
    site.change(&right, 1)?;
    site.replace(wrong)?;
    site.finish()
}

#[test]
fn old_copy_of_a_disk_is_put_back() -> TestResult<()> {
    let (mut site, Roles { leader, wrong, other }) =
        three(Quorum::builder("mistake-old-disk").dynamic())?;
    let dir = site.quorum.controllers[&wrong].dir().to_owned();
    let old = site.quorum.path().join("old");
    site.quorum.controller(wrong).stop(DEADLINE)?;
    copy(&dir, &old)?;
    site.quorum.controller(wrong).start()?;

    // Only the log is old. The node knows that records are missing, and does not vote for a candidate that lacks them
    // too.
    site.quorum.controller(other).kill();
    site.change(&[leader, wrong], 3)?;
    await_committed_mark(&mut site, wrong)?;
    site.quorum.controller(leader).kill();
    site.kill_and_remove(wrong, &["__cluster_metadata-0"])?;
    copy(&old.join("__cluster_metadata-0"), &dir.join("__cluster_metadata-0"))?;
    for id in [wrong, other] {
        site.quorum.controller(id).start()?;
    }
    site.await_log(wrong, "does not vote until")?;
    site.quorum.controller(leader).start()?;
    site.change(&ALL, 1)?;
    site.await_all_changes(&ALL)?;

    // The whole disk is old, and nothing on it shows that. But the other voter knows what it has acknowledged.
    await_committed_mark(&mut site, other)?;
    site.quorum.controller(other).kill();
    let recent = site.quorum.path().join("recent");
    site.quorum.controller(wrong).stop(DEADLINE)?;
    copy(&dir, &recent)?;
    site.quorum.controller(wrong).start()?;
    site.change(&[leader, wrong], 2)?;
    site.await_all_changes(&[leader, wrong])?;
    site.quorum.controller(leader).stop(DEADLINE)?;
    site.kill_and_remove(wrong, &[""])?;
    copy(&old, &dir)?;
    for id in [wrong, other] {
        site.quorum.controller(id).start()?;
    }
    site.await_log(other, &format!("voter {wrong} has lost records"))?;
    site.await_log(other, "has known no leader")?;

    // No voter knows that this copy is old. The last copy of the lost changes must be kept.
    site.kill_and_remove(wrong, &[""])?;
    copy(&recent, &dir)?;
    site.quorum.controller(wrong).start()?;
    site.await_leader_of(&[wrong, other])?;
    let last_copy = log_of(&site, leader)?;
    site.quorum.controller(leader).start()?;
    site.await_log(leader, REPAIR)?;
    ensure!(log_of(&site, leader)?.starts_with(&last_copy), "the last copy was changed");
    site.quorum.discard();
    Ok(())
}

/// A static quorum knows the voter by its id, and neither the log nor `quorum-state` says whose disk they come from.
#[test]
fn old_log_is_copied_to_a_new_disk() -> TestResult<()> {
    let (mut site, Roles { leader, wrong, other }) = three(Quorum::builder("mistake-new-disk"))?;
    let dir = site.quorum.controllers[&wrong].dir().to_owned();
    let old = site.quorum.path().join("old");
    site.quorum.controller(wrong).stop(DEADLINE)?;
    copy(&dir, &old)?;
    site.quorum.controller(wrong).start()?;
    site.quorum.controller(other).kill();
    site.change(&[leader, wrong], 3)?;

    site.kill_and_remove(wrong, &[""])?;
    format(&site, wrong, &[])?;
    copy(&old.join("__cluster_metadata-0"), &dir)?;
    site.quorum.controller(leader).kill();
    for id in [wrong, other] {
        site.quorum.controller(id).start()?;
    }
    site.await_log(wrong, "this voter has a new disk")?;
    site.quorum.controller(leader).start()?;
    site.change(&ALL, 1)?;
    site.await_all_changes(&ALL)?;
    site.finish()
}

/// The controllers agree on one of the two states, and keep every later change. One that has more records than the
/// leader follows only after an operator gave them up.
#[test]
fn controllers_are_restored_to_different_offsets() -> TestResult<()> {
    for later in [1, 2] {
        let (mut site, _) = three(Quorum::builder(&format!("mistake-restore-{later}")))?;
        let backup = text(&site.quorum.path().join("backup"));
        let address = site.quorum.controllers[&ALL[0]].address();
        let copy = ["backup", "--bootstrap", &address, "--to", &backup, "--once"];
        let first = site.quorum.quorate(&copy)?.ok()?;
        let offset = first.out.split("everything committed up to offset ").nth(1);
        let offset: String =
            offset.unwrap_or_default().chars().take_while(char::is_ascii_digit).collect();
        site.change(&ALL, 2)?;
        site.quorum.quorate(&copy)?.ok()?;
        let attempt = attempt(0);
        for (index, id) in ALL.into_iter().enumerate() {
            site.kill_and_remove(id, &[""])?;
            let file = text(site.quorum.controllers[&id].properties());
            let all = [
                "restore",
                "--from",
                &backup,
                "--config",
                &file,
                "--no-probe",
                "--attempt",
                &attempt,
            ];
            let to = ["--offset", &offset];
            let options: &[&str] = if index < later { &[] } else { &to };
            site.quorum.quorate(&[&all[..], options].concat())?.ok()?;
        }
        for (index, id) in ALL.into_iter().enumerate() {
            if (later, index) == (2, 2) {
                // The third one has the longest log. It would need no repair if it were elected.
                site.await_leader_of(&ALL[..2])?;
            }
            site.quorum.controller(id).start()?;
        }
        let mut kept = BTreeSet::new();
        let mut replaced = BTreeSet::new();
        for round in 0..3 {
            let change = 6 + round;
            site.wait("a change is acknowledged", |it| it.try_change(&ALL, change))?;
            kept.insert(change);
            site.wait("the controllers agree", |it| {
                for id in ALL {
                    let said = fs::read_to_string(it.quorum.controllers[&id].log());
                    if said.is_ok_and(|it| it.contains(REPAIR)) && replaced.insert(id) {
                        it.replace(id)?;
                    }
                }
                let states = ALL.iter().map(|id| it.changes_on(*id));
                let states: Vec<BTreeSet<i32>> = states.collect::<TestResult<_>>()?;
                ensure!(states.iter().all(|it| *it == states[0]), "they differ: {states:?}");
                ensure!(states[0].is_superset(&kept), "{states:?} lack some of {kept:?}");
                Ok(())
            })?;
            let leader = site.await_leader_of(&ALL)?;
            site.quorum.controller(leader).kill();
            site.quorum.controller(leader).start()?;
        }
        site.quorum.discard();
    }
    Ok(())
}

/// A value for `restore --attempt`.
fn attempt(seconds_ago: u64) -> String {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    (now.as_secs() - seconds_ago).to_string()
}

/// The snapshots end at the same offset, in different epochs.
#[test]
fn controller_of_an_earlier_restore_is_replaced() -> TestResult<()> {
    let (mut site, _) = three(Quorum::builder("mistake-restore-attempts"))?;
    let backup = text(&site.quorum.path().join("backup"));
    let address = site.quorum.controllers[&ALL[0]].address();
    site.quorum.quorate(&["backup", "--bootstrap", &address, "--to", &backup, "--once"])?.ok()?;
    let (earlier, later) = (attempt(10), attempt(0));
    for (id, attempt) in ALL.into_iter().zip([&later, &later, &earlier]) {
        site.kill_and_remove(id, &[""])?;
        let file = text(site.quorum.controllers[&id].properties());
        let restore =
            ["restore", "--from", &backup, "--config", &file, "--no-probe", "--attempt", attempt];
        site.quorum.quorate(&restore)?.ok()?;
    }
    for id in &ALL[..2] {
        site.quorum.controller(*id).start()?;
    }
    site.wait("a change is acknowledged", |it| it.try_change(&ALL[..2], 6))?;
    site.replace(ALL[2])?;
    site.wait("it has the change", |it| {
        ensure!(it.changes_on(ALL[2])?.contains(&6), "not yet");
        Ok(())
    })?;
    site.quorum.discard();
    Ok(())
}

/// Waits until the controller has saved that everything committed by now is committed. It saves this about once per
/// second.
fn await_committed_mark(site: &mut ManagedQuorum, id: i32) -> TestResult<()> {
    let file = site.quorum.controllers[&id].dir().join("quorate.committed");
    // The first new value may be older than the last change.
    for _ in 0..2 {
        let before = fs::read(&file).unwrap_or_default();
        site.wait("the committed offset is written", |_| {
            ensure!(fs::read(&file).is_ok_and(|it| it != before), "it is the old one");
            Ok(())
        })?;
    }
    Ok(())
}

/// The first segment of a controller's log. It contains everything that these tests write.
fn log_of(site: &ManagedQuorum, id: i32) -> TestResult<Vec<u8>> {
    let name = "__cluster_metadata-0/00000000000000000000.log";
    let path: PathBuf = site.quorum.controllers[&id].dir().join(name);
    fs::read(&path).map_err(|e| Failure(format!("{}: {e}", path.display())))
}

#[test]
fn broker_has_the_node_id_of_a_voter() -> TestResult<()> {
    let builder = Quorum::builder("mistake-node-id").broker(KafkaVersion::V4_3_0);
    let (mut site, Roles { leader, wrong, other }) = three(builder)?;
    site.quorum.controller(wrong).kill();
    let controllers: Vec<String> = site.quorum.addresses().into_values().collect();
    let broker = site.quorum.brokers.get_mut(&1).ok_or_else(|| Failure::new("no broker"))?;
    give_id_of_voter(broker, wrong, &controllers.join(","))?;
    wait_for("the broker reads the metadata log", DEADLINE, || {
        let said = fs::read(broker.log()).unwrap_or_default();
        let said = String::from_utf8_lossy(&said);
        ensure!(said.contains(&format!("id={wrong}] Completed transition to Follower")), "not yet");
        Ok(())
    })?;

    // One controller and the broker must not count as a majority of three.
    site.quorum.controller(other).kill();
    for _ in 0..2 {
        ensure!(site.try_change(&[leader], 100).is_err(), "the broker acknowledged a change");
    }
    site.quorum.controller(leader).kill();
    for id in [wrong, other] {
        site.quorum.controller(id).start()?;
    }
    site.change(&[wrong, other], 1)?;
    site.quorum.controller(leader).start()?;
    site.finish()
}

/// Gives a broker the node id of a voter. Without `controller.quorum.voters`, nothing in the broker's configuration
/// shows this mistake.
fn give_id_of_voter(broker: &mut Node, id: i32, controllers: &str) -> TestResult<()> {
    broker.kill();
    broker.set_property("node.id", &id.to_string())?;
    broker.set_property("controller.quorum.voters", "")?;
    broker.set_property("controller.quorum.bootstrap.servers", controllers)?;
    let meta = broker.dir().join("meta.properties");
    let fault = |e: std::io::Error| Failure(format!("{}: {e}", meta.display()));
    let text = fs::read_to_string(&meta).map_err(fault)?;
    fs::write(&meta, text.replace("node.id=1\n", &format!("node.id={id}\n"))).map_err(fault)?;
    // Kafka's raft client fails with an IllegalStateException if it remembers the leader, and by chance asks that node first.
    let memory = broker.dir().join("__cluster_metadata-0/quorum-state");
    fs::remove_file(&memory).map_err(fault)?;
    broker.start()
}

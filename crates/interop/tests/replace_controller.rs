//! `quorate quorum replace-controller`: voters that lost their disks, or were formatted as a separate quorum by
//! mistake, become voters again with one command. The command never replaces the old directory of a running controller.
use quorate_interop::{
    Controller, DEADLINE, Failure, KafkaVersion, Process, Quorum, TestResult, ToolOutput, ensure,
    quorate_binary, wait_for,
};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const OURS: Controller = Controller::Quorate;
const FIRST: i32 = 3001;

fn three(name: &str, programs: [Controller; 3]) -> TestResult<Quorum> {
    let mut quorum =
        programs.into_iter().fold(Quorum::builder(name).dynamic(), |it, program| it.voter(program));
    quorum = quorum.release_version("4.3");
    let mut quorum = quorum.start()?;
    quorum.await_caught_up(&[FIRST, FIRST + 1, FIRST + 2])?;
    Ok(quorum)
}

fn a_follower(quorum: &mut Quorum) -> TestResult<i32> {
    let (leader, _) = quorum.await_leader()?;
    Ok(if leader == FIRST { FIRST + 1 } else { FIRST })
}

fn file(quorum: &Quorum, id: i32) -> String {
    quorum.controllers[&id].properties().display().to_string()
}

fn remove(dir: &Path) -> TestResult<()> {
    fs::remove_dir_all(dir).map_err(|e| Failure(format!("{}: {e}", dir.display())))
}

fn replace(quorum: &Quorum, id: i32, more: &[&str]) -> TestResult<ToolOutput> {
    let file = file(quorum, id);
    quorum.quorate(&[&["quorum", "replace-controller", "--config", &file], more].concat())
}

/// Waits until all three are voters, this one with the directory id from its `meta.properties`.
fn is_whole_again(quorum: &mut Quorum, id: i32) -> TestResult<()> {
    let meta = quorum.controllers[&id].dir().join("meta.properties");
    let text =
        fs::read_to_string(&meta).map_err(|e| Failure(format!("{}: {e}", meta.display())))?;
    quorum.await_leader_where("all three vote", |_, seen| {
        let new = seen.current_voters.iter().find(|it| it.replica_id == id);
        seen.current_voters.len() == 3
            && new.is_some_and(|it| text.contains(&it.replica_directory_id.to_string()))
    })?;
    quorum.await_caught_up(&[FIRST, FIRST + 1, FIRST + 2]).map(drop)
}

/// The old directories that the command has renamed.
fn set_aside(dir: &Path) -> Vec<PathBuf> {
    let name = format!("{}.replaced-", dir.file_name().unwrap_or_default().to_string_lossy());
    let all = dir.parent().and_then(|it| fs::read_dir(it).ok()).into_iter().flatten().flatten();
    all.map(|it| it.path())
        .filter(|it| it.file_name().is_some_and(|it| it.to_string_lossy().starts_with(&name)))
        .collect()
}

#[test]
fn lost_disk_is_replaced_with_one_command() -> TestResult<()> {
    let mut quorum = three("replace-lost", [OURS; 3])?;
    let id = a_follower(&mut quorum)?;
    let dir = quorum.controllers[&id].dir().to_owned();
    // The command refuses to replace a voter whose own directory is still there, running or not.
    replace(&quorum, id, &[])?.ends_with(0, "Nothing is to be done")?;
    quorum.controller(id).kill();
    replace(&quorum, id, &[])?.ends_with(3, "start the controller")?;

    remove(&dir)?;
    // The format command for a new quorum, with a new cluster id, as in the guide.
    let file = file(&quorum, id);
    quorum.quorate(&["storage", "format", "-t", "other", "-c", &file, "--standalone"])?.ok()?;
    let cluster = quorum.cluster_id.to_string();
    replace(&quorum, id, &[])?.ends_with(3, &format!("add --cluster-id {cluster}"))?;
    let confirmed = replace(&quorum, id, &["--cluster-id", &cluster, "--dry-run"])?;
    confirmed.ends_with(0, "belongs to cluster other")?;

    remove(&dir)?;
    let preview =
        replace(&quorum, id, &["--dry-run"])?.ends_with(0, "DRY RUN: nothing was changed")?;
    ensure!(preview.out.contains("remove the old voter"), "{}", preview.fault("lacks a step"));
    ensure!(!dir.exists(), "a preview has written");
    quorum.replace_controller(id)?;
    is_whole_again(&mut quorum, id)?;
    replace(&quorum, id, &[])?.ends_with(0, "Nothing is to be done")?;
    quorum.finish()
}

#[test]
fn directory_formatted_as_own_quorum_is_set_aside_and_joins() -> TestResult<()> {
    let mut quorum = three("replace-wrong", [OURS; 3])?;
    let id = a_follower(&mut quorum)?;
    let dir = quorum.controllers[&id].dir().to_owned();
    quorum.controller(id).kill();
    let identity = dir.join("meta.properties");
    let known = fs::read(&identity).map_err(|e| Failure(e.to_string()))?;
    remove(&dir)?;
    let (cluster, file) = (quorum.cluster_id.to_string(), file(&quorum, id));
    // The format command for a new quorum is refused while the quorum works.
    let format = ["storage", "format", "-t", &cluster, "-c", &file, "--standalone"];
    let refused = quorum.quorate(&format)?.ends_with(3, "has a quorum already")?;
    ensure!(refused.err.contains("replace-controller --config"), "{}", refused.fault("no way out"));
    ensure!(!dir.exists(), "it was formatted all the same");
    quorum.quorate(&[&format[..], &["--no-probe"]].concat())?.ok()?;
    // The directory was formatted but never used.
    replace(&quorum, id, &["--dry-run"])?.ends_with(0, "as if the quorum were new")?;
    // Let it lead its own quorum, so that its log starts with different records.
    let own = quorum.controllers[&id].address();
    let alone = format!("controller.quorum.bootstrap.servers={own}");
    let log = quorum.path().join("alone");
    let mut command = Command::new(quorate_binary()?);
    command.args(["server", &file, "--override", &alone]);
    let mut running = Process::spawn("alone", &mut command, &log)?;
    wait_for("it leads alone", DEADLINE, || {
        let status = ["quorum", "-b", &own, "--timeout-ms", "1000", "status"];
        quorum.quorate(&status)?.says(&format!("LeaderId:               {id}")).map(drop)
    })?;
    replace(&quorum, id, &[])?.ends_with(3, "Stop the controller, then run this again")?;
    running.kill();
    // The same log under the directory id that the quorum knows is not the quorum's log either.
    let write = |text: &[u8]| fs::write(&identity, text).map_err(|e| Failure(e.to_string()));
    let own = fs::read(&identity).map_err(|e| Failure(e.to_string()))?;
    write(&known)?;
    replace(&quorum, id, &["--dry-run"])?.ends_with(0, "holds the log of another quorum")?;
    write(&own)?;

    let printed = quorum.replace_controller(id)?;
    ensure!(printed.contains("holds the log of another quorum"), "{printed}");
    let aside = set_aside(&dir);
    ensure!(
        aside.len() == 1 && aside[0].join("__cluster_metadata-0").is_dir(),
        "the wrong log was not kept: {aside:?}"
    );
    is_whole_again(&mut quorum, id)?;
    quorum.finish()
}

#[test]
fn living_voter_is_never_replaced_and_a_lost_majority_is_named() -> TestResult<()> {
    let mut quorum = three("replace-refused", [OURS; 3])?;
    let id = a_follower(&mut quorum)?;
    // Use the same node.id with an empty directory, while the controller runs on its own directory.
    let text = fs::read_to_string(file(&quorum, id)).map_err(|e| Failure(e.to_string()))?;
    let elsewhere = quorum.path().join("elsewhere");
    let other = quorum.path().join("other.properties");
    let text = format!("{text}\nlog.dirs={}\n", elsewhere.display());
    fs::write(&other, text).map_err(|e| Failure(e.to_string()))?;
    let with_other = ["quorum", "replace-controller", "-c", &other.display().to_string()];
    quorum.quorate(&with_other)?.ends_with(3, "the old directory may be alive")?;
    ensure!(!elsewhere.exists(), "it was formatted all the same");

    let others: Vec<i32> = quorum.controllers.keys().copied().filter(|it| *it != id).collect();
    quorum.controller(id).kill();
    quorum.controller(others[0]).kill();
    let dir = quorum.controllers[&id].dir().to_owned();
    remove(&dir)?;
    let refused = replace(&quorum, id, &["--timeout-ms", "6000"])?;
    // The last leader takes a moment to notice that it has lost its majority.
    let refused = refused.ends_with(3, "majority")?;
    ensure!(refused.err.contains("quorate recover"), "{}", refused.fault("names no way out"));
    ensure!(!dir.exists(), "it was formatted all the same");
    quorum.discard();
    Ok(())
}

#[test]
fn static_voter_gets_its_disk_back() -> TestResult<()> {
    let builder = (0..3).fold(Quorum::builder("replace-static"), |it, _| it.voter(OURS));
    let mut quorum = builder.start()?;
    quorum.await_caught_up(&[FIRST, FIRST + 1, FIRST + 2])?;
    let id = a_follower(&mut quorum)?;
    quorum.controller(id).kill();
    remove(quorum.controllers[&id].dir())?;
    let printed = quorum.replace_controller(id)?;
    ensure!(printed.contains("static quorum"), "{printed}");
    quorum.await_caught_up(&[FIRST, FIRST + 1, FIRST + 2])?;
    quorum.finish()
}

#[test]
fn lost_disk_is_replaced_in_a_quorum_led_by_kafka() -> TestResult<()> {
    let kafka = Controller::Java(KafkaVersion::V4_3_0);
    let mut quorum = three("replace-mixed", [kafka, kafka, OURS])?;
    let id = FIRST + 2;
    // A Kafka controller is the leader now. It removes and adds the voter.
    quorum.controller(id).kill();
    remove(quorum.controllers[&id].dir())?;
    quorum.replace_controller(id)?;
    is_whole_again(&mut quorum, id)?;
    quorum.finish()
}

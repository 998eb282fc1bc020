//! `quorate restore` and `quorate recover` at the wrong time: while the quorum works, or with directories of two
//! quorums. They must refuse or warn, and keep all acknowledged metadata.
use quorate_interop::{
    Controller, DEADLINE, Failure, Process, Quorum, TestResult, ensure, quorate_binary, wait_for,
};
use std::fs;
use std::process::Command;

const FIRST: i32 = 3001;

fn three(name: &str) -> TestResult<Quorum> {
    let builder = (0..3).fold(Quorum::builder(name), |it, _| it.voter(Controller::Quorate));
    let mut quorum = builder.dynamic().start()?;
    quorum.await_caught_up(&[FIRST, FIRST + 1, FIRST + 2])?;
    Ok(quorum)
}

fn dir(quorum: &Quorum, id: i32) -> String {
    quorum.controllers[&id].dir().display().to_string()
}

fn file(quorum: &Quorum, id: i32) -> String {
    quorum.controllers[&id].properties().display().to_string()
}

fn lose_disk(quorum: &mut Quorum, id: i32) -> TestResult<()> {
    quorum.controller(id).kill();
    let dir = dir(quorum, id);
    fs::remove_dir_all(&dir).map_err(|e| Failure(format!("{dir}: {e}")))
}

#[test]
fn restore_refuses_while_the_quorum_works() -> TestResult<()> {
    let mut quorum = three("restore-beside")?;
    let backup = quorum.path().join("backup").display().to_string();
    let bootstrap = quorum.bootstrap();
    let copy = ["backup", "--bootstrap", &bootstrap, "--to", &backup, "--once"];
    quorum.quorate(&copy)?.ok()?;
    let (leader, _) = quorum.await_leader()?;
    let lost = if leader == FIRST { FIRST + 1 } else { FIRST };
    lose_disk(&mut quorum, lost)?;

    let file = file(&quorum, lost);
    let restore = ["restore", "--from", &backup, "--config", &file, "--standalone"];
    let refused = quorum.quorate(&restore)?.ends_with(3, "works:")?;
    let names_it = refused.err.contains("quorate quorum replace-controller --config");
    ensure!(names_it, "{}", refused.fault("names no way out"));
    ensure!(!quorum.controllers[&lost].dir().exists(), "it wrote a directory");
    // With `--no-probe` the command reports what it has not checked.
    let offline = [&restore[..], &["--no-probe"]].concat();
    quorum.quorate(&offline)?.ends_with(0, "NOT CHECKED, because of --no-probe")?;
    quorum.discard();
    Ok(())
}

#[test]
fn recover_refuses_directories_of_two_quorums() -> TestResult<()> {
    let mut quorum = three("recover-two-quorums")?;
    let (leader, _) = quorum.await_leader()?;
    let wrong = if leader == FIRST { FIRST + 1 } else { FIRST };
    lose_disk(&mut quorum, wrong)?;
    let (cluster, file) = (quorum.cluster_id.to_string(), file(&quorum, wrong));
    let format = ["storage", "format", "-t", &cluster, "-c", &file, "--standalone", "--no-probe"];
    quorum.quorate(&format)?.ok()?;
    let own = quorum.controllers[&wrong].address();
    let alone = format!("controller.quorum.bootstrap.servers={own}");
    let mut command = Command::new(quorate_binary()?);
    command.args(["server", &file, "--override", &alone]);
    let mut running = Process::spawn("alone", &mut command, &quorum.path().join("alone"))?;
    wait_for("it leads alone", DEADLINE, || {
        let status = ["quorum", "-b", &own, "--timeout-ms", "1000", "status"];
        quorum.quorate(&status)?.says(&format!("LeaderId:               {wrong}")).map(drop)
    })?;
    running.kill();
    for id in FIRST..FIRST + 3 {
        quorum.controller(id).kill();
    }

    let all: Vec<String> = (FIRST..FIRST + 3).map(|id| dir(&quorum, id)).collect();
    let recover = ["recover", &all[0], &all[1], &all[2], "--execute", "--accept-loss"];
    let forced = [&recover[..], &["--ignore-majority"]].concat();
    for args in [&recover[..], &forced] {
        let refused = quorum.quorate(args)?.ends_with(3, "are not copies of one log")?;
        ensure!(
            refused.err.contains(&dir(&quorum, wrong)),
            "{}",
            refused.fault("does not name it")
        );
    }
    quorum.discard();
    Ok(())
}

#[test]
fn second_recovery_is_refused_or_warned_of() -> TestResult<()> {
    let mut quorum = three("recover-twice")?;
    for id in FIRST..FIRST + 3 {
        quorum.controller(id).kill();
    }
    let (one, other) = (dir(&quorum, FIRST), dir(&quorum, FIRST + 1));
    let do_it = ["--execute", "--accept-loss"];
    let first = quorum.quorate(&[&["recover", &one], &do_it[..]].concat())?;
    let first = first.ends_with(0, "only ONE controller of a cluster may be recovered")?;
    first.says(&format!("node {} or {}", FIRST + 1, FIRST + 2))?;
    quorum.controller(FIRST).start()?;
    quorum.await_leader_where("it leads alone", |id, seen| {
        id == FIRST && seen.current_voters.len() == 1
    })?;
    let second = quorum.quorate(&[&["recover", &other], &do_it[..]].concat())?;
    second.ends_with(3, "a leader exists")?;
    // With `--no-probe` the command reports what it has not checked.
    let offline = quorum.quorate(&["recover", &other, "--no-probe"])?;
    let offline = offline.ends_with(0, "NOT CHECKED, because of --no-probe")?;
    offline.says(&format!("If the voters {FIRST}"))?;
    quorum.discard();
    Ok(())
}

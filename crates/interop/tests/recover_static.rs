//! Follows the steps that `quorate recover` prints: a static quorum gets all its voters back, and a recovery that was a
//! mistake is undone.

use quorate_interop::{
    Controller, DEADLINE, Failure, HeartbeatingBrokers, Quorum, TestResult, ToolOutput, ensure,
    wait_for,
};
use std::fs;

const FIRST: i32 = 3001;

fn quorum(name: &str, dynamic: bool) -> TestResult<Quorum> {
    let builder = Quorum::builder(name).release_version("4.3");
    let builder = (0..3).fold(builder, |builder, _| builder.voter(Controller::Quorate));
    if dynamic { builder.dynamic().start() } else { builder.start() }
}

fn directory(quorum: &mut Quorum, id: i32) -> String {
    quorum.controller(id).dir().display().to_string()
}

fn succeeds(ran: ToolOutput) -> TestResult<String> {
    match ran.code {
        0 => Ok(ran.out),
        _ => Err(ran.fault("should succeed")),
    }
}

/// The value of `controller.quorum.voters` for these nodes.
fn list(quorum: &Quorum, ids: &[i32]) -> String {
    let addresses = quorum.addresses();
    ids.iter().map(|id| format!("{id}@{}", addresses[id])).collect::<Vec<_>>().join(",")
}

#[test]
fn static_quorum_gets_its_voters_back_by_the_printed_steps() -> TestResult<()> {
    let mut quorum = quorum("recover-static-steps", false)?;
    quorum.await_leader()?;
    let all = [FIRST, FIRST + 1, FIRST + 2];
    quorum.await_caught_up(&all)?;
    quorum.kill_controllers();
    let kept = directory(&mut quorum, FIRST);
    let file = quorum.controller(FIRST).properties().display().to_string();
    let recover = ["recover", &kept, "--config", &file, "--execute", "--accept-loss"];
    let printed = succeeds(quorum.quorate(&recover)?)?;
    for id in &all[1..] {
        ensure!(printed.contains(&format!("Add node {id}.")), "no step for {id}: {printed}");
    }
    let alone = list(&quorum, &all[..1]);
    quorum.controller(FIRST).set_property("controller.quorum.voters", &alone)?;
    quorum.controller(FIRST).start()?;
    quorum.await_leader_where("it leads alone", |_, seen| seen.current_voters.len() == 1)?;
    for count in 2..=3 {
        let (voters, new) = (list(&quorum, &all[..count]), all[count - 1]);
        quorum.controller(new).set_property("controller.quorum.voters", &voters)?;
        // This removes the old directory, formats a new one and starts the node.
        quorum.lose_disk(new)?;
        let (leader, _) = quorum.await_leader()?;
        let (mut others, last): (Vec<i32>, Vec<i32>) =
            all[..count - 1].iter().partition(|id| **id != leader);
        others.extend(last);
        for id in others {
            let node = quorum.controller(id);
            node.set_property("controller.quorum.voters", &voters)?;
            node.stop(DEADLINE)?;
            node.start()?;
            quorum.await_leader()?;
        }
        quorum.await_leader_where("it votes", |_, seen| seen.current_voters.len() == count)?;
        quorum.await_caught_up(&all[..count])?;
    }
    quorum.finish()
}

#[test]
fn mistaken_recovery_is_undone_by_the_other_voters() -> TestResult<()> {
    let mut quorum = quorum("recover-mistake", true)?;
    quorum.await_leader()?;
    let all = [FIRST, FIRST + 1, FIRST + 2];
    quorum.await_caught_up(&all)?;
    quorum.kill_controllers();
    let directories = all.map(|id| directory(&mut quorum, id));
    let options = ["--execute", "--accept-loss"];
    succeeds(quorum.quorate(&[&["recover", &directories[0]], &options[..]].concat())?)?;
    // If the others ran already, they would elect a leader, and the recovered node would stop by itself.
    quorum.controller(FIRST).start()?;
    quorum.await_leader_where("it leads alone", |_, seen| seen.current_voters.len() == 1)?;
    // Until a broker has used it, it would still give way.
    let address = quorum.addresses()[&FIRST].clone();
    wait_for("a broker registers", DEADLINE, || {
        HeartbeatingBrokers::start(&address, std::slice::from_ref(&address), quorum.cluster_id, 1)
    })?;
    for id in &all[1..] {
        quorum.controller(*id).start()?;
    }
    for id in &all[1..] {
        let log = quorum.controller(*id).log().to_owned();
        wait_for("it names both ways out", DEADLINE, || {
            let said = fs::read_to_string(&log).map_err(|e| Failure(e.to_string()))?;
            ensure!(said.contains("replace-controller"), "{id}: {said}");
            ensure!(said.contains("recovered by mistake"), "{id}: {said}");
            Ok(())
        })?;
    }
    quorum.kill_controllers();
    let undo = ["recover", &directories[1], &directories[2]];
    let printed = succeeds(quorum.quorate(&[&undo, &options[..]].concat())?)?;
    ensure!(printed.contains(&format!("For node {FIRST}: ")), "{printed}");
    for id in &all[1..] {
        quorum.controller(*id).start()?;
    }
    quorum.await_leader_where("two voters have a leader", |_, seen| {
        seen.current_voters.iter().map(|it| it.replica_id).eq(all[1..].iter().copied())
    })?;
    quorum.await_caught_up(&all[1..])?;
    quorum.replace_controller(FIRST)?;
    quorum.await_leader_where("three voters", |_, seen| seen.current_voters.len() == 3)?;
    quorum.await_caught_up(&all)?;
    quorum.finish()
}

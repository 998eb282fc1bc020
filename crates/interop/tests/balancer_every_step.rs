//! A drill: during one removal, the balancer is killed before and after each kind of record and request. Then it is frozen between
//! a record and its request. The client behaves like Strimzi's operator.
//!
//! The balancer that dies is this test program, started again. It runs the product's `serve`, and signals itself at a step.

use crate::balancer::{
    Balancer, Traffic, await_empty, await_throttles, create_filled, moving, progress, with_cordon,
};
use quorate_balancer_server::{Settings, serve};
use quorate_interop::{Cluster, DEADLINE, Failure, KafkaVersion, TestResult, ensure, wait_for};
use quorate_operations::{Action, ClientResponse, KafkaRequest, Record, Waiter};
use std::collections::BTreeSet;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;

const TEST: &str = "balancer_every_step::removal_survives_a_kill_at_every_step";
/// Set in a child process that runs as the balancer. Holds the path of its properties file.
const PROPERTIES: &str = "QUORATE_DYING_BALANCER";
const SETTINGS: &str = "quorate.balancer.take.over.ms=5000\n";
const REMOVE: &str = "POST remove_broker?json=true&replication_throttle=50000000&brokerid=4";
const ADD: &str = "POST add_broker?json=true&dryrun=false&brokerid=4";

#[test]
fn removal_survives_a_kill_at_every_step() -> TestResult<()> {
    if let Some(properties) = std::env::var_os(PROPERTIES) {
        return be_the_balancer(Path::new(&properties));
    }
    let mut cluster =
        Cluster::builder("balancer-steps").brokers(4, KafkaVersion::V4_4_0).start()?;
    create_filled(&cluster, "orders", 12, 3, 500_000)?;
    create_filled(&cluster, "ledger", 6, 3, 0)?;
    let traffic = Traffic::start(&cluster, "ledger", 6)?;

    let (task, steps) = remove_while_killed(&cluster)?;
    println!("killed {} times:\n{steps}", steps.lines().count());
    for step in [
        "write a proposal",
        "write an approval",
        "take over",
        "record Completed",
        "send set",
        "send move",
        "send remove",
    ] {
        for when in ["before", "after"] {
            ensure!(steps.contains(&format!("{when} {step}")), "it was not killed {when} {step}");
        }
    }
    await_empty(&cluster, 4)?;
    let balancer = frozen_before_its_request(&cluster)?;
    await_throttles(&cluster, &[1, 2, 3, 4], &with_cordon(&[], 4))?;
    let records = traffic.finish(&cluster)?;
    ensure!(records > 100, "only {records} records were written meanwhile");

    cluster.broker(4).kill();
    balancer.await_completed(&task, DEADLINE)?;
    balancer.stop()?;
    cluster.discard();
    Ok(())
}

/// Returns the task, and the steps at which a balancer died.
fn remove_while_killed(cluster: &Cluster) -> TestResult<(String, String)> {
    let mut balancer = Balancer::start_program(cluster, "killed", SETTINGS, this_program)?;
    let mut finished = 0;
    // Repeats a request until a balancer responds. One that has died is started again.
    let mut insist = |what: &str, request: &mut dyn FnMut(&Balancer) -> TestResult<String>| {
        wait_for(what, 10 * DEADLINE, || {
            if !balancer.process().is_running() {
                balancer.restart()?;
            }
            request(&balancer)
        })
    };
    insist("there is a plan", &mut |it| it.run(&format!("{REMOVE}&dryrun=true")))?;
    let task =
        insist("the removal is approved", &mut |it| it.run(&format!("{REMOVE}&dryrun=false")))?;
    let end = insist("the removal ends", &mut |it| {
        if let Some((now, _)) = progress(it)? {
            if now < finished {
                return Ok(format!("the progress fell from {finished} to {now}"));
            }
            finished = now;
        }
        let status = it.status(&task)?.unwrap_or_else(|| "forgotten".to_owned());
        ensure!(status != "InExecution", "it still runs");
        Ok(status)
    })?;
    ensure!(end == "Completed", "{end}\n{}", balancer.log());
    let file = cluster.path().join("killed.steps");
    let steps = wait_for("the last balancer has died", DEADLINE, || {
        let steps = std::fs::read_to_string(&file).unwrap_or_default();
        ensure!(steps.contains("after record Completed"), "{steps}");
        Ok(steps)
    })?;
    Ok((task, steps))
}

/// The successor adds broker 4 and removes it again. The frozen request would give it a replica after that. Returns the successor.
fn frozen_before_its_request(cluster: &Cluster) -> TestResult<Balancer> {
    let mut frozen = Balancer::start_program(cluster, "frozen", SETTINGS, this_program)?;
    frozen.await_api()?;
    let file = cluster.path().join("frozen.steps");
    let successor = std::thread::scope(|scope| {
        // It may freeze before it responds.
        scope.spawn(|| frozen.request(ADD));
        wait_for("the balancer is frozen", DEADLINE, || {
            ensure!(file.exists(), "it still runs");
            Ok(())
        })?;
        Balancer::start(cluster, "successor", SETTINGS)
    })?;
    successor.await_api()?;
    for request in [ADD, &format!("{REMOVE}&dryrun=false")] {
        successor.await_completed(&successor.run(request)?, 3 * DEADLINE)?;
    }
    let end = frozen.process().wait_exit(DEADLINE)?;
    ensure!(end.signal() == Some(9), "its timer has not killed the frozen balancer: {end}");
    ensure!(moving(cluster, 1)? == 0, "something moves after the end");
    await_empty(cluster, 4)?;
    Ok(successor)
}

fn this_program(properties: &Path) -> TestResult<Command> {
    let program = std::env::current_exe().map_err(|error| Failure(error.to_string()))?;
    let mut command = Command::new(program);
    command.args(["--exact", TEST, "--nocapture"]).env(PROPERTIES, properties);
    Ok(command)
}

/// Dies at the first step at which no earlier process has died. A file next to its properties lists those steps.
fn be_the_balancer(properties: &Path) -> TestResult<()> {
    let settings = Settings::read(properties, &[]).map_err(Failure)?;
    let file = properties.with_extension("steps");
    let earlier = std::fs::read_to_string(&file).unwrap_or_default();
    let freezes = properties.ends_with("frozen.properties");
    // The last action of the executor, and the last one for a client. Each counts as unfinished until the next action begins.
    let mut unfinished: [Option<String>; 2] = [None, None];
    let mut before = |action: &Action| {
        let of_client = matches!(
            action,
            Action::Write(..) | Action::Respond(..) | Action::ReadTopic(Waiter::Client(_))
        );
        let last = &mut unfinished[usize::from(of_client)];
        let step = match action {
            Action::ReadTopic(_) | Action::ObserveMoves(_) => {
                last.take().map(|it| format!("after {it}"))
            }
            _ => name(action).map(|it| format!("before {}", last.insert(it))),
        };
        let is_new = |step: &String| earlier.lines().all(|it| it != step);
        if let Some(step) =
            step.filter(|it| if freezes { it.starts_with("before send move") } else { is_new(it) })
        {
            std::fs::write(&file, format!("{earlier}{step}\n")).expect("the folder is writable");
            let signal = if freezes { "-STOP" } else { "-KILL" };
            Command::new("kill")
                .args([signal, &std::process::id().to_string()])
                .status()
                .expect("kill runs");
            // Another thread may get the signal a moment later.
            loop {
                std::thread::park();
            }
        }
    };
    serve(&settings, &mut before).map_err(Failure)
}

/// The kind of an action that changes something, or that tells a client its task.
fn name(action: &Action) -> Option<String> {
    Some(match action {
        Action::TakeOver => "take over".to_owned(),
        Action::Write(_, records) => match records.last()? {
            Record::Approval(..) => "write an approval".to_owned(),
            _ => "write a proposal".to_owned(),
        },
        Action::Respond(_, Ok(ClientResponse::Task(task))) => format!("respond {:?}", task.status),
        Action::WriteAsOwner(records) => {
            let part = |record: &Record| match record {
                Record::Operation(_, it) => Some(format!(" {:?}", it.phase)),
                Record::Owner(it) => Some(kinds(&it.next)),
                _ => None,
            };
            format!("record{}", records.iter().filter_map(part).collect::<String>())
        }
        Action::Send(requests) => format!("send{}", kinds(requests)),
        _ => return None,
    })
}

fn kinds(requests: &[KafkaRequest]) -> String {
    let kind = |request: &KafkaRequest| match request {
        KafkaRequest::Move(_) => " move",
        KafkaRequest::CancelMove(_) => " cancel",
        KafkaRequest::MoveDirectory(..) => " disk",
        KafkaRequest::ElectPreferredLeader(_) => " elect",
        KafkaRequest::SetConfig(..) => " set",
        KafkaRequest::RemoveConfig(_) => " remove",
    };
    requests.iter().map(kind).collect::<BTreeSet<_>>().into_iter().collect()
}

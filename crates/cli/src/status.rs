//! `quorate status`: the controllers, and what needs attention.

use crate::args::{Parsed, json, option};
use crate::failure::Failure;
use crate::quorum::leader::explain_delay;
use crate::quorum::leader::quorum_of;
use crate::quorum::observe::observe_from;
use crate::quorum::{connection, questions, raise, several};
use clap::Command;
use quorate_base::NodeId;
use quorate_client::{DescribedQuorum, Quorum};
use quorate_config::combined::controller_id;
use quorate_ops::health::{Health, health, is_stuck, without_leader};
use quorate_ops::names::printable;
use quorate_ops::report::{NoReport, NodeReport};
use quorate_ops::{ObservedQuorum, Program};
use quorate_protocol::features::MetadataVersion;
use serde_json::{Value, json as object};
use std::time::Duration;

/// Describes the command line.
pub fn command() -> Command {
    Command::new("status")
        .about("Show the controllers, and what needs attention in the cluster")
        .args(connection())
        .args([
            json(),
            option(
                "wait-for",
                "ID=PROGRAM",
                "Wait until node ID is run by PROGRAM, quorate or kafka, and has caught up",
            ),
        ])
        .after_help("Exit codes: 0 done, 1 failed, or not within --timeout-ms, 2 wrong usage")
}

/// Prints a line for each controller.
pub fn run(args: &Parsed) -> Result<(), Failure> {
    let wanted = args.value("wait-for").map(parse_wanted).transpose()?;
    let quorum = quorum_of(args)?;
    loop {
        let mut described = match wanted {
            None => await_leader(&quorum, args.has("json"))?,
            Some(_) => quorum.describe()?,
        };
        let observed = observe_from(&quorum, &mut described, questions::TIMEOUT);
        let missing = wanted.and_then(|(id, program)| what_is_missing(&observed, id, program));
        if missing.is_some() && !quorum.is_over() {
            quorum.pause();
            continue;
        }
        if wanted.is_some() {
            several::check_one_cluster(&quorum, &observed.cluster_id)?;
        }
        // An operator who waits for a node is restarting it, and needs no warning about that.
        let mut health = || wanted.is_none().then(|| examine(&quorum, &observed, &mut described));
        if args.has("json") {
            outln!("{}", as_json(&observed, health().as_ref()));
        } else {
            out!("{}", text(&observed));
            out!("{}", health().as_ref().map(health_text).unwrap_or_default());
        }
        return match missing {
            None => Ok(()),
            Some(why) => {
                Err(Failure::failed(format!("not within {} ms: {why}", quorum.timeout_ms())))
            }
        };
    }
}

/// Without a leader, the controllers that still run know best what is wrong. Prints that, and fails.
fn await_leader(quorum: &Quorum, json: bool) -> Result<DescribedQuorum, Failure> {
    const ROUND_MS: u32 = 3_000;
    let mut is_first = true;
    loop {
        let time = Duration::from_millis(quorum.left_ms().unsigned_abs().min(ROUND_MS).into());
        let round = Quorum::new(quorum.addresses().to_vec(), quorum.options().clone(), time);
        let mut failed = match round.describe() {
            Ok(described) => return Ok(described),
            Err(failed) => failed,
        };
        if failed.attempts.are_access_denied() {
            return Err(failed.into());
        }
        let reports = questions::reports_at(quorum.addresses(), quorum.options());
        if quorum.is_over() || reports.values().flatten().any(is_stuck) {
            let health = without_leader(&reports);
            match json {
                true => outln!(
                    "{}",
                    object!({ "leaderId": null, "problems": health.problems, "notChecked": health.unknown })
                ),
                false => out!("{}", health_text(&health)),
            }
            failed.timeout =
                Duration::from_millis(quorum.timeout_ms().abs_diff(quorum.left_ms() - 1).into());
            return Err(failed.into());
        }
        if std::mem::take(&mut is_first) {
            explain_delay(&failed.attempts);
        }
    }
}

/// The leader does not know the controllers that refuse it, and they may have the last copy of a change. Only the given addresses are
/// asked, because the command logs in there anyway.
pub fn outside_of_quorum(quorum: &Quorum, observed: &ObservedQuorum) -> Vec<String> {
    let others: Vec<String> = quorum
        .addresses()
        .iter()
        .filter(|it| !several::is_replica_at(observed, it))
        .cloned()
        .collect();
    let problem = |(address, report): (String, Result<NodeReport, NoReport>)| {
        let (who, why) = match report {
            Ok(report) => {
                let id = report.node_id.filter(|id| observed.replica(*id).is_none())?;
                (format!("Controller {id}"), report.not_ready?)
            }
            Err(why @ NoReport::NotCaughtUp) => ("A controller".to_owned(), why.to_string()),
            Err(NoReport::Other(_)) => return None,
        };
        Some(format!(
            "{who} runs at {address}, but does not follow this leader: {why}. Its log says more"
        ))
    };
    questions::reports_at(&others, quorum.options()).into_iter().filter_map(problem).collect()
}

fn examine(quorum: &Quorum, observed: &ObservedQuorum, described: &mut DescribedQuorum) -> Health {
    let mut health = health(observed, &observed.reports);
    let failed = questions::failed_calls(observed, quorum.options());
    health.problems.splice(..0, quorate_ops::calls::problems(&failed));
    health.problems.splice(..0, several::warning_for(quorum, observed));
    health.problems.splice(..0, outside_of_quorum(quorum, observed));
    let hint = raise::hint(described, &quorum.addresses().join(","));
    health.facts.extend(hint.map(|it| ("upgrade", it)));
    health
}

fn health_text(health: &Health) -> String {
    let indented = |text: &str, width: usize| {
        text.lines().map(printable).collect::<Vec<_>>().join(&format!("\n{:width$}", ""))
    };
    let mut text = match (health.problems.is_empty(), health.unknown.is_empty()) {
        (true, true) => "\nNothing needs attention.\n",
        (true, false) => "\nNo problem was found, but not everything could be checked.\n",
        (false, _) => "\nNeeds attention, the most urgent first:\n",
    }
    .to_owned();
    text.extend(health.problems.iter().map(|it| format!("- {}\n", indented(it, 2))));
    text.push('\n');
    let unknown = health.unknown.iter().map(|it| ("not checked", it));
    for (subject, fact) in health.facts.iter().map(|(subject, it)| (*subject, it)).chain(unknown) {
        text += &format!("{subject:<18}{}\n", indented(fact, 18));
    }
    text
}

fn parse_wanted(text: &str) -> Result<(NodeId, Program), Failure> {
    let parsed = text.split_once('=').and_then(|(id, program)| {
        let program = match program.to_ascii_lowercase().as_str() {
            "quorate" => Program::Quorate,
            "kafka" => Program::Kafka,
            _ => return None,
        };
        Some((id.parse::<NodeId>().ok()?, program))
    });
    parsed
        .ok_or_else(|| Failure::usage(format!("--wait-for: {text} is not ID=quorate or ID=kafka")))
}

/// Why a node is not in the awaited state yet.
fn what_is_missing(observed: &ObservedQuorum, id: NodeId, program: Program) -> Option<String> {
    let own_controller = controller_id(id).filter(|it| observed.replica(*it).is_some());
    let may_be_broker =
        !observed.voters.contains_key(&id) && observed.program(id) == Program::Unknown;
    if let Some(controller) = own_controller.filter(|_| may_be_broker) {
        return Some(format!(
            "node {id} is not known as a controller. If it is the broker of a combined node, wait for {controller}"
        ));
    }
    let Some(replica) = observed.replica(id) else {
        return Some(format!("node {id} is unknown to the quorum"));
    };
    // The address of a node that is not a voter may be unknown to the others.
    let is_voter = observed.voters.contains_key(&id);
    if (is_voter || observed.program(id) != Program::Unknown) && observed.program(id) != program {
        let found = match observed.unreachable_reason(id) {
            Some((_, why)) => why.to_owned(),
            None => format!("it is run by {}", observed.program(id).name()),
        };
        return Some(format!("node {id} is not run by {}: {found}", program.name()));
    }
    if !observed.is_caught_up(replica) {
        return Some(format!("node {id} has not caught up"));
    }
    observed.missing_vote(id).filter(|_| is_voter)
}

/// The newest metadata.version that a node supports identifies its release.
fn release(observed: &ObservedQuorum, id: NodeId) -> String {
    let newest =
        observed.info(id).and_then(|it| it.supported.get("metadata.version")).map(|(_, max)| *max);
    match newest {
        None => "?".to_owned(),
        Some(level) => match MetadataVersion::from_level(level) {
            Some(version) => version.release().to_owned(),
            None => format!("level {level}"),
        },
    }
}

fn role(observed: &ObservedQuorum, id: NodeId) -> &'static str {
    if id == observed.leader_id {
        "leader"
    } else if observed.voters.contains_key(&id) {
        "voter"
    } else if observed.replica(id).is_some() {
        "observer"
    } else {
        "gone"
    }
}

fn text(observed: &ObservedQuorum) -> String {
    let kind = if observed.is_static() { "static" } else { "dynamic" };
    let mut rows = vec![
        ["NODE", "PROGRAM", "RELEASE", "ROLE", "LAG", "CAUGHT UP", "ADDRESS"].map(str::to_owned),
    ];
    let controllers = observed.controllers.keys();
    let observers = controllers.filter(|id| !observed.voters.contains_key(id));
    for id in observed.voters.keys().chain(observers) {
        let replica = observed.replica(*id);
        let controller = observed.controllers.get(id);
        let reachable = controller.is_some_and(|it| it.info.is_ok());
        rows.push([
            id.to_string(),
            if reachable { observed.program(*id).name() } else { "no answer" }.to_owned(),
            release(observed, *id),
            role(observed, *id).to_owned(),
            replica.map_or("?".to_owned(), |it| observed.lag(it).to_string()),
            match replica.and_then(|it| it.since_caught_up) {
                Some(ago) => format!("{} ms ago", ago.as_millis()),
                None => "never".to_owned(),
            },
            controller.map_or("?".to_owned(), |it| printable(&it.address)),
        ]);
    }
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let line = |row: &[String; 7]| {
        let cells: Vec<String> =
            row.iter().enumerate().map(|(at, cell)| format!("{cell:<0$}", width(at))).collect();
        format!("{}\n", cells.join("  ").trim_end())
    };
    let heading = format!(
        "cluster {}, {kind} quorum, epoch {}, high watermark {}\n",
        observed.cluster_id,
        observed.leader_epoch,
        observed.high_watermark.map_or("unknown".to_owned(), |it| it.to_string())
    );
    heading + &rows.iter().map(line).collect::<String>()
}

fn as_json(observed: &ObservedQuorum, health: Option<&Health>) -> Value {
    let node = |id: &NodeId| {
        let replica = observed.replica(*id);
        let controller = observed.controllers.get(id);
        object!({
            "id": id,
            "program": observed.program(*id).name().to_lowercase(),
            "release": release(observed, *id),
            "role": role(observed, *id),
            "logEndOffset": replica.and_then(|it| it.log_end),
            "caughtUpMsAgo": replica.and_then(|it| it.since_caught_up).map(|it| it.as_millis() as u64),
            "address": controller.map(|it| it.address.clone()),
            "problem": controller.and_then(|it| it.info.as_ref().err().cloned()),
        })
    };
    let observers = observed.controllers.keys().filter(|id| !observed.voters.contains_key(id));
    object!({
        "clusterId": observed.cluster_id,
        "problems": health.map(|it| &it.problems),
        "notChecked": health.map(|it| &it.unknown),
        "facts": health.map(|it| &it.facts),
        "static": observed.is_static(),
        "leaderId": observed.leader_id,
        "leaderEpoch": observed.leader_epoch,
        "highWatermark": observed.high_watermark,
        "controllers": observed.voters.keys().chain(observers).map(node).collect::<Vec<_>>(),
    })
}

//! `quorate verify`: whether all replicas of a partition hold the same data.

mod repair;

use crate::args::{Parsed, bootstrap, command_config, flag, json, option};
use crate::command_config::{access_denied, client_options};
use crate::failure::Failure;
use crate::history::time_argument;
use crate::shadow::arguments::{Bootstrap, wall_ms};
use clap::Command;
use quorate_client::Options;
use quorate_verify_io::{
    Checked, Checker, Cluster, FindError, Journal, JournalError, Pace, Replicas, Sample, Target,
    find, report,
};
use repair::Repair;
use serde_json::{Value, json as object};
use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

const DEFAULT_RATE: f64 = 50.0;
/// After a longer comparison, the first results are too old for a repair.
const FRESH: Duration = Duration::from_secs(600);

/// Describes the command line.
pub fn command() -> Command {
    Command::new("verify")
        .about("Check that all replicas of a partition hold the same data")
        .long_about(
            "Reads every replica directly from its broker and compares them, while the cluster runs. Without --topic, all topics \
             that the user may see. No replica is changed without --repair and --execute. Kafka 3.9 and newer; the user needs the permissions DESCRIBE and READ.",
        )
        .args([
            bootstrap().help("Brokers to contact; one that responds is enough [default: $QUORATE_BOOTSTRAP]"),
            command_config(),
            option("topic", "TOPIC", "Compare only this topic"),
            option("partition", "N", "Compare only this partition of the topic").requires("topic"),
            option("rate", "MB", "Read at most this many MB per second, from all brokers together [default: 50]"),
            option(
                "sample",
                "SHARE",
                "Compare only this share of the records, such as 0.1; each run chooses other ones [default: 1]",
            ),
            option(
                "since",
                "TIME",
                "Compare only records from this time on: 2026-11-22T22:38 (UTC), or so long ago: 90s, 30m, 12h, 7d",
            ),
            option(
                "resume",
                "FILE",
                "Save the progress in FILE. An interrupted comparison continues with the same file and options",
            ),
            json(),
            flag("repair", "Show how the balancer would rebuild bad replicas from good ones")
                .conflicts_with_all(["json", "sample", "since", "resume"]),
            flag("execute", "Repair them. A balancer must be running").requires("repair"),
            flag("trust-majority", "Also repair a replica that lacks keys of a compacted topic. Only if no other one can have missed their deletion")
                .requires("repair"),
            flag("move-back", "New copies move from the spare broker back to the old one")
                .requires("repair"),
        ])
        .after_help("Exit codes: 0 identical, 1 different, 2 wrong usage, 4 could not finish, and no difference so far")
}

/// The comparison is not complete.
fn unfinished(message: impl Into<String>) -> Failure {
    Failure { message: message.into(), exit_code: 4 }
}

/// A number from `min` to `max`.
fn number(
    parsed: &Parsed,
    name: &str,
    default: f64,
    (min, max): (f64, f64),
) -> Result<f64, Failure> {
    let Some(text) = parsed.value(name) else { return Ok(default) };
    let number = text.parse().ok().filter(|it| (min..=max).contains(it));
    number.ok_or_else(|| {
        Failure::usage(format!("--{name}: {text} is not a number from {min} to {max}"))
    })
}

/// Prints a line to standard error. The comparison goes on if nobody reads it.
fn tell(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// Opens the file of `--resume`.
fn journal(parsed: &Parsed, path: &str, cluster: &Cluster) -> Result<Journal, Failure> {
    let given = ["topic", "partition", "sample", "since"]
        .map(|name| format!("{name} {}", parsed.value(name).unwrap_or("-")));
    let options = format!("quorate verify, cluster {}, {}", cluster.id, given.join(", "));
    Journal::open(Path::new(path), &options, wall_ms()).map_err(|error| match error {
        JournalError::OtherOptions(..) => Failure::usage(format!("--resume: {error}")),
        JournalError::Io(..) => unfinished(format!("--resume: {error}")),
    })
}

/// Runs `quorate verify`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    let rate = number(parsed, "rate", DEFAULT_RATE, (0.001, 1e9))?;
    let share = number(parsed, "sample", 1.0, (0.000_001, 1.0))?;
    let partition = parsed.value("partition").map(|text| {
        let number = text.parse().ok().filter(|it: &i32| *it >= 0);
        number
            .ok_or_else(|| Failure::usage(format!("--partition: {text} is not a partition number")))
    });
    let since = parsed.value("since").map(|text| {
        let time = time_argument::parse(text, wall_ms()).filter(|it| *it <= wall_ms());
        time.ok_or_else(|| {
            Failure::usage(format!(
                "--since: {text} is not a time in the past, such as 2026-11-22T22:38 (UTC) or 12h"
            ))
        })
    });
    let (partition, since_ms) = (partition.transpose()?, since.transpose()?);
    let addresses = Bootstrap::from_args(parsed)?.addresses;
    let client = client_options(parsed, &addresses, Options::for_brokers("quorate-verify"))?;
    let mut cluster = list(&addresses, &client, parsed.value("topic"), partition)?;
    if let Some(note) = &cluster.note {
        tell(&format!("note: {note}"));
    }
    if cluster.targets.is_empty() {
        return Err(unfinished(
            "nothing was compared: the cluster has no topics, or the user lacks the permission DESCRIBE for all of them",
        ));
    }
    let journal = parsed.value("resume").map(|path| journal(parsed, path, &cluster)).transpose()?;
    let mut open = cluster.targets.clone();
    open.retain(|target| !journal.as_ref().is_some_and(|it| it.is_done(target)));
    let started_ms = journal.as_ref().map_or_else(wall_ms, Journal::started_ms);
    // `12h` means the same time in all runs.
    let since_ms =
        parsed.value("since").and_then(|it| time_argument::parse(it, started_ms)).or(since_ms);
    let earlier = cluster.targets.len() - open.len();
    if earlier > 0 {
        let hours = wall_ms().saturating_sub(started_ms) as f64 / 3_600_000.0;
        tell(&format!(
            "note: {earlier} partition(s) were identical in an earlier run, up to {hours:.1} hours ago, and are not read again"
        ));
    }
    // Any number works, as long as it differs between runs.
    let start = (wall_ms() % 1000) as f64 / 1000.0;
    let mut checker = Checker {
        replicas: Replicas::new(client.clone(), cluster.addresses.clone()),
        pace: Pace::new(rate, open.len(), tell),
        sample: Sample::new(share, start),
        journal,
        since_ms,
        down: BTreeMap::new(),
        lags: BTreeMap::new(),
        lagging: Default::default(),
    };
    let as_json = parsed.has("json");
    let mut found = check(&mut checker, open, !as_json);
    if let Some(Err(error)) = checker.journal.take().map(|it| it.finish(is_finished(&found))) {
        tell(&format!(
            "warning: --resume: {error}. If the file is still there, delete it before the next comparison"
        ));
    }
    let single = cluster.targets.iter().filter(|it| it.replicas.len() < 2).count();
    if as_json {
        let mut json = all_json(&checker.pace, &cluster.targets, single, &found);
        json["partitionsFromEarlierRuns"] = earlier.into();
        json["chosenRecordsOnly"] = (share < 1.0 || since_ms.is_some()).into();
        json["startedMs"] = started_ms.into();
        outln!("{json}");
    } else {
        outln!("{}", summary(&checker, cluster.targets.len(), single, &found));
    }
    if parsed.has("repair") {
        let megabytes = parsed.value("rate").map(|_| rate);
        let repair = Repair {
            returns: parsed.has("move-back"),
            trusts_majority: parsed.has("trust-majority"),
            executes: parsed.has("execute"),
            bytes_per_second: megabytes.map(|it| (it * 1e6) as u64),
        };
        if repair.executes
            && cluster.targets.len() > found.len().max(1)
            && checker.pace.elapsed() > FRESH
        {
            outln!("comparing these partitions again, because the good copies must be good now");
            checker.pace = Pace::new(rate, found.len(), tell);
            found = check(&mut checker, found.into_iter().map(|(it, _)| it).collect(), true);
        }
        // A difference decides the exit code, whatever fails now.
        let exit_code = if is_identical(&found) { 4 } else { 1 };
        let list = |addresses: &[String], client: &Options| {
            list(addresses, client, parsed.value("topic"), partition)
                .map_err(|it| Failure { exit_code, ..it })
        };
        let now = list(&addresses, &client)?.targets;
        if repair.run(addresses.clone(), client.clone(), &found, &now)? {
            // The replicas and leaders of these partitions have changed.
            let changed = |it: &Target| {
                let same =
                    |other: &Target| (&it.topic, it.partition) == (&other.topic, other.partition);
                found.iter().any(|(target, _)| same(target))
            };
            cluster = list(&addresses, &client)?;
            cluster.targets.retain(changed);
            checker.replicas = Replicas::new(client, cluster.addresses);
            checker.down.clear();
            checker.lags.clear();
            checker.lagging.clear();
            checker.pace = Pace::new(rate, cluster.targets.len(), tell);
            outln!("comparing the repaired partitions again");
            found = check(&mut checker, cluster.targets.clone(), true);
            outln!("{}", summary(&checker, cluster.targets.len(), 0, &found));
        }
    }
    match (is_identical(&found), is_finished(&found)) {
        (false, _) => Err(Failure::failed("")),
        (true, false) => Err(unfinished("")),
        // Other commands exit with 1 if the output fails. Here, 1 would mean a difference.
        (true, true) => crate::output::failure().map_or(Ok(()), |why| {
            Err(unfinished(format!("cannot write to standard output: {why}")))
        }),
    }
}

fn list(
    addresses: &[String],
    client: &Options,
    topic: Option<&str>,
    partition: Option<i32>,
) -> Result<Cluster, Failure> {
    find(addresses.to_vec(), client, topic, partition).map_err(|error| match error {
        FindError::NoTopic(_) => Failure::usage(format!("--topic: {error}")),
        FindError::NoPartition(..) => Failure::usage(format!("--partition: {error}")),
        FindError::TopicAccessDenied(_) => unfinished(error.to_string()),
        FindError::Client(error) if error.is_configuration_error() => {
            unfinished(access_denied(error).message)
        }
        FindError::Client(error) => unfinished(format!(
            "the cluster does not respond: {error}\n--bootstrap-server takes the addresses of running brokers"
        )),
    })
}

/// Compares all partitions. Returns those that are not identical, or not compared to the end.
fn check(checker: &mut Checker, targets: Vec<Target>, prints: bool) -> Vec<(Target, Checked)> {
    let mut found = Vec::new();
    for mut target in targets {
        let checked = checker.check(&mut target);
        if prints {
            out!("{}", report::text(&target, &checked));
        }
        if !checked.is_identical() {
            found.push((target, checked));
        } else if let Some(journal) = &mut checker.journal {
            journal.note_done(&target);
        }
    }
    found.iter_mut().for_each(|(_, it)| it.doubt_stuck(&checker.lagging));
    found
}

fn is_identical(found: &[(Target, Checked)]) -> bool {
    found.iter().all(|(_, it)| it.differences.is_empty())
}

fn is_finished(found: &[(Target, Checked)]) -> bool {
    found.iter().all(|(_, it)| it.is_finished())
}

fn all_json(pace: &Pace, targets: &[Target], single: usize, found: &[(Target, Checked)]) -> Value {
    let (mut differences, mut incomplete) = (Vec::new(), Vec::new());
    for (target, checked) in found {
        let (differing, open) = report::json(target, checked);
        differences.extend(differing);
        incomplete.extend(open);
    }
    object!({
        "identical": found.is_empty(),
        "partitions": targets.len(),
        "partitionsWithOneReplica": single,
        "bytesRead": pace.bytes,
        "differences": differences,
        "differencesNotListed": found.iter().map(|(_, it)| it.more).sum::<u64>(),
        "unfinished": incomplete,
    })
}

fn summary(
    checker: &Checker,
    partitions: usize,
    single: usize,
    found: &[(Target, Checked)],
) -> String {
    let pace = &checker.pace;
    let is_part = !checker.sample.is_all() || checker.since_ms.is_some();
    let different = found.iter().filter(|(_, it)| !it.differences.is_empty()).count();
    let (mb, seconds) = (pace.bytes as f64 / 1e6, pace.elapsed().as_secs_f64());
    let mut text = format!("{partitions} partition(s), {mb:.1} MB read in {seconds:.0} s: ");
    text += &match (different, is_finished(found)) {
        (0, true) if is_part => "all replicas are identical in the chosen records".to_owned(),
        (0, true) => "all replicas are identical".to_owned(),
        (0, false) => "no difference so far, but not everything could be compared".to_owned(),
        (different, _) => format!("{different} with differences"),
    };
    if single > 0 {
        text += &format!("; {single} partition(s) have one replica and nothing to compare");
    }
    if different > 0 || found.iter().any(|(_, it)| !it.stuck.is_empty()) {
        text += "\n--repair shows how the balancer would make bad copies again from good ones";
    }
    text
}

//! `quorate migrate-zk watch`: repeats the check, and prints what changes.

use super::observed_cluster::ObservedCluster;
use crate::args::Parsed;
use crate::failure::Failure;
use quorate_ops::Severity::{Refusal, Wait};
use quorate_ops::zookeeper::{Phase, Verdict, check};
use std::collections::BTreeSet;
use std::time::Duration;

/// Pause between two checks.
const PAUSE: Duration = Duration::from_secs(2);

/// Runs the command; ends when the migration has reached the phase of `--until`, and the next step is safe.
pub fn run(args: &Parsed) -> Result<(), Failure> {
    let until = match args.value("until") {
        None => Phase::Finished,
        Some(word) => Phase::from_word(word).ok_or_else(|| {
            let words = Phase::ALL.map(Phase::word).join(", ");
            Failure::usage(format!("--until: {word} is not a phase; expected one of {words}"))
        })?,
    };
    let (mut shown, mut last_step) = (BTreeSet::new(), String::new());
    // Wrong usage ends the command. Later, a part of the cluster may not respond for a while.
    let mut cluster = ObservedCluster::read(args)?;
    loop {
        let observation = cluster.observation();
        let findings = check(&observation);
        let verdict = Verdict::from(&findings);
        let step = match verdict {
            Verdict::Ready => format!("CONTINUE: {}", observation.next_step()),
            Verdict::Wait | Verdict::Refused => {
                let blocking = findings.of(Refusal).count() + findings.of(Wait).count();
                format!("DO NOT CONTINUE: {blocking} finding(s) above are not resolved")
            }
        };
        let lines = findings.text().lines().map(str::to_owned).collect();
        print_changes(&shown, &lines);
        if step != last_step {
            outln!("{step}");
        }
        (shown, last_step) = (lines, step);
        if verdict == Verdict::Ready && observation.phase() >= until {
            return Ok(());
        }
        cluster = look_again(args);
    }
}

fn look_again(args: &Parsed) -> ObservedCluster<'_> {
    loop {
        std::thread::sleep(PAUSE);
        match ObservedCluster::read(args) {
            Ok(cluster) => return cluster,
            Err(failure) => outln!("CANNOT LOOK: {failure}"),
        }
    }
}

fn print_changes(before: &BTreeSet<String>, now: &BTreeSet<String>) {
    for line in before.difference(now) {
        outln!("resolved: {line}");
    }
    for line in now.difference(before) {
        outln!("{line}");
    }
}

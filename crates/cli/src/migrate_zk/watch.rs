//! `quorate migrate-zk watch`: repeats the check, and prints what changes.

use super::observed_cluster::ObservedCluster;
use crate::args::Parsed;
use crate::failure::Failure;
use quorate_ops::Findings;
use quorate_ops::zookeeper::{Phase, Verdict, check, reason_to_wait};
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
    let mut screen = Screen::default();
    // Wrong usage ends the command. Later, a part of the cluster may not respond for a while.
    let mut cluster = ObservedCluster::read(args, None)?;
    loop {
        let observation = cluster.observation();
        let findings = check(&observation);
        let is_ready = Verdict::from(&findings) == Verdict::Ready;
        screen.findings(&findings);
        match is_ready {
            true => screen.proceed(&observation.next_step()),
            false => screen.wait(&findings),
        }
        if is_ready && observation.has_reached(until) {
            return Ok(());
        }
        cluster = ObservedCluster::read_again(args, None, PAUSE, |why| screen.cannot_look(&why));
    }
}

/// Prints only what changes. Its last line always says whether to continue.
#[derive(Default)]
pub struct Screen {
    findings: BTreeSet<String>,
    /// Empty if other lines have followed it.
    last_line: String,
}

impl Screen {
    /// Prints the findings that have appeared or disappeared.
    pub fn findings(&mut self, findings: &Findings) {
        let now: BTreeSet<String> = findings.text().lines().map(str::to_owned).collect();
        for line in self.findings.difference(&now) {
            outln!("resolved: {line}");
        }
        for line in now.difference(&self.findings) {
            outln!("{line}");
        }
        if now != self.findings {
            self.last_line.clear();
        }
        self.findings = now;
    }

    /// Tells the operator the next step.
    pub fn proceed(&mut self, step: &str) {
        self.line(format!("CONTINUE: {step}"));
    }

    /// Tells the operator to wait for these findings.
    pub fn wait(&mut self, findings: &Findings) {
        self.line(format!("WAIT, because {}", reason_to_wait(findings)));
    }

    /// Tells the operator to wait until the cluster can be read.
    pub fn cannot_look(&mut self, why: &Failure) {
        self.line(format!("WAIT, because the cluster cannot be checked: {why}"));
    }

    /// Prints a line, unless it is the last one already.
    pub fn line(&mut self, line: String) {
        if line != self.last_line {
            outln!("{line}");
        }
        self.last_line = line;
    }
}

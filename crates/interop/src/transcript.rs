//! Compares the output of Kafka's tools with transcripts recorded with Kafka's own controllers.
//!
//! A transcript is a text file:
//!
//! - `$ kafka-topics ...` runs a command once.
//! - `? kafka-topics ...` repeats a command until it prints the expected output, because brokers learn of a change a
//!   moment later.
//! - BROKER and CONTROLLER stand for `--bootstrap-server` and `--bootstrap-controller` with the address.
//! - The expected output follows, each line after `| `, and then `exit N` if the exit code is not 0.
//! - `> NAME TEXT` writes a file for a later command.
//! - Every other line is a comment.

use crate::{Cluster, Failure, TestResult, Tool, ensure, wait_for};
use regex_lite::Regex;
use similar::TextDiff;
use std::fmt::Write as _;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Stdio};
use std::time::{Duration, Instant};

/// How long a `?` command is repeated until its output is as expected.
const PATIENCE: Duration = Duration::from_secs(30);
/// The shorter time that applies after the first difference, when the other commands only complete the diff.
const IMPATIENCE: Duration = Duration::from_secs(1);

/// How many times in a row the output must be the same before it is recorded.
const STAYS: u32 = 4;

/// Runs Kafka's tools in one JVM, on one cluster.
#[derive(Debug)]
pub struct Transcriber<'a> {
    cluster: &'a Cluster,
    process: Child,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
    /// Texts of this run and their names in transcripts, in addition to the addresses.
    names: Vec<(String, String)>,
}

/// A command with its expected output.
struct Step<'t> {
    line: &'t str,
    expected: String,
}

impl<'a> Transcriber<'a> {
    /// Starts the JVM. `names` are texts of this run, with their names in transcripts.
    pub fn new(cluster: &'a Cluster, names: &[(&str, &str)]) -> TestResult<Transcriber<'a>> {
        const SOURCE: &str = include_str!("../java/Tools.java");
        let source = cluster.write_file("Tools.java", SOURCE)?;
        let mut command = cluster.kafka.tools().java(192, "OFF")?;
        command.arg(source).current_dir(cluster.path());
        // The JVM exits when its standard input closes, so it cannot outlive the test.
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let fault = |why: String| Failure(format!("cannot start Kafka's tools: {why}"));
        let mut process = command.spawn().map_err(|e| fault(e.to_string()))?;
        let pipes = process.stdin.take().zip(process.stdout.take());
        let (stdin, stdout) = pipes.ok_or_else(|| fault("no pipes".to_owned()))?;
        let names = names.iter().map(|(text, name)| ((*text).to_owned(), (*name).to_owned()));
        let mut names: Vec<(String, String)> = names.collect();
        names.push((cluster.path().display().to_string(), "DIR".to_owned()));
        names.push((cluster.bootstrap(), "BROKER".to_owned()));
        names.push((cluster.controller.address(), "CONTROLLER".to_owned()));
        Ok(Transcriber { cluster, process, stdin, stdout: BufReader::new(stdout), names })
    }

    /// Runs a transcript's commands. Fails with a diff if any output differs.
    pub fn compare(&mut self, file: &Path) -> TestResult<()> {
        let expected = read(file)?;
        let mut differs = false;
        let now = self.retell(&expected, |this, step| {
            let repeated = step.line.starts_with("? ");
            let patience = match (repeated, differs) {
                (false, _) => Duration::ZERO,
                (true, true) => IMPATIENCE,
                (true, false) => PATIENCE,
            };
            let mut last = String::new();
            let alike = wait_for(step.line, patience, || {
                last = this.run(step.line)?;
                if last == step.expected { Ok(()) } else { Err(Failure::new("another answer")) }
            });
            differs |= alike.is_err();
            Ok(last)
        })?;
        if !differs {
            return Ok(());
        }
        let diff = TextDiff::from_lines(&expected, &now);
        let diff = diff.unified_diff().context_radius(6).header("as recorded", "now").to_string();
        Err(Failure(format!("{}: the tools print something else:\n{diff}", file.display())))
    }

    /// Runs a transcript's commands and records their output.
    pub fn record(&mut self, file: &Path) -> TestResult<()> {
        let before = read(file)?;
        let now = self.retell(&before, |this, step| {
            let mut last = this.run(step.line)?;
            // Brokers learn of a change a moment later, so record an output only when it no longer changes.
            let mut same = if step.line.starts_with("? ") { 0 } else { STAYS };
            let start = Instant::now();
            while same < STAYS {
                ensure!(
                    start.elapsed() < PATIENCE,
                    "{}: no two answers are alike: {last}",
                    step.line
                );
                std::thread::sleep(Duration::from_millis(300));
                let next = this.run(step.line)?;
                same = if next == last { same + 1 } else { 0 };
                last = next;
            }
            Ok(last)
        })?;
        fs::write(file, now).map_err(|e| Failure(format!("cannot write {}: {e}", file.display())))
    }

    /// Copies the transcript, with the output of `answer` below each command.
    fn retell(
        &mut self,
        text: &str,
        mut answer: impl FnMut(&mut Self, &Step<'_>) -> TestResult<String>,
    ) -> TestResult<String> {
        let mut now = String::new();
        let mut lines = text.lines().peekable();
        while let Some(line) = lines.next() {
            now += line;
            now.push('\n');
            if let Some((name, text)) = line.strip_prefix("> ").and_then(|it| it.split_once(' ')) {
                self.cluster.write_file(name, &self.as_meant(text))?;
            }
            if line.starts_with("$ ") || line.starts_with("? ") {
                let mut expected = String::new();
                while let Some(printed) = lines.next_if(|it| is_printed(it)) {
                    expected += printed;
                    expected.push('\n');
                }
                now += &answer(self, &Step { line, expected })?;
            }
        }
        Ok(now)
    }

    /// Runs one command line and returns its output in the transcript's format.
    fn run(&mut self, line: &str) -> TestResult<String> {
        let fault = |why: String| Failure(format!("{line}: {why}"));
        let mut words = line.split_whitespace().skip(1);
        let script = words.next().unwrap_or_default();
        let tool = tool(script).ok_or_else(|| fault(format!("there is no {script} here")))?;
        let mut command = vec![tool.class(self.cluster.kafka.tools()).to_owned()];
        for word in words {
            match word {
                "BROKER" | "SASL" => command.push("--bootstrap-server".to_owned()),
                "CONTROLLER" => command.push("--bootstrap-controller".to_owned()),
                _ => {}
            }
            command.push(self.as_meant(word));
        }
        let gone = |e: std::io::Error| fault(format!("the tools' JVM is gone: {e}"));
        writeln!(self.stdin, "{}", command.join("\t")).map_err(gone)?;
        let mut head = String::new();
        self.stdout.read_line(&mut head).map_err(gone)?;
        let (code, length) = head
            .trim_end()
            .split_once(' ')
            .and_then(|(code, length)| Some((code.parse::<i32>().ok()?, length.parse().ok()?)))
            .ok_or_else(|| fault(format!("the tools' JVM answered {head:?}")))?;
        let mut printed = vec![0; length];
        self.stdout.read_exact(&mut printed).map_err(gone)?;
        let printed = self.as_written(&String::from_utf8_lossy(&printed));
        let mut text = String::new();
        for line in printed.lines() {
            let _ = writeln!(text, "{}", format!("| {line}").trim_end());
        }
        if code != 0 {
            let _ = writeln!(text, "exit {code}");
        }
        Ok(text)
    }

    /// Replaces the names in a transcript with the texts of this run.
    fn as_meant(&self, text: &str) -> String {
        self.names.iter().fold(text.to_owned(), |text, (meant, name)| text.replace(name, meant))
    }

    /// Replaces everything that differs from run to run.
    fn as_written(&self, printed: &str) -> String {
        let named = |text: String, (meant, name): &(String, String)| text.replace(meant, name);
        let text = self.names.iter().fold(printed.to_owned(), named);
        let traces = ["\tat ", "\t... ", "Caused by: "];
        let lines = text.lines().filter(|line| !traces.iter().any(|it| line.starts_with(it)));
        let text = lines.fold(String::new(), |text, line| text + line + "\n");
        VARYING.iter().fold(text, |text, (pattern, name)| {
            let pattern = Regex::new(pattern).expect("the patterns are valid");
            pattern.replace_all(&text, *name).into_owned()
        })
    }
}

/// Patterns for output that differs from run to run, with their replacements.
const VARYING: &[(&str, &str)] = &[
    (r"(TopicId: |Cluster ID: |ClusterId: +|tokenId : )[\w-]{22}", "${1}ID"),
    (r"(\(id=3000, directoryId=|directoryId.: .)[\w-]{22}", "${1}ID"),
    (r"(127\.0\.0\.1 +)\d+", "${1}PORT"),
    // kafka-delegation-tokens: id and HMAC, dates.
    (r"(?m)^[\w-]{22} +\S+ +User:", "ID HMAC User:"),
    (r"\d{4}-\d\d-\d\dT\d\d:\d\d", "TIME"),
    // kafka-features and kafka-metadata-quorum: offsets, epochs, times.
    (r"(Epoch: +|HighWatermark: +|MaxFollowerLag: +|MaxFollowerLagTimeMs: +)\d+", "${1}N"),
    (r"(?m)^(\d+ +\t)[\w-]{22}\t.*\t(\w+)\s*$", "${1}ID\tOFFSETS AND TIMES\t${2}"),
    // Kafka's controller prints the refused request as a Java object, including its buffers.
    (r"Request Request\(processor=.*\) needs \w+ permission", "Cluster authorization failed"),
];

impl Drop for Transcriber<'_> {
    fn drop(&mut self) {
        // Fails only if the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn read(file: &Path) -> TestResult<String> {
    fs::read_to_string(file).map_err(|e| Failure(format!("cannot read {}: {e}", file.display())))
}

fn is_printed(line: &str) -> bool {
    line == "|" || line.starts_with("| ") || line.starts_with("exit ")
}

/// Finds a tool by the name of its script.
fn tool(script: &str) -> Option<Tool> {
    Some(match script {
        "kafka-acls" => Tool::Acls,
        "kafka-broker-api-versions" => Tool::BrokerApiVersions,
        "kafka-client-metrics" => Tool::ClientMetrics,
        "kafka-cluster" => Tool::Cluster,
        "kafka-configs" => Tool::Configs,
        "kafka-delegation-tokens" => Tool::DelegationTokens,
        "kafka-features" => Tool::Features,
        "kafka-groups" => Tool::Groups,
        "kafka-leader-election" => Tool::LeaderElection,
        "kafka-log-dirs" => Tool::LogDirs,
        "kafka-metadata-quorum" => Tool::MetadataQuorum,
        "kafka-reassign-partitions" => Tool::ReassignPartitions,
        "kafka-topics" => Tool::Topics,
        _ => return None,
    })
}

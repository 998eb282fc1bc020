//! `quorate shadow`: follows a running quorum as an observer, replays it, and compares with its checkpoints.

pub mod arguments;
pub mod quorums;
mod report;
mod second_node;

use crate::args::{Parsed, bootstrap, command_config, flag, option};
use crate::failure::Failure;
use arguments::{pause, rules, wall_ms};
use clap::Command;
use quorate_base::{NodeId, ReplicaKey};
use quorate_client::{LiveLog, LiveOptions};
use quorate_shadow::{HistoryRetention, Shadow};
use report::Report;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Describes the command line.
pub fn command() -> Command {
    Command::new("shadow")
        .about("Follow a running quorum and verify it")
        .long_about(
            "Follows a running quorum, of Kafka or Quorate, as an observer that can never become a voter. Copies its log to \
             DIR, replays it, and compares the result with each checkpoint of the leader, record by record. Reconnects when a \
             connection breaks, and continues where it was when it is started again on the same DIR. SIGTERM and SIGINT end \
             it with a report.",
        )
        .args([
            bootstrap(),
            option("dir", "DIR", "Where log and snapshots are kept; empty at first").required(true),
            option("duration", "DURATION", "Stop after this time (90s, 30m, 12h, 7d) [default: run until stopped]"),
            option(
                "report",
                "FILE",
                "The report, renewed each minute and at the end: Markdown, or JSON if FILE ends in .json [default: printed at \
                 the end]",
            ),
            option(
                "checkpoint-dir",
                "DIR",
                "Also compare the checkpoints in this directory: a controller's log directory or its __cluster_metadata-0 on this machine, or copies",
            ),
            option(
                "compare-with",
                "HOST:PORT",
                "Also compare the metadata hash with that of a Quorate node (its quorate.http.listener)",
            ),
            flag("check-decisions", "Also recompute the recorded partition changes, and list those where Kafka's result differs"),
            option(
                "config",
                "FILE",
                "Properties of the controllers; with --check-decisions, for min.insync.replicas and \
                 unclean.leader.election.enable",
            )
            .short('c'),
            command_config(),
            option(
                "replica-id",
                "N",
                "Appear among the observers under this unused id [default: anonymous]",
            ),
            option("cluster-id", "ID", "Needed only with controllers older than Kafka 3.7"),
        ])
        .after_help(
            "Exit codes: 0 no divergence, 1 divergence, or the quorum or the second node could not be read, 2 wrong usage, 3 the quorum has lost \
             committed records, or --bootstrap names several quorums",
        )
}

/// How often the leader is asked for a new snapshot, and directories are looked at.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// How often the report is renewed.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// Runs `quorate shadow`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    let mut session = Session::open(parsed)?;
    session.follow()
}

struct Session {
    shadow: Shadow,
    source: LiveLog,
    replica_id: Option<NodeId>,
    until: Option<Instant>,
    stop: Arc<AtomicBool>,
    report_file: Option<PathBuf>,
    checkpoint_dir: Option<PathBuf>,
    second: Option<second_node::SecondNode>,
    report: Report,
}

impl Session {
    fn open(args: &Parsed) -> Result<Session, Failure> {
        let dir = args.value("dir").unwrap_or_default();
        let run_for = args.value("duration").map(arguments::duration).transpose()?;
        let replica = args.value("replica-id").map(arguments::replica_id).transpose()?;
        let stop = arguments::stop_on_signals()?;
        let decide =
            args.has("check-decisions").then(|| rules(args.value("config"))).transpose()?;
        let start = Instant::now();
        let until = run_for.map(|it| start + it);
        let replica =
            replica.map(|id| ReplicaKey { id, directory_id: Some(arguments::fresh_uuid()) });
        let cluster = LiveOptions { replica, ..arguments::cluster(args, until, &stop)? };
        let addresses = cluster.bootstrap.clone();
        arguments::check_replica_id(&cluster)?;
        let (mirror, cluster) = quorums::open(args, Path::new(dir), "shadow", cluster)?;
        let cluster_id = cluster.cluster_id.clone().unwrap_or_default();
        let mirror = mirror.may_skip();
        let source = mirror.follow(cluster)?;
        let shadow = Shadow::open(mirror, decide, HistoryRetention::Snapshots(2))?;
        let report = Report::begin(cluster_id, addresses, Path::new(dir));
        eprintln!(
            "following cluster {} from offset {} on",
            report.cluster_id,
            shadow.tip().end().offset
        );
        Ok(Session {
            shadow,
            source,
            replica_id: replica.map(|it| it.id),
            until,
            stop,
            report_file: args.value("report").map(PathBuf::from),
            checkpoint_dir: args.value("checkpoint-dir").map(folder_of_checkpoints),
            second: args.value("compare-with").map(second_node::SecondNode::new),
            report,
        })
    }

    fn follow(&mut self) -> Result<(), Failure> {
        let (mut looked, mut reported) = (None::<Instant>, Instant::now());
        let mut outcome = Ok(());
        while !self.is_over() {
            match self.shadow.step(&mut self.source, wall_ms()) {
                Ok(_) => self.report.connected(&self.source),
                Err(error) if error.is_transient() => {
                    self.report.disconnected(&error.to_string());
                    pause(&self.stop);
                    continue;
                }
                Err(error) => {
                    self.report.fatal = Some(error.to_string());
                    outcome = Err(Failure::from(error));
                    break;
                }
            }
            self.check_no_broker_has_id()?;
            if looked.is_none_or(|at| at.elapsed() >= LOOK_INTERVAL) {
                self.look()?;
                looked = Some(Instant::now());
            }
            if let Some(line) = self.second.as_mut().and_then(|it| it.step(self.shadow.tip())) {
                eprintln!("{line}");
            }
            if reported.elapsed() >= REPORT_INTERVAL {
                self.write_report()?;
                reported = Instant::now();
            }
        }
        if outcome.is_ok() {
            self.look()?;
        }
        self.write_report()?;
        if self.report_file.is_none() {
            out!("{}", self.report.markdown());
        }
        outcome?;
        self.report.verdict()
    }

    /// Only the metadata shows the brokers. Earlier records may name one that is gone.
    fn check_no_broker_has_id(&self) -> Result<(), Failure> {
        let tip = self.shadow.tip();
        let is_current = self.source.high_watermark().is_some_and(|it| tip.end().offset >= it);
        let taken =
            self.replica_id.filter(|id| is_current && tip.image().cluster.broker(*id).is_some());
        taken.map_or(Ok(()), |id| {
            let message = format!(
                "refused: --replica-id {id} is the id of a broker. These fetches would hide that it has stopped fetching. Choose an unused id"
            );
            Err(Failure { message, exit_code: 3 })
        })
    }

    fn is_over(&self) -> bool {
        self.stop.load(Ordering::Relaxed) || self.until.is_some_and(|it| Instant::now() >= it)
    }

    fn look(&mut self) -> Result<(), Failure> {
        let known = self.shadow.compared.len() + self.shadow.damaged.len();
        match self.shadow.check_leader_snapshot(&mut self.source) {
            Err(error) if !error.is_transient() => return Err(error.into()),
            // The next look finds it.
            _ => {}
        }
        if let Some(dir) = &self.checkpoint_dir {
            self.shadow.compare_directory(dir)?;
        }
        let now_known = self.shadow.compared.len() + self.shadow.damaged.len();
        if now_known > known {
            for line in report::news(&self.shadow, now_known - known) {
                eprintln!("{line}");
            }
        }
        Ok(())
    }

    fn write_report(&mut self) -> Result<(), Failure> {
        self.report.renew(&mut self.shadow, self.second.as_ref())?;
        let Some(file) = &self.report_file else { return Ok(()) };
        let text = match file.extension().is_some_and(|it| it == "json") {
            true => format!("{:#}\n", self.report.json()),
            false => self.report.markdown(),
        };
        // Replaces the file atomically, because another process may be reading it.
        let next = file.with_extension("next");
        std::fs::write(&next, text).and_then(|()| std::fs::rename(&next, file)).map_err(|error| {
            Failure::failed(format!("cannot write the report {}: {error}", file.display()))
        })
    }
}

/// The other tools take a log directory, so this option does too.
fn folder_of_checkpoints(given: &str) -> PathBuf {
    let inside = PathBuf::from(given).join(quorate_storage::METADATA_DIR);
    if inside.is_dir() { inside } else { given.into() }
}

#[cfg(test)]
#[test]
fn log_directory_stands_for_its_checkpoints() {
    let root = tempfile::tempdir().expect("a directory");
    let (given, inside) =
        (root.path().to_str().expect("text"), root.path().join(quorate_storage::METADATA_DIR));
    assert_eq!(folder_of_checkpoints(given), root.path());
    std::fs::create_dir(&inside).expect("created");
    assert_eq!(folder_of_checkpoints(given), inside);
}

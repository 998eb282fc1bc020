//! `quorate backup`: keeps a verified copy of a quorum's metadata in another directory.

mod watchdog;

use crate::args::{Parsed, bootstrap, command_config, flag, option};
use crate::failure::Failure;
use crate::shadow::arguments::{self, pause, wall_ms};
use crate::shadow::quorums;
use clap::Command;
use quorate_base::Offset;
use quorate_client::LiveLog;
use quorate_shadow::{HistoryRetention, Shadow, ShadowError};
use quorate_storage::{FileDisk, replace_file};
use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use watchdog::Watchdog;

/// Describes the command line.
pub fn command() -> Command {
    Command::new("backup")
        .about("Keep a copy of a quorum's metadata")
        .long_about(
            "Copies a quorum's committed metadata log and its snapshots to DIR, in Kafka's files, synced to disk. Each \
             snapshot is compared with the result of replaying the log. Reconnects when a connection breaks, and continues \
             where it was when it is started again on the same DIR. Works with Kafka's controllers and with Quorate's. \
             `quorate restore`, `what-if --dir` and `fsck` read DIR, and `dump` reads its files.",
        )
        .args([
            bootstrap(),
            option("to", "DIR", "Where the copy is kept; empty at first").required(true),
            command_config(),
            flag("once", "Stop when everything is copied that was committed at the start"),
            option("duration", "DURATION", "Stop after this time (90s, 30m, 12h, 7d)"),
            option(
                "keep",
                "DURATION",
                "How far back a restore may go [default: the last value for this DIR, or 7d]. Older snapshots and log \
                 segments are removed, never the last snapshot",
            ),
            option("cluster-id", "ID", "Needed only with controllers older than Kafka 3.7"),
        ])
        .after_help(
            "Exit codes: 0 done, 1 failed, the copy is behind at the end, or a snapshot differs from the log, 2 wrong usage, 3 DIR belongs to something \
             else, the quorum has lost records that DIR still has, or --bootstrap names several quorums",
        )
}

const LOOK_INTERVAL: Duration = Duration::from_secs(10);
const KEEP: Duration = Duration::from_secs(7 * 24 * 3600);
/// With `--once`: how long to wait while no controller responds.
const PATIENCE: Duration = Duration::from_secs(30);
/// An outage that is shorter than this is only an election.
const ELECTION: Duration = Duration::from_secs(10);
const WARN_AGAIN: Duration = Duration::from_secs(60);

/// Runs `quorate backup`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    let dir = parsed.value("to").ok_or_else(|| Failure::usage("argument --to is required"))?;
    let keep = parsed.value("keep").map(parse_keep).transpose()?;
    let run_for = parsed.value("duration").map(arguments::duration).transpose()?;
    let until = run_for.and_then(|it| Instant::now().checked_add(it));
    let stop = arguments::stop_on_signals()?;
    let cluster = arguments::cluster(parsed, until, &stop)?;
    let signaled = stop.clone();
    let should_end =
        move || signaled.load(Ordering::Relaxed) || until.is_some_and(|it| Instant::now() >= it);
    let watchdog = Watchdog::start(dir.to_owned(), should_end.clone())?;
    let (mirror, cluster) = quorums::open(parsed, Path::new(dir), "backup", cluster)?;
    let keep = remember_keep(mirror.dir(), keep)?;
    let mut backup = Backup {
        source: mirror.follow(cluster)?,
        shadow: Shadow::open(mirror, None, HistoryRetention::Duration(keep))?,
        reported: (0, 0),
    };
    let (mut looked, mut answered) = (None::<Instant>, Instant::now());
    let mut goal: Option<Offset> = None;
    let (mut outage, warning) = (Outage::default(), std::sync::Once::new());
    while !should_end() {
        watchdog.note_step();
        match backup.shadow.step(&mut backup.source, wall_ms()) {
            Ok(_) => {
                answered = Instant::now();
                outage.end();
            }
            Err(error) if error.is_transient() => {
                if parsed.has("once") && answered.elapsed() >= PATIENCE {
                    return Err(error.into());
                }
                outage.note(error.to_string(), answered.elapsed());
                pause(&stop);
                continue;
            }
            Err(error) => return Err(failure(error)),
        }
        if goal.is_none() {
            goal = backup.shadow.mirror().high_watermark();
        }
        let caught_up = goal.is_some_and(|goal| backup.shadow.tip().end().offset >= goal);
        if caught_up && backup.shadow.tip().image().awaits_copy() {
            warning.call_once(|| eprintln!(
                "WARNING: this backup has no topics, because the quorum has not copied them yet. Back up ZooKeeper"
            ));
        }
        if looked.is_none_or(|at| at.elapsed() >= LOOK_INTERVAL)
            || (parsed.has("once") && caught_up)
        {
            backup.look()?;
            looked = Some(Instant::now());
        }
        if parsed.has("once") && caught_up {
            break;
        }
    }
    let end = backup.shadow.tip().end();
    let is_complete = goal.is_some_and(|goal| end.offset >= goal);
    let why = match outage.why {
        Some(why) if outage.told.is_some() || !is_complete => why,
        _ if !is_complete => "it was stopped before it had caught up".to_owned(),
        _ => return backup.finish(),
    };
    Err(Failure::failed(format!(
        "the backup in {dir} ends at {end}, and may lack later changes: {why}"
    )))
}

/// A few minutes are much less likely than that many months, and would delete the history at once.
fn parse_keep(text: &str) -> Result<Duration, Failure> {
    match text.strip_suffix('m').and_then(|it| it.parse::<u32>().ok()) {
        Some(count @ (1..=24 | 36)) => Err(Failure::usage(format!(
            "--keep {text}: m means minutes. Write {}d for months, or {}s if you want to delete all that is older",
            count * 31,
            count * 60
        ))),
        _ => arguments::duration(text),
    }
}

/// Saves the value of `--keep`, or returns the saved one. A run by hand must not delete what the regular runs keep.
fn remember_keep(dir: &Path, given: Option<Duration>) -> Result<Duration, Failure> {
    let path = dir.join("quorate.keep");
    let saved = match fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Some(KEEP),
        text => text.ok().and_then(|it| arguments::duration(it.trim()).ok()),
    };
    let unreadable = || Failure::failed(format!("cannot read {}: add --keep", path.display()));
    let keep = given.or(saved).ok_or_else(unreadable)?;
    let text = format!("{}s\n", keep.as_secs());
    // On a full disk, a shorter time must still make room.
    if saved != Some(keep)
        && let Err(error) = replace_file(&FileDisk, &path, text.as_bytes())
    {
        eprintln!("WARNING: {error}. Give --keep to each run");
    }
    Ok(keep)
}

/// A time in which no leader responds.
#[derive(Default)]
struct Outage {
    why: Option<String>,
    /// When it was last reported.
    told: Option<Instant>,
}

impl Outage {
    fn note(&mut self, why: String, length: Duration) {
        if length >= ELECTION && self.told.is_none_or(|at| at.elapsed() >= WARN_AGAIN) {
            eprintln!("WARNING: nothing has been copied for {} s: {why}", length.as_secs());
            self.told = Some(Instant::now());
        }
        self.why = Some(why);
    }

    fn end(&mut self) {
        if std::mem::take(self).told.is_some() {
            eprintln!("a leader responds again, and the copy continues");
        }
    }
}

struct Backup {
    shadow: Shadow,
    source: LiveLog,
    /// How many of the compared snapshots, and of the damaged ones, have been reported.
    reported: (usize, usize),
}

/// Adds what to do about a full disk.
fn failure(error: ShadowError) -> Failure {
    if !error.is_disk_full() {
        return error.into();
    }
    Failure::failed(format!(
        "{error}. The backup has nothing more that it may delete. Make room, or give a shorter --keep"
    ))
}

impl Backup {
    fn look(&mut self) -> Result<(), Failure> {
        match self.shadow.check_leader_snapshot(&mut self.source) {
            Err(error) if !error.is_transient() => return Err(failure(error)),
            _ => self.report(),
        }
        Ok(())
    }

    fn report(&mut self) {
        let all = (self.shadow.compared.len(), self.shadow.damaged.len());
        let (compared, damaged) = std::mem::replace(&mut self.reported, all);
        for it in &self.shadow.compared[compared..] {
            let (id, records) = (it.id, it.comparison.records);
            match it.comparison.differences.first() {
                None => eprintln!("snapshot {id} copied and verified: {records} records"),
                Some(first) => eprintln!(
                    "SNAPSHOT {id} DIFFERS from the log, first in {}: `quorate shadow` tells more",
                    first.key
                ),
            }
        }
        for it in &self.shadow.damaged[damaged..] {
            eprintln!("SNAPSHOT {} IS DAMAGED: {}", it.id, it.why);
        }
    }

    fn finish(mut self) -> Result<(), Failure> {
        self.shadow.save_end().map_err(failure)?;
        self.report();
        let (mirror, end) = (self.shadow.mirror(), self.shadow.tip().end());
        let snapshots = mirror.snapshots().list()?.len();
        outln!(
            "{}: everything committed up to {end}, {} bytes of log from offset {} on, {snapshots} snapshot(s)",
            mirror.dir().display(),
            mirror.reader().size_bytes(),
            mirror.reader().log_start()
        );
        let differing =
            self.shadow.compared.iter().filter(|it| it.comparison.differing > 0).count();
        let damaged = self.shadow.damaged.len();
        if differing + damaged > 0 {
            return Err(Failure::failed(format!(
                "{differing} snapshot(s) differ from the log and {damaged} are damaged; see above"
            )));
        }
        Ok(())
    }
}

#[cfg(test)]
#[test]
fn run_without_keep_uses_the_last_value() {
    let dir = tempfile::tempdir().unwrap();
    let run = |given| remember_keep(dir.path(), given).ok();
    let (week, month) = (Some(KEEP), Some(KEEP * 4));
    assert_eq!([None, month, None, week, None].map(run), [week, month, month, week, week]);
    fs::write(dir.path().join("quorate.keep"), "").unwrap();
    assert_eq!([None, month, None].map(run), [None, month, month]);
}

#[cfg(test)]
#[test]
fn months_are_not_taken_for_minutes() {
    let accepted = ["1m", "36m", "30m", "60s", "31d"].map(|it| parse_keep(it).is_ok());
    assert_eq!(accepted, [false, false, true, true, true]);
}

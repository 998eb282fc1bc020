//! A file that remembers what is compared, so that a comparison can be interrupted.
//!
//! The first line names the options. Each other line has a topic's id, a partition, and the offset up to which its replicas are
//! identical, or `done`, and a checksum of that and the replicas. The last line of a partition counts, unless it is damaged or the
//! replicas are others now. Differences are not in it: they are compared again. One line has the time at which the first run began,
//! and one says that a run has come to the last partition.

use crate::target::Target;
use quorate_base::{Offset, Uuid};
use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use thiserror::Error;

const DONE: &str = "done";
const STARTED: &str = "started ";
const ENDED: &str = "ended";
/// How much of a comparison an interruption may cost.
const INTERVAL: Duration = Duration::from_secs(5);

/// Why a journal cannot be used.
#[derive(Debug, Error)]
pub enum JournalError {
    /// The file cannot be read or written.
    #[error("{0}: {1}")]
    Io(PathBuf, std::io::Error),
    /// It was written by a comparison with other options, or by something else.
    #[error(
        "{0} belongs to \"{1}\" and not to \"{2}\": use the same options, or delete it to begin again"
    )]
    OtherOptions(PathBuf, String, String),
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Progress {
    UpTo(Offset),
    Done,
}

/// The open file.
#[derive(Debug)]
pub struct Journal {
    path: PathBuf,
    file: File,
    progress: BTreeMap<(Uuid, i32), (Progress, u64)>,
    written: Instant,
    started_ms: i64,
    has_ended: bool,
}

impl Journal {
    /// Continues with a file, or creates it. `options` is one line about what is compared.
    pub fn open(path: &Path, options: &str, now_ms: i64) -> Result<Journal, JournalError> {
        let fault = |error| JournalError::Io(path.to_owned(), error);
        let file = OpenOptions::new().read(true).append(true).create(true).open(path);
        let mut file = file.map_err(fault)?;
        if !file.metadata().map_err(fault)?.is_file() {
            return Err(fault(io::Error::other("it is no regular file")));
        }
        if matches!(file.try_lock(), Err(std::fs::TryLockError::WouldBlock)) {
            return Err(fault(io::Error::other("another comparison uses it")));
        }
        // Another program's file may have any size.
        let mut bytes = Vec::new();
        (&file).take(options.len() as u64 + 100).read_to_end(&mut bytes).map_err(fault)?;
        if bytes.starts_with(options.as_bytes()) {
            file.read_to_end(&mut bytes).map_err(fault)?;
        }
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let mut progress = BTreeMap::new();
        match text.split_once('\n') {
            Some((first, lines)) if first == options => {
                progress.extend(lines.lines().filter_map(read))
            }
            // A file without a whole line belongs to a run that was interrupted at its start.
            None if options.starts_with(&text) => {}
            _ => {
                let first = text.lines().next().unwrap_or_default().escape_debug().to_string();
                return Err(JournalError::OtherOptions(path.to_owned(), first, options.to_owned()));
            }
        }
        if !text.is_empty() && !text.ends_with('\n') && text.contains('\n') {
            writeln!(file).map_err(fault)?;
        }
        let started =
            text.lines().find_map(|it| it.strip_prefix(STARTED)?.strip_suffix('.')?.parse().ok());
        if started.is_none() {
            // The age of its lines is unknown.
            progress.clear();
            file.set_len(0)
                .and_then(|()| writeln!(file, "{options}\n{STARTED}{now_ms}."))
                .map_err(fault)?;
        }
        let (started_ms, written) = (started.unwrap_or(now_ms), Instant::now());
        let has_ended = started.is_some() && text.lines().any(|it| it == ENDED);
        Ok(Journal { path: path.to_owned(), file, progress, written, started_ms, has_ended })
    }

    /// When the first run began, in milliseconds since 1970.
    pub fn started_ms(&self) -> i64 {
        self.started_ms
    }

    /// Whether the replicas of a partition were found to be identical.
    pub fn is_done(&self, target: &Target) -> bool {
        self.progress(target) == Some(Progress::Done)
    }

    fn progress(&self, target: &Target) -> Option<Progress> {
        let (progress, stored) = *self.progress.get(&key(target))?;
        (stored == checksum(target, progress)).then_some(progress)
    }

    /// The offset up to which the replicas of a partition are identical.
    pub(crate) fn position(&self, target: &Target) -> Option<Offset> {
        match self.progress(target) {
            Some(Progress::UpTo(offset)) => Some(offset),
            _ => None,
        }
    }

    /// The replicas are identical up to this offset. Written every few seconds.
    pub(crate) fn note(&mut self, target: &Target, offset: Offset) {
        if self.written.elapsed() >= INTERVAL {
            self.written = Instant::now();
            self.write(target, Progress::UpTo(offset));
        }
    }

    /// All replicas of a partition are identical.
    pub fn note_done(&mut self, target: &Target) {
        self.write(target, Progress::Done);
    }

    fn write(&mut self, target: &Target, progress: Progress) {
        let checksum = checksum(target, progress);
        let progress = match progress {
            Progress::UpTo(offset) => offset.to_string(),
            Progress::Done => DONE.to_owned(),
        };
        // Without the line, the next run only repeats some work.
        let _ =
            writeln!(self.file, "{} {} {progress} {checksum}", target.topic_id, target.partition);
    }

    /// A run has reached the last partition. If it could not compare everything, one more run may try the rest. The run after
    /// that starts from the beginning, because a partition that can never be compared must not keep all others from being read
    /// again.
    pub fn finish(mut self, is_complete: bool) -> Result<(), JournalError> {
        if !is_complete && !self.has_ended {
            return writeln!(self.file, "{ENDED}")
                .map_err(|error| JournalError::Io(self.path, error));
        }
        std::fs::remove_file(&self.path).map_err(|error| JournalError::Io(self.path, error))
    }
}

fn key(target: &Target) -> (Uuid, i32) {
    (target.topic_id, target.partition)
}

/// If another release computes another checksum, it only repeats some work.
fn checksum(target: &Target, progress: Progress) -> u64 {
    let mut hasher = DefaultHasher::new();
    (target.copies(), progress).hash(&mut hasher);
    hasher.finish()
}

/// `None` for lines that an interruption cut.
fn read(line: &str) -> Option<((Uuid, i32), (Progress, u64))> {
    let mut words = line.split(' ');
    let key = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    let progress = match words.next()? {
        DONE => Progress::Done,
        offset => Progress::UpTo(offset.parse().ok()?),
    };
    Some((key, (progress, words.next()?.parse().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_verify::Cleanup;

    fn target(partition: i32) -> Target {
        Target {
            topic: "orders".to_owned(),
            topic_id: Uuid::ZERO,
            partition,
            leader: None,
            replicas: Vec::new(),
            cleanup: Cleanup::Delete,
        }
    }

    #[test]
    fn comparison_continues_after_an_interruption() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("journal");
        let mut journal = Journal::open(&path, "all", 5).unwrap();
        journal.note_done(&target(1));
        journal.write(&target(2), Progress::UpTo(500));
        journal.write(&target(2), Progress::UpTo(700));
        // The machine stopped in the middle of a line.
        write!(journal.file, "{} 3 do", Uuid::ZERO).unwrap();
        assert!(Journal::open(&path, "all", 5).is_err(), "it is in use");
        drop(journal);
        for _ in 0..2 {
            let journal = Journal::open(&path, "all", 5).unwrap();
            assert!(journal.is_done(&target(1)) && !journal.is_done(&target(3)));
            assert_eq!([1, 2, 3].map(|it| journal.position(&target(it))), [None, Some(700), None]);
        }
        let error = Journal::open(&path, "since yesterday", 5).unwrap_err();
        assert!(error.to_string().contains("\"all\" and not to \"since yesterday\""), "{error}");

        let journal = Journal::open(&path, "all", 99).unwrap();
        assert_eq!(journal.started_ms(), 5);
        journal.finish(false).unwrap();
        let journal = Journal::open(&path, "all", 5).unwrap();
        assert!(journal.is_done(&target(1)), "one more run tries the rest");
        journal.finish(false).unwrap();
        assert!(!Journal::open(&path, "all", 5).unwrap().is_done(&target(1)));
    }
}

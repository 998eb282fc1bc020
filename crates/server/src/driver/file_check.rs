//! Decides when the disk thread checks that no other program has deleted or damaged its files, and reports the result.

use super::read_ahead::ReadAheadThread;
use crate::telemetry::Telemetry;
use quorate_storage::{LogWriter, StorageError};
use std::path::PathBuf;
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(1);
/// An attempt to write a large file to a full disk delays appends, and takes their space.
const INTERVAL_AFTER_FAILURE: Duration = Duration::from_secs(30);

/// The schedule of [`LogWriter::check_in_place`].
pub(super) struct FileCheck<'a> {
    telemetry: &'a Telemetry,
    reads: ReadAheadThread,
    due: Instant,
    /// A deleted file that the last check could not write again.
    unwritten: Option<PathBuf>,
}

impl FileCheck<'_> {
    pub(super) fn new(telemetry: &Telemetry, reads: ReadAheadThread) -> FileCheck<'_> {
        FileCheck { telemetry, reads, due: Instant::now() + INTERVAL, unwritten: None }
    }

    pub(super) fn due_in(&self) -> Duration {
        self.due.saturating_duration_since(Instant::now())
    }

    pub(super) fn if_due(&mut self, log: &mut LogWriter) -> Result<(), StorageError> {
        if self.due_in().is_zero() { self.unless_reads_hang(log).map(drop) } else { Ok(()) }
    }

    /// Returns whether the files were checked.
    pub(super) fn unless_reads_hang(&mut self, log: &mut LogWriter) -> Result<bool, StorageError> {
        if self.reads.files_respond() {
            return self.now(log).map(|()| true);
        }
        if let Some(why) = self.reads.problem()
            && self.telemetry.missing_file.replace(Some(why.clone())).as_ref() != Some(&why)
        {
            tracing::warn!(
                "{why}. This controller still appends to its log, but it neither checks its files nor deletes old ones. Check the disk"
            );
        }
        self.due = Instant::now() + INTERVAL;
        Ok(false)
    }

    /// The check before the process ends. After a failed write, it knows only what the check before has found.
    pub(super) fn last(&mut self, log: &mut LogWriter) -> Result<(), StorageError> {
        self.now(log)?;
        self.unwritten.take().map_or(Ok(()), |file| Err(log.give_up(file)))
    }

    /// Returns an error only if the log cannot be used any more.
    pub(super) fn now(&mut self, log: &mut LogWriter) -> Result<(), StorageError> {
        let mut interval = INTERVAL;
        match log.check_in_place() {
            Ok(written) => {
                self.unwritten = None;
                self.telemetry.missing_file.replace(log.find_foreign_file());
                for path in written {
                    tracing::warn!(
                        "{} was deleted, and the next start needs it. This process has written it again. Keep clean-up jobs away \
                         from this directory; metadata.max.retention.bytes limits its size",
                        path.display()
                    );
                }
            }
            Err(error @ (StorageError::FilesRemoved { .. } | StorageError::FileDamaged { .. })) => {
                self.unwritten = None;
                return Err(error);
            }
            Err(ref error @ StorageError::FileMissing { ref file, .. }) => {
                self.unwritten = Some(file.clone());
                tracing::error!(
                    "{error}. Its content is lost if you stop this process. It tries again"
                );
                self.telemetry.missing_file.replace(Some(error.to_string()));
                interval = INTERVAL_AFTER_FAILURE;
            }
            // Other errors do not mean that a file is lost. For example, there may be too many open files.
            Err(error) => {
                as_damage(&error).map_or(Ok(()), Err)?;
                if let Some(why) = as_obstacle(&error).or_else(|| log.find_foreign_file()) {
                    self.telemetry.missing_file.replace(Some(why));
                }
                tracing::debug!("the files of the metadata log could not be checked: {error}")
            }
        }
        self.due = Instant::now() + interval;
        Ok(())
    }
}

/// With a bad inode, an open file may still work. The next start could not open it.
fn as_obstacle(error: &StorageError) -> Option<String> {
    let StorageError::Io { path, source, .. } = error else { return None };
    quorate_storage::why_unusable(path, source)
}

/// The damage that a failed read shows, if the next start would fail there too.
pub(super) fn as_damage(error: &StorageError) -> Option<StorageError> {
    match error {
        StorageError::Corrupt { file, position, why } => {
            Some(damage(file.clone(), format_args!("at byte {position}, {why}")))
        }
        StorageError::Io { doing: "read", path, source } if error.is_bad_sector() => {
            Some(damage(path.clone(), format_args!("it cannot be read ({source})")))
        }
        _ => None,
    }
}

/// The error after which the disk thread writes the metadata again from memory.
pub(super) fn damage(file: PathBuf, why: impl std::fmt::Display) -> StorageError {
    StorageError::FileDamaged {
        file,
        why: format!("{why}. If no program did that, replace the disk"),
    }
}

#[cfg(test)]
#[test]
fn only_a_read_that_the_disk_fails_is_damage() {
    let shows_damage = |doing, code| {
        let source = std::io::Error::from_raw_os_error(code);
        as_damage(&StorageError::Io { doing, path: "a.log".into(), source }).is_some()
    };
    assert!(shows_damage("read", nix::libc::EIO));
    assert!(!shows_damage("read", nix::libc::ENOMEM) && !shows_damage("open", nix::libc::EMFILE));
}

#[cfg(test)]
#[test]
fn bad_inode_forbids_a_restart() {
    let is_obstacle = |code| {
        let source = std::io::Error::from_raw_os_error(code);
        as_obstacle(&StorageError::Io { doing: "look at", path: "a.log".into(), source }).is_some()
    };
    assert!(is_obstacle(nix::libc::EIO) && !is_obstacle(nix::libc::ENOMEM));
}

//! Decides when the disk thread checks that no other program has deleted or damaged its files, and reports the result.

use crate::telemetry::Telemetry;
use quorate_storage::{LogWriter, StorageError};
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(1);
/// An attempt to write a large file to a full disk delays appends, and takes their space.
const INTERVAL_AFTER_FAILURE: Duration = Duration::from_secs(30);

/// The schedule of [`LogWriter::check_in_place`].
pub(super) struct FileCheck<'a> {
    telemetry: &'a Telemetry,
    due: Instant,
}

impl FileCheck<'_> {
    pub(super) fn new(telemetry: &Telemetry) -> FileCheck<'_> {
        FileCheck { telemetry, due: Instant::now() + INTERVAL }
    }

    pub(super) fn due_in(&self) -> Duration {
        self.due.saturating_duration_since(Instant::now())
    }

    pub(super) fn if_due(&mut self, log: &mut LogWriter) -> Result<(), StorageError> {
        if self.due_in().is_zero() { self.now(log) } else { Ok(()) }
    }

    /// Returns an error only if the log cannot be used any more.
    pub(super) fn now(&mut self, log: &mut LogWriter) -> Result<(), StorageError> {
        let mut interval = INTERVAL;
        match log.check_in_place() {
            Ok(written) => {
                self.telemetry.missing_file.send_replace(None);
                for path in written {
                    tracing::warn!(
                        "{} was deleted, and the next start needs it. This process has written it again. Keep clean-up jobs away \
                         from this directory; metadata.max.retention.bytes limits its size",
                        path.display()
                    );
                }
            }
            Err(error @ (StorageError::FilesRemoved { .. } | StorageError::FileDamaged { .. })) => {
                return Err(error);
            }
            Err(error @ StorageError::FileMissing { .. }) => {
                tracing::error!(
                    "{error}. Its content is lost when this process ends; until then, the process tries again"
                );
                self.telemetry.missing_file.send_replace(Some(error.to_string()));
                interval = INTERVAL_AFTER_FAILURE;
            }
            // This error does not mean that a file is lost. For example, there may be too many open files.
            Err(error) => {
                tracing::debug!("the files of the metadata log could not be checked: {error}")
            }
        }
        self.due = Instant::now() + interval;
        Ok(())
    }
}

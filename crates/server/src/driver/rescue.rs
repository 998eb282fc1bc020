//! Writes a stopped node's metadata again, after another program has deleted or damaged the files.
//!
//! The same command may have hit all voters, so this process may have the last copy. It ends only when that is on a disk, when it has
//! no whole copy, or on a stop signal.

use super::clock::wall_ms;
use crate::telemetry::Telemetry;
use quorate_node::MemoryCopy;
use quorate_storage::{LogWriter, StorageError};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

/// The pause before the next attempt. A stop signal waits for it too.
const PAUSE: Duration = Duration::from_secs(2);

/// Why an attempt has failed.
enum Failed {
    /// The operator can remove the cause.
    ForNow(StorageError),
    /// This process has no whole copy.
    ForGood(String),
}

/// Writes the files again, and logs the result.
pub(super) fn rescue(log: &mut LogWriter, copy: Option<&MemoryCopy>, telemetry: &Telemetry) {
    // Whether the last attempt to keep a displaced log has succeeded; `None` before the first.
    let mut was_kept = None;
    repeat(telemetry, || {
        let result = attempt(log, copy);
        match &result {
            Err(Failed::ForNow(StorageError::OtherLogInPlace { .. })) => {
                let kept = quorate_node_io::keep_displaced(log, copy, wall_ms());
                if was_kept.replace(kept.is_ok()) != Some(kept.is_ok()) {
                    report_displaced(kept);
                }
            }
            Ok(_) if was_kept.is_some() => log.end_displacement().map_err(Failed::ForNow)?,
            _ => {}
        }
        result
    });
}

fn report_displaced(kept: Result<PathBuf, StorageError>) {
    match kept {
        Ok(names) => tracing::warn!(
            "another log has taken the place of this one, so this process has copied its own to {}",
            names.display()
        ),
        Err(error) => tracing::error!(
            "another log has taken the place of this one, and this process cannot copy its own: {error}. {}. If you stop it before \
             that, its records are lost",
            advice(&error)
        ),
    }
}

/// Repeats the attempt for as long as that can help.
fn repeat(telemetry: &Telemetry, mut attempt: impl FnMut() -> Result<String, Failed>) {
    // The first attempt can take long too.
    telemetry.hold_last_copy(true);
    let mut last_problem = String::new();
    let result = loop {
        // The operator may repair the directory, and stop the process at once.
        let is_last = telemetry.is_stopping();
        match attempt() {
            Ok(outcome) => break Ok(outcome),
            Err(Failed::ForNow(error)) if !is_last => {
                let advice = advice(&error);
                // The names of temporary files differ in each attempt.
                let is_io = matches!(error, StorageError::Io { .. });
                let problem = if is_io { advice.clone() } else { error.to_string() };
                if problem != last_problem {
                    tracing::error!(
                        "this process cannot write the metadata again: {error}. {advice}. It may have the last copy, so it keeps running, \
                         serves nobody, and tries again. If the other voters work, you can stop it instead, and run `quorate quorum \
                         replace-controller` here"
                    );
                }
                last_problem = problem;
                std::thread::sleep(PAUSE);
            }
            // The directory may be another log's, so the mark and the votes stay out of it too.
            Err(Failed::ForNow(error)) => return give_up(&error.to_string()),
            Err(Failed::ForGood(why)) => break Err(why),
        }
    };
    telemetry.hold_last_copy(false);
    match result {
        Ok(outcome) => tracing::warn!("{outcome}"),
        Err(why) => give_up(&why),
    }
}

fn give_up(why: &str) {
    tracing::error!(
        "this process could not write the metadata again from its memory: {why}. If the other voters work, run `quorate \
         quorum replace-controller` here. If their files are damaged too, see docs/guide/recover.md"
    );
}

/// Deleted files come first, because they have the history. But they keep their space while they are open, and a snapshot from memory
/// may be much smaller. Returns what the operator has to know.
fn attempt(log: &mut LogWriter, copy: Option<&MemoryCopy>) -> Result<String, Failed> {
    let of_files = match log.retry_copy() {
        Some(Ok(outcome)) => return Ok(outcome),
        other => other.and_then(Result::err),
    };
    match (copy.map(|it| quorate_node_io::rescue(log, it, wall_ms())), of_files) {
        (Some(Ok(())), _) => Ok(
            "this process has written the metadata again from its memory, as a snapshot and a new log. Nothing is lost. Start it again"
                .to_owned(),
        ),
        (Some(Err(StorageError::Invalid(why))), None) => Err(Failed::ForGood(why)),
        (_, Some(error)) | (Some(Err(error)), None) => Err(Failed::ForNow(error)),
        (None, None) => Err(Failed::ForGood(
            "it had stopped with an error, or inside a metadata transaction".to_owned(),
        )),
    }
}

/// What the operator can do about an error.
fn advice(error: &StorageError) -> String {
    match error {
        StorageError::FilesRemoved { .. } | StorageError::OtherLogInPlace { .. } => {
            "Nothing was written in its place".to_owned()
        }
        StorageError::Io { source, .. } if source.kind() == ErrorKind::ReadOnlyFilesystem => {
            format!(
                "Make that path writable. If it is read-only just for this service, as under systemd, create the service's directory DIR \
             for its user, and run: nsenter -t {} -m sh -c 'mount --bind DIR DIR && mount -o remount,bind,rw DIR'",
                std::process::id()
            )
        }
        _ if error.is_disk_full() => "Make room".to_owned(),
        _ => "Check the disk, and that the directory exists and belongs to this process's user"
            .to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_is_kept_during_the_first_attempt() {
        let (telemetry, mut kept) =
            (Telemetry::new(crate::driver::clock::Clock::start()), Vec::new());
        repeat(&telemetry, || {
            kept.push(telemetry.holds_last_copy());
            Ok(String::new())
        });
        assert_eq!((kept, telemetry.holds_last_copy()), (vec![true], false));
    }

    #[test]
    fn advice_for_a_read_only_path_names_this_process() {
        let source = std::io::Error::from_raw_os_error(nix::libc::EROFS);
        let advice = advice(&StorageError::Io { doing: "create", path: "data".into(), source });
        assert!(advice.contains(&format!("nsenter -t {} ", std::process::id())), "{advice}");
    }
}

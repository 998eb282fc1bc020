//! Writes a stopped node's metadata again from its memory, after another program has deleted or damaged the files.

use super::clock::wall_ms;
use crate::telemetry::Telemetry;
use quorate_node::MemoryCopy;
use quorate_storage::{LogWriter, StorageError};
use std::time::Duration;

/// The pause before the next attempt. A stop signal waits for it too.
const PAUSE: Duration = Duration::from_secs(2);

/// While the disk refuses the files, this repeats the attempt until a stop signal. The same command may have deleted the files of all
/// voters, so this memory may be the last copy.
pub(super) fn rescue(log: &mut LogWriter, copy: Option<&MemoryCopy>, telemetry: &Telemetry) {
    let why = loop {
        match copy.map(|it| quorate_node_io::rescue(log, it, wall_ms())) {
            Some(Ok(())) => {
                return tracing::warn!(
                    "this process has written the metadata again from its memory, as a snapshot and a new log. Nothing is lost. \
                     Start it again"
                );
            }
            Some(Err(error @ (StorageError::Io { .. } | StorageError::FileMissing { .. })))
                if !telemetry.is_stopping() =>
            {
                if !telemetry.holds_last_copy() {
                    tracing::error!(
                        "this process cannot write the metadata again from its memory: {error}. It may have the last copy, so it \
                         keeps running, serves nobody, and tries again. Make room, or create the directory for its user. If the \
                         other voters work, you can stop it instead, and run `quorate quorum replace-controller` here"
                    );
                }
                telemetry.hold_last_copy();
                std::thread::sleep(PAUSE);
            }
            Some(Err(error)) => break error.to_string(),
            None => {
                break "it had stopped with an error, or inside a metadata transaction".to_owned();
            }
        }
    };
    tracing::error!(
        "this process could not write the metadata again from its memory: {why}. If the other voters work, run `quorate \
         quorum replace-controller` here. If their files are damaged too, see docs/guide/recover.md"
    );
}

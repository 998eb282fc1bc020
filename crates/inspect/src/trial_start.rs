//! Runs the code of a start on a directory, and keeps its changes in memory.
//!
//! The other checks explain damage in detail, but each repeats a rule of the start. This one catches the rules that they lack.

use crate::{Finding, Inspection, Kind, Location};
use quorate_base::Prng;
use quorate_storage::{LogConfig, NodeDirConfig, ReadOnlyDisk, StorageError, open_node_dir};
use std::sync::Arc;

impl Inspection {
    /// Sets [`Inspection::start_refusal`], and reports it as a finding unless another problem explains it. It reads the log again, and
    /// changes no file. A directory that is in use is not tried.
    pub fn with_trial_start(mut self) -> Inspection {
        self.start_refusal = self.try_start();
        if let Some((why, root)) = self.start_refusal.clone().zip(self.root())
            && (self.is_clean() || self.note_of_displaced_log().is_some())
        {
            let place = Location::of(&root.path);
            self.findings.push(Finding { place, kind: Kind::StartRefused { why } });
        }
        self
    }

    fn try_start(&self) -> Option<String> {
        let is_of_broker = self.findings.iter().any(|it| matches!(it.kind, Kind::ZooKeeperFormat));
        let config = NodeDirConfig {
            root: self.root()?.path.clone(),
            other_roots: Vec::new(),
            node_id: self.meta()?.node_id,
            cluster_id: None,
            log: LogConfig::default(),
        };
        let disk = Arc::new(ReadOnlyDisk::default());
        match open_node_dir(disk, &config, &mut Prng::new(0), 0).err()? {
            // These say nothing about the content. The controller may run as another user.
            StorageError::Locked { .. } | StorageError::Io { .. } => None,
            StorageError::BadFile { file, .. }
                if is_of_broker && file.ends_with(quorate_storage::META_PROPERTIES) =>
            {
                None
            }
            refusal => Some(refusal.to_string()),
        }
    }
}

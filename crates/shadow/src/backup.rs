//! Reads a backup without changing it.

use crate::backup_damage::{self, Readable};
use crate::mirror::{check_own_snapshot, mirrored_cluster};
use crate::{Replica, ShadowError, load_snapshot, storage_at};
use quorate_base::{Offset, OffsetAndEpoch};
use quorate_storage::{
    CommittedStore, Disk, LOCK, LogReader, METADATA_DIR, ReadOnlyDisk, Snapshots, StorageError,
};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A directory that `quorate backup` wrote.
pub struct Backup {
    dir: PathBuf,
    cluster_id: String,
    parts: Vec<LogReader>,
    snapshots: Snapshots,
    expected_end: Option<Offset>,
    damage: Option<String>,
}

impl Backup {
    /// Opens a backup for reading. Nothing in `dir` is changed, and no file is created.
    pub fn open(dir: &Path) -> Result<Backup, ShadowError> {
        let not_a_mirror =
            |why: &str| ShadowError::NotAMirror { dir: dir.to_owned(), why: why.to_owned() };
        let cluster_id = mirrored_cluster(dir)?.ok_or_else(|| {
            not_a_mirror("it has no mirror.json, which `quorate backup` writes first. If this is a copy of a backup, copy it again")
        })?;
        let disk = Arc::new(ReadOnlyDisk::default());
        let _free = disk.lock(&dir.join(LOCK))?;
        let metadata = dir.join(METADATA_DIR);
        if !metadata.is_dir() {
            return Err(not_a_mirror(
                "it has no __cluster_metadata-0. If this is a copy of a backup, copy it again",
            ));
        }
        let mark = CommittedStore::new(disk.clone(), dir).load().ok().flatten();
        let snapshots = Snapshots::new(disk.clone(), &metadata);
        for id in snapshots.list().map_err(|error| damaged(dir, error))? {
            if let Some(other) = snapshots.cluster_of(id).filter(|it| *it != cluster_id) {
                let path = snapshots.path(id);
                return Err(not_a_mirror(&format!(
                    "{} is a snapshot of cluster {other}, but the backup is of cluster {cluster_id}. Move that file away",
                    path.display()
                )));
            }
        }
        if let (Some(id), Some(mark)) =
            (snapshots.newest()?, mark.as_ref().filter(|it| it.end.offset > 0))
        {
            check_own_snapshot(dir, &snapshots, id, &cluster_id, mark.end)?;
        }
        let expected_end = mark.map(|mark| mark.end.offset);
        let Readable { parts, damage } =
            backup_damage::open(&snapshots, &metadata).map_err(|error| damaged(dir, error))?;
        let damage = damage.as_ref().map(without_advice);
        Ok(Backup { dir: dir.to_owned(), cluster_id, parts, snapshots, expected_end, damage })
    }

    /// The first damage in the log or in the newest snapshot. Some states may be lost.
    pub fn damage(&self) -> Option<&str> {
        self.damage.as_deref()
    }

    /// The parts of the log that can be read, the oldest first.
    pub(crate) fn parts(&self) -> &[LogReader] {
        &self.parts
    }

    /// The state in one of the snapshots.
    pub(crate) fn load(&self, id: OffsetAndEpoch) -> Result<Replica, ShadowError> {
        load_snapshot(&self.snapshots, id).map_err(|error| match error {
            ShadowError::Storage(error) => damaged(&self.dir, error),
            other => other,
        })
    }

    /// The id of the cluster in the backup.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The log in the backup. If it is damaged, its last part that can be read.
    pub fn reader(&self) -> &LogReader {
        self.parts.last().expect("a backup without a part is not opened")
    }

    /// The snapshots in the backup.
    pub fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }

    /// Fails if the end of the backup is missing.
    pub fn check_complete(&self) -> Result<(), ShadowError> {
        let end = self.reader().log_end();
        let why = match self.expected_end {
            Some(expected) if end >= expected => return Ok(()),
            Some(expected) => {
                format!("it had everything before offset {expected}, and now ends at offset {end}")
            }
            None => {
                "it has no quorate.committed, or only a damaged one. That file says where it ends"
                    .to_owned()
            }
        };
        Err(ShadowError::IncompleteBackup { dir: self.dir.clone(), why, end })
    }
}

fn damaged(dir: &Path, error: StorageError) -> ShadowError {
    match error {
        StorageError::Corrupt { .. }
        | StorageError::Inconsistent { .. }
        | StorageError::BadFile { .. } => {
            ShadowError::DamagedBackup { dir: dir.to_owned(), why: without_advice(&error) }
        }
        _ if error.is_bad_sector() => {
            ShadowError::DamagedBackup { dir: dir.to_owned(), why: error.to_string() }
        }
        StorageError::Io { path, source, .. } => storage_at(&path, source),
        other => other.into(),
    }
}

/// The advice in a storage error applies to a controller's directory.
fn without_advice(error: &StorageError) -> String {
    match error {
        StorageError::Corrupt { file, position, why } => {
            format!("{} is damaged at byte {position}: {why}", file.display())
        }
        StorageError::Inconsistent { why, .. } => why.clone(),
        StorageError::BadFile { file, why } => format!("{}: {why}", file.display()),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mirror::LOG;
    use quorate_base::{NodeId, Prng};
    use quorate_storage::{FileDisk, MetaProperties, NodeDirConfig, SnapshotVoters, open_node_dir};

    #[test]
    fn snapshot_of_another_cluster_is_not_restored() {
        let temp = tempfile::tempdir().expect("a directory");
        let (root, node_id) = (temp.path().to_owned(), NodeId(1));
        let meta = MetaProperties { cluster_id: "other".to_owned(), node_id, directory_id: None };
        meta.save(&FileDisk, &root, 0).expect("formatted");
        let config =
            NodeDirConfig { root, other_roots: Vec::new(), node_id, cluster_id: None, log: LOG };
        let prng = &mut Prng::new(1);
        let node = open_node_dir(Arc::new(FileDisk), &config, prng, 0).expect("opened");
        let id = OffsetAndEpoch { offset: 9, epoch: 1 };
        let snapshot = node.snapshots.create(id, 1, 1, &SnapshotVoters::Static, prng);
        snapshot.expect("created").finish().expect("written");
        drop(node);
        let manifest = temp.path().join(quorate_storage::COPY_MANIFEST);
        std::fs::write(manifest, r#"{"cluster_id":"own"}"#).expect("written");
        let error = Backup::open(temp.path()).err().expect("refused").to_string();
        assert!(error.contains("is a snapshot of cluster other"), "{error}");
    }
}

#[cfg(test)]
#[test]
fn bad_sector_counts_as_damage() {
    const EIO: i32 = 5;
    let source = std::io::Error::from_raw_os_error(EIO);
    let error = StorageError::Io { doing: "read", path: "snapshot".into(), source };
    assert!(matches!(damaged(Path::new("backup"), error), ShadowError::DamagedBackup { .. }));
}

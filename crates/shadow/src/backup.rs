//! Reads a backup without changing it.

use crate::mirror::{LOG, mirrored_cluster};
use crate::read_only_disk::ReadOnlyDisk;
use crate::{ShadowError, storage_at};
use quorate_base::Offset;
use quorate_storage::{
    CommittedStore, Disk, LOCK, LogReader, METADATA_DIR, Snapshots, StorageError, open_log,
};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A directory that `quorate backup` wrote.
pub struct Backup {
    dir: PathBuf,
    cluster_id: String,
    reader: LogReader,
    snapshots: Snapshots,
    expected_end: Option<Offset>,
}

impl Backup {
    /// Opens a backup for reading. Nothing in `dir` is changed, and no file is created.
    pub fn open(dir: &Path) -> Result<Backup, ShadowError> {
        let not_a_mirror =
            |why: &str| ShadowError::NotAMirror { dir: dir.to_owned(), why: why.to_owned() };
        let cluster_id = mirrored_cluster(dir)?.ok_or_else(|| {
            not_a_mirror("it has no mirror.json, which `quorate backup` writes first. If this is a copy of a backup, copy it again")
        })?;
        let disk: Arc<dyn Disk> = Arc::new(ReadOnlyDisk::default());
        let _free = disk.lock(&dir.join(LOCK))?;
        let metadata = dir.join(METADATA_DIR);
        if !metadata.is_dir() {
            return Err(not_a_mirror(
                "it has no __cluster_metadata-0. If this is a copy of a backup, copy it again",
            ));
        }
        let mark = CommittedStore::new(disk.clone(), dir).load();
        let mark = mark.map_err(|error| damaged(dir, error))?;
        let snapshots = Snapshots::new(disk.clone(), &metadata);
        let newest = snapshots.newest().map_err(|error| damaged(dir, error))?;
        for id in snapshots.list().map_err(|error| damaged(dir, error))? {
            if let Some(other) = snapshots.cluster_of(id).filter(|it| *it != cluster_id) {
                let path = snapshots.path(id);
                return Err(not_a_mirror(&format!(
                    "{} is a snapshot of cluster {other}, but the backup is of cluster {cluster_id}. Move that file away",
                    path.display()
                )));
            }
        }
        let (log, _) =
            open_log(&disk, &metadata, LOG, newest, None).map_err(|error| damaged(dir, error))?;
        let (reader, expected_end) = (log.reader(), mark.map(|mark| mark.end.offset));
        Ok(Backup { dir: dir.to_owned(), cluster_id, reader, snapshots, expected_end })
    }

    /// The id of the cluster in the backup.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The log in the backup.
    pub fn reader(&self) -> &LogReader {
        &self.reader
    }

    /// The snapshots in the backup.
    pub fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }

    /// Fails if the end of the backup is missing.
    pub fn check_complete(&self) -> Result<(), ShadowError> {
        let end = self.reader.log_end();
        let why = match self.expected_end {
            Some(expected) if end >= expected => return Ok(()),
            Some(expected) => {
                format!("it had everything before offset {expected}, and now ends at offset {end}")
            }
            None => "it has no quorate.committed, which says where it ends".to_owned(),
        };
        Err(ShadowError::IncompleteBackup { dir: self.dir.clone(), why, end })
    }
}

/// Reports damage. The storage error is not used as it is, because its advice applies to a controller's directory.
fn damaged(dir: &Path, error: StorageError) -> ShadowError {
    let why = match error {
        StorageError::Corrupt { file, position, why } => {
            format!("{} is damaged at byte {position}: {why}", file.display())
        }
        StorageError::Inconsistent { why, .. } => why,
        StorageError::BadFile { file, why } => format!("{}: {why}", file.display()),
        StorageError::Io { path, source, .. } => return storage_at(&path, source),
        other => return other.into(),
    };
    ShadowError::DamagedBackup { dir: dir.to_owned(), why }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::{NodeId, OffsetAndEpoch, Prng};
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

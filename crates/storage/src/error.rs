//! All errors of storage. Each message says what to do next.

use crate::meta_properties::META_PROPERTIES;
use crate::node_dir::METADATA_DIR;
use quorate_base::{Epoch, NodeId, Offset, OffsetAndEpoch};
use std::io;
use std::path::{Path, PathBuf};

/// Why a storage operation failed.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The operating system returned an error.
    #[error("cannot {doing} {}: {source}", path.display())]
    Io {
        /// The verb: read, write, sync, ...
        doing: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// Damage that no crash can cause. To continue would lose records.
    #[error(
        "{} is corrupt at byte {position}: {why}. Nothing was changed. If other voters hold the \
         metadata, take this node out of the quorum, move the directory aside, format it and add \
         the node again; if this is the only copy, keep the directory: `quorate fsck` says how to \
         repair it. `quorate dump` prints what is readable before that byte. Do not start Kafka on it: Kafka \
         may delete all later records", file.display()
    )]
    Corrupt {
        /// The damaged file.
        file: PathBuf,
        /// Position of the damage, in bytes.
        position: u64,
        /// The damage.
        why: String,
    },
    /// Files that contradict each other.
    #[error(
        "inconsistent files in {}: {why}. Nothing was changed. Restore the missing file, or replace this node's \
         directory if other voters hold the metadata. Otherwise `quorate fsck` says how to repair it", dir.display()
    )]
    Inconsistent {
        /// The directory.
        dir: PathBuf,
        /// The contradiction.
        why: String,
    },
    /// A log from before the recovery that has written the other files.
    #[error(
        "the log in {} has epoch {found}, but `quorate recover` or `quorate restore` has written quorate.vote there with epoch {saved}. \
         To go back, {}. To go on with the result, copy all of it: __cluster_metadata-0, quorate.vote and quorate.committed",
        dir.display(),
        match is_from_kafka {
            true => "delete quorate.vote and quorate.committed. Kafka has run on this log last, so it may have later changes than any copy",
            false => "move this directory away, and copy the whole older one to its place",
        }
    )]
    LogBeforeRecovery {
        /// Whether Kafka was the last to open the log. It needs neither of these files.
        is_from_kafka: bool,
        /// The log directory.
        dir: PathBuf,
        /// The epoch in `quorate.vote`.
        saved: Epoch,
        /// The epoch in `quorum-state`, or that of the log.
        found: Epoch,
    },
    /// A log with a far later epoch than all other files.
    #[error(
        "the log in {} has epoch {found}, but other files there have only epoch {saved}. The result of `quorate recover` or \
         `quorate restore` was probably mixed with older files. To go on with that result, copy all of it: __cluster_metadata-0, \
         quorate.vote and quorate.committed. To go back, move this directory away, and copy the older one to its place",
        dir.display()
    )]
    MixedFiles {
        /// The log directory.
        dir: PathBuf,
        /// The highest epoch in the vote files and the committed mark.
        saved: Epoch,
        /// The epoch of the log or the newest snapshot.
        found: Epoch,
    },
    /// Two log directories share one `__cluster_metadata-0`, and a controller runs on the other one.
    #[error(
        "{} is the log of another controller, which is running: their directories share it through a link or a mount. Nothing was \
         changed. A copy of a log directory needs its own log: make it with cp -aL",
        dir.display()
    )]
    SharedLog {
        /// The `__cluster_metadata-0`.
        dir: PathBuf,
    },
    /// A small state file whose content is invalid.
    #[error("{} is not readable: {why}", file.display())]
    BadFile {
        /// The file.
        file: PathBuf,
        /// What is wrong and what to do.
        why: String,
    },
    /// No `meta.properties`.
    #[error(
        "{} is not formatted: it has no meta.properties. If the node ran before, check that its disk is \
         mounted. If that disk is lost, run `quorate quorum replace-controller --config FILE`, and never \
         `storage format --standalone`: see \"A disk is lost\" in docs/guide/drills.md. For a new cluster see \
         docs/guide/install.md", dir.display()
    )]
    NotFormatted {
        /// The directory.
        dir: PathBuf,
    },
    /// No `meta.properties` in a directory of `log.dirs` that does not hold the metadata log.
    #[error(
        "{} is in log.dirs and is not formatted: it has no meta.properties. If it held data before, check that its disk is mounted. \
         If it is new, format it: `quorate storage format --config FILE --cluster-id {cluster_id} --ignore-formatted \
         --no-initial-controllers`. That leaves the other directories as they are", dir.display()
    )]
    NewLogDirectory {
        /// The directory.
        dir: PathBuf,
        /// The cluster that the node's other directories belong to.
        cluster_id: String,
    },
    /// A `meta.properties` that is empty or lacks lines, as a full disk or a power cut leaves it.
    #[error(
        "{} is damaged: {why}. Do not format the directory before you know what it holds: run `quorate fsck {}`. If it \
         holds a metadata log, write the file again, with the lines that fsck names. If it holds none, and the node ran \
         before, run `quorate quorum replace-controller --config FILE`. If the node is new, delete the file and format \
         the directory", dir.join(META_PROPERTIES).display(), dir.display()
    )]
    DamagedProperties {
        /// The directory.
        dir: PathBuf,
        /// What is missing or wrong.
        why: String,
    },
    /// `quorate restore` was interrupted, or is still running.
    #[error(
        "`quorate restore` has not finished writing {}. Nothing was changed: a quorum would start here without the metadata. If that \
         command has ended, move this folder away, and run it again",
        dir.display()
    )]
    UnfinishedRestore {
        /// The folder of the metadata log.
        dir: PathBuf,
    },
    /// A metadata log, but no usable `meta.properties`.
    #[error(
        "{} holds a metadata log, but {missing}, which identifies the log. Nothing was written: if the \
         directory were formatted again, it would belong to another voter, and this log may be the last copy of the \
         metadata. If the log was copied here from another node or a backup, it may lack acknowledged changes: move it \
         away, and run `quorate quorum replace-controller`. If it was written here, write {} again, with these lines: version=1; cluster.id=... as on the cluster's other nodes; \
         node.id=... of this node; directory.id=... as the voter set in the log has it for this node (`quorate fsck {}` \
         prints it; a static quorum needs none). Only if this log is not needed any more, move {} away, and keep it",
        dir.display(), dir.join(META_PROPERTIES).display(), dir.display(), dir.join(METADATA_DIR).display()
    )]
    LogWithoutProperties {
        /// The directory.
        dir: PathBuf,
        /// "no meta.properties", or what is wrong with it.
        missing: String,
    },
    /// A metadata log in a log directory that is not the metadata directory.
    #[error(
        "found a metadata log in {}, but the metadata directory is {}. If the node started now, it would not see the \
         metadata in the first one. If that log belongs to this cluster, set metadata.log.dir={}. If not, move that \
         __cluster_metadata-0 out of the log directories, and keep it. `quorate fsck` shows what each directory holds", found.join(METADATA_DIR).display(), configured.display(),
        found.display()
    )]
    UnexpectedMetadataLog {
        /// The log directory that holds it.
        found: PathBuf,
        /// The directory from `metadata.log.dir`, or else the first of `log.dirs`.
        configured: PathBuf,
    },
    /// Other files replaced those of a running node, and the node has saved its own next to them.
    #[error(
        "the files in {} were replaced while this node ran, perhaps by an old copy. The node saved its own as {}. They may be the last \
         copy of acknowledged changes, so it does not start without them. To use them, rename each to its name without .saved. Only \
         if the other files are the right ones, move them out of that directory. If no other controller has their records, you then need \
         `quorate recover`", dir.display(), names.join(", ")
    )]
    SavedFiles {
        /// The directory of the log.
        dir: PathBuf,
        /// The names of the saved files.
        names: Vec<String>,
    },
    /// An older log has taken the place of a running node's, and the node has kept its own under other names.
    #[error(
        "an older log was put here while this node ran. If it had room, it kept its own as {0}.*. That may be the last copy of acknowledged \
         changes. To use it, see \"An older log has taken its place\" in docs/guide/recover.md. Only if the older log is the right one, \
         delete {0}. If no other controller has the newer records, you then need `quorate recover`", note.display()
    )]
    DisplacedLog {
        /// The file that prevents a start.
        note: PathBuf,
    },
    /// The directory belongs to another cluster.
    #[error(
        "{} belongs to cluster {found}, not to {expected}; check log.dirs and the cluster id",
        dir.display()
    )]
    WrongCluster {
        /// The directory.
        dir: PathBuf,
        /// The cluster id from the configuration.
        expected: String,
        /// The cluster id in `meta.properties`.
        found: String,
    },
    /// The directory belongs to another node.
    #[error(
        "{} belongs to node {found}, but node.id is {expected}; check log.dirs and node.id. If disks were swapped, give each \
         one back to its node. Do not edit meta.properties: the votes and the log in it are those of node {found}",
        dir.display()
    )]
    WrongNode {
        /// The directory.
        dir: PathBuf,
        /// `node.id` of the configuration.
        expected: NodeId,
        /// The node id in `meta.properties`.
        found: NodeId,
    },
    /// Another node's directory, or a copy of it, with an edited `meta.properties`.
    #[error(
        "{} is the directory of node {voter}, which has voted here, but its meta.properties names node {node_id}. Nothing was \
         changed. Node {node_id} may have acknowledged records that this directory lacks. If disks were swapped, write \
         node.id={voter} into that file again, and give each disk back to its node: nothing is lost then. If this is a copy, and \
         node {node_id} has lost its disk, run `quorate quorum replace-controller --config FILE`", dir.display()
    )]
    CopyOfNode {
        /// The directory.
        dir: PathBuf,
        /// The node id in `meta.properties`.
        node_id: NodeId,
        /// The node that has voted in this directory.
        voter: NodeId,
    },
    /// Another process uses the directory.
    #[error(
        "{} is locked by {holder}: another controller, broker or tool (Kafka's or Quorate's) is \
         using this directory; stop it first", lock.display()
    )]
    Locked {
        /// The lock file.
        lock: PathBuf,
        /// The process that holds the lock, as far as the operating system reports it.
        holder: String,
    },
    /// `format` was called for a formatted directory.
    #[error(
        "Log directory {} is already formatted. Use --ignore-formatted to ignore this directory \
         and format the others.", dir.display()
    )]
    AlreadyFormatted {
        /// The directory.
        dir: PathBuf,
    },
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The snapshot does not exist (any more).
    #[error("there is no snapshot with {0}")]
    SnapshotNotFound(OffsetAndEpoch),
    /// A read after the end of a snapshot.
    #[error("position {position} is outside of the snapshot with {id}, which has {size} bytes")]
    PositionOutOfRange {
        /// The snapshot.
        id: OffsetAndEpoch,
        /// The requested position, in bytes.
        position: i64,
        /// The snapshot's size in bytes.
        size: u64,
    },
    /// A read outside the log.
    #[error("offset {offset} is outside of the log, which runs from {start} to {end}")]
    OffsetOutOfRange {
        /// The requested offset.
        offset: Offset,
        /// First offset of the log.
        start: Offset,
        /// One past the last offset of the log.
        end: Offset,
    },
    /// Files of a running node were deleted, renamed or replaced.
    #[error("{} was deleted, renamed or replaced while this process was writing to it. {outcome}", file.display())]
    FilesRemoved {
        /// The open segment of the log.
        file: PathBuf,
        /// Where its records are now, and what to do.
        outcome: String,
    },
    /// A file of a running node was truncated or overwritten, or it was deleted and its copy has failed.
    #[error(
        "another program has deleted, truncated or overwritten {}: {why}. Keep clean-up jobs and log rotation away from this directory",
        file.display()
    )]
    FileDamaged {
        /// A segment or the newest snapshot.
        file: PathBuf,
        /// What shows it.
        why: String,
    },
    /// The directory of a running node was formatted, restored or exchanged.
    #[error(
        "{} belongs to another log, which has taken the place of this one. To keep this process's records, move __cluster_metadata-0, \
         meta.properties and quorate.* to another directory, and create an empty __cluster_metadata-0. To use the other log, stop this process",
        file.display()
    )]
    OtherLogInPlace {
        /// One of its files.
        file: PathBuf,
    },
    /// A file of a running node was deleted, and only this process still has it.
    #[error("{} was deleted, and this process cannot write it again: {why}", file.display())]
    FileMissing {
        /// The deleted file.
        file: PathBuf,
        /// The error of the write.
        why: String,
    },
    /// After a failed sync, the content of the disk is unknown. Only a restart, which reads the disk, can continue.
    #[error(
        "an earlier write or fsync of the metadata log failed, so the end of the log is unknown. Fix the disk, then \
         restart this process"
    )]
    Poisoned,
}

/// Whether a write has failed because the disk is full, or a quota is used up.
pub fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Linux reports a corrupt inode or a wrong checksum of the file system with codes of their own.
fn is_disk_error(error: &io::Error) -> bool {
    const EIO: i32 = 5;
    const EBADMSG: i32 = 74;
    const EUCLEAN: i32 = 117;
    matches!(error.raw_os_error(), Some(EIO | EBADMSG | EUCLEAN))
}

/// Why the next start would fail on this file, and what to do. `None` for an error that may pass, such as too many open files.
pub fn why_unusable(path: &Path, error: &io::Error) -> Option<String> {
    let remedy = match error.kind() {
        io::ErrorKind::PermissionDenied => "Correct its owner and mode",
        _ if is_disk_error(error) => "Check the disk",
        _ => return None,
    };
    Some(format!("{} cannot be opened again: {error}. {remedy}", path.display()))
}

impl StorageError {
    /// See [`is_disk_full`].
    pub fn is_disk_full(&self) -> bool {
        matches!(self, StorageError::Io { source, .. } if is_disk_full(source))
    }

    /// Whether the disk has reported an error, as for a bad sector. Nothing is lost if only a permission or memory is missing.
    pub fn is_bad_sector(&self) -> bool {
        matches!(self, StorageError::Io { source, .. } if is_disk_error(source))
    }

    /// The exit code of a process that stops because of this error: 1 for a failed operation, 2 for wrong usage or
    /// configuration, 3 for a refusal that protects data.
    pub fn exit_code(&self) -> i32 {
        match self {
            StorageError::NotFormatted { .. }
            | StorageError::NewLogDirectory { .. }
            | StorageError::WrongCluster { .. }
            | StorageError::WrongNode { .. } => 2,
            StorageError::Corrupt { .. }
            | StorageError::Inconsistent { .. }
            | StorageError::MixedFiles { .. }
            | StorageError::LogBeforeRecovery { .. }
            | StorageError::SharedLog { .. }
            | StorageError::BadFile { .. }
            | StorageError::UnexpectedMetadataLog { .. }
            | StorageError::DamagedProperties { .. }
            | StorageError::LogWithoutProperties { .. }
            | StorageError::UnfinishedRestore { .. }
            | StorageError::CopyOfNode { .. }
            | StorageError::SavedFiles { .. }
            | StorageError::DisplacedLog { .. }
            | StorageError::Locked { .. } => 3,
            _ => 1,
        }
    }
}

/// Adds the operation and the file to an error.
pub(crate) trait At<T> {
    fn at(self, doing: &'static str, path: &Path) -> Result<T, StorageError>;
}

impl<T> At<T> for io::Result<T> {
    fn at(self, doing: &'static str, path: &Path) -> Result<T, StorageError> {
        self.map_err(|source| StorageError::Io { doing, path: path.to_owned(), source })
    }
}

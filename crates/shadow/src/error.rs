use quorate_base::{Offset, OffsetAndEpoch};
use quorate_client::{Attempts, LiveError};
use quorate_metadata::LoadError;
use quorate_storage::StorageError;
use std::path::{Path, PathBuf};

/// An error from following a quorum or using a copy of its log.
#[derive(Debug, thiserror::Error)]
pub enum ShadowError {
    /// No controller that could help responds. This is temporary.
    #[error("{0}")]
    Unreachable(String),
    /// Every controller rejects this client's security settings.
    #[error("{0}")]
    AccessDenied(Attempts),
    /// The controllers belong to another cluster than the copy.
    #[error(
        "{address} belongs to another cluster than this copy; check --bootstrap, or give another directory"
    )]
    OtherCluster {
        /// The controller that reported it.
        address: String,
    },
    /// The directory is not a copy of a log.
    #[error("{} cannot hold this copy: {why}", dir.display())]
    NotAMirror {
        /// The directory.
        dir: PathBuf,
        /// The reason, and what to do.
        why: String,
    },
    /// The end of the backup is missing.
    #[error(
        "the backup in {} is incomplete: {why}. It may have been copied only in part. Nothing was changed. Copy it again \
         from where it was made. To restore only what is there, add --offset {end}", dir.display()
    )]
    IncompleteBackup {
        /// The directory.
        dir: PathBuf,
        /// What is missing.
        why: String,
        /// The end of its log.
        end: Offset,
    },
    /// The backup cannot be read.
    #[error(
        "the backup in {} is damaged: {why}. It may have been copied only in part. Nothing was changed. Copy it again from \
         where it was made, or use another backup", dir.display()
    )]
    DamagedBackup {
        /// The directory.
        dir: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// The leader's log is not a continuation of the copy.
    #[error(
        "{leader} leads a quorum with another log than this copy: {why}. Nothing was copied from it. Either that quorum has \
         lost committed records, because it was restored, or recovered from a replica that was behind. Or it is another \
         quorum with the same cluster id, for example a controller that was formatted alone by mistake: then leave it out of \
         --bootstrap. Keep this copy: it may be the only one with its records. To follow the quorum as it is now, start a \
         new copy in an empty directory"
    )]
    LostHistory {
        /// The controller that responded.
        leader: String,
        /// What differs.
        why: String,
    },
    /// The leader's log starts after the end of the copy.
    #[error(
        "records are missing: this copy ends at {ours}, and {leader} offers only its snapshot at {theirs}. The copy was not \
         renewed for too long, or the quorum was recovered or restored. Keep this copy: it may be the only one with its records. To \
         follow the quorum as it is now, start a new copy in an empty directory. But if this leader has a new disk, another voter may \
         still have the records: run `quorate quorum transfer-leader`, and try again"
    )]
    Gap {
        /// The controller that responded.
        leader: String,
        /// The end of the copy.
        ours: OffsetAndEpoch,
        /// The leader's snapshot.
        theirs: OffsetAndEpoch,
    },
    /// An error with the copy's files.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A record cannot be replayed.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// Another file error.
    #[error("cannot use {}: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's reason.
        source: std::io::Error,
    },
    /// The requested data is not in the copy.
    #[error("{0}")]
    NotInCopy(String),
}

impl ShadowError {
    /// The leader's log diverges before the end of the copy, `end`.
    pub(crate) fn lost_history(
        leader: String,
        end: OffsetAndEpoch,
        leader_has: OffsetAndEpoch,
    ) -> ShadowError {
        let why = format!(
            "this copy is complete up to {end}, and that log has {leader_has} at that point"
        );
        ShadowError::LostHistory { leader, why }
    }

    /// Whether the disk of the copy is full.
    pub fn is_disk_full(&self) -> bool {
        matches!(self, ShadowError::Storage(error) if error.is_disk_full())
    }

    /// Whether the error is temporary, so that the caller can try again after a pause.
    pub fn is_transient(&self) -> bool {
        matches!(self, ShadowError::Unreachable(_))
    }
}

impl From<LiveError> for ShadowError {
    fn from(error: LiveError) -> ShadowError {
        match error {
            LiveError::OtherCluster { address, .. } => ShadowError::OtherCluster { address },
            LiveError::AccessDenied(attempts) => ShadowError::AccessDenied(attempts),
            LiveError::OtherLog { address, end, header } => {
                let (offset, epoch) = (header.base_offset, header.partition_leader_epoch);
                ShadowError::lost_history(address, end, OffsetAndEpoch { offset, epoch })
            }
            error => ShadowError::Unreachable(error.to_string()),
        }
    }
}

pub(crate) fn storage_at(path: &Path, source: std::io::Error) -> ShadowError {
    ShadowError::Io { path: path.to_owned(), source }
}

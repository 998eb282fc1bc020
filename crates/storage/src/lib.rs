//! Everything that Quorate keeps on disk, in Kafka's formats, so that a directory can move from a Java controller to
//! Quorate and back.
//!
//! A process calls [`format()`] once and [`open_node_dir`] at each start. The result is split between threads. The disk
//! thread owns the [`LogWriter`] (several appends, then one sync), the [`VoteStore`] and the [`CommittedStore`]. All
//! threads may clone the [`LogReader`] and the [`Snapshots`]. This crate has no threads and reads no clock. All access
//! of a node goes through a [`Disk`]: [`FileDisk`] is the real one, [`MemDisk`] can simulate crashes.
//!
//! Rules for this crate:
//! * Synced data survives a crash, and is never truncated silently.
//! * To replace a small file, write another one, sync it, rename it, and sync the directory.
//! * None of Quorate's own files ends in a suffix that Kafka parses or deletes.
#![forbid(unsafe_code)]

mod after_kafka;
mod batch_search;
mod bootstrap;
mod committed;
mod copy_manifest;
mod disk;
mod disk_space;
mod epochs;
mod error;
mod file_disk;
mod format;
mod found_files;
mod log;
mod mem_disk;
mod meta_properties;
mod mutant;
mod node_dir;
mod own_snapshots;
mod places;
mod producer_snapshot;
mod read_only_disk;
mod recovery;
mod replaced_log;
mod retention;
mod segment;
mod settings;
mod snapshot;
mod snapshot_reader;
mod snapshot_writer;
mod unfinished_restore;
mod vote;

pub use after_kafka::{end_new_disk_for_kafka, has_kafka_run};
pub use batch_search::{BATCH_BYTES_MAX, find_whole_batch, read_pages};
pub use bootstrap::{BOOTSTRAP_CHECKPOINT, BootstrapRecords, load_bootstrap};
pub use committed::{COMMITTED, CommittedStore, parse_committed};
pub use copy_manifest::CopyManifest;
pub use disk::{Disk, DiskFile, DiskLock, replace_file};
pub use disk_space::DiskSpace;
pub use epochs::{EpochCache, EpochStart, parse_epochs};
pub use error::{StorageError, is_disk_full, why_unusable};
pub use file_disk::{FileDisk, lock_holder, lock_log_folder};
pub use format::{
    DirRole, FormatSpec, FormattedDir, InitialVoters, check_format, check_log_has_properties,
    format, format_around_log,
};
pub use found_files::sync_found_files;
pub use log::{
    Appended, BYTES_PER_SYNC_MAX, COMPANION_SUFFIXES, DISPLACED, EPOCH_CHECKPOINT, LogConfig,
    LogReader, LogWriter, ReadAhead, SAVED_SUFFIX,
};
pub use mem_disk::MemDisk;
pub use meta_properties::{META_PROPERTIES, MetaProperties};
#[cfg(feature = "mutants")]
pub use mutant::{MUTANT, Mutant};
pub use node_dir::{
    COPY_MANIFEST, LOCK, METADATA_DIR, NodeDir, NodeDirConfig, check_directories, open_node_dir,
};
pub use places::{is_among_logs, real_path};
pub use producer_snapshot::highest_producer_id;
pub use read_only_disk::ReadOnlyDisk;
pub use recovery::{
    LogRecovery, PARTITION_METADATA, SnapshotFit, TornTail, ensure_partition_metadata, open_log,
    remove_leftovers, segments_in, snapshot_fit, topic_in_partition_metadata,
};
pub use replaced_log::{REPLACED_DIR, RESET_MARKER, describe_replaced, replaced_prefix};
pub use retention::{
    CleanupResult, READ_GRACE_MS, Retention, SnapshotReads, clean, clean_unless_read,
};
pub use segment::{file_name as segment_file_name, parse_file_name as parse_segment_file_name};
pub use settings::{read_properties, write_properties};
pub use snapshot::{
    BOOTSTRAP_SNAPSHOT_ID, SnapshotLimits, SnapshotReceiver, SnapshotVoters, Snapshots,
    parse_snapshot_file_name, snapshot_file_name,
};
pub use snapshot_reader::SnapshotReader;
pub use snapshot_writer::{SnapshotBatches, SnapshotWriter};
pub use unfinished_restore::{begin_restore, check_no_restore, end_restore};
pub use vote::{
    ElectionState, QUORUM_STATE, QuorumStateVersion, VOTE, VoteStore, parse_quorum_state,
    parse_vote, quorum_state_text, saved_voters, vote_owner,
};

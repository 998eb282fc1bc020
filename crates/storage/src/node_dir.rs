//! Opens a node's metadata directory: all disk work of a start, in one call.

use crate::after_kafka::{forget_outdated, has_kafka_run, remove_time_indexes};
use crate::bootstrap::{BootstrapRecords, load_bootstrap};
use crate::committed::CommittedStore;
use crate::disk::{Disk, DiskLock, remove_if_there};
use crate::error::{At, StorageError};
use crate::format::{check_log_has_properties, check_owner};
use crate::found_files::{sync_found_files, sync_properties};
use crate::log::{LogConfig, LogReader, LogWriter, check_nothing_saved};
use crate::meta_properties::{META_PROPERTIES, MetaProperties, new_directory_id};
use crate::mutant::mutated;
use crate::own_snapshots::OwnSnapshots;
use crate::recovery::{
    LogRecovery, ensure_partition_metadata, open_log, remove_deleted_copies, remove_leftovers,
    resume_reset, segments_in,
};
use crate::replaced_log::has_replaced;
use crate::snapshot::Snapshots;
use crate::vote::{ElectionState, VOTE, VoteStore};
use quorate_base::{
    CommittedMark, Epoch, NodeId, OffsetAndEpoch, Prng, RESTORE_EPOCH_GAP, ReplicaKey, UnusedLog,
    Uuid,
};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use quorate_base::METADATA_DIR;

/// The file that marks a directory as a copy that `quorate backup` or `quorate shadow` made. No node starts on it.
pub const COPY_MANIFEST: &str = "mirror.json";
/// The file in the root of a log directory that a process locks while it uses the directory.
pub const LOCK: &str = ".lock";

/// The directories to open, and what they should contain.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeDirConfig {
    /// The log directory that holds the metadata log.
    pub root: PathBuf,
    /// The node's other log directories. Only their cluster and node are checked.
    pub other_roots: Vec<PathBuf>,
    /// `node.id`.
    pub node_id: NodeId,
    /// The cluster's id, if it is known from another source.
    pub cluster_id: Option<String>,
    /// When to start a new segment.
    pub log: LogConfig,
}

/// An open metadata directory, locked until it is dropped.
#[derive(Debug)]
pub struct NodeDir {
    /// Cluster, node and directory id.
    pub meta: MetaProperties,
    /// The directory id in [`NodeDir::meta`], which always has one after opening.
    pub directory_id: Uuid,
    /// The saved election state, with at least the epoch of the log's end. The default for a new directory.
    pub election: ElectionState,
    /// The log's end and the epoch of the record before it. That is the log's last record, or the end of the newest
    /// snapshot if the log is empty.
    pub log_end: OffsetAndEpoch,
    /// Saves the election state.
    pub votes: VoteStore,
    /// The saved committed mark. `None` if there is none.
    pub committed: Option<CommittedMark>,
    /// Saves the committed mark.
    pub committed_store: CommittedStore,
    /// The log, for the disk thread.
    pub log: LogWriter,
    /// The log, for all other threads.
    pub reader: LogReader,
    /// The snapshots.
    pub snapshots: Snapshots,
    /// The newest snapshot. It may be `0-0`.
    pub newest_snapshot: Option<OffsetAndEpoch>,
    /// Records for the first leader of an empty log.
    pub bootstrap: Option<BootstrapRecords>,
    /// What had to be repaired, for the log at start-up.
    pub recovery: LogRecovery,
    /// Keep it as long as the directory is in use.
    pub lock: Box<dyn DiskLock>,
}

/// Opens a formatted directory: checks that it belongs to this cluster and node, locks it, loads the election state,
/// and opens the log with recovery. `prng` draws new ids; `now_ms` is wall time.
///
/// Changes nothing before it holds the lock and has read all small files. Errors say what to do, and have the exit code
/// for a process that stops because of them.
pub fn open_node_dir(
    disk: Arc<dyn Disk>,
    config: &NodeDirConfig,
    prng: &mut Prng,
    now_ms: i64,
) -> Result<NodeDir, StorageError> {
    let root = &config.root;
    let mut metas = load_metas(disk.as_ref(), config)?;
    let lock = disk.lock(&root.join(LOCK))?;

    let directory_id = match metas[0].1.directory_id {
        Some(id) => id,
        None => {
            check_had_no_id(&disk, root, config.node_id)?;
            let id = new_directory_id(prng, &metas);
            metas[0].1.directory_id = Some(id);
            metas[0].1.save(disk.as_ref(), root, now_ms)?;
            id
        }
    };
    let meta = metas.swap_remove(0).1;

    let dir = root.join(METADATA_DIR);
    disk.create_dir_all(&dir).at("create", &dir)?;
    sync_found_files(&disk, root)?;
    config.other_roots.iter().try_for_each(|it| sync_properties(disk.as_ref(), it))?;
    check_nothing_saved(disk.as_ref(), &dir)?;
    let local = ReplicaKey { id: meta.node_id, directory_id: Some(directory_id) };
    let committed_store =
        CommittedStore::new(disk.clone(), root).of_replica(local).of_cluster(&meta.cluster_id);
    let is_from_kafka = has_kafka_run(disk.as_ref(), &dir)?;
    if is_from_kafka && committed_store.former_cluster().is_some() {
        // That vote is as old as the mark.
        remove_if_there(disk.as_ref(), &root.join(VOTE))?;
    }
    let votes =
        VoteStore::new(disk.clone(), root, &dir).of_node(config.node_id).of_directory(directory_id);
    let saved_election = votes.load()?;
    let no_votes = saved_election.is_none();
    let mut election = saved_election.unwrap_or_default();
    ensure_partition_metadata(disk.as_ref(), &dir)?;
    remove_deleted_copies(disk.as_ref(), root)?;

    let snapshots = Snapshots::new(disk.clone(), &dir).of_cluster(&meta.cluster_id)?;
    let newest_snapshot = snapshots.newest()?;
    let (mut mark, damaged_mark) = match committed_store.load() {
        Ok(mark) => (mark, None),
        Err(error @ StorageError::BadFile { .. }) => (None, Some(error.to_string())),
        Err(error) => return Err(error),
    };
    if let Some(mark) = mark.as_ref().filter(|_| no_votes || election.recovering)
        && !mutated!(DeletedVotesEndRecovery)
    {
        election.recovering |= mark.vote_limits.recovering;
        election.voters_outdated |= mark.vote_limits.voters_outdated;
    }
    let state_epoch = votes.quorum_state_epoch();
    let is_from_tool = election.recovered_in.is_some() || election.unused.is_some();
    let tools_epoch = is_from_tool.then_some(election.epoch);
    check_log_is_recovered(root, tools_epoch, state_epoch, is_from_kafka)?;
    if let Some(mark) = mark.as_mut().filter(|_| is_from_kafka) {
        forget_outdated(&mut election, mark, local.id, state_epoch.is_some());
    }
    let last_epoch = match is_from_kafka {
        true => state_epoch,
        false => mark.as_ref().and_then(|it| voters_epoch(&election, it, local.id)),
    };
    let snapshot_epoch = newest_snapshot.map(|it| it.epoch);
    check_not_mixed(root, last_epoch, snapshot_epoch)?;
    if let Some(mark) = mark.as_ref().filter(|_| !is_from_kafka) {
        check_whole_recovery(root, &votes, &election, mark, snapshot_epoch)?;
    }
    let was_installing = match newest_snapshot.filter(|id| id.offset > 0) {
        Some(id) => resume_reset(&disk, &dir, id)?,
        None => false,
    };
    let lacks_segments = segments_in(disk.as_ref(), &dir)?.is_empty();
    // The mark lags. Raft notices the loss by itself only if the mark is past the snapshot.
    let has_lost_segments = match (newest_snapshot, &mark) {
        (Some(id), Some(mark))
            if id.offset >= mark.end.offset.max(1) && !mark.voters.is_empty() =>
        {
            lacks_segments && !mutated!(OverlooksRemovedSegments)
        }
        // `restore` writes no segment, but it saves no leader or vote either.
        (Some(id), None)
            if id.offset > 0 && (election.leader_id.is_some() || election.voted.is_some()) =>
        {
            lacks_segments
        }
        _ => false,
    };
    if has_lost_segments {
        // Before the log gets a new segment, which hides the loss. Without a mark, any number of records may be gone.
        election.recovering = true;
        election.voters_outdated |= mark.is_none();
        votes.save_own(&election)?;
        if let Some(mark) = &mut mark {
            save_with_limits(&committed_store, mark, &election)?;
        }
    }
    remove_leftovers(disk.as_ref(), &dir)?;
    let (mut log, mut recovery) =
        open_log(&disk, &dir, config.log, newest_snapshot, mark.as_ref())?;
    check_not_mixed(root, last_epoch, log.reader().epochs().last_epoch())?;
    // Some start scripts delete `quorum-state`.
    let log_epoch =
        log.reader().epochs().last_epoch().map(|it| it.max(snapshot_epoch.unwrap_or(0)));
    check_log_is_recovered(root, tools_epoch, state_epoch.or(log_epoch), is_from_kafka)?;
    log.remember_identity(root.join(META_PROPERTIES))?;
    log.own_snapshots = OwnSnapshots::at_start(snapshots.list()?);
    let snapshots = snapshots.tracked_by(log.own_snapshots.clone());
    log.keep_newest_snapshot_open()?;
    if let Some(id) = recovery.restarted_at.or(newest_snapshot.filter(|_| was_installing)) {
        recovery.replaced_by = has_replaced(disk.as_ref(), &dir, id)?.then_some(id);
    }
    recovery.damaged_mark = damaged_mark;
    recovery.has_lost_segments = has_lost_segments;
    if let Some(saved) = &mut mark {
        // A copy is right about what is committed. But this node's former disk may have acknowledged more.
        let is_copy = committed_store.is_copy()? && !mutated!(TrustsCopiedMark);
        // Until the first records are synced, only the vote files say that the log is being fetched again.
        let is_blank = saved.voters.is_empty() && saved.end.offset == 0;
        if is_copy || is_blank && no_votes && log.log_end() > 0 {
            election.recovering = true;
            votes.save_own(&election)?;
            save_with_limits(&committed_store, saved, &election)?;
        }
    } else {
        // From now on, a log that a power cut left broken can be distinguished from a damaged one.
        let mut first = CommittedMark::from(newest_snapshot.unwrap_or_default());
        // Quorate saves a mark before its first vote. Whatever removed the mark may have removed records too.
        let was_removed = votes.has_run_quorate(&election)? && !mutated!(OverlooksRemovedMark);
        // Without a vote or a mark, nothing shows that this log is the node's own.
        let may_be_copy = no_votes && log.log_end() > 0 && !mutated!(TrustsCopiedLog);
        if was_removed || may_be_copy {
            election.recovering = true;
            votes.save_own(&election)?;
            if log.log_end() == 0 {
                // A mark with voters says that this log was deleted, and is not new.
                first.voters = vec![local];
                mark = Some(first.clone());
            }
        }
        save_with_limits(&committed_store, &mut first, &election)?;
    }
    let reader = log.reader();
    snapshots.remove_below(reader.log_start())?;
    // The bootstrap records are for the first leader. A node with a snapshot no longer needs them, so a damaged file does
    // no harm then.
    let bootstrap = match load_bootstrap(disk.as_ref(), root, &dir) {
        Err(_) if newest_snapshot.is_some_and(|id| id.offset > 0) => None,
        result => result?,
    };
    let log_end = {
        let epoch = reader.epochs().last_epoch().or(newest_snapshot.map(|id| id.epoch));
        OffsetAndEpoch { offset: reader.log_end(), epoch: epoch.unwrap_or(0) }
    };
    if election.epoch < log_end.epoch {
        // Both vote files are missing or old. The log shows an epoch in which this node may have voted. Like Kafka, it
        // starts in that epoch without a vote.
        election = ElectionState { epoch: log_end.epoch, leader_id: None, voted: None, ..election };
    }
    election.votes_lost |= no_votes && log_end.offset > 0;
    if is_from_kafka {
        let mark = mark.get_or_insert_with(|| newest_snapshot.unwrap_or_default().into());
        mark.taken_over_in = Some(log_end.epoch);
        votes.save_own(&election)?;
        save_with_limits(&committed_store, mark, &election)?;
        remove_time_indexes(disk.as_ref(), &dir)?;
    }
    Ok(NodeDir {
        meta,
        directory_id,
        election,
        log_end,
        votes,
        // A mark without an offset may name voters: then the log has had records.
        committed: mark.filter(|mark| *mark != CommittedMark::default()),
        committed_store,
        log,
        reader,
        snapshots,
        newest_snapshot,
        bootstrap,
        recovery,
        lock,
    })
}

/// A dynamic quorum knows a voter by its directory id, so a new one would cost the vote.
fn check_had_no_id(disk: &Arc<dyn Disk>, root: &Path, node_id: NodeId) -> Result<(), StorageError> {
    let store = CommittedStore::new(disk.clone(), root);
    let Ok(Some(mark)) = store.load() else { return Ok(()) };
    let voter = store.saved_owner()?.filter(|it| it.id == node_id && mark.voters.contains(it));
    match voter.and_then(|it| it.directory_id) {
        Some(id) if mark.vote_limits.static_voters.is_empty() => Err(StorageError::BadFile {
            file: root.join(META_PROPERTIES),
            why: format!(
                "it has lost the id by which the quorum knows this voter. Add the line directory.id={id}"
            ),
        }),
        _ => Ok(()),
    }
}

/// The highest epoch that the log can have. Only a voter with a complete log saves each epoch before its first record.
fn voters_epoch(election: &ElectionState, mark: &CommittedMark, id: NodeId) -> Option<Epoch> {
    let is_voter = mark.acknowledged.contains_key(&id) && election.epoch >= mark.end.epoch;
    let epoch = election.epoch.max(mark.last_recovery?);
    (is_voter && mark.held.is_none() && !election.recovering).then_some(epoch)
}

/// Fails if older files were copied over the result of `recover` or `restore`. They would hide it, but not undo it.
fn check_not_mixed(
    root: &Path,
    saved: Option<Epoch>,
    found: Option<Epoch>,
) -> Result<(), StorageError> {
    match saved.zip(found) {
        Some((saved, found)) if found >= saved.saturating_add(RESTORE_EPOCH_GAP) => {
            Err(StorageError::MixedFiles { dir: root.to_owned(), saved, found })
        }
        _ => Ok(()),
    }
}

/// Fails if only the log's folder was put back after `recover` or `restore`. The node would ask for votes in an epoch that its quorum ignores.
fn check_log_is_recovered(
    root: &Path,
    tools_epoch: Option<Epoch>,
    found: Option<Epoch>,
    is_from_kafka: bool,
) -> Result<(), StorageError> {
    match tools_epoch.zip(found) {
        Some((saved, found)) if saved.saturating_sub(found) >= RESTORE_EPOCH_GAP => {
            Err(StorageError::LogBeforeRecovery {
                dir: root.to_owned(),
                saved,
                found,
                is_from_kafka,
            })
        }
        _ => Ok(()),
    }
}

/// Fails if only a part of the result of `recover` or `restore` was copied here. The old mark would tell former voters that there
/// was no recovery, so they would elect leaders of their own.
fn check_whole_recovery(
    root: &Path,
    votes: &VoteStore,
    election: &ElectionState,
    mark: &CommittedMark,
    snapshot_epoch: Option<Epoch>,
) -> Result<(), StorageError> {
    // Without this field, the node assumes a recovery.
    let Some(recovery) = mark.last_recovery else { return Ok(()) };
    let marked = recovery.max(mark.end.epoch);
    if let Some((own, of_log)) = votes.own_epochs() {
        check_not_mixed(root, Some(own.max(marked)), Some(of_log))?;
    }
    // The vote was copied too. Both tools write it together with a mark.
    if let Some(found) = election.recovered_in.filter(|it| *it > recovery) {
        return Err(StorageError::MixedFiles { dir: root.to_owned(), saved: marked, found });
    }
    let written = match election.unused {
        Some(UnusedLog::Recovered { from_epoch }) if recovery <= from_epoch => Some(election.epoch),
        Some(UnusedLog::Restored) => snapshot_epoch,
        _ => None,
    };
    check_not_mixed(root, Some(marked), written)
}

/// Saves the mark, with a copy of what must survive the deletion of the vote files.
fn save_with_limits(
    store: &CommittedStore,
    mark: &mut CommittedMark,
    election: &ElectionState,
) -> Result<(), StorageError> {
    mark.vote_limits.recovering = election.recovering;
    mark.vote_limits.voters_outdated = election.voters_outdated;
    store.save(mark.clone())
}

/// The first checks of [`open_node_dir`]: all directories are formatted for this node, and only the metadata directory has a metadata
/// log. It changes nothing and takes no lock, so the node may run.
pub fn check_directories(disk: &dyn Disk, config: &NodeDirConfig) -> Result<(), StorageError> {
    load_metas(disk, config).map(drop)
}

/// Returns an error if any of `directories` except `root` has a `__cluster_metadata-0`, even an empty one, as Kafka
/// does at start. This happens when a new disk was put first in `log.dirs`, or when `metadata.log.dir` was changed.
pub(crate) fn check_only_metadata_log(
    disk: &dyn Disk,
    root: &Path,
    directories: &[PathBuf],
) -> Result<(), StorageError> {
    for found in directories.iter().filter(|dir| *dir != root) {
        let metadata_dir = found.join(METADATA_DIR);
        match disk.list(&metadata_dir) {
            Ok(_) => {
                let (found, configured) = (found.clone(), root.to_owned());
                return Err(StorageError::UnexpectedMetadataLog { found, configured });
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(source) => return Err(source).at("list", &metadata_dir),
        }
    }
    Ok(())
}

/// The checked `meta.properties` of all directories, the metadata directory first.
fn load_metas(
    disk: &dyn Disk,
    config: &NodeDirConfig,
) -> Result<Vec<(PathBuf, MetaProperties)>, StorageError> {
    // Before any error that asks the operator to format a directory: formatting would hide the log permanently.
    check_only_metadata_log(disk, &config.root, &config.other_roots)?;
    check_log_has_properties(disk, &config.root)?;
    let first = MetaProperties::load(disk, &config.root)?
        .ok_or_else(|| StorageError::NotFormatted { dir: config.root.clone() })?;
    check_owner(&config.root, &first, config.cluster_id.as_deref(), config.node_id)?;
    // Such a broker may still need ZooKeeper mode, and a new directory id would be saved as version 1.
    let has_run_with_kraft =
        || first.directory_id.is_some() && disk.list(&config.root.join(METADATA_DIR)).is_ok();
    if MetaProperties::is_from_zookeeper(disk, &config.root) && !has_run_with_kraft() {
        let why = "it has version 0, so the directory belongs to a broker that has begun with ZooKeeper. Give the controller a \
                   directory of its own";
        return Err(StorageError::BadFile {
            file: config.root.join(crate::META_PROPERTIES),
            why: why.to_owned(),
        });
    }
    let mut metas = vec![(config.root.clone(), first)];
    for dir in config.other_roots.iter().filter(|dir| **dir != config.root) {
        let meta = MetaProperties::load(disk, dir)?.ok_or_else(|| {
            let cluster_id = metas[0].1.cluster_id.clone();
            StorageError::NewLogDirectory { dir: dir.clone(), cluster_id }
        })?;
        check_owner(dir, &meta, Some(&metas[0].1.cluster_id), config.node_id)?;
        metas.push((dir.clone(), meta));
    }
    Ok(metas)
}

//! Formats directories with the files that `kafka-storage format` of Kafka 4.3 writes.

use crate::bootstrap::{write_bootstrap, write_voters};
use crate::committed::COMMITTED;
use crate::disk::{Disk, remove_if_there, sync_parent};
use crate::error::{At, StorageError};
use crate::meta_properties::{MetaProperties, new_directory_id};
use crate::node_dir::{METADATA_DIR, check_only_metadata_log};
use crate::segment;
use crate::snapshot::{
    BOOTSTRAP_SNAPSHOT_ID, SnapshotVoters, parse_snapshot_file_name, snapshot_file_name,
};
use crate::unfinished_restore::check_no_restore;
use crate::vote::{QUORUM_STATE, VOTE, mark_replaced_disk};
use bytes::Bytes;
use quorate_base::{NodeId, Prng, ReplicaKey};
use quorate_protocol::control::{Voter, VoterEndpoint};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// What to format.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FormatSpec {
    /// The cluster's id.
    pub cluster_id: String,
    /// The node's id.
    pub node_id: NodeId,
    /// All log directories (`log.dirs` and `metadata.log.dir`), each once.
    pub directories: Vec<PathBuf>,
    /// The log directory that holds the metadata log.
    pub metadata_directory: PathBuf,
    /// The first voters.
    pub initial_voters: InitialVoters,
    /// Framed metadata records for `bootstrap.checkpoint`, metadata version first. If empty, the file is not written.
    /// Like Kafka 4.3 (observed), `format` writes the file to every directory, although only the metadata directory's
    /// is ever read.
    pub bootstrap_records: Vec<Bytes>,
    /// Skip formatted directories instead of failing (`--ignore-formatted`).
    pub ignore_formatted: bool,
    /// The directory may take the place of a static voter's lost disk. If an old log is copied here, the voter does not
    /// vote before it has caught up with a leader: it may have acknowledged later records.
    pub replaces_disk: bool,
}

impl FormatSpec {
    /// One new directory, without voters and bootstrap records.
    pub fn new(cluster_id: &str, node_id: NodeId, directory: impl Into<PathBuf>) -> FormatSpec {
        let directory = directory.into();
        FormatSpec {
            cluster_id: cluster_id.to_owned(),
            node_id,
            directories: vec![directory.clone()],
            metadata_directory: directory,
            initial_voters: InitialVoters::None,
            bootstrap_records: Vec::new(),
            ignore_formatted: false,
            replaces_disk: false,
        }
    }
}

/// The first voters of a quorum.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum InitialVoters {
    /// Static voters, or `--no-initial-controllers`: no checkpoint is written.
    None,
    /// `--standalone`: this node alone. Its directory id is drawn while formatting.
    Standalone {
        /// The node's controller listeners.
        endpoints: Vec<VoterEndpoint>,
    },
    /// `--initial-controllers`: all first voters. If this node is one of them, its metadata
    /// directory gets the directory id given here.
    Explicit(Vec<Voter>),
}

/// The `kraft.version` range written for first voters.
const KRAFT_VERSIONS: (i16, i16) = (0, 1);

/// The result for one directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FormattedDir {
    /// The directory.
    pub path: PathBuf,
    /// Its purpose.
    pub role: DirRole,
    /// Its `meta.properties`.
    pub meta: MetaProperties,
    /// False: it was formatted before and was skipped.
    pub formatted_now: bool,
}

/// The purpose of a formatted directory. Displays as in Kafka's message: "Formatting dynamic metadata voter directory
/// ...".
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DirRole {
    /// Holds the metadata log and the first voter set.
    DynamicVoter,
    /// Holds the metadata log.
    Metadata,
    /// Holds partitions only.
    Data,
}

impl std::fmt::Display for DirRole {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            DirRole::DynamicVoter => "dynamic metadata voter directory",
            DirRole::Metadata => "metadata directory",
            DirRole::Data => "data directory",
        })
    }
}

/// Formats the directories. Checks everything before it writes anything. `meta.properties` is the last file in each
/// directory, so an interrupted format does not look finished. A metadata log without that file is an error. `now_ms`
/// is wall time.
pub fn format(
    disk: &Arc<dyn Disk>,
    spec: &FormatSpec,
    now_ms: i64,
    prng: &mut Prng,
) -> Result<Vec<FormattedDir>, StorageError> {
    check_log_has_properties(disk.as_ref(), &spec.metadata_directory)?;
    format_around_log(disk, spec, now_ms, prng)
}

/// Returns the error with which [`format()`] would refuse. Writes nothing.
pub fn check_format(disk: &dyn Disk, spec: &FormatSpec) -> Result<(), StorageError> {
    check_log_has_properties(disk, &spec.metadata_directory)?;
    check(disk, spec).map(drop)
}

/// Like [`format()`], but keeps the metadata log, which a restore has just written. It belongs to the formatted node
/// from now on.
pub fn format_around_log(
    disk: &Arc<dyn Disk>,
    spec: &FormatSpec,
    now_ms: i64,
    prng: &mut Prng,
) -> Result<Vec<FormattedDir>, StorageError> {
    let formatted = check(disk.as_ref(), spec)?;
    let mut known = formatted.clone();
    let mut done = Vec::new();
    for path in &spec.directories {
        let is_metadata = *path == spec.metadata_directory;
        let role = match (&spec.initial_voters, is_metadata) {
            (_, false) => DirRole::Data,
            (InitialVoters::None, true) => DirRole::Metadata,
            (_, true) => DirRole::DynamicVoter,
        };
        if let Some((_, meta)) = formatted.iter().find(|(dir, _)| dir == path) {
            let (path, meta) = (path.clone(), meta.clone());
            done.push(FormattedDir { path, role, meta, formatted_now: false });
            continue;
        }
        let given = match &spec.initial_voters {
            InitialVoters::Explicit(voters) if is_metadata => {
                voters.iter().find(|v| v.key.id == spec.node_id).and_then(|v| v.key.directory_id)
            }
            _ => None,
        };
        let meta = MetaProperties {
            cluster_id: spec.cluster_id.clone(),
            node_id: spec.node_id,
            directory_id: Some(given.unwrap_or_else(|| new_directory_id(prng, &known))),
        };
        disk.create_dir_all(path).at("create", path)?;
        remove_state_of_deleted_log(disk.as_ref(), path)?;
        if !spec.bootstrap_records.is_empty() {
            write_bootstrap(disk, path, &spec.bootstrap_records, now_ms)?;
        }
        if is_metadata {
            write_first_voters(disk, spec, &meta, now_ms)?;
            if spec.replaces_disk {
                mark_replaced_disk(disk.as_ref(), path, spec.node_id)?;
            }
        }
        meta.save(disk.as_ref(), path, now_ms)?;
        sync_parent(disk.as_ref(), path)?;
        known.push((path.clone(), meta.clone()));
        done.push(FormattedDir { path: path.clone(), role, meta, formatted_now: true });
    }
    Ok(done)
}

/// Removes the vote files, the committed mark and the first voters if `meta.properties` and the log were deleted without
/// them, or a format was interrupted. They describe a log that this directory does not have. If there still is a log, they belong to it and are kept.
fn remove_state_of_deleted_log(disk: &dyn Disk, root: &Path) -> Result<(), StorageError> {
    if !log_files(disk, root)?.is_empty() {
        return Ok(());
    }
    let metadata_dir = root.join(METADATA_DIR);
    let first_voters = snapshot_file_name(BOOTSTRAP_SNAPSHOT_ID);
    let is_left = |name: &&String| *name == QUORUM_STATE || **name == first_voters;
    for name in list_or_none(disk, &metadata_dir)?.iter().filter(is_left) {
        remove_if_there(disk, &metadata_dir.join(name))?;
        disk.sync_dir(&metadata_dir).at("sync", &metadata_dir)?;
    }
    remove_if_there(disk, &root.join(VOTE))?;
    remove_if_there(disk, &root.join(COMMITTED))?;
    disk.sync_dir(root).at("sync", root)
}

/// Returns an error for a log directory with a metadata log and no `meta.properties`. That log must not be overwritten
/// or used by another node. An unfinished restore counts as such a log.
pub fn check_log_has_properties(disk: &dyn Disk, root: &Path) -> Result<(), StorageError> {
    check_no_restore(disk, root)?;
    let is_empty = |path: &PathBuf| matches!(disk.len(path), Ok(None | Some(0)));
    if log_files(disk, root)?.iter().all(is_empty) {
        return Ok(());
    }
    let missing = match MetaProperties::load(disk, root) {
        Ok(None) => "no meta.properties".to_owned(),
        Err(StorageError::DamagedProperties { why, .. }) => {
            format!("no usable meta.properties ({why})")
        }
        other => return other.map(drop),
    };
    Err(StorageError::LogWithoutProperties { dir: root.to_owned(), missing })
}

/// Segments and snapshots of the metadata log, except for the first voters that `format` writes.
fn log_files(disk: &dyn Disk, root: &Path) -> Result<Vec<PathBuf>, StorageError> {
    let dir = root.join(METADATA_DIR);
    let mut names = list_or_none(disk, &dir)?;
    names.retain(|name| {
        segment::parse_file_name(name).is_some()
            || parse_snapshot_file_name(name).is_some_and(|id| id.offset > 0)
    });
    Ok(names.iter().map(|name| dir.join(name)).collect())
}

fn list_or_none(disk: &dyn Disk, dir: &Path) -> Result<Vec<String>, StorageError> {
    match disk.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        names => names.at("list", dir),
    }
}

fn write_first_voters(
    disk: &Arc<dyn Disk>,
    spec: &FormatSpec,
    meta: &MetaProperties,
    now_ms: i64,
) -> Result<(), StorageError> {
    let root = &spec.metadata_directory;
    let voters = match &spec.initial_voters {
        InitialVoters::None => return Ok(()),
        InitialVoters::Explicit(voters) => voters.clone(),
        InitialVoters::Standalone { endpoints } => vec![Voter {
            key: ReplicaKey { id: spec.node_id, directory_id: meta.directory_id },
            endpoints: endpoints.clone(),
            min_kraft_version: KRAFT_VERSIONS.0,
            max_kraft_version: KRAFT_VERSIONS.1,
        }],
    };
    let metadata_dir = root.join(METADATA_DIR);
    disk.create_dir_all(&metadata_dir).at("create", &metadata_dir)?;
    let voters = SnapshotVoters::Dynamic { kraft_version: KRAFT_VERSIONS.1, voters };
    write_voters(disk, &metadata_dir, &voters, now_ms)?;
    // Makes the name of the metadata directory itself durable.
    disk.sync_dir(root).at("sync", root)
}

/// Returns the directories that are already formatted.
fn check(
    disk: &dyn Disk,
    spec: &FormatSpec,
) -> Result<Vec<(PathBuf, MetaProperties)>, StorageError> {
    if spec.cluster_id.is_empty() {
        return Err(StorageError::Invalid("You must specify the cluster id.".to_owned()));
    }
    if spec.node_id < NodeId(0) {
        return Err(StorageError::Invalid("You must specify a valid non-negative node ID.".into()));
    }
    if !spec.directories.contains(&spec.metadata_directory) {
        return Err(StorageError::Invalid(format!(
            "the metadata log directory {} is not one of the log directories",
            spec.metadata_directory.display()
        )));
    }
    check_only_metadata_log(disk, &spec.metadata_directory, &spec.directories)?;
    let mut formatted = Vec::new();
    for dir in &spec.directories {
        let Some(meta) = MetaProperties::load(disk, dir)? else { continue };
        if !spec.ignore_formatted {
            return Err(StorageError::AlreadyFormatted { dir: dir.clone() });
        }
        check_owner(dir, &meta, Some(&spec.cluster_id), spec.node_id)?;
        formatted.push((dir.clone(), meta));
    }
    Ok(formatted)
}

/// Checks that the directory belongs to this cluster and node.
pub(crate) fn check_owner(
    dir: &std::path::Path,
    meta: &MetaProperties,
    cluster_id: Option<&str>,
    node_id: NodeId,
) -> Result<(), StorageError> {
    if let Some(expected) = cluster_id
        && expected != meta.cluster_id
    {
        return Err(StorageError::WrongCluster {
            dir: dir.to_owned(),
            expected: expected.to_owned(),
            found: meta.cluster_id.clone(),
        });
    }
    if node_id != meta.node_id {
        let (expected, found) = (node_id, meta.node_id);
        return Err(StorageError::WrongNode { dir: dir.to_owned(), expected, found });
    }
    Ok(())
}

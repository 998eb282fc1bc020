//! Inspects all directories of one node.

use crate::auxiliary_files::{self, LogFiles};
use crate::behind_damage;
use crate::files;
use crate::finding::{Finding, Kind, Location, Severity};
use crate::log::{self, Part};
use crate::log_state::LogState;
use crate::snapshots::{self, SnapshotState};
use crate::vote::{self, VoteState};
use quorate_base::{Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey};
use quorate_storage::{
    BOOTSTRAP_CHECKPOINT, COMMITTED, COPY_MANIFEST, CommittedStore, CopyManifest, DiskSpace,
    FileDisk, LOCK, META_PROPERTIES, METADATA_DIR, MetaProperties, RESET_MARKER, StorageError,
    check_no_restore, lock_holder,
};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A directory with less free space is reported.
const FREE_BYTES_MIN: u64 = 100 << 20;

/// The cluster of a backup with a damaged manifest.
const UNKNOWN: &str = "(unknown)";

/// The options of an inspection.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct InspectOptions {
    /// The log directories of one node, as in `log.dirs`, or a `__cluster_metadata-0`.
    pub directories: Vec<PathBuf>,
    /// The expected cluster id.
    pub cluster_id: Option<String>,
    /// The expected node id.
    pub node_id: Option<NodeId>,
    /// Builds the image at this offset, instead of at the end.
    pub stop_at: Option<Offset>,
}

impl InspectOptions {
    /// Options for one directory, without expected ids.
    pub fn of(directory: impl Into<PathBuf>) -> InspectOptions {
        InspectOptions { directories: vec![directory.into()], ..InspectOptions::default() }
    }
}

/// A log directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogDirState {
    /// Its path.
    pub path: PathBuf,
    /// Its `meta.properties`, if it can be read.
    pub meta: Option<MetaProperties>,
    /// The cluster of a backup. `None` for a node's directory.
    pub backup_of: Option<String>,
}

/// The content of a node's directories.
#[derive(Clone, Debug, Default)]
pub struct Inspection {
    /// The log directories.
    pub roots: Vec<LogDirState>,
    /// The `__cluster_metadata-0`, if there is one.
    pub metadata_dir: Option<PathBuf>,
    /// The saved epoch and vote.
    pub vote: VoteState,
    /// The offset in `quorate.committed`, up to which the log is known to be committed.
    pub committed: Option<OffsetAndEpoch>,
    /// The epoch of a recovered quorum whose log this node refused to follow. The node has not taken part in elections
    /// since then.
    pub refused_recovery: Option<Epoch>,
    /// From `quorate.committed`: the log was not recovered after this epoch.
    pub last_recovery: Option<Epoch>,
    /// The epoch of a leader of its own quorum that lacked records which are committed here.
    pub refused_epoch: Option<Epoch>,
    /// The present and former voters in `quorate.committed`, with their directories.
    pub known_voters: Vec<ReplicaKey>,
    /// For each voter, the offset below which this node knows that it has acknowledged committed records.
    pub acknowledged: BTreeMap<NodeId, Offset>,
    /// Whether `quorate.committed` was written in another directory. The log may lack records that this node has acknowledged.
    pub has_copied_mark: bool,
    /// What `quorate.committed` knows of `quorate.vote`, if that file is missing.
    pub lost_vote: quorate_base::VoteLimits,
    /// The segments, the snapshots and the image.
    pub log: LogState,
    /// `bootstrap.checkpoint`.
    pub bootstrap: Option<SnapshotState>,
    /// Metadata logs in other log directories. Normally there are none.
    pub other_logs: Vec<Inspection>,
    /// Why a controller refuses to start here. Only [`Inspection::with_trial_start`] sets it.
    pub start_refusal: Option<String>,
    /// All findings, in the order in which the files were read.
    pub findings: Vec<Finding>,
}

impl Inspection {
    /// The node that this directory belongs to according to its vote or its voters, if `meta.properties` names another one.
    pub fn other_owner(&self) -> Option<NodeId> {
        let meta = self.meta()?;
        let keys = self.log.voters.iter().flat_map(|it| &it.voters).map(|it| it.key);
        let same =
            keys.filter(|it| it.directory_id.is_some() && it.directory_id == meta.directory_id);
        let listed: Vec<NodeId> = same.map(|it| it.id).collect();
        let listed = listed.first().copied().filter(|_| !listed.contains(&meta.node_id));
        // Two nodes from one image share a directory id, so the vote knows better.
        self.vote.owner.or(listed).filter(|it| *it != meta.node_id)
    }

    /// The newest snapshot and its cluster, if that is not the one in `meta.properties`. No controller starts on it.
    pub fn foreign_snapshot(&self) -> Option<(&Path, &str)> {
        let newest = self.log.snapshots.last()?;
        let cluster = newest.cluster_id.as_deref()?;
        (cluster != self.meta()?.cluster_id).then_some((&newest.path, cluster))
    }

    /// The level of the most serious finding.
    pub fn worst(&self) -> Option<Severity> {
        self.findings.iter().map(Finding::severity).max()
    }

    /// Whether there are no problems.
    pub fn is_clean(&self) -> bool {
        self.worst().is_none_or(|worst| worst < Severity::Problem)
    }

    /// The log directory that contains the metadata log, or the first one.
    pub fn root(&self) -> Option<&LogDirState> {
        let holder = self.metadata_dir.as_deref().and_then(Path::parent);
        let found = self.roots.iter().find(|root| Some(root.path.as_path()) == holder);
        found.or(self.roots.first())
    }

    /// The `meta.properties` of [`Inspection::root`].
    pub fn meta(&self) -> Option<&MetaProperties> {
        self.root().and_then(|root| root.meta.as_ref())
    }

    /// The end of the readable log, and its epoch. The node with the highest value has the best log.
    pub fn log_end(&self) -> OffsetAndEpoch {
        self.log.end
    }

    /// Everything before this offset is known to be committed, because of `quorate.committed` or a snapshot.
    pub fn committed_end(&self) -> Offset {
        let snapshots = self.log.snapshots.iter().filter(|it| it.is_whole);
        let snapshot = snapshots.map(|it| it.id.offset).max().unwrap_or(0);
        self.committed.map_or(snapshot, |it| it.offset.max(snapshot))
    }

    /// The offset in `quorate.committed`, unless Kafka has run since. Then any later record may be committed too.
    pub(crate) fn current_mark(&self) -> Option<OffsetAndEpoch> {
        let has_kafka_run = |dir| quorate_storage::has_kafka_run(&FileDisk, dir).unwrap_or(true);
        self.committed.filter(|_| !self.metadata_dir.as_deref().is_some_and(has_kafka_run))
    }

    /// A file that shows that an old copy has replaced this log under a running controller. The newer records are outside the log then,
    /// until the operator has chosen.
    pub fn undecided_file(&self) -> Option<PathBuf> {
        let saved = self.findings.iter().find(|it| it.kind == Kind::SavedFile);
        saved.map(|it| it.place.path.clone()).or_else(|| self.note_of_displaced_log())
    }

    pub(crate) fn note_of_displaced_log(&self) -> Option<PathBuf> {
        self.root().map(|it| it.path.join(quorate_storage::DISPLACED)).filter(|it| it.exists())
    }

    /// Whether this node has kept its log against a leader that lacks some of its records.
    pub fn has_refused_leader(&self) -> bool {
        self.refused_epoch.or(self.refused_recovery).is_some()
    }

    /// Whether damage or a missing file keeps the image from reaching the end of what this node had.
    pub fn is_image_cut_short(&self) -> bool {
        let starts = self.log.segments.iter().map(|it| it.base_offset);
        let end = starts.fold(self.log_end().offset.max(self.committed_end()), Offset::max);
        let is_short = self.log.image.as_ref().is_some_and(|it| it.at.offset < end);
        (is_short || self.log.damaged.is_some())
            && self.findings.iter().any(|it| it.severity().is_problem())
    }

    /// Whether `quorate.committed` was deleted or damaged. Quorate saves it before its first vote.
    fn has_lost_mark(&self) -> bool {
        self.committed.is_none() && self.vote.own.as_ref().is_some_and(|vote| vote.epoch > 0)
    }

    fn replica(&self) -> Option<ReplicaKey> {
        self.meta().map(|it| ReplicaKey { id: it.node_id, directory_id: it.directory_id })
    }

    /// Whether the node has to catch up before it votes, or will find that out at its next start.
    pub(crate) fn is_recovering(&self) -> bool {
        self.vote.own.as_ref().is_some_and(|vote| vote.recovering)
            || self.lost_vote.recovering
            || self.has_copied_mark
            || self.has_lost_mark()
    }

    /// Whether there is neither a vote nor a mark. Then nothing shows that the log is complete, or this node's own.
    pub(crate) fn has_only_log(&self) -> bool {
        self.committed.is_none() && self.vote.kafka.is_none() && self.vote.own.is_none()
    }

    /// Whether only a snapshot is left of the log. Acknowledged records may have followed it, although the mark shows none.
    pub(crate) fn has_lost_segments(&self) -> bool {
        self.log.segments.is_empty()
            && self.log.end.offset >= self.committed_end().max(1)
            && !self.known_voters.is_empty()
            && self.metadata_dir.as_ref().is_some_and(|it| !it.join(RESET_MARKER).exists())
    }

    /// Whether the log has lost its end, and the other files show voters that it does not name.
    pub fn may_lack_voters(&self) -> bool {
        let lacks = |id| {
            self.log.voters.as_ref().is_some_and(|it| !crate::voter_ids(&it.voters).contains(id))
        };
        self.vote.own.as_ref().is_some_and(|it| it.voters_outdated)
            || self.lost_vote.voters_outdated
            || self.log.end.offset < self.committed_end()
                && self.known_voters.iter().any(|it| lacks(&it.id))
    }

    /// What it means that no directory has a `__cluster_metadata-0`.
    fn why_no_log(&self) -> Kind {
        match self.committed.filter(|it| it.offset > 0) {
            Some(committed) => Kind::EndsBelowCommitted { committed, log_end: self.log.end },
            None if self.has_lost_mark() || !self.known_voters.is_empty() => Kind::LogDeleted,
            None => Kind::NoMetadataLog,
        }
    }

    /// The highest epoch in any file.
    pub fn epoch(&self) -> i32 {
        self.log.end.epoch.max(self.vote.epoch())
    }
}

/// Inspects a node's directories. It changes nothing and takes no lock.
pub fn inspect(options: &InspectOptions) -> Inspection {
    let mut inspection = Inspection::default();
    let mut findings = Vec::new();
    for directory in &options.directories {
        if let Some(root) = read_root(directory, options, &inspection.roots, &mut findings) {
            inspection.roots.push(root);
        }
    }
    let holders: Vec<PathBuf> = inspection
        .roots
        .iter()
        .map(|it| it.path.join(METADATA_DIR))
        .filter(|it| it.is_dir())
        .collect();
    inspection.metadata_dir = holders.first().cloned();
    let Some(root) = inspection.root().map(|root| root.path.clone()) else {
        inspection.findings = findings;
        return inspection;
    };
    inspection.vote = vote::read(&root, inspection.metadata_dir.as_deref(), &mut findings);
    let mut committed = CommittedStore::new(Arc::new(FileDisk), &root);
    if let Some((own, meta)) = inspection.replica().zip(inspection.meta()) {
        committed = committed.of_replica(own).of_cluster(&meta.cluster_id);
        inspection.has_copied_mark = committed.is_copy().unwrap_or(false);
    }
    match committed.load() {
        Ok(mark) => {
            inspection.refused_recovery = mark.as_ref().and_then(|mark| mark.refused_recovery);
            inspection.last_recovery = mark.as_ref().and_then(|mark| mark.last_recovery);
            inspection.refused_epoch = mark.as_ref().and_then(|mark| mark.refused_epoch);
            inspection.known_voters = mark.iter().flat_map(|mark| mark.voters.clone()).collect();
            inspection.committed = mark.as_ref().map(|mark| mark.end);
            if let (Some(mark), None) = (&mark, &inspection.vote.own) {
                inspection.lost_vote = mark.vote_limits.clone();
            }
            inspection.acknowledged = mark.map(|mark| mark.acknowledged).unwrap_or_default();
        }
        Err(error) => {
            let kind = match error {
                StorageError::Io { source, .. } => Kind::Unreadable { why: source.to_string() },
                error => Kind::BadCommitted { why: error.to_string() },
            };
            findings.push(Finding { place: Location::of(committed.path()), kind });
        }
    }
    let unfinished = crate::recover::unfinished(&root);
    if unfinished.is_dir() {
        findings
            .push(Finding { place: Location::of(&unfinished), kind: Kind::InterruptedRecovery });
    }
    let bootstrap = root.join(BOOTSTRAP_CHECKPOINT);
    if bootstrap.is_file() {
        let id = OffsetAndEpoch::default();
        inspection.bootstrap = Some(snapshots::scan(&bootstrap, id, &mut findings).0);
    }
    if let Some(dir) = inspection.metadata_dir.clone() {
        read_log(&mut inspection, &root, &dir, options.stop_at, &mut findings);
    } else {
        findings.push(Finding { place: Location::of(&root), kind: inspection.why_no_log() });
    }
    for other in holders.iter().skip(1) {
        read_second_log(&mut inspection, other, options.stop_at, &mut findings);
    }
    if let Some(cluster_id) = inspection.root().and_then(|it| it.backup_of.as_ref()) {
        let lacks_mark = inspection.committed.is_none();
        for (is_bad, name) in [(cluster_id == UNKNOWN, COPY_MANIFEST), (lacks_mark, COMMITTED)] {
            if is_bad {
                findings.push(Finding {
                    place: Location::of(root.join(name)),
                    kind: Kind::IncompleteBackup,
                });
            }
        }
        // Only nodes need these files.
        findings.retain(|it| !matches!(it.kind, Kind::NoQuorumState | Kind::NoPartitionMetadata));
    }
    inspection.findings = findings;
    inspection
}

fn read_second_log(
    inspection: &mut Inspection,
    dir: &Path,
    stop_at: Option<Offset>,
    findings: &mut Vec<Finding>,
) {
    let found = self::inspect(&InspectOptions { stop_at, ..InspectOptions::of(dir) });
    let first = inspection.metadata_dir.clone().unwrap_or_default();
    let (here, there) = (found.log_text(), inspection.log_text());
    let kind = Kind::SecondMetadataLog { first, here, there };
    findings.push(Finding { place: Location::of(dir), kind });
    // The findings about the directory itself are already in the list.
    let new: Vec<Finding> =
        found.findings.iter().filter(|it| !findings.contains(it)).cloned().collect();
    findings.extend(new);
    inspection.other_logs.push(found);
}

fn read_root(
    directory: &Path,
    options: &InspectOptions,
    others: &[LogDirState],
    findings: &mut Vec<Finding>,
) -> Option<LogDirState> {
    let path = match directory.file_name() {
        Some(name) if name == METADATA_DIR => directory.parent()?.to_owned(),
        _ => directory.to_owned(),
    };
    let path = if path.as_os_str().is_empty() { PathBuf::from(".") } else { path };
    let mut note = |place: Location, kind| findings.push(Finding { place, kind });
    match std::fs::metadata(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            note(Location::of(&path), Kind::NoSuchDirectory);
            return None;
        }
        Err(error) => {
            note(Location::of(&path), Kind::Unreadable { why: error.to_string() });
            return None;
        }
        Ok(it) if !it.is_dir() => {
            note(Location::of(&path), Kind::NotADirectory);
            return None;
        }
        Ok(_) => {}
    }
    let entries = match files::list(&path) {
        Ok(entries) => entries,
        Err(error) => {
            note(Location::of(&path), Kind::Unreadable { why: error.to_string() });
            return None;
        }
    };
    if let Some(kind) = DiskSpace::of(&path).ok().and_then(|it| disk_full(it.free_bytes)) {
        note(Location::of(&path), kind);
    }
    match lock_holder(&path.join(LOCK)) {
        Ok(None) => {}
        Ok(Some(holder)) => note(Location::of(path.join(LOCK)), Kind::InUse { holder }),
        Err(error) => {
            note(Location::of(path.join(LOCK)), Kind::Unreadable { why: error.to_string() })
        }
    }
    for entry in entries.iter().filter(|entry| entry.name.ends_with(".tmp")) {
        note(Location::of(path.join(&entry.name)), Kind::LeftOver);
    }
    if entries.iter().any(|entry| entry.name == ".kafka_cleanshutdown") {
        note(Location::of(path.join(".kafka_cleanshutdown")), Kind::CleanShutdown);
    }
    let file = path.join(META_PROPERTIES);
    let backup_of = backed_up_cluster(&path);
    if backup_of.is_some() && file.exists() {
        note(Location::of(&file), Kind::BackupWithProperties);
    }
    let meta = match MetaProperties::load(&FileDisk, &path) {
        Ok(Some(meta)) => {
            if MetaProperties::is_from_zookeeper(&FileDisk, &path) {
                note(Location::of(&file), Kind::ZooKeeperFormat);
            }
            Some(meta)
        }
        Ok(None) => {
            let kind = match (&backup_of, check_no_restore(&FileDisk, &path)) {
                (Some(cluster_id), _) => Kind::Backup { cluster_id: cluster_id.clone() },
                (None, Err(refusal)) => Kind::StartRefused { why: refusal.to_string() },
                (None, Ok(())) => Kind::NotFormatted,
            };
            note(Location::of(&path), kind);
            None
        }
        Err(StorageError::BadFile { why, .. } | StorageError::DamagedProperties { why, .. }) => {
            note(Location::of(&file), Kind::BadMetaProperties { why });
            None
        }
        Err(StorageError::Io { source, .. }) => {
            note(Location::of(&file), Kind::Unreadable { why: source.to_string() });
            None
        }
        Err(other) => {
            note(Location::of(&file), Kind::BadMetaProperties { why: other.to_string() });
            None
        }
    };
    if let Some(meta) = &meta {
        check_meta(meta, &file, options, others, findings);
    }
    if let (Some(expected), Some(found)) = (&options.cluster_id, &backup_of)
        && expected != found
        && found != UNKNOWN
    {
        let kind = Kind::WrongCluster { expected: expected.clone(), found: found.clone() };
        findings.push(Finding { place: Location::of(path.join(COPY_MANIFEST)), kind });
    }
    Some(LogDirState { path, meta, backup_of })
}

/// The cluster of a backup. `None` if the directory is not a backup.
fn backed_up_cluster(path: &Path) -> Option<String> {
    let text = match files::read_text(&path.join(COPY_MANIFEST)) {
        Err(error) if error.kind() == std::io::ErrorKind::InvalidData => String::new(),
        read => read.ok()?,
    };
    Some(CopyManifest::parse(&text).map_or_else(|| UNKNOWN.to_owned(), |it| it.cluster_id))
}

fn disk_full(free_bytes: u64) -> Option<Kind> {
    (free_bytes < FREE_BYTES_MIN).then_some(Kind::DiskFull { free_bytes })
}

fn check_meta(
    meta: &MetaProperties,
    file: &Path,
    options: &InspectOptions,
    others: &[LogDirState],
    findings: &mut Vec<Finding>,
) {
    let mut note = |kind| findings.push(Finding { place: Location::of(file), kind });
    let first = others.iter().find_map(|other| other.meta.as_ref());
    let cluster = options.cluster_id.as_ref().or(first.map(|it| &it.cluster_id));
    if let Some(expected) = cluster.filter(|it| **it != meta.cluster_id) {
        let (expected, found) = (expected.clone(), meta.cluster_id.clone());
        note(Kind::WrongCluster { expected, found });
    }
    let node = options.node_id.or(first.map(|it| it.node_id));
    if let Some(expected) = node.filter(|it| *it != meta.node_id) {
        note(Kind::WrongNode { expected, found: meta.node_id });
    }
    let Some(id) = meta.directory_id else { return note(Kind::NoDirectoryId) };
    if id.is_reserved() {
        note(Kind::ReservedDirectoryId { id: id.to_string() });
    }
    let same =
        |other: &&LogDirState| other.meta.as_ref().and_then(|it| it.directory_id) == Some(id);
    if let Some(other) = others.iter().find(same) {
        note(Kind::SharedDirectoryId { id: id.to_string(), other: other.path.clone() });
    }
}

fn read_log(
    inspection: &mut Inspection,
    root: &Path,
    dir: &Path,
    stop_at: Option<Offset>,
    findings: &mut Vec<Finding>,
) {
    let entries = match files::list(dir) {
        Ok(entries) => entries,
        Err(error) => {
            let kind = Kind::Unreadable { why: error.to_string() };
            findings.push(Finding { place: Location::of(dir), kind });
            return;
        }
    };
    auxiliary_files::check_partition_metadata(dir, findings);
    let sorted: LogFiles = auxiliary_files::sort(dir, &entries, findings);
    let has_snapshot = sorted.snapshots.iter().any(|(id, _)| id.offset > 0);
    let is_deleted = inspection.has_lost_mark() && !has_snapshot;
    let committed = inspection.committed;
    let parts = Vec::from_iter(sorted.segments.iter().map(|(base, path)| Part::whole(*base, path)));
    inspection.log = log::scan(&parts, &sorted.snapshots, stop_at, committed, findings);
    if sorted.segments.is_empty() && !is_deleted && !inspection.has_lost_segments() {
        let newest = sorted.snapshots.last().map(|(id, _)| *id).filter(|id| id.offset > 0);
        let kind = Kind::NoSegments { snapshot: newest };
        findings.push(Finding { place: Location::of(dir), kind });
    }
    if let Some(committed) = inspection.committed.filter(|it| it.offset > inspection.log.end.offset)
    {
        let kind = Kind::EndsBelowCommitted { committed, log_end: inspection.log.end };
        findings.push(Finding { place: Location::of(dir), kind });
    }
    if is_deleted && inspection.log.end.offset == 0 || inspection.has_lost_segments() {
        findings.push(Finding { place: Location::of(dir), kind: Kind::LogDeleted });
    }
    if let Some(snapshot) = behind_damage::covering_snapshot(&inspection.log) {
        let kind = Kind::SnapshotCoversDamage { snapshot };
        findings.push(Finding { place: Location::of(dir), kind });
    }
    if !inspection.log.is_replaced {
        auxiliary_files::check_epochs(dir, &inspection.log, findings);
        auxiliary_files::check_indexes(&sorted, &inspection.log, findings);
    }
    vote::check(root, dir, inspection.replica(), &inspection.vote, &inspection.log, findings);
    if inspection.is_recovering() {
        findings.push(Finding {
            place: Location::of(root.join(quorate_storage::VOTE)),
            kind: Kind::Recovering,
        });
    }
    if let Some((path, cluster)) = inspection.foreign_snapshot() {
        let kind = Kind::ForeignSnapshot { cluster: cluster.to_owned() };
        findings.push(Finding { place: Location::of(path), kind });
    }
    if let (Some(meta), Some(owner)) = (inspection.meta(), inspection.other_owner()) {
        let kind = Kind::OtherNodesDirectory { named: meta.node_id, owner };
        findings.push(Finding { place: Location::of(root.join(META_PROPERTIES)), kind });
    } else if let (Some(meta), Some(voters)) = (inspection.meta(), &inspection.log.voters) {
        let own = voters.voters.iter().find(|voter| voter.key.id == meta.node_id);
        if let Some(voter) = own.map(|voter| voter.key)
            && voter.directory_id.is_some()
            && voter.directory_id != meta.directory_id
        {
            let found = meta.directory_id.map_or_else(|| "missing".to_owned(), |id| id.to_string());
            let kind = Kind::NotTheVotersDirectory { found, voter };
            findings.push(Finding { place: Location::of(root.join(META_PROPERTIES)), kind });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_disk_is_a_warning() {
        assert_eq!(disk_full(FREE_BYTES_MIN), None);
        let text = disk_full(3 << 20).expect("a finding").text();
        assert_eq!((text.severity.name(), text.what.contains("3 MiB")), ("warning", true));
    }
}

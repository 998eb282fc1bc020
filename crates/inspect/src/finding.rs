//! A finding: what is wrong in a directory, and where. The meaning and the advice are in `advice.rs`.

use quorate_base::{Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey};
use quorate_metadata::LoadError;
use quorate_protocol::batch::BatchErrorKind;
use std::fmt;
use std::path::PathBuf;

/// How serious a finding is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Severity {
    /// Normal, but useful to know.
    Note,
    /// Not as it should be. The node repairs it at its next start, or works without it.
    Warning,
    /// Records are lost or contradict each other, or the node refuses to start.
    Problem,
}

impl Severity {
    /// Whether this is the most serious level.
    pub fn is_problem(self) -> bool {
        self == Severity::Problem
    }

    /// The printed name.
    pub fn name(self) -> &'static str {
        match self {
            Severity::Note => "note",
            Severity::Warning => "warning",
            Severity::Problem => "problem",
        }
    }
}

/// The location of a finding.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Location {
    /// The file or directory.
    pub path: PathBuf,
    /// The position in the file, in bytes.
    pub position: Option<u64>,
    /// The offset in the log or in the snapshot file.
    pub offset: Option<Offset>,
}

impl Location {
    /// The location of a whole file or directory.
    pub fn of(path: impl Into<PathBuf>) -> Location {
        Location { path: path.into(), position: None, offset: None }
    }

    /// The location of a byte in a file.
    pub fn at(path: impl Into<PathBuf>, position: u64) -> Location {
        Location { position: Some(position), ..Location::of(path) }
    }

    /// Adds the offset that is at this location, or should be there.
    pub fn offset(self, offset: Offset) -> Location {
        Location { offset: Some(offset), ..self }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.path.display())?;
        if let Some(position) = self.position {
            write!(f, ", byte {position}")?;
        }
        if let Some(offset) = self.offset {
            write!(f, ", offset {offset}")?;
        }
        Ok(())
    }
}

/// Something that is not normal, or good to know.
#[derive(Clone, PartialEq, Debug)]
pub struct Finding {
    /// Where it is.
    pub place: Location,
    /// What it is.
    pub kind: Kind,
}

impl Finding {
    /// How serious it is.
    pub fn severity(&self) -> Severity {
        self.kind.text().severity
    }
}

/// The kind of file that contains a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BatchFile {
    /// A segment of the log.
    Segment,
    /// A snapshot, or `bootstrap.checkpoint`.
    Snapshot,
}

/// The kinds of findings. Each has one message, in `advice.rs`.
#[derive(Clone, PartialEq, Debug)]
pub enum Kind {
    // The directory and its root.
    /// There is no directory with this name.
    NoSuchDirectory,
    /// A file instead of a directory.
    NotADirectory,
    /// The operating system does not allow reading it.
    Unreadable { why: String },
    /// No `meta.properties`.
    NotFormatted,
    /// A backup, or another copy that follows a quorum.
    Backup { cluster_id: String },
    /// A backup with a `meta.properties`, so that a node could start on it.
    BackupWithProperties,
    /// A backup lacks a file that `restore` needs.
    IncompleteBackup,
    /// `meta.properties` is invalid.
    BadMetaProperties { why: String },
    /// `meta.properties` has the format from the time of ZooKeeper.
    ZooKeeperFormat,
    /// The directory belongs to another cluster.
    WrongCluster { expected: String, found: String },
    /// The directories belong to different nodes.
    WrongNode { expected: NodeId, found: NodeId },
    /// The directory was formatted before directories had ids.
    NoDirectoryId,
    /// The directory has an id that Kafka reserves.
    ReservedDirectoryId { id: String },
    /// Two directories have the same id.
    SharedDirectoryId { id: String, other: PathBuf },
    /// `node.id` in `meta.properties` was changed: the directory belongs to `owner`.
    OtherNodesDirectory { named: NodeId, owner: NodeId },
    /// A controller of another cluster has written the newest snapshot.
    ForeignSnapshot { cluster: String },
    /// The node is a voter, but with another directory id.
    NotTheVotersDirectory { found: String, voter: ReplicaKey },
    /// None of the directories contains the metadata log.
    NoMetadataLog,
    /// More than one directory contains a metadata log. `here` and `there` describe the two logs.
    SecondMetadataLog { first: PathBuf, here: String, there: String },
    /// A running process has locked the directory.
    InUse { holder: String },
    /// The disk has almost no room left.
    DiskFull { free_bytes: u64 },
    /// The file with which Kafka marks a clean shutdown.
    CleanShutdown,

    // Names in the metadata directory.
    /// A `.log` that is not named by its base offset.
    BadSegmentName,
    /// A `.checkpoint` that is not named by offset and epoch.
    BadSnapshotName,
    /// A file from an interrupted change.
    LeftOver,
    /// A file that neither Kafka nor Quorate writes.
    StrangeFile,
    /// A file that a controller saved when another one took its name.
    SavedFile,
    /// A controller does not start, and prints this message.
    StartRefused { why: String },
    /// The folder in which `recover` prepares a log.
    InterruptedRecovery,
    /// A directory inside the metadata directory.
    StrangeDirectory,
    /// A directory with the name of a file.
    NotAFile,

    // Small files.
    /// No `partition.metadata`.
    NoPartitionMetadata,
    /// `partition.metadata` cannot be read.
    BadPartitionMetadata { why: String },
    /// `partition.metadata` names another topic.
    OtherTopic { found: String },
    /// No `leader-epoch-checkpoint`.
    NoEpochCheckpoint,
    /// `leader-epoch-checkpoint` cannot be read.
    BadEpochCheckpoint { why: String },
    /// `leader-epoch-checkpoint` contradicts the log.
    EpochCheckpointDisagrees { epoch: Epoch, file: Option<Offset>, log: Option<Offset> },
    /// `leader-epoch-checkpoint` has epochs that start after the end of the log.
    EpochCheckpointBeyondLog { epoch: Epoch, start: Offset, log_end: Offset },
    /// The size of an index is not a multiple of its entry size.
    BadIndexSize { bytes: u64, entry: u64 },
    /// An index entry points outside its segment.
    BadIndexEntry { position: u64, segment_bytes: u64 },
    /// An index has no segment.
    OrphanIndex,

    // Batches, in segments and snapshots.
    /// The last batch of the log is incomplete, as after a crash.
    TornTail { bytes: u64, cause: BatchErrorKind },
    /// A batch cannot be read, and a crash does not explain it.
    BrokenBatch { file: BatchFile, cause: BatchErrorKind, followed_by: Option<u64> },
    /// A batch claims to be larger than any valid one.
    HugeBatch { bytes: u64 },
    /// A batch has another offset than expected.
    WrongOffset { file: BatchFile, found: Offset, due: Offset },
    /// The first batch of a segment does not match the file's name.
    WrongFirstOffset { found: Offset, name: Offset },
    /// An epoch is lower than the one before.
    EpochGoesDown { from: Epoch, to: Epoch },
    /// A batch of data has a higher epoch than the batch before it.
    EpochRisesInData { from: Epoch, to: Epoch },
    /// An epoch is negative.
    NegativeEpoch { epoch: Epoch },
    /// A control record that cannot be read.
    BadControlRecord { why: String },
    /// A control record from a later Kafka release.
    UnknownControlRecord { kind: i16 },
    /// A control record in the wrong kind of file.
    MisplacedControlRecord { name: &'static str, file: BatchFile },

    // The log.
    /// There are no segments.
    NoSegments { snapshot: Option<OffsetAndEpoch> },
    /// The log is gone, but the vote files or the committed mark show that a controller has run.
    LogDeleted,
    /// The log is damaged only before the end of this snapshot.
    SnapshotCoversDamage { snapshot: OffsetAndEpoch },
    /// An empty segment that is not the last one.
    EmptySegment,
    /// Records are missing between two segments.
    SegmentGap { due: Offset, found: Offset },
    /// Two segments contain the same offsets.
    SegmentOverlap { due: Offset, found: Offset },
    /// The log starts after offset 0, and there is no snapshot.
    StartWithoutSnapshot { start: Offset },
    /// The log starts after the newest snapshot.
    StartAboveSnapshot { start: Offset, snapshot: OffsetAndEpoch },
    /// An epoch does not start with a LeaderChange record.
    EpochWithoutLeader { epoch: Epoch },
    /// Records after damage, which cannot be read.
    Unreachable { segments: usize, bytes: u64 },

    // Voters.
    /// An empty voter set.
    NoVoters,
    /// A voter set contains the same node twice.
    DuplicateVoter { id: NodeId },
    /// A voter has no address.
    VoterWithoutEndpoint { voter: ReplicaKey },
    /// This version does not support this `kraft.version`.
    UnknownKraftVersion { version: i16 },
    /// The voter set changed by more than one voter. A running quorum never does that.
    VotersReplaced { old: Vec<NodeId>, new: Vec<NodeId> },

    // Records.
    /// A metadata record is unknown, unreadable, or contradicts earlier ones.
    BadRecord { error: LoadError, file: BatchFile },
    /// The log ends before the offset that was known to be committed.
    EndsBelowCommitted { committed: OffsetAndEpoch, log_end: OffsetAndEpoch },
    /// `quorate.committed` cannot be read.
    BadCommitted { why: String },
    /// A transaction is still open at the end of the log.
    OpenTransaction { name: String },
    /// There are records, but none of them sets metadata.version.
    NoMetadataVersion,

    // Snapshots.
    /// The file is empty.
    EmptySnapshot,
    /// The snapshot has no header.
    NoSnapshotHeader,
    /// The snapshot has no footer.
    NoSnapshotFooter,
    /// There is data after the footer.
    BehindFooter,
    /// The epoch of a batch differs from the one in the file name.
    SnapshotBatchEpoch { found: Epoch, name: Epoch },
    /// Two snapshots have the same offset.
    SnapshotTwice { other: OffsetAndEpoch },
    /// The log has another epoch at the snapshot's offset.
    SnapshotOtherHistory { snapshot: OffsetAndEpoch, log: Epoch },
    /// The snapshot's offset is in the middle of a batch.
    SnapshotInsideBatch { snapshot: OffsetAndEpoch },
    /// The log ends before the snapshot's offset.
    SnapshotAheadOfLog { snapshot: OffsetAndEpoch, log_end: OffsetAndEpoch },
    /// The snapshot's content differs from the log.
    SnapshotDisagrees { records: usize, first: String },
    /// The snapshot's voters differ from those in the log.
    SnapshotOtherVoters { snapshot: Vec<NodeId>, log: Vec<NodeId> },
    /// The snapshot has kraft.version 1 but no voters.
    SnapshotWithoutVoters,

    // The vote.
    /// There is no `quorum-state`, although the log has records.
    NoQuorumState,
    /// `quorum-state` cannot be read.
    BadQuorumState { why: String },
    /// `quorum-state` is empty.
    EmptyQuorumState,
    /// `quorate.vote` cannot be read.
    BadVote { why: String },
    /// The saved epoch is older than the log's.
    EpochBelowLog { epoch: Epoch, log: Epoch },
    /// The vote is for a node that is not a voter.
    VoteForStranger { voted: ReplicaKey, voters: Vec<NodeId> },
    /// The saved leader is not a voter.
    StrangeLeader { leader: NodeId, voters: Vec<NodeId> },
    /// The two files contain different votes for the same epoch.
    TwoVotes { epoch: Epoch, kafka: ReplicaKey, own: ReplicaKey },
    /// `quorum-state` was deleted or replaced by an older copy.
    OwnVoteIsLater { own: Epoch, kafka: Epoch },
    /// Kafka's controller has run on the directory in the meantime.
    OwnVoteIsOlder { own: Epoch, kafka: Epoch },
    /// The node is recovering: it may have forgotten votes or records.
    Recovering,
    /// The layout of `quorum-state` does not match the log's `kraft.version`.
    QuorumStateLayout { layout: i32, kraft_version: i16 },
}

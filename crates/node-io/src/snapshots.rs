//! The snapshot thread's jobs: writing snapshots, receiving and loading the leader's, and tracking which ones followers
//! are reading.

use crate::recover::voter_set;
use crate::shared_topics::{OwnLog, lacks_all_topics};
use bytes::Bytes;
use quorate_base::{OffsetAndEpoch, Prng};
use quorate_metadata::{Image, load_snapshot_values};
use quorate_node::{Event, SnapshotJob};
use quorate_protocol::control::{ControlRecord, Voter};
use quorate_storage::{
    SnapshotReader, SnapshotReads, SnapshotReceiver, SnapshotVoters, Snapshots, StorageError,
};

/// How often retention runs, in addition to after each snapshot.
const RETENTION_INTERVAL_MS: i64 = 60_000;

/// Tracks the snapshots of a directory that are being written, received and read.
#[derive(Debug)]
pub struct SnapshotManager {
    snapshots: Snapshots,
    /// Creates random names for part files.
    prng: Prng,
    receiving: Option<Receiving>,
    reads: SnapshotReads,
    /// When retention ran last.
    retained_ms: i64,
}

/// A download. An error in the middle is reported when the snapshot is installed.
#[derive(Debug)]
struct Receiving {
    id: OffsetAndEpoch,
    part: Result<SnapshotReceiver, String>,
}

/// Why a received snapshot was not installed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum InstallError {
    /// It was not received correctly and has been deleted. The node keeps working without it.
    Rejected(String),
    /// Kafka wrote it, and it has none of this node's committed topics. It has been deleted.
    OtherLog,
    /// It is complete and ahead of the log, but cannot be loaded. The node has to stop.
    Unreadable {
        /// What has failed.
        why: String,
        /// From [`quorate_storage::StorageError::exit_code`]: a service manager restarts the node if the error may pass.
        exit_code: i32,
    },
}

impl SnapshotManager {
    /// Creates the manager for an open directory. `now_ms` is wall time.
    pub fn new(snapshots: Snapshots, prng: Prng, now_ms: i64) -> SnapshotManager {
        SnapshotManager {
            snapshots,
            prng,
            receiving: None,
            reads: SnapshotReads::default(),
            retained_ms: now_ms,
        }
    }

    /// The directory's snapshots.
    pub fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }

    /// Writes a snapshot, and returns the event for the node.
    pub fn write(&mut self, job: &SnapshotJob, now_ms: i64) -> Event {
        let id = job.id;
        match self.try_write(job, now_ms) {
            Ok(size_bytes) => Event::SnapshotWritten { id, size_bytes },
            Err(error) => Event::SnapshotFailed { id, why: error.to_string() },
        }
    }

    pub(crate) fn try_write(
        &mut self,
        job: &SnapshotJob,
        now_ms: i64,
    ) -> Result<u64, StorageError> {
        let last_ms = job.last_contained_log_timestamp_ms;
        let voters = snapshot_voters(&job.control_records);
        let mut writer = self.snapshots.create(job.id, last_ms, now_ms, &voters, &mut self.prng)?;
        for (record, version) in job.image.to_records() {
            let value = record.encode_framed(version).expect("an image's records can be written");
            writer.append(value)?;
        }
        writer.finish()
    }

    /// Writes a chunk of the leader's snapshot; position 0 starts again. False if the start is missing: the chunk is
    /// dropped.
    pub fn receive(&mut self, id: OffsetAndEpoch, position: u64, bytes: &Bytes) -> bool {
        if position == 0 {
            let part = self.snapshots.receive(id, &mut self.prng);
            self.receiving = Some(Receiving { id, part: part.map_err(|error| error.to_string()) });
        }
        let Some(receiving) = self.receiving.as_mut().filter(|receiving| receiving.id == id) else {
            return false;
        };
        if let Ok(part) = &mut receiving.part {
            if part.position() != position {
                let why = format!("received byte {position} instead of {}", part.position());
                receiving.part = Err(why);
            } else if let Err(error) = part.append(bytes) {
                receiving.part = Err(error.to_string());
            }
        }
        true
    }

    /// Abandons a download.
    pub fn discard(&mut self, id: OffsetAndEpoch) {
        self.receiving.take_if(|receiving| receiving.id == id);
    }

    /// Completes a download and loads the snapshot. From now on this snapshot replaces the log, even after a crash,
    /// because it is ahead of it. The caller must empty the log next.
    pub fn complete(
        &mut self,
        id: OffsetAndEpoch,
        log: OwnLog,
    ) -> Result<LoadedSnapshot, InstallError> {
        let received = match self.receiving.take_if(|receiving| receiving.id == id) {
            Some(receiving) => receiving.part,
            None => Err("its download was never started".to_owned()),
        };
        let part = received.map_err(InstallError::Rejected)?;
        let rejected = |error: StorageError| InstallError::Rejected(error.to_string());
        let reader = part.open().map_err(rejected)?;
        if lacks_all_topics(reader, &self.snapshots, log).map_err(rejected)? {
            return Err(InstallError::OtherLog);
        }
        part.finish().map_err(rejected)?;
        load_snapshot(&self.snapshots, id).map_err(|error| {
            let why = format!("the leader's snapshot at {id} cannot be loaded: {error}");
            InstallError::Unreadable { why, exit_code: error.exit_code() }
        })
    }

    /// Records that a follower has read a part of that snapshot, so it will need the rest. True if retention is due.
    pub fn note_follower_read(&mut self, id: OffsetAndEpoch, now_ms: i64) -> bool {
        self.reads.note(id, now_ms);
        now_ms.saturating_sub(self.retained_ms) >= RETENTION_INTERVAL_MS
    }

    /// Called before retention: returns the snapshots that followers are reading, which must be kept.
    pub fn in_use(&mut self, now_ms: i64) -> Vec<OffsetAndEpoch> {
        self.retained_ms = now_ms;
        self.reads.in_use(now_ms)
    }
}

/// Converts raft's records for a snapshot's header into storage's type.
fn snapshot_voters(control: &[ControlRecord]) -> SnapshotVoters {
    let kraft_version = control.iter().find_map(|record| match record {
        ControlRecord::KRaftVersion(version) => Some(*version),
        _ => None,
    });
    let voters = control.iter().find_map(|record| match record {
        ControlRecord::Voters(voters) => Some(voters.clone()),
        _ => None,
    });
    match (kraft_version, voters) {
        (Some(kraft_version), Some(voters)) => SnapshotVoters::Dynamic { kraft_version, voters },
        _ => SnapshotVoters::Static,
    }
}

/// A loaded snapshot.
#[derive(Debug)]
pub struct LoadedSnapshot {
    /// Id of the snapshot.
    pub id: OffsetAndEpoch,
    /// The metadata in it.
    pub image: Image,
    /// The voters in its header.
    pub voters: Option<Vec<Voter>>,
    /// The kraft.version in its header; 0 if there is none.
    pub kraft_version: u16,
    /// `LastContainedLogTimestamp` of its header.
    pub last_contained_log_timestamp_ms: i64,
}

impl LoadedSnapshot {
    /// The event for the node, once the log has been emptied.
    pub fn into_installed(self) -> Event {
        Event::SnapshotInstalled {
            id: self.id,
            image: Box::new(self.image),
            voters: self.voters.map(|voters| voter_set(&voters)),
            kraft_version: self.kraft_version,
            last_contained_log_timestamp_ms: self.last_contained_log_timestamp_ms,
        }
    }
}

/// Reads a whole snapshot.
pub fn load_snapshot(
    snapshots: &Snapshots,
    id: OffsetAndEpoch,
) -> Result<LoadedSnapshot, StorageError> {
    let mut reader = snapshots.open(id)?;
    let image = load_image(&mut reader).map_err(|error| match error {
        LoadFailure::Storage(error) => error,
        LoadFailure::Record(why) => StorageError::BadFile { file: snapshots.path(id), why },
    })?;
    let kraft_version = reader.kraft_version().unwrap_or(0);
    Ok(LoadedSnapshot {
        id,
        image,
        voters: reader.voters().map(<[Voter]>::to_vec),
        kraft_version: u16::try_from(kraft_version).unwrap_or(0),
        last_contained_log_timestamp_ms: reader.last_contained_log_timestamp_ms(),
    })
}

enum LoadFailure {
    Storage(StorageError),
    Record(String),
}

fn load_image(reader: &mut SnapshotReader) -> Result<Image, LoadFailure> {
    let mut image = Image::empty();
    let mut offset = 0;
    while let Some(values) = reader.next_values().map_err(LoadFailure::Storage)? {
        let numbered = (offset..).zip(values);
        offset += load_snapshot_values(&mut image, numbered)
            .map_err(|error| LoadFailure::Record(error.to_string()))?
            .cast_signed();
    }
    Ok(image)
}

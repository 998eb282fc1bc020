//! Loads an open directory into the state from which a node starts.

use crate::snapshots::load_snapshot;
use crate::votes::saved_election_state;
use quorate_base::{CommittedMark, NodeId, Offset, OffsetAndEpoch};
use quorate_protocol::MetadataRecord;
use quorate_protocol::batch::{Batch, Record, batches};
use quorate_protocol::control::{ControlRecord, Voter, control_records};
use quorate_raft::{BatchId, LogSummary, VoterSet};
use quorate_storage::{BOOTSTRAP_SNAPSHOT_ID, LogReader, NodeDir, StorageError};

/// The size of one read from the log.
pub(crate) const READ_BYTES: usize = 4 * 1024 * 1024;

/// Reads the newest snapshot, and scans the log for raft's own records. The metadata records are read later, once it is
/// known which of them are committed.
pub fn recover(dir: &NodeDir) -> Result<quorate_node::Recovered, StorageError> {
    let ids = dir.snapshots.list()?;
    let newest = ids.last().copied().filter(|&id| id != BOOTSTRAP_SNAPSHOT_ID);
    let mut found = Found::default();
    let mut recovered = quorate_node::Recovered::nothing();
    if ids.contains(&BOOTSTRAP_SNAPSHOT_ID) {
        match dir.snapshots.open(BOOTSTRAP_SNAPSHOT_ID) {
            Ok(reader) => {
                let version = reader.kraft_version().and_then(|it| u16::try_from(it).ok());
                found.note(None, version, reader.voters());
            }
            // A newer snapshot has the voters too.
            Err(_) if newest.is_some() => {}
            Err(error) => return Err(error),
        }
    }
    if let Some(id) = newest {
        let loaded = load_snapshot(&dir.snapshots, id)?;
        let last = (id.offset > 0).then(|| id.offset - 1);
        found.note(last, Some(loaded.kraft_version), loaded.voters.as_deref());
        recovered.image = loaded.image;
        recovered.image_id = id;
        recovered.image_timestamp_ms = loaded.last_contained_log_timestamp_ms;
    }
    let held = dir.committed.as_ref().map_or(0, CommittedMark::held);
    found.committed = held.max(recovered.image_id.offset);
    found.scan(&dir.reader, recovered.image_id.offset)?;
    if let Some(epoch) = dir.committed.as_ref().and_then(|it| it.taken_over_in)
        && let Some(end) = dir.reader.epochs().end_offset_for(epoch, dir.reader.log_end())
    {
        // Kafka saves no committed offset, and it never needs a majority of an earlier list.
        let of_kafka = found.leader_voters.partition_point(|(offset, _)| *offset < end.offset);
        found.leader_voters.drain(..of_kafka.saturating_sub(1));
    }
    recovered.raft = quorate_raft::RecoveredState {
        quorum_state: saved_election_state(&dir.election),
        log: summary(&dir.reader, newest),
        snapshots: ids,
        voters: found.voters,
        kraft_versions: found.kraft_versions,
        leader_voters: found.leader_voters,
        committed: dir.committed.clone(),
        last_batches: found.last_batches,
        has_topics: found.has_topics || recovered.image.topics.topic_count() > 0,
    };
    Ok(recovered)
}

/// Raft's records in the log, by offset.
#[derive(Default)]
struct Found {
    voters: Vec<(Option<Offset>, VoterSet)>,
    kraft_versions: Vec<(Option<Offset>, u16)>,
    leader_voters: Vec<(Offset, Vec<NodeId>)>,
    /// All records below are known to be committed.
    committed: Offset,
    /// The last committed batch and all batches after it.
    last_batches: Vec<BatchId>,
    has_topics: bool,
}

impl Found {
    fn note(&mut self, offset: Option<Offset>, version: Option<u16>, voters: Option<&[Voter]>) {
        if let Some(voters) = voters {
            self.voters.push((offset, voter_set(voters)));
        }
        if let Some(version) = version {
            self.kraft_versions.push((offset, version));
        }
    }

    /// Scans the whole log. `image_end` is the end of the newest snapshot.
    fn scan(&mut self, log: &LogReader, image_end: Offset) -> Result<(), StorageError> {
        let mut from = log.log_start();
        loop {
            let bytes = log.read(from, READ_BYTES)?;
            if bytes.is_empty() {
                return Ok(());
            }
            for batch in batches(bytes) {
                // Opening the log has just checked every batch.
                let batch = batch.map_err(|error| unreadable(from, &error.to_string()))?;
                from = batch.last_offset() + 1;
                self.note_batch(&batch);
                if batch.is_control() {
                    self.note_control(&batch, image_end)?;
                } else if !self.has_topics {
                    self.has_topics = batch.records().any(|it| it.is_ok_and(|it| is_topic(&it)));
                }
            }
        }
    }

    fn note_batch(&mut self, batch: &Batch) {
        if batch.last_offset() < self.committed {
            self.last_batches.clear();
        }
        self.last_batches.push(BatchId {
            base_offset: batch.base_offset(),
            end_offset: batch.last_offset() + 1,
            epoch: batch.header.partition_leader_epoch,
            crc: batch.header.crc,
        });
    }

    fn note_control(&mut self, batch: &Batch, image_end: Offset) -> Result<(), StorageError> {
        // The snapshot's header already contains the versions and voters at its end, except for the voters of a static
        // quorum.
        let in_header = batch.last_offset() < image_end;
        let records = control_records(batch)
            .map_err(|error| unreadable(batch.base_offset(), &error.to_string()))?;
        for (offset, record) in records {
            match record {
                ControlRecord::LeaderChange { voters, .. } => {
                    self.leader_voters.push((offset, voters));
                    self.leader_voters.dedup_by(|next, last| next.1 == last.1);
                }
                _ if in_header => {}
                ControlRecord::Voters(voters) => self.note(Some(offset), None, Some(&voters)),
                ControlRecord::KRaftVersion(version) => {
                    self.note(Some(offset), u16::try_from(version).ok(), None);
                }
                _ => {}
            }
        }
        Ok(())
    }
}

fn is_topic(record: &Record) -> bool {
    let record = record.value.clone().map(MetadataRecord::decode_framed);
    matches!(record, Some(Ok((MetadataRecord::Topic(_), _))))
}

pub(crate) fn unreadable(offset: Offset, why: &str) -> StorageError {
    StorageError::Invalid(format!("the log is not readable at offset {offset}: {why}"))
}

fn summary(log: &LogReader, newest: Option<OffsetAndEpoch>) -> LogSummary {
    let epochs = log.epochs();
    let (start, end) = (log.log_start(), log.log_end());
    let empty_epoch = newest.filter(|id| id.offset == end).map_or(0, |id| id.epoch);
    LogSummary {
        start,
        end: OffsetAndEpoch { offset: end, epoch: epochs.last_epoch().unwrap_or(empty_epoch) },
        epoch_starts: epochs.starts().iter().map(|it| (it.epoch, it.start_offset)).collect(),
    }
}

/// Converts the voters of a control record into raft's type.
pub(crate) fn voter_set(voters: &[Voter]) -> VoterSet {
    VoterSet::new(voters.iter().map(quorate_raft::Voter::from))
}

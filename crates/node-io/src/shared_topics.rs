//! Decides whether a snapshot of Kafka's continues this node's log.
//!
//! Raft compares a batch with a new leader. If a snapshot has replaced that batch, only the leader's voters are left to
//! compare, and Kafka's controllers pass that check after a majority of them was formatted again. But topic ids are
//! random, so their new quorum has none of the former ones.

use crate::recover::{READ_BYTES, unreadable};
use bytes::Bytes;
use quorate_base::{Offset, Uuid};
use quorate_protocol::MetadataRecord;
use quorate_protocol::batch::batches;
use quorate_storage::{BOOTSTRAP_SNAPSHOT_ID, LogReader, SnapshotReader, Snapshots, StorageError};
use std::collections::BTreeSet;

/// The log that a snapshot would replace.
#[derive(Clone, Copy, Debug)]
pub struct OwnLog<'a> {
    /// Reads it.
    pub reader: &'a LogReader,
    /// All records below are known to be committed.
    pub committed: Offset,
}

/// Whether Kafka wrote this snapshot, and it has none of this node's committed topics. False if there are none, or if
/// this node's files are damaged: it needs the snapshot then, and its files are kept under other names.
///
/// Returns an error if the received snapshot cannot be read.
pub(crate) fn lacks_all_topics(
    mut received: SnapshotReader,
    snapshots: &Snapshots,
    log: OwnLog,
) -> Result<bool, StorageError> {
    if received.names_cluster() {
        return Ok(false);
    }
    let own = committed_topics(snapshots, log).unwrap_or_default();
    if own.is_empty() {
        return Ok(false);
    }
    while let Some(values) = received.next_values()? {
        if values.into_iter().filter_map(created_topic).any(|id| own.contains(&id)) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Reads the files, because a node that has just started has not replayed its log yet.
fn committed_topics(snapshots: &Snapshots, log: OwnLog) -> Result<BTreeSet<Uuid>, StorageError> {
    let mut topics = BTreeSet::new();
    let mut from = log.reader.log_start();
    if let Some(id) = snapshots.newest()?.filter(|id| *id != BOOTSTRAP_SNAPSHOT_ID) {
        from = from.max(id.offset);
        let mut reader = snapshots.open(id)?;
        while let Some(values) = reader.next_values()? {
            topics.extend(values.into_iter().filter_map(created_topic));
        }
    }
    // Kafka saves no committed offset. After a takeover, any record may be committed.
    let committed = if log.committed <= from { Offset::MAX } else { log.committed };
    loop {
        let bytes = log.reader.read(from, READ_BYTES)?;
        if bytes.is_empty() {
            return Ok(topics);
        }
        for batch in batches(bytes) {
            let batch = batch.map_err(|error| unreadable(from, &error.to_string()))?;
            from = batch.last_offset() + 1;
            if batch.is_control() {
                continue;
            }
            for record in batch.records().flatten() {
                match record.value.map(MetadataRecord::decode_framed) {
                    Some(Ok((MetadataRecord::Topic(it), _))) if record.offset < committed => {
                        topics.insert(it.topic_id);
                    }
                    // A deletion may be committed, although this node does not know that.
                    Some(Ok((MetadataRecord::RemoveTopic(it), _))) => {
                        topics.remove(&it.topic_id);
                    }
                    _ => {}
                }
            }
        }
    }
}

fn created_topic(value: Bytes) -> Option<Uuid> {
    match MetadataRecord::decode_framed(value) {
        Ok((MetadataRecord::Topic(it), _)) => Some(it.topic_id),
        _ => None,
    }
}

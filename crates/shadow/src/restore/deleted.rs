//! The last state of partitions that were deleted after the target.
//!
//! Brokers keep their records for a minute, and a broker that was down keeps them for good. The ISR of the target may name a replica
//! that has fallen behind since. If that one led, the others would delete what it lacks.

use super::start_before;
use crate::{Backup, Replica};
use quorate_base::Uuid;
use quorate_metadata::{Image, Partition};
use quorate_protocol::MetadataRecord;
use std::collections::BTreeMap;

/// Partitions by topic id and index, each as it was right before its deletion.
#[derive(Default)]
pub(super) struct Deleted(BTreeMap<(Uuid, i32), Partition>);

impl Deleted {
    /// Reads the backup from the target on. `newest` is the metadata at its end. A deletion in a damaged part is left out.
    pub fn since(target: &Replica, backup: &Backup, newest: &Image) -> Deleted {
        let (then, mut deleted) = (target.image(), Deleted::default());
        if then.topics.iter_by_name().all(|it| newest.topics.by_id(it.id).is_some()) {
            return deleted;
        }
        for log in backup.parts().iter().filter(|it| it.log_end() > target.end().offset) {
            let start = match log.log_start() <= target.end().offset {
                true => Ok(target.clone()),
                false => start_before(backup, log, log.log_start()),
            };
            let Ok(mut replica) = start else { continue };
            // The restore does not need these records otherwise, so they must not prevent it.
            let _ = replica.replay(log, log.log_end(), |before, records| {
                records.iter().for_each(|(_, record)| deleted.note(record, before.image(), then));
            });
        }
        deleted
    }

    fn note(&mut self, record: &MetadataRecord, before: &Image, then: &Image) {
        if let MetadataRecord::RemoveTopic(removal) = record
            && let Some(topic) = then.topics.by_id(removal.topic_id)
        {
            let partitions = before.topics.partitions(topic.id);
            self.0.extend(partitions.map(|(index, it)| ((topic.id, index), it.clone())));
        }
    }

    pub fn partition(&self, topic: Uuid, index: i32) -> Option<&Partition> {
        self.0.get(&(topic, index))
    }
}

//! The last state of topics that were deleted after the target.
//!
//! Brokers keep their records for a minute, and a broker that was down keeps them for good. The ISR of the target may name a replica
//! that has fallen behind since. If that one led, the others would delete what it lacks. An earlier retention may delete them too.

use super::start_before;
use crate::{Backup, Replica};
use quorate_base::Uuid;
use quorate_metadata::Image;
use quorate_protocol::MetadataRecord;
use std::collections::BTreeMap;

/// Finds the last known metadata that had a deleted topic.
pub(super) type LastWith<'a> = dyn Fn(Uuid) -> Option<&'a Image> + 'a;

/// The metadata right before the deletion of each topic. Images share what they have in common.
#[derive(Default)]
pub(super) struct Deleted(BTreeMap<Uuid, Image>);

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
            && then.topics.by_id(removal.topic_id).is_some()
        {
            self.0.insert(removal.topic_id, before.clone());
        }
    }

    /// The last metadata that had this topic.
    pub fn last_with(&self, topic: Uuid) -> Option<&Image> {
        self.0.get(&topic)
    }
}

//! Log matching: a batch is identified by its first offset and its epoch. If two logs have the same batch, they are
//! identical up to its end.
//!
//! Source: Log Matching (Raft §5.3); `LogMatching` (kip_996) TLA+. By induction over what each append
//! follows, equal names mean equal logs up to there.

use super::shadow::Entry;
use bytes::Bytes;
use quorate_base::{Epoch, NodeId, Offset};
use std::collections::BTreeMap;

/// All batches ever appended anywhere.
#[derive(Default)]
pub struct LogMatching {
    known: BTreeMap<(Offset, Epoch), (Epoch, Bytes)>,
}

impl LogMatching {
    /// Whether a leader of this quorum wrote these records.
    pub fn knows(&self, entry: &Entry) -> bool {
        self.known.get(&(entry.base, entry.epoch)).is_some_and(|(_, bytes)| *bytes == entry.bytes)
    }

    /// A node appends a batch to a log whose last record is of the epoch `before`. Only the leader of an epoch may
    /// write a batch that no node has yet. Any other new batch comes from another quorum.
    pub fn appended(&mut self, id: NodeId, before: Epoch, entry: &Entry, follows: bool) {
        assert!(
            !follows || self.known.contains_key(&(entry.base, entry.epoch)),
            "ANOTHER QUORUM: c{id} takes records at offset {} epoch {} that no leader of its quorum wrote",
            entry.base,
            entry.epoch
        );
        assert!(before <= entry.epoch, "LOG MATCHING: c{id} appends an older epoch");
        let known = self
            .known
            .entry((entry.base, entry.epoch))
            .or_insert_with(|| (before, entry.bytes.clone()));
        assert_eq!(
            known.1, entry.bytes,
            "LOG MATCHING: c{id} has other records at offset {} epoch {}",
            entry.base, entry.epoch
        );
        assert_eq!(
            known.0, before,
            "LOG MATCHING: c{id} has another epoch before offset {} epoch {}",
            entry.base, entry.epoch
        );
    }
}

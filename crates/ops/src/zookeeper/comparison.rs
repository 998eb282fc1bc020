//! Compares ZooKeeper with a quorum that writes to it. A change needs some time to arrive, so the comparison takes several looks.

use quorate_base::Offset;
use std::collections::BTreeSet;

/// What the looks have found so far.
#[derive(Clone, Debug, Default)]
pub struct Comparison {
    /// The differences that every look has found, for example `topic orders`.
    pub differences: BTreeSet<String>,
    /// ZooKeeper has not reached an offset of the quorum's log in the time of a write.
    pub is_behind: bool,
    /// If the last look has found any difference: the offset of the quorum's last record. ZooKeeper must still reach it.
    pub awaited: Option<Offset>,
}

impl Comparison {
    /// Starts with the differences between ZooKeeper and the log up to this offset.
    pub fn new(differences: BTreeSet<String>, offset: Offset) -> Comparison {
        let awaited = (!differences.is_empty()).then_some(offset);
        Comparison { differences, is_behind: false, awaited }
    }

    /// Adds a later look.
    pub fn add(&mut self, differences: &BTreeSet<String>, offset: Offset) {
        self.differences.retain(|it| differences.contains(it));
        self.awaited = (!differences.is_empty()).then_some(offset);
    }

    /// The result if one side stops responding. A difference that was seen must not be forgotten. If none was seen, there is no result.
    pub fn interrupted(self) -> Option<Comparison> {
        self.awaited?;
        Some(Comparison { differences: BTreeSet::new(), is_behind: true, ..self })
    }
}

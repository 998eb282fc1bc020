//! Compares running controllers by the hashes of their metadata. They are rarely at the same offset at the same time.

use quorate_base::{NodeId, Offset};
use std::collections::BTreeMap;

/// Whether a controller has the metadata of another one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Agreement {
    /// At this offset it had the same content as the other controller at some offset.
    Same(Offset),
    /// Both were seen at this offset, with different content.
    Different(Offset),
    /// More hashes are needed.
    Unknown,
}

/// The hashes that each controller has reported, by offset.
#[derive(Debug, Default)]
pub struct Hashes(BTreeMap<NodeId, BTreeMap<Offset, u64>>);

impl Hashes {
    /// Adds a report.
    pub fn add(&mut self, node: NodeId, offset: Offset, hash: u64) {
        self.0.entry(node).or_default().insert(offset, hash);
    }

    /// Compares two controllers. Many records change no content, so equal hashes count at any offset.
    pub fn compare(&self, node: NodeId, other: NodeId) -> Agreement {
        let (Some(own), Some(others)) = (self.0.get(&node), self.0.get(&other)) else {
            return Agreement::Unknown;
        };
        let different = own.iter().find(|(at, hash)| others.get(at).is_some_and(|it| it != *hash));
        let same = own.iter().rfind(|(_, hash)| others.values().any(|it| it == *hash));
        match (different, same) {
            (Some((at, _)), _) => Agreement::Different(*at),
            (None, Some((at, _))) => Agreement::Same(*at),
            (None, None) => Agreement::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_offset_shows_a_difference() {
        let mut hashes = Hashes::default();
        for (node, offset, hash, expected) in [
            (1, 10, 0xa, Agreement::Unknown),
            (2, 11, 0xb, Agreement::Unknown),
            (1, 12, 0xb, Agreement::Same(11)),
            (2, 12, 0xc, Agreement::Different(12)),
        ] {
            hashes.add(NodeId(node), offset, hash);
            assert_eq!(hashes.compare(NodeId(2), NodeId(1)), expected);
        }
    }
}

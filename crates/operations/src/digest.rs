//! Digests that show whether something has changed. They must be the same in every version, because records hold them.

use crate::cluster::TopicPartition;
use crate::record::PartitionMove;
use quorate_base::NodeId;

/// FNV-1a with 64 bits. It finds lost and replaced records. It is no protection against a client that may write to the topic.
pub(crate) struct Digest(pub u64);

impl Digest {
    pub fn new() -> Digest {
        Digest(0xcbf2_9ce4_8422_2325)
    }

    /// Adds a field and its length, so that no two sequences of fields have the same bytes.
    fn add(&mut self, bytes: impl IntoIterator<Item = u8>) {
        let mut length = 0;
        let mut mix = |it: u64| self.0 = (self.0 ^ it).wrapping_mul(0x100_0000_01b3);
        for byte in bytes {
            mix(byte.into());
            length += 1;
        }
        mix(length);
    }

    pub fn add_partition(&mut self, partition: &TopicPartition) {
        self.add(partition.topic.bytes().chain(partition.partition.to_be_bytes()));
    }

    pub fn add_brokers<'a>(&mut self, brokers: impl IntoIterator<Item = &'a NodeId>) {
        self.add(brokers.into_iter().flat_map(|it| it.0.to_be_bytes()));
    }
}

/// The digest of what these moves do, in their order.
pub(crate) fn of_moves<'a>(moves: impl IntoIterator<Item = &'a PartitionMove>) -> u64 {
    let mut digest = Digest::new();
    for it in moves {
        digest.add_partition(&it.partition);
        it.via.iter().chain([&it.to]).for_each(|replicas| digest.add_brokers(replicas));
        for (broker, path) in &it.directories {
            digest.add(path.bytes().chain(broker.0.to_be_bytes()));
        }
        digest.add([u8::from(it.elects_leader)]);
    }
    digest.0
}

//! Iterators over the partition indexes that can pause, and resume on a later image.

use super::{Key, Topics, is_held};
use crate::{Partition, Str};
use quorate_base::{NodeId, Uuid};

/// A place in the order of partitions; the default is before the first one.
///
/// It stays valid in all images that are derived from the same one, also if its topic is deleted. Topics that are
/// created later come after it. It means nothing in an image that was loaded from a snapshot since.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Position(Key);

/// A partition that a walk has reached.
#[derive(Clone, Copy, Debug)]
pub struct Found<'a> {
    /// A walk from here begins with this partition.
    pub position: Position,
    /// The id of its topic.
    pub topic: Uuid,
    /// The name of its topic.
    pub name: &'a Str,
    /// The first partition of its topic, which every valid log has.
    pub first: Option<&'a Partition>,
    /// Its index in the topic.
    pub index: i32,
    /// Its state.
    pub partition: &'a Partition,
}

impl Topics {
    /// The partitions with the broker among their replicas, in their ISR or in their ELR, each once.
    pub fn naming(&self, broker: NodeId, from: Position) -> impl Iterator<Item = Found<'_>> {
        let held = self.on_broker.get(&broker).into_iter().flat_map(move |it| it.from(from.0));
        let mut held = held.peekable();
        let mut strays = self.with_stray_elr.from(from.0).peekable();
        let keys = std::iter::from_fn(move || match (held.peek(), strays.peek()) {
            (Some(own), Some(stray)) if own == stray => strays.next().and(held.next()),
            (Some(own), Some(stray)) if own > stray => strays.next(),
            _ => held.next().or_else(|| strays.next()),
        });
        self.found(keys)
            .filter(move |it| is_held(it.partition, broker) || it.partition.elr().contains(&broker))
    }

    /// All partitions.
    pub fn all(&self, from: Position) -> impl Iterator<Item = Found<'_>> {
        self.found(self.partitions.range(from.0..).map(|(key, _)| key))
    }

    /// The position after all partitions, and before those of topics that are created later.
    pub fn end(&self) -> Position {
        Position(Key { topic: self.next_number, partition: 0 })
    }

    /// An upper bound for the number of partitions that [`Topics::naming`] returns, O(1) after finding the broker.
    pub fn count_naming_at_most(&self, broker: NodeId) -> usize {
        self.count_on_broker(broker) + self.with_stray_elr.len()
    }

    /// The partitions without a leader.
    pub fn leaderless(&self, from: Position) -> impl Iterator<Item = Found<'_>> {
        self.found(self.leaderless.from(from.0))
    }

    /// The partitions that are not led by their first replica, including those without a leader.
    pub fn not_preferred(&self, from: Position) -> impl Iterator<Item = Found<'_>> {
        self.found(self.without_preferred_leader.from(from.0))
    }

    /// The partitions of an index, with the ids of their topics.
    pub(super) fn found<'a>(
        &'a self,
        keys: impl Iterator<Item = &'a Key>,
    ) -> impl Iterator<Item = Found<'a>> {
        let (mut partitions, mut ids) = (self.partitions.cursor(), self.by_number.cursor());
        // The partitions of a topic follow each other.
        let mut last = None;
        keys.map(move |key| {
            let (_, &(topic, ref name), first) = match last {
                Some(known @ (number, _, _)) if number == key.topic => known,
                _ => {
                    let topic =
                        ids.get(&key.topic).expect("an index contains existing topics only");
                    *last.insert((key.topic, topic, partitions.get(&Key { partition: 0, ..*key })))
                }
            };
            let partition = partitions.get(key);
            let partition = partition.expect("an index contains existing partitions only");
            Found { position: Position(*key), topic, name, first, index: key.partition, partition }
        })
    }
}

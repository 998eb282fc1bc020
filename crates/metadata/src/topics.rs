//! Topics and partitions. All partitions are in one flat map, so a record changes one key, however many partitions its
//! topic has.
//!
//! The key contains a number that this image has assigned to the topic, not the topic's id. It takes 8 bytes instead of
//! 20 in the partitions and five indices, which saves a lot of memory with millions of partitions. Numbers are never
//! reused, and are used in this module only. Nothing outside depends on them except for the order of the index iterators.

mod walk;
mod weights;

pub use walk::{Found, Position};

use crate::partition::Partition;
use crate::pmap::{Change, PMap, PSet};
use crate::{ApplyErrorKind, Elections, KeptTags, Str};
use quorate_base::{NodeId, Uuid};
use quorate_protocol::features::MetadataVersion;
use quorate_protocol::records::{
    ClearElrRecord, PartitionChangeRecord, PartitionRecord, RemoveTopicRecord, TopicRecord,
};
use quorate_protocol::{KStr, MetadataRecord};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How many topics after the last changed one are compared with an id, before it is looked up.
const NEIGHBOURS_TRIED: usize = 16;

/// A topic, without its partitions. Find them by its id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Topic {
    /// The topic's id, which never changes.
    pub id: Uuid,
    /// The topic's name.
    pub name: Str,
    /// Number of partitions; their indices are `0..partition_count` in every valid log.
    pub partition_count: i32,
    /// Tagged fields of another vendor.
    pub tags: KeptTags,
    number: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
struct Key {
    topic: u32,
    partition: i32,
}

/// All topics and partitions, with indices for the controller.
#[derive(Clone, Debug, Default)]
pub struct Topics {
    by_id: PMap<Uuid, Arc<Topic>>,
    by_name: PMap<Str, Uuid>,
    /// Topics with a `.` or `_` in the name, by the name that their metrics use.
    by_metric_name: PMap<Str, Uuid>,
    by_number: PMap<u32, (Uuid, Str)>,
    next_number: u32,
    /// The id and number of the topic whose partition changed last. See [`Topics::number_of`].
    changed_last: Option<(Uuid, u32)>,
    partitions: PMap<Key, Partition>,
    on_broker: PMap<NodeId, PSet<Key>>,
    /// Number of partitions that each broker leads; no entry for none.
    led: PMap<NodeId, usize>,
    leaderless: PSet<Key>,
    without_preferred_leader: PSet<Key>,
    reassigning: PSet<Key>,
    /// See [`Partition::has_elr`].
    with_elr: PSet<Key>,
    /// See [`Partition::has_stray_elr`].
    with_stray_elr: PSet<Key>,
    /// Number of partitions with each [`Partition::weight`] above 1.
    heavy: PMap<Reverse<usize>, usize>,
    elections: Elections,
}

/// The name with `_` for each `.`; `None` if it has neither.
fn metric_name(topic: &str) -> Option<Str> {
    topic.contains(['.', '_']).then(|| Str::from(topic.replace('.', "_")))
}

impl Topics {
    /// The topic with this name.
    pub fn by_name(&self, name: &str) -> Option<&Topic> {
        self.by_id(*self.by_name.get(name)?)
    }

    /// A topic whose metrics would have the same name: it differs from this name only in `.` and `_`, or not at all.
    /// `None` if the name has neither character.
    pub fn with_metrics_of(&self, name: &str) -> Option<&Topic> {
        self.by_id(*self.by_metric_name.get(&metric_name(name)?)?)
    }

    /// The topic with this id.
    pub fn by_id(&self, id: Uuid) -> Option<&Topic> {
        self.by_id.get(&id).map(Arc::as_ref)
    }

    /// All topics by name.
    pub fn iter_by_name(&self) -> impl Iterator<Item = &Topic> {
        self.by_name.values().filter_map(|id| self.by_id(*id))
    }

    /// The names of all topics, in order. Quicker than [`Topics::iter_by_name`].
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.by_name.iter().map(|(name, _)| name.as_str())
    }

    /// The topics from `first` on, by name, for paged responses.
    pub fn iter_by_name_from(&self, first: &str) -> impl Iterator<Item = &Topic> {
        self.by_name.range(Str::from(first)..).filter_map(|(_, id)| self.by_id(*id))
    }

    /// All topics by id.
    pub fn iter_by_id(&self) -> impl Iterator<Item = &Topic> {
        self.by_id.values().map(Arc::as_ref)
    }

    /// One partition.
    pub fn partition(&self, topic: Uuid, partition: i32) -> Option<&Partition> {
        let topic = self.by_id(topic)?.number;
        self.partitions.get(&Key { topic, partition })
    }

    /// A topic's partitions by index; none if there is no such topic.
    pub fn partitions(&self, topic: Uuid) -> impl Iterator<Item = (i32, &Partition)> {
        let topic = self.by_id(topic).map(|it| it.number);
        topic.into_iter().flat_map(|number| self.numbered(number))
    }

    fn numbered(&self, topic: u32) -> impl Iterator<Item = (i32, &Partition)> {
        let range = Key { topic, partition: 0 }..=Key { topic, partition: i32::MAX };
        self.partitions.range(range).map(|(key, it)| (key.partition, it))
    }

    /// The elections among the changes that led to this image.
    pub fn elections(&self) -> Elections {
        self.elections
    }

    /// Number of topics.
    pub fn topic_count(&self) -> usize {
        self.by_id.len()
    }

    /// Number of partitions of all topics.
    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// Every partition with the broker among its replicas or in its ISR. The order of topics is that of their creation
    /// in this image, as for all iterators here that return ids and indices.
    pub fn on_broker(&self, broker: NodeId) -> impl Iterator<Item = (Uuid, i32)> {
        self.on_broker_keys(broker).map(|key| self.named(key))
    }

    /// Number of partitions that [`Topics::on_broker`] returns, O(1) after finding the broker.
    pub fn count_on_broker(&self, broker: NodeId) -> usize {
        self.on_broker.get(&broker).map_or(0, PSet::len)
    }

    /// Every partition that the broker leads.
    pub fn led_by(&self, broker: NodeId) -> impl Iterator<Item = (Uuid, i32)> {
        let held = self.found(self.on_broker_keys(broker));
        held.filter(move |it| it.partition.leader() == Some(broker)).map(|it| (it.topic, it.index))
    }

    /// Number of partitions that [`Topics::led_by`] returns, O(1) after finding the broker.
    pub fn count_led_by(&self, broker: NodeId) -> usize {
        self.led.get(&broker).copied().unwrap_or(0)
    }

    fn on_broker_keys(&self, broker: NodeId) -> impl Iterator<Item = &Key> {
        self.on_broker.get(&broker).into_iter().flat_map(PSet::iter)
    }

    /// Every partition without a leader.
    pub fn without_leader(&self) -> impl Iterator<Item = (Uuid, i32)> {
        self.leaderless.iter().map(|key| self.named(key))
    }

    /// Number of partitions without a leader, O(1).
    pub fn count_without_leader(&self) -> usize {
        self.leaderless.len()
    }

    /// Number of partitions not led by their first replica, O(1).
    pub fn count_not_preferred(&self) -> usize {
        self.without_preferred_leader.len()
    }

    /// Every partition to which replicas are being added or from which they are being removed.
    pub fn reassigning(&self) -> impl Iterator<Item = (Uuid, i32)> {
        self.reassigning.iter().map(|key| self.named(key))
    }

    fn named(&self, key: &Key) -> (Uuid, i32) {
        let (id, _) =
            self.by_number.get(&key.topic).expect("an index contains existing topics only");
        (*id, key.partition)
    }

    pub(crate) fn create(&mut self, record: &TopicRecord) -> Result<(), ApplyErrorKind> {
        let (name, id) = (Str::from(&record.name), record.topic_id);
        if self.by_name.contains_key(&name) || self.by_id.contains_key(&id) {
            return Err(ApplyErrorKind::TopicExists { name, id });
        }
        let tags = KeptTags::from(&record.unknown_tags);
        let number = self.next_number;
        self.next_number = number
            .checked_add(1)
            .ok_or(ApplyErrorKind::CounterExhausted("the number of topics"))?;
        self.by_name.insert(name.clone(), id);
        if let Some(metric) = metric_name(&name) {
            self.by_metric_name.insert(metric, id);
        }
        self.by_number.insert(number, (id, name.clone()));
        self.by_id.insert(id, Arc::new(Topic { id, name, partition_count: 0, tags, number }));
        Ok(())
    }

    /// Returns the removed topic.
    pub(crate) fn remove(
        &mut self,
        record: &RemoveTopicRecord,
    ) -> Result<Arc<Topic>, ApplyErrorKind> {
        let id = record.topic_id;
        let topic = self.by_id.remove(&id).ok_or(ApplyErrorKind::UnknownTopic(id))?;
        self.by_name.remove(&topic.name);
        // Old clusters may have several topics with one metric name.
        if let Some(metric) = metric_name(&topic.name)
            && self.by_metric_name.get(&metric) == Some(&id)
        {
            self.by_metric_name.remove(&metric);
        }
        self.by_number.remove(&topic.number);
        self.changed_last = None;
        // The partitions of a topic follow each other, so they are removed together, also from the indices.
        let mut holders: BTreeMap<NodeId, usize> = BTreeMap::new();
        let mut weights = Vec::new();
        for (_, partition) in self.numbered(topic.number) {
            weights.extend(Some(partition.weight()).filter(|it| *it > 1));
            for broker in brokers(Some(partition)) {
                holders.entry(broker).or_default();
            }
            if let Some(leader) = holding_leader(partition) {
                *holders.entry(leader).or_default() += 1;
            }
        }
        weights.into_iter().for_each(|it| self.reweigh(it, 0));
        let key = |partition| Key { topic: topic.number, partition };
        let (first, last) = (key(0), key(i32::MAX));
        self.partitions.remove_range(&first, &last);
        for (broker, led) in holders {
            self.lead_fewer(broker, led);
            let Some(set) = self.on_broker.get_mut(&broker) else { continue };
            set.remove_range(&first, &last);
            if set.is_empty() {
                self.on_broker.remove(&broker);
            }
        }
        for set in [
            &mut self.leaderless,
            &mut self.without_preferred_leader,
            &mut self.reassigning,
            &mut self.with_elr,
            &mut self.with_stray_elr,
        ] {
            set.remove_range(&first, &last);
        }
        Ok(topic)
    }

    pub(crate) fn set_partition(&mut self, record: &PartitionRecord) -> Result<(), ApplyErrorKind> {
        let partition = record.partition_id;
        if partition < 0 {
            let value = i64::from(partition);
            return Err(ApplyErrorKind::MeaninglessValue { field: "partitionId", value });
        }
        let id = record.topic_id;
        let new = Partition::of_record(record)?;
        let topic = self.by_id.get_mut_expected(&id).ok_or(ApplyErrorKind::UnknownTopic(id))?;
        let key = Key { topic: topic.number, partition };
        let old = self.partitions.insert(key, new.clone());
        if old.is_none() {
            Arc::make_mut(topic).partition_count += 1;
        }
        self.index(key, old.as_ref(), &new);
        Ok(())
    }

    pub(crate) fn change_partition(
        &mut self,
        record: &PartitionChangeRecord,
    ) -> Result<(), ApplyErrorKind> {
        let (id, partition) = (record.topic_id, record.partition_id);
        let topic = self.number_of(id).ok_or(ApplyErrorKind::UnknownTopic(id))?;
        let key = Key { topic, partition };
        let Some(place) = self.partitions.get_mut_expected(&key) else {
            let topic = self.by_id(id).map(|it| it.name.clone()).unwrap_or_default();
            return Err(ApplyErrorKind::UnknownPartition { topic_id: id, topic, partition });
        };
        let new = place.merge(record)?;
        let old = std::mem::replace(place, new.clone());
        self.elections.note(&old, &new);
        self.index(key, Some(&old), &new);
        Ok(())
    }

    /// The number of a topic whose partition changes. Ids are random, so a look-up by id causes a dozen cache misses, which
    /// took a third of a storm's time. But the changes of a broker's event come in the order of the numbers.
    fn number_of(&mut self, id: Uuid) -> Option<u32> {
        let near = self.changed_last.and_then(|(last_id, last)| {
            if last_id == id {
                return Some(last);
            }
            let mut following = self.by_number.range(last..).take(NEIGHBOURS_TRIED);
            following.find(|(_, (it, _))| *it == id).map(|(number, _)| *number)
        });
        let number = near.or_else(|| Some(self.by_id(id)?.number))?;
        self.changed_last = Some((id, number));
        Some(number)
    }

    /// An empty topic name means every topic. As in Kafka, this counts as a change of each partition that had eligible
    /// leader replicas.
    pub(crate) fn clear_elr(&mut self, record: &ClearElrRecord) -> Result<(), ApplyErrorKind> {
        let only = match record.topic_name.as_str() {
            "" => None,
            name => {
                let topic = self.by_name(name);
                let topic =
                    topic.ok_or_else(|| ApplyErrorKind::UnknownTopicName(Str::from(name)))?;
                Some(topic.number)
            }
        };
        let from = Key { topic: only.unwrap_or(0), partition: 0 };
        let to = Key { topic: only.unwrap_or(u32::MAX), partition: i32::MAX };
        let change = PartitionChangeRecord {
            eligible_leader_replicas: Some(Vec::new()),
            last_known_elr: Some(Vec::new()),
            ..Default::default()
        };
        let keys = self.with_elr.from(from).take_while(|key| **key <= to);
        let with_elr = keys.filter_map(|key| Some((key, self.partitions.get(key)?)));
        let cleared: Result<Vec<_>, _> =
            with_elr.map(|(key, old)| old.merge(&change).map(|new| (*key, new))).collect();
        for (key, new) in cleared? {
            // No other index depends on the ELR.
            self.partitions.insert(key, new);
            self.with_elr.set(key, false);
            self.with_stray_elr.set(key, false);
        }
        Ok(())
    }

    fn index_brokers(&mut self, key: Key, old: Option<&Partition>, new: &Partition) {
        let is_held_by = |it: Option<&Partition>, broker| it.is_some_and(|it| is_held(it, broker));
        for broker in brokers(old).filter(|broker| !is_held(new, *broker)) {
            let Some(set) = self.on_broker.get_mut(&broker) else {
                continue;
            };
            set.set(key, false);
            if set.is_empty() {
                self.on_broker.remove(&broker);
            }
        }
        for broker in brokers(Some(new)).filter(|broker| !is_held_by(old, *broker)) {
            self.on_broker.get_or_insert_with(broker, PSet::new).set(key, true);
        }
    }

    /// Updates the indices from `old` to `new`.
    fn index(&mut self, key: Key, old: Option<&Partition>, new: &Partition) {
        let is_on_same_brokers = |old: &Partition| {
            old.replicas() == new.replicas() && !has_strays(old) && !has_strays(new)
        };
        if !old.is_some_and(is_on_same_brokers) {
            self.index_brokers(key, old, new);
            self.reweigh(old.map_or(0, Partition::weight), new.weight());
        }
        let leaders = (old.and_then(holding_leader), holding_leader(new));
        if leaders.0 != leaders.1 {
            leaders.0.into_iter().for_each(|it| self.lead_fewer(it, 1));
            leaders.1.into_iter().for_each(|it| *self.led.get_or_insert_with(it, || 0) += 1);
        }
        let flag = |set: &mut PSet<Key>, belongs: fn(&Partition) -> bool| {
            let (before, after) = (old.is_some_and(belongs), belongs(new));
            if before != after {
                set.set(key, after);
            }
        };
        flag(&mut self.leaderless, |it| it.leader().is_none());
        flag(&mut self.without_preferred_leader, |it| !it.has_preferred_leader());
        flag(&mut self.reassigning, Partition::is_reassigning);
        flag(&mut self.with_elr, Partition::has_elr);
        flag(&mut self.with_stray_elr, Partition::has_stray_elr);
    }

    fn lead_fewer(&mut self, broker: NodeId, by: usize) {
        let Some(count) = self.led.get_mut_expected(&broker) else { return };
        *count -= by;
        if *count == 0 {
            self.led.remove(&broker);
        }
    }

    /// The records of each topic, followed by its partitions.
    pub(crate) fn records(&self, version: MetadataVersion) -> impl Iterator<Item = MetadataRecord> {
        self.iter_by_id().flat_map(move |topic| self.topic_records(topic, version))
    }

    pub(crate) fn topic_records<'a>(
        &'a self,
        topic: &'a Topic,
        version: MetadataVersion,
    ) -> impl Iterator<Item = MetadataRecord> + use<'a> {
        let partitions = self.numbered(topic.number);
        std::iter::once(topic.to_record())
            .chain(partitions.map(move |(index, it)| it.to_record(topic.id, index, version)))
    }

    /// Topics that were added or removed, or whose partition count changed, by id.
    pub(crate) fn diff_topics<'a>(
        &'a self,
        newer: &'a Topics,
    ) -> impl Iterator<Item = Change<Uuid, &'a Topic>> + use<'a> {
        self.by_id.diff(&newer.by_id).filter_map(|it| {
            let (old, new) = (it.old.map(Arc::as_ref), it.new.map(Arc::as_ref));
            let said = |it: &'a Topic| (&it.name, it.partition_count, &it.tags);
            let same = old.zip(new).is_some_and(|(a, b)| said(a) == said(b));
            (!same).then_some(Change { key: *it.key, old, new })
        })
    }

    /// Partitions that were added, removed or changed.
    ///
    /// If both images have assigned the same number to a topic, the flat maps are compared, and shared parts are
    /// skipped. All other topics are compared one by one: those that were added or removed, or that have other numbers
    /// because the images are not derived from each other.
    pub(crate) fn diff_partitions<'a>(
        &'a self,
        newer: &'a Topics,
    ) -> impl Iterator<Item = Change<(Uuid, i32), &'a Partition>> + use<'a> {
        let renumbered: BTreeSet<Uuid> = self
            .by_id
            .diff(&newer.by_id)
            .filter(|it| it.old.map(|topic| topic.number) != it.new.map(|topic| topic.number))
            .map(|it| *it.key)
            .collect();
        let (old_numbers, new_numbers) =
            (self.numbers_of(&renumbered), newer.numbers_of(&renumbered));
        let same_number = self.partitions.diff(&newer.partitions).filter_map(move |it| {
            let old = it.old.filter(|_| !old_numbers.contains(&it.key.topic));
            let new = it.new.filter(|_| !new_numbers.contains(&it.key.topic));
            let key = match (old, new) {
                (None, None) => return None,
                (Some(_), _) => self.named(it.key),
                (None, Some(_)) => newer.named(it.key),
            };
            Some(Change { key, old, new })
        });
        let by_topic = renumbered.into_iter().flat_map(move |id| self.diff_topic(newer, id));
        same_number.chain(by_topic)
    }

    fn numbers_of(&self, ids: &BTreeSet<Uuid>) -> BTreeSet<u32> {
        ids.iter().filter_map(|id| self.by_id(*id)).map(|it| it.number).collect()
    }

    fn diff_topic<'a>(
        &'a self,
        newer: &'a Topics,
        id: Uuid,
    ) -> impl Iterator<Item = Change<(Uuid, i32), &'a Partition>> + use<'a> {
        let of_old = self.partitions(id).filter_map(move |(index, old)| {
            let new = newer.partition(id, index);
            (new != Some(old)).then_some(Change { key: (id, index), old: Some(old), new })
        });
        let only_new = newer.partitions(id).filter_map(move |(index, new)| {
            let change = Change { key: (id, index), old: None, new: Some(new) };
            self.partition(id, index).is_none().then_some(change)
        });
        of_old.chain(only_new)
    }
}

/// Whether the broker has a replica, or is at least in the ISR.
fn is_held(partition: &Partition, broker: NodeId) -> bool {
    partition.is_on(broker) || partition.isr().contains(&broker)
}

/// The leader, if [`is_held`] is true for it. Any other one could never be replaced by an event of its broker.
fn holding_leader(partition: &Partition) -> Option<NodeId> {
    partition.leader().filter(|it| is_held(partition, *it))
}

/// Whether a member of the ISR has no replica.
fn has_strays(partition: &Partition) -> bool {
    if partition.weight() == 1 {
        return partition.isr().iter().any(|it| !partition.is_on(*it));
    }
    let mut replicas = partition.replicas().to_vec();
    replicas.sort_unstable();
    partition.isr().iter().any(|it| replicas.binary_search(it).is_err())
}

/// The brokers for which [`is_held`] is true.
fn brokers(partition: Option<&Partition>) -> impl Iterator<Item = NodeId> {
    partition.into_iter().flat_map(|it| {
        let isr = if has_strays(it) { it.isr() } else { &[] };
        let strays = isr.iter().filter(|id| !it.is_on(**id));
        it.replicas().iter().chain(strays).copied()
    })
}

impl Topic {
    /// The record that creates this topic, without its partitions.
    pub fn to_record(&self) -> MetadataRecord {
        MetadataRecord::Topic(TopicRecord {
            name: KStr::from(&self.name),
            topic_id: self.id,
            unknown_tags: self.tags.to_unknown(),
        })
    }
}

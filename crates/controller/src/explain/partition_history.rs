//! Reads the log to find the events that led to the state of partitions.

use super::cause::{Cause, Change, Event, LogPosition};
use super::in_steps::{Unexplained, is_large, is_recent};
use quorate_base::{NodeId, Uuid};
use quorate_metadata::{ApplyError, Broker, Image, Partition, Replayed, Replayer, Str};
use quorate_protocol::MetadataRecord;
use std::collections::{BTreeMap, BTreeSet};

type Key = (Uuid, i32);

/// The partitions to follow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Scope {
    /// All partitions of the topic with this name.
    Topic(Str),
    /// All partitions that are being reassigned.
    Reassignments,
    /// All partitions that have no leader, or fewer replicas in sync than replicas.
    Incomplete,
}

impl Scope {
    /// Whether a partition belongs to it, as far as that depends on the partition's state.
    fn includes(&self, partition: &Partition) -> bool {
        match self {
            Scope::Topic(_) => true,
            Scope::Reassignments => partition.is_reassigning(),
            Scope::Incomplete => {
                partition.leader().is_none() || partition.isr().len() < partition.replicas().len()
            }
        }
    }
}

/// The event behind each part of a partition's current state. `None` if the log does not contain it any more.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PartitionEvents {
    /// The partition got this leader, or lost its last one.
    pub leader: Option<Event>,
    /// The last change of the ISR.
    pub isr: Option<Event>,
    /// How each out-of-sync replica left the ISR.
    pub left_isr: BTreeMap<NodeId, Event>,
    /// The reassignment in progress began, or replaced another.
    pub reassignment: Option<Event>,
}

impl PartitionEvents {
    fn take(&mut self, change: &Change, event: &Event) {
        let (before, after) = (&change.before, &change.after);
        if before.leader() != after.leader() {
            self.leader = Some(event.clone());
        }
        if before.isr() != after.isr() {
            self.isr = Some(event.clone());
            for id in before.isr().iter().filter(|id| !after.isr().contains(id)) {
                self.left_isr.insert(*id, event.clone());
            }
        }
        self.left_isr.retain(|id, _| after.is_on(*id) && !after.isr().contains(id));
        match event.cause {
            Cause::ReassignmentBegan | Cause::ReassignmentReplaced => {
                self.reassignment = Some(event.clone());
            }
            _ if !after.is_reassigning() => self.reassignment = None,
            _ => {}
        }
    }

    fn events(&mut self) -> impl Iterator<Item = &mut Event> {
        let single = [&mut self.leader, &mut self.isr, &mut self.reassignment];
        single.into_iter().flatten().chain(self.left_isr.values_mut())
    }
}

#[derive(Clone, Debug, Default)]
struct EventIndex {
    partitions: BTreeMap<Key, PartitionEvents>,
    /// When each broker got its current state: registered or not, fenced, shutting down.
    brokers: BTreeMap<NodeId, LogPosition>,
    /// When each broker last lost a directory.
    directories: BTreeMap<NodeId, LogPosition>,
}

/// The events of the partitions in its scope, collected while reading the log.
#[derive(Clone, Debug)]
pub struct PartitionHistory {
    scope: Scope,
    begins: Option<LogPosition>,
    replayer: Replayer,
    pasts: EventIndex,
    /// The state before the open metadata transaction.
    before_transaction: Option<Box<EventIndex>>,
    /// Partition changes since the last record of another type. The record with their cause may still follow.
    waiting: Vec<(Key, Change)>,
    /// The broker event before the following changes.
    opened_by: Option<Cause>,
    /// Whether the batch with that event has ended.
    is_batch_over: bool,
    unexplained: Unexplained,
}

impl PartitionHistory {
    /// Starts with a log's first record.
    pub fn new(scope: Scope) -> PartitionHistory {
        PartitionHistory {
            scope,
            begins: None,
            replayer: Replayer::new(Image::empty()),
            pasts: EventIndex::default(),
            before_transaction: None,
            waiting: Vec::new(),
            opened_by: None,
            is_batch_over: false,
            unexplained: Unexplained::default(),
        }
    }

    /// Starts again with a snapshot: `image` is all that is known about the time before `place`.
    pub fn begin(&mut self, image: Image, place: LogPosition) {
        let scope = self.scope.clone();
        *self = PartitionHistory {
            begins: Some(place),
            replayer: Replayer::new(image),
            ..PartitionHistory::new(scope)
        };
    }

    /// The start of the known history; `None` if that is the log's first record.
    pub fn begins(&self) -> Option<LogPosition> {
        self.begins
    }

    /// The metadata after all records so far.
    pub fn image(&self) -> &Image {
        self.replayer.stable()
    }

    /// The events that led to this partition's state.
    pub fn past(&self, topic: Uuid, index: i32) -> PartitionEvents {
        self.pasts.partitions.get(&(topic, index)).cloned().unwrap_or_default()
    }

    /// When the broker got its current state: registered or not, fenced, shutting down.
    pub fn broker_since(&self, broker: NodeId) -> Option<LogPosition> {
        self.pasts.brokers.get(&broker).copied()
    }

    /// When the broker last lost a directory.
    pub fn directory_lost(&self, broker: NodeId) -> Option<LogPosition> {
        self.pasts.directories.get(&broker).copied()
    }

    /// Adds the requester of each kept event.
    pub fn attach_requesters(&mut self, asker: impl Fn(LogPosition) -> Option<String>) {
        let events = self.pasts.partitions.values_mut().flat_map(PartitionEvents::events);
        for event in events.filter(|it| it.cause.can_be_requested()) {
            event.asked_by = asker(event.at);
        }
    }

    /// Reads the next record. After an error, no more records can be read.
    pub fn record(&mut self, at: LogPosition, record: &MetadataRecord) -> Result<(), ApplyError> {
        if let MetadataRecord::PartitionChange(it) = record {
            let key = (it.topic_id, it.partition_id);
            let before = if self.follows(key.0) { self.partition(key) } else { None };
            self.replayer.apply(record)?;
            if let Some((before, after)) = before.zip(self.partition(key)) {
                self.changed(key, Change { at, before, after });
            }
            return Ok(());
        }
        self.settle(closing(record));
        if let Some((broker, cause)) = closing(record) {
            self.explain_steps(at, broker, &cause);
        }
        (self.opened_by, self.is_batch_over) = (opening(record), false);
        let broker = broker_of(record);
        let before = broker.and_then(|id| self.image_broker(id));
        let replaced = match record {
            MetadataRecord::Partition(it) => self.partition((it.topic_id, it.partition_id)),
            _ => None,
        };
        let replayed = self.replayer.apply(record)?;
        if let Some(id) = broker {
            self.note_broker(at, id, before);
        }
        match record {
            MetadataRecord::Partition(it) => match replaced {
                Some(before) => self.recovered(at, (it.topic_id, it.partition_id), before),
                None => self.created(at, (it.topic_id, it.partition_id)),
            },
            MetadataRecord::RemoveTopic(it) => {
                self.pasts.partitions.retain(|(topic, _), _| *topic != it.topic_id);
            }
            MetadataRecord::BeginTransaction(_) => {
                self.before_transaction = Some(Box::new(self.pasts.clone()));
            }
            _ if replayed == Replayed::Aborted => {
                self.pasts = self.before_transaction.take().map(|it| *it).unwrap_or_default();
            }
            _ => {}
        }
        Ok(())
    }

    /// Call this after the last record of each batch.
    pub fn end_batch(&mut self) {
        self.is_batch_over = true;
    }

    /// There are no more records for now: changes without a broker event get their own cause.
    pub fn pause(&mut self) {
        self.settle(None);
    }

    fn partition(&self, (topic, index): Key) -> Option<Partition> {
        self.replayer.latest().topics.partition(topic, index).cloned()
    }

    fn image_broker(&self, id: NodeId) -> Option<Broker> {
        self.replayer.latest().cluster.broker(id).cloned()
    }

    fn follows(&self, topic: Uuid) -> bool {
        match &self.scope {
            Scope::Topic(name) => {
                let topic = self.replayer.latest().topics.by_id(topic);
                topic.is_some_and(|it| it.name == *name)
            }
            Scope::Reassignments | Scope::Incomplete => true,
        }
    }

    fn created(&mut self, at: LogPosition, key: Key) {
        if !matches!(self.scope, Scope::Topic(_)) || !self.follows(key.0) {
            return;
        }
        let event = Event { at, cause: Cause::Created, unclean: false, asked_by: None };
        let past = PartitionEvents {
            leader: Some(event.clone()),
            isr: Some(event),
            ..PartitionEvents::default()
        };
        self.pasts.partitions.insert(key, past);
    }

    /// Only `quorate recover` writes a whole partition that exists already.
    fn recovered(&mut self, at: LogPosition, key: Key, before: Partition) {
        if let Some(after) = self.partition(key).filter(|_| self.follows(key.0)) {
            self.keep(key, &Change { at, before, after }, Cause::Recovered);
        }
    }

    fn changed(&mut self, key: Key, change: Change) {
        if !self.scope.includes(&change.before) && !self.scope.includes(&change.after) {
            return;
        }
        let opened_by = self.opened_by.as_ref().filter(|cause| match cause {
            // In a large cluster, the elections for several brokers are mixed.
            Cause::Returned(_) => {
                let elects = change.before.leader().is_none() && change.after.leader().is_some();
                // An administrator starts a broker, and then forces an election.
                let is_forced = self.is_batch_over && change.is_unclean();
                elects && !is_forced && !is_large(self.replayer.latest())
            }
            Cause::ShutDown(broker) => change.takes_out(*broker),
            _ => false,
        });
        match opened_by.cloned() {
            Some(cause) => self.keep(key, &change, cause),
            None => self.waiting.push((key, change)),
        }
    }

    /// Assigns causes to the waiting changes. A broker's event comes after the changes it caused. Of each partition,
    /// that is the last change that removed the broker.
    fn settle(&mut self, closed_by: Option<(NodeId, Cause)>) {
        if self.waiting.is_empty() {
            return;
        }
        let waiting = std::mem::take(&mut self.waiting);
        let image = self.replayer.latest().clone();
        let mut causes: Vec<Option<Cause>> = vec![None; waiting.len()];
        if let Some((broker, cause)) = closed_by {
            let mut seen = BTreeSet::new();
            for ((key, change), of_it) in waiting.iter().zip(&mut causes).rev() {
                if change.takes_out(broker) && seen.insert(*key) {
                    *of_it = Some(cause.clone());
                }
            }
        }
        for ((key, change), cause) in waiting.iter().zip(causes) {
            let cause = cause.or_else(|| self.returned(&image, change)).unwrap_or_else(|| {
                self.unexplained.note(&image, *key, change);
                change.alone(&image)
            });
            self.keep(*key, change, cause);
        }
    }

    /// In a large cluster, a leader for a partition without one is elected some time after its broker has returned.
    fn returned(&self, image: &Image, change: &Change) -> Option<Cause> {
        let leader = change.after.leader().filter(|_| change.before.leader().is_none())?;
        let has_just_returned = is_recent(self.broker_since(leader)?, change.at);
        (is_large(image) && has_just_returned).then_some(Cause::Returned(leader))
    }

    /// Gives the changes of earlier steps the cause that the record of their broker shows.
    fn explain_steps(&mut self, end: LogPosition, broker: NodeId, cause: &Cause) {
        for (key, at) in self.unexplained.take(broker, end) {
            let events =
                self.pasts.partitions.get_mut(&key).into_iter().flat_map(PartitionEvents::events);
            for event in events.filter(|it| it.at == at) {
                if let Cause::FellBehind(_) | Cause::Elected | Cause::Preferred = event.cause {
                    event.cause = cause.clone();
                }
            }
        }
    }

    fn keep(&mut self, key: Key, change: &Change, cause: Cause) {
        if !self.scope.includes(&change.after) {
            self.pasts.partitions.remove(&key);
            return;
        }
        let event = Event { at: change.at, cause, unclean: change.is_unclean(), asked_by: None };
        self.pasts.partitions.entry(key).or_default().take(change, &event);
    }

    fn note_broker(&mut self, at: LogPosition, id: NodeId, before: Option<Broker>) {
        let after = self.image_broker(id);
        let state = |it: &Broker| (it.fenced, it.in_controlled_shutdown);
        if before.as_ref().map(state) != after.as_ref().map(state) {
            self.pasts.brokers.insert(id, at);
        }
        if let Some((before, after)) = before.zip(after)
            && before.directories.iter().any(|it| !after.directories.contains(it))
        {
            self.pasts.directories.insert(id, at);
        }
    }
}

/// The broker event in this record, if it comes after the partition changes that it caused.
fn closing(record: &MetadataRecord) -> Option<(NodeId, Cause)> {
    let (id, cause): (NodeId, fn(NodeId) -> Cause) = match record {
        MetadataRecord::BrokerRegistrationChange(it) if it.fenced == 1 => {
            (NodeId(it.broker_id), Cause::Fenced)
        }
        MetadataRecord::BrokerRegistrationChange(it) if !it.log_dirs.is_empty() => {
            (NodeId(it.broker_id), Cause::DirectoryFailed)
        }
        MetadataRecord::UnregisterBroker(it) => (NodeId(it.broker_id), Cause::Unregistered),
        MetadataRecord::RegisterBroker(it) => (NodeId(it.broker_id), Cause::Restarted),
        _ => return None,
    };
    Some((id, cause(id)))
}

/// The broker event in this record, if it comes before the partition changes that it causes.
fn opening(record: &MetadataRecord) -> Option<Cause> {
    match record {
        MetadataRecord::BrokerRegistrationChange(it) if it.fenced == -1 => {
            Some(Cause::Returned(NodeId(it.broker_id)))
        }
        MetadataRecord::BrokerRegistrationChange(it) if it.in_controlled_shutdown == 1 => {
            Some(Cause::ShutDown(NodeId(it.broker_id)))
        }
        _ => None,
    }
}

fn broker_of(record: &MetadataRecord) -> Option<NodeId> {
    match record {
        MetadataRecord::RegisterBroker(it) => Some(NodeId(it.broker_id)),
        MetadataRecord::UnregisterBroker(it) => Some(NodeId(it.broker_id)),
        MetadataRecord::BrokerRegistrationChange(it) => Some(NodeId(it.broker_id)),
        _ => None,
    }
}

//! Repeats the decisions in the log of another controller: from the same image and the same cause, would Quorate have
//! written the same records?
//!
//! The log contains results, not requests. Some partition changes have a record as their cause: a broker was fenced,
//! unfenced, registered again or unregistered, started a controlled shutdown, or lost a log directory. For these, all
//! partition changes of the event are decided again and compared as a set, because Kafka takes partitions from hash
//! maps. For every other partition change, the possible requests are derived from the record (this ISR, these replicas,
//! that election). The change agrees if one of these requests leads to exactly this record.

mod requested;

use quorate_base::{NodeId, Now, Offset, Prng, Uuid};
use quorate_controller::decide::broker_changes;
use quorate_controller::partition_change::drop_removed_from_elr;
use quorate_controller::{ControllerConfig, Draft, Env, Heartbeats, RaftView, TokenSecrets};
use quorate_metadata::{Image, Partition, Replayer};
use quorate_protocol::MetadataRecord;
use quorate_protocol::records::{BrokerRegistrationChangeRecord, PartitionChangeRecord};
use requested::alone;
use std::collections::{BTreeMap, BTreeSet};

/// More differences than this are only counted.
const KEPT: usize = 20;
/// The maximum number of changes that wait for the record that caused them. Beyond it, each is checked alone.
const WAITING_MAX: usize = 200_000;
/// The maximum number of positions that are tried as the first change of an event.
const STARTS_TRIED: usize = 64;

/// A reassignment that replaces another one. Kafka keeps adding or removing replicas of the first one, even if the
/// second target says otherwise.
const AMENDED_AS_KAFKA: &str = "reassignment that amends another";

/// Kafka's index of ELRs can contain a partition twice (observed with 4.3.0). Then it writes the same change twice when
/// a broker returns after an unclean shutdown.
const WRITTEN_TWICE: &str = "the same change written twice";

/// Kafka keeps a removed replica in the ELR. Later changes of that partition are not compared until it has left.
const STRAY_ELR: &str = "removed replica in the ELR";

type Key = (Uuid, i32);
type Changes = BTreeMap<Key, PartitionChangeRecord>;
type Decision = fn(&mut Env<'_>, &mut Draft, NodeId);

/// A decision that Quorate would have made differently.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DecisionMismatch {
    /// The offset of the record, or of the event that caused it.
    pub offset: Offset,
    /// A description of the decision.
    pub what: String,
    /// Records that Quorate would have written, and that are not in the log in this form.
    pub ours: Vec<String>,
    /// Records in the log that Quorate would not have written in this form.
    pub theirs: Vec<String>,
}

/// The results of all repeated decisions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DecisionReport {
    /// Partition changes with the same result, by cause.
    pub agreed: BTreeMap<&'static str, u64>,
    /// Changes that Quorate makes differently on purpose, by reason (`docs/differences.md`).
    pub known_differences: BTreeMap<&'static str, u64>,
    /// The number of decisions that differ without such a reason.
    pub otherwise_count: u64,
    /// The first of these decisions.
    pub otherwise: Vec<DecisionMismatch>,
}

/// Repeats decisions while the log is replayed.
pub struct DecisionChecker {
    config: ControllerConfig,
    /// Partition changes whose cause has not been found yet.
    waiting: Vec<Waiting>,
    /// The changes that are still expected after a record that causes them.
    following: Option<Following>,
    result: DecisionReport,
}

/// A partition change, with the image before it.
struct Waiting {
    offset: Offset,
    change: PartitionChangeRecord,
    before: Image,
    /// Whether it is the first record of its batch.
    begins_batch: bool,
}

struct Following {
    offset: Offset,
    cause: &'static str,
    what: String,
    expected: Changes,
    wrong: (Vec<String>, Vec<String>),
}

impl DecisionChecker {
    /// `config` contains the static settings. `min.insync.replicas` and `unclean.leader.election.enable` influence the
    /// decisions if there is no dynamic value.
    pub fn new(config: ControllerConfig) -> DecisionChecker {
        DecisionChecker {
            config,
            waiting: Vec::new(),
            following: None,
            result: DecisionReport::default(),
        }
    }

    /// Checks the next batch of the log. `before` is the image before it.
    pub fn batch(&mut self, before: &Image, records: &[(Offset, MetadataRecord)]) {
        let mut replayer = Replayer::new(before.clone());
        let is_skipped =
            |it: &_| matches!(it, MetadataRecord::PartitionChange(it) if has_stray_elr(before, it));
        let first = records.iter().find(|(_, it)| !is_skipped(it));
        for (offset, record) in records {
            let begins_batch = first.is_some_and(|(first, _)| first == offset);
            self.record(replayer.latest(), *offset, begins_batch, record);
            // The real replay reports records that cannot be applied.
            if replayer.apply(record).is_err() {
                // This also happens for the end of a transaction that started in an earlier batch.
                continue;
            }
        }
        if self.waiting.len() > WAITING_MAX {
            self.settle();
        }
    }

    /// The results so far. Changes without a known cause are checked alone.
    pub fn result(&mut self) -> &DecisionReport {
        self.settle();
        &self.result
    }

    fn record(
        &mut self,
        image: &Image,
        offset: Offset,
        begins_batch: bool,
        record: &MetadataRecord,
    ) {
        if let MetadataRecord::PartitionChange(change) = record {
            let mut change = change.clone();
            let is_skipped = has_stray_elr(image, &change);
            let partition = image.topics.partition(change.topic_id, change.partition_id);
            if is_skipped || partition.is_some_and(|it| drop_removed_from_elr(it, &mut change)) {
                *self.result.known_differences.entry(STRAY_ELR).or_default() += 1;
            }
            if !is_skipped && !self.followed(&change) {
                let before = image.clone();
                self.waiting.push(Waiting { offset, change, before, begins_batch });
            }
            return;
        }
        self.end_following();
        match record {
            MetadataRecord::BrokerRegistrationChange(it) => self.broker_changed(image, offset, it),
            MetadataRecord::UnregisterBroker(it) => {
                let decide: &[Decision] = &[broker_changes::on_broker_unregistered];
                let what = format!("broker {} unregistered", it.broker_id);
                self.closed(
                    image,
                    offset,
                    "broker unregistered",
                    what,
                    NodeId(it.broker_id),
                    decide,
                );
            }
            MetadataRecord::RegisterBroker(it) => {
                self.broker_registered(image, offset, NodeId(it.broker_id), it.incarnation_id)
            }
            _ => {}
        }
        self.settle_alone();
    }

    fn broker_registered(&mut self, image: &Image, offset: Offset, id: NodeId, incarnation: Uuid) {
        let decisions: &[Decision] = match image.cluster.broker(id) {
            Some(known) if known.incarnation_id == incarnation => return,
            // The log does not show whether the shutdown was clean, so try both.
            Some(_) => &[broker_changes::on_clean_restart, broker_changes::on_unclean_shutdown],
            None if self.waiting.is_empty() => return,
            // A broker that was unregistered may still be in an ISR or ELR.
            None => &[broker_changes::on_unclean_shutdown],
        };
        let what = format!("broker {id} registered again");
        self.closed_by(image, offset, "broker registered", what, id, &|this, image| {
            decisions.iter().map(|it| this.decide_with(image, id, it)).collect()
        });
    }

    fn broker_changed(
        &mut self,
        image: &Image,
        offset: Offset,
        it: &BrokerRegistrationChangeRecord,
    ) {
        let id = it.broker_id;
        let Some(broker) = image.cluster.broker(NodeId(id)) else { return };
        match (it.fenced, it.in_controlled_shutdown) {
            (1, _) => {
                let decide: &[Decision] = &[broker_changes::on_broker_fenced];
                let what = format!("broker {id} fenced");
                self.closed(image, offset, "broker fenced", what, NodeId(id), decide);
            }
            (-1, _) => {
                let expected = self.decide(image, NodeId(id), broker_changes::on_broker_unfenced);
                self.announce(offset, "broker unfenced", format!("broker {id} unfenced"), expected);
            }
            (_, 1) => {
                let expected =
                    self.decide(image, NodeId(id), broker_changes::on_controlled_shutdown);
                let what = format!("controlled shutdown of broker {id}");
                self.announce(offset, "controlled shutdown", what, expected);
            }
            _ if !it.log_dirs.is_empty() => {
                let lost: Vec<Uuid> = broker
                    .directories
                    .iter()
                    .copied()
                    .filter(|known| !it.log_dirs.contains(known))
                    .collect();
                let what = format!("broker {id} without directories {lost:?}");
                self.closed_by(
                    image,
                    offset,
                    "directory offline",
                    what,
                    NodeId(id),
                    &|this, image| {
                        vec![this.decide_with(image, NodeId(id), |env, draft, id| {
                            broker_changes::on_directories_offline(env, draft, id, &lost);
                        })]
                    },
                );
            }
            _ => {}
        }
    }

    /// There are no changes if the broker is not registered.
    fn decide(&self, image: &Image, broker: NodeId, decision: Decision) -> Changes {
        if image.cluster.broker(broker).is_none() {
            return Changes::new();
        }
        self.decide_with(image, broker, decision)
    }

    /// The partition changes that a decision leads to.
    fn decide_with(
        &self,
        image: &Image,
        broker: NodeId,
        decision: impl FnOnce(&mut Env<'_>, &mut Draft, NodeId),
    ) -> Changes {
        let mut draft = Draft::new(image.clone(), 0);
        let mut env = Env {
            now: Now::default(),
            config: &self.config,
            prng: &mut Prng::new(1),
            heartbeats: &mut Heartbeats::new(self.config.settings.broker_session_timeout),
            token_secrets: &mut TokenSecrets::default(),
            permissions: Default::default(),
            raft: RaftView::default(),
        };
        decision(&mut env, &mut draft, broker);
        let changes = draft.records().iter().filter_map(|(record, _)| match record {
            MetadataRecord::PartitionChange(it) => Some((key(it), it.clone())),
            _ => None,
        });
        changes.filter(|(_, it)| !has_stray_elr(image, it)).collect()
    }

    /// Checks an event whose partition changes come before its own record.
    fn closed(
        &mut self,
        image: &Image,
        offset: Offset,
        cause: &'static str,
        what: String,
        broker: NodeId,
        decisions: &[Decision],
    ) {
        self.closed_by(image, offset, cause, what, broker, &|this, image| {
            decisions.iter().map(|it| this.decide(image, broker, *it)).collect()
        });
    }

    fn closed_by(
        &mut self,
        image: &Image,
        offset: Offset,
        cause: &'static str,
        what: String,
        broker: NodeId,
        decide: &dyn Fn(&DecisionChecker, &Image) -> Vec<Changes>,
    ) {
        let mut nearest: Option<(usize, Changes)> = None;
        for from in self.starts(broker) {
            let before = self.waiting.get(from).map_or(image, |it| &it.before);
            for expected in decide(self, before) {
                let here: Changes = self.waiting[from..]
                    .iter()
                    .map(|it| (key(&it.change), it.change.clone()))
                    .collect();
                if expected == here {
                    self.agree(cause, here.len());
                    let repeated = self.waiting.len() - from - here.len();
                    if repeated > 0 {
                        *self.result.known_differences.entry(WRITTEN_TWICE).or_default() +=
                            repeated as u64;
                    }
                    self.waiting.truncate(from);
                    return;
                }
                let closer = |best: &(usize, Changes)| {
                    differing(&best.1, &self.waiting[best.0..])
                        > differing(&expected, &self.waiting[from..])
                };
                if nearest.as_ref().is_none_or(closer) {
                    nearest = Some((from, expected));
                }
            }
        }
        let Some((from, mut expected)) = nearest else { return };
        let taken = self.waiting.split_off(from);
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for Waiting { change, before, .. } in taken {
            let here = expected.remove(&key(&change));
            if here.as_ref() == Some(&change) {
                self.agree(cause, 1);
                continue;
            }
            ours.extend(here.map(|it| shown(&before, &it)));
            theirs.push(shown(&before, &change));
        }
        ours.extend(expected.values().map(|it| shown(image, it)));
        self.differ(DecisionMismatch { offset, what, ours, theirs });
    }

    /// The positions where the changes of a broker's event can start, the most likely ones first. The log does not
    /// contain that position. It is the first image from which Quorate's decision matches all following changes;
    /// earlier changes belong to other events. An event's changes are in one batch unless there are very many, but a
    /// batch can contain the changes of several events.
    fn starts(&self, broker: NodeId) -> Vec<usize> {
        let end = self.waiting.len();
        let mut start = end;
        let mut seen: BTreeMap<Key, &PartitionChangeRecord> = BTreeMap::new();
        for it in self.waiting.iter().rev() {
            let (topic, index) = key(&it.change);
            let partition = it.before.topics.partition(topic, index);
            let has = |it: &Partition| {
                [it.replicas(), it.isr(), it.elr()].iter().any(|list| list.contains(&broker))
            };
            let same = seen.entry((topic, index)).or_insert(&it.change);
            if **same != it.change || !partition.is_some_and(has) {
                break;
            }
            start -= 1;
        }
        let begins = (start..end).rev().filter(|at| self.waiting[*at].begins_batch);
        let mut starts: Vec<usize> = begins.chain(start..end).collect();
        let mut tried = BTreeSet::new();
        starts.retain(|at| tried.insert(*at));
        starts.truncate(STARTS_TRIED);
        // Try an event without changes last, in case nothing else matches.
        starts.push(end);
        starts
    }

    /// Starts to check an event whose partition changes come after its own record.
    fn announce(&mut self, offset: Offset, cause: &'static str, what: String, expected: Changes) {
        self.settle_alone();
        let wrong = (Vec::new(), Vec::new());
        self.following = Some(Following { offset, cause, what, expected, wrong });
    }

    /// Whether this change belongs to the event before it.
    fn followed(&mut self, change: &PartitionChangeRecord) -> bool {
        let Some(following) = &mut self.following else { return false };
        let Some(expected) = following.expected.remove(&key(change)) else {
            self.end_following();
            return false;
        };
        if expected == *change {
            let cause = following.cause;
            self.agree(cause, 1);
        } else {
            following.wrong.0.push(format!("{expected:?}"));
            following.wrong.1.push(format!("{change:?}"));
        }
        true
    }

    fn end_following(&mut self) {
        let Some(Following { offset, what, expected, wrong, .. }) = self.following.take() else {
            return;
        };
        let (mut ours, theirs) = wrong;
        ours.extend(expected.values().map(|it| format!("{it:?}")));
        if !ours.is_empty() || !theirs.is_empty() {
            self.differ(DecisionMismatch { offset, what, ours, theirs });
        }
    }

    fn settle(&mut self) {
        self.end_following();
        self.settle_alone();
    }

    /// Checks each change without a known cause alone.
    fn settle_alone(&mut self) {
        for Waiting { offset, change, before: image, .. } in std::mem::take(&mut self.waiting) {
            match alone(&self.config, &image, &change) {
                Ok(cause) if cause == AMENDED_AS_KAFKA => {
                    *self.result.known_differences.entry(cause).or_default() += 1;
                }
                Ok(cause) => self.agree(cause, 1),
                Err(ours) => self.differ(DecisionMismatch {
                    offset,
                    what: "a partition change without a recorded cause".to_owned(),
                    ours: ours.iter().map(|it| shown(&image, it)).collect(),
                    theirs: vec![shown(&image, &change)],
                }),
            }
        }
    }

    fn agree(&mut self, cause: &'static str, count: usize) {
        if count > 0 {
            *self.result.agreed.entry(cause).or_default() += count as u64;
        }
    }

    fn differ(&mut self, otherwise: DecisionMismatch) {
        self.result.otherwise_count += 1;
        if self.result.otherwise.len() < KEPT {
            self.result.otherwise.push(otherwise);
        }
    }
}

fn differing(expected: &Changes, waiting: &[Waiting]) -> usize {
    let agrees = |it: &&Waiting| expected.get(&key(&it.change)) == Some(&it.change);
    let same = waiting.iter().filter(agrees).count();
    expected.len() + waiting.len() - 2 * same
}

fn has_stray_elr(image: &Image, change: &PartitionChangeRecord) -> bool {
    image
        .topics
        .partition(change.topic_id, change.partition_id)
        .is_some_and(Partition::has_stray_elr)
}

fn key(change: &PartitionChangeRecord) -> Key {
    (change.topic_id, change.partition_id)
}

fn shown(image: &Image, change: &PartitionChangeRecord) -> String {
    let name = image.topics.by_id(change.topic_id).map(|it| it.name.to_string());
    format!("{}-{}: {change:?}", name.unwrap_or_default(), change.partition_id)
}

//! A model of a broker in ZooKeeper mode.

use quorate_base::{NodeId, Uuid};
use quorate_metadata::{Image, Partition, Str};
use quorate_protocol::ErrorCode;
use quorate_zk_migration::{BrokerRequest, Instruction};
use std::collections::{BTreeMap, BTreeSet};

/// Partitions by topic name and index.
pub type Partitions = BTreeMap<(Str, i32), (Uuid, Partition)>;

#[derive(Default)]
pub struct Broker {
    pub epoch: i64,
    pub controller_epoch: i32,
    /// The logs on its disk, with the last state that it has got.
    pub logs: Partitions,
    /// What it tells clients.
    pub metadata: Partitions,
    pub live: BTreeSet<NodeId>,
    /// The logs that it has deleted or set aside, since the world has last looked.
    pub lost: Vec<(Uuid, i32)>,
    pub strays: usize,
    /// The replicas that any request has called new.
    pub called_new: BTreeSet<(Uuid, i32)>,
    pub has_log_without_id: bool,
    /// How many more requests that create a log will fail, because its session with ZooKeeper has expired.
    pub failing_creations: u32,
    /// The empty logs that have no state yet, with the ids of their topics.
    pub created: BTreeMap<(Str, i32), Uuid>,
    /// It has noted a leader epoch, but has not started to fetch.
    pub is_stalled: bool,
    /// It has restarted, and has applied no LeaderAndIsr yet.
    pub is_starting: bool,
    /// Each response has a storage error.
    pub has_failed_disk: bool,
}

pub fn partitions(image: &Image) -> Partitions {
    let of_topic = |topic: &quorate_metadata::Topic| {
        let all = image.topics.partitions(topic.id);
        all.map(|(index, it)| ((topic.name.clone(), index), (topic.id, it.clone())))
            .collect::<Vec<_>>()
    };
    image.topics.iter_by_id().flat_map(of_topic).collect()
}

pub fn live(image: &Image) -> BTreeSet<NodeId> {
    image.cluster.brokers().filter(|it| !it.fenced).map(|it| it.id).collect()
}

impl Broker {
    pub fn handle(&mut self, me: NodeId, request: &BrokerRequest) -> ErrorCode {
        if request.broker_epoch < self.epoch {
            return ErrorCode::StaleBrokerEpoch;
        }
        if request.controller_epoch < self.controller_epoch {
            return ErrorCode::StaleControllerEpoch;
        }
        self.controller_epoch = request.controller_epoch;
        self.called_new.extend(&request.new_replicas);
        let named = |keys: &[(Uuid, i32)]| {
            assert!(keys.is_sorted());
            let mut all = partitions(&request.image);
            all.retain(|(_, index), (id, _)| keys.contains(&(*id, *index)));
            assert_eq!(all.len(), keys.len());
            all
        };
        match &request.instruction {
            Instruction::Replicas { is_full: true, .. } if self.has_log_without_id => {
                return ErrorCode::UnknownServerError;
            }
            Instruction::CreateLogs(partitions) => {
                let named = named(partitions);
                let is_other = |(key, (id, _)): (&(Str, i32), &(Uuid, Partition))| {
                    self.logs.get(key).is_some_and(|(had, _)| had != id)
                };
                if named.iter().any(is_other) || self.fails_to_create(&named) {
                    return ErrorCode::UnknownServerError;
                }
                self.write_watermarks(me, request, &named);
                self.created.extend(named.into_iter().map(|(key, (id, _))| (key, id)));
                return ErrorCode::None;
            }
            Instruction::Replicas { partitions, is_full } => {
                let named = named(partitions);
                if self.fails_to_create(&named) {
                    // It handles the partitions that it leads first.
                    let lacks_led =
                        named.iter().any(|it| !self.has_log(it) && it.1.1.leader() == Some(me));
                    self.is_stalled |= !lacks_led;
                    return ErrorCode::UnknownServerError;
                }
                self.write_watermarks(me, request, &named);
                self.replicate(named, *is_full);
                return ErrorCode::None;
            }
            Instruction::Delete(replicas) => {
                for it in replicas {
                    let key = (it.topic.clone(), it.index);
                    let Some((id, state)) = self.logs.get(&key) else { continue };
                    if it.leader_epoch < 0 || it.leader_epoch >= state.leader_epoch() {
                        self.lost.push((*id, it.index));
                        self.logs.remove(&key);
                    }
                }
                return ErrorCode::None;
            }
            Instruction::Metadata(keys) => self.metadata.extend(named(keys)),
            Instruction::AllMetadata => self.metadata = partitions(&request.image),
            Instruction::Forget(topics) => {
                self.metadata.retain(|(name, _), _| topics.iter().all(|it| it.name != *name))
            }
        }
        self.live = live(&request.image);
        ErrorCode::None
    }

    /// After its first LeaderAndIsr it replaces the file of high watermarks, with only the partitions of that request.
    fn write_watermarks(&mut self, me: NodeId, request: &BrokerRequest, named: &Partitions) {
        if std::mem::take(&mut self.is_starting) {
            let old = self
                .logs
                .iter()
                .find(|(key, (id, _))| request.new_replicas.contains(&(*id, key.1)));
            assert_eq!(old, None, "with a failed disk, broker {me} would create this log again");
            let forgotten = self.logs.iter().find(|(key, (id, _))| {
                let state = request.image.topics.partition(*id, key.1);
                state.is_some_and(|it| it.is_on(me)) && !named.contains_key(*key)
            });
            assert_eq!(forgotten.map(|(key, _)| key), None, "broker {me} loses a high watermark");
        }
    }

    fn has_log(&self, (key, (id, _)): (&(Str, i32), &(Uuid, Partition))) -> bool {
        self.created.get(key) == Some(id) || self.logs.contains_key(key)
    }

    fn fails_to_create(&mut self, named: &Partitions) -> bool {
        let fails = self.failing_creations > 0 && !named.iter().all(|it| self.has_log(it));
        self.failing_creations -= u32::from(fails);
        fails
    }

    fn replicate(&mut self, named: Partitions, is_full: bool) {
        let is_stray = |key: &(Str, i32), (id, _): &mut (Uuid, Partition)| {
            is_full && named.get(key).is_none_or(|(wanted, _)| wanted != id)
        };
        for ((_, index), (id, _)) in self.logs.extract_if(.., is_stray) {
            self.lost.push((id, index));
            self.strays += 1;
        }
        for (key, (id, state)) in named {
            assert!(state.leader().is_none_or(|it| self.live.contains(&it)), "an unknown leader");
            if let Some((had, before)) = self.logs.get(&key) {
                assert_eq!(*had, id, "{key:?} is still the log of a deleted topic");
                assert!(before.partition_epoch() <= state.partition_epoch(), "{key:?} goes back");
            }
            self.logs.insert(key, (id, state));
        }
    }
}

//! The records of the internal topic. It is compacted: the last record of each key counts, and a record without a value deletes
//! its key.
//!
//! Values are JSON objects with a `version`. Fields that this version does not know are kept when it writes the record again.

use crate::cluster::{ConfigKey, TopicPartition};
use crate::request::{Call, MoveLimits};
use crate::task::{Phase, Report, TaskId};
use quorate_balancer::detect::Kind;
use quorate_base::{Epoch, NodeId, Offset};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// The version that this code writes. It reads later versions too: they may only add fields.
pub const VERSION: u32 = 1;

/// Fields of a later version.
pub type OtherFields = Map<String, Value>;

/// A record as it is in the topic, or as it is to be written.
#[derive(Clone, PartialEq, Hash, Debug)]
pub enum Record {
    /// Any process writes it before it returns a plan. Its moves are written before it.
    Proposal(TaskId, Arc<Proposal>),
    /// A part of a proposal's moves, so that no record becomes too large. Parts are counted from 0.
    Moves(TaskId, u32, Arc<MovesPart>),
    /// Any process writes it when a client wants an execution.
    Approval(TaskId, Arc<Approval>),
    /// Any process writes it when a client wants to stop this operation.
    Stop(TaskId, Stop),
    /// Any process writes it when an administrator changes the limits of this operation.
    Limits(TaskId, NewLimits),
    /// The owner writes it, in a transaction.
    Operation(TaskId, Arc<Operation>),
    /// The owner writes it, in a transaction.
    Owner(Arc<Owner>),
    /// Any process writes it when it sees a new broker, so that a broker that is gone can be distinguished from one that never
    /// existed.
    Broker(NodeId, Broker),
    /// Any process writes it when an operator sends a higher epoch than the topic has. The epoch is part of the key, so
    /// compaction cannot replace it with a lower one that was written later.
    Fence(u64),
    /// Any process writes it when an administrator disables self-healing for this kind of problem.
    NoHealing(Kind),
    /// Deletes the record of a key.
    Deleted(Key),
    /// A record that cannot be read. It is reported and has no effect.
    Damaged {
        /// The key, shortened, with unprintable characters escaped.
        key: String,
        /// What is wrong.
        why: String,
    },
}

/// The key of a record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Key {
    /// `proposal/ID`
    Proposal(TaskId),
    /// `moves/ID/PART`
    Moves(TaskId, u32),
    /// `approval/ID`
    Approval(TaskId),
    /// `stop/ID`
    Stop(TaskId),
    /// `limits/ID`
    Limits(TaskId),
    /// `operation/ID`
    Operation(TaskId),
    /// `owner`
    Owner,
    /// `broker/ID`
    Broker(NodeId),
    /// `fence/EPOCH`
    Fence(u64),
    /// `no-healing/KIND`
    NoHealing(Kind),
}

/// A plan that a client has seen, or that was made for a client who wanted it executed at once.
#[derive(Clone, PartialEq, Hash, Debug, Serialize, Deserialize)]
pub struct Proposal {
    /// See [`VERSION`].
    pub version: u32,
    /// What was requested.
    pub call: Call,
    /// The topic's end offset when the request was read. A proposal has no effect if a newer one with the same parameters was
    /// written between this offset and its own.
    pub read_end: Offset,
    /// Number of [`Record::Moves`] that belong to it.
    pub parts: u32,
    /// A digest of its moves. `None`: an earlier version wrote the record.
    #[serde(default)]
    pub digest: Option<u64>,
    /// Partitions that were not as the request wants them, and that the plan leaves as they are.
    #[serde(default)]
    pub left_out: u64,
    /// [`crate::Settings::excluded_topics`] when the plan was made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub excluded: Option<String>,
    /// The response.
    pub report: Report,
    /// Fields of later versions.
    #[serde(flatten)]
    pub other: OtherFields,
}

/// A part of the moves of a proposal.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct MovesPart {
    /// See [`VERSION`].
    pub version: u32,
    /// The moves, in the order in which they are to begin.
    pub moves: Vec<PartitionMove>,
    /// When it was written, in milliseconds since the Unix epoch.
    #[serde(default)]
    pub written_ms: i64,
    /// Fields of later versions.
    #[serde(flatten)]
    pub other: OtherFields,
}

/// What a plan changes for one partition.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct PartitionMove {
    /// The partition.
    pub partition: TopicPartition,
    /// The id of its topic, if the move is only right for the data that this topic had.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic_id: Option<String>,
    /// Its replicas when the plan was made.
    pub from: Vec<NodeId>,
    /// Its leader at that time.
    #[serde(default)]
    pub leader: Option<NodeId>,
    /// The intermediate replica lists, in order. The next one begins when
    /// the first replica leads and those that stay are in sync.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub via: Vec<Vec<NodeId>>,
    /// All replicas that it has afterwards, the preferred leader first.
    pub to: Vec<NodeId>,
    /// The log directories for replicas that change their directory. Replicas that are not named may be anywhere.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub directories: BTreeMap<NodeId, String>,
    /// New brokers that have room for it only when all earlier moves away from them are done.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub needs_room: Vec<NodeId>,
    /// Whether the first replica must lead afterwards.
    pub elects_leader: bool,
    /// Bytes that are copied between brokers or directories.
    pub bytes: u64,
}

impl PartitionMove {
    /// The replicas that it must have after it has had this many lists of `via`.
    pub(crate) fn target(&self, reached: usize) -> &[NodeId] {
        self.via.get(reached).unwrap_or(&self.to)
    }

    /// Whether this move replaces wrong copies, and keeps the one of this broker in all steps.
    pub(crate) fn is_good_copy(&self, broker: NodeId) -> bool {
        !self.via.is_empty() && self.via.iter().chain([&self.to]).all(|it| it.contains(&broker))
    }

    /// The size of one replica.
    pub(crate) fn replica_bytes(&self) -> u64 {
        self.bytes / (self.receivers().len() + self.directories.len()).max(1) as u64
    }

    /// Brokers that get a copy, at some time.
    pub fn receivers(&self) -> Vec<NodeId> {
        let mut receivers = Vec::new();
        let mut before = &self.from;
        for next in self.via.iter().chain([&self.to]) {
            let new = next.iter().filter(|it| !before.contains(it));
            receivers.extend(new.copied());
            before = next;
        }
        receivers
    }
}

/// A client's request to execute a proposal. If the plan was made for this request only, both have the same id.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Approval {
    /// See [`VERSION`].
    pub version: u32,
    /// The plan to execute.
    pub proposal: TaskId,
    /// The request.
    pub call: Call,
    /// Fields of later versions.
    #[serde(flatten)]
    pub other: OtherFields,
}

/// A client's request to stop an operation.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Stop {
    /// See [`VERSION`].
    pub version: u32,
    /// Fields of later versions.
    #[serde(flatten)]
    pub other: OtherFields,
}

/// Limits that replace those of an operation.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct NewLimits {
    /// See [`VERSION`].
    pub version: u32,
    /// `None` for those that stay as they are.
    pub limits: MoveLimits,
    /// Fields of later versions.
    #[serde(flatten)]
    pub other: OtherFields,
}

/// A broker that is or was in the cluster.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Broker {
    /// See [`VERSION`].
    pub version: u32,
    /// Fields of later versions.
    #[serde(flatten)]
    pub other: OtherFields,
}

/// What became of an approval. Its id is that of the approval.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Operation {
    /// See [`VERSION`].
    pub version: u32,
    /// The producer epoch of the owner that wrote this record. The driver sets it. A later owner has a higher one.
    #[serde(default)]
    pub epoch: i16,
    /// The plan that it executes.
    pub proposal: TaskId,
    /// The [`Proposal::digest`] of that plan when the operation began. The operation executes only moves with this digest.
    #[serde(default)]
    pub digest: Option<u64>,
    /// How far it is.
    pub phase: OperationPhase,
    /// What it moves at this moment.
    pub activity: Phase,
    /// Why it stopped or failed, or what it waits for. Empty: nothing to say.
    pub reason: String,
    /// Brokers that were registered when it began.
    pub brokers: BTreeSet<NodeId>,
    /// Partitions with another target than in the plan: a target broker died or the partition changed meanwhile.
    pub changed: Vec<ChangedTarget>,
    /// When it began, in milliseconds since the Unix epoch.
    pub started_ms: i64,
    /// When it ended; 0 while it runs.
    pub finished_ms: i64,
    /// Partitions that reached their target. It never decreases.
    pub partitions_done: u64,
    /// Their bytes. It never decreases.
    pub bytes_done: u64,
    /// When `partitions_done` last rose, in milliseconds since the Unix epoch.
    #[serde(default)]
    pub progress_ms: i64,
    /// Partitions whose move was cancelled, because a client stopped the operation.
    #[serde(default)]
    pub partitions_cancelled: u64,
    /// What was left to copy at the last check. Only set while the operation completes no partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall: Option<Stall>,
    /// Fields of later versions.
    #[serde(flatten)]
    pub other: OtherFields,
}

/// What an operation without progress has measured. The next measurement shows whether its copies advance.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Stall {
    /// When it was measured, in milliseconds since the Unix epoch.
    pub measured_ms: i64,
    /// A digest of the copies that were in progress.
    pub copies: u64,
    /// The bytes that these copies lacked. `None`: some brokers did not list their replicas.
    pub bytes_to_copy: Option<u64>,
}

/// A target that differs from the approved plan.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct ChangedTarget {
    /// The partition.
    pub partition: TopicPartition,
    /// Its new target. `None`: the operation leaves it alone.
    pub to: Option<Vec<NodeId>>,
    /// How many lists of [`PartitionMove::via`] it has reached.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub reached: usize,
    /// Why.
    pub reason: String,
    /// Whether the operation has given it up, although it should move. The operation then fails at its end.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_failed: bool,
    /// The partition's leader epoch when a spare broker began to get a copy, until that is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy_epoch: Option<Epoch>,
}

fn is_zero(number: &usize) -> bool {
    *number == 0
}

/// How far an operation is. All but the first two are final.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum OperationPhase {
    /// It moves partitions.
    Running,
    /// A client stopped it. Its moves are being cancelled.
    Stopping,
    /// The cluster is in the planned state.
    Completed,
    /// A client stopped it, and none of its moves is in progress.
    Stopped,
    /// It ended without success.
    Failed,
    /// It never began: its approval came too late, or while another operation ran.
    Refused,
}

impl OperationPhase {
    /// Whether it will never change again.
    pub fn is_final(self) -> bool {
        !matches!(self, OperationPhase::Running | OperationPhase::Stopping)
    }
}

/// What the owner remembers for its successor.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Owner {
    /// See [`VERSION`].
    pub version: u32,
    /// The requests that it sends next, unless it sees that they are out of date.
    pub next: Vec<KafkaRequest>,
    /// Reassignments that it requested and that may be in progress or arrive late. Only these are its own.
    pub requested: BTreeSet<RequestedMove>,
    /// Configuration entries that it set, with their values.
    pub configs: ConfigEntries,
    /// Other administrators' lists of throttled replicas, as they were before it added its own.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub extended: ConfigEntries,
    /// Dead brokers with entries in `configs`. They cause no work until they return.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub absent: BTreeSet<NodeId>,
    /// Brokers whose cordon in `configs` stays. Each has the id of its metadata directory, once that is known.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub cordoned: BTreeMap<NodeId, Option<String>>,
    /// It ended in an orderly way: another process may take over at once.
    pub has_resigned: bool,
    /// Fields of later versions.
    #[serde(flatten)]
    pub other: OtherFields,
}

impl Owner {
    /// Whether this entry is a cordon that stays.
    pub(crate) fn keeps(&self, key: &ConfigKey) -> bool {
        key.is_cordon() && matches!(key, ConfigKey::Broker(id, _) if self.cordoned.contains_key(id))
    }

    /// Whether it has entries to remove, other than those of absent brokers.
    pub(crate) fn has_removable_configs(&self) -> bool {
        let waits =
            |key: &ConfigKey| matches!(key, ConfigKey::Broker(id, _) if self.absent.contains(id));
        !self.configs.iter().all(|(key, _)| waits(key) || self.keeps(key))
    }

    /// The value that this entry gets back. `None`: it is removed.
    pub(crate) fn list_before(&self, key: &ConfigKey) -> Option<&String> {
        let (found, list) = self.extended.range((key.clone(), String::new())..).next()?;
        (found == key).then_some(list)
    }
}

/// Configuration entries with their values.
pub type ConfigEntries = BTreeSet<(ConfigKey, String)>;

/// A reassignment that the balancer requested.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct RequestedMove {
    /// The partition.
    pub partition: TopicPartition,
    /// The complete target.
    pub to: Vec<NodeId>,
}

/// A request to Kafka that changes something. Each can be repeated without harm.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum KafkaRequest {
    /// AlterPartitionReassignments with exactly these replicas. It replaces any reassignment of the partition.
    Move(RequestedMove),
    /// AlterPartitionReassignments without replicas: cancels the reassignment in progress.
    CancelMove(TopicPartition),
    /// AlterReplicaLogDirs, to the broker that holds the replica.
    MoveDirectory(TopicPartition, NodeId, String),
    /// ElectLeaders, type "preferred".
    ElectPreferredLeader(TopicPartition),
    /// IncrementalAlterConfigs, operation SET.
    SetConfig(ConfigKey, String),
    /// IncrementalAlterConfigs, operation DELETE.
    RemoveConfig(ConfigKey),
}

impl KafkaRequest {
    /// The configuration entry that it changes.
    pub(crate) fn config_entry(&self) -> Option<&ConfigKey> {
        match self {
            KafkaRequest::SetConfig(key, _) | KafkaRequest::RemoveConfig(key) => Some(key),
            _ => None,
        }
    }
}

impl Record {
    /// Its key. `None`: the record is damaged.
    pub fn key(&self) -> Option<Key> {
        Some(match self {
            Record::Proposal(id, _) => Key::Proposal(*id),
            Record::Moves(id, part, _) => Key::Moves(*id, *part),
            Record::Approval(id, _) => Key::Approval(*id),
            Record::Stop(id, _) => Key::Stop(*id),
            Record::Limits(id, _) => Key::Limits(*id),
            Record::Operation(id, _) => Key::Operation(*id),
            Record::Owner(_) => Key::Owner,
            Record::Broker(id, _) => Key::Broker(*id),
            Record::Fence(epoch) => Key::Fence(*epoch),
            Record::NoHealing(kind) => Key::NoHealing(*kind),
            Record::Deleted(key) => *key,
            Record::Damaged { .. } => return None,
        })
    }

    /// The key and value to write. Without a value it deletes the key. `None`: a damaged record cannot be written.
    pub fn encode(&self) -> Option<(String, Option<String>)> {
        let value = match self {
            Record::Proposal(_, value) => serde_json::to_string(&**value),
            Record::Moves(_, _, value) => serde_json::to_string(&**value),
            Record::Approval(_, value) => serde_json::to_string(&**value),
            Record::Stop(_, value) => serde_json::to_string(value),
            Record::Limits(_, value) => serde_json::to_string(value),
            Record::Operation(_, value) => serde_json::to_string(&**value),
            Record::Owner(value) => serde_json::to_string(&**value),
            Record::Broker(_, value) => serde_json::to_string(value),
            Record::Fence(_) | Record::NoHealing(_) => Ok(format!("{{\"version\":{VERSION}}}")),
            Record::Deleted(key) => return Some((key.to_string(), None)),
            Record::Damaged { .. } => return None,
        };
        Some((self.key()?.to_string(), Some(value.ok()?)))
    }

    /// Reads a record of the topic. Never fails: a record that makes no sense becomes [`Record::Damaged`].
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Record {
        let damaged = |why: String| Record::Damaged {
            key: key.escape_ascii().to_string().chars().take(80).collect(),
            why: why.chars().take(200).collect(),
        };
        let text = std::str::from_utf8(key).unwrap_or_default();
        let Ok(key) = Key::from_str(text) else {
            return damaged("its key is unknown".to_owned());
        };
        let Some(value) = value else { return Record::Deleted(key) };
        let record = match key {
            Key::Proposal(id) => {
                serde_json::from_slice(value).map(|it| Record::Proposal(id, Arc::new(it)))
            }
            Key::Moves(id, part) => {
                serde_json::from_slice(value).map(|it| Record::Moves(id, part, Arc::new(it)))
            }
            Key::Approval(id) => {
                serde_json::from_slice(value).map(|it| Record::Approval(id, Arc::new(it)))
            }
            Key::Stop(id) => serde_json::from_slice(value).map(|it| Record::Stop(id, it)),
            Key::Limits(id) => serde_json::from_slice(value).map(|it| Record::Limits(id, it)),
            Key::Operation(id) => {
                serde_json::from_slice(value).map(|it| Record::Operation(id, Arc::new(it)))
            }
            Key::Owner => serde_json::from_slice(value).map(|mut owner: Owner| {
                // Other clients may be able to write to the topic.
                owner.configs.retain(|(key, _)| key.may_be_changed());
                owner.next.retain(|request| match request {
                    KafkaRequest::SetConfig(key, _) | KafkaRequest::RemoveConfig(key) => {
                        key.may_be_changed()
                    }
                    _ => true,
                });
                Record::Owner(Arc::new(owner))
            }),
            Key::Broker(id) => serde_json::from_slice(value).map(|it| Record::Broker(id, it)),
            Key::Fence(epoch) => Ok(Record::Fence(epoch)),
            Key::NoHealing(kind) => Ok(Record::NoHealing(kind)),
        };
        record.unwrap_or_else(|error| damaged(error.to_string()))
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Key::Proposal(TaskId(id)) => write!(f, "proposal/{id}"),
            Key::Moves(TaskId(id), part) => write!(f, "moves/{id}/{part}"),
            Key::Approval(TaskId(id)) => write!(f, "approval/{id}"),
            Key::Stop(TaskId(id)) => write!(f, "stop/{id}"),
            Key::Limits(TaskId(id)) => write!(f, "limits/{id}"),
            Key::Operation(TaskId(id)) => write!(f, "operation/{id}"),
            Key::Owner => f.write_str("owner"),
            Key::Broker(id) => write!(f, "broker/{id}"),
            Key::Fence(epoch) => write!(f, "fence/{epoch}"),
            Key::NoHealing(kind) => write!(f, "no-healing/{}", kind.name()),
        }
    }
}

impl FromStr for Key {
    type Err = ();

    fn from_str(text: &str) -> Result<Key, ()> {
        let mut words = text.split('/');
        let kind = words.next().unwrap_or_default();
        let mut id = || words.next().unwrap_or_default().parse::<TaskId>().map_err(|_| ());
        let key = match kind {
            "proposal" => Key::Proposal(id()?),
            "moves" => Key::Moves(id()?, number(words.next())?),
            "approval" => Key::Approval(id()?),
            "stop" => Key::Stop(id()?),
            "limits" => Key::Limits(id()?),
            "operation" => Key::Operation(id()?),
            "owner" => Key::Owner,
            "broker" => Key::Broker(number(words.next())?),
            "fence" => Key::Fence(number(words.next())?),
            "no-healing" => Key::NoHealing(words.next().and_then(Kind::named).ok_or(())?),
            _ => return Err(()),
        };
        if words.next().is_some() { Err(()) } else { Ok(key) }
    }
}

fn number<T: FromStr>(word: Option<&str>) -> Result<T, ()> {
    word.unwrap_or_default().parse().map_err(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::FOLLOWER_REPLICAS;

    #[test]
    fn owner_changes_only_throttles() {
        let key = |name: &str| ConfigKey::Topic("orders".to_owned(), name.to_owned());
        let (throttle, other) = (key(FOLLOWER_REPLICAS), key("retention.ms"));
        let forged = Owner {
            next: vec![
                KafkaRequest::RemoveConfig(throttle.clone()),
                KafkaRequest::RemoveConfig(other.clone()),
                KafkaRequest::SetConfig(other.clone(), "1".to_owned()),
            ],
            configs: [throttle.clone(), other].map(|key| (key, "-1".to_owned())).into(),
            ..Owner::default()
        };
        let value = serde_json::to_vec(&forged).expect("can be written");
        let Record::Owner(owner) = Record::decode(b"owner", Some(&value)) else { panic!() };
        assert_eq!(owner.next, [KafkaRequest::RemoveConfig(throttle.clone())]);
        assert_eq!(owner.configs, [(throttle, "-1".to_owned())].into());
    }
}

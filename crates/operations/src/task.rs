//! What clients learn about their requests.

use crate::record::MovesPart;
use crate::request::Call;
use quorate_base::{NodeId, ParseUuidError, Uuid};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// Names a task. It stays valid across restarts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TaskId(pub Uuid);

/// Java's format for UUIDs, as in Cruise Control. Stored records have Kafka's.
impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", self.0.as_u128());
        f.pad(&[&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-"))
    }
}

/// Accepts both formats.
impl FromStr for TaskId {
    type Err = ParseUuidError;

    fn from_str(text: &str) -> Result<TaskId, ParseUuidError> {
        let hex = text.replace('-', "");
        let is_javas = text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
            && hex.bytes().all(|it| it.is_ascii_hexdigit());
        match u128::from_str_radix(&hex, 16) {
            Ok(number) if is_javas => Ok(TaskId(Uuid::from_u128(number))),
            _ => Uuid::from_str(text).map(TaskId),
        }
    }
}

impl TryFrom<String> for TaskId {
    type Error = ParseUuidError;

    fn try_from(text: String) -> Result<TaskId, ParseUuidError> {
        text.parse()
    }
}

impl From<TaskId> for String {
    fn from(id: TaskId) -> String {
        id.0.to_string()
    }
}

/// A request to plan or execute something, and what became of it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Task {
    /// Its name.
    pub id: TaskId,
    /// The request.
    pub call: Call,
    /// How far it is.
    pub status: TaskStatus,
    /// True for a dry run. It is completed when its plan is made, and moves nothing.
    #[serde(default)]
    pub is_plan: bool,
    /// The plan's result. It never changes once it is there. `None` until the plan is made.
    pub report: Option<Report>,
    /// What the plan moves, in parts.
    #[serde(skip)]
    pub moves: Vec<Arc<MovesPart>>,
}

/// How far a task is.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TaskStatus {
    /// The plan is being made.
    Planning,
    /// Replicas or leaders move.
    Executing,
    /// Everything that was requested is done.
    Completed,
    /// It ended without success.
    Failed {
        /// What happened, to which ids, why, and what to do next.
        reason: String,
    },
}

/// A plan's result, as it was when the plan was made.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    /// What the plan moves.
    pub summary: ReportSummary,
    /// The load of each broker before the plan.
    pub before: Vec<BrokerLoad>,
    /// The load of the same brokers, in the same order, after the plan.
    pub after: Vec<BrokerLoad>,
    /// What the plan does for each goal, the most important first.
    #[serde(default)]
    pub goals: Vec<GoalChange>,
}

impl Report {
    /// The same report with 0 instead of numbers that JSON cannot hold.
    pub(crate) fn with_finite_numbers(mut self) -> Report {
        let ReportSummary {
            data_to_move_mb, disk_data_to_move_mb, score_before, score_after, ..
        } = &mut self.summary;
        let of_summary = [data_to_move_mb, disk_data_to_move_mb, score_before, score_after];
        let loads = self.before.iter_mut().chain(&mut self.after).flat_map(|load| {
            [
                &mut load.cpu_percent,
                &mut load.disk_mb,
                &mut load.disk_percent,
                &mut load.leader_in_kb,
                &mut load.follower_in_kb,
                &mut load.out_kb,
                &mut load.potential_out_kb,
            ]
        });
        for number in of_summary.into_iter().chain(loads) {
            if !number.is_finite() {
                *number = 0.0;
            }
        }
        self
    }
}

impl std::hash::Hash for Report {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        // The loads are floating point numbers. Equal reports have equal notes, which is all that a hash needs.
        self.summary.notes.hash(state);
    }
}

/// A goal before and after a plan.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct GoalChange {
    /// Cruise Control's name, such as `RackAwareGoal`.
    pub goal: String,
    /// Whether the cluster violated it before the plan.
    pub is_violated_before: bool,
    /// Whether the cluster violates it after the plan.
    pub is_violated_after: bool,
}

/// The totals of a plan, its scores and its notes.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct ReportSummary {
    /// Partitions with replicas that get another broker.
    pub replica_moves: u64,
    /// Their data in MB.
    pub data_to_move_mb: f64,
    /// Replicas that get another disk of their broker.
    pub disk_moves: u64,
    /// Their data in MB.
    pub disk_data_to_move_mb: f64,
    /// Partitions that only get another leader.
    pub leader_moves: u64,
    /// Topics that stay as they are.
    /// Of very many, only the first 250 kB are listed.
    pub excluded_topics: Vec<String>,
    /// Cruise Control's score of the cluster before the plan, 0 to 100.
    pub score_before: f64,
    /// The same after it.
    pub score_after: f64,
    /// Cruise Control's name for the size of the cluster, such as `RIGHT_SIZED`.
    #[serde(default)]
    pub provision_status: String,
    /// Whether to add or remove brokers.
    #[serde(default)]
    pub provision_advice: String,
    /// Notes for people, such as which partitions stay and why, or that the plan was made again.
    pub notes: Vec<String>,
}

/// The load of one broker.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct BrokerLoad {
    /// `node.id`.
    pub broker: NodeId,
    /// Its host.
    pub host: String,
    /// Its rack; empty if it has none.
    pub rack: String,
    /// Whether it works.
    pub is_alive: bool,
    /// Partitions that it leads.
    pub leaders: u64,
    /// Its replicas.
    pub replicas: u64,
    /// CPU in percent of what it has.
    pub cpu_percent: f64,
    /// Its data in MB.
    pub disk_mb: f64,
    /// The same in percent of its disks.
    pub disk_percent: f64,
    /// How much more its disks may get before they reach their limit. `None`: that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub room_bytes: Option<u64>,
    /// KB per second that producers send to it.
    pub leader_in_kb: f64,
    /// KB per second that it receives as a follower.
    pub follower_in_kb: f64,
    /// KB per second that it sends.
    pub out_kb: f64,
    /// KB per second that it would send if it led all its partitions.
    pub potential_out_kb: f64,
}

/// What the executor does.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct ExecutorState {
    /// The operation that runs.
    pub task: Option<TaskId>,
    /// What moves at this moment.
    pub phase: Phase,
    /// The reason that its client gave.
    pub reason: String,
    /// What it waits for, if it has completed no partition for a while. Otherwise empty.
    #[serde(default)]
    pub waiting: String,
    /// When its execution began, in milliseconds since the Unix epoch.
    pub started_ms: i64,
    /// All data that it moves, in MB.
    pub total_mb: u64,
    /// What has moved, in MB. It never decreases.
    pub finished_mb: u64,
    /// Partitions that it changes.
    pub total_partitions: u64,
    /// Those that are done.
    pub finished_partitions: u64,
    /// Brokers that were emptied, and that get nothing until a request adds them.
    #[serde(default)]
    pub removed_brokers: Vec<NodeId>,
    /// Brokers that were demoted, and that get no leaders until a request adds them.
    #[serde(default)]
    pub demoted_brokers: Vec<NodeId>,
    /// The names of the problems for which an administrator has disabled self-healing.
    #[serde(default)]
    pub no_healing: Vec<String>,
}

/// What an execution moves at a moment.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub enum Phase {
    /// Nothing.
    #[default]
    Idle,
    /// Replicas move between brokers.
    BrokerMoves,
    /// Replicas move between the disks of their broker.
    DiskMoves,
    /// Leaders change.
    LeaderMoves,
    /// The operation was stopped. It finishes the moves that it cannot cancel.
    Stopping,
}

/// Why a request has no effect.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Refused {
    /// Ids that the cluster never had.
    UnknownBrokers(Vec<NodeId>),
    /// Loads are not known yet. The client may repeat the request.
    NotEnoughData {
        /// What is missing.
        why: String,
    },
    /// Another operation runs.
    OtherOperation(TaskId),
    /// The request makes no sense, or cannot be met.
    Impossible {
        /// What does not fit, and by how much.
        why: String,
    },
    /// Kafka or the internal topic cannot be reached. The client may repeat the request.
    Unavailable {
        /// What failed.
        why: String,
    },
}

/// A response to a [`crate::ClientRequest`].
#[derive(Clone, PartialEq, Debug)]
pub enum ClientResponse {
    /// To `Propose` and `Run`.
    Task(Box<Task>),
    /// To `Tasks`: those that exist, the newest first.
    Tasks(Vec<Task>),
    /// To `State` and `SwitchHealing`.
    State(ExecutorState),
    /// To `Stop`: the operation that is being stopped, if one ran.
    Stopping(Option<TaskId>),
    /// To `Limit`: the operation that has new limits, if one runs.
    Limited(Option<TaskId>),
    /// To `Fence`: the highest stored epoch, or 0.
    Fence(u64),
}

#[cfg(test)]
#[test]
fn stored_ids_keep_kafkas_format() {
    let id = TaskId(Uuid::from_u128(1));
    assert_eq!(id.to_string(), "00000000-0000-0000-0000-000000000001");
    assert_eq!(String::from(id), "AAAAAAAAAAAAAAAAAAAAAQ");
    assert_eq!(crate::record::Key::Moves(id, 2).to_string(), "moves/AAAAAAAAAAAAAAAAAAAAAQ/2");
}

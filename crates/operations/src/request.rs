//! What clients can request: the REST API, the command line and the Kubernetes operator all use these types.

use crate::task::TaskId;
use quorate_balancer::Request;
use quorate_balancer::detect::Kind;
use quorate_base::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What is to be planned or executed. Two requests with equal parameters are the same request: a repeated one gets the task of
/// the first.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Parameters {
    /// The kind of operation, with its brokers or topics.
    pub request: Request,
    /// A regular expression for topics that keep their places.
    pub excluded_topics: Option<String>,
    /// Only these brokers receive replicas. Empty: all.
    pub destination_brokers: Vec<NodeId>,
    /// The goals that the client named, in its order. Empty: the configured ones.
    pub goals: Vec<String>,
    /// Whether the result may violate hard goals.
    pub skip_hard_goals: bool,
    /// The plan moves at most this much data, in MB. The most useful moves come first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_max_mb: Option<u64>,
    /// How fast the operation may move data.
    pub limits: MoveLimits,
}

/// Limits of one operation. `None`: the configured one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct MoveLimits {
    /// Replicas that move to or from one broker at the same time.
    pub moves_per_broker: Option<u32>,
    /// Replicas that move between the disks of one broker at the same time.
    pub disk_moves_per_broker: Option<u32>,
    /// Leaders that change at the same time.
    pub leader_moves: Option<u32>,
    /// Bytes per second that moves may use on each broker.
    pub throttle_bytes_per_second: Option<u64>,
}

impl MoveLimits {
    /// These limits. Those that are not set come from `others`.
    pub fn or(self, others: MoveLimits) -> MoveLimits {
        MoveLimits {
            moves_per_broker: self.moves_per_broker.or(others.moves_per_broker),
            disk_moves_per_broker: self.disk_moves_per_broker.or(others.disk_moves_per_broker),
            leader_moves: self.leader_moves.or(others.leader_moves),
            throttle_bytes_per_second: self
                .throttle_bytes_per_second
                .or(others.throttle_bytes_per_second),
        }
    }
}

/// A request to plan or to execute something, with its sender.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Call {
    /// What is requested.
    pub parameters: Parameters,
    /// The request line as the client sent it, such as `POST /kafkacruisecontrol/rebalance?dryrun=true`.
    pub request_line: String,
    /// The client's address.
    pub client: String,
    /// The reason that the client gave.
    pub reason: Option<String>,
    /// Wall time in milliseconds since the Unix epoch.
    pub received_ms: i64,
    /// Whether a run may execute only the newest proposal. If that is out of date, the run is refused and makes no other plan.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_proposed: bool,
    /// The proposal that the client has seen. A run is refused if a newer one with other moves has replaced it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen_proposal: Option<TaskId>,
}

impl Call {
    /// The client of repairs that nobody requested.
    pub const SELF_HEALING: &'static str = "self-healing";
}

/// A request of a client.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum ClientRequest {
    /// Make a plan only to show it. Nothing is stored, so no run executes it, and its task cannot be requested again.
    Preview(Call),
    /// Make a plan for a later run, and move nothing.
    Propose(Call),
    /// Execute the newest plan for these parameters, or make one first.
    Run(Call),
    /// The tasks with these ids. Empty: all that are known.
    Tasks(Vec<TaskId>),
    /// What the executor does.
    State,
    /// Stop the operation that runs.
    Stop,
    /// Change limits of the operation that runs.
    Limit(MoveLimits),
    /// Store this epoch of an operator, unless a higher one is stored.
    Fence(u64),
    /// Disable self-healing for these problems (false), or end that (true).
    SwitchHealing(BTreeMap<Kind, bool>),
}

//! Decides what the Kubernetes operator does for one Kafka cluster.
//!
//! Everything that changes the cluster's brokers or the assignment of its replicas goes through one [`Queue`]. So a rebalance and a
//! scale-down cannot race. The queue is stored in one Kubernetes object. The statuses of `KafkaRebalance` and `KafkaNodePool` are
//! views of it.
//!
//! # How to drive it
//!
//! A driver reads everything that [`Observed`] contains, calls [`plan`], and executes the [`Change`]s in their order.
//! After a failure it skips the remaining changes, unless the failed change only created a new object. Then it begins
//! again. It begins again even if an object changes, and after a pause.
//!
//! Two rules make this safe, whenever the driver crashes:
//!
//! - **Intent before effect.** If the queue must change, this is the only change of the plan. All other changes only follow from the
//!   stored queue. So a new process plans them again.
//! - **Every change can be repeated.** A write to Kubernetes names the version of the object that was read. The balancer starts an
//!   approved proposal once.
#![forbid(unsafe_code)]

mod auto_drain;
mod change;
mod commands;
mod kafka;
mod mutant;
mod observed;
mod plan;
mod pools;
mod queue;
mod rebalances;
mod removal;
mod request;
mod status;

pub use change::{BalancerRequest, Change};
pub use kafka::{KafkaStatus, UnsupportedFields};
#[cfg(feature = "mutants")]
pub use mutant::Mutant;
pub use observed::{
    BalancerState, Broker, Command, KafkaRebalance, NodePool, Observed, RequestKey, Response,
    TaskStatus,
};
pub use plan::plan;
pub use queue::{
    AfterStop, Outcome, Phase, Queue, QueuedRebalance, Removal, RemovalPhase, TaskId, VERSION,
};
pub use request::{Mode, RebalanceRequest, RebalanceSpec, VolumesOfBroker};
pub use status::{PoolStatus, Reason, RebalanceState, RebalanceStatus, Warning};

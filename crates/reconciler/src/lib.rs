//! Decides what the Kubernetes operator does for one Kafka cluster.
//!
//! Everything that changes the cluster's brokers or the assignment of its replicas goes through one [`Queue`]. So a rebalance and a
//! scale-down cannot race. The queue is stored in one Kubernetes object. The statuses of `KafkaRebalance` and `KafkaNodePool` are
//! views of it.
//!
//! # How to drive it
//!
//! A driver reads everything that [`Observed`] contains, calls [`plan`], and executes the [`Change`]s in their order.
//! Its [`Pacer`] decides which changes wait, and whether a failure ends the plan. Then it
//! begins again. It also begins again when an object changes, and after a pause. It plans only while its [`Elector`] holds the
//! lease.
//!
//! Two rules make this safe, whenever the driver crashes:
//!
//! - **Intent before effect.** If the queue must change, this is the only change of the plan. All other changes only follow from the
//!   stored queue. So a new process plans them again.
//! - **Every change can be repeated.** A write to Kubernetes names the version of the object that was read. The balancer starts an
//!   approved proposal once.
//!
//! Topics and users have planners of their own, [`plan_topics`] and [`plan_user`].
#![forbid(unsafe_code)]

mod adoption;
mod auto_drain;
mod auto_fill;
mod change;
mod commands;
mod entity;
mod erasure;
mod events;
mod kafka;
mod lease;
mod limits;
mod listeners;
mod metadata;
mod mutant;
mod named_brokers;
mod observed;
mod obstacles;
mod pacer;
mod plan;
mod pools;
mod queue;
mod reason;
mod rebalances;
mod recovery;
mod removal;
mod request;
mod restarts;
#[cfg(test)]
mod retention_search;
mod settings;
mod shape;
mod status;
mod topics;
mod turns;
mod users;
mod versions;
mod volumes;
mod voters;

pub use adoption::{
    Adoption, AdoptionCommand, AdoptionPhase, AdoptionStep, SILENCE, Strimzi, Workload, notice,
};
pub use change::{BalancerRequest, Change};
pub use entity::{Entity, EntityStatus, NoMetadata, Step};
pub use events::{Event, events};
pub use kafka::{AutoRebalanceStatus, KafkaStatus, UnsupportedFields};
pub use lease::{EPOCH_MAX, Elector, LEASE_DURATION, Lease};
pub use listeners::Listeners;
pub use metadata::{Broker, Disk, Metadata, Quorum, Voter};
#[cfg(feature = "mutants")]
pub use mutant::Mutant;
pub use observed::{
    AutoRebalance, BalancerPod, BalancerState, Command, KafkaRebalance, KafkaSpec, NodePool,
    Observed, Pod, RequestKey, Response, TaskStatus,
};
pub use obstacles::{DryRun, dry_run};
pub use pacer::{AfterFailure, Execution, Pacer, Turn};
pub use plan::{plan, stalled, unobserved};
pub use queue::{
    AfterStop, Founding, Outcome, Phase, Queue, QueuedRebalance, Removal, RemovalPhase, Restart,
    TaskId, VERSION, VolumePhase,
};
pub use reason::{Reason, Warning};
pub use request::{Mode, RebalanceRequest, RebalanceSpec, VolumesOfBroker};
pub use restarts::{not_deleted, stop_questions};
pub use settings::keeps_records;
pub use shape::{Claim, Roles, Shape, Volume};
pub use status::{PoolStatus, RebalanceState, RebalanceStatus};
pub use topics::{
    BALANCER_TOPIC_PREFIX, ExistingTopic, KafkaTopic, ReplicasChange, THROTTLE_SETTINGS,
    TopicRequest, plan_topics,
};
pub use users::{
    Acl, Authentication, ExistingUser, KafkaUser, SecretState, UserRequest, plan_user,
};
pub use volumes::disk_questions;

//! Durable operations of the balancer. What clients request becomes a record in an internal topic before anything moves, so
//! that an operation survives every restart.
//!
//! Pure: requests, records and the observed cluster go in, records and requests to Kafka come out.
//!
//! # How to drive a process
//!
//! A driver owns one [`Process`], the connections to Kafka and the channel of the clients. It calls [`Process::step`] for each
//! [`Event`] and executes the [`Action`]s in their order. It sends [`Event::Timeout`] at start and whenever the time of
//! [`Process::next_timeout`] has come.
//!
//! ```text
//! client ── Event::Request ──▶ ReadTopic ▶ Plan or Inspect ▶ ReadTopic ▶ Write ▶ ReadTopic ▶ Respond
//! standby ─ Event::Timeout ──▶ ReadTopic ▶ TakeOver ▶ ReadTopic                  (if the owner is gone)
//! owner ─── Event::Timeout ──▶ ReadTopic ▶ Observe ▶ StartTimer, WriteAsOwner ▶ ObserveMoves ▶ Send, StopTimer
//! ```
//!
//! Each `▶` is one action with a result: the driver works on it while it handles other events, and returns exactly one event, also
//! if it fails. The executor and each client wait for one result at a time, so events need no other identification than their
//! [`Waiter`].
//!
//! Three rules make the protocol safe. The driver must keep them under every load:
//!
//! - **Order.** After [`Action::StartTimer`], start the timer before the next write. Nothing that was given to Kafka is repeated by
//!   the driver: a request without a response is [`KafkaResponse::Missing`], and its connection is closed.
//! - **Send limit.** The timer is a kernel timer that kills the process (`SIGKILL`), even if the process was stopped meanwhile. It
//!   does not kill process 1 of a container, so the balancer runs as a child process. While it runs, a write or read of the topic
//!   takes at most half of the send limit, an observation at most a quarter: after that the driver returns a failure, or
//!   [`WriteResult::Unknown`].
//! - **Fencing.** [`Action::WriteAsOwner`] uses the producer epoch that the last [`Action::TakeOver`] got, and never a newer one.
//!
//! After a crash a new process begins with nothing: everything that counts is in the topic.
#![forbid(unsafe_code)]

mod clean_up;
mod clients;
mod cluster;
mod contents;
mod cordon;
mod decide;
mod digest;
mod disks;
mod ending;
mod event;
mod executor;
mod last_look;
mod mutant;
mod news;
mod outages;
mod outdated;
mod own_topics;
mod pacing;
mod process;
mod proposal;
mod rebuild;
mod record;
mod refusals;
mod replacement;
mod request;
mod restrictions;
mod run;
mod settings;
mod task;
mod throttles;
mod unrecorded_stop;
mod view;
mod waiting;

pub use cluster::{
    CORDONED_DIRECTORIES, ConfigKey, DISK_RATE, FOLLOWER_RATE, FOLLOWER_REPLICAS, LEADER_RATE,
    LEADER_REPLICAS, ObservedBroker, ObservedCluster, ObservedPartition, TopicPartition,
    is_new_replica,
};
pub use cordon::own_cordons;
pub use event::{
    Action, Event, Failure, KafkaResponse, Level, NewPlan, RequestNumber, TopicContent, Waiter,
    WriteResult,
};
#[cfg(feature = "mutants")]
pub use mutant::Mutant;
pub use news::ADAPTED;
pub use own_topics::OPERATIONS_TOPIC;
pub use process::Process;
pub use record::{
    Approval, Broker, ChangedTarget, ConfigEntries, KafkaRequest, Key, MovesPart, NewLimits,
    Operation, OperationPhase, OtherFields, Owner, PartitionMove, Proposal, Record, RequestedMove,
    Stall, Stop, VERSION,
};
pub use request::{Call, ClientRequest, MoveLimits, Parameters};
pub use restrictions::Restrictions;
pub use settings::Settings;
pub use task::{
    BrokerLoad, ClientResponse, ExecutorState, GoalChange, Phase, Refused, Report, ReportSummary,
    Task, TaskId, TaskStatus,
};

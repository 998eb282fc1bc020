//! Decides about a running cluster from an observation: may a controller stop, what would a change do, how is a
//! controller replaced, how does a cluster migrate, how is a change undone. Programs collect the observation, and show
//! the result.
#![forbid(unsafe_code)]

pub mod calls;
pub mod changes;
mod findings;
pub mod hashes;
pub mod health;
pub mod history;
pub mod kafka_arguments;
pub mod last_replicas;
pub mod levels;
pub mod lockout;
pub mod migration;
pub mod names;
pub mod quorum;
pub mod replacement;
pub mod report;
pub mod stop;
pub mod stop_brokers;
pub mod stop_node;
pub mod undo;
pub mod voter_changes;
pub mod what_if;
pub mod zookeeper;

pub use findings::{Finding, Findings, Severity};
pub use quorum::{Controller, ControllerInfo, ObservedQuorum, Program, Replica, Setting};
pub use stop::{
    StopController, changed_since, combined_node, failures_tolerated, keeps_roles, keeps_vote,
    majority, may_stop, missing_listener, stop_controller,
};

//! The active controller's work during a migration from ZooKeeper (KIP-866), as a state machine without I/O.
//!
//! The [`Driver`] takes control of the cluster in ZooKeeper and copies its metadata to the log. After that it writes every
//! committed change back to ZooKeeper, and tells the brokers that still run in ZooKeeper mode.
//!
//! It keeps no queue of changes. For ZooKeeper and for each broker it remembers the last image that has arrived there, and
//! sends the difference to the newest one. After any failure it compares or sends everything. So no change is dropped, and an
//! outage costs no memory.
#![forbid(unsafe_code)]

mod brokers;
mod config;
mod control;
mod copy;
mod driver;
mod event;
mod mirror;
mod own_brokers;
mod passwords;
mod problem;
mod refusals;
mod request;
mod status;
mod token_pace;
mod tree;

pub use config::{DriverConfig, LockoutCheck};
pub use driver::Driver;
pub use event::{Action, CallId, Event, QuorumState};
pub use passwords::PasswordCipher;
pub use request::{BrokerRequest, BrokerResponse, Instruction, StoppedReplica};
pub use status::Status;
pub use tree::{Part, Tree, WriteError, read_tree, to_znodes};

/// How much of its log each voter keeps at least. A new leader must find the last record that ZooKeeper has.
pub const LOG_KEPT: std::time::Duration = std::time::Duration::from_secs(6 * 3600);

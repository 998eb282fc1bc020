//! A controller without its process: raft and the controller, put together.
//!
//! [`Node`] routes requests, and appends the controller's records to raft's log as batches. It keeps the newest part
//! of the log in memory, and applies committed records to the controller. It also decides when a snapshot is due. The
//! server and the simulator run the same code.
#![forbid(unsafe_code)]

mod action;
mod admission;
mod commit;
mod config;
mod event;
mod first_fetch;
mod forwarded_changes;
mod lost_metadata;
#[cfg(feature = "mutants")]
mod mutants;
mod node;
mod publish;
mod registration;
mod routing;
mod tail;
mod view;

pub use action::{Action, LogAppend, LogLevel, MemoryCopy, PeerAddress, SnapshotJob};
pub use config::{NodeConfig, Recovered, SnapshotPolicy};
pub use event::{Event, RequestId, RpcId};
pub use node::{Node, Status};
pub use quorate_raft::RpcFailure;
pub use view::QuorumView;

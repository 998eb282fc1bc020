//! The threads around a node: the core thread decides, others write the log, votes and snapshots, and read for
//! responses.

pub mod clock;
pub mod core;
pub(crate) mod deletions;
pub mod disk;
mod disk_wait;
mod file_check;
mod free_space;
pub(crate) mod kept_lock;
pub mod lanes;
mod marks;
pub mod meter;
pub mod pending_writes;
pub mod queue;
mod read_ahead;
pub mod replay;
mod rescue;
pub mod retired;
pub mod shares;
mod slow_events;
pub mod snapshots;
pub mod source;
mod timeout_turns;
pub mod votes;

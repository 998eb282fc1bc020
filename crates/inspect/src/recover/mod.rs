//! Recovers a quorum that lost its majority, or whose controllers cannot reach each other any more.
//!
//! [`plan()`] only reads. It chooses the best log, reports what is kept and what may be lost, and lists the reasons
//! against a recovery. [`probe()`] checks whether other controllers are running. Only [`execute()`] writes: first a
//! copy of everything that it changes, and then the changes.
//!
//! Old voters cannot take over again, because the new epoch is far higher than any earlier one, and every node follows
//! a higher epoch. When an old voter returns, it requests a vote from the recovered one and learns that epoch from the
//! response. It follows the new leader, truncates its log where it diverges, and reads in the log that it is no longer
//! a voter.
//!
//! If records may be lost, brokers may have seen more than the kept log contains. Records after the new voter set then
//! raise the numbers that brokers compare ([`CounterBumps`]).

mod backup;
mod bump;
mod directories;
mod execute;
mod interrupted;
mod losses;
mod new_log;
mod old_copies;
mod other_logs;
mod owner;
mod plan;
mod probe;
mod space;

pub use bump::{CounterBumps, LEADER_EPOCH_MARGIN, PRODUCER_ID_MARGIN};
pub use execute::{ExecuteError, RecoveryResult, execute};
pub(crate) use new_log::unfinished;
pub use other_logs::was_recovered_since;
pub use plan::{Candidate, EndpointChange, NewVoters, Plan, PlanError, Refusal, Request, plan};
pub use probe::{Answer, ProbeResult, probe};
pub use space::space_warnings;

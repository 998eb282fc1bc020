//! The deterministic simulator: whole quorums with the production [`quorate_node::Node`] and storage code, in one
//! thread, with simulated clock, network and disks. Everything comes from one
//! seed; the same seed gives the same run.
//!
//! A run has two phases. In the first, faults: crashes between any two actions and within disk
//! operations, lost and torn writes, partitions, slow and lost messages, pauses, clock jumps, changes of
//! the voter set, snapshots. Then all faults end, and every client must get a response within a time limit.
//! [`invariants`] are checked after every event of both.
#![forbid(unsafe_code)]

pub mod clients;
mod disk;
pub mod invariants;
mod mutant;
pub mod nemesis;
mod operator;
mod options;
mod run;
mod seeds;
mod trace;
mod world;

pub use mutant::{Mutant, Search};
pub use operator::Mistake;
pub use options::{Options, Voters};
pub use run::{Failure, Outcome, run, run_fast};
pub use seeds::for_each_seed;
pub use trace::COLUMNS;

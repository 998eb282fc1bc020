//! The tests of this crate. They are one program, because each program takes seconds to compile and link.

mod undo;
mod what_if;
mod zookeeper;
mod zookeeper_live_quorum;
mod zookeeper_rollback;
mod zookeeper_world;

//! Code that the tests of several crates share.
#![forbid(unsafe_code)]

#[cfg(feature = "driver")]
pub mod driver;
mod ports;
pub mod prometheus;
pub mod requests;
#[cfg(feature = "broker")]
mod simulated_broker;
mod stores;
pub mod vectors;
mod wait;

pub use ports::free_port;
#[cfg(feature = "broker")]
pub use simulated_broker::SimulatedBroker;
pub use stores::store;
pub use wait::{DEADLINE, http_get, wait_for, wait_until};

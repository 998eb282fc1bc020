//! Simulated clients of the quorum: brokers, administrators and racing clients.

mod admin;
mod broker;
mod oracle;
mod race;
mod replica;

pub use admin::Admin;
pub use broker::Broker;
pub use race::Race;

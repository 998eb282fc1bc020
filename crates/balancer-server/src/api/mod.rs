//! Cruise Control's REST API, so that its clients work unchanged: Strimzi's operators, `cccli`, scripts.
//!
//! The API has no important state. Tasks are operations, which survive restarts. The state of the cluster comes from
//! the newest [`Observation`](crate::Observation).

mod accounts;
mod admin;
mod channel;
mod crowd;
mod endpoint;
mod error;
mod fence;
mod handler;
mod http;
mod kafka_state;
mod load;
mod metrics;
mod operate;
mod operation;
mod optimization;
mod past;
mod query;
mod request_log;
mod reviews;
mod schema;
mod server;
mod settings;
mod state;
mod text;
mod unsent;
mod user_tasks;

pub(crate) use channel::Channel;
pub use server::ApiServer;
pub use settings::{ApiSettings, CorsSettings, ReviewSettings};

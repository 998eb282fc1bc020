//! The server process: configuration, sockets, threads, disk and signals.
//!
//! This crate only acts. `quorate-node` makes every decision.
#![forbid(unsafe_code)]

pub mod audit;
pub mod balancer;
pub mod broker;
mod child;
pub mod driver;
pub mod http;
pub mod logging;
pub mod metrics;
pub mod net;
mod node_config;
mod observations;
mod own_name;
pub mod random;
mod ready_line;
mod renewals;
pub mod risks;
pub mod run;
mod runtimes;
mod signals;
pub mod survey;
pub mod telemetry;
mod zk_migration;

pub use net::credentials::is_password;
pub use node_config::own_login;
pub use zk_migration::{is_secret_of, load_logins};

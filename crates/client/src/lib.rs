//! The Kafka client of Quorate: for the server's connections to other controllers, command-line tools, tests and
//! benchmarks.
//!
//! [`Session`] is one connection as a state machine: versions, correlation ids, login, timeouts. [`Connection`] runs it
//! over a blocking socket, `AsyncConnection` (feature `tokio`) over an asynchronous stream. [`Admin`] sends
//! administrators' requests. [`Quorum`] finds the leader of a quorum, [`LiveLog`] and [`LiveImage`] follow its
//! metadata. [`Brokers`] connects to the brokers of a cluster; `records` (a feature) produces to them and fetches from
//! them.
#![forbid(unsafe_code)]

mod admin;
#[cfg(feature = "tokio")]
mod async_connection;
mod attempts;
mod brokers;
mod connection;
mod controllers;
mod diagnosis;
mod error;
mod first_response;
mod identity;
pub mod listings;
mod live_image;
mod live_log;
mod newest;
mod one_cluster;
mod quorum;
#[cfg(feature = "records")]
pub mod records;
pub mod resource_type;
mod session;
mod stream;
mod tls;
#[cfg(feature = "tokio")]
mod yielding;

pub use admin::{Admin, NewTopic, quorum_request};
#[cfg(feature = "tokio")]
pub use async_connection::{AsyncConnection, AsyncStream};
pub use attempts::Attempts;
pub use brokers::{Brokers, Coordinator, CurrentBroker, Leader, TopicPartition};
pub use connection::{Connection, Interrupter, Options};
pub use controllers::controller_addresses;
pub use error::ClientError;
pub use first_response::{first_of_name, first_response, other_machines};
pub use identity::identity_request;
pub use live_image::{LiveImage, Progress};
pub use live_log::{Comparison, LiveError, LiveLog, LiveOptions, Step};
pub use newest::{NEWEST_TRIED_MAX, versions_request};
pub use one_cluster::OneCluster;
pub use quorate_security::names::system_hides_dns_outage;
pub use quorum::{CONTROLLERS, DescribedQuorum, NoLeader, Quorum, host_port};
pub use session::{BeginLogin, Session, Traffic};
pub use stream::{Stream, addresses_of, wildcard_behind};
pub use tls::tls_fault;
#[cfg(feature = "tokio")]
pub use yielding::Yielding;

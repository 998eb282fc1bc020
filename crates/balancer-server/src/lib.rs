//! The balancer process: it reads a live cluster, stores operations in Kafka, moves replicas, and provides Cruise
//! Control's REST API.
#![forbid(unsafe_code)]

pub mod api;
mod capacity;
mod clock;
pub mod cluster;
mod comparisons;
mod direct;
mod driver;
mod findings;
mod healer;
mod history;
mod kill_timer;
mod known_brokers;
mod load_thread;
mod observation;
mod own_replicas;
mod pattern;
mod permissions;
mod planner;
mod rebuild;
mod restarting;
mod run;
mod settings;
mod settings_reader;
pub mod strimzi;
mod supervisor;
pub mod topic;
mod unclean;
mod workers;

pub use capacity::{BrokerCapacity, Capacities};
pub use comparisons::{Compared, ComparisonSettings};
pub use direct::DirectClient;
pub use healer::{Detected, Detections};
pub use observation::{Controls, Observation, Observations};
pub use own_replicas::OWN_TOPIC_PREFIX;
pub use run::{run, serve};
pub use settings::Settings;

use quorate_operations::{ClientRequest, ClientResponse, Refused};
use tokio::sync::{mpsc, oneshot};

/// A client's request to the operations.
#[derive(Debug)]
pub struct PendingRequest {
    pub request: ClientRequest,
    /// Receives the response. It is closed if the client disconnects. The request must then have no effect.
    pub respond: oneshot::Sender<Result<ClientResponse, Refused>>,
}

/// Sends requests to the operations. Used by the REST API and by the command line.
pub type Requests = mpsc::Sender<PendingRequest>;

//! Runs the operator with a real Kubernetes API. There are no containers: a small kubelet runs the pods as local processes.
#![forbid(unsafe_code)]

mod api;
mod clients;
mod cluster;
mod commands;
mod credentials;
mod forwarder;
mod images;
mod kubelet;
mod lone_operator;
mod objects;
mod processes;
mod proxy;
mod real_paths;
mod rebalancing;
mod scenario;
mod secret_volumes;
mod strimzi;

pub use api::KubeApi;
pub use clients::{BALLAST, Clients, ORDERS};
pub use cluster::{OperatedCluster, log_of, metrics_of, operator_binary, start_operator};
pub use credentials::Credentials;
pub use forwarder::Forwarder;
pub use images::{Image, ImagePods};
pub use kubelet::{Kubelet, PodRunner};
pub use lone_operator::LoneOperator;
pub use objects::{Kind, Objects};
pub use processes::PodProcesses;
pub use proxy::{ApiFault, ApiProxy, ApiRequest, Moment};
pub use real_paths::REAL_PATHS;
pub use rebalancing::{DRAIN, Rebalancing, THROTTLE};
pub use scenario::{BALANCER, conditions, labelled, small_moves};
pub use strimzi::{STRIMZI_CLUSTER_ID, Strimzi};

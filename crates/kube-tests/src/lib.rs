//! Runs the operator with a real Kubernetes API. There are no containers: a small kubelet runs the pods as local processes.
#![forbid(unsafe_code)]

mod api;
mod cluster;
mod kubelet;
mod objects;
mod processes;

pub use api::KubeApi;
pub use cluster::{OperatedCluster, start_operator};
pub use kubelet::{Kubelet, PodRunner};
pub use objects::{Kind, Objects};
pub use processes::PodProcesses;

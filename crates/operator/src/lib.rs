//! The Kubernetes operator for Strimzi's resources.
//!
//! It reads objects, Kafka and the balancer, lets `quorate-reconciler` decide, and executes the result. Each Kafka cluster has a task of
//! its own, so a cluster that does not respond delays no other.
#![forbid(unsafe_code)]

mod absence;
mod adopted_services;
mod apply;
mod authority;
mod balancer;
mod balancer_settings;
mod broker_line;
mod certificate;
mod claims;
mod client;
mod clock;
mod cluster;
mod conditions;
mod credentials;
mod definitions;
mod disks;
mod dry_run;
mod entities;
mod event_queue;
mod exposure;
mod fields;
mod identities;
mod kafka_reader;
mod kafka_requests;
mod lease;
mod listeners;
mod lost_volumes;
mod manifests;
mod metrics;
mod node_files;
#[cfg(test)]
mod node_walks;
mod objects;
mod observe;
mod ownership;
mod pods;
mod progress;
mod properties;
mod readable;
mod rejections;
mod replicas;
mod secrets;
mod security;
mod services;
mod spec_limit;
mod specs;
mod strimzi;
mod support;
mod templates;
mod topic_replicas;
mod topic_store;
mod topics;
mod user_requests;
mod user_secrets;
mod user_settings;
mod users;
mod voter_checks;
mod watch;

pub use client::connect;
pub use definitions::definitions;
pub use dry_run::dry_run;
pub use manifests::Images;
pub use watch::run;

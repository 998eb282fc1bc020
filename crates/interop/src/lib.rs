//! A harness that runs real Apache Kafka with the Quorate binary.
//!
//! A [`Cluster`] has one controller, Quorate's or Kafka's, and brokers of one Kafka version. All of them run on
//! loopback, in one folder. Every process that a test starts ends with the test, even if the test process is killed.
//! The same tests run with `Controller::Java`: Kafka is the oracle.
//!
//! The jars come from the cache that `cargo xtask fetch-kafka` fills. This crate downloads nothing.
#![forbid(unsafe_code)]

pub mod balancer;
mod binary;
mod cluster;
mod documents;
mod dumps;
mod failure;
mod guide;
mod image_hash;
mod kafka;
mod leader_loss;
mod log_scan;
mod managed;
mod migration;
mod migration_load;
mod netns;
mod node;
mod process;
mod quorum;
mod quorum_traffic;
mod quorum_view;
mod replacement;
mod results;
mod setup;
mod simulated;
mod simulated_server;
mod swap_programs;
mod tools;
mod transcript;
mod verifiable_clients;
mod view;
mod wait;
mod workdir;
mod zookeeper;
mod zookeeper_quorum;

pub use binary::quorate_binary;
pub use cluster::{Cluster, ClusterBuilder, Controller, STOP_DEADLINE};
pub use documents::{Block, blocks, read_page};
pub use failure::{Failure, TestResult};
pub use guide::{run_guide, run_guide_on_a_machine, write_programs};
pub use image_hash::{ImageHash, connections_ended, http_get};
pub use kafka::{KafkaVersion, Tool};
pub use leader_loss::{LeaderFailure, LeaderFailures, drill_rounds};
pub use log_scan::scan_log;
pub use managed::ManagedQuorum;
pub use migration::{Migration, MigrationMethod, Summary, runbook};
pub use migration_load::{Counts, Pauses};
pub use netns::Net;
pub use node::{Node, NodeLocation};
pub use process::Process;
pub use quorate_testkit::free_port;
pub use quorum::{Quorum, QuorumBuilder};
pub use quorum_traffic::{HeartbeatingBrokers, TopicCreator, each_exactly_once, none_twice};
pub use quorum_view::{CommonLog, EpochWatch, Offline};
pub use results::{finish_drill, report_result, today};
pub use rustix::process::Signal;
pub use simulated::SimulatedBrokers;
pub use simulated_server::{ListeningBrokers, Replicas};
pub use tools::{RunningTool, ToolOutput, run_quorate};
pub use transcript::Transcriber;
pub use verifiable_clients::VerifiableClients;
pub use view::{PartitionView, TopicView, topic_seen_by};
pub use wait::{DEADLINE, wait_for};
pub use workdir::WorkDir;
pub use zookeeper::{CHROOT, Watch, ZooKeeperClient, ZooKeeperCluster};
pub use zookeeper_quorum::ZooKeeperMigration;

//! What Apache Kafka 3.x stores in ZooKeeper: which znodes to read, and what they mean. This crate opens no connection:
//! the caller reads what [`Znodes::next_reads`] asks for, and adds the results.
#![forbid(unsafe_code)]

mod cluster;
mod comparable;
mod layout;
mod parse;
mod records;
mod rights;
mod strict_values;
mod write;
mod znodes;

pub use cluster::{
    BrokerNode, ClusterState, ControllerNode, MigrationNode, MigrationProgress, PartitionNode,
    PartitionState, TopicNode, UnreadableNode,
};
pub use comparable::{
    comparable_quorum, comparable_zookeeper, lacks_producer_ids, without_secrets,
};
pub use layout::{Entry, config_data};
pub use records::{ConvertedMetadata, DEFAULT, convert};
pub use rights::{Grant, Identity, Rights};
pub use write::Write;
pub use znodes::{Found, Read, Znode, Znodes, path};

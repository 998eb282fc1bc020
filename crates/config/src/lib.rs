//! Kafka's and Quorate's settings: one table of them, the `.properties` notation, and typed values.
//!
//! This crate reads no files: callers pass their content.
#![forbid(unsafe_code)]

pub mod address;
mod audit;
pub mod combined;
pub mod connection;
mod dialect;
mod fast_fencing;
mod minimums;
mod node;
pub mod properties;
pub mod reference;
mod secret;
pub mod security;
mod server;
mod setting;
pub mod table;
mod topic_policy;
mod values;
mod zk_migration;

pub use audit::AuditConfig;
pub use dialect::Dialect;
pub use fast_fencing::FastFencing;
pub use minimums::CONNECTIONS_PER_ADDRESS_MIN;
pub use node::AuthorizerSettings;
pub use properties::{Properties, PropertiesError, Property};
pub use secret::Secret;
pub use server::{
    BALANCER_PARENT, BalancerConfig, ConfigError, ControllerSettings, DelegationTokenSettings,
    HTTPS, LogConfig, NetworkConfig, QuorumConfig, ServerConfig, SocketSizes, StorageConfig,
    installed_program,
};
pub use setting::{ConfigType, Limit, Listing, Setting, parts, trimmed};
pub use topic_policy::{Rule, TopicPolicy};
pub use values::Problem;
pub use zk_migration::{ZK_MIGRATION_FLAG, ZkMigrationConfig};

//! Cluster metadata as one value: the [`Image`], the effect of every metadata record on it, the difference of two
//! images, and the records that rebuild one (a snapshot).
//!
//! An image is persistent: a clone copies a few pointers and shares everything else. So the controller keeps one for
//! each uncommitted append, and readers keep one as long as they like. Dropping the last clone of a large image takes
//! time, so do not do it on a thread that has to respond.
#![forbid(unsafe_code)]

mod acls;
mod client_quotas;
mod cluster;
mod configs;
mod delegation_tokens;
mod diff;
mod elections;
mod error;
mod features;
mod image;
mod load;
mod log_replay;
mod partition;
pub mod pmap;
mod producer_ids;
mod replayer;
mod scram;
mod snapshot_stream;
mod stale;
mod tags;
mod text;
mod topics;
mod zk_migration;

pub use acls::{Acls, Patterns, StandardAcl};
pub use client_quotas::{ClientQuotas, QuotaEntity};
pub use cluster::{Broker, Cluster, ControllerRegistration, Listener};
pub use configs::{
    ConfigResource, ConfigResourceKind, Configs, config_bytes, config_record, is_removed_setting,
    may_delete_records,
};
pub use delegation_tokens::{DelegationToken, DelegationTokens};
pub use diff::ImageDiff;
pub use elections::Elections;
pub use error::{ApplyError, ApplyErrorKind};
pub use features::Features;
pub use image::Image;
pub use load::{LoadError, load_snapshot_values, load_values};
pub use log_replay::{AppliedRecords, LogEvent, LogEventKind, LogReplay};
pub use partition::{Partition, PartitionState, RecoveryState};
pub use pmap::Change;
pub use producer_ids::ProducerIds;
pub use replayer::{Replayed, Replayer};
pub use scram::{Scram, ScramCredential, ScramMechanism};
pub use snapshot_stream::{LoadedSnapshot, SnapshotError, SnapshotStream};
pub use tags::KeptTags;
pub use text::Str;
pub use topics::{Found, Position, Topic, Topics};
pub use zk_migration::{ZkMigration, ZooKeeperCopy};

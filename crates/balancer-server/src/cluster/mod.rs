//! Reads a live cluster, and sends requests to it.

mod cpu;
mod hidden_topics;
mod links;
mod live;
mod load;
mod model;
mod newest;
mod observer;
mod offsets;
mod requests;
mod sender;
mod state;
mod topic_settings;

pub use cpu::{CpuReader, CpuUsage};
pub use links::BrokerLinks;
pub use live::LiveCluster;
pub use load::{Confidence, LoadMeter, PartitionSample, Sample};
pub(crate) use model::to_model_during_moves;
pub use model::{differences_of_model, to_model};
pub use observer::{Observer, observed_cluster};
pub use offsets::OffsetReader;
pub use sender::{Reachable, RequestSender};
pub use state::{BrokerInfo, ClusterState, DiskInfo, PartitionInfo, StateReader, TopicInfo};
pub(crate) use topic_settings::MIN_IN_SYNC;
pub use topic_settings::min_in_sync;

use std::time::Duration;

/// The timeout of requests to a single broker.
pub const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// A shorter timeout, for requests to several brokers: one that hangs must not delay the others for long.
pub const OBSERVE_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for log directories that a plan or an operation depends on. A broker with many partitions needs seconds.
const DISKS_TIMEOUT: Duration = Duration::from_secs(5);

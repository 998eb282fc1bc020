//! What a change would do: the decisions that a controller would make, on a copy of the image.

mod decommission;
mod fence;
mod memory;
mod upgrade;

pub use decommission::{Decommission, Move, UnplaceablePartition, brokers_named, decommission};
pub use fence::{Fence, fence};
pub use memory::{Memory, memory};
pub use upgrade::{IncompatibleNode, Upgrade, UpgradeQuorum, unchecked_address, upgrade};

use quorate_base::NodeId;
use quorate_metadata::Image;
use std::fmt;

/// A question with invalid arguments.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidQuestion(pub String);

/// A partition by name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TopicPartition {
    /// The topic.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

fn named(image: &Image, key: (quorate_base::Uuid, i32)) -> TopicPartition {
    let topic = image.topics.by_id(key.0).map(|it| it.name.to_string()).unwrap_or_default();
    TopicPartition { topic, partition: key.1 }
}

/// All of these must be registered brokers.
fn check_registered(image: &Image, brokers: &[NodeId]) -> Result<(), InvalidQuestion> {
    let unknown: Vec<NodeId> =
        brokers.iter().copied().filter(|id| image.cluster.broker(*id).is_none()).collect();
    if unknown.is_empty() {
        return Ok(());
    }
    let known: Vec<NodeId> = image.cluster.brokers().map(|it| it.id).collect();
    Err(InvalidQuestion(format!("no broker is registered as {unknown:?}; there are {known:?}")))
}

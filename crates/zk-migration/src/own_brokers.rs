//! Tells this quorum's brokers from those of another cluster with the same ids.
//!
//! A rehearsal runs on copies. The log of a copied quorum names the original brokers, with their real epochs, and these would obey it.
//! A broker can also get the address of the wrong quorum. In both cases it would set aside the logs of all later topics.

use quorate_base::NodeId;
use quorate_metadata::Broker;
use quorate_zookeeper::{BrokerNode, ClusterState};
use std::collections::{BTreeMap, BTreeSet};

/// What one leader has seen of the brokers. Nothing is forgotten, because a broker's session with ZooKeeper may end for a while.
#[derive(Default)]
pub(crate) struct OwnBrokers {
    /// They have sent a heartbeat to this leader.
    heard: BTreeSet<NodeId>,
    /// The last znode of each broker.
    listed: BTreeMap<NodeId, BrokerNode>,
}

impl OwnBrokers {
    pub(crate) fn note_heartbeats(&mut self, brokers: &[NodeId]) {
        self.heard.extend(brokers);
    }

    pub(crate) fn note_znodes(&mut self, zookeeper: &ClusterState) {
        self.listed.extend(zookeeper.brokers.clone());
    }

    /// Whether the broker uses this quorum. Its znode does not show that: a copy of ZooKeeper has it until its session ends.
    pub(crate) fn has_heard(&self, broker: NodeId) -> bool {
        self.heard.contains(&broker)
    }

    /// Whether ZooKeeper had the broker at the address to which requests would go.
    pub(crate) fn is_listed(&self, broker: &Broker, listener: &str) -> bool {
        self.listed.get(&broker.id).is_some_and(|it| has_address(it, broker, listener))
    }
}

/// Whether a znode and a registration have the same address for this listener, or none.
pub(crate) fn has_address(node: &BrokerNode, broker: &Broker, listener: &str) -> bool {
    broker.listener(listener).map(|it| (it.host.as_str(), it.port)) == node.listener(listener)
}

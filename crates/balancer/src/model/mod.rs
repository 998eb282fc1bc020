//! The balancer's model of a cluster: brokers, disks, topics, the load of each partition, and the location of its
//! replicas. A [`ClusterBuilder`] creates it, from a file or a live cluster.

mod builder;
mod locate;
mod placement;

pub use builder::{ClusterBuilder, ModelError, NewPartition};
pub(crate) use locate::Locator;
pub use placement::{Partition, Placement};

use quorate_base::NodeId;
use std::ops::Range;

/// The index of a broker in [`Cluster::brokers`].
pub type BrokerIndex = u16;

/// Whether a broker can hold replicas.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum BrokerState {
    /// The broker works normally.
    #[default]
    Alive,
    /// The broker is offline. Its replicas must move to other brokers.
    Dead,
}

/// A broker and its capacity.
#[derive(Clone, PartialEq, Debug)]
pub struct Broker {
    /// Kafka's `node.id`.
    pub id: NodeId,
    /// `broker.rack`. A broker without a rack counts as a separate rack, or uses its host as the rack.
    pub rack: String,
    /// The machine. Brokers on one host share its network and CPU.
    pub host: String,
    /// Whether the broker is online.
    pub state: BrokerState,
    /// CPU capacity, in percent of one core: 1600 means 16 cores.
    pub cpu: f64,
    /// Capacity for inbound traffic, in KB/s.
    pub network_in_kb: f64,
    /// Capacity for outbound traffic, in KB/s.
    pub network_out_kb: f64,
}

/// One of a broker's log directories.
#[derive(Clone, PartialEq, Debug)]
pub struct Disk {
    pub broker: BrokerIndex,
    /// The log directory's path.
    pub path: String,
    pub capacity_mb: f64,
    /// Whether the disk works. The replicas on a failed disk are offline and must move.
    pub is_alive: bool,
}

/// A topic. Its partitions are numbered from 0.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Topic {
    pub name: String,
    /// The index of partition 0 in the model.
    pub first_partition: u32,
}

/// The load of a partition on the brokers that have its replicas.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Load {
    /// Size of each replica in MB.
    pub size_mb: f32,
    /// Traffic from producers, in KB/s. Every replica receives it.
    pub in_kb: f32,
    /// Traffic from the leader to consumers and followers, in KB/s.
    pub out_kb: f32,
    /// CPU of the leader, in percent of one core.
    pub leader_cpu: f32,
    /// CPU of each follower, in percent of one core.
    pub follower_cpu: f32,
}

/// The current state of a cluster.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// All brokers, including offline ones, sorted by id.
    pub brokers: Vec<Broker>,
    /// All disks, by broker.
    pub disks: Vec<Disk>,
    /// All topics, in the order of their partitions.
    pub topics: Vec<Topic>,
    /// The load of each partition.
    pub loads: Vec<Load>,
    /// The location of all replicas.
    pub placement: Placement,
    /// For each broker, the index of its first disk in `disks`. There is one more entry at the end.
    first_disk: Vec<u32>,
    /// For each broker, the number of its rack.
    rack_of: Vec<u16>,
    topic_of: Locator,
}

impl Cluster {
    /// Number of partitions.
    pub fn partitions(&self) -> usize {
        self.loads.len()
    }

    /// The broker with this id.
    pub fn broker(&self, id: NodeId) -> Option<BrokerIndex> {
        let index = self.brokers.binary_search_by_key(&id, |broker| broker.id).ok()?;
        BrokerIndex::try_from(index).ok()
    }

    /// A broker's disks.
    pub fn disks_of(&self, broker: BrokerIndex) -> &[Disk] {
        let broker = usize::from(broker);
        &self.disks[self.first_disk[broker] as usize..self.first_disk[broker + 1] as usize]
    }

    /// The running brokers that have a failed disk.
    pub(crate) fn with_failed_disk(&self) -> impl Iterator<Item = BrokerIndex> {
        let running = (0..).zip(&self.brokers).filter(|(_, it)| it.state == BrokerState::Alive);
        running.map(|(at, _)| at).filter(|at| self.disks_of(*at).iter().any(|it| !it.is_alive))
    }

    /// Whether the replica in this slot of the placement is on a disk that has failed.
    pub(crate) fn is_on_failed_disk(&self, slot: u32) -> bool {
        let disks = self.disks_of(self.placement.brokers[slot as usize]);
        disks.get(self.placement.disk(slot)).is_some_and(|it| !it.is_alive)
    }

    /// The index of a broker's first disk in `disks`.
    pub(crate) fn first_disk(&self, broker: BrokerIndex) -> usize {
        self.first_disk[usize::from(broker)] as usize
    }

    /// The same cluster with an additional broker at the end, and with other replicas.
    pub(crate) fn with_one_more(&self, broker: Broker, placement: Placement) -> Cluster {
        let mut cluster = self.clone();
        cluster.brokers.push(broker);
        cluster.first_disk.push(crate::number::index_u32(self.disks.len()));
        let racks = self.rack_of.iter().max().map_or(0, |last| last + 1);
        cluster.rack_of.push(racks);
        cluster.placement = placement;
        cluster
    }

    /// The cluster after a plan was executed.
    pub fn after(&self, plan: &crate::Plan) -> Cluster {
        Cluster { placement: plan.placement.clone(), ..self.clone() }
    }

    /// The total capacity of a broker's working disks, in MB.
    pub fn disk_mb(&self, broker: BrokerIndex) -> f64 {
        let alive = self.disks_of(broker).iter().filter(|disk| disk.is_alive);
        alive.map(|disk| disk.capacity_mb).sum()
    }

    /// The number of a broker's rack. Brokers of one rack have the same.
    pub fn rack(&self, broker: BrokerIndex) -> u16 {
        self.rack_of[usize::from(broker)]
    }

    /// The rack number of each broker.
    pub(crate) fn racks(&self) -> &[u16] {
        &self.rack_of
    }

    /// The index of a partition's topic in [`Cluster::topics`].
    pub fn topic_of(&self, partition: u32) -> usize {
        self.topic_of.find(partition, |it| self.topics.get(it).map(|it| it.first_partition))
    }

    /// A topic's partitions.
    pub fn partitions_of(&self, topic: usize) -> Range<u32> {
        let next = self.topics.get(topic + 1).map(|it| it.first_partition);
        let end = next.unwrap_or_else(|| crate::number::index_u32(self.loads.len()));
        self.topics[topic].first_partition..end
    }

    /// The partition with this number in this topic.
    pub fn partition_named(&self, topic: &str, number: u32) -> Option<u32> {
        let topic = self.topics.iter().position(|it| it.name == topic)?;
        let partition = self.topics[topic].first_partition.checked_add(number)?;
        self.partitions_of(topic).contains(&partition).then_some(partition)
    }

    /// The topic name and the partition's index in it.
    pub fn name_of(&self, partition: u32) -> (&str, u32) {
        let topic = &self.topics[self.topic_of(partition)];
        (&topic.name, partition - topic.first_partition)
    }
}

//! Brokers that are dead, partitions without a leader, and moves to missing replicas. Operations wait for a while, because most
//! of these outages end.

use crate::cluster::{ObservedCluster, ObservedPartition, TopicPartition};
use quorate_base::{NodeId, Time};
use std::collections::{BTreeMap, BTreeSet};

/// Each outage, with the time at which operations stop waiting for its end.
#[derive(Clone, PartialEq, Hash, Debug, Default)]
pub(crate) struct Outages {
    brokers: BTreeMap<NodeId, Time>,
    partitions: BTreeMap<TopicPartition, Time>,
    moves: BTreeMap<TopicPartition, Time>,
}

/// The outages that operations no longer wait for.
#[derive(Debug)]
pub(crate) struct Lost {
    pub brokers: BTreeSet<NodeId>,
    /// They have no leader, so nobody can copy their data.
    pub partitions: BTreeSet<TopicPartition>,
    /// Their reassignment waits for a replica on a failed disk.
    pub moves: BTreeSet<TopicPartition>,
}

impl Outages {
    /// Applies an observation. Operations wait for new outages until that time.
    pub fn update(&mut self, cluster: &ObservedCluster, until: Time) {
        let dead = cluster.brokers.iter().filter(|(_, it)| !it.is_alive);
        self.brokers = continued(&self.brokers, dead.map(|(id, _)| id), until);
        let offline = cluster.partitions.iter().filter(|(_, it)| it.leader.is_none());
        self.partitions = continued(&self.partitions, offline.map(|(name, _)| name), until);
        let stuck = cluster.partitions.iter().filter(|(_, it)| awaits_failed_disk(cluster, it));
        self.moves = continued(&self.moves, stuck.map(|(name, _)| name), until);
    }

    pub fn lost(&self, now: Time) -> Lost {
        Lost {
            brokers: due(&self.brokers, now),
            partitions: due(&self.partitions, now),
            moves: due(&self.moves, now),
        }
    }

    #[cfg(feature = "mutants")]
    pub fn times(&mut self) -> impl Iterator<Item = &mut Time> {
        self.brokers.values_mut().chain(self.partitions.values_mut()).chain(self.moves.values_mut())
    }
}

/// A replica that is not yet created looks the same for a moment, and the metadata does not call the lost one offline.
fn awaits_failed_disk(cluster: &ObservedCluster, partition: &ObservedPartition) -> bool {
    let target = partition.target.iter().flatten();
    let mut behind =
        target.filter(|id| cluster.is_alive(**id) && !partition.in_sync.contains(id)).peekable();
    behind.peek().is_some() && behind.all(|id| cluster.is_on_failed_disk(partition, *id))
}

fn continued<'a, K: Ord + Clone + 'a>(
    known: &BTreeMap<K, Time>,
    now: impl Iterator<Item = &'a K>,
    until: Time,
) -> BTreeMap<K, Time> {
    now.map(|key| (key.clone(), known.get(key).copied().unwrap_or(until))).collect()
}

fn due<K: Ord + Clone>(known: &BTreeMap<K, Time>, now: Time) -> BTreeSet<K> {
    known.iter().filter(|(_, at)| **at <= now).map(|(key, _)| key.clone()).collect()
}

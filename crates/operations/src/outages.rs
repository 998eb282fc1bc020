//! Brokers that are dead and partitions without a leader. Operations wait for them for a while, because most come back.

use crate::cluster::{ObservedCluster, TopicPartition};
use quorate_base::{NodeId, Time};
use std::collections::{BTreeMap, BTreeSet};

/// Each outage, with the time at which operations stop waiting for its end.
#[derive(Clone, PartialEq, Hash, Debug, Default)]
pub(crate) struct Outages {
    brokers: BTreeMap<NodeId, Time>,
    partitions: BTreeMap<TopicPartition, Time>,
}

/// The outages that operations no longer wait for.
#[derive(Debug)]
pub(crate) struct Lost {
    pub brokers: BTreeSet<NodeId>,
    /// They have no leader, so nobody can copy their data.
    pub partitions: BTreeSet<TopicPartition>,
}

impl Outages {
    /// Applies an observation. Operations wait for new outages until that time.
    pub fn update(&mut self, cluster: &ObservedCluster, until: Time) {
        let dead = cluster.brokers.iter().filter(|(_, it)| !it.is_alive);
        self.brokers = continued(&self.brokers, dead.map(|(id, _)| id), until);
        let offline = cluster.partitions.iter().filter(|(_, it)| it.leader.is_none());
        self.partitions = continued(&self.partitions, offline.map(|(name, _)| name), until);
    }

    pub fn lost(&self, now: Time) -> Lost {
        Lost { brokers: due(&self.brokers, now), partitions: due(&self.partitions, now) }
    }

    #[cfg(feature = "mutants")]
    pub fn times(&mut self) -> impl Iterator<Item = &mut Time> {
        self.brokers.values_mut().chain(self.partitions.values_mut())
    }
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

//! Whether a partition has the copies that it should have.

use crate::config::ControllerConfig;
use crate::decide::configs::MIN_INSYNC_REPLICAS;
use quorate_base::{NodeId, Uuid};
use quorate_metadata::{ConfigResource, Image, Partition, Str};
use std::collections::BTreeMap;
use std::fmt;

/// How many replicas a broker needs in sync to accept a producer with acks=all.
///
/// Elections use another number ([`crate::cluster_view::TopicElectionConfig`]). As in Kafka, that one ignores the settings of single
/// brokers, and is limited by the replicas of partition 0.
pub struct RequiredInSync<'a> {
    image: &'a Image,
    in_files: usize,
    in_own_files: BTreeMap<NodeId, i32>,
    /// The last topic, and its own value.
    of_topic: Option<(Uuid, Option<usize>)>,
    of_leaders: BTreeMap<Option<NodeId>, usize>,
}

impl<'a> RequiredInSync<'a> {
    /// Assumes that the brokers' files have the `min.insync.replicas` of `config`.
    pub fn new(image: &'a Image, config: &ControllerConfig) -> RequiredInSync<'a> {
        let in_files = usize::try_from(config.settings.min_insync_replicas).unwrap_or(0);
        let in_own_files = config.min_isr_of_brokers.clone();
        RequiredInSync {
            image,
            in_files,
            in_own_files,
            of_topic: None,
            of_leaders: BTreeMap::new(),
        }
    }

    /// The number for a partition of this topic, at its present leader.
    pub fn of(&mut self, topic: Uuid, partition: &Partition) -> usize {
        let configured = self.of_topic(topic).unwrap_or_else(|| self.of_leader(partition.leader()));
        configured.min(partition.replicas().len())
    }

    fn of_topic(&mut self, id: Uuid) -> Option<usize> {
        if self.of_topic.is_none_or(|(last, _)| last != id) {
            let resource = ConfigResource::topic(self.image.topics.by_id(id)?.name.clone());
            self.of_topic =
                Some((id, number(self.image.configs.value(&resource, MIN_INSYNC_REPLICAS))));
        }
        self.of_topic?.1
    }

    fn of_leader(&mut self, leader: Option<NodeId>) -> usize {
        let configs = &self.image.configs;
        *self.of_leaders.entry(leader).or_insert_with(|| {
            let value = match leader {
                Some(id) => configs.node_value(id, MIN_INSYNC_REPLICAS),
                None => configs.value(&ConfigResource::default_broker(), MIN_INSYNC_REPLICAS),
            };
            let in_own_file = || usize::try_from(*self.in_own_files.get(&leader?)?).ok();
            number(value).or_else(in_own_file).unwrap_or(self.in_files)
        })
    }
}

fn number(value: Option<&Str>) -> Option<usize> {
    quorate_config::trimmed(value?).parse().ok()
}

/// What is wrong with a partition, the worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum PartitionProblem {
    /// Clients can neither read nor write it.
    NoLeader,
    /// Fewer replicas are in sync than `min.insync.replicas`: producers with acks=all are refused.
    BelowMinIsr,
    /// Replicas are missing, and if one more fails, producers with acks=all are refused.
    AtMinIsr,
    /// Replicas are missing.
    UnderReplicated,
}

impl PartitionProblem {
    /// The worst problem of a partition; `None` if all of its replicas are in sync and it has a leader. Replicas that a
    /// reassignment adds are not expected to be in sync yet.
    pub fn of(partition: &Partition, min_isr: usize) -> Option<PartitionProblem> {
        let in_sync = partition.isr().len();
        let expected = partition.replicas().len().saturating_sub(partition.adding().len());
        if partition.leader().is_none() {
            Some(PartitionProblem::NoLeader)
        } else if in_sync >= expected && in_sync >= min_isr {
            None
        } else if in_sync < min_isr {
            Some(PartitionProblem::BelowMinIsr)
        } else if in_sync == min_isr {
            Some(PartitionProblem::AtMinIsr)
        } else {
            Some(PartitionProblem::UnderReplicated)
        }
    }
}

impl fmt::Display for PartitionProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            PartitionProblem::NoLeader => "no leader",
            PartitionProblem::BelowMinIsr => "below min.insync.replicas",
            PartitionProblem::AtMinIsr => "at min.insync.replicas",
            PartitionProblem::UnderReplicated => "replicas are missing",
        })
    }
}

/// The number of partitions with each problem. A partition counts once, for its worst one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ProblemCounts {
    pub no_leader: usize,
    pub below_min_isr: usize,
    pub at_min_isr: usize,
    pub under_replicated: usize,
}

impl ProblemCounts {
    /// Looks at every partition.
    pub fn count(image: &Image, config: &ControllerConfig) -> ProblemCounts {
        let mut required = RequiredInSync::new(image, config);
        let mut counts = ProblemCounts::default();
        for topic in image.topics.iter_by_id() {
            for (_, partition) in image.topics.partitions(topic.id) {
                counts.add(PartitionProblem::of(partition, required.of(topic.id, partition)));
            }
        }
        counts
    }

    fn of(&mut self, problem: PartitionProblem) -> &mut usize {
        match problem {
            PartitionProblem::NoLeader => &mut self.no_leader,
            PartitionProblem::BelowMinIsr => &mut self.below_min_isr,
            PartitionProblem::AtMinIsr => &mut self.at_min_isr,
            PartitionProblem::UnderReplicated => &mut self.under_replicated,
        }
    }

    /// A partition has this problem now.
    pub fn add(&mut self, problem: Option<PartitionProblem>) {
        if let Some(problem) = problem {
            *self.of(problem) += 1;
        }
    }

    /// A partition had this problem until now.
    pub fn remove(&mut self, problem: Option<PartitionProblem>) {
        if let Some(problem) = problem {
            let count = self.of(problem);
            *count = count.saturating_sub(1);
        }
    }
}

#[cfg(test)]
#[test]
fn file_of_the_leader_counts() {
    let mut config =
        ControllerConfig { min_isr_of_brokers: [(NodeId(1), 2)].into(), ..Default::default() };
    config.settings.min_insync_replicas = 3;
    let image = Image::empty();
    let mut required = RequiredInSync::new(&image, &config);
    assert_eq!([1, 2].map(|id| required.of_leader(Some(NodeId(id)))), [2, 3]);
}

//! Counts the partitions without enough copies, and logs when producers begin to be refused.

use crate::metrics::sample::ReassignmentStats;
use quorate_controller::{ControllerConfig, PartitionProblem, ProblemCounts, RequiredInSync};
use quorate_metadata::{ConfigResourceKind, Image, Partition};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

/// Partitions that a log line names.
const NAMED_MAX: usize = 5;

/// The counts for the newest image.
#[derive(Debug, Default)]
pub struct PartitionProblems {
    config: ControllerConfig,
    counts: Mutex<Option<ProblemCounts>>,
    stuck_moves: AtomicUsize,
}

impl PartitionProblems {
    /// `config` has the node's defaults for topics.
    pub fn new(config: ControllerConfig) -> PartitionProblems {
        PartitionProblems { config, ..Default::default() }
    }

    /// The counts for the last image that was compared.
    pub fn counts(&self) -> ProblemCounts {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner).unwrap_or_default()
    }

    /// The number of stuck reassignments in that image.
    pub fn stuck_moves(&self) -> usize {
        self.stuck_moves.load(Ordering::Relaxed)
    }

    /// Compares two images. Returns the names of some partitions whose producers with acks=all are refused from now on, and
    /// their total number.
    pub fn compare(&self, older: &Image, newer: &Image) -> (Vec<String>, usize) {
        let known = *self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let diff = older.diff(newer);
        let is_rule = |kind| matches!(kind, ConfigResourceKind::Topic | ConfigResourceKind::Broker);
        let has_new_rules = diff.configs().any(|it| is_rule(it.key.kind));
        let [mut before, mut after] =
            [older, newer].map(|it| RequiredInSync::new(it, &self.config));
        let mut counts = known.unwrap_or_default();
        let (mut names, mut refused) = (Vec::new(), 0);
        for change in diff.partitions() {
            let (topic, index) = change.key;
            let problem = |required: &mut RequiredInSync<'_>, partition: &Partition| {
                // Looking up the topic is most of the work, and a partition without a leader does not need it.
                let min_isr = partition.leader().map_or(0, |_| required.of(topic, partition));
                PartitionProblem::of(partition, min_isr)
            };
            let old = change.old.and_then(|it| problem(&mut before, it));
            let new = change.new.and_then(|it| problem(&mut after, it));
            counts.remove(old);
            counts.add(new);
            if new == Some(PartitionProblem::BelowMinIsr) && old != new {
                refused += 1;
                if names.len() < NAMED_MAX
                    && let Some(topic) = newer.topics.by_id(topic)
                {
                    names.push(format!("{}-{index}", topic.name));
                }
            }
        }
        // Configurations change rarely, and may concern any partition.
        if known.is_none() || has_new_rules {
            counts = ProblemCounts::count(newer, &self.config);
        }
        *self.counts.lock().unwrap_or_else(PoisonError::into_inner) = Some(counts);
        self.stuck_moves.store(ReassignmentStats::count_stuck(newer), Ordering::Relaxed);
        (names, refused)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::Uuid;
    use quorate_protocol::MetadataRecord;
    use quorate_protocol::records::{
        ConfigRecord, PartitionChangeRecord, PartitionRecord, TopicRecord,
    };

    const TOPIC: Uuid = Uuid::from_u128(7);

    #[test]
    fn counts_follow_isrs_and_configurations() {
        let problems = PartitionProblems::default();
        let mut image = Image::empty();
        let mut step = |record: MetadataRecord| {
            let older = image.clone();
            image.apply(&record).unwrap();
            let (names, _) = problems.compare(&older, &image);
            let it = problems.counts();
            assert_eq!(it, ProblemCounts::count(&image, &ControllerConfig::default()));
            let counts = [it.no_leader, it.below_min_isr, it.at_min_isr, it.under_replicated];
            (counts, names.join(","))
        };
        let isr = |isr: &[i32], leader: i32| {
            MetadataRecord::PartitionChange(PartitionChangeRecord {
                topic_id: TOPIC,
                partition_id: 0,
                isr: Some(isr.to_vec()),
                leader,
                ..Default::default()
            })
        };
        let min = |value: &str| {
            MetadataRecord::Config(ConfigRecord {
                resource_type: 2,
                resource_name: "t".into(),
                name: "min.insync.replicas".into(),
                value: Some(value.into()),
                ..Default::default()
            })
        };
        step(TopicRecord { name: "t".into(), topic_id: TOPIC, ..Default::default() }.into());
        let partition = PartitionRecord {
            topic_id: TOPIC,
            partition_id: 0,
            replicas: vec![1, 2, 3],
            isr: vec![1, 2, 3],
            leader: 1,
            ..Default::default()
        };
        assert_eq!(step(partition.into()).0, [0, 0, 0, 0]);
        assert_eq!(step(isr(&[1, 2], 1)).0, [0, 0, 0, 1]);
        assert_eq!(step(min("2")).0, [0, 0, 1, 0]);
        assert_eq!(step(isr(&[1], 1)), ([0, 1, 0, 0], "t-0".to_owned()));
        assert_eq!(step(isr(&[1], -1)).0, [1, 0, 0, 0]);
        assert_eq!(step(isr(&[1, 2, 3], 1)).0, [0, 0, 0, 0]);
    }
}

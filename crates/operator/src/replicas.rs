//! What the planner needs to know of all partitions. They are counted again only after one of them has changed.

use quorate_base::NodeId;
use quorate_metadata::Image;
use quorate_reconciler::BALANCER_TOPIC_PREFIX;
use std::collections::BTreeMap;

/// The replicas on one broker.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HeldReplicas {
    pub count: u64,
    /// The name of one of them that has no leader.
    pub offline_partition: Option<String>,
    /// The name of one of them that has no other replica in sync.
    pub only_copy: Option<String>,
}

/// A summary of the partitions of an image.
#[derive(Default)]
pub struct Replicas {
    /// The image that it describes.
    image: Option<Image>,
    /// Also for brokers that are not registered.
    pub by_broker: BTreeMap<NodeId, HeldReplicas>,
    /// The topic with the most replicas in one partition, and their number. The balancer's own topics do not count: a drain reduces
    /// their replicas if too few brokers remain.
    pub widest_topic: Option<(String, usize)>,
}

impl Replicas {
    /// Describes this image from now on. Returns whether it had to count.
    pub fn update(&mut self, image: &Image) -> bool {
        // The comparison skips all that the two images share.
        let is_same = |old: &Image| old.diff(image).partitions().next().is_none();
        let must_count = !self.image.as_ref().is_some_and(is_same);
        if must_count {
            *self = Replicas::count(image);
        }
        self.image = Some(image.clone());
        must_count
    }

    fn count(image: &Image) -> Replicas {
        let mut all = Replicas::default();
        for topic in image.topics.iter_by_name() {
            let is_fixed = !topic.name.starts_with(BALANCER_TOPIC_PREFIX);
            for (index, partition) in image.topics.partitions(topic.id) {
                let width = partition.replicas().len().saturating_sub(partition.removing().len());
                if is_fixed && all.widest_topic.as_ref().is_none_or(|(_, most)| width > *most) {
                    all.widest_topic = Some((topic.name.to_string(), width));
                }
                for id in partition.replicas() {
                    let held = all.by_broker.entry(*id).or_default();
                    held.count += 1;
                    if held.only_copy.is_none() && partition.isr().iter().all(|it| it == id) {
                        held.only_copy = Some(format!("{}-{index}", topic.name));
                    }
                    if partition.leader().is_none() && held.offline_partition.is_none() {
                        held.offline_partition = Some(format!("{}-{index}", topic.name));
                    }
                }
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::{Prng, Uuid};
    use quorate_protocol::records::{PartitionRecord, TopicRecord};

    #[test]
    fn only_changed_partitions_are_counted_again() {
        let (mut image, mut replicas) = (Image::empty(), Replicas::default());
        let topic_id = Uuid::random(&mut Prng::new(1));
        let topic = TopicRecord { name: "t".into(), topic_id, ..Default::default() };
        image.apply(&topic.into()).unwrap();
        for (partition_id, leader) in [(0, 1), (1, -1)] {
            let partition = PartitionRecord {
                partition_id,
                topic_id,
                leader,
                leader_epoch: 0,
                partition_epoch: 0,
                replicas: vec![1, 2],
                isr: vec![1],
                ..Default::default()
            };
            image.apply(&partition.into()).unwrap();
            assert!(replicas.update(&image) && !replicas.update(&image));
        }
        let held =
            HeldReplicas { count: 2, offline_partition: Some("t-1".to_owned()), only_copy: None };
        assert_eq!(replicas.by_broker[&NodeId(1)].only_copy.as_deref(), Some("t-0"));
        assert_eq!(replicas.by_broker[&NodeId(2)], held);
        assert_eq!(replicas.widest_topic, Some(("t".to_owned(), 2)));
    }

    #[test]
    fn topics_of_the_balancer_need_no_brokers() {
        let (mut image, mut random) = (Image::empty(), Prng::new(1));
        for (name, replicas) in [("__quorate_operations", vec![1, 2, 3]), ("t", vec![1, 2])] {
            let topic_id = Uuid::random(&mut random);
            let topic = TopicRecord { name: name.into(), topic_id, ..Default::default() };
            image.apply(&topic.into()).unwrap();
            let isr = replicas.clone();
            let partition = PartitionRecord {
                partition_id: 0,
                topic_id,
                leader: 1,
                leader_epoch: 0,
                partition_epoch: 0,
                replicas,
                isr,
                ..Default::default()
            };
            image.apply(&partition.into()).unwrap();
        }
        let replicas = Replicas::count(&image);
        assert_eq!(replicas.widest_topic, Some(("t".to_owned(), 2)));
        assert_eq!(replicas.by_broker[&NodeId(3)].count, 1, "the broker is not empty");
    }
}

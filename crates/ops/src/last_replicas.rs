//! Partitions of which only one broker has all records. If it starts without them, it leads with an empty log, and the other replicas
//! delete theirs.

use crate::what_if::TopicPartition;
use quorate_base::{NodeId, Uuid};
use quorate_controller::cluster_view::has_directory_online;
use quorate_metadata::{Image, Partition};

fn last_replicas(
    image: &Image,
    broker: NodeId,
) -> impl Iterator<Item = (TopicPartition, &Partition)> {
    image.topics.on_broker(broker).filter_map(move |(topic, index)| {
        let (topic, it) = image.topics.by_id(topic).zip(image.topics.partition(topic, index))?;
        let is_last = match (it.isr(), it.elr()) {
            ([], []) => it.last_known_elr() == [broker],
            (isr, elr) => isr.iter().chain(elr).all(|id| *id == broker),
        };
        is_last.then(|| (TopicPartition { topic: topic.name.to_string(), partition: index }, it))
    })
}

/// One of the log directories for a broker's next start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NextDirectory {
    /// A process holds its lock.
    InUse(Uuid),
    /// No process holds its lock. If the running broker has that id, this is a copy.
    Unused(Uuid),
    /// It cannot be read.
    Failed,
}

/// A partition whose last complete replica this broker would lose if it started with these directories.
pub fn lost_partition(
    image: &Image,
    broker: NodeId,
    next: &[NextDirectory],
) -> Option<TopicPartition> {
    let running = image.cluster.broker(broker).filter(|it| it.is_active());
    let is_dropped = |id: Uuid| {
        let works = running.is_some_and(|it| it.directories.contains(&id));
        let may_be_it = |it: &NextDirectory| match *it {
            NextDirectory::InUse(other) => other == id,
            NextDirectory::Unused(other) => other == id && !works,
            NextDirectory::Failed => !works,
        };
        !id.is_reserved() && !next.iter().any(may_be_it)
    };
    let mut all = last_replicas(image, broker);
    all.find(|(_, it)| it.directory_on(broker).is_some_and(is_dropped)).map(|(name, _)| name)
}

/// Why this broker must not start yet: it would erase replicas on running brokers. `has` says whether its disks have a partition.
///
/// Replicas on stopped brokers only get a warning. No election can choose them, and their brokers may wait for this one.
pub fn check_start(
    image: &Image,
    broker: NodeId,
    has: impl Fn(&TopicPartition) -> bool,
) -> Result<Option<String>, String> {
    let missing =
        last_replicas(image, broker).filter(|(name, it)| it.replicas().len() > 1 && !has(name));
    let (electable, others): (Vec<_>, Vec<_>) = missing.partition(|(_, it)| {
        let runs = |id| image.cluster.broker(id).is_some_and(|it| it.is_active());
        it.replicas()
            .iter()
            .any(|id| *id != broker && runs(*id) && has_directory_online(image, it, *id))
    });
    let lacks = |count, example| {
        format!(
            "log.dirs lacks the last complete replica of {count} partition(s), such as {example}"
        )
    };
    if let Some((example @ TopicPartition { topic, partition }, _)) = electable.first() {
        return Err(format!(
            "{}. The broker would lead with empty logs, and the other replicas would delete their records. Put its disk back. If that is \
             lost for good, elect another replica for each, which may lack the last records: kafka-leader-election.sh --election-type \
             unclean --topic {topic} --partition {partition}. `quorate explain partitions` lists those that wait for broker {broker}",
            lacks(electable.len(), example)
        ));
    }
    Ok(others.first().map(|(example, _)| {
        format!(
            "{}. The other replicas are offline, and will delete their records when they return. Copy their folders first",
            lacks(others.len(), example)
        )
    }))
}

#[cfg(test)]
mod tests {
    use super::NextDirectory::{Failed, InUse, Unused};
    use super::*;
    use quorate_protocol::records::{PartitionRecord, RegisterBrokerRecord, TopicRecord};

    const DISK: Uuid = Uuid::from_u128(201);

    /// One partition on brokers 1 and 2.
    fn cluster(isr: &[i32], elr: &[i32], running: i32) -> Image {
        let (mut image, topic_id) = (Image::empty(), Uuid::from_u128(200));
        let broker = RegisterBrokerRecord {
            broker_id: running,
            fenced: false,
            log_dirs: vec![DISK],
            ..Default::default()
        };
        let topic = TopicRecord { name: "a".into(), topic_id, ..Default::default() };
        let partition = PartitionRecord {
            topic_id,
            partition_id: 0,
            replicas: vec![1, 2],
            isr: isr.to_vec(),
            eligible_leader_replicas: Some(elr.to_vec()),
            directories: vec![DISK, Uuid::DIR_UNASSIGNED],
            ..Default::default()
        };
        for record in [broker.into(), topic.into(), partition.into()] {
            image.apply(&record).unwrap();
        }
        image
    }

    #[test]
    fn directory_with_a_last_replica_must_stay() {
        let is_lost = |isr, running, next| {
            lost_partition(&cluster(isr, &[], running), NodeId(1), &[next]).is_some()
        };
        let choices = [InUse(DISK), Unused(DISK), Failed, InUse(Uuid::from_u128(202))];
        assert_eq!(choices.map(|it| is_lost(&[1], 1, it)), [false, true, true, true]);
        assert_eq!(choices.map(|it| is_lost(&[1], 2, it)), [false, false, false, true]);
        assert_eq!(choices.map(|it| is_lost(&[1, 2], 1, it)), [false; 4]);
    }

    #[test]
    fn empty_broker_waits_only_if_it_would_erase_a_running_replica() {
        let check =
            |isr, elr, running, has| check_start(&cluster(isr, elr, running), NodeId(1), |_| has);
        assert!(check(&[1], &[], 2, false).unwrap_err().contains("--topic a --partition 0"));
        assert!(check(&[], &[1], 2, false).is_err());
        assert!(check(&[1], &[], 3, false).unwrap().is_some());
        for result in [
            check(&[1], &[], 2, true),
            check(&[], &[1, 2], 2, false),
            check(&[], &[], 2, false),
            check(&[2], &[], 2, false),
        ] {
            assert_eq!(result, Ok(None));
        }
    }
}

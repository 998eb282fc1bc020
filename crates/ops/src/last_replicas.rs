//! Partitions of which only one broker has all records. If it starts without them, it leads with an empty log, and the other replicas
//! delete theirs.

use crate::what_if::TopicPartition;
use quorate_base::{NodeId, Uuid};
use quorate_controller::cluster_view::ClusterView;
use quorate_metadata::{ConfigResource, ConfigResourceKind, Image, Partition};
use std::collections::{BTreeMap, BTreeSet};

/// The partitions with a replica on this broker.
pub fn replicas(
    image: &Image,
    broker: NodeId,
) -> impl Iterator<Item = (TopicPartition, &Partition)> {
    image.topics.on_broker(broker).filter_map(|(topic, index)| {
        let (topic, it) = image.topics.by_id(topic).zip(image.topics.partition(topic, index))?;
        Some((TopicPartition { topic: topic.name.to_string(), partition: index }, it))
    })
}

fn is_last(partition: &Partition, broker: NodeId) -> bool {
    match (partition.isr(), &partition.eligible()[..]) {
        ([], []) => partition.last_known_elr() == [broker],
        (isr, elr) => isr.iter().chain(elr).all(|id| *id == broker),
    }
}

/// Whether this broker can become the partition's leader without an unclean election, and before it has fetched anything.
pub fn is_next_leader(it: &Partition, broker: NodeId) -> bool {
    match it.leader() {
        Some(_) => it.isr().contains(&broker),
        None => {
            [it.isr(), &it.eligible(), it.last_known_elr()].iter().any(|ids| ids.contains(&broker))
        }
    }
}

/// A partition with other replicas that waits for a broker, although that runs. So the broker has returned with another disk.
pub(crate) fn recreated_partition(image: &Image) -> Option<(NodeId, TopicPartition)> {
    let config = Default::default();
    let view = ClusterView::new(image, &config);
    image.topics.without_leader().find_map(|(topic, index)| {
        let it = image.topics.partition(topic, index).filter(|it| it.replicas().len() > 1)?;
        let broker =
            it.replicas().iter().find(|id| is_last(it, **id) && view.may_lead(it, **id))?;
        let topic = image.topics.by_id(topic)?.name.to_string();
        Some((*broker, TopicPartition { topic, partition: index }))
    })
}

/// Fails if a change of this resource's `min.insync.replicas` would leave a partition offline for good. Any such change clears the
/// eligible leader replicas and the last leader (KIP-966).
fn check_min_isr_may_change(image: &Image, resource: &ConfigResource) -> Result<(), String> {
    let mut offline = image.topics.leaderless(Default::default());
    let waiting = offline.find(|it| {
        (resource.kind != ConfigResourceKind::Topic || *it.name == resource.name)
            && it.partition.isr().is_empty()
            && !(it.partition.elr().is_empty() && it.partition.last_known_elr().is_empty())
    });
    let Some(it) = waiting else { return Ok(()) };
    Err(format!(
        "partitions such as {}-{} have no leader. After a change of min.insync.replicas, Kafka no longer knows which of their replicas \
         are complete, and elects none. Start their brokers first",
        it.name, it.index
    ))
}

/// Fails if this value of a setting must wait until the resource's partitions have leaders. `None` removes the setting.
pub fn check_setting_may_change(
    image: &Image,
    resource: &ConfigResource,
    name: &str,
    value: Option<&str>,
) -> Result<(), String> {
    let is =
        |value: Option<&str>, word| value.is_some_and(|it| it.trim().eq_ignore_ascii_case(word));
    // The default may be in the controllers' files, which are not known here.
    let current = image.configs.value(resource, name).map(|it| it.as_str());
    let may_enable = is(value, "true") || (value.is_none() && is(current, "false"));
    match name {
        "min.insync.replicas" => check_min_isr_may_change(image, resource),
        "unclean.leader.election.enable" if may_enable => {
            let mut offline = image.topics.leaderless(Default::default());
            let found = offline
                .find(|it| resource.kind != ConfigResourceKind::Topic || *it.name == resource.name);
            found.map_or(Ok(()), |it| {
                Err(format!(
                    "partitions such as {}-{} have no leader. With unclean elections, a replica that lacks records would lead them, \
                     and the others would delete those records. Start their brokers first",
                    it.name, it.index
                ))
            })
        }
        _ => Ok(()),
    }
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
    let mut all = replicas(image, broker).filter(|(_, it)| is_last(it, broker));
    all.find(|(_, it)| it.directory_on(broker).is_some_and(is_dropped)).map(|(name, _)| name)
}

/// Why a broker must not start yet: it lacks partitions that it could come to lead.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Hold {
    /// The quorum may not have noticed which brokers have stopped. After a power cut, they leave the ISR in any order.
    UntilFenced,
    /// These other brokers may have all records of those partitions. Other partitions may wait for other brokers.
    UntilReturn(BTreeSet<NodeId>, Vec<TopicPartition>),
    /// No other replica of these partitions is known to be complete.
    UntilElection(Vec<TopicPartition>),
}

/// What a broker has to wait for. `is_settled`: the sessions from before a power cut have ended. `lacks` says whether the broker's
/// replica of a partition is gone, with the directory that held it. The quorum may not know that: see [`is_known_directory`].
pub fn hold(
    view: &ClusterView<'_>,
    broker: NodeId,
    is_settled: bool,
    lacks: impl Fn(&TopicPartition, Uuid) -> bool,
) -> Option<Hold> {
    let elects_any = |name: &TopicPartition| {
        let topic = view.image().topics.by_name(&name.topic);
        topic.is_some_and(|it| view.topic_rules(it).unclean_election)
    };
    hold_with(view.image(), broker, is_settled, lacks, elects_any)
}

/// `elects_any` says whether a partition may get an unclean election.
fn hold_with(
    image: &Image,
    broker: NodeId,
    is_settled: bool,
    lacks: impl Fn(&TopicPartition, Uuid) -> bool,
    elects_any: impl Fn(&TopicPartition) -> bool,
) -> Option<Hold> {
    let is_fenced = image.cluster.broker(broker).is_none_or(|it| it.fenced);
    let mut by_others = BTreeMap::<BTreeSet<NodeId>, Vec<_>>::new();
    for (name, it) in replicas(image, broker).filter(|(_, it)| it.replicas().len() > 1) {
        let eligible = it.eligible();
        let complete = || it.isr().iter().chain(&eligible);
        let is_next = is_next_leader(it, broker);
        let takes_any = elects_any(&name);
        let may_lead = is_next || takes_any && (it.leader().is_none() || !is_settled);
        if !may_lead || !it.directory_on(broker).is_some_and(|it| lacks(&name, it)) {
            continue;
        }
        if !is_fenced || it.leader().is_some() {
            return Some(Hold::UntilFenced);
        }
        // A last leader that has crashed is not eligible any more, but may still have more records than the others.
        let is_down = |id: &&NodeId| image.cluster.broker(**id).is_some_and(|it| !it.is_active());
        let last_leader = it.last_known_elr().iter().filter(is_down);
        let others = complete().chain(last_leader).copied().filter(|id| *id != broker).collect();
        by_others.entry(others).or_default().push(name);
    }
    // Elections come last, so that they can choose among the brokers that have returned.
    let (others, partitions) = by_others.pop_last()?;
    match others.is_empty() {
        true => Some(Hold::UntilElection(partitions)),
        false => Some(Hold::UntilReturn(others, partitions)),
    }
}

/// A partition that only this broker had, and that it lacks. Kafka would create it again, empty, and would not start once the disk
/// with the first folder is back. See [`hold`] for `lacks`.
pub fn lost_only_replica(
    image: &Image,
    broker: NodeId,
    lacks: impl Fn(&TopicPartition, Uuid) -> bool,
) -> Option<TopicPartition> {
    let mut alone = replicas(image, broker).filter(|(_, it)| it.replicas().len() == 1);
    alone
        .find(|(name, it)| it.directory_on(broker).is_some_and(|it| lacks(name, it)))
        .map(|it| it.0)
}

/// The [`hold`] of one of the `empty` brokers, which have lost all their disks. A partition that only they had has nothing left to lose.
pub fn hold_without_disks(
    image: &Image,
    broker: NodeId,
    empty: &BTreeSet<NodeId>,
    is_settled: bool,
) -> Option<Hold> {
    let has_copy = |it: &Partition| it.replicas().iter().any(|id| !empty.contains(id));
    let lacks = |name: &TopicPartition, _| find(image, name).is_some_and(has_copy);
    // The user may force an election at any time, and that takes any running replica.
    let is_forced = |_: &TopicPartition| true;
    Some(match hold_with(image, *empty.get(&broker)?, is_settled, lacks, is_forced)? {
        Hold::UntilReturn(others, partitions) if others.is_subset(empty) => {
            Hold::UntilElection(partitions)
        }
        Hold::UntilReturn(others, partitions) => Hold::UntilReturn(&others - empty, partitions),
        other => other,
    })
}

/// Whether the broker should start as after a crash, because it is an eligible leader for a replica that is gone. That ends its
/// eligibility for all partitions, so none may wait for a replica that it still has. See [`hold`] for `lacks`.
pub fn should_give_up_eligibility(
    image: &Image,
    broker: NodeId,
    lacks: impl Fn(&TopicPartition, Uuid) -> bool,
) -> bool {
    let eligible = replicas(image, broker)
        .filter(|(_, it)| it.elr().contains(&broker) && it.replicas().len() > 1);
    let (gone, kept): (Vec<_>, Vec<_>) =
        eligible.partition(|(name, it)| it.directory_on(broker).is_some_and(|it| lacks(name, it)));
    !gone.is_empty() && kept.iter().all(|(_, it)| it.leader().is_some())
}

/// The partitions that a stopped broker lacks, and for which a forced election would find no leader. Each comes with the brokers of its
/// other replicas. The broker may not be fenced yet. See [`hold`] for `lacks`.
pub fn without_running_replica(
    view: &ClusterView<'_>,
    broker: NodeId,
    lacks: impl Fn(&TopicPartition, Uuid) -> bool,
) -> BTreeMap<TopicPartition, Vec<NodeId>> {
    let runs =
        |it: &Partition| it.replicas().iter().any(|id| *id != broker && view.may_lead(it, *id));
    let others =
        |it: &Partition| it.replicas().iter().copied().filter(|id| *id != broker).collect();
    let lost = replicas(view.image(), broker)
        .filter(|(name, it)| it.directory_on(broker).is_some_and(|it| lacks(name, it)));
    lost.filter(|(_, it)| !runs(it)).map(|(name, it)| (name, others(it))).collect()
}

fn find<'a>(image: &'a Image, name: &TopicPartition) -> Option<&'a Partition> {
    image.topics.partition(image.topics.by_name(&name.topic)?.id, name.partition)
}

/// Whether this id of a replica's directory says where it is, or that it is lost. Otherwise the broker has not reported it, and may never
/// have created it.
pub fn is_known_directory(id: Uuid) -> bool {
    !id.is_reserved() || id == Uuid::DIR_LOST
}

#[cfg(test)]
mod tests {
    use super::NextDirectory::{Failed, InUse, Unused};
    use super::*;
    use quorate_controller::ControllerConfig;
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
            leader: if isr.contains(&running) { running } else { -1 },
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
    fn broker_without_disks_waits_only_for_replicas_that_are_left() {
        let waits = |empty: &[i32]| {
            let empty = empty.iter().copied().map(NodeId).collect();
            hold_without_disks(&cluster(&[1], &[], 3), NodeId(1), &empty, true).is_some()
        };
        assert_eq!([waits(&[1]), waits(&[1, 2]), waits(&[])], [true, false, false]);
    }

    #[test]
    fn broker_without_disks_cannot_win_a_forced_election() {
        let waits = |running| {
            hold_without_disks(&cluster(&[2], &[], running), NodeId(1), &[NodeId(1)].into(), true)
                .is_some()
        };
        assert_eq!([waits(3), waits(2)], [true, false]);
    }

    #[test]
    fn unclean_elections_may_choose_any_replica() {
        let mut config = ControllerConfig::default();
        config.settings.unclean_leader_election = true;
        let waits = |running, is_settled| {
            let image = cluster(&[2], &[], running);
            hold(&ClusterView::new(&image, &config), NodeId(1), is_settled, |_, _| true).is_some()
        };
        assert_eq!([waits(2, false), waits(2, true), waits(3, true)], [true, false, true]);
    }

    #[test]
    fn empty_broker_waits_while_it_could_lead() {
        let name = TopicPartition { topic: "a".to_owned(), partition: 0 };
        let election = Some(Hold::UntilElection(vec![name.clone()]));
        for (isr, elr, running, expected) in [
            (&[1, 2][..], &[][..], 1, Some(Hold::UntilFenced)),
            (&[1], &[], 2, election.clone()),
            (&[], &[1], 3, election),
            (&[], &[1, 2], 3, Some(Hold::UntilReturn([NodeId(2)].into(), vec![name]))),
            (&[2], &[1], 2, None),
            (&[], &[2], 3, None),
        ] {
            let (image, config) = (cluster(isr, elr, running), ControllerConfig::default());
            let view = ClusterView::new(&image, &config);
            assert_eq!(hold(&view, NodeId(1), false, |_, _| true), expected, "{isr:?} {elr:?}");
            assert_eq!(hold(&view, NodeId(1), false, |_, directory| directory != DISK), None);
        }
    }
}

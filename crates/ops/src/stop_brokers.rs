//! Whether brokers may stop together for a restart, also while partitions are being reassigned.

use crate::ObservedQuorum;
use crate::last_replicas::recreated_partition;
use crate::undo::Plan;
use crate::what_if::{TopicPartition, fence};
use quorate_base::NodeId;
use quorate_controller::cluster_view::ClusterView;
use quorate_controller::{ControllerConfig, RequiredInSync};
use quorate_metadata::{Image, Partition};
use std::time::Duration;

/// Fails if a partition would stop working, or would be left with too few replicas in sync when its reassignment completes or is
/// cancelled. A partition that has all its replicas and cannot spare even one does not count, because waiting does not help it.
/// `min_insync_replicas` is the value in the brokers' files.
pub fn may_stop_brokers(
    image: &Image,
    min_insync_replicas: i32,
    brokers: &[NodeId],
) -> Result<(), String> {
    let mut config = ControllerConfig::default();
    config.settings.min_insync_replicas = min_insync_replicas;
    let view = ClusterView::new(image, &config);
    if brokers.iter().any(|id| image.cluster.broker(*id).is_some()) {
        check_no_empty_broker(image)?;
    }
    let brokers: Vec<NodeId> = brokers.iter().copied().filter(|it| view.is_active(*it)).collect();
    let effect = fence(image, &config, &brokers).map_err(|why| why.to_string())?;
    let mut harmed = [effect.offline, effect.unclean, effect.under_min_isr].concat();
    harmed.retain(|it| {
        let topic = image.topics.by_name(&it.topic);
        let partition = topic.and_then(|topic| image.topics.partition(topic.id, it.partition));
        !partition.is_some_and(|it| is_unavoidable(it, &brokers))
    });
    let mut required = RequiredInSync::new(image, &config);
    for (topic, index) in image.topics.reassigning() {
        let (Some(partition), Some(topic)) =
            (image.topics.partition(topic, index), image.topics.by_id(topic))
        else {
            continue;
        };
        let min_isr = required.of(topic.id, partition);
        // A reassignment completes only when its new replicas are in sync.
        let in_sync = |id: &NodeId| partition.isr().contains(id) || partition.adding().contains(id);
        let is_too_small = |dropped: &[NodeId]| {
            let replicas = || partition.replicas().iter().filter(|it| !dropped.contains(it));
            let working = || replicas().filter(|it| in_sync(it) && view.is_active(**it));
            let left = working().filter(|it| !brokers.contains(it)).count();
            left < working().count() && left < min_isr.min(replicas().count())
        };
        if is_too_small(partition.removing()) || is_too_small(partition.adding()) {
            harmed.push(TopicPartition { topic: topic.name.to_string(), partition: index });
        }
    }
    harmed.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
    harmed.first().map_or(Ok(()), |it| {
        Err(format!("partitions such as {it} would have too few replicas in sync"))
    })
}

/// The unfenced brokers that do not fetch the metadata. They have just died, or hang, or have not found a new leader yet.
pub fn brokers_without_fetch(image: &Image, quorum: &ObservedQuorum) -> Vec<NodeId> {
    brokers_silent_for(image, quorum, quorum.fetch_timeout())
}

/// The unfenced brokers that have not fetched from the current leader within `time`.
pub fn brokers_silent_for(image: &Image, quorum: &ObservedQuorum, time: Duration) -> Vec<NodeId> {
    let all = quorum.voters.values().chain(&quorum.observers);
    let fetching = Vec::from_iter(all.filter(|it| it.fetched_within(time)).map(|it| it.key.id));
    image
        .cluster
        .brokers()
        .filter(|it| !it.fenced && !fetching.contains(&it.id))
        .map(|it| it.id)
        .collect()
}

/// An obstacle for an undo that would leave a partition's records only on `silent` brokers. A dead one stays in sync until it is fenced.
pub fn leaves_only_silent_replicas(
    plan: &Plan,
    image: &Image,
    silent: &[NodeId],
) -> Option<String> {
    plan.reassignments().find_map(|(name, it)| {
        let index = it.partition_index;
        let isr = image.topics.partition(image.topics.by_name(name)?.id, index)?.isr();
        let target = it.replicas.as_ref()?;
        let kept = Vec::from_iter(isr.iter().filter(|id| target.contains(&id.0)));
        let is_last = (1..isr.len()).contains(&kept.len()) && kept.iter().all(|id| silent.contains(id));
        is_last.then(|| {
            format!(
                "{name}-{index} would keep its records only on the brokers {kept:?}, which have just ended or hang. A replica that this \
                 would delete may have the last copy. Try again when they work"
            )
        })
    })
}

/// Fails if one of these nodes is a working broker, and another broker would not notice that it has to lead in its place.
pub fn check_successors(
    image: &Image,
    quorum: &ObservedQuorum,
    nodes: &[NodeId],
) -> Result<(), String> {
    let silent = brokers_without_fetch(image, quorum);
    let works = |id: &NodeId| {
        !silent.contains(id) && image.cluster.broker(*id).is_some_and(|it| it.is_active())
    };
    match silent.first().filter(|_| nodes.iter().any(works)) {
        Some(id) => Err(format!(
            "broker {id} does not fetch the metadata, so it could take over no partition. If that lasts, repair it, or annotate its pod with \
             strimzi.io/manual-rolling-update=true"
        )),
        None => Ok(()),
    }
}

/// Fails if a broker runs with a new disk, and would win the election that follows the start of any broker.
pub fn check_no_empty_broker(image: &Image) -> Result<(), String> {
    let Some((id, partition)) = recreated_partition(image) else { return Ok(()) };
    Err(format!(
        "broker {id} seems to have a new disk. If that lacks its data, stop it at once. Within five minutes, or when any broker starts, it leads partitions \
         such as {partition}. Their other replicas then delete their records. See \"A broker's volume is lost\" in docs/guide/kubernetes.md"
    ))
}

fn is_unavoidable(partition: &Partition, brokers: &[NodeId]) -> bool {
    !partition.is_reassigning()
        && partition.isr().len() == partition.replicas().len()
        && brokers.iter().filter(|it| partition.is_on(**it)).count() == 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::Uuid;
    use quorate_protocol::records::{PartitionRecord, RegisterBrokerRecord, TopicRecord};

    /// Whether these brokers may stop, with `min.insync.replicas=2`. `lists`: replicas, ISR, adding and removing.
    fn may_stop(lists: [&[i32]; 4], brokers: &[i32]) -> bool {
        may_stop_with_leader(lists[1][0], lists, brokers)
    }

    fn may_stop_with_leader(leader: i32, lists: [&[i32]; 4], brokers: &[i32]) -> bool {
        let mut image = Image::empty();
        for broker_id in 1..=5 {
            let broker = RegisterBrokerRecord { broker_id, fenced: false, ..Default::default() };
            image.apply(&broker.into()).unwrap();
        }
        let topic_id = Uuid::from_u128(1000);
        image
            .apply(&TopicRecord { name: "t".into(), topic_id, ..Default::default() }.into())
            .unwrap();
        let [replicas, isr, adding_replicas, removing_replicas] = lists.map(<[i32]>::to_vec);
        let partition = PartitionRecord {
            partition_id: 0,
            leader_epoch: 0,
            partition_epoch: 0,
            topic_id,
            leader,
            replicas,
            isr,
            adding_replicas,
            removing_replicas,
            ..Default::default()
        };
        image.apply(&partition.into()).unwrap();
        let brokers: Vec<NodeId> = brokers.iter().copied().map(NodeId).collect();
        may_stop_brokers(&image, 2, &brokers).is_ok()
    }

    #[test]
    fn last_replica_that_runs_but_does_not_lead_is_not_restarted() {
        let ask = |replicas, id| may_stop_with_leader(-1, [replicas, &[1], &[], &[]], &[id]);
        assert_eq!(
            [ask(&[1, 2], 1), ask(&[1, 2], 2), ask(&[1], 1), ask(&[1, 2], 9)],
            [false, false, true, true]
        );
    }

    #[test]
    fn brokers_stop_while_enough_stay_in_sync() {
        let whole: [&[i32]; 4] = [&[1, 2, 3], &[1, 2, 3], &[], &[]];
        assert!(may_stop(whole, &[1]) && may_stop(whole, &[1, 4, 9]));
        assert!(!may_stop(whole, &[1, 2]));
        let behind: [&[i32]; 4] = [&[1, 2, 3], &[1, 2], &[], &[]];
        assert!(may_stop(behind, &[3]) && !may_stop(behind, &[2]));
    }

    #[test]
    fn partition_without_spare_replica_blocks_only_groups() {
        let two: [&[i32]; 4] = [&[1, 2], &[1, 2], &[], &[]];
        assert!(may_stop(two, &[1]) && !may_stop(two, &[1, 2]));
    }

    /// Three replicas are in sync, but one of them is about to be dropped.
    #[test]
    fn both_ends_of_a_reassignment_count() {
        assert!(!may_stop([&[1, 3, 4, 2], &[1, 2, 4], &[4], &[2]], &[1]));
        assert!(!may_stop([&[1, 2, 3], &[1, 2, 3], &[], &[3]], &[1]));
        assert!(may_stop([&[1, 3, 4, 2], &[1, 2, 3], &[4], &[2]], &[1]));
    }
}

#[cfg(test)]
#[test]
fn only_the_stuck_broker_and_controllers_may_stop() {
    use quorate_protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
    use quorate_protocol::records::RegisterBrokerRecord;

    let mut image = Image::empty();
    for broker_id in [1, 2] {
        image
            .apply(&RegisterBrokerRecord { broker_id, fenced: false, ..Default::default() }.into())
            .unwrap();
    }
    let [current_voters, observers] = [9, 2].map(|replica_id| {
        vec![ReplicaState { replica_id, last_fetch_timestamp: 1, ..Default::default() }]
    });
    let described = PartitionData { leader_id: 9, current_voters, observers, ..Default::default() };
    let quorum = ObservedQuorum::new("", Default::default(), &described, 1);
    assert_eq!(crate::stop_node::doubtful_brokers(&quorum, &image), [NodeId(1)]);
    assert_eq!(
        [1, 2, 9].map(|id| check_successors(&image, &quorum, &[NodeId(id)]).is_ok()),
        [true, false, true]
    );
}

//! AssignReplicasToDirs: a broker reports which of its directories hold its replicas (KIP-858).

use crate::cluster_view::{ClusterView, ElectionConfigCache, directory_is_online, push_all};
use crate::decide::broker_changes::{self, Known};
use crate::partition_change::PartitionChange;
use crate::reassignment::Reassignment;
use crate::request_size::{REPORTED_MAX, charge};
use crate::{Draft, Env, RequestContext};
use quorate_base::{NodeId, Uuid};
use quorate_metadata::Image;
use quorate_protocol::ErrorCode;
use quorate_protocol::messages::assign_replicas_to_dirs_response::{
    DirectoryData, PartitionData, TopicData,
};
use quorate_protocol::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};
use quorate_protocol::records::PartitionChangeRecord;
use std::collections::BTreeSet;

/// Writes the directories. Replicas in a directory that is offline leave their ISRs. Partitions after the first 10,000 are
/// not in the response, and the broker sends them again.
///
/// Errors: UNSUPPORTED_VERSION below metadata.version 3.7-IV2 and STALE_BROKER_EPOCH for the request. For a partition:
/// UNKNOWN_TOPIC_ID, UNKNOWN_TOPIC_OR_PARTITION, NOT_LEADER_OR_FOLLOWER.
pub fn assign_replicas_to_dirs(
    env: &mut Env<'_>,
    draft: &mut Draft,
    _context: &RequestContext,
    request: &AssignReplicasToDirsRequest,
) -> AssignReplicasToDirsResponse {
    let refuse = |error: ErrorCode| AssignReplicasToDirsResponse {
        error_code: error.code(),
        ..Default::default()
    };
    if !draft.image().features.metadata_version().supports_directories() {
        return refuse(ErrorCode::UnsupportedVersion);
    }
    let broker = NodeId(request.broker_id);
    let online = match draft.image().cluster.broker(broker) {
        Some(it) if it.epoch == request.broker_epoch => it.directories.clone(),
        _ => return refuse(ErrorCode::StaleBrokerEpoch),
    };
    // All changes are decided with the current image, as in Kafka.
    let (image, leaving) = (draft.image().clone(), draft.pace.leaving.clone());
    let (directories, chosen) = check_all(&image, broker, request);
    let view = ClusterView::new(&image, env.config).without(&leaving);
    let mut rules = ElectionConfigCache::new(&view);
    let offline = chosen.iter().filter(|(_, it)| !directory_is_online(*it, &online));
    let offline = offline.map(|(partition, _)| *partition).collect::<BTreeSet<_>>();
    let mut changes = Vec::new();
    for ((topic, index), directory) in &chosen {
        let known = image.topics.partition(*topic, *index).expect("it was just found");
        if offline.contains(&(*topic, *index)) && Reassignment::is_overdue(known) {
            changes.push(only_directory((*topic, *index, known), broker, *directory));
            continue;
        }
        changes.extend(view.with_partition_context(known, rules.rules(*topic), |around| {
            PartitionChange::new(known, *topic, *index, around)
                .directory(broker, *directory)
                .build()
        }));
    }
    push_all(draft, changes);
    let is_overdue = |(topic, index): &(Uuid, i32)| {
        image.topics.partition(*topic, *index).is_some_and(Reassignment::is_overdue)
    };
    let (overdue, others) = offline.into_iter().partition(is_overdue);
    push_all(draft, broker_changes::leave_isr(&view, broker, others));
    // A change that completes a reassignment lists all directories, so it must know the new one.
    let image = draft.image().clone();
    let view = ClusterView::new(&image, env.config).without(&leaving);
    push_all(draft, broker_changes::leave_isr(&view, broker, overdue));
    AssignReplicasToDirsResponse { directories, ..Default::default() }
}

/// A change that completes no reassignment. That could remove the last good replica in favour of the one that has just failed.
fn only_directory(
    (topic_id, partition_id, partition): Known<'_>,
    broker: NodeId,
    directory: Uuid,
) -> PartitionChangeRecord {
    let pairs = partition.replicas().iter().zip(partition.directories());
    let directories =
        Some(pairs.map(|(id, old)| if *id == broker { directory } else { *old }).collect());
    PartitionChangeRecord { topic_id, partition_id, directories, ..Default::default() }
}

/// A partition (topic and index), and the directory of its replica.
type Assignment = ((Uuid, i32), Uuid);

/// The results, and the directories of the valid partitions in the order of the request. A partition may be named repeatedly.
fn check_all(
    image: &Image,
    broker: NodeId,
    request: &AssignReplicasToDirsRequest,
) -> (Vec<DirectoryData>, Vec<Assignment>) {
    let (mut directories, mut left) = (Vec::new(), REPORTED_MAX);
    let mut chosen: Vec<Assignment> = Vec::new();
    for requested in request.directories.iter().take(REPORTED_MAX) {
        let mut topics = Vec::new();
        for topic in &requested.topics {
            if left == 0 {
                break;
            }
            left -= 1;
            let mut partitions = Vec::new();
            for partition in &topic.partitions {
                let partition_index = partition.partition_index;
                if charge(&mut left, image, topic.topic_id, partition_index).is_none() {
                    break;
                }
                let outcome = check(image, broker, topic.topic_id, partition_index);
                if outcome == ErrorCode::None {
                    chosen.push(((topic.topic_id, partition_index), requested.id));
                }
                let error_code = outcome.code();
                partitions.push(PartitionData {
                    partition_index,
                    error_code,
                    ..Default::default()
                });
            }
            let topic_id = topic.topic_id;
            topics.push(TopicData { topic_id, partitions, ..Default::default() });
        }
        directories.push(DirectoryData { id: requested.id, topics, ..Default::default() });
    }
    (directories, chosen)
}

fn check(image: &Image, broker: NodeId, topic: Uuid, index: i32) -> ErrorCode {
    if image.topics.by_id(topic).is_none() {
        return ErrorCode::UnknownTopicId;
    }
    match image.topics.partition(topic, index) {
        None => ErrorCode::UnknownTopicOrPartition,
        Some(partition) if !partition.is_on(broker) => ErrorCode::NotLeaderOrFollower,
        Some(_) => ErrorCode::None,
    }
}

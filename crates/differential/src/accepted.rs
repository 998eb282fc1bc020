//! Accepted differences. Each is recognized by its exact cause: the request and the metadata before it. The reasons are
//! in `docs/differences.md`.

use quorate_base::{NodeId, Uuid};
use quorate_controller::cluster_view::directory_is_online;
use quorate_controller::reassignment::{Reassignment, only_reorders};
use quorate_metadata::{ConfigResourceKind, Image, Partition};
use quorate_protocol::messages::{
    AlterConfigsRequest, AlterPartitionReassignmentsRequest, AssignReplicasToDirsRequest,
    CreateTopicsRequest, DescribeConfigsRequest,
};
use quorate_protocol::{AnyRequest, AnyResponse, KStr};
use std::collections::BTreeSet;

/// An accepted difference that a request causes.
#[derive(Debug)]
pub struct Accepted {
    /// A description for the output.
    pub reason: &'static str,
    /// The part that may differ.
    pub what: What,
}

/// The part that an accepted difference affects.
#[derive(Debug)]
pub enum What {
    /// These existing topics. Both sides delete them, and the comparison continues.
    Topics(Vec<KStr>),
    /// The response to this request.
    Response,
    /// Everything from here on.
    Rest,
}

/// Finds the accepted difference that this request can cause, given the equal metadata before it.
pub fn accepted(request: &AnyRequest, before: &Image) -> Option<Accepted> {
    let (what, reason) = match request {
        AnyRequest::AlterPartitionReassignments(it) if reorders_unusable_broker(it, before) => (
            Some(What::Rest),
            "a new order of the same replicas may name a cordoned or unregistered broker",
        ),
        AnyRequest::AlterPartitionReassignments(it) => (
            topics(reassigned_over(it, before)),
            "a new reassignment adds or removes nothing where another one does",
        ),
        AnyRequest::CreatePartitions(it) => {
            let names = it.topics.iter().map(|it| it.name.clone());
            (
                topics(names.filter(|it| is_uneven(it, before)).collect()),
                "partitions are added to a topic whose partitions have not all as many replicas",
            )
        }
        AnyRequest::AssignReplicasToDirs(it) => (
            topics(with_overdue_move(it, before)),
            "a replica in an offline directory completes no reassignment",
        ),
        AnyRequest::CreateTopics(it) => (
            is_for_leaving(it, before).then_some(What::Rest),
            "Kafka may place all replicas on brokers that are shutting down, and then creates no topic",
        ),
        AnyRequest::DescribeConfigs(it) => (
            describes_twice(it).then_some(What::Response),
            "a resource that is named repeatedly is described once",
        ),
        AnyRequest::AlterConfigs(it) => (
            names_unknown_twice(it).then_some(What::Rest),
            "Kafka may not answer to a resource of no known type that is named twice",
        ),
        AnyRequest::Vote(_) | AnyRequest::BeginQuorumEpoch(_) | AnyRequest::EndQuorumEpoch(_) => (
            names_no_voter_directory(request).then_some(What::Response),
            "the only voter tells nothing to a leader or candidate that is not a voter and does not name its directory",
        ),
        _ => return None,
    };
    what.map(|what| Accepted { reason, what })
}

fn topics(names: Vec<KStr>) -> Option<What> {
    (!names.is_empty()).then_some(What::Topics(names))
}

impl Accepted {
    /// Removes the part of a response that may differ.
    pub fn remove_accepted(&self, response: &mut AnyResponse) {
        match (&self.what, response) {
            (What::Topics(topics), AnyResponse::CreatePartitions(it)) => {
                it.results.retain(|it| !topics.contains(&it.name));
            }
            (What::Response, AnyResponse::DescribeConfigs(it)) => *it = Default::default(),
            (What::Response, AnyResponse::Vote(it)) => *it = Default::default(),
            (What::Response, AnyResponse::BeginQuorumEpoch(it)) => *it = Default::default(),
            (What::Response, AnyResponse::EndQuorumEpoch(it)) => *it = Default::default(),
            _ => {}
        }
    }
}

/// The leaders and candidates in these requests are never voters.
fn names_no_voter_directory(request: &AnyRequest) -> bool {
    match request {
        AnyRequest::Vote(it) => {
            let mut partitions = it.topics.iter().flat_map(|it| &it.partitions);
            partitions.any(|it| it.voter_directory_id == Uuid::ZERO)
        }
        AnyRequest::BeginQuorumEpoch(it) => {
            let mut partitions = it.topics.iter().flat_map(|it| &it.partitions);
            partitions.any(|it| it.voter_directory_id == Uuid::ZERO)
        }
        // This request has no such field.
        AnyRequest::EndQuorumEpoch(_) => true,
        _ => false,
    }
}

fn describes_twice(request: &DescribeConfigsRequest) -> bool {
    let mut named: Vec<_> =
        request.resources.iter().map(|it| (it.resource_type, it.resource_name.as_str())).collect();
    named.sort_unstable();
    named.windows(2).any(|pair| pair[0] == pair[1])
}

fn names_unknown_twice(request: &AlterConfigsRequest) -> bool {
    let all = &request.resources;
    all.iter().enumerate().any(|(at, it)| {
        ConfigResourceKind::from_i8(it.resource_type).is_none()
            && all[..at].iter().any(|other| {
                (other.resource_type, &other.resource_name) == (it.resource_type, &it.resource_name)
            })
    })
}

/// True if all replicas of some topic could be on brokers that are unfenced and shutting down. A broker is both if it
/// had to shut down but sends heartbeats again.
fn is_for_leaving(request: &CreateTopicsRequest, before: &Image) -> bool {
    let leaving = before.cluster.brokers().filter(|it| !it.fenced && it.in_controlled_shutdown);
    let leaving = leaving.count() as i16;
    let placed = request.topics.iter().filter(|it| it.assignments.is_empty());
    placed.map(|it| it.replication_factor.abs()).any(|replicas| replicas <= leaving)
}

/// Kafka compares with the replica count of any of the partitions.
fn is_uneven(topic: &KStr, before: &Image) -> bool {
    let Some(topic) = before.topics.by_name(topic) else { return false };
    let mut sizes = before.topics.partitions(topic.id).map(|(_, it)| it.replicas().len());
    let first = sizes.next();
    sizes.any(|it| Some(it) != first)
}

fn with_overdue_move(request: &AssignReplicasToDirsRequest, before: &Image) -> Vec<KStr> {
    let Some(broker) = before.cluster.broker(NodeId(request.broker_id)) else { return Vec::new() };
    let offline =
        request.directories.iter().filter(|it| !directory_is_online(it.id, &broker.directories));
    let topics = offline.flat_map(|it| &it.topics).filter(|topic| {
        let named = topic.partitions.iter().map(|it| it.partition_index);
        named
            .filter_map(|it| before.topics.partition(topic.topic_id, it))
            .any(Reassignment::is_overdue)
    });
    let ids = BTreeSet::from_iter(topics.map(|it| it.topic_id));
    ids.into_iter().filter_map(|id| Some(KStr::from(&before.topics.by_id(id)?.name))).collect()
}

fn reorders_unusable_broker(request: &AlterPartitionReassignmentsRequest, before: &Image) -> bool {
    let is_unusable = |id: &NodeId| before.cluster.broker(*id).is_none_or(|it| it.is_cordoned());
    request.topics.iter().any(|topic| {
        let id = before.topics.by_name(&topic.name).map(|it| it.id);
        topic.partitions.iter().any(|it| {
            let target = NodeId::list(it.replicas.as_deref().unwrap_or_default());
            let partition = id.and_then(|id| before.topics.partition(id, it.partition_index));
            partition.is_some_and(|it| only_reorders(it, &target)) && target.iter().any(is_unusable)
        })
    })
}

fn reassigned_over(request: &AlterPartitionReassignmentsRequest, before: &Image) -> Vec<KStr> {
    let is_over = |topic: &KStr, index: i32, target: &[NodeId]| {
        let topic = before.topics.by_name(topic);
        let partition = topic.and_then(|it| before.topics.partition(it.id, index));
        partition.is_some_and(|it| keeps_too_much(it, target))
    };
    let topics = request.topics.iter().filter(|topic| {
        topic.partitions.iter().any(|it| {
            let target = it.replicas.as_deref();
            target.is_some_and(|target| {
                is_over(&topic.name, it.partition_index, &NodeId::list(target))
            })
        })
    });
    topics.map(|it| it.name.clone()).collect()
}

/// The topics in Kafka's metadata that have a removed replica in an ELR. Any request that ends a reassignment can cause that.
pub fn with_stray_elr(image: &Image) -> Vec<KStr> {
    let has_stray = |id| image.topics.partitions(id).any(|(_, it)| it.has_stray_elr());
    image
        .topics
        .iter_by_name()
        .filter(|it| has_stray(it.id))
        .map(|it| KStr::from(&it.name))
        .collect()
}

/// Whether Kafka's mistake with a second reassignment applies. If the new target adds nothing, Kafka keeps adding all
/// replicas of the first reassignment, even those that are not in the new target. If the new target removes nothing,
/// Kafka keeps removing replicas.
fn keeps_too_much(partition: &Partition, target: &[NodeId]) -> bool {
    let current = partition.replicas();
    let adds = target.iter().any(|it| !current.contains(it));
    let removes = current.iter().any(|it| !target.contains(it));
    let dropped = partition.adding().iter().any(|it| !target.contains(it));
    (!adds && dropped) || (!removes && !partition.removing().is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_metadata::{PartitionState, RecoveryState};

    #[test]
    fn only_what_an_earlier_reassignment_leaves_over_is_accepted() {
        let partition = |adding: &[NodeId], removing: &[NodeId]| {
            Partition::new(PartitionState {
                replicas: vec![NodeId(1), NodeId(2), NodeId(3)],
                directories: vec![Uuid::ZERO; 3],
                isr: vec![NodeId(1)],
                adding: adding.to_vec(),
                removing: removing.to_vec(),
                elr: vec![],
                last_known_elr: vec![],
                leader: Some(NodeId(1)),
                leader_epoch: 0,
                partition_epoch: 0,
                recovery: RecoveryState::Recovered,
                ..PartitionState::default()
            })
            .expect("a partition")
        };
        // Replicas being added, replicas being removed, the new target, and whether the mistake applies.
        type Row<'a> = (&'a [NodeId], &'a [NodeId], &'a [NodeId], bool);
        let table: [Row; 7] = [
            (&[], &[], &[1, 2].map(NodeId), false),
            (&[NodeId(3)], &[], &[1, 2].map(NodeId), true),
            (&[NodeId(3)], &[], &[1, 3].map(NodeId), false),
            (&[NodeId(3)], &[], &[1, 2, 4].map(NodeId), false),
            (&[], &[NodeId(3)], &[1, 2, 3].map(NodeId), true),
            (&[], &[NodeId(3)], &[1, 2, 3, 4].map(NodeId), true),
            (&[], &[NodeId(3)], &[1, 2].map(NodeId), false),
        ];
        for (adding, removing, target, expected) in table {
            let found = keeps_too_much(&partition(adding, removing), target);
            assert_eq!(found, expected, "{adding:?} {removing:?} {target:?}");
        }
    }
}

//! Applies unfinished departures and elections to one partition. The result is the same as if each had been one decision.

use crate::cluster_view::{ClusterView, ElectionConfigCache, TopicElectionConfig, push_all};
use crate::decide::broker_changes::{Known, departure_change, first_leader};
use crate::leaving::{Departure, Rank};
use crate::request_size::{REPORTED_MAX, charge};
use crate::{Draft, Env};
use quorate_base::{NodeId, Uuid};
use quorate_metadata::{Image, Partition};
use quorate_protocol::ControllerRequest;
use quorate_protocol::records::PartitionChangeRecord;
use std::borrow::Cow;
use std::collections::BTreeSet;

/// Adds the changes that the partition still lacks, in the order of the departures. Returns its state after them.
pub(crate) fn catch_up<'a>(
    view: &ClusterView<'_>,
    mut rules: impl FnMut() -> TopicElectionConfig,
    (topic, index, partition): Known<'a>,
    changes: &mut Vec<PartitionChangeRecord>,
) -> Cow<'a, Partition> {
    let (mut partition, mut from) = (Cow::Borrowed(partition), 0);
    while let Some((rank, broker, departure)) = next_departure(view, &partition, from) {
        from = rank + 1;
        let known = (topic, index, partition.as_ref());
        if let Some(change) = departure_change(&view.at(rank), rules(), broker, departure, known) {
            partition = Cow::Owned(partition.merge(&change).expect("a decided change applies"));
            changes.push(change);
        }
    }
    partition
}

/// The first departure from that rank on that takes a broker out of the partition's ISR or ELR.
fn next_departure<'a>(
    view: &ClusterView<'a>,
    partition: &Partition,
    from: Rank,
) -> Option<(Rank, NodeId, &'a Departure)> {
    let of = |members: &[NodeId], applies: &dyn Fn(NodeId, &Departure) -> bool| {
        let all = members.iter().flat_map(|id| {
            view.leaving().of(*id).iter().map(|(rank, departure)| (*rank, *id, departure))
        });
        all.filter(|(rank, id, it)| *rank >= from && applies(*id, it)).min_by_key(|it| it.0)
    };
    // Without ELRs, the last member stays in the ISR. Its departure is over when it does not lead.
    let stays = partition.leader().is_none()
        && partition.isr().len() == 1
        && !view.image().features.elr_enabled();
    let in_isr = of(partition.isr(), &|id, it| !stays && it.includes(id, partition));
    let in_elr = of(partition.elr(), &|_, it| *it == Departure::UncleanRestart);
    in_isr.into_iter().chain(in_elr).min_by_key(|it| it.0)
}

/// Whether a departure has yet to change this partition.
pub(crate) fn is_behind(
    view: &ClusterView<'_>,
    rules: TopicElectionConfig,
    known: Known<'_>,
) -> bool {
    let mut changes = Vec::new();
    catch_up(view, || rules, known, &mut changes);
    !changes.is_empty()
}

/// Applies the unfinished departures to the partitions that a request may change. With `is_electing`, they also get
/// their unfinished election.
pub(crate) fn catch_up_for(
    env: &Env<'_>,
    draft: &mut Draft,
    request: &ControllerRequest,
    is_electing: bool,
) {
    let view = draft.view(env.config);
    let (mut rules, mut changes) = (ElectionConfigCache::new(&view), Vec::new());
    for (topic, index) in named_partitions(view.image(), request) {
        if let Some(partition) = view.image().topics.partition(topic, index) {
            let partition =
                catch_up(&view, || rules.rules(topic), (topic, index, partition), &mut changes);
            if is_electing {
                changes.extend(first_leader(
                    &view,
                    rules.rules(topic),
                    None,
                    (topic, index, &partition),
                ));
            }
        }
    }
    push_all(draft, changes);
}

/// Whether a client's request changes the leaders or replicas of partitions.
pub(crate) fn is_for_partitions(request: &ControllerRequest) -> bool {
    use ControllerRequest::{AlterPartitionReassignments, ElectLeaders};
    matches!(request, AlterPartitionReassignments(_) | ElectLeaders(_))
}

/// Whether [`catch_up_for`] may take too long for a client's request.
pub(crate) fn is_too_heavy(image: &Image, request: &ControllerRequest) -> bool {
    let mut left = REPORTED_MAX;
    is_for_partitions(request)
        && named_partitions(image, request)
            .into_iter()
            .any(|it| charge(&mut left, image, it.0, it.1).is_none())
}

/// The partitions in a request that changes leaders, ISRs or replicas. A report of a broker is decided only up to a limit;
/// the other requests wait for the jobs if they are too heavy.
fn named_partitions(image: &Image, request: &ControllerRequest) -> BTreeSet<(Uuid, i32)> {
    let id = |name: &str| image.topics.by_name(name).map_or(Uuid::ZERO, |it| it.id);
    let mut left = REPORTED_MAX;
    let is_decided = |it: &(Uuid, i32)| charge(&mut left, image, it.0, it.1).is_some();
    match request {
        ControllerRequest::AlterPartition(it) => {
            let topics = it.topics.iter();
            let all =
                topics.flat_map(|t| t.partitions.iter().map(|p| (t.topic_id, p.partition_index)));
            all.take_while(is_decided).collect()
        }
        ControllerRequest::AssignReplicasToDirs(it) => {
            let topics = it.directories.iter().flat_map(|it| &it.topics);
            let all =
                topics.flat_map(|t| t.partitions.iter().map(|p| (t.topic_id, p.partition_index)));
            all.take_while(is_decided).collect()
        }
        ControllerRequest::AlterPartitionReassignments(it) => {
            let topics = it.topics.iter().map(|it| (id(&it.name), &it.partitions));
            topics
                .flat_map(|(id, all)| all.iter().map(move |it| (id, it.partition_index)))
                .collect()
        }
        ControllerRequest::ElectLeaders(it) => {
            let topics =
                it.topic_partitions.iter().flatten().map(|it| (id(&it.topic), &it.partitions));
            topics.flat_map(|(id, all)| all.iter().map(move |index| (id, *index))).collect()
        }
        _ => BTreeSet::new(),
    }
}

//! Puts the restored metadata together. The result must be a state that a controller could have reached: the
//! controllers that continue from it, Kafka's too, rely on that.

use super::deleted::LastWith;
use super::{Corrections, CounterMargins};
use quorate_base::{NodeId, Uuid};
use quorate_controller::ControllerConfig;
use quorate_controller::cluster_view::{ClusterView, has_directory_online};
use quorate_metadata::{ConfigResource, ConfigResourceKind, Image, Partition, PartitionState};
use quorate_protocol::MetadataRecord;
use quorate_protocol::records::{ConfigRecord, ProducerIdsRecord};

const MIN_ISR: &str = "min.insync.replicas";
/// Brokers create these when they first need them. They hold the state of groups, transactions and remote segments.
const BROKERS_TOPICS: [&str; 4] =
    ["__consumer_offsets", "__transaction_state", "__share_group_state", "__remote_log_metadata"];

pub(super) struct Restored {
    pub image: Image,
    /// Partitions of which only stale or unregistered brokers are known to have all records.
    pub partitions_without_copy: Vec<String>,
}

/// `then` is the state at the target, and `now` the one at the end of the backup.
pub(super) fn build(
    then: &Image,
    now: &Image,
    last_with: &LastWith<'_>,
    margins: CounterMargins,
    corrections: &Corrections,
) -> Restored {
    let version = now.metadata_version();
    // Controllers register themselves when they start.
    let (features, cluster) = (now.features.clone(), Default::default());
    let mut image = Image { features, cluster, zk_migration: now.zk_migration, ..then.clone() };
    for broker in now.cluster.brokers() {
        let mut broker = broker.clone();
        (broker.fenced, broker.in_controlled_shutdown) = (true, false);
        apply(&mut image, broker.to_record(version));
    }
    keep_brokers_topics(&mut image, now);
    if image.features.elr_enabled() {
        keep_one_minimum(&mut image, now);
    }
    corrections.credentials.iter().for_each(|it| apply(&mut image, it.clone()));
    // Brokers may have received their first ids after the end of the backup.
    let next = now.producer_ids.next_producer_id().max(then.producer_ids.next_producer_id());
    let next_producer_id =
        margins.attempt.raise_producer_id(next.unwrap_or(0), margins.producer_ids);
    let ids = ProducerIdsRecord { broker_id: -1, broker_epoch: -1, ..Default::default() };
    apply(&mut image, ProducerIdsRecord { next_producer_id, ..ids });
    let partitions_without_copy = stop_partitions(&mut image, now, last_with, margins, corrections);
    Restored { image, partitions_without_copy }
}

fn apply(image: &mut Image, record: impl Into<MetadataRecord>) {
    image.apply(&record.into()).expect("it comes from an image, or was checked");
}

fn setting(resource: &ConfigResource, name: &str, value: Option<&str>) -> ConfigRecord {
    ConfigRecord {
        resource_type: resource.kind.number(),
        resource_name: (&resource.name).into(),
        name: name.into(),
        value: value.map(Into::into),
        ..Default::default()
    }
}

/// Without them, groups would lose the offsets of topics that stay.
fn keep_brokers_topics(image: &mut Image, now: &Image) {
    for topic in BROKERS_TOPICS.iter().filter_map(|name| now.topics.by_name(name)) {
        if image.topics.by_name(&topic.name).is_some() {
            continue;
        }
        apply(image, topic.to_record());
        for (index, partition) in now.topics.partitions(topic.id) {
            apply(image, partition.to_record(topic.id, index, now.metadata_version()));
        }
        let resource = ConfigResource::topic(topic.name.clone());
        for (name, value) in now.configs.get(&resource).into_iter().flatten() {
            apply(image, setting(&resource, name, Some(value.as_str())));
        }
    }
}

/// Eligible leader replicas are only safe if controllers and brokers use the same minimum: the cluster has one, and no
/// broker has its own. The feature may have been enabled after the target.
fn keep_one_minimum(image: &mut Image, now: &Image) {
    let cluster = ConfigResource::default_broker();
    let resources = image.configs.iter().map(|(it, _)| it);
    let brokers = resources.filter(|it| it.kind == ConfigResourceKind::Broker && **it != cluster);
    let own: Vec<ConfigRecord> = brokers.map(|it| setting(it, MIN_ISR, None)).collect();
    own.into_iter().for_each(|it| apply(image, it));
    if image.configs.value(&cluster, MIN_ISR).is_none() {
        let value = now.configs.value(&cluster, MIN_ISR).map(|it| it.as_str());
        apply(image, setting(&cluster, MIN_ISR, value));
    }
}

/// Gives each partition the state that it has once all brokers are fenced. Returns those without a good copy.
fn stop_partitions(
    image: &mut Image,
    now: &Image,
    last_with: &LastWith<'_>,
    margins: CounterMargins,
    corrections: &Corrections,
) -> Vec<String> {
    let (before, config) = (image.clone(), ControllerConfig::default());
    let view = ClusterView::new(&before, &config);
    let mut without_copy = Vec::new();
    for topic in before.topics.iter_by_name() {
        let min_isr = view.topic_rules(topic).min_isr;
        for (index, old) in before.topics.partitions(topic.id) {
            let last = last_with(topic.id).and_then(|it| it.topics.partition(topic.id, index));
            let mut stale = corrections.stale_brokers.clone();
            let mut state = match now.topics.partition(topic.id, index) {
                Some(newest) => newest.to_state(),
                None => emptied(last.unwrap_or(old), now, &stale),
            };
            stale.extend(state.replicas.iter().filter(|it| now.cluster.broker(**it).is_none()));
            if !state.remove_stale(&stale) {
                without_copy.push(format!("{}-{index}", topic.name));
            }
            let min_isr = min_isr.min(state.replicas.len().saturating_sub(state.adding.len()));
            state.fence_all(before.features.elr_enabled().then_some(min_isr));
            let raised = |one: i32, other: i32| {
                margins.attempt.raise_leader_epoch(one.max(other), margins.leader_epochs)
            };
            state.leader_epoch = raised(state.leader_epoch, old.leader_epoch());
            state.partition_epoch = raised(state.partition_epoch, old.partition_epoch());
            let new =
                Partition::new(state).expect("replicas and directories are as many as before");
            apply(image, new.to_record(topic.id, index, before.metadata_version()));
        }
    }
    without_copy
}

/// A partition that was deleted after the target. Its brokers and disks may have been replaced since. If none of those that
/// had its records is left, any replica may lead.
fn emptied(old: &Partition, now: &Image, stale: &[NodeId]) -> PartitionState {
    let mut state = old.to_state();
    let is_good = |it: &NodeId| now.cluster.broker(*it).is_some() && !stale.contains(it);
    for (broker, directory) in state.replicas.iter().zip(&mut state.directories) {
        if !has_directory_online(now, old, *broker) {
            *directory = Uuid::DIR_UNASSIGNED;
        }
    }
    if !state.complete().iter().any(is_good) {
        let first = state.replicas.iter().copied().find(is_good);
        state.isr = vec![first.unwrap_or(old.preferred())];
        (state.leader, state.elr, state.last_known_elr) = (None, Vec::new(), Vec::new());
    }
    state
}

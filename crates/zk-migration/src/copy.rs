//! When the metadata in ZooKeeper may be copied, and the records of the copy.

use crate::own_brokers::has_address;
use crate::passwords::is_password;
use crate::problem::some_of;
use crate::{DriverConfig, QuorumState};
use quorate_base::{METADATA_TOPIC, NodeId, Prng, Uuid};
use quorate_config::ZK_MIGRATION_FLAG as FLAG;
use quorate_metadata::{ConfigResourceKind, ZooKeeperCopy};
use quorate_protocol::MetadataRecord;
use quorate_protocol::features::record_version;
use quorate_zookeeper::{ClusterState, PartitionNode, Znodes, convert};
use std::collections::BTreeSet;

/// Why the copy has to wait. `zookeeper` may lack the topics, if only the brokers were read.
pub(crate) fn obstacle(
    quorum: &QuorumState,
    zookeeper: &ClusterState,
    listener: &str,
) -> Option<String> {
    let cluster = &quorum.image.cluster;
    let is_ready = |id: &&NodeId| cluster.controller(**id).is_some_and(|it| it.zk_migration_ready);
    if let Some(ids) = some_of(quorum.voters.iter().filter(|id| !is_ready(id))) {
        return Some(format!("controller(s) {ids} have not registered with {FLAG}=true"));
    }
    let brokers = brokers(zookeeper);
    if brokers.is_empty() {
        return Some("no broker runs".to_owned());
    }
    if let Some(ids) = some_of(brokers.iter().filter(|id| !zookeeper.brokers.contains_key(id))) {
        return Some(format!(
            "broker(s) {ids} have replicas, but do not run. Start them, or reassign their partitions"
        ));
    }
    let is_active = |id: &&NodeId| cluster.broker(**id).is_some_and(|it| it.is_active());
    if let Some(ids) = some_of(brokers.iter().filter(|id| !is_active(id))) {
        return Some(format!(
            "broker(s) {ids} have not joined this quorum. Restart them with the settings of the migration"
        ));
    }
    let unreachable =
        cluster.brokers().filter(|it| it.is_active() && it.listener(listener).is_none());
    if let Some(ids) = some_of(unreachable.map(|it| it.id)) {
        return Some(format!(
            "broker(s) {ids} have no listener {listener}. Set inter.broker.listener.name on the controllers as on the brokers"
        ));
    }
    // A cluster that was cloned for a rehearsal has the same cluster id and broker ids. Only its addresses differ.
    let strangers = zookeeper.brokers.iter().filter(|(id, node)| {
        !cluster.broker(**id).is_some_and(|it| has_address(node, it, listener))
    });
    if let Some(ids) = some_of(strangers.map(|(id, _)| id)) {
        return Some(format!(
            "broker(s) {ids} have another address in ZooKeeper than in this quorum. Make sure that zookeeper.connect does not \
             name the original or a copy of their cluster. If their addresses have changed, restart them"
        ));
    }
    unsettled(zookeeper)
}

/// The brokers that run or have replicas.
fn brokers(zookeeper: &ClusterState) -> BTreeSet<NodeId> {
    let replicas = zookeeper.partitions().flat_map(|(_, _, it)| &it.replicas);
    zookeeper.brokers.keys().chain(replicas).copied().collect()
}

/// What ZooKeeper's controller has not finished. Also, if an ISR change is in flight when control is transferred, the broker
/// loses it and sends no more. With full ISRs, no such change is in flight.
fn unsettled(zookeeper: &ClusterState) -> Option<String> {
    let without_id = zookeeper.topics.iter().filter(|(_, it)| it.id.is_none());
    if let Some(names) = some_of(without_id.map(|(name, _)| name)) {
        return Some(format!(
            "topic(s) {names} have no id. Restart the broker that is the controller: the next one adds it"
        ));
    }
    if zookeeper.topics.contains_key(METADATA_TOPIC) {
        return Some(format!(
            "ZooKeeper has a topic {METADATA_TOPIC}, whose folder brokers need for the metadata. Delete that topic"
        ));
    }
    if let Some(names) = some_of(&zookeeper.deletions) {
        return Some(format!("the deletion of topic(s) {names} has not ended"));
    }
    if zookeeper.reassignment_requested || zookeeper.election_requested {
        return Some("a request below /admin has not ended".to_owned());
    }
    let is_settled = |it: &PartitionNode| {
        it.adding.is_empty()
            && it.removing.is_empty()
            && it.state.as_ref().is_some_and(|state| {
                state.leader.is_some() && it.replicas.iter().all(|id| state.isr.contains(id))
            })
    };
    let busy = zookeeper.partitions().filter(|(_, _, it)| !is_settled(it));
    let names = some_of(busy.map(|(topic, index, _)| format!("{topic}-{index}")))?;
    Some(format!(
        "partition(s) {names} have no leader, have replicas that are not in sync, or are being reassigned"
    ))
}

/// The copy, or why it would be incomplete. The controller can apply and write all its records.
pub(crate) fn prepare(
    quorum: &QuorumState,
    (znodes, zookeeper): (&Znodes, &ClusterState),
    config: &DriverConfig,
    prng: &mut Prng,
) -> Result<ZooKeeperCopy, String> {
    let converted = convert(znodes, zookeeper);
    if let Some(it) = zookeeper.unreadable.iter().chain(&converted.unreadable).next() {
        return Err(format!(
            "Kafka cannot have written {}: {}. Repair or delete it",
            it.path, it.why
        ));
    }
    let (mut records, mut image) = (converted.records, quorum.image.clone());
    for record in &mut records {
        match record {
            // Brokers forward changes without checking them.
            MetadataRecord::AccessControlEntry(_) if !config.has_authorizer => {
                let text = "ZooKeeper has ACLs, but this controller has no authorizer, so it would allow every change. Set \
                            authorizer.class.name on all controllers. If the brokers have no authorizer either, delete the ACLs";
                return Err(text.to_owned());
            }
            MetadataRecord::Partition(it)
                if it.leader_epoch.max(it.partition_epoch) > i32::MAX / 2 =>
            {
                let topic = image.topics.by_id(it.topic_id).map_or("", |it| it.name.as_str());
                return Err(format!(
                    "the epoch of partition {topic}-{} is so high that it could soon get no new leader. Repair its state, or \
                     create the topic again",
                    it.partition_id
                ));
            }
            MetadataRecord::Partition(it)
                if BTreeSet::from_iter(&it.replicas).len() < it.replicas.len() =>
            {
                let topic = image.topics.by_id(it.topic_id).map_or("", |it| it.name.as_str());
                return Err(format!(
                    "partition {topic}-{} has two replicas on one broker. Reassign it",
                    it.partition_id
                ));
            }
            MetadataRecord::AccessControlEntry(it) => it.id = Uuid::random(prng),
            MetadataRecord::Config(it)
                if it.resource_type == ConfigResourceKind::Broker.number()
                    && is_password(&it.name) =>
            {
                let password = config.cipher.decrypt(it.value.as_deref().unwrap_or_default());
                let password = password.map_err(|why| {
                    format!("{} of broker {} cannot be decrypted: {why}", it.name, it.resource_name)
                })?;
                it.value = Some(password.into());
            }
            _ => {}
        }
        let unfit = |why: String| {
            let what = match &*record {
                MetadataRecord::Config(it) => format!(
                    "the setting {:.250} of {:.250}",
                    it.name.as_str(),
                    it.resource_name.as_str()
                ),
                other => format!("a {}", other.name()),
            };
            format!("{what} from ZooKeeper does not fit into the log: {why}")
        };
        let version = record_version(record, image.metadata_version());
        record.encode_framed(version).map_err(|why| unfit(why.to_string()))?;
        image.apply(record).map_err(|why| unfit(why.to_string()))?;
    }
    (config.lockout)(&quorum.image, &image, &mut records)?;
    let registered = brokers(zookeeper).into_iter().filter_map(|id| image.cluster.broker(id));
    Ok(ZooKeeperCopy { records, brokers: registered.map(|it| (it.id, it.epoch)).collect() })
}

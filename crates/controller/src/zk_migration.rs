//! The controller's rules during a migration from ZooKeeper (KIP-866). `quorate-zk-migration` talks to ZooKeeper and to the
//! brokers.
//!
//! The state in the log decides, not this node's settings. So one controller with a wrong file cannot end a migration.

use crate::{ControllerConfig, Draft};
use quorate_base::NodeId;
use quorate_config::ZK_MIGRATION_FLAG as FLAG;
use quorate_metadata::{Image, ZkMigration};
use quorate_protocol::features::MetadataVersion;
use quorate_protocol::records::{BeginTransactionRecord, EndTransactionRecord};
use quorate_protocol::{ControllerRequest, KStr, MetadataRecord};

/// Kafka's name of the transaction.
const COPY_TRANSACTION: &str = "ZK Migration";
/// The leader must respond to fetches between two steps. Otherwise the voters elect a new leader, whose copy fails the same way.
const COPY_RECORDS_PER_STEP: usize = 1_000;

/// A broker in ZooKeeper mode does not start if one of these is true for any topic.
pub const TOPIC_SETTINGS_WITHOUT_ZOOKEEPER: [&str; 2] =
    ["remote.log.copy.disable", "remote.log.delete.on.disable"];

/// The record with which a new quorum begins to wait for the copy; `None` if it does not migrate.
pub(crate) fn first_state(
    config: &ControllerConfig,
    version: MetadataVersion,
) -> Result<Option<MetadataRecord>, String> {
    if !config.settings.migrates_from_zookeeper {
        return Ok(None);
    }
    if !version.supports_controller_registration() || version > MetadataVersion::IBP_3_9_IV0 {
        return Err(format!(
            "{FLAG}=true needs a metadata.version from 3.7-IV0 to 3.9-IV0, but the directory was formatted with \
             {version}. Delete the directories of all controllers, and format them with --release-version and the \
             brokers' inter.broker.protocol.version"
        ));
    }
    Ok(Some(ZkMigration::BeforeCopy.to_record()))
}

/// Before the copy, ZooKeeper's controller is in charge. Only nodes may come and go.
pub(crate) fn must_wait_for_copy(image: &Image, request: &ControllerRequest) -> bool {
    use ControllerRequest as R;
    image.awaits_copy()
        && !matches!(
            request,
            R::BrokerRegistration(_)
                | R::BrokerHeartbeat(_)
                | R::UnregisterBroker(_)
                | R::ControllerRegistration(_)
                | R::UnregisterController(_)
        )
}

/// Why a broker in this mode cannot register now.
pub(crate) fn wrong_mode(image: &Image, is_in_zookeeper_mode: bool) -> Option<&'static str> {
    match (image.zk_migration, is_in_zookeeper_mode) {
        (Some(ZkMigration::BeforeCopy), false) => Some(
            "it runs in KRaft mode, but this quorum has not copied the metadata from ZooKeeper yet. Start it in \
             ZooKeeper mode, or wait for the copy",
        ),
        (Some(ZkMigration::BeforeCopy | ZkMigration::DualWrite), _) | (_, false) => None,
        (_, true) => Some(
            "it runs in ZooKeeper mode, but this quorum does not migrate a cluster: its migration has ended, or its \
             controllers were first started without zookeeper.metadata.migration.enable=true",
        ),
    }
}

/// Begins the transaction of a copy, unless one of its brokers has left. That broker would stay the leader of its partitions.
pub(crate) fn begin_copy(draft: &mut Draft, brokers: &[(NodeId, i64)]) -> Result<(), String> {
    for (id, epoch) in brokers {
        let broker = draft.image().cluster.broker(*id);
        if !broker.is_some_and(|it| it.epoch == *epoch && it.is_active()) {
            return Err(format!("broker {id} has stopped or restarted since ZooKeeper was read"));
        }
    }
    let name = Some(KStr::from_static(COPY_TRANSACTION));
    draft.push(BeginTransactionRecord { name, ..Default::default() });
    Ok(())
}

/// Pushes the next records of a copy, and after the last one its end. After an error the draft must be dropped.
pub(crate) fn continue_copy(
    draft: &mut Draft,
    rest: &mut std::vec::IntoIter<MetadataRecord>,
) -> Result<(), String> {
    for record in rest.by_ref().take(COPY_RECORDS_PER_STEP) {
        draft.try_push(record).map_err(|error| error.to_string())?;
    }
    if rest.len() == 0 {
        draft.push(ZkMigration::DualWrite.to_record());
        draft.push(EndTransactionRecord::default());
    }
    draft.unwritable_record().map_or(Ok(()), |it| Err(it.why.clone()))
}

/// What a leader without the flag does about an unfinished migration.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum WithoutFlag {
    /// Nothing needs ZooKeeper any more.
    Finish,
    /// These other voters have the flag, so one of them should lead.
    HandOver(Vec<NodeId>),
    /// No controller serves ZooKeeper and its brokers. The text says what to do.
    Stuck(String),
}

/// Decides what a leader without the flag does. `voters` includes this node, `me`.
pub(crate) fn without_flag(image: &Image, me: NodeId, voters: &[NodeId]) -> WithoutFlag {
    let others = || voters.iter().copied().filter(|it| *it != me);
    let flag_of = |id: NodeId| image.cluster.controller(id).map(|it| it.zk_migration_ready);
    let with_flag: Vec<NodeId> = others().filter(|it| flag_of(*it) == Some(true)).collect();
    if !with_flag.is_empty() {
        return WithoutFlag::HandOver(with_flag);
    }
    if image.awaits_copy() {
        return WithoutFlag::Stuck(format!(
            "this quorum waits for the metadata in ZooKeeper, but no controller has {FLAG}=true. Restart them with it"
        ));
    }
    let brokers = image.cluster.brokers().filter(|it| it.is_migrating_zk_broker);
    let brokers: Vec<i32> = brokers.map(|it| it.id.0).collect();
    if !brokers.is_empty() {
        return WithoutFlag::Stuck(format!(
            "brokers {brokers:?} are registered in ZooKeeper mode, but no controller has {FLAG}=true. They get no \
             updates, and the migration does not end. Restart the controllers with that setting. Then restart these \
             brokers in KRaft mode, or unregister those that no longer exist"
        ));
    }
    match others().find(|it| flag_of(*it).is_none()) {
        Some(id) => WithoutFlag::Stuck(format!(
            "the migration from ZooKeeper ends when controller {id} has registered without {FLAG}. Start it"
        )),
        None => WithoutFlag::Finish,
    }
}

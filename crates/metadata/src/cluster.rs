use crate::pmap::PMap;
use crate::{ApplyErrorKind, KeptTags, Str};
use quorate_base::{NodeId, Uuid};
use quorate_protocol::features::MetadataVersion;
use quorate_protocol::records::register_broker_record::{BrokerEndpoint, BrokerFeature};
use quorate_protocol::records::register_controller_record::{
    ControllerEndpoint, ControllerFeature,
};
use quorate_protocol::records::{
    BrokerRegistrationChangeRecord, RegisterBrokerRecord, RegisterControllerRecord,
    UnregisterBrokerRecord, UnregisterControllerRecord,
};
use quorate_protocol::{KStr, MetadataRecord};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The address of a listener.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Listener {
    /// The listener's name, for example `PLAINTEXT`.
    pub name: Str,
    /// The host name or address for clients.
    pub host: Str,
    /// TCP port.
    pub port: u16,
    /// Kafka's number of the security protocol: 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
    pub security_protocol: i16,
}

/// A registered broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Broker {
    pub id: NodeId,
    /// The offset of the record that registered this incarnation. Heartbeats contain it.
    pub epoch: i64,
    /// Drawn at each start of the broker's process.
    pub incarnation_id: Uuid,
    /// Sorted by name, because Java's snapshots do not keep the order of the registration.
    pub listeners: Vec<Listener>,
    /// Lowest and highest level of each feature that the broker supports.
    pub features: BTreeMap<Str, (i16, i16)>,
    /// Its rack, for placement.
    pub rack: Option<Str>,
    /// True if it has no live session or has not caught up yet. Its replicas cannot be in an ISR.
    pub fenced: bool,
    /// True during a controlled shutdown: it gets no leaders.
    pub in_controlled_shutdown: bool,
    /// Ids of the log directories that are online (KIP-858).
    pub directories: Vec<Uuid>,
    /// Directories that get no new replicas (KIP-1066); `None` if the broker never reported them.
    pub cordoned_directories: Option<Vec<Uuid>>,
    /// See [`Broker::is_cordoned`]. It is stored, because it is needed for each new replica.
    is_cordoned: bool,
    /// Only in logs of Kafka 3.x.
    pub is_migrating_zk_broker: bool,
    /// Tagged fields of another vendor.
    pub tags: KeptTags,
}

/// A registered controller (KIP-919).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ControllerRegistration {
    pub id: NodeId,
    /// Drawn at each start of the process.
    pub incarnation_id: Uuid,
    /// Used by Kafka 3.x only.
    pub zk_migration_ready: bool,
    /// Sorted by name, because Java's snapshots do not keep the order of the registration.
    pub listeners: Vec<Listener>,
    /// Lowest and highest level of each feature that the controller supports.
    pub features: BTreeMap<Str, (i16, i16)>,
    /// Tagged fields of another vendor.
    pub tags: KeptTags,
}

/// The registered nodes.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    pub(crate) brokers: PMap<NodeId, Arc<Broker>>,
    pub(crate) controllers: PMap<NodeId, Arc<ControllerRegistration>>,
}

impl Cluster {
    /// A registered broker.
    pub fn broker(&self, id: NodeId) -> Option<&Broker> {
        self.brokers.get(&id).map(Arc::as_ref)
    }

    /// All registered brokers by id.
    pub fn brokers(&self) -> impl Iterator<Item = &Broker> {
        self.brokers.values().map(Arc::as_ref)
    }

    /// Number of registered brokers.
    pub fn broker_count(&self) -> usize {
        self.brokers.len()
    }

    /// A registered controller.
    pub fn controller(&self, id: NodeId) -> Option<&ControllerRegistration> {
        self.controllers.get(&id).map(Arc::as_ref)
    }

    /// All registered controllers by id.
    pub fn controllers(&self) -> impl Iterator<Item = &ControllerRegistration> {
        self.controllers.values().map(Arc::as_ref)
    }

    /// Replaces an earlier registration of the same id.
    pub(crate) fn register_broker(&mut self, record: &RegisterBrokerRecord) {
        let broker = Broker {
            id: NodeId(record.broker_id),
            epoch: record.broker_epoch,
            incarnation_id: record.incarnation_id,
            listeners: by_name(record.end_points.iter().map(|it| Listener {
                name: Str::from(&it.name),
                host: Str::from(&it.host),
                port: it.port,
                security_protocol: it.security_protocol,
            })),
            features: record
                .features
                .iter()
                .map(|it| {
                    (Str::from(&it.name), (it.min_supported_version, it.max_supported_version))
                })
                .collect(),
            rack: record.rack.as_ref().map(Str::from),
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            directories: in_kafkas_order(record.log_dirs.clone()),
            cordoned_directories: record.cordoned_log_dirs.clone(),
            is_cordoned: are_all_cordoned(&record.log_dirs, record.cordoned_log_dirs.as_deref()),
            is_migrating_zk_broker: record.is_migrating_zk_broker,
            tags: KeptTags::from(&record.unknown_tags),
        };
        self.brokers.insert(broker.id, Arc::new(broker));
    }

    pub(crate) fn unregister_broker(
        &mut self,
        record: &UnregisterBrokerRecord,
    ) -> Result<(), ApplyErrorKind> {
        self.broker_with_epoch(NodeId(record.broker_id), record.broker_epoch)?;
        self.brokers.remove(&NodeId(record.broker_id));
        Ok(())
    }

    pub(crate) fn set_fenced(
        &mut self,
        id: NodeId,
        epoch: i64,
        fenced: bool,
    ) -> Result<(), ApplyErrorKind> {
        Arc::make_mut(self.broker_with_epoch(id, epoch)?).fenced = fenced;
        Ok(())
    }

    pub(crate) fn change_broker(
        &mut self,
        record: &BrokerRegistrationChangeRecord,
    ) -> Result<(), ApplyErrorKind> {
        let fenced = match record.fenced {
            -1 => Some(false),
            0 => None,
            1 => Some(true),
            other => return Err(meaningless("fenced", other)),
        };
        let in_controlled_shutdown = match record.in_controlled_shutdown {
            0 => None,
            1 => Some(true),
            other => return Err(meaningless("inControlledShutdown", other)),
        };
        let broker =
            Arc::make_mut(self.broker_with_epoch(NodeId(record.broker_id), record.broker_epoch)?);
        broker.fenced = fenced.unwrap_or(broker.fenced);
        broker.in_controlled_shutdown =
            in_controlled_shutdown.unwrap_or(broker.in_controlled_shutdown);
        if !record.log_dirs.is_empty() {
            broker.directories = in_kafkas_order(record.log_dirs.clone());
        }
        if let Some(cordoned) = &record.cordoned_log_dirs {
            broker.cordoned_directories = Some(cordoned.clone());
        }
        broker.is_cordoned =
            are_all_cordoned(&broker.directories, broker.cordoned_directories.as_deref());
        Ok(())
    }

    fn broker_with_epoch(
        &mut self,
        id: NodeId,
        given: i64,
    ) -> Result<&mut Arc<Broker>, ApplyErrorKind> {
        let broker = self.brokers.get_mut(&id).ok_or(ApplyErrorKind::UnknownBroker(id))?;
        if broker.epoch != given {
            let registered = broker.epoch;
            return Err(ApplyErrorKind::OtherBrokerEpoch { id, registered, given });
        }
        Ok(broker)
    }

    pub(crate) fn register_controller(&mut self, record: &RegisterControllerRecord) {
        let controller = ControllerRegistration {
            id: NodeId(record.controller_id),
            incarnation_id: record.incarnation_id,
            zk_migration_ready: record.zk_migration_ready,
            listeners: by_name(record.end_points.iter().map(|it| Listener {
                name: Str::from(&it.name),
                host: Str::from(&it.host),
                port: it.port,
                security_protocol: it.security_protocol,
            })),
            features: record
                .features
                .iter()
                .map(|it| {
                    (Str::from(&it.name), (it.min_supported_version, it.max_supported_version))
                })
                .collect(),
            tags: KeptTags::from(&record.unknown_tags),
        };
        self.controllers.insert(controller.id, Arc::new(controller));
    }

    pub(crate) fn unregister_controller(
        &mut self,
        record: &UnregisterControllerRecord,
    ) -> Result<(), ApplyErrorKind> {
        match self.controllers.remove(&NodeId(record.controller_id)) {
            Some(_) => Ok(()),
            None => Err(ApplyErrorKind::UnknownController(NodeId(record.controller_id))),
        }
    }

    pub(crate) fn records(&self, version: MetadataVersion) -> impl Iterator<Item = MetadataRecord> {
        let brokers = self.brokers().map(move |it| it.to_record(version));
        let controllers = self
            .controllers()
            .filter(move |_| version.supports_controller_registration())
            .map(ControllerRegistration::to_record);
        brokers.chain(controllers)
    }
}

fn by_name(listeners: impl Iterator<Item = Listener>) -> Vec<Listener> {
    let mut out: Vec<Listener> = listeners.collect();
    out.sort_by(|a, b| a.name.cmp(&b.name));
    out
}

/// Kafka sorts a broker's directories, and compares UUIDs as two signed numbers.
fn in_kafkas_order(mut directories: Vec<Uuid>) -> Vec<Uuid> {
    directories.sort_by_key(|it| {
        let bits = it.as_u128();
        ((bits >> 64) as i64, bits as i64)
    });
    directories
}

fn are_all_cordoned(directories: &[Uuid], cordoned: Option<&[Uuid]>) -> bool {
    let cordoned: BTreeSet<&Uuid> = cordoned.into_iter().flatten().collect();
    !directories.is_empty() && directories.iter().all(|it| cordoned.contains(it))
}

fn meaningless(field: &'static str, value: i8) -> ApplyErrorKind {
    ApplyErrorKind::MeaninglessValue { field, value: i64::from(value) }
}

impl Broker {
    /// True if all its directories are cordoned, so that it gets no new replicas (KIP-1066).
    pub fn is_cordoned(&self) -> bool {
        self.is_cordoned
    }

    /// True if it may lead partitions and be in ISRs.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// The listener with this name.
    pub fn listener(&self, name: &str) -> Option<&Listener> {
        self.listeners.iter().find(|it| it.name == name)
    }

    /// The record that creates this registration, without the fields that `version` lacks.
    pub fn to_record(&self, version: MetadataVersion) -> MetadataRecord {
        MetadataRecord::RegisterBroker(RegisterBrokerRecord {
            broker_id: self.id.0,
            is_migrating_zk_broker: self.is_migrating_zk_broker && version.level() >= 8,
            incarnation_id: self.incarnation_id,
            broker_epoch: self.epoch,
            end_points: self
                .listeners
                .iter()
                .map(|it| BrokerEndpoint {
                    name: KStr::from(&it.name),
                    host: KStr::from(&it.host),
                    port: it.port,
                    security_protocol: it.security_protocol,
                    ..Default::default()
                })
                .collect(),
            features: self
                .features
                .iter()
                .map(|(name, (min, max))| BrokerFeature {
                    name: KStr::from(name),
                    min_supported_version: *min,
                    max_supported_version: *max,
                    ..Default::default()
                })
                .collect(),
            rack: self.rack.as_ref().map(KStr::from),
            fenced: self.fenced,
            in_controlled_shutdown: self.in_controlled_shutdown,
            log_dirs: match version.supports_directories() {
                true => self.directories.clone(),
                false => Vec::new(),
            },
            cordoned_log_dirs: match version.supports_cordoned_dirs() {
                true => self.cordoned_directories.clone(),
                false => None,
            },
            unknown_tags: self.tags.to_unknown(),
        })
    }
}

impl ControllerRegistration {
    /// The listener with this name.
    pub fn listener(&self, name: &str) -> Option<&Listener> {
        self.listeners.iter().find(|it| it.name == name)
    }

    /// The record that creates this registration.
    pub fn to_record(&self) -> MetadataRecord {
        MetadataRecord::RegisterController(RegisterControllerRecord {
            controller_id: self.id.0,
            incarnation_id: self.incarnation_id,
            zk_migration_ready: self.zk_migration_ready,
            end_points: self
                .listeners
                .iter()
                .map(|it| ControllerEndpoint {
                    name: KStr::from(&it.name),
                    host: KStr::from(&it.host),
                    port: it.port,
                    security_protocol: it.security_protocol,
                    ..Default::default()
                })
                .collect(),
            features: self
                .features
                .iter()
                .map(|(name, (min, max))| ControllerFeature {
                    name: KStr::from(name),
                    min_supported_version: *min,
                    max_supported_version: *max,
                    ..Default::default()
                })
                .collect(),
            unknown_tags: self.tags.to_unknown(),
        })
    }
}

pub(crate) fn unregister_broker_record(broker: &Broker) -> MetadataRecord {
    MetadataRecord::UnregisterBroker(UnregisterBrokerRecord {
        broker_id: broker.id.0,
        broker_epoch: broker.epoch,
        ..Default::default()
    })
}

pub(crate) fn unregister_controller_record(controller_id: NodeId) -> MetadataRecord {
    MetadataRecord::UnregisterController(UnregisterControllerRecord {
        controller_id: controller_id.0,
        ..Default::default()
    })
}

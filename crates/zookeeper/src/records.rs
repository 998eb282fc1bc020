//! The metadata in ZooKeeper as records of the metadata log, as Kafka's KRaft controller copies it.

use crate::cluster::{ClusterState, PartitionNode, Reader, TopicNode, UnreadableNode};
use crate::parse::{self, Acl, Token};
use crate::znodes::{ACL_TYPES, Znodes, path};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_base::{NodeId, Uuid};
use quorate_metadata::{ConfigResourceKind, ScramMechanism};
use quorate_protocol::MetadataRecord;
use quorate_protocol::records::client_quota_record::EntityData;
use quorate_protocol::records::{
    AccessControlEntryRecord, ClientQuotaRecord, ConfigRecord, DelegationTokenRecord,
    PartitionRecord, ProducerIdsRecord, TopicRecord, UserScramCredentialRecord,
};
use std::collections::BTreeMap;

/// The name of the default entity in a path.
pub const DEFAULT: &str = "<default>";
pub(crate) const LITERAL: i8 = 3;
pub(crate) const PREFIXED: i8 = 4;
/// The operations of ACLs in the order of their numbers, which start at 2.
pub(crate) const OPERATIONS: [&str; 13] = [
    "All",
    "Read",
    "Write",
    "Create",
    "Delete",
    "Alter",
    "Describe",
    "ClusterAction",
    "DescribeConfigs",
    "AlterConfigs",
    "IdempotentWrite",
    "CreateTokens",
    "DescribeTokens",
];

/// A cluster's metadata, converted.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConvertedMetadata {
    /// In Kafka's order. ACLs have no ids yet, because ZooKeeper has none.
    pub records: Vec<MetadataRecord>,
    /// What cannot be converted. Kafka's controller exits at the first one.
    pub unreadable: Vec<UnreadableNode>,
}

/// Converts all topics, settings, quotas, SCRAM credentials, producer ids, ACLs and delegation tokens. Passwords of brokers
/// stay encrypted.
pub fn convert(znodes: &Znodes, state: &ClusterState) -> ConvertedMetadata {
    let (reader, records) = (Reader::new(znodes), Vec::new());
    let mut converter = Converter { reader, records };
    converter.topics(state);
    converter.brokers(state);
    converter.users();
    converter.quotas(path::CLIENTS, "client-id");
    converter.quotas(path::IPS, "ip");
    let ids = converter.reader.one(path::PRODUCER_IDS, parse::producer_ids).flatten();
    if let Some((broker_id, next)) = ids {
        converter.records.push(MetadataRecord::ProducerIds(ProducerIdsRecord {
            broker_id,
            next_producer_id: next,
            ..Default::default()
        }));
    }
    converter.acls();
    let tokens = converter.reader.all(path::TOKENS, parse::token);
    converter.records.extend(tokens.into_values().map(token));
    ConvertedMetadata { records: converter.records, unreadable: converter.reader.unreadable }
}

struct Converter<'a> {
    reader: Reader<'a>,
    records: Vec<MetadataRecord>,
}

impl Converter<'_> {
    fn topics(&mut self, state: &ClusterState) {
        let mut configs = self.reader.all(path::TOPIC_CONFIGS, parse::config);
        for (name, topic) in &state.topics {
            // Kafka leaves out topics that are being deleted.
            let Some(id) = topic.id.filter(|_| !state.deletions.contains(name)) else { continue };
            let record =
                TopicRecord { name: name.as_str().into(), topic_id: id, ..Default::default() };
            self.records.push(MetadataRecord::Topic(record));
            self.settings(
                ConfigResourceKind::Topic,
                name,
                configs.remove(name).unwrap_or_default(),
            );
            self.partitions(name, id, topic);
        }
    }

    fn partitions(&mut self, name: &str, topic_id: Uuid, topic: &TopicNode) {
        for (index, partition) in &topic.partitions {
            let node = self.reader.znodes.data(&path::partition_state(name, *index));
            let epoch = node.map_or(0, |node| node.version);
            let record = partition_record(topic_id, *index, partition, epoch);
            self.records.push(MetadataRecord::Partition(record));
        }
    }

    fn brokers(&mut self, state: &ClusterState) {
        for (broker, config) in &state.broker_configs {
            let name = if broker == DEFAULT { "" } else { broker };
            self.settings(ConfigResourceKind::Broker, name, config.clone());
        }
    }

    fn settings(&mut self, kind: ConfigResourceKind, of: &str, settings: BTreeMap<String, String>) {
        self.records.extend(settings.into_iter().map(|(name, value)| {
            MetadataRecord::Config(ConfigRecord {
                resource_type: kind as i8,
                resource_name: of.into(),
                name: name.as_str().into(),
                value: Some(value.as_str().into()),
                ..Default::default()
            })
        }));
    }

    fn users(&mut self) {
        for (user, config) in self.reader.all(path::USERS, parse::config) {
            let node = format!("{}/{user}", path::USERS);
            let (credentials, limits): (BTreeMap<_, _>, BTreeMap<_, _>) =
                config.into_iter().partition(|(name, _)| name.starts_with("SCRAM-"));
            for (mechanism, text) in credentials {
                match credential(&decoded(&user), &mechanism, &text) {
                    Some(record) => self.records.push(MetadataRecord::UserScramCredential(record)),
                    None => {
                        self.reader.report(&node, format!("{mechanism} is not a SCRAM credential"))
                    }
                }
            }
            self.limits(&node, &[("user", &user)], limits);
            let parent = path::clients_of(&user);
            for (client, limits) in self.reader.all(&parent, parse::config) {
                let entity = [("user", user.as_str()), ("client-id", client.as_str())];
                self.limits(&format!("{parent}/{client}"), &entity, limits);
            }
        }
    }

    fn quotas(&mut self, parent: &str, kind: &str) {
        for (name, limits) in self.reader.all(parent, parse::config) {
            self.limits(&format!("{parent}/{name}"), &[(kind, &name)], limits);
        }
    }

    fn limits(&mut self, node: &str, entity: &[(&str, &str)], limits: BTreeMap<String, String>) {
        let part = |(kind, name): &(&str, &str)| EntityData {
            entity_type: (*kind).into(),
            entity_name: (*name != DEFAULT).then(|| decoded(name).as_str().into()),
            ..Default::default()
        };
        for (key, text) in limits {
            let Ok(value) = text.parse() else {
                self.reader.report(node, format!("{key} is {text:?}, not a number"));
                continue;
            };
            self.records.push(MetadataRecord::ClientQuota(ClientQuotaRecord {
                entity: entity.iter().map(part).collect(),
                key: key.as_str().into(),
                value,
                ..Default::default()
            }));
        }
    }

    fn acls(&mut self) {
        for (root, pattern_type) in [(path::LITERAL_ACLS, LITERAL), (path::PREFIXED_ACLS, PREFIXED)]
        {
            for (type_name, resource_type) in ACL_TYPES {
                let parent = format!("{root}/{type_name}");
                for (name, acls) in self.reader.all(&parent, parse::acls) {
                    for it in acls {
                        match acl(&it, resource_type, &name, pattern_type) {
                            Some(record) => {
                                self.records.push(MetadataRecord::AccessControlEntry(record));
                            }
                            None => self.reader.report(
                                &format!("{parent}/{name}"),
                                format!("{} {} is no ACL", it.permission_type, it.operation),
                            ),
                        }
                    }
                }
            }
        }
    }
}

/// Without a state, the first replica leads, and all are in sync.
fn partition_record(
    topic_id: Uuid,
    partition_id: i32,
    node: &PartitionNode,
    partition_epoch: i32,
) -> PartitionRecord {
    let state = node.state.as_ref();
    let leader = state.map_or(node.replicas.first().copied(), |state| state.leader);
    PartitionRecord {
        partition_id,
        topic_id,
        replicas: NodeId::numbers(&node.replicas),
        isr: NodeId::numbers(state.map_or(&node.replicas, |state| &state.isr)),
        removing_replicas: NodeId::numbers(&node.removing),
        adding_replicas: NodeId::numbers(&node.adding),
        leader: NodeId::or_minus_one(leader),
        leader_recovery_state: i8::from(state.is_some_and(|state| state.is_recovering)),
        leader_epoch: state.map_or(0, |state| state.leader_epoch),
        partition_epoch,
        ..Default::default()
    }
}

/// `salt=...,stored_key=...,server_key=...,iterations=N`, with the binary parts in base64.
fn credential(user: &str, mechanism: &str, text: &str) -> Option<UserScramCredentialRecord> {
    let mechanisms = [ScramMechanism::Sha256, ScramMechanism::Sha512];
    let mechanism = mechanisms.into_iter().find(|it| it.name() == mechanism)?;
    let parts: BTreeMap<&str, &str> = text.split(',').filter_map(|it| it.split_once('=')).collect();
    let bytes = |name| STANDARD.decode(parts.get(name)?).ok().map(Into::into);
    Some(UserScramCredentialRecord {
        name: user.into(),
        mechanism: mechanism.number(),
        salt: bytes("salt")?,
        stored_key: bytes("stored_key")?,
        server_key: bytes("server_key")?,
        iterations: parts.get("iterations")?.parse().ok()?,
        ..Default::default()
    })
}

fn acl(
    it: &Acl,
    resource_type: i8,
    name: &str,
    pattern_type: i8,
) -> Option<AccessControlEntryRecord> {
    let operation = (2..).zip(OPERATIONS).find(|(_, name)| *name == it.operation)?.0;
    let permission_type = match it.permission_type.as_str() {
        "Deny" => 2,
        "Allow" => 3,
        _ => return None,
    };
    Some(AccessControlEntryRecord {
        resource_type,
        resource_name: name.into(),
        pattern_type,
        principal: it.principal.as_str().into(),
        host: it.host.as_str().into(),
        operation,
        permission_type,
        ..Default::default()
    })
}

fn token(it: Token) -> MetadataRecord {
    let owner = decoded(&it.owner);
    let requester = it.token_requester.map_or_else(|| owner.clone(), |it| decoded(&it));
    MetadataRecord::DelegationToken(DelegationTokenRecord {
        owner: owner.as_str().into(),
        requester: requester.as_str().into(),
        renewers: it.renewers.iter().map(|it| decoded(it).as_str().into()).collect(),
        issue_timestamp: it.issue_timestamp,
        max_timestamp: it.max_timestamp,
        expiration_timestamp: it.expiry_timestamp,
        token_id: it.token_id.as_str().into(),
        ..Default::default()
    })
}

/// Undoes the encoding of names in paths: `CN%3Dbob` is `CN=bob`.
fn decoded(name: &str) -> String {
    let (mut bytes, mut rest) = (Vec::new(), name.as_bytes());
    while let [first, tail @ ..] = rest {
        let hex = tail.get(..2).filter(|_| *first == b'%');
        let byte = hex.and_then(|hex| u8::from_str_radix(str::from_utf8(hex).ok()?, 16).ok());
        bytes.push(byte.unwrap_or(*first));
        rest = if byte.is_some() { &tail[2..] } else { tail };
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

//! The znodes in which Kafka stores the metadata of an image: the opposite of [`crate::convert`].

use crate::records::{DEFAULT, LITERAL, OPERATIONS, PREFIXED};
use crate::strict_values::{plain_quota, plain_setting};
use crate::znodes::{ACL_TYPES, path};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_base::NodeId;
use quorate_metadata::{
    ConfigResource, ConfigResourceKind, Image, ImageDiff, Partition, QuotaEntity, RecoveryState,
    ScramMechanism, StandardAcl, Str,
};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::fmt::Write;

/// ZooKeeper reserves one block of producer ids more than the quorum has assigned, as with Kafka's controllers.
const PRODUCER_ID_BLOCK: i64 = 1_000;

/// A part of the metadata that has one znode.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Entry {
    /// The id and the replicas of the topic with this name.
    Topic(Str),
    /// Leader and ISR of a partition.
    Partition(Str, i32),
    /// The settings of a topic, a broker or something else.
    Config(ConfigResource),
    /// The quotas of an entity. The znode of a user also has its SCRAM credentials.
    Quotas(QuotaEntity),
    /// The ACLs of one pattern.
    Acls { resource_type: i8, pattern_type: i8, name: Str },
    /// The delegation token with this id.
    Token(Str),
    /// The next producer id.
    ProducerIds,
}

impl Entry {
    /// All entries whose znodes may differ between two images.
    pub fn changed(diff: ImageDiff<'_>) -> BTreeSet<Entry> {
        let mut all = BTreeSet::new();
        for topic in diff.topics().flat_map(|it| [it.old, it.new]).flatten() {
            all.insert(Entry::Topic(topic.name.clone()));
            all.insert(Entry::Config(ConfigResource::topic(topic.name.clone())));
        }
        for change in diff.partitions() {
            let (id, index) = change.key;
            let (Some(new), Some(topic)) = (change.new, diff.newer().topics.by_id(id)) else {
                continue;
            };
            all.insert(Entry::Partition(topic.name.clone(), index));
            if change.old.is_some_and(|old| assignment(old) != assignment(new)) {
                all.insert(Entry::Topic(topic.name.clone()));
            }
        }
        all.extend(diff.configs().map(|it| Entry::Config(it.key.clone())));
        all.extend(diff.client_quotas().map(|it| Entry::Quotas(it.key.clone())));
        all.extend(diff.scram().map(|it| Entry::of_user(it.key.1.clone())));
        all.extend(diff.acls().flat_map(|it| [it.old, it.new]).flatten().map(Entry::of_acl));
        all.extend(diff.delegation_tokens().map(|it| Entry::Token(it.key.clone())));
        all.extend(diff.producer_ids().map(|_| Entry::ProducerIds));
        all
    }

    /// The ACLs, quotas and credentials of an image whose names ZooKeeper cannot store.
    pub fn with_unfit_names(image: &Image) -> BTreeSet<Entry> {
        let acls = image.acls.iter().map(Entry::of_acl);
        let quotas = image.client_quotas.iter().map(|(entity, _)| Entry::Quotas(entity.clone()));
        let users = image.scram.iter().map(|(_, user, _)| Entry::of_user(user.clone()));
        acls.chain(quotas).chain(users).filter(|it| it.path().is_none()).collect()
    }

    fn of_acl(it: &StandardAcl) -> Entry {
        let (resource_type, pattern_type) = (it.resource_type, it.pattern_type);
        Entry::Acls { resource_type, pattern_type, name: it.resource_name.clone() }
    }

    pub(crate) fn of_user(name: Str) -> Entry {
        Entry::Quotas(QuotaEntity::new([(Str::from("user"), Some(name))]))
    }

    /// The entry's znode; `None` if ZooKeeper has no place for it.
    pub fn path(&self) -> Option<String> {
        match self {
            Entry::Topic(name) => child(path::TOPICS, name),
            Entry::Partition(name, index) => {
                child(path::TOPICS, name).map(|_| path::partition_state(name, *index))
            }
            Entry::Config(ConfigResource { kind, name }) => match kind {
                ConfigResourceKind::Topic => child(path::TOPIC_CONFIGS, name),
                ConfigResourceKind::Broker if name.is_empty() => {
                    child(path::BROKER_CONFIGS, DEFAULT)
                }
                ConfigResourceKind::Broker => child(path::BROKER_CONFIGS, name),
                _ => None,
            },
            Entry::Quotas(entity) => quota_path(entity),
            Entry::Acls { resource_type, pattern_type, name } => {
                let root = match *pattern_type {
                    LITERAL => path::LITERAL_ACLS,
                    PREFIXED => path::PREFIXED_ACLS,
                    _ => return None,
                };
                let (type_name, _) = ACL_TYPES.iter().find(|(_, it)| it == resource_type)?;
                child(&format!("{root}/{type_name}"), name)
            }
            Entry::Token(id) => child(path::TOKENS, id),
            Entry::ProducerIds => Some(path::PRODUCER_IDS.to_owned()),
        }
    }

    /// The data of its znode; `None` if the image has no such entry. Passwords are not encrypted yet.
    pub fn data(&self, image: &Image, controller_epoch: i32) -> Option<Value> {
        match self {
            Entry::Topic(name) => topic(image, name),
            Entry::Partition(name, index) => {
                let partition = image.topics.partition(image.topics.by_name(name)?.id, *index)?;
                Some(partition_state(partition, controller_epoch))
            }
            Entry::Config(resource) => config(image, resource),
            Entry::Quotas(entity) => quotas(image, entity),
            Entry::Acls { resource_type, pattern_type, name } => {
                let all = image.acls.of_pattern(*resource_type, *pattern_type, name.clone(), None);
                let acls: Vec<Value> = all.filter_map(acl).collect();
                (!acls.is_empty()).then(|| json!({"version": 1, "acls": acls}))
            }
            Entry::Token(id) => token(image, id),
            Entry::ProducerIds => {
                let next = image.producer_ids.next_producer_id()?;
                let end = next.saturating_add(PRODUCER_ID_BLOCK - 1).to_string();
                Some(
                    json!({"version": 1, "broker": -1, "block_start": next.to_string(), "block_end": end}),
                )
            }
        }
    }
}

impl std::fmt::Display for Entry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Entry::Topic(name) => write!(f, "topic {name}"),
            Entry::Partition(name, index) => write!(f, "partition {name}-{index}"),
            Entry::Config(it) => write!(f, "the settings of {} {:?}", it.kind, it.name),
            Entry::Quotas(it) => write!(f, "the quotas and credentials of {:?}", it.parts()),
            Entry::Acls { name, .. } => write!(f, "the ACLs of {name:?}"),
            Entry::Token(id) => write!(f, "delegation token {id}"),
            Entry::ProducerIds => f.write_str("the producer ids"),
        }
    }
}

/// The data of a znode with settings or quotas.
pub fn config_data(settings: Map<String, Value>) -> Value {
    json!({"version": 1, "config": settings})
}

fn assignment(it: &Partition) -> [&[NodeId]; 3] {
    [it.replicas(), it.adding(), it.removing()]
}

/// `None` if ZooKeeper does not accept the name.
fn child(parent: &str, name: &str) -> Option<String> {
    // Java sees a character above U+FFFF as two surrogates, which ZooKeeper refuses too.
    let is_refused = |it: char| {
        it == '/' || it.is_control() || matches!(it, '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..)
    };
    let is_valid = !matches!(name, "" | "." | "..") && !name.contains(is_refused);
    is_valid.then(|| format!("{parent}/{name}"))
}

fn quota_path(entity: &QuotaEntity) -> Option<String> {
    let name = |it: &Option<Str>| it.as_deref().map_or(DEFAULT.to_owned(), encoded);
    match entity.parts() {
        [(kind, it)] if *kind == "user" => child(path::USERS, &name(it)),
        [(kind, it)] if *kind == "client-id" => child(path::CLIENTS, &name(it)),
        // Brokers resolve this name without decoding it, and do not start if that fails.
        [(kind, it)] if *kind == "ip" => child(path::IPS, &name(it).replace("%3A", ":")),
        [(first, client), (second, user)] if *first == "client-id" && *second == "user" => {
            child(path::USERS, &name(user))?;
            child(&path::clients_of(&name(user)), &name(client))
        }
        _ => None,
    }
}

/// A name as it appears in a path: `CN=bob` is `CN%3Dbob`.
fn encoded(name: &str) -> String {
    let mut text = String::new();
    for byte in name.bytes() {
        if byte.is_ascii_alphanumeric() || b".-_".contains(&byte) {
            text.push(char::from(byte));
        } else {
            let _ = write!(text, "%{byte:02X}");
        }
    }
    text
}

fn topic(image: &Image, name: &str) -> Option<Value> {
    let id = image.topics.by_name(name)?.id;
    let [replicas, adding, removing] = [0, 1, 2].map(|at| {
        let all = image.topics.partitions(id).map(|(index, it)| (index, assignment(it)[at]));
        let all = all.filter(|(_, ids)| !ids.is_empty());
        Value::Object(all.map(|(index, ids)| (index.to_string(), numbers(ids))).collect())
    });
    Some(json!({
        "version": 3,
        "topic_id": id.to_string(),
        "partitions": replicas,
        "adding_replicas": adding,
        "removing_replicas": removing,
    }))
}

fn numbers(ids: &[NodeId]) -> Value {
    NodeId::numbers(ids).into()
}

fn partition_state(it: &Partition, controller_epoch: i32) -> Value {
    let mut state = json!({
        "version": 1,
        "controller_epoch": controller_epoch,
        "leader": NodeId::or_minus_one(it.leader()),
        "leader_epoch": it.leader_epoch(),
        "isr": numbers(it.isr()),
    });
    if it.leader_recovery_state() == RecoveryState::Recovering {
        state["leader_recovery_state"] = 1.into();
    }
    state
}

/// Each topic has a znode with settings, even if it has none.
fn config(image: &Image, resource: &ConfigResource) -> Option<Value> {
    let settings = image.configs.get(resource);
    let exists = match resource.kind {
        ConfigResourceKind::Topic => image.topics.by_name(&resource.name).is_some(),
        _ => settings.is_some(),
    };
    let settings = settings.into_iter().flatten();
    let settings =
        settings.map(|(name, value)| (name.to_string(), plain_setting(name, value).into()));
    exists.then(|| config_data(settings.collect()))
}

fn quotas(image: &Image, entity: &QuotaEntity) -> Option<Value> {
    let limits = image.client_quotas.get(entity).into_iter().flatten();
    let mut all: Map<String, Value> = limits
        .map(|(key, limit)| (key.to_string(), quota_text(plain_quota(key, *limit)).into()))
        .collect();
    if let [(kind, Some(user))] = entity.parts()
        && *kind == "user"
    {
        for mechanism in [ScramMechanism::Sha256, ScramMechanism::Sha512] {
            let Some(it) = image.scram.get(mechanism, user) else { continue };
            let [salt, stored, server] =
                [&it.salt, &it.stored_key, &it.server_key].map(|bytes| STANDARD.encode(bytes));
            let iterations = it.iterations;
            let text = format!(
                "salt={salt},stored_key={stored},server_key={server},iterations={iterations}"
            );
            all.insert(mechanism.name().to_owned(), text.into());
        }
    }
    (!all.is_empty()).then(|| config_data(all))
}

/// Brokers read a byte rate as a Java long. So it has no decimal point, and the highest long is not rounded up.
fn quota_text(limit: f64) -> String {
    let whole = limit as i64;
    // Java does not read `inf`.
    if whole as f64 == limit {
        whole.to_string()
    } else {
        limit.to_string().replace("inf", "Infinity")
    }
}

/// `None` for an operation that brokers in ZooKeeper mode do not know.
fn acl(it: &StandardAcl) -> Option<Value> {
    let (_, operation) = (2..).zip(OPERATIONS).find(|(number, _)| *number == it.operation)?;
    Some(json!({
        "principal": it.principal.as_str(),
        "permissionType": if it.permission_type == 3 { "Allow" } else { "Deny" },
        "operation": operation,
        "host": it.host.as_str(),
    }))
}

fn token(image: &Image, id: &str) -> Option<Value> {
    let it = image.delegation_tokens.get(id)?;
    Some(json!({
        "version": 3,
        "tokenId": id,
        "owner": encoded(&it.owner),
        "tokenRequester": encoded(&it.requester),
        "renewers": it.renewers.iter().map(|it| encoded(it)).collect::<Vec<_>>(),
        "issueTimestamp": it.issue_timestamp_ms,
        "maxTimestamp": it.max_timestamp_ms,
        "expiryTimestamp": it.expiration_timestamp_ms,
    }))
}

#[cfg(test)]
mod tests {
    #[test]
    fn quota_has_the_spelling_of_java() {
        let texts = [5.0, 0.5, f64::INFINITY, f64::NEG_INFINITY].map(super::quota_text);
        assert_eq!(texts, ["5", "0.5", "Infinity", "-Infinity"]);
    }
}

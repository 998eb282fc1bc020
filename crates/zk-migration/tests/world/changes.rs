//! Records that a controller could decide.

use quorate_base::{NodeId, Prng, Uuid};
use quorate_metadata::{Image, Partition};
use quorate_protocol::MetadataRecord;
use quorate_protocol::records::client_quota_record::EntityData;
use quorate_protocol::records::register_broker_record::BrokerEndpoint;
use quorate_protocol::records::*;

/// Some sort between a topic and its partitions, and some need encoding.
const TOPICS: [&str; 5] = ["a", "a.b", "a-", "orders", "partitions"];
const NAMES: [&str; 9] =
    ["alice", "CN=bob,O=x y", "*", "a/b", "é", "<default>", "..", "\u{1f511}", "::1"];

pub fn pick<T: Clone>(prng: &mut Prng, all: &[T]) -> Option<T> {
    (!all.is_empty()).then(|| all[prng.below(all.len() as u64) as usize].clone())
}

pub fn registration(id: NodeId, epoch: i64, fenced: bool) -> MetadataRecord {
    let listener = BrokerEndpoint {
        name: "PLAINTEXT".into(),
        // As in the recorded znodes.
        host: "127.0.0.1".into(),
        port: if id.0 == 1 { 19091 } else { 19092 },
        ..Default::default()
    };
    RegisterBrokerRecord {
        broker_id: id.0,
        broker_epoch: epoch,
        is_migrating_zk_broker: true,
        end_points: vec![listener],
        fenced,
        ..Default::default()
    }
    .into()
}

/// A broker in KRaft mode. It gets no requests, so it has no model.
pub fn broker_in_kraft_mode() -> MetadataRecord {
    RegisterBrokerRecord { broker_id: 4, fenced: false, ..Default::default() }.into()
}

/// The broker is fenced, and the partitions that it leads have no leader.
pub fn fence(image: &Image, id: NodeId, epoch: i64) -> Vec<MetadataRecord> {
    let led = image.topics.led_by(id).map(|(topic_id, partition_id)| {
        PartitionChangeRecord { topic_id, partition_id, leader: -1, ..Default::default() }.into()
    });
    led.chain([registration(id, epoch, true)]).collect()
}

fn partition(topic_id: Uuid, partition_id: i32, replicas: &[NodeId]) -> MetadataRecord {
    let (replicas, isr) = (NodeId::numbers(replicas), NodeId::numbers(replicas));
    let leader = replicas[0];
    PartitionRecord { topic_id, partition_id, replicas, isr, leader, ..Default::default() }.into()
}

pub fn topic(name: &str, topic_id: Uuid, replicas: &[NodeId]) -> Vec<MetadataRecord> {
    let topic = TopicRecord { name: name.into(), topic_id, ..Default::default() };
    vec![topic.into(), partition(topic_id, 0, replicas)]
}

pub fn config(kind: i8, of: &str, name: &str, value: Option<&str>) -> MetadataRecord {
    ConfigRecord {
        resource_type: kind,
        resource_name: of.into(),
        name: name.into(),
        value: value.map(Into::into),
        ..Default::default()
    }
    .into()
}

pub fn acl(id: Uuid, name: &str, pattern_type: i8) -> MetadataRecord {
    AccessControlEntryRecord {
        id,
        resource_type: 5,
        resource_name: name.into(),
        pattern_type,
        principal: format!("User:{id}").into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
        ..Default::default()
    }
    .into()
}

/// One change of any kind. Leaders are among the `live` brokers, of which there is at least one.
pub fn any(image: &Image, live: &[NodeId], prng: &mut Prng) -> Vec<MetadataRecord> {
    let (topic_name, name) = (pick(prng, &TOPICS).unwrap(), pick(prng, &NAMES).unwrap());
    let value = prng.chance(2, 3).then(|| prng.below(3).to_string());
    let mut replicas: Vec<NodeId> = live.iter().copied().filter(|_| prng.chance(2, 3)).collect();
    if replicas.is_empty() {
        replicas = vec![live[0]];
    }
    let Some(found) = image.topics.by_name(topic_name) else {
        return topic(topic_name, Uuid::random(prng), &replicas);
    };
    let (topic_id, index) = (found.id, prng.below(found.partition_count as u64) as i32);
    let change = PartitionChangeRecord { topic_id, partition_id: index, ..Default::default() };
    let state: &Partition = image.topics.partition(topic_id, index).unwrap();
    let record = match prng.below(14) {
        0 | 1 => RemoveTopicRecord { topic_id, ..Default::default() }.into(),
        2 => partition(topic_id, found.partition_count, &replicas),
        3 | 4 => {
            let leaders: Vec<_> = live.iter().copied().filter(|it| state.is_on(*it)).collect();
            let leader = NodeId::or_minus_one(pick(prng, &leaders));
            PartitionChangeRecord { leader, ..change }.into()
        }
        5 | 6 => {
            let ids = Some(NodeId::numbers(&replicas));
            let adding_replicas = Some(NodeId::numbers(&replicas[1..]));
            let (leader, isr) = (replicas[0].0, Some(vec![replicas[0].0]));
            let directories = Some(vec![Uuid::DIR_MIGRATING; replicas.len()]);
            PartitionChangeRecord {
                replicas: ids,
                isr,
                leader,
                adding_replicas,
                directories,
                ..change
            }
            .into()
        }
        7 => config(2, topic_name, "retention.ms", value.as_deref()),
        8 => {
            let (kind, of) = pick(prng, &[(4, ""), (4, "2"), (16, "subscription")]).unwrap();
            let setting = pick(prng, &["log.retention.ms", "listener.name.a.ssl.key.password"]);
            config(kind, of, setting.unwrap(), value.as_deref())
        }
        9 => {
            let kinds =
                pick(prng, &[&["user"][..], &["client-id"], &["ip"], &["user", "client-id"]]);
            let part = |kind: &&str| EntityData {
                entity_type: (*kind).into(),
                entity_name: prng.chance(3, 4).then(|| name.into()),
                ..Default::default()
            };
            ClientQuotaRecord {
                entity: kinds.unwrap().iter().map(part).collect(),
                key: "producer_byte_rate".into(),
                value: 1e6 + prng.below(2) as f64 / 2.0,
                remove: value.is_none(),
                ..Default::default()
            }
            .into()
        }
        10 => match image.scram.iter().next().filter(|_| value.is_none()) {
            Some((mechanism, user, _)) => {
                let (name, mechanism) = (user.into(), mechanism.number());
                RemoveUserScramCredentialRecord { name, mechanism, ..Default::default() }.into()
            }
            None => UserScramCredentialRecord {
                name: name.into(),
                mechanism: 1 + prng.below(2) as i8,
                salt: prng.bytes_16().to_vec().into(),
                iterations: 4096,
                ..Default::default()
            }
            .into(),
        },
        11 => match image.acls.iter().next().filter(|_| value.is_none()) {
            Some(it) => RemoveAccessControlEntryRecord { id: it.id, ..Default::default() }.into(),
            None => acl(Uuid::random(prng), name, 3 + prng.below(2) as i8),
        },
        12 => match image.delegation_tokens.iter().next().filter(|_| value.is_none()) {
            Some(it) => {
                let token_id = (&it.token_id).into();
                RemoveDelegationTokenRecord { token_id, ..Default::default() }.into()
            }
            None => DelegationTokenRecord {
                token_id: topic_name.into(),
                owner: format!("User:{name}").into(),
                expiration_timestamp: prng.below(9) as i64,
                ..Default::default()
            }
            .into(),
        },
        _ => {
            let next_producer_id = image.producer_ids.next_producer_id().unwrap_or(0) + 1000;
            ProducerIdsRecord { next_producer_id, ..Default::default() }.into()
        }
    };
    vec![record]
}

//! Reads znodes that Kafka 3.9.1 wrote. `fixtures/` has all of them at five moments of a migration.

use quorate_base::NodeId;
use quorate_protocol::{KStr, MetadataRecord};
use quorate_zookeeper::{ClusterState, Found, MigrationNode, Read, Znode, Znodes, convert, path};
use std::collections::BTreeMap;

const BEFORE: &str = include_str!("fixtures/znodes-1-zookeeper-mode.tsv");
const COPIED: &str = include_str!("fixtures/znodes-2-copied.tsv");
const DUAL_WRITE: &str = include_str!("fixtures/znodes-3-dual-write.tsv");
const BROKERS_IN_KRAFT: &str = include_str!("fixtures/znodes-4-brokers-in-kraft.tsv");
const ROLLED_BACK: &str = include_str!("fixtures/znodes-5-rolled-back-epoch-too-low.tsv");

/// A ZooKeeper that contains what was recorded.
fn server(recorded: &str) -> BTreeMap<String, Znode> {
    let lines = recorded.lines().filter(|line| !line.starts_with('#'));
    let node = |line: &str| {
        let cells: Vec<&str> = line.split('\t').collect();
        let [path, version, kind, data] = cells[..] else { panic!("not four cells: {line}") };
        let data = if data == "null" { Vec::new() } else { data.as_bytes().to_vec() };
        let version = version.parse().expect("a version");
        (path.to_owned(), Znode { data, version, is_ephemeral: kind == "ephemeral" })
    };
    lines.map(node).collect()
}

/// Answers all reads. Returns the number of rounds too.
fn read(server: &BTreeMap<String, Znode>) -> (Znodes, usize) {
    let mut znodes = Znodes::default();
    for round in 0.. {
        let reads = znodes.next_reads();
        if reads.is_empty() {
            return (znodes, round);
        }
        for read in reads {
            match read {
                Read::Data(path) => {
                    let found = server.get(&path).cloned().map_or(Found::Missing, Found::Present);
                    znodes.add_data(path, found);
                }
                Read::Children(path) => {
                    let below = format!("{path}/");
                    let names = server.keys().filter_map(|it| it.strip_prefix(&below));
                    let names = names.filter(|it| !it.contains('/')).map(str::to_owned).collect();
                    let found = server.contains_key(&path).then_some(names);
                    znodes.add_children(path, found.map_or(Found::Missing, Found::Present));
                }
            }
        }
    }
    unreachable!()
}

fn state(recorded: &str) -> ClusterState {
    ClusterState::new(&read(&server(recorded)).0)
}

#[test]
fn cluster_in_zookeeper_mode_is_read_in_three_rounds() {
    let (znodes, rounds) = read(&server(BEFORE));
    assert_eq!(rounds, 3);
    assert!(znodes.has_cluster());
    let state = ClusterState::new(&znodes);
    assert_eq!(state.cluster_id.as_deref(), Some("1GVRmYuRTxGrsI3xbqr6tA"));
    assert_eq!(state.brokers.keys().copied().collect::<Vec<_>>(), [NodeId(1), NodeId(2)]);
    assert_eq!(state.brokers[&NodeId(1)].endpoints[0], "PLAINTEXT://127.0.0.1:19091");
    assert_eq!(state.topics.len(), 4);
    assert_eq!(state.partitions().count(), 8);
    assert!(state.topics.values().all(|topic| topic.id.is_some()));
    let moved = &state.topics["moved"].partitions[&0];
    assert_eq!(moved.replicas, [NodeId(2)]);
    assert_eq!(moved.state.as_ref().map(|it| it.leader_epoch), Some(3));
    assert_eq!(state.controller.and_then(|it| it.kraft_epoch), None);
    assert_eq!((state.controller_epoch, state.migration), (Some(1), None));
    let password = &state.broker_configs["1"]["listener.name.sasl_plaintext.ssl.key.password"];
    assert!(password.contains("cipherAlgorithm:AES"));
    assert!(state.unfinished_topics().is_empty());
    assert!(state.denied.is_empty() && state.unreadable.is_empty(), "{state:?}");
}

#[test]
fn progress_of_the_migration_is_read_at_each_stage() {
    for (recorded, epoch, offset) in
        [(COPIED, 3, 136), (DUAL_WRITE, 3, 225), (BROKERS_IN_KRAFT, 4, 454)]
    {
        let state = state(recorded);
        let node = state.controller.expect("a controller");
        assert_eq!((node.id, node.kraft_epoch.is_some()), (NodeId(3000), true));
        assert_eq!(state.controller_epoch, Some(epoch));
        let Some(MigrationNode::Copied(progress)) = state.migration else {
            panic!("not copied: {:?}", state.migration)
        };
        assert_eq!(progress.offset, offset);
        assert!(state.unreadable.is_empty(), "{:?}", state.unreadable);
    }
    assert!(state(BROKERS_IN_KRAFT).brokers.is_empty());
}

#[test]
fn partition_states_of_the_quorum_remain_after_a_rollback() {
    let state = state(ROLLED_BACK);
    assert_eq!(state.controller.and_then(|it| it.kraft_epoch), None);
    let epochs =
        state.partitions().filter_map(|(_, _, it)| Some(it.state.as_ref()?.controller_epoch));
    assert_eq!((epochs.max(), state.controller_epoch), (Some(51), Some(6)));
}

#[test]
fn topic_without_states_is_unfinished_until_it_is_read_again() {
    let mut server = server(BEFORE);
    let node = path::partition_state("orders", 1);
    let written = server.remove(&node).expect("recorded");
    let (mut znodes, _) = read(&server);
    assert_eq!(ClusterState::new(&znodes).unfinished_topics(), ["orders"]);
    server.insert(node.clone(), written);
    znodes.forget_topic("orders");
    let reads = znodes.next_reads();
    assert_eq!(reads, [Read::Data("/brokers/topics/orders".to_owned())]);
}

#[test]
fn data_that_kafka_cannot_have_written_is_named_and_loses_nothing_else() {
    let mut server = server(BEFORE);
    for (path, data) in [
        ("/brokers/topics/orders", "{\"partitions\":{\"x\":[1]}}"),
        ("/brokers/topics/moved/partitions/0/state", "[]"),
        ("/controller_epoch", "\u{fffd}"),
        ("/controller", "{\"brokerid\":99999999999}"),
        ("/brokers/ids/1", ""),
    ] {
        server.get_mut(path).expect("recorded").data = data.as_bytes().to_vec();
    }
    let state = ClusterState::new(&read(&server).0);
    let paths: Vec<&str> = state.unreadable.iter().map(|it| it.path.as_str()).collect();
    assert_eq!(paths.len(), 5, "{:?}", state.unreadable);
    assert_eq!(state.topics.len(), 3);
    assert_eq!(state.brokers.len(), 1);
}

#[test]
fn denied_reads_are_listed() {
    let mut znodes = read(&server(BEFORE)).0;
    znodes.add_data("/config/brokers/1".to_owned(), Found::Denied);
    znodes.add_children(path::BROKER_CONFIGS.to_owned(), Found::Denied);
    let state = ClusterState::new(&znodes);
    assert_eq!(state.denied, ["/config/brokers/1", "/config/brokers"]);
    assert!(state.broker_configs.is_empty() && state.topics.len() == 4);
}

#[test]
fn producer_ids_may_have_no_data() {
    let mut server = server(BEFORE);
    server.get_mut(path::PRODUCER_IDS).expect("recorded").data.clear();
    let (znodes, _) = read(&server);
    let converted = convert(&znodes, &ClusterState::new(&znodes));
    assert_eq!((converted.records.len(), converted.unreadable), (43, vec![]));
}

/// What Kafka's controller wrote to the metadata log when it copied this cluster. Credentials and passwords were replaced in the
/// recording, and partitions changed between the two recordings, so those fields are not compared.
#[test]
fn converted_records_equal_those_of_kafkas_controller() {
    let recorded = include_str!("fixtures/copied-records.jsonl").lines();
    let mut expected: Vec<String> = recorded.filter_map(recorded_line).collect();
    let (znodes, _) = read(&server(BEFORE));
    let converted = convert(&znodes, &ClusterState::new(&znodes));
    assert!(converted.unreadable.is_empty(), "{:?}", converted.unreadable);
    let mut found: Vec<String> = converted.records.iter().map(converted_line).collect();
    expected.sort();
    found.sort();
    assert_eq!(found.len(), 44);
    assert_eq!(found, expected);
}

/// The compared fields of a record; `None` for markers and states.
fn recorded_line(line: &str) -> Option<String> {
    let record: serde_json::Value = serde_json::from_str(line).expect("JSON");
    let (kind, data) = (record["type"].as_str()?, &record["data"]);
    let names: &[&str] = match kind {
        "TOPIC_RECORD" => &["name", "topicId"],
        "PARTITION_RECORD" => &["topicId", "partitionId", "replicas"],
        "CONFIG_RECORD" => &["resourceType", "resourceName", "name"],
        "USER_SCRAM_CREDENTIAL_RECORD" => &["name", "mechanism", "iterations"],
        "CLIENT_QUOTA_RECORD" => {
            let entity = data["entity"].as_array()?.iter();
            let entity: Vec<String> = entity
                .map(|it| format!("{}={}", text(&it["entityType"]), text(&it["entityName"])))
                .collect();
            let (key, value) = (text(&data["key"]), data["value"].as_f64()?);
            return Some(format!("quota {} {key}={value}", entity.join(" ")));
        }
        "PRODUCER_IDS_RECORD" => &["brokerId", "nextProducerId"],
        "ACCESS_CONTROL_ENTRY_RECORD" => &[
            "resourceType",
            "resourceName",
            "patternType",
            "principal",
            "host",
            "operation",
            "permissionType",
        ],
        "DELEGATION_TOKEN_RECORD" => {
            &["owner", "requester", "renewers", "maxTimestamp", "expirationTimestamp", "tokenId"]
        }
        _ => return None,
    };
    let fields: Vec<String> = names.iter().map(|name| text(&data[*name])).collect();
    Some(fields.join(" "))
}

fn text(value: &serde_json::Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn converted_line(record: &MetadataRecord) -> String {
    let json = |ids: &[i32]| serde_json::to_string(ids).expect("JSON");
    match record {
        MetadataRecord::Topic(it) => format!("{} {}", it.name, it.topic_id),
        MetadataRecord::Partition(it) => {
            format!("{} {} {}", it.topic_id, it.partition_id, json(&it.replicas))
        }
        MetadataRecord::Config(it) => {
            format!("{} {} {}", it.resource_type, it.resource_name, it.name)
        }
        MetadataRecord::UserScramCredential(it) => {
            format!("{} {} {}", it.name, it.mechanism, it.iterations)
        }
        MetadataRecord::ClientQuota(it) => {
            let name =
                |name: &Option<KStr>| name.as_ref().map_or("null".to_owned(), ToString::to_string);
            let entity = it.entity.iter();
            let entity: Vec<String> =
                entity.map(|it| format!("{}={}", it.entity_type, name(&it.entity_name))).collect();
            format!("quota {} {}={}", entity.join(" "), it.key, it.value)
        }
        MetadataRecord::ProducerIds(it) => format!("{} {}", it.broker_id, it.next_producer_id),
        MetadataRecord::AccessControlEntry(it) => format!(
            "{} {} {} {} {} {} {}",
            it.resource_type,
            it.resource_name,
            it.pattern_type,
            it.principal,
            it.host,
            it.operation,
            it.permission_type
        ),
        MetadataRecord::DelegationToken(it) => {
            let renewers: Vec<String> = it.renewers.iter().map(ToString::to_string).collect();
            let renewers = serde_json::to_string(&renewers).expect("JSON");
            let times = format!("{} {}", it.max_timestamp, it.expiration_timestamp);
            format!("{} {} {renewers} {times} {}", it.owner, it.requester, it.token_id)
        }
        other => panic!("not part of the copy: {other:?}"),
    }
}

#[test]
fn comparison_finds_old_producer_ids_and_can_leave_out_secrets() {
    use quorate_zookeeper::{comparable_zookeeper, lacks_producer_ids, without_secrets};
    let znodes = read(&server(BEFORE)).0;
    let converted = convert(&znodes, &ClusterState::new(&znodes));
    let ids = converted.records.iter().find_map(|record| match record {
        MetadataRecord::ProducerIds(it) => Some(it.clone()),
        _ => None,
    });
    for (ahead, lacks) in [(-1, false), (0, false), (1, true)] {
        let (mut quorum, mut ids) = (quorate_metadata::Image::empty(), ids.clone().expect("ids"));
        ids.next_producer_id += ahead;
        quorum.apply(&MetadataRecord::ProducerIds(ids)).expect("applies");
        assert_eq!(lacks_producer_ids(&converted, &quorum), lacks);
    }

    let mut readable = server(BEFORE);
    readable.retain(|node, _| !path::is_secret(node));
    let readable = read(&readable).0;
    let sides = [converted, convert(&readable, &ClusterState::new(&readable))];
    let [all, part] = sides.map(|it| comparable_zookeeper(&it).expect("applies"));
    let records = |it: &quorate_metadata::Image| Vec::from_iter(it.to_records().map(|it| it.0));
    assert_ne!(records(&all), records(&part));
    let [all, part] = [all, part].map(|it| without_secrets(&it).expect("applies"));
    assert_eq!(records(&all), records(&part));
}

/// Stores the image's znodes in the recorded cluster, with this record added. Returns their texts, if the comparison finds no difference.
fn written_with(record: MetadataRecord) -> String {
    use quorate_zookeeper::{Entry, comparable_quorum, comparable_zookeeper};
    let converted = |server: &BTreeMap<String, Znode>| {
        let znodes = read(server).0;
        convert(&znodes, &ClusterState::new(&znodes))
    };
    let mut server = server(BEFORE);
    let before = comparable_zookeeper(&converted(&server)).expect("applies");
    let mut after = before.clone();
    after.apply(&record).expect("applies");
    let mut texts = String::new();
    for entry in Entry::changed(before.diff(&after)) {
        let data = entry.data(&after, 1).expect("it exists").to_string();
        texts += &data;
        let node = Znode { data: data.into_bytes(), version: 1, is_ephemeral: false };
        server.insert(entry.path().expect("a path"), node);
    }
    let sides = [comparable_quorum(&after), comparable_zookeeper(&converted(&server))];
    let [quorum, zookeeper] = sides.map(|it| it.expect("applies").content_hash());
    assert_eq!(quorum, zookeeper, "{texts}");
    texts
}

#[test]
fn byte_rate_is_written_as_a_whole_number() {
    use quorate_protocol::records::{ClientQuotaRecord, client_quota_record::EntityData};
    let (entity_type, entity_name) = ("user".into(), Some("eve".into()));
    let entity = vec![EntityData { entity_type, entity_name, ..Default::default() }];
    let (key, value) = ("producer_byte_rate".into(), 0.1 * 3.0 * 1e7);
    let text = written_with(ClientQuotaRecord { entity, key, value, ..Default::default() }.into());
    assert!(text.contains(r#""producer_byte_rate":"3000000""#), "{text}");
}

#[test]
fn throttled_replicas_are_written_without_blanks() {
    let record = quorate_protocol::records::ConfigRecord {
        resource_type: quorate_metadata::ConfigResourceKind::Topic as i8,
        resource_name: "orders".into(),
        name: "leader.replication.throttled.replicas".into(),
        value: Some(" 0:11 ,, 1:11".into()),
        ..Default::default()
    };
    let text = written_with(record.into());
    assert!(text.contains(r#":"0:11,1:11""#), "{text}");
}

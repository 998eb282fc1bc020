//! Requests with as many elements as allowed. If their time or memory grew with the square of that number, one request
//! could block the controller.

use crate::node::{ClientUnderTest, Cluster};
use crate::samples::{self, Known};
use quorate_base::Uuid;
use quorate_protocol::header::encode_request;
use quorate_protocol::messages::*;
use quorate_protocol::{AnyRequest, KStr};
use std::time::{Duration, Instant};

/// Brokers in addition to those of [`Cluster`].
const BROKERS: i32 = 30;

/// The result for one request.
#[derive(Debug)]
pub struct Bulk {
    /// The kind of element that the request repeats.
    pub what: &'static str,
    /// The longest time among all clients.
    pub took: Duration,
    /// The highest amount of work among all clients.
    pub work: u64,
}

/// Sends each request with `count` elements, as clients with all permissions and as a user without any. `work` is a
/// counter that does not depend on the machine.
pub fn send(count: i32, work: impl Fn() -> u64) -> Vec<Bulk> {
    let measure = |(what, request): (&'static str, AnyRequest)| {
        let version = *request.api_key().versions().end();
        let frame = encode_request(&request, version, 0, None).expect("can be written");
        let mut bulk = Bulk { what, took: Duration::ZERO, work: 0 };
        for caller in [ClientUnderTest::User, ClientUnderTest::UserGuarded, ClientUnderTest::Broker]
        {
            let mut cluster = Cluster::start(caller.is_guarded());
            fill(&mut cluster);
            let mut frame = frame.to_vec();
            frame[6] = caller as u8;
            let (begun, before) = (Instant::now(), work());
            cluster.request(frame.into());
            bulk.took = bulk.took.max(begun.elapsed());
            bulk.work = bulk.work.max(work() - before);
        }
        bulk
    };
    let known = samples::known();
    let all = of_topics(count).into_iter().chain(of_users(count)).chain(of_nodes(count, &known));
    all.chain(repeated(count, &known)).map(measure).collect()
}

/// Registers more brokers, and creates ACLs that apply to the names in the requests: for one user and many hosts, and
/// prefixes for another user.
fn fill(cluster: &mut Cluster) {
    for id in 100..100 + BROKERS {
        cluster.driver.broker(id);
    }
    let acl = |resource_name: &str, resource_pattern_type, principal: &str, host: String| {
        create_acls_request::AclCreation {
            resource_type: 2,
            resource_name: resource_name.into(),
            resource_pattern_type,
            principal: principal.into(),
            host: host.into(),
            operation: 8,
            permission_type: 3,
            ..Default::default()
        }
    };
    let hosts = (0..1_000).map(|it| format!("10.0.{}.{}", it / 250, it % 250));
    let mut creations: Vec<_> = hosts.map(|host| acl("*", 3, "User:alice", host)).collect();
    let prefixes = (1..="topic.".len()).map(|end| &"topic."[..end]);
    creations.extend(prefixes.map(|prefix| acl(prefix, 4, "User:bob", "*".to_owned())));
    cluster.driver.ask(3, CreateAclsRequest { creations, ..Default::default() });
}

fn name(kind: &str, index: i32) -> KStr {
    KStr::from(format!("{kind}.{index}"))
}

fn many<T>(count: i32, element: impl FnMut(i32) -> T) -> Vec<T> {
    (0..count).map(element).collect()
}

fn of_topics(count: i32) -> Vec<(&'static str, AnyRequest)> {
    use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
    use create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
    use create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig};
    let timeout_ms = 30_000;
    let create = |topics| CreateTopicsRequest { topics, timeout_ms, ..Default::default() }.into();
    let topic = |index| CreatableTopic {
        name: name("topic", index),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let by_hand = |assignments| CreatableTopic {
        name: "new".into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments,
        ..Default::default()
    };
    let assigned = |partition_index, broker_ids| CreatableReplicaAssignment {
        partition_index,
        broker_ids,
        ..Default::default()
    };
    let with_configs = CreatableTopic {
        configs: many(count, |index| CreatableTopicConfig {
            name: name("config", index),
            value: Some("1".into()),
            ..Default::default()
        }),
        ..topic(0)
    };
    let more = |name: KStr, count, assignments| CreatePartitionsTopic {
        name,
        count,
        assignments,
        ..Default::default()
    };
    let grow = |topics| CreatePartitionsRequest { topics, timeout_ms, ..Default::default() }.into();
    let placed = |_| CreatePartitionsAssignment { broker_ids: vec![11], ..Default::default() };
    let reassign = |partitions| {
        let topic = ReassignableTopic { name: "orders".into(), partitions, ..Default::default() };
        let topics = vec![topic];
        AlterPartitionReassignmentsRequest { topics, timeout_ms, ..Default::default() }.into()
    };
    let moved = |partition_index, replicas| ReassignablePartition {
        partition_index,
        replicas,
        ..Default::default()
    };
    let elect = |topic_partitions| {
        ElectLeadersRequest { topic_partitions, timeout_ms, ..Default::default() }.into()
    };
    let elected = |topic, partitions| elect_leaders_request::TopicPartitions {
        topic,
        partitions,
        ..Default::default()
    };
    let deleted = |index| delete_topics_request::DeleteTopicState {
        name: Some(name("topic", index)),
        ..Default::default()
    };
    let listed = |index| list_partition_reassignments_request::ListPartitionReassignmentsTopics {
        name: name("topic", index),
        partition_indexes: vec![0],
        ..Default::default()
    };
    vec![
        ("new topics", create(many(count, topic))),
        (
            "partitions of a new topic",
            create(vec![CreatableTopic { num_partitions: count, ..topic(0) }]),
        ),
        (
            "assignments of a new topic",
            create(vec![by_hand(many(count / 2, |it| assigned(it, vec![11])))]),
        ),
        (
            "replicas of a new partition",
            create(vec![by_hand(vec![assigned(0, many(count, |it| it))])]),
        ),
        ("configs of a new topic", create(vec![with_configs])),
        ("topics that grow", grow(many(count, |it| more(name("topic", it), 4, None)))),
        ("partitions more", grow(vec![more("orders".into(), count, None)])),
        (
            "assignments more",
            grow(vec![more("orders".into(), 2 + count / 2, Some(many(count / 2, placed)))]),
        ),
        (
            "topics deleted",
            DeleteTopicsRequest { topics: many(count, deleted), timeout_ms, ..Default::default() }
                .into(),
        ),
        ("partitions moved", reassign(many(count / 2, |it| moved(it, Some(vec![11]))))),
        ("moves ended", reassign(many(count, |it| moved(it, None)))),
        ("replicas of a move", reassign(vec![moved(0, Some(many(count, |it| it)))])),
        ("elections", elect(Some(vec![elected("orders".into(), many(count, |it| it))]))),
        (
            "topics with elections",
            elect(Some(many(count / 2, |it| elected(name("topic", it), vec![0])))),
        ),
        (
            "moves listed",
            ListPartitionReassignmentsRequest {
                topics: Some(many(count / 2, listed)),
                timeout_ms,
                ..Default::default()
            }
            .into(),
        ),
    ]
}

fn of_users(count: i32) -> Vec<(&'static str, AnyRequest)> {
    use alter_client_quotas_request::{EntityData, EntryData, OpData};
    use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let config = |index| AlterableConfig {
        name: name("config", index),
        value: Some("1".into()),
        ..Default::default()
    };
    let resource = |resource_type, resource_name, configs| AlterConfigsResource {
        resource_type,
        resource_name,
        configs,
        ..Default::default()
    };
    let configure =
        |resources| IncrementalAlterConfigsRequest { resources, ..Default::default() }.into();
    let described = |index| describe_configs_request::DescribeConfigsResource {
        resource_type: 32,
        resource_name: name("group", index),
        ..Default::default()
    };
    let acl = |index| create_acls_request::AclCreation {
        resource_type: 2,
        resource_name: name("topic", index),
        resource_pattern_type: 3,
        principal: "User:alice".into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
        ..Default::default()
    };
    let user = |index| EntityData {
        entity_type: "user".into(),
        entity_name: Some(name("user", index)),
        ..Default::default()
    };
    let rate = |index| OpData { key: name("rate", index), value: 1.0, ..Default::default() };
    let producer = || OpData { key: "producer_byte_rate".into(), value: 1.0, ..Default::default() };
    let quota = |entity, ops| EntryData { entity, ops, ..Default::default() };
    let limit = |entries| AlterClientQuotasRequest { entries, ..Default::default() }.into();
    let credential = |index| alter_user_scram_credentials_request::ScramCredentialUpsertion {
        name: name("user", index),
        mechanism: 1,
        iterations: 4096,
        ..Default::default()
    };
    let forgotten = |index| alter_user_scram_credentials_request::ScramCredentialDeletion {
        name: name("user", index),
        mechanism: 1,
        ..Default::default()
    };
    let asked = |index| describe_user_scram_credentials_request::UserName {
        name: name("user", index),
        ..Default::default()
    };
    let renewer = |index| create_delegation_token_request::CreatableRenewers {
        principal_type: "User".into(),
        principal_name: name("user", index),
        ..Default::default()
    };
    let feature = |index| update_features_request::FeatureUpdateKey {
        feature: name("feature", index),
        max_version_level: 1,
        upgrade_type: 1,
        ..Default::default()
    };
    // Together they are far more records than one request may write.
    let valid = [
        ("consumer.session.timeout.ms", "50000"),
        ("consumer.heartbeat.interval.ms", "6000"),
        ("share.session.timeout.ms", "50000"),
        ("share.heartbeat.interval.ms", "6000"),
        ("streams.session.timeout.ms", "50000"),
        ("streams.heartbeat.interval.ms", "6000"),
        ("share.record.lock.duration.ms", "30000"),
        ("streams.num.standby.replicas", "1"),
        ("share.auto.offset.reset", "latest"),
        ("share.isolation.level", "read_committed"),
    ]
    .map(|(name, value)| AlterableConfig {
        name: name.into(),
        value: Some(value.into()),
        ..Default::default()
    });
    // It is in the request once, and must not be copied for each element.
    let long = "x".repeat(32_000);
    vec![
        ("configs of a topic", configure(vec![resource(2, "orders".into(), many(count, config))])),
        ("configs of a long name", configure(vec![resource(32, long.into(), many(count, config))])),
        ("configs of a broker", configure(vec![resource(4, "11".into(), many(count, config))])),
        (
            "resources with configs",
            configure(many(count / 2, |it| resource(32, name("group", it), vec![config(it)]))),
        ),
        (
            "resources with valid configs",
            configure(many(count, |it| resource(32, name("group", it), valid.to_vec()))),
        ),
        (
            "resources described",
            DescribeConfigsRequest { resources: many(count, described), ..Default::default() }
                .into(),
        ),
        ("ACLs", CreateAclsRequest { creations: many(count, acl), ..Default::default() }.into()),
        ("quotas", limit(many(count / 3, |it| quota(vec![user(it)], vec![producer()])))),
        ("parts of an entity", limit(vec![quota(many(count, user), vec![producer()])])),
        ("quotas of an entity", limit(vec![quota(vec![user(0)], many(count, rate))])),
        (
            "credentials",
            AlterUserScramCredentialsRequest {
                deletions: many(count / 2, forgotten),
                upsertions: many(count / 2, credential),
                ..Default::default()
            }
            .into(),
        ),
        (
            "credentials described",
            DescribeUserScramCredentialsRequest {
                users: Some(many(count, asked)),
                ..Default::default()
            }
            .into(),
        ),
        (
            "renewers",
            CreateDelegationTokenRequest { renewers: many(count, renewer), ..Default::default() }
                .into(),
        ),
        (
            "features",
            UpdateFeaturesRequest { feature_updates: many(count, feature), ..Default::default() }
                .into(),
        ),
    ]
}

fn of_nodes(count: i32, known: &Known) -> Vec<(&'static str, AnyRequest)> {
    let (broker_id, broker_epoch, topic_id) = (11, known.broker_epoch, known.topic);
    let directories = || many(count, |it| Uuid::from_u128(0x1_0000 + it as u128));
    let partition = |partition_index| alter_partition_request::PartitionData {
        partition_index,
        new_isr_with_epochs: vec![Default::default()],
        ..Default::default()
    };
    let isr = alter_partition_request::PartitionData {
        new_isr_with_epochs: many(count, |broker_id| alter_partition_request::BrokerState {
            broker_id,
            broker_epoch: -1,
            ..Default::default()
        }),
        ..Default::default()
    };
    let alter = |partitions| {
        let topic =
            alter_partition_request::TopicData { topic_id, partitions, ..Default::default() };
        let topics = vec![topic];
        AlterPartitionRequest { broker_id, broker_epoch, topics, ..Default::default() }.into()
    };
    let assigned = assign_replicas_to_dirs_request::DirectoryData {
        id: Uuid::from_u128(0x99),
        topics: vec![assign_replicas_to_dirs_request::TopicData {
            topic_id,
            partitions: many(count, |partition_index| {
                assign_replicas_to_dirs_request::PartitionData {
                    partition_index,
                    ..Default::default()
                }
            }),
            ..Default::default()
        }],
        ..Default::default()
    };
    let mut registration = quorate_testkit::driver::registration(13, 0x77);
    registration.log_dirs = directories();
    let mut listeners = quorate_testkit::driver::registration(14, 0x78);
    listeners.listeners = many(count, |it| broker_registration_request::Listener {
        name: name("L", it),
        host: "h".into(),
        port: 1,
        ..Default::default()
    });
    let voter = add_raft_voter_request::Listener {
        host: "127.0.0.1".into(),
        port: 9094,
        ..Default::default()
    };
    let metadata = |_| describe_quorum_request::TopicData {
        topic_name: "__cluster_metadata".into(),
        partitions: vec![Default::default()],
        ..Default::default()
    };
    vec![
        ("partitions with another ISR", alter(many(count / 2, partition))),
        ("members of an ISR", alter(vec![isr])),
        (
            "replicas in a directory",
            AssignReplicasToDirsRequest {
                broker_id,
                broker_epoch,
                directories: vec![assigned],
                ..Default::default()
            }
            .into(),
        ),
        ("directories of a broker", registration.into()),
        ("listeners of a broker", listeners.into()),
        (
            "directories that are offline",
            BrokerHeartbeatRequest {
                offline_log_dirs: directories(),
                cordoned_log_dirs: None,
                ..quorate_testkit::driver::heartbeat(broker_id, broker_epoch)
            }
            .into(),
        ),
        (
            "listeners of a voter",
            AddRaftVoterRequest {
                cluster_id: Some(quorate_testkit::driver::CLUSTER.into()),
                timeout_ms: 1000,
                voter_id: 2,
                voter_directory_id: Uuid::from_u128(0xD2),
                listeners: many(count, |it| add_raft_voter_request::Listener {
                    name: name("L", it),
                    ..voter.clone()
                }),
                ..Default::default()
            }
            .into(),
        ),
        (
            "topics of DescribeQuorum",
            DescribeQuorumRequest { topics: many(count / 2, metadata), ..Default::default() }
                .into(),
        ),
    ]
}

/// Short requests whose elements are all the same, or stand for many others.
fn repeated(count: i32, known: &Known) -> Vec<(&'static str, AnyRequest)> {
    let (broker_id, broker_epoch, topic_id) = (11, known.broker_epoch, known.topic);
    let topic = create_topics_request::CreatableTopic {
        name: "new".into(),
        num_partitions: count,
        replication_factor: BROKERS as i16,
        ..Default::default()
    };
    let described = describe_configs_request::DescribeConfigsResource {
        resource_type: 2,
        resource_name: "orders".into(),
        ..Default::default()
    };
    let partition = assign_replicas_to_dirs_request::PartitionData::default();
    let assigned = |id| assign_replicas_to_dirs_request::DirectoryData {
        id: Uuid::from_u128(id),
        topics: vec![assign_replicas_to_dirs_request::TopicData {
            topic_id,
            partitions: vec![partition.clone(); count as usize / 2],
            ..Default::default()
        }],
        ..Default::default()
    };
    let altered = alter_partition_request::PartitionData {
        new_isr_with_epochs: many(2, |it| alter_partition_request::BrokerState {
            broker_id: 11 + it,
            broker_epoch: -1,
            ..Default::default()
        }),
        ..Default::default()
    };
    let partitions = vec![altered; count as usize / 3];
    let altered = alter_partition_request::TopicData { topic_id, partitions, ..Default::default() };
    vec![
        (
            "replicas of new partitions",
            CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() }
                .into(),
        ),
        (
            "descriptions of one topic",
            DescribeConfigsRequest {
                resources: vec![described; count as usize],
                include_synonyms: true,
                ..Default::default()
            }
            .into(),
        ),
        (
            "directories of one replica",
            AssignReplicasToDirsRequest {
                broker_id,
                broker_epoch,
                directories: vec![assigned(0x98), assigned(0x99)],
                ..Default::default()
            }
            .into(),
        ),
        (
            "changes of one ISR",
            AlterPartitionRequest {
                broker_id,
                broker_epoch,
                topics: vec![altered],
                ..Default::default()
            }
            .into(),
        ),
    ]
}

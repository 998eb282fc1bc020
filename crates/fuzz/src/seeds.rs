//! Valid input to start from: bytes that Kafka wrote, from the fixtures of other crates, and request sequences that
//! reach interesting states.

use crate::security;
use quorate_base::Uuid;
use quorate_protocol::batch::{BatchHeader, HEADER_LEN};
use quorate_protocol::catalogue::MESSAGES;
use quorate_protocol::header::encode_request;
use quorate_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use quorate_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use quorate_protocol::messages::create_acls_request::AclCreation;
use quorate_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use quorate_protocol::messages::delete_topics_request::DeleteTopicState;
use quorate_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use quorate_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use quorate_protocol::messages::update_features_request::FeatureUpdateKey;
use quorate_protocol::messages::{
    AlterClientQuotasRequest, AlterPartitionReassignmentsRequest, CreateAclsRequest,
    CreatePartitionsRequest, DeleteTopicsRequest, ElectLeadersRequest, EnvelopeRequest,
    FetchRequest, IncrementalAlterConfigsRequest, UnregisterBrokerRequest, UpdateFeaturesRequest,
};
use quorate_protocol::{AnyRequest, ApiKey, Principal};
use quorate_testkit::driver::{create_topic, heartbeat, registration};
use std::fs;
use std::path::{Path, PathBuf};

fn crates() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("a workspace")
}

fn read(path: PathBuf) -> Vec<u8> {
    fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn bytes(hex: &str) -> Option<Vec<u8>> {
    let digits = hex.as_bytes().as_chunks::<2>().0.iter();
    digits.map(|it| u8::from_str_radix(std::str::from_utf8(it).ok()?, 16).ok()).collect()
}

/// Input that the fuzzer found, and that covers most of the code it has ever reached. One line of hexadecimal digits
/// each.
pub fn peers() -> Vec<Vec<u8>> {
    let reached = include_str!("../corpus/peers.txt").lines();
    let reached = reached.map(|line| bytes(line).expect("hexadecimal digits"));
    crate::peers::seeds().into_iter().chain(reached).collect()
}

/// Messages from Kafka's own serializers: name, version and body.
fn vectors() -> Vec<(String, i16, Vec<u8>)> {
    let all = quorate_testkit::vectors::vectors().into_iter();
    all.map(|it| (it.info.name.to_owned(), it.version, it.bytes.to_vec())).collect()
}

pub fn messages() -> Vec<Vec<u8>> {
    let index = |name: &str| MESSAGES.iter().position(|it| it.name == name).expect("known");
    let seed = |(name, version, body): (String, i16, Vec<u8>)| {
        let index = u16::try_from(index(&name)).expect("few").to_be_bytes();
        [&index[..], &[u8::try_from(version).expect("small")], &body].concat()
    };
    vectors().into_iter().map(seed).collect()
}

pub fn frames() -> Vec<Vec<u8>> {
    vectors().into_iter().filter_map(frame).map(|(_, frame)| frame).collect()
}

/// Adds a header, because the vectors contain only the body.
fn frame((name, version, body): (String, i16, Vec<u8>)) -> Option<(ApiKey, Vec<u8>)> {
    let name = name.strip_suffix("Request")?;
    let api = ApiKey::all().find(|it| it.name() == name)?;
    let mut frame = [api.id().to_be_bytes(), version.to_be_bytes()].concat();
    frame.extend([0, 0, 0, 1, 0xff, 0xff]);
    if api.is_flexible(version) {
        frame.push(0);
    }
    frame.extend(body);
    Some((api, frame))
}

fn with_length(frame: &[u8]) -> Vec<u8> {
    [&u32::try_from(frame.len()).expect("small").to_be_bytes(), frame].concat()
}

pub fn conversations() -> Vec<Vec<u8>> {
    let served = |(api, frame): (ApiKey, Vec<u8>)| {
        api.is_on_controller_listener().then(|| with_length(&frame))
    };
    let mut all: Vec<_> = vectors().into_iter().filter_map(frame).filter_map(served).collect();
    let whole = useful_requests();
    let frames = whole.iter().map(|request| {
        let version = *request.api_key().versions().end();
        with_length(&encode_request(request, version, 1, None).expect("can be written"))
    });
    let frames: Vec<_> = frames.collect();
    all.push(frames.concat());
    all.extend(frames);
    all
}

/// Requests that match the cluster of [`crate::node`], which has two brokers (11, 12) and a topic.
pub fn useful_requests() -> Vec<AnyRequest> {
    let orders = || "orders".into();
    let delete = DeleteTopicState { name: Some(orders()), ..Default::default() };
    let acl = AclCreation {
        resource_type: 2,
        resource_name: orders(),
        resource_pattern_type: 3,
        principal: "User:alice".into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
        ..Default::default()
    };
    let config = AlterableConfig {
        name: "retention.ms".into(),
        config_operation: 0,
        value: Some("1000".into()),
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type: 2,
        resource_name: orders(),
        configs: vec![config],
        ..Default::default()
    };
    let entity = EntityData {
        entity_type: "user".into(),
        entity_name: Some("alice".into()),
        ..Default::default()
    };
    let limit = OpData {
        key: "producer_byte_rate".into(),
        value: 1000.0,
        remove: false,
        ..Default::default()
    };
    let reassigned = ReassignablePartition {
        partition_index: 0,
        replicas: Some(vec![12]),
        ..Default::default()
    };
    let feature = FeatureUpdateKey {
        feature: "metadata.version".into(),
        max_version_level: 30,
        upgrade_type: 3,
        ..Default::default()
    };
    let more = CreatePartitionsTopic { name: orders(), count: 4, ..Default::default() };
    let partition = FetchPartition {
        current_leader_epoch: 1,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    let topic = FetchTopic {
        topic_id: Uuid::METADATA_TOPIC,
        partitions: vec![partition],
        ..Default::default()
    };
    let inner: AnyRequest = create_topic("inner", 1, 1).into();
    let envelope = EnvelopeRequest {
        request_data: encode_request(&inner, 7, 1, None).expect("can be written"),
        request_principal: Some(Principal::anonymous().encode().expect("can be written")),
        client_host_address: bytes::Bytes::from_static(&[127, 0, 0, 1]),
        ..Default::default()
    };
    vec![
        registration(13, 0x2013).into(),
        heartbeat(11, 4).into(),
        create_topic("payments", 3, 2).into(),
        CreatePartitionsRequest { topics: vec![more], ..Default::default() }.into(),
        CreateAclsRequest { creations: vec![acl], ..Default::default() }.into(),
        IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() }.into(),
        AlterClientQuotasRequest {
            entries: vec![EntryData {
                entity: vec![entity],
                ops: vec![limit],
                ..Default::default()
            }],
            ..Default::default()
        }
        .into(),
        AlterPartitionReassignmentsRequest {
            topics: vec![ReassignableTopic {
                name: orders(),
                partitions: vec![reassigned],
                ..Default::default()
            }],
            ..Default::default()
        }
        .into(),
        ElectLeadersRequest { topic_partitions: None, ..Default::default() }.into(),
        UpdateFeaturesRequest { feature_updates: vec![feature], ..Default::default() }.into(),
        FetchRequest { topics: vec![topic], max_bytes: 1 << 20, ..Default::default() }.into(),
        envelope.into(),
        UnregisterBrokerRequest { broker_id: 12, ..Default::default() }.into(),
        DeleteTopicsRequest { topics: vec![delete], ..Default::default() }.into(),
    ]
}

/// The files of a directory that Kafka wrote. The name consists of release and node.
pub fn golden(name: &str) -> Vec<(String, Vec<u8>)> {
    let folders = ["inspect/tests/fixtures", "metadata/tests/fixtures"];
    let mut files = Vec::new();
    for folder in folders {
        let folder = crates().join(folder).join(name);
        for entry in fs::read_dir(&folder).expect("fixtures are there") {
            let entry = entry.expect("readable");
            files.push((entry.file_name().to_string_lossy().into_owned(), read(entry.path())));
        }
    }
    files.sort();
    files
}

/// The files with this suffix, from all directories.
fn golden_files(suffix: &str) -> Vec<Vec<u8>> {
    ["3.9.1/controller-1", "4.3.0/controller-1", "4.3.0-3controllers-killed9/c1"]
        .iter()
        .flat_map(|name| golden(name))
        .filter(|(name, _)| name.ends_with(suffix))
        .map(|(_, content)| content)
        .collect()
}

/// Groups of eight batches, small enough that the fuzzer changes every part.
pub fn batches() -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    for file in golden_files(".log") {
        let (mut rest, mut run, mut count) = (&file[..], Vec::new(), 0);
        while rest.len() > HEADER_LEN {
            let (batch, after) =
                rest.split_at(BatchHeader::parse(rest).expect("Kafka wrote it").size());
            run.extend_from_slice(batch);
            (rest, count) = (after, count + 1);
            if count % 8 == 0 || rest.is_empty() {
                all.push(std::mem::take(&mut run));
            }
        }
    }
    all
}

fn with_kind(kind: u8, content: &[u8]) -> Vec<u8> {
    [&[kind], content].concat()
}

pub fn logs() -> Vec<Vec<u8>> {
    let whole = golden_files(".log").into_iter().filter(|file| file.len() < 8 * 1024);
    let whole = whole.flat_map(|file| [with_kind(0, &file), with_kind(1, &file)]);
    whole.chain(batches().iter().map(|run| with_kind(1, run))).collect()
}

pub fn snapshots() -> Vec<Vec<u8>> {
    let files = golden_files(".checkpoint");
    files.iter().flat_map(|file| [with_kind(0, file), with_kind(1, file)]).collect()
}

pub fn small_files() -> Vec<Vec<u8>> {
    let suffixes = [
        "quorum-state",
        "quorum-state",
        "meta.properties",
        "leader-epoch-checkpoint",
        "partition.metadata",
        "bootstrap.checkpoint",
    ];
    let of = |(which, suffix): (u8, &str)| {
        golden_files(suffix).into_iter().map(move |file| with_kind(which, &file))
    };
    let mut all: Vec<_> = (0..).zip(suffixes).flat_map(of).collect();
    all.push(with_kind(1, b"epoch=7\nvoted-id=2\n"));
    all
}

pub fn directories() -> Vec<Vec<u8>> {
    let golden = golden("4.3.0/controller-2");
    let each = (0..).zip(&golden);
    each.flat_map(|(which, (_, file))| [0, 1].map(|kind| [&[which, kind], &file[..]].concat()))
        .collect()
}

pub fn stores() -> Vec<Vec<u8>> {
    let files = [
        (0, "keys.jks"),
        (0, "trust.jks"),
        (1, "keys.jks"),
        (3, "keys.p12"),
        (2, "trust.p12"),
        (3, "openssl.p12"),
        (3, "legacy.p12"),
        (4, "encrypted.pem"),
        (4, "openssl.crt"),
    ];
    let folder = crates().join("security/tests/fixtures");
    files.iter().map(|(kind, name)| with_kind(*kind, &read(folder.join(name)))).collect()
}

pub fn sasl() -> Vec<Vec<u8>> {
    let claims =
        br#"{"iss":"joe","sub":"a","aud":["x"],"exp":1300819380,"iat":1300819000,"nbf":1}"#;
    let token =
        "eyJhbGciOiJFUzI1NiIsImtpZCI6IjEifQ.eyJpc3MiOiJqb2UifQ.DtEhU3ljbEg8L38VWAfUAqOyKAM6";
    let [client, server] = security::scram_conversation();
    vec![
        with_kind(0, b"\0alice\0secret"),
        with_kind(0, b"alice\0alice\0secret"),
        client,
        server,
        with_kind(1, b"n,a=user,n=token,r=abc,tokenauth=true\nc=biws,r=abcnonce,p=AAAA"),
        with_kind(
            2,
            format!("n,a=joe,\u{1}auth=Bearer {token}\u{1}traceId=1\u{1}\u{1}").as_bytes(),
        ),
        with_kind(3, claims),
        with_kind(3, br#"{"iss":"joe","exp":9223372036854775807,"iat":-1.5e300}"#),
    ]
}

pub fn key_sets() -> Vec<Vec<u8>> {
    let rsa = r#"{"keys":[{"kty":"RSA","use":"sig","alg":"RS256","kid":"a","n":"0vx7agoebGcQSuuPiLJXZptN9nndrQmbXEps2aiAFbWhM78LhWx4cbbfAAtVT86zwu1RK7aPFFxuhDR1L6tSoc_BJECPebWKRXjBZCiFV4n3oknjhMs","e":"AQAB"},{"kty":"oct","k":"AA"}]}"#;
    vec![security::keys().into_bytes(), rsa.as_bytes().to_vec()]
}

pub fn certificates() -> Vec<Vec<u8>> {
    use quorate_security::stores::{StoreKind, StoreSource, load_trust};
    let path = crates().join("security/tests/fixtures/openssl.crt");
    let source = StoreSource::File { path, kind: StoreKind::Pem, password: None };
    let found = load_trust(&source).expect("a certificate");
    found.iter().map(|der| der.to_vec()).collect()
}

pub fn properties() -> Vec<Vec<u8>> {
    let plain = "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://127.0.0.1:9093\n\
        controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@127.0.0.1:9093\n\
        log.dirs=/a,/b\nmetadata.log.dir=/a\ncontroller.quorum.fetch.timeout.ms=2000\n";
    let secure = "process.roles: controller\nnode.id 1\nlisteners=A://:9093,B://[::1]:9094\n\
        controller.listener.names=A\nlistener.security.protocol.map=A:SASL_SSL,B:SSL\n\
        controller.quorum.bootstrap.servers=h:1,\\\n  i:2\nlog.dirs=/a\\u0041\n\
        sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n\
        listener.name.a.plain.sasl.jaas.config=PlainLoginModule required username=\"a\" \
        password=\"b\" user_a=\"b\";\nssl.keystore.location=/k\nssl.keystore.type=PEM\n\
        ssl.truststore.location=/t\nssl.truststore.type=PEM\nssl.client.auth=required\n\
        ssl.principal.mapping.rules=RULE:^CN=(.*?),.*$/$1/L,DEFAULT\n\
        authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
        super.users=User:a;User:CN=b\n";
    vec![plain.into(), secure.into()]
}

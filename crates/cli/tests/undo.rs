//! `quorate undo` on a running controller: what it restores, and what it refuses.

use crate::support::running::{AUTHORIZER, alone};
use crate::support::{Answer, DEADLINE, Node, Server, active_broker, quorate, wait_for};
use bytes::Bytes;
use quorate_base::Uuid;
use quorate_client::{Admin, LiveImage, LiveOptions, NewTopic, Options, controller_addresses};
use quorate_metadata::{Image, StandardAcl};
use quorate_protocol::AnyRequest;
use quorate_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use quorate_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use quorate_protocol::messages::create_acls_request::AclCreation;
use quorate_protocol::messages::delete_acls_request::DeleteAclsFilter;
use quorate_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use quorate_protocol::messages::update_features_request::{
    FeatureUpdateKey, UpdateFeaturesRequest,
};
use quorate_protocol::messages::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, CreateAclsRequest,
    DeleteAclsRequest, IncrementalAlterConfigsRequest,
};
use quorate_storage::METADATA_DIR;
use quorate_testkit::SimulatedBroker;

struct World {
    node: Node,
    _server: Server,
    _broker: SimulatedBroker,
    address: String,
    admin: Admin,
    /// The offset at which the topic was created.
    created: i64,
}

/// The committed metadata, and the offset at which it ends.
fn image(address: &str) -> (Image, i64) {
    let client = Options::default();
    let addresses = controller_addresses(&[address.to_owned()], &client);
    let mut live = LiveImage::new(LiveOptions::anonymous(addresses, client));
    live.catch_up(DEADLINE).expect("the metadata");
    (live.image().clone(), live.applied().offset)
}

/// A controller with the topic `orders`, whose retention is a second. It writes no record by itself, neither a no-op
/// nor a fencing, so the end of its log is the offset of the next change.
fn start() -> World {
    start_with(&["metadata.max.idle.interval.ms=0", "broker.session.timeout.ms=600000"])
}

fn start_with(more: &[&str]) -> World {
    let node = Node::standalone(1);
    let server = node.start_with(&Vec::from_iter(
        [AUTHORIZER, "super.users=User:ANONYMOUS"].iter().chain(more).map(ToString::to_string),
    ));
    let address = server.await_active();
    let broker = active_broker(&address);
    let mut admin = Admin::connect(&address).expect("a connection");
    let topic = NewTopic {
        name: "orders".to_owned(),
        partitions: Some(1),
        replication_factor: Some(1),
        configs: vec![("retention.ms".to_owned(), "1000".to_owned())],
        ..NewTopic::default()
    };
    let (_, created) = image(&address);
    admin.create_topic(topic).expect("a topic");
    World { node, _server: server, _broker: broker, address, admin, created }
}

impl World {
    fn send(&mut self, request: AnyRequest) {
        let response = self.admin.connection().send(&request).expect("a response");
        assert!(response.error_codes().iter().all(|code| *code == 0), "{response:?}");
    }

    fn image(&self) -> (Image, i64) {
        image(&self.address)
    }

    fn undo(&self, args: &[&str]) -> Answer {
        quorate(&[&["undo", "--all", "--bootstrap", &self.address], args].concat())
    }

    fn set_config(&mut self, name: &str, value: &str) {
        self.set_config_of((2, "orders"), name, value);
    }

    fn set_config_of(&mut self, (resource_type, resource): (i8, &str), name: &str, value: &str) {
        let configs = vec![AlterableConfig {
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        }];
        let resource = AlterConfigsResource {
            resource_type,
            resource_name: resource.into(),
            configs,
            ..Default::default()
        };
        self.send(AnyRequest::IncrementalAlterConfigs(IncrementalAlterConfigsRequest {
            resources: vec![resource],
            ..Default::default()
        }));
    }

    fn set_quota(&mut self, value: f64) {
        let entity = vec![EntityData {
            entity_type: "user".into(),
            entity_name: Some("alice".into()),
            ..Default::default()
        }];
        let ops = vec![OpData { key: "producer_byte_rate".into(), value, ..Default::default() }];
        self.send(AnyRequest::AlterClientQuotas(AlterClientQuotasRequest {
            entries: vec![EntryData { entity, ops, ..Default::default() }],
            ..Default::default()
        }));
    }

    fn allow(&mut self, user: &str) {
        let creation = AclCreation {
            resource_type: 2,
            resource_name: "orders".into(),
            resource_pattern_type: 3,
            principal: user.into(),
            host: "*".into(),
            operation: 3,
            permission_type: 3,
            ..Default::default()
        };
        let creations = vec![creation];
        self.send(AnyRequest::CreateAcls(CreateAclsRequest { creations, ..Default::default() }));
    }

    fn forbid(&mut self, user: &str) {
        let filter = DeleteAclsFilter {
            resource_type_filter: 1,
            resource_name_filter: None,
            pattern_type_filter: 1,
            principal_filter: Some(user.into()),
            host_filter: None,
            operation: 1,
            permission_type: 1,
            ..Default::default()
        };
        let filters = vec![filter];
        self.send(AnyRequest::DeleteAcls(DeleteAclsRequest { filters, ..Default::default() }));
    }

    fn add_credential(&mut self, user: &str, salt: &'static str) {
        let upsertion = ScramCredentialUpsertion {
            name: user.into(),
            mechanism: 1,
            iterations: 4096,
            salt: Bytes::from_static(salt.as_bytes()),
            salted_password: Bytes::from_static(b"0123456789abcdef0123456789abcdef"),
            ..Default::default()
        };
        self.send(AnyRequest::AlterUserScramCredentials(AlterUserScramCredentialsRequest {
            upsertions: vec![upsertion],
            ..Default::default()
        }));
    }
}

/// The entries without their ids, because a new entry gets a new id.
fn acls(image: &Image) -> Vec<StandardAcl> {
    let mut all: Vec<StandardAcl> =
        image.acls.iter().map(|it| StandardAcl { id: Uuid::ZERO, ..it.clone() }).collect();
    all.sort();
    all
}

#[test]
fn metadata_is_as_before_the_change() {
    let mut world = start();
    world.set_quota(5.0);
    world.allow("User:alice");
    let (before, first) = world.image();
    world.set_config("retention.ms", "5");
    world.set_config("cleanup.policy", "compact");
    world.set_quota(7.0);
    world.forbid("User:alice");
    world.allow("User:mallory");
    world.add_credential("mallory", "salt");
    let (after, end) = world.image();
    let offsets = format!("{first}-{}", end - 1);

    // Without --execute, it only shows what it would do.
    let shown = world.undo(&[&offsets]);
    assert_eq!(shown.exit_code, 0, "{shown:?}");
    for line in [
        "retention.ms of topic orders: \"5\" -> \"1000\"",
        "cleanup.policy of topic orders: \"compact\" -> (not set)",
        "producer_byte_rate of user=alice: 7 -> 5",
        "ACL ALLOW User:alice from *: READ on TOPIC orders (LITERAL): (deleted) -> (created again)",
        "ACL ALLOW User:mallory from *: READ on TOPIC orders (LITERAL): (created) -> (deleted)",
        "the SCRAM-SHA-256 credential of user mallory: (created) -> (deleted)",
        "Nothing was changed",
    ] {
        assert!(shown.out.contains(line), "{line}: {shown:?}");
    }
    assert_eq!(world.image().0.content_hash(), after.content_hash());
    let history = quorate(&["history", "--last", "1", "--topic", "orders", &world.address]);
    assert!(history.out.contains("accepted as a check that changes nothing"), "{history:?}");

    let done = world.undo(&[&offsets, "--execute"]);
    assert!(done.exit_code == 0 && done.out.ends_with("Undone\n"), "{done:?}");
    let (now, _) = world.image();
    let difference = before.diff(&now);
    assert_eq!(difference.configs().count(), 0);
    assert_eq!(difference.client_quotas().count(), 0);
    assert_eq!(difference.scram().count(), 0);
    assert_eq!(acls(&before), acls(&now));

    let again = world.undo(&[&offsets, "--execute"]);
    assert!(again.exit_code == 0 && again.out.contains("already undone"), "{again:?}");
    assert_eq!(world.image().0.content_hash(), now.content_hash());
}

#[test]
fn change_that_cannot_be_undone_is_refused_as_a_whole() {
    let mut world = start();
    world.add_credential("bob", "old salt");
    let refused = |world: &World, offsets: &str, why: &str| {
        let hash = world.image().0.content_hash();
        let told = world.undo(&[offsets, "--execute"]);
        assert!(told.exit_code == 1 && told.err.contains(why), "{why}: {told:?}");
        assert_eq!(world.image().0.content_hash(), hash, "{why}");
    };
    let (_, first) = world.image();
    world.set_config("retention.ms", "5");
    world.add_credential("bob", "new salt");
    let (_, end) = world.image();
    let both = format!("{first}-{}", end - 1);
    refused(&world, &both, "credential of user bob was overwritten or deleted");
    refused(&world, &(end + 10_000).to_string(), "there is no change at offset");
    refused(&world, &world.created.to_string(), "topic orders was created");
    refused(&world, "0-3", "this change modified the voter set");
    world.set_config("retention.ms", "6");
    refused(
        &world,
        &first.to_string(),
        "retention.ms of topic orders was changed again since, and is \"6\" now",
    );
    let (_, end) = world.image();
    world.admin.delete_topic("orders").expect("deleted");
    refused(&world, &end.to_string(), "topic orders was deleted, and its records with it");
    refused(&world, &first.to_string(), "topic orders was deleted since");
}

#[test]
fn reassignment_is_undone() {
    let mut world = start();
    let id = Uuid::from_u128(1_012);
    let mut other =
        SimulatedBroker::register(&world.address, "cluster-A", 12, id, id).expect("a broker");
    other.heartbeat().expect("unfenced");
    let replicas = |world: &World| {
        let (image, _) = world.image();
        let topic = image.topics.by_name("orders").expect("the topic").id;
        image.topics.partition(topic, 0).expect("the partition").replicas().to_vec()
    };
    let (before, (_, first)) = (replicas(&world), world.image());
    world.admin.reassign(&[(("orders".to_owned(), 0), Some(vec![12]))].into()).expect("it moves");
    assert_ne!(replicas(&world), before);
    let done = world.undo(&[&first.to_string(), "--execute"]);
    assert!(done.exit_code == 0 && done.out.contains("orders-0: [12] -> [11]"), "{done:?}");
    assert_eq!(replicas(&world), before);
}

#[test]
fn raised_metadata_version_is_not_undone() {
    let it = alone(&[]);
    // A new leader is ready before its first metadata is committed. An empty image has the lowest level.
    let (before, first) = wait_for("the log has a level", || {
        Some(image(&it.address)).filter(|(it, _)| it.features.has_metadata_version())
    });
    let raised = FeatureUpdateKey {
        feature: "metadata.version".into(),
        max_version_level: before.metadata_version().level() + 1,
        ..Default::default()
    };
    let request = UpdateFeaturesRequest { feature_updates: vec![raised], ..Default::default() };
    let mut admin = Admin::connect(&it.address).expect("a connection");
    let response = admin.connection().call(request).expect("a response");
    assert_eq!(response.error_code, 0, "{response:?}");
    let (after, end) = image(&it.address);
    let told = quorate(&["undo", "-b", &it.address, &format!("{first}-{}", end - 1), "--execute"]);
    assert!(
        told.exit_code == 1 && told.err.contains("metadata.version went from level"),
        "{told:?}"
    );
    assert_eq!(image(&it.address).0.metadata_version(), after.metadata_version());
}

#[test]
fn value_that_was_set_again_needs_consent() {
    let mut world = start();
    let (_, first) = world.image();
    world.set_config("retention.ms", "-1");
    world.allow("User:alice");
    let offsets = format!("{first}-{}", world.image().1 - 1);
    world.set_config("retention.ms", "7");
    world.set_config("retention.ms", "-1");
    world.forbid("User:alice");
    world.allow("User:alice");
    let refused = world.undo(&[&offsets, "--execute"]);
    assert!(
        refused.exit_code == 1 && refused.err.matches("to the same value").count() == 2,
        "{refused:?}"
    );
    let done = world.undo(&[&offsets, "--execute", "--despite-later-changes"]);
    assert!(
        done.exit_code == 0 && done.out.starts_with("Cluster cluster-A, the change of 20"),
        "{done:?}"
    );
}

#[test]
fn directory_must_continue_in_the_running_log() {
    let snapshots = ["metadata.log.max.snapshot.interval.ms=500"];
    let (mut world, mut twin) = (start_with(&snapshots), start());
    let (own, early) = (world.node.dir(), world.node.dir().with_extension("early"));
    let (_, first) = world.image();
    world.set_config("retention.ms", "5");
    std::fs::create_dir_all(early.join(METADATA_DIR)).expect("a directory");
    let segment = format!("{METADATA_DIR}/00000000000000000000.log");
    std::fs::copy(own.join(&segment), early.join(&segment)).expect("a copy");
    world.set_config("cleanup.policy", "compact");
    let last = world.image().1 - 1;
    let offsets = format!("{first}-{last}");
    wait_for("a snapshot has replaced both", || {
        world.undo(&[&last.to_string()]).err.contains("not known any more").then_some(())
    });
    // Its log stays longer than the other one for the rest of the test.
    (0..last + 300).for_each(|it| twin.set_config("retention.ms", &(it + 10).to_string()));
    let undo = |dir: &std::path::Path| {
        world.undo(&[&offsets, "--execute", "--directory", &dir.display().to_string()])
    };
    for (dir, why) in
        [(early, "ends at offset"), (twin.node.dir(), "is not that of the running quorum")]
    {
        let refused = undo(&dir);
        assert!(refused.exit_code == 1 && refused.err.contains(why), "{refused:?}");
    }
    let done = undo(&own);
    assert!(
        done.exit_code == 0
            && done.out.contains("cleanup.policy")
            && done.out.contains("retention.ms"),
        "{done:?}"
    );
}

#[test]
fn directory_of_another_cluster_is_refused() {
    let (it, other) = (alone(&[]), Node::dynamic(1));
    assert_eq!(
        quorate(&["storage", "format", "-t", "cluster-B", "-c", &other.file(), "-s"]).exit_code,
        0
    );
    for dir in [other.dir(), other.dir().join(METADATA_DIR)].map(|it| it.display().to_string()) {
        for line in
            [&["undo", "1", "--directory"][..], &["history"], &["explain", "partitions", "--audit"]]
        {
            let refused = quorate(&[line, &[&dir, "-b", &it.address]].concat());
            assert!(
                refused.exit_code == 1 && refused.err.contains("belongs to cluster cluster-B"),
                "{refused:?}"
            );
        }
    }
    let refused =
        quorate(&["quorum", "add-controller", "--config", &other.file(), "-b", &it.address]);
    assert!(refused.err.contains("belongs to cluster cluster-B"), "{refused:?}");
}

#[test]
fn setting_of_a_broker_needs_its_check() {
    let mut world = start();
    let (id, port) = (Uuid::from_u128(1_012), quorate_testkit::free_port());
    let mut silent =
        SimulatedBroker::register_listening(&world.address, "cluster-A", 12, id, id, port)
            .expect("a broker");
    silent.heartbeat().expect("unfenced");
    let first = world.image().1;
    world.set_config_of((4, "12"), "num.io.threads", "9");
    let offsets = format!("{first}-{}", world.image().1 - 1);
    let refused = world.undo(&[&offsets, "--execute"]);
    assert!(
        refused.exit_code == 1 && refused.err.contains("only a broker can check"),
        "{refused:?}"
    );
    world
        .undo(&[&offsets, "--execute", "--without-broker"])
        .assert_out(0, r#"BROKER "12" has no other dynamic setting"#);
}

#[test]
fn hung_brokers_are_asked_only_until_the_timeout() {
    let leader = crate::support::running::alone(&["broker.session.timeout.ms=600000"]);
    let hung = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = hung.local_addr().unwrap().port();
    let _brokers = Vec::from_iter((100..180).map(|id| leader.broker(id, port)));
    leader.set_for_brokers("", "num.io.threads", "9");
    let dir = leader.node.dir().display().to_string();
    let change = quorate(&["history", &dir, "--kind", "config", "--last", "1", "--json"]).out;
    let offset = serde_json::from_str::<serde_json::Value>(&change).unwrap()["offset"].to_string();
    quorate(&["undo", &offset, "-b", &leader.address, "--timeout-ms", "8000"])
        .assert_err(1, "--timeout-ms is over");
}

#[test]
fn user_who_fills_the_audit_is_still_named() {
    let mut world = start_with(&[
        "quorate.audit.file.bytes=1048576",
        "quorate.audit.total.bytes=2097152",
        "quorate.audit.min.free.bytes=0",
    ]);
    for (count, bytes) in [20_000; 30].into_iter().chain([1_000; 30]).chain([1; 10]).enumerate() {
        world.set_config_of((4, ""), &"x".repeat(bytes), &count.to_string());
    }
    world.admin.delete_topic("orders").expect("deleted");
    assert!(
        quorate(&["status", "-b", &world.address])
            .out
            .contains("User:ANONYMOUS has made so many changes")
    );
    wait_for("the deletion has its user", || {
        let history = quorate(&["history", "--topic", "orders", "--last", "1", &world.address]).out;
        history
            .contains("probably one of these: 1 more changes of User:ANONYMOUS by DeleteTopics")
            .then_some(())
    });
}

#[test]
fn entry_with_two_topics_needs_a_choice() {
    let mut world = start();
    let other = NewTopic::assigned("other", vec![vec![11]]);
    world.admin.create_topic(other).expect("a topic");
    let first = world.image().1;
    let config = AlterableConfig {
        name: "retention.ms".into(),
        value: Some("-1".into()),
        ..Default::default()
    };
    let resource = |name: &str| AlterConfigsResource {
        resource_type: 2,
        resource_name: name.into(),
        configs: vec![config.clone()],
        ..Default::default()
    };
    let resources = vec![resource("orders"), resource("other")];
    world.send(IncrementalAlterConfigsRequest { resources, ..Default::default() }.into());
    let offsets = format!("{first}-{}", world.image().1 - 1);
    let history = quorate(&["history", "--topic", "other", "--last", "1", &world.address]);
    assert!(history.out.contains("and 1 change(s) of other things"), "{history:?}");
    let undo = ["undo", "-b", &world.address, &offsets, "--execute"];
    let refused = quorate(&undo);
    assert!(
        refused.exit_code == 1 && refused.err.contains("topic orders, topic other"),
        "{refused:?}"
    );
    let done = quorate(&[&undo[..], &["--topic", "other"]].concat());
    assert!(done.exit_code == 0 && !done.out.contains("orders"), "{done:?}");
    assert_eq!(quorate(&undo).exit_code, 1, "the rest was not meant");
    assert!(world.undo(&[&offsets]).out.contains("retention.ms of topic orders"));
}

#[test]
fn wrong_offsets_are_named() {
    for offsets in ["soon", "5-3", "-1", "1-"] {
        let told = quorate(&["undo", "--bootstrap", "127.0.0.1:1", "--", offsets]);
        told.assert_err(2, "neither an offset nor FIRST-LAST");
    }
}

#[test]
fn every_short_series_of_acl_changes_is_undone() {
    let mut world = start();
    for series in 0..16 {
        let user = format!("User:{series}\u{1b}[2J");
        let step = |world: &mut World, bit: u8| {
            if series & (1 << bit) == 0 { world.allow(&user) } else { world.forbid(&user) }
        };
        step(&mut world, 0);
        let (before, first) = world.image();
        world.set_quota(1.0);
        (1..4).for_each(|bit| step(&mut world, bit));
        let done = world.undo(&[&format!("{first}-{}", world.image().1 - 1), "--execute"]);
        assert!(done.exit_code == 0 && !done.out.contains('\u{1b}'), "{done:?}");
        assert_eq!(acls(&world.image().0), acls(&before), "{series:04b}");
    }
}

#[test]
fn refused_setting_leaves_the_acls_alone() {
    let mut world = start();
    world.set_config("max.compaction.lag.ms", "5");
    let (_, first) = world.image();
    world.allow("User:alice");
    world.set_config("max.compaction.lag.ms", "100");
    let (_, end) = world.image();
    // The old maximum is not valid with this minimum.
    world.set_config("min.compaction.lag.ms", "50");
    let refused = world.undo(&[&format!("{first}-{}", end - 1), "--execute"]);
    assert!(refused.exit_code == 1 && refused.err.contains("Nothing was changed"), "{refused:?}");
    assert_eq!(acls(&world.image().0).len(), 1);
}

#[test]
fn later_topic_with_the_same_name_is_left_alone() {
    let mut world = start();
    world.admin.delete_topic("orders").unwrap();
    world.admin.create_topic(NewTopic::assigned("orders", vec![vec![11]])).unwrap();
    let told = world.undo(&[&world.created.to_string()]);
    assert!(told.exit_code == 0 && !format!("{told:?}").contains("--delete"), "{told:?}");
}

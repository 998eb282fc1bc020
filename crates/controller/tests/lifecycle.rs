//! The controller from activation to resignation: which records it writes, when it responds, and what it drops.

use crate::world::{SESSION, Wants, World, broker, config, feature_record};
use quorate_base::{NodeId, Offset, OffsetAndEpoch, Time, Uuid};
use quorate_config::FastFencing;
use quorate_controller::{
    Action, AuthorizerConfig, Controller, ControllerConfig, EnvelopeSender, Event, Principal,
    RequestContext,
};
use quorate_metadata::{ConfigResource, Image};
use quorate_protocol::features::{Feature, MetadataVersion};
use quorate_protocol::header::encode_response;
use quorate_protocol::messages::fetch_request::ReplicaState;
use quorate_protocol::messages::*;
use quorate_protocol::records::*;
use quorate_protocol::{
    AnyRequest, AnyResponse, ApiKey, ControllerRequest, ErrorCode, KStr, MetadataRecord,
};
use std::time::Duration;

fn begin(name: &str) -> MetadataRecord {
    BeginTransactionRecord { name: Some(KStr::from(name)), ..Default::default() }.into()
}

fn replay(world: &mut World, records: Vec<MetadataRecord>) {
    let base_offset = world.end;
    world.end += records.len() as Offset;
    let end_offset = world.end;
    world.step(Event::Replay { base_offset, end_offset, epoch: 1, append_time_ms: 0, records });
}

#[test]
fn activation_message_for_empty_log_at_mv_4_3_with_transaction_and_elr() {
    let mut config = config(30);
    config.settings.min_insync_replicas = 2;
    config.bootstrap_records = vec![
        feature_record(Feature::EligibleLeaderReplicas, 1),
        feature_record(Feature::GroupVersion, 1),
        feature_record(Feature::MetadataVersion, 30),
    ];
    let mut world = World::new(config);
    world.step(Event::Committed { end_offset: 1 });
    world.step(Event::Activated { epoch: 1 });
    assert_eq!(
        world.written(),
        [
            "BeginTransactionRecord",
            "FeatureLevelRecord",
            "FeatureLevelRecord",
            "FeatureLevelRecord",
            "ConfigRecord",
            "EndTransactionRecord",
            "RegisterControllerRecord",
        ]
    );
    assert_eq!(world.appends.len(), 2, "the registration is an append of its own");
    let (base_offset, records) = &world.appends[0];
    assert_eq!(*base_offset, 1);
    assert_eq!(records[1].0, feature_record(Feature::MetadataVersion, 30), "it comes first");
    assert!(!world.controller.committed().features.has_metadata_version());

    world.commit();
    let image = world.controller.committed();
    assert_eq!(image.features.metadata_version().level(), 30);
    let min_isr = image.configs.value(&ConfigResource::default_broker(), "min.insync.replicas");
    assert_eq!(min_isr.map(|it| it.as_str()), Some("2"));
    assert!(image.cluster.controller(NodeId(1)).is_some());
    assert_eq!(world.controller.committed_offset(), world.end);
}

#[test]
fn activation_works_without_transactions() {
    let mut world = World::new(config(8));
    world.step(Event::Activated { epoch: 1 });
    assert_eq!(world.written(), ["FeatureLevelRecord"]);
}

#[test]
fn last_bootstrap_level_counts() {
    let mut config = config(30);
    config.bootstrap_records.push(feature_record(Feature::MetadataVersion, 8));
    let mut world = World::new(config);
    world.step(Event::Activated { epoch: 1 });
    assert_eq!(world.written(), ["FeatureLevelRecord"; 2], "level 8 knows no transactions");
    world.commit();
    assert_eq!(world.controller.committed().features.metadata_version().level(), 8);
}

#[test]
fn missing_bootstrap_records_mean_default_level() {
    let mut config = config(30);
    config.bootstrap_records.clear();
    let mut world = World::new(config);
    world.step(Event::Activated { epoch: 1 });
    world.commit();
    let version = world.controller.committed().features.metadata_version();
    assert_eq!(version, MetadataVersion::FORMAT_DEFAULT);
}

#[test]
fn unknown_bootstrap_level_is_rejected_with_source() {
    let mut world = World::new(config(99));
    world.step(Event::Activated { epoch: 1 });
    let message = world.fatal.expect("cannot go on");
    assert!(message.contains("the test") && message.contains("99"), "{message}");
}

#[test]
fn activation_records_partial_bootstrap() {
    let mut world = World::new(config(30));
    let version = feature_record(Feature::MetadataVersion, 30);
    replay(&mut world, vec![begin("Bootstrap records"), version]);
    assert!(world.controller.in_transaction());
    assert_eq!(world.controller.committed_offset(), 0, "nothing of it is visible");
    world.step(Event::Activated { epoch: 2 });
    assert_eq!(
        world.written(),
        [
            "AbortTransactionRecord",
            "BeginTransactionRecord",
            "FeatureLevelRecord",
            "EndTransactionRecord",
            "RegisterControllerRecord",
        ]
    );
    world.commit();
    assert!(!world.controller.in_transaction());
    assert_eq!(world.controller.committed_offset(), world.end);
}

#[test]
fn activation_records_partial_transaction() {
    let mut world = World::new(config(30));
    let topic = TopicRecord {
        name: KStr::from("half"),
        topic_id: Uuid::from_u128(0xabc),
        ..Default::default()
    };
    let version = feature_record(Feature::MetadataVersion, 30);
    replay(&mut world, vec![version, begin("many topics"), topic.into()]);
    assert!(world.controller.committed().topics.by_name("half").is_none());
    world.step(Event::Activated { epoch: 2 });
    assert_eq!(world.written(), ["AbortTransactionRecord", "RegisterControllerRecord"]);
    world.commit();
    assert!(world.controller.committed().topics.by_name("half").is_none());
}

#[test]
fn activation_records_non_empty_log() {
    let mut world = World::active(30);
    world.step(Event::Deactivated);
    world.step(Event::Activated { epoch: 2 });
    assert_eq!(world.written(), [] as [&str; 0], "it is registered already");
}

#[test]
fn readers_see_only_finished_transactions() {
    let mut world = World::new(config(30));
    let id = Uuid::from_u128(0xabc);
    let topic = TopicRecord { name: KStr::from("t"), topic_id: id, ..Default::default() };
    replay(&mut world, vec![feature_record(Feature::MetadataVersion, 30)]);
    let before = world.controller.committed_offset();
    replay(&mut world, vec![begin("x"), topic.into()]);
    assert_eq!(world.controller.committed_offset(), before);
    replay(&mut world, vec![EndTransactionRecord::default().into()]);
    assert!(world.controller.committed().topics.by_name("t").is_some());
    assert_eq!(world.controller.committed_offset(), world.end);

    // One may end and the next begin within a batch.
    let named = |name, id| -> MetadataRecord {
        let topic_id = Uuid::from_u128(id);
        TopicRecord { name: KStr::from(name), topic_id, ..Default::default() }.into()
    };
    let end = EndTransactionRecord::default().into();
    replay(&mut world, vec![begin("y"), named("u", 1), end, begin("z"), named("v", 2)]);
    let seen = |world: &World, name| world.controller.committed().topics.by_name(name).is_some();
    assert!(seen(&world, "u") && !seen(&world, "v"));
    replay(&mut world, vec![AbortTransactionRecord::default().into()]);
    assert!(seen(&world, "u") && !seen(&world, "v"));
}

#[test]
fn response_waits_for_its_commit() {
    let mut world = World::active(30);
    let token = world.send(ControllerRequest::BrokerRegistration(broker(5)));
    assert_eq!(world.answers.get(&token), None);
    assert!(world.controller.committed().cluster.broker(NodeId(5)).is_none());
    world.commit();
    assert!(matches!(world.answers[&token], AnyResponse::BrokerRegistration(_)));
    assert!(world.controller.committed().cluster.broker(NodeId(5)).is_some());
}

#[test]
fn response_without_records_waits_for_earlier_commits() {
    let mut world = World::active(30);
    let first = world.send(ControllerRequest::BrokerRegistration(broker(5)));
    let end = world.end;
    let epoch = end - 1;
    let heartbeat = BrokerHeartbeatRequest {
        broker_id: 5,
        broker_epoch: epoch,
        want_fence: true,
        ..Default::default()
    };
    let second = world.send(ControllerRequest::BrokerHeartbeat(heartbeat.clone()));
    assert_eq!(world.end, end, "the heartbeat wrote nothing");
    assert!(world.answers.is_empty());
    world.commit();
    assert!(world.answers.contains_key(&first) && world.answers.contains_key(&second));
    let third = world.send(ControllerRequest::BrokerHeartbeat(heartbeat));
    assert!(
        world.answers.contains_key(&third),
        "nothing is uncommitted, so the response comes at once"
    );
}

#[test]
fn appends_are_committed_one_by_one() {
    let mut world = World::active(30);
    let first = world.send(ControllerRequest::BrokerRegistration(broker(5)));
    let boundary = world.end;
    let second = world.send(ControllerRequest::BrokerRegistration(broker(6)));
    world.step(Event::Committed { end_offset: boundary });
    assert!(world.answers.contains_key(&first) && !world.answers.contains_key(&second));
    let cluster = &world.controller.committed().cluster;
    assert!(cluster.broker(NodeId(5)).is_some() && cluster.broker(NodeId(6)).is_none());
    assert_eq!(world.controller.committed_offset(), boundary);
}

#[test]
fn resignation_drops_uncommitted_decisions() {
    let mut world = World::active(30);
    let token = world.send(ControllerRequest::BrokerRegistration(broker(5)));
    world.raft.leader = Some(NodeId(2));
    world.step(Event::Deactivated);
    match &world.answers[&token] {
        AnyResponse::BrokerRegistration(response) => {
            assert_eq!(response.error_code, ErrorCode::NotController.code())
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(world.controller.next_timeout(), None);
    // Another leader's log continues from the committed end.
    world.end -= 1;
    replay(&mut world, vec![feature_record(Feature::GroupVersion, 1)]);
    assert!(world.controller.committed().cluster.broker(NodeId(5)).is_none());
    assert_eq!(world.controller.committed().features.level("group.version"), 1);
}

#[test]
fn contradicting_record_stops_node_with_offset() {
    let mut world = World::new(config(30));
    let gone = UnregisterBrokerRecord { broker_id: 7, broker_epoch: 1, ..Default::default() };
    replay(&mut world, vec![feature_record(Feature::MetadataVersion, 30), gone.into()]);
    let message = world.fatal.expect("a fault");
    assert!(message.contains("offset 2"), "{message}");
}

#[test]
fn snapshot_replaces_whole_state() {
    let mut world = World::new(config(30));
    replay(&mut world, vec![feature_record(Feature::MetadataVersion, 30), begin("never ended")]);
    assert!(world.controller.in_transaction());
    let mut image = Image::empty();
    image.apply(&feature_record(Feature::MetadataVersion, 30)).expect("applies");
    let id = OffsetAndEpoch { offset: 40, epoch: 3 };
    world.step(Event::SnapshotLoaded { image, id, last_timestamp_ms: 0 });
    assert!(!world.controller.in_transaction());
    assert_eq!(world.controller.committed_offset(), 40);
    assert_eq!(world.controller.committed().features.metadata_version().level(), 30);
}

#[test]
fn long_decisions_use_several_appends() {
    let mut config = config(30);
    config.max_records_per_batch = 2;
    config.metadata_max_idle_interval = Duration::ZERO;
    let mut world = World::active_with(config);
    let epochs: Vec<i64> = (1..=2).map(|id| world.bring_up(NodeId(id))).collect();
    for name in ["a", "b", "c"] {
        world.create_topic(name, &[1, 2]);
    }
    world.appends.clear();
    // Broker 1 leaves three ISRs, then is fenced: four records in two appends.
    world.wait(SESSION / 2);
    world.beat(2, epochs[1], Wants::Nothing);
    assert_eq!(world.timeout(), "broker session");
    let sizes: Vec<usize> = world.appends.iter().map(|(_, records)| records.len()).collect();
    assert_eq!(sizes, [2, 2]);
    let boundary = world.appends[1].0;
    world.step(Event::Committed { end_offset: boundary });
    let image = world.controller.committed();
    assert!(!image.cluster.broker(NodeId(1)).expect("registered").fenced, "not yet");
    assert_eq!(image.topics.led_by(NodeId(2)).count(), 2);
    world.commit();
    assert!(world.controller.committed().cluster.broker(NodeId(1)).expect("registered").fenced);
    assert_eq!(world.controller.committed().topics.led_by(NodeId(2)).count(), 3);
}

#[test]
fn expired_brokers_are_fenced_one_by_one() {
    let mut world = World::active(30);
    let first = world.bring_up(1);
    world.wait(Duration::from_millis(50));
    world.bring_up(2);
    world.wait(Duration::from_millis(50));
    world.beat(1, first, Wants::Nothing);
    world.take_records();
    let mut fenced = Vec::new();
    while fenced.len() < 2 {
        world.timeout();
        world.commit();
        for (record, _) in world.take_records() {
            if let MetadataRecord::BrokerRegistrationChange(it) = record {
                fenced.push(it.broker_id);
            }
        }
    }
    assert_eq!(fenced, [2, 1]);
}

#[test]
fn new_term_restarts_broker_sessions() {
    let mut world = World::active(30);
    world.bring_up(1);
    world.register(2);
    world.wait(SESSION - Duration::from_millis(1));
    world.step(Event::Deactivated);
    world.step(Event::Activated { epoch: 2 });
    let epoch = world.controller.committed().cluster.broker(NodeId(1)).expect("registered").epoch;
    world.wait(SESSION - Duration::from_millis(1));
    assert!(world.controller.heartbeats().has_valid_session(world.now.time, NodeId(1), epoch));
    world.step(Event::Timeout);
    world.commit();
    assert!(!world.controller.committed().cluster.broker(NodeId(1)).expect("registered").fenced);
    world.wait(Duration::from_millis(1));
    world.step(Event::Timeout);
    world.commit();
    assert!(world.controller.committed().cluster.broker(NodeId(1)).expect("registered").fenced);
}

#[test]
fn only_idle_log_gets_no_op_records() {
    let mut world = World::active(30);
    let idle = Duration::from_millis(500);
    let start = world.now.time;
    assert_eq!(world.controller.next_timeout(), Some((start + idle, "idle log")));
    world.timeout();
    assert_eq!(world.written(), ["NoOpRecord"]);
    world.wait(idle / 2);
    world.register(1);
    let (time, why) = world.controller.next_timeout().expect("set");
    assert_eq!((time, why), (world.now.time + idle, "idle log"), "postponed by the registration");
}

#[test]
fn inactive_controller_names_active_one() {
    let mut world = World::new(config(30));
    world.raft.leader = Some(NodeId(3));
    match world.ask(ControllerRequest::UpdateFeatures(UpdateFeaturesRequest::default())) {
        AnyResponse::UpdateFeatures(response) => {
            assert_eq!(response.error_code, ErrorCode::NotController.code());
            let text = response.error_message.expect("said");
            assert_eq!(text, "The active controller appears to be node 3.");
        }
        other => panic!("{other:?}"),
    }
    let topics = CreateTopicsRequest {
        topics: vec![create_topics_request::CreatableTopic {
            name: KStr::from("t"),
            ..Default::default()
        }],
        ..Default::default()
    };
    match world.ask(ControllerRequest::CreateTopics(topics)) {
        AnyResponse::CreateTopics(response) => {
            assert_eq!(response.topics.len(), 1, "an error per topic");
            assert_eq!(response.topics[0].error_code, ErrorCode::NotController.code());
        }
        other => panic!("{other:?}"),
    }
}

/// Every API that the controller handles has an error response for "not the controller" that a broker finds when it
/// searches all error codes.
#[test]
fn every_write_has_not_controller_response() {
    let mut world = World::new(config(30));
    let requests = [
        ControllerRequest::BrokerRegistration(Default::default()),
        ControllerRequest::BrokerHeartbeat(Default::default()),
        ControllerRequest::UnregisterBroker(Default::default()),
        ControllerRequest::ControllerRegistration(Default::default()),
        ControllerRequest::UnregisterController(Default::default()),
        ControllerRequest::AllocateProducerIds(Default::default()),
        ControllerRequest::AlterPartition(Default::default()),
        ControllerRequest::AssignReplicasToDirs(Default::default()),
        ControllerRequest::UpdateFeatures(Default::default()),
        ControllerRequest::ElectLeaders(Default::default()),
        ControllerRequest::AlterPartitionReassignments(Default::default()),
        ControllerRequest::ListPartitionReassignments(Default::default()),
        ControllerRequest::CreateDelegationToken(Default::default()),
        ControllerRequest::RenewDelegationToken(Default::default()),
        ControllerRequest::ExpireDelegationToken(Default::default()),
        ControllerRequest::CreateAcls(CreateAclsRequest {
            creations: vec![Default::default()],
            ..Default::default()
        }),
        ControllerRequest::DeleteAcls(DeleteAclsRequest {
            filters: vec![Default::default()],
            ..Default::default()
        }),
        ControllerRequest::DeleteTopics(DeleteTopicsRequest {
            topics: vec![Default::default()],
            ..Default::default()
        }),
        ControllerRequest::CreatePartitions(CreatePartitionsRequest {
            topics: vec![Default::default()],
            ..Default::default()
        }),
        ControllerRequest::AlterConfigs(AlterConfigsRequest {
            resources: vec![Default::default()],
            ..Default::default()
        }),
        ControllerRequest::IncrementalAlterConfigs(IncrementalAlterConfigsRequest {
            resources: vec![Default::default()],
            ..Default::default()
        }),
        ControllerRequest::AlterClientQuotas(AlterClientQuotasRequest {
            entries: vec![Default::default()],
            ..Default::default()
        }),
        ControllerRequest::AlterUserScramCredentials(AlterUserScramCredentialsRequest {
            deletions: vec![Default::default()],
            ..Default::default()
        }),
    ];
    for request in requests {
        let name = request.api_key().name();
        let response = world.ask(request);
        let codes = response.error_codes();
        assert!(codes.contains(&ErrorCode::NotController.code()), "{name}: {codes:?}");
    }
}

#[test]
fn raft_request_is_refused_and_logged() {
    let mut world = World::active(30);
    let response = world.ask(ControllerRequest::Fetch(Default::default()));
    assert_eq!(response.error_codes(), [ErrorCode::UnknownServerError.code()]);
    assert!(world.told.last().expect("told").1.contains("Fetch"));
}

/// Each record fits, but not all of them in one append.
#[test]
fn oversized_change_fails_only_its_request() {
    let mut world = World::active(30);
    let upsertion = |user: usize| alter_user_scram_credentials_request::ScramCredentialUpsertion {
        name: format!("{user:032000}").into(),
        mechanism: 1,
        iterations: 4096,
        salted_password: vec![7; 32].into(),
        ..Default::default()
    };
    for (users, error) in [(300, ErrorCode::PolicyViolation), (200, ErrorCode::None)] {
        let upsertions = (0..users).map(upsertion).collect();
        let request = AlterUserScramCredentialsRequest { upsertions, ..Default::default() };
        assert_eq!(world.ask(request.into()).error_codes(), vec![error.code(); users]);
    }
    assert_eq!(world.appends.len(), 1, "nothing of the first was written");
}

#[test]
fn expired_requests_are_not_decided() {
    let mut world = World::active(30);
    let requests = |timeout_ms| {
        let (topic, more, gone) = (Default::default(), Default::default(), Default::default());
        let moved = alter_partition_reassignments_request::ReassignableTopic {
            partitions: vec![Default::default()],
            ..Default::default()
        };
        [
            ControllerRequest::ElectLeaders(ElectLeadersRequest {
                timeout_ms,
                ..Default::default()
            }),
            ControllerRequest::CreateTopics(CreateTopicsRequest {
                timeout_ms,
                topics: vec![topic],
                ..Default::default()
            }),
            ControllerRequest::DeleteTopics(DeleteTopicsRequest {
                timeout_ms,
                topics: vec![gone],
                ..Default::default()
            }),
            ControllerRequest::CreatePartitions(CreatePartitionsRequest {
                timeout_ms,
                topics: vec![more],
                ..Default::default()
            }),
            ControllerRequest::AlterPartitionReassignments(AlterPartitionReassignmentsRequest {
                timeout_ms,
                topics: vec![moved],
                ..Default::default()
            }),
        ]
    };
    let timed_out = ErrorCode::RequestTimedOut.code();
    for (timeout_ms, expected) in [(0, true), (-1, true), (i32::MAX, false)] {
        for request in requests(timeout_ms) {
            let api = request.api_key();
            let codes = world.ask(request).error_codes();
            assert_eq!(codes.contains(&timed_out), expected, "{api} {timeout_ms}: {codes:?}");
        }
    }
}

/// Version 0 of ElectLeaders has no code at the top. A response with one could not be encoded.
#[test]
fn every_elect_leaders_version_has_error_response() {
    let mut world = World::new(config(30));
    for version in ApiKey::ElectLeaders.versions() {
        let token =
            world.send_version(ControllerRequest::ElectLeaders(Default::default()), version);
        let response = world.answers.get(&token).expect("the response comes at once");
        encode_response(response, version, 1).expect("can be written");
    }
}

#[test]
fn same_events_lead_to_same_actions() {
    let run = || {
        let mut world = World::active(30);
        world.bring_up(1);
        world.bring_up(2);
        world.create_topic("t", &[1, 2]);
        world.timeout();
        format!("{:?}", world.appends)
    };
    assert_eq!(run(), run());
}

#[test]
fn fast_fencing_fences_dead_broker_at_once() {
    for (on, fenced) in
        [(FastFencing::On, true), (FastFencing::Observe, false), (FastFencing::Off, false)]
    {
        let mut config = config(30);
        config.settings.fast_fencing = on;
        let mut world = World::active_with(config);
        world.bring_up(1);
        let epoch =
            world.controller.committed().cluster.broker(NodeId(1)).expect("registered").epoch;
        let heard =
            world.controller.heartbeats().last_contact(NodeId(1), epoch).expect("it had contact");
        let mut dead = |epoch, silent_since| {
            world.step(Event::BrokerProcessDead { broker: NodeId(1), epoch, silent_since });
            world.commit();
            world.controller.committed().cluster.broker(NodeId(1)).expect("registered").fenced
        };
        assert!(!dead(epoch - 1, heard), "that was an earlier incarnation");
        let before = Time::from_nanos(heard.as_nanos() - 1);
        assert!(!dead(epoch, before), "it had contact since");
        assert_eq!(dead(epoch, heard), fenced);
        world.step(Event::BrokerProcessDead { broker: NodeId(99), epoch, silent_since: heard });
    }
}

#[test]
fn inactive_controller_only_wants_registration() {
    let controller = Controller::new(ControllerConfig::default(), 1);
    assert_eq!(controller.next_timeout(), None);
    assert!(!controller.is_active());
    assert!(controller.registration_wanted().is_none(), "metadata.version 7 knows none");

    let mut world = World::new(config(30));
    replay(&mut world, vec![feature_record(Feature::MetadataVersion, 30)]);
    let wanted = world.controller.registration_wanted().expect("not registered yet");
    assert!(matches!(wanted, AnyRequest::ControllerRegistration(it) if it.controller_id == 1));
}

#[test]
fn missing_acls_block_raft_and_controller_requests() {
    let mut config = config(30);
    config.authorizer = Some(Default::default());
    let mut world = World::new(config);
    world.step(Event::CaughtUp);
    let context = RequestContext::internal(0);
    let fetch = ControllerRequest::DescribeQuorum(Default::default());
    let denied = world.controller.deny(&context, &fetch, |_| true).expect("denied");
    assert_eq!(denied.error_codes(), [ErrorCode::ClusterAuthorizationFailed.code()]);
    let response = world.ask(ControllerRequest::BrokerRegistration(broker(1)));
    assert_eq!(response.error_codes(), [ErrorCode::ClusterAuthorizationFailed.code()]);
    let mut actions = Vec::new();
    let raft = world.raft.clone();
    world.controller.step(world.now, 1, raft, Event::Timeout, &mut actions);
    assert!(!actions.iter().any(|it| matches!(it, Action::Append { .. })));
}

/// The controller trusts the principal in an Envelope. That is safe only because brokers alone may send one.
#[test]
fn only_cluster_action_may_forward_requests() {
    let mut config = config(30);
    config.authorizer = Some(AuthorizerConfig {
        super_users: vec![Principal::user("root"), Principal::user("broker")],
        ..Default::default()
    });
    let mut world = World::new(config);
    world.step(Event::CaughtUp);
    let as_root_by = |sender: &str| RequestContext {
        principal: Principal::user("root"),
        forwarded: true,
        envelope_sender: Some(EnvelopeSender {
            is_believed: true,
            principal: Principal::user(sender),
            address: "10.0.0.9".parse().expect("an address"),
            node_id: None,
        }),
        ..RequestContext::internal(0)
    };
    let request = ControllerRequest::DeleteAcls(DeleteAclsRequest::default());
    assert_eq!(world.controller.deny(&as_root_by("broker"), &request, |_| true), None);
    match world.controller.deny(&as_root_by("mallory"), &request, |_| true) {
        Some(AnyResponse::Envelope(refused)) => {
            assert_eq!(refused.error_code, ErrorCode::ClusterAuthorizationFailed.code());
            assert_eq!(refused.response_data, None);
        }
        other => panic!("{other:?}"),
    }
}

/// A broker may do what brokers do, also as a super user. It may not vote, or fetch as a controller.
#[test]
fn only_named_principals_may_act_as_controllers() {
    let mut config = config(30);
    config.authorizer = Some(AuthorizerConfig {
        super_users: vec![Principal::user("broker"), Principal::user("controller")],
        controllers: vec![Principal::user("controller")],
        ..Default::default()
    });
    let mut world = World::new(config);
    world.step(Event::CaughtUp);
    let registered = RegisterControllerRecord { controller_id: 3, ..Default::default() };
    replay(&mut world, vec![registered.into()]);
    let by = |user: &str| RequestContext {
        principal: Principal::user(user),
        ..RequestContext::internal(0)
    };
    // A broker chooses the principal in its envelopes.
    let wrapped = RequestContext {
        envelope_sender: Some(EnvelopeSender {
            is_believed: true,
            principal: Principal::user("broker"),
            address: "10.0.0.9".parse().expect("an address"),
            node_id: None,
        }),
        ..by("controller")
    };
    let mut by_token = by("controller");
    by_token.principal.token_authenticated = true;
    let fetch = |replica_id| {
        let replica_state = ReplicaState { replica_id, ..Default::default() };
        ControllerRequest::Fetch(FetchRequest { replica_state, ..Default::default() })
    };
    for request in [
        ControllerRequest::Vote(Default::default()),
        ControllerRequest::BeginQuorumEpoch(Default::default()),
        ControllerRequest::UpdateRaftVoter(Default::default()),
        fetch(3),
    ] {
        assert_eq!(world.controller.deny(&by("controller"), &request, |_| true), None);
        for impostor in [&by("broker"), &wrapped, &by_token] {
            let denied = world.controller.deny(impostor, &request, |_| true).expect("denied");
            let code = ErrorCode::ClusterAuthorizationFailed.code();
            assert_eq!(denied.error_codes(), [code], "{request:?}");
        }
    }
    for request in [fetch(7), ControllerRequest::BrokerHeartbeat(Default::default())] {
        assert_eq!(world.controller.deny(&by("broker"), &request, |_| false), None);
    }
    assert!(world.controller.deny(&by("broker"), &fetch(7), |_| true).is_some(), "any voter");
    // A broker may get the id of a removed controller, but not that of a voter or of a controller that joins.
    let may_fetch = |world: &World, is_voter| {
        world.controller.deny(&by("broker"), &fetch(3), |_| is_voter).is_none()
    };
    assert!(!may_fetch(&world, false));
    replay(&mut world, vec![RegisterBrokerRecord { broker_id: 3, ..Default::default() }.into()]);
    assert!(may_fetch(&world, false) && !may_fetch(&world, true));
}

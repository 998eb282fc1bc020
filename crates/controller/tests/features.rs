//! UpdateFeatures, ApiVersions, registration of controllers and DescribeCluster. The messages are those of Kafka 4.3,
//! which its tools print.

use crate::world;
use crate::world::{World, broker, config, error, feature_record, supports};
use quorate_base::NodeId;
use quorate_controller::Event;
use quorate_metadata::ConfigResource;
use quorate_protocol::features::Feature;
use quorate_protocol::messages::*;
use quorate_protocol::{AnyResponse, ControllerRequest, ErrorCode, KStr, MetadataRecord};
use std::collections::BTreeMap;

const UPGRADE: i8 = 1;
const SAFE: i8 = 2;
const UNSAFE: i8 = 3;
const PREFIX: &str =
    "The update failed for all features since the following feature had an error: ";

fn update(feature: &str, max_version_level: i16, upgrade_type: i8) -> UpdateFeaturesRequest {
    UpdateFeaturesRequest {
        feature_updates: vec![update_features_request::FeatureUpdateKey {
            feature: KStr::from(feature),
            max_version_level,
            upgrade_type,
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn ask(world: &mut World, request: UpdateFeaturesRequest) -> UpdateFeaturesResponse {
    match world.ask(ControllerRequest::UpdateFeatures(request)) {
        AnyResponse::UpdateFeatures(response) => response,
        other => panic!("{other:?}"),
    }
}

#[test]
fn invalid_feature_updates_are_rejected() {
    let rows = [
        (
            "metadata.version",
            29,
            SAFE,
            "Unsupported metadata.version downgrade from 30 to 29. Refusing to perform the requested downgrade because it might delete metadata information.",
        ),
        (
            "metadata.version",
            29,
            UNSAFE,
            "Unsupported metadata.version downgrade from 30 to 29. Unsafe metadata downgrade is not supported in this version.",
        ),
        (
            "metadata.version",
            29,
            UPGRADE,
            "Invalid update version 29 for feature metadata.version. Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade.",
        ),
        (
            "metadata.version",
            34,
            UPGRADE,
            "Invalid update version 34 for feature metadata.version. Local controller 1 only supports versions 7-33",
        ),
        (
            "metadata.version",
            6,
            SAFE,
            "Invalid update version 6 for feature metadata.version. Local controller 1 only supports versions 7-33",
        ),
        (
            "nope",
            1,
            UPGRADE,
            "Invalid update version 1 for feature nope. Local controller 1 does not support this feature.",
        ),
        ("nope", 0, UPGRADE, "Invalid update version 0 for feature nope. Feature nope not found."),
        (
            "group.version",
            1,
            0,
            "Invalid update version 1 for feature group.version. The controller does not support the given upgrade type.",
        ),
        (
            "group.version",
            -1,
            SAFE,
            "Invalid update version -1 for feature group.version. A feature version cannot be less than 0.",
        ),
        (
            "group.version",
            1,
            SAFE,
            "Invalid update version 1 for feature group.version. Can't downgrade to a newer version.",
        ),
        (
            "group.version",
            2,
            UPGRADE,
            "Invalid update version 2 for feature group.version. Local controller 1 only supports versions 0-1",
        ),
        (
            "kraft.version",
            0,
            SAFE,
            "Invalid update version 0 for feature kraft.version. Can't downgrade the version of this feature.",
        ),
        (
            "kraft.version",
            2,
            UPGRADE,
            "Invalid update version 2 for feature kraft.version. Local controller 1 only supports versions 0-1",
        ),
    ];
    let mut world = World::active(30);
    for (feature, level, upgrade_type, expected) in rows {
        let response = ask(&mut world, update(feature, level, upgrade_type));
        assert_eq!(error(response.error_code), ErrorCode::InvalidUpdateVersion, "{expected}");
        let text = response.error_message.expect("said why");
        assert_eq!(text.strip_prefix(PREFIX), Some(expected));
        assert_eq!(world.written(), [] as [&str; 0]);
    }
}

#[test]
fn valid_feature_updates_are_written() {
    let rows = [
        ("metadata.version", 33, UPGRADE),
        ("metadata.version", 30, UPGRADE),
        ("metadata.version", 30, SAFE),
        ("group.version", 1, UPGRADE),
        ("group.version", 0, UPGRADE),
        ("group.version", 0, SAFE),
        ("transaction.version", 2, UPGRADE),
    ];
    for (feature, level, upgrade_type) in rows {
        let mut world = World::active(30);
        let response = ask(&mut world, update(feature, level, upgrade_type));
        assert_eq!((response.error_code, response.error_message), (0, None), "{feature} {level}");
        assert_eq!(world.written(), ["FeatureLevelRecord"]);
        assert_eq!(world.controller.committed().features.level(feature), level);
    }
}

#[test]
fn test_metadata_version_downgrade_without_changes_between() {
    let mut world = World::active(22);
    assert_eq!(ask(&mut world, update("metadata.version", 21, SAFE)).error_code, 0);
    assert_eq!(world.controller.committed().features.metadata_version().level(), 21);
}

#[test]
fn one_invalid_update_rolls_back_others() {
    let mut world = World::active(30);
    let mut request = update("group.version", 1, UPGRADE);
    request.feature_updates.extend(update("transaction.version", 9, UPGRADE).feature_updates);
    let response = ask(&mut world, request);
    assert_eq!(error(response.error_code), ErrorCode::InvalidUpdateVersion);
    assert_eq!(world.written(), [] as [&str; 0]);
}

#[test]
fn validation_writes_nothing_but_reports_errors() {
    let mut world = World::active(30);
    let mut request = update("group.version", 1, UPGRADE);
    request.validate_only = true;
    assert_eq!(ask(&mut world, request.clone()).error_code, 0);
    assert_eq!(world.written(), [] as [&str; 0]);
    request.feature_updates[0].max_version_level = 2;
    assert_ne!(ask(&mut world, request).error_code, 0);
}

#[test]
fn every_registered_node_must_support_level() {
    let mut world = World::active(22);
    let mut old = broker(7);
    old.features = vec![supports("metadata.version", 7, 25), supports("kraft.version", 0, 1)];
    assert_eq!(world.try_register(old).error_code, 0);
    let refused = |world: &mut World, feature, level| {
        ask(world, update(feature, level, UPGRADE)).error_message.expect("refused").to_string()
    };
    let text = refused(&mut world, "metadata.version", 30);
    assert!(text.ends_with("Broker 7 only supports versions 7-25"), "{text}");
    let text = refused(&mut world, "group.version", 1);
    assert!(text.ends_with("Broker 7 does not support this feature."), "{text}");
    assert_eq!(ask(&mut world, update("metadata.version", 25, UPGRADE)).error_code, 0);
}

#[test]
fn every_voter_must_be_registered() {
    let mut world = World::active(22);
    world.raft.voters = vec![NodeId(1), NodeId(2)];
    let text = ask(&mut world, update("group.version", 1, UPGRADE)).error_message.expect("refused");
    assert!(
        text.ends_with("controller 2 has not registered, and may not support this feature"),
        "{text}"
    );
    let registration = ControllerRegistrationRequest {
        controller_id: 2,
        features: vec![controller_registration_request::Feature {
            name: KStr::from("metadata.version"),
            min_supported_version: 7,
            max_supported_version: 25,
            ..Default::default()
        }],
        ..Default::default()
    };
    let done = world.ask(ControllerRequest::ControllerRegistration(registration)).error_codes();
    assert_eq!(done, [0]);
    let text = ask(&mut world, update("metadata.version", 26, UPGRADE)).error_message;
    let text = text.expect("refused");
    assert!(text.ends_with("Controller 2 only supports versions 7-25"), "{text}");

    let mut unable = World::active(14);
    unable.raft.voters = vec![NodeId(1), NodeId(2)];
    let response = ask(&mut unable, update("metadata.version", 15, UPGRADE));
    assert_eq!(response.error_code, 0, "controllers cannot register yet");
    let registered = unable.written();
    assert_eq!(registered, ["FeatureLevelRecord", "RegisterControllerRecord"], "now they can");
}

/// Kafka's nodes stop because of such a record, and again at every start.
#[test]
fn controller_without_valid_endpoint_is_rejected() {
    let mut world = World::active(30);
    world.take_records();
    for (host, port, security_protocol, expected) in [
        ("", 9093, 0, ErrorCode::InvalidRegistration),
        ("c2", 0, 0, ErrorCode::InvalidRegistration),
        ("c2", 9093, 9, ErrorCode::InvalidRegistration),
        ("c2", 9093, 3, ErrorCode::None),
    ] {
        let listener = controller_registration_request::Listener {
            name: KStr::from("CONTROLLER"),
            host: KStr::from(host),
            port,
            security_protocol,
            ..Default::default()
        };
        let request = ControllerRegistrationRequest {
            controller_id: 2,
            listeners: vec![listener],
            ..Default::default()
        };
        let codes = world.ask(ControllerRequest::ControllerRegistration(request)).error_codes();
        assert_eq!(codes, [expected.code()], "{host:?} {port} {security_protocol}");
    }
    assert_eq!(world.written(), ["RegisterControllerRecord"]);
}

#[test]
fn test_elr_upgrade() {
    let mut world = World::active(22);
    let elr = "eligible.leader.replicas.version";
    let text = ask(&mut world, update(elr, 1, UPGRADE)).error_message.expect("refused");
    assert!(
        text.ends_with(
            "eligible.leader.replicas.version could not be set to 1 because it depends on \
             metadata.version level 23"
        ),
        "{text}"
    );
    let mut both = update(elr, 1, UPGRADE);
    both.feature_updates.extend(update("metadata.version", 23, UPGRADE).feature_updates);
    assert_eq!(ask(&mut world, both).error_code, 0, "one request may do both");
}

#[test]
fn test_maybe_generate_elr_safety_records() {
    let mut config = config(30);
    config.settings.min_insync_replicas = 2;
    let mut world = World::active_with(config);
    let of_broker = |id: i32| {
        MetadataRecord::Config(quorate_protocol::records::ConfigRecord {
            resource_type: 4,
            resource_name: KStr::from(id.to_string()),
            name: KStr::from("min.insync.replicas"),
            value: Some(KStr::from("3")),
            ..Default::default()
        })
    };
    world.step(Event::Deactivated);
    let (base_offset, end_offset) = (world.end, world.end + 2);
    let records = vec![of_broker(3), of_broker(1)];
    world.step(Event::Replay { base_offset, end_offset, epoch: 1, append_time_ms: 0, records });
    world.end = end_offset;
    world.step(Event::Activated { epoch: 2 });
    let elr = "eligible.leader.replicas.version";
    assert_eq!(ask(&mut world, update(elr, 1, UPGRADE)).error_code, 0);
    let written: Vec<(String, Option<String>)> = world
        .take_records()
        .into_iter()
        .filter_map(|(record, _)| match record {
            MetadataRecord::Config(it) => {
                Some((it.resource_name.to_string(), it.value.map(|it| it.to_string())))
            }
            _ => None,
        })
        .collect();
    let expected =
        [("".to_owned(), Some("2".to_owned())), ("1".to_owned(), None), ("3".to_owned(), None)];
    assert_eq!(written, expected);
    let image = world.controller.committed();
    let cluster_wide =
        image.configs.value(&ConfigResource::default_broker(), "min.insync.replicas");
    assert_eq!(cluster_wide.map(|it| it.as_str()), Some("2"));
    assert!(image.features.elr_enabled());
}

#[test]
fn only_old_versions_return_results_per_feature() {
    let mut world = World::active(30);
    for (version, expected) in [(0, 1), (1, 1), (2, 0)] {
        let mut request = update("group.version", 1, UPGRADE);
        request.feature_updates[0].allow_downgrade = false;
        let token = world.send_version(ControllerRequest::UpdateFeatures(request), version);
        world.commit();
        let Some(AnyResponse::UpdateFeatures(response)) = world.answers.remove(&token) else {
            panic!("answered otherwise")
        };
        assert_eq!(response.error_code, 0);
        assert_eq!(response.results.len(), expected, "version {version}");
    }
}

#[test]
fn version_0_ignores_downgrade_flag() {
    for allow_downgrade in [false, true] {
        let mut world = World::active(30);
        assert_eq!(ask(&mut world, update("group.version", 1, UPGRADE)).error_code, 0);
        world.commit();
        let mut request = update("group.version", 0, UPGRADE);
        request.feature_updates[0].allow_downgrade = allow_downgrade;
        let token = world.send_version(ControllerRequest::UpdateFeatures(request), 0);
        let Some(AnyResponse::UpdateFeatures(response)) = world.answers.remove(&token) else {
            panic!("answered otherwise")
        };
        assert_eq!(response.error_code, ErrorCode::InvalidUpdateVersion.code());
    }
}

#[test]
fn last_update_of_duplicate_feature_counts() {
    let mut world = World::active(30);
    let mut request = update("group.version", 1, UPGRADE);
    request.feature_updates.extend(update("group.version", 0, UPGRADE).feature_updates);
    assert_eq!(ask(&mut world, request).error_code, 0);
    assert_eq!(world.controller.committed().features.level("group.version"), 0);
}

#[test]
fn raft_writes_kraft_version() {
    let mut world = World::active(30);
    world.raft.kraft_version = 0;
    // "Downgrade to release X" names every feature, including unchanged ones.
    assert_eq!(ask(&mut world, update("kraft.version", 0, SAFE)).error_code, 0);
    assert_eq!(world.written(), ["NoOpRecord"]);
    let token = world.send(ControllerRequest::UpdateFeatures(update("kraft.version", 1, UPGRADE)));
    assert_eq!(world.upgrades, [(token, 1, false)]);
    assert!(world.answers.is_empty(), "raft decides");
    // Raft appends two control records, then reports it.
    world.end += 2;
    let done = Event::KraftVersionUpgraded { token, error: ErrorCode::None, message: None };
    world.step(done);
    assert!(world.answers.is_empty(), "appended is not committed");
    world.commit();
    assert_eq!(world.answers[&token].error_codes(), [0]);

    let refused =
        world.send(ControllerRequest::UpdateFeatures(update("kraft.version", 1, UPGRADE)));
    world.step(Event::KraftVersionUpgraded {
        token: refused,
        error: ErrorCode::InvalidUpdateVersion,
        message: Some("voter 2 does not support it".to_owned()),
    });
    world.commit();
    let AnyResponse::UpdateFeatures(response) = &world.answers[&refused] else { panic!("other") };
    assert_eq!(error(response.error_code), ErrorCode::InvalidUpdateVersion);
    assert!(response.error_message.as_ref().expect("said").contains("voter 2"));

    world.raft.kraft_version = 1;
    assert_eq!(
        ask(&mut world, update("kraft.version", 1, UPGRADE)).error_code,
        0,
        "it has this level already"
    );
}

/// `kafka-features upgrade --release-version` names all features in one request.
#[test]
fn no_level_changes_unless_raft_raises_kraft_version() {
    for (error, level) in [(ErrorCode::InvalidUpdateVersion, 30), (ErrorCode::None, 31)] {
        let mut world = World::active(30);
        world.raft.kraft_version = 0;
        let mut request = update("metadata.version", 31, UPGRADE);
        request.feature_updates.extend(update("kraft.version", 1, UPGRADE).feature_updates);
        let token = world.send(ControllerRequest::UpdateFeatures(request));
        if error.is_none() {
            world.raft.kraft_version = 1;
            world.end += 2;
        }
        world.step(Event::KraftVersionUpgraded { token, error, message: None });
        world.commit();
        assert_eq!(world.answers[&token].error_codes()[0], error.code());
        assert_eq!(world.controller.committed().metadata_version().level(), level);
        assert_eq!(world.upgrades, [(token, 1, false)]);
    }
}

/// A waiting response holds its whole request.
#[test]
fn response_is_not_kept_for_a_client_that_has_left() {
    let mut world = World::active(30);
    let request = || ControllerRequest::UpdateFeatures(update("metadata.version", 31, UPGRADE));
    let (left, stays) = (world.send(request()), world.send(request()));
    world.step(Event::Cancelled { token: left });
    world.commit();
    assert!(world.answers.contains_key(&stays) && !world.answers.contains_key(&left));
    assert_eq!(world.controller.committed().metadata_version().level(), 31);
}

#[test]
fn test_unregister_controller() {
    let unregister = |id| {
        ControllerRequest::UnregisterController(UnregisterControllerRequest {
            controller_id: id,
            ..Default::default()
        })
    };
    let mut old = World::active(32);
    assert_eq!(old.ask(unregister(1)).error_codes(), [ErrorCode::UnsupportedVersion.code()]);
    let mut world = World::active(33);
    let unknown = world.ask(unregister(4)).error_codes();
    assert_eq!(unknown, [ErrorCode::ControllerIdNotRegistered.code()]);
    let mut other =
        quorate_controller::ControllerConfig { node_id: NodeId(4), ..Default::default() };
    other.own_registration.incarnation_id = quorate_base::Uuid::from_u128(4);
    let registration = quorate_controller::decide::controllers::own_registration(&other);
    assert_eq!(world.ask(registration.into()).error_codes(), [0]);
    assert_eq!(world.ask(unregister(4)).error_codes(), [0]);
    assert!(world.controller.committed().cluster.controller(NodeId(4)).is_none());
    // Clients find the active controller by its registration, so it registers again.
    assert_eq!(world.ask(unregister(1)).error_codes(), [0]);
    assert!(world.controller.committed().cluster.controller(NodeId(1)).is_some());
}

fn describe(world: &mut World, endpoint_type: i8) -> DescribeClusterResponse {
    let request = DescribeClusterRequest { endpoint_type, ..Default::default() };
    match world.ask(ControllerRequest::DescribeCluster(request)) {
        AnyResponse::DescribeCluster(response) => response,
        other => panic!("{other:?}"),
    }
}

#[test]
fn describe_cluster_returns_controllers() {
    let mut world = World::active(30);
    world.raft.leader = Some(NodeId(2));
    let response = describe(&mut world, 2);
    assert_eq!((response.error_code, response.endpoint_type, response.controller_id), (0, 2, 2));
    assert_eq!(response.cluster_id, world::CLUSTER_ID);
    assert_eq!(response.brokers.len(), 1);
    assert_eq!((response.brokers[0].broker_id, response.brokers[0].port), (1, 9093));
    assert_eq!(response.cluster_authorized_operations, i32::MIN);
    assert_eq!(error(describe(&mut world, 1).error_code), ErrorCode::MismatchedEndpointType);
    assert_eq!(error(describe(&mut world, 9).error_code), ErrorCode::UnsupportedEndpointType);
    let by_default = ControllerRequest::DescribeCluster(DescribeClusterRequest::default());
    let token = world.send_version(by_default, 0);
    let response = world.answers.remove(&token).expect("answered");
    assert_eq!(response.error_codes(), [ErrorCode::InvalidRequest.code()], "version 0");
    // Before 3.7 controllers do not register. Kafka returns an error instead of an empty list.
    let mut old = World::active(14);
    assert_eq!(error(describe(&mut old, 2).error_code), ErrorCode::UnsupportedVersion);
}

fn api_versions(world: &mut World, version: i16) -> ApiVersionsResponse {
    let request = ApiVersionsRequest {
        client_software_name: KStr::from("apache-kafka-java"),
        client_software_version: KStr::from("4.4.0"),
        ..Default::default()
    };
    let token = world.send_version(ControllerRequest::ApiVersions(request), version);
    match world.answers.remove(&token) {
        Some(AnyResponse::ApiVersions(response)) => response,
        other => panic!("{other:?}"),
    }
}

#[test]
fn api_versions_returns_apis_and_features() {
    let mut world = World::active(30);
    ask(&mut world, update("group.version", 1, UPGRADE));
    let response = api_versions(&mut world, 4);
    assert_eq!(response.error_code, 0);
    assert_eq!(response.api_keys.len(), 42);
    let levels: BTreeMap<&str, i16> = response
        .finalized_features
        .iter()
        .map(|it| (it.name.as_str(), it.max_version_level))
        .collect();
    let expected = [("group.version", 1), ("kraft.version", 1), ("metadata.version", 30)];
    assert_eq!(levels, BTreeMap::from(expected));
    assert_eq!(response.finalized_features_epoch, world.end - 1);
    assert!(response.supported_features.iter().any(|it| it.name == "kraft.version"));

    // KAFKA-17492: older clients cannot read a lower bound of 0.
    let old = api_versions(&mut world, 3);
    let names: Vec<&str> = old.supported_features.iter().map(|it| it.name.as_str()).collect();
    assert_eq!(names, ["metadata.version"]);
}

#[test]
fn api_versions_rejects_invalid_clients() {
    let mut world = World::active(30);
    let good = ApiVersionsRequest {
        client_software_name: KStr::from("x"),
        client_software_version: KStr::from("1"),
        ..Default::default()
    };
    let bad_name =
        ApiVersionsRequest { client_software_name: KStr::from("no spaces"), ..good.clone() };
    let other_cluster =
        ApiVersionsRequest { cluster_id: Some(KStr::from("other")), ..good.clone() };
    let other_node = ApiVersionsRequest { node_id: 99, ..good.clone() };
    let at_home = ApiVersionsRequest {
        cluster_id: Some(KStr::from(world::CLUSTER_ID)),
        node_id: 1,
        ..good.clone()
    };
    let at_disk = |id: u128| {
        let unknown_tags =
            quorate_protocol::own_tags::wanted_directory(quorate_base::Uuid::from_u128(id));
        ApiVersionsRequest { unknown_tags, ..at_home.clone() }
    };
    let rows = [
        (at_disk(0), 5, ErrorCode::None),
        (at_disk(7), 5, ErrorCode::RebootstrapRequired),
        (bad_name.clone(), 2, ErrorCode::None),
        (bad_name, 3, ErrorCode::InvalidRequest),
        (other_cluster, 5, ErrorCode::RebootstrapRequired),
        (other_node, 5, ErrorCode::RebootstrapRequired),
        (at_home, 5, ErrorCode::None),
        (good, 5, ErrorCode::None),
    ];
    for (request, version, expected) in rows {
        let token = world.send_version(ControllerRequest::ApiVersions(request), version);
        let Some(AnyResponse::ApiVersions(response)) = world.answers.remove(&token) else {
            panic!("answered otherwise")
        };
        assert_eq!(error(response.error_code), expected, "version {version}");
    }
}

#[test]
fn bootstrap_features_are_finalized() {
    let mut config = config(30);
    config.bootstrap_records.push(feature_record(Feature::ShareVersion, 1));
    let world = World::active_with(config);
    assert_eq!(world.controller.committed().features.level("share.version"), 1);
}

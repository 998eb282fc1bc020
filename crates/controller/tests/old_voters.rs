//! Values that the Kafka of another voter does not know.

use crate::desk::{Desk, config, name};
use quorate_base::{NodeId, Uuid};
use quorate_controller::decide::acls::{create_acls, describe_acls};
use quorate_controller::decide::configs::incremental_alter_configs;
use quorate_controller::decide::old_voters::values_at_risk;
use quorate_metadata::Image;
use quorate_protocol::messages::create_acls_request::AclCreation;
use quorate_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use quorate_protocol::messages::{
    CreateAclsRequest, DescribeAclsRequest, IncrementalAlterConfigsRequest,
};
use quorate_protocol::records::register_controller_record::ControllerFeature;
use quorate_protocol::records::{AccessControlEntryRecord, RegisterControllerRecord};

const TIMEOUT: &str = "consumer.session.timeout.ms";

/// The errors for a group's setting and for an ACL, if controller 77 supports this level.
fn errors(max_supported_version: i16, voter: i32) -> [&'static str; 2] {
    errors_with(TIMEOUT, max_supported_version, voter)
}

fn errors_with(setting: &str, max_supported_version: i16, voter: i32) -> [&'static str; 2] {
    decide(21, setting, max_supported_version, voter).0
}

/// The same at this metadata.version, with the warning that `status` shows once controller 77 votes.
fn decide(
    level: i16,
    setting: &str,
    max_supported_version: i16,
    voter: i32,
) -> ([&'static str; 2], Option<String>) {
    let feature = ControllerFeature {
        name: "metadata.version".into(),
        max_supported_version,
        ..Default::default()
    };
    let configs = vec![AlterableConfig {
        name: setting.into(),
        value: Some("50000".into()),
        ..Default::default()
    }];
    let resources = vec![AlterConfigsResource {
        resource_type: 32,
        resource_name: "g".into(),
        configs,
        ..Default::default()
    }];
    let setting = IncrementalAlterConfigsRequest { resources, ..Default::default() };
    let creations = vec![AclCreation {
        resource_type: 5,
        resource_name: "t".into(),
        resource_pattern_type: 3,
        principal: "User:a".into(),
        host: "*".into(),
        operation: 15,
        permission_type: 3,
        ..Default::default()
    }];
    let acl = CreateAclsRequest { creations, ..Default::default() };
    let ((codes, warning), _) = Desk::guarded(level, true).decide(|env, draft, context| {
        env.raft.voters.push(NodeId(voter));
        if draft.image().features.metadata_version().supports_controller_registration() {
            draft.push(RegisterControllerRecord {
                controller_id: 77,
                features: vec![feature],
                ..Default::default()
            });
        }
        let codes = [
            incremental_alter_configs(env, draft, context, &setting).responses[0].error_code,
            create_acls(env, draft, &acl).results[0].error_code,
        ];
        (codes, values_at_risk(draft.image(), &[NodeId(77)]))
    });
    (codes.map(name), warning)
}

#[test]
fn values_that_a_voter_would_lose_are_refused() {
    let (refused, done) = ("UNSUPPORTED_VERSION", "NONE");
    assert_eq!([21, 25, 26].map(|it| errors(it, 77)), [[refused; 2], [done, refused], [done; 2]]);
    assert_eq!(errors(21, 78), [done; 2], "it no longer votes");
}

#[test]
fn setting_of_4_4_is_refused_next_to_kafka_4_3() {
    let of = |level| errors_with("streams.task.offset.interval.ms", level, 77)[0];
    assert_eq!([31, 33].map(of), ["UNSUPPORTED_VERSION", "NONE"]);
    assert_eq!(errors(30, 77)[0], "NONE");
}

#[test]
fn new_values_are_refused_while_voters_cannot_register() {
    assert_eq!(decide(14, TIMEOUT, 33, 77).0, ["UNSUPPORTED_VERSION"; 2]);
    assert_eq!(decide(14, TIMEOUT, 33, 1).0, ["NONE"; 2], "it is the only voter");
}

#[test]
fn older_voter_that_is_added_later_is_named() {
    let of_4_4 = "streams.task.offset.interval.ms";
    for (setting, level, lost) in
        [(TIMEOUT, 21, "groups"), (TIMEOUT, 25, "ACLs"), (of_4_4, 30, "4.4")]
    {
        let warning = decide(21, setting, level, 78).1.expect(lost);
        assert!(warning.contains("Controller 77") && warning.contains(lost), "{warning}");
    }
    assert_eq!([decide(21, TIMEOUT, 30, 78).1, decide(21, of_4_4, 33, 78).1], [None, None]);
}

#[test]
fn setting_that_kafka_did_not_know_is_left_out() {
    let mut image = Image::empty();
    image.apply(&config(0, "g", TIMEOUT, Some("50000"))).unwrap();
    assert_eq!(image.configs.iter().count(), 0);
}

#[test]
fn operation_that_kafka_did_not_know_is_not_listed() {
    let mut desk = Desk::guarded(21, true);
    for operation in [0, 3] {
        let id = Uuid::from_u128(700 + operation as u128);
        desk.apply(AccessControlEntryRecord {
            id,
            resource_type: 5,
            pattern_type: 3,
            operation,
            permission_type: 3,
            ..Default::default()
        });
    }
    let all = DescribeAclsRequest {
        resource_type_filter: 5,
        resource_name_filter: None,
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    let (response, _) = desk.decide(|env, draft, _| describe_acls(env.config, draft.image(), &all));
    assert_eq!(Vec::from_iter(response.resources[0].acls.iter().map(|it| it.operation)), [3]);
}

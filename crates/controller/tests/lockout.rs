//! No change locks the controllers out of each other: without a leader, nobody could take it back.

use crate::desk::{Desk, name};
use quorate_base::{NodeId, Prng};
use quorate_controller::decide::acls::{create_acls, delete_acls};
use quorate_controller::decide::scram::alter_user_scram_credentials;
use quorate_controller::{OwnLogin, Principal};
use quorate_metadata::ScramMechanism;
use quorate_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use quorate_protocol::messages::create_acls_request::AclCreation;
use quorate_protocol::messages::delete_acls_request::DeleteAclsFilter;
use quorate_protocol::messages::*;
use quorate_protocol::records::RegisterControllerRecord;
use quorate_protocol::records::register_controller_record::ControllerEndpoint;
use std::collections::BTreeSet;

const CLUSTER: i8 = 4;
const ANY: i8 = 1;
const DENY: i8 = 2;
const ALLOW: i8 = 3;
const DESCRIBE: i8 = 8;
const CLUSTER_ACTION: i8 = 9;

/// Everyone may do everything where there is no ACL. The controllers are User:controller, and are not super users.
fn desk(scram: Option<ScramMechanism>) -> Desk {
    let mut desk = Desk::guarded(32, true);
    desk.config.own_login = Some(OwnLogin { user: Principal::user("controller"), scram });
    desk
}

fn allow(desk: &mut Desk, user: &str, operation: i8) -> (&'static str, String) {
    create(desk, user, "*", operation, ALLOW)
}

fn create(
    desk: &mut Desk,
    user: &str,
    host: &str,
    operation: i8,
    permission_type: i8,
) -> (&'static str, String) {
    let creation = AclCreation {
        resource_type: CLUSTER,
        resource_name: "kafka-cluster".into(),
        resource_pattern_type: 3,
        principal: format!("User:{user}").into(),
        host: host.into(),
        operation,
        permission_type,
        ..Default::default()
    };
    let request = CreateAclsRequest { creations: vec![creation], ..Default::default() };
    let (response, _) = desk.decide(|env, draft, _| create_acls(env, draft, &request));
    let result = &response.results[0];
    let text = result.error_message.as_ref().map(ToString::to_string);
    (name(result.error_code), text.unwrap_or_default())
}

fn any_acl() -> DeleteAclsFilter {
    DeleteAclsFilter {
        resource_type_filter: CLUSTER,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        host_filter: None,
        principal_filter: None,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    }
}

fn delete(desk: &mut Desk, filter: DeleteAclsFilter) -> &'static str {
    let request = DeleteAclsRequest { filters: vec![filter], ..Default::default() };
    let (response, _) = desk.decide(|env, draft, _| delete_acls(env, draft, &request));
    name(response.filter_results[0].error_code)
}

#[test]
fn first_acl_on_cluster_does_not_lock_controllers_out() {
    let mut desk = desk(None);
    let (code, why) = allow(&mut desk, "alice", DESCRIBE);
    assert_eq!(code, "POLICY_VIOLATION");
    assert!(why.contains("First add User:controller to super.users"), "{why}");
    assert_eq!(desk.image.acls.len(), 0);
    assert_eq!(allow(&mut desk, "controller", CLUSTER_ACTION).0, "NONE");
    assert_eq!(allow(&mut desk, "alice", DESCRIBE).0, "NONE");

    // The controllers' right cannot be removed while other ACLs remain.
    let remove = |desk: &mut Desk, principal: Option<&str>| {
        delete(desk, DeleteAclsFilter { principal_filter: principal.map(Into::into), ..any_acl() })
    };
    assert_eq!(remove(&mut desk, Some("User:controller")), "INVALID_REQUEST");
    assert_eq!(desk.image.acls.len(), 2);
    assert_eq!(remove(&mut desk, None), "NONE");
    assert_eq!(desk.image.acls.len(), 0);
}

#[test]
fn credential_of_controllers_is_neither_removed_nor_changed() {
    let mut desk = desk(Some(ScramMechanism::Sha512));
    let mut alter = |deletes: bool, user: &str, mechanism: i8| {
        let mut request = AlterUserScramCredentialsRequest::default();
        if deletes {
            request.deletions = vec![ScramCredentialDeletion {
                name: user.into(),
                mechanism,
                ..Default::default()
            }];
        } else {
            request.upsertions = vec![ScramCredentialUpsertion {
                name: user.into(),
                mechanism,
                iterations: 4096,
                salt: "salt".into(),
                salted_password: "password".into(),
                ..Default::default()
            }];
        }
        let decided =
            desk.decide(|env, draft, by| alter_user_scram_credentials(env, draft, by, &request));
        name(decided.0.results[0].error_code)
    };
    for mechanism in [1, 2] {
        assert_eq!(alter(false, "controller", mechanism), "NONE", "there is none yet");
    }
    assert_eq!(alter(false, "controller", 2), "UNACCEPTABLE_CREDENTIAL");
    assert_eq!(alter(true, "controller", 2), "UNACCEPTABLE_CREDENTIAL");
    assert_eq!(alter(true, "controller", 1), "NONE", "they log in with the other mechanism");
}

/// The controllers log in with certificates, and a listener also offers SCRAM.
#[test]
fn only_controllers_set_a_password_for_their_users() {
    let mut desk = desk(None);
    let mut set = |is_listed: bool, sender: &str, user: &str| {
        let listed = Vec::from_iter(is_listed.then(|| Principal::user("controller")));
        desk.config.authorizer.as_mut().expect("guarded").controllers = listed;
        desk.context.principal = Principal::user(sender);
        let upsertions = vec![ScramCredentialUpsertion {
            name: user.into(),
            mechanism: 1,
            iterations: 4096,
            salt: "salt".into(),
            salted_password: "password".into(),
            ..Default::default()
        }];
        let request = AlterUserScramCredentialsRequest { upsertions, ..Default::default() };
        let decided =
            desk.decide(|env, draft, by| alter_user_scram_credentials(env, draft, by, &request));
        name(decided.0.results[0].error_code)
    };
    assert_eq!(set(true, "admin", "controller"), "UNACCEPTABLE_CREDENTIAL");
    assert_eq!(set(true, "admin", "alice"), "NONE");
    assert_eq!(set(true, "controller", "controller"), "NONE");
    assert_eq!(set(false, "admin", "controller"), "NONE");
}

/// The metadata does not have the address from which the leader calls, even if it advertises an IP address.
#[test]
fn address_of_controller_is_not_denied() {
    for (host, denied) in
        [("10.0.0.2", "10.0.0.2"), ("10.0.0.2", "10.0.0.9"), ("controller-2", "10.0.0.2")]
    {
        let mut desk = with_controller_at(host);
        assert_eq!(allow(&mut desk, "controller", CLUSTER_ACTION).0, "NONE");
        let (code, _) = create(&mut desk, "controller", denied, CLUSTER_ACTION, DENY);
        assert_eq!(code, "POLICY_VIOLATION", "{host} {denied}");
        assert_eq!(create(&mut desk, "other", denied, CLUSTER_ACTION, DENY).0, "NONE");
    }
}

/// A list of hosts in one request once made the active controller lose its leadership. The client's retries did the
/// same to its successors.
#[test]
#[expect(clippy::disallowed_types, reason = "this test measures time")]
fn thousands_of_cluster_acls_are_checked_at_once() {
    let mut desk = desk(None);
    assert_eq!(allow(&mut desk, "controller", CLUSTER_ACTION).0, "NONE");
    let creation = |number: u32| AclCreation {
        resource_type: CLUSTER,
        resource_name: "kafka-cluster".into(),
        resource_pattern_type: 3,
        principal: "User:*".into(),
        host: std::net::Ipv4Addr::from(0x0a00_0000 + number).to_string().into(),
        operation: DESCRIBE,
        permission_type: ALLOW,
        ..Default::default()
    };
    let request =
        CreateAclsRequest { creations: (0..9_000).map(creation).collect(), ..Default::default() };
    let started = std::time::Instant::now();
    let (response, _) = desk.decide(|env, draft, _| create_acls(env, draft, &request));
    assert!(response.results.iter().all(|it| it.error_code == 0));
    // With one check for each entry, this takes a hundred times as long: 16 s on a fast machine.
    assert!(started.elapsed().as_secs() < 6, "{:?}", started.elapsed());
}

/// Behind NAT, or on a machine with two networks, calls come from another address than the advertised one.
#[test]
fn address_from_which_controllers_call_is_not_denied() {
    let mut desk = with_controller_at("10.0.0.2");
    let seen =
        (OwnLogin { user: Principal::user("controller"), scram: None }, [192, 168, 0, 2].into());
    desk.users.insert(NodeId(2), seen);
    assert_eq!(allow(&mut desk, "controller", CLUSTER_ACTION).0, "NONE");
    for denied in ["192.168.0.2", "192.168.0.1"] {
        assert_eq!(create(&mut desk, "*", denied, CLUSTER_ACTION, DENY).0, "POLICY_VIOLATION");
    }
}

#[test]
fn network_around_an_allowed_address_is_not_denied() {
    let mut desk = with_host_name_and_no_rights();
    assert_eq!(create(&mut desk, "controller", "10.0.0.2", CLUSTER_ACTION, ALLOW).0, "NONE");
    assert_eq!(create(&mut desk, "*", "10.0.0.0/8", CLUSTER_ACTION, DENY).0, "POLICY_VIOLATION");
    assert_eq!(create(&mut desk, "*", "11.0.0.0/8", CLUSTER_ACTION, DENY).0, "NONE");
}

#[test]
fn address_after_many_others_is_not_denied() {
    let mut desk = with_host_name_and_no_rights();
    for number in 0..150 {
        let host = format!("{number}.0.0.{}", number.min(1));
        assert_eq!(create(&mut desk, "controller", &host, CLUSTER_ACTION, ALLOW).0, "NONE");
    }
    for network in (1..150).map(|it| format!("{it}.0.0.0/8")) {
        assert_eq!(create(&mut desk, "*", &network, CLUSTER_ACTION, DENY).0, "POLICY_VIOLATION");
    }
    assert_eq!(create(&mut desk, "*", "7.0.0.0/8", DESCRIBE, DENY).0, "NONE");

    // This removal is harmless. But the check of so many hosts would keep the leader busy.
    for host in ["*", "0.0.0.0/0"] {
        assert_eq!(create(&mut desk, "controller", host, CLUSTER_ACTION, ALLOW).0, "NONE");
    }
    let all = DeleteAclsFilter { host_filter: Some("0.0.0.0/0".into()), ..any_acl() };
    assert_eq!(delete(&mut desk, all), "INVALID_REQUEST");
}

/// The leader does not know from which address it calls. The judge tries every address of a small network.
#[test]
fn change_is_refused_exactly_if_an_address_loses_its_right() {
    // The first address, the number of addresses, and the permission.
    type Acl = (u64, u64, i8);
    let may_act = |acls: &BTreeSet<Acl>, address: u64| {
        let has =
            |wanted| acls.iter().any(|it| it.2 == wanted && (it.0..it.0 + it.1).contains(&address));
        has(ALLOW) && !has(DENY)
    };
    let mut refusals = 0;
    for seed in 0..200 {
        let (mut prng, mut desk) = (Prng::new(seed), with_host_name_and_no_rights());
        let mut acls = BTreeSet::new();
        for _ in 0..40 {
            let bits = prng.below(4);
            let permission = if prng.chance(1, 4) { DENY } else { ALLOW };
            let acl = (prng.below(8) >> bits << bits, 1 << bits, permission);
            let host = match bits {
                0 => format!("10.0.0.{}", acl.0),
                _ => format!("10.0.0.{}/{}", acl.0, 32 - bits),
            };
            let after = &acls ^ &BTreeSet::from([acl]);
            let code = if acls.contains(&acl) {
                let host_filter = Some(host.as_str().into());
                let filter =
                    DeleteAclsFilter { host_filter, permission_type: permission, ..any_acl() };
                delete(&mut desk, filter)
            } else {
                create(&mut desk, "controller", &host, CLUSTER_ACTION, permission).0
            };
            let loses = (0..8).any(|it| may_act(&acls, it) && !may_act(&after, it));
            assert_eq!(code != "NONE", loses, "seed {seed}: {acl:?} next to {acls:?}");
            refusals += u32::from(loses);
            if !loses {
                acls = after;
            }
        }
    }
    assert!(refusals > 100, "{refusals}");
}

/// Each controller has a user of its own, and voter 2 has been down since before this leader's start.
#[test]
fn listed_user_is_protected_while_a_voter_is_unseen() {
    use quorate_protocol::records::UserScramCredentialRecord;
    let scram = Some(ScramMechanism::Sha256);
    let mut desk = desk(scram);
    let listed = ["controller", "second"].map(Principal::user);
    desk.config.authorizer.as_mut().expect("guarded").controllers = listed.into();
    for user in ["controller", "second"] {
        assert_eq!(allow(&mut desk, user, CLUSTER_ACTION).0, "NONE");
    }
    desk.apply(UserScramCredentialRecord {
        name: "second".into(),
        mechanism: 1,
        ..Default::default()
    });
    let revoke = |desk: &mut Desk| {
        let deletion =
            ScramCredentialDeletion { name: "second".into(), mechanism: 1, ..Default::default() };
        let request =
            AlterUserScramCredentialsRequest { deletions: vec![deletion], ..Default::default() };
        let (response, _) =
            desk.decide(|env, draft, by| alter_user_scram_credentials(env, draft, by, &request));
        let filter = DeleteAclsFilter { principal_filter: Some("User:second".into()), ..any_acl() };
        [name(response.results[0].error_code), delete(desk, filter)]
    };
    desk.voters = vec![desk.config.node_id, NodeId(2)];
    assert_eq!(revoke(&mut desk), ["UNACCEPTABLE_CREDENTIAL", "INVALID_REQUEST"]);
    let login = OwnLogin { user: Principal::user("controller"), scram };
    desk.users.insert(NodeId(2), (login, [10, 0, 0, 2].into()));
    assert_eq!(
        revoke(&mut desk),
        ["UNACCEPTABLE_CREDENTIAL", "NONE"],
        "only an ACL can be put back"
    );
    desk.context.principal = Principal::user("controller");
    assert_eq!(revoke(&mut desk)[0], "NONE");
}

fn with_host_name_and_no_rights() -> Desk {
    let mut desk = with_controller_at("controller-2");
    desk.config.authorizer.as_mut().expect("guarded").allow_everyone_if_no_acl_found = false;
    desk
}

fn with_controller_at(host: &str) -> Desk {
    let mut desk = desk(None);
    let end_points = vec![ControllerEndpoint { host: host.into(), ..Default::default() }];
    desk.apply(RegisterControllerRecord { controller_id: 2, end_points, ..Default::default() });
    desk
}

#[test]
fn copy_from_zookeeper_gets_the_checks_of_a_request() {
    use quorate_protocol::records::{AccessControlEntryRecord, UserScramCredentialRecord};
    let mut desk = desk(Some(ScramMechanism::Sha256));
    let password = |user: &str, mechanism, key: &'static [u8]| {
        let (name, stored_key) = (user.into(), key.into());
        UserScramCredentialRecord { name, mechanism, stored_key, ..Default::default() }.into()
    };
    // Whether the record is copied.
    let copy = |desk: &Desk, record: quorate_protocol::MetadataRecord| {
        let mut after = desk.image.clone();
        after.apply(&record).expect("it applies");
        let (raft, images, mut records) = (Default::default(), (&desk.image, &after), vec![record]);
        let is_own = |_, it: &quorate_metadata::ScramCredential| it.stored_key[..] == b"own"[..];
        quorate_controller::protect_from_copy(&desk.config, &raft, images, &mut records, is_own)
            .map(|()| records.len() == 1)
    };
    let acl = AccessControlEntryRecord {
        resource_type: CLUSTER,
        resource_name: "kafka-cluster".into(),
        pattern_type: 3,
        principal: "User:monitoring".into(),
        host: "*".into(),
        operation: DESCRIBE,
        permission_type: ALLOW,
        ..Default::default()
    };
    assert!(copy(&desk, acl.into()).unwrap_err().contains("add User:controller to super.users"));
    for user in ["controller", "second", "alice"] {
        desk.image.apply(&password(user, 1, b"formatted")).expect("it applies");
    }
    let listed = ["controller", "second"].map(Principal::user);
    desk.config.authorizer.as_mut().expect("it is guarded").controllers = listed.into();
    let why = copy(&desk, password("controller", 1, b"other")).unwrap_err();
    assert!(why.contains("another SCRAM-SHA-256 password"), "{why}");
    assert_eq!(copy(&desk, password("controller", 1, b"own")), Ok(false));
    assert_eq!(copy(&desk, password("second", 1, b"other")), Ok(false));
    assert_eq!(copy(&desk, password("alice", 1, b"other")), Ok(true));
    // The controllers may log in at the brokers with it.
    assert_eq!(copy(&desk, password("controller", 2, b"other")), Ok(true));
    desk.config.own_login = Some(OwnLogin { user: Principal::user("controller"), scram: None });
    assert_eq!(copy(&desk, password("controller", 1, b"other")), Ok(true));
}

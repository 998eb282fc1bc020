//! The leader logs in at the address of a new voter. With `quorate.controller.principals`, only controllers choose that address.

use quorate_base::Uuid;
use quorate_controller::{AuthorizerConfig, Principal};
use quorate_protocol::AnyResponse;
use quorate_protocol::messages::{
    AddRaftVoterRequest, ControllerRegistrationRequest, add_raft_voter_request,
    controller_registration_request,
};
use quorate_testkit::driver::{Driver, config, fetch};
use std::time::Duration;

const BROKER: i32 = 11;
const NEW: i32 = 4;

/// All users may do everything else.
fn leader(controllers: &[&str]) -> Driver {
    let mut config = config();
    config.controller.authorizer = Some(AuthorizerConfig {
        super_users: ["broker", "controller"].map(Principal::user).to_vec(),
        controllers: controllers.iter().copied().map(Principal::user).collect(),
        ..Default::default()
    });
    Driver::start(config)
}

/// Why the address is refused. `None` if raft gets the request. It refuses too, because this quorum is static.
fn refusal(driver: &mut Driver, user: &str, hosts: &[&str], is_forwarded: bool) -> Option<String> {
    let listener = |host: &&str| add_raft_voter_request::Listener {
        name: "CONTROLLER".into(),
        host: (*host).into(),
        port: 9093,
        ..Default::default()
    };
    let request = AddRaftVoterRequest {
        voter_id: NEW,
        voter_directory_id: Uuid::from_u128(0xD4),
        listeners: hosts.iter().map(listener).collect(),
        cluster_id: None,
        ..Default::default()
    };
    driver.principal = Principal::user(user);
    let token =
        if is_forwarded { driver.forward(BROKER, 1, request) } else { driver.send(1, request) };
    let Some(AnyResponse::AddRaftVoter(response)) = driver.responses.remove(&token) else {
        panic!("no response")
    };
    response.error_message.map(|it| it.to_string()).filter(|it| !it.contains("kraft.version"))
}

fn fetch_as(driver: &mut Driver, user: &str) {
    driver.principal = Principal::user(user);
    driver.send(17, fetch(NEW, 0, 1, 0, 0));
}

#[test]
fn leader_calls_a_new_voter_only_where_that_controller_has_registered() {
    let driver = &mut leader(&["controller"]);
    let is_refused = |driver: &mut Driver, hosts: &[&str], why: &str| {
        // A broker can name any user in an Envelope, and can give itself any permission that way.
        for (user, is_forwarded) in [("controller", true), ("broker", false)] {
            let found = refusal(driver, user, hosts, is_forwarded);
            assert!(found.as_ref().is_some_and(|it| it.contains(why)), "{hosts:?}: {found:?}");
        }
    };
    fetch_as(driver, "broker");
    is_refused(driver, &["c4"], "no controller 4 fetches");
    assert_eq!(refusal(driver, "controller", &["c4"], false), None, "it joins by itself");

    let listeners = vec![controller_registration_request::Listener {
        name: "CONTROLLER".into(),
        host: "c4".into(),
        port: 9093,
        ..Default::default()
    }];
    let registration =
        ControllerRegistrationRequest { controller_id: NEW, listeners, ..Default::default() };
    assert_eq!(driver.ask(0, registration).error_codes(), [0]);
    is_refused(driver, &["c4"], "no controller 4 fetches");
    fetch_as(driver, "controller");
    assert_eq!(refusal(driver, "controller", &["C4"], true), None);
    for hosts in [&["thief"][..], &["c4", "thief"]] {
        is_refused(driver, hosts, "has registered the addresses [c4:9093]");
    }

    // It stays registered, but anybody may have its address now.
    driver.pass(Duration::from_secs(5));
    is_refused(driver, &["c4"], "no controller 4 fetches");
}

/// A broker could register as a controller then, so the rule would protect nothing.
#[test]
fn any_address_is_called_if_no_principals_are_named() {
    assert_eq!(refusal(&mut leader(&[]), "broker", &["c4"], true), None);
}

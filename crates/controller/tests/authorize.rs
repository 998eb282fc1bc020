//! Authorization: Quorate's decisions compared with those of Kafka's StandardAuthorizer (4.4.0) on random ACLs, a table
//! of the rules, and the permissions that each API needs.
//!
//! The fixture: `S allow-everyone` starts a set (`User:root` is a super user), `A type name pattern principal host
//! operation permission` is one ACL in it, `Q type name principal address operation allowed` is one query with Kafka's
//! decision.

use crate::desk::Desk;
use quorate_base::{Now, Prng, Time, Uuid};
use quorate_controller::decide::controllers::describe_cluster;
use quorate_controller::{
    AuthorizerConfig, Controller, ControllerConfig, Event, Operation, Permissions, Principal,
    RaftView, RequestContext, Resource, authorize,
};
use quorate_metadata::{Image, StandardAcl, Str};
use quorate_protocol::messages::DescribeClusterRequest;
use quorate_protocol::{AnyRequest, AnyResponse, ApiKey, ControllerRequest, ErrorCode};
use quorate_testkit::requests::{OF_THE_EDGE, of_resources, of_the_cluster};
use std::net::IpAddr;

fn operation(number: i8) -> Option<Operation> {
    Operation::ALL.into_iter().find(|it| *it as i8 == number)
}

fn resource(kind: i8, name: &str) -> Resource<'_> {
    match kind {
        2 => Resource::Topic(name),
        3 => Resource::Group(name),
        4 => Resource::Cluster,
        6 => Resource::DelegationToken(name),
        7 => Resource::User(name),
        other => panic!("no resource type {other}"),
    }
}

fn principal(text: &str) -> Principal {
    let (kind, name) = text.split_once(':').expect("kind and name");
    Principal { kind: Str::from(kind), name: Str::from(name), token_authenticated: false }
}

struct Guard {
    desk: Desk,
    count: u128,
}

impl Guard {
    fn new(allow_everyone_if_no_acl_found: bool) -> Guard {
        let mut desk = Desk::at(33);
        desk.config.authorizer = Some(AuthorizerConfig {
            super_users: vec![Principal::user("root")],
            allow_everyone_if_no_acl_found,
            ..Default::default()
        });
        Guard { desk, count: 0 }
    }

    /// Adds an ACL from a line of the fixture, without its first letter.
    fn add(&mut self, line: &str) {
        let fields: Vec<&str> = line.split(' ').collect();
        let [kind, name, pattern, principal, host, operation, permission] = fields[..] else {
            panic!("{line}")
        };
        self.count += 1;
        let number = |text: &str| text.parse::<i8>().expect("a number");
        let acl = StandardAcl {
            id: Uuid::from_u128(self.count),
            resource_type: number(kind),
            resource_name: Str::from(name),
            pattern_type: number(pattern),
            principal: Str::from(principal),
            host: Str::from(host),
            operation: number(operation),
            permission_type: number(permission),
        };
        self.desk.apply(acl.to_record());
    }

    fn allows(&mut self, line: &str) -> bool {
        let fields: Vec<&str> = line.split(' ').collect();
        let [kind, name, who, address, number] = fields[..] else { panic!("{line}") };
        self.desk.context.principal = principal(who);
        self.desk.context.client_address = address.parse::<IpAddr>().expect("an address");
        let kind = kind.parse().expect("a number");
        let operation = operation(number.parse().expect("a number")).expect("an operation");
        let (allowed, _) = self.desk.decide(|env, draft, context| {
            let ask = || env.authorize(draft.image(), context, operation, resource(kind, name));
            // From the second name of a request on, another algorithm decides.
            let answers: Vec<bool> = (0..3).map(|_| ask()).collect();
            assert!(answers.iter().all(|it| *it == answers[0]), "{line}: {answers:?}");
            answers[0]
        });
        allowed
    }
}

#[test]
fn decisions_equal_kafkas_standard_authorizer() {
    let mut guard = Guard::new(false);
    let (mut requested, mut wrong) = (0, Vec::new());
    let mut set = Vec::new();
    for line in include_str!("fixtures/authorizer.txt").lines() {
        let (letter, rest) = line.split_at(2);
        match letter {
            "S " => {
                guard = Guard::new(rest == "1");
                set.clear();
            }
            "A " => {
                guard.add(rest);
                set.push(rest);
            }
            "Q " => {
                let (question, expected) = rest.rsplit_once(' ').expect("an answer");
                requested += 1;
                if guard.allows(question) != (expected == "1") {
                    wrong.push(format!("{question}: Kafka says {expected}; ACLs {set:?}"));
                }
            }
            other => panic!("{other}"),
        }
    }
    assert!(requested > 2000, "{requested}");
    assert!(
        wrong.is_empty(),
        "{} of {requested}:\n{}",
        wrong.len(),
        wrong[..wrong.len().min(20)].join("\n")
    );
}

#[test]
fn each_authorization_rule_applies() {
    // Operations: 2 all, 3 read, 4 write, 6 delete, 7 alter, 8 describe, 9 cluster action, 10 describe
    // configs, 11 alter configs. Permissions: 2 deny, 3 allow.
    #[rustfmt::skip]
    let rows: &[(&str, &[&str], &str, bool)] = &[
        ("no principal is allowed without an ACL", &[], "2 foo User:alice 10.0.0.1 3", false),
        ("super users are allowed everything", &["2 foo 3 User:root * 2 2"], "2 foo User:root 10.0.0.1 3", true),
        ("an allow for this user", &["2 foo 3 User:alice * 3 3"], "2 foo User:alice 10.0.0.1 3", true),
        ("an allow for another user", &["2 foo 3 User:bob * 3 3"], "2 foo User:alice 10.0.0.1 3", false),
        ("an allow for all users", &["2 foo 3 User:* * 3 3"], "2 foo User:alice 10.0.0.1 3", true),
        ("deny before allow, in any order", &["2 foo 3 User:alice * 3 3", "2 foo 3 User:* * 3 2"], "2 foo User:alice 10.0.0.1 3", false),
        ("the wildcard denies what a literal allows", &["2 foo 3 User:alice * 3 3", "2 * 3 User:alice * 3 2"], "2 foo User:alice 10.0.0.1 3", false),
        ("a prefix", &["2 fo 4 User:alice * 3 3"], "2 foo User:alice 10.0.0.1 3", true),
        ("a prefix that does not match", &["2 oo 4 User:alice * 3 3"], "2 foo User:alice 10.0.0.1 3", false),
        ("all operations", &["2 foo 3 User:alice * 2 3"], "2 foo User:alice 10.0.0.1 7", true),
        ("read implies describe", &["2 foo 3 User:alice * 3 3"], "2 foo User:alice 10.0.0.1 8", true),
        ("write implies describe", &["2 foo 3 User:alice * 4 3"], "2 foo User:alice 10.0.0.1 8", true),
        ("delete implies describe", &["2 foo 3 User:alice * 6 3"], "2 foo User:alice 10.0.0.1 8", true),
        ("alter implies describe", &["2 foo 3 User:alice * 7 3"], "2 foo User:alice 10.0.0.1 8", true),
        ("create does not", &["2 foo 3 User:alice * 5 3"], "2 foo User:alice 10.0.0.1 8", false),
        ("alter configs implies describe configs", &["2 foo 3 User:alice * 11 3"], "2 foo User:alice 10.0.0.1 10", true),
        ("but not describe", &["2 foo 3 User:alice * 11 3"], "2 foo User:alice 10.0.0.1 8", false),
        ("a deny of read does not deny describe", &["2 foo 3 User:alice * 3 2", "2 foo 3 User:alice * 8 3"], "2 foo User:alice 10.0.0.1 8", true),
        ("another type of resource", &["3 foo 3 User:alice * 3 3"], "2 foo User:alice 10.0.0.1 3", false),
        ("the host itself", &["2 foo 3 User:alice 10.0.0.1 3 3"], "2 foo User:alice 10.0.0.1 3", true),
        ("another host", &["2 foo 3 User:alice 10.0.0.2 3 3"], "2 foo User:alice 10.0.0.1 3", false),
        ("a range of hosts", &["2 foo 3 User:alice 10.0.0.0/30 3 3"], "2 foo User:alice 10.0.0.3 3", true),
        ("outside of the range", &["2 foo 3 User:alice 10.0.0.0/30 3 3"], "2 foo User:alice 10.0.0.4 3", false),
        ("a narrow deny inside of a wide allow", &["2 foo 3 User:alice 10.0.0.0/8 3 3", "2 foo 3 User:alice 10.0.1.0/24 3 2"], "2 foo User:alice 10.0.1.5 3", false),
        ("outside that deny", &["2 foo 3 User:alice 10.0.0.0/8 3 3", "2 foo 3 User:alice 10.0.1.0/24 3 2"], "2 foo User:alice 10.0.2.1 3", true),
        ("a narrow allow inside of a wide deny", &["2 foo 3 User:alice 10.0.0.0/8 3 2", "2 foo 3 User:alice 10.0.1.0/24 3 3"], "2 foo User:alice 10.0.1.5 3", false),
        ("a range of IPv6", &["2 foo 3 User:alice 2001:db8::/120 3 3"], "2 foo User:alice 2001:db8::ff 3", true),
        ("outside of it", &["2 foo 3 User:alice 2001:db8::/120 3 3"], "2 foo User:alice 2001:db8::100 3", false),
        ("Java's way of writing an address", &["2 foo 3 User:alice 0:0:0:0:0:0:0:1 3 3"], "2 foo User:alice ::1 3", true),
        ("an IPv4 address inside of an IPv6 one", &["2 foo 3 User:alice 10.0.0.1 3 3"], "2 foo User:alice ::ffff:10.0.0.1 3", true),
        ("a token by its id", &["6 id 3 User:alice * 8 3"], "6 id User:alice 10.0.0.1 8", true),
        ("a user", &["7 User:bob 3 User:alice * 13 3"], "7 User:bob User:alice 10.0.0.1 13", true),
    ];
    for (rule, acls, question, expected) in rows {
        let mut guard = Guard::new(false);
        acls.iter().for_each(|acl| guard.add(acl));
        assert_eq!(guard.allows(question), *expected, "{rule}");
    }
}

#[test]
fn resource_without_acls_follows_configuration() {
    let mut guard = Guard::new(true);
    assert!(guard.allows("2 foo User:alice 10.0.0.1 3"));
    guard.add("2 foo 3 User:bob * 3 3");
    assert!(!guard.allows("2 foo User:alice 10.0.0.1 3"), "now the resource has an ACL");
    assert!(guard.allows("2 bar User:alice 10.0.0.1 3"));
    guard.add("2 * 3 User:bob * 3 3");
    assert!(!guard.allows("2 bar User:alice 10.0.0.1 3"), "so does a wildcard ACL");
}

#[test]
fn without_an_authorizer_everything_is_allowed() {
    let mut guard = Guard::new(false);
    guard.desk.config.authorizer = None;
    guard.add("2 foo 3 User:* * 2 2");
    assert!(guard.allows("2 foo User:alice 10.0.0.1 3"));
}

/// A tool that knows its permissions does not have to try operations that fail.
#[test]
fn describe_cluster_returns_authorized_operations() {
    let mut guard = Guard::new(false);
    guard.add("4 kafka-cluster 3 User:ops * 8 3");
    guard.add("4 kafka-cluster 3 User:admin * 7 3");
    guard.add("4 kafka-cluster 3 User:writer * 12 3");
    let told = |guard: &mut Guard, name: &str| {
        guard.desk.ask_as(name);
        let Desk { image, config, context, .. } = &guard.desk;
        let request = DescribeClusterRequest {
            endpoint_type: 2,
            include_cluster_authorized_operations: true,
            ..Default::default()
        };
        let response = describe_cluster(image, config, &RaftView::default(), context, &request);
        response.cluster_authorized_operations
    };
    let (alter, describe) = (1 << 7, 1 << 8);
    assert_eq!(told(&mut guard, "ops"), describe);
    assert_eq!(told(&mut guard, "admin"), alter | describe, "alter implies describe");
    assert_eq!((told(&mut guard, "writer"), told(&mut guard, "nobody")), (0, 0));
    let all: i32 = [5, 7, 8, 9, 10, 11, 12].iter().map(|bit| 1 << bit).sum();
    assert_eq!(told(&mut guard, "root"), all);
    guard.desk.config.authorizer = None;
    assert_eq!(told(&mut guard, "nobody"), all);
}

#[test]
fn every_cluster_api_has_authorization_error() {
    let config =
        ControllerConfig { authorizer: Some(Default::default()), ..ControllerConfig::default() };
    let mut guarded = Controller::new(config, 1);
    let now = Now { time: Time::ZERO, wall_ms: 0 };
    guarded.step(now, 0, RaftView::default(), Event::CaughtUp, &mut Vec::new());
    let open = Controller::new(ControllerConfig::default(), 1);
    for request in of_the_cluster() {
        let api = request.api_key();
        let context = RequestContext::internal(*api.versions().end());
        let request = ControllerRequest::try_from(request).expect("controllers serve it");
        let response = guarded.deny(&context, &request, |_| true).expect("refused");
        assert_eq!(response.api_key(), api);
        let denied = ErrorCode::ClusterAuthorizationFailed.code();
        assert!(response.error_codes().contains(&denied), "{api}: {response:?}");
        assert!(open.deny(&context, &request, |_| true).is_none(), "{api}");
    }
    for request in of_resources() {
        let context = RequestContext::internal(0);
        let request = ControllerRequest::try_from(request).expect("controllers serve it");
        assert!(guarded.deny(&context, &request, |_| true).is_none(), "checked by its decision");
    }
    let mut known: Vec<ApiKey> = [of_the_cluster(), of_resources()]
        .iter()
        .flatten()
        .map(AnyRequest::api_key)
        .chain(OF_THE_EDGE)
        .collect();
    known.sort_by_key(|api| api.id());
    let served = ApiKey::all().filter(|api| api.is_on_controller_listener());
    assert_eq!(known, served.collect::<Vec<_>>(), "an API without a row in the permission tests");
}

/// Kafka's controller returns a message here, and tools may rely on the field.
#[test]
fn denied_voter_change_has_message_field() {
    let config =
        ControllerConfig { authorizer: Some(Default::default()), ..ControllerConfig::default() };
    let request = ControllerRequest::AddRaftVoter(Default::default());
    let mut guarded = Controller::new(config, 1);
    let now = Now { time: Time::ZERO, wall_ms: 0 };
    guarded.step(now, 0, RaftView::default(), Event::CaughtUp, &mut Vec::new());
    match guarded.deny(&RequestContext::internal(0), &request, |_| true) {
        Some(AnyResponse::AddRaftVoter(response)) => assert!(response.error_message.is_some()),
        other => panic!("{other:?}"),
    }
}

/// Random ACLs with few different letters, so that most apply to most names.
fn random_acls(prng: &mut Prng, count: u128) -> Image {
    let mut image = Image::empty();
    for id in 0..count {
        let mut one_of = |all: &[&str]| Str::from(all[prng.below(all.len() as u64) as usize]);
        let principal = one_of(&["User:a", "User:a", "User:b", "User:*"]);
        let host = one_of(&["*", "10.0.0.1", "10.0.0.2", "10.0.0.0/30"]);
        let mut number = |all: &[i8]| all[prng.below(all.len() as u64) as usize];
        let acl = StandardAcl {
            id: Uuid::from_u128(id),
            resource_type: number(&[2, 2, 3]),
            pattern_type: number(&[3, 4]),
            operation: number(&[2, 3, 7, 8, 10, 11]),
            permission_type: number(&[2, 3, 3, 3]),
            resource_name: Str::from(word(prng)),
            principal,
            host,
        };
        image.apply(&acl.to_record()).expect("a valid ACL");
    }
    image
}

fn word(prng: &mut Prng) -> String {
    match prng.below(12) {
        0 => "*".to_owned(),
        _ => (0..prng.below(5)).map(|_| ['a', 'b', 'ä'][prng.below(3) as usize]).collect(),
    }
}

#[test]
fn many_names_of_one_request_have_the_same_decisions() {
    let mut prng = Prng::new(11);
    let mut counts = [0; 2];
    for round in 0..1_000 {
        let count = prng.below(30).into();
        let acls = random_acls(&mut prng, count).acls;
        let config = AuthorizerConfig {
            allow_everyone_if_no_acl_found: round % 2 == 0,
            ..Default::default()
        };
        let permissions = Permissions::default();
        for _ in 0..60 {
            let name = word(&mut prng);
            let who = Principal::user(["a", "b", "c"][prng.below(3) as usize]);
            let address: IpAddr = [10, 0, 0, prng.below(6) as u8].into();
            let operation = [Operation::Read, Operation::Describe, Operation::DescribeConfigs]
                [prng.below(3) as usize];
            let resource = match prng.below(3) {
                0 => Resource::Group(&name),
                _ => Resource::Topic(&name),
            };
            let expected = authorize(&config, &acls, &who, address, operation, &resource);
            let found = permissions.allow(&config, &acls, (&who, address), operation, &resource);
            assert_eq!(found, expected, "{who} {address} {operation:?} {resource:?}: {acls:?}");
            counts[usize::from(found)] += 1;
        }
    }
    assert!(counts.iter().all(|it| *it > 10_000), "{counts:?}");
}

/// Each name cost as much as all ACLs that apply to it, so a user without permissions blocked the leader for seconds.
#[test]
fn authorization_cost_of_a_request_is_limited() {
    let names: Vec<String> = (0..10_000).map(|it| format!("{}{it}", "x".repeat(200))).collect();
    let hosts: Vec<String> =
        (0..2_000).map(|it| format!("2 * 3 User:a 10.1.{}.{} 3 3", it / 250, it % 250)).collect();
    let nested: Vec<String> =
        (1..200).map(|it| format!("2 {} 4 User:b * 3 3", "x".repeat(it))).collect();
    // No pattern is a prefix of a name, but each needs a look-up.
    let near: Vec<String> =
        (1..200).map(|it| format!("2 {}a 4 User:b * 3 3", "x".repeat(it))).collect();
    for (acls, everyone) in [(&hosts, false), (&nested, false), (&near, false), (&near, true)] {
        let mut guard = Guard::new(everyone);
        acls.iter().for_each(|it| guard.add(it));
        guard.desk.ask_as("a");
        let (work, _) = guard.desk.decide(|env, draft, context| {
            for name in &names {
                let topic = Resource::Topic(name);
                assert_eq!(
                    env.authorize(draft.image(), context, Operation::Create, topic),
                    everyone
                );
            }
            env.permissions.work()
        });
        assert!(work <= names.len() + 5 * acls.len(), "{work} for {}", acls[0]);
    }
}

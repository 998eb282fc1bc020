//! Which budgets and lanes clients get, and when addresses are resolved.

use super::*;
use quorate_protocol::messages::FetchSnapshotRequest;
use quorate_protocol::records::AccessControlEntryRecord;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

const VOTER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));
const ELSEWHERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 9));

fn from(client_address: IpAddr, user: &str) -> RequestContext {
    RequestContext {
        client_address,
        principal: Principal::user(user),
        ..RequestContext::internal(0)
    }
}

fn fetch(replica_id: NodeId) -> ControllerRequest {
    FetchSnapshotRequest { replica_id: replica_id.0, ..Default::default() }.into()
}

#[test]
fn only_the_address_shows_who_is_a_voter_where_nobody_authenticates() {
    let members = Members::fixed([(NodeId(2), [VOTER].into()), (NodeId(3), [].into())].into());
    let trust = |id, address| members.reader(&fetch(id), &from(address, "ANONYMOUS")).level;
    assert_eq!(trust(NodeId(2), VOTER), Level::Quorum);
    assert_eq!(trust(NodeId(2), ELSEWHERE), Level::Stranger);
    assert_eq!(trust(NodeId(3), VOTER), Level::Broker, "the address of another voter");
    assert_eq!(trust(NodeId(-1), VOTER), Level::Broker, "a client on a voter's machine");
    let while_comparing = |address| {
        let context =
            RequestContext { client_id: Some("quorate-2".into()), ..from(address, "ANONYMOUS") };
        members.reader(&fetch(NodeId(-1)), &context).level
    };
    assert_eq!([VOTER, ELSEWHERE].map(while_comparing), [Level::Quorum, Level::Stranger]);
}

#[test]
fn slow_user_leaves_memory_to_brokers_and_other_users() {
    let rules =
        AuthorizerConfig { super_users: vec![Principal::user("node")], ..Default::default() };
    let members = Members::fixed([(NodeId(2), [VOTER].into())].into()).secured(rules);
    let account =
        |last, user: &str| members.reader(&fetch(NodeId(11)), &from([10, 0, 0, last].into(), user));
    let mut ledger = crate::net::memory::Ledger::new(800);
    let mut fill = |account| {
        let free = ledger.free(account);
        ledger.add(account, free);
        free
    };
    let taken = [(2, "eve"), (3, "eve"), (4, "bob"), (5, "joe"), (6, "node")];
    assert_eq!(taken.map(|(last, user)| fill(account(last, user))), [300, 0, 300, 0, 100]);
}

#[test]
fn large_requests_of_a_user_count_together() {
    let rules =
        AuthorizerConfig { super_users: vec![Principal::user("node")], ..Default::default() };
    let members = Members::fixed([(NodeId(2), [VOTER].into())].into()).secured(rules);
    let accounts =
        |user| [VOTER, ELSEWHERE].map(|at| members.account(at, Some(&Principal::user(user))));
    let ([eve, eve_elsewhere], [node, other_node]) = (accounts("eve"), accounts("node"));
    assert_eq!((eve, eve.level), (eve_elsewhere, Level::Known));
    assert!(node != other_node && other_node.level == Level::Quorum);
}

/// A broker that cannot read the response to its report changes no ISR.
#[test]
fn response_to_a_report_uses_the_memory_of_brokers() {
    let rules =
        AuthorizerConfig { super_users: vec![Principal::user("node")], ..Default::default() };
    let members = Members::fixed(Addresses::new()).secured(rules);
    let report = quorate_protocol::messages::AlterPartitionRequest::default().into();
    let level = |user| members.reader(&report, &from(ELSEWHERE, user)).level;
    assert_eq!(["node", "eve"].map(level), [Level::Broker, Level::Known]);
}

#[test]
fn broker_is_resolved_again_after_a_minute() {
    let mut image = quorate_metadata::Image::empty();
    image
        .apply(&quorate_protocol::records::RegisterBrokerRecord::default().into())
        .expect("applies");
    let published = watch::channel(PublishedImage { image, offset: 0, has_caught_up: true }).1;
    let [first, soon, later] = [0, 1, 6].map(|round| broker_hosts(&published, round));
    assert!(first == soon && first != later);
}

#[test]
fn user_gets_no_lane_of_the_clusters_nodes() {
    let open = Members::fixed([(NodeId(2), [VOTER].into())].into());
    let rules =
        AuthorizerConfig { super_users: vec![Principal::user("node")], ..Default::default() };
    let secured = open.clone().secured(rules);
    let listing = |user| {
        let mut members = secured.clone();
        members.authorizer.as_mut().unwrap().controllers = vec![Principal::user(user)];
        members
    };
    for (members, user, address, client_id, expected) in [
        (&listing("node"), "node", VOTER, "quorate-2", Lane::Voters),
        (&listing("controller"), "node", VOTER, "quorate-2", Lane::Raft),
        (&secured, "alice", VOTER, "quorate-2", Lane::Clients),
        (&secured, "node", ELSEWHERE, "raft-client-2", Lane::Voters),
        (&secured, "node", VOTER, "raft-client-11", Lane::Raft),
        (&open, "ANONYMOUS", VOTER, "quorate-2", Lane::Voters),
        (&open, "ANONYMOUS", ELSEWHERE, "quorate-2", Lane::Raft),
    ] {
        let context = RequestContext { client_id: Some(client_id.into()), ..from(address, user) };
        assert_eq!(members.lane(&fetch(NodeId(2)), &context, 100), expected, "{user} at {address}");
    }
}

#[test]
fn forwarded_request_waits_with_the_clients() {
    let members = Members::fixed([(NodeId(2), [VOTER].into())].into());
    let mut context = from(VOTER, "controller");
    context.client_id = Some("quorate-2".into());
    let describe = quorate_client::quorum_request().into();
    assert_eq!(members.lane(&describe, &context, 100), Lane::Voters);
    context.envelope_sender = Some(quorate_controller::EnvelopeSender {
        principal: Principal::user("broker"),
        address: ELSEWHERE,
        node_id: None,
        is_believed: true,
    });
    assert_eq!(members.lane(&describe, &context, 100), Lane::Clients);
}

#[test]
fn token_in_a_controllers_name_gets_nothing_of_the_voters() {
    let controllers = vec![Principal::user("controller")];
    let rules = AuthorizerConfig { controllers, ..Default::default() };
    let open = Members::fixed([(NodeId(2), [VOTER].into())].into());
    let members = Members { authorizer: Some(rules), ..open };
    let share = |token_authenticated| {
        let mut context = from(VOTER, "controller");
        context.principal.token_authenticated = token_authenticated;
        context.client_id = Some("quorate-2".into());
        let fetch = fetch(NodeId(-1));
        (members.reader(&fetch, &context).level, members.lane(&fetch, &context, 100))
    };
    assert_eq!(share(false), (Level::Quorum, Lane::Voters));
    assert_eq!(share(true), (Level::Broker, Lane::Raft));
}

#[tokio::test]
async fn voter_that_was_never_called_is_reached_without_dns() {
    static IS_DOWN: AtomicBool = AtomicBool::new(false);
    let names = Resolver::with(1, |_| match IS_DOWN.load(Relaxed) {
        true => Err(std::io::Error::other("Temporary failure in name resolution")),
        false => Ok(vec![VOTER]),
    });
    // The core thread has published no voters before the first round.
    let (publish, source) = watch::channel(());
    let mut found = look_up_always(names.clone(), source, |_, round| {
        (round > 0).then(|| (NodeId(2), (round, ["two".to_owned()].into()))).into_iter().collect()
    });
    publish.send_replace(());
    let resolved = found.wait_for(|it| it.count_at(VOTER) > 0);
    assert!(tokio::time::timeout(LOOK_UP_INTERVAL / 2, resolved).await.is_ok());
    IS_DOWN.store(true, Relaxed);
    assert_eq!(names.addresses("two", 1).await.unwrap()[0].ip(), VOTER);
}

/// Otherwise one host could log in, or use memory, as any number of clients.
#[test]
fn addresses_of_one_ipv6_network_are_one_client() {
    let address = |text: &str| text.parse::<IpAddr>().expect("an address");
    let [voter, voter_2] = ["2001:db8::1", "2001:db8::2"].map(address);
    let voters = [(NodeId(1), [voter].into()), (NodeId(2), [voter_2].into())].into();
    let members = Members::fixed(voters);
    let holder = |text| members.holder(address(text), None).address;
    assert_eq!(holder("2001:db8::7"), holder("2001:db8::ffff:1:2:3"));
    assert_ne!(holder("2001:db8::7"), holder("2001:db8:0:1::7"));
    assert_ne!(holder("2001:db8::1"), holder("2001:db8::2"), "voters may share a network");
    assert_ne!(holder("10.0.0.1"), holder("10.0.0.2"));
}

#[test]
fn users_with_the_right_cluster_action_belong_to_the_quorum() {
    let mut image = quorate_metadata::Image::empty();
    let record = AccessControlEntryRecord {
        resource_type: 4,
        resource_name: "kafka-cluster".into(),
        pattern_type: 3,
        principal: "User:controller".into(),
        host: "*".into(),
        operation: Operation::ClusterAction as i8,
        permission_type: 3,
        ..Default::default()
    };
    image.apply(&record.into()).expect("applies");
    let published = watch::channel(PublishedImage { image, offset: 0, has_caught_up: false }).1;
    let everybody = AuthorizerConfig { allow_everyone_if_no_acl_found: true, ..Default::default() };
    let members = Members {
        authorizer: Some(everybody.clone()),
        rights: Some((everybody, published)),
        ..Members::fixed([(NodeId(2), [VOTER].into())].into())
    };
    let user = |name| members.holder(ELSEWHERE, Some(&Principal::user(name))).trust;
    assert_eq!([user("controller"), user("alice")], [Trust::Quorum, Trust::Known]);
    let fetches = |name| members.reader(&fetch(NodeId(2)), &from(ELSEWHERE, name)).level;
    assert_eq!([fetches("controller"), fetches("alice")], [Level::Quorum, Level::Known]);
    for (name, charged) in [("controller", "admin"), ("alice", "alice")] {
        let (principal, address) = (Principal::user(name), ELSEWHERE);
        let sender = quorate_controller::EnvelopeSender {
            principal,
            address,
            node_id: None,
            is_believed: false,
        };
        let mut context = RequestContext { envelope_sender: Some(sender), ..from(VOTER, "admin") };
        members.check_sender(&mut context);
        assert_eq!(*context.charged_to().0, Principal::user(charged));
    }
    assert_eq!(members.holder(ELSEWHERE, None).trust, Trust::Stranger);
}

#[tokio::test]
async fn addresses_stay_while_no_name_server_responds() {
    let (found, seen) = watch::channel(AddressBook::default());
    let (mut done, is_silent) = (BTreeMap::new(), Arc::new(AtomicBool::new(false)));
    let silent = is_silent.clone();
    let names = Resolver::with(2, move |_| match silent.load(Relaxed) {
        false => Ok(vec![VOTER]),
        true => Err(std::io::Error::other("no such name")),
    });
    let hosts = |round| [(NodeId(2), (round, ["two".to_owned()].into()))].into();
    for round in 0..3 {
        look_up(&names, hosts(round), &mut done, &found).await;
        assert_eq!(*seen.borrow().by_node(), [(NodeId(2), [VOTER].into())].into(), "round {round}");
        is_silent.store(true, Relaxed);
    }
    look_up(&names, BTreeMap::new(), &mut done, &found).await;
    assert!(seen.borrow().by_node().is_empty());
}

#[tokio::test]
async fn unknown_name_of_one_listener_hides_no_other() {
    let names = Resolver::with(3, |name| match name {
        "b" => Ok(vec![VOTER]),
        _ => Err(std::io::Error::other("Name or service not known")),
    });
    let ((found, seen), mut done) = (watch::channel(AddressBook::default()), BTreeMap::new());
    let hosts = [(NodeId(2), (0, ["a", "b"].map(str::to_owned).into()))];
    look_up(&names, hosts.into(), &mut done, &found).await;
    assert_eq!(seen.borrow().by_node()[&NodeId(2)], [VOTER].into());
    assert!(done.is_empty(), "the next round tries again");
}

#[tokio::test]
async fn zone_that_hangs_hides_no_broker() {
    let names = Resolver::for_brokers(|name| {
        if name.ends_with(".external") {
            std::sync::OnceLock::<()>::new().wait();
        }
        Ok(vec![VOTER])
    });
    let hosts = |id| [format!("b{id}.external"), format!("b{id}.internal")].into();
    let brokers = (0..100).map(|id| (NodeId(id), (0, hosts(id)))).collect();
    let (found, seen) = watch::channel(AddressBook::default());
    look_up(&names, brokers, &mut BTreeMap::new(), &found).await;
    assert_eq!(seen.borrow().count_at(VOTER), 100);
}

#[test]
fn forwarded_response_uses_the_memory_of_its_broker() {
    let rules =
        AuthorizerConfig { super_users: vec![Principal::user("node")], ..Default::default() };
    let members = Members::fixed(Addresses::new()).secured(rules);
    let request = quorate_protocol::messages::CreateTopicsRequest::default().into();
    let through = |sender| {
        let (principal, address) = (Principal::user(sender), VOTER);
        let sender = quorate_controller::EnvelopeSender {
            is_believed: false,
            principal,
            address,
            node_id: None,
        };
        let mut context =
            RequestContext { envelope_sender: Some(sender), ..from(ELSEWHERE, "eve") };
        members.check_sender(&mut context);
        members.reader(&request, &context)
    };
    assert_eq!(through("node"), Account { level: Level::Broker, payer: Payer::Address(VOTER) });
    assert_eq!(through("eve"), members.reader(&request, &from(ELSEWHERE, "eve")));
}

//! A leader that has just started does not know yet which brokers have partitions.

use super::{Pair, quotas, two_voters};
use quorate_base::{Incident, NodeId, Offset, ReplicaKey, Uuid};
use quorate_controller::{AuthorizerConfig, Principal, RequestContext};
use quorate_node::{Action, Event, LogLevel, Recovered};
use quorate_protocol::messages::{FetchRequest, VoteRequest};
use quorate_protocol::{AnyResponse, ControllerRequest};
use quorate_raft::{Endpoint, Voter, VoterSet};
use quorate_testkit::driver::{config, create_topic, fetch, heartbeat, registration};
use std::time::Duration;

impl Pair {
    fn add_broker_with_a_partition(&mut self, id: i32) {
        let token = self.ask(4, registration(id, 1).into());
        self.commit();
        let Some(AnyResponse::BrokerRegistration(registered)) = self.response(token) else {
            panic!("{:?}", self.actions)
        };
        self.ask(2, heartbeat(id, registered.broker_epoch).into());
        self.commit();
        self.ask(7, create_topic("t", 1, 1).into());
        self.commit();
        assert_eq!(self.node.committed().topics.count_on_broker(NodeId(id)), 1);
    }

    /// Voter 1 loses the leadership, and wins it again. It has not committed in its new epoch.
    fn lead_again(&mut self) {
        self.follow(self.node.status().epoch + 1);
        self.step(Event::PeerDown { node: NodeId(2) });
        self.win();
    }

    fn writes_snapshot(&self) -> bool {
        self.actions.iter().any(|it| matches!(it, Action::WriteSnapshot(_)))
    }
}

#[test]
fn fetch_before_the_first_commit_does_not_count_as_caught_up() {
    let mut pair = Pair::active(two_voters());
    pair.add_broker_with_a_partition(11);
    let old = pair.node.raft().log_end();
    pair.ask(1, quotas(&["later"]));
    pair.sync();
    pair.lead_again();
    let told = |pair: &mut Pair| {
        let mut request = fetch(11, old.offset, pair.node.status().epoch, old.epoch, -1);
        request.max_bytes = 1;
        let token = pair.ask(18, request.into());
        let Some(AnyResponse::Fetch(response)) = pair.response(token) else {
            panic!("{:?}", pair.actions)
        };
        response.responses[0].partitions[0].high_watermark
    };
    assert_eq!(told(&mut pair), -1);
    pair.commit();
    assert_eq!(told(&mut pair), -1, "the broker still lacks committed records");
}

/// The leader's image may be from a time when the broker ran.
#[test]
fn old_broker_counts_as_starting_until_the_leader_is_active() {
    let mut pair = Pair::active(two_voters());
    pair.add_broker_with_a_partition(11);
    let id = pair.node.raft().log_end();
    pair.step(Event::SnapshotWritten { id, size_bytes: 1 });
    pair.step(Event::LogStartMoved { start: id.offset });
    let is_held = |pair: &mut Pair| {
        let request = fetch(11, 1, pair.node.status().epoch, id.epoch, Offset::MAX);
        let token = pair.ask(17, request.into());
        pair.response(token).is_none()
    };
    assert!(!is_held(&mut pair));
    pair.lead_again();
    assert!(is_held(&mut pair));
}

/// Kafka's node with both roles has lost its metadata, with or without its directory id.
#[test]
fn broker_with_a_voters_id_gets_a_current_snapshot() {
    let (config, old_disk) = (two_voters(), Uuid::from_u128(333));
    let voter = |(id, directory_id): (i32, _)| Voter {
        key: ReplicaKey { id: NodeId(id), directory_id },
        listeners: vec![Endpoint { name: "CONTROLLER".into(), host: format!("c{id}"), port: 1 }],
        kraft_version_range: (0, 1),
    };
    let voters = [(1, Some(config.raft.directory_id)), (2, None), (3, Some(old_disk))].map(voter);
    for (directory, is_voter) in [(old_disk, true), (Uuid::from_u128(444), false)] {
        let mut recovered = Recovered::nothing();
        recovered.raft.voters = vec![(None, VoterSet::new(voters.clone()))];
        let mut pair = Pair::start_on(recovered, config.clone());
        pair.win();
        pair.commit();
        pair.add_broker_with_a_partition(3);
        let id = pair.node.raft().log_end();
        let mut request = fetch(3, 0, id.epoch, 0, -1);
        request.topics[0].partitions[0].replica_directory_id = directory;
        let token = pair.ask(18, request.clone().into());
        assert!(pair.writes_snapshot());
        pair.pass(Duration::from_millis(200));
        pair.step(Event::Timeout);
        let empty = pair.node.raft().empty_fetch_response("CONTROLLER", 18);
        assert_eq!(empty.node_endpoints.len(), 1);
        assert_eq!(
            pair.response(token),
            is_voter.then_some(&empty.into()),
            "a voter must not time out"
        );
        let token = pair.ask(18, request.into());
        pair.step(Event::SnapshotWritten { id, size_bytes: 1 });
        let Some(AnyResponse::Fetch(response)) = pair.response(token) else { panic!("it waits") };
        assert_eq!(response.responses[0].partitions[0].snapshot_id.end_offset, id.offset);
    }
}

#[test]
fn no_broker_gets_an_early_high_watermark_after_a_failed_snapshot() {
    let mut pair = Pair::active(two_voters());
    pair.add_broker_with_a_partition(11);
    let id = pair.node.raft().log_end();
    let request = FetchRequest { max_bytes: 1, ..fetch(11, 0, id.epoch, 0, -1) };
    let tokens = [(); 3].map(|()| pair.ask(18, request.clone().into()));
    pair.step(Event::SnapshotFailed { id, why: "full".to_owned() });
    for token in tokens {
        let Some(AnyResponse::Fetch(response)) = pair.response(token) else { panic!("it waits") };
        assert_eq!(response.responses[0].partitions[0].high_watermark, -1);
    }
}

/// The voters have waited for each other for longer than the interval of snapshots.
#[test]
fn no_snapshot_comes_before_the_first_metadata() {
    let mut config = two_voters();
    config.snapshots.max_interval = Duration::from_millis(100);
    let mut pair = Pair::start(config);
    pair.pass(Duration::from_secs(1));
    pair.win();
    pair.sync();
    pair.fetch_all();
    assert!(pair.node.status().applied > 0 && !pair.writes_snapshot());
    pair.step(Event::Timeout);
    assert!(!pair.writes_snapshot());
}

#[test]
fn first_fetch_waits_until_an_only_voter_has_read_its_log() {
    let mut pair = Pair::start(config());
    pair.win();
    assert!(!pair.node.is_active());
    let request = fetch(11, 0, pair.node.status().epoch, 0, -1);
    let token = pair.ask(17, request.into());
    assert!(pair.response(token).is_none(), "{:?}", pair.actions);
    pair.sync();
    assert!(pair.node.is_active() && pair.response(token).is_some(), "{:?}", pair.actions);
}

#[test]
fn broker_with_the_same_id_does_not_prolong_the_wait_for_a_snapshot() {
    let mut pair = Pair::active(two_voters());
    pair.add_broker_with_a_partition(11);
    let id = pair.node.raft().log_end();
    let waiting = pair.ask(18, fetch(11, 0, id.epoch, 0, -1).into());
    assert!(pair.writes_snapshot());
    pair.ask(1, quotas(&["later"]));
    pair.commit();
    pair.ask(18, fetch(11, id.offset, id.epoch, id.epoch, id.offset).into());
    pair.step(Event::SnapshotWritten { id, size_bytes: 1 });
    assert!(pair.response(waiting).is_some(), "{:?}", pair.actions);
}

#[test]
fn snapshot_that_hangs_ends_in_an_incident() {
    let mut pair = Pair::active(two_voters());
    pair.add_broker_with_a_partition(11);
    let waiting = pair.ask(18, fetch(11, 0, pair.node.status().epoch, 0, -1).into());
    for _ in 0..30 {
        assert!(pair.response(waiting).is_none());
        pair.sync();
        pair.fetch_all();
        pair.pass(Duration::from_secs(1));
        pair.step(Event::Timeout);
    }
    let wanted = LogLevel::Incident(Incident::OldSnapshotSent);
    let is_incident = |it: &_| matches!(it, Action::Log { level, .. } if *level == wanted);
    assert!(pair.actions.iter().any(is_incident) && pair.response(waiting).is_some());
}

#[test]
fn voter_without_a_leader_names_the_user_whose_election_it_denies() {
    let mut config = two_voters();
    config.controller.authorizer = Some(AuthorizerConfig::default());
    let mut pair = Pair::start(config);
    let mut warnings = || {
        pair.actions.clear();
        let context =
            RequestContext { principal: Principal::user("new"), ..RequestContext::internal(1) };
        pair.ask_as(context, ControllerRequest::Vote(VoteRequest::default()));
        let names =
            |it: &&_| matches!(it, Action::Log { message, .. } if message.contains("User:new"));
        pair.actions.iter().filter(names).count()
    };
    assert_eq!([warnings(), warnings()], [1, 0]);

    pair.pass(Duration::from_secs(60));
    let context =
        RequestContext { principal: Principal::anonymous(), ..RequestContext::internal(1) };
    pair.ask_as(context, ControllerRequest::Vote(VoteRequest::default()));
    assert!(format!("{:?}", pair.actions).contains("only if everybody who can reach the listener"));
}

#[test]
fn failed_snapshot_after_a_truncation_is_no_incident() {
    let mut pair = Pair::active(two_voters());
    let old = pair.node.raft().log_end();
    pair.lead_again();
    pair.commit();
    let id = pair.node.raft().log_end();
    for offset in [9999, old.offset] {
        pair.ask(18, fetch(11, offset, id.epoch, old.epoch, -1).into());
    }
    pair.step(Event::SnapshotFailed { id, why: "full".to_owned() });
    let level = |it: &Action| match it {
        Action::Log { level, message } if message.contains("broker 11") => Some(*level),
        _ => None,
    };
    assert_eq!(Vec::from_iter(pair.actions.iter().filter_map(level)), [LogLevel::Warn]);
}

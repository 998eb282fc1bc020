//! Any process that reaches the port can name leaders and epochs. That must not keep a replica from its leader for longer
//! than the process sends requests.

use crate::replica::*;
use quorate_protocol::messages::fetch_response::{EpochEndOffset, PartitionData, SnapshotId};

fn observer() -> Replica {
    let setup = Setup {
        voters: vec![NodeId(2), NodeId(3)],
        dynamic: true,
        state: Some(epoch(4)),
        ..Setup::default()
    };
    setup.start().0
}

/// The vote binds it in all epochs up to that of the vote, but its quorum may never reach that epoch.
#[test]
fn observer_follows_leader_of_earlier_epoch_than_its_vote() {
    let mut one = observer();
    assert!(one.vote(vote(2, 60)).0.vote_granted);
    one.begin(2, 90);
    while one.raft.epoch() > 4 {
        one.timeout();
        assert!(one.ms < 20_000, "epoch {}", one.raft.epoch());
    }
    let (_, fetch) = one.follow(3, 5);
    assert_eq!(fetch.replica_state.replica_id, -1, "it acknowledges nothing in epoch 5");
    assert_eq!(one.raft.leader(), Some((NodeId(3), 5)));
    let (response, _) = one.vote(Ask { log: at(10, 4), ..vote(3, 59) });
    assert_eq!((response.vote_granted, response.leader_epoch), (false, 60));
    assert_eq!(one.raft.leader(), Some((NodeId(3), 5)), "it still follows");
    assert!(!one.vote(vote(3, 60)).0.vote_granted, "it has voted for 2");
    let (_, fetch) = one.follow(3, 61);
    assert_eq!(fetch.replica_state.replica_id, 1);
}

/// A restart changes nothing about that.
#[test]
fn restarted_observer_is_still_bound_by_its_vote() {
    let state = ElectionState { epoch: 60, voted: Some(key(2)), ..Default::default() };
    let setup = Setup {
        voters: vec![NodeId(2), NodeId(3)],
        dynamic: true,
        state: Some(state),
        ..Setup::default()
    };
    let (mut one, _) = setup.start();
    while one.raft.epoch() > 4 {
        one.timeout();
        assert!(one.ms < 20_000, "epoch {}", one.raft.epoch());
    }
    assert!(!one.vote(vote(3, 60)).0.vote_granted);
    assert!(one.vote(vote(2, 60)).0.vote_granted);
}

/// Its new log must not be ahead of its epoch.
#[test]
fn observer_returns_to_epoch_of_snapshot_that_is_being_installed() {
    let setup = Setup {
        voters: vec![NodeId(2), NodeId(3)],
        dynamic: true,
        log: LogSummary::default(),
        ..Setup::default()
    };
    let (mut one, _) = setup.start();
    let (rpc, _) = one.follow(2, 5);
    let id = at(20, 5);
    let snapshot_id = SnapshotId { end_offset: 20, epoch: 5, ..Default::default() };
    let actions = one.respond_to_fetch(rpc, PartitionData { snapshot_id, ..from(NodeId(2), 5) });
    let asked = sent(&actions, |r| matches!(r, PeerRequest::FetchSnapshot(_)).then_some(()));
    let whole =
        PartitionSnapshot { current_leader: Default::default(), ..whole_chunk(id, b"abcd") };
    let actions = one.respond_with_chunk(asked[0].0, whole);
    assert!(actions.contains(&Action::InstallSnapshot { id }), "{actions:?}");
    // While its leader is alive, an observer ignores later epochs.
    one.says_resigned(2, 5, &[NodeId(3)]);
    one.step(Event::PeerDown { node: NodeId(2) });
    one.begin(3, 60);
    one.vote(vote(2, 61));
    assert_eq!((one.raft.role(), one.raft.epoch()), (Role::Unattached, 61));
    for _ in 0..20 {
        one.ms += 1000;
        one.step(Event::Timeout);
    }
    one.step(Event::SnapshotInstalled { id, voters: None, kraft_version: 1 });
    assert_eq!((one.raft.epoch(), one.raft.log_end()), (5, id));
}

/// Somebody has told it that node 2 leads. Node 2 names the real leader.
#[test]
fn follower_leaves_node_that_names_another_leader() {
    let mut one = replica(epoch(4));
    let (rpc, _) = one.follow(2, 5);
    let error_code = ErrorCode::NotLeaderOrFollower.code();
    let mut actions = one.respond_to_fetch(rpc, PartitionData { error_code, ..from(NodeId(3), 5) });
    while one.raft.leader() != Some((NodeId(3), 5)) {
        actions = one.timeout();
        assert!(one.ms < 5_000, "it follows {:?}", one.raft.leader());
    }
    let (rpc, _) = sent_fetch(&actions).expect("a fetch from node 3");
    one.respond_to_fetch(rpc, from(NodeId(3), 5));
    assert_eq!(one.raft.leader(), Some((NodeId(3), 5)));
}

/// The same, but node 2 gets no fetch: it refuses the question that comes first.
#[test]
fn voter_leaves_unproven_leader_if_a_voter_names_another() {
    let mut one = replica(epoch(4));
    one.begin(2, 5);
    let actions = one.until(Role::Prospective);
    let mut response = granted(5);
    let PeerResponse::Vote(vote) = &mut response else { panic!("{response:?}") };
    let partition = &mut vote.topics[0].partitions[0];
    (partition.vote_granted, partition.leader_id) = (false, 3);
    one.respond(sent_votes(&actions)[0].0, response);
    assert_eq!(one.begin(3, 5).0, ErrorCode::None);
    assert_eq!(one.raft.leader(), Some((NodeId(3), 5)));
}

/// The same without a pre-vote, which a voter with an empty log never sends.
#[test]
fn unattached_voter_leaves_node_that_names_another_leader() {
    let state = ElectionState { leader: Some(NodeId(2)), ..epoch(5) };
    let (mut one, actions) = Setup { state: Some(state), ..Setup::default() }.start();
    assert_eq!(one.raft.role(), Role::Unattached);
    let fetches = sent(&actions, |it| matches!(it, PeerRequest::Fetch(_)).then_some(()));
    let (rpc, ..) = fetches.iter().find(|it| it.1 == NodeId(2)).expect("it asks node 2");
    let error_code = ErrorCode::NotLeaderOrFollower.code();
    one.respond_to_fetch(*rpc, PartitionData { error_code, ..from(NodeId(3), 5) });
    assert_eq!(one.begin(3, 5).0, ErrorCode::None);
    assert_eq!(one.raft.leader(), Some((NodeId(3), 5)));
}

/// Node 1 had the first records of a leader that has lost them, and the truncation is interrupted by a power cut. The saved mark must
/// not say that somebody deleted the log.
#[test]
fn emptied_log_is_noted_before_it_is_truncated() {
    let log = LogSummary { start: 0, end: at(3, 1), epoch_starts: vec![(1, 0)] };
    let setup = Setup {
        log,
        dynamic: true,
        voters: vec![NodeId(1), NodeId(2), NodeId(3)],
        ..Setup::default()
    };
    let first = encode_data_batch(0, 1, 1_700_000_000_000, &vec![Bytes::from_static(b"a"); 3]);
    let batch = quorate_protocol::batch::batches(first).next().expect("one").expect("good");
    let last_batches =
        vec![BatchId { base_offset: 0, end_offset: 3, epoch: 1, crc: batch.header.crc }];
    let setup = Setup { last_batches, state: Some(epoch(1)), ..setup };
    let (mut one, _) = setup.start();
    let (rpc, _) = one.follow(2, 2);
    assert!(!one.saved_mark.voters.is_empty(), "it has records");
    let diverging_epoch = EpochEndOffset { epoch: 0, end_offset: 0, ..Default::default() };
    let actions =
        one.respond_to_fetch(rpc, PartitionData { diverging_epoch, ..from(NodeId(2), 2) });
    let asked = sent(&actions, |r| matches!(r, PeerRequest::DescribeQuorum(_)).then_some(()));
    let response = described(2, 2, key(2).directory_id);
    let now = Now { time: Time::from_millis(one.ms), wall_ms: 1_700_000_000_000 };
    let mut actions = Vec::new();
    one.raft.step(now, Event::Response { rpc: asked[0].0, result: Ok(response) }, &mut actions);
    let place = |found: fn(&Action) -> bool| actions.iter().position(found);
    let truncated = place(|it| matches!(it, Action::TruncateLog { to } if to.offset == 0));
    let saved = place(|it| matches!(it, Action::SaveCommitted(mark) if mark.voters.is_empty()));
    assert!(saved.is_some() && saved < truncated, "{actions:?}");
}

/// Two clusters have the same id, and node 2 leads both in epoch 5. Node 1 found the wrong one first.
#[test]
fn response_from_former_address_of_leader_does_not_count() {
    let setup = Setup {
        dynamic: true,
        state: Some(epoch(4)),
        last_batches: vec![id_of(&last_batch())],
        ..Setup::default()
    };
    let (mut one, _) = setup.start();
    let former = one.follow_moved(NodeId(2), 5, "elsewhere");
    let actions = one.ask(1, begin_at(2, 5, "third"));
    assert_eq!(calls(&actions).len(), 1, "{actions:?}");
    let wrong = PartitionData { high_watermark: 10, ..showing(2, 5, last_batch()) };
    let actions = one.respond_to_fetch(former, wrong);
    assert!(actions.is_empty(), "{actions:?}");
    assert_eq!(one.raft.high_watermark(), None);
}

/// Node 2 leads two clusters with the same id in epoch 5. The other one resigns, and its request comes here.
#[test]
fn follower_returns_to_leader_whose_namesake_resigned() {
    let setup = Setup { dynamic: true, state: Some(epoch(4)), ..Setup::default() };
    let (mut one, _) = setup.start();
    let (rpc, _) = one.follow(2, 5);
    one.end(2, 5, &[NodeId(3)]);
    one.respond_to_fetch(rpc, from(NodeId(2), 5));
    assert_eq!(one.raft.leader(), None);
    let (_, actions) = one.begin(2, 5);
    assert_eq!(one.raft.leader(), Some((NodeId(2), 5)));
    assert!(!calls(&actions).is_empty(), "it fetches again: {actions:?}");
}

/// The sender could write this replica's log. A voter is called at its address in the voter set, as long as any process
/// responds there.
#[test]
fn address_in_request_does_not_replace_that_of_voter() {
    let setup = || Setup { dynamic: true, state: Some(epoch(4)), ..Setup::default() };
    let (mut one, _) = setup().start();
    one.ignores_describe = true;
    let actions = one.ask(1, begin_at(3, 5, "elsewhere"));
    let [(rpc, ref host)] = calls(&actions)[..] else { panic!("{actions:?}") };
    assert_eq!(host, "n3");
    let actions = one.respond(rpc, leader_named(NodeId(-1), 4));
    assert!(calls(&actions).iter().all(|(_, host)| host != "elsewhere"), "voter 3 responds");
    // The voter may have moved.
    setup().start().0.follow_moved(NodeId(3), 5, "elsewhere");
}

/// It is not a voter that this replica knows, so the known voters are asked who leads.
#[test]
fn unknown_leader_is_not_called_where_a_request_says() {
    let setup = Setup { dynamic: true, state: Some(epoch(4)), ..Setup::default() };
    let (mut one, _) = setup.start();
    let mut actions = one.ask(1, begin_at(9, 5, "elsewhere"));
    for _ in 0..10 {
        assert!(calls(&actions).iter().all(|(_, host)| host != "elsewhere"), "{actions:?}");
        actions = one.timeout();
    }
}

/// As in every rolling restart. The other voters can elect a leader without it.
#[test]
fn address_in_request_is_not_called_while_its_voter_is_down() {
    let setup = Setup { dynamic: true, state: Some(epoch(4)), ..Setup::default() };
    let (mut one, _) = setup.start();
    let mut actions = one.ask(1, begin_at(3, 5, "elsewhere"));
    while one.ms < 10_000 {
        let called = calls(&actions);
        assert!(called.iter().all(|(_, host)| host != "elsewhere"), "{called:?}");
        actions = match called.iter().find(|(_, host)| host == "n3") {
            Some((rpc, _)) => {
                one.step(Event::Response { rpc: *rpc, result: Err(RpcFailure::Refused) })
            }
            None => one.timeout(),
        };
    }
}

/// All addresses have changed, and `quorate recover` wrote the new ones into the log of the leader only. The other voters know
/// them from their configuration.
#[test]
fn leader_at_configured_address_is_called_there_every_time() {
    let setup = Setup {
        dynamic: true,
        state: Some(epoch(4)),
        last_batches: vec![id_of(&last_batch())],
        bootstrap_servers: vec![("new2".to_owned(), 9093), ("new3".to_owned(), 9093)],
        ..Setup::default()
    };
    let (mut one, _) = setup.start();
    let mut actions = one.ask(1, begin_at(2, 5, "new2"));
    for _ in 0..10 {
        let [(rpc, ref host)] = calls(&actions)[..] else { panic!("{actions:?}") };
        assert_eq!(host, "new2");
        let fetch = sent_fetch(&actions).expect("a fetch").1;
        let is_comparison = fetch.topics[0].partitions[0].fetch_offset < 10;
        let records = if is_comparison { last_batch() } else { Bytes::new() };
        actions = one.respond_to_fetch(rpc, showing(2, 5, records));
    }
}

/// The leader advertises an address that this node cannot reach, and the one in the configuration works. Every second fetch
/// failed.
#[test]
fn address_that_works_is_called_again() {
    let mut node = replica(epoch(4));
    let requested = node.until(Role::Prospective);
    let PeerResponse::Vote(mut refused) = granted(5) else { unreachable!() };
    refused.topics[0].partitions[0].vote_granted = false;
    refused.topics[0].partitions[0].leader_id = 2;
    refused.node_endpoints = vec![vote_response::NodeEndpoint {
        node_id: 2,
        host: "hidden".into(),
        port: 9093,
        ..Default::default()
    }];
    let mut actions = node.respond(sent_votes(&requested)[0].0, PeerResponse::Vote(refused));
    let mut called = Vec::new();
    while called.len() < 20 {
        let mut next = Vec::new();
        for (rpc, host) in calls(&actions).into_iter().filter(|(_, host)| host != "n3") {
            next.extend(match host.as_str() {
                "hidden" => node.step(Event::Response { rpc, result: Err(RpcFailure::Refused) }),
                _ => node.respond_to_fetch(rpc, showing(2, 5, last_batch())),
            });
            called.push(host);
        }
        actions = if next.is_empty() { node.timeout() } else { next };
    }
    assert_eq!(called.iter().filter(|host| *host == "hidden").count(), 1, "{called:?}");
}

/// The follower would log in at the first address, and append what it gets there.
#[test]
fn known_address_on_another_listener_does_not_make_an_unknown_one_known() {
    let mut one = replica(epoch(4));
    let (rpc, _) = one.follow(2, 5);
    let PeerRequest::BeginQuorumEpoch(mut request) = begin_at(2, 5, "evil") else { unreachable!() };
    let known = begin::LeaderEndpoint {
        name: "X".into(),
        host: "n2".into(),
        ..request.leader_endpoints[0].clone()
    };
    request.leader_endpoints.push(known);
    let mut actions = one.ask(1, PeerRequest::BeginQuorumEpoch(request));
    actions.extend(one.respond_to_fetch(rpc, from(NodeId(2), 5)));
    let hosts: Vec<String> = calls(&actions).into_iter().map(|(_, host)| host).collect();
    assert_eq!(hosts, ["n2"]);
}

/// Followers send brokers to these addresses.
#[test]
fn only_the_leader_changes_its_other_listeners() {
    let mut one = replica(epoch(4));
    let mut pass = quorate_protocol::UnknownTags::default();
    pass.insert(20_482, Bytes::from_static(&[7; 16]));
    let (rpc, _) = one.follow(2, 5);
    one.respond_to_fetch(rpc, PartitionData { unknown_tags: pass.clone(), ..from(NodeId(2), 5) });
    for (host, tags) in [("second", pass), ("evil", Default::default())] {
        let PeerRequest::BeginQuorumEpoch(mut request) = begin_at(2, 5, "n2") else {
            unreachable!()
        };
        let other = begin::LeaderEndpoint {
            name: "X".into(),
            host: host.into(),
            ..request.leader_endpoints[0].clone()
        };
        request.leader_endpoints.push(other);
        request.topics[0].partitions[0].unknown_tags = tags;
        one.ask(1, PeerRequest::BeginQuorumEpoch(request));
        assert_eq!(one.raft.leader_endpoint("X"), Some((NodeId(2), "second", 9093)));
    }
}

/// Requests can bring a log to the limit. From there, 20,000 more epochs once stopped the quorum for three hours.
#[test]
fn log_at_the_limit_opens_no_higher_epochs() {
    let limit = quorate_base::epoch_limit(1_700_000_001_000);
    let start = |in_log| {
        let log = LogSummary { start: 0, end: at(10, in_log), epoch_starts: vec![(in_log, 0)] };
        Setup { state: Some(epoch(in_log)), log, ..Setup::default() }.start().0
    };
    let accepts = |one: &mut Replica, epoch| one.vote(vote(2, epoch)).0.error_code == 0;
    assert!(!accepts(&mut start(limit), limit + 20_000));
    // Its clock was set back by an hour.
    let mut one = start(limit + 7_200);
    assert!(!accepts(&mut one, limit + 7_202));
    one.ms += 2_000;
    assert!(accepts(&mut one, limit + 7_202));
    // A quorum of Kafka's controllers, which have no limit.
    assert!(accepts(&mut start(limit + 30_000), limit + 50_000));
}

#[test]
fn only_voter_ignores_a_candidate_with_its_own_id() {
    let (mut one, _) = Setup { voters: vec![NodeId(1)], ..Setup::default() }.start();
    let epoch = one.raft.epoch();
    for directory in [Uuid::ZERO, directory(NodeId(1))] {
        one.vote(Ask { directory, ..vote(1, 100) });
        assert_eq!(one.raft.leader(), Some((NodeId(1), epoch)));
    }
}

/// Another connection to the leader was closed while a fetch waited there. So the follower compares the logs again.
#[test]
fn response_to_an_earlier_fetch_is_no_reason_to_leave_the_leader() {
    let last_batches = vec![id_of(&last_batch())];
    let (mut one, _) =
        Setup { dynamic: true, state: Some(epoch(4)), last_batches, ..Setup::default() }.start();
    let (rpc, _) = one.follow(2, 5);
    let (rpc, _) =
        sent_fetch(&one.respond_to_fetch(rpc, showing(2, 5, last_batch()))).expect("a fetch");
    one.step(Event::PeerDown { node: NodeId(2) });
    let actions = one.respond_to_fetch(rpc, showing(2, 5, batch(10, 5, 1, b"next")));
    let (_, fetch) = sent_fetch(&actions).expect("the comparison");
    assert_eq!((one.raft.role(), fetch.topics[0].partitions[0].fetch_offset), (Role::Follower, 7));
}

#[test]
fn leader_has_a_limited_number_of_listeners() {
    let PeerRequest::BeginQuorumEpoch(mut request) = begin_at(2, 5, "n2") else { unreachable!() };
    request.leader_endpoints = vec![request.leader_endpoints[0].clone(); 17];
    let actions = replica(epoch(4)).ask(1, PeerRequest::BeginQuorumEpoch(request));
    assert!(answered(&actions).error_codes().contains(&ErrorCode::InvalidRequest.code()));
}

fn just_started() -> Replica {
    Setup { state: Some(epoch(4)), has_just_started: true, ..Setup::default() }.start().0
}

/// One request once raised the epoch above that of any restore. Brokers then could not join a restored quorum.
#[test]
fn requests_raise_the_epoch_more_slowly_than_restores_do() {
    let mut one = just_started();
    let accepts = |one: &mut Replica, step| {
        let epoch = one.raft.epoch() + step;
        one.vote(vote(2, epoch)).0.error_code == 0 && one.raft.epoch() == epoch
    };
    assert!(!accepts(&mut one, 501));
    one.ask(1, begin_at(2, 1_000_000, "n2"));
    assert_eq!(one.raft.epoch(), 4);
    assert!(accepts(&mut one, 499) && accepts(&mut one, 1) && !accepts(&mut one, 1));
    one.ms += 20_000;
    assert!(!accepts(&mut one, 11) && accepts(&mut one, 10));
}

/// The quorum was restored, or this voter was down for very long.
#[test]
fn epoch_from_a_response_needs_no_credit_and_leaves_some() {
    let mut one = just_started();
    let requested = one.until(Role::Prospective);
    one.respond(sent_votes(&requested)[0].0, granted(60_000_000));
    assert_eq!(one.raft.epoch(), 60_000_000);
    assert_ne!(one.vote(vote(2, 60_000_400)).0.error_code, 0);
    assert_eq!(one.vote(vote(2, 60_000_001)).0.error_code, 0);
}

#[test]
fn download_stays_at_its_address_after_one_failure() {
    let mut one = Setup { state: Some(epoch(4)), ..Setup::default() }.start().0;
    let named = voter(3).listeners[0].host.clone();
    let actions = one.ask(1, begin_at(2, 5, &named));
    let (rpc, _) = sent_fetch(&one.identify_leader(actions)).expect("a fetch");
    let snapshot_id = SnapshotId { end_offset: 50, epoch: 5, ..Default::default() };
    let actions = one.respond_to_fetch(rpc, PartitionData { snapshot_id, ..from(NodeId(2), 5) });
    let rpc = sent_chunk_request(&actions).expect("the download");
    one.step(Event::Response { rpc, result: Err(RpcFailure::Timeout) });
    let actions = one.timeout();
    assert_eq!(calls(&actions), [(sent_chunk_request(&actions).expect("it continues"), named)]);
}

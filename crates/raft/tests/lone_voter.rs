//! The only voter of a quorum finds another quorum of its cluster: one of the two is a mistake.

use crate::replica::*;
use quorate_base::{RECOVERY_EPOCH_MARGIN, RESTORE_EPOCH_GAP, UnusedLog};
use quorate_protocol::own_tags;

/// The directory of node 1 was formatted as a quorum of its own. Node 2 leads the real one.
fn formatted_alone(configured: &[NodeId]) -> (Replica, Vec<Action>) {
    alone(configured, false)
}

fn alone(configured: &[NodeId], has_topics: bool) -> (Replica, Vec<Action>) {
    let server = |id: &NodeId| (format!("n{id}"), 9093);
    let setup = Setup {
        dynamic: true,
        voters: vec![NodeId(1)],
        bootstrap_servers: configured.iter().map(server).collect(),
        has_topics,
        ..Setup::default()
    };
    setup.start()
}

pub fn leads(leader: impl Into<NodeId>, epoch: i32) -> PeerResponse {
    PeerResponse::Fetch(fetch_answer(from(leader.into(), epoch)))
}

pub fn quorum_of(leader: impl Into<NodeId>, epoch: i32, high_watermark: i64) -> PeerResponse {
    let leader = leader.into();
    let mut response = described(leader, epoch, key(leader).directory_id);
    if let PeerResponse::DescribeQuorum(response) = &mut response {
        response.topics[0].partitions[0].high_watermark = high_watermark;
    }
    response
}

pub fn stops(actions: &[Action]) -> bool {
    actions.iter().any(|action| matches!(action, Action::Stop { .. }))
}

#[test]
fn lone_voter_asks_configured_controllers_first() {
    let (mut one, actions) = formatted_alone(&[1, 2].map(NodeId));
    assert_eq!(one.raft.role(), Role::Unattached);
    let (rpc, _) = sent_fetch(&actions).expect("it asks who leads");
    let actions = one.respond(rpc, leads(2, 7));
    let rpc = sent_describe(&actions).expect("it asks the leader itself");
    let actions = one.respond(rpc, quorum_of(2, 7, 500));
    let Some(Action::Stop { reason }) = actions.iter().find(|a| matches!(a, Action::Stop { .. }))
    else {
        panic!("{actions:?}")
    };
    for part in ["node 2 at n2:9093", "epoch 7", "keeps its log", "replace-controller"] {
        assert!(reason.contains(part), "{part}: {reason}");
    }
}

#[test]
fn lone_voter_leads_if_no_other_quorum_responds() {
    let (mut one, actions) = formatted_alone(&[1, 2].map(NodeId));
    let (rpc, _) = sent_fetch(&actions).expect("it asks who leads");
    one.step(Event::Response { rpc, result: Err(RpcFailure::Refused) });
    assert_eq!(one.raft.role(), Role::Leader, "at once");
    let (mut one, _) = formatted_alone(&[NodeId(2)]);
    one.until(Role::Leader);
    assert!(one.ms <= 11_000, "the configured controller is silent: it waits for ten seconds");
}

/// Any process that reaches the port can send a request. It only triggers a search for another quorum.
#[test]
fn requests_alone_never_stop_lone_leader() {
    let (mut one, actions) = formatted_alone(&[NodeId(2)]);
    let (rpc, _) = sent_fetch(&actions).expect("it asks who leads");
    one.step(Event::Response { rpc, result: Err(RpcFailure::Refused) });
    assert_eq!(one.raft.role(), Role::Leader);
    one.synced();
    one.ms += 1100;
    let mut request = begin_request(9, 60);
    request.topics[0].partitions[0].voter_directory_id = Uuid::from_u128(0xbad);
    let actions = one.ask(1, PeerRequest::BeginQuorumEpoch(request));
    assert!(!stops(&actions), "{actions:?}");
    assert_eq!(one.raft.role(), Role::Leader);
    let (rpc, _) = sent_fetch(&actions).expect("it looks at once");
    // The others know no other quorum.
    let rpc = sent_describe(&one.respond(rpc, leads(1, 5))).expect("another node may have its id");
    let actions = one.respond(rpc, quorum_of(1, 5, 500));
    assert!(!stops(&actions) && sent_describe(&actions).is_none(), "{actions:?}");
    // Later it finds another quorum, which has more records.
    let rpc = (0..20).find_map(|_| sent_fetch(&one.timeout())).expect("it looks again").0;
    let actions = one.respond(rpc, leads(2, 7));
    let rpc = sent_describe(&actions).expect("it asks the leader itself");
    let actions = one.respond(rpc, quorum_of(2, 7, 500));
    assert!(stops(&actions), "{actions:?}");
}

#[test]
fn quorum_with_more_committed_records_keeps_running() {
    let (mut one, actions) = formatted_alone(&[NodeId(2)]);
    let (rpc, _) = sent_fetch(&actions).expect("it asks who leads");
    one.step(Event::Response { rpc, result: Err(RpcFailure::Refused) });
    one.synced();
    let rpc = (0..20).find_map(|_| sent_fetch(&one.timeout())).expect("it looks again").0;
    let actions = one.respond(rpc, leads(2, 7));
    let rpc = sent_describe(&actions).expect("it asks the leader itself");
    let actions = one.respond(rpc, quorum_of(2, 7, 3));
    assert!(!stops(&actions), "{actions:?}");
    assert!(warnings(&actions).contains("stop the wrong one"), "{actions:?}");
}

#[test]
fn lone_voter_without_configured_others_logs_warning() {
    let (mut one, _) = formatted_alone(&[NodeId(1)]);
    assert_eq!(one.raft.role(), Role::Leader);
    let (error, actions) = one.begin(2, 60);
    assert_eq!(error, ErrorCode::InvalidVoterKey);
    let warning = warnings(&actions);
    assert!(warning.contains("node 2 at n2:9093"), "{warning}");
    assert_eq!(one.raft.role(), Role::Leader);
    assert_eq!(warnings(&one.begin(2, 60).1), "", "once a minute");
}

/// Node 1 was recovered while the others were unreachable, and they have kept working.
#[test]
fn recovered_node_yields_to_working_voters() {
    let (mut one, actions) = formatted_alone(&[NodeId(2)]);
    let (rpc, _) = sent_fetch(&actions).expect("it asks who leads");
    let mut request = begin_request(2, 3);
    request.topics[0].partitions[0].voter_directory_id = key(1).directory_id.expect("known");
    let AnyResponse::BeginQuorumEpoch(answer) =
        answered(&one.ask(1, PeerRequest::BeginQuorumEpoch(request)))
    else {
        panic!("another answer")
    };
    let told = &answer.topics[0].partitions[0];
    assert_eq!((told.leader_id, told.leader_epoch), (-1, 3), "they learn no epoch from it");
    let actions = one.respond(rpc, leads(2, 3));
    let rpc = sent_describe(&actions).expect("it asks the leader itself");
    assert!(stops(&one.respond(rpc, two_voters(5))));
}

/// Node 2 leads two voters in epoch 3.
pub fn two_voters(high_watermark: i64) -> PeerResponse {
    let mut quorum = quorum_of(2, 3, high_watermark);
    if let PeerResponse::DescribeQuorum(response) = &mut quorum {
        let voters = &mut response.topics[0].partitions[0].current_voters;
        voters.push(voters[0].clone());
    }
    quorum
}

/// Node 1 was restored by mistake, and starts while the real voters restart one after the other.
#[test]
fn restored_node_waits_for_the_election_of_earlier_voters() {
    let restored = |leader| {
        let setup = Setup {
            dynamic: true,
            voters: vec![NodeId(1)],
            bootstrap_servers: vec![("n2".to_owned(), 9093)],
            state: Some(unused(UnusedLog::Restored)),
            committed: Some(at(10, 4)),
            last_recovery: Some(RECOVERY_EPOCH_MARGIN),
            ..Setup::default()
        };
        let (mut one, actions) = setup.start();
        one.ignores_describe = true;
        let (rpc, _) = sent_fetch(&actions).expect("it asks who leads");
        let actions = one.respond(rpc, leads(leader, 2));
        assert!(warnings(&actions).contains("still runs in epoch 2"), "{actions:?}");
        let rpc = sent_describe(&actions).expect("it asks for the voters there");
        one.step(Event::Response { rpc, result: Err(RpcFailure::UnsupportedVersion) });
        one
    };
    // Its lost disk was their leader, and they have not noticed the loss yet.
    let mut one = restored(1);
    let AnyResponse::Fetch(told) =
        answered(&one.ask(18, PeerRequest::Fetch(fetch_by(key(-1), 2, 0, 0))))
    else {
        panic!("no response to a fetch")
    };
    assert_eq!(
        told.responses[0].partitions[0].current_leader.leader_epoch, 0,
        "they learn no epoch"
    );
    // A leader has no high watermark until its first record is committed.
    for high_watermark in [-1, 5] {
        let (rpc, _) = sent_fetch(&one.timeout()).expect("it asks again");
        let rpc = sent_describe(&one.respond(rpc, leads(2, 3))).expect("it asks the leader itself");
        let actions = one.respond(rpc, two_voters(high_watermark));
        assert_eq!(stops(&actions), high_watermark > 0);
        assert_eq!((one.raft.role(), warnings(&actions).as_str()), (Role::Unattached, ""));
    }
    let mut one = restored(-1);
    one.until(Role::Leader);
    assert!((10_000..12_000).contains(&one.ms), "they elect nobody: {} ms", one.ms);
}

/// The real quorum has one voter. While it was down, new voters were formatted with its cluster id, or a backup was
/// restored.
#[test]
fn lone_voter_with_topics_ignores_unrelated_quorum() {
    for high_watermark in [5, 1_000_000_000] {
        let (mut one, actions) = alone(&[NodeId(2)], true);
        let (rpc, _) = sent_fetch(&actions).expect("it asks who leads");
        let actions = one.respond(rpc, leads(2, 7));
        let rpc = sent_describe(&actions).expect("it asks the leader itself");
        let mut quorum = quorum_of(2, 7, high_watermark);
        if let PeerResponse::DescribeQuorum(response) = &mut quorum {
            let voters = &mut response.topics[0].partitions[0].current_voters;
            voters.push(describe::ReplicaState { replica_id: 3, ..voters[0].clone() });
        }
        let actions = one.respond(rpc, quorum);
        assert!(!stops(&actions), "{actions:?}");
        assert!(warnings(&actions).contains("stop the wrong one"), "{actions:?}");
        one.until(Role::Leader);
    }
}

/// The disk of the only voter seemed lost, and a backup was restored as node 2.
#[test]
fn only_voter_does_not_lead_next_to_its_restore() {
    for is_used in [true, false] {
        let (mut one, actions) = alone(&[NodeId(2)], true);
        let (rpc, _) = sent_fetch(&actions).expect("it asks who leads");
        let actions = one.respond(rpc, leads(2, RESTORE_EPOCH_GAP + 9));
        let rpc = sent_describe(&actions).expect("it asks the leader itself");
        let mut quorum = quorum_of(2, RESTORE_EPOCH_GAP + 9, 1_000_000_000);
        if let PeerResponse::DescribeQuorum(response) = &mut quorum {
            let tags = &mut response.topics[0].partitions[0].unknown_tags;
            let restored = RESTORE_EPOCH_GAP + 8;
            tags.insert(own_tags::LAST_RECOVERY, restored.to_be_bytes().to_vec().into());
            if !is_used {
                tags.insert(own_tags::UNUSED, Vec::new().into());
            }
        }
        let actions = one.respond(rpc, quorum);
        assert_eq!(stops(&actions), is_used, "{actions:?}");
        assert!(format!("{actions:?}").contains("last copy"), "{actions:?}");
    }
}

/// Node 2 has removed itself from a quorum of two. Node 1 was restarted before it acknowledged that.
#[test]
fn last_voter_does_not_yield_to_the_leader_that_removes_itself() {
    let (mut one, actions) = alone(&[NodeId(2)], true);
    let (rpc, _) = sent_fetch(&actions).expect("it asks who leads");
    let rpc = sent_describe(&one.respond(rpc, leads(2, 4))).expect("it asks the leader itself");
    let mut quorum = quorum_of(1, 4, 10);
    if let PeerResponse::DescribeQuorum(response) = &mut quorum {
        response.topics[0].partitions[0].leader_id = 2;
    }
    assert!(!stops(&one.respond(rpc, quorum)));
    assert_eq!(one.raft.role(), Role::Leader);
}

/// The quorum has shrunk to one voter. No other controller is left that could contradict the address in the request.
#[test]
fn only_voter_follows_no_former_voter() {
    let (mut one, _) =
        Setup { dynamic: true, voters: vec![NodeId(1), NodeId(2)], ..Setup::default() }.start();
    one.lead();
    one.synced();
    one.fetched(2, one.raft.log_end().offset);
    one.ask(0, PeerRequest::RemoveRaftVoter(remove_request(2)));
    one.synced();
    assert_eq!(one.raft.voters().ids(), [NodeId(1)]);
    let epoch = one.raft.epoch();
    let actions = one.ask(1, begin_at(2, epoch + 1, "evil"));
    assert_eq!((one.raft.leader(), calls(&actions)), (Some((NodeId(1), epoch)), Vec::new()));
    // This disk may be an old copy, and node 2 the real leader.
    assert!(warnings(&actions).contains("claims to lead"), "{actions:?}");
}

#[test]
fn empty_voter_does_not_lead_next_to_a_quorum_without_a_leader() {
    for (epoch, role) in [(0, Role::Leader), (3, Role::Unattached)] {
        let setup = Setup {
            dynamic: true,
            voters: vec![NodeId(1)],
            bootstrap_servers: vec![("n2".to_owned(), 9093)],
            log: LogSummary::default(),
            ..Setup::default()
        };
        let (mut one, mut actions) = setup.start();
        while one.ms < 60_000 && one.raft.role() != Role::Leader {
            actions = match sent_fetch(&actions) {
                Some((rpc, _)) => one.respond(rpc, leads(-1, epoch)),
                None => one.timeout(),
            };
        }
        assert_eq!(one.raft.role(), role);
    }
}

#[test]
fn lone_voter_waits_for_slow_lookups() {
    // When the configured address and the leader's address begin to respond.
    for (configured_ms, leader_ms) in [(5000, 0), (5000, 11_000), (5000, 60_000), (60_000, 0)] {
        let (mut one, mut actions) = formatted_alone(&[NodeId(2)]);
        let start = one.ms;
        while !stops(&actions) && one.raft.role() != Role::Leader {
            assert!(one.ms - start < 22_000, "it waits for ever");
            let fetch = sent_fetch(&actions).map(|(rpc, _)| (rpc, configured_ms, leads(2, 7)));
            let describe =
                sent_describe(&actions).map(|rpc| (rpc, leader_ms, quorum_of(2, 7, 500)));
            actions = match describe.or(fetch) {
                Some((rpc, ms, response)) if one.ms - start >= ms => one.respond(rpc, response),
                Some((rpc, ..)) => {
                    one.ms += 2000;
                    one.step(Event::Response { rpc, result: Err(RpcFailure::Timeout) })
                }
                None => one.timeout(),
            };
        }
        assert_eq!(
            stops(&actions),
            configured_ms.max(leader_ms) < 60_000,
            "{configured_ms}, {leader_ms}"
        );
    }
}

#[test]
fn lone_voter_calls_again_after_a_failed_login() {
    for failure in [RpcFailure::Authentication, RpcFailure::Disconnected] {
        let (mut one, actions) = formatted_alone(&[NodeId(2)]);
        let (rpc, _) = sent_fetch(&actions).expect("it asks who leads");
        one.step(Event::Response { rpc, result: Err(failure) });
        assert!(sent_fetch(&one.timeout()).is_some());
        assert_eq!(one.raft.role(), Role::Unattached);
    }
}

#[test]
fn waiting_voter_asks_again_where_it_was_refused() {
    let (mut one, actions) = formatted_alone(&[2, 3].map(NodeId));
    let to_two =
        |actions: &[Action]| calls(actions).into_iter().find(|it| it.1 == "n2").map(|it| it.0);
    one.step(Event::Response {
        rpc: to_two(&actions).expect("a call"),
        result: Err(RpcFailure::Refused),
    });
    assert!(to_two(&one.timeout()).is_some());
    assert_eq!(one.raft.role(), Role::Unattached);
}

/// What `recover` and `restore` save.
pub fn unused(log: UnusedLog) -> ElectionState {
    ElectionState { unused: Some(log), ..epoch(RECOVERY_EPOCH_MARGIN) }
}

#[test]
fn lone_voter_recognizes_a_leader_with_its_own_id() {
    for is_itself in [false, true] {
        let (mut one, actions) = formatted_alone(&[NodeId(2)]);
        let (rpc, _) = sent_fetch(&actions).expect("it asks who leads");
        one.step(Event::Response { rpc, result: Err(RpcFailure::Refused) });
        one.synced();
        let own_epoch = one.raft.epoch();
        let rpc = (0..20).find_map(|_| sent_fetch(&one.timeout())).expect("it looks again").0;
        let rpc = sent_describe(&one.respond(rpc, leads(1, own_epoch))).expect("it asks there");
        let mut quorum = quorum_of(1, own_epoch, 500);
        if let PeerResponse::DescribeQuorum(response) = &mut quorum
            && !is_itself
        {
            let leader = &mut response.topics[0].partitions[0].current_voters[0];
            leader.replica_directory_id = Uuid::from_u128(0xbad);
        }
        let actions = one.respond(rpc, quorum);
        assert_eq!((stops(&actions), warnings(&actions).as_str()), (!is_itself, ""));
    }
}

#[test]
fn observer_looks_for_its_leader_in_the_former_static_list() {
    let former_list = Some([1, 2, 3, 4].map(NodeId).to_vec());
    let voters = vec![NodeId(2)];
    let (mut one, mut actions) =
        Setup { dynamic: true, voters, former_list, ..Setup::default() }.start();
    let mut called = std::collections::BTreeSet::new();
    for _ in 0..10 {
        actions = match calls(&actions).pop() {
            Some((rpc, host)) => {
                called.insert(host);
                one.step(Event::Response { rpc, result: Err(RpcFailure::Refused) })
            }
            None => one.timeout(),
        };
    }
    assert_eq!(Vec::from_iter(called), ["n2", "n3", "n4"]);
}

#[test]
fn only_voter_asks_the_voters_of_its_former_static_list() {
    let former_list = Some(vec![NodeId(1), NodeId(2)]);
    let (one, actions) =
        Setup { dynamic: true, voters: vec![NodeId(1)], former_list, ..Setup::default() }.start();
    assert_eq!(one.raft.role(), Role::Unattached);
    assert_eq!(Vec::from_iter(calls(&actions).into_iter().map(|it| it.1)), ["n2"]);
}

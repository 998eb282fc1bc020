//! KIP-853 for leaders, request by request: how a voter change affects the high watermark, the leader's term, and the
//! response.

use crate::replica::*;
use quorate_protocol::batch::batches;
use quorate_protocol::control::{ControlRecord, control_records};
use quorate_protocol::messages::{
    AddRaftVoterRequest, ApiVersionsResponse, RemoveRaftVoterRequest, UpdateRaftVoterRequest,
    api_versions_response as versions,
};
use quorate_protocol::own_tags::CATCHING_UP;
use quorate_raft::VoterSet;

/// Node 1 leads epoch 5 of a dynamic quorum. Its log, including its first record, is synced on its own disk.
fn leading(voters: &[NodeId]) -> Replica {
    let voters = voters.to_vec();
    let setup = Setup { voters, dynamic: true, state: Some(epoch(4)), ..Setup::default() };
    let (mut leader, _) = setup.start();
    leader.lead();
    leader.synced();
    leader
}

/// The same, after the others have fetched the whole log.
pub fn committed(voters: &[NodeId]) -> Replica {
    let mut leader = leading(voters);
    let end = leader.raft.log_end().offset;
    for id in &voters[1..] {
        leader.fetched(*id, end);
    }
    assert_eq!(leader.raft.high_watermark(), Some(end));
    leader
}

fn remove(id: impl Into<NodeId>) -> PeerRequest {
    PeerRequest::RemoveRaftVoter(remove_request(id))
}

fn second_listener(id: impl Into<NodeId>, epoch: i32) -> UpdateRaftVoterRequest {
    let mut request = update_request(id, epoch);
    let mut second = request.listeners[0].clone();
    (second.name, second.port) = ("SECOND".into(), 9094);
    request.listeners.push(second);
    request
}

/// A node's response with its kraft.version range.
fn supports(error: ErrorCode, range: Option<(i16, i16)>) -> PeerResponse {
    let feature = |(min_version, max_version)| versions::SupportedFeatureKey {
        name: "kraft.version".into(),
        min_version,
        max_version,
        ..Default::default()
    };
    PeerResponse::ApiVersions(ApiVersionsResponse {
        error_code: error.code(),
        supported_features: range.map(feature).into_iter().collect(),
        ..Default::default()
    })
}

fn probe(actions: &[Action]) -> Option<RpcId> {
    actions.iter().find_map(|a| match a {
        Action::Send { rpc, to, request: PeerRequest::ApiVersions(_), .. } => {
            assert_eq!((to.host.as_str(), to.port), ("n4", 9093), "at the address in the request");
            Some(*rpc)
        }
        _ => None,
    })
}

/// Requests to add node 4, which supports kraft.version 1.
fn request_to_add_4(leader: &mut Replica) -> Vec<Action> {
    let actions = leader.ask(1, PeerRequest::AddRaftVoter(add_request(4)));
    let rpc = probe(&actions).expect("4 is asked what it supports");
    leader.respond(rpc, supports(ErrorCode::None, Some((0, 1))))
}

/// These voters fetch twice from these offsets, which shows that they work.
pub fn show_life(leader: &mut Replica, voters: &[(NodeId, i64)]) -> Vec<Action> {
    let twice = voters.iter().chain(voters);
    twice.flat_map(|(id, offset)| leader.fetched(*id, *offset)).collect()
}

/// Adds node 4, which fetches from this offset.
fn add_4(leader: &mut Replica, offset: i64) -> Vec<Action> {
    request_to_add_4(leader);
    show_life(leader, &[(NodeId(4), offset)])
}

fn code(actions: &[Action]) -> Option<ErrorCode> {
    let code = actions.iter().find_map(|a| match a {
        Action::Respond { response: AnyResponse::AddRaftVoter(r), .. } => Some(r.error_code),
        Action::Respond { response: AnyResponse::RemoveRaftVoter(r), .. } => Some(r.error_code),
        _ => None,
    });
    code.and_then(ErrorCode::from_code)
}

fn controls(actions: &[Action]) -> Vec<ControlRecord> {
    let batch = actions.iter().find_map(|a| match a {
        Action::AppendLog { batch } => Some(batch.clone()),
        _ => None,
    });
    let parsed = batches(batch.expect("a batch").bytes).next().expect("one").expect("a good one");
    control_records(&parsed).expect("control records").into_iter().map(|(_, r)| r).collect()
}

fn metrics(leader: &Replica) -> (usize, usize, Option<bool>) {
    let view = leader.raft.view();
    (view.voters.len(), view.observers.len(), view.voter_change)
}

#[test]
fn new_majority_commits_added_voter() {
    let mut leader = committed(&[1, 2].map(NodeId));
    let end = leader.raft.log_end().offset;
    leader.fetched(4, end);
    assert_eq!(metrics(&leader), (2, 1, Some(false)));
    let actions = add_4(&mut leader, end);
    assert!(matches!(controls(&actions)[..], [ControlRecord::Voters(ref v)] if v.len() == 3));
    assert_eq!(code(&actions), None, "not committed yet");
    assert_eq!(leader.raft.voters().ids(), [1, 2, 4].map(NodeId), "it counts from the append on");
    assert_eq!(metrics(&leader), (3, 0, Some(true)));
    let actions = leader.synced();
    assert_eq!(code(&actions), None, "one of three");
    let actions = leader.fetched(2, end + 1);
    assert!(actions.contains(&Action::HighWatermark { offset: end + 1 }));
    assert_eq!(code(&actions), Some(ErrorCode::None));
    assert_eq!(metrics(&leader), (3, 0, Some(false)));
}

#[test]
fn new_voter_must_catch_up_after_the_request() {
    let mut leader = committed(&[1, 2].map(NodeId));
    let end = leader.raft.log_end().offset;
    leader.fetched(4, end);
    leader.append(1);
    leader.timeout();
    add_4(&mut leader, end);
    assert_eq!(leader.raft.voters().len(), 2);
    leader.fetched(4, end + 1);
    assert_eq!(leader.raft.voters().len(), 3);
}

#[test]
fn new_voter_that_would_not_vote_is_not_added() {
    let mut leader = committed(&[1, 2].map(NodeId));
    let (end, epoch) = (leader.raft.log_end().offset, leader.raft.epoch());
    request_to_add_4(&mut leader);
    let mut fetch = fetch_by(key(4), epoch, end, epoch);
    fetch.topics[0].partitions[0].unknown_tags.insert(CATCHING_UP, Default::default());
    for _ in 0..3 {
        leader.ask(18, PeerRequest::Fetch(fetch.clone()));
    }
    assert_eq!(leader.raft.voters().len(), 2);
    leader.fetched(4, end);
    leader.fetched(4, end);
    assert_eq!(leader.raft.voters().len(), 3);
}

/// Kafka ends such a change at once.
#[test]
fn lagging_new_voter_has_until_request_timeout() {
    let mut leader = committed(&[1, 2].map(NodeId));
    let actions = request_to_add_4(&mut leader);
    assert_eq!(code(&actions), None);
    assert_eq!(metrics(&leader).2, Some(true));
    let end = leader.raft.log_end().offset;
    let mut late = None;
    for _ in 0..200 {
        if late.is_some() {
            break;
        }
        leader.fetched(2, end);
        late = code(&leader.timeout());
    }
    assert_eq!(late, Some(ErrorCode::RequestTimedOut));
    assert_eq!(
        (leader.raft.voters().ids(), metrics(&leader).2),
        (vec![NodeId(1), NodeId(2)], Some(false))
    );
}

#[test]
fn uncommitted_addition_stays_in_log() {
    let mut leader = committed(&[1, 2].map(NodeId));
    let end = leader.raft.log_end().offset;
    leader.fetched(4, end);
    request_to_add_4(&mut leader);
    leader.synced();
    let mut late = None;
    for _ in 0..200 {
        if late.is_some() {
            break;
        }
        // The voter fetches, but does not get as far as the record.
        leader.fetched(2, end);
        leader.fetched(4, end);
        late = code(&leader.timeout());
    }
    assert_eq!(late, Some(ErrorCode::RequestTimedOut));
    assert_eq!(leader.raft.voters().ids(), [1, 2, 4].map(NodeId), "it may still commit");
}

#[test]
fn new_voter_must_support_kraft_version() {
    for (said, error) in [
        (Ok(supports(ErrorCode::InvalidRequest, None)), ErrorCode::RequestTimedOut),
        (Ok(supports(ErrorCode::None, None)), ErrorCode::InvalidRequest),
        (Ok(supports(ErrorCode::None, Some((0, 0)))), ErrorCode::InvalidRequest),
        (Err(RpcFailure::Refused), ErrorCode::RequestTimedOut),
    ] {
        let mut leader = committed(&[1, 2].map(NodeId));
        let end = leader.raft.log_end().offset;
        leader.fetched(4, end);
        let actions = leader.ask(1, PeerRequest::AddRaftVoter(add_request(4)));
        let rpc = probe(&actions).expect("4 is asked what it supports");
        let actions = leader.step(Event::Response { rpc, result: said.clone() });
        assert_eq!(code(&actions), Some(error), "{said:?}");
        assert_eq!(
            (leader.raft.voters().ids(), metrics(&leader).2),
            (vec![NodeId(1), NodeId(2)], Some(false))
        );
    }
}

#[test]
fn new_voter_that_denies_the_leader_is_not_called_unreachable() {
    let mut leader = committed(&[1, 2].map(NodeId));
    let actions = leader.ask(1, PeerRequest::AddRaftVoter(add_request(4)));
    let rpc = probe(&actions).expect("4 is asked what it supports");
    let actions = leader.step(Event::Response { rpc, result: Err(RpcFailure::Authentication) });
    assert_eq!(code(&actions), Some(ErrorCode::RequestTimedOut));
    assert!(format!("{actions:?}").contains("do not accept each other's login"), "{actions:?}");
}

#[test]
fn resigning_leader_ends_pending_voter_change() {
    let mut adding = committed(&[1, 2].map(NodeId));
    adding.ask(1, PeerRequest::AddRaftVoter(add_request(4)));
    let actions = adding.step(Event::TransferLeader { to: None });
    assert_eq!(adding.raft.role(), Role::Resigned);
    assert_eq!(code(&actions), Some(ErrorCode::NotLeaderOrFollower));
    assert_eq!(
        (adding.raft.voters().ids(), metrics(&adding)),
        (vec![NodeId(1), NodeId(2)], (2, 0, None))
    );

    let mut removing = committed(&[1, 2, 3].map(NodeId));
    let end = removing.raft.log_end().offset;
    removing.ask(0, remove(3));
    assert_eq!(code(&show_life(&mut removing, &[(NodeId(2), end)])), None);
    let actions = removing.step(Event::TransferLeader { to: None });
    assert_eq!(code(&actions), Some(ErrorCode::NotLeaderOrFollower));
    assert_eq!(removing.raft.voters().ids(), [1, 2].map(NodeId), "the record is in the log");
}

#[test]
fn removal_takes_effect_when_appended() {
    let mut leader = committed(&[1, 2, 3].map(NodeId));
    let end = leader.raft.log_end().offset;
    leader.ask(0, remove(3));
    let actions = show_life(&mut leader, &[(NodeId(2), end)]);
    assert!(matches!(controls(&actions)[..], [ControlRecord::Voters(ref v)] if v.len() == 2));
    assert_eq!(metrics(&leader), (2, 1, Some(true)));
    leader.synced();
    let actions = leader.fetched(3, end + 1);
    assert_eq!(code(&actions), None, "it is not a voter any more");
    let actions = leader.fetched(2, end + 1);
    assert_eq!((code(&actions), metrics(&leader)), (Some(ErrorCode::None), (2, 1, Some(false))));

    let mut slow = committed(&[1, 2, 3].map(NodeId));
    let start = slow.ms;
    slow.ask(0, remove(3));
    show_life(&mut slow, &[(NodeId(2), end)]);
    let mut late = None;
    for _ in 0..200 {
        if late.is_some() {
            break;
        }
        late = code(&slow.timeout());
    }
    assert_eq!((late, slow.ms - start), (Some(ErrorCode::RequestTimedOut), 2000));
    assert_eq!(slow.raft.voters().ids(), [1, 2].map(NodeId));
}

#[test]
fn removed_leader_resigns_after_commit() {
    let mut leader = committed(&[1, 2, 3].map(NodeId));
    let end = leader.raft.log_end().offset;
    leader.ask(0, remove(1));
    show_life(&mut leader, &[(NodeId(2), end), (NodeId(3), end)]);
    assert_eq!((leader.raft.role(), leader.raft.is_voter()), (Role::Leader, false));
    leader.synced();
    let actions = leader.fetched(2, end + 1);
    assert_eq!(code(&actions), None, "its own log does not count: one of two");
    let actions = leader.fetched(3, end + 1);
    assert_eq!(code(&actions), Some(ErrorCode::None));
    assert_eq!(leader.raft.role(), Role::Resigned);
    let told: Vec<NodeId> = end_requests(&actions).iter().map(|(_, id, _)| *id).collect();
    assert_eq!(told, [2, 3].map(NodeId));
    for _ in 0..100 {
        let actions = leader.timeout();
        assert_eq!(sent_votes(&actions).len(), 0, "it starts no election");
        if leader.raft.role() == Role::Unattached {
            return;
        }
    }
    panic!("it stays {:?}", leader.raft.role());
}

/// Senders choose their ids freely. Made-up ones once kept the leader from noticing any new controller for five minutes.
#[test]
fn any_number_of_made_up_observers_prevents_no_voter_change() {
    let mut leader = committed(&[1, 2, 3].map(NodeId));
    let end = leader.raft.log_end().offset;
    let mut next = 100_000;
    let mut flood = |leader: &mut Replica| {
        for _ in 0..10_001 {
            next += 1;
            leader.claimed(key(next), end);
        }
        leader.raft.view().observers.len()
    };
    assert_eq!(flood(&mut leader), 10_000);
    leader.fetched(4, end);
    request_to_add_4(&mut leader);
    leader.fetched(4, end);
    flood(&mut leader);
    show_life(&mut leader, &[(NodeId(2), end), (NodeId(4), end)]);
    assert_eq!(leader.raft.voters().ids(), [1, 2, 3, 4].map(NodeId));
}

/// The high watermark under a changing voter set: it may jump, but never goes back.
#[test]
fn high_watermark_follows_the_voter_set() {
    // A new voter with the whole log commits records that only the leader and it have.
    let mut grows = committed(&[1, 2].map(NodeId));
    let old = grows.raft.log_end().offset;
    grows.append(4);
    grows.synced();
    grows.fetched(4, old + 4);
    assert_eq!(grows.raft.high_watermark(), Some(old), "an observer commits nothing");
    let actions = add_4(&mut grows, old + 4);
    assert!(actions.contains(&Action::HighWatermark { offset: old + 4 }));
    grows.synced();
    assert_eq!(grows.raft.high_watermark(), Some(old + 4), "its own record: one of three");
    grows.fetched(4, old + 5);
    assert_eq!(grows.raft.high_watermark(), Some(old + 5));

    // A voter that fell back does not move the high watermark back.
    let mut falls = committed(&[1, 2, 3].map(NodeId));
    let start = falls.raft.log_end().offset;
    falls.append(4);
    falls.synced();
    falls.fetched(2, start + 4);
    let known = Some(start + 4);
    assert_eq!(falls.raft.high_watermark(), known);
    falls.fetched(4, start + 4);
    request_to_add_4(&mut falls);
    show_life(&mut falls, &[(NodeId(2), start + 4), (NodeId(4), start + 4)]);
    falls.fetched(4, start);
    falls.synced();
    assert_eq!(falls.raft.high_watermark(), known, "of four, two have less");
    for (id, offset) in [(3, start + 1), (4, start + 1), (2, start + 5)] {
        falls.fetched(NodeId(id), offset);
        assert_eq!(falls.raft.high_watermark(), known);
    }
    falls.fetched(4, start + 5);
    assert_eq!(falls.raft.high_watermark(), Some(start + 5));
}

/// Found by reading Kafka's tests: a fetch without a directory id counted for the voter, whatever disk it came from.
/// For static quorums see `identity.rs`.
#[test]
fn fetch_without_known_directory_does_not_count() {
    for directory_id in [None, Some(Uuid::from_u128(7))] {
        let asking = ReplicaKey { id: NodeId(2), directory_id };
        let setup = Setup { dynamic: true, state: Some(epoch(4)), ..Setup::default() };
        let (mut leader, _) = setup.start();
        leader.lead();
        leader.synced();
        let end = leader.raft.log_end().offset;
        leader.claimed(asking, end);
        leader.confirm_directory(2);
        assert_eq!(leader.raft.high_watermark(), None, "{asking}");
        assert_eq!(leader.raft.view().observers.len(), 1, "{asking}");
    }
}

#[test]
fn removal_never_commits_beyond_remaining_majority() {
    // Of 1, 2 and 3, one with the whole log is removed: 2, or the leader itself.
    for gone in [2, 1] {
        let mut leader = committed(&[1, 2, 3].map(NodeId));
        let start = leader.raft.log_end().offset;
        leader.append(5);
        leader.synced();
        leader.ask(0, remove(NodeId(gone)));
        leader.fetched(2, start + 5);
        let known = Some(start + 5);
        assert_eq!(leader.raft.high_watermark(), known);
        show_life(&mut leader, &[(NodeId(2), start + 5), (NodeId(3), start)]);
        leader.synced();
        assert_eq!(leader.raft.high_watermark(), known, "without {gone}");
        leader.fetched(2, start + 6);
        for offset in [start + 4, start + 5] {
            leader.fetched(3, offset);
            assert_eq!(leader.raft.high_watermark(), known, "without {gone}: 3 at {offset}");
        }
        leader.fetched(3, start + 6);
        assert_eq!(leader.raft.high_watermark(), Some(start + 6), "without {gone}");
    }
}

#[test]
fn update_responses_contain_leader_and_epoch() {
    let mut leader = committed(&[1, 2, 3].map(NodeId));
    let ask = |leader: &mut Replica, request: UpdateRaftVoterRequest| {
        let actions = leader.ask(0, PeerRequest::UpdateRaftVoter(request));
        let AnyResponse::UpdateRaftVoter(response) = answered(&actions) else {
            panic!("{actions:?}")
        };
        let by = response.current_leader;
        let error = ErrorCode::from_code(response.error_code).expect("a known code");
        (error, by.leader_id, by.leader_epoch)
    };
    let good = || second_listener(2, 5);
    let nowhere = UpdateRaftVoterRequest { listeners: vec![], ..good() };
    let other = UpdateRaftVoterRequest { voter_directory_id: Uuid::from_u128(7), ..good() };
    for (request, error) in [
        (
            UpdateRaftVoterRequest { cluster_id: Some("".into()), ..good() },
            ErrorCode::InconsistentClusterId,
        ),
        (
            UpdateRaftVoterRequest { cluster_id: Some("x".into()), ..good() },
            ErrorCode::InconsistentClusterId,
        ),
        (
            UpdateRaftVoterRequest { current_leader_epoch: 4, ..nowhere.clone() },
            ErrorCode::FencedLeaderEpoch,
        ),
        (
            UpdateRaftVoterRequest { current_leader_epoch: 6, ..nowhere.clone() },
            ErrorCode::UnknownLeaderEpoch,
        ),
        (
            UpdateRaftVoterRequest { voter_directory_id: Uuid::ZERO, ..nowhere.clone() },
            ErrorCode::InvalidRequest,
        ),
        (nowhere, ErrorCode::InvalidRequest),
        (other, ErrorCode::VoterNotFound),
        (second_listener(9, 5), ErrorCode::VoterNotFound),
    ] {
        assert_eq!(ask(&mut leader, request.clone()), (error, 1, 5), "{request:?}");
    }
    let before = leader.raft.log_end();
    assert_eq!(ask(&mut leader, good()), (ErrorCode::None, 1, 5), "answered before the commit");
    assert!(leader.raft.log_end() > before);
    assert_eq!(leader.raft.voters().get(NodeId(2)).map(|v| v.listeners.len()), Some(2));
    assert_eq!(ask(&mut leader, good()), (ErrorCode::RequestTimedOut, 1, 5), "one at a time");

    let mut new = leading(&[1, 2, 3].map(NodeId));
    assert_eq!(ask(&mut new, good()), (ErrorCode::RequestTimedOut, 1, 5), "nothing committed yet");
    let (mut nobody, _) =
        Setup { dynamic: true, state: Some(epoch(5)), ..Setup::default() }.start();
    assert_eq!(ask(&mut nobody, good()), (ErrorCode::NotLeaderOrFollower, -1, 5));
    let (mut follower, _) =
        Setup { dynamic: true, state: Some(epoch(4)), ..Setup::default() }.start();
    follower.follow(3, 5);
    assert_eq!(ask(&mut follower, good()), (ErrorCode::NotLeaderOrFollower, 3, 5));
}

#[test]
fn empty_cluster_id_is_rejected() {
    for cluster in ["", "invalid-uuid"] {
        let mut leader = leading(&[1, 2].map(NodeId));
        let named = || Some(cluster.into());
        let request = AddRaftVoterRequest { cluster_id: named(), ..add_request(4) };
        let actions = leader.ask(1, PeerRequest::AddRaftVoter(request));
        assert_eq!(code(&actions), Some(ErrorCode::InconsistentClusterId));
        let request =
            RemoveRaftVoterRequest { cluster_id: named(), voter_id: 2, ..Default::default() };
        let actions = leader.ask(0, PeerRequest::RemoveRaftVoter(request));
        assert_eq!(code(&actions), Some(ErrorCode::InconsistentClusterId));
        assert_eq!(leader.raft.voters().ids(), [1, 2].map(NodeId));
    }
}

#[test]
fn voter_changes_wait_for_first_commit() {
    let late = Some(ErrorCode::RequestTimedOut);
    let add_4 = || PeerRequest::AddRaftVoter(add_request(4));
    // No record of this leader's epoch is committed, so an earlier leader's change may still take effect.
    let mut new = leading(&[1, 2, 3].map(NodeId));
    assert_eq!(code(&new.ask(1, add_4())), late);
    assert_eq!(code(&new.ask(0, remove(3))), late);
    let mut adding = committed(&[1, 2, 3].map(NodeId));
    adding.ask(1, add_4());
    assert_eq!(code(&adding.ask(1, PeerRequest::AddRaftVoter(add_request(5)))), late);
    assert_eq!(code(&adding.ask(0, remove(3))), late);
    let mut removing = committed(&[1, 2, 3].map(NodeId));
    assert_eq!(code(&removing.ask(0, remove(3))), None);
    assert_eq!(code(&removing.ask(0, remove(2))), late);
    assert_eq!(code(&removing.ask(1, add_4())), late);
    let end = removing.raft.log_end().offset;
    show_life(&mut removing, &[(NodeId(2), end)]);
    assert_eq!(removing.raft.voters().ids(), [1, 2].map(NodeId));
}

#[test]
fn kraft_version_upgrade_keeps_fetch_progress() {
    let mut leader = replica(epoch(4));
    leader.lead();
    leader.synced();
    leader.fetched(2, 11);
    assert_eq!(leader.raft.high_watermark(), Some(11));
    leader.fetched(3, 11);
    let upgrade = |leader: &mut Replica| {
        let event =
            Event::UpgradeKraftVersion { token: RequestId(0), level: 1, validate_only: false };
        let actions = leader.step(event);
        let error = actions.iter().find_map(|a| match a {
            Action::KraftVersionUpgrade { error, .. } => Some(*error),
            _ => None,
        });
        (error.expect("an answer"), actions)
    };
    assert_eq!(upgrade(&mut leader).0, ErrorCode::InvalidUpdateVersion, "none has reported");
    for (id, then) in [(2, ErrorCode::InvalidUpdateVersion), (3, ErrorCode::None)] {
        let request = PeerRequest::UpdateRaftVoter(second_listener(NodeId(id), 5));
        let AnyResponse::UpdateRaftVoter(response) = answered(&leader.ask(0, request)) else {
            panic!("another answer")
        };
        assert_eq!(response.error_code, 0);
        if then != ErrorCode::None {
            assert_eq!(upgrade(&mut leader).0, then, "3 has not reported");
        }
    }
    let (error, actions) = upgrade(&mut leader);
    assert_eq!((error, leader.raft.kraft_version()), (ErrorCode::None, 1));
    let [ControlRecord::KRaftVersion(1), ControlRecord::Voters(voters)] = &controls(&actions)[..]
    else {
        panic!("{actions:?}")
    };
    assert_eq!(voters.len(), 3);
    assert_eq!(leader.raft.voters(), &VoterSet::new([voter(1), updated(2), updated(3)]));
    leader.synced();
    assert_eq!(leader.raft.high_watermark(), Some(11));
    let (error, actions) = upgrade(&mut leader);
    assert_eq!(error, ErrorCode::None, "again: nothing to do");
    assert!(!actions.iter().any(|a| matches!(a, Action::AppendLog { .. })));
    leader.fetched(3, 13);
    assert_eq!(leader.raft.high_watermark(), Some(13), "counted under its directory now");
    // An update of a voter is still possible.
    let moved = UpdateRaftVoterRequest {
        listeners: second_listener(2, 5).listeners[..1].to_vec(),
        ..second_listener(2, 5)
    };
    let actions = leader.ask(0, PeerRequest::UpdateRaftVoter(moved));
    assert!(matches!(controls(&actions)[..], [ControlRecord::Voters(_)]));
}

fn updated(id: impl Into<NodeId>) -> quorate_raft::Voter {
    let id = id.into();
    let second = Endpoint { name: "SECOND".into(), host: format!("n{id}"), port: 9094 };
    let mut voter = voter(id);
    voter.listeners.push(second);
    voter
}

/// A Java leader (4.4) stops because of such an acknowledgement.
#[test]
fn removed_voter_may_still_respond_and_fetch() {
    let setup = Setup { dynamic: true, state: Some(epoch(4)), ..Setup::default() };
    let (mut leader, _) = setup.start();
    let actions = leader.until(Role::Prospective);
    let actions = leader.votes_for_me(&actions);
    let told = begin_requests(&leader.votes_for_me(&actions));
    let end = leader.raft.log_end().offset;
    leader.synced();
    leader.fetched(2, end);
    let waiting = FetchRequest { max_wait_ms: 500, ..fetch_by(key(3), 5, end, 5) };
    assert_eq!(leader.ask(18, PeerRequest::Fetch(waiting)), vec![], "parked");
    leader.ask(0, remove(3));
    show_life(&mut leader, &[(NodeId(2), end)]);
    leader.synced();
    leader.fetched(2, end + 1);
    assert_eq!(
        (leader.raft.voters().ids(), leader.raft.high_watermark()),
        (vec![NodeId(1), NodeId(2)], Some(end + 1))
    );
    // The acknowledgement of a node that has just been removed from the voters.
    let (rpc, _) = told.iter().find(|(_, id)| *id == NodeId(3)).copied().expect("3 was told");
    assert_eq!(leader.respond(rpc, begin_acknowledged(1, 5)), vec![]);
    assert_eq!(leader.raft.role(), Role::Leader);
    leader.append(1);
    leader.synced();
    leader.fetched(3, end + 2);
    assert_eq!(leader.raft.high_watermark(), Some(end + 1), "its fetches commit nothing");
    assert_eq!(metrics(&leader), (2, 1, Some(false)), "it is an observer");
    for _ in 0..20 {
        leader.fetched(2, end + 1);
        let actions = leader.timeout();
        assert!(
            begin_requests(&actions).iter().all(|(_, id)| *id != NodeId(3)),
            "it gets no BeginQuorumEpoch any more"
        );
    }
}

/// The first request has timed out. Its call to node 4 ends only now, and says nothing about node 5.
#[test]
fn outcome_of_earlier_request_does_not_count_for_next_one() {
    let mut leader = committed(&[1, 2, 3].map(NodeId));
    let first = AddRaftVoterRequest { timeout_ms: 100, ..add_request(4) };
    let rpc = probe(&leader.ask(1, PeerRequest::AddRaftVoter(first))).expect("a call to node 4");
    leader.ms += 100;
    assert_eq!(code(&leader.step(Event::Timeout)), Some(ErrorCode::RequestTimedOut));
    leader.ask(1, PeerRequest::AddRaftVoter(add_request(5)));
    let actions = leader.step(Event::Response { rpc, result: Err(RpcFailure::Timeout) });
    assert_eq!(code(&actions), None, "{actions:?}");
}

/// A broker fetches as an observer, and supports kraft.version 1.
#[test]
fn broker_is_not_added() {
    let mut leader = committed(&[1, 2].map(NodeId));
    let actions = leader.ask(1, PeerRequest::AddRaftVoter(add_request(4)));
    let mut response = supports(ErrorCode::None, Some((0, 1)));
    if let PeerResponse::ApiVersions(it) = &mut response {
        let api_key = quorate_protocol::ApiKey::Produce.id();
        it.api_keys.push(versions::ApiVersion { api_key, ..Default::default() });
    }
    let actions = leader.respond(probe(&actions).expect("4 is called"), response);
    assert_eq!(code(&actions), Some(ErrorCode::InvalidRequest));
}

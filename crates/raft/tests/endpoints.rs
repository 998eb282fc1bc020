//! The leader's address in responses: from the leader itself if it has reported one, else from the voter set.

use crate::replica::*;
use quorate_protocol::messages::{BeginQuorumEpochResponse, EndQuorumEpochResponse};
use quorate_protocol::messages::{
    begin_quorum_epoch_response, end_quorum_epoch_response, fetch_snapshot_response as snapshot,
};

const MOVED: (&str, u16) = ("moved", 7);
/// The address of node 3 in the voter set.
const LISTED: (&str, u16) = ("n3", 9093);

fn leader_of(replica: &Replica) -> Option<(NodeId, &str, u16)> {
    assert_eq!(replica.raft.leader_endpoint("OTHER"), None);
    replica.raft.leader_endpoint("CONTROLLER")
}

#[test]
fn leader_reports_its_own_listeners() {
    let second = Endpoint { name: "SECOND".into(), host: "s1".into(), port: 8 };
    let setup = Setup { more_listeners: vec![second], state: Some(epoch(4)), ..Setup::default() };
    let (mut leader, _) = setup.start();
    let actions = leader.lead();
    let begins = sent(&actions, |r| match r {
        PeerRequest::BeginQuorumEpoch(r) => Some(r.leader_endpoints.clone()),
        _ => None,
    });
    assert_eq!(begins.len(), 2);
    for (_, _, endpoints) in begins {
        let named: Vec<_> =
            endpoints.iter().map(|e| (e.name.as_str(), e.host.as_str(), e.port)).collect();
        assert_eq!(named, [("CONTROLLER", "n1", 9093), ("SECOND", "s1", 8)]);
    }
    assert_eq!(leader.raft.leader_endpoint("SECOND"), Some((NodeId(1), "s1", 8)));
}

/// Anybody can send it. Brokers and tools get the address in the voter set.
#[test]
fn address_in_begin_quorum_epoch_is_not_passed_on() {
    for leader_endpoints in [vec![], vec![moved()]] {
        let request = BeginQuorumEpochRequest { leader_endpoints, ..begin_request(3, 5) };
        let mut follower = replica(epoch(4));
        follower.ask(1, PeerRequest::BeginQuorumEpoch(request));
        assert_eq!(leader_of(&follower), Some((NodeId(3), LISTED.0, LISTED.1)));
    }
}

fn moved() -> begin::LeaderEndpoint {
    begin::LeaderEndpoint {
        name: "CONTROLLER".into(),
        host: MOVED.0.into(),
        port: MOVED.1,
        ..Default::default()
    }
}

/// The sender may be anybody. The leader is asked at its known address whether it has resigned.
#[test]
fn end_quorum_epoch_contains_no_endpoints() {
    let endpoint = end::LeaderEndpoint {
        name: "CONTROLLER".into(),
        host: MOVED.0.into(),
        port: MOVED.1,
        ..Default::default()
    };
    for endpoints in [vec![endpoint], vec![]] {
        let request = EndQuorumEpochRequest { leader_endpoints: endpoints, ..end_request(3, 5) };
        let mut follower = replica(epoch(4));
        let actions = follower.ask(1, PeerRequest::EndQuorumEpoch(request));
        let AnyResponse::EndQuorumEpoch(response) = answered(&actions) else { panic!() };
        assert_eq!(response.topics[0].partitions[0].error_code, 0);
        let listed = Some((NodeId(3), LISTED.0, LISTED.1));
        assert_eq!((follower.raft.epoch(), leader_of(&follower)), (5, listed));
    }
}

#[test]
fn vote_and_fetch_responses_contain_leader_endpoint() {
    for (told, known) in [(true, MOVED), (false, LISTED)] {
        let mut asking = replica(epoch(4));
        let requested = asking.until(Role::Prospective);
        let node = vote_response::NodeEndpoint {
            node_id: 3,
            host: MOVED.0.into(),
            port: MOVED.1,
            ..Default::default()
        };
        let node_endpoints = if told { vec![node] } else { vec![] };
        let refused = VoteResponse { node_endpoints, ..vote_refusal(3, 5) };
        asking.respond(sent_votes(&requested)[0].0, PeerResponse::Vote(refused));
        assert_eq!(leader_of(&asking), Some((NodeId(3), known.0, known.1)));

        let mut follower = replica(epoch(4));
        let (rpc, _) = follower.follow(2, 5);
        let node = fetch_response::NodeEndpoint {
            node_id: 3,
            host: MOVED.0.into(),
            port: MOVED.1.into(),
            ..Default::default()
        };
        let mut response = fetch_answer(fetch_response::PartitionData {
            error_code: ErrorCode::FencedLeaderEpoch.code(),
            current_leader: leader_is(3, 6),
            ..Default::default()
        });
        response.node_endpoints.extend(told.then_some(node));
        follower.respond(rpc, PeerResponse::Fetch(response));
        assert_eq!(leader_of(&follower), Some((NodeId(3), known.0, known.1)));
    }
}

#[test]
fn snapshot_responses_contain_leader_endpoint() {
    for (told, known) in [(true, MOVED), (false, LISTED)] {
        let mut follower = replica(epoch(4));
        let (rpc, _) = follower.follow(2, 5);
        let id = fetch_response::SnapshotId { end_offset: 20, epoch: 5, ..Default::default() };
        let offer = fetch_response::PartitionData {
            current_leader: leader_is(2, 5),
            snapshot_id: id,
            high_watermark: -1,
            ..Default::default()
        };
        let actions = follower.respond_to_fetch(rpc, offer);
        let requested =
            sent(&actions, |r| matches!(r, PeerRequest::FetchSnapshot(_)).then_some(()));
        let node = snapshot::NodeEndpoint {
            node_id: 3,
            host: MOVED.0.into(),
            port: MOVED.1,
            ..Default::default()
        };
        let mut response = chunk_answer(snapshot::PartitionSnapshot {
            error_code: ErrorCode::FencedLeaderEpoch.code(),
            current_leader: snapshot::LeaderIdAndEpoch {
                leader_id: 3,
                leader_epoch: 6,
                ..Default::default()
            },
            ..Default::default()
        });
        response.node_endpoints.extend(told.then_some(node));
        follower.respond(requested[0].0, PeerResponse::FetchSnapshot(response));
        assert_eq!(leader_of(&follower), Some((NodeId(3), known.0, known.1)));
    }
}

/// The receiver was notified that this node leads or led, and knows a newer leader. That leader is a voter, and its
/// address is in the voter set.
#[test]
fn epoch_responses_contain_leader_endpoint_only() {
    for resigns in [false, true] {
        let mut leader = replica(epoch(4));
        let mut actions = leader.lead();
        if resigns {
            actions = leader.step(Event::Shutdown);
        }
        let rpc = if resigns { end_requests(&actions)[0].0 } else { begin_requests(&actions)[0].0 };
        macro_rules! refused {
            ($api:ident, $response:ident, $parts:ident) => {
                PeerResponse::$api($response {
                    topics: vec![$parts::TopicData {
                        topic_name: TOPIC.into(),
                        partitions: vec![$parts::PartitionData {
                            error_code: ErrorCode::FencedLeaderEpoch.code(),
                            leader_id: 3,
                            leader_epoch: 6,
                            ..Default::default()
                        }],
                        ..Default::default()
                    }],
                    node_endpoints: vec![$parts::NodeEndpoint {
                        node_id: 3,
                        host: MOVED.0.into(),
                        port: MOVED.1,
                        ..Default::default()
                    }],
                    ..Default::default()
                })
            };
        }
        let result = match resigns {
            true => refused!(EndQuorumEpoch, EndQuorumEpochResponse, end_quorum_epoch_response),
            false => {
                refused!(BeginQuorumEpoch, BeginQuorumEpochResponse, begin_quorum_epoch_response)
            }
        };
        leader.respond(rpc, result);
        assert_eq!(leader.raft.epoch(), 6);
        if !resigns {
            assert_eq!(leader_of(&leader), Some((NodeId(3), LISTED.0, LISTED.1)));
        }
    }
}

/// The leader has moved, and cannot call this voter. Another voter may still know only the address in the voter set.
#[test]
fn voter_learns_the_new_address_of_its_leader_in_a_pre_vote() {
    let mut follower = replica(epoch(4));
    follower.follow(3, 5);
    for named in [MOVED, LISTED] {
        let requested = follower.until(Role::Prospective);
        let (host, port) = (named.0.into(), named.1);
        let node = vote_response::NodeEndpoint { node_id: 3, host, port, ..Default::default() };
        let refused = VoteResponse { node_endpoints: vec![node], ..vote_refusal(3, 5) };
        follower.respond(sent_votes(&requested)[0].0, PeerResponse::Vote(refused));
        assert_eq!(follower.raft.role(), Role::Follower);
        assert_eq!(leader_of(&follower), Some((NodeId(3), MOVED.0, MOVED.1)));
    }
}

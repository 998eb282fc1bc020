//! Invalid responses: nothing in them is used, the peer is called again after a pause, and the cause is logged once.

use crate::replica::*;
use quorate_protocol::messages::{
    BeginQuorumEpochResponse, EndQuorumEpochResponse, fetch_snapshot_response as snapshot,
};

fn lines<'a>(actions: &'a [Action]) -> Vec<&'a str> {
    let log = |action: &'a Action| match action {
        Action::Log { message, .. } => Some(message.as_str()),
        _ => None,
    };
    actions.iter().filter_map(log).collect()
}

fn fetched() -> fetch_response::PartitionData {
    fetch_response::PartitionData {
        current_leader: leader_is(2, 5),
        high_watermark: -1,
        ..Default::default()
    }
}

#[test]
fn invalid_fetch_response_is_logged_and_retried() {
    let snapshot =
        |end_offset, epoch| fetch_response::SnapshotId { end_offset, epoch, ..Default::default() };
    let part = |epoch, end_offset| fetch_response::EpochEndOffset {
        epoch,
        end_offset,
        ..Default::default()
    };
    let data = |base| encode_data_batch(base, 5, 1_700_000_000_000, &[Bytes::from_static(b"x")]);
    let with =
        |records: Bytes| fetch_response::PartitionData { records: Some(records), ..fetched() };
    for (response, why) in [
        (
            fetch_response::PartitionData { snapshot_id: snapshot(0, 0), ..fetched() },
            "the leader offers snapshot",
        ),
        (
            fetch_response::PartitionData { snapshot_id: snapshot(20, -1), ..fetched() },
            "the leader offers snapshot",
        ),
        (
            fetch_response::PartitionData { snapshot_id: snapshot(20, 6), ..fetched() },
            "the leader offers snapshot",
        ),
        (
            fetch_response::PartitionData { diverging_epoch: part(-1, 5), ..fetched() },
            "the point where the logs diverge",
        ),
        (
            fetch_response::PartitionData { diverging_epoch: part(4, 10), ..fetched() },
            "the point where the logs diverge",
        ),
        (with(data(11)), "does not follow the log's end"),
        (with(Bytes::from_static(b"nonsense")), "its first batch cannot be read"),
        (with(data(10).slice(..40)), "its first batch cannot be read"),
        (
            fetch_response::PartitionData {
                error_code: ErrorCode::InvalidRequest.code(),
                ..fetched()
            },
            "INVALID_REQUEST",
        ),
    ] {
        let mut replica = replica(epoch(4));
        let (rpc, _) = replica.follow(2, 5);
        let actions = replica.respond_to_fetch(rpc, response.clone());
        let [line] = lines(&actions)[..] else { panic!("{why}: {actions:?}") };
        assert!(
            line.contains(why) && line.contains("Fetch request to node 2 at n2:9093"),
            "{line}"
        );
        assert!(sent_fetch(&actions).is_none(), "{why}: a pause first");
        assert_eq!(replica.raft.log_end(), at(10, 4), "{why}");
        let again = replica.timeout();
        let (rpc, _) = sent_fetch(&again).expect("asked again");
        let actions = replica.respond_to_fetch(rpc, response);
        assert_eq!(lines(&actions), Vec::<&str>::new(), "{why}: logged once");
    }
}

/// Found by reading Kafka's tests. Every response used to postpone the fetch timeout, so a leader that had lost data
/// kept all its followers, and none of them got any records.
#[test]
fn leader_with_invalid_responses_is_given_up() {
    let snapshot_without_epoch = fetch_response::PartitionData {
        snapshot_id: fetch_response::SnapshotId { end_offset: 100, ..Default::default() },
        ..fetched()
    };
    let lost_data = fetch_response::PartitionData {
        diverging_epoch: fetch_response::EpochEndOffset {
            epoch: 2,
            end_offset: 7,
            ..Default::default()
        },
        ..fetched()
    };
    for (senseless, is_loss) in [(snapshot_without_epoch, false), (lost_data, true)] {
        let mut replica = replica(epoch(4));
        let (rpc, _) = replica.follow(2, 5);
        let committed = fetch_response::PartitionData { high_watermark: 9, ..fetched() };
        let start = replica.ms;
        let mut next = sent_fetch(&replica.respond_to_fetch(rpc, committed));
        let mut requested = 0;
        while replica.raft.role() == Role::Follower {
            if let Some((rpc, _)) = next {
                requested += 1;
                replica.respond_to_fetch(rpc, senseless.clone());
            }
            next = sent_fetch(&replica.timeout());
        }
        if is_loss {
            // It would take that leader's next snapshot.
            assert_eq!((requested, replica.raft.leader()), (1, None));
            replica.until(Role::Prospective);
            assert!(replica.ms - start <= 3000, "it waits {} ms", replica.ms - start);
        } else {
            assert!(requested > 3, "asked {requested} times");
            assert_eq!((replica.raft.role(), replica.ms - start), (Role::Prospective, 2000));
        }
        assert_eq!(replica.raft.log_end(), at(10, 4));
    }
}

#[test]
fn not_leader_error_is_not_logged() {
    for code in [
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::FencedLeaderEpoch,
        ErrorCode::BrokerNotAvailable,
    ] {
        let mut replica = replica(epoch(4));
        let (rpc, _) = replica.follow(2, 5);
        let response = fetch_response::PartitionData { error_code: code.code(), ..fetched() };
        assert_eq!(lines(&replica.respond_to_fetch(rpc, response)), Vec::<&str>::new(), "{code}");
    }
    for failure in [RpcFailure::Timeout, RpcFailure::Disconnected, RpcFailure::Refused] {
        let mut replica = replica(epoch(4));
        let (rpc, _) = replica.follow(2, 5);
        let actions = replica.step(Event::Response { rpc, result: Err(failure) });
        assert_eq!(lines(&actions), Vec::<&str>::new(), "{failure:?}");
    }
}

#[test]
fn top_level_errors_are_logged() {
    let code = ErrorCode::ClusterAuthorizationFailed.code();
    let mut follower = replica(epoch(4));
    let (rpc, _) = follower.follow(2, 5);
    let denied = PeerResponse::Fetch(FetchResponse { error_code: code, ..Default::default() });
    let actions = follower.respond(rpc, denied);
    assert!(lines(&actions)[0].contains("CLUSTER_AUTHORIZATION_FAILED"), "{actions:?}");
    assert_eq!(follower.raft.role(), Role::Follower, "it keeps following, and fetches again");

    let mut follower = replica(epoch(4));
    let (rpc, _) = follower.follow(2, 5);
    let result = Err(RpcFailure::Authentication);
    let actions = follower.step(Event::Response { rpc, result });
    assert!(lines(&actions)[0].contains("TLS or SASL failed"), "{actions:?}");

    let mut asking = replica(epoch(4));
    let actions = asking.until(Role::Prospective);
    let (rpc, _) = sent_votes(&actions)[0].clone();
    let denied = PeerResponse::Vote(VoteResponse { error_code: code, ..Default::default() });
    let actions = asking.respond(rpc, denied);
    assert!(lines(&actions)[0].contains("Vote request to"), "{actions:?}");

    let mut leader = replica(epoch(4));
    let actions = leader.lead();
    let begin = actions.iter().find_map(|a| match a {
        Action::Send { rpc, request: PeerRequest::BeginQuorumEpoch(_), .. } => Some(*rpc),
        _ => None,
    });
    let denied = BeginQuorumEpochResponse { error_code: code, ..Default::default() };
    let actions = leader.respond(begin.expect("told"), PeerResponse::BeginQuorumEpoch(denied));
    assert!(lines(&actions)[0].contains("BeginQuorumEpoch request to"), "{actions:?}");
    assert_eq!(leader.raft.role(), Role::Leader);

    let (mut resigned, actions) = Setup {
        state: Some(ElectionState { leader: Some(NodeId(1)), ..epoch(5) }),
        ..Setup::default()
    }
    .start();
    let end = actions.iter().find_map(|a| match a {
        Action::Send { rpc, request: PeerRequest::EndQuorumEpoch(_), .. } => Some(*rpc),
        _ => None,
    });
    let denied = EndQuorumEpochResponse { error_code: code, ..Default::default() };
    let actions = resigned.respond(end.expect("told"), PeerResponse::EndQuorumEpoch(denied));
    assert!(lines(&actions)[0].contains("EndQuorumEpoch request to"), "{actions:?}");
    let again = resigned.timeout();
    assert!(
        again
            .iter()
            .any(|a| matches!(a, Action::Send { request: PeerRequest::EndQuorumEpoch(_), .. })),
        "it is told again until it acknowledges"
    );
}

/// The last possible epoch would also be the quorum's last.
#[test]
fn impossible_epoch_is_ignored_and_logged_once() {
    let (mut replica, _) = Setup { state: Some(epoch(4)), ..Setup::default() }.start();
    let actions = replica.until(Role::Prospective);
    let before = replica.raft.epoch();
    let requested = sent_votes(&actions);
    assert_eq!(requested.len(), 2);
    let told: Vec<Action> = requested
        .into_iter()
        .flat_map(|(rpc, _)| replica.respond(rpc, granted(i32::MAX)))
        .collect();
    assert_eq!((replica.raft.role(), replica.raft.epoch()), (Role::Prospective, before));
    let lines = lines(&told);
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].contains("2147483647") && lines[0].contains("too far above"), "{lines:?}");
}

#[test]
fn begin_response_with_later_epoch_ends_leadership() {
    let mut leader = replica(epoch(4));
    let actions = leader.lead();
    let rpc = actions.iter().find_map(|a| match a {
        Action::Send { rpc, request: PeerRequest::BeginQuorumEpoch(_), .. } => Some(*rpc),
        _ => None,
    });
    let PeerResponse::BeginQuorumEpoch(mut response) = begin_acknowledged(-1, 9) else {
        unreachable!()
    };
    response.topics[0].partitions[0].error_code = ErrorCode::FencedLeaderEpoch.code();
    let actions = leader.respond(rpc.expect("told"), PeerResponse::BeginQuorumEpoch(response));
    assert!(actions.contains(&Action::LostLeadership { epoch: 5 }));
    assert_eq!((leader.raft.role(), leader.raft.epoch()), (Role::Unattached, 9));
}

/// A follower that was offered the snapshot at offset 20, epoch 5, and its request for it.
fn downloading() -> (Replica, RpcId) {
    let mut replica = replica(epoch(4));
    let (rpc, _) = replica.follow(2, 5);
    let id = fetch_response::SnapshotId { end_offset: 20, epoch: 5, ..Default::default() };
    let offer = fetch_response::PartitionData { snapshot_id: id, ..fetched() };
    let actions = replica.respond_to_fetch(rpc, offer);
    let rpc = sent_chunk_request(&actions).expect("it asks for the snapshot");
    (replica, rpc)
}

fn chunk(position: i64, bytes: &'static [u8], size: i64) -> snapshot::PartitionSnapshot {
    snapshot::PartitionSnapshot { size, position, ..whole_chunk(at(20, 5), bytes) }
}

const ID: OffsetAndEpoch = OffsetAndEpoch { offset: 20, epoch: 5 };

#[test]
fn snapshot_is_installed_after_last_chunk() {
    let (mut replica, rpc) = downloading();
    let actions = replica.respond_with_chunk(rpc, chunk(0, b"abcd", 6));
    let written = Action::WriteSnapshotChunk { id: ID, position: 0, bytes: Bytes::from("abcd") };
    assert_eq!(actions[0], written);
    let rpc = sent_chunk_request(&actions).expect("the rest");
    let actions = replica.respond_with_chunk(rpc, chunk(4, b"ef", 6));
    let written = Action::WriteSnapshotChunk { id: ID, position: 4, bytes: Bytes::from("ef") };
    assert_eq!(actions, vec![written, Action::InstallSnapshot { id: ID }]);
    assert_eq!(replica.raft.log_end(), at(10, 4), "not before it is checked");
    let event = Event::SnapshotInstalled { id: ID, voters: None, kraft_version: 0 };
    let actions = replica.step(event);
    assert!(actions.contains(&Action::HighWatermark { offset: 20 }));
    assert_eq!((replica.raft.log_start(), replica.raft.log_end()), (20, ID));
    let (_, fetch) = sent_fetch(&actions).expect("it continues after the snapshot");
    assert_eq!(fetch.topics[0].partitions[0].fetch_offset, 20);
}

#[test]
fn deleted_snapshot_ends_download() {
    for code in [ErrorCode::SnapshotNotFound, ErrorCode::PositionOutOfRange] {
        let (mut replica, rpc) = downloading();
        let gone = snapshot::PartitionSnapshot { error_code: code.code(), ..chunk(0, b"", 0) };
        let actions = replica.respond_with_chunk(rpc, gone);
        assert_eq!(actions[0], Action::DiscardSnapshot { id: ID }, "{code}");
        assert!(sent_fetch(&replica.timeout()).is_some(), "{code}");
    }
}

/// Kafka's leader responds like this if the snapshot is deleted while it prepares the response.
#[test]
fn response_without_snapshot_id_ends_download() {
    for (end_offset, epoch) in [(-1, 5), (20, -1)] {
        let (mut replica, rpc) = downloading();
        let none = snapshot::SnapshotId { end_offset, epoch, ..Default::default() };
        let response = snapshot::PartitionSnapshot { snapshot_id: none, ..chunk(0, b"", 0) };
        let actions = replica.respond_with_chunk(rpc, response);
        assert_eq!(actions, vec![Action::DiscardSnapshot { id: ID }]);
        let (_, fetch) = sent_fetch(&replica.timeout()).expect("a fetch instead");
        let p = &fetch.topics[0].partitions[0];
        assert_eq!((p.current_leader_epoch, p.fetch_offset, p.last_fetched_epoch), (5, 10, 4));
    }
}

#[test]
fn unrequested_snapshot_chunk_is_not_written() {
    let other = snapshot::SnapshotId { end_offset: 21, epoch: 5, ..Default::default() };
    for (wrong, what) in [
        (snapshot::PartitionSnapshot { snapshot_id: other, ..chunk(0, b"ab", 4) }, "another id"),
        (chunk(2, b"ab", 4), "another position"),
        (chunk(0, b"abcde", 4), "more than its size"),
        (chunk(0, b"", 4), "nothing"),
        (chunk(-1, b"ab", -4), "negative numbers"),
    ] {
        let (mut replica, rpc) = downloading();
        let actions = replica.respond_with_chunk(rpc, wrong);
        assert_eq!(lines(&actions).len(), 1, "{what}: {actions:?}");
        assert_eq!(actions.len(), 1, "{what}: {actions:?}");
        assert!(sent_chunk_request(&replica.timeout()).is_some(), "{what}: asked again");
    }
}

#[test]
fn snapshot_response_with_later_epoch_ends_download() {
    for (leader_id, role) in [(-1, Role::Unattached), (3, Role::Follower), (2, Role::Follower)] {
        let (mut replica, rpc) = downloading();
        let leader =
            snapshot::LeaderIdAndEpoch { leader_id, leader_epoch: 9, ..Default::default() };
        let news = snapshot::PartitionSnapshot {
            error_code: ErrorCode::FencedLeaderEpoch.code(),
            current_leader: leader,
            ..chunk(0, b"", 0)
        };
        let actions = replica.respond_with_chunk(rpc, news);
        assert_eq!((replica.raft.role(), replica.raft.epoch()), (role, 9));
        assert!(actions.contains(&Action::DiscardSnapshot { id: ID }));
        let (_, fetch) = sent_fetch(&actions).expect("it asks for records again");
        assert_eq!(fetch.topics[0].partitions[0].current_leader_epoch, 9);
        let known = NodeId::known(leader_id).map(|id| (id, 9));
        assert_eq!(replica.raft.leader(), known);
    }
    // A response of an earlier epoch is ignored.
    let (mut replica, rpc) = downloading();
    let leader = snapshot::LeaderIdAndEpoch { leader_id: 3, leader_epoch: 3, ..Default::default() };
    let old = snapshot::PartitionSnapshot {
        error_code: ErrorCode::UnknownLeaderEpoch.code(),
        current_leader: leader,
        ..chunk(0, b"", 0)
    };
    replica.respond_with_chunk(rpc, old);
    assert_eq!(replica.raft.leader(), Some((NodeId(2), 5)));
    assert!(sent_chunk_request(&replica.timeout()).is_some(), "it asks for the same again");
    // So is one that arrives when this replica is not a follower any more.
    let (mut replica, rpc) = downloading();
    replica.vote(vote(3, 9));
    assert_eq!(replica.respond_with_chunk(rpc, chunk(0, b"ab", 2)), vec![]);
}

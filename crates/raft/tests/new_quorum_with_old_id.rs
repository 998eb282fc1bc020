//! The leader has a snapshot for a voter, and only one of the voters that this one knows is still among the leader's.
//! Either the others were removed while this voter was away, or somebody formatted a lost disk again with its old
//! directory id (`--initial-controllers 3@n3:9093:ITS-OLD-ID`).

use crate::replica::*;
use quorate_protocol::UnknownTags;
use quorate_protocol::messages::fetch_response::{PartitionData, SnapshotId};
use quorate_protocol::own_tags::{ALONE_SINCE, SEVERAL_UNTIL, VOTER_DIRECTORIES};

#[test]
fn new_quorum_with_a_known_directory_id_replaces_nothing() {
    assert!(!takes_snapshot_of_three(&[key(3)]));
}

#[test]
fn removed_voter_recognises_its_quorum_by_former_voters() {
    assert!(takes_snapshot_of_three(&[key(1), key(2), key(3)]));
    assert!(takes_snapshot_of_three(&[key(2), key(3)]), "most of those that it knows are enough");
}

/// Voters 1 and 2 were removed and added again. Node 3 runs on a copy from the time in between, and its log has become the longer one.
#[test]
fn old_copy_of_the_only_voter_replaces_nothing() {
    let known = [key(1), key(2), key(3)];
    assert!(!takes_snapshot(&known, Some(10)));
    assert!(takes_snapshot(&known, Some(11)), "the others were removed after this log ended");
}

/// The last record of the log has made node 1 a voter, and it has acknowledged that record.
#[test]
fn new_voter_takes_no_snapshot_from_an_old_copy() {
    let added = || Setup {
        voters: vec![NodeId(2), NodeId(3)],
        later_voters: vec![(Some(9), quorate_raft::VoterSet::new([1, 2, 3].map(voter)))],
        committed: Some(at(8, 4)),
        ..Setup::default()
    };
    assert!(!takes_snapshot_as(added(), &[key(2), key(3)], Some(1)));
    assert!(takes_snapshot_as(added(), &[key(2), key(3)], Some(11)), "node 2 was removed later");
    assert!(takes_snapshot_as(added(), &[key(1), key(3)], Some(11)), "it knows this voter");
    assert!(!takes_snapshot_as(added(), &[key(3)], Some(11)), "it was formatted again");
}

/// Node 3 runs on a copy from before it added node 1, and has added others since.
#[test]
fn second_voter_takes_no_snapshot_from_a_leader_that_never_knew_it() {
    let two = || Setup {
        voters: vec![NodeId(1), NodeId(3)],
        committed: Some(at(10, 4)),
        ..Setup::default()
    };
    assert!(!takes_snapshot_as(two(), &[key(3), key(4)], None));
    assert!(takes_snapshot_as(two(), &[key(1), key(3), key(4)], None));
}

/// The first three voters of five were formatted with the original command, and have written a snapshot.
#[test]
fn later_voter_takes_no_snapshot_from_formatted_first_voters() {
    let takes = |last_change: i64| {
        let five = Setup {
            voters: (1..=5).map(NodeId).collect(),
            committed: Some(at(10, 4)),
            ..Setup::default()
        };
        let PeerResponse::DescribeQuorum(mut first) = describes_three(&[3, 4, 5].map(key), None)
        else {
            unreachable!()
        };
        let several = [&90i64.to_be_bytes()[..], &6i32.to_be_bytes(), &last_change.to_be_bytes()];
        first.topics[0].partitions[0].unknown_tags.insert(SEVERAL_UNTIL, several.concat().into());
        takes_snapshot_of(five, &PeerResponse::DescribeQuorum(first))
    };
    assert!(!takes(2));
    assert!(takes(10), "the others were removed after this log ended");
}

#[test]
fn second_static_voter_compares_with_the_list_of_its_log() {
    let takes = |elected_by: &[i32]| {
        let second = Setup {
            voters: NodeId::list(&[1, 3]),
            leader_voters: vec![(7, NodeId::list(elected_by))],
            committed: Some(at(10, 4)),
            known_voters: vec![key(3)],
            ..Setup::default()
        };
        takes_snapshot_as(second, &[key(3)], None)
    };
    assert!(takes(&[3]));
    assert!(!takes(&[1, 3]), "that is an old copy from before the second voter");
}

fn takes_snapshot_of_three(known: &[ReplicaKey]) -> bool {
    takes_snapshot(known, None)
}

/// Voter 1 of 1, 2 and 3 follows node 3, which is the only voter now and has known these voters.
fn takes_snapshot(known: &[ReplicaKey], alone_since: Option<i64>) -> bool {
    takes_snapshot_as(Setup { committed: Some(at(10, 4)), ..Setup::default() }, known, alone_since)
}

fn takes_snapshot_as(setup: Setup, known: &[ReplicaKey], alone_since: Option<i64>) -> bool {
    takes_snapshot_of(setup, &describes_three(known, alone_since))
}

fn takes_snapshot_of(setup: Setup, described: &PeerResponse) -> bool {
    let dynamic = setup.leader_voters.is_empty();
    let (mut one, _) = Setup { dynamic, state: Some(epoch(4)), ..setup }.start();
    one.ignores_describe = true;
    let offer = PartitionData {
        snapshot_id: SnapshotId { end_offset: 50, epoch: 6, ..Default::default() },
        current_leader: leader_is(3, 6),
        ..Default::default()
    };
    let mut actions = one.begin(3, 6).1;
    while one.ms < 3000 {
        let mut next = Vec::new();
        for action in actions {
            let Action::Send { rpc, request, .. } = action else { continue };
            match request {
                PeerRequest::FetchSnapshot(_) => return true,
                PeerRequest::Fetch(_) => next.extend(one.respond_to_fetch(rpc, offer.clone())),
                PeerRequest::DescribeQuorum(_) => {
                    next.extend(one.respond(rpc, described.clone()));
                }
                _ => {}
            }
        }
        actions = if next.is_empty() { one.timeout() } else { next };
    }
    false
}

fn describes_three(known: &[ReplicaKey], alone_since: Option<i64>) -> PeerResponse {
    let PeerResponse::DescribeQuorum(mut response) = described(3, 6, key(3).directory_id) else {
        unreachable!()
    };
    let partition = &mut response.topics[0].partitions[0];
    partition.current_voters[0].log_end_offset = 90;
    let directory = |key: &ReplicaKey| key.directory_id.unwrap_or_default().as_u128().to_be_bytes();
    let named =
        known.iter().flat_map(|key| [&key.id.0.to_be_bytes()[..], &directory(key)].concat());
    let mut tags = UnknownTags::default();
    tags.insert(VOTER_DIRECTORIES, named.collect::<Vec<u8>>().into());
    if let Some(offset) = alone_since {
        tags.insert(ALONE_SINCE, offset.to_be_bytes().to_vec().into());
    }
    partition.unknown_tags = tags;
    PeerResponse::DescribeQuorum(response)
}

/// A copy of its disk may be put back after the quorum has grown.
#[test]
fn only_static_voter_says_since_when_it_is_alone() {
    let (mut one, _) = Setup { voters: vec![NodeId(1)], ..Setup::default() }.start();
    one.synced();
    let mut request = describe_request();
    request.topics[0].partitions[0].unknown_tags.insert(VOTER_DIRECTORIES, Bytes::new());
    let actions = one.ask(2, PeerRequest::DescribeQuorum(request));
    let AnyResponse::DescribeQuorum(response) = answered(&actions) else { panic!("{actions:?}") };
    let mut tags = response.topics[0].partitions[0].unknown_tags.iter();
    let since = tags.find(|(tag, _)| *tag == ALONE_SINCE).map(|(_, it)| it.to_vec());
    assert_eq!(since, Some(11i64.to_be_bytes().to_vec()), "after its first record as the leader");
}

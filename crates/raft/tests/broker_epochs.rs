//! Kafka's brokers never return to an earlier epoch. So they learn only epochs that the quorum cannot lose with one disk.

use crate::replica::*;
use quorate_protocol::messages::FetchSnapshotRequest;
use quorate_protocol::messages::fetch_response::PartitionData;

const BROKER: i32 = 101;

/// The leader and epoch that a fetch by this node in epoch 4 learns.
fn told(voter: &mut Replica, id: i32) -> (i32, i32) {
    let actions = voter.ask(18, PeerRequest::Fetch(fetch_by(key(id), 4, 0, 0)));
    let AnyResponse::Fetch(response) = answered(&actions) else { panic!() };
    let leader = &response.responses[0].partitions[0].current_leader;
    (leader.leader_id, leader.leader_epoch)
}

/// If this disk is lost, the other voters continue in epoch 5, and the broker would never follow them.
#[test]
fn broker_learns_no_epoch_that_only_one_voter_has() {
    let mut voter = replica(epoch(4));
    voter.vote(vote(2, 16_435));
    assert_eq!(told(&mut voter, 3), (-1, 16_435), "voters need it");
    assert_eq!(told(&mut voter, BROKER), (-1, 4));

    let request = FetchSnapshotRequest { replica_id: BROKER, ..chunk_request(4, at(10, 4)) };
    let actions = voter.ask(1, PeerRequest::FetchSnapshot(request));
    let AnyResponse::FetchSnapshot(response) = answered(&actions) else { panic!() };
    assert_eq!(response.topics[0].partitions[0].current_leader.leader_epoch, 4);
}

/// Any process can send BeginQuorumEpoch.
#[test]
fn broker_learns_of_a_leader_once_that_has_responded() {
    let mut voter = replica(epoch(4));
    let (rpc, _) = voter.follow(2, 9);
    assert_eq!(told(&mut voter, BROKER), (-1, 4));
    let nothing = PartitionData { current_leader: leader_is(2, 9), ..Default::default() };
    voter.respond_to_fetch(rpc, nothing);
    assert_eq!(told(&mut voter, BROKER), (2, 9));
}

/// The broker would otherwise wait for its fetch timeout, if this leader shuts down.
#[test]
fn former_leader_sends_brokers_to_the_next_epoch() {
    let mut leader = replica(epoch(4));
    leader.lead();
    assert_eq!(told(&mut leader, BROKER), (1, 5));
    leader.vote(vote(2, 60));
    assert_eq!(told(&mut leader, BROKER), (-1, 6));
}

/// The other voters have elected a leader, and only the brokers still reach this one.
#[test]
fn leader_that_is_cut_off_sends_brokers_to_the_next_epoch() {
    let mut leader = replica(epoch(4));
    leader.lead();
    leader.until(Role::Prospective);
    assert_eq!(told(&mut leader, BROKER), (-1, 6));
    assert_eq!(told(&mut leader, 3), (-1, 5), "it must not disturb a leader of that epoch");
}

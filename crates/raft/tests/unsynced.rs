//! Records that a replica has only in memory must never count as acknowledged.

use crate::replica::*;
use crate::support::{Kind, World, directory};
use std::time::Duration;

/// Node 2 has just made node 1 a voter, but node 1 has not fetched that record yet. Its disk stalls for longer than the
/// fetch timeout.
#[test]
fn named_fetch_never_claims_unsynced_records() {
    let setup = Setup {
        voters: vec![NodeId(2), NodeId(3)],
        dynamic: true,
        state: Some(epoch(5)),
        ..Setup::default()
    };
    let (mut replica, _) = setup.start();
    let (rpc, _) = replica.follow(2, 5);
    let records = encode_data_batch(10, 5, 1_700_000_000_000, &vec![Bytes::from_static(b"x"); 2]);
    let actions = replica.respond_to_fetch(
        rpc,
        fetch_response::PartitionData {
            current_leader: leader_is(2, 5),
            high_watermark: 10,
            records: Some(records),
            ..Default::default()
        },
    );
    assert!(sent_fetch(&actions).is_none(), "it waits for its disk");
    // `Persisted` does not arrive.
    for _ in 0..10 {
        let actions = replica.timeout();
        for (_, to, fetch) in sent(&actions, |r| match r {
            PeerRequest::Fetch(r) => Some(r.clone()),
            _ => None,
        }) {
            let p = &fetch.topics[0].partitions[0];
            assert!(
                fetch.replica_state.replica_id == -1 || p.fetch_offset <= 10,
                "as {:?} it reports to node {to} in epoch {} that it has everything up to {}; synced is 10",
                replica.raft.role(),
                p.current_leader_epoch,
                p.fetch_offset
            );
        }
    }
}

/// The same in a whole quorum. It would violate the simulation's own rule ("committed records are synced on a
/// majority").
#[test]
fn stalled_disk_never_counts_as_synced() {
    for seed in 0..8 {
        let mut world = World::new(Kind::Dynamic, &[1, 2].map(NodeId), seed);
        let leader = world.settle();
        world.add_node(3, directory(3));
        world.start(3);
        assert!(world.run_until(Duration::from_secs(20), World::is_settled));
        world.run(Duration::from_secs(1));
        // From now on node 3's disk takes ten seconds, and the other voter is cut off.
        world.stalled.insert(NodeId(3));
        world.partition(&[vec![NodeId(3 - leader.0)], vec![leader, NodeId(3)]]);
        world.append(leader, 1);
        // After two seconds it considers node 3 lost, and looks for a leader. As an observer, it does no harm yet.
        world.run(Duration::from_millis(2200));
        // Now it becomes a voter.
        world.request(leader, 1, PeerRequest::AddRaftVoter(add_request(3)));
        world.run(Duration::from_millis(4000));
    }
}

fn claims(actions: &[Action]) -> Option<i64> {
    let (_, fetch) = sent_fetch(actions)?;
    (fetch.replica_state.replica_id == 1).then(|| fetch.topics[0].partitions[0].fetch_offset)
}

/// Voter 1 lost its disk and is catching up (decision 0003). Its fetches may already count as acknowledgements. Its new
/// disk stalls.
#[test]
fn recovering_voter_never_claims_unsynced_records() {
    let state = ElectionState { epoch: 4, recovering: true, ..Default::default() };
    let (mut replica, actions) = Setup { state: Some(state), ..Setup::default() }.start();
    for (rpc, _) in sent_votes(&actions) {
        replica.respond(rpc, refused(-1, 4));
    }
    let (_, actions) = replica.begin(2, 5);
    let (rpc, _) =
        sent_fetch(&actions).or_else(|| sent_fetch(&replica.timeout())).expect("a fetch");
    let records = encode_data_batch(10, 5, 1_700_000_000_000, &vec![Bytes::from_static(b"x"); 2]);
    let data = fetch_response::PartitionData {
        current_leader: leader_is(2, 5),
        high_watermark: 20,
        records: Some(records),
        ..Default::default()
    };
    let actions = replica.respond_to_fetch(rpc, data);
    assert_eq!(claims(&actions), None, "it waits for its disk");
    for _ in 0..10 {
        if replica.raft.next_timeout().is_none() {
            return;
        }
        let actions = replica.timeout();
        assert!(
            claims(&actions).is_none_or(|end| end <= 10),
            "{:?}: {actions:?}",
            replica.raft.role()
        );
    }
}

/// A voter that can be elected, and a late second copy of the leader's own vote request.
#[test]
fn late_vote_request_claims_no_unsynced_records() {
    let mut replica = replica(epoch(4));
    assert!(replica.vote(vote(2, 5)).0.vote_granted);
    let (rpc, _) = replica.follow(2, 5);
    let records = encode_data_batch(10, 5, 1_700_000_000_000, &vec![Bytes::from_static(b"x"); 2]);
    let data = fetch_response::PartitionData {
        current_leader: leader_is(2, 5),
        high_watermark: 10,
        records: Some(records),
        ..Default::default()
    };
    let actions = replica.respond_to_fetch(rpc, data);
    assert_eq!(claims(&actions), None, "it waits for its disk");
    let (_, actions) = replica.vote(vote(2, 5));
    assert!(claims(&actions).is_none_or(|end| end <= 10), "{:?}: {actions:?}", replica.raft.role());
}

/// Only voter 2 has the last record, and the leader's disk is slow. Its sync allows the removal of voter 2.
#[test]
fn sync_commits_nothing_with_the_voter_that_it_removes() {
    use crate::kip_853_leader::{committed, show_life};
    let mut leader = committed(&[1, 2, 3].map(NodeId));
    let end = leader.raft.log_end().offset;
    leader.append(1);
    show_life(&mut leader, &[(NodeId(2), end + 1), (NodeId(3), end + 1)]);
    leader.append(1);
    leader.ask(0, PeerRequest::RemoveRaftVoter(remove_request(2)));
    show_life(&mut leader, &[(NodeId(2), end + 2), (NodeId(3), end + 1)]);
    assert_eq!(leader.raft.voters().len(), 3);
    leader.synced();
    assert_eq!((leader.raft.voters().len(), leader.raft.high_watermark()), (2, Some(end + 1)));
}

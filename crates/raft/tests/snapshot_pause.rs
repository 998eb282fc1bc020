//! A snapshot that cannot be stored, because the disk is full or the data is damaged.

use crate::replica::*;
use fetch_response::{LeaderIdAndEpoch, PartitionData, SnapshotId};

const SNAPSHOT: OffsetAndEpoch = OffsetAndEpoch { offset: 5000, epoch: 4 };

/// The response of the leader of epoch 5 to a fetch: the records have been deleted.
fn take_the_snapshot() -> PartitionData {
    PartitionData {
        high_watermark: 6000,
        current_leader: LeaderIdAndEpoch { leader_id: 2, leader_epoch: 5, ..Default::default() },
        snapshot_id: SnapshotId {
            end_offset: SNAPSHOT.offset,
            epoch: SNAPSHOT.epoch,
            ..Default::default()
        },
        ..Default::default()
    }
}

/// Follows 2, which offers only a snapshot, until `until`. Returns the times of the snapshot fetches. Each snapshot is
/// rejected.
fn fetch_in_vain(node: &mut Replica, mut actions: Vec<Action>, until: u64) -> Vec<u64> {
    let mut attempts = Vec::new();
    while node.ms < until {
        assert_eq!(node.raft.leader(), Some((NodeId(2), 5)), "it keeps fetching from its leader");
        actions = if let Some((rpc, _)) = sent_fetch(&actions) {
            node.respond_to_fetch(rpc, take_the_snapshot())
        } else if let Some(rpc) = sent_chunk_request(&actions) {
            attempts.push(node.ms);
            let actions = node.respond_with_chunk(rpc, whole_chunk(SNAPSHOT, b"abc"));
            assert!(actions.iter().any(|it| matches!(it, Action::InstallSnapshot { .. })));
            node.step(Event::SnapshotRejected { id: SNAPSHOT })
        } else {
            node.timeout()
        };
    }
    attempts
}

#[test]
fn rejected_snapshots_are_fetched_ever_less_often() {
    let mut node = replica(epoch(4));
    let (_, actions) = node.begin(2, 5);
    let attempts = fetch_in_vain(&mut node, actions, 10 * 60_000);
    let pauses: Vec<u64> = attempts.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(pauses[0] < 100, "a damaged one is fetched again at once: {pauses:?}");
    assert!(pauses.windows(2).all(|pair| pair[1] + 10 >= pair[0]), "{pauses:?}");
    assert!(attempts.len() < 25, "{} downloads in ten minutes", attempts.len());
    let last = *pauses.last().expect("several attempts");
    assert!((59_000..62_000).contains(&last), "at most a minute: {last}");
}

/// Kafka's leader of a static quorum names only node ids, which a majority with new disks has too.
#[test]
fn snapshot_of_another_log_is_not_fetched_again() {
    let setup = Setup { state: Some(epoch(4)), committed: Some(at(10, 4)), ..Setup::default() };
    let (mut node, _) = setup.start();
    let (mut downloads, mut said) = (0, String::new());
    for epoch in [5, 6] {
        let (_, mut actions) = node.begin(2, epoch);
        while node.raft.leader() == Some((NodeId(2), epoch)) {
            assert!(node.ms < 60_000, "it still follows in epoch {epoch}");
            actions = node.identify_leader(actions);
            said += &warnings(&actions);
            actions = if let Some((rpc, _)) = sent_fetch(&actions) {
                let mut response = take_the_snapshot();
                response.current_leader.leader_epoch = epoch;
                node.respond_to_fetch(rpc, response)
            } else if let Some(rpc) = sent_chunk_request(&actions) {
                downloads += 1;
                node.respond_with_chunk(rpc, whole_chunk(SNAPSHOT, b"abc"));
                node.step(Event::SnapshotOfOtherLog { id: SNAPSHOT })
            } else {
                node.timeout()
            };
            said += &warnings(&actions);
        }
    }
    assert_eq!((downloads, node.saved_mark.refused_epoch), (1, Some(5)), "{said}");
    assert!(said.contains("none of the topics") && said.contains("replace-controller"), "{said}");
    assert_eq!(node.raft.log_end(), at(10, 4));
}

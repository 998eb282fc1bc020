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

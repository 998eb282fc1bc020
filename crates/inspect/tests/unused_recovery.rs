//! What `recover` saves, so that its node can tell later whether the recovery was a mistake.

use crate::recovery_of_bad_disks::{request, three};
use quorate_base::{CommittedMark, NodeId, ReplicaKey, UnusedLog, Uuid};
use quorate_inspect::recover::{execute, plan};
use quorate_inspect::{InspectOptions, Inspection, inspect};
use quorate_storage::{CommittedStore, FileDisk};
use std::sync::Arc;

/// Recovers one of three voters that has this mark. Returns the last epoch of its old log too.
fn recovered_with(mark: CommittedMark) -> (Inspection, i32) {
    let golden = three();
    let look = || inspect(&InspectOptions::of(&golden[0].root));
    let mark = CommittedMark { end: look().log_end(), ..mark };
    CommittedStore::new(Arc::new(FileDisk), &golden[0].root).save(mark).expect("can be written");
    let found = plan(&request(&golden[..1])).expect("a plan");
    execute(&found, None, "T", 1000).expect("it is recovered");
    (look(), found.end.epoch)
}

#[test]
fn recovered_voter_knows_the_former_ones_and_is_unused() {
    let former = ReplicaKey { id: NodeId(9), directory_id: Some(Uuid::from_u128(9)) };
    let (after, from_epoch) =
        recovered_with(CommittedMark { voters: vec![former], ..Default::default() });
    assert!(after.known_voters.contains(&former), "{:?}", after.known_voters);
    assert_eq!(after.vote.own.and_then(|it| it.unused), Some(UnusedLog::Recovered { from_epoch }));
}

#[test]
fn last_copy_does_not_count_as_unused() {
    let (after, _) = recovered_with(CommittedMark { refused_epoch: Some(9), ..Default::default() });
    assert_eq!(after.vote.own.expect("a vote file").unused, None);
}

/// Only one of two voters has met the mistaken recovery. The log of the other one is kept.
#[test]
fn undone_recovery_does_not_count_as_unused() {
    let golden = three();
    let first = plan(&request(&golden[..2])).expect("a plan");
    let other = golden[..2].iter().find(|it| it.root != first.source().directory).expect("two");
    let refused_recovery = Some(quorate_base::RECOVERY_EPOCH_MARGIN + first.end.epoch);
    let mark = CommittedMark { refused_recovery, ..CommittedMark::default() };
    CommittedStore::new(Arc::new(FileDisk), &other.root).save(mark).expect("can be written");
    let found = plan(&request(&golden[..2])).expect("a plan");
    assert_eq!(
        (found.undoes, &found.source().directory),
        (refused_recovery, &first.source().directory)
    );
    execute(&found, None, "T", 1000).expect("it is recovered");
    let after = inspect(&InspectOptions::of(&found.source().directory));
    assert_eq!(after.vote.own.expect("a vote file").unused, None);
}

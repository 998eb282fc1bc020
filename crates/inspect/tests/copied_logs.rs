//! Directories that a controller would not trust at its next start.

use crate::golden::Golden;
use quorate_base::{Attempt, NodeId, OffsetAndEpoch, ReplicaKey};
use quorate_inspect::recover::{Request, plan};
use quorate_inspect::{InspectOptions, inspect};
use quorate_storage::{CommittedStore, ElectionState, FileDisk, QuorumStateVersion, VoteStore};
use std::sync::Arc;

#[test]
fn log_with_a_copied_or_deleted_mark_does_not_count_for_a_majority() {
    let both = [1, 2].map(|id| Golden::new(&format!("4.3.0-3controllers-killed9/c{id}")));
    let directories = both.iter().map(|it| it.root.clone()).collect();
    let request =
        Request { directories, attempt: Attempt::from_number(1_800_000_000), ..Request::default() };
    let may_lose = || !plan(&request).expect("a plan").may_lose.is_empty();
    assert!(!may_lose());
    let (disk, Golden { root, dir, .. }) = (Arc::new(FileDisk), &both[1]);
    let other = ReplicaKey { id: NodeId(1), directory_id: None };
    let mark = CommittedStore::new(disk.clone(), root).of_replica(other);
    mark.save(OffsetAndEpoch::default()).unwrap();
    assert!(may_lose(), "copied");
    std::fs::remove_file(mark.path()).unwrap();
    let vote = ElectionState { epoch: 1, ..ElectionState::default() };
    VoteStore::new(disk.clone(), root, dir).save(&vote, QuorumStateVersion::V1).unwrap();
    assert!(may_lose(), "deleted");
    for file in [root.join("quorate.vote"), dir.join("quorum-state")] {
        std::fs::remove_file(file).unwrap();
    }
    assert!(may_lose(), "the votes too");
    for recovering in [true, false] {
        let mut mark = quorate_base::CommittedMark::default();
        mark.vote_limits.recovering = recovering;
        CommittedStore::new(disk.clone(), root).save(mark).unwrap();
        assert_eq!(may_lose(), recovering, "only the votes");
    }
}

fn is_problem(golden: &Golden) -> bool {
    let found = inspect(&InspectOptions::of(&golden.root));
    found.findings.iter().any(|it| it.severity().is_problem())
}

#[test]
fn old_mark_does_not_hide_damage_in_kafkas_records() {
    let golden = Golden::new("4.3.0/controller-1");
    CommittedStore::new(Arc::new(FileDisk), &golden.root).save(OffsetAndEpoch::default()).unwrap();
    let segment = golden.dir.join("00000000000000000000.log");
    let mut bytes = std::fs::read(&segment).unwrap();
    bytes[70] ^= 1;
    std::fs::write(&segment, bytes).unwrap();
    let text = inspect(&InspectOptions::of(&golden.root)).to_text();
    assert!(is_problem(&golden) && !text.contains("torn-tail"), "{text}");
}

#[test]
fn unreadable_mark_or_lock_is_a_problem() {
    for name in ["quorate.committed", ".lock"] {
        let golden = Golden::new("4.3.0/controller-1");
        assert!(!is_problem(&golden));
        // Permissions would not stop root, but a link to itself does.
        let _ = std::fs::remove_file(golden.root.join(name));
        std::os::unix::fs::symlink(name, golden.root.join(name)).unwrap();
        assert!(is_problem(&golden), "{name}");
    }
}

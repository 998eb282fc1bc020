//! The operator runs `recover` on a copy, and puts back any part of its result.

use crate::golden::Golden;
use crate::recovery_of_bad_disks::{request, three};
use quorate_base::{CommittedMark, NodeId, Prng};
use quorate_inspect::recover::{execute, plan};
use quorate_storage::{
    COMMITTED, FileDisk, METADATA_DIR, NodeDir, NodeDirConfig, QuorumStateVersion, StorageError,
    VOTE, open_node_dir,
};
use std::process::Command;
use std::sync::Arc;

fn start(golden: &Golden) -> Result<NodeDir, StorageError> {
    let (root, log) = (golden.root.clone(), Default::default());
    let config =
        NodeDirConfig { root, other_roots: vec![], node_id: NodeId(1), cluster_id: None, log };
    open_node_dir(Arc::new(FileDisk), &config, &mut Prng::new(1), 0)
}

/// A voter that Quorate has run on, and that was never recovered.
fn voter() -> Golden {
    let [golden, ..] = three();
    let dir = start(&golden).expect("a good directory");
    dir.votes.save(&dir.election, QuorumStateVersion::V1).expect("can be written");
    let mark = CommittedMark { last_recovery: Some(0), ..dir.log_end.into() };
    dir.committed_store.save(mark).expect("can be written");
    golden
}

#[test]
fn no_part_of_a_recovery_hides_it() {
    let copy = [voter()];
    let recovery = plan(&request(&copy)).expect("a plan");
    execute(&recovery, None, "T", 1000).expect("can be written");
    for chosen in 0..8 {
        let node = voter();
        let names = [METADATA_DIR, VOTE, COMMITTED].into_iter().enumerate();
        let names = Vec::from_iter(names.filter(|it| chosen >> it.0 & 1 == 1).map(|it| it.1));
        for name in &names {
            let (from, to) = (copy[0].root.join(name), node.root.join(name));
            let mut replace = Command::new("sh");
            replace.args(["-c", r#"rm -r "$1" && cp -a "$0" "$1""#]).args([from, to]);
            assert!(replace.status().expect("sh runs").success());
        }
        match start(&node) {
            Ok(dir) if names.contains(&METADATA_DIR) => {
                let reported = dir.committed.and_then(|it| it.last_recovery);
                assert_eq!(reported, Some(recovery.epoch), "{names:?}");
            }
            Ok(_) => assert!(!names.contains(&VOTE), "{names:?}"),
            Err(error) => {
                let is_mix = matches!(
                    error,
                    StorageError::MixedFiles { .. } | StorageError::LogBeforeRecovery { .. }
                );
                assert!(is_mix, "{names:?}: {error}");
                assert!((1..3).contains(&names.len()), "{names:?}: {error}");
            }
        }
    }
}

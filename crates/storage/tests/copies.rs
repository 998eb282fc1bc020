//! Directories that somebody has copied from another node.

use crate::files::{text, write};
use crate::support::{load_fixture, open};
use quorate_base::{CommittedMark, NodeId, Prng};
use quorate_storage::{
    Disk, ElectionState, LogConfig, MemDisk, NodeDir, NodeDirConfig, QuorumStateVersion,
    StorageError, open_node_dir,
};
use std::path::Path;
use std::sync::Arc;

/// Somebody replaces a lost disk by a copy of another controller's, and gives it the lost one's ids.
#[test]
fn copy_of_another_nodes_directory_is_rejected() {
    let disk = load_fixture("4.3.0/controller-1");
    let dir = open(&disk, 1).unwrap();
    dir.votes.save(&dir.election, QuorumStateVersion::V1).unwrap();
    drop(dir);
    open(&disk, 1).unwrap();
    let meta = text(&disk, "/meta.properties");
    disk.remove(Path::new("/meta.properties")).unwrap();
    write(&disk, "/meta.properties", &meta.replace("node.id=1", "node.id=3"));
    let error = open(&disk, 3).unwrap_err();
    assert!(
        matches!(error, StorageError::CopyOfNode { node_id: NodeId(3), voter: NodeId(1), .. }),
        "{error}"
    );
    // It may be the original, and moving two swapped disks away would cost the majority.
    assert!(error.to_string().contains("write node.id=1 into that file again"), "{error}");
    assert_eq!(error.exit_code(), 3);
}

/// The same, and the vote files are deleted. The copy may lack records that the lost disk has acknowledged.
#[test]
fn copy_with_another_nodes_committed_mark_has_to_catch_up() {
    let disk = load_fixture("4.3.0/controller-1");
    let dir = open(&disk, 1).unwrap();
    dir.committed_store.save(dir.log_end).unwrap();
    let mut mark = CommittedMark::from(dir.log_end);
    mark.vote_limits.recovering = true;
    drop(dir);
    disk.remove(Path::new("/__cluster_metadata-0/quorum-state")).unwrap();
    assert!(!open(&disk, 1).unwrap().election.recovering);
    let meta = text(&disk, "/meta.properties");
    write(&disk, "/meta.properties", &meta.replace("node.id=1", "node.id=3"));
    // A restart changes nothing, even without the vote.
    for deletes_vote in [false, true, false] {
        let dir = open(&disk, 3).unwrap();
        assert_eq!((dir.election.recovering, dir.committed.as_ref()), (true, Some(&mark)));
        if deletes_vote {
            disk.remove(Path::new("/quorate.vote")).unwrap();
        }
    }
    let dir = open(&disk, 3).unwrap();
    let caught_up = ElectionState { recovering: false, ..dir.election.clone() };
    dir.votes.save(&caught_up, QuorumStateVersion::V1).unwrap();
    drop(dir);
    assert!(!open(&disk, 3).unwrap().election.recovering);
}

#[test]
fn copied_vote_is_not_given_again() {
    let disk = load_fixture("4.3.0/controller-1");
    let voted = Some(quorate_base::ReplicaKey { id: NodeId(5), directory_id: None });
    let state = ElectionState { epoch: 1000, voted, ..ElectionState::default() };
    open(&disk, 1).unwrap().votes.save(&state, QuorumStateVersion::V1).unwrap();
    disk.remove(Path::new("/quorate.vote")).unwrap();
    for _ in ["first start", "restart"] {
        assert_eq!(open(&disk, 1).unwrap().election.voted.map(|it| it.id), Some(NodeId(1)));
    }
}

/// Copies the files of a node like `cp`, which syncs nothing. Checks that a power cut after `start` loses none of them.
fn assert_durable_after(start: impl Fn(&MemDisk)) {
    let original = load_fixture("4.3.0/controller-1");
    let dir = open(&original, 1).unwrap();
    dir.votes.save(&dir.election, QuorumStateVersion::V1).unwrap();
    let state = |dir: NodeDir| (dir.meta, dir.election, dir.log_end, dir.newest_snapshot);
    let expected = state(dir);
    for seed in 0..20 {
        let copy = MemDisk::new();
        for dir in ["/", "/__cluster_metadata-0"].map(Path::new) {
            copy.create_dir_all(dir).unwrap();
            for path in original.list(dir).unwrap().into_iter().map(|it| dir.join(it)) {
                let file = original.open_read(&path).unwrap();
                let mut bytes = vec![0; usize::try_from(file.len().unwrap()).unwrap()];
                file.read_at(&mut bytes, 0).unwrap();
                copy.create(&path).unwrap().write_at(&bytes, 0).unwrap();
            }
        }
        start(&copy);
        copy.crash_in_any_order(&mut Prng::new(seed));
        assert_eq!(state(open(&copy, 1).unwrap()), expected, "seed {seed}");
    }
}

/// The guide says to copy a directory to a new disk. A node then acknowledged records on top of files that were only in memory.
#[test]
fn start_makes_a_fresh_copy_durable() {
    assert_durable_after(|copy| drop(open(copy, 1).unwrap()));
}

#[test]
fn failed_sync_of_a_copy_is_repeated() {
    assert_durable_after(|copy| {
        copy.set_failing_syncs(true);
        open(copy, 1).unwrap_err();
        copy.set_failing_syncs(false);
        open(copy, 1).unwrap();
    });
}

#[test]
fn start_syncs_the_properties_of_other_directories() {
    for seed in 0..20 {
        let disk = load_fixture("4.3.0/controller-1");
        let meta = text(&disk, "/meta.properties");
        disk.create_dir_all(Path::new("/data")).unwrap();
        let copy = disk.create(Path::new("/data/meta.properties")).unwrap();
        copy.write_at(meta.as_bytes(), 0).unwrap();
        let config = NodeDirConfig {
            root: "/".into(),
            other_roots: vec!["/data".into()],
            node_id: NodeId(1),
            cluster_id: None,
            log: LogConfig::default(),
        };
        open_node_dir(Arc::new(disk.clone()), &config, &mut Prng::new(1), 0).unwrap();
        disk.crash_in_any_order(&mut Prng::new(seed));
        assert_eq!(text(&disk, "/data/meta.properties"), meta, "seed {seed}");
    }
}

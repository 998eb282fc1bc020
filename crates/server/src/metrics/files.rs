//! The state of the log directory's files and file system. It is checked at intervals, on another thread than the
//! sockets, because a disk may be slow.

use nix::unistd::{AccessFlags, access};
use quorate_base::NodeId;
use quorate_storage::{
    COMMITTED, DiskSpace, FileDisk, LOCK, META_PROPERTIES, PARTITION_METADATA, QUORUM_STATE,
    StorageError, VOTE, VoteStore, parse_quorum_state, parse_vote, why_unusable,
};
use std::fs;
use std::path::Path;
use std::sync::Arc;

/// The result of one check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskStatus {
    /// Bytes that this process can still write to the file system.
    pub disk_free_bytes: Option<u64>,
    /// The size of the file system.
    pub disk_size_bytes: Option<u64>,
    /// How many of the two vote files exist, are valid, and have the newest epoch; `None` before the first vote was
    /// saved.
    pub valid_vote_files: Option<u64>,
    /// Why the next start would refuse the vote files, and how to repair them.
    pub damaged_vote: Option<String>,
    /// A small file that the next start may not open, and how to repair it.
    pub forbidden_file: Option<String>,
}

impl DiskStatus {
    /// Checks the log directory `root` of this node. The metadata log is in `metadata_dir`.
    pub fn look(node: NodeId, root: &Path, metadata_dir: &Path) -> DiskStatus {
        let space = DiskSpace::of(root).ok();
        let vote = VoteStore::new(Arc::new(FileDisk), root, metadata_dir).of_node(node).load();
        let damage = vote.err().filter(|it| {
            matches!(it, StorageError::BadFile { .. } | StorageError::CopyOfNode { .. })
        });
        DiskStatus {
            disk_free_bytes: space.map(|it| it.free_bytes),
            disk_size_bytes: space.map(|it| it.size_bytes),
            valid_vote_files: valid_vote_files(root, metadata_dir),
            forbidden_file: forbidden_file(root, metadata_dir),
            damaged_vote: damage.map(|it| it.to_string()),
        }
    }
}

/// This must not open `.lock`: closing it would release the lock of this process.
fn forbidden_file(root: &Path, metadata_dir: &Path) -> Option<String> {
    let of_log = [PARTITION_METADATA, QUORUM_STATE].map(|it| metadata_dir.join(it));
    let mut read =
        [META_PROPERTIES, VOTE, COMMITTED].map(|it| root.join(it)).into_iter().chain(of_log);
    let lock = root.join(LOCK);
    read.find_map(|path| why_unusable(&path, &fs::read(&path).err()?))
        .or_else(|| why_unusable(&lock, &access(&lock, AccessFlags::W_OK).err()?.into()))
}

fn valid_vote_files(root: &Path, metadata_dir: &Path) -> Option<u64> {
    let first = count_homes(root, metadata_dir);
    // The two files are written one after the other. If one is behind, it may be written right now, so this reads
    // both again.
    if first == Some(2) { first } else { count_homes(root, metadata_dir) }
}

fn count_homes(root: &Path, metadata_dir: &Path) -> Option<u64> {
    let kafka = fs::read_to_string(metadata_dir.join(QUORUM_STATE));
    let own = fs::read_to_string(root.join(VOTE));
    if kafka.is_err() && own.is_err() {
        return None;
    }
    let kafka = kafka.ok().and_then(|text| parse_quorum_state(&text).ok()).map(|it| it.epoch);
    let own = own.ok().and_then(|text| parse_vote(&text).ok()).map(|it| it.epoch);
    let newest = kafka.max(own);
    Some([kafka, own].iter().filter(|it| it.is_some() && **it == newest).count() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_storage::{ElectionState, QuorumStateVersion};

    #[test]
    #[cfg(target_os = "linux")]
    fn file_without_permission_is_seen() {
        let root = tempfile::tempdir().unwrap();
        let look = || DiskStatus::look(NodeId(1), root.path(), root.path()).forbidden_file;
        assert_eq!(look(), None);
        // Not even root may write it.
        std::os::unix::fs::symlink("/proc/sys/kernel/ostype", root.path().join(LOCK)).unwrap();
        assert!(look().is_some_and(|it| it.contains(LOCK)));
        // Its first page fails like a bad sector.
        std::os::unix::fs::symlink("/proc/self/mem", root.path().join(COMMITTED)).unwrap();
        assert!(look().is_some_and(|it| it.contains(COMMITTED)));
        // Not even root may read it.
        std::os::unix::fs::symlink("/proc/sys/vm/drop_caches", root.path().join(META_PROPERTIES))
            .unwrap();
        assert!(look().is_some_and(|it| it.contains(META_PROPERTIES)));
    }

    #[test]
    fn a_lost_damaged_or_stale_home_of_the_vote_is_seen() {
        let root = std::env::temp_dir().join(format!("quorate-files-{}", std::process::id()));
        let metadata_dir = root.join("__cluster_metadata-0");
        fs::create_dir_all(&metadata_dir).unwrap();
        let homes = || DiskStatus::look(NodeId(1), &root, &metadata_dir).valid_vote_files;
        assert_eq!(homes(), None);
        let store = VoteStore::new(Arc::new(FileDisk), &root, &metadata_dir);
        let state = |epoch| ElectionState { epoch, ..ElectionState::default() };
        store.save(&state(7), QuorumStateVersion::V1).unwrap();
        assert_eq!(homes(), Some(2));
        let of_other = VoteStore::new(Arc::new(FileDisk), &root, &metadata_dir).of_node(NodeId(2));
        of_other.save(&state(7), QuorumStateVersion::V1).unwrap();
        assert!(DiskStatus::look(NodeId(1), &root, &metadata_dir).damaged_vote.is_some());
        let stale = fs::read(root.join(VOTE)).unwrap();
        store.save(&state(8), QuorumStateVersion::V1).unwrap();
        fs::write(root.join(VOTE), stale).unwrap();
        assert_eq!(homes(), Some(1));
        fs::write(root.join(VOTE), "damaged").unwrap();
        assert_eq!(homes(), Some(1));
        fs::remove_file(metadata_dir.join(QUORUM_STATE)).unwrap();
        assert_eq!(homes(), Some(0));
        let facts = DiskStatus::look(NodeId(1), &root, &metadata_dir);
        assert!(facts.disk_free_bytes.unwrap() <= facts.disk_size_bytes.unwrap());
        fs::remove_dir_all(&root).unwrap();
    }
}

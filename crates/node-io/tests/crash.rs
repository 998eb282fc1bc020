//! The states that a crash can leave on disk.

use bytes::Bytes;
use quorate_base::{NodeId, Now, OffsetAndEpoch, Prng, Time, Uuid};
use quorate_node::LogAppend;
use quorate_node_io::{append, recover, sync};
use quorate_protocol::batch::{encode_control_batch, encode_data_batch};
use quorate_protocol::control::ControlRecord;
use quorate_raft::{Config, Raft};
use quorate_storage::{
    BOOTSTRAP_SNAPSHOT_ID, Disk, ElectionState, FormatSpec, LogConfig, MemDisk, NodeDir,
    NodeDirConfig, QuorumStateVersion, SnapshotVoters, StorageError, format, open_node_dir,
};
use std::sync::Arc;

const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qg";
const NOW_MS: i64 = 1_800_000_000_000;

fn open(disk: &MemDisk) -> Result<NodeDir, StorageError> {
    let config = NodeDirConfig {
        root: "/data".into(),
        other_roots: Vec::new(),
        node_id: NodeId(1),
        cluster_id: Some(CLUSTER.to_owned()),
        log: LogConfig { segment_bytes: 1 << 30, segment_ms: i64::MAX },
    };
    open_node_dir(Arc::new(disk.clone()), &config, &mut Prng::new(1), NOW_MS)
}

fn formatted() -> MemDisk {
    let mem = MemDisk::new();
    let disk: Arc<dyn Disk> = Arc::new(mem.clone());
    let spec = FormatSpec::new(CLUSTER, NodeId(1), "/data");
    format(&disk, &spec, NOW_MS, &mut Prng::new(1)).expect("an empty disk");
    mem
}

fn write(dir: &mut NodeDir, epoch: i32, records: usize) -> OffsetAndEpoch {
    let value = Bytes::from_static(b"\x01\x0c\x00");
    let base_offset = dir.log.log_end();
    let bytes = encode_data_batch(base_offset, epoch, NOW_MS, &vec![value; records]);
    let end_offset = base_offset + records as i64;
    let batch = LogAppend { base_offset, end_offset, epoch, append_time_ms: NOW_MS, bytes };
    append(&mut dir.log, &batch).expect("there is room")
}

/// A data batch that raises the epoch would count as damage.
fn begin_epoch(dir: &mut NodeDir, epoch: i32) -> OffsetAndEpoch {
    begin_epoch_with(dir, epoch, 1)
}

fn begin_epoch_with(dir: &mut NodeDir, epoch: i32, voter_count: i32) -> OffsetAndEpoch {
    let (leader_id, base_offset) = (NodeId(1), dir.log.log_end());
    let (voters, granting_voters) = ((1..=voter_count).map(NodeId).collect(), vec![leader_id]);
    let record = ControlRecord::LeaderChange { leader_id, voters, granting_voters };
    let bytes = encode_control_batch(base_offset, epoch, NOW_MS, &[record]);
    let end_offset = base_offset + 1;
    let batch = LogAppend { base_offset, end_offset, epoch, append_time_ms: NOW_MS, bytes };
    append(&mut dir.log, &batch).expect("there is room")
}

fn start_raft(dir: &NodeDir) {
    let recovered = recover(dir).expect("readable");
    let mut config = Config::new(NodeId(1), Uuid::from_u128(1), CLUSTER);
    config.static_voters = Some((1..=3).map(|id| (NodeId(id), "h".to_owned(), 9093)).collect());
    let now = Now { time: Time::ZERO, wall_ms: NOW_MS };
    Raft::new(config, recovered.raft, now, &mut Vec::new());
}

/// This voter's log ends at 50 in epoch 4, written by a leader that no other voter followed. The leader of epoch 5
/// sends its snapshot (80, epoch 3). The process dies after the snapshot is renamed and before the log is reset.
#[test]
fn node_restarts_after_crash_during_snapshot_installation() {
    let disk = formatted();
    let mut dir = open(&disk).expect("just formatted");
    write(&mut dir, 3, 49);
    let end = begin_epoch(&mut dir, 4);
    sync(&mut dir.log, end).expect("a healthy disk");
    let id = OffsetAndEpoch { offset: 80, epoch: 3 };
    let voters = SnapshotVoters::Static;
    let writer = dir.snapshots.create(id, NOW_MS, NOW_MS, &voters, &mut Prng::new(2));
    writer.and_then(|writer| writer.finish()).expect("there is room");
    drop(dir);
    let dir = open(&disk).expect("the directory opens");
    start_raft(&dir);
    assert_eq!(dir.reader.log_end(), 80, "restarted at the snapshot");
}

/// Three batches are written, none synced, and the power fails during the write-back. A disk may write the last page
/// first, and missing pages read as zeros. None of these batches was acknowledged.
#[test]
fn node_restarts_after_out_of_order_writes() {
    let disk = formatted();
    let mut dir = open(&disk).expect("just formatted");
    let synced = write(&mut dir, 1, 3);
    sync(&mut dir.log, synced).expect("a healthy disk");
    let from = dir.reader.size_bytes() as usize;
    write(&mut dir, 1, 2000);
    let to = dir.reader.size_bytes() as usize;
    write(&mut dir, 1, 2000);
    drop(dir);
    let path = std::path::Path::new("/data/__cluster_metadata-0/00000000000000000000.log");
    let file = disk.open_write(path).expect("it is there");
    file.write_at(&vec![0; to - from], from as u64).expect("there is room");
    file.sync().expect("a healthy disk");
    let dir = open(&disk).map_err(|error| error.to_string()).expect("it starts");
    assert_eq!(dir.reader.log_end(), 3);
    let copy = disk.len("/data/quorate.truncated.2003-1.log".as_ref()).expect("a healthy disk");
    assert_eq!(copy, Some((to - from) as u64), "it may be damage, and the last copy");
}

/// A clean-up job has emptied the mark, and perhaps the segment. The vote files show that the node is not new.
#[test]
fn voter_without_its_mark_does_not_trust_its_log() {
    for empties_log in [false, true] {
        let disk = formatted();
        let mut dir = open(&disk).expect("just formatted");
        let state = ElectionState { epoch: 1, ..ElectionState::default() };
        dir.votes.save(&state, QuorumStateVersion::V0).expect("there is room");
        let end = write(&mut dir, 1, 3);
        sync(&mut dir.log, end).expect("a healthy disk");
        let mark = dir.committed_store.path().to_owned();
        drop(dir);
        assert!(!open(&disk).expect("intact").election.recovering);
        disk.create(&mark).expect("can be emptied");
        if empties_log {
            let log = "/data/__cluster_metadata-0/00000000000000000000.log";
            disk.create(log.as_ref()).expect("can be emptied");
        }
        // The second start finds a mark again.
        for _ in 0..2 {
            let dir = open(&disk).expect("it starts");
            assert!(dir.election.recovering);
            assert_eq!(dir.committed.is_some_and(|it| !it.voters.is_empty()), empties_log);
        }
    }
}

#[test]
fn first_voters_are_needed_only_without_a_snapshot() {
    let disk = formatted();
    let mut dir = open(&disk).expect("just formatted");
    disk.create(&dir.snapshots.path(BOOTSTRAP_SNAPSHOT_ID)).expect("an empty file");
    assert!(matches!(recover(&dir), Err(StorageError::Corrupt { .. })));
    // The log still starts at 0, so the first snapshot is not deleted.
    let id = write(&mut dir, 3, 80);
    sync(&mut dir.log, id).expect("a healthy disk");
    let voters = SnapshotVoters::Static;
    let writer = dir.snapshots.create(id, NOW_MS, NOW_MS, &voters, &mut Prng::new(2));
    writer.and_then(|writer| writer.finish()).expect("there is room");
    drop(dir);
    assert_eq!(recover(&open(&disk).expect("it opens")).expect("readable").image_id, id);
}

#[test]
fn start_finishes_the_deletion_of_an_old_copy() {
    let disk = formatted();
    let paths = ["quorate.truncated.5-1.log.deleted", "quorate.truncated.9-2.log", "other.deleted"]
        .map(|name| std::path::Path::new("/data").join(name));
    for path in &paths {
        disk.create(path).expect("there is room");
    }
    open(&disk).expect("it starts");
    assert_eq!(paths.map(|it| disk.len(&it).expect("readable").is_some()), [false, true, true]);
}

#[test]
fn only_the_last_list_of_kafkas_leaders_counts() {
    let disk = formatted();
    let mut dir = open(&disk).expect("just formatted");
    for (epoch, voter_count) in [(1, 1), (2, 2), (3, 1)] {
        begin_epoch_with(&mut dir, epoch, voter_count);
    }
    assert_eq!(recover(&dir).unwrap().raft.leader_voters.len(), 3);
    drop(dir);
    disk.create("/data/__cluster_metadata-0/00000000000000000000.timeindex".as_ref()).unwrap();
    // The first start may fail, for example because the port is in use.
    drop(open(&disk));
    let dir = open(&disk).expect("intact");
    assert_eq!(recover(&dir).unwrap().raft.leader_voters, [(2, vec![NodeId(1)])]);
}

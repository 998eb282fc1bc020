//! Retention on a disk that fails in the middle.

use bytes::Bytes;
use quorate_base::{NodeId, OffsetAndEpoch, Prng};
use quorate_node::{Event, LogAppend};
use quorate_node_io::{append, apply_retention, recover, sync};
use quorate_protocol::batch::encode_data_batch;
use quorate_storage::{
    Disk, FormatSpec, LogConfig, MemDisk, NodeDir, NodeDirConfig, Retention, SnapshotVoters,
    format, open_node_dir,
};
use std::sync::Arc;

const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qg";
const NOW_MS: i64 = 1_800_000_000_000;
const SMALL: Retention =
    Retention { max_bytes: Some(1), max_ms: None, min_ms: None, free_bytes: None };

/// A directory with one batch per segment up to offset 6, and snapshots at 2 and 4.
fn directory(disk: &MemDisk) -> NodeDir {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let mut prng = Prng::new(1);
    let spec = FormatSpec::new(CLUSTER, NodeId(1), "/data");
    format(&disk, &spec, NOW_MS, &mut prng).expect("an empty disk");
    let config = NodeDirConfig {
        root: "/data".into(),
        other_roots: Vec::new(),
        node_id: NodeId(1),
        cluster_id: Some(CLUSTER.to_owned()),
        log: LogConfig { segment_bytes: 1, segment_ms: i64::MAX },
    };
    let mut dir = open_node_dir(disk, &config, &mut prng, NOW_MS).expect("just formatted");
    let value = Bytes::from_static(b"\x01\x0c\x00");
    for base_offset in 0..6 {
        // Each batch has a new epoch, so the epoch checkpoint changes with the log's start.
        let epoch = 1 + base_offset as i32;
        let bytes = encode_data_batch(base_offset, epoch, NOW_MS, std::slice::from_ref(&value));
        let end_offset = base_offset + 1;
        let batch = LogAppend { base_offset, end_offset, epoch, append_time_ms: NOW_MS, bytes };
        let written = append(&mut dir.log, &batch).expect("there is room");
        let news = sync(&mut dir.log, written).expect("a healthy disk");
        assert!(matches!(news, Event::Persisted { end } if end == written));
    }
    for offset in [2, 4] {
        let id = OffsetAndEpoch { offset, epoch: offset as i32 };
        let voters = SnapshotVoters::Static;
        let writer = dir.snapshots.create(id, NOW_MS, NOW_MS, &voters, &mut prng);
        writer.and_then(|writer| writer.finish()).expect("there is room");
    }
    dir
}

#[test]
fn partly_failed_retention_reports_new_start() {
    let disk = MemDisk::new();
    let mut dir = directory(&disk);
    disk.set_failing_syncs(true);
    let retained = apply_retention(&mut dir.log, &dir.snapshots, SMALL, NOW_MS, &[]);
    assert!(retained.failure.is_some(), "a removal cannot be synced");
    assert_eq!(dir.reader.log_start(), 4);
    let events = retained.into_events();
    assert!(matches!(events[..], [Event::LogStartMoved { start: 4 }]), "{events:?}");

    disk.set_failing_syncs(false);
    let retained = apply_retention(&mut dir.log, &dir.snapshots, SMALL, NOW_MS, &[]);
    assert!(retained.failure.is_none());
    let events = retained.into_events();
    let [Event::SnapshotsDeleted { ids }] = &events[..] else { panic!("{events:?}") };
    assert!(ids.iter().any(|id| id.offset == 2), "{ids:?}");
    assert_eq!(recover(&dir).expect("all is well").raft.log.start, 4);
}

#[test]
fn retention_finishes_on_a_full_disk() {
    let disk = MemDisk::new();
    let mut dir = directory(&disk);
    disk.set_full(true);
    let retained = apply_retention(&mut dir.log, &dir.snapshots, SMALL, NOW_MS, &[]);
    assert!(retained.failure.is_none(), "{:?}", retained.failure);
    assert_eq!(dir.reader.log_start(), 4);
    assert_eq!(dir.snapshots.list().unwrap(), [OffsetAndEpoch { offset: 4, epoch: 4 }]);
}

#[test]
fn snapshot_with_readers_keeps_its_log() {
    let disk = MemDisk::new();
    let mut dir = directory(&disk);
    let read = OffsetAndEpoch { offset: 2, epoch: 2 };
    let retained = apply_retention(&mut dir.log, &dir.snapshots, SMALL, NOW_MS, &[read]);
    assert!(retained.failure.is_none());
    assert!(dir.reader.log_start() <= 2);
    assert!(dir.snapshots.list().expect("a healthy disk").contains(&read));
}

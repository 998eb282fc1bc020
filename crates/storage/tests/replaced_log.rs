//! A leader's snapshot replaces the log. The snapshot may come from a wrong quorum.

use bytes::Bytes;
use quorate_base::{OffsetAndEpoch, Prng};
use quorate_protocol::MetadataRecord;
use quorate_protocol::batch::encode_data_batch;
use quorate_storage::{
    Disk, FormatSpec, LogConfig, MemDisk, NodeDir, NodeDirConfig, format, open_node_dir,
};
use std::path::Path;
use std::sync::Arc;

fn open(disk: &MemDisk, root: &Path) -> NodeDir {
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let spec = FormatSpec::new("Kb3vZ0aYTnWq1g7cQ2m5xA", 1.into(), root);
    format(&shared, &spec, 0, &mut Prng::new(5)).unwrap();
    let config = NodeDirConfig {
        root: root.to_owned(),
        other_roots: Vec::new(),
        node_id: 1.into(),
        cluster_id: None,
        log: LogConfig { segment_bytes: 1 << 20, segment_ms: i64::MAX },
    };
    open_node_dir(shared, &config, &mut Prng::new(1), 0).unwrap()
}

/// The node may have crashed before it saved that these changes were committed.
#[test]
fn truncated_changes_are_kept() {
    let (disk, root) = (MemDisk::new(), Path::new("/a"));
    let mut dir = open(&disk, root);
    let idle = [MetadataRecord::NoOp(Default::default()).encode_framed(0).unwrap()];
    dir.log.append(&encode_data_batch(0, 1, 1, &idle), 0).unwrap();
    assert_eq!(dir.log.copy_before_truncation(0).unwrap(), None);
    for epoch in 1..=15 {
        let change = encode_data_batch(1, epoch, 1, &[Bytes::from_static(b"x")]);
        let tail = [change, encode_data_batch(2, epoch, 1, &idle)].concat();
        dir.log.append(&tail.clone().into(), 0).unwrap();
        let path = dir.log.copy_before_truncation(1).unwrap().unwrap();
        dir.log.truncate_to(1).unwrap();
        let after_power_cut = disk.fork();
        after_power_cut.crash(&mut Prng::new(1));
        let file = after_power_cut.open_read(&path).unwrap();
        let mut kept = vec![0; file.len().unwrap() as usize];
        file.read_at(&mut kept, 0).unwrap();
        assert_eq!(kept, tail);
    }
    let names = disk.list(root).unwrap();
    let has = |epoch| names.contains(&format!("quorate.truncated.1-{epoch}.log"));
    assert_eq!((1..=15).filter(|it| has(*it)).collect::<Vec<_>>(), Vec::from_iter(5..=15));
}

#[test]
fn three_replaced_logs_are_kept() {
    let (disk, root) = (MemDisk::new(), Path::new("/a"));
    let mut dir = open(&disk, root);
    for epoch in 1..=5 {
        let end = dir.log.log_end();
        dir.log.append(&encode_data_batch(end, epoch, 1, &[Bytes::from_static(b"x")]), 0).unwrap();
        let id = OffsetAndEpoch { offset: end + 10, epoch };
        dir.log.reset_to_snapshot(id).unwrap();
    }
    let names = disk.list(root).unwrap();
    let kept: Vec<&String> = names.iter().filter(|name| name.contains("replaced")).collect();
    let expected = [
        "quorate.replaced.10-1.00000000000000000000.log",
        "quorate.replaced.40-4.00000000000000000030.log",
        "quorate.replaced.50-5.00000000000000000040.log",
    ];
    assert_eq!(kept, expected);

    // The next quorum has lower offsets. The log that it replaces is the newest one all the same.
    let end = dir.log.log_end();
    dir.log.append(&encode_data_batch(end, 6, 1, &[Bytes::from_static(b"x")]), 0).unwrap();
    dir.log.reset_to_snapshot(OffsetAndEpoch { offset: 7, epoch: 6 }).unwrap();
    let names = disk.list(root).unwrap();
    assert!(names.iter().any(|name| name.starts_with("quorate.replaced.7-6.")), "{names:?}");
}

/// A file cannot be renamed from one file system to another. Linux has a second one in `/dev/shm`.
#[cfg(target_os = "linux")]
#[test]
fn log_on_another_file_system_is_kept() {
    let (home, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir_in("/dev/shm").unwrap());
    let (disk, root): (Arc<dyn Disk>, _) = (Arc::new(quorate_storage::FileDisk), home.path());
    let spec = FormatSpec::new("Kb3vZ0aYTnWq1g7cQ2m5xA", 1.into(), root);
    format(&disk, &spec, 0, &mut Prng::new(5)).unwrap();
    std::os::unix::fs::symlink(other.path(), root.join("__cluster_metadata-0")).unwrap();
    let config = NodeDirConfig {
        root: root.to_owned(),
        other_roots: Vec::new(),
        node_id: 1.into(),
        cluster_id: None,
        log: LogConfig::default(),
    };
    let mut dir = open_node_dir(disk.clone(), &config, &mut Prng::new(1), 0).unwrap();
    let batch = encode_data_batch(0, 1, 1, &[Bytes::from_static(b"x")]);
    dir.log.append(&batch, 0).unwrap();
    dir.log.reset_to_snapshot(OffsetAndEpoch { offset: 10, epoch: 1 }).unwrap();
    let folder = other.path().join("quorate.replaced");
    let kept = folder.join("quorate.replaced.10-1.00000000000000000000.log");
    assert_eq!(std::fs::read(kept).unwrap(), batch);
    assert!(!other.path().join("00000000000000000000.log").exists());
    let replaced_in = |dir: &Path| {
        let names = disk.list(dir).unwrap();
        let by =
            names.iter().filter_map(|it| it.strip_prefix("quorate.replaced.")?.split_once('.'));
        by.map(|(by, _)| by.to_owned()).collect::<Vec<_>>()
    };
    assert!(replaced_in(root).is_empty(), "the log directory may have no room");

    // An earlier release has copied a log there. It is one of the three.
    std::fs::write(root.join("quorate.replaced.15-1.00000000000000000000.log"), "x").unwrap();
    for (end, epoch) in [(10, 2), (20, 3), (30, 4)] {
        dir.log.append(&encode_data_batch(end, epoch, 1, &[Bytes::from_static(b"x")]), 0).unwrap();
        dir.log.reset_to_snapshot(OffsetAndEpoch { offset: end + 10, epoch }).unwrap();
    }
    assert_eq!(replaced_in(&folder), ["10-1", "30-3", "40-4"]);
    assert!(replaced_in(root).is_empty());
}

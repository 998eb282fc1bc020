//! A leader's snapshot replaces the log. The snapshot may come from a wrong quorum.

use crate::support::{ROOT, formatted_disk, open_with};
use bytes::Bytes;
use quorate_base::{OffsetAndEpoch, Prng};
use quorate_protocol::MetadataRecord;
use quorate_protocol::batch::encode_data_batch;
use quorate_storage::{
    Disk, DiskFile, DiskLock, FormatSpec, LogConfig, MemDisk, NodeDir, NodeDirConfig,
    SnapshotVoters, StorageError, format, open_node_dir,
};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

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

/// The disk of a process that ends after a number of steps. Each change of a directory is one.
#[derive(Debug)]
struct Ending {
    disk: MemDisk,
    steps: AtomicI64,
}

impl Ending {
    fn step(&self) -> io::Result<&MemDisk> {
        let is_alive = self.steps.fetch_sub(1, Ordering::Relaxed) > 0;
        is_alive.then_some(&self.disk).ok_or_else(|| io::Error::other("the process has ended"))
    }
}

impl Disk for Ending {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.step()?.create_dir_all(dir)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }
    fn len(&self, path: &Path) -> io::Result<Option<u64>> {
        self.disk.len(path)
    }
    fn open_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open_read(path)
    }
    fn open_write(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open_write(path)
    }
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.step()?.create(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.step()?.rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        self.step()?.remove(path)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.step()?.sync_dir(dir)
    }
    fn set_read_only(&self, path: &Path) -> io::Result<()> {
        self.disk.set_read_only(path)
    }
    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, StorageError> {
        self.disk.lock(path)
    }
}

/// The power fails at each step of the installation, and again at each step of the start that finishes it.
#[test]
fn interrupted_installation_keeps_the_whole_replaced_log() {
    let (before, id) = (formatted_disk(), OffsetAndEpoch { offset: 50, epoch: 2 });
    let mut dir = open_with(&before, 1).unwrap();
    for offset in 0..2 {
        dir.log.append(&encode_data_batch(offset, 1, 1, &[Bytes::from_static(b"x")]), 0).unwrap();
    }
    dir.log.sync().unwrap();
    for id in [OffsetAndEpoch { offset: 1, epoch: 1 }, OffsetAndEpoch { offset: 2, epoch: 1 }, id] {
        let writer = dir.snapshots.create(id, 0, 0, &SnapshotVoters::Static, &mut Prng::new(1));
        writer.unwrap().finish().unwrap();
    }
    drop(dir);
    let config = NodeDirConfig {
        root: ROOT.into(),
        other_roots: Vec::new(),
        node_id: 1.into(),
        cluster_id: None,
        log: LogConfig::default(),
    };
    // A start installs the snapshot with the same steps as a running node.
    let start = |disk: &MemDisk, steps: i64| {
        let disk = disk.fork();
        let ending = Arc::new(Ending { disk: disk.clone(), steps: steps.into() });
        let is_done = open_node_dir(ending, &config, &mut Prng::new(1), 0).is_ok();
        disk.crash(&mut Prng::new(steps as u64));
        (disk, is_done)
    };
    let kept = |disk: &MemDisk| {
        let names = disk.list(Path::new(ROOT)).unwrap();
        names.iter().filter(|it| it.starts_with("quorate.replaced.50-2.")).count()
    };
    for first in 0.. {
        let (once, is_done) = start(&before, first);
        let has_marker = once.len(&Path::new(ROOT).join("__cluster_metadata-0/quorate.reset.tmp"));
        if has_marker.unwrap().is_some() || kept(&once) < 4 {
            let recovery = open_with(&once.fork(), 1).unwrap().recovery;
            assert_eq!(recovery.replaced_by, Some(id), "after {first} steps");
        }
        for second in 0.. {
            let (twice, is_done) = start(&once, second);
            let dir = open_with(&twice, 1).unwrap();
            assert_eq!((dir.log_end, kept(&twice)), (id, 4), "after {first} and {second} steps");
            if is_done {
                break;
            }
        }
        if is_done {
            break;
        }
    }
}

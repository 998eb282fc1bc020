//! Empty directories, and those that Apache Kafka wrote, on disks in memory.

use quorate_base::{NodeId, Prng, Uuid};
use quorate_storage::{
    Disk, LogConfig, MemDisk, MetaProperties, NodeDir, NodeDirConfig, StorageError, open_node_dir,
};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub const CLUSTER: &str = "AAAAAAAAQACAAAAAAAAAAA";

pub const ROOT: &str = "/data";

pub fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(name)
}

/// The fixture's files on a disk in memory, under the same paths relative to `/`.
pub fn load_fixture(name: &str) -> MemDisk {
    let disk = MemDisk::new();
    let mut dirs = vec![fixture(name)];
    while let Some(dir) = dirs.pop() {
        let target = Path::new("/").join(dir.strip_prefix(fixture(name)).unwrap());
        disk.create_dir_all(&target).unwrap();
        for entry in fs::read_dir(&dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                dirs.push(path);
                continue;
            }
            let file = disk.create(&target.join(path.file_name().unwrap())).unwrap();
            file.write_at(&fs::read(&path).unwrap(), 0).unwrap();
            file.sync().unwrap();
        }
        disk.sync_dir(&target).unwrap();
    }
    disk
}

pub fn config(root: &Path, node_id: i32) -> NodeDirConfig {
    NodeDirConfig {
        root: root.to_owned(),
        other_roots: Vec::new(),
        node_id: NodeId(node_id),
        cluster_id: Some(CLUSTER.to_owned()),
        log: LogConfig::default(),
    }
}

pub fn open(disk: &MemDisk, node_id: i32) -> Result<NodeDir, StorageError> {
    open_node_dir(Arc::new(disk.clone()), &config(Path::new("/"), node_id), &mut Prng::new(1), 0)
}

/// A disk with a formatted, empty directory at `ROOT`.
pub fn formatted_disk() -> MemDisk {
    let disk = MemDisk::new();
    disk.create_dir_all(Path::new(ROOT)).unwrap();
    let directory_id = Some(Uuid::from_u128(1000));
    let meta = MetaProperties { cluster_id: "c".to_owned(), node_id: NodeId(1), directory_id };
    meta.save(&disk, Path::new(ROOT), 0).unwrap();
    disk
}

/// Opens that directory.
pub fn open_with(disk: &MemDisk, segment_bytes: u64) -> Result<NodeDir, StorageError> {
    let config = NodeDirConfig {
        root: ROOT.into(),
        other_roots: Vec::new(),
        node_id: NodeId(1),
        cluster_id: None,
        log: LogConfig { segment_bytes, ..LogConfig::default() },
    };
    open_node_dir(Arc::new(disk.clone()), &config, &mut Prng::new(1), 0)
}

/// The same batch as a control batch. Only those may begin an epoch.
pub fn as_control(batch: bytes::Bytes) -> bytes::Bytes {
    let mut bytes = batch.to_vec();
    bytes[22] |= 0x20;
    let crc = crc32c::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes.into()
}

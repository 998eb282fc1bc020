//! Which of Kafka's snapshots may replace a log.

use bytes::Bytes;
use quorate_base::{NodeId, Offset, OffsetAndEpoch, Prng, Uuid};
use quorate_node::LogAppend;
use quorate_node_io::{InstallError, OwnLog, SnapshotManager, append, sync};
use quorate_protocol::MetadataRecord;
use quorate_protocol::batch::encode_data_batch;
use quorate_protocol::records::{RemoveTopicRecord, TopicRecord};
use quorate_storage::{
    Disk, FormatSpec, LogConfig, MemDisk, NodeDir, NodeDirConfig, SnapshotVoters, Snapshots,
    format, open_node_dir,
};
use std::path::Path;
use std::sync::Arc;

const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qg";
const OFFERED: OffsetAndEpoch = OffsetAndEpoch { offset: 100, epoch: 5 };

fn topic(id: u128) -> MetadataRecord {
    let (name, topic_id) = ("orders".into(), Uuid::from_u128(id));
    MetadataRecord::Topic(TopicRecord { name, topic_id, ..Default::default() })
}

fn deletion(id: u128) -> MetadataRecord {
    let topic_id = Uuid::from_u128(id);
    MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id, ..Default::default() })
}

fn directory(disk: &Arc<dyn Disk>, log: &[MetadataRecord]) -> NodeDir {
    let mut prng = Prng::new(1);
    format(disk, &FormatSpec::new(CLUSTER, NodeId(1), "/data"), 0, &mut prng).unwrap();
    let config = NodeDirConfig {
        root: "/data".into(),
        other_roots: Vec::new(),
        node_id: NodeId(1),
        cluster_id: Some(CLUSTER.to_owned()),
        log: LogConfig { segment_bytes: 1, segment_ms: i64::MAX },
    };
    let mut dir = open_node_dir(disk.clone(), &config, &mut prng, 0).unwrap();
    for (base_offset, record) in (0..).zip(log) {
        let bytes = encode_data_batch(base_offset, 1, 0, &[record.encode_framed(0).unwrap()]);
        let end_offset = base_offset + 1;
        let batch = LogAppend { base_offset, end_offset, epoch: 1, append_time_ms: 0, bytes };
        let written = append(&mut dir.log, &batch).unwrap();
        sync(&mut dir.log, written).unwrap();
    }
    dir
}

fn write(snapshots: &Snapshots, id: OffsetAndEpoch, topics: &[u128]) {
    let voters = SnapshotVoters::Static;
    let mut writer = snapshots.create(id, 0, 0, &voters, &mut Prng::new(2)).unwrap();
    for id in topics {
        let name = format!("topic-{id}").into();
        let record = TopicRecord { name, topic_id: Uuid::from_u128(*id), ..Default::default() };
        writer.append(MetadataRecord::Topic(record).encode_framed(0).unwrap()).unwrap();
    }
    writer.finish().unwrap();
}

fn offered(disk: &Arc<dyn Disk>, snapshots: &Snapshots) -> Bytes {
    let file = disk.open_read(&snapshots.path(OFFERED)).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    assert_eq!(file.read_at(&mut bytes, 0).unwrap(), bytes.len());
    bytes.into()
}

/// A snapshot that names no cluster.
fn of_kafka(topics: &[u128]) -> Bytes {
    let (disk, dir): (Arc<dyn Disk>, _) = (Arc::new(MemDisk::new()), Path::new("/kafka"));
    disk.create_dir_all(dir).unwrap();
    let snapshots = Snapshots::new(disk.clone(), dir);
    write(&snapshots, OFFERED, topics);
    offered(&disk, &snapshots)
}

fn of_quorate(topics: &[u128]) -> Bytes {
    let disk: Arc<dyn Disk> = Arc::new(MemDisk::new());
    let snapshots = directory(&disk, &[]).snapshots;
    write(&snapshots, OFFERED, topics);
    offered(&disk, &snapshots)
}

fn with_log(log: &[MetadataRecord]) -> NodeDir {
    directory(&(Arc::new(MemDisk::new()) as Arc<dyn Disk>), log)
}

fn takes(dir: NodeDir, committed: Offset, snapshot: &Bytes) -> bool {
    let mut manager = SnapshotManager::new(dir.snapshots.clone(), Prng::new(3), 0);
    assert!(manager.receive(OFFERED, 0, snapshot));
    let result = manager.complete(OFFERED, OwnLog { reader: &dir.reader, committed }).map(drop);
    assert!(matches!(result, Ok(()) | Err(InstallError::OtherLog)), "{result:?}");
    // Once the file has its name, it replaces the log at the next start.
    assert_eq!(dir.snapshots.list().unwrap().contains(&OFFERED), result.is_ok());
    result.is_ok()
}

#[test]
fn snapshot_of_a_new_quorum_is_refused() {
    assert!(!takes(with_log(&[topic(1)]), 1, &of_kafka(&[])));
    assert!(!takes(with_log(&[topic(1)]), 1, &of_kafka(&[2, 3])));
    let dir = with_log(&[deletion(7), deletion(8)]);
    write(&dir.snapshots, OffsetAndEpoch { offset: 2, epoch: 1 }, &[1]);
    assert!(!takes(dir, 2, &of_kafka(&[2])), "the topic is only in this node's snapshot");
}

#[test]
fn all_topics_count_without_a_committed_offset() {
    assert!(!takes(with_log(&[deletion(7), topic(1)]), 0, &of_kafka(&[2])));
    let dir = with_log(&[deletion(7), topic(1)]);
    write(&dir.snapshots, OffsetAndEpoch { offset: 1, epoch: 1 }, &[]);
    assert!(!takes(dir, 1, &of_kafka(&[2])), "only its snapshot is known to be committed");
}

#[test]
fn one_shared_topic_is_enough() {
    assert!(takes(with_log(&[topic(1), topic(2)]), 2, &of_kafka(&[3, 2])));
}

#[test]
fn topics_that_the_quorum_may_not_have_prove_nothing() {
    assert!(takes(with_log(&[deletion(7), topic(1)]), 1, &of_kafka(&[2])), "never committed");
    assert!(takes(with_log(&[topic(1), deletion(1)]), 1, &of_kafka(&[2])), "deleted");
}

#[test]
fn quorates_quorum_may_delete_all_topics() {
    assert!(takes(with_log(&[topic(1)]), 1, &of_quorate(&[2])));
}

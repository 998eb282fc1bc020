//! Whether a broker's copy of the metadata log has changes that its quorum has lost. Kafka's broker truncates its copy for any
//! leader, and sets aside the partitions that the leader does not know.

use crate::copies::foreign_snapshot;
use crate::{InspectOptions, Inspection, LogState, Relation, compare_logs, differences, inspect};
use quorate_base::{Epoch, NodeId, Offset, OffsetAndEpoch, RECOVERY_EPOCH_GAP, Uuid};
use quorate_metadata::{Image, Partition};
use quorate_storage::PARTITION_METADATA;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// What a broker would give up if it followed a quorum.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BrokersCopy {
    /// No change of the metadata.
    NothingMore,
    /// The whole log from before `recover` or `restore`. They may not have seen its end.
    BeforeRebuild {
        /// Where it ends.
        end: OffsetAndEpoch,
        /// Its newest snapshot, and the segments with later records.
        files: Vec<PathBuf>,
    },
    /// Changes that may have been committed. A broker also fetches uncommitted ones, and does not save which is which.
    Changes {
        /// The wall time in the log's last batch.
        written_ms: Option<i64>,
        /// The first offset that the quorum lacks.
        from: Offset,
        /// Its newest snapshot, and the segments with later records.
        files: Vec<PathBuf>,
    },
    /// Committed records. The text says what shows that.
    Committed(String),
    /// Its log is not the quorum's, and names the broker as a voter. So the broker could lead a quorum of its own.
    OwnQuorum,
}

impl BrokersCopy {
    /// Compares the `log.dirs` of a stopped broker with the directory of a controller that has caught up. The first of
    /// `broker_dirs` has the copy.
    pub fn compare(broker: NodeId, broker_dirs: &[PathBuf], controller_dir: &Path) -> BrokersCopy {
        let Some(first) = broker_dirs.first() else { return BrokersCopy::NothingMore };
        let copy = inspect(&InspectOptions::of(first)).log;
        if copy.end.offset == 0 && !copy.names_voter(broker) {
            return BrokersCopy::NothingMore;
        }
        let own = inspect(&InspectOptions::of(controller_dir));
        let relation = compare_logs(&copy, &own.log);
        // A broker that was once a voter passes that part of the quorum's log when it fetches it again.
        if copy.names_voter(broker) && relation != Relation::Copies {
            return BrokersCopy::OwnQuorum;
        }
        if was_rebuilt_since(&own, copy.end.epoch) {
            return BrokersCopy::BeforeRebuild { end: copy.end, files: newest_files(&copy) };
        }
        let own = own.log;
        match relation {
            Relation::Different(at) => {
                BrokersCopy::Committed(format!("it has another record at {at}"))
            }
            _ if copy.end.epoch > own.end.epoch => {
                BrokersCopy::Committed(format!("it has the later epoch {}", copy.end.epoch))
            }
            Relation::Diverged(from) => match repeated_epoch(&copy, &own) {
                Some(epoch) => BrokersCopy::Committed(format!("it has another epoch {epoch}")),
                None => judge_end(broker, broker_dirs, &copy, from),
            },
            _ if let Some(id) = foreign_snapshot(&copy, &own) => {
                judge_end(broker, broker_dirs, &copy, id.offset - 1)
            }
            _ if copy.end.offset > own.end.offset => {
                judge_end(broker, broker_dirs, &copy, own.end.offset)
            }
            _ => BrokersCopy::NothingMore,
        }
    }
}

/// Whether `recover` or `restore` wrote this log after that epoch. The epochs of two restores can be close to each other.
fn was_rebuilt_since(own: &Inspection, epoch: Epoch) -> bool {
    own.last_recovery.is_some_and(|it| it > epoch.max(RECOVERY_EPOCH_GAP))
        || own.log.end.epoch.saturating_sub(epoch) >= RECOVERY_EPOCH_GAP
}

/// An epoch that begins at different offsets in the two logs. Only a quorum that went back in time uses an epoch twice. Kafka's
/// broker compares only the ends of epochs, so it would keep its own records, and never get the quorum's at these offsets.
fn repeated_epoch(copy: &LogState, own: &LogState) -> Option<Epoch> {
    // The first epoch of a log may have begun in a deleted segment.
    let starts = |log: &LogState| -> BTreeMap<Epoch, Offset> {
        let known = log.epochs.iter().filter(|it| it.start_offset > log.start);
        known.map(|it| (it.epoch, it.start_offset)).collect()
    };
    let own = starts(own);
    starts(copy).into_iter().find_map(|(epoch, at)| (*own.get(&epoch)? != at).then_some(epoch))
}

/// Whether the folder of a partition says that it belongs to this topic.
fn is_of_topic(folder: &Path, id: Uuid) -> bool {
    let text = std::fs::read_to_string(folder.join(PARTITION_METADATA));
    text.is_ok_and(|it| it.contains(&id.to_string()))
}

/// Judges the records from an offset on. A broker takes snapshots and creates partitions only for committed records.
fn judge_end(broker: NodeId, dirs: &[PathBuf], copy: &LogState, from: Offset) -> BrokersCopy {
    if let Some(snapshot) = copy.snapshots.iter().find(|it| it.id.offset > from) {
        return BrokersCopy::Committed(format!("it has a snapshot at {}", snapshot.id));
    }
    if let Some((before, after)) = image_before(&dirs[0], from).zip(copy.image.as_ref()) {
        if let Some(name) = new_folder(broker, dirs, &before, &after.image) {
            return BrokersCopy::Committed(format!("the broker has created partition {name}"));
        }
        if differences(&before, &after.image).is_empty() {
            return BrokersCopy::NothingMore;
        }
    }
    BrokersCopy::Changes { written_ms: copy.written_ms(), from, files: newest_files(copy) }
}

/// A partition that has a folder in `dirs`, and that the log in the first of them creates, or moves to this broker, at `from` or later.
/// So that record was committed.
pub(crate) fn created_partition(
    broker: NodeId,
    dirs: &[PathBuf],
    copy: &LogState,
    from: Offset,
) -> Option<String> {
    new_folder(broker, dirs, &image_before(dirs.first()?, from)?, &copy.image.as_ref()?.image)
}

fn image_before(dir: &Path, end: Offset) -> Option<Image> {
    let found = inspect(&InspectOptions { stop_at: Some(end), ..InspectOptions::of(dir) });
    found.log.image.map(|it| it.image)
}

/// The folder of a replica that only the later image has.
fn new_folder(broker: NodeId, dirs: &[PathBuf], before: &Image, after: &Image) -> Option<String> {
    let is_here = |it: &Partition| it.replicas().contains(&broker);
    before.diff(after).partitions().find_map(|it| {
        let is_added = it.old.is_none_or(|old| !is_here(old) && it.new.is_some_and(is_here));
        let (id, index) = it.key;
        let name = &after.topics.by_id(id).filter(|_| is_added)?.name;
        let is_name_reused = before.topics.by_name(name).is_some_and(|it| it.id != id);
        let name = &format!("{name}-{index}");
        // The folder of an earlier topic with this name shows nothing.
        let is_new = |it: &PathBuf| {
            it.join(name).is_dir() && (!is_name_reused || is_of_topic(&it.join(name), id))
        };
        dirs.iter().any(is_new).then(|| name.clone())
    })
}

/// The newest snapshot, and the segments with later records. Together they have all metadata.
fn newest_files(log: &LogState) -> Vec<PathBuf> {
    let snapshot = log.snapshots.iter().max_by_key(|it| it.id.offset);
    let from = snapshot.map_or(0, |it| it.id.offset);
    let segments = log.segments.iter().filter(|it| it.end_offset > from).map(|it| &it.path);
    segments.chain(snapshot.map(|it| &it.path)).cloned().collect()
}

#[cfg(test)]
#[test]
fn folder_of_a_moved_replica_shows_a_commit() {
    use quorate_protocol::records::{PartitionRecord, TopicRecord};
    let with = |replicas: &[i32]| {
        let (mut image, topic_id) = (Image::empty(), Uuid::from_u128(200));
        image
            .apply(&TopicRecord { name: "t".into(), topic_id, ..Default::default() }.into())
            .unwrap();
        let (replicas, isr) = (replicas.to_vec(), replicas.to_vec());
        let partition = PartitionRecord {
            topic_id,
            partition_id: 0,
            leader: isr[0],
            replicas,
            isr,
            ..Default::default()
        };
        image.apply(&partition.into()).unwrap();
        image
    };
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("t-0")).unwrap();
    let found =
        |before| new_folder(NodeId(1), &[dir.path().to_owned()], &with(before), &with(&[1]));
    assert_eq!([found(&[2]), found(&[2, 1])], [Some("t-0".to_owned()), None]);
}

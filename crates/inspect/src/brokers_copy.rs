//! Whether a broker's copy of the metadata log has changes that its quorum has lost. Kafka's broker truncates its copy for any
//! leader, and sets aside the partitions that the leader does not know.

use crate::behind_damage::{continued, has_unread_batch};
use crate::copies::foreign_snapshot;
use crate::{InspectOptions, Inspection, LogState, Relation, compare_logs, differences, inspect};
use quorate_base::{Epoch, NodeId, Offset, OffsetAndEpoch, RECOVERY_EPOCH_GAP, Uuid};
use quorate_metadata::{Image, Partition};
use quorate_storage::{
    EPOCH_CHECKPOINT, PARTITION_METADATA, parse_epochs, topic_in_partition_metadata,
};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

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
    /// Its log names the broker as the only voter, or as a voter of another quorum. So the broker could lead a quorum of its own.
    OwnQuorum,
}

impl BrokersCopy {
    /// Compares the `log.dirs` of a stopped broker with the directory of a controller that has caught up. The first of
    /// `broker_dirs` has the copy. `fetch_timeout` is that of the controllers.
    pub fn compare(
        broker: NodeId,
        broker_dirs: &[PathBuf],
        controller_dir: &Path,
        fetch_timeout: Duration,
    ) -> BrokersCopy {
        let Some(first) = broker_dirs.first() else { return BrokersCopy::NothingMore };
        let found = inspect(&InspectOptions::of(first));
        let on_disk = found.log.clone();
        if on_disk.end.offset == 0 && on_disk.damaged.is_none() && !on_disk.names_voter(broker) {
            return BrokersCopy::NothingMore;
        }
        let own = inspect(&InspectOptions::of(controller_dir));
        // Kafka cuts a log at its damage, but a recovery can fill the gap.
        let copy = continued(found, &[&own.log], None);
        let relation = compare_logs(&copy, &own.log);
        // A broker that was once a voter passes that part of the quorum's log when it fetches it again. As the only voter, it would
        // elect itself there.
        let is_alone = copy.voters.as_ref().is_some_and(|it| it.voters.len() == 1);
        if copy.names_voter(broker) && (is_alone || relation != Relation::Copies) {
            return BrokersCopy::OwnQuorum;
        }
        if was_rebuilt_since(&own, copy.end.epoch) {
            return BrokersCopy::BeforeRebuild { end: copy.end, files: newest_files(&on_disk) };
        }
        let own = own.log;
        let changes = |from| BrokersCopy::Changes {
            written_ms: copy.written_ms(),
            from,
            files: newest_files(&on_disk),
        };
        let judge = |from| {
            let found = judge_changes(broker, broker_dirs, &copy, &[&own], from);
            match proof_of_commit(&copy, from, &found, fetch_timeout) {
                Some(proof) => BrokersCopy::Committed(proof),
                None if matches!(found, Changes::None) => BrokersCopy::NothingMore,
                None => changes(from),
            }
        };
        let readable = match relation {
            Relation::Different(at) => {
                BrokersCopy::Committed(format!("it has another record at {at}"))
            }
            _ if copy.end.epoch > own.end.epoch => {
                BrokersCopy::Committed(format!("it has the later epoch {}", copy.end.epoch))
            }
            Relation::Diverged(from) => match repeated_epoch(&copy, &own) {
                Some(epoch) => BrokersCopy::Committed(format!("it has another epoch {epoch}")),
                None => judge(from),
            },
            _ if let Some(id) = foreign_snapshot(&copy, &own) => judge(id.offset - 1),
            _ if copy.end.offset > own.end.offset => judge(own.end.offset),
            _ => BrokersCopy::NothingMore,
        };
        match readable {
            BrokersCopy::NothingMore if has_unread_batch(&on_disk, copy.end.offset, &own) => {
                changes(copy.end.offset)
            }
            other => other,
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
    text.is_ok_and(|it| topic_in_partition_metadata(&it) == Some(&id.to_string()))
}

/// What shows that the records from an offset on were committed. A broker takes snapshots only of committed records.
fn proof_of_commit(
    copy: &LogState,
    from: Offset,
    changes: &Changes,
    fetch_timeout: Duration,
) -> Option<String> {
    if let Some(snapshot) = copy.snapshots.iter().find(|it| it.id.offset > from) {
        return Some(format!("it has a snapshot at {}", snapshot.id));
    }
    match changes {
        Changes::Committed(proof) => Some(format!("the broker {proof}")),
        &Changes::Lasting { time, protect } if is_worth_a_wait(time, protect, fetch_timeout) => {
            Some(format!(
                "the broker has later records of {} s, with a smaller ISR or another retention",
                time.as_secs()
            ))
        }
        Changes::None | Changes::Unproven | Changes::Lasting { .. } => None,
    }
}

/// What the records at the end of a log do to the metadata.
pub(crate) enum Changes {
    None,
    Unproven,
    /// No proof, but many records over this time. Only a leader that does not resign writes them without a commit.
    Lasting {
        time: Duration,
        /// See [`protect_partitions`].
        protect: bool,
    },
    /// With what shows that, as the rest of a sentence about the node.
    Committed(String),
}

/// Judges the records from an offset on. The first of `dirs` has the log. A broker applies only committed records to its partitions.
/// `others` can replace its damaged parts.
pub(crate) fn judge_changes(
    broker: NodeId,
    dirs: &[PathBuf],
    copy: &LogState,
    others: &[&LogState],
    from: Offset,
) -> Changes {
    let earlier = inspect(&InspectOptions { stop_at: Some(from), ..InspectOptions::of(&dirs[0]) });
    let earlier =
        if others.is_empty() { earlier.log } else { continued(earlier, others, Some(from)) };
    let Some((before, after)) = earlier.image.as_ref().zip(copy.image.as_ref()) else {
        return Changes::Unproven;
    };
    let (before, after) = (&before.image, &after.image);
    if let Some(name) = new_folder(broker, dirs, before, after) {
        Changes::Committed(format!("has created partition {name}"))
    } else if let Some(name) = later_leader_epoch(dirs, before, after) {
        Changes::Committed(format!("has used a later leader epoch of partition {name}"))
    } else if differences(before, after).is_empty() {
        Changes::None
    } else if let Some(time) = lasting_time(&earlier, from) {
        Changes::Lasting { time, protect: protect_partitions(before, after) }
    } else {
        Changes::Unproven
    }
}

/// The time over which the records from an offset on were written, if that is long. A leader that was frozen may write a few much later.
fn lasting_time(log: &LogState, from: Offset) -> Option<Duration> {
    const UNCOMMITTED_MS_MAX: i64 = 60_000;
    const RECORDS_MIN: Offset = 100;
    let ms = log.last_timestamp_ms?.saturating_sub(log.skipped_from_ms?);
    (ms > UNCOMMITTED_MS_MAX && log.end.offset - from >= RECORDS_MIN)
        .then(|| Duration::from_millis(ms.unsigned_abs()))
}

/// Whether a broker could delete records of partitions without these changes: because of a former retention, or because a replica
/// that has left its ISR leads.
fn protect_partitions(before: &Image, after: &Image) -> bool {
    let deletes = |name: &str| name.contains("retention") || name.ends_with("cleanup.policy");
    let changes_deletion = before.diff(after).configs().any(|it| {
        let mut names = it.old.into_iter().chain(it.new).flat_map(|all| all.keys());
        names.any(|name| {
            deletes(name)
                && it.old.and_then(|all| all.get(name)) != it.new.and_then(|all| all.get(name))
        })
    });
    changes_deletion || shrinks_isr(before, after)
}

fn shrinks_isr(before: &Image, after: &Image) -> bool {
    let complete = |it: &Partition| Vec::from_iter(it.isr().iter().chain(it.elr()).copied());
    let mut changed = before
        .diff(after)
        .partitions()
        .filter_map(|it| Some((complete(it.old?), complete(it.new?))));
    changed.any(|(old, new)| old.iter().any(|id| !new.contains(id)))
}

/// Whether a broker must wait for records that last this long. A leader resigns after one and a half fetch timeouts without a majority.
/// But an only voter never does, even while its disk hangs. So the broker waits only if its start could lose records of partitions.
fn is_worth_a_wait(time: Duration, protect: bool, fetch_timeout: Duration) -> bool {
    protect && time > fetch_timeout.saturating_mul(3)
}

/// A partition whose folder names a leader epoch that only the later image has.
fn later_leader_epoch(dirs: &[PathBuf], before: &Image, after: &Image) -> Option<String> {
    before.diff(after).partitions().find_map(|it| {
        let later = it.old?.leader_epoch().saturating_add(1)..=it.new?.leader_epoch();
        let name = format!("{}-{}", after.topics.by_id(it.key.0)?.name, it.key.1);
        let has_used = |folder: PathBuf| {
            let text = std::fs::read_to_string(folder.join(EPOCH_CHECKPOINT)).unwrap_or_default();
            parse_epochs(&text).unwrap_or_default().iter().any(|(epoch, _)| later.contains(epoch))
                && is_of_topic(&folder, it.key.0)
        };
        dirs.iter().map(|dir| dir.join(&name)).any(has_used).then_some(name)
    })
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

/// The newest whole snapshot, and the segments with later records. Together they have all metadata.
fn newest_files(log: &LogState) -> Vec<PathBuf> {
    let snapshot = log.snapshots.iter().filter(|it| it.is_whole).max_by_key(|it| it.id.offset);
    // Parts of a later one may still help.
    let snapshots =
        log.snapshots.iter().filter(|it| Some(it.id.offset) >= snapshot.map(|it| it.id.offset));
    let from = snapshot.map_or(0, |it| it.id.offset);
    // After damage, the ends of the segments are unknown.
    let is_unread = |path| log.damaged.as_ref().is_some_and(|(damaged, _)| path >= damaged);
    let segments = log.segments.iter().filter(|it| it.end_offset > from || is_unread(&it.path));
    let segments = segments.map(|it| &it.path);
    segments.chain(snapshots.map(|it| &it.path)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::records::{ConfigRecord, PartitionRecord, TopicRecord};

    const TOPIC: Uuid = Uuid::from_u128(200);

    #[test]
    fn damaged_snapshot_does_not_replace_the_whole_one() {
        let snapshot = |(offset, is_whole): (i64, bool)| crate::SnapshotState {
            id: quorate_base::OffsetAndEpoch { offset, epoch: 1 },
            path: offset.to_string().into(),
            is_whole,
            ..Default::default()
        };
        let snapshots = [(1, true), (2, true), (3, false)].map(snapshot).into();
        let files = newest_files(&LogState { snapshots, ..Default::default() });
        assert_eq!(files, ["2", "3"].map(PathBuf::from));
    }

    fn with(replicas: &[i32], leader_epoch: i32) -> Image {
        let (mut image, topic_id) = (Image::empty(), TOPIC);
        image
            .apply(&TopicRecord { name: "t".into(), topic_id, ..Default::default() }.into())
            .unwrap();
        let (replicas, isr) = (replicas.to_vec(), replicas.to_vec());
        let partition = PartitionRecord {
            topic_id,
            partition_id: 0,
            leader: isr[0],
            leader_epoch,
            replicas,
            isr,
            ..Default::default()
        };
        image.apply(&partition.into()).unwrap();
        image
    }

    #[test]
    fn folder_of_a_moved_replica_shows_a_commit() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("t-0")).unwrap();
        let found = |before| {
            new_folder(NodeId(1), &[dir.path().to_owned()], &with(before, 0), &with(&[1], 0))
        };
        assert_eq!([found(&[2]), found(&[2, 1])], [Some("t-0".to_owned()), None]);
    }

    #[test]
    fn used_leader_epoch_shows_a_commit() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("t-0");
        std::fs::create_dir(&folder).unwrap();
        std::fs::write(folder.join(PARTITION_METADATA), format!("version: 0\ntopic_id: {TOPIC}"))
            .unwrap();
        let shows = |epoch| {
            std::fs::write(folder.join(EPOCH_CHECKPOINT), format!("0\n2\n0 0\n{epoch} 100\n"))
                .unwrap();
            later_leader_epoch(&[dir.path().to_owned()], &with(&[2, 1], 3), &with(&[2, 1], 4))
                .is_some()
        };
        assert_eq!([3, 4, 5].map(shows), [false, true, false]);
    }

    #[test]
    fn broker_waits_for_lasting_records_only_if_they_protect_partitions() {
        let waits = |after: &[i32], fetch_seconds| {
            let shrinks = protect_partitions(&with(&[1, 2], 0), &with(after, 1));
            is_worth_a_wait(Duration::from_secs(90), shrinks, Duration::from_secs(fetch_seconds))
        };
        assert_eq!([waits(&[1], 2), waits(&[2, 1], 2), waits(&[1], 60)], [true, false, false]);
        let protects = |name: &str| {
            let (before, mut after) = (with(&[1], 0), with(&[1], 0));
            let (resource_name, name, value) = ("t".into(), name.into(), Some("1".into()));
            after
                .apply(
                    &ConfigRecord {
                        resource_type: 2,
                        resource_name,
                        name,
                        value,
                        ..Default::default()
                    }
                    .into(),
                )
                .unwrap();
            protect_partitions(&before, &after)
        };
        assert_eq!(["retention.ms", "flush.ms"].map(protects), [true, false]);
    }

    #[test]
    fn records_of_minutes_were_committed() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join(quorate_storage::METADATA_DIR);
        std::fs::create_dir(&folder).unwrap();
        let is_too_long = |count: i64, apart_ms: i64| {
            let records = [quorate_protocol::control::ControlRecord::KRaftVersion(1)];
            // The first batch is committed, and much older.
            let time = |at| if at == 0 { 0 } else { 1_000_000 + at * apart_ms };
            let batch =
                |at| quorate_protocol::batch::encode_control_batch(at, 1, time(at), &records);
            let file = folder.join(quorate_storage::segment_file_name(0));
            std::fs::write(file, Vec::from_iter((0..=count).flat_map(batch))).unwrap();
            let options = InspectOptions { stop_at: Some(1), ..InspectOptions::of(dir.path()) };
            lasting_time(&inspect(&options).log, 1).is_some()
        };
        assert_eq!(
            [is_too_long(200, 500), is_too_long(200, 5), is_too_long(3, 90_000)],
            [true, false, false]
        );
    }
}

//! A broker's log next to that of a controller whose directory was put back from an old copy.

use crate::golden::Golden;
use quorate_base::{NodeId, Offset, OffsetAndEpoch};
use quorate_inspect::recover::{Request, plan};
use quorate_inspect::{BrokersCopy, InspectOptions, Relation, compare_logs, inspect};
use quorate_protocol::batch::{Batch, batches, encode_control_batch};
use quorate_protocol::control::ControlRecord;
use quorate_storage::snapshot_file_name;
use std::fs;
use std::slice::from_ref;

/// Where the log of `4.3.0/controller-2` begins, with a snapshot of epoch 1.
const SNAPSHOT: Offset = 355;

/// A controller whose epoch 2 begins at `from`, and whose log ends at `end`.
fn controller(from: Offset, end: Offset) -> Golden {
    let own = Golden::new("4.3.0/controller-1");
    fs::remove_dir_all(&own.dir).unwrap();
    fs::create_dir(&own.dir).unwrap();
    let batch = |at| {
        encode_control_batch(at, 1 + i32::from(at >= from), 0, &[ControlRecord::KRaftVersion(1)])
    };
    fs::write(own.dir.join(format!("{:020}.log", 0)), Vec::from_iter((0..end).flat_map(batch)))
        .unwrap();
    own
}

#[test]
fn snapshot_stays_protected_while_the_quorum_grows_past_it() {
    let broker = Golden::new("4.3.0/controller-2");
    let is_protected = |own: &Golden| {
        matches!(
            BrokersCopy::compare(
                NodeId(101),
                from_ref(&broker.root),
                &own.root,
                std::time::Duration::from_secs(2)
            ),
            BrokersCopy::Committed(_)
        )
    };
    let log = |it: &Golden| inspect(&InspectOptions::of(&it.root)).log;
    let relation = compare_logs(&log(&broker), &log(&controller(300, 500)));
    assert_eq!(relation, Relation::Diverged(SNAPSHOT - 1), "`recover` must see it too");
    for has_records in [true, false] {
        if !has_records {
            fs::write(broker.dir.join(format!("{SNAPSHOT:020}.log")), "").unwrap();
        }
        for end in [SNAPSHOT - 1, SNAPSHOT, SNAPSHOT + 1, 500] {
            assert!(is_protected(&controller(300, end)), "{has_records} {end}");
        }
        assert!(!is_protected(&controller(SNAPSHOT, 500)), "this quorum has all of the snapshot");
    }
}

#[test]
fn recovery_names_a_snapshot_that_the_kept_log_lacks() {
    let [kept, other] = ["4.3.0/controller-1", "4.3.0/controller-2"].map(Golden::new);
    fs::remove_file(other.dir.join(format!("{SNAPSHOT:020}.log"))).unwrap();
    let names_loss = || {
        let directories = vec![kept.root.clone(), other.root.clone()];
        let found = plan(&Request { directories, ..Request::default() }).unwrap();
        found.may_lose.iter().any(|it| it.starts_with("committed changes"))
    };
    assert!(!names_loss());
    // The kept log has epoch 2 at this offset.
    let path = |offset| other.dir.join(snapshot_file_name(OffsetAndEpoch { offset, epoch: 1 }));
    fs::rename(path(SNAPSHOT), path(474)).unwrap();
    assert!(names_loss());
}

/// The first epoch of a log that Kafka wrote. It creates topics.
fn real_batches() -> Vec<Batch> {
    let golden = Golden::new("4.3.0/controller-1");
    let segments = inspect(&InspectOptions::of(&golden.root)).log.segments;
    let bytes = Vec::from_iter(segments.iter().flat_map(|it| fs::read(&it.path).unwrap()));
    batches(bytes.into())
        .map(Result::unwrap)
        .filter(|it| it.header.partition_leader_epoch == 1)
        .collect()
}

/// A directory with these batches in one segment. One bit is wrong in the batch with the index `damaged`.
fn with_batches(all: &[Batch], damaged: Option<usize>) -> Golden {
    let golden = controller(0, 0);
    let mut all = Vec::from_iter(all.iter().map(|it| it.bytes.to_vec()));
    if let Some(index) = damaged {
        all[index][65] ^= 1;
    }
    fs::write(golden.dir.join(format!("{:020}.log", 0)), all.concat()).unwrap();
    golden
}

fn compare(broker: &Golden, own: &Golden) -> BrokersCopy {
    let fetch_timeout = std::time::Duration::from_secs(2);
    BrokersCopy::compare(NodeId(11), from_ref(&broker.root), &own.root, fetch_timeout)
}

#[test]
fn damage_does_not_hide_the_last_copy() {
    let all = real_batches();
    let (old, current) = (with_batches(&all[..6], None), with_batches(&all, None));
    let image = inspect(&InspectOptions::of(&current.root)).log.image.unwrap().image;
    for damaged in [None, Some(0), Some(1), Some(5)] {
        let broker = with_batches(&all, damaged);
        for topic in image.topics.iter_by_name() {
            fs::create_dir(broker.root.join(format!("{}-0", topic.name))).unwrap();
        }
        let found = compare(&broker, &old);
        let is_held = matches!(&found, BrokersCopy::Committed(it) if it.contains("has created"));
        assert!(is_held, "{damaged:?}: {found:?}");
        assert_eq!(compare(&broker, &current), BrokersCopy::NothingMore, "{damaged:?}");
    }
}

#[test]
fn batches_behind_a_gap_that_nobody_fills_are_kept() {
    let all = real_batches();
    let broker = with_batches(&all, Some(6));
    let found = compare(&broker, &with_batches(&all[..6], None));
    let BrokersCopy::Changes { from, files, .. } = found else { panic!("{found:?}") };
    assert_eq!(from, all[6].base_offset());
    assert_eq!(files, [broker.dir.join(format!("{:020}.log", 0))]);
}

//! A broker's log next to that of a controller whose directory was put back from an old copy.

use crate::golden::Golden;
use quorate_base::{NodeId, Offset, OffsetAndEpoch};
use quorate_inspect::recover::{Request, plan};
use quorate_inspect::{BrokersCopy, InspectOptions, Relation, compare_logs, inspect};
use quorate_protocol::batch::encode_control_batch;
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

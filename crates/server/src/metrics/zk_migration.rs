//! The values of the metrics of a migration from ZooKeeper.

use super::sample::Sample;
use super::table::{Values, count, maybe, number};
use quorate_metadata::ZkMigration;
use quorate_protocol::MetadataRecord;
use quorate_zk_migration::Status;

/// `None` on a node without the setting of the migration.
fn status(s: &Sample) -> Option<Status> {
    s.telemetry.zk_migration.get()
}

/// Whether this node should write to ZooKeeper now.
fn is_writer(s: &Sample) -> bool {
    s.is_active() && s.image.zk_migration == Some(ZkMigration::DualWrite)
}

pub(super) fn state(s: &Sample) -> Values {
    match s.image.zk_migration.map(ZkMigration::to_record) {
        Some(MetadataRecord::ZkMigrationState(it)) => number(it.zk_migration_state.into()),
        _ => number(0.0),
    }
}

pub(super) fn brokers(s: &Sample) -> Values {
    count(s.brokers.in_zookeeper_mode)
}

pub(super) fn lag_records(s: &Sample) -> Values {
    let lag = match status(s) {
        _ if !is_writer(s) => 0,
        Some(it) => it.stage.map_or(0, |_| s.applied - it.stored_end),
        None => s.applied,
    };
    number(lag.max(0) as f64)
}

pub(super) fn lag_seconds(s: &Sample) -> Values {
    let seconds = |it: Status| it.behind_since.map_or(0.0, |at| s.now.time.since(at).as_secs_f64());
    let waits_for_copy = s.is_active() && status(s).is_some_and(|it| it.behind_since.is_some());
    maybe((is_writer(s) || waits_for_copy).then(|| status(s).map_or(f64::INFINITY, seconds)))
}

pub(super) fn comparison_ms(s: &Sample) -> Values {
    number(status(s).unwrap_or_default().comparison_time.as_millis() as f64)
}

pub(super) fn change_ms(s: &Sample) -> Values {
    number(status(s).unwrap_or_default().change_time.as_millis() as f64)
}

pub(super) fn failing_brokers(s: &Sample) -> Values {
    maybe(status(s).filter(|_| is_writer(s)).map(|it| it.failing_brokers as f64))
}

pub(super) fn stages(s: &Sample) -> Values {
    let current = status(s).and_then(|it| it.stage);
    let row = |stage: &str| {
        Some((vec![("stage", stage.to_owned())], f64::from(u8::from(current? == stage))))
    };
    Values::Numbers(Status::STAGES.into_iter().filter_map(row).collect())
}

//! One sample of the whole state, so that all numbers on a page are from the same moment.

use super::files::DiskStatus;
use super::process::ProcessStats;
use crate::driver::meter::CoreView;
use crate::http::health::{self, VoterHealth};
use crate::telemetry::Telemetry;
use quorate_base::{NodeId, Now, Offset, OffsetAndEpoch};
use quorate_controller::ProblemCounts;
use quorate_controller::explain::reassignment_blockers;
use quorate_metadata::{Broker, Image};
use quorate_ops::report::FencingReport;
use std::sync::Arc;
use std::time::Duration;

/// The source of all metric values.
pub struct Sample {
    pub node_id: NodeId,
    /// When the sample was taken.
    pub now: Now,
    /// Time since the process's clock was started.
    pub uptime: Duration,
    /// Counters and histograms.
    pub telemetry: Arc<Telemetry>,
    /// The node's state, as the core thread last published it; `None` while the process starts.
    pub view: Option<Arc<CoreView>>,
    /// The committed metadata.
    pub image: Image,
    /// The offset after the last record in it.
    pub applied: Offset,
    /// Number of brokers by state.
    pub brokers: Brokers,
    /// Partitions without enough copies.
    pub problems: ProblemCounts,
    /// The current reassignments.
    pub moves: ReassignmentStats,
    /// Whether `controller.quorum.voters` is set.
    pub has_static_voters: bool,
    /// Number of requests that wait for the core thread.
    pub waiting_requests: usize,
    /// Statistics of the process.
    pub process: ProcessStats,
    /// The state of the log directory.
    pub files: DiskStatus,
    /// When the process started, in milliseconds since 1970.
    pub started_ms: i64,
    /// The newest content hash, and its offset.
    pub hash: Option<(Offset, u64)>,
    /// The newest snapshot that this process knows.
    pub snapshot: Option<SnapshotStats>,
    /// The health of all voters, on the leader.
    pub standbys: Option<Vec<VoterHealth>>,
    /// Why this node is not ready; `None` if it is ready.
    pub not_ready: Option<String>,
    /// The results of fast fencing.
    pub fencing: FencingReport,
}

/// A snapshot in the metadata directory.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SnapshotStats {
    pub id: OffsetAndEpoch,
    /// Age of its last record, in seconds.
    pub age_seconds: f64,
}

/// Statistics of the current reassignments.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ReassignmentStats {
    /// How many are blocked, and will not finish without help.
    pub stuck: usize,
    /// Age of the oldest, in seconds; 0 if there is none.
    pub oldest_seconds: f64,
}

impl ReassignmentStats {
    /// `oldest_ms` is when the oldest reassignment was first seen. Both times are in milliseconds since 1970.
    pub fn of(image: &Image, oldest_ms: Option<i64>, now_ms: i64) -> ReassignmentStats {
        let oldest = oldest_ms.map_or(0, |since| (now_ms - since).max(0));
        ReassignmentStats {
            stuck: Self::count_stuck(image),
            oldest_seconds: oldest as f64 / 1000.0,
        }
    }

    /// See [`ReassignmentStats::stuck`]. It looks at each reassignment.
    pub fn count_stuck(image: &Image) -> usize {
        let topics = &image.topics;
        let moving = topics.reassigning().filter_map(|(id, index)| topics.partition(id, index));
        moving
            .filter(|it| reassignment_blockers(image, it).iter().any(|wait| wait.is_stuck()))
            .count()
    }
}

/// Number of brokers by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Brokers {
    /// Registered and not fenced.
    pub active: usize,
    pub fenced: usize,
    pub in_controlled_shutdown: usize,
    /// Registered in ZooKeeper mode, fenced or not.
    pub in_zookeeper_mode: usize,
}

impl Brokers {
    /// Counts the brokers in an image.
    pub fn of(image: &Image) -> Brokers {
        let mut brokers = Brokers::default();
        for broker in image.cluster.brokers() {
            if broker.fenced {
                brokers.fenced += 1;
            } else {
                brokers.active += 1;
            }
            brokers.in_controlled_shutdown += usize::from(broker.in_controlled_shutdown);
            brokers.in_zookeeper_mode += usize::from(broker.is_migrating_zk_broker);
        }
        brokers
    }
}

/// A broker's state as a number, as in Kafka's metric.
pub fn registration_state(broker: &Broker) -> f64 {
    if broker.fenced {
        10.0
    } else if broker.in_controlled_shutdown {
        20.0
    } else {
        30.0
    }
}

impl Sample {
    /// Whether this node is the active controller.
    pub fn is_active(&self) -> bool {
        self.view.as_ref().is_some_and(|it| it.node.status.active)
    }

    /// The offset after the newest record in this node's state. On the active controller this includes uncommitted
    /// records.
    pub fn applied_end(&self) -> Offset {
        let newest = self.view.as_ref().map_or(0, |view| match view.node.status.active {
            true => view.node.status.log_end,
            false => view.node.status.applied,
        });
        newest.max(self.applied)
    }

    /// Milliseconds since the newest applied record was written.
    pub fn applied_lag_ms(&self) -> Option<f64> {
        let timestamp = self.view.as_ref()?.node.applied_timestamp_ms;
        (timestamp > 0).then(|| (self.now.wall_ms - timestamp).max(0) as f64)
    }

    /// How many caught-up voters can fail before the quorum loses its majority; on the leader.
    pub fn spare_voters(&self) -> Option<i64> {
        let standbys = self.standbys.as_ref()?;
        let lists = self.view.as_ref().map(|it| it.node.quorum.other_lists.as_slice());
        Some(health::failures_tolerated(standbys, lists.unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::records::RegisterBrokerRecord;

    /// A broker that is shutting down counts as active until it is fenced. Its own state metric shows more.
    #[test]
    fn brokers_are_counted_as_kafka_counts_them() {
        let mut image = Image::empty();
        let rows = [
            (true, false, 10.0),
            (false, false, 30.0),
            (false, true, 20.0),
            (true, true, 10.0),
            (false, false, 30.0),
        ];
        for (broker_id, (fenced, in_controlled_shutdown, state)) in (0..).zip(rows) {
            let record = RegisterBrokerRecord {
                broker_id,
                fenced,
                in_controlled_shutdown,
                ..Default::default()
            };
            image.apply(&record.into()).expect("applies");
            let broker = image.cluster.broker(NodeId(broker_id)).expect("registered");
            assert_eq!(registration_state(broker), state, "{broker:?}");
        }
        let brokers = Brokers::of(&image);
        let counts = (brokers.active, brokers.fenced, brokers.in_controlled_shutdown);
        assert_eq!(counts, (3, 2, 2));
    }

    #[test]
    fn broker_counts_as_migrating_until_it_registers_in_kraft_mode() {
        let mut image = Image::empty();
        for (broker_id, is_migrating_zk_broker, expected) in
            [(1, true, 1), (2, true, 2), (3, false, 2), (1, false, 1)]
        {
            let record =
                RegisterBrokerRecord { broker_id, is_migrating_zk_broker, ..Default::default() };
            image.apply(&record.into()).expect("applies");
            assert_eq!(Brokers::of(&image).in_zookeeper_mode, expected);
        }
    }
}

//! How long the core thread works for a storm: the brokers of a large cluster stop without a word and return at once.
//!
//! `cargo bench -p quorate-controller --bench storm -- [PARTITIONS [BROKERS]]` prints, for each part of the storm, the
//! time of all decisions together, the longest one, and the number of records. No request can be answered during a
//! decision.
#![allow(clippy::disallowed_types, reason = "it measures how long decisions take")]

#[allow(dead_code, reason = "the benchmark uses a part")]
#[path = "../tests/world/mod.rs"]
mod world;

use quorate_base::{OffsetAndEpoch, Uuid};
use quorate_controller::Event;
use quorate_metadata::Image;
use quorate_protocol::MetadataRecord;
use quorate_protocol::features::Feature;
use quorate_protocol::records::{PartitionRecord, RegisterBrokerRecord, TopicRecord};
use std::time::{Duration, Instant};
use world::{Wants, World, config, directory, feature_record};

const PARTITIONS_PER_TOPIC: i32 = 10;
const REPLICAS: i32 = 3;

/// A part of the storm.
#[derive(Default)]
struct Part {
    total: Duration,
    longest: Duration,
    decisions: u32,
    records: usize,
}

impl Part {
    /// Measures a decision, until its records are committed.
    fn measure<R>(&mut self, world: &mut World, decide: impl FnOnce(&mut World) -> R) -> R {
        let start = Instant::now();
        let result = decide(world);
        let time = start.elapsed();
        self.total += time;
        self.longest = self.longest.max(time);
        self.decisions += 1;
        self.records += world.take_records().len();
        result
    }

    fn report(&self, what: &str) {
        let Part { total, longest, decisions, records } = self;
        println!(
            "{what:18} {:7.0} ms, the longest {:6.1} ms, {decisions:4} decisions, {records:8} records",
            total.as_secs_f64() * 1e3,
            longest.as_secs_f64() * 1e3
        );
    }
}

/// Topics of ten partitions with three replicas each, all in sync.
fn cluster(partitions: i32, brokers: i32) -> Image {
    let mut image = Image::empty();
    let mut apply = |record: MetadataRecord| image.apply(&record).expect("applies");
    apply(feature_record(Feature::MetadataVersion, 30));
    apply(feature_record(Feature::EligibleLeaderReplicas, 1));
    for broker_id in 1..=brokers {
        let broker = RegisterBrokerRecord {
            broker_id,
            broker_epoch: broker_id.into(),
            log_dirs: vec![directory(broker_id)],
            fenced: false,
            ..Default::default()
        };
        apply(broker.into());
    }
    for topic in 0..partitions / PARTITIONS_PER_TOPIC {
        let topic_id = Uuid::from_u128(0x1_0000 + topic as u128);
        let name = format!("topic-{topic}").into();
        apply(TopicRecord { name, topic_id, ..Default::default() }.into());
        for partition_id in 0..PARTITIONS_PER_TOPIC {
            let first = topic * PARTITIONS_PER_TOPIC + partition_id;
            let replicas: Vec<i32> = (0..REPLICAS).map(|it| (first + it) % brokers + 1).collect();
            let partition = PartitionRecord {
                topic_id,
                partition_id,
                directories: replicas.iter().map(|it| directory(*it)).collect(),
                isr: replicas.clone(),
                leader: replicas[0],
                replicas,
                ..Default::default()
            };
            apply(partition.into());
        }
    }
    image
}

fn main() {
    let numbers: Vec<i32> = std::env::args().skip(1).filter_map(|it| it.parse().ok()).collect();
    let partitions = numbers.first().copied().unwrap_or(500_000);
    let brokers = numbers.get(1).copied().unwrap_or(10);
    let mut world = World::new(config(30));
    world.end = 1_000;
    let id = OffsetAndEpoch { offset: world.end, epoch: 1 };
    let last_timestamp_ms = world.now.wall_ms;
    let image = cluster(partitions, brokers);
    world.step(Event::SnapshotLoaded { image, id, last_timestamp_ms });
    world.step(Event::Activated { epoch: 1 });
    world.commit();
    world.take_records();

    let mut part = Part::default();
    while world.controller.committed().cluster.brokers().any(|it| !it.fenced) {
        part.measure(&mut world, |world| {
            world.timeout();
            world.commit();
        });
    }
    part.report("sessions run out");

    let mut part = Part::default();
    let epochs: Vec<i64> =
        (1..=brokers).map(|id| part.measure(&mut world, |world| world.register(id))).collect();
    part.report("registrations");

    let mut part = Part::default();
    for (id, epoch) in (1..=brokers).zip(epochs) {
        let response = part.measure(&mut world, |world| world.beat(id, epoch, Wants::Nothing));
        assert!(!response.is_fenced, "{response:?}");
    }
    part.report("unfencing");
    let leaderless = world.controller.committed().topics.count_without_leader();
    println!("{leaderless} partitions without a leader");
}

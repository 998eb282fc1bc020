//! A cluster whose brokers have more partitions than the controller looks at in one step.

use crate::world::{World, broker, config, directory, feature_record};
use quorate_base::{NodeId, Offset, OffsetAndEpoch, Prng, Uuid};
use quorate_controller::Event;
use quorate_metadata::Image;
use quorate_protocol::features::Feature;
use quorate_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use quorate_protocol::messages::{
    BrokerHeartbeatRequest, BrokerRegistrationRequest, UnregisterBrokerRequest,
};
use quorate_protocol::records::{ConfigRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord};
use quorate_protocol::{ControllerRequest, MetadataRecord};

pub const BROKERS: i32 = 5;
/// Where the log ends at first.
const END: Offset = 100;

pub fn topic_id(topic: i32) -> Uuid {
    Uuid::from_u128(0x1_0000 + topic as u128)
}

/// Each broker has two.
pub fn directories(id: i32) -> Vec<Uuid> {
    vec![directory(id), directory(id + 100)]
}

/// Topics of four partitions with three replicas, on brokers whose epoch is their id. Some replicas are not in sync.
pub fn image(topics: i32, with_elr: bool, prng: &mut Prng) -> Image {
    let mut image = Image::empty();
    let mut apply = |record: MetadataRecord| image.apply(&record).expect("applies");
    apply(feature_record(Feature::MetadataVersion, 30));
    apply(feature_record(Feature::EligibleLeaderReplicas, with_elr.into()));
    let (name, value) = ("min.insync.replicas".into(), Some("2".into()));
    apply(ConfigRecord { resource_type: 4, name, value, ..Default::default() }.into());
    for broker_id in 1..=BROKERS {
        let (broker_epoch, log_dirs) = (broker_id.into(), directories(broker_id));
        let registration = RegisterBrokerRecord {
            broker_id,
            broker_epoch,
            log_dirs,
            fenced: false,
            ..Default::default()
        };
        apply(registration.into());
    }
    for topic in 0..topics {
        let (name, topic_id) = (format!("t{topic}").into(), topic_id(topic));
        apply(TopicRecord { name, topic_id, ..Default::default() }.into());
        for partition_id in 0..4 {
            let first = prng.below(BROKERS as u64) as i32;
            let replicas: Vec<i32> = (0..3).map(|it| (first + it) % BROKERS + 1).collect();
            let in_sync = 1 + prng.below(5).min(2) as usize;
            let partition = PartitionRecord {
                topic_id,
                partition_id,
                directories: replicas
                    .iter()
                    .map(|it| directories(*it)[prng.below(2) as usize])
                    .collect(),
                isr: replicas[..in_sync].to_vec(),
                eligible_leader_replicas: (with_elr && in_sync == 1).then(|| vec![replicas[1]]),
                leader: replicas[0],
                replicas,
                ..Default::default()
            };
            apply(partition.into());
        }
    }
    image
}

/// An active controller with that image.
pub fn world(image: &Image, partitions_per_step: usize) -> World {
    let mut config = config(30);
    config.partitions_per_step = partitions_per_step;
    let mut world = World::new(config);
    world.end = END;
    let id = OffsetAndEpoch { offset: END, epoch: 1 };
    world.step(Event::SnapshotLoaded { image: image.clone(), id, last_timestamp_ms: 0 });
    world.step(Event::Activated { epoch: 1 });
    world.settle();
    world
}

/// The registration of a new process.
fn restarted(id: i32, incarnation: u128, previous_broker_epoch: i64) -> BrokerRegistrationRequest {
    let (incarnation_id, log_dirs) = (Uuid::from_u128(0x7000 + incarnation), directories(id));
    BrokerRegistrationRequest { incarnation_id, log_dirs, previous_broker_epoch, ..broker(id) }
}

/// The heartbeat of a broker that has read everything committed.
pub fn heartbeat(world: &World, broker_id: i32) -> BrokerHeartbeatRequest {
    let registration = world.controller.committed().cluster.broker(NodeId(broker_id));
    BrokerHeartbeatRequest {
        broker_id,
        broker_epoch: registration.map_or(-1, |it| it.epoch),
        current_metadata_offset: world.controller.committed_offset() - 1,
        // A broker never withdraws that request.
        want_shut_down: registration.is_some_and(|it| it.in_controlled_shutdown),
        ..Default::default()
    }
}

/// Any request about a broker that changes its partitions.
pub fn some_event(world: &World, prng: &mut Prng) -> ControllerRequest {
    let id = 1 + prng.below(BROKERS as u64) as i32;
    let beat = heartbeat(world, id);
    let is_unfenced = !world.controller.heartbeats().is_fenced(NodeId(id));
    match prng.below(12) {
        0 => BrokerHeartbeatRequest { want_fence: true, ..beat }.into(),
        1 => BrokerHeartbeatRequest { want_shut_down: true, ..beat }.into(),
        // One decision would unfence the broker, elect its lost replicas and remove them again. Steps do not elect them.
        2 if is_unfenced => {
            BrokerHeartbeatRequest { offline_log_dirs: directories(id)[1..].to_vec(), ..beat }
                .into()
        }
        3 => UnregisterBrokerRequest { broker_id: id, ..Default::default() }.into(),
        4 => restarted(id, prng.next_u64().into(), beat.broker_epoch).into(),
        5 => restarted(id, prng.next_u64().into(), -1).into(),
        _ => beat.into(),
    }
}

pub fn reassign(topic: i32, partition_index: i32, replicas: Vec<i32>) -> ControllerRequest {
    let partitions = vec![ReassignablePartition {
        partition_index,
        replicas: Some(replicas),
        ..Default::default()
    }];
    let topics = vec![ReassignableTopic {
        name: format!("t{topic}").into(),
        partitions,
        ..Default::default()
    }];
    AlterPartitionReassignmentsRequest {
        topics,
        timeout_ms: 1_000,
        allow_replication_factor_change: true,
        ..Default::default()
    }
    .into()
}

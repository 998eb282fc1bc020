//! Raises the numbers that brokers compare above everything that the lost part of a log can have contained.
//!
//! A broker may have seen leader epochs that are not in the kept log. Followers use leader epochs to find where their
//! logs diverge. If an epoch were used again for other records, replicas could stay different, or a follower could
//! fetch without end. Clients do not accept an older leader epoch either. If a producer id were allocated twice,
//! brokers would take one producer's records for duplicates of another's, and drop them.

use bytes::Bytes;
use quorate_base::{Attempt, NodeId};
use quorate_metadata::{ConfigResource, Image, Partition, PartitionState, Topic};
use quorate_protocol::MetadataRecord;
use quorate_protocol::features::record_version;
use quorate_protocol::records::{
    AbortTransactionRecord, BrokerRegistrationChangeRecord, ProducerIdsRecord,
};

/// The margin for leader and partition epochs. Each election and each ISR change uses one.
pub const LEADER_EPOCH_MARGIN: i32 = 10_000;
/// The margin for producer ids. A broker allocates 1,000 at a time.
pub const PRODUCER_ID_MARGIN: i64 = 1_000_000_000;

/// The raised numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CounterBumps {
    /// The number of partitions with higher leader and partition epochs.
    pub partitions: usize,
    /// Decides the new epochs.
    pub attempt: Attempt,
    /// The next producer id to allocate.
    pub next_producer_id: i64,
}

impl CounterBumps {
    pub(super) fn of(image: &Image, attempt: Attempt) -> CounterBumps {
        let next = image.producer_ids.next_producer_id().unwrap_or(0);
        CounterBumps {
            partitions: image.topics.partition_count(),
            attempt,
            next_producer_id: attempt.raise_producer_id(next, PRODUCER_ID_MARGIN),
        }
    }
}

/// The `min.insync.replicas` of a partition, if the cluster has eligible leader replicas. It then has a value in the metadata.
fn min_isr(image: &Image, topic: &Topic, state: &PartitionState) -> Option<usize> {
    let value =
        |resource| image.configs.value(&resource, "min.insync.replicas")?.trim().parse().ok();
    image.features.elr_enabled().then(|| {
        let least = value(ConfigResource::topic(topic.name.clone()))
            .or_else(|| value(ConfigResource::default_broker()));
        state.replicas.len().saturating_sub(state.adding.len()).min(least.unwrap_or(1))
    })
}

/// Returns the encoded records that raise the numbers, and the metadata after them. If the log ends within a
/// transaction (`in_transaction`), the first record aborts it. Otherwise these records would be lost with the
/// transaction.
pub(super) fn raise(
    image: &Image,
    bumps: CounterBumps,
    stale_brokers: &[NodeId],
    in_transaction: bool,
) -> (Vec<Bytes>, Image) {
    let version = image.metadata_version();
    let encode = |record: &MetadataRecord| {
        let value = record.encode_framed(record_version(record, version));
        value.expect("a record can be written in the version it has here")
    };
    let mut values = Vec::new();
    if in_transaction {
        let reason = Some("the quorum was recovered".into());
        values.push(encode(&AbortTransactionRecord { reason, ..Default::default() }.into()));
    }
    let mut after = image.clone();
    let mut push = |record: MetadataRecord| {
        after.apply(&record).expect("it is about what is in the image");
        values.push(encode(&record));
    };
    for topic in image.topics.iter_by_name() {
        for (index, partition) in image.topics.partitions(topic.id) {
            let mut state = partition.to_state();
            state.remove_stale(stale_brokers);
            state.fence_all(min_isr(image, topic, &state));
            let raised = Partition::new(raised(state, bumps.attempt));
            let raised = raised.expect("replicas and directories are as they were");
            push(raised.to_record(topic.id, index, version));
        }
    }
    // Otherwise the sessions of the stopped brokers would end one by one. The highest id would be left in each ISR, or a replica
    // that lags would win an unclean election.
    for broker in image.cluster.brokers().filter(|it| !it.fenced) {
        let (broker_id, broker_epoch) = (broker.id.0, broker.epoch);
        push(
            BrokerRegistrationChangeRecord {
                broker_id,
                broker_epoch,
                fenced: 1,
                ..Default::default()
            }
            .into(),
        );
    }
    push(
        ProducerIdsRecord {
            broker_id: -1,
            broker_epoch: -1,
            next_producer_id: bumps.next_producer_id,
            ..Default::default()
        }
        .into(),
    );
    (values, after)
}

fn raised(mut state: PartitionState, attempt: Attempt) -> PartitionState {
    for epoch in [&mut state.leader_epoch, &mut state.partition_epoch] {
        *epoch = attempt.raise_leader_epoch(*epoch, LEADER_EPOCH_MARGIN);
    }
    state
}

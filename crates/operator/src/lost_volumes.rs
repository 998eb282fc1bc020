//! Finds out whether a broker that has lost all its claims would erase other replicas if it got empty ones.

use quorate_base::NodeId;
use quorate_metadata::Image;
use quorate_ops::last_replicas::{Hold, hold_without_disks};
use quorate_ops::what_if::TopicPartition;
use quorate_reconciler::Observed;

/// How many partitions a status names.
const NAMED_MAX: usize = 20;

/// Sets [`before_empty_start`](quorate_reconciler::Broker::before_empty_start) for the brokers without claims.
pub fn observe(image: &Image, seen: &mut Observed) {
    let empty = seen.nodes().filter(|id| seen.is_broker_without_claims(*id)).collect();
    for (id, broker) in seen.metadata.iter_mut().flat_map(|it| &mut it.brokers) {
        broker.before_empty_start = hold_without_disks(image, *id, &empty).map(advice);
    }
}

fn advice(hold: Hold) -> String {
    match hold {
        Hold::UntilFenced => "wait until Kafka has fenced it".to_owned(),
        Hold::UntilReturn(others, partitions) => format!(
            "start broker {}, which may have all records. Only if that volume is lost too, {}",
            Vec::from_iter(others.iter().map(NodeId::to_string)).join(" or "),
            election(&partitions)
        ),
        Hold::UntilElection(partitions) => election(&partitions),
    }
}

fn election(partitions: &[TopicPartition]) -> String {
    format!(
        "elect other replicas of {}. That takes the first running replica, not the longest, so compare them first",
        names(partitions)
    )
}

fn names(partitions: &[TopicPartition]) -> String {
    let first =
        Vec::from_iter(partitions.iter().take(NAMED_MAX).map(ToString::to_string)).join(", ");
    match partitions.len().saturating_sub(NAMED_MAX) {
        0 => first,
        more => format!("{first} and {more} more partitions"),
    }
}

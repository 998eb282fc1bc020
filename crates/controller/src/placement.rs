//! Finds the brokers of an image that can hold new replicas, and converts errors to Kafka's. `quorate-placement` makes
//! the choice itself.

use crate::cluster_view::ClusterView;
use crate::decide::refusal::ApiError;
use crate::leaving::Departure;
use quorate_base::{NodeId, Prng};
use quorate_metadata::Image;
use quorate_placement::{Broker, PlacementError};
use quorate_protocol::ErrorCode;
use std::collections::BTreeSet;

/// The brokers that can hold new replicas: all except those with only cordoned directories (KIP-1066). Brokers in
/// controlled shutdown are included, so a topic with as many replicas as brokers can be created while a broker
/// restarts.
pub fn usable_brokers(image: &Image) -> Vec<Broker<'_>> {
    let brokers = image.cluster.brokers().filter(|it| it.id.0 >= 0 && !it.is_cordoned());
    brokers
        .map(|it| Broker { id: it.id, rack: it.rack.as_deref(), is_fenced: !it.is_active() })
        .collect()
}

/// For the error of a request that [`is_too_much_work`].
pub(crate) const TOO_MUCH_WORK: &str = "topics or partitions for this number of brokers and racks";

/// The work that one request may cause by placing replicas: about a tenth of a second.
const WORK_MAX: i64 = 1_000_000;

/// Whether it takes too long to place topics with these numbers of new partitions. Each topic looks at all brokers, and each
/// partition at all racks.
pub(crate) fn is_too_much_work(image: &Image, partitions: impl Iterator<Item = i64>) -> bool {
    let racks: BTreeSet<_> = image.cluster.brokers().map(|it| &it.rack).collect();
    let (brokers, racks) = (image.cluster.broker_count() as i64, racks.len() as i64);
    let of_topic = |partitions: i64| brokers + partitions.max(0) * racks;
    partitions.map(of_topic).fold(0, i64::saturating_add) > WORK_MAX
}

/// Chooses the replicas of new partitions. The first replica of each is its preferred leader.
///
/// Errors: INVALID_REPLICATION_FACTOR, with Kafka's message.
pub fn place(
    view: &ClusterView<'_>,
    partitions: usize,
    replication_factor: i16,
    prng: &mut Prng,
) -> Result<Vec<Vec<NodeId>>, ApiError> {
    let replicas = usize::try_from(replication_factor).unwrap_or(0);
    let mut brokers = usable_brokers(view.image());
    brokers.iter_mut().for_each(|it| it.is_fenced |= view.is_leaving(it.id));
    let placed = quorate_placement::place(&brokers, partitions, replicas, prng);
    placed.map_err(|error| {
        let why = match error {
            PlacementError::NoReplicas => format!(
                "Invalid replication factor {replication_factor}: the replication factor must be positive."
            ),
            PlacementError::TooFewBrokers { brokers } => format!(
                "The target replication factor of {replicas} cannot be reached because only {brokers} \
                 broker(s) are registered or some brokers have all their log directories cordoned."
            ),
            PlacementError::AllFenced => {
                "All brokers are currently fenced, or have all their log directories cordoned."
                    .to_owned()
            }
        };
        let message =
            format!("Unable to replicate the partition {replication_factor} time(s): {why}");
        ApiError::new(ErrorCode::InvalidReplicationFactor, message)
    })
}

/// Checks a manual list of replicas. Tools print the messages, so they are Kafka's.
///
/// Errors: INVALID_REPLICA_ASSIGNMENT if it is empty, or contains a broker twice, an unregistered one, or one with only
/// cordoned directories (KIP-1066), or if its length differs from `replication_factor`.
pub fn validate_manual(
    view: &ClusterView<'_>,
    replicas: &[NodeId],
    replication_factor: Option<usize>,
) -> Result<(), ApiError> {
    let refuse = |why: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, why));
    if replicas.is_empty() {
        return refuse(
            "The manual partition assignment includes an empty replica list.".to_owned(),
        );
    }
    let mut sorted = replicas.to_vec();
    sorted.sort_unstable();
    let mut previous = None;
    for broker in sorted {
        let known = view.image().cluster.broker(broker).filter(|it| {
            it.id.0 >= 0 && !view.departures(broker).any(|it| *it == Departure::Unregistered)
        });
        let Some(registered) = known else {
            return refuse(format!(
                "The manual partition assignment includes broker {broker}, but no such broker is \
                 registered."
            ));
        };
        if registered.is_cordoned() {
            return refuse(format!(
                "The manual partition assignment includes broker {broker}, but all its log directories \
                 are cordoned."
            ));
        }
        if previous == Some(broker) {
            return refuse(format!(
                "The manual partition assignment includes the broker {broker} more than once."
            ));
        }
        previous = Some(broker);
    }
    match replication_factor {
        Some(expected) if expected != replicas.len() => refuse(format!(
            "The manual partition assignment includes a partition with {} replica(s), but this is not \
             consistent with previous partitions, which have {expected} replica(s).",
            replicas.len()
        )),
        _ => Ok(()),
    }
}

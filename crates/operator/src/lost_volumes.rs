//! Finds out whether a broker that has lost all its claims would erase other replicas if it got empty ones.

use quorate_base::NodeId;
use quorate_metadata::Image;
use quorate_ops::ObservedQuorum;
use quorate_ops::last_replicas::{Hold, hold_without_disks};
use quorate_ops::what_if::TopicPartition;
use quorate_reconciler::Observed;

/// How many partitions a status names.
const NAMED_MAX: usize = 20;

/// Sets [`before_empty_start`](quorate_reconciler::Broker::before_empty_start) for the brokers without claims.
pub fn observe(image: &Image, quorum: &ObservedQuorum, seen: &mut Observed) {
    let is_settled = is_settled(image, quorum);
    let empty = seen.nodes().filter(|id| seen.is_broker_without_claims(*id)).collect();
    for (id, broker) in seen.metadata.iter_mut().flat_map(|it| &mut it.brokers) {
        broker.before_empty_start = hold_without_disks(image, *id, &empty, is_settled).map(advice);
    }
}

/// Whether each broker that the metadata lists as working still runs. After a power cut, a dead one leads until its session ends.
fn is_settled(image: &Image, quorum: &ObservedQuorum) -> bool {
    let all = quorum.voters.values().chain(&quorum.observers);
    let fetching = Vec::from_iter(
        all.filter(|it| it.fetched_within(quorum.fetch_timeout())).map(|it| it.key.id),
    );
    image.cluster.brokers().all(|it| it.fenced || fetching.contains(&it.id))
}

fn advice(hold: Hold) -> String {
    match hold {
        Hold::UntilFenced => "wait until Kafka has fenced all brokers that are down".to_owned(),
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

#[cfg(test)]
#[test]
fn broker_that_does_not_fetch_may_be_dead() {
    use quorate_protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
    use quorate_protocol::records::RegisterBrokerRecord;

    let settled = |fenced, replica_id| {
        let mut image = Image::empty();
        image
            .apply(&RegisterBrokerRecord { broker_id: 1, fenced, ..Default::default() }.into())
            .unwrap();
        let fetching = |replica_id| {
            vec![ReplicaState { replica_id, last_fetch_timestamp: 1, ..Default::default() }]
        };
        let described = PartitionData {
            leader_id: 9,
            current_voters: fetching(9),
            observers: fetching(replica_id),
            ..Default::default()
        };
        is_settled(&image, &ObservedQuorum::new("", Default::default(), &described, 1))
    };
    assert_eq!([settled(false, 2), settled(false, 1), settled(true, 2)], [false, true, true]);
}

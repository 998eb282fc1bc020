//! Finds out whether a broker that has lost all its claims would erase other replicas if it got empty ones.

use quorate_base::NodeId;
use quorate_metadata::Image;
use quorate_ops::ObservedQuorum;
use quorate_ops::last_replicas::{Hold, hold_without_disks};
use quorate_ops::stop_brokers::brokers_without_fetch;
use quorate_ops::what_if::TopicPartition;
use quorate_reconciler::Observed;
use std::collections::{BTreeMap, BTreeSet};

/// How many partitions a status names.
const NAMED_MAX: usize = 20;

/// Sets [`before_empty_start`](quorate_reconciler::Broker::before_empty_start) for the brokers without claims.
pub fn observe(image: &Image, quorum: &ObservedQuorum, seen: &mut Observed) {
    let empty = seen.nodes().filter(|id| seen.is_broker_without_claims(*id)).collect();
    let mut waits = waits(image, &empty, is_settled(image, quorum));
    for (id, broker) in seen.metadata.iter_mut().flat_map(|it| &mut it.brokers) {
        broker.before_empty_start = waits.remove(id);
    }
}

/// The advice for each of the `empty` brokers that must wait.
fn waits(image: &Image, empty: &BTreeSet<NodeId>, is_settled: bool) -> BTreeMap<NodeId, String> {
    let hold = |id: &NodeId, lost: &_| hold_without_disks(image, *id, lost, is_settled);
    let mut all =
        BTreeMap::from_iter(empty.iter().filter_map(|id| Some((*id, advice(hold(id, empty)?)))));
    let Some((first, next)) = all.first_key_value() else { return all };
    // The user may still restore the claims of a broker that waits. So its replicas are not lost yet.
    let later = format!("restore the claims of broker {first}. If those are lost too, {next}");
    for id in empty.iter().filter(|id| hold(id, &[**id].into()).is_some()) {
        all.entry(*id).or_insert_with(|| later.clone());
    }
    all
}

/// Whether each broker that the metadata lists as working still runs. After a power cut, a dead one leads until its session ends.
fn is_settled(image: &Image, quorum: &ObservedQuorum) -> bool {
    brokers_without_fetch(image, quorum).is_empty()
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
    format!("elect other replicas of {} with quorate elect", names(partitions))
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

#[cfg(test)]
#[test]
fn broker_waits_while_its_neighbour_may_be_restored() {
    use quorate_base::Uuid;
    use quorate_protocol::records::{PartitionRecord, TopicRecord};

    let (mut image, topic_id) = (Image::empty(), Uuid([7; 16]));
    image.apply(&TopicRecord { name: "t".into(), topic_id, ..Default::default() }.into()).unwrap();
    let waiting = [0, 1].map(|id| {
        let (replicas, directories) = (vec![id, id + 1], vec![Uuid([8; 16]); 2]);
        let offline = PartitionRecord {
            topic_id,
            partition_id: id,
            leader: -1,
            isr: vec![id],
            replicas,
            directories,
            ..Default::default()
        };
        image.apply(&offline.into()).unwrap();
        waits(&image, &[0, 1].map(NodeId).into(), true).len()
    });
    assert_eq!(waiting, [0, 2]);
}

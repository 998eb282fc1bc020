//! Finds the request that explains a single change of a partition.

use super::{AMENDED_AS_KAFKA, key};
use quorate_base::{NodeId, Uuid};
use quorate_controller::ControllerConfig;
use quorate_controller::cluster_view::ClusterView;
use quorate_controller::partition_change::{Election, PartitionChange};
use quorate_controller::reassignment::{Reassignment, Revert, without};
use quorate_metadata::{Image, Partition, RecoveryState};
use quorate_protocol::records::PartitionChangeRecord;

/// Finds a request that leads to exactly this record. If there is none, returns the results of the most similar
/// requests.
pub(super) fn alone(
    config: &ControllerConfig,
    image: &Image,
    change: &PartitionChangeRecord,
) -> Result<&'static str, Vec<PartitionChangeRecord>> {
    let (topic_id, index) = key(change);
    let found = image.topics.by_id(topic_id).zip(image.topics.partition(topic_id, index));
    let Some((topic, partition)) = found else { return Err(Vec::new()) };
    let view = ClusterView::new(image, config);
    let rules = view.topic_rules(topic);
    let usual = if rules.unclean_election { Election::Unclean } else { Election::Online };
    let mut tried = Vec::new();
    for asked in requests(partition, change, usual) {
        let ours = view.with_partition_context(partition, rules, |around| {
            let mut it = PartitionChange::new(partition, topic_id, index, around)
                .isr(asked.isr)
                .recovery(asked.recovery)
                .election(asked.election);
            if let Some((replicas, removing, adding)) = asked.assignment {
                it = it.replicas(replicas).removing(removing).adding(adding);
            }
            if let Some((broker, directory)) = asked.directory {
                it = it.directory(broker, directory);
            }
            it.build()
        });
        if ours.as_ref() == Some(change) {
            return Ok(asked.cause);
        }
        tried.extend(ours);
    }
    tried.dedup();
    tried.truncate(3);
    Err(tried)
}

/// A request that may have caused a change.
#[derive(Clone)]
struct Asked {
    cause: &'static str,
    isr: Vec<NodeId>,
    recovery: RecoveryState,
    election: Election,
    /// The replicas, those being removed, and those being added.
    assignment: Option<(Vec<NodeId>, Vec<NodeId>, Vec<NodeId>)>,
    directory: Option<(NodeId, Uuid)>,
}

fn requests(partition: &Partition, change: &PartitionChangeRecord, usual: Election) -> Vec<Asked> {
    let recovery = RecoveryState::from_i8(change.leader_recovery_state);
    let isr = written(change.isr.as_deref(), partition.isr());
    let asked = Asked {
        cause: "ISR change",
        isr: isr.clone(),
        recovery: recovery.unwrap_or(partition.leader_recovery_state()),
        election: usual,
        assignment: None,
        directory: None,
    };
    let mut out = vec![asked.clone()];
    let ends_reassignment = partition.is_reassigning()
        && (change.replicas.is_some()
            || change.removing_replicas.is_some()
            || change.adding_replicas.is_some());
    if ends_reassignment {
        // The ISR that the leader reported, before the removed replicas were taken out of it.
        let mut with_leaving = isr.clone();
        with_leaving.extend(partition.isr().iter().filter(|it| !isr.contains(it)));
        let mut with_all = partition.isr().to_vec();
        with_all.extend(partition.adding().iter().filter(|it| !partition.isr().contains(it)));
        for isr in [with_leaving, with_all, in_replica_order(partition, change)] {
            out.push(Asked { cause: "reassignment completed", isr, ..asked.clone() });
        }
        let revert = Revert::of(partition);
        let election = if revert.unclean { Election::Unclean } else { Election::Online };
        out.push(Asked {
            cause: "reassignment cancelled",
            isr: revert.isr,
            election,
            assignment: Some((revert.replicas, Vec::new(), Vec::new())),
            ..asked.clone()
        });
    }
    let replicas = written(change.replicas.as_deref(), partition.replicas());
    let removing = written(change.removing_replicas.as_deref(), partition.removing());
    let target = without(&replicas, &removing);
    if change.replicas.is_some() || change.removing_replicas.is_some() {
        let to = Reassignment::of(partition, &target);
        out.push(Asked {
            cause: "reassignment",
            isr: partition.isr().to_vec(),
            election: Election::Online,
            assignment: Some((to.replicas, to.removing, to.adding)),
            ..asked.clone()
        });
    }
    if partition.is_reassigning() {
        let asked = Asked { cause: AMENDED_AS_KAFKA, election: Election::Online, ..asked.clone() };
        out.extend(amended_as_kafka(partition, &replicas).map(|assignment| Asked {
            isr: partition.isr().to_vec(),
            assignment: Some(assignment),
            ..asked.clone()
        }));
    }
    if let Some(directories) = &change.directories {
        let pairs = partition.replicas().iter().zip(partition.directories()).zip(directories);
        for ((broker, old), new) in pairs {
            if old != new {
                let directory = Some((*broker, *new));
                let isr = partition.isr().to_vec();
                let election = Election::Online;
                let cause = "directory assigned";
                out.push(Asked { cause, isr, election, directory, ..asked.clone() });
            }
        }
    }
    if change.leader != PartitionChangeRecord::default().leader {
        for (cause, election) in [
            ("preferred election", Election::Preferred),
            ("election", Election::Online),
            ("unclean election", Election::Unclean),
        ] {
            let isr = partition.isr().to_vec();
            let recovery = partition.leader_recovery_state();
            out.push(Asked { cause, election, isr, recovery, ..asked.clone() });
        }
    }
    out
}

/// Kafka's result for each target that the written replicas can mean. Replicas being removed come last in the list.
fn amended_as_kafka(
    partition: &Partition,
    replicas: &[NodeId],
) -> impl Iterator<Item = (Vec<NodeId>, Vec<NodeId>, Vec<NodeId>)> {
    (1..=replicas.len()).map(|len| {
        let target = &replicas[..len];
        let missing = |from: &[NodeId], of: &[NodeId]| {
            let mut left = without(from, of);
            left.sort_unstable();
            left
        };
        let (mut removing, mut adding) =
            (missing(partition.replicas(), target), missing(target, partition.replicas()));
        let written = target.iter().chain(&removing).copied().collect();
        if removing.is_empty() {
            removing = partition.removing().to_vec();
        }
        if adding.is_empty() {
            adding = partition.adding().to_vec();
        }
        (written, removing, adding)
    })
}

/// The ISR of a completed reassignment. The leader may report it in any order; this uses the order of the assignment.
fn in_replica_order(partition: &Partition, change: &PartitionChangeRecord) -> Vec<NodeId> {
    let isr = written(change.isr.as_deref(), partition.isr());
    let stays = |it: &&NodeId| isr.contains(it) || partition.isr().contains(it);
    partition.replicas().iter().filter(stays).copied().collect()
}

/// A list of a change record. If the record lacks the list, the list is unchanged.
fn written(list: Option<&[i32]>, before: &[NodeId]) -> Vec<NodeId> {
    list.map_or_else(|| before.to_vec(), NodeId::list)
}

//! The status of the `Kafka` resource.

use crate::metadata::Broker;
use crate::mutant::mutated;
use crate::observed::{BalancerState, Observed, Pod};
use crate::queue::Founding;
use crate::reason::{Reason, Warning};
use crate::request::join;
use crate::status::{PoolStatus, missing_targets, unavailable};
use crate::{
    adoption, auto_fill, erasure, limits, listeners, pools, restarts, settings, versions, volumes,
    voters,
};
use quorate_base::NodeId;
use std::collections::BTreeSet;

/// The status of a `Kafka` resource.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct KafkaStatus {
    /// Whether all nodes work, and run what the specs say.
    pub is_ready: bool,
    /// Why.
    pub reason: Reason,
    /// What is missing, and what the user can do.
    pub message: String,
    /// Further conditions, also those of the node pools.
    pub warnings: Vec<Warning>,
    /// The generation of the spec that it describes.
    pub generation: i64,
    /// The release that all nodes ran last.
    pub kafka_version: Option<String>,
    /// The name of the metadata version.
    pub metadata_version: Option<String>,
    /// What the operator's own rebalances have to do. `None`: the resource has no `autoRebalance`.
    pub auto_rebalance: Option<AutoRebalanceStatus>,
}

/// The brokers that the operator empties or fills by itself.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct AutoRebalanceStatus {
    /// Those of the scale-down. They come first.
    pub emptied: BTreeSet<NodeId>,
    /// The new ones.
    pub filled: BTreeSet<NodeId>,
}

fn auto_rebalance(seen: &Observed) -> Option<AutoRebalanceStatus> {
    let drain = seen.spec.auto_drain.as_ref();
    drain.or(seen.spec.auto_fill.as_ref())?;
    let emptied = drain.map(|_| seen.queue.leaving_brokers().clone()).unwrap_or_default();
    Some(AutoRebalanceStatus { emptied, filled: auto_fill::wanted(&seen.queue) })
}

/// Fields of the resources that this operator does not support.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct UnsupportedFields {
    /// Fields without which the cluster would fail, or be less secure than its resources say. If there are any, nothing is
    /// created.
    pub required: Vec<String>,
    /// Fields that have no effect.
    pub ignored: Vec<String>,
}

/// The status that the resource must have. `pools` are the statuses that the pools must have.
pub(crate) fn status<'a>(
    seen: &Observed,
    pools: impl Iterator<Item = &'a PoolStatus>,
) -> KafkaStatus {
    let pools: Vec<&PoolStatus> = pools.collect();
    let ids = pools.iter().flat_map(|it| &it.node_ids);
    let (reason, message) = state(seen, &join(ids.filter(|id| seen.nodes().all(|it| it != **id))));
    let message = message + &lock_out_advice(seen, reason).unwrap_or_default();
    let mut warnings: Vec<Warning> = pools.iter().flat_map(|it| it.warnings.clone()).collect();
    warnings.extend(own_warnings(seen));
    let before = seen.kafka.as_ref();
    let is_rolled = reason == Reason::Completed || reason == Reason::Reconfiguring;
    KafkaStatus {
        is_ready: reason == Reason::Completed,
        reason,
        message,
        warnings,
        generation: seen.spec.generation,
        kafka_version: seen
            .queue
            .kafka_version
            .clone()
            .filter(|_| is_rolled)
            .or_else(|| before?.kafka_version.clone()),
        // The controllers of an earlier cluster may still respond. With their version, the new one would get no quorum.
        metadata_version: versions::current(seen)
            .filter(|_| seen.leftovers.is_empty())
            .map(|it| it.name().to_owned())
            .or_else(|| before?.metadata_version.clone()),
        auto_rebalance: auto_rebalance(seen),
    }
}

/// A setting in the controllers' files may be why the operator waits. It restarts no ready pod without seeing the quorum.
fn lock_out_advice(seen: &Observed, reason: Reason) -> Option<String> {
    let waits = match reason {
        Reason::WaitingForQuorum => !matches!(seen.queue.founding, Founding::Voters(_)),
        Reason::AdoptionBlocked => seen.was_adopted(),
        Reason::RestartBlocked => true,
        _ => false,
    };
    let has_controller =
        |pod: &Pod| seen.pools.get(&pod.pool).is_some_and(|it| it.shape.roles.is_controller);
    let ready =
        seen.pods.iter().filter(|(_, it)| it.is_ready && !it.is_ending && has_controller(it));
    let ready = Vec::from_iter(ready.map(|(id, _)| *id));
    if !waits || seen.metadata.is_some() || ready.is_empty() || mutated!(seen, HidesLockOut) {
        return None;
    }
    let advice = " If the controllers refuse the operator since a change of the spec, take that back and delete their pods one by one.";
    let erased = join(ready.iter().filter(|id| erasure::erases(seen, **id)));
    Some(match erased.is_empty() {
        true => advice.to_owned(),
        false => format!("{advice} But controllers [{erased}] lose their log with their pod."),
    })
}

/// `new` lists the nodes that get their ids in this plan.
fn state(seen: &Observed, new: &str) -> (Reason, String) {
    if let Some(why) = &seen.unreadable_queue {
        return (Reason::UnreadableQueue, format!("The operator changes nothing, because {why}."));
    }
    if let Some(why) = limits::moved_pool(seen) {
        return (Reason::InvalidSpec, why);
    }
    if let Some(first) = seen.leftovers.first() {
        let message = format!(
            "The operator waits until Kubernetes has deleted what belongs to an earlier Kafka resource with this name, such as \
             the {first}."
        );
        return (Reason::WaitingForBroker, message);
    }
    if let Some(state) = adoption::state(seen) {
        return state;
    }
    if seen.spec.is_paused {
        let message = format!(
            "The operator changes no node. It still applies KafkaTopics and KafkaUsers, unless they are paused too. Remove the annotation \
             {} to resume.",
            seen.pause_annotation()
        );
        return (Reason::PausedByUser, message);
    }
    if !seen.unsupported.required.is_empty() {
        let message = format!(
            "This operator does not support {} yet. It creates and restarts no node, because the cluster would fail, or be less \
             secure than its resources say. It renews no certificate either. Change or remove these fields.",
            seen.unsupported.required.join(", ")
        );
        return (Reason::Unsupported, message);
    }
    if let Some(Warning { reason, message }) =
        versions::warning(seen).filter(|_| seen.queue.kafka_version.is_none())
    {
        return (reason, message);
    }
    if !new.is_empty() {
        return (Reason::WaitingForBroker, format!("The pods of nodes [{new}] are being created."));
    }
    let lost = join(&voters::without_address(seen));
    if !lost.is_empty() {
        let changes =
            if voters::listed(seen).is_some() { "creates and restarts" } else { "restarts" };
        let message = format!(
            "Controllers [{lost}] are voters, but no pool has them. The operator {changes} no node, because its file \
             would lack their addresses. Create their pool again with the label strimzi.io/cluster. If their claims are gone, name \
             them in its annotation strimzi.io/next-node-ids."
        );
        let all = Vec::from_iter([message].into_iter().chain(brokers_without_pool(seen)));
        return (Reason::NodesWithoutPool, all.join(" "));
    }
    let is_broker =
        |id: &NodeId| seen.roles(*id).is_some_and(|it| it.is_broker) && !seen.is_leaving(*id);
    let brokers: Vec<NodeId> = seen.nodes().filter(is_broker).collect();
    if brokers.is_empty() {
        return (
            Reason::WaitingForBroker,
            "No KafkaNodePool of this cluster has brokers.".to_owned(),
        );
    }
    if !pools::can_create_pods(seen) {
        return (
            Reason::WaitingForQuorum,
            "No KafkaNodePool of this cluster has controllers.".to_owned(),
        );
    }
    if let Some(waiting) = listeners::status(seen) {
        return waiting;
    }
    // A restart may be waiting for this.
    let ending = join(seen.ending_claims.iter().filter(|id| !seen.pods.contains_key(id)));
    if !ending.is_empty() {
        let message = format!(
            "Volume claims of nodes [{ending}] are being deleted. The nodes get new claims and pods when those are gone."
        );
        return (Reason::WaitingForBroker, message);
    }
    if let Some(held) = erasure::held_broker(seen) {
        return held;
    }
    if let Some(restart) = restarts::status(seen) {
        // Those nodes may be the reason, and only the user can bring them back.
        let is_blocked = restart.0 == Reason::RestartBlocked && !mutated!(seen, HidesLostNodes);
        let lost = without_pool(seen).filter(|_| is_blocked);
        return lost.map_or(restart, |message| (Reason::NodesWithoutPool, message));
    }
    let empty = join(&Vec::from_iter(seen.nodes().filter(|id| voters::waits_for_log(seen, *id))));
    if !empty.is_empty() {
        let message = format!(
            "Controllers [{empty}] have no volume claim. They get a new one when an active controller responds, because the empty \
             voters of a static quorum could elect each other. Start the other controllers, or restore these claims with the label \
             strimzi.io/cluster. If most logs are lost, use quorate recover."
        );
        return (Reason::WaitingForQuorum, message);
    }
    let missing: Vec<NodeId> = pools::missing_pods(seen).collect();
    let alive = join(missing.iter().filter(|id| !restarts::may_start(seen, **id)));
    if !alive.is_empty() {
        let message = format!(
            "Nodes [{alive}] have no pod, but Kafka lists them as alive. They get one when Kafka notices that they have stopped."
        );
        return (Reason::WaitingForBroker, message);
    }
    if missing.iter().any(|id| auto_fill::may_start(seen, *id) && pools::may_get_claims(seen, *id))
    {
        return (
            Reason::WaitingForBroker,
            format!("The pods of nodes [{}] are being created.", join(&missing)),
        );
    }
    let Some(metadata) = &seen.metadata else {
        let message = match &seen.queue.founding {
            Founding::Voters(ids) => format!(
                "No active controller responds yet. The first controllers [{}] must start, and no change of the pools replaces \
                 them. Look at their pods. Restored claims need their labels and annotations. To begin \
                 again, delete the Kafka resource and its claims.",
                join(ids)
            ),
            _ if seen.kafka.as_ref().is_none_or(|it| it.metadata_version.is_none()) => {
                "No active controller responds yet. The operator begins no new quorum, because it has found claims, pods or the id of \
                 an earlier cluster. Look at the controllers' pods, and restore their claims. If most are lost, use quorate recover. \
                 For an empty cluster, delete the Kafka resource and its claims."
                    .to_owned()
            }
            _ => "No active controller responds. The operator keeps trying, and its log says why. If most controllers lost their \
                  volumes, use quorate recover."
                .to_owned(),
        };
        return (Reason::WaitingForQuorum, message);
    };
    let joining = join(&voters::joining(seen));
    let down = join(brokers.iter().filter(|id| seen.broker(**id).is_none_or(|it| it.is_fenced)));
    // A voter that is behind for a moment must not change the status. One that hangs keeps its port open, so its pod is ready.
    let voters = metadata.quorum.voters.iter();
    let voters = voters.filter(|(id, it)| !it.is_caught_up && seen.pods.contains_key(id));
    let hangs = |id| metadata.quorum.silent.contains(id) && !mutated!(seen, TrustsReadyPods);
    let silent =
        join(voters.map(|(id, _)| id).filter(|id| !seen.has_ready_pod(**id) || hangs(*id)));
    if !joining.is_empty() {
        let message = match metadata.quorum.is_static {
            true => format!(
                "Controllers [{joining}] cannot vote, because the quorum is static. Raise kraft.version to 1."
            ),
            false => format!("Controllers [{joining}] become voters when they have caught up."),
        };
        (Reason::WaitingForQuorum, message)
    } else if !down.is_empty() {
        (Reason::WaitingForBroker, format!("Brokers [{down}] do not work yet."))
    } else if let Some(message) = without_pool(seen) {
        (Reason::NodesWithoutPool, message)
    } else if !silent.is_empty() {
        let message = format!(
            "Controllers [{silent}] are down, and the quorum works without them. Look at their pods."
        );
        (Reason::WaitingForQuorum, message)
    } else if let Some(Warning { reason, message }) = settings::invalid(seen) {
        (reason, message)
    } else if settings::changes(seen).next().is_some() || versions::change(seen).is_some() {
        (
            Reason::Reconfiguring,
            "Kafka gets new settings or a new metadata version. No node is restarted.".to_owned(),
        )
    } else if let Some(removal) = seen.queue.deleting() {
        let nodes = join(&removal.nodes().collect::<Vec<_>>());
        (Reason::Completed, format!("Nodes [{nodes}] are being removed. All others work."))
    } else {
        (Reason::Completed, "All nodes exist, and all brokers work.".to_owned())
    }
}

/// Whether a pool or a pod has a broker with this id. A controller can get the id of a broker while no quorum responds.
fn has_broker(seen: &Observed, id: NodeId) -> bool {
    seen.roles(id).is_some_and(|it| it.is_broker || mutated!(seen, TakesControllerForBroker))
        || seen.pods.get(&id).is_some_and(|it| it.is_broker)
}

/// Names the brokers with replicas that nothing will start.
fn brokers_without_pool(seen: &Observed) -> Option<String> {
    let metadata = seen.metadata.as_ref()?;
    // A forced scale-down has unregistered its brokers.
    let is_missed = |it: &Broker| it.is_registered || it.offline_partition.is_some();
    let holders =
        metadata.brokers.iter().filter(|(_, it)| is_missed(it) && it.is_fenced && it.replicas > 0);
    let abandoned = join(holders.map(|(id, _)| id).filter(|id| !has_broker(seen, **id)));
    (!abandoned.is_empty()).then(|| {
        format!(
            "Brokers [{abandoned}] have replicas, but no pod and no pool. Create their pool again, or name them in its annotation \
             strimzi.io/next-node-ids and raise spec.replicas. If their claims are gone, move their replicas, and unregister \
             them with kafka-cluster.sh."
        )
    })
}

/// Names those brokers, or else the voters that nothing will start.
fn without_pool(seen: &Observed) -> Option<String> {
    brokers_without_pool(seen).or_else(|| voters_without_pool(seen))
}

fn voters_without_pool(seen: &Observed) -> Option<String> {
    let metadata = seen.metadata.as_ref()?;
    let down = metadata.quorum.voters.iter().filter(|(_, it)| !it.is_caught_up).map(|(id, _)| id);
    let has_controller = |id: &NodeId| {
        seen.roles(*id).map_or(seen.pods.contains_key(id), |it| it.is_controller)
            || mutated!(seen, OverlooksLostVoters)
    };
    let lost = join(down.filter(|id| !has_controller(id)));
    (!lost.is_empty()).then(|| format!(
            "Controllers [{lost}] are voters, but have no pod and no pool. The quorum counts them as failed. Name them in the \
             annotation strimzi.io/next-node-ids of a pool and raise spec.replicas, or use quorate quorum remove-controller."
        ))
}

fn own_warnings(seen: &Observed) -> Vec<Warning> {
    let mut warnings: Vec<Warning> = versions::warning(seen).into_iter().collect();
    warnings.extend(limits::full_queue(seen));
    warnings.extend(auto_fill::warning(seen));
    warnings.extend(auto_fill::reused_ids(seen));
    warnings.extend(erasure::warning(seen));
    warnings.extend(erasure::empty_broker(seen));
    warnings.extend(settings::invalid(seen));
    warnings.extend(settings::warning(seen));
    warnings.extend(settings::waiting_policy(seen));
    warnings.extend(volumes::foreign_cordons(seen));
    let mut warn = |reason, message: String| warnings.push(Warning { reason, message });
    // The operator's own restarts are no reason to warn.
    let running = seen.queue.running().filter(|_| seen.queue.restarts.is_empty());
    if let Some((entry, why)) = running.and_then(|it| Some((it, missing_targets(seen, it)?))) {
        warn(Reason::MoveTargetUnavailable, format!("KafkaRebalance {}: {why}", entry.name));
    }
    if !seen.overdue_pods.is_empty() {
        let message = format!(
            "The pods of nodes [{}] were deleted, but have not ended. The operator waits for them. Look at their finalizers. If \
             their machine is lost for good, delete its Node in Kubernetes.",
            join(&seen.overdue_pods)
        );
        warn(Reason::WaitingForBroker, message);
    }
    if !seen.without_rack.is_empty() {
        let message = format!(
            "Brokers [{}] have no rack, because their pods lack the label in spec.kafka.rack. Kubernetes' nodes must have it, and \
             Kubernetes must copy it to pods. Then restart them with the annotation strimzi.io/manual-rolling-update.",
            join(&seen.without_rack)
        );
        warn(Reason::Unsupported, message);
    }
    if let Some(why) = &seen.failure {
        warn(Reason::ChangeFailed, format!("The operator {why}. It keeps trying."));
    }
    if let (BalancerState::Unavailable(why), Some(_)) = (&seen.balancer, seen.queue.running()) {
        let (reason, message) = unavailable(why);
        warn(reason, message);
    }
    let brokers = seen.metadata.iter().flat_map(|it| &it.brokers);
    let foreign = brokers
        .filter(|(id, it)| it.is_cordoned == Some(true) && !seen.queue.cordoned.contains(id));
    let foreign = join(foreign.map(|(id, _)| id));
    if !foreign.is_empty() && seen.unreadable_queue.is_none() {
        let message = format!(
            "Brokers [{foreign}] get no new replicas, and no scale-down needs that. If it is not intended, delete their setting \
             cordoned.log.dirs."
        );
        warn(Reason::ForeignCordon, message);
    }
    let orphans =
        join(&Vec::from_iter(seen.pods_without_pool().filter(|id| !seen.is_leaving(*id))));
    if !orphans.is_empty() {
        let message = format!(
            "Nodes [{orphans}] belong to no pool. The operator leaves them as they are, and does not replace their pods. \
             Create their pool again, or restore its label strimzi.io/cluster. Before you delete their pods, empty brokers with a \
             KafkaRebalance, and remove controllers with quorate quorum remove-controller."
        );
        warn(Reason::NodesWithoutPool, message);
    }
    let brokers = seen.metadata.iter().flat_map(|it| &it.brokers);
    let empty = brokers.filter(|(_, it)| it.is_registered && it.is_fenced && it.replicas == 0);
    let forgotten = join(
        empty
            .map(|(id, _)| id)
            .filter(|id| !has_broker(seen, **id) && !seen.queue.leaving_brokers().contains(id)),
    );
    if !forgotten.is_empty() {
        let message = format!(
            "Brokers [{forgotten}] are empty and have no pool, but Kafka still lists them. That can block a new metadata version. \
             Unregister them with kafka-cluster.sh."
        );
        warn(Reason::NodesWithoutPool, message);
    }
    warnings.extend(Warning::of_ignored(&seen.unsupported.ignored));
    warnings
}

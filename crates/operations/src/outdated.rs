//! Whether a plan, or the result of an operation, still fits the cluster. Hours may pass before a client approves a plan.

use crate::cluster::{ObservedCluster, ObservedPartition};
use crate::contents::{Contents, MB};
use crate::own_topics::is_own_topic;
use crate::record::{Operation, OperationPhase, PartitionMove, Proposal};
use crate::request::Call;
use crate::restrictions::Restricted;
use crate::settings::Settings;
use crate::task::TaskId;
use crate::view::{Goal, goals};
use quorate_balancer::Request;
use quorate_base::{NodeId, Offset};
use std::collections::{BTreeMap, BTreeSet};

/// Why a proposal must not be executed any more. `None`: it is still valid.
pub(crate) fn outdated_plan(
    contents: &Contents,
    settings: &Settings,
    proposal: TaskId,
    cluster: &ObservedCluster,
) -> Option<String> {
    let (made, it) = contents.proposals.get(&proposal)?;
    // A new plan would be based on the same comparison. The owner checks each step of a repair.
    if matches!(it.call.parameters.request, Request::Rebuild { .. }) {
        return None;
    }
    if let Some(task) = ended_after(contents, *made) {
        return Some(format!("task {task} has changed the cluster since then"));
    }
    if it.call.parameters.excluded_topics.is_none() && it.excluded != settings.excluded_topics {
        return Some("topics.excluded.from.partition.movement has changed".to_owned());
    }
    let moves = contents.moves_of(proposal)?;
    if let Some(broker) = started_broker(it, &moves, cluster) {
        return Some(format!("broker {broker} has started since then"));
    }
    if count_left_out(&it.call.parameters.request, moves.iter().copied(), cluster) > it.left_out {
        return Some("more partitions need a change now".to_owned());
    }
    if let Some(broker) = full_broker(it, &moves, cluster) {
        return Some(format!("broker {broker} has no room for its new replicas any more"));
    }
    let own_cordons = Restricted::new(contents).for_plan(&it.call.parameters.request).own_cordons;
    let mut named = moves.iter().filter(|it| it.to != it.from).flat_map(|it| &it.to);
    if let Some(broker) =
        named.find(|id| cluster.cordoned.contains(id) && !own_cordons.contains(id))
    {
        return Some(format!("broker {broker} is cordoned now"));
    }
    moves.into_iter().find_map(|planned| {
        // The owner leaves out partitions that were deleted, and those that somebody else is moving.
        let state = cluster.partitions.get(&planned.partition).filter(|it| it.target.is_none())?;
        if planned.topic_id.as_ref().is_some_and(|id| *id != state.topic_id.to_string()) {
            return Some(format!("topic {} was created again", planned.partition.topic));
        }
        if !is_same_set(&state.replicas, &planned.from) {
            return Some(format!("{} has other replicas now", planned.partition));
        }
        // A demotion is urgent. Other operations wait for their new leaders.
        if let Request::DemoteBrokers(ids) = &it.call.parameters.request
            && let Some(next) = planned.to.first().filter(|id| !state.in_sync.contains(id))
            && state.in_sync.iter().any(|id| !ids.contains(id))
        {
            return Some(format!(
                "broker {next} should lead {}, and is not in sync",
                planned.partition
            ));
        }
        // A broker that is not running may restart. The owner waits for it.
        let gone = planned.receivers().into_iter().find(|id| !cluster.brokers.contains_key(id))?;
        Some(format!("broker {gone} would get replicas, and has left the cluster"))
    })
}

/// Why the owner must not begin a plan that another process has made without its excluded topics. `None`: it may.
pub(crate) fn changes_excluded(
    contents: &Contents,
    settings: &Settings,
    proposal: TaskId,
) -> Option<String> {
    let (_, it) = contents.proposals.get(&proposal)?;
    let parameters = &it.call.parameters;
    let moves_any_topic = matches!(
        parameters.request,
        Request::RemoveBrokers(_)
            | Request::RemoveDisks(_)
            | Request::FixOffline
            | Request::Rebuild { .. }
    );
    if moves_any_topic
        || parameters.excluded_topics.is_some()
        || it.excluded == settings.excluded_topics
    {
        return None;
    }
    let excluded =
        regex_lite::Regex::new(&format!("^(?:{})$", settings.excluded_topics.as_ref()?)).ok()?;
    let partitions = contents.moves_of(proposal)?.into_iter().map(|it| &it.partition);
    let topics = BTreeSet::from_iter(partitions.filter(|it| !is_own_topic(it)).map(|it| &it.topic));
    let topic = topics.into_iter().find(|it| excluded.is_match(it))?;
    Some(format!(
        "The plan changes topic {topic}, which the balancer's topics.excluded.from.partition.movement names. Nothing has moved. \
         Let the balancer make the plan with --url, or name the topics that stay with --exclude."
    ))
}

/// A broker that the plan would fill above its limit, with the present sizes.
fn full_broker(
    proposal: &Proposal,
    moves: &[&PartitionMove],
    cluster: &ObservedCluster,
) -> Option<NodeId> {
    let targets: BTreeMap<_, _> = moves.iter().map(|it| (&it.partition, &it.to)).collect();
    let mut bytes: BTreeMap<NodeId, [f64; 2]> = BTreeMap::new();
    for (name, it) in &cluster.partitions {
        let before = it.target.as_ref().unwrap_or(&it.replicas);
        for (at, replicas) in [before, targets.get(name).unwrap_or(&before)].into_iter().enumerate()
        {
            replicas.iter().for_each(|id| bytes.entry(*id).or_default()[at] += it.bytes as f64);
        }
    }
    proposal.report.after.iter().find_map(|planned| {
        let limit = planned.disk_mb * MB as f64 + planned.room_bytes? as f64;
        let [before, after] = *bytes.get(&planned.broker)?;
        (after > limit.max(before)).then_some(planned.broker)
    })
}

/// A broker that has stopped since the proposal was made. It may just be restarting, and a new plan would empty it although no
/// client has seen that. `None`: a new plan may replace the proposal.
pub(crate) fn stopped_broker(
    contents: &Contents,
    proposal: TaskId,
    cluster: &ObservedCluster,
) -> Option<NodeId> {
    let (_, it) = contents.proposals.get(&proposal)?;
    // Plans for other requests do not empty a broker that may be restarting. Self-healing has its own delay. If the client's plan
    // had nothing to repair, its request is about the failures since then.
    if it.call.parameters.request != Request::FixOffline
        || it.call.client == Call::SELF_HEALING
        || it.parts == 0
    {
        return None;
    }
    let has_stopped = |id: &NodeId| {
        cluster.brokers.get(id).is_some_and(|it| !it.is_alive)
            && cluster.partitions.values().any(|it| it.replicas.contains(id))
    };
    it.report.before.iter().filter(|it| it.is_alive).map(|it| it.broker).find(has_stopped)
}

/// Whether the task of a finished operation is still a correct response to the same request. If not, the request needs a
/// new plan.
pub(crate) fn result_holds(contents: &Contents, task: TaskId, cluster: &ObservedCluster) -> bool {
    let (Some((end, operation)), Some((_, approval))) =
        (contents.operations.get(&task), contents.approvals.get(&task))
    else {
        return false;
    };
    let is_last = ended_after(contents, *end).is_none();
    if operation.phase != OperationPhase::Completed {
        return is_last;
    }
    let request = &approval.call.parameters.request;
    // The last list of such a broker lacks the replicas that it has got since.
    let is_silent = |id: &NodeId| {
        !cluster.listed.contains(id)
            && cluster.partitions.values().any(|it| it.replicas.contains(id))
    };
    let is_undisturbed = match request {
        // Other operations do not matter, unless they have added the brokers again.
        Request::RemoveBrokers(ids) => {
            let removed = Restricted::new(contents).removed;
            ids.iter().all(|id| removed.contains_key(id) || !cluster.brokers.contains_key(id))
        }
        Request::RemoveDisks(disks) if disks.iter().any(|(id, _)| is_silent(id)) => false,
        _ => is_last && is_as_left(contents, operation, cluster),
    };
    is_undisturbed
        && cluster.partitions.iter().all(|(name, it)| is_reached(request, &name.topic, it, cluster))
}

/// Whether a partition is as a request wants it.
pub(crate) fn is_reached(
    request: &Request,
    topic: &str,
    it: &ObservedPartition,
    cluster: &ObservedCluster,
) -> bool {
    match request {
        Request::RemoveBrokers(ids) => {
            !it.replicas.iter().chain(it.target.iter().flatten()).any(|id| ids.contains(id))
        }
        Request::DemoteBrokers(ids) => {
            it.leader.is_none_or(|id| !ids.contains(&id)) || it.in_sync.len() < 2
        }
        Request::FixOffline => it.replicas.iter().all(|id| is_online(cluster, it, *id)),
        Request::PreferredLeaders => {
            it.replicas.first().is_none_or(|id| it.leader == Some(*id) || !it.in_sync.contains(id))
        }
        Request::RemoveDisks(disks) => !disks
            .iter()
            .any(|(id, path)| it.uses_disk(*id, path) || cluster.may_be_on_failed(it, *id, path)),
        Request::ChangeReplication(topics) => topics
            .iter()
            .all(|(name, factor)| name != topic || it.replicas.len() == usize::from(*factor)),
        _ => true,
    }
}

fn is_online(cluster: &ObservedCluster, partition: &ObservedPartition, broker: NodeId) -> bool {
    cluster.is_alive(broker) && !cluster.is_on_failed_disk(partition, broker)
}

/// Counts the partitions that are not as a request wants them, and that these moves leave out.
pub(crate) fn count_left_out<'a>(
    request: &Request,
    moves: impl IntoIterator<Item = &'a PartitionMove>,
    cluster: &ObservedCluster,
) -> u64 {
    // The owner itself moves what has come to a removed broker or disk.
    if matches!(request, Request::RemoveBrokers(_) | Request::RemoveDisks(_)) {
        return 0;
    }
    let keeps_offline = |it: &PartitionMove| {
        let state =
            cluster.partitions.get(&it.partition).filter(|_| *request == Request::FixOffline);
        state.is_some_and(|state| {
            it.to.iter().any(|id| it.from.contains(id) && !is_online(cluster, state, *id))
        })
    };
    let moved: BTreeSet<_> =
        moves.into_iter().filter(|it| !keeps_offline(it)).map(|it| &it.partition).collect();
    let left = cluster.partitions.iter().filter(|(name, it)| {
        it.target.is_none()
            && !is_reached(request, &name.topic, it, cluster)
            && !moved.contains(name)
    });
    left.count() as u64
}

/// A broker that has started since the proposal was made, and that the plan empties or leaves out of the balance.
fn started_broker(
    proposal: &Proposal,
    moves: &[&PartitionMove],
    cluster: &ObservedCluster,
) -> Option<NodeId> {
    let was_alive =
        |id: NodeId| proposal.report.before.iter().find(|it| it.broker == id).map(|it| it.is_alive);
    let matters = |id: &NodeId| match (&proposal.call.parameters.request, was_alive(*id)) {
        (_, Some(true)) => false,
        (Request::Rebalance, _) => true,
        (Request::RemoveBrokers(ids), _) if ids.contains(id) => false,
        (_, Some(false)) => moves.iter().any(|it| it.from.contains(id) && !it.to.contains(id)),
        (_, None) => false,
    };
    cluster.brokers.iter().filter(|(_, it)| it.is_alive).map(|(id, _)| *id).find(matters)
}

/// Whether no broker has joined, and the partitions of an operation are where it has put them.
fn is_as_left(contents: &Contents, operation: &Operation, cluster: &ObservedCluster) -> bool {
    cluster.brokers.keys().all(|id| operation.brokers.contains(id))
        && goals(contents, operation).iter().all(|(partition, goal)| {
            cluster.partitions.get(*partition).is_none_or(|it| is_same_set(&it.replicas, &goal.to))
        })
}

/// Whether another administrator has given a partition other replicas since it got its goal. Its move would undo that.
/// `has_new_target`: the goal is no longer that of the plan.
pub(crate) fn is_moved_by_others(
    goal: &Goal<'_>,
    has_new_target: bool,
    state: &ObservedPartition,
) -> bool {
    let replicas = &state.replicas;
    // A broker may still show a move that the controller has completed: with a new replica that is not in sync.
    let is_old = |id: &NodeId| goal.planned.is_some_and(|it| it.from.contains(id));
    let is_copying = |id: &NodeId| !is_old(id) && !state.in_sync.contains(id);
    // The same is true for a move that was cancelled because of a new target.
    let was_cancelled = has_new_target && goal.planned.is_some_and(|it| it.via.is_empty());
    let may_be_own = (was_cancelled || goal.to.iter().all(|id| replicas.contains(id)))
        && replicas.iter().any(is_copying);
    if state.target.is_some() || may_be_own || is_same_set(replicas, &goal.to) {
        return false;
    }
    match goal.planned {
        // A repair has its own checks.
        Some(planned) if !planned.via.is_empty() => false,
        Some(planned) if is_same_set(replicas, &planned.from) && !has_new_target => false,
        Some(_) if !has_new_target => true,
        // Only the number of its replicas at that time is known.
        Some(planned)
            if replicas.len() == planned.from.len() && goal.to.len() == planned.to.len() =>
        {
            false
        }
        _ => replicas.len() != goal.to.len(),
    }
}

/// An operation that has begun, and has ended after this offset.
fn ended_after(contents: &Contents, offset: Offset) -> Option<TaskId> {
    let mut operations = contents.operations.iter();
    let found =
        operations.find(|(_, (end, it))| *end > offset && it.phase != OperationPhase::Refused);
    found.map(|(id, _)| *id)
}

pub(crate) fn is_same_set(one: &[NodeId], other: &[NodeId]) -> bool {
    one.len() == other.len() && one.iter().all(|id| other.contains(id))
}

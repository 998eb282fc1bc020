//! Makes an executable plan from a client's parameters.

use crate::Settings;
use crate::cluster::{ClusterState, Confidence, LoadMeter, differences_of_model, to_model};
use crate::own_replicas::Resized;
use crate::pattern::Search;
use crate::rebuild::Rebuild;
use crate::restarting::{assume_running, keeping_replicas, restarting_brokers};
use quorate_balancer::{
    BrokerIndex, BrokerState, Cluster, Exclusions, Figure, Goal, Limits, Placement, Plan, Refusal,
    Request, Settings as PlanSettings, Sizing, Usage, View, plan, score,
};
use quorate_base::NodeId;
use quorate_operations::{
    BrokerLoad, GoalChange, NewPlan, OPERATIONS_TOPIC as TOPIC, ObservedCluster, Parameters,
    PartitionMove, Refused, Report, ReportSummary, Restrictions, TopicPartition,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub const MB: f64 = 1024.0 * 1024.0;
/// Every operation needs these topics, so their replicas move first.
const MOVED_FIRST: [&str; 2] = [TOPIC, "__transaction_state"];
/// Maximum number of remarks of each kind. Others are only counted.
const REMARKS_MAX: usize = 10;

/// The data for a plan.
#[derive(Clone, Debug)]
pub struct PlanInput {
    /// The current state of the cluster.
    pub state: ClusterState,
    /// The same state, in the form that the operations use.
    pub observed: ObservedCluster,
    /// `min.insync.replicas` of the topics whose replicas are to be rebuilt.
    pub min_in_sync: BTreeMap<String, usize>,
    /// The load of the cluster.
    pub load: Arc<LoadMeter>,
    /// Brokers that were emptied or demoted.
    pub restrictions: Restrictions,
    /// Capacities and limits.
    pub settings: Arc<Settings>,
}

/// Makes a plan. If it fails only because a broker may be restarting, the client may repeat its request.
pub fn make_plan(input: PlanInput, parameters: &Parameters) -> Result<NewPlan, Refused> {
    input
        .state
        .check_nothing_hidden(&parameters.request)
        .map_err(|why| Refused::Impossible { why })?;
    let limit = input.settings.operations.dead_broker_after;
    let restarting = restarting_brokers(&input.state, &input.load, limit, &parameters.request);
    let later = (!restarting.is_empty()).then(|| input.clone());
    match (plan_without(input, parameters, &restarting), later) {
        (Err(Refused::Impossible { why }), Some(mut later)) => {
            assume_running(&mut later.state, &restarting);
            if plan_without(later, parameters, &[]).is_err() {
                return Err(Refused::Impossible { why });
            }
            let why = format!(
                "Brokers {restarting:?} are not running. Repeat the request when they are. Without them: {why}"
            );
            Err(Refused::Unavailable { why })
        }
        (result, _) => result,
    }
}

/// Makes a plan in which restarting brokers keep their replicas, and get none.
fn plan_without(
    mut input: PlanInput,
    parameters: &Parameters,
    restarting: &[NodeId],
) -> Result<NewPlan, Refused> {
    let impossible = |why: String| Refused::Impossible { why };
    let mut cordoned = input.state.cordoned();
    cordoned.retain(|id| !input.restrictions.own_cordons.contains(id));
    let (request, gone_disks) = without_gone_disks(&input, &parameters.request);
    if let Request::AddBrokers(added) = &request
        && let Some(broker) = added.iter().find(|id| cordoned.contains(id))
    {
        return Err(impossible(format!(
            "broker {broker} is cordoned, so it cannot get replicas. Clear its cordoned.log.dirs"
        )));
    }
    let closed = [&cordoned[..], &input.restrictions.removed].concat();
    let resized = match request == Request::Rebalance && is_narrowed(parameters) {
        true => Resized::default(),
        false => Resized::new(&mut input.state, &request, &closed),
    };
    let restarting = keeping_replicas(&input.state, &request, restarting);
    assume_running(&mut input.state, &restarting);
    let cluster = to_model(&input.state, &input.load, &input.settings.capacities);
    let cluster =
        cluster.map_err(|error| impossible(format!("the cluster cannot be planned: {error}")))?;
    let confidence = input.load.confidence(cluster.partitions());
    let mut exclusions = exclusions(&cluster, parameters, &input.settings).map_err(impossible)?;
    let Restrictions { mut removed, mut demoted, .. } = input.restrictions.clone();
    for ids in [&mut removed, &mut demoted] {
        ids.retain(|id| cluster.broker(*id).is_some());
    }
    (exclusions.removed, exclusions.no_new_leaders) = (removed, demoted);
    exclusions.cordoned.clone_from(&cordoned);
    exclusions.cordoned_disks = input.state.cordoned_disks();
    exclusions.cordoned_disks.retain(|(id, _)| !input.restrictions.own_cordons.contains(id));
    exclusions.restarting.clone_from(&restarting);
    exclusions.out_of_sync = input.state.out_of_sync();
    // Other goals are ignored here, because they have already determined the kind of request.
    let goals = parameters.goals.iter().filter_map(|it| Goal::named(it)).collect();
    let settings = PlanSettings { goals, ..input.settings.plans.clone() };
    if let Request::Rebuild { replicas, returns } = &parameters.request {
        let limits = parameters.limits.or(input.settings.operations.limits);
        let rebuild = Rebuild::new(replicas, *returns, limits);
        let plan = rebuild_plan(input, &rebuild, &cluster, &exclusions, &settings);
        return plan.and_then(|it| without_cordoned(it, &cordoned)).map_err(impossible);
    }
    let plan = plan(&cluster, &request, &exclusions, &settings);
    let plan = plan.map_err(|refusal| match refusal {
        Refusal::UnknownBrokers(ids) => Refused::UnknownBrokers(ids),
        other if cordoned.is_empty() && !exclusions.removed.is_empty() => impossible(format!(
            "{other}. Brokers {:?} were removed and get nothing. To use them again, add them",
            exclusions.removed
        )),
        other if cordoned.is_empty() => impossible(other.to_string()),
        other => impossible(format!(
            "{other}. Brokers {cordoned:?} are cordoned: they get nothing, and a partition that moves must leave them"
        )),
    })?;
    let (mut moves, skipped) = moves(&input.state, &cluster, &plan);
    let mut report = report(&input.state, &cluster, &plan, &settings, &exclusions);
    report.summary.notes = notes(&cluster, &plan, confidence, &skipped);
    report.summary.notes.extend(resized.complete(&input.state, &mut moves));
    report.summary.notes.extend(plan.contradictions(&cluster, &settings));
    report.summary.notes.extend(gone_disks);
    report.summary.notes.extend(refilled_disks(&input.restrictions, &moves));
    if matches!(request, Request::DemoteBrokers(_)) && parameters.excluded_topics.is_some() {
        report.summary.notes.push(
            "The self-healing for demoted brokers also moves the leaders of the excluded topics, unless \
             topics.excluded.from.partition.movement names them.".to_owned(),
        );
    }
    if !restarting.is_empty() {
        let loads = report.before.iter_mut().chain(&mut report.after);
        loads.filter(|it| restarting.contains(&it.broker)).for_each(|it| it.is_alive = false);
        report.summary.notes.push(format!(
            "Brokers {restarting:?} are not running, and may only be restarting. They keep their replicas and get none. If they \
             are gone for good, remove them or fix the offline replicas."
        ));
    }
    let running = input.observed.brokers.iter().filter(|(_, it)| it.is_alive).map(|(id, _)| id);
    let silent: Vec<&NodeId> = running.filter(|id| !input.observed.listed.contains(id)).collect();
    if !silent.is_empty() {
        report.summary.notes.push(format!(
            "Brokers {silent:?} have not listed their log directories. So sizes may be old or 0, and a disk may get too full. Request the plan again."
        ));
    }
    report.summary.notes.extend(differences_of_model(&input.state));
    let failed = &input.observed.failed_disks;
    if !failed.is_empty() {
        report.summary.notes.push(format!(
            "Brokers {:?} have a failed disk. They get only replicas that have no other place.",
            Vec::from_iter(failed.keys())
        ));
    }
    if !exclusions.removed.is_empty() {
        report.summary.notes.push(format!(
            "Brokers {:?} were removed and get nothing. To use them again, add them.",
            exclusions.removed
        ));
    }
    if !cordoned.is_empty() {
        report.summary.notes.push(format!(
            "Brokers {cordoned:?} are cordoned and get nothing. To use them again, clear their cordoned.log.dirs."
        ));
    }
    if !exclusions.no_new_leaders.is_empty() {
        report.summary.notes.push(format!(
            "Brokers {:?} were demoted and get no leaders. To let them lead again, add them.",
            exclusions.no_new_leaders
        ));
    }
    without_cordoned(NewPlan { moves, report, cluster: input.observed }, &cordoned)
        .map_err(impossible)
}

/// Refuses a plan with a reassignment that names a cordoned broker. It would fail halfway.
fn without_cordoned(plan: NewPlan, cordoned: &[NodeId]) -> Result<NewPlan, String> {
    let is_refused = |it: &&PartitionMove| {
        let mut targets = it.via.iter().chain([&it.to]).filter(|to| **to != it.from);
        targets.any(|to| to.iter().any(|id| cordoned.contains(id)))
    };
    let refused: Vec<&PartitionMove> = plan.moves.iter().filter(is_refused).collect();
    match refused.first() {
        None => Ok(plan),
        Some(first) => Err(format!(
            "{} partitions, such as {}, have a replica on one of the cordoned brokers {cordoned:?}. Kafka refuses to reassign them, \
             even if only the order changes. Clear cordoned.log.dirs for this operation, or remove these brokers first",
            refused.len(),
            first.partition
        )),
    }
}

/// Whether a request names goals, destination brokers or excluded topics.
fn is_narrowed(parameters: &Parameters) -> bool {
    !parameters.goals.is_empty()
        || !parameters.destination_brokers.is_empty()
        || parameters.excluded_topics.is_some()
}

/// Removes from the request the log directories that an operation has emptied and that no longer exist. Also returns a note about them.
fn without_gone_disks(input: &PlanInput, request: &Request) -> (Request, Option<String>) {
    let Request::RemoveDisks(disks) = request else { return (request.clone(), None) };
    let (gone, rest): (Vec<_>, Vec<_>) = disks.iter().cloned().partition(|disk| {
        let listed = input.state.brokers.get(&disk.0).and_then(|it| it.disks.as_deref());
        input.restrictions.emptied_disks.contains(disk)
            && listed.unwrap_or_default().iter().all(|it| it.path != disk.1)
    });
    if gone.is_empty() {
        return (request.clone(), None);
    }
    let names: Vec<String> =
        gone.iter().map(|(id, path)| format!("{path} of broker {id}")).collect();
    let note =
        format!("An earlier task has emptied {}: nothing is left to do there.", names.join(", "));
    // A removal of no brokers moves nothing.
    let request = if rest.is_empty() {
        Request::RemoveBrokers(Vec::new())
    } else {
        Request::RemoveDisks(rest)
    };
    (request, Some(note))
}

/// A note for each emptied log directory that gets replicas. Nothing shows whether its disk was replaced since.
fn refilled_disks(restrictions: &Restrictions, moves: &[PartitionMove]) -> Vec<String> {
    let is_filled = |(id, path): &&(NodeId, String)| {
        moves.iter().any(|it| it.directories.get(id) == Some(path))
    };
    let note = |(id, path): &(NodeId, String)| {
        format!(
            "An earlier task has emptied {path} of broker {id}, and this plan fills it again. To keep it empty, take it out of log.dirs, or cordon it."
        )
    };
    restrictions.emptied_disks.iter().filter(is_filled).map(note).collect()
}

/// Replaces replicas with wrong data. Where no other broker has room, the broker itself makes its copy again.
fn rebuild_plan(
    input: PlanInput,
    rebuild: &Rebuild,
    cluster: &Cluster,
    exclusions: &Exclusions,
    settings: &PlanSettings,
) -> Result<NewPlan, String> {
    let replicas = rebuild.with_spare_broker(&input, cluster, exclusions);
    let plan = |replicas| {
        plan(cluster, &Request::Rebuild { replicas, returns: false }, exclusions, settings)
    };
    let elsewhere = plan(replicas).or_else(|_| plan(Vec::new()));
    let elsewhere = elsewhere.map_err(|refusal| refusal.to_string())?;
    let (moves, notes) = rebuild.moves(&input, cluster, &elsewhere)?;
    let mut report = report(&input.state, cluster, &elsewhere, settings, exclusions);
    report.summary.replica_moves = moves.len() as u64;
    report.summary.data_to_move_mb = moves.iter().map(|it| it.bytes as f64 / MB).sum();
    report.summary.notes = notes;
    Ok(NewPlan { moves, report, cluster: input.observed })
}

fn exclusions(
    cluster: &Cluster,
    parameters: &Parameters,
    settings: &Settings,
) -> Result<Exclusions, String> {
    let mut exclusions = Exclusions::default();
    if let Some(pattern) =
        parameters.excluded_topics.as_ref().or(settings.operations.excluded_topics.as_ref())
    {
        let names = cluster.topics.iter().map(|it| it.name.as_str());
        let found = Search::begin().matching(pattern, names);
        let found = found.map_err(|why| format!("excluded_topics: {why}"))?;
        exclusions.topics = found.into_iter().map(str::to_owned).collect();
    }
    exclusions.data_max_mb = parameters.data_max_mb.map(|it| it as f64);
    let wanted = &parameters.destination_brokers;
    if let Some(unknown) = wanted.iter().find(|id| cluster.broker(**id).is_none()) {
        return Err(format!("destination_broker_ids: the cluster has no broker {unknown}"));
    }
    if !wanted.is_empty() {
        let ids = cluster.brokers.iter().map(|it| it.id);
        exclusions.no_new_replicas = ids.filter(|id| !wanted.contains(id)).collect();
    }
    Ok(exclusions)
}

/// The partitions whose steps are left out.
#[derive(Default)]
struct Skipped {
    /// They are already being reassigned.
    moving: Vec<TopicPartition>,
    /// They need the room that a skipped step would make.
    without_room: Vec<TopicPartition>,
}

/// The steps of the plan, and those that it skips.
fn moves(state: &ClusterState, cluster: &Cluster, plan: &Plan) -> (Vec<PartitionMove>, Skipped) {
    let (mut moves, mut skipped) = (Vec::new(), Skipped::default());
    let mut stay_full: BTreeSet<BrokerIndex> = BTreeSet::new();
    let disks = disk_paths(state);
    for step in &plan.steps {
        let (topic, partition) = cluster.name_of(*step);
        let name = TopicPartition { topic: topic.to_owned(), partition };
        let info = state.topics.get(topic).and_then(|it| it.partitions.get(partition as usize));
        let (old, new) = (cluster.placement.partition(*step), plan.placement.partition(*step));
        let full = plan.needs_room.range((*step, 0)..=(*step, BrokerIndex::MAX));
        let is_moving = info.is_none_or(|it| it.is_moving());
        if is_moving || full.clone().any(|(_, broker)| stay_full.contains(broker)) {
            stay_full.extend(old.replicas.iter().filter(|it| !new.replicas.contains(it)));
            let list = if is_moving { &mut skipped.moving } else { &mut skipped.without_room };
            list.push(name);
            continue;
        }
        let id = |it: BrokerIndex| cluster.brokers[usize::from(it)].id;
        let from: Vec<NodeId> = old.replicas.iter().map(|it| id(*it)).collect();
        // A move between disks needs no reassignment, whichever replica leads.
        let to = if old == new { from.clone() } else { new.leader_first().map(id).collect() };
        let mut directories = BTreeMap::new();
        for (broker, disk) in plan.disks_of(*step) {
            let path = cluster.disks_of(broker).get(disk).map(|it| it.path.as_str());
            let now = disks.get(&(id(broker), topic, partition)).copied();
            if let (Some(path), Some(now)) = (path, now)
                && path != now
            {
                directories.insert(id(broker), path.to_owned());
            }
        }
        let size_mb = f64::from(cluster.loads[*step as usize].size_mb);
        let arrivals = to.iter().filter(|it| !from.contains(it)).count() + directories.len();
        moves.push(PartitionMove {
            topic_id: state.topics.get(topic).map(|it| it.id.to_string()),
            partition: name,
            via: Vec::new(),
            leader: Some(id(old.leader_broker())),
            elects_leader: new.leader_broker() != old.leader_broker(),
            bytes: (size_mb * MB * arrivals as f64) as u64,
            from,
            to,
            directories,
            needs_room: full.map(|(_, broker)| id(*broker)).collect(),
        });
    }
    moves.sort_by_key(|it| !MOVED_FIRST.contains(&it.partition.topic.as_str()));
    (moves, skipped)
}

/// The log directory of each replica.
fn disk_paths(state: &ClusterState) -> BTreeMap<(NodeId, &str, u32), &str> {
    let mut paths = BTreeMap::new();
    for (broker, info) in &state.brokers {
        for disk in info.disks.iter().flatten() {
            for (topic, replicas) in &disk.replicas {
                for partition in replicas.keys().filter_map(|it| u32::try_from(*it).ok()) {
                    paths.insert((*broker, topic.as_str(), partition), disk.path.as_str());
                }
            }
        }
    }
    paths
}

/// As many names as the record of a plan has room for. That is enough for all that one request can list.
fn first_names(topics: &[String]) -> Vec<String> {
    const BYTES_MAX: usize = 250_000;
    let mut bytes = 0;
    let fits = |it: &&String| {
        bytes += it.len() + 1;
        bytes <= BYTES_MAX
    };
    topics.iter().take_while(fits).cloned().collect()
}

fn report(
    state: &ClusterState,
    cluster: &Cluster,
    plan: &Plan,
    settings: &PlanSettings,
    exclusions: &Exclusions,
) -> Report {
    let summary = plan.summary(cluster);
    let goals_of = |placement| View::new(cluster, placement, settings, &plan.holds).goals();
    let (before, after) = (goals_of(&cluster.placement), goals_of(&plan.placement));
    let goals = before.iter().zip(&after).map(|(before, after)| GoalChange {
        goal: before.goal.name().to_owned(),
        is_violated_before: before.violations > 0,
        is_violated_after: after.violations > 0,
    });
    let moved = |partition: &&u32| {
        let replicas = cluster.placement.partition(**partition).replicas;
        let new = plan.placement.partition(**partition).replicas;
        new.iter().any(|it| !replicas.contains(it)) || new.len() < replicas.len()
    };
    let sizing = Sizing::of(cluster, settings);
    let usage = Usage::of(cluster, &plan.placement);
    let mut limits = Limits::new(cluster, settings, &usage, &plan.holds);
    limits.close_disks(cluster, &exclusions.cordoned_disks);
    let replica_moves = plan.steps.iter().filter(moved).count();
    Report {
        summary: ReportSummary {
            replica_moves: replica_moves as u64,
            data_to_move_mb: summary.moved_mb,
            disk_moves: summary.disk_moves as u64,
            disk_data_to_move_mb: summary.disk_moved_mb,
            leader_moves: (plan.steps.len() - replica_moves).min(summary.leader_changes) as u64,
            excluded_topics: first_names(&exclusions.topics),
            score_before: score(&before),
            score_after: score(&after),
            provision_status: sizing.name().to_owned(),
            provision_advice: sizing.to_string(),
            notes: Vec::new(),
        },
        before: loads(state, cluster, &cluster.placement, &limits),
        after: loads(state, cluster, &plan.placement, &limits),
        goals: goals.collect(),
    }
}

fn loads(
    state: &ClusterState,
    cluster: &Cluster,
    placement: &Placement,
    limits: &Limits,
) -> Vec<BrokerLoad> {
    let usage = Usage::of(cluster, placement);
    let percent = |used: f64, all: f64| if all > 0.0 { used / all * 100.0 } else { 0.0 };
    let load = |(index, broker): (BrokerIndex, &quorate_balancer::Broker)| {
        let get = |figure| usage.get(index, figure);
        let (disk, leader_in) = (get(Figure::Disk), get(Figure::LeaderIn));
        let room_mb = limits.hard(index, Figure::Disk) - disk;
        BrokerLoad {
            broker: broker.id,
            host: state.brokers.get(&broker.id).map(|it| it.host.clone()).unwrap_or_default(),
            rack: broker.rack.clone(),
            is_alive: broker.state == BrokerState::Alive,
            leaders: get(Figure::Leaders) as u64,
            replicas: get(Figure::Replicas) as u64,
            cpu_percent: percent(get(Figure::Cpu), broker.cpu),
            disk_mb: disk,
            disk_percent: percent(disk, cluster.disk_mb(index)),
            room_bytes: room_mb.is_finite().then_some((room_mb * MB) as u64),
            leader_in_kb: leader_in,
            follower_in_kb: get(Figure::NetworkIn) - leader_in,
            out_kb: get(Figure::NetworkOut),
            potential_out_kb: get(Figure::PotentialOut),
        }
    };
    (0..).zip(&cluster.brokers).map(load).collect()
}

fn notes(cluster: &Cluster, plan: &Plan, confidence: Confidence, skipped: &Skipped) -> Vec<String> {
    let mut notes = vec![confidence.to_string()];
    for left in plan.left.iter().take(REMARKS_MAX) {
        let (topic, partition) = cluster.name_of(left.partition);
        notes.push(format!("{topic}-{partition} stays: {}.", left.reason));
    }
    if plan.left.len() > REMARKS_MAX {
        notes.push(format!("{} more partitions stay.", plan.left.len() - REMARKS_MAX));
    }
    for (skipped, why) in [
        (&skipped.moving, "they are being moved"),
        (&skipped.without_room, "their new brokers have no room until then"),
    ] {
        if !skipped.is_empty() {
            let names: Vec<String> =
                skipped.iter().take(REMARKS_MAX).map(|it| it.to_string()).collect();
            let (count, names) = (skipped.len(), names.join(", "));
            notes.push(format!("{count} partitions are left out because {why}: {names}."));
        }
    }
    notes
}

#[cfg(test)]
mod tests;

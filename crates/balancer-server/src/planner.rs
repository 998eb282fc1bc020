//! Makes an executable plan from a client's parameters.

use crate::Settings;
use crate::cluster::{ClusterState, Confidence, LoadMeter, to_model};
use crate::own_replicas::Resized;
use crate::pattern::whole_name;
use crate::rebuild::Rebuild;
use quorate_balancer::{
    BrokerIndex, BrokerState, Cluster, Exclusions, Figure, Goal, Placement, Plan, Refusal, Request,
    Settings as PlanSettings, Sizing, Usage, View, plan, score,
};
use quorate_base::NodeId;
use quorate_operations::{
    BrokerLoad, GoalChange, NewPlan, OPERATIONS_TOPIC as TOPIC, ObservedCluster, Parameters,
    PartitionMove, Refused, Report, ReportSummary, Restrictions, TopicPartition,
};
use std::collections::BTreeMap;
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

/// Makes a plan.
pub fn make_plan(mut input: PlanInput, parameters: &Parameters) -> Result<NewPlan, Refused> {
    let impossible = |why: String| Refused::Impossible { why };
    let cordoned = input.state.cordoned();
    let closed = [&cordoned[..], &input.restrictions.removed].concat();
    let resized = Resized::new(&mut input.state, &parameters.request, &closed);
    let cluster = to_model(&input.state, &input.load, &input.settings.capacities);
    let cluster =
        cluster.map_err(|error| impossible(format!("the cluster cannot be planned: {error}")))?;
    let confidence = input.load.confidence(cluster.partitions());
    let mut exclusions = exclusions(&cluster, parameters, &input.settings).map_err(impossible)?;
    let Restrictions { mut removed, mut demoted } = input.restrictions.clone();
    for ids in [&mut removed, &mut demoted] {
        ids.retain(|id| cluster.broker(*id).is_some());
    }
    (exclusions.removed, exclusions.no_new_leaders) = (removed, demoted);
    exclusions.no_new_replicas.extend(&cordoned);
    // Other goals are ignored here, because they have already determined the kind of request.
    let goals = parameters.goals.iter().filter_map(|it| Goal::named(it)).collect();
    let settings = PlanSettings { goals, ..input.settings.plans.clone() };
    if let Request::Rebuild { replicas, returns } = &parameters.request {
        let limits = parameters.limits.or(input.settings.operations.limits);
        let rebuild = Rebuild::new(replicas, *returns, limits);
        return rebuild_plan(input, &rebuild, &cluster, &exclusions, &settings).map_err(impossible);
    }
    let plan = plan(&cluster, &parameters.request, &exclusions, &settings);
    let plan = plan.map_err(|refusal| match refusal {
        Refusal::UnknownBrokers(ids) => Refused::UnknownBrokers(ids),
        other => impossible(other.to_string()),
    })?;
    let (mut moves, skipped) = moves(&input.state, &cluster, &plan);
    let mut report = report(&input.state, &cluster, &plan, &settings, &exclusions);
    report.summary.notes = notes(&cluster, &plan, confidence, &skipped);
    report.summary.notes.extend(resized.complete(&input.state, &mut moves));
    report.summary.notes.extend(plan.contradictions(&cluster, &settings));
    let running = input.observed.brokers.iter().filter(|(_, it)| it.is_alive).map(|(id, _)| id);
    let silent: Vec<&NodeId> = running.filter(|id| !input.observed.listed.contains(id)).collect();
    if !silent.is_empty() {
        report.summary.notes.push(format!(
            "Brokers {silent:?} have not listed their log directories. So sizes may be old or 0, and a disk may get too full. Request the plan again."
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
    Ok(NewPlan { moves, report, cluster: input.observed })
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
    if let Some(pattern) = parameters.excluded_topics.as_ref().or(settings.excluded_topics.as_ref())
    {
        let regex = whole_name(pattern).map_err(|why| format!("excluded_topics: {why}"))?;
        let names = cluster.topics.iter().map(|it| &it.name);
        exclusions.topics = names.filter(|it| regex.is_match(it)).cloned().collect();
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

/// The steps of the plan. Also returns the partitions that it skips, because they are already being reassigned.
fn moves(
    state: &ClusterState,
    cluster: &Cluster,
    plan: &Plan,
) -> (Vec<PartitionMove>, Vec<TopicPartition>) {
    let (mut moves, mut skipped) = (Vec::new(), Vec::new());
    let disks = disk_paths(state);
    for step in &plan.steps {
        let (topic, partition) = cluster.name_of(*step);
        let name = TopicPartition { topic: topic.to_owned(), partition };
        let info = state.topics.get(topic).and_then(|it| it.partitions.get(partition as usize));
        if info.is_none_or(|it| it.is_moving()) {
            skipped.push(name);
            continue;
        }
        let id = |it: BrokerIndex| cluster.brokers[usize::from(it)].id;
        let (old, new) = (cluster.placement.partition(*step), plan.placement.partition(*step));
        let from: Vec<NodeId> = old.replicas.iter().map(|it| id(*it)).collect();
        let to: Vec<NodeId> = new.leader_first().map(id).collect();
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
            topic_id: None,
            partition: name,
            via: Vec::new(),
            leader: Some(id(old.leader_broker())),
            elects_leader: new.leader_broker() != old.leader_broker(),
            bytes: (size_mb * MB * arrivals as f64) as u64,
            from,
            to,
            directories,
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
    let replica_moves = plan.steps.iter().filter(moved).count();
    Report {
        summary: ReportSummary {
            replica_moves: replica_moves as u64,
            data_to_move_mb: summary.moved_mb,
            disk_moves: summary.disk_moves as u64,
            disk_data_to_move_mb: summary.disk_moved_mb,
            leader_moves: (plan.steps.len() - replica_moves).min(summary.leader_changes) as u64,
            excluded_topics: exclusions.topics.clone(),
            score_before: score(&before),
            score_after: score(&after),
            provision_status: sizing.name().to_owned(),
            provision_advice: sizing.to_string(),
            notes: Vec::new(),
        },
        before: loads(state, cluster, &cluster.placement),
        after: loads(state, cluster, &plan.placement),
        goals: goals.collect(),
    }
}

fn loads(state: &ClusterState, cluster: &Cluster, placement: &Placement) -> Vec<BrokerLoad> {
    let usage = Usage::of(cluster, placement);
    let percent = |used: f64, all: f64| if all > 0.0 { used / all * 100.0 } else { 0.0 };
    let load = |(index, broker): (BrokerIndex, &quorate_balancer::Broker)| {
        let get = |figure| usage.get(index, figure);
        let (disk, leader_in) = (get(Figure::Disk), get(Figure::LeaderIn));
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
            leader_in_kb: leader_in,
            follower_in_kb: get(Figure::NetworkIn) - leader_in,
            out_kb: get(Figure::NetworkOut),
            potential_out_kb: get(Figure::PotentialOut),
        }
    };
    (0..).zip(&cluster.brokers).map(load).collect()
}

fn notes(
    cluster: &Cluster,
    plan: &Plan,
    confidence: Confidence,
    skipped: &[TopicPartition],
) -> Vec<String> {
    let mut notes = vec![confidence.to_string()];
    for left in plan.left.iter().take(REMARKS_MAX) {
        let (topic, partition) = cluster.name_of(left.partition);
        notes.push(format!("{topic}-{partition} stays: {}.", left.reason));
    }
    if plan.left.len() > REMARKS_MAX {
        notes.push(format!("{} more partitions stay.", plan.left.len() - REMARKS_MAX));
    }
    if !skipped.is_empty() {
        let names: Vec<String> =
            skipped.iter().take(REMARKS_MAX).map(|it| it.to_string()).collect();
        let (count, names) = (skipped.len(), names.join(", "));
        notes.push(format!(
            "{count} partitions are left out because they are being moved: {names}."
        ));
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{BrokerInfo, DiskInfo, PartitionInfo, TopicInfo, observed_cluster};
    use quorate_balancer::WrongReplica;
    use quorate_config::properties::Properties;
    use quorate_operations::MoveLimits;

    fn input() -> PlanInput {
        let broker = BrokerInfo { is_alive: true, is_registered: true, ..Default::default() };
        let partition = |replicas: &[NodeId]| PartitionInfo {
            replicas: replicas.to_vec(),
            leader: Some(replicas[0]),
            ..Default::default()
        };
        let mut foreign = partition(&[4, 1, 2].map(NodeId));
        (foreign.adding, foreign.removing) = (vec![NodeId(2)], vec![NodeId(1)]);
        let topic = |partitions| TopicInfo { partitions, ..Default::default() };
        let properties = Properties::parse(b"bootstrap.servers=localhost:1", "");
        let state = ClusterState {
            brokers: (1..=4).map(|id| (NodeId(id), broker.clone())).collect(),
            topics: BTreeMap::from([
                (TOPIC.to_owned(), topic(vec![partition(&[4, 2].map(NodeId))])),
                (
                    "a".to_owned(),
                    topic(vec![
                        partition(&[4, 1].map(NodeId)),
                        partition(&[2, 3].map(NodeId)),
                        foreign,
                    ]),
                ),
            ]),
            controller: None,
        };
        PlanInput {
            observed: observed_cluster(&state),
            state,
            min_in_sync: BTreeMap::new(),
            load: Arc::default(),
            restrictions: Restrictions::default(),
            settings: Arc::new(Settings::from_properties(properties.unwrap()).unwrap()),
        }
    }

    fn parameters(request: Request) -> Parameters {
        Parameters {
            request,
            excluded_topics: None,
            destination_brokers: Vec::new(),
            goals: Vec::new(),
            skip_hard_goals: false,
            data_max_mb: None,
            limits: MoveLimits::default(),
        }
    }

    #[test]
    fn removal_moves_the_internal_topic_first() {
        let plan =
            make_plan(input(), &parameters(Request::RemoveBrokers(vec![NodeId(4)]))).unwrap();
        let names: Vec<String> = plan.moves.iter().map(|it| it.partition.to_string()).collect();
        assert_eq!(names, [format!("{TOPIC}-0"), "a-0".to_owned()]);
        assert!(plan.moves.iter().all(|it| !it.to.contains(&NodeId(4)) && it.elects_leader));
        let notes = plan.report.summary.notes.join("\n");
        assert!(notes.contains("left out because they are being moved: a-2"), "{notes}");
        assert_eq!(plan.report.before.len(), plan.report.after.len());
    }

    #[test]
    fn removed_broker_stays_empty() {
        let mut input = input();
        input.state.topics.retain(|name, _| name == TOPIC);
        let partitions = &mut input.state.topics.get_mut(TOPIC).unwrap().partitions;
        *partitions = [[1, 2], [1, 3], [1, 2], [1, 3]]
            .map(|replicas| PartitionInfo {
                replicas: NodeId::list(&replicas),
                leader: Some(NodeId(1)),
                ..Default::default()
            })
            .to_vec();
        let gets = |plan: &NewPlan| plan.moves.iter().any(|it| it.to.contains(&NodeId(4)));
        let plan = make_plan(input.clone(), &parameters(Request::Rebalance)).unwrap();
        assert!(gets(&plan), "{:?}", plan.moves);
        input.restrictions.removed = vec![NodeId(4), NodeId(99)];
        let plan = make_plan(input, &parameters(Request::Rebalance)).unwrap();
        assert!(!gets(&plan) && !plan.moves.is_empty(), "{:?}", plan.moves);
        let notes = plan.report.summary.notes.join("\n");
        assert!(notes.contains("[4] were removed"), "{notes}");
    }

    #[test]
    fn configured_topics_stay_unless_the_request_names_others() {
        let mut input = input();
        Arc::make_mut(&mut input.settings).excluded_topics = Some("a".to_owned());
        let mut request = parameters(Request::Rebalance);
        for expected in ["a", TOPIC] {
            let plan = make_plan(input.clone(), &request).unwrap();
            assert_eq!(plan.report.summary.excluded_topics, [expected]);
            assert!(plan.moves.iter().all(|it| it.partition.topic != expected));
            request.excluded_topics = Some(TOPIC.to_owned());
        }
    }

    #[test]
    fn own_topic_does_not_keep_a_cluster_from_shrinking() {
        let mut input = input();
        input.state.topics.retain(|name, _| name == TOPIC);
        let request = Request::RemoveBrokers(NodeId::list(&[2, 3, 4]));
        let plan = make_plan(input, &parameters(request)).unwrap();
        let moves: Vec<_> = plan.moves.iter().map(|it| (it.from.clone(), it.to.clone())).collect();
        assert_eq!(moves, [(NodeId::list(&[4, 2]), vec![NodeId(1)])]);
    }

    #[test]
    fn cordoned_broker_gets_nothing() {
        let removal = parameters(Request::RemoveBrokers(vec![NodeId(4)]));
        let gets = |plan: &NewPlan| plan.moves.iter().any(|it| it.receivers().contains(&NodeId(3)));
        for is_cordoned in [false, true] {
            let mut input = input();
            let disk = DiskInfo { is_alive: true, is_cordoned, ..Default::default() };
            input.state.brokers.get_mut(&NodeId(3)).unwrap().disks = Some(vec![disk]);
            let plan = make_plan(input, &removal).unwrap();
            let says_so = plan.report.summary.notes.join("\n").contains("[3] are cordoned");
            assert_eq!((gets(&plan), says_so), (!is_cordoned, is_cordoned), "{:?}", plan.moves);
        }
    }

    #[test]
    fn plan_names_brokers_whose_sizes_it_lacks() {
        for (listed, is_named) in [(&[1, 2, 4][..], true), (&[1, 2, 3, 4], false)] {
            let mut input = input();
            input.observed.listed = NodeId::list(listed).into_iter().collect();
            let plan = make_plan(input, &parameters(Request::Rebalance)).unwrap();
            let notes = plan.report.summary.notes.join("\n");
            assert_eq!(notes.contains("have not listed"), is_named, "{notes}");
            assert_eq!(notes.contains("Brokers [3] have not"), is_named, "{notes}");
        }
    }

    #[test]
    fn goals_of_request_change_plan() {
        let goals = |goals: &[&str]| Parameters {
            goals: goals.iter().map(|it| (*it).to_owned()).collect(),
            ..parameters(Request::Rebalance)
        };
        let all = make_plan(input(), &goals(&[])).unwrap();
        assert!(!all.moves.is_empty() && all.report.goals.len() == Goal::DEFAULT.len());
        let racks = make_plan(input(), &goals(&["RackAwareGoal"])).unwrap();
        let names: Vec<&str> = racks.report.goals.iter().map(|it| it.goal.as_str()).collect();
        assert_eq!((racks.moves, names), (Vec::new(), vec!["RackAwareGoal"]));
    }

    fn rebuild(input: PlanInput, partition: u32, brokers: &[i32]) -> Result<NewPlan, Refused> {
        let replica = |broker: &i32| WrongReplica {
            topic: "a".to_owned(),
            topic_id: Some(quorate_base::Uuid::ZERO.to_string()),
            partition,
            broker: NodeId(*broker),
        };
        let replicas = brokers.iter().map(replica).collect();
        make_plan(input, &parameters(Request::Rebuild { replicas, returns: true }))
    }

    fn input_in_sync() -> PlanInput {
        let mut input = input();
        for it in &mut input.state.topics.get_mut("a").unwrap().partitions {
            it.isr = it.replicas.clone();
        }
        input
    }

    #[test]
    fn wrong_copy_is_replaced_by_way_of_a_spare_broker() {
        let plan = rebuild(input_in_sync(), 0, &[4]).unwrap();
        let [only] = plan.moves.as_slice() else { panic!("{:?}", plan.moves) };
        assert_eq!(only.via[0], [1, 4].map(NodeId), "the good copy leads first");
        assert_eq!(only.topic_id, Some(quorate_base::Uuid::ZERO.to_string()));
        assert_eq!(only.via[1][0], NodeId(1));
        assert!(matches!(only.via[1][1], NodeId(2 | 3)), "{:?}", only.via);
        assert_eq!((only.via.len(), only.to.as_slice()), (2, &[4, 1].map(NodeId)[..]));
        let note = &plan.report.summary.notes[0];
        assert!(note.contains("broker 4 leads and its copy is wrong"), "{note}");
    }

    #[test]
    fn without_spare_broker_enough_copies_must_remain() {
        let mut input = input_in_sync();
        let partition = &mut input.state.topics.get_mut("a").unwrap().partitions[0];
        partition.replicas = [1, 2, 3, 4].map(NodeId).to_vec();
        partition.isr = [1, 2, 4].map(NodeId).to_vec();
        partition.leader = Some(NodeId(2));
        input.min_in_sync.insert("a".to_owned(), 2);
        let plan = rebuild(input.clone(), 0, &[4]).unwrap();
        assert_eq!(
            plan.moves[0].via,
            [[2, 1, 3, 4].map(NodeId).to_vec(), [2, 1, 3].map(NodeId).to_vec()]
        );
        let note = &plan.report.summary.notes[0];
        assert!(note.contains("It is missing while"), "{note}");

        input.min_in_sync.insert("a".to_owned(), 3);
        let Err(Refused::Impossible { why }) = rebuild(input, 0, &[4]) else { panic!() };
        assert!(why.contains("min.insync.replicas is 3"), "{why}");
    }

    #[test]
    fn partition_without_good_copy_stays_as_it_is() {
        let mut input = input_in_sync();
        let refusal = |result| match result {
            Err(Refused::Impossible { why }) => why,
            other => panic!("{other:?}"),
        };
        let why = refusal(rebuild(input.clone(), 2, &[4]));
        assert!(why.contains("a-2 stays as it is: it is being reassigned"), "{why}");
        let mut other = input.clone();
        other.state.topics.get_mut("a").unwrap().id = quorate_base::Uuid::ONE;
        let why = refusal(rebuild(other, 0, &[4]));
        assert!(why.contains("its topic was created again"), "{why}");
        let why = refusal(rebuild(input.clone(), 0, &[4, 1]));
        assert!(why.contains("no good copy is in sync"), "{why}");
        input.state.topics.get_mut("a").unwrap().partitions[0].isr = vec![NodeId(4)];
        let why = refusal(rebuild(input, 0, &[4]));
        assert!(why.contains("no good copy is in sync"), "{why}");
    }

    #[test]
    fn unknown_brokers_and_wrong_patterns_are_refused() {
        let destination_brokers = vec![NodeId(1), NodeId(99)];
        let wrong = Parameters { destination_brokers, ..parameters(Request::Rebalance) };
        let refused = make_plan(input(), &wrong);
        assert!(
            matches!(refused, Err(Refused::Impossible { why }) if why.contains("no broker 99"))
        );
        let refused =
            make_plan(input(), &parameters(Request::RemoveBrokers(vec![NodeId(9)]))).unwrap_err();
        assert_eq!(refused, Refused::UnknownBrokers(vec![NodeId(9)]));
        let parameters =
            Parameters { excluded_topics: Some("(".to_owned()), ..parameters(Request::Rebalance) };
        let refused = make_plan(input(), &parameters).unwrap_err();
        assert!(
            matches!(refused, Refused::Impossible { why } if why.contains("excluded_topics: ( is not"))
        );
    }
}

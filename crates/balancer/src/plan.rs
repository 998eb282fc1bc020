//! Makes a plan for a cluster and a request.

use crate::attainable::Attainable;
use crate::disks::{self, DiskTask};
use crate::explain::{Allowed, Left, Outside, Reason, outside};
use crate::feasible;
use crate::figures::{Figure, Usage};
use crate::goals::View;
use crate::limits::Limits;
use crate::model::{BrokerIndex, BrokerState, Cluster, Placement};
use crate::order::{Order, order};
use crate::refusal::Refusal;
use crate::replication::with_replication;
use crate::request::{Exclusions, Request, Scope, find};
use crate::search::{Problem, balance, hand_over_leaders};
use crate::settings::Settings;
use quorate_base::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// The new location of replicas. The steps are in an order in which the cluster is valid after each of them.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The partitions that change, in the order of the steps.
    pub steps: Vec<u32>,
    /// Steps that must not begin before all earlier steps away from this broker are done. Other steps may run at the same time,
    /// and end in any order: their replicas fit anyway.
    pub needs_room: BTreeSet<(u32, BrokerIndex)>,
    /// The state of all partitions after the plan.
    pub placement: Placement,
    /// A lower bound: every plan for this request moves at least this much data.
    pub lower_bound_mb: f64,
    /// For each broker, whether it may hold replicas after the plan.
    pub holds: Vec<bool>,
    /// Partitions that should have changed, but do not.
    pub left: Vec<Left>,
    /// Figures that are not distributed in proportion to capacity, because that would contradict another figure's
    /// shares. Each comes with the figure that has priority.
    pub given_way: Vec<(Figure, Figure)>,
    scope: Scope,
}

/// The size of a plan.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Summary {
    /// Number of replicas that move to another broker.
    pub moves: usize,
    /// The size of these replicas.
    pub moved_mb: f64,
    /// Number of replicas that move to another disk of the same broker.
    pub disk_moves: usize,
    /// The size of these replicas.
    pub disk_moved_mb: f64,
    /// Number of partitions that get another leader.
    pub leader_changes: usize,
}

/// Makes a plan, or returns why that is not possible.
pub fn plan(
    cluster: &Cluster,
    request: &Request,
    exclusions: &Exclusions,
    settings: &Settings,
) -> Result<Plan, Refusal> {
    let scope = Scope::new(cluster, request, exclusions)?;
    let is_empty =
        |id: &NodeId| cluster.broker(*id).is_none_or(|it| !cluster.placement.brokers.contains(&it));
    match request {
        // If a removal has already succeeded, the state of other brokers must not cause a refusal or new moves.
        Request::RemoveBrokers(ids) if ids.iter().all(is_empty) => {
            let usage = Usage::of(cluster, &cluster.placement);
            let limits = Limits::new(cluster, settings, &usage, &scope.holds());
            Ok(finish(cluster, cluster.placement.clone(), &limits, usage, scope, 0.0, exclusions))
        }
        Request::PreferredLeaders => Ok(preferred_leaders(cluster, exclusions, settings, scope)),
        Request::DemoteBrokers(_) => Ok(demote(cluster, exclusions, settings, scope)),
        Request::RemoveDisks(_) | Request::BalanceDisks | Request::RelieveDisk(..) => {
            between_disks(cluster, request, exclusions, settings, scope)
        }
        Request::ChangeReplication(changes) => {
            let unwanted = [&exclusions.restarting[..], &exclusions.cordoned].concat();
            let wanted = with_replication(cluster, changes, &scope, &unwanted)?;
            let scope = Scope::new(&wanted, request, exclusions)?;
            // It also moves offline replicas of other topics, but does not depend on that.
            let asked = Some(changes.iter().map(|it| &*it.0).collect());
            between_brokers(cluster, &wanted, request, exclusions, settings, scope, asked)
        }
        Request::FixOffline => {
            let repair = |scope, asked| {
                between_brokers(cluster, cluster, request, exclusions, settings, scope, asked)
            };
            // One replica without a place must not keep all others offline.
            repair(scope.clone(), None).or_else(|refusal| {
                let part = repair(scope, Some(BTreeSet::new())).ok();
                part.filter(|it| !it.steps.is_empty()).ok_or(refusal)
            })
        }
        _ => between_brokers(cluster, cluster, request, exclusions, settings, scope, None),
    }
}

/// Plans moves between brokers. `wanted` is the cluster with the required number of replicas. Each replica of the topics in
/// `asked` must get a place; `None` stands for all topics.
fn between_brokers(
    cluster: &Cluster,
    wanted: &Cluster,
    request: &Request,
    exclusions: &Exclusions,
    settings: &Settings,
    mut scope: Scope,
    asked: Option<BTreeSet<&str>>,
) -> Result<Plan, Refusal> {
    let holds = scope.holds();
    let usage = Usage::of(wanted, &wanted.placement);
    let mut limits = Limits::new(wanted, settings, &usage, &holds);
    limits.close_disks(cluster, &exclusions.cordoned_disks);
    let cordoned = find(cluster, &exclusions.cordoned)?;
    scope.leave_cordoned(cluster, wanted, &cordoned);
    let is_asked =
        |partition: u32| asked.as_ref().is_none_or(|it| it.contains(wanted.name_of(partition).0));
    let leaving = match request {
        Request::RemoveBrokers(ids) => find(cluster, ids)?,
        _ => Vec::new(),
    };
    // These requests need no feasibility check, because even the load of a cluster that is too full can be
    // distributed better, and wrong data must be replaced anyway. Other requests must not reduce its capacity further.
    let spreads = matches!(
        request,
        Request::Rebalance
            | Request::AddBrokers(_)
            | Request::RelieveBroker(_)
            | Request::Rebuild { .. }
    );
    let only_shrinks = matches!(request, Request::ChangeReplication(_))
        && wanted.placement.brokers.iter().all(|it| usize::from(*it) < cluster.brokers.len());
    if !spreads && !only_shrinks {
        // After the loss of a rack, its replicas have to share the remaining racks.
        let keep_racks = !matches!(request, Request::FixOffline);
        feasible::check(wanted, &limits, &usage, &holds, &leaving, keep_racks, &is_asked)
            .map_err(|refusal| with_tried_part(refusal, cluster, exclusions, settings))?;
    }
    let Attainable { limits: aims, given_way } = limits.attainable(wanted, settings, &holds);
    let problem = Problem::new(wanted, settings, &aims, &scope);
    let lower_bound_mb = match request {
        _ if !settings.goals.is_empty() => problem.homeless_mb(),
        Request::Rebalance => crate::bound::lower_bound_mb(wanted, &aims, &usage, settings.band),
        Request::AddBrokers(ids) => {
            let missing = |it: &BrokerIndex| {
                let (low, _) = aims.around(*it, Figure::Disk, settings.band);
                (low - usage.get(*it, Figure::Disk)).max(0.0)
            };
            find(cluster, ids)?.iter().map(missing).sum()
        }
        _ => problem.homeless_mb(),
    };
    let mut placement = wanted.placement.clone();
    // These requests also move replicas off failed disks, but do not depend on that.
    let spares_failed_disks = matches!(
        request,
        Request::Rebalance
            | Request::AddBrokers(_)
            | Request::RemoveBrokers(_)
            | Request::RelieveBroker(_)
    );
    let must_move = |slot: &u32| {
        let may_stay = spares_failed_disks
            && holds[usize::from(wanted.placement.brokers[*slot as usize])]
            && wanted.is_on_failed_disk(*slot);
        is_asked(wanted.placement.partition_of(*slot)) && !may_stay
    };
    let (homeless, stay): (Vec<u32>, Vec<u32>) =
        balance(&problem, &usage, &mut placement, must_move).into_iter().partition(must_move);
    drop(problem);
    if !homeless.is_empty() {
        return Err(no_place(cluster, wanted, settings, exclusions, &leaving, &homeless));
    }
    disks::choose_for_arrivals(wanted, &mut placement);
    let refused = keep_cordoned(cluster, &placement, &cordoned).into_iter();
    let mut left: BTreeMap<u32, Reason> = refused.map(|it| (it, Reason::Cordoned)).collect();
    if asked.is_some() {
        let leaderless = scope.without_leader(cluster).filter(|it| !is_asked(*it));
        left.extend(leaderless.map(|it| (it, Reason::NoLeader)));
    }
    placement.take_back(left.keys().copied(), &cluster.placement);
    for partition in stay.iter().map(|it| wanted.placement.partition_of(*it)) {
        let moves = placement.partition(partition).replicas
            != cluster.placement.partition(partition).replicas;
        left.entry(partition).or_insert(if moves {
            Reason::NoPlaceForOne
        } else {
            Reason::NoPlace
        });
    }
    let unmoved = left.iter().filter(|(_, it)| **it == Reason::NoPlace).map(|(it, _)| *it);
    placement.take_back(unmoved, &cluster.placement);
    let (real_limits, usage) = match std::ptr::eq(cluster, wanted) {
        true => (limits, usage),
        false => {
            scope.roles.truncate(cluster.brokers.len());
            let holds = scope.holds();
            let usage = Usage::of(cluster, &cluster.placement);
            let mut limits = Limits::new(cluster, settings, &usage, &holds);
            limits.close_disks(cluster, &exclusions.cordoned_disks);
            (limits, usage)
        }
    };
    let mut plan =
        finish(cluster, placement, &real_limits, usage, scope, lower_bound_mb, exclusions);
    plan.left.extend(left.into_iter().map(|(partition, reason)| Left { partition, reason }));
    Ok(Plan { given_way, ..plan })
}

/// The partitions that change, and keep a replica on one of these brokers.
fn keep_cordoned(cluster: &Cluster, placement: &Placement, cordoned: &[BrokerIndex]) -> Vec<u32> {
    if cordoned.is_empty() {
        return Vec::new();
    }
    let is_refused = |partition: &u32| {
        let (old, new) = (cluster.placement.partition(*partition), placement.partition(*partition));
        (old.replicas, old.leader) != (new.replicas, new.leader)
            && new.replicas.iter().any(|it| cordoned.contains(it))
    };
    (0..crate::number::index_u32(cluster.partitions())).filter(is_refused).collect()
}

/// Puts the steps in order, and drops those that are not possible.
fn finish(
    cluster: &Cluster,
    mut placement: Placement,
    limits: &Limits,
    usage: Usage,
    scope: Scope,
    lower_bound_mb: f64,
    exclusions: &Exclusions,
) -> Plan {
    let holds = scope.holds();
    let order = order(cluster, &placement, limits, &holds, usage, exclusions.data_max_mb);
    let stuck = order.stuck.iter().map(|it| (*it, Reason::NoRoomOnTheWay));
    let beyond = order.beyond_data_max.iter().map(|it| (*it, Reason::DataLimit));
    let left: Vec<Left> =
        stuck.chain(beyond).map(|(partition, reason)| Left { partition, reason }).collect();
    placement.take_back(left.iter().map(|it| it.partition), &cluster.placement);
    let given_way = Vec::new();
    let Order { steps, needs_room, .. } = order;
    Plan { steps, needs_room, placement, lower_bound_mb, holds, left, given_way, scope }
}

/// The check counts totals only, so the part of the request that it names may be too large. This makes a plan for it.
fn with_tried_part(
    refusal: Refusal,
    cluster: &Cluster,
    exclusions: &Exclusions,
    settings: &Settings,
) -> Refusal {
    if refusal.fits().is_empty() {
        return refusal;
    }
    let part = Request::RemoveBrokers(refusal.fits().to_vec());
    match plan(cluster, &part, exclusions, settings) {
        Ok(_) => refusal,
        Err(smaller) => refusal.with_fits(smaller.fits().to_vec()),
    }
}

fn no_place(
    cluster: &Cluster,
    wanted: &Cluster,
    settings: &Settings,
    exclusions: &Exclusions,
    leaving: &[BrokerIndex],
    homeless: &[u32],
) -> Refusal {
    let partition = |slot: &u32| wanted.placement.partition_of(*slot);
    let size_mb = |slot: &u32| f64::from(wanted.loads[partition(slot) as usize].size_mb);
    let (topic, number) = wanted.name_of(partition(&homeless[0]));
    let ids = |part: &[BrokerIndex]| -> Vec<NodeId> {
        part.iter().map(|it| cluster.brokers[usize::from(*it)].id).collect()
    };
    // Removes one broker at a time from the request, because each attempt needs a complete plan.
    let mut fits = leaving.to_vec();
    while fits.pop().is_some() && !fits.is_empty() {
        let request = Request::RemoveBrokers(ids(&fits));
        if plan(cluster, &request, exclusions, settings).is_ok() {
            break;
        }
    }
    Refusal::NoPlace {
        replicas: homeless.len(),
        size_mb: homeless.iter().map(size_mb).sum(),
        example: format!("{topic}-{number}"),
        fits: ids(&fits),
    }
}

/// Changes leaders only.
fn demote(cluster: &Cluster, exclusions: &Exclusions, settings: &Settings, scope: Scope) -> Plan {
    let holds = scope.holds();
    let usage = Usage::of(cluster, &cluster.placement);
    let limits = Limits::new(cluster, settings, &usage, &holds);
    let problem = Problem::new(cluster, settings, &limits, &scope);
    let mut placement = cluster.placement.clone();
    let kept = hand_over_leaders(&problem, &usage, &mut placement);
    drop(problem);
    // The demoted broker moves to the end of the list. Otherwise the next preferred leader election would choose it
    // again.
    for partition in 0..crate::number::index_u32(cluster.partitions()) {
        let leader = cluster.placement.partition(partition).leader_broker();
        if placement.partition(partition).leader_broker() != leader {
            placement.put_last(partition, leader);
        }
    }
    let mut plan = finish(cluster, placement, &limits, usage, scope, 0.0, exclusions);
    let reason = Reason::NoOtherLeader;
    plan.left.extend(kept.into_iter().map(|partition| Left { partition, reason: reason.clone() }));
    plan
}

/// Makes the first replica of each partition its leader.
fn preferred_leaders(
    cluster: &Cluster,
    exclusions: &Exclusions,
    settings: &Settings,
    scope: Scope,
) -> Plan {
    let holds = scope.holds();
    let usage = Usage::of(cluster, &cluster.placement);
    let limits = Limits::new(cluster, settings, &usage, &holds);
    let mut placement = cluster.placement.clone();
    let mut left = Vec::new();
    for partition in 0..crate::number::index_u32(cluster.partitions()) {
        let replicas = cluster.placement.partition(partition);
        let topic = cluster.topic_of(partition);
        if replicas.leader == 0 || scope.fixed_topics.get(topic).is_some_and(|it| *it) {
            continue;
        }
        let first = cluster.placement.slots(partition).start;
        let is_homeless = scope.homeless.binary_search(&crate::number::index_u32(first)).is_ok();
        let lags = scope.out_of_sync.contains(&(partition, replicas.replicas[0]));
        if scope.roles[usize::from(replicas.replicas[0])].leads && !is_homeless && !lags {
            placement.leaders[partition as usize] = 0;
        } else {
            left.push(Left { partition, reason: Reason::NoOtherLeader });
        }
    }
    let mut plan = finish(cluster, placement, &limits, usage, scope, 0.0, exclusions);
    plan.left.extend(left);
    plan
}

/// Moves replicas between the disks of the same broker.
fn between_disks(
    cluster: &Cluster,
    request: &Request,
    exclusions: &Exclusions,
    settings: &Settings,
    scope: Scope,
) -> Result<Plan, Refusal> {
    let find_disk = |id: NodeId, path: &str| {
        let broker = find(cluster, &[id])?[0];
        let disk = cluster.disks_of(broker).iter().position(|disk| disk.path == path);
        disk.map(|disk| (broker, disk)).ok_or_else(|| Refusal::UnknownDisk(id, path.to_owned()))
    };
    let mut task = DiskTask { fixed_topics: scope.fixed_topics.clone(), ..DiskTask::default() };
    task.cordoned = exclusions
        .cordoned_disks
        .iter()
        .filter_map(|(id, path)| find_disk(*id, path).ok())
        .collect();
    match request {
        Request::RemoveDisks(disks) => {
            let found = disks.iter().map(|(id, path)| find_disk(*id, path));
            task.emptied = found.collect::<Result<_, _>>()?;
            let is_dead = |(broker, _): &&(BrokerIndex, usize)| {
                cluster.brokers[usize::from(*broker)].state != BrokerState::Alive
            };
            if let Some((dead, _)) = task.emptied.iter().find(is_dead) {
                return Err(Refusal::DeadBroker(cluster.brokers[usize::from(*dead)].id));
            }
        }
        Request::RelieveDisk(id, path) => task.only_from = Some(find_disk(*id, path)?),
        _ => {}
    }
    for (broker, disk) in task.emptied.iter().chain(&task.only_from) {
        let disk = &cluster.disks_of(*broker)[*disk];
        // Kafka does not say which of a broker's failed disks has a replica.
        let mut offline =
            scope.homeless.iter().map(|slot| cluster.placement.brokers[*slot as usize]);
        if !disk.is_alive && offline.any(|it| it == *broker) {
            return Err(Refusal::DeadDisk(
                cluster.brokers[usize::from(*broker)].id,
                disk.path.clone(),
            ));
        }
    }
    let holds = scope.holds();
    let usage = Usage::of(cluster, &cluster.placement);
    let limits = Limits::new(cluster, settings, &usage, &holds);
    let mut placement = cluster.placement.clone();
    disks::balance(cluster, &mut placement, settings, &task)?;
    Ok(finish(cluster, placement, &limits, usage, scope, 0.0, exclusions))
}

impl Plan {
    /// The number and size of all moves.
    pub fn summary(&self, cluster: &Cluster) -> Summary {
        let mut summary = Summary::default();
        for partition in &self.steps {
            let size_mb = f64::from(cluster.loads[*partition as usize].size_mb);
            let old = cluster.placement.partition(*partition);
            let new = self.placement.partition(*partition);
            let arrivals = new.replicas.iter().filter(|it| !old.replicas.contains(it)).count();
            summary.moves += arrivals;
            summary.moved_mb += size_mb * arrivals as f64;
            summary.leader_changes += usize::from(old.leader_broker() != new.leader_broker());
            let other_disks = self.placement.disk_moves(*partition, &cluster.placement);
            summary.disk_moves += other_disks;
            summary.disk_moved_mb += size_mb * other_disks as f64;
        }
        summary
    }

    /// For each replica of a partition, its broker and the index of the disk there, after the plan.
    pub fn disks_of(&self, partition: u32) -> Vec<(BrokerIndex, usize)> {
        self.placement.disks_of(partition).collect()
    }

    /// All figures outside the band after the plan. If a value is too high, includes the reason.
    pub fn outside(&self, cluster: &Cluster, settings: &Settings) -> Vec<Outside> {
        let view = View::new(cluster, &self.placement, settings, &self.holds);
        let role = |it: BrokerIndex| self.scope.roles[usize::from(it)];
        let allowed = Allowed {
            gives: &|it| role(it).gives,
            receives: &|it| role(it).receives,
            fixed_topics: &self.scope.fixed_topics,
        };
        outside(&view, &allowed)
    }

    /// Sentences about shares that contradict each other, and what the plan does about that.
    pub fn contradictions(&self, cluster: &Cluster, settings: &Settings) -> Vec<String> {
        let given_way = self.given_way.iter().map(|(figure, first)| {
            format!(
                "{} is not shared by capacity, because that contradicts the shares of {}, which come first.",
                figure.name(),
                first.name()
            )
        });
        let mut sentences: Vec<String> = given_way.collect();
        let disagree = self.leader_in_disagrees(cluster, settings).len();
        if disagree > 0 {
            sentences.push(format!(
                "{disagree} brokers have a fair share of leader network in by only one of two rules: in proportion to \
                 their network, or evenly as Cruise Control shares it."
            ));
        }
        sentences
    }

    /// Brokers for which the two rules for inbound traffic of leaders disagree: one of them puts the broker inside
    /// the band, and the other outside. The rules are: in proportion to the network capacity, or evenly as in Cruise
    /// Control.
    pub fn leader_in_disagrees(&self, cluster: &Cluster, settings: &Settings) -> Vec<NodeId> {
        use crate::settings::LeaderInRule::{ByCapacity, Evenly};
        let [by_capacity, evenly] = [ByCapacity, Evenly].map(|leader_in| {
            let settings = Settings { leader_in, ..settings.clone() };
            let usage = Usage::of(cluster, &self.placement);
            let limits = Limits::new(cluster, &settings, &usage, &self.holds);
            move |broker: BrokerIndex| {
                let (low, high) = limits.around(broker, Figure::LeaderIn, settings.band);
                let used = usage.get(broker, Figure::LeaderIn);
                used >= low && used <= high
            }
        });
        (0..)
            .zip(&cluster.brokers)
            .filter(|(it, _)| self.holds[usize::from(*it)] && by_capacity(*it) != evenly(*it))
            .map(|(_, broker)| broker.id)
            .collect()
    }
}

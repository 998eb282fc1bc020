//! Detects problems in an observation of a cluster.

mod demoted;
mod healing;
mod slow;

pub use healing::{Healing, KnownFinding, Watch};

use crate::figures::{Figure, Usage};
use crate::goals::{Goal, View};
use crate::model::{BrokerIndex, BrokerState, Cluster};
use crate::number::{broker_index, index_u32};
use crate::request::Request;
use crate::settings::Settings;
use quorate_base::NodeId;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// A broker without replicas counts as new if the others have at least this many on average.
const REPLICAS_MIN: f64 = 2.0;

/// A kind of problem.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Kind {
    /// A broker is offline and has replicas.
    DeadBroker,
    /// A log directory has failed, but its broker is running.
    DeadDisk,
    /// A log directory is too full, but its broker has room on others.
    FullDisk,
    /// The placement violates a goal.
    ViolatedGoal,
    /// A broker cannot keep up with replication, while others can.
    SlowBroker,
    /// A topic has the wrong replication factor.
    WrongReplication,
    /// A broker has no replicas, and was not emptied on purpose.
    EmptyBroker,
    /// A broker leads partitions, although it was demoted.
    DemotedBroker,
}

impl Kind {
    /// All kinds, the most urgent first.
    pub const ALL: [Kind; 8] = [
        Kind::DeadBroker,
        Kind::DeadDisk,
        Kind::FullDisk,
        Kind::DemotedBroker,
        Kind::ViolatedGoal,
        Kind::SlowBroker,
        Kind::WrongReplication,
        Kind::EmptyBroker,
    ];

    /// The name in settings, metrics and responses. If Cruise Control detects the same problem, this is its name.
    pub const fn name(self) -> &'static str {
        match self {
            Kind::DeadBroker => "broker_failure",
            Kind::DeadDisk => "disk_failure",
            Kind::FullDisk => "full_disk",
            Kind::ViolatedGoal => "goal_violation",
            Kind::SlowBroker => "metric_anomaly",
            Kind::WrongReplication => "topic_anomaly",
            Kind::EmptyBroker => "empty_broker",
            Kind::DemotedBroker => "demoted_broker",
        }
    }

    /// The default time that a problem must last before it is repaired. An offline broker may just be restarting.
    pub const fn default_delay(self) -> Duration {
        match self {
            Kind::DeadBroker => Duration::from_secs(1800),
            Kind::DemotedBroker => Duration::ZERO,
            _ => Duration::from_secs(300),
        }
    }

    /// Whether it is repaired unless the configuration says otherwise. An administrator has demoted the broker, and no
    /// data moves.
    pub const fn is_repaired_by_default(self) -> bool {
        matches!(self, Kind::DemotedBroker)
    }

    /// The kind with this name. Ignores case.
    pub fn named(name: &str) -> Option<Kind> {
        Kind::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(name))
    }
}

/// A problem.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Problem {
    /// See [`Kind::DeadBroker`].
    DeadBroker(NodeId),
    /// See [`Kind::DeadDisk`].
    DeadDisk(NodeId, String),
    /// See [`Kind::FullDisk`].
    FullDisk(NodeId, String),
    /// See [`Kind::ViolatedGoal`].
    ViolatedGoal(Goal),
    /// See [`Kind::SlowBroker`].
    SlowBroker(NodeId),
    /// See [`Kind::WrongReplication`]. Contains the topic and the correct factor.
    WrongReplication(String, u8),
    /// See [`Kind::EmptyBroker`].
    EmptyBroker(NodeId),
    /// See [`Kind::DemotedBroker`].
    DemotedBroker(NodeId),
}

impl Problem {
    /// Its kind.
    pub fn kind(&self) -> Kind {
        match self {
            Problem::DeadBroker(_) => Kind::DeadBroker,
            Problem::DeadDisk(..) => Kind::DeadDisk,
            Problem::FullDisk(..) => Kind::FullDisk,
            Problem::ViolatedGoal(_) => Kind::ViolatedGoal,
            Problem::SlowBroker(_) => Kind::SlowBroker,
            Problem::WrongReplication(..) => Kind::WrongReplication,
            Problem::EmptyBroker(_) => Kind::EmptyBroker,
            Problem::DemotedBroker(_) => Kind::DemotedBroker,
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Problem::DeadBroker(broker) => write!(f, "broker {broker} is dead"),
            Problem::DeadDisk(broker, path) => write!(f, "{path} of broker {broker} failed"),
            Problem::FullDisk(broker, path) => write!(f, "{path} of broker {broker} is too full"),
            Problem::ViolatedGoal(goal) => write!(f, "{} is violated", goal.name()),
            Problem::SlowBroker(broker) => write!(f, "broker {broker} is slow"),
            Problem::WrongReplication(topic, factor) => {
                write!(f, "topic {topic} should have {factor} replicas")
            }
            Problem::EmptyBroker(broker) => write!(f, "broker {broker} has no replicas"),
            Problem::DemotedBroker(broker) => write!(f, "broker {broker} was demoted, and leads"),
        }
    }
}

/// A problem, with details.
#[derive(Clone, PartialEq, Debug)]
pub struct Finding {
    pub problem: Problem,
    /// Numbers for operators, such as `12 replicas are offline`.
    pub details: String,
}

/// The state of a cluster at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// Brokers, disks, loads and replicas. Moves count as done.
    pub cluster: &'a Cluster,
    /// The same with the replicas that those moves will take away.
    pub current: &'a Cluster,
    /// Replicas that are not in sync: the partition's index in the model, and the broker. Sorted.
    pub out_of_sync: &'a [(u32, NodeId)],
    /// Partitions that are being reassigned. Sorted.
    pub moving: &'a [u32],
    /// Brokers that were emptied on purpose.
    pub emptied: &'a [NodeId],
    /// Brokers that were demoted on purpose.
    pub demoted: &'a [NodeId],
}

/// The rules that define a problem.
#[derive(Clone, PartialEq, Debug)]
pub struct Rules {
    /// The limits. `goals` has the goals that must be met.
    pub plans: Settings,
    /// The replication factor of all topics. If `None`, all partitions of a topic must have the same one.
    pub replication: Option<u8>,
}

impl Default for Rules {
    fn default() -> Rules {
        let goals = vec![
            Goal::RackAware,
            Goal::MinTopicLeadersPerBroker,
            Goal::ReplicaCapacity,
            Goal::DiskCapacity,
        ];
        Rules { plans: Settings { goals, ..Settings::default() }, replication: None }
    }
}

/// Finds all problems, the most urgent first.
pub fn detect(facts: &Facts<'_>, rules: &Rules) -> Vec<Finding> {
    let cluster = facts.cluster;
    let usage = Usage::of(cluster, &cluster.placement);
    let mut findings = Vec::new();
    // A replica is offline until its move has ended, and that move may need it.
    dead_brokers(facts.current, &mut findings);
    dead_disks(facts.current, &mut findings);
    full_disks(cluster, &usage, &rules.plans, &mut findings);
    demoted::demoted_brokers(facts, &mut findings);
    violated_goals(cluster, &rules.plans, &mut findings);
    slow::slow_brokers(facts, &mut findings);
    replication(cluster, rules.replication, &mut findings);
    empty_brokers(facts, &usage, &mut findings);
    findings
}

/// All brokers with their index, id, and whether they are alive.
fn brokers(cluster: &Cluster) -> impl Iterator<Item = (BrokerIndex, NodeId, bool)> {
    let broker =
        |(index, it): (BrokerIndex, &crate::Broker)| (index, it.id, it.state == BrokerState::Alive);
    (0..).zip(&cluster.brokers).map(broker)
}

fn dead_brokers(cluster: &Cluster, findings: &mut Vec<Finding>) {
    let mut replicas = vec![0u32; cluster.brokers.len()];
    cluster.placement.brokers.iter().for_each(|it| replicas[usize::from(*it)] += 1);
    for ((_, id, is_alive), replicas) in brokers(cluster).zip(replicas) {
        if !is_alive && replicas > 0 {
            let details = format!("{replicas} replicas are offline");
            findings.push(Finding { problem: Problem::DeadBroker(id), details });
        }
    }
}

/// A disk of a running broker, with what is on it.
struct UsedDisk<'a> {
    broker: BrokerIndex,
    id: NodeId,
    disk: &'a crate::Disk,
    replicas: u32,
    used_mb: f64,
}

/// The disks of running brokers. Empty if no broker has several.
fn used_disks(cluster: &Cluster) -> Vec<UsedDisk<'_>> {
    if brokers(cluster).all(|(index, ..)| cluster.disks_of(index).len() < 2) {
        return Vec::new();
    }
    let mut content = vec![(0u32, 0.0f64); cluster.disks.len()];
    for (slot, broker) in (0..).zip(&cluster.placement.brokers) {
        let disk = cluster.first_disk(*broker) + cluster.placement.disk(slot);
        let partition = cluster.placement.partition_of(slot);
        if let Some((replicas, used_mb)) = content.get_mut(disk) {
            *replicas += 1;
            *used_mb += f64::from(cluster.loads[partition as usize].size_mb);
        }
    }
    let mut all = Vec::new();
    for (broker, id, _) in brokers(cluster).filter(|(_, _, is_alive)| *is_alive) {
        let disks = cluster.disks_of(broker).iter().zip(&content[cluster.first_disk(broker)..]);
        for (disk, &(replicas, used_mb)) in disks {
            all.push(UsedDisk { broker, id, disk, replicas, used_mb });
        }
    }
    all
}

/// Failed disks with replicas.
fn dead_disks(cluster: &Cluster, findings: &mut Vec<Finding>) {
    for UsedDisk { broker, id, disk, replicas, .. } in used_disks(cluster) {
        if disk.is_alive || replicas == 0 {
            continue;
        }
        let others = cluster.disks_of(broker).iter();
        let others = others.filter(|it| !it.is_alive && it.path != disk.path);
        let others =
            others.map(|it| format!("; {} has failed too, and may have some of them", it.path));
        let details = format!("{replicas} replicas are offline{}", String::from_iter(others));
        findings.push(Finding { problem: Problem::DeadDisk(id, disk.path.clone()), details });
    }
}

/// Full disks whose broker has room on others.
fn full_disks(cluster: &Cluster, usage: &Usage, settings: &Settings, findings: &mut Vec<Finding>) {
    for UsedDisk { broker, id, disk, used_mb, .. } in used_disks(cluster) {
        let all = cluster.disk_mb(broker) * settings.disk_max;
        let has_room = usage.get(broker, Figure::Disk) <= all;
        let share = used_mb / disk.capacity_mb;
        if disk.is_alive && has_room && disk.capacity_mb > 0.0 && share > settings.disk_max {
            let details = format!("{:.0} % are used", share * 100.0);
            findings.push(Finding { problem: Problem::FullDisk(id, disk.path.clone()), details });
        }
    }
}

fn violated_goals(cluster: &Cluster, settings: &Settings, findings: &mut Vec<Finding>) {
    // Offline brokers are separate findings.
    let holds: Vec<bool> = brokers(cluster).map(|(_, _, is_alive)| is_alive).collect();
    let mut racks: Vec<u16> =
        (0..).zip(&holds).filter(|(_, it)| **it).map(|(it, _)| cluster.rack(it)).collect();
    racks.sort_unstable();
    racks.dedup();
    let replicas = |it| cluster.placement.partition(it).replicas.len();
    let widest = (0..index_u32(cluster.partitions())).map(replicas).max().unwrap_or(0);
    for result in View::new(cluster, &cluster.placement, settings, &holds).goals() {
        // If there are fewer racks than replicas, no placement can meet this goal.
        let is_impossible = result.goal == Goal::RackAware && widest > racks.len();
        if result.violations > 0 && !is_impossible {
            let details = result.worst.unwrap_or_default();
            findings.push(Finding { problem: Problem::ViolatedGoal(result.goal), details });
        }
    }
}

/// Topics whose replication factor is not `wanted`. If that is `None`, topics whose partitions have different
/// factors.
fn replication(cluster: &Cluster, wanted: Option<u8>, findings: &mut Vec<Finding>) {
    let alive = brokers(cluster).filter(|(_, _, is_alive)| *is_alive).count();
    for (index, topic) in cluster.topics.iter().enumerate() {
        let mut counts: BTreeMap<usize, u32> = BTreeMap::new();
        for partition in cluster.partitions_of(index) {
            *counts.entry(cluster.placement.partition(partition).replicas.len()).or_default() += 1;
        }
        let most = counts.iter().max_by_key(|(replicas, count)| (**count, **replicas));
        let Some(usual) = most.and_then(|(replicas, _)| u8::try_from(*replicas).ok()) else {
            continue;
        };
        // Internal topics have their own settings, and may stop working with fewer replicas.
        let least = if topic.name.starts_with("__") { usual } else { 0 };
        let factor = wanted.unwrap_or(usual).max(least);
        let others = counts.iter().filter(|(replicas, _)| **replicas != usize::from(factor));
        let wrong: u32 = others.map(|(_, count)| count).sum();
        if wrong > 0 && usize::from(factor) <= alive {
            let problem = Problem::WrongReplication(topic.name.clone(), factor);
            let details = format!("{wrong} partitions have another number");
            findings.push(Finding { problem, details });
        }
    }
}

fn empty_brokers(facts: &Facts<'_>, usage: &Usage, findings: &mut Vec<Finding>) {
    let cluster = facts.cluster;
    let alive = brokers(cluster).filter(|(_, _, is_alive)| *is_alive).count();
    let average = usage.total(Figure::Replicas) / f64::from(broker_index(alive.max(1)));
    if average < REPLICAS_MIN {
        return;
    }
    for (index, id, is_alive) in brokers(cluster) {
        let is_empty = usage.get(index, Figure::Replicas) == 0.0
            && !facts.current.placement.brokers.contains(&index);
        // The repair would end a demotion.
        let is_wanted = !facts.emptied.contains(&id) && !facts.demoted.contains(&id);
        if is_alive && is_empty && is_wanted {
            let details = format!("its share is {average:.0}");
            findings.push(Finding { problem: Problem::EmptyBroker(id), details });
        }
    }
}

/// The request that repairs problems of one kind.
pub fn remedy(problems: &[&Problem]) -> Option<Request> {
    let brokers = |of: fn(&Problem) -> Option<NodeId>| -> Vec<NodeId> {
        problems.iter().filter_map(|it| of(it)).collect()
    };
    Some(match *problems.first()? {
        Problem::DeadBroker(_) | Problem::DeadDisk(..) => Request::FixOffline,
        // One disk at a time, so that each plan is small.
        Problem::FullDisk(broker, path) => Request::RelieveDisk(*broker, path.clone()),
        Problem::ViolatedGoal(_) => Request::Rebalance,
        Problem::SlowBroker(_) => Request::DemoteBrokers(brokers(|it| match it {
            Problem::SlowBroker(broker) => Some(*broker),
            _ => None,
        })),
        Problem::DemotedBroker(_) => Request::DemoteBrokers(brokers(|it| match it {
            Problem::DemotedBroker(broker) => Some(*broker),
            _ => None,
        })),
        Problem::EmptyBroker(_) => Request::AddBrokers(brokers(|it| match it {
            Problem::EmptyBroker(broker) => Some(*broker),
            _ => None,
        })),
        Problem::WrongReplication(..) => {
            let changes = problems.iter().filter_map(|it| match it {
                Problem::WrongReplication(topic, factor) => Some((topic.clone(), *factor)),
                _ => None,
            });
            Request::ChangeReplication(changes.collect())
        }
    })
}

//! Converts a live cluster to the planner's model.

use super::offsets::replica_sizes;
use super::{BrokerInfo, ClusterState, CpuUsage, DiskInfo, LoadMeter, PartitionInfo};
use crate::capacity::{BrokerCapacity, Capacities};
use quorate_balancer::{
    Broker, BrokerState, Cluster, ClusterBuilder, Load, ModelError, NewPartition,
};
use quorate_base::NodeId;
use quorate_operations::is_new_replica;
use std::collections::{BTreeMap, BTreeSet};

const MB: f64 = 1024.0 * 1024.0;
const KB: f64 = 1024.0;
/// The default network capacity. Its value does not matter, because all brokers have the same one.
const NETWORK_KB: f64 = 1_250_000.0;
const CPU: f64 = 1_600.0;
const DISK_MB: f64 = 10_000_000.0;
/// CPU usage in percent of one core, per KB/s: for traffic of a leader, and for inbound traffic of a follower.
const CPU_PER_KB: (f64, f64) = (0.001, 0.0002);

/// Creates the model for plans. Partitions that are being reassigned have the replicas of their target. Those without a leader count
/// as led by their first replica.
pub fn to_model(
    state: &ClusterState,
    meter: &LoadMeter,
    capacities: &Capacities,
) -> Result<Cluster, ModelError> {
    model_with(PartitionInfo::target, state, meter, capacities)
}

/// Like [`to_model`], but partitions that are being reassigned have their old and their new replicas.
pub(crate) fn to_model_during_moves(
    state: &ClusterState,
    meter: &LoadMeter,
    capacities: &Capacities,
) -> Result<Cluster, ModelError> {
    model_with(|it| it.replicas.clone(), state, meter, capacities)
}

/// Sentences that say where [`to_model`] differs from the cluster. They belong next to each plan.
pub fn differences_of_model(state: &ClusterState) -> Vec<String> {
    let all = || {
        let topics = state.topics.iter();
        topics.flat_map(|(name, it)| it.partitions.iter().enumerate().map(move |it| (name, it)))
    };
    let some = |is_one: fn(&PartitionInfo) -> bool| {
        let mut found = all().filter(|(_, (_, it))| is_one(it));
        let (topic, (number, _)) = found.next()?;
        Some(format!("{}, such as {topic}-{number}", 1 + found.count()))
    };
    let moving = some(PartitionInfo::is_moving).map(|some| {
        let losing = BTreeSet::from_iter(all().flat_map(|(_, (_, it))| &it.removing));
        let losing = Vec::from_iter(losing.into_iter().map(|it| it.0));
        let rest = match losing.is_empty() {
            true => String::new(),
            false => format!(", but brokers {losing:?} still have replicas of them"),
        };
        format!(
            "Partitions that are being reassigned: {some}. Their moves count as done here{rest}."
        )
    });
    let offline = some(|it| it.leader.is_none()).map(|some| {
        format!(
            "Partitions without a leader: {some}. Their first replica counts as the leader here."
        )
    });
    moving.into_iter().chain(offline).collect()
}

fn model_with(
    replicas_of: fn(&PartitionInfo) -> Vec<NodeId>,
    state: &ClusterState,
    meter: &LoadMeter,
    capacities: &Capacities,
) -> Result<Cluster, ModelError> {
    let mut builder = ClusterBuilder::default();
    // Without racks, each host counts as a rack. If all brokers have the same address, nothing is known about their
    // machines.
    let hosts: BTreeSet<&str> = state.brokers.values().map(|it| it.host.as_str()).collect();
    let knows_hosts = hosts.iter().filter(|it| !it.is_empty()).count() > 1;
    for (id, info) in &state.brokers {
        let mut broker = broker(*id, info, &capacities.of(*id));
        if !knows_hosts {
            broker.host.clear();
        }
        builder.add_broker(broker)?;
    }
    let unknown_mb = smallest_capacity_mb(state).unwrap_or(DISK_MB);
    for (id, info) in &state.brokers {
        add_disks(&mut builder, *id, info, &capacities.of(*id), unknown_mb)?;
    }
    let sizes = replica_sizes(state);
    let cpu = CpuScale::new(state, meter, capacities);
    let (disks, dead_disks) = (disk_numbers(state), dead_disks(state));
    for (name, topic) in &state.topics {
        for (number, partition) in (0..).zip(&topic.partitions) {
            let index = i32::try_from(number).unwrap_or(i32::MAX);
            let size = sizes.get(name.as_str()).and_then(|it| it.get(&index)).copied();
            let replicas = replicas_of(partition);
            let disk = |broker: &NodeId| {
                let known = disks.get(&(*broker, name.as_str(), index)).copied();
                // A failed disk does not list its replicas, and a new replica may not be listed yet.
                let PartitionInfo { adding, isr, leader, .. } = partition;
                let is_new = is_new_replica(*broker, adding, isr, *leader);
                let failed = || dead_disks.get(broker).copied().filter(|_| !is_new);
                known.or_else(failed).unwrap_or(0)
            };
            let disks: Vec<u8> = replicas.iter().map(disk).collect();
            builder.add_partition(&NewPartition {
                topic: name,
                number,
                load: cpu
                    .applied_to(load(size.unwrap_or(0), partition, meter, name, index), partition),
                leader: partition.leader.filter(|it| replicas.contains(it)),
                replicas: &replicas,
                disks: &disks,
            })?;
        }
    }
    builder.build()
}

fn broker(id: NodeId, info: &BrokerInfo, capacity: &BrokerCapacity) -> Broker {
    Broker {
        id,
        rack: info.rack.clone(),
        host: info.host.clone(),
        state: if info.is_alive { BrokerState::Alive } else { BrokerState::Dead },
        cpu: capacity.cpu.unwrap_or(CPU),
        network_in_kb: capacity.network_in_kb.unwrap_or(NETWORK_KB),
        network_out_kb: capacity.network_out_kb.unwrap_or(NETWORK_KB),
    }
}

/// A broker that has not listed its disks counts as the smallest one. A large guess would attract most replicas.
fn smallest_capacity_mb(state: &ClusterState) -> Option<f64> {
    let bytes = |it: &BrokerInfo| {
        it.disks.as_ref()?.iter().try_fold(0, |sum: u64, it| sum.checked_add(it.capacity?))
    };
    state.brokers.values().filter_map(bytes).filter(|it| *it > 0).min().map(|it| it as f64 / MB)
}

fn add_disks(
    builder: &mut ClusterBuilder,
    id: NodeId,
    info: &BrokerInfo,
    capacity: &BrokerCapacity,
    unknown_mb: f64,
) -> Result<(), ModelError> {
    let disks = info.disks.as_deref().unwrap_or_default();
    if disks.is_empty() {
        return builder.add_disk(id, "", capacity.disk_mb.unwrap_or(unknown_mb), info.is_alive);
    }
    let share = capacity.disk_mb.map(|all| all / disks.len() as f64);
    for disk in disks {
        let own = capacity.disks_mb.get(&disk.path).copied().or(share);
        let read = || disk.capacity.map_or(DISK_MB, |bytes| bytes as f64 / MB);
        builder.add_disk(id, &disk.path, own.unwrap_or_else(read), disk.is_alive)?;
    }
    Ok(())
}

/// The first failed disk of each running broker.
fn dead_disks(state: &ClusterState) -> BTreeMap<NodeId, u8> {
    let dead = |info: &BrokerInfo| {
        let disks = info.disks.as_deref().filter(|_| info.is_alive)?;
        disks.iter().position(|disk| !disk.is_alive).and_then(|it| u8::try_from(it).ok())
    };
    state.brokers.iter().filter_map(|(id, info)| Some((*id, dead(info)?))).collect()
}

/// For each replica, the index of its disk on the broker.
fn disk_numbers(state: &ClusterState) -> BTreeMap<(NodeId, &str, i32), u8> {
    let mut numbers = BTreeMap::new();
    for (broker, info) in &state.brokers {
        let disks: &[DiskInfo] = info.disks.as_deref().unwrap_or_default();
        for (number, disk) in (0..=u8::MAX).zip(disks) {
            for (topic, replicas) in &disk.replicas {
                let replicas = replicas.keys().map(|it| ((*broker, topic.as_str(), *it), number));
                numbers.extend(replicas);
            }
        }
    }
    numbers
}

fn load(size: u64, partition: &PartitionInfo, meter: &LoadMeter, topic: &str, index: i32) -> Load {
    let rates = meter.rates(topic, index).unwrap_or_default();
    let followers = partition.target().len().saturating_sub(1) as f64;
    let in_kb = rates.written / KB;
    let out_kb = rates.consumed / KB + in_kb * followers;
    Load {
        size_mb: (size as f64 / MB) as f32,
        in_kb: in_kb as f32,
        out_kb: out_kb as f32,
        leader_cpu: ((in_kb + out_kb) * CPU_PER_KB.0) as f32,
        follower_cpu: (in_kb * CPU_PER_KB.1) as f32,
    }
}

/// How much more CPU time the brokers use than their traffic suggests. It depends on compression, encryption and the size
/// of requests.
struct CpuScale {
    brokers: BTreeMap<NodeId, f64>,
    /// For brokers that do not report their usage.
    others: f64,
}

/// A broker's factor differs from the cluster's by at most this factor. CPU usage beyond that does not come from its
/// partitions.
const CPU_SCALE_MAX: f64 = 3.0;

impl CpuScale {
    fn new(state: &ClusterState, meter: &LoadMeter, capacities: &Capacities) -> CpuScale {
        let mut estimated: BTreeMap<NodeId, f64> = BTreeMap::new();
        for (name, topic) in &state.topics {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let load = load(0, partition, meter, name, index);
                for replica in &partition.replicas {
                    let is_leader = partition.leader == Some(*replica);
                    let cpu = if is_leader { load.leader_cpu } else { load.follower_cpu };
                    *estimated.entry(*replica).or_default() += f64::from(cpu);
                }
            }
        }
        let measured = |(id, usage): (&NodeId, &CpuUsage)| {
            let percent = match usage {
                CpuUsage::Share(share) => share * capacities.of(*id).cpu.unwrap_or(CPU),
                CpuUsage::Cores(cores) => cores * 100.0,
            };
            let estimated = estimated.get(id).copied().filter(|it| *it > 0.0)?;
            Some((*id, percent, estimated))
        };
        let measured: Vec<_> = meter.cpu().iter().filter_map(measured).collect();
        let sum = |of: fn(&(NodeId, f64, f64)) -> f64| measured.iter().map(of).sum::<f64>();
        let (all, all_estimated) = (sum(|it| it.1), sum(|it| it.2));
        if all <= 0.0 || all_estimated <= 0.0 {
            return CpuScale { brokers: BTreeMap::new(), others: 1.0 };
        }
        let others = all / all_estimated;
        let own = |(id, percent, estimated): (NodeId, f64, f64)| {
            let range = (others / CPU_SCALE_MAX, others * CPU_SCALE_MAX);
            (id, (percent / estimated).clamp(range.0, range.1))
        };
        CpuScale { brokers: measured.into_iter().map(own).collect(), others }
    }

    /// The load, with its CPU usage scaled by the factor of the partition's leader.
    fn applied_to(&self, load: Load, partition: &PartitionInfo) -> Load {
        let own = partition.leader.and_then(|it| self.brokers.get(&it)).copied();
        let factor = own.unwrap_or(self.others) as f32;
        Load {
            leader_cpu: load.leader_cpu * factor,
            follower_cpu: load.follower_cpu * factor,
            ..load
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{PartitionSample, Sample, TopicInfo};
    use quorate_balancer::{Exclusions, Figure, Request, Settings, Usage, plan};
    use quorate_base::Time;

    fn state() -> ClusterState {
        let disk = |path: &str, replicas: &[i32]| DiskInfo {
            path: path.to_owned(),
            is_alive: true,
            capacity: Some(100 << 30),
            replicas: BTreeMap::from([(
                "t".to_owned(),
                replicas.iter().map(|it| (*it, 5 << 20)).collect(),
            )]),
            ..Default::default()
        };
        let broker = |disks| BrokerInfo { is_alive: true, disks, ..Default::default() };
        let partition = |replicas: &[NodeId]| PartitionInfo {
            replicas: replicas.to_vec(),
            leader: Some(replicas[0]),
            ..Default::default()
        };
        let mut moving = partition(&[3, 1, 2].map(NodeId));
        (moving.adding, moving.removing) = (vec![NodeId(3)], vec![NodeId(2)]);
        ClusterState {
            brokers: BTreeMap::from([
                (NodeId(1), broker(Some(vec![disk("/a", &[0]), disk("/b", &[1])]))),
                (NodeId(2), broker(Some(vec![disk("/a", &[0, 1])]))),
                (NodeId(3), broker(None)),
                (NodeId(4), BrokerInfo::default()),
            ]),
            topics: BTreeMap::from([(
                "t".to_owned(),
                TopicInfo {
                    partitions: vec![partition(&[1, 2].map(NodeId)), moving],
                    ..Default::default()
                },
            )]),
            ..Default::default()
        }
    }

    #[test]
    fn live_cluster_becomes_a_model() {
        let capacities = r#"{"brokerCapacities": [{"brokerId": 2, "capacity": {"DISK": 777}}]}"#;
        let capacities = Capacities::parse(capacities).unwrap();
        let model = to_model(&state(), &LoadMeter::default(), &capacities).unwrap();
        let alive: Vec<bool> =
            model.brokers.iter().map(|it| it.state == BrokerState::Alive).collect();
        assert_eq!(alive, [true, true, true, false]);
        assert_eq!(model.disk_mb(1), 777.0);
        assert_eq!(model.disk_mb(0), 2.0 * 100.0 * 1024.0);
        assert_eq!(model.disk_mb(2), 100.0 * 1024.0, "it has not listed its disks");
        assert_eq!(model.loads[0].size_mb, 5.0);
        assert_eq!(model.placement.partition(1).replicas, [2, 0], "the move counts as done");
    }

    #[test]
    fn replicas_of_failed_disk_get_new_places() {
        let mut state = state();
        let disks = state.brokers.get_mut(&NodeId(1)).unwrap().disks.as_mut().unwrap();
        disks[1] = DiskInfo { path: "/b".to_owned(), ..DiskInfo::default() };
        // Only partition 0 is on the working disk. Broker 1 is a follower of partition 1.
        state.topics.get_mut("t").unwrap().partitions[1] = PartitionInfo {
            replicas: vec![NodeId(2), NodeId(1)],
            leader: Some(NodeId(2)),
            ..PartitionInfo::default()
        };
        let model = to_model(&state, &LoadMeter::default(), &Capacities::default()).unwrap();
        let request = Request::FixOffline;
        let plan = plan(&model, &request, &Exclusions::default(), &Settings::default()).unwrap();
        assert_eq!(plan.steps, [1]);
        assert!(!plan.placement.partition(1).replicas.contains(&0), "broker 1 keeps the replica");
    }

    #[test]
    fn moving_partition_keeps_its_replica_on_a_failed_disk() {
        let mut state = state();
        let disks = state.brokers.get_mut(&NodeId(1)).unwrap().disks.as_mut().unwrap();
        disks[1] = DiskInfo { path: "/b".to_owned(), ..DiskInfo::default() };
        let model = to_model_during_moves(&state, &LoadMeter::default(), &Capacities::default());
        let placement = model.unwrap().placement;
        assert_eq!(Vec::from_iter(placement.disks_of(1)), [(2, 0), (0, 1), (1, 0)]);
    }

    #[test]
    fn model_names_what_it_does_not_show() {
        let mut state = state();
        state.topics.get_mut("t").unwrap().partitions[0].leader = None;
        let [moving, offline] = &differences_of_model(&state)[..] else { panic!("two") };
        assert!(moving.contains("t-1") && moving.contains("brokers [2] still have"), "{moving}");
        assert!(offline.contains("without a leader: 1, such as t-0"), "{offline}");
        assert_eq!(differences_of_model(&ClusterState::default()), [""; 0]);
    }

    #[test]
    fn removed_broker_is_emptied_by_a_plan() {
        let model = to_model(&state(), &LoadMeter::default(), &Capacities::default()).unwrap();
        let request = Request::RemoveBrokers(vec![NodeId(2)]);
        let plan = plan(&model, &request, &Exclusions::default(), &Settings::default()).unwrap();
        assert_eq!(plan.steps, [0]);
        let mut replicas = plan.placement.partition(0).replicas.to_vec();
        replicas.sort_unstable();
        assert_eq!(replicas, [0, 2]);
    }

    #[test]
    fn measured_cpu_replaces_the_estimate() {
        let mut meter = LoadMeter::default();
        for (seconds, end) in [(0, 1000), (10, 9000)] {
            let partition = PartitionSample { end, size: Some(10_000_000), ..Default::default() };
            let partitions = BTreeMap::from([(0, partition), (1, partition)]);
            let (time, partitions) =
                (Time::from_millis(seconds * 1000), [("t".to_owned(), partitions)].into());
            meter.add(Sample { time, partitions });
        }
        let cpu_of_1 = |meter: &LoadMeter| {
            let model = to_model(&state(), meter, &Capacities::default()).unwrap();
            Usage::of(&model, &model.placement).get(0, Figure::Cpu)
        };
        assert!(cpu_of_1(&meter) < 10.0, "{}", cpu_of_1(&meter));
        // The others do not report their CPU usage.
        meter.set_cpu(BTreeMap::from([(NodeId(1), CpuUsage::Cores(2.0))]));
        assert!((cpu_of_1(&meter) - 200.0).abs() < 1.0, "{}", cpu_of_1(&meter));
        assert!(meter.confidence(2).to_string().ends_with("1 brokers report their CPU usage."));
    }
}

//! Small hand-made clusters, and the checks for every plan.

use quorate_balancer::{
    Broker, BrokerState, Cluster, ClusterBuilder, Figure, Limits, Load, NewPartition, Plan,
    Settings, Usage,
};
use quorate_base::NodeId;

/// A small hand-made cluster. All capacities of a broker have the same value.
#[derive(Clone, Debug, Default)]
pub struct Small {
    pub capacities: Vec<f64>,
    /// If empty, each broker is a separate rack.
    pub racks: Vec<&'static str>,
    pub hosts: Vec<&'static str>,
    pub dead: Vec<i32>,
    /// This broker has a second disk with its replicas of this topic. That disk has failed.
    pub failed_disk: Option<(i32, &'static str)>,
    partitions: Vec<(String, Load, Vec<i32>)>,
}

/// A load with the same amount of everything.
pub fn load(amount: f32) -> Load {
    Load { size_mb: amount, in_kb: amount, out_kb: amount, leader_cpu: amount, follower_cpu: 0.0 }
}

impl Small {
    pub fn equal(brokers: usize, capacity: f64) -> Small {
        Small { capacities: vec![capacity; brokers], ..Small::default() }
    }

    pub fn add(&mut self, topic: &str, load: Load, replicas: &[i32]) {
        self.partitions.push((topic.to_owned(), load, replicas.to_vec()));
    }

    pub fn build(&self) -> Cluster {
        let mut builder = ClusterBuilder::default();
        for (at, capacity) in self.capacities.iter().enumerate() {
            let id = i32::try_from(at).unwrap();
            let is_dead = self.dead.contains(&id);
            let broker = Broker {
                id: NodeId(id),
                rack: self.racks.get(at).copied().unwrap_or_default().to_owned(),
                host: self.hosts.get(at).copied().unwrap_or_default().to_owned(),
                state: if is_dead { BrokerState::Dead } else { BrokerState::Alive },
                cpu: *capacity,
                network_in_kb: *capacity,
                network_out_kb: *capacity,
            };
            builder.add_broker(broker).unwrap();
            builder.add_disk(NodeId(id), "", *capacity, true).unwrap();
            if self.failed_disk.is_some_and(|it| it.0 == id) {
                builder.add_disk(NodeId(id), "/failed", *capacity, false).unwrap();
            }
        }
        let mut topics: Vec<&str> = self.partitions.iter().map(|it| it.0.as_str()).collect();
        topics.sort_unstable();
        topics.dedup();
        for topic in topics {
            let of_topic = self.partitions.iter().filter(|it| it.0 == topic);
            for (number, (_, load, replicas)) in (0..).zip(of_topic) {
                let disk = |id: &i32| self.failed_disk.map(|it| u8::from(it == (*id, topic)));
                let disks = Vec::from_iter(replicas.iter().filter_map(disk));
                let (load, leader, disks) = (*load, None, &disks[..]);
                let new = NewPartition {
                    topic,
                    number,
                    load,
                    replicas: &NodeId::list(replicas),
                    leader,
                    disks,
                };
                builder.add_partition(&new).unwrap();
            }
        }
        builder.build().unwrap()
    }
}

/// The hard limits that every step must keep.
const HARD: [Figure; 5] =
    [Figure::Disk, Figure::NetworkIn, Figure::NetworkOut, Figure::Cpu, Figure::Replicas];

/// Executes a plan step by step. Fails if the cluster is invalid after a step, or violates a hard goal more than
/// before the plan.
pub fn check_steps(cluster: &Cluster, plan: &Plan, settings: &Settings) {
    let before = Usage::of(cluster, &cluster.placement);
    let limits = Limits::new(cluster, settings, &before, &plan.holds);
    let shared_racks = |replicas: &[u16]| {
        let mut racks: Vec<u16> = replicas.iter().map(|it| cluster.rack(*it)).collect();
        racks.sort_unstable();
        racks.windows(2).filter(|pair| pair[0] == pair[1]).count()
    };
    let holders = (0..).zip(&plan.holds).filter(|(_, holds)| **holds);
    let racks =
        holders.map(|(it, _)| cluster.rack(it)).collect::<std::collections::BTreeSet<_>>().len();
    let mut usage: Vec<[f64; 8]> =
        (0..).zip(&cluster.brokers).map(|(it, _)| *before.broker(it)).collect();
    let add = |usage: &mut Vec<[f64; 8]>,
               partition: u32,
               replicas: quorate_balancer::Partition<'_>,
               times: f64| {
        let load = &cluster.loads[partition as usize];
        for broker in replicas.replicas {
            let figures = &mut usage[usize::from(*broker)];
            let leads = if *broker == replicas.leader_broker() { 1.0 } else { 0.0 };
            let cpu = f64::from(load.follower_cpu)
                + leads * f64::from(load.leader_cpu - load.follower_cpu);
            figures[Figure::Disk as usize] += times * f64::from(load.size_mb);
            figures[Figure::NetworkIn as usize] += times * f64::from(load.in_kb);
            figures[Figure::Replicas as usize] += times;
            figures[Figure::Cpu as usize] += times * cpu;
            figures[Figure::NetworkOut as usize] += times * leads * f64::from(load.out_kb);
        }
    };
    // The disk usage if each move away from a broker ends as late as possible.
    let mut fullest: Vec<f64> = usage.iter().map(|it| it[Figure::Disk as usize]).collect();
    let mut seen = std::collections::BTreeSet::new();
    for partition in &plan.steps {
        assert!(seen.insert(*partition), "partition {partition} has two steps");
        let (old, new) =
            (cluster.placement.partition(*partition), plan.placement.partition(*partition));
        let mut distinct = new.replicas.to_vec();
        distinct.sort_unstable();
        distinct.dedup();
        assert_eq!(distinct.len(), new.replicas.len(), "two replicas of {partition} on one broker");
        // If there are more replicas than racks, some have to share a rack.
        let unavoidable = new.replicas.len().saturating_sub(racks);
        assert!(
            shared_racks(new.replicas) <= shared_racks(old.replicas).max(unavoidable)
                || old.replicas.iter().any(|it| !plan.holds[usize::from(*it)]),
            "partition {partition} is spread over fewer racks"
        );
        add(&mut usage, *partition, old, -1.0);
        add(&mut usage, *partition, new, 1.0);
        for broker in new.replicas.iter().filter(|it| !old.replicas.contains(it)) {
            let at = usize::from(*broker);
            fullest[at] = match plan.needs_room.contains(&(*partition, *broker)) {
                true => usage[at][Figure::Disk as usize],
                false => fullest[at] + f64::from(cluster.loads[*partition as usize].size_mb),
            };
            let most = limits.hard(*broker, Figure::Disk).max(before.get(*broker, Figure::Disk));
            assert!(fullest[at] <= most * 1.000_001 + 1e-6, "{partition} may overfill {broker}");
        }
        for broker in new.replicas {
            for figure in HARD {
                let most = limits.hard(*broker, figure).max(before.get(*broker, figure));
                let used = usage[usize::from(*broker)][figure as usize];
                assert!(
                    used <= most * 1.000_001 + 1e-6,
                    "after the step of {partition}, broker {broker} has {used} of {most} {}",
                    figure.name()
                );
            }
        }
    }
    for partition in 0..u32::try_from(cluster.partitions()).unwrap() {
        let changed = cluster.placement.partition(partition) != plan.placement.partition(partition);
        assert!(
            !changed || seen.contains(&partition),
            "partition {partition} changes without a step"
        );
    }
}

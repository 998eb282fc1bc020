//! The order of a plan's steps. After each step, no broker is above a hard limit, unless it was above that limit
//! before the plan and has not got more. So a plan can stop after any step. The first steps are those with the
//! greatest benefit for the data that they move.

use crate::figures::{FIGURES, Figure, Usage, of_leadership, of_replica};
use crate::limits::Limits;
use crate::model::{BrokerIndex, Cluster, Partition, Placement};
use crate::number::broker_index;
use std::collections::BTreeSet;

/// The figures that have hard limits.
const HARD: [Figure; 5] =
    [Figure::Disk, Figure::NetworkIn, Figure::NetworkOut, Figure::Cpu, Figure::Replicas];

/// Tolerance for rounding errors.
const EPSILON: f64 = 1e-9;

/// The steps in order, and the partitions whose step is not possible.
#[derive(Debug, Default)]
pub(crate) struct Order {
    pub steps: Vec<u32>,
    pub stuck: Vec<u32>,
    /// Partitions whose step would exceed the limit of moved data.
    pub beyond_data_max: Vec<u32>,
    /// See [`crate::Plan::needs_room`].
    pub needs_room: BTreeSet<(u32, BrokerIndex)>,
}

struct Scheduler<'a> {
    cluster: &'a Cluster,
    target: &'a Placement,
    usage: Usage,
    /// The maximum figures of each broker at any time.
    most: Vec<[f64; FIGURES]>,
    /// For each broker, the partitions that wait until it has room.
    waiting: Vec<Vec<u32>>,
    steps: Vec<u32>,
    /// How much more data the plan can move.
    data_left_mb: f64,
    beyond_data_max: Vec<u32>,
    /// The figures of each broker if replicas only arrive, and none has left yet.
    without_departures: Usage,
    needs_room: BTreeSet<(u32, BrokerIndex)>,
}

/// Orders the steps for all partitions that differ between the cluster and `target`. `usage` has the figures before
/// the plan.
pub(crate) fn order(
    cluster: &Cluster,
    target: &Placement,
    limits: &Limits,
    holds: &[bool],
    usage: Usage,
    data_max_mb: Option<f64>,
) -> Order {
    let brokers = 0..broker_index(cluster.brokers.len());
    let most = brokers.map(|broker| {
        Figure::ALL.map(|it| match HARD.contains(&it) {
            true => limits.hard(broker, it).max(usage.get(broker, it)) * (1.0 + EPSILON),
            false => f64::INFINITY,
        })
    });
    let with_urgency = |partition: u32| {
        let (old, new) = (cluster.placement.partition(partition), target.partition(partition));
        (urgency(cluster, limits, &usage, holds, partition, old, new), partition)
    };
    let changed = target.changed(&cluster.placement);
    let mut changed: Vec<(f32, u32)> = changed.into_iter().map(with_urgency).collect();
    changed.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(&b.1)));
    let mut scheduler = Scheduler {
        cluster,
        target,
        most: most.collect(),
        without_departures: usage.clone(),
        needs_room: BTreeSet::new(),
        usage,
        waiting: vec![Vec::new(); cluster.brokers.len()],
        steps: Vec::with_capacity(changed.len()),
        data_left_mb: data_max_mb.unwrap_or(f64::INFINITY),
        beyond_data_max: Vec::new(),
    };
    for (_, partition) in changed {
        scheduler.take(partition);
    }
    let mut stuck: Vec<u32> = scheduler.waiting.into_iter().flatten().collect();
    stuck.sort_unstable();
    let Scheduler { steps, beyond_data_max, needs_room, .. } = scheduler;
    Order { steps, stuck, beyond_data_max, needs_room }
}

/// First come replicas that must leave their broker. Then come those that relieve overloaded brokers most for the
/// data that they move.
fn urgency(
    cluster: &Cluster,
    limits: &Limits,
    usage: &Usage,
    holds: &[bool],
    partition: u32,
    old: Partition<'_>,
    new: Partition<'_>,
) -> f32 {
    let load = &cluster.loads[partition as usize];
    let (replica, leadership) = (of_replica(load), of_leadership(load));
    let over = |broker: BrokerIndex, load: &[f32; FIGURES]| -> f64 {
        let relief = Figure::SHARED.iter().map(|it| {
            let fair = limits.fair(broker, *it);
            let above = if fair > 0.0 { usage.get(broker, *it) / fair - 1.0 } else { 0.0 };
            let mean = limits.mean[*it as usize].max(f64::MIN_POSITIVE);
            above * f64::from(load[*it as usize]) / mean
        });
        relief.sum()
    };
    let mut gain = 0.0;
    let mut data = 0.0;
    for broker in old.replicas.iter().filter(|it| !new.replicas.contains(it)) {
        if !holds[usize::from(*broker)] {
            return f32::INFINITY;
        }
        gain += over(*broker, &replica);
    }
    for broker in new.replicas.iter().filter(|it| !old.replicas.contains(it)) {
        gain -= over(*broker, &replica);
        data += f64::from(load.size_mb);
    }
    if old.leader_broker() != new.leader_broker() {
        gain += over(old.leader_broker(), &leadership) - over(new.leader_broker(), &leadership);
    }
    let average = limits.mean[Figure::Disk as usize].max(f64::MIN_POSITIVE);
    (gain / (data / average + 1e-6)) as f32
}

impl Scheduler<'_> {
    /// Adds a step, and then the steps that waited for the room that it created.
    fn take(&mut self, partition: u32) {
        let mut open = vec![partition];
        while let Some(partition) = open.pop() {
            let (old, new) =
                (self.cluster.placement.partition(partition), self.target.partition(partition));
            if let Some(full) = self.blocked_by(partition, old, new) {
                self.waiting[usize::from(full)].push(partition);
                continue;
            }
            let arrivals = new.replicas.iter().filter(|it| !old.replicas.contains(it)).count()
                + self.target.disk_moves(partition, &self.cluster.placement);
            let data_mb =
                f64::from(self.cluster.loads[partition as usize].size_mb) * arrivals as f64;
            if data_mb > self.data_left_mb {
                self.beyond_data_max.push(partition);
                continue;
            }
            self.data_left_mb -= data_mb;
            self.change(partition, old, -1.0);
            self.change(partition, new, 1.0);
            self.steps.push(partition);
            for broker in new.replicas.iter().filter(|it| !old.replicas.contains(it)) {
                self.note_arrival(partition, *broker);
            }
            let left = old.replicas.iter().filter(|it| !new.replicas.contains(it));
            for broker in left.chain([&old.leader_broker()]) {
                open.append(&mut self.waiting[usize::from(*broker)]);
            }
        }
    }

    fn note_arrival(&mut self, partition: u32, broker: BrokerIndex) {
        let load = of_replica(&self.cluster.loads[partition as usize]);
        self.without_departures.change(broker, &load, 1.0);
        let most = &self.most[usize::from(broker)];
        if HARD.iter().any(|it| self.without_departures.get(broker, *it) > most[*it as usize]) {
            self.needs_room.insert((partition, broker));
        }
    }

    fn change(&mut self, partition: u32, replicas: Partition<'_>, times: f64) {
        let load = &self.cluster.loads[partition as usize];
        for broker in replicas.replicas {
            self.usage.change(*broker, &of_replica(load), times);
        }
        self.usage.change(replicas.leader_broker(), &of_leadership(load), times);
    }

    /// A target broker that does not have enough room yet.
    fn blocked_by(
        &self,
        partition: u32,
        old: Partition<'_>,
        new: Partition<'_>,
    ) -> Option<BrokerIndex> {
        let load = &self.cluster.loads[partition as usize];
        let (replica, leadership) = (of_replica(load), of_leadership(load));
        let part = |of: Partition<'_>, broker: BrokerIndex, at: usize| {
            let here = f64::from(u8::from(of.replicas.contains(&broker)));
            let leads = f64::from(u8::from(of.leader_broker() == broker));
            here * f64::from(replica[at]) + leads * f64::from(leadership[at])
        };
        new.replicas.iter().copied().find(|broker| {
            HARD.iter().any(|figure| {
                let at = *figure as usize;
                let more = part(new, *broker, at) - part(old, *broker, at);
                let most = self.most[usize::from(*broker)][at];
                more > 0.0 && self.usage.get(*broker, *figure) + more > most
            })
        })
    }
}

//! The fair shares and hard limits of each broker's figures.

use crate::figures::{FIGURES, Figure, Usage};
use crate::goals::Goal;
use crate::model::{BrokerIndex, Cluster, Disk};
use crate::settings::{LeaderInRule, Settings};
use quorate_base::NodeId;
use std::collections::BTreeSet;

/// No plan fills the disks of a broker above this share, whatever the goals are, because a full disk stops the
/// broker.
const DISK_MAX: f64 = 0.95;

/// Each broker's fair share and hard limits, in the units of the figures.
#[derive(Clone, Debug)]
pub struct Limits {
    /// The average of all brokers that may hold replicas.
    pub(crate) mean: [f64; FIGURES],
    /// A broker's fair share, as a multiple of the average.
    pub(crate) share: Vec<[f64; FIGURES]>,
    /// The value that a broker must not exceed. Infinite if its capacity is unknown.
    pub(crate) hard: Vec<[f64; FIGURES]>,
    /// Whether all brokers can stay below the limit of potential outbound traffic.
    pub(crate) can_keep_potential_out: bool,
}

impl Limits {
    /// `holds` has, for each broker, whether it may hold replicas after the plan.
    pub fn new(cluster: &Cluster, settings: &Settings, usage: &Usage, holds: &[bool]) -> Limits {
        let holders = holds.iter().filter(|it| **it).count().max(1) as f64;
        let mean = Figure::ALL.map(|figure| usage.total(figure) / holders);
        let mut share = vec![[0.0; FIGURES]; holds.len()];
        let mut hard = vec![[0.0; FIGURES]; holds.len()];
        for figure in Figure::ALL {
            let capacity = capacities(cluster, settings, figure);
            let by_capacity = capacity.as_ref().map(|capacity| {
                let of_holders = capacity.iter().zip(holds).filter(|(_, holds)| **holds);
                (capacity, of_holders.map(|(it, _)| it).sum::<f64>() / holders)
            });
            for (broker, holds) in holds.iter().enumerate() {
                // For all brokers, because the limit is also used to decide whether replicas can stay.
                hard[broker][figure as usize] =
                    hard_limit(cluster, settings, crate::number::broker_index(broker), figure);
                share[broker][figure as usize] = match by_capacity {
                    _ if !holds => 0.0,
                    Some((capacity, average)) if average > 0.0 => capacity[broker] / average,
                    _ => 1.0,
                };
            }
        }
        let potential = Figure::PotentialOut as usize;
        let of_holders = hard.iter().zip(holds).filter(|(_, holds)| **holds);
        let room: f64 = of_holders.map(|(it, _)| it[potential]).sum();
        // If the total is within a few percent of the limit, no placement keeps every broker below it.
        let can_keep_potential_out = usage.total(Figure::PotentialOut) < 0.97 * room;
        Limits { mean, share, hard, can_keep_potential_out }
    }

    /// The free space of these log directories does not count. A broker without other directories gets no replicas anyway.
    pub fn close_disks(&mut self, cluster: &Cluster, closed: &[(NodeId, String)]) {
        let brokers: BTreeSet<BrokerIndex> =
            closed.iter().filter_map(|(id, _)| cluster.broker(*id)).collect();
        for broker in brokers {
            let (id, disks) = (cluster.brokers[usize::from(broker)].id, cluster.disks_of(broker));
            let is_closed = |disk: &Disk| closed.iter().any(|it| it.0 == id && it.1 == disk.path);
            let open = disks.iter().filter(|it| it.is_alive && !is_closed(it));
            let open_mb: f64 = open.map(|it| it.capacity_mb).sum();
            if open_mb <= 0.0 {
                continue;
            }
            let slots = (0..).zip(&cluster.placement.brokers).filter(|(_, it)| **it == broker);
            let stored_mb: f64 = slots
                .filter(|(slot, _)| disks.get(cluster.placement.disk(*slot)).is_some_and(is_closed))
                .map(|(slot, _)| cluster.placement.partition_of(slot))
                .map(|partition| f64::from(cluster.loads[partition as usize].size_mb))
                .sum();
            let hard = &mut self.hard[usize::from(broker)][Figure::Disk as usize];
            *hard = hard.min(*hard * open_mb / cluster.disk_mb(broker) + stored_mb);
        }
    }

    /// A broker's fair share.
    pub fn fair(&self, broker: BrokerIndex, figure: Figure) -> f64 {
        self.mean[figure as usize] * self.share[usize::from(broker)][figure as usize]
    }

    /// The value that a broker must not exceed.
    pub fn hard(&self, broker: BrokerIndex, figure: Figure) -> f64 {
        self.hard[usize::from(broker)][figure as usize]
    }

    /// The lowest and highest value that differ from the fair share by at most `band`. Numbers of replicas are
    /// rounded down and up, as in Cruise Control.
    pub fn around(&self, broker: BrokerIndex, figure: Figure, band: f64) -> (f64, f64) {
        let fair = self.fair(broker, figure);
        let (low, high) = (fair * (1.0 - band).max(0.0), fair * (1.0 + band));
        match figure {
            Figure::Replicas | Figure::Leaders => (low.floor(), high.ceil()),
            _ => (low, high),
        }
    }
}

/// The capacities to which the fair shares are proportional. If `None`, all shares are equal.
fn capacities(cluster: &Cluster, settings: &Settings, figure: Figure) -> Option<Vec<f64>> {
    let brokers = || (0..).zip(&cluster.brokers);
    match figure {
        Figure::Disk => Some(brokers().map(|(index, _)| cluster.disk_mb(index)).collect()),
        Figure::LeaderIn if settings.leader_in == LeaderInRule::Evenly => None,
        Figure::NetworkIn | Figure::LeaderIn => {
            Some(cluster.brokers.iter().map(|it| it.network_in_kb).collect())
        }
        Figure::NetworkOut | Figure::PotentialOut => {
            Some(cluster.brokers.iter().map(|it| it.network_out_kb).collect())
        }
        Figure::Cpu => Some(cluster.brokers.iter().map(|it| it.cpu).collect()),
        Figure::Replicas | Figure::Leaders => None,
    }
}

fn hard_limit(cluster: &Cluster, settings: &Settings, index: BrokerIndex, figure: Figure) -> f64 {
    let broker = &cluster.brokers[usize::from(index)];
    let limit = match figure {
        Figure::Disk if !settings.aims_at(Goal::DiskCapacity) => cluster.disk_mb(index) * DISK_MAX,
        Figure::NetworkIn if !settings.aims_at(Goal::NetworkInboundCapacity) => f64::INFINITY,
        Figure::NetworkOut if !settings.aims_at(Goal::NetworkOutboundCapacity) => f64::INFINITY,
        Figure::Cpu if !settings.aims_at(Goal::CpuCapacity) => f64::INFINITY,
        Figure::Replicas if !settings.aims_at(Goal::ReplicaCapacity) => f64::INFINITY,
        Figure::PotentialOut if !settings.aims_at(Goal::PotentialNwOut) => f64::INFINITY,
        Figure::Disk => cluster.disk_mb(index) * settings.disk_max,
        Figure::NetworkIn => broker.network_in_kb * settings.network_max,
        Figure::NetworkOut | Figure::PotentialOut => broker.network_out_kb * settings.network_max,
        Figure::Cpu => broker.cpu * settings.cpu_max,
        Figure::Replicas => f64::from(settings.replicas_max),
        Figure::Leaders | Figure::LeaderIn => f64::INFINITY,
    };
    // If the capacity is unknown, there is no limit.
    if limit > 0.0 { limit } else { f64::INFINITY }
}

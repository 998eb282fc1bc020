//! Checks before the search whether all replicas can fit on the brokers that will hold them.

use crate::figures::{FIGURES, Figure, Usage, of_replica};
use crate::limits::Limits;
use crate::model::{BrokerIndex, Cluster};
use crate::number::index_u32;
use crate::refusal::{Refusal, Shortage};
use quorate_base::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// The figures whose totals must fit.
const HARD: [Figure; 5] =
    [Figure::Disk, Figure::NetworkIn, Figure::NetworkOut, Figure::Cpu, Figure::Replicas];

/// Up to this many brokers, every subset of a request is tried.
const EXACT_MAX: usize = 16;

/// The figures that each replica adds to its broker, whether it leads or not.
const OF_REPLICAS: [Figure; 3] = [Figure::Disk, Figure::NetworkIn, Figure::Replicas];

/// The partitions that determine how many brokers and racks a cluster needs.
#[derive(Clone, Copy, Debug, Default)]
struct Widest {
    /// The highest number of replicas, and a partition that has it.
    replicas: usize,
    partition: u32,
    /// The highest number of replicas that are all in different racks, and a partition that has it.
    racks: usize,
    in_racks: u32,
    /// The most that one rack can hold: one replica of each partition, or all if some share a rack already.
    rack_max: [f64; FIGURES],
}

impl Widest {
    fn new(cluster: &Cluster, is_asked: &dyn Fn(u32) -> bool) -> Widest {
        let mut widest = Widest::default();
        let mut racks = Vec::new();
        for partition in 0..index_u32(cluster.partitions()) {
            let replicas = cluster.placement.partition(partition).replicas;
            if replicas.len() > widest.replicas && is_asked(partition) {
                (widest.replicas, widest.partition) = (replicas.len(), partition);
            }
            racks.clear();
            racks.extend(replicas.iter().map(|it| cluster.rack(*it)));
            racks.sort_unstable();
            racks.dedup();
            let is_spread = racks.len() == replicas.len() && is_asked(partition);
            if is_spread && replicas.len() > widest.racks {
                (widest.racks, widest.in_racks) = (replicas.len(), partition);
            }
            let in_one_rack = if is_spread { 1.0 } else { replicas.len() as f64 };
            let load = of_replica(&cluster.loads[partition as usize]);
            for (sum, more) in widest.rack_max.iter_mut().zip(load) {
                *sum += f64::from(more) * in_one_rack;
            }
        }
        widest
    }
}

/// Refuses a request whose replicas cannot fit on the remaining brokers. `leaving` are the brokers that the request
/// removes. With `keep_racks`, replicas that are in different racks must stay in different racks. Only partitions that
/// the request is about need enough brokers and racks.
pub(crate) fn check(
    cluster: &Cluster,
    limits: &Limits,
    usage: &Usage,
    holds: &[bool],
    leaving: &[BrokerIndex],
    keep_racks: bool,
    is_asked: &dyn Fn(u32) -> bool,
) -> Result<(), Refusal> {
    let mut widest = Widest::new(cluster, is_asked);
    if !keep_racks {
        widest.racks = 0;
        widest.rack_max = [f64::INFINITY; FIGURES];
    }
    let Some(refusal) = problem(cluster, limits, usage, holds, &widest) else { return Ok(()) };
    let fits = largest_part(leaving, |part| {
        let mut holds = holds.to_vec();
        for broker in leaving {
            holds[usize::from(*broker)] = !part.contains(broker);
        }
        problem(cluster, limits, usage, &holds, &widest).is_none()
    });
    let fits: Vec<NodeId> = fits.iter().map(|it| cluster.brokers[usize::from(*it)].id).collect();
    Err(refusal.with_fits(fits))
}

fn problem(
    cluster: &Cluster,
    limits: &Limits,
    usage: &Usage,
    holds: &[bool],
    widest: &Widest,
) -> Option<Refusal> {
    let holders = || (0..).zip(holds).filter(|(_, holds)| **holds).map(|(broker, _)| broker);
    let topic = |partition| cluster.name_of(partition).0.to_owned();
    let brokers = holders().count();
    if brokers < widest.replicas {
        let (topic, replicas) = (topic(widest.partition), widest.replicas);
        return Some(Refusal::TooFewBrokers { topic, replicas, brokers, fits: Vec::new() });
    }
    let racks = holders().map(|it| cluster.rack(it)).collect::<BTreeSet<_>>().len();
    if racks < widest.racks {
        let (topic, replicas) = (topic(widest.in_racks), widest.racks);
        return Some(Refusal::TooFewRacks { topic, replicas, racks, fits: Vec::new() });
    }
    let shortages: Vec<Shortage> = HARD
        .into_iter()
        .map(|figure| {
            let mut rooms = BTreeMap::<u16, f64>::new();
            for broker in holders() {
                *rooms.entry(cluster.rack(broker)).or_default() += limits.hard(broker, figure);
            }
            let rack_max = match OF_REPLICAS.contains(&figure) {
                true => widest.rack_max[figure as usize],
                false => f64::INFINITY,
            };
            let room = rooms.into_values().map(|room| room.min(rack_max)).sum();
            Shortage { figure, needed: usage.total(figure), room }
        })
        // Both are sums of many numbers, so this allows for rounding errors.
        .filter(|it| it.needed > it.room * (1.0 + 1e-9))
        .collect();
    if shortages.is_empty() {
        return None;
    }
    Some(Refusal::TooLittleRoom { shortages, fits: Vec::new() })
}

/// The largest subset of `all` for which `works` returns true. With more than 16 brokers, it may miss a larger one.
pub(crate) fn largest_part(
    all: &[BrokerIndex],
    works: impl Fn(&[BrokerIndex]) -> bool,
) -> Vec<BrokerIndex> {
    if all.len() > EXACT_MAX {
        let mut part = Vec::new();
        for broker in all {
            part.push(*broker);
            if !works(&part) {
                part.pop();
            }
        }
        return part;
    }
    let choose = |mask: u32| -> Vec<BrokerIndex> {
        let chosen = all.iter().enumerate().filter(|(at, _)| mask >> at & 1 == 1);
        chosen.map(|(_, broker)| *broker).collect()
    };
    let mut masks: Vec<u32> = (1..1u32 << all.len()).collect();
    masks.sort_by_key(|mask| (std::cmp::Reverse(mask.count_ones()), *mask));
    masks.into_iter().map(choose).find(|part| works(part)).unwrap_or_default()
}

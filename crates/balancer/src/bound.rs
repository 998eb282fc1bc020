//! A lower bound for the data that a plan must move to bring all brokers into a band around their fair share.
//!
//! Three things are certain. The data that a broker has above its upper disk limit must leave it. Enough replicas
//! must leave to bring its inbound traffic and its number of replicas below their limits; the cheapest choice is the
//! replicas with the most load per byte. After that, if a broker is below its lower disk limit, data must
//! arrive from others. All data that leaves one broker arrives at another, so the larger of both sums is the bound.
//! Racks, topics and leaders can only increase the true minimum.

use crate::by_broker::SlotsByBroker;
use crate::figures::{Figure, Usage};
use crate::limits::Limits;
use crate::model::Cluster;
use crate::number::broker_index;

/// The weight between inbound traffic and the number of replicas is tried in steps of 1/16.
const WEIGHT_STEPS: u8 = 16;

/// A replica that could leave.
#[derive(Clone, Copy, Debug)]
struct Item {
    size_mb: f32,
    /// Its inbound traffic, as a share of the average broker's.
    network_in: f32,
    /// The benefit if it leaves.
    worth: f32,
}

/// The minimum data in MB that a plan must move.
pub(crate) fn lower_bound_mb(cluster: &Cluster, limits: &Limits, usage: &Usage, band: f64) -> f64 {
    let excess = |broker, figure: Figure| {
        let (_, high) = limits.around(broker, figure, band);
        let mean = limits.mean[figure as usize];
        if mean > 0.0 { (usage.get(broker, figure) - high) / mean } else { 0.0 }
    };
    let brokers = 0..broker_index(cluster.brokers.len());
    let excess: Vec<(f64, f64)> =
        brokers.map(|it| (excess(it, Figure::NetworkIn), excess(it, Figure::Replicas))).collect();
    let is_above: Vec<bool> =
        excess.iter().map(|(network_in, replicas)| *network_in > 0.0 || *replicas > 0.0).collect();
    let by_broker = SlotsByBroker::only(&cluster.placement, &is_above);
    let mut items = Vec::new();
    let (mut leave, mut arrive) = (0.0, 0.0);
    for (broker, (network_in, replicas)) in (0..).zip(excess) {
        let disk = usage.get(broker, Figure::Disk);
        let (low, high) = limits.around(broker, Figure::Disk, band);
        let side = if is_above[usize::from(broker)] {
            collect(cluster, limits, by_broker.slots(broker), &mut items);
            least_to_leave(&mut items, limits, network_in, replicas)
        } else {
            0.0
        };
        leave += (disk - high).max(side);
        arrive += (side + low - disk).max(0.0);
    }
    leave.max(arrive)
}

/// The minimum data that must leave to bring both figures below their limits, even if parts of replicas could leave.
fn least_to_leave(items: &mut [Item], limits: &Limits, network_in: f64, replicas: f64) -> f64 {
    let one = 1.0 / limits.mean[Figure::Replicas as usize];
    let mut with_weight = |step: u8| {
        let weight = f64::from(step) / f64::from(WEIGHT_STEPS);
        for item in &mut *items {
            item.worth = (weight * f64::from(item.network_in) + (1.0 - weight) * one) as f32;
        }
        least_size(items, weight * network_in + (1.0 - weight) * replicas)
    };
    // A figure below its limit requires nothing.
    if replicas <= 0.0 {
        return with_weight(WEIGHT_STEPS);
    }
    if network_in <= 0.0 {
        return with_weight(0);
    }
    // Every weight gives a valid bound, and the bounds have a single maximum. This narrows the range around it.
    let (mut low, mut high) = (0, WEIGHT_STEPS);
    while high - low > 1 {
        let middle = (low + high) / 2;
        if with_weight(middle) < with_weight(middle + 1) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    with_weight(low).max(with_weight(high))
}

/// The minimum total size of items that are worth `need` together. Only the needed part of the last item counts.
fn least_size(mut items: &mut [Item], mut need: f64) -> f64 {
    let price = |item: &Item| item.size_mb / item.worth;
    let mut size = 0.0;
    while need > 0.0 && !items.is_empty() {
        if let [last] = items {
            let part = if last.worth > 0.0 { (need / f64::from(last.worth)).min(1.0) } else { 1.0 };
            return size + part * f64::from(last.size_mb);
        }
        let middle = items.len() / 2;
        items.select_nth_unstable_by(middle, |a, b| price(a).total_cmp(&price(b)));
        let (cheap, dear) = items.split_at_mut(middle);
        let worth: f64 = cheap.iter().map(|it| f64::from(it.worth)).sum();
        if worth >= need {
            items = cheap;
        } else {
            need -= worth;
            size += cheap.iter().map(|it| f64::from(it.size_mb)).sum::<f64>();
            items = dear;
        }
    }
    size
}

/// Lists the replicas of a broker as items.
fn collect(cluster: &Cluster, limits: &Limits, slots: &[u32], items: &mut Vec<Item>) {
    let network_in = limits.mean[Figure::NetworkIn as usize].max(f64::MIN_POSITIVE);
    items.clear();
    items.extend(slots.iter().map(|slot| {
        let load = &cluster.loads[cluster.placement.partition_of(*slot) as usize];
        let network_in = (f64::from(load.in_kb) / network_in) as f32;
        Item { size_mb: load.size_mb, network_in, worth: 0.0 }
    }));
}

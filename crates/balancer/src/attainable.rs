//! The shares that a placement can really reach. Two things can prevent a share in proportion to the capacity: racks of
//! different sizes, and capacities that contradict each other.

use crate::figures::{Figure, of_leadership, of_replica};
use crate::goals::goal_of;
use crate::limits::Limits;
use crate::model::Cluster;
use crate::settings::Settings;
use std::collections::BTreeMap;

/// Brokers with a fast network and small disks should get the partitions with much traffic and little data. If there are
/// too few of them, the network has priority, because it slows clients down while disks only have to be large enough.
const PRIORITIES: [(Figure, &[Figure]); 2] = [
    (Figure::NetworkIn, &[Figure::Disk, Figure::Replicas]),
    (Figure::NetworkOut, &[Figure::Cpu, Figure::Leaders]),
];

/// How far the search goes towards a complete separation of partitions by their traffic. A complete separation would
/// leave it no choice for all other figures.
const SEPARATION: f64 = 0.5;

/// How far capacities are used to make room for another figure.
const ROOM_USED: f64 = 0.9;

/// Number of classes of partitions, by the ratio of two loads.
const CLASSES: usize = 256;

/// Two shares contradict each other only if they differ by more than this.
const TOLERANCE: f64 = 0.05;

/// Limits with shares that can be reached.
#[derive(Debug)]
pub(crate) struct Attainable {
    pub limits: Limits,
    /// Figures that cannot be distributed in proportion to capacity, each with the figure that has priority.
    pub given_way: Vec<(Figure, Figure)>,
}

impl Limits {
    /// The same limits, with shares that can be reached.
    pub(crate) fn attainable(
        &self,
        cluster: &Cluster,
        settings: &Settings,
        holds: &[bool],
    ) -> Attainable {
        let mut limits = self.within_racks(cluster, holds);
        let mut given_way = Vec::new();
        for (first, others) in PRIORITIES {
            for other in others.iter().copied().filter(|_| settings.aims_at(goal_of(first))) {
                if limits.give_way(cluster, holds, first, other) {
                    given_way.push((other, first));
                }
            }
        }
        Attainable { limits, given_way }
    }

    /// A partition has one replica per rack, so a rack that is larger than the others cannot get its full share. The
    /// other racks share the rest.
    fn within_racks(&self, cluster: &Cluster, holds: &[bool]) -> Limits {
        let mut limits = self.clone();
        let (mut replicas_max, mut racks) = (0, BTreeMap::<u16, Vec<usize>>::new());
        for partition in 0..crate::number::index_u32(cluster.partitions()) {
            replicas_max = replicas_max.max(cluster.placement.partition(partition).replicas.len());
        }
        for (broker, _) in holds.iter().enumerate().filter(|(_, holds)| **holds) {
            racks.entry(cluster.racks()[broker]).or_default().push(broker);
        }
        if replicas_max > racks.len() || cluster.partitions() == 0 {
            return limits;
        }
        let brokers = holds.iter().filter(|it| **it).count() as f64;
        let most = brokers * cluster.partitions() as f64 / cluster.placement.replicas() as f64;
        for figure in [Figure::Disk, Figure::NetworkIn, Figure::Replicas, Figure::PotentialOut] {
            let at = figure as usize;
            let mut open: Vec<&Vec<usize>> = racks.values().collect();
            let mut left = brokers;
            loop {
                let share =
                    |rack: &Vec<usize>| rack.iter().map(|it| self.share[*it][at]).sum::<f64>();
                let sum: f64 = open.iter().map(|rack| share(rack)).sum();
                let factor = if sum > 0.0 { left / sum } else { 1.0 };
                let (full, others): (Vec<_>, Vec<_>) =
                    open.into_iter().partition(|rack| share(rack) * factor > most * 1.000_001);
                if full.is_empty() {
                    for broker in others.into_iter().flatten() {
                        limits.share[*broker][at] = self.share[*broker][at] * factor;
                    }
                    break;
                }
                for rack in full {
                    let factor = most / share(rack);
                    for broker in rack {
                        limits.share[*broker][at] = self.share[*broker][at] * factor;
                    }
                    left -= most;
                }
                open = others;
            }
        }
        limits
    }

    /// Changes the shares of `other` if they cannot be reached together with those of `first`. Returns whether that
    /// was necessary.
    fn give_way(
        &mut self,
        cluster: &Cluster,
        holds: &[bool],
        first: Figure,
        other: Figure,
    ) -> bool {
        let (first, other) = (first as usize, other as usize);
        let before = self.share.clone();
        let part = |broker: &usize, at: usize| before[*broker][at];
        let ratio = |it: &usize| part(it, first) / part(it, other).max(f64::MIN_POSITIVE);
        let mut brokers: Vec<usize> = (0..holds.len()).filter(|it| holds[*it]).collect();
        brokers.sort_by(|a, b| ratio(a).total_cmp(&ratio(b)));
        let sum = |of: &[usize], at: usize| of.iter().map(|it| part(it, at)).sum::<f64>();
        let (first_sum, other_sum) = (sum(&brokers, first), sum(&brokers, other));
        if brokers.iter().all(|it| (ratio(it) - 1.0).abs() <= TOLERANCE)
            || first_sum <= 0.0
            || other_sum <= 0.0
        {
            return false;
        }
        let curve = Curve::new(cluster, first, other);
        // The part of `other` that the following brokers can take.
        let total = self.mean[other] * other_sum;
        let room = |of: &[usize]| of.iter().map(|it| self.hard[*it][other] / total).sum::<f64>();
        let mut room_left = room(&brokers) * ROOM_USED;
        // The brokers with the least of `first` get the partitions that have the least of it.
        let (mut first_before, mut other_before, mut reached) = (0.0, 0.0, 0.0);
        let mut has_changed = false;
        for group in brokers.chunk_by(|a, b| ratio(b) <= ratio(a) * (1.0 + TOLERANCE)) {
            let other_here = sum(group, other);
            first_before += sum(group, first) / first_sum;
            other_before += other_here / other_sum;
            let most = first_before + SEPARATION * (curve.most(first_before) - first_before);
            room_left -= room(group) * ROOM_USED;
            let reachable = other_before.min(most.max(1.0 - room_left));
            let factor = (reachable - reached) * other_sum / other_here;
            has_changed |= (factor - 1.0).abs() > TOLERANCE;
            reached = reachable;
            for broker in group {
                self.share[*broker][other] *= factor;
            }
        }
        has_changed
    }
}

/// How much of one load can be placed together with a given part of another load.
struct Curve {
    /// Cumulative parts of both loads, in ascending order of the ratio between the first and the other.
    points: Vec<(f64, f64)>,
}

impl Curve {
    fn new(cluster: &Cluster, first: usize, other: usize) -> Curve {
        let mut classes = vec![(0.0, 0.0); CLASSES];
        for load in &cluster.loads {
            let (replica, leadership) = (of_replica(load), of_leadership(load));
            let [first, other] = [first, other].map(|it| f64::from(replica[it] + leadership[it]));
            // Eight classes for each doubling of the ratio.
            let ratio = (first / other.max(f64::MIN_POSITIVE)).max(f64::MIN_POSITIVE).log2() * 8.0;
            let class = &mut classes[(ratio + 128.0).clamp(0.0, 255.0) as usize];
            *class = (class.0 + first, class.1 + other);
        }
        let sum: (f64, f64) = classes.iter().fold((0.0, 0.0), |a, b| (a.0 + b.0, a.1 + b.1));
        let mut points = vec![(0.0, 0.0)];
        let (mut x, mut y) = (0.0, 0.0);
        for (first, other) in classes {
            (x, y) = (x + first / sum.0, y + other / sum.1);
            points.push((x, y));
        }
        Curve { points }
    }

    /// The largest part of the other load that can be placed together with this part of the first one.
    fn most(&self, first: f64) -> f64 {
        let at = self.points.partition_point(|it| it.0 < first).clamp(1, self.points.len() - 1);
        let ((x1, y1), (x2, y2)) = (self.points[at - 1], self.points[at]);
        if x2 > x1 { y1 + (y2 - y1) * ((first - x1) / (x2 - x1)).clamp(0.0, 1.0) } else { y2 }
    }
}

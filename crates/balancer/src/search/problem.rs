//! The constraints and targets of a search. Both halves of a parallel search share them.

use super::penalty::Units;
use crate::figures::{FIGURES, Figure};
use crate::goals::{goal_of, topic_range};
use crate::limits::Limits;
use crate::model::{BrokerIndex, Cluster};
use crate::request::Scope;
use crate::settings::Settings;
use std::collections::BTreeSet;

/// Tolerance for rounding errors between the 32-bit sums of the search and the exact ones.
const ROUNDING: f64 = 0.0002;

/// What a plan can do with each broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Role {
    /// It can hold replicas after the plan.
    pub holds: bool,
    /// It can get more replicas.
    pub receives: bool,
    /// Its replicas can move away.
    pub gives: bool,
    /// It can become the leader of more partitions.
    pub leads: bool,
    /// It must not stay a leader, if another replica can take over.
    pub resigns: bool,
}

/// The part of a search that does not change.
pub(crate) struct Problem<'a> {
    pub cluster: &'a Cluster,
    pub settings: &'a Settings,
    pub roles: &'a [Role],
    /// Slots that cannot stay on their broker, although it is online.
    homeless: &'a [u32],
    /// The brokers that can get replicas.
    pub receivers: Vec<BrokerIndex>,
    /// Running brokers with a failed disk.
    with_failed_disk: Vec<BrokerIndex>,
    /// For each topic, whether its replicas cannot move. Empty if all can.
    fixed_topics: &'a [bool],
    /// The replicas that cannot lead now, by partition and broker.
    pub out_of_sync: &'a BTreeSet<(u32, BrokerIndex)>,
    /// 1 divided by the average broker's figure.
    pub unit: Units,
    /// The minimum data that each broker should have, even without a goal for it.
    pub disk_low: Vec<f32>,
    pub low: Vec<Units>,
    pub high: Vec<Units>,
    pub hard: Vec<Units>,
    /// The size of an average replica, in units of the average broker's disk.
    pub average_size: f32,
    holders: usize,
    /// For each broker, its largest share of disk and network, and at least 1. Empty if all brokers are equal.
    largest_share: Vec<f32>,
}

impl<'a> Problem<'a> {
    pub(crate) fn new(
        cluster: &'a Cluster,
        settings: &'a Settings,
        limits: &Limits,
        scope: &'a Scope,
    ) -> Problem<'a> {
        let roles = scope.roles.as_slice();
        let unit = limits.mean.map(|mean| if mean > 0.0 { (1.0 / mean) as f32 } else { 0.0 });
        let (mut low, mut high) = (Vec::new(), Vec::new());
        let (mut hard, mut disk_low) = (Vec::new(), Vec::new());
        for index in 0..crate::number::broker_index(roles.len()) {
            let in_units = |value: f64, figure: Figure| value as f32 * unit[figure as usize];
            let disk = range(limits, settings, index, Figure::Disk);
            disk_low.push(in_units(disk.0, Figure::Disk));
            let range = |figure| match settings.aims_at(goal_of(figure)) {
                true => range(limits, settings, index, figure),
                // This figure only has its hard limit.
                false => (0.0, limits.hard(index, figure) * (1.0 - ROUNDING)),
            };
            low.push(Figure::ALL.map(|it| in_units(range(it).0, it)));
            high.push(Figure::ALL.map(|it| match unit[it as usize] > 0.0 {
                true => in_units(range(it).1, it),
                false => f32::INFINITY,
            }));
            hard.push(Figure::ALL.map(|it| match it {
                // This is only a goal, and does not limit single moves.
                Figure::PotentialOut => f32::INFINITY,
                _ if unit[it as usize] > 0.0 => {
                    in_units(limits.hard(index, it) * (1.0 - ROUNDING), it)
                }
                _ => f32::INFINITY,
            }));
        }
        let (mut receivers, mut holders) = (Vec::new(), 0);
        for (index, role) in (0..).zip(roles) {
            holders += usize::from(role.holds);
            if role.receives {
                receivers.push(index);
            }
        }
        let largest = |share: &[f64; FIGURES]| {
            share[Figure::Disk as usize].max(share[Figure::NetworkIn as usize]).max(1.0) as f32
        };
        let mut largest_share: Vec<f32> = limits.share.iter().map(largest).collect();
        if largest_share.iter().all(|share| *share < 1.1) {
            largest_share.clear();
        }
        let average_size = holders as f32 / cluster.placement.replicas().max(1) as f32;
        Problem {
            cluster,
            settings,
            roles,
            homeless: &scope.homeless,
            receivers,
            with_failed_disk: cluster.with_failed_disk().collect(),
            fixed_topics: &scope.fixed_topics,
            out_of_sync: &scope.out_of_sync,
            unit,
            disk_low,
            low,
            high,
            hard,
            average_size,
            holders,
            largest_share,
        }
    }

    /// [`Problem::topic_replicas_max`] of an average broker. No broker has a lower one.
    pub(crate) fn topic_replicas_even(&self, topic: usize) -> usize {
        let partitions = self.cluster.partitions_of(topic);
        let replicas = self.cluster.placement.slots_of(&partitions).len();
        replicas.div_ceil(self.holders.max(1)) + 1
    }

    /// The maximum number of a topic's replicas on a broker before they count as a topic cell. Large brokers can have
    /// more, up to Cruise Control's limit, because topics with much traffic belong there.
    pub(crate) fn topic_replicas_max(&self, topic: usize, broker: BrokerIndex) -> usize {
        let even = self.topic_replicas_even(topic);
        let Some(share) = self.largest_share.get(usize::from(broker)) else { return even };
        let partitions = self.cluster.partitions_of(topic);
        let replicas = self.cluster.placement.slots_of(&partitions).len();
        let average = replicas as f64 / self.holders.max(1) as f64;
        let (_, most) = topic_range(average, self.settings.topic_band);
        let fair = (average * f64::from(*share)).ceil() + 1.0;
        even.max(fair.min(most) as usize)
    }

    /// Whether a replica cannot stay on its original broker.
    pub(crate) fn is_homeless(&self, slot: u32) -> bool {
        let home = self.cluster.placement.brokers[slot as usize];
        !self.roles[usize::from(home)].holds || self.homeless.binary_search(&slot).is_ok()
    }

    /// Whether a broker has a replica of this partition on a failed disk before the plan.
    pub(crate) fn is_offline_on(&self, partition: u32, broker: BrokerIndex) -> bool {
        let home = &self.cluster.placement;
        let slot = home.slots(partition).find(|it| home.brokers[*it] == broker);
        slot.is_some_and(|it| self.cluster.is_on_failed_disk(crate::number::index_u32(it)))
    }

    /// Whether a replica goes to this broker only if it has no other place. Until its restart, a broker cannot open a partition
    /// that it has ever had on its failed disk, and it does not say which those are.
    #[inline]
    pub(crate) fn avoids(&self, partition: u32, broker: BrokerIndex) -> bool {
        let is_new = || !self.cluster.placement.partition(partition).replicas.contains(&broker);
        self.with_failed_disk.contains(&broker)
            && (is_new() || self.is_offline_on(partition, broker))
    }

    /// Whether the request allows this replica to move.
    pub(crate) fn is_movable(&self, slot: u32) -> bool {
        let home = self.cluster.placement.brokers[slot as usize];
        if self.is_homeless(slot) {
            return true;
        }
        self.roles[usize::from(home)].gives
            && (self.fixed_topics.is_empty() || {
                let partition = self.cluster.placement.partition_of(slot);
                !self.fixed_topics[self.cluster.topic_of(partition)]
            })
    }

    /// Whether this broker may become the leader of a partition.
    #[inline]
    pub(crate) fn may_lead(&self, partition: u32, broker: BrokerIndex) -> bool {
        self.roles[usize::from(broker)].leads && !self.out_of_sync.contains(&(partition, broker))
    }

    /// Whether a partition's topic is excluded.
    pub(crate) fn is_fixed(&self, partition: u32) -> bool {
        !self.fixed_topics.is_empty() && self.fixed_topics[self.cluster.topic_of(partition)]
    }

    /// Whether all replicas are movable.
    pub(crate) fn is_free(&self) -> bool {
        self.fixed_topics.is_empty() && self.roles.iter().all(|role| role.gives)
    }

    /// All slots that cannot stay on their broker.
    pub(crate) fn homeless(&self) -> Vec<u32> {
        if self.homeless.is_empty() && self.roles.iter().all(|role| role.holds) {
            return Vec::new();
        }
        let slots = 0..crate::number::index_u32(self.cluster.placement.replicas());
        slots.filter(|slot| self.is_homeless(*slot)).collect()
    }

    /// The data that every plan must move.
    pub(crate) fn homeless_mb(&self) -> f64 {
        let partition = |slot: u32| self.cluster.placement.partition_of(slot);
        let size = |slot| f64::from(self.cluster.loads[partition(slot) as usize].size_mb);
        self.homeless().into_iter().map(size).sum()
    }
}

/// The target range of a figure: slightly inside Cruise Control's limits, and below the hard limit.
fn range(limits: &Limits, settings: &Settings, broker: BrokerIndex, figure: Figure) -> (f64, f64) {
    let hard = limits.hard(broker, figure) * (1.0 - ROUNDING);
    let (low, high) = match figure {
        Figure::PotentialOut if limits.can_keep_potential_out => (0.0, hard),
        Figure::PotentialOut => return (0.0, f64::INFINITY),
        Figure::Replicas | Figure::Leaders => {
            let (low, high) = limits.around(broker, figure, settings.inner_band());
            // The figure is a whole number, so 0.25 is enough for rounding errors.
            (low - 0.25, high + 0.25)
        }
        _ => limits.around(broker, figure, (settings.inner_band() - ROUNDING).max(0.0)),
    };
    let high = high.min(hard);
    (low.min(high).max(0.0), high)
}

const _: () = assert!(FIGURES == 8);

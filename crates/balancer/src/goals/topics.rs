//! Goals for partitions and topics: racks, even distribution, and topics that need a leader on every broker.

use super::{View, Violations};
use crate::model::BrokerIndex;
use crate::settings::BALANCE_MARGIN;

/// The limits of a topic are at least this many replicas away from its average
/// (`topic.replica.count.balance.min.gap`).
const GAP_MIN: f64 = 2.0;
/// They are at most this many replicas away (`topic.replica.count.balance.max.gap`).
const GAP_MAX: f64 = 40.0;

/// The minimum and maximum number of a topic's replicas on a broker that has any of them, for this average.
pub(crate) fn topic_range(average: f64, band: f64) -> (f64, f64) {
    let band = band * BALANCE_MARGIN;
    let (floor, ceil) = (average.floor(), average.ceil());
    let high = (average * (1.0 + band)).ceil().clamp(ceil + GAP_MIN, ceil + GAP_MAX);
    let low = (average * (1.0 - band).max(0.0)).floor().clamp(floor - GAP_MAX, floor - GAP_MIN);
    (low.max(0.0), high)
}

impl View<'_> {
    /// Partitions with two replicas in one rack.
    pub(super) fn racks(&self) -> Violations {
        let mut found = Violations::default();
        let mut racks = Vec::new();
        for partition in 0..crate::number::index_u32(self.cluster.partitions()) {
            racks.clear();
            let replicas = self.placement.partition(partition).replicas;
            racks.extend(replicas.iter().map(|broker| self.cluster.rack(*broker)));
            racks.sort_unstable();
            let doubled = racks.windows(2).filter(|pair| pair[0] == pair[1]).count();
            if doubled > 0 {
                let (topic, number) = self.cluster.name_of(partition);
                let who = || format!("{topic}-{number}, replicas that share a rack with another");
                found.check(doubled as f64, 0.0, 0.0, who);
            }
        }
        found
    }

    /// Brokers with too many or too few replicas of a topic. Brokers without any are ignored, as in Cruise Control.
    pub(super) fn topic_replicas(&self) -> Violations {
        let mut found = Violations::default();
        let mut counts = vec![0u32; self.holds.len()];
        let brokers = self.holders().count().max(1) as f64;
        for (index, topic) in self.cluster.topics.iter().enumerate() {
            let slots = self.placement.slots_of(&self.cluster.partitions_of(index));
            let replicas = &self.placement.brokers[slots];
            let (low, high) =
                topic_range(replicas.len() as f64 / brokers, self.settings.topic_band);
            for broker in replicas {
                counts[usize::from(*broker)] += 1;
            }
            for broker in replicas {
                let count = std::mem::take(&mut counts[usize::from(*broker)]);
                if count > 0 && self.holds[usize::from(*broker)] {
                    let who = || format!("{}, {}", self.broker_name(*broker), topic.name);
                    found.check(f64::from(count), low, high, who);
                }
            }
        }
        found
    }

    /// Brokers that are the leader of too few partitions of a topic that needs a leader on every broker.
    pub(super) fn topic_leaders(&self) -> Violations {
        let mut found = Violations::default();
        for (index, topic) in self.cluster.topics.iter().enumerate() {
            if !self.settings.topics_led_everywhere.contains(&topic.name) {
                continue;
            }
            let partitions = self.cluster.partitions_of(index);
            let least = topic_leaders_min(self.settings, partitions.len(), self.holders().count());
            let mut counts = vec![0u32; self.holds.len()];
            for partition in partitions {
                counts[usize::from(self.placement.partition(partition).leader_broker())] += 1;
            }
            for broker in self.holders() {
                let who =
                    |it: BrokerIndex| format!("{} leads {}", self.broker_name(it), topic.name);
                let leads = f64::from(counts[usize::from(broker)]);
                found.check(leads, f64::from(least), f64::INFINITY, || who(broker));
            }
        }
        found
    }
}

/// How many of a topic's partitions each broker must lead.
pub(crate) fn topic_leaders_min(
    settings: &crate::Settings,
    partitions: usize,
    brokers: usize,
) -> u32 {
    match settings.topic_leaders_min {
        0 => crate::number::index_u32(partitions / brokers.max(1)),
        least => least,
    }
}

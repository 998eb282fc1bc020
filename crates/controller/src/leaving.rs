//! Brokers whose fencing or shutdown has not yet been applied to all their partitions.

use quorate_base::{NodeId, Uuid};
use quorate_metadata::Partition;
use std::collections::BTreeMap;

/// Why a broker's replicas leave their ISRs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Departure {
    Fenced,
    Unregistered,
    /// A new process registers, and has proven that the last one shut down cleanly.
    CleanRestart,
    /// A new process registers, and may have lost records.
    UncleanRestart,
    /// These log directories have failed. The broker's other replicas stay.
    Directories(Vec<Uuid>),
    /// A controlled shutdown. It is the only departure whose record comes before the partition changes.
    ShutDown,
}

impl Departure {
    /// Whether the broker itself leaves, and not only some of its replicas.
    pub(crate) fn is_of_whole_broker(&self) -> bool {
        !matches!(self, Departure::Directories(_))
    }

    /// Whether the broker's replica of this partition is among those that leave.
    pub(crate) fn includes(&self, broker: NodeId, partition: &Partition) -> bool {
        match self {
            Departure::Directories(failed) => {
                partition.directory_on(broker).is_some_and(|it| failed.contains(&it))
            }
            _ => true,
        }
    }
}

/// The position of a departure in the order in which they began.
pub(crate) type Rank = u64;

/// The unfinished departures. They must be applied to each partition in their order, and before any later change.
/// Otherwise a dead broker could stay as the last member of an ISR in place of a healthy one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Leaving {
    /// A broker has at most a controlled shutdown and one other departure.
    by_broker: BTreeMap<NodeId, Vec<(Rank, Departure)>>,
    next_rank: Rank,
}

/// No broker is leaving.
pub(crate) static NOBODY: Leaving = Leaving { by_broker: BTreeMap::new(), next_rank: 0 };

impl Leaving {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_broker.is_empty()
    }

    pub(crate) fn of(&self, broker: NodeId) -> &[(Rank, Departure)] {
        self.by_broker.get(&broker).map_or(&[], Vec::as_slice)
    }

    /// False if it has already begun.
    pub(crate) fn begin(&mut self, broker: NodeId, departure: Departure) -> bool {
        let own = self.by_broker.entry(broker).or_default();
        let is_new = own.iter().all(|(_, it)| *it != departure);
        if is_new {
            own.push((self.next_rank, departure));
            self.next_rank += 1;
        }
        is_new
    }

    pub(crate) fn end(&mut self, broker: NodeId, departure: &Departure) {
        let Some(own) = self.by_broker.get_mut(&broker) else { return };
        own.retain(|(_, it)| it != departure);
        if own.is_empty() {
            self.by_broker.remove(&broker);
        }
    }
}

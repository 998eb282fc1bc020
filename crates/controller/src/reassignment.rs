//! Moves a partition from one set of replicas to another (KIP-455).

use quorate_base::NodeId;
use quorate_metadata::Partition;

/// The replicas of a partition, with those being added and removed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reassignment {
    /// All replicas: the target first, then those being removed.
    pub replicas: Vec<NodeId>,
    /// The replicas being removed.
    pub removing: Vec<NodeId>,
    /// The replicas being added.
    pub adding: Vec<NodeId>,
}

/// The result of a finished reassignment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Completed {
    /// The target replicas.
    pub replicas: Vec<NodeId>,
    /// The target replicas that are in sync.
    pub isr: Vec<NodeId>,
}

impl Reassignment {
    /// Moves a partition to these replicas. Additions and removals are sorted by id.
    ///
    /// If there is nothing new to add, the additions of an earlier reassignment continue, as far as they are in the
    /// target. (Kafka keeps all of them, and keeps the removals if there is nothing new to remove. So such a
    /// reassignment never ends, or removes replicas of its target.)
    pub fn of(partition: &Partition, target: &[NodeId]) -> Reassignment {
        let current = partition.replicas();
        let removing = difference(current, target);
        let mut adding = difference(target, current);
        if adding.is_empty() {
            adding = without(partition.adding(), &removing);
        }
        let mut replicas = target.to_vec();
        replicas.extend_from_slice(&removing);
        Reassignment { replicas, removing, adding }
    }

    /// The reassignment in progress.
    pub fn ongoing(partition: &Partition) -> Reassignment {
        Reassignment {
            replicas: partition.replicas().to_vec(),
            removing: partition.removing().to_vec(),
            adding: partition.adding().to_vec(),
        }
    }

    /// The replicas that have to get in sync before it can end: all that are being added and, if the partition ends
    /// with fewer replicas than before, all that are kept (observed with Kafka 4.4).
    pub fn missing(&self, isr: &[NodeId]) -> Vec<NodeId> {
        let (stay, isr) = (without(&self.replicas, &self.removing), without(isr, &self.removing));
        let before = self.replicas.iter().filter(|it| !self.adding.contains(it)).count();
        let mut missing = without(&self.adding, &isr);
        if stay.len() < before {
            missing.extend(stay.iter().filter(|it| !isr.contains(it) && !self.adding.contains(it)));
        }
        missing
    }

    /// Whether the partition's reassignment lacks nothing, so that any change completes it. Only an election leaves that state.
    pub fn is_overdue(partition: &Partition) -> bool {
        partition.is_reassigning()
            && Reassignment::ongoing(partition).complete(partition.isr()).is_some()
    }

    /// The final replicas and ISR, once no replica is missing. `None` before that, or without a reassignment.
    pub fn complete(&self, isr: &[NodeId]) -> Option<Completed> {
        if self.removing.is_empty() && self.adding.is_empty() {
            return None;
        }
        let missing = self.missing(isr);
        let replicas = without(&self.replicas, &self.removing);
        let isr = without(isr, &self.removing);
        (!isr.is_empty() && missing.is_empty()).then_some(Completed { replicas, isr })
    }
}

/// The result of cancelling a reassignment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Revert {
    /// The previous replicas.
    pub replicas: Vec<NodeId>,
    /// The previous replicas that are in sync. If none is, the first replica, and `unclean` is set.
    pub isr: Vec<NodeId>,
    /// True if the cancellation needs an unclean election.
    pub unclean: bool,
}

impl Revert {
    /// Removes the replicas that were being added.
    pub fn of(partition: &Partition) -> Revert {
        let replicas = without(partition.replicas(), partition.adding());
        let isr = without(partition.isr(), partition.adding());
        let unclean = isr.is_empty();
        let isr = if unclean { replicas.iter().copied().take(1).collect() } else { isr };
        Revert { replicas, isr, unclean }
    }
}

/// Whether `target` has the replicas of a partition that is not being reassigned, in another order. That gives no broker a new
/// replica, so it may name brokers that are cordoned or unregistered. Kafka refuses those.
pub fn only_reorders(partition: &Partition, target: &[NodeId]) -> bool {
    let current = partition.replicas();
    !partition.is_reassigning()
        && current.len() == target.len()
        && current != target
        && difference(current, target).is_empty()
}

/// Those of `ids` that are not in `dropped`, in order.
pub fn without(ids: &[NodeId], dropped: &[NodeId]) -> Vec<NodeId> {
    ids.iter().copied().filter(|it| !dropped.contains(it)).collect()
}

fn difference(from: &[NodeId], taken: &[NodeId]) -> Vec<NodeId> {
    let mut left = without(from, taken);
    left.sort_unstable();
    left.dedup();
    left
}

//! Brokers wait for what their listeners need from others: the address of a load balancer, a node port, or a certificate.

use crate::observed::Observed;
use crate::reason::Reason;
use quorate_base::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// How many missing things a status names.
const NAMED_MAX: usize = 5;

/// The state of the objects behind the listeners.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Listeners {
    /// Whether an object is missing, out of date, or no longer wanted.
    pub needs_update: bool,
    /// What a broker cannot advertise or present yet, such as "the Service a has no address". Its next pod lacks that listener.
    pub incomplete: BTreeMap<NodeId, String>,
    /// The same for pods that Kubernetes has not placed on a node yet. Their containers wait.
    pub unplaced: BTreeSet<String>,
}

/// Whether a node may get a pod. A new broker waits. One that may have replicas starts without the listener, because its partitions
/// need it. It is restarted later.
pub(crate) fn may_start(seen: &Observed, id: NodeId) -> bool {
    !seen.listeners.incomplete.contains_key(&id)
        || seen.broker(id).is_some()
        || seen.claims.contains(&id)
}

/// What the listeners wait for. `None`: nothing.
pub(crate) fn status(seen: &Observed) -> Option<(Reason, String)> {
    let Listeners { incomplete, unplaced, .. } = &seen.listeners;
    let all: BTreeSet<&str> = incomplete.values().chain(unplaced).map(String::as_str).collect();
    let named: Vec<&str> = all.into_iter().take(NAMED_MAX).collect();
    let message = format!(
        "Listeners are incomplete: {}. New brokers start, and the others are restarted, when that is resolved. If it takes long, \
         read the events of these objects, or correct spec.kafka.listeners.",
        named.join(", ")
    );
    (!named.is_empty()).then_some((Reason::WaitingForAddress, message))
}

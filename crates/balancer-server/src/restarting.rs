//! Brokers that are not running, but may only be restarting. A plan that treated them as dead would move all their data, and
//! Strimzi executes plans that nobody has reviewed.

use crate::cluster::{ClusterState, DiskInfo, LoadMeter};
use quorate_balancer::Request;
use quorate_base::NodeId;
use std::time::Duration;

/// The registered brokers that are not running. Leaves out those that this process has seen dead for `limit`, and those whose
/// replicas the request is about.
pub(crate) fn restarting_brokers(
    state: &ClusterState,
    load: &LoadMeter,
    limit: Duration,
    request: &Request,
) -> Vec<NodeId> {
    let named = match request {
        Request::FixOffline | Request::Rebuild { .. } => return Vec::new(),
        Request::RemoveBrokers(ids) => ids.as_slice(),
        _ => &[],
    };
    let stopped = state.brokers.iter().filter(|(_, it)| it.is_registered && !it.is_alive);
    let stopped = stopped.map(|(id, _)| *id);
    stopped.filter(|id| !named.contains(id) && load.stopped_for(*id) < limit).collect()
}

/// The `restarting` brokers that a plan for this request would otherwise empty.
pub(crate) fn keeping_replicas(
    state: &ClusterState,
    request: &Request,
    restarting: &[NodeId],
) -> Vec<NodeId> {
    let added = match request {
        Request::AddBrokers(ids) => ids.as_slice(),
        Request::Rebalance
        | Request::RemoveBrokers(_)
        | Request::ChangeReplication(_)
        | Request::RelieveBroker(_) => &[],
        _ => return Vec::new(),
    };
    restarting.iter().copied().filter(|id| !added.contains(id) && state.has_replicas(*id)).collect()
}

/// Treats these brokers as running. If their disks are unknown, assumes the size of an average broker's disks.
pub(crate) fn assume_running(state: &mut ClusterState, brokers: &[NodeId]) {
    let of_broker = |disks: &Vec<DiskInfo>| disks.iter().map(|it| it.capacity).sum::<Option<u64>>();
    let known: Vec<u64> =
        state.brokers.values().filter_map(|it| of_broker(it.disks.as_ref()?)).collect();
    let capacity =
        known.iter().copied().fold(0, u64::saturating_add).checked_div(known.len() as u64);
    for (_, broker) in state.brokers.iter_mut().filter(|(id, _)| brokers.contains(id)) {
        broker.is_alive = true;
        broker.disks.get_or_insert_with(|| {
            vec![DiskInfo { is_alive: true, capacity, ..Default::default() }]
        });
    }
}

//! One plan: the next changes for a cluster.

use crate::change::{BalancerRequest, Change};
use crate::kafka::KafkaStatus;
use crate::mutant::mutated;
use crate::observed::{BalancerPod, BalancerState, Observed, Pod, Response, TaskStatus};
use crate::queue::{Phase, Queue, QueuedRebalance, VERSION};
use crate::reason::Reason;
use crate::shape::Volume;
use crate::{
    adoption, auto_drain, auto_fill, kafka, limits, named_brokers, pools, rebalances, recovery,
    removal, restarts, settings, shape, status, turns, versions, volumes, voters,
};
use quorate_base::{NodeId, Now};

/// The next changes. An empty plan means that the operator waits for a user or another component.
pub fn plan(seen: &Observed, now: Now) -> Vec<Change> {
    // Another process has taken the lease.
    if seen.queue.epoch > seen.epoch {
        return Vec::new();
    }
    if seen.spec.is_deleted {
        return pools::finalizers(seen).collect();
    }
    if let Some(changes) = adoption::plan(seen) {
        return changes;
    }
    let is_confused = seen.unreadable_queue.is_some()
        || limits::moved_pool(seen).is_some()
        || !seen.leftovers.is_empty();
    if is_confused || seen.spec.is_paused {
        let mut changes = rebalance_statuses(seen);
        changes.extend(kafka_status(seen, seen.pools.values().map(|it| &it.status)));
        return changes;
    }
    // All other decisions rely on the nodes of the pools.
    let found = recovery::lost_nodes(seen);
    if !found.is_empty() {
        return found;
    }
    // Kubernetes stores whole seconds.
    let queue = next_queue(seen, now.wall_ms - now.wall_ms.rem_euclid(1000));
    if queue == seen.queue {
        return changes(seen);
    }
    if mutated!(seen, StoresLast) {
        let mut changes = changes(&Observed { queue: queue.clone(), ..seen.clone() });
        changes.push(Change::StoreQueue(queue));
        return changes;
    }
    vec![Change::StoreQueue(queue)]
}

/// The status for a plan that has long failed before its end, for the reason in [`Observed::failure`]. Such a plan may never get to
/// its own status. `None`: the stored status tells that reason.
pub fn stalled(seen: &Observed) -> Option<Change> {
    let mut status = kafka::status(seen, seen.pools.values().map(|it| &it.status));
    let failure = status.warnings.iter().find(|it| it.reason == Reason::ChangeFailed)?;
    if !seen.is_in_charge() || seen.kafka.as_ref().is_some_and(|it| it.warnings.contains(failure)) {
        return None;
    }
    status.message =
        format!("{} Until then it may replace no pod, and change nothing else.", failure.message);
    (status.is_ready, status.reason) = (false, Reason::ChangeFailed);
    Some(Change::WriteKafka(status))
}

/// The status while the operator has long been unable to read the cluster, for this reason. `None`: the stored one says so, or the
/// operator does not run the cluster now.
pub fn unobserved(stored: &KafkaStatus, why: &str) -> Option<KafkaStatus> {
    use Reason::{Adopting, AdoptionBlocked, HandedBack, Other, PausedByUser};
    let is_idle =
        matches!(stored.reason, Adopting | AdoptionBlocked | HandedBack | Other | PausedByUser);
    let message = format!(
        "The operator cannot read the objects of the cluster: {why}. It keeps trying. Until then it replaces no pod, and changes nothing."
    );
    (!is_idle && stored.message != message).then(|| KafkaStatus {
        is_ready: false,
        reason: Reason::ChangeFailed,
        message,
        ..stored.clone()
    })
}

/// The next queue. Stops at the first part that changes it. Each part relies on what the earlier ones have stored.
fn next_queue(seen: &Observed, now_ms: i64) -> Queue {
    let mut queue = seen.queue.clone();
    queue.version = VERSION;
    // From now on, the writes of earlier operators to the queue fail.
    queue.epoch = seen.epoch;
    adoption::accept(seen, &mut queue);
    shape::accept(seen, &mut queue);
    // A spec with a misplaced line has a default in its place. That must not become the last valid value.
    if seen.unsupported.required.is_empty() {
        versions::accept(seen, &mut queue);
        settings::accept(seen, &mut queue);
    }
    if queue == seen.queue {
        voters::found(seen, &mut queue);
    }
    if queue == seen.queue {
        rebalances::update(seen, &mut queue, now_ms);
        removal::update(seen, &mut queue, now_ms);
        auto_drain::cancel(seen, &mut queue, now_ms);
        volumes::update(seen, &mut queue, now_ms);
        auto_fill::update(seen, &mut queue, now_ms);
        turns::give_way(seen, &mut queue, now_ms);
        turns::start_next(seen, &mut queue, now_ms);
        limits::shrink(&seen.queue, &mut queue, now_ms);
    }
    if queue == seen.queue && may_change_nodes(seen) {
        restarts::update(seen, &mut queue);
    }
    queue
}

fn may_change_nodes(seen: &Observed) -> bool {
    seen.unsupported.required.is_empty()
        && pools::can_create_pods(seen)
        && (voters::listed(seen).is_none() || voters::without_address(seen).is_empty())
}

fn rebalance_statuses(seen: &Observed) -> Vec<Change> {
    let write = |entry: &QueuedRebalance| {
        let resource = seen.rebalances.get(&entry.uid)?;
        let status = status::of_rebalance(seen, entry, resource);
        (resource.status.as_ref() != Some(&status))
            .then(|| Change::WriteRebalance(entry.uid.clone(), status))
    };
    seen.queue.rebalances.iter().filter_map(write).collect()
}

fn kafka_status<'a>(
    seen: &Observed,
    pools: impl Iterator<Item = &'a status::PoolStatus>,
) -> Option<Change> {
    let status = kafka::status(seen, pools);
    (seen.kafka.as_ref() != Some(&status) || seen.has_old_details)
        .then_some(Change::WriteKafka(status))
}

/// The changes that follow from the stored queue.
fn changes(seen: &Observed) -> Vec<Change> {
    let mut changes = rebalance_statuses(seen);
    // Before the statuses: a pool has no node without its finalizer.
    changes.extend(pools::finalizers(seen));
    let pools = pools::statuses(seen);
    for (name, status) in &pools {
        let is_kept = |it: &crate::NodePool| !it.is_deleted || !it.status.node_ids.is_empty();
        if seen.pools.get(*name).is_some_and(|it| it.status != *status && is_kept(it)) {
            changes.push(Change::WritePool((*name).to_owned(), status.clone()));
        }
    }
    for entry in &seen.queue.rebalances {
        let resource = seen.rebalances.get(&entry.uid);
        match resource.and_then(|it| it.command.as_ref()) {
            Some(command) if status::is_handled(entry, command) => {
                changes.push(Change::RemoveCommand(entry.uid.clone(), command.clone()));
            }
            _ => changes.extend(request(seen, entry).map(Change::Request)),
        }
    }
    // After the statuses: if the status of a rebalance cannot be written, no broker is deleted.
    removal::changes(seen, &mut changes);
    changes.extend(auto_drain::change(seen));
    changes.extend(auto_fill::change(seen));
    volumes::changes(seen, &mut changes);
    changes.extend(kafka_status(seen, pools.values()));
    if may_change_nodes(seen) {
        changes.extend(seen.lacks_services.then_some(Change::CreateServices));
        changes.extend(seen.listeners.needs_update.then_some(Change::UpdateListeners));
        changes.extend(must_restart_balancer(seen).then_some(Change::RestartBalancer));
        changes.extend(
            pools::missing_pods(seen)
                .filter(|id| pools::may_start(seen, *id))
                .map(Change::CreatePod),
        );
        changes.extend(restarts::changes(seen).into_iter().flat_map(|it| claims_first(seen, it)));
        let is_due = |id: &NodeId| {
            !seen.is_leaving(*id)
                && pools::may_get_claims(seen, *id)
                && !mutated!(seen, ProvidesOnce)
        };
        changes.extend(seen.unprovided.iter().copied().filter(is_due).map(Change::ProvidePod));
    }
    // Also in a cluster that is stuck. A user may protect its claims, and then delete it.
    changes.extend(seen.small_claims.iter().copied().map(Change::GrowClaims));
    if may_change_nodes(seen) {
        // These may wait for Kafka, so every decision that needs a fresh observation comes before them.
        changes.extend(voters::change(seen));
        changes.extend(settings::changes(seen));
        changes.extend(versions::change(seen));
    }
    if mutated!(seen, DeletesBeforeStatus) {
        changes.reverse();
    }
    changes
}

/// A pod that has to lose its claims is deleted only after them, because the command is gone with the pod.
fn claims_first(seen: &Observed, restart: Change) -> Vec<Change> {
    let is_doomed = |(id, volume): &&(NodeId, String)| {
        // The claim of a detached volume may have been kept for its replicas.
        let is_mounted = |pod: &Pod| {
            pod.log_volume.as_ref() == Some(volume)
                || Volume::id_in(volume).is_some_and(|it| pod.volumes.contains(&it))
                || mutated!(seen, ErasesAllClaims)
        };
        restart == Change::RestartPod(*id)
            && seen.pods.get(id).is_some_and(|it| it.loses_claims && is_mounted(it))
    };
    let claims = seen.volume_claims.iter().filter(is_doomed);
    let deletions: Vec<Change> =
        claims.map(|(id, volume)| Change::DeleteClaim(*id, volume.clone())).collect();
    if deletions.is_empty() { vec![restart] } else { deletions }
}

/// The balancer stores its executions, so the next pod continues them. Without a next pod, nothing would end one.
fn must_restart_balancer(seen: &Observed) -> bool {
    match seen.balancer_pod {
        BalancerPod::Current => false,
        BalancerPod::Outdated => true,
        BalancerPod::Unwanted => seen.queue.running().is_none(),
    }
}

/// What the balancer has to do for a rebalance.
fn request(seen: &Observed, entry: &QueuedRebalance) -> Option<BalancerRequest> {
    let BalancerState::Tasks(tasks) = &seen.balancer else { return None };
    let plan = |executes: bool| {
        let key = entry.key(executes);
        match seen.responses.get(&key) {
            Some(Response::Task(_) | Response::Refused(_)) => None,
            _ => Some(BalancerRequest::Plan(key, entry.request.clone()?)),
        }
    };
    match &entry.phase {
        Phase::Proposing(None) => {
            let is_due = seen.metadata.is_some()
                && seen.rebalances.get(&entry.uid).is_some_and(|it| !it.is_paused)
                && turns::obstacle(seen, &seen.queue, entry).is_none()
                && named_brokers::awaited(seen, entry).is_empty();
            plan(false).filter(|_| is_due)
        }
        // This is also requested before a stop, because a lost request may still arrive, and must not start anything after the
        // stop. The balancer starts a proposal only once.
        Phase::Running(None) | Phase::Stopping(None, _) => plan(true),
        Phase::Stopping(Some(task), _) if tasks.get(task) == Some(&TaskStatus::Active) => {
            Some(BalancerRequest::Stop(task.clone()))
        }
        _ => None,
    }
}

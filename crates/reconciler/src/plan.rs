//! One plan: the next changes for a cluster.

use crate::change::{BalancerRequest, Change};
use crate::mutant::mutated;
use crate::observed::{BalancerState, Observed, Response, TaskStatus};
use crate::queue::{Phase, QueuedRebalance};
use crate::{auto_drain, kafka, pools, rebalances, removal, status};
use quorate_base::Now;

/// The next changes. An empty plan means that the operator waits for a user or another component.
pub fn plan(seen: &Observed, now: Now) -> Vec<Change> {
    if !seen.unsupported.required.is_empty() {
        let status = kafka::status(seen);
        let is_known = seen.kafka.as_ref() == Some(&status);
        return if is_known { Vec::new() } else { vec![Change::WriteKafka(status)] };
    }
    let mut queue = seen.queue.clone();
    // Kubernetes stores whole seconds.
    let now_ms = now.wall_ms - now.wall_ms.rem_euclid(1000);
    rebalances::update(seen, &mut queue, now_ms);
    removal::update(seen, &mut queue, now_ms);
    rebalances::start_next(&mut queue, now_ms);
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

/// The changes that follow from the stored queue.
fn changes(seen: &Observed) -> Vec<Change> {
    let mut changes = Vec::new();
    for entry in &seen.queue.rebalances {
        if let Some(resource) = seen.rebalances.get(&entry.uid) {
            let status = status::of_rebalance(seen, entry, resource);
            if resource.status.as_ref() != Some(&status) {
                changes.push(Change::WriteRebalance(entry.uid.clone(), status));
            }
        }
    }
    for (name, status) in pools::statuses(seen) {
        if seen.pools.get(name).is_some_and(|it| it.status != status) {
            changes.push(Change::WritePool(name.to_owned(), status));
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
    let status = kafka::status(seen);
    if seen.kafka.as_ref() != Some(&status) {
        changes.push(Change::WriteKafka(status));
    }
    if seen.lacks_services && seen.pools.values().any(|it| !it.status.node_ids.is_empty()) {
        changes.push(Change::CreateServices);
    }
    changes.extend(pools::missing_pods(seen).map(Change::CreatePod));
    if mutated!(seen, DeletesBeforeStatus) {
        changes.reverse();
    }
    changes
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
        Phase::Proposing(None) if !seen.queue.is_deleting() => plan(false),
        // This is also requested before a stop, because a lost request may still arrive, and must not start anything after the
        // stop. The balancer starts a proposal only once.
        Phase::Running(None) | Phase::Stopping(None, _) => plan(true),
        Phase::Stopping(Some(task), _) if tasks.get(task) == Some(&TaskStatus::Active) => {
            Some(BalancerRequest::Stop(task.clone()))
        }
        _ => None,
    }
}

//! The `KafkaRebalance` that the operator itself creates to fill new brokers after a scale-up.

use crate::auto_drain::Own;
use crate::change::Change;
use crate::observed::Observed;
use crate::queue::{AfterStop, Founding, Outcome, Phase, Queue};
use crate::reason::{Reason, Warning};
use crate::request::{Mode, join};
use quorate_base::NodeId;
use std::collections::BTreeSet;

/// The new brokers that stay.
pub(crate) fn wanted(queue: &Queue) -> BTreeSet<NodeId> {
    &queue.unfilled - queue.leaving_brokers()
}

/// Remembers a new broker before it gets its pod, and forgets it when it is filled or gone.
pub(crate) fn update(seen: &Observed, queue: &mut Queue, now_ms: i64) {
    for entry in queue.rebalances.iter().filter(|it| matches!(it.phase, Phase::Running(Some(_)))) {
        queue.removed.retain(|id| !entry.filled_brokers().contains(id) || !stays(seen, *id));
    }
    let Some(fill) = &seen.spec.auto_fill else { return queue.unfilled.clear() };
    // The first brokers of a cluster have nothing to take over.
    if seen.metadata.iter().flat_map(|it| it.brokers.values()).any(|it| it.replicas > 0) {
        queue.unfilled.extend(seen.nodes().filter(|id| seen.broker(*id).is_none()));
    }
    queue.unfilled.retain(|id| stays(seen, *id));
    let is_needless = wanted(queue).is_empty();
    for entry in queue.rebalances.iter_mut().filter(|it| it.name == fill.name) {
        if matches!(entry.phase, Phase::Ended(Outcome::Completed | Outcome::Stopped)) {
            queue.unfilled.retain(|id| !entry.filled_brokers().contains(id));
        } else if is_needless {
            entry.interrupt(AfterStop::Cancel, now_ms);
        }
    }
}

/// Whether a node may get a pod. Only the metadata tells whether a broker without a claim is new, and it cannot tell any more
/// when that broker has registered.
pub(crate) fn may_start(seen: &Observed, id: NodeId) -> bool {
    seen.spec.auto_fill.is_none()
        || seen.metadata.is_some()
        || seen.queue.founding != Founding::Done
        || seen.claims.contains(&id)
        || seen.roles(id).is_some_and(|it| it.is_controller)
}

/// Creates, changes or deletes the resource.
pub(crate) fn change(seen: &Observed) -> Option<Change> {
    let fill = seen.spec.auto_fill.as_ref()?;
    let (own, brokers) = (Own::find(seen, &fill.name), wanted(&seen.queue));
    if brokers.is_empty() {
        return own?.delete();
    }
    match own.filter(|it| it.resource.spec.brokers.iter().eq(&brokers)) {
        // The scale-down of its brokers stopped it, and was cancelled. The next plan creates a new resource.
        Some(own) => own.delete().filter(|_| own.outcome == Some(&Outcome::Cancelled)),
        None => {
            let spec = fill.template.as_ref().ok()?.for_brokers(Mode::AddBrokers, &brokers);
            Some(Change::ApplyDrain(fill.name.clone(), spec))
        }
    }
}

/// True for a broker that is not leaving.
fn stays(seen: &Observed, id: NodeId) -> bool {
    seen.roles(id).is_some_and(|it| it.is_broker) && !seen.is_leaving(id)
}

/// Names the brokers with the id of a removed one. The balancer gives them nothing until a rebalance adds them.
pub(crate) fn reused_ids(seen: &Observed) -> Option<Warning> {
    let has_balancer = seen.spec.disk_drain.is_some();
    let returned = join(seen.queue.removed.iter().filter(|id| stays(seen, **id)));
    let message = format!(
        "Brokers [{returned}] have the ids of removed brokers. If the balancer emptied those, no rebalance gives them replicas. Apply a \
         KafkaRebalance with spec: {{mode: add-brokers, brokers: [{returned}]}}."
    );
    (has_balancer && seen.spec.auto_fill.is_none() && !returned.is_empty())
        .then_some(Warning { reason: Reason::BrokersNotAdded, message })
}

/// Why new brokers stay empty.
pub(crate) fn warning(seen: &Observed) -> Option<Warning> {
    let (fill, brokers) = (seen.spec.auto_fill.as_ref()?, join(&wanted(&seen.queue)));
    let (reason, why) = match (Own::find(seen, &fill.name), &fill.template) {
        _ if brokers.is_empty() => return None,
        (Some(Own { outcome: Some(Outcome::Failed(_, why)), .. }), _) => {
            (Reason::RebalanceFailed, format!("the KafkaRebalance {} has failed: {why}", fill.name))
        }
        (None, Err(template)) => {
            (Reason::TemplateNotFound, crate::auto_drain::missing_template(template))
        }
        _ => return None,
    };
    Some(Warning {
        reason,
        message: format!("The new brokers [{brokers}] are not filled, because {why}"),
    })
}

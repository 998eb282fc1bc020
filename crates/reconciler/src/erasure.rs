//! Starts and restarts with empty volumes. They wait while they would erase the last copy of something.

use crate::metadata::Broker;
use crate::mutant::mutated;
use crate::observed::Observed;
use crate::queue::Founding;
use crate::reason::{Reason, Warning};
use crate::request::join;
use quorate_base::NodeId;
use quorate_ops::majority;

pub(crate) fn loses_claims(seen: &Observed, id: NodeId) -> bool {
    // Kubernetes deletes a claim when its pod is gone.
    seen.ending_claims.contains(&id) || seen.pods.get(&id).is_some_and(|it| it.loses_claims)
}

/// Whether a restart takes a node's claims, or the log of a controller. The records of an ephemeral broker are not protected.
pub(crate) fn erases(seen: &Observed, id: NodeId) -> bool {
    let has_ephemeral_log = seen.roles(id).is_some_and(|it| it.is_controller)
        && seen.volumes(id).first().is_some_and(|it| it.claim.is_none());
    seen.queue.founding == Founding::Done && (loses_claims(seen, id) || has_ephemeral_log)
}

/// Why the restart of a node would lose data for good.
pub(crate) fn obstacle(seen: &Observed, id: NodeId) -> Option<String> {
    if !erases(seen, id) {
        return None;
    }
    let Some(metadata) = &seen.metadata else {
        return Some("no active controller tells who else has its data".to_owned());
    };
    let voters = &metadata.quorum.voters;
    let others = voters.iter().filter(|(other, it)| **other != id && it.is_caught_up).count();
    // Unlike after an ordinary restart, a quorum of one or two would never work again.
    if voters.contains_key(&id) && others < majority(voters.len()) {
        return Some("the quorum cannot work without its log. It needs more controllers".into());
    }
    let broker = seen.broker(id).filter(|_| loses_claims(seen, id))?;
    let partition = broker.only_copy.as_ref().or(broker.offline_partition.as_ref())?;
    Some(format!(
        "partitions such as {partition} have no other replica in sync. Replicas that are behind would be erased too, unless you elect \
         them first: see \"A broker's volume is lost\" in docs/guide/kubernetes.md"
    ))
}

/// A working broker whose certificate is refused and whose claims are being deleted, if it may not restart yet. The other refused
/// brokers wait for it. They could copy no records from it after their restart, so it would be left with the last copy.
pub(crate) fn awaited_broker(seen: &Observed) -> Option<NodeId> {
    let is_unknown = seen.metadata.is_none() && !mutated!(seen, RestartsRefusedBrokersBlindly);
    // If it has a last copy already, only the user can decide anyway.
    let shares_replicas = |it: &Broker| !it.is_fenced && it.replicas > 0 && it.only_copy.is_none();
    seen.nodes().find(|id| {
        seen.pods.get(id).is_some_and(|it| it.is_refused && !it.is_current)
            && seen.has_ready_pod(*id)
            && loses_claims(seen, *id)
            && (is_unknown || seen.broker(*id).is_some_and(shares_replicas))
            && obstacle(seen, *id).is_some()
            && !mutated!(seen, PassesBlockedBrokers)
    })
}

impl Observed {
    /// Whether a node is a broker with persistent volumes, and has a claim for none of them.
    pub fn is_broker_without_claims(&self, id: NodeId) -> bool {
        let mut claimed = self.volumes(id).into_iter().filter(|it| it.claim.is_some()).peekable();
        self.roles(id).is_some_and(|it| it.is_broker)
            && !self.has_ready_pod(id)
            && self.unlabelled_claims.iter().all(|(it, _)| *it != id)
            && claimed.peek().is_some()
            && claimed.all(|it| !self.volume_claims.contains(&(id, it.name.clone())))
    }
}

/// Whether a broker gets no new claims yet, because Kafka could elect its empty replicas.
pub(crate) fn waits_for_election(seen: &Observed, id: NodeId) -> bool {
    let may_lead = match &seen.metadata {
        Some(_) => seen.broker(id).is_some_and(|it| it.before_empty_start.is_some()),
        None => seen.queue.founding == Founding::Done,
    };
    // This rule would hide the mutant for nodes with both roles.
    may_lead && seen.is_broker_without_claims(id) && !mutated!(seen, StartsEmptyVoters)
}

/// Says how a broker that [waits for an election](waits_for_election) gets its claims.
pub(crate) fn held_broker(seen: &Observed) -> Option<(Reason, String)> {
    let mut stopped =
        seen.nodes().filter(|id| !seen.ending_claims.contains(id) && !seen.is_leaving(*id));
    let (id, next) =
        stopped.find_map(|id| Some((id, seen.broker(id)?.before_empty_start.as_ref()?)))?;
    let message = format!(
        "Broker {id} has no volume claim. With an empty volume it could lead, and the other replicas would delete their records. \
         Pause the operator while you restore all its claims. \
         If the volume is lost for good, {next}. See \"A broker's volume is \
         lost\" in docs/guide/kubernetes.md."
    );
    Some((Reason::WaitingForBroker, message))
}

/// Says that running nodes are about to lose their volumes.
pub(crate) fn warning(seen: &Observed) -> Option<Warning> {
    let is_used =
        |id: &&NodeId| seen.pods.get(id).is_some_and(|it| !it.is_ending && !it.loses_claims);
    let nodes = join(seen.ending_claims.iter().filter(is_used));
    let message = format!(
        "Volume claims of nodes [{nodes}] were deleted. Their data is lost when their pods end. To keep it, set \
         persistentVolumeReclaimPolicy: Retain in their PersistentVolumes now."
    );
    (!nodes.is_empty()).then_some(Warning { reason: Reason::ClaimsDeleted, message })
}

/// Says that a broker which has lost its volumes is about to erase those of others.
pub(crate) fn empty_broker(seen: &Observed) -> Option<Warning> {
    let why = seen.metadata.as_ref()?.empty_broker.as_ref()?;
    Some(Warning { reason: Reason::ClaimsDeleted, message: format!("Act now: {why}.") })
}

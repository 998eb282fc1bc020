//! The `KafkaRebalance` that the operator itself creates to empty brokers before a scale-down.

use crate::change::Change;
use crate::observed::{KafkaRebalance, Observed};
use crate::queue::{AfterStop, Outcome, Phase, Queue, QueuedRebalance};
use crate::reason::Reason;
use crate::removal;
use crate::request::Mode;

/// How many rebalances a status names.
const NAMED_MAX: usize = 5;

/// Stops the drain if no broker has to go any more.
pub(crate) fn cancel(seen: &Observed, queue: &mut Queue, now_ms: i64) {
    let Some(drain) = seen.spec.auto_drain.as_ref().filter(|_| queue.leaving_brokers().is_empty())
    else {
        return;
    };
    for entry in queue.rebalances.iter_mut().filter(|it| it.name == drain.name) {
        entry.interrupt(AfterStop::Cancel, now_ms);
    }
}

/// A `KafkaRebalance` that the operator has created. It goes through the queue like all others, so a user can watch and stop it.
pub(crate) struct Own<'a> {
    uid: &'a str,
    pub resource: &'a KafkaRebalance,
    /// `None`: it has not ended.
    pub outcome: Option<&'a Outcome>,
    /// Whether its proposal is ready.
    is_proposed: bool,
}

impl<'a> Own<'a> {
    pub fn find(seen: &'a Observed, name: &str) -> Option<Own<'a>> {
        let (uid, resource) = seen.rebalances.iter().find(|(_, it)| it.name == name)?;
        let entry = seen.queue.rebalances.iter().find(|it| it.uid == *uid);
        let outcome =
            entry.and_then(|it| if let Phase::Ended(it) = &it.phase { Some(it) } else { None });
        let is_proposed = entry.is_some_and(|it| matches!(it.phase, Phase::Proposed(_)));
        Some(Own { uid, resource, outcome, is_proposed })
    }

    /// Deletes it if it has ended.
    pub fn delete(&self) -> Option<Change> {
        self.outcome.map(|_| Change::DeleteRebalance(self.uid.to_owned()))
    }

    /// A user's stop and the reason of a failure stay until a user acts. Replicas that came meanwhile need no user.
    pub fn awaits_user(&self) -> bool {
        match self.outcome {
            Some(Outcome::Failed(reason, _)) => *reason != Reason::BrokersNotEmpty,
            outcome => outcome == Some(&Outcome::Stopped),
        }
    }
}

/// The rest of a sentence about the rebalance with this name, if it moves nothing until a user acts.
pub(crate) fn hindrance(seen: &Observed, name: &str) -> Option<&'static str> {
    let own = Own::find(seen, name)?;
    if own.awaits_user() {
        return Some("has failed or was stopped. Read its status");
    }
    (own.resource.is_paused || (own.is_proposed && !own.resource.approves_itself))
        .then_some("is paused, or waits for an approval. Let it run, or delete it")
}

/// Creates, changes or deletes the resource.
pub(crate) fn change(seen: &Observed) -> Option<Change> {
    let drain = seen.spec.auto_drain.as_ref()?;
    let (own, brokers) = (Own::find(seen, &drain.name), seen.queue.leaving_brokers());
    if brokers.is_empty() {
        return own?.delete();
    }
    let is_needless = seen.metadata.is_none()
        || seen.spec.skips_check
        || brokers.iter().all(|it| removal::is_empty(seen, *it))
        || !replacement(seen).is_empty();
    if is_needless {
        return None;
    }
    match own.filter(|it| it.resource.spec.brokers.iter().eq(brokers)) {
        // If it has ended, the brokers have replicas again. The next plan creates a new resource.
        Some(own) => own.delete().filter(|_| !own.awaits_user()),
        None => {
            let spec = drain.template.as_ref().ok()?.for_brokers(Mode::RemoveBrokers, brokers);
            Some(Change::ApplyDrain(drain.name.clone(), spec))
        }
    }
}

/// The end of a message about a template that does not exist.
pub(crate) fn missing_template(name: &str) -> String {
    format!(
        "there is no valid KafkaRebalance {name} with the annotation strimzi.io/rebalance-template. Create it, or remove the template \
         from spec.cruiseControl.autoRebalance."
    )
}

/// The names of the users' own rebalances that make the operator's needless. Empty if they leave out a broker that has to go.
pub(crate) fn replacement(seen: &Observed) -> Vec<&str> {
    let (own, brokers) = (seen.spec.auto_drain.as_ref(), seen.queue.leaving_brokers());
    let is_replacing = |it: &&QueuedRebalance| {
        own.is_some_and(|own| own.name != it.name)
            && !matches!(it.phase, Phase::Ended(_))
            && !it.emptied_brokers().is_disjoint(brokers)
    };
    let entries = || seen.queue.rebalances.iter().filter(is_replacing);
    let has_all = brokers.iter().all(|id| entries().any(|it| it.emptied_brokers().contains(id)));
    entries().filter(|_| has_all).map(|it| it.name.as_str()).take(NAMED_MAX).collect()
}

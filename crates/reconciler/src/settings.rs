//! Settings that Kafka changes without a restart. The operator deletes only those that it has set.

use crate::change::Change;
use crate::observed::Observed;
use crate::queue::Queue;

/// Stores the names of the settings before they are set, and forgets them after they are deleted.
pub(crate) fn accept(seen: &Observed, queue: &mut Queue) {
    queue
        .settings
        .retain(|name| seen.metadata.as_ref().is_none_or(|it| it.settings.contains_key(name)));
    queue.settings.extend(seen.spec.dynamic_settings.keys().cloned());
}

/// One change for each setting, so that Kafka's refusal of one does not block the others.
pub(crate) fn changes(seen: &Observed) -> impl Iterator<Item = Change> + '_ {
    let metadata = seen.metadata.as_ref();
    let has_broker = metadata.is_some_and(|it| it.brokers.values().any(|it| !it.is_fenced));
    seen.queue.settings.iter().filter_map(move |name| {
        let wanted = seen.spec.dynamic_settings.get(name);
        let stored = metadata?.settings.get(name);
        // A new setting waits for a broker that checks it. A stored value may be the reason why no broker starts.
        (stored != wanted && (has_broker || stored.is_some()))
            .then(|| Change::Configure(name.clone(), wanted.cloned()))
    })
}

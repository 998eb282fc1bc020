//! Settings that Kafka changes without a restart. The operator deletes only those that it has set.

use crate::change::Change;
use crate::mutant::mutated;
use crate::observed::Observed;
use crate::queue::Queue;
use crate::reason::{Reason, Warning};
use std::collections::BTreeMap;

/// How many settings a status names.
const NAMED_MAX: usize = 20;

const RETENTION: &str = "log.retention.";
const POLICY: &str = "log.cleanup.policy";

/// How the names of the settings begin that decide whether records are deleted. None of them can block a restart.
const KEEP_RECORDS: [&str; 6] = [
    RETENTION,
    "log.local.retention.",
    POLICY,
    "log.cleaner.delete.retention.ms",
    "log.cleaner.min.compaction.lag.ms",
    "unclean.leader.election.enable",
];

/// Whether the brokers' setting with this name decides which records are deleted.
pub fn keeps_records(name: &str) -> bool {
    KEEP_RECORDS.iter().any(|it| name.starts_with(it))
}

type Values = BTreeMap<String, String>;

fn has_old_files(seen: &Observed) -> bool {
    seen.pods.values().any(|it| !it.is_current)
}

/// The dynamic value that a setting should have now. Without one, a node uses its file. An old file may have an earlier value, or
/// lack the replacement. So a removed setting that keeps records has the value of the new files until all nodes have them.
fn wanted<'a>(seen: &'a Observed, stored: &'a Values, name: &str) -> Option<&'a String> {
    seen.spec.dynamic_settings.get(name).or_else(|| {
        let old = stored.get(name).filter(|_| keeps_records(name) && has_old_files(seen))?;
        Some(seen.spec.file_values.get(name).unwrap_or(old))
    })
}

/// Whether the change of a setting must wait, because a mix of the old and the new spec could delete records that both keep.
fn must_wait(seen: &Observed, stored: &Values, name: &str) -> bool {
    let is_pending = |prefix: &str| {
        let mut own = seen.queue.settings.iter();
        own.any(|it| it.starts_with(prefix) && stored.get(it) != wanted(seen, stored, it))
    };
    let deletes = |all: &Values| all.get(POLICY).is_none_or(|it| it.contains("delete"));
    match (deletes(stored), deletes(&seen.spec.dynamic_settings)) {
        // Its retention may be only in the new files, or Kafka may refuse it.
        (false, true) => name == POLICY && (has_old_files(seen) || is_pending(RETENTION)),
        (true, false) => name.starts_with(RETENTION),
        _ => false,
    }
}

/// Stores the names of the settings before they are set, and forgets them after they are deleted.
pub(crate) fn accept(seen: &Observed, queue: &mut Queue) {
    queue
        .settings
        .retain(|name| seen.metadata.as_ref().is_none_or(|it| it.settings.contains_key(name)));
    queue.settings.extend(seen.spec.dynamic_settings.keys().cloned());
    queue.valid_config.clone_from(&seen.spec.valid_config);
}

/// Why `spec.kafka.config` is not used.
pub(crate) fn invalid(seen: &Observed) -> Option<Warning> {
    let why = seen.spec.invalid_config.as_ref()?;
    let effect = match seen.spec.valid_config {
        Some(_) => "Until then, all settings stay as they were",
        None => "A node does not start with it",
    };
    let message = format!("Correct spec.kafka.config. {effect}. {why}.");
    Some(Warning { reason: Reason::InvalidSpec, message })
}

/// Names the settings that the spec lacks, if no broker works. The queue may have been lost before the operator could delete them.
pub(crate) fn warning(seen: &Observed) -> Option<Warning> {
    let metadata = seen.metadata.as_ref().filter(|it| !it.brokers.is_empty())?;
    let foreign = metadata.settings.keys().filter(|it| !seen.queue.settings.contains(*it));
    // The controller stores this one itself, and it keeps no broker from starting.
    let foreign = foreign.filter(|it| *it != "min.insync.replicas");
    let names = Vec::from_iter(foreign.map(String::as_str).take(NAMED_MAX)).join(", ");
    let message = format!(
        "No broker works, and Kafka has dynamic settings that the spec lacks: {names}. If one of them is the cause, give it a good \
         value in spec.kafka.config."
    );
    let is_suspect = !names.is_empty() && metadata.brokers.values().all(|it| it.is_fenced);
    (is_suspect && !mutated!(seen, HidesForeignSettings))
        .then_some(Warning { reason: Reason::WaitingForBroker, message })
}

/// Says that brokers do not delete old records yet, although the spec wants that.
pub(crate) fn waiting_policy(seen: &Observed) -> Option<Warning> {
    let message = format!(
        "The new {POLICY} applies when all nodes are restarted, and Kafka has accepted the retention."
    );
    (seen.queue.settings.contains(POLICY)
        && must_wait(seen, &seen.metadata.as_ref()?.settings, POLICY))
    .then_some(Warning { reason: Reason::Reconfiguring, message })
}

/// One change for each setting, so that Kafka's refusal of one does not block the others.
pub(crate) fn changes(seen: &Observed) -> impl Iterator<Item = Change> + '_ {
    let metadata = seen.metadata.as_ref();
    let has_broker = metadata.is_some_and(|it| it.brokers.values().any(|it| !it.is_fenced));
    seen.queue.settings.iter().filter_map(move |name| {
        let all = &metadata?.settings;
        let (stored, wanted) = (all.get(name), wanted(seen, all, name));
        // A new setting waits for a broker that checks it. A stored value may be the reason why no broker starts.
        let is_correction = stored.is_some() && !mutated!(seen, CorrectsThroughBroker);
        (stored != wanted && (has_broker || is_correction) && !must_wait(seen, all, name))
            .then(|| Change::Configure(name.clone(), wanted.cloned()))
    })
}

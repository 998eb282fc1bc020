//! Upgrades and downgrades. The metadata version rises after all nodes run the new release, and falls before any runs the old one.

use crate::change::Change;
use crate::observed::Observed;
use crate::queue::Queue;
use crate::reason::{Reason, Warning};
use crate::restarts;
use quorate_protocol::features::MetadataVersion;

/// The newest metadata version of a release. `None`: the operator does not know the release.
fn newest(release: &str) -> Option<MetadataVersion> {
    MetadataVersion::from_name(release).ok()
}

/// The cluster's metadata version. `None`: Kafka does not respond.
pub(crate) fn current(seen: &Observed) -> Option<MetadataVersion> {
    MetadataVersion::from_level(seen.metadata.as_ref()?.level)
}

/// Stores the release of the spec, if it can read the cluster's metadata.
pub(crate) fn accept(seen: &Observed, queue: &mut Queue) {
    // If the queue was lost, the status has the release that the nodes ran last.
    if queue.kafka_version.is_none() {
        let last = seen.kafka.as_ref().and_then(|it| it.kafka_version.clone());
        queue.kafka_version = last.filter(|it| newest(it).is_some());
    }
    let Some(readable) = newest(&seen.spec.version) else { return };
    // Without a look at the cluster, only an upgrade is safe.
    let needed = current(seen).or_else(|| newest(queue.kafka_version.as_ref()?));
    if needed.is_none_or(|it| it <= readable) {
        queue.kafka_version = Some(seen.spec.version.clone());
    }
}

/// The metadata version that the cluster should get, or why the spec is impossible.
pub(crate) fn wanted(seen: &Observed) -> Result<MetadataVersion, Warning> {
    let invalid = |message| Warning { reason: Reason::InvalidSpec, message };
    let release = &seen.spec.version;
    let readable = newest(release).ok_or_else(|| {
        invalid(format!("This operator does not know Kafka {release}. No node gets it. Correct spec.kafka.version."))
    })?;
    let wanted = match &seen.spec.metadata_version {
        None => readable,
        Some(name) => MetadataVersion::from_name(name).ok().filter(|it| *it <= readable).ok_or_else(|| {
            invalid(format!(
                "Kafka {release} has no metadata version {name}. Set spec.kafka.metadataVersion to {} or lower.",
                readable.name()
            ))
        })?,
    };
    match current(seen) {
        Some(current) if wanted < current && current.metadata_changes_between(wanted) => {
            let message = format!(
                "The metadata version stays {}, because {} would lose metadata. No node gets a release of Kafka before {}. Set \
                 spec.kafka.version and spec.kafka.metadataVersion back.",
                current.name(),
                wanted.name(),
                current.release()
            );
            Err(Warning { reason: Reason::DowngradeRefused, message })
        }
        _ => Ok(wanted),
    }
}

/// Why the versions of the spec are impossible.
pub(crate) fn warning(seen: &Observed) -> Option<Warning> {
    wanted(seen).err()
}

/// Changes the metadata version when that is due.
pub(crate) fn change(seen: &Observed) -> Option<Change> {
    let (current, wanted) = (current(seen)?, wanted(seen).ok()?);
    let is_upgraded = || {
        seen.queue.kafka_version.as_ref() == Some(&seen.spec.version) && restarts::is_complete(seen)
    };
    (wanted < current || (wanted > current && is_upgraded()))
        .then(|| Change::SetMetadataVersion(wanted.level()))
}

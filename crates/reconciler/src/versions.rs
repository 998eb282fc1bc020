//! Upgrades and downgrades. The metadata version rises after all nodes run the new release, and falls before any runs the old one.

use crate::change::Change;
use crate::observed::Observed;
use crate::queue::Queue;
use crate::reason::{Reason, Warning};
use crate::restarts;
use quorate_protocol::features::{Feature, MetadataVersion};
use quorate_protocol::releases::oldest_release;

/// The newest metadata version of a release. `None`: the operator does not know the release.
fn newest(release: &str) -> Option<MetadataVersion> {
    MetadataVersion::from_name(release).ok()
}

/// The cluster's metadata version. `None`: Kafka does not respond.
pub(crate) fn current(seen: &Observed) -> Option<MetadataVersion> {
    MetadataVersion::from_level(seen.metadata.as_ref()?.level)
}

/// The features that keep the brokers of a downgrade from registering, as `name=level`. The operator lowers only `metadata.version`.
fn too_new(seen: &Observed, readable: MetadataVersion) -> Vec<String> {
    let running = seen.queue.kafka_version.as_deref().and_then(newest);
    let metadata = seen.metadata.iter().filter(|_| running.is_some_and(|it| it > readable));
    let is_too_new = |(name, level): &(&String, &i16)| {
        let feature = Feature::from_name(name).filter(|it| *it != Feature::MetadataVersion);
        feature
            .and_then(|it| newest(oldest_release([(it, **level)])))
            .is_some_and(|it| it > readable)
    };
    let all = metadata.flat_map(|it| &it.features);
    all.filter(is_too_new).map(|(name, level)| format!("{name}={level}")).collect()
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
    if needed.is_none_or(|it| it <= readable) && too_new(seen, readable).is_empty() {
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
        _ if let features @ [_, ..] = too_new(seen, readable).as_slice() => {
            let message = format!(
                "No node gets Kafka {release}, because its brokers do not support {}. Lower that with kafka-features.sh, or set \
                 spec.kafka.version back.",
                features.join(" and ")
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

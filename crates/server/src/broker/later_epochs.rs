//! Finds partitions that the broker has led under a restored or recovered quorum which was given up since. Kafka's followers copy no
//! batch with a later epoch than their leader's, and log nothing.

use quorate_base::{RECOVERY_EPOCH_GAP, Uuid};
use quorate_metadata::Image;
use quorate_storage::{EPOCH_CHECKPOINT, parse_epochs};
use std::fs;
use std::path::Path;

/// The broker must wait if this folder of a partition has a far later leader epoch than the quorum. Kafka forgets that epoch when
/// it leads, and after that no recovery helps.
pub(super) fn why_to_wait(image: &Image, dir: &Path, folder: &str, topic: Uuid) -> Option<String> {
    let current =
        image.topics.partition(topic, folder.rsplit_once('-')?.1.parse().ok()?)?.leader_epoch();
    let text = fs::read_to_string(dir.join(folder).join(EPOCH_CHECKPOINT)).ok()?;
    let (last, _) = parse_epochs(&text).ok()?.pop()?;
    (last.saturating_sub(current) >= RECOVERY_EPOCH_GAP).then(|| {
        format!(
            "partition {folder} has leader epoch {last} on this broker, but {current} in the quorum. The broker has run with a restored or \
             recovered quorum. If it started now, partitions that got records there could never be replicated again. Raise the epochs first: see \
             \"Brokers have run with the wrong quorum\" in docs/guide/recover.md"
        )
    })
}

//! Notices that Kafka has run on a directory since Quorate did. Kafka does not update the `quorate.*` files, so they may be months old.
//!
//! At each start, Kafka creates a time index for the last segment. Quorate deletes those indexes once it has updated its own files.
//! `quorum-state` cannot show who ran last, because some start scripts delete it.

use crate::disk::{Disk, read_text, remove_if_there};
use crate::error::{At, StorageError};
use crate::recovery::segments_in;
use crate::segment::file_name;
use crate::vote::{ElectionState, parse_vote};
use crate::{COMMITTED, METADATA_DIR, VOTE};
use quorate_base::{CommittedMark, NodeId};
use std::path::Path;

const TIME_INDEX: &str = "timeindex";

/// Whether Kafka was the last to open the log in `dir`, a `__cluster_metadata-0`. Fails if that directory cannot be read.
pub fn has_kafka_run(disk: &dyn Disk, dir: &Path) -> Result<bool, StorageError> {
    let Some(last) = segments_in(disk, dir)?.pop() else { return Ok(false) };
    let index = dir.join(file_name(last)).with_extension(TIME_INDEX);
    Ok(disk.len(&index).at("look at", &index)?.is_some())
}

/// Whether `quorate.vote` in `root` only marks a new disk, and Kafka has fetched records to it since. Quorate has never run there, so the
/// directory is as good as any of Kafka's, and the file no longer counts. Fails if the directory cannot be read.
pub fn has_kafka_filled_new_disk(disk: &dyn Disk, root: &Path) -> Result<bool, StorageError> {
    let dir = root.join(METADATA_DIR);
    let size = |path: &Path| disk.len(path).at("look at", path);
    if !has_kafka_run(disk, &dir)? || size(&root.join(COMMITTED))?.is_some() {
        return Ok(false);
    }
    let vote = read_text(disk, &root.join(VOTE)).ok().flatten().and_then(|it| parse_vote(&it).ok());
    let has_records = match segments_in(disk, &dir)?.pop() {
        Some(last) => last > 0 || size(&dir.join(file_name(last)))? > Some(0),
        None => false,
    };
    Ok(has_records && vote.is_some_and(|it| it.recovering && it.epoch == 0))
}

/// Makes [`has_kafka_run`] false, durably. After a truncation, any segment may be the last one.
pub(crate) fn remove_time_indexes(disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
    for base_offset in segments_in(disk, dir)? {
        remove_if_there(disk, &dir.join(file_name(base_offset)).with_extension(TIME_INDEX))?;
    }
    disk.sync_dir(dir).at("sync", dir)
}

/// Removes what may no longer be true from the state in Quorate's files.
pub(crate) fn forget_outdated(
    election: &mut ElectionState,
    mark: &mut CommittedMark,
    node_id: NodeId,
    has_quorum_state: bool,
) {
    mark.vote_limits.static_voters.clear();
    election.unused = None;
    election.recovered_in = None;
    if !has_quorum_state {
        // Only that file had Kafka's vote and its list of voters.
        election.votes_lost = true;
        election.voters.clear();
        mark.acknowledged.clear();
    } else if election.epoch > mark.end.epoch
        && (election.leader_id == Some(node_id) || election.voted.is_some())
    {
        // Kafka has taken part in an election by the voters in this log.
        election.voters_outdated = false;
    }
}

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

/// Removes the mark of a new disk from the log directory `root`, if only Kafka has run there. Kafka never does that.
///
/// The caller must have seen that this voter has caught up. The files cannot show it, because they may be copies of another node's.
/// Fails if the directory cannot be read or changed.
pub fn end_new_disk_for_kafka(disk: &dyn Disk, root: &Path) -> Result<(), StorageError> {
    let (vote, mark) = (root.join(VOTE), root.join(COMMITTED));
    let has_quorate_run = disk.len(&mark).at("look at", &mark)?.is_some();
    let state = read_text(disk, &vote)?.and_then(|it| parse_vote(&it).ok());
    let is_new = state.is_some_and(|it| it.recovering && it.epoch == 0);
    if is_new && !has_quorate_run && has_kafka_run(disk, &root.join(METADATA_DIR))? {
        remove_if_there(disk, &vote)?;
        disk.sync_dir(root).at("sync", root)?;
    }
    Ok(())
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

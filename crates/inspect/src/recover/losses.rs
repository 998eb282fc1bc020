//! Says what a recovery leaves out, and what it may lose.

use super::plan::{Candidate, Plan};
use crate::Inspection;
use quorate_base::{Epoch, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// The parts of the kept directory that are left out.
pub(super) fn skipped_files(kept: &Inspection) -> Vec<String> {
    let mut out = Vec::new();
    let segments = kept.log.segments.iter().filter(|_| !kept.log.is_replaced);
    for segment in segments.filter(|it| it.whole_bytes < it.bytes) {
        out.push(format!(
            "{}: {} of {} bytes, after byte {}",
            segment.path.display(),
            segment.bytes - segment.whole_bytes,
            segment.bytes,
            segment.whole_bytes
        ));
    }
    for snapshot in kept.log.snapshots.iter().filter(|it| !it.is_whole) {
        out.push(format!("{}: it is not whole", snapshot.path.display()));
    }
    out
}

/// What may be lost if only the voters `here` have all their records, and are no majority.
pub(super) fn losses(plan: &Plan, here: &BTreeSet<NodeId>) -> Vec<String> {
    let mut out = Vec::new();
    let gone: Vec<String> = plan
        .old_voters
        .iter()
        .filter(|key| !here.contains(&key.id))
        .map(ToString::to_string)
        .collect();
    out.push(format!(
        "every change of metadata after offset {} that only the missing voters have ({}): topics, \
         partitions, leaders and in-sync replicas, configurations, ACLs, credentials",
        plan.end.offset - 1,
        gone.join(", ")
    ));
    for it in plan.candidates.iter().filter(|it| it.is_voter && !here.contains(&it.key.id)) {
        out.extend(it.had.map(|had| {
            format!(
                "{} counts as missing: node {} acknowledged records up to offset {had}, and this directory lacks some of them. If \
                 the node has a newer disk, give that one",
                it.directory.display(),
                it.key.id
            )
        }));
    }
    let by_end: BTreeMap<Epoch, &Candidate> =
        plan.candidates.iter().map(|it| (it.inspection.epoch(), it)).collect();
    if let Some((epoch, it)) = by_end.last_key_value()
        && *epoch > plan.end.epoch
    {
        out.push(format!(
            "there were elections up to epoch {epoch} (seen by node {}), the kept log ends in \
             epoch {}: a leader of these epochs may have committed records that are not here",
            it.key.id, plan.end.epoch
        ));
    }
    if !plan.skipped_files.is_empty() {
        out.push("the damaged part of the kept log, see above".to_owned());
    }
    out.push(
        "records at the end of the kept log may never have been committed: they count from now on"
            .to_owned(),
    );
    out
}

//! Whether the directories of a majority of the voters are old copies. Started as they are, they would elect a leader that lacks
//! committed records.
//!
//! Any majority has a voter with each committed record, and one that has voted in each epoch that had a leader. So any other directory
//! can be a witness against it.

use super::other_logs::was_recovered_since;
use super::plan::{Candidate, Plan, is_whole};
use crate::brokers_copy::{Changes, judge_changes};
use quorate_base::{Epoch, NodeId, OffsetAndEpoch, RECOVERY_EPOCH_GAP};
use std::collections::BTreeMap;
use std::slice::from_ref;

/// The loss, if a directory shows that the voters' disks are old copies.
pub(super) fn why_outdated(plan: &Plan) -> Option<String> {
    let end = reached_by_a_majority(plan, |it| Some(it.inspection.log_end()))?;
    // Without its vote, a directory does not show which epochs its node has seen.
    let voted = |it: &Candidate| (it.inspection.vote.epoch() > 0).then(|| it.inspection.epoch());
    let epoch = reached_by_a_majority(plan, voted);
    let (witness, proof) = plan.candidates.iter().find_map(|it| {
        let proof = later_commit(it, end).or_else(|| later_leader(it, epoch?))?;
        Some((it.directory.display(), proof))
    })?;
    Some(format!(
        "every change after the kept log: the directories of most voters are old copies. Their best log ends with {end}, but {witness} \
         {proof}. If the voters have newer disks, give those"
    ))
}

/// The best value in the majority of the voters that has the lowest values. Of two directories of one voter, the better one counts.
/// A directory that is known to have lost records does not count: it is no old copy, and its node elects no such log.
fn reached_by_a_majority<T: Ord + Copy>(
    plan: &Plan,
    value: impl Fn(&Candidate) -> Option<T>,
) -> Option<T> {
    let mut by_voter = BTreeMap::<NodeId, Option<T>>::new();
    for it in plan.candidates.iter().filter(|it| it.is_voter && is_whole(it)) {
        let best = by_voter.entry(it.key.id).or_default();
        *best = value(it).max(*best);
    }
    let mut values: Vec<T> = by_voter.into_values().flatten().collect();
    values.sort_unstable();
    values.get(plan.old_voters.len() / 2).copied()
}

/// What shows that a record after `end` was committed.
fn later_commit(it: &Candidate, end: OffsetAndEpoch) -> Option<String> {
    let log = &it.inspection.log;
    if it.is_voter && was_recovered_since(log.end, end) {
        // A recovery or a restore writes its records without a majority.
        return None;
    }
    let snapshots = log.snapshots.iter().filter(|it| it.is_whole).map(|it| it.id);
    if snapshots.chain(it.inspection.committed).any(|committed| committed > end) {
        return Some("knows later records that were committed".to_owned());
    }
    let judge = || judge_changes(it.key.id, from_ref(&it.directory), log, &[], end.offset);
    match (log.end > end).then(judge)? {
        Changes::Committed(proof) => Some(proof),
        Changes::Lasting { .. } => Some("has later records of more than a minute".to_owned()),
        Changes::None | Changes::Unproven => None,
    }
}

/// What shows that a leader was elected after `epoch`.
fn later_leader(it: &Candidate, epoch: Epoch) -> Option<String> {
    let last = it.inspection.log_end().epoch;
    (1..RECOVERY_EPOCH_GAP)
        .contains(&last.saturating_sub(epoch))
        .then(|| format!("has records of epoch {last}, whose leader none of them has voted for"))
}

//! Compares the logs that a recovery discards with the log that it keeps.

use super::plan::{Candidate, Plan, Refusal, old_voters};
use crate::Inspection;
use crate::copies::{Relation, compare_logs};
use crate::log_state::LogState;
use crate::vote::same_replica;
use quorate_base::{Epoch, OffsetAndEpoch, RECOVERY_EPOCH_GAP, RESTORE_OFFSET_MARGIN, Uuid};
use std::collections::BTreeSet;

/// Adds the losses, refusals and former voters that the other logs show.
pub(super) fn compare(plan: &mut Plan) {
    let source = plan.source();
    let (kept, kept_directory) = (&source.inspection.log, source.directory.clone());
    let (mut refusals, mut losses, mut former_voters) = (Vec::new(), Vec::new(), Vec::new());
    for (index, it) in plan.candidates.iter().enumerate().filter(|(i, _)| *i != plan.source) {
        let (end, mark) = (it.inspection.log_end(), it.inspection.committed);
        // A deleted log ended at least where its committed records did.
        let mut reached = mark.map_or(end, |it| it.max(end));
        // This directory may have been part of the recovery, and has not fetched since.
        let is_kept = |epoch: &Epoch| kept.epochs.iter().any(|it| it.epoch == *epoch);
        let shared_recovery = it.inspection.last_recovery.filter(is_kept);
        reached.epoch = reached.epoch.max(shared_recovery.unwrap_or(0));
        let was_recovered = was_recovered_since(plan.end, reached);
        let common = match compare_logs(kept, &it.inspection.log) {
            Relation::Different(at) => {
                let (one, other) = (kept_directory.clone(), it.directory.clone());
                refusals.push(Refusal::NotCopies { one, other, at });
                continue;
            }
            Relation::Diverged(_) | Relation::Incomparable
                if !was_recovered && !may_continue(&source.inspection, &it.inspection) =>
            {
                let (one, other) = (kept_directory.clone(), it.directory.clone());
                refusals.push(Refusal::NotRelated { one, other });
                continue;
            }
            Relation::Diverged(at) => Some(at),
            // A recovered log has higher offsets, but may still lack the earlier records.
            Relation::Incomparable if was_recovered => None,
            // Its controller has found that a leader of this quorum lacks them.
            Relation::Incomparable if it.inspection.refused_epoch.is_some() => Some(0),
            Relation::Copies | Relation::Incomparable => {
                let foreign = crate::copies::foreign_snapshot(&it.inspection.log, kept);
                Some(foreign.map_or(plan.end.offset, |id| id.offset - 1))
            }
        };
        // Nothing shows which records of a Kafka directory are committed, and a recovered quorum was elected without them.
        let committed = match it.inspection.current_mark() {
            None if was_recovered => end.offset.max(mark.map_or(0, |it| it.offset)),
            _ => it.inspection.committed_end(),
        };
        let may_lack = committed > common.unwrap_or(0);
        if !may_lack && !it.is_voter && takes_itself_for_voter(it) {
            former_voters.push(index);
        }
        // Voters that keep such a log could elect each other, and then the result is not the planned one.
        let can_vote = it.is_voter || it.inspection.refused_recovery.is_some();
        if (was_recovered && may_lack && can_vote) || has_refused(it, kept) {
            let (recovered, left_behind) = (kept_directory.clone(), it.directory.clone());
            refusals.push(Refusal::BothSides { recovered, left_behind });
        }
        if may_lack {
            let has = match common {
                Some(0) if it.inspection.refused_epoch.is_some() => {
                    "may lack any of it, because that node has refused a leader for this reason"
                        .to_owned()
                }
                Some(common) => format!("has only what is before offset {common} of it"),
                None => "was restored or recovered since, and may lack any of it".to_owned(),
            };
            let knows = match committed > it.inspection.committed_end() {
                true => format!("has records before offset {committed} that may be committed"),
                false => format!("knows that everything before offset {committed} was committed"),
            };
            let advice = match end.offset > common.unwrap_or(0) {
                true => "To keep the other log, give only its directory and those of its copies",
                false if it.inspection.log.damaged.is_some() => {
                    "Its own log is damaged before them, and no other directory fills the gap. Add the directories of brokers, which may have them"
                }
                false => {
                    "Its own log has lost them too. Add the directories of brokers, which may have them"
                }
            };
            losses.push(format!(
                "committed changes: {} {knows}, and the kept log of {} {has}. {advice}",
                it.directory.display(),
                kept_directory.display()
            ));
        }
    }
    if refusals
        .iter()
        .any(|it| matches!(it, Refusal::BothSides { .. } | Refusal::NotRelated { .. }))
    {
        plan.refusals.retain(|it| !matches!(it, Refusal::MajorityAvailable { .. }));
    }
    plan.refusals.extend(refusals);
    plan.may_lose.extend(losses);
    for index in former_voters {
        plan.candidates[index].is_former_voter = true;
    }
}

fn takes_itself_for_voter(it: &Candidate) -> bool {
    old_voters(&it.inspection).iter().any(|voter| same_replica(*voter, it.key))
}

/// Whether the kept log can be a later state of the other one, although no batch shows that.
fn may_continue(kept: &Inspection, other: &Inspection) -> bool {
    // An empty log has nothing to compare either, and nothing to lose.
    other.log_end().offset == 0
        || !are_strangers(kept, other) && kept.log_end().offset >= other.log.start
}

/// Whether the voters of two logs show that they belong to two quorums. Directory ids are random, so only logs of one quorum know
/// the same one.
pub(super) fn are_strangers(kept: &Inspection, other: &Inspection) -> bool {
    let is_alone = |it: &Inspection| old_voters(it).len() == 1;
    let directories = |it: &Inspection| -> Option<BTreeSet<Uuid>> {
        let keys = old_voters(it).into_iter().chain(it.known_voters.iter().copied());
        let all: BTreeSet<Uuid> = keys.filter_map(|key| key.directory_id).collect();
        // Under a leader of Kafka's, a static voter knows only its own directory.
        (all.len() > 1 || all.len() == 1 && is_alone(it)).then_some(all)
    };
    match (directories(kept), directories(other)) {
        (Some(one), Some(two)) => one.is_disjoint(&two),
        // Only a recovery makes a static quorum of one out of a larger one.
        _ => kept.log.voters.is_none() && is_alone(kept) && old_voters(other).len() > 1,
    }
}

/// Whether a recovery or a restore lies between the end of the other log and that of the kept one.
pub fn was_recovered_since(kept: OffsetAndEpoch, other: OffsetAndEpoch) -> bool {
    kept.epoch.saturating_sub(other.epoch) >= RECOVERY_EPOCH_GAP
        || kept.offset.saturating_sub(other.offset) >= RESTORE_OFFSET_MARGIN / 2
}

/// Whether the kept log belongs to the recovered quorum that this node has refused. A later recovery has higher epochs.
fn has_refused(it: &Candidate, kept: &LogState) -> bool {
    // A voter that the recovery has removed has the same mark, but its log was compared then.
    let refused = it.inspection.refused_recovery;
    let Some(refused) = refused.filter(|_| refused != it.inspection.last_recovery) else {
        return false;
    };
    let first = it.inspection.log_end().epoch.saturating_add(RECOVERY_EPOCH_GAP);
    let epochs = kept.epochs.iter().map(|it| it.epoch);
    epochs.chain([kept.end.epoch]).any(|epoch| (first..=refused).contains(&epoch))
}

#[cfg(test)]
#[test]
fn static_voter_that_knows_only_its_own_directory_is_no_stranger() {
    use quorate_base::{NodeId, ReplicaKey};
    let voter = |own: i32, voters: &[i32]| Inspection {
        known_voters: vec![ReplicaKey {
            id: NodeId(own),
            directory_id: Some(Uuid::from_u128(own as u128)),
        }],
        acknowledged: voters.iter().map(|id| (NodeId(*id), 1)).collect(),
        ..Inspection::default()
    };
    assert!(!are_strangers(&voter(2, &[1, 2, 3]), &voter(3, &[1, 2, 3])));
    assert!(are_strangers(&voter(1, &[1]), &voter(3, &[1, 2, 3])));
}

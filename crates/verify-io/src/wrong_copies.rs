//! Decides which copies of a partition a repair may delete and rebuild.

use crate::report::{brokers, offsets};
use crate::{Checked, Target};
use quorate_base::NodeId;
use quorate_verify::{Cleanup, Difference, Held, Kind};
use std::collections::BTreeSet;

/// The copies to replace. Fails unless another one is known to be good everywhere.
///
/// With `trusts_majority`, a minority that lacks records of a compacted topic has lost them. It may be the only one to have seen their deletion.
pub fn wrong_copies(
    target: &Target,
    checked: &Checked,
    trusts_majority: bool,
) -> Result<BTreeSet<NodeId>, String> {
    if let Some(why) = checked.unfinished.first() {
        return Err(format!(
            "it was not compared to the end, so nobody knows which copies are good. {why}"
        ));
    }
    if let Some(offset) = checked.unexplained {
        return Err(format!(
            "only some replicas have the record at offset {offset}, and it may be the last one of its key. Repeat the command \
             when all replicas begin at the same offset"
        ));
    }
    let stuck = checked.stuck.len();
    if stuck > 1 && stuck + 1 == target.replicas.len() && checked.differences.is_empty() {
        return Err("all its followers get no more records, so the fault is probably at the leader. Their logs say why".to_owned());
    }
    let mut wrong = checked.more_odd.clone();
    wrong.extend(checked.stuck.keys());
    for it in &checked.differences {
        let odd = it.odd();
        if it.kind() == Kind::Undeleted {
            return Err(format!(
                "the records at {} are only on {}. The others have deleted them, or lost them. Write their keys again, \
                 with the right values or as deletions",
                offsets(it),
                brokers(odd)
            ));
        }
        let is_unreadable = it.copies.iter().all(|(_, it)| matches!(it, Held::Damaged(_)));
        if is_unreadable && target.cleanup != Cleanup::Delete {
            return Err(format!(
                "no replica has a readable copy of {}, so the damaged one may be the last. Copy the directory {target} on \
                 {}, then move that replica to another broker",
                offsets(it),
                brokers(odd)
            ));
        }
        if !it.is_decided() {
            return Err(format!(
                "at offset {} no majority tells which copy is right. Keep all of them until you know",
                it.first
            ));
        }
        wrong.extend(odd);
    }
    if target.replicas.iter().all(|it| wrong.contains(it)) {
        return Err(format!(
            "the copies on {} are all wrong somewhere, so each may be the only good one of some records",
            brokers(wrong)
        ));
    }
    check_election(target, checked, &wrong)?;
    if !trusts_majority {
        check_deletions(checked)?;
    }
    Ok(wrong)
}

/// Fails if the minority may be right: it lacks records of a compacted topic, and the others may have missed their deletion.
fn check_deletions(checked: &Checked) -> Result<(), String> {
    let lacking = |it: &Difference| {
        Vec::from_iter(
            it.odd().into_iter().filter(|id| it.copies.get(id) == Some(&Held::Compacted)),
        )
    };
    let Some(it) = checked.differences.iter().find(|it| !lacking(it).is_empty()) else {
        return Ok(());
    };
    Err(format!(
        "{} may have lost the records at {}, or be the only one that has deleted them. If no other replica was ever down or behind for \
         longer than delete.retention.ms, repair it with --trust-majority. Otherwise write those keys again, with the right values or as deletions",
        brokers(lacking(it)),
        offsets(it)
    ))
}

/// If the leader's copy is wrong, any good one may be elected, and all replicas get its first and last offset.
fn check_election(
    target: &Target,
    checked: &Checked,
    wrong: &BTreeSet<NodeId>,
) -> Result<(), String> {
    let Some(leader) = target.leader.filter(|it| wrong.contains(it)) else { return Ok(()) };
    if checked.stuck.contains_key(&leader) {
        return Err(format!(
            "broker {leader} leads and has fewer records than a follower, which may have them from an old leader. Keep all \
             copies until you know"
        ));
    }
    let good = checked.log_starts.iter().filter(|(id, _)| !wrong.contains(id));
    match (good.max_by_key(|(_, start)| **start), checked.log_starts.get(&leader)) {
        (Some((broker, start)), Some(own)) if start > own => Err(format!(
            "broker {broker} lacks the records before offset {start}, so they would be lost if it led instead of broker \
             {leader}. Let a good replica lead that has them, or wait until they have expired"
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::Uuid;

    fn judge(copies: &[&[Held]]) -> Result<Vec<i32>, String> {
        judge_with(copies, &[])
    }

    /// `stuck`: replicas that lack the end of the log.
    fn judge_with(copies: &[&[Held]], stuck: &[i32]) -> Result<Vec<i32>, String> {
        let target = Target {
            topic: "orders".to_owned(),
            topic_id: Uuid::ZERO,
            partition: 0,
            leader: None,
            replicas: (1..=copies[0].len() as i32).map(NodeId).collect(),
            cleanup: Cleanup::Delete,
        };
        let difference = |(at, held): (i64, &&[Held])| {
            let copies = (1..).map(NodeId).zip(held.iter().cloned()).collect();
            Difference { first: at, last: at, copies }
        };
        let differences = (0..).zip(copies).map(difference).collect();
        let stuck = stuck.iter().map(|it| (NodeId(*it), String::new())).collect();
        let checked = Checked { differences, stuck, ..Default::default() };
        wrong_copies(&target, &checked, true).map(|it| it.into_iter().map(|it| it.0).collect())
    }

    #[test]
    fn short_copy_of_a_broker_that_lags_everywhere_is_not_stuck() {
        let stuck = [1, 2].map(|id| (NodeId(id), String::new())).into();
        let mut checked = Checked { stuck, ..Default::default() };
        checked.doubt_stuck(&[NodeId(2)].into());
        assert!(checked.stuck.keys().eq(&[NodeId(1)]) && checked.unfinished.len() == 1);
    }

    #[test]
    fn leader_that_serves_no_follower_costs_them_no_copy() {
        let target = Target {
            topic: "orders".to_owned(),
            topic_id: Uuid::ZERO,
            partition: 0,
            leader: Some(NodeId(1)),
            replicas: NodeId::list(&[1, 2, 3]),
            cleanup: Cleanup::Delete,
        };
        let is_repaired = |ids: &[i32]| {
            let stuck = ids.iter().map(|id| (NodeId(*id), String::new())).collect();
            wrong_copies(&target, &Checked { stuck, ..Default::default() }, false).is_ok()
        };
        assert_eq!([is_repaired(&[2]), is_repaired(&[2, 3])], [true, false]);
    }

    #[test]
    fn majority_may_have_missed_a_deletion() {
        let is_clear = |odd: Held| {
            let good = || Held::Records { version: 0, epoch: 1 };
            let copies = (1..).map(NodeId).zip([odd, good(), good()]).collect();
            let differences = vec![Difference { first: 0, last: 0, copies }];
            check_deletions(&Checked { differences, ..Default::default() }).is_ok()
        };
        assert_eq!([Held::Compacted, Held::Nothing].map(is_clear), [false, true]);
    }

    #[test]
    fn only_good_copy_is_never_touched() {
        let good = || Held::Records { version: 0, epoch: 1 };
        let other = || Held::Records { version: 1, epoch: 1 };
        let damaged = || Held::Damaged("checksum".to_owned());
        assert_eq!(judge(&[&[good(), damaged(), good()]]), Ok(vec![2]));
        assert_eq!(judge(&[&[good(), damaged()], &[good(), Held::Nothing]]), Ok(vec![2]));
        let undecided = judge(&[&[good(), other()]]).unwrap_err();
        assert!(undecided.contains("no majority"), "{undecided}");
        let mixed = judge(&[&[good(), damaged()], &[Held::Nothing, good()]]).unwrap_err();
        assert!(mixed.contains("all wrong somewhere"), "{mixed}");
        assert_eq!(judge_with(&[&[good(), damaged(), good()]], &[3]), Ok(vec![2, 3]));
        // Broker 2 lacks the end, and has the only good copy of an earlier record.
        let split = judge_with(&[&[damaged(), good()]], &[2]).unwrap_err();
        assert!(split.contains("all wrong somewhere"), "{split}");
    }
}

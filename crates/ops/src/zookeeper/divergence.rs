//! Rules for a ZooKeeper that has gone on without the quorum. A broker that restarts in KRaft mode then sets aside the logs of the
//! topics that the quorum lacks, and truncates what it has accepted as a leader.

use super::{Observation, Phase, QUORUM};
use crate::findings::Severity::Refusal;
use crate::findings::{Findings, listed};

/// The topics that ZooKeeper has, and the quorum lacks.
fn topics_only_in_zookeeper<'a>(it: &'a Observation<'_>) -> Vec<&'a String> {
    let Some(image) = it.image() else { return Vec::new() };
    let topics = it.zookeeper.topics.iter();
    let unknown = topics.filter(|(_, it)| it.id.is_none_or(|id| image.topics.by_id(id).is_none()));
    unknown.map(|(name, _)| name).collect()
}

/// A rehearsal's quorum has the cluster id and the topic ids of the original. But only a ZooKeeper that was copied has `/migration`.
pub(super) fn has_migrated_a_copy(it: &Observation<'_>) -> bool {
    let is_in_use = !it.zookeeper.brokers.is_empty() || !it.zookeeper.topics.is_empty();
    it.phase() == Phase::Finished && it.progress().is_none() && is_in_use
}

pub(super) fn quorum_of_a_copy(it: &Observation<'_>, findings: &mut Findings) {
    if !has_migrated_a_copy(it) {
        return;
    }
    let lacks = match &topics_only_in_zookeeper(it)[..] {
        [] => String::new(),
        names => format!(" It lacks the topic(s) {}.", listed(names)),
    };
    let text = format!(
        "it has finished a migration, but /migration shows none in this ZooKeeper. It has probably migrated a copy of this cluster, \
         as in a rehearsal.{lacks} Start no broker in KRaft mode with it, and keep ZooKeeper. Migrate with controllers that have new, \
         empty directories. If you have deleted /migration yourself after the end, ignore this"
    );
    findings.add(Refusal, QUORUM, text);
}

/// The operator wants to end a migration whose quorum has lost control of ZooKeeper.
pub(super) fn topics_left_behind(it: &Observation<'_>, findings: &mut Findings) {
    let names = topics_only_in_zookeeper(it);
    if names.is_empty() {
        return;
    }
    let why = match it.zookeeper.migration {
        None => {
            ", and /migration is gone. So it is probably left from an attempt that was rolled back. Return the brokers to ZooKeeper \
             mode, and rename the folders that they have marked as stray"
        }
        Some(_) => {
            ". A broker may have created them while it had control. Their records are then only in the brokers' folders that end \
             with -stray: save those first, and then delete their znodes"
        }
    };
    let text = format!(
        "it lacks the topic(s) {}, which ZooKeeper has{why}. If these topics were deleted on purpose, delete their znodes",
        listed(&names)
    );
    findings.add(Refusal, QUORUM, text);
}

/// Names what is lost if the broker that has taken control in ZooKeeper, and those that follow it, restart in KRaft mode.
pub(super) fn changes_of_a_broker(it: &Observation<'_>, findings: &mut Findings) {
    let (Some(image), Some(controller)) = (it.image(), it.zookeeper.controller) else { return };
    let diverged = it.zookeeper.partitions().filter_map(|(topic, index, partition)| {
        let state = partition.state.as_ref()?;
        let leader = state.leader.filter(|id| it.zookeeper.brokers.contains_key(id))?;
        // A replica that only the quorum takes for in sync lacks the latest records, and can be elected.
        let agrees =
            image.topics.partition(image.topics.by_name(topic)?.id, index).is_some_and(|it| {
                it.leader() == Some(leader) && it.isr().iter().all(|id| state.isr.contains(id))
            });
        (!agrees).then(|| format!("{topic}-{index}"))
    });
    let topics = topics_only_in_zookeeper(it).into_iter().map(|it| format!("topic {it}"));
    let at_risk = Vec::from_iter(diverged.chain(topics));
    if !at_risk.is_empty() {
        let text = format!(
            "it has taken control in ZooKeeper, so two controllers decide. The quorum has other leaders or replicas in sync for these, or lacks them: {}. \
             A broker that restarts in KRaft mode LOSES the records that it has accepted there, also with acks=all. First stop the \
             producers, and save these records with a consumer that asks a broker in ZooKeeper mode",
            listed(&at_risk)
        );
        findings.add(Refusal, &format!("broker {}", controller.id), text);
    }
}

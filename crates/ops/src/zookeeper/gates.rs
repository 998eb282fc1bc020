//! Rules that say whether the last step of the operator is complete, and whether the irreversible step is safe.

use super::rollback::brokers_in_kraft_mode;
use super::{FLAG, KraftQuorum, Observation, Phase, QUORUM, divergence, value};
use crate::findings::Severity::{Refusal, Wait, Warning};
use crate::findings::{Findings, listed};
use crate::quorum::list;
use quorate_base::NodeId;
use quorate_metadata::ZkMigration;

/// The copy needs all voters, and the operator may restart the next node only when the last one is back.
pub(super) fn voters_that_are_not_back(it: &Observation<'_>, findings: &mut Findings) {
    let KraftQuorum::Running { observed, image, .. } = &it.quorum else { return };
    for (id, replica) in &observed.voters {
        let is_registered = image.cluster.controllers().any(|it| it.id == *id);
        let why = match observed.unreachable_reason(*id) {
            Some((address, why)) => format!("it does not respond at {address} ({why})"),
            None if !observed.is_caught_up(replica) => "it has not caught up".to_owned(),
            None if !is_registered && it.migration() == Some(ZkMigration::BeforeCopy) => {
                "it has not registered".to_owned()
            }
            None => continue,
        };
        let text =
            format!("{why}. Start it if it does not run, and restart no other node meanwhile");
        findings.add(Wait, &format!("controller {id}"), text);
    }
}

/// Without this, a quorum that has no leader yet would look like one that was not started.
pub(super) fn quorum_without_leader(it: &Observation<'_>, findings: &mut Findings) {
    if let KraftQuorum::Unreachable { responding: responding @ [_, ..], .. } = &it.quorum {
        let text = format!(
            "controllers run at {}, but this command finds no leader. If that lasts, start the others, or ask \
             `quorate quorum status` for the reason",
            listed(responding)
        );
        findings.add(Wait, QUORUM, text);
    }
}

/// A quorum that keeps electing leaders would do so during the copy too, while nobody controls the cluster.
pub(super) fn leader_that_is_new(it: &Observation<'_>, findings: &mut Findings) {
    let KraftQuorum::Running { observed, .. } = &it.quorum else { return };
    let has_begun = it.settings().any(|(_, settings)| value(settings, FLAG) == "true");
    if !has_begun && it.leader_age.is_some_and(|age| age < it.leader_age_min) {
        let text = format!(
            "controller {} has led it for less than {} s, in epoch {}. Brokers should join only a stable quorum. If the epoch \
             keeps rising, look into the controllers' logs. --leader-age-ms changes the time",
            observed.leader_id,
            it.leader_age_min.as_secs_f64(),
            observed.leader_epoch
        );
        findings.add(Wait, QUORUM, text);
    }
}

/// Whether the operator may end a migration whose quorum has lost control of ZooKeeper. No broker uses what is there.
pub(super) fn ends_without_zookeeper(it: &Observation<'_>, findings: &mut Findings) -> bool {
    let is_so = it.wants_to_finalize
        && it.migration() == Some(ZkMigration::DualWrite)
        && it.zookeeper.controller.is_none()
        && it.brokers_in_zookeeper_mode().is_empty()
        && !brokers_in_kraft_mode(it).is_empty();
    if is_so {
        let text = "/controller was deleted, so it has missed changes. All brokers run in KRaft mode, and the end of the \
                    migration loses nothing that the quorum has";
        findings.add(Warning, "ZooKeeper", text);
        divergence::topics_left_behind(it, findings);
    }
    is_so
}

/// Such a broker would be rejected if it came back in ZooKeeper mode after the end.
pub(super) fn brokers_that_are_not_back(it: &Observation<'_>, findings: &mut Findings) {
    if it.migration() != Some(ZkMigration::DualWrite) {
        return;
    }
    let registered = it.brokers_in_zookeeper_mode();
    for id in registered.iter().filter(|id| !it.zookeeper.brokers.contains_key(id)) {
        let text = format!(
            "it last ran in ZooKeeper mode, and is not back yet. Start it. If it is gone for good, move its replicas and run \
             `kafka-cluster.sh unregister --id {id}`"
        );
        findings.add(Wait, &format!("broker {id}"), text);
    }
}

/// A broker without updates would not hear that it takes over the partitions of the next one that restarts.
pub(super) fn leader_that_reports_a_problem(it: &Observation<'_>, findings: &mut Findings) {
    let KraftQuorum::Running { observed, .. } = &it.quorum else { return };
    let Some(Ok(leader)) = observed.reports.get(&observed.leader_id) else { return };
    if let Some(why) = &leader.report.migration_problem
        && !it.brokers_in_zookeeper_mode().is_empty()
    {
        let text =
            format!("{why}. Its log says why. Restart no broker meanwhile, except for a repair");
        findings.add(Wait, &format!("controller {}", observed.leader_id), text);
    }
}

/// After the copy, a broker that is only in ZooKeeper hears of no topic.
pub(super) fn brokers_without_controller(it: &Observation<'_>, findings: &mut Findings) {
    let is_copied =
        it.migration() == Some(ZkMigration::DualWrite) && it.kraft_controller().is_some();
    let Some(image) = it.image().filter(|_| is_copied) else { return };
    let has_joined = |id: &&NodeId| image.cluster.broker(**id).is_some_and(|it| !it.fenced);
    for id in it.zookeeper.brokers.keys().filter(|id| !has_joined(id)) {
        let text = "it runs in ZooKeeper mode, but is not active in the quorum, so it gets no metadata. If that lasts, restart it \
                    with the settings of the migration";
        findings.add(Wait, &format!("broker {id}"), text);
    }
}

/// After the copy, the quorum's leader must have control in ZooKeeper, and write to it.
pub(super) fn zookeeper_that_does_not_follow(it: &Observation<'_>, findings: &mut Findings) {
    let KraftQuorum::Running { observed, .. } = &it.quorum else { return };
    if it.migration() != Some(ZkMigration::DualWrite) {
        return;
    }
    let leader = observed.leader_id;
    let Some((_, epoch)) = it.kraft_controller() else {
        // A rollback returns all brokers to ZooKeeper mode first.
        if !brokers_in_kraft_mode(it).is_empty() {
            let text = "/controller was deleted while brokers run in KRaft mode, so ZooKeeper gets no more changes, and a rollback \
                        loses them. Keep the directories of the controllers. If no controller takes control again within \
                        seconds, restart all brokers in KRaft mode, and run this command with --finalize";
            divergence::changes_of_a_broker(it, findings);
            return findings.add(Refusal, "ZooKeeper", text);
        }
        let text = "it has copied the metadata, but ZooKeeper no longer names it as the controller. It is left from an attempt \
                    that was rolled back, and its metadata is old. Stop all controllers, and delete their directories. If you \
                    began no rollback, keep them: they may have changes that ZooKeeper lacks";
        return findings.add(Refusal, QUORUM, text);
    };
    if is_rebuilt_without_control(it) {
        let text = "it was restored or recovered, and has not taken charge in ZooKeeper since. If that lasts for a minute, see the \
                    leader's log. If ZooKeeper has changes that the quorum lacks, no restart helps: run `quorate migrate-zk watch \
                    --rollback --accept-loss`. That keeps what ZooKeeper has, and loses what only the quorum has. If brokers run \
                    in KRaft mode, it is also an outage";
        return findings.add(Wait, QUORUM, text);
    }
    let why = if epoch < observed.leader_epoch {
        format!("controller {leader} leads the quorum, but has not taken charge in ZooKeeper yet")
    } else if it.progress().is_none() {
        format!("controller {leader} has not recorded the end of the copy yet")
    } else if it.comparison.is_behind {
        format!(
            "it is seconds behind the quorum, because controller {leader} writes slowly or not at all"
        )
    } else {
        return;
    };
    let text = format!(
        "{why}. If that lasts, correct the other findings, and look into that controller's log. A restart makes it begin again"
    );
    findings.add(Wait, "ZooKeeper", text);
}

/// Whether ZooKeeper still names a leader from before a `restore` or `recover`.
pub(super) fn is_rebuilt_without_control(it: &Observation<'_>) -> bool {
    let KraftQuorum::Running { observed, .. } = &it.quorum else { return false };
    it.kraft_controller().is_some_and(|(_, epoch)| {
        observed.leader_epoch.saturating_sub(epoch) >= quorate_base::RECOVERY_EPOCH_GAP
    })
}

/// The operator asks whether to end the migration, which cannot be undone.
pub(super) fn end_that_is_too_early(it: &Observation<'_>, findings: &mut Findings) {
    if !it.wants_to_finalize {
        return;
    }
    let in_zookeeper_mode = it.brokers_in_zookeeper_mode();
    let why = match it.phase() {
        Phase::NotStarted | Phase::WaitingForBrokers => {
            "the quorum does not have the metadata yet".to_owned()
        }
        Phase::DualWrite if !in_zookeeper_mode.is_empty() => format!(
            "broker(s) {} have not run in KRaft mode yet, and would serve old metadata",
            list(&in_zookeeper_mode)
        ),
        Phase::DualWrite | Phase::Finished => return,
    };
    let text = format!(
        "it cannot be undone, and {why}. Keep {FLAG}=true on all controllers. Run this command without --finalize for the next \
         step"
    );
    findings.add(Refusal, "the end of the migration", text);
}

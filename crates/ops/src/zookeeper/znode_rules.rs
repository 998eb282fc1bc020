//! Rules about what ZooKeeper contains.

use super::{KraftQuorum, Observation, ROLLBACK, refuse};
use crate::findings::Severity::{Wait, Warning};
use crate::findings::{Findings, listed};
use quorate_base::{METADATA_TOPIC, NodeId};
use quorate_metadata::ZkMigration;
use quorate_zookeeper::{MigrationNode, PartitionNode, path};
use std::collections::{BTreeMap, BTreeSet};

const CLUSTER: &str = "the cluster";
/// ZooKeeper refuses znodes from 1 MiB on (`jute.maxbuffer`). A topic's znode grows while its partitions are reassigned.
const LARGE_ZNODE: usize = 800 << 10;
/// No report of a larger cluster describes a migration without problems.
const MANY_PARTITIONS: usize = 100_000;
/// How long Kafka's controller took to compare one topic with ZooKeeper, on an idle machine.
const COMPARISON_MS_PER_TOPIC: usize = 18;

pub(super) fn unreadable_znodes(it: &Observation<'_>, findings: &mut Findings) {
    for node in &it.zookeeper.unreadable {
        let text = format!(
            "Kafka cannot read its data ({}), and its controller exits during the copy. Correct or delete the znode",
            node.why
        );
        refuse(findings, &node.path, text);
    }
    let denied = &it.zookeeper.denied;
    if !denied.is_empty() {
        let text = format!(
            "this command may not read {}, so passwords, users, quotas and tokens were neither checked nor compared. \
             Name the brokers' login with --zk-jaas-file or --zk-tls-config-file",
            listed(denied)
        );
        findings.add(Warning, "ZooKeeper", text);
    }
}

pub(super) fn no_controller(it: &Observation<'_>, findings: &mut Findings) {
    if it.zookeeper.controller.is_none() {
        let text = "no broker is the controller. The brokers elect one within seconds; if not, look into their logs";
        findings.add(Wait, CLUSTER, text);
    }
}

/// A new quorum assumes that the copy was made. It then writes its own, empty metadata to ZooKeeper.
pub(super) fn leftover_copy(it: &Observation<'_>, findings: &mut Findings) {
    let Some(progress) = it.progress() else { return };
    let left = format!(
        "it is left from the copy by controller {} (offset {}, epoch {})",
        progress.controller, progress.offset, progress.epoch
    );
    let danger = "skips the copy, and then deletes all topics, ACLs and users from ZooKeeper";
    let delete = it.command(&format!("delete {}", path::MIGRATION));
    let text = match &it.quorum {
        KraftQuorum::Running { image, applied, .. } => match image.zk_migration {
            Some(ZkMigration::DualWrite) if applied.offset >= progress.offset => return,
            Some(ZkMigration::DualWrite) => format!(
                "ZooKeeper has the metadata up to offset {}, and the log of the running quorum ends at {}. Its directories are old \
                 copies, or belong to another attempt. Stop its controllers now, and KEEP this znode: without it, the quorum deletes \
                 all later topics. Start the controllers with their current directories. If those are lost, leave them stopped, restart all \
                 brokers in ZooKeeper mode without the settings of the migration, and run `{ROLLBACK} --accept-loss`. That is an \
                 outage, and keeps what ZooKeeper has",
                progress.offset, applied.offset
            ),
            _ => format!(
                "{left}, but the running quorum has not made that copy. This quorum {danger}. Stop its controllers now, run \
                 `{delete}`, and only then start them again"
            ),
        },
        _ if it.kraft_controller().is_some() => format!(
            "{left}, whose quorum this command does not reach. If the quorum exists, start it, and name a controller's file \
             with --controllers. If it is lost, run `{ROLLBACK}` before you start another: a new quorum {danger}"
        ),
        _ => format!(
            "{left} in an earlier attempt. A new quorum {danger}. Delete it first: `{delete}`"
        ),
    };
    refuse(findings, path::MIGRATION, text);
}

/// ZooKeeper's security tool creates the znode without data.
pub(super) fn migration_without_data(it: &Observation<'_>, findings: &mut Findings) {
    if it.zookeeper.migration == Some(MigrationNode::Empty) {
        let text = format!(
            "it has no data. Controllers older than Kafka 3.9.2 fail to read it, again and again. Delete it: `{}`",
            it.command(&format!("delete {}", path::MIGRATION))
        );
        refuse(findings, path::MIGRATION, text);
    }
}

/// Kafka's KRaft controllers write their own epoch into the partitions' states, and a rollback leaves it there.
pub(super) fn controller_epoch_too_low(it: &Observation<'_>, findings: &mut Findings) {
    let Some(epoch) = it.zookeeper.controller_epoch else { return };
    let highest = it.zookeeper.highest_state_epoch();
    let raise = |above: i32| {
        let next = above.saturating_add(1);
        it.command(&format!("set {} {next}", path::CONTROLLER_EPOCH))
    };
    match it.kraft_controller() {
        None if highest > epoch => {
            let affected: Vec<String> = partitions(it, |partition| {
                partition.state.as_ref().is_some_and(|state| state.controller_epoch > epoch)
            });
            let text = format!(
                "it is {epoch}, but {} partition(s) have states of epoch {highest}: {}. The controller elects no leader for \
                 them when a broker stops. Run `{}`, and then `{}`: a broker becomes the controller at once",
                affected.len(),
                listed(&affected),
                raise(highest),
                it.command(&format!("delete {}", path::CONTROLLER))
            );
            refuse(findings, path::CONTROLLER_EPOCH, text);
        }
        Some((_, kraft_epoch)) if highest > epoch || kraft_epoch >= epoch => {
            let text = format!(
                "it is {epoch}, and the quorum writes epochs into the partitions' states that are as high. `{ROLLBACK}` \
                 corrects that. In a rollback by hand, run `{}` when the controllers have stopped, and before you delete {}. Without it, partitions may stay without a leader",
                raise(highest.max(kraft_epoch)),
                path::CONTROLLER
            );
            findings.add(Warning, path::CONTROLLER_EPOCH, text);
        }
        _ => {}
    }
}

/// The quorum waits for every broker that holds a replica.
pub(super) fn missing_brokers(it: &Observation<'_>, findings: &mut Findings) {
    let mut missing: BTreeMap<NodeId, Vec<String>> = BTreeMap::new();
    for (topic, index, partition) in it.zookeeper.partitions() {
        let replicas = partition.replicas.iter().collect::<BTreeSet<_>>();
        for id in replicas.into_iter().filter(|id| !it.zookeeper.brokers.contains_key(id)) {
            missing.entry(*id).or_default().push(format!("{topic}-{index}"));
        }
    }
    for (id, partitions) in missing {
        let text = format!(
            "it does not run, but has replicas of {} partition(s): {}. The migration waits for it indefinitely. Start it, or \
             move its replicas to other brokers with kafka-reassign-partitions.sh",
            partitions.len(),
            listed(&partitions)
        );
        refuse(findings, &format!("broker {id}"), text);
    }
}

pub(super) fn work_in_progress(it: &Observation<'_>, findings: &mut Findings) {
    work_without(it, &BTreeSet::new(), findings);
}

/// The same, without what only the `lost` brokers could finish.
pub(super) fn work_without(it: &Observation<'_>, lost: &BTreeSet<NodeId>, findings: &mut Findings) {
    let state = it.zookeeper;
    let mut wait = |text: String| findings.add(Wait, CLUSTER, text);
    let is_lost = |id: &NodeId| lost.contains(id);
    let can_end = |name: &&String| {
        let mut all = state.topics.get(*name).into_iter().flat_map(|it| it.partitions.values());
        !all.any(|it| it.replicas.iter().any(is_lost))
    };
    let deletions = Vec::from_iter(state.deletions.iter().filter(can_end));
    if !deletions.is_empty() {
        let text = "is not finished. It ends when all brokers with replicas run";
        wait(format!("the deletion of topic(s) {} {text}", listed(&deletions)));
    }
    let moving = partitions(it, |it| !it.adding.is_empty() || !it.removing.is_empty());
    if !moving.is_empty() {
        wait(format!("{} partition(s) are being reassigned: {}", moving.len(), listed(&moving)));
    } else if state.reassignment_requested {
        wait(format!("{} has a reassignment that has not started", path::REASSIGNMENT));
    }
    if state.election_requested {
        wait(format!("{} has an election that has not ended", path::ELECTION));
    }
    let can_lead = |isr: &[NodeId]| isr.is_empty() || !isr.iter().all(is_lost);
    let offline = partitions(it, |it| {
        it.state.as_ref().is_some_and(|it| it.leader.is_none() && can_lead(&it.isr))
    });
    if !offline.is_empty() {
        wait(format!("{} partition(s) have no leader: {}", offline.len(), listed(&offline)));
    }
    let incomplete = partitions(it, |partition| {
        let state = partition.state.as_ref();
        let count = |ids: &[NodeId]| ids.iter().filter(|id| !is_lost(id)).count();
        state.is_some_and(|it| it.leader.is_some() && count(&it.isr) < count(&partition.replicas))
    });
    if !incomplete.is_empty() {
        let text = "have replicas that are not in sync";
        wait(format!("{} partition(s) {text}: {}", incomplete.len(), listed(&incomplete)));
    }
}

/// CreateTopics refuses this name, but a client's request for metadata creates it.
pub(super) fn topic_with_name_of_metadata_log(it: &Observation<'_>, findings: &mut Findings) {
    if it.zookeeper.topics.contains_key(METADATA_TOPIC) {
        let text = "a broker needs that folder for the metadata, and would replicate no partition. Delete the topic before any broker \
                    gets the settings of the migration";
        refuse(findings, &format!("topic {METADATA_TOPIC}"), text);
    }
}

pub(super) fn topics_without_id(it: &Observation<'_>, findings: &mut Findings) {
    let without = it.zookeeper.topics.iter().filter(|(_, topic)| topic.id.is_none());
    let names: Vec<&String> = without.map(|(name, _)| name).collect();
    if !names.is_empty() {
        let text = format!(
            "they have no topic id, which KRaft needs: {}. A controller with inter.broker.protocol.version 2.8 or later adds \
             the ids when it is elected: raise the setting on all brokers, and restart them",
            listed(&names)
        );
        refuse(findings, &format!("{} topic(s)", names.len()), text);
    }
}

/// A KRaft controller's `/controller` stays when its process ends, so that no broker takes over meanwhile.
pub(super) fn controller_without_quorum(it: &Observation<'_>, findings: &mut Findings) {
    let Some((id, epoch)) = it.kraft_controller() else { return };
    let delete = it.command(&format!("delete {}", path::CONTROLLER));
    match &it.quorum {
        KraftQuorum::Running { observed, .. } => {
            // The new quorum takes charge shortly before it copies the metadata.
            let is_own = (id, epoch) == (observed.leader_id, observed.leader_epoch);
            let is_waiting = it.migration() == Some(ZkMigration::BeforeCopy);
            if is_waiting && !is_own && epoch >= observed.leader_epoch {
                let text = format!(
                    "controller {id} of an earlier quorum left it in epoch {epoch}. The new quorum is in epoch {}, and cannot \
                     take charge before it reaches a higher one. If no controller of the earlier quorum runs, delete the \
                     znode: `{delete}`",
                    observed.leader_epoch
                );
                findings.add(Warning, path::CONTROLLER, text);
            }
        }
        KraftQuorum::NotConfigured | KraftQuorum::Unreachable { .. } => {
            let why = match &it.quorum {
                KraftQuorum::Unreachable { why, .. } => format!(" ({why})"),
                _ => String::new(),
            };
            let text = format!(
                "it names KRaft controller {id}, whose quorum this command does not reach{why}. While that quorum does not \
                 run, nobody elects leaders. Start it; or, if it is given up, let a broker take over: `{ROLLBACK}`"
            );
            refuse(findings, path::CONTROLLER, text);
        }
    }
}

/// Kafka's controller compares every topic before it sends the first request to brokers.
pub(super) fn slow_elections(it: &Observation<'_>, findings: &mut Findings) {
    let count = it.zookeeper.topics.len();
    let seconds = count * COMPARISON_MS_PER_TOPIC / 1000;
    if seconds >= 10 && !it.zookeeper.brokers.is_empty() {
        let text = format!(
            "it has {count} topics. After each election of one of Kafka's controllers, brokers in ZooKeeper mode hear of no new \
             leader for about {seconds} s, and longer on busy machines. Do not restart controllers while such brokers run"
        );
        findings.add(Warning, CLUSTER, text);
    }
}

pub(super) fn large_cluster(it: &Observation<'_>, findings: &mut Findings) {
    let count = it.zookeeper.partitions().count();
    if count > MANY_PARTITIONS {
        let text = format!(
            "it has {count} partitions. After the copy, and after each election of a KRaft controller, all of them are \
             compared with ZooKeeper, and brokers in ZooKeeper mode hear of no new leader meanwhile. Try the migration on a \
             copy first"
        );
        findings.add(Warning, CLUSTER, text);
    }
    if let Some((path, size)) =
        it.zookeeper.largest.as_ref().filter(|(_, size)| *size > LARGE_ZNODE)
    {
        let text = format!(
            "it has {} KiB, and ZooKeeper refuses 1024 (jute.maxbuffer). Raise the limit on all servers, brokers and \
             controllers",
            size >> 10
        );
        findings.add(Warning, path, text);
    }
}

/// The controller hangs on such a topic when it compares ZooKeeper with its metadata.
pub(super) fn unfinished_topics(it: &Observation<'_>, findings: &mut Findings) {
    for topic in it.zookeeper.unfinished_topics() {
        let node = format!("{}/{topic}", path::TOPICS);
        let remedy = match it.kraft_controller() {
            Some(_) if it.has_only_quorate() => {
                "If that lasts, restart the leading controller: the next leader writes them".to_owned()
            }
            Some(_) => format!(
                "From its next election on, Kafka's controller writes nothing more to ZooKeeper. Delete the znode with `{}`, \
                 and restart the leading controller: the next leader writes it again",
                it.command(&format!("deleteall {node}"))
            ),
            None => "Its creation has not ended. Start a broker of its assignment, and the controller finishes it; or \
                     delete the topic"
                .to_owned(),
        };
        let text = format!("some of its partitions have no state in ZooKeeper. {remedy}");
        refuse(findings, &format!("topic {topic}"), text);
    }
}

/// The names of the partitions that the check selects.
fn partitions(it: &Observation<'_>, selects: impl Fn(&PartitionNode) -> bool) -> Vec<String> {
    let selected = it.zookeeper.partitions().filter(|(_, _, partition)| selects(partition));
    selected.map(|(topic, index, _)| format!("{topic}-{index}")).collect()
}

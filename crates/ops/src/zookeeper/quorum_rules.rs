//! Rules about the KRaft quorum, from its metadata.

use super::{FLAG, KraftQuorum, Observation, Phase, QUORUM, value};
use crate::findings::Severity::{Refusal, Wait, Warning};
use crate::findings::{Findings, listed};
use crate::quorum::list;
use quorate_base::NodeId;
use quorate_controller::TOPIC_SETTINGS_WITHOUT_ZOOKEEPER;
use quorate_metadata::{ConfigResource, ConfigResourceKind, Image, ZkMigration};
use quorate_protocol::features::MetadataVersion;
use quorate_zookeeper::Entry;
use std::collections::BTreeSet;

/// The advice for a quorum that was set up wrongly. `how` continues the sentence. Only an empty quorum may be erased.
fn format_again(image: &Image, how: &str) -> String {
    match image.topics.topic_count() {
        0 => format!("Stop all controllers, delete their directories, and format them again{how}"),
        topics => format!(
            "But it has {topics} topic(s), so it may serve a cluster. Keep its directories, and check --controllers and --zookeeper"
        ),
    }
}

pub(super) fn other_cluster(it: &Observation<'_>, findings: &mut Findings) {
    let KraftQuorum::Running { observed, image, .. } = &it.quorum else { return };
    if let Some(id) = &it.zookeeper.cluster_id
        && *id != observed.cluster_id
    {
        let text = format!(
            "it was formatted for cluster {}, but this cluster is {id}, so it refuses the brokers. {}",
            observed.cluster_id,
            format_again(
                image,
                &format!(" with {}", crate::kafka_arguments::cluster_id_arguments(id).join(" "))
            )
        );
        findings.add(Refusal, QUORUM, text);
    }
}

/// Once such a controller leads, it ends the migration, even if brokers still run in ZooKeeper mode.
pub(super) fn controllers_without_flag(it: &Observation<'_>, findings: &mut Findings) {
    let Some(image) = it.image() else { return };
    let is_open =
        matches!(image.zk_migration, Some(ZkMigration::BeforeCopy | ZkMigration::DualWrite));
    if !is_open {
        return;
    }
    let without = it.voters_with_flag(false);
    let in_zookeeper_mode = migrating_brokers(image);
    if without.is_empty() {
        return;
    }
    let (end, danger) = match it.has_only_quorate() {
        true => (
            "The migration ends when no voter has it",
            "They cannot serve ZooKeeper and its brokers",
        ),
        false => (
            "The first of them that leads ends the migration",
            "The first of them that leads ends the migration permanently, and brokers in ZooKeeper mode then serve old metadata",
        ),
    };
    if image.zk_migration == Some(ZkMigration::DualWrite) && in_zookeeper_mode.is_empty() {
        let text = format!(
            "controller(s) {} run without {FLAG}. {end}. If that is what you want, \
             restart the others without it too; there is no way back",
            list(&without)
        );
        findings.add(Warning, QUORUM, text);
        return;
    }
    let text = format!(
        "controller(s) {} run without {FLAG}. {danger}. Restart them with {FLAG}=true, followers first",
        list(&without)
    );
    findings.add(Refusal, QUORUM, text);
}

pub(super) fn brokers_left_behind(it: &Observation<'_>, findings: &mut Findings) {
    let Some(image) = it.image() else { return };
    let left = migrating_brokers(image);
    let running = || it.zookeeper.brokers.keys().copied().collect::<Vec<_>>();
    match it.phase() {
        _ if super::divergence::has_migrated_a_copy(it) => {}
        Phase::Finished if !left.is_empty() || !it.zookeeper.brokers.is_empty() => {
            let left = if left.is_empty() { running() } else { left };
            let text = format!(
                "broker(s) {} still run in ZooKeeper mode, but the migration has ended. They serve old metadata. Restart them in \
                 KRaft mode: process.roles=broker, node.id as before, and no setting that begins with zookeeper",
                list(&left)
            );
            findings.add(Refusal, QUORUM, text);
        }
        Phase::DualWrite if !left.is_empty() => {
            let text = format!(
                "broker(s) {} run in ZooKeeper mode. Keep {FLAG}=true on all controllers until all brokers run in KRaft mode",
                list(&left)
            );
            findings.add(Warning, QUORUM, text);
        }
        _ => {}
    }
}

pub(super) fn quorum_that_never_migrates(it: &Observation<'_>, findings: &mut Findings) {
    let Some(image) = it.image() else { return };
    if matches!(image.zk_migration, Some(ZkMigration::Never) | None) {
        let text = format!(
            "its controllers were first started without {FLAG}=true, so it never migrates a cluster. {}",
            format_again(image, &format!(". Set {FLAG} before you start them"))
        );
        findings.add(Refusal, QUORUM, text);
    }
}

/// The copy starts when all brokers have registered.
pub(super) fn unregistered_brokers(it: &Observation<'_>, findings: &mut Findings) {
    let is_waiting = |image: &&Image| image.awaits_copy();
    let Some(image) = it.image().filter(is_waiting) else { return };
    // Restarting these brokers is the next step.
    let without_flag = it.brokers_without_flag();
    let with_flag = it.zookeeper.brokers.keys().filter(|id| !without_flag.contains(id));
    let missing = with_flag.filter(|id| image.cluster.broker(**id).is_none());
    for id in missing {
        let text = "the quorum waits for it before it copies the metadata. It has the settings of the migration, but has not \
                    registered. If that lasts for more than a minute, its log has the reason: an unreachable controller, a \
                    refused login, or another cluster id";
        findings.add(Wait, &format!("broker {id}"), text);
    }
    if without_flag.is_empty() {
        let text = "it copies the metadata when all brokers have registered, and all replicas are in sync. If that lasts, the log \
                    of its leader says what it waits for";
        findings.add(Wait, QUORUM, text);
    }
}

/// The quorum accepts only brokers of its own `metadata.version`.
pub(super) fn metadata_version(it: &Observation<'_>, findings: &mut Findings) {
    let Some(image) = it.image() else { return };
    let version = image.metadata_version();
    if !version.supports_transactions() {
        let text = format!(
            "its metadata.version is {version}. Below 3.6-IV1, a failure during the copy leaves half of the metadata. Raise \
             inter.broker.protocol.version on the brokers. {}",
            format_again(image, " with the same version")
        );
        findings.add(Refusal, QUORUM, text);
    }
    for id in it.zookeeper.brokers.keys() {
        let Some(Ok(settings)) = it.brokers.get(id) else { continue };
        let name = value(settings, super::broker_rules::PROTOCOL_VERSION);
        let of_broker = MetadataVersion::from_name(name).ok();
        if of_broker != Some(version) && !name.is_empty() {
            let text = format!(
                "its inter.broker.protocol.version is {name}, and the quorum's metadata.version is {version}. The quorum \
                 refuses it. Set inter.broker.protocol.version={version}, and restart it"
            );
            findings.add(Refusal, &format!("broker {id}"), text);
        }
    }
}

/// From its next election on, the controller stops at such an entry, and writes nothing after it to ZooKeeper.
pub(super) fn metadata_without_place_in_zookeeper(it: &Observation<'_>, findings: &mut Findings) {
    let Some(image) = it.image().filter(|it| it.zk_migration == Some(ZkMigration::DualWrite))
    else {
        return;
    };
    let all = without_place_in_zookeeper(image);
    if !all.is_empty() {
        let danger = match it.has_only_quorate() {
            true => "Brokers in ZooKeeper mode do not get that, and a rollback loses it",
            false => {
                "From its next election on, Kafka's controller writes no settings, quotas and ACLs to ZooKeeper, and sends no \
                 updates to brokers in ZooKeeper mode"
            }
        };
        let text = format!(
            "ZooKeeper cannot store {}. {danger}. Delete them now, and create them again after the migration",
            listed(&all)
        );
        findings.add(Refusal, QUORUM, text);
    }
}

/// Kafka's controller accepts these, and writes them to ZooKeeper.
pub(super) fn settings_that_stop_brokers(it: &Observation<'_>, findings: &mut Findings) {
    let Some(image) = it.image() else { return };
    for name in TOPIC_SETTINGS_WITHOUT_ZOOKEEPER {
        let is_set = |resource: &ConfigResource| {
            image
                .configs
                .value(resource, name)
                .is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
        };
        let topics = image.configs.iter().map(|(resource, _)| resource).filter(|it| is_set(it));
        let topics: Vec<String> = topics.map(|it| it.name.to_string()).collect();
        if !topics.is_empty() {
            let text = format!(
                "topic(s) {} have {name}=true, with which no broker starts in ZooKeeper mode. Delete the setting until the \
                 migration has ended",
                listed(&topics)
            );
            findings.add(Refusal, QUORUM, text);
        }
    }
}

/// Kafka's controller drops the change in progress when its session with ZooKeeper ends.
pub(super) fn lost_changes(it: &Observation<'_>, findings: &mut Findings) {
    let differences = &it.comparison.differences;
    // After a rollback, it is the quorum that is out of date.
    if !differences.is_empty() && it.kraft_controller().is_some() {
        let advice = match super::gates::is_rebuilt_without_control(it) {
            true => "ZooKeeper may have the only copy of these changes",
            false => {
                "Either the controllers have lost changes, which would be missing after a rollback, or a tool has written to \
                 ZooKeeper. The next leader replaces all that by what the quorum has. So first repeat such a tool's changes with \
                 --bootstrap-server, and then restart the leading controller"
            }
        };
        let text = format!(
            "it differs from the quorum in {} place(s): {}. {advice}",
            differences.len(),
            listed(&Vec::from_iter(differences))
        );
        findings.add(Refusal, "ZooKeeper", text);
    }
}

/// The registered brokers in ZooKeeper mode.
pub(super) fn migrating_brokers(image: &Image) -> Vec<NodeId> {
    image.cluster.brokers().filter(|it| it.is_migrating_zk_broker).map(|it| it.id).collect()
}

/// Names the settings of topics that Kafka 3.9 lacks.
pub(super) fn topic_settings_of_kafka_4(image: &Image) -> Vec<String> {
    const NAMES: [&str; 5] = [
        "errors.deadletterqueue.group.enable",
        "internal.segment.bytes",
        "max.decompressed.message.bytes",
        "remote.copy.lag.bytes",
        "remote.copy.lag.ms",
    ];
    let topics = image.configs.iter().filter(|(it, _)| it.kind == ConfigResourceKind::Topic);
    let found = topics.flat_map(|(topic, values)| {
        let names = NAMES.into_iter().filter(|name| values.get(*name).is_some());
        names.map(|name| format!("{name} of topic {}", topic.name))
    });
    found.collect()
}

/// Names what ZooKeeper cannot store.
pub(super) fn without_place_in_zookeeper(image: &Image) -> Vec<String> {
    let kinds = [ConfigResourceKind::ClientMetrics, ConfigResourceKind::Group];
    let configs = image.configs.iter().filter(|(resource, _)| kinds.contains(&resource.kind));
    let configs = configs.map(|(resource, _)| match resource.kind {
        ConfigResourceKind::Group => format!("the settings of group {}", resource.name),
        _ => format!("client metrics subscription {}", resource.name),
    });
    let unfit: BTreeSet<String> =
        Entry::with_unfit_names(image).iter().map(Entry::to_string).collect();
    configs.chain(unfit).collect()
}

//! Rules about the brokers' settings, and those of the future controllers.

use super::{BrokerSettings, KraftQuorum, Observation, Phase, value};
use crate::findings::Severity::{Note, Refusal, Warning};
use crate::findings::{Findings, listed};
use crate::quorum::list;
use quorate_base::NodeId;
use quorate_config::{parts, table};
use quorate_protocol::features::MetadataVersion;
use quorate_zookeeper::DEFAULT;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const PROTOCOL_VERSION: &str = "inter.broker.protocol.version";
const SECRET: &str = "password.encoder.secret";
const QUOTA_CALLBACK: &str = "client.quota.callback.class";
/// The dynamic settings of brokers that decide which records they keep.
const DELETES_RECORDS: [&str; 3] =
    ["log.retention.ms", "log.retention.bytes", "log.cleanup.policy"];
/// The part of an encrypted value that names its cipher.
const ENCRYPTED: &str = "cipherAlgorithm:";
/// Java classes that also run in KRaft mode, or are replaced by Kafka's own.
const KNOWN_CLASSES: [&str; 4] = [
    "kafka.security.authorizer.AclAuthorizer",
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
    "",
];

pub(super) fn silent_brokers(it: &Observation<'_>, findings: &mut Findings) {
    for id in it.zookeeper.brokers.keys() {
        let why = match it.brokers.get(id) {
            Some(Ok(_)) => continue,
            Some(Err(why)) => why,
            None => "the other brokers do not know it",
        };
        let text = format!("its settings were not checked: {why}");
        findings.add(Warning, &format!("broker {id}"), text);
    }
}

/// Brokers and quorum must have the same protocol version, and releases before 3.9 lose metadata.
pub(super) fn releases_and_protocol_versions(it: &Observation<'_>, findings: &mut Findings) {
    let mut versions: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
    for (id, settings) in it.settings() {
        let Some(setting) = settings.get(PROTOCOL_VERSION) else { continue };
        let own = setting.value.as_deref().unwrap_or_default();
        let newest = setting.default.as_deref().unwrap_or(own);
        let newest_level = MetadataVersion::from_name(newest).ok();
        if newest_level.is_none_or(|it| it < MetadataVersion::IBP_3_9_IV0) {
            let text = format!(
                "its release of Kafka is older than 3.9 (its newest protocol version is {newest}), and loses metadata in a \
                 migration. Upgrade all brokers to 3.9.2 first, and raise {PROTOCOL_VERSION}"
            );
            findings.add(Refusal, &format!("broker {id}"), text);
        }
        // A file may name a release, such as 3.9.
        let own = MetadataVersion::from_name(own).map_or(own, |version| version.name());
        versions.entry(own).or_default().push(id);
    }
    if versions.len() > 1 {
        let shown: Vec<String> =
            versions.iter().map(|(version, ids)| format!("{version} on {ids:?}")).collect();
        let text = format!(
            "the brokers have different values of {PROTOCOL_VERSION}: {}. A quorum accepts only one. Set the same on all, and \
             restart them",
            listed(&shown)
        );
        findings.add(Refusal, "the brokers", text);
        return;
    }
    let Some(version) = versions.into_keys().next() else { return };
    match MetadataVersion::from_name(version) {
        Ok(level) if level.supports_transactions() => {
            if level < MetadataVersion::IBP_3_9_IV0 {
                let text = format!(
                    "{PROTOCOL_VERSION} is {version}. Format the controllers with --release-version {version}, or they refuse \
                     the brokers"
                );
                findings.add(Note, "the brokers", text);
            }
        }
        _ => {
            let text = format!(
                "{PROTOCOL_VERSION} is {version}. Below 3.6-IV1, a failure during the copy leaves half of the metadata. Raise \
                 it to 3.9 on all brokers, and restart them"
            );
            findings.add(Refusal, "the brokers", text);
        }
    }
}

/// A controller without the secret copies the encrypted text as the password.
pub(super) fn encrypted_passwords(it: &Observation<'_>, findings: &mut Findings) {
    let (mut encrypted, mut wrong, mut untried) = (Vec::new(), Vec::new(), Vec::new());
    for (broker, config) in &it.zookeeper.broker_configs {
        for (name, value) in config.iter().filter(|(_, value)| value.contains(ENCRYPTED)) {
            let name = format!("{name} of broker {broker}");
            match it.decrypted.get(value) {
                Some(true) => {}
                Some(false) => wrong.push(name.clone()),
                None => untried.push(name.clone()),
            }
            encrypted.push(name);
        }
    }
    if encrypted.is_empty() {
        let has_secret = it.settings().any(|(_, it)| it.get(SECRET).is_some_and(|it| it.in_file));
        if let Some(file) = it.controller_file.filter(|it| has_secret && it.get(SECRET).is_none()) {
            let text = format!(
                "the brokers have {SECRET}, but {} does not. After a new password, no setting of that broker would reach \
                 ZooKeeper. Copy the secret",
                file.file()
            );
            findings.add(Warning, "the controllers", text);
        }
        return;
    }
    let (severity, ending) = match it.controller_file {
        Some(file) if file.get(SECRET).is_some_and(|it| !it.value.is_empty()) => {
            if !wrong.is_empty() {
                let text = format!(
                    "the {SECRET} in {} does not decrypt {}, so the copy would fail. Copy it from the brokers' files",
                    file.file(),
                    listed(&wrong)
                );
                findings.add(Refusal, "the controllers", text);
            }
            if !untried.is_empty() {
                let text = format!(
                    "their {SECRET} was not tried on {}. That needs Kafka's default cipher, and a secret that is not from a \
                     config provider. Make sure that it equals the brokers' secret",
                    listed(&untried)
                );
                findings.add(Warning, "the controllers", text);
            }
            return;
        }
        Some(file) => {
            (Refusal, format!("{} has no {SECRET}. Copy it from the brokers' files", file.file()))
        }
        None => (Warning, format!("Give all controllers the brokers' {SECRET} before they start")),
    };
    let text = format!(
        "{} password(s) are encrypted in ZooKeeper: {}. A controller without the brokers' {SECRET} copies them as they are, and \
         brokers then fail to open their key stores. {ending}",
        encrypted.len(),
        listed(&encrypted)
    );
    findings.add(severity, "the controllers", text);
}

/// The quorum has no users before the copy.
pub(super) fn scram_to_controllers(it: &Observation<'_>, findings: &mut Findings) {
    let uses_scram = |settings: &BrokerSettings| {
        let mechanism = settings.get("sasl.mechanism.controller.protocol");
        mechanism.is_some_and(|it| {
            it.in_file && it.value.as_deref().unwrap_or_default().starts_with("SCRAM")
        })
    };
    let ids: Vec<String> =
        it.settings().filter(|(_, it)| uses_scram(it)).map(|(id, _)| id.to_string()).collect();
    if !ids.is_empty() {
        let text = format!(
            "broker(s) {} log in to the controllers by SCRAM, but the quorum knows no users before the copy. Format the \
             controllers with --add-scram for the brokers' user. If ZooKeeper has that user, give it the same password: the copy \
             replaces it",
            listed(&ids)
        );
        findings.add(Warning, "the controllers", text);
    }
}

/// Finds ids with which a broker cannot start for the migration, or that a controller has too.
pub(super) fn broker_ids(it: &Observation<'_>, findings: &mut Findings) {
    let planned = it.controller_file.and_then(|file| file.get("node.id"));
    let planned = planned.and_then(|it| it.value.trim().parse::<NodeId>().ok());
    for id in it.zookeeper.brokers.keys() {
        let subject = format!("broker {id}");
        let is_voter = match &it.quorum {
            KraftQuorum::Running { observed, .. } => observed.voters.contains_key(id),
            _ => false,
        };
        if planned == Some(*id) || is_voter {
            let text = "a controller has the same id. Format the controller again with an id that no broker has";
            findings.add(Refusal, &subject, text);
        }
        let Some(Ok(settings)) = it.brokers.get(id) else { continue };
        let is_generated = settings.get("broker.id").is_some_and(|setting| {
            !setting.in_file || setting.value.as_deref().is_some_and(|it| it.starts_with('-'))
        });
        if is_generated && it.phase() == Phase::NotStarted {
            let text = format!(
                "ZooKeeper has generated its id, and it does not start with the settings of the migration. Write broker.id={id} \
                 and broker.id.generation.enable=false into its file, and restart it"
            );
            findings.add(Refusal, &subject, text);
        }
    }
}

/// Before 3.7-IV2, KRaft has no place for the directories of replicas.
pub(super) fn log_directories(it: &Observation<'_>, findings: &mut Findings) {
    for (id, settings) in it.settings() {
        let directories = value(settings, "log.dirs").split(',').count();
        let version = MetadataVersion::from_name(value(settings, PROTOCOL_VERSION)).ok();
        if directories > 1 && version.is_some_and(|it| !it.supports_directories()) {
            let text = format!(
                "it has {directories} log directories, and {PROTOCOL_VERSION} is below 3.7-IV2: the quorum refuses it. Raise the \
                 setting on all brokers, and restart them"
            );
            findings.add(Refusal, &format!("broker {id}"), text);
        } else if directories > 1 {
            let text = format!(
                "it has {directories} log directories. During the migration, it stops if one of them fails in ZooKeeper mode. \
                 Replace broken disks first"
            );
            findings.add(Warning, &format!("broker {id}"), text);
        }
    }
}

/// In ZooKeeper mode, a broker starts with its dynamic settings. In KRaft mode, it starts with its file, and takes them for a change.
/// If it refuses one, it ignores all the others too.
pub(super) fn dynamic_settings_that_kraft_refuses(it: &Observation<'_>, findings: &mut Findings) {
    for (id, settings) in it.settings() {
        let stored = |of: &str| {
            let all = it.zookeeper.broker_configs.get(of).into_iter().flatten();
            BTreeMap::from_iter(all.map(|(name, value)| (name.as_str(), value.as_str())))
        };
        // This command may not be allowed to read them in ZooKeeper. The broker shows only those that count.
        let shown =
            settings.iter().filter_map(|(name, it)| Some((name.as_str(), it.value.as_deref()?)));
        let shown = shown.filter(|(name, value)| at_start(settings, name) != Some(value));
        let (defaults, own) = (stored(DEFAULT), stored(&id.to_string()));
        let dynamic = BTreeSet::from_iter(shown.chain(defaults.clone()).chain(own.clone()));
        let those = |matches: &dyn Fn(&str, &str) -> bool| {
            let found = dynamic.iter().filter(|(name, new)| matches(name, new));
            Vec::from_iter(found.map(|(name, new)| format!("{name}={new}")))
        };
        // It may apply the default first.
        let refused = those(&|name, new| {
            is_refused_change(settings, name, new)
                || defaults.get(name).is_some_and(|it| is_leap(name, it, new))
        });
        let subject = format!("broker {id}");
        if !refused.is_empty() {
            let text = format!(
                "in KRaft mode, it would refuse the dynamic setting(s) {}, because its file or the dynamic defaults have other values. \
                 It would then ignore its other dynamic settings too, and could delete records by the retention in its file. Write these \
                 values into its file, and restart it in its present mode. Or delete the dynamic ones",
                listed(&refused)
            );
            findings.add(Refusal, &subject, text);
        }
        let at_risk = those(&|name, new| {
            DELETES_RECORDS.contains(&name) && at_start(settings, name) != Some(new)
        });
        if !at_risk.is_empty() {
            let text = format!(
                "its file lacks the dynamic setting(s) {}. In KRaft mode, it ignores them if it refuses another one, such as a key store \
                 with another subject than in its file. Write them into the file first, so that it deletes no records then",
                listed(&at_risk)
            );
            findings.add(Warning, &subject, text);
        }
    }
}

/// The value that a broker has without its dynamic settings.
fn at_start<'a>(settings: &'a BrokerSettings, name: &str) -> Option<&'a str> {
    let setting = settings.get(name)?;
    setting.file_value.as_deref().or(setting.default.as_deref())
}

fn is_refused_change(settings: &BrokerSettings, name: &str, new: &str) -> bool {
    let old = at_start(settings, name);
    let is_advertised = name == "advertised.listeners"
        || name == "listeners" && value(settings, "advertised.listeners").is_empty();
    if is_advertised {
        let old = old.or_else(|| at_start(settings, "listeners")).unwrap_or_default();
        return BTreeSet::from_iter(parts(old)) != BTreeSet::from_iter(parts(new));
    }
    let old = old.or_else(|| at_start(settings, table::find_prefixed(name)?.name));
    old.is_some_and(|old| is_leap(name, old, new))
}

/// Whether a number of threads changes to less than half, or to more than twice.
fn is_leap(name: &str, old: &str, new: &str) -> bool {
    let number = |text: &str| text.trim().parse::<i32>().ok().filter(|it| *it > 0).map(i64::from);
    table::is_thread_count(name)
        && number(old)
            .zip(number(new))
            .is_some_and(|(old, new)| !(old / 2..=old * 2).contains(&new))
}

pub(super) fn java_classes_and_old_formats(it: &Observation<'_>, findings: &mut Findings) {
    let classes = [
        "authorizer.class.name",
        "principal.builder.class",
        QUOTA_CALLBACK,
        "create.topic.policy.class.name",
        "alter.config.policy.class.name",
    ];
    let mut found: BTreeMap<(&str, &str), Vec<String>> = BTreeMap::new();
    for (id, settings) in it.settings() {
        for name in classes {
            let class = value(settings, name);
            if !KNOWN_CLASSES.contains(&class) {
                found.entry((name, class)).or_default().push(id.to_string());
            }
        }
    }
    let with_quorate = it.voters_with_quorate();
    for ((name, class), ids) in found {
        // Brokers apply quotas themselves.
        let (severity, text) = match with_quorate.is_empty() || name == QUOTA_CALLBACK {
            true => (
                Warning,
                "Check that it supports KRaft, and install it on the controllers. Quorate cannot run it".to_owned(),
            ),
            false => (
                Refusal,
                format!(
                    "Controller(s) {} run Quorate, which cannot load Java classes. Remove the setting (quorate.topic.policy.* \
                     can replace a policy), or migrate with Kafka's controllers",
                    list(&with_quorate)
                ),
            ),
        };
        let text =
            format!("{name}={class}: in KRaft mode the controllers need this class too. {text}");
        findings.add(severity, &format!("broker(s) {}", listed(&ids)), text);
    }
    let old = it.settings().filter(|(_, settings)| {
        let format = settings.get("log.message.format.version");
        format.is_some_and(|it| {
            it.in_file && !it.value.as_deref().unwrap_or_default().starts_with('3')
        })
    });
    let old: Vec<String> = old.map(|(id, _)| id.to_string()).collect();
    if !old.is_empty() {
        let text = "log.message.format.version is set to an old version. Kafka 4 no longer reads it. Remove the setting";
        findings.add(Warning, &format!("broker(s) {}", listed(&old)), text);
    }
}

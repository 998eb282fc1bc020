//! Rules about settings that brokers apply in ZooKeeper mode, and that the controllers apply after the copy.

use super::{KraftQuorum, Observation, value};
use crate::findings::Severity::{Refusal, Warning};
use crate::findings::{Findings, listed};
use quorate_config::table::{TOPIC, find_in};
use quorate_metadata::ConfigResourceKind;
use quorate_protocol::MetadataRecord;
use quorate_protocol::records::ConfigRecord;
use std::collections::BTreeSet;

const AUTHORIZER: &str = "authorizer.class.name";
const CONNECT: &str = "zookeeper.connect";
const CONTROLLERS: &str = "the controllers";
/// Brokers forward the requests and decisions that depend on these.
const TAKEN_OVER: [&str; 6] = [
    "auto.leader.rebalance.enable",
    "default.replication.factor",
    "delete.topic.enable",
    "min.insync.replicas",
    "num.partitions",
    "unclean.leader.election.enable",
];

/// What the named file and each running voter have for a setting; `None` for the default.
fn of_controllers<'a>(it: &'a Observation<'_>, name: &str) -> Vec<(String, Option<&'a str>)> {
    let of_file = it.controller_file.map(|file| {
        (
            file.file().to_owned(),
            file.get(name).map(|it| it.value.trim()).filter(|it| !it.is_empty()),
        )
    });
    let mut all = Vec::from_iter(of_file);
    if let KraftQuorum::Running { observed, .. } = &it.quorum {
        for id in observed.voters.keys() {
            let Some(info) = observed.info(*id).filter(|it| !it.settings.is_empty()) else {
                continue;
            };
            let own = info.settings.get(name).filter(|it| it.in_file);
            let own = own.and_then(|it| it.value.as_deref()).filter(|it| !it.is_empty());
            all.push((format!("controller {id}"), own));
        }
    }
    all
}

/// Only the controller authorizes a forwarded request.
pub(super) fn missing_authorizer(it: &Observation<'_>, findings: &mut Findings) {
    let without = of_controllers(it, AUTHORIZER).into_iter().filter(|(_, class)| class.is_none());
    let without: Vec<String> = without.map(|(name, _)| name).collect();
    if !without.is_empty() && it.settings().any(|(_, it)| !value(it, AUTHORIZER).is_empty()) {
        let text = format!(
            "the brokers have an authorizer, but there is none in {}. After the copy, everybody could delete topics and change \
             ACLs. Set {AUTHORIZER}=org.apache.kafka.metadata.authorizer.StandardAuthorizer on all controllers, with the \
             brokers' super.users and allow.everyone.if.no.acl.found",
            listed(&without)
        );
        findings.add(Refusal, CONTROLLERS, text);
    }
}

/// The authorizer for ZooKeeper does not work in KRaft mode, and it is easy to delete its line instead of replacing it.
pub(super) fn broker_without_authorizer(it: &Observation<'_>, findings: &mut Findings) {
    let has_acls = it.image().is_some_and(|it| !it.acls.is_empty());
    if !has_acls || of_controllers(it, AUTHORIZER).iter().all(|(_, class)| class.is_none()) {
        return;
    }
    let in_kraft_mode =
        it.settings().filter(|(_, it)| value(it, "process.roles").contains("broker"));
    for (id, _) in in_kraft_mode.filter(|(_, it)| value(it, AUTHORIZER).is_empty()) {
        let text = format!(
            "it ignores the cluster's ACLs, so everybody can read and write there. Set \
             {AUTHORIZER}=org.apache.kafka.metadata.authorizer.StandardAuthorizer, and restart it"
        );
        findings.add(Refusal, &format!("broker {id}"), text);
    }
}

pub(super) fn other_defaults(it: &Observation<'_>, findings: &mut Findings) {
    let in_zookeeper_mode =
        || it.settings().filter(|(id, _)| it.zookeeper.brokers.contains_key(id));
    for name in TAKEN_OVER {
        // A dynamic value is copied.
        let mut found = in_zookeeper_mode().filter_map(|(_, it)| it.get(name));
        let Some(setting) = found.find(|it| it.in_file || it.value == it.default) else { continue };
        let expected = setting.value.as_deref().unwrap_or_default();
        let differing = of_controllers(it, name).into_iter().filter(|(_, own)| {
            !own.or(setting.default.as_deref()).is_some_and(|it| it.eq_ignore_ascii_case(expected))
        });
        let differing: Vec<String> = differing.map(|(name, _)| name).collect();
        if !differing.is_empty() {
            let text = format!(
                "the brokers have {name}={expected}, but not {}. After the copy, the controllers' value counts. Copy the setting",
                listed(&differing)
            );
            findings.add(Warning, CONTROLLERS, text);
        }
    }
}

/// A cluster that was cloned for a rehearsal has the same cluster id. Servers can have several names, but a chroot has only one.
pub(super) fn other_zookeeper(it: &Observation<'_>, findings: &mut Findings) {
    let mut of_brokers = it.settings().map(|(_, it)| value(it, CONNECT));
    let Some(expected) = of_brokers.find(|it| !it.is_empty()) else { return };
    let parts = |connect: &str| {
        let (servers, chroot) = connect.split_once('/').unwrap_or((connect, ""));
        let servers: BTreeSet<String> = servers.split(',').map(|it| it.trim().to_owned()).collect();
        (servers, chroot.trim().trim_end_matches('/').to_owned())
    };
    for (name, own) in of_controllers(it, CONNECT) {
        let Some(own) = own.filter(|it| parts(it) != parts(expected)) else { continue };
        if own.contains("${") {
            let text = format!(
                "{name} gets {CONNECT} from a config provider, which this command cannot ask. Make sure that it is {expected}"
            );
            findings.add(Warning, CONTROLLERS, text);
            continue;
        }
        let text = format!(
            "{name} has {CONNECT}={own}, but the brokers have {expected}. Both must name the same ZooKeeper and chroot"
        );
        let severity = if parts(own).1 == parts(expected).1 { Warning } else { Refusal };
        findings.add(severity, CONTROLLERS, text);
    }
}

/// Quorate checks topic settings as Kafka 4 does.
pub(super) fn topic_settings_of_kafka_3(it: &Observation<'_>, findings: &mut Findings) {
    let is_invalid = |it: &ConfigRecord| {
        let value = it.value.as_deref().unwrap_or_default();
        it.resource_type == ConfigResourceKind::Topic.number()
            && find_in(TOPIC, &it.name).is_some_and(|setting| setting.check(value).is_err())
    };
    let invalid = it.records.iter().filter_map(|record| match record {
        MetadataRecord::Config(it) if is_invalid(it) => {
            Some(format!("{} of {}", it.name, it.resource_name))
        }
        _ => None,
    });
    let invalid: Vec<String> = invalid.collect();
    if !invalid.is_empty() && !it.voters_with_quorate().is_empty() {
        let text = format!(
            "Quorate, like Kafka 4, does not accept the value of {}. It keeps such a value, but refuses other changes of that \
             topic's settings. Change the value",
            listed(&invalid)
        );
        findings.add(Warning, "topics", text);
    }
}

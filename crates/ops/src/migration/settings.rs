//! Checks the settings of a node that the other program is to run. The server's own parser decides what Quorate refuses.

use crate::ControllerInfo;
use crate::findings::Severity::{Note, Refusal, Warning};
use crate::findings::{Findings, listed};
use quorate_config::connection::MechanismSettings;
use quorate_config::{ConfigError, Properties, ServerConfig, table};
use std::collections::BTreeMap;
use std::fmt::Write;

/// Settings that name Java classes. Running without these classes is safe, but people will notice it.
const REPORTERS: [&str; 2] = ["metric.reporters", "kafka.metrics.reporters"];

/// Adds the findings about a file, or about the settings that a node reports.
/// A node does not report its secrets, and with a listener's prefix not even their names.
pub(super) fn check(
    properties: &Properties,
    has_secrets: bool,
    subject: &str,
    findings: &mut Findings,
) {
    for name in REPORTERS {
        if !properties.value(name).is_empty() {
            findings.add(
                Warning,
                subject,
                format!(
                    "{name}={}: Java classes are not loaded; set quorate.http.listener and scrape \
                     /metrics instead, under the same names",
                    properties.value(name)
                ),
            );
        }
    }
    let ignored = properties
        .iter()
        .filter(|it| it.key != table::OLD_TOKEN_KEY)
        .filter(|it| table::is_ignored(&it.key) && !REPORTERS.contains(&it.key.as_str()));
    let is_unread =
        |key: &&str| !secures_listener(key, properties.value("controller.listener.names"));
    let ignored: Vec<&str> = ignored.map(|it| it.key.as_str()).filter(is_unread).collect();
    if !ignored.is_empty() {
        findings.add(
            Note,
            subject,
            format!("no effect on a Quorate controller, accepted: {}", listed(&ignored)),
        );
    }
    check_logins(properties, subject, findings);
    check_values(properties, has_secrets, subject, findings);
}

/// Kafka ignores a login module without the prefixes of the listener and the mechanism, and reads its JAAS file. Quorate does the
/// opposite. Brokers call only the leader, so other users would show only when Quorate first leads.
fn check_logins(properties: &Properties, subject: &str, findings: &mut Findings) {
    let Ok(config) = ServerConfig::from_properties(properties) else { return };
    for (listener, security) in &config.security.listeners {
        let mechanisms = security.sasl.iter().flat_map(|it| &it.mechanisms);
        for mechanism in mechanisms.filter(|it| it.jaas.is_some()) {
            let key = format!("{}sasl.jaas.config", mechanism_prefix(listener, mechanism));
            if properties.get(&key).is_none() {
                let text = format!(
                    "Kafka ignores this file's sasl.jaas.config, and reads the JAAS file in java.security.auth.login.config. Quorate does \
                     the opposite. If the users or keys differ, brokers cannot log in once Quorate leads. Copy the section KafkaServer \
                     of that file to {key}"
                );
                findings.add(Warning, subject, text);
            }
        }
    }
}

/// Kafka reads the settings of a listener's SASL mechanism only with this prefix.
pub(super) fn mechanism_prefix(listener: &str, settings: &MechanismSettings) -> String {
    format!("listener.name.{listener}.{}.", settings.mechanism.name()).to_lowercase()
}

/// The part of [`check`] that holds for both programs.
pub(super) fn check_values(
    properties: &Properties,
    has_secrets: bool,
    subject: &str,
    findings: &mut Findings,
) {
    if properties.value("zookeeper.metadata.migration.enable").eq_ignore_ascii_case("true") {
        findings.add(
            Refusal,
            subject,
            "zookeeper.metadata.migration.enable=true: the cluster is still migrating from \
             ZooKeeper. Finish the migration with Kafka 3.9, remove the setting, then take over",
        );
    }
    match ServerConfig::from_properties(properties) {
        Ok(config) => {
            if !config.unknown.is_empty() {
                let names: Vec<&str> = config.unknown.iter().map(String::as_str).collect();
                let text =
                    format!("known to neither Kafka nor Quorate, ignored: {}", listed(&names));
                findings.add(Note, subject, text);
            }
        }
        Err(ConfigError::Problems(problems)) => {
            for problem in
                problems.iter().filter(|it| has_secrets || !may_be_about_secret(&it.to_string()))
            {
                findings.add(Refusal, subject, format!("Quorate would not start: {problem}"));
            }
        }
        Err(error) => findings.add(Refusal, subject, error.to_string()),
    }
}

/// Whether a problem may only mean that a secret is missing. A store can be given as a secret text instead of a location.
fn may_be_about_secret(problem: &str) -> bool {
    let mut secrets = table::nodes().filter(|it| it.is_secret());
    secrets.any(|it| problem.contains(it.name)) || problem.contains("store.location")
}

/// Adds the differences between a file and the settings that the node was started with.
pub(super) fn compare_with_running(
    properties: &Properties,
    info: &ControllerInfo,
    subject: &str,
    findings: &mut Findings,
) {
    let mut differing: Vec<String> = Vec::new();
    for property in properties.iter().filter(|it| !it.key.starts_with("quorate.")) {
        let running = info.settings.get(&property.key);
        match running {
            Some(setting) if setting.in_file => {
                if let Some(value) = &setting.value
                    && !same(value, &property.value)
                {
                    let (key, new) = (&property.key, &property.value);
                    differing.push(format!("{key} (runs with {value}, the file has {new})"));
                }
            }
            // A default that the file repeats does not count as a difference.
            Some(setting) if setting.value.as_ref().is_some_and(|it| same(it, &property.value)) => {
            }
            _ if table::is_read_by_controllers(&property.key) => {
                differing.push(format!("{} (only in the file)", property.key));
            }
            _ => {}
        }
    }
    for (name, _) in info.settings.iter().filter(|(_, setting)| setting.in_file) {
        if properties.get(name).is_none() && table::is_read_by_controllers(name) {
            differing.push(format!("{name} (only in the running node)"));
        }
    }
    if !differing.is_empty() {
        let text = "the running node was started with other settings than the file has: ";
        findings.add(Warning, subject, format!("{text}{}", differing.join(", ")));
    }
}

/// Lists are compared without the blanks around their commas.
fn same(one: &str, other: &str) -> bool {
    let words = |text: &str| text.split(',').map(|it| it.trim().to_owned()).collect::<Vec<_>>();
    words(one) == words(other) || one.eq_ignore_ascii_case(other)
}

/// The settings that a running node reports from its file, as a file. Secrets are not among them.
pub(super) fn as_properties(info: &ControllerInfo, name: &str) -> Option<Properties> {
    let set: BTreeMap<&String, &String> = info
        .settings
        .iter()
        // Kafka shows the id under its old name too, set or not.
        .filter(|(key, setting)| setting.in_file && *key != "broker.id")
        .filter_map(|(key, setting)| Some((key, setting.value.as_ref()?)))
        .collect();
    if set.is_empty() {
        return None;
    }
    let mut text = String::new();
    for (key, value) in set {
        let _ = writeln!(text, "{}={}", escaped(key), escaped(value));
    }
    Properties::parse(text.as_bytes(), name).ok()
}

/// Escapes everything but letters and digits as `\u`. Every parser of properties decodes that.
fn escaped(text: &str) -> String {
    let mut out = String::new();
    for unit in text.encode_utf16() {
        match u8::try_from(unit).ok().filter(u8::is_ascii_alphanumeric) {
            Some(plain) => out.push(char::from(plain)),
            None => {
                let _ = write!(out, "\\u{unit:04x}");
            }
        }
    }
    out
}

/// Whether this setting is for TLS or SASL on one of these listeners.
fn secures_listener(key: &str, listeners: &str) -> bool {
    let is_of = |name: &str| key.starts_with(&format!("listener.name.{}.", name.to_lowercase()));
    quorate_config::parts(listeners).any(is_of) && (key.contains(".ssl.") || key.contains(".sasl."))
}

#[cfg(test)]
#[test]
fn security_of_own_listeners_has_an_effect() {
    let is_read = |key| secures_listener(key, "CONTROLLER,NEW");
    assert!(
        is_read("listener.name.new.ssl.client.auth")
            && is_read("listener.name.controller.plain.sasl.jaas.config")
    );
    assert!(!is_read("listener.name.clients.ssl.client.auth"));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Program, Setting};

    const GOOD: &str = "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://h:9093\n\
                        controller.listener.names=CONTROLLER\nlog.dirs=/d\n\
                        controller.quorum.bootstrap.servers=h:9093\n";

    fn checked(more: &str) -> Findings {
        let properties = Properties::parse(format!("{GOOD}{more}").as_bytes(), "f").unwrap();
        let mut findings = Findings::default();
        check(&properties, true, "node 1", &mut findings);
        findings
    }

    #[test]
    fn old_name_of_the_key_for_tokens_works() {
        let line = "delegation.token.master.key=k";
        assert_eq!(checked(line).0, []);
        let properties = Properties::parse(format!("{GOOD}{line}").as_bytes(), "f").unwrap();
        let config = ServerConfig::from_properties(&properties).unwrap();
        assert_eq!(config.controller.delegation_tokens.secret_key.unwrap().reveal(), "k");
    }

    #[test]
    fn login_module_that_kafka_ignores_gets_a_warning() {
        let with = |prefix: &str| {
            checked(&format!(
                "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
                 sasl.mechanism.controller.protocol=PLAIN\n{prefix}sasl.jaas.config=a.PlainLoginModule required username=c password=p user_c=p;"
            ))
        };
        let prefix = "listener.name.controller.plain.";
        for ignored in ["", "listener.name.controller."] {
            let found = with(ignored);
            assert!(!found.refuses() && found.text().contains(prefix), "{found:?}");
        }
        assert_eq!(with(prefix).0, []);
    }

    #[test]
    fn running_node_reports_no_secret_for_its_tokens() {
        let text = format!(
            "{GOOD}listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\nsasl.enabled.mechanisms=OAUTHBEARER\n\
             sasl.mechanism.controller.protocol=OAUTHBEARER\nsasl.oauthbearer.jwks.endpoint.url=file:/keys\n\
             sasl.oauthbearer.token.endpoint.url=https://issuer/token\n"
        );
        let properties = Properties::parse(text.as_bytes(), "f").unwrap();
        for has_secrets in [true, false] {
            let mut findings = Findings::default();
            check(&properties, has_secrets, "node 1", &mut findings);
            assert_eq!(findings.refuses(), has_secrets, "{findings:?}");
        }
    }

    #[test]
    fn plain_file_has_no_findings() {
        assert_eq!(checked("").0, []);
    }

    #[test]
    fn settings_that_the_server_refuses_are_refused() {
        for (line, hint) in [
            ("create.topic.policy.class.name=a.B", "f:7: create.topic.policy.class.name=a.B"),
            ("alter.config.policy.class.name=a.B", "Java classes"),
            ("authorizer.class.name=a.B", "StandardAuthorizer"),
            ("principal.builder.class=a.B", "Java classes"),
            ("process.roles=broker,controller", "Combined mode"),
            ("config.providers=file", "not resolved"),
            ("zookeeper.metadata.migration.enable=true", "Finish the migration"),
        ] {
            let findings = checked(line);
            assert!(findings.refuses(), "{line}");
            assert!(findings.text().contains(hint), "{line}: {}", findings.text());
        }
    }

    #[test]
    fn settings_without_effect_are_listed_and_accepted() {
        let findings = checked(
            "metric.reporters=a.B\nnum.io.threads=8\nmy.own=x\nzookeeper.ssl.protocol=TLS\n",
        );
        assert!(!findings.refuses(), "{findings:?}");
        let text = findings.text();
        assert!(text.contains("WARNING node 1: metric.reporters=a.B"), "{text}");
        assert!(text.contains("neither Kafka nor Quorate, ignored: my.own"), "{text}");
        assert!(text.contains("zookeeper.ssl.protocol"), "{text}");
    }

    #[test]
    fn class_that_checks_tokens_is_refused() {
        let findings = checked(
            "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\nsasl.enabled.mechanisms=OAUTHBEARER\n\
             listener.name.controller.oauthbearer.sasl.oauthbearer.jwt.validator.class=a.B",
        );
        assert!(findings.text().contains("jwt.validator.class of listener"), "{findings:?}");
    }

    #[test]
    fn typing_error_after_a_listener_is_named() {
        let text = checked("listener.name.controller.ssl.client.auht=required").text();
        assert!(text.contains("did you mean ssl.client.auth?"), "{text}");
        assert!(!checked("listener.name.controller.of.a.plugin=1").text().contains("neither"));
    }

    #[test]
    fn file_changed_since_the_start_is_reported() {
        let properties = Properties::parse(GOOD.as_bytes(), "f").unwrap();
        let running = |key: &str, value: &str| {
            (
                key.to_owned(),
                Setting { value: Some(value.to_owned()), in_file: true, ..Setting::default() },
            )
        };
        let mut settings: BTreeMap<String, Setting> =
            properties.iter().map(|it| running(&it.key, &it.value)).collect();
        let mut info = ControllerInfo {
            program: Program::Kafka,
            supported: BTreeMap::new(),
            settings: settings.clone(),
        };
        let mut findings = Findings::default();
        compare_with_running(&properties, &info, "node 1", &mut findings);
        assert_eq!(findings.0, []);
        settings.extend([
            running("log.dirs", "/old"),
            running("broker.session.timeout.ms", "1"),
            running("num.io.threads", "3"),
        ]);
        info.settings = settings;
        compare_with_running(&properties, &info, "node 1", &mut findings);
        let text = findings.text();
        assert!(text.contains("log.dirs (runs with /old, the file has /d)"), "{text}");
        assert!(text.contains("broker.session.timeout.ms (only in the running node)"), "{text}");
        assert!(!text.contains("num.io.threads"), "{text}");
        let shown = as_properties(&info, "node 1").unwrap();
        assert_eq!(shown.get("listeners").unwrap().value, "CONTROLLER://h:9093");
    }
}

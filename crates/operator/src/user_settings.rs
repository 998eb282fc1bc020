//! Keeps the settings in `spec.kafka.config` from changing or hiding the operator's own.

use crate::properties::{CONTROLLER_LISTENER, REPLICATION_LISTENER};
use crate::security::{has_authorizer, internal_settings};
use quorate_config::table::{self, TOPIC, find_in_kafka, is_ignored, is_known};
use quorate_config::{Limit, Properties, ServerConfig, Setting};
use quorate_reconciler::keeps_records;
use quorate_security::tls::cipher_suites;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Settings that the operator chooses, or that would move a node's identity or data, or would lock the operator out.
const RESERVED: [&str; 18] = [
    "advertised.listeners",
    "authorizer.class.name",
    "broker.id",
    "controller.listener.names",
    "controller.quorum.auto.join.enable",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "cordoned.log.dirs",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "listeners",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "node.id",
    "process.roles",
    "ssl.endpoint.identification.algorithm",
    "ssl.principal.mapping.rules",
];

/// Whether users may have a setting with this name. In a file, other characters can end the name or hide one.
pub fn is_allowed(name: &str) -> bool {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || ".-_".contains(it);
    let listener = name.strip_prefix("listener.name.").and_then(|it| it.split('.').next());
    let is_internal = [CONTROLLER_LISTENER, REPLICATION_LISTENER]
        .iter()
        .any(|own| listener.is_some_and(|it| it.eq_ignore_ascii_case(own)));
    !name.is_empty() && name.chars().all(is_plain) && !RESERVED.contains(&name) && !is_internal
}

/// The settings that have no effect, with their place. `kafka` is the `spec` of a `Kafka` resource.
pub fn ignored(kafka: &Value) -> impl Iterator<Item = String> {
    let names = kafka["kafka"]["config"].as_object().into_iter().flatten().map(|(name, _)| name);
    let has_authorizer = has_authorizer(kafka);
    names.filter_map(move |name| {
        let why = match meant(name) {
            _ if !is_allowed(name) || is_misspelled_retention(name) => String::new(),
            Some(meant) => format!(" (did you mean {meant}?)"),
            None if name == "super.users" && has_authorizer => {
                " (use spec.kafka.authorization.superUsers)".to_owned()
            }
            None => return None,
        };
        Some(format!("spec.kafka.config.{}{why}", name.escape_debug()))
    })
}

/// The setting that was probably meant by a misspelled name, or by that of a topic's setting. Other unknown names may belong to plugins.
fn meant(name: &str) -> Option<&'static str> {
    if is_known(name) {
        return None;
    }
    let of_topic = TOPIC.iter().find(|it| it.name == name).and_then(|it| it.synonyms.first());
    of_topic.map(|(name, _)| *name).or_else(|| table::closest(name, table::nodes()))
}

/// Whether a name has no effect, but looks like one that keeps records. Kafka would delete them by its default.
pub fn is_misspelled_retention(name: &str) -> bool {
    let looks_so = keeps_records(name) || name.starts_with("retention.");
    !is_known(name) && (looks_so || meant(name).is_some_and(keeps_records))
}

/// It names no replacement: the closest one may have another unit, or a topic's setting would then apply to all.
fn misspelled_retention(name: &str) -> Option<String> {
    is_misspelled_retention(name).then(|| {
        format!(
            "{name} is no setting of brokers, so Kafka's default would apply. Remove it, or use the right name and check its unit. That \
             applies to all topics"
        )
    })
}

/// Why a node would not start with these settings. `has_quorate`: a node is only a controller, and so does not run Kafka.
pub fn invalid_value(settings: &BTreeMap<String, String>, has_quorate: bool) -> Option<String> {
    /// The message has the value.
    const CHARACTERS_MAX: usize = 500;
    let for_kafka = settings.iter().find_map(|(name, value)| refusal_of_kafka(name, value));
    let for_all = for_kafka
        .or_else(|| settings.keys().find_map(|it| misspelled_retention(it)))
        .or_else(|| unusable_protocols(settings))
        .or_else(|| unusable_cipher_suites(settings));
    let why = for_all.or_else(|| has_quorate.then(|| check_for_quorate(settings))?.err())?;
    Some(why.chars().take(CHARACTERS_MAX).collect())
}

fn refusal_of_kafka(name: &str, value: &str) -> Option<String> {
    // Only a node can ask its providers.
    let setting = find_in_kafka(name).filter(|_| !value.contains("${"))?;
    // The ranges of numbers differ between Kafka's releases.
    let words = of_topics(name)
        .map(|it| it.limit)
        .filter(|it| matches!(it, Limit::OneOf(_) | Limit::AllOf(_)));
    Setting { limit: words.unwrap_or(Limit::None), ..*setting }.check(value).err()
}

/// Java refuses a list with an unknown name, and the operator needs one of the first two.
fn unusable_protocols(settings: &BTreeMap<String, String>) -> Option<String> {
    const KNOWN: [&str; 6] = ["TLSv1.3", "TLSv1.2", "TLSv1.1", "TLSv1", "SSLv3", "SSLv2Hello"];
    let list = settings
        .get("ssl.enabled.protocols")
        .filter(|it| !it.trim().is_empty() && !it.contains("${"))?;
    let names = || list.split(',').map(str::trim);
    let works = names().all(|it| KNOWN.contains(&it)) && names().any(|it| KNOWN[..2].contains(&it));
    (!works).then(|| {
        format!("ssl.enabled.protocols: expected TLSv1.2, TLSv1.3 or both, but found {list}")
    })
}

/// The cipher suites that work with these settings and with the operator's keys. The operator itself connects to each node.
fn usable_cipher_suites(settings: &BTreeMap<String, String>) -> BTreeSet<String> {
    let allows = |name: &str, word: &str| {
        let list = settings.get(name).filter(|it| !it.trim().is_empty() && !it.contains("${"));
        list.is_none_or(|it| it.split(',').any(|it| it.trim() == word))
    };
    let is_enabled = |version| allows("ssl.enabled.protocols", version);
    // Only the suites of TLS 1.2 name a kind of key.
    let works = |suite: &String| match suite.contains("_WITH_") {
        true => suite.contains("ECDHE_ECDSA") && is_enabled("TLSv1.2"),
        false => is_enabled("TLSv1.3"),
    };
    cipher_suites().into_iter().filter(works).filter(|it| allows("ssl.cipher.suites", it)).collect()
}

/// Why a node that restarts with the `new` settings could not talk to those with the `old` ones.
pub fn splits_nodes(
    old: &BTreeMap<String, String>,
    new: &BTreeMap<String, String>,
) -> Option<String> {
    lacks_common_suite(old, new).or_else(|| fences_during_roll(old, new))
}

/// The heartbeat interval and the session timeout, in milliseconds. `None`: one comes from a provider, or is no number.
fn heartbeats(settings: &BTreeMap<String, String>) -> Option<(i64, i64)> {
    let millis = |name: &str| {
        let value = settings.get(name).map(String::as_str).or(table::row(name).default);
        value?.trim().parse().ok()
    };
    millis("broker.heartbeat.interval.ms").zip(millis("broker.session.timeout.ms"))
}

/// During a roll, a broker and the active controller may have different files. No order of restarts helps nodes with both roles.
fn fences_during_roll(
    old: &BTreeMap<String, String>,
    new: &BTreeMap<String, String>,
) -> Option<String> {
    let (old_interval, old_timeout) = heartbeats(old).filter(|(interval, it)| interval < it)?;
    let (new_interval, new_timeout) = heartbeats(new)?;
    let (interval, timeout) = (old_interval.max(new_interval), old_timeout.min(new_timeout));
    (interval >= timeout).then(|| {
        format!(
            "A broker with broker.heartbeat.interval.ms={interval} would meet a controller with broker.session.timeout.ms={timeout}, \
             and be fenced. Raise the timeout or lower the interval first, and change the other one after all nodes have restarted"
        )
    })
}

fn lacks_common_suite(
    old: &BTreeMap<String, String>,
    new: &BTreeMap<String, String>,
) -> Option<String> {
    let [old, new] = [old, new].map(usable_cipher_suites);
    let why = "ssl.enabled.protocols and ssl.cipher.suites have nothing in common with their last values, so a restarted node could not \
               reach the others. Add the new values first, and remove the old ones after all nodes have restarted";
    (!old.is_empty() && old.is_disjoint(&new)).then(|| why.to_owned())
}

/// Strimzi's certificates have RSA keys. An adopted cluster would fail only at their renewal.
fn unusable_cipher_suites(settings: &BTreeMap<String, String>) -> Option<String> {
    let why = "ssl.cipher.suites and ssl.enabled.protocols allow no suite that this operator supports with its ECDSA keys. Add \
               TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384 for TLSv1.2, or TLS_AES_256_GCM_SHA384 for TLSv1.3";
    usable_cipher_suites(settings).is_empty().then(|| why.to_owned())
}

/// Why these settings could lock out nodes and the operator at Kafka's controllers. Nobody could then take a stored value back.
pub fn too_few_connections(settings: &BTreeMap<String, String>) -> Option<String> {
    /// A node has about seven connections to the active controller.
    const LOWEST: [(&str, i64); 3] = [
        ("max.connections", 100),
        ("max.connections.per.ip", 16),
        ("max.connection.creation.rate", 10),
    ];
    let value = |name: &str| settings.get(name)?.trim().parse::<i64>().ok();
    let (name, lowest) =
        LOWEST.into_iter().find(|(name, lowest)| value(name).is_some_and(|it| it < *lowest))?;
    Some(format!(
        "{name} must be at least {lowest} while nodes have both roles, because it also limits their controllers. Set limits or \
         networkPolicyPeers for each listener instead"
    ))
}

fn check_for_quorate(settings: &BTreeMap<String, String>) -> Result<(), String> {
    /// Stands for the operator's own settings.
    const OWN: &str = "process.roles=controller\nnode.id=1\nlog.dirs=/data\nlisteners=OWN://localhost:9090\ncontroller.listener.names=OWN\n\
                       controller.quorum.bootstrap.servers=localhost:9090\nlistener.security.protocol.map=OWN:SSL\n\
                       authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";
    let read = settings.iter().filter(|(name, _)| !is_ignored(name));
    let text =
        String::from_iter(read.map(|(name, value)| format!("{name}={}\n", escape(value)))) + OWN;
    let tls = internal_settings()
        .into_iter()
        .map(|(name, it)| format!("listener.name.own.{name}={it}\n"));
    let text = text + &String::from_iter(tls);
    let file =
        Properties::parse(text.as_bytes(), "the controllers' file").map_err(|it| it.to_string())?;
    ServerConfig::from_properties(&file).map(drop).map_err(|it| it.to_string())
}

/// The setting of topics whose default has this name.
fn of_topics(name: &str) -> Option<&'static Setting> {
    TOPIC.iter().find(|it| it.synonyms.first().is_some_and(|(first, _)| *first == name))
}

/// The value of a default for topics, if a file has these settings. It may come from a synonym with another unit.
pub fn value_in_file(settings: &BTreeMap<String, String>, name: &str) -> Option<String> {
    let setting = of_topics(name)?;
    match setting.synonyms.iter().find_map(|(name, factor)| Some((settings.get(*name)?, *factor))) {
        None => setting.default.map(str::to_owned),
        Some((value, 1)) => Some(value.clone()),
        // Any negative retention is unlimited.
        Some((value, factor)) => {
            Some(value.trim().parse::<i64>().ok()?.checked_mul(factor)?.max(-1).to_string())
        }
    }
}

/// A value as a file must have it. A backslash at its end would swallow the next line, and Java reads the file as Latin-1.
pub fn escape(value: &str) -> String {
    let mut file = Properties::default();
    // It fails only without an equals sign.
    let _ = file.override_with(&format!("={value}"));
    file.text().trim_end_matches('\n').strip_prefix('=').unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::specs::settings;
    use serde_json::json;

    #[test]
    fn edit_with_an_invalid_value_changes_no_setting() {
        let mut queue = quorate_reconciler::Queue::default();
        let mut edit = |config: &Value| {
            let object = json!({ "metadata": {}, "spec": { "kafka": { "config": config } } });
            let mut object = serde_json::from_value(object).unwrap();
            let spec = crate::specs::kafka_spec(&mut object, &queue, &BTreeMap::new());
            queue.valid_config = spec.valid_config;
            (json!(settings(&object.data["spec"])), spec.invalid_config.is_some())
        };
        let good = json!({ "log.retention.hours": "8760", "num.io.threads": "${env:THREADS}" });
        let bad = json!({ "log.retention.ms": "365d", "log.cleanup.policy": "delete" });
        assert_eq!(edit(&bad), (bad.clone(), true), "there is nothing to go back to");
        for (config, is_invalid) in [(&good, false), (&bad, true), (&bad, true), (&good, false)] {
            assert_eq!(edit(config), (good.clone(), is_invalid));
        }
    }

    /// Whether each of these edits of `spec.kafka.config` is accepted, one after the other.
    fn accepted<const N: usize>(edits: [Value; N]) -> [bool; N] {
        let mut queue = quorate_reconciler::Queue::default();
        edits.map(|config| {
            let object = json!({ "metadata": {}, "spec": { "kafka": { "config": config } } });
            let spec = crate::specs::kafka_spec(
                &mut serde_json::from_value(object).unwrap(),
                &queue,
                &BTreeMap::new(),
            );
            queue.valid_config = spec.valid_config;
            spec.invalid_config.is_none()
        })
    }

    #[test]
    fn protocol_is_replaced_in_two_steps() {
        let edits = ["TLSv1.2", "TLSv1.3", "TLSv1.3", "TLSv1.2,TLSv1.3", "TLSv1.3"];
        let edits = edits.map(|it| json!({ "ssl.enabled.protocols": it }));
        assert_eq!(accepted(edits), [true, false, false, true, true]);
    }

    #[test]
    fn heartbeats_and_sessions_change_in_two_steps() {
        let with = |interval: u32, timeout: u32| json!({ "broker.heartbeat.interval.ms": interval, "broker.session.timeout.ms": timeout });
        let (usual, between, slow) = (|| json!({}), || with(2000, 60_000), || with(15_000, 60_000));
        assert_eq!(accepted([usual(), slow(), between(), slow()]), [true, false, true, true]);
        assert_eq!(accepted([slow(), usual(), between(), usual()]), [true, false, true, true]);
        assert_eq!(accepted([usual(), with(4000, 18_000)]), [true, true]);
        assert_eq!(accepted([with(15_000, 9000), usual()]), [true, true], "that is a repair");
    }

    fn one(name: &str, value: &str) -> BTreeMap<String, String> {
        [(name.to_owned(), value.to_owned())].into()
    }

    #[test]
    fn values_are_judged_for_the_programs_that_read_them() {
        for (name, value, expected) in [
            ("log.cleanup.policy", "compact, delete", [false, false]),
            ("sasl.enabled.mechanisms", "PLAIN", [false, false]),
            ("listener.name.tls-9093.max.connections", "10", [false, false]),
            ("log.cleanup.policy", "compacted", [true, true]),
            ("log.retention.ms", "${env:TIME}", [false, true]),
            ("ssl.enabled.protocols", "TLSv1.3, TLSv1.1", [false, false]),
            ("ssl.enabled.protocols", "TLSv1.3,TLS1.2", [true, true]),
            ("ssl.cipher.suites", "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA384", [true, true]),
            ("ssl.enabled.protocols", "${env:TLS}", [false, true]),
            ("config.providers", "env", [false, true]),
            ("quorate.audit.enable", "yes", [false, true]),
        ] {
            let whys = [false, true].map(|it| invalid_value(&one(name, value), it));
            assert_eq!(whys.each_ref().map(Option::is_some), expected, "{name}: {whys:?}");
        }
    }

    #[test]
    fn misspelled_name_is_reported_and_deletes_nothing() {
        for (name, is_reported, is_invalid) in [
            ("log.retention.hour", true, true),
            ("retention.ms", true, true),
            ("log.retention.days", true, true),
            ("retention.hours", true, true),
            ("num.io.thread", true, false),
            ("log.retention.hours", false, false),
            ("min.insync.replicas", false, false),
            ("rsm.config.chunk.size", false, false),
        ] {
            let kafka = json!({ "kafka": { "config": { name: 1 } } });
            let found =
                (ignored(&kafka).count() == 1, invalid_value(&one(name, "1"), false).is_some());
            assert_eq!(found, (is_reported, is_invalid), "{name}");
            // Without earlier settings to fall back to, no broker may start.
            let required = crate::support::unsupported(&kafka, [].into_iter()).required;
            assert_eq!(required.len(), usize::from(is_invalid), "{name}");
        }
    }

    #[test]
    fn cipher_suites_must_fit_the_operators_keys() {
        for (suite, version, is_valid) in [
            ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", "TLSv1.2,TLSv1.3", false),
            ("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "TLSv1.2", true),
            ("TLS_AES_256_GCM_SHA384", "TLSv1.2", false),
            ("TLS_AES_256_GCM_SHA384", "TLSv1.3", true),
        ] {
            let mut settings = one("ssl.cipher.suites", suite);
            settings.extend(one("ssl.enabled.protocols", version));
            assert_eq!(invalid_value(&settings, false).is_none(), is_valid, "{settings:?}");
        }
    }

    #[test]
    fn limit_that_locks_out_kafkas_controllers_is_never_stored() {
        let is_stored = |is_broker, limit: i32| {
            let mut queue = quorate_reconciler::Queue::default();
            let roles = &mut queue.shapes.entry("a".to_owned()).or_default().roles;
            (roles.is_controller, roles.is_broker) = (true, is_broker);
            let object = json!({ "metadata": {}, "spec": { "kafka": { "config": { "max.connections": limit } } } });
            let spec = crate::specs::kafka_spec(
                &mut serde_json::from_value(object).unwrap(),
                &queue,
                &BTreeMap::new(),
            );
            assert_eq!(spec.invalid_config.is_some(), spec.dynamic_settings.is_empty());
            spec.invalid_config.is_none()
        };
        assert_eq!(
            [is_stored(true, 99), is_stored(true, 100), is_stored(false, 99)],
            [false, true, true]
        );
    }

    #[test]
    fn limit_is_refused_before_an_adoption() {
        let object =
            |spec| serde_json::from_value(json!({ "metadata": {}, "spec": spec })).unwrap();
        let pool = crate::specs::pool(&object(json!({ "roles": ["broker", "controller"] })));
        let mut kafka = object(json!({ "kafka": { "config": { "max.connections": 1 } } }));
        let pools = [("a".to_owned(), pool)].into();
        assert!(
            crate::specs::kafka_spec(&mut kafka, &Default::default(), &pools)
                .invalid_config
                .is_some()
        );
    }

    #[test]
    fn retention_of_a_file_has_any_unit() {
        let ms = |name, value| value_in_file(&one(name, value), "log.retention.ms");
        assert_eq!(ms("other", "1").unwrap(), "604800000");
        assert_eq!(ms("log.retention.minutes", "2").unwrap(), "120000");
        assert_eq!(ms("log.retention.hours", "-1").unwrap(), "-1");
        assert_eq!(ms("log.retention.hours", "${env:TIME}"), None);
    }

    #[test]
    fn settings_cannot_change_other_settings() {
        let config = json!({
            "a": "x\\",
            "b": "x\nsuper.users=User:ü",
            "metadata.log.dir": "/",
            "authorizer.class.name": "x",
            "listener.name.controlplane-9090.ssl.principal.mapping.rules": "RULE:.*/x/",
            "super.users User:x": "",
            "super\\u002eusers": "User:x",
        });
        let kafka = json!({ "kafka": { "config": config } });
        assert_eq!(ignored(&kafka).count(), 5);
        let lines =
            settings(&kafka).into_iter().map(|(key, it)| format!("{key}={}\n", escape(&it)));
        let file = Properties::parse(lines.collect::<String>().as_bytes(), "file").unwrap();
        let read: Vec<_> = file.iter().map(|it| (it.key.as_str(), it.value.as_str())).collect();
        assert_eq!(read, [("a", "x\\"), ("b", "x\nsuper.users=User:ü")]);
    }
}

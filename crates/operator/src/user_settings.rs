//! Keeps the settings in `spec.kafka.config` from changing or hiding the operator's own.

use crate::properties::{CONTROLLER_LISTENER, REPLICATION_LISTENER};
use quorate_config::table::{find_in_kafka, is_read_by_controllers};
use quorate_config::{ConfigType, Limit, Properties, Setting};
use serde_json::Value;
use std::collections::BTreeMap;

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
    names.filter(|it| !is_allowed(it)).map(|it| format!("spec.kafka.config.{}", it.escape_debug()))
}

/// Why a node would not start with one of these values.
pub fn invalid_value(settings: &BTreeMap<String, String>) -> Option<String> {
    use ConfigType::{Boolean, Double, Int, Long, Short};
    /// The message has the value.
    const CHARACTERS_MAX: usize = 500;
    // Only a node can ask its providers.
    settings.iter().filter(|(_, value)| !value.contains("${")).find_map(|(name, value)| {
        let setting = find_in_kafka(name)?;
        let checked = match setting.config_type {
            _ if is_read_by_controllers(name) && !setting.is_secret() => setting.check(value),
            // The limits differ between Kafka's releases.
            Boolean | Double | Int | Long | Short => {
                Setting { limit: Limit::None, ..*setting }.check(value)
            }
            _ => Ok(()),
        };
        Some(checked.err()?.chars().take(CHARACTERS_MAX).collect())
    })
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
            let spec = crate::specs::kafka_spec(&mut object, &queue);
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

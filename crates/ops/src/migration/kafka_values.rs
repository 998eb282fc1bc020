//! Kafka's rules for a controller's file that Quorate does not have. They are those of Kafka 4.4, and
//! `interop/tests/files_for_kafka.rs` tries them with it.

use quorate_config::address::{Listener, parse_listener};
use quorate_config::connection::{Jaas, Protocol};
use quorate_config::{ConfigType, Properties, Property, Setting, parts, table};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const MAP: &str = "listener.security.protocol.map";
const NAMES: &str = "controller.listener.names";
const INTER_BROKER: &str = "inter.broker.listener.name";

/// Why Kafka would not start with these settings. No text contains a secret.
pub(super) fn obstacles(properties: &Properties) -> Vec<String> {
    let mut found = Vec::from_iter(
        properties.iter().filter(|it| is_used(properties, &it.key)).filter_map(wrong_value),
    );
    found.extend(wrong_pairs(properties));
    let listeners = Vec::from_iter(parts(properties.value("listeners")).filter_map(parse_listener));
    found.extend(wrong_listeners(properties, &listeners));
    found.extend(wrong_protocols(properties, &listeners));
    found
}

/// The settings with a type of store that Kafka reads only in capital letters. They matter only with TLS.
pub(super) fn misspelled_store_types(properties: &Properties) -> Vec<&str> {
    let is_wrong = |it: &&Property| {
        let value = it.value.trim();
        it.key.ends_with("store.type") && value.eq_ignore_ascii_case("PEM") && value != "PEM"
    };
    let keys = properties.iter().filter(is_wrong).map(|it| it.key.as_str());
    keys.filter(|it| !it.starts_with("zookeeper.") && is_used(properties, it)).collect()
}

/// A file that is shared with brokers has settings that a controller never looks at.
fn is_used(properties: &Properties, key: &str) -> bool {
    match key.strip_prefix("listener.name.").and_then(|it| it.split_once('.')) {
        Some((listener, _)) => {
            parts(properties.value(NAMES)).any(|it| it.eq_ignore_ascii_case(listener))
        }
        None => key != "sasl.jaas.config",
    }
}

/// Kafka's settings that have no effect on Quorate. It knows their types, but not their limits.
pub(super) fn unchecked(properties: &Properties) -> Vec<&str> {
    let is_unread = |key: &&str| {
        table::find_in_kafka(key).is_some_and(|it| it.doc.is_none()) || table::is_retired(key)
    };
    properties.iter().map(|it| it.key.as_str()).filter(is_unread).collect()
}

fn wrong_value(property: &Property) -> Option<String> {
    let (key, value) = (property.key.as_str(), property.value.trim());
    let setting = table::find_prefixed(key)?;
    let is_needed = setting.config_type == ConfigType::Class
        || ["log.dir", "log.dirs", "metadata.log.dir", "advertised.listeners", MAP].contains(&key);
    let has_gap = setting.is_list() && value.split(',').any(|it| it.trim().is_empty());
    let check =
        |setting: &Setting| setting.check(value).err().map(|why| format!("is wrong: {why}"));
    let why = match key {
        _ if value.is_empty() && is_needed => "is empty. Remove it".to_owned(),
        _ if has_gap && !value.is_empty() => "has an empty entry. Remove that comma".to_owned(),
        _ if setting.name == "sasl.jaas.config" => {
            wrong_login(&Jaas::parse(value).ok()?)?.to_owned()
        }
        "log.cleanup.policy" | "compression.gzip.level" => {
            check(table::find_in(table::TOPIC, key.trim_start_matches("log."))?)?
        }
        "principal.builder.class" if Some(value) != setting.default => {
            "names no class of Kafka".to_owned()
        }
        // Quorate's parser checks these.
        _ if table::is_read_by_controllers(key) => return None,
        _ => check(setting)?,
    };
    Some(format!("{key} {why}"))
}

fn wrong_login(jaas: &Jaas) -> Option<&'static str> {
    let own = ["plain.Plain", "scram.Scram", "oauthbearer.OAuthBearer"];
    let is_known = own
        .iter()
        .any(|it| jaas.module == format!("org.apache.kafka.common.security.{it}LoginModule"));
    if !jaas.module.contains('.') || jaas.module.starts_with("org.apache.kafka.") && !is_known {
        return Some("needs the module's full name, with its Java package");
    }
    jaas.lacks_quotes.then_some("has a name or value that is not a plain word. Put it in quotes")
}

fn wrong_pairs(properties: &Properties) -> Vec<String> {
    let number = |name| {
        let given = properties.get(name).map(|it| it.value.trim());
        table::row(name).parse::<i64>(given).ok().flatten().filter(|it| *it >= 0)
    };
    let mut found = Vec::new();
    if number("broker.id").zip(number("node.id")).is_some_and(|(old, new)| old != new) {
        found.push("broker.id differs from node.id. Remove it".to_owned());
    }
    let mut retentions =
        ["log.retention.ms", "log.retention.minutes", "log.retention.hours"].into_iter();
    if let Some(name) =
        retentions.find(|it| properties.get(it).is_some()).filter(|it| number(it) == Some(0))
    {
        found.push(format!("{name} is 0. Use 1 or more, or -1"));
    }
    let (delay, idle) = ("connection.failed.authentication.delay.ms", "connections.max.idle.ms");
    if number(delay).zip(number(idle)).is_some_and(|(delay, idle)| delay >= idle) {
        found.push(format!("{delay} must be less than {idle}"));
    }
    let (all, one) = ("queued.max.request.bytes", "socket.request.max.bytes");
    if number(all).zip(number(one)).is_some_and(|(all, one)| all > 0 && all < one) {
        found.push(format!("{all} must be at least {one}"));
    }
    let dirs =
        parts(properties.value("log.dirs")).chain(parts(properties.value("metadata.log.dir")));
    let spellings = BTreeSet::from_iter(dirs);
    if BTreeSet::from_iter(spellings.iter().map(Path::new)).len() < spellings.len() {
        found.push("log.dirs and metadata.log.dir spell one directory in two ways".to_owned());
    }
    found
}

fn wrong_listeners(properties: &Properties, listeners: &[Listener]) -> Vec<String> {
    let mut found = Vec::new();
    for setting in [NAMES, "early.start.listeners"] {
        let is_missing =
            |name: &&str| listeners.iter().all(|it| !it.name.eq_ignore_ascii_case(name));
        let missing = parts(properties.value(setting)).filter(is_missing);
        found
            .extend(missing.map(|name| format!("{setting} has {name}, which is not in listeners")));
    }
    if parts(properties.value(NAMES)).any(|it| it != it.to_uppercase()) {
        found.push(format!("{NAMES} must be in capital letters"));
    }
    let mut ports = BTreeSet::new();
    let shared =
        listeners.iter().find(|it| it.port != 0 && !ports.insert((it.port, it.host.contains(':'))));
    found.extend(shared.map(|it| {
        format!("two listeners have port {}. Only IPv4 and IPv6 may share one", it.port)
    }));
    found
}

fn wrong_protocols(properties: &Properties, listeners: &[Listener]) -> Vec<String> {
    let entries = parts(properties.value(MAP)).filter_map(|it| it.split_once(':'));
    let map =
        BTreeMap::from_iter(entries.map(|(name, it)| (name.trim().to_uppercase(), it.trim())));
    let unknown = map.values().filter(|it| Protocol::parse(it).is_none());
    let mut found =
        Vec::from_iter(unknown.map(|it| format!("{MAP} has the unknown protocol {it}")));
    // Without a map, a controller's listener is PLAINTEXT, unless another one is named like a secure protocol.
    let names = Vec::from_iter(parts(properties.value(NAMES)));
    let has_defaults =
        names.iter().all(|it| Protocol::parse(it).is_none_or(|it| it == Protocol::Plaintext));
    let has_protocol = |name: &str| match properties.get(MAP) {
        Some(_) => map.contains_key(name),
        None => Protocol::parse(name).is_some() || has_defaults && names.contains(&name),
    };
    let inter_broker = properties.value(INTER_BROKER).to_uppercase();
    let used = listeners.iter().map(|it| it.name.as_str()).chain(parts(&inter_broker));
    found.extend(used.filter(|it| !has_protocol(it)).map(|it| format!("{MAP} must list {it}")));
    if names.iter().any(|it| it.eq_ignore_ascii_case(&inter_broker)) {
        found.push(format!("{INTER_BROKER} names a controller's listener. Remove it"));
    }
    found
}

#[cfg(test)]
#[test]
fn rules_of_kafka_name_the_setting_and_no_secret() {
    let base = "node.id=1\nlisteners=C://h:1\ncontroller.listener.names=C\n";
    let of = |more: &str| {
        obstacles(&Properties::parse(format!("{base}{more}").as_bytes(), "f").unwrap()).join("\n")
    };
    assert_eq!(
        of(
            "num.io.threads=8\nlistener.name.c.plain.sasl.jaas.config=a.M required password=\"4secret\";"
        ),
        ""
    );
    for line in [
        "num.io.threads=many",
        "log.dirs=/a,",
        "broker.id=2",
        "controller.listener.names=C,D",
        "listener.name.c.plain.sasl.jaas.config=a.M required password=4secret;",
    ] {
        let found = of(line);
        assert!(found.starts_with(line.split('=').next().unwrap()), "{line}: {found}");
        assert!(!found.contains("secret"), "{found}");
    }
}

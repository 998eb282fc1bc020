//! The only table of settings. The parser, the defaults, DescribeConfigs, messages and the reference page use it.

mod balancer;
mod brokers;
mod controllers;
mod resources;

use crate::setting::{Listing, Setting};
use brokers::BROKERS;
use std::collections::BTreeMap;
use std::sync::LazyLock;

pub use balancer::BALANCER;
pub use controllers::{CHAPTERS, Chapter};
pub use resources::{CLIENT_METRICS, GROUP, TOPIC};

/// Names of settings in Kafka 3.9 that were removed later, and a few that it reads without defining them. One per line.
const RETIRED: &str = include_str!("table/retired.txt");

/// Prefixes of settings that belong to plug-ins, or to a single listener.
const FAMILIES: [&str; 10] = [
    "listener.name.",
    "config.providers.",
    "rlmm.config.",
    "rsm.config.",
    "log4j",
    "kafka.metrics.",
    "metrics.context.",
    // Cruise Control's. The balancer reads only some of them.
    "webserver.",
    "self.healing.",
    "anomaly.detection.",
];

static NODES: LazyLock<BTreeMap<&str, &Setting>> =
    LazyLock::new(|| read_by_controllers().chain(BROKERS).map(|it| (it.name, it)).collect());

/// The settings that a Quorate controller reads, in the order of the reference page.
pub fn read_by_controllers() -> impl Iterator<Item = &'static Setting> {
    CHAPTERS.iter().flat_map(|chapter| chapter.settings)
}

/// The settings of all nodes, controllers and brokers, by name.
pub fn nodes() -> impl Iterator<Item = &'static Setting> {
    NODES.values().copied()
}

/// The node setting with this name.
pub fn find(name: &str) -> Option<&'static Setting> {
    NODES.get(name).copied()
}

/// The settings that the balancer reads, in the order of the reference page.
pub fn read_by_balancers() -> impl Iterator<Item = &'static Setting> {
    BALANCER.iter().flat_map(|chapter| chapter.settings)
}

/// The balancer's setting with this name. `KIND` in a row stands for any text.
pub fn find_for_balancer(name: &str) -> Option<&'static Setting> {
    let is_of_kind = |(before, after): (&str, &str)| {
        name.strip_prefix(before).is_some_and(|rest| rest.ends_with(after))
    };
    read_by_balancers()
        .find(|it| it.name == name || it.name.split_once("KIND").is_some_and(is_of_kind))
}

/// The setting of a node or of the balancer, for a name that the program itself reads or writes. Panics if the table lacks it.
pub fn row(name: &str) -> &'static Setting {
    let found = find(name).or_else(|| find_for_balancer(name));
    found.unwrap_or_else(|| panic!("{name} is not in the table of settings"))
}

/// The node setting with this name, if Kafka defines it too.
pub fn find_in_kafka(name: &str) -> Option<&'static Setting> {
    find(name).filter(|it| it.listing != Listing::NameOnly)
}

/// Like [`find_in_kafka`], but the name may have a prefix for a listener (`listener.name.NAME.`) and a SASL mechanism.
pub fn find_prefixed(name: &str) -> Option<&'static Setting> {
    find_in_kafka(name).or_else(|| {
        let rest = end_of(name.strip_prefix("listener.name.")?);
        let dots = rest.match_indices('.').map(|(at, _)| at + 1);
        dots.filter_map(|at| find_in_kafka(rest.get(at..)?)).next()
    })
}

/// The end of a name that has room for a dot and the longest setting. A client's name may have thousands of dots before it.
fn end_of(name: &str) -> &str {
    const BYTES_MAX: usize = 128;
    name.split_at(name.floor_char_boundary(name.len().saturating_sub(BYTES_MAX))).1
}

/// The setting with this name in [`TOPIC`], [`GROUP`] or [`CLIENT_METRICS`].
pub fn find_in(table: &'static [Setting], name: &str) -> Option<&'static Setting> {
    table.binary_search_by_key(&name, |it| it.name).ok().and_then(|at| table.get(at))
}

/// The node setting that provides a group's value if it has none.
pub fn group_synonym(name: &str) -> Option<&'static str> {
    if name == "streams.assignor.name" {
        return Some("group.streams.assignors");
    }
    let setting = find(&format!("group.{name}"))?;
    (setting.listing == Listing::Always).then_some(setting.name)
}

/// Kafka 3.9 still accepts this name for `delegation.token.secret.key`, and so does Quorate.
pub const OLD_TOKEN_KEY: &str = "delegation.token.master.key";

/// Whether a Quorate controller reads the node setting with this name.
pub fn is_read_by_controllers(name: &str) -> bool {
    find(name).is_some_and(|it| it.doc.is_some())
}

/// Whether Kafka (3.9 to 4.4) has a node setting with this name that has no effect on a Quorate controller.
pub fn is_ignored(name: &str) -> bool {
    match find(name) {
        Some(setting) => setting.doc.is_none(),
        None => {
            let has_family = FAMILIES.iter().any(|family| name.starts_with(family));
            is_retired(name) || has_family && find_for_balancer(name).is_none()
        }
    }
}

/// Whether a node's file may have this name. The balancer's settings may be in the same file (`quorate.balancer.enable`).
pub fn is_known(name: &str) -> bool {
    find(name).or_else(|| find_for_balancer(name)).is_some()
        || name.starts_with("quorate.topic.policy.config.")
        || is_ignored(name)
}

/// The setting of controllers that was probably meant, if this name is unknown and looks like a typing error.
pub fn meant(name: &str) -> Option<&'static str> {
    if is_known(name) {
        return None;
    }
    closest(name, read_by_controllers().chain(read_by_balancers()))
}

/// The one of these settings whose name differs from `name` by at most two typing errors.
pub fn closest(
    name: &str,
    settings: impl Iterator<Item = &'static Setting>,
) -> Option<&'static str> {
    const TYPOS_MAX: usize = 2;
    let similar = settings.filter(|it| it.name.len().abs_diff(name.len()) <= TYPOS_MAX);
    let (typos, meant) = similar.map(|it| (strsim::osa_distance(name, it.name), it.name)).min()?;
    (typos <= TYPOS_MAX).then_some(meant)
}

/// The same for the part of a name after `listener.name.NAME.` and a SASL mechanism. Plugins have other names there.
pub fn meant_for_listener(name: &str) -> Option<&'static str> {
    let rest = name.strip_prefix("listener.name.").filter(|_| find_prefixed(name).is_none())?;
    rest.match_indices('.').find_map(|(at, _)| meant(rest.get(at + 1..)?))
}

/// The setting with this name, if it is Quorate's own and can change at run time. Brokers do not know these, so the controller
/// checks their values.
pub fn find_own_dynamic(name: &str) -> Option<&'static Setting> {
    find(name).filter(|it| {
        it.listing == Listing::NameOnly && it.is_dynamic && name.starts_with("quorate.")
    })
}

/// Whether an older Kafka had a node setting with this name.
pub fn is_retired(name: &str) -> bool {
    RETIRED.lines().any(|retired| retired == name)
}

/// Whether Kafka 4.4 has added this setting of topics or groups. Kafka 4.3 leaves it out of its snapshots.
/// Source: `configNames` of `LogConfig` and `GroupConfig` in 4.3.1 and 4.4.0.
pub fn is_new_in_4_4(name: &str) -> bool {
    const NAMES: [&str; 6] = [
        "max.decompressed.message.bytes",
        "streams.acceptable.recovery.lag",
        "streams.assignor.name",
        "streams.num.warmup.replicas",
        "streams.rack.aware.assignment.tags",
        "streams.task.offset.interval.ms",
    ];
    NAMES.contains(&name)
        || name.ends_with(".assignor.offload.enable")
        || ["errors.deadletterqueue.", "remote.copy.lag."].iter().any(|it| name.starts_with(it))
}

/// Whether this is a broker's number of threads. Kafka accepts only half to twice the present number. A broker that starts in KRaft
/// mode compares the dynamic value with its file, and if it refuses one, it ignores all dynamic settings.
pub fn is_thread_count(name: &str) -> bool {
    name.contains(".thread") || name == "num.replica.fetchers"
}

/// Whether the value of a node setting must not be shown: passwords, and settings that this release does not know.
pub fn is_secret(name: &str) -> bool {
    !is_rate(name)
        && find_prefixed(name).or_else(|| find_own_dynamic(name)).is_none_or(Setting::is_secret)
}

/// Whether a setting may contain a secret, according to its name. The match is broad, because hiding too much is
/// safer.
pub fn may_hold_secret(name: &str) -> bool {
    let lower = name.to_ascii_lowercase();
    ["password", "secret", "jaas", "token", "credential", ".key"]
        .iter()
        .any(|part| lower.contains(part))
}

/// Whether tools hide the value of a setting. The name counts for all resource types, because people confuse them.
pub fn is_hidden(name: &str, is_of_broker: bool) -> bool {
    may_hold_secret(name) || (is_of_broker && is_secret(name))
}

/// Replication rates. Brokers accept them through IncrementalAlterConfigs, but not in their file.
pub fn is_rate(name: &str) -> bool {
    matches!(
        name,
        "leader.replication.throttled.rate"
            | "follower.replication.throttled.rate"
            | "replica.alter.log.dirs.io.max.bytes.per.second"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique() {
        assert_eq!(NODES.len(), read_by_controllers().count() + BROKERS.len());
        for name in RETIRED.lines() {
            assert!(find(name).is_none(), "{name}");
        }
    }

    #[test]
    fn every_default_is_an_allowed_value() {
        for setting in nodes().chain(read_by_balancers()) {
            if let Some(default) = setting.default {
                assert_eq!(setting.check(default), Ok(()), "{}", setting.name);
            }
        }
    }

    #[test]
    fn only_broker_settings_have_no_doc() {
        assert!(read_by_controllers().chain(read_by_balancers()).all(|it| it.doc.is_some()));
        assert!(BROKERS.iter().all(|it| it.doc.is_none()));
    }

    #[test]
    fn topics_and_groups_fall_back_on_known_settings() {
        let names = TOPIC.iter().flat_map(|it| it.synonyms).map(|(name, _)| *name);
        for name in names.chain(GROUP.iter().filter_map(|it| group_synonym(it.name))) {
            assert!(find_in_kafka(name).is_some(), "{name}");
        }
    }

    #[test]
    fn long_prefix_costs_few_lookups() {
        let prefix = format!("listener.name.{}", "ü.".repeat(10_000));
        assert!(end_of(&prefix).matches('.').count() < 100);
        for it in nodes().filter(|it| find_in_kafka(it.name).is_some()) {
            assert_eq!(
                find_prefixed(&format!("{prefix}{}", it.name)).map(|it| it.name),
                Some(it.name)
            );
        }
    }

    #[test]
    fn prefixed_names_are_found() {
        let name = "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config";
        assert!(find_prefixed(name).is_some_and(Setting::is_secret));
        assert!(find_prefixed("listener.name.plain").is_none());
        assert!(find_prefixed("no.such.setting").is_none());
    }
}

#[cfg(test)]
#[test]
fn typing_error_in_a_setting_of_the_balancer_is_noticed() {
    assert_eq!(meant("quorate.balancer.enabled"), Some("quorate.balancer.enable"));
    assert_eq!(meant("quorate.balancer.staled.ms"), Some("quorate.balancer.stalled.ms"));
    assert!(is_known("self.healing.enabled") && !is_ignored("self.healing.enabled"));
}

//! Configurations whose values are lists.

use quorate_config::Setting;
use quorate_config::table::{GROUP, TOPIC, find_in, find_in_kafka};
use quorate_metadata::{ConfigResourceKind, Str};
use std::collections::{BTreeMap, BTreeSet};

/// The work of sorting the entries of a list, as the number of bytes that could be checked in that time.
pub(super) fn sorting_cost(list: &str) -> usize {
    const PER_ENTRY: usize = 64;
    list.bytes().filter(|it| *it == b',').count() * PER_ENTRY
}

/// Edits a list exactly as Kafka does: spaces belong to entries, and each mention removes one entry only.
pub(super) fn edit_list(current: &str, named: &str, append: bool) -> String {
    let mut list: Vec<&str> = current.split(',').filter(|it| !it.is_empty()).collect();
    if append {
        let mut known: BTreeSet<&str> = list.iter().copied().collect();
        list.extend(split(named).filter(|part| known.insert(part)));
    } else {
        // Each mention removes one entry.
        let mut named_times: BTreeMap<&str, usize> = BTreeMap::new();
        split(named).for_each(|part| *named_times.entry(part).or_default() += 1);
        list.retain(|part| match named_times.get_mut(part) {
            Some(times) if *times > 0 => {
                *times -= 1;
                false
            }
            _ => true,
        });
    }
    list.join(",")
}

/// Splits like Java: without empty entries at the end, but an empty string is one empty entry.
fn split(text: &str) -> impl Iterator<Item = &str> {
    let kept = text.trim_end_matches(',');
    let count = if kept.is_empty() && !text.is_empty() { 0 } else { usize::MAX };
    kept.split(',').take(count)
}

pub(super) fn is_list(kind: ConfigResourceKind, name: &str) -> bool {
    let setting = match kind {
        ConfigResourceKind::Topic => find_in(TOPIC, name),
        ConfigResourceKind::Group => find_in(GROUP, name),
        ConfigResourceKind::Broker => find_in_kafka(name),
        // Kafka's controller does not treat lists of client metrics as lists.
        ConfigResourceKind::ClientMetrics | ConfigResourceKind::BrokerLogger => None,
    };
    setting.is_some_and(Setting::is_list)
}

/// The initial value of a list that is not set on the resource: Kafka's own default, whatever the cluster or node has.
pub(super) fn fallback(kind: ConfigResourceKind, name: &str) -> Str {
    let default = match kind {
        ConfigResourceKind::Topic => find_in(TOPIC, name).and_then(|it| it.default),
        ConfigResourceKind::Broker => find_in_kafka(name).and_then(|it| it.default),
        _ => None,
    };
    default.map(Str::from).unwrap_or_default()
}

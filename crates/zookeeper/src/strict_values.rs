//! Kafka's controllers accept some values that brokers in ZooKeeper mode cannot parse. Such a broker exits at its next start. So
//! ZooKeeper gets the same value in its plain form.

use quorate_config::{parts, trimmed};

const WHOLE_QUOTAS: [&str; 3] =
    ["producer_byte_rate", "consumer_byte_rate", "connection_creation_rate"];
const REPLICA_LISTS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
const RATES: [&str; 3] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// A quota that must be a whole number may be slightly above one.
pub(crate) fn plain_quota(key: &str, limit: f64) -> f64 {
    if WHOLE_QUOTAS.contains(&key) { limit.trunc() } else { limit }
}

/// A list of replicas may have blanks and empty entries, and a rate may have blanks around it.
pub(crate) fn plain_setting(name: &str, value: &str) -> String {
    match REPLICA_LISTS.contains(&name) {
        true => parts(value).collect::<Vec<_>>().join(","),
        false if RATES.contains(&name) => trimmed(value).to_owned(),
        false => value.to_owned(),
    }
}

#[cfg(test)]
#[test]
fn rates_are_written_without_blanks() {
    assert_eq!(RATES.map(|name| plain_setting(name, " 10\t")), ["10"; 3]);
    assert_eq!(plain_setting("plugin.password", " 10"), " 10");
}

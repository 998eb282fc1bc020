//! Kafka's controllers accept some values that brokers in ZooKeeper mode cannot parse. Such a broker exits at its next start. So
//! ZooKeeper gets the same value in its plain form.

use quorate_config::parts;

const WHOLE_QUOTAS: [&str; 3] =
    ["producer_byte_rate", "consumer_byte_rate", "connection_creation_rate"];
const REPLICA_LISTS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

/// A quota that must be a whole number may be slightly above one.
pub(crate) fn plain_quota(key: &str, limit: f64) -> f64 {
    if WHOLE_QUOTAS.contains(&key) { limit.trunc() } else { limit }
}

/// A list of replicas may have blanks and empty entries.
pub(crate) fn plain_setting(name: &str, value: &str) -> String {
    match REPLICA_LISTS.contains(&name) {
        true => parts(value).collect::<Vec<_>>().join(","),
        false => value.to_owned(),
    }
}

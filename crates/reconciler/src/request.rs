//! Converts the spec of a `KafkaRebalance` to a request of the balancer's REST API.

use quorate_base::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt::Write;

/// The spec of a `KafkaRebalance`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RebalanceSpec {
    /// What to do.
    pub mode: Mode,
    /// The brokers to fill or to empty.
    pub brokers: Vec<NodeId>,
    /// The disks to empty, in mode `remove-disks`.
    pub move_replicas_off_volumes: Vec<VolumesOfBroker>,
    /// Goals by name, the most important first. Empty: the balancer's own.
    pub goals: Vec<String>,
    /// Whether a plan may violate hard goals.
    pub skip_hard_goal_check: bool,
    /// Whether replicas only move between the disks of their broker.
    pub rebalance_disk: bool,
    /// A regular expression: topics that stay as they are.
    pub excluded_topics: Option<String>,
    /// How many replicas a broker may receive or send at a time.
    pub concurrent_partition_movements_per_broker: Option<u32>,
    /// How many replicas may move between the disks of a broker at a time.
    pub concurrent_intra_broker_partition_movements: Option<u32>,
    /// How many leaders may change at a time.
    pub concurrent_leader_movements: Option<u32>,
    /// Bytes per second that moves may use.
    pub replication_throttle: Option<u64>,
    /// The order of the moves.
    pub replica_movement_strategies: Vec<String>,
}

/// What a rebalance does.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    /// Spreads the load over all brokers.
    #[default]
    Full,
    /// Fills new brokers.
    AddBrokers,
    /// Empties brokers.
    RemoveBrokers,
    /// Empties disks.
    RemoveDisks,
}

/// Disks of one broker.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumesOfBroker {
    /// The broker.
    pub broker_id: NodeId,
    /// The ids of its volumes.
    pub volume_ids: Vec<u32>,
}

/// A request to plan or execute a rebalance.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RebalanceRequest {
    /// Endpoint and parameters, such as `remove_broker?brokerid=3`, without `dryrun`.
    pub path: String,
    /// The brokers that it empties.
    #[serde(default)]
    pub emptied_brokers: BTreeSet<NodeId>,
    /// The brokers that it fills.
    #[serde(default)]
    pub filled_brokers: BTreeSet<NodeId>,
    /// Whether replicas only move between the disks of their broker.
    #[serde(default)]
    pub is_within_brokers: bool,
}

impl RebalanceSpec {
    /// The request for this spec. The error names the field and says what to change.
    pub fn request(&self) -> Result<RebalanceRequest, String> {
        let mut path = match self.mode {
            Mode::Full => "rebalance?",
            Mode::AddBrokers => "add_broker?",
            Mode::RemoveBrokers => "remove_broker?",
            Mode::RemoveDisks => "remove_disks?",
        }
        .to_owned();
        if self.mode == Mode::RemoveDisks {
            let disks = self.disks();
            if disks.is_empty() {
                return Err("spec.moveReplicasOffVolumes names no volume; add one".to_owned());
            }
            parameter(&mut path, "brokerid_and_logdirs", &disks.join(","));
            return Ok(self.with_path(path));
        }
        if self.rebalance_disk && !self.goals.is_empty() {
            return Err(
                "spec.rebalanceDisk cannot be combined with spec.goals; remove one".to_owned()
            );
        }
        let names_brokers = matches!(self.mode, Mode::AddBrokers | Mode::RemoveBrokers);
        if names_brokers {
            if self.brokers.is_empty() {
                return Err("spec.brokers is empty; name the brokers".to_owned());
            }
            parameter(&mut path, "brokerid", &join(&self.brokers));
        }
        parameter(&mut path, "skip_hard_goal_check", &self.skip_hard_goal_check.to_string());
        if self.mode == Mode::Full {
            parameter(&mut path, "rebalance_disk", &self.rebalance_disk.to_string());
        }
        let numbers = [
            (
                "concurrent_partition_movements_per_broker",
                self.concurrent_partition_movements_per_broker.map(u64::from),
            ),
            (
                "concurrent_intra_broker_partition_movements",
                self.concurrent_intra_broker_partition_movements
                    .filter(|_| self.mode == Mode::Full)
                    .map(u64::from),
            ),
            ("concurrent_leader_movements", self.concurrent_leader_movements.map(u64::from)),
            ("replication_throttle", self.replication_throttle),
        ];
        for (name, value) in numbers {
            if let Some(value) = value {
                parameter(&mut path, name, &value.to_string());
            }
        }
        let texts = [
            ("excluded_topics", self.excluded_topics.clone().unwrap_or_default()),
            ("goals", self.goals.join(",")),
            ("replica_movement_strategies", self.replica_movement_strategies.join(",")),
        ];
        for (name, value) in texts.iter().filter(|(_, value)| !value.is_empty()) {
            parameter(&mut path, name, value);
        }
        Ok(self.with_path(path))
    }

    fn with_path(&self, path: String) -> RebalanceRequest {
        let of = |mode| self.brokers.iter().copied().filter(|_| self.mode == mode).collect();
        RebalanceRequest {
            path,
            emptied_brokers: of(Mode::RemoveBrokers),
            filled_brokers: of(Mode::AddBrokers),
            is_within_brokers: self.mode == Mode::RemoveDisks
                || (self.mode == Mode::Full && self.rebalance_disk),
        }
    }

    /// The log directories to empty, as the balancer expects them.
    fn disks(&self) -> Vec<String> {
        let mut disks = Vec::new();
        for VolumesOfBroker { broker_id, volume_ids } in &self.move_replicas_off_volumes {
            for volume in volume_ids {
                disks
                    .push(format!("{broker_id}-/var/lib/kafka/data-{volume}/kafka-log{broker_id}"));
            }
        }
        disks
    }
}

/// Ids with commas between them.
pub(crate) fn join<'a>(ids: impl IntoIterator<Item = &'a NodeId>) -> String {
    ids.into_iter().map(NodeId::to_string).collect::<Vec<_>>().join(",")
}

/// Appends a parameter, escaped for a URL.
fn parameter(path: &mut String, name: &str, value: &str) {
    if !path.ends_with('?') {
        path.push('&');
    }
    path.push_str(name);
    path.push('=');
    for byte in value.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'.' | b'-' | b'_' | b',' | b'/' => {
                path.push(char::from(byte));
            }
            _ => {
                // Writing to a string cannot fail.
                let _ = write!(path, "%{byte:02X}");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(json: &str) -> RebalanceSpec {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn specs_become_requests() {
        for (json, path) in [
            ("{}", "rebalance?skip_hard_goal_check=false&rebalance_disk=false"),
            (
                r#"{"mode":"remove-brokers","brokers":[3,4],"replicationThrottle":1000}"#,
                "remove_broker?brokerid=3,4&skip_hard_goal_check=false&replication_throttle=1000",
            ),
            (
                r#"{"mode":"add-brokers","brokers":[5],"excludedTopics":"a b|c","goals":["X","Y"]}"#,
                "add_broker?brokerid=5&skip_hard_goal_check=false&excluded_topics=a%20b%7Cc&goals=X,Y",
            ),
            (
                r#"{"mode":"remove-disks","moveReplicasOffVolumes":[{"brokerId":0,"volumeIds":[1,2]}]}"#,
                "remove_disks?brokerid_and_logdirs=0-/var/lib/kafka/data-1/kafka-log0,\
                 0-/var/lib/kafka/data-2/kafka-log0",
            ),
        ] {
            assert_eq!(spec(json).request().unwrap().path, path, "{json}");
        }
    }

    #[test]
    fn impossible_specs_name_the_field() {
        for (json, field) in [
            (r#"{"mode":"remove-brokers"}"#, "spec.brokers"),
            (r#"{"mode":"remove-disks"}"#, "spec.moveReplicasOffVolumes"),
            (r#"{"rebalanceDisk":true,"goals":["X"]}"#, "spec.rebalanceDisk"),
        ] {
            assert!(spec(json).request().unwrap_err().contains(field), "{json}");
        }
    }
}

//! Converts the spec of a `KafkaRebalance` to a request of the balancer's REST API.

use crate::shape::Volume;
use quorate_base::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

/// Parameters that `spec.config` cannot set: the operator sets them, or they would bypass the queue.
const RESERVED: [&str; 11] = [
    "only_proposed",
    "seen_proposal",
    "dryrun",
    "json",
    "verbose",
    "super_verbose",
    "brokerid",
    "brokerid_and_logdirs",
    "operator_epoch",
    "review_id",
    "stop_ongoing_execution",
];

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
    /// The brokers or volumes. It replaces `brokers` and `move_replicas_off_volumes`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<VolumesOfBroker>,
    /// Parameters of the balancer's REST API. Each replaces the older field with the same meaning.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub config: BTreeMap<String, String>,
    /// Instead of what the mode says, this topic gets this number of replicas.
    #[serde(skip)]
    pub topic_replicas: Option<(String, i16)>,
    /// Why the stored spec cannot be read. Then nothing is requested.
    #[serde(skip)]
    pub unreadable: Option<String>,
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
    #[serde(default)]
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
    /// The volumes that it empties, each with its broker.
    #[serde(default)]
    pub emptied_disks: BTreeSet<(NodeId, u32)>,
    /// Whether replicas only move between the disks of their broker.
    #[serde(default)]
    pub is_within_brokers: bool,
}

impl RebalanceSpec {
    /// The same settings for this mode and these brokers.
    pub(crate) fn for_brokers(&self, mode: Mode, brokers: &BTreeSet<NodeId>) -> RebalanceSpec {
        let brokers = brokers.iter().copied().collect();
        RebalanceSpec { mode, brokers, nodes: Vec::new(), ..self.clone() }
    }

    /// The request for this spec. The error names the field and says what to change.
    pub fn request(&self) -> Result<RebalanceRequest, String> {
        if let Some(why) = &self.unreadable {
            return Err(format!("the spec cannot be read: {why}; correct it"));
        }
        let (mut path, mut parameters) = (self.target()?, self.older_parameters());
        for (name, value) in self.config() {
            parameters.retain(|(older, _)| *older != name);
            parameters.push((name, value.to_owned()));
        }
        let value = |name: &str| parameters.iter().find(|(it, _)| it == name).map(|(_, it)| it);
        let of_disks =
            value("rebalance_disk").is_some_and(|it| it.trim().eq_ignore_ascii_case("true"));
        if of_disks && value("goals").is_some() {
            return Err("spec.rebalanceDisk cannot be combined with goals; remove one".to_owned());
        }
        parameters.iter().for_each(|(name, value)| parameter(&mut path, name, value));
        let of = |mode| self.brokers().into_iter().filter(|_| self.mode == mode).collect();
        Ok(RebalanceRequest {
            path,
            emptied_brokers: of(Mode::RemoveBrokers),
            filled_brokers: of(Mode::AddBrokers),
            emptied_disks: self.disks(),
            is_within_brokers: self.mode == Mode::RemoveDisks
                || (self.mode == Mode::Full && of_disks),
        })
    }

    /// The endpoint, with the brokers, disks or topic that it works on.
    fn target(&self) -> Result<String, String> {
        let with = |endpoint: &str, parameters: &[(&str, &str)]| {
            let mut path = format!("{endpoint}?");
            parameters.iter().for_each(|(name, value)| parameter(&mut path, name, value));
            Ok(path)
        };
        let brokers = join(&self.brokers());
        let directory = |(id, volume): (NodeId, u32)| {
            format!("{id}-{}", Volume::log_directory(&Volume::name_of(volume), id))
        };
        let disks = self.disks().into_iter().map(directory).collect::<Vec<_>>().join(",");
        let why = match (self.mode, &self.topic_replicas) {
            (Mode::Full, _) if !self.nodes.is_empty() => {
                "spec.nodes cannot be used in mode full; remove it, or set spec.mode"
            }
            (Mode::Full, Some((topic, replicas))) => {
                // The balancer reads a regular expression.
                let topic = topic.replace('.', "\\.");
                return with(
                    "topic_configuration",
                    &[("topic", &topic), ("replication_factor", &replicas.to_string())],
                );
            }
            (Mode::Full, None) => return with("rebalance", &[]),
            (Mode::RemoveDisks, _) if self.nodes.iter().any(|it| it.volume_ids.is_empty()) => {
                "an entry of spec.nodes has no volumeIds; name the volumes to empty"
            }
            (Mode::RemoveDisks, _) if disks.is_empty() => {
                "spec.nodes and spec.moveReplicasOffVolumes name no volume; add one"
            }
            (Mode::RemoveDisks, _) => {
                return with("remove_disks", &[("brokerid_and_logdirs", &disks)]);
            }
            _ if brokers.is_empty() => "spec.nodes and spec.brokers are empty; name the brokers",
            (Mode::AddBrokers, _) => return with("add_broker", &[("brokerid", &brokers)]),
            (Mode::RemoveBrokers, _) => return with("remove_broker", &[("brokerid", &brokers)]),
        };
        Err(why.to_owned())
    }

    /// The fields that `spec.config` replaces: the name, the parameter, and the value if the field is set. As in Strimzi, 0 means
    /// the default.
    fn older_fields(&self) -> [(&'static str, &'static str, Option<String>); 9] {
        let flag = |it: bool| it.then(|| it.to_string());
        let count = |it: Option<u32>| it.filter(|it| *it > 0).map(|it| it.to_string());
        let text = |it: String| Some(it).filter(|it| !it.is_empty());
        let throttle = self.replication_throttle.filter(|it| *it > 0).map(|it| it.to_string());
        [
            ("skipHardGoalCheck", "skip_hard_goal_check", flag(self.skip_hard_goal_check)),
            ("rebalanceDisk", "rebalance_disk", flag(self.rebalance_disk)),
            (
                "concurrentPartitionMovementsPerBroker",
                "concurrent_partition_movements_per_broker",
                count(self.concurrent_partition_movements_per_broker),
            ),
            (
                "concurrentIntraBrokerPartitionMovements",
                "concurrent_intra_broker_partition_movements",
                count(self.concurrent_intra_broker_partition_movements),
            ),
            (
                "concurrentLeaderMovements",
                "concurrent_leader_movements",
                count(self.concurrent_leader_movements),
            ),
            ("replicationThrottle", "replication_throttle", throttle),
            ("excludedTopics", "excluded_topics", self.excluded_topics.clone().and_then(text)),
            ("goals", "goals", text(self.goals.join(","))),
            (
                "replicaMovementStrategies",
                "replica_movement_strategies",
                text(self.replica_movement_strategies.join(",")),
            ),
        ]
    }

    /// The parameters from the older fields that the mode has.
    fn older_parameters(&self) -> Vec<(String, String)> {
        if self.mode == Mode::RemoveDisks || self.topic_replicas.is_some() {
            return Vec::new();
        }
        let parameter = |(_, name, value): (_, &str, Option<String>)| {
            let is_of_disks = name == "rebalance_disk" || name.starts_with("concurrent_intra");
            let is_flag = name == "rebalance_disk" || name == "skip_hard_goal_check";
            let value = value.or_else(|| is_flag.then(|| false.to_string()))?;
            (self.mode == Mode::Full || !is_of_disks).then(|| (name.to_owned(), value))
        };
        self.older_fields().into_iter().filter_map(parameter).collect()
    }

    /// The entries of `spec.config` that count. The balancer ignores the case of names.
    fn config(&self) -> impl Iterator<Item = (String, &str)> {
        let all = self.config.iter().map(|(name, value)| (name.to_lowercase(), value.as_str()));
        all.filter(|(name, _)| !RESERVED.contains(&name.as_str()))
    }

    /// The fields that have no effect, because they are reserved or a newer field replaces them.
    pub(crate) fn ignored_fields(&self) -> Vec<String> {
        let reserved =
            self.config.keys().filter(|it| RESERVED.contains(&it.to_lowercase().as_str()));
        let mut all: Vec<String> = reserved.map(|it| format!("spec.config.{it}")).collect();
        let of_mode = self.older_parameters();
        for (field, name, _) in self.older_fields().into_iter().filter(|it| it.2.is_some()) {
            if self.config().any(|(it, _)| it == name) {
                all.push(format!("spec.{field} (spec.config.{name} replaces it)"));
            } else if of_mode.iter().all(|(it, _)| it != name) {
                all.push(format!("spec.{field} (this mode does not have it)"));
            }
        }
        let lists = [
            (
                "brokers",
                self.brokers.len(),
                matches!(self.mode, Mode::AddBrokers | Mode::RemoveBrokers),
            ),
            (
                "moveReplicasOffVolumes",
                self.move_replicas_off_volumes.len(),
                self.mode == Mode::RemoveDisks,
            ),
        ];
        for (field, _, has_mode) in lists.into_iter().filter(|(_, length, _)| *length > 0) {
            if !self.nodes.is_empty() {
                all.push(format!("spec.{field} (spec.nodes replaces it)"));
            } else if !has_mode {
                all.push(format!("spec.{field} (this mode does not have it; check spec.mode)"));
            }
        }
        if self.mode != Mode::RemoveDisks && self.nodes.iter().any(|it| !it.volume_ids.is_empty()) {
            all.push("spec.nodes.volumeIds (only mode remove-disks has volumes)".to_owned());
        }
        all
    }

    fn brokers(&self) -> Vec<NodeId> {
        match self.nodes.is_empty() {
            true => self.brokers.clone(),
            false => self.nodes.iter().map(|it| it.broker_id).collect(),
        }
    }

    /// The volumes to empty, each with its broker.
    pub(crate) fn disks(&self) -> BTreeSet<(NodeId, u32)> {
        let nodes =
            if self.nodes.is_empty() { &self.move_replicas_off_volumes } else { &self.nodes };
        let nodes = nodes.iter().filter(|_| self.mode == Mode::RemoveDisks);
        nodes.flat_map(|it| it.volume_ids.iter().map(|volume| (it.broker_id, *volume))).collect()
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
    escape(path, name);
    path.push('=');
    escape(path, value);
}

fn escape(path: &mut String, text: &str) {
    for byte in text.bytes() {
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
    fn newer_fields_win_with_a_warning() {
        let both = spec(
            r#"{"mode":"remove-brokers","brokers":[1],"nodes":[{"brokerId":3}],"replicationThrottle":5,"goals":["X"],
                "config":{"replication_throttle":"7"}}"#,
        );
        let request = both.request().unwrap();
        assert_eq!(
            request.path,
            "remove_broker?brokerid=3&skip_hard_goal_check=false&goals=X&replication_throttle=7"
        );
        assert_eq!(request.emptied_brokers, [NodeId(3)].into());
        let ignored = both.ignored_fields();
        assert!(
            ignored[0].starts_with("spec.replicationThrottle ")
                && ignored[1].starts_with("spec.brokers ")
        );
        let disks = spec(r#"{"mode":"remove-disks","nodes":[{"brokerId":3,"volumeIds":[1]}]}"#);
        assert_eq!(disks.request().unwrap().emptied_disks, [(NodeId(3), 1)].into());
        assert!(
            spec(r#"{"config":{"rebalance_disk":"True"}}"#).request().unwrap().is_within_brokers
        );
    }

    #[test]
    fn field_of_another_mode_gets_a_warning() {
        for (json, field) in [
            (r#"{"brokers":[1]}"#, "spec.brokers"),
            (
                r#"{"mode":"remove-brokers","brokers":[1],"moveReplicasOffVolumes":[{"brokerId":1}]}"#,
                "spec.moveReplicasOffVolumes",
            ),
            (r#"{"mode":"remove-disks","replicationThrottle":5}"#, "spec.replicationThrottle"),
        ] {
            let ignored = spec(json).ignored_fields();
            assert!(ignored.len() == 1 && ignored[0].starts_with(field), "{ignored:?}");
        }
    }

    #[test]
    fn replicas_change_for_one_topic_only() {
        let spec = RebalanceSpec { topic_replicas: Some(("a.b".to_owned(), 1)), ..spec("{}") };
        assert_eq!(
            spec.request().unwrap().path,
            "topic_configuration?topic=a%5C.b&replication_factor=1"
        );
    }

    #[test]
    fn config_cannot_bypass_the_queue() {
        let sly =
            spec(r#"{"config":{"DryRun":"false","operator_epoch":"9","a=b&dryrun":"false"}}"#);
        let path = sly.request().unwrap().path;
        assert!(path.ends_with("&rebalance_disk=false&a%3Db%26dryrun=false"), "{path}");
        assert_eq!(sly.ignored_fields(), ["spec.config.DryRun", "spec.config.operator_epoch"]);
    }

    #[test]
    fn impossible_specs_name_the_field() {
        for (json, field) in [
            (r#"{"mode":"remove-brokers"}"#, "spec.brokers"),
            (r#"{"nodes":[{"brokerId":1}]}"#, "mode full"),
            (r#"{"mode":"remove-disks","nodes":[{"brokerId":1}]}"#, "volumeIds"),
            (r#"{"mode":"remove-disks"}"#, "spec.moveReplicasOffVolumes"),
            (r#"{"rebalanceDisk":true,"goals":["X"]}"#, "spec.rebalanceDisk"),
        ] {
            assert!(spec(json).request().unwrap_err().contains(field), "{json}");
        }
    }
}

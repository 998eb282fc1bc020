//! What is to be compared: the partitions of a cluster, with their replicas.

use quorate_base::{NodeId, Uuid};
use quorate_client::resource_type::TOPIC;
use quorate_client::{Brokers, ClientError, Options, host_port};
use quorate_protocol::messages::describe_configs_request::DescribeConfigsResource;
use quorate_protocol::messages::describe_configs_response::DescribeConfigsResult;
use quorate_protocol::messages::metadata_request::MetadataRequestTopic;
use quorate_protocol::messages::{DescribeConfigsRequest, MetadataRequest};
use quorate_protocol::{ErrorCode, KStr};
use quorate_verify::Cleanup;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use thiserror::Error;

pub(crate) const POLICY: &str = "cleanup.policy";
/// Topics in a request for configurations.
const TOPICS_AT_A_TIME: usize = 500;

/// Why the partitions cannot be listed.
#[derive(Debug, Error)]
pub enum FindError {
    /// There is no such topic.
    #[error("there is no topic {0}")]
    NoTopic(String),
    /// The topic has no such partition, only those below the last number.
    #[error("topic {0} has no partition {1}, only 0 to {2}")]
    NoPartition(String, i32, usize),
    /// The user lacks permissions for the topic. Brokers do not say whether it exists then.
    #[error(
        "the user lacks the permission DESCRIBE for topic {0}. To compare its replicas, it needs DESCRIBE and READ"
    )]
    TopicAccessDenied(String),
    /// The brokers do not respond, or not as expected.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// A partition to compare.
#[derive(Clone, Debug)]
pub struct Target {
    /// The topic's name.
    pub topic: String,
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partition's number.
    pub partition: i32,
    /// The leader, if it has one.
    pub leader: Option<NodeId>,
    /// The brokers with a replica.
    pub replicas: Vec<NodeId>,
    /// Whether the topic is compacted.
    pub cleanup: Cleanup,
}

impl Target {
    /// Whether the result of comparing one target also applies to the other: only the leader and the order of the
    /// replicas may differ.
    pub fn has_same_copies(&self, other: &Target) -> bool {
        self.copies() == other.copies() && self.cleanup == other.cleanup
    }

    /// Identifies the copies.
    pub(crate) fn copies(&self) -> (Uuid, i32, BTreeSet<NodeId>) {
        (self.topic_id, self.partition, self.replicas.iter().copied().collect())
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// The partitions, and the addresses of the brokers.
pub struct Cluster {
    /// The cluster's id.
    pub id: String,
    /// By topic and partition.
    pub targets: Vec<Target>,
    /// `host:port` of the running brokers.
    pub addresses: BTreeMap<NodeId, String>,
    /// What the user should know about the comparison.
    pub note: Option<String>,
}

/// Lists the partitions of a topic, or one of them. Without a topic, all that the user may see.
pub fn find(
    bootstrap: Vec<String>,
    client: &Options,
    topic: Option<&str>,
    partition: Option<i32>,
) -> Result<Cluster, FindError> {
    let brokers = Brokers::connect(bootstrap, client.clone())?;
    let named = topic.map(|name| {
        vec![MetadataRequestTopic { name: Some(KStr::from(name)), ..Default::default() }]
    });
    let request =
        MetadataRequest { topics: named, allow_auto_topic_creation: false, ..Default::default() };
    let metadata = brokers.newest_metadata(request)?;
    let address = |host: &KStr, port| host_port(host.as_str(), port);
    let addresses = metadata
        .brokers
        .iter()
        .map(|it| (NodeId(it.node_id), address(&it.host, it.port)))
        .collect();
    let mut targets = Vec::new();
    for found in metadata.topics {
        let name = found.name.map(|it| it.to_string()).unwrap_or_default();
        match ErrorCode::from_code(found.error_code) {
            Some(ErrorCode::None) => {}
            Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopicException) => {
                return Err(FindError::NoTopic(name));
            }
            Some(ErrorCode::TopicAuthorizationFailed) => {
                return Err(FindError::TopicAccessDenied(name));
            }
            _ => ClientError::check(|| format!("topic {name}"), found.error_code, None)?,
        }
        for it in found.partitions {
            targets.push(Target {
                topic: name.clone(),
                topic_id: found.topic_id,
                partition: it.partition_index,
                leader: NodeId::known(it.leader_id),
                replicas: NodeId::list(&it.replica_nodes),
                cleanup: Cleanup::Unknown,
            });
        }
    }
    if let Some(partition) = partition {
        let count = targets.len();
        targets.retain(|it| it.partition == partition);
        if targets.is_empty() {
            let topic = topic.unwrap_or_default().to_owned();
            return Err(FindError::NoPartition(topic, partition, count.saturating_sub(1)));
        }
    }
    targets.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    let note = read_cleanup(&brokers, &mut targets)?;
    let id = metadata.cluster_id.map(|it| it.to_string()).unwrap_or_default();
    Ok(Cluster { id, targets, addresses, note })
}

/// Asks for these settings of these topics.
pub(crate) fn configs_request(topics: &[String], names: &[&str]) -> DescribeConfigsRequest {
    let resource = |topic: &String| DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: topic.as_str().into(),
        configuration_keys: Some(names.iter().map(|it| KStr::from(*it)).collect()),
        ..Default::default()
    };
    DescribeConfigsRequest {
        resources: topics.iter().map(resource).collect(),
        ..Default::default()
    }
}

/// A setting of a topic, if the user may see it.
pub(crate) fn config_value<'a>(topic: &'a DescribeConfigsResult, name: &str) -> Option<&'a str> {
    let entry = topic.configs.iter().find(|it| it.name.as_str() == name)?;
    entry.value.as_ref().map(KStr::as_str)
}

/// Looks up which topics are compacted. Returns a note about those whose policy the user may not see.
fn read_cleanup(brokers: &Brokers, targets: &mut [Target]) -> Result<Option<String>, ClientError> {
    let mut names: Vec<String> = targets.iter().map(|it| it.topic.clone()).collect();
    names.dedup();
    let mut policies: BTreeMap<String, Cleanup> = BTreeMap::new();
    for names in names.chunks(TOPICS_AT_A_TIME) {
        let results = brokers.call_any(configs_request(names, &[POLICY]))?.results;
        for it in results {
            let Some(policy) = config_value(&it, POLICY) else { continue };
            let is_compacted = policy.contains("compact");
            let cleanup = if is_compacted { Cleanup::Compact } else { Cleanup::Delete };
            policies.insert(it.resource_name.to_string(), cleanup);
        }
    }
    let unknown: Vec<&str> =
        names.iter().filter(|it| !policies.contains_key(*it)).map(String::as_str).collect();
    let note = unknown.first().map(|first| {
        format!(
            "{POLICY} of {} topic(s), such as {first}, is unknown: the user lacks the permission DESCRIBE_CONFIGS. \
             There, a missing record is only reported if no later record has its key",
            unknown.len()
        )
    });
    for target in targets {
        target.cleanup = policies.get(&target.topic).copied().unwrap_or(Cleanup::Unknown);
    }
    Ok(note)
}

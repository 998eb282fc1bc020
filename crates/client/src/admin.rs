use crate::{ClientError, Connection, Options, TopicPartition};
use quorate_protocol::KStr;
use quorate_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use quorate_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use quorate_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use quorate_protocol::messages::describe_quorum_request::{
    DescribeQuorumRequest, PartitionData, TopicData,
};
use quorate_protocol::messages::{
    CreateTopicsResponse, DescribeClusterRequest, DescribeClusterResponse, MetadataRequest,
    MetadataResponse, describe_quorum_response, metadata_request,
};
use std::collections::BTreeMap;

/// The request that describes the quorum of the metadata log.
pub fn quorum_request() -> DescribeQuorumRequest {
    DescribeQuorumRequest {
        topics: vec![TopicData {
            topic_name: KStr::from("__cluster_metadata"),
            partitions: vec![PartitionData { partition_index: 0, ..Default::default() }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// A topic to create.
#[derive(Clone, Debug, Default)]
pub struct NewTopic {
    pub name: String,
    /// Number of partitions; `None` for the cluster's default. Ignored with an assignment.
    pub partitions: Option<i32>,
    /// Replicas of each partition; `None` for the cluster's default. Ignored with an assignment.
    pub replication_factor: Option<i16>,
    /// The brokers of each partition. If empty, the controller chooses them.
    pub assignment: Vec<Vec<i32>>,
    /// Configuration overrides.
    pub configs: Vec<(String, String)>,
}

impl NewTopic {
    /// A topic whose brokers the controller chooses.
    pub fn new(name: impl Into<String>, partitions: i32, replication_factor: i16) -> NewTopic {
        let (partitions, replication_factor) = (Some(partitions), Some(replication_factor));
        NewTopic { name: name.into(), partitions, replication_factor, ..Default::default() }
    }

    /// A topic with these brokers for each partition.
    pub fn assigned(name: impl Into<String>, assignment: Vec<Vec<i32>>) -> NewTopic {
        NewTopic { name: name.into(), assignment, ..Default::default() }
    }
}

/// Administrators' requests to a broker or a controller.
#[derive(Debug)]
pub struct Admin {
    connection: Connection,
}

impl Admin {
    /// Connects to `host:port`.
    pub fn connect(address: &str) -> Result<Admin, ClientError> {
        Ok(Admin { connection: Connection::connect(address, Options::default())? })
    }

    /// Uses an existing connection.
    pub fn over(connection: Connection) -> Admin {
        Admin { connection }
    }

    /// The connection, for requests without a method here.
    pub fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }

    /// Creates topics and returns the raw response.
    pub fn create_topics(
        &mut self,
        topics: &[NewTopic],
        timeout_ms: i32,
        validate_only: bool,
    ) -> Result<CreateTopicsResponse, ClientError> {
        let request = create_topics_request(topics, timeout_ms, validate_only);
        self.connection.call(request)
    }

    /// Creates one topic; an error code becomes [`ClientError::Refused`].
    pub fn create_topic(&mut self, topic: NewTopic) -> Result<(), ClientError> {
        let response = self.create_topics(std::slice::from_ref(&topic), 30_000, false)?;
        for result in &response.topics {
            let what = || format!("create topic {}", result.name);
            ClientError::check(what, result.error_code, result.error_message.as_ref())?;
        }
        Ok(())
    }

    /// Deletes a topic by name.
    pub fn delete_topic(&mut self, name: &str) -> Result<(), ClientError> {
        let request = DeleteTopicsRequest {
            topics: vec![DeleteTopicState { name: Some(KStr::from(name)), ..Default::default() }],
            topic_names: vec![],
            timeout_ms: 30_000,
            ..Default::default()
        };
        let response = self.connection.call(request)?;
        for result in &response.responses {
            ClientError::check(|| format!("delete topic {name}"), result.error_code, None)?;
        }
        Ok(())
    }

    /// Brokers and leaders, from a broker; `None` for all topics.
    pub fn metadata(&mut self, topics: Option<&[&str]>) -> Result<MetadataResponse, ClientError> {
        let request = MetadataRequest {
            topics: topics.map(|names| {
                names
                    .iter()
                    .map(|name| metadata_request::MetadataRequestTopic {
                        name: Some(KStr::from(*name)),
                        ..Default::default()
                    })
                    .collect()
            }),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        self.connection.call(request)
    }

    /// The nodes of a cluster: a broker returns brokers, a controller returns controllers.
    pub fn describe_cluster(
        &mut self,
        endpoint_type: i8,
    ) -> Result<DescribeClusterResponse, ClientError> {
        let request = DescribeClusterRequest { endpoint_type, ..Default::default() };
        let response = self.connection.call(request)?;
        ClientError::check(|| "describe cluster".to_owned(), response.error_code, None)?;
        Ok(response)
    }

    /// The quorum of the metadata log: leader, epoch, high watermark, voters, observers.
    pub fn describe_quorum(
        &mut self,
    ) -> Result<describe_quorum_response::PartitionData, ClientError> {
        self.describe_quorum_and_nodes().map(|(quorum, _)| quorum)
    }

    /// The same with the nodes' endpoints, if the leader returns them.
    pub fn describe_quorum_and_nodes(
        &mut self,
    ) -> Result<
        (describe_quorum_response::PartitionData, Vec<describe_quorum_response::Node>),
        ClientError,
    > {
        let response = self.connection.call(quorum_request())?;
        let what = || "describe quorum".to_owned();
        ClientError::check(what, response.error_code, response.error_message.as_ref())?;
        let partition = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
        let partition = partition.ok_or_else(|| {
            ClientError::Unexpected("DescribeQuorum returned no partition".to_owned())
        })?;
        ClientError::check(what, partition.error_code, partition.error_message.as_ref())?;
        Ok((partition, response.nodes))
    }

    /// Moves partitions to these brokers; `None` cancels a reassignment.
    pub fn reassign(
        &mut self,
        partitions: &BTreeMap<TopicPartition, Option<Vec<i32>>>,
    ) -> Result<(), ClientError> {
        let topic = |((name, index), replicas): (&TopicPartition, &Option<Vec<i32>>)| {
            let partition = ReassignablePartition {
                partition_index: *index,
                replicas: replicas.clone(),
                ..Default::default()
            };
            let (name, partitions) = (name.as_str().into(), vec![partition]);
            ReassignableTopic { name, partitions, ..Default::default() }
        };
        let response = self.connection.call(AlterPartitionReassignmentsRequest {
            topics: partitions.iter().map(topic).collect(),
            ..Default::default()
        })?;
        let what = || "reassign partitions".to_owned();
        ClientError::check(what, response.error_code, response.error_message.as_ref())?;
        for topic in &response.responses {
            for it in &topic.partitions {
                let what =
                    || format!("reassign partition {} of {}", it.partition_index, topic.name);
                ClientError::check(what, it.error_code, it.error_message.as_ref())?;
            }
        }
        Ok(())
    }
}

pub(crate) fn create_topics_request(
    topics: &[NewTopic],
    timeout_ms: i32,
    validate_only: bool,
) -> CreateTopicsRequest {
    let topics = topics.iter().map(|topic| {
        let assigned = !topic.assignment.is_empty();
        CreatableTopic {
            name: KStr::from(topic.name.as_str()),
            num_partitions: if assigned { -1 } else { topic.partitions.unwrap_or(-1) },
            replication_factor: if assigned { -1 } else { topic.replication_factor.unwrap_or(-1) },
            assignments: (0..)
                .zip(&topic.assignment)
                .map(|(partition_index, brokers)| CreatableReplicaAssignment {
                    partition_index,
                    broker_ids: brokers.clone(),
                    ..Default::default()
                })
                .collect(),
            configs: topic
                .configs
                .iter()
                .map(|(name, value)| CreatableTopicConfig {
                    name: KStr::from(name.as_str()),
                    value: Some(KStr::from(value.as_str())),
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        }
    });
    CreateTopicsRequest {
        topics: topics.collect(),
        timeout_ms,
        validate_only,
        ..Default::default()
    }
}

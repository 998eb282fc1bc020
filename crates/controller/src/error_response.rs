//! The response to a request that failed as a whole, in each API's form: one code at the top, or the same code for
//! every item.

use quorate_protocol::messages::*;
use quorate_protocol::{ErrorCode, ErrorResponse, KStr, Request};
use std::cell::Cell;

/// Only this many items get a message in addition to the code. A request may contain 250,000, and a person reads one.
const MESSAGES_MAX: usize = 1_000;

/// Why a request failed.
pub(crate) struct RequestError {
    code: i16,
    message: Option<KStr>,
    api_version: i16,
    messages_left: Cell<usize>,
}

impl RequestError {
    /// An empty message is left out.
    pub(crate) fn new(error: ErrorCode, message: &str, api_version: i16) -> RequestError {
        RequestError {
            code: error.code(),
            message: (!message.is_empty()).then(|| KStr::from(message)),
            api_version,
            messages_left: Cell::new(MESSAGES_MAX),
        }
    }

    /// The message for one more item.
    fn message(&self) -> Option<KStr> {
        let left = self.messages_left.get().checked_sub(1)?;
        self.messages_left.set(left);
        self.message.clone()
    }
}

/// Only a code, at the top.
pub(crate) fn code<R: Request<Response: ErrorResponse>>(
    _: &R,
    error: &RequestError,
) -> R::Response {
    R::Response::from_error(error.code, None)
}

/// Code and message at the top.
pub(crate) fn message<R: Request<Response: ErrorResponse>>(
    _: &R,
    error: &RequestError,
) -> R::Response {
    R::Response::from_error(error.code, error.message())
}

pub(crate) fn create_topics(
    request: &CreateTopicsRequest,
    error: &RequestError,
) -> CreateTopicsResponse {
    let topic =
        |it: &create_topics_request::CreatableTopic| create_topics_response::CreatableTopicResult {
            name: it.name.clone(),
            error_code: error.code,
            error_message: error.message(),
            ..Default::default()
        };
    CreateTopicsResponse {
        topics: request.topics.iter().map(topic).collect(),
        ..Default::default()
    }
}

pub(crate) fn delete_topics(
    request: &DeleteTopicsRequest,
    error: &RequestError,
) -> DeleteTopicsResponse {
    let named = request.topic_names.iter().map(|name| (Some(name.clone()), Default::default()));
    let listed = request.topics.iter().map(|topic| (topic.name.clone(), topic.topic_id));
    let response = |(name, topic_id)| delete_topics_response::DeletableTopicResult {
        name,
        topic_id,
        error_code: error.code,
        error_message: error.message(),
        ..Default::default()
    };
    DeleteTopicsResponse {
        responses: named.chain(listed).map(response).collect(),
        ..Default::default()
    }
}

pub(crate) fn create_partitions(
    request: &CreatePartitionsRequest,
    error: &RequestError,
) -> CreatePartitionsResponse {
    let topic = |it: &create_partitions_request::CreatePartitionsTopic| {
        create_partitions_response::CreatePartitionsTopicResult {
            name: it.name.clone(),
            error_code: error.code,
            error_message: error.message(),
            ..Default::default()
        }
    };
    CreatePartitionsResponse {
        results: request.topics.iter().map(topic).collect(),
        ..Default::default()
    }
}

pub(crate) fn alter_configs(
    request: &AlterConfigsRequest,
    error: &RequestError,
) -> AlterConfigsResponse {
    let resource = |it: &alter_configs_request::AlterConfigsResource| {
        alter_configs_response::AlterConfigsResourceResponse {
            error_code: error.code,
            error_message: error.message(),
            resource_type: it.resource_type,
            resource_name: it.resource_name.clone(),
            ..Default::default()
        }
    };
    AlterConfigsResponse {
        responses: request.resources.iter().map(resource).collect(),
        ..Default::default()
    }
}

pub(crate) fn incremental_alter_configs(
    request: &IncrementalAlterConfigsRequest,
    error: &RequestError,
) -> IncrementalAlterConfigsResponse {
    let resource = |it: &incremental_alter_configs_request::AlterConfigsResource| {
        incremental_alter_configs_response::AlterConfigsResourceResponse {
            error_code: error.code,
            error_message: error.message(),
            resource_type: it.resource_type,
            resource_name: it.resource_name.clone(),
            ..Default::default()
        }
    };
    IncrementalAlterConfigsResponse {
        responses: request.resources.iter().map(resource).collect(),
        ..Default::default()
    }
}

pub(crate) fn describe_configs(
    request: &DescribeConfigsRequest,
    error: &RequestError,
) -> DescribeConfigsResponse {
    let resource = |it: &describe_configs_request::DescribeConfigsResource| {
        describe_configs_response::DescribeConfigsResult {
            error_code: error.code,
            error_message: error.message(),
            resource_type: it.resource_type,
            resource_name: it.resource_name.clone(),
            ..Default::default()
        }
    };
    DescribeConfigsResponse {
        results: request.resources.iter().map(resource).collect(),
        ..Default::default()
    }
}

pub(crate) fn create_acls(request: &CreateAclsRequest, error: &RequestError) -> CreateAclsResponse {
    let result = |_| create_acls_response::AclCreationResult {
        error_code: error.code,
        error_message: error.message(),
        ..Default::default()
    };
    CreateAclsResponse {
        results: request.creations.iter().map(result).collect(),
        ..Default::default()
    }
}

pub(crate) fn delete_acls(request: &DeleteAclsRequest, error: &RequestError) -> DeleteAclsResponse {
    let result = |_| delete_acls_response::DeleteAclsFilterResult {
        error_code: error.code,
        error_message: error.message(),
        ..Default::default()
    };
    DeleteAclsResponse {
        filter_results: request.filters.iter().map(result).collect(),
        ..Default::default()
    }
}

pub(crate) fn alter_user_scram_credentials(
    request: &AlterUserScramCredentialsRequest,
    error: &RequestError,
) -> AlterUserScramCredentialsResponse {
    let deleted = request.deletions.iter().map(|it| &it.name);
    let mut users: Vec<&KStr> =
        deleted.chain(request.upsertions.iter().map(|it| &it.name)).collect();
    // Each user has one result. But anybody can send 250,000 names, and sorting those would delay the quorum.
    if users.len() <= MESSAGES_MAX {
        users.sort_unstable();
        users.dedup();
    }
    let result =
        |user: &KStr| alter_user_scram_credentials_response::AlterUserScramCredentialsResult {
            user: user.clone(),
            error_code: error.code,
            error_message: error.message(),
            ..Default::default()
        };
    AlterUserScramCredentialsResponse {
        results: users.into_iter().map(result).collect(),
        ..Default::default()
    }
}

/// Kafka's error contains the requested partitions as if they were being reassigned.
pub(crate) fn list_partition_reassignments(
    request: &ListPartitionReassignmentsRequest,
    error: &RequestError,
) -> ListPartitionReassignmentsResponse {
    use list_partition_reassignments_response::{
        OngoingPartitionReassignment, OngoingTopicReassignment,
    };
    let partition = |index: &i32| OngoingPartitionReassignment {
        partition_index: *index,
        ..Default::default()
    };
    let topics = request.topics.iter().flatten().map(|topic| OngoingTopicReassignment {
        name: topic.name.clone(),
        partitions: topic.partition_indexes.iter().map(partition).collect(),
        ..Default::default()
    });
    ListPartitionReassignmentsResponse {
        error_code: error.code,
        error_message: error.message(),
        topics: topics.collect(),
        ..Default::default()
    }
}

pub(crate) fn alter_client_quotas(
    request: &AlterClientQuotasRequest,
    error: &RequestError,
) -> AlterClientQuotasResponse {
    use alter_client_quotas_response::{EntityData, EntryData};
    let entity = |it: &alter_client_quotas_request::EntityData| EntityData {
        entity_type: it.entity_type.clone(),
        entity_name: it.entity_name.clone(),
        ..Default::default()
    };
    let entry = |it: &alter_client_quotas_request::EntryData| EntryData {
        error_code: error.code,
        error_message: error.message(),
        entity: it.entity.iter().map(entity).collect(),
        ..Default::default()
    };
    AlterClientQuotasResponse {
        entries: request.entries.iter().map(entry).collect(),
        ..Default::default()
    }
}

pub(crate) fn elect_leaders(
    request: &ElectLeadersRequest,
    error: &RequestError,
) -> ElectLeadersResponse {
    use elect_leaders_response::{PartitionResult, ReplicaElectionResult};
    let partition = |partition_id: &i32| PartitionResult {
        partition_id: *partition_id,
        error_code: error.code,
        error_message: error.message(),
        ..Default::default()
    };
    let topics = request.topic_partitions.iter().flatten().map(|topic| ReplicaElectionResult {
        topic: topic.topic.clone(),
        partition_result: topic.partitions.iter().map(partition).collect(),
        ..Default::default()
    });
    ElectLeadersResponse {
        // Version 0 has no code at the top, and could not be written with one.
        error_code: if error.api_version == 0 { ErrorCode::None.code() } else { error.code },
        replica_election_results: topics.collect(),
        ..Default::default()
    }
}

pub(crate) fn alter_partition_reassignments(
    request: &AlterPartitionReassignmentsRequest,
    error: &RequestError,
) -> AlterPartitionReassignmentsResponse {
    use alter_partition_reassignments_response::{
        ReassignablePartitionResponse, ReassignableTopicResponse,
    };
    let partition = |it: &alter_partition_reassignments_request::ReassignablePartition| {
        ReassignablePartitionResponse {
            partition_index: it.partition_index,
            error_code: error.code,
            error_message: error.message(),
            ..Default::default()
        }
    };
    let topics = request.topics.iter().map(|topic| ReassignableTopicResponse {
        name: topic.name.clone(),
        partitions: topic.partitions.iter().map(partition).collect(),
        ..Default::default()
    });
    AlterPartitionReassignmentsResponse {
        error_code: error.code,
        error_message: error.message(),
        responses: topics.collect(),
        ..Default::default()
    }
}

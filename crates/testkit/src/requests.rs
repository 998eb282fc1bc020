//! A request for each API of controllers, for tests of authorization and of connections.

use quorate_protocol::messages::*;
use quorate_protocol::{AnyRequest, ApiKey, KStr};

/// The connection itself responds to these: logins and API versions.
pub const OF_THE_EDGE: [ApiKey; 4] =
    [ApiKey::ApiVersions, ApiKey::SaslHandshake, ApiKey::SaslAuthenticate, ApiKey::Envelope];

/// Each API that needs a permission on the cluster, with one item if it has items.
pub fn of_the_cluster() -> Vec<AnyRequest> {
    vec![
        AnyRequest::Fetch(FetchRequest::default()),
        AnyRequest::FetchSnapshot(FetchSnapshotRequest::default()),
        AnyRequest::Vote(VoteRequest::default()),
        AnyRequest::BeginQuorumEpoch(BeginQuorumEpochRequest::default()),
        AnyRequest::EndQuorumEpoch(EndQuorumEpochRequest::default()),
        AnyRequest::DescribeQuorum(DescribeQuorumRequest::default()),
        AnyRequest::AddRaftVoter(AddRaftVoterRequest::default()),
        AnyRequest::RemoveRaftVoter(RemoveRaftVoterRequest::default()),
        AnyRequest::UpdateRaftVoter(UpdateRaftVoterRequest::default()),
        AnyRequest::TransferLeadership(TransferLeadershipRequest::default()),
        AnyRequest::BrokerRegistration(BrokerRegistrationRequest::default()),
        AnyRequest::BrokerHeartbeat(BrokerHeartbeatRequest::default()),
        AnyRequest::AlterPartition(AlterPartitionRequest::default()),
        AnyRequest::AllocateProducerIds(AllocateProducerIdsRequest::default()),
        AnyRequest::ControllerRegistration(ControllerRegistrationRequest::default()),
        AnyRequest::AssignReplicasToDirs(AssignReplicasToDirsRequest::default()),
        AnyRequest::UnregisterBroker(UnregisterBrokerRequest::default()),
        AnyRequest::UnregisterController(UnregisterControllerRequest::default()),
        AnyRequest::UpdateFeatures(UpdateFeaturesRequest::default()),
        AnyRequest::ElectLeaders(ElectLeadersRequest::default()),
        AnyRequest::AlterPartitionReassignments(AlterPartitionReassignmentsRequest::default()),
        AnyRequest::ListPartitionReassignments(ListPartitionReassignmentsRequest::default()),
        AnyRequest::DescribeCluster(DescribeClusterRequest::default()),
        AnyRequest::DescribeAcls(DescribeAclsRequest {
            resource_type_filter: 1,
            pattern_type_filter: 1,
            operation: 1,
            permission_type: 1,
            ..Default::default()
        }),
        AnyRequest::DescribeUserScramCredentials(Default::default()),
        AnyRequest::CreateAcls(CreateAclsRequest {
            creations: vec![create_acls_request::AclCreation {
                resource_type: 2,
                resource_name: KStr::from("orders"),
                resource_pattern_type: 3,
                principal: KStr::from("User:alice"),
                host: KStr::from("*"),
                operation: 3,
                permission_type: 3,
                ..Default::default()
            }],
            ..Default::default()
        }),
        AnyRequest::DeleteAcls(DeleteAclsRequest {
            filters: vec![delete_acls_request::DeleteAclsFilter {
                resource_type_filter: 1,
                pattern_type_filter: 1,
                operation: 1,
                permission_type: 1,
                ..Default::default()
            }],
            ..Default::default()
        }),
        AnyRequest::AlterClientQuotas(AlterClientQuotasRequest {
            entries: vec![Default::default()],
            ..Default::default()
        }),
        AnyRequest::AlterUserScramCredentials(AlterUserScramCredentialsRequest {
            deletions: vec![alter_user_scram_credentials_request::ScramCredentialDeletion {
                name: KStr::from("u"),
                ..Default::default()
            }],
            ..Default::default()
        }),
    ]
}

/// Each API that needs a permission per item: a topic, a broker's settings, a token.
pub fn of_resources() -> Vec<AnyRequest> {
    let topic = || KStr::from("orders");
    vec![
        AnyRequest::CreateTopics(CreateTopicsRequest {
            topics: vec![create_topics_request::CreatableTopic {
                name: topic(),
                num_partitions: 1,
                replication_factor: 1,
                ..Default::default()
            }],
            ..Default::default()
        }),
        AnyRequest::DeleteTopics(DeleteTopicsRequest {
            timeout_ms: 60_000,
            topics: vec![delete_topics_request::DeleteTopicState {
                name: Some(topic()),
                ..Default::default()
            }],
            ..Default::default()
        }),
        AnyRequest::CreatePartitions(CreatePartitionsRequest {
            timeout_ms: 60_000,
            topics: vec![create_partitions_request::CreatePartitionsTopic {
                name: topic(),
                count: 2,
                ..Default::default()
            }],
            ..Default::default()
        }),
        AnyRequest::DescribeConfigs(DescribeConfigsRequest {
            resources: vec![describe_configs_request::DescribeConfigsResource {
                resource_type: 2,
                resource_name: topic(),
                ..Default::default()
            }],
            ..Default::default()
        }),
        AnyRequest::AlterConfigs(AlterConfigsRequest {
            resources: vec![alter_configs_request::AlterConfigsResource {
                resource_type: 2,
                resource_name: topic(),
                ..Default::default()
            }],
            ..Default::default()
        }),
        AnyRequest::IncrementalAlterConfigs(IncrementalAlterConfigsRequest {
            resources: vec![incremental_alter_configs_request::AlterConfigsResource {
                resource_type: 2,
                resource_name: topic(),
                ..Default::default()
            }],
            ..Default::default()
        }),
        AnyRequest::CreateDelegationToken(CreateDelegationTokenRequest::default()),
        AnyRequest::RenewDelegationToken(RenewDelegationTokenRequest::default()),
        AnyRequest::ExpireDelegationToken(ExpireDelegationTokenRequest::default()),
        AnyRequest::DescribeDelegationToken(DescribeDelegationTokenRequest::default()),
    ]
}

/// The first request of a client.
pub fn api_versions() -> AnyRequest {
    AnyRequest::ApiVersions(ApiVersionsRequest {
        client_software_name: "test".into(),
        client_software_version: "1".into(),
        ..Default::default()
    })
}

//! Estimates the memory of responses, for the limits of the controller and of the server.

use quorate_protocol::messages::create_topics_response::CreatableTopicResult;
use quorate_protocol::{AnyResponse, KStr};

/// The approximate memory size of a response that can be much larger than its request.
pub fn listed_bytes(response: &AnyResponse) -> usize {
    const OF_AN_ELEMENT: usize = 64;
    let elements: usize = match response {
        AnyResponse::DescribeAcls(it) => it.resources.iter().map(|it| 1 + it.acls.len()).sum(),
        AnyResponse::DescribeClientQuotas(it) => it.entries.as_ref().map_or(0, |it| it.len()),
        AnyResponse::DescribeConfigs(it) => it.results.iter().map(|it| 1 + it.configs.len()).sum(),
        AnyResponse::DescribeDelegationToken(it) => {
            it.tokens.iter().map(|it| 4 + it.renewers.len()).sum()
        }
        // The response lists all settings of each new topic, even if the request names none.
        AnyResponse::CreateTopics(it) => {
            let configs = |it: &CreatableTopicResult| it.configs.as_ref().map_or(0, Vec::len);
            it.topics.iter().map(|it| 1 + configs(it)).sum()
        }
        // If the request names no partitions, the response lists all of them.
        AnyResponse::ElectLeaders(it) => {
            let topics = &it.replica_election_results;
            topics.iter().map(|it| 1 + it.partition_result.len()).sum()
        }
        AnyResponse::DescribeQuorum(it) => {
            let partitions = it.topics.iter().flat_map(|it| &it.partitions);
            let replicas = partitions.map(|it| it.current_voters.len() + it.observers.len());
            replicas.sum::<usize>() + it.nodes.len()
        }
        AnyResponse::DescribeCluster(it) => it.brokers.len(),
        AnyResponse::DescribeUserScramCredentials(it) => it.results.len(),
        AnyResponse::ListPartitionReassignments(it) => {
            it.topics.iter().map(|it| 1 + it.partitions.len()).sum()
        }
        AnyResponse::AlterPartitionReassignments(it) => {
            it.responses.iter().map(|it| 1 + it.partitions.len()).sum()
        }
        AnyResponse::DeleteAcls(it) => {
            it.filter_results.iter().map(|it| 1 + it.matching_acls.len()).sum()
        }
        _ => 0,
    };
    elements * OF_AN_ELEMENT + text_bytes(response)
}

/// The size of the texts in responses that can repeat a long text many times.
fn text_bytes(response: &AnyResponse) -> usize {
    match response {
        AnyResponse::DescribeConfigs(it) => {
            let configs = it.results.iter().flat_map(|it| &it.configs);
            let synonyms = configs.clone().flat_map(|it| &it.synonyms);
            configs.map(|it| it.name.len() + length(&it.value)).sum::<usize>()
                + synonyms.map(|it| it.name.len() + length(&it.value)).sum::<usize>()
        }
        AnyResponse::DescribeAcls(it) => {
            let names = it.resources.iter().map(|it| it.resource_name.len());
            let acls = it.resources.iter().flat_map(|it| &it.acls);
            names.sum::<usize>() + acls.map(|it| it.principal.len() + it.host.len()).sum::<usize>()
        }
        AnyResponse::DeleteAcls(it) => {
            let acls = it.filter_results.iter().flat_map(|it| &it.matching_acls);
            acls.map(|it| it.resource_name.len() + it.principal.len() + it.host.len()).sum()
        }
        AnyResponse::DescribeUserScramCredentials(it) => {
            it.results.iter().map(|it| it.user.len() + length(&it.error_message)).sum()
        }
        AnyResponse::DescribeClientQuotas(it) => {
            let entities = it.entries.iter().flatten().flat_map(|it| &it.entity);
            entities.map(|it| length(&it.entity_name)).sum()
        }
        AnyResponse::DescribeDelegationToken(it) => {
            let renewers = it.tokens.iter().flat_map(|it| &it.renewers);
            let owners = it
                .tokens
                .iter()
                .map(|it| it.principal_name.len() + it.token_requester_principal_name.len());
            owners.chain(renewers.map(|it| it.principal_name.len())).sum()
        }
        AnyResponse::ElectLeaders(it) => {
            let topics = it.replica_election_results.iter();
            let results = topics.clone().flat_map(|it| &it.partition_result);
            topics.map(|it| it.topic.len()).chain(results.map(|it| length(&it.error_message))).sum()
        }
        AnyResponse::AlterPartitionReassignments(it) => {
            let results = it.responses.iter().flat_map(|it| &it.partitions);
            results.map(|it| length(&it.error_message)).sum()
        }
        AnyResponse::ListPartitionReassignments(it) => {
            it.topics.iter().map(|it| it.name.len()).sum()
        }
        _ => 0,
    }
}

fn length(text: &Option<KStr>) -> usize {
    text.as_ref().map_or(0, |it| it.len())
}

#[cfg(test)]
#[test]
fn stored_names_count_with_their_length() {
    use quorate_protocol::messages::{
        describe_client_quotas_response as quotas, describe_delegation_token_response as tokens,
        describe_user_scram_credentials_response as scram,
    };
    let name = || KStr::from("n".repeat(30_000));
    let results =
        vec![scram::DescribeUserScramCredentialsResult { user: name(), ..Default::default() }];
    let entity = vec![quotas::EntityData { entity_name: Some(name()), ..Default::default() }];
    let entries = Some(vec![quotas::EntryData { entity, ..Default::default() }]);
    let tokens =
        vec![tokens::DescribedDelegationToken { principal_name: name(), ..Default::default() }];
    let responses: [AnyResponse; 3] = [
        scram::DescribeUserScramCredentialsResponse { results, ..Default::default() }.into(),
        quotas::DescribeClientQuotasResponse { entries, ..Default::default() }.into(),
        tokens::DescribeDelegationTokenResponse { tokens, ..Default::default() }.into(),
    ];
    for (index, response) in responses.iter().enumerate() {
        assert!(listed_bytes(response) > 30_000, "response {index}");
    }
}

#[cfg(test)]
#[test]
fn errors_of_partitions_count_with_their_length() {
    use quorate_protocol::messages::{
        alter_partition_reassignments_response as moves, elect_leaders_response as elections,
    };
    let error = || Some(KStr::from("e".repeat(300)));
    let result = elections::PartitionResult { error_message: error(), ..Default::default() };
    let partition_result = vec![result; 100];
    let replica_election_results =
        vec![elections::ReplicaElectionResult { partition_result, ..Default::default() }];
    let result =
        moves::ReassignablePartitionResponse { error_message: error(), ..Default::default() };
    let responses = vec![moves::ReassignableTopicResponse {
        partitions: vec![result; 100],
        ..Default::default()
    }];
    let all: [AnyResponse; 2] = [
        elections::ElectLeadersResponse { replica_election_results, ..Default::default() }.into(),
        moves::AlterPartitionReassignmentsResponse { responses, ..Default::default() }.into(),
    ];
    assert_eq!(all.map(|it| listed_bytes(&it) > 30_000), [true; 2]);
}

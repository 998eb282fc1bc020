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
            let value = |it: &Option<KStr>| it.as_ref().map_or(0, |it| it.len());
            let configs = it.results.iter().flat_map(|it| &it.configs);
            let synonyms = configs.clone().flat_map(|it| &it.synonyms);
            configs.map(|it| it.name.len() + value(&it.value)).sum::<usize>()
                + synonyms.map(|it| it.name.len() + value(&it.value)).sum::<usize>()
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
        _ => 0,
    }
}

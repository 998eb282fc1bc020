//! Work on large requests and responses. Parsing hundreds of thousands of elements takes a good part of a second.
//! Meanwhile the socket threads serve other connections, above all those of other controllers.

use crate::driver::lanes::Client;
use crate::driver::shares::Shares;
use quorate_protocol::messages::create_topics_response::CreatableTopicResult;
use quorate_protocol::{AnyResponse, KStr};
use tokio::sync::Semaphore;

/// Smaller requests are handled at once. Those of controllers are smaller.
pub const SMALL_BYTES: usize = 8 * 1024;
/// Maximum number of large jobs that run at the same time.
const AT_A_TIME: usize = 2;
/// Maximum number of large jobs per client that run at the same time.
const OF_ONE_CLIENT: usize = 1;

/// Limits how much large work runs at the same time.
pub struct LargeWork {
    places: Semaphore,
    shares: Shares,
    /// A response frees memory, so it does not wait behind its client's next requests.
    shares_for_responses: Shares,
}

impl Default for LargeWork {
    fn default() -> LargeWork {
        LargeWork {
            places: Semaphore::new(AT_A_TIME),
            shares: Shares::new(OF_ONE_CLIENT),
            shares_for_responses: Shares::new(OF_ONE_CLIENT),
        }
    }
}

impl LargeWork {
    /// Runs `work` on this many bytes for a client. Large work waits for its turn, and does not block the socket's
    /// thread.
    pub async fn run<T>(
        &self,
        client: impl FnOnce() -> Client,
        bytes: usize,
        work: impl FnOnce() -> T,
    ) -> T {
        if bytes <= SMALL_BYTES {
            return work();
        }
        self.run_as_large(client, work).await
    }

    /// Like [`LargeWork::run`], for work that may be large although its request is small.
    pub async fn run_as_large<T>(
        &self,
        client: impl FnOnce() -> Client,
        work: impl FnOnce() -> T,
    ) -> T {
        self.run_in_turn(&self.shares, client(), work).await
    }

    /// Like [`LargeWork::run`], for the encoding of a response.
    pub async fn encode<T>(
        &self,
        client: impl FnOnce() -> Client,
        bytes: usize,
        work: impl FnOnce() -> T,
    ) -> T {
        if bytes <= SMALL_BYTES {
            return work();
        }
        self.run_in_turn(&self.shares_for_responses, client(), work).await
    }

    async fn run_in_turn<T>(&self, shares: &Shares, client: Client, work: impl FnOnce() -> T) -> T {
        let _own = shares.take(client).await;
        let _place = self.places.acquire().await;
        super::blocking::in_place(work).await
    }
}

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

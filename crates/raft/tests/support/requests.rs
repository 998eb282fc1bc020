//! Administrators' requests, and a node's supported versions.

use super::{CLUSTER, PORT, World, directory};
use crate::replica::{add_request, remove_request};
use quorate_base::{Epoch, NodeId};
use quorate_protocol::AnyResponse;
use quorate_protocol::messages::{
    AddRaftVoterRequest, RemoveRaftVoterRequest, VoteRequest, vote_request,
};
use quorate_raft::{Endpoint, PeerRequest};

impl World {
    /// The node that a call to this host reaches.
    pub(super) fn node_at(&mut self, host: &str) -> Option<NodeId> {
        if host == "balancer" {
            let at = self.prng.below(self.behind_balancer.len() as u64);
            return Some(self.behind_balancer[at as usize]);
        }
        let named = NodeId(host.strip_prefix('n')?.parse().ok()?);
        let node = self.moved.get(&named).copied().unwrap_or(named);
        (!self.unresolved.contains(host)).then_some(node)
    }

    /// Sends a node the request to add node `id` to the voters.
    pub fn add_voter(&mut self, at: NodeId, id: NodeId) -> u64 {
        let own = self.nodes.get(&id).map_or(directory(id), |n| n.config.directory_id);
        let request = AddRaftVoterRequest { voter_directory_id: own, ..add_request(id) };
        self.request(at, 1, PeerRequest::AddRaftVoter(request))
    }

    /// Sends a vote request in the name of `from`, without a log.
    pub fn claim_epoch(&mut self, at: NodeId, from: NodeId, epoch: Epoch) {
        let partition = vote_request::PartitionData {
            replica_id: from.0,
            replica_epoch: epoch,
            ..Default::default()
        };
        let request = VoteRequest {
            cluster_id: Some(CLUSTER.into()),
            voter_id: at.0,
            topics: vec![vote_request::TopicData {
                topic_name: "__cluster_metadata".into(),
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        };
        self.request(at, 2, PeerRequest::Vote(request));
    }

    /// Sends a node the request to remove that voter, with the directory id that the leader knows.
    pub fn remove_voter(&mut self, at: NodeId, id: NodeId) -> u64 {
        let known = self.leader().and_then(|l| self.raft(l).voters().get(id)?.key.directory_id);
        let voter_directory_id = known.unwrap_or_else(|| directory(id));
        let request = RemoveRaftVoterRequest { voter_directory_id, ..remove_request(id) };
        self.request(at, 0, PeerRequest::RemoveRaftVoter(request))
    }
}

pub fn host(id: NodeId) -> String {
    format!("n{id}")
}

pub fn endpoint(id: NodeId) -> Endpoint {
    Endpoint { name: "CONTROLLER".into(), host: host(id), port: PORT }
}

pub fn newest_version(request: &PeerRequest) -> i16 {
    match request {
        PeerRequest::Fetch(_) => 18,
        PeerRequest::Vote(_) | PeerRequest::DescribeQuorum(_) => 2,
        PeerRequest::RemoveRaftVoter(_) | PeerRequest::UpdateRaftVoter(_) => 0,
        _ => 1,
    }
}

/// The response of a node that supports kraft.version `range.0` to `range.1`, and may not be the wanted one.
pub fn api_versions(range: (u16, u16), is_wanted: bool) -> AnyResponse {
    use quorate_protocol::messages::ApiVersionsResponse;
    use quorate_protocol::messages::api_versions_response::SupportedFeatureKey;
    AnyResponse::ApiVersions(ApiVersionsResponse {
        error_code: if is_wanted {
            0
        } else {
            quorate_protocol::ErrorCode::RebootstrapRequired.code()
        },
        supported_features: vec![SupportedFeatureKey {
            name: "kraft.version".into(),
            min_version: range.0 as i16,
            max_version: range.1 as i16,
            ..Default::default()
        }],
        ..Default::default()
    })
}

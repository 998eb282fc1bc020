//! Parts that all responses share: the leader, its epoch, and its endpoint on the listener of the request. Also the
//! checks that all requests share.

use crate::raft::{Cx, Raft};
use crate::role::RoleState;
use crate::{Action, RequestId};
use quorate_base::{Epoch, NodeId, ReplicaKey};
use quorate_protocol::{AnyResponse, ErrorCode, KStr};

/// Name of the topic that holds the metadata log.
pub(crate) const TOPIC: &str = quorate_base::METADATA_TOPIC;

/// The leader as a response names it: none if it has no endpoint on the requester's listener. A leader id without an address makes a Java peer stop fetching until it restarts.
pub(crate) struct NamedLeader {
    pub id: Option<NodeId>,
    pub epoch: i32,
    pub endpoint: Option<(KStr, u16)>,
}

impl NamedLeader {
    /// For a request that was meant for another directory. This replica may belong to another quorum, so the sender
    /// must not learn its epoch or leader. The response repeats the sender's epoch.
    pub fn unrelated(epoch: i32) -> NamedLeader {
        NamedLeader { id: None, epoch, endpoint: None }
    }
}

impl Raft {
    pub(crate) fn leader_for(&self, listener: &str) -> NamedLeader {
        self.leader_in(self.epoch_for_fetcher(None), listener)
    }

    /// Like `leader_for`, in the response to a replica that fetches records or a snapshot in `epoch`.
    pub(crate) fn leader_for_fetcher(
        &self,
        replica: Option<ReplicaKey>,
        epoch: Epoch,
        listener: &str,
    ) -> NamedLeader {
        match self.hides_recovery_from(epoch) {
            true => NamedLeader::unrelated(0),
            false => self.leader_in(self.epoch_for_fetcher(replica), listener),
        }
    }

    pub(crate) fn leader_in(&self, epoch: Epoch, listener: &str) -> NamedLeader {
        let leader = self.known_leader().filter(|_| epoch == self.epoch);
        let endpoint = leader.and_then(|id| {
            let (host, port) = self.endpoint_for(id, listener)?;
            Some((id, KStr::from(host), port))
        });
        match endpoint {
            Some((id, host, port)) => {
                NamedLeader { id: Some(id), epoch, endpoint: Some((host, port)) }
            }
            None => NamedLeader { id: None, epoch, endpoint: None },
        }
    }

    /// A replica's endpoint on the listener with that name.
    fn endpoint_for(&self, id: NodeId, listener: &str) -> Option<(&str, u16)> {
        let named = |e: &&crate::Endpoint| e.name.eq_ignore_ascii_case(listener);
        let endpoint = if id == self.config.node_id {
            self.announced_listeners().iter().find(named)
        } else {
            let told = self.epoch_leader == Some(id);
            let told = told.then(|| self.leader_endpoints.iter().find(named)).flatten();
            let listed = self.voters().get(id).and_then(|v| v.endpoint(listener));
            // Any process may have told the address. If only the listed one works, others get that.
            let has_fetched = matches!(&self.role, RoleState::Follower(it) if it.has_fetched);
            let used = self.leader_address(id).filter(|_| has_fetched);
            let works = |it: &&crate::Endpoint| {
                used.as_ref().is_some_and(|used| (&used.host, used.port) == (&it.host, it.port))
            };
            listed.filter(works).or(told).or(listed)
        }?;
        Some((endpoint.host.as_str(), endpoint.port))
    }

    /// The leader's endpoint on a listener.
    pub fn leader_endpoint(&self, listener: &str) -> Option<(NodeId, &str, u16)> {
        let id = self.known_leader()?;
        self.endpoint_for(id, listener).map(|(host, port)| (id, host, port))
    }

    /// True if the request names this cluster, or none.
    pub(crate) fn is_our_cluster(&self, cluster_id: Option<&KStr>) -> bool {
        cluster_id.is_none_or(|id| id.as_str() == self.config.cluster_id)
    }

    /// The error for a request that only the leader of exactly this epoch may serve; `None` if this replica is that
    /// leader. `fetcher` is the replica that a fetch names.
    pub(crate) fn leader_only(&self, fetcher: Option<ReplicaKey>, epoch: i32) -> Option<ErrorCode> {
        let known = self.epoch_for_fetcher(fetcher);
        if self.hides_recovery_from(epoch) {
            Some(ErrorCode::NotLeaderOrFollower)
        } else if epoch < known {
            Some(ErrorCode::FencedLeaderEpoch)
        } else if epoch > known {
            Some(ErrorCode::UnknownLeaderEpoch)
        } else if !self.is_leader() {
            Some(ErrorCode::NotLeaderOrFollower)
        } else {
            None
        }
    }
}

pub(crate) fn respond(cx: &mut Cx, token: RequestId, response: impl Into<AnyResponse>) {
    cx.push(Action::Respond { token, response: response.into() });
}

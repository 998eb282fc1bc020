//! A voter reports its endpoints and the kraft.version levels that it supports (UpdateRaftVoter, KIP-853).

use crate::handler::AsLeader;
use crate::listeners::voter_endpoints;
use crate::mutant::mutated;
use crate::outcome::error_of;
use crate::pass::Pass;
use crate::peers::{Outstanding, Purpose};
use crate::raft::Cx;
use crate::responses::respond;
use crate::voter_change::voter_key;
use crate::{PeerAddress, PeerRequest, PeerResponse, RequestId, RpcFailure, Voter};
use quorate_base::{NodeId, ReplicaKey};
use quorate_protocol::messages::{
    ApiVersionsRequest, UpdateRaftVoterRequest, UpdateRaftVoterResponse, update_raft_voter_response,
};
use quorate_protocol::own_tags::wanted_directory;
use quorate_protocol::{AnyResponse, ApiKey, ErrorCode};

impl AsLeader<'_> {
    pub(crate) fn handle_update_voter(
        &mut self,
        cx: &mut Cx,
        token: RequestId,
        listener: &str,
        request: &UpdateRaftVoterRequest,
    ) {
        let error = self.update_voter(cx, request).err().unwrap_or(ErrorCode::None);
        let leader = self.leader_for(listener);
        let current_leader = match leader.endpoint {
            Some((host, port)) => update_raft_voter_response::CurrentLeader {
                leader_id: NodeId::or_minus_one(leader.id),
                leader_epoch: leader.epoch,
                host,
                port: i32::from(port),
                ..Default::default()
            },
            None => update_raft_voter_response::CurrentLeader {
                leader_id: -1,
                leader_epoch: leader.epoch,
                ..Default::default()
            },
        };
        let response = UpdateRaftVoterResponse {
            error_code: error.code(),
            current_leader,
            ..Default::default()
        };
        respond(cx, token, AnyResponse::UpdateRaftVoter(response));
    }

    fn update_voter(
        &mut self,
        cx: &mut Cx,
        request: &UpdateRaftVoterRequest,
    ) -> Result<(), ErrorCode> {
        if !self.is_our_cluster(request.cluster_id.as_ref()) {
            return Err(ErrorCode::InconsistentClusterId);
        }
        if let Some(error) = self.leader_only(None, request.current_leader_epoch) {
            return Err(error);
        }
        let key =
            voter_key(NodeId(request.voter_id), request.voter_directory_id).map_err(|(e, _)| e)?;
        let range = &request.kraft_version_feature;
        let level = |level: i16| u16::try_from(level).map_err(|_| ErrorCode::InvalidRequest);
        let listeners =
            voter_endpoints(request.listeners.iter().map(|l| (&l.name, &l.host, l.port)));
        let voter = Voter {
            key,
            listeners: listeners.map_err(|(error, _)| error)?,
            kraft_version_range: (
                level(range.min_supported_version)?,
                level(range.max_supported_version)?,
            ),
        };
        let address = self.default_address(&voter).map_err(|(error, _)| error)?;
        self.must_be_free_to_change().map_err(|(error, _)| error)?;
        let (min, max) = voter.kraft_version_range;
        let level = self.kraft_version();
        if level < min || level > max {
            return Err(ErrorCode::InvalidRequest);
        }
        if !self.voters().contains(key) {
            return Err(ErrorCode::VoterNotFound);
        }
        if key.id == self.config.node_id {
            // A leader writes its own address without a request, and has no pass that the sender would have to show.
            return Err(ErrorCode::InvalidRequest);
        }
        if !self.may_report(cx, key, Pass::read(&request.unknown_tags))
            || !self.responds_at(cx, key.id, &address)
        {
            return Err(ErrorCode::RequestTimedOut);
        }
        if level == 0 {
            // Not written to the log; kept for the upgrade to kraft.version 1.
            self.reported_voters_mut().insert(key.id, voter);
        } else if self.voters().get(key.id) != Some(&voter) {
            if !self.may_move(cx, &voter, address) {
                return Err(ErrorCode::RequestTimedOut);
            }
            let set = self.voters().with(voter);
            self.append_voter_set(cx, &set);
        }
        Ok(())
    }

    /// Whether a report may come from the voter itself. At a new address a voter has no pass yet, so only a voter that still
    /// fetches with its pass has to show it. Another process could otherwise get the voter's next pass, or replace its
    /// directory when kraft.version is raised.
    fn may_report(&self, cx: &Cx, key: ReplicaKey, pass: Option<Pass>) -> bool {
        if self.passes.is_pass_of(key.id, pass) {
            return true;
        }
        let fetches =
            self.passes.is_required(key.id) && self.has_fetched_lately(key.id, cx.now.time);
        let proven = self.proven.get(&key.id).filter(|_| self.kraft_version() == 0);
        !fetches && proven.is_none_or(|directory| key.directory_id == Some(*directory))
    }

    /// Whether a voter responds at the address that it reports. A new address is called first, and the voter
    /// reports it again a little later. With a wrong one in the voter set, no node would find the voter after the next
    /// restart of the leader.
    fn responds_at(&mut self, cx: &mut Cx, id: NodeId, address: &PeerAddress) -> bool {
        self.voter_address(id).as_ref() == Some(address)
            || mutated!(self, TakesReportedAddress)
            || self.check_address(cx, address, Purpose::ProbeAddress)
    }

    pub(crate) fn handle_address_response(
        &mut self,
        cx: &mut Cx,
        call: &Outstanding,
        result: &Result<PeerResponse, RpcFailure>,
    ) {
        let Some(id) = call.to.node else { return };
        if !is_of_wanted_node(result) {
            // A call that is lost says nothing about who is there.
            if result.is_ok() {
                self.forget_address_check(&call.to);
            }
            let who = if result.is_ok() { "another node" } else { "no controller" };
            let why = format!(
                "voter {id} reports a new address, but {who} responds there. The voter set keeps the former address. Check \
                 advertised.listeners on node {id}: it must lead to that node only"
            );
            return self.handle_bad_response(cx, call, &why);
        }
        if self.note_reached(&call.to) {
            self.check_address(cx, &call.to, Purpose::ProbeAddress);
        }
    }
}

/// A request that every controller answers. Another node than this one refuses it (KIP-1242), unless it runs Kafka before 4.4.
/// Only Quorate compares the directory.
pub(crate) fn probe_request(cluster_id: &str, node: ReplicaKey) -> PeerRequest {
    PeerRequest::ApiVersions(ApiVersionsRequest {
        client_software_name: "quorate".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        cluster_id: Some(cluster_id.into()),
        node_id: node.id.0,
        unknown_tags: node.directory_id.map(wanted_directory).unwrap_or_default(),
    })
}

/// Whether the node that [`probe_request`] has named responded.
pub(crate) fn is_of_wanted_node(result: &Result<PeerResponse, RpcFailure>) -> bool {
    result.as_ref().is_ok_and(|it| error_of(it) == 0 && !is_of_other_node(it))
}

/// Whether another node responded to [`probe_request`]. A broker fetches like an observer, so only its APIs show that it cannot vote.
pub(crate) fn is_of_other_node(response: &PeerResponse) -> bool {
    let PeerResponse::ApiVersions(response) = response else { return false };
    response.error_code == ErrorCode::RebootstrapRequired.code()
        || response.api_keys.iter().any(|it| it.api_key == ApiKey::Produce.id())
}

//! What a node shows to others: its committed metadata with raft's summary.

use crate::action::Action;
use crate::node::Node;
use quorate_base::{NodeId, Offset};
use quorate_controller::{OwnLogin, RaftView, ReadView, RequestContext};
use quorate_protocol::ControllerRequest;
use std::sync::Arc;

impl Node {
    /// Publishes the committed metadata and the leader, if they have changed. This comes before all responses since
    /// `begin`, because a client that gets one may read at once.
    pub(crate) fn publish(&mut self, begin: usize, out: &mut Vec<Action>) {
        let (raft, applied) = (self.raft_view(), self.applied.end);
        let is_current = |(view, at): &(ReadView, Offset)| {
            *at == applied && self.controller.is_current(view, &raft)
        };
        if !self.published.as_ref().is_some_and(is_current) {
            let view = self.controller.read_view(raft);
            self.published = Some((view.clone(), applied));
            let response = out[begin..].iter().position(|it| matches!(it, Action::Respond { .. }));
            let at = response.map_or(out.len(), |at| begin + at);
            out.insert(at, Action::Publish { view, applied });
        }
    }

    pub(crate) fn raft_view(&self) -> RaftView {
        RaftView {
            leader: self.raft.leader().map(|(leader, _)| leader),
            epoch: self.raft.epoch(),
            kraft_version: i16::try_from(self.raft.kraft_version())
                .expect("kraft.version is small"),
            voters: self.raft.voters().ids(),
            users: self.voter_users.clone(),
        }
    }

    /// Remembers the user and the address of a voter's requests, so that no change locks it out. Forgets those of removed voters.
    pub(crate) fn note_voter_user(
        &mut self,
        context: &RequestContext,
        request: &ControllerRequest,
    ) {
        let is_voter = |id: &NodeId| self.raft.voters().get(*id).is_some();
        if !self.voter_users.keys().all(is_voter) {
            Arc::make_mut(&mut self.voter_users).retain(|id, _| is_voter(id));
        }
        let ControllerRequest::Fetch(fetch) = request else { return };
        // The user of a forged fetch could not be revoked.
        let Some(id) = self.raft.fetching_voter(fetch) else { return };
        let login = OwnLogin { user: context.principal.clone(), scram: context.scram };
        let seen = (login, context.client_address);
        let is_known = self.voter_users.get(&id) == Some(&seen);
        if !is_known {
            Arc::make_mut(&mut self.voter_users).insert(id, seen);
        }
    }
}

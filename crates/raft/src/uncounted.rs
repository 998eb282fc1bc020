//! A follower whose leader does not count it, because of a wrong setting or address.
//!
//! It may fetch and be caught up. If an operator restarts all controllers with that setting, the quorum loses its majority.

use crate::handler::AsFollower;
use crate::raft::{Cx, Raft};
use crate::role::RoleState;
use crate::uncalled::Calls;
use bytes::Bytes;
use quorate_base::{NodeId, Time};
use quorate_protocol::UnknownTags;
use quorate_protocol::own_tags::LACKS_PASS;

/// The tagged fields which say that this voter has no pass.
pub(crate) fn lacks_pass(voter: NodeId) -> UnknownTags {
    let mut tags = UnknownTags::default();
    tags.insert(LACKS_PASS, Bytes::copy_from_slice(&voter.0.to_be_bytes()));
    tags
}

/// Reads the result of [`lacks_pass`].
pub(crate) fn voter_without_pass(tags: &UnknownTags) -> Option<NodeId> {
    let (_, bytes) = tags.iter().find(|(tag, _)| *tag == LACKS_PASS)?;
    Some(NodeId(i32::from_be_bytes(Bytes::as_ref(bytes).try_into().ok()?)))
}

impl Raft {
    /// The tagged fields of a fetch: this voter's pass if the fetch names it, or the question whether it needs one.
    pub(crate) fn pass_for_fetch(&self, is_named: bool) -> UnknownTags {
        let pass = self.passes.show(self.epoch_leader, self.epoch);
        let is_following = matches!(self.role, RoleState::Follower(_));
        if pass.is_empty() && is_following && self.is_voter() {
            lacks_pass(self.config.node_id)
        } else if is_named {
            pass
        } else {
            UnknownTags::default()
        }
    }

    /// Since when this voter knows that its leader wants a pass, if it has none.
    pub(crate) fn lacks_pass_since(&self) -> Option<Time> {
        let RoleState::Follower(state) = &self.role else { return None };
        let has_pass = self.passes.has_pass_of(state.leader, self.epoch);
        state.needs_pass_since.filter(|_| self.is_voter() && !has_pass)
    }

    /// Why the leader does not count this follower, and what to do.
    pub(crate) fn why_uncounted(&self) -> Option<String> {
        let RoleState::Follower(state) = &self.role else { return None };
        let leader = state.leader;
        let is_waiting = self.lacks_pass_since().is_some();
        self.why_no_address(leader).or_else(|| {
            is_waiting.then(|| {
                format!(
                    "leader {leader} does not count this voter, because none of its calls was accepted here. If that lasts, check that \
                     this node allows the leader's user (super.users, quorate.controller.principals), and that the leader reaches \
                     this node at its address. Stop no other controller before that"
                )
            })
        })
    }

    /// The same for a follower that may have lost records, and does not fetch under its own id yet (`recovery.rs`).
    pub(crate) fn why_anonymous(&self) -> Option<String> {
        let is_anonymous =
            matches!(self.role, RoleState::Follower(_)) && !self.may_fetch_as_voter();
        // Running voters respond within a moment.
        let is_silent = |key| self.voter_address(key).is_some_and(|at| self.peers.is_silent(&at));
        (is_anonymous && self.other_voters().iter().any(|it| is_silent(it.id))).then(|| {
            "this voter may have lost records or votes, so it acknowledges nothing until more voters have responded. Start all \
             controllers"
                .to_owned()
        })
    }

    fn why_no_address(&self, leader: NodeId) -> Option<String> {
        if self.leader_address(leader).is_some() {
            return None;
        }
        let known = match self.voters().get(leader) {
            Some(listed) if self.leader_endpoints.is_empty() => &listed.listeners,
            _ => &self.leader_endpoints,
        };
        let names: Vec<String> =
            known.iter().map(|it| it.name.escape_debug().to_string()).collect();
        (!names.is_empty()).then(|| {
            format!(
                "this node cannot call leader {leader}: its first name in controller.listener.names is {}, but the leader has only \
                 {}. Put a listener first that all controllers have",
                self.config.default_listener,
                names.join(", ")
            )
        })
    }
}

impl AsFollower<'_> {
    /// The leader has responded to a fetch with these tagged fields.
    pub(crate) fn note_needed_pass(&mut self, cx: &Cx, response: &UnknownTags) {
        if let Some(state) = self.state_mut().filter(|_| voter_without_pass(response).is_some()) {
            state.needs_pass_since.get_or_insert(cx.now.time);
            let leader = state.leader;
            if !self.passes.has_pass_of(leader, self.epoch) {
                *self.calls_mut() = Calls::Missing;
            }
        }
    }

    /// Logs why the leader does not count this follower. A pass usually arrives a moment after the first fetch.
    pub(crate) fn report_uncounted(&mut self, cx: &mut Cx) {
        let RoleState::Follower(state) = &self.role else { return };
        let (leader, patience) = (state.leader, self.config.fetch_timeout * 2);
        let is_early = state.needs_pass_since.is_some_and(|it| cx.now.time < it + patience);
        if !is_early && let Some(why) = self.why_uncounted() {
            self.warn_once_a_minute(cx, leader, why);
        }
    }
}

//! Which requests reach raft.
//!
//! The leader logs in at the address of a new voter, so whoever listens there may get its password or token. A broker can forward
//! AddRaftVoter in any user's name, and can give itself any permission that way. But with `quorate.controller.principals`, only a
//! controller can register an address. So all other clients can add a voter only at an address that it has registered.

use crate::action::LogLevel;
use crate::node::Node;
use quorate_base::{NodeId, Time};
use quorate_controller::{
    Action as ControllerAction, RequestContext, anonymous_warning, is_from_controller,
};
use quorate_metadata::Listener;
use quorate_protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse};
use quorate_protocol::{AnyResponse, ControllerRequest, ErrorCode};
use std::time::Duration;

/// The time between two warnings about denied elections. Anyone who reaches the port can cause them.
const WARN_AGAIN: Duration = Duration::from_secs(60);

impl Node {
    /// Without a leader, this node cannot learn of a new ACL. The caller's error code names no reason, because Kafka's controller may
    /// exit on one that it does not expect.
    fn warn_of_denied_election(
        &mut self,
        now: Time,
        context: &RequestContext,
        request: &ControllerRequest,
    ) {
        let is_election =
            matches!(request, ControllerRequest::Vote(_) | ControllerRequest::BeginQuorumEpoch(_));
        let is_due = self.warned_of_denial.is_none_or(|it| now.since(it) >= WARN_AGAIN);
        if !is_election || !is_due || self.raft.leader().is_some() {
            return;
        }
        self.warned_of_denial = Some(now);
        let message = format!(
            "this node has no leader, and has denied an election request of {} from {}. It may have missed the ACL for that user. If \
             that is a controller, add its user to super.users of this node and restart it{}",
            context.principal,
            context.client_address,
            anonymous_warning(&context.principal)
        );
        self.from_controller.push_back(ControllerAction::Log { level: LogLevel::Warn, message });
    }

    /// Lets a request pass to raft, or returns the response that refuses it.
    pub(crate) fn admit(
        &mut self,
        now: Time,
        context: &RequestContext,
        request: &ControllerRequest,
    ) -> Option<AnyResponse> {
        let is_voter = |id| self.raft.voters().get(id).is_some();
        if let Some(response) = self.controller.deny(context, request, is_voter) {
            self.warn_of_denied_election(now, context, request);
            return Some(response);
        }
        self.note_voter_user(context, request);
        match (request, is_from_controller(&self.config.controller, context)) {
            (ControllerRequest::Fetch(fetch), Some(true)) => {
                self.controller_fetches.insert(fetch.fetching_replica(), now);
                None
            }
            (ControllerRequest::AddRaftVoter(request), Some(false)) => {
                let why = self.check_new_voter(now, request).err()?;
                Some(AnyResponse::AddRaftVoter(AddRaftVoterResponse {
                    // Tools try again, and a controller that has just started registers in a moment.
                    error_code: ErrorCode::RequestTimedOut.code(),
                    error_message: Some(why.into()),
                    ..Default::default()
                }))
            }
            _ => None,
        }
    }

    fn check_new_voter(&self, now: Time, request: &AddRaftVoterRequest) -> Result<(), String> {
        let id = NodeId(request.voter_id);
        if !self.raft.is_leader() || self.raft.voters().get(id).is_some() {
            // Raft refuses it without a call.
            return Ok(());
        }
        // A removed controller stays registered, and anybody may have its address now.
        let lately = self.config.raft.fetch_timeout * 2;
        let runs = self.controller_fetches.get(&id).is_some_and(|at| now < *at + lately);
        let Some(registered) = self.committed().cluster.controller(id).filter(|_| runs) else {
            return Err(format!(
                "no controller {id} fetches from the leader and has registered; nothing was changed. Start it with a user of \
                 quorate.controller.principals, wait until it is ready, and try again"
            ));
        };
        let is_registered = |host: &str, port: u16| {
            let is_it = |it: &Listener| it.port == port && it.host.eq_ignore_ascii_case(host);
            registered.listeners.iter().any(is_it)
        };
        if request.listeners.iter().all(|it| is_registered(&it.host, it.port)) {
            return Ok(());
        }
        let shown = |it: &Listener| format!("{}:{}", it.host, it.port);
        let addresses: Vec<String> = registered.listeners.iter().map(shown).collect();
        Err(format!(
            "controller {id} has registered the addresses [{}], but the request names another one; nothing was changed. With \
             quorate.controller.principals, the leader logs in only at registered addresses. Name one of them, or correct \
             advertised.listeners of that controller",
            addresses.join(", ")
        ))
    }
}

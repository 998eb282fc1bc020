use crate::authorize::authorize;
use crate::{
    ControllerConfig, EnvelopeSender, Heartbeats, Operation, OwnLogin, Permissions, RequestContext,
    Resource, TokenSecrets,
};
use quorate_base::{Epoch, NodeId, Now, Prng};
use quorate_metadata::Image;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The input of a decision in addition to the image: time, settings, randomness, broker sessions, raft's summary.
pub struct Env<'a> {
    /// The two clocks, read once for the whole step.
    pub now: Now,
    /// The settings.
    pub config: &'a ControllerConfig,
    /// Seeded randomness, for topic ids and placement.
    pub prng: &'a mut Prng,
    /// Sessions of brokers.
    pub heartbeats: &'a mut Heartbeats,
    /// Delegation tokens by secret, which is how clients identify them.
    pub token_secrets: &'a mut TokenSecrets,
    /// Raft's state of the quorum.
    pub raft: RaftView,
    /// What is already known about the client's permissions.
    pub permissions: Permissions,
}

impl Env<'_> {
    /// Whether the principal may do this, by the ACLs in `image`. Everything is allowed without an authorizer.
    pub fn authorize(
        &self,
        image: &Image,
        context: &RequestContext,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        self.permissions.may(self.config, image, context, operation, &resource)
    }
}

/// See [`Env::authorize`].
pub(crate) fn allowed(
    config: &ControllerConfig,
    image: &Image,
    context: &RequestContext,
    operation: Operation,
    resource: &Resource<'_>,
) -> bool {
    config.authorizer.as_ref().is_none_or(|authorizer| {
        let (principal, address) = (&context.principal, context.client_address);
        authorize(authorizer, &image.acls, principal, address, operation, resource)
    })
}

/// True if the sender of an Envelope may forward requests, as brokers may.
pub(crate) fn may_forward(
    config: &ControllerConfig,
    image: &Image,
    context: &RequestContext,
    sender: &EnvelopeSender,
) -> bool {
    let outer = RequestContext {
        principal: sender.principal.clone(),
        client_address: sender.address,
        ..context.clone()
    };
    allowed(config, image, &outer, Operation::ClusterAction, &Resource::Cluster)
}

/// Raft's state for the controller. The node updates it before each step.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RaftView {
    /// The known leader.
    pub leader: Option<NodeId>,
    /// The current epoch.
    pub epoch: Epoch,
    /// The finalized kraft.version, from control records.
    pub kraft_version: i16,
    /// The voters' ids.
    pub voters: Vec<NodeId>,
    /// The logins with which other voters fetched from this node, and the addresses from which they did.
    pub users: Arc<BTreeMap<NodeId, (OwnLogin, std::net::IpAddr)>>,
}

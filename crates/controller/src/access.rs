//! What is refused before anything is decided: requests without the permission, too early, or too large.

use crate::apis::{Handler, cluster_operation, error_response, handler};
use crate::env::{allowed, may_forward};
use crate::request_size::excess;
use crate::{ControllerConfig, Operation, RaftView, RequestContext, Resource, impostor, lockout};
use quorate_base::NodeId;
use quorate_metadata::Image;
use quorate_protocol::messages::EnvelopeResponse;
use quorate_protocol::{AnyResponse, ControllerRequest, ErrorCode};

/// The state that decides whether a client may send a request.
#[derive(Clone, Copy)]
pub(crate) struct Access<'a> {
    pub(crate) config: &'a ControllerConfig,
    /// Committed metadata, with its ACLs.
    pub(crate) image: &'a Image,
    /// True once the image has all ACLs that existed when this process started.
    pub(crate) acls_loaded: bool,
}

impl Access<'_> {
    /// The error response if the principal may not send the request; `None` if it may.
    pub(crate) fn deny(
        self,
        context: &RequestContext,
        request: &ControllerRequest,
        is_voter: &dyn Fn(NodeId) -> bool,
    ) -> Option<AnyResponse> {
        self.acls_not_loaded(context, request)
            .or_else(|| self.unauthorized(context, request, is_voter))
    }

    /// The response to a request that the principal may not send, or that is too large.
    pub(crate) fn reject(
        self,
        context: &RequestContext,
        request: &ControllerRequest,
    ) -> Option<AnyResponse> {
        let too_early = self.acls_not_loaded(context, request);
        // The voters matter only for fetches, which go to raft.
        if too_early.is_none()
            && let Some(response) = self.unauthorized(context, request, &|_| true)
        {
            return Some(response);
        }
        if let Some(why) = excess(request, context.body_bytes) {
            let (version, error) = (context.api_version, ErrorCode::PolicyViolation);
            return too_early.or_else(|| Some(error_response(request, version, error, &why)));
        }
        // The active controller has all ACLs, so others refer to it instead.
        too_early.filter(|_| handler(request) == Handler::AnyController)
    }

    fn unauthorized(
        self,
        context: &RequestContext,
        request: &ControllerRequest,
        is_voter: &dyn Fn(NodeId) -> bool,
    ) -> Option<AnyResponse> {
        let (config, image) = (self.config, self.image);
        if let Some(sender) = &context.envelope_sender
            && !may_forward(config, image, context, sender)
        {
            // The error belongs to the envelope, not to the request in it.
            return Some(AnyResponse::Envelope(EnvelopeResponse {
                error_code: ErrorCode::ClusterAuthorizationFailed.code(),
                ..Default::default()
            }));
        }
        let operation = cluster_operation(request)?;
        let on_disk = config.acls_on_disk.as_ref().filter(|_| {
            !self.acls_loaded && lockout::is_call_between_controllers(config, context, request)
        });
        let may = |operation| {
            // The image may still be empty. That must not allow everyone.
            let has_acl = || {
                let (user, from, only_acls) =
                    (&context.principal, context.client_address, Default::default());
                crate::authorize::authorize(
                    &only_acls,
                    &image.acls,
                    user,
                    from,
                    operation,
                    &Resource::Cluster,
                )
            };
            allowed(config, on_disk.unwrap_or(image), context, operation, &Resource::Cluster)
                || on_disk.is_some() && has_acl()
        };
        let may_act =
            may(operation) || lockout::compares_quorums(request) && may(Operation::ClusterAction);
        if may_act && !impostor::acts_as_controller(config, image, context, request, is_voter) {
            return None;
        }
        let (error, why) = (ErrorCode::ClusterAuthorizationFailed, "Cluster authorization failed.");
        Some(error_response(request, context.api_version, error, why))
    }

    /// An ACL that is not loaded yet may deny a request. Until all are loaded, every principal except for super users
    /// gets this response, as from Kafka's authorizer.
    fn acls_not_loaded(
        self,
        context: &RequestContext,
        request: &ControllerRequest,
    ) -> Option<AnyResponse> {
        let authorizer = self.config.authorizer.as_ref().filter(|_| !self.acls_loaded)?;
        let sender = context.envelope_sender.as_ref().map(|sender| &sender.principal);
        let is_super = authorizer.is_super_user(&context.principal)
            && sender.is_none_or(|sender| authorizer.is_super_user(sender));
        if is_super
            || matches!(request, ControllerRequest::ApiVersions(_))
            || lockout::is_call_between_controllers(self.config, context, request)
        {
            return None;
        }
        let why =
            "This controller has not read all ACLs yet: until then it serves super users only.";
        Some(error_response(request, context.api_version, ErrorCode::UnknownServerError, why))
    }
}

/// The response to a request that fails as a whole, with Kafka's text for the error.
pub(crate) fn refusal(
    config: &ControllerConfig,
    raft: &RaftView,
    api_version: i16,
    request: &ControllerRequest,
    error: ErrorCode,
) -> AnyResponse {
    let message = match error {
        ErrorCode::NotController => match raft.leader {
            Some(leader) if leader != config.node_id => {
                format!("The active controller appears to be node {leader}.")
            }
            _ => "No controller appears to be active.".to_owned(),
        },
        ErrorCode::PolicyViolation => {
            "Unable to perform excessively large batch operation.".to_owned()
        }
        // Kafka has no text for it.
        ErrorCode::RequestTimedOut => String::new(),
        other => other.message().to_owned(),
    };
    error_response(request, api_version, error, &message)
}

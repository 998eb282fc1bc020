//! Requests that change nothing. Any thread can respond to them with published metadata. So neither a large response nor a slow
//! disk delays anybody else.

use crate::access::{Access, refusal};
use crate::apis::{Effect, Handler, effect, handler};
use crate::contained::contained;
use crate::env::allowed;
use crate::{ControllerConfig, Operation, RaftView, RequestContext, Resource, dispatch};
use quorate_base::{NodeId, Offset};
use quorate_metadata::Image;
use quorate_protocol::{AnyResponse, ControllerRequest, ErrorCode};
use std::sync::Arc;

/// Committed metadata, with everything else that the responses to reads depend on.
#[derive(Clone, Debug)]
pub struct ReadView {
    pub(crate) config: Arc<ControllerConfig>,
    /// The committed metadata.
    pub image: Image,
    /// One past the last record in the image.
    pub offset: Offset,
    /// Raft's summary.
    pub raft: RaftView,
    /// True if this node is the active controller.
    pub is_active: bool,
    /// How many copies of the metadata in ZooKeeper this process has refused.
    pub refused_copies: u64,
    /// The brokers in ZooKeeper mode that have sent a heartbeat since this node became active, or since its copy.
    pub heard_zookeeper_brokers: Vec<NodeId>,
    pub(crate) acls_loaded: bool,
}

impl ReadView {
    /// Whether the response should wait for a leader. An election takes milliseconds.
    ///
    /// Kafka's admin client accepts a response to DescribeCluster without a leader. With `bootstrap.controllers`, it then sends
    /// no new request until its metadata expires, after five minutes. Each call fails until then (seen with 4.3.0).
    pub fn should_wait(&self, request: &ControllerRequest) -> bool {
        // In a new quorum, the log does not contain the controllers before its metadata.version.
        let knows_leader = self.raft.leader.is_some() && self.image.features.has_metadata_version();
        !knows_leader && matches!(request, ControllerRequest::DescribeCluster(_))
    }

    /// Whether a client that is connected to this node may do this with the cluster. Until the ACLs are loaded, only super users
    /// may.
    pub fn allows(&self, context: &RequestContext, operation: Operation) -> bool {
        self.knows_permissions(context)
            && context.envelope_sender.is_none()
            && allowed(&self.config, &self.image, context, operation, &Resource::Cluster)
    }

    /// Whether this node can tell what a client may do. That needs the ACLs, except for a super user.
    pub fn knows_permissions(&self, context: &RequestContext) -> bool {
        let authorizer = self.config.authorizer.as_ref();
        self.acls_loaded || authorizer.is_none_or(|it| it.is_super_user(&context.principal))
    }

    /// The response to a request that [`is_read`]. If a bug prevents it, `report` gets a line for the log.
    pub fn respond(
        &self,
        context: &RequestContext,
        request: &ControllerRequest,
        report: impl FnOnce(String),
    ) -> AnyResponse {
        let refuse = |error| refusal(&self.config, &self.raft, context.api_version, request, error);
        let (config, image) = (&*self.config, &self.image);
        let response = contained(config.survives_panics, || {
            let access = Access { config, image, acls_loaded: self.acls_loaded };
            if let Some(response) = access.reject(context, request) {
                return Some(response);
            }
            if !self.is_active && handler(request) == Handler::ActiveController {
                return Some(refuse(ErrorCode::NotController));
            }
            dispatch::read(self, context, request)
        });
        let why = match response {
            Ok(Some(response)) => return response,
            Ok(None) => "the controller does not handle it".to_owned(),
            Err(why) => why,
        };
        let error = ErrorCode::UnknownServerError;
        report(format!("rejected a {} request with {}: {why}", request.api_key(), error.name()));
        refuse(error)
    }
}

/// Whether a controller responds to this request with committed metadata, and changes nothing.
pub fn is_read(request: &ControllerRequest) -> bool {
    effect(request) == Effect::Nothing
        && matches!(handler(request), Handler::AnyController | Handler::ActiveController)
}

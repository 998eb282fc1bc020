//! Requests that only controllers may send, if the configuration names their principals.
//!
//! Brokers need CLUSTER_ACTION, and Kafka accepts every request of a controller from whoever has it. So the credentials of one
//! broker are enough to vote, to lead, or to acknowledge records as a voter that is down.

use crate::{ControllerConfig, RequestContext};
use quorate_base::NodeId;
use quorate_metadata::Image;
use quorate_protocol::ControllerRequest;

/// Whether a request comes from a controller itself. `None` if the configuration does not name their principals.
pub fn is_from_controller(config: &ControllerConfig, context: &RequestContext) -> Option<bool> {
    let authorizer = config.authorizer.as_ref().filter(|it| !it.controllers.is_empty())?;
    // A broker decides whose name is in an Envelope.
    Some(context.envelope_sender.is_none() && authorizer.may_be_controller(&context.principal))
}

/// Whether this is the request of a controller, from a principal that is not a controller.
pub(crate) fn acts_as_controller(
    config: &ControllerConfig,
    image: &Image,
    context: &RequestContext,
    request: &ControllerRequest,
    is_voter: &dyn Fn(NodeId) -> bool,
) -> bool {
    is_from_controller(config, context) == Some(false) && is_of_controller(image, request, is_voter)
}

fn is_of_controller(
    image: &Image,
    request: &ControllerRequest,
    is_voter: &dyn Fn(NodeId) -> bool,
) -> bool {
    // A removed controller stays registered, and a broker may have its id now.
    let is_controller = |id: NodeId| {
        image.cluster.controller(id).is_some()
            && (is_voter(id) || image.cluster.broker(id).is_none())
    };
    match request {
        ControllerRequest::Vote(_)
        | ControllerRequest::BeginQuorumEpoch(_)
        | ControllerRequest::EndQuorumEpoch(_)
        | ControllerRequest::UpdateRaftVoter(_)
        | ControllerRequest::ControllerRegistration(_) => true,
        ControllerRequest::Fetch(it) => is_controller(it.fetching_replica()),
        ControllerRequest::FetchSnapshot(it) => is_controller(NodeId(it.replica_id)),
        _ => false,
    }
}

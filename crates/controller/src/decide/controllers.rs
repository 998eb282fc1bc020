//! Registrations of controllers, with which tools find them and upgrades know their supported features (KIP-919). From
//! 4.4-IV2 on, an operator can remove one.

use crate::decide::brokers::is_endpoint;
use crate::decide::registration_limits::{invalid_id, too_large, too_many_controllers};
use crate::env::allowed;
use crate::{ControllerConfig, Draft, Env, Operation, RaftView, RequestContext, Resource};
use quorate_base::NodeId;
use quorate_metadata::{Image, Listener};
use quorate_protocol::messages::*;
use quorate_protocol::records::register_controller_record::{
    ControllerEndpoint, ControllerFeature,
};
use quorate_protocol::records::{RegisterControllerRecord, UnregisterControllerRecord};
use quorate_protocol::{ErrorCode, KStr};

/// ControllerRegistration: a controller reports its endpoints and supported features. The newest registration of an id
/// replaces the previous one.
pub fn register_controller(
    _env: &mut Env<'_>,
    draft: &mut Draft,
    _context: &RequestContext,
    request: &ControllerRegistrationRequest,
) -> ControllerRegistrationResponse {
    if !draft.image().features.metadata_version().supports_controller_registration() {
        return ControllerRegistrationResponse {
            error_code: ErrorCode::UnsupportedVersion.code(),
            error_message: Some(KStr::from(
                "The current MetadataVersion is too old to support controller registrations.",
            )),
            ..Default::default()
        };
    }
    let is_strange = |it: &&controller_registration_request::Listener| {
        !is_endpoint(&it.name, &it.host, it.port, it.security_protocol)
    };
    let listeners = request.listeners.iter().map(|it| [&it.name, &it.host]);
    let features = request.features.iter().map(|it| &it.name);
    let too_many = || too_many_controllers(&draft.image().cluster, NodeId(request.controller_id));
    let refused = invalid_id(request.controller_id)
        .or_else(|| too_large(listeners, features, None, &[]))
        .or_else(too_many);
    let refused = refused.or_else(|| {
        let listener = request.listeners.iter().find(is_strange)?;
        let what = "has no host, port 0 or a security protocol that does not exist";
        Some(format!("Listener {} {what}.", listener.name))
    });
    if let Some(why) = refused {
        return ControllerRegistrationResponse {
            error_code: ErrorCode::InvalidRegistration.code(),
            error_message: Some(KStr::from(why)),
            ..Default::default()
        };
    }
    draft.push(RegisterControllerRecord {
        controller_id: request.controller_id,
        incarnation_id: request.incarnation_id,
        // Outside a migration, Kafka 4 drops the flag too.
        zk_migration_ready: request.zk_migration_ready && draft.image().is_migrating(),
        end_points: request
            .listeners
            .iter()
            .map(|it| ControllerEndpoint {
                name: it.name.detached(),
                host: it.host.detached(),
                port: it.port,
                security_protocol: it.security_protocol,
                ..Default::default()
            })
            .collect(),
        features: request
            .features
            .iter()
            .map(|it| ControllerFeature {
                name: it.name.detached(),
                min_supported_version: it.min_supported_version,
                max_supported_version: it.max_supported_version,
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    });
    ControllerRegistrationResponse::default()
}

/// Whether a controller's registration is a leftover of Kafka's combined node: the id is now only a broker's, and the
/// controller next to it votes instead. It would block the very metadata.version that is needed to remove it.
pub fn is_replaced(image: &Image, voters: &[NodeId], id: NodeId) -> bool {
    !voters.contains(&id)
        && image.cluster.broker(id).is_some()
        && quorate_config::combined::controller_id(id).is_some_and(|it| voters.contains(&it))
}

/// UnregisterController: removes the registration of a controller that is gone.
pub fn unregister_controller(
    _env: &mut Env<'_>,
    draft: &mut Draft,
    _context: &RequestContext,
    request: &UnregisterControllerRequest,
) -> UnregisterControllerResponse {
    let id = request.controller_id;
    let refuse = |error: ErrorCode, message: String| UnregisterControllerResponse {
        error_code: error.code(),
        error_message: Some(KStr::from(message)),
        ..Default::default()
    };
    if !draft.image().features.metadata_version().supports_controller_unregistration() {
        return refuse(
            ErrorCode::UnsupportedVersion,
            "The current MetadataVersion is too old to support controller unregistration."
                .to_owned(),
        );
    }
    if draft.image().cluster.controller(NodeId(id)).is_none() {
        return refuse(
            ErrorCode::ControllerIdNotRegistered,
            format!("Controller ID {id} is not currently registered."),
        );
    }
    draft.push(UnregisterControllerRecord { controller_id: id, ..Default::default() });
    UnregisterControllerResponse::default()
}

/// True if this node's registration in the image is missing or outdated.
pub fn needs_registration(image: &Image, config: &ControllerConfig) -> bool {
    if !image.features.metadata_version().supports_controller_registration() {
        return false;
    }
    let own = &config.own_registration;
    image.cluster.controller(config.node_id).is_none_or(|known| {
        known.incarnation_id != own.incarnation_id
            // The image sorts them by name.
            || known.listeners.len() != own.listeners.len()
            || !own.listeners.iter().all(|it| known.listeners.contains(it))
            || known.features != own.features
    })
}

/// The request with which this node registers with the active controller.
pub fn own_registration(config: &ControllerConfig) -> ControllerRegistrationRequest {
    let own = &config.own_registration;
    ControllerRegistrationRequest {
        controller_id: config.node_id.0,
        incarnation_id: own.incarnation_id,
        zk_migration_ready: config.settings.migrates_from_zookeeper,
        listeners: own
            .listeners
            .iter()
            .map(|it| controller_registration_request::Listener {
                name: KStr::from(&it.name),
                host: KStr::from(&it.host),
                port: it.port,
                security_protocol: it.security_protocol,
                ..Default::default()
            })
            .collect(),
        features: own
            .features
            .iter()
            .map(|(name, (min, max))| controller_registration_request::Feature {
                name: KStr::from(name),
                min_supported_version: *min,
                max_supported_version: *max,
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    }
}

/// `EndpointType` of DescribeCluster: brokers.
const ENDPOINT_BROKERS: i8 = 1;
/// `EndpointType` of DescribeCluster: controllers.
const ENDPOINT_CONTROLLERS: i8 = 2;
/// "Not requested" in `ClusterAuthorizedOperations`.
const NO_OPERATIONS: i32 = i32::MIN;
/// All operations on a cluster.
const CLUSTER_OPERATIONS: [Operation; 7] = [
    Operation::Create,
    Operation::Alter,
    Operation::Describe,
    Operation::ClusterAction,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
    Operation::IdempotentWrite,
];

/// The operations that the principal may do on the cluster, one bit each. Empty for principals that may not even
/// describe it.
fn authorized_operations(
    image: &Image,
    config: &ControllerConfig,
    context: &RequestContext,
) -> i32 {
    let may = |it: Operation| allowed(config, image, context, it, &Resource::Cluster);
    let all = CLUSTER_OPERATIONS.into_iter().filter(|it| may(Operation::Describe) && may(*it));
    all.map(|it| 1 << it as i32).sum()
}

/// DescribeCluster from a controller: the registered controllers that have the listener of the request. Any controller
/// responds, active or not.
pub fn describe_cluster(
    image: &Image,
    config: &ControllerConfig,
    raft: &RaftView,
    context: &RequestContext,
    request: &DescribeClusterRequest,
) -> DescribeClusterResponse {
    let refuse = |error: ErrorCode, message: String| DescribeClusterResponse {
        error_code: error.code(),
        error_message: Some(KStr::from(message)),
        ..Default::default()
    };
    // Controllers do not register at such a level, so there would be none to return.
    if !image.features.metadata_version().supports_controller_registration() {
        let why = "Direct-to-controller communication is not supported with the current \
                   MetadataVersion.";
        return refuse(ErrorCode::UnsupportedVersion, why.to_owned());
    }
    match request.endpoint_type {
        ENDPOINT_CONTROLLERS => {}
        ENDPOINT_BROKERS => {
            return refuse(
                match context.api_version {
                    // The client knows neither the kinds of endpoints nor this error.
                    0 => ErrorCode::InvalidRequest,
                    _ => ErrorCode::MismatchedEndpointType,
                },
                "The request was sent to an endpoint of type CONTROLLER, but we wanted an endpoint \
                 of type BROKER"
                    .to_owned(),
            );
        }
        other => {
            return refuse(
                ErrorCode::UnsupportedEndpointType,
                format!("Unsupported endpoint type {other}"),
            );
        }
    }
    let on_listener =
        |listeners: &[Listener]| listeners.iter().find(|it| it.name == *context.listener).cloned();
    DescribeClusterResponse {
        endpoint_type: ENDPOINT_CONTROLLERS,
        cluster_id: KStr::from(&config.cluster_id),
        controller_id: NodeId::or_minus_one(raft.leader),
        brokers: image
            .cluster
            .controllers()
            .filter(|it| !is_replaced(image, &raft.voters, it.id))
            .filter_map(|it| Some((it.id, on_listener(&it.listeners)?)))
            .map(|(id, listener)| describe_cluster_response::DescribeClusterBroker {
                broker_id: id.0,
                host: KStr::from(&listener.host),
                port: i32::from(listener.port),
                ..Default::default()
            })
            .collect(),
        cluster_authorized_operations: match request.include_cluster_authorized_operations {
            true => authorized_operations(image, config, context),
            false => NO_OPERATIONS,
        },
        ..Default::default()
    }
}

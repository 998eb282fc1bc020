//! Only a broker can check its own settings, for example whether it can load a key store. Controllers accept any value. A broker that
//! cannot apply one of its dynamic settings ignores all of them.

use crate::failure::Failure;
use crate::quorum::questions::{self, at_once};
use quorate_base::NodeId;
use quorate_client::{Connection, Quorum, host_port};
use quorate_metadata::{Broker, ConfigResource, ConfigResourceKind, Image};
use quorate_ops::undo::DELETE;
use quorate_protocol::AnyRequest;
use quorate_protocol::messages::IncrementalAlterConfigsRequest;
use quorate_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;

/// How many listeners are tried at the same time.
const AT_ONCE: usize = 16;

/// Lets brokers validate their own settings in this request. Nothing changes.
pub fn check(request: &AnyRequest, image: &Image, quorum: &Quorum) -> Result<(), Failure> {
    let AnyRequest::IncrementalAlterConfigs(request) = request else { return Ok(()) };
    for resource in request.resources.iter().filter(|it| is_for_brokers(it, image)) {
        let mut connection = connect(resource, image, quorum).map_err(|why| {
            Failure::failed(format!(
                "only a broker can check settings of brokers, and none could be asked: {why}\nUse a login that brokers accept too, or \
                 kafka-configs.sh --bootstrap-server. If the setting keeps the broker from running, add --without-broker\nNothing was changed"
            ))
        })?;
        let resources = vec![resource.clone()];
        let check =
            IncrementalAlterConfigsRequest { resources, validate_only: true, ..Default::default() };
        super::send(&mut connection, &check.into(), "Nothing was changed")?;
    }
    Ok(())
}

/// A warning for each broker, or the default of all, whose last dynamic setting this request deletes.
pub fn warnings(request: &AnyRequest, image: &Image) -> Vec<String> {
    let AnyRequest::IncrementalAlterConfigs(request) = request else { return Vec::new() };
    let warning = |it: &AlterConfigsResource| {
        let resource = ConfigResource {
            kind: ConfigResourceKind::Broker,
            name: it.resource_name.as_str().into(),
        };
        let deletes_all = it.configs.iter().all(|it| it.config_operation == DELETE)
            && image.configs.get(&resource)?.keys().count() == it.configs.len();
        deletes_all.then(|| {
            format!(
                "WARNING: {resource} has no other dynamic setting. A broker of Kafka 4 that restarts before its next snapshot then gets the \
                 present values back, also a retention that deletes records. To prevent that, set the right values with kafka-configs.sh instead"
            )
        })
    };
    request.resources.iter().filter(|it| is_for_brokers(it, image)).filter_map(warning).collect()
}

fn is_for_brokers(resource: &AlterConfigsResource, image: &Image) -> bool {
    let is_controller =
        |id| image.cluster.controller(id).is_some() && image.cluster.broker(id).is_none();
    resource.resource_type == ConfigResourceKind::Broker.number()
        && !resource.resource_name.parse().is_ok_and(is_controller)
        && resource.configs.iter().any(|it| !it.name.starts_with("quorate."))
}

/// Connects to the broker that the resource names, or to any for the cluster's defaults. One of its listeners may accept this login.
fn connect(
    resource: &AlterConfigsResource,
    image: &Image,
    quorum: &Quorum,
) -> Result<Connection, String> {
    let named: Option<NodeId> = resource.resource_name.parse().ok();
    let is_wanted = |it: &&Broker| !it.fenced && named.is_none_or(|id| id == it.id);
    let mut why = "none is running".to_owned();
    let listeners = image.cluster.brokers().filter(is_wanted).flat_map(|it| &it.listeners);
    let addresses = Vec::from_iter(listeners.map(|it| host_port(&it.host, it.port)));
    let client = quorum.options();
    for some in addresses.chunks(AT_ONCE) {
        let tried =
            at_once(some.iter().enumerate(), |(at, it)| (at, questions::connect(it, client)));
        for result in tried.into_values() {
            match result {
                Ok(connection) => return Ok(connection),
                Err(error) => why = error,
            }
        }
        if quorum.is_over() {
            return Err(format!("{why}. The time of --timeout-ms is over"));
        }
    }
    Err(why)
}

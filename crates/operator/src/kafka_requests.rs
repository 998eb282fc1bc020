//! The requests that the operator sends to Kafka. Each can be repeated. All functions block.

use crate::disks::cordon_setting;
use crate::kafka_reader::RunningKafka;
use quorate_base::NodeId;
use quorate_client::{Admin, ClientError, Connection, Quorum, first_response};
use quorate_metadata::{ConfigResource, ConfigResourceKind};
use quorate_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use quorate_protocol::messages::{
    AddRaftVoterRequest, IncrementalAlterConfigsRequest, RemoveRaftVoterRequest,
    UnregisterBrokerRequest, UnregisterControllerRequest, UpdateFeaturesRequest,
    add_raft_voter_request, update_features_request,
};
use quorate_reconciler::Change;
use std::collections::BTreeMap;
use std::time::Duration;

/// The setting of a broker with the log directories that get no new replicas.
pub const CORDONED_DIRECTORIES: &str = "cordoned.log.dirs";
/// How long Kafka may work on a request.
pub const TIMEOUT_MS: i32 = 5000;
const TIMEOUT: Duration = Duration::from_millis(TIMEOUT_MS as u64);
/// The kinds of changes of a feature level.
const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;

/// Executes a change that is a request to Kafka. `brokers` has the `host:port` of each broker that may respond.
pub fn send(
    kafka: &RunningKafka,
    brokers: &BTreeMap<NodeId, String>,
    change: &Change,
) -> Result<(), ClientError> {
    match change {
        // Only the broker itself changes its own configuration.
        Change::Cordon { broker, is_cordoned } => {
            let name = quorate_config::table::row(CORDONED_DIRECTORIES).name;
            configure(
                kafka,
                brokers.get(broker),
                &broker.to_string(),
                name,
                is_cordoned.then_some("*"),
            )
        }
        Change::CordonVolumes { broker, volumes } => {
            let (name, value) = (CORDONED_DIRECTORIES, cordon_setting(*broker, volumes));
            if kafka.image.cluster.broker(*broker).is_some_and(|it| it.is_active()) {
                return configure(
                    kafka,
                    brokers.get(broker),
                    &broker.to_string(),
                    name,
                    value.as_deref(),
                );
            }
            // The controller can only lift a cordon, because it does not know the broker's paths.
            configure_at_controller(kafka, &broker.to_string(), name, value)
        }
        // A broker checks the value before it forwards the request.
        Change::Configure(name, value) => {
            let is_active =
                |id: &NodeId| kafka.image.cluster.broker(*id).is_some_and(|it| it.is_active());
            let active = brokers.iter().filter(|(id, _)| is_active(id)).map(|(_, it)| it.clone());
            let (active, options) = (Vec::from_iter(active), kafka.options.clone());
            let resource = ConfigResource::default_broker();
            let is_stored =
                kafka.image.configs.get(&resource).is_some_and(|it| it.contains_key(name.as_str()));
            match first_response(&active, move |it| Connection::connect(it, options.clone())) {
                Ok(broker) => alter_settings(
                    &mut Admin::over(broker),
                    &resource,
                    &[(name.clone(), value.clone())].into(),
                ),
                // The stored value may be the reason why no broker starts, or accepts a connection.
                Err(mut errors) => match errors.pop().filter(|_| !is_stored) {
                    Some((_, error)) => Err(error),
                    None => configure_at_controller(kafka, "", name, value.clone()),
                },
            }
        }
        _ => to_controller(kafka, change),
    }
}

fn configure(
    kafka: &RunningKafka,
    address: Option<&String>,
    broker: &str,
    name: &str,
    value: Option<&str>,
) -> Result<(), ClientError> {
    let address =
        address.ok_or_else(|| ClientError::Unexpected("the broker has no address".to_owned()))?;
    let mut admin = Admin::over(Connection::connect(address, kafka.options.clone())?);
    let resource = ConfigResource::new(ConfigResourceKind::Broker, broker);
    alter_settings(&mut admin, &resource, &[(name.to_owned(), value.map(str::to_owned))].into())
}

fn configure_at_controller(
    kafka: &RunningKafka,
    broker: &str,
    name: &str,
    value: Option<String>,
) -> Result<(), ClientError> {
    let quorum = Quorum::new(kafka.controllers.clone(), kafka.options.clone(), TIMEOUT);
    let mut described =
        quorum.describe().map_err(|error| ClientError::Unexpected(error.to_string()))?;
    let resource = ConfigResource::new(ConfigResourceKind::Broker, broker);
    alter_settings(&mut described.leader, &resource, &[(name.to_owned(), value)].into())
}

/// Sets settings of a broker or topic, and deletes those without a value.
pub fn alter_settings(
    admin: &mut Admin,
    resource: &ConfigResource,
    settings: &BTreeMap<String, Option<String>>,
) -> Result<(), ClientError> {
    let configs = settings.iter().map(|(name, value)| AlterableConfig {
        name: name.as_str().into(),
        // 0 sets the value, 1 deletes it.
        config_operation: i8::from(value.is_none()),
        value: value.as_deref().map(Into::into),
        ..Default::default()
    });
    let resource = AlterConfigsResource {
        resource_type: resource.kind.number(),
        resource_name: (*resource.name).into(),
        configs: configs.collect(),
        ..Default::default()
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    for result in admin.connection().call(request)?.responses {
        ClientError::check(
            || "the request".to_owned(),
            result.error_code,
            result.error_message.as_ref(),
        )?;
    }
    Ok(())
}

fn to_controller(kafka: &RunningKafka, change: &Change) -> Result<(), ClientError> {
    let quorum = Quorum::new(kafka.controllers.clone(), kafka.options.clone(), TIMEOUT);
    let mut described =
        quorum.describe().map_err(|error| ClientError::Unexpected(error.to_string()))?;
    let (leader, cluster_id) =
        (described.leader.connection(), Some(kafka.quorum.cluster_id.as_str().into()));
    let (code, message) = match change {
        Change::Unregister(id) => {
            let response =
                leader.call(UnregisterBrokerRequest { broker_id: id.0, ..Default::default() })?;
            (response.error_code, response.error_message)
        }
        Change::UnregisterController(id) => {
            let response = leader
                .call(UnregisterControllerRequest { controller_id: id.0, ..Default::default() })?;
            (response.error_code, response.error_message)
        }
        Change::AddVoter(id, directory) => {
            let unknown = || {
                ClientError::Unexpected(format!(
                    "controller {id} has not registered its address yet"
                ))
            };
            let listeners =
                kafka.image.cluster.controller(*id).ok_or_else(unknown)?.listeners.iter();
            let listeners = listeners.map(|it| add_raft_voter_request::Listener {
                name: (*it.name).into(),
                host: (*it.host).into(),
                port: it.port,
                ..Default::default()
            });
            let response = leader.call(AddRaftVoterRequest {
                cluster_id,
                timeout_ms: quorum.timeout_ms(),
                voter_id: id.0,
                voter_directory_id: *directory,
                listeners: listeners.collect(),
                ack_when_committed: true,
                ..Default::default()
            })?;
            (response.error_code, response.error_message)
        }
        Change::RemoveVoter(id, directory) => {
            let request = RemoveRaftVoterRequest {
                cluster_id,
                voter_id: id.0,
                voter_directory_id: *directory,
                ..Default::default()
            };
            let response = leader.call(request)?;
            (response.error_code, response.error_message)
        }
        Change::SetMetadataVersion(level) => {
            let update = update_features_request::FeatureUpdateKey {
                feature: "metadata.version".into(),
                max_version_level: *level,
                upgrade_type: if *level < kafka.image.metadata_version().level() {
                    SAFE_DOWNGRADE
                } else {
                    UPGRADE
                },
                ..Default::default()
            };
            let request = UpdateFeaturesRequest {
                timeout_ms: quorum.timeout_ms(),
                feature_updates: vec![update],
                ..Default::default()
            };
            let response = leader.call(request)?;
            let refused = response.results.into_iter().find(|it| it.error_code != 0);
            refused.map_or((response.error_code, response.error_message), |it| {
                (it.error_code, it.error_message)
            })
        }
        _ => {
            return Err(ClientError::Unexpected(
                "this change is not a controller request".to_owned(),
            ));
        }
    };
    ClientError::check(|| "the request".to_owned(), code, message.as_ref())
}

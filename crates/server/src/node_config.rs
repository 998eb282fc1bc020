//! Converts the properties file into the configuration of the node.

use quorate_base::{Prng, Uuid};
use quorate_config::address::Listener;
use quorate_config::connection::{Mechanism, OutgoingSettings, Protocol};
use quorate_config::{AuthorizerSettings, ServerConfig};
use quorate_controller::{
    AuthorizerConfig, ControllerConfig, OwnLogin, OwnRegistration, Principal,
};
use quorate_metadata::{ScramMechanism, Str};
use quorate_node::{NodeConfig, SnapshotPolicy};
use quorate_protocol::features::{self, MetadataVersion};
use quorate_protocol::records::FeatureLevelRecord;
use quorate_protocol::{MetadataRecord, WireError};
use quorate_raft::Endpoint;
use quorate_storage::{BootstrapRecords, NodeDir};
use std::collections::BTreeMap;
use std::time::Duration;

/// Approximately how much of the end of the log is kept in memory for followers and brokers.
const TAIL_MAX_BYTES: usize = 8 * 1024 * 1024;
/// The only feature that raft stores in its own records.
const KRAFT_VERSION: (&str, (i16, i16)) = ("kraft.version", (0, 1));

/// The node's configuration. `advertised` has the listeners with the host names and ports that other nodes connect
/// to.
pub fn node_config(
    config: &ServerConfig,
    advertised: &[Listener],
    dir: &NodeDir,
    seed: u64,
    secret_seed: u64,
) -> Result<NodeConfig, WireError> {
    Ok(NodeConfig {
        raft: quorate_raft::Config { secret_seed, ..raft_config(config, advertised, dir, seed) },
        controller: controller_config(config, advertised, dir, seed)?,
        snapshots: SnapshotPolicy {
            max_bytes_between: config.log.snapshot_bytes,
            max_interval: config.log.snapshot_interval.unwrap_or(Duration::ZERO),
        },
        tail_max_bytes: TAIL_MAX_BYTES,
    })
}

fn raft_config(
    config: &ServerConfig,
    advertised: &[Listener],
    dir: &NodeDir,
    seed: u64,
) -> quorate_raft::Config {
    let endpoint =
        |it: &Listener| Endpoint { name: it.name.clone(), host: it.host.clone(), port: it.port };
    let voters = &config.static_voters;
    let static_voters = voters.iter().map(|it| (it.id, it.host.clone(), it.port)).collect();
    quorate_raft::Config {
        listeners: advertised.iter().map(endpoint).collect(),
        static_voters: (!voters.is_empty()).then_some(static_voters),
        bootstrap_servers: config.bootstrap_servers.clone(),
        default_listener: config.controller_listener_names.first().cloned().unwrap_or_default(),
        election_timeout: config.quorum.election_timeout,
        election_backoff_max: config.quorum.election_backoff_max,
        fetch_timeout: config.quorum.fetch_timeout,
        request_timeout: config.quorum.request_timeout,
        retry_backoff: config.quorum.retry_backoff,
        fetch_max_bytes: config.quorum.fetch_max_bytes,
        fetch_snapshot_max_bytes: config.quorum.fetch_snapshot_max_bytes,
        fast_failover: config.quorum.fast_failover,
        auto_join: config.quorum.auto_join,
        seed,
        ..quorate_raft::Config::new(config.node_id, dir.directory_id, &dir.meta.cluster_id)
    }
}

/// The part of the controller's configuration that decides what topics inherit.
pub fn topic_defaults(config: &ServerConfig) -> ControllerConfig {
    let explicit = config.explicit.iter();
    ControllerConfig {
        node_id: config.node_id,
        settings: config.controller.clone(),
        static_settings: explicit
            .map(|(name, value)| (Str::from(name.as_str()), Str::from(value.as_str())))
            .collect(),
        ..ControllerConfig::default()
    }
}

fn controller_config(
    config: &ServerConfig,
    advertised: &[Listener],
    dir: &NodeDir,
    seed: u64,
) -> Result<ControllerConfig, WireError> {
    let (bootstrap_records, bootstrap_source) = bootstrap(dir.bootstrap.as_ref())?;
    let supported: BTreeMap<Str, (i16, i16)> = features::advertised()
        .filter(|(name, ..)| *name != KRAFT_VERSION.0)
        .map(|(name, min, max)| (Str::from(name), (min, max)))
        .collect();
    let of_keys = || Some(OwnLogin { user: crate::risks::own_user(config)?, scram: None });
    let mut registered = supported.clone();
    registered.insert(Str::from(KRAFT_VERSION.0), KRAFT_VERSION.1);
    let own_registration = OwnRegistration {
        incarnation_id: Uuid::random(&mut Prng::new(!seed)),
        listeners: advertised
            .iter()
            .map(|it| quorate_metadata::Listener {
                name: Str::from(it.name.as_str()),
                host: Str::from(it.host.as_str()),
                port: it.port,
                security_protocol: config.security.protocol_of(&it.name).number(),
            })
            .collect(),
        features: registered,
    };
    Ok(ControllerConfig {
        directory_id: dir.directory_id,
        cluster_id: Str::from(dir.meta.cluster_id.as_str()),
        metadata_max_idle_interval: config.log.idle_interval.unwrap_or(Duration::ZERO),
        own_registration,
        supported_features: supported,
        authorizer: config.authorizer.as_ref().map(authorizer_config),
        own_login: own_login(&config.security.outgoing).or_else(of_keys),
        acls_on_disk: None,
        bootstrap_records,
        bootstrap_source,
        survives_panics: true,
        ..topic_defaults(config)
    })
}

/// The user that the controllers use to log in to each other. It is not known here if they use certificates,
/// tokens or Kerberos.
pub fn own_login(outgoing: &OutgoingSettings) -> Option<OwnLogin> {
    let Some(sasl) = &outgoing.sasl else {
        let is_anonymous = outgoing.protocol == Protocol::Plaintext;
        return is_anonymous.then(|| OwnLogin { user: Principal::anonymous(), scram: None });
    };
    let scram = match sasl.mechanism {
        Mechanism::Plain => None,
        Mechanism::ScramSha256 => Some(ScramMechanism::Sha256),
        Mechanism::ScramSha512 => Some(ScramMechanism::Sha512),
        Mechanism::OauthBearer | Mechanism::Gssapi => return None,
    };
    let name = sasl.jaas.as_ref()?.option("username")?;
    Some(OwnLogin { user: Principal::user(name.reveal()), scram })
}

/// Converts the authorizer's settings for the controller.
pub fn authorizer_config(settings: &AuthorizerSettings) -> AuthorizerConfig {
    let principal = |(kind, name): &(String, String)| Principal {
        kind: Str::from(kind.as_str()),
        name: Str::from(name.as_str()),
        token_authenticated: false,
    };
    AuthorizerConfig {
        super_users: settings.super_users.iter().map(principal).collect(),
        allow_everyone_if_no_acl_found: settings.allow_everyone_if_no_acl_found,
        controllers: settings.controllers.iter().map(principal).collect(),
    }
}

/// The records that `storage format` wrote for the first leader. Without them, only the default metadata.version.
fn bootstrap(found: Option<&BootstrapRecords>) -> Result<(Vec<MetadataRecord>, Str), WireError> {
    let Some(found) = found else {
        let default = FeatureLevelRecord {
            name: "metadata.version".into(),
            feature_level: MetadataVersion::FORMAT_DEFAULT.level(),
            ..Default::default()
        };
        return Ok((
            vec![MetadataRecord::FeatureLevel(default)],
            Str::from("the default bootstrap"),
        ));
    };
    let decode = |value: &bytes::Bytes| {
        MetadataRecord::decode_framed(value.clone()).map(|(record, _)| record)
    };
    let records = found.values.iter().map(decode).collect::<Result<_, _>>()?;
    Ok((records, Str::from(found.source.as_str())))
}

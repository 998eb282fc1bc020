//! `server.properties`: Kafka's file, read into typed values.
//!
//! All problems are reported at once, each with key, value, place and the allowed values.

use crate::address::{self, Listener, StaticVoter, parse_overrides};
use crate::audit::{AuditConfig, read_audit};
use crate::combined::{CombinedNode, split};
use crate::connection::Protocol;
use crate::node::{
    AuthorizerSettings, advertised, check_own_user, check_roles, controller_listener_names,
    parse_listeners, read_authorizer, read_dirs, read_listeners, read_node_id, read_quorum,
    read_voters, reject_unsupported_settings,
};
use crate::properties::{Properties, PropertiesError, Property};
use crate::security::{SecurityConfig, read_listener_with, read_security};
use crate::topic_policy::{TopicPolicy, read_topic_policy};
use crate::values::{Problem, Values};
use crate::zk_migration::{ZK_MIGRATION_FLAG, ZkMigrationConfig, read_zk_migration};
use crate::{Dialect, FastFencing, Secret, table};
use quorate_base::NodeId;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;
use thiserror::Error;

/// Why the configuration cannot be used. Exit code 2.
#[derive(Debug, Error)]
pub enum ConfigError {
    /// The file could not be read or parsed.
    #[error(transparent)]
    Properties(#[from] PropertiesError),
    /// Settings are wrong or missing; each problem is one line.
    #[error("{}", .0.iter().map(Problem::to_string).collect::<Vec<_>>().join("\n"))]
    Problems(Vec<Problem>),
}

/// The environment variable with the id of the process that starts and restarts the balancer. The balancer ends with that
/// process.
pub const BALANCER_PARENT: &str = "QUORATE_BALANCER_PARENT";

/// The program to start as the balancer. After an upgrade, Linux adds a remark to the path of a running program. The new
/// version is at the same place.
pub fn installed_program(running: PathBuf) -> PathBuf {
    let replaced = running.to_str().and_then(|it| it.strip_suffix(" (deleted)"));
    replaced.map(PathBuf::from).unwrap_or(running)
}

/// The name of the HTTP listener with TLS, also in `listener.name.https.ssl.*`.
pub const HTTPS: &str = "HTTPS";

/// The configuration of a Quorate controller.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// `node.id`.
    pub node_id: NodeId,
    /// The node's listeners. The one that controllers call comes first, because tools and advice take the first one.
    pub listeners: Vec<Listener>,
    /// The advertised listeners, in the same order. An empty host or port 0 is replaced once the socket is open.
    pub advertised_listeners: Vec<Listener>,
    /// `controller.listener.names`, upper case. Controllers connect to each other on the first one.
    pub controller_listener_names: Vec<String>,
    /// Directory of the metadata log.
    pub metadata_dir: PathBuf,
    /// All log directories, including the metadata directory.
    pub log_dirs: Vec<PathBuf>,
    /// `controller.quorum.voters`; empty for a dynamic quorum.
    pub static_voters: Vec<StaticVoter>,
    /// `controller.quorum.bootstrap.servers`.
    pub bootstrap_servers: Vec<(String, u16)>,
    /// Timeouts and sizes of the quorum.
    pub quorum: QuorumConfig,
    /// Segments, snapshots, retention.
    pub log: LogConfig,
    /// Settings for decisions about brokers, topics and tokens.
    pub controller: ControllerSettings,
    /// Kafka's settings in the file, as written, secrets without their values. Decisions also use brokers' settings
    /// from here, such as the limits for groups.
    pub explicit: BTreeMap<String, String>,
    /// The authorizer; `None` if every operation is allowed.
    pub authorizer: Option<AuthorizerSettings>,
    /// Encryption and authentication.
    pub security: SecurityConfig,
    /// Sockets and their limits.
    pub network: NetworkConfig,
    /// `quorate.http.listener`. Its name is `HTTP` or [`HTTPS`].
    pub http: Option<Listener>,
    /// `quorate.balancer.enable` and what belongs to it. `None`: this node runs no balancer.
    pub balancer: Option<BalancerConfig>,
    /// `None` unless this controller migrates a cluster from ZooKeeper.
    pub zk_migration: Option<ZkMigrationConfig>,
    /// `quorate.metrics.dialects`.
    pub metrics_dialects: Vec<Dialect>,
    /// Settings of the audit log.
    pub audit: AuditConfig,
    /// `quorate.log.level`.
    pub log_level: String,
    /// Names that neither Kafka nor Quorate knows, with their place in the file.
    pub unknown: Vec<String>,
}

/// Cruise Control's port.
const BALANCER_API_PORT: u16 = 9090;

/// The balancer that the leading controller runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BalancerConfig {
    /// `quorate.balancer.listener.name`: the brokers' listener for its connections.
    pub listener: Option<String>,
    /// `quorate.balancer.http.listener`: where it serves its metrics. The controller uses `quorate.http.listener` itself.
    pub http: Option<String>,
    /// `webserver.http.port`: where it serves its REST API and its console.
    pub api_port: u16,
    /// `webserver.ssl.enable`.
    pub api_has_tls: bool,
}

/// Timeouts and sizes of the quorum.
#[derive(Clone, Debug)]
pub struct QuorumConfig {
    /// `controller.quorum.election.timeout.ms`.
    pub election_timeout: Duration,
    /// `controller.quorum.election.backoff.max.ms`.
    pub election_backoff_max: Duration,
    /// `controller.quorum.fetch.timeout.ms`.
    pub fetch_timeout: Duration,
    /// `controller.quorum.request.timeout.ms`.
    pub request_timeout: Duration,
    /// `controller.quorum.retry.backoff.ms`.
    pub retry_backoff: Duration,
    /// `controller.quorum.fetch.max.bytes`.
    pub fetch_max_bytes: u32,
    /// `controller.quorum.fetch.snapshot.max.bytes`.
    pub fetch_snapshot_max_bytes: u32,
    /// `controller.quorum.auto.join.enable`.
    pub auto_join: bool,
    /// `quorate.fast.failover`.
    pub fast_failover: bool,
}

/// Segments, snapshots, retention.
#[derive(Clone, Debug)]
pub struct LogConfig {
    /// `metadata.log.segment.bytes` (or its internal version).
    pub segment_bytes: u64,
    /// `metadata.log.segment.ms`.
    pub segment_age: Duration,
    /// `metadata.log.max.record.bytes.between.snapshots`.
    pub snapshot_bytes: u64,
    /// `metadata.log.max.snapshot.interval.ms`; `None` if 0.
    pub snapshot_interval: Option<Duration>,
    /// `metadata.max.retention.bytes`; `None` if negative.
    pub retention_bytes: Option<u64>,
    /// `metadata.max.retention.ms`; `None` if negative.
    pub retention_age: Option<Duration>,
    /// `quorate.metadata.min.retention.ms`; `None` if 0.
    pub retention_min: Option<Duration>,
    /// `metadata.max.idle.interval.ms`; `None` if 0.
    pub idle_interval: Option<Duration>,
}

/// Settings for decisions about brokers, topics and tokens. By default Kafka's values.
#[derive(Clone, Debug)]
pub struct ControllerSettings {
    /// `broker.session.timeout.ms`.
    pub broker_session_timeout: Duration,
    /// `broker.heartbeat.interval.ms`.
    pub broker_heartbeat_interval: Duration,
    /// `unclean.leader.election.enable`.
    pub unclean_leader_election: bool,
    /// `unclean.leader.election.interval.ms`.
    pub unclean_leader_election_interval: Duration,
    /// `auto.leader.rebalance.enable`.
    pub auto_leader_rebalance: bool,
    /// `leader.imbalance.check.interval.seconds`.
    pub leader_imbalance_check_interval: Duration,
    /// `controller.quota.window.num` times `controller.quota.window.size.seconds`.
    pub mutation_burst: Duration,
    /// `unstable.feature.versions.enable`.
    pub unstable_features: bool,
    /// `quorate.topic.configs.max.bytes`.
    pub topic_configs_max_bytes: u64,
    /// `quorate.group.configs.max.bytes`.
    pub group_configs_max_bytes: u64,
    /// `num.partitions`.
    pub num_partitions: i32,
    /// `default.replication.factor`.
    pub default_replication_factor: i16,
    /// `min.insync.replicas`.
    pub min_insync_replicas: i32,
    /// `delegation.token.*`.
    pub delegation_tokens: DelegationTokenSettings,
    /// `quorate.fast.fencing`.
    pub fast_fencing: FastFencing,
    /// `quorate.topic.policy.*`.
    pub topic_policy: TopicPolicy,
    /// `zookeeper.metadata.migration.enable`.
    pub migrates_from_zookeeper: bool,
}

/// `delegation.token.*`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DelegationTokenSettings {
    /// `delegation.token.secret.key`. Without it, delegation tokens are disabled.
    pub secret_key: Option<Secret>,
    /// `delegation.token.max.lifetime.ms`.
    pub max_lifetime: Duration,
    /// `delegation.token.expiry.time.ms`.
    pub expiry_time: Duration,
    /// `delegation.token.expiry.check.interval.ms`.
    pub expiry_check_interval: Duration,
}

/// What the system keeps for a listening socket and its connections.
#[derive(Clone, Copy, Debug)]
pub struct SocketSizes {
    /// `socket.listen.backlog.size`.
    pub backlog: i32,
    /// `socket.receive.buffer.bytes`; `None` if the system chooses.
    pub receive_buffer: Option<u32>,
    /// `socket.send.buffer.bytes`; `None` if the system chooses.
    pub send_buffer: Option<u32>,
}

/// Sockets and their limits.
#[derive(Clone, Debug)]
pub struct NetworkConfig {
    /// `socket.request.max.bytes`.
    pub request_max_bytes: usize,
    /// `queued.max.request.bytes`; by default 100 MiB, or the size of the largest request if that is larger.
    /// Responses have the same limit again.
    pub queued_max_bytes: usize,
    /// How long a request may take to arrive, in addition to the time for its size.
    pub request_arrival_max: Duration,
    /// How long a client may take to read a response, in addition to the time for its size.
    pub response_reading_max: Duration,
    /// The sizes for listening sockets.
    pub socket: SocketSizes,
    /// `connections.max.idle.ms`; `None` if negative.
    pub max_idle: Option<Duration>,
    /// `max.connections`.
    pub max_connections: usize,
    /// `max.connections.per.ip`.
    pub max_connections_per_ip: usize,
    /// `max.connections.per.ip.overrides`.
    pub max_connections_per_ip_overrides: BTreeMap<IpAddr, usize>,
    /// `socket.connection.setup.timeout.ms`.
    pub connect_timeout: Duration,
}

/// The settings for `storage format` and `storage info`, from a controller's or a broker's file.
#[derive(Clone, Debug)]
pub struct StorageConfig {
    /// `node.id`.
    pub node_id: NodeId,
    /// Whether `process.roles` has `controller`.
    pub is_controller: bool,
    /// `log.dirs` and `metadata.log.dir`, without duplicates, in that order.
    pub log_dirs: Vec<PathBuf>,
    /// Directory of the metadata log.
    pub metadata_dir: PathBuf,
    /// `controller.quorum.voters`; empty for a dynamic quorum.
    pub static_voters: Vec<StaticVoter>,
    /// The advertised address of the listener on which controllers connect to each other, if the node has one.
    pub controller_listener: Option<Listener>,
    /// Both halves, if the file is a combined node's. The other fields then describe only its controller, so that no command
    /// for controllers touches the broker's data.
    pub combined: Option<CombinedNode>,
}

impl ServerConfig {
    /// Reads a controller's settings.
    pub fn from_properties(properties: &Properties) -> Result<ServerConfig, ConfigError> {
        let mut values = Values::new(properties);
        let v = &mut values;
        check_roles(v);
        reject_unsupported_settings(v);
        let node_id = read_node_id(v, properties);
        let controller_listener_names = controller_listener_names(v);
        let mut listeners = read_listeners(v, &controller_listener_names);
        listeners.sort_by_key(|it| Some(&it.name) != controller_listener_names.first());
        let advertised_listeners = advertised(v, &listeners);
        let mut security = read_security(v, properties, &listeners, &controller_listener_names);
        let (log_dirs, metadata_dir) = read_dirs(v);
        let (static_voters, bootstrap_servers) = read_quorum(v, node_id);
        let quorum = QuorumConfig {
            election_timeout: v.millis("controller.quorum.election.timeout.ms"),
            election_backoff_max: v.millis("controller.quorum.election.backoff.max.ms"),
            fetch_timeout: v.millis("controller.quorum.fetch.timeout.ms"),
            request_timeout: v.millis("controller.quorum.request.timeout.ms"),
            retry_backoff: v.millis("controller.quorum.retry.backoff.ms"),
            fetch_max_bytes: v.number("controller.quorum.fetch.max.bytes"),
            fetch_snapshot_max_bytes: v.number("controller.quorum.fetch.snapshot.max.bytes"),
            auto_join: v.boolean("controller.quorum.auto.join.enable"),
            fast_failover: v.boolean("quorate.fast.failover"),
        };
        let log = read_log(v);
        let controller = read_controller(v, properties);
        let authorizer = read_authorizer(v);
        check_own_user(v, authorizer.as_ref(), &security.outgoing);
        let network = read_network(v);
        crate::minimums::check(v, &quorum, &controller, &network);
        let http = read_http(v, &listeners);
        if let Some(listener) = http.as_ref().filter(|it| it.name == HTTPS) {
            let tls = read_listener_with(v, properties, &listener.name, Protocol::Ssl);
            security.listeners.insert(listener.name.clone(), tls);
        }
        fn own<T: std::str::FromStr>(properties: &Properties, name: &str) -> Option<T> {
            properties.get(name)?.value.trim().parse().ok()
        }
        let balancer = v.boolean("quorate.balancer.enable").then(|| BalancerConfig {
            listener: v.text("quorate.balancer.listener.name"),
            http: v.text("quorate.balancer.http.listener"),
            // The balancer itself reports wrong values.
            api_port: own(properties, "webserver.http.port").unwrap_or(BALANCER_API_PORT),
            api_has_tls: own(properties, "webserver.ssl.enable").unwrap_or(false),
        });
        let zk_migration = read_zk_migration(v, properties);
        let metrics_dialects = read_dialects(v);
        let audit = read_audit(v);
        let log_level = v.text("quorate.log.level").unwrap_or_default();
        let problems = values.into_problems();
        if !problems.is_empty() {
            return Err(ConfigError::Problems(problems));
        }
        Ok(ServerConfig {
            node_id: node_id.expect("a missing one is a problem"),
            listeners,
            advertised_listeners,
            controller_listener_names,
            metadata_dir,
            log_dirs,
            static_voters,
            bootstrap_servers,
            quorum,
            log,
            controller,
            explicit: explicit_settings(properties),
            authorizer,
            security,
            network,
            http,
            balancer,
            zk_migration,
            metrics_dialects,
            audit,
            log_level,
            unknown: unknown_names(properties),
        })
    }
}

impl StorageConfig {
    /// Reads the file of a controller, a broker or a combined node.
    pub fn from_properties(properties: &Properties) -> Result<StorageConfig, ConfigError> {
        let combined = split(properties)?;
        let properties = combined.as_ref().map_or(properties, |it| &it.controller);
        let mut values = Values::new(properties);
        let v = &mut values;
        let roles = v.list("process.roles");
        for role in &roles {
            if role != "controller" && role != "broker" {
                v.wrong_named("process.roles", "roles are broker and controller");
            }
        }
        let is_controller = roles.iter().any(|role| role == "controller");
        let node_id = read_node_id(v, properties);
        let (log_dirs, metadata_dir) = read_dirs(v);
        let static_voters = read_voters(v);
        let controller_listener = if is_controller {
            let names = controller_listener_names(v);
            let listeners = parse_listeners(v, "listeners");
            let advertised = parse_listeners(v, "advertised.listeners");
            let named =
                |all: &[Listener]| all.iter().find(|l| Some(&l.name) == names.first()).cloned();
            named(&advertised).or_else(|| named(&listeners))
        } else {
            None
        };
        let problems = values.into_problems();
        if !problems.is_empty() {
            return Err(ConfigError::Problems(problems));
        }
        let node_id = node_id.expect("a missing one is a problem");
        Ok(StorageConfig {
            node_id,
            is_controller,
            log_dirs,
            metadata_dir,
            static_voters,
            controller_listener,
            combined,
        })
    }
}

fn read_log(v: &mut Values<'_>) -> LogConfig {
    let segment_bytes = match v.integer("internal.metadata.log.segment.bytes") {
        Some(bytes) => u64::try_from(bytes).expect("bounded by the table"),
        None => v.number("metadata.log.segment.bytes"),
    };
    let not_negative = |number: i64| u64::try_from(number).ok();
    let above_zero = |duration: Duration| (!duration.is_zero()).then_some(duration);
    LogConfig {
        segment_bytes,
        segment_age: v.millis("metadata.log.segment.ms"),
        snapshot_bytes: v.number("metadata.log.max.record.bytes.between.snapshots"),
        snapshot_interval: above_zero(v.millis("metadata.log.max.snapshot.interval.ms")),
        retention_bytes: not_negative(v.number("metadata.max.retention.bytes")),
        retention_age: not_negative(v.number("metadata.max.retention.ms"))
            .map(Duration::from_millis),
        retention_min: above_zero(v.millis("quorate.metadata.min.retention.ms")),
        idle_interval: above_zero(v.millis("metadata.max.idle.interval.ms")),
    }
}

impl Default for ControllerSettings {
    fn default() -> ControllerSettings {
        read_controller(&mut Values::new(&Properties::default()), &Properties::default())
    }
}

fn read_controller(v: &mut Values<'_>, properties: &Properties) -> ControllerSettings {
    ControllerSettings {
        broker_session_timeout: v.millis("broker.session.timeout.ms"),
        broker_heartbeat_interval: v.millis("broker.heartbeat.interval.ms"),
        unclean_leader_election: v.boolean("unclean.leader.election.enable"),
        unclean_leader_election_interval: v.millis("unclean.leader.election.interval.ms"),
        auto_leader_rebalance: v.boolean("auto.leader.rebalance.enable"),
        leader_imbalance_check_interval: Duration::from_secs(
            v.number("leader.imbalance.check.interval.seconds"),
        ),
        mutation_burst: Duration::from_secs(
            v.number::<u64>("controller.quota.window.num")
                * v.number::<u64>("controller.quota.window.size.seconds"),
        ),
        unstable_features: v.boolean("unstable.feature.versions.enable"),
        topic_configs_max_bytes: v.number("quorate.topic.configs.max.bytes"),
        group_configs_max_bytes: v.number("quorate.group.configs.max.bytes"),
        num_partitions: v.number("num.partitions"),
        default_replication_factor: v.number("default.replication.factor"),
        min_insync_replicas: v.number("min.insync.replicas"),
        delegation_tokens: DelegationTokenSettings {
            secret_key: v
                .present("delegation.token.secret.key")
                .or_else(|| v.present_by_any_name(table::OLD_TOKEN_KEY))
                .map(|p| Secret::new(&p.value)),
            max_lifetime: v.millis("delegation.token.max.lifetime.ms"),
            expiry_time: v.millis("delegation.token.expiry.time.ms"),
            expiry_check_interval: v.millis("delegation.token.expiry.check.interval.ms"),
        },
        fast_fencing: v
            .text(FastFencing::SETTING)
            .and_then(|it| FastFencing::from_name(&it))
            .unwrap_or_default(),
        topic_policy: read_topic_policy(v, properties),
        migrates_from_zookeeper: v.boolean(ZK_MIGRATION_FLAG),
    }
}

fn explicit_settings(properties: &Properties) -> BTreeMap<String, String> {
    let known = properties.iter().filter_map(|property| {
        let (name, value) = (property.key.as_str(), property.value.as_str());
        let is_secret = match table::find(name) {
            Some(setting) => setting.is_secret(),
            None if table::is_retired(name) => true,
            None => return None,
        };
        Some((name.to_owned(), if is_secret { String::new() } else { value.to_owned() }))
    });
    let mut set: BTreeMap<String, String> = known.collect();
    // In Kafka, these are two names of one setting.
    if let Some(id) = set.get("node.id").or_else(|| set.get("broker.id")).cloned() {
        set.insert("node.id".to_owned(), id.clone());
        set.insert("broker.id".to_owned(), id);
    }
    set
}

/// Requests are small, and controllers' networks fast. A slower client only occupies a connection.
const REQUEST_ARRIVAL_MAX: Duration = Duration::from_secs(30);

/// Memory for requests where none is configured. A low limit for one request says nothing about all of them together.
const QUEUED_BYTES_MIN: usize = 100 * 1024 * 1024;

fn read_network(v: &mut Values<'_>) -> NetworkConfig {
    let buffer_size = |bytes: i32| u32::try_from(bytes).ok().filter(|it| *it > 0);
    let idle: i64 = v.number("connections.max.idle.ms");
    let queued: i64 = v.number("queued.max.request.bytes");
    let queued = usize::try_from(queued).ok().filter(|it| *it > 0);
    let request_max_bytes = v.number("socket.request.max.bytes");
    NetworkConfig {
        request_max_bytes,
        queued_max_bytes: queued.unwrap_or(QUEUED_BYTES_MIN.max(request_max_bytes)),
        request_arrival_max: REQUEST_ARRIVAL_MAX,
        response_reading_max: REQUEST_ARRIVAL_MAX,
        socket: SocketSizes {
            backlog: v.number("socket.listen.backlog.size"),
            receive_buffer: buffer_size(v.number("socket.receive.buffer.bytes")),
            send_buffer: buffer_size(v.number("socket.send.buffer.bytes")),
        },
        max_idle: u64::try_from(idle).ok().map(Duration::from_millis),
        max_connections: v.number("max.connections"),
        max_connections_per_ip: v.number("max.connections.per.ip"),
        max_connections_per_ip_overrides: read_overrides(v),
        connect_timeout: v.millis("socket.connection.setup.timeout.ms"),
    }
}

fn read_overrides(v: &mut Values<'_>) -> BTreeMap<IpAddr, usize> {
    let name = "max.connections.per.ip.overrides";
    let text = v.text(name).unwrap_or_default();
    let (overrides, unknown) = parse_overrides(&text);
    if let Some(entry) = unknown.first() {
        v.wrong_named(
            name,
            &format!("{entry} is not of the form address:count; names are not resolved"),
        );
    }
    overrides
}

fn read_http(v: &mut Values<'_>, others: &[Listener]) -> Option<Listener> {
    let property = v.present("quorate.http.listener")?;
    let text = property.value.trim();
    let listener = match text.contains("://") {
        true => address::parse_listener(text),
        false => address::parse_listener(&format!("HTTP://{text}")),
    };
    let listener = listener.filter(|it| ["HTTP", HTTPS].contains(&it.name.as_str()));
    if listener.is_none() {
        v.wrong(property, "expected host:port or https://host:port, for example 127.0.0.1:9644");
    }
    // The name selects the settings of TLS and SASL.
    if let Some(other) = others.iter().find(|it| listener.iter().any(|own| own.name == it.name)) {
        let why = format!(
            "this listener has the name {}, and so has one in `listeners`. Rename that one",
            other.name
        );
        v.wrong(property, &why);
    }
    listener
}

fn read_dialects(v: &mut Values<'_>) -> Vec<Dialect> {
    let mut dialects = Vec::new();
    for word in v.list("quorate.metrics.dialects") {
        match Dialect::parse(&word) {
            Some(dialect) if !dialects.contains(&dialect) => dialects.push(dialect),
            Some(_) => {}
            None => {
                let known = Dialect::ALL.map(Dialect::name).join(", ");
                v.wrong_named("quorate.metrics.dialects", &format!("{word} is not one of {known}"));
            }
        }
    }
    dialects
}

/// Kafka ignores such a setting, even if it should make clients log in.
fn has_capital_listener(key: &str) -> bool {
    let listener = key.strip_prefix("listener.name.").and_then(|it| it.split('.').next());
    listener.is_some_and(|it| it.contains(char::is_uppercase))
}

fn unknown_names(properties: &Properties) -> Vec<String> {
    let unknown = properties.iter().filter(|p| {
        !table::is_known(&p.key)
            || table::meant_for_listener(&p.key).is_some()
            || has_capital_listener(&p.key)
    });
    let describe = |p: &Property| {
        let meant = table::meant(&p.key).or_else(|| table::meant_for_listener(&p.key));
        let hint = match meant {
            Some(it) => format!("; did you mean {it}?"),
            None if has_capital_listener(&p.key) => {
                "; write the listener's name in lower case".to_owned()
            }
            None => String::new(),
        };
        format!("{} ({}{hint})", p.shown_key(meant.is_some()), p.source)
    };
    unknown.map(describe).collect()
}

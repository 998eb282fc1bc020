//! Splits the file of a combined node (`process.roles=broker,controller`) into a controller's and a broker's.
//!
//! The two cannot share an id: Kafka's broker exits as soon as it hears of a leader with its own id. The broker keeps
//! `node.id`, because clients and partitions know it by that. The halves are then two ordinary nodes.

use crate::node::{controller_listener_names, parse_listeners, read_log_dirs, read_node_id};
use crate::values::Values;
use crate::{ConfigError, Properties};
use quorate_base::NodeId;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The controller's id is `node.id` plus this. It is in every formatted directory, so it can never change.
const CONTROLLER_ID_OFFSET: i32 = 10_000;

/// Why a static quorum is refused, and what to do.
pub const NEEDS_DYNAMIC_QUORUM: &str = "a combined node needs a dynamic quorum. In a static one its node.id stays a voter, \
    and the broker's fetches could count as that voter's acknowledgements. For a new cluster, set \
    controller.quorum.bootstrap.servers=HOST:PORT,... instead of controller.quorum.voters. For an existing one, raise \
    kraft.version to 1 with Kafka first (docs/guide/combined.md)";

/// The id of the controller on the combined node with this `node.id`; `None` if it would be too large.
pub fn controller_id(broker: NodeId) -> Option<NodeId> {
    broker.0.checked_add(CONTROLLER_ID_OFFSET).map(NodeId)
}

/// The id of the broker next to this controller, if they are a combined node.
pub fn broker_id(controller: NodeId) -> Option<NodeId> {
    controller.0.checked_sub(CONTROLLER_ID_OFFSET).filter(|id| *id >= 0).map(NodeId)
}

/// The two halves of a combined node.
#[derive(Clone, Debug)]
pub struct CombinedNode {
    /// The settings of Quorate's controller.
    pub controller: Properties,
    /// The controller's id.
    pub controller_id: NodeId,
    /// The controller's only directory.
    pub controller_dir: PathBuf,
    /// True unless `metadata.log.dir` names that directory.
    pub is_default_dir: bool,
    /// The settings of Kafka's broker.
    pub broker: Properties,
    /// `node.id`.
    pub broker_id: NodeId,
    /// `log.dirs`, at least one. The first has the broker's copy of the metadata log.
    pub broker_dirs: Vec<PathBuf>,
    /// `quorate.broker.command`.
    pub command: PathBuf,
    /// `quorate.broker.stop.timeout.ms`.
    pub stop_timeout: Duration,
}

impl CombinedNode {
    /// Takes the Java classes that only a broker needs out of the controller's settings. Returns their names, and those of the
    /// controller's settings whose values need a provider. With such values `config.providers` stays, so that the controller
    /// does not start and take them literally.
    pub fn keep_plugins_for_broker(&mut self) -> (Vec<String>, Vec<String>) {
        let has_providers = self.controller.get("config.providers").is_some();
        let unresolved =
            self.controller.iter().filter(|it| has_providers && it.value.contains("${"));
        let unresolved: Vec<String> = unresolved.map(|it| it.key.clone()).collect();
        let is_plugin = |key: &str| {
            key == "client.quota.callback.class"
                || (key.starts_with("config.providers") && unresolved.is_empty())
        };
        let plugins =
            self.controller.iter().map(|it| it.key.clone()).filter(|it| is_plugin(it)).collect();
        self.controller.remove(is_plugin);
        (plugins, unresolved)
    }
}

/// Splits a node's settings; `None` if it is not a combined node.
pub fn split(properties: &Properties) -> Result<Option<CombinedNode>, ConfigError> {
    let mut values = Values::new(properties);
    let v = &mut values;
    let mut roles = v.list("process.roles");
    roles.sort();
    if roles != ["broker", "controller"] {
        return Ok(None);
    }
    if !v.list("controller.quorum.voters").is_empty() {
        v.wrong_named("controller.quorum.voters", NEEDS_DYNAMIC_QUORUM);
    } else if v.list("controller.quorum.bootstrap.servers").is_empty() {
        let why = "expected the controller listeners of all nodes, as HOST:PORT,...";
        v.wrong_named("controller.quorum.bootstrap.servers", why);
    }
    if v.boolean(crate::ZK_MIGRATION_FLAG) {
        let why =
            "a combined node cannot migrate a cluster from ZooKeeper. Use process.roles=controller";
        v.wrong_named(crate::ZK_MIGRATION_FLAG, why);
    }
    let ids = read_ids(v, properties);
    let (mut controller, mut broker) = (properties.clone(), properties.clone());
    split_listeners(v, &mut controller, &mut broker);
    let broker_dirs = read_log_dirs(v);
    let controller_dir = read_controller_dir(v, &broker_dirs);
    let is_default_dir = v.present("metadata.log.dir").is_none();
    let command = v.text("quorate.broker.command").unwrap_or_default().into();
    let stop_timeout = v.millis("quorate.broker.stop.timeout.ms");
    let problems = values.into_problems();
    let (Some((broker_id, controller_id)), true) = (ids, problems.is_empty()) else {
        return Err(ConfigError::Problems(problems));
    };

    controller.set("process.roles", "controller");
    controller.set("node.id", &controller_id.to_string());
    controller.set("log.dirs", &controller_dir.to_string_lossy());
    controller.remove(|key| {
        matches!(key, "broker.id" | "log.dir" | "metadata.log.dir")
            || key.starts_with("quorate.broker.")
    });
    broker.set("process.roles", "broker");
    broker.remove(|key| {
        matches!(key, "metadata.log.dir" | "controller.quorum.auto.join.enable")
            || key.starts_with("quorate.")
    });
    Ok(Some(CombinedNode {
        controller,
        controller_id,
        controller_dir,
        is_default_dir,
        broker,
        broker_id,
        broker_dirs,
        command,
        stop_timeout,
    }))
}

/// The broker's id and the controller's.
fn read_ids(v: &mut Values<'_>, properties: &Properties) -> Option<(NodeId, NodeId)> {
    let broker = read_node_id(v, properties)?;
    let controller = controller_id(broker);
    if controller.is_none() {
        let why =
            format!("expected a smaller id: the controller's is {CONTROLLER_ID_OFFSET} higher");
        v.wrong_named("node.id", &why);
    }
    Some((broker, controller?))
}

/// Each half gets its own listeners. Both keep all security settings: the broker logs in to the controllers, and the
/// controller's balancer to the brokers.
fn split_listeners(v: &mut Values<'_>, controller: &mut Properties, broker: &mut Properties) {
    let names = controller_listener_names(v);
    let listeners = parse_listeners(v, "listeners");
    let (own, others): (Vec<_>, Vec<_>) = listeners.iter().partition(|it| names.contains(&it.name));
    if own.is_empty() || others.is_empty() {
        v.wrong_named(
            "listeners",
            "a combined node needs a listener that is in controller.listener.names, and one for the broker that is not",
        );
    }
    for it in own.iter().filter(|it| it.port != 0) {
        if others.iter().any(|other| other.port == it.port) {
            let why = format!("the broker and the controller cannot both have port {}", it.port);
            v.wrong_named("listeners", &why);
        }
    }
    for setting in ["listeners", "advertised.listeners", "early.start.listeners"] {
        let (own, others): (Vec<_>, Vec<_>) = v.list(setting).into_iter().partition(|entry| {
            let name = entry.split(':').next().unwrap_or_default();
            names.contains(&name.to_ascii_uppercase())
        });
        for (half, entries) in [(&mut *controller, own), (&mut *broker, others)] {
            match entries.is_empty() {
                true => half.remove(|key| key == setting),
                false => half.set(setting, &entries.join(",")),
            }
        }
    }
}

/// The controller's directory without `metadata.log.dir`, from the first one of the broker.
pub fn default_controller_dir(first: &Path) -> Option<PathBuf> {
    Some(first.with_file_name(format!("{}-controller", first.file_name()?.display())))
}

fn read_controller_dir(v: &mut Values<'_>, broker_dirs: &[PathBuf]) -> PathBuf {
    let next_to_first = || default_controller_dir(broker_dirs.first()?);
    let named = v.present("metadata.log.dir").map(|it| PathBuf::from(&it.value));
    let dir = named.or_else(next_to_first).filter(|dir| {
        !dir.to_string_lossy().contains(',') && !broker_dirs.iter().any(|it| overlap(dir, it))
    });
    if dir.is_none() {
        v.wrong_named("metadata.log.dir", NEEDS_OWN_DIRECTORY);
    }
    dir.unwrap_or_default()
}

/// Why the controller's directory is refused if it [`overlap`]s with one of the broker.
pub const NEEDS_OWN_DIRECTORY: &str = "expected one directory for the controller that is neither in log.dirs nor contains \
    them: the broker locks its directories, and takes every folder in them for a partition";

/// Whether two directories are the same, or one is in the other.
pub fn overlap(one: &Path, other: &Path) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

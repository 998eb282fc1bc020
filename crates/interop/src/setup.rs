//! Prepares nodes before they start: configuration files and formatted directories. All clusters and quorums use it,
//! for controllers and brokers of Kafka and Quorate.

use crate::node::{NodeLocation, Program};
use crate::tools::output;
use crate::{Controller, DEADLINE, Failure, Node, TestResult, Tool, quorate_binary, wait_for};
use quorate_base::Uuid;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

/// The lines of a configuration file.
pub(crate) type Properties = BTreeMap<String, String>;

/// The settings that all nodes of a cluster share: the addresses of the controllers. `key` is the setting of a static
/// quorum (`controller.quorum.voters`) or of a dynamic one.
pub(crate) fn quorum_properties(key: &str, controllers: String) -> Properties {
    owned([
        (key, controllers),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        ("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT".to_owned()),
    ])
}

pub(crate) fn controller_properties(
    id: i32,
    place: &NodeLocation,
    port: u16,
    dir: &Path,
) -> Properties {
    let listener = |host: &str| format!("CONTROLLER://{host}:{port}");
    owned([
        ("process.roles", "controller".to_owned()),
        ("node.id", id.to_string()),
        ("listeners", listener(place.bind_host())),
        ("advertised.listeners", listener(place.advertised_host())),
        ("log.dirs", dir.display().to_string()),
    ])
}

/// The settings of one broker, for a cluster of `count` brokers.
pub(crate) fn broker_properties(
    id: i32,
    place: &NodeLocation,
    port: u16,
    dir: &Path,
    brokers: usize,
) -> Properties {
    let replicas = brokers.min(3).to_string();
    let listener = |host: &str| format!("PLAINTEXT://{host}:{port}");
    owned([
        ("process.roles", "broker".to_owned()),
        ("node.id", id.to_string()),
        ("listeners", listener(place.bind_host())),
        ("advertised.listeners", listener(place.advertised_host())),
        ("inter.broker.listener.name", "PLAINTEXT".to_owned()),
        ("log.dirs", dir.display().to_string()),
        ("offsets.topic.replication.factor", replicas.clone()),
        ("offsets.topic.num.partitions", "3".to_owned()),
        ("transaction.state.log.replication.factor", replicas),
        ("transaction.state.log.min.isr", "1".to_owned()),
        ("transaction.state.log.num.partitions", "3".to_owned()),
        ("group.initial.rebalance.delay.ms", "0".to_owned()),
        // Many brokers share two cores: use as few threads and as little memory as Kafka accepts.
        ("num.network.threads", "2".to_owned()),
        ("num.io.threads", "2".to_owned()),
        ("background.threads", "2".to_owned()),
        ("log.cleaner.dedupe.buffer.size", "2097152".to_owned()),
    ])
}

fn owned<const N: usize>(pairs: [(&str, String); N]) -> Properties {
    pairs.map(|(key, value)| (key.to_owned(), value)).into()
}

/// The text of the configuration file.
pub(crate) fn lines(all: &Properties) -> String {
    all.iter().map(|(key, value)| format!("{key}={value}\n")).collect()
}

/// Formats a controller's directory with the tool of its own program. `flags` select the kind of quorum.
pub(crate) fn format_controller(
    node: &Node,
    cluster_id: Uuid,
    release: Option<&str>,
    flags: &[&str],
) -> TestResult<()> {
    let mut command = match node.program {
        Program::Quorate => {
            let mut command = Command::new(quorate_binary()?);
            command.arg("storage");
            command
        }
        Program::Kafka(version) => {
            let mut command = version.java(128, "ERROR")?;
            command.arg(Tool::Storage.class(version));
            command
        }
    };
    command.args(["format", "--cluster-id", &cluster_id.to_string(), "--config"]);
    command.arg(&node.properties).args(flags);
    if let Some(release) = release {
        command.args(["--release-version", release]);
    }
    output(&format!("format of {}", node.name), &mut command)?.ok().map(drop)
}

/// Formats a broker's directory. Writes the same files as Kafka's format tool, without starting a JVM per broker.
pub(crate) fn format_broker(
    id: i32,
    dir: &Path,
    cluster_id: Uuid,
    directory_id: Uuid,
) -> TestResult<()> {
    let text =
        format!("version=1\ncluster.id={cluster_id}\nnode.id={id}\ndirectory.id={directory_id}\n");
    let file = dir.join("meta.properties");
    std::fs::create_dir_all(dir)
        .and_then(|()| std::fs::write(&file, text))
        .map_err(|e| Failure(format!("cannot write {}: {e}", file.display())))
}

/// Waits until every running broker sees every running broker unfenced.
pub(crate) fn await_brokers(brokers: &mut BTreeMap<i32, Node>) -> TestResult<()> {
    let running: Vec<i32> = brokers
        .values_mut()
        .filter_map(|broker| broker.is_running().then_some(broker.id))
        .collect();
    for broker in brokers.values_mut().filter(|broker| running.contains(&broker.id)) {
        wait_for(&format!("{} sees all brokers", broker.name), DEADLINE, || {
            broker.listening()?;
            let alive = crate::view::alive_brokers(&broker.address())?;
            if alive == running {
                return Ok(());
            }
            Err(Failure(format!("it sees {alive:?} of {running:?}")))
        })?;
    }
    Ok(())
}

impl Controller {
    pub(crate) fn program(self) -> Program {
        match self {
            Controller::Quorate => Program::Quorate,
            Controller::Java(version) => Program::Kafka(version),
        }
    }
}

/// A random seed for cluster and directory ids. They differ in each run, so that no test depends on them.
pub(crate) fn seed() -> u64 {
    let nanos = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_nanos() as u64);
    nanos ^ (u64::from(std::process::id()) << 32)
}

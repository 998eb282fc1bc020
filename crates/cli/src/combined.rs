//! Checks the directories of a combined node, for `server`, `storage format`, `recover` and `split-config`.

mod start;

pub use start::{check_next_start, check_start};

use crate::failure::Failure;
use quorate_base::OffsetAndEpoch;
use quorate_config::combined::{
    CombinedNode, NEEDS_DYNAMIC_QUORUM, NEEDS_OWN_DIRECTORY, controller_id, default_controller_dir,
    overlap,
};
use quorate_config::{Properties, StorageConfig};
use quorate_inspect::recover::{Plan, Request};
use quorate_inspect::{InspectOptions, inspect};
use quorate_server::broker::BROKER_PROPERTIES;
use quorate_storage::{
    FileDisk, LOCK, METADATA_DIR, MetaProperties, lock_holder, read_properties, real_path,
};
use std::fs::DirEntry;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Refuses directories on which the two halves would not be safe. Changes nothing.
pub fn check(node: &CombinedNode) -> Result<(), Failure> {
    check_places(node)?;
    node.broker_dirs.iter().chain([&node.controller_dir]).try_for_each(|dir| check_log(node, dir))
}

/// The same, unless the node has run on them. Reading the logs would delay each restart, and a broker's disk that hangs
/// would stop the controller. The supervisor checks the running quorum before each start of the broker.
pub fn check_if_new(node: &CombinedNode) -> Result<(), Failure> {
    let dirs = |it: &Properties| {
        ["log.dirs", "log.dir"].map(|name| it.get(name).map(|it| it.value.clone()))
    };
    let last = read_properties(&node.controller_dir.join(BROKER_PROPERTIES));
    if last.is_ok_and(|it| dirs(&it) == dirs(&node.broker)) { Ok(()) } else { check(node) }
}

/// Refuses a controller on the directory of a combined node's broker. That happens if only `process.roles` is changed.
pub fn check_not_a_broker(properties: &Properties) -> Result<(), Failure> {
    let Ok(config) = StorageConfig::from_properties(properties) else { return Ok(()) };
    let own = default_controller_dir(&config.metadata_dir);
    match own.filter(|it| it.join(BROKER_PROPERTIES).exists()) {
        None => Ok(()),
        Some(own) => Err(refused(format!(
            "{} belongs to the broker of a combined node, whose controller is in {}. For two services, restore \
             process.roles=broker,controller, and run: quorate split-config {}",
            config.metadata_dir.display(),
            own.display(),
            properties.file()
        ))),
    }
}

/// Refuses initial voters next to a broker that has been part of a cluster.
pub fn check_new_cluster(node: &CombinedNode) -> Result<(), Failure> {
    // Any partition counts: the broker's copy of the metadata log may be lost with the controller's disk.
    let is_partition =
        |it: DirEntry| it.path().is_dir() && it.file_name().to_string_lossy().contains('-');
    let is_used = |dir: &&PathBuf| dir.read_dir().into_iter().flatten().flatten().any(is_partition);
    let Some(used) = node.broker_dirs.iter().find(is_used) else {
        return Ok(());
    };
    Err(refused(format!(
        "the broker has run in {}, but the controller's directory {} is not formatted. A new quorum would know none of the \
         broker's topics. If that directory is elsewhere, set metadata.log.dir. If it is lost: quorate quorum \
         replace-controller --config {}. To join a running quorum, use --no-initial-controllers",
        used.display(),
        node.controller_dir.display(),
        node.broker.file()
    )))
}

/// Refuses to make the broker of a combined node a voter. Neither half could start on that directory.
pub fn check_recovery(request: &Request, plan: &Plan) -> Result<(), Failure> {
    let owner =
        request.target.as_ref().and_then(|dir| MetaProperties::load(&FileDisk, dir).ok()?);
    let was_voter = |id| plan.old_addresses.iter().any(|(voter, _)| *voter == id);
    let controller =
        owner.filter(|it| !was_voter(it.node_id)).and_then(|it| controller_id(it.node_id));
    match controller.filter(|it| was_voter(*it)) {
        None => Ok(()),
        Some(id) => Err(refused(format!(
            "--target is the directory of the broker next to controller {id}. Name a controller's directory instead. If none is \
             left, format one with --no-initial-controllers and --ignore-formatted"
        ))),
    }
}

/// A warning if this is the file of a combined node whose broker has records after `kept`.
pub fn newer_log_of_broker(config: &StorageConfig, kept: OffsetAndEpoch) -> Option<String> {
    let dir = config.combined.as_ref()?.broker_dirs.first()?;
    let end = inspect(&InspectOptions::of(dir)).log.end;
    (end > kept).then(|| format!(
        "WARNING: the broker's metadata log in {} goes on until {end}. To keep its later changes, do not start this node, but \
         see \"The broker has newer metadata\" in docs/guide/combined.md",
        dir.display()
    ))
}

/// Refuses a restore next to a broker's log on which the node would not start. Kafka would ignore the restored directory.
pub fn check_restore(node: &CombinedNode) -> Result<(), Failure> {
    check_places(node)?;
    node.broker_dirs.iter().try_for_each(|dir| check_log(node, dir)).map_err(|it| Failure {
        message: format!(
            "{}.\nTo restore all the same, move that {METADATA_DIR} to a folder outside log.dirs, copy meta.properties there too, and \
             name the folder with --broker-dir. Then start the node with Quorate: Kafka ignores the restored directory",
            it.message
        ),
        ..it
    })
}

/// Refuses while the broker runs. It can outlive a killed controller by minutes.
pub fn check_broker_is_stopped(node: &CombinedNode) -> Result<(), Failure> {
    let dir = &node.broker_dirs[0];
    let Ok(Some(holder)) = lock_holder(&dir.join(LOCK)) else { return Ok(()) };
    Err(refused(format!(
        "{} is in use by {holder}. A running broker would delete its newer metadata, and the data of later topics. Stop it first",
        dir.display()
    )))
}

/// Refuses a controller's directory inside the broker's, and a default one that may not last.
pub fn check_places(node: &CombinedNode) -> Result<(), Failure> {
    let wrong =
        |why: String| Failure::usage(format!("{}: metadata.log.dir: {why}", node.broker.file()));
    let own = real_path(&node.controller_dir);
    if node.broker_dirs.iter().any(|dir| overlap(&own, &real_path(dir))) {
        return Err(wrong(format!("it leads to {}; {NEEDS_OWN_DIRECTORY}", own.display())));
    }
    let device = |dir: &Path| dir.ancestors().find_map(|it| it.metadata().ok()).map(|it| it.dev());
    let first = real_path(&node.broker_dirs[0]);
    if node.is_default_dir && !own.exists() && device(&own) != device(&first) {
        return Err(wrong(format!(
            "expected a directory for the controller, outside log.dirs. The default, {}, is not on the file system of {}, \
             and may not outlive a container",
            own.display(),
            first.display()
        )));
    }
    Ok(())
}

fn check_log(node: &CombinedNode, dir: &Path) -> Result<(), Failure> {
    if !dir.join(METADATA_DIR).exists() {
        return Ok(());
    }
    let (log, shown, id) = (inspect(&InspectOptions::of(dir)).log, dir.display(), node.broker_id);
    // The version may be in a snapshot that is damaged or missing.
    let is_known = log.start == 0 || log.snapshots.iter().any(|it| it.is_whole);
    if log.kraft_version == 0 && log.end.offset > 0 && is_known {
        return Err(refused(format!(
            "the metadata log in {shown} has kraft.version 0, but {NEEDS_DYNAMIC_QUORUM}"
        )));
    }
    let was_voter = match dir == node.controller_dir {
        true => MetaProperties::load(&FileDisk, dir)?.is_some_and(|it| it.node_id == id),
        false => log.names_voter(id),
    };
    if was_voter {
        let remedy = match log.end.offset {
            0 => {
                "If the node has never run, move its directories away, and use quorate storage format. Otherwise start"
            }
            _ => "Start",
        };
        return Err(refused(format!(
            "{shown} has the metadata log of voter {id}, as Kafka's combined node leaves it. Here {id} is only the broker, and \
             the controller is {}, with a log of its own: the quorum would lose a voter. {remedy} it with Kafka again, and \
             follow \"From Kafka's combined nodes\" in docs/guide/combined.md",
            node.controller_id
        )));
    }
    if dir != node.controller_dir && dir != node.broker_dirs[0] {
        let first = &node.broker_dirs[0];
        return Err(refused(match first.join(METADATA_DIR).exists() {
            true => format!(
                "{} and {shown} both have a broker's copy of the metadata log. The broker has probably run without one of them. Move the \
                 {METADATA_DIR} of {shown} out of log.dirs. Kafka also refuses to start while both have a folder of the same partition",
                first.display()
            ),
            false => format!(
                "{shown} has the broker's copy of the metadata log, so it must be the first of log.dirs. Put new directories last"
            ),
        }));
    }
    Ok(())
}

fn refused(why: String) -> Failure {
    Failure { message: format!("refused, nothing was written: {why}"), exit_code: 3 }
}

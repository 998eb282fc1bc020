//! The checks at the start of a combined node. What only the broker needs must not keep the controller from its vote.

use super::check_if_new;
use crate::failure::Failure;
use quorate_base::NodeId;
use quorate_config::combined::CombinedNode;
use quorate_inspect::BrokersCopy;
use quorate_server::broker::{BROKER_PROPERTIES, BrokerCheck, is_program};
use quorate_server::driver::clock::wall_ms;
use quorate_storage::{FileDisk, METADATA_DIR, MetaProperties};
use std::cell::Cell;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::channel;
use std::time::Duration;

/// How long a controller waits for the disks of its broker.
const PATIENCE: Duration = Duration::from_secs(10);

/// Fails if the node must not start. Returns what is left to check before the broker does.
pub fn check_start(node: &CombinedNode) -> Result<BrokerCheck, Failure> {
    let ((sender, result), checked) = (channel(), node.clone());
    // Later, the supervisor reports a command that does not work.
    let has_run = node.controller_dir.join(BROKER_PROPERTIES).exists();
    std::thread::Builder::new().spawn(move || {
        sender.send(check_if_new(&checked).and_then(|()| {
            match has_run || is_program(&checked.command) {
                true => Ok(()),
                false => Err(Failure::usage(no_program(&checked))),
            }
        }))
    })?;
    let is_checked = result.recv_timeout(PATIENCE).ok().transpose()?.is_some();
    if !is_checked {
        quorate_server::logging::print(
            "WARNING: a disk in log.dirs, or that of quorate.broker.command, is slow or hangs. The controller starts, and the \
             broker waits for it".to_owned(),
        );
    }
    let is_checked = Cell::new(is_checked);
    Ok(Box::new(move |node| {
        if !is_checked.get() {
            super::check(node).map_err(|it| it.message)?;
            is_checked.set(true);
        }
        check_cluster(node)?;
        protect_brokers_copy(node)
    }))
}

/// Fails if a half of this machine's node would not start again. The node may have another user and `PATH` than the caller.
pub fn check_next_start(node: &CombinedNode) -> Result<(), String> {
    let runs_for_nobody = match node.command.metadata() {
        Ok(it) => !it.is_file() || it.mode() & 0o111 == 0,
        Err(why) => why.kind() == io::ErrorKind::NotFound,
    };
    if node.command.is_absolute() && runs_for_nobody {
        return Err(no_program(node));
    }
    check_if_new(node).map_err(|it| it.message)?;
    let of_broker = node.broker_dirs.iter().map(|it| (it, node.broker_id));
    let mut others: Vec<MetaProperties> = Vec::new();
    for (dir, owner) in [(&node.controller_dir, node.controller_id)].into_iter().chain(of_broker) {
        let Ok(meta) = MetaProperties::load(&FileDisk, dir) else { continue };
        let why = match meta {
            None => {
                "is not formatted (if you will format it before the start, ask without --config)"
                    .to_owned()
            }
            Some(meta)
                if meta.node_id != owner
                    || others.iter().any(|it| it.cluster_id != meta.cluster_id) =>
            {
                format!("belongs to node {} of cluster {}", meta.node_id, meta.cluster_id)
            }
            Some(MetaProperties { directory_id: id @ Some(_), .. })
                if others.iter().any(|it| it.directory_id == id) =>
            {
                "is a copy of another of its directories".to_owned()
            }
            Some(meta) => {
                others.push(meta);
                continue;
            }
        };
        return Err(format!("{} {why}. Check log.dirs and their order", dir.display()));
    }
    Ok(())
}

fn no_program(node: &CombinedNode) -> String {
    format!(
        "{}: a combined node runs Kafka's broker, but \"{}\" is not a program that this user can run. Set \
         quorate.broker.command to the path of Kafka's bin/kafka-server-start.sh, without arguments",
        node.broker.file(),
        node.command.display()
    )
}

/// The log of another cluster would look like newer metadata, and the advice for that would replace the controller's directory.
fn check_cluster(node: &CombinedNode) -> Result<(), String> {
    let cluster = |dir| Some(MetaProperties::load(&FileDisk, dir).ok()??.cluster_id);
    let (of_broker, of_controller) = (&node.broker_dirs[0], &node.controller_dir);
    match cluster(of_broker).zip(cluster(of_controller)) {
        Some((theirs, own)) if theirs != own => Err(format!(
            "{} belongs to cluster {theirs}, but {} to cluster {own}. Mount the right disk. Do not format either of them",
            of_broker.display(),
            of_controller.display()
        )),
        _ => node.broker_dirs.iter().try_for_each(|dir| check_owner(dir, node.broker_id)),
    }
}

/// Another broker's disk would look like a lost one.
fn check_owner(dir: &Path, broker: NodeId) -> Result<(), String> {
    let meta = MetaProperties::load(&FileDisk, dir).ok().flatten();
    meta.filter(|it| it.node_id != broker).map_or(Ok(()), |it| {
        Err(format!(
            "{} belongs to node {}. Mount the right disk. Do not format it",
            dir.display(),
            it.node_id
        ))
    })
}

fn protect_brokers_copy(node: &CombinedNode) -> Result<Option<String>, String> {
    const GUIDE: &str = "See \"The broker has newer metadata\" in docs/guide/combined.md";
    let dir = &node.broker_dirs[0];
    let config = quorate_config::ServerConfig::from_properties(&node.controller);
    let fetch_timeout = config.map(|it| it.quorum.fetch_timeout).unwrap_or_default();
    match BrokersCopy::compare(
        node.broker_id,
        &node.broker_dirs,
        &node.controller_dir,
        fetch_timeout,
    ) {
        BrokersCopy::NothingMore => Ok(None),
        BrokersCopy::OwnQuorum => Err(format!(
            "its metadata log in {} names the broker as a voter, so it could lead a quorum of its own, and set aside its partitions. \
             If Kafka's combined node has run there, see \"From Kafka's combined nodes\" in docs/guide/combined.md. Otherwise move \
             {METADATA_DIR} out of log.dirs. If Kafka's tool has formatted a new disk there, also delete its meta.properties, and use \
             quorate storage format",
            dir.display()
        )),
        BrokersCopy::Committed(proof) => Err(format!(
            "its metadata log in {} has committed records that the quorum lacks: {proof}. It may be the last copy, and the \
             broker would delete it. Is {} an old copy, or was it formatted again? {GUIDE}",
            dir.display(),
            node.controller_dir.display()
        )),
        BrokersCopy::BeforeRebuild { end, files } => {
            let what = "the broker's metadata log is from before a recovery or restore, and may have changes that the quorum lacks";
            // A broker that fails to start must not fill its disk with copies.
            let prefix = format!("quorate.broker-log.{}-{}.", end.offset, end.epoch);
            keep(&files, dir, &prefix).map_err(|why| {
                format!("{what}. It cannot be copied to {}: {why}. {GUIDE}", dir.display())
            })?;
            Ok(Some(format!("{what}. It is kept in {}*. {GUIDE}", dir.join(prefix).display())))
        }
        BrokersCopy::Changes { written_ms, from, files: with_changes } => {
            let what = format!(
                "the broker's metadata log has changes from offset {from} on that the quorum lacks"
            );
            // The same log gets the same name again.
            let prefix = format!("quorate.broker-log.{}.", written_ms.unwrap_or_else(wall_ms));
            keep(&with_changes, dir, &prefix).map_err(|why| {
                format!("{what}, and they cannot be copied to {}: {why}. {GUIDE}", dir.display())
            })?;
            Ok(Some(format!(
                "{what}. After a crash, they were probably never acknowledged. They are kept in {}*. {GUIDE}",
                dir.join(prefix).display()
            )))
        }
    }
}

/// Kafka ignores unknown files in a log directory, but not unknown folders.
fn keep(segments: &[PathBuf], dir: &Path, prefix: &str) -> io::Result<()> {
    let copy_of = |it: &PathBuf| {
        dir.join(format!("{prefix}{}", it.file_name().unwrap_or_default().display()))
    };
    let length = |it: &Path| it.metadata().ok().map(|it| it.len());
    // An earlier start may have made the copy. A failure now must not destroy that.
    let missing =
        segments.iter().filter(|it| length(it).is_none() || length(&copy_of(it)) != length(it));
    let (part, mut made) = (dir.join("quorate.broker-log.part"), Vec::new());
    for it in missing {
        let copied = fs::copy(it, &part).and_then(|_| File::open(&part)?.sync_all());
        if let Err(error) = copied.and_then(|()| fs::rename(&part, copy_of(it))) {
            made.iter().chain([&part]).for_each(|it| drop(fs::remove_file(it)));
            return Err(error);
        }
        made.push(copy_of(it));
    }
    File::open(dir)?.sync_all()
}

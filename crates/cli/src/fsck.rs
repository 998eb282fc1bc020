//! `quorate fsck DIR...`: checks a node's directories, of any Kafka from 3.3 on, and says what each
//! problem means.

use crate::args::{Parsed, json, option, words};
use crate::failure::Failure;
use clap::Command;
use quorate_config::combined::controller_id;
use quorate_inspect::{InspectOptions, inspect};
use quorate_storage::{COPY_MANIFEST, FileDisk, METADATA_DIR, MetaProperties};
use std::path::PathBuf;

/// Describes the command line.
pub fn command() -> Command {
    Command::new("fsck")
        .about("Check a node's directories")
        .long_about(
            "Reads the log directories of one node (log.dirs and metadata.log.dir), of any Kafka or of Quorate. Prints what \
             they hold and what is wrong: log, snapshots, vote, and whether they fit together. Nothing is changed, and no lock \
             is taken. A node may be running, but what it is writing at that moment may look incomplete.",
        )
        .args([
            words("DIR", "All log directories of one node").required(true),
            json(),
            option("cluster-id", "ID", "The expected cluster").short('t'),
            option("node-id", "N", "The expected node"),
        ])
        .after_help("Exit codes: 0 no problem (there may be warnings), 1 problems, 2 wrong usage")
}

/// Runs `quorate fsck`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    let node_id = parsed.value("node-id").map(str::parse).transpose();
    let node_id = node_id.map_err(|_| Failure::usage("--node-id takes a number"))?;
    let all: Vec<PathBuf> = parsed.words().into_iter().map(PathBuf::from).collect();
    crate::log_dirs::check_none_hangs(&all)?;
    check_distinct(&all)?;
    crate::log_dirs::check_log_is_among(&all)?;
    if let Some(backup) = all.iter().find(|it| node_id.is_some() && it.join(COPY_MANIFEST).exists())
    {
        return Err(Failure::usage(format!(
            "{} is a backup, which belongs to no node: leave --node-id out",
            backup.display()
        )));
    }
    // The controller of a combined node is a separate node, with its own log.
    let owner = |dir: &PathBuf| {
        MetaProperties::load(&FileDisk, dir).ok().flatten().map(|it| (it.cluster_id, it.node_id))
    };
    let halves: Vec<_> = all
        .iter()
        .filter_map(owner)
        .filter_map(|(cluster, id)| Some((cluster, controller_id(id)?)))
        .collect();
    let (of_controller, others): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|it| owner(it).is_some_and(|it| halves.contains(&it)));
    let is_of_controller = |id: &_| of_controller.iter().filter_map(owner).any(|(_, it)| it == *id);
    let node_id = node_id.filter(|it| !is_of_controller(it));
    let mut is_clean = true;
    for (directories, node_id) in [(others, node_id), (of_controller, None)] {
        if directories.is_empty() {
            continue;
        }
        let cluster_id = parsed.value("cluster-id").map(str::to_owned);
        let found = inspect(&InspectOptions { directories, cluster_id, node_id, stop_at: None })
            .with_trial_start();
        if parsed.has("json") {
            outln!("{}", found.to_json());
        } else {
            out!("{}", found.to_text());
        }
        is_clean &= found.is_clean();
    }
    if is_clean { Ok(()) } else { Err(Failure::failed("")) }
}

/// A link or another spelling of a path must not count as a second copy.
pub fn check_distinct(directories: &[PathBuf]) -> Result<(), Failure> {
    let mut known: Vec<(PathBuf, &PathBuf)> = Vec::new();
    for directory in directories {
        let mut real = directory.canonicalize().unwrap_or_else(|_| directory.clone());
        if real.ends_with(METADATA_DIR) {
            real.pop();
        }
        if let Some((_, other)) = known.iter().find(|(it, _)| *it == real) {
            return Err(Failure::usage(format!(
                "{} and {} are the same directory: give each directory once",
                other.display(),
                directory.display()
            )));
        }
        known.push((real, directory));
    }
    Ok(())
}

//! `quorate storage`: what `kafka-storage` does, with its flags.

mod existing;
mod format;
mod lost_properties;
pub mod scram;

pub use format::{check_first_voters, format_to_join, initial_voters};

use crate::args::{Parsed, as_kafkas_tool, flag, option, repeated};
use crate::failure::Failure;
use clap::Command;
use quorate_base::{Prng, Uuid};
use quorate_config::StorageConfig;
use quorate_ops::levels;
use quorate_server::random;
use quorate_storage::{
    FileDisk, LogConfig, MetaProperties, NodeDirConfig, StorageError, check_directories,
    read_properties,
};
use std::path::Path;

/// Describes the command line.
pub fn command() -> Command {
    let config =
        || option("config", "FILE", "Properties file of the node").short('c').required(true);
    let release = |help: &'static str| option("release-version", "RELEASE", help).short('r');
    let feature = |help: &'static str| repeated("feature", "NAME=LEVEL", help).short('f');
    let command = Command::new("storage")
        .about("Format and inspect log directories, as kafka-storage does")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommands([
            Command::new("format")
                .about("Format the log directories of a node")
                .long_about(
                    "Formats the log directories of a node. After a lost disk use `quorate quorum replace-controller` instead.",
                )
                .args([
                    config(),
                    option("cluster-id", "ID", "The cluster's id; `quorate storage random-uuid` makes one")
                        .short('t')
                        .required(true)
                        .allow_hyphen_values(true),
                    flag("standalone", "This controller alone is the first voter of a dynamic quorum").short('s'),
                    option(
                        "initial-controllers",
                        "ID@HOST:PORT:DIRECTORY-ID,...",
                        "The first voters of a dynamic quorum; the same list for all of them",
                    )
                    .short('I'),
                    flag("no-initial-controllers", "Format without voters; this node joins an existing quorum")
                        .short('N'),
                    release(
                        "Feature levels of this Kafka release (4.3, 3.9-IV0, ...); older brokers cannot join [default: \
                         3.9-IV0, which every supported broker accepts]",
                    ),
                    feature("Level of one feature"),
                    repeated("add-scram", "MECHANISM=[name=NAME,password=PASSWORD]", "A first SCRAM user").short('S'),
                    flag("ignore-formatted", "Leave formatted directories as they are instead of failing").short('g'),
                    flag(
                        "no-probe",
                        "Do not contact the other controllers that FILE names. Otherwise -s and -I are refused while these \
                         have a leader, because the quorum exists already",
                    ),
                    flag("only-join", "For the start scripts of a static quorum: format an empty disk only while another voter runs")
                        .conflicts_with_all(["no-probe", "standalone", "initial-controllers", "no-initial-controllers"]),
                ]),
            Command::new("info").about("Show the log directories of a node, and what is wrong with them").arg(config()),
            Command::new("version-mapping")
                .about("Show the feature levels of a release")
                .arg(release("The release [default: the newest]")),
            Command::new("feature-dependencies")
                .about("Show which other features a feature level needs")
                .arg(feature("The feature level").required(true)),
            Command::new("random-uuid").about("Print a random UUID, for a cluster or a directory"),
        ]);
    as_kafkas_tool(command)
}

/// Runs `quorate storage`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    match parsed.subcommand() {
        ("format", args) => args.run(format::run),
        ("info", args) => args.run(info),
        ("version-mapping", args) => {
            out!("{}", levels::mapping(args.value("release-version")).map_err(Failure::usage)?);
            Ok(())
        }
        ("feature-dependencies", args) => args.run(feature_dependencies),
        ("random-uuid", _) => {
            outln!("{}", Uuid::random(&mut Prng::new(random::seed()?)));
            Ok(())
        }
        (other, _) => unreachable!("clap knows no command {other}"),
    }
}

fn feature_dependencies(args: &Parsed) -> Result<(), Failure> {
    if !args.has("feature") {
        return Err(Failure::usage("argument --feature/-f is required"));
    }
    for text in args.values("feature") {
        out!("{}", levels::dependencies(text).map_err(Failure::usage)?);
    }
    Ok(())
}

/// What is in the directories, and what is wrong with them.
fn info(args: &Parsed) -> Result<(), Failure> {
    let file = args.value("config");
    let file = file.ok_or_else(|| Failure::usage("argument --config/-c is required"))?;
    let config = StorageConfig::from_properties(&read_properties(Path::new(file))?)?;
    crate::log_dirs::check(&config)?;
    let own = print_info(&config);
    let Some(node) = &config.combined else { return own };
    own.and(print_info(&StorageConfig::from_properties(&node.broker)?))
}

fn print_info(config: &StorageConfig) -> Result<(), Failure> {
    let (mut found, mut problems, mut metas) = (Vec::new(), Vec::new(), Vec::new());
    for dir in &config.log_dirs {
        let shown = dir.display();
        if !dir.exists() {
            problems.push(format!("{shown} does not exist"));
        } else if !dir.is_dir() {
            problems.push(format!("{shown} is not a directory"));
        } else {
            found.push(format!("{shown}"));
            match MetaProperties::load(&FileDisk, dir) {
                Ok(Some(meta)) => metas.push((dir, meta)),
                Ok(None) => problems.push(format!("{shown} is not formatted.")),
                Err(error) => problems.push(error.to_string()),
            }
        }
    }
    for (dir, meta) in &metas {
        let (shown, (first_dir, first)) = (dir.display(), &metas[0]);
        if meta.node_id != config.node_id {
            let (found, expected) = (meta.node_id, config.node_id);
            problems.push(format!("{shown} belongs to node {found}, but node.id is {expected}"));
        }
        if meta.cluster_id != first.cluster_id {
            let (first_dir, one, other) =
                (first_dir.display(), &first.cluster_id, &meta.cluster_id);
            problems.push(format!(
                "{first_dir} and {shown} belong to different clusters, {one} and {other}"
            ));
        }
    }
    if config.is_controller
        && let Err(error) = check_start(config)
    {
        // "Not formatted" alone would suggest a command that hides an existing log.
        let has_log = matches!(
            error,
            StorageError::UnexpectedMetadataLog { .. } | StorageError::LogWithoutProperties { .. }
        );
        problems.extend((has_log || problems.is_empty()).then(|| error.to_string()));
    }
    print_list("Found log director", &found);
    if let Some((dir, meta)) = metas.first() {
        let directory =
            meta.directory_id.map(|id| format!(", directory.id={id}")).unwrap_or_default();
        let (cluster, node) = (&meta.cluster_id, meta.node_id);
        match MetaProperties::is_from_zookeeper(&FileDisk, dir) {
            true => outln!(
                "Found metadata: {{broker.id={node}, cluster.id={cluster}{directory}, version=0}}\n"
            ),
            false => outln!(
                "Found metadata: {{cluster.id={cluster}{directory}, node.id={node}, version=1}}\n"
            ),
        }
    }
    match problems.len() {
        0 => return Ok(()),
        1 => outln!("Found problem:"),
        _ => outln!("Found problems:"),
    }
    problems.iter().for_each(|problem| outln!("  {problem}"));
    if config.is_controller && metas.is_empty() {
        outln!("If the controller ran before, see \"A disk is lost\" in docs/guide/drills.md.");
    }
    outln!();
    Err(Failure::failed(""))
}

/// Runs the first checks of a controller's start on its directories. It changes nothing, so the node may run.
pub fn check_start(config: &StorageConfig) -> Result<(), StorageError> {
    let directories = NodeDirConfig {
        root: config.metadata_dir.clone(),
        other_roots: config.log_dirs.clone(),
        node_id: config.node_id,
        cluster_id: None,
        log: LogConfig::default(),
    };
    check_directories(&FileDisk, &directories)
}

fn print_list(title: &str, entries: &[String]) {
    if entries.is_empty() {
        return;
    }
    outln!("{title}{}:", if entries.len() == 1 { "y" } else { "ies" });
    entries.iter().for_each(|entry| outln!("  {entry}"));
    outln!();
}

//! `quorate split-config`: writes the two files of a combined node, for two services.

use crate::args::{Parsed, flag, option, words};
use crate::combined;
use crate::failure::Failure;
use clap::Command;
use quorate_config::ServerConfig;
use quorate_config::combined::split;
use quorate_storage::{Disk, FileDisk, read_properties, write_properties};
use std::path::Path;

/// Describes the command line.
pub fn command() -> Command {
    Command::new("split-config")
        .about("Split a combined node's file into a controller's and a broker's")
        .long_about(
            "Writes controller.properties for Quorate and broker.properties for Kafka, from a file with \
             process.roles=broker,controller. They have the settings that `quorate server FILE` would use, so the directories \
             stay the same. Only their owner can read them.",
        )
        .args([
            words("FILE", "The combined node's properties file").required(true).num_args(1),
            option("to", "DIR", "Where to write the two files [default: next to FILE]"),
            flag("force", "Replace files that exist"),
        ])
}

/// Runs `quorate split-config`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    let name = &parsed.words()[0];
    let file = Path::new(name);
    let mut node = split(&read_properties(file)?)?.ok_or_else(|| {
        Failure::usage(format!(
            "{name}: process.roles is not broker,controller, so there is nothing to split"
        ))
    })?;
    let (left_out, unresolved) = node.keep_plugins_for_broker();
    if unresolved.is_empty() {
        ServerConfig::from_properties(&node.controller)?;
    }
    combined::check(&node)?;
    let dir = parsed.value("to").map(Path::new).or(file.parent()).unwrap_or(Path::new(""));
    let halves = [
        ("controller", node.controller_id, &node.controller, "quorate server"),
        ("broker", node.broker_id, &node.broker, "kafka-server-start.sh"),
    ];
    let path_of = |role: &str| dir.join(format!("{role}.properties"));
    for path in halves.iter().map(|(role, ..)| path_of(role)).filter(|it| it.exists()) {
        let why = match path.canonicalize()? == file.canonicalize()? {
            true => "is the file to split. Use --to DIR",
            false if parsed.has("force") => continue,
            false => "exists. Use --to DIR, or replace it with --force",
        };
        return Err(Failure::usage(format!("nothing was written: {} {why}", path.display())));
    }
    for (role, id, properties, program) in halves {
        let path = path_of(role);
        let comment = format!("The {role} of a combined node, written by quorate split-config.");
        FileDisk
            .create_dir_all(dir)
            .and_then(|()| write_properties(&path, properties, &comment))
            .map_err(|why| Failure::failed(format!("cannot write {}: {why}", path.display())))?;
        outln!("Wrote the file of {role} {id}. To run it: {program} {}", path.display());
    }
    if !left_out.is_empty() {
        outln!(
            "Only the broker has these settings, because Quorate cannot run Java classes: {}",
            left_out.join(", ")
        );
    }
    if !unresolved.is_empty() {
        outln!(
            "The controller does not start yet, because it resolves no ${{...}}. In its file, write the values of {}, or remove \
             those that only the broker needs. Then remove config.providers there.",
            unresolved.join(", ")
        );
    }
    outln!(
        "Only you can read the files: give each to the user of its service. Stop the broker before the controller."
    );
    Ok(())
}

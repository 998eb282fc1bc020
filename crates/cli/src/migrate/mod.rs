//! `quorate migrate`: what replacing the controllers of a running quorum would do, and whether it is safe. It changes nothing.

mod directories;
mod plan;
mod stores;

use crate::args::{Parsed, bootstrap, command_config, flag, json, repeated, timeout};
use crate::failure::Failure;
use clap::Command;

/// Describes the command line.
pub fn command() -> Command {
    Command::new("migrate")
        .about("Migrate from Kafka's controllers to Quorate, or back")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(
            Command::new("plan")
                .about("Show the steps of a migration, and what could go wrong")
                .long_about(
                    "Looks at the running quorum, the files and the directories, and prints the steps of a migration and what \
                     could go wrong. Nothing is changed.",
                )
                .args([
                    bootstrap(),
                    repeated(
                        "config",
                        "FILE",
                        "server.properties of a node to replace. Its directory is checked too if it is on this machine. If its node.id is not a voter, the plan adds it as a new node [default: what the running nodes report]",
                    )
                    .short('c'),
                    command_config(),
                    flag("to-kafka", "Migrate back, from Quorate to Kafka's controllers"),
                    flag(
                        "accept-outage",
                        "Accept that a quorum of one or two voters has no leader meanwhile",
                    ),
                    json(),
                    timeout("Timeout for requests to the quorum [default: 30000]"),
                ])
                .after_help(
                    "Exit codes: 0 ready, 1 failed, 2 wrong usage, 3 something must be corrected first",
                ),
        )
}

/// Runs `quorate migrate`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    parsed.subcommand().1.run(plan::run)
}

//! `quorate server`: runs a controller.

use crate::args::{Parsed, repeated, words};
use crate::combined;
use crate::failure::Failure;
use clap::Command;
use quorate_config::combined::split;
use quorate_server::broker::is_program;
use quorate_server::run::read_settings;
use std::path::Path;

/// Describes the command line.
pub fn command() -> Command {
    Command::new("server")
        .about("Run a controller, or a combined node, in the foreground")
        .long_about(
            "Runs a controller in the foreground. FILE is Kafka's server.properties with process.roles=controller. SIGTERM and \
             SIGINT stop it with exit code 0; a leader resigns first.\n\nWith process.roles=broker,controller it also runs Kafka's \
             broker (quorate.broker.command), starts it again when it ends, and stops it first.",
        )
        .args([
            words("FILE", "The properties file").required(true).num_args(1),
            repeated("override", "KEY=VALUE", "A setting that replaces the one in FILE"),
        ])
        .after_help("Exit codes: 0 done, 1 failed, 2 wrong usage or configuration, 3 refused to protect data")
}

/// Runs `quorate server`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    let overrides: Vec<String> = parsed.values("override").map(str::to_owned).collect();
    let name = &parsed.words()[0];
    let file = Path::new(name);
    let properties = read_settings(file, &overrides)?;
    if let Some(node) = split(&properties)? {
        combined::check_if_new(&node)?;
        if !is_program(&node.command) {
            return Err(Failure::usage(format!(
                "{name}: a combined node runs Kafka's broker, but \"{}\" is not a program that this user can run. Set \
                 quorate.broker.command to the path of Kafka's bin/kafka-server-start.sh, without arguments",
                node.command.display()
            )));
        }
    } else {
        combined::check_not_a_broker(&properties)?;
    }
    match quorate_server::run::run(file, &overrides, properties) {
        0 => Ok(()),
        exit_code => Err(Failure { message: String::new(), exit_code }),
    }
}

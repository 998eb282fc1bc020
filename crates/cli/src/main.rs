//! The `quorate` binary: describes the command line and runs the command.
#![forbid(unsafe_code)]

#[macro_use]
mod output;

mod args;
mod assumptions;
mod backup;
mod balance;
mod check_broker;
mod combined;
mod command_config;
mod diff;
mod dump;
mod elect;
mod explain;
mod failure;
mod fsck;
mod history;
mod lockout;
mod log_dirs;
mod manual;
mod memory;
mod migrate;
mod migrate_zk;
mod peers;
mod profile;
mod quorum;
mod recover;
mod restore;
mod running_brokers;
mod server;
mod shadow;
mod split_config;
mod stale_brokers;
mod status;
mod storage_tool;
mod table;
mod undo;
mod verify;
mod wall_clock;
mod what_if;

use args::Parsed;
use clap::Command;
use failure::Failure;
use std::process::ExitCode;

/// Describes a command, and runs it.
type Entry = (fn() -> Command, fn(&Parsed) -> Result<(), Failure>);

/// All commands, in the order of the help text.
const COMMANDS: [Entry; 25] = [
    (server::command, server::run),
    (storage_tool::command, storage_tool::run),
    (split_config::command, split_config::run),
    (status::command, status::run),
    (quorum::command, quorum::run),
    (migrate::command, migrate::run),
    (migrate_zk::command, migrate_zk::run),
    (explain::command, explain::run),
    (history::command, history::run),
    (undo::command, undo::run),
    (what_if::command, what_if::run),
    (balance::command, balance::run),
    (balance::serve_command, balance::serve),
    (backup::command, backup::run),
    (restore::command, restore::run),
    (recover::command, recover::run),
    (elect::command, elect::run),
    (fsck::command, fsck::run),
    (check_broker::command, check_broker::run),
    (diff::command, diff::run),
    (dump::command, dump::run),
    (verify::command, verify::run),
    (shadow::command, shadow::run),
    (manual::completions_command, manual::completions),
    (manual::command, manual::run),
];

/// Longer lines are hard to read.
const HELP_WIDTH: usize = 100;

/// The whole command line.
fn command() -> Command {
    Command::new("quorate")
        .version(env!("CARGO_PKG_VERSION"))
        .about("Apache Kafka's KRaft controller, and tools for its quorum and metadata")
        .after_help(include_str!("questions.txt"))
        .max_term_width(HELP_WIDTH)
        .arg(profile::argument())
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommands(COMMANDS.map(|(describe, _)| describe()))
}

fn main() -> ExitCode {
    quorate_server::broker::become_broker();
    memory::keep_small();
    let all = Parsed::new(command().get_matches());
    let (name, parsed) = all.subcommand();
    let entry = COMMANDS.iter().find(|(describe, _)| describe().get_name() == name);
    let (_, run) = entry.expect("clap knows the same commands");
    let result = args::refuse_overridden(&command(), &all).and_then(|()| parsed.run(run));
    let result = result.and_then(|()| match output::failure() {
        None => Ok(()),
        Some(why) => Err(Failure::failed(format!("cannot write to standard output: {why}"))),
    });
    let exit_code = match result {
        Ok(()) => 0,
        Err(failure) => {
            if !failure.message.is_empty() {
                eprintln!("{failure}");
            }
            failure.exit_code
        }
    };
    ExitCode::from(u8::try_from(exit_code).unwrap_or(1))
}

#[cfg(test)]
mod tests {
    #[test]
    fn command_line_is_consistent() {
        super::command().debug_assert();
    }
}

//! `quorate quorum`: looks at and changes a live quorum, as `kafka-metadata-quorum` does.

mod change;
pub mod hashes;
pub(crate) mod leader;
pub mod raise;
mod replace;
mod safe_to_stop;
pub(crate) mod several;
mod show;
mod transfer;

pub(crate) use quorate_server::survey::{observe, questions};

use crate::args::{
    Parsed, as_kafkas_tool, bootstrap, command_config, flag, json, option, repeated, timeout, words,
};
use crate::failure::Failure;
use clap::{Arg, Command};
use quorate_base::NodeId;

/// Describes the command line.
pub fn command() -> Command {
    let id = || option("id", "N", "node.id of the controller").short('i').alias("controller-id");
    let directory_id = || {
        option("directory-id", "ID", "Id of its metadata directory; its meta.properties has it")
            .short('d')
            .alias("controller-directory-id")
            .allow_hyphen_values(true)
    };
    let dry_run = || flag("dry-run", "Only check and show what would be done");
    let one = |help: &'static str| words("ID", help).required(true).num_args(1);
    let accept_outage =
        flag("accept-outage", "Accept that a quorum of one or two voters has no leader meanwhile");
    let command = Command::new("quorum")
        .about("Show and change a running quorum")
        .long_about(
            "Shows and changes a running quorum. All commands but transfer-leader work with Kafka's controllers too.",
        )
        .subcommand_required(true)
        .arg_required_else_help(true)
        .args(connection())
        .subcommands([
            Command::new("status")
                .about("Show leader, epoch, lag, voters and observers, as kafka-metadata-quorum does")
                .long_about(
                    "Shows leader, epoch, high watermark, lag, voters and observers, as kafka-metadata-quorum does. On standard \
                     error it reports whether all nodes accept a higher metadata.version, and what that adds.",
                ),
            Command::new("replication").about("Show one line for each replica"),
            Command::new("safe-to-stop")
                .about("Check whether a controller can be stopped or restarted now")
                .long_about(
                    "Checks whether a controller can be stopped or restarted now, and says why not. With --config, its \
                     configuration for the next start is checked too.",
                )
                .args([
                    one("node.id of the controller"),
                    flag("wait", "Wait until it is safe, up to --timeout-ms"),
                    accept_outage,
                    json(),
                ]),
            Command::new("add-controller")
                .about("Make a running controller a voter")
                .long_about(
                    "Makes a formatted and running controller a voter. On its own machine --config is enough; from elsewhere give \
                     --id, --directory-id and --endpoint.",
                )
                .args([
                    id(),
                    directory_id(),
                    repeated("endpoint", "NAME://HOST:PORT", "Where the others reach it"),
                    dry_run(),
                ]),
            Command::new("remove-controller")
                .about("Make a voter an observer")
                .args([id().required(true), directory_id().required(true), dry_run()]),
            Command::new("replace-controller")
                .about("Bring a controller back after a lost disk")
                .long_about(
                    "Brings a controller back that lost its disk, or whose directory was formatted as a quorum of its own. \
                     Formats the directory of --config, waits until the controller is started, and makes it a voter again. Run \
                     it where the new disk is. It deletes nothing, and can be repeated after an interruption. It finds the other \
                     controllers in the configuration, unless --bootstrap names them.",
                )
                .args([
                    option(
                        "start",
                        "COMMAND",
                        "Run this when the controller is to be started, such as 'systemctl start quorate' [default: wait \
                         until you have started it]",
                    ),
                    option(
                        "cluster-id",
                        "ID",
                        "The cluster's id: required to move aside a directory that belongs to another cluster",
                    ),
                    flag("accept-loss", "Move the log aside even if it may have changes that the quorum lacks"),
                    dry_run(),
                ]),
            Command::new("transfer-leader")
                .about("Make another voter the leader")
                .long_about(
                    "Makes another voter the leader as soon as it has caught up. The present leader must be Quorate; the new one \
                     may be Kafka's.",
                )
                .args([one("node.id of the new leader"), flag("accept-outage", "Transfer even if calls between the voters fail, ZooKeeper does, or the new leader's disk is slow"), dry_run()]),
        ])
        .after_help(
            "Exit codes: 0 done or yes, 1 failed or refused, 2 wrong usage or configuration, 3 no, or refused to protect data",
        );
    as_kafkas_tool(command)
}

/// The options that every subcommand takes, before or after its name.
pub fn connection() -> [Arg; 4] {
    [
        bootstrap(),
        option(
            "config",
            "FILE",
            "The controller's properties file; it also says how to connect, unless --command-config does",
        )
        .short('c'),
        command_config(),
        timeout("Timeout for requests to the quorum [default: 30000; 600000 where the command waits for a node]"),
    ]
    .map(|it| it.global(true))
}

/// Runs `quorate quorum`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    match parsed.subcommand() {
        ("status", args) => args.run(show::status),
        ("replication", args) => args.run(show::replication),
        ("safe-to-stop", args) => args.run(safe_to_stop::safe_to_stop),
        ("add-controller", args) => args.run(change::add),
        ("remove-controller", args) => args.run(change::remove),
        ("replace-controller", args) => args.run(replace::replace),
        ("transfer-leader", args) => args.run(transfer::transfer),
        (other, _) => unreachable!("clap knows no command {other}"),
    }
}

/// The id that is the command's only word.
fn word_id(args: &Parsed) -> Result<NodeId, Failure> {
    node_id(args.words().first().map_or("", String::as_str))
}

fn node_id(text: &str) -> Result<NodeId, Failure> {
    let id = text.parse::<NodeId>().ok();
    id.ok_or_else(|| Failure::usage(format!("{text} is not a node id: a number from 0")))
}

//! `quorate migrate-zk`: helps to migrate a cluster from ZooKeeper to KRaft. The controllers may be Kafka's.

mod changes;
mod check;
mod compare;
mod control;
pub mod next_start;
mod observe;
mod observed_cluster;
mod outages;
mod rollback;
mod watch;
mod znodes;

use crate::args::{Parsed, bootstrap, command_config, flag, json, option, timeout};
use crate::failure::Failure;
use clap::{Arg, Command};

/// Describes the command line.
pub fn command() -> Command {
    Command::new("migrate-zk")
        .about("Migrate a cluster from ZooKeeper to KRaft")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(
            Command::new("check")
                .about("Show what would stop the migration, or lose metadata")
                .long_about(
                    "Reads ZooKeeper, the brokers and, if it runs, the KRaft quorum. Prints what would stop the migration or lose \
                     metadata, and what to do about it. Nothing is changed. Run it before each step.",
                )
                .args(cluster())
                .args([finalize(), json()])
                .after_help(
                    "Exit codes: 0 take the next step, 1 failed, 2 wrong usage, 3 correct something or wait first",
                ),
        )
        .subcommand(
            Command::new("watch")
                .about("Repeat the check during the migration, and say when to continue")
                .long_about(
                    "Prints each finding of `check` when it appears and when it is resolved, and whether to take the next step. \
                     Nothing is changed, except with --rollback --execute.",
                )
                .args(cluster())
                .arg(finalize())
                .arg(option(
                    "until",
                    "PHASE",
                    "End when this phase is reached and the next step is safe: notStarted, waitingForBrokers, \
                     dualWrite or finished [default: finished]",
                ))
                .args([
                    flag("rollback", "Lead the cluster back to ZooKeeper. Without --execute, only show what that would change")
                        .conflicts_with_all(["until", "finalize"]),
                    flag("execute", "Say what to restart and stop, and change ZooKeeper once the controllers have stopped")
                        .requires("rollback"),
                    flag(
                        "accept-loss",
                        "Roll back although the controllers are lost. Changes that have not reached ZooKeeper are lost",
                    )
                    .requires("rollback"),
                    crate::args::repeated("lost-brokers", "ID,...", "Roll back without these brokers, which are stopped for good")
                        .requires("rollback"),
                ])
                .after_help("Exit codes: 0 the phase is reached or the rollback is done, 1 failed, 2 wrong usage, 3 the rollback is refused"),
        )
}

fn finalize() -> Arg {
    flag("finalize", "Ask whether it is safe to end the migration, which cannot be undone")
}

/// How to reach the parts of the cluster.
fn cluster() -> [Arg; 8] {
    [
        option(
            "zookeeper",
            "HOST:PORT,.../CHROOT",
            "The cluster's ZooKeeper, as in zookeeper.connect of its brokers",
        )
        .required(true),
        bootstrap(),
        option(
            "controllers",
            "FILE",
            "server.properties of a KRaft controller, running or not. It says how to reach the quorum, and is checked too \
             [default: the quorum that the brokers' settings name]",
        ),
        command_config(),
        option(
            "zk-tls-config-file",
            "FILE",
            "A file with the zookeeper.ssl settings, such as a broker's [default: the file of --controllers]",
        ),
        option(
            "zk-jaas-file",
            "FILE",
            "A JAAS file whose section Client has the login at ZooKeeper [default: java.security.auth.login.config in $KAFKA_OPTS]",
        ),
        option(
            "leader-age-ms",
            "MS",
            "How long a new quorum must have had one leader, before the first broker joins it [default: 60000]",
        ),
        timeout("Timeout for each of ZooKeeper, the brokers and the quorum [default: 30000]"),
    ]
}

/// Runs `quorate migrate-zk`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    let (name, parsed) = parsed.subcommand();
    parsed.run(match name {
        "watch" if parsed.has("rollback") => rollback::run,
        "watch" => watch::run,
        _ => check::run,
    })
}

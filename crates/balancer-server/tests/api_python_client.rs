//! Cruise Control's Python client (`cccli` in the package `cruise-control-client`) works with the REST API. This test
//! runs only if the client is installed. The variable `CCCLI` can contain its path. `cargo xtask test` installs it.

use crate::common::{Fixture, settings};
use std::process::{Command, Output};
use std::time::Duration;
use tokio::task::spawn_blocking;

/// Commands of the client, each with a word from its output.
const COMMANDS: &[(&str, &str)] = &[
    ("add_broker 3 --dry-run", "numReplicaMovements"),
    ("rebalance", "numReplicaMovements"),
    ("admin --concurrent-leader-movements 7", "leaders that move: 7"),
    ("stop_proposal_execution", "execut"),
    ("bootstrap --start-timestamp 1 --end-timestamp 2", "Nothing to do"),
    ("demote_broker 1 --dry-run", "numLeaderMovements"),
    ("fix_offline_replicas --dry-run", "numReplicaMovements"),
    ("kafka_cluster_state", "KafkaPartitionState"),
    ("load", "DiskPct"),
    ("partition_load", "orders"),
    ("pause_sampling", "Metric sampling paused."),
    ("proposals", "numReplicaMovements"),
    ("rebalance --dry-run", "numReplicaMovements"),
    ("remove_broker 2 --dry-run", "numReplicaMovements"),
    ("resume_sampling", "Metric sampling resumed."),
    ("rightsize --num-brokers-to-add 2", "IGNORED"),
    ("state", "ExecutorState"),
    ("topic_configuration --topic orders --replication-factor 3 --dry-run", "numReplicaMovements"),
    ("train --start-timestamp 1 --end-timestamp 2", "Nothing to do"),
    ("user_tasks", "UserTaskId"),
];

async fn run(address: String, command: &'static str) -> std::io::Result<Output> {
    let program = std::env::var("CCCLI").unwrap_or_else(|_| "cccli".into());
    let run = move || {
        let arguments = command.split(' ');
        Command::new(program).arg("--socket-address").arg(address).args(arguments).output()
    };
    spawn_blocking(run).await.expect("no panic")
}

#[tokio::test]
async fn python_client_understands_every_response() {
    let mut settings = settings();
    settings.wait_max = Duration::from_millis(300);
    let fixture = Fixture::start(settings).await;
    let address = fixture.client.address.expect("started").to_string();
    if std::env::var_os("CCCLI").is_none() && run(address.clone(), "--help").await.is_err() {
        println!("left out: cccli is not installed on this machine");
        return;
    }
    let mut failures = Vec::new();
    for (command, expected) in COMMANDS {
        let output = run(address.clone(), command).await.expect("cccli runs");
        let text = String::from_utf8_lossy(&output.stdout);
        if !output.status.success() || !text.contains(expected) {
            let error = String::from_utf8_lossy(&output.stderr);
            failures.push(format!("{command}: {expected} is missing in {text}\n{error}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));

    // The client repeats its request while the status is 202. The cookie identifies its task.
    fixture.operations.change(|world| {
        world.tasks.clear();
        world.received = 0;
        world.plans_take_long = true;
    });
    let waiting = tokio::spawn(run(address, "proposals"));
    while fixture.operations.change(|world| world.received) < 8 && !waiting.is_finished() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    fixture.operations.change(|world| world.plans_take_long = false);
    let output = waiting.await.expect("no panic").expect("cccli runs");
    assert!(String::from_utf8_lossy(&output.stdout).contains("numReplicaMovements"), "{output:?}");
    assert_eq!(fixture.operations.change(|world| world.tasks.len()), 1);
}

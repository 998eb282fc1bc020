//! A controller whose syncs take longer than a second.
#![cfg(target_os = "linux")]

use crate::support::running::{self, Running};
use crate::support::{Node, Server, free_ports, quorate, wait_for};
use std::process::Command;

/// The library of `cargo xtask slow-syncs`.
const SLOW_SYNCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../xtask/src/slow_syncs.c");

/// Starts a formatted controller on a slow disk.
fn start_slow(node: &Node) -> Server {
    let library = node.dir().with_file_name("slow.so");
    let mut compile = Command::new("cc");
    // Only the syncs of whole files get slow. Two slow appends in a row would count as a disk that hangs.
    compile.arg("-Dfdatasync=fsync");
    compile.args(["-shared", "-fPIC", "-DDELAY_MS=1200", SLOW_SYNCS, "-o"]).arg(&library);
    assert!(compile.status().unwrap().success());

    let listener = format!("listeners=CONTROLLER://127.0.0.1:{}", free_ports(1)[0]);
    let text = std::fs::read_to_string(node.file()).unwrap();
    std::fs::write(node.file(), format!("{text}\n{listener}\n")).unwrap();
    let preload = format!("LD_PRELOAD={}", library.display());
    let script = format!("exec \"$0\" \"$@\" --override {listener}");
    node.spawn_through(&["env", &preload, "sh", "-c", &script])
}

/// Starts controller 2 with these settings, and waits for its first save of a commit.
fn slow_observer(leader: &Running, settings: &str) -> (Node, Server) {
    let settings = format!("controller.quorum.bootstrap.servers={}\n{settings}", leader.address);
    let node = Node::new(2, &settings).formatted(&["--no-initial-controllers"]);
    let server = start_slow(&node);
    wait_for("it has saved a commit", || {
        let mark = std::fs::read_to_string(node.dir().join("quorate.committed")).ok();
        mark.filter(|it| it.contains("voters"))
    });
    (node, server)
}

/// The command begins during the first slow save, so it has to wait for the next ones.
#[test]
fn slow_disk_does_not_become_the_second_voter() {
    let leader = running::alone(&[]);
    let (node, _server) = slow_observer(&leader, "");
    let line = ["quorum", "-b", &leader.address, "add-controller", "--timeout-ms", "60000"];
    // Each attempt is refused. An append that waits for the first save counts as a disk that hangs for a moment.
    wait_for("the slow saves are the reason", || {
        let answer = quorate(&[&line[..], &["-c", &node.file()]].concat());
        assert_eq!(answer.exit_code, 3, "{answer:?}");
        answer.err.contains("ms to save a small file").then_some(())
    });
}

#[test]
fn slow_disk_neither_joins_an_only_voter_by_itself_nor_takes_over() {
    let leader = running::alone(&[]);
    let (_node, _server) = slow_observer(&leader, "controller.quorum.auto.join.enable=true");
    wait_for("status names the slow disk", || {
        quorate(&["status", "-b", &leader.address])
            .out
            .contains("to save a small file")
            .then_some(())
    });
    let voters = || {
        let mut admin = quorate_client::Admin::connect(&leader.address).ok()?;
        Some(admin.describe_quorum().ok()?.current_voters.len())
    };
    assert_eq!(voters(), Some(1));

    // With two fast voters, it does no harm.
    let _third = crate::quorum::added(&leader, 3);
    wait_for("it has joined", || voters().filter(|it| *it == 3));
    let transfer = ["quorum", "-b", &leader.address, "transfer-leader", "2", "--dry-run"];
    wait_for("the transfer is refused", || {
        quorate(&transfer).err.contains("to save a small file").then_some(())
    });
}

#[test]
fn slow_disk_is_not_added_next_to_a_voter_that_is_down() {
    let leader = running::alone(&[]);
    let (_third, fourth) = (crate::quorum::added(&leader, 3), crate::quorum::added(&leader, 4));
    drop(fourth.stop());
    let (node, _server) = slow_observer(&leader, "");
    let line = ["quorum", "-b", &leader.address, "add-controller", "--dry-run", "-c", &node.file()];
    wait_for("it is refused", || quorate(&line).err.contains("to save a small file").then_some(()));
}

/// The two other voters are a majority without it.
#[test]
fn slow_disk_warns_and_replaces_one_of_three_voters() {
    let leader = running::alone(&[]);
    let (second, _third) = (crate::quorum::added(&leader, 2), crate::quorum::added(&leader, 3));
    drop(second.stop());
    let (node, mut server) = slow_observer(&leader, "");
    let warning = "ms to save a small file";
    let log = server.log_until(|it| it.contains(warning));
    assert!(log.contains(warning), "{log}");
    let line = ["quorum", "-b", &leader.address, "replace-controller", "--timeout-ms", "90000"];
    let answer = quorate(&[&line[..], &["-c", &node.file()]].concat());
    assert_eq!(answer.exit_code, 0, "{answer:?}");
}

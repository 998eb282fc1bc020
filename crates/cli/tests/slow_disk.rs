//! A controller whose syncs take longer than a second.
#![cfg(target_os = "linux")]

use crate::support::{Node, free_ports, quorate, running, wait_for};
use std::process::Command;

/// The library of `cargo xtask slow-syncs`.
const SLOW_SYNCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../xtask/src/slow_syncs.c");

/// The command begins during the first slow save, so it has to wait for the next ones.
#[test]
fn slow_disk_does_not_become_the_second_voter() {
    let home = tempfile::tempdir().unwrap();
    let library = home.path().join("slow.so");
    let mut compile = Command::new("cc");
    // Only the syncs of whole files get slow. Two slow appends in a row would count as a disk that hangs.
    compile.arg("-Dfdatasync=fsync");
    compile.args(["-shared", "-fPIC", "-DDELAY_MS=1200", SLOW_SYNCS, "-o"]).arg(&library);
    assert!(compile.status().unwrap().success());

    let leader = running::alone(&[]);
    let listener = format!("listeners=CONTROLLER://127.0.0.1:{}", free_ports(1)[0]);
    let settings = format!("controller.quorum.bootstrap.servers={}", leader.address);
    let node = Node::new(2, &settings).formatted(&["--no-initial-controllers"]);
    let text = std::fs::read_to_string(node.file()).unwrap();
    std::fs::write(node.file(), format!("{text}\n{listener}\n")).unwrap();
    let preload = format!("LD_PRELOAD={}", library.display());
    let script = format!("exec \"$0\" \"$@\" --override {listener}");
    let _server = node.start_through(&["env", &preload, "sh", "-c", &script]);
    wait_for("it has saved a commit", || {
        let mark = std::fs::read_to_string(node.dir().join("quorate.committed")).ok();
        mark.filter(|it| it.contains("voters"))
    });
    let line = ["quorum", "-b", &leader.address, "add-controller", "--timeout-ms", "60000"];
    let answer = quorate(&[&line[..], &["-c", &node.file()]].concat());
    answer.assert_err(3, "ms to save a small file");
}

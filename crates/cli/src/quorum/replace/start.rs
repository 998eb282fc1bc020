//! Starts the controller that `replace-controller` has prepared.

use super::LOOK_INTERVAL;
use crate::args::Parsed;
use crate::failure::Failure;
use quorate_base::NodeId;
use std::process::Command;
use std::time::{Duration, Instant};

/// A command that takes longer may be the controller itself, or wait until that is a voter.
const PATIENCE: Duration = Duration::from_secs(10);

/// Runs the operator's command, or asks the operator to start the controller. Of the milliseconds that are left, at least half remain
/// for the later steps.
pub(super) fn start(args: &Parsed, id: NodeId, left_ms: i32) -> Result<(), Failure> {
    let Some(command) = args.value("start") else {
        outln!(
            "START CONTROLLER {id} NOW, such as by `systemctl start quorate` in another terminal. This command \
             waits for it, and then makes it a voter."
        );
        return Ok(());
    };
    outln!("Starting controller {id}: {command}");
    run(command, PATIENCE.min(Duration::from_millis(left_ms.unsigned_abs().into()) / 2))
}

fn run(command: &str, patience: Duration) -> Result<(), Failure> {
    let mut child = Command::new("sh").args(["-c", command]).spawn()?;
    let deadline = Instant::now() + patience;
    loop {
        match child.try_wait()? {
            Some(status) if status.success() => return Ok(()),
            Some(status) => {
                return Err(Failure::failed(format!(
                    "the command that was to start the controller failed ({status}). Start it, and run this again: it \
                     goes on from here"
                )));
            }
            None if Instant::now() >= deadline => {
                outln!(
                    "That command has not ended, and keeps running. Waiting for the controller instead."
                );
                return Ok(());
            }
            None => std::thread::sleep(LOOK_INTERVAL),
        }
    }
}

#[cfg(test)]
#[test]
fn command_that_keeps_running_is_not_awaited() {
    let home = tempfile::tempdir().unwrap();
    let command = format!("while [ -d {} ]; do sleep 0.1; done", home.path().display());
    assert!(run(&command, Duration::ZERO).is_ok());
    assert!(run("exit 1", Duration::from_secs(60)).is_err());
}

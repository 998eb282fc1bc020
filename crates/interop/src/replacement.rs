//! Replaces a voter with a lost or wrong disk, with one command.

use crate::{DEADLINE, Process, Quorum, TestResult, ensure, quorate_binary, wait_for};
use std::fs;
use std::process::Command;

impl Quorum {
    /// Runs `quorate quorum replace-controller` for a node that is down, and starts the node when the command says so.
    /// Returns the command's output when the node is a voter again.
    pub fn replace_controller(&mut self, id: i32) -> TestResult<String> {
        self.replace_controller_with(id, &[])
    }

    /// The same, with more options.
    pub fn replace_controller_with(&mut self, id: i32, options: &[&str]) -> TestResult<String> {
        let log = self.path().join(format!("replace-{id}"));
        let mut command = Command::new(quorate_binary()?);
        command.args(["quorum", "replace-controller", "--config"]);
        command.arg(self.controller(id).properties()).args(options);
        let mut running = Process::spawn("replace-controller", &mut command, &log)?;
        let printed = || fs::read_to_string(&log).unwrap_or_default();
        wait_for("the directory is formatted", DEADLINE, || {
            let asks = printed().contains(&format!("START CONTROLLER {id} NOW"));
            ensure!(asks || !running.is_running(), "it said: {}", printed());
            Ok(())
        })?;
        ensure!(running.is_running(), "it ended: {}", printed());
        self.controller(id).start()?;
        let status = running.wait_exit(DEADLINE)?;
        ensure!(status.success(), "{status}: {}", printed());
        Ok(printed())
    }
}

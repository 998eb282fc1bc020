//! What the controller's child processes, the balancer and the broker, have in common.

use nix::sys::signal::Signal;
use nix::unistd::Pid;
use std::process::{Child, Command};
use std::time::Duration;

/// How often to check whether a process has ended after a signal.
const CHECK: Duration = Duration::from_millis(50);

/// A command that runs this program again. It finds this process's id in the variable `parent`, so that it can end with it.
pub(crate) fn own_program(parent: &str) -> Result<Command, String> {
    let program = std::env::current_exe().map_err(|why| format!("no program: {why}"))?;
    // An upgrade may have removed the folder of this release. The kernel still has the running program.
    let installed = Some(quorate_config::installed_program(program)).filter(|it| it.exists());
    let mut command = Command::new(installed.unwrap_or_else(|| "/proc/self/exe".into()));
    command.env(parent, std::process::id().to_string());
    Ok(command)
}

/// Starts a command. The error names its program.
pub(crate) fn spawn(command: &mut Command) -> Result<Child, String> {
    command.spawn().map_err(|why| format!("{}: {why}", command.get_program().display()))
}

pub(crate) fn pid(child: &Child) -> Pid {
    Pid::from_raw(i32::try_from(child.id()).expect("the system's ids are positive"))
}

/// Sends SIGTERM and waits for the end. If that is late, sends SIGKILL, and returns false.
pub(crate) fn stop(
    send: impl Fn(Signal),
    mut is_running: impl FnMut() -> bool,
    is_late: impl Fn() -> bool,
) -> bool {
    send(Signal::SIGTERM);
    let mut in_time = true;
    while is_running() {
        if is_late() {
            send(Signal::SIGKILL);
            in_time = false;
        }
        std::thread::sleep(CHECK);
    }
    in_time
}

//! The broker's files and processes.
//!
//! A broker never runs on without its supervisor, and never twice. The kernel sends it SIGTERM when the supervisor ends. It
//! may take long to stop, or hang. So its standard input is a marker file. The next supervisor looks for the process
//! that has this file open. A
//! saved process id could belong to another process by then.

use crate::child;
use nix::sys::prctl::{set_pdeathsig, set_thp_disable};
use nix::sys::signal::Signal;
use nix::unistd::{AccessFlags, Pid, access, getppid};
use quorate_config::combined::CombinedNode;
use quorate_storage::{Disk, FileDisk, read_properties, write_properties};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

/// The broker's settings, in the controller's directory. They are written before the broker starts, so they have passed all checks.
pub const BROKER_PROPERTIES: &str = "quorate.broker.properties";
/// The broker's standard input, in the controller's directory.
const INPUT: &str = "quorate.broker.stdin";
/// The variable with the supervisor's process id, for [`become_broker`].
const PARENT: &str = "QUORATE_BROKER_PARENT";

/// Whether this user can run a program, by its path or from `PATH`.
pub fn is_program(program: &Path) -> bool {
    let runs = |path: &Path| path.is_file() && access(path, AccessFlags::X_OK).is_ok();
    if program.components().count() > 1 {
        return runs(program);
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|dir| runs(&dir.join(program)))
}

/// If a supervisor started this process, replaces it with the program in its arguments. Only a process itself can request a
/// signal for the end of its parent. That request survives the `exec`.
pub fn become_broker() {
    let Ok(parent) = std::env::var(PARENT) else { return };
    let mut args = std::env::args_os().skip(1);
    // The parent may have ended before this process requested the signal.
    if set_pdeathsig(Signal::SIGTERM).is_ok()
        && getppid().to_string() == parent
        && let Some(program) = args.next()
    {
        // The JVM must not inherit the controller's protection from the OOM killer, or its setting against huge pages.
        const SCORE: &str = "/proc/self/oom_score_adj";
        if fs::read_to_string(SCORE).is_ok_and(|it| it.starts_with('-')) {
            let _ = fs::write(SCORE, "0");
        }
        let _ = set_thp_disable(false);
        let why = Command::new(&program).args(args).env_remove(PARENT).exec();
        eprintln!("cannot run {} (quorate.broker.command): {why}", program.display());
    }
    std::process::exit(1);
}

/// What a broker is started with.
pub(super) struct BrokerFiles {
    pub properties: PathBuf,
    input: PathBuf,
}

impl BrokerFiles {
    /// Finds their places. The caller holds the lock of the controller's directory.
    pub fn of(node: &CombinedNode) -> io::Result<BrokerFiles> {
        let dir = fs::canonicalize(&node.controller_dir)?;
        Ok(BrokerFiles { properties: dir.join(BROKER_PROPERTIES), input: dir.join(INPUT) })
    }

    /// Writes what is missing or outdated. On a full disk, the files of the last start still work.
    fn update(&self, node: &CombinedNode) -> io::Result<()> {
        if !self.input.exists() {
            FileDisk.create(&self.input)?;
        }
        if read_properties(&self.properties).is_ok_and(|it| it.text() == node.broker.text()) {
            return Ok(());
        }
        let comment =
            "Quorate writes this file again at each start. Change the node's own file instead.";
        write_properties(&self.properties, &node.broker, comment)
    }

    /// Starts a broker in a process group of its own, so that signals reach all processes that a script starts.
    pub fn start(&self, node: &CombinedNode) -> Result<Child, String> {
        let dir = node.controller_dir.display();
        self.update(node).map_err(|why| format!("its files cannot be written to {dir}: {why}"))?;
        let input = File::open(&self.input);
        let input = input.map_err(|why| format!("{}: {why}", self.input.display()))?;
        let mut command = child::own_program(PARENT)?;
        // Standard output is for the controller's one line.
        command.arg(&node.command).arg(&self.properties).stdin(input).stdout(io::stderr());
        child::spawn(command.process_group(0))
    }

    /// The processes of this node's broker, whichever supervisor started them.
    pub fn processes(&self) -> Vec<Pid> {
        let identity = |path: &Path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
        let of_broker = |entry: fs::DirEntry| {
            let id = entry.file_name().to_str()?.parse().ok()?;
            let input = entry.path().join("fd/0");
            // Checks the name first, because another process's file may be on a disk that hangs. A container may have
            // the same name.
            (fs::read_link(&input).ok()? == self.input
                && identity(&input)? == identity(&self.input)?)
            .then(|| Pid::from_raw(id))
        };
        fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(of_broker).collect()
    }
}

use crate::{Failure, TestResult};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

/// A child process that writes its output to a file. It is killed when dropped. If the test process dies first, the
/// watchdog kills it.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts the command and appends its output to `log`. The command gets its own process group, so that Ctrl-C in a
    /// terminal reaches only the test.
    pub fn spawn(name: &str, command: &mut Command, log: &Path) -> TestResult<Process> {
        let open = || {
            OpenOptions::new()
                .create(true)
                .append(true)
                .open(log)
                .map_err(|e| Failure(format!("cannot open {}: {e}", log.display())))
        };
        let (out, err) = (open()?, open()?);
        let child = command
            .stdout(out)
            .stderr(err)
            .process_group(0)
            .spawn()
            .map_err(|e| Failure(format!("cannot start {name} ({command:?}): {e}")))?;
        watchdog().tell(&format!("+{}", child.id()));
        Ok(Process { name: name.to_owned(), child, log: log.to_path_buf() })
    }

    /// Its name in messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The most memory that it has had, with its code.
    pub fn peak_mib(&self) -> TestResult<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid()));
        let status = status.map_err(|it| Failure(format!("the process has ended: {it}")))?;
        let line = status.lines().find_map(|it| it.strip_prefix("VmHWM:"));
        let kib = line.and_then(|it| it.trim().trim_end_matches(" kB").parse::<u64>().ok());
        Ok(kib.ok_or_else(|| Failure(status.clone()))?.div_ceil(1024))
    }

    /// The file with its output.
    pub fn log(&self) -> &Path {
        &self.log
    }

    /// The write end of its standard input, if the command asked for a pipe.
    pub fn take_stdin(&mut self) -> Option<ChildStdin> {
        self.child.stdin.take()
    }

    /// Whether it is still running.
    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Sends SIGTERM without waiting for the exit.
    pub fn terminate(&mut self) -> TestResult<()> {
        self.signal(Signal::TERM)
    }

    /// Sends a signal without waiting for its effect. Fails if the process has exited.
    pub fn signal(&mut self, signal: Signal) -> TestResult<()> {
        let fault =
            |why: String| Failure(format!("cannot send {signal:?} to {}: {why}", self.name));
        if let Ok(Some(status)) = self.child.try_wait() {
            return Err(fault(format!("it has exited with {status}")));
        }
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        let pid = pid.ok_or_else(|| fault("no pid".to_owned()))?;
        kill_process(pid, signal).map_err(|e| fault(e.to_string()))
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(&mut self) {
        // Fails only if the process has already exited, which is fine.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Waits until it exits without a signal.
    pub fn wait_exit(&mut self, deadline: Duration) -> TestResult<ExitStatus> {
        let start = Instant::now();
        loop {
            match self.child.try_wait() {
                Ok(Some(status)) => return Ok(status),
                Ok(None) if start.elapsed() > deadline => {
                    return Err(Failure(format!(
                        "{} (pid {}) still runs after {} s; its log: {}",
                        self.name,
                        self.pid(),
                        deadline.as_secs(),
                        self.log.display()
                    )));
                }
                Ok(None) => std::thread::sleep(Duration::from_millis(20)),
                Err(e) => return Err(Failure(format!("cannot wait for {}: {e}", self.name))),
            }
        }
    }

    /// The last lines of its output, for error messages.
    pub fn log_tail(&self) -> String {
        let text = std::fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(20)..].join("\n")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        watchdog().tell(&format!("-{}", self.child.id()));
    }
}

/// A shell that gets the pids of all child processes through a pipe. The pipe closes when the test process ends, for
/// any reason. Then the shell kills the remaining children.
struct Watchdog {
    pipe: Mutex<ChildStdin>,
}

const WATCHDOG_SCRIPT: &str = r#"
trap '' INT TERM HUP
pids=" "
while read -r line; do
  pid=${line#?}
  case $line in
    +*) pids="$pids$pid " ;;
    -*) pids="${pids%% "$pid" *} ${pids#* "$pid" }" ;;
    n*) nets="$nets $pid" ;;
  esac
done
for pid in $pids; do kill -9 "$pid" 2>/dev/null; done
for net in $nets; do ip netns del "$net" 2>/dev/null; rm -rf "/etc/netns/$net"; done
"#;

#[expect(clippy::zombie_processes, reason = "it outlives this process, that is its purpose")]
fn watchdog() -> &'static Watchdog {
    static WATCHDOG: OnceLock<Watchdog> = OnceLock::new();
    WATCHDOG.get_or_init(|| {
        let mut child = Command::new("sh")
            .args(["-c", WATCHDOG_SCRIPT])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .expect("a POSIX shell is needed to run tests with real Kafka");
        let pipe = child.stdin.take().expect("stdin was asked for as a pipe");
        Watchdog { pipe: Mutex::new(pipe) }
    })
}

/// Makes the watchdog remove this network namespace if the test process is killed.
pub(crate) fn remove_netns_when_killed(netns: &str) {
    watchdog().tell(&format!("n{netns}"));
}

impl Watchdog {
    fn tell(&self, line: &str) {
        let mut pipe = self.pipe.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        // Ignore errors: if the watchdog was killed, `Drop` still cleans up.
        let _ = writeln!(pipe, "{line}");
    }
}

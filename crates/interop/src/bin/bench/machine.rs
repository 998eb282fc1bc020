//! What Linux tells about the machine and about a process.

use crate::figures::Machine;
use quorate_interop::{Failure, TestResult};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

/// This machine.
pub fn describe() -> TestResult<Machine> {
    Ok(Machine {
        // Some architectures do not name their processor.
        processor: field("/proc/cpuinfo", "model name")
            .unwrap_or_else(|_| std::env::consts::ARCH.to_owned()),
        cores: std::thread::available_parallelism().map_or(1, usize::from),
        memory_mib: mib("/proc/meminfo", "MemTotal")? as u64,
    })
}

/// The load average of the last minute.
pub fn load() -> TestResult<f64> {
    first_number(&read("/proc/loadavg")?)
}

/// Allows this process and its children as many connections as the system does.
pub fn allow_many_connections() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // If this fails, only scenarios with many brokers fail, and they say why.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}

/// The resident memory of a process in MiB.
pub fn resident_mib(pid: u32) -> TestResult<f64> {
    mib(&format!("/proc/{pid}/status"), "VmRSS")
}

/// The peak resident memory of a process, in MiB.
pub fn peak_mib(pid: u32) -> TestResult<f64> {
    mib(&format!("/proc/{pid}/status"), "VmHWM")
}

/// The processor time of a process. It adds up the threads, because the total in `/proc` has steps of 10 ms.
#[derive(Debug)]
pub struct CpuClock {
    pid: u32,
    /// Threads that have ended keep their last reading.
    nanos_by_thread: BTreeMap<PathBuf, f64>,
}

impl CpuClock {
    /// The clock of this process.
    pub fn of(pid: u32) -> CpuClock {
        CpuClock { pid, nanos_by_thread: BTreeMap::new() }
    }

    /// The time since the process started.
    pub fn read(&mut self) -> TestResult<Duration> {
        let folder = format!("/proc/{}/task", self.pid);
        let threads = fs::read_dir(&folder).map_err(|e| Failure(format!("{folder}: {e}")))?;
        for thread in threads.flatten() {
            if let Ok(text) = fs::read_to_string(thread.path().join("schedstat")) {
                self.nanos_by_thread.insert(thread.path(), first_number(&text)?);
            }
        }
        Ok(Duration::from_secs_f64(self.nanos_by_thread.values().sum::<f64>() / 1e9))
    }
}

fn mib(file: &str, name: &str) -> TestResult<f64> {
    Ok(first_number(&field(file, name)?)? / 1024.0)
}

fn field(file: &str, name: &str) -> TestResult<String> {
    let text = read(file)?;
    let found = text.lines().filter_map(|it| it.split_once(':')).find(|it| it.0.trim() == name);
    found.map(|it| it.1.trim().to_owned()).ok_or_else(|| Failure(format!("{file} has no {name}")))
}

fn first_number(text: &str) -> TestResult<f64> {
    let number = text.split_whitespace().next().and_then(|it| it.parse().ok());
    number.ok_or_else(|| Failure(format!("`{text}` does not start with a number")))
}

fn read(file: &str) -> TestResult<String> {
    fs::read_to_string(file).map_err(|e| Failure(format!("cannot read {file}: {e}")))
}

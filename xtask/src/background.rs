//! Runs steps that only compute, while the tests of other steps wait.
//!
//! Tests with processes leave the cores idle most of the time, but more of them at once would miss deadlines. So the steps
//! here get the scheduler's idle priority: they lose their core whenever a test needs it.
use crate::steps::target_directory;
use crate::test_task::Size;
use crate::tools;
use std::fs::{self, File};
use std::process::{Command, Stdio};
use std::time::Instant;

/// The files in which the two versions of control groups keep a limit for processor time, and how they say that there is none.
const QUOTAS: [(&str, &str); 2] =
    [("/sys/fs/cgroup/cpu.max", "max"), ("/sys/fs/cgroup/cpu/cpu.cfs_quota_us", "-1")];

/// A step that has ended.
pub struct EndedStep {
    pub seconds: u64,
    pub output: String,
    pub result: Result<(), String>,
}

/// Whether idle priority protects the tests here. Under a quota it does not: the background would use up their time.
pub fn is_possible() -> bool {
    let limits = |(file, none): &(&str, &str)| {
        fs::read_to_string(file).is_ok_and(|quota| !quota.starts_with(none))
    };
    tools::is_found("chrt")
        && !QUOTAS.iter().any(limits)
        && with_idle_priority("true").status().is_ok_and(|it| it.success())
}

/// Calls `foreground`. Meanwhile, these steps run one after the other. Returns when all have ended.
pub fn run_during(steps: &[&str], size: Size, foreground: impl FnOnce()) -> Vec<EndedStep> {
    std::thread::scope(|scope| {
        let background = scope.spawn(|| steps.iter().map(|step| run_step(step, size)).collect());
        foreground();
        background.join().expect("running a step does not panic")
    })
}

fn run_step(step: &str, size: Size) -> EndedStep {
    let start = Instant::now();
    let (output, result) = output_of(step, size).unwrap_or_else(|why| (String::new(), Err(why)));
    EndedStep { seconds: start.elapsed().as_secs(), output, result }
}

fn output_of(step: &str, size: Size) -> Result<(String, Result<(), String>), String> {
    let log = target_directory()?.join(format!("{step}.log"));
    let fault = |e: std::io::Error| format!("cannot run it with output to {}: {e}", log.display());
    let file = File::create(&log).map_err(fault)?;
    // This program, even after cargo has replaced its file.
    let mut command = with_idle_priority(&format!("/proc/{}/exe", std::process::id()));
    command
        .args(["step", step])
        .args((size == Size::Short).then_some("--short"))
        .stdin(Stdio::null());
    let status =
        command.stdout(file.try_clone().map_err(fault)?).stderr(file).status().map_err(fault)?;
    let output = String::from_utf8_lossy(&fs::read(&log).map_err(fault)?).into_owned();
    Ok((output, if status.success() { Ok(()) } else { Err(format!("{status}, see above")) }))
}

fn with_idle_priority(program: &str) -> Command {
    let mut command = Command::new("chrt");
    command.args(["--idle", "0", program]);
    command
}

//! `cargo xtask slow-syncs`: the unit tests on a slow disk. That widens the time between a decision and its commit, as a busy machine
//! does now and then.
use crate::steps::{run, target_directory};
use crate::{test_programs, test_task};
use std::process::Command;

/// More than there are cores, because the tests mostly wait.
const AT_ONCE: usize = 4;

/// Runs the files of tests whose names contain one of the filters, or all of them.
pub fn slow_syncs(delay_ms: &str, filters: &[&str]) -> Result<(), String> {
    let delay_ms: u16 =
        delay_ms.parse().map_err(|_| format!("{delay_ms:?} is no number of milliseconds"))?;
    let is_chosen = |name: &str| filters.is_empty() || filters.iter().any(|it| name.contains(it));
    let mut jobs = test_task::unit_jobs(is_chosen)?;
    let library = target_directory()?.join("slow-syncs.so");
    let mut compile = Command::new("cc");
    compile.args(["-std=c23", "-shared", "-fPIC", &format!("-DDELAY_MS={delay_ms}"), "-o"]);
    compile.arg(&library).arg(crate::workspace_root().join("xtask/src/slow_syncs.c"));
    run(compile)?;
    for job in &mut jobs {
        job.command.env("LD_PRELOAD", &library);
    }
    test_programs::run(jobs, AT_ONCE, "slow-syncs")
}

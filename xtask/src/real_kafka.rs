//! Runs the benchmarks, and fetches the jars for tasks with real Kafka.
use crate::maven;
use crate::steps::{build_program, run};
use crate::tools::{self, Purpose};
use std::path::PathBuf;
use std::process::Command;

/// Fetches the jars of these versions and of their command-line tools.
pub fn fetch_kafka(versions: &[&str]) -> Result<(), String> {
    for version in versions {
        maven::kafka_classpath(version)?;
        maven::kafka_classpath(maven::tools_version(version))?;
    }
    Ok(())
}

/// Builds `quorate` in release mode. Returns its path.
pub fn build_release() -> Result<PathBuf, String> {
    build_program("quorate", &[])
}

/// The binary in `$QUORATE_BIN`. Without it, builds a new one.
pub fn binary_under_test() -> Result<PathBuf, String> {
    std::env::var_os("QUORATE_BIN").map_or_else(build_release, |built| Ok(PathBuf::from(built)))
}

/// Runs `cargo xtask bench`.
pub fn bench(args: &[&str]) -> Result<(), String> {
    tools::check(Purpose::Kafka, false)?;
    fetch_kafka(&["4.3.0", "4.4.0"])?;
    run_program("quorate-bench", args)
}

/// Builds one of the harness's programs in release mode, and runs it in the root of the workspace.
fn run_program(name: &str, args: &[&str]) -> Result<(), String> {
    println!("building in release");
    let quorate = std::path::absolute(binary_under_test()?).map_err(|e| e.to_string())?;
    let mut program = Command::new(build_program(name, &[])?);
    program
        .current_dir(crate::workspace_root())
        .args(args)
        .env("QUORATE_BIN", quorate)
        .env("QUORATE_CACHE", maven::cache_dir())
        .env_remove("QUORATE_ORACLE");
    run(program)
}

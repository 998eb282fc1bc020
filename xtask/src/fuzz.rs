//! `cargo xtask fuzz`: runs libFuzzer on all code that reads bytes from outside. It works with stable Rust: code
//! coverage and comparison tracing are LLVM options that need no nightly compiler. There is no sanitizer, because
//! that code contains nothing unsafe.
use crate::steps::{cargo, metadata, output, run, target_directory};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// Compiler options for coverage. They show libFuzzer which inputs are interesting.
const COVERAGE: [&str; 5] = [
    "-Cpasses=sancov-module",
    "-Cllvm-args=-sanitizer-coverage-level=4",
    "-Cllvm-args=-sanitizer-coverage-inline-8bit-counters",
    "-Cllvm-args=-sanitizer-coverage-pc-table",
    "-Cllvm-args=-sanitizer-coverage-trace-compares",
];
/// The time limit for one input. It is also long enough on a busy machine.
const INPUT_SECONDS_MAX: u32 = 20;
const RESIDENT_MIB_MAX: u32 = 1024;
const INPUT_BYTES_MAX: u32 = 16 * 1024;

/// Parses `[--minutes N] [TARGET]` and runs the fuzzer. All targets share the time.
pub fn fuzz(args: &[&str]) -> Result<(), String> {
    let (minutes, only) = match args {
        ["--minutes", minutes, only @ ..] => {
            let minutes = minutes.parse::<f64>().ok().filter(|it| *it > 0.0);
            (minutes.ok_or("--minutes takes a number above 0")?, only)
        }
        only => (10.0, only),
    };
    let target_directory = target_directory()?;
    let folder = target_directory.join("fuzz");
    build(&folder)?;
    let program = target_directory.join("debug/quorate-fuzz");
    let targets = output(Command::new(&program))?;
    let targets: Vec<&str> = targets.lines().collect();
    let chosen: Vec<&str> = match only {
        [] => targets.clone(),
        [name] => targets.iter().copied().filter(|target| target == name).collect(),
        _ => vec![],
    };
    if chosen.is_empty() {
        return Err(format!("one target, or none for all of them: {}", targets.join(", ")));
    }
    let seconds = (minutes * 60.0 / chosen.len() as f64).ceil() as u64;
    for target in chosen {
        println!("{target}: {seconds} s");
        one(&program, &folder, target, seconds)?;
    }
    Ok(())
}

/// Builds the targets. Only the workspace's own crates get coverage and some optimization, so that dependencies need
/// not be built again.
fn build(folder: &Path) -> Result<(), String> {
    let compiler = folder.join("rustc-guided");
    let script = format!("#!/bin/sh\nexec \"$@\" {}\n", COVERAGE.join(" "));
    fs::create_dir_all(folder)
        .and_then(|()| fs::write(&compiler, script))
        .and_then(|()| fs::set_permissions(&compiler, fs::Permissions::from_mode(0o755)))
        .map_err(|e| format!("{}: {e}", compiler.display()))?;
    let metadata = metadata()?;
    let packages = metadata["packages"].as_array().ok_or("cargo metadata lists no packages")?;
    let mut build = cargo(&["build", "--package", "quorate-fuzz", "--features", "libfuzzer"]);
    for name in packages.iter().filter_map(|package| package["name"].as_str()) {
        build.args(["--config", &format!("profile.dev.package.{name}.opt-level=1")]);
    }
    // With short inputs, most of the time is spent in libFuzzer itself.
    build.args(["--config", "profile.dev.package.libfuzzer-sys.opt-level=2"]);
    build.env("RUSTC_WORKSPACE_WRAPPER", compiler);
    run(build)
}

fn one(program: &Path, folder: &Path, target: &str, seconds: u64) -> Result<(), String> {
    let corpus = folder.join("corpus").join(target);
    let findings = folder.join("findings").join(target);
    for folder in [&corpus, &findings] {
        fs::create_dir_all(folder).map_err(|e| format!("{}: {e}", folder.display()))?;
    }
    let mut command = Command::new(program);
    command
        .env("QUORATE_FUZZ_TARGET", target)
        .env("QUORATE_FUZZ_SEEDS", &corpus)
        .arg(&corpus)
        .arg(format!("-artifact_prefix={}/", findings.display()))
        .arg(format!("-max_total_time={seconds}"))
        .arg(format!("-timeout={INPUT_SECONDS_MAX}"))
        .arg(format!("-rss_limit_mb={RESIDENT_MIB_MAX}"))
        .arg(format!("-max_len={INPUT_BYTES_MAX}"))
        .args(["-print_final_stats=1", "-reload=0"]);
    run(command).map_err(|error| {
        format!(
            "{error}\nthe input is the newest file of {}: put it into crates/fuzz/corpus/{target} \
             with a name that says what it is; `cargo test -p quorate-fuzz` repeats it",
            findings.display()
        )
    })
}

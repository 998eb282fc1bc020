//! `cargo xtask differential`: sends the same requests to Kafka's controller and to Quorate.
use crate::steps::{run, target_directory};
use crate::tools::{self, Purpose};
use crate::{maven, real_kafka, test_programs};
use std::process::Command;

/// What CI runs: the release, the number of seeds (from 1 on) and the operations per seed. The seeds never change, so
/// that a new failure comes from the tested change. It takes a minute and a half on two cores.
const CORPUS: [(&str, &str, &str); 3] =
    [("4.4.0", "26", "80"), ("4.3.0", "6", "80"), ("3.9.1", "6", "80")];

/// Runs the program with its own arguments. The default for `--kafka` is 4.4.0. The argument `corpus` runs the same as
/// CI.
pub fn differential(args: &[&str]) -> Result<(), String> {
    tools::check(Purpose::Kafka, false)?;
    if args == ["corpus"] {
        real_kafka::fetch_kafka(&CORPUS.map(|(kafka, ..)| kafka))?;
        return corpus();
    }
    let release = args.iter().position(|it| *it == "--kafka").and_then(|at| args.get(at + 1));
    real_kafka::fetch_kafka(&[release.copied().unwrap_or("4.4.0")])?;
    run(with_environment(args)?)
}

/// Runs the seeds of CI. Stops at the first difference, and prints the request, both responses, and a command to
/// reproduce it.
pub fn corpus() -> Result<(), String> {
    for (kafka, seeds, ops) in CORPUS {
        println!("{seeds} seeds of {ops} operations against {kafka}");
        let args = ["--kafka", kafka, "--seed", "1", "--seeds", seeds, "--ops", ops];
        run(with_environment(&args)?)?;
    }
    Ok(())
}

/// The program that compares. It mostly waits for two controllers, so it is not optimized: cargo builds it with the tests.
fn with_environment(args: &[&str]) -> Result<Command, String> {
    let quorate = real_kafka::binary_under_test()?;
    test_programs::build()?;
    let mut program = Command::new(target_directory()?.join("debug/quorate-differential"));
    program.args(args).env("QUORATE_CACHE", maven::cache_dir()).env("QUORATE_BIN", quorate);
    Ok(program)
}

//! `cargo xtask sim`: runs the deterministic simulator with many seeds, in release mode.
use crate::slow_machine;
use crate::steps::{build_program, cargo, run, target_directory};
use crate::test_task::Size;
use std::process::Command;

/// The first seed of CI, which takes about two minutes on two cores. It never changes, so that a new failure comes from
/// the tested change.
const CI_START_SEED: u64 = 1_000_000;
/// Half as many run again with an operator who makes mistakes, and a tenth each with storms of brokers and with two listeners.
const CI_SEEDS: u64 = 1_000;
const QUICK_SEEDS: u64 = 200;

const MUTANTS: &str = "quorate-sim/mutants";

/// The tests with the seeds that once failed. Without optimization, they would take ten times as long.
pub const OLD_SEEDS: &str = "slice";

/// Runs the simulator with its own arguments (`--seeds N`, `--start-seed S`, ...).
pub fn sim(args: &[&str]) -> Result<(), String> {
    // The planted bugs are only compiled in on request.
    let features: &[&str] = if args.contains(&"--mutant") { &[MUTANTS] } else { &[] };
    let mut simulator = Command::new(build_program("quorate-sim", features)?);
    simulator.args(args);
    run(simulator)
}

/// Runs this step of `cargo xtask test`. CI also checks that the simulator still finds each planted bug.
pub fn ci(size: Size) -> Result<(), String> {
    let mut tests = cargo(&["test", "--release", "--workspace", "--test", OLD_SEEDS]);
    match size {
        Size::Quick => {}
        Size::Short => {
            slow_machine::report("the simulator's planted bugs, and four fifths of its seeds")
        }
        Size::All => _ = tests.args(["--test", "known_bugs", "--features", MUTANTS]),
    }
    let seeds = if size == Size::All { CI_SEEDS } else { QUICK_SEEDS };
    let program = if size == Size::Quick {
        build_program("quorate-sim", &[])?
    } else {
        // Cargo builds the simulator for its tests. If it contains the planted bugs, none of them is enabled for the seeds.
        let mut build = cargo(&[]);
        build.args(tests.get_args()).arg("--no-run");
        run(build)?;
        target_directory()?.join("release/quorate-sim")
    };
    println!("{seeds} seeds from {CI_START_SEED}");
    let start = CI_START_SEED.to_string();
    let mut simulator = Command::new(&program);
    simulator.args(["--seeds", &seeds.to_string(), "--start-seed", &start]);
    run(simulator)?;
    for (kind, seeds) in
        [("--mistakes", seeds / 2), ("--storms", seeds / 10), ("--listeners", seeds / 10)]
    {
        let mut simulator = Command::new(&program);
        simulator.args([kind, "--seeds", &seeds.to_string(), "--start-seed", &start]);
        run(simulator)?;
    }
    if size == Size::Quick {
        return Ok(());
    }
    tests.args(["--", "--nocapture"]);
    run(tests)
}

//! `cargo xtask test`: the tests to run before sending a change. With `--all`, everything that CI runs. The cheapest
//! steps come first.
use crate::steps::{cargo, run};
use crate::test_programs::{self, Job, TestProgram};
use crate::tools::{self, Purpose};
use crate::{
    codegen, demo, differential, dist, interop, maven, real_kafka, sim, suites, tidy, verify_schema,
};
use std::time::Instant;

/// How much of a step is run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Size {
    /// The most important parts, for a quick result.
    Quick,
    /// Everything that CI runs.
    All,
}

struct Step {
    name: &'static str,
    what: &'static str,
    /// Whether a quick run includes this step.
    is_quick: bool,
    needs_kafka: bool,
    run: fn(Size) -> Result<(), String>,
}

const STEPS: &[Step] = &[
    Step {
        name: "fmt",
        what: "the code is formatted",
        is_quick: true,
        needs_kafka: false,
        run: |_| fmt(),
    },
    Step {
        name: "codegen",
        what: "generated code is what the schema says",
        is_quick: true,
        needs_kafka: false,
        run: |_| codegen::codegen(true),
    },
    Step {
        name: "tidy",
        what: "dependency direction, purity, house rules",
        is_quick: true,
        needs_kafka: false,
        run: |_| tidy::tidy(),
    },
    Step {
        name: "clippy",
        what: "no warnings",
        is_quick: true,
        needs_kafka: false,
        run: |_| clippy(),
    },
    Step {
        name: "unit",
        what: "all tests without Kafka",
        is_quick: true,
        needs_kafka: false,
        run: |_| unit(),
    },
    Step {
        name: "sim",
        what: "simulated quorums under faults, and known bugs are found",
        is_quick: true,
        needs_kafka: false,
        run: sim::ci,
    },
    Step {
        name: "jars",
        what: "the Kafka jars are in the cache",
        is_quick: true,
        needs_kafka: true,
        run: jars,
    },
    Step {
        name: "verify-schema",
        what: "our schema is Kafka's",
        is_quick: false,
        needs_kafka: true,
        run: |_| verify_schema::verify_schema(),
    },
    Step {
        name: "interop",
        what: "tests with real Kafka",
        is_quick: true,
        needs_kafka: true,
        run: interop::ci,
    },
    Step {
        name: "packages",
        what: "a release is reproducible, and its packages install, upgrade and go",
        is_quick: false,
        needs_kafka: false,
        run: |_| dist::trial::ci(),
    },
    Step {
        name: "differential",
        what: "Kafka's controller and ours, asked the same",
        is_quick: false,
        needs_kafka: true,
        run: |_| differential::corpus(),
    },
    Step {
        name: "suites",
        what: "some of Kafka's own tests, with our controllers",
        is_quick: false,
        needs_kafka: true,
        run: |_| suites::slice(),
    },
    Step {
        name: "demo",
        what: "the demo of the README",
        is_quick: false,
        needs_kafka: true,
        run: |_| demo::ci(),
    },
];

/// Runs the quick steps, all steps (`--all`), or the named ones as in CI. A quick run stops at the first failure. The
/// others go on, because a run that takes an hour should report every failure. With `--install`, missing tools are
/// installed first.
pub fn test(args: &[&str], install: bool) -> Result<(), String> {
    if args == ["--list"] {
        for step in STEPS {
            let size = if step.is_quick { "" } else { " (only with --all)" };
            println!("{:15} {}{size}", step.name, step.what);
        }
        return Ok(());
    }
    let names: &[&str] = if args == ["--all"] { &[] } else { args };
    if let Some(unknown) = names.iter().find(|name| STEPS.iter().all(|s| s.name != **name)) {
        return Err(format!("no step {unknown:?}; `cargo xtask test --list` names them"));
    }
    let size = if args.is_empty() { Size::Quick } else { Size::All };
    let is_chosen = |step: &&Step| match size {
        Size::Quick => step.is_quick,
        Size::All => names.is_empty() || names.contains(&step.name),
    };
    let chosen: Vec<&Step> = STEPS.iter().filter(is_chosen).collect();
    // Check this first, and not after twenty minutes.
    if chosen.iter().any(|step| step.needs_kafka) {
        tools::check(Purpose::Tests, install)?;
    }
    let start = Instant::now();
    let (mut times, mut failures) = (Vec::new(), Vec::new());
    for (index, step) in chosen.iter().enumerate() {
        let (number, count) = (index + 1, chosen.len());
        println!("[{number}/{count}] {}: {}", step.name, step.what);
        let step_start = Instant::now();
        let result = (step.run)(size);
        let seconds = step_start.elapsed().as_secs();
        times.push(format!("{} {seconds}", step.name));
        match result {
            Ok(()) => println!("[{number}/{count}] {} ok, {seconds} s", step.name),
            Err(error) => {
                let name = step.name;
                println!("[{number}/{count}] {name} FAILED, {seconds} s: {error}");
                failures.push(format!("step {name} failed; alone: cargo xtask test {name}"));
                if size == Size::Quick {
                    break;
                }
            }
        }
    }
    let times = format!("{} s: {}", start.elapsed().as_secs(), times.join(", "));
    if !failures.is_empty() {
        return Err(format!("{}\n{times}", failures.join("\n")));
    }
    println!("all ok, {times}");
    if size == Size::Quick {
        println!("CI runs more: `cargo xtask test --all`");
    }
    Ok(())
}

fn fmt() -> Result<(), String> {
    run(cargo(&["fmt", "--all", "--check"]))
}

fn clippy() -> Result<(), String> {
    run(cargo(&["clippy", "--quiet", "--workspace", "--all-targets", "--", "-D", "warnings"]))
}

/// How many files of tests run at the same time. Many wait for a timeout or for a disk.
const UNIT_TESTS_AT_ONCE: usize = 2;

/// Files of tests that load the processors and measure how long others wait.
const UNIT_TESTS_ALONE: [&str; 1] = ["server::handshakes"];

/// The tests with Kafka are a later step, those with Kubernetes a task of their own.
fn unit() -> Result<(), String> {
    let is_unit = |it: &TestProgram| !interop::needs_kafka(it) && !it.is_in("kube-tests");
    let mut jobs = Vec::new();
    for program in test_programs::build()?.into_iter().filter(is_unit) {
        let package = program.folder.file_name().unwrap_or_default().to_string_lossy();
        for (file, tests) in program.tests_by_file()? {
            let mut command = program.command();
            command.args(["--quiet", "--exact"]).args(tests);
            let name = format!("{package}::{file}");
            let runs_alone = UNIT_TESTS_ALONE.contains(&name.as_str());
            command.args(runs_alone.then_some("--test-threads=1"));
            jobs.push(Job { name, command, runs_alone });
        }
    }
    test_programs::run(jobs, UNIT_TESTS_AT_ONCE, "unit")
}

/// Fetches the jars of the releases that the selected tests start.
fn jars(size: Size) -> Result<(), String> {
    match size {
        Size::Quick => real_kafka::fetch_kafka(&interop::QUICK_VERSIONS),
        Size::All => real_kafka::fetch_kafka(&maven::INTEROP_VERSIONS),
    }
}

//! `cargo xtask test`: the tests to run before sending a change. With `--all`, everything that CI runs. The cheapest
//! steps come first.
use crate::steps::{cargo, run};
use crate::test_programs::{self, Job, TestProgram};
use crate::tools::{self, Purpose};
use crate::{
    background, codegen, demo, differential, dist, interop, kube, maven, python_client, real_kafka,
    sim, slow_machine, suites, tidy, verify_schema,
};
use std::time::Instant;

/// How much of a step is run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Size {
    /// The most important parts, for a quick result.
    Quick,
    /// What CI runs on a [slow machine](slow_machine).
    Short,
    /// Everything that CI runs.
    All,
}

struct Step {
    name: &'static str,
    what: &'static str,
    /// Whether a quick run includes this step.
    is_quick: bool,
    needs_kafka: bool,
    /// The steps during which this one runs in the background, if one of them is chosen. It must not depend on time.
    during: &'static [&'static str],
    run: fn(Size) -> Result<(), String>,
}

/// Consecutive steps that do not need the optimized program.
const BEFORE_RELEASE: &[&str] = &["unit", "jars", "verify-schema", "kube-programs"];
/// Consecutive steps that use it.
const WITH_RELEASE: &[&str] = &["interop", "packages", "differential", "suites", "kube", "demo"];

const STEPS: &[Step] = &[
    Step {
        name: "fmt",
        what: "the code is formatted",
        is_quick: true,
        needs_kafka: false,
        during: &[],
        run: |_| fmt(),
    },
    Step {
        name: "codegen",
        what: "generated code is what the schema says",
        is_quick: true,
        needs_kafka: false,
        during: &[],
        run: |_| codegen::codegen(true),
    },
    Step {
        name: "tidy",
        what: "dependency direction, purity, house rules",
        is_quick: true,
        needs_kafka: false,
        during: &[],
        run: |_| tidy::tidy(),
    },
    Step {
        name: "clippy",
        what: "no warnings",
        is_quick: true,
        needs_kafka: false,
        during: WITH_RELEASE,
        run: |_| clippy(),
    },
    Step {
        name: "unit",
        what: "tests without Kafka",
        is_quick: true,
        needs_kafka: false,
        during: &[],
        run: |_| unit(),
    },
    Step {
        name: "searches",
        what: "tests without Kafka that try very many cases",
        is_quick: false,
        needs_kafka: false,
        during: WITH_RELEASE,
        run: searches,
    },
    Step {
        name: "sim",
        what: "simulated quorums under faults, and known bugs are found",
        is_quick: true,
        needs_kafka: false,
        during: WITH_RELEASE,
        run: sim::ci,
    },
    Step {
        name: "release",
        what: "the optimized program is built",
        is_quick: false,
        needs_kafka: false,
        during: BEFORE_RELEASE,
        run: |_| real_kafka::binary_under_test().map(drop),
    },
    Step {
        name: "jars",
        what: "the Kafka jars are in the cache",
        is_quick: true,
        needs_kafka: true,
        during: &[],
        run: jars,
    },
    Step {
        name: "verify-schema",
        what: "our schema is Kafka's",
        is_quick: false,
        needs_kafka: true,
        during: &[],
        run: |_| verify_schema::verify_schema(),
    },
    Step {
        name: "kube-programs",
        what: "Kubernetes' programs and Strimzi's definitions are in the cache",
        is_quick: false,
        needs_kafka: true,
        during: &[],
        run: |_| kube::prepare().map(drop),
    },
    Step {
        name: "interop",
        what: "tests with real Kafka",
        is_quick: true,
        needs_kafka: true,
        during: &[],
        run: interop::ci,
    },
    Step {
        name: "packages",
        what: "a release is reproducible, and its packages can be installed, upgraded and removed",
        is_quick: false,
        needs_kafka: false,
        during: &[],
        run: |_| dist::trial::ci(),
    },
    Step {
        name: "differential",
        what: "Kafka's controller and ours, asked the same",
        is_quick: false,
        needs_kafka: true,
        during: &[],
        run: |_| differential::corpus(),
    },
    Step {
        name: "suites",
        what: "some of Kafka's own tests, with our controllers",
        is_quick: false,
        needs_kafka: true,
        during: &[],
        run: kafkas_tests,
    },
    Step {
        name: "kube",
        what: "some of the operator's tests with a real Kubernetes API",
        is_quick: false,
        needs_kafka: true,
        during: &[],
        run: kube::ci,
    },
    Step {
        name: "demo",
        what: "the demo of the README",
        is_quick: false,
        needs_kafka: true,
        during: &[],
        run: |_| demo::ci(),
    },
    Step {
        name: "timed",
        what: "tests that measure time, one by one",
        is_quick: false,
        needs_kafka: true,
        during: &[],
        run: |_| timed(),
    },
];

/// Runs the quick steps, all steps (`--all`), or the named ones as in CI. A quick run stops at the first failure. The
/// other runs continue, because a run that takes an hour should report every failure. With `--install`, missing tools
/// are installed first. With `--short-if-slow`, a [slow machine](slow_machine) runs less.
pub fn test(args: &[&str], install: bool) -> Result<(), String> {
    if args == ["--list"] {
        for step in STEPS {
            let size = if step.is_quick { "" } else { " (only with --all)" };
            println!("{:19} {}{size}", step.name, step.what);
        }
        return Ok(());
    }
    let may_shorten = args == ["--all", "--short-if-slow"];
    let names: &[&str] = if args == ["--all"] || may_shorten { &[] } else { args };
    if let Some(unknown) = names.iter().find(|name| STEPS.iter().all(|s| s.name != **name)) {
        return Err(format!("no step {unknown:?}; `cargo xtask test --list` names them"));
    }
    let mut size = if args.is_empty() { Size::Quick } else { Size::All };
    let is_chosen = |step: &&Step| match size {
        Size::Quick => step.is_quick,
        Size::Short | Size::All => names.is_empty() || names.contains(&step.name),
    };
    let chosen: Vec<&Step> = STEPS.iter().filter(is_chosen).collect();
    // Check this first, and not after twenty minutes.
    if chosen.iter().any(|step| step.needs_kafka) {
        tools::check(Purpose::Tests, install)?;
    }
    if chosen.iter().any(|step| step.name.starts_with("kube")) {
        kube::check_tools(install)?;
    }
    let start = Instant::now();
    let mut report = Report { count: chosen.len(), ..Report::default() };
    // A quick run stops at the first failure, so it keeps its order.
    for (steps, meanwhile) in schedule(&chosen, size == Size::All && background::is_possible()) {
        if may_shorten
            && steps[0].name == WITH_RELEASE[0]
            && start.elapsed() > slow_machine::FIRST_STEPS_MAX
        {
            size = Size::Short;
        }
        let names: Vec<&str> = meanwhile.iter().map(|it| it.name).collect();
        if !names.is_empty() {
            println!("in the background: {}", names.join(", "));
        }
        let ended = background::run_during(&names, size, || {
            for step in steps {
                report.begin(step);
                let (start, result) = (Instant::now(), (step.run)(size));
                report.end(step, result, &start.elapsed().as_secs().to_string());
            }
        });
        for (other, ended) in meanwhile.into_iter().zip(ended) {
            report.begin(other);
            print!("{}", ended.output);
            report.end(other, ended.result, &format!("({})", ended.seconds));
        }
        if size == Size::Quick && !report.failures.is_empty() {
            break;
        }
    }
    let Report { times, failures, .. } = report;
    let times = format!("{} s: {}", start.elapsed().as_secs(), times.join(", "));
    if !failures.is_empty() {
        return Err(format!("{}\n{times}", failures.join("\n")));
    }
    println!("all ok, {times}");
    match size {
        Size::Quick => println!("CI runs more: `cargo xtask test --all`"),
        Size::Short => println!(
            "This machine was slow, so some tests were LEFT OUT, see above. `cargo xtask test --all` runs them"
        ),
        Size::All => {}
    }
    Ok(())
}

/// Runs one step as CI does, and prints only its own output.
pub fn step(name: &str, size: Size) -> Result<(), String> {
    let step = STEPS.iter().find(|it| it.name == name).ok_or(format!("no step {name:?}"))?;
    (step.run)(size)
}

/// The steps in their order, in groups, each with the steps that run during it.
fn schedule<'a>(chosen: &[&'a Step], has_background: bool) -> Vec<(Vec<&'a Step>, Vec<&'a Step>)> {
    let has_host = |step: &&Step| chosen.iter().any(|it| step.during.contains(&it.name));
    let (behind, in_front): (Vec<&Step>, Vec<&Step>) =
        chosen.iter().partition(|it| has_background && has_host(it));
    let during = |host: &Step| {
        Vec::from_iter(behind.iter().copied().filter(|it| it.during.contains(&host.name)))
    };
    let share_one =
        |one: &&Step, next: &&Step| during(one).iter().any(|it| it.during.contains(&next.name));
    in_front.chunk_by(share_one).map(|steps| (steps.to_vec(), during(steps[0]))).collect()
}

/// Prints the beginning and the end of each step, and remembers how they ended.
#[derive(Default)]
struct Report {
    count: usize,
    times: Vec<String>,
    failures: Vec<String>,
}

impl Report {
    fn begin(&self, step: &Step) {
        println!("[{}/{}] {}: {}", self.times.len() + 1, self.count, step.name, step.what);
    }

    /// The seconds of a step in the background are in parentheses, because they are part of other steps' time.
    fn end(&mut self, step: &Step, result: Result<(), String>, seconds: &str) {
        let (name, count) = (step.name, self.count);
        self.times.push(format!("{name} {seconds}"));
        let number = self.times.len();
        match result {
            Ok(()) => println!("[{number}/{count}] {name} ok, {seconds} s"),
            Err(error) => {
                println!("[{number}/{count}] {name} FAILED, {seconds} s: {error}");
                self.failures.push(format!("step {name} failed; alone: cargo xtask test {name}"));
            }
        }
    }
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
const TIMED: [&str; 1] = ["server::handshakes"];

/// Files of tests that compute for a long time, and pass however long that takes.
const SEARCHES: [&str; 7] = [
    "fuzz::file_mistakes",
    "zk-migration::search",
    "operations::search",
    "fuzz::mutants",
    "fuzz::replay",
    "balancer::properties",
    "reconciler::search",
];

fn timed() -> Result<(), String> {
    let mut jobs = unit_jobs(|file| TIMED.contains(&file))?;
    jobs.iter_mut().for_each(|it| _ = it.command.arg("--test-threads=1"));
    jobs.extend(interop::timed_jobs()?);
    test_programs::run(jobs, 1, "timed")
}

fn unit() -> Result<(), String> {
    let jobs = unit_jobs(|file| !SEARCHES.contains(&file) && !TIMED.contains(&file))?;
    test_programs::run(jobs, UNIT_TESTS_AT_ONCE, "unit")
}

fn searches(size: Size) -> Result<(), String> {
    let jobs = unit_jobs(|file| SEARCHES.contains(&file))?;
    let jobs = slow_machine::shorten(size, jobs, &slow_machine::SEARCHES)?;
    test_programs::run(jobs, UNIT_TESTS_AT_ONCE, "searches")
}

fn kafkas_tests(size: Size) -> Result<(), String> {
    if size == Size::Short {
        slow_machine::report("Kafka's own tests");
        return Ok(());
    }
    suites::slice()
}

/// A job for each chosen file of tests. The tests with Kafka or Kubernetes, and those of the simulator, are other steps.
pub fn unit_jobs(is_chosen: impl Fn(&str) -> bool) -> Result<Vec<Job>, String> {
    let is_unit = |it: &TestProgram| {
        !interop::needs_kafka(it) && !it.is_in("kube-tests") && it.name != sim::OLD_SEEDS
    };
    let mut jobs = Vec::new();
    for program in test_programs::build()?.into_iter().filter(is_unit) {
        let package = program.folder.file_name().unwrap_or_default().to_string_lossy();
        for (file, tests) in program.tests_by_file()? {
            let name = format!("{package}::{file}");
            if !is_chosen(&name) {
                continue;
            }
            let mut command = program.command();
            command.args(["--quiet", "--exact"]).args(tests);
            if name == python_client::TESTS {
                match python_client::environment() {
                    Ok(variables) => _ = command.envs(variables),
                    Err(why) => {
                        println!("left out: {name}, because its client is not installed: {why}")
                    }
                }
            }
            jobs.push(Job { name, command });
        }
    }
    Ok(jobs)
}

/// Fetches the jars of the releases that the selected tests start.
fn jars(size: Size) -> Result<(), String> {
    match size {
        Size::Quick => real_kafka::fetch_kafka(&interop::QUICK_VERSIONS),
        Size::Short | Size::All => real_kafka::fetch_kafka(&maven::INTEROP_VERSIONS),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(chosen: &[&str], has_background: bool) -> Vec<String> {
        let chosen: Vec<&Step> = STEPS.iter().filter(|it| chosen.contains(&it.name)).collect();
        let joined = |(steps, others): (Vec<&Step>, Vec<&Step>)| {
            Vec::from_iter(steps.iter().chain(&others).map(|it| it.name)).join("+")
        };
        schedule(&chosen, has_background).into_iter().map(joined).collect()
    }

    #[test]
    fn every_chosen_step_runs_once() {
        let all: Vec<&str> = STEPS.iter().map(|it| it.name).collect();
        assert_eq!(names(&all, false), all);
        let scheduled = names(&all, true).join("+");
        let (mut scheduled, mut all): (Vec<&str>, _) = (scheduled.split('+').collect(), all);
        scheduled.sort_unstable();
        all.sort_unstable();
        assert_eq!(scheduled, all);
    }

    #[test]
    fn step_needs_its_host_for_the_background() {
        assert_eq!(names(&["unit", "sim"], true), ["unit", "sim"]);
        assert_eq!(names(&["unit", "sim", "interop"], true), ["unit", "interop+sim"]);
        assert_eq!(
            names(&["sim", "interop", "demo", "timed"], true),
            ["interop+demo+sim", "timed"]
        );
    }
}

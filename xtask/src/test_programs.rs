//! Builds the workspace's test programs, and runs several at a time.
use crate::steps::{self, cargo, output};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, OnceLock};
use std::time::Instant;

/// The name of the program that has the files of a crate's `tests/` as its modules.
pub const ALL_FILES: &str = "main";

/// A test program that cargo has built.
#[derive(Clone, Debug)]
pub struct TestProgram {
    /// The name of the target: a file in `tests/`, a library, or a program.
    pub name: String,
    /// The folder of its package, in which cargo runs it.
    pub folder: PathBuf,
    path: PathBuf,
}

impl TestProgram {
    /// Whether the program belongs to the package in `crates/NAME`.
    pub fn is_in(&self, package: &str) -> bool {
        self.folder.ends_with(format!("crates/{package}"))
    }

    /// A command that runs it like cargo does.
    pub fn command(&self) -> Command {
        self.in_its_folder(Command::new(&self.path))
    }

    /// The same, but the program and the processes that it has started are killed after this time, or when it ends.
    pub fn command_within(&self, seconds: u64) -> Command {
        // `timeout` leads a process group of its own. A test that fails may leave processes in it.
        let script = r#"timeout --signal=KILL "$@" & group=$!; wait $group; code=$?; kill -s KILL -- -$group 2>/dev/null; exit $code"#;
        let mut command = Command::new("sh");
        command.args(["-c", script, "sh", &seconds.to_string()]).arg(&self.path);
        self.in_its_folder(command)
    }

    fn in_its_folder(&self, mut command: Command) -> Command {
        command.current_dir(&self.folder).env("CARGO_MANIFEST_DIR", &self.folder);
        command
    }

    /// The full names of its tests.
    pub fn tests(&self) -> Result<Vec<String>, String> {
        let mut list = self.command();
        list.args(["--list", "--format", "terse"]);
        let listed = output(list)?;
        Ok(listed.lines().filter_map(|it| it.strip_suffix(": test")).map(str::to_owned).collect())
    }

    /// Its tests, by their file in `tests/`. Those of a library are one group.
    pub fn tests_by_file(&self) -> Result<BTreeMap<String, Vec<String>>, String> {
        let mut files = BTreeMap::<String, Vec<String>>::new();
        for test in self.tests()? {
            let file = match test.split_once("::") {
                Some((module, _)) if self.name == ALL_FILES => module,
                _ => &self.name,
            };
            files.entry(file.to_owned()).or_default().push(test);
        }
        Ok(files)
    }
}

/// Builds all tests of the workspace. It is always the whole workspace, even if only some tests are run: the features of
/// dependencies depend on the selected packages, and cargo would build the large crates again for each selection.
///
/// Only the first call starts cargo. A later one would wait for the builds in the background.
pub fn build() -> Result<Vec<TestProgram>, String> {
    static BUILT: OnceLock<Result<Vec<TestProgram>, String>> = OnceLock::new();
    BUILT.get_or_init(|| built_by(build_command())).clone()
}

/// The command that builds all tests.
pub fn build_command() -> Command {
    let mut build = cargo(&["test", "--quiet", "--no-run", "--workspace", "--tests"]);
    build.arg("--message-format=json-render-diagnostics").stderr(Stdio::inherit());
    build
}

/// Fails if a list in `file` names a test that does not exist. A renamed test must not silently leave its list.
pub fn check_list(names: &[&str], file: &str, exists: impl Fn(&str) -> bool) -> Result<(), String> {
    match names.iter().find(|it| !exists(it)) {
        Some(gone) => Err(format!("no test is named like {gone}; correct the list in {file}")),
        None => Ok(()),
    }
}

/// Runs a [`build_command`], and returns its programs.
pub fn built_by(build: Command) -> Result<Vec<TestProgram>, String> {
    let mut found = Vec::new();
    for line in output(build)?.lines() {
        let message: serde_json::Value =
            serde_json::from_str(line).map_err(|e| format!("cargo wrote no JSON: {e}: {line}"))?;
        if message["profile"]["test"] != true {
            continue;
        }
        let text = |value: &serde_json::Value| value.as_str().map(str::to_owned);
        let manifest = text(&message["manifest_path"]).map(PathBuf::from);
        if let (Some(name), Some(path), Some(manifest)) =
            (text(&message["target"]["name"]), text(&message["executable"]), manifest)
            && let Some(folder) = manifest.parent()
        {
            found.push(TestProgram { name, folder: folder.to_owned(), path: path.into() });
        }
    }
    if found.is_empty() { Err("cargo built no tests".to_owned()) } else { Ok(found) }
}

/// A command and the name under which its result is shown.
pub struct Job {
    pub name: String,
    pub command: Command,
}

/// How many of the slowest jobs are listed at the end.
const SLOWEST_SHOWN: usize = 5;

/// A job that has ended. Its error is its output.
struct Ended {
    name: String,
    seconds: u64,
    result: Result<(), String>,
}

/// Runs the jobs in this order, `at_once` at a time. A failed one does not stop the others.
/// The error contains the output of each failed job. All outputs are in the folder `logs` of the target directory.
pub fn run(jobs: Vec<Job>, at_once: usize, logs: &str) -> Result<(), String> {
    if jobs.is_empty() {
        return Err("no test has such a name".to_owned());
    }
    let logs = steps::target_directory()?.join(logs);
    fs::create_dir_all(&logs).map_err(|e| format!("cannot create {}: {e}", logs.display()))?;
    println!("{} runs, {at_once} at a time; their output is in {}", jobs.len(), logs.display());
    let mut ended = run_together(jobs, at_once, &logs);
    ended.sort_by_key(|it| Reverse(it.seconds));
    for Ended { name, seconds, .. } in ended.iter().take(SLOWEST_SHOWN) {
        println!("slow   {seconds:4} s  {name}");
    }
    let report = |it: &Ended| Some(format!("---- {} ----\n{}", it.name, it.result.as_ref().err()?));
    let failed: Vec<String> = ended.iter().filter_map(report).collect();
    println!("{} passed, {} failed", ended.len() - failed.len(), failed.len());
    if failed.is_empty() {
        return Ok(());
    }
    Err(format!("{} runs failed:\n{}", failed.len(), failed.join("\n")))
}

fn run_together(jobs: Vec<Job>, at_once: usize, logs: &Path) -> Vec<Ended> {
    in_parallel(jobs, at_once, |Job { name, command }| {
        let start = Instant::now();
        let result = run_one(command, logs.join(format!("{}.log", name.replace("::", "."))));
        let seconds = start.elapsed().as_secs();
        println!("{:6} {seconds:4} s  {name}", if result.is_ok() { "ok" } else { "FAILED" });
        Ended { name, seconds, result }
    })
}

/// Begins the jobs in this order, `at_once` at a time. Their results have any order.
pub fn in_parallel<J: Send, R: Send>(
    jobs: Vec<J>,
    at_once: usize,
    run: impl Fn(J) -> R + Sync,
) -> Vec<R> {
    let left = Mutex::new(jobs.into_iter());
    let next = || left.lock().expect("no runner panics with the jobs").next();
    std::thread::scope(|scope| {
        let runner = |_| scope.spawn(|| std::iter::from_fn(next).map(&run).collect::<Vec<_>>());
        let runners: Vec<_> = (0..at_once).map(runner).collect();
        runners.into_iter().flat_map(|it| it.join().expect("no runner panics")).collect()
    })
}

fn run_one(mut command: Command, log: PathBuf) -> Result<(), String> {
    let fault = |e: std::io::Error| format!("cannot write {}: {e}", log.display());
    let file = File::create(&log).map_err(fault)?;
    let status = command
        .stdin(Stdio::null())
        .stdout(file.try_clone().map_err(fault)?)
        .stderr(file)
        .status()
        .map_err(|e| format!("cannot start {:?}: {e}", command.get_program()))?;
    let output = String::from_utf8_lossy(&fs::read(&log).map_err(fault)?).into_owned();
    // Show which tests were left out because the machine lacks something.
    for line in output.lines().filter(|line| line.starts_with("LEFT OUT")) {
        println!("{line}");
    }
    if status.success() { Ok(()) } else { Err(output) }
}

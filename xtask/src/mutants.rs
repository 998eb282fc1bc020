//! `cargo xtask mutants`: puts fixed faults back into a copy of the sources, and checks that a test finds each.
//!
//! This needs a build of its own, and many failing tests wait for a deadline. So CI only checks that the mutants fit the sources.
mod list;
mod switches;
mod turns;

use crate::maven;
use crate::steps::{output, target_directory};
use crate::test_programs::{self, ALL_FILES, TestProgram};
use list::{LISTS, Mutant};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use turns::{Turn, Turns};

/// How many tests work at once. More than there are cores, because they also wait for disks and timers.
const WORKING_MAX: usize = 3;
/// How many run at once. One fault in ten makes its test wait for a deadline of two minutes.
const RUNNING_MAX: usize = 16;
/// A test that runs for longer has failed. Some faults are endless waits.
const TEST_SECONDS_MAX: u64 = 240;

/// Runs the mutants whose faults or tests contain one of the filters, or all of them.
pub fn mutants(filters: &[&str]) -> Result<(), String> {
    let all = list::all()?;
    let is_chosen = |it: &&Mutant| {
        let matches = |part: &&str| it.fault.contains(part) || it.test.contains(part);
        !it.edits.is_empty() && (filters.is_empty() || filters.iter().any(matches))
    };
    let chosen: Vec<&Mutant> = all.iter().filter(is_chosen).collect();
    if chosen.is_empty() {
        return Err(format!("no fault in {LISTS} matches {filters:?}"));
    }
    let (build, count) = (Build::with(&all)?, chosen.len());
    let turns = Turns::new(WORKING_MAX);
    let missed = test_programs::in_parallel(chosen, RUNNING_MAX, |mutant| {
        let (turn, start) = (turns.take(), Instant::now());
        let result = build.find(mutant, turn);
        let (fault, seconds) = (&mutant.fault, start.elapsed().as_secs());
        match &result {
            Ok(failure) => println!("{fault}: found, {seconds} s: {failure}"),
            Err(why) => println!("{fault}: NOT FOUND, {seconds} s: {} {why}", mutant.test),
        }
        result.is_err().then_some(fault)
    });
    let missed: Vec<_> = missed.into_iter().flatten().collect();
    if !missed.is_empty() {
        return Err(format!("{} of {count} mutants were not found: {missed:?}", missed.len()));
    }
    println!("all {count} mutants were found");
    Ok(())
}

/// The tests of a copy of the workspace. The real one never contains a fault.
struct Build {
    root: PathBuf,
    programs: Vec<TestProgram>,
}

impl Build {
    /// Writes only the files that differ, so that the build of the last run still counts.
    fn with(mutants: &[Mutant]) -> Result<Build, String> {
        let (from, root) = (crate::workspace_root(), target_directory()?.join("mutants"));
        let mut list = Command::new("git");
        list.args(["ls-files", "--cached", "--others", "--exclude-standard"]).current_dir(&from);
        for name in output(list)?.lines() {
            // Git also lists files that were deleted since the last commit.
            let Ok(mut bytes) = fs::read(from.join(name)) else { continue };
            if let Some(file) = name.strip_prefix("crates/").filter(|it| it.ends_with(".rs")) {
                bytes = switches::add(file, &String::from_utf8_lossy(&bytes), mutants)?.into();
            }
            if fs::read(root.join(name)).ok().as_ref() != Some(&bytes) {
                write(&root.join(name), &bytes)?;
            }
        }
        let mut build = test_programs::build_command();
        build.current_dir(&root).env("CARGO_TARGET_DIR", root.join("target"));
        build.env_remove("CARGO_BUILD_BUILD_DIR");
        Ok(Build { root, programs: test_programs::built_by(build)? })
    }

    /// How the test fails with the mutant. The error says what the test does instead.
    fn find(&self, mutant: &Mutant, turn: Turn) -> Result<String, String> {
        let (program, name) = self.locate(&mutant.test)?;
        let start = Instant::now();
        if let Some(failure) = self.failure(program, &name, "")? {
            return Err(format!("fails without the fault: {failure}"));
        }
        // A test that takes much longer with the fault is waiting for its deadline.
        let working = 2 * start.elapsed() + Duration::from_secs(3);
        let failure = turn.keep_at_most(working, || self.failure(program, &name, &mutant.fault))?;
        failure.ok_or_else(|| "passes with the fault".to_owned())
    }

    /// The program and the full name of a test.
    fn locate(&self, test: &str) -> Result<(&TestProgram, String), String> {
        let wrong = "is not of the form CRATE/FILE::TEST";
        let (file, name) = test.split_once("::").ok_or(wrong)?;
        let (package, file) = file.split_once('/').ok_or(wrong)?;
        let mut found = Vec::new();
        for program in self.programs.iter().filter(|it| it.is_in(package)) {
            let is_named = |it: &String| {
                let module = it.split("::").next().unwrap_or_default();
                it.rsplit("::").next() == Some(name)
                    && (program.name != ALL_FILES || file.starts_with(&format!("tests/{module}")))
            };
            found.extend(program.tests()?.into_iter().filter(is_named).map(|it| (program, it)));
        }
        let count = found.len();
        found.pop().filter(|_| count == 1).ok_or_else(|| format!("names {count} tests, not one"))
    }

    /// Runs a test with a fault. Returns the reason if it fails.
    fn failure(
        &self,
        program: &TestProgram,
        name: &str,
        fault: &str,
    ) -> Result<Option<String>, String> {
        let mut command = program.command_within(TEST_SECONDS_MAX);
        command.args(["--exact", name]).env(switches::VARIABLE, fault);
        command.env("QUORATE_BIN", self.root.join("target/debug/quorate"));
        command.env("QUORATE_CACHE", maven::cache_dir());
        let ended = command.output().map_err(|e| format!("cannot be started: {e}"))?;
        let text = String::from_utf8_lossy(&[ended.stdout, ended.stderr].concat()).into_owned();
        let status = ended.status;
        Ok((!status.success()).then(|| reason(&text).unwrap_or(format!("it ended with {status}"))))
    }
}

/// The line of a failed test's output that says why it failed.
fn reason(output: &str) -> Option<String> {
    let mut lines = output.lines().skip_while(|it| !it.contains("panicked at")).skip(1);
    let line = lines.next().or_else(|| output.lines().find(|it| it.starts_with("Error: ")));
    Some(line?.chars().take(160).collect())
}

fn read(file: &Path) -> Result<String, String> {
    fs::read_to_string(file).map_err(|e| format!("cannot read {}: {e}", file.display()))
}

fn write(file: &Path, bytes: &[u8]) -> Result<(), String> {
    let folder = file.parent().map_or(Ok(()), fs::create_dir_all);
    let written = folder.and_then(|()| fs::write(file, bytes));
    written.map_err(|e| format!("cannot write {}: {e}", file.display()))
}

#[test]
fn every_row_has_a_mutant_that_fits_the_sources() {
    let root = crate::workspace_root();
    let table = read(&root.join("docs/conformance/faults.md")).unwrap();
    let rows = table.lines().filter_map(|it| it.strip_prefix("| ")?.split_once(" | "));
    let mut rows: std::collections::BTreeMap<_, _> = rows.skip(1).collect();
    let mutants = list::all().unwrap();
    for Mutant { fault, test, edits } in &mutants {
        let row = rows.remove(fault.as_str()).unwrap_or_else(|| panic!("{fault}: no row is left"));
        assert!(edits.is_empty() || row.contains(&format!("`{test}`")), "{fault}: no {test}");
        for file in edits.iter().map(|it| &it.file) {
            switches::add(file, &read(&root.join("crates").join(file)).unwrap(), &mutants).unwrap();
        }
    }
    assert!(rows.is_empty(), "{LISTS} has no entry for {:?}", rows.keys());
}

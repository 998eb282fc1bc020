//! `cargo xtask mutants`: puts fixed faults back into a copy of the sources, one at a time, and checks that a test finds each.
//!
//! This is for the faults that the simulator cannot find. Each needs a build of its own, so CI only checks that all of them still
//! fit the sources.
use crate::maven;
use crate::steps::{cargo, output, run, target_directory};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

/// The list, relative to the workspace. Its first lines describe its format.
const LIST: &str = "xtask/mutants.txt";

/// A fault, as a change of one file.
#[derive(Debug, Default)]
struct Mutant {
    /// Its row in `docs/conformance/faults.md`.
    fault: String,
    /// The test that must fail, as that row names it.
    test: String,
    /// Relative to `crates`.
    file: String,
    fixed: String,
    faulty: String,
}

/// Runs the mutants whose faults contain one of the filters, or all of them.
pub fn mutants(filters: &[&str]) -> Result<(), String> {
    let mut chosen = parse(&read(&crate::workspace_root().join(LIST))?)?;
    chosen.retain(|it| filters.is_empty() || filters.iter().any(|part| it.fault.contains(part)));
    if chosen.is_empty() {
        return Err(format!("no fault in {LIST} matches {filters:?}"));
    }
    let copy = Sources::copy()?;
    for mutant in &chosen {
        if let Some(failure) = copy.failure_of(&mutant.test)? {
            return Err(format!("{} fails without a mutant:\n{failure}", mutant.test));
        }
    }
    let mut missed = Vec::new();
    for mutant in &chosen {
        let start = Instant::now();
        let failure = copy.with(mutant, || copy.failure_of(&mutant.test))?;
        let (fault, seconds) = (&mutant.fault, start.elapsed().as_secs());
        match failure {
            Some(failure) => println!("{fault}: found, {seconds} s: {}", reason(&failure)),
            None => {
                println!("{fault}: NOT FOUND, {seconds} s");
                missed.push(fault);
            }
        }
    }
    if !missed.is_empty() {
        return Err(format!("the tests of these faults pass with the fault: {missed:?}"));
    }
    println!("all {} mutants were found", chosen.len());
    Ok(())
}

fn parse(list: &str) -> Result<Vec<Mutant>, String> {
    let mut mutants: Vec<Mutant> = Vec::new();
    for line in list.lines().filter(|it| !it.is_empty() && !it.starts_with('#')) {
        let (key, value) = line.split_once(' ').unwrap_or((line, ""));
        let field = match (key, mutants.last_mut()) {
            ("fault", _) => {
                mutants.push(Mutant { fault: value.to_owned(), ..Mutant::default() });
                continue;
            }
            ("test", Some(last)) => &mut last.test,
            ("file", Some(last)) => &mut last.file,
            ("-", Some(last)) => &mut last.fixed,
            ("+", Some(last)) => &mut last.faulty,
            _ => return Err(format!("{LIST}: cannot read the line {line:?}")),
        };
        if !std::mem::replace(field, value.to_owned()).is_empty() {
            return Err(format!("{LIST}: the line {line:?} is the second one of its kind"));
        }
    }
    Ok(mutants)
}

impl Mutant {
    /// The text of its file with the fault.
    fn apply(&self, source: &str) -> Result<String, String> {
        match source.matches(&self.fixed).count() {
            1 => Ok(source.replace(&self.fixed, &self.faulty)),
            count => Err(format!(
                "{}: `{}` occurs {count} times in {}, not once. Adapt the mutant in {LIST}",
                self.fault, self.fixed, self.file
            )),
        }
    }
}

/// A copy of the workspace, so that an interrupted run leaves no fault in the real one.
struct Sources {
    root: PathBuf,
}

impl Sources {
    /// Writes only the files that differ, so that the builds of the last run still count.
    fn copy() -> Result<Sources, String> {
        let (from, root) = (crate::workspace_root(), target_directory()?.join("mutants"));
        let mut list = Command::new("git");
        list.args(["ls-files", "--cached", "--others", "--exclude-standard"]).current_dir(&from);
        for name in output(list)?.lines() {
            // Git also lists files that were deleted since the last commit.
            let Ok(bytes) = fs::read(from.join(name)) else { continue };
            if fs::read(root.join(name)).ok().as_ref() != Some(&bytes) {
                write(&root.join(name), &bytes)?;
            }
        }
        Ok(Sources { root })
    }

    fn with<T>(
        &self,
        mutant: &Mutant,
        call: impl FnOnce() -> Result<T, String>,
    ) -> Result<T, String> {
        let file = self.root.join("crates").join(&mutant.file);
        let source = read(&file)?;
        write(&file, mutant.apply(&source)?.as_bytes())?;
        let result = call();
        write(&file, source.as_bytes())?;
        result
    }

    /// Builds and runs a test. Returns its output if it fails. A failed build is an error.
    fn failure_of(&self, test: &str) -> Result<Option<String>, String> {
        let wrong = || format!("{test:?} is not of the form CRATE/FILE::TEST");
        let (file, name) = test.split_once("::").ok_or_else(wrong)?;
        let (package, file) = file.split_once('/').ok_or_else(wrong)?;
        let mut command = self.cargo(&["test", "--package", &format!("quorate-{package}")]);
        match file.strip_prefix("tests/").and_then(|it| it.strip_suffix(".rs")) {
            Some(stem) => {
                let manifest = read(&self.root.join("crates").join(package).join("Cargo.toml"))?;
                let is_program = manifest.contains(&format!("name = \"{stem}\""));
                command.args(["--test", if is_program { stem } else { "main" }])
            }
            None => command.arg("--lib"),
        };
        if package == "interop" {
            run(self.cargo(&["build", "--package", "quorate-cli"]))?;
            command.env("QUORATE_BIN", self.root.join("target/debug/quorate"));
            command.env("QUORATE_CACHE", maven::cache_dir());
        }
        let ended = command.arg(name).output().map_err(|e| format!("cannot start cargo: {e}"))?;
        let text = String::from_utf8_lossy(&[ended.stdout, ended.stderr].concat()).into_owned();
        if text.contains("test result: ok. 1 passed") {
            Ok(None)
        } else if text.contains("test result: FAILED. 0 passed; 1 failed") {
            Ok(Some(text))
        } else {
            Err(format!("{test} did not run as exactly one test:\n{text}"))
        }
    }

    fn cargo(&self, args: &[&str]) -> Command {
        let mut command = cargo(args);
        command.arg("--quiet").current_dir(&self.root);
        command.env("CARGO_TARGET_DIR", self.root.join("target"));
        command.env_remove("CARGO_BUILD_BUILD_DIR");
        command
    }
}

/// The line of a failed test's output that says why it failed.
fn reason(output: &str) -> String {
    let mut lines = output.lines().skip_while(|it| !it.contains("panicked at")).skip(1);
    let line = lines.next().or_else(|| output.lines().find(|it| it.starts_with("Error: ")));
    line.unwrap_or_default().chars().take(160).collect()
}

fn read(file: &Path) -> Result<String, String> {
    fs::read_to_string(file).map_err(|e| format!("cannot read {}: {e}", file.display()))
}

fn write(file: &Path, bytes: &[u8]) -> Result<(), String> {
    let folder = file.parent().map_or(Ok(()), fs::create_dir_all);
    let written = folder.and_then(|()| fs::write(file, bytes));
    written.map_err(|e| format!("cannot write {}: {e}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mutant_fits_the_sources_and_its_row() {
        let root = crate::workspace_root();
        let table = read(&root.join("docs/conformance/faults.md")).unwrap();
        let mutants = parse(&read(&root.join(LIST)).unwrap()).unwrap();
        assert!(!mutants.is_empty());
        for mutant in mutants {
            let source = read(&root.join("crates").join(&mutant.file)).unwrap();
            assert_ne!(mutant.apply(&source).unwrap(), source);
            let row = table.lines().find(|it| it.starts_with(&format!("| {} |", mutant.fault)));
            let test = format!("`{}`", mutant.test);
            assert!(row.is_some_and(|it| it.contains(&test)), "no row has {mutant:?}");
        }
    }

    #[test]
    fn unclear_mutants_are_errors() {
        let mutant = &parse("fault a\n- yes\n+ no\n").unwrap()[0];
        assert_eq!(mutant.apply("say yes").unwrap(), "say no");
        assert!(mutant.apply("yes, yes").is_err() && mutant.apply("maybe").is_err());
        assert!(parse("- yes").is_err() && parse("fault a\n- one\n- two").is_err());
    }
}

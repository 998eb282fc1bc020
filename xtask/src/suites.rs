//! `cargo xtask suites`: runs Kafka's own test classes, unmodified, with Quorate's controllers or Kafka's.
//!
//! Kafka publishes its tests as jars. Tests that need a cluster start it with Kafka's class `ControllerServer`. Quorate
//! has a class with the same name (`xtask/kafka-tests`), which comes first on the class path and starts Quorate. A node
//! that would be both broker and controller is split into two.
//!
//! `docs/conformance/suites.md` lists the classes, and how many of their tests pass.
use crate::real_kafka::binary_under_test;
use crate::steps::run;
use crate::{maven, workspace_root};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const USAGE: &str = "usage: cargo xtask suites [--java] [--record] [--out DIR] [CLASS...]";
const PAGE: &str = "docs/conformance/suites.md";
/// The beginning of the page's line with the sums of all classes.
const TOTALS: &str = "With Quorate's controllers,";
const KAFKA: &str = "4.3.0";
const ENGINE: [&str; 5] = [
    "org.junit.platform:junit-platform-console-standalone:1.13.1",
    "org.mockito:mockito-core:5.20.0",
    "net.bytebuddy:byte-buddy:1.17.7",
    "net.bytebuddy:byte-buddy-agent:1.17.7",
    "org.objenesis:objenesis:3.3",
];
const KIT: [&str; 4] = [
    "kafka-test-common-runtime",
    "kafka-test-common-internal-api",
    "kafka-test-common-util",
    "kafka-streams",
];
const TESTS: [&str; 10] = [
    "kafka_2.13",
    "kafka-clients",
    "kafka-group-coordinator",
    "kafka-metadata",
    "kafka-raft",
    "kafka-server",
    "kafka-server-common",
    "kafka-storage",
    "kafka-storage-api",
    "kafka-tools",
];

const SOURCES: [&str; 3] = ["ControllerServer.java", "ControllerView.java", "AlwaysIsolated.java"];

/// What CI runs: ACLs and quorum commands, through a broker and with the controllers. It takes a minute.
const SLICE: [&str; 2] =
    ["org.apache.kafka.tools.AclCommandTest", "org.apache.kafka.tools.MetadataQuorumCommandTest"];

struct Asked {
    java: bool,
    /// The results replace those in the page.
    record: bool,
    out: PathBuf,
    only: Vec<String>,
}

/// A row of the table in the page.
struct Class {
    name: String,
    /// The number of tests that passed with Quorate, if they were run.
    passed: Option<usize>,
}

/// The results of a class.
#[derive(Default)]
struct Ended {
    passed: Vec<String>,
    failed: Vec<String>,
    /// Tests that need a controller in their own process.
    left_out: Vec<String>,
}

/// Runs the classes in the page one after the other, or only those whose names contain one of the given words. Fails if
/// fewer tests pass with Quorate than the page says.
pub fn suites(args: &[&str]) -> Result<(), String> {
    compare(&asked(args)?)
}

/// Runs the part for CI. It is left out if Maven cannot fetch Kafka's test jars, which nothing else needs.
pub fn slice() -> Result<(), String> {
    if let Err(why) = test_jars() {
        println!("LEFT OUT: {why}");
        return Ok(());
    }
    let only = SLICE.map(str::to_owned).to_vec();
    compare(&Asked { java: false, record: false, out: output_directory(), only })
}

fn compare(asked: &Asked) -> Result<(), String> {
    let page = workspace_root().join(PAGE);
    let fault = |e: std::io::Error| format!("{}: {e}", page.display());
    let mut text = std::fs::read_to_string(&page).map_err(fault)?;
    let is_asked = |it: &Class| {
        asked.only.is_empty() || asked.only.iter().any(|word| it.name.contains(word.as_str()))
    };
    let classes: Vec<Class> = classes(&text).into_iter().filter(is_asked).collect();
    if classes.is_empty() {
        return Err(format!("{PAGE} names no class like {:?}", asked.only));
    }
    let path = class_path(asked)?;
    let quorate = if asked.java { PathBuf::new() } else { binary_under_test()? };
    let mut worse = Vec::new();
    for class in &classes {
        let out = asked.out.join(&class.name);
        let ended = run_class(&path, &quorate, &class.name, &out)?;
        let counts = [ended.passed.len(), ended.failed.len(), ended.left_out.len()];
        let [passed, failed, left_out] = counts;
        println!("{passed:3} pass, {failed:3} fail, {left_out:3} left out  {}", class.name);
        for test in &ended.failed {
            println!("        fails: {test}");
        }
        if asked.record {
            text = with_result(&text, &class.name, asked.java, counts);
            std::fs::write(&page, &text).map_err(fault)?;
        }
        if !asked.java && class.passed.is_some_and(|before| passed < before) {
            worse.push(format!("{}: {passed}, see {}", class.name, out.display()));
        }
    }
    match worse.is_empty() {
        true => Ok(()),
        false => Err(format!("fewer tests pass than {PAGE} says:\n{}", worse.join("\n"))),
    }
}

fn asked(args: &[&str]) -> Result<Asked, String> {
    let (mut java, mut only, mut out) = (false, Vec::new(), output_directory());
    let mut record = false;
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        match *arg {
            "--out" => out = args.next().map(PathBuf::from).ok_or(USAGE)?,
            "--java" => java = true,
            "--record" => record = true,
            flag if flag.starts_with('-') => return Err(USAGE.to_owned()),
            word => only.push(word.to_owned()),
        }
    }
    Ok(Asked { java, record, out, only })
}

fn output_directory() -> PathBuf {
    std::env::temp_dir().join(format!("quorate-suites-{}", std::process::id()))
}

fn test_jars() -> Result<Vec<PathBuf>, String> {
    let kit = KIT.map(|it| format!("org.apache.kafka:{it}:{KAFKA}"));
    let tests = TESTS.map(|it| format!("org.apache.kafka:{it}:{KAFKA}:test"));
    let all = ENGINE.iter().copied().chain(kit.iter().chain(&tests).map(String::as_str));
    maven::jars(&all.collect::<Vec<_>>())
}

/// The class path. Quorate's class comes first, unless Kafka's controllers are requested.
fn class_path(asked: &Asked) -> Result<String, String> {
    let mut path = test_jars()?;
    path.extend(maven::kafka_classpath(KAFKA)?);
    if !asked.java {
        path.insert(0, compile(&asked.out.join("classes"), &path)?);
    }
    joined(&path)
}

/// Compiles Quorate's classes, and writes the file with which JUnit finds one of them.
fn compile(to: &Path, path: &[PathBuf]) -> Result<PathBuf, String> {
    let sources = workspace_root().join("xtask/kafka-tests");
    let mut javac = Command::new("javac");
    javac.arg("-nowarn").arg("-d").arg(to).arg("-cp").arg(joined(path)?);
    javac.args(SOURCES.map(|name| sources.join(name)));
    run(javac)?;
    let services = to.join("META-INF/services");
    let listener = services.join("org.junit.platform.launcher.LauncherSessionListener");
    std::fs::create_dir_all(&services)
        .and_then(|()| std::fs::write(&listener, "AlwaysIsolated"))
        .map_err(|e| format!("{}: {e}", listener.display()))?;
    Ok(to.to_owned())
}

fn joined(path: &[PathBuf]) -> Result<String, String> {
    let joined = std::env::join_paths(path).map_err(|e| e.to_string())?;
    joined.into_string().map_err(|it| format!("{} is no text", it.display()))
}

fn run_class(path: &str, quorate: &Path, class: &str, out: &Path) -> Result<Ended, String> {
    let fault = |e: std::io::Error| format!("{}: {e}", out.display());
    let temporary = out.join("tmp");
    std::fs::create_dir_all(&temporary).map_err(fault)?;
    let said = std::fs::File::create(out.join("test.log")).map_err(fault)?;
    let property = |name: &str, value: &Path| format!("-D{name}={}", value.display());
    let mut command = Command::new("java");
    command
        .args(["-Xmx1g", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-cp", path])
        .arg(property("java.io.tmpdir", &temporary))
        .arg(property("quorate.binary", quorate))
        .arg(property("quorate.output", out))
        .args(["org.junit.platform.console.ConsoleLauncher", "execute", "--disable-banner"])
        .args(["--disable-ansi-colors", "--include-engine=junit-jupiter"])
        .arg("--config=junit.jupiter.extensions.autodetection.enabled=true")
        .arg(format!("--reports-dir={}", out.display()))
        .arg(format!("--select-class={class}"))
        .stdout(said.try_clone().map_err(fault)?)
        .stderr(said)
        .stdin(Stdio::null());
    // Ignore the exit code, because the report shows which tests passed.
    command.status().map_err(|e| format!("cannot start java: {e}"))?;
    std::fs::remove_dir_all(&temporary).map_err(fault)?;
    let report = out.join("TEST-junit-jupiter.xml");
    let report = std::fs::read_to_string(&report)
        .map_err(|e| format!("{class} left no {}: {e}", report.display()))?;
    let ended = ended(&report);
    match ended.passed.len() + ended.failed.len() + ended.left_out.len() {
        0 => Err(format!("{class} has no tests, see {}", out.display())),
        _ => Ok(ended),
    }
}

/// Reads JUnit's report. It has an element for each test, which is empty if the test passed.
fn ended(report: &str) -> Ended {
    let mut ended = Ended::default();
    for test in report.split("<testcase ").skip(1) {
        let name = test.split("name=\"").nth(1).and_then(|it| it.split('"').next());
        let name = name.unwrap_or_default().to_owned();
        if test.contains("<skipped") {
            ended.left_out.push(name);
        } else if test.contains("<failure") || test.contains("<error") {
            ended.failed.push(name);
        } else {
            ended.passed.push(name);
        }
    }
    ended
}

/// Reads the table in the page. Each row starts with the class and the number of tests that pass with Quorate.
fn classes(page: &str) -> Vec<Class> {
    let row = |line: &str| {
        let mut cells = line.strip_prefix("| `")?.split('|').map(str::trim);
        let name = cells.next()?.trim_end_matches('`').to_owned();
        let passed = cells.next().and_then(|it| it.parse().ok());
        Some(Class { name, passed })
    };
    page.lines().filter_map(row).collect()
}

/// The page with the numbers of a class's tests that pass, fail and are left out, and with new totals.
fn with_result(page: &str, class: &str, is_of_java: bool, counts: [usize; 3]) -> String {
    let mut totals = [0; 3];
    let mut lines = Vec::new();
    for line in page.lines() {
        let mut cells: Vec<String> = line.split('|').map(str::to_owned).collect();
        if line.starts_with("| `")
            && let [_, name, passed, failed, left_out, of_java, ..] = &mut cells[..]
        {
            let is_this = name.trim().trim_matches('`') == class;
            if is_this && is_of_java {
                *of_java = format!(" {}, {} ", counts[0], counts[1]);
            }
            for ((cell, count), total) in
                [passed, failed, left_out].into_iter().zip(counts).zip(&mut totals)
            {
                if is_this && !is_of_java {
                    *cell = format!(" {count} ");
                }
                *total += cell.trim().parse().unwrap_or(0_usize);
            }
        }
        lines.push(cells.join("|") + "\n");
    }
    let [passed, failed, left_out] = totals;
    if let Some(line) = lines.iter_mut().find(|it| it.starts_with(TOTALS)) {
        *line =
            format!("{TOTALS} {passed} tests pass, {failed} fail, and {left_out} are left out.\n");
    }
    lines.concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recording_changes_one_row_and_the_totals() {
        let page = |totals, a| {
            format!(
                "{TOTALS} {totals} are left out.\n| `A` | {a} | why |\n| `B` | 5 | 1 | 0 | 6, 0 |  |\n"
            )
        };
        let old = page("5 tests pass, 1 fail, and 0", "– | – | – | –");
        assert_eq!(
            with_result(&old, "A", false, [3, 2, 1]),
            page("8 tests pass, 3 fail, and 1", "3 | 2 | 1 | –")
        );
        assert_eq!(
            with_result(&old, "A", true, [3, 2, 1]),
            page("5 tests pass, 1 fail, and 0", "– | – | – | 3, 2")
        );
    }
}

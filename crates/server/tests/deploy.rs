//! The shipped files for Prometheus and Grafana match the exported metrics and the runbooks. A test in `interop`
//! checks with a real quorum that the dashboards' queries return data.
use quorate_server::metrics::{
    self,
    dialect::{Dialect, name_of},
    table::Shape,
    text::Kind,
};
use std::collections::BTreeSet;
use std::fs;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

#[test]
fn alerts_do_what_their_tests_say() {
    let dir = deploy("prometheus");
    // The commands in the guide.
    let guide = read(&deploy("../docs/guide/monitor.md"));
    let commands: Vec<Vec<&str>> = guide
        .lines()
        .filter_map(|line| line.strip_prefix("    promtool "))
        .map(|args| args.split_whitespace().collect())
        .collect();
    assert!(commands.len() >= 2, "the guide no longer says how to check: {commands:?}");
    for args in &commands {
        let output = match Command::new("promtool").args(args).current_dir(&dir).output() {
            Err(error) if error.kind() == ErrorKind::NotFound => return left_out("promtool"),
            other => other.expect("promtool runs"),
        };
        let said = [output.stdout, output.stderr].concat();
        assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&said));
    }
}

#[test]
fn alerts_and_dashboards_ask_for_metrics_that_exist() {
    let known = exported();
    let mut files = vec![deploy("prometheus/alerts.yml")];
    for entry in fs::read_dir(deploy("grafana")).expect("deploy/grafana exists") {
        files.push(entry.expect("an entry").path());
    }
    for file in files {
        let text = read(&file);
        let asked = words(&text);
        assert!(asked.len() > 5, "{}: {asked:?}", file.display());
        let unknown: Vec<_> = asked.iter().filter(|name| !known.contains(**name)).collect();
        assert!(unknown.is_empty(), "{} asks for {unknown:?}", file.display());
    }
}

#[test]
fn each_alert_is_tested_and_has_a_runbook() {
    let alerts = read(&deploy("prometheus/alerts.yml"));
    let tests = read(&deploy("prometheus/alerts_test.yml"));
    let guide = read(&deploy("../docs/guide/monitor.md"));
    let names: Vec<&str> =
        alerts.lines().filter_map(|it| it.split_once("- alert: ")).map(|it| it.1).collect();
    assert!(names.len() > 20);
    for name in &names {
        assert!(guide.contains(&format!("\n### {name}\n")), "no runbook of {name}");
        let anchor = format!("runbook: docs/guide/monitor.md#{}\n", name.to_lowercase());
        assert!(alerts.contains(&anchor), "{name} does not name its runbook");
        // Each alert has a test in which it must not fire, and one in which it must. The alert for missing metrics
        // always fires if there is no target, so it has no test of the first kind.
        let cases = tests.matches(&format!("alertname: {name}\n")).count();
        assert!(cases >= 2, "{name} has {cases} tests");
    }
    for heading in guide.lines().filter_map(|line| line.strip_prefix("### Quorate")) {
        assert!(names.contains(&format!("Quorate{heading}").as_str()), "no alert {heading}");
    }
}

/// The names of all series on the metrics pages of controllers, balancers and operators. Of Kafka's metrics, only those with the
/// same name in all dialects.
fn exported() -> BTreeSet<String> {
    let others = ["balancer-server/src/api/metrics.rs", "operator/src/metrics.rs"];
    let others = others.map(|it| read(&deploy(&format!("../crates/{it}")))).concat();
    let mut names: BTreeSet<String> = words(&others).into_iter().map(str::to_owned).collect();
    names.insert("up".to_owned());
    for metric in metrics::all() {
        let Some((name, _)) = name_of(Dialect::Strimzi, metric) else { continue };
        if matches!(metric.shape, Shape::Own(Kind::Histogram)) {
            names.extend(["_bucket", "_sum", "_count"].map(|suffix| format!("{name}{suffix}")));
        }
        names.insert(name);
    }
    names
}

/// All words in a file that look like metric names.
fn words(text: &str) -> BTreeSet<&str> {
    let is_word = |c: char| c.is_ascii_lowercase() || c == '_';
    text.split(|c| !is_word(c))
        .filter(|word| word.starts_with("quorate_") || word.starts_with("process_"))
        .collect()
}

fn deploy(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy").join(path)
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

/// Printed directly, because the test runner hides the output of successful tests.
fn left_out(tool: &str) {
    let _ = writeln!(std::io::stderr(), "\nLEFT OUT: a test, because {tool} is not installed");
}

//! The recorded results, and all that is made from them: the page, its plots, and the comparison with new results.

mod check;
mod fit;
mod goals;
mod law;
mod page;
mod plot;

pub use check::compare;

use crate::figures::Measurement;
use crate::scenarios::Scenario;
use quorate_interop::{Failure, TestResult};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

const PAGE: &str = "docs/benchmarks.md";
/// The folder of the two input files and of the plots.
const FOLDER: &str = "docs/benchmarks";
const RESULTS: &str = "docs/benchmarks/results.jsonl";
const LIMITS: &str = "docs/benchmarks/limits.txt";

/// The inputs of the page.
#[derive(Debug, Default)]
pub struct Records {
    /// One for each scenario and size.
    pub measurements: Vec<Measurement>,
    /// What people have found out about the limit behind a goal, by the name of the goal.
    limits: BTreeMap<String, String>,
}

impl Records {
    /// Reads the files below the root of the workspace.
    pub fn read(root: &Path) -> TestResult<Records> {
        let read = |file| {
            fs::read_to_string(root.join(file)).map_err(|e| {
                Failure(format!("cannot read {file}: {e}. Run this in the root of the workspace"))
            })
        };
        let parse = |(at, line)| {
            serde_json::from_str(line)
                .map_err(|e| Failure(format!("{RESULTS}, result {}: {e}", at + 1)))
        };
        let results = read(RESULTS)?;
        let measurements = results.lines().enumerate().map(parse).collect::<TestResult<_>>()?;
        Ok(Records { measurements, limits: parse_limits(&read(LIMITS)?)? })
    }

    /// Replaces the results of the same scenario and size. A scaling law is replaced as a whole, because a curve through
    /// the points of two builds means nothing.
    pub fn merge(&mut self, measured: Vec<Measurement>) {
        self.measurements.retain(|old| {
            let is_law = old.scenario == Scenario::Scaling.name();
            !measured
                .iter()
                .any(|new| new.scenario == old.scenario && (is_law || new.size == old.size))
        });
        self.measurements.extend(measured);
        self.measurements.sort_by(|a, b| (&a.scenario, a.size).cmp(&(&b.scenario, b.size)));
    }

    /// Writes the results, the page and the plots, and removes plots that the page no longer has.
    pub fn write(&self, root: &Path) -> TestResult<()> {
        let fault = |path: &Path, e| Failure(format!("cannot change {}: {e}", path.display()));
        for path in plots_in(root)? {
            fs::remove_file(&path).map_err(|e| fault(&path, e))?;
        }
        for (file, text) in self.files()? {
            let path = root.join(file);
            fs::write(&path, text).map_err(|e| fault(&path, e))?;
        }
        println!("{PAGE} is written.");
        for name in goals::missed_without_note(self) {
            println!(
                "A goal is missed. Name its limit under [{name}] in {LIMITS}, and run `bench page`."
            );
        }
        Ok(())
    }

    /// All generated files by their paths.
    fn files(&self) -> TestResult<BTreeMap<String, String>> {
        let page = page::write(self);
        let mut files = BTreeMap::from([(PAGE.to_owned(), page.text)]);
        files.extend(page.plots.into_iter().map(|(name, svg)| (format!("{FOLDER}/{name}"), svg)));
        let lines =
            self.measurements.iter().map(|it| serde_json::to_string(it).map(|it| it + "\n"));
        let results = lines.collect::<Result<_, _>>().map_err(|e| Failure(e.to_string()))?;
        files.insert(RESULTS.to_owned(), results);
        Ok(files)
    }

    fn of(&self, scenario: Scenario) -> impl Iterator<Item = &Measurement> {
        self.measurements.iter().filter(move |it| it.scenario == scenario.name())
    }
}

fn plots_in(root: &Path) -> TestResult<Vec<PathBuf>> {
    let entries = fs::read_dir(root.join(FOLDER)).map_err(|e| Failure(format!("{FOLDER}: {e}")))?;
    let paths = entries.flatten().map(|it| it.path());
    Ok(paths.filter(|path| path.extension().is_some_and(|it| it == "svg")).collect())
}

/// A line `[name]` starts a note. Lines before the first one are comments.
fn parse_limits(text: &str) -> TestResult<BTreeMap<String, String>> {
    let mut notes: Vec<(&str, String)> = Vec::new();
    for line in text.lines() {
        match (line.strip_prefix('[').and_then(|it| it.strip_suffix(']')), notes.last_mut()) {
            (Some(name), _) if name == law::NOTE || goals::names().contains(&name) => {
                notes.push((name, String::new()));
            }
            (Some(name), _) => {
                let known = goals::names().join(", ");
                return Err(Failure(format!(
                    "{LIMITS}: [{name}] is none of {known}, {}",
                    law::NOTE
                )));
            }
            (None, Some((_, note))) => note.extend([line, "\n"]),
            (None, None) => {}
        }
    }
    let notes = notes.into_iter().map(|(name, note)| (name.to_owned(), note.trim().to_owned()));
    Ok(notes.filter(|(_, note)| !note.is_empty()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::Unit;
    use crate::figures::tests::{measurement, row};

    #[test]
    fn page_and_plots_are_up_to_date() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let records = Records::read(&root).unwrap();
        if std::env::var_os("UPDATE").is_some() {
            records.write(&root).unwrap();
        }
        let files = records.files().unwrap();
        let advice = "run UPDATE=1 cargo test -p quorate-interop --bin quorate-bench";
        for (file, text) in &files {
            let checked_in = fs::read_to_string(root.join(file)).unwrap_or_default();
            assert!(checked_in == *text, "{file} is stale: {advice}");
        }
        assert_eq!(plots_in(&root).unwrap().len() + 2, files.len(), "a plot is stale: {advice}");
    }

    #[test]
    fn a_result_replaces_only_its_own_size() {
        let one = |scenario, size, value| {
            measurement(scenario, size, vec![row("a", Unit::Mib, &[value], &[])])
        };
        let mut records = Records::default();
        records.merge(vec![one("storm", 1, 1.0), one("storm", 2, 1.0), one("scaling", 1, 1.0)]);
        records.merge(vec![one("storm", 2, 5.0), one("scaling", 2, 5.0)]);
        assert_eq!(
            records.measurements,
            [one("scaling", 2, 5.0), one("storm", 1, 1.0), one("storm", 2, 5.0)]
        );
    }

    #[test]
    fn a_note_must_belong_to_a_goal() {
        let notes = parse_limits("A comment.\n[bulk]\nPlacement.\nMore.\n\n[memory]\n").unwrap();
        assert_eq!(notes, [("bulk".to_owned(), "Placement.\nMore.".to_owned())].into());
        assert!(parse_limits("[bluk]\n").unwrap_err().0.contains("[bluk]"));
    }
}

//! The tables of results in `docs/conformance`. Long runs write their own rows, so that nobody copies numbers.

use crate::binary::workspace_root;
use crate::documents::read_page;
use crate::{Failure, Quorum, TestResult};
use std::process::Command;

/// The heading above a page's table of results.
const HEADING: &str = "## Results";

/// Prints the result of a run that has passed. With `UPDATE=1`, also writes it to the table of results on `page`, a file name in
/// `docs/conformance`. The row is `key`, the date and `cells`. It replaces the row with the same key.
///
/// Fails if the page has no such table, or cannot be written.
pub fn report_result(page: &str, key: &[&str], cells: &[String]) -> TestResult<()> {
    let (key, cells) = (key.join(" | "), cells.join(" | "));
    println!("{key}: {cells}");
    if std::env::var_os("UPDATE").is_none() {
        return Ok(());
    }
    let page = format!("docs/conformance/{page}");
    let text = with_row(&read_page(&page)?, &key, &format!("{} | {cells}", today()?));
    let text = text.ok_or_else(|| Failure(format!("{page} has no table below `{HEADING}`")))?;
    let written = std::fs::write(workspace_root().join(&page), text);
    written.map_err(|e| Failure(format!("cannot write {page}: {e}")))
}

/// Ends a drill that has passed its own checks, and reports its result for `drills.md`.
pub fn finish_drill(quorum: Quorum, name: &str, result: String) -> TestResult<()> {
    quorum.finish()?;
    report_result("drills.md", &[name], &[result])
}

/// The date as `2026-12-31`.
pub fn today() -> TestResult<String> {
    let output = Command::new("date").args(["-u", "+%F"]).output();
    let output = output.map_err(|e| Failure(format!("cannot run `date`: {e}")))?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn with_row(page: &str, key: &str, cells: &str) -> Option<String> {
    let (start, row) = (format!("| {key} |"), format!("| {key} | {cells} |"));
    let mut lines: Vec<&str> = page.lines().collect();
    let heading = lines.iter().position(|it| *it == HEADING)?;
    let first = heading + lines[heading..].iter().position(|it| it.starts_with('|'))?;
    let end = first + lines[first..].iter().take_while(|it| it.starts_with('|')).count();
    match lines[first..end].iter_mut().find(|it| it.starts_with(&start)) {
        Some(old) => *old = &row,
        None => lines.insert(end, &row),
    }
    Some(lines.join("\n") + "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "| a | other table |\n\n## Results\n\n| run | n |\n|---|---|\n| a | 1 |\n| ab | 2 |\n\nEnd\n";

    #[test]
    fn result_replaces_its_row_or_is_added() {
        assert_eq!(with_row(PAGE, "a", "3"), Some(PAGE.replace("| 1 |", "| 3 |")));
        assert_eq!(with_row(PAGE, "b", "3"), Some(PAGE.replace("| 2 |\n", "| 2 |\n| b | 3 |\n")));
    }

    #[test]
    fn each_page_has_its_table() {
        for page in ["drills.md", "migration.md", "differential.md"] {
            let text = read_page(&format!("docs/conformance/{page}")).unwrap();
            assert!(with_row(&text, "a", "1").is_some(), "{page}");
        }
    }
}

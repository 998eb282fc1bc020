//! Checks the pages in `docs/conformance`. They name a Quorate test for each of Kafka's tests, and every name must
//! exist.

use std::collections::BTreeSet;
use std::path::Path;

#[test]
fn every_test_named_for_the_controller_exists() {
    check_count(&check("controller.md", 60));
}

#[test]
fn every_test_named_for_metadata_exists() {
    check_count(&check("metadata.md", 60));
}

#[test]
fn every_test_named_for_the_zookeeper_quorum_exists() {
    check("zookeeper-quorum.md", 12);
}

#[test]
fn every_test_named_for_raft_exists() {
    check("raft.md", 100);
}

#[test]
fn every_test_named_for_hostile_input_exists() {
    check("hostile-input.md", 10);
}

#[test]
fn every_test_named_for_logins_exists() {
    check("logins.md", 9);
}

#[test]
fn every_test_named_for_the_first_day_exists() {
    check("first-day.md", 20);
}

#[test]
fn every_test_named_for_verify_exists() {
    check("verify.md", 20);
    check("balancer.md", 70);
}

#[test]
fn every_test_named_for_zookeeper_exists() {
    check("zookeeper.md", 10);
}

#[test]
fn every_test_named_for_the_operator_exists() {
    check("operator.md", 70);
}

#[test]
fn every_test_named_for_quality_exists() {
    check("quality.md", 8);
}

#[test]
fn every_fault_has_one_row_with_its_tests() {
    let text = check("faults.md", 40);
    let mut found = BTreeSet::new();
    for row in rows(&text).filter(|row| !row.starts_with("| fault |")) {
        let cells: Vec<&str> = row.trim_matches('|').split(" | ").map(str::trim).collect();
        let [fault, _, _, tests, _] = &cells[..] else { panic!("not five cells: {row}") };
        assert!(found.insert((*fault).to_owned()), "{fault} has two rows");
        let is_named = tests.contains("::") || tests.ends_with(".txt`");
        assert!(is_named, "{fault}: no test is named as `file::test`");
    }
    let ids = |group: &str, numbers: &[u32]| -> Vec<String> {
        numbers.iter().map(|number| format!("{group}{number}")).collect()
    };
    let identity: Vec<u32> = (1..=12).collect();
    let attacked: Vec<u32> = (1..=13).collect();
    let reported = [1, 2, 3, 4, 9, 10];
    let wanted =
        [ids("identity ", &identity), ids("attacked ", &attacked), ids("reported F", &reported)];
    for fault in wanted.concat() {
        assert!(found.contains(&fault), "{fault} has no row");
    }
}

/// Returns the text of a page. Checks that it names more than `at_least` tests, that all of them exist, and that no
/// cell is empty.
fn check(page: &str, at_least: usize) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace");
    let crates = root.join("crates");
    let text = std::fs::read_to_string(root.join("docs/conformance").join(page)).expect("the page");
    let quoted = text.split('`').skip(1).step_by(2);
    let named: BTreeSet<&str> =
        quoted.filter(|q| q.contains("::") || q.ends_with(".txt")).collect();
    assert!(named.len() > at_least, "{page}: {} tests are named", named.len());
    let mut dead = Vec::new();
    for name in named {
        let exists = match name.split_once("::") {
            None => crates.join(name).is_file(),
            Some((file, test)) => std::fs::read_to_string(crates.join(file))
                .is_ok_and(|source| is_test(&source, test)),
        };
        if !exists {
            dead.push(name);
        }
    }
    assert!(dead.is_empty(), "{page}: these do not exist (any more): {dead:#?}");
    let empty: Vec<&str> =
        rows(&text).filter(|row| row.split('|').any(|c| c.trim() == "-")).collect();
    assert!(empty.is_empty(), "{page}: rows without a word: {empty:?}");
    text
}

fn check_count(text: &str) {
    let said = text.lines().find_map(|line| line.split_once(" names: ")?.0.parse::<usize>().ok());
    assert_eq!(said, Some(rows(text).count()), "the count at the top and the rows");
}

fn rows(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| line.starts_with("| ") && !line.starts_with("| Kafka"))
}

/// Whether the source contains a test function with this name.
fn is_test(source: &str, name: &str) -> bool {
    let head = format!("fn {name}(");
    let lines: Vec<&str> =
        source.lines().map(|line| line.trim().trim_start_matches("async ")).collect();
    lines.iter().enumerate().any(|(at, line)| {
        let above = lines[..at].iter().rev().take_while(|l| l.starts_with("#["));
        let is_marked = |l: &&str| l.ends_with("test]") || l.starts_with("#[tokio::test(");
        line.starts_with(&head) && above.into_iter().any(is_marked)
    })
}

#[test]
fn of_kafkas_own_tests_that_fail_with_us_each_has_a_reason() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/conformance/suites.md");
    let text = std::fs::read_to_string(page).expect("the page");
    let mut sums = [0; 3];
    for row in text.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<&str> = row.trim_matches('|').split('|').map(str::trim).collect();
        let [_, counts @ .., _, why] = &cells[..] else { panic!("too few cells: {row}") };
        // These tests have not been run yet.
        if counts.first() == Some(&"–") {
            continue;
        }
        let counts: Vec<usize> = counts.iter().filter_map(|cell| cell.parse().ok()).collect();
        let [passed, failed, left_out] = counts[..] else { panic!("not three counts: {row}") };
        assert!(failed == 0 || !why.trim_start_matches('*').is_empty(), "nobody says why: {row}");
        sums = [sums[0] + passed, sums[1] + failed, sums[2] + left_out];
    }
    let [passed, failed, left_out] = sums;
    let said = format!("{passed} tests pass, {failed} fail, and {left_out} are left out");
    assert!(passed > 0 && text.contains(&said), "the rows say: {said}");
}

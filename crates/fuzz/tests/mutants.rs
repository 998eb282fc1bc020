//! Without the checks for long names, the search for boundary values must find the errors that these checks prevent.
#![cfg(debug_assertions)]

use quorate_fuzz::boundaries::search;

#[test]
fn names_that_are_too_long_are_found_in_records_and_in_refusals() {
    quorate_protocol::mutants::skip_length_checks();
    let found = search().findings;
    for expected in ["a decided record is encodable", "impossible length"] {
        let times: usize =
            found.iter().filter(|it| it.what.contains(expected)).map(|it| it.times).sum();
        let all: Vec<&String> = found.iter().map(|it| &it.what).collect();
        assert!(times > 0, "{expected}: not among {all:?}");
    }
}

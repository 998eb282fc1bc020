//! Sends boundary values at each position of each request.
//!
//! `QUORATE_FUZZ_SECONDS=600 cargo test -p quorate-fuzz --test boundaries` continues for that long and changes several
//! positions at once. `QUORATE_FUZZ_SEED` selects other changes.

use quorate_fuzz::boundaries::{
    Searched, responses_to_long_lists, search, search_at_random, with_control_characters,
};
use quorate_server::audit::request_summary::{TEXT_BYTES_MAX, asked};
use std::time::Duration;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().take(300).map(|it| format!("{it:02x}")).collect()
}

fn assert_nothing_found(searched: &Searched) {
    let Searched { requests, carried_out, findings, slowest, slowest_input } = searched;
    println!(
        "{requests} requests, {carried_out} carried out, {slowest:?} for {}",
        hex(slowest_input)
    );
    for finding in findings {
        let (what, times, input) = (&finding.what, finding.times, &finding.input);
        println!("{times} times: {what}\n    {} bytes: {}", input.len(), hex(input));
    }
    assert!(findings.is_empty(), "{} findings, see above", findings.len());
}

#[test]
fn no_boundary_value_in_any_request_harms_a_controller() {
    let searched = search();
    assert_nothing_found(&searched);
    assert!(searched.carried_out * 50 > searched.requests, "too few requests make sense");
    if let Some(seconds) = number("QUORATE_FUZZ_SECONDS") {
        let seed = number("QUORATE_FUZZ_SEED").unwrap_or(0);
        assert_nothing_found(&search_at_random(seed, Duration::from_secs(seconds)));
    }
}

/// A socket thread makes the summary, before the request is authorized.
#[test]
fn no_text_escapes_the_limit_of_the_audit() {
    let requests = with_control_characters();
    assert!(requests.len() > 50, "{}", requests.len());
    for request in requests {
        let summary = asked(&request).what().to_string();
        assert!(summary.len() < TEXT_BYTES_MAX + 4096, "{summary:.200}");
    }
}

/// The server's budgets count the request, and `listed_bytes` of the response. Nothing else limits what many requests take together.
#[test]
fn no_long_list_makes_a_response_escape_the_budgets() {
    let mut all = responses_to_long_lists(90_000);
    assert!(all.len() > 50, "{}", all.len());
    all.retain(|it| it.response > 4 * it.request + 2 * it.listed + (1 << 18));
    assert!(all.is_empty(), "{all:?}");
}

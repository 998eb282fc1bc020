//! Documentation pages that are generated from the program's tables.

#[test]
fn api_page_is_up_to_date() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/apis.md");
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(page, quorate_controller::apis_page()).expect("the page can be written");
    }
    let checked_in = std::fs::read_to_string(page).expect("docs/reference/apis.md exists");
    assert!(
        checked_in == quorate_controller::apis_page(),
        "docs/reference/apis.md is stale: run UPDATE=1 cargo test -p quorate-controller reference::"
    );
}

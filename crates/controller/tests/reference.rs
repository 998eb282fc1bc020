//! Documentation pages that are generated from the program's tables.

use quorate_controller::is_forwardable;
use quorate_protocol::{ApiKey, controller_listener_apis};

/// A 4.4.0 controller's response to ApiVersions: key, oldest, newest, forwardable.
const CONTROLLER_APIS: &[(i16, i16, i16, bool)] = &[
    (1, 4, 18, false),
    (17, 0, 1, false),
    (18, 0, 5, false),
    (19, 2, 7, true),
    (20, 1, 6, true),
    (29, 1, 3, false),
    (30, 1, 3, true),
    (31, 1, 3, true),
    (32, 1, 4, false),
    (33, 0, 2, true),
    (36, 0, 2, false),
    (37, 0, 3, true),
    (38, 1, 3, true),
    (39, 1, 2, true),
    (40, 1, 2, true),
    (41, 1, 3, false),
    (43, 0, 2, true),
    (44, 0, 1, true),
    (45, 0, 1, true),
    (46, 0, 0, true),
    (49, 0, 1, true),
    (50, 0, 0, false),
    (51, 0, 0, true),
    (52, 0, 2, false),
    (53, 0, 1, false),
    (54, 0, 1, false),
    (55, 0, 2, true),
    (56, 2, 3, false),
    (57, 0, 2, true),
    (58, 0, 0, false),
    (59, 0, 1, false),
    (60, 0, 2, false),
    (62, 0, 4, false),
    (63, 0, 2, false),
    (64, 0, 0, true),
    (67, 0, 0, true),
    (70, 0, 0, false),
    (73, 0, 0, false),
    (80, 0, 1, true),
    (81, 0, 0, true),
    (82, 0, 0, false),
    (94, 0, 0, true),
];

#[test]
fn the_controller_listener_advertises_what_kafka_4_4_does() {
    let ours: Vec<_> = controller_listener_apis()
        .iter()
        .map(|(api, min, max)| (api.id(), *min, *max, is_forwardable(*api)))
        .collect();
    assert_eq!(ours, CONTROLLER_APIS);
    assert_eq!(ApiKey::all().filter(|api| is_forwardable(*api)).count(), 22);
}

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

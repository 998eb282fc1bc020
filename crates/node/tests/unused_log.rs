//! Which requests make a recovered log count as used. From then on, it no longer gives way to the earlier voters.

use quorate_base::UnusedLog;
use quorate_protocol::{AnyRequest, ErrorCode};
use quorate_testkit::driver::{Driver, config, create_topic, registration};
use std::time::Duration;

/// Sends a request to a recovered node, whose disk may still sync a record of its own. Returns the error code of the response, and
/// whether the log is still unused.
fn ask(is_syncing: bool, version: i16, request: impl Into<AnyRequest>) -> (i16, bool) {
    let mut driver = Driver::start(config());
    let saved = driver.election_state.as_mut().expect("it has voted for itself");
    saved.unused = Some(UnusedLog::Recovered { from_epoch: 0 });
    let mut driver = driver.crash_and_restart();
    driver.sync_at_once = !is_syncing;
    driver.pass(Duration::from_millis(600));
    assert_eq!(driver.unsynced.is_empty(), !is_syncing, "an idle leader writes a record");
    let token = driver.send(version, request);
    let is_unused = driver.election_state.as_ref().is_some_and(|it| it.unused.is_some());
    driver.sync();
    (driver.responses[&token].error_codes()[0], is_unused)
}

#[test]
fn refusal_is_no_use_even_during_a_sync() {
    for is_syncing in [false, true] {
        let refused = ErrorCode::InvalidReplicationFactor.code();
        assert_eq!(ask(is_syncing, 7, create_topic("no-broker", 1, 1)), (refused, true));
    }
}

#[test]
fn change_is_a_use_before_its_response() {
    for is_syncing in [false, true] {
        assert_eq!(ask(is_syncing, 4, registration(11, 0x2011)), (0, false));
    }
}

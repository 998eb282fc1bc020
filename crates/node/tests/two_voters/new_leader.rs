//! A leader that has just started does not know yet which brokers have partitions.

use super::Pair;
use quorate_testkit::driver::{config, fetch};

#[test]
fn first_fetch_waits_until_an_only_voter_has_read_its_log() {
    let mut pair = Pair::start(config());
    pair.win();
    assert!(!pair.node.is_active());
    let request = fetch(11, 0, pair.node.status().epoch, 0, -1);
    let token = pair.ask(17, request.into());
    assert!(pair.response(token).is_none(), "{:?}", pair.actions);
    pair.sync();
    assert!(pair.node.is_active() && pair.response(token).is_some(), "{:?}", pair.actions);
}

//! `socket.request.max.bytes` limits requests. What followers receive from a leader is no request.

use crate::support::three::{Controller, three};
use crate::support::{Server, wait_for};
use quorate_protocol::KStr;
use quorate_protocol::messages::incremental_alter_configs_request::AlterableConfig;

const LIMIT: usize = 20_000;

/// Writes a record of half the limit, if this is the active controller.
fn write(controller: &Controller, index: usize) -> Option<()> {
    controller.alter_cluster(vec![AlterableConfig {
        name: format!("setting-{index}").into(),
        value: Some(KStr::from("x".repeat(LIMIT / 2))),
        ..Default::default()
    }])
}

#[test]
fn followers_receive_more_than_the_largest_request() {
    let controllers = three(&format!("socket.request.max.bytes={LIMIT}"));
    // All voters of a new quorum have to be there once.
    let mut servers: Vec<Server> = controllers.iter().map(Controller::start).collect();
    controllers.iter().for_each(Controller::await_ready);
    let late = servers.pop().expect("three");
    late.signal("TERM");
    assert_eq!(late.end().0, Some(0));
    for index in 0..10 {
        wait_for("a leader writes", || controllers[..2].iter().find_map(|it| write(it, index)));
    }
    // It gets all of that with its first fetch.
    let _late = controllers[2].start();
    controllers[2].await_ready();
}

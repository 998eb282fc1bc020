//! A fast failover does not shorten the time that brokers have to find the new leader.

use super::{Pair, two_voters};
use quorate_base::NodeId;
use quorate_node::Event;
use quorate_protocol::AnyResponse;
use quorate_testkit::driver::{heartbeat, registration};
use std::time::Duration;

const FETCH_TIMEOUT: Duration = Duration::from_secs(30);
const STEP: Duration = Duration::from_millis(500);

fn is_fenced(pair: &Pair) -> bool {
    pair.node.committed().cluster.broker(NodeId(11)).is_none_or(|it| it.fenced)
}

#[test]
fn broker_has_a_session_after_the_fetch_timeout() {
    let mut config = two_voters();
    config.raft.fetch_timeout = FETCH_TIMEOUT;
    let session = config.controller.settings.broker_session_timeout;
    let mut pair = Pair::active(config);
    let token = pair.ask(4, registration(11, 1).into());
    pair.commit();
    let Some(AnyResponse::BrokerRegistration(registered)) = pair.response(token) else {
        panic!("{:?}", pair.actions)
    };
    pair.ask(2, heartbeat(11, registered.broker_epoch).into());
    pair.commit();
    assert!(!is_fenced(&pair));

    pair.follow(pair.node.status().epoch + 1);
    let lost_at = pair.now.time;
    pair.step(Event::PeerDown { node: NodeId(2) });
    pair.win();
    pair.commit();
    assert!(pair.now.time.since(lost_at) < FETCH_TIMEOUT / 2, "it took over early");
    while !is_fenced(&pair) {
        assert!(pair.now.time.since(lost_at) < FETCH_TIMEOUT + session + 2 * STEP);
        pair.pass(STEP);
        pair.step(Event::Timeout);
        pair.fetch_all();
        pair.commit();
    }
    assert!(pair.now.time.since(lost_at) >= FETCH_TIMEOUT + session);
}

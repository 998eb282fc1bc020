//! A voter suspects its leader after 800 ms, whether its fetch was queued, parked, or held up by another request.

use super::{Pair, quotas, two_voters};
use quorate_controller::RequestContext;
use quorate_node::{Event, RequestId};
use quorate_protocol::AnyResponse;
use quorate_testkit::driver::fetch;
use std::time::Duration;

/// Sends a fetch that may wait for 500 ms, and has already been in the queue for a while.
fn park(pair: &mut Pair, replica: i32, queued: Duration) -> RequestId {
    let end = pair.node.raft().log_end();
    let context = RequestContext { received_at: pair.now.time, ..RequestContext::internal(18) };
    pair.pass(queued);
    let token =
        pair.ask_as(context, fetch(replica, end.offset, end.epoch, end.epoch, end.offset).into());
    assert!(pair.response(token).is_none());
    token
}

#[test]
fn voter_gets_its_response_before_slow_work() {
    let mut pair = Pair::active(two_voters());
    let [voter, broker] = [2, 11].map(|id| park(&mut pair, id, Duration::ZERO));
    pair.step(Event::SlowWorkAhead);
    assert!(pair.response(voter).is_some() && pair.response(broker).is_none());
}

#[test]
fn time_in_the_queue_counts_for_a_fetch() {
    let mut pair = Pair::active(two_voters());
    // An observer, because the record of an idle leader would wake a voter.
    let token = park(&mut pair, 11, Duration::from_millis(400));
    pair.pass(Duration::from_millis(100));
    pair.step(Event::Timeout);
    assert!(pair.response(token).is_some());
}

#[test]
fn voter_gets_more_of_a_burst_than_a_broker() {
    let mut pair = Pair::active(two_voters());
    let end = pair.node.raft().log_end();
    for number in 0..100 {
        pair.ask(1, quotas(&[&format!("{number:x>20000}")]));
    }
    let batches = [2, 11].map(|id| {
        let token = pair.ask(18, fetch(id, end.offset, end.epoch, end.epoch, -1).into());
        let Some(AnyResponse::Fetch(it)) = pair.response(token) else { panic!("no response") };
        it.responses[0].partitions[0].records.as_ref().map_or(0, |it| it.len() / 20_000)
    });
    assert_eq!(batches, [52, 13]);
}

//! Runs the real queue under every mix of floods, with a simulated clock. Each sender repeats its request as soon as the last one
//! is handled.

use super::Lane;
use crate::driver::queue::{CoreQueue, Input, core_queue};
use quorate_controller::RequestContext;
use quorate_protocol::ControllerRequest;
use quorate_protocol::messages::{
    AlterPartitionRequest, BrokerHeartbeatRequest, CreateTopicsRequest, FetchRequest,
};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};

const FAST: Duration = Duration::from_micros(50);
const SLOW: Duration = Duration::from_millis(20);
const RUN: Duration = Duration::from_millis(1_500);
/// Half of the default fetch timeout.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// For each lane: the number of senders, and how long one request takes.
type Load = [(u32, Duration); Lane::ALL.len()];

fn send(queue: &CoreQueue, lane: Lane, client_address: IpAddr) {
    let request: ControllerRequest = match lane {
        Lane::Voters | Lane::Raft => FetchRequest::default().into(),
        Lane::Heartbeats => BrokerHeartbeatRequest::default().into(),
        Lane::Reports => AlterPartitionRequest::default().into(),
        Lane::Clients => CreateTopicsRequest::default().into(),
    };
    let context = RequestContext { client_address, ..RequestContext::internal(1) };
    let lane = if lane == Lane::Voters { lane } else { Lane::of(&request, 100) };
    let queue = queue.clone();
    tokio::spawn(async move { queue.request(context, request, lane, Vec::new()).await });
}

/// For each lane: the longest wait of a request, and the time that its requests got.
async fn run(load: Load) -> [(Duration, Duration); Lane::ALL.len()] {
    let (queue, inbox) = core_queue();
    let (begin, mut now) = (Instant::now(), Duration::ZERO);
    let mut sent = BTreeMap::new();
    // The slow requests arrive first.
    for lane in Lane::ALL.into_iter().rev() {
        for sender in 0..load[lane as usize].0 {
            let address = IpAddr::from(Ipv4Addr::from_bits((lane as u32) << 16 | sender));
            sent.insert(address, (lane, now));
            send(&queue, lane, address);
            tokio::task::yield_now().await;
        }
    }
    let mut results = [(Duration::ZERO, Duration::ZERO); Lane::ALL.len()];
    let mut note = |lane: Lane, waited: Duration, took: Duration| {
        let (longest, total) = &mut results[lane as usize];
        (*longest, *total) = (waited.max(*longest), *total + took);
    };
    while now < RUN {
        let address = match inbox.take_at(begin + now).map(|it| it.input) {
            Some(Input::Request(it)) => it.context.client_address,
            _ => panic!("no request waits"),
        };
        let (lane, since) = sent[&address];
        let took = load[lane as usize].1;
        note(lane, now - since, took);
        now += took;
        sent.insert(address, (lane, now));
        send(&queue, lane, address);
        tokio::task::yield_now().await;
    }
    sent.into_values().for_each(|(lane, since)| note(lane, now - since, Duration::ZERO));
    results
}

#[tokio::test]
async fn no_mix_of_floods_starves_a_lane() {
    // With 2,000 brokers, the lanes are full.
    for brokers in [400, 2_000] {
        // A heartbeat is slow if it fences or unfences its broker.
        for heartbeats in [(0, FAST), (brokers, FAST), (brokers, SLOW)] {
            for (reports, clients) in [(0, 0), (brokers, 0), (0, 50), (brokers, 50)] {
                let load =
                    [(0, FAST), (brokers, FAST), heartbeats, (reports, SLOW), (clients, SLOW)];
                for (lane, (waited, got)) in Lane::ALL.into_iter().zip(run(load).await) {
                    let (senders, cost) = load[lane as usize];
                    assert!(
                        cost == SLOW || waited < WAIT_MAX,
                        "{lane:?} waited {waited:?}: {load:?}"
                    );
                    assert!(senders == 0 || got > RUN / 10, "{lane:?} got {got:?}: {load:?}");
                }
            }
        }
    }
}

#[tokio::test]
async fn voter_waits_for_few_slow_requests() {
    let results = run([(2, FAST), (8_000, FAST), (2_000, SLOW), (2_000, SLOW), (50, SLOW)]).await;
    // The worst order: a report, a heartbeat, another report, and a client.
    assert!(results[Lane::Voters as usize].0 < 5 * SLOW, "{results:?}");
    assert!(results.iter().all(|(_, got)| *got > RUN / 20), "{results:?}");
}

//! Brokers with a replica of every partition are fenced in steps. Meanwhile another broker keeps its session, and the controller stays the leader.
//!
//! Which heartbeat arrives between two steps depends on the machine. `controller/tests/steps.rs` checks that order.

use quorate_base::{Prng, Uuid};
use quorate_client::{Admin, NewTopic};
use quorate_interop::{Cluster, Controller, DEADLINE, Failure, TestResult, ensure, wait_for};
use quorate_testkit::SimulatedBroker;
use std::time::Instant;

const SESSION_MS: &str = "6000";
const BROKERS: i32 = 8;
const TOPICS: i32 = 20;
/// Each of the fenced brokers leaves this many ISRs per topic.
const PARTITIONS_PER_TOPIC: i32 = 1_000;

#[test]
fn living_broker_keeps_its_session_while_others_are_fenced() -> TestResult<()> {
    let mut cluster = Cluster::builder("large-work")
        .controller(Controller::Quorate)
        .controller_property("broker.session.timeout.ms", SESSION_MS)
        .format()?;
    cluster.controller.start()?;
    cluster.await_controller()?;
    let address = cluster.controller.address();
    let epoch = Admin::connect(&address)?.describe_quorum()?.leader_epoch;
    let cluster_id = cluster.cluster_id.to_string();
    let mut prng = Prng::new(u64::from(std::process::id()));
    let mut brokers = Vec::new();
    for id in 1..=BROKERS {
        let (incarnation, directory) = (Uuid::random(&mut prng), Uuid::random(&mut prng));
        brokers.push(SimulatedBroker::register(&address, &cluster_id, id, incarnation, directory)?);
    }
    let mut admin = Admin::connect(&address)?;
    for topic in 0..TOPICS {
        // Heartbeats keep the brokers unfenced.
        wait_for("all brokers are unfenced", DEADLINE, || {
            let beats = brokers.iter_mut().map(|it| Ok(it.heartbeat()?.is_fenced));
            let fenced: TestResult<Vec<bool>> = beats.collect();
            ensure!(fenced?.iter().all(|it| !it), "some are fenced");
            Ok(())
        })?;
        admin.create_topic(NewTopic::new(
            format!("large-{topic}"),
            PARTITIONS_PER_TOPIC,
            BROKERS as i16,
        ))?;
    }

    // All brokers but one stop sending heartbeats at once.
    let mut living = brokers.pop().ok_or_else(|| Failure::new("no broker"))?;
    let (start, mut log) = (Instant::now(), String::new());
    while !brokers.iter().all(|it| log.contains(&format!("broker {} is fenced", it.id))) {
        ensure!(start.elapsed() < DEADLINE, "the silent brokers were not all fenced");
        ensure!(!living.heartbeat()?.is_fenced, "the living broker was fenced");
        log = std::fs::read_to_string(cluster.controller.log())
            .map_err(|error| Failure(error.to_string()))?;
    }
    ensure!(log.contains("(it will be fenced) in steps"), "no broker was fenced in steps");
    ensure!(!log.contains(&format!("broker {} is fenced", living.id)), "it was fenced in between");
    let now = Admin::connect(&address)?.describe_quorum()?.leader_epoch;
    ensure!(now == epoch, "the controller gave up in between: epoch {epoch}, then {now}");
    cluster.finish()
}

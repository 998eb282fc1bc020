//! Hostile connections of every kind, at full rate, to all controllers of a quorum that serves brokers. No broker may
//! be fenced, the leader must not change, memory must not grow, and the log must stay readable.
//!
//! CI runs it for some seconds. `QUORATE_SOAK_MINUTES=15` runs it longer, with a real broker of Kafka 4.4.0.

use crate::attacks::{Attacks, PASSWORD, USER};
use quorate_interop::{
    Controller, HeartbeatingBrokers, KafkaVersion, Node, Quorum, QuorumBuilder, TestResult,
    TopicCreator, connections_ended, each_exactly_once, ensure,
};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// The duration in CI.
const SLICE: Duration = Duration::from_secs(6);
/// The limit for large requests of all clients of one controller.
const QUEUED_BYTES: u64 = 32 << 20;
/// How much the process may grow: the limit above, the buffers of hundreds of connections, and what the allocator keeps
/// of them per thread. The process reaches this size within seconds and then stays there.
const GROWTH_BYTES_MAX: u64 = QUEUED_BYTES + (192 << 20);
/// The maximum number of warnings that clients may cause in ten seconds, including the one that counts the suppressed
/// rest.
const WARNINGS_PER_WINDOW: usize = 21;
/// The number of simulated brokers, for runs without a real one.
const SIMULATED: i32 = 3;

fn resident_bytes(node: &mut Node) -> u64 {
    let pid = node.process().expect("it runs").pid();
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap_or("0 kB");
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap_or(0) * 1024
}

fn warnings(node: &Node) -> usize {
    let text = std::fs::read_to_string(node.log()).unwrap_or_default();
    text.lines().filter(|line| line.contains(" WARN ")).count()
}

/// Adds a second listener that requires authentication, for the login attacks.
fn guarded(builder: QuorumBuilder) -> QuorumBuilder {
    let plain = format!("PlainLoginModule required user_{USER}=\"{PASSWORD}\";");
    builder
        .second_listener("GUARDED")
        .property("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,GUARDED:SASL_PLAINTEXT")
        .property("listener.name.guarded.sasl.enabled.mechanisms", "SCRAM-SHA-512,PLAIN")
        .property("listener.name.guarded.plain.sasl.jaas.config", &plain)
        .format_argument("--add-scram")
        .format_argument(&format!("SCRAM-SHA-512=[name={USER},password={PASSWORD}]"))
}

fn refused_logins(node: &Node) -> TestResult<u64> {
    connections_ended(&node.http_address().expect("it has one"), "authentication")
}

#[test]
fn hostile_connections_disturb_neither_brokers_nor_quorum() -> TestResult<()> {
    let minutes = std::env::var("QUORATE_SOAK_MINUTES").ok().and_then(|it| it.parse::<f64>().ok());
    let time = minutes.map_or(SLICE, |it| Duration::from_secs_f64(it * 60.0));
    let builder = Quorum::builder("hostile-load")
        .release_version(KafkaVersion::V4_4_0.release_version())
        // Enable it here, because false alarms are most likely under load.
        .property("quorate.fast.fencing", "on")
        .property("queued.max.request.bytes", &QUEUED_BYTES.to_string());
    let builder = (0..3).fold(guarded(builder), |it, _| it.voter(Controller::Quorate));
    let mut quorum = match minutes {
        Some(_) => builder.broker(KafkaVersion::V4_4_0).start()?,
        None => builder.start()?,
    };
    let (leader, before) = quorum.await_leader()?;
    let controllers: Vec<String> = quorum.addresses().into_values().collect();
    let _simulated = match minutes {
        // The real broker is enough. It has id 1.
        Some(_) => None,
        None => {
            let at = &quorum.addresses()[&leader];
            Some(HeartbeatingBrokers::start(at, &controllers, quorum.cluster_id, SIMULATED)?)
        }
    };
    let creates = TopicCreator::paced(
        "soak",
        vec![quorum.addresses()[&leader].clone()],
        Duration::from_secs(9),
        Duration::from_millis(50),
    );
    creates.await_more(5)?;
    let sizes: Vec<u64> = quorum.controllers.values_mut().map(resident_bytes).collect();
    let warned: Vec<usize> = quorum.controllers.values().map(warnings).collect();
    let targets: Vec<SocketAddr> =
        controllers.iter().map(|it| it.parse().expect("an address")).collect();
    let guarded = quorum.controllers.values().filter_map(Node::second_address);
    let guarded: Vec<SocketAddr> = guarded.map(|it| it.parse().expect("an address")).collect();
    let start = Instant::now();
    let attacks = Attacks::start(&targets, &guarded);
    // This does not wait for a condition: it tests that nothing happens during this time.
    let mut largest = sizes.clone();
    while start.elapsed() < time {
        std::thread::park_timeout(Duration::from_millis(250));
        for (node, largest) in quorum.controllers.values_mut().zip(&mut largest) {
            ensure!(node.is_running(), "a controller has ended:\n{}", log_tail(node));
            *largest = (*largest).max(resident_bytes(node));
        }
    }
    let counts = attacks.stop();
    let longest = creates.longest_gap_since(start);
    creates.await_more(5)?;
    let acked = creates.stop();
    println!("in {time:?}: {counts:?}");
    println!(
        "{} creates, at most {longest:?} between two; memory {sizes:?}, at most {largest:?}",
        acked.len()
    );
    for (name, count) in &counts {
        ensure!(*count > 0, "no {name} got through: {counts:?}");
    }
    let refused =
        quorum.controllers.values().map(refused_logins).collect::<TestResult<Vec<u64>>>()?;
    println!("refused logins: {refused:?}");
    ensure!(refused.iter().all(|it| *it > 0), "refused logins are not counted: {refused:?}");
    let windows = start.elapsed().as_secs() as usize / 10 + 2;
    for ((node, before), (size, largest)) in
        quorum.controllers.values().zip(warned).zip(sizes.iter().zip(&largest))
    {
        let said = warnings(node) - before;
        ensure!(said <= windows * WARNINGS_PER_WINDOW, "{said} warnings in {windows} windows");
        let grown = largest.saturating_sub(*size);
        ensure!(grown <= GROWTH_BYTES_MAX, "grown by {grown} bytes, from {size}");
    }
    let (same, after) = quorum.await_leader()?;
    ensure!(
        (same, after.leader_epoch) == (leader, before.leader_epoch),
        "the leader was {leader} in epoch {}, and is {same} in {}",
        before.leader_epoch,
        after.leader_epoch
    );
    let log = quorum.compare_logs()?;
    each_exactly_once(&acked, &log)?;
    let fenced = log.fenced()?;
    ensure!(fenced.is_empty(), "brokers were fenced: {fenced:?}");
    quorum.finish()
}

fn log_tail(node: &mut Node) -> String {
    node.process().map(|it| it.log_tail()).unwrap_or_default()
}

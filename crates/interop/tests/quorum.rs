//! Three Quorate controllers. The leader is repeatedly killed, stopped and suspended while topics are created. Brokers
//! are simulated, so no JVM is needed.
use quorate_interop::{
    Controller, HeartbeatingBrokers, LeaderFailure, LeaderFailures, Quorum, QuorumBuilder,
    TestResult, TopicCreator, drill_rounds, each_exactly_once, finish_drill,
};
use std::time::Duration;

#[test]
fn a_static_quorum_survives_the_loss_of_its_leader_again_and_again() -> TestResult<()> {
    drill("quorum-static", Quorum::builder("quorum-static"), drill_rounds(1))
}

#[test]
fn a_dynamic_quorum_survives_the_loss_of_its_leader_again_and_again() -> TestResult<()> {
    drill("quorum-dynamic", Quorum::builder("quorum-dynamic").dynamic(), drill_rounds(3))
}

fn drill(name: &str, builder: QuorumBuilder, rounds: usize) -> TestResult<()> {
    let mut quorum = (0..3).fold(builder, |it, _| it.voter(Controller::Quorate)).start()?;
    let (leader, _) = quorum.await_leader()?;
    let addresses = quorum.addresses();
    let controllers: Vec<String> = addresses.values().cloned().collect();
    let brokers =
        HeartbeatingBrokers::start(&addresses[&leader], &controllers, quorum.cluster_id, 3)?;
    let creates = TopicCreator::start("drill", controllers, Duration::from_secs(2));
    let mut losses = LeaderFailures::default();
    for _ in 0..rounds {
        for loss in LeaderFailure::ALL {
            creates.await_more(20)?;
            losses.lose(&mut quorum, &creates, loss)?;
        }
    }
    let mut acked = creates.stop();
    acked.append(&mut losses.report(name));
    drop(brokers);
    let log = quorum.compare_logs()?;
    each_exactly_once(&acked, &log)?;
    quorum.compare_images()?;
    let result =
        format!("{rounds} rounds: {} creates, {} epochs", acked.len(), quorum.epochs.epochs_seen());
    finish_drill(quorum, name, result)
}

//! The active controller is lost: killed, stopped or suspended. A client that tries the controllers in turn measures how
//! long its creates fail.

use crate::figures::{Sheet, Unit};
use crate::percentile;
use crate::rig::{Outcome, Setup};
use quorate_interop::{
    DEADLINE, HeartbeatingBrokers, LeaderFailure, LeaderFailures, TopicCreator, wait_for,
};
use std::time::Duration;

/// Creates before the first loss, so that the JVM has compiled its code.
const WARM_UP_CREATES: usize = 100;
const CREATES_BETWEEN: usize = 20;
/// Timeout of one client request. A server that responds later counts as unavailable.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs the scenario once. The leader is lost `rounds` times in each way.
pub fn run(setup: Setup, rounds: u32, sheet: &mut Sheet) -> Outcome<()> {
    let mut quorum = setup.quorum().start()?;
    let (leader, _) = quorum.await_leader()?;
    let addresses = quorum.addresses();
    let controllers: Vec<String> = addresses.values().cloned().collect();
    // Kafka's controller becomes leader before it has read its metadata.version. Until then it registers no broker.
    let brokers = wait_for("a broker registers", DEADLINE, || {
        HeartbeatingBrokers::start(&addresses[&leader], &controllers, quorum.cluster_id, 1)
    })?;
    let creates = TopicCreator::start("bench", controllers, REQUEST_TIMEOUT);
    creates.await_more(WARM_UP_CREATES)?;
    let mut losses = LeaderFailures::default();
    for _ in 0..rounds {
        for loss in LeaderFailure::ALL {
            creates.await_more(CREATES_BETWEEN)?;
            losses.lose(&mut quorum, &creates, loss)?;
        }
    }
    for (loss, mut gaps) in losses.gaps().clone() {
        gaps.sort_unstable();
        sheet.note_time(&format!("{}: median", what(loss)), Unit::Millis, percentile(&gaps, 50));
        let longest = percentile(&gaps, 100);
        sheet.note_time(&format!("{}: longest", what(loss)), Unit::TailMillis, longest);
    }
    drop((creates, brokers));
    // Do not scan the logs: simulated brokers and killed controllers leave errors that do not matter here.
    quorum.discard();
    Ok(())
}

fn what(loss: LeaderFailure) -> &'static str {
    match loss {
        LeaderFailure::Killed => "killed (SIGKILL)",
        LeaderFailure::Terminated => "told to stop (SIGTERM)",
        LeaderFailure::Suspended => "silent (SIGSTOP)",
    }
}

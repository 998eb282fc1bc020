//! Makes a quorum lose its leader in different ways while topics are created.

use crate::{DEADLINE, Failure, Quorum, STOP_DEADLINE, TestResult, TopicCreator, ensure, wait_for};
use quorate_client::{Admin, Connection, NewTopic, Options};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How many rounds a drill runs: `QUORATE_DRILL_ROUNDS`, or this default.
pub fn drill_rounds(by_default: usize) -> usize {
    let given = std::env::var("QUORATE_DRILL_ROUNDS").ok().and_then(|text| text.parse().ok());
    given.unwrap_or(by_default)
}

/// How a leader is lost.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LeaderFailure {
    /// SIGKILL. The controller restarts after another one is elected.
    Killed,
    /// SIGTERM. The controller must resign and exit with success. Then it is restarted.
    Terminated,
    /// SIGSTOP, and SIGCONT after another leader is elected.
    Suspended,
}

impl LeaderFailure {
    /// All failures.
    pub const ALL: [LeaderFailure; 3] =
        [LeaderFailure::Killed, LeaderFailure::Terminated, LeaderFailure::Suspended];
}

/// The results of all leader failures so far: how long creates failed, and what old leaders acknowledged.
#[derive(Debug, Default)]
pub struct LeaderFailures {
    gaps: BTreeMap<LeaderFailure, Vec<Duration>>,
    acked_by_the_old: Vec<String>,
}

impl LeaderFailures {
    /// Stops the leader in this way. Returns when a new leader acknowledges creates and all voters have caught up.
    pub fn lose(
        &mut self,
        quorum: &mut Quorum,
        creates: &TopicCreator,
        loss: LeaderFailure,
    ) -> TestResult<()> {
        let (leader, _) = quorum.await_leader()?;
        let since = Instant::now();
        match loss {
            LeaderFailure::Killed => quorum.controller(leader).kill(),
            LeaderFailure::Terminated => {
                let status = quorum.controller(leader).stop(STOP_DEADLINE)?;
                // A JVM exits with the signal's code.
                let fine = status.success() || !quorum.controllers[&leader].is_quorate();
                ensure!(fine, "{leader} ended with {status} on SIGTERM");
            }
            LeaderFailure::Suspended => self.suspend(quorum, leader, creates, since)?,
        }
        if loss != LeaderFailure::Suspended {
            quorum.await_leader_where(&format!("another than {leader} leads"), |id, _| {
                id != leader
            })?;
            creates.await_more(5)?;
            self.gaps.entry(loss).or_default().push(creates.longest_gap_since(since));
            quorum.controller(leader).start()?;
        }
        let all: Vec<i32> = quorum.controllers.keys().copied().collect();
        quorum.await_caught_up(&all)?;
        Ok(())
    }

    /// Suspends the leader, and resumes it after another one is elected. It may then respond to a create request that
    /// it received before, perhaps with an acknowledgement.
    fn suspend(
        &mut self,
        quorum: &mut Quorum,
        leader: i32,
        creates: &TopicCreator,
        since: Instant,
    ) -> TestResult<()> {
        let topic =
            format!("suspended-{}", self.gaps.get(&LeaderFailure::Suspended).map_or(0, Vec::len));
        let address = quorum.addresses()[&leader].clone();
        let mut to_old = Admin::over(Connection::connect(&address, Options::default())?);
        creates.avoid(Some(address));
        quorum.controller(leader).signal(Signal::STOP)?;
        let name = topic.clone();
        let late = std::thread::spawn(move || to_old.create_topic(NewTopic::new(name, 1, 1)));
        let others: Vec<i32> =
            quorum.controllers.keys().copied().filter(|id| *id != leader).collect();
        wait_for("another leads", DEADLINE, || {
            for id in &others {
                let address = quorum.controllers[id].address();
                if quorum.epochs.ask(*id, &address).is_ok_and(|q| q.high_watermark >= 0) {
                    return Ok(());
                }
            }
            Err(Failure::new("none of the others"))
        })?;
        creates.await_more(5)?;
        self.gaps
            .entry(LeaderFailure::Suspended)
            .or_default()
            .push(creates.longest_gap_since(since));
        quorum.controller(leader).signal(Signal::CONT)?;
        let answer = late.join().map_err(|_| Failure::new("the late create panicked"))?;
        creates.avoid(None);
        self.acked_by_the_old.extend(answer.is_ok().then_some(topic));
        Ok(())
    }

    /// How long creates failed after each loss.
    pub fn gaps(&self) -> &BTreeMap<LeaderFailure, Vec<Duration>> {
        &self.gaps
    }

    /// Prints the gaps. Returns the topics that a leader acknowledged after it was suspended.
    pub fn report(self, name: &str) -> Vec<String> {
        for (loss, mut gaps) in self.gaps {
            gaps.sort();
            let ms: Vec<u128> = gaps.iter().map(Duration::as_millis).collect();
            println!("{name}: {loss:?}: no create acknowledged for {ms:?} ms");
        }
        self.acked_by_the_old
    }
}

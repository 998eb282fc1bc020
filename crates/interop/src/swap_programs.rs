//! Switches programs on the same directories: Kafka's controllers run what Quorate wrote, and the other way round.

use crate::node::Program;
use crate::{DEADLINE, Failure, KafkaVersion, Quorum, STOP_DEADLINE, TestResult, ensure, wait_for};
use quorate_client::{Admin, NewTopic};
use quorate_protocol::ErrorCode;
use rustix::process::Signal;

/// Topic names per request.
const NAMES_AT_ONCE: usize = 500;

impl Quorum {
    /// Stops all controllers and starts each directory with the other program. Quorate's directories get Kafka's
    /// controller of this version, and Kafka's get Quorate. Returns when a leader knows all these topics and all voters
    /// follow it.
    pub fn swap_programs(&mut self, version: KafkaVersion, topics: &[String]) -> TestResult<()> {
        // Stop all at once, because stopping one after another would cause two more elections.
        for node in self.controllers.values_mut() {
            if node.is_running() {
                node.signal(Signal::TERM)?;
            }
        }
        for node in self.controllers.values_mut() {
            if let Some(process) = node.process() {
                process.wait_exit(STOP_DEADLINE)?;
            }
            node.kill();
            node.program = match node.program {
                Program::Quorate => Program::Kafka(version),
                Program::Kafka(_) => Program::Quorate,
            };
            node.start()?;
        }
        // Logged by a Kafka controller that stops while its registration request finds no leader.
        self.allowed_errors.push("RegistrationResponseHandler: channel manager timed out");
        self.await_topics(topics)?;
        let (_, quorum) = self.await_leader()?;
        let voters: Vec<i32> = quorum.current_voters.iter().map(|it| it.replica_id).collect();
        self.await_caught_up(&voters)?;
        Ok(())
    }

    /// Waits for a leader that knows all these topics.
    pub fn await_topics(&mut self, topics: &[String]) -> TestResult<()> {
        wait_for("the leader knows all topics", DEADLINE, || {
            let (leader, _) = self.await_leader()?;
            let mut admin = Admin::connect(&self.controllers[&leader].address())?;
            for names in topics.chunks(NAMES_AT_ONCE) {
                let new: Vec<NewTopic> = names.iter().map(|name| again(name)).collect();
                let answer = admin.create_topics(&new, 30_000, true)?;
                let exists = ErrorCode::TopicAlreadyExists.code();
                let unknown: Vec<String> = answer
                    .topics
                    .iter()
                    .filter(|topic| topic.error_code != exists)
                    .map(|topic| format!("{}: error {}", topic.name, topic.error_code))
                    .take(5)
                    .collect();
                ensure!(unknown.is_empty(), "controller {leader} does not know {unknown:?}");
            }
            Ok(())
        })
        .map_err(|e| Failure(format!("{e} ({} topics)", topics.len())))
    }
}

fn again(name: &str) -> NewTopic {
    NewTopic::new(name, 1, 1)
}

//! Compares what rebalances say with what Kafka does.

use crate::{BALLAST, Clients, Kind, OperatedCluster, conditions};
use quorate_interop::{TestResult, ensure};
use serde_json::{Value, json};

/// The operator's own rebalance that empties brokers.
pub const DRAIN: &str = "my-auto-rebalancing-remove-brokers";
/// Keeps moves in flight for much longer than a test, with [`small_moves`](crate::small_moves).
pub const THROTTLE: u32 = 1000;

/// A cluster with its clients.
pub struct Rebalancing {
    /// The cluster.
    pub test: OperatedCluster,
    /// Its clients.
    pub kafka: Clients,
}

impl Rebalancing {
    /// Waits until a rebalance says this, and returns its task.
    pub fn says(&mut self, rebalance: &str, text: &str) -> TestResult<Value> {
        Ok(self.test.await_condition(Kind::KafkaRebalance, rebalance, text)?["sessionId"].take())
    }

    /// Waits until the pool `brokers` says this.
    pub fn pool_says(&mut self, text: &str) -> TestResult<()> {
        self.test.await_condition(Kind::KafkaNodePool, "brokers", text).map(drop)
    }

    /// Sets the annotation `strimzi.io/rebalance`.
    pub fn command(&self, rebalance: &str, command: &str) -> TestResult<()> {
        let key = "strimzi.io/rebalance";
        self.test.objects.annotate(Kind::KafkaRebalance, rebalance, key, Some(command))
    }

    /// Waits until a rebalance moves this topic, and returns its task.
    pub fn await_moves(&mut self, rebalance: &str, topic: &str) -> TestResult<Value> {
        let objects = self.test.objects.clone();
        self.test.until(&format!("{rebalance} moves {topic}"), || {
            let mut status = objects.get(Kind::KafkaRebalance, rebalance)?["status"].take();
            let is_moving = conditions(&status).contains("Rebalancing MovingReplicas");
            ensure!(is_moving && status["sessionId"].is_string(), "{status}");
            self.kafka.is_moving(topic)?;
            Ok(status["sessionId"].take())
        })
    }

    /// A rebalance still has this task, and moves [`BALLAST`].
    pub fn continues(&mut self, rebalance: &str, task: &Value) -> TestResult<()> {
        let now = self.await_moves(rebalance, BALLAST)?;
        ensure!(now == *task, "the task {task} has become {now}");
        Ok(())
    }

    /// The `Kafka` resource loses its status, and the operator writes it again. So it has looked at everything after this call began.
    pub fn await_look(&mut self) -> TestResult<()> {
        self.test.objects.merge_status(Kind::Kafka, "my", json!({ "conditions": [] }))?;
        self.test.await_condition(Kind::Kafka, "my", "Ready ").map(drop)
    }
}

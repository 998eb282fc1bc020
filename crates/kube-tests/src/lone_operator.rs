//! The operator in tests in which no pod runs.

use crate::{Kind, KubeApi, Objects, log_of, start_operator};
use quorate_interop::{DEADLINE, Failure, Process, TestResult, ensure, wait_for};
use std::time::Duration;

const POLL_PAUSE: Duration = Duration::from_millis(300);

/// The operator with its objects, and without a kubelet.
pub struct LoneOperator {
    /// The operator's process.
    pub operator: Process,
    /// The objects in Kubernetes.
    pub objects: Objects,
}

impl LoneOperator {
    /// Starts the operator, and waits for nothing.
    pub fn start(server: &KubeApi, objects: Objects) -> TestResult<LoneOperator> {
        Ok(LoneOperator { operator: start_operator(server, "operator")?, objects })
    }

    /// Waits until the check succeeds. A failure has the end of the operator's log.
    pub fn until(&self, what: &str, check: impl Fn() -> TestResult<()>) -> TestResult<()> {
        let paced = || check().inspect_err(|_| std::thread::sleep(POLL_PAUSE));
        let result = wait_for(what, 3 * DEADLINE, paced);
        result.map_err(|it| Failure(format!("{it}\n{}", self.operator.log_tail())))
    }

    /// Waits until the [`conditions`](crate::conditions) of a resource have this text.
    pub fn await_condition(&self, kind: Kind, name: &str, text: &str) -> TestResult<()> {
        let check = || self.objects.has_condition(kind, name, text).map(drop);
        self.until(&format!("{name} says {text:?}"), check)
    }

    /// Waits until the operator's log has this text.
    pub fn await_log(&self, text: &str) -> TestResult<()> {
        self.until(&format!("the operator logs {text:?}"), || {
            ensure!(log_of(&self.operator).contains(text), "it does not");
            Ok(())
        })
    }
}

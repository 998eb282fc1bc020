//! The balancer as the operator sees it through its REST API.

use crate::faults::Fault;
use quorate_reconciler::{BalancerState, Response, TaskId, TaskStatus};
use std::collections::BTreeMap;

/// An execution in the balancer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Execution {
    Running,
    Completed,
    Stopped,
}

/// The newest proposal of a request is executed once.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Balancer {
    pub is_down: bool,
    /// It loses its tasks when it is killed.
    pub is_forgetful: bool,
    /// By task: the request, and the execution. `None`: only a proposal.
    pub tasks: BTreeMap<TaskId, (String, Option<Execution>)>,
    /// Counts what makes a proposal out of date: executions, and removed brokers.
    pub cluster_version: u8,
    /// By request: the version for which the newest proposal was made, and the task that used it.
    pub newest: BTreeMap<String, (u8, Option<TaskId>)>,
    /// The highest `operator_epoch`. It is stored with the tasks.
    pub fence: u64,
    /// Its response to all requests for plans.
    pub refusal: Option<(bool, &'static str)>,
    /// The number of the next task.
    next: u32,
}

impl Balancer {
    pub fn add(&mut self, path: &str, execution: Option<Execution>) -> TaskId {
        let id = TaskId(self.next.to_string());
        self.next += 1;
        self.tasks.insert(id.clone(), (path.to_owned(), execution));
        id
    }

    pub fn running(&self) -> Option<(&TaskId, &str)> {
        let mut tasks = self.tasks.iter();
        let (id, (path, _)) = tasks.find(|(_, (_, it))| *it == Some(Execution::Running))?;
        Some((id, path))
    }

    /// Ends the execution that runs.
    pub fn end(&mut self, end: Execution) {
        for (_, execution) in self.tasks.values_mut() {
            if *execution == Some(Execution::Running) {
                *execution = Some(end);
            }
        }
    }

    pub fn kill(&mut self) {
        self.is_down = true;
        if self.is_forgetful {
            self.fence = 0;
            self.tasks.clear();
        }
    }

    /// Whether it takes a request with this number.
    pub fn admits(&mut self, fence: u64) -> bool {
        if !self.is_down {
            self.fence = self.fence.max(fence);
        }
        !self.is_down && fence == self.fence
    }

    pub fn state(&self) -> BalancerState {
        if self.is_down {
            return BalancerState::Unavailable("connection refused".to_owned());
        }
        let status = |(id, (_, execution)): (&TaskId, &(String, Option<Execution>))| {
            let status = match execution {
                Some(Execution::Running) => TaskStatus::Active,
                Some(Execution::Completed) | None => TaskStatus::Completed,
                Some(Execution::Stopped) => TaskStatus::Failed("it was stopped".to_owned()),
            };
            (id.clone(), status)
        };
        BalancerState::Tasks(self.tasks.iter().map(status).collect())
    }

    pub fn propose(&mut self, path: &str) -> Response {
        match self.refusal {
            Some((true, why)) => Response::Refused(why.to_owned()),
            Some((false, why)) => Response::NotYet(why.to_owned()),
            None => {
                self.newest.insert(path.to_owned(), (self.cluster_version, None));
                Response::Task(self.add(path, None))
            }
        }
    }

    /// The response, and the version of the proposal if an execution begins.
    pub fn execute(&mut self, path: &str) -> Result<(Response, Option<u8>), Fault> {
        let response = match (self.running(), self.newest.get(path).cloned()) {
            (Some((id, running)), _) if running == path => Response::Task(id.clone()),
            (Some(_), _) => Response::NotYet("another operation runs.".to_owned()),
            (None, Some((_, Some(used)))) => Response::Task(used),
            (None, Some((version, None))) if version == self.cluster_version => {
                let id = self.add(path, Some(Execution::Running));
                self.newest.insert(path.to_owned(), (version, Some(id.clone())));
                self.cluster_version += 1;
                return Ok((Response::Task(id), Some(version)));
            }
            // The real one makes another plan, and executes it.
            (None, _) => return Err(Fault::ExecutedOtherPlan),
        };
        Ok((response, None))
    }
}

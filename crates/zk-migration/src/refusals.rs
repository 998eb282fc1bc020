//! The znodes on which ZooKeeper has refused an operation. Plans leave them out, until an operator has repaired their ACLs.
//!
//! Each refusal costs a new comparison. So only one znode is tried at a time. If that succeeds, all others are tried too.

use quorate_base::Time;
use std::collections::BTreeSet;
use std::time::Duration;

/// The pause before the next znode is tried.
const PAUSE: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Refusals {
    pub(crate) paths: BTreeSet<String>,
    /// The znode that was tried last.
    tried: String,
    /// Whether that attempt has no result yet.
    is_trying: bool,
    next_try: Option<Time>,
}

impl Refusals {
    pub(crate) fn add(&mut self, now: Time, path: String) {
        self.paths.insert(path);
        (self.is_trying, self.next_try) = (false, Some(now + PAUSE));
    }

    pub(crate) fn next_timeout(&self) -> Option<Time> {
        self.next_try.filter(|_| !self.paths.is_empty())
    }

    /// Call this when all planned writes are done. True if znodes were removed, so that ZooKeeper must be compared again.
    pub(crate) fn try_again(&mut self, now: Time) -> bool {
        let (has_succeeded, count) = (std::mem::take(&mut self.is_trying), self.paths.len());
        if has_succeeded {
            self.paths.clear();
        } else if self.next_timeout().is_some_and(|at| at <= now) {
            let next = self.paths.iter().find(|it| **it > self.tried).or(self.paths.first());
            self.tried = next.cloned().unwrap_or_default();
            self.paths.remove(&self.tried);
            (self.is_trying, self.next_try) = (true, Some(now + PAUSE));
        }
        self.paths.len() < count
    }
}

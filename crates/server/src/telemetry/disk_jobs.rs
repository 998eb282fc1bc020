//! How long the disk has kept a thread waiting. That thread cannot say so itself.

use quorate_base::Time;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// The jobs of one kind that are in progress, on any threads.
#[derive(Debug)]
pub struct DiskJobs {
    began: Mutex<Vec<Time>>,
    /// The earliest of these times in nanoseconds, for the core thread. `u64::MAX` if there is none.
    oldest: AtomicU64,
}

impl Default for DiskJobs {
    fn default() -> DiskJobs {
        DiskJobs { began: Mutex::default(), oldest: AtomicU64::new(u64::MAX) }
    }
}

impl DiskJobs {
    /// Runs a job that begins at `now`.
    pub fn run<T>(&self, now: Time, job: impl FnOnce() -> T) -> T {
        self.change(|all| all.push(now));
        let result = job();
        self.change(|all| {
            let own = all.iter().position(|it| *it == now);
            all.swap_remove(own.expect("it was added above"));
        });
        result
    }

    /// How long the oldest job has run. Zero without one.
    pub fn longest(&self, now: Time) -> Duration {
        Duration::from_nanos(now.as_nanos().saturating_sub(self.oldest.load(Relaxed)))
    }

    fn change(&self, change: impl FnOnce(&mut Vec<Time>)) {
        let mut all = self.began.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut all);
        self.oldest.store(all.iter().min().map_or(u64::MAX, |it| it.as_nanos()), Relaxed);
    }
}

//! How full the queues between threads are. Each has a limit, so a slow disk or reader cannot use up the memory.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

/// The queues of the core thread's helpers.
#[derive(Debug, Default)]
pub struct Queues {
    /// Bytes of appends that wait for the disk. A leader can commit without its own disk, if enough other voters are quicker.
    pub log_bytes: QueueLevel<{ 64 << 20 }>,
    /// Bytes of the leader's snapshot that wait for the disk. The network may be faster, and the disk may hang.
    pub snapshot_bytes: QueueLevel<{ 32 << 20 }>,
    /// Images that wait to be freed. Each keeps the partitions that have changed since.
    pub old_images: QueueLevel<32>,
}

/// What waits in one queue, in that queue's unit. The writer adds to it, and the reader takes from it.
#[derive(Debug, Default)]
pub struct QueueLevel<const LIMIT: usize> {
    used: AtomicUsize,
    is_closed: AtomicBool,
    /// A writer takes it only if it has to wait.
    lock: Mutex<()>,
    room: Condvar,
}

impl<const LIMIT: usize> QueueLevel<LIMIT> {
    /// An empty queue.
    pub const fn new() -> Self {
        QueueLevel {
            used: AtomicUsize::new(0),
            is_closed: AtomicBool::new(false),
            lock: Mutex::new(()),
            room: Condvar::new(),
        }
    }

    /// What waits, and the limit.
    pub fn get(&self) -> (usize, usize) {
        (self.used.load(SeqCst), LIMIT)
    }

    /// Adds `more` if there is room for it.
    pub fn try_add(&self, more: usize) -> bool {
        let add = |used: usize| used.checked_add(more).filter(|it| *it <= LIMIT);
        self.used.try_update(SeqCst, SeqCst, add).is_ok()
    }

    /// Adds `more` as soon as there is room for it, or the queue is empty. Calls `waiting` every `step` until then.
    pub fn add(&self, more: usize, step: Duration, mut waiting: impl FnMut()) {
        let is_full = || {
            let used = self.used.load(SeqCst);
            used > 0 && used + more > LIMIT && !self.is_closed.load(SeqCst)
        };
        while is_full() {
            let guard = self.lock.lock().unwrap_or_else(PoisonError::into_inner);
            let waited = self.room.wait_timeout_while(guard, step, |()| is_full());
            let is_late = waited.unwrap_or_else(PoisonError::into_inner).1.timed_out();
            if is_late {
                waiting();
            }
        }
        self.used.fetch_add(more, SeqCst);
    }

    /// Takes what was added before.
    pub fn take(&self, done: usize) {
        self.used.fetch_sub(done, SeqCst);
        self.wake();
    }

    /// The reader has ended. No writer may keep waiting for it.
    pub fn close(&self) {
        self.is_closed.store(true, SeqCst);
        self.wake();
    }

    fn wake(&self) {
        drop(self.lock.lock());
        self.room.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds to a full queue, and calls `end` while the writer waits.
    fn level_after(end: fn(&QueueLevel<10>)) -> usize {
        let (level, mut waited) = (QueueLevel::<10>::new(), 0);
        level.add(11, Duration::ZERO, || panic!("the first never waits"));
        assert!(!level.try_add(1));
        level.add(1, Duration::from_millis(1), || {
            waited += 1;
            if waited == 3 {
                end(&level);
            }
        });
        assert_eq!(waited, 3);
        level.get().0
    }

    #[test]
    fn writer_waits_for_room_or_for_the_end_of_the_reader() {
        assert_eq!(level_after(|it| it.take(11)), 1);
        assert_eq!(level_after(QueueLevel::close), 12);
    }
}

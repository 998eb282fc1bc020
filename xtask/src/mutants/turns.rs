//! Limits how many tests work at once. A test that only waits for its deadline does not count.
use std::sync::{Condvar, Mutex, mpsc};
use std::time::Duration;

/// A fixed number of turns, which threads share.
pub struct Turns {
    free: Mutex<usize>,
    returned: Condvar,
}

/// The right to use the processors. Dropping it lets the next thread begin.
pub struct Turn<'a>(&'a Turns);

impl Turns {
    pub fn new(count: usize) -> Turns {
        Turns { free: Mutex::new(count), returned: Condvar::new() }
    }

    /// Waits until a turn is free.
    pub fn take(&self) -> Turn<'_> {
        let free = self.free.lock().expect("nothing panics with the count");
        let free = self.returned.wait_while(free, |it| *it == 0);
        *free.expect("nothing panics with the count") -= 1;
        Turn(self)
    }
}

impl Turn<'_> {
    /// Does the work. The turn ends with it, or after this time if the work takes longer.
    pub fn keep_at_most<R>(self, time: Duration, work: impl FnOnce() -> R) -> R {
        std::thread::scope(|scope| {
            let (_working, ended) = mpsc::channel::<()>();
            scope.spawn(move || {
                let _ = ended.recv_timeout(time);
                drop(self);
            });
            work()
        })
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        *self.0.free.lock().expect("nothing panics with the count") += 1;
        self.0.returned.notify_one();
    }
}

#[test]
fn turn_ends_with_its_work_or_its_time() {
    let turns = Turns::new(1);
    let free = || *turns.free.lock().unwrap();
    assert_eq!(turns.take().keep_at_most(Duration::from_hours(1), free), 0);
    assert_eq!(free(), 1);
    turns.take().keep_at_most(Duration::ZERO, || drop(turns.take()));
    assert_eq!(free(), 1);
}

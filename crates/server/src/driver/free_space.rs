//! Asks a file system for its free space. On a network file system, that can hang while files still work.

use std::sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError, channel};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(1);

/// Asks on another thread, one question at a time.
#[derive(Default)]
pub(super) struct FreeSpace {
    overdue: Option<Receiver<Option<u64>>>,
}

impl FreeSpace {
    /// The result of `ask`, or `None` if this or the previous question takes too long. A late result is dropped: it would not
    /// include what was deleted since.
    pub(super) fn bytes(
        &mut self,
        ask: impl FnOnce() -> Option<u64> + Send + 'static,
    ) -> Option<u64> {
        if self.overdue.as_ref().is_some_and(|it| it.try_recv() == Err(TryRecvError::Empty)) {
            return None;
        }
        let (sender, result) = channel();
        let thread = std::thread::Builder::new().name("quorate-space".to_owned());
        thread.spawn(move || sender.send(ask())).ok()?;
        let bytes = result.recv_timeout(PATIENCE);
        self.overdue = (bytes == Err(RecvTimeoutError::Timeout)).then_some(result);
        bytes.ok()?
    }
}

#[cfg(test)]
#[test]
fn question_that_hangs_holds_up_nobody() {
    let (mut space, (release, released)) = (FreeSpace::default(), channel());
    assert_eq!(space.bytes(move || Some(released.recv_timeout(PATIENCE * 30).unwrap_or(0))), None);
    assert_eq!(space.bytes(|| Some(2)), None);
    release.send(1).unwrap();
    assert_eq!(quorate_testkit::wait_for("an answer", || space.bytes(|| Some(3))), 3);
}

//! Follows the quorum's log during a rollback. A check can take long, for example with a frozen broker. If the operator stops the
//! controllers meanwhile, no check sees their last changes.

use quorate_base::Offset;
use quorate_client::{LiveImage, Progress};
use quorate_zookeeper::Entry;
use std::sync::mpsc::{self, Receiver};
use std::thread::JoinHandle;
use std::time::Duration;

/// The pause between two attempts to find the leader.
const PAUSE: Duration = Duration::from_millis(200);

/// Reads the log on a thread of its own.
pub struct Changes {
    offsets: Receiver<Offset>,
    thread: JoinHandle<()>,
}

impl Changes {
    /// Continues where `live` is.
    pub fn follow(mut live: LiveImage) -> Changes {
        let (changed, offsets) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            let mut before = live.image().clone();
            while let Ok(progress) = live.step() {
                let has_changed = !Entry::changed(before.diff(live.image())).is_empty();
                if has_changed && changed.send(live.applied().offset - 1).is_err() {
                    return;
                }
                before = live.image().clone();
                if matches!(progress, Progress::NoLeader(_)) {
                    std::thread::sleep(PAUSE);
                }
            }
        });
        Changes { offsets, thread }
    }

    /// The offset of the last change that ZooKeeper must get, if there was one since the last call.
    pub fn take(&self) -> Option<Offset> {
        self.offsets.try_iter().last()
    }

    /// Whether an error has ended the reading.
    pub fn has_ended(&self) -> bool {
        self.thread.is_finished()
    }
}

//! A thread that frees old images, because that takes as long as building them, and returns free memory to the system.

use crate::telemetry::Telemetry;
use quorate_allocator::{Release, release};
use quorate_base::Offset;
use quorate_controller::ReadView;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

/// How often free memory is released.
const RELEASE_INTERVAL: Duration = Duration::from_secs(1);

/// With this many records in that time, free memory is soon needed again. The allocator then releases what stays unused.
const BUSY_RECORDS: Offset = 10_000;

/// The core thread's handle. The thread ends when this is dropped.
pub struct RetiredImages {
    queue: Sender<Arc<ReadView>>,
    telemetry: Arc<Telemetry>,
    released: Instant,
}

impl RetiredImages {
    /// Starts the thread.
    pub fn start(telemetry: Arc<Telemetry>) -> std::io::Result<RetiredImages> {
        let (queue, waiting) = channel();
        let handle =
            RetiredImages { queue, telemetry: telemetry.clone(), released: Instant::now() };
        let work = move || run(&waiting, &telemetry);
        std::thread::Builder::new().name("quorate-drop".to_owned()).spawn(work)?;
        Ok(handle)
    }

    /// Frees a view on the other thread. False if its queue is full, so that the caller's thread had to do it.
    pub fn retire(&self, view: Arc<ReadView>) -> bool {
        self.telemetry.queues.old_images.try_add(1) && self.queue.send(view).is_ok()
    }

    /// The core thread calls this regularly. Only it can take back the blocks that it allocated and the other thread freed.
    pub fn take_back(&mut self, now: Instant) {
        if now >= self.released + RELEASE_INTERVAL {
            self.released = now;
            release(Release::OwnBlocks);
        }
    }
}

fn run(waiting: &Receiver<Arc<ReadView>>, telemetry: &Telemetry) {
    let mut offset = 0;
    loop {
        let (before, next_release) = (offset, Instant::now() + RELEASE_INTERVAL);
        while let Some(left) = next_release.checked_duration_since(Instant::now()) {
            match waiting.recv_timeout(left) {
                Ok(view) => {
                    offset = view.offset;
                    telemetry.queues.old_images.take(1);
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
        if offset - before < BUSY_RECORDS {
            release(Release::ToSystem);
        }
    }
}

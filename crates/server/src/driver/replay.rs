//! The replay thread: reads the log for the core thread, so that these reads never wait for others.

use super::core::exit;
use super::queue::CoreQueue;
use super::source::{LogSource, is_disk_failure};
use quorate_base::Offset;
use quorate_node::Event;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

/// A handle to the replay thread. The thread ends when this is dropped.
pub struct ReplayThread {
    jobs: Sender<Job>,
}

struct Job {
    from: Offset,
    end: Offset,
    max_bytes: u32,
}

impl ReplayThread {
    /// Starts the thread.
    pub fn start(source: Arc<dyn LogSource>, core: CoreQueue) -> io::Result<ReplayThread> {
        let (jobs, queue) = channel::<Job>();
        std::thread::Builder::new().name("quorate-replay".to_owned()).spawn(move || {
            for Job { from, end, max_bytes } in queue {
                let batches = source.read_log(from, end, max_bytes);
                if let Err(error) = &batches
                    && is_disk_failure(error)
                {
                    // The node would take this for damage, after which a service manager starts nothing.
                    let why = format!(
                        "the log cannot be read from offset {from}: {error}. Check the disk"
                    );
                    return core.fail(why, exit::FAILED);
                }
                let batches = batches.map_err(|error| error.to_string());
                core.tell(Event::LogRead { from, batches });
            }
        })?;
        Ok(ReplayThread { jobs })
    }

    /// Reads whole batches, from the one that contains `from` up to `end`. `Event::LogRead` follows.
    pub fn read(&self, from: Offset, end: Offset, max_bytes: u32) {
        // The thread ends early only if the process is about to exit.
        let _ = self.jobs.send(Job { from, end, max_bytes });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::queue::{Input, core_queue};
    use bytes::Bytes;
    use quorate_base::OffsetAndEpoch;
    use quorate_storage::StorageError;

    struct FailingDisk;

    impl LogSource for FailingDisk {
        fn read_log(&self, _: Offset, _: Offset, _: u32) -> io::Result<Bytes> {
            const EIO: i32 = 5;
            let source = io::Error::from_raw_os_error(EIO);
            Err(io::Error::other(StorageError::Io { doing: "read", path: "0.log".into(), source }))
        }

        fn read_snapshot(
            &self,
            _: OffsetAndEpoch,
            _: u64,
            _: u32,
        ) -> io::Result<Option<(Bytes, u64)>> {
            Ok(None)
        }

        fn generation(&self) -> u64 {
            0
        }
    }

    #[test]
    fn failed_read_allows_a_restart() {
        let (core, inbox) = core_queue();
        ReplayThread::start(Arc::new(FailingDisk), core).unwrap().read(0, 1, 100);
        let result = quorate_testkit::wait_for("the result", || inbox.take()).input;
        assert!(matches!(result, Input::Failed(it) if it.exit_code == exit::FAILED));
    }
}

//! Locks the directory again if somebody deletes its `.lock`. That is the usual advice when Kafka refuses a directory, and Kafka
//! heeds no other lock. It would then write to the log of this controller.

use quorate_storage::{DiskLock, StorageError};
use std::io;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

/// Less than the start of a JVM takes.
const INTERVAL: Duration = Duration::from_millis(500);

/// Holds the lock until this value is dropped, and a moment longer.
pub(crate) struct KeptLock {
    _until_dropped: Sender<()>,
}

impl KeptLock {
    /// Starts a thread of its own, because the disk may hang.
    pub(crate) fn start(mut lock: Box<dyn DiskLock>) -> io::Result<KeptLock> {
        let (sender, dropped) = channel();
        let mut was_taken = false;
        std::thread::Builder::new().name("quorate-lock".to_owned()).spawn(move || {
            while dropped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let renewed = lock.renew();
                let is_taken = matches!(renewed, Err(StorageError::Locked { .. }));
                match renewed {
                    Ok(Some(path)) => tracing::warn!(
                        "{} was deleted. This controller runs on that directory, and has locked it again. Stop it before you start \
                         another process there",
                        path.display()
                    ),
                    Err(StorageError::Locked { lock, holder }) if !was_taken => tracing::error!(
                        "{} was deleted, and {holder} has locked it now. Stop that process at once: two writers damage the log",
                        lock.display()
                    ),
                    // The checks of the other files report a disk that fails.
                    _ => {}
                }
                was_taken = is_taken;
            }
        })?;
        Ok(KeptLock { _until_dropped: sender })
    }
}

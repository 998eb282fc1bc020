//! Locks the directory again if somebody deletes its `.lock`. That is the usual advice when Kafka refuses a directory, and Kafka
//! heeds no other lock. It would then write to the log of this controller.

use quorate_storage::{DiskLock, StorageError};
use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

/// Less than the start of a JVM takes.
const INTERVAL: Duration = Duration::from_millis(500);

/// How long the release may take. The thread may hang in the disk.
const RELEASE_MAX: Duration = Duration::from_secs(2);

/// Holds the lock until this value is dropped.
pub(crate) struct KeptLock {
    release: Sender<()>,
    /// Its sender is dropped after the lock.
    released: Receiver<()>,
}

impl KeptLock {
    /// Starts a thread of its own, because the disk may hang.
    pub(crate) fn start(mut lock: Box<dyn DiskLock>) -> io::Result<KeptLock> {
        let ((release, dropped), (ended, released)) = (channel(), channel());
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
            drop((lock, ended));
        })?;
        Ok(KeptLock { release, released })
    }
}

/// The exit does not release the lock while any thread hangs in a disk, even in that of the audit.
impl Drop for KeptLock {
    fn drop(&mut self) {
        let _ = self.release.send(());
        let _ = self.released.recv_timeout(RELEASE_MAX);
    }
}

#[cfg(test)]
#[test]
fn drop_waits_for_the_release() {
    #[derive(Debug)]
    struct SlowLock(std::sync::Arc<std::sync::Mutex<bool>>);
    impl DiskLock for SlowLock {}
    impl Drop for SlowLock {
        fn drop(&mut self) {
            std::thread::sleep(RELEASE_MAX / 20);
            *self.0.lock().unwrap() = true;
        }
    }
    let (is_released, began) = (std::sync::Arc::default(), std::time::Instant::now());
    drop(KeptLock::start(Box::new(SlowLock(std::sync::Arc::clone(&is_released)))).unwrap());
    assert!(*is_released.lock().unwrap() || began.elapsed() >= RELEASE_MAX);
}

//! Deletes segments and snapshots on a thread of their own. Freeing a large file can take long, and appends must not wait for it.
//!
//! The file first gets Kafka's suffix for deleted files. If the process ends, the next start of either program removes it.

use quorate_storage::{COMPANION_SUFFIXES, Disk, DiskFile, DiskLock, StorageError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, TryRecvError, channel};
use std::time::{Duration, Instant};

/// If the disk thread still has the file open when it is deleted, that thread frees the blocks.
const DELAY: Duration = Duration::from_millis(500);
/// The next deletion waits for this long.
const PATIENCE: Duration = Duration::from_secs(5);
/// Each deletion that hangs keeps a thread.
const HANGING_MAX: usize = 16;

enum Job {
    Delete {
        path: PathBuf,
        since: Instant,
    },
    /// The channel closes after all earlier jobs.
    Notify(Sender<()>),
}

/// A disk whose large files are deleted in the background.
#[derive(Debug)]
pub(crate) struct DeletesLater {
    disk: Arc<dyn Disk>,
    jobs: Sender<Job>,
    /// The deletion of a leftover has taken too long, so nobody waits for the others.
    leftovers_hang: AtomicBool,
}

impl DeletesLater {
    /// Starts the thread, which ends when the result is dropped.
    pub(crate) fn start(disk: Arc<dyn Disk>) -> io::Result<Arc<dyn Disk>> {
        let (jobs, queue) = channel();
        let outer =
            Arc::new(DeletesLater { disk: disk.clone(), jobs, leftovers_hang: false.into() });
        std::thread::Builder::new().name("quorate-delete".to_owned()).spawn(move || {
            let mut hanging = Vec::new();
            for job in queue {
                let (path, since) = match job {
                    Job::Delete { path, since } => (path, since),
                    Job::Notify(_closes) => continue,
                };
                std::thread::sleep(DELAY.saturating_sub(since.elapsed()));
                hanging.retain(|it: &Receiver<()>| it.try_recv() == Err(TryRecvError::Empty));
                if hanging.len() >= HANGING_MAX {
                    warn(&path, &"earlier deletions hang");
                } else {
                    hanging.extend(delete(disk.clone(), &path));
                }
            }
        })?;
        Ok(outer)
    }

    /// Waits for the deletion unless it hangs: on a full disk, the start needs the room.
    fn remove_leftover(&self, path: &Path) {
        if self.leftovers_hang.load(Relaxed) {
            self.remove_later(path.to_owned());
        } else if delete(self.disk.clone(), path).is_some() {
            self.leftovers_hang.store(true, Relaxed);
        }
    }

    fn remove_later(&self, path: PathBuf) {
        // The thread outlives this sender.
        let _ = self.jobs.send(Job::Delete { path, since: Instant::now() });
    }
}

/// If the deletion takes too long, returns a channel that closes when it ends.
fn delete(disk: Arc<dyn Disk>, path: &Path) -> Option<Receiver<()>> {
    let ((running, ended), file) = (channel(), path.to_owned());
    let thread = std::thread::Builder::new().spawn(move || {
        if let Err(error) = disk.remove(&file)
            && error.kind() != io::ErrorKind::NotFound
        {
            warn(&file, &error);
        }
        drop(running);
    });
    thread.inspect_err(|error| warn(path, error)).ok()?;
    (ended.recv_timeout(PATIENCE) == Err(RecvTimeoutError::Timeout)).then(|| {
        warn(path, &"the disk does not respond");
        ended
    })
}

fn warn(path: &Path, why: &dyn std::fmt::Display) {
    tracing::warn!(
        "cannot delete {}: {why}. The file is not needed; the next start tries again",
        path.display()
    );
}

impl Disk for DeletesLater {
    fn remove(&self, path: &Path) -> io::Result<()> {
        if path.extension().is_some_and(|it| it == "deleted" || it == "part") {
            self.remove_leftover(path);
            return Ok(());
        }
        let mut suffixes = ["log", "checkpoint"].into_iter().chain(COMPANION_SUFFIXES);
        let is_large = path.extension().is_some_and(|it| suffixes.any(|known| it == known));
        let renamed = path.with_added_extension("deleted");
        // A full disk may have no room for the longer name.
        if !is_large || self.disk.rename(path, &renamed).is_err() {
            return self.disk.remove(path);
        }
        self.remove_later(renamed);
        Ok(())
    }

    fn wait_for_removals(&self) {
        let (sender, done) = channel();
        let _ = self.jobs.send(Job::Notify(sender));
        let _ = done.recv_timeout(PATIENCE);
    }

    fn volume_of(&self, dir: &Path) -> Option<u64> {
        self.disk.volume_of(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn len(&self, path: &Path) -> io::Result<Option<u64>> {
        self.disk.len(path)
    }

    fn open_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open_read(path)
    }

    fn open_write(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open_write(path)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.create(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn set_read_only(&self, path: &Path) -> io::Result<()> {
        self.disk.set_read_only(path)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, StorageError> {
        self.disk.lock(path)
    }
}

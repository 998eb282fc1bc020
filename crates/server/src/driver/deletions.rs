//! Deletes segments and snapshots on a thread of their own. Freeing a large file can take long, and appends must not wait for it.
//!
//! The file first gets Kafka's suffix for deleted files. If the process ends, the next start of either program removes it.

use quorate_storage::{Disk, DiskFile, DiskLock, StorageError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

/// If the disk thread still has the file open when it is deleted, that thread frees the blocks.
const DELAY: Duration = Duration::from_millis(500);

/// A disk whose large files are deleted in the background.
#[derive(Debug)]
pub(crate) struct DeletesLater {
    disk: Arc<dyn Disk>,
    files: Sender<(PathBuf, Instant)>,
}

impl DeletesLater {
    /// Starts the thread, which ends when the result is dropped.
    pub(crate) fn start(disk: Arc<dyn Disk>) -> io::Result<Arc<dyn Disk>> {
        let (files, queue) = channel();
        let outer = Arc::new(DeletesLater { disk: disk.clone(), files });
        std::thread::Builder::new().name("quorate-delete".to_owned()).spawn(move || {
            for (path, since) in queue {
                std::thread::sleep(DELAY.saturating_sub(since.elapsed()));
                if let Err(error) = disk.remove(&path)
                    && error.kind() != io::ErrorKind::NotFound
                {
                    tracing::warn!(
                        "cannot delete {}: {error}. The next start tries again",
                        path.display()
                    );
                }
            }
        })?;
        Ok(outer)
    }
}

impl Disk for DeletesLater {
    fn remove(&self, path: &Path) -> io::Result<()> {
        let is_large = path.extension().is_some_and(|it| it == "log" || it == "checkpoint");
        let renamed = path.with_added_extension("deleted");
        // A full disk may have no room for the longer name.
        if !is_large || self.disk.rename(path, &renamed).is_err() {
            return self.disk.remove(path);
        }
        // The thread outlives this sender.
        let _ = self.files.send((renamed, Instant::now()));
        Ok(())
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

//! A disk that keeps all changes in memory. Opening a log truncates what a crash left incomplete. Commands that only
//! read must not change the files.

use crate::{Disk, DiskFile, DiskLock, FileDisk, StorageError, lock_holder};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Reads files, and keeps written data in memory.
#[derive(Debug, Default)]
pub struct ReadOnlyDisk {
    /// Files that were opened for writing, created, or removed (`None`).
    changed: Mutex<BTreeMap<PathBuf, Option<Arc<ChangedFile>>>>,
}

impl ReadOnlyDisk {
    fn changed(&self) -> MutexGuard<'_, BTreeMap<PathBuf, Option<Arc<ChangedFile>>>> {
        self.changed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// From now on, this file seems to be missing.
    pub fn hide(&self, path: &Path) {
        self.changed().insert(path.to_owned(), None);
    }

    fn put(
        &self,
        path: &Path,
        original: Option<Arc<dyn DiskFile>>,
    ) -> io::Result<Arc<ChangedFile>> {
        let len = original.as_ref().map_or(Ok(0), |it| it.len())?;
        let file = Arc::new(ChangedFile { original, state: Mutex::new((len, Vec::new())) });
        self.changed().insert(path.to_owned(), Some(file.clone()));
        Ok(file)
    }
}

impl Disk for ReadOnlyDisk {
    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = FileDisk.list(dir)?;
        for (path, file) in self.changed().iter().filter(|(path, _)| path.parent() == Some(dir)) {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            names.retain(|it| *it != name);
            names.extend(file.is_some().then_some(name));
        }
        names.sort();
        Ok(names)
    }

    fn len(&self, path: &Path) -> io::Result<Option<u64>> {
        match self.changed().get(path) {
            Some(file) => file.as_ref().map(|it| it.len()).transpose(),
            None => FileDisk.len(path),
        }
    }

    fn open_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        match self.changed().get(path) {
            Some(Some(file)) => Ok(file.clone()),
            Some(None) => Err(io::ErrorKind::NotFound.into()),
            None => FileDisk.open_read(path),
        }
    }

    fn open_write(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let known = self.changed().get(path).cloned();
        match known {
            Some(Some(file)) => Ok(file),
            Some(None) => Err(io::ErrorKind::NotFound.into()),
            None => Ok(self.put(path, Some(FileDisk.open_read(path)?))?),
        }
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.put(path, None)?)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.open_write(from)?;
        let moved = self.changed().insert(from.to_owned(), None).flatten();
        self.changed().insert(to.to_owned(), moved);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.hide(path);
        Ok(())
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn set_read_only(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    /// Only checks whether another process has locked the file.
    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, StorageError> {
        let holder = lock_holder(path).map_err(|source| StorageError::Io {
            doing: "look at",
            path: path.to_owned(),
            source,
        })?;
        match holder {
            None => Ok(Box::new(NoLock)),
            Some(holder) => Err(StorageError::Locked { lock: path.to_owned(), holder }),
        }
    }
}

#[derive(Debug)]
struct NoLock;

impl DiskLock for NoLock {}

/// A file with its changes: the length up to which the original is valid, and the bytes after it.
#[derive(Debug)]
struct ChangedFile {
    original: Option<Arc<dyn DiskFile>>,
    state: Mutex<(u64, Vec<u8>)>,
}

impl ChangedFile {
    fn state(&self) -> MutexGuard<'_, (u64, Vec<u8>)> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl DiskFile for ChangedFile {
    fn len(&self) -> io::Result<u64> {
        let (kept, added) = &*self.state();
        Ok(kept + added.len() as u64)
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let (kept, added) = &*self.state();
        let mut read = 0;
        if position < *kept
            && let Some(original) = &self.original
        {
            let count = usize::try_from(kept - position).unwrap_or(usize::MAX).min(buf.len());
            read = original.read_at(&mut buf[..count], position)?;
            if read < count {
                return Ok(read);
            }
        }
        let from =
            usize::try_from((position + read as u64).saturating_sub(*kept)).unwrap_or(usize::MAX);
        let rest = added.get(from..).unwrap_or_default();
        let count = rest.len().min(buf.len() - read);
        buf[read..read + count].copy_from_slice(&rest[..count]);
        Ok(read + count)
    }

    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        let mut state = self.state();
        let (kept, added) = &mut *state;
        if position < *kept {
            // Opening a log writes its unchanged end again, which is allowed.
            let mut there = vec![0; bytes.len()];
            let original = self.original.as_ref().ok_or(io::ErrorKind::NotFound)?;
            let is_same = position + bytes.len() as u64 <= *kept
                && original.read_at(&mut there, position)? == bytes.len()
                && there == bytes;
            return if is_same { Ok(()) } else { Err(io::ErrorKind::ReadOnlyFilesystem.into()) };
        }
        let from = usize::try_from(position - *kept).map_err(|_| io::ErrorKind::FileTooLarge)?;
        added.resize(added.len().max(from + bytes.len()), 0);
        added[from..from + bytes.len()].copy_from_slice(bytes);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let (kept, added) = &mut *self.state();
        let more = len.saturating_sub(*kept);
        *kept = len.min(*kept);
        added.resize(usize::try_from(more).map_err(|_| io::ErrorKind::FileTooLarge)?, 0);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_seen_but_not_written() {
        let temp = tempfile::TempDir::new().unwrap();
        let path = temp.path().join("log");
        std::fs::write(&path, b"0123456789").unwrap();
        let disk = ReadOnlyDisk::default();
        let file = disk.open_write(&path).unwrap();
        file.set_len(6).unwrap();
        file.write_at(b"45", 4).unwrap();
        assert!(file.write_at(b"xy", 4).is_err(), "what is on disk cannot change");
        file.write_at(b"ab", 6).unwrap();
        let mut read = [0; 20];
        assert_eq!(disk.open_read(&path).unwrap().read_at(&mut read, 2).unwrap(), 6);
        assert_eq!(&read[..6], b"2345ab");
        disk.rename(&path, &temp.path().join("other")).unwrap();
        assert_eq!(disk.list(temp.path()).unwrap(), ["other"]);
        assert_eq!(disk.len(&path).unwrap(), None);
        assert_eq!(std::fs::read(&path).unwrap(), b"0123456789");
    }
}

//! Reads files on a file system that may hang. Each call waits for a thread of its own, and gives up after a while. So the caller
//! can report the file, and can read the one that takes its place.

use crate::hang::Hang;
use std::collections::BTreeMap;
use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::channel;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// How long a caller waits for one file.
pub(crate) const PATIENCE: Duration = Duration::from_secs(10);

/// A path, and the inode that is read there. Without an inode, the path itself is being looked up.
type Target = (PathBuf, Option<u64>);

/// The targets of threads that were given up.
static HANGING: Mutex<BTreeMap<Target, Hang>> = Mutex::new(BTreeMap::new());

/// Like [`std::fs::read`], but fails with [`io::ErrorKind::TimedOut`] if the file hangs.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    read_within(path, PATIENCE)
}

/// The same for [`std::fs::read_to_string`].
pub fn read_to_string(path: &Path) -> io::Result<String> {
    String::from_utf8(read(path)?)
        .map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why.utf8_error()))
}

/// The same for [`std::fs::metadata`].
pub(crate) fn metadata(path: &Path) -> io::Result<Metadata> {
    within((path.to_owned(), None), PATIENCE, |path| std::fs::metadata(path))
}

/// The files in a folder, in any order, with the same timeout.
pub(crate) fn list(folder: &Path) -> io::Result<Vec<PathBuf>> {
    within((folder.to_owned(), Some(metadata(folder)?.ino())), PATIENCE, |folder| {
        let paths = std::fs::read_dir(folder)?.flatten().map(|it| it.path());
        Ok(paths.filter(|it| it.is_file()).collect())
    })
}

fn read_within(path: &Path, patience: Duration) -> io::Result<Vec<u8>> {
    within((path.to_owned(), Some(metadata(path)?.ino())), patience, |path| std::fs::read(path))
}

fn within<T: Send + 'static>(
    target: Target,
    patience: Duration,
    call: fn(&Path) -> io::Result<T>,
) -> io::Result<T> {
    let hanging = || HANGING.lock().unwrap_or_else(PoisonError::into_inner);
    let hangs = || {
        let why = format!("the file does not respond within {} s", patience.as_secs());
        Err(io::Error::new(io::ErrorKind::TimedOut, why))
    };
    // The path may lead to another disk by now.
    if hanging().get_mut(&target).is_some_and(|it| !it.try_again(Instant::now(), PATIENCE)) {
        return hangs();
    }
    let ((done, result), own) = (channel(), target.clone());
    std::thread::Builder::new().name("quorate-file".to_owned()).spawn(move || {
        let _ = done.send(call(&own.0));
        hanging().remove(&own);
    })?;
    result.recv_timeout(patience).unwrap_or_else(|_| {
        let mut hanging = hanging();
        // The thread may have ended just now.
        result.try_recv().unwrap_or_else(|_| {
            let now = Instant::now();
            hanging.entry(target).or_insert(Hang::since(now)).last_try = now;
            hangs()
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_that_hangs_is_an_error_until_it_is_replaced() {
        let home = tempfile::tempdir().unwrap();
        let (path, new) = (home.path().join("store"), home.path().join("new"));
        assert!(std::process::Command::new("mkfifo").arg(&path).status().unwrap().success());
        // The second call does not wait.
        for patience in [Duration::from_millis(10), Duration::from_secs(3600)] {
            let ((done, ended), path) = (channel(), path.clone());
            std::thread::spawn(move || done.send(read_within(&path, patience)));
            let outcome = ended.recv_timeout(Duration::from_secs(30)).expect("the read ends");
            assert_eq!(outcome.unwrap_err().kind(), io::ErrorKind::TimedOut);
        }
        std::fs::write(&new, "repaired").unwrap();
        std::fs::rename(&new, &path).unwrap();
        assert_eq!(read(&path).unwrap(), b"repaired");
    }
}

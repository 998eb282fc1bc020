//! Reads files on a file system that may hang. Each call waits for a thread of its own, and gives up after a while. So the caller
//! can report the file, and can read the one that takes its place.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::channel;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(10);

/// A path, and the inode that is read there. Without an inode, the path itself is being looked up.
type Target = (PathBuf, Option<u64>);

/// The targets of threads that were given up.
static HANGING: Mutex<BTreeMap<Target, Hang>> = Mutex::new(BTreeMap::new());

struct Hang {
    since: Instant,
    last_try: Instant,
}

impl Hang {
    /// The path may lead to another disk by now. The pauses grow, so a year of hanging costs about a hundred threads.
    fn is_tried_again(&self, now: Instant) -> bool {
        now - self.last_try > PATIENCE.max((self.last_try - self.since) / 8)
    }
}

/// Like [`std::fs::read`], but fails with [`io::ErrorKind::TimedOut`] if the file hangs.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    read_within(path, PATIENCE)
}

/// The same for [`std::fs::metadata`].
pub(crate) fn metadata(path: &Path) -> io::Result<Metadata> {
    within((path.to_owned(), None), PATIENCE, |path| std::fs::metadata(path))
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
    if let Some(hang) = hanging().get_mut(&target) {
        let now = Instant::now();
        if !hang.is_tried_again(now) {
            return hangs();
        }
        hang.last_try = now;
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
            hanging.entry(target).or_insert(Hang { since: now, last_try: now }).last_try = now;
            hangs()
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_that_hangs_is_tried_again_with_few_threads() {
        let since = Instant::now();
        let (mut hang, mut tries) = (Hang { since, last_try: since }, Vec::new());
        for seconds in (0..365 * 24 * 3600).step_by(30) {
            let now = since + Duration::from_secs(seconds);
            if hang.is_tried_again(now) {
                hang.last_try = now;
                tries.push(seconds);
            }
        }
        assert!(tries[0] == 30 && (90..120).contains(&tries.len()), "{tries:?}");
    }

    #[test]
    fn file_that_hangs_is_an_error_until_it_is_replaced() {
        let home = tempfile::tempdir().unwrap();
        let (path, new) = (home.path().join("store"), home.path().join("new"));
        assert!(std::process::Command::new("mkfifo").arg(&path).status().unwrap().success());
        // The second call does not wait.
        for patience in [Duration::from_millis(10), Duration::from_secs(3600)] {
            assert_eq!(read_within(&path, patience).unwrap_err().kind(), io::ErrorKind::TimedOut);
        }
        std::fs::write(&new, "repaired").unwrap();
        std::fs::rename(&new, &path).unwrap();
        assert_eq!(read(&path).unwrap(), b"repaired");
    }
}

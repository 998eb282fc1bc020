//! The file system of the operating system.

use crate::disk::{Disk, DiskFile, DiskLock};
use crate::error::{At, StorageError};
use crate::meta_properties::META_PROPERTIES;
use crate::node_dir::METADATA_DIR;
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Real files (Unix).
#[derive(Clone, Copy, Debug, Default)]
pub struct FileDisk;

impl Disk for FileDisk {
    fn volume_of(&self, dir: &Path) -> Option<u64> {
        std::path::absolute(dir).ok()?.ancestors().find_map(|it| Some(fs::metadata(it).ok()?.dev()))
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let missing: Vec<&Path> =
            dir.ancestors().take_while(|it| !it.as_os_str().is_empty() && !it.exists()).collect();
        fs::create_dir_all(dir)?;
        missing.iter().rev().try_for_each(|created| give_to_owner(created))?;
        // Each new directory's name is stored in its parent.
        for created in missing {
            let parent = created.parent().filter(|it| !it.as_os_str().is_empty());
            match File::open(parent.unwrap_or(Path::new("."))) {
                Ok(parent) => parent.sync_all()?,
                // A process may have permission to create files in a directory, but not to read it.
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            if !entry.file_type()?.is_dir()
                && let Ok(name) = entry.file_name().into_string()
            {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn len(&self, path: &Path) -> io::Result<Option<u64>> {
        match fs::metadata(path) {
            Ok(metadata) => Ok(Some(metadata.len())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn open_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(OsFile(File::open(path)?)))
    }

    fn open_write(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(OsFile(OpenOptions::new().read(true).write(true).open(path)?)))
    }

    fn open_write_protected(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let before = fs::metadata(path)?.permissions();
        fs::set_permissions(path, fs::Permissions::from_mode(before.mode() | 0o200))?;
        let file = self.open_write(path);
        fs::set_permissions(path, before).and(file)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(true);
        let file = options.open(path)?;
        give_to_owner(path)?;
        Ok(Arc::new(OsFile(file)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    fn set_read_only(&self, path: &Path) -> io::Result<()> {
        fs::set_permissions(path, fs::Permissions::from_mode(0o400))
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, StorageError> {
        FileLock::take(path).map(|lock| Box::new(lock) as Box<dyn DiskLock>)
    }
}

/// If root creates a file in the directory of a service, the file belongs to the service's user. Otherwise the service could
/// not read it after one start as root.
fn give_to_owner(created: &Path) -> io::Result<()> {
    if fs::symlink_metadata(created)?.uid() != 0 {
        return Ok(());
    }
    let parent = created.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // The directory itself may be a mount point, which is root's. And root may have written a lost `meta.properties` again.
    let meta = fs::metadata(parent.join(META_PROPERTIES)).ok().filter(|it| it.uid() != 0);
    let owner = meta.map_or_else(|| fs::metadata(parent), Ok)?;
    if owner.uid() == 0 { Ok(()) } else { lchown(created, Some(owner.uid()), Some(owner.gid())) }
}

#[derive(Debug)]
struct OsFile(File);

impl DiskFile for OsFile {
    fn len(&self) -> io::Result<u64> {
        self.0.metadata().map(|metadata| metadata.len())
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let mut done = 0;
        while done < buf.len() {
            match self.0.read_at(&mut buf[done..], position + done as u64) {
                Ok(0) => break,
                Ok(read) => done += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.0.write_all_at(bytes, position)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        // Syncs data and length, but not the timestamps.
        self.0.sync_data()
    }

    fn has_any_name(&self) -> bool {
        self.0.metadata().is_ok_and(|it| it.nlink() > 0)
    }

    fn has_name(&self, path: &Path) -> bool {
        match (self.0.metadata(), fs::metadata(path)) {
            (Ok(open), Ok(named)) => (open.dev(), open.ino()) == (named.dev(), named.ino()),
            // Whatever has taken the directory's place may forbid a look.
            (Ok(open), Err(_)) if open.nlink() == 0 => false,
            (_, Err(error)) => {
                !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
            }
            // The open file can still be used, so nothing shows that it was removed.
            (Err(_), Ok(_)) => true,
        }
    }
}

/// Record locks belong to a process, so a second lock by the same process would succeed. Closing *any* descriptor of
/// the file releases them, so no other code may open a file listed here.
static HELD_BY_THIS_PROCESS: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// A POSIX record lock, the kind that Java's `FileChannel.tryLock` takes.
#[derive(Debug)]
struct FileLock {
    path: PathBuf,
    file: File,
    directory: File,
}

impl DiskLock for FileLock {
    fn renew(&mut self) -> Result<Option<PathBuf>, StorageError> {
        let is_at = |file: &File, path: &Path| match (file.metadata(), fs::metadata(path)) {
            (Ok(open), Ok(named)) => Ok((open.dev(), open.ino()) == (named.dev(), named.ino())),
            (_, Err(error)) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            (Err(error), _) | (_, Err(error)) => Err(error).at("check", path),
        };
        // A directory that was moved, unmounted or emptied gets no new file.
        let is_in_use = is_at(&self.directory, &self.path.with_file_name(""))?
            && self.path.with_file_name(META_PROPERTIES).exists();
        if !is_in_use || is_at(&self.file, &self.path)? {
            return Ok(None);
        }
        self.file = lock_file(&self.path)?;
        Ok(Some(self.path.clone()))
    }
}

/// Creates the file if it is missing.
fn lock_file(path: &Path) -> Result<File, StorageError> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(false);
    let file = options.open(path).at("open", path)?;
    give_to_owner(path).at("change the owner of", path)?;
    match fcntl(&file, FcntlArg::F_SETLK(&whole_file())) {
        Ok(_) => Ok(file),
        Err(Errno::EACCES | Errno::EAGAIN) => Err(taken(path.to_owned(), &file)),
        Err(errno) => Err(io::Error::from(errno)).at("lock", path),
    }
}

impl FileLock {
    fn take(path: &Path) -> Result<FileLock, StorageError> {
        let parent = path.parent().filter(|p| !p.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let path =
            fs::canonicalize(parent).at("open", parent)?.join(path.file_name().unwrap_or_default());
        let mut held = HELD_BY_THIS_PROCESS.lock().unwrap_or_else(PoisonError::into_inner);
        if held.contains(&path) {
            return Err(StorageError::Locked { lock: path, holder: "this process".to_owned() });
        }
        let file = lock_file(&path)?;
        // Somebody may have deleted the lock file of a running process. Its lock on the directory remains.
        let directory = File::open(parent).at("open", parent)?;
        if stays_locked(&directory) {
            let holder =
                format!("a process that is ending, or whose {} was deleted", path.display());
            return Err(StorageError::Locked { lock: parent.to_owned(), holder });
        }
        held.insert(path.clone());
        Ok(FileLock { path, file, directory })
    }
}

/// A holder that is ending is no reason for a refusal: a service manager does not repeat a start after exit code 3.
fn taken(path: PathBuf, file: &File) -> StorageError {
    let holder = holder(file);
    // A holder that ends between these two questions has no status.
    if !holder_pid(file).is_some_and(is_ending) && holder_pid(file).is_some() {
        return StorageError::Locked { lock: path, holder };
    }
    let why = format!(
        "its holder ({holder}) is ending. Try again. If that process does not end, its disk probably hangs"
    );
    StorageError::Io {
        doing: "lock",
        path,
        source: io::Error::new(io::ErrorKind::ResourceBusy, why),
    }
}

/// Whether a process was killed, or has begun to exit. It keeps its locks until all its threads have returned from the disk, and
/// its memory is free. Only Linux shows that.
fn is_ending(pid: libc::pid_t) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let has_kill = |signals: u128| signals & (1 << (libc::SIGKILL - 1)) != 0;
    status.lines().filter_map(|it| it.split_once(':')).any(|(name, value)| match name {
        "State" => value.trim().starts_with('Z'),
        "ShdPnd" | "SigPnd" => u128::from_str_radix(value.trim(), 16).is_ok_and(has_kill),
        _ => false,
    })
}

/// Tries to lock a directory for a second. A process that ends releases it a moment after its lock file, and no call waits for a
/// lock with a timeout.
fn stays_locked(directory: &File) -> bool {
    (0..100).all(|_| {
        let is_locked = matches!(directory.try_lock(), Err(TryLockError::WouldBlock));
        if is_locked {
            std::thread::sleep(Duration::from_millis(10));
        }
        is_locked
    })
}

/// Locks the `__cluster_metadata-0` in `root`, until the file is dropped. Call this before [`Disk::lock`]. That lock is in the log
/// directory, and two of those can share one log through a link or a mount.
///
/// `None` if the folder is missing, or if a process uses `root` itself: the steps that follow report that. Fails with
/// [`StorageError::SharedLog`] after a second if another process has the lock.
pub fn lock_log_folder(root: &Path) -> Result<Option<File>, StorageError> {
    let dir = root.join(METADATA_DIR);
    let Ok(folder) = File::open(&dir) else { return Ok(None) };
    let is_root_locked =
        || File::open(root).is_ok_and(|it| matches!(it.try_lock(), Err(TryLockError::WouldBlock)));
    match stays_locked(&folder) {
        false => Ok(Some(folder)),
        true if is_root_locked() => Ok(None),
        true => Err(StorageError::SharedLog { dir }),
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // The lock file is not removed. Otherwise a third process could lock a new file while a second one still waits
        // with the old one open.
        HELD_BY_THIS_PROCESS.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.path);
    }
}

/// The process that holds the lock on a file, as far as the operating system reports it; `None` if the file is unlocked
/// or missing.
pub fn lock_holder(path: &Path) -> io::Result<Option<String>> {
    // Closing the file again would release this process's own lock.
    let is_own =
        |real| HELD_BY_THIS_PROCESS.lock().unwrap_or_else(PoisonError::into_inner).contains(&real);
    if fs::canonicalize(path).is_ok_and(is_own) {
        return Ok(Some("this process".to_owned()));
    }
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let mut lock = whole_file();
    fcntl(&file, FcntlArg::F_GETLK(&mut lock))?;
    let held = lock.l_type != libc::F_UNLCK as libc::c_short;
    Ok(held.then(|| holder(&file)))
}

fn whole_file() -> libc::flock {
    libc::flock {
        l_type: libc::F_WRLCK as libc::c_short,
        l_whence: libc::SEEK_SET as libc::c_short,
        l_start: 0,
        l_len: 0,
        l_pid: 0,
    }
}

/// `None` if the file is not locked. A process that this one cannot see has no positive id.
fn holder_pid(file: &File) -> Option<libc::pid_t> {
    let mut lock = whole_file();
    match fcntl(file, FcntlArg::F_GETLK(&mut lock)) {
        Ok(_) => (lock.l_type != libc::F_UNLCK as libc::c_short).then_some(lock.l_pid),
        Err(_) => Some(0),
    }
}

fn holder(file: &File) -> String {
    match holder_pid(file) {
        None => "a process that has just released it".to_owned(),
        Some(pid) if pid > 0 => format!("process {pid}"),
        Some(_) => "another process (in another container or on another host)".to_owned(),
    }
}

//! Copies a node's metadata before anything is changed.

use super::execute::{ExecuteError, discard};
use super::new_log::real_log_dir;
use super::plan::{Candidate, Plan};
use quorate_storage::{COMMITTED, Disk, FileDisk, METADATA_DIR, REPLACED_DIR, VOTE};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::{Path, PathBuf};

/// In the name of each copy, before the time.
pub(super) const COPY_INFIX: &str = ".before-recover-";
/// All bytes of a file.
pub(super) const WHOLE: Range<u64> = 0..u64::MAX;
/// The files in the directory's root that are copied in addition to the metadata log.
const ROOT_FILES: [&str; 4] = ["meta.properties", VOTE, COMMITTED, "bootstrap.checkpoint"];

/// The folder in which the copy of a directory is made.
pub(super) fn copy_parent(it: &Candidate, backup_dir: Option<&Path>) -> PathBuf {
    let root = fs::canonicalize(&it.directory).unwrap_or_else(|_| it.directory.clone());
    backup_dir.or(root.parent()).unwrap_or(Path::new(".")).to_owned()
}

/// Copies a directory's metadata log and small files next to it, with a list of the original files.
pub(super) fn back_up(
    it: &Candidate,
    plan: &Plan,
    backup_dir: Option<&Path>,
    stamp: &str,
) -> Result<PathBuf, ExecuteError> {
    // A relative path may have no parent, and `.` has no name.
    let root = &fs::canonicalize(&it.directory).unwrap_or_else(|_| it.directory.clone());
    let name = root.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let parent = copy_parent(it, backup_dir);
    // The directories of several nodes often have the same name.
    let is_shared = backup_dir.is_some() && plan.candidates.len() > 1;
    let place = plan.candidates.iter().position(|other| other.directory == it.directory);
    let number = place.filter(|_| is_shared).map(|it| format!("-{}", it + 1)).unwrap_or_default();
    let to = parent.join(format!("{name}{number}{COPY_INFIX}{stamp}"));
    let fail = ExecuteError::io;
    let real = quorate_storage::real_path(&parent);
    if plan.candidates.iter().any(|it| real.starts_with(real_log_dir(&it.directory))) {
        let why = format!("the recovery replaces {METADATA_DIR}; name another --backup-dir");
        return Err(fail("keep a copy in", &parent, io::Error::other(why)));
    }
    if quorate_storage::is_among_logs(&parent) {
        let why =
            "a node may not start with another folder among its logs; name another --backup-dir";
        return Err(fail("keep a copy in", &parent, io::Error::other(why)));
    }
    FileDisk.create_dir_all(&parent).map_err(|e| fail("create", &parent, e))?;
    // Never write into an existing copy, because it belongs to an earlier recovery.
    // The log has credentials, and the parent may be open to everybody.
    fs::DirBuilder::new().mode(0o700).create(&to).map_err(|e| fail("create", &to, e))?;
    // A part of a copy must not look like a way back.
    fill(it, plan, stamp, &to, &parent).inspect_err(|_| discard(&to))?;
    Ok(to)
}

/// Writes the files of a copy, and the list of them last.
fn fill(
    it: &Candidate,
    plan: &Plan,
    stamp: &str,
    to: &Path,
    parent: &Path,
) -> Result<(), ExecuteError> {
    let (root, fail) = (&it.directory, ExecuteError::io);
    fs::create_dir(to.join(METADATA_DIR)).map_err(|e| fail("create", to, e))?;
    let mut files = Vec::new();
    let mut one = |from: PathBuf, name: String| -> Result<(), ExecuteError> {
        files.push(keep(&from, to, &name).map_err(|e| fail("copy", &from, e))?);
        Ok(())
    };
    for name in ROOT_FILES.iter().filter(|name| may_be_file(&root.join(name))) {
        one(root.join(name), (*name).to_owned())?;
    }
    for folder in [METADATA_DIR.to_owned(), format!("{METADATA_DIR}/{REPLACED_DIR}")] {
        let (dir, copied) = (root.join(&folder), to.join(&folder));
        let entries = match fs::read_dir(&dir) {
            Err(error) if is_absent(&error) => continue,
            entries => entries.map_err(|e| fail("list", &dir, e))?,
        };
        fs::create_dir_all(&copied).map_err(|e| fail("create", &copied, e))?;
        for entry in entries {
            let path = entry.map_err(|e| fail("list", &dir, e))?.path();
            if may_be_file(&path) {
                let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
                one(path, format!("{folder}/{name}"))?;
            }
        }
        File::open(&copied).and_then(|it| it.sync_all()).map_err(|e| fail("sync", &copied, e))?;
    }
    let manifest = manifest(it, plan, stamp, &files);
    let path = to.join("manifest.json");
    let write = || {
        let mut file = File::create(&path)?;
        file.write_all(format!("{manifest:#}\n").as_bytes())?;
        file.sync_all()?;
        File::open(to.join(METADATA_DIR))?.sync_all()?;
        File::open(to)?.sync_all()?;
        File::open(parent)?.sync_all()
    };
    write().map_err(|e| fail("write", &path, e))
}

fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

/// The recovery deletes what is not copied. So an error does not count as no.
fn may_be_file(path: &Path) -> bool {
    fs::metadata(path).map_or_else(|error| !is_absent(&error), |it| it.is_file())
}

/// Puts a file into the copy, and returns its entry for the manifest. An unreadable file is kept itself, by a hard link.
fn keep(from: &Path, folder: &Path, name: &str) -> io::Result<Value> {
    let to = folder.join(name);
    let is_readable =
        || File::open(from).and_then(|mut it| io::copy(&mut it, &mut io::sink())).is_ok();
    let error = match copy(from, &to, WHOLE) {
        Ok((bytes, sha256)) => {
            return Ok(json!({ "file": name, "bytes": bytes, "sha256": sha256 }));
        }
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied || is_readable() => {
            return Err(error);
        }
        Err(error) => error,
    };
    // If a part of the copy remains, the link fails.
    let _ = fs::remove_file(&to);
    match fs::hard_link(from, &to) {
        Ok(()) => Ok(json!({ "file": name, "unreadable": error.to_string() })),
        Err(of_link) => Err(io::Error::other(format!(
            "{error}. It cannot be linked into the copy either: {of_link}. Name a --backup-dir on the same file system, or \
             recover a copy of what is readable"
        ))),
    }
}

fn manifest(it: &Candidate, plan: &Plan, stamp: &str, files: &[Value]) -> Value {
    json!({
        "what": "the metadata log of a node as it was before `quorate recover --execute`; to go back, \
                 follow \"To go back\" in docs/guide/recover.md",
        "time": stamp,
        "directory": it.directory.display().to_string(),
        "node": it.key.to_string(),
        "logEnd": { "offset": it.inspection.log_end().offset, "epoch": it.inspection.log_end().epoch },
        "kept": {
            "directory": plan.source().directory.display().to_string(),
            "offset": plan.end.offset,
            "epoch": plan.end.epoch,
        },
        "newEpoch": plan.epoch,
        "oldVoters": plan.old_voters.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "newVoters": plan.new_voters.ids(),
        "files": files,
    })
}

/// Copies a part of a file and syncs the copy. Returns the number of bytes and their SHA-256.
pub(super) fn copy(from: &Path, to: &Path, bytes: Range<u64>) -> io::Result<(u64, String)> {
    let mut source = File::open(from)?;
    source.seek(SeekFrom::Start(bytes.start))?;
    let mut source = source.take(bytes.end - bytes.start);
    let target = File::create(to)?;
    let (mut buffer, mut at, mut hash) = (vec![0; 1024 * 1024], 0, Sha256::new());
    loop {
        let read = source.read(&mut buffer)?;
        if read == 0 {
            break;
        }
        target.write_all_at(&buffer[..read], at)?;
        hash.update(&buffer[..read]);
        at += read as u64;
    }
    target.sync_all()?;
    let hex: String = hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect();
    Ok((at, hex))
}

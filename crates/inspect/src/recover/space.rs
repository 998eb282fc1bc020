//! Estimates whether the disks have room for a recovery.

use super::backup::copy_parent;
use super::new_log::{kept_snapshots, real_log_dir};
use super::plan::Plan;
use quorate_storage::{DiskSpace, METADATA_DIR, REPLACED_DIR};
use rustix::fs::{Access, access};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// A warning for each disk that is read-only, or seems too small for the copies and the new logs. That is no refusal, because a file
/// system may compress.
pub fn space_warnings(plan: &Plan, backup_dir: Option<&Path>) -> Vec<String> {
    let mut by_disk: BTreeMap<u64, (PathBuf, u64)> = BTreeMap::new();
    let mut add = |path: PathBuf, bytes: u64| {
        // The folder may not exist yet.
        let path = std::path::absolute(&path).unwrap_or(path);
        let found = path.ancestors().find_map(|it| Some((it, fs::metadata(it).ok()?.dev())));
        if let Some((path, disk)) = found {
            by_disk.entry(disk).or_insert_with(|| (path.to_owned(), 0)).1 += bytes;
        }
    };
    for it in plan.changed() {
        let log = it.directory.join(METADATA_DIR);
        add(copy_parent(it, backup_dir), files_bytes(&log) + files_bytes(&log.join(REPLACED_DIR)));
    }
    for it in std::iter::once(plan.target()).chain(plan.others()) {
        add(real_log_dir(&it.directory), new_log_bytes(plan));
    }
    let warning = |(path, needed): (PathBuf, u64)| {
        let free = DiskSpace::of(&path).ok()?.free_bytes;
        (free < needed).then(|| format!(
            "the disk with {} has {} KiB free, but the copies and the new log need about {} KiB there. Make room, or put the copies \
             on another disk with --backup-dir",
            path.display(),
            free / 1024,
            needed.div_ceil(1024)
        ))
    };
    let read_only = plan.candidates.iter().filter_map(|it| read_only_warning(&it.directory));
    read_only.chain(by_disk.into_values().filter_map(warning)).collect()
}

/// A file system becomes read-only after an I/O error. A recovery locks each directory, even one that it only reads.
fn read_only_warning(directory: &Path) -> Option<String> {
    (access(directory, Access::WRITE_OK) == Err(Errno::ROFS)).then(|| format!(
        "{} is on a read-only file system, so --execute fails. Copy the whole directory to another disk with `cp -a`, and name the copy \
         instead. Do not leave it out: it may have the newest records",
        directory.display()
    ))
}

fn new_log_bytes(plan: &Plan) -> u64 {
    let kept = &plan.source().inspection;
    let segments: u64 =
        kept.log.segments.iter().map(|it| it.whole_bytes.saturating_sub(it.skipped_bytes)).sum();
    let snapshots = kept_snapshots(kept);
    let sizes = snapshots.iter().map(|(_, path)| fs::metadata(path).map_or(0, |it| it.len()));
    // The snapshot with the raised numbers is about as large as the last one.
    let raised = sizes.clone().next_back().filter(|_| !plan.may_lose.is_empty());
    segments + sizes.chain(raised).sum::<u64>()
}

fn files_bytes(dir: &Path) -> u64 {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let files = entries.filter_map(|it| fs::metadata(it.path()).ok()).filter(|it| it.is_file());
    files.map(|it| it.len()).sum()
}

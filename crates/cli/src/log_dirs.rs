//! Paths in `log.dirs` and `metadata.log.dir` that do not name what the operator means.

use crate::failure::Failure;
use quorate_config::StorageConfig;
use quorate_storage::{
    Disk, FileDisk, META_PROPERTIES, METADATA_DIR, MetaProperties, parse_segment_file_name,
    parse_snapshot_file_name,
};
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Linux follows this many links in one path.
const LINKS_MAX: usize = 40;
/// A controller writes this file into its directories without the metadata log. It has the path of the one with the log.
const LOG_ELSEWHERE: &str = "quorate.log-elsewhere";

/// Call this before any other check of the directories: those would advise to format them, or to move the only log away.
pub fn check(config: &StorageConfig) -> Result<(), Failure> {
    check_none_hangs(all_of(config))?;
    check_paths(config)
}

/// The same for a server. It waits for its own disk, and does without that of its broker.
pub fn check_paths(config: &StorageConfig) -> Result<(), Failure> {
    config.log_dirs.iter().try_for_each(|it| check_not_the_log(it))?;
    check_distinct(config)?;
    check_log_is_here(config)
}

/// The directories of a node, with those of a combined node's broker.
pub fn all_of(config: &StorageConfig) -> impl Iterator<Item = &PathBuf> {
    config.log_dirs.iter().chain(config.combined.iter().flat_map(|it| &it.broker_dirs))
}

/// The first log directory that gives no response within the timeout for files.
pub fn hanging_directory<'a>(dirs: impl IntoIterator<Item = &'a PathBuf>) -> Option<&'a PathBuf> {
    let hangs = |dir: &&PathBuf| {
        let read = quorate_security::files::read(&dir.join(META_PROPERTIES));
        read.is_err_and(|it| it.kind() == std::io::ErrorKind::TimedOut)
    };
    dirs.into_iter().find(hangs)
}

/// For a command that would otherwise wait for such a directory without a message.
pub fn check_none_hangs<'a>(dirs: impl IntoIterator<Item = &'a PathBuf>) -> Result<(), Failure> {
    hanging_directory(dirs).map_or(Ok(()), |dir| {
        Err(Failure::failed(format!("{} hangs. Repair or replace that disk first", dir.display())))
    })
}

/// For a start, once it has the lock. `format` makes all of a node's directories alike, so voters would begin an empty quorum in any of
/// them. This marks the node's directories without the log.
pub fn mark_other_directories(config: &StorageConfig) {
    let own = &config.metadata_dir;
    // Without the mark, a later loss of this log is reported like any other.
    let _ = std::fs::remove_file(own.join(LOG_ELSEWHERE));
    let owner = |dir: &Path| {
        MetaProperties::load(&FileDisk, dir).ok().flatten().map(|it| (it.cluster_id, it.node_id))
    };
    let Some(node) = owner(own).filter(|it| it.1 == config.node_id) else { return };
    let others =
        config.log_dirs.iter().filter(|it| *it != own && owner(it).as_ref() == Some(&node));
    for dir in others.filter(|it| !has_log_files(&it.join(METADATA_DIR))) {
        // A controller needs nothing else of that directory, so it may be read-only.
        let _ = std::fs::write(dir.join(LOG_ELSEWHERE), format!("{}\n", own.display()));
    }
}

/// The marks in the node's directories, and where each says that the log is.
fn marks(dirs: &[PathBuf]) -> impl Iterator<Item = (PathBuf, PathBuf)> {
    dirs.iter().filter_map(|dir| {
        let mark = dir.join(LOG_ELSEWHERE);
        let named = std::fs::read_to_string(&mark).ok()?;
        Some((mark, named.trim_end_matches('\n').into()))
    })
}

/// Refuses a metadata directory without a log if the node has kept that in another one.
fn check_log_is_here(config: &StorageConfig) -> Result<(), Failure> {
    let own = &config.metadata_dir;
    let elsewhere =
        marks(&config.log_dirs).find(|(mark, named)| named != own || mark.parent() == Some(own));
    match elsewhere.filter(|_| !has_log_files(&own.join(METADATA_DIR))) {
        Some((mark, former)) => Err(missing_log(own, &mark, &former)),
        None => Ok(()),
    }
}

/// For `format`, if an unformatted metadata directory could begin a quorum. Fails if this node has had a log.
pub fn check_never_had_log(config: &StorageConfig) -> Result<(), Failure> {
    marks(&config.log_dirs)
        .next()
        .map_or(Ok(()), |(mark, former)| Err(missing_log(&config.metadata_dir, &mark, &former)))
}

/// For `fsck`. Fails if a controller has run with these directories, and has kept its log in none of them.
pub fn check_log_is_among(dirs: &[PathBuf]) -> Result<(), Failure> {
    let is_given = |named: &PathBuf| {
        dirs.iter().any(|it| it == named || has_log_files(&it.join(METADATA_DIR)))
    };
    marks(dirs).find(|(_, named)| !is_given(named)).map_or(Ok(()), |(mark, named)| {
        Err(Failure::failed(format!(
            "{} says that this node has kept its metadata log in {}. It does not start without that directory. Mount it, and name it here too",
            mark.display(),
            named.display()
        )))
    })
}

fn missing_log(own: &Path, mark: &Path, former: &Path) -> Failure {
    Failure::usage(format!(
        "{} has no metadata log. This node has kept that in {}. Mount that disk, and name it in metadata.log.dir. Or move all its content \
         here, with {META_PROPERTIES}, and take it out of the configuration. Only if it is lost for good, delete {}, and see \"A disk is \
         lost\" in docs/guide/drills.md",
        own.display(),
        former.display(),
        mark.display()
    ))
}

fn has_log_files(dir: &Path) -> bool {
    let is_of_log = |name: &String| {
        parse_segment_file_name(name).is_some() || parse_snapshot_file_name(name).is_some()
    };
    FileDisk.list(dir).is_ok_and(|it| it.iter().any(is_of_log))
}

/// Refuses the folder of a log. It looks unformatted, so `format` would begin an empty quorum in it.
fn check_not_the_log(dir: &Path) -> Result<(), Failure> {
    if dir.join(META_PROPERTIES).exists() || !has_log_files(dir) {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "{} has segments or snapshots, so it is the folder of a log. In log.dirs and metadata.log.dir, name the directory that contains \
         {METADATA_DIR} and {META_PROPERTIES}. Do not format anything",
        dir.display()
    )))
}

/// Refuses two log directories that have, or would have, the same `__cluster_metadata-0`, because of a link or a second mount.
fn check_distinct(config: &StorageConfig) -> Result<(), Failure> {
    let mut known = BTreeMap::new();
    for dir in &config.log_dirs {
        let Some(place) = Place::of(&dir.join(METADATA_DIR)) else { continue };
        if let Some(first) = known.insert(place, dir) {
            return Err(Failure::usage(format!(
                "the log directories {} and {} are the same directory, or share one {METADATA_DIR}, because of a link or a mount. \
                 Use only one of these names in log.dirs and metadata.log.dir. Do not move or delete any files",
                first.display(),
                dir.display()
            )));
        }
    }
    Ok(())
}

/// Where a path leads, also if its end does not exist yet.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    /// The device and the inode of the last part that exists.
    existing: (u64, u64),
    missing: PathBuf,
}

impl Place {
    /// `None` for a loop of links.
    fn of(path: &Path) -> Option<Place> {
        let mut path = std::path::absolute(path).ok()?;
        for _ in 0..LINKS_MAX {
            let last = path.ancestors().find(|it| it.symlink_metadata().is_ok())?;
            let missing = path.strip_prefix(last).ok()?.to_owned();
            if let Ok(found) = last.metadata() {
                return Some(Place { existing: (found.dev(), found.ino()), missing });
            }
            // `format` may create the target of this link.
            path = last.parent()?.join(last.read_link().ok()?).join(missing);
        }
        None
    }
}

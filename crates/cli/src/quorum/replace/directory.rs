//! The directories of the controller that lost its disk: what they hold, what is set aside, who owns them.

use crate::failure::Failure;
use quorate_base::UtcDate;
use quorate_config::StorageConfig;
use quorate_inspect::{InspectOptions, Inspection, inspect};
use quorate_server::driver::clock::wall_ms;
use quorate_storage::{
    BOOTSTRAP_CHECKPOINT, COMMITTED, COPY_MANIFEST, DISPLACED, Disk, FileDisk, LOCK,
    META_PROPERTIES, METADATA_DIR, MetaProperties, StorageError, VOTE, lock_holder,
};
use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

/// The files that tie a directory to this voter. The metadata log is moved last, so that no controller starts on a
/// directory whose move was interrupted.
const IDENTITY: [&str; 6] =
    [META_PROPERTIES, VOTE, COMMITTED, BOOTSTRAP_CHECKPOINT, DISPLACED, METADATA_DIR];

/// A controller's directories as they are now.
pub struct Directories {
    /// The directory of the metadata log.
    pub metadata: PathBuf,
    /// Its `meta.properties`.
    pub meta: Option<MetaProperties>,
    /// What its metadata log holds; `None`: there is none.
    pub log: Option<Inspection>,
    /// The process that uses the directory.
    pub holder: Option<String>,
}

impl Directories {
    /// Reads them. Refuses if they do not look like a lost disk.
    pub fn read(config: &StorageConfig) -> Result<Directories, Failure> {
        let metadata = config.metadata_dir.clone();
        for other in config.log_dirs.iter().filter(|it| **it != metadata) {
            if other.join(METADATA_DIR).is_dir() {
                return Err(refused(format!(
                    "{} is to hold the metadata log, but {} holds one: the disk may not be lost at all. \
                     Compare them with `quorate fsck {} {}`. If the second one is the controller's log, set \
                     metadata.log.dir={}; else move it out of log.dirs",
                    metadata.display(),
                    other.join(METADATA_DIR).display(),
                    metadata.display(),
                    other.display(),
                    other.display()
                )));
            }
        }
        let meta = load(&metadata)?;
        let has_log = metadata.join(METADATA_DIR).is_dir();
        if !has_log && let Ok(target) = metadata.join(METADATA_DIR).read_link() {
            return Err(refused(format!(
                "{} is a link to {}, which is missing. Mount that disk. If it is lost, move {} away, and run this again",
                metadata.join(METADATA_DIR).display(),
                target.display(),
                metadata.display()
            )));
        }
        let log = has_log.then(|| inspect(&InspectOptions::of(&metadata)).with_trial_start());
        let holder = lock_holder(&metadata.join(LOCK)).unwrap_or_default();
        Ok(Directories { metadata, meta, log, holder })
    }
}

/// The `meta.properties` of a directory. A damaged one counts as missing: it is set aside with the rest.
fn load(dir: &Path) -> Result<Option<MetaProperties>, Failure> {
    match MetaProperties::load(&FileDisk, dir) {
        Err(StorageError::DamagedProperties { .. }) => Ok(None),
        other => Ok(other?),
    }
}

/// Refuses a backup, and a directory of another node. A directory of another cluster needs the operator's confirmation.
pub fn check_owners(
    config: &StorageConfig,
    wanted: &str,
    is_confirmed: bool,
) -> Result<(), Failure> {
    for path in &config.log_dirs {
        let (id, dir) = (config.node_id, path.display());
        if path.join(COPY_MANIFEST).exists() {
            return Err(refused(format!(
                "{dir} is a backup. Give the controller a directory of its own: check log.dirs"
            )));
        }
        let Some(MetaProperties { node_id: owner, cluster_id: found, .. }) = load(path)? else {
            continue;
        };
        if owner != id {
            return Err(refused(format!(
                "{dir} belongs to node {owner}, but node.id is {id}; check log.dirs and node.id. Do not edit meta.properties"
            )));
        }
        if found != wanted && !is_confirmed {
            return Err(refused(format!(
                "{dir} belongs to cluster {found}, the running quorum to {wanted}. If the directory was \
                 formatted with a wrong cluster id, add --cluster-id {wanted}: it is then set aside and \
                 formatted again"
            )));
        }
    }
    Ok(())
}

/// Whether the directory was formatted with another cluster id.
pub fn of_other_cluster(dir: &Path, cluster_id: &str) -> bool {
    load(dir).ok().flatten().is_some_and(|it| it.cluster_id != cluster_id)
}

/// Moves the files that identify the controller out of its directories, and returns their new location. Nothing is
/// deleted.
pub fn set_aside(config: &StorageConfig, cluster_id: &str) -> Result<Vec<PathBuf>, Failure> {
    let mut moved = Vec::new();
    for dir in &config.log_dirs {
        if *dir != config.metadata_dir && !of_other_cluster(dir, cluster_id) {
            continue;
        }
        let stays = log_folder_stays(&dir.join(METADATA_DIR))?;
        let moves = |name: &&str| {
            dir.join(name).symlink_metadata().is_ok() && !(stays && *name == METADATA_DIR)
        };
        let names: Vec<&str> = IDENTITY.into_iter().filter(moves).collect();
        if names.is_empty() {
            continue;
        }
        // No controller may start on it meanwhile.
        let _lock = FileDisk.lock(&dir.join(LOCK))?;
        let to = folder_for(dir, names[0]).map_err(|(path, error)| {
            Failure::failed(format!(
                "cannot create {}: {error}; nothing was changed",
                path.display()
            ))
        })?;
        for name in names.iter().filter(|name| dir.join(name).symlink_metadata().is_ok()) {
            fs::rename(dir.join(name), to.join(name)).map_err(|error| {
                let (from, to) = (dir.join(name), to.display());
                Failure::failed(format!("cannot move {} to {to}: {error}", from.display()))
            })?;
        }
        // A user may be allowed to create a folder there, but not to read the list.
        if let Some(Ok(parent)) = to.parent().map(fs::File::open) {
            parent.sync_all()?;
        }
        for changed in [dir.as_path(), to.as_path()] {
            fs::File::open(changed).and_then(|it| it.sync_all())?;
        }
        moved.push(to);
    }
    Ok(moved)
}

/// A log folder without files stays: it may be the new disk, mounted or linked there. Fails if it has files and cannot be moved.
fn log_folder_stays(folder: &Path) -> Result<bool, Failure> {
    let Ok(files) = FileDisk.list(folder) else { return Ok(false) };
    if files.is_empty() {
        return Ok(true);
    }
    // The folder has files, so this removes nothing. The error shows whether it is a mount point.
    match fs::remove_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::ResourceBusy => Err(refused(format!(
            "{} is a mount point, and cannot be moved. Move its files to another directory, and run this again",
            folder.display()
        ))),
        _ => Ok(false),
    }
}

/// Makes a folder and moves the first file there. The folder is next to the directory. It is inside if the directory is
/// a separate disk, or if its parent is not writable.
fn folder_for(dir: &Path, first: &str) -> Result<PathBuf, (PathBuf, io::Error)> {
    let root = fs::canonicalize(dir).unwrap_or_else(|_| dir.to_owned());
    let name = root.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let stamp = stamp();
    let inside = root.join(format!("replaced-{stamp}"));
    let beside = root.parent().map(|it| it.join(format!("{name}.replaced-{stamp}")));
    let mut failed = None;
    for folder in beside.into_iter().chain([inside]) {
        // The log has secrets, and may leave the directory that has protected them.
        let moved = fs::DirBuilder::new()
            .mode(0o700)
            .create(&folder)
            .and_then(|()| fs::rename(root.join(first), folder.join(first)));
        match moved {
            Ok(()) => return Ok(folder),
            Err(error) => {
                // Empty: the move did not succeed.
                let _ = fs::remove_dir(&folder);
                failed = Some((folder, error));
            }
        }
    }
    Err(failed.expect("at least one folder was tried"))
}

/// `20261122T201500Z`.
fn stamp() -> String {
    let UtcDate { year, month, day, hour, minute, second, .. } = UtcDate::from_ms(wall_ms());
    format!("{year:04}{month:02}{day:02}T{hour:02}{minute:02}{second:02}Z")
}

/// The owners of the directories before they are formatted.
pub struct Owners(Vec<(PathBuf, u32, u32)>);

impl Owners {
    /// Reads the owner of each directory, or of the nearest folder above it that exists.
    pub fn of(config: &StorageConfig) -> Owners {
        let owner = |dir: &PathBuf| {
            let found = dir.ancestors().find_map(|it| fs::metadata(it).ok())?;
            Some((dir.clone(), found.uid(), found.gid()))
        };
        Owners(config.log_dirs.iter().filter_map(owner).collect())
    }

    /// Gives the files that root has written to these owners. The service would fail on files that it cannot write.
    pub fn give_back(&self) -> Result<(), Failure> {
        for (dir, uid, gid) in self.0.iter().filter(|(_, uid, _)| *uid != 0) {
            let files = [META_PROPERTIES, BOOTSTRAP_CHECKPOINT, LOCK].map(|name| dir.join(name));
            let is_roots = |path: &&PathBuf| fs::metadata(path).is_ok_and(|it| it.uid() == 0);
            for path in std::iter::once(dir).chain(&files).filter(is_roots) {
                chown(path, Some(*uid), Some(*gid)).map_err(|error| {
                    Failure::failed(format!(
                        "cannot give {} to user {uid}: {error}",
                        path.display()
                    ))
                })?;
            }
        }
        Ok(())
    }
}

/// A refusal that protects data.
pub fn refused(why: impl std::fmt::Display) -> Failure {
    Failure { message: format!("refused, nothing was changed: {why}"), exit_code: 3 }
}

#[cfg(test)]
#[test]
fn new_disk_of_the_log_stays_in_place() {
    let home = tempfile::tempdir().unwrap();
    let [dir, disk, file] = ["data", "disk", "file"].map(|name| home.path().join(name));
    [&dir, &disk].into_iter().for_each(|it| fs::create_dir(it).unwrap());
    std::os::unix::fs::symlink(&disk, dir.join(METADATA_DIR)).unwrap();
    fs::write(dir.join(VOTE), "old").unwrap();
    let text = "process.roles=controller\nnode.id=1\nlisteners=C://a:1\ncontroller.listener.names=C\ncontroller.quorum.voters=1@a:1";
    fs::write(&file, format!("{text}\nlog.dirs={}", dir.display())).unwrap();
    let config =
        StorageConfig::from_properties(&quorate_storage::read_properties(&file).unwrap()).unwrap();
    let moved = set_aside(&config, "cluster").unwrap();
    assert!(moved[0].join(VOTE).is_file());
    assert_eq!(fs::read_link(dir.join(METADATA_DIR)).unwrap(), disk);
}

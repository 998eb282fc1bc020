//! Looks at a node's directories, if they are on this machine. Nothing is written.

use nix::unistd::{AccessFlags, access};
use quorate_config::ServerConfig;
use quorate_ops::migration::{Directory, DirectoryIdentity};
use quorate_storage::{DiskSpace, FileDisk, LOCK, METADATA_DIR, MetaProperties, lock_holder};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The node's directories that exist here.
pub fn directories(config: &ServerConfig) -> BTreeMap<PathBuf, Directory> {
    let all = config.log_dirs.iter().chain([&config.metadata_dir]);
    all.filter(|dir| dir.is_dir()).map(|dir| (dir.clone(), look_at(dir))).collect()
}

fn look_at(dir: &Path) -> Directory {
    let wanted = AccessFlags::R_OK | AccessFlags::W_OK | AccessFlags::X_OK;
    let log = dir.join(METADATA_DIR);
    let identity = MetaProperties::load(&FileDisk, dir).map(|meta| {
        meta.map(|MetaProperties { cluster_id, node_id, directory_id }| DirectoryIdentity {
            cluster_id,
            node_id,
            directory_id,
        })
    });
    Directory {
        denied: denied(dir, wanted).or_else(|| denied(&log, wanted)),
        identity: identity.map_err(|error| error.to_string()),
        log_bytes: log.is_dir().then(|| bytes_in(&log)),
        free_bytes: DiskSpace::of(dir).ok().map(|it| it.free_bytes),
        is_unused: matches!(lock_holder(&dir.join(LOCK)), Ok(None)),
    }
}

/// The first thing that this user may not read or write.
fn denied(path: &Path, wanted: AccessFlags) -> Option<String> {
    if path.exists()
        && let Err(why) = access(path, wanted)
    {
        return Some(format!("{}: {}", path.display(), why.desc()));
    }
    let entries = std::fs::read_dir(path).ok()?;
    entries.flatten().filter(|entry| entry.path().is_file()).find_map(|entry| {
        let why = access(&entry.path(), AccessFlags::R_OK | AccessFlags::W_OK).err()?;
        Some(format!("{}: {}", entry.path().display(), why.desc()))
    })
}

fn bytes_in(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.metadata().ok()).map(|metadata| metadata.len()).sum()
}

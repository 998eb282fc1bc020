//! Where a path really leads. Tools ask that before they create a folder of their own.

use crate::METADATA_DIR;
use std::path::{Component, Path, PathBuf};

/// Every log directory that a broker has used contains this file.
const FILE_OF_BROKERS: &str = "recovery-point-offset-checkpoint";

/// The absolute path without links and `..`. Its last parts need not exist.
pub fn real_path(path: &Path) -> PathBuf {
    let mut real = PathBuf::new();
    for part in absolute(path).components() {
        match part {
            Component::ParentDir => _ = real.pop(),
            _ => real.push(part),
        }
        real = real.canonicalize().unwrap_or(real);
    }
    real
}

/// Whether this folder, or a missing parent of it, would be in a metadata log or in a broker's log directory. Another folder there
/// can keep the node from starting.
pub fn is_among_logs(folder: &Path) -> bool {
    let folder = absolute(folder);
    let is_log = |it: &Path| it.ends_with(METADATA_DIR) || it.join(FILE_OF_BROKERS).exists();
    let created = folder.ancestors().filter(|it| *it == folder || !it.exists());
    // The log's folder may be a link to one with another name.
    folder.iter().any(|name| name == METADATA_DIR)
        || created.map(real_path).any(|it| it.ancestors().any(is_log))
}

fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

#[cfg(test)]
#[test]
fn links_and_dots_hide_no_log() {
    use std::{fs, os::unix::fs::symlink};
    let temp = tempfile::tempdir().unwrap();
    let at = |path: &str| temp.path().join(path);
    fs::create_dir_all(at("broker/t-0")).unwrap();
    fs::create_dir_all(at("node").join(METADATA_DIR)).unwrap();
    fs::write(at("broker").join(FILE_OF_BROKERS), "").unwrap();
    symlink(at("broker/t-0"), at("partition")).unwrap();
    symlink(at("node").join(METADATA_DIR), at("log")).unwrap();
    symlink(at("node"), at("broker/elsewhere")).unwrap();
    let inside = ["broker", "broker/t-0/../copy", "broker/new/../../copy", "partition/../copy"];
    for path in inside.into_iter().chain(["new/../broker/copy", "log/new/copy"]) {
        assert!(is_among_logs(&at(path)), "{path}");
    }
    for path in ["copy", "node/copy", "broker/../copy", "log/../copy", "broker/elsewhere/copy"] {
        assert!(!is_among_logs(&at(path)), "{path}");
    }
}

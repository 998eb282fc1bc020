//! Reads and writes properties files: a node's `server.properties`, a client's `--command-config`.

use crate::{Disk, FileDisk};
use quorate_config::{Properties, PropertiesError};
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Reads a properties file.
pub fn read_properties(path: &Path) -> Result<Properties, PropertiesError> {
    let file = path.display().to_string();
    match std::fs::read(path) {
        Ok(bytes) => Properties::parse(&bytes, &file),
        Err(why) => Err(PropertiesError::Unreadable { file, why }),
    }
}

/// Replaces a properties file in one step, durably. It may have passwords, so only its owner can read it, from its first byte on.
pub fn write_properties(path: &Path, properties: &Properties, comment: &str) -> io::Result<()> {
    let new = path.with_extension("properties.new");
    // A leftover may have other permissions. If it cannot be removed, the next line fails.
    let _ = std::fs::remove_file(&new);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&new)?;
    file.write_all(format!("# {comment}\n{}", properties.text()).as_bytes())?;
    file.sync_all()?;
    std::fs::rename(new, path)?;
    let dir = path.parent().filter(|it| !it.as_os_str().is_empty());
    FileDisk.sync_dir(dir.unwrap_or(Path::new(".")))
}

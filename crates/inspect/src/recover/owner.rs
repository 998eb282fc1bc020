//! Keeps the owner of a node's files. Operators run `recover` as root, and the node's service could not write to files
//! that belong to root.

use super::execute::ExecuteError;
use quorate_storage::{META_PROPERTIES, METADATA_DIR};
use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::Path;

/// A user and a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Owner {
    user: u32,
    group: u32,
}

impl Owner {
    /// The first owner of these that is not root. The directory itself may be a mount point, and root may have written a lost
    /// `meta.properties` again.
    pub fn of(directory: &Path) -> Result<Owner, ExecuteError> {
        let inside = [META_PROPERTIES, METADATA_DIR].map(|it| fs::metadata(directory.join(it)));
        let of_service = inside.into_iter().flatten().find(|it| it.uid() != 0);
        let found = of_service.map_or_else(|| fs::metadata(directory), Ok);
        let found = found.map_err(|error| ExecuteError::io("look at", directory, error))?;
        Ok(Owner { user: found.uid(), group: found.gid() })
    }

    /// Changes the owner of a file, or of a directory with its content.
    pub fn take(self, path: &Path) -> Result<(), ExecuteError> {
        self.take_all(path).map_err(|error| ExecuteError::io("change the owner of", path, error))
    }

    fn take_all(self, path: &Path) -> io::Result<()> {
        let found = fs::symlink_metadata(path)?;
        if found.uid() != self.user {
            lchown(path, Some(self.user), Some(self.group))?;
        }
        if found.is_dir() {
            for entry in fs::read_dir(path)? {
                self.take_all(&entry?.path())?;
            }
        }
        Ok(())
    }
}

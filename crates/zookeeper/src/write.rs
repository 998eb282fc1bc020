//! Changes of znodes.

/// One operation of a transaction in ZooKeeper. Paths are relative to the chroot. With a version, the whole transaction fails
/// if the znode has another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Changes nothing.
    Check { path: String, version: i32 },
    /// Creates a persistent znode. If it is sequential, ZooKeeper appends a number to its name.
    Create { path: String, data: Vec<u8>, is_sequential: bool },
    /// Replaces the data of a znode.
    Set { path: String, data: Vec<u8>, version: Option<i32> },
    /// Deletes a znode that has no children.
    Delete { path: String, version: Option<i32> },
}

impl Write {
    /// The path of its znode.
    pub fn path(&self) -> &str {
        match self {
            Write::Check { path, .. }
            | Write::Create { path, .. }
            | Write::Set { path, .. }
            | Write::Delete { path, .. } => path,
        }
    }
}

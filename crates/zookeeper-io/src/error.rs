//! Why a request to ZooKeeper failed.

/// Why a request to ZooKeeper failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// There is no usable connection. A write may or may not have happened. Open another session.
    #[error("{0}")]
    Connection(String),
    /// TLS or the login failed. Another attempt fails as well, until the settings of one side change.
    #[error("{0}")]
    Access(String),
    /// ZooKeeper rejected one operation, and has changed nothing. The session can still be used.
    #[error("ZooKeeper rejects the request for {path}: {why}")]
    Rejected {
        /// The position of the operation in its request.
        index: usize,
        /// Its znode, below the chroot.
        path: String,
        why: Rejection,
    },
}

/// ZooKeeper's reason for rejecting an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    #[error("the znode or its parent does not exist")]
    NoNode,
    #[error("the znode exists")]
    NodeExists,
    #[error("the znode was changed after it was read")]
    BadVersion,
    #[error("the znode has children")]
    NotEmpty,
    #[error("its ACL does not allow it for this login")]
    NoAuth,
    #[error("it exceeds a quota")]
    QuotaExceeded,
    #[error("its new ACL is not valid: zookeeper.set.acl=true needs a login")]
    InvalidAcl,
    /// Holds ZooKeeper's error code.
    #[error("error {0}")]
    Other(i32),
}

impl Rejection {
    pub(crate) fn from_code(code: i32) -> Rejection {
        match code {
            -101 => Rejection::NoNode,
            -102 => Rejection::NoAuth,
            -103 => Rejection::BadVersion,
            -110 => Rejection::NodeExists,
            -111 => Rejection::NotEmpty,
            -114 => Rejection::InvalidAcl,
            -125 => Rejection::QuotaExceeded,
            other => Rejection::Other(other),
        }
    }
}

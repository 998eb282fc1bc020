//! ZooKeeper's own ACLs: who may change a cluster's znodes.

use crate::znodes::path;
use std::collections::BTreeMap;
use std::fmt;

/// A client's identity in ZooKeeper, for example `sasl:kafka`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The kind of proof: `sasl`, `x509`, `ip`; or `world` for everybody.
    pub scheme: String,
    pub name: String,
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.scheme, self.name)
    }
}

/// An entry of a znode's ACL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// One bit for each right.
    pub rights: i32,
    pub to: Identity,
}

impl Grant {
    /// The right to read a znode.
    pub const READ: i32 = 1;
    /// All rights.
    pub const ALL: i32 = 31;
    /// The rights to write a znode, and to create and delete its children.
    const CHANGE: i32 = 2 | 4 | 8;
}

/// The ACLs of a cluster, and the client that has read them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rights {
    /// The ACLs of [`Rights::PATHS`]. One that the client may not read is empty.
    pub acls: BTreeMap<String, Vec<Grant>>,
    /// The client's identities; `None` if ZooKeeper does not report them.
    pub identities: Option<Vec<Identity>>,
}

impl Rights {
    /// Znodes that every controller changes. Their ACLs are assumed for all other znodes.
    pub const PATHS: [&str; 3] = ["/", path::CONTROLLER_EPOCH, path::TOPICS];

    /// The first znode that the client may not change, and the identities that may. If the client's identities are unknown, only
    /// the rights of everybody count.
    pub fn first_forbidden(&self) -> Option<(&str, Vec<&Identity>)> {
        let own = self.identities.as_deref().unwrap_or_default();
        if own.iter().any(|it| it.scheme == "super") {
            return None;
        }
        self.acls.iter().find_map(|(path, acl)| {
            let applying = acl.iter().filter(|it| it.to.scheme == "world" || own.contains(&it.to));
            let rights = applying.fold(0, |rights, it| rights | it.rights);
            let owners = acl.iter().filter(|it| it.rights & Grant::CHANGE == Grant::CHANGE);
            (rights & Grant::CHANGE != Grant::CHANGE)
                .then(|| (path.as_str(), owners.map(|it| &it.to).collect()))
        })
    }

    /// The client's identities from a password or a certificate.
    pub fn logins(&self) -> Vec<&Identity> {
        self.identities.iter().flatten().filter(|it| it.scheme != "ip").collect()
    }
}

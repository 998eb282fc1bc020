//! ZooKeeper's own ACLs: who may change a cluster's znodes.

use crate::znodes::path;
use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;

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

impl Identity {
    /// Whether an ACL for this identity applies to that client. An address may have the length of a subnet.
    fn includes(&self, client: &Identity) -> bool {
        let bits = |it: &str| it.parse().ok().map(Ipv4Addr::to_bits);
        let is_in_subnet = || {
            let (net, length) = self.name.split_once('/')?;
            let differing = bits(net)? ^ bits(&client.name)?;
            Some(differing.leading_zeros() >= length.parse().ok()?)
        };
        self == client
            || (self.scheme == "ip" && client.scheme == "ip" && is_in_subnet() == Some(true))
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

    /// The identities that may change a znode with this ACL.
    pub fn owners(acl: &[Grant]) -> Vec<&Identity> {
        let owning = acl.iter().filter(|it| it.rights & Grant::CHANGE == Grant::CHANGE);
        owning.map(|it| &it.to).collect()
    }
}

/// The ACLs of a cluster, and the client that has read them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rights {
    /// The ACLs of [`Rights::PATHS`]. One that the client may not read is empty.
    pub acls: BTreeMap<String, Vec<Grant>>,
    /// The client's identities; `None` if ZooKeeper does not report them.
    pub identities: Option<Vec<Identity>>,
    /// The logins of a broker that protects its znodes, from the ACL of its registration. Older znodes may still be open.
    pub brokers_logins: Vec<Identity>,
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
            let applying = acl
                .iter()
                .filter(|it| it.to.scheme == "world" || own.iter().any(|own| it.to.includes(own)));
            let rights = applying.fold(0, |rights, it| rights | it.rights);
            (rights & Grant::CHANGE != Grant::CHANGE).then(|| (path.as_str(), Grant::owners(acl)))
        })
    }

    /// The brokers' login, if the client has only other ones. The brokers could not use the znodes that such a client protects.
    pub fn other_login_of_brokers(&self) -> Option<&Identity> {
        let own = self.logins();
        // A super user may be an administrator who only runs a command.
        let fits = |it: &&Identity| it.scheme == "super" || self.brokers_logins.contains(it);
        let differs = !own.is_empty() && !own.iter().any(fits);
        self.brokers_logins.first().filter(|_| differs)
    }

    /// The client's identities from a password or a certificate.
    pub fn logins(&self) -> Vec<&Identity> {
        self.identities.iter().flatten().filter(|it| it.scheme != "ip").collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(text: &str) -> Identity {
        let (scheme, name) = text.split_once(':').unwrap();
        Identity { scheme: scheme.to_owned(), name: name.to_owned() }
    }

    #[test]
    fn acl_for_a_subnet_applies_to_its_addresses() {
        let may_change = |owner: &str| {
            let acl = vec![Grant { rights: Grant::ALL, to: identity(owner) }];
            let identities = Some(vec![identity("ip:10.1.2.3")]);
            let rights =
                Rights { acls: [("/".into(), acl)].into(), identities, ..Rights::default() };
            rights.first_forbidden().is_none()
        };
        assert_eq!(
            ["ip:10.1.2.3", "ip:10.0.0.0/8", "ip:0.0.0.0/0", "ip:10.1.2.3/32"].map(may_change),
            [true; 4]
        );
        assert_eq!(
            ["ip:10.0.0.0/16", "ip:10.1.2.3/33", "ip:x/8", "sasl:10.0.0.0/8"].map(may_change),
            [false; 4]
        );
    }

    #[test]
    fn brokers_login_is_compared_although_old_znodes_are_open() {
        let differs = |own: &str| {
            let (identities, brokers_logins) =
                (Some(vec![identity(own)]), vec![identity("sasl:kafka")]);
            Rights { identities, brokers_logins, ..Rights::default() }
                .other_login_of_brokers()
                .is_some()
        };
        assert!(!differs("super:admin"));
        assert_eq!(["sasl:other", "sasl:kafka", "ip:10.1.2.3"].map(differs), [true, false, false]);
    }
}

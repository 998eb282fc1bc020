//! Counts the connections of each network and of each principal, and knows who has most.

use quorate_metadata::Str;
use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;

/// Whom a connection is counted for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Owner {
    /// An address, or the network of an IPv6 client.
    Network(IpAddr),
    /// One address in the network of an IPv6 client. Many machines may share that.
    Host { network: IpAddr, address: IpAddr },
    /// An authenticated principal, at any address.
    Principal(Str),
    /// A principal without the permission of the cluster's nodes, at one address or in one network.
    UserAt(IpAddr, Str),
}

#[derive(Default)]
pub(super) struct Owners {
    connections: HashMap<Owner, BTreeSet<u64>>,
    by_count: BTreeSet<(usize, Owner)>,
}

impl Owners {
    pub(super) fn add(&mut self, owner: &Owner, connection: u64) {
        self.change(owner, |all| _ = all.insert(connection));
    }

    pub(super) fn remove(&mut self, owner: &Owner, connection: u64) {
        self.change(owner, |all| _ = all.remove(&connection));
    }

    fn change(&mut self, owner: &Owner, change: impl FnOnce(&mut BTreeSet<u64>)) {
        let connections = self.connections.entry(owner.clone()).or_default();
        let before = connections.len();
        change(connections);
        let now = connections.len();
        if now == 0 {
            self.connections.remove(owner);
        }
        if now != before {
            self.by_count.remove(&(before, owner.clone()));
            if now > 0 {
                self.by_count.insert((now, owner.clone()));
            }
        }
    }

    /// The number of connections of an owner.
    pub(super) fn count(&self, owner: &Owner) -> usize {
        self.connections.get(owner).map_or(0, BTreeSet::len)
    }

    /// Each owner with its connections, from the one that has most.
    pub(super) fn by_size(&self) -> impl Iterator<Item = (&Owner, &BTreeSet<u64>)> {
        self.by_count.iter().rev().filter_map(|(_, owner)| self.connections.get_key_value(owner))
    }
}

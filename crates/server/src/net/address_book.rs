//! The addresses of nodes. Each connection asks who has its address, so that must not depend on the number of nodes.

use quorate_base::NodeId;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;

/// The addresses of each node.
pub type Addresses = BTreeMap<NodeId, BTreeSet<IpAddr>>;

/// [`Addresses`], and how many nodes have each.
#[derive(Default)]
pub(super) struct AddressBook {
    by_node: Addresses,
    /// No count is 0.
    counts: HashMap<IpAddr, usize>,
}

impl AddressBook {
    pub(super) fn new(all: Addresses) -> AddressBook {
        let mut book = AddressBook::default();
        all.into_iter().for_each(|(node, addresses)| book.set(node, addresses));
        book
    }

    pub(super) fn by_node(&self) -> &Addresses {
        &self.by_node
    }

    /// How many nodes have this address.
    pub(super) fn count_at(&self, address: IpAddr) -> usize {
        self.counts.get(&address).copied().unwrap_or(0)
    }

    pub(super) fn set(&mut self, node: NodeId, addresses: BTreeSet<IpAddr>) {
        self.remove(node);
        addresses.iter().for_each(|it| *self.counts.entry(*it).or_default() += 1);
        self.by_node.insert(node, addresses);
    }

    /// Keeps only these nodes. New ones have no address yet.
    pub(super) fn set_nodes(&mut self, nodes: &BTreeSet<NodeId>) {
        let gone = Vec::from_iter(self.by_node.keys().copied().filter(|it| !nodes.contains(it)));
        gone.into_iter().for_each(|node| self.remove(node));
        nodes.iter().for_each(|node| _ = self.by_node.entry(*node).or_default());
    }

    fn remove(&mut self, node: NodeId) {
        for address in self.by_node.remove(&node).unwrap_or_default() {
            match self.count_at(address) {
                ..=1 => self.counts.remove(&address),
                count => self.counts.insert(address, count - 1),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::Prng;
    use std::time::Instant;

    fn address(number: u32) -> IpAddr {
        IpAddr::from(number.to_be_bytes())
    }

    #[test]
    fn counts_follow_any_changes() {
        let (mut book, mut prng) = (AddressBook::default(), Prng::new(1));
        for _ in 0..1000 {
            let [a, b, c, d] = [(); 4].map(|()| prng.below(5) as u8);
            match d {
                0 => book.set_nodes(&[a, b, c].map(|it| NodeId(it.into())).into()),
                _ => book.set(NodeId(a.into()), [b, c].map(|it| address(it.into())).into()),
            }
            for it in (0..5).map(address) {
                let expected = book.by_node().values().filter(|all| all.contains(&it)).count();
                assert_eq!(book.counts.get(&it).copied(), (expected > 0).then_some(expected));
            }
        }
    }

    #[test]
    fn more_nodes_make_no_question_slower() {
        let time = |nodes: u32| {
            let node = |it: u32| (NodeId(it as i32), [address(it)].into());
            let book = AddressBook::new((0..nodes).map(node).collect());
            let once = |_| {
                let began = Instant::now();
                assert_eq!((0..10).map(|it| book.count_at(address(it))).sum::<usize>(), 10);
                began.elapsed()
            };
            // The shortest of several times, because other processes may delay some.
            (0..50).map(once).min().expect("some")
        };
        assert!(time(10_000) < 50 * time(10));
    }
}

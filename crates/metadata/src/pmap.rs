//! The persistent ordered map that images are made of.
//!
//! It is a B+ tree whose nodes are shared between clones. A change copies the shared nodes on its path. The vectors in
//! nodes have no spare capacity, and a node that overflows at its end is split there. So keys in ascending order, like
//! offsets and partitions, fill their nodes. This and the larger nodes for plain values are its advantages over
//! existing crates.

mod cursor;
mod diff;
mod iter;
mod node;

pub use cursor::Cursor;

use node::{Inserted, Node};
use std::borrow::Borrow;
use std::fmt;
use std::ops::RangeBounds;
use std::sync::Arc;

/// A key whose values differ between two maps: `old` is `None` for an addition, `new` for a removal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Change<K, V> {
    pub key: K,
    /// Its value in the older map.
    pub old: Option<V>,
    /// Its value in the newer map.
    pub new: Option<V>,
}

/// An ordered map whose clones share their structure. Cloning is O(1). A change is O(log n) and does not affect other
/// clones.
pub struct PMap<K, V> {
    /// `None` exactly if the map is empty.
    root: Option<Arc<Node<K, V>>>,
    len: usize,
}

impl<K: Ord + Clone, V: Clone> PMap<K, V> {
    /// The empty map.
    pub const fn new() -> PMap<K, V> {
        PMap { root: None, len: 0 }
    }

    /// Number of entries, O(1).
    pub fn len(&self) -> usize {
        self.len
    }

    /// True if there is no entry.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The value of `key`.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.root.as_ref()?.get(key)
    }

    /// A cursor for many look-ups. It is fastest if consecutive keys are close to each other.
    pub fn cursor(&self) -> Cursor<'_, K, V> {
        Cursor::new(self.root.as_deref())
    }

    /// True if `key` has a value.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// The value of `key`, mutable. Other clones are not affected.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        // Checked first, because the descent copies shared nodes.
        if !self.contains_key(key) {
            return None;
        }
        self.get_mut_expected(key)
    }

    /// Like [`PMap::get_mut`], and faster if the key is there. If it is not, shared nodes are copied in vain.
    pub fn get_mut_expected<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        Arc::make_mut(self.root.as_mut()?).get_mut(key)
    }

    /// The value of `key`, inserted first if there is none.
    pub fn get_or_insert_with(&mut self, key: K, value: impl FnOnce() -> V) -> &mut V {
        if !self.contains_key(&key) {
            self.insert(key.clone(), value());
        }
        self.get_mut_expected(&key).expect("there was a value or it was just inserted")
    }

    /// Sets the value of `key` and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let Some(root) = &mut self.root else {
            self.root = Some(Arc::new(Node::leaf_of(key, value)));
            self.len = 1;
            return None;
        };
        match Arc::make_mut(root).insert(key, value) {
            Inserted::Replaced(old) => return Some(old),
            Inserted::Added => {}
            Inserted::Split(first, right) => {
                let left = Arc::clone(root);
                self.root = Node::branch_of(left, first, right).map(Arc::new);
            }
        }
        self.len += 1;
        None
    }

    /// Removes `key` and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        if !self.contains_key(key) {
            return None;
        }
        let value = Arc::make_mut(self.root.as_mut()?).remove(key)?;
        self.removed(1);
        Some(value)
    }

    /// Removes the entries from `low` to `high`, both included. If other clones have them too, this takes little more than the
    /// removal of one entry.
    pub fn remove_range(&mut self, low: &K, high: &K) {
        // Checked first, because the descent copies shared nodes.
        if low > high || self.range(low..=high).next().is_none() {
            return;
        }
        let Some(root) = &mut self.root else { return };
        let count = Arc::make_mut(root).remove_range(low, high);
        self.removed(count);
    }

    fn removed(&mut self, count: usize) {
        self.len -= count;
        if self.len == 0 {
            self.root = None;
        } else if let Some(only) = self.root.as_ref().and_then(|root| root.only_child()) {
            self.root = Some(only);
        }
    }

    /// All entries by ascending key.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        iter::Iter::all(self.root.as_deref())
    }

    /// All keys, ascending.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// All values by ascending key.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// The entries with keys in `range`, ascending.
    pub fn range<R: RangeBounds<K>>(&self, range: R) -> impl Iterator<Item = (&K, &V)> {
        iter::Iter::from(self.root.as_deref(), range.start_bound())
            .take_while(move |(key, _)| iter::is_before_end(*key, range.end_bound()))
    }

    /// The differences to `newer`, by ascending key. Shared parts are skipped.
    pub fn diff<'a>(
        &'a self,
        newer: &'a PMap<K, V>,
    ) -> impl Iterator<Item = Change<&'a K, &'a V>> + use<'a, K, V>
    where
        V: PartialEq,
    {
        diff::Diff::new(self.root.as_ref(), newer.root.as_ref())
    }

    /// True if both are the same value in memory, O(1). If false, they may still be equal.
    pub fn is_same(&self, other: &PMap<K, V>) -> bool {
        match (&self.root, &other.root) {
            (None, None) => true,
            (Some(a), Some(b)) => Arc::ptr_eq(a, b),
            _ => false,
        }
    }

    /// Panics if the tree is invalid; for tests.
    #[doc(hidden)]
    pub fn check(&self) {
        let counted = self.root.as_ref().map_or(0, |root| root.check(true).1);
        assert_eq!(counted, self.len);
    }
}

impl<K, V> Clone for PMap<K, V> {
    fn clone(&self) -> Self {
        PMap { root: self.root.clone(), len: self.len }
    }
}

impl<K: Ord + Clone, V: Clone> Default for PMap<K, V> {
    fn default() -> Self {
        PMap::new()
    }
}

impl<K: Ord + Clone + fmt::Debug, V: Clone + fmt::Debug> fmt::Debug for PMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// An ordered set whose clones share their structure.
#[derive(Clone)]
pub struct PSet<K: Ord + Clone>(PMap<K, ()>);

impl<K: Ord + Clone> PSet<K> {
    /// The empty set.
    pub fn new() -> PSet<K> {
        PSet(PMap::new())
    }

    /// Number of members, O(1).
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// True if there is no member.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// True if `key` is a member.
    pub fn contains(&self, key: &K) -> bool {
        self.0.contains_key(key)
    }

    /// Adds `key` if `member` is true, else removes it.
    pub fn set(&mut self, key: K, member: bool) {
        if member {
            self.0.insert(key, ());
        } else {
            self.0.remove(&key);
        }
    }

    /// Removes the members from `low` to `high`, both included.
    pub fn remove_range(&mut self, low: &K, high: &K) {
        self.0.remove_range(low, high);
    }

    /// All members, ascending.
    pub fn iter(&self) -> impl Iterator<Item = &K> {
        self.0.keys()
    }

    /// The members from `first` on, ascending.
    pub fn from(&self, first: K) -> impl Iterator<Item = &K> {
        self.0.range(first..).map(|(key, ())| key)
    }
}

impl<K: Ord + Clone> Default for PSet<K> {
    fn default() -> Self {
        PSet::new()
    }
}

impl<K: Ord + Clone + fmt::Debug> fmt::Debug for PSet<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

use std::borrow::Borrow;
use std::sync::Arc;

/// Size of a branch, and of a leaf with reference-counted values. Copying such a node accesses the counter of each
/// value, which is elsewhere in memory.
const FEW: usize = 16;
/// Size of a leaf with plain values, which can be copied as one block of memory.
const MANY: usize = 64;
/// Additional capacity of a full vector, instead of doubling it.
const SPARE: usize = 4;

/// A node of the tree. All leaves are at the same depth; no node is empty.
#[derive(Clone)]
pub(super) enum Node<K, V> {
    /// Entries by ascending key.
    Leaf(Vec<(K, V)>),
    /// Children by ascending key. The key of a child is a lower bound for its keys, and above all keys of the previous
    /// children.
    Branch(Vec<(K, Arc<Node<K, V>>)>),
}

pub(super) enum Inserted<K, V> {
    Replaced(V),
    Added,
    /// The node was full. Its upper part is now a separate node, which starts at the key.
    Split(K, Arc<Node<K, V>>),
}

/// The position of `key` among the entries, or where to insert it.
pub(super) fn find<K: Borrow<Q>, Q: Ord + ?Sized, V>(
    entries: &[(K, V)],
    key: &Q,
) -> Result<usize, usize> {
    entries.binary_search_by(|(it, _)| it.borrow().cmp(key))
}

/// The position of the child for `key`.
pub(super) fn child<K: Borrow<Q>, Q: Ord + ?Sized, V>(children: &[(K, V)], key: &Q) -> usize {
    children.partition_point(|(first, _)| first.borrow() <= key).saturating_sub(1)
}

/// Inserts without doubling the vector.
fn insert_at<T>(list: &mut Vec<T>, at: usize, item: T) {
    if list.len() == list.capacity() {
        list.reserve_exact(SPARE);
    }
    list.insert(at, item);
}

/// Splits a list that is too long. After an insertion at the end it is split there, so that it stays full. Otherwise it
/// is halved.
fn cut<T>(list: &mut Vec<T>, inserted_at: usize) -> Vec<T> {
    let at = match inserted_at + 1 == list.len() {
        true => list.len() - 1,
        false => list.len() / 2,
    };
    let upper = list.split_off(at);
    // `shrink_to_fit` would keep the larger block of the allocator, which is a sixth more for a leaf of partitions.
    let mut lower = Vec::with_capacity(at);
    lower.append(list);
    *list = lower;
    upper
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    const LEAF_MAX: usize = if size_of::<V>() == 0 { MANY } else { FEW };
    const BRANCH_MAX: usize = FEW;

    pub(super) fn leaf_of(key: K, value: V) -> Node<K, V> {
        Node::Leaf(vec![(key, value)])
    }

    /// A new root; `None` only if `left` is empty, which no node is.
    pub(super) fn branch_of(
        left: Arc<Node<K, V>>,
        first: K,
        right: Arc<Node<K, V>>,
    ) -> Option<Node<K, V>> {
        let of_left = left.first_key()?.clone();
        Some(Node::Branch(vec![(of_left, left), (first, right)]))
    }

    /// A lower bound for the keys of the node.
    fn first_key(&self) -> Option<&K> {
        match self {
            Node::Leaf(entries) => entries.first().map(|(key, _)| key),
            Node::Branch(children) => children.first().map(|(key, _)| key),
        }
    }

    fn len(&self) -> usize {
        match self {
            Node::Leaf(entries) => entries.len(),
            Node::Branch(children) => children.len(),
        }
    }

    fn max(&self) -> usize {
        match self {
            Node::Leaf(_) => Self::LEAF_MAX,
            Node::Branch(_) => Self::BRANCH_MAX,
        }
    }

    pub(super) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let entries = self.leaf(key);
        find(entries, key).ok().map(|at| &entries[at].1)
    }

    /// The leaf that contains `key`, if any does.
    pub(super) fn leaf<Q: Ord + ?Sized>(&self, key: &Q) -> &[(K, V)]
    where
        K: Borrow<Q>,
    {
        let mut node = self;
        loop {
            match node {
                Node::Leaf(entries) => return entries,
                Node::Branch(children) => node = &children[child(children, key)].1,
            }
        }
    }

    pub(super) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        match self {
            Node::Leaf(entries) => find(entries, key).ok().map(|at| &mut entries[at].1),
            Node::Branch(children) => {
                let at = child(children, key);
                Arc::make_mut(&mut children[at].1).get_mut(key)
            }
        }
    }

    pub(super) fn insert(&mut self, key: K, value: V) -> Inserted<K, V> {
        match self {
            Node::Leaf(entries) => {
                let at = match find(entries, &key) {
                    Ok(at) => {
                        return Inserted::Replaced(std::mem::replace(&mut entries[at].1, value));
                    }
                    Err(at) => at,
                };
                insert_at(entries, at, (key, value));
                if entries.len() <= Self::LEAF_MAX {
                    return Inserted::Added;
                }
                let upper = cut(entries, at);
                Inserted::Split(upper[0].0.clone(), Arc::new(Node::Leaf(upper)))
            }
            Node::Branch(children) => {
                let at = child(children, &key);
                if key < children[at].0 {
                    children[at].0 = key.clone();
                }
                let inserted = Arc::make_mut(&mut children[at].1).insert(key, value);
                let Inserted::Split(first, right) = inserted else { return inserted };
                insert_at(children, at + 1, (first, right));
                if children.len() <= Self::BRANCH_MAX {
                    return Inserted::Added;
                }
                let upper = cut(children, at + 1);
                Inserted::Split(upper[0].0.clone(), Arc::new(Node::Branch(upper)))
            }
        }
    }

    pub(super) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        match self {
            Node::Leaf(entries) => {
                let at = find(entries, key).ok()?;
                Some(entries.remove(at).1)
            }
            Node::Branch(children) => {
                let at = child(children, key);
                let below = Arc::make_mut(&mut children[at].1);
                let value = below.remove(key)?;
                if below.len() == 0 {
                    children.remove(at);
                } else if below.len() < below.max() / 4 {
                    Self::join(children, at);
                }
                Some(value)
            }
        }
    }

    /// Removes the entries from `low` to `high`, both included, and returns their number. Whole subtrees are not copied.
    pub(super) fn remove_range(&mut self, low: &K, high: &K) -> usize {
        match self {
            Node::Leaf(entries) => {
                let from = entries.partition_point(|(key, _)| key < low);
                let to = entries.partition_point(|(key, _)| key <= high);
                entries.drain(from..to).count()
            }
            Node::Branch(children) => {
                let (first, last) = (child(children, low), child(children, high));
                let mut removed = Arc::make_mut(&mut children[last].1).remove_range(low, high);
                if first < last {
                    removed += Arc::make_mut(&mut children[first].1).remove_range(low, high);
                    let inside = children.drain(first + 1..last);
                    removed += inside.map(|(_, node)| node.count()).sum::<usize>();
                }
                // The two children at the ends of the range are neighbours now.
                for at in [first + 1, first] {
                    match children.get(at).map(|(_, node)| (node.len(), node.max())) {
                        Some((0, _)) => drop(children.remove(at)),
                        Some((len, max)) if len < max / 4 => Self::join(children, at),
                        _ => {}
                    }
                }
                removed
            }
        }
    }

    fn count(&self) -> usize {
        match self {
            Node::Leaf(entries) => entries.len(),
            Node::Branch(children) => children.iter().map(|(_, node)| node.count()).sum(),
        }
    }

    /// Merges the small child at `at` with a neighbour, and halves the result if it is too long. A child without
    /// neighbours stays small, until its parent is merged or the root is removed.
    fn join(children: &mut Vec<(K, Arc<Node<K, V>>)>, at: usize) {
        let left = at.saturating_sub(1);
        if left + 1 >= children.len() {
            return;
        }
        let (_, right) = children.remove(left + 1);
        let right = Arc::unwrap_or_clone(right);
        let upper = match (Arc::make_mut(&mut children[left].1), right) {
            (Node::Leaf(entries), Node::Leaf(more)) => {
                entries.extend(more);
                let too_long = entries.len() > Self::LEAF_MAX;
                too_long.then(|| Node::Leaf(cut(entries, 0)))
            }
            (Node::Branch(entries), Node::Branch(more)) => {
                entries.extend(more);
                let too_long = entries.len() > Self::BRANCH_MAX;
                too_long.then(|| Node::Branch(cut(entries, 0)))
            }
            _ => unreachable!("all leaves are at the same depth"),
        };
        if let Some(upper) = upper {
            let first = upper.first_key().expect("half of too many is not empty").clone();
            children.insert(left + 1, (first, Arc::new(upper)));
        }
    }

    /// Follows branches with a single child down to the first other node.
    pub(super) fn only_child(&self) -> Option<Arc<Node<K, V>>> {
        match self {
            Node::Branch(children) if children.len() == 1 => {
                Some(children[0].1.only_child().unwrap_or_else(|| Arc::clone(&children[0].1)))
            }
            _ => None,
        }
    }

    /// Depth and number of entries. Asserts every rule of the tree.
    pub(super) fn check(&self, is_root: bool) -> (usize, usize) {
        assert!(self.len() > 0 && self.len() <= self.max());
        match self {
            Node::Leaf(entries) => {
                assert!(entries.is_sorted_by(|(a, _), (b, _)| a < b));
                (0, entries.len())
            }
            Node::Branch(children) => {
                assert!(!is_root || children.len() > 1, "a root with one child is removed");
                assert!(children.is_sorted_by(|(a, _), (b, _)| a < b));
                let mut sum = (0, 0);
                for (at, (first, node)) in children.iter().enumerate() {
                    assert!(node.first_key().is_some_and(|it| first <= it));
                    if let Some((next, _)) = children.get(at + 1) {
                        assert!(node.last_key().is_some_and(|it| it < next));
                    }
                    let (depth, count) = node.check(false);
                    assert!(at == 0 || depth == sum.0, "leaves at different depths");
                    sum = (depth, sum.1 + count);
                }
                (sum.0 + 1, sum.1)
            }
        }
    }

    fn last_key(&self) -> Option<&K> {
        match self {
            Node::Leaf(entries) => entries.last().map(|(key, _)| key),
            Node::Branch(children) => children.last()?.1.last_key(),
        }
    }
}

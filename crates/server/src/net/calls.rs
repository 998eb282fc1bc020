//! Limits the calls to other controllers that are under way. Each needs an open file, and requests can name any number of addresses.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, PoisonError};
use tokio::sync::oneshot;

/// Two places for each call that still connects. Seven voters that are all silent need fewer.
pub(super) const CALLS_MAX: usize = 64;

/// Calls that compete with each other for room.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Group {
    /// Checks of addresses that requests have named.
    Probes,
    /// All other calls to this address.
    To(String, u16),
}

/// The calls under way, the oldest of each group first. Dropping a sender ends its call.
#[derive(Default)]
pub(super) struct Calls(Mutex<BTreeMap<Group, VecDeque<oneshot::Sender<()>>>>);

impl Calls {
    /// Runs a call. `None` if it had to give way to a newer one: the oldest call of the largest group does.
    pub(super) async fn run<T>(&self, group: Group, call: impl Future<Output = T>) -> Option<T> {
        let ended = self.join(group);
        tokio::select! {
            biased;
            _ = ended => None,
            outcome = call => Some(outcome),
        }
    }

    fn join(&self, group: Group) -> oneshot::Receiver<()> {
        let mut groups = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        groups.retain(|_, calls| {
            calls.retain(|it| !it.is_closed());
            !calls.is_empty()
        });
        if groups.values().map(VecDeque::len).sum::<usize>() >= CALLS_MAX
            && let Some(largest) = groups.values_mut().max_by_key(|it| it.len())
        {
            largest.pop_front();
        }
        let (sender, ended) = oneshot::channel();
        groups.entry(group).or_default().push_back(sender);
        ended
    }
}

#[cfg(test)]
#[test]
fn probes_do_not_end_the_calls_to_a_voter() {
    let calls = Calls::default();
    let mut open = vec![calls.join(Group::To("voter".to_owned(), 9093))];
    open.extend((0..1_000).map(|_| calls.join(Group::Probes)));
    let runs =
        |it: &mut oneshot::Receiver<()>| it.try_recv() == Err(oneshot::error::TryRecvError::Empty);
    let running: Vec<bool> = open.iter_mut().map(runs).collect();
    assert!(running[0] && running[1_000]);
    assert_eq!(running.iter().filter(|it| **it).count(), CALLS_MAX);
}

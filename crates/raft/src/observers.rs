//! The observers of a leader: brokers, and controllers that are not voters.
//!
//! Senders choose their ids freely, so the number of observers in memory is limited. A new one takes the place of the one
//! that has been silent for longest. Real observers fetch at least every 500 ms, so fake observers are evicted first.

use crate::leader::Progress;
use quorate_base::{NodeId, ReplicaKey, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// An observer that has not fetched for this long is removed (as in Kafka).
const SESSION: Duration = Duration::from_secs(300);

/// The maximum number of observers in memory.
const OBSERVERS_MAX: usize = 10_000;

/// The progress of each observer, also by the time of its last fetch: every event looks for those that are gone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Observers {
    by_key: BTreeMap<ReplicaKey, (Time, Progress)>,
    by_last_fetch: BTreeSet<(Time, ReplicaKey)>,
    /// The same for each id, because a sender can give one id any number of directories.
    by_id: BTreeSet<(NodeId, Time, ReplicaKey)>,
}

impl Observers {
    pub fn get(&self, key: ReplicaKey) -> Option<&Progress> {
        self.by_key.get(&key).map(|(_, progress)| progress)
    }

    pub fn get_mut(&mut self, key: ReplicaKey) -> Option<&mut Progress> {
        self.by_key.get_mut(&key).map(|(_, progress)| progress)
    }

    /// All observers, by id and directory.
    pub fn values(&self) -> impl Iterator<Item = &Progress> {
        self.by_key.values().map(|(_, progress)| progress)
    }

    /// The observer with this id that fetched last.
    pub fn newest_with_id(&self, id: NodeId) -> Option<&Progress> {
        let end = (id, Time::from_nanos(u64::MAX), ReplicaKey { id, directory_id: None });
        let (.., key) = self.by_id.range(..end).next_back().filter(|it| it.0 == id)?;
        self.get(*key)
    }

    pub fn remove(&mut self, key: ReplicaKey) -> Option<Progress> {
        let (at, progress) = self.by_key.remove(&key)?;
        self.by_last_fetch.remove(&(at, key));
        self.by_id.remove(&(key.id, at, key));
        Some(progress)
    }

    /// Records that an observer fetches now, and returns its progress. If there are too many, the one that has been silent for
    /// longest is forgotten, except for `kept`.
    pub fn fetches(
        &mut self,
        key: ReplicaKey,
        now: Time,
        kept: Option<ReplicaKey>,
    ) -> &mut Progress {
        let progress = self.remove(key).unwrap_or_else(|| Progress::new(key, now));
        if self.by_key.len() >= OBSERVERS_MAX
            && let Some((_, oldest)) =
                self.by_last_fetch.iter().find(|(_, it)| Some(*it) != kept).copied()
        {
            self.remove(oldest);
        }
        self.insert(now, progress)
    }

    /// Adds a former voter, which may never have fetched.
    pub fn insert(&mut self, now: Time, progress: Progress) -> &mut Progress {
        let key = progress.key;
        self.remove(key);
        self.by_last_fetch.insert((now, key));
        self.by_id.insert((key.id, now, key));
        let (_, progress) = self.by_key.entry(key).or_insert((now, progress));
        progress
    }

    /// Removes the observers that are gone.
    pub fn expire(&mut self, now: Time) {
        while let Some((at, key)) = self.by_last_fetch.first().copied()
            && now >= at + SESSION
        {
            self.remove(key);
        }
    }
}

#[cfg(test)]
#[test]
fn newest_observer_of_an_id_is_found() {
    let key = |id, directory| ReplicaKey {
        id: NodeId(id),
        directory_id: Some(quorate_base::Uuid::from_u128(directory)),
    };
    let mut all = Observers::default();
    for (ms, key) in (0..).zip([key(7, 1), key(7, 2), key(7, 3), key(7, 2), key(8, 1), key(5, 1)]) {
        all.fetches(key, Time::from_millis(ms), None);
    }
    let newest = |all: &Observers, id| all.newest_with_id(NodeId(id)).map(|it| it.key);
    assert_eq!([6, 7].map(|id| newest(&all, id)), [None, Some(key(7, 2))]);
    all.remove(key(7, 2));
    assert_eq!(newest(&all, 7), Some(key(7, 3)));
}

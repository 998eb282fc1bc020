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

    /// The observers with this id. Each has another directory.
    pub fn with_id(&self, id: NodeId) -> impl Iterator<Item = &Progress> {
        let from = ReplicaKey { id, directory_id: None };
        let all = self.by_key.range(from..).take_while(move |(key, _)| key.id == id);
        all.map(|(_, (_, progress))| progress)
    }

    pub fn remove(&mut self, key: ReplicaKey) -> Option<Progress> {
        let (at, progress) = self.by_key.remove(&key)?;
        self.by_last_fetch.remove(&(at, key));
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

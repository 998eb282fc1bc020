//! The open connections of a port, and which one to close when there are too many.

use quorate_config::address::network;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::AbortHandle;
use tokio::time::Instant;

/// All open connections of a port.
#[derive(Debug, Default)]
pub(super) struct Crowd(Mutex<Members>);

#[derive(Debug, Default)]
struct Members {
    next_id: u64,
    by_id: BTreeMap<u64, Member>,
}

#[derive(Debug)]
struct Member {
    from: IpAddr,
    activity: Arc<Activity>,
    /// `None` for the short time between registration and start.
    task: Option<AbortHandle>,
}

/// A connection's entry. Dropping it removes the connection.
#[derive(Debug)]
pub(super) struct Place {
    crowd: Arc<Crowd>,
    id: u64,
    pub(super) activity: Arc<Activity>,
}

impl Drop for Place {
    fn drop(&mut self) {
        let gone = self.crowd.lock().by_id.remove(&self.id);
        drop(gone);
    }
}

impl Crowd {
    fn lock(&self) -> MutexGuard<'_, Members> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a connection and starts its task. If `most` are open, closes one of the network with the most
    /// connections, and of the address with most in it: the one that has been idle longest, or a busy one if none is idle. A client that does not read its
    /// response is idle.
    pub(super) fn join(
        self: &Arc<Crowd>,
        from: IpAddr,
        most: usize,
        start: impl FnOnce(Place) -> AbortHandle,
    ) {
        let activity = Arc::new(Activity::default());
        let mut members = self.lock();
        let surplus = if members.by_id.len() >= most { members.remove_surplus() } else { None };
        let id = members.next_id;
        members.next_id += 1;
        let member = Member { from, activity: activity.clone(), task: None };
        members.by_id.insert(id, member);
        // The tasks may end at once, and then need this lock.
        drop(members);
        if let Some(task) = surplus.and_then(|it| it.task) {
            task.abort();
        }
        let task = start(Place { crowd: self.clone(), id, activity });
        if let Some(member) = self.lock().by_id.get_mut(&id) {
            member.task = Some(task);
        }
    }
}

impl Members {
    fn remove_surplus(&mut self) -> Option<Member> {
        let mut counts: BTreeMap<IpAddr, usize> = BTreeMap::new();
        let mut of_networks = counts.clone();
        for member in self.by_id.values() {
            *counts.entry(member.from).or_default() += 1;
            *of_networks.entry(network(member.from)).or_default() += 1;
        }
        let started = self.by_id.iter().filter(|(_, it)| it.task.is_some());
        let (.., id) = started
            .map(|(id, it)| {
                let (is_busy, last) = it.activity.change(|state| (state.is_busy, state.last));
                let crowd = (of_networks.get(&network(it.from)), counts.get(&it.from));
                (Reverse(crowd), is_busy, last, *id)
            })
            .min()?;
        self.by_id.remove(&id)
    }
}

#[derive(Debug)]
pub(super) struct Activity(Mutex<ActivityState>);

#[derive(Debug)]
struct ActivityState {
    is_busy: bool,
    /// When the last response was ready, or the connection was opened.
    last: Instant,
    ends_soon: bool,
}

impl Default for Activity {
    fn default() -> Activity {
        Activity(Mutex::new(ActivityState {
            is_busy: false,
            last: Instant::now(),
            ends_soon: false,
        }))
    }
}

impl Activity {
    fn change<T>(&self, change: impl FnOnce(&mut ActivityState) -> T) -> T {
        change(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Marks the connection as busy until the result is dropped.
    pub(super) fn begin(&self) -> Busy<'_> {
        self.change(|state| state.is_busy = true);
        Busy(self)
    }

    pub(super) fn end_soon(&self) {
        self.change(|state| state.ends_soon = true);
    }

    /// Whether the connection closes after this response.
    pub(super) fn is_last(&self) -> bool {
        self.change(|state| state.ends_soon)
    }

    pub(super) fn is_quiet_for(&self, time: Duration) -> bool {
        self.change(|state| !state.is_busy && state.last.elapsed() >= time)
    }
}

pub(super) struct Busy<'a>(&'a Activity);

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.0.change(|state| (state.is_busy, state.last) = (false, Instant::now()));
    }
}

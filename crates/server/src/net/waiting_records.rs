//! Limits the records of responses that still wait for their part of the budget. Many responses may share one batch with the node.
//! It counts once, because they keep it in memory after the node has dropped it.

use bytes::Bytes;
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The address and the length of a buffer.
type Key = (usize, usize);

/// The buffers that waiting responses hold.
pub(super) struct WaitingRecords(Mutex<State>);

struct State {
    free_bytes: usize,
    holders: HashMap<Key, usize>,
}

/// Counts a buffer until it is dropped.
pub(super) struct Counted<'a> {
    all: &'a WaitingRecords,
    records: &'a Bytes,
}

impl WaitingRecords {
    pub(super) fn new(max_bytes: usize) -> WaitingRecords {
        WaitingRecords(Mutex::new(State { free_bytes: max_bytes, holders: HashMap::new() }))
    }

    /// `None` if there is no room.
    pub(super) fn count<'a>(&'a self, records: &'a Bytes) -> Option<Counted<'a>> {
        let mut state = self.lock();
        if !state.holders.contains_key(&key(records)) {
            state.free_bytes = state.free_bytes.checked_sub(records.len())?;
        }
        *state.holders.entry(key(records)).or_default() += 1;
        Some(Counted { all: self, records })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        let (mut state, key) = (self.all.lock(), key(self.records));
        match state.holders.get_mut(&key) {
            Some(holders @ 2..) => *holders -= 1,
            _ => {
                state.holders.remove(&key);
                state.free_bytes += self.records.len();
            }
        }
    }
}

fn key(records: &Bytes) -> Key {
    (records.as_ptr().addr(), records.len())
}

#[cfg(test)]
#[test]
fn shared_batch_counts_once_until_its_last_response_leaves() {
    let of_node = [1, 2].map(|it| Bytes::from(vec![it; 100]));
    let (waiting, [first, second]) = (WaitingRecords::new(150), of_node.clone());
    for counted in [(); 3].map(|()| waiting.count(&first)) {
        assert!(counted.is_some() && waiting.count(&second).is_none());
    }
    assert!(waiting.count(&second).is_some());
}

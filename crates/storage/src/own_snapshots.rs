//! The snapshots that a running node knows: those that it found at its start, wrote or received.
//!
//! A file with the right name may be half of a copy, or may be left from a write that failed. Raft does not know it either, so
//! it could not offer it to a replica. Such a file must not take the place of the log.

use quorate_base::{Offset, OffsetAndEpoch};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Where a snapshot's file comes from.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Origin {
    /// Another program has put it there.
    Foreign,
    /// This process has written all of it, but its name is not known to be durable.
    Unsynced,
    Own,
}

/// Shared by the log and the snapshots of one directory. The default is for tools: it takes each file for its own.
#[derive(Clone, Debug, Default)]
pub(crate) struct OwnSnapshots(Option<Arc<Mutex<BTreeMap<OffsetAndEpoch, Origin>>>>);

impl OwnSnapshots {
    pub(crate) fn at_start(found: Vec<OffsetAndEpoch>) -> OwnSnapshots {
        OwnSnapshots(Some(Arc::new(Mutex::new(
            found.into_iter().map(|id| (id, Origin::Own)).collect(),
        ))))
    }

    pub(crate) fn origin(&self, id: OffsetAndEpoch) -> Origin {
        self.all().map_or(Origin::Own, |all| all.get(&id).copied().unwrap_or(Origin::Foreign))
    }

    pub(crate) fn note(&self, id: OffsetAndEpoch, origin: Origin) {
        if let Some(mut all) = self.all() {
            all.entry(id).and_modify(|it| *it = origin.max(*it)).or_insert(origin);
        }
    }

    pub(crate) fn forget_below(&self, offset: Offset) {
        if let Some(mut all) = self.all() {
            all.retain(|id, _| id.offset >= offset);
        }
    }

    fn all(&self) -> Option<MutexGuard<'_, BTreeMap<OffsetAndEpoch, Origin>>> {
        Some(self.0.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

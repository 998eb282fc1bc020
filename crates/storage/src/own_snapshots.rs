//! The snapshots that a running node knows: those that it found at its start, wrote or received.
//!
//! A file with the right name may be half of a copy, or may be left from a write that failed. Raft does not know it either, so
//! it could not offer it to a replica. Such a file must not take the place of the log.

use crate::disk::DiskFile;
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

#[derive(Debug)]
struct Known {
    origins: BTreeMap<OffsetAndEpoch, Origin>,
    /// The last one written stays open until the log takes it. Another program may delete it before that.
    written: Option<(OffsetAndEpoch, Arc<dyn DiskFile>)>,
}

/// Shared by the log and the snapshots of one directory. The default is for tools: it takes each file for its own.
#[derive(Clone, Debug, Default)]
pub(crate) struct OwnSnapshots(Option<Arc<Mutex<Known>>>);

impl OwnSnapshots {
    pub(crate) fn at_start(found: Vec<OffsetAndEpoch>) -> OwnSnapshots {
        let origins = found.into_iter().map(|id| (id, Origin::Own)).collect();
        OwnSnapshots(Some(Arc::new(Mutex::new(Known { origins, written: None }))))
    }

    pub(crate) fn keep_written(&self, id: OffsetAndEpoch, file: Arc<dyn DiskFile>) {
        // The previous file is closed without the lock.
        let _previous = self.all().and_then(|mut all| all.written.replace((id, file)));
    }

    pub(crate) fn take_written(&self) -> Option<(OffsetAndEpoch, Arc<dyn DiskFile>)> {
        self.all()?.written.take()
    }

    pub(crate) fn origin(&self, id: OffsetAndEpoch) -> Origin {
        self.all()
            .map_or(Origin::Own, |all| all.origins.get(&id).copied().unwrap_or(Origin::Foreign))
    }

    pub(crate) fn note(&self, id: OffsetAndEpoch, origin: Origin) {
        if let Some(mut all) = self.all() {
            all.origins.entry(id).and_modify(|it| *it = origin.max(*it)).or_insert(origin);
        }
    }

    pub(crate) fn forget_below(&self, offset: Offset) {
        if let Some(mut all) = self.all() {
            all.origins.retain(|id, _| id.offset >= offset);
        }
    }

    fn all(&self) -> Option<MutexGuard<'_, Known>> {
        Some(self.0.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

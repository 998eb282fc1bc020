//! Reads of the same bytes take turns. If one hangs, its client's retries would otherwise take all threads.

use quorate_base::{Offset, OffsetAndEpoch};
use quorate_node_io::DiskRead;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// One read may hang while a second one of the same bytes works.
const AT_ONCE: usize = 2;

#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Start {
    Log(Offset),
    Snapshot(OffsetAndEpoch, u64),
}

/// The places that are being read.
#[derive(Default, Debug)]
pub(super) struct ReadTurns(Mutex<BTreeMap<Start, Arc<Semaphore>>>);

impl ReadTurns {
    /// The turn ends when the result is dropped.
    pub(super) async fn wait(&self, read: &DiskRead) -> Option<OwnedSemaphorePermit> {
        let start = match *read {
            DiskRead::Log { from, .. } => Start::Log(from),
            DiskRead::Snapshot { id, position, .. } => Start::Snapshot(id, position),
            DiskRead::Nothing => return None,
        };
        self.turns_at(start).acquire_owned().await.ok()
    }

    fn turns_at(&self, start: Start) -> Arc<Semaphore> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, it| Arc::strong_count(it) > 1);
        all.entry(start).or_insert_with(|| Arc::new(Semaphore::new(AT_ONCE))).clone()
    }
}

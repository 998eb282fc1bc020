//! What was read of one replica and not compared yet.

use bytes::Bytes;
use quorate_base::Offset;
use quorate_protocol::batch::{Batch, BatchErrorKind, topic_batches};
use std::collections::VecDeque;

/// So many reads in a row may find damage until the next ones are further and further apart.
const DENSE_READS: u32 = 16;

/// A batch, or why there is none.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub(crate) first: Offset,
    /// If the part is damaged, its header may be wrong. Then the replica is read again after this offset.
    pub(crate) last: Offset,
    pub(crate) batch: Result<Batch, String>,
}

impl Part {
    /// True if both are the same bytes, written by the same leader. The checksum covers all but offset and epoch.
    pub(crate) fn is_copy_of(&self, other: &Part) -> bool {
        let identity = |part: &Part| {
            let header = part.batch.as_ref().ok()?.header;
            Some((header.base_offset, header.length, header.partition_leader_epoch, header.crc))
        };
        identity(self).is_some_and(|own| identity(other) == Some(own))
    }
}

/// The replica's log from the first offset that is not compared yet.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    pub(crate) parts: VecDeque<Part>,
    /// The offset from which to read on.
    pub(crate) next: Offset,
    /// Bytes of all parts.
    pub(crate) bytes: usize,
    /// The offset after the damaged part, if its header is readable. It may be wrong.
    pub(crate) after_damage: Option<Offset>,
    /// Reads in a row that found no good batch.
    failures: u32,
}

impl Log {
    pub(crate) fn from(next: Offset) -> Log {
        Log { parts: VecDeque::new(), next, bytes: 0, after_damage: None, failures: 0 }
    }

    /// True if its last part is damaged. Where the next one starts, only the other replicas can tell.
    pub(crate) fn is_stuck(&self) -> bool {
        self.parts.back().is_some_and(|it| it.batch.is_err())
    }

    /// Adds the batches of a response up to `end`. The last one may be cut.
    pub(crate) fn add(&mut self, bytes: Bytes, end: Offset) {
        let mut batches = topic_batches(bytes).peekable();
        while let Some(batch) = batches.next().filter(|_| self.next < end) {
            let batch = match batch {
                Ok(batch) => batch,
                Err(error) => {
                    // Brokers never cut the first batch, so its length is wrong.
                    let is_cut = matches!(error.kind, BatchErrorKind::Truncated { .. });
                    if !is_cut || error.position == 0 {
                        self.damaged(error.kind.to_string());
                    }
                    return;
                }
            };
            if let Err(error) = batch.check_crc() {
                // Compaction may have left a gap before it.
                if batch.base_offset() < end {
                    self.next = self.next.max(batch.base_offset());
                }
                self.damaged(error.kind.to_string());
                self.after_damage = Some(batch.header.end_offset());
                return;
            }
            // Consumers skip it too.
            if batch.last_offset() < self.next {
                continue;
            }
            // The checksum does not cover the offset. One that is too high looks like a hole, until the next batch.
            let following = batches.peek().and_then(|it| it.as_ref().ok());
            if batch.base_offset() > self.next
                && following.is_some_and(|it| it.base_offset() <= batch.last_offset())
            {
                return self.damaged("the offsets of its batches are not in order".to_owned());
            }
            if batch.base_offset() >= end {
                self.next = end;
                return;
            }
            self.next = batch.header.end_offset();
            self.failures = 0;
            self.bytes += batch.bytes.len();
            let (first, last) = (batch.base_offset(), batch.last_offset());
            self.parts.push_back(Part { first, last, batch: Ok(batch) });
        }
    }

    /// The replica has no readable batch at the next offset.
    pub(crate) fn damaged(&mut self, why: String) {
        self.after_damage = None;
        // A broker returns the same damage for every offset of a gap before it, and other replicas may have millions of batches there.
        self.failures = self.failures.saturating_add(1);
        let unread = (1 << self.failures.saturating_sub(DENSE_READS).min(40)) - 1;
        let last = self.next.saturating_add(unread);
        self.parts.push_back(Part { first: self.next, last, batch: Err(why) });
    }

    /// Removes the first part if it starts at or before `offset`.
    fn take_up_to(&mut self, offset: Offset) -> Option<Part> {
        let part = self.parts.pop_front_if(|it| it.first <= offset)?;
        self.bytes -= part.batch.as_ref().map_or(0, |batch| batch.bytes.len());
        Some(part)
    }

    /// Removes everything before `offset`.
    pub(crate) fn skip_to(&mut self, offset: Offset) {
        while self.parts.front().is_some_and(|it| it.last < offset) {
            self.take_up_to(offset);
        }
        self.next = self.next.max(offset);
    }
}

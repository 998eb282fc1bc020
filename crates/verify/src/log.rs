//! What was read of one replica and not compared yet.

use crate::old_format;
use bytes::{Buf, Bytes};
use quorate_base::Offset;
use quorate_protocol::batch::{Batch, BatchErrorKind, BatchHeader, topic_batches};
use std::collections::VecDeque;

/// After this many reads in a row that find damage, the next reads skip more and more offsets.
const DENSE_READS: u32 = 16;

/// Why the records of an old message are not compared.
pub(crate) const OLD_FORMAT: &str =
    "they have a format from before Kafka 0.11, and the replicas have other bytes there";

/// What a replica has at some offsets.
#[derive(Clone, Debug)]
pub(crate) enum Stored {
    Batch(Batch),
    /// A message in an old format.
    Old(Bytes),
    /// Why nothing is readable.
    Damage(String),
}

/// A batch, or why there is none.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub(crate) first: Offset,
    /// If the part is damaged, its header may be wrong. Then the replica is read again after this offset.
    pub(crate) last: Offset,
    pub(crate) stored: Stored,
}

impl Part {
    /// True if both are the same bytes, written by the same leader. The checksum covers all but offset and epoch.
    pub(crate) fn is_copy_of(&self, other: &Part) -> bool {
        let identity =
            |it: &BatchHeader| (it.base_offset, it.length, it.partition_leader_epoch, it.crc);
        match (&self.stored, &other.stored) {
            (Stored::Batch(own), Stored::Batch(other)) => {
                identity(&own.header) == identity(&other.header)
            }
            (Stored::Old(own), Stored::Old(other)) => own == other,
            _ => false,
        }
    }

    pub(crate) fn is_damaged(&self) -> bool {
        matches!(self.stored, Stored::Damage(_))
    }

    fn size(&self) -> usize {
        match &self.stored {
            Stored::Batch(batch) => batch.bytes.len(),
            Stored::Old(bytes) => bytes.len(),
            Stored::Damage(_) => 0,
        }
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
    /// The header of the batch that was cut at the end of the last response, and the offset that was next then.
    cut: Option<(Offset, BatchHeader)>,
    /// Reads in a row that found no good batch.
    failures: u32,
}

impl Log {
    pub(crate) fn from(next: Offset) -> Log {
        Log { parts: VecDeque::new(), next, bytes: 0, after_damage: None, cut: None, failures: 0 }
    }

    /// True if its last part is damaged. Only the other replicas can show where the next part starts.
    pub(crate) fn is_stuck(&self) -> bool {
        self.parts.back().is_some_and(Part::is_damaged)
    }

    /// Whether a response begins with another batch than the one that was cut at the end of the last response.
    pub(crate) fn contradicts(&mut self, bytes: &[u8]) -> bool {
        let cut = self.cut.take().filter(|(next, _)| *next == self.next);
        cut.zip(BatchHeader::parse(bytes).ok()).is_some_and(|((_, cut), first)| cut != first)
    }

    /// Adds the batches of a response up to `end`. The last one may be cut.
    pub(crate) fn add(&mut self, mut rest: Bytes, end: Offset) {
        let size = rest.len();
        while !rest.is_empty() && self.next < end {
            if let Some((last, bytes)) = old_format::message(&rest) {
                rest.advance(bytes.len());
                // Only its records would tell where a compressed message begins.
                self.push(Part { first: self.next, last, stored: Stored::Old(bytes) });
                continue;
            }
            let mut batches = topic_batches(rest.clone());
            let batch = match batches.next() {
                Some(Ok(batch)) => batch,
                Some(Err(error)) => return self.unparsed(&rest, &error.kind, rest.len() == size),
                None => return,
            };
            rest.advance(batch.bytes.len());
            if let Err(error) = batch.check_crc() {
                // Compaction may have left a gap before it.
                if batch.base_offset() < end {
                    self.next = self.next.max(batch.base_offset());
                }
                self.damaged(error.kind.to_string());
                self.after_damage = Some(batch.header.end_offset());
                return;
            }
            let (first, last) = (batch.base_offset(), batch.last_offset());
            // The checksum does not cover the offset. One that is too high looks like a hole, until the next batch.
            if first > self.next
                && batches.flatten().next().is_some_and(|it| it.base_offset() <= last)
            {
                return self.damaged("the offsets of its batches are not in order".to_owned());
            }
            if first >= end {
                self.next = end;
                return;
            }
            self.push(Part { first, last, stored: Stored::Batch(batch) });
        }
    }

    /// The rest of a response is not a batch. Brokers cut the last one, but never the first.
    fn unparsed(&mut self, rest: &[u8], error: &BatchErrorKind, is_first: bool) {
        let is_short =
            matches!(error, BatchErrorKind::Truncated { .. }) || old_format::is_claimed(rest);
        // A few zeros are too short for a header too, but do not claim that more follows.
        let is_cut = is_short
            && old_format::extent(rest)
                .map_or(rest.len() < old_format::LENGTH_END, |(_, size)| size > rest.len());
        if is_cut && !is_first {
            let header = BatchHeader::parse(rest).ok().filter(|it| it.base_offset == self.next);
            self.cut = header.map(|it| (self.next, it));
        } else if old_format::is_claimed(rest) {
            self.damaged(
                "the bytes there are neither a batch nor a valid message in an older format"
                    .to_owned(),
            );
        } else {
            self.damaged(error.to_string());
        }
    }

    fn push(&mut self, part: Part) {
        // Consumers skip it too.
        if part.last >= self.next {
            self.next = part.last + 1;
            self.failures = 0;
            self.bytes += part.size();
            self.parts.push_back(part);
        }
    }

    /// The replica has no readable batch at the next offset.
    pub(crate) fn damaged(&mut self, why: String) {
        self.after_damage = None;
        // A broker returns the same damage for every offset of a gap before it, and other replicas may have millions of batches there.
        self.failures = self.failures.saturating_add(1);
        let unread = (1 << self.failures.saturating_sub(DENSE_READS).min(40)) - 1;
        let last = self.next.saturating_add(unread);
        self.parts.push_back(Part { first: self.next, last, stored: Stored::Damage(why) });
    }

    /// Removes the first part if it starts at or before `offset`.
    fn take_up_to(&mut self, offset: Offset) -> Option<Part> {
        let part = self.parts.pop_front_if(|it| it.first <= offset)?;
        self.bytes -= part.size();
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
